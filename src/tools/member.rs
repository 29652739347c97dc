//! `quorate member`: lists and changes the members of a cluster, with the commands `RAFT.*`.

use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use clap::{Arg, ArgMatches, Command};
use quorate_client::{AccessOptions, Client, Reply, parse_info};
use quorate_console::arguments::{self, operand, parse_number, required, switch};
use quorate_console::{EXIT_FAILED, Failure, print, show, show_progress};
use quorate_net::{Address, Url, quote_address};
use quorate_wire::resp::errors::{EMPTY_SHARD, ErrorKind};
use serde_json::json;

use crate::options::{addresses, connect, seconds};
use crate::table::aligned;

const NOTES: &str = "\
Start a new node with 'quorate serve --join' and an empty directory. docs/manual-membership.md has the \
steps. A node with --auto-membership adds and replaces itself.

Exit codes: 0 success, 1 the change was rejected or is not complete, 64 invalid arguments, 74 connection \
failed or lost";

/// How long a node may take to reply. Without a leader, it replies with an error before that.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a change is repeated if it is rejected temporarily. An election usually takes less time.
const RETRY_TIME_MAX: Duration = Duration::from_secs(10);

/// The end of the error of a leader that was just elected, or is busy with another change.
const BUSY: &str = "is in progress, try again";

/// How long a node may need to learn of a removal.
const REMOVAL_TIME_MAX: Duration = Duration::from_secs(3);

/// The interval between two attempts, and between two checks whether a change is complete.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The command line.
pub fn command() -> Command {
    let subcommand = |name, summary| {
        let node = connect("The first one that can be reached is used");
        arguments::command(name, summary).arg(node).args(AccessOptions::arguments()).after_help(NOTES)
    };
    let new_node = [
        id_operand("id", "ID", "the id of the new node"),
        operand("address", "ADDRESS", "the address in its setting peer")
            .required(true)
            .value_parser(peer_address),
        switch("no-wait", "do not wait until the node has caught up and is a voter"),
        seconds("timeout", 0.0, "how long to wait; the change continues afterwards").default_value("600"),
    ];
    let replace = "add a node, and remove another one when the new one has caught up";
    let old = "the id of the member to remove; if it equals ID, the member is removed first";
    arguments::command("member", "list, add, remove or replace the members of a cluster")
        .subcommands([
            subcommand("list", "show the members").arg(switch("json", "print the result as JSON")),
            subcommand("add", "add a node, which becomes a voter when it has caught up")
                .args(new_node.clone())
                .arg(switch("learner", "the node receives the log, but does not become a voter")),
            subcommand("promote", "make a learner a voter").arg(id_operand(
                "id",
                "ID",
                "the id of the learner",
            )),
            subcommand("remove", "remove a member, or give up a missing one").arg(id_operand(
                "id",
                "ID",
                "the id of the member",
            )),
            subcommand("keep", "remove all voters and missing nodes except these, one after the other").arg(
                operand("ids", "ID,...", "the nodes that remain; ID=ADDRESS also adds a node")
                    .required(true)
                    .value_parser(id_list),
            ),
            subcommand("replace", replace).arg(id_operand("old", "OLD-ID", old)).args(new_node),
        ])
        .after_help(NOTES)
}

fn id_operand(name: &'static str, placeholder: &'static str, help: &'static str) -> Arg {
    let parse = move |text: &str| parse_number(placeholder, text, &(0..=u16::MAX));
    operand(name, placeholder, help).required(true).value_parser(parse)
}

/// A node in the list of `keep`.
#[derive(Clone)]
struct KeptNode {
    id: u16,
    address: Option<String>,
}

fn id_list(text: &str) -> Result<Vec<KeptNode>, String> {
    let node = |text: &str| {
        let (id, address) = text.split_once('=').map_or((text, None), |(id, address)| (id, Some(address)));
        let address = address.map(peer_address).transpose()?;
        Ok(KeptNode { id: parse_number("ID", id.trim(), &(0..=u16::MAX))?, address })
    };
    text.split(',').map(node).collect()
}

/// Checks the address before anything is changed. The nodes look up its host themselves.
fn peer_address(text: &str) -> Result<String, String> {
    let invalid = |reason| format!("invalid address {} ({reason})", quote_address(text));
    Address::parse_only(text, Url::Peer).map(|address| address.to_string()).map_err(invalid)
}

/// Runs the command.
pub fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let missing = || Failure::usage_of("member", "expected list, add, promote, remove, keep or replace");
    let (name, matches) = matches.subcommand().ok_or_else(missing)?;
    let mut node = Connection::open(matches)?;
    if name == "list" {
        let code = show(&list(&node.members()?, matches.get_flag("json")))?;
        // Scripts take each line of stdout for a member. The user may lack the permission for INFO.
        for id in node.missing().unwrap_or_default() {
            eprintln!("{}", describe_missing(id));
        }
        return Ok(code);
    }
    if name == "keep" {
        return keep(node, matches);
    }
    let id = required::<u16>(matches, "id").to_string();
    let result = match name {
        "promote" => node.change(&["RAFT.PROMOTE", &id]).map(|()| "is a voter".to_owned()),
        "remove" => node.change(&["RAFT.REMOVE", &id]).map(|()| "was removed, and can be stopped".to_owned()),
        "add" if matches.get_flag("learner") => {
            let address: String = required(matches, "address");
            node.change(&["RAFT.ADD", &id, &address, "LEARNER"]).map(|()| "is a learner".to_owned())
        }
        "add" => add_voter(&mut node, matches, &id, None),
        _ => add_voter(&mut node, matches, &id, Some(&required::<u16>(matches, "old").to_string())),
    };
    show_progress("");
    show(&format!("node {id} {}\n", result?))
}

/// The warning about a node that is wanted as a voter, and is no member.
pub(crate) fn describe_missing(id: u16) -> String {
    format!(
        "WARNING: node {id} is missing: it should be a voter, but is not a member. Start it, or give it up \
         with 'quorate member remove {id}'."
    )
}

/// Removes the members and the missing nodes that are not listed, except for learners.
fn keep(mut node: Connection, matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let kept: Vec<KeptNode> = required(matches, "ids");
    let ids: Vec<i64> = kept.iter().map(|node| node.id.into()).collect();
    node.catch_up()?;
    // In this order, a missing node that is added meanwhile is in one of the lists.
    let (mut missing, mut members) = (node.missing()?, node.members()?);
    if !members.iter().any(|member| ids.contains(&member.id) && member.role == "voter") {
        return Err(failed("nothing was done: none of these nodes is a voter".to_owned()));
    }
    // No error: the chart lists all its ids, whether or not their pods have joined.
    for KeptNode { id, .. } in kept.iter().filter(|it| it.address.is_none() && !missing.contains(&it.id)) {
        if role_of(&members, &id.to_string()).is_none() {
            eprintln!("WARNING: node {id} is not a member. Leave it out, or add it with {id}=ADDRESS");
        }
    }
    add_missing(&mut node, &kept, &members)?;
    members.retain(|member| !ids.contains(&member.id) && member.role != "learner");
    missing.retain(|id| !ids.contains(&i64::from(*id)));
    if members.is_empty() && missing.is_empty() {
        return show("there are no other voters\n");
    }
    for id in missing {
        node.remove(&id.to_string())?;
        print(&format!("node {id} was missing, and is no longer wanted\n"))?;
    }
    // A removed node rejects requests, and a removed leader causes a change of the leader.
    let own_id = node.own_id()?;
    members.sort_by_key(|member| (member.id.to_string() == own_id, member.is_leader));
    for id in members.iter().map(|member| member.id.to_string()) {
        node.remove(&id)?;
        print(&format!("node {id} was removed, and can be stopped\n"))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Adds the nodes that have an address and are no members. They need not run yet.
fn add_missing(node: &mut Connection, kept: &[KeptNode], members: &[Member]) -> Result<(), Failure> {
    for KeptNode { id, address } in kept {
        let id = id.to_string();
        let Some(address) = address.as_ref().filter(|_| role_of(members, &id).is_none()) else { continue };
        // The node may have added itself meanwhile.
        if let Err(failure) = node.change(&["RAFT.ADD", &id, address])
            && role_of(&node.members()?, &id).is_none()
        {
            return Err(failure);
        }
        print(&format!("node {id} was added, and becomes a voter when it has caught up\n"))?;
    }
    Ok(())
}

/// Adds a voter, which can replace the member `old`. Returns the state of the new node.
fn add_voter(
    node: &mut Connection,
    matches: &ArgMatches,
    id: &str,
    old: Option<&str>,
) -> Result<String, Failure> {
    let address: String = required(matches, "address");
    let mut request = vec!["RAFT.ADD", id, &address];
    let other = old.filter(|old| *old != id);
    request.extend(other.into_iter().flat_map(|other| ["REPLACING", other]));
    if old == Some(id) {
        if node.own_id()? == id {
            return Err(failed(format!(
                "node {id} cannot add itself again; use --connect with another node"
            )));
        }
        node.change(&["RAFT.REMOVE", id])?;
        eprintln!("node {id} was removed");
        // Otherwise the old member could be taken for the new one.
        node.wait(RETRY_TIME_MAX, |members| role_of(members, id).is_none())?;
    }
    node.change(&request)?;
    if matches.get_flag("no-wait") {
        return Ok("was added, and becomes a voter when it has caught up".to_owned());
    }
    show_progress(&format!("node {id} was added; waiting until it has caught up"));
    let is_complete = |members: &[Member]| {
        role_of(members, id) == Some("voter") && other.is_none_or(|other| role_of(members, other).is_none())
    };
    if !node.wait(required(matches, "timeout"), is_complete)? {
        return Err(failed(format!(
            "node {id} was added, but is not a voter yet. Check that it runs with --join at {address}; \
             'quorate member list' shows its role"
        )));
    }
    Ok(other.map_or("is a voter".to_owned(), |other| format!("is a voter, and node {other} was removed")))
}

fn failed(message: String) -> Failure {
    Failure { code: EXIT_FAILED, message }
}

struct Member {
    id: i64,
    role: String,
    address: String,
    is_leader: bool,
}

impl Member {
    /// Parses an element of the reply to `RAFT.MEMBERS`.
    fn parse(reply: &Reply) -> Option<Member> {
        let Reply::Array(fields) = reply else { return None };
        let field = |name: &str| {
            let (pairs, _) = fields.as_chunks();
            pairs.iter().find(|[key, _]| key.text().as_deref() == Some(name)).map(|[_, value]| value)
        };
        let Reply::Integer(id) = *field("node")? else { return None };
        let (role, address) = (field("standing")?.text()?, field("address")?.text()?);
        Some(Member { id, role, address, is_leader: field("role")?.text()? == "leader" })
    }
}

fn role_of<'a>(members: &'a [Member], id: &str) -> Option<&'a str> {
    members.iter().find(|member| member.id.to_string() == id).map(|member| member.role.as_str())
}

fn list(members: &[Member], is_json: bool) -> String {
    if is_json {
        let member = |Member { id, role, address, is_leader }: &Member| {
            json!({
                "node": id,
                "role": role,
                "address": address,
                "is_leader": is_leader,
            })
        };
        return format!("{}\n", members.iter().map(member).collect::<serde_json::Value>());
    }
    let mut table = vec![["node", "role", "peer address", "leader"].map(str::to_owned).to_vec()];
    table.extend(members.iter().map(|Member { id, role, address, is_leader }| {
        vec![id.to_string(), role.clone(), address.clone(), if *is_leader { "yes" } else { "no" }.to_owned()]
    }));
    aligned(&table)
}

/// The connection to a node.
struct Connection {
    client: Client,
    address: Address,
}

impl Connection {
    /// Connects to the first node that can be reached.
    fn open(matches: &ArgMatches) -> Result<Connection, Failure> {
        let addresses = addresses(matches).map_err(|message| Failure::usage_of("member", message))?;
        let access = AccessOptions::of(matches).read(&addresses)?;
        let mut errors = Vec::new();
        for address in addresses {
            match Client::connect(&address, &access, Some(REPLY_TIMEOUT)) {
                Ok(client) => return Ok(Connection { client, address }),
                Err(error) => errors.push(format!("cannot connect to {address}: {error}")),
            }
        }
        Err(Failure::io(errors.join("; ")))
    }

    /// Sends a request. An error reply is a failure with its text.
    fn request(&mut self, words: &[&str]) -> Result<Reply, Failure> {
        match self.client.request(words) {
            Ok(Reply::Error(error)) => Err(failed(String::from_utf8_lossy(&error).into_owned())),
            Ok(reply) => Ok(reply),
            Err(error) => Err(Failure::io(format!(
                "no reply from {}: {error}; 'quorate member list' shows the members",
                self.address
            ))),
        }
    }

    /// Sends a change, and repeats it after errors which say that nothing was done.
    fn change(&mut self, words: &[&str]) -> Result<(), Failure> {
        let deadline = Instant::now() + RETRY_TIME_MAX;
        let is_temporary = |Failure { message, .. }: &Failure| {
            let can_pass = ErrorKind::of(message).is_some_and(ErrorKind::is_temporary);
            can_pass && message != EMPTY_SHARD || message.ends_with(BUSY)
        };
        loop {
            match self.request(words) {
                Err(failure) if is_temporary(&failure) && Instant::now() < deadline => {
                    thread::sleep(POLL_INTERVAL);
                }
                result => return result.map(drop),
            }
        }
    }

    /// Sends a linearizable read. Without it, a node that is cut off could answer with an old list.
    fn catch_up(&mut self) -> Result<(), Failure> {
        match self.change(&["DBSIZE"]) {
            // A shard that is not added yet answers no command about keys.
            Err(failure) if failure.message == EMPTY_SHARD => self.change(&["SCRIPT", "EXISTS", "none"]),
            result => result,
        }
    }

    /// Removes a member. It may have been removed meanwhile, or by an attempt whose result is unknown.
    fn remove(&mut self, id: &str) -> Result<(), Failure> {
        let Err(failure) = self.change(&["RAFT.REMOVE", id]) else { return Ok(()) };
        match self.wait(REMOVAL_TIME_MAX, |members| role_of(members, id).is_none()) {
            Ok(true) if self.missing()?.iter().all(|missing| missing.to_string() != id) => Ok(()),
            _ => Err(failure),
        }
    }

    /// The id of the node at the other end.
    fn own_id(&mut self) -> Result<String, Failure> {
        self.info("node")
    }

    /// The nodes that are wanted as voters, and are no members.
    fn missing(&mut self) -> Result<Vec<u16>, Failure> {
        Ok(self.info("missing_members")?.split(',').filter_map(|id| id.parse().ok()).collect())
    }

    /// A field of INFO; empty if the node does not send it.
    fn info(&mut self, field: &str) -> Result<String, Failure> {
        let info = self.request(&["INFO"])?.text().unwrap_or_default();
        Ok(parse_info(&info).remove(field).unwrap_or_default())
    }

    fn members(&mut self) -> Result<Vec<Member>, Failure> {
        let members = match self.request(&["RAFT.MEMBERS"])? {
            Reply::Array(members) => members.iter().map(Member::parse).collect(),
            _ => None,
        };
        members.ok_or_else(|| Failure::io(format!("{} has sent an invalid list of members", self.address)))
    }

    /// Waits until the members fulfill a condition. Returns `false` after the timeout.
    fn wait(&mut self, timeout: Duration, condition: impl Fn(&[Member]) -> bool) -> Result<bool, Failure> {
        let deadline = Instant::now() + timeout;
        while !condition(&self.members()?) {
            if Instant::now() >= deadline {
                return Ok(false);
            }
            thread::sleep(POLL_INTERVAL);
        }
        Ok(true)
    }
}
