//! `quorate status`: shows the state of each node of a cluster.
//!
//! All nodes are queried at the same time, so that the command waits only once if several do not reply.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::str::FromStr;
use std::time::{Duration, Instant};
use std::{iter, thread};

use clap::{ArgAction, ArgMatches, Command};
use discovery::Discovery;
use members::reports;
use query::{Problem, TIMEOUT, query};
use quorate_client::{Access, AccessOptions, certificate_expiries, is_same_cluster, parse_database};
use quorate_console::arguments::{self, option, switch, value};
use quorate_console::{
    EXIT_FAILED, Failure, show_bytes, show_seconds, stdout_has_colors, stdout_is_terminal,
};
use quorate_net::Address;
use serde_json::json;
use shards::ShardList;

use crate::options::{addresses, connect};
use crate::table::aligned;

mod certificates;
mod data;
mod discovery;
mod links;
mod members;
mod query;
mod ready;
mod settings;
mod shards;
mod versions;
mod wanted;

const NOTES: &str = "\
On a terminal, problems have colors unless NO_COLOR is set.

Columns: node id, client address, role, term, leader, commit index, entries behind the leader, number of \
keys, space for the log (ok or full), memory.

Roles: leader and follower are voters. A learner has no vote, or not yet. A joining node still receives \
the data for the first time. A candidate knows no leader. A removed node does not belong to the cluster \
any more, and can be stopped. A superseded node belongs to a cluster that a recovery or restore has \
replaced. A node is outside if its own log does not list it: ask a member whether it was removed.

Exit codes for monitoring, according to the nodes in --connect:
  0   the cluster works and survives as many failures as its number of voters allows
  1   there is no leader, writes are impossible or get OOM, the nodes belong to different clusters,
      or one is superseded
  2   the cluster works, but a voter is down, missing, far behind, out of space or in repair,
      or a node has the data of another cluster
  64  invalid arguments";

/// The command line.
pub fn command() -> Command {
    let watch = "refresh until interrupted: every second, or slower if a node does not reply";
    let ready = "only ask the node with this HTTP address whether it can serve clients; needs no password \
                 (exit codes: 0 yes, 1 no, 74 no reply)";
    arguments::command("status", "show the state of each node of a cluster")
        .args([
            connect("With one address, the other nodes are found through this node")
                .action(ArgAction::Append),
            switch("no-discovery", "do not look for other nodes or shards"),
            switch("watch", watch),
            switch("json", "print the result as JSON"),
            option("ready", "ADDRESS", ready).value_parser(Address::from_str),
        ])
        .args(AccessOptions::arguments())
        .after_help(NOTES)
}

/// The cluster works, but survives fewer failures than it could.
const EXIT_DEGRADED: u8 = 2;

const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// If a node has failed to reply for longer than this, the reports of the others are outdated.
const REPORT_AGE_MAX: Duration = Duration::from_secs(2);

/// Moves the cursor to the upper left and clears the terminal.
const CLEAR: &str = "\x1b[H\x1b[2J";

/// A node's report, or why there is none.
type Row = (Address, Result<Report, Problem>);

#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Report {
    /// The fields of INFO.
    fields: BTreeMap<String, String>,
    /// The number of keys. `None` if the node knows no leader.
    keys: Option<u64>,
    /// The ids and client addresses of the other nodes, as far as this node knows them.
    others: Vec<(String, Address)>,
}

/// Runs the command.
pub fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    if let Some(address) = value::<Address>(matches, "ready") {
        return ready::run(&address, &AccessOptions::of(matches).read_certificates(&address)?);
    }
    let addresses = addresses(matches).map_err(|message| Failure::usage_of("status", message))?;
    let access = AccessOptions::of(matches).read(&addresses)?;
    let files = certificate_expiries(&AccessOptions::of(matches), &addresses)?;
    let (is_watch, has_colors) = (matches.get_flag("watch"), stdout_has_colors());
    let clear = if is_watch && stdout_is_terminal() { CLEAR } else { "" };
    let finds_others = !matches.get_flag("no-discovery");
    let mut discovery = (addresses.len() == 1 && finds_others).then(Discovery::default);
    loop {
        let began = Instant::now();
        let mut rows = query_all(&addresses, &access, TIMEOUT, finds_others);
        if began.elapsed() > REPORT_AGE_MAX && rows.iter().any(|(_, report)| report.is_err()) {
            refresh(&mut rows, &access, finds_others);
        }
        // Health checks ask one node, and must fail if this node cannot serve clients.
        let exit_code = Health::of(&rows).exit_code();
        if let Some(discovery) = &mut discovery {
            rows = discovery.complete(rows.remove(0), &access);
        }
        let shards = if finds_others { ShardList::of(&rows, &access) } else { None };
        let expiring = certificates::expiring(&rows, &files);
        let text = match matches.get_flag("json") {
            true => {
                let mut json = to_json(&rows);
                json["is_healthy"] = (exit_code == 0).into();
                json["expiring_certificates"] = json!(expiring);
                shards.iter().for_each(|shards| shards.add_to(&mut json));
                format!("{json}\n")
            }
            false => {
                let mut text = describe(&rows, has_colors);
                for (owner, seconds) in &expiring {
                    text += &colored(RED, &certificates::warning(owner, *seconds), has_colors);
                }
                text + &shards.map_or(String::new(), |shards| shards.text())
            }
        };
        let is_open = show_bytes(format!("{clear}{text}").as_bytes())?;
        if !is_watch || !is_open {
            return Ok(ExitCode::from(exit_code));
        }
        thread::sleep(REFRESH_INTERVAL);
    }
}

/// The id of the leader, if one of these nodes knows it. Ignores nodes that do not reply before the timeout.
pub(super) fn find_leader(addresses: &[Address], access: &Access, timeout: Duration) -> Option<String> {
    leader(&query_all(addresses, access, timeout, false)).map(str::to_owned)
}

/// With `finds_others`, the reports contain the addresses of the other nodes.
fn query_all(addresses: &[Address], access: &Access, timeout: Duration, finds_others: bool) -> Vec<Row> {
    let query = |address| {
        let (fields, mut client) = query(address, access, timeout)?;
        let mut report = Report::new(fields);
        if finds_others {
            report.others = discovery::other_nodes(&report, address, &mut client);
        }
        Ok(report)
    };
    thread::scope(|scope| {
        let threads: Vec<_> = addresses.iter().map(|address| scope.spawn(move || query(address))).collect();
        let reports = threads.into_iter().map(|thread| thread.join().expect("a query does not panic"));
        addresses.iter().cloned().zip(reports).collect()
    })
}

/// Queries the nodes that have replied again. They may have noticed only since then that another one hangs.
fn refresh(rows: &mut [Row], access: &Access, finds_others: bool) {
    let replied: Vec<&mut Row> = rows.iter_mut().filter(|(_, report)| report.is_ok()).collect();
    let addresses: Vec<Address> = replied.iter().map(|(address, _)| address.clone()).collect();
    for (row, new) in replied.into_iter().zip(query_all(&addresses, access, TIMEOUT, finds_others)) {
        *row = new;
    }
}

/// The number of keys in all databases.
fn key_count(fields: &BTreeMap<String, String>) -> u64 {
    fields.iter().filter_map(|(name, text)| parse_database(name, text)).map(|(_, keys)| keys).sum()
}

impl Report {
    fn new(fields: BTreeMap<String, String>) -> Report {
        let mut report = Report { fields, ..Report::default() };
        // Without a leader, the node may not have applied its whole log, so the number could be wrong.
        report.keys = report.leader().map(|_| key_count(&report.fields));
        report
    }

    /// The value of a field of `INFO`, or a dash for the table if the node has not sent the field.
    fn text(&self, name: &str) -> &str {
        self.fields.get(name).map_or("-", String::as_str)
    }

    fn number(&self, name: &str) -> Option<u64> {
        self.fields.get(name)?.parse().ok()
    }

    /// The id, peer address and role of each member in this node's configuration, from fields of `INFO` like
    /// `member1:address=ADDRESS,ROLE`.
    fn members(&self) -> impl Iterator<Item = (&str, &str, &str)> {
        self.fields.iter().filter_map(|(name, value)| {
            let id = name.strip_prefix("member").filter(|id| id.parse::<u16>().is_ok())?;
            let (address, role) = value.strip_prefix("address=")?.rsplit_once(',')?;
            Some((id, address, role))
        })
    }

    /// Whether the configuration has members, but not this one.
    fn lists_only_others(&self, node: &str) -> bool {
        self.members().next().is_some() && self.members().all(|(id, ..)| id != node)
    }

    /// The ids of the members that have a vote.
    fn voters(&self) -> Vec<&str> {
        let voters = self.members().filter(|(_, _, role)| !["learner", "staging"].contains(role));
        voters.map(|(id, ..)| id).collect()
    }

    /// The leader that this node follows.
    fn leader(&self) -> Option<&str> {
        self.fields.get("leader").map(String::as_str).filter(|leader| *leader != "none")
    }

    /// The role of the node. A new member reports the state `removed` until its log contains the entry that
    /// has added it.
    fn role(&self) -> &str {
        match self.text("state") {
            _ if wanted::is_superseded(self) => "superseded",
            "removed" if self.leader().is_some() => "joining",
            state => state,
        }
    }
}

/// The reports of the nodes that know a leader.
fn reports_with_leader(rows: &[Row]) -> impl Iterator<Item = &Report> {
    reports(rows).filter(|report| report.leader().is_some())
}

/// The leader that the nodes report. If they report several, the one with the latest term.
fn leader(rows: &[Row]) -> Option<&str> {
    reports_with_leader(rows).max_by_key(|report| report.number("term")).and_then(Report::leader)
}

/// The report of the leader, or of another node that knows it.
fn best_report(rows: &[Row]) -> Option<&Report> {
    let leader = leader(rows)?;
    let with_this_leader = reports(rows).filter(|report| report.leader() == Some(leader));
    with_this_leader.max_by_key(|report| (report.text("node") == leader, report.number("term")))
}

/// Whether a node was removed from the cluster: it is neither in its own configuration nor in that of the
/// leader. After a restart, such a node does not report the state `removed`: its removal is in its log, but
/// no other node tells it that the removal was committed. A new member is not in its own configuration at
/// first either, but it follows a leader.
fn is_removed(rows: &[Row], report: &Report) -> bool {
    let lists_only_others = |configuration: &Report| configuration.lists_only_others(report.text("node"));
    report.leader().is_none()
        && !wanted::is_superseded(report)
        && (report.text("state") == "removed"
            || (lists_only_others(report) && best_report(rows).is_some_and(lists_only_others)))
}

/// The role in the output. A node that its own log does not list is no candidate. But only the leader knows
/// whether it was removed, or is being added.
fn shown_role<'a>(rows: &[Row], report: &'a Report) -> &'a str {
    match report.role() {
        _ if is_removed(rows, report) => "removed",
        "candidate" if report.lists_only_others(report.text("node")) => "outside",
        role => role,
    }
}

/// The latest change of the leader: the term, the seconds since then, and the cause. Uses the node that has
/// known this leader for longest: a node that was started later does not know the cause.
fn last_leader_change(rows: &[Row]) -> Option<(u64, u64, &str)> {
    let changes = reports(rows).filter_map(|report| {
        let (term, age) =
            (report.number("last_leader_change_term")?, report.number("last_leader_change_seconds_ago")?);
        Some((term, age, report.text("last_leader_change_cause")))
    });
    changes.max_by_key(|(term, age, _)| (*term, *age))
}

/// Whether the cluster works, and how close it is to an outage.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Health {
    has_leader: bool,
    /// How many more voters can fail before the cluster stops working. `None` if it does not work now.
    tolerated: Option<u64>,
    /// How many voters could fail if all of them worked now.
    possible: u64,
    /// Whether a wanted node is no member, or runs with the data of another cluster.
    lacks_nodes: bool,
    /// Why writes get `OOM`, if they do.
    refusal: Option<&'static str>,
    /// If a shard does not serve slots because of a recovery: the exit code for that, and the reason.
    recovery: Option<(u8, &'static str)>,
}

/// The id of a node's cluster. If the node does not know the random id yet, another one may.
fn cluster_of<'a>(rows: &'a [Row], node: &'a Report) -> Option<&'a String> {
    let id = node.fields.get("cluster_id")?;
    let related = reports(rows).filter(|other| other.fields.get("bootstrap_id") == Some(id));
    related.filter_map(|other| other.fields.get("cluster_id")).find(|other| *other != id).or(Some(id))
}

/// The addresses of the nodes of each cluster. A node that has just started with an empty disk, and has found
/// no other node, does not count.
fn clusters(rows: &[Row]) -> Vec<Vec<String>> {
    let mut clusters: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (address, report) in rows {
        let report = report.as_ref().ok();
        let report = report.filter(|it| it.leader().is_some() || it.number("commit") > Some(0));
        // Nodes before release 0.2.0 do not report their cluster.
        if let Some(cluster) = report.and_then(|report| cluster_of(rows, report)) {
            clusters.entry(cluster).or_default().push(address.to_string());
        }
    }
    clusters.into_values().collect()
}

/// Whether another node leads, and is a member only by its own log.
fn has_rival(rows: &[Row], best: &Report) -> bool {
    reports(rows).any(|other| {
        let is_in = |report: &Report| report.members().any(|(id, ..)| id == other.text("node"));
        other.leader() == Some(other.text("node")) && is_in(other) && !is_in(best)
    })
}

impl Health {
    fn of(rows: &[Row]) -> Health {
        let is_one_cluster = clusters(rows).len() <= 1 && !reports(rows).any(wanted::is_superseded);
        let Some(report) = best_report(rows).filter(|best| is_one_cluster && !has_rival(rows, best)) else {
            return Health::default();
        };
        // Staging members and missing nodes are meant to vote.
        let missing = wanted::missing(rows).len() + wanted::unseen(rows).len();
        let voters = (report.members().filter(|(_, _, role)| *role != "learner").count() + missing) as u64;
        let lacks_nodes = missing > 0 || !wanted::foreign(rows).is_empty();
        let (tolerated, possible) = (report.number("tolerated_failures"), voters.saturating_sub(1) / 2);
        let (refusal, recovery) = (data::refusal(report), shards::recovery(report));
        Health { has_leader: true, tolerated, possible, lacks_nodes, refusal, recovery }
    }

    fn exit_code(self) -> u8 {
        match self.tolerated {
            None => EXIT_FAILED,
            Some(_) if self.refusal.is_some() => EXIT_FAILED,
            Some(_) if let Some((code, _)) = self.recovery => code,
            Some(count) if count < self.possible || self.lacks_nodes => EXIT_DEGRADED,
            Some(_) => 0,
        }
    }

    fn describe(self) -> String {
        match self.tolerated {
            None if self.has_leader => {
                "the cluster cannot store writes: too many voters are down, far behind, in repair or \
                 have full or hanging disks; see docs/repair/node-down.md"
                    .into()
            }
            None => "the nodes do not form one working cluster".to_owned(),
            Some(_) if let Some((_, reason)) = self.recovery => reason.to_owned(),
            Some(_) if let Some(reason) = self.refusal => reason.to_owned(),
            Some(0) if self.possible > 0 => "the next failure of a voter stops the cluster".to_owned(),
            Some(count) => {
                let failures = if count == 1 { "failure" } else { "failures" };
                let possible = match self.possible {
                    possible if possible > count => format!("; if all voters worked, {possible}"),
                    _ => String::new(),
                };
                format!("the cluster survives {count} {failures}{possible}")
            }
        }
    }
}

/// How many log entries the node is behind the leader of its cluster. `None` if this leader was not queried.
fn lag(rows: &[Row], node: &Report) -> Option<u64> {
    let with_leader = reports_with_leader(rows);
    let of_cluster = with_leader.filter(|report| is_same_cluster(&report.fields, &node.fields));
    let is_leader = |report: &Report| report.leader() == Some(report.text("node"));
    let latest = of_cluster.max_by_key(|report| (report.number("term"), is_leader(report)))?;
    let commit = latest.number("commit").filter(|_| is_leader(latest))?;
    Some(commit.saturating_sub(node.number("commit")?))
}

/// The result for `--json`.
fn to_json(rows: &[Row]) -> serde_json::Value {
    let health = Health::of(rows);
    let node = |row @ (address, report): &Row| match report {
        Err(problem) => json!({
            "address": address.to_string(),
            "node": members::id_of(rows, row).and_then(|id| id.parse::<u16>().ok()),
            "error": problem.to_string(),
        }),
        Ok(report) => json!({
            "address": address.to_string(),
            "node": report.number("node"),
            "role": shown_role(rows, report),
            "term": report.number("term"),
            "commit": report.number("commit"),
            "lag": lag(rows, report),
            "keys": report.keys,
            "log_is_full": report.text("log_is_full") == "1",
            "data_condition": report.fields.get("data_condition"),
            "memory": report.number("used_memory_rss"),
        }),
    };
    let member = |(id, address, role): (&str, &str, &str)| {
        let id = id.parse::<u16>().ok();
        json!({ "node": id, "address": address, "role": role })
    };
    let change =
        |(term, age, cause): (u64, u64, &str)| json!({ "term": term, "seconds_ago": age, "cause": cause });
    let number = |name| best_report(rows)?.number(name);
    json!({
        "leader": leader(rows).filter(|_| !has_several_clusters(rows)).and_then(|id| id.parse::<u16>().ok()),
        "tolerated_failures": health.tolerated,
        "archive_age_seconds": number("archive_age_seconds"),
        "archive_damage_seconds_ago": number("archive_damage_seconds_ago"),
        "backup_age_seconds": number("backup_age_seconds"),
        "backup_overdue_seconds": number("backup_overdue_seconds"),
        "cluster_version": versions::active(rows),
        "version_held_by": versions::holders(rows),
        "releases": versions::releases(rows),
        "is_healthy": health.exit_code() == 0,
        "last_leader_change": last_leader_change(rows).map(change),
        "term": members::latest_term(rows),
        "link_failures": links::to_json(rows),
        "members": members::newest_report(rows).map(|it| it.members().map(member).collect::<Vec<_>>()),
        "missing_members": wanted::missing(rows),
        "unseen_nodes": wanted::unseen(rows),
        "foreign_nodes": wanted::foreign(rows),
        "different_settings": settings::differences(rows),
        "nodes": rows.iter().map(node).collect::<Vec<_>>(),
    })
}

/// Whether nodes of different clusters have a leader.
fn has_several_clusters(rows: &[Row]) -> bool {
    let mut clusters = reports_with_leader(rows).filter_map(|report| cluster_of(rows, report));
    clusters.next().is_some_and(|first| clusters.any(|other| other != first))
}

/// Says which node is the leader, or why that is unknown.
fn describe_leader(rows: &[Row]) -> String {
    let is_denied = |(_, report): &Row| matches!(report, Err(Problem::AccessDenied(_)));
    let is_unreachable = |(_, report): &Row| matches!(report, Err(Problem::Unreachable(_)));
    match leader(rows) {
        Some(_) if has_several_clusters(rows) => {
            "several, because these nodes belong to different clusters".into()
        }
        Some(id) => format!("node {id}"),
        None if rows.iter().any(is_denied) => {
            "unknown, because this command needs a password or certificate".into()
        }
        None if rows.iter().all(is_unreachable) => "unknown, because no node has replied".into(),
        None => "none known".into(),
    }
}

/// The colors of lines, as escape sequences of the terminal.
const RED: &str = "\x1b[31m";
const YELLOW: &str = "\x1b[33m";
const GREEN: &str = "\x1b[32m";
const PLAIN: &str = "";

/// A line with its end.
fn colored(color: &str, line: &str, has_colors: bool) -> String {
    if has_colors && !color.is_empty() { format!("{color}{line}\x1b[0m\n") } else { format!("{line}\n") }
}

/// The result for people: a table with a line for each node, and a summary of the cluster.
fn describe(rows: &[Row], has_colors: bool) -> String {
    let leader = leader(rows);
    let mut text = String::new();
    let mut add = |color: &str, line: &str| text.push_str(&colored(color, line, has_colors));
    let head = ["node", "address", "role", "term", "leader", "commit", "lag", "keys", "log", "memory"];
    let mut table = vec![head.map(str::to_owned).to_vec()];
    table.extend(rows.iter().map(|row| cells(rows, row)));
    let colors = iter::once(PLAIN).chain(rows.iter().map(|(_, report)| color_of(report)));
    colors.zip(aligned(&table).lines()).for_each(|(color, line)| add(color, line));
    add(PLAIN, "");
    add(if leader.is_some() { PLAIN } else { RED }, &format!("leader: {}", describe_leader(rows)));
    if leader.is_none() {
        members::describe_without_leader(rows).iter().for_each(|lines| add(PLAIN, lines));
        if rows.iter().all(|(_, report)| matches!(report, Err(Problem::Unreachable(_)))) {
            add(PLAIN, "Check the addresses, and start the nodes; see docs/repair/node-down.md.");
        }
    }
    warnings(rows).iter().for_each(|warning| add(RED, warning));
    settings::warnings(rows).iter().for_each(|warning| add(YELLOW, warning));
    for (address, _) in rows.iter().filter(|(_, report)| report.as_ref().is_ok_and(|it| is_removed(rows, it)))
    {
        add(YELLOW, &format!("the node at {address} was removed from the cluster"));
    }
    if let Some((term, age, cause)) = last_leader_change(rows) {
        let age = show_seconds(age);
        add(PLAIN, &format!("last change of the leader: {age} ago, in term {term}: {cause}"));
    }
    if leader.is_some() {
        let health = Health::of(rows);
        let color = match health.exit_code() {
            0 => GREEN,
            EXIT_DEGRADED => YELLOW,
            _ => RED,
        };
        add(color, &health.describe());
        best_report(rows).into_iter().flat_map(data::archive_lines).for_each(|(color, it)| add(color, &it));
        if let Some((color, line)) = best_report(rows).and_then(data::backup_line) {
            add(color, &line);
        }
    }
    for (color, line) in versions::lines(rows) {
        add(color, &line);
    }
    members_without_row(rows).iter().for_each(|(color, line)| add(color, line));
    text
}

/// A line for each member that the table lacks, with its color.
fn members_without_row(rows: &[Row]) -> Vec<(&'static str, String)> {
    let is_down = |report: &&Report, id| report.text("disconnected_members").split(',').any(|it| it == id);
    // A node that has not replied, and whose id is unknown, may be one of these members.
    let has_all_ids = rows.iter().all(|row| members::id_of(rows, row).is_some());
    let line = |(id, (address, role))| {
        let member = format!("node {id} ({role}), peer address {address}");
        match best_report(rows).filter(|report| is_down(report, id)) {
            Some(leader) => Some((
                RED,
                format!("not connected to the leader: {member}{}", links::cause_at_leader(leader, id)),
            )),
            // Without a leader, the failed connections are listed.
            None if leader(rows).is_none() && links::has_failed(rows, id) => None,
            None => has_all_ids
                .then(|| (PLAIN, format!("not queried (add its client address to --connect): {member}"))),
        }
    };
    members::without_row(rows).into_iter().filter_map(line).collect()
}

/// Why nodes know no leader, and situations in which replacing a node can lose the only copy of the data.
fn warnings(rows: &[Row]) -> Vec<String> {
    let mut warnings = Vec::new();
    let clusters = clusters(rows);
    if reports(rows).filter_map(|report| report.fields.get("shard")).collect::<BTreeSet<_>>().len() > 1 {
        warnings.push("these nodes belong to different shards; name only the nodes of one".to_owned());
    } else if clusters.len() > 1 {
        let clusters: Vec<String> = clusters.iter().map(|nodes| nodes.join(", ")).collect();
        warnings.push(format!(
            "WARNING: these nodes belong to different clusters: {}. Before you stop any of them, see \
             'Which nodes have the data?' in docs/repair/which-data.md.",
            clusters.join(" | ")
        ));
    }
    warnings.extend(wanted::warnings(rows));
    warnings.extend(links::warnings(rows));
    for (address, report) in rows.iter().filter_map(|(address, it)| Some((address, it.as_ref().ok()?))) {
        warnings.extend(data::condition_warning(address, report));
        warnings.extend(data::refusals_warning(address, report));
    }
    let stalled = reports(rows).filter_map(|report| report.fields.get("stalled_disks"));
    for id in stalled.flat_map(|ids| ids.split(',')).collect::<BTreeSet<_>>() {
        warnings.push(format!("WARNING: the disk of node {id} hangs; see docs/repair/node-down.md."));
    }
    warnings.extend(best_report(rows).and_then(data::cause_warning));
    warnings.extend(best_report(rows).and_then(data::memory_warning));
    warnings.extend(best_report(rows).and_then(data::disk_warning));
    warnings
}

/// The color of a node's row: red if the node does not reply, has a full disk or does not use its data,
/// yellow if it is no working member.
fn color_of(report: &Result<Report, Problem>) -> &'static str {
    match report {
        Ok(report) if report.text("log_is_full") == "1" || data::is_unusable(report) => RED,
        Ok(report) if report.leader().is_none() || report.role() == "joining" => YELLOW,
        Ok(_) => PLAIN,
        Err(_) => RED,
    }
}

/// The row of a node in the table. If the node has sent no report, the row has only three cells, and the last
/// one says why.
fn cells(rows: &[Row], row @ (address, report): &Row) -> Vec<String> {
    let id = members::id_of(rows, row).unwrap_or("-").to_owned();
    let report = match report {
        Ok(report) => report,
        Err(problem) => return vec![id, address.to_string(), problem.to_string()],
    };
    let or_dash = |number: Option<String>| number.unwrap_or_else(|| "-".to_owned());
    vec![
        id,
        address.to_string(),
        shown_role(rows, report).to_owned(),
        report.text("term").to_owned(),
        report.text("leader").to_owned(),
        report.text("commit").to_owned(),
        or_dash(lag(rows, report).map(|lag| lag.to_string())),
        or_dash(report.keys.map(|keys| keys.to_string())),
        if report.text("log_is_full") == "1" { "full".to_owned() } else { "ok".to_owned() },
        or_dash(report.number("used_memory_rss").map(megabytes)),
    ]
}

fn megabytes(bytes: u64) -> String {
    format!("{}.{} MB", bytes / 1_000_000, bytes / 100_000 % 10)
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;
    use std::time::Instant;

    use super::*;
    use quorate_client::parse_info as fields;

    fn report(node: u16, term: u64, leader: &str, commit: u64) -> Report {
        let info = format!(
            "# Raft\r\nnode:{node}\r\nstate:follower\r\nterm:{term}\r\nleader:{leader}\r\ncommit:{commit}\r\n\
             log_is_full:0\r\nused_memory_rss:2650000\r\ncluster_version:3\r\n\
             member1:address=unix:/1,voter\r\nmember2:address=unix:/2,voter\r\n\
             member3:address=unix:/3,voter\r\n\
             member4:address=unix:/4,learner\r\ntolerated_failures:0\r\n\
             last_leader_change_term:{term}\r\nlast_leader_change_seconds_ago:{commit}\r\n\
             last_leader_change_cause:node {node} says so\r\ncluster_id:0000000000000001\r\n"
        );
        let keys = Some(key_count(&fields("db0:keys=4,expires=2,avg_ttl=0\r\ndb12:keys=3,expires=0\r\n")));
        Report { fields: fields(&info), keys, others: Vec::new() }
    }

    fn address(name: &str) -> Address {
        format!("unix:/{name}").parse().unwrap()
    }

    #[test]
    fn the_leader_of_the_latest_term_is_shown() {
        let rows = [
            (address("a"), Ok(report(1, 3, "1", 90))),
            (address("b"), Ok(report(2, 4, "2", 100))),
            (address("c"), Err(Problem::Unreachable("gone".to_owned()))),
        ];
        assert_eq!(leader(&rows), Some("2"));
        let text = describe(&rows, false);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[0], "node  address  role      term  leader  commit  lag  keys  log  memory");
        assert_eq!(lines[1], "1     unix:/a  follower  3     1       90      10   7     ok   2.6 MB");
        assert_eq!(lines[3], "-     unix:/c  unreachable: gone");
        let summary = [
            "leader: node 2",
            "last change of the leader: 1m 40s ago, in term 4: node 2 says so",
            "the next failure of a voter stops the cluster",
            "cluster version: 3",
        ];
        assert_eq!(lines[5..], summary);
        assert_eq!(
            Health::of(&rows),
            Health { has_leader: true, tolerated: Some(0), possible: 1, ..Health::default() }
        );
        assert_eq!(Health::of(&rows).exit_code(), EXIT_DEGRADED);
        let json = to_json(&rows);
        assert_eq!((&json["leader"], &json["is_healthy"]), (&json!(2), &json!(false)));
        assert_eq!(json["nodes"][0]["lag"], json!(10));
        assert_eq!(json["members"][3], json!({ "node": 4, "address": "unix:/4", "role": "learner" }));
    }

    #[test]
    fn problems_have_colors() {
        let rows = [(address("a"), Ok(report(1, 3, "1", 90))), (address("b"), Err(Problem::NoLeader))];
        let text = describe(&rows, true);
        let line = |part: &str| text.lines().find(|line| line.contains(part)).unwrap();
        assert!(line("unix:/a").starts_with('1'), "{text}");
        assert!(line("unix:/b").starts_with(RED) && line("unix:/b").ends_with("\x1b[0m"), "{text}");
        assert!(line("the next failure").starts_with(YELLOW), "{text}");
        let escapes = [RED, YELLOW, GREEN, "\x1b[0m"];
        let plain = escapes.iter().fold(text.clone(), |text, escape| text.replace(escape, ""));
        assert_eq!(plain, describe(&rows, false));
    }

    /// `quorate demo` handles no signal while it waits for the leader.
    #[test]
    fn a_node_that_does_not_reply_delays_the_search_for_the_leader_only_until_the_timeout() {
        let path = std::env::temp_dir().join(format!("quorate-silent-{}", std::process::id()));
        let _listener = UnixListener::bind(&path).unwrap();
        let address = format!("unix:{}", path.display()).parse().unwrap();
        let start = Instant::now();
        assert_eq!(find_leader(&[address], &Access::default(), Duration::from_millis(10)), None);
        assert!(start.elapsed() < TIMEOUT / 2, "{:?}", start.elapsed());
        std::fs::remove_file(path).unwrap();
    }

    #[test]
    fn there_may_be_no_known_leader() {
        let rows = [(address("a"), Ok(report(1, 3, "none", 90))), (address("b"), Err(Problem::NoLeader))];
        assert_eq!(leader(&rows), None);
        assert_eq!(Health::of(&rows).exit_code(), EXIT_FAILED);
        assert!(describe(&rows, false).contains("\nleader: none known\n"));
        let dead = [(address("a"), Err(Problem::Unreachable("gone".to_owned())))];
        assert!(describe(&dead, false).contains("\nleader: unknown, because no node has replied\n"));
        assert_eq!(leader(&[]), None);
    }

    #[test]
    fn nodes_of_different_clusters_are_reported() {
        let mut old = report(2, 3, "2", 190);
        old.fields.insert("cluster_id".to_owned(), "0000000000000007".to_owned());
        let rows = [(address("a"), Ok(report(1, 2, "1", 100))), (address("b"), Ok(old))];
        let text = describe(&rows, false);
        assert!(text.contains("\nleader: several, because these nodes"), "{text}");
        assert!(text.contains("belong to different clusters: unix:/a | unix:/b. Before"), "{text}");
        let json = to_json(&rows);
        assert_eq!((&json["nodes"][0]["lag"], &json["nodes"][1]["lag"]), (&json!(0), &json!(0)));
        assert_eq!(Health::of(&rows).exit_code(), EXIT_FAILED);
        // A node that is rejected by the others, because it was started with an empty disk.
        let mut empty = report(2, 0, "none", 0);
        empty.fields.insert("cluster_id".to_owned(), "0000000000000007".to_owned());
        let rows = [(address("a"), Ok(report(1, 2, "1", 100))), (address("b"), Ok(empty))];
        assert_eq!(Health::of(&rows).exit_code(), EXIT_DEGRADED);
    }

    #[test]
    fn a_node_that_may_have_the_only_data_is_reported() {
        let leader = (address("a"), Ok(report(1, 2, "1", 100)));
        let mut started = report(2, 3, "none", 90);
        started.fields.insert("uptime_in_seconds".to_owned(), "2".to_owned());
        for (rejected, is_reported) in [
            (Ok(report(2, 3, "none", 90)), true),
            (Ok(started), false),
            (Err(Problem::NoLeader), true),
            (Err(Problem::Unreachable("gone".to_owned())), false),
        ] {
            let text = describe(&[leader.clone(), (address("b"), rejected)], false);
            assert_eq!(text.contains("does not accept the node at unix:/b"), is_reported, "{text}");
        }
    }

    #[test]
    fn a_removed_node_is_not_reported_as_the_only_one_with_data() {
        let leader = (address("a"), Ok(report(1, 2, "1", 100)));
        let mut joining = report(5, 2, "1", 90);
        joining.fields.insert("state".to_owned(), "removed".to_owned());
        let text = describe(&[leader.clone(), (address("b"), Ok(joining))], false);
        assert!(!text.contains("was removed") && text.contains("joining"), "{text}");
        let removed = report(5, 2, "none", 90);
        let mut unknown = removed.clone();
        unknown.fields.insert("member5".to_owned(), "address=unix:/5,voter".to_owned());
        for (other, is_removed) in [(removed, true), (unknown, false)] {
            let text = describe(&[leader.clone(), (address("b"), Ok(other))], false);
            assert_eq!(
                text.contains("the node at unix:/b was removed from the cluster\n"),
                is_removed,
                "{text}"
            );
            assert_eq!(text.contains("does not accept the node at unix:/b"), !is_removed, "{text}");
        }
    }

    #[test]
    fn a_removed_node_is_no_candidate_after_a_restart() {
        let mut removed = report(5, 2, "none", 90);
        removed.fields.insert("state".to_owned(), "candidate".to_owned());
        let rows = [(address("b"), Ok(removed)), (address("a"), Ok(report(1, 2, "1", 100)))];
        assert_eq!(cells(&rows, &rows[0])[2], "removed");
        assert_eq!(cells(&rows[..1], &rows[0])[2], "outside");
    }

    #[test]
    fn two_leaders_with_different_members_are_no_cluster() {
        let mut alone = report(1, 3, "1", 90);
        alone.fields.retain(|name, _| !["member2", "member3"].contains(&name.as_str()));
        let rows = [(address("a"), Ok(alone)), (address("b"), Ok(report(2, 2, "2", 90)))];
        assert_eq!([&rows[..1], &rows].map(|rows| Health::of(rows).exit_code()), [0, EXIT_FAILED]);
    }

    #[test]
    fn a_cluster_that_cannot_write_is_not_healthy() {
        let mut full = report(1, 3, "1", 90);
        full.fields.remove("tolerated_failures");
        let rows = [(address("a"), Ok(full))];
        assert!(describe(&rows, false).contains("the cluster cannot store writes"));
        assert_eq!(Health::of(&rows).exit_code(), EXIT_FAILED);
    }

    #[test]
    fn a_missing_password_does_not_look_like_a_failure_of_the_cluster() {
        let rows = [(address("a"), Err(Problem::AccessDenied("NOAUTH Authentication required.".to_owned())))];
        let text = describe(&rows, false);
        assert!(
            text.contains("access denied: NOAUTH") && text.contains("leader: unknown, because"),
            "{text}"
        );
    }

    #[test]
    fn members_missing_in_the_arguments_are_listed() {
        let mut leader = report(1, 3, "1", 90);
        leader.fields.insert("disconnected_members".to_owned(), "3".to_owned());
        let text = describe(&[(address("a"), Ok(leader))], false);
        for line in [
            "not queried (add its client address to --connect): node 2 (voter), peer address unix:/2\n",
            "not connected to the leader: node 3 (voter), peer address unix:/3\n",
        ] {
            assert!(text.contains(line), "{text}");
        }
        assert!(
            text.ends_with(
                "not queried (add its client address to --connect): node 4 (learner), peer address unix:/4\n"
            ),
            "{text}"
        );
    }

    #[test]
    fn addresses_can_be_separated_by_commas() {
        let words = ["--connect", "unix:/a, tcp:127.0.0.1:1", "--connect=/b"];
        assert_eq!(addresses(&arguments::parse(command(), words).unwrap()).unwrap().len(), 3);
    }
}
