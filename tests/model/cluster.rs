//! One state of a search, and the steps that lead to the next ones.

use smallvec::{SmallVec, smallvec};

use crate::disk::Disk;
use crate::hashed::Hashed;
use crate::history::History;
use crate::network::Network;
use crate::node::{Input, Node};
use crate::raft::{Entry, HardState, Instant, Payload, Span, Term, Transport};
use crate::scope::{Event, Local};
use crate::search::Search;

/// The rate of the slowest clock with leases, which tolerate a difference below 10 % (R20).
const SLOW_CLOCK_PERCENT: u64 = 91;

#[derive(Clone, PartialEq, Hash, Debug)]
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Hashed<Node>>,
    clocks: SmallVec<[Instant; 5]>,
    pub(crate) network: Network,
    pub(crate) history: Hashed<History>,
    /// For each list of events in the scope, how many have happened.
    happened: SmallVec<[u8; 8]>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Action {
    /// The packet at this place in the network arrives.
    Deliver(usize),
    /// This node syncs its oldest write.
    Sync(u16),
    /// The next event of this list happens.
    Event(usize, Event),
}

impl Cluster {
    /// The state after the setup.
    pub(crate) fn new(search: &Search) -> Cluster {
        let scope = search.scope;
        let term = Term(scope.logs.concat().into_iter().max().unwrap_or(0));
        let start = |(id, terms): (u16, &&[u64])| {
            let log = terms.iter().map(|term| Entry { term: Term(*term), payload: Payload::Noop }).collect();
            let disk = Disk { hard_state: HardState { term, vote: None }, log, ..Disk::default() };
            Hashed::new(Node::start(search, id, disk, Instant(0), 0))
        };
        let mut cluster = Cluster {
            nodes: (0..).zip(scope.logs).map(start).collect(),
            clocks: smallvec![Instant(0); scope.logs.len()],
            network: Network::new(search.config(0).transport),
            history: Hashed::new(History::default()),
            happened: smallvec![0; scope.events.len()],
        };
        for event in scope.setup {
            cluster.handle(search, *event).unwrap_or_else(|| panic!("{search}: {event:?} is not possible"));
        }
        cluster
    }

    pub(crate) fn deliveries_and_syncs(&self) -> impl Iterator<Item = Action> {
        let writing = self.nodes.iter().filter(|node| !node.unsynced.is_empty());
        writing.map(|node| Action::Sync(node.id())).chain(self.network.deliverable().map(Action::Deliver))
    }

    pub(crate) fn next_events(&self, search: &Search) -> impl Iterator<Item = Action> {
        let lists = search.scope.events.iter().zip(&self.happened).enumerate();
        lists.filter_map(|(list, (events, count))| {
            Some(Action::Event(list, *events.get(usize::from(*count))?))
        })
    }

    /// `None`: the action is not possible now.
    pub(crate) fn step(&mut self, search: &Search, action: Action) -> Option<()> {
        match action {
            Action::Deliver(place) => {
                let packet = self.network.packets.remove(place);
                self.turn(search, packet.to, Input::Packet(packet))
            }
            Action::Sync(id) => self.turn(search, id, Input::Sync),
            Action::Event(list, event) => {
                self.happened[list] += 1;
                self.handle(search, event)
            }
        }
    }

    fn handle(&mut self, search: &Search, event: Event) -> Option<()> {
        match event {
            Event::At(id, event) => {
                // Repair depends on new connections (R38), so datagrams only survive a power cut.
                let is_stream = self.network.transport == Transport::Stream;
                if matches!(event, Local::Damage(_)) || event == Local::PowerCut && is_stream {
                    let others = self.nodes.iter().map(|node| node.id()).filter(|other| *other != id);
                    others.for_each(|other| self.network.reconnect(id, other));
                }
                self.turn(search, id, Input::Local(event, self.history.last_applied()))?;
            }
            Event::Timeout(id) => {
                let span = self.time_to_deadline(id);
                for (node, clock) in self.nodes.iter().zip(&mut self.clocks) {
                    let slowest = if node.raft.uses_leases() { SLOW_CLOCK_PERCENT } else { 0 };
                    let may_read = node.raft.is_leader() || search.scope.holders.contains(&node.id());
                    let percent = if may_read && node.id() != id { slowest } else { 100 };
                    *clock = *clock + span.times(percent).divided(100);
                }
                self.turn(search, id, Input::Timeout)?;
            }
            Event::Wait(milliseconds) => self.wait(Span::milliseconds(milliseconds)),
            Event::Run(milliseconds) => self.run(search, Span::milliseconds(milliseconds))?,
            Event::Cut(one, other) => self.network.cut(one, other),
            Event::Connect(one, other) => self.network.connect(one, other),
            Event::Repeat(from, to) => self.network.repeat(from, to)?,
        }
        Some(())
    }

    /// `None`: the nodes never become idle.
    fn run(&mut self, search: &Search, span: Span) -> Option<()> {
        const STEPS_MAX: usize = 10_000;
        let end = self.clocks[0] + span;
        for _ in 0..STEPS_MAX {
            let action = self.deliveries_and_syncs().next();
            let (idle, id) = self.nodes.iter().map(|it| (self.time_to_deadline(it.id()), it.id())).min()?;
            if let Some(action) = action {
                self.step(search, action)?;
            } else if self.clocks[0] + idle <= end {
                self.wait(idle);
                self.turn(search, id, Input::Timeout)?;
            } else {
                self.wait(end - self.clocks[0]);
                return Some(());
            }
        }
        None
    }

    fn wait(&mut self, span: Span) {
        self.clocks.iter_mut().for_each(|clock| *clock = *clock + span);
    }

    fn time_to_deadline(&self, id: u16) -> Span {
        self.nodes[usize::from(id)].raft.deadline() - self.clocks[usize::from(id)]
    }

    fn turn(&mut self, search: &Search, id: u16, input: Input) -> Option<()> {
        let place = usize::from(id);
        let turn = search.turn(&self.nodes[place], self.clocks[place], input)?;
        self.nodes[place] = turn.node.clone();
        turn.output.packets.iter().for_each(|packet| self.network.send(packet));
        for fact in &turn.output.facts {
            if let Some(history) = self.history.with(fact) {
                self.history = Hashed::new(history);
            }
        }
        Some(())
    }
}
