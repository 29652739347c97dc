//! `quorate demo`: starts and supervises a cluster on this machine.
//!
//! Each node is a `quorate serve` process with its own data and log file, so killing one causes a real
//! failover. A killed node is restarted after a few seconds. A node that exits by itself is not, and the end
//! of its log is printed. With `--control`, another program decides about restarts; see `control`.

mod certificates;
mod control;
mod first_leader;
mod guide;
mod layout;
mod options;
mod ports;
mod process;

use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use clap::ArgMatches;
use quorate_base::time::{Instant, Span};
use quorate_client::{Access, AccessOptions};
use quorate_console::{EXIT_FAILED, Failure, print};
use quorate_net::TlsFiles;
use quorate_runtime::Clock;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use self::guide::guide;
use self::layout::Layout;
use self::options::DemoOptions;
pub use self::options::command;
use self::process::{Exit, NodeProcess};
use super::{shard, status};

/// Time limit for the nodes to start and elect a leader.
const START_TIMEOUT: Span = Span::milliseconds(30_000);

/// Time limit for the shards to find each other, and for each step of a move.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);

/// Delay before a killed node is restarted.
const RESTART_DELAY: Span = Span::milliseconds(5_000);

/// Interval between checks of the processes.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Interval between queries for the leader.
const LEADER_INTERVAL: Span = Span::milliseconds(1_000);

/// How long to wait for the replies to queries for the leader. A node whose process is stopped does not
/// reply, and the demo handles no signal while it waits.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs a cluster until a signal arrives or all nodes have exited.
pub fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let options = DemoOptions::of(matches);
    let signals = Signals::new([SIGINT, SIGTERM, SIGHUP]);
    let mut signals = signals.map_err(|error| Failure::io(format!("cannot handle signals: {error}")))?;
    let layout = Layout::open(&options)?;
    if options.is_controlled {
        return control::run(&layout, signals);
    }
    let clock = Clock::start();
    print(&format!("starting {} nodes\n", layout.nodes.len()))?;
    let mut demo = Demo::start(&layout, clock, layout.has_shards())?;
    let is_ready = demo.wait_until_ready(&mut signals)?;
    if is_ready {
        first_leader::move_leadership(&demo, &layout);
        if layout.has_shards() {
            shard::connect_all(layout.shard_addresses(), &demo.access, JOIN_TIMEOUT)?;
        }
        print(&guide(&layout, &demo.nodes))?;
        demo.watch(&mut signals)?;
    }
    let is_running = demo.nodes.iter().any(NodeProcess::is_running);
    print(if is_running { "stopping the nodes\n" } else { "no node is running\n" })?;
    process::stop_all(&mut demo.nodes, clock);
    Ok(if is_running { ExitCode::SUCCESS } else { ExitCode::from(EXIT_FAILED) })
}

struct Demo {
    nodes: Vec<NodeProcess>,
    /// For connections to the nodes.
    access: Access,
    /// The leader of each shard that was printed last.
    leaders: Vec<Option<String>>,
    next_leader_check: Instant,
    clock: Clock,
}

impl Demo {
    fn start(layout: &Layout, clock: Clock, logs_in: bool) -> Result<Demo, Failure> {
        let nodes = layout.nodes.iter().map(NodeProcess::start).collect::<Result<_, _>>()?;
        let tls = TlsFiles { ca: layout.ca.clone().unwrap_or_default(), ..TlsFiles::default() };
        let login = if logs_in { AccessOptions::default().read([])?.login } else { None };
        let access = Access { tls: tls.connector().map_err(Failure::io)?, login };
        let leaders = vec![None; layout.nodes.len() / layout.shard_size];
        Ok(Demo { nodes, access, leaders, next_leader_check: clock.now(), clock })
    }

    /// Waits until every node can serve clients, which requires a leader. Returns `false` if a signal arrived
    /// first.
    fn wait_until_ready(&mut self, signals: &mut Signals) -> Result<bool, Failure> {
        let deadline = self.clock.now() + START_TIMEOUT;
        while !self.nodes.iter().all(NodeProcess::is_ready) {
            if signals.pending().next().is_some() {
                return Ok(false);
            }
            let is_late = self.clock.now() >= deadline;
            for node in &mut self.nodes {
                let exit = node.take_exit()?;
                if exit.is_some() || (is_late && !node.is_ready()) {
                    let why = exit.map_or("was not ready after 30 s".to_owned(), |exit| exit.to_string());
                    return Err(node.failure(why));
                }
            }
            thread::sleep(CHECK_INTERVAL);
        }
        Ok(true)
    }

    /// Prints exits, restarts and leader changes until a signal arrives or all nodes have exited.
    fn watch(&mut self, signals: &mut Signals) -> Result<(), Failure> {
        while signals.pending().next().is_none() && self.nodes.iter().any(NodeProcess::is_active) {
            let now = self.clock.now();
            for node in &mut self.nodes {
                if let Some(event) = supervise(node, now)? {
                    print(&format!("{event}\n"))?;
                }
            }
            if self.next_leader_check <= now {
                self.next_leader_check = now + LEADER_INTERVAL;
                self.check_leaders()?;
            }
            thread::sleep(CHECK_INTERVAL);
        }
        Ok(())
    }

    /// Asks the running nodes of each shard for their leader, and prints it if it has changed.
    fn check_leaders(&mut self) -> Result<(), Failure> {
        let has_shards = self.leaders.len() > 1;
        for (nodes, last) in self.nodes.chunks(self.nodes.len() / self.leaders.len()).zip(&mut self.leaders) {
            let running = nodes.iter().filter(|node| node.is_running());
            let addresses: Vec<_> = running.map(|node| node.layout().client_address()).collect();
            let leader = status::find_leader(&addresses, &self.access, LEADER_TIMEOUT);
            if leader != *last {
                print(&match (&leader, has_shards) {
                    (None, false) => "there is no leader\n".to_owned(),
                    (None, true) => format!("the shard of node {} has no leader\n", nodes[0].id()),
                    (Some(id), false) => format!("node {id} is the leader\n"),
                    (Some(id), true) => format!("node {id} is the leader of its shard\n"),
                })?;
                *last = leader;
            }
        }
        Ok(())
    }
}

/// Restarts a killed node after a delay. Returns a description of an exit or restart, if there was one.
fn supervise(node: &mut NodeProcess, now: Instant) -> Result<Option<String>, Failure> {
    let id = node.id();
    Ok(match node.take_exit()? {
        Some(exit @ Exit::Killed(_)) => {
            node.restart_at(now + RESTART_DELAY);
            Some(format!("node {id} {exit}, restarting in 5 s"))
        }
        Some(exit @ Exit::Status(_)) => Some(node.failure(exit).message),
        None if node.restart_if_due(now)? => Some(format!("node {id} restarted, pid {}", node.process_id())),
        None => None,
    })
}
