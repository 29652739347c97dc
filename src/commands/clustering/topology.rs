//! The shards and their nodes, in the replies of Redis Cluster.
//!
//! The leader of a shard is the master of its slots, and the other nodes are its replicas. A cluster without
//! shards is one shard with all slots. While there is no leader, a node reports itself as the master: it
//! accepts commands and queues them until a leader is elected. A node that was removed from the cluster
//! replies with an error.
//!
//! Some client libraries, such as old versions of StackExchange.Redis, take every server for a Redis Cluster
//! that answers CLUSTER NODES, and then reject commands with keys of several hash slots. Before that, they
//! send `CONFIG GET databases` and INFO to find out what kind of server this is. Libraries in cluster mode
//! know that already. So without shards, CLUSTER NODES fails on a connection that has sent both, as it does
//! in Redis without cluster mode.
//!
//! A node does not know at which address clients reach another node that only listens on a Unix socket, or
//! that has not been connected since this node was started. Such a replica appears only in CLUSTER NODES and
//! CLUSTER REPLICAS, as 127.0.0.1 with port 0.

use std::fmt::Write;

use quorate_raft::NodeId;
use quorate_store::shards::{Claim, ShardId, SlotSet};
use quorate_wire::resp::ReplyWriter;
use quorate_wire::resp::errors::{REMOVED, SUPERSEDED};
use quorate_wire::resp::hash_slot::SLOTS;

use super::cluster::write_text_field;
use crate::context::{Call, Member, NodeInfo, host_and_port};

/// The id of a shard as in Redis Cluster is that of its node with this number, which no node has.
const WHOLE_SHARD: NodeId = NodeId(u16::MAX);

/// A shard as clients see it.
struct ShardView {
    slots: SlotSet,
    epoch: u64,
    /// How much of its log is committed; 0 for other shards.
    offset: u64,
    /// Whether it is another shard, and the leader of this one cannot reach it.
    has_failed: bool,
    /// The master comes first.
    nodes: Vec<NodeView>,
}

struct NodeView {
    name: String,
    host: String,
    /// 0 if its address is unknown.
    port: u16,
    has_failed: bool,
    is_myself: bool,
}

/// The id of a node as in Redis Cluster: forty hexadecimal digits, which begin with the id of its shard.
pub(crate) fn name_in(shard: Option<ShardId>, node: NodeId) -> String {
    format!("{}{:032x}", shard.unwrap_or(ShardId(0)), node.0)
}

/// The id of a member of this node's shard.
pub(crate) fn node_name(node: &NodeInfo, member: NodeId) -> String {
    name_in(node.shard.as_ref().map(|shard| shard.id), member)
}

/// `CLUSTER MYSHARDID`
pub(crate) fn my_shard_id(call: &mut Call<'_, '_>) {
    call.reply.bulk(node_name(call.node, WHOLE_SHARD).as_bytes());
}

/// The epoch of a shard. Clients that scan it assume that it has kept its slots while this stays the same.
fn epoch(node: &NodeInfo, claim: &Claim) -> u64 {
    claim.counter.saturating_add(node.shard.as_ref().map_or(0, |shard| shard.directory.moves()))
}

/// The shard of this node, about which it knows more than the directory.
fn own_shard(node: &NodeInfo, uses_tls: bool) -> ShardView {
    let master = node.leader().map_or(node.id, |leader| leader.id);
    let claim = node.shard.as_ref().and_then(|shard| shard.directory.claim(shard.id));
    let view = |member: &Member| {
        let claimed = claim.and_then(|claim| claim.nodes.iter().find(|it| it.id == member.id.0));
        let claimed = claimed.filter(|_| !member.is_reachable()).map(|it| it.address(uses_tls));
        let (host, port) = host_and_port(claimed.unwrap_or(&member.client_address));
        // If the leader had failed, there would be another one.
        let has_failed = member.id != master && !node.is_responsive(member.id);
        NodeView { name: node_name(node, member.id), host, port, has_failed, is_myself: member.id == node.id }
    };
    let mut members: Vec<&Member> = node.members.iter().collect();
    members.sort_by_key(|member| (member.id != master, member.id));
    let slots = match &node.shard {
        Some(shard) => shard.slots(),
        None if node.is_empty_shard() => SlotSet::default(),
        None => SlotSet::all(),
    };
    ShardView {
        slots,
        epoch: claim.map_or(node.status.term.0, |claim| epoch(node, claim)),
        offset: node.status.commit.0,
        has_failed: false,
        nodes: members.into_iter().map(view).collect(),
    }
}

/// All shards that have nodes, by id.
fn all_shards(call: &Call<'_, '_>) -> Vec<ShardView> {
    let (node, uses_tls) = (call.node, call.client.is_tls);
    let Some(own) = &node.shard else { return vec![own_shard(node, uses_tls)] };
    let view = |(id, claim): (ShardId, &Claim)| {
        if id == own.id && !own.recovery.is_replaced {
            return own_shard(node, uses_tls);
        }
        let nodes = claim.nodes.iter().map(|it| {
            let (name, (host, port)) =
                (name_in(Some(id), NodeId(it.id)), host_and_port(it.address(uses_tls)));
            NodeView { name, host, port, has_failed: it.has_failed, is_myself: false }
        });
        ShardView {
            slots: own.directory.slots_of(id),
            epoch: epoch(node, claim),
            offset: 0,
            has_failed: own.unreachable.contains(&id),
            nodes: nodes.collect(),
        }
    };
    own.directory.shards().map(view).filter(|shard| !shard.nodes.is_empty()).collect()
}

/// Replies with the output of `write`, or with an error if this node was removed or superseded, and so
/// knows no master.
fn answer(call: &mut Call<'_, '_>, write: fn(&[ShardView], &mut ReplyWriter<'_>)) {
    if call.node.is_removed && call.node.leader().is_none() {
        call.reply.error(REMOVED);
    } else if call.node.statistics.borrow().members.is_superseded {
        call.reply.error(SUPERSEDED);
    } else {
        write(&all_shards(call), call.reply);
    }
}

impl ShardView {
    /// The master, followed by the replicas that clients can reach.
    fn reachable(&self) -> impl Iterator<Item = &NodeView> {
        self.nodes.iter().enumerate().filter(|(at, node)| *at == 0 || node.port != 0).map(|(_, node)| node)
    }

    /// The line of a node in CLUSTER NODES. The times of the last ping and pong are always 0.
    fn line(&self, NodeView { name, host, port, has_failed, is_myself }: &NodeView) -> String {
        let master = &self.nodes[0].name;
        let (role, master) = if name == master { ("master", "-") } else { ("slave", &**master) };
        let (failure, link) =
            if *has_failed || self.has_failed { (",fail", "disconnected") } else { ("", "connected") };
        let (myself, epoch) = (if *is_myself { "myself," } else { "" }, self.epoch);
        let mut line =
            format!("{name} {host}:{port}@{port} {myself}{role}{failure} {master} 0 0 {epoch} {link}");
        if role == "master" && !self.slots.is_empty() {
            write!(line, " {}", self.slots.to_string().replace(',', " ")).expect("a string has room");
        }
        line
    }
}

/// `CLUSTER INFO`: the slots of this node's shard are served if it has a leader. The state is `ok` while any
/// slots are served, as with `cluster-require-full-coverage no`: otherwise clients would not use these.
pub(crate) fn info(call: &mut Call<'_, '_>) {
    let (node, shards) = (call.node, all_shards(call));
    let own = own_shard(node, false);
    let others: usize = shards.iter().filter(|shard| shard.has_failed).map(|shard| shard.slots.len()).sum();
    let failed = others + if node.status.leader.is_some() { 0 } else { own.slots.len() };
    let assigned = if node.is_empty_shard() { 0 } else { usize::from(SLOTS) };
    let state = if failed < assigned { "ok" } else { "fail" };
    let text = format!(
        "cluster_enabled:{}\r\ncluster_state:{state}\r\ncluster_slots_assigned:{assigned}\r\n\
         cluster_slots_ok:{}\r\ncluster_slots_pfail:0\r\ncluster_slots_fail:{failed}\r\n\
         cluster_known_nodes:{}\r\ncluster_size:{}\r\ncluster_current_epoch:{}\r\n\
         cluster_my_epoch:{}\r\ncluster_stats_messages_sent:0\r\ncluster_stats_messages_received:0\r\n",
        u8::from(call.client.role.is_in_cluster(node)),
        assigned - failed,
        shards.iter().map(|shard| shard.nodes.len()).sum::<usize>(),
        shards.iter().filter(|shard| !shard.slots.is_empty()).count(),
        shards.iter().map(|shard| shard.epoch).fold(own.epoch, u64::max),
        own.epoch,
    );
    call.reply.verbatim(*b"txt", text.as_bytes());
}

/// `CLUSTER NODES`
pub(crate) fn nodes(call: &mut Call<'_, '_>) {
    if call.client.has_read_info
        && call.client.has_read_databases
        && !call.client.role.is_in_cluster(call.node)
    {
        return call.reply.error(
            "ERR This instance has cluster support disabled, as INFO says; on a new connection, CLUSTER \
             NODES lists the nodes",
        );
    }
    answer(call, |shards, reply| {
        let lines = shards.iter().flat_map(|shard| shard.nodes.iter().map(|node| shard.line(node) + "\n"));
        let mut lines: Vec<String> = lines.collect();
        lines.sort_unstable();
        reply.verbatim(*b"txt", lines.concat().as_bytes());
    });
}

/// `CLUSTER SLOTS`: each range of slots with its nodes. As in Redis, failed replicas are left out. A shard
/// that has failed keeps its nodes, so that clients find it when it is back.
pub(crate) fn slots(call: &mut Call<'_, '_>) {
    answer(call, |shards, reply| {
        let ranges = shards.iter().flat_map(|shard| shard.slots.ranges().map(move |range| (range, shard)));
        let mut ranges: Vec<_> = ranges.collect();
        ranges.sort_by_key(|(range, _)| *range.start());
        reply.array(ranges.len());
        for (range, shard) in ranges {
            let nodes: Vec<&NodeView> = shard.reachable().filter(|node| !node.has_failed).collect();
            reply.array(2 + nodes.len());
            reply.integer(i64::from(*range.start()));
            reply.integer(i64::from(*range.end()));
            for node in nodes {
                reply.array(4);
                reply.bulk(node.host.as_bytes());
                reply.integer(i64::from(node.port));
                reply.bulk(node.name.as_bytes());
                reply.array(0);
            }
        }
    });
}

/// `CLUSTER SHARDS`: each shard with its slots and its nodes.
pub(crate) fn shards(call: &mut Call<'_, '_>) {
    answer(call, |shards, reply| {
        reply.array(shards.len());
        for shard in shards {
            reply.map(2);
            reply.bulk(b"slots");
            reply.array(2 * shard.slots.ranges().count());
            let bounds = shard.slots.ranges().flat_map(|range| [*range.start(), *range.end()]);
            bounds.for_each(|slot| reply.integer(i64::from(slot)));
            reply.bulk(b"nodes");
            reply.array(shard.reachable().count());
            for (at, node) in shard.reachable().enumerate() {
                reply.map(7);
                write_text_field(reply, "id", &node.name);
                reply.bulk(b"port");
                reply.integer(i64::from(node.port));
                write_text_field(reply, "ip", &node.host);
                write_text_field(reply, "endpoint", &node.host);
                write_text_field(reply, "role", if at == 0 { "master" } else { "replica" });
                reply.bulk(b"replication-offset");
                reply.integer(i64::try_from(shard.offset).unwrap_or(i64::MAX));
                write_text_field(
                    reply,
                    "health",
                    if node.has_failed || shard.has_failed { "fail" } else { "online" },
                );
            }
        }
    });
}

/// `CLUSTER REPLICAS id`
pub(crate) fn replicas(call: &mut Call<'_, '_>) {
    let (shards, name) = (all_shards(call), call.words[2]);
    let is_named = |node: &NodeView| node.name.as_bytes() == name;
    match shards.iter().find(|shard| shard.nodes.iter().any(is_named)) {
        None => call.reply.error_of(&[b"ERR Unknown node ", name]),
        Some(shard) if !is_named(&shard.nodes[0]) => {
            call.reply.error("ERR The specified node is not a master");
        }
        Some(shard) => {
            call.reply.array(shard.nodes.len() - 1);
            shard.nodes[1..].iter().for_each(|node| call.reply.bulk(shard.line(node).as_bytes()));
        }
    }
}
