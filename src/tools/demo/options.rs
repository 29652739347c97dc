//! The command line of `quorate demo`.

use std::path::PathBuf;

use clap::{ArgMatches, Command};
use quorate_console::arguments::{self, number, operand, option, switch, value, values};
use quorate_raft::VOTERS_MAX;

const DESCRIPTION: &str = "\
Starts the nodes, prints how to use them, and reports exits and leader changes. Node 1 begins as a \
follower. A killed node is restarted after 5 seconds. The next start uses the same data. If shards need a \
password, set QUORATE_PASSWORD.

With --control, a test controls the nodes. They get any free ports, and temporary data unless --dir is set. \
Their addresses are printed as JSON, and each line of stdin is a command: leader SHARD, kill NODE, \
freeze NODE, resume NODE or restart NODE. The nodes end with stdin, or with the parent process. See \
docs/application-tests.md.";

const NOTES: &str = "\
Exit codes: 0 stopped by a signal or the end of the commands, 1 a node did not start, all have exited or a \
command has failed, 64 invalid arguments, 74 input/output error";

/// More shards are of no use on one machine.
pub(super) const SHARDS_MAX: u16 = 16;

/// The command line.
pub fn command() -> Command {
    let nodes_max = u16::try_from(VOTERS_MAX).expect("a cluster has few voters");
    let port = "client port of node 1; the others follow (default: the first free one from 6379)";
    let shards = "number of shards, each with that many nodes, 1 to 16 (default: as in DIR, else 1)";
    let serve = "options for each node, for example: quorate demo -- --leases";
    arguments::command("demo", "start a cluster on this machine to try it out")
        .before_help(DESCRIPTION)
        .args([
            number("nodes", 1..=nodes_max, "number of nodes, 1 to 7 (default: as in DIR, else 3)"),
            number("shards", 1..=SHARDS_MAX, shards),
            option("dir", "DIR", "directory for data, logs and sockets (default: quorate-demo)"),
            number("port", 0..=u16::MAX, port).value_name("PORT"),
            switch("etcd", "also open a port for the etcd API on each node: the first free ones from 2379"),
            switch("tcp", "connect the nodes over TCP instead of Unix sockets"),
            switch("tls", "use TLS for clients and nodes, with new certificates in DIR"),
            option("program", "PATH", "the program that the nodes run (default: this one)"),
            switch("control", "for tests: read commands from stdin").conflicts_with("program"),
            operand("serve", "SERVE-OPTIONS", serve).num_args(1..).last(true),
        ])
        .after_help(NOTES)
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct DemoOptions {
    /// The number of nodes of each shard. `None`: that of the existing cluster, else three.
    pub(super) nodes: Option<u16>,
    /// The number of shards. `None`: that of the existing cluster, else one.
    pub(super) shards: Option<u16>,
    /// `None`: a temporary one.
    pub(super) directory: Option<PathBuf>,
    /// Whether another program controls the nodes.
    pub(super) is_controlled: bool,
    /// The client port of node 1. `None`: the first free one.
    pub(super) port: Option<u16>,
    /// Whether the nodes serve the etcd API.
    pub(super) has_etcd: bool,
    /// Whether the nodes reach each other over TCP instead of Unix sockets.
    pub(super) has_tcp_peers: bool,
    /// Whether clients and nodes use TLS.
    pub(super) has_tls: bool,
    /// The program that the nodes run. `None`: this one.
    pub(super) program: Option<PathBuf>,
    /// Further options for each `quorate serve`.
    pub(super) serve_options: Vec<String>,
}

impl DemoOptions {
    pub(super) fn of(matches: &ArgMatches) -> DemoOptions {
        let is_controlled = matches.get_flag("control");
        let directory = value::<String>(matches, "dir").map(PathBuf::from);
        DemoOptions {
            nodes: value(matches, "nodes"),
            shards: value(matches, "shards"),
            directory: directory.or_else(|| (!is_controlled).then(|| "quorate-demo".into())),
            is_controlled,
            port: value(matches, "port"),
            has_etcd: matches.get_flag("etcd"),
            has_tcp_peers: matches.get_flag("tcp") || matches.get_flag("tls"),
            has_tls: matches.get_flag("tls"),
            program: value::<String>(matches, "program").map(PathBuf::from),
            serve_options: values(matches, "serve"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &[&str]) -> Result<DemoOptions, String> {
        arguments::parse(command(), words).map(|matches| DemoOptions::of(&matches))
    }

    #[test]
    fn arguments_after_two_dashes_are_for_the_nodes() {
        let options = parse(&["--nodes", "5", "--tcp", "--", "--leases", "--nodes"]).unwrap();
        assert_eq!((options.nodes, options.has_tcp_peers), (Some(5), true));
        assert_eq!(options.serve_options, ["--leases", "--nodes"]);
    }

    #[test]
    fn invalid_values_are_rejected() {
        for words in [&["--nodes", "0"][..], &["--nodes", "8"], &["--port", "65536"], &["more"]] {
            assert!(parse(words).is_err(), "{words:?}");
        }
    }
}
