//! Who belongs to the cluster, and what each node may do in it.

pub mod auto_membership;
pub(crate) mod commit_reports;
pub(crate) mod leadership;
pub(crate) mod member_checks;
pub(crate) mod other_history;
pub(crate) mod roster;
pub(crate) mod standing;
pub(crate) mod succession;
pub(crate) mod upgrade;
