//! Runs scripts and functions.
//!
//! A script that may write is one log entry, and every node executes it. Its commands use the same functions
//! as those of clients, with the same checks ([`execute`](super::execute)). Everything that a script can
//! observe is equal on all nodes: the time follows from the log entry, and [`lua`](quorate_lua) counts its
//! steps and its memory.
//!
//! A script that only reads needs no log entry. Its text does not say that, so the leader tries: it executes
//! the script like a read, and appends it to the log if it attempts to write. From then on, it appends the
//! script at once ([`may_only_read`]).
//!
//! If a script, its reply or one of its commands exceeds a limit, all its changes are undone. After any other
//! error, as in Redis, the commands before it have taken effect.
//!
//! Log entries of cluster version 5 keep the results and step counts that build 06f8c339 gives them, even
//! where these are wrong, because that build may execute the same entries. They differ only where it would
//! crash. `tests/commands/step_counts` has examples for each version.
//!
//! | module | contents |
//! |---|---|
//! | `machine` | compiles and runs scripts |
//! | `host` | the functions of the table `redis` |
//! | `values` | converts the replies of commands for a script |
//! | `reply` | converts the result of a script for its client |
//! | `work` | how many steps a command counts |
//! | `libraries` | loads libraries of functions, and calls their functions |
//! | `loaded` | keeps libraries ready for calls |
//! | `registry` | the functions that a library registers |

mod host;
mod libraries;
mod loaded;
mod machine;
mod registry;
mod reply;
mod values;
mod work;

use std::cell::Cell;
use std::collections::BTreeSet;

use host::Access;
use machine::{Call, Source};
use quorate_base::hexadecimal;
use quorate_base::limits::{SCRIPT_BYTES_MAX, SCRIPTS_BYTES_MAX};
use quorate_base::portable::to_usize;
use quorate_store::scripts::{self as stored, ScriptHash};
use quorate_store::{Rule, Store, Value};
use ring::digest;

use crate::arguments::{Arguments, to_integer};
use crate::batch::Batch;
use crate::clustering::sharing::change_libraries;
use crate::error::CommandError;
use crate::invocation::Invocation;
use crate::limits::memory_limit::does_not_fit;
use crate::properties::{Code, ScriptSource};
use crate::scripts::missing_script;
use crate::spec::{Command, Outcome, Run};

/// The hash by which clients call a script.
fn hash_of(text: &[u8]) -> ScriptHash {
    let hash = digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, text);
    hash.as_ref().try_into().expect("a SHA-1 hash has 20 bytes")
}

/// Like [`hash_of`], for EVAL. Clients repeat its text, and comparing that is much faster than hashing it.
fn hash_of_called(store: &Store, text: &[u8]) -> ScriptHash {
    thread_local! {
        static LAST: Cell<ScriptHash> = const { Cell::new([0; _]) };
    }
    if store.scripts().get(&LAST.get()).is_none_or(|stored| **stored != *text) {
        LAST.set(hash_of(text));
    }
    LAST.get()
}

/// The keys, or the other arguments.
type ScriptWords<'a> = &'a [&'a [u8]];

/// The keys and the other arguments of a script. The number of keys is the second argument.
fn split_arguments<'a>(
    command: &Command,
    args: &Arguments<'a>,
) -> Result<(ScriptWords<'a>, ScriptWords<'a>), CommandError> {
    let is_function = command.properties.script == Some(ScriptSource::Function);
    let count = to_integer(args[1]).map_err(|error| {
        if is_function { CommandError::new("Bad number of keys provided") } else { error }
    })?;
    let rest = args.from(2);
    let count = to_usize(count).ok_or_else(|| CommandError::new("Number of keys can't be negative"))?;
    let too_many = || CommandError::new("Number of keys can't be greater than number of args");
    rest.split_at_checked(count).ok_or_else(too_many)
}

/// Finds what a command executes.
fn find_source<'a>(
    store: &Store,
    command: &Command,
    args: &Arguments<'a>,
) -> Result<Source<'a>, CommandError> {
    Ok(match command.properties.script {
        Some(ScriptSource::Function) => Source::Function(libraries::find(store, args[0])?),
        Some(ScriptSource::Text) => {
            let hash = hash_of_called(store, args[0]);
            check_room(store, &hash, args[0])?;
            Source::Script { hash, text: Some(args[0]) }
        }
        _ => {
            let hash = hexadecimal::decode(args[0]).filter(|hash| store.scripts().get(hash).is_some());
            Source::Script { hash: hash.ok_or_else(missing_script)?, text: None }
        }
    })
}

/// Stores the text of a script that EVAL calls, so that EVALSHA finds it. A script that is called by its hash
/// (`text` is `None`) is marked as shared instead, which makes the store keep it longer. So is an old one
/// whose text is sent again.
fn keep(store: &mut Store, hash: ScriptHash, text: Option<&[u8]>) -> Result<(), CommandError> {
    match text {
        Some(text) if store.scripts().get(&hash).is_none() => {
            // Compile it first: a text with an error is not stored.
            machine::compile(store, hash, text)?;
            // Without room for the text, the script still runs.
            add(store, hash, text, false);
        }
        Some(text) if stored::must_be_kept(store, &hash) => stored::keep(store, hash, text, true),
        None if !stays_as_it_is(store, &hash) => {
            let text = store.scripts().get(&hash).cloned().ok_or_else(missing_script)?;
            stored::keep(store, hash, &text, true);
        }
        _ => {}
    }
    Ok(())
}

/// Whether a call by its hash changes nothing about how long a script is stored. A script that is in use must
/// not be the next one to be removed.
fn stays_as_it_is(store: &Store, hash: &ScriptHash) -> bool {
    store.scripts().is_shared(hash) && !stored::must_be_kept(store, hash)
}

/// Stores a script, after it has removed old ones to make room for it. Returns `false` if only the removal
/// of shared scripts would free enough memory.
fn add(store: &mut Store, hash: ScriptHash, text: &[u8], is_shared: bool) -> bool {
    let bytes_max = store.scripts_bytes_max();
    if bytes_max < SCRIPTS_BYTES_MAX && store.scripts().get(&hash).is_none() {
        let has_room = if store.room().free_bytes().is_some() {
            store.scripts_mut().make_room(text.len(), bytes_max)
        } else {
            store.scripts_mut().trim(bytes_max.saturating_sub(text.len()));
            true
        };
        if !has_room {
            return false;
        }
    }
    stored::keep(store, hash, text, is_shared);
    true
}

/// Checks that there is memory to compile a text, unless it is a stored script. The result must not depend on
/// whether this node has compiled it before.
fn check_room(store: &Store, hash: &ScriptHash, text: &[u8]) -> Result<(), CommandError> {
    if store.room().can_compile(text.len()) || store.scripts().get(hash).is_some() {
        return Ok(());
    }
    check_text(text).and(Err(does_not_fit()))
}

/// Executes a script or a function, as part of a log entry.
pub(super) fn execute(store: &mut Store, invocation: &Invocation<'_>) -> Outcome {
    let args = invocation.arguments();
    let (keys, values) = split_arguments(invocation.command, &args)?;
    let source = find_source(store, invocation.command, &args)?;
    if let Source::Script { hash, text } = source {
        keep(store, hash, text)?;
    }
    let call = Call { source, keys, values, is_readonly: is_readonly(invocation) };
    if store.room_usage().is_some() {
        // The attempt is that of a transaction, which is undone as a whole.
        return machine::run(&mut Access::Write(store), invocation, &call).map_err(|error| error.error);
    }
    let (outcome, is_undone) = store.attempt(|store| {
        let outcome = machine::run(&mut Access::Write(store), invocation, &call);
        // Only the errors of limits undo the changes. The other errors are replies.
        outcome.map_or_else(
            |error| if error.undoes { Err(error.error) } else { Ok(Err(error.error)) },
            |value| Ok(Ok(value)),
        )
    });
    match outcome {
        Ok(outcome) => outcome,
        Err(error) if is_undone => Err(error),
        Err(CommandError(error)) => {
            let text = format!("{error} Its changes remain, because it has deleted all keys of a database.");
            Err(CommandError(text.into()))
        }
    }
}

/// Whether the command is `EVAL_RO`, `EVALSHA_RO` or `FCALL_RO`.
fn is_readonly(invocation: &Invocation<'_>) -> bool {
    matches!(invocation.command.run, Run::Script { is_readonly: true })
}

/// Executes a script or a function that only reads, on the leader.
pub(super) fn read(store: &Store, invocation: &Invocation<'_>) -> Outcome {
    let args = invocation.arguments();
    let (keys, values) = split_arguments(invocation.command, &args)?;
    let source = find_source(store, invocation.command, &args)?;
    let call = Call { source, keys, values, is_readonly: true };
    machine::run(&mut Access::Read(store), invocation, &call).map_err(|error| error.error)
}

/// Whether a script is known, and this node has never seen it write. Then the leader tries to execute it
/// without a log entry. The first call of a script by its hash needs a log entry, because it changes how long
/// the script is stored.
pub(super) fn may_only_read(store: &Store, invocation: &Invocation<'_>) -> bool {
    let args = invocation.arguments();
    let hash = match invocation.command.properties.script.filter(|_| !is_readonly(invocation)) {
        Some(ScriptSource::Text) => Some(hash_of(args[0])).filter(|hash| !stored::must_be_kept(store, hash)),
        Some(ScriptSource::Hash) => hexadecimal::decode(args[0]).filter(|hash| stays_as_it_is(store, hash)),
        _ => None,
    };
    hash.is_some_and(|hash| !store.interpreter().has_written(&hash))
}

/// Executes a script like a read. `None` if it attempts to write, and so needs a log entry.
pub(super) fn try_read(store: &Store, invocation: &Invocation<'_>) -> Option<Value> {
    if !may_only_read(store, invocation) {
        return None;
    }
    let reply = super::read(store, invocation);
    // If it has attempted to write, the node remembers that.
    may_only_read(store, invocation).then_some(reply)
}

/// The write that stores the new scripts in a batch of reads, if it has any.
pub fn keeping_scripts(store: &Store, reads: &Batch) -> Option<Batch> {
    if !reads.has_script_texts || !reads.is_read_only() || !store.version().has(Rule::StoredReadScripts) {
        return None;
    }
    let (mut batch, mut hashes) = (reads.for_same_client(), BTreeSet::new());
    for call in reads.commands().filter(|it| it.command.properties.script == Some(ScriptSource::Text)) {
        let (text, hash) = (call.words[0], hash_of_called(store, call.words[0]));
        if stored::must_be_kept(store, &hash) && check_text(text).is_ok() && hashes.insert(hash) {
            batch.select(call.database);
            batch.add(&[b"_keep_script", text, b"0"]);
        }
    }
    (!batch.is_empty()).then_some(batch)
}

/// `SCRIPT LOAD text`
fn load_script(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let hash = hash_of(args[0]);
    check_room(store, &hash, args[0])?;
    machine::compile(store, hash, args[0])?;
    let is_stored = add(store, hash, args[0], true);
    if is_stored { Ok(Value::bytes(hexadecimal::encode(&hash).as_bytes())) } else { Err(does_not_fit()) }
}

/// Executes SCRIPT LOAD, FUNCTION LOAD and FUNCTION RESTORE.
pub(super) fn load(store: &mut Store, invocation: &Invocation<'_>) -> Outcome {
    let args = &invocation.arguments();
    match invocation.command.properties.loads.expect("the row says what it loads") {
        Code::Script => load_script(store, args),
        Code::CalledScript => {
            let hash = hash_of(args[0]);
            check_room(store, &hash, args[0])?;
            keep(store, hash, Some(args[0])).map(|()| Value::Okay)
        }
        Code::Library => change_libraries(store, |store| libraries::load(store, args)),
        Code::Dump => change_libraries(store, |store| libraries::restore(store, args)),
    }
}

/// Checks the length and the encoding of a script or a library.
fn check_text(text: &[u8]) -> Result<(), CommandError> {
    if text.len() > SCRIPT_BYTES_MAX {
        return Err(CommandError::new(&format!("a script can have at most {SCRIPT_BYTES_MAX} bytes")));
    }
    if text.starts_with(b"\xff\xfe") || text.starts_with(b"\xfe\xff") {
        return Err(CommandError::new("the script is encoded in UTF-16; save it as UTF-8"));
    }
    Ok(())
}
