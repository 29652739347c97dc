//! `quorate course`: runs one replica under a course simulator.

use std::env;
use std::process::ExitCode;

use log::LevelFilter;
use quorate_console::{Failure, start_log};
use quorate_course::{Adapter, Arguments, Link, Urgency, raft_config};
use quorate_raft::Recovered;
use quorate_replica::Replica;
use quorate_runtime::{Clock, Placement, arbitrary_seed};
use quorate_store::Store;

pub(crate) const HELP: &str = "\
quorate course: run one replica under a simulator of the networks course

Usage: quorate course [PORT] ID OTHER-ID...

With PORT, the replica sends UDP datagrams to the simulator at that port of this machine. Otherwise
it connects to the socket file in the working directory that is named after its id. Simulators
start bin/3700kvstore, which runs this command.
";

/// Runs until the simulator closes the connection or kills this process.
pub(super) fn run(arguments: &[String]) -> Result<ExitCode, Failure> {
    let directory =
        env::current_dir().map_err(|error| Failure::io(format!("no working directory: {error}")))?;
    let arguments = Arguments::parse(arguments, &directory).map_err(Failure::usage)?;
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
