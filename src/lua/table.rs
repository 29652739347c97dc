//! Tables, with the order of Lua 5.1.
//!
//! `pairs`, `next` and `cjson.encode` return the fields of a table in the order of its memory. Applications
//! compare such results byte by byte, so this order must be the same on all nodes, and should be that of
//! Redis. So the layout follows the rules of Lua 5.1:
//!
//! * The **array** has the values of the keys 1 to n, where n is the largest power of two such that more than
//!   half of these keys are used.
//! * All other fields are in the **nodes**, a hash table whose size is a power of two. A field is stored in
//!   the node of its hash value. If another field with the same hash value is there, the new one takes the
//!   last free node; if the other field does not belong there, it moves to the free node instead. Fields with
//!   the same hash value are linked.
//! * When no node is free, both parts get new sizes, and all fields are inserted again, the last node first.
//!
//! Tables and functions as keys are ordered by their position in the heap, and in Redis by their address.

use super::strings::Strings;
use super::value::{TableId, Value};

/// A search that visits more nodes than this counts as work of the script.
const NODES_WITHOUT_COUNT: usize = 8;

/// The size that is counted for a value in the array.
const VALUE_BYTES: usize = 16;

/// The size that is counted for a node.
const NODE_BYTES: usize = 40;

/// A table.
#[derive(Clone, Debug, Default)]
pub(super) struct Table {
    array: Vec<Value>,
    /// Empty, or a power of two.
    nodes: Vec<Node>,
    /// No node at or after this position is free.
    free_before: usize,
    /// The table that defines operators and missing fields.
    pub(super) metatable: Option<TableId>,
    /// Whether scripts cannot change the table, like those of the libraries.
    pub(super) is_readonly: bool,
}

/// A field that is not in the array. The key of an unused node is `nil`. A removed field has the value `nil`
/// and keeps its key, so that a loop over the table can go on.
#[derive(Clone, Copy, Debug, Default)]
struct Node {
    key: Value,
    value: Value,
    /// The next field with the same hash value.
    next: Option<u32>,
}

/// The key that was passed to `next` is not in the table.
#[derive(Debug)]
pub(super) struct UnknownKey;

/// The search for the length of a table doubles the index up to this number, as in Lua 5.1.
const LENGTH_DOUBLED_MAX: usize = i32::MAX as usize;

impl Table {
    /// An empty table with room for these numbers of fields.
    pub(super) fn with_room(array: usize, nodes: usize) -> Table {
        let mut table = Table { array: vec![Value::Nil; array], ..Table::default() };
        table.set_node_count(nodes);
        table
    }

    /// A table with these values for the keys from 1 on.
    pub(super) fn of_values(values: Vec<Value>) -> Table {
        Table { array: values, ..Table::default() }
    }

    /// Removes all values of the array, and returns its memory unless that is large. The heap uses it again
    /// for KEYS or ARGV of the next script, which saves an allocation.
    pub(super) fn take_short_array(&mut self) -> Option<Vec<Value>> {
        self.array.clear();
        Some(std::mem::take(&mut self.array)).filter(|array| array.capacity() <= 64)
    }

    /// The approximate size in memory, in bytes, which is the same on all platforms.
    pub(super) fn bytes(&self) -> usize {
        64 + VALUE_BYTES * self.array.len() + NODE_BYTES * self.nodes.len()
    }

    /// The value of a key.
    pub(super) fn get(&self, strings: &Strings, key: Value) -> Value {
        if let Some(index) = self.array_index(key) {
            return self.array[index];
        }
        self.find(strings, key).map_or(Value::Nil, |at| self.nodes[at].value)
    }

    /// Changes the value of a key, unless the table must grow for it. Returns whether it has done so.
    pub(super) fn try_set(&mut self, strings: &Strings, key: Value, value: Value) -> bool {
        if let Some(index) = self.array_index(key) {
            self.array[index] = value;
        } else if let Some(at) = self.find(strings, key) {
            self.nodes[at].value = value;
        } else if let Some(at) = self.node_for(strings, key) {
            (self.nodes[at].key, self.nodes[at].value) = (key, value);
        } else {
            return false;
        }
        true
    }

    /// Changes the value of a key.
    pub(super) fn set(&mut self, strings: &Strings, key: Value, value: Value) {
        while !self.try_set(strings, key, value) {
            self.grow(strings, key, usize::MAX);
        }
    }

    /// All values of the array, and the keys and values of the other fields that were not removed. The
    /// garbage collector marks them.
    pub(super) fn values(&self) -> impl Iterator<Item = Value> {
        let used = self.nodes.iter().filter(|node| !node.value.is_nil());
        self.array.iter().copied().chain(used.flat_map(|node| [node.key, node.value]))
    }

    /// The keys of the fields that were removed. They stay in their nodes until these are used again.
    pub(super) fn removed_keys(&self) -> impl Iterator<Item = Value> {
        self.nodes.iter().filter(|node| node.value.is_nil()).map(|node| node.key)
    }

    /// Removes the fields and the metatable that refer to certain objects.
    pub(super) fn remove_references(&mut self, is_removed: impl Fn(Value) -> bool) {
        self.metatable.take_if(|metatable| is_removed(Value::Table(*metatable)));
        self.array.iter_mut().filter(|value| is_removed(**value)).for_each(|value| *value = Value::Nil);
        for node in self.nodes.iter_mut().filter(|node| is_removed(node.key) || is_removed(node.value)) {
            node.value = Value::Nil;
        }
        self.forget_removed_keys(is_removed);
    }

    /// Forgets the keys of removed fields if they are garbage, too. Their nodes remain in use.
    pub(super) fn forget_removed_keys(&mut self, is_garbage: impl Fn(Value) -> bool) {
        for node in self.nodes.iter_mut().filter(|node| node.value.is_nil()) {
            if is_garbage(node.key) {
                // No field can have this key.
                node.key = Value::Number(f64::NAN);
            }
        }
    }

    /// The field after this key, in the order of the memory; the first one if the key is `nil`.
    pub(super) fn next(&self, strings: &Strings, key: Value) -> Result<Option<(Value, Value)>, UnknownKey> {
        self.next_and_skipped(strings, key).map(|(field, _)| field)
    }

    /// The field after this key, and the number of unused fields before it.
    pub(super) fn next_and_skipped(
        &self,
        strings: &Strings,
        key: Value,
    ) -> Result<(Option<(Value, Value)>, usize), UnknownKey> {
        let start = match key {
            Value::Nil => 0,
            _ => match self.array_index(key) {
                Some(index) => index + 1,
                None => self.array.len() + 1 + self.find(strings, key).ok_or(UnknownKey)?,
            },
        };
        let in_array = (start..self.array.len()).find(|index| !self.array[*index].is_nil());
        if let Some(index) = in_array {
            return Ok((Some((to_number(index + 1), self.array[index])), index - start));
        }
        let first = start.saturating_sub(self.array.len());
        let rest = self.nodes.get(first..).unwrap_or_default();
        let found = rest.iter().position(|node| !node.value.is_nil());
        let skipped = self.array.len().saturating_sub(start) + found.unwrap_or(rest.len());
        Ok((found.map(|at| (rest[at].key, rest[at].value)), skipped))
    }

    /// The length (`#`): some n whose value is not `nil`, while that of n + 1 is.
    pub(super) fn length(&self, strings: &Strings) -> usize {
        let size = self.array.len();
        if size > 0 && self.array[size - 1].is_nil() {
            // There is a border in the array.
            return bisect(0, size, |index| !self.array[index - 1].is_nil());
        }
        if self.nodes.is_empty() {
            return size;
        }
        let is_used = |index: usize| !self.get(strings, to_number(index)).is_nil();
        let (mut used, mut unused) = (size, size + 1);
        while is_used(unused) {
            used = unused;
            unused *= 2;
            if unused > LENGTH_DOUBLED_MAX {
                // The keys were chosen to mislead this search. Lua then counts from 1, too.
                let counted = (1..).inspect(|_| strings.count_visited_node());
                return counted.take_while(|index| is_used(*index)).count();
            }
        }
        bisect(used, unused, is_used)
    }

    /// Prepares the array for this number of values, which a table constructor is about to add.
    pub(super) fn reserve_array(&mut self, strings: &Strings, size: usize) {
        if size > self.array.len() {
            self.resize(strings, size, self.nodes.len());
        }
    }

    /// The position in the array; `None` if the key is not stored there.
    fn array_index(&self, key: Value) -> Option<usize> {
        let Value::Number(number) = key else { return None };
        let index = to_index(number)?;
        (index <= self.array.len()).then(|| index - 1)
    }

    /// The node that has this key.
    fn find(&self, strings: &Strings, key: Value) -> Option<usize> {
        let mask = self.nodes.len().checked_sub(1)?;
        // Most keys are names, which exist only once, and are in the node where they belong.
        if let Value::String(name) = key {
            let at = strings.hash(name) as usize & mask;
            if matches!(self.nodes[at].key, Value::String(found) if found == name) {
                return Some(at);
            }
        }
        self.search(strings, key)
    }

    /// Like [`Table::find`], in a table that has nodes. Follows the linked nodes, and counts those of a long
    /// search, which the interpreter later charges as steps.
    fn search(&self, strings: &Strings, key: Value) -> Option<usize> {
        let mut at = self.main_position(strings, key);
        for visited in 0.. {
            let node = &self.nodes[at];
            if strings.is_same(node.key, key) {
                return Some(at);
            }
            if visited >= NODES_WITHOUT_COUNT {
                // A script can choose keys with equal hash values.
                strings.count_visited_node();
            }
            at = node.next? as usize;
        }
        None
    }

    /// The node where a field with this key belongs.
    fn main_position(&self, strings: &Strings, key: Value) -> usize {
        let size = self.nodes.len();
        let mask = u32::try_from(size - 1).unwrap_or(u32::MAX);
        // An odd divisor distributes numbers better.
        let by_division = |hash: u32| hash % (mask | 1);
        let at = match key {
            Value::String(id) => strings.hash(id) & mask,
            Value::Number(0.0) => 0,
            Value::Number(number) => {
                let bits = number.to_bits().to_le_bytes();
                let (low, high) = bits.split_at(4);
                let [low, high] = [low, high].map(|half| {
                    u32::from_le_bytes(half.try_into().expect("a number has two halves of four bytes"))
                });
                by_division(low.wrapping_add(high))
            }
            Value::Boolean(value) => u32::from(value) & mask,
            Value::Table(id) => by_division(id.0.wrapping_mul(64)),
            Value::Function(id) => by_division(id.0.wrapping_mul(48)),
            Value::Coroutine(id) => by_division(id.0.wrapping_mul(184)),
            Value::Nil | Value::Null | Value::Shared(_) => 0,
        };
        at as usize
    }

    /// Finds a node for a new key, and links it. `None` if no node is free.
    fn node_for(&mut self, strings: &Strings, key: Value) -> Option<usize> {
        if self.nodes.is_empty() {
            return None;
        }
        let main = self.main_position(strings, key);
        if self.nodes[main].value.is_nil() {
            return Some(main);
        }
        let free = self.take_free_node()?;
        let link = u32::try_from(free).ok();
        let others_main = self.main_position(strings, self.nodes[main].key);
        if others_main == main {
            self.nodes[free].next = self.nodes[main].next;
            self.nodes[main].next = link;
            return Some(free);
        }
        // The field in this node belongs elsewhere, so it moves to the free node.
        let mut previous = others_main;
        while let Some(next) = self.nodes[previous].next.filter(|next| *next as usize != main) {
            previous = next as usize;
        }
        self.nodes[previous].next = link;
        self.nodes[free] = std::mem::take(&mut self.nodes[main]);
        Some(main)
    }

    fn take_free_node(&mut self) -> Option<usize> {
        while self.free_before > 0 {
            self.free_before -= 1;
            if self.nodes[self.free_before].key.is_nil() {
                return Some(self.free_before);
            }
        }
        None
    }

    /// Chooses new sizes of both parts, for the present fields and the new key. Returns `false` and changes
    /// nothing if the new parts would need more than `bytes_max`.
    pub(super) fn grow(&mut self, strings: &Strings, new: Value, bytes_max: usize) -> bool {
        // How many integer keys are in (2^(i-1), 2^i].
        let (mut slices, mut total) = ([0_usize; 33], 1);
        let mut count = |key: Value| {
            if let Value::Number(number) = key
                && let Some(index) = to_index(number)
                && index <= 1 << 26
            {
                slices[(index - 1).checked_ilog2().map_or(0, |log| log as usize + 1)] += 1;
            }
        };
        for (index, _) in self.array.iter().enumerate().filter(|(_, value)| !value.is_nil()) {
            count(to_number(index + 1));
            total += 1;
        }
        for node in self.nodes.iter().filter(|node| !node.value.is_nil()) {
            count(node.key);
            total += 1;
        }
        count(new);
        let (size, in_array) = array_size(&slices);
        let (values, nodes) = (if size == self.array.len() { 0 } else { size }, total - in_array);
        let fits = VALUE_BYTES * values + NODE_BYTES * nodes.next_power_of_two() <= bytes_max;
        if fits {
            self.resize(strings, size, nodes);
        }
        fits
    }

    /// Changes the sizes of both parts, and inserts the fields again that were in a part that has changed.
    fn resize(&mut self, strings: &Strings, array: usize, nodes: usize) {
        let old_nodes = std::mem::take(&mut self.nodes);
        let removed = if array < self.array.len() { self.array.split_off(array) } else { Vec::new() };
        self.array.reserve_exact(array - self.array.len());
        self.array.resize(array, Value::Nil);
        self.array.shrink_to_fit();
        self.set_node_count(nodes);
        for (offset, value) in removed.into_iter().enumerate().filter(|(_, value)| !value.is_nil()) {
            self.set(strings, to_number(array + offset + 1), value);
        }
        for node in old_nodes.iter().rev().filter(|node| !node.value.is_nil()) {
            self.set(strings, node.key, node.value);
        }
    }

    /// Replaces all nodes by at least this number of empty ones.
    fn set_node_count(&mut self, count: usize) {
        let count = if count == 0 { 0 } else { count.next_power_of_two() };
        self.nodes = vec![Node::default(); count];
        self.free_before = count;
    }
}

/// The size of the array for integer keys with this distribution, and the number of keys in it.
fn array_size(slices: &[usize; 33]) -> (usize, usize) {
    let total: usize = slices.iter().sum();
    let (mut size, mut in_array, mut sum) = (0, 0, 0);
    for (exponent, count) in slices.iter().enumerate() {
        let candidate = 1_usize << exponent;
        if candidate / 2 >= total {
            break;
        }
        sum += count;
        if *count > 0 && sum > candidate / 2 {
            (size, in_array) = (candidate, sum);
        }
    }
    (size, in_array)
}

/// Finds n between `used` and `unused` for which `is_used` holds, but not for n + 1.
fn bisect(mut used: usize, mut unused: usize, is_used: impl Fn(usize) -> bool) -> usize {
    while unused - used > 1 {
        let middle = used.midpoint(unused);
        if is_used(middle) { used = middle } else { unused = middle }
    }
    used
}

/// An index as a key.
#[allow(clippy::cast_precision_loss, reason = "a table has less than 2^53 fields")]
pub(super) fn to_number(index: usize) -> Value {
    Value::Number(index as f64)
}

/// The number as an index, if it is a whole number that is greater than 0.
#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::cast_precision_loss,
    reason = "the result is compared"
)]
pub(super) fn to_index(number: f64) -> Option<usize> {
    let index = number as u32;
    (index > 0 && f64::from(index) == number).then_some(index as usize)
}
