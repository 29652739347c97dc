//! Answers the questions of other nodes, which have checked the permissions of their clients.

use quorate_base::limits::VALUE_BYTES_MAX;
use quorate_base::time::{Instant, Now};
use quorate_commands::{self as commands, Call, ClientState, Flags, Run};
use quorate_group::peers::{ClientsAnswer, ClientsMessage, ClientsQuestion};
use quorate_group::{ClusterView, RequestNumber};
use quorate_raft::NodeId;
use quorate_store::Bytes;
use quorate_wire::resp::{OwnedRequest, Protocol, ReplyWriter};

use crate::client_commands::ClientsRequest;
use crate::port::RedisPort;

/// A message that must follow the reports of its turn.
#[derive(Debug)]
pub(super) struct Answer {
    to: NodeId,
    message: ClientsMessage,
    /// It also follows the end of these requests; see `Clients::ending`.
    ending: Vec<RequestNumber>,
    /// Without a leader, they do not end. Then it is sent at this time, while the other node still waits.
    deadline: Instant,
}

impl RedisPort {
    /// Answers a question of the node `from` about the clients of this node, for example for a CLIENT LIST
    /// that covers the whole cluster. `number` identifies the question. The answer is queued, and sent at the
    /// end of the turn, after the reports about subscriptions.
    pub(super) fn answer_node(
        &mut self,
        now: Now,
        (from, number): (NodeId, u64),
        question: ClientsQuestion,
        cluster: &mut ClusterView<'_>,
    ) {
        let incomplete = || ClientsAnswer { is_incomplete: true, ..ClientsAnswer::default() };
        let answer = match question {
            // The empty answer only proves that the earlier reports of this node have arrived.
            ClientsQuestion::Confirm => ClientsAnswer::default(),
            // The asking node has checked its client's permissions. A removed node cannot be trusted with
            // that, because it does not learn which permissions were revoked since.
            _ if !cluster.is_member(from) => incomplete(),
            // CLIENT TRACKING with REDIRECT: `count` is 1 if the connection `target` exists here.
            ClientsQuestion::Redirect(node, target) => {
                let is_open = node == cluster.id() && self.accept_redirect(from, target);
                ClientsAnswer { count: is_open.into(), ..ClientsAnswer::default() }
            }
            ClientsQuestion::Execute(words) => match self.execute(now, &words, cluster) {
                Some(answer) if answer.lines.len() > VALUE_BYTES_MAX => incomplete(),
                answer => answer.unwrap_or_default(),
            },
        };

        // The answer waits until the blocked requests that the command has ended (`ending`) are removed. The
        // other node waits for at most `patience`, so the answer is sent after half of that in any case.
        self.others.answers.push(Answer {
            to: from,
            message: ClientsMessage::Answer(number, answer),
            ending: std::mem::take(&mut self.clients.ending),
            deadline: now.monotonic + self.others.patience.divided(2),
        });
    }

    /// Sends the answers that need not wait any more.
    pub(super) fn send_answers(&mut self, now: Instant, cluster: &mut ClusterView<'_>) {
        let is_ready =
            |it: &mut Answer| it.deadline <= now || !it.ending.iter().any(|it| cluster.is_pending(*it));
        for Answer { to, message, .. } in self.others.answers.extract_if(.., is_ready).collect::<Vec<_>>() {
            // If it cannot be sent, this node counts as not responding, until it answers another question.
            cluster.send_about_clients(to, message);
        }
        if let Some(deadline) = self.others.answers.first().map(|answer| answer.deadline) {
            self.others.wake_at(deadline);
        }
    }

    /// Executes a command that another node has passed on because it concerns the clients of all nodes, such
    /// as CLIENT PAUSE or CLIENT KILL. Returns this node's part of the result. `None` if `words` are no such
    /// command, or if its arguments are not valid here.
    fn execute(&mut self, now: Now, words: &[Bytes], cluster: &ClusterView<'_>) -> Option<ClientsAnswer> {
        let request = OwnedRequest::new(words)?;
        let words: Vec<&[u8]> = request.view().iter().collect();
        let command = commands::find(&words).ok().filter(|it| it.flags.has(Flags::FOR_ALL_NODES))?;
        let node = cluster.info(now);

        match command.run {
            // A command such as CLIENT PAUSE, which only has an effect.
            Run::Local(run) => {
                // The command gets a dummy client, and its reply is dropped: the asking node writes its own.
                let client = &mut ClientState::new(0, "");
                let mut output = Vec::new();
                let reply = &mut ReplyWriter::new(&mut output, Protocol::default());
                run(&mut Call { words: &words, client, node: &node, reply });
                Some(ClientsAnswer::default())
            }
            // A command such as CLIENT LIST or CLIENT KILL, which returns lines or a count.
            Run::Special(special) => {
                let request = ClientsRequest::parse(special, request.view(), &node.users).ok()?;
                Some(self.clients.execute_request(now, &request, None, Some(node.id)))
            }
            _ => None,
        }
    }
}
