//! `WAIT` or `WAITAOF` after a request. The request then ends with the last reply.

use super::plan::Kind;

#[derive(Clone, Debug)]
pub(crate) struct Wait {
    /// The encoded commands.
    commands: Vec<String>,
    follows_reads: bool,
}

impl Wait {
    /// `WAIT` after each request, if there is a number of replicas.
    pub(crate) fn for_replicas(count: Option<u64>) -> Wait {
        Wait {
            commands: count.iter().map(|count| format!("WAIT {count} 0\r\n")).collect(),
            follows_reads: true,
        }
    }

    /// `WAITAOF` after each write, for the disk of the server and those of `count` replicas.
    ///
    /// `WAIT` comes first. A replica of Redis that receives a write together with the request for an
    /// acknowledgement replies before its sync, and reports that sync up to a second later.
    pub(crate) fn for_disks(count: u64) -> Wait {
        let commands = vec![format!("WAIT {count} 0\r\n"), format!("WAITAOF 1 {count} 0\r\n")];
        Wait { commands, follows_reads: false }
    }

    /// The commands that follow a request of this kind.
    pub(super) fn after(&self, kind: Kind) -> &[String] {
        if self.follows_reads || matches!(kind, Kind::Set | Kind::Incr) { &self.commands } else { &[] }
    }
}
