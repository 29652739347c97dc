//! Lets the clients of a listener with the role `single` see the clients of all nodes.
//!
//! * `reports`: each node keeps the nodes with such a listener informed of its subscriptions and its numbers
//!   of clients. So PUBLISH and PUBSUB need no further message.
//! * `questions`: for CLIENT LIST and similar commands, a node asks the others. The reply to SUBSCRIBE waits
//!   for their answers, too, so that it is counted everywhere afterwards.
//! * `redirects`: invalidations of CLIENT TRACKING for a connection to another node.
//!
//! None of this is in the log, so it needs no leader and no disk. A node that does not respond has no clients,
//! as far as the others are concerned. Without such a listener in the cluster, no message is sent.

mod questions;
mod redirects;
mod reports;

use std::collections::{BTreeMap, BTreeSet};

use quorate_base::time::{Instant, Now, Span};
use quorate_commands::ClientTotals;
use quorate_group::peers::ClientsMessage;
use quorate_group::{ClusterView, ConnectionId, RequestNumber};
use quorate_raft::NodeId;

use self::questions::Round;
pub(crate) use self::questions::{Need, Purpose};
use self::reports::Reader;
use crate::port::RedisPort;

/// What this node knows of the clients of other nodes, and what it has told them.
#[derive(Debug, Default)]
pub(crate) struct OtherNodes {
    /// If this node has a listener with the role `single`: how long a reply waits for a node at most.
    patience: Option<Span>,
    /// The responding nodes whose clients this node counts.
    sources: BTreeMap<NodeId, Source>,
    /// The nodes that count the clients of this node.
    readers: BTreeMap<NodeId, Reader>,
    /// The questions in progress, by their numbers.
    rounds: BTreeMap<u64, Round>,
    last_round: u64,
    /// The size of the lines in `rounds`, in bytes.
    answer_bytes: usize,
    /// The nodes that have let a question time out. No reply waits for them until they answer again.
    late: BTreeSet<NodeId>,
    /// Messages that must follow the reports of this turn, and the end of these requests.
    answers: Vec<(NodeId, ClientsMessage, Vec<RequestNumber>)>,
    /// The earliest time for the next report of the totals.
    next_totals: Instant,
    /// When a turn is needed, although no event occurs.
    deadline: Option<Instant>,
}

/// A node that reports its clients to this one.
#[derive(Debug, Default)]
struct Source {
    /// Whether it has got the request for that on the present connection.
    is_asked: bool,
    /// Whether it sends the lines for MONITOR.
    is_monitored: bool,
    totals: ClientTotals,
    /// The connections to this node that get invalidations from it.
    redirect_targets: BTreeSet<ConnectionId>,
}

impl RedisPort {
    /// Prepares for listeners with the role `single`. Replies wait for a node for at most `patience`.
    pub fn act_as_single_server(&mut self, patience: Span) {
        self.others.patience = Some(patience);
    }

    /// A connection to another node was opened or lost, or that node has restarted. So messages may be lost.
    pub fn reconnect(&mut self, node: NodeId) {
        if let Some(source) = self.others.sources.get_mut(&node) {
            source.is_asked = false;
        }
        if let Some(reader) = self.others.readers.get_mut(&node) {
            reader.begin_again();
        }
        self.others.late.remove(&node);
        self.clients.close_redirecting_to(node);
    }

    /// Handles a message of another node.
    pub fn receive_from_node(
        &mut self,
        now: Now,
        from: NodeId,
        message: ClientsMessage,
        cluster: &mut ClusterView<'_>,
    ) {
        let source = self.others.sources.get_mut(&from);
        match message {
            ClientsMessage::Interest(true) => drop(self.others.readers.insert(from, Reader::default())),
            ClientsMessage::Interest(false) => drop(self.others.readers.remove(&from)),
            ClientsMessage::Monitoring(is_on) => {
                self.others.readers.get_mut(&from).into_iter().for_each(|it| it.has_monitors = is_on);
            }
            // This node had a listener with that role before its restart.
            ClientsMessage::Subscriptions { .. } if self.others.patience.is_none() => {
                cluster.send_about_clients(from, ClientsMessage::Interest(false));
            }
            ClientsMessage::Subscriptions { .. } if source.is_none() => {}
            ClientsMessage::Subscriptions { is_first, counts } => {
                let mut subscriptions = self.clients.subscriptions.borrow_mut();
                if is_first {
                    subscriptions.forget_node(from);
                }
                for (kind, name, count) in counts {
                    subscriptions.set_on_node(from, kind, &name, count);
                }
            }
            ClientsMessage::Totals(totals) => {
                source.into_iter().for_each(|source| source.totals = totals);
                self.sum_totals();
            }
            ClientsMessage::Question(number, question) => {
                let answer = self.answer_question(now, from, question, cluster);
                let ending = std::mem::take(&mut self.clients.ending);
                self.others.answers.push((from, ClientsMessage::Answer(number, answer), ending));
            }
            ClientsMessage::Answer(number, answer) => self.add_answer(from, number, &answer),
            ClientsMessage::Invalidation { reader, target, keys } => {
                self.receive_invalidation(from, (reader, target), &keys, cluster);
            }
            ClientsMessage::RedirectBroken(reader) => self.clients.report_broken_redirect(reader),
            ClientsMessage::Monitored(lines) => self.deliver_lines_of_other_node(&lines, cluster),
        }
        let is_monitored = self.others.readers.values().any(|reader| reader.has_monitors);
        self.clients.modes.is_monitored_elsewhere.set(is_monitored);
    }

    /// Sends the messages of this turn to the other nodes, and ends the questions that need no more answers.
    pub(crate) fn inform_other_nodes(&mut self, now: Now, cluster: &mut ClusterView<'_>) {
        let OtherNodes { patience, readers, answers, .. } = &self.others;
        if patience.is_none() && readers.is_empty() && answers.is_empty() && self.clients.needs.is_empty() {
            return self.clients.subscriptions.borrow_mut().record_changes(false);
        }
        self.others.deadline = None;
        self.update_sources(now.monotonic, cluster);
        self.report(now.monotonic, cluster);
        self.send_invalidations(cluster);
        let is_ready = |ending: &[RequestNumber]| !ending.iter().any(|number| cluster.is_pending(*number));
        let ready: Vec<_> = self.others.answers.extract_if(.., |(_, _, ending)| is_ready(ending)).collect();
        for (to, answer, _) in ready {
            cluster.send_about_clients(to, answer);
        }
        self.ask(now.monotonic, cluster);
        self.end_rounds(now.monotonic, cluster);
    }

    /// When [`RedisPort::inform_other_nodes`] has work.
    pub(crate) fn deadline_for_other_nodes(&self, now: Instant) -> Option<Instant> {
        // A connection can end after the messages of its turn were sent.
        let is_outdated =
            !self.others.readers.is_empty() && self.clients.subscriptions.borrow().has_changes();
        if is_outdated { Some(now) } else { self.others.deadline }
    }

    /// Begins to count the clients of the nodes that respond, and forgets those of all others.
    fn update_sources(&mut self, now: Instant, cluster: &mut ClusterView<'_>) {
        if self.others.patience.is_none() {
            return;
        }
        let responding = cluster.nodes_with_clients(now);
        let lost = self.others.sources.extract_if(.., |node, _| !responding.contains(node));
        for (node, source) in lost.collect::<Vec<_>>() {
            self.clients.subscriptions.borrow_mut().forget_node(node);
            self.clients.empty_caches(&source.redirect_targets);
            self.others.late.remove(&node);
            self.sum_totals();
        }
        let has_monitors = self.clients.has_monitors_of_cluster();
        for node in responding {
            let source = self.others.sources.entry(node).or_default();
            if !source.is_asked {
                source.is_asked = cluster.send_about_clients(node, ClientsMessage::Interest(true));
                source.is_monitored = false;
            }
            if source.is_monitored != has_monitors
                && cluster.send_about_clients(node, ClientsMessage::Monitoring(has_monitors))
            {
                source.is_monitored = has_monitors;
            }
        }
    }

    fn sum_totals(&self) {
        let totals = self.others.sources.values().map(|source| source.totals);
        self.clients.modes.other_clients.set(totals.fold(ClientTotals::default(), ClientTotals::plus));
    }
}

impl OtherNodes {
    fn wake_at(&mut self, time: Instant) {
        self.deadline = Some(self.deadline.map_or(time, |deadline| deadline.min(time)));
    }
}
