//! The shards for the dashboard, according to the directory of this one.

use quorate_store::shards::{Claim, Shard, ShardId, ShardNode};
use serde::Serialize;

/// What a shard knows of all shards, and its own moves.
#[derive(Serialize)]
pub(super) struct ShardsReport {
    own: String,
    problem: String,
    failure: String,
    all: Vec<ShardReport>,
}

#[derive(Serialize)]
struct ShardReport {
    id: String,
    slots: usize,
    ranges: String,
    /// The client addresses, beginning with that of the leader.
    nodes: Vec<String>,
    failed_nodes: usize,
    /// The slots that are to go from this node's shard to this one.
    planned: usize,
    /// The slots that are coming from this one, and how much of their keys has arrived, in percent.
    arriving: Option<(usize, u16)>,
}

impl ShardsReport {
    pub(super) fn of(own: &Shard) -> ShardsReport {
        let report = |(id, claim): (ShardId, &Claim)| {
            let slots = own.directory.slots_of(id);
            let address = |node: &ShardNode| node.any_address().to_owned();
            let arrival = own.arrival.as_ref().filter(|arrival| arrival.from == id);
            ShardReport {
                id: id.to_string(),
                slots: slots.len(),
                ranges: slots.to_string(),
                nodes: claim.nodes.iter().map(address).collect(),
                failed_nodes: claim.nodes.iter().filter(|node| node.has_failed).count(),
                planned: own.plan.iter().filter(|it| it.to == id).map(|it| it.slots.len()).sum(),
                arriving: arrival.map(|arrival| (arrival.slots.len(), arrival.progress / 10)),
            }
        };
        ShardsReport {
            own: own.id.to_string(),
            problem: own.problem.to_string(),
            failure: own.failure.to_string(),
            all: own.directory.shards().map(report).collect(),
        }
    }
}
