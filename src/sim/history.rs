//! The requests and replies of all clients, for the linearizability checker.
//!
//! The oracle checks each reply against the order in which entries were committed. The
//! [checker](mod@quorate_lincheck) is independent of the oracle: it only uses the replies, and the times at
//! which requests were sent and answered.

use std::sync::Arc;

use quorate_commands::{Batch, Invocation};
use quorate_lincheck::{Action, Answer, Instant, Verdict};
use quorate_store::Value;
use quorate_wire::resp::number::parse_i64;

use super::oracle::fail;
use super::requests::EXPIRING;
use super::scripts::ScriptCall;

/// The maximum number of steps of the checker for each group of keys. If it needs more, the result is
/// undecided.
const STEPS_MAX: u64 = 3_000;

/// The operations of all clients.
#[derive(Default)]
pub(super) struct History {
    operations: Vec<quorate_lincheck::Operation>,
}

impl History {
    /// Adds a completed request. `invoked` and `returned` are the numbers of the events at which the request
    /// was created and completed. They serve as times, in microseconds: reports show no smaller unit.
    pub(super) fn add(
        &mut self,
        client: usize,
        batch: &Batch,
        (invoked, returned): (u64, u64),
        outcome: RequestOutcome<'_>,
    ) {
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

    /// Adds the deletion of a key by `FLUSHALL`, which takes effect at some time after this event.
    pub(super) fn add_deletion(&mut self, client: usize, key: &[u8], event: u64) {
        let (client, invoked) = (client as u64, Instant(event * 1_000));
        let (action, outcome) = (Action::Delete { key: key.into() }, quorate_lincheck::Outcome::Unknown);
        self.operations.push(quorate_lincheck::Operation { client, invoked, action, outcome });
    }

    /// C1: checks the history. Returns `false` if it is too complex to decide.
    pub(super) fn is_linearizable(&self) -> Result<bool, super::Violation> {
        match quorate_lincheck::check(&self.operations, STEPS_MAX) {
            Verdict::Linearizable => Ok(true),
            Verdict::Undecided(_) => Ok(false),
            Verdict::Violated(violation) => fail(
                "C1",
                format!("the replies are not linearizable (0.000123 stands for event 123): {violation}"),
            ),
        }
    }
}

/// The outcome of a request, as its client knows it.
#[derive(Clone, Copy)]
pub(super) enum RequestOutcome<'a> {
    /// The request was executed, with this reply.
    Done(&'a Value),
    /// The request was not executed, and never will be.
    Nothing,
    /// The request may have been executed, or may be later.
    Unknown,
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
    let key = |at: usize| -> Option<quorate_lincheck::Key> {
        (args[at].first() != Some(&EXPIRING)).then(|| Arc::from(args[at]))
    };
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
        // `INCRBY text 0` does the same, because no key has this name.
        "publish" => Action::Add { key: Arc::from(args[1]), delta: 0 },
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
    fn a_violation_shows_the_order_of_the_events() {
        let mut history = History::default();
        history.add(1, &Batch::one(&["set", "k", "v"]), (1, 2), RequestOutcome::Done(&Value::Okay));
        history.add(2, &Batch::one(&["get", "k"]), (3, 4), RequestOutcome::Done(&Value::Nil));
        let report = history.is_linearizable().expect_err("the write is lost").detail;
        for line in ["0.000001 to    0.000002  SET k v -> OK", "0.000003 to    0.000004  GET k -> nil"] {
            assert!(report.contains(line), "{report}");
        }
    }
}
