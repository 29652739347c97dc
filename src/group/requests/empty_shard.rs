//! Keeps a shard that has lost all its disks from serving all slots.
//!
//! Only the disks knew that the nodes were a shard, so they create an ordinary empty cluster. The other
//! shards still call them. A node that is called as a shard serves no keys while its cluster has never had a
//! key, and is no shard.
//!
//! The call cannot be authenticated, because that needs the id of the set. So it is not stored, and it has no
//! effect on a cluster that has had a key.

use quorate_commands::{Batch, Categories, Invocation};
use quorate_store::{Database, Revision, Store};

use crate::peers::Peers;
use crate::requests::shard_holds::{ShardExpectation, may_use_keys};
use crate::{ClusterView, Group, Notice};

const EXPLANATION: &str = "this cluster is meant to be a shard, but has no data, so it serves no keys. \
    Add a new shard with 'quorate shard add'; otherwise see 'A lost shard' in docs/shards.md";

/// Records that the cluster of this node is meant to be a shard.
pub fn expect_shard(group: &mut Group) {
    if group.shard_holds.expectation == ShardExpectation::None {
        group.shard_holds.expectation = ShardExpectation::Expected;
    }
}

/// Records that another shard has called this node.
pub fn record_shard_call(cluster: &mut ClusterView<'_>) {
    expect_shard(cluster.group);
}

fn has_data(store: &Store) -> bool {
    store.shard().is_some() || store.databases().get(Database::default()).revision() != Revision(0)
}

/// Includes commands for all keys, such as SCAN. FLUSHALL would even count as data.
fn needs_data(invocation: &Invocation<'_>) -> bool {
    may_use_keys(invocation)
        || invocation.command.categories().has(Categories::KEYSPACE)
        || invocation.database == Database::ETCD
}

impl Group {
    /// Whether the cluster is meant to be a shard, and the store of this node has no data.
    pub(crate) fn is_empty_shard(&self) -> bool {
        matches!(self.shard_holds.expectation, ShardExpectation::Expected | ShardExpectation::Reported)
            && !has_data(self.store())
    }

    /// Whether these commands must not be executed with the store of this node, because it is such a shard.
    pub(crate) fn lacks_keys_for(&self, batch: &Batch) -> bool {
        self.is_empty_shard() && batch.commands().any(|it| needs_data(&it))
    }

    /// Whether the store of this node shows that the cluster is empty. That of a node which has just joined
    /// or started is empty, too.
    pub(crate) fn has_current_store(&self, peers: &Peers) -> bool {
        self.status().leader.is_some() && self.replica.has_applied_term() && !self.lacks_old_entries(peers)
    }

    /// Called after entries were executed. Ends the expectation, or tells the operator about it.
    pub(crate) fn check_empty_shard(&mut self, peers: &Peers, notices: &mut Vec<Notice>) {
        match self.shard_holds.expectation {
            ShardExpectation::HasData => {}
            _ if has_data(self.store()) => self.shard_holds.expectation = ShardExpectation::HasData,
            ShardExpectation::Expected if self.has_current_store(peers) => {
                self.shard_holds.expectation = ShardExpectation::Reported;
                notices.push(Notice::ShardProblem(EXPLANATION.to_owned()));
            }
            _ => {}
        }
    }
}
