//! Commands about the cluster: those of Redis Cluster, and those that show and change its members.

use quorate_store::{ClusterVersion, Keyspace, Rule, Store, UniqueId, Value};
use quorate_wire::resp::ReplyWriter;
use quorate_wire::resp::hash_slot::{SLOTS, hash_slot};

use super::topology::{self, node_name};
use crate::arguments::Arguments;
use crate::context::Call;
use crate::error::CommandError;
use crate::help::subcommands::{container, help};
use crate::help::tips;
use crate::keyspace::generic::scan;
use crate::spec::{Command, Keys, Outcome, Run, Special, commands};

/// The commands of Redis that add or remove nodes.
pub(crate) const NODE_CHANGES: &[&str] = &["cluster", "cluster|meet", "cluster|forget", "cluster|reset"];

/// The commands of Redis that choose whose data a node has.
const ROLE_CHANGES: &[&str] = &["replicaof", "slaveof", "cluster|replicate"];

pub(crate) const COMMANDS: &[Command] = commands! {
    "cluster" -2 [CONTAINER] [] Keys::None,
        "cluster" "3.0.0" "Depends on the subcommand"
        "Container for cluster commands."
        syntax "subcommand [argument ...]"
        => Run::Local(container);
    "cluster|countkeysinslot" 3 [STALE] [] Keys::None,
        "cluster" "3.0.0" "O(1) in a shard, else O(N) with N keys"
        "Returns the number of keys in a hash slot."
        syntax "slot"
        => Run::Read(count_keys_in_slot);
    "cluster|getkeysinslot" 4 [STALE] [] Keys::None,
        "cluster" "3.0.0" "O(N) with N keys"
        "Returns keys in a hash slot."
        syntax "slot count"
        => Run::Read(get_keys_in_slot),
        tips: &[tips::VARYING_OUTPUT];
    "cluster|help" 2 [LOADING STALE] [] Keys::None,
        "cluster" "5.0.0" "O(1)"
        "Lists the subcommands."
        => Run::Local(|call| help(call, COMMANDS));
    "cluster|info" 2 [STALE SHOWS_SLOTS] [] Keys::None,
        "cluster" "3.0.0" "O(1)"
        "Returns information about the cluster."
        => Run::Local(topology::info),
        tips: &[tips::VARYING_OUTPUT];
    "cluster|keyslot" 3 [STALE] [] Keys::None,
        "cluster" "3.0.0" "O(N) with N bytes"
        "Returns the hash slot of a key."
        syntax "key"
        => Run::Local(keyslot);
    "cluster|links" 2 [STALE] [] Keys::None,
        "cluster" "7.0.0" "O(1)"
        "Returns an empty list: the nodes do not use the protocol of Redis Cluster."
        => Run::Local(|call| call.reply.array(0)),
        tips: &[tips::VARYING_OUTPUT];
    "cluster|myid" 2 [STALE] [] Keys::None,
        "cluster" "3.0.0" "O(1)"
        "Returns the id of this node."
        => Run::Local(|call| call.reply.bulk(node_name(call.node, call.node.id).as_bytes()));
    "cluster|myshardid" 2 [STALE] [] Keys::None,
        "cluster" "7.2.0" "O(1)"
        "Returns the shard id of this node."
        => Run::Local(topology::my_shard_id),
        tips: &[tips::VARYING_OUTPUT];
    "cluster|nodes" 2 [STALE SHOWS_SLOTS] [] Keys::None,
        "cluster" "3.0.0" "O(N) with N replicas"
        "Returns the nodes in the format of the cluster configuration file."
        => Run::Local(topology::nodes),
        tips: &[tips::VARYING_OUTPUT];
    "cluster|replicas" 3 [ADMIN STALE] [] Keys::None,
        "cluster" "5.0.0" "O(N) with N replicas"
        "Returns the replicas of a node."
        syntax "node-id"
        => Run::Local(topology::replicas),
        tips: &[tips::VARYING_OUTPUT];
    "cluster|shards" 2 [LOADING STALE SHOWS_SLOTS] [] Keys::None,
        "cluster" "7.0.0" "O(N) with N replicas"
        "Returns the hash slots and nodes of each shard."
        => Run::Local(topology::shards),
        tips: &[tips::VARYING_OUTPUT];
    "cluster|slots" 2 [LOADING STALE SHOWS_SLOTS] [] Keys::None,
        "cluster" "3.0.0" "O(N) with N replicas"
        "Returns the nodes of each range of hash slots."
        => Run::Local(topology::slots),
        tips: &[tips::VARYING_OUTPUT];
    "raft.add" -3 [ADMIN NOSCRIPT STALE NO_MULTI] [ADMIN DANGEROUS] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Adds a node to the cluster, which becomes a voter when it has caught up."
        syntax "node address [REPLACING node | LEARNER]"
        => Run::Special(Special::RaftAdd),
        counterparts: &[NODE_CHANGES, ROLE_CHANGES];
    "raft.backup" -1 [ADMIN NOSCRIPT STALE NO_MULTI] [ADMIN DANGEROUS] Keys::None,
        "cluster" "1.0.0" "O(N) with N keys for a new snapshot, O(1) for a chunk of it"
        "Copies a snapshot or the log of this node, including the users; see quorate backup."
        syntax "[index [term offset] | ENTRIES index | ID | ARCHIVE report [age] | VERIFIED size | ALERT age]"
        => Run::Special(Special::RaftBackup),
        counterparts: &[&["sync", "psync"]];
    "raft.members" 1 [ADMIN LOADING STALE] [ADMIN] Keys::None,
        "cluster" "1.0.0" "O(N) with N members"
        "Returns the members with their addresses and roles."
        => Run::Local(members);
    "raft.promote" -2 [ADMIN NOSCRIPT STALE NO_MULTI] [ADMIN DANGEROUS] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Makes a learner a voter; may remove another member in the same step."
        syntax "node [REPLACING node]"
        => Run::Special(Special::RaftPromote),
        counterparts: &[NODE_CHANGES, ROLE_CHANGES];
    "raft.remove" 2 [ADMIN NOSCRIPT STALE NO_MULTI] [ADMIN DANGEROUS] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Removes a member."
        syntax "node"
        => Run::Special(Special::RaftRemove),
        counterparts: &[NODE_CHANGES, ROLE_CHANGES];
    "raft.skip" 2 [ADMIN NOSCRIPT STALE NO_MULTI] [ADMIN DANGEROUS] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Skips a log entry that no running voter can execute, although another voter is down."
        syntax "index"
        => Run::Special(Special::RaftSkip),
        counterparts: &[NODE_CHANGES, ROLE_CHANGES];
    "raft.transfer" -1 [ADMIN NOSCRIPT STALE NO_MULTI] [ADMIN DANGEROUS] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Transfers the leadership to another node."
        syntax "[node]"
        => Run::Special(Special::RaftTransfer),
        counterparts: &[NODE_CHANGES, ROLE_CHANGES, &["failover", "cluster|failover"]];
    "raft.trust" 1 [ADMIN NOSCRIPT STALE NO_MULTI] [ADMIN DANGEROUS] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Chooses the data of this node, if the nodes differ and no majority agrees."
        => Run::Special(Special::RaftTrust),
        counterparts: &[NODE_CHANGES, ROLE_CHANGES];
    "_archive" -2 [WRITE INTERNAL ROUTINE VERSION_7] [] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Stores a report about the archive."
        => Run::WriteStore(crate::admin::archive::report),
        permissions: &["raft.backup"],
        sent_as: "raft.backup";
    "_backup" 3 [WRITE INTERNAL ROUTINE VERSION_10] [] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Stores a report about backups."
        => Run::WriteStore(crate::admin::backups::report),
        permissions: &["raft.backup"],
        sent_as: "raft.backup";
    "_identify" 2 [WRITE INTERNAL ROUTINE VERSION_7] [] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Gives the cluster its random id, unless it has one."
        => Run::WriteStore(identify);
    "_maxmemory" 2 [WRITE INTERNAL ROUTINE VERSION_7] [] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Sets the memory limit for a cluster version that counts the memory differently."
        => Run::WriteStore(set_memory_limit);
    "_skip" 2 [WRITE INTERNAL VERSION_6] [] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Says that an earlier log entry is not executed. It has no effect of its own."
        => Run::WriteStore(|_, _| Ok(Value::Okay));
    "_version" 2 [WRITE INTERNAL ROUTINE] [] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Activates a version of the cluster."
        => Run::WriteStore(activate_version);
};

/// Parses the argument of `_version`: the cluster version to activate.
pub(crate) fn to_version(args: &Arguments<'_>) -> Result<ClusterVersion, CommandError> {
    let version = u16::try_from(args.integer(0)?).map_err(|_| CommandError::not_an_integer())?;
    Ok(ClusterVersion(version))
}

/// `_version number`: activates a cluster version. It goes through the log, so all nodes enable the commands
/// and the behavior of that version at the same entry.
fn activate_version(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let version = to_version(args)?;
    store.keep_member_ids(version);
    store.activate(version);
    Ok(Value::Okay)
}

/// `_maxmemory bytes`. Unlike `_config`, it needs no permission, and applies only to this shard.
fn set_memory_limit(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let mut settings = *store.databases().settings();
    settings.set("maxmemory", &String::from_utf8_lossy(args[0])).map_err(|it| CommandError::new(&it))?;
    store.change_settings(settings);
    Ok(Value::Okay)
}

/// `_identify id`
fn identify(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    store.set_unique_id(store.unique_id().or_else(|| UniqueId::decode(args[0])));
    Ok(Value::Okay)
}

/// Writes a field of a map: its name and its value.
pub(crate) fn write_text_field(reply: &mut ReplyWriter<'_>, name: &str, value: &str) {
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

/// All keys whose names have this hash slot, before cluster version 7. It fails where KEYS does.
fn keys_in_slot(store: &Keyspace, slot: u16) -> Result<Vec<Value>, CommandError> {
    let Value::Array(keys) = scan::keys(store, b"*")? else { unreachable!("KEYS returns an array") };
    let is_in_slot = |key: &Value| matches!(key, Value::Bytes(key) if hash_slot(key) == slot);
    Ok(keys.into_iter().filter(is_in_slot).collect())
}

fn count_keys_in_slot(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let slot = to_slot(args)?;
    Ok(Value::count(match store.version().has(Rule::SlotsInLargeDatabases) {
        true => store.len_of_hash_slot(slot),
        false => keys_in_slot(store, slot)?.len(),
    }))
}

fn get_keys_in_slot(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let slot = to_slot(args)?;
    let count = usize::try_from(args.integer(1)?);
    let count = count.map_err(|_| CommandError::new("Invalid slot or number of keys"))?;
    if store.version().has(Rule::SlotsInLargeDatabases) {
        return scan::names(store.keys_of_hash_slot(slot).take(count));
    }
    let mut keys = keys_in_slot(store, slot)?;
    keys.truncate(count);
    Ok(Value::Array(keys))
}
