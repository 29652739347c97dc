//! Backups of all shards of a set, and what the other tools need to know about shards.
//!
//! | module | contents |
//! |---|---|
//! | `agreement` | whether the states of shards give each slot exactly one owner |
//! | `downloads` | snapshots of all shards that agree |
//! | `files` | the directory with one file for each shard |
//! | `restore` | what `quorate restore` does with a shard |

mod agreement;
mod downloads;
mod files;
mod restore;

use std::io;

pub(crate) use agreement::Agreement;
pub(crate) use downloads::begin_all;
pub(crate) use files::{ShardFiles, back_up};
use quorate_client::{Access, Client, address_of_node};
use quorate_net::Address;
use quorate_store::shards::{Directory, Shard, ShardId};
use quorate_wire::resp::hash_slot::SLOTS;
pub use restore::{Restored, check_is_one_shard, restore};

use crate::backup::TIMEOUT;

/// Says which part of the data a shard has.
pub(crate) fn describe(shard: &Shard) -> String {
    format!("the shard {}, with {} of the {SLOTS} hash slots", shard.id, shard.slots().len())
}

/// The addresses of the nodes of a shard, beginning with its leader. `first` is the one that the user has
/// named. Their hosts are looked up by [`connect`].
pub(crate) fn addresses(directory: &Directory, id: ShardId, first: &Address) -> Vec<Address> {
    let nodes = directory.claim(id).into_iter().flat_map(|claim| &claim.nodes);
    nodes.filter_map(|node| address_of_node(node, first)).collect()
}

/// Why a shard cannot be reached if [`addresses`] is empty.
pub(crate) fn has_no_address(id: ShardId) -> String {
    format!("cannot reach the shard {id}: none of its addresses for clients is usable from here")
}

/// Looks up the host of a node, whose IP address can change, and connects to it.
pub(crate) fn connect(address: &Address, access: &Access) -> io::Result<Client> {
    let mut address = address.clone();
    address.resolve().map_err(io::Error::other)?;
    Client::connect(&address, access, Some(TIMEOUT))
}
