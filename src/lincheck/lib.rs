//! A linearizability checker.
//!
//! A history consists of the [`Operation`]s of all clients, with the times of their invocation and return. It
//! is linearizable if each operation can be assigned a time between its invocation and its return, such that
//! a sequential store that executes the operations in the order of these times gives the same replies.
//! [`check`] searches for such an order.
//!
//! * [`Outcome::Done`]: the operation was executed once, with this reply.
//! * [`Outcome::Nothing`]: the operation was not and will not be executed.
//! * [`Outcome::Unknown`]: the operation was or will be executed once, at any time after its invocation, or
//!   never.
//!
//! # Algorithm
//!
//! 1. `groups.rs`: a history is linearizable if and only if the history of each key is. Keys that occur in
//!    the same operation are checked together.
//! 2. `register.rs`: if there are only reads and writes, and every value is written once, the times of
//!    invocations and returns decide in O(n log n) (Gibbons and Korach, 1997).
//! 3. `search.rs`: otherwise a search tries possible orders (Wing and Gong, 1993) and caches visited
//!    configurations (Lowe, 2017). It can take exponential time, so the number of steps is limited. Beyond
//!    the limit, the verdict is [`Verdict::Undecided`].
//! 4. A group of keys for which the search reached the limit is checked again key by key. That can find a
//!    violation, but cannot prove that there is none.
//! 5. `explain.rs`: reduces a violation to a few operations.
//!
//! A caller that knows the order of the writes can avoid the search: see [`check_with_order`].

mod explain;
mod groups;
mod model;
mod operation;
mod register;
mod search;
#[cfg(test)]
mod tests;
mod witness;

pub use explain::{Section, Violation};
use groups::Group;
pub use model::ModelStore;
pub use operation::{Action, Answer, Instant, Key, Operation, Outcome, Value};
use search::SearchResult;

/// The result of a check.
#[derive(Clone, Debug)]
pub enum Verdict {
    /// The history is linearizable.
    Linearizable,
    /// The history is not linearizable.
    Violated(Box<Violation>),
    /// The search reached its limit for these keys. The histories of the other keys are linearizable.
    Undecided(Vec<Key>),
}

impl Verdict {
    /// Whether the history is linearizable.
    pub fn is_linearizable(&self) -> bool {
        matches!(self, Verdict::Linearizable)
    }
}

/// Checks a history that starts with an empty store. The operations can be in any order. `steps_max` limits
/// the search for each group of keys; `CHECK_STEPS_MAX` is a good
/// value.
pub fn check(history: &[Operation], steps_max: u64) -> Verdict {
    check_groups(groups::partition(history), steps_max)
}

/// Like [`check`], but first tries the writes in this order, which takes no search. The order is verified: a
/// wrong one only costs time.
pub fn check_with_order(history: &[Operation], writes: &[Action], steps_max: u64) -> Verdict {
    let mut groups = groups::partition(history);
    groups.retain(|group| !witness::is_linearized_by(&group.operations, writes));
    check_groups(groups, steps_max)
}

fn check_groups(groups: Vec<Group<'_>>, steps_max: u64) -> Verdict {
    let mut undecided = Vec::new();
    for group in groups {
        match check_group(&group, steps_max) {
            Verdict::Linearizable => {}
            Verdict::Undecided(keys) => undecided.extend(keys),
            violated @ Verdict::Violated(_) => return violated,
        }
    }
    if undecided.is_empty() { Verdict::Linearizable } else { Verdict::Undecided(undecided) }
}

/// Uses the fast check of `register.rs` if it applies, and the search otherwise.
fn check_group(group: &Group, steps_max: u64) -> Verdict {
    if let Some(result) = register::check(group) {
        return match result {
            Ok(()) => Verdict::Linearizable,
            Err(violation) => Verdict::Violated(Box::new(violation)),
        };
    }
    match search::search(&group.operations, steps_max) {
        SearchResult::Linearizable => Verdict::Linearizable,
        SearchResult::Violated(dead_end) => {
            Verdict::Violated(Box::new(explain::explain(&group.operations, dead_end, steps_max)))
        }
        SearchResult::LimitReached if group.keys.len() > 1 => check_key_by_key(group, steps_max),
        SearchResult::LimitReached => Verdict::Undecided(group.keys.clone()),
    }
}

/// Checks each key alone, which finds some of the violations.
fn check_key_by_key(group: &Group, steps_max: u64) -> Verdict {
    for single in group.split() {
        if let violated @ Verdict::Violated(_) = check_group(&single, steps_max) {
            return violated;
        }
    }
    Verdict::Undecided(group.keys.clone())
}
