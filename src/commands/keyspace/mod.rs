//! Commands that read and change keys.
//!
//! | module | contents |
//! |---|---|
//! | `string`, `hash`, `lists`, `set`, `sorted_set`, `streams`, `json` | commands for one type of value |
//! | `generic`, `transactions` | commands for all types |
//! | `blocking` | commands that wait for an element |
//! | `events` | keyspace notifications |
//! | `work`, `searches`, `copies` | how long a command takes, and how much it copies |
//! | `collections` | what the commands for collections share |

pub(super) mod blocking;
pub(super) mod collections;
pub(super) mod copies;
pub(super) mod events;
pub(crate) mod generic;
pub(crate) mod hash;
pub(super) mod json;
pub(super) mod lists;
pub(crate) mod search;
pub(crate) mod searches;
pub(crate) mod set;
pub(crate) mod sorted_set;
pub(super) mod streams;
pub(crate) mod string;
pub(super) mod transactions;
pub(super) mod work;
