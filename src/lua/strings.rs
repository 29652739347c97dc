//! The strings in the memory of the interpreter.

#![allow(clippy::disallowed_types, reason = "no result depends on the order in these tables")]

use std::cell::{Cell, OnceCell};
use std::collections::HashMap;
use std::ops::Deref;
use std::sync::Arc;

use quorate_base::inline::inline;

use super::slots::{OBJECT_BYTES, Slots};
use super::value::{StringId, Value};

/// The strings.
#[derive(Debug, Default)]
pub struct Strings {
    slots: Slots<LuaString>,
    /// The permanent strings, so that equal names exist only once. The order of this table is never used.
    permanent: HashMap<Arc<[u8]>, StringId>,
    /// The same for names in texts that a script compiles while it runs.
    temporary: HashMap<Arc<[u8]>, StringId>,
    /// Whether new strings are permanent, because no script runs.
    is_setup: bool,
    /// The number of strings of the libraries. The other permanent ones belong to compiled scripts, and
    /// differ between nodes. So a script that compiles a text must not use them: it would need less memory.
    libraries: usize,
    /// The size of temporary names that was not counted yet, in bytes.
    interned_bytes: usize,
    /// The number of visited nodes in long searches in tables that were not counted as steps yet.
    visited_nodes: Cell<usize>,
}

/// Strings up to this length need no allocation.
const INLINE_BYTES_MAX: usize = 22;

/// The bytes of a string.
#[derive(Clone, Debug)]
enum Text {
    Inline(u8, [u8; INLINE_BYTES_MAX]),
    Shared(Arc<[u8]>),
}

impl Default for Text {
    fn default() -> Text {
        Text::Inline(0, [0; INLINE_BYTES_MAX])
    }
}

impl Deref for Text {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        match self {
            Text::Inline(length, bytes) => &bytes[..usize::from(*length)],
            Text::Shared(bytes) => bytes,
        }
    }
}

#[derive(Clone, Debug, Default)]
struct LuaString {
    bytes: Text,
    /// Computed when the string is used as a key for the first time. Most strings never are.
    hash: OnceCell<u32>,
}

impl Strings {
    /// The bytes of a string.
    pub fn bytes(&self, id: StringId) -> &[u8] {
        &self.slots.get(id.0).bytes
    }

    /// The bytes of a string without a borrow of the heap, so that the caller can change the heap while it
    /// uses them. Only a short string is copied.
    pub fn shared(&self, id: StringId) -> Arc<[u8]> {
        match &self.slots.get(id.0).bytes {
            Text::Shared(bytes) => Arc::clone(bytes),
            short => Arc::from(&**short),
        }
    }

    pub(super) fn hash(&self, id: StringId) -> u32 {
        let string = self.slots.get(id.0);
        *string.hash.get_or_init(|| hash_of(&string.bytes))
    }

    /// Whether two values are equal, without metatables.
    pub(super) fn is_same(&self, one: Value, other: Value) -> bool {
        match (one, other) {
            (Value::String(one), Value::String(other)) => one == other || self.is_same_string(one, other),
            (Value::Number(one), Value::Number(other)) => one == other,
            (Value::Nil, Value::Nil) | (Value::Null, Value::Null) => true,
            (Value::Boolean(one), Value::Boolean(other)) => one == other,
            (Value::Table(one), Value::Table(other)) => one == other,
            (Value::Function(one), Value::Function(other)) => one == other,
            (Value::Coroutine(one), Value::Coroutine(other)) => one == other,
            _ => false,
        }
    }

    fn is_same_string(&self, one: StringId, other: StringId) -> bool {
        let (one, other) = (self.slots.get(one.0), self.slots.get(other.0));
        // Keys of tables have hash values, which are compared faster.
        let have_other_hashes = one.hash.get().zip(other.hash.get()).is_some_and(|(one, other)| one != other);
        !have_other_hashes && *one.bytes == *other.bytes
    }

    /// Must be called for each node that a long search in a table visits, so that the interpreter can charge
    /// it as a step. The counter is here because every search gets `Strings`, but not the machine.
    pub(super) fn count_visited_node(&self) {
        self.visited_nodes.set(self.visited_nodes.get() + 1);
    }

    /// The number of calls of [`Strings::count_visited_node`] since the last call.
    pub(super) fn take_visited_nodes(&self) -> usize {
        self.visited_nodes.take()
    }

    /// Begins the set-up of libraries, or the compilation of a script, whose strings become permanent.
    pub(super) fn begin_setup(&mut self) {
        self.is_setup = true;
    }

    /// The present strings become permanent. The first call ends the set-up of the libraries, so it records
    /// the number of their strings.
    pub(super) fn make_permanent(&mut self) {
        self.is_setup = false;
        self.slots.make_permanent();
        if self.libraries == 0 {
            self.libraries = self.slots.items.len();
        }
    }

    /// Removes all strings that are not permanent.
    pub(super) fn clear(&mut self) {
        if self.temporary.capacity() > 0 {
            self.temporary = HashMap::new();
        }
        self.slots.clear();
        self.visited_nodes.set(0);
        self.interned_bytes = 0;
    }

    /// See [`Slots::vacant`].
    pub(super) fn vacant(&self) -> usize {
        self.slots.vacant()
    }

    /// Prepares for [`Strings::mark`].
    pub(super) fn begin_marking(&mut self) {
        self.slots.begin_marking();
    }

    /// Keeps a string when garbage is removed.
    pub(super) fn mark(&mut self, id: StringId) {
        self.slots.mark(id.0);
    }

    pub(super) fn is_garbage(&self, id: StringId) -> bool {
        self.slots.is_garbage(id.0)
    }

    pub(super) fn is_temporary(&self, id: StringId) -> bool {
        self.slots.is_temporary(id.0)
    }

    /// Empties the strings that are not marked, except for names.
    pub(super) fn erase_garbage(&mut self) {
        for id in self.temporary.values() {
            self.slots.mark(id.0);
        }
        self.slots.erase_garbage();
    }

    /// Removes the strings that are not marked. Returns the size of the others.
    pub(super) fn sweep(&mut self) -> usize {
        self.temporary.clear();
        self.slots.sweep(|string| OBJECT_BYTES + string.bytes.len())
    }

    /// The size of the names that were added since the last call while a script ran, in bytes.
    pub(super) fn take_interned_bytes(&mut self) -> usize {
        std::mem::take(&mut self.interned_bytes)
    }

    /// The string for a name or a constant in a script. Equal ones have the same position.
    pub(super) fn intern(&mut self, bytes: &[u8]) -> StringId {
        let permanent = self.permanent.get(bytes);
        let permanent = permanent.filter(|id| self.is_setup || (id.0 as usize) < self.libraries);
        if let Some(id) = permanent.or_else(|| self.temporary.get(bytes)) {
            return *id;
        }
        if !self.is_setup {
            self.interned_bytes += OBJECT_BYTES + bytes.len();
        }
        let bytes: Arc<[u8]> = bytes.into();
        let id = self.add_text(Text::Shared(Arc::clone(&bytes)));
        let names = if self.is_setup { &mut self.permanent } else { &mut self.temporary };
        names.insert(bytes, id);
        id
    }

    /// Adds a copy of these bytes.
    pub(super) fn add(&mut self, bytes: &[u8]) -> StringId {
        self.add_text(match inline(bytes) {
            Some((length, bytes)) => Text::Inline(length, bytes),
            None => Text::Shared(bytes.into()),
        })
    }

    fn add_text(&mut self, bytes: Text) -> StringId {
        StringId(self.slots.add(LuaString { bytes, hash: OnceCell::new() }))
    }
}

/// The hash value of a string as in Redis, on which the order of tables depends.
#[inline(never)]
pub(super) fn hash_of(bytes: &[u8]) -> u32 {
    let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
    bytes
        .iter()
        .rev()
        .fold(length, |hash, byte| hash ^ (hash << 5).wrapping_add(hash >> 2).wrapping_add(u32::from(*byte)))
}
