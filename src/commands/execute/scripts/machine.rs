//! Compiles and runs scripts, with the interpreter of the node.

use std::collections::BTreeMap;

use quorate_base::hexadecimal;
use quorate_base::limits::{SCRIPT_ERROR_BYTES_MAX, SCRIPT_MEMORY_BYTES_MAX};
use quorate_lua as lua;
use quorate_lua::{Failure, LimitError, Limits, Machine, Name, Thrown};
use quorate_store::scripts::{CompiledScripts, KnownScript, ScriptHash};
use quorate_store::{ClusterVersion, Database, Rule, Setting, Store, Value};

use super::host::{Access, HostFunction, ScriptHost};
use super::loaded::COMPILED_BYTES;
use super::{check_text, reply, values};
use crate::error::CommandError;
use crate::execute::room;
use crate::invocation::Invocation;
use crate::limits::allowance::Held;
use crate::scripts::missing_script;
use crate::scripts::shebang::{
    ALLOW_OOM, NO_WRITES, {self},
};

/// When the texts of all compiled scripts exceed those of the stored ones by this size, in bytes, they are
/// removed from the interpreter, and compiled again when they are needed.
const OUTDATED_BYTES_MAX: usize = 4 << 20;

/// The values of a script stay until the next one begins, unless they have more than this size, in bytes.
const LEFT_BYTES_MAX: usize = 1 << 20;

/// What a script with this number of steps may use.
pub(super) fn limits(steps: usize) -> Limits {
    Limits { steps, memory_bytes: SCRIPT_MEMORY_BYTES_MAX }
}

/// Prepares an interpreter for a script within the room of the present log entry or read.
pub(super) fn begin(machine: &mut Machine, store: &Store, steps: usize, seed: u64) {
    machine.begin(Limits { steps, memory_bytes: store.room().script_memory_max() }, seed);
    machine.set_free_memory(room::free_bytes(store));
}

/// What is executed.
pub(super) enum Source<'a> {
    Script {
        hash: ScriptHash,
        /// `None`: the store has the text.
        text: Option<&'a [u8]>,
    },
    Function(FunctionCall),
}

/// A function of a library.
pub(super) struct FunctionCall {
    /// The hash of the library.
    pub library: ScriptHash,
    pub name: Box<str>,
    pub flags: u8,
}

/// A call of a script or function.
pub(super) struct Call<'a> {
    pub source: Source<'a>,
    pub keys: &'a [&'a [u8]],
    pub values: &'a [&'a [u8]],
    /// Whether commands that write are rejected.
    pub is_readonly: bool,
}

/// Why a script has no reply.
pub(super) struct ScriptError {
    pub error: CommandError,
    /// Whether the changes of the script are undone.
    pub undoes: bool,
}

impl From<CommandError> for ScriptError {
    fn from(error: CommandError) -> ScriptError {
        ScriptError { error, undoes: false }
    }
}

/// The rules of a cluster version that the interpreter itself follows.
fn rules_of(version: ClusterVersion) -> lua::Rules {
    lua::Rules {
        isolated_scripts: version.has(Rule::IsolatedScripts),
        steps_follow_work: version.has(Rule::StepsFollowWork),
        redis_8_scripts: version.has(Rule::Redis8Scripts),
        counted_buffers: version.has(Rule::CountedScriptBuffers),
        marked_json_arrays: version.has(Rule::MarkedJsonArrays),
    }
}

/// A new interpreter with the functions for scripts.
fn new_machine(version: ClusterVersion) -> Machine {
    let mut machine = Machine::with_libraries_for(rules_of(version));
    let globals = machine.globals();
    super::host::add_redis(&mut machine, version);
    set_arguments(&mut machine, [lua::Value::Nil; 2]);
    let metatable = machine.heap.table(0, 1);
    machine.add_host_functions(metatable, &[("__index", HostFunction::MissingGlobal as u16)]);
    machine.protect(globals, Some(metatable));
    machine.protect_libraries();
    machine.finish_setup();
    machine.use_rules(rules_of(version));
    machine
}

/// A new interpreter that works like that of the store.
pub(super) fn new_like(store: &Store) -> Machine {
    let compiled = take(store);
    let mut machine = new_machine(store.version());
    if compiled.machine.heap.is_eager() {
        machine.heap.collect_eagerly();
    }
    store.interpreter().put(compiled);
    machine
}

/// Sets the global variables KEYS and ARGV. Must be called before anything runs, because the tables of the
/// last script were removed.
pub(super) fn set_arguments(machine: &mut Machine, values: [lua::Value; 2]) {
    let globals = machine.globals();
    for (name, value) in [Name::Keys, Name::Argv].into_iter().zip(values) {
        machine.heap.set(globals, name.into(), value);
    }
}

/// Takes the interpreter out of the store, so that a script can use the store. The caller must put it back.
/// Creates a new one if there is none for the active cluster version, or if it has too many scripts that are
/// not stored.
pub(super) fn take(store: &Store) -> Box<CompiledScripts> {
    let taken = store.interpreter().take().filter(|compiled| {
        let bytes_max = OUTDATED_BYTES_MAX.min(store.room().loaded_bytes_max() / COMPILED_BYTES);
        compiled.bytes <= store.scripts().bytes() + bytes_max
            && compiled.machine.rules() == rules_of(store.version())
    });
    taken.unwrap_or_else(|| {
        Box::new(CompiledScripts {
            machine: new_machine(store.version()),
            scripts: BTreeMap::new(),
            libraries: BTreeMap::new(),
            bytes: 0,
        })
    })
}

/// Compiles a script, if that was not done before.
pub(super) fn compile(store: &Store, hash: ScriptHash, text: &[u8]) -> Result<(), CommandError> {
    let mut compiled = take(store);
    let result = add(&mut compiled, hash, text).map(drop);
    store.interpreter().put(compiled);
    result
}

/// Returns the compiled script with this hash. Compiles `text` first if the interpreter does not have it.
fn add<'a>(
    compiled: &'a mut CompiledScripts,
    hash: ScriptHash,
    text: &[u8],
) -> Result<&'a mut KnownScript, CommandError> {
    if !compiled.scripts.contains_key(&hash) {
        check_text(text)?;
        let flags = shebang::script_flags(text)?;
        let script = compiled.machine.compile("user_script", shebang::body(text));
        compiled.bytes += text.len();
        let script = script
            .map_err(|error| CommandError::new(&format!("Error compiling script (new function): {error}")))?;
        compiled.scripts.insert(hash, KnownScript { compiled: script, flags, has_written: false });
    }
    Ok(compiled.scripts.get_mut(&hash).expect("it was just added"))
}

/// Runs a script or a function.
pub(super) fn run(
    access: &mut Access<'_>,
    invocation: &Invocation<'_>,
    call: &Call<'_>,
) -> Result<Value, ScriptError> {
    if let Source::Function(function) = &call.source
        && access.store().version().has(Rule::IsolatedScripts)
    {
        return super::loaded::call(access, invocation, function, call);
    }
    let mut compiled = take(access.store());
    let result = run_with(&mut compiled, access, invocation, call);
    access.store().interpreter().put(compiled);
    result
}

/// The part of `run` between taking the interpreter and putting it back, so that errors can return early.
/// Also records whether the script has attempted to write.
fn run_with(
    compiled: &mut CompiledScripts,
    access: &mut Access<'_>,
    invocation: &Invocation<'_>,
    call: &Call<'_>,
) -> Result<Value, ScriptError> {
    let (known, flags) = match &call.source {
        Source::Script { hash, text } => {
            if !compiled.scripts.contains_key(hash) {
                let stored = || access.store().scripts().get(hash).map(|text| &**text);
                add(compiled, *hash, text.or_else(stored).ok_or_else(missing_script)?)?;
            }
            (compiled.scripts.get_mut(hash), None)
        }
        Source::Function(function) => {
            super::libraries::compile(compiled, access.store(), function.library)?;
            (compiled.libraries.get_mut(&function.library), Some(function.flags))
        }
    };
    let (machine, known) = (&mut compiled.machine, known.expect("it was compiled"));
    let flags = flags.or(known.flags);
    check_flags(flags, invocation, call)?;
    run_in(machine, access, invocation, call, flags, |machine, host| {
        let result = match &call.source {
            Source::Script { .. } => {
                let arguments =
                    [machine.heap.list_of_strings(call.keys), machine.heap.list_of_strings(call.values)];
                set_arguments(machine, arguments);
                machine.run(host, &known.compiled)
            }
            Source::Function(function) => {
                set_arguments(machine, [lua::Value::Nil; 2]);
                super::libraries::call(machine, host, &known.compiled, function, call)
            }
        };
        known.has_written |= host.attempted_write;
        result
    })
}

/// Prepares an interpreter, and calls `run` with it. Converts the result to a reply, and records the steps.
pub(super) fn run_in(
    machine: &mut Machine,
    access: &mut Access<'_>,
    invocation: &Invocation<'_>,
    call: &Call<'_>,
    flags: Option<u8>,
    run: impl FnOnce(&mut Machine, &mut ScriptHost<'_, '_>) -> Result<lua::Value, Failure>,
) -> Result<Value, ScriptError> {
    let is_readonly = call.is_readonly || flags.is_some_and(|flags| flags & NO_WRITES != 0);
    let seed = access.store().databases().get(Database::default()).random().next_u64();
    let steps = access.store().script_steps_left();
    begin(machine, access.store(), steps, seed);
    // A read runs on one node only, so it must leave nothing in the interpreter.
    let saved = if let Access::Read(_) = access { machine.heap.save_writable() } else { None };
    let mut host = ScriptHost::new(access, invocation, is_readonly, flags);
    let argument_bytes = invocation.words[1..].iter().map(|word| values::ELEMENT_BYTES + word.len()).sum();
    let result = match machine.check_free(argument_bytes) {
        Ok(()) => run(machine, &mut host),
        Err(_) => Err(Failure::Limit(LimitError::Memory)),
    };
    let (outcome, reply_steps) = match (result, host.limit_error) {
        (_, Some(CommandError(error))) => {
            let text = format!("{error}; the script was stopped, and nothing was done");
            (Err(ScriptError { error: CommandError(text.into()), undoes: true }), 0)
        }
        (Ok(value), None) => {
            let _values = Held::new(machine.memory());
            let bytes_max = invocation.reply_bytes_max.min(room::script_reply_bytes_max(access.store()));
            reply::of_result(machine, access.store().version(), value, bytes_max)
        }
        (Err(failure), None) => (Err(explain(access.store(), machine, failure, &call.source)), 0),
    };
    if let (Access::Write(store), true) = (&mut *access, machine.is_out_of_memory()) {
        // The undo then frees the added values at once.
        store.change_room_usage(|usage| usage.is_exceeded = true);
    }
    // The reply cannot stop this script, but leaves fewer steps for the later ones of a transaction.
    let later_steps = reply_steps + machine.restoring_steps();
    access.store().interpreter().count_steps(steps - machine.steps() + later_steps);
    if let Some(saved) = saved {
        machine.heap.restore(saved);
    }
    if machine.retained_bytes() > LEFT_BYTES_MAX {
        machine.begin(limits(0), seed);
    }
    outcome
}

/// Checks whether a script with these flags may run now. `None`: the script has no shebang line,
/// so only its commands are checked.
pub(super) fn check_flags(
    flags: Option<u8>,
    invocation: &Invocation<'_>,
    call: &Call<'_>,
) -> Result<(), CommandError> {
    let Some(flags) = flags else { return Ok(()) };
    let is_readonly_command = call.is_readonly && super::is_readonly(invocation);
    if is_readonly_command && flags & NO_WRITES == 0 {
        return Err(CommandError::new("Can not execute a script with write flag using *_ro command."));
    }
    if invocation.is_memory_full && flags & (ALLOW_OOM | NO_WRITES) == 0 {
        let text =
            "OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'";
        return Err(CommandError(text.into()));
    }
    Ok(())
}

/// The reply to a script that has failed.
pub(super) fn explain(
    store: &Store,
    machine: &Machine,
    failure: Failure,
    source: &Source<'_>,
) -> ScriptError {
    let (shown, place) = match source {
        Source::Script { hash, .. } => (hexadecimal::encode(hash), "@user_script"),
        Source::Function(function) => (function.name.to_string(), "@user_function"),
    };
    let Thrown { value, line } = match failure {
        Failure::Thrown(thrown) => thrown,
        Failure::Limit(LimitError::Memory) if is_short_of_memory(store, machine) => {
            let reason = "it needs more memory than is left";
            let text =
                format!("OOM nothing was done: the script was stopped, because {reason}. script: {shown}.");
            return ScriptError { error: CommandError(text.into()), undoes: true };
        }
        Failure::Limit(limit) => {
            let (reason, limit) = match limit {
                LimitError::Steps => {
                    let (steps, setting) = (store.script_steps_max(), Setting::SCRIPT_STEPS_MAX);
                    ("it needs too many steps", format!(" (more than {steps}, setting {setting})"))
                }
                LimitError::Memory => {
                    ("it needs too much memory", format!(" (more than {SCRIPT_MEMORY_BYTES_MAX} bytes)"))
                }
            };
            let limit = if store.version().has(Rule::ScriptStepsSetting) { &limit } else { "" };
            let text = format!(
                "ERR nothing was done: the script was stopped, because {reason}{limit}. script: {shown}."
            );
            return ScriptError { error: CommandError(text.into()), undoes: true };
        }
    };
    let text = error_text(store, machine, value);
    CommandError(format!("{text} script: {shown}, on {place}:{line}.").into()).into()
}

/// Whether the room has stopped a script that needs too much memory, and not the limit for all machines.
pub(super) fn is_short_of_memory(store: &Store, machine: &Machine) -> bool {
    room::is_exceeded(store)
        || machine.is_out_of_memory()
        || store.room().script_memory_max() < SCRIPT_MEMORY_BYTES_MAX
}

/// The text of an error that a script has not caught. It is cut off after `SCRIPT_ERROR_BYTES_MAX`.
pub(super) fn error_text(store: &Store, machine: &Machine, value: lua::Value) -> String {
    let bytes_max =
        if store.version().has(Rule::StorableReplies) { SCRIPT_ERROR_BYTES_MAX } else { usize::MAX };
    let to_line = |text: Vec<u8>| values::to_line(&text[..text.len().min(bytes_max)]);
    match value {
        lua::Value::Table(table) => {
            let text = machine.heap.get(table, Name::Err.into());
            machine.to_bytes_uncounted(text).map_or("ERR unknown error".into(), to_line)
        }
        value => format!("ERR {}", to_line(machine.describe_plain(value))),
    }
}
