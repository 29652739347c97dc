//! The scripts and functions that clients have loaded.
//!
//! They are part of the replicated state, so that every node can execute them, also after a change of leader
//! or a restart. Programs that generate a new text for each call must not fill the memory, so old scripts are
//! removed, and clients send them again. Those that were only sent with EVAL, and never called by their hash,
//! have a smaller limit of their own, so that they cannot displace the others.

mod keeping;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_base::codec::{
    DecodeError, {self},
};
use quorate_base::limits::{FUNCTIONS_BYTES_MAX, SCRIPT_STEPS_MAX, SCRIPTS_BYTES_MAX, UNSHARED_SCRIPTS_MAX};
use quorate_lua::{Machine, Script as CompiledScript};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

pub use self::keeping::{keep, must_be_kept};
use crate::bytes::Bytes;
pub use crate::notifications::script_calls::{ScriptCall, ScriptCalls};

/// Scripts that are not shared can take this many bytes from those that are.
const UNSHARED_BYTES_MAX: usize = SCRIPTS_BYTES_MAX / 4;

/// The SHA-1 hash of a script's text, by which clients call it.
pub type ScriptHash = [u8; 20];

/// Scripts and functions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Scripts {
    scripts: BTreeMap<ScriptHash, StoredScript>,
    /// The hashes of the scripts by their age: first those that are not shared, and then the others.
    removal: BTreeMap<(bool, u64), ScriptHash>,
    /// The libraries of functions, by name.
    libraries: BTreeMap<Box<str>, Library>,
    /// The library of each function, and its position there. The names are in lower case, because Redis
    /// ignores their case.
    functions: BTreeMap<Box<str>, (Box<str>, usize)>,
    /// The size of all scripts, in bytes.
    script_bytes: usize,
    /// The size of all libraries, in bytes.
    library_bytes: usize,
    /// The number that the next script gets.
    next: u64,
    digest: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct StoredScript {
    text: Bytes,
    number: u64,
    /// Whether it was loaded with SCRIPT LOAD, or called by its hash.
    is_shared: bool,
}

/// A library of functions.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Library {
    /// The hash of its text.
    pub hash: ScriptHash,
    /// Its text.
    pub code: Bytes,
    /// Its functions.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub functions: Vec<LibraryFunction>,
}

/// A function of a library.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LibraryFunction {
    /// Its name.
    #[serde(deserialize_with = "quorate_base::bounded::text")]
    pub name: Box<str>,
    /// What it does, if the library says that.
    pub description: Option<Bytes>,
    /// Flags such as `no-writes`: a bit for each, see `commands/scripts/shebang.rs`.
    pub flags: u8,
}

/// All functions together would be too large.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TooManyFunctions;

impl Scripts {
    /// The text of a script.
    pub fn get(&self, hash: &ScriptHash) -> Option<&Bytes> {
        self.scripts.get(hash).map(|script| &script.text)
    }

    /// Whether the script was loaded, or called by its hash. Then it is kept longer.
    pub fn is_shared(&self, hash: &ScriptHash) -> bool {
        self.scripts.get(hash).is_some_and(|script| script.is_shared)
    }

    /// The hashes of these scripts, ascending.
    pub fn shared(&self) -> impl Iterator<Item = ScriptHash> {
        self.scripts.iter().filter(|(_, script)| script.is_shared).map(|(hash, _)| *hash)
    }

    /// Adds a script, or marks it as shared. Removes old scripts if there are too many: first all that are
    /// not shared. This is the rule before cluster version 10.
    pub fn add(&mut self, hash: ScriptHash, text: &[u8], is_shared: bool) {
        let known = self.scripts.get(&hash);
        if known.is_some_and(|known| known.is_shared || !is_shared) {
            return;
        }
        self.remove(&hash);
        let script = StoredScript { text: text.into(), number: self.next, is_shared };
        self.next += 1;
        self.insert(hash, script);
        self.trim(SCRIPTS_BYTES_MAX);
    }

    /// Adds a script, or makes it the newest. Removes the oldest scripts if there are too many.
    fn add_as_newest(&mut self, hash: ScriptHash, text: &[u8], is_shared: bool) {
        self.remove(&hash);
        self.insert(hash, StoredScript { text: text.into(), number: self.next, is_shared });
        self.next += 1;

        while let Some(oldest) = self.next_to_remove() {
            self.remove(&oldest);
        }
    }

    /// Whether a script is in the older half of its kind, and these have nearly reached a limit.
    fn is_near_removal(&self, script: &StoredScript) -> bool {
        let count_min = UNSHARED_SCRIPTS_MAX / 4 * 3;
        let is_crowded = self.script_bytes > SCRIPTS_BYTES_MAX / 4 * 3
            || !script.is_shared && self.scripts.len() > count_min && self.unshared() > count_min;
        let is_old =
            |((_, oldest), _): (&(bool, u64), _)| script.number - oldest < self.next - 1 - script.number;

        is_crowded && self.removal.range((script.is_shared, 0)..).next().is_some_and(is_old)
    }

    /// The script that has to go, if a limit is exceeded.
    fn next_to_remove(&self) -> Option<ScriptHash> {
        let has_too_many = self.unshared() > UNSHARED_SCRIPTS_MAX;
        if !has_too_many && self.script_bytes <= SCRIPTS_BYTES_MAX {
            return None;
        }

        let unshared = || self.removal.range(..(true, 0));
        let bytes: usize = unshared().map(|(_, hash)| self.scripts[hash].text.len() + SCRIPT_OVERHEAD).sum();
        let may_remove_shared = !has_too_many && bytes <= UNSHARED_BYTES_MAX;
        let oldest_shared = self.removal.range((true, 0)..).next().filter(|_| may_remove_shared);

        let candidates = unshared().next().into_iter().chain(oldest_shared);
        candidates.min_by_key(|((_, number), _)| *number).map(|(_, hash)| *hash)
    }

    /// Removes old scripts while there are too many, or they have more than this size, in bytes.
    pub fn trim(&mut self, bytes_max: usize) {
        while self.script_bytes > bytes_max && self.scripts.len() > 1
            || self.unshared() > UNSHARED_SCRIPTS_MAX
        {
            let (_, oldest) = self.removal.first_key_value().expect("there is a script");
            let oldest = *oldest;
            self.remove(&oldest);
        }
    }

    /// Removes old scripts that are not shared, until a text of this length fits into `bytes_max` with the
    /// others. Returns `false` and removes none if that is impossible.
    pub fn make_room(&mut self, length: usize, bytes_max: usize) -> bool {
        let mut excess = (self.script_bytes + length + SCRIPT_OVERHEAD).saturating_sub(bytes_max);
        let (mut unshared, mut removed) = (self.removal.range(..(true, 0)), Vec::new());
        while excess > 0 {
            let Some((_, hash)) = unshared.next() else { return false };
            excess = excess.saturating_sub(self.scripts[hash].text.len() + SCRIPT_OVERHEAD);
            removed.push(*hash);
        }
        removed.iter().for_each(|hash| self.remove(hash));
        true
    }

    /// The number of scripts that are not shared. Stops counting as soon as it exceeds
    /// `UNSHARED_SCRIPTS_MAX`.
    fn unshared(&self) -> usize {
        self.removal.range(..(true, 0)).take(UNSHARED_SCRIPTS_MAX + 1).count()
    }

    fn insert(&mut self, hash: ScriptHash, script: StoredScript) {
        self.digest = self.digest.wrapping_add(script.digest(&hash));
        self.script_bytes += script.text.len() + SCRIPT_OVERHEAD;
        self.removal.insert((script.is_shared, script.number), hash);
        self.scripts.insert(hash, script);
    }

    fn remove(&mut self, hash: &ScriptHash) {
        let Some(script) = self.scripts.remove(hash) else { return };
        self.digest = self.digest.wrapping_sub(script.digest(hash));
        self.script_bytes -= script.text.len() + SCRIPT_OVERHEAD;
        self.removal.remove(&(script.is_shared, script.number));
    }

    /// Removes all scripts, but not the functions.
    pub fn clear_scripts(&mut self) {
        let hashes: Vec<ScriptHash> = self.scripts.keys().copied().collect();
        hashes.iter().for_each(|hash| self.remove(hash));
    }

    /// Removes all functions, but not the scripts.
    pub fn clear_functions(&mut self) {
        let names: Vec<Box<str>> = self.libraries.keys().cloned().collect();
        for name in names {
            self.set_library(&name, None).expect("it gets smaller");
        }
    }

    /// The number of scripts, and their size in bytes.
    pub fn usage(&self) -> (usize, usize) {
        (self.scripts.len(), self.script_bytes)
    }

    /// The size of all scripts and libraries, in bytes.
    pub fn bytes(&self) -> usize {
        self.script_bytes + self.library_bytes
    }

    /// The libraries of functions, by name.
    pub fn libraries(&self) -> &BTreeMap<Box<str>, Library> {
        &self.libraries
    }

    /// The function with this name, and its library.
    pub fn function(&self, name: &str) -> Option<(&Library, &LibraryFunction)> {
        let (library, position) = self.functions.get(&*name.to_ascii_lowercase())?;
        let library = self.libraries.get(library)?;
        Some((library, library.functions.get(*position)?))
    }

    /// The library that has a function with this name.
    pub fn library_of(&self, function: &str) -> Option<&str> {
        self.functions.get(&*function.to_ascii_lowercase()).map(|(library, _)| &**library)
    }

    /// Whether all libraries have at most `bytes_max` with this one, or do not grow.
    pub fn has_room_for(&self, name: &str, library: &Library, bytes_max: usize) -> bool {
        let (old, new) = (self.libraries.get(name).map_or(0, |old| old.bytes(name)), library.bytes(name));
        new <= old || self.library_bytes - old + new <= bytes_max
    }

    /// Adds a library, or removes it with `None`. No other library may have a function with the same name.
    ///
    /// # Errors
    ///
    /// If all libraries together would be too large. Then nothing has changed.
    pub fn set_library(&mut self, name: &str, library: Option<Library>) -> Result<(), TooManyFunctions> {
        if library.as_ref().is_some_and(|new| !self.has_room_for(name, new, FUNCTIONS_BYTES_MAX)) {
            return Err(TooManyFunctions);
        }
        let old = self.libraries.get(name).map_or(0, |old| old.bytes(name));
        let new = library.as_ref().map_or(0, |new| new.bytes(name));
        self.library_bytes = self.library_bytes - old + new;
        let added = library.as_ref().map_or(0, |library| library.digest(name));
        for function in self.libraries.get(name).into_iter().flat_map(|old| &old.functions) {
            self.functions.remove(&*function.name.to_ascii_lowercase());
        }
        // Of names that differ only in their case, the first one counts.
        for (position, function) in library.iter().flat_map(|new| new.functions.iter().enumerate().rev()) {
            self.functions.insert(function.name.to_ascii_lowercase().into(), (name.into(), position));
        }
        let removed = match library {
            Some(library) => self.libraries.insert(name.into(), library),
            None => self.libraries.remove(name),
        };
        let removed = removed.map_or(0, |library| library.digest(name));
        self.digest = self.digest.wrapping_add(added).wrapping_sub(removed);
        Ok(())
    }

    /// A hash that is equal on all nodes; 0 if nothing is loaded.
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    /// Whether there is nothing to store in a snapshot.
    pub(crate) fn is_empty(&self) -> bool {
        self.scripts.is_empty() && self.libraries.is_empty() && self.next == 0
    }

    /// The encoding in snapshots.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let scripts: Vec<_> = self.scripts.iter().collect();
        let libraries: Vec<_> = self.libraries.iter().collect();
        codec::encode(&(self.next, scripts, libraries))
    }

    /// Decodes scripts and functions from a snapshot.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Scripts, DecodeError> {
        let Encoded { next, scripts, libraries } = codec::decode(bytes)?;
        let mut decoded = Scripts { next, ..Scripts::default() };
        for EncodedScript { hash, script } in scripts {
            let is_new = !decoded.scripts.contains_key(&hash)
                && !decoded.removal.contains_key(&(script.is_shared, script.number));
            if !is_new || script.number >= next {
                return Err(DecodeError);
            }
            decoded.insert(hash, script);
        }
        for EncodedLibrary { name, library } in libraries {
            if decoded.libraries.contains_key(&name) || decoded.set_library(&name, Some(library)).is_err() {
                return Err(DecodeError);
            }
        }
        Ok(decoded)
    }
}

/// The size that counts for each script in addition to its text, in bytes.
const SCRIPT_OVERHEAD: usize = 200;

impl StoredScript {
    fn digest(&self, hash: &ScriptHash) -> u64 {
        let number = self.number << 1 | u64::from(self.is_shared);
        xxh3_64(&[&hash[..], &number.to_le_bytes()].concat())
    }
}

impl Library {
    fn digest(&self, name: &str) -> u64 {
        xxh3_64(&codec::encode(&(name, self)))
    }

    /// The size with which the library counts towards `FUNCTIONS_BYTES_MAX`, in bytes.
    fn bytes(&self, name: &str) -> usize {
        let descriptions = self.functions.iter().filter_map(|function| function.description.as_ref());
        let names: usize = self.functions.iter().map(|function| function.name.len() + SCRIPT_OVERHEAD).sum();
        name.len() + self.code.len() + names + descriptions.map(|text| text.len()).sum::<usize>()
    }
}

#[derive(Deserialize)]
struct Encoded {
    next: u64,
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    scripts: Vec<EncodedScript>,
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    libraries: Vec<EncodedLibrary>,
}

#[derive(Deserialize)]
struct EncodedScript {
    hash: ScriptHash,
    script: StoredScript,
}

#[derive(Deserialize)]
struct EncodedLibrary {
    #[serde(deserialize_with = "quorate_base::bounded::text")]
    name: Box<str>,
    library: Library,
}

/// The interpreter of a node, and the scripts that it has compiled. It is no part of the replicated state: a
/// copy of the store begins without one. The lock is never contended: it only allows reads to use the
/// interpreter, too.
#[derive(Debug, Default)]
pub struct Interpreter {
    compiled: Mutex<Option<Box<CompiledScripts>>>,
    loaded: Mutex<LoadedLibraries>,
    /// The number of steps of all scripts since the start of the node.
    steps: AtomicU64,
    /// The value of `steps` when the present transaction began. Its scripts have a common limit.
    transaction: AtomicU64,
    /// The commands of scripts, for MONITOR.
    pub calls: ScriptCalls,
    /// The keys that scripts have read, for CLIENT TRACKING.
    pub reads: crate::notifications::script_reads::ScriptReads,
}

/// An interpreter with compiled scripts.
#[derive(Debug)]
pub struct CompiledScripts {
    /// The interpreter.
    pub machine: Machine,
    /// The compiled scripts, with what is known about them.
    pub scripts: BTreeMap<ScriptHash, KnownScript>,
    /// The compiled libraries. A script can have the same text, and must get the same result whether or not
    /// this node has compiled that text as a library.
    pub libraries: BTreeMap<ScriptHash, KnownScript>,
    /// The size of the texts of all compiled scripts and libraries, in bytes.
    pub bytes: usize,
}

/// The libraries that are ready for calls, by their hashes.
pub type LoadedLibraries = BTreeMap<ScriptHash, LoadedLibrary>;

/// A library that was executed. It has an interpreter of its own, so that the addresses of its objects do not
/// depend on the other libraries that this node has loaded.
#[derive(Debug)]
pub struct LoadedLibrary {
    /// The interpreter, with the variables of the library.
    pub machine: Box<Machine>,
    /// The functions that the library has registered, by their names.
    pub functions: BTreeMap<Box<str>, quorate_lua::Value>,
    /// Its approximate size in memory, in bytes.
    pub bytes: usize,
}

/// A compiled script.
#[derive(Clone, Debug)]
pub struct KnownScript {
    /// The script.
    pub compiled: CompiledScript,
    /// The flags in its first line, such as `no-writes`.
    pub flags: Option<u8>,
    /// Whether this node has seen it execute a command that needs a log entry.
    pub has_written: bool,
}

/// The memory that is counted for the interpreters of a node, in bytes.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct InterpreterBytes {
    /// The compiled texts, and the objects that scripts have left.
    pub scripts: usize,
    /// The libraries that are ready for calls.
    pub functions: usize,
}

/// Measures the interpreters, between two scripts.
pub fn interpreter_bytes(interpreter: &Interpreter) -> InterpreterBytes {
    let scripts = interpreter.lock().as_ref().map_or(0, |it| it.bytes + it.machine.heap.bytes());
    let loaded = interpreter.loaded.lock().unwrap_or_else(PoisonError::into_inner);
    InterpreterBytes { scripts, functions: loaded.values().map(|library| library.bytes).sum() }
}

/// The number of functions in all libraries.
#[inline]
pub fn function_count(scripts: &Scripts) -> usize {
    scripts.functions.len()
}

/// [`Interpreter::transaction`] outside of a transaction.
const NO_TRANSACTION: u64 = 0;

impl Interpreter {
    /// Takes the interpreter out of the store, so that a script can use the store. `None` if there is none
    /// yet.
    pub fn take(&self) -> Option<Box<CompiledScripts>> {
        self.lock().take()
    }

    fn lock(&self) -> MutexGuard<'_, Option<Box<CompiledScripts>>> {
        self.compiled.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Puts the interpreter back after `take`, so that the next script can use it.
    pub fn put(&self, compiled: Box<CompiledScripts>) {
        *self.lock() = Some(compiled);
    }

    /// Takes the loaded libraries out of the store, so that a function can use the store.
    pub fn take_loaded(&self) -> LoadedLibraries {
        std::mem::take(&mut self.loaded.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Puts the libraries back after `take_loaded`.
    pub fn put_loaded(&self, loaded: LoadedLibraries) {
        *self.loaded.lock().unwrap_or_else(PoisonError::into_inner) = loaded;
    }

    /// Whether this node has seen the script execute a command that needs a log entry.
    pub fn has_written(&self, hash: &ScriptHash) -> bool {
        let compiled = self.lock();
        compiled
            .as_ref()
            .and_then(|compiled| compiled.scripts.get(hash))
            .is_some_and(|known| known.has_written)
    }

    /// The number of steps of all scripts since the start of the node. Nodes that have executed the same
    /// commands can have different numbers, but the difference between two calls is the same.
    pub fn steps(&self) -> u64 {
        self.steps.load(Ordering::Relaxed)
    }

    /// Counts the steps of a script.
    pub fn count_steps(&self, steps: usize) {
        self.steps.store(self.steps() + steps as u64, Ordering::Relaxed);
    }

    /// Begins a transaction, whose scripts together may have as many steps as one script.
    pub fn begin_transaction(&self) {
        // Zero means that there is no transaction.
        self.count_steps(1);
        self.transaction.store(self.steps(), Ordering::Relaxed);
    }

    /// Ends a transaction.
    pub fn end_transaction(&self) {
        self.transaction.store(NO_TRANSACTION, Ordering::Relaxed);
    }

    pub(crate) fn is_in_transaction(&self) -> bool {
        self.transaction.load(Ordering::Relaxed) != NO_TRANSACTION
    }

    /// The steps of the scripts in the present transaction; 0 outside of a transaction.
    pub(crate) fn steps_of_transaction(&self) -> usize {
        match self.transaction.load(Ordering::Relaxed) {
            NO_TRANSACTION => 0,
            start => usize::try_from(self.steps() - start).unwrap_or(usize::MAX),
        }
    }

    /// Like [`Store::script_steps_left`](crate::Store::script_steps_left), with the default limit.
    pub fn steps_left(&self) -> usize {
        SCRIPT_STEPS_MAX.saturating_sub(self.steps_of_transaction())
    }
}

impl Clone for Interpreter {
    fn clone(&self) -> Interpreter {
        Interpreter::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(number: usize) -> ScriptHash {
        let mut hash = [0; 20];
        hash[..8].copy_from_slice(&number.to_le_bytes());
        hash
    }

    #[test]
    fn generated_scripts_do_not_remove_shared_ones() {
        let mut scripts = Scripts::default();
        scripts.add(hash(0), b"shared", true);
        scripts.add(hash(1), b"called by its hash later", false);
        scripts.add(hash(1), b"called by its hash later", true);
        for number in 2..2 * UNSHARED_SCRIPTS_MAX {
            scripts.add(hash(number), b"generated", false);
        }
        assert_eq!(scripts.usage().0, UNSHARED_SCRIPTS_MAX + 2);
        assert!(scripts.is_shared(&hash(0)) && scripts.is_shared(&hash(1)));
        assert!(
            scripts.get(&hash(2)).is_none() && scripts.get(&hash(2 * UNSHARED_SCRIPTS_MAX - 1)).is_some()
        );
        let long = vec![b' '; SCRIPTS_BYTES_MAX / 4];
        (0..9).for_each(|number| scripts.add(hash(10_000 + number), &long, true));
        assert!(scripts.usage().1 <= SCRIPTS_BYTES_MAX && scripts.usage().0 == 3);
        scripts.clear_scripts();
        assert_eq!((scripts.usage(), scripts.digest()), ((0, 0), 0));
    }

    #[test]
    fn scripts_and_functions_are_restored() {
        let mut scripts = Scripts::default();
        (0..5).for_each(|number| scripts.add(hash(number), b"text", number % 2 == 0));
        let function = LibraryFunction { name: "f".into(), description: Some((&b"d"[..]).into()), flags: 1 };
        let library = Library { hash: hash(9), code: (&b"code"[..]).into(), functions: vec![function] };
        scripts.set_library("lib", Some(library.clone())).expect("it is small");
        assert_eq!(scripts.library_of("f"), Some("lib"));
        let restored = Scripts::decode(&scripts.encode()).expect("it was just encoded");
        assert_eq!((&restored, restored.digest()), (&scripts, scripts.digest()));
        let long = Library { code: (&vec![0; FUNCTIONS_BYTES_MAX][..]).into(), ..library };
        assert_eq!(scripts.set_library("long", Some(long)), Err(TooManyFunctions));
        assert_eq!(restored, scripts);
        scripts.set_library("lib", None).expect("it gets smaller");
        scripts.clear_scripts();
        assert_eq!(scripts.digest(), 0);
    }
}
