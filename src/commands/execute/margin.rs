//! Executes the commands that the leader has marked with a [`Shortage`]; see
//! [`fullness`](crate::limits::fullness).
//!
//! | request | full | exhausted |
//! |---|---|---|
//! | a script | is undone if it adds data and consumes none | is undone if it adds data |
//! | a transaction of a consumer; EXPIRE, RENAME | runs | is undone if it adds data |
//! | a short write to an existing hash | may only add data if the hash is small and expires | is refused |
//! | a short SET with NX and a time to live | runs | is refused |
//! | LMOVE, XREADGROUP, XCLAIM | runs | runs within a bound |
//!
//! This file decides results, so a change needs a new rule.

use std::cell::Cell;

use quorate_store::{Database, Store};

use super::limits::aborts_transaction;
use crate::error::{CommandError, DISCARDED};
use crate::invocation::Invocation;
use crate::limits::fullness::is_producer;
use crate::limits::memory_limit::refusal;
use crate::limits::shortage::Shortage;
use crate::properties::WhenFull;
use crate::spec::{Outcome, Run};

/// The largest hash with the status of a worker, in bytes.
const STATUS_HASH_BYTES_MAX: usize = 4 << 10;

/// Without a margin, an element can move to a key whose name has up to this many bytes.
const DESTINATION_BYTES_MAX: usize = 256;

/// A key of this size in bytes can always get an expiry time, which adds about 2 % to it.
const EXPIRING_BYTES_MIN: usize = 1 << 10;

thread_local! {
    /// Whether the present script or transaction has consumed data, or has the flag `allow-oom`.
    static MAY_USE_MARGIN: Cell<bool> = const { Cell::new(false) };
}

/// Decides whether the changes of a request remain.
pub(super) struct Trial {
    shortage: Shortage,
    /// The size of all keys before the request, in counted bytes.
    bytes_before: usize,
}

impl Trial {
    /// Begins the trial of a request, which must run in [`Store::attempt`]. `None` if it needs none.
    pub(super) fn begin(store: &Store, request: &Invocation<'_>) -> Option<Trial> {
        let shortage = request.shortage?;
        let may_grow = || match request.command.properties.when_full {
            Some(WhenFull::Metadata) => true,
            Some(WhenFull::Expiry) => !has_key(store, request, |bytes, _| bytes >= EXPIRING_BYTES_MIN),
            _ => {
                request.transaction().is_some()
                    && request.contains(|it| it.may_grow() || it.grows_in_margin())
            }
        };
        let has_script = request.contains(|it| matches!(it.command.run, Run::Script { is_readonly: false }));
        let is_status = |bytes, expires| expires && bytes <= STATUS_HASH_BYTES_MAX;
        (has_script || produces_outside(store, request, is_status) || shortage.is_exhausted && may_grow())
            .then(|| {
                MAY_USE_MARGIN.set(false);
                Trial { shortage, bytes_before: store.databases().counted_bytes() }
            })
    }

    /// Returns the error with which the request must be undone, if it has added too much.
    pub(super) fn end(self, store: &Store, request: &Invocation<'_>) -> Result<(), CommandError> {
        let is_kept = store.databases().counted_bytes() <= self.bytes_before
            || !self.shortage.is_exhausted && MAY_USE_MARGIN.get();
        if is_kept { Ok(()) } else { Err(refusal_of(request, self.shortage)) }
    }
}

/// Calls `execute` for a command, unless it must be refused.
#[cold]
pub(super) fn execute(
    store: &mut Store,
    invocation: &Invocation<'_>,
    execute: fn(&mut Store, &Invocation<'_>) -> Outcome,
) -> Outcome {
    if let Some(usage) = store.room_usage() {
        // The command is a part of a request, which is judged as a whole. Only database 0 is on every node.
        let revision = |store: &Store| store.databases().get(Database::default()).revision();
        let before = revision(store);
        let outcome = execute(store, invocation);
        if usage.ignores_maxmemory || invocation.command.consumes() && revision(store) != before {
            MAY_USE_MARGIN.set(true);
        }
        return outcome;
    }
    // `_block` checks its command itself, because it must report the result.
    if invocation.blocking().is_none() {
        check(store, invocation)?;
    }
    // A transaction makes its own attempt.
    let Some(trial) = Trial::begin(store, invocation).filter(|_| invocation.transaction().is_none()) else {
        return execute(store, invocation);
    };
    let (outcome, _) = store.attempt(|store| match execute(store, invocation) {
        Err(error) if aborts_transaction(&error) => Err(error),
        outcome => trial.end(store, invocation).map(|()| outcome),
    });
    store.trim_etcd_history();
    outcome?
}

/// Refuses a request if the present data show that it would add too much.
pub(super) fn check(store: &Store, request: &Invocation<'_>) -> Result<(), CommandError> {
    let Some(shortage) = request.shortage else { return Ok(()) };
    let is_allowed = match request.command.properties.when_full.filter(|_| shortage.is_exhausted) {
        Some(WhenFull::Moves) => request.words[1].len() <= DESTINATION_BYTES_MAX,
        Some(WhenFull::Delivers(is_bounded)) => {
            is_bounded(store.databases().get(request.database), &request.arguments())
        }
        _ => !produces_outside(store, request, |_, _| true),
    };
    if is_allowed { Ok(()) } else { Err(refusal_of(request, shortage)) }
}

/// Whether a request is that of a producer, and adds to a key for which [`has_key`] is false.
fn produces_outside(store: &Store, request: &Invocation<'_>, accepts: fn(usize, bool) -> bool) -> bool {
    is_producer(request)
        && !request.takes_lock()
        && request.contains(|it| it.adds_data() && !has_key(store, it, accepts))
}

/// Whether the key in the first argument exists, and `accepts` its size in bytes and whether it expires.
fn has_key(store: &Store, invocation: &Invocation<'_>, accepts: impl Fn(usize, bool) -> bool) -> bool {
    let Ok(key) = invocation.arguments().key(0) else { return false };
    let entry = store.databases().get(invocation.database).peek(&key);
    entry.is_some_and(|entry| accepts(entry.counted_bytes(&key), entry.expires_at().is_some()))
}

fn refusal_of(request: &Invocation<'_>, shortage: Shortage) -> CommandError {
    let prefix = if request.transaction().is_some() { DISCARDED } else { "" };
    CommandError(format!("{prefix}{}", refusal(shortage.is_disk)).into())
}
