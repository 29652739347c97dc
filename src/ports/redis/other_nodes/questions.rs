//! Holds the reply to a client until the other nodes have answered.
//!
//! A reply does not wait for a node to which there is no connection, or that the leader reports as not
//! responding. A node that has just frozen delays replies once, for at most an election timeout.

use quorate_base::time::{Instant, Now};
use quorate_group::peers::{ClientsAnswer, ClientsMessage, ClientsQuestion};
use quorate_group::{ClusterView, ConnectionId, RequestNumber};
use quorate_raft::NodeId;

use crate::client_commands::ClientsRequest;
use crate::port::RedisPort;

/// A client whose output is held, and what the other nodes are asked.
#[derive(Debug)]
pub(crate) struct Need {
    pub(crate) caller: ConnectionId,
    /// The last one gets the answers that count.
    pub(crate) questions: Vec<ClientsQuestion>,
    pub(crate) purpose: Purpose,
    /// See `Clients::ending`.
    pub(crate) ending: Vec<RequestNumber>,
}

/// What happens with the answers.
#[derive(Debug)]
pub(crate) enum Purpose {
    /// The reply is written already.
    Confirmation,
    /// They are added to this result of the node itself, and then are the reply to the request. The node adds
    /// its own lines of CLIENT LIST at the end.
    Reply(ClientsRequest, ClientsAnswer),
}

/// A question in progress.
#[derive(Debug)]
pub(super) struct Round {
    need: Need,
    awaited: Vec<NodeId>,
    /// On the clock for timeouts.
    deadline: Instant,
}

impl Need {
    fn is_list(&self) -> bool {
        matches!(self.purpose, Purpose::Reply(ClientsRequest::List(_), _))
    }
}

impl RedisPort {
    /// Sends the new questions, and releases the clients for which no answer is expected any more. Lists can
    /// be long, so only one is requested at a time.
    pub(super) fn ask(&mut self, now: Now, cluster: &mut ClusterView<'_>) {
        self.end_rounds(now, cluster);
        let mut has_list = self.others.rounds.values().any(|round| round.need.is_list());
        let may_begin = |need: &mut Need| !need.is_list() || !std::mem::replace(&mut has_list, true);
        for need in self.clients.needs.extract_if(.., may_begin).collect::<Vec<_>>() {
            self.begin_round(now.monotonic, need, cluster);
        }
        self.end_rounds(now, cluster);
        if !self.clients.needs.is_empty() && !self.others.rounds.values().any(|round| round.need.is_list()) {
            self.others.wake_at(now.monotonic);
        }
        if let Some(deadline) = self.others.rounds.values().next().map(|round| round.deadline) {
            self.others.wake_at(cluster.timeout_check(now.monotonic, deadline));
        }
    }

    /// Sends the questions that a client's commands have caused (`need`) to the other nodes. Records a
    /// *round*: the nodes whose answers the client's output waits for, and a deadline.
    ///
    /// `Confirm` is for the `readers`, which count the clients of this node; the answer proves that they know
    /// a new subscription. `Redirect` asks one node whether a connection exists. `Execute` passes on a
    /// command such as CLIENT KILL. It also goes to nodes that do not respond, but the round does not wait
    /// for these.
    fn begin_round(&mut self, now: Instant, mut need: Need, cluster: &mut ClusterView<'_>) {
        let others = &mut self.others;
        let mut awaited = Vec::new();
        let is_list = need.is_list();
        let count = need.questions.len();
        let has_several = count > 1;

        // A node answers in order, so only the answers to the last question are awaited. If there are several
        // questions, the last one therefore goes to all responding nodes.
        for (place, question) in std::mem::take(&mut need.questions).into_iter().enumerate() {
            others.last_round += 1;
            awaited.clear();
            for node in cluster.nodes_with_clients() {
                let responds = others.sources.contains_key(&node);
                let is_asked = match question {
                    ClientsQuestion::Confirm => {
                        responds && (has_several || others.readers.contains_key(&node))
                    }
                    ClientsQuestion::Redirect(only, _) => responds && (has_several || only == node),
                    // A frozen node executes the command when it continues, which matters if it has got
                    // CLIENT PAUSE before. CLIENT LIST has no effect, so such a node is spared that.
                    ClientsQuestion::Execute(_) => {
                        let is_last_list = is_list && place + 1 == count;
                        responds || (!is_last_list && !cluster.is_congested(node))
                    }
                };

                if !is_asked {
                    continue;
                }

                let message = ClientsMessage::Question(others.last_round, question.clone());
                let is_sent = cluster.send_about_clients(node, message);
                if responds && is_sent {
                    awaited.push(node);
                } else if responds && let Purpose::Reply(_, result) = &mut need.purpose {
                    // The reply would lack the part of `node`, so the client gets an error.
                    result.is_incomplete = true;
                }
            }
        }

        let deadline = cluster.timeout_clock(now) + others.patience;
        others.rounds.insert(others.last_round, Round { need, awaited, deadline });
    }

    /// Handles the answer of a node.
    pub(super) fn add_answer(&mut self, from: NodeId, number: u64, answer: &ClientsAnswer) {
        self.others.late.remove(&from);
        let Some(round) = self.others.rounds.get_mut(&number).filter(|it| it.awaited.contains(&from)) else {
            return;
        };
        round.awaited.retain(|node| *node != from);
        if let Purpose::Reply(_, result) = &mut round.need.purpose {
            result.add(answer);
        }
    }

    /// Marks the nodes that have let a question time out, and asks them again regularly.
    pub(super) fn find_late_nodes(&mut self, now: Instant, cluster: &mut ClusterView<'_>) {
        let others = &mut self.others;
        let time = cluster.timeout_clock(now);
        for round in others.rounds.values().take_while(|round| round.deadline <= time) {
            others.late.extend(round.awaited.iter().map(|node| (*node, now + others.patience)));
        }
        others.late.retain(|node, next| {
            if *next <= now {
                *next = now + others.patience;
                cluster.send_about_clients(*node, ClientsMessage::Question(0, ClientsQuestion::Confirm));
            }
            cluster.is_member(*node)
        });
    }

    /// Ends the rounds that wait for nothing any more. A *round* holds back the output of a client until
    /// other nodes have answered a question, such as CLIENT LIST for the whole cluster. Writes the reply, if
    /// it depends on the answers, and lets the client continue.
    fn end_rounds(&mut self, now: Now, cluster: &ClusterView<'_>) {
        let others = &mut self.others;
        let time = cluster.timeout_clock(now.monotonic);

        // `awaited` has the nodes that have not answered; only those that still respond (`sources`) count.
        // `ending` has the blocked requests that CLIENT KILL or CLIENT UNBLOCK has ended. The round waits for
        // their removal, but only until its deadline.
        let is_over = |_: &u64, round: &mut Round| {
            round.awaited.retain(|node| others.sources.contains_key(node));
            round.need.ending.retain(|number| cluster.is_pending(*number) && round.deadline > time);
            round.awaited.is_empty() && round.need.ending.is_empty()
        };

        for (_, Round { need, .. }) in others.rounds.extract_if(.., is_over) {
            if let Purpose::Reply(request, mut result) = need.purpose {
                if let ClientsRequest::List(_) = request {
                    // The other nodes have sent their lines; this node adds its own now.
                    result.add(&self.clients.execute_request(
                        now,
                        &request,
                        Some(need.caller),
                        Some(cluster.id()),
                    ));
                }
                self.clients.write_result(need.caller, &request, &result);
            }
            self.clients.release(need.caller);
        }
    }
}
