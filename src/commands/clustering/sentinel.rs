//! The commands with which client libraries in Sentinel mode find the leader.
//!
//! Every node answers these commands, so client libraries are configured with the nodes as Sentinels. The
//! name of the master is the name of the cluster (setting `cluster`). When the leader changes, each node
//! publishes `+switch-master` to its own subscribers.
//!
//! During an election there is no master. Client libraries then repeat the command, or ask another node.
//!
//! A shard that lacks some slots refuses these commands: such libraries cannot follow `MOVED`.

use quorate_raft::NodeId;
use quorate_store::Message;
use quorate_wire::resp::ReplyWriter;
use quorate_wire::resp::hash_slot::SLOTS;

use super::topology::name_in;
use crate::context::{Call, Member, NodeInfo, host_and_port};
use crate::help::subcommands::{container, help};
use crate::spec::{Command, Keys, Run, commands};

pub(crate) const COMMANDS: &[Command] = commands! {
    "sentinel" -2 [CONTAINER] [] Keys::None,
        "sentinel" "2.8.4" "Depends on the subcommand"
        "Container for Sentinel commands."
        syntax "subcommand [argument ...]"
        => Run::Local(container);
    "sentinel|ckquorum" 3 [LOADING STALE] [] Keys::None,
        "sentinel" "2.8.4" "O(N) with N nodes"
        "Returns whether a majority of the nodes is connected."
        syntax "master-name"
        => Run::Local(|call| answer(call, check_quorum));
    "sentinel|get-master-addr-by-name" 3 [LOADING STALE] [] Keys::None,
        "sentinel" "2.8.4" "O(N) with N nodes"
        "Returns the address of the leader for clients."
        syntax "master-name"
        => Run::Local(master_address);
    "sentinel|help" 2 [LOADING STALE] [] Keys::None,
        "sentinel" "6.2.0" "O(1)"
        "Lists the subcommands."
        => Run::Local(|call| help(call, COMMANDS));
    "sentinel|master" 3 [LOADING STALE] [] Keys::None,
        "sentinel" "2.8.4" "O(N) with N nodes"
        "Returns the state of the leader."
        syntax "master-name"
        => Run::Local(|call| answer(call, master));
    "sentinel|masters" 2 [LOADING STALE] [] Keys::None,
        "sentinel" "2.8.4" "O(N) with N nodes"
        "Returns the state of the leader in a list."
        => Run::Local(masters);
    "sentinel|myid" 2 [LOADING STALE] [] Keys::None,
        "sentinel" "6.2.0" "O(1)"
        "Returns the id of this node."
        => Run::Local(|call| call.reply.bulk(name_in(None, call.node.id).as_bytes()));
    "sentinel|replicas" 3 [LOADING STALE] [] Keys::None,
        "sentinel" "5.0.0" "O(N) with N nodes"
        "Returns the state of the followers."
        syntax "master-name"
        => Run::Local(|call| answer(call, replicas));
    "sentinel|sentinels" 3 [LOADING STALE] [] Keys::None,
        "sentinel" "2.8.4" "O(N) with N nodes"
        "Returns the other nodes, which all answer these commands."
        syntax "master-name"
        => Run::Local(|call| answer(call, sentinels));
    "sentinel|slaves" 3 [LOADING STALE] [] Keys::None,
        "sentinel" "2.8.4" "O(N) with N nodes"
        "Returns the state of the followers."
        syntax "master-name"
        => Run::Local(|call| answer(call, replicas));
};

/// The message that Sentinels publish when the master has changed. `former` is the leader before the change.
/// `None` if clients cannot reach the new leader.
pub fn switch_master(node: &NodeInfo, former: NodeId) -> Option<Message> {
    let (host, port) = server_of(leader(node).filter(|_| has_all_slots(node))?);
    let former = node.members.iter().find(|member| member.id == former);
    let (former_host, former_port) = former.map(server_of).unwrap_or_default();
    let payload = format!("{} {former_host} {former_port} {host} {port}", node.cluster);
    let channel = Box::from(*b"+switch-master");
    Some(Message { is_sharded: false, channel, payload: payload.into_bytes().into() })
}

const HAS_SHARDS: &str =
    "ERR this cluster has several shards; use the cluster mode of the client, not Sentinel";

fn has_all_slots(node: &NodeInfo) -> bool {
    node.shard.as_ref().is_none_or(|shard| shard.slots().len() == usize::from(SLOTS))
}

/// The leader, if clients can reach it.
fn leader(node: &NodeInfo) -> Option<&Member> {
    node.leader().filter(|leader| !server_address(leader).is_empty())
}

/// Where clients in Sentinel mode reach the keys of a member; empty if that is unknown.
fn server_address(member: &Member) -> &str {
    member.sentinel_addresses.as_ref().map_or(&member.client_address, |addresses| &addresses.server)
}

/// The same for the commands of a Sentinel.
fn sentinel_address(member: &Member) -> &str {
    member.sentinel_addresses.as_ref().map_or(&member.client_address, |addresses| &addresses.sentinel)
}

fn server_of(member: &Member) -> (String, u16) {
    host_and_port(server_address(member))
}

/// The section `Sentinel` of INFO.
pub(crate) fn info(node: &NodeInfo) -> String {
    let line = |(member, flags): (&Member, &str)| {
        let (name, (host, port), count) = (&node.cluster, server_of(member), node.members.len());
        let status = if flags == "master" { "ok" } else { "odown" };
        let replicas = count - 1;
        format!(
            "master0:name={name},status={status},address={host}:{port},slaves={replicas},\
             sentinels={count}\r\n"
        )
    };
    let master = find_master(node).filter(|_| has_all_slots(node)).map(line);
    format!(
        "sentinel_masters:{}\r\nsentinel_tilt:0\r\n{}",
        u8::from(master.is_some()),
        master.unwrap_or_default()
    )
}

fn is_master_name(call: &Call<'_, '_>) -> bool {
    call.words[2] == call.node.cluster.as_bytes()
}

/// Replies to a command whose argument is the name of a master: with the output of `write` if this is the
/// name of this cluster, and otherwise with an error.
fn answer(call: &mut Call<'_, '_>, write: fn(&NodeInfo, &mut ReplyWriter<'_>)) {
    if !has_all_slots(call.node) {
        call.reply.error(HAS_SHARDS);
    } else if is_master_name(call) {
        write(call.node, call.reply);
    } else {
        let name = &call.node.cluster;
        call.reply.error(&format!("ERR No such master with that name; the name of this cluster is '{name}'"));
    }
}

/// `SENTINEL GET-MASTER-ADDR-BY-NAME name`
fn master_address(call: &mut Call<'_, '_>) {
    if !has_all_slots(call.node) {
        return call.reply.error(HAS_SHARDS);
    }
    let Some(leader) = leader(call.node).filter(|_| is_master_name(call)) else {
        return call.reply.null_array();
    };
    let (host, port) = server_of(leader);
    call.reply.array(2);
    call.reply.bulk(host.as_bytes());
    call.reply.bulk(port.to_string().as_bytes());
}

/// `SENTINEL MASTERS`: a list with the only master. It is empty if this node was removed from the cluster.
fn masters(call: &mut Call<'_, '_>) {
    if !has_all_slots(call.node) {
        return call.reply.error(HAS_SHARDS);
    }
    let found = find_master(call.node);
    call.reply.array(usize::from(found.is_some()));
    found.into_iter().for_each(|found| write_master(call.node, found, call.reply));
}

/// `SENTINEL MASTER name`
fn master(node: &NodeInfo, reply: &mut ReplyWriter<'_>) {
    match find_master(node) {
        Some(found) => write_master(node, found, reply),
        None => reply.error("ERR No such master with that name: this node was removed from the cluster"),
    }
}

/// The leader and its flags. Without a leader, this node appears as a master that is down. `None` if this
/// node was removed or superseded.
fn find_master(node: &NodeInfo) -> Option<(&Member, &'static str)> {
    if let Some(leader) = leader(node) {
        return Some((leader, "master"));
    }
    let has_left = node.is_removed || node.statistics.borrow().members.is_superseded;
    let own = node.members.iter().find(|member| member.id == node.id && !has_left);
    own.map(|member| (member, "master,s_down,o_down"))
}

/// Writes the fields of the master that client libraries read.
fn write_master(node: &NodeInfo, (member, flags): (&Member, &str), reply: &mut ReplyWriter<'_>) {
    let others = (node.members.len() - 1).to_string();
    write_fields(
        reply,
        (member, server_address(member)),
        &node.cluster,
        flags,
        &[
            ("role-reported", "master"),
            ("config-epoch", &node.status.term.0.to_string()),
            ("num-slaves", &others),
            ("num-other-sentinels", &others),
            ("quorum", &(node.members.len() / 2 + 1).to_string()),
        ],
    );
}

/// Writes the fields of a member: first those that masters, replicas and Sentinels have in common, and then
/// `other_fields`.
fn write_fields(
    reply: &mut ReplyWriter<'_>,
    (member, address): (&Member, &str),
    name: &str,
    flags: &str,
    other_fields: &[(&str, &str)],
) {
    let (host, port) = host_and_port(address);
    let (port, id) = (port.to_string(), name_in(None, member.id));
    let common_fields = [("name", name), ("ip", &*host), ("port", &*port), ("runid", &*id), ("flags", flags)];
    reply.map(common_fields.len() + other_fields.len());
    for (field, value) in common_fields.iter().chain(other_fields) {
        reply.bulk(field.as_bytes());
        reply.bulk(value.as_bytes());
    }
}

/// Writes a list of members. `kind` is `slave` or `sentinel`. Each member gets the same `other_fields`. Its
/// name is its address. Members to which this node has no connection are marked as disconnected.
fn write_members(
    node: &NodeInfo,
    members: &[(&Member, &str)],
    kind: &str,
    other_fields: &[(&str, &str)],
    reply: &mut ReplyWriter<'_>,
) {
    reply.array(members.len());
    for (member, address) in members {
        let (host, port) = host_and_port(address);
        let flags = if node.is_responsive(member.id) {
            kind.to_owned()
        } else {
            format!("{kind},s_down,disconnected")
        };
        write_fields(reply, (member, address), &format!("{host}:{port}"), &flags, other_fields);
    }
}

/// The members that have an address of one kind, with this address.
fn reachable(node: &NodeInfo, except: Option<NodeId>, address: fn(&Member) -> &str) -> Vec<(&Member, &str)> {
    let members = node.members.iter().filter(|member| Some(member.id) != except);
    members.map(|member| (member, address(member))).filter(|(_, address)| !address.is_empty()).collect()
}

/// `SENTINEL REPLICAS name`: the members except the leader
fn replicas(node: &NodeInfo, reply: &mut ReplyWriter<'_>) {
    let followers = reachable(node, node.status.leader, server_address);
    let (host, port) = node.leader().map(server_of).unwrap_or_default();
    write_members(
        node,
        &followers,
        "slave",
        &[
            ("master-link-status", if node.leader().is_some() { "ok" } else { "err" }),
            ("master-host", &host),
            ("master-port", &port.to_string()),
            ("slave-priority", "100"),
            ("slave-repl-offset", &node.status.commit.0.to_string()),
        ],
        reply,
    );
}

/// `SENTINEL SENTINELS name`: the members except this node
fn sentinels(node: &NodeInfo, reply: &mut ReplyWriter<'_>) {
    write_members(node, &reachable(node, Some(node.id), sentinel_address), "sentinel", &[], reply);
}

/// `SENTINEL CKQUORUM name`
fn check_quorum(node: &NodeInfo, reply: &mut ReplyWriter<'_>) {
    let connected = 1 + node.links.iter().filter(|link| link.is_connected).count();
    if node.tolerated_failures().is_some() {
        reply.simple(&format!(
            "OK {connected} usable Sentinels. Quorum and failover authorization can be reached"
        ));
    } else {
        reply.error(&format!("NOQUORUM {connected} usable Sentinels. Too few nodes can store writes"));
    }
}
