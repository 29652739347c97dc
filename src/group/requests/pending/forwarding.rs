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
    /// Forwards a request to the leader, and keeps it until its outcome is known. Each sending is an
    /// *attempt* with a number of its own, so that a late response to an earlier attempt is ignored. The
    /// request fails if the leader's release lacks one of the commands, or if too much output waits for the
    /// leader.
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

        // `tracking` says how this node learns the outcome if the response is lost. A read is simply
        // repeated. A write can be found in this node's own log, if the cluster version and the leader's
        // release put the number of the attempt into the entry. Otherwise the outcome stays unknown.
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
            // A batch without commands asks for the read index.
            None if batch.is_empty() && supported.is_some_and(|it| it.has(Rule::FollowerReads)) => {
                PeerMessage::ReadIndex(number, self.replica.term_for_question())
            }
            // A blocking command that will probably time out, so the leader may defer its log entry.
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
    /// needs no log entry, or cannot be taken now.
    ///
    /// If the message names a term, the sender will look for the request in its own log, so the request may
    /// only be appended in that term. `is_idle` marks a blocking command that will probably time out, and
    /// whose log entry this leader may therefore defer.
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
            // The request only cancels deferred commands, which never entered the log.
            self.output.replies.push(Reply { reply_to, response });
        } else if !request.batch.is_read_only() && self.silence.may_be_old(now.monotonic, from) {
            // The sender was silent for a while, so this write may be old, and its client may have left. If
            // not, the sender repeats the request.
            self.output.replies.push(Reply { reply_to, response: Response::NotLeader(request) });
        } else if self.shard_holds.holds_forwarded(self.replica.store(), &request.batch)
            || self.lacks_keys_for(&request.batch)
            || self.hold_for_subscribers(now.monotonic, &request.batch, peers)
        {
            // The request must wait: this shard may have been replaced or has no data, or a script needs
            // numbers of subscribers that are not reported yet. The sender repeats it after a pause.
            self.output.replies.push(Reply { reply_to, response: Response::NotLeader(request) });
        } else if self.leads() && self.rejects_write(&request) {
            // The disks are full. With a token of `ONCE`, an earlier attempt may still be in the log, so the
            // response is `Dropped`, which means that the outcome is unknown.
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

    /// Answers the writes that this node has forwarded, and whose log entries it has just executed itself,
    /// unless the leader's response has arrived before. So a client gets its reply even if that response is
    /// lost. `own_entries` has the number of the attempt and the replies (`values`) for each such entry.
    pub(crate) fn answer_from_log(&mut self, now: Instant) {
        let executed = Some(self.replica.status().applied);
        for OwnEntry { attempt, values, is_large, is_sealed } in self.replica.attempts.own_entries.drain(..) {
            match self.pending.forwarded.get(attempt) {
                // The entry had no effect, because one of its slots was sealed for a move to another shard.
                Some(_) if is_sealed => {
                    self.pending.repeat(now, attempt);
                    self.has_new_requests = true;
                }
                Some(attempt) => {
                    // Without values, nothing was executed, because the first reply would have been too
                    // large. Otherwise the values answer the first commands of the batch, or all.
                    let response = if values.is_empty() {
                        Response::LargeReply(attempt.batch.request.clone())
                    } else {
                        Response::to_first(values, &attempt.batch.request.batch)
                    };
                    self.pending.respond_after(now, attempt.request, response, executed);
                }
                // The request has ended already. Another thread frees large replies, which takes long.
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
