//! Commands about the cluster: those of Redis Cluster, and those that show and change its members.
//!
//! Redis Cluster clients need an owner for every hash slot, so the leader owns all slots and the other nodes
//! are its replicas. While there is no leader, a node reports itself as the owner: it accepts commands and
//! queues them until a leader is elected. A node that was removed from the cluster replies with an error.
//!
//! Some client libraries, such as old versions of StackExchange.Redis, take every server for a Redis Cluster
//! that answers CLUSTER NODES, and then reject commands with keys of several hash slots. Before that, they
//! send `CONFIG GET databases` and INFO to find out what kind of server this is. Libraries in cluster mode
//! know that already. So CLUSTER NODES fails on a connection that has sent both, as it does in Redis without
//! cluster mode.
//!
//! A node does not know at which address clients reach another node that only listens on a Unix socket, or
//! that has not been connected since this node was started. Such a replica appears only in CLUSTER NODES and
//! CLUSTER REPLICAS, as 127.0.0.1 with port 0.

use quorate_raft::NodeId;
use quorate_store::{ClusterVersion, Keyspace, Store, Value};
use quorate_wire::resp::ReplyWriter;
use quorate_wire::resp::errors::REMOVED;
use quorate_wire::resp::hash_slot::{SLOTS, hash_slot};

use super::arguments::Arguments;
use super::context::{Call, Member, NodeInfo};
use super::error::CommandError;
use super::keyspace::scan;
use super::spec::{Command, Keys, Outcome, Run, Special, commands};
use super::subcommands::{container, help};

/// The id that CLUSTER MYSHARDID returns: there is one shard, and no node has this id.
const SHARD: NodeId = NodeId(u16::MAX);

pub(super) const COMMANDS: &[Command] = commands! {
    "cluster" -2 [CONTAINER] [] Keys::None,
        "cluster" "3.0.0" "Depends on the subcommand"
        "Container for cluster commands."
        syntax "subcommand [argument ...]"
        => Run::Local(container);
    "cluster|countkeysinslot" 3 [STALE] [] Keys::None,
        "cluster" "3.0.0" "O(N) with N keys"
        "Returns the number of keys in a hash slot."
        syntax "slot"
        => Run::Read(count_keys_in_slot);
    "cluster|getkeysinslot" 4 [STALE] [] Keys::None,
        "cluster" "3.0.0" "O(N) with N keys"
        "Returns keys in a hash slot."
        syntax "slot count"
        => Run::Read(get_keys_in_slot);
    "cluster|help" 2 [LOADING STALE] [] Keys::None,
        "cluster" "5.0.0" "O(1)"
        "Lists the subcommands."
        => Run::Local(|call| help(call, COMMANDS));
    "cluster|info" 2 [STALE] [] Keys::None,
        "cluster" "3.0.0" "O(1)"
        "Returns information about the cluster."
        => Run::Local(info);
    "cluster|keyslot" 3 [STALE] [] Keys::None,
        "cluster" "3.0.0" "O(N) with N bytes"
        "Returns the hash slot of a key."
        syntax "key"
        => Run::Local(keyslot);
    "cluster|links" 2 [STALE] [] Keys::None,
        "cluster" "7.0.0" "O(1)"
        "Returns an empty list: the nodes do not use the protocol of Redis Cluster."
        => Run::Local(|call| call.reply.array(0));
    "cluster|myid" 2 [STALE] [] Keys::None,
        "cluster" "3.0.0" "O(1)"
        "Returns the id of this node."
        => Run::Local(|call| call.reply.bulk(node_name(call.node.id).as_bytes()));
    "cluster|myshardid" 2 [STALE] [] Keys::None,
        "cluster" "7.2.0" "O(1)"
        "Returns the shard id of this node."
        => Run::Local(|call| call.reply.bulk(node_name(SHARD).as_bytes()));
    "cluster|nodes" 2 [STALE] [] Keys::None,
        "cluster" "3.0.0" "O(N) with N replicas"
        "Returns the nodes in the format of the cluster configuration file."
        => Run::Local(nodes);
    "cluster|replicas" 3 [ADMIN STALE] [] Keys::None,
        "cluster" "5.0.0" "O(N) with N replicas"
        "Returns the replicas of a node."
        syntax "node-id"
        => Run::Local(replicas);
    "cluster|shards" 2 [LOADING STALE] [] Keys::None,
        "cluster" "7.0.0" "O(N) with N replicas"
        "Returns the hash slots and nodes of each shard."
        => Run::Local(|call| answer(call, shards));
    "cluster|slots" 2 [LOADING STALE] [] Keys::None,
        "cluster" "3.0.0" "O(N) with N replicas"
        "Returns the nodes of each range of hash slots."
        => Run::Local(|call| answer(call, slots));
    "raft.add" -3 [ADMIN NOSCRIPT STALE NO_MULTI] [ADMIN DANGEROUS] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Adds a node to the cluster, which becomes a voter when it has caught up."
        syntax "node address [REPLACING node | LEARNER]"
        => Run::Special(Special::RaftAdd);
    "raft.backup" -1 [ADMIN NOSCRIPT STALE NO_MULTI] [ADMIN DANGEROUS] Keys::None,
        "cluster" "1.0.0" "O(N) with N keys for a new snapshot, O(1) for a chunk of it"
        "Copies a snapshot or the log of this node, including the users; see quorate backup."
        syntax "[index [term offset] | ENTRIES index]"
        => Run::Special(Special::RaftBackup);
    "raft.members" 1 [ADMIN LOADING STALE] [ADMIN] Keys::None,
        "cluster" "1.0.0" "O(N) with N members"
        "Returns the members with their addresses and roles."
        => Run::Local(members);
    "raft.promote" -2 [ADMIN NOSCRIPT STALE NO_MULTI] [ADMIN DANGEROUS] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Makes a learner a voter; may remove another member in the same step."
        syntax "node [REPLACING node]"
        => Run::Special(Special::RaftPromote);
    "raft.remove" 2 [ADMIN NOSCRIPT STALE NO_MULTI] [ADMIN DANGEROUS] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Removes a member."
        syntax "node"
        => Run::Special(Special::RaftRemove);
    "raft.skip" 2 [ADMIN NOSCRIPT STALE NO_MULTI] [ADMIN DANGEROUS] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Skips a log entry that no running voter can execute, although another voter is down."
        syntax "index"
        => Run::Special(Special::RaftSkip);
    "raft.transfer" -1 [ADMIN NOSCRIPT STALE NO_MULTI] [ADMIN DANGEROUS] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Transfers the leadership to another node."
        syntax "[node]"
        => Run::Special(Special::RaftTransfer);
    "raft.trust" 1 [ADMIN NOSCRIPT STALE NO_MULTI] [ADMIN DANGEROUS] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Chooses the data of this node, if the nodes differ and no majority agrees."
        => Run::Special(Special::RaftTrust);
    "_skip" 2 [WRITE INTERNAL VERSION_6] [] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Says that an earlier log entry is not executed. It has no effect of its own."
        => Run::WriteStore(|_, _| Ok(Value::Okay));
    "_version" 2 [WRITE INTERNAL] [] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Activates a version of the cluster."
        => Run::WriteStore(activate_version);
};

/// Parses the argument of `_version`: the cluster version to activate.
pub(super) fn to_version(args: &Arguments<'_>) -> Result<ClusterVersion, CommandError> {
    let version = u16::try_from(args.integer(0)?).map_err(|_| CommandError::not_an_integer())?;
    Ok(ClusterVersion(version))
}

/// `_version number`: activates a cluster version. It goes through the log, so all nodes enable the commands
/// and the behavior of that version at the same entry.
fn activate_version(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    store.activate(to_version(args)?);
    Ok(Value::Okay)
}

/// The id of a node as in Redis Cluster: forty hexadecimal digits.
pub(super) fn node_name(node: NodeId) -> String {
    format!("{:040x}", node.0)
}

/// Writes a field of a map: its name and its value.
fn write_text_field(reply: &mut ReplyWriter<'_>, name: &str, value: &str) {
    reply.bulk(name.as_bytes());
    reply.bulk(value.as_bytes());
}

/// `RAFT.MEMBERS`: `standing` says whether the member votes, and `role` whether it is the leader.
fn members(call: &mut Call<'_, '_>) {
    let (node, reply) = (call.node, &mut *call.reply);
    reply.array(node.members.len());
    for member in node.members.iter() {
        reply.map(4);
        reply.bulk(b"node");
        reply.integer(i64::from(member.id.0));
        write_text_field(reply, "standing", member.role());
        write_text_field(reply, "address", &member.address);
        let is_leader = node.status.leader == Some(member.id);
        write_text_field(reply, "role", if is_leader { "leader" } else { "follower" });
    }
}

fn keyslot(call: &mut Call<'_, '_>) {
    call.reply.integer(i64::from(hash_slot(call.words[2])));
}

/// Parses the first argument as the number of a hash slot.
fn to_slot(args: &Arguments<'_>) -> Result<u16, CommandError> {
    let slot = u16::try_from(args.integer(0)?).ok().filter(|slot| *slot < SLOTS);
    slot.ok_or_else(|| CommandError::new("Invalid slot"))
}

/// All keys whose names have this hash slot.
fn keys_in_slot(store: &Keyspace, slot: u16) -> Result<Vec<Value>, CommandError> {
    let Value::Array(keys) = scan::keys(store, b"*")? else { unreachable!("KEYS returns an array") };
    let is_in_slot = |key: &Value| matches!(key, Value::Bytes(key) if hash_slot(key) == slot);
    Ok(keys.into_iter().filter(is_in_slot).collect())
}

fn count_keys_in_slot(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    Ok(Value::count(keys_in_slot(store, to_slot(args)?)?.len()))
}

fn get_keys_in_slot(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let slot = to_slot(args)?;
    let count = usize::try_from(args.integer(1)?);
    let count = count.map_err(|_| CommandError::new("Invalid slot or number of keys"))?;
    let mut keys = keys_in_slot(store, slot)?;
    keys.truncate(count);
    Ok(Value::Array(keys))
}

/// The node that is reported as the owner of all hash slots: the leader, or this node if there is none.
fn owner(node: &NodeInfo) -> NodeId {
    node.leader().map_or(node.id, |leader| leader.id)
}

/// Whether a replica does not respond. The owner does: if the leader had failed, there would be another one.
fn has_failed(member: &Member, node: &NodeInfo) -> bool {
    member.id != owner(node) && !node.is_responsive(member.id)
}

/// Replies with the output of `write`, or with an error if this node was removed from the cluster and so
/// knows no owner.
fn answer(call: &mut Call<'_, '_>, write: fn(&NodeInfo, &mut ReplyWriter<'_>)) {
    if call.node.is_removed && call.node.leader().is_none() {
        call.reply.error(REMOVED);
    } else {
        write(call.node, call.reply);
    }
}

/// `CLUSTER INFO`: all hash slots are served if there is a leader, and none if not.
fn info(call: &mut Call<'_, '_>) {
    let node = call.node;
    let (state, slots_ok) = if node.status.leader.is_some() { ("ok", SLOTS) } else { ("fail", 0) };
    let text = format!(
        "cluster_enabled:0\r\ncluster_state:{state}\r\ncluster_slots_assigned:{SLOTS}\r\n\
         cluster_slots_ok:{slots_ok}\r\ncluster_slots_pfail:0\r\ncluster_slots_fail:{}\r\n\
         cluster_known_nodes:{}\r\ncluster_size:1\r\ncluster_current_epoch:{term}\r\n\
         cluster_my_epoch:{term}\r\ncluster_stats_messages_sent:0\r\ncluster_stats_messages_received:0\r\n",
        SLOTS - slots_ok,
        node.members.len(),
        term = node.status.term.0
    );
    call.reply.verbatim(*b"txt", text.as_bytes());
}

/// `CLUSTER NODES`
fn nodes(call: &mut Call<'_, '_>) {
    if call.client.has_read_info && call.client.has_read_databases {
        return call.reply.error(
            "ERR This instance has cluster support disabled, as INFO says; on a new connection, CLUSTER \
             NODES lists the nodes",
        );
    }
    answer(call, |node, reply| {
        let lines: String = node.members.iter().map(|member| node_line(member, node)).collect();
        reply.verbatim(*b"txt", lines.as_bytes());
    });
}

/// The line of a member in CLUSTER NODES. The times of the last ping and pong are always 0.
fn node_line(member: &Member, node: &NodeInfo) -> String {
    let owner = owner(node);
    let (host, port) = member.host_and_port();
    let is_owner = member.id == owner;
    let (failure, link) = match has_failed(member, node) {
        true => (",fail", "disconnected"),
        false => ("", "connected"),
    };
    format!(
        "{name} {host}:{port}@{port} {myself}{role}{failure} {master} 0 0 {term} {link}{slots}\n",
        name = node_name(member.id),
        myself = if member.id == node.id { "myself," } else { "" },
        role = if is_owner { "master" } else { "slave" },
        master = if is_owner { "-".to_owned() } else { node_name(owner) },
        term = node.status.term.0,
        slots = if is_owner { " 0-16383" } else { "" },
    )
}

/// The owner of the hash slots, followed by the other members that clients can reach.
fn owner_first(node: &NodeInfo) -> Vec<&Member> {
    let owner = owner(node);
    let is_listed = |member: &&Member| member.id == owner || member.is_reachable();
    let mut members: Vec<&Member> = node.members.iter().filter(is_listed).collect();
    members.sort_by_key(|member| (member.id != owner, member.id));
    members
}

/// `CLUSTER SLOTS`: one range with all hash slots, and its nodes. As in Redis, failed replicas are left out.
fn slots(node: &NodeInfo, reply: &mut ReplyWriter<'_>) {
    let mut members = owner_first(node);
    members.retain(|member| !has_failed(member, node));
    reply.array(1);
    reply.array(2 + members.len());
    reply.integer(0);
    reply.integer(i64::from(SLOTS) - 1);
    for member in members {
        let (host, port) = member.host_and_port();
        reply.array(4);
        reply.bulk(host.as_bytes());
        reply.integer(i64::from(port));
        reply.bulk(node_name(member.id).as_bytes());
        reply.array(0);
    }
}

/// `CLUSTER SHARDS`: one shard with all hash slots, and its nodes.
fn shards(node: &NodeInfo, reply: &mut ReplyWriter<'_>) {
    let (owner, offset) = (owner(node), i64::try_from(node.status.commit.0).unwrap_or(i64::MAX));
    let members = owner_first(node);
    reply.array(1);
    reply.map(2);
    reply.bulk(b"slots");
    reply.array(2);
    reply.integer(0);
    reply.integer(i64::from(SLOTS) - 1);
    reply.bulk(b"nodes");
    reply.array(members.len());
    for member in members {
        let (host, port) = member.host_and_port();
        reply.map(7);
        write_text_field(reply, "id", &node_name(member.id));
        reply.bulk(b"port");
        reply.integer(i64::from(port));
        write_text_field(reply, "ip", &host);
        write_text_field(reply, "endpoint", &host);
        write_text_field(reply, "role", if member.id == owner { "master" } else { "replica" });
        reply.bulk(b"replication-offset");
        reply.integer(offset);
        write_text_field(reply, "health", if has_failed(member, node) { "fail" } else { "online" });
    }
}

/// `CLUSTER REPLICAS id`: only the owner of the hash slots has replicas.
fn replicas(call: &mut Call<'_, '_>) {
    let (node, reply) = (call.node, &mut *call.reply);
    let owner = owner(node);
    let name = call.words[2];
    match node.members.iter().find(|member| name == node_name(member.id).as_bytes()) {
        None => reply.error_of(&[b"ERR Unknown node ", name]),
        Some(member) if member.id != owner => reply.error("ERR The specified node is not a master"),
        Some(_) => {
            let others: Vec<&Member> = node.members.iter().filter(|member| member.id != owner).collect();
            reply.array(others.len());
            for member in others {
                reply.bulk(node_line(member, node).trim_end().as_bytes());
            }
        }
    }
}
