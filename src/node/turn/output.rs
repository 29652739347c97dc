//! The rest of a turn: messages for other nodes, the execution of commands, and replies.

use quorate_base::time::{Instant, Now, Span};
use quorate_store::UnsupportedVersion;

use crate::buffers::ConnectionKind;
use crate::pending::Outcome;
use crate::{Node, first_password, follower_reads, up_to_date};

/// After this time without a leader, a node may have been removed from the cluster without learning it. So it
/// disconnects its subscribers, and ends the waits of its blocked clients.
const CUT_OFF_AFTER: Span = Span::milliseconds(30_000);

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
            self.peers.end_turn(now.monotonic, &mut self.unsent);
        }
        has_messages
    }

    /// The second part of a turn: executes the commands that were committed.
    pub(super) fn apply(&mut self, now: Now) {
        self.group.apply(now, &mut self.storage);
    }

    /// Checks that this node supports the version of its cluster. If not, it must stop at once: it cannot
    /// execute the log.
    ///
    /// # Errors
    ///
    /// The text says which release the node needs.
    pub(super) fn check_version(&self) -> Result<(), UnsupportedVersion> {
        let active = self.group.replica.store().version_of_data();
        self.peers.identities.versions.supported.check("this node", active)
    }

    /// The last part of a turn: produces replies, messages and all other output.
    pub(super) fn deliver(&mut self, now: Now) {
        let active = self.group.replica.store().version_of_data();
        let has_new_version = std::mem::replace(&mut self.peers.identities.versions.active, active) != active;
        // The connections change before the messages of this turn are sent: new members need a connection,
        // and nodes that do not support the new version must be disconnected.
        if std::mem::take(&mut self.group.output.members_changed) || has_new_version {
            self.configure(now.monotonic);
        }
        let is_cut_off = self.check_cut_off(now.monotonic);
        self.group.deliver(now, &mut self.peers);
        if is_cut_off {
            self.group.blocked.give_up_all(&mut self.group.pending.outcomes);
        }
        // Before the first change of the users, the store denies nothing.
        if self.group.replica.store().users().revision() > 0 {
            self.note_denials(now);
        }
        for (client, index) in self.group.pending.read_at.drain(..) {
            self.clients.tracking.borrow_mut().set_read_at(client.0 as u64, index);
        }
        let mut outcomes = std::mem::take(&mut self.group.pending.outcomes);
        for (client, outcome) in outcomes.drain(..) {
            // The first two ids do not belong to clients: this node itself has sent these requests.
            if client == up_to_date::ASKING_CLIENT {
                self.up_to_date.handle_answer(&outcome);
            } else if client == follower_reads::READING_CLIENT {
                self.group.reads.set_answer(outcome);
            } else if client == first_password::RESETTING_CLIENT {
                let password = self.first_password.as_mut();
                self.notices.extend(password.and_then(|password| password.finish_reset(&outcome)));
            } else if client.kind() == ConnectionKind::Etcd {
                self.answer_etcd(now, client, &outcome);
            } else {
                self.reply_to_client(now, client, outcome);
            }
        }
        // The next request of an etcd call may have failed at once. The next turn delivers its outcome.
        outcomes.append(&mut self.group.pending.outcomes);
        self.group.pending.outcomes = outcomes;
        self.deliver_encoded(now);
        self.end_etcd_turn();
        // With a gap, some changed keys and published messages are unknown: this node has installed a
        // snapshot, or has restarted.
        let has_gap = std::mem::take(&mut self.group.output.has_message_gap);
        let has_stale_caches = std::mem::take(&mut self.group.has_stale_caches);
        self.deliver_invalidations(has_gap || has_stale_caches);
        self.deliver_messages(has_gap, is_cut_off);
        self.deliver_changes(now.monotonic, is_cut_off);
        self.measure_commit(now.monotonic);
        self.note_leader(now);
        self.notices.extend(self.clock_check.update(now.monotonic, self.wall_clocks(now)));
        self.answer_http(now);
        self.peers.end_turn(now.monotonic, &mut self.unsent);
        self.clients.end_turn(&mut self.actions, &mut self.unsent);
        // New identities of other nodes must be on disk before this turn's output is sent.
        if !self.peers.storing.is_empty() {
            self.storage.identities = Some(self.peers.identities.recorded().clone());
        }
    }

    /// Whether this node has known no leader for so long that it may have been removed without learning it.
    /// Its subscribers and watches would get nothing more, and its blocked clients no elements. Without a
    /// leader, returns `true` once every [`CUT_OFF_AFTER`].
    fn check_cut_off(&mut self, now: Instant) -> bool {
        if self.group.replica.status().leader.is_some() {
            self.leaders.leaderless_since = None;
            return false;
        }
        let since = self.leaders.leaderless_since.get_or_insert(now);
        let is_cut_off = *since + CUT_OFF_AFTER <= now;
        if is_cut_off {
            *since = now;
        }
        is_cut_off
    }

    /// Records the requests that were denied, for ACL LOG.
    fn note_denials(&mut self, now: Now) {
        let time = self.wall_clocks(now).time();
        for (client, outcome) in &self.group.pending.outcomes {
            if let Outcome::Done(replies) | Outcome::Partial(replies, _) = outcome
                && let Some(client) = self.clients.get_mut(*client)
            {
                client.note_denials(replies, &self.denials, time);
            }
        }
    }
}
