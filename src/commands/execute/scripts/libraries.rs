//! Loads libraries of functions, and calls their functions.
//!
//! Variables of a library have their initial values in each call. In Redis they keep their values until the
//! server restarts, and can differ between replicas. In cluster version 5, each call executes the library
//! first, and then the function. Later versions use [`loaded`](super::loaded) libraries.

use quorate_base::limits::{FUNCTIONS_BYTES_MAX, LIBRARY_STEPS_MAX, SCRIPT_BYTES_MAX};
use quorate_base::text::without_byte_order_mark;
use quorate_lua::{Failure, LimitError, Machine, Script, Thrown};
use quorate_rdb::{OPCODE_FUNCTION, encoding};
use quorate_store::scripts::{CompiledScripts, KnownScript, Library, LibraryFunction, ScriptHash};
use quorate_store::{Rule, Store, Value};

use super::host::{Access, ScriptHost};
use super::machine::{Call, FunctionCall};
use super::registry::Registry;
use super::{check_text, hash_of, machine};
use crate::arguments::{Arguments, to_option};
use crate::batch::Batch;
use crate::clustering::sharing::is_name_taken;
use crate::error::CommandError;
use crate::invocation::Invocation;
use crate::limits::memory_limit::does_not_fit;
use crate::scripts::shebang;
use crate::spec::Outcome;

/// The state of `math.random` while a library is executed.
pub(super) const LOADING_SEED: u64 = 0;

/// The function with this name.
pub(super) fn find(store: &Store, name: &[u8]) -> Result<FunctionCall, CommandError> {
    let found = std::str::from_utf8(name).ok().and_then(|name| store.scripts().function(name));
    let (library, function) = found.ok_or_else(|| CommandError::new("Function not found"))?;
    Ok(FunctionCall { library: library.hash, name: function.name.clone(), flags: function.flags })
}

/// Compiles a stored library, if that was not done before.
pub(super) fn compile(
    compiled: &mut CompiledScripts,
    store: &Store,
    hash: ScriptHash,
) -> Result<(), CommandError> {
    if !compiled.libraries.contains_key(&hash) {
        let library = store.scripts().libraries().values().find(|library| library.hash == hash);
        compile_text(compiled, hash, &library.expect("it has a function").code)?;
    }
    Ok(())
}

/// Compiles the code of a library, and keeps the result in the interpreter under its hash.
fn compile_text(
    compiled: &mut CompiledScripts,
    hash: ScriptHash,
    code: &[u8],
) -> Result<Script, CommandError> {
    compiled.bytes += code.len();
    let script = compile_code(&mut compiled.machine, code)?;
    let known = KnownScript { compiled: script.clone(), flags: None, has_written: false };
    compiled.libraries.insert(hash, known);
    Ok(script)
}

/// Compiles the code of a library.
pub(super) fn compile_code(machine: &mut Machine, code: &[u8]) -> Result<Script, CommandError> {
    let script = machine.compile("user_function", shebang::body(code));
    script.map_err(|error| CommandError::new(&format!("Error compiling function: {error}")))
}

/// Executes a library, and calls one of its functions. Only for cluster version 5.
pub(super) fn call(
    machine: &mut Machine,
    host: &mut ScriptHost<'_, '_>,
    library: &Script,
    function: &FunctionCall,
    call: &Call<'_>,
) -> Result<quorate_lua::Value, Failure> {
    host.registry = Some(Registry::default());
    machine.run(host, library)?;
    let callback =
        host.registry.take().unwrap_or_default().callbacks.remove(&function.name).unwrap_or_default();
    if !callback.is_nil() && !machine.heap.is_function(callback) {
        // The garbage collector of that version does not know the registered functions.
        let value = machine.heap.string(b"this library needs cluster version 6; upgrade all nodes");
        return Err(Failure::Thrown(Thrown { value, line: 0 }));
    }
    call_function(machine, host, callback, call)
}

/// Calls a function that a library has registered.
pub(super) fn call_function(
    machine: &mut Machine,
    host: &mut ScriptHost<'_, '_>,
    callback: quorate_lua::Value,
    call: &Call<'_>,
) -> Result<quorate_lua::Value, Failure> {
    let arguments = [call.keys, call.values].map(|words| machine.heap.list_of_strings(words));
    machine.call_first(host, callback, &arguments)
}

/// `FUNCTION LOAD [REPLACE] code`
pub(super) fn load(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let (code, options) = args.split_last().expect("the arity was checked");
    let mut replaces = false;
    for option in options {
        if to_option(option) != "replace" {
            let text = format!("Unknown option given: {}", String::from_utf8_lossy(option));
            return Err(CommandError::new(&text));
        }
        replaces = true;
    }
    let name = add(store, code, replaces)?;
    Ok(Value::bytes(name.as_bytes()))
}

/// Adds a library, and returns its name. With `replaces`, there may be a library with the same name.
fn add(store: &mut Store, code: &[u8], replaces: bool) -> Result<String, CommandError> {
    check_text(code)?;
    // With the mark, Redis would not load an exported file that contains the library.
    let code = without_byte_order_mark(code);
    let name = shebang::library_name(code, store.version())?;
    if !replaces && is_name_taken(store, &name, code) {
        return Err(CommandError::new(&format!("Library '{name}' already exists")));
    }
    if !store.room().can_compile(code.len()) {
        return Err(does_not_fit());
    }
    let library = read_library(store, code)?;
    for function in &library.functions {
        if store.scripts().library_of(&function.name).is_some_and(|other| other != name) {
            return Err(CommandError::new(&format!("Function {} already exists", function.name)));
        }
    }
    let bytes_max = store.functions_bytes_max();
    if bytes_max < FUNCTIONS_BYTES_MAX && !store.scripts().has_room_for(&name, &library, bytes_max) {
        return Err(does_not_fit());
    }
    let stored = store.scripts_mut().set_library(&name, Some(library));
    stored.map_err(|_| CommandError::new("nothing was done: all functions together would be too large"))?;
    Ok(name)
}

/// `FUNCTION RESTORE payload [FLUSH|APPEND|REPLACE]`. If a library cannot be added, nothing changes.
pub(super) fn restore(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let policy = args.get(1).map_or("append".to_owned(), |policy| to_option(policy));
    let has_all_checks = store.version().has(Rule::Redis8Scripts);
    if args.len() > 2 && has_all_checks {
        return Err(CommandError::subcommand_syntax("FUNCTION", b"restore"));
    }
    if args.len() > 2 || !["flush", "append", "replace"].contains(&&*policy) {
        let text = "Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.";
        return Err(CommandError::new(text));
    }
    let content = encoding::open(args[0]);
    let (content, _) =
        content.ok_or_else(|| CommandError::new("DUMP payload version or checksum are wrong"))?;
    let mut reader = encoding::Reader::new(content);
    let before = store.scripts().clone();
    if policy == "flush" {
        store.scripts_mut().clear_functions();
    }
    let steps_before = store.interpreter().steps();
    let result = (|| {
        while !reader.is_empty() {
            if store.interpreter().steps() - steps_before > LIBRARY_STEPS_MAX as u64 {
                return Err(too_slow());
            }
            let is_function = reader.byte().is_ok_and(|opcode| opcode == OPCODE_FUNCTION);
            let code = reader.string(SCRIPT_BYTES_MAX).ok().flatten().filter(|_| is_function);
            let code = code.ok_or_else(|| CommandError::new("given type is not a function"))?;
            if has_all_checks
                && policy != "replace"
                && let Ok(name) = shebang::library_name(&code, store.version())
                && is_name_taken(store, &name, &code)
            {
                return Err(CommandError::new(&format!("Library {name} already exists")));
            }
            add(store, &code, policy == "replace")?;
        }
        Ok(Value::Okay)
    })();
    if result.is_err() {
        *store.scripts_mut() = before;
    }
    result
}

/// Executes the text of a library, to learn its functions.
fn read_library(store: &Store, code: &[u8]) -> Result<Library, CommandError> {
    let hash = hash_of(code);
    let mut compiled = machine::take(store);
    let functions = compile_text(&mut compiled, hash, code)
        .and_then(|script| registered_functions(store, &mut compiled.machine, &script));
    store.interpreter().put(compiled);
    Ok(Library { hash, code: (*code).into(), functions: functions? })
}

/// The part of `read_library` between taking the interpreter and putting it back.
fn registered_functions(
    store: &Store,
    machine: &mut Machine,
    library: &Script,
) -> Result<Vec<LibraryFunction>, CommandError> {
    let batch = Batch::one(&[&b"fcall"[..], b"", b"0"]);
    let invocation: Invocation<'_> = batch.commands().next().expect("the batch has a command");
    let mut access = Access::Read(store);
    let mut host = ScriptHost::new(&mut access, &invocation, true, None);
    host.registry = Some(Registry::default());
    let is_isolated = store.version().has(Rule::IsolatedScripts);
    let steps =
        if is_isolated { store.script_steps_left().min(LIBRARY_STEPS_MAX) } else { LIBRARY_STEPS_MAX };
    machine::begin(machine, store, steps, LOADING_SEED);
    machine::set_arguments(machine, [quorate_lua::Value::Nil; 2]);
    let outcome = machine.run(&mut host, library);
    let refusal = |text: &str| CommandError::new(&format!("Error registering functions: {text}"));
    if is_isolated {
        store.interpreter().count_steps(steps - machine.steps());
        // Every node executes the library again, and must find the same functions. Redis refuses these, too.
        let has_used_random = machine.replace_seed(LOADING_SEED) != LOADING_SEED;
        let forbidden =
            [(has_used_random, "math", "math.random"), (host.has_checked_permission, "acl_check_cmd", "it")];
        if let Some((_, name, function)) = forbidden.into_iter().find(|(is_used, ..)| *is_used) {
            return Err(refusal(&format!(
                "ERR Script attempted to access nonexistent global variable '{name}': a library can use \
                 {function} only inside its functions"
            )));
        }
    }
    let functions = host.registry.take().unwrap_or_default().functions;
    match outcome {
        Ok(_) if functions.is_empty() => Err(CommandError::new("No functions registered")),
        Ok(_) => Ok(functions),
        Err(Failure::Limit(LimitError::Memory)) if machine::is_short_of_memory(store, machine) => {
            Err(does_not_fit())
        }
        Err(Failure::Limit(_)) => Err(too_slow()),
        Err(Failure::Thrown(thrown)) => Err(refusal(&machine::error_text(store, machine, thrown.value))),
    }
}

/// The error of Redis for a library that takes too long to load.
fn too_slow() -> CommandError {
    CommandError::new("FUNCTION LOAD timeout")
}
