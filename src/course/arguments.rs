//! The arguments of a replica. They show which version of the simulator has started it.
//!
//! Version 0.8 and the stream version run `3700kvstore ID OTHER-ID ...` and create a socket file named after
//! the id. The UDP versions run `3700kvstore PORT ID OTHER-ID ...`. A port with four digits looks like an id,
//! but has no socket file.

use std::fmt;
use std::path::{Path, PathBuf};

use quorate_base::limits::REPLICAS_MAX;
use quorate_raft::NodeId;

use super::envelope::parse_id;

/// The parsed arguments.
#[derive(Debug, PartialEq, Eq)]
pub struct Arguments {
    /// This replica.
    pub id: NodeId,
    /// All replicas, including this one, in the order of their ids.
    pub voters: Vec<NodeId>,
    /// Where to reach the simulator.
    pub simulator: SimulatorAddress,
}

/// The transport and address of the simulator. They depend on its version.
#[derive(Debug, PartialEq, Eq)]
pub enum SimulatorAddress {
    /// A socket file, of type SOCK_SEQPACKET or SOCK_STREAM.
    File(PathBuf),
    /// A UDP port on localhost.
    Udp(u16),
}

impl fmt::Display for SimulatorAddress {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SimulatorAddress::File(path) => path.display().fmt(formatter),
            SimulatorAddress::Udp(port) => write!(formatter, "UDP port {port}"),
        }
    }
}

impl Arguments {
    /// Parses the arguments.
    pub fn parse(words: &[String], directory: &Path) -> Result<Arguments, String> {
        let first = words.first().ok_or("no replica id given")?;
        let file = directory.join(first);
        let is_id = parse_id(first).is_some();
        let (simulator, ids) = if is_id && file.exists() {
            (SimulatorAddress::File(file), words)
        } else if let Some(port) = first.parse().ok().filter(|port| *port > 0 && words.len() > 1) {
            (SimulatorAddress::Udp(port), &words[1..])
        } else if is_id {
            return Err(format!("no socket file {first} in {}", directory.display()));
        } else {
            return Err(format!("{first:?} is neither a UDP port nor a replica id of four hex digits"));
        };
        let id = parse_replica_id(&ids[0])?;
        let mut voters = ids.iter().map(parse_replica_id).collect::<Result<Vec<_>, _>>()?;
        voters.sort_unstable();
        if let Some(equal_ids) = voters.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(format!("replica id {:04X} occurs twice", equal_ids[0].0));
        }
        if voters.len() > REPLICAS_MAX {
            return Err(format!("there are {} replicas, but the maximum is {REPLICAS_MAX}", voters.len()));
        }
        Ok(Arguments { id, voters, simulator })
    }
}

/// Parses the id of a replica. FFFF is not valid, because it stands for all replicas.
fn parse_replica_id(word: &String) -> Result<NodeId, String> {
    parse_id(word)
        .flatten()
        .ok_or_else(|| format!("{word:?} is not a replica id of four hex digits below FFFF"))
}

#[allow(clippy::disallowed_methods, reason = "a test needs a real file")]
#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Arguments, String> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        Arguments::parse(&words, Path::new("/nonexistent"))
    }

    #[test]
    fn ids_can_have_any_order() {
        let arguments = parse("54321 0001 0002 0000").unwrap();
        assert_eq!(arguments.id, NodeId(1));
        assert_eq!(arguments.voters, [NodeId(0), NodeId(1), NodeId(2)]);
        assert_eq!(arguments.simulator, SimulatorAddress::Udp(54321));
    }

    #[test]
    fn a_socket_file_has_priority_over_a_port_with_four_digits() {
        let directory = std::env::temp_dir().join(format!("quorate-arguments-{}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        std::fs::write(directory.join("0004"), "").unwrap();
        let words = ["0004".to_owned(), "0005".to_owned()];
        let arguments = Arguments::parse(&words, &directory);
        std::fs::remove_dir_all(&directory).unwrap();
        assert_eq!(arguments.unwrap().simulator, SimulatorAddress::File(directory.join("0004")));
    }

    #[test]
    fn errors_describe_the_invalid_argument() {
        for (line, part) in [
            ("", "no replica id"),
            ("00G1", "neither"),
            ("54321", "neither"),
            ("5432", "no socket file"),
            ("54321 1", "four hex digits"),
            ("54321 FFFF", "below FFFF"),
            ("54321 0001 0001", "twice"),
            ("ABCD 0001", "no socket file"),
        ] {
            let error = parse(line).unwrap_err();
            assert!(error.contains(part), "{line:?}: {error}");
        }
    }
}
