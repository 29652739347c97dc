//! Both ends of a forwarded request: the node of the client, and the leader. `attempts` has the rules by
//! which a request survives a failure between them.

use quorate_base::limits::{FORWARDED_BYTES_MAX, FORWARDED_COMMANDS_MAX};
use quorate_base::time::{Instant, Now};
use quorate_raft::NodeId;
use quorate_replica::{Job, OwnEntry, Reply, ReplyTo, RequestNumber, Response};
use quorate_store::Rule;

use super::attempts::{Attempt, Tracking};
use crate::group::Group;
use crate::peers::{PeerMessage, Peers};
use crate::requests::pending::BUSY;
use crate::requests::request::ClientBatch;

impl Group {
    /// Forwards a request to the leader, and keeps it until its outcome is known. The request fails if the
    /// leader's release lacks one of the commands, or if too much output waits for the leader.
    pub(crate) fn forward(
        &mut self,
        now: Instant,
        request: RequestNumber,
        mut batch: ClientBatch,
        leader: NodeId,
        peers: &mut Peers,
    ) {
        let supported = peers.version(leader);
        if let Some(version) = supported.filter(|version| batch.request.batch.version() > *version) {
            return self.pending.fail_too_new(request, version);
        }

        // If both nodes mark attempts in the log, this node can learn the outcome of a write without a
        // response.
        let has_attempts = self.replica.store().version().has(Rule::MarkedAttempts)
            && supported.is_some_and(|it| it.has(Rule::MarkedAttempts));
        let tracking = if !batch.is_write() {
            Tracking::Read
        } else if has_attempts && batch.admin.is_none() {
            Tracking::Log
        } else {
            Tracking::None
        };

        // The commands are moved into the message, and back after it was encoded, so that they are not
        // copied.
        let number = self.pending.next_attempt(request);
        let term = self.replica.status().term;
        let message = match &batch.admin {
            Some(admin) => PeerMessage::Admin(number, admin.request.clone(), admin.user.clone()),
            None if batch.is_empty() && supported.is_some_and(|it| it.has(Rule::FollowerReads)) => {
                PeerMessage::ReadIndex(number, self.replica.term_for_question())
            }
            None if tracking == Tracking::Log && self.pending.is_idle_wait(request) => {
                PeerMessage::IdleWait(number, term, std::mem::take(&mut batch.request))
            }
            None if tracking == Tracking::Log => {
                PeerMessage::Write(number, term, std::mem::take(&mut batch.request))
            }
            None => PeerMessage::Request(number, std::mem::take(&mut batch.request)),
        };

        if !peers.send(leader, &message) {
            return self.pending.fail(request, BUSY);
        }

        if let PeerMessage::Write(.., sent)
        | PeerMessage::IdleWait(.., sent)
        | PeerMessage::Request(_, sent) = message
        {
            batch.request = sent;
        }
        // The batch is kept, because the attempt may have to be repeated.
        self.pending.record_forwarded(now, number, Attempt { request, batch, leader, term, tracking });
    }

    /// Handles a request that another node has forwarded: passes it to the replica, unless it is invalid,
    /// needs no log entry, or cannot be taken now. With a term, that node looks for the request in its log,
    /// so it may only be appended in that term.
    pub(crate) fn receive_request(
        &mut self,
        now: Now,
        from: NodeId,
        message: PeerMessage,
        peers: &mut Peers,
    ) {
        let (number, term, request, is_idle) = match message {
            PeerMessage::Request(number, request) => (number, None, request, false),
            PeerMessage::Write(number, term, request) => (number, Some(term), request, false),
            PeerMessage::IdleWait(number, term, request) => (number, Some(term), request, true),
            _ => unreachable!("the message contains a request"),
        };
        let reply_to = term.map_or(ReplyTo::Peer(from, number), |term| ReplyTo::Tracked(from, number, term));

        // `NotLeader` returns a request to its node, which keeps it and tries again.
        if request.batch.size() > FORWARDED_BYTES_MAX || request.batch.len() > FORWARDED_COMMANDS_MAX {
            peers.reject_sender(from, "invalid message: it forwards a request that is too large");
        } else if let Some(response) = self.end_deferred(&request.batch) {
            self.output.replies.push(Reply { reply_to, response });
        } else if !request.batch.is_read_only() && self.silence.may_be_old(now.monotonic, from) {
            // The client may have left long ago. If not, its node sends the request again.
            self.output.replies.push(Reply { reply_to, response: Response::NotLeader(request) });
        } else if self.shard_holds.holds_forwarded(self.replica.store(), &request.batch)
            || self.lacks_keys_for(&request.batch)
            || self.hold_for_subscribers(now.monotonic, &request.batch, peers)
        {
            // The other node sends the request again after a pause.
            self.output.replies.push(Reply { reply_to, response: Response::NotLeader(request) });
        } else if self.leads() && self.rejects_write(&request) {
            // If the request has an id, an earlier attempt may still be in the log. So the outcome is
            // unknown.
            let message = if request.has_token() {
                PeerMessage::Response(number, Response::Dropped)
            } else {
                PeerMessage::NoSpace(number)
            };
            peers.send(from, &message);
        } else {
            self.pass_to_replica(now, reply_to, request, is_idle);
        }
    }

    /// Answers the forwarded requests whose entries this node has just executed, unless the response of the
    /// leader has arrived before.
    pub(crate) fn answer_from_log(&mut self, now: Instant) {
        let executed = Some(self.replica.status().applied);
        for OwnEntry { attempt, values, is_large, is_sealed } in self.replica.attempts.own_entries.drain(..) {
            match self.pending.forwarded.get(attempt) {
                // The slot was sealed before the entry, which therefore had no effect.
                Some(_) if is_sealed => {
                    self.pending.repeat(now, attempt);
                    self.has_new_requests = true;
                }
                Some(attempt) => {
                    // Without values, the first reply was too large for the entry.
                    let response = if values.is_empty() {
                        Response::LargeReply(attempt.batch.request.clone())
                    } else {
                        Response::to_first(values, &attempt.batch.request.batch)
                    };
                    self.pending.respond_after(now, attempt.request, response, executed);
                }
                // The request has ended already. Freeing a large reply would delay this thread.
                None if is_large => self.output.jobs.push(Job::Free(Vec::new(), values)),
                None => {}
            }
        }

        // A snapshot has replaced entries, so the log no longer shows whether the open attempts were
        // executed.
        if std::mem::take(&mut self.replica.attempts.has_gap) {
            self.pending.forwarded.entries_skipped();
        }
    }

    /// Queues the requests again that will never be executed, and withdraws those whose fate is unknown. Must
    /// be called after the entries of this turn have answered their requests.
    pub(crate) fn recover_lost_requests(&mut self, now: Now, peers: &mut Peers) {
        self.replica.announce_new_term(now);
        self.has_new_requests |= self.pending.queue_lost(now.monotonic, self.replica.applied_position());
        let status = self.replica.status();
        if let Some(leader) = status.leader {
            let send = |first, last| peers.send(leader, &PeerMessage::Withdraw(first, last, status.term));
            self.pending.forwarded.withdraw(status.term, send);
        }
    }
}
