//! Lets the clients of a listener with the role `single` see the clients of all nodes.
//!
//! An application that was written for one Redis server expects that server to know all clients. For example,
//! a client subscribes at node 1, and `PUBLISH` at node 2 must count it as a receiver. Invariant: a node
//! counts the clients of another node only while that node responds.
//!
//! * `reports`: each node keeps the nodes with such a listener informed of its subscriptions and its numbers
//!   of clients. So PUBLISH and PUBSUB need no further message.
//! * `questions`: for CLIENT LIST and similar commands, a node asks the others. The reply to SUBSCRIBE waits
//!   for their answers, too, so that it is counted everywhere afterwards.
//! * `answers`: the other side of that.
//! * `redirects`: invalidations of CLIENT TRACKING for a connection to another node.
//!
//! None of this is in the log, so it needs no leader and no disk. A node that does not respond has no
//! clients, as far as the others are concerned. Without such a listener in the cluster, no message is sent.

mod answers;
mod questions;
mod redirects;
mod reports;

use std::collections::{BTreeMap, BTreeSet};

use quorate_base::time::{Instant, Now, Span};
use quorate_commands::ClientTotals;
use quorate_group::peers::ClientsMessage;
use quorate_group::{ClusterView, ConnectionId};
use quorate_raft::NodeId;

use self::answers::Answer;
use self::questions::Round;
pub(crate) use self::questions::{Need, Purpose};
pub(crate) use self::redirects::Redirected;
use self::reports::Reader;
use crate::port::RedisPort;

/// What this node knows of the clients of other nodes, and what it has told them.
#[derive(Debug, Default)]
pub(crate) struct OtherNodes {
    /// Whether this node has a listener with the role `single`.
    is_single: bool,
    /// How long a reply waits for a node at most.
    patience: Span,
    /// The responding nodes whose clients this node counts.
    sources: BTreeMap<NodeId, Source>,
    /// The nodes that count the clients of this node.
    readers: BTreeMap<NodeId, Reader>,
    /// The questions in progress, by their numbers.
    rounds: BTreeMap<u64, Round>,
    last_round: u64,
    /// The nodes that have let a question time out, each with the time at which it is asked again. They count
    /// as not responding until they answer.
    late: BTreeMap<NodeId, Instant>,
    /// The answers that were not sent yet.
    answers: Vec<Answer>,
    /// The connections to this node that get invalidations from each other node.
    redirect_targets: BTreeMap<NodeId, BTreeSet<ConnectionId>>,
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
}

impl RedisPort {
    /// Sets how long a reply waits for another node at most.
    pub fn set_patience(&mut self, patience: Span) {
        self.others.patience = patience;
    }

    /// Prepares for listeners with the role `single`.
    pub fn act_as_single_server(&mut self) {
        self.others.is_single = true;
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

    /// Handles a message of the node `from` about clients. Nodes exchange these messages so that a listener
    /// with the role `single` (`is_single`) can present the clients of all nodes as those of one server.
    ///
    /// A *reader* is a node that counts the clients of this one, and a *source* is a node whose clients this
    /// one counts. `Interest` asks for reports, or ends them. `Subscriptions` and `Totals` are the reports.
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
                // Whether the reader wants this node's lines for MONITOR.
                if let Some(reader) = self.others.readers.get_mut(&from) {
                    reader.has_monitors = is_on;
                }
            }
            // This node wants no reports. It has asked for them before a restart, or before its cluster
            // became a shard.
            ClientsMessage::Subscriptions { .. }
                if !self.others.is_single || cluster.store().shard().is_some() =>
            {
                cluster.send_about_clients(from, ClientsMessage::Interest(false));
            }
            // The sender counts as not responding. It is asked for all subscriptions when it responds again.
            ClientsMessage::Subscriptions { .. } if source.is_none() => {}
            ClientsMessage::Subscriptions { is_first, counts } => {
                let mut subscriptions = self.clients.subscriptions.borrow_mut();
                // A new copy of all subscriptions begins.
                if is_first {
                    subscriptions.forget_node(from);
                }
                for (kind, name, count) in counts {
                    subscriptions.set_on_node(from, kind, &name, count);
                }
            }
            ClientsMessage::Totals(totals) => {
                if let Some(source) = source {
                    source.totals = totals;
                }
                self.sum_totals();
            }
            ClientsMessage::Question(number, question) => {
                self.answer_node(now, (from, number), question, cluster);
            }
            ClientsMessage::Answer(number, answer) => self.add_answer(from, number, &answer),
            // For CLIENT TRACKING with REDIRECT to another node. Here, `reader` is the client that caches
            // keys.
            ClientsMessage::Invalidation { reader, target, keys } => {
                self.receive_invalidation(from, (reader, target), &keys, cluster);
            }
            ClientsMessage::RedirectBroken(reader) => self.clients.report_broken_redirect(reader),
            ClientsMessage::Monitored(lines) => self.deliver_lines_of_other_node(&lines, cluster),
        }
    }

    /// Sends the messages of this turn to the other nodes, and ends the questions that need no more answers.
    pub(crate) fn inform_other_nodes(&mut self, now: Now, cluster: &mut ClusterView<'_>) {
        self.others.deadline = None;
        self.clients.modes.is_monitored_elsewhere.set(self.nodes_with_monitors(cluster).next().is_some());
        let OtherNodes { is_single, readers, answers, .. } = &self.others;
        if !is_single && readers.is_empty() && answers.is_empty() && self.clients.needs.is_empty() {
            return self.clients.subscriptions.borrow_mut().record_changes(false);
        }
        self.find_late_nodes(now.monotonic, cluster);
        self.update_sources(now.monotonic, cluster);
        self.report(now.monotonic, cluster);
        self.send_invalidations(cluster);
        self.send_answers(now.monotonic, cluster);
        self.ask(now, cluster);
    }

    /// When [`RedisPort::inform_other_nodes`] has work.
    pub(crate) fn deadline_for_other_nodes(&self, now: Instant) -> Option<Instant> {
        // A connection can end after the messages of its turn were sent.
        let is_outdated =
            !self.others.readers.is_empty() && self.clients.subscriptions.borrow().has_changes();
        if is_outdated { Some(now) } else { self.others.deadline }
    }

    /// Updates the *sources*: the other nodes whose clients this node counts, so that it can present the
    /// cluster as one server. Asks each responding node for reports about its clients, and forgets the
    /// clients of all other nodes.
    fn update_sources(&mut self, now: Instant, cluster: &mut ClusterView<'_>) {
        let mut responding = cluster.nodes_with_clients();
        // Only a node with a `single` listener, in a cluster without shards, counts the clients of others. A
        // `late` node has let a question time out.
        let is_wanted = self.others.is_single && cluster.store().shard().is_none();
        responding
            .retain(|node| is_wanted && !self.others.late.contains_key(node) && cluster.responds(now, *node));

        let lost = self.others.sources.extract_if(.., |node, _| !responding.contains(node));
        for (node, _) in lost.collect::<Vec<_>>() {
            self.clients.subscriptions.borrow_mut().forget_node(node);
            // Invalidations of CLIENT TRACKING cannot pass between the two nodes any more. The affected
            // clients are disconnected, or told to empty their caches.
            self.end_redirects(node);
            self.close_killed(cluster);
            self.sum_totals();
        }

        // `is_asked` and `is_monitored` record which requests a source has got, so one that could not be sent
        // is repeated in the next call. `needs_copies`: this node has ignored subscriptions for lack of
        // memory, and has room for them now.
        let has_monitors = self.clients.has_monitors_of_cluster();
        let needs_copies = self.clients.subscriptions.borrow_mut().take_need_of_copies();
        for node in responding {
            let source = self.others.sources.entry(node).or_default();
            // `Interest` makes the source send all subscriptions again, and forget the request for MONITOR.
            if !source.is_asked || needs_copies {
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
