//! Loads libraries of functions, and calls their functions.
//!
//! Each call executes the library first, which registers its functions, and then the function. So variables
//! of a library have their initial values in each call. In Redis they keep their values until the server
//! restarts, and can differ between replicas.

use super::host::{Access, Registered, ScriptHost};
use super::machine::{Call, FunctionCall, LIMITS};
use super::{check_text, hash_of, machine};
use crate::commands::arguments::{Arguments, to_option};
use crate::commands::batch::Batch;
use crate::commands::error::CommandError;
use crate::commands::invocation::Invocation;
use crate::commands::scripts::shebang;
use crate::commands::spec::Outcome;
use crate::lua::{self, Error, Failure, Machine, Script};
use crate::rdb::{OPCODE_FUNCTION, encoding};
use crate::store::scripts::{CompiledScripts, KnownScript, Library, LibraryFunction, ScriptHash};
use crate::store::{Store, Value};
use crate::util::limits::SCRIPT_BYTES_MAX;
use crate::util::text::without_byte_order_mark;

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
    let script = compiled.machine.compile("user_function", shebang::body(code));
    compiled.bytes += code.len();
    let script = script.map_err(|error| CommandError::new(&format!("Error compiling function: {error}")))?;
    let known = KnownScript { compiled: script.clone(), flags: None, has_written: false };
    compiled.libraries.insert(hash, known);
    Ok(script)
}

/// Executes a library, and calls one of its functions.
pub(super) fn call(
    machine: &mut Machine,
    host: &mut ScriptHost<'_, '_>,
    library: &Script,
    function: &FunctionCall,
    call: &Call<'_>,
) -> Result<lua::Value, Failure> {
    host.registered = Some(Vec::new());
    machine.run(host, library)?;
    let registered = host.registered.take().unwrap_or_default();
    let found = registered.iter().find(|registered| registered.name == function.name);
    let callback = found.map_or(lua::Value::Nil, |registered| registered.callback);
    let arguments = [call.keys, call.values].map(|words| machine.heap.list_of_strings(words));
    machine.call_first(host, callback, &arguments)
}

/// The arguments of `redis.register_function`: a name and a function, or a table with these and more.
pub(super) fn register(machine: &mut Machine, arguments: lua::Arguments) -> Result<Registered, Error> {
    let first = machine.argument(arguments, 0);
    let (mut name, mut callback, mut description, mut flags) = (None, None, None, 0);
    match (first, arguments.len()) {
        (lua::Value::Table(table), 1) => {
            for (key, value) in machine.fields(table) {
                let key = machine.to_bytes(key).unwrap_or_default();
                match (&key[..], value) {
                    (b"function_name", lua::Value::String(_)) => name = machine.to_bytes(value),
                    (b"function_name", _) => {
                        return Err(Error::new(
                            "function_name argument given to redis.register_function must be a string",
                        ));
                    }
                    (b"description", lua::Value::String(_)) => description = machine.to_bytes(value),
                    (b"description", _) => {
                        return Err(Error::new(
                            "description argument given to redis.register_function must be a string",
                        ));
                    }
                    (b"callback", lua::Value::Function(_)) => callback = Some(value),
                    (b"callback", _) => {
                        return Err(Error::new(
                            "callback argument given to redis.register_function must be a function",
                        ));
                    }
                    (b"flags", lua::Value::Table(names)) => {
                        for (_, name) in machine.fields(names) {
                            let name = machine.to_bytes(name).unwrap_or_default();
                            let flag = std::str::from_utf8(&name).ok().and_then(shebang::flag);
                            flags |= flag.ok_or_else(|| Error::new("unknown flag given"))?;
                        }
                    }
                    (b"flags", _) => {
                        let text = "flags argument to redis.register_function must be a table representing \
                                    function flags";
                        return Err(Error::new(text));
                    }
                    _ => return Err(Error::new("unknown argument given to redis.register_function")),
                }
            }
            if name.is_none() {
                return Err(Error::new("redis.register_function must get a function name argument"));
            }
            if callback.is_none() {
                return Err(Error::new("redis.register_function must get a callback argument"));
            }
        }
        (lua::Value::String(_) | lua::Value::Number(_), 2) => {
            name = machine.to_bytes(first);
            let lua::Value::Function(_) = machine.argument(arguments, 1) else {
                return Err(Error::new("second argument to redis.register_function must be a function"));
            };
            callback = Some(machine.argument(arguments, 1));
        }
        (_, 2) => return Err(Error::new("first argument to redis.register_function must be a string")),
        (_, 1) => {
            let text = "calling redis.register_function with a single argument is only applicable to Lua \
                        table (representing named arguments).";
            return Err(Error::new(text));
        }
        _ => return Err(Error::new("wrong number of arguments to redis.register_function")),
    }
    let name = String::from_utf8_lossy(&name.unwrap_or_default()).into_owned();
    if !shebang::is_name(&name) {
        return Err(Error::new(shebang::INVALID_NAME));
    }
    Ok(Registered { name: name.into(), callback: callback.unwrap_or_default(), description, flags })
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
    let name = shebang::library_name(code)?;
    if !replaces && store.scripts().libraries().contains_key(&*name) {
        return Err(CommandError::new(&format!("Library '{name}' already exists")));
    }
    let library = read_library(store, code)?;
    for function in &library.functions {
        if store.scripts().library_of(&function.name).is_some_and(|other| other != name) {
            return Err(CommandError::new(&format!("Function {} already exists", function.name)));
        }
    }
    let stored = store.scripts_mut().set_library(&name, Some(library));
    stored.map_err(|_| CommandError::new("nothing was done: all functions together would be too large"))?;
    Ok(name)
}

/// `FUNCTION RESTORE payload [FLUSH|APPEND|REPLACE]`. If a library cannot be added, nothing changes.
pub(super) fn restore(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let policy = args.get(1).map_or("append".to_owned(), |policy| to_option(policy));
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
    let result = (|| {
        while !reader.is_empty() {
            let is_function = reader.byte().is_ok_and(|opcode| opcode == OPCODE_FUNCTION);
            let code = reader.string(SCRIPT_BYTES_MAX).ok().flatten().filter(|_| is_function);
            let code = code.ok_or_else(|| CommandError::new("given type is not a function"))?;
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
fn read_library(store: &mut Store, code: &[u8]) -> Result<Library, CommandError> {
    let hash = hash_of(code);
    let mut compiled = machine::take(store);
    let result = compile_text(&mut compiled, hash, code).and_then(|script| {
        let batch = Batch::one(&[&b"fcall"[..], b"", b"0"]);
        let invocation: Invocation<'_> = batch.commands().next().expect("the batch has a command");
        let mut access = Access::Read(store);
        let mut host = ScriptHost::new(&mut access, &invocation, true, None);
        host.registered = Some(Vec::new());
        compiled.machine.begin(LIMITS, 0);
        machine::set_arguments(&mut compiled.machine, [lua::Value::Nil; 2]);
        let outcome = compiled.machine.run(&mut host, &script);
        let registered = host.registered.take().unwrap_or_default();
        match outcome {
            Ok(_) if registered.is_empty() => Err(CommandError::new("No functions registered")),
            Ok(_) => Ok(registered),
            Err(Failure::Limit(_)) => Err(CommandError::new("FUNCTION LOAD timeout")),
            Err(Failure::Thrown(thrown)) => {
                let text = machine::error_text(&compiled.machine, thrown.value);
                Err(CommandError::new(&format!("Error registering functions: {text}")))
            }
        }
    });
    store.interpreter().put(compiled);
    let functions = result?.into_iter().map(|Registered { name, description, flags, .. }| LibraryFunction {
        name,
        description: description.map(Into::into),
        flags,
    });
    Ok(Library { hash, code: (*code).into(), functions: functions.collect() })
}
