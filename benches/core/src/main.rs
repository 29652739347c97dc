//! Measures how fast three nodes of one Raft library commit entries in one process.
//!
//! `./run.py bench core` runs this program once for each measurement. docs/measurements/core.md has the
//! method.

mod async_openraft;
mod event_loop;
mod memory_log;
mod quorate;
mod state_machine;
mod tikv;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use nix::time::ClockId;

use async_openraft::{Clients, OpenraftCluster, Threads};
use event_loop::EventLoop;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const USAGE: &str = "usage: quorate-core-bench LIBRARY IN_FLIGHT ENTRIES
LIBRARY is quorate, raft, openraft, openraft-threads or openraft-clients. The numbers are at least 1.";

const NODES: usize = 3;

/// The node that wins the first election, and gets all proposals.
const LEADER: usize = 0;

/// A cluster that makes no progress for this time has failed.
const TIMEOUT: Duration = Duration::from_secs(20);

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Three nodes of one library, with an elected leader.
trait Cluster {
    /// Commits `batches * in_flight` commands, at most `in_flight` at a time. Returns when the leader has
    /// applied them.
    fn commit(&mut self, in_flight: u64, batches: u64) -> Result<()>;

    /// The number of requests and replies between the nodes so far.
    fn messages(&self) -> u64;

    /// Lets the followers catch up. Fails unless each node has applied exactly `commands` commands.
    fn verify(&mut self, commands: u64) -> Result<()>;
}

fn start(library: &str) -> Result<Box<dyn Cluster>> {
    Ok(match library {
        "quorate" => Box::new(EventLoop::<quorate::QuorateNode>::start()?),
        "raft" => Box::new(EventLoop::<tikv::TikvNode>::start()?),
        "openraft" => Box::new(OpenraftCluster::start(Threads::One, Clients::One)?),
        "openraft-threads" => Box::new(OpenraftCluster::start(Threads::PerCore, Clients::One)?),
        "openraft-clients" => Box::new(OpenraftCluster::start(Threads::PerCore, Clients::PerProposal)?),
        _ => return Err(USAGE.into()),
    })
}

/// The CPU time of all threads.
fn cpu_time() -> Result<Duration> {
    Ok(ClockId::CLOCK_PROCESS_CPUTIME_ID.now()?.into())
}

/// Returns the line with the results. A tenth more entries come first, as a warm-up.
fn measure(cluster: &mut dyn Cluster, in_flight: u64, entries: u64) -> Result<String> {
    let batches = entries.div_ceil(in_flight);
    let warm_up_batches = batches.div_ceil(10);
    cluster.commit(in_flight, warm_up_batches)?;

    let messages_before = cluster.messages();
    let cpu_before = cpu_time()?;
    let began = Instant::now();
    cluster.commit(in_flight, batches)?;
    let seconds = began.elapsed().as_secs_f64();
    let cpu_seconds = (cpu_time()? - cpu_before).as_secs_f64();
    let messages = cluster.messages() - messages_before;

    cluster.verify((warm_up_batches + batches) * in_flight)?;

    let entries = batches * in_flight;
    Ok(format!("entries={entries} messages={messages} seconds={seconds:.9} cpu_seconds={cpu_seconds:.9}"))
}

fn run(arguments: &[String]) -> Result<String> {
    let [library, in_flight, entries] = arguments else { return Err(USAGE.into()) };
    let (Ok(in_flight @ 1..), Ok(entries @ 1..)) = (in_flight.parse(), entries.parse()) else {
        return Err(USAGE.into());
    };

    measure(start(library)?.as_mut(), in_flight, entries)
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match run(&arguments) {
        Ok(line) => {
            println!("{line}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
