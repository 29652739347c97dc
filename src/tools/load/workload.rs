//! Chooses requests and evaluates replies, without I/O.
//!
//! Only requests of the measuring stage count. At the end of this stage, the load generator waits for their
//! replies. Requests that get no reply are counted as unknown. In an open loop, the stage of a request is
//! determined by its scheduled time, not by the time at which it is sent.

use std::time::Duration;

use quorate_base::limits::LOAD_IN_FLIGHT_BYTES_MAX;
use quorate_base::prng::Prng;
use quorate_wire::resp::ReplyView;

use super::connection::Pending;
use super::history::{History, Observed};
use super::keys::Keys;
use super::plan::{End, Kind, Pace, Plan};
use super::requests::Requests;
use super::statistics::Statistics;

/// How long to wait for a reply, in nanoseconds. If an open loop is behind its schedule at the end of the
/// measurement, it has the same time to send the remaining requests.
pub(super) const TIMEOUT: u64 = 10_000_000_000;

/// Maximum number of requests in the pipeline of a connection while keys are filled.
const FILL_PIPELINE: usize = 64;

/// Size of a request without its value in bytes, rounded up.
const HEADER_BYTES: usize = 128;

/// The code under which the statistics count replies of the wrong type.
const WRONG_TYPE: &[u8] = b"(another type)";

/// The stages of a measurement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stage {
    /// Opening all connections.
    Connecting,
    /// Writing every key once.
    Filling {
        /// The next key.
        next: u32,
    },
    /// Sending requests that do not count.
    Warming,
    /// Sending requests that count.
    Measuring,
    /// Waiting for the last replies.
    Draining {
        /// When to stop waiting, in nanoseconds.
        until: u64,
    },
    /// The measurement is complete.
    Done,
}

#[derive(Debug)]
pub(super) struct Workload<'p> {
    pub(super) plan: &'p Plan,
    pub(super) requests: Requests,
    keys: Keys,
    prng: Prng,
    pub(super) stage: Stage,
    pub(super) statistics: Statistics,
    pub(super) history: Option<History>,
    /// The number of writes so far, which is the number of the next value.
    writes: u64,
    /// Requests without a reply.
    pub(super) in_flight: usize,
    /// Replies in all stages, including errors.
    pub(super) replies: u64,
    /// Error replies in all stages.
    pub(super) errors: u64,
    /// Keys that may not have been written in the filling stage.
    pub(super) unfilled: u64,
    /// The scheduled time of the first request in an open loop.
    schedule_start: u64,
    /// The number of scheduled requests so far in an open loop. It determines the scheduled time of the next
    /// one.
    scheduled: u64,
    /// The start of the measurement; `u64::MAX` while it is unknown.
    measured_from: u64,
    /// The end of the measurement; `u64::MAX` while it is unknown, and if it depends on the number of
    /// requests.
    measured_until: u64,
    /// The number of requests that are still to be measured; no limit if the measurement ends after a time.
    remaining: u64,
    /// The time of the last measured reply.
    last_reply: u64,
    /// Scheduled requests that were not sent.
    pub(super) unsent: u64,
    /// Whether the measurement was interrupted, or the history is full.
    pub(super) is_interrupted: bool,
}

impl<'p> Workload<'p> {
    pub(super) fn new(plan: &'p Plan) -> Workload<'p> {
        Workload {
            plan,
            requests: Requests::new(plan),
            keys: Keys::new(plan.distribution, plan.keys),
            prng: Prng::new(plan.seed),
            stage: Stage::Connecting,
            statistics: Statistics::default(),
            history: plan.is_checked.then(History::new),
            writes: 0,
            in_flight: 0,
            replies: 0,
            errors: 0,
            unfilled: 0,
            schedule_start: 0,
            scheduled: 0,
            measured_from: u64::MAX,
            measured_until: u64::MAX,
            remaining: u64::MAX,
            last_reply: 0,
            unsent: 0,
            is_interrupted: false,
        }
    }

    /// The time from the start of the measurement to the last reply, in nanoseconds.
    pub(super) fn measured(&self) -> u64 {
        self.last_reply.saturating_sub(self.measured_from)
    }

    /// The current maximum number of requests in flight per connection.
    pub(super) fn pipeline(&self) -> usize {
        if !matches!(self.stage, Stage::Filling { .. }) {
            return self.plan.pipeline;
        }
        let request_bytes = self.plan.value.high + HEADER_BYTES;
        (LOAD_IN_FLIGHT_BYTES_MAX / (self.plan.clients * request_bytes)).clamp(1, FILL_PIPELINE)
    }

    /// Whether requests currently have a scheduled time.
    pub(super) fn is_scheduled(&self) -> bool {
        matches!(self.plan.pace, Pace::Open { .. }) && matches!(self.stage, Stage::Warming | Stage::Measuring)
    }

    /// The scheduled time of the next request. `None` in a closed loop, and after the last request.
    pub(super) fn due(&self) -> Option<u64> {
        match self.plan.pace {
            Pace::Open { rate } if self.is_scheduled() => {
                let offset = u128::from(self.scheduled) * 1_000_000_000 / u128::from(rate);
                Some(self.schedule_start + u64::try_from(offset).expect("less than 500 years"))
                    .filter(|due| *due < self.measured_until && self.remaining > 0)
            }
            _ => None,
        }
    }

    /// The next scheduled request if it is due.
    pub(super) fn next_due(&mut self, client: usize, now: u64) -> Option<Pending> {
        let due = self.due().filter(|due| *due <= now)?;
        self.scheduled += 1;
        let request = self.choose(client, due, now)?;
        if request.is_measured {
            self.statistics.lateness.saturating_record(now - due);
        }
        Some(request)
    }

    /// The next request without a scheduled time.
    pub(super) fn next(&mut self, client: usize, now: u64) -> Option<Pending> {
        self.choose(client, now, now)
    }

    /// Chooses the next request. Its latency is measured from `since`. `None` if this stage sends no more
    /// requests.
    fn choose(&mut self, client: usize, since: u64, now: u64) -> Option<Pending> {
        let is_measured = since >= self.measured_from;
        let (kind, key) = match &mut self.stage {
            Stage::Filling { next } if *next < self.plan.keys => {
                *next += 1;
                (Kind::Set, *next - 1)
            }
            Stage::Warming | Stage::Measuring if self.remaining > 0 => {
                let kind = self.plan.mix.kind(self.prng.below(self.plan.mix.total()));
                (kind, if kind == Kind::Ping { 0 } else { self.keys.next_key(&mut self.prng) })
            }
            _ => return None,
        };
        if self.history.as_ref().is_some_and(History::is_full) {
            self.interrupt(now);
            return None;
        }
        self.in_flight += 1;
        if is_measured {
            self.statistics.count_sent(kind);
            self.remaining -= 1;
        }
        // The number of the value to write. With a history, it is the index of the request.
        let mut index = self.writes;
        self.writes += u64::from(kind == Kind::Set);
        if let Some(history) = &mut self.history
            && kind != Kind::Ping
        {
            let client = u32::try_from(client).expect("the number of clients is limited");
            index = history.invoke(client, kind, key, now);
        }
        Some(Pending { kind, key, redirections: 0, is_measured, since, index })
    }

    /// Evaluates a reply.
    pub(super) fn complete(&mut self, pending: Pending, view: ReplyView<'_>, now: u64) {
        self.in_flight -= 1;
        self.replies += 1;
        if pending.is_measured {
            self.last_reply = now;
        }
        let observed = match self.observe(pending.kind, view) {
            Ok(observed) => {
                if pending.is_measured {
                    let is_missing = observed == Observed::Nil;
                    self.statistics.count_answered(pending.kind, now - pending.since, is_missing);
                }
                observed
            }
            Err(code) => {
                self.errors += 1;
                self.unfilled += u64::from(matches!(self.stage, Stage::Filling { .. }));
                if pending.is_measured {
                    self.statistics.count_error(code);
                }
                if is_not_executed(code) { Observed::NotExecuted } else { Observed::Unknown }
            }
        };
        if let Some(history) = &mut self.history
            && pending.kind != Kind::Ping
        {
            history.complete(pending.index, now, observed);
        }
    }

    /// The meaning of a reply, or its error code.
    fn observe<'a>(&mut self, kind: Kind, view: ReplyView<'a>) -> Result<Observed, &'a [u8]> {
        match (kind, view) {
            (Kind::Set, ReplyView::Simple(b"OK")) | (Kind::Ping, ReplyView::Simple(b"PONG")) => {
                Ok(Observed::Ok)
            }
            (Kind::Get, ReplyView::Null) => Ok(Observed::Nil),
            (Kind::Get, ReplyView::Bulk(value)) => Ok(match &mut self.history {
                None => Observed::Ok,
                Some(history) => match self.requests.number_of(value) {
                    Some(number) => Observed::Value(number),
                    None => history.add_foreign(value),
                },
            }),
            (Kind::Incr, ReplyView::Integer(number)) => Ok(Observed::Integer(number)),
            (_, ReplyView::Error(text)) => Err(text.split(|byte| *byte == b' ').next().unwrap_or_default()),
            _ => Err(WRONG_TYPE),
        }
    }

    /// Counts a request whose connection was lost before the reply.
    pub(super) fn lose(&mut self, pending: Pending, now: u64) {
        self.in_flight -= 1;
        if pending.is_measured {
            self.statistics.unknown += 1;
            self.last_reply = now;
        }
        self.unfilled += u64::from(matches!(self.stage, Stage::Filling { .. }));
    }

    /// Ends the connecting stage. Without `--fill`, the filling stage is complete at once.
    pub(super) fn start(&mut self) {
        self.stage = Stage::Filling { next: if self.plan.is_filled { 0 } else { self.plan.keys } };
    }

    /// Enters the next stage if the current one is complete. Returns whether it did.
    pub(super) fn advance(&mut self, now: u64) -> bool {
        let next = match self.stage {
            Stage::Filling { next } if next == self.plan.keys && self.in_flight == 0 => {
                self.start_schedule(now);
                Stage::Warming
            }
            Stage::Warming if now >= self.measured_from => Stage::Measuring,
            Stage::Measuring if self.is_complete(now) => {
                self.unsent = self.count_unsent(now);
                Stage::Draining { until: now + TIMEOUT }
            }
            Stage::Draining { until } if self.in_flight == 0 || now >= until => Stage::Done,
            _ => return false,
        };
        self.stage = next;
        true
    }

    /// Determines when the measurement begins and ends.
    fn start_schedule(&mut self, now: u64) {
        self.schedule_start = now;
        self.measured_from = now + nanoseconds(self.plan.warmup);
        self.last_reply = self.measured_from;
        match self.plan.end {
            End::After(time) => self.measured_until = self.measured_from + nanoseconds(time),
            End::Requests(count) => self.remaining = count,
        }
    }

    /// Whether no further request has to be sent.
    fn is_complete(&self, now: u64) -> bool {
        let is_complete = match self.plan.pace {
            Pace::Closed => self.remaining == 0,
            Pace::Open { .. } => self.due().is_none(),
        };
        is_complete || now >= self.measuring_deadline()
    }

    /// When the measuring stage ends at the latest. An open loop can be late.
    fn measuring_deadline(&self) -> u64 {
        match self.plan.pace {
            Pace::Closed => self.measured_until,
            Pace::Open { .. } => self.measured_until.saturating_add(TIMEOUT),
        }
    }

    /// The number of requests that were due before `now` but not sent.
    fn count_unsent(&self, now: u64) -> u64 {
        let Pace::Open { rate } = self.plan.pace else { return 0 };
        if self.due().is_none() {
            return 0;
        }
        let time = now.min(self.measured_until) - self.schedule_start;
        let total = (u128::from(time) * u128::from(rate)).div_ceil(1_000_000_000);
        u64::try_from(total).map_or(0, |total| total.saturating_sub(self.scheduled)).min(self.remaining)
    }

    /// Ends the measurement early. The caller has sent all due requests for which a connection was free.
    pub(super) fn stop(&mut self, now: u64) {
        self.unsent = self.count_unsent(now);
        self.interrupt(now);
    }

    /// Sends no further requests, and waits for the pending replies.
    fn interrupt(&mut self, now: u64) {
        self.is_interrupted = true;
        self.stage = Stage::Draining { until: now + TIMEOUT };
    }

    /// When [`Workload::advance`] must be called even if there is no event.
    pub(super) fn deadline(&self) -> u64 {
        match self.stage {
            Stage::Warming => self.measured_from,
            Stage::Measuring => self.measuring_deadline(),
            Stage::Draining { until } => until,
            Stage::Connecting | Stage::Filling { .. } | Stage::Done => u64::MAX,
        }
    }
}

/// Whether an error guarantees that the request was not and will not be executed. These are the codes of
/// quorate. With other servers, [`ErrorClass::Retryable`](super::ErrorClass) codes may not be a guarantee.
fn is_not_executed(code: &[u8]) -> bool {
    matches!(code, b"TRYAGAIN" | b"CLUSTERDOWN" | b"LOADING" | b"MISCONF")
}

/// The duration in nanoseconds. The result is limited, so that sums of times do not overflow.
fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX / 4)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::tests::plan;

    #[test]
    fn requests_that_were_due_before_the_end_are_counted_as_unsent() {
        let second = 1_000_000_000;
        for (end, unsent) in [(End::After(Duration::from_secs(10)), 700), (End::Requests(500), 200)] {
            let plan = Plan { pace: Pace::Open { rate: 1_000 }, end, ..plan(&[]) };
            let mut workload = Workload::new(&plan);
            workload.start();
            while workload.advance(0) {}
            assert_eq!(workload.stage, Stage::Measuring);
            assert!((0..300).all(|_| workload.next_due(0, second).is_some()));
            workload.stop(second);
            assert_eq!(workload.unsent, unsent);
        }
    }
}
