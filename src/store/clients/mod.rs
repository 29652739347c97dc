//! What the store remembers about clients: who waits, who subscribes, and which replies they got.
//!
//! A new leader must treat clients as the old one would have. For example, a client loses the reply to `ONCE
//! token INCR k`, and asks another node. That finds the reply in `tokens`, and does not count again.
//! Likewise, a client in BLPOP keeps its place in `blocked`.
//!
//! This works because the state is replicated: it changes only with log entries, and is part of snapshots.

pub(crate) mod blocked;
mod equal_replies;
pub(crate) mod session;
pub mod subscribers;
pub(crate) mod tokens;
