//! Checks that blocked clients lose no element, and get none twice (M7).

use std::collections::{BTreeMap, BTreeSet};

use quorate_store::Value;

use super::workload::{Kind, Request, key};
use crate::checks::history::RequestOutcome;
use crate::oracle::{Checked, fail};

/// What the clients know about the queue of each hash tag.
#[derive(Default)]
pub(super) struct Queues(BTreeMap<Vec<u8>, Queue>);

#[derive(Default)]
struct Queue {
    /// The elements that were acknowledged.
    pushed: BTreeSet<Vec<u8>>,
    /// The elements that were reported as not added.
    rejected: BTreeSet<Vec<u8>>,
    received: Vec<Vec<u8>>,
    /// The number of requests that may have taken an element, but have got no reply.
    uncertain: usize,
    was_deleted: bool,
}

impl Queues {
    /// Records the outcome of the request with this number.
    pub(super) fn add(&mut self, number: u64, request: &Request, outcome: RequestOutcome<'_>) {
        let queue = self.0.entry(key(request.tag, "q").into_bytes()).or_default();
        let element = number.to_string().into_bytes();
        match (&request.kind, outcome) {
            (Kind::Push, RequestOutcome::Done(_)) => drop(queue.pushed.insert(element)),
            (Kind::Push, RequestOutcome::Nothing) => drop(queue.rejected.insert(element)),
            (Kind::Pop, RequestOutcome::Unknown) => queue.uncertain += 1,
            (Kind::Pop, RequestOutcome::Done(Value::Array(reply))) => {
                if let [_, Value::Bytes(element)] = &reply[..] {
                    queue.received.push(element.to_vec());
                }
            }
            _ => {}
        }
    }

    /// `FLUSHALL` has deleted a key.
    pub(super) fn note_deletion(&mut self, key: &[u8]) {
        self.0.entry(key.to_vec()).or_default().was_deleted = true;
    }

    /// Called at the end. `remaining` returns the elements of a list, or `None` if a recovery may have
    /// changed them.
    pub(super) fn check(&self, remaining: impl Fn(&[u8]) -> Option<Vec<Vec<u8>>>) -> Checked {
        for (key, queue) in &self.0 {
            let Some(remaining) = remaining(key) else { continue };
            let (name, mut found) = (key.escape_ascii(), BTreeSet::new());
            for element in queue.received.iter().cloned().chain(remaining) {
                if queue.rejected.contains(&element) || !found.insert(element.clone()) {
                    let element = element.escape_ascii();
                    return fail(
                        "M7",
                        format!("{name} had the element {element} more often than it was added"),
                    );
                }
            }
            let (lost, uncertain) = (queue.pushed.difference(&found).count(), queue.uncertain);
            if lost > uncertain && !queue.was_deleted {
                return fail(
                    "M7",
                    format!("{name} has lost {lost} elements; {uncertain} clients got no reply"),
                );
            }
        }
        Ok(())
    }
}
