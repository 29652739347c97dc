//! Three nodes of `openraft`. It has its own tasks and timers, so it runs on Tokio instead of the event loop.

mod network;
mod storage;

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use openraft::impls::OneshotResponder;
use openraft::{Config, EmptyNode, ServerState, SnapshotPolicy};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

use crate::state_machine::{StateMachine, command};
use crate::{Cluster, LEADER, NODES, Result, TIMEOUT};
use network::Network;
use storage::{Applier, LogStorage};

openraft::declare_raft_types!(
    Types:
        D = Command,
        R = (),
        Node = EmptyNode,
        Responder<T> = OneshotResponder<Self, T>,
);

type Raft = openraft::Raft<Types, Applier>;

#[derive(Clone, Debug)]
struct Command(Arc<[u8]>);

impl Command {
    fn new(number: u64) -> Command {
        Command(command(number).into())
    }
}

impl fmt::Display for Command {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "a command of {} bytes", self.0.len())
    }
}

/// The threads of the runtime.
pub enum Threads {
    One,
    PerCore,
}

/// The tasks that propose commands.
pub enum Clients {
    /// Proposes a whole batch in one call, like the event loop.
    One,
    /// Each has one proposal in flight, as in the benchmark of openraft's authors.
    PerProposal,
}

/// What the tasks of all nodes share.
#[derive(Default)]
struct Shared {
    nodes: [OnceLock<Raft>; NODES],
    state_machines: [Mutex<StateMachine>; NODES],
    /// The `last_index` of each state machine, for reading without its lock.
    applied: [AtomicU64; NODES],
    messages: AtomicU64,
}

impl Shared {
    fn node(&self, number: usize) -> &Raft {
        self.nodes[number].get().expect("all nodes exist before the first election")
    }
}

pub struct OpenraftCluster {
    runtime: Runtime,
    shared: Arc<Shared>,
    clients: Clients,
    proposed: u64,
}

impl OpenraftCluster {
    pub fn start(threads: Threads, clients: Clients) -> Result<OpenraftCluster> {
        let mut builder = match threads {
            Threads::One => Builder::new_current_thread(),
            Threads::PerCore => Builder::new_multi_thread(),
        };
        let runtime = builder.enable_time().build()?;

        let shared = Arc::new(Shared::default());
        runtime.block_on(start_nodes(&shared))?;
        Ok(OpenraftCluster { runtime, shared, clients, proposed: 0 })
    }
}

async fn start_nodes(shared: &Arc<Shared>) -> Result<()> {
    let config = Config {
        // The value in the benchmark of its authors.
        max_payload_entries: 1_024,
        // The other libraries take no snapshots either, and have similar timers.
        snapshot_policy: SnapshotPolicy::Never,
        heartbeat_interval: 100,
        election_timeout_min: 1_000,
        election_timeout_max: 2_000,
        ..Config::default()
    };
    let config = Arc::new(config.validate()?);

    for (number, slot) in shared.nodes.iter().enumerate() {
        let network = Network(shared.clone());
        let log = LogStorage::new(shared.clone());
        let applier = Applier { shared: shared.clone(), node: number };
        let raft = Raft::new(number as u64, config.clone(), network, log, applier).await?;
        slot.get_or_init(|| raft);
    }

    let leader = shared.node(LEADER);
    leader.initialize((0..NODES as u64).collect::<BTreeSet<_>>()).await?;
    leader.wait(Some(TIMEOUT)).state(ServerState::Leader, "the first election").await?;
    leader.wait(Some(TIMEOUT)).applied_index_at_least(Some(1), "the first commit").await?;
    Ok(())
}

/// Only the last proposal of a batch gets a reply, which the other libraries do not send either.
async fn propose_batches(leader: Raft, numbers: Range<u64>, size: u64) -> Result<()> {
    for first in numbers.step_by(size as usize) {
        let last = first + size - 1;
        let (responder, reply) = OneshotResponder::new_pair();
        let others = (first..last).map(|number| (Command::new(number), None));
        leader.write_many(others.chain([(Command::new(last), Some(responder))])).await?;
        reply.await??;
    }
    Ok(())
}

async fn propose_singly(leader: Raft, numbers: Range<u64>) -> Result<()> {
    for number in numbers {
        leader.client_write(Command::new(number)).await?;
    }
    Ok(())
}

impl Cluster for OpenraftCluster {
    fn commit(&mut self, in_flight: u64, batches: u64) -> Result<()> {
        let numbers = self.proposed..self.proposed + in_flight * batches;
        self.proposed = numbers.end;
        let leader = self.shared.node(LEADER);

        self.runtime.block_on(async {
            let mut tasks = JoinSet::new();
            match self.clients {
                Clients::One => {
                    tasks.spawn(propose_batches(leader.clone(), numbers, in_flight));
                }
                Clients::PerProposal => {
                    for first in numbers.step_by(batches as usize) {
                        tasks.spawn(propose_singly(leader.clone(), first..first + batches));
                    }
                }
            }
            tasks.join_all().await.into_iter().collect()
        })
    }

    fn messages(&self) -> u64 {
        self.shared.messages.load(Ordering::Relaxed)
    }

    fn verify(&mut self, commands: u64) -> Result<()> {
        let state_machine = |number: usize| *self.shared.state_machines[number].lock().expect("no panic");
        // The membership has the index 0, and the leader's first entry the index 1.
        let last_index = commands + 1;

        self.runtime.block_on(async {
            for number in 0..NODES {
                let wait = self.shared.node(number).wait(Some(TIMEOUT));
                wait.applied_index_at_least(Some(last_index), "the last command").await?;
                state_machine(number).verify(commands)?;
            }
            Ok(())
        })
    }
}
