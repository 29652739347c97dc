//! Decides how a data directory gets its data, from the names of its files. This module reads no files.
//!
//! A node takes its data from the directory, or from its cluster ([`Source`]). A command puts data into the
//! directory ([`Work`]). Unfinished work leaves a mark, and then only the same work may use the directory.

use std::path::Path;

use quorate_console::Failure;
use quorate_storage::node_files::{IDENTITY, INCARNATION};
use quorate_storage::wal::is_segment;

use super::layout::{LOG_DIRECTORY, SNAPSHOT_DIRECTORY};
use crate::settings::Settings;

/// What an empty directory may contain: the files of a node that was never formatted, and the directory that
/// some file systems create.
const IGNORED: [&str; 3] = ["lock", INCARNATION, "lost+found"];

/// What fills a directory with a new cluster of one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Work {
    /// `quorate restore`.
    Restore,
    /// `quorate recover`.
    Recovery,
    /// The first start of `redis-server`.
    Import,
}

/// What a data directory contains.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Content {
    /// Nothing, or the directory does not exist.
    Empty,
    /// No node, but a file with this name.
    Other(String),
    /// This directory of a node, without the file `identity`.
    Remains(&'static str),
    Unfinished(Work),
    Node,
    /// A node without any segment. It has forgotten its votes, and the entries that it has acknowledged.
    NodeWithoutLog,
}

/// Where a node that starts gets its data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Source {
    OwnFiles,
    /// It begins a new cluster with the nodes in `peers`.
    Bootstrap,
    /// It waits until an administrator adds it to a cluster.
    Join,
    /// The other nodes say whether it creates a cluster or joins one.
    Inquiry,
    /// It moves its files aside, and joins its cluster as a new member.
    Replacement,
}

impl Work {
    pub(super) const ALL: [Work; 3] = [Work::Restore, Work::Recovery, Work::Import];

    /// The file that exists while this work is unfinished. Earlier releases refuse to start only for these
    /// names, and continue the work that a name stands for.
    pub(super) fn mark(self) -> &'static str {
        match self {
            Work::Restore => "restore-incomplete",
            Work::Recovery => "recovery/new/identity",
            Work::Import => "importing",
        }
    }

    /// The error for any other use of a directory with the mark.
    pub(super) fn unfinished(self, data: &Path) -> Failure {
        let data = data.display();
        match self {
            Work::Restore => {
                let advice = "Repeat it; or, to start without its data, empty that directory";
                Failure::usage_of("restore", format!("the restore to {data} is not complete. {advice}"))
            }
            Work::Recovery => {
                let advice = "run 'quorate recover' again to complete it";
                Failure::usage_of("recover", format!("a recovery of {data} was interrupted; {advice}"))
            }
            Work::Import => {
                let advice = "start redis-server as before, or move that directory away";
                Failure::usage(format!("the import into {data} is not complete; {advice}"))
            }
        }
    }
}

impl Content {
    /// `names` are the files and marks in the directory, and `log` the files of its log.
    pub(super) fn of(names: &[String], log: &[String]) -> Content {
        let has = |wanted: &str| names.iter().any(|name| name == wanted);
        if let Some(work) = Work::ALL.into_iter().find(|work| has(work.mark())) {
            Content::Unfinished(work)
        } else if has(IDENTITY) {
            if log.iter().any(|name| is_segment(name)) { Content::Node } else { Content::NodeWithoutLog }
        } else if let Some(name) = [LOG_DIRECTORY, SNAPSHOT_DIRECTORY].into_iter().find(|name| has(name)) {
            Content::Remains(name)
        } else {
            let other = names.iter().find(|name| !IGNORED.contains(&name.as_str()));
            other.cloned().map_or(Content::Empty, Content::Other)
        }
    }

    /// Whether the files may have writes of clients, so that no restore or import may replace them.
    pub(super) fn has_node(&self) -> bool {
        matches!(self, Content::Node | Content::NodeWithoutLog | Content::Unfinished(Work::Recovery))
    }

    /// Where a node with these settings gets its data, or why it must not start.
    pub(super) fn source(&self, settings: &Settings) -> Result<Source, Failure> {
        let data = Path::new(&settings.data);
        match self {
            Content::Unfinished(work) => Err(work.unfinished(data)),
            Content::Node => Ok(Source::OwnFiles),
            Content::NodeWithoutLog if settings.auto_membership && settings.peers.len() > 1 => {
                Ok(Source::Replacement)
            }
            Content::NodeWithoutLog => Err(lost_log(data)),
            // Remains can come from an interrupted first start. Formatting refuses a log that was used.
            _ if settings.auto_membership => Ok(Source::Inquiry),
            _ if settings.bootstrap => Ok(Source::Bootstrap),
            _ if settings.join => Ok(Source::Join),
            _ => Err(no_node(data)),
        }
    }

    /// Fails unless this work may begin or continue in the directory `data`.
    pub(super) fn admit(&self, work: Work, data: &Path) -> Result<(), Failure> {
        let shown = data.display();
        let not_empty = |name: &str| {
            let message = format!("{shown} is not empty: it contains {name}. Restore to an empty directory");
            Err(Failure::usage_of("restore", message))
        };
        match (work, self) {
            (_, Content::Unfinished(other)) if *other != work => Err(other.unfinished(data)),
            (_, Content::Unfinished(_))
            | (Work::Restore, Content::Empty)
            | (Work::Import, Content::Empty | Content::Other(_))
            | (Work::Recovery, Content::Node) => Ok(()),
            (Work::Restore, Content::Other(name)) => not_empty(name),
            (Work::Restore, Content::Remains(name)) => not_empty(name),
            (Work::Restore, _) => not_empty(IDENTITY),
            (Work::Import, Content::Remains(name)) => Err(Failure::damaged(format!(
                "{shown}/{name} exists, but the file 'identity' beside it is missing; move it away"
            ))),
            (Work::Import, _) => Err(Failure::usage(format!("{shown} contains a node already"))),
            (Work::Recovery, Content::NodeWithoutLog) => Err(lost_log(data)),
            (Work::Recovery, _) => {
                Err(Failure::usage_of("recover", format!("{shown} is not the data directory of a node")))
            }
        }
    }
}

fn no_node(data: &Path) -> Failure {
    let message = format!(
        "{} contains no node. If this node has run before, its disk is missing: do not start it. For the \
         first start, use --auto-membership; or use --bootstrap to create a cluster, or --join to join an \
         existing one",
        data.display()
    );
    Failure::usage_of("serve", message)
}

fn lost_log(data: &Path) -> Failure {
    Failure::damaged(format!(
        "{} contains no log. Bring its files back, or replace this node; see 'The log is missing' in \
         docs/repair/damaged.md",
        data.join(LOG_DIRECTORY).display()
    ))
}

#[cfg(test)]
mod tests {
    use quorate_raft::NodeId;

    use super::*;

    const SEGMENT: &str = "0000000000000001.wal";

    fn content(names: &str, log: &str) -> Content {
        let list = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        Content::of(&list(names), &list(log))
    }

    /// The source or the exit code: with `auto-membership`, `bootstrap`, `join`, and none of them.
    fn sources(content: &Content, nodes: u16) -> [Result<Source, u8>; 4] {
        [0, 1, 2, 3].map(|way| {
            let mut settings = Settings::default();
            settings.peers = (1..=nodes).map(|id| (NodeId(id), "unix:p".parse().unwrap())).collect();
            (settings.auto_membership, settings.bootstrap, settings.join) = (way == 0, way == 1, way == 2);
            content.source(&settings).map_err(|failure| failure.code)
        })
    }

    #[test]
    fn each_content_admits_its_sources_and_its_work() {
        let first = [Ok(Source::Inquiry), Ok(Source::Bootstrap), Ok(Source::Join), Err(64)];
        let replaced = [Ok(Source::Replacement), Err(65), Err(65), Err(65)];
        for (names, log, expected, work, has_node) in [
            ("lock lost+found incarnation", "", first, &[Work::Restore, Work::Import][..], false),
            ("notes", "", first, &[Work::Import], false),
            ("notes snapshots", "", first, &[], false),
            ("identity log recovery", SEGMENT, [Ok(Source::OwnFiles); 4], &[Work::Recovery], true),
            ("identity log", "synced", replaced, &[], true),
            ("restore-incomplete", "", [Err(64); 4], &[Work::Restore], false),
            ("identity log restore-incomplete", SEGMENT, [Err(64); 4], &[Work::Restore], false),
            ("identity log importing", SEGMENT, [Err(64); 4], &[Work::Import], false),
            ("identity recovery/new/identity", "", [Err(64); 4], &[Work::Recovery], true),
        ] {
            let (content, mut admitted) = (content(names, log), Work::ALL.to_vec());
            admitted.retain(|work| content.admit(*work, Path::new("d")).is_ok());
            assert_eq!(sources(&content, 3), expected, "{names}");
            assert_eq!((&admitted[..], content.has_node()), (work, has_node), "{names}");
        }
    }

    #[test]
    fn a_single_node_without_its_log_does_not_begin_anew() {
        assert_eq!(sources(&content("identity snapshots", ""), 1), [Err(65); 4]);
    }
}
