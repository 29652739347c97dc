//! A simple, independent implementation of the queue of clients that wait for an element (C15).
//!
//! The model executes the commands in the order of the log. After each command, it gives the new elements to
//! the clients that have waited longest, and compares this with what the store has done. If a transaction has
//! added elements to several keys, the store decides which key comes first.
//!
//! To identify a request, its number is written into the last digits of the timeout of its blocking command:
//! `BLPOP l0 l1 0.2000000017` is request 17. For streams, see `sim/workload/streams.rs`.

use quorate_commands::{Batch, Invocation};
use quorate_store::{BlockedId, BlockingEvent, Rule, Value};

use super::collections::{
    Effect, {self},
};
use super::model::{ReferenceModel, as_sent, is_denial, lacks_margin};
use super::streams;
use super::violation::{Checked, fail};
use crate::workload::requests::{NUMBER_DIGITS, words};

/// A client that waits.
#[derive(Clone, Debug)]
pub(super) struct Waiting {
    id: BlockedId,
    /// The number of its request.
    number: u64,
    command: Batch,
    /// Whether its key was evicted. As after an expiry, a consumer learns that only with a later write.
    has_lost_key: bool,
}

/// What the store has done with requests that can block, in the order of the log.
pub(super) type Events = std::vec::IntoIter<(BlockedId, BlockingEvent)>;

impl Waiting {
    /// The keys that the client waits for.
    fn keys(&self) -> Vec<Vec<u8>> {
        let invocation = self.command.commands().next().expect("it has a command");
        let keys = invocation.command.keys_among(&invocation.arguments()).unwrap_or_default();
        keys.iter().map(|(key, _)| key.to_vec()).collect()
    }
}

impl ReferenceModel {
    /// Whether clients of these nodes wait for an element.
    pub(super) fn has_blocked(&self, nodes: &[u16]) -> bool {
        self.waiting.iter().any(|waiting| nodes.contains(&waiting.id.node))
    }

    /// Marks the clients that wait for these keys.
    pub(super) fn note_evicted_keys(&mut self, keys: &[&[u8]]) {
        for waiting in &mut self.waiting {
            waiting.has_lost_key |= waiting.keys().iter().any(|key| keys.contains(&&key[..]));
        }
    }

    /// Checks the internal commands `_block`, which contains a command such as `BLPOP`, and
    /// `_unblock NODE [REQUEST...]`, which removes some or all clients of a node from the queue. Returns
    /// whether the command is one of them.
    pub(super) fn check_blocking(
        &mut self,
        index: u64,
        invocation: &Invocation<'_>,
        value: &Value,
        events: &mut Events,
    ) -> Result<bool, super::Violation> {
        let args = invocation.arguments();
        let number = |at: usize| std::str::from_utf8(args[at]).ok().and_then(|text| text.parse::<u64>().ok());
        if invocation.command.name == "_unblock" {
            let requests: Vec<Option<u64>> = (1..args.len()).map(number).collect();
            let is_removed = |waiting: &mut Waiting| {
                number(0) == Some(waiting.id.node.into())
                    && (requests.is_empty() || requests.contains(&Some(waiting.id.request)))
            };
            let count = self.waiting.extract_if(.., is_removed).count();
            let removed = events.take(count).filter(|(_, event)| matches!(event, BlockingEvent::Removed(_)));
            if removed.count() < count {
                return fail("C15", format!("entry {index} removes fewer than {count} blocked clients"));
            }
            return Ok(true);
        }
        let Some(inner) = invocation.blocking().and_then(|mut commands| commands.next()) else {
            return Ok(false);
        };
        let request = request_of(&inner);
        if self.is_forbidden(request) != is_denial(value) {
            return fail("C12", format!("request {request} in entry {index} has the reply {value:?}"));
        }
        let is_refused = is_denial(value) || lacks_margin(&inner, value);
        let denial = is_refused.then(|| Effect { changes: Vec::new(), reply: as_sent(value) });
        let effect = denial.or_else(|| self.take(self.state, &inner, false));
        match (effect, events.next()) {
            (Some(effect), Some((_, BlockingEvent::Executed))) => {
                self.serve(index, request, effect, value)?;
            }
            (None, Some((id, BlockingEvent::Blocked))) => {
                let mut command = Batch::from(invocation.blocking().expect("it was found above"));
                if let Some(last) = streams::last_id(&inner, |key| self.value(key, self.state)) {
                    let mut words = words(&inner);
                    *words.last_mut().expect("it has a name") = last.as_bytes();
                    command = Batch::one(&words);
                }
                self.record_waiting(request);
                self.waiting.push(Waiting { id, number: request, command, has_lost_key: false });
            }
            (effect, event) => {
                let expected = effect.map(|effect| effect.reply);
                let text = format!("the store reports {event:?}, expected the reply {expected:?}");
                return fail("C15", format!("request {request} in entry {index}: {text}"));
            }
        }
        Ok(true)
    }

    /// The effect of a blocking command; `None` if it has to wait. `has_waited`: it has waited before.
    pub(super) fn take(&self, state: u64, invocation: &Invocation<'_>, has_waited: bool) -> Option<Effect> {
        let value = |key: &[u8]| self.value(key, state);
        match streams::is_known(invocation) {
            true => streams::take(
                invocation,
                value,
                has_waited && !self.store.version().has(Rule::BlockedCommandsRunAgain),
            ),
            false => collections::pop(invocation, value),
        }
    }

    /// Gives elements to the clients that have waited longest, and checks that the store did the same.
    pub(super) fn serve_waiting(&mut self, index: u64, events: &mut Events) -> Checked {
        loop {
            // A client that has lost its permission learns that when its key changes.
            if let Some((id, BlockingEvent::Served(value))) = events.as_slice().first()
                && let Some(position) = self.waiting.iter().position(|waiting| waiting.id == *id)
                && is_denial(value)
                && self.is_forbidden(self.waiting[position].number)
            {
                let number = self.waiting.remove(position).number;
                self.record_served(index, number, as_sent(value))?;
                events.next();
                continue;
            }
            let mut ready = self.waiting.iter().enumerate().filter_map(|(position, waiting)| {
                let command = waiting.command.commands().next()?;
                let effect = self.take(self.state, &command, true)?;
                let is_told = events.as_slice().first().is_some_and(|(id, event)| {
                    *id == waiting.id && matches!(event, BlockingEvent::Served(Value::Error(_)))
                });
                let may_wait = waiting.has_lost_key && matches!(effect.reply, Value::Error(_));
                (is_told || !may_wait).then_some((position, effect))
            });
            // The first client in the queue for which there is an element.
            let Some(mut found) = ready.next() else { return Ok(()) };
            let served = events.as_slice().first().map(|(id, _)| *id);
            if let Some(served) = self.waiting.iter().find(|waiting| Some(waiting.id) == served) {
                // The first one that waits for the same key as the client that the store has served.
                let keys = served.keys();
                let has_key =
                    |position: usize| self.waiting[position].keys().iter().any(|key| keys.contains(key));
                if !has_key(found.0) {
                    found = ready.find(|(position, _)| has_key(*position)).unwrap_or(found);
                }
            }
            let (position, effect) = found;
            let Waiting { id, number, .. } = self.waiting.remove(position);
            match events.next() {
                Some((served, BlockingEvent::Served(value))) if served == id => {
                    self.serve(index, number, effect, &value)?;
                }
                event => {
                    let expected = effect.reply;
                    let text = format!("the store reports {event:?}, but request {number} should get");
                    return fail("C15", format!("entry {index}: {text} {expected:?}"));
                }
            }
        }
    }

    /// Handles a request that has taken an element: checks its reply, and applies its effect to the model.
    fn serve(&mut self, index: u64, number: u64, effect: Effect, value: &Value) -> Checked {
        let Effect { changes, reply } = effect;
        let value = as_sent(value);
        if value != reply {
            let text = format!("request {number} gets {value:?} in entry {index}, expected {reply:?}");
            return fail("C15", text);
        }
        changes.into_iter().for_each(|(key, value)| self.set_value(&key, value));
        self.record_served(index, number, reply)
    }
}

/// The number of the request that contains a blocking command.
fn request_of(invocation: &Invocation<'_>) -> u64 {
    let args = invocation.arguments();
    let word = match invocation.command.name {
        "xread" => args.get(1),
        "xreadgroup" => args.get(2),
        _ => args.last(),
    };
    let text = String::from_utf8_lossy(word.expect("a blocking command has a number"));
    let start = text.len().saturating_sub(NUMBER_DIGITS);
    text[start..].parse().expect("it ends with a number")
}
