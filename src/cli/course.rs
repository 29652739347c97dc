//! `quorate course`: runs one replica under a course simulator.

use std::env;
use std::process::ExitCode;

use clap::{ArgMatches, Command};
use log::LevelFilter;
use quorate_console::{Failure, arguments, start_log};
use quorate_course::{Adapter, Arguments, Link, Urgency, raft_config};
use quorate_raft::Recovered;
use quorate_replica::Replica;
use quorate_runtime::{Clock, Placement, arbitrary_seed};
use quorate_store::Store;

const DESCRIPTION: &str = "\
With PORT, the replica sends UDP datagrams to the simulator at that port of this machine. Otherwise it \
connects to the socket file in the working directory that is named after its id. Simulators start \
bin/3700kvstore, which runs this command.";

pub(crate) fn command() -> Command {
    let help = "the port, if there is one, the id of this replica, and the ids of the others";
    arguments::command("course", "run one replica under a simulator of the networks course")
        .override_usage("quorate course [PORT] ID OTHER-ID...")
        .before_help(DESCRIPTION)
        .arg(arguments::operand("words", "ID", help).num_args(1..))
}

/// Runs until the simulator closes the connection or kills this process.
pub(super) fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let directory =
        env::current_dir().map_err(|error| Failure::io(format!("no working directory: {error}")))?;
    let words = arguments::values(matches, "words");
    let arguments = Arguments::parse(&words, &directory).map_err(Failure::usage)?;
    let placement = placement(arguments.voters.len())?;
    start_log(&format!("{:04X}", arguments.id.0), LevelFilter::Warn)?;
    let clock = Clock::start();
    let unreachable =
        |error| Failure::io(format!("cannot reach the simulator at {}: {error}", arguments.simulator));
    let adapter = Adapter::new(arguments.id);
    let mut link = Link::open(&arguments.simulator).map_err(unreachable)?;
    if link.needs_hello() {
        link.send(adapter.hello(), Urgency::Response).map_err(unreachable)?;
    }
    let config = raft_config(arguments.id, &arguments.voters);
    let replica = Replica::new(config, Recovered::default(), Store::default(), clock.now(), arbitrary_seed());
    quorate_course::run(placement, replica, adapter, link, clock).map_err(unreachable)?;
    Ok(ExitCode::SUCCESS)
}

/// The threads of the replica: as in `QUORATE_PLACEMENT`, or else depending on the number of replicas that
/// share this machine.
fn placement(replicas: usize) -> Result<Placement, Failure> {
    let Some(name) = env::var_os("QUORATE_PLACEMENT") else { return Ok(Placement::for_replicas(replicas)) };
    let placement = name.to_str().and_then(Placement::named);
    placement.ok_or_else(|| Failure::usage(format!("QUORATE_PLACEMENT is {name:?}, use fused or split")))
}
