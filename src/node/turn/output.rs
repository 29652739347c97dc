//! The rest of a turn: messages for other nodes, the execution of commands, and replies.

use quorate_base::time::{Instant, Now};
use quorate_group::{Changes, ConnectionKind, Duty, End, Requester, are_members_checked};
use quorate_store::{UnsupportedVersion, Value};

use crate::Node;
use crate::isolation::CutOff;

impl Node {
    /// Sends the messages of the consensus core before this node executes commands, so that the other nodes
    /// can work at the same time. Returns whether messages were sent. If not, [`Node::deliver`] sends them
    /// later.
    pub(super) fn send_messages(&mut self, now: Now) -> bool {
        // Messages must wait in two cases: the members have changed, and `peers` does not know the new
        // members yet; or new identities of other nodes are not stored yet.
        let is_possible = !self.group.output.members_changed && self.peers.storing.is_empty();
        let has_messages = is_possible && !self.group.output.peers.is_empty();
        if has_messages {
            self.group.send_messages(&mut self.peers);
            self.peers.end_turn(now.monotonic, &mut self.shared.unsent);
        }
        has_messages
    }

    /// The second part of a turn: executes the commands that were committed.
    pub fn apply(&mut self, now: Now) {
        self.group.apply(now, &mut self.storage);
    }

    /// Checks that this node supports the version of its cluster. If not, it must stop at once: it cannot
    /// execute the log.
    ///
    /// # Errors
    ///
    /// The text says which release the node needs.
    pub fn check_version(&self) -> Result<(), UnsupportedVersion> {
        let active = self.group.store().version_of_data();
        self.peers.identities.versions.supported.check("this node", active)
    }

    /// The last part of a turn, after the committed entries were executed: puts the replies for clients and
    /// the messages for other nodes into the output buffers. Also does the checks that are due in every turn.
    pub(super) fn deliver(&mut self, now: Now) {
        self.group.begin_output(now.monotonic, &mut self.peers, &mut self.shared);
        self.check_health(now);

        // Clients should leave a node that has no leader. `is_cut_off` ends subscriptions and watches.
        // `has_given_up` comes later, and ends blocking commands such as BLPOP.
        let CutOff { is_cut_off, has_given_up } = self.check_isolation(now.monotonic);

        // The group sends its messages, including those about the read leases of followers.
        self.group.deliver(now, &mut self.peers);
        self.group.maintain_leases(now.monotonic, &mut self.peers, &mut self.shared);

        if has_given_up {
            // This node has had no leader for long, so its blocked clients should try another one.
            self.group.pending.give_up_blocked();
        }

        // A node that has just started becomes ready when it has caught up.
        self.check_start(now.monotonic);
        if self.shutdown.is_some() {
            // Blocking commands end in every turn of a shutdown, because some were still on their way to the
            // log when it began. Time spent waiting for long commands extends the shutdown's deadline.
            self.group.pending.unblock_all(End::Shutdown);
            self.postpone_shutdown();
        }

        // Clients get their replies, and then the published messages and the changes of watched or cached
        // keys.
        self.deliver_outcomes(now);
        self.deliver_changes(now, is_cut_off);

        self.note_leader(now);
        self.group.end_turn(now.monotonic, &mut self.peers, &self.shared);
        self.report_state(now);

        // These calls list the connections that have output to send, so nothing may add output after them.
        self.peers.end_turn(now.monotonic, &mut self.shared.unsent);
        let (ports, mut cluster) = self.parts();
        quorate_redis::prepare_output(&mut ports.redis, &mut cluster);

        // New identities of other nodes must be on disk before this turn's output is sent.
        if !self.peers.storing.is_empty() {
            self.storage.identities = Some(self.peers.identities.recorded().clone());
        }
    }

    /// After the output was sent, accounts for the memory of the Redis clients, and closes finished ones.
    pub(super) fn end_turn(&mut self) {
        let (ports, mut cluster) = self.parts();
        ports.redis.end_turn(&mut cluster);
    }

    /// Records whether this node is without a leader, and returns what has to end because of that.
    fn check_isolation(&mut self, now: Instant) -> CutOff {
        let has_leader = self.group.reachable_leader(&self.peers).is_some_and(|it| self.group.is_serving(it));
        let cut_off = self.isolation.turn(now, has_leader);

        self.shared.cut_off_since = self.isolation.cut_off_since(now);
        self.group.is_cut_off = self.shared.cut_off_since.is_some();
        cut_off
    }

    /// Passes what the entries of this turn have changed to subscribers, watchers and caches.
    fn deliver_changes(&mut self, now: Now, is_cut_off: bool) {
        let is_cut_off = is_cut_off || !self.may(Duty::Execute);
        let output = &mut self.group.output;
        let changes = Changes {
            messages: std::mem::take(&mut output.messages),
            outdated: std::mem::take(&mut output.outdated),
            has_gap: std::mem::take(&mut output.has_message_gap),
            has_stale_caches: std::mem::take(&mut self.group.has_stale_caches),
            is_cut_off,
            announced_moves: self.ports.shards.announced_moves(),
        };

        self.for_each_port(|port, cluster| port.deliver_changes(now, &changes, cluster));
        let (ports, cluster) = self.parts();
        ports.shards.deliver_changes(&changes, &cluster);
    }

    /// Answers the requests at the HTTP port, and warns of a wrong clock.
    fn report_state(&mut self, now: Now) {
        if self.ports.monitor.has_request() {
            self.for_each_port(|port, cluster| port.publish_counts(now.monotonic, cluster));
        }

        let (ports, mut cluster) = self.parts();
        let clocks = cluster.wall_clocks(now);
        ports.monitor.answer(now, &mut cluster);
        self.shared.notices.extend(self.clock_check.update(now.monotonic, clocks));
    }

    /// Checks memory, disks, data and members, and records the results for INFO.
    fn check_health(&mut self, now: Now) {
        let Node { group, peers, shared, .. } = self;
        let mut statistics = shared.clients.statistics.borrow_mut();

        // A limit never lags behind the data, so these have no trigger.
        group.check_capacity(now.monotonic, shared.process.info, &mut shared.notices);
        group.check_disk(now.monotonic, peers, &mut shared.notices);
        group.report_refusals(now.monotonic, &mut statistics);

        group.check_integrity(now, peers, &mut shared.notices);
        statistics.files = group.report_repairs(now.monotonic, peers, &mut shared.notices);
        statistics.stalled_disks = group.report_stalled_disks(now.monotonic, peers);

        if are_members_checked(group) {
            statistics.members = group.member_health(peers);
        }
    }

    /// Adds the cause to the refusals among these replies. The Redis port counts its errors itself.
    fn note_refusals(&self, requester: Requester, replies: &mut [Value]) {
        for reply in replies {
            let Value::Error(error) = reply else { continue };
            self.group.explain_refusal(error);
            if requester.client().is_some_and(|client| client.kind() == ConnectionKind::Etcd) {
                self.shared.clients.statistics.borrow_mut().refusals.record(error);
            }
        }
    }

    /// Passes the outcome of each request that has ended in this turn to its requester: a client at one of
    /// the ports, another shard, or a part of this node.
    fn deliver_outcomes(&mut self, now: Now) {
        // CLIENT TRACKING must know the last log entry that a read has seen, before the reply is written.
        for (requester, index) in self.group.pending.read_at.drain(..) {
            if let Some(client) = requester.client() {
                self.ports.redis.set_read_at(client, index);
            }
        }

        // A change that was submitted as if there were no shards gets an error if the cluster has some. Then
        // the requests that other shards have answered are added.
        self.group.check_unshared_changes();
        let mut outcomes = std::mem::take(&mut self.group.pending.outcomes);
        for (client, outcome) in self.ports.shards.take_outcomes() {
            outcomes.push((Requester::Client(client), outcome));
        }

        for (requester, mut outcome) in outcomes.drain(..) {
            // Errors that refuse a request get their cause added.
            if let Some(replies) = outcome.values_mut() {
                self.note_refusals(requester, replies);
            }
            match requester {
                // The request came from another shard.
                Requester::Client(id) if id.kind() == ConnectionKind::Peer => {
                    self.ports.shards.answer(id, outcome);
                }
                // A client of the HTTP port has waited for this request.
                Requester::Client(id) if id.kind() == ConnectionKind::Http => {
                    self.ports.monitor.end_wait(id, &outcome);
                }
                Requester::Client(client) => {
                    let (ports, mut cluster) = self.parts();

                    // After a change of users, functions or settings, `intercept` keeps the reply until the
                    // other shards have the change.
                    if let Some(outcome) = ports.shards.intercept(client, outcome)
                        && let Some(port) = ports.of_client(client)
                    {
                        port.answer(now, client, outcome, &mut cluster);
                    }
                }
                // The remaining requests are those of the node itself; see `Requester`.
                Requester::SubscriberReport => {
                    let (ports, mut cluster) = self.parts();
                    ports.redis.end_subscriber_report(now.monotonic, &outcome, &mut cluster);
                }
                Requester::Nobody => {}
                Requester::Declaration => self.shared.notices.extend(self.declaration.finish(outcome)),
                Requester::FollowerReads(number) => self.group.reads.set_answer(number, outcome),
                Requester::Save => self.save_barrier.end(&outcome),
                Requester::CacheCheck => self.ports.redis.up_to_date.handle_answer(&outcome),
            }
        }

        // A port may have submitted a request that has failed at once. The next turn delivers its outcome.
        outcomes.append(&mut self.group.pending.outcomes);
        self.group.pending.outcomes = outcomes;
        self.for_each_port(|port, cluster| port.end_answers(now, cluster));
    }
}
