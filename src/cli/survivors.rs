//! `quorate recover --choose`: names the node with which a cluster should continue.
//!
//! Logs are compared as in an election (5.4.1). The commit index does not count: a follower learns it later
//! than a client gets its reply, so the node with the lower one may have the last copy of a write.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use clap::ArgMatches;
use quorate_base::identity::ClusterId;
use quorate_client::{Access, AccessOptions, Client, Reply, parse_info};
use quorate_console::arguments::values;
use quorate_console::{EXIT_FAILED, Failure, print, show};
use quorate_net::Address;
use quorate_raft::{Index, NodeId, Position, Term};
use quorate_server::data_directory::recover::{Survivor, examine};

/// A node that knows no leader takes up to 8 seconds to reply to AUTH.
const REPLY_TIMEOUT: Duration = Duration::from_secs(15);

/// What was found at an address or in a directory.
enum Finding {
    Log(Survivor),
    /// A node that knows a leader.
    Leader,
    /// Why the log is unknown.
    Unknown(String),
}

pub(crate) fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let mut findings = Vec::new();
    for place in values::<String>(matches, "choose") {
        let directory = place.split_once('=').and_then(|(id, path)| Some((id.trim().parse().ok()?, path)));
        let (name, found) = if let Some((id, path)) = directory {
            (path.to_owned(), examine(Path::new(path), NodeId(id)).map(Finding::Log).map_err(|it| it.message))
        } else {
            let address = place.trim().parse::<Address>().map_err(|it| Failure::usage_of("recover", it))?;
            (address.to_string(), ask(&address, &AccessOptions::of(matches).read([&address])?))
        };
        let finding = found.unwrap_or_else(Finding::Unknown);
        print(&format!("{name}: {}\n", describe(&finding)))?;
        findings.push((name, finding));
    }
    let refuse = |reason| Failure { code: EXIT_FAILED, message: format!("no node was chosen: {reason}") };
    show(&choose(&findings).map_err(refuse)?)
}

/// Returns lines for the user, of which the last one names the node; or why none can be chosen.
fn choose(findings: &[(String, Finding)]) -> Result<String, String> {
    if findings.iter().any(|(_, finding)| matches!(finding, Finding::Leader)) {
        return Err("there is a leader, whose cluster needs no recovery; see 'quorate status'".to_owned());
    }
    let mut logs = Vec::new();
    for (name, finding) in findings {
        let Finding::Log(log) = finding else {
            return Err(format!("{name} may have the latest writes. If its data is lost, leave it out"));
        };
        logs.push((name, log));
    }
    // The other nodes of a superseded cluster may not have found the successor yet.
    let superseded: Vec<&Survivor> =
        logs.iter().map(|(_, log)| *log).filter(|log| log.is_superseded).collect();
    logs.retain(|(_, log)| !superseded.iter().any(|old| is_same_cluster(old, log)));
    if !logs.iter().all(|(_, one)| logs.iter().all(|(_, other)| is_same_cluster(one, other))) {
        return Err("these nodes belong to different clusters; name only those of one".to_owned());
    }
    let (name, best) = logs.iter().rev().max_by_key(|(_, log)| (log.last, !log.is_damaged)).ok_or(
        "their cluster was superseded. Continue with its successor; if that is lost, use --undo first",
    )?;
    let compared: BTreeSet<NodeId> = logs.iter().map(|(_, log)| log.id).collect();
    let absent = best.voters.iter().filter(|id| !compared.contains(id));
    let (absent, mut lines) = (absent.map(|id| id.0.to_string()).collect::<Vec<_>>(), Vec::new());
    if !absent.is_empty() {
        lines.push(format!("not compared: {}. Writes that only they have will be lost", absent.join(", ")));
    }
    if absent.len() * 2 < best.voters.len() {
        lines.push(
            "WARNING: these are a majority. If they run together, they may need no recovery".to_owned(),
        );
    }
    if logs.iter().any(|(_, log)| log.is_damaged) {
        lines
            .push("WARNING: a damaged node may have had later writes; see docs/repair/damaged.md".to_owned());
    }
    lines.push(format!("recover node {} ({name})\n", best.id.0));
    Ok(lines.join("\n"))
}

fn is_same_cluster(one: &Survivor, other: &Survivor) -> bool {
    one.cluster == other.cluster && one.unique_id.zip(other.unique_id).is_none_or(|(one, other)| one == other)
}

fn describe(finding: &Finding) -> String {
    match finding {
        Finding::Leader => "knows a leader".to_owned(),
        Finding::Unknown(cause) => cause.clone(),
        Finding::Log(log) => format!(
            "node {} of cluster {:016x}, last entry {} of term {}{}{}",
            log.id.0,
            log.unique_id.unwrap_or(log.cluster).0,
            log.last.index.0,
            log.last.term.0,
            if log.is_damaged { ", damaged" } else { "" },
            if log.is_superseded { ", superseded" } else { "" }
        ),
    }
}

fn ask(address: &Address, access: &Access) -> Result<Finding, String> {
    let reply = Client::open(address, &access.tls, Some(REPLY_TIMEOUT)).and_then(|mut client| {
        // Without a leader, AUTH fails, but a node shows its state if its own copy of the password matches.
        access.login.as_ref().map(|login| client.authenticate(login)).transpose()?;
        client.request(&["INFO", "raft"])
    });
    match reply.map_err(|error| format!("no reply: {error}"))? {
        Reply::Error(error) => Err(String::from_utf8_lossy(&error).into_owned()),
        reply => parse(&parse_info(&reply.text().unwrap_or_default()))
            .ok_or_else(|| "it does not say what is on its disk; stop it, and use ID=DIR".to_owned()),
    }
}

/// `None` for an earlier release, and for a node whose last entries are only in its memory.
fn parse(info: &BTreeMap<String, String>) -> Option<Finding> {
    let is_superseded = info.contains_key("superseded");
    if info.get("leader")? != "none" && !is_superseded {
        return Some(Finding::Leader);
    }
    let number = |name: &str, radix| u64::from_str_radix(info.get(name)?, radix).ok();
    let cluster = ClusterId(number("bootstrap_id", 16)?);
    let index = number("last", 10).filter(|last| number("durable", 10) >= Some(*last))?;
    let voters = info.iter().filter(|(_, text)| !text.ends_with(",learner") && !text.ends_with(",staging"));
    Some(Finding::Log(Survivor {
        id: NodeId(info.get("node")?.parse().ok()?),
        cluster,
        unique_id: number("cluster_id", 16).map(ClusterId).filter(|id| *id != cluster),
        last: Position { term: Term(number("last_term", 10)?), index: Index(index) },
        is_damaged: info.get("file_condition")? != "ok" || info.get("data_condition")? != "ok",
        is_superseded,
        voters: voters
            .filter_map(|(name, _)| name.strip_prefix("member")?.parse().ok().map(NodeId))
            .collect(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The result for nodes whose INFO differs from the usual one in these fields.
    fn result(nodes: &[&str]) -> String {
        let usual = "leader:none last:5 last_term:1 durable:9 bootstrap_id:a cluster_id:b file_condition:ok \
            data_condition:ok";
        let finding = |(id, fields)| {
            let info = parse_info(&format!("node:{id} {usual} {fields}").replace(' ', "\r\n"));
            (format!("n{id}"), parse(&info).unwrap_or(Finding::Unknown(String::new())))
        };
        choose(&(1..).zip(nodes).map(finding).collect::<Vec<_>>()).unwrap_or_else(|reason| reason)
    }

    #[test]
    fn the_latest_log_of_one_cluster_without_a_leader_is_chosen() {
        for (nodes, expected) in [
            (&["commit:5", "commit:1 last:6"][..], "recover node 2"),
            (&["last:9 term:7", "last_term:2"], "recover node 2"),
            (&["file_condition:incomplete", ""], "see docs/repair/damaged.md\nrecover node 2"),
            (&["", "file_condition:incomplete last:6"], "see docs/repair/damaged.md\nrecover node 2"),
            (&["superseded:1", "last:9", "bootstrap_id:c"], "recover node 3"),
            (&["superseded:1", ""], "was superseded"),
            (&["cluster_id:a", "last:6"], "recover node 2"),
            (&["cluster_id:a", "", "cluster_id:c"], "different clusters"),
            (&["", "durable:4"], "n2 may have the latest writes"),
            (&["durable:4", "leader:3"], "there is a leader"),
            (&["member1:,voter member2:,voter member3:,learner"], "not compared: 2."),
            (&["member1:,voter member2:,voter member3:,voter", ""], "a majority"),
        ] {
            assert!(result(nodes).contains(expected), "{nodes:?}: {}", result(nodes));
        }
    }
}
