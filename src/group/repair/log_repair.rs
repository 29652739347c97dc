//! Copies log entries between nodes that have no leader, because their logs are damaged (R38).
//!
//! A node that lacks entries asks all nodes, itself included, once per heartbeat interval. After a useful
//! reply, it asks the same node again as soon as the entries are on its disk. A node with an intact log asks,
//! too, while a damaged node would not vote for it: it may be the only one with a usable snapshot.

use std::collections::BTreeSet;

use quorate_base::time::Instant;
use quorate_commands::FileHealth;
use quorate_raft::{Index, LogFragment, NodeId, Position};
use quorate_storage::wal::DamageAtStart;
use quorate_store::Rule;

use crate::peers::{PeerMessage, Peers};
use crate::workers::LogRequest;
use crate::{Group, Notice, RepairMessage};

/// After this many election timeouts without a leader or new entries, the operator is told.
const FIRST_WARNING: u64 = 5;

/// The warning is repeated after this many election timeouts.
const NEXT_WARNING: u64 = 300;

/// The requests of a node for entries, and its replies.
#[derive(Debug, Default)]
pub(crate) struct LogRepair {
    /// The nodes to ask.
    pub(crate) peers: Vec<NodeId>,
    /// The lost end at the start of this process. Unlike that of the replica, it remains after the repair.
    pub(crate) former_end: Position,
    /// How far the log must reach, after another node has reported that it lacks acknowledged entries (R41).
    reported_end: Option<Position>,
    /// Whether the log of this node lacked entries in the last turn.
    was_incomplete: bool,
    /// The highest lost end of another node, and until when it counts.
    needed_by_others: Option<(Position, Instant)>,
    next_request: Instant,
    next_warning: Instant,
    /// The node whose reply has extended the log.
    source: Option<NodeId>,
    /// The nodes for which the log worker reads.
    reading: BTreeSet<NodeId>,
    outbox: Vec<(NodeId, RepairMessage)>,
}

impl Group {
    /// Starts the checks of the files, and the repair of the log if it needs one. Must be called before the
    /// first turn. From then on, the caller must execute [`Group::log_requests`].
    pub fn protect_files(&mut self, now: Instant, damage: DamageAtStart) {
        let election_timeout = self.integrity.election_timeout;
        self.replica.set_lost_end(damage.lost_end);
        self.log_repair.former_end = damage.lost_end.unwrap_or_default();
        self.log_repair.was_incomplete = damage.lost_end.is_some();
        self.log_repair.next_warning = now + election_timeout.times(FIRST_WARNING);
        self.file_checks.start(now, election_timeout, damage.is_found);
    }

    /// Whether the log lacks entries that it once had.
    pub fn lacks_entries(&self) -> bool {
        self.needed_end().is_some()
    }

    fn needed_end(&self) -> Option<Position> {
        self.replica
            .lost_end()
            .or(self.log_repair.reported_end.filter(|end| self.replica.status().last < *end))
    }

    /// Counts the log as damaged until it has reached `end`.
    pub(crate) fn record_older_copy(&mut self, now: Instant, end: Position) {
        let repair = &mut self.log_repair;
        repair.reported_end = Some(end);
        repair.former_end = repair.former_end.max(end);
        repair.next_warning = now + self.integrity.election_timeout.times(FIRST_WARNING);
        repair.was_incomplete = true;
        self.file_checks.note_damage(Notice::OlderCopy { last: self.replica.status().last.index });
    }

    /// Whether this node asks for entries.
    fn wants_entries(&self) -> bool {
        let status = self.replica.status();
        let others = self.log_repair.needed_by_others;
        status.leader.is_none()
            && (self.replica.lost_end().is_some() || others.is_some_and(|(end, _)| status.last < end))
    }

    /// When [`Group::request_entries`] has to be called next.
    pub(crate) fn repair_deadline(&self) -> Option<Instant> {
        self.wants_entries().then_some(self.log_repair.next_request)
    }

    /// Asks other nodes for log entries while there is no leader to send them (R38). This node asks if damage
    /// has cut off the end of its log, or if a damaged node would not vote for a log as short as this one. It
    /// asks all nodes once in a heartbeat interval, and in between the node whose last reply has extended the
    /// log (`source`).
    pub(crate) fn request_entries(&mut self, now: Instant) {
        // The need of a damaged node expires unless that node repeats its requests.
        self.log_repair.needed_by_others.take_if(|(_, until)| *until <= now);
        if !self.wants_entries() {
            return;
        }

        let is_due = self.log_repair.next_request <= now;
        if is_due {
            self.log_repair.next_request = now + self.integrity.heartbeat;
        }

        // Received entries must not collect in memory. So wait until the earlier ones are on the disk, and,
        // if the log in memory is full, until the committed ones are executed.
        let status = self.replica.status();
        let is_writing = status.durable < status.last.index;
        let has_backlog = status.applied < status.commit;
        if is_writing || has_backlog && self.replica.is_log_full() {
            return;
        }

        // This node asks itself, too, because its old log files may still have some of the entries.
        let source = self.log_repair.source.take();
        let nodes = if is_due {
            self.log_repair.peers.iter().copied().chain([self.id()]).collect()
        } else {
            Vec::from_iter(source)
        };
        for node in nodes {
            // The request says what this log has, and where it ended before the damage.
            let request = RepairMessage::Request(self.replica.log_outline(), self.replica.lost_end());
            self.send_repair(now, node, request);
        }
    }

    fn send_repair(&mut self, now: Instant, to: NodeId, message: RepairMessage) {
        if to == self.id() {
            self.receive_repair(now, to, message);
        } else {
            self.log_repair.outbox.push((to, message));
        }
    }

    /// Handles a message with which nodes repair damaged logs while they have no leader (R38): a request for
    /// log entries, or the reply with a fragment of the log. The sender `from` can also be this node, which
    /// searches its own old log files.
    pub(crate) fn receive_repair(&mut self, now: Instant, from: NodeId, message: RepairMessage) {
        let election_timeout = self.integrity.election_timeout;
        let own_id = self.id();
        match message {
            // `outline` says what the sender's log has, and `lost_end` where it ended before the damage. The
            // sender votes only for a log that reaches that end. So for an election timeout, this node asks
            // for the entries up to there, too.
            RepairMessage::Request(outline, lost_end) => {
                let repair = &mut self.log_repair;
                let needed = lost_end.map(|end| (end, now + election_timeout));
                repair.needed_by_others = repair.needed_by_others.max(needed);

                // This node must ask the sender, too, but may not know it as a member: this log may end
                // before the entry that added the sender.
                if needed.is_some() && from != own_id && !repair.peers.contains(&from) {
                    repair.peers.push(from);
                }

                // If there is a leader, the leader sends the entries. Otherwise the log worker reads the
                // reply from the disk, with at most one read at a time for each node (`reading`).
                if self.replica.status().leader.is_none() && repair.reading.insert(from) {
                    self.log_requests.push_back(LogRequest::ReadFragment(from, outline));
                }
            }
            RepairMessage::Reply(fragment) => {
                // A node whose reply has extended the log is asked again first. The progress also postpones
                // the warning about missing entries.
                if self.wants_entries() && self.replica.add_fragment(now, fragment) {
                    self.log_repair.source = Some(from);
                    self.log_repair.next_warning = now + election_timeout.times(FIRST_WARNING);
                }
            }
        }
    }

    /// Handles the entries that the log worker has read for a node.
    pub(crate) fn fragment_read(&mut self, now: Instant, to: NodeId, fragment: Option<LogFragment>) {
        self.log_repair.reading.remove(&to);
        if let Some(mut fragment) = fragment {
            let last = Index(fragment.previous.index.0 + fragment.entries.len() as u64);
            fragment.commit = self.replica.health.skips.commit_for(last, fragment.commit);
            self.send_repair(now, to, RepairMessage::Reply(fragment));
        }
    }

    /// Sends the requests and replies of this turn with which nodes repair damaged logs (R38). Tells the
    /// operator when the log of this node is complete again, or has lacked entries for a long time. Returns
    /// the state of this node's files.
    pub fn report_repairs(
        &mut self,
        now: Instant,
        peers: &mut Peers,
        notices: &mut Vec<Notice>,
    ) -> FileHealth {
        // The entry that a damaged log, or an older copy, has to reach again; `None` if the log is complete.
        let needed_end = self.needed_end();
        let repair = &mut self.log_repair;
        for (to, message) in repair.outbox.drain(..) {
            peers.send_if_supported(to, Rule::LogRepair, &PeerMessage::Repair(message));
        }

        // If damage had cut off the log (`lost_end`), this node has kept the records of former members, and
        // has connected to all nodes in its settings. `members_changed` makes it apply the membership again,
        // which ends that. A log that was only an older copy (R41) has caused neither.
        let is_repaired = repair.was_incomplete && needed_end.is_none();
        repair.was_incomplete = needed_end.is_some();
        if is_repaired {
            notices.push(Notice::LogRepaired);
            self.output.members_changed = true;
        }

        // A leader sends the missing entries by itself, so the warning is only due after a time without one.
        if let Some(end) = needed_end {
            let status = self.replica.status();
            let election_timeout = self.integrity.election_timeout;
            if status.leader.is_some() {
                repair.next_warning = now + election_timeout.times(FIRST_WARNING);
            } else if repair.next_warning <= now {
                repair.next_warning = now + election_timeout.times(NEXT_WARNING);
                notices.push(Notice::EntriesMissing { first: status.last.index.next(), last: end.index });
            }
        }

        FileHealth { lacks_entries: needed_end.is_some(), ..self.file_checks.report(notices) }
    }
}
