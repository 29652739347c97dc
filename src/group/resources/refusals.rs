//! Names the cause in an `OOM` error: the resource, its node, and the setting that helps.
//!
//! The result of a log entry only says that a limit was reached. The node of the client knows which one,
//! because all nodes get the same reports.

use quorate_base::time::Instant;
use quorate_commands::{Refusal, Statistics};
use quorate_raft::NodeId;
use quorate_replica::{Bottleneck, Resource};
use quorate_wire::resp::errors::ErrorKind;

use crate::{ClusterView, Group, Task};

/// How the errors of commands, scripts and transactions say that growth is refused.
const FULL: [&str; 2] = [
    "when used memory > 'maxmemory'",
    "when the data is too large for the disks; delete keys, or use larger disks",
];

/// How they say that one request needs too much.
const TOO_LARGE: &str = "more memory than is left";

const MORE_MEMORY: &str = "raise its memory-budget or the memory of its container or machine";

impl Group {
    /// Adds the cause to an error for a client, if it is an `OOM`.
    pub fn explain_refusal(&self, error: &mut Box<str>) {
        if let Some(explained) = explained(error, self.replica.bottleneck()) {
            *error = explained.into();
        }
    }

    /// Records in the statistics why writes are refused at present, and which task frees memory.
    pub fn report_refusals(&self, now: Instant, statistics: &mut Statistics) {
        let Bottleneck { keys, is_full, .. } = self.replica.bottleneck();
        let refusals = &mut statistics.refusals;
        refusals.now = now;
        refusals.cause = keys.filter(|_| is_full).map(cause);
        refusals.task = self.memory_task().map(Task::name);
    }
}

impl ClusterView<'_> {
    /// A node because of whose memory or disk the cluster refuses writes that add data.
    pub fn node_without_space(&self) -> Option<NodeId> {
        let group = &self.group;
        let leader = self.status().leader;
        let Bottleneck { keys, is_full, .. } = group.replica.bottleneck();
        let at_limit = keys.filter(|_| is_full).map(|resource| match resource {
            Resource::Maxmemory => leader.unwrap_or(self.id()),
            Resource::Memory(node)
            | Resource::Sessions(node)
            | Resource::SharedMemory(node)
            | Resource::Disk(node) => node,
        });
        let has_quorum = group.has_majority_with_space();
        let others = self.members().iter().map(|member| member.id).filter(|_| !has_quorum);
        at_limit.or_else(|| leader.into_iter().chain(others).find(|node| group.has_full_disk(*node)))
    }
}

/// Why writes are refused when this resource is used up, and what the operator can do about it.
fn cause(resource: Resource) -> String {
    match resource {
        Resource::Maxmemory => "used memory > 'maxmemory'".to_owned(),
        Resource::Memory(node) => {
            format!("the memory of node {} is full; delete keys, or {MORE_MEMORY}", node.0)
        }
        Resource::Sessions(node) => format!(
            "tokens of ONCE, blocked clients or scripts fill the memory of node {}; wait until the tokens \
             expire, or {MORE_MEMORY}",
            node.0
        ),
        Resource::SharedMemory(node) => format!(
            "other programs use the memory of node {}; delete keys, or free memory in its container or \
             machine",
            node.0
        ),
        Resource::Disk(node) => {
            format!(
                "the data is too large for the disks, as on node {}; delete keys, or use larger disks",
                node.0
            )
        }
    }
}

/// Adds the cause and a remedy to an error with which a request was refused for lack of memory or disk space.
/// `bottleneck` says which resource limits the cluster, and on which node. Returns `None` for any other
/// error, and if the cause is unknown. The kinds of errors are told apart by their texts, because the result
/// of a log entry has nothing else.
fn explained(error: &str, bottleneck: Bottleneck) -> Option<String> {
    let kind = Refusal::of(error)?;
    // The id of the node that has the least memory for a request.
    let tightest = bottleneck.tightest.0;

    if error.starts_with("OOM nothing was done: this node has memory for a reply") {
        return Some(format!("{error}, or {MORE_MEMORY}"));
    }
    // Blocked clients, tokens of `ONCE` and replies also have fixed limits. So these errors name the memory
    // only if it is the tighter limit.
    if matches!(kind, Refusal::BlockedClient | Refusal::Token) && bottleneck.limits_sessions {
        return Some(format!("{error}; the memory of node {tightest} is full, so {MORE_MEMORY}"));
    }
    if error.starts_with(ErrorKind::ReplyTooLong.text()) && bottleneck.limits_replies {
        return Some(format!(
            "{error}; node {tightest} has no memory for it, so divide it, or {MORE_MEMORY}"
        ));
    }

    if !matches!(kind, Refusal::Write | Refusal::Script | Refusal::LargeRequest) {
        return None;
    }

    if error.contains(TOO_LARGE) {
        // One request needs too much, so a smaller one may pass. `keys` is the resource that stops the growth
        // of the data first, and `is_full` says whether it does so already.
        let text = match bottleneck.keys? {
            resource if bottleneck.is_full => format!("{TOO_LARGE}; divide it. Also, {}", cause(resource)),
            Resource::Maxmemory => {
                format!(
                    "{TOO_LARGE} below maxmemory or on node {tightest}; raise maxmemory, or {MORE_MEMORY}"
                )
            }
            _ => format!("{TOO_LARGE} on node {tightest}; divide it, or {MORE_MEMORY}"),
        };
        return Some(error.replacen(TOO_LARGE, &text, 1));
    }

    // The data has reached a limit. The error has one of two general phrases: one for the disks, and one that
    // names `maxmemory` for any limit of the memory. The real cause replaces that phrase.
    let [of_any_limit, of_disks] = FULL;
    let is_about_disks = error.contains(of_disks);
    let phrase = if is_about_disks { of_disks } else { of_any_limit };
    let resource = if is_about_disks { Resource::Disk(bottleneck.disk) } else { bottleneck.keys? };
    Some(error.replacen(phrase, &format!("when {}", cause(resource)), 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maxmemory_is_only_named_if_it_is_the_cause() {
        let of_script =
            "OOM command not allowed when used memory > 'maxmemory'. script: 1f, on @user_script:1.";
        let too_large = "OOM nothing was done: the request needs more memory than is left";
        let node = NodeId(2);
        for (error, keys, expected) in [
            (of_script, Resource::Maxmemory, of_script),
            (
                of_script,
                Resource::Memory(node),
                "the memory of node 2 is full; delete keys, or raise its memory-b",
            ),
            (of_script, Resource::SharedMemory(node), "when other programs use the memory of node 2;"),
            (of_script, Resource::Disk(node), "as on node 2; delete keys, or use larger disks. script: 1f"),
            (too_large, Resource::Disk(node), "is left on node 3; divide it, or raise its memory-budget"),
            (too_large, Resource::Maxmemory, "is left below maxmemory or on node 3;"),
        ] {
            let limits = Bottleneck {
                keys: Some(keys),
                is_full: false,
                limits_sessions: false,
                limits_replies: true,
                smallest: node,
                tightest: NodeId(3),
                disk: node,
            };
            let text = explained(error, limits).expect("it is a refusal");
            assert!(text.starts_with("OOM ") && text.contains(expected), "{text}");
            assert_eq!(text.contains("maxmemory"), keys == Resource::Maxmemory, "{text}");
            assert_eq!(explained("ERR more memory than is left", limits), None);
            assert!(
                explained(ErrorKind::ReplyTooLong.text(), limits).is_some_and(|it| it.contains("node 3"))
            );
        }
    }
}
