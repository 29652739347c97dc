//! The reference model of the store: it executes every committed command once and in order, and records all
//! client requests.
//!
//! It consists of a real store, whose digest is compared with that of the nodes, and a simple independent
//! implementation of the commands that clients use.
//!
//! The states of the store have numbers: state 17 is the one after 17 executed commands. The reply to a write
//! must be equal to that of the model. The reply to a read must be correct for some state, and that state
//! must be at least as new as the newest one that any client had seen before the read.
//!
//! The model also knows in which states the user of the clients may access keys. In all others, every request
//! must be denied.

use std::collections::{BTreeMap, BTreeSet};

use quorate_commands::{Batch, Invocation, Update};
use quorate_raft::{Entry, Payload, Term};
use quorate_store::{Bytes, ClusterVersion, Database, MemoryLimit, Rule, Store, Value};
use quorate_wire::resp::errors::UndoneTransaction;
use quorate_wire::resp::number::format_double;

use super::blocked::Waiting;
use super::collections::{
    Effect, {self},
};
use super::fields::ExpiringFields;
use super::generated::{GeneratedReplies, note_success};
use super::scripts::ScriptUsage;
use super::streams;
use super::violation::{Checked, Violation, fail};
use crate::bugs::bug::Bug;
use crate::bugs::command_bugs::apply_with_bug;
use crate::runs::settings::Settings;
use crate::workload::random_scripts::is_random_call;
use crate::workload::requests::{
    add_copy, is_checked, is_cut, is_limit, lacks_room, reached_limit, token_of,
};

/// A client request.
#[derive(Clone, Debug)]
struct RequestRecord {
    /// One command or one transaction.
    batch: Batch,
    /// Whether a token ensures that it is executed only once.
    has_token: bool,
    /// Whether it runs as the user whose permissions change.
    needs_permission: bool,
    /// The newest state that any client had seen when the request was created.
    newest_seen: u64,
    /// The watched key, and its value as the client has seen it.
    watched: Option<(Vec<u8>, Value)>,
    /// The state in which the request took effect, and its reply if the model knows the command. `None` if it
    /// has not taken effect.
    effect: Option<(u64, Option<Value>)>,
    /// Whether the client was told that the request is never executed.
    is_rejected: bool,
    /// Whether it has entered the queue of blocked clients.
    has_waited: bool,
}

impl RequestRecord {
    /// Whether this is XREAD with `BLOCK`. It changes nothing, so it may be executed several times.
    fn is_blocking_read(&self) -> bool {
        self.batch.commands().next().is_some_and(|command| command.command.name == "xread")
    }
}

#[derive(Default)]
pub(super) struct ReferenceModel {
    pub(super) store: Store,
    /// A bug in the commands, which also affects `store`.
    pub(super) bug: Option<Bug>,
    /// Whether only the real store is used, because `generated` or `shards/` checks the requests.
    has_only_store: bool,
    pub(super) generated: GeneratedReplies,
    pub(super) successful_commands: BTreeSet<&'static str>,
    memory_limit: MemoryLimit,
    /// The highest memory usage of all keys together since the last eviction, in bytes.
    memory_peak: usize,
    /// Whether the disks can be too small for `maxmemory`.
    has_small_disks: bool,
    /// Twice what the entries of `credit_term` have added, less what they have evicted, in bytes.
    eviction_credit: usize,
    credit_term: Term,
    /// The contents of all published messages.
    messages: Vec<Box<[u8]>>,
    /// The digest after each entry, beginning with that of the empty store.
    digests: Vec<u64>,
    /// The entries that no node can execute.
    unexecutable: Vec<u64>,
    /// The number of executed commands.
    pub(super) state: u64,
    /// All values of each key, with the state in which they were written. Keys that expire are not included.
    /// Collections are represented as in `collections.rs`.
    keys: BTreeMap<Vec<u8>, Vec<(u64, Value)>>,
    fields: ExpiringFields,
    requests: BTreeMap<u64, RequestRecord>,
    /// Whether the user may access keys, with the state from which on this applies.
    permissions: Vec<(u64, bool)>,
    /// The clients that wait for an element, in the order of their arrival.
    pub(super) waiting: Vec<Waiting>,
    /// What the scripts in a log entry have used, for all entries with scripts.
    pub(super) script_usage: BTreeMap<u64, ScriptUsage>,
    /// The executed requests and evictions with their replies, until the history takes them.
    pub(super) executed: Vec<(Batch, Value)>,
    /// For an injected bug: an earlier version that stands for the latest one.
    pub(super) latest_version: Option<ClusterVersion>,
}

/// Whether the first key of an entry begins like this. Such keys select injected bugs.
pub(super) fn has_key_prefix(entry: &Entry, prefix: &[u8]) -> bool {
    let Payload::Command(bytes) = &entry.payload else { return false };
    let first = Update::decode(bytes).ok().and_then(|mut update| update.commands.next());
    first.is_some_and(|first| first.arguments().first().is_some_and(|key| key.starts_with(prefix)))
}

impl ReferenceModel {
    pub(super) fn new(settings: &Settings, bug: Option<Bug>) -> ReferenceModel {
        ReferenceModel {
            memory_limit: settings.memory_limit,
            has_small_disks: settings.disk_bytes.is_some(),
            bug,
            has_only_store: settings.shard.is_some() || settings.clients.has_generated,
            digests: vec![Store::default().digest()],
            ..ReferenceModel::default()
        }
    }

    /// Begins with the store after the entry at this index.
    pub(super) fn begin_with(&mut self, index: u64, store: Store) {
        self.digests.extend((0..index).map(|_| store.digest()));
        self.store = store;
    }

    /// The store's clock, in milliseconds.
    pub(super) fn clock(&self) -> u64 {
        self.store.clock().0
    }

    /// The time at which the next key expires, on the store's clock.
    pub(super) fn next_expiry(&self) -> Option<u64> {
        self.store.next_expiry().map(|expiry| expiry.0)
    }

    /// The string of a key in the real store, which also has the keys that expire. `Value::Nil` if the key is
    /// missing or has another type.
    pub(super) fn stored_string(&self, key: &str) -> Value {
        let string = self.store.databases().get(Database::default()).string(&key.into());
        string.ok().flatten().map_or(Value::Nil, Value::bytes)
    }

    pub(super) fn messages(&self) -> &[Box<[u8]>] {
        &self.messages
    }

    /// The digest of the store after the entry at this index. `None` if the entry is not committed yet.
    pub(super) fn digest(&self, index: u64) -> Option<u64> {
        self.digests.get(usize::try_from(index).ok()?).copied()
    }

    /// Records a request that a client creates.
    pub(super) fn add_request(
        &mut self,
        number: u64,
        batch: Batch,
        has_token: bool,
        needs_permission: bool,
        newest_seen: u64,
    ) {
        let (watched, effect, is_rejected) = (None, None, false);
        let request = RequestRecord {
            batch,
            has_token,
            needs_permission,
            newest_seen,
            watched,
            effect,
            is_rejected,
            has_waited: false,
        };
        self.requests.insert(number, request);
    }

    /// Whether a request is allowed in a state.
    fn is_allowed(&self, request: &RequestRecord, state: u64) -> bool {
        let last = self.permissions.iter().rev().find(|(since, _)| *since <= state);
        !request.needs_permission
            || last.is_some_and(|(_, is_allowed)| *is_allowed)
            || self.needs_no_permission(&request.batch, state)
    }

    /// Whether the request with this number must be denied now.
    pub(super) fn is_forbidden(&self, number: u64) -> bool {
        self.requests.get(&number).is_some_and(|request| !self.is_allowed(request, self.state))
    }

    /// Records the value that a client has received for the key that its request watches.
    pub(super) fn set_watched_value(&mut self, number: u64, key: &str, value: &Value) {
        if let Some(request) = self.requests.get_mut(&number) {
            request.watched = Some((key.as_bytes().to_vec(), value.clone()));
        }
    }

    /// Executes a committed entry.
    pub(super) fn apply_entry(&mut self, index: u64, entry: &Entry) -> Checked {
        if let Some(skipped) =
            quorate_replica::skipped_by(entry).filter(|it| !self.unexecutable.contains(&it.0))
        {
            return fail("C22", format!("entry {index} skips entry {}", skipped.0));
        }
        if has_key_prefix(entry, b"test:panic:all") {
            self.unexecutable.push(index);
        } else if let Payload::Command(bytes) = &entry.payload {
            let update = Update::decode(bytes).expect("a leader encoded it");
            let (needed, active) = (Batch::from(update.commands).version(), self.store.version());
            if needed > active {
                return fail("S26", format!("entry {index} needs version {needed}, but {active} is active"));
            }
            // Records messages, but not the keys that change.
            self.store.set_recorded(true, false);
            let steps_before = self.store.interpreter().steps();
            let memory_before = self.store.databases().memory();
            let values = apply_with_bug(self.bug, &mut self.store, &update);
            self.note_script_usage(index, self.store.interpreter().steps() - steps_before, update.commands);
            for (invocation, value) in update.commands.zip(&values) {
                note_success(&mut self.successful_commands, &invocation, value);
            }
            self.check_eviction(index, entry.term, &update, memory_before)?;
            if self.has_only_store {
                self.digests.push(self.store.digest());
                return self.generated.check_entry(&self.store, &update, &values);
            }
            let mut messages = Vec::new();
            self.store.take_messages(&mut messages);
            self.messages.extend(messages.into_iter().map(|message| message.payload));
            let mut events = self.store.blocked_mut().take_events().into_iter();
            for (invocation, value) in update.commands.zip(&values) {
                self.state += 1;
                let token = token_of(&update, &invocation).and_then(|id| number_in(&id.token.0));
                if invocation.command.name == "_evict" {
                    self.evict(&invocation);
                }
                if self.check_blocking(index, &invocation, value, &mut events)? {
                    // `check_blocking` has done all checks.
                } else if let Some(number) = token.or_else(|| number_of(&invocation)) {
                    self.check_effect(index, number, &invocation, value)?;
                } else {
                    // EVAL_RO stores its script, too, if it is in the same entry as a write.
                    self.note_stored_script(&invocation, !is_denial(value));
                }
                self.serve_waiting(index, &mut events)?;
            }
            // A command whose reply needs a permit is undone, and proposed again.
            for undone in update.commands.skip(values.len()) {
                // Its script remains, and a read may have seen the state without it.
                self.state += 1;
                self.note_scripts_of_undone(&undone);
            }
            if let Some(event) = events.next() {
                let text = format!("the store reports {event:?}, but no client should be served");
                return fail("C15", format!("entry {index}: {text}"));
            }
            self.check_keys_of_scripts(index, update.commands)?;
            self.fields.check_reads(&self.store)?;
        }
        self.memory_peak = self.memory_peak.max(self.store.databases().memory());
        self.digests.push(self.store.digest());
        Ok(())
    }

    /// C16: checks that an entry evicts keys only above `maxmemory`, or for writes that its leader has taken.
    /// Writes that fill the window evict a whole key, so the last eviction may exceed what is left for them.
    fn check_eviction(&mut self, index: u64, term: Term, update: &Update<'_>, before: usize) -> Checked {
        if std::mem::replace(&mut self.credit_term, term) != term {
            self.eviction_credit = 0;
        }
        let after = self.store.databases().memory();
        if self.has_only_store || !{ update.commands }.any(|it| it.command.name == "_evict") {
            self.eviction_credit += 2 * after.saturating_sub(before);
            return Ok(());
        }

        let is_for_write = self.has_small_disks && self.eviction_credit > 0;
        self.eviction_credit = self.eviction_credit.saturating_sub(before.saturating_sub(after));
        let (peak, limit) = (std::mem::take(&mut self.memory_peak), self.memory_limit.bytes);
        if peak as u64 <= limit && !is_for_write {
            let what =
                format!("entry {index} evicts keys for no write, with at most {peak} of {limit} bytes");
            return fail("C16", what);
        }
        Ok(())
    }

    /// Removes evicted keys from the model.
    fn evict(&mut self, invocation: &Invocation<'_>) {
        self.note_evicted_keys(&invocation.arguments());
        let mut eviction = Batch::default();
        add_copy(&mut eviction, invocation);
        self.executed.push((eviction, Value::Okay));
        invocation.arguments().iter().for_each(|key| self.fields.remove(key));
        for key in invocation.arguments().iter().filter(|key| is_checked(key)) {
            self.set_value(key, Value::Nil);
        }
    }

    /// B8, at the end of a run: the memory does not exceed its limit, if there are keys to evict. Returns the
    /// number of evicted keys, for the statistics of the run.
    pub(super) fn check_memory(&self) -> Result<u64, Violation> {
        // An upgrade can raise the limit.
        let MemoryLimit { bytes, policy } = self.store.databases().settings().memory_limit(self.memory_limit);
        let (databases, memory) = (self.store.databases(), self.store.databases().memory());
        let has_eviction = bytes > 0 && self.store.version().has(Rule::Eviction);
        if has_eviction && databases.can_evict(policy) && memory as u64 > bytes {
            return fail("B8", format!("the keys use {memory} bytes, and the limit is {bytes}"));
        }
        Ok(databases.evicted())
    }

    /// Checks a command that was executed for a request, and its reply.
    fn check_effect(
        &mut self,
        index: u64,
        number: u64,
        invocation: &Invocation<'_>,
        value: &Value,
    ) -> Checked {
        let value = &as_sent(value);
        let Some(request) = self.requests.get(&number).cloned() else {
            return fail("C2", format!("entry {index} is of request {number}, which does not exist"));
        };
        let asked = request.batch.commands().next().expect("every request has a command");
        let is_out_of_memory = invocation.command.name == "_oom";
        if is_out_of_memory && request.effect.is_none() {
            // If the memory is full, the leader writes `_oom` instead of the command. A retry with the same
            // token gets the same error.
            return self.set_effect(number, Some(value.clone()));
        }
        if !is_out_of_memory
            && (asked.command.name != invocation.command.name
                || asked.arguments()[0] != invocation.arguments()[0])
        {
            return fail(
                "C2",
                format!("request {number} is {asked:?}, entry {index} contains {invocation:?}"),
            );
        }
        if let Some((_, first)) = request.effect.as_ref().filter(|_| !request.is_blocking_read()) {
            if !request.has_token {
                return fail("C2", format!("entry {index} executes request {number} a second time"));
            }
            return check_value(first.as_ref(), value, "C2", || {
                format!("request {number}, repeated by entry {index}")
            });
        }
        // If the memory is full, a function is refused before it reaches a forbidden command.
        let is_refused = invocation.is_memory_full && invocation.command.name == "fcall" && !is_denial(value)
            || lacks_margin(invocation, value);
        let needs_no_key = is_random_call(invocation) && !is_denial(value);
        let is_allowed = is_refused || needs_no_key || self.is_allowed(&request, self.state);
        if is_allowed == is_denial(value) {
            let permission = if is_allowed { "allowed" } else { "forbidden" };
            return fail(
                "C12",
                format!("request {number} in entry {index} is {permission}, but the reply is {value:?}"),
            );
        }
        if !is_allowed {
            self.note_stored_script(invocation, false);
            return self.set_effect(number, Some(value.clone()));
        }
        self.check_allowed_effect(index, number, &request, invocation, value)
    }

    /// Checks the reply to a command that a request may execute.
    fn check_allowed_effect(
        &mut self,
        index: u64,
        number: u64,
        request: &RequestRecord,
        invocation: &Invocation<'_>,
        value: &Value,
    ) -> Checked {
        if let Some((key, seen)) = &request.watched {
            // An aborted transaction is always accepted. The key may have changed between `WATCH` and `GET`:
            // then the abort is right, although the key still has the value that the client has seen.
            if *value == Value::Nil {
                return Ok(());
            }
            if self.value(key, self.state) != *seen {
                let key = key.escape_ascii();
                return fail(
                    "C2",
                    format!("entry {index} executes request {number} although {key} has changed"),
                );
            }
        }
        if request.is_rejected {
            return fail(
                "C3",
                format!("entry {index} executes request {number}, which was reported as not executed"),
            );
        }
        if ExpiringFields::knows(invocation) && !lacks_margin(invocation, value) {
            self.fields.execute(&self.store, invocation, value)?;
            return self.set_effect(number, Some(value.clone()));
        }
        let expected = self.execute(invocation, value);
        check_value(expected.as_ref(), value, "C2", || format!("request {number} in entry {index}"))?;
        self.executed.push((request.batch.clone(), value.clone()));
        self.set_effect(number, expected.or_else(|| is_out_of_memory(value).then(|| value.clone())))
    }

    /// Records that a request took effect in the present state, with this reply.
    fn set_effect(&mut self, number: u64, reply: Option<Value>) -> Checked {
        let request = self.requests.get_mut(&number).expect("clients create requests before sending them");
        request.effect = Some((self.state, reply));
        Ok(())
    }

    /// Records that a blocked request has got an element, with its reply. This happens at most once: such a
    /// request has no token (`ONCE`), so its client does not repeat it if it may have been executed.
    pub(super) fn record_served(&mut self, index: u64, number: u64, reply: Value) -> Checked {
        let state = self.state;
        let Some(request) = self.requests.get_mut(&number) else {
            return fail("C2", format!("entry {index} is of request {number}, which does not exist"));
        };
        if request.is_rejected {
            let text = format!("entry {index} executes request {number}, which was reported as not executed");
            return fail("C3", text);
        }
        if request.effect.replace((state, Some(reply))).is_some() && !request.is_blocking_read() {
            return fail("C2", format!("entry {index} executes request {number} a second time"));
        }
        Ok(())
    }

    /// Checks a reply to a client. A read must not show an older state than `seen`, the newest one that this
    /// client has seen, or `request.newest_seen`, the newest one that any client had seen when the request
    /// was created. Returns the state that the reply shows.
    pub(super) fn check_reply(&mut self, number: u64, value: &Value, seen: u64) -> Result<u64, Violation> {
        let Some(request) = self.requests.get(&number) else {
            return fail("C8", format!("a reply to request {number}, which does not exist"));
        };
        let what = || format!("the reply to request {number}");
        if let Some((state, expected)) = &request.effect {
            check_value(expected.as_ref(), value, "C1", what)?;
            return Ok(*state);
        }
        let invocation = request.batch.commands().next().expect("every request has a command");
        let oldest = request.newest_seen.max(seen);
        let is_write = !request.batch.is_read_only();
        // A write with a token always needs a log entry.
        let state = self.state_with(request, &invocation, value, oldest).filter(|_| !request.has_token);
        if let Some(state) = state {
            if is_write {
                // It was answered without a log entry, so there must be none later.
                self.reject_request(number)?;
            }
            return Ok(state);
        }
        if is_write {
            return fail(
                "D2",
                format!("the reply to request {number} is {value:?}, but the request is not committed"),
            );
        }
        // C12: wrong permission. C7: an older state than this client has seen. C4: an acknowledged write is
        // missing. C1: the reply is not correct for any state.
        let id = match self.state_with(request, &invocation, value, 0) {
            _ if self.is_allowed(request, self.state) == is_denial(value) => "C12",
            Some(state) if state < seen && request.newest_seen <= state => "C7",
            Some(_) => "C4",
            None => "C1",
        };
        let latest = self.read(self.state, &invocation);
        fail(id, format!("{}: {value:?}, expected {latest:?} or another value since state {oldest}", what()))
    }

    /// The first state, not before `oldest`, in which the command has this reply. Only looks at states in
    /// which one of its keys or the permissions changed: in the others, the reply is that of the state
    /// before.
    fn state_with(
        &self,
        request: &RequestRecord,
        invocation: &Invocation<'_>,
        value: &Value,
        oldest: u64,
    ) -> Option<u64> {
        let arguments = invocation.arguments();
        let versions = arguments.iter().filter_map(|key| self.keys.get(*key)).flatten();
        let mut states: Vec<u64> =
            versions.map(|(since, _)| *since).filter(|since| *since > oldest).collect();
        states.extend(self.permissions.iter().map(|(since, _)| *since).filter(|since| *since > oldest));
        states.push(oldest);
        states.sort_unstable();
        let is_right = |state: &u64| match self.is_allowed(request, *state) {
            true => self.is_possible(*state, invocation, value) && !is_denial(value),
            false => is_denial(value) || is_random_call(invocation),
        };
        states.into_iter().find(is_right)
    }

    /// Whether a command without a log entry can have this reply in a state. A write only needs no log entry
    /// if it changes nothing.
    fn is_possible(&self, state: u64, invocation: &Invocation<'_>, value: &Value) -> bool {
        if !invocation.command.is_write() {
            return self.read(state, invocation).is_none_or(|right| right == *value);
        }
        self.effect(state, invocation, value).is_some_and(|Effect { changes, reply }| {
            reply == *value && changes.iter().all(|(key, new)| self.value(key, state) == *new)
        })
    }

    /// Whether a request must not take effect any more.
    pub(super) fn is_rejected(&self, number: u64) -> bool {
        self.requests.get(&number).is_some_and(|request| request.is_rejected)
    }

    /// C3: checks that a rejected request had no effect, and records that it must have none later.
    pub(super) fn reject_request(&mut self, number: u64) -> Checked {
        let request = self.requests.get_mut(&number).expect("clients create requests before completing them");
        if request.is_blocking_read() {
            return Ok(());
        }
        request.is_rejected = true;
        match &request.effect {
            Some((_, Some(error))) if is_out_of_memory(error) => Ok(()),
            Some((state, _)) => fail(
                "C3",
                format!("request {number} was reported as not executed, but took effect in state {state}"),
            ),
            None => Ok(()),
        }
    }

    /// Records that a request has entered the queue of blocked clients.
    pub(super) fn record_waiting(&mut self, number: u64) {
        self.requests.entry(number).and_modify(|request| request.has_waited = true);
    }

    /// C15: a command that times out without a log entry must have found nothing in a state since it was
    /// created. Returns whether it has no entry.
    pub(super) fn check_timeout(&self, number: u64) -> Result<bool, Violation> {
        let request = &self.requests[&number];
        let command = request.batch.commands().next().expect("every request has a command");
        let finds_nothing =
            |state| self.is_allowed(request, state) && self.take(state, &command, false).is_none();
        if !request.has_waited && !(request.newest_seen..=self.state).any(finds_nothing) {
            return fail("C15", format!("request {number} has timed out, although it never had to wait"));
        }
        Ok(!request.has_waited)
    }

    /// The value that a key had in a state.
    pub(super) fn value(&self, key: &[u8], state: u64) -> Value {
        let values = self.keys.get(key).map_or(&[][..], |values| values);
        let count = values.partition_point(|(since, _)| *since <= state);
        count.checked_sub(1).map_or(Value::Nil, |last| values[last].1.clone())
    }

    /// Records the value that a key has from the present state on.
    pub(super) fn set_value(&mut self, key: &[u8], value: Value) {
        self.keys.entry(key.to_vec()).or_default().push((self.state, value));
    }

    /// What a command does in a state, if the model knows it. `actual` is the reply of the store.
    fn effect(&self, state: u64, invocation: &Invocation<'_>, actual: &Value) -> Option<Effect> {
        let value = |key: &[u8]| self.value(key, state);
        if streams::is_known(invocation) {
            return streams::execute(invocation, value, actual);
        }
        let effect = collections::execute(invocation, value);
        effect.or_else(|| self.script_effect(state, invocation, actual))
    }

    /// Executes a command and returns its reply; `None` if the model does not know the command. Where the
    /// right reply depends on limits that the model does not know, `actual` decides: the reply of the store.
    fn execute(&mut self, invocation: &Invocation<'_>, actual: &Value) -> Option<Value> {
        let args = invocation.arguments();
        match invocation.command.name {
            // The model does not know the sizes of keys. Later replies show whether anything has remained.
            _ if matches!(actual, Value::Error(text) if lacks_room(text))
                || lacks_margin(invocation, actual) =>
            {
                self.note_scripts_of_undone(invocation);
                Some(actual.clone())
            }
            "publish" => Some(Value::Integer(0)),
            // The administrator either grants access to all keys, or revokes it.
            "acl|setuser" => {
                self.permissions.push((self.state, args.contains(&&b"allkeys"[..])));
                Some(Value::Okay)
            }
            "_exec" => self.execute_transaction(invocation, actual),
            _ => {
                self.note_stored_script(invocation, true);
                let Some(Effect { changes, reply }) = self.effect(self.state, invocation, actual) else {
                    return self.read(self.state, invocation);
                };
                changes.into_iter().for_each(|(key, value)| self.set_value(&key, value));
                Some(reply)
            }
        }
    }

    /// Like `execute`, for a transaction. From cluster version 8 on, a limit undoes all of its commands.
    fn execute_transaction(&mut self, invocation: &Invocation<'_>, actual: &Value) -> Option<Value> {
        let (commands, limit) = (invocation.transaction()?, reached_limit(actual));
        let replies: Vec<Value> = match &limit {
            // The model does not know the sizes of replies.
            Some(error) if is_cut(error) => {
                commands.for_each(|inner| self.note_stored_script(&inner, true));
                return Some(actual.clone());
            }
            Some(error) => commands.map(|inner| self.execute(&inner, error)).collect::<Option<_>>()?,
            None => {
                let pairs = commands.zip(actual.elements().unwrap_or_default());
                pairs.map(|(inner, reply)| self.execute(&inner, reply)).collect::<Option<_>>()?
            }
        };
        let version = self.store.version();
        let must_be_whole = version.has(Rule::WholeTransactions) || self.latest_version == Some(version);
        match replies.iter().enumerate().find(|(_, reply)| is_limit(reply)) {
            Some((position, Value::Error(error))) if must_be_whole => {
                self.keys.values_mut().for_each(|values| values.retain(|(since, _)| *since < self.state));
                commands.for_each(|inner| self.note_stored_script(&inner, true));
                Some(Value::Error(UndoneTransaction { error, position }.text()))
            }
            _ => Some(Value::Array(replies)),
        }
    }

    /// The correct reply to a read in a state; `None` if the model does not know it.
    fn read(&self, state: u64, invocation: &Invocation<'_>) -> Option<Value> {
        let args = invocation.arguments();
        match invocation.command.name {
            "get" if is_checked(args[0]) => Some(self.value(args[0], state)),
            _ if streams::is_known(invocation) => streams::read(invocation, |key| self.value(key, state)),
            "mget" => Some(Value::Array(args.iter().map(|key| self.value(key, state)).collect())),
            _ => collections::read(invocation, &self.value(args.first()?, state))
                .or_else(|| Some(self.script_effect(state, invocation, &Value::Nil)?.reply)),
        }
    }
}

/// Whether a command was refused during its execution, because the keys exceed the capacity.
pub(super) fn lacks_margin(invocation: &Invocation<'_>, reply: &Value) -> bool {
    invocation.is_above_capacity() && matches!(reply, Value::Error(text) if text.contains("OOM command not"))
}

/// A reply as clients of RESP2 get it. Some errors have a second line for ACL LOG, which is not sent.
pub(super) fn as_sent(value: &Value) -> Value {
    match value {
        Value::Error(text) => Value::Error(text.lines().next().unwrap_or_default().into()),
        Value::Double(score) => Value::Bytes(Bytes::from(format_double(score.get()).into_bytes())),
        // Clients do not distinguish both.
        Value::NilArray => Value::Nil,
        Value::Boolean(value) => Value::flag(*value),
        Value::ByProtocol(forms) => as_sent(Value::for_protocol(forms, false)),
        Value::Array(values) | Value::Pairs(values) => Value::Array(values.iter().map(as_sent).collect()),
        Value::PairedMap(values) => {
            let pairs = values.chunks(2).map(|pair| Value::Array(pair.iter().map(as_sent).collect()));
            Value::Array(pairs.collect())
        }
        other => other.clone(),
    }
}

/// Whether a reply says that the user lacks a permission.
pub(super) fn is_denial(value: &Value) -> bool {
    matches!(value, Value::Error(text) if is_denial_text(text))
}

/// Whether an error says that the user lacks a permission for a command, or for one in a script.
pub(crate) fn is_denial_text(error: &str) -> bool {
    error.contains("NOPERM")
        || error.contains("denied due to insufficient ACL permissions")
        || error.contains("ACL failure in script")
        || error.contains("The user executing the script can't")
}

/// Whether a reply says that the memory is full.
fn is_out_of_memory(value: &Value) -> bool {
    matches!(value, Value::Error(text) if text.contains("OOM "))
}

/// The number of the request that contains this command, for requests without a token (a token contains the
/// number). The values that clients write begin with the number of the request: `SET v0 17;xxx` belongs to
/// request 17. The last argument of a script does, too.
fn number_of(invocation: &Invocation<'_>) -> Option<u64> {
    if let Some(mut commands) = invocation.transaction() {
        return commands.find_map(|inner| number_of(&inner));
    }
    let arguments = invocation.arguments();
    let value = match invocation.command.name {
        "set" | "append" => arguments.get(1)?,
        "eval" | "evalsha" | "fcall" | "xadd" => arguments.last()?,
        _ => return None,
    };
    number_in(std::str::from_utf8(value).ok()?)
}

/// The request number at the beginning of a value or a token.
fn number_in(text: &str) -> Option<u64> {
    text.split([';', '.']).next()?.parse().ok()
}

/// Compares a reply with the expected one, if that is known. `id` is the invariant, and `what` describes the
/// reply.
fn check_value(
    expected: Option<&Value>,
    value: &Value,
    id: &'static str,
    what: impl FnOnce() -> String,
) -> Checked {
    match expected {
        Some(expected) if expected != value => {
            fail(id, format!("{}: {value:?}, expected {expected:?}", what()))
        }
        _ => Ok(()),
    }
}
