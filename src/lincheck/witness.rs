//! Builds one linearization from a proposed order of the writes, such as that of a log.
//!
//! The order only selects the operation that is tried next. Every operation must still get its reply from the
//! model, and follow all that returned before its invocation. So a wrong order cannot make a history pass.

#![allow(clippy::disallowed_types, reason = "no result depends on the order in this table")]

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::HashMap;

use super::model::ModelStore;
use super::operation::{Action, Answer, Instant, Operation, Outcome};

/// The operations that are not ordered yet, and the state after the others.
#[derive(Default)]
struct Remaining<'a> {
    state: ModelStore,
    /// Those that cannot come next, because another one returned before them. The earliest is the last.
    later: Vec<&'a Operation>,
    /// Those with a reply that can come next.
    done: Vec<&'a Operation>,
    /// How many with an unknown outcome can come next.
    unknown: HashMap<&'a Action, usize>,
}

/// Whether this order of the writes leads to a linearization. Writes without an operation are ignored.
pub(super) fn is_linearized_by(operations: &[Cow<'_, Operation>], writes: &[Action]) -> bool {
    let mut later: Vec<&Operation> = operations.iter().map(AsRef::as_ref).collect();
    later.sort_by_key(|operation| Reverse(operation.invoked));
    let mut remaining = Remaining { later, ..Remaining::default() };
    remaining.take_reads();
    for write in writes {
        if remaining.take_write(write) {
            remaining.take_reads();
        }
    }
    remaining.done.is_empty()
}

fn has_answer(operation: &Operation, expected: &Answer) -> bool {
    operation.answer().is_some_and(|answer| answer.matches(expected))
}

impl Remaining<'_> {
    /// Orders the reads that can come next and show the present state.
    fn take_reads(&mut self) {
        loop {
            self.admit_invoked();
            let count = self.done.len();
            self.done.retain(|it| !(it.action.is_read() && has_answer(it, &self.state.step(&it.action).0)));
            if self.done.len() == count {
                return;
            }
        }
    }

    /// Moves the operations that can come next out of `later`.
    fn admit_invoked(&mut self) {
        let returns = self.done.iter().filter_map(|operation| operation.returned());
        let mut earliest_return = returns.min().unwrap_or(Instant(u64::MAX));
        while let Some(operation) = self.later.pop_if(|operation| operation.invoked <= earliest_return) {
            match operation.outcome {
                Outcome::Done { returned, .. } => {
                    earliest_return = earliest_return.min(returned);
                    self.done.push(operation);
                }
                Outcome::Unknown => *self.unknown.entry(&operation.action).or_default() += 1,
                Outcome::Nothing => {}
            }
        }
    }

    /// Orders an operation with this action, and returns whether there is one. It is the one that returned
    /// first, because the others can still take a later place.
    fn take_write(&mut self, write: &Action) -> bool {
        let (answer, state) = self.state.step(write);
        let equal =
            self.done.iter().enumerate().filter(|(_, it)| it.action == *write && has_answer(it, &answer));
        match (equal.min_by_key(|(_, it)| it.returned()), self.unknown.get_mut(write)) {
            (Some((position, _)), _) => drop(self.done.swap_remove(position)),
            (None, Some(count @ 1..)) if state.is_some() => *count -= 1,
            _ => return false,
        }
        if let Some(state) = state {
            self.state = state;
        }
        true
    }
}
