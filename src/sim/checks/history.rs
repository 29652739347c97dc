//! The requests and replies of all clients, for the linearizability checker.
//!
//! The oracle checks each reply against the order in which entries were committed. The
//! [checker](mod@quorate_lincheck) is independent of the oracle: it only uses the replies, and the times at
//! which requests were sent and answered. It gets the order of the log as a hint, which it verifies.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_commands::{Batch, Invocation};
use quorate_lincheck::{Action, Answer, Instant, Key, Verdict};
use quorate_store::Value;
use quorate_wire::resp::number::parse_i64;

use crate::oracle::{Checked, fail};
use crate::reports::sometimes::Sometimes;
use crate::workload::requests::EXPIRING;
use crate::workload::scripts::ScriptCall;

/// The maximum number of steps of the search for a group of keys that the order of the log does not explain.
const STEPS_MAX: u64 = 200_000;

/// The client of the writes that no client has requested.
const NO_CLIENT: usize = 999;

/// The operations of all clients.
#[derive(Default)]
pub(crate) struct History {
    operations: Vec<quorate_lincheck::Operation>,
    /// The writes in the order of the log.
    writes: Vec<Action>,
    /// The keys that exist after them.
    keys: BTreeSet<Key>,
}

impl History {
    /// Adds a completed request. `invoked` and `returned` are the numbers of the events at which the request
    /// was created and completed. They serve as times, in microseconds: reports show no smaller unit.
    pub(crate) fn add(
        &mut self,
        client: usize,
        batch: &Batch,
        (invoked, returned): (u64, u64),
        outcome: RequestOutcome<'_>,
    ) {
        if matches!(outcome, RequestOutcome::Done(reply) if is_partial(reply)) {
            // `note_executed` has added the commands that took effect.
            return;
        }
        if let RequestOutcome::Done(reply) = outcome
            && let Some(first) = batch.commands().next()
            && let Some(call) = ScriptCall::of(&first)
        {
            let Some((transaction, reply)) = call.as_transaction(reply) else { return };
            return self.add(client, &transaction, (invoked, returned), RequestOutcome::Done(&reply));
        }
        let Some(action) = combine(batch.commands().map(|invocation| action(&invocation)).collect()) else {
            return;
        };
        let [invoked, returned] = [invoked, returned].map(|event| Instant(event * 1_000));
        let outcome = match outcome {
            RequestOutcome::Done(value) => {
                quorate_lincheck::Outcome::Done { returned, answer: answer(value) }
            }
            RequestOutcome::Nothing => quorate_lincheck::Outcome::Nothing,
            RequestOutcome::Unknown => quorate_lincheck::Outcome::Unknown,
        };
        let client = client as u64;
        self.operations.push(quorate_lincheck::Operation { client, invoked, action, outcome });
    }

    /// Adds a deletion by `FLUSHALL` or an eviction, which takes effect at some time after this event.
    pub(crate) fn add_deletion(&mut self, client: usize, key: &[u8], event: u64) {
        let (client, invoked) = (client as u64, Instant(event * 1_000));
        let (action, outcome) = (Action::Delete { key: key.into() }, quorate_lincheck::Outcome::Unknown);
        self.operations.push(quorate_lincheck::Operation { client, invoked, action, outcome });
    }

    /// Records a command that a committed entry has executed for the first time, at this event.
    pub(crate) fn note_executed(&mut self, invocation: &Invocation<'_>, reply: &Value, event: u64) {
        if invocation.command.name == "_evict" {
            let keys = invocation.arguments();
            keys.iter().for_each(|key| self.add_deletion(NO_CLIENT, key, event));
            return self.note_missing_keys(|key| keys.contains(&key));
        }
        let Some(action) = executed_action(invocation, reply).filter(|it| !it.is_read()) else { return };
        if is_partial(reply) {
            let (client, invoked) = (NO_CLIENT as u64, Instant(event * 1_000));
            let (action, outcome) = (action.clone(), quorate_lincheck::Outcome::Unknown);
            self.operations.push(quorate_lincheck::Operation { client, invoked, action, outcome });
        }
        self.keys.extend(action.keys().into_iter().cloned());
        self.writes.push(action);
    }

    /// Records that the deletions of these keys have taken effect.
    pub(crate) fn note_missing_keys(&mut self, is_missing: impl Fn(&[u8]) -> bool) {
        let missing = self.keys.extract_if(.., |key| is_missing(key));
        self.writes.extend(missing.map(|key| Action::Delete { key }));
    }

    /// C1: checks the history. One that the checker cannot decide fails, too.
    pub(crate) fn check(&self, sometimes: &mut Sometimes) -> Checked {
        match quorate_lincheck::check_with_order(&self.operations, &self.writes, STEPS_MAX) {
            Verdict::Linearizable => {
                sometimes.histories_checked += 1;
                Ok(())
            }
            Verdict::Undecided(keys) => {
                sometimes.histories_undecided += 1;
                let keys = keys.join(&b' ').escape_ascii().to_string();
                let text =
                    "undecided: the order of the log does not explain the replies, and no other was found";
                fail("C1", format!("{text} in {STEPS_MAX} steps. The keys: {keys:.200}"))
            }
            Verdict::Violated(violation) => fail(
                "C1",
                format!("the replies are not linearizable (0.000123 stands for event 123): {violation}"),
            ),
        }
    }
}

/// The outcome of a request, as its client knows it.
#[derive(Clone, Copy)]
pub(crate) enum RequestOutcome<'a> {
    /// The request was executed, with this reply.
    Done(&'a Value),
    /// The request was not executed, and never will be.
    Nothing,
    /// The request may have been executed, or may be later.
    Unknown,
}

/// Whether only some commands of a transaction have taken effect. The oracle checks if that is allowed.
fn is_partial(reply: &Value) -> bool {
    matches!(reply, Value::Array(replies) if replies.iter().any(|it| matches!(it, Value::Error(_))))
}

/// What a command with this reply has done. `None` if it has failed, or the checker does not know it.
fn executed_action(invocation: &Invocation<'_>, reply: &Value) -> Option<Action> {
    if let Some(call) = ScriptCall::of(invocation) {
        return action(&call.as_transaction(reply)?.0.commands().next()?);
    }
    match (invocation.transaction(), reply) {
        (Some(commands), Value::Array(replies)) => {
            let executed = commands.zip(replies).filter(|(_, reply)| !matches!(reply, Value::Error(_)));
            executed.map(|(inner, _)| action(&inner)).collect::<Option<_>>().map(Action::All)
        }
        (Some(_), _) | (_, Value::Error(_)) => None,
        (None, _) => action(invocation),
    }
}

/// Combines the actions of a request, which take effect together. `None` if one of them cannot be checked.
fn combine(actions: Vec<Option<Action>>) -> Option<Action> {
    let mut actions: Vec<Action> = actions.into_iter().collect::<Option<_>>()?;
    if actions.len() == 1 { actions.pop() } else { Some(Action::All(actions)) }
}

/// Translates a command for the checker. `None` if the checker does not know the command, or if the key has
/// an expiry time, since the checker has no clock.
fn action(invocation: &Invocation<'_>) -> Option<Action> {
    let args = invocation.arguments();
    let key =
        |at: usize| -> Option<Key> { (args[at].first() != Some(&EXPIRING)).then(|| Arc::from(args[at])) };
    Some(match invocation.command.name {
        "get" => Action::Get { key: key(0)? },
        "mget" => {
            let get = |at| Some(Action::Get { key: key(at)? });
            Action::All((0..args.len()).map(get).collect::<Option<_>>()?)
        }
        "set" if args.len() == 2 => Action::Set { key: key(0)?, value: Arc::from(args[1]) },
        "append" => Action::Append { key: key(0)?, value: Arc::from(args[1]) },
        "incrby" => Action::Add { key: key(0)?, delta: parse_i64(args[1])? },
        // The checker does not know this command. In the store, `PUBLISH channel text` always returns 0.
        // `DEL text` does the same, because no key has this name.
        "publish" => Action::Delete { key: Arc::from(args[1]) },
        "_exec" => {
            let commands = invocation.transaction()?;
            Action::All(commands.map(|inner| action(&inner)).collect::<Option<_>>()?)
        }
        _ => {
            let commands = ScriptCall::of(invocation)?.all_commands();
            Action::All(commands.commands().map(|inner| action(&inner)).collect::<Option<_>>()?)
        }
    })
}

/// Translates a reply for the checker.
fn answer(value: &Value) -> Answer {
    match value {
        Value::Okay => Answer::Okay,
        Value::Nil => Answer::Nil,
        Value::Integer(number) => Answer::Number(*number),
        Value::Bytes(bytes) => Answer::Bytes(Arc::from(&bytes[..])),
        Value::Array(values) => Answer::All(values.iter().map(answer).collect()),
        _ => Answer::Error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_that_is_too_complex_fails_unless_the_log_explains_it() {
        let (mut history, mut counters) = (History::default(), Sometimes::default());
        let parts = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];
        let writes = parts.map(|part| Batch::one(&["append", "k", part]));
        writes.iter().rev().for_each(|write| history.add(1, write, (1, 2), RequestOutcome::Unknown));
        let value = Value::bytes(parts.concat().as_bytes());
        history.add(2, &Batch::one(&["get", "k"]), (3, 4), RequestOutcome::Done(&value));
        assert!(history.check(&mut counters).unwrap_err().detail.starts_with("undecided"));
        writes.iter().flat_map(Batch::commands).for_each(|it| history.note_executed(&it, &Value::Okay, 2));
        assert_eq!(history.check(&mut counters), Ok(()));
    }

    #[test]
    fn a_violation_shows_the_order_of_the_events() {
        let mut history = History::default();
        history.add(1, &Batch::one(&["set", "k", "v"]), (1, 2), RequestOutcome::Done(&Value::Okay));
        history.add(2, &Batch::one(&["get", "k"]), (3, 4), RequestOutcome::Done(&Value::Nil));
        let report = history.check(&mut Sometimes::default()).expect_err("the write is lost").detail;
        for line in ["0.000001 to    0.000002  SET k v -> OK", "0.000003 to    0.000004  GET k -> nil"] {
            assert!(report.contains(line), "{report}");
        }
    }
}
