//! Libraries that are ready for calls, so that a call takes as long in a large library as in a small one.
//!
//! A node executes a library when it first needs it, and keeps the interpreter. Nodes differ in the libraries
//! that they have loaded, so these steps do not count for the call.

use std::collections::BTreeSet;

use quorate_base::limits::LIBRARY_STEPS_MAX;
use quorate_store::scripts::{LoadedLibraries, LoadedLibrary, ScriptHash};
use quorate_store::{Store, Value};

use super::host::{Access, ScriptHost};
use super::libraries::{LOADING_SEED, call_function, compile_code};
use super::machine::{self, Call, FunctionCall, ScriptError};
use super::registry::Registry;
use crate::invocation::Invocation;

/// The approximate size of an interpreter without scripts, in bytes.
const MACHINE_BYTES: usize = 64 << 10;

/// The approximate size of compiled code for each byte of its text, in bytes.
pub(super) const COMPILED_BYTES: usize = 8;

/// Calls a function. Loads its library first, if that was not done before.
pub(super) fn call(
    access: &mut Access<'_>,
    invocation: &Invocation<'_>,
    function: &FunctionCall,
    call: &Call<'_>,
) -> Result<Value, ScriptError> {
    machine::check_flags(Some(function.flags), invocation, call)?;
    let mut loaded = access.store().interpreter().take_loaded();
    let run = |access: &mut Access<'_>, library: &mut LoadedLibrary| {
        let LoadedLibrary { machine, functions, .. } = library;
        let callback = functions.get(&function.name).copied().unwrap_or_default();
        let result =
            machine::run_in(machine, access, invocation, call, Some(function.flags), |machine, host| {
                call_function(machine, host, callback, call)
            });
        // Frees what the call has created: the next call of this library may come much later.
        machine.begin(machine::limits(0), LOADING_SEED);
        result
    };
    let result = match loaded.get_mut(&function.library) {
        Some(library) => run(access, library),
        None => load(access.store(), invocation, function, call).and_then(|(mut library, is_reusable)| {
            let result = run(access, &mut library);
            if is_reusable {
                keep(&mut loaded, access.store(), function.library, library);
            }
            result
        }),
    };
    access.store().interpreter().put_loaded(loaded);
    result
}

/// Executes the library of a function. Also returns whether the result is valid for other calls: a library
/// that was stored in cluster version 5 can depend on the permissions of the caller.
fn load(
    store: &Store,
    invocation: &Invocation<'_>,
    function: &FunctionCall,
    call: &Call<'_>,
) -> Result<(LoadedLibrary, bool), ScriptError> {
    let (stored, _) = store.scripts().function(&function.name).expect("the caller has found it");
    let mut machine = Box::new(machine::new_like(store));
    let script = compile_code(&mut machine, &stored.code)?;
    let mut access = Access::Read(store);
    let mut host = ScriptHost::new(&mut access, invocation, true, None);
    host.registry = Some(Registry::default());
    // A library that was stored in cluster version 5 may use random numbers. With the same ones as then, it
    // registers the same functions. The room must not limit it: other nodes have loaded it already.
    machine.begin(machine::limits(LIBRARY_STEPS_MAX), LOADING_SEED);
    let outcome = machine.run(&mut host, &script);
    let is_reusable = outcome.is_ok() && !host.has_checked_permission;
    if !is_reusable {
        // Every node does this work for each call.
        store.interpreter().count_steps(LIBRARY_STEPS_MAX - machine.steps());
    }
    outcome.map_err(|failure| machine::explain(store, &machine, failure, &call.source))?;
    let bytes = MACHINE_BYTES + COMPILED_BYTES * stored.code.len() + machine.keep_state();
    let functions = host.registry.take().unwrap_or_default().callbacks;
    Ok((LoadedLibrary { machine, functions, bytes }, is_reusable))
}

/// Adds a library. Removes those that are not stored any more, and others if there is no room.
fn keep(loaded: &mut LoadedLibraries, store: &Store, hash: ScriptHash, library: LoadedLibrary) {
    let stored: BTreeSet<&ScriptHash> = store.scripts().libraries().values().map(|it| &it.hash).collect();
    let mut room = store.room().loaded_bytes_max().saturating_sub(library.bytes);
    loaded.retain(|hash, other| {
        let stays = stored.contains(hash) && other.bytes <= room;
        room -= if stays { other.bytes } else { 0 };
        stays
    });
    loaded.insert(hash, library);
}
