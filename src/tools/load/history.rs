//! Records requests and results for the linearizability check.
//!
//! A record takes 48 bytes, so that millions fit in memory. A value is represented by its number, which is
//! the index of the record of its write. The check converts the records to the operations of
//! [`quorate_lincheck`], one key at a time. Keys are independent because no request has more than one.

use quorate_base::limits::{CHECK_STEPS_MAX, LOAD_HISTORY_MAX};
use quorate_lincheck::{Action, Answer, Instant, Operation, Outcome, Value, Verdict, Violation};

use super::plan::Kind;
use super::requests::{Requests, stamp};

/// Maximum number of stored values that the server returned although no request wrote them. A single one
/// already proves a violation.
const FOREIGN_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct History {
    records: Vec<Record>,
    /// Values that no request wrote.
    foreign: Vec<Value>,
}

#[derive(Clone, Copy, Debug)]
struct Record {
    /// When the request was sent, in nanoseconds.
    invoked: u64,
    /// When the reply arrived, in nanoseconds. 0 until then.
    returned: u64,
    /// The number of the key.
    key: u32,
    client: u32,
    kind: Kind,
    observed: Observed,
}

const _: () = assert!(size_of::<Record>() <= 48, "limits.rs relies on this");

/// The result of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Observed {
    /// The request may have been executed.
    Unknown,
    /// The request was not executed.
    NotExecuted,
    Ok,
    Nil,
    /// The value with this number.
    Value(u64),
    Integer(i64),
    /// A value that no request wrote: its index in [`History::foreign`].
    Foreign(usize),
}

/// The result of a check.
#[derive(Clone, Debug)]
pub struct Checked {
    /// The number of requests in the history.
    pub operations: usize,
    /// The number of keys.
    pub keys: usize,
    /// The verdict.
    pub judgement: Judgement,
}

/// The verdict for all keys.
#[derive(Clone, Debug)]
pub enum Judgement {
    /// The history is linearizable.
    Linearizable,
    /// The history of a key is not linearizable.
    Violated(Box<Violation>),
    /// The search reached its limit for this number of keys. The other keys are linearizable.
    Undecided(usize),
}

impl History {
    pub(super) fn new() -> History {
        History { records: Vec::new(), foreign: Vec::new() }
    }

    /// Whether no more requests can be recorded.
    pub(super) fn is_full(&self) -> bool {
        self.records.len() >= LOAD_HISTORY_MAX
    }

    /// Records a request and returns its index.
    pub(super) fn invoke(&mut self, client: u32, kind: Kind, key: u32, invoked: u64) -> u64 {
        assert!(!self.is_full(), "the caller checks this");
        self.records.push(Record { invoked, returned: 0, key, client, kind, observed: Observed::Unknown });
        self.records.len() as u64 - 1
    }

    /// Records the result of a request.
    pub(super) fn complete(&mut self, index: u64, returned: u64, observed: Observed) {
        let record = &mut self.records[usize::try_from(index).expect("an index in memory")];
        (record.returned, record.observed) = (returned, observed);
    }

    /// Stores a value that no request wrote. When the maximum is reached, returns the last stored value
    /// instead.
    pub(super) fn add_foreign(&mut self, value: &[u8]) -> Observed {
        if self.foreign.len() < FOREIGN_MAX {
            self.foreign.push(value.into());
        }
        Observed::Foreign(self.foreign.len() - 1)
    }

    /// Checks the history of each key until one is not linearizable.
    pub(super) fn check(&self, requests: &Requests) -> Checked {
        let key = |index: &u32| {
            let record = &self.records[*index as usize];
            // INCR has its own keys: the counter with number 1 is not the value with number 1.
            (record.kind == Kind::Incr, record.key)
        };
        let count = u32::try_from(self.records.len()).expect("the limit is less than 2^32");
        let mut indices: Vec<u32> = (0..count).collect();
        indices.sort_unstable_by_key(|index| (key(index), *index));
        let (mut keys, mut undecided) = (0, 0);
        let mut judgement = Judgement::Linearizable;
        for group in indices.chunk_by(|one, other| key(one) == key(other)) {
            keys += 1;
            match quorate_lincheck::check(&self.operations(group, requests), CHECK_STEPS_MAX) {
                Verdict::Linearizable => {}
                Verdict::Undecided(_) => undecided += 1,
                Verdict::Violated(violation) => {
                    judgement = Judgement::Violated(violation);
                    break;
                }
            }
        }
        if undecided > 0 && matches!(judgement, Judgement::Linearizable) {
            judgement = Judgement::Undecided(undecided);
        }
        Checked { operations: self.records.len(), keys, judgement }
    }

    /// Converts the records with these indices, which have the same key, for the linearizability checker.
    fn operations(&self, indices: &[u32], requests: &Requests) -> Vec<Operation> {
        let first = &self.records[indices[0] as usize];
        let key: quorate_lincheck::Key = requests.key(first.kind, first.key).into();
        let operation = |index: &u32| {
            let record = &self.records[*index as usize];
            let key = key.clone();
            let action = match record.kind {
                Kind::Set => Action::Set { key, value: stamp(u64::from(*index)).as_slice().into() },
                Kind::Incr => Action::Add { key, delta: 1 },
                Kind::Get | Kind::Ping => Action::Get { key },
            };
            let outcome = match record.observed {
                Observed::Unknown => Outcome::Unknown,
                Observed::NotExecuted => Outcome::Nothing,
                observed => {
                    Outcome::Done { returned: Instant(record.returned), answer: self.answer(observed) }
                }
            };
            let client = u64::from(record.client);
            Operation { client, invoked: Instant(record.invoked), action, outcome }
        };
        indices.iter().map(operation).collect()
    }

    /// Converts the result of a request for the linearizability checker.
    fn answer(&self, observed: Observed) -> Answer {
        match observed {
            Observed::Unknown | Observed::NotExecuted => Answer::Any,
            Observed::Ok => Answer::Okay,
            Observed::Nil => Answer::Nil,
            Observed::Value(number) => Answer::Bytes(stamp(number).as_slice().into()),
            Observed::Integer(number) => Answer::Number(number),
            Observed::Foreign(index) => Answer::Bytes(self.foreign[index].clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::tests::plan;

    fn check(history: &History) -> String {
        let checked = history.check(&Requests::new(&plan(&["check"])));
        match checked.judgement {
            Judgement::Linearizable => "linearizable".to_owned(),
            Judgement::Violated(violation) => violation.to_string(),
            Judgement::Undecided(keys) => format!("{keys} undecided"),
        }
    }

    /// Two writes of key 1, with a write of key 2 and an increment of counter 1 between them.
    fn history() -> History {
        let mut history = History::new();
        for (kind, key, observed) in [
            (Kind::Set, 1, Observed::Ok),
            (Kind::Set, 2, Observed::Ok),
            (Kind::Incr, 1, Observed::Integer(1)),
        ] {
            let index = history.invoke(0, kind, key, 10);
            history.complete(index, 20, observed);
        }
        let index = history.invoke(0, Kind::Set, 1, 30);
        history.complete(index, 40, Observed::Ok);
        history
    }

    fn check_read(observed: Observed) -> String {
        let mut history = history();
        let observed =
            if observed == Observed::Foreign(0) { history.add_foreign(b"foreign") } else { observed };
        let index = history.invoke(1, Kind::Get, 1, 50);
        history.complete(index, 60, observed);
        check(&history)
    }

    #[test]
    fn a_read_must_return_the_last_value() {
        assert_eq!(check(&history()), "linearizable");
        assert_eq!(check_read(Observed::Value(3)), "linearizable");
        assert_eq!(check_read(Observed::Unknown), "linearizable");
        for observed in [Observed::Value(0), Observed::Value(1), Observed::Nil, Observed::Foreign(0)] {
            let text = check_read(observed);
            assert!(text.starts_with("no order explains") && text.contains("key:000000000001"), "{text}");
        }
    }

    #[test]
    fn only_a_write_that_may_have_been_executed_can_be_read() {
        for (observed, is_valid) in [(Observed::NotExecuted, false), (Observed::Unknown, true)] {
            let mut history = history();
            let write = history.invoke(0, Kind::Set, 1, 45);
            history.complete(write, 47, observed);
            let read = history.invoke(1, Kind::Get, 1, 50);
            history.complete(read, 60, Observed::Value(write));
            assert_eq!(check(&history) == "linearizable", is_valid, "{observed:?}");
        }
    }

    #[test]
    fn an_increment_that_is_executed_twice_is_a_violation() {
        for (number, is_valid) in [(2, true), (3, false), (1, false)] {
            let mut history = history();
            let index = history.invoke(1, Kind::Incr, 1, 30);
            history.complete(index, 40, Observed::Integer(number));
            assert_eq!(check(&history) == "linearizable", is_valid, "{number}");
        }
    }
}
