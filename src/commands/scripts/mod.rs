//! The rows of EVAL and other commands for scripts, and SCRIPT: the stored scripts. `execute::scripts` runs
//! them.

mod functions;
pub(crate) mod renamed;
pub(super) mod shebang;

pub(super) use functions::COMMANDS as FUNCTION_COMMANDS;
use quorate_base::hexadecimal;
use quorate_store::{ClusterVersion, Store, Value};

use super::arguments::{Arguments, to_option};
use super::error::CommandError;
use super::spec::{Command, Keys, Outcome, Run, commands, usage};
use crate::admin::server::check_flush_mode;
use crate::help::subcommands::{container, help};
use crate::help::tips;
use crate::properties::{Code, ScriptSource};

/// The keys of scripts that write.
const WRITTEN: Keys = Keys::Script(usage::RW_VARIABLE);
/// The keys of scripts that only read.
const READ: Keys = Keys::Script(usage::RO_ACCESS);

pub(super) const COMMANDS: &[Command] = commands! {
    "eval" -3 [NOSCRIPT STALE SKIP_MONITOR MOVABLEKEYS VERSION_5] [SCRIPTING] WRITTEN,
        "scripting" "2.6.0" "Depends on the script"
        "Executes a Lua script."
        syntax "script numkeys [key ...] [argument ...]"
        => Run::Script { is_readonly: false },
        script: ScriptSource::Text;
    "evalsha" -3 [NOSCRIPT STALE SKIP_MONITOR MOVABLEKEYS VERSION_5] [SCRIPTING] WRITTEN,
        "scripting" "2.6.0" "Depends on the script"
        "Executes a stored script by its SHA-1 hash."
        syntax "sha1 numkeys [key ...] [argument ...]"
        => Run::Script { is_readonly: false },
        script: ScriptSource::Hash;
    "eval_ro" -3 [NOSCRIPT STALE SKIP_MONITOR READONLY MOVABLEKEYS VERSION_5] [SCRIPTING] READ,
        "scripting" "7.0.0" "Depends on the script"
        "Executes a Lua script that only reads."
        syntax "script numkeys [key ...] [argument ...]"
        => Run::Script { is_readonly: true },
        script: ScriptSource::Text;
    "evalsha_ro" -3 [NOSCRIPT STALE SKIP_MONITOR READONLY MOVABLEKEYS VERSION_5] [SCRIPTING] READ,
        "scripting" "7.0.0" "Depends on the script"
        "Executes a stored script that only reads."
        syntax "sha1 numkeys [key ...] [argument ...]"
        => Run::Script { is_readonly: true },
        script: ScriptSource::Hash;
    "fcall" -3 [NOSCRIPT STALE SKIP_MONITOR MOVABLEKEYS VERSION_5] [SCRIPTING] WRITTEN,
        "scripting" "7.0.0" "Depends on the function"
        "Calls a function."
        syntax "function numkeys [key ...] [argument ...]"
        => Run::Script { is_readonly: false },
        script: ScriptSource::Function;
    "fcall_ro" -3 [NOSCRIPT STALE SKIP_MONITOR READONLY MOVABLEKEYS VERSION_5] [SCRIPTING] READ,
        "scripting" "7.0.0" "Depends on the function"
        "Calls a function that only reads."
        syntax "function numkeys [key ...] [argument ...]"
        => Run::Script { is_readonly: true },
        script: ScriptSource::Function;
    "_keep_script" 3 [WRITE INTERNAL VERSION_8] [] Keys::None,
        "scripting" "1.0.0" "O(N) with the length N of the script"
        "Stores the script of an EVAL_RO. The arguments are those of a call without keys."
        => Run::LoadScript,
        loads: Code::CalledScript,
        permissions: &["eval_ro"];
    "script" -2 [CONTAINER CHANGES_NO_DATA VERSION_5] [] Keys::None,
        "scripting" "2.6.0" "Depends on the subcommand"
        "Manages the stored scripts."
        syntax "subcommand [argument ...]"
        => Run::Local(container);
    "script|load" 3 [NOSCRIPT STALE VERSION_5] [SCRIPTING] Keys::None,
        "scripting" "2.6.0" "O(N) with the length N of the script"
        "Stores a script, and returns its SHA-1 hash."
        syntax "script"
        => Run::LoadScript,
        loads: Code::Script,
        tips: &[tips::ALL_NODES, tips::ALL_SUCCEEDED];
    "script|exists" -3 [NOSCRIPT VERSION_5] [SCRIPTING] Keys::None,
        "scripting" "2.6.0" "O(N) with N hashes"
        "Returns which scripts are stored."
        syntax "sha1 [sha1 ...]"
        => Run::ReadStore(exists),
        tips: &[tips::ALL_SHARDS, tips::AGG_LOGICAL_AND];
    "script|flush" -2 [NOSCRIPT VERSION_5] [SCRIPTING] Keys::None,
        "scripting" "2.6.0" "O(N) with N scripts"
        "Removes all stored scripts."
        syntax "[ASYNC | SYNC]"
        => Run::WriteStore(flush),
        tips: &[tips::ALL_NODES, tips::ALL_SUCCEEDED];
    "script|show" 3 [NOSCRIPT VERSION_5] [SCRIPTING] Keys::None,
        "scripting" "8.0.0" "O(1)"
        "Returns the text of a stored script."
        syntax "sha1"
        => Run::ReadStore(show);
    "script|help" 2 [LOADING STALE VERSION_6] [SCRIPTING] Keys::None,
        "scripting" "5.0.0" "O(1)"
        "Lists the subcommands."
        => Run::Local(|call| help(call, COMMANDS));
    "script|kill" 2 [NOSCRIPT ALLOW_BUSY VERSION_5] [SCRIPTING] Keys::None,
        "scripting" "2.6.0" "O(1)"
        "Returns an error, because no script runs while a node receives commands."
        => Run::Local(|call| call.reply.error(NOT_BUSY)),
        tips: &[tips::ALL_SHARDS, tips::ONE_SUCCEEDED];
    "script|debug" 3 [NOSCRIPT VERSION_5] [SCRIPTING] Keys::None,
        "scripting" "3.2.0" "O(1)"
        "Accepts NO only: there is no debugger."
        syntax "NO"
        => Run::Local(|call| match &*to_option(call.words[2]) {
            "no" => call.reply.ok(),
            _ => call.reply.error("ERR there is no debugger for scripts"),
        });
};

const NOT_BUSY: &str = "NOTBUSY No scripts in execution right now.";

pub(super) fn missing_script() -> CommandError {
    CommandError("NOSCRIPT No matching script. Please use EVAL.".into())
}

/// `SCRIPT EXISTS hash ...`
fn exists(store: &Store, args: &Arguments<'_>) -> Outcome {
    let is_stored =
        |word: &&[u8]| hexadecimal::decode(word).is_some_and(|hash| store.scripts().get(&hash).is_some());
    Ok(Value::Array(args.iter().map(|word| Value::flag(is_stored(word))).collect()))
}

/// `SCRIPT FLUSH [ASYNC|SYNC]`
fn flush(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    check_flush_mode(args).map_err(|_| CommandError::new("SCRIPT FLUSH only support SYNC|ASYNC option"))?;
    store.scripts_mut().clear_scripts();
    Ok(Value::Okay)
}

/// `SCRIPT SHOW hash`
fn show(store: &Store, args: &Arguments<'_>) -> Outcome {
    let text = hexadecimal::decode(args[0]).and_then(|hash| store.scripts().get(&hash).cloned());
    text.map(Value::Bytes).ok_or_else(missing_script)
}

const _: () = assert!(ClusterVersion::V5.0 == 5, "the first version with scripts");
