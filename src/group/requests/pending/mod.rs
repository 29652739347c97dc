//! The requests of this node's clients that are in progress.
//!
//! A request can wait for many things, and each wait can fail. For example, `BLPOP` on a follower is `Queued`
//! until there is a leader, then `Forwarded`, `Blocked` in the replicated queue, and at its timeout
//! `Unblocking`, until the log has removed it. Invariant: a request is in exactly one state, and the indexes
//! in `table` always match it.
//!
//! Each request is one [`Pending`] in [`PendingRequests`], and its [`RequestState`] says what it waits for.
//! It ends with an [`Outcome`]. An error says whether the request may have been executed: "nothing was done"
//! is certain, and `UNCERTAIN` means that it is unknown. `timeouts` has the one rule by which a node gives up
//! a request.

mod attempts;
mod blocking;
mod clock;
mod deferred;
mod follower_reads;
mod forwarding;
mod idle;
mod outcome;
mod question_pacing;
mod responses;
mod sealed;
mod state;
mod table;
#[cfg(test)]
mod tests;
mod timeouts;

pub use clock::additional_timeout;
pub use follower_reads::FollowerReads;
pub(crate) use follower_reads::PATIENCE;
pub(crate) use outcome::{BEHIND, DISK_FULL};
pub use outcome::{BUSY, OVERWRITTEN, Outcome, UNCERTAIN};
pub use state::{End, Pending, RequestState};
pub use table::PendingRequests;
pub use timeouts::TIMEOUTS_FOR_LOG;
