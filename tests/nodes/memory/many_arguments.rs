//! Each command with as many arguments as a small, full node accepts.

use quorate_base::limits::RESP_ARGUMENTS_MAX;
use quorate_base::prng::Prng;
use quorate_commands::{COMMANDS, Flags, generator};
use quorate_store::Store;
use quorate_wire::resp::errors::AFTER_REFUSAL;
use quorate_wire::resp::{Protocol, ReplyWriter};

use super::last_defence::fill;
use crate::client::{Client, Reply, command};
use crate::helpers::control_group::ControlGroup;
use crate::nodes::{Nodes, heavy_test, wait_until};

const NO_MEMORY: &str = "OOM nothing was done: this node has no memory for a request";

/// Requests whose short arguments each get a long reply: the first words, and the one that is repeated.
const LONG_REPLIES: [(&str, &str); 6] = [
    ("command info", "client"),
    ("command docs", "client"),
    ("config get", "*"),
    ("info", "all"),
    ("latency histogram", "set"),
    ("command getkeysandflags del", ""),
];

fn encode(words: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut writer = ReplyWriter::new(&mut bytes, Protocol::Resp2);

    writer.array(words.len());
    words.iter().for_each(|word| writer.bulk(word));
    bytes
}

fn repeated(first: &str, word: &str, count: usize) -> Vec<Vec<u8>> {
    first.split(' ').chain(std::iter::repeat_n(word, count)).map(Into::into).collect()
}

/// About the size of the longest request that the node does not drop, in bytes.
fn request_bytes_max(client: &mut Client) -> usize {
    let value = "x".repeat(50_000);
    let is_accepted = |count: &usize| !client.run_once(&repeated("ping", &value, *count)).is_error(NO_MEMORY);

    (1..).take_while(is_accepted).last().expect("a short request is accepted") * value.len()
}

/// Makes a request whose lists have the given length.
type Make<'a> = &'a dyn Fn(usize) -> Vec<Vec<u8>>;

/// The longest request within these bytes, if each argument counts for `overhead` bytes more.
fn longest(bytes_max: usize, overhead: usize, make: Make<'_>) -> Vec<u8> {
    let [short, long] = [100, 200].map(make);
    let words = ((long.len() - short.len()) / 100).max(1);
    let bytes = (encode(&long).len() - encode(&short).len()).div_ceil(100).max(1) + words * overhead;

    encode(&make((bytes_max / bytes).min((RESP_ARGUMENTS_MAX - short.len()) / words)))
}

/// Sends shorter and shorter requests, up to the first that is not refused for the number of its arguments.
fn try_longest(nodes: &Nodes, bytes_max: usize, name: &str, make: Make<'_>) {
    for overhead in [0, 5, 20, 32, 200] {
        let mut client = nodes.client(1);
        let reply = client.send(&longest(bytes_max, overhead, make)).and_then(|()| client.read_reply());

        let reply = reply.unwrap_or_else(|error| panic!("{name} has ended the node: {error}"));
        if !reply.is_error(NO_MEMORY) {
            return;
        }
    }
}

/// A read that is refused for the number of its arguments protects its key, and no other.
fn check_protection(nodes: &Nodes, bytes_max: usize) {
    let read = longest(bytes_max, 10, &|count| repeated("hmget h", "f", count));
    let mut client = nodes.client(1);
    client.send(&[read, command(&["DEL", "h"]), command(&["DEL", "missing"])].concat()).unwrap();

    let reply = client.read_reply().unwrap();
    assert!(reply.is_error(NO_MEMORY), "{}", format!("{reply:?}").chars().take(200).collect::<String>());
    assert_eq!(client.read_reply().unwrap(), Reply::Error(AFTER_REFUSAL.into()));
    assert_eq!(client.read_reply().unwrap(), Reply::Integer(0));
}

fn try_all_commands(mebibytes: u64, is_full: bool) {
    let _turn = heavy_test();
    let name = format!("arguments-{mebibytes}-{is_full}");
    let Some(group) = ControlGroup::new(&name, mebibytes << 20) else { return };
    let nodes = Nodes::new(&name, 1).in_group(&group.processes()).started();
    wait_until("the cluster has its version", || nodes.has_latest_version(1));
    if is_full {
        fill(&mut nodes.client(1), 1_000);
    }
    let bytes_max = request_bytes_max(&mut nodes.client(1));
    if mebibytes == 64 {
        check_protection(&nodes, bytes_max);
    }

    // Commands that wait would get no reply, and those for shards would change the cluster.
    let has_list = COMMANDS.iter().filter(|it| it.syntax.contains("...") && !it.flags.has(Flags::INTERNAL));
    for row in has_list.filter(|it| !it.flags.has(Flags::BLOCKING) && !it.name.starts_with("shard.")) {
        let make = |count| generator::long_request(row, &Store::latest(), count, &mut Prng::new(1));
        try_longest(&nodes, bytes_max, row.name, &make);
    }

    let long_name = "x".repeat(60_000);
    for (first, word) in LONG_REPLIES.into_iter().chain([("unsubscribe", &*long_name)]) {
        try_longest(&nodes, bytes_max, first, &|count| repeated(first, word, count));
        try_longest(&nodes, bytes_max, first, &|count| repeated(first, word, count.min(400)));
    }

    // An ordinary subscriber can still leave.
    let mut client = nodes.client(1);
    client.send(&command(&["UNSUBSCRIBE", "news"])).unwrap();
    let wanted = vec![Reply::bulk("unsubscribe"), Reply::bulk("news"), Reply::Integer(0)];
    assert_eq!(client.read_reply().unwrap(), Reply::Array(wanted));
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn no_command_ends_a_full_node_with_many_arguments() {
    try_all_commands(64, true);
}

#[test]
#[ignore = "takes minutes"]
fn no_command_ends_an_empty_or_larger_node_with_many_arguments() {
    for (mebibytes, is_full) in [(64, false), (128, true), (256, false), (512, true)] {
        try_all_commands(mebibytes, is_full);
    }
}
