//! Moves slots away, one move of the plan after the other, and each in batches.
//!
//! A leader only continues a departure that it has begun itself, and only until something fails. It ends all
//! others: at once if their slots are not sealed, and otherwise with the verdict of the receiver. If the
//! slots remain here, they are still in the plan, and their batch begins again.

use quorate_base::time::{Instant, Now, Span};
use quorate_group::{ClusterView, Notice};
use quorate_store::shards::{Departure, Directory, Operation, RECEIVER_IS_FULL, Shard, ShardId, SlotCopy};
use quorate_store::{ClusterTime, Key, Rule, Store, Value};
use quorate_wire::resp::errors::ErrorKind;

use crate::announcements::directory_in;
use crate::batches::BatchSize;
use crate::clocks::{ClockComparison, time_in};
use crate::contacts::{Contacts, Purpose};
use crate::own_requests::{OwnRequests, Task};

/// How many parts may be on the way. With two, the sender fills one while the receiver stores the other.
const PARTS_IN_FLIGHT_MAX: usize = 2;

/// The pause after a failure, and while the receiver is busy with other slots.
const PAUSE: Span = Span::milliseconds(100);

/// The pause after the receiver has refused documents. Only another attempt shows whether it was upgraded.
const UPGRADE_PAUSE: Span = Span::milliseconds(2_000);

/// The plan is given up when the receiver has refused the parts of this many attempts in a row.
const REFUSALS_MAX: usize = 10;

/// It is a problem if the receiver has not been ready this often in a row, which takes at least 20 s.
const POSTPONEMENTS_MAX: usize = 200;

/// The keys that have left are not deleted for this time after a part was stored. Each batch would make the
/// deletion visit all keys again.
const CLEANUP_DELAY: Span = Span::milliseconds(1_000);

/// The work of a leader on the plan of its shard.
#[derive(Debug, Default)]
pub(crate) struct Departures {
    step: Step,
    /// Whether the receiver may still lack users, functions or scripts of this shard.
    pub(crate) is_held: bool,
    /// Nothing is begun or asked again before this time.
    paused_until: Option<Instant>,
    /// Why the plan must be given up.
    failure: Option<String>,
    /// The number of refused attempts since the last one that has succeeded.
    refusals: usize,
    /// A departure that has ended without a verdict. Its receiver may still have keys.
    abandoned: Option<(ShardId, u64)>,
    /// The receiver, if its cluster version is too old for the data.
    outdated: Option<ShardId>,
    /// The receiver, if it has refused documents since its last adoption.
    without_documents: Option<ShardId>,
    /// How often in a row a receiver with cluster version 7 was not ready.
    postponements: usize,
    batch_size: BatchSize,
    /// When the receiver has last stored a part.
    progress_at: Option<Instant>,
    /// The receiver and the number of the slots that have moved, until they are logged.
    moved: Option<(ShardId, usize)>,
}

#[derive(Debug, Default)]
enum Step {
    #[default]
    Idle,
    /// This leader has begun the departure with this number.
    Departed(u64, ClockComparison),
    /// It has asked the receiver for its time.
    Comparing(u64, ClockComparison),
    /// It has asked the receiver to begin. With cluster version 7, it knows the difference of the times.
    Beginning(Departure, Option<i64>),
    Copying(Box<Copying>),
    /// It has asked for the verdict on the departure with this number.
    Asking(u64),
    /// It has the verdict, which is not in the log yet.
    Decided(Departure, Directory),
}

impl Step {
    /// The purpose of the response that it waits for.
    fn awaited(&self) -> Option<Purpose> {
        match self {
            Step::Comparing(number, _) | Step::Beginning(Departure { number, .. }, _) => {
                Some(Purpose::Move(*number))
            }
            Step::Copying(copying) => Some(Purpose::Move(copying.departure.number)),
            Step::Asking(number) => Some(Purpose::Verdict(*number)),
            Step::Idle | Step::Departed(..) | Step::Decided(..) => None,
        }
    }
}

#[derive(Debug)]
struct Copying {
    departure: Departure,
    copy: SlotCopy,
    /// The number of parts without a reply.
    in_flight: usize,
    has_sent_last: bool,
    /// Whether more keys must be visited for the next part.
    is_filling: bool,
}

impl Departures {
    /// Whether [`Departures::note_change`] must be called.
    pub(crate) fn is_copying(&self) -> bool {
        matches!(self.step, Step::Copying(_))
    }

    pub(crate) fn note_change(&mut self, key: &Key) {
        if let Step::Copying(copying) = &mut self.step {
            copying.copy.note_change(key);
        }
    }

    /// Gives up the departure in progress.
    pub(crate) fn interrupt(&mut self) {
        let departure = match std::mem::take(&mut self.step) {
            Step::Beginning(departure, _) => departure,
            Step::Copying(copying) => copying.departure,
            _ => return,
        };
        self.abandoned = Some((departure.to, departure.number));
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        match &self.step {
            Step::Copying(copying) if copying.is_filling => Some(Instant(0)),
            _ => self.paused_until,
        }
    }

    /// Why the plan waits.
    pub(crate) fn problem(&self, shard: &Shard) -> Option<String> {
        let to = shard.plan.first()?.to;
        if self.outdated.is_some() || self.without_documents.is_some() {
            return Some(format!("the move waits until all nodes of the shard {to} are upgraded"));
        }
        (self.postponements >= POSTPONEMENTS_MAX).then(|| {
            format!(
                "the shard {to} accepts no slots: it gets others, is recovering, or keeps getting FLUSHALL"
            )
        })
    }

    /// Whether further batches are about to leave.
    pub(crate) fn delays_cleanup(&self, now: Instant, shard: &Shard) -> bool {
        !shard.plan.is_empty() && self.progress_at.is_some_and(|at| now < at + CLEANUP_DELAY)
    }

    /// Handles the reply to an operation in the own log. Only `Depart` and `DepartWith` return a number.
    pub(crate) fn handle_own(&mut self, reply: Option<&Value>) {
        if let (Step::Idle, Some(Value::Integer(number))) = (&self.step, reply) {
            self.step = Step::Departed(number.cast_unsigned(), ClockComparison::default());
        }
    }

    /// Handles a response of the receiver.
    pub(crate) fn handle(
        &mut self,
        now: Instant,
        (purpose, reply): (Purpose, Option<Value>),
        (store, shard): (&Store, &Shard),
        contacts: &mut Contacts,
    ) {
        if self.step.awaited() != Some(purpose) {
            return;
        }
        let verdict = reply.as_ref().and_then(directory_in);
        let present = |number: u64| shard.departure.as_ref().filter(|departure| departure.number == number);
        match (&mut self.step, reply, verdict) {
            (Step::Comparing(number, clocks), Some(reply @ (Value::Array(_) | Value::Bytes(_))), _) => {
                let (number, mut clocks, time) = (*number, *clocks, time_in(&reply));
                self.outdated.take_if(|_| time.is_some());
                let shift = time.and_then(|time| clocks.handle(time, store.wall_offset()));
                self.step = Step::Departed(number, clocks);
                if self.outdated.is_some() {
                    self.paused_until = Some(now + PAUSE.times(10));
                } else if let Some(departure) = present(number)
                    // A receiver before cluster version 7 tells no time.
                    && (shift.is_some() || time.is_none())
                {
                    self.step = begin(departure, shift, shard, contacts);
                }
            }
            (Step::Copying(copying), _, Some(verdict)) => {
                let departure = copying.departure.clone();
                self.note_adoption(now);
                self.step = Step::Decided(departure, verdict);
            }
            (Step::Asking(number), _, Some(verdict)) => {
                self.step = present(*number).map_or(Step::Idle, |it| Step::Decided(it.clone(), verdict));
            }
            (Step::Beginning(departure, shift), Some(Value::Okay), _) => {
                self.step = Step::Copying(Box::new(Copying::new(shard.id, departure, *shift)));
                self.postponements = 0;
            }
            (Step::Beginning(departure, shift), Some(Value::Nil), _) => {
                self.postponements += usize::from(shift.is_some());
                self.step = Step::Departed(departure.number, ClockComparison::default());
                self.paused_until = Some(now + PAUSE);
            }
            (Step::Copying(copying), Some(Value::Okay), _) => {
                (copying.in_flight, self.progress_at) = (copying.in_flight.saturating_sub(1), Some(now));
            }
            (_, reply, _) => self.fail(now, reply, shard),
        }
    }

    /// The receiver has adopted the slots of the present copy.
    fn note_adoption(&mut self, now: Instant) {
        if let Step::Copying(copying) = &self.step {
            self.batch_size.set(copying.departure.slots.len() * if copying.copy.is_calm() { 2 } else { 1 });
            (self.refusals, self.progress_at) = (0, Some(now));
            self.without_documents = None;
        }
    }

    /// Ends the attempt after an error of the receiver or of the connection.
    fn fail(&mut self, now: Instant, reply: Option<Value>, shard: &Shard) {
        let mut pause = PAUSE;
        if let (Step::Copying(copying), Some(Value::Error(error))) = (&self.step, reply) {
            self.refusals += 1;
            let is_full = ErrorKind::OutOfMemory.matches(error.as_bytes())
                || ErrorKind::TooLarge.matches(error.as_bytes());
            let to = copying.departure.to;
            if is_full {
                self.failure = Some(format!("the shard {to} {RECEIVER_IS_FULL}: {error}"));
            } else if copying.copy.needs_later_version() {
                self.outdated = Some(to);
            } else if copying.copy.has_refused_documents(&error) {
                self.without_documents = Some(to);
                self.refusals = 0;
                pause = UPGRADE_PAUSE;
            } else if self.refusals >= REFUSALS_MAX {
                self.failure = Some(format!(
                    "the shard {to} has ended {REFUSALS_MAX} attempts in a row, as it does after FLUSHALL: \
                     {error}"
                ));
            }
        }
        // Clients wait for sealed slots, so the first question for the verdict is not delayed.
        let is_urgent = shard.sealed().is_some() && !matches!(self.step, Step::Asking(_));
        self.paused_until = (!is_urgent).then_some(now + pause);
        self.interrupt();
    }

    /// Takes the next step.
    pub(crate) fn proceed(
        &mut self,
        now: Now,
        shard: &Shard,
        (own, contacts): (&mut OwnRequests, &mut Contacts),
        cluster: &mut ClusterView<'_>,
    ) {
        self.paused_until.take_if(|until| *until <= now.monotonic);
        self.forget_ended(now.monotonic, shard);
        self.log_moved(shard, cluster);
        let (store, time) = (cluster.store(), cluster.time(now.monotonic));
        let has_batches = store.version().has(Rule::MovesInBatches);
        if let Step::Copying(copying) = &mut self.step
            && let Some(departure) = &shard.departure
        {
            copying.send_parts(departure, (store, time), contacts);
            let is_due = has_batches && copying.awaits_seal(departure) && own.is_free(Task::Move);
            if let Some(slots) = is_due.then(|| copying.copy.fewer_slots(time)).flatten() {
                self.batch_size.set(slots);
                self.interrupt();
            }
        }
        if let Some((to, number)) = self.abandoned.take() {
            contacts.send(to, Purpose::None, Operation::Close(shard.id, number));
        }
        if self.paused_until.is_some() || !own.is_free(Task::Move) {
            return;
        }
        let is_former = |to: &mut ShardId| shard.plan.first().is_none_or(|first| first.to != *to);
        self.outdated.take_if(is_former);
        self.without_documents.take_if(is_former);
        if shard.plan.is_empty() {
            (self.failure, self.refusals, self.postponements) = (None, 0, 0);
            self.batch_size = BatchSize::default();
        }
        let operation = match (&mut self.step, &shard.departure) {
            _ if self.failure.is_some() => self.failure.as_deref().map(|text| Operation::GiveUp(text.into())),
            (Step::Idle, None) if shard.plan.is_empty() => None,
            (Step::Idle, None) if has_batches => {
                Some(Operation::DepartWith(self.batch_size.slots(store, shard)))
            }
            (Step::Idle, None) => Some(Operation::Depart),
            (Step::Idle, Some(Departure { number, to, is_sealed: true, .. })) => {
                contacts.send(*to, Purpose::Verdict(*number), Operation::Close(shard.id, *number));
                self.step = Step::Asking(*number);
                None
            }
            (Step::Idle, Some(departure)) => Some(Operation::Conclude(departure.number, None)),
            (Step::Departed(number, clocks), Some(departure)) if !self.is_held => {
                self.step = if store.version().has(Rule::ExactMoves) {
                    contacts.send(departure.to, Purpose::Move(*number), Operation::ask_for_time(shard.id));
                    clocks.asked_at = time;
                    Step::Comparing(*number, *clocks)
                } else {
                    begin(departure, None, shard, contacts)
                };
                None
            }
            (Step::Copying(copying), Some(departure)) => {
                copying.awaits_seal(departure).then_some(Operation::Seal(departure.number))
            }
            (Step::Decided(departure, verdict), _) => {
                Some(Operation::Conclude(departure.number, Some(verdict.clone())))
            }
            _ => None,
        };
        if let Some(operation) = operation {
            own.submit(now, Task::Move, &operation, cluster);
        }
    }

    /// Logs a move when its last batch has ended.
    fn log_moved(&mut self, shard: &Shard, cluster: &mut ClusterView<'_>) {
        if let Some((to, slots)) =
            self.moved.take_if(|(to, _)| shard.plan.first().is_none_or(|it| it.to != *to))
        {
            cluster.notify(Notice::SlotsMoved { slots, to });
        }
    }

    /// Becomes idle if the departure is not the present one any more.
    fn forget_ended(&mut self, now: Instant, shard: &Shard) {
        let departure = match &self.step {
            Step::Idle => return,
            Step::Departed(number, _) | Step::Comparing(number, _) | Step::Asking(number) => Err(*number),
            Step::Beginning(departure, _) | Step::Decided(departure, _) => Ok(departure),
            Step::Copying(copying) => Ok(&copying.departure),
        };
        let number = departure.map_or_else(|number| number, |departure| departure.number);
        if shard.departure.as_ref().is_some_and(|present| present.number == number) {
            return;
        }
        if let Ok(Departure { to, slots, .. }) = departure
            && !slots.overlaps(&shard.slots())
        {
            self.moved.get_or_insert((*to, 0)).1 += slots.len();
            // The announcement of the receiver can overtake its reply to the last part.
            self.note_adoption(now);
            self.step = Step::Idle;
        }
        self.interrupt();
    }
}

/// Asks the receiver to begin.
fn begin(departure: &Departure, shift: Option<i64>, shard: &Shard, contacts: &mut Contacts) -> Step {
    let Departure { number, to, slots, .. } = departure.clone();
    contacts.send(
        to,
        Purpose::Move(number),
        Operation::Begin(shard.id, number, slots, shard.directory.clone()),
    );
    Step::Beginning(departure.clone(), shift)
}

impl Copying {
    fn new(from: ShardId, departure: &Departure, shift: Option<i64>) -> Copying {
        let copy = match shift {
            Some(shift) => SlotCopy::exact(from, departure.clone(), shift),
            None => SlotCopy::new(from, departure.clone()),
        };
        Copying { departure: departure.clone(), copy, in_flight: 0, has_sent_last: false, is_filling: false }
    }

    /// Whether the receiver has nearly everything. `departure` is the one in the replicated state.
    fn awaits_seal(&self, departure: &Departure) -> bool {
        !departure.is_sealed && self.in_flight == 0 && self.copy.has_caught_up()
    }

    fn send_parts(
        &mut self,
        departure: &Departure,
        (store, time): (&Store, ClusterTime),
        contacts: &mut Contacts,
    ) {
        self.is_filling = false;
        while self.in_flight < PARTS_IN_FLIGHT_MAX
            && !self.has_sent_last
            && (departure.is_sealed || !self.copy.has_caught_up())
        {
            if !self.copy.fill(store) {
                self.is_filling = true;
                return;
            }
            let part = self.copy.next_part(store, time);
            (self.in_flight, self.has_sent_last) = (self.in_flight + 1, part.is_last);
            contacts.send(departure.to, Purpose::Move(departure.number), Operation::Store(part));
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_store::shards::{Exchange, Move, SetId, SlotSet};

    use super::*;

    /// A shard whose first two slots are about to leave.
    fn departing() -> Store {
        let (mut store, mut other, to) = (Store::latest(), Store::latest(), ShardId(2));
        store.enable_shards(ShardId(1), SetId(7)).unwrap();
        other.join_shards(to, store.shard().unwrap()).unwrap();
        other.execute_on_shard(Operation::Share(Exchange::Complete)).unwrap();
        store.execute_on_shard(Operation::Merge(other.shard().unwrap().directory.clone())).unwrap();
        store.plan_move(Move { to, slots: SlotSet::all() }).unwrap();
        store.execute_on_shard(Operation::DepartWith(2)).unwrap();
        store
    }

    #[test]
    fn batches_grow_if_the_announcement_of_an_adoption_overtakes_the_reply() {
        let store = departing();
        let mut shard = Shard::clone(store.shard().unwrap());
        let departure = shard.departure.take().unwrap();
        let step = Step::Copying(Box::new(Copying::new(shard.id, &departure, Some(0))));
        let mut departures = Departures { step, refusals: 1, ..Departures::default() };
        shard.directory.reassign(&departure.slots, departure.to);
        departures.forget_ended(Instant(0), &shard);
        assert_eq!((departures.batch_size.slots(&store, &shard), departures.refusals), (4, 0));
    }

    #[test]
    fn a_receiver_that_is_never_ready_is_reported_until_it_begins() {
        let store = departing();
        let (shard, mut departures) = (store.shard().unwrap(), Departures::default());
        let departure = shard.departure.as_ref().unwrap();
        let mut problem_after = |reply| {
            departures.step = Step::Beginning(departure.clone(), Some(0));
            let response = (Purpose::Move(departure.number), Some(reply));
            departures.handle(Instant(0), response, (&store, shard), &mut Contacts::default());
            departures.problem(shard)
        };
        assert!((1..POSTPONEMENTS_MAX).all(|_| problem_after(Value::Nil).is_none()));
        assert!(problem_after(Value::Nil).is_some_and(|it| it.contains("00000002 accepts no slots")));
        assert_eq!(problem_after(Value::Okay), None);
    }
}
