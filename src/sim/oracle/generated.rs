//! Checks the replies to generated requests (C1 to C3).
//!
//! The reference is a store that executes each committed entry once, without restarts, snapshots or jobs. A
//! write must be in the log as it was sent, take effect once, and have the reply of this store. A read must
//! have the reply that this store would have given to its user at some time while the client waited.

use std::collections::{BTreeMap, BTreeSet};

use quorate_commands::{Batch, Invocation, Update, read};
use quorate_store::{Store, UserId, Value, indexes};
use quorate_wire::resp::{Protocol, ReplyWriter};

use super::violation::{Checked, Violation, fail};
use crate::workload::generated::NUMBER_KEY;
use crate::workload::requests::{token_of, words};
use crate::workload::resp::parse;

/// The beginnings of the errors with which a store refuses a request, whatever its command is.
const REFUSALS: [&str; 4] = ["MOVED", "TRYAGAIN", "CLUSTERDOWN", "OOM "];

/// The generated requests of a run, by their numbers.
#[derive(Default)]
pub(crate) struct GeneratedReplies {
    writes: BTreeMap<u64, Expected>,
    /// Only those for which a client waits.
    reads: BTreeMap<u64, Expected>,
}

struct Expected {
    batch: Batch,
    /// The user of the client. A search leaves out the keys that this user may not read.
    user: &'static str,
    /// The right replies. A write can have several errors, because it is executed again after some of them.
    replies: Vec<Value>,
    /// Whether the client was told that the request is never executed.
    is_rejected: bool,
    /// Whether this read may see a time that no log entry has, so that its reply is unknown.
    is_ahead_of_log: bool,
}

impl Expected {
    fn invocation(&self) -> Invocation<'_> {
        self.batch.commands().next().expect("every request has a command")
    }

    fn allow(&mut self, reply: &Value) {
        let reply = as_received(reply);
        if !self.replies.contains(&reply) {
            self.replies.push(reply);
        }
    }

    fn allow_state(&mut self, store: &Store) {
        // Until its user exists, a client cannot log in.
        let Some(user) = store.users().get(self.user) else { return };

        let mut invocation = self.invocation();
        invocation.user = Some(UserId { name: self.user, created: user.created });
        let reply = read(store, &invocation);

        drop(invocation);
        self.allow(&reply);
    }

    fn success(&self) -> Option<&Value> {
        self.replies.iter().find(|reply| !is_error(reply))
    }

    /// Checks an execution of a write.
    fn check_write(&mut self, invocation: &Invocation<'_>, reply: &Value) -> Checked {
        if invocation.command.name != "_oom" && !is_same(invocation, &self.invocation()) {
            return fail("C2", format!("the log has {invocation:?} instead of {:?}", self.batch));
        }
        if self.is_rejected && !is_error(reply) {
            return fail("C3", format!("{invocation:?} was reported as not executed"));
        }
        if let Some(first) = self.success().filter(|_| !is_refusal(reply))
            && (invocation.transaction().is_some() || *first != as_received(reply))
        {
            return fail("C2", format!("{invocation:?} is executed again: {first:?}, then {reply:?}"));
        }
        self.allow(reply);
        Ok(())
    }
}

impl GeneratedReplies {
    /// Records a new request of a user. `store` has executed all committed entries.
    pub(crate) fn add(&mut self, number: u64, batch: Batch, user: &'static str, store: &Store) {
        let mut expected =
            Expected { batch, user, replies: Vec::new(), is_rejected: false, is_ahead_of_log: false };
        if expected.batch.is_read_only() {
            expected.allow_state(store);
            self.reads.insert(number, expected);
        } else {
            self.writes.insert(number, expected);
        }
    }

    /// Checks an entry that `store` has just executed with these replies.
    pub(crate) fn check_entry(&mut self, store: &Store, update: &Update<'_>, replies: &[Value]) -> Checked {
        for (invocation, reply) in update.commands.zip(replies) {
            if let Some(write) = number_of(update, &invocation).and_then(|it| self.writes.get_mut(&it)) {
                write.check_write(&invocation, reply)?;
            }
            // A read is in the log if its pipeline has a write.
            let reads = self.reads.values_mut().filter(|read| is_same(&invocation, &read.invocation()));
            reads.for_each(|read| read.allow(reply));
        }
        if indexes::exist(store) && !indexes::match_the_keys(store) {
            return fail("C1", format!("a search index differs from a scan of the keys after {update:?}"));
        }
        self.reads.values_mut().for_each(|read| read.allow_state(store));
        Ok(())
    }

    /// Records that full disks keep the leader from committing entries. Keys then expire for its reads
    /// without an entry. `store` has executed all committed entries.
    pub(crate) fn record_full_log(&mut self, store: &Store) {
        if store.next_expiry().is_some() {
            self.reads.values_mut().for_each(|read| read.is_ahead_of_log = true);
        }
    }

    /// Checks a reply to a client. Returns `false` for an error that is not the result of the command.
    pub(crate) fn check_reply(&self, number: u64, reply: &Value) -> Result<bool, Violation> {
        let Expected { batch, replies, is_ahead_of_log, .. } =
            self.reads.get(&number).unwrap_or_else(|| &self.writes[&number]);
        if replies.contains(reply) || is_error(reply) {
            return Ok(replies.contains(reply) && !is_refusal(reply));
        }
        if *is_ahead_of_log {
            return Ok(true);
        }
        fail("C1", format!("the reply to request {number} is {reply:?}, not in {replies:?}: {batch:?}"))
    }

    /// Records that a client no longer waits. If the request `is_rejected`, it must never take effect.
    pub(crate) fn complete(&mut self, number: u64, is_rejected: bool) -> Checked {
        self.reads.remove(&number);
        let Some(write) = self.writes.get_mut(&number).filter(|_| is_rejected) else { return Ok(()) };
        write.is_rejected = true;
        match write.success() {
            Some(_) => fail("C3", format!("request {number} was reported as not executed, but took effect")),
            None => Ok(()),
        }
    }
}

/// Adds the name of a command unless it has failed, and the same for the commands of a transaction.
pub(super) fn note_success(names: &mut BTreeSet<&'static str>, invocation: &Invocation<'_>, reply: &Value) {
    if let (Some(commands), Value::Array(replies)) = (invocation.transaction(), reply) {
        commands.zip(replies).for_each(|(inner, reply)| note_success(names, &inner, reply));
    }
    if !is_error(reply) {
        names.insert(invocation.command.name);
    }
}

/// The number of the request to which a write in the log belongs.
fn number_of(update: &Update<'_>, invocation: &Invocation<'_>) -> Option<u64> {
    let Some(mut commands) = invocation.transaction() else {
        return token_of(update, invocation)?.token.0.parse().ok();
    };
    let first = commands.next()?;
    let [b"set", key, number] = words(&first)[..] else { return None };
    str::from_utf8(number).ok().filter(|_| key.ends_with(NUMBER_KEY.as_bytes()))?.parse().ok()
}

fn is_same(one: &Invocation<'_>, other: &Invocation<'_>) -> bool {
    match one.transaction().zip(other.transaction()) {
        Some((one, other)) => {
            one.count() == other.count() && one.zip(other).all(|(one, other)| is_same(&one, &other))
        }
        None => words(one) == words(other),
    }
}

/// A reply as a client parses it.
fn as_received(reply: &Value) -> Value {
    let mut bytes = Vec::new();
    quorate_redis::write_value(&mut ReplyWriter::new(&mut bytes, Protocol::Resp2), reply);
    parse(&bytes).expect("the reply is complete").0
}

fn is_error(reply: &Value) -> bool {
    matches!(reply, Value::Error(_))
}

fn is_refusal(reply: &Value) -> bool {
    let Value::Error(text) = reply else { return false };
    let reason = text.trim_start_matches("EXECABORT Transaction discarded because of: ");
    REFUSALS.iter().any(|refusal| reason.starts_with(refusal))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use quorate_store::{DEFAULT_USER, SupportedVersions};

    use super::*;

    #[test]
    fn a_search_must_have_the_reply_for_its_own_user() {
        let batch = |line: &str| Batch::one(&line.split(' ').collect::<Vec<_>>());
        let mut store = Store::with_version(SupportedVersions::default().latest);
        for line in ["ft.create index schema color tag", "hset key color red", "acl|setuser keyless on +@all"]
        {
            let batch = batch(line);
            let update = Update { commands: batch.commands(), ..Update::default() };
            assert!(!quorate_commands::apply(&mut store, &update).iter().any(is_error), "{line}");
        }

        let mut expected = GeneratedReplies::default();
        for (number, user) in [(0, DEFAULT_USER), (1, "keyless")] {
            expected.add(number, batch("ft.search index * nocontent"), user, &store);
        }

        let with_key = Value::Array(vec![Value::Integer(1), Value::Bytes("key".into())]);
        let without_key = Value::Array(vec![Value::Integer(0)]);
        for (number, right, wrong) in [(0, &with_key, &without_key), (1, &without_key, &with_key)] {
            assert_matches!(expected.check_reply(number, right), Ok(true));
            assert!(expected.check_reply(number, wrong).is_err());
        }
    }
}
