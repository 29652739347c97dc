//! Moves slots away, one move of the plan after the other.
//!
//! A leader only continues a departure that it has begun itself, and only until something fails. It ends all
//! others: at once if their slots are not sealed, and otherwise with the verdict of the receiver. If the
//! slots remain here, they are still in the plan, and the move begins again.

use quorate_base::time::{Instant, Now, Span};
use quorate_group::{ClusterView, Notice};
use quorate_store::shards::{Departure, Directory, Operation, Shard, ShardId, SlotCopy};
use quorate_store::{Key, Value};
use quorate_wire::resp::errors::ErrorKind;

use crate::announcements::directory_in;
use crate::contacts::{Contacts, Purpose};
use crate::own_requests::{OwnRequests, Task};

/// How many parts may be on the way. With two, the sender fills one while the receiver stores the other.
const PARTS_IN_FLIGHT_MAX: usize = 2;

/// The pause after a failure, and while the receiver is busy with other slots.
const PAUSE: Span = Span::milliseconds(100);

/// The plan is given up when the receiver has refused the parts of this many attempts in a row.
const REFUSALS_MAX: usize = 10;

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
}

#[derive(Debug, Default)]
enum Step {
    #[default]
    Idle,
    /// This leader has begun the departure with this number.
    Departed(u64),
    /// It has asked the receiver to begin.
    Beginning(Departure),
    Copying(Box<Copying>),
    /// It has asked for the verdict on the departure with this number.
    Asking(u64),
    /// It has the verdict, which is not in the log yet.
    Decided(Departure, Directory),
}

#[derive(Debug)]
struct Copying {
    departure: Departure,
    copy: SlotCopy,
    /// The number of parts without a reply.
    in_flight: usize,
    has_sent_last: bool,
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
            Step::Beginning(departure) => departure,
            Step::Copying(copying) => copying.departure,
            _ => return,
        };
        self.abandoned = Some((departure.to, departure.number));
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.paused_until
    }

    /// Handles the reply to an operation in the own log. Only `Depart` returns a number.
    pub(crate) fn handle_own(&mut self, reply: Option<&Value>) {
        if let (Step::Idle, Some(Value::Integer(number))) = (&self.step, reply) {
            self.step = Step::Departed(number.cast_unsigned());
        }
    }

    /// Handles a response of the receiver.
    pub(crate) fn handle(&mut self, now: Instant, purpose: Purpose, reply: Option<Value>, shard: &Shard) {
        let awaited = match &self.step {
            Step::Beginning(departure) => Purpose::Move(departure.number),
            Step::Copying(copying) => Purpose::Move(copying.departure.number),
            Step::Asking(number) => Purpose::Verdict(*number),
            _ => return,
        };
        if purpose != awaited {
            return;
        }
        let verdict = reply.as_ref().and_then(directory_in);
        match (&mut self.step, reply, verdict) {
            (Step::Copying(copying), _, Some(verdict)) => {
                (self.step, self.refusals) = (Step::Decided(copying.departure.clone(), verdict), 0);
            }
            (Step::Asking(number), _, Some(verdict)) => {
                let departure = shard.departure.clone().filter(|departure| departure.number == *number);
                self.step = departure.map_or(Step::Idle, |departure| Step::Decided(departure, verdict));
            }
            (Step::Beginning(departure), Some(Value::Okay), _) => {
                let (departure, copy) = (departure.clone(), SlotCopy::new(shard.id, departure.clone()));
                self.step =
                    Step::Copying(Box::new(Copying { departure, copy, in_flight: 0, has_sent_last: false }));
            }
            (Step::Beginning(departure), Some(Value::Nil), _) => {
                (self.step, self.paused_until) = (Step::Departed(departure.number), Some(now + PAUSE));
            }
            (Step::Copying(copying), Some(Value::Okay), _) => {
                copying.in_flight = copying.in_flight.saturating_sub(1);
            }
            (step, reply, _) => {
                if let (Step::Copying(copying), Some(Value::Error(error))) = (&step, reply) {
                    self.refusals += 1;
                    let is_full = ErrorKind::OutOfMemory.matches(error.as_bytes())
                        || ErrorKind::TooLarge.matches(error.as_bytes());
                    let to = copying.departure.to;
                    if is_full {
                        self.failure = Some(format!("the shard {to} cannot store the keys: {error}"));
                    } else if self.refusals >= REFUSALS_MAX {
                        self.failure = Some(format!(
                            "the shard {to} has ended {REFUSALS_MAX} attempts in a row, as it does after \
                             FLUSHALL: {error}"
                        ));
                    }
                }
                // Clients wait for sealed slots, so the first question for the verdict is not delayed.
                let is_urgent = shard.sealed().is_some() && !matches!(step, Step::Asking(_));
                self.paused_until = (!is_urgent).then_some(now + PAUSE);
                self.interrupt();
            }
        }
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
        self.forget_ended(shard, cluster);
        if let Some((to, number)) = self.abandoned.take() {
            contacts.send(to, Purpose::None, Operation::Close(shard.id, number));
        }
        if self.paused_until.is_some() || !own.is_free(Task::Move) {
            return;
        }
        if shard.plan.is_empty() {
            (self.failure, self.refusals) = (None, 0);
        }
        let operation = match (&mut self.step, &shard.departure) {
            _ if self.failure.is_some() => self.failure.as_deref().map(|text| Operation::GiveUp(text.into())),
            (Step::Idle, None) => (!shard.plan.is_empty()).then_some(Operation::Depart),
            (Step::Idle, Some(Departure { number, to, is_sealed: true, .. })) => {
                contacts.send(*to, Purpose::Verdict(*number), Operation::Close(shard.id, *number));
                self.step = Step::Asking(*number);
                None
            }
            (Step::Idle, Some(departure)) => Some(Operation::Conclude(departure.number, None)),
            (Step::Departed(_), Some(departure)) if !self.is_held => {
                let Departure { number, to, slots, .. } = departure.clone();
                let begin = Operation::Begin(shard.id, number, slots, shard.directory.clone());
                contacts.send(to, Purpose::Move(number), begin);
                self.step = Step::Beginning(departure.clone());
                None
            }
            (Step::Copying(copying), Some(departure)) => copying.proceed(now, departure, contacts, cluster),
            (Step::Decided(departure, verdict), _) => {
                Some(Operation::Conclude(departure.number, Some(verdict.clone())))
            }
            _ => None,
        };
        if let Some(operation) = operation {
            own.submit(now, Task::Move, &operation, cluster);
        }
    }

    /// Becomes idle if the departure is not the present one any more.
    fn forget_ended(&mut self, shard: &Shard, cluster: &mut ClusterView<'_>) {
        let departure = match &self.step {
            Step::Idle => return,
            Step::Departed(number) | Step::Asking(number) => Err(*number),
            Step::Beginning(departure) | Step::Decided(departure, _) => Ok(departure),
            Step::Copying(copying) => Ok(&copying.departure),
        };
        let number = departure.map_or_else(|number| number, |departure| departure.number);
        if shard.departure.as_ref().is_some_and(|present| present.number == number) {
            return;
        }
        if let Ok(Departure { to, slots, .. }) = departure
            && !slots.overlaps(&shard.slots())
        {
            cluster.notify(Notice::SlotsMoved { slots: slots.len(), to: *to });
            self.step = Step::Idle;
        }
        self.interrupt();
    }
}

impl Copying {
    /// Sends parts. Returns the operation that seals the slots when the receiver has nearly everything.
    fn proceed(
        &mut self,
        now: Now,
        departure: &Departure,
        contacts: &mut Contacts,
        cluster: &ClusterView<'_>,
    ) -> Option<Operation> {
        while self.in_flight < PARTS_IN_FLIGHT_MAX && !self.has_sent_last {
            if !departure.is_sealed && self.copy.has_caught_up() {
                return (self.in_flight == 0).then_some(Operation::Seal(departure.number));
            }
            let part = self.copy.next_part(cluster.store(), cluster.time(now.monotonic));
            (self.in_flight, self.has_sent_last) = (self.in_flight + 1, part.is_last);
            contacts.send(departure.to, Purpose::Move(departure.number), Operation::Store(part));
        }
        None
    }
}
