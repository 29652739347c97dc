//! What the store remembers about clients: who waits, who subscribes, and which replies they got.

pub(crate) mod blocked;
mod equal_replies;
pub(crate) mod session;
pub mod subscribers;
pub(crate) mod tokens;
