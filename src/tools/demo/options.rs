//! The command line of `quorate demo`.

use std::path::PathBuf;

use lexopt::prelude::{Long, ValueExt};
use quorate_console::explain_argument;
use quorate_raft::VOTERS_MAX;

/// The help text.
pub const HELP: &str = "\
quorate demo: start a cluster on this machine to try it out

Usage: quorate demo [OPTIONS] [-- SERVE-OPTIONS]

Starts the nodes, prints how to use them, and reports exits and leader changes. A killed node is
restarted after 5 seconds. The next start uses the same data.

Options:
  --nodes N       number of nodes, 1 to 7 (default: that of the existing cluster, else 3)
  --dir DIR       directory for data, logs and sockets (default: quorate-demo)
  --port PORT     client port of node 1; the others follow (default: the first free one from 6379)
  --tcp           connect the nodes over TCP instead of Unix sockets
  --tls           use TLS for clients and nodes, with new certificates in DIR
  --program PATH  the program that the nodes run (default: this one)
  --help          show this text

SERVE-OPTIONS are passed to each node, for example: quorate demo -- --leases

Exit codes: 0 stopped by a signal, 1 a node did not start or all have exited, 64 invalid
arguments, 74 input/output error
";

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct DemoOptions {
    /// The number of nodes. `None`: that of the existing cluster, else three.
    pub(super) nodes: Option<u16>,
    pub(super) directory: PathBuf,
    /// The client port of node 1. `None`: the first free one.
    pub(super) port: Option<u16>,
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
    pub(super) fn parse(arguments: &[String]) -> Result<DemoOptions, String> {
        let split = arguments.iter().position(|word| word == "--").unwrap_or(arguments.len());
        let mut options = DemoOptions {
            nodes: None,
            directory: PathBuf::from("quorate-demo"),
            port: None,
            has_tcp_peers: false,
            has_tls: false,
            program: None,
            serve_options: arguments.iter().skip(split + 1).cloned().collect(),
        };
        let mut parser = lexopt::Parser::from_args(&arguments[..split]);
        while let Some(argument) = parser.next().map_err(|error| error.to_string())? {
            let parsed = match argument {
                Long("nodes") => parser.value().and_then(|value| value.parse()).map(|nodes| {
                    options.nodes = Some(nodes);
                }),
                Long("dir") => parser.value().map(|value| options.directory = value.into()),
                Long("port") => parser.value().and_then(|value| value.parse()).map(|port| {
                    options.port = Some(port);
                }),
                Long("program") => parser.value().map(|value| options.program = Some(value.into())),
                Long("tcp") => {
                    options.has_tcp_peers = true;
                    Ok(())
                }
                Long("tls") => {
                    (options.has_tls, options.has_tcp_peers) = (true, true);
                    Ok(())
                }
                other => Err(other.unexpected()),
            };
            parsed.map_err(|error| explain_argument(HELP, &error))?;
        }
        match options.nodes {
            Some(nodes) if nodes == 0 || usize::from(nodes) > VOTERS_MAX => {
                Err(format!("--nodes is {nodes}, must be from 1 to {VOTERS_MAX}"))
            }
            _ => Ok(options),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &[&str]) -> Result<DemoOptions, String> {
        DemoOptions::parse(&words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>())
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
