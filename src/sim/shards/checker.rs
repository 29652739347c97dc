//! Checks the rules for shards (M1 to M10) after each committed entry.
//!
//! The checker executes the entries of each shard in a store of its own. The oracle of a shard checks that
//! its nodes have the state that these entries give.

use std::collections::{BTreeMap, BTreeSet};

use quorate_base::codec;
use quorate_base::limits::SHARD_CLOCKS_MILLISECONDS_MAX;
use quorate_base::time::Instant;
use quorate_commands::{Batch, Slots, Update, is_remembered, slots_of};
use quorate_store::shards::{Departure, Operation, Shard, ShardId, SlotSet};
use quorate_store::{ClusterTime, Database, EvictionPolicy, Key, RequestId, Rule, Store, Value};
use quorate_wire::resp::hash_slot::hash_slot;

use super::contents::Contents;
use super::generations::served_by;
use super::store_bugs::{apply_with_bug, has_piece};
use super::users::check_user;
use super::workload::key;
use crate::bugs::bug::Bug;
use crate::environment::world::World;
use crate::oracle::{Checked, GeneratedReplies, StampInterval, fail};
use crate::reports::coverage::Coverage;
use crate::reports::excuse::Excuse;
use crate::reports::feature::Feature;
use crate::reports::shard_counters::{MoveStep, ShardCounters, Situation};
use crate::workload::requests::token_of;

/// Timestamps and clock readings are in whole milliseconds.
const ROUNDING_MS: i64 = 10;

/// The committed state of all shards.
pub(super) struct Checker {
    /// One for each world.
    pub(super) clusters: Vec<Record>,
    /// The slots in which a recovery may have lost writes.
    pub(super) doubtful: SlotSet,
    /// What belongs to no single world.
    pub(super) coverage: Coverage,
    /// The slot and the shard of each request with `ONCE` that has taken effect.
    executed: BTreeMap<RequestId, (u16, usize)>,
    /// The checked keys that `FLUSHALL` or an eviction has deleted, until the caller takes them.
    pub(super) flushed: Vec<Vec<u8>>,
    /// The executed writes of strings and counters with their replies, until the history takes them.
    pub(super) writes: Vec<(Batch, Value)>,
    /// The rules of the confirmed changes of the user.
    pub(super) confirmed: Vec<Vec<u8>>,
    pub(super) counters: ShardCounters,
    pub(super) generated: GeneratedReplies,
    bug: Option<Bug>,
}

#[derive(Default)]
pub(super) struct Record {
    pub(super) shard: usize,
    /// Whether a recovery has replaced this cluster, which may not know that.
    pub(super) is_old: bool,
    /// The slots whose keys it has had from its beginning, or has adopted.
    pub(super) stored: SlotSet,
    /// Whether both shards had the cluster version for exact moves when its last departure began.
    is_exact: bool,
    store: Store,
    /// The slots that it serves: those that it owns and has not sealed.
    served: SlotSet,
    /// The slots that it has ceased to serve, and when.
    given_up: Vec<(SlotSet, Instant)>,
    /// The slots that it has ceased to own, and when.
    lost: Vec<(SlotSet, Instant)>,
    /// Its clock when its last departure began, and the earliest true time of that.
    departed_at: (ClusterTime, Instant),
    /// The sealed keys. `None` after their adoption.
    sealed: Option<Contents>,
    /// When its offset from the wall clocks has last changed.
    offset_changed_at: Instant,
    /// The keys that it has evicted since its last departure or arrival began.
    evicted: [BTreeSet<Key>; 2],
    /// For each other shard: the last move from it about which this one has given a verdict.
    decided: BTreeMap<ShardId, u64>,
}

/// An entry that was just executed.
struct Executed<'a> {
    at: usize,
    update: &'a Update<'a>,
    /// The name of its first command.
    name: &'static str,
    stamped: StampInterval,
    /// The state of the shard before it.
    before: &'a Shard,
    replies: &'a [Value],
}

pub(super) fn id_of(shard: usize) -> ShardId {
    ShardId(u32::try_from(shard).expect("there are few shards"))
}

pub(super) fn slot_of(tag: usize) -> u16 {
    hash_slot(key(tag, "").as_bytes())
}

impl Record {
    /// The first cluster serves all slots even before it becomes a shard.
    pub(super) fn new(shard: usize, store: Store) -> Record {
        let (served, stored) = match store.shard() {
            Some(state) => (served_by(state), state.slots().without(&state.recovery.lost)),
            None if shard == 0 => (SlotSet::all(), SlotSet::all()),
            None => Default::default(),
        };
        Record { shard, stored, store, served, ..Record::default() }
    }
}

impl Checker {
    pub(super) fn new(bug: Option<Bug>) -> Checker {
        Checker {
            clusters: Vec::new(),
            doubtful: SlotSet::default(),
            coverage: Coverage::default(),
            executed: BTreeMap::new(),
            flushed: Vec::new(),
            writes: Vec::new(),
            confirmed: Vec::new(),
            counters: ShardCounters::default(),
            generated: GeneratedReplies::default(),
            bug,
        }
    }

    pub(super) fn store(&self, at: usize) -> &Store {
        &self.clusters[at].store
    }

    /// `None` if the cluster is not a shard yet.
    pub(super) fn shard(&self, at: usize) -> Option<&Shard> {
        self.store(at).shard().map(|shard| &**shard)
    }

    /// The clusters to which clients may connect.
    pub(super) fn open_clusters(&self) -> Vec<usize> {
        (0..self.clusters.len()).filter(|at| self.shard(*at).map_or(*at == 0, |it| !it.has_left())).collect()
    }

    /// Those of them that were not replaced.
    pub(super) fn members(&self) -> Vec<usize> {
        self.open_clusters().into_iter().filter(|at| !self.is_old(*at)).collect()
    }

    /// The shard that serves a slot; `None` while it is sealed.
    pub(super) fn owner(&self, slot: u16) -> Option<usize> {
        self.clusters.iter().position(|record| !record.is_old && record.served.contains(slot))
    }

    /// The checker of generated requests, and the store that serves a hash tag; any store during a seal.
    pub(super) fn generated_for(&mut self, tag: usize) -> (&mut GeneratedReplies, &Store) {
        let owner = self.owner(slot_of(tag)).unwrap_or_default();
        (&mut self.generated, &self.clusters[owner].store)
    }

    /// Whether a shard serves the slot of this key, and does not have the key.
    pub(super) fn is_missing(&self, key: &[u8]) -> bool {
        let owner =
            self.clusters.iter().find(|it| it.served.contains_key(key) && !self.doubtful.contains_key(key));
        owner.is_some_and(|it| it.store.databases().get(Database::default()).peek(&Key::new(key)).is_none())
    }

    /// Whether a shard has the stream of this hash tag.
    pub(super) fn has_keys(&self, tag: usize) -> bool {
        let stream = key(tag, "t").as_str().into();
        self.clusters.iter().any(|it| it.store.databases().get(Database::default()).peek(&stream).is_some())
    }

    /// A departure from this shard or to it, with its sender.
    fn move_of(&self, at: usize) -> Option<(usize, &Departure)> {
        let departure = |from: usize| Some((from, self.shard(from)?.departure.as_ref()?));
        departure(at).or_else(|| {
            (0..self.clusters.len()).filter_map(departure).find(|(_, it)| self.cluster_of(it.to) == at)
        })
    }

    /// The other shard of a move in which this one takes part.
    pub(super) fn partner_of(&self, at: usize) -> Option<usize> {
        self.move_of(at)
            .map(|(from, departure)| if from == at { self.cluster_of(departure.to) } else { from })
    }

    /// The step of a move in which this shard takes part.
    pub(super) fn step_of(&self, at: usize) -> Option<MoveStep> {
        let Some((from, departure)) = self.move_of(at) else {
            return self.shard(at)?.cleanup.as_ref().map(|_| MoveStep::Cleaning);
        };
        let arrival =
            self.shard(self.cluster_of(departure.to)).and_then(|receiver| receiver.arrival.as_ref());
        Some(match departure.is_sealed {
            true if self.clusters[from].sealed.is_some() => MoveStep::Sealed,
            true => MoveStep::Adopted,
            false if arrival.is_some_and(|arrival| arrival.number == departure.number) => MoveStep::Copying,
            false => MoveStep::Departed,
        })
    }

    /// M2: a shard has answered a request, so it must have served the slot at some time since that was sent.
    pub(super) fn check_served(&self, at: usize, tag: usize, sent_at: Instant) -> Checked {
        let (Record { served, given_up, .. }, slot) = (&self.clusters[at], slot_of(tag));
        if served.contains(slot)
            || given_up.iter().any(|(slots, time)| *time >= sent_at && slots.contains(slot))
        {
            return Ok(());
        }
        fail("M2", format!("shard {at} answers a request for slot {slot}, which it does not serve"))
    }

    /// Like [`Checker::check_served`], for a refusal, which may also be about a sealed slot.
    pub(super) fn check_owned(&self, at: usize, tag: usize, sent_at: Instant) -> Checked {
        let was_lost = |(slots, time): &(SlotSet, Instant)| *time >= sent_at && slots.contains(slot_of(tag));
        let is_owned = self.shard(at).is_some_and(|shard| shard.slots().contains(slot_of(tag)));
        if is_owned || self.clusters[at].lost.iter().any(was_lost) {
            return Ok(());
        }
        self.check_served(at, tag, sent_at)
    }

    /// C1: a transaction with `WATCH` is executed only if its key still has the value that was read.
    pub(super) fn check_watch(&mut self, replies: &[Value]) -> Checked {
        let [Value::Okay, read @ (Value::Nil | Value::Bytes(_)), .., Value::Array(executed)] = replies else {
            return Ok(());
        };
        self.counters.count(Situation::Watched, true);
        match &executed[..] {
            [old @ (Value::Nil | Value::Bytes(_))] if old != read => {
                fail("C1", format!("a transaction has watched {read:?}, and has replaced {old:?}"))
            }
            _ => Ok(()),
        }
    }

    /// A client has got the confirmation that the user has this rule.
    pub(super) fn confirm_change(&mut self, rule: &[u8]) -> Checked {
        self.confirmed.extend((!self.has_recoveries()).then(|| rule.to_vec()));
        self.coverage.note(Feature::Users);
        self.counters.count(Situation::UserChanged, true);
        (0..self.clusters.len()).try_for_each(|at| check_user(at, self.store(at), &self.confirmed))
    }

    /// Checks the evictions, expired keys and changes of the user in an entry.
    fn check_effects(
        &mut self,
        worlds: &[World],
        at: usize,
        update: &Update<'_>,
        replies: &[Value],
    ) -> Checked {
        for (invocation, reply) in update.commands.zip(replies) {
            let words = invocation.arguments();
            match (invocation.command.name, reply) {
                ("acl|setuser", Value::Okay) if self.bug == Some(Bug::ChangeUserLocally) => {
                    self.confirm_change(words[words.len() - 1])?;
                }
                ("_expire", _) => self.check_sealed_keys(at)?,
                ("_evict", _) if worlds[0].settings.memory_limit.policy == EvictionPolicy::NoEviction => {
                    return fail("M3", format!("shard {at} evicts keys that the first shard has kept"));
                }
                ("_evict", _) => (0..words.len()).for_each(|word| self.note_eviction(at, words[word])),
                _ => {}
            }
        }
        check_user(at, self.store(at), &self.confirmed)
    }

    /// M6: sealed keys that have expired are left to their next owner.
    fn check_sealed_keys(&self, at: usize) -> Checked {
        let Record { store, sealed, evicted, .. } = &self.clusters[at];
        let Some((sealed, slots)) = sealed.as_ref().zip(self.shard(at).and_then(Shard::sealed)) else {
            return Ok(());
        };
        if !self.clusters[at].is_exact {
            self.coverage.excuse(Excuse::OlderShard);
            return Ok(());
        }
        match sealed.unmatched(&Contents::of(store, slots)).filter(|_| evicted[0].is_empty()) {
            Some(key) => fail("M6", format!("shard {at} has deleted the sealed key {key:?}")),
            None => Ok(()),
        }
    }

    fn note_eviction(&mut self, at: usize, key: &[u8]) {
        let arrival = self.shard(at).and_then(|shard| shard.arrival.as_ref());
        self.counters.count(Situation::Evicted, arrival.is_some_and(|it| it.slots.contains_key(key)));
        self.clusters[at].evicted.iter_mut().for_each(|keys| keys.extend([Key::new(key)]));
        self.flushed.extend(matches!(key, [.., b'}', b'v' | b'c' | b'q']).then(|| key.to_vec()));
    }

    /// Executes and checks the committed entry of a shard with this index.
    pub(super) fn check_entry(&mut self, worlds: &[World], at: usize, index: u64) -> Checked {
        let Some((update, stamped)) = worlds[at].oracle.committed_update(index) else { return Ok(()) };
        worlds[at].trace_line(|| format!("commits {index}: {:.200}", describe(&update)));
        let name = { update.commands }.next().map_or("", |first| first.command.name);
        let (step, Record { store, served, .. }) = (self.step_of(at), &mut self.clusters[at]);
        store.advance(update.stamp);
        let (before, offset) = (store.shard().cloned(), store.wall_offset());
        // The slots whose keys this entry must not change.
        let guarded = match &before {
            Some(shard) if name.starts_with("_shard") || name.starts_with("shard.") => shard.slots(),
            Some(shard) if name == "flushall" => shard.sealed().cloned().unwrap_or_default(),
            Some(_) if name != "_evict" => SlotSet::all().without(served),
            _ => SlotSet::default(),
        };
        let contents = Contents::of(store, &guarded);
        let is_known = |it| token_of(&update, &it).is_some_and(|id| is_remembered(store, &id));
        let repeated: Vec<bool> = update.commands.map(is_known).collect();
        let waiting = store.blocked().waiting().count();
        let replies = apply_with_bug(self.bug, store, &update);
        self.generated.check_entry(store, &update, &replies)?;
        let new = update.commands.zip(&replies).zip(&repeated).filter(|((it, _), is_repeated)| {
            !**is_repeated && !matches!(slots_of(it), Slots::One(slot) if self.doubtful.contains(slot))
        });
        self.writes.extend(
            new.filter_map(|((it, reply), _)| Some((super::workload::as_checked(&it)?, reply.clone()))),
        );
        let after = Contents::of(store, &guarded);
        let what = |text: &str| format!("entry {index} of shard {at} ({name}): {text:.600}");
        if let Some(change) = contents.change_to(&after) {
            return fail("M2", what(&change));
        }
        if after.revision < contents.revision {
            return fail("M6", what("the revision of the shard goes back"));
        }
        let is_woken = name == "_shard" && store.blocked().waiting().count() < waiting;
        if name == "flushall" && replies == [Value::Okay] {
            let keys = (0..8).flat_map(|tag| ["v", "c", "q"].map(|name| key(tag, name).into_bytes()));
            self.flushed.extend(keys.filter(|key| served.contains_key(key)));
        }
        if store.wall_offset() != offset {
            self.clusters[at].offset_changed_at = worlds[at].now;
        }
        self.check_effects(worlds, at, &update, &replies)?;
        self.counters.count(Situation::BlockedMoved, is_woken);
        self.counters.count(Situation::HeldBack, replies.is_empty());
        self.counters.count(Situation::Flushed, name == "flushall" && step.is_some());
        self.counters.count(Situation::Cancelled, name == "shard.cancel" && step.is_some());
        let checked = self.check_once(at, &update, &repeated, &replies).and_then(|()| match &before {
            Some(before) => self.check_shard(
                worlds,
                &Executed { at, update: &update, name, stamped, before, replies: &replies },
            ),
            None => {
                self.counters.count(Situation::Joined, self.shard(at).is_some());
                Ok(())
            }
        });
        checked.or_else(|violation| fail(violation.id, what(&violation.detail)))
    }

    /// M5: a request with `ONCE` is executed only if no shard has done that before.
    fn check_once(
        &mut self,
        at: usize,
        update: &Update<'_>,
        repeated: &[bool],
        replies: &[Value],
    ) -> Checked {
        for ((invocation, is_repeated), reply) in update.commands.zip(repeated).zip(replies) {
            let (Some(id), Slots::One(slot)) = (token_of(update, &invocation), slots_of(&invocation)) else {
                continue;
            };
            if self.doubtful.contains(slot) {
                continue;
            }
            let earlier = self.executed.get(&id).map(|(_, shard)| *shard);
            let is_executed = invocation.command.is_write() && !matches!(reply, Value::Error(_));
            if *is_repeated {
                self.counters.count(Situation::RepeatedElsewhere, earlier.is_some_and(|shard| shard != at));
                if matches!(reply, Value::Error(text) if text.starts_with("MOVED")) {
                    return fail("M5", format!("the stored reply to {id:?} is a redirection"));
                }
            } else if is_executed && self.executed.insert(id.clone(), (slot, at)).is_some() {
                return fail("M5", format!("{id:?} has taken effect before, in shard {earlier:?}"));
            }
        }
        Ok(())
    }

    /// Checks what an entry has done with the state of its shard.
    fn check_shard(&mut self, worlds: &[World], executed: &Executed<'_>) -> Checked {
        let Executed { at, before, .. } = *executed;
        let Some(after) = self.store(at).shard().cloned() else {
            return fail("M1", "it is not a shard any more".to_owned());
        };
        let gained = after.slots().without(&before.slots());
        // After a recovery, it can also learn of moves that it has missed.
        let is_recovered = self.clusters[self.shard_of(at)].is_old;
        let has_part = || matches!(operation_in(executed.update), Some(Operation::Store(_)));
        if !gained.is_empty() && (!is_recovered || has_part()) {
            self.clusters[at].stored = self.clusters[at].stored.union(&gained);
            if !self.is_old(at) {
                self.check_adoption(worlds, executed, &gained)?;
            }
        }
        self.note_operation(executed, &after);
        self.note_departure(executed, &after);
        let record = &mut self.clusters[at];
        let given_up = std::mem::replace(&mut record.served, served_by(&after)).without(&record.served);
        record.given_up.extend((!given_up.is_empty()).then_some((given_up, worlds[at].now)));
        let lost = before.slots().without(&after.slots());
        record.lost.extend((!lost.is_empty()).then_some((lost, worlds[at].now)));
        let mut awaited = record.store.blocked().waiting().flat_map(|(_, keys)| keys);
        if let Some(key) = awaited.find(|key| !after.slots().contains_key(key.as_bytes())) {
            return fail("M7", format!("a client still waits for {key:?}, which belongs to another shard"));
        }
        drop(awaited);
        let planned = |shard: &Shard| {
            let possible = shard.plan.iter().filter(|planned| after.directory.contains(planned.to));
            possible.fold(SlotSet::default(), |all, planned| all.union(&planned.slots))
        };
        let is_full = after.failure.contains("OOM") && before.failure != after.failure;
        self.counters.count(Situation::GivenUp, is_full);
        if executed.name != "shard.cancel"
            && !is_full
            && !self.is_old(at)
            && planned(before).without(&planned(&after)).overlaps(&after.slots())
        {
            return fail("M8", format!("the plan {:?} was given up: {}", before.plan, after.failure));
        }
        check_hidden_keys(self.store(at), &after)?;
        self.check_owners(at)?;
        self.check_service(at, before, &after, executed.name)
    }

    /// M1: no other shard serves a slot of this one, and each slot has an owner. After a recovery, the
    /// owner may not know that yet.
    pub(super) fn check_owners(&self, at: usize) -> Checked {
        let mut unowned = SlotSet::all().without(&self.doubtful);
        for (other, record) in self.clusters.iter().enumerate() {
            if other != at
                && !record.is_old
                && !self.is_old(at)
                && record.served.overlaps(&self.clusters[at].served)
            {
                return fail(
                    if self.has_recoveries() { "M11" } else { "M1" },
                    format!("it serves {}, and shard {other} {}", self.clusters[at].served, record.served),
                );
            }
            unowned = unowned.without(&self.shard(other).map(Shard::slots).unwrap_or_default());
        }
        if unowned.is_empty() { Ok(()) } else { fail("M1", format!("no shard owns the slots {unowned}")) }
    }

    /// Records verdicts, and counts rare operations.
    fn note_operation(&mut self, executed: &Executed<'_>, after: &Shard) {
        self.counters.count(Situation::Left, after.has_left() && !executed.before.has_left());
        match operation_in(executed.update) {
            Some(Operation::Close(from, number)) => {
                let decided = self.clusters[executed.at].decided.entry(from).or_default();
                *decided = number.max(*decided);
            }
            Some(Operation::Store(part)) => {
                let is_split = part.blocks.iter().any(|block| has_piece(block));
                self.counters.count(Situation::Piece, is_split);
                self.counters.count(Situation::Edits, !part.patches.is_empty());
                self.counters.count(Situation::DeletedKey, !part.deleted.is_empty());
                self.counters.count(Situation::LatePart, matches!(executed.replies, [Value::Error(_)]));
            }
            _ => {}
        }
    }

    /// Records when a departure begins, and its keys when they are sealed.
    fn note_departure(&mut self, executed: &Executed<'_>, after: &Shard) {
        let has_rule = |at: usize| self.store(at).version().has(Rule::ExactMoves);
        let is_exact = has_rule(executed.at) && self.partner_of(executed.at).is_some_and(has_rule);
        let (record, before) = (&mut self.clusters[executed.at], executed.before);
        if after.arrival.as_ref().is_some_and(|arrival| arrival.parts == 0) {
            record.evicted[1].clear();
        }
        match (&before.departure, &after.departure) {
            (None, Some(new)) => {
                record.departed_at = (record.store.clock(), executed.stamped.from);
                record.evicted[0].clear();
                record.is_exact = is_exact;
                self.counters.count(Situation::Batch, new.slots != after.plan[0].slots);
            }
            (Some(old), Some(new)) if new.is_sealed && !old.is_sealed => {
                record.sealed = Some(Contents::of(&record.store, &new.slots));
            }
            (Some(old), None) => {
                self.counters.count(Situation::EndedBeforeSeal, !old.is_sealed);
                self.counters.count(Situation::Refused, record.sealed.take().is_some());
            }
            _ => {}
        }
    }

    /// M3 to M6: a shard gets only slots that were sealed for it, and with all their contents.
    fn check_adoption(&mut self, worlds: &[World], executed: &Executed<'_>, slots: &SlotSet) -> Checked {
        let (at, arrival) = (executed.at, executed.before.arrival.as_ref());
        let Some((from, number)) = arrival.map(|arrival| (arrival.from.0 as usize, arrival.number)) else {
            return fail("M1", format!("it gets the slots {slots} without a move"));
        };
        if self.clusters[at].decided.insert(id_of(from), number).is_some_and(|decided| decided >= number) {
            return fail("M4", format!("it adopts move {number} of shard {from} after a verdict about it"));
        }
        let expected = Departure { number, to: executed.before.id, slots: slots.clone(), is_sealed: true };
        let has_departure = |it: &Shard| it.id == id_of(from) && it.departure.as_ref() == Some(&expected);
        let sender = (0..self.clusters.len()).find(|it| self.shard(*it).is_some_and(has_departure));
        let Some((from, sealed)) = sender.and_then(|it| Some((it, self.clusters[it].sealed.take()?))) else {
            // Old nodes end their departure when they learn of their successor.
            if self.is_old(from) && slots.without(&self.doubtful).is_empty() {
                return Ok(());
            }
            return fail("M4", format!("it adopts move {number} of {:?}", self.shard(from)));
        };
        self.compare_keys(worlds, executed, (from, sealed), slots)?;
        let Record { store, given_up, .. } = &self.clusters[at];
        let certain = slots.without(&self.doubtful);
        let mut moved = self.executed.iter().filter(|(_, (slot, _))| certain.contains(*slot));
        if let Some((id, _)) = moved.find(|(id, _)| !is_remembered(store, id)) {
            return fail("M5", format!("the reply to {id:?} is missing after the move from shard {from}"));
        }
        self.counters.count(Situation::Adopted, true);
        self.counters.count(Situation::Returned, given_up.iter().any(|(earlier, _)| earlier.overlaps(slots)));
        Ok(())
    }

    /// M3, M6: compares the keys that a shard has sealed with the adopted ones.
    fn compare_keys(
        &mut self,
        worlds: &[World],
        executed: &Executed<'_>,
        (from, mut sealed): (usize, Contents),
        slots: &SlotSet,
    ) -> Checked {
        let (sender, receiver) = (&self.clusters[from], &self.clusters[executed.at]);
        let (adopted, (clock, departed_at)) = (Contents::of(&receiver.store, slots), sender.departed_at);
        sender.evicted[0].iter().chain(&receiver.evicted[1]).for_each(|key| sealed.excuse(key, &adopted));
        // The clocks were compared after the departure had begun.
        let error = SHARD_CLOCKS_MILLISECONDS_MAX.cast_signed() + ROUNDING_MS;
        let gain_max = sealed.clock.0.cast_signed() - clock.0.cast_signed() + error;
        let elapsed = ((executed.stamped.until - departed_at).0 / 1_000).cast_signed();
        let is_exact = [from, executed.at].iter().all(|shard| worlds[*shard].oracle.is_cluster_time_exact());
        let gain_min = if is_exact { -elapsed - error } else { i64::MIN };
        if !sender.is_exact {
            self.coverage.excuse(Excuse::OlderShard);
            let loss = sealed.loss_of_values(&adopted, gain_min);
            return loss.map_or(Ok(()), |loss| fail("M3", format!("in the move from shard {from}, {loss}")));
        }
        let [one, other] = [sender, receiver].map(|it| it.store.wall_offset().milliseconds);
        let is_steady = sender.offset_changed_at.max(receiver.offset_changed_at) < departed_at;
        let loss = sealed.loss_in(&adopted, &(gain_min..=gain_max), is_steady.then_some(one - other));
        let unmatched =
            || sealed.unmatched(&adopted).map(|key| ("M6", format!("only one shard stores {key:?}")));
        if let Some((id, loss)) = loss.or_else(unmatched) {
            return fail(id, format!("in the move from shard {from}, {loss}"));
        }
        self.counters.count(Situation::ExpiryMoved, is_exact && sealed.expiring() > 0);
        self.counters.count(Situation::ExpiredMoved, !adopted.expired.is_empty());
        Ok(())
    }
}

/// M2: commands that list keys show none that is arriving, or that has left and is not deleted yet.
fn check_hidden_keys(store: &Store, shard: &Shard) -> Checked {
    fn shows_foreign(reply: &Value, own: &SlotSet) -> bool {
        match reply {
            Value::Bytes(key) => key.starts_with(b"{") && !own.contains_key(key),
            Value::Array(values) => values.iter().any(|value| shows_foreign(value, own)),
            _ => false,
        }
    }
    if shard.arrival.is_none() && shard.cleanup.is_none() {
        return Ok(());
    }
    for words in [&["keys", "*"][..], &["scan", "0"], &["randomkey"]] {
        let batch = Batch::one(words);
        if batch.commands().any(|it| shows_foreign(&quorate_commands::read(store, &it), &shard.slots())) {
            return fail("M2", format!("{} shows a key of another shard", words[0]));
        }
    }
    Ok(())
}

/// The operation in an entry, if it has one.
fn operation_in(update: &Update<'_>) -> Option<Operation> {
    let first = { update.commands }.next().filter(|first| first.command.name.starts_with("_shard"))?;
    codec::decode(first.arguments()[0]).ok()
}

/// An entry in the trace.
fn describe(update: &Update<'_>) -> String {
    operation_in(update).map_or_else(|| format!("{:?}", Batch::from(update.commands)), |it| format!("{it:?}"))
}
