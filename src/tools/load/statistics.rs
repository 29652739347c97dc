//! Counters and latencies.
//!
//! Every request that was sent is finally counted in one of these fields:
//!
//! * `answered`: the reply was successful.
//! * `refused`: the error says that the request was not executed.
//! * `uncertain`: the error says that the request may have been executed.
//! * `failed`: another error.
//! * `unknown`: the connection was lost before the reply.
//!
//! Latencies do not include errors, which are often faster.

use std::collections::BTreeMap;

use hdrhistogram::Histogram;

use super::plan::Kind;

/// Maximum number of error codes that are counted separately.
const CODES_MAX: usize = 32;

/// The name under which all further error codes are counted.
const OTHER_CODES: &str = "(others)";

/// Longest latency that the histograms distinguish, in nanoseconds: ten minutes.
const LATENCY_MAX: u64 = 600_000_000_000;

/// Precision of the histograms in decimal digits.
const LATENCY_DIGITS: u8 = 3;

/// Whether a request was executed, according to its error reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErrorClass {
    /// The request was not executed and can be repeated.
    Retryable,
    /// The request may have been executed.
    Uncertain,
    /// Any other error.
    Failed,
}

impl ErrorClass {
    /// Classifies an error by its code. The codes are those of quorate, Redis and compatible servers.
    pub(super) fn of(code: &[u8]) -> ErrorClass {
        match code {
            b"TRYAGAIN" | b"CLUSTERDOWN" | b"MISCONF" | b"BUSY" | b"LOADING" | b"MASTERDOWN"
            | b"NOREPLICAS" | b"NOLEADER" | b"NOCLUSTER" => ErrorClass::Retryable,
            b"UNCERTAIN" | b"TIMEOUT" => ErrorClass::Uncertain,
            _ => ErrorClass::Failed,
        }
    }
}

/// Statistics of one kind of request.
#[derive(Clone, Debug)]
pub struct KindStatistics {
    /// Requests that were sent.
    pub sent: u64,
    /// Requests with a successful reply.
    pub answered: u64,
    /// Successful replies to reads of keys without a value.
    pub misses: u64,
    /// The time from sending a request to its reply, in nanoseconds. In an open loop, from its scheduled
    /// time.
    pub latency: Histogram<u64>,
}

/// Statistics of all measured requests.
#[derive(Clone, Debug)]
pub struct Statistics {
    /// By kind, in the order of [`Kind::ALL`].
    pub kinds: [KindStatistics; Kind::ALL.len()],
    /// [`ErrorClass::Retryable`] errors.
    pub refused: u64,
    /// [`ErrorClass::Uncertain`] errors.
    pub uncertain: u64,
    /// [`ErrorClass::Failed`] errors, and replies of the wrong type.
    pub failed: u64,
    /// Requests without a reply, because the connection was lost.
    pub unknown: u64,
    /// Errors by code.
    pub codes: BTreeMap<String, u64>,
    /// The time from the scheduled time of a request to its sending, in nanoseconds.
    pub lateness: Histogram<u64>,
}

impl Default for Statistics {
    fn default() -> Statistics {
        let kind = KindStatistics { sent: 0, answered: 0, misses: 0, latency: histogram() };
        Statistics {
            kinds: [kind.clone(), kind.clone(), kind.clone(), kind],
            refused: 0,
            uncertain: 0,
            failed: 0,
            unknown: 0,
            codes: BTreeMap::new(),
            lateness: histogram(),
        }
    }
}

fn histogram() -> Histogram<u64> {
    Histogram::new_with_max(LATENCY_MAX, LATENCY_DIGITS).expect("the parameters are valid")
}

impl Statistics {
    pub(super) fn count_sent(&mut self, kind: Kind) {
        self.kinds[kind.index()].sent += 1;
    }

    /// Counts a successful reply with its latency. `is_missing`: the reply to a `GET` was nil.
    pub(super) fn count_answered(&mut self, kind: Kind, nanoseconds: u64, is_missing: bool) {
        let statistics = &mut self.kinds[kind.index()];
        statistics.answered += 1;
        statistics.misses += u64::from(is_missing);
        statistics.latency.saturating_record(nanoseconds);
    }

    pub(super) fn count_error(&mut self, code: &[u8]) {
        match ErrorClass::of(code) {
            ErrorClass::Retryable => self.refused += 1,
            ErrorClass::Uncertain => self.uncertain += 1,
            ErrorClass::Failed => self.failed += 1,
        }
        let name = String::from_utf8_lossy(code);
        let is_separate = self.codes.len() < CODES_MAX || self.codes.contains_key(name.as_ref());
        let name = if is_separate { name.into_owned() } else { OTHER_CODES.to_owned() };
        *self.codes.entry(name).or_default() += 1;
    }

    /// Requests of all kinds that were sent.
    pub fn sent(&self) -> u64 {
        self.kinds.iter().map(|kind| kind.sent).sum()
    }

    /// Requests of all kinds with a successful reply.
    pub fn answered(&self) -> u64 {
        self.kinds.iter().map(|kind| kind.answered).sum()
    }

    /// Requests with a result, or whose result is unknown.
    pub fn finished(&self) -> u64 {
        self.answered() + self.refused + self.uncertain + self.failed + self.unknown
    }

    /// The latencies of all kinds.
    pub fn latency(&self) -> Histogram<u64> {
        let mut all = histogram();
        for kind in &self.kinds {
            all += &kind.latency;
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_request_is_counted_once() {
        let mut statistics = Statistics::default();
        (0..5).for_each(|_| statistics.count_sent(Kind::Get));
        statistics.count_answered(Kind::Get, 1_000, true);
        for code in [&b"TRYAGAIN"[..], b"UNCERTAIN", b"ERR"] {
            statistics.count_error(code);
        }
        statistics.unknown += 1;
        assert_eq!((statistics.refused, statistics.uncertain, statistics.failed), (1, 1, 1));
        assert_eq!((statistics.sent(), statistics.finished()), (5, 5));
        assert_eq!(statistics.latency().len(), 1, "an error has no latency");
        assert_eq!(statistics.kinds[Kind::Get.index()].misses, 1);
    }

    #[test]
    fn the_number_of_error_codes_is_limited() {
        let mut statistics = Statistics::default();
        (0..1_000).for_each(|number| statistics.count_error(format!("E{number}").as_bytes()));
        assert_eq!(statistics.codes.len(), CODES_MAX + 1);
        assert_eq!(statistics.codes[OTHER_CODES], 1_000 - CODES_MAX as u64);
    }
}
