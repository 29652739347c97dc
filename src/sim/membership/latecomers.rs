//! Nodes that get the log late: a new node at the end of a run, and those that get a skipped entry.
//!
//! An entry can fail for a reason that later nodes do not share, such as too little memory. So once it
//! is skipped, it would succeed on them, and their digests show whether they have executed it (S23).

use std::collections::BTreeMap;

use quorate_base::time::Span;
use quorate_commands::{Batch, Update};
use quorate_group::test_faults::HARMLESS_ENTRIES;
use quorate_raft::{Envelope, Index, Message, Payload, Term};
use quorate_replica::skipped_by;
use quorate_store::ClusterTime;

use crate::environment::world::World;
use crate::oracle::Checked;
use crate::runs::settings::ELECTION_TIMEOUT;

/// The time in which a new member must reach the state of the others.
const CATCH_UP_TIME: Span = ELECTION_TIMEOUT.times(400);

/// For each incarnation of a node, the last entry that it has had or was sent.
type LastEntries = BTreeMap<u64, Index>;

/// The skipped entries, and which nodes have had them.
#[derive(Default)]
pub(crate) struct Latecomers {
    last_entries: LastEntries,
    pub(crate) skipped: Vec<SkippedEntry>,
    /// The committed entries up to this one were searched for `_skip`.
    searched: u64,
}

/// An entry whose `_skip` is committed.
pub(crate) struct SkippedEntry {
    index: Index,
    content: (ClusterTime, Batch),
    /// The term of `_skip`. Earlier leaders do not know of it.
    term: Term,
    /// What the nodes have got before, or from such leaders.
    last_entries: LastEntries,
}

impl World {
    /// At the end of a run with changing members, replaces a healthy one by an empty node. It must
    /// reach the same state from whatever the faults have left in the logs and snapshots.
    pub(crate) fn replace_any_member(&mut self) -> Checked {
        let is_healthy =
            |at: &usize| self.machines[*at].process.is_some() && !self.lifecycle.disconnected.contains(at);
        let healthy: Vec<usize> = (0..self.machines.len()).filter(is_healthy).collect();
        let at = self.prng.pick(&self.members_among(&healthy));
        if !self.settings.changes_members()
            || self.settings.tested_bug.is_some()
            || !self.may_lose_directory(at)
        {
            return Ok(());
        }
        self.trace_line(|| format!("-- an empty node replaces node {at}"));
        self.machines[at].snapshots_after_faults = 0;
        if self.settings.has_auto_membership() {
            self.wipe(at)?;
        } else {
            self.replace_member(at)?;
        }
        let has_majority = self.await_voters()?;
        let end = self.now + CATCH_UP_TIME;
        while has_majority && !self.is_recovered(&[at]) {
            if !self.step(end)? {
                return self.recovery_violation(&[at]);
            }
        }
        Ok(())
    }

    fn incarnation_of(&self, at: usize) -> u64 {
        self.machines[at].data.settings.identity.incarnation.0
    }

    /// Called for each message of the consensus core.
    pub(crate) fn note_sent_entries(&mut self, to: usize, envelope: &Envelope) {
        if let Message::Append { previous, entries, .. } = &envelope.message
            && !entries.is_empty()
            && self.has_broken_commands()
        {
            self.note_last_entry(to, Index(previous.index.0 + entries.len() as u64), envelope.term);
        }
    }

    fn note_last_entry(&mut self, at: usize, last: Index, term: Term) {
        let incarnation = self.incarnation_of(at);
        let Latecomers { last_entries, skipped, .. } = &mut self.latecomers;
        let unknown = skipped.iter_mut().filter(|it| term < it.term).map(|it| &mut it.last_entries);
        for entries in unknown.chain([last_entries]) {
            let known = entries.entry(incarnation).or_default();
            *known = last.max(*known);
        }
    }

    /// Runs the turn of a node, in which the entries that were skipped before it got them would succeed.
    pub(crate) fn with_harmless_entries<T>(&mut self, at: usize, turn: impl FnOnce(&mut World) -> T) -> T {
        if !self.has_broken_commands() {
            return turn(self);
        }
        self.find_skipped_entries();
        let incarnation = self.incarnation_of(at);
        let is_late =
            |it: &&SkippedEntry| it.last_entries.get(&incarnation).is_none_or(|last| *last < it.index);
        HARMLESS_ENTRIES
            .set(self.latecomers.skipped.iter().filter(is_late).map(|it| it.content.clone()).collect());
        let result = turn(self);
        HARMLESS_ENTRIES.take();
        if let Some(status) = self.machines[at].process.as_ref().map(|it| it.replica().status()) {
            self.note_last_entry(at, status.last.index, status.term);
        }
        result
    }

    fn find_skipped_entries(&mut self) {
        let Latecomers { last_entries, skipped, searched } = &mut self.latecomers;
        let new = std::mem::replace(searched, self.oracle.committed()) + 1..=self.oracle.committed();
        for skip in new.filter_map(|index| self.oracle.committed_entry(Index(index))) {
            if let Some(index) = skipped_by(skip)
                && let Some(Payload::Command(bytes)) =
                    self.oracle.committed_entry(index).map(|it| &it.payload)
            {
                let update = Update::decode(bytes).expect("a leader encoded it");
                let content = (update.stamp, Batch::from(update.commands));
                skipped.push(SkippedEntry {
                    index,
                    content,
                    term: skip.term,
                    last_entries: last_entries.clone(),
                });
            }
        }
    }
}
