//! The search of one scope in one mode, as a model for stateright.

use std::cell::Cell;
use std::collections::HashMap;
use std::fmt;
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, Mutex};

use stateright::{Checker, HasDiscoveries, Model, Path, Property};

use crate::bugs::Bug;
use crate::cluster::{Action, Cluster};
use crate::hashed::Hashed;
use crate::history::Fact;
use crate::mode::Mode;
use crate::node::{Input, Node, Output};
use crate::properties::{ALL_EVENTS, SAFETY};
use crate::raft::{Config, Instant, NodeId, ReadMode};
use crate::scope::Scope;

thread_local! {
    static PLANTED: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// The switch that `build.rs` adds to the core.
pub(crate) fn is_planted(bug: &str) -> bool {
    PLANTED.get() == Some(bug)
}

pub(crate) struct Search {
    pub(crate) scope: &'static Scope,
    pub(crate) mode: Mode,
    bug: Option<&'static Bug>,
    /// The core is deterministic, and a node has the same state in many states of the cluster.
    turns: Mutex<Turns>,
}

/// The results by the digest of the node, its clock and its input.
type Turns = HashMap<(u64, Instant, Input), Option<Arc<Turn>>>;

pub(crate) struct Turn {
    pub(crate) node: Hashed<Node>,
    pub(crate) output: Output,
}

#[derive(PartialEq, Debug)]
pub(crate) enum Verdict {
    /// All states are safe, and all goals were reached.
    Passed {
        states: usize,
    },
    Violated {
        property: &'static str,
        steps: Vec<String>,
    },
    Truncated,
    Unreached {
        goal: &'static str,
    },
}

impl Search {
    pub(crate) fn new(scope: &'static Scope, mode: Mode, bug: Option<&'static Bug>) -> Search {
        Search { scope, mode, bug, turns: Mutex::default() }
    }

    /// With a planted bug, only the violation that it names counts.
    pub(crate) fn run(self, steps_max: usize) -> Verdict {
        let is_wanted = |name: &&str| self.bug.is_none_or(|bug| bug.violates == *name);
        let safety: Vec<&str> = SAFETY.iter().map(|it| it.name).filter(is_wanted).collect();
        let mut goals = self.scope.goals.iter().chain([&ALL_EVENTS]);
        let end = HasDiscoveries::AnyOf(safety.iter().copied().collect());
        let checker = self.checker().finish_when(end).target_state_count(steps_max).spawn_bfs().join();
        let mut found = checker.discoveries();
        if let Some((property, path)) = safety.iter().find_map(|name| found.remove_entry(name)) {
            Verdict::Violated { property, steps: describe(path) }
        } else if checker.state_count() >= steps_max {
            Verdict::Truncated
        } else if let Some(goal) = goals.find(|goal| !found.contains_key(goal.name)) {
            Verdict::Unreached { goal: goal.name }
        } else {
            Verdict::Passed { states: checker.unique_state_count() }
        }
    }

    pub(crate) fn config(&self, id: u16) -> Config {
        let voters = if id < self.scope.voters { self.scope.voters } else { 0 };
        let mut config = self.mode.config(NodeId(id), (0..voters).map(NodeId).collect());
        if self.scope.has_leases || !self.scope.holders.is_empty() {
            config.reads = ReadMode::Lease;
        }
        if self.scope.has_short_appends {
            config.append_bytes_max = 1;
        }
        config
    }

    /// The result of [`Node::turn`]. A panic becomes a fact, so that the search reports the steps to it.
    pub(crate) fn turn(&self, node: &Hashed<Node>, now: Instant, input: Input) -> Option<Arc<Turn>> {
        let mut turns = self.turns.lock().expect("panics are caught");
        let turn = turns.entry((node.digest, now, input)).or_insert_with_key(|(_, _, input)| {
            PLANTED.set(self.bug.map(|bug| bug.name));
            let mut next = Node::clone(node);
            Some(Arc::new(match panic::catch_unwind(AssertUnwindSafe(|| next.turn(self, now, input))) {
                Ok(output) => Turn { output: output?, node: Hashed::new(next) },
                Err(_) => {
                    let mut output = Output::default();
                    output.note(Fact::Panicked);
                    Turn { output, node: node.clone() }
                }
            }))
        });
        turn.clone()
    }
}

impl Model for Search {
    type State = Cluster;
    type Action = Action;

    fn init_states(&self) -> Vec<Cluster> {
        PLANTED.set(self.bug.map(|bug| bug.name));
        vec![Cluster::new(self)]
    }

    fn actions(&self, cluster: &Cluster, actions: &mut Vec<Action>) {
        actions.extend(cluster.deliveries_and_syncs().chain(cluster.next_events(self)));
    }

    fn next_state(&self, cluster: &Cluster, action: Action) -> Option<Cluster> {
        let mut next = cluster.clone();
        next.step(self, action)?;
        // A datagram without any effect stays in flight. That loses no behaviour, because it blocks no other.
        let is_ignored = matches!(action, Action::Deliver(place) if cluster.network.is_datagram(place))
            && next.network.packets.len() < cluster.network.packets.len()
            && (&next.nodes, &next.history) == (&cluster.nodes, &cluster.history);
        (!is_ignored).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Search>> {
        let always = SAFETY.iter().map(|it| Property::always(it.name, it.holds));
        let goals = self.scope.goals.iter().chain([&ALL_EVENTS]);
        always.chain(goals.map(|it| Property::sometimes(it.name, it.holds))).collect()
    }
}

impl fmt::Display for Search {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} ({:?})", self.scope.name, self.mode)
    }
}

/// One line for each step, with the facts that it has added.
fn describe(path: Path<Cluster, Action>) -> Vec<String> {
    let path = path.into_vec();
    let steps = path.iter().zip(&path[1..]).filter_map(|((before, action), (after, _))| {
        let step = match (*action)? {
            Action::Deliver(place) => {
                let packet = &before.network.packets[place];
                format!("{} receives from {}: {:?}", packet.to, packet.from, *packet.content)
            }
            Action::Sync(id) => format!("{id} syncs"),
            Action::Event(_, event) => format!("{event:?}"),
        };
        Some(after.history.since(&before.history).fold(step, |line, fact| format!("{line} => {fact:?}")))
    });
    steps.collect()
}
