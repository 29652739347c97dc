//! Finds the keys that a script reads for a client with CLIENT TRACKING.
//!
//! The client's node tracks the declared keys before the script runs. It learns the others by executing the
//! script in a log entry, so that it also knows which changes come later. Therefore a script that only reads
//! is sent again as a write if it has read undeclared keys.

use quorate_store::{Origin, Store};

use crate::batch::Batch;
use crate::batch::mark::Mark;
use crate::invocation::Invocation;
use crate::keyspace::work;

/// The connection that may cache the result of this script, or of the script that calls this command.
#[inline]
fn reader_of(invocation: &Invocation<'_>) -> Option<Origin> {
    match invocation.mark()?.without_names()? {
        Mark::Cached(reader) | Mark::CachedInLog(reader) => Some(reader),
        Mark::Token(..) | Mark::Renamed(..) => None,
    }
}

/// Called for each command that reads keys.
#[inline]
pub(super) fn note_read(store: &Store, invocation: &Invocation<'_>) {
    if invocation.is_in_script && reader_of(invocation).is_some() {
        let keys = work::keys(invocation.command, &invocation.words);
        keys.into_iter().for_each(|key| store.interpreter().reads.add(key));
    }
}

/// Called after each script in a log entry.
pub(super) fn end_in_entry(store: &Store, script: &Invocation<'_>) {
    if let Some(keys) = undeclared_keys(store, script).filter(|_| store.keeps_outdated()) {
        store.interpreter().reads.keep(keys);
    }
}

/// Called after each script outside of the log.
pub(super) fn end_in_read(store: &Store, script: &Invocation<'_>) {
    if undeclared_keys(store, script).is_some() {
        store.interpreter().reads.request_entry();
    }
}

fn undeclared_keys(store: &Store, script: &Invocation<'_>) -> Option<quorate_store::UndeclaredKeys> {
    store.interpreter().reads.end_script(reader_of(script)?, &work::keys(script.command, &script.words))
}

/// A copy of a batch in which the scripts with cached results need a log entry.
#[must_use]
pub fn with_logged_scripts(batch: &Batch) -> Batch {
    let mut altered = batch.for_same_client();
    for invocation in batch.commands() {
        let logged = reader_of(&invocation).map(Mark::CachedInLog);
        let encoded = logged.map(Mark::encode);
        let mark = match (invocation.mark(), &encoded) {
            (Some(Mark::Renamed(names, _)), Some(logged)) => Some(Mark::Renamed(names, logged)),
            (mark, _) => logged.or(mark),
        };
        altered.select(invocation.database);
        altered.push_marked(mark, invocation.command, &invocation.words).expect("it was in a batch already");
    }
    altered
}
