//! Who belongs to the cluster, and what each node may do in it.
//!
//! Raft changes members when an administrator says so, and trusts that a member keeps its disk. In practice,
//! machines are replaced without one, return with an empty or an older directory, or meet a cluster that was
//! restored from a backup.
//!
//! For example, node 3 starts with an empty disk. With `auto_membership`, it asks the leader, which removes
//! the old member, keeps a seat in the `roster`, and adds the node again. `auto_membership/changes.rs` makes
//! these changes, and passes on those of `RAFT.ADD`. Meanwhile, `standing` says that the node must not vote.
//!
//! `commit_reports` and `other_history` notice older copies of a directory, `succession` decides which of two
//! clusters yields, and `upgrade` chooses the cluster version. `member_checks` says in which turns these
//! checks run, and `leadership` holds what ends with a leader's term.
//!
//! Invariant: the members change only through entries in the log. No setting or file of a single node
//! overrules a majority.

pub mod auto_membership;
pub(crate) mod commit_reports;
pub(crate) mod leadership;
pub(crate) mod member_checks;
pub(crate) mod other_history;
pub(crate) mod roster;
pub(crate) mod standing;
pub(crate) mod succession;
pub(crate) mod upgrade;
