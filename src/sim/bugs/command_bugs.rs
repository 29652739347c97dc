//! Injected bugs in the commands.
//!
//! All nodes would have such a bug, and so would the store of the oracle, because it consists of the same
//! code. So they are injected only into the store of the oracle, and its independent model must find them.

use quorate_commands as commands;
use quorate_commands::{Batch, Commands, Update};
use quorate_store::scripts::KnownScript;
use quorate_store::{ClusterTime, Hash, Key, Rule, Store, Value};

use super::bug::Bug;
use super::stream_bugs::apply_with_stream_bug;
use crate::workload::requests::{OUT_OF_MEMORY, add_copy};
use crate::workload::scripts::{SCRIPTS, ScriptCall, TAKING};

/// A function in Lua that finds the length of a table, unless all keys that it tries are used.
const SEARCH_LENGTH: &str = "local function length(t) local n = 1 \
    while t[n] do n = n < 2^62 and 2 * n or 1 end return n / 2 end ";

/// Whether a log entry or request calls a script or function outside of a transaction.
pub(crate) fn has_script(mut commands: Commands<'_>) -> bool {
    commands.any(|invocation| ScriptCall::of(&invocation).is_some())
}

/// Applies a log entry to the store of the oracle, with a bug in the commands.
pub(crate) fn apply_with_bug(bug: Option<Bug>, store: &mut Store, update: &Update<'_>) -> Vec<Value> {
    match bug {
        Some(Bug::KeepChangesAfterLimit) => {
            let replies = commands::apply(store, update);
            for (invocation, reply) in update.commands.zip(&replies) {
                let call = ScriptCall::of(&invocation);
                let is_stopped = matches!(reply, Value::Error(text) if text.contains("was stopped"));
                if let Some(call) = call.filter(|_| is_stopped) {
                    let changes = call.all_commands();
                    let commands = changes.commands();
                    commands::apply(store, &Update { stamp: update.stamp, commands, ..Update::default() });
                }
            }
            replies
        }
        Some(Bug::IgnoreWaitingClients) if has_script(update.commands) => {
            let waiting = std::mem::take(store.blocked_mut());
            let replies = commands::apply(store, update);
            *store.blocked_mut() = waiting;
            replies
        }
        Some(Bug::SearchLengthForever) if has_script(update.commands) => {
            alter_scripts(store, |text| format!("{SEARCH_LENGTH}{}", text.replace("#t ", "length(t) ")));
            commands::apply(store, update)
        }
        Some(Bug::ShowExpiredFields) => apply_with_expired_fields(store, update),
        Some(Bug::LoseTakenElement) => apply_until_memory_is_needed(store, update),
        Some(Bug::ForgetFullMemory) if has_script(update.commands) => {
            // The copy lacks the mark that the memory is full.
            let copy = copy_commands(update.commands);
            let (stamp, once, commands) = (update.stamp, update.once.clone(), copy.commands());
            commands::apply(store, &Update { stamp, once, commands, ..Update::default() })
        }
        Some(bug) if bug.is_about_streams() => apply_with_stream_bug(bug, store, update),
        _ => commands::apply(store, update),
    }
}

/// For the injected bug `ForgetFullMemory`: the same commands without their user, and without the mark that
/// the memory is full.
fn copy_commands(commands: Commands<'_>) -> Batch {
    let mut copy = Batch::default();
    for invocation in commands {
        copy.select(invocation.database);
        add_copy(&mut copy, &invocation);
    }
    copy
}

/// Applies a log entry with the injected bug `LoseTakenElement`. If the memory is full, the script that takes
/// an element from a list fails at its next write, so the element is lost.
fn apply_until_memory_is_needed(store: &mut Store, update: &Update<'_>) -> Vec<Value> {
    let first = { update.commands }.next().filter(|first| first.is_memory_full);
    let call = first.as_ref().and_then(ScriptCall::of);
    let has_run = || matches!(commands::apply(&mut store.clone(), update)[..], [Value::Array(_)]);
    let Some(call) = call.filter(|call| std::ptr::eq(call.script, &raw const SCRIPTS[TAKING]) && has_run())
    else {
        return commands::apply(store, update);
    };
    let (stamp, taking) = (update.stamp, call.commands(1));
    commands::apply(store, &Update { stamp, commands: taking.commands(), ..Update::default() });
    vec![call.failure(OUT_OF_MEMORY)]
}

/// For injected bugs: makes a store run altered texts of all scripts under their original hashes. Returns
/// `false` if the store has no interpreter yet.
pub(crate) fn alter_scripts(store: &Store, alter: impl Fn(&str) -> String) -> bool {
    let interpreter = store.interpreter();
    let Some(mut interpreted) = interpreter.take() else { return false };
    for script in SCRIPTS.iter() {
        let text = alter(&script.text);
        let compiled =
            interpreted.machine.compile("user_script", text.as_bytes()).expect("it is still valid");
        let known = KnownScript { compiled, flags: None, has_written: false };
        interpreted.scripts.insert(script.digest, known);
    }
    interpreter.put(interpreted);
    true
}

/// Applies an entry with the injected bug `ShowExpiredFields`: HSETNX finds a field until it is deleted.
fn apply_with_expired_fields(store: &mut Store, update: &Update<'_>) -> Vec<Value> {
    let first = { update.commands }.next().filter(|first| first.command.name == "hsetnx");
    let is_stored = first.is_some_and(|first| {
        let (mut before, args) = (store.clone(), first.arguments());
        before.advance(update.stamp);
        before.databases_mut().set_clock_for_reads(ClusterTime(0));
        let hash = before.databases().get(first.database).collection::<Hash>(&Key::new(args[0]));
        hash.ok().flatten().is_some_and(|hash| hash.contains(args[1]))
    });
    let stored =
        commands::stored_replies(store, update.once.as_ref(), &Batch::from(update.commands).first(1));
    let mut replies = commands::apply(store, update);
    if is_stored
        && stored.is_none()
        && replies[0] == Value::Integer(1)
        && store.version().has(Rule::HiddenExpiredFields)
    {
        replies[0] = Value::Integer(0);
    }
    replies
}
