//! Holds the reply to a client until the other nodes have answered.
//!
//! A reply does not wait for a node to which there is no connection, or that the leader reports as not
//! responding. A node that has just frozen delays replies once, for at most an election timeout.

use quorate_base::time::{Instant, Now};
use quorate_commands::{self as commands, Call, ClientState, Flags, Run};
use quorate_group::peers::{ClientsAnswer, ClientsMessage, ClientsQuestion};
use quorate_group::{ClusterView, ConnectionId, RequestNumber};
use quorate_raft::NodeId;
use quorate_store::Bytes;
use quorate_wire::resp::{OwnedRequest, Protocol, ReplyWriter};

use crate::client_commands::ClientsRequest;
use crate::port::RedisPort;

/// A client whose output is held, and what the other nodes are asked.
#[derive(Debug)]
pub(crate) struct Need {
    pub(crate) caller: ConnectionId,
    /// The last one gets the answers that count.
    pub(crate) questions: Vec<ClientsQuestion>,
    pub(crate) purpose: Purpose,
    /// See [`Clients::ending`](crate::clients::Clients::ending).
    pub(crate) ending: Vec<RequestNumber>,
}

/// What happens with the answers.
#[derive(Debug)]
pub(crate) enum Purpose {
    /// The reply is written already.
    Confirmation,
    /// They are added to this result of the node itself, and then are the reply to the request.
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

impl RedisPort {
    /// Sends the questions of this turn.
    pub(super) fn ask(&mut self, now: Instant, cluster: &mut ClusterView<'_>) {
        let others = &mut self.others;
        for mut need in std::mem::take(&mut self.clients.needs) {
            let is_asked = |node: &NodeId| match need.questions[..] {
                [ClientsQuestion::Confirm] => others.readers.contains_key(node),
                [ClientsQuestion::Redirect(only, _)] => only == *node,
                _ => true,
            };
            let (nodes, mut awaited): (Vec<NodeId>, _) =
                (others.sources.keys().copied().filter(is_asked).collect(), Vec::new());
            let mut is_cut = false;
            for question in std::mem::take(&mut need.questions) {
                others.last_round += 1;
                let message = ClientsMessage::Question(others.last_round, question);
                awaited.clear();
                for node in &nodes {
                    let is_sent = cluster.send_about_clients(*node, message.clone());
                    awaited.extend(Some(*node).filter(|node| is_sent && !others.late.contains(node)));
                    is_cut |= !is_sent && !others.late.contains(node);
                }
            }
            if let Purpose::Reply(_, result) = &mut need.purpose {
                result.is_cut |= is_cut;
                others.answer_bytes += result.lines.len();
            }
            let deadline = cluster.timeout_clock(now) + others.patience.unwrap_or_default();
            others.rounds.insert(others.last_round, Round { need, awaited, deadline });
        }
    }

    /// Handles the answer of a node.
    pub(super) fn add_answer(&mut self, from: NodeId, number: u64, answer: &ClientsAnswer) {
        self.others.late.remove(&from);
        let Some(round) = self.others.rounds.get_mut(&number).filter(|it| it.awaited.contains(&from)) else {
            return;
        };
        round.awaited.retain(|node| *node != from);
        if let Purpose::Reply(_, result) = &mut round.need.purpose {
            let room = self.clients.modes.request_bytes_max.get().unwrap_or(usize::MAX);
            result.count = result.count.saturating_add(answer.count);
            result.is_cut |= answer.is_cut || self.others.answer_bytes + answer.lines.len() > room;
            if !result.is_cut {
                result.lines = [&*result.lines, &*answer.lines].concat().into();
                self.others.answer_bytes += answer.lines.len();
            }
        }
    }

    /// Releases the clients for which no answer is expected any more.
    pub(super) fn end_rounds(&mut self, now: Instant, cluster: &ClusterView<'_>) {
        let (others, time) = (&mut self.others, cluster.timeout_clock(now));
        let is_over = |_: &u64, round: &mut Round| {
            others.late.extend(round.awaited.iter().filter(|_| round.deadline <= time));
            round.awaited.retain(|node| others.sources.contains_key(node) && !others.late.contains(node));
            round.need.ending.retain(|number| cluster.is_pending(*number) && round.deadline > time);
            round.awaited.is_empty() && round.need.ending.is_empty()
        };
        for (_, Round { need, .. }) in others.rounds.extract_if(.., is_over) {
            if let Purpose::Reply(request, result) = &need.purpose {
                others.answer_bytes -= result.lines.len();
                self.clients.write_result(need.caller, request, result);
            }
            self.clients.release(need.caller);
        }
        if let Some(deadline) = others.rounds.values().next().map(|round| round.deadline) {
            others.wake_at(cluster.timeout_check(now, deadline));
        }
    }

    /// Answers the question of another node.
    pub(super) fn answer_question(
        &mut self,
        now: Now,
        from: NodeId,
        question: ClientsQuestion,
        cluster: &mut ClusterView<'_>,
    ) -> ClientsAnswer {
        match question {
            ClientsQuestion::Confirm => ClientsAnswer::default(),
            ClientsQuestion::Redirect(node, target) => {
                let is_open = node == cluster.id() && self.accept_redirect(from, target);
                ClientsAnswer { count: is_open.into(), ..ClientsAnswer::default() }
            }
            ClientsQuestion::Execute(words) => self.execute(now, from, &words, cluster).unwrap_or_default(),
        }
    }

    /// Executes a command for the clients of this node. The sender has checked the permissions. `None` if this
    /// is no such command, or if it is not valid here.
    fn execute(
        &mut self,
        now: Now,
        from: NodeId,
        words: &[Bytes],
        cluster: &mut ClusterView<'_>,
    ) -> Option<ClientsAnswer> {
        let request = OwnedRequest::new(words)?;
        let words: Vec<&[u8]> = request.view().iter().collect();
        let command = commands::find(&words).ok().filter(|it| it.flags.has(Flags::FOR_ALL_NODES))?;
        let node = cluster.info(now);
        match command.run {
            Run::Local(run) => {
                let (client, mut output) = (&mut ClientState::new(0, ""), Vec::new());
                let reply = &mut ReplyWriter::new(&mut output, Protocol::default());
                run(&mut Call { words: &words, client, node: &node, reply });
                Some(ClientsAnswer::default())
            }
            Run::Special(special) => {
                let request = ClientsRequest::parse(special, request.view(), &node.users).ok()?;
                if matches!(request, ClientsRequest::List(_)) && !cluster.has_room_for_reports(from) {
                    return Some(ClientsAnswer { is_cut: true, ..ClientsAnswer::default() });
                }
                Some(self.clients.execute_request(now, &request, None, Some(node.id)))
            }
            _ => None,
        }
    }
}
