//! What scripts do, without an interpreter: the model executes the plain commands from which a script was
//! generated (`sim/workload/scripts.rs`).
//!
//! The model also knows which scripts and functions are stored. It represents each of them as a key whose
//! name is the hash of the script or the name of the function.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use quorate_base::limits::SCRIPT_MEMORY_BYTES_MAX;
use quorate_commands::{Batch, Commands, Invocation};
use quorate_store::{DEFAULT_USER, Rule, Store, UserId, Value};

use super::collections::{
    Effect, {self},
};
use super::model::{ReferenceModel, as_sent};
use super::violation::{Checked, fail};
use crate::bugs::bug::Bug;
use crate::workload::requests::{OUT_OF_MEMORY, is_cut};
use crate::workload::scripts::{Behaviour, LIBRARY, LIBRARY_NAME, SCRIPTS, Script, ScriptCall};

/// The reply to a call of a function without the flag `allow-oom`: none of the simulated ones has it.
const FUNCTION_OUT_OF_MEMORY: &str =
    "OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'";

/// What the scripts in a log entry have used. It must be the same on all nodes, because otherwise a script
/// could exceed a limit on some of them only.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct ScriptUsage {
    /// The number of steps of all scripts together.
    pub(crate) steps: u64,
    /// The memory of the last script at its end, in bytes. Only known for a single call.
    pub(crate) memory: Option<usize>,
}

/// The memory that the last script on a node has used until its end, in bytes.
pub(crate) fn memory_of_last_script(store: &Store) -> Option<usize> {
    let interpreter = store.interpreter();
    let compiled = interpreter.take()?;
    let memory = compiled.machine.heap.bytes();
    interpreter.put(compiled);
    Some(memory)
}

impl ReferenceModel {
    /// The effect of a command about scripts in a state. `None` if it is another command, or if its effect is
    /// not known. `actual` is the reply of the store.
    pub(super) fn script_effect(
        &self,
        state: u64,
        invocation: &Invocation<'_>,
        actual: &Value,
    ) -> Option<Effect> {
        let stored =
            |names: &mut dyn Iterator<Item = &'static String>, value: Value| -> Vec<(Vec<u8>, Value)> {
                names.map(|name| (name.as_bytes().to_vec(), value.clone())).collect()
            };
        let arguments = invocation.arguments();
        let hashes = &mut SCRIPTS.iter().map(|script| &script.hash);
        let functions = &mut SCRIPTS.iter().map(|script| &script.function);
        let (changes, reply) = match invocation.command.name {
            "script|load" => {
                let Script { hash, .. } =
                    SCRIPTS.iter().find(|script| script.text.as_bytes() == arguments[0])?;
                (stored(&mut std::iter::once(hash), Value::Okay), Value::bytes(hash.as_bytes()))
            }
            "script|exists" => {
                let is_stored = |name: &&[u8]| Value::flag(self.value(name, state) != Value::Nil);
                (Vec::new(), Value::Array(arguments.iter().map(is_stored).collect()))
            }
            "script|flush" => (stored(hashes, Value::Nil), Value::Okay),
            "function|flush" => (stored(functions, Value::Nil), Value::Okay),
            "function|load" if arguments[1] == LIBRARY.as_bytes() => {
                (stored(functions, Value::Okay), Value::bytes(LIBRARY_NAME.as_bytes()))
            }
            _ => return self.call_effect(state, invocation, actual),
        };
        Some(Effect { changes, reply })
    }

    /// The effect of a call of a script or function.
    fn call_effect(&self, state: u64, invocation: &Invocation<'_>, actual: &Value) -> Option<Effect> {
        let call = ScriptCall::of(invocation)?;
        let nothing = |reply| Some(Effect { changes: Vec::new(), reply });
        if is_cut(actual) {
            return nothing(actual.clone());
        }
        if self.is_missing(&call, state) {
            return nothing(call.missing());
        }
        if invocation.is_memory_full && call.is_function() {
            return nothing(Value::Error(FUNCTION_OUT_OF_MEMORY.into()));
        }
        // From cluster version 6 on, the error names the limit.
        let stopped = |limit: &str, detail: String| match self.store.version().has(Rule::ScriptStepsSetting) {
            true => call.stopped(&format!("{limit} (more than {detail})")),
            false => call.stopped(limit),
        };
        let too_long =
            stopped("many steps", format!("{}, setting script-steps-max", self.store.script_steps_max()));
        let (mut changes, mut replies) = (BTreeMap::new(), Vec::new());
        // After its first write, a script may finish.
        let mut has_written = false;
        let done =
            |changes: BTreeMap<_, _>, reply| Some(Effect { changes: changes.into_iter().collect(), reply });
        for command in call.all_commands().commands() {
            if call.script.behaviour == Behaviour::StopsIfOdd && replies.first().is_some_and(is_odd) {
                break;
            }
            let needs_memory = ["set", "incrby", "rpush"].contains(&command.command.name);
            if invocation.is_memory_full && needs_memory && !has_written {
                return done(changes, call.failure(OUT_OF_MEMORY));
            }
            let present = |key: &[u8]| changes.get(key).cloned().unwrap_or_else(|| self.value(key, state));
            let effect = collections::execute(&command, present)?;
            changes.extend(effect.changes);
            replies.push(effect.reply);
            has_written |= command.command.is_write();
        }
        match call.script.behaviour {
            Behaviour::Fails => done(changes, call.failure("ERR value is not an integer or out of range")),
            Behaviour::ExceedsSteps => nothing(too_long),
            // The model does not count steps, but either all or nothing must have happened.
            Behaviour::NearsStepLimit if *actual == too_long => nothing(actual.clone()),
            // A small machine lowers the limit.
            Behaviour::ExceedsMemory if *actual == call.stopped_by_room() => nothing(actual.clone()),
            Behaviour::ExceedsMemory => {
                nothing(stopped("much memory", format!("{SCRIPT_MEMORY_BYTES_MAX} bytes")))
            }
            _ => done(changes, Value::Array(replies)),
        }
    }

    /// Whether a call fails because its script or function is not stored.
    fn is_missing(&self, call: &ScriptCall<'_>, state: u64) -> bool {
        call.needs_stored && self.value(call.name.as_bytes(), state) == Value::Nil
    }

    /// Whether a request calls a script or function that is not stored, without naming keys. Then it gets the
    /// same error with and without the permission for keys.
    pub(super) fn needs_no_permission(&self, batch: &Batch, state: u64) -> bool {
        batch.commands().next().is_some_and(|invocation| {
            ScriptCall::of(&invocation).is_some_and(|call| !call.has_keys && self.is_missing(&call, state))
        })
    }

    /// Records that EVAL has stored its script. It has done that even if the script has failed, but not if
    /// the user may not access the keys that the call names.
    pub(super) fn note_stored_script(&mut self, invocation: &Invocation<'_>, is_allowed: bool) {
        if invocation.command.name == "_keep_script"
            && let Some(script) = SCRIPTS.iter().find(|it| it.text.as_bytes() == invocation.arguments()[0])
            && self.store.scripts().get(&script.digest).is_some()
        {
            self.set_value(script.hash.as_bytes(), Value::Okay);
        }
        let call = ScriptCall::of(invocation).filter(|call| !call.needs_stored);
        if let Some(call) = call.filter(|call| is_allowed || !call.has_keys)
            && self.value(call.name.as_bytes(), self.state) == Value::Nil
        {
            self.set_value(call.name.as_bytes(), Value::Okay);
        }
    }

    /// Records the scripts that a command or transaction has stored before it was undone. Only the store
    /// knows how far it came.
    pub(super) fn note_scripts_of_undone(&mut self, invocation: &Invocation<'_>) {
        invocation.transaction().into_iter().flatten().for_each(|inner| self.note_scripts_of_undone(&inner));
        if ScriptCall::of(invocation).is_some_and(|it| self.store.scripts().get(&it.script.digest).is_some())
        {
            self.note_stored_script(invocation, true);
        }
    }

    /// Whether [`ScriptUsage`] is checked. Most injected bugs in scripts also change it, but other checks
    /// must find them.
    fn checks_script_usage(&self) -> bool {
        self.bug.is_none_or(|bug| bug == Bug::CountEarlierSteps)
    }

    /// Records what the scripts in the entry at `index` have used. `check_script_usage` compares the usage of
    /// each node with it.
    pub(super) fn note_script_usage(&mut self, index: u64, steps: u64, mut commands: Commands<'_>) {
        if steps == 0 || !self.checks_script_usage() {
            return;
        }
        // Each library of functions has an interpreter of its own.
        let is_call =
            commands.next().is_some_and(|first| ScriptCall::of(&first).is_some_and(|it| !it.is_function()));
        let is_single = is_call && commands.next().is_none();
        let memory = memory_of_last_script(&self.store).filter(|_| is_single);
        self.script_usage.insert(index, ScriptUsage { steps, memory });
    }

    /// S27: a node that has executed these entries has used as much for their scripts as the oracle.
    pub(super) fn check_script_usage(&self, entries: RangeInclusive<u64>, usage: ScriptUsage) -> Checked {
        let last = self.script_usage.get(entries.end()).copied().unwrap_or_default();
        let steps = self.script_usage.range(entries.clone()).map(|(_, usage)| usage.steps).sum();
        let is_same_memory = last.memory.is_none() || last.memory == usage.memory;
        if !self.checks_script_usage() || usage.steps == steps && is_same_memory {
            return Ok(());
        }
        let expected = ScriptUsage { steps, ..last };
        fail("S27", format!("the scripts in entries {entries:?} have used {usage:?}, expected {expected:?}"))
    }

    /// C17: after an entry with scripts, the keys that they may have changed have the right values.
    pub(super) fn check_keys_of_scripts(&self, index: u64, commands: Commands<'_>) -> Checked {
        for invocation in commands {
            let Some(call) = ScriptCall::of(&invocation) else { continue };
            for key in call.keys() {
                let (stored, expected) = (self.stored_value(key), self.value(key, self.state));
                if stored != expected {
                    let what = format!("after entry {index}, {} is {stored:?}", key.escape_ascii());
                    return fail("C17", format!("{what}, expected {expected:?}: {invocation:?}"));
                }
            }
        }
        Ok(())
    }

    /// The value that a string or list has in the store, as the model represents it.
    fn stored_value(&self, key: &[u8]) -> Value {
        let mut read = Batch::default();
        read.set_user(Some(UserId { name: DEFAULT_USER, created: 0 }));
        if key.starts_with(b"l") {
            read.add(&[b"lrange", key, b"0", b"-1"]);
        } else {
            read.add(&[b"get", key]);
        }
        let invocation = read.commands().next().expect("the batch has a command");
        match as_sent(&quorate_commands::read(&self.store, &invocation)) {
            Value::Array(elements) if elements.is_empty() => Value::Nil,
            value => value,
        }
    }
}

/// Whether the reply is an odd number.
fn is_odd(reply: &Value) -> bool {
    matches!(reply, Value::Bytes(digits) if digits.last().is_some_and(|digit| digit % 2 == 1))
}
