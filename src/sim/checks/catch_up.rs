//! Followers that are behind: the amount of data that they receive, and interrupted snapshot transfers.

use std::collections::{BTreeMap, BTreeSet};

use quorate_group::Notice;
use quorate_raft::{AppendOutcome, Entry, Envelope, Index, Message, NodeId, SnapshotId, Term, Transport};

use crate::environment::events::Event;
use crate::environment::wires::Path;
use crate::environment::world::World;
use crate::oracle::{Checked, fail};
use crate::runs::settings::{ELECTION_TIMEOUT, up_to};

/// Data that leaders have sent to followers.
#[derive(Default)]
pub(crate) struct Transfers {
    /// The last snapshot sent on each path, and whether the connection was lost since.
    snapshots: BTreeMap<Path, (SnapshotId, bool)>,
    /// Data sent in each leader's term since the faults have stopped.
    after_faults: BTreeMap<(Path, Term), Sent>,
    /// The paths to a process that has ended, until the sender connects again. Nothing arrives on them.
    broken: BTreeSet<Path>,
    /// Whether the next transfer of a snapshot must be interrupted after one of its chunks.
    is_interruption_due: bool,
    /// The latest term when the faults stopped. Acknowledgements to its leader may have been lost.
    pub(crate) last_faulty_term: Term,
}

/// The data that one leader has sent to one follower.
struct Sent {
    /// The two logs were equal up to this index when the leader began to send, as far as the leader could
    /// know.
    equal_to: Index,
    bytes: u64,
    /// The size of the largest message, in bytes.
    largest: u64,
    /// The last index and the size in bytes of each snapshot.
    snapshots: BTreeSet<(u64, u64)>,
}

/// The size of the entries or of the snapshot chunk in a message, in bytes.
fn payload_bytes(message: &Message) -> u64 {
    match message {
        Message::Append { entries, .. } => entries.iter().map(|entry| entry.size() as u64).sum(),
        Message::Snapshot { bytes, .. } => bytes.len() as u64,
        _ => 0,
    }
}

impl World {
    /// Records the data in a Raft message that a node sends, to check later that followers receive little
    /// more than they lack. Also interrupts the transfer of a snapshot if [`World::interrupt_snapshot`] has
    /// requested that.
    pub(crate) fn note_transfer(&mut self, path: Path, envelope: &Envelope) {
        let Some(process) = &self.machines[path.0].process else { return };
        // Without a connection, the message is dropped.
        if !process.node.peers.is_connected(envelope.to) {
            return;
        }
        let newest_snapshot = process.replica().status().snapshot;
        let matched = process.replica().matched(envelope.to);
        let bytes = payload_bytes(&envelope.message);
        if let Message::Snapshot { id, offset, .. } = &envelope.message {
            // Whether this snapshot was already being sent when the connection was lost.
            let is_resumed = self.transfers.snapshots.insert(path, (*id, false)) == Some((*id, true));
            let is_newest = newest_snapshot == id.last.index;
            self.sometimes.transfers_resumed += u64::from(is_resumed && *offset > 0);
            self.sometimes.transfers_outdated += u64::from(is_resumed && *offset > 0 && !is_newest);
            if *offset > 0 && !self.faults_stopped && std::mem::take(&mut self.transfers.is_interruption_due)
            {
                self.interrupt_transfer(path);
            }
        }
        if !self.faults_stopped || bytes == 0 {
            return;
        }
        let key = (path, envelope.term);
        // A follower that is halted or restarts for a repair lacks more than its log shows.
        let is_down = self.machines[path.1].process.is_none() || self.transfers.broken.contains(&path);
        if self.is_halted(path.1) || is_down {
            self.transfers.after_faults.remove(&key);
            return;
        }
        let is_faulty_term = envelope.term <= self.transfers.last_faulty_term;
        // If the leader was elected before the faults stopped, replies to it may have been lost. So it may
        // not know all entries that the follower has.
        let known = if is_faulty_term { matched.unwrap_or_default() } else { Index(u64::MAX) };
        let sent = self.transfers.after_faults.entry(key).or_insert_with(|| Sent {
            equal_to: self.oracle.last_equal_index(path.0, path.1).min(known),
            bytes: 0,
            largest: 0,
            snapshots: BTreeSet::new(),
        });
        sent.bytes += bytes;
        sent.largest = sent.largest.max(bytes);
        if let Message::Snapshot { id, .. } = &envelope.message {
            sent.snapshots.insert((id.last.index.0, id.bytes));
        }
    }

    /// Updates the counters for messages of the consensus core.
    pub(crate) fn note_message(&mut self, at: usize, to: usize, envelope: &Envelope) {
        self.note_idle_message(at, to);
        match &envelope.message {
            Message::PreVoteReply { granted: false, .. } => self.sometimes.pre_votes_refused += 1,
            Message::VoteReply { granted: false, .. } => self.sometimes.votes_refused += 1,
            Message::AppendReply { outcome: AppendOutcome::Mismatch { .. }, .. } => {
                self.sometimes.appends_refused += 1;
            }
            _ => {}
        }
    }

    /// Updates the counters for events of the connections between nodes.
    pub(crate) fn note_notice(&mut self, at: usize, notice: &Notice) {
        let path = |other: &NodeId| (at, usize::from(other.0));
        match notice {
            Notice::Connected { to, .. } => {
                self.transfers.broken.remove(&path(to));
                // The previous connection was lost, and with it any snapshot transfer in progress.
                if let Some((_, is_interrupted)) = self.transfers.snapshots.get_mut(&path(to)) {
                    *is_interrupted = true;
                }
            }
            Notice::LeaderDown { .. } => self.sometimes.leaders_forgotten += 1,
            Notice::Rejected { reason, .. } => {
                self.sometimes.connections_rejected += 1;
                self.note_rejection(at, reason);
            }
            Notice::RejectedBy { reason, .. } => self.note_rejection(at, reason),
            Notice::DiskLost => self.sometimes.lost_disks_noticed += 1,
            Notice::ConnectionOutdated { .. } => self.sometimes.connections_outlived += 1,
            _ => {}
        }
    }

    /// Isolates a node for so long that it may need a snapshot afterwards. The next transfer of a snapshot,
    /// to any node, is interrupted after one of its chunks.
    pub(crate) fn interrupt_snapshot(&mut self, at: usize) {
        let span = ELECTION_TIMEOUT.times(2) + up_to(&mut self.prng, ELECTION_TIMEOUT.times(8));
        for other in (0..self.machines.len()).filter(|other| *other != at) {
            for path in [(at, other), (other, at)] {
                self.network.cut.insert(path);
                self.enqueue(span, Event::RestorePath(path));
            }
        }
        self.transfers.is_interruption_due = true;
    }

    /// Interrupts a path for long enough that the leader needs a new connection and takes newer snapshots.
    fn interrupt_transfer(&mut self, path: Path) {
        self.coverage.note(crate::Fault::InterruptSnapshot);
        self.network.cut.insert(path);
        let span = ELECTION_TIMEOUT + up_to(&mut self.prng, ELECTION_TIMEOUT.times(6));
        self.enqueue(span, Event::RestorePath(path));
    }

    /// The process of a node has ended, which the other nodes notice later.
    pub(crate) fn note_broken_connections(&mut self, to: usize) {
        self.transfers.broken.extend((0..self.machines.len()).map(|from| (from, to)));
    }

    /// A node has formatted an empty disk. So it lacks all entries, also those that its lost disk had.
    pub(crate) fn note_empty_log(&mut self, at: usize) {
        let to_node = self.transfers.after_faults.iter_mut().filter(|(((_, to), _), _)| *to == at);
        to_node.for_each(|(_, sent)| sent.equal_to = Default::default());
    }

    /// L5: a follower whose log was shorter when the faults stopped has received at most twice the data that
    /// it lacked, and one more message. Not checked for datagrams, which a leader repeats if a reply is late.
    pub(crate) fn check_transferred_bytes(&self, majority: &[usize]) -> Checked {
        if self.settings.config.transport == Transport::Datagram {
            return Ok(());
        }
        for ((path, term), sent) in &self.transfers.after_faults {
            let entries = self.oracle.entries_after(sent.equal_to);
            let lacked = entries.map(Entry::size).sum::<usize>() as u64
                + sent.snapshots.iter().map(|(_, bytes)| bytes).sum::<u64>();
            // The entries of a leader outside the majority are replaced, so they are not in the final log.
            let is_checked = majority.contains(&path.0) && majority.contains(&path.1);
            if is_checked && sent.bytes > 2 * lacked + sent.largest {
                let (bytes, (from, to)) = (sent.bytes, path);
                return fail(
                    "L5",
                    format!(
                        "in {term:?}, node {from} sent {bytes} bytes to node {to}, which lacked only {lacked}"
                    ),
                );
            }
        }
        Ok(())
    }
}
