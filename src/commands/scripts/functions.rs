//! FUNCTION: the stored libraries of functions. `execute::scripts` loads them, and calls their functions.

use quorate_rdb::{OPCODE_FUNCTION, encoding};
use quorate_store::scripts::LibraryFunction;
use quorate_store::{Rule, Store, Value};
use quorate_wire::resp::errors::ErrorKind;
use quorate_wire::resp::number::matches;

use super::{NOT_BUSY, shebang};
use crate::admin::server::check_flush_mode;
use crate::arguments::{Arguments, to_option};
use crate::clustering::sharing::{change_libraries, was_deleted};
use crate::error::CommandError;
use crate::help::subcommands::{container, help};
use crate::help::tips;
use crate::properties::{Code, Items};
use crate::spec::{Command, Keys, Outcome, Run, commands};

pub(crate) const COMMANDS: &[Command] = commands! {
    "function" -2 [CONTAINER VERSION_5] [] Keys::None,
        "scripting" "7.0.0" "Depends on the subcommand"
        "Manages libraries of functions."
        syntax "subcommand [argument ...]"
        => Run::Local(container);
    "function|load" -3 [WRITE DENYOOM NOSCRIPT VERSION_5] [SCRIPTING] Keys::None,
        "scripting" "7.0.0" "O(N) with the length N of the library"
        "Stores a library of functions, and returns its name."
        syntax "[REPLACE] code"
        => Run::LoadScript,
        items: Items::AllLibraries,
        loads: Code::Library,
        tips: &[tips::ALL_SHARDS, tips::ALL_SUCCEEDED];
    "function|delete" 3 [WRITE NOSCRIPT VERSION_5] [SCRIPTING] Keys::None,
        "scripting" "7.0.0" "O(1)"
        "Removes a library."
        syntax "library"
        => Run::WriteStore(|store, args| change_libraries(store, |store| delete(store, args))),
        items: Items::Libraries,
        tips: &[tips::ALL_SHARDS, tips::ALL_SUCCEEDED];
    "function|flush" -2 [WRITE NOSCRIPT VERSION_5] [SCRIPTING] Keys::None,
        "scripting" "7.0.0" "O(N) with N functions"
        "Removes all libraries."
        syntax "[ASYNC | SYNC]"
        => Run::WriteStore(|store, args| change_libraries(store, |store| flush(store, args))),
        items: Items::AllLibraries,
        tips: &[tips::ALL_SHARDS, tips::ALL_SUCCEEDED];
    "function|list" -2 [NOSCRIPT VERSION_5] [SCRIPTING] Keys::None,
        "scripting" "7.0.0" "O(N) with N functions"
        "Returns the libraries and their functions."
        syntax "[LIBRARYNAME pattern] [WITHCODE]"
        => Run::ReadStore(list),
        tips: &[tips::VARYING_ORDER];
    "function|stats" 2 [NOSCRIPT ALLOW_BUSY VERSION_5] [SCRIPTING] Keys::None,
        "scripting" "7.0.0" "O(1)"
        "Returns the number of libraries and functions."
        => Run::ReadStore(stats),
        tips: &[tips::VARYING_OUTPUT, tips::ALL_SHARDS, tips::SPECIAL_RESPONSE];
    "function|dump" 2 [NOSCRIPT VERSION_5] [SCRIPTING] Keys::None,
        "scripting" "7.0.0" "O(N) with N functions"
        "Returns all libraries as a payload for FUNCTION RESTORE, also in Redis 7."
        => Run::ReadStore(dump);
    "function|restore" -3 [WRITE DENYOOM NOSCRIPT UNKNOWN_GROWTH VERSION_5] [SCRIPTING] Keys::None,
        "scripting" "7.0.0" "O(N) with N functions"
        "Adds the libraries in a payload of FUNCTION DUMP."
        syntax "payload [FLUSH | APPEND | REPLACE]"
        => Run::LoadScript,
        items: Items::AllLibraries,
        loads: Code::Dump,
        tips: &[tips::ALL_SHARDS, tips::ALL_SUCCEEDED];
    "function|help" 2 [LOADING STALE VERSION_6] [SCRIPTING] Keys::None,
        "scripting" "7.0.0" "O(1)"
        "Lists the subcommands."
        => Run::Local(|call| help(call, COMMANDS));
    "function|kill" 2 [NOSCRIPT ALLOW_BUSY VERSION_5] [SCRIPTING] Keys::None,
        "scripting" "7.0.0" "O(1)"
        "Returns an error, because no function runs while a node receives commands."
        => Run::Local(|call| call.reply.error(NOT_BUSY)),
        tips: &[tips::ALL_SHARDS, tips::ONE_SUCCEEDED];
};

/// `FUNCTION DUMP`
fn dump(store: &Store, _: &Arguments<'_>) -> Outcome {
    let mut payload = Vec::new();
    for library in store.scripts().libraries().values() {
        payload.push(OPCODE_FUNCTION);
        encoding::write_string(&library.code, &mut payload);
    }
    Ok(Value::Bytes(encoding::seal(payload, encoding::VERSION).into()))
}

/// `FUNCTION DELETE library`
fn delete(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let name = String::from_utf8_lossy(args[0]);
    if !store.scripts().libraries().contains_key(&*name) && !was_deleted(store, &name) {
        return Err(CommandError::from(ErrorKind::NoLibrary));
    }
    store.scripts_mut().set_library(&name, None).expect("it gets smaller");
    Ok(Value::Okay)
}

/// `FUNCTION FLUSH [ASYNC|SYNC]`
fn flush(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    if args.len() > 1 && store.version().has(Rule::Redis8Scripts) {
        return Err(CommandError::subcommand_syntax("FUNCTION", b"flush"));
    }
    check_flush_mode(args)
        .map_err(|_| CommandError::new("FUNCTION FLUSH only supports SYNC|ASYNC option"))?;
    store.scripts_mut().clear_functions();
    Ok(Value::Okay)
}

/// `FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE]`
fn list(store: &Store, args: &Arguments<'_>) -> Outcome {
    let (mut pattern, mut has_code, mut options) = (None, false, args.iter());
    while let Some(option) = options.next() {
        match &*to_option(option) {
            "withcode" if !has_code => has_code = true,
            "libraryname" if pattern.is_none() => {
                let given = options.next();
                pattern =
                    Some(given.ok_or_else(|| CommandError::new("library name argument was not given"))?);
            }
            _ => {
                let text = format!("Unknown argument {}", String::from_utf8_lossy(option));
                return Err(CommandError::new(&text));
            }
        }
    }
    let text = |text: &str| Value::bytes(text.as_bytes());
    let describe = |function: &LibraryFunction| {
        let description = function.description.clone().map_or(Value::Nil, Value::Bytes);
        let flags = Value::Set(shebang::names(function.flags).map(|name| Value::Text(name.into())).collect());
        let fields = [("name", text(&function.name)), ("description", description), ("flags", flags)];
        Value::Map(fields.into_iter().flat_map(|(name, value)| [text(name), value]).collect())
    };
    let pattern = pattern.map(|pattern| pattern.to_ascii_lowercase());
    let is_listed = |name: &str| {
        pattern.as_ref().is_none_or(|pattern| matches(pattern, name.to_ascii_lowercase().as_bytes()))
    };
    let listed = store.scripts().libraries().iter().filter(|(name, _)| is_listed(name));
    let listed = listed.map(|(name, library)| {
        let functions = Value::Array(library.functions.iter().map(describe).collect());
        let mut fields =
            vec![text("library_name"), text(name), text("engine"), text("LUA"), text("functions"), functions];
        if has_code {
            fields.extend([text("library_code"), Value::Bytes(library.code.clone())]);
        }
        Value::Map(fields)
    });
    Ok(Value::Array(listed.collect()))
}

/// `FUNCTION STATS`
fn stats(store: &Store, _: &Arguments<'_>) -> Outcome {
    let libraries = store.scripts().libraries();
    let functions = libraries.values().map(|library| library.functions.len()).sum();
    let text = |text: &str| Value::bytes(text.as_bytes());
    let counts = Value::Map(vec![
        text("libraries_count"),
        Value::count(libraries.len()),
        text("functions_count"),
        Value::count(functions),
    ]);
    Ok(Value::Map(vec![
        text("running_script"),
        Value::Nil,
        text("engines"),
        Value::Map(vec![text("LUA"), counts]),
    ]))
}
