//! The replicated state of a shard: a Raft group that owns some of the hash slots.
//!
//! A store has this state only if its cluster is one of several shards. `docs/internals/shards.md` describes
//! how slots move, and why each has exactly one owner.
//!
//! | module | contents |
//! |---|---|
//! | `slot_set` | a set of hash slots |
//! | `directory` | the owner of each slot, and the nodes of each shard |
//! | `state` | the [`Shard`], with its moves |
//! | `administration` | what an operator can ask a shard to do |
//! | `operations` | the log entries by which the leaders do that |
//! | `error` | why a shard has not done something |
//! | `copy` | reads the keys of the slots that move |
//! | `part` | the form in which they are sent, and how their receiver stores them |
//! | `patch` | the same for large collections, by their edits |
//! | `items`, `sharing` | the users, functions and settings that all shards have in common |
//! | `confirmed` | which of them all shards are known to have |
//! | `relay` | published messages for the subscribers of other shards |
//! | `restore` | a shard from a backup |
//! | `recovery` | a shard whose nodes were all replaced, and its old nodes |

mod administration;
mod confirmed;
mod copy;
#[cfg(test)]
mod copy_tests;
mod directory;
mod error;
mod items;
mod operations;
mod part;
mod patch;
mod recovery;
mod relay;
mod restore;
mod sharing;
mod slot_set;
mod state;

pub use copy::SlotCopy;
pub use directory::{Claim, Directory, ShardId, ShardNode};
pub use error::ShardError;
pub use items::{Item, ItemName, Version, Versions};
pub use operations::Operation;
pub use part::Part;
pub use patch::Patch;
pub use recovery::{Recovery, referral_to_successor};
pub(crate) use relay::{Relay, RelayPositions};
pub use relay::{RelayPosition, RelayedMessage};
pub use sharing::{Exchange, Items, Summary};
pub use slot_set::SlotSet;
pub use state::{Arrival, Cleanup, Departure, Move, RECEIVER_IS_FULL, SetId, Shard, SlotState};

pub use crate::object::Edit;
