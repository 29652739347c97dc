//! The oracle: a simple model of the whole cluster, which checks every step of the nodes.
//!
//! The oracle sees everything that happens in the simulation, and the nodes never use it. It records:
//!
//! * which node was elected in which term, and all votes
//! * every log entry that any leader has created, with a hash of the log up to this entry
//! * the log of each node in memory and on disk
//! * the committed entries and the resulting state of the store (`model.rs`)
//! * the configurations in the log (`members.rs`) and the timestamps of commands (`elapsed.rs`)
//! * the requests and replies of all clients
//!
//! Each check names the invariants that it verifies; [`INVARIANTS`] describes them. Since a hash represents a
//! whole log, the cost of a check does not depend on the length of the run.

mod blocked;
mod collections;
mod damage;
mod directories;
mod elapsed;
mod fields;
mod generated;
mod members;
mod model;
mod scripts;
mod streams;
mod view;
mod violation;

use std::collections::{BTreeMap, BTreeSet};

pub(super) use directories::DirectoryRecord;
pub(super) use elapsed::StampInterval;
use elapsed::TimestampCheck;
pub(super) use generated::GeneratedReplies;
use members::Configurations;
use model::ReferenceModel;
pub(super) use model::is_denial_text;
use quorate_base::time::{Instant, Span};
use quorate_commands::{Batch, Update};
use quorate_raft::{
    AppendOutcome, Entry, Envelope, HardState, Index, LogAppend, LogWrite, Membership, Message, NodeId,
    Payload, Position, Recovered, SnapshotId, SnapshotOutcome, Status, Term, WriteAck,
};
use quorate_store::{ClusterTime, ClusterVersion, Store, Value};
pub(super) use scripts::{ScriptUsage, memory_of_last_script};
use view::{Link, LogView, PendingWrite};
pub(super) use violation::{Checked, fail};
pub use violation::{INVARIANTS, Violation};

use crate::bugs::bug::Bug;
use crate::reports::trace::{mix, mix_bytes};
use crate::runs::settings::Settings;

/// The oracle's state for one node.
#[derive(Default)]
struct NodeRecord {
    /// The log as the node has passed it to the log worker.
    log: LogView,
    /// The log that a restart would find after a power failure.
    disk: LogView,
    /// The log before it was damaged, as long as `disk` is less up to date.
    lost: Option<LogView>,
    /// With an older copy of the directory: the committed entry of which this process was told.
    witnessed_commit: Position,
    /// The logs of directories that the machine has lost while they were members.
    unmounted: Vec<LogView>,
    /// Writes that are in `log`, but not in `disk` yet.
    pending: Vec<PendingWrite>,
    /// The newest durable snapshot.
    snapshot: Option<SnapshotId>,
    /// The status after the last turn; `None` while the node is down.
    status: Option<Status>,
    /// The last entry that the node had executed at the end of its last turn; `None` before the first one.
    applied: Option<Index>,
    /// The configuration after the last turn.
    membership: Membership,
    /// The end of the log when the node was elected. `None` if the node is not the leader.
    leads_since: Option<Position>,
    /// The term of the latest leader whose cluster time the node has received since its start. `None` if it
    /// has received none.
    clock_term: Option<Term>,
}

/// A vote that a node has sent.
struct Vote {
    candidate: NodeId,
    /// The term of the latest leader whose cluster time the voter knew. If it sent the vote again, the lowest
    /// of these terms.
    clock_term: Option<Term>,
}

/// A committed entry.
#[derive(Clone, Copy)]
struct Committed {
    /// The term of the entry, and the hash of the log up to it.
    link: Link,
    /// The term of the leader that committed the entry first.
    commit_term: Term,
}

/// An entry that a leader has created.
struct Written {
    /// The hash of the leader's log up to and including the entry.
    hash: u64,
    entry: Entry,
    /// The interval in which the entry got its timestamp.
    stamped: StampInterval,
}

pub(super) struct Oracle {
    nodes: Vec<NodeRecord>,
    /// The leader of each term: its machine and the number of its process.
    elected: BTreeMap<Term, (usize, u64)>,
    /// The vote of each machine in each term.
    votes: BTreeMap<(usize, Term), Vote>,
    /// The last entry of each candidate in each term.
    candidates: BTreeMap<(NodeId, Term), Position>,
    /// All entries that any leader has ever created.
    chain: BTreeMap<(Index, Term), Written>,
    /// All committed entries. The first one has the index 1.
    committed: Vec<Committed>,
    /// The newest state that any client has seen. `model.rs` defines the numbers of states.
    newest_seen: u64,
    /// The newest state that each client has seen.
    client_states: BTreeMap<usize, u64>,
    members: Configurations,
    model: ReferenceModel,
    elapsed: TimestampCheck,
}

/// The results of one turn of a node's event loop.
pub(super) struct Turn<'a> {
    pub(super) at: usize,
    pub(super) id: NodeId,
    pub(super) process_number: u64,
    pub(super) status: Status,
    pub(super) membership: &'a Membership,
    pub(super) write: Option<&'a LogWrite>,
    /// The interval in which the node's commands got their timestamps.
    pub(super) stamped: StampInterval,
    /// The term of the leader from which the node has its cluster time, as in the node's messages. `None` if
    /// the node does not know cluster time.
    pub(super) clock_term: Option<Term>,
}

/// Events in a turn, for the coverage counters.
#[derive(Clone, Copy, Default)]
pub(super) struct TurnEvents {
    pub(super) was_elected: bool,
    pub(super) was_truncated: bool,
    pub(super) was_truncated_during_write: bool,
    pub(super) committed_before_own_disk: bool,
    pub(super) stepped_down: bool,
    pub(super) was_joint: bool,
    pub(super) is_joint: bool,
    pub(super) membership_truncated: bool,
    pub(super) was_removed: bool,
}

/// The machine number in `elected` for a leader whose disk was replaced later.
const REPLACED: usize = usize::MAX;

impl Oracle {
    pub(super) fn new(settings: &Settings, bug: Option<Bug>) -> Oracle {
        let Settings { nodes, config, rates, .. } = settings;
        Oracle {
            members: Configurations::new(Membership::of_voters(&config.voters)),
            nodes: (0..*nodes).map(|_| NodeRecord::default()).collect(),
            elected: BTreeMap::new(),
            votes: BTreeMap::new(),
            candidates: BTreeMap::new(),
            chain: BTreeMap::new(),
            committed: Vec::new(),
            newest_seen: 0,
            client_states: BTreeMap::new(),
            model: ReferenceModel::new(settings, bug),
            elapsed: TimestampCheck::new(rates),
        }
    }

    /// Whether nothing can expire early: cluster time has never advanced faster than true time. Only then can
    /// the clients of the etcd port rely on the duration of their leases (E1).
    pub(super) fn is_cluster_time_exact(&self) -> bool {
        self.elapsed.is_exact()
    }

    /// Whether a timestamp may have had no limits, because wall clocks were wrong.
    pub(super) fn has_used_wrong_clocks(&self) -> bool {
        self.elapsed.has_used_wrong_clocks()
    }

    /// The checker of generated requests, and the store after all committed entries.
    pub(super) fn generated(&mut self) -> (&mut GeneratedReplies, &Store) {
        (&mut self.model.generated, &self.model.store)
    }

    /// The names of the commands that have succeeded in a committed entry.
    pub(super) fn successful_commands(&self) -> &BTreeSet<&'static str> {
        &self.model.successful_commands
    }

    /// The last entry that a node has passed to its log worker.
    pub(super) fn last_written(&self, at: usize) -> Index {
        self.nodes[at].log.last().index
    }

    /// The number of committed entries.
    pub(super) fn committed(&self) -> u64 {
        self.committed.len() as u64
    }

    /// The right digest after this entry, if it is committed.
    pub(super) fn digest_at(&self, index: Index) -> Option<u64> {
        self.model.digest(index.0)
    }

    /// The commands of the committed entry at this index, and when they got their timestamp. `None` if it has
    /// none, or if no node can execute them.
    pub(super) fn committed_update(&self, index: u64) -> Option<(Update<'_>, StampInterval)> {
        let term = self.committed_at(Index(index))?.link.term;
        let Written { entry, stamped, .. } = &self.chain[&(Index(index), term)];
        let Payload::Command(bytes) = &entry.payload else { return None };
        let update = Update::decode(bytes).expect("a leader encoded it");
        (!model::has_key_prefix(entry, b"test:panic:all")).then_some((update, *stamped))
    }

    /// The content of the committed entry at this index.
    pub(super) fn committed_entry(&self, index: Index) -> Option<&Entry> {
        Some(&self.chain.get(&(index, self.committed_at(index)?.link.term))?.entry)
    }

    pub(super) fn last_committed_term(&self) -> Option<Term> {
        self.committed.last().map(|last| last.link.term)
    }

    /// The requests and evictions that were executed since the last call, with their replies.
    pub(super) fn take_executed(&mut self) -> Vec<(Batch, Value)> {
        std::mem::take(&mut self.model.executed)
    }

    /// For an injected bug: demands of this version what only later ones guarantee.
    pub(super) fn expect_whole_transactions_in(&mut self, version: ClusterVersion) {
        self.model.latest_version = Some(version);
    }

    /// The committed entry at this index.
    fn committed_at(&self, index: Index) -> Option<Committed> {
        self.committed.get(usize::try_from(index.0.checked_sub(1)?).ok()?).copied()
    }

    /// Checks the results of a turn. Must be called before any of them takes effect.
    pub(super) fn check_turn(&mut self, turn: &Turn<'_>) -> Result<TurnEvents, Violation> {
        let Turn { at, id, .. } = turn;
        let before = self.nodes[*at].status.unwrap_or_default();
        // The core has just passed committed entries to the replica, and counts them already as applied. For
        // those that were really applied, see `check_applied`.
        let applied = before.applied.max(turn.status.snapshot);
        let status = &Status { applied, ..turn.status };
        let mut events = TurnEvents::default();
        if let Some(write) = turn.write {
            events.was_truncated = self.check_write(turn, write)?;
            events.was_truncated_during_write = events.was_truncated && self.nodes[*at].pending.len() > 1;
        }
        check_monotonic(*id, &before, status)?;
        check_order(*id, status)?;
        if self.nodes[*at].log.last() != status.last {
            return fail(
                "S12",
                format!("the log of {id:?} was not completely passed to the log worker: {status:?}"),
            );
        }
        let leads = status.leader == Some(*id);
        events.was_elected = leads && before.leader != Some(*id);
        events.stepped_down = !leads && before.leader == Some(*id);
        self.nodes[*at].status = Some(*status);
        if events.was_elected {
            self.nodes[*at].leads_since = Some(status.last);
        } else if !leads {
            self.nodes[*at].leads_since = None;
        }
        if events.was_elected && !self.can_learn_cluster_time(turn, before.last.term) {
            self.elapsed.cluster_time_lost(turn.stamped.until);
        }
        self.note_cluster_time(turn);
        if leads {
            self.check_leader(status.term, *at, *id, turn.process_number)?;
            events.committed_before_own_disk =
                status.commit > before.commit && status.durable < status.commit;
            self.check_commit(*at, *id, status, turn.write)?;
        } else if self.is_on_both_disks(*at, status) {
            self.check_commit(*at, *id, status, None)?;
        }
        self.check_follower_commit(*at, *id, status.commit)?;
        self.check_membership(turn, &mut events)?;
        Ok(events)
    }

    /// S13: whether the entry at the commit index of a follower is on its own disk and on that of its leader.
    fn is_on_both_disks(&self, at: usize, status: &Status) -> bool {
        status.leader.zip(self.nodes[at].log.hash_at(status.commit)).is_some_and(|(leader, hash)| {
            [at, usize::from(leader.0)].iter().all(|node| self.nodes[*node].has_stored(status.commit, hash))
        })
    }

    /// S11, S12, S23, S27: checks the store of a node after it has executed committed entries. Returns their
    /// size in bytes. `scripts` is what their scripts have used, if nothing else has used the interpreter.
    pub(super) fn check_applied(
        &mut self,
        at: usize,
        id: NodeId,
        status: &Status,
        digest: u64,
        scripts: Option<ScriptUsage>,
    ) -> Result<usize, Violation> {
        let before = self.nodes[at].status.replace(*status).unwrap_or_default();
        // At its start, a node executes some entries that the oracle does not see.
        let applied_before = self.nodes[at].applied.replace(status.applied);
        check_monotonic(id, &before, status)?;
        check_order(id, status)?;
        match self.model.digest(status.applied.0) {
            Some(expected) if expected == digest => {
                if let Some((scripts, applied_before)) = scripts.zip(applied_before)
                    && (status.snapshot..status.applied).contains(&applied_before)
                {
                    self.model.check_script_usage(applied_before.0 + 1..=status.applied.0, scripts)?;
                }
                let applied = before.applied.0 + 1..=status.applied.0;
                Ok(applied.map(|index| self.size_of_committed(Index(index))).sum())
            }
            _ => {
                let text = format!("the store of {id:?} is wrong after entry {:?}", status.applied);
                fail("S23", text)
            }
        }
    }

    fn size_of_committed(&self, index: Index) -> usize {
        let term = self.committed_at(index).expect("only committed entries are applied").link.term;
        self.chain[&(index, term)].entry.size()
    }

    /// S4, S5, S14, S15: checks a log write. Returns whether it truncates the log.
    fn check_write(&mut self, turn: &Turn<'_>, write: &LogWrite) -> Result<bool, Violation> {
        let Turn { at, id, .. } = *turn;
        let mut start_hash = 0;
        if let Some(start) = write.start {
            start_hash = self.hash_of_snapshot(id, start.after)?;
            self.nodes[at].log.set_start(start, start_hash);
        }
        let (is_truncated, links) = match &write.entries {
            Some(append) => {
                let (is_truncated, links) = self.check_append(turn, append)?;
                (is_truncated, Some((append.first, links)))
            }
            None => (false, None),
        };
        let record = &mut self.nodes[at];
        if let Some(hard) = write.hard_state {
            record.log.hard = hard;
        }
        record.pending.push(PendingWrite::new(write, start_hash, links));
        let (Position { index, term: last_term }, term) = (record.log.last(), record.log.hard.term);
        if last_term > term {
            return fail(
                "S15",
                format!("{id:?} writes entry {index:?} of {last_term:?}, its term is {term:?}"),
            );
        }
        Ok(is_truncated)
    }

    /// S14: checks that new entries replace no committed one. Returns whether they truncate the log, and
    /// their links.
    ///
    /// A node may delete a committed entry in one case: a later leader has committed the entry with the
    /// copies of other nodes, and then a late append of an earlier leader arrives, which never had the entry.
    /// So the deletion is a violation only if the sender of the append had the entry. That is certain if the
    /// entry was committed in the sender's term or before. The oracle does not know the sender's term, but it
    /// is at least the term of this node, and that of the new entry.
    fn check_append(&mut self, turn: &Turn<'_>, append: &LogAppend) -> Result<(bool, Vec<Link>), Violation> {
        let Turn { at, id, .. } = *turn;
        let LogAppend { first, entries, .. } = append;
        let log = &self.nodes[at].log;
        let last = log.last().index;
        if *first <= log.start.index || *first > last.next() {
            return fail("S22", format!("{id:?} writes entry {first:?}, but its log ends at entry {last:?}"));
        }
        if let (Some(committed), Some(held)) = (self.committed_at(*first), log.hash_at(*first))
            && committed.link.hash == held
            && self.nodes[at].lost.is_none()
            && entries.first().is_some_and(|entry| committed.commit_term <= log.hard.term.max(entry.term))
        {
            return fail("S14", format!("{id:?} deletes entry {first:?}, which is committed"));
        }
        self.nodes[at].log.truncate(*first);
        let mut links = Vec::new();
        for (number, entry) in (first.0..).zip(entries) {
            let link = self.check_entry(turn, Index(number), entry)?;
            self.nodes[at].log.push(link);
            links.push(link);
        }
        Ok((*first <= last, links))
    }

    /// Checks an entry that is appended to a node's log. The first node that writes an entry of a term must
    /// be the leader of that term.
    fn check_entry(&mut self, turn: &Turn<'_>, index: Index, entry: &Entry) -> Result<Link, Violation> {
        let Turn { at, id, process_number, stamped, .. } = *turn;
        let log = &self.nodes[at].log;
        if entry.term < log.last().term {
            return fail("S15", format!("the term decreases in the log of {id:?} at entry {index:?}"));
        }
        let link = Link { term: entry.term, hash: hash_of(log.last_hash(), entry) };
        if let Some(Written { hash, .. }) = self.chain.get(&(index, entry.term)) {
            if *hash != link.hash {
                let position = Position { index, term: entry.term };
                return fail("S4", format!("the log of {id:?} up to {position:?} differs from the leader's"));
            }
            return Ok(link);
        }
        let author = *self.elected.entry(entry.term).or_insert((at, process_number));
        if author != (at, process_number) {
            return fail(
                "S5",
                format!("{id:?} creates entry {index:?} of {:?}, but is not its leader", entry.term),
            );
        }
        self.members.note(index, entry);
        let written = Written { hash: link.hash, entry: entry.clone(), stamped };
        self.chain.insert((index, entry.term), written);
        Ok(link)
    }

    /// S21: the hash of the log up to the end of a snapshot, which must be committed.
    fn hash_of_snapshot(&self, id: NodeId, last: Position) -> Result<u64, Violation> {
        if last == Position::default() {
            return Ok(0);
        }
        match self.committed_at(last.index) {
            Some(committed) if committed.link.term == last.term => Ok(committed.link.hash),
            _ => fail("S21", format!("a snapshot of {id:?} ends at {last:?}, which is not committed")),
        }
    }

    /// Records which leader's cluster time a node knows: that of the leader named in its own messages, or
    /// that of the present leader if the node has received one of its commands. A leader that writes commands
    /// sends cluster time with every message.
    fn note_cluster_time(&mut self, turn: &Turn<'_>) {
        let term = turn.status.term;
        let entries = turn.write.and_then(|write| write.entries.as_ref()).map(|append| &append.entries);
        let is_stamped = |entry: &Entry| entry.term == term && matches!(entry.payload, Payload::Command(_));
        // Without a leader, entries come from the repair of a log.
        let has_command =
            turn.status.leader.is_some() && entries.is_some_and(|entries| entries.iter().any(is_stamped));
        // Exception: if wall clocks disagree, a leader may first write a command that marks their offset as
        // doubtful, and send cluster time only after that.
        let command_term = (has_command && self.elapsed.are_clocks_correct()).then_some(term);
        let clock_term = &mut self.nodes[turn.at].clock_term;
        *clock_term = (*clock_term).max(turn.clock_term).max(command_term);
    }

    /// Whether a new leader can learn cluster time from the votes: every majority of the voters must contain
    /// a node that knows the time of the leader that wrote the last entry, in term `last`.
    fn can_learn_cluster_time(&self, turn: &Turn<'_>, last: Term) -> bool {
        let lacks_time = |node: usize| {
            if node == turn.at {
                return self.nodes[node].clock_term != Some(last);
            }
            let vote = self.votes.get(&(node, turn.status.term));
            vote.is_some_and(|vote| vote.candidate == turn.id && vote.clock_term != Some(last))
        };
        !members::is_quorum(turn.membership, lacks_time)
    }

    /// The number of votes that were sent.
    pub(super) fn vote_count(&self) -> usize {
        self.votes.len()
    }

    /// S1: a majority has voted for a new leader. The members must not have changed since the votes.
    pub(super) fn check_votes(&self, turn: &Turn<'_>) -> Checked {
        let (id, term) = (turn.id, turn.status.term);
        let has_voted = |node: usize| {
            node == turn.at || self.votes.get(&(node, term)).is_some_and(|vote| vote.candidate == id)
        };
        if members::is_quorum(turn.membership, has_voted) {
            return Ok(());
        }
        fail("S1", format!("{id:?} leads in {term:?} without the votes of a majority"))
    }

    /// S1, S6: checks the leader of a term.
    fn check_leader(&mut self, term: Term, at: usize, id: NodeId, process_number: u64) -> Checked {
        if *self.elected.entry(term).or_insert((at, process_number)) != (at, process_number) {
            return fail("S1", format!("{id:?} is a second leader of {term:?}"));
        }
        self.check_leader_log(at, id, term)
    }

    /// S6: checks that a leader has all entries that were committed in earlier terms.
    fn check_leader_log(&self, at: usize, id: NodeId, term: Term) -> Checked {
        let count = self.committed.partition_point(|committed| committed.commit_term < term);
        let Some(committed) = count.checked_sub(1).map(|last| self.committed[last]) else { return Ok(()) };
        if self.nodes[at].log.holds(Index(count as u64), committed.link.hash) {
            return Ok(());
        }
        fail("S6", format!("{id:?} is the leader of {term:?} and lacks entry {count}"))
    }

    /// S8: if a leader has increased its commit index, checks that it was allowed to, and applies the newly
    /// committed entries to the model. S6: checks that the leaders of later terms have these entries.
    fn check_commit(&mut self, at: usize, id: NodeId, status: &Status, write: Option<&LogWrite>) -> Checked {
        let (commit, committed_before) = (status.commit, self.committed());
        if commit.0 <= committed_before {
            return Ok(());
        }
        let Some((term, hash)) = self.nodes[at].log.term_at(commit).zip(self.nodes[at].log.hash_at(commit))
        else {
            return fail("S12", format!("{id:?} commits entry {commit:?}, which it does not have"));
        };
        if term != status.term {
            return fail(
                "S8",
                format!("{id:?}, the leader of {:?}, commits entry {commit:?} of {term:?}", status.term),
            );
        }
        let last_at_commit = members::last_index_at_commit(status.last.index, write);
        let membership = self.membership_of(&self.nodes[at].log, last_at_commit);
        if !members::is_quorum(membership, |node| self.nodes[node].has_stored(commit, hash)) {
            let text = format!("{id:?} commits entry {commit:?} without a majority of {membership:?}");
            return fail("S8", text);
        }
        for index in committed_before + 1..=commit.0 {
            let log = &self.nodes[at].log;
            let link = log.term_at(Index(index)).zip(log.hash_at(Index(index)));
            let (term, hash) = link.expect("a leader's log has no gap");
            self.committed.push(Committed { link: Link { term, hash }, commit_term: status.term });
            let Written { entry, stamped, .. } = &self.chain[&(Index(index), term)];
            self.model.apply_entry(index, entry)?;
            if let Payload::Command(bytes) = &entry.payload {
                let (clock, command) = (self.model.clock(), first_command(bytes));
                // Renewals of leases intentionally get an earlier timestamp. They contain their own times.
                // So does `_skip`, and the requests of injected bugs get theirs between two turns.
                if !["_renewals", "_skip"].contains(&command) && !model::has_key_prefix(entry, b"test:") {
                    let sets_keys = command != "_clocks";
                    self.elapsed.check_timestamp(index, term, clock, *stamped, sets_keys)?;
                }
            }
        }
        for other in 0..self.nodes.len() {
            // A former leader may have restarted with a damaged log.
            let Some(status) = self.nodes[other].status.filter(|_| !self.lacks_entries(other)) else {
                continue;
            };
            if self.elected.get(&status.term).is_some_and(|(leader, _)| *leader == other) {
                self.check_leader_log(other, status.leader.unwrap_or(id), status.term)?;
            }
        }
        Ok(())
    }

    /// The latest configuration in a log up to the index `last`.
    fn membership_of(&self, log: &LogView, last: Index) -> &Membership {
        self.members
            .latest_in(log, last, &|index| self.committed_at(index).map(|committed| committed.link.term))
    }

    /// S18: a node uses the configuration in its log. S17: at most one configuration in its log is
    /// uncommitted.
    fn check_membership(&mut self, turn: &Turn<'_>, events: &mut TurnEvents) -> Checked {
        let Turn { at, id, membership, .. } = turn;
        let log = &self.nodes[*at].log;
        // A node that joins later does not know the first members: it has no configuration until its log
        // contains one.
        let has_configuration = log.last() != Position::default() || self.members.is_founder(*id);
        let expected = self.membership_of(log, log.last().index);
        if has_configuration && *membership != expected && !membership.members().is_empty() {
            return fail("S18", format!("{id:?} uses {membership:?}, its log contains {expected:?}"));
        }
        let uncommitted = self.members.after(log, Index(self.committed())).count();
        if uncommitted > 1 {
            return fail("S17", format!("{id:?} has {uncommitted} uncommitted configurations"));
        }
        events.was_removed = events.stepped_down && membership.get(*id).is_none();
        let before = &mut self.nodes[*at].membership;
        (events.was_joint, events.is_joint) = (before.is_joint(), membership.is_joint());
        if before != *membership {
            events.membership_truncated = events.was_truncated;
            before.clone_from(membership);
        }
        Ok(())
    }

    /// S7, S13: checks the commit index of a node.
    fn check_follower_commit(&self, at: usize, id: NodeId, commit: Index) -> Checked {
        if commit == Index(0) {
            return Ok(());
        }
        let Some(committed) = self.committed_at(commit) else {
            return fail("S13", format!("{id:?} has commit index {commit:?}, beyond that of every leader"));
        };
        if self.nodes[at].log.holds(commit, committed.link.hash) {
            return Ok(());
        }
        fail(
            "S7",
            format!("the log of {id:?} up to its commit index {commit:?} differs from the committed one"),
        )
    }

    /// Records that all writes up to this ack are durable.
    pub(super) fn write_durable(&mut self, at: usize, ack: WriteAck) -> Checked {
        let NodeRecord { disk, pending, .. } = &mut self.nodes[at];
        let count = pending.iter().take_while(|write| write.sequence <= ack.0).count();
        for write in pending.drain(..count) {
            write.steps.iter().for_each(|step| disk.apply(step));
        }
        self.nodes[at].check_repair();
        self.check_committed_on_disk()
    }

    /// Records a durable snapshot.
    pub(super) fn snapshot_stored(&mut self, at: usize, id: NodeId, snapshot: SnapshotId) -> Checked {
        self.hash_of_snapshot(id, snapshot.last)?;
        let newest = &mut self.nodes[at].snapshot;
        if newest.is_none_or(|newest| newest.last.index < snapshot.last.index) {
            *newest = Some(snapshot);
        }
        Ok(())
    }

    /// The last index at which the logs of a leader and a follower are equal. The follower lacks the entries
    /// after it, and L5 limits the data that it may be sent for them. Entries in a snapshot count as equal:
    /// they are committed, so they cannot differ from those of the current leader.
    pub(super) fn last_equal_index(&self, leader: usize, follower: usize) -> Index {
        let (leader, follower) = (&self.nodes[leader].log, &self.nodes[follower].log);
        let is_equal = |index: &u64| {
            let index = Index(*index);
            let is_in_snapshot = index < follower.start.index;
            is_in_snapshot || follower.hash_at(index).is_some_and(|hash| leader.holds(index, hash))
        };
        Index((0..=follower.last().index.0).rev().find(is_equal).unwrap_or(0))
    }

    /// The committed entries after `index`. L5 uses their size as the data that a follower lacked.
    pub(super) fn entries_after(&self, index: Index) -> impl Iterator<Item = &Entry> {
        let all = (1..).zip(&self.committed);
        let later = all.skip_while(move |(number, _)| *number <= index.0);
        later.map(|(index, committed)| &self.chain[&(Index(index), committed.link.term)].entry)
    }

    /// Records that a stopped node loses the last record of its log, and will recover `after`. Returns
    /// `false` and changes nothing if a committed entry would be on too few disks. The caller then does not
    /// inject this fault.
    pub(super) fn loses_last_record(
        &mut self,
        at: usize,
        id: NodeId,
        after: &Recovered,
    ) -> Result<bool, Violation> {
        let view = self.view_of(id, after)?;
        let disk = std::mem::replace(&mut self.nodes[at].disk, view);
        let is_safe = self.check_committed_on_disk().is_ok();
        if is_safe {
            self.nodes[at].pending.clear();
        } else {
            self.nodes[at].disk = disk;
        }
        Ok(is_safe)
    }

    /// S9: checks that the last committed entry is on enough disks. Its hash includes all earlier entries.
    fn check_committed_on_disk(&self) -> Checked {
        let Some(last) = self.committed.last() else { return Ok(()) };
        let Link { term, hash } = last.link;
        let index = Index(self.committed());
        let committed_log = LogView::new(HardState::default(), Position { index, term }, hash);
        let membership = self.membership_of(&committed_log, index);
        let holds = |node: usize| self.nodes[node].has_stored(index, hash);
        if members::meets_every_quorum(membership, holds) {
            return Ok(());
        }
        fail("S9", format!("entry {index:?} is on too few disks of {membership:?}"))
    }

    /// S2, S16, S19, D1: checks a message before machine `at` sends it to machine `to_at`.
    pub(super) fn check_message(&mut self, at: usize, to_at: usize, envelope: &Envelope) -> Checked {
        let Envelope { from, to, term, message } = envelope;
        let disk = &self.nodes[at].disk;
        if *term > disk.hard.term && !matches!(message, Message::PreVote { .. }) {
            return fail(
                "S16",
                format!(
                    "{from:?} sends a message with {term:?}, but its stored term is {:?}",
                    disk.hard.term
                ),
            );
        }
        match message {
            Message::VoteReply { granted: true, .. } => self.check_vote(at, *from, *term, *to),
            // A candidate votes for itself.
            Message::Vote { last, .. } => {
                self.candidates.insert((*from, *term), *last);
                self.check_vote(at, *from, *term, *from)
            }
            // This is no acknowledgement (R35).
            Message::AppendReply { stamp, .. } if stamp.is_copy => Ok(()),
            // If the node has already stored a later term, the acknowledged entries may have been replaced.
            Message::AppendReply { outcome: AppendOutcome::Matched(index), .. }
            | Message::SnapshotReply { outcome: SnapshotOutcome::Matched(index), .. }
                if disk.hard.term == *term =>
            {
                if disk.last().index < *index {
                    return fail(
                        "D1",
                        format!(
                            "{from:?} acknowledges entry {index:?}, but the last entry on its disk is {:?}",
                            disk.last()
                        ),
                    );
                }
                self.check_match(at, *from, to_at, *term, *index)
            }
            _ => Ok(()),
        }
    }

    /// S19: checks that a follower acknowledges only entries that are equal to those of the leader. Does
    /// nothing if the leader is down, or has another term by now.
    fn check_match(&self, at: usize, from: NodeId, to_at: usize, term: Term, index: Index) -> Checked {
        let leader = &self.nodes[to_at];
        if leader.status.is_none_or(|status| status.term != term) {
            return Ok(());
        }
        match (self.nodes[at].disk.hash_at(index), leader.log.hash_at(index)) {
            (Some(own), Some(other)) if own != other => {
                let text = format!("{from:?} acknowledges entry {index:?}, but the leader has another one");
                fail("S19", text)
            }
            _ => Ok(()),
        }
    }

    /// S2, D1: checks that a vote is the only one in its term, and is on disk.
    fn check_vote(&mut self, at: usize, voter: NodeId, term: Term, candidate: NodeId) -> Checked {
        self.check_vote_after_damage(at, candidate, term)?;
        let clock_term = self.nodes[at].clock_term;
        let vote = self.votes.entry((at, term)).or_insert(Vote { candidate, clock_term });
        if vote.candidate != candidate {
            return fail("S2", format!("{voter:?} votes twice in {term:?}"));
        }
        vote.clock_term = vote.clock_term.min(clock_term);
        let HardState { term: stored, vote } = self.nodes[at].disk.hard;
        if stored > term || (stored == term && vote == Some(candidate)) {
            return Ok(());
        }
        fail(
            "D1",
            format!(
                "{voter:?} votes for {candidate:?} in {term:?}, but its disk has {stored:?}, vote {vote:?}"
            ),
        )
    }

    /// S16: checks that a leader whose process has ended had stored its term.
    pub(super) fn process_ended(&mut self, at: usize, id: NodeId) -> Checked {
        let node = &mut self.nodes[at];
        (node.leads_since, node.clock_term, node.applied) = (None, None, None);
        let Some(status) = self.nodes[at].status.take() else { return Ok(()) };
        let stored = self.nodes[at].disk.hard.term;
        let led = self.elected.get(&status.term).is_some_and(|(leader, _)| *leader == at);
        if !led || stored >= status.term {
            return Ok(());
        }
        fail("S16", format!("{id:?} was the leader of {:?}, which is not on its disk", status.term))
    }

    /// The committed configuration, and the later ones in any log.
    pub(super) fn possible_memberships(&self) -> impl Iterator<Item = &Membership> {
        let index = Index(self.committed());
        let last =
            self.committed.last().map(|last| (Position { index, term: last.link.term }, last.link.hash));
        let (position, hash) = last.unwrap_or_default();
        let committed = self.membership_of(&LogView::new(HardState::default(), position, hash), index);
        let logs = self.nodes.iter().flat_map(NodeRecord::logs);
        logs.flat_map(move |log| self.members.after(log, index)).chain([committed])
    }

    /// Forgets a node that is replaced by a new one with the same id and an empty disk.
    pub(super) fn replace_node(&mut self, at: usize) {
        self.nodes[at] = NodeRecord::default();
        self.votes.retain(|(voter, _), _| *voter != at);
        // The new node was never a leader.
        self.elected
            .values_mut()
            .filter(|(leader, _)| *leader == at)
            .for_each(|(leader, _)| *leader = REPLACED);
    }

    /// D3: checks the state that a node has recovered at its start. The newest snapshot may only be missing
    /// if `may_lack_snapshot` is set. If the files were damaged, entries may be missing, too.
    pub(super) fn check_recovery(
        &mut self,
        at: usize,
        id: NodeId,
        recovered: &Recovered,
        may_lack_snapshot: bool,
        is_damaged: bool,
    ) -> Checked {
        let view = self.view_of(id, recovered)?;
        let kept = self.nodes[at].snapshot.map(|snapshot| snapshot.last.index);
        if !may_lack_snapshot && !is_damaged && recovered.snapshot.map(|snapshot| snapshot.last.index) < kept
        {
            return fail("D3", format!("{id:?} has lost its snapshot up to {kept:?}"));
        }
        let is_whole = self.can_recover(at, id, &view, recovered.snapshot)?;
        if is_damaged && (!is_whole || view.start.index < self.nodes[at].disk.start.index) {
            self.check_damaged_log(at, id, recovered)?;
        } else if !is_whole {
            let (hard, start, last) = (view.hard, view.start, view.last());
            let was = &self.nodes[at].disk;
            return fail(
                "D3",
                format!(
                    "{id:?} recovers {hard:?}, entries {start:?} to {last:?}; expected {:?}, {:?} to {:?}",
                    was.hard,
                    was.start,
                    was.last()
                ),
            );
        }
        let record = &mut self.nodes[at];
        record.pending.clear();
        record.log = view.clone();
        record.disk = view;
        record.snapshot = recovered.snapshot;
        record.check_repair();
        self.check_committed_on_disk()
    }

    /// Whether a restart of a node can find the log `view` and this snapshot. It finds all durable writes,
    /// followed by any number of steps of the pending writes.
    fn can_recover(
        &self,
        at: usize,
        id: NodeId,
        view: &LogView,
        snapshot: Option<SnapshotId>,
    ) -> Result<bool, Violation> {
        let snapshot = match snapshot {
            Some(snapshot) => Some((snapshot.last, self.hash_of_snapshot(id, snapshot.last)?)),
            None => None,
        };
        let is_found = |log: &LogView| match snapshot {
            // A snapshot from before the start of the log is found only if the later ones are damaged.
            Some((last, hash)) => log.start.index <= last.index && log.with_snapshot(last, hash) == *view,
            None => log == view,
        };
        let mut log = self.nodes[at].disk.clone();
        let mut is_possible = is_found(&log);
        for step in self.nodes[at].pending.iter().flat_map(|write| &write.steps) {
            log.apply(step);
            is_possible = is_possible || is_found(&log);
        }
        Ok(is_possible)
    }

    /// The log that a node has recovered, as the oracle represents it.
    fn view_of(&self, id: NodeId, recovered: &Recovered) -> Result<LogView, Violation> {
        let mut view =
            LogView::new(recovered.hard_state, recovered.start, self.hash_of_snapshot(id, recovered.start)?);
        for entry in &recovered.entries {
            view.push(Link { term: entry.term, hash: hash_of(view.last_hash(), entry) });
        }
        Ok(view)
    }

    /// D3, S21: checks the state that a restart would recover after a power failure at this moment. `digest`
    /// is that of the recovered store.
    pub(super) fn check_disk(&self, at: usize, id: NodeId, recovered: &Recovered, digest: u64) -> Checked {
        let view = self.view_of(id, recovered)?;
        if !self.can_recover(at, id, &view, recovered.snapshot)? {
            return fail("D3", format!("the files of {id:?} differ from what was written"));
        }
        // Digests only exist for committed entries, so this also checks the commit index in the log.
        let applied = recovered.applied;
        if self.model.digest(applied.0) != Some(digest) {
            return fail("S21", format!("after a restart, {id:?} would have the wrong state at {applied:?}"));
        }
        Ok(())
    }

    /// S10: if one log wins an election against another, it must contain the entries that the loser knows to
    /// be committed. This only applies to entries that were committed up to the term of the loser's last
    /// entry: a follower that is catching up learns the commit index before it has the corresponding entries.
    pub(super) fn check_election_order(&self) -> Checked {
        for (number, loser) in self.nodes.iter().enumerate() {
            let Some(status) = loser.status else { continue };
            let last = loser.log.last();
            let count = self.committed.partition_point(|committed| committed.commit_term <= last.term);
            let index = Index((count as u64).min(status.commit.0));
            let Some(committed) = self.committed_at(index) else { continue };
            for (other, winner) in self.nodes.iter().enumerate().filter(|(other, _)| *other != number) {
                if winner.log.last() >= last && !winner.log.holds(index, committed.link.hash) {
                    let text = format!("node {other}, which lacks the committed entry {index:?}");
                    return fail("S10", format!("node {number} would vote for {text}"));
                }
            }
        }
        Ok(())
    }

    /// Records a new request. Its reply must not show an older state than any client has seen by now.
    /// `has_token`: it is sent with `ONCE`. `needs_permission`: it runs as the user whose permissions change.
    pub(super) fn add_request(&mut self, number: u64, batch: Batch, has_token: bool, needs_permission: bool) {
        self.model.add_request(number, batch, has_token, needs_permission, self.newest_seen);
    }

    /// The timestamp of the last committed command. The check of evictions (C18) uses it as the earliest time
    /// at which a new read can use its keys.
    pub(super) fn clock(&self) -> ClusterTime {
        ClusterTime(self.model.clock())
    }

    /// The store after all committed entries.
    pub(super) fn committed_store(&self) -> &quorate_store::Store {
        &self.model.store
    }

    /// The contents of all committed `PUBLISH` messages, in the order of the log. The subscriber must receive
    /// them in this order (C13).
    pub(super) fn messages(&self) -> &[Box<[u8]>] {
        self.model.messages()
    }

    /// The string that a key has after all committed entries. A cached value that differs is outdated (C14).
    pub(super) fn stored_string(&self, key: &str) -> Value {
        self.model.stored_string(key)
    }

    /// Whether clients of these nodes are in the queue of blocked clients. After the recovery at the end of a
    /// run, none may be left (L8).
    pub(super) fn has_blocked(&self, nodes: &[u16]) -> bool {
        self.model.has_blocked(nodes)
    }

    /// Records the value that a client has received for the key that its request watches. The transaction of
    /// the request may only be executed while the key has this value (C2).
    pub(super) fn set_watched_value(&mut self, number: u64, key: &str, value: &Value) {
        self.model.set_watched_value(number, key, value);
    }

    /// Whether a request must never take effect: it was reported as not executed, or it is a write that was
    /// answered without a log entry because it changed nothing.
    pub(super) fn is_rejected(&self, number: u64) -> bool {
        self.model.is_rejected(number)
    }

    /// C1, C4, C7, C8, D2: checks a reply to a client.
    pub(super) fn check_reply(&mut self, client: usize, number: u64, value: &Value) -> Checked {
        let seen = self.client_states.entry(client).or_insert(0);
        *seen = self.model.check_reply(number, value, *seen)?.max(*seen);
        self.newest_seen = self.newest_seen.max(*seen);
        Ok(())
    }

    /// B2: the size of a leader's uncommitted entries is limited, except for a single large one.
    pub(super) fn check_uncommitted_bytes(&self, uncommitted_bytes_max: u64) -> Checked {
        for (number, node) in self.nodes.iter().enumerate() {
            let Some((elected_at, status)) = node.leads_since.zip(node.status) else { continue };
            let first = elected_at.index.max(status.commit).next();
            let written = |index| self.chain.get(&(Index(index), elected_at.term));
            let entries = (first.0..=status.last.index.0).filter_map(written).map(|written| &written.entry);
            // Configurations do not count, and there is at most one (S17).
            let commands = entries.filter(|entry| !matches!(entry.payload, Payload::Membership(_)));
            let sizes = commands.map(|entry| entry.size() as u64);
            let (count, bytes) = sizes.fold((0, 0), |(count, sum), bytes| (count + 1, sum + bytes));
            if count > 1 && bytes > uncommitted_bytes_max {
                let text = format!("{bytes} bytes of uncommitted entries, more than {uncommitted_bytes_max}");
                return fail("B2", format!("node {number} has {text}"));
            }
        }
        Ok(())
    }

    /// See [`TimestampCheck::allow_message_delay`].
    pub(super) fn allow_message_delay(&mut self, now: Instant, delay: Span) -> bool {
        self.elapsed.allow_message_delay(now, delay)
    }

    /// Records that some wall clocks are wrong. `is_time_recoverable` is whether cluster time can still be
    /// derived from the wall clocks of any majority.
    pub(super) fn note_wrong_clocks(&mut self, is_time_recoverable: bool) {
        self.elapsed.note_wrong_clocks(is_time_recoverable);
    }

    /// C11: at the end, no key is left that should have expired.
    pub(super) fn check_expiry(&mut self, now: Instant) -> Checked {
        self.elapsed.check_expiry(now, self.model.next_expiry())
    }

    /// B8: at the end, the memory does not exceed its limit. Returns the number of evicted keys.
    pub(super) fn check_memory(&self) -> Result<u64, Violation> {
        self.model.check_memory()
    }

    /// C3: checks that a rejected request had no effect, and records that it must have none later.
    pub(super) fn reject_request(&mut self, number: u64) -> Checked {
        self.model.reject_request(number)
    }

    /// C15: checks that a blocking command could time out. Returns whether it did so without a log entry.
    pub(super) fn check_timeout(&self, number: u64) -> Result<bool, Violation> {
        self.model.check_timeout(number)
    }
}

/// S11: compares the status with that after the previous turn.
fn check_monotonic(id: NodeId, before: &Status, after: &Status) -> Checked {
    let is_later = after.term >= before.term
        && after.commit >= before.commit
        && after.applied >= before.applied
        && after.snapshot >= before.snapshot;
    if is_later {
        Ok(())
    } else {
        fail("S11", format!("the status of {id:?} goes back from {before:?} to {after:?}"))
    }
}

/// S12: checks the order of the indexes in a status.
fn check_order(id: NodeId, status: &Status) -> Checked {
    let is_sorted = [status.snapshot, status.applied, status.commit, status.last.index].is_sorted();
    let is_durable = status.snapshot <= status.durable && status.durable <= status.last.index;
    if is_sorted && is_durable { Ok(()) } else { fail("S12", format!("{id:?} has {status:?}")) }
}

/// The hash of a log that ends with this entry. `before` is the hash of the log up to the previous entry.
fn hash_of(before: u64, entry: &Entry) -> u64 {
    let hash = mix(before, entry.term.0);
    match &entry.payload {
        Payload::Noop => mix(hash, 1),
        Payload::Command(bytes) => mix_bytes(hash, bytes),
        Payload::Membership(membership) => {
            mix_bytes(mix(hash, 2), &quorate_base::codec::encode(&**membership))
        }
    }
}

/// The name of the first command in a log entry.
fn first_command(entry: &[u8]) -> &'static str {
    let mut commands = Update::decode(entry).expect("a leader encoded it").commands;
    commands.next().map_or("", |invocation| invocation.command.name)
}
