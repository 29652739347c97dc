//! The memory of the interpreter: strings, tables, functions, coroutines and shared variables.
//!
//! Everything has a position in a list, so the interpreter needs neither pointers nor reference counts. The
//! libraries and the compiled scripts are **permanent**. What a script creates is removed when it ends, so
//! every call starts with the same memory. If a script creates much, garbage is collected while it runs.
//! Scripts cannot change permanent tables, with one exception in cluster version 5 (`Heap::writable`).
//! The objects of a loaded library of functions are permanent and **restorable**: a script can change them,
//! and its changes are undone when it ends.
//!
//! The size of the memory is computed from the lengths of strings and tables, not measured, so a script
//! reaches its limit at the same instruction on every node.

use std::sync::{Arc, Weak};

use super::chunks::Chunks;
use super::code::Prototype;
use super::coroutine::Coroutine;
use super::machine::LibraryFunction;
use super::memory::{FRAME_BYTES, FreeMemory};
use super::slots::{OBJECT_BYTES, Slots};
use super::strings::Strings;
use super::table::Table;
use super::value::{CellId, CoroutineId, FunctionId, StringId, TableId, Value};

/// A function.
#[derive(Clone, Debug, Default)]
pub(super) enum Function {
    /// A removed function.
    #[default]
    Removed,
    /// A function of a script, with the variables of the functions around it.
    Script(Arc<Prototype>, Box<[CellId]>),
    /// A function of a library, with its upvalues: values that only this function can read and change.
    Library(LibraryFunction, Box<[Value]>),
    /// A function of the program that runs the interpreter.
    Host(u16),
}

/// All objects.
#[derive(Debug, Default)]
pub struct Heap {
    pub(super) strings: Strings,
    pub(super) tables: Slots<Table>,
    pub(super) functions: Slots<Function>,
    pub(super) cells: Slots<Value>,
    pub(super) coroutines: Slots<Coroutine>,
    /// The size of all objects that are not permanent, in bytes, including garbage.
    bytes: usize,
    pub(super) free: FreeMemory,
    /// Garbage is collected when `bytes` reaches this size.
    collect_at: usize,
    /// By how much the interval between collections is below [`MORE_BYTES_MAX`], for a low limit.
    saved_bytes: usize,
    /// The code that the script has compiled, with its size.
    compiled: Vec<(Weak<Prototype>, usize)>,
    /// The number of steps for work on tables that was not counted yet.
    pub(super) work: usize,
    /// Empty arrays of the last script, whose memory the next one uses for KEYS and ARGV.
    spare_arrays: Vec<Vec<Value>>,
    /// The only permanent table that scripts can change, if there is one.
    pub(super) writable: Option<TableId>,
    /// For tests; see [`Heap::collect_eagerly`].
    is_eager: bool,
    /// In that mode: the value of `bytes` at the last check for garbage.
    checked_bytes: usize,
}

/// A marked object whose references have yet to be followed. It has half the size of a value.
#[derive(Clone, Copy)]
enum Marked {
    Table(u32),
    Function(u32),
    Coroutine(u32),
    Cell(u32),
}

/// The memory of a position for a table or a coroutine, in bytes.
const LARGE_SLOT_BYTES: usize = 72;

/// The memory of a position for any other object, in bytes.
const SLOT_BYTES: usize = 36;

/// A table with the fields that it had when it was saved.
#[derive(Debug)]
pub struct SavedTable(TableId, Table);

/// Garbage is collected for the first time when a script has created objects of this size, in bytes.
const FIRST_COLLECTION_BYTES: usize = 4 << 20;

/// Garbage is collected again at the latest after this many more bytes. So most of the memory limit is for
/// values that are in use.
const MORE_BYTES_MAX: usize = 16 << 20;

/// With more memory than this, in bytes, a collection after every allocation would take too long.
const EAGER_BYTES_MAX: usize = 128 << 10;

/// The size that is counted for a coroutine.
const COROUTINE_BYTES: usize = 16 * OBJECT_BYTES;

/// The size that is counted for a value in the stack of a coroutine that does not run.
pub(super) const STACK_VALUE_BYTES: usize = 16;

impl Heap {
    /// The bytes of a string.
    pub fn bytes_of(&self, id: StringId) -> &[u8] {
        self.strings.bytes(id)
    }

    /// The size of all objects that are not permanent, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The size that remains at least when garbage is collected, or that has been added at once since.
    pub(super) fn bytes_in_use_min(&self) -> usize {
        self.bytes.saturating_sub(self.more_bytes_max())
    }

    /// Adapts the collections to the memory limit of the next script, in bytes.
    pub(super) fn set_limit(&mut self, bytes: usize) {
        self.saved_bytes = MORE_BYTES_MAX.saturating_sub(bytes / 4);
    }

    /// Garbage is collected at the latest after this many more bytes.
    fn more_bytes_max(&self) -> usize {
        MORE_BYTES_MAX - self.saved_bytes
    }

    /// Sets when garbage is collected next.
    fn plan_collection(&mut self) {
        self.collect_at = self.bytes + self.bytes.max(FIRST_COLLECTION_BYTES).min(self.more_bytes_max());
        self.hasten_collection();
    }

    /// Plans the next collection earlier if little memory is free.
    pub(super) fn hasten_collection(&mut self) {
        self.collect_at = self.collect_at.min(self.bytes.saturating_add(self.free.interval(self.bytes)));
    }

    /// Counts code that the script has compiled, for as long as functions use it.
    pub(super) fn count_code(&mut self, prototype: &Arc<Prototype>) {
        let mut pending = vec![prototype];
        while let Some(prototype) = pending.pop() {
            self.bytes += prototype.bytes();
            self.compiled.push((Arc::downgrade(prototype), prototype.bytes()));
            pending.extend(&prototype.prototypes);
        }
    }

    /// Adds a string.
    pub fn string(&mut self, bytes: &[u8]) -> Value {
        self.bytes += OBJECT_BYTES + bytes.len();
        Value::String(self.strings.add(bytes))
    }

    /// Adds an empty table with room for these numbers of values and fields.
    pub fn table(&mut self, values: usize, fields: usize) -> TableId {
        let table = Table::with_room(values, fields);
        self.bytes += table.bytes();
        TableId(self.tables.add(table))
    }

    /// Adds a table with these strings for the keys from 1 on.
    pub fn list_of_strings(&mut self, strings: &[&[u8]]) -> Value {
        let mut values = self.spare_arrays.pop().unwrap_or_default();
        for string in strings {
            values.push(self.string(string));
        }
        self.list(values)
    }

    /// Adds a table with these values for the keys from 1 on.
    pub fn list(&mut self, values: Vec<Value>) -> Value {
        let table = Table::of_values(values);
        self.bytes += table.bytes();
        Value::Table(TableId(self.tables.add(table)))
    }

    pub(super) fn function(&mut self, function: Function) -> Value {
        let variables = if let Function::Script(_, variables) = &function { variables.len() } else { 0 };
        self.bytes += OBJECT_BYTES + 4 * variables;
        Value::Function(FunctionId(self.functions.add(function)))
    }

    /// Adds a local variable that several functions share (an upvalue), with this value.
    pub(super) fn cell(&mut self, value: Value) -> CellId {
        self.bytes += OBJECT_BYTES;
        CellId(self.cells.add(value))
    }

    pub(super) fn coroutine(&mut self, coroutine: Coroutine) -> CoroutineId {
        self.bytes += COROUTINE_BYTES;
        CoroutineId(self.coroutines.add(coroutine))
    }

    /// The value of a key, without metatables.
    pub fn get(&self, table: TableId, key: Value) -> Value {
        self.tables.get(table.0).get(&self.strings, key)
    }

    /// Changes the value of a key, without metatables, and also in a read-only table. The key must not be
    /// `nil` or NaN.
    pub fn set(&mut self, table: TableId, key: Value, value: Value) {
        let table = self.tables.get_mut(table.0);
        if table.try_set(&self.strings, key, value) {
            return;
        }
        let before = table.bytes();
        let has_grown = !self.free.is_exceeded && table.grow(&self.strings, key, self.free.left(self.bytes));
        if !has_grown {
            // The value is not needed, because the script fails at the next check, and is undone.
            (self.free.is_exceeded, self.collect_at) = (true, 0);
            return;
        }
        table.set(&self.strings, key, value);
        // A table can shrink when it is laid out again.
        self.bytes = (self.bytes + table.bytes()).saturating_sub(before);
        self.work += table.bytes() / 64;
    }

    /// Prepares a table for this number of values.
    pub(super) fn reserve_array(&mut self, table: TableId, size: usize) {
        let table = self.tables.get_mut(table.0);
        let before = table.bytes();
        table.reserve_array(&self.strings, size);
        self.bytes = (self.bytes + table.bytes()).saturating_sub(before);
    }

    /// The size of a table without the objects that it refers to, in bytes.
    pub fn table_bytes(&self, table: TableId) -> usize {
        self.tables.get(table.0).bytes()
    }

    /// The length of a table (`#`).
    pub fn length(&self, table: TableId) -> usize {
        self.tables.get(table.0).length(&self.strings)
    }

    /// Begins the set-up of libraries, or the compilation of a script, whose strings become permanent.
    pub(super) fn begin_setup(&mut self) {
        self.clear();
        self.strings.begin_setup();
    }

    /// Counts the names in a text that the running script has compiled.
    pub(super) fn count_interned(&mut self) {
        self.bytes += self.strings.take_interned_bytes();
    }

    /// Counts the change of the stack of a coroutine, from one number of values to another.
    pub(super) fn count_stack(&mut self, before: usize, after: usize) {
        self.bytes = (self.bytes + after * STACK_VALUE_BYTES).saturating_sub(before * STACK_VALUE_BYTES);
    }

    /// Everything that exists now becomes permanent: the libraries, or a compiled script.
    pub(super) fn make_permanent(&mut self) {
        self.strings.make_permanent();
        self.tables.make_permanent();
        self.functions.make_permanent();
        self.compiled.clear();
        self.bytes = 0;
        self.plan_collection();
    }

    /// Everything that the last script has created becomes permanent and restorable.
    pub(super) fn make_restorable(&mut self) {
        self.tables.make_restorable();
        self.functions.make_restorable();
        self.cells.make_restorable();
        self.coroutines.make_restorable();
        self.make_permanent();
    }

    /// The size of the restorable objects that were copied for the present script, in bytes.
    pub(super) fn copied_bytes(&self) -> usize {
        let stacks = self.coroutines.originals().map(|(_, it)| STACK_VALUE_BYTES * it.stack.len());
        self.tables.originals().map(|(_, table)| table.bytes()).chain(stacks).sum()
    }

    /// A copy of the permanent table that scripts can change, if there is one.
    pub fn save_writable(&self) -> Option<SavedTable> {
        self.writable.map(|id| SavedTable(id, self.tables.get(id.0).clone()))
    }

    /// Undoes the changes of a table since it was saved.
    pub fn restore(&mut self, SavedTable(id, table): SavedTable) {
        *self.tables.get_mut(id.0) = table;
    }

    /// Whether a value is an object that is removed when the script ends.
    fn is_temporary(&self, value: Value) -> bool {
        match value {
            Value::String(id) => self.strings.is_temporary(id),
            Value::Table(id) => self.tables.is_temporary(id.0),
            Value::Function(id) => self.functions.is_temporary(id.0),
            Value::Coroutine(_) | Value::Shared(_) => true,
            Value::Nil | Value::Null | Value::Boolean(_) | Value::Number(_) => false,
        }
    }

    /// Whether a value is a function that was not removed as garbage.
    pub fn is_function(&self, value: Value) -> bool {
        matches!(value, Value::Function(id) if !matches!(self.functions.get(id.0), Function::Removed))
    }

    /// Removes everything that is not permanent.
    pub(super) fn clear(&mut self) {
        if let Some(id) = self.writable {
            let mut table = std::mem::take(self.tables.get_mut(id.0));
            table.remove_references(|value| self.is_temporary(value));
            *self.tables.get_mut(id.0) = table;
        }
        self.strings.clear();
        let wanted = 2 - self.spare_arrays.len();
        for table in self.tables.temporary_mut().take(wanted) {
            self.spare_arrays.extend(table.take_short_array());
        }
        self.tables.clear();
        self.functions.clear();
        self.cells.clear();
        self.coroutines.clear();
        self.compiled = Vec::new();
        self.free = FreeMemory::default();
        self.bytes = 0;
        self.plan_collection();
        // What the last script has left must not count for the next one.
        self.work = 0;
        self.checked_bytes = 0;
    }

    /// For tests: from now on, garbage is also removed at the first opportunity after every allocation. These
    /// collections count no steps, and the positions of the removed objects are not used again. So a script
    /// has exactly the same result, unless the collector misses an object that is still in use.
    pub fn collect_eagerly(&mut self) {
        self.is_eager = true;
    }

    /// Whether [`Heap::collect_eagerly`] was called.
    pub fn is_eager(&self) -> bool {
        self.is_eager
    }

    /// Whether it is time to call [`Heap::collect`].
    pub(super) fn needs_collection(&self) -> bool {
        self.bytes >= self.collect_at
            || self.is_eager && self.bytes != self.checked_bytes && self.bytes < EAGER_BYTES_MAX
    }

    /// Removes all objects that cannot be reached from `roots`, from `kept`, or from a permanent table.
    /// Returns how many objects were visited from `roots`, or `None` if this collection is only for a test.
    pub(super) fn collect(&mut self, mut roots: Vec<Value>, kept: &[Value]) -> Option<usize> {
        self.strings.begin_marking();
        self.tables.begin_marking();
        self.functions.begin_marking();
        self.cells.begin_marking();
        self.coroutines.begin_marking();
        roots.extend(self.tables.originals().map(|(at, _)| Value::Table(TableId(at))));
        roots.extend(self.functions.originals().map(|(at, _)| Value::Function(FunctionId(at))));
        roots.extend(self.cells.originals().map(|(at, _)| Value::Shared(CellId(at))));
        roots.extend(self.coroutines.originals().map(|(at, _)| Value::Coroutine(CoroutineId(at))));
        let visited = self.mark_all(roots);
        // The other permanent tables refer only to permanent objects, except for the global variables KEYS
        // and ARGV, which are among the roots.
        let mut others = kept.to_vec();
        if let Some(table) = self.writable.map(|id| self.tables.get(id.0)) {
            others.extend(table.values().chain(table.metatable.map(Value::Table)));
        }
        self.mark_all(others);
        if self.bytes < self.collect_at {
            self.erase_garbage();
            return None;
        }
        self.forget_removed_keys();
        self.bytes = self.strings.sweep()
            + self.tables.sweep(Table::bytes)
            + self.functions.sweep(|_| OBJECT_BYTES)
            + self.cells.sweep(|_| OBJECT_BYTES)
            + self.coroutines.sweep(|it| COROUTINE_BYTES + STACK_VALUE_BYTES * it.stack.len());
        self.compiled.retain(|(prototype, _)| prototype.strong_count() > 0);
        self.bytes += self.compiled.iter().map(|(_, bytes)| bytes).sum::<usize>();
        self.free.frames = self.coroutines.items.iter().map(|it| FRAME_BYTES * it.frames.len()).sum();
        self.free.vacant = LARGE_SLOT_BYTES * (self.tables.vacant() + self.coroutines.vacant())
            + SLOT_BYTES * (self.strings.vacant() + self.functions.vacant() + self.cells.vacant());
        self.plan_collection();
        Some(visited)
    }

    /// Marks everything that can be reached from these values. Returns how many objects were visited.
    fn mark_all(&mut self, mut values: Vec<Value>) -> usize {
        let (mut visited, mut pending) = (0, Chunks::default());
        // They can be long, so they are read in place while other tables are marked.
        let tables = std::mem::take(&mut self.tables.items);
        loop {
            visited += self.mark(values.drain(..), &mut pending);
            match pending.pop() {
                Some(Marked::Table(at)) => {
                    let table = &tables[at as usize];
                    values.extend(table.metatable.map(Value::Table));
                    visited += self.mark(table.values(), &mut pending);
                }
                Some(Marked::Function(at)) => self.functions.get(at).add_references(&mut values),
                Some(Marked::Coroutine(at)) => values.extend(self.coroutines.get(at).values()),
                Some(Marked::Cell(at)) => values.push(*self.cells.get(at)),
                None => break,
            }
        }
        self.tables.items = tables;
        visited
    }

    /// For [`Heap::collect_eagerly`]: empties the objects that are not marked. Strings stay if a table or the
    /// compiler could find them again, because that changes the order of fields or the size of the memory.
    fn erase_garbage(&mut self) {
        for key in self.tables.items.iter().flat_map(Table::removed_keys) {
            if let Value::String(id) = key {
                self.strings.mark(id);
            }
        }
        self.strings.erase_garbage();
        self.tables.erase_garbage();
        self.functions.erase_garbage();
        self.cells.erase_garbage();
        self.coroutines.erase_garbage();
        self.checked_bytes = self.bytes;
    }

    /// A table keeps a key whose value was set to `nil`, so that `next` can continue after it. Such keys are
    /// not marked. Clears those that are about to be freed, because their ids will be used again.
    fn forget_removed_keys(&mut self) {
        let mut tables = std::mem::take(&mut self.tables.items);
        let is_garbage = |key: Value| match key {
            Value::String(id) => self.strings.is_garbage(id),
            Value::Table(id) => self.tables.is_garbage(id.0),
            Value::Function(id) => self.functions.is_garbage(id.0),
            Value::Coroutine(id) => self.coroutines.is_garbage(id.0),
            _ => false,
        };
        for (table, _) in tables.iter_mut().zip(&self.tables.is_marked).filter(|(_, is_marked)| **is_marked) {
            table.forget_removed_keys(is_garbage);
        }
        self.tables.items = tables;
    }

    /// Marks objects, and adds the new ones that can refer to others. Returns the number of values.
    fn mark(&mut self, values: impl Iterator<Item = Value>, pending: &mut Chunks<Marked>) -> usize {
        let mut count = 0;
        for value in values {
            count += 1;
            match value {
                Value::String(id) => self.strings.mark(id),
                Value::Table(id) if self.tables.mark(id.0) => pending.push(Marked::Table(id.0)),
                Value::Function(id) if self.functions.mark(id.0) => pending.push(Marked::Function(id.0)),
                Value::Coroutine(id) if self.coroutines.mark(id.0) => pending.push(Marked::Coroutine(id.0)),
                Value::Shared(id) if self.cells.mark(id.0) => pending.push(Marked::Cell(id.0)),
                _ => {}
            }
        }
        count
    }
}

impl Function {
    /// Adds the values that it refers to.
    fn add_references(&self, values: &mut Vec<Value>) {
        match self {
            Function::Script(prototype, variables) => {
                prototype.add_constants(values);
                values.extend(variables.iter().copied().map(Value::Shared));
            }
            Function::Library(_, upvalues) => {
                // Numbers must not count as visited objects.
                values.extend(upvalues.iter().copied().filter(|value| !matches!(value, Value::Number(_))));
            }
            Function::Removed | Function::Host(_) => {}
        }
    }
}
