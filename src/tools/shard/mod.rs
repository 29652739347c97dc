//! `quorate shard`: lists, adds and removes shards, and moves slots, with the commands `SHARD.*`.
//!
//! | module | contents |
//! |---|---|
//! | `add`, `survey` | making clusters shards, and what would break |
//! | `balance` | which slots move where |
//! | `eviction` | whether their receiver would evict keys |
//! | `forget` | removing shards that are lost |
//! | `keep` | removing all shards except some |
//! | `operator`, `progress` | planning moves, and waiting for them |
//! | `requests` | requests that are repeated after failures |
//! | `overview` | the list of shards |

mod add;
mod balance;
mod eviction;
mod forget;
mod keep;
mod operator;
mod overview;
mod progress;
mod requests;
mod survey;

use std::process::ExitCode;
use std::time::Duration;

use add::{Addition, Cluster};
use clap::{Arg, ArgAction, ArgMatches, Command};
use operator::Operator;
pub(crate) use overview::Overview;
use quorate_client::{Access, AccessOptions, Shards, parse_addresses};
use quorate_console::arguments::{self, operand, required, switch, values};
use quorate_console::{EXIT_FAILED, Failure, print, show, show_progress};
use quorate_net::Address;
use quorate_store::shards::{Shard, ShardId, SlotSet};
use requests::{change, failed, failure_of};

use crate::options::{addresses, connect, seconds};

const NOTES: &str = "\
Moves continue if the command is interrupted; run it again to finish. docs/shards.md has the steps.

Exit codes: 0 success, 1 the change was rejected or is not complete, or a shard has a problem, 64 invalid \
arguments, 74 connection failed or lost";

const ADD: &str = "\
A new shard is a running cluster without keys. It needs the same secret as the others, and either their \
password or none. If the cluster in --connect has no shards yet, it becomes the first one; if it has keys, \
the command then only reports what would break, unless --force is given.";

const FORGET: &str = "\
All other shards must be available, and the nodes of the lost ones must stay off. Their slots go to the \
other shards, without keys. Name all lost shards in one command.";

const RESUME: &str = "\
After 'quorate recover' or 'quorate restore --rejoin', a shard serves no slots until it has reached all \
others. After 'recover', it also serves none whose keys it has missed. This command ends both. Missed keys \
stay lost, and so will be the writes to slots that turn out to belong to another shard.";

/// The command line.
pub fn command() -> Command {
    let subcommand = |name, summary| {
        let node = connect("Any node of any shard can be used");
        let timeout = seconds("timeout", 0.0, "give up after this time without progress").default_value("30");
        let command = arguments::command(name, summary).args([node, timeout]);
        command.args(AccessOptions::arguments()).after_help(NOTES)
    };
    let new =
        operand("new", "ADDRESS,...", "for each new cluster: the client address of one node, or several");
    let slots = operand("slots", "SLOTS", "slots and ranges, such as 0-99,512").value_parser(|text: &str| {
        SlotSet::parse(text).ok_or_else(|| format!("SLOTS is {text:?}, must be like 0-99,512, up to 16383"))
    });
    let remove = "move the slots of a shard away, and remove it; the last one becomes a plain cluster";
    arguments::command("shard", "list, add or remove shards, and move slots between them")
        .subcommands([
            subcommand("list", "show the shards").arg(switch("json", "print the result as JSON")),
            subcommand("add", "add empty clusters as shards, and balance the slots").before_help(ADD).args([
                new.required(true).action(ArgAction::Append).value_parser(parse_addresses),
                switch("check", "only report what would break"),
                switch("force", "continue although clients may break"),
                switch("no-balance", "do not move slots to the new shards"),
            ]),
            subcommand("balance", "give all shards the same number of slots"),
            subcommand("move", "move slots to a shard").args([slots.required(true), id_operand()]),
            subcommand("remove", remove).arg(id_operand()),
            subcommand("keep", "remove all shards except that in --connect, and those at these addresses")
                .arg(
                    operand(
                        "new",
                        "ADDRESS,...",
                        "for each further shard: the client address of one node, or several",
                    )
                    .action(ArgAction::Append)
                    .value_parser(parse_addresses),
                ),
            subcommand("forget", "remove shards that are lost for good").before_help(FORGET).args([
                id_operand().action(ArgAction::Append),
                switch("force", "continue although keys are lost"),
            ]),
            subcommand("resume", "let a recovered shard serve all its slots")
                .before_help(RESUME)
                .arg(id_operand()),
            subcommand("cancel", "end all moves; slots that have moved stay with their new shard"),
        ])
        .after_help(NOTES)
}

fn id_operand() -> Arg {
    let parse = |text: &str| text.parse::<ShardId>().map_err(|rule| format!("ID is {text:?}, but {rule}"));
    operand("id", "ID", "the id of the shard, from 'quorate shard list'").required(true).value_parser(parse)
}

/// Runs the command.
pub fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let missing = || {
        Failure::usage_of(
            "shard",
            "expected list, add, balance, move, remove, keep, forget, resume or cancel",
        )
    };
    let (name, matches) = matches.subcommand().ok_or_else(missing)?;
    let addresses = addresses(matches).map_err(|message| Failure::usage_of("shard", message))?;
    let new: Vec<Vec<Address>> =
        if matches!(name, "add" | "keep") { values(matches, "new") } else { Vec::new() };
    let access = AccessOptions::of(matches).read(addresses.iter().chain(new.iter().flatten()))?;
    let timeout = required(matches, "timeout");
    let cluster = Cluster::open(addresses, &access, timeout)?;
    let result = match name {
        "list" => list(cluster, matches.get_flag("json")),
        "add" => {
            let new = Cluster::open_all(new, &access, timeout)?;
            add(Addition::new(cluster, new, timeout)?, matches)
        }
        "keep" => keep::run(cluster, &Cluster::open_all(new, &access, timeout)?, timeout),
        _ => operate(name, matches, cluster, timeout),
    };
    show_progress("");
    result
}

/// Makes the clusters of a demo shards with equal shares. If they are shards already, tells them their
/// present addresses.
pub(crate) fn connect_all(
    addresses: Vec<Vec<Address>>,
    access: &Access,
    timeout: Duration,
) -> Result<(), Failure> {
    let mut clusters = Cluster::open_all(addresses, access, timeout)?;
    clusters.retain(|cluster| !cluster.state.as_ref().is_some_and(Shard::has_left));
    if clusters.len() > 1 {
        clusters.iter_mut().try_for_each(|cluster| cluster.await_present_addresses(timeout))?;
        let is_new = clusters.iter().any(|cluster| cluster.state.is_none());
        let mut operator = Addition::new(clusters.remove(0), clusters, timeout)?.join()?;
        operator.wait(&operator.ids(), |shard, all| {
            (shard.directory != all.directory).then_some("does not know the addresses of the others")
        })?;
        if is_new {
            operator.balance()?;
        }
    }
    Ok(())
}

fn list(cluster: Cluster, is_json: bool) -> Result<ExitCode, Failure> {
    let Some(state) = cluster.state else {
        return show(if is_json { "[]\n" } else { "this cluster has no shards\n" });
    };
    let overview = Overview::of(&mut Shards::find(&cluster.client, state));
    print(&if is_json { format!("{}\n", overview.json()) } else { overview.text() })?;
    Ok(if overview.is_healthy() { ExitCode::SUCCESS } else { ExitCode::from(EXIT_FAILED) })
}

fn add(mut addition: Addition, matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let code = addition.check(matches.get_flag("force"), matches.get_flag("check"))?;
    if matches.get_flag("check") {
        return Ok(code);
    }
    let mut operator = addition.carry_out(!matches.get_flag("no-balance"))?;
    show(&Overview::of(&mut operator.shards).text())
}

/// Runs one of the commands that need shards.
fn operate(
    name: &str,
    matches: &ArgMatches,
    cluster: Cluster,
    timeout: Duration,
) -> Result<ExitCode, Failure> {
    let Cluster { mut client, state, .. } = cluster;
    let state = state.ok_or_else(|| failed("this cluster has no shards; 'quorate shard add' adds one"))?;
    let own = state.id;
    let mut operator = Operator { shards: Shards::find(&client, state), timeout };
    let result = match name {
        "balance" => format!("{} slots have moved", operator.balance()?),
        "move" => {
            let count = operator.move_slots(&required(matches, "slots"), required(matches, "id"))?;
            format!("{count} slots have moved")
        }
        "forget" => {
            operator.forget(&values(matches, "id"), matches.get_flag("force"))?;
            "the lost shards were removed; keep their nodes off".to_owned()
        }
        "resume" => {
            operator.resume(required(matches, "id")).map(|()| "the shard serves its slots".to_owned())?
        }
        "cancel" => operator.cancel().map(|()| "no slots are moving".to_owned())?,
        _ if own == required(matches, "id") && operator.shards.found.keys().eq([&own]) => {
            operator.await_idle()?;
            change(&mut client, &["SHARD.LEAVE"], timeout, |state| state.is_none())
                .map_err(|error| failure_of(&format!("shard {own}"), &error))?;
            return show("this cluster has no shards any more, and keeps all its keys\n");
        }
        _ => {
            let id = required(matches, "id");
            operator.remove(id)?;
            format!("shard {id} was removed, and its nodes can be stopped")
        }
    };
    show(&format!("{result}\n{}", Overview::of(&mut operator.shards).text()))
}
