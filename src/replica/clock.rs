//! Cluster time, by which keys expire.
//!
//! Cluster time is part of the replicated state. The leader advances it with its monotonic clock and adds it
//! to every log entry and every message. So each follower can continue it with its own monotonic clock, and
//! the next leader continues where the last leader stopped. No wall clock is involved: if a wall clock jumps
//! by years, no key expires early or late.
//!
//! Wall clocks are needed for two purposes. A wall clock is only used if a majority of the voters agrees with
//! it to within [`AGREEMENT_MS`]:
//!
//! * **Absolute times**, for example for `EXPIREAT`. The store contains the difference between the wall
//!   clocks and cluster time ([`WallOffset`]). When this difference changes, the leader proposes the new
//!   difference.
//! * **Restarts of the whole cluster.** A node that restarts knows the last timestamp in its log, but not how
//!   much time has passed since. It learns cluster time from the messages of other nodes. If no voter of a
//!   new leader knows it, the leader uses wall clocks to determine how much time has passed. Until it
//!   knows the time, it rejects writes: if a key was set before cluster time jumps ahead, it would expire
//!   early. If there is no agreement after [`AGREEMENT_TIMEOUT`], cluster time continues from the last
//!   timestamp, and keys expire late.
//!
//! # Known limitations
//!
//! * A hypervisor can stop the clock of a paused machine. If this happens to the leader, and it still
//!   leads afterwards, keys expire late.
//! * If the wall clocks of a majority are set back, the leader stores the new difference. If all nodes are
//!   then stopped, and the clocks are corrected before the next start, the correction looks like a long stop,
//!   and keys expire early. This can happen to a cluster with one node on a machine without a battery-backed
//!   clock. To prevent it, a new difference would have to be ignored until the clocks have been steady for
//!   some minutes.

use std::collections::BTreeMap;

use quorate_base::time::{Instant, Now, Span, WallClock};
use quorate_raft::{NodeId, Raft, Term};
use quorate_store::{ClusterTime, Store, WallOffset};
use serde::{Deserialize, Serialize};

/// Wall clocks that differ by at most this number of milliseconds agree. That allows for the time that a
/// message takes.
pub const AGREEMENT_MS: u64 = 1_000;

/// The stored offset of the wall clocks is corrected when it is wrong by more than this number of
/// milliseconds. In an idle cluster the limit is [`AGREEMENT_MS`], to avoid log writes.
const OFFSET_ERROR_MS: u64 = 50;

/// How often a leader compares wall clocks.
const CHECK_INTERVAL: Span = Span::milliseconds(100);

/// How long a leader waits for wall clocks to agree after a restart of the whole cluster.
const AGREEMENT_TIMEOUT: Span = Span::milliseconds(500);

/// The speeds of two clocks are assumed to differ by at most 1 / 2 = 50 %. If the time in a leader's message
/// is further behind than this difference can explain, the message was delayed, and its time is outdated.
const SPEED_DIFFERENCE_DIVISOR: u64 = 2;

/// The clocks of a message's sender when it was sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ClockReading {
    /// Cluster time, and the term of the leader from which it was learned. `None` if the sender has restarted
    /// and has not learned it yet.
    pub time: Option<(Term, ClusterTime)>,
    /// The wall clock.
    pub wall: WallClock,
}

/// Cluster time as one replica knows it.
#[derive(Debug)]
pub(super) struct ClusterClock {
    /// Cluster time in microseconds at `read_at`. If cluster time is not known, this is a lower bound.
    micros: u64,
    read_at: Instant,
    knowledge: Knowledge,
    /// The term of the last log entry. This replica adopts cluster time only from the leader of this term.
    /// After its election, a leader keeps the term of the last entry before, because it may learn the time
    /// only then: from the vote that decided the election, or from the reply to its first append.
    log_term: Term,
    /// The wall clocks of the other nodes, and when each was received.
    walls: BTreeMap<NodeId, (Instant, WallClock)>,
    /// A wall clock that was received longer ago is ignored, since it may have been corrected.
    wall_age_max: Span,
    /// When the leader compares wall clocks next.
    check_at: Instant,
    /// Until when a leader waits for wall clocks to agree.
    wait_until: Option<Instant>,
    /// Whether this leader has continued cluster time without wall clocks, and has not applied the log entry
    /// that marks the offset in the store as doubtful. Until then, other replicas must not adopt its time.
    is_ahead_of_store: bool,
}

/// What a replica knows about cluster time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Knowledge {
    /// Nothing: the log was empty when the replica started.
    Nothing,
    /// Only that it is later than the last timestamp in the log.
    LastTimestamp,
    /// The time, as received from the leader of this term.
    Known(Term),
}

impl ClusterClock {
    /// The clock of a replica that starts. `is_empty`: the replica has no log entries and no snapshot.
    pub(super) fn new(now: Instant, is_empty: bool, election_timeout: Span) -> ClusterClock {
        ClusterClock {
            micros: 0,
            read_at: now,
            knowledge: if is_empty { Knowledge::Nothing } else { Knowledge::LastTimestamp },
            log_term: Term(0),
            walls: BTreeMap::new(),
            wall_age_max: election_timeout.times(2),
            check_at: Instant(0),
            wait_until: None,
            is_ahead_of_store: false,
        }
    }

    /// Whether this replica knows cluster time.
    pub(super) fn is_known(&self) -> bool {
        matches!(self.knowledge, Knowledge::Known(_))
    }

    /// Whether a leader may propose writes of clients. If it has continued cluster time without wall clocks,
    /// the log entry that marks the offset as doubtful must be applied first. Until then other replicas do
    /// not adopt this leader's time, so the time of the next leader may be far ahead, and new keys would
    /// expire early.
    pub(super) fn allows_writes(&self) -> bool {
        self.is_known() && !self.is_ahead_of_store
    }

    /// Cluster time, or a lower bound if it is not known.
    pub(super) fn time(&self, now: Instant) -> ClusterTime {
        ClusterTime(self.micros_at(now) / 1_000)
    }

    /// The clock reading for a message that is sent now.
    pub(super) fn reading(&self, now: Now, raft: &Raft) -> ClockReading {
        let time = match self.knowledge {
            Knowledge::Known(term) if !self.is_ahead_of_store => {
                // Until the next `lead`, a new leader's `knowledge` has the term of an earlier leader.
                let term = if raft.is_leader() { raft.status().term } else { term };
                Some((term, self.time(now.monotonic)))
            }
            _ => None,
        };
        ClockReading { time, wall: now.wall }
    }

    /// Handles the clock reading in a message of the node `from`, after the message itself. Records the
    /// sender's wall clock, and may adopt its *cluster time*: the time by which keys expire, which the leader
    /// advances. `reading.time` has that time, and the term of the leader that it comes from.
    ///
    /// The cluster times of two leaders can differ by the delay of a message, and a jump ahead lets keys
    /// expire early. So a replica only adopts the time of the leader that wrote the last entry in its log
    /// (`log_term`). If the replica is elected, it commits that entry and continues with that leader's time.
    pub(super) fn receive(&mut self, now: Instant, from: NodeId, raft: &Raft, reading: ClockReading) {
        if !self.is_late(now, raft, reading) {
            self.walls.insert(from, (now, reading.wall));
        }

        if !raft.is_leader() {
            // `reset` drops the state of an earlier leadership. A leader keeps the `log_term` from before its
            // election, because it may learn the time only afterwards.
            self.reset();
            self.log_term = raft.status().last.term;
        }

        let is_from_leader = raft.leader() == Some(from);
        if raft.is_leader() && self.is_known() {
            // Followers return the time that they have received from this leader, which is outdated.
            return;
        }

        let Some((term, time)) = reading.time else {
            // The sender does not know the time. If it leads, all nodes may have restarted. So the cluster
            // may not be new although this node has started with an empty log, and the timestamps count.
            if is_from_leader && self.knowledge == Knowledge::Nothing {
                self.knowledge = Knowledge::LastTimestamp;
            }
            return;
        };

        if let Knowledge::Known(known) = self.knowledge
            && term <= known
        {
            // Only the leader from which the time is known may adjust it. An earlier leader's time is
            // ignored, and so is a time that a follower has passed on.
            if term == known && is_from_leader {
                self.follow(now, time);
            }
        } else if term == self.log_term {
            // The first time from the leader of the last entry, directly or through another node. This clock
            // counts microseconds, and the message has milliseconds.
            self.set(now, time.0.saturating_mul(1_000));
            self.knowledge = Knowledge::Known(term);
        }
    }

    /// Whether a follower has sent this reading to its leader long ago, for example while that was busy. Its
    /// wall clock would seem to be behind, and so would those of the other followers.
    fn is_late(&self, now: Instant, raft: &Raft, reading: ClockReading) -> bool {
        let Some((term, time)) = reading.time.filter(|_| raft.is_leader()) else { return false };

        self.knowledge == Knowledge::Known(term) && self.time(now).0.saturating_sub(time.0) > AGREEMENT_MS
    }

    /// Adopts the leader's time. If the message was delayed, its time is too early: then uses the earliest
    /// time that is possible according to previous messages and this node's clock.
    fn follow(&mut self, now: Instant, time: ClusterTime) {
        let error_max = (now - self.read_at).0.div_ceil(SPEED_DIFFERENCE_DIVISOR);
        let earliest = self.micros_at(now).saturating_sub(error_max);
        self.set(now, earliest.max(time.0.saturating_mul(1_000)));
    }

    /// Advances cluster time to at least `time`. So the clock is never behind a timestamp in the store.
    pub(super) fn advance_to(&mut self, now: Instant, time: ClusterTime) {
        if self.time(now) < time {
            self.set(now, time.0.saturating_mul(1_000));
        }
    }

    /// Discards the state that only a leader needs. Also discards cluster time, if this replica has
    /// determined it as leader and others must not adopt it yet (see `is_ahead_of_store`).
    pub(super) fn reset(&mut self) {
        if self.is_ahead_of_store {
            self.micros = 0;
            self.knowledge = Knowledge::LastTimestamp;
        }
        self.check_at = Instant(0);
        self.wait_until = None;
        self.is_ahead_of_store = false;
    }

    /// Records that this replica leads `term`, so its time is that of this term. A halted leader makes no
    /// [`ClusterClock::check`], and must still pass the time on with its next vote.
    pub(super) fn lead(&mut self, term: Term) {
        if self.is_known() {
            self.knowledge = Knowledge::Known(term);
        }
    }

    /// Whether a leader should compare wall clocks now.
    pub(super) fn is_check_due(&self, now: Instant) -> bool {
        !self.allows_writes() || self.check_at <= now
    }

    /// On a leader, checks the *offset* in the store: the difference between the wall clocks and cluster
    /// time, by which keys expire. Returns a new offset if the stored one must be corrected. A new leader
    /// that does not know cluster time determines it first.
    ///
    /// `store` is `None` until all entries of earlier terms are applied. While the cluster `is_idle`,
    /// larger errors are tolerated, to avoid log writes.
    pub(super) fn check(
        &mut self,
        now: Now,
        raft: &Raft,
        store: Option<&Store>,
        is_idle: bool,
    ) -> Option<WallOffset> {
        if store.is_some() {
            // Without a store the check stays due, so that the offset is corrected as soon as possible: a new
            // leader's time may be behind, and if all nodes restart, the next leader relies on the offset.
            self.check_at = now.monotonic + CHECK_INTERVAL;
        }

        // `agreed` is the wall time on which a majority of the voters agrees, if there is one.
        let agreed = self.agreed_wall(now, raft);
        if self.is_known() || self.determine_time(now, agreed, store) {
            self.knowledge = Knowledge::Known(raft.status().term);
        }

        let store = store.filter(|_| self.is_known())?;
        let stored = store.wall_offset();
        let offset = match agreed {
            Some(wall) => WallOffset::between(self.time(now.monotonic), wall),
            // This leader has continued cluster time without wall clocks, so the stored offset may be wrong.
            // The mark `is_doubtful` keeps the next restart from relying on it.
            None if self.is_ahead_of_store => WallOffset { is_doubtful: true, ..stored },
            None => return None,
        };

        let error_max = if is_idle { AGREEMENT_MS } else { OFFSET_ERROR_MS };
        let is_right = offset.milliseconds.abs_diff(stored.milliseconds) <= error_max;
        if is_right && offset.is_doubtful == stored.is_doubtful {
            // The store needs no correction, so other replicas may now adopt this leader's time.
            self.is_ahead_of_store = false;
            return None;
        }
        Some(offset)
    }

    /// The offset that a new leader stores before it has applied the entries of earlier terms, if a delayed
    /// message has set its time back. Otherwise a restart of all nodes would let its keys expire early.
    pub(super) fn early_correction(&self, now: Now, raft: &Raft, stored: WallOffset) -> Option<WallOffset> {
        let wall = self.agreed_wall(now, raft).filter(|_| self.allows_writes())?;
        let time = self.time(now.monotonic);
        (stored.time(wall).0.saturating_sub(time.0) > AGREEMENT_MS).then(|| WallOffset::between(time, wall))
    }

    /// Determines cluster time, by which keys expire, on a new leader that has learned it from no message, as
    /// after a restart of all nodes. Returns whether the time is known now.
    ///
    /// The time follows from `agreed`, the wall time of a majority, and the stored offset between wall time
    /// and cluster time. Without agreement, the time continues from the last timestamp in the log after a
    /// short wait. `store` is `None` until all entries of earlier terms are applied.
    fn determine_time(&mut self, now: Now, agreed: Option<WallClock>, store: Option<&Store>) -> bool {
        let is_unused = |store: &Store| store.clock() == ClusterTime::default();
        // The cluster is new if this node started with an empty log, or no entry has set the store's clock.
        // Then cluster time starts with the time of the wall clocks, so the offset is zero.
        let is_new_cluster = self.knowledge == Knowledge::Nothing || store.is_some_and(is_unused);
        let offset = if is_new_cluster { Some(WallOffset::default()) } else { store.map(Store::wall_offset) };
        let Some(offset) = offset else { return false };

        // An offset is doubtful if the wall clocks did not agree after an earlier restart.
        if let Some(wall) = agreed.filter(|_| !offset.is_doubtful) {
            self.advance_to(now.monotonic, offset.time(wall));
            return true;
        }

        // `walls` has the wall clocks of the other nodes. It stays empty with the protocols of the course
        // simulators (`docs/course.md`), so waiting would not help there.
        if !self.walls.is_empty() {
            let Some(store) = store else { return false };
            let wait_until = *self.wait_until.get_or_insert(now.monotonic + AGREEMENT_TIMEOUT);
            // Agreement does not help if the stored offset is doubtful.
            if now.monotonic < wait_until && !store.wall_offset().is_doubtful {
                return false;
            }

            // No write is allowed until an entry has marked the stored offset as doubtful.
            self.is_ahead_of_store = true;
        }

        if is_new_cluster {
            // Without agreement, a new cluster starts with the wall clock of this node.
            self.advance_to(now.monotonic, WallOffset::default().time(now.wall));
        }
        true
    }

    /// The time on which the wall clocks of a majority of the voters agree. Returns the reading of this
    /// replica's own clock if it is one of those that agree, otherwise their median. `None`: no majority
    /// agrees.
    fn agreed_wall(&self, now: Now, raft: &Raft) -> Option<WallClock> {
        let wall = |id| match self.walls.get(&id) {
            _ if id == raft.id() => Some(now.wall),
            Some((at, wall)) => {
                let age = now.monotonic - *at;
                (age <= self.wall_age_max).then(|| WallClock(wall.0.saturating_add(age.0 / 1_000)))
            }
            None => None,
        };

        // If a majority of the clocks agrees, the median is one of the clocks that agree.
        let median = raft.quorum_value(wall)?;
        let agrees = |wall: WallClock| wall.0.abs_diff(median.0) <= AGREEMENT_MS;
        let is_agreed = raft.quorum_value(|id| wall(id).is_some_and(agrees));
        is_agreed.then(|| if agrees(now.wall) { now.wall } else { median })
    }

    /// Cluster time in microseconds, or a lower bound if it is not known.
    fn micros_at(&self, now: Instant) -> u64 {
        self.micros.saturating_add((now - self.read_at).0)
    }

    /// Sets cluster time at `now` to this number of microseconds.
    fn set(&mut self, now: Instant, micros: u64) {
        self.micros = micros;
        self.read_at = now;
    }
}

#[cfg(test)]
mod tests {
    use quorate_commands::Update;
    use quorate_raft::{
        Config, Effects, Entry, Envelope, HardState, Index, LeaderHeader, Message, MessageStamp, Payload,
        Position, Recovered, WriteAck,
    };

    use super::*;

    const LEADER: NodeId = NodeId(2);

    /// A replica with an entry of term 1 that follows node 2 in this term.
    fn follower() -> Raft {
        let config = Config::new(NodeId(1), vec![NodeId(1), LEADER, NodeId(3)]);
        let mut raft = Raft::new(config, recovered(), at(0), 1);
        append(&mut raft, LEADER, 1, Vec::new());
        raft
    }

    fn recovered() -> Recovered {
        Recovered {
            hard_state: HardState { term: Term(1), vote: None },
            entries: vec![Entry { term: Term(1), payload: Payload::Noop }],
            ..Recovered::default()
        }
    }

    /// Lets `raft` receive an append from the leader of `term`. These entries follow the first log entry.
    fn append(raft: &mut Raft, from: NodeId, term: u64, entries: Vec<Entry>) {
        let header = LeaderHeader { stamp: MessageStamp::default(), priority: 0 };
        let previous = Position { index: Index(1), term: Term(1) };
        let message = Message::Append { header, previous, entries, commit: Index(0) };
        raft.receive(at(0), Envelope { from, to: NodeId(1), term: Term(term), message });
    }

    fn at(milliseconds: u64) -> Instant {
        Instant(milliseconds * 1_000)
    }

    fn reading(term: u64, time: u64) -> ClockReading {
        ClockReading { time: Some((Term(term), ClusterTime(time))), wall: WallClock(0) }
    }

    #[test]
    fn a_restarted_replica_sends_no_time_until_it_has_received_one() {
        let raft = follower();
        let mut clock = clock(false);
        let now = Now { monotonic: at(10), wall: WallClock(7) };
        clock.advance_to(at(0), ClusterTime(1_000));
        assert_eq!(clock.reading(now, &raft), ClockReading { time: None, wall: WallClock(7) });
        clock.receive(at(10), NodeId(3), &raft, reading(1, 5_000));
        assert_eq!(clock.reading(now, &raft).time, Some((Term(1), ClusterTime(5_000))));
        assert_eq!(clock.time(at(3_010)), ClusterTime(8_000), "it advances with the local clock");
    }

    /// The clock of a replica that starts at time 0.
    fn clock(is_empty: bool) -> ClusterClock {
        ClusterClock::new(at(0), is_empty, Span::milliseconds(1_000))
    }

    /// Lets nodes 2 and 3 of five elect node 1, which has restarted. Only the deciding vote contains
    /// `reading`; the others contain no time.
    fn elect(clock: &mut ClusterClock, reading: ClockReading) -> (Raft, Instant) {
        let config = Config::new(NodeId(1), (1..=5).map(NodeId).collect());
        let mut raft = Raft::new(config, recovered(), at(0), 1);
        let mut effects = Effects::default();
        let mut now = at(0);
        while !raft.is_leader() {
            now = raft.deadline().max(now + Span(1));
            raft.flush(now, &mut effects);
            if let Some(write) = &effects.write {
                raft.write_completed(WriteAck(write.sequence));
            }
            for Envelope { to, term, message, .. } in std::mem::take(&mut effects.send) {
                let message = match message {
                    Message::PreVote { campaign, .. } => {
                        Message::PreVoteReply { campaign, granted: true, commit: Index(0) }
                    }
                    _ => Message::VoteReply { granted: true, commit: Index(0) },
                };
                if to <= NodeId(3) && !raft.is_leader() {
                    raft.receive(now, Envelope { from: to, to: NodeId(1), term, message });
                    let reading = if raft.is_leader() { reading } else { ClockReading::default() };
                    clock.receive(now, to, &raft, reading);
                }
            }
        }
        (raft, now)
    }

    #[test]
    fn a_new_leader_learns_the_time_from_the_vote_that_elects_it() {
        let mut clock = clock(false);
        let (raft, now) = elect(&mut clock, reading(1, 5_000));
        assert!(raft.status().last.term > Term(1), "the leader has appended its first entry");
        assert!(clock.allows_writes());
        assert_eq!(clock.time(now), ClusterTime(5_000));
    }

    #[test]
    fn a_leader_without_agreeing_wall_clocks_allows_no_writes_until_the_store_says_so() {
        let mut clock = clock(false);
        let (raft, elected) = elect(&mut clock, ClockReading::default());
        let mut store = Store::latest();
        store.advance(ClusterTime(1_000));
        let check = |clock: &mut ClusterClock, store: &Store, after| {
            let now = Now { monotonic: elected + after, wall: WallClock(1 << 40) };
            clock.check(now, &raft, Some(store), false)
        };
        assert_eq!(check(&mut clock, &store, Span(0)), None);
        assert!(!clock.is_known(), "wall clocks may still agree");
        let offset = check(&mut clock, &store, AGREEMENT_TIMEOUT).expect("an offset that is doubtful");
        assert!(offset.is_doubtful && clock.is_known() && !clock.allows_writes());
        let entry = Update::encode(ClusterTime(1_000), None, &quorate_commands::new_wall_offset(offset));
        quorate_commands::apply(&mut store, &Update::decode(&entry).expect("it was just encoded"));
        assert_eq!(check(&mut clock, &store, AGREEMENT_TIMEOUT), None);
        assert!(clock.allows_writes());
    }

    #[test]
    fn a_leader_that_is_ahead_of_the_store_discards_its_time_when_it_steps_down() {
        let mut clock = clock(false);
        let (mut raft, elected) = elect(&mut clock, ClockReading::default());
        let now = Now { monotonic: elected + AGREEMENT_TIMEOUT, wall: WallClock(1 << 40) };
        for now in [Now { monotonic: elected, ..now }, now] {
            clock.check(now, &raft, Some(&Store::latest()), false);
        }
        assert!(clock.is_known());
        let term = raft.status().term.0 + 1;
        append(&mut raft, LEADER, term, Vec::new());
        clock.reset();
        assert_eq!(clock.reading(now, &raft).time, None);
    }

    #[test]
    fn a_new_leader_whose_time_is_far_behind_corrects_the_offset_at_once() {
        for (wall, correction) in [(2_000, None), (6_000, None), (9_000, Some(4_000))] {
            let mut clock = clock(false);
            let wall = WallClock(wall);
            let (raft, monotonic) = elect(&mut clock, reading(1, 5_000));
            clock.walls.values_mut().for_each(|it| *it = (monotonic, wall));
            let offset = clock.early_correction(Now { monotonic, wall }, &raft, WallOffset::default());
            assert_eq!(offset.map(|it| it.milliseconds), correction);
        }
    }

    #[test]
    fn an_outdated_wall_clock_does_not_count() {
        let mut clock = clock(false);
        let (raft, _) = elect(&mut clock, reading(1, 5_000));
        clock.walls.values_mut().for_each(|wall| *wall = (at(0), WallClock(0)));
        let agreed = |ms| clock.agreed_wall(Now { monotonic: at(ms), wall: WallClock(ms) }, &raft);
        assert_eq!(agreed(2_000), Some(WallClock(2_000)));
        assert_eq!(agreed(2_001), None);
    }

    #[test]
    fn messages_that_have_waited_for_a_busy_leader_do_not_outvote_its_wall_clock() {
        let mut clock = clock(false);
        let (raft, elected) = elect(&mut clock, reading(1, 5_000));
        let term = raft.status().term;
        clock.lead(term);

        let now = Now { monotonic: elected + Span::milliseconds(4_000), wall: WallClock(9_000) };
        for (sent_at, agreed) in [(5_000, None), (9_000, Some(WallClock(5_000)))] {
            let reading = ClockReading { wall: WallClock(5_000), ..reading(term.0, sent_at) };
            for from in 2..=5 {
                clock.receive(now.monotonic, NodeId(from), &raft, reading);
            }
            assert_eq!(clock.agreed_wall(now, &raft), agreed);
        }
    }

    #[test]
    fn a_delayed_message_hardly_changes_the_time_of_a_follower() {
        let raft = follower();
        let mut clock = clock(true);
        clock.receive(at(0), LEADER, &raft, reading(1, 5_000));
        clock.receive(at(100), LEADER, &raft, reading(1, 5_001));
        assert_eq!(clock.time(at(100)), ClusterTime(5_050));
        clock.receive(at(200), LEADER, &raft, reading(1, 5_200));
        assert_eq!(clock.time(at(200)), ClusterTime(5_200));
    }

    #[test]
    fn the_time_of_the_leader_that_wrote_the_end_of_the_log_counts() {
        let mut raft = follower();
        let mut clock = clock(false);
        clock.receive(at(0), LEADER, &raft, reading(1, 4_900));
        // Another leader was elected without the entry of term 1, and is ahead.
        append(&mut raft, NodeId(3), 2, Vec::new());
        clock.receive(at(0), NodeId(3), &raft, reading(2, 5_000));
        assert_eq!(clock.time(at(0)), ClusterTime(4_900), "the entry may still be committed");
        append(&mut raft, NodeId(3), 2, vec![Entry { term: Term(2), payload: Payload::Noop }]);
        clock.receive(at(0), NodeId(3), &raft, reading(2, 5_000));
        clock.receive(at(0), LEADER, &raft, reading(1, 4_900));
        assert_eq!(clock.time(at(0)), ClusterTime(5_000));
    }
}
