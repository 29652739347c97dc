//! Decodes lists and strings from untrusted input with limited memory.
//!
//! A few bytes can request a lot of memory or stack: through the length of a string, through list elements
//! that are larger in memory than in the input, or through nested lists. These functions allocate memory only
//! as data arrives, and limit the total size and the depth. Use them as `#[serde(deserialize_with =
//! "crate::bounded::list")]`, and `text` likewise.
//!
//! Serde cannot pass context to nested values, so the counters are thread-local.

use std::cell::Cell;
use std::fmt;
use std::marker::PhantomData;

use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Visitor};

use crate::limits::{DECODE_BYTES_MAX, LIST_DEPTH_MAX};

/// Maximum capacity of a list before its elements are decoded, in bytes.
const INITIAL_CAPACITY_BYTES: usize = 4 << 10;

thread_local! {
    /// Memory used by the list elements of the value that is being decoded, in bytes. Data that the elements
    /// point to, such as strings, is not included.
    static CLAIMED: Cell<usize> = const { Cell::new(0) };

    /// The number of nested lists that are being decoded.
    static DEPTH: Cell<usize> = const { Cell::new(0) };
}

/// Resets the memory counted by [`claim`]. Must be called before each value is decoded.
pub fn begin_value() {
    CLAIMED.set(0);
}

/// Adds the memory for a list element to that of the current value. Returns `false` if the value now exceeds
/// the limit.
pub fn claim(bytes: usize) -> bool {
    let claimed = CLAIMED.get() + bytes;
    CLAIMED.set(claimed);
    claimed <= DECODE_BYTES_MAX
}

/// Decodes a list.
pub fn list<'de, D, T>(deserializer: D) -> Result<Vec<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    let Some(_level) = Level::enter() else { return Err(D::Error::custom("lists are nested too deeply")) };
    deserializer.deserialize_seq(List(PhantomData))
}

struct List<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for List<T> {
    type Value = Vec<T>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Vec<T>, A::Error> {
        // The announced length is not trustworthy, so only allocate a small part in advance.
        let announced = elements.size_hint().unwrap_or(0);
        let mut list = Vec::with_capacity(announced.min(INITIAL_CAPACITY_BYTES / size_of::<T>().max(1)));
        while let Some(element) = elements.next_element()? {
            if !claim(size_of::<T>()) {
                return Err(A::Error::custom("the lists of a value are too large"));
            }
            list.push(element);
        }
        Ok(list)
    }
}

/// Counts a nested list while it exists.
struct Level;

impl Level {
    /// Counts one more level. `None`: the limit is reached.
    fn enter() -> Option<Level> {
        let depth = DEPTH.get();
        if depth == LIST_DEPTH_MAX {
            return None;
        }
        DEPTH.set(depth + 1);
        Some(Level)
    }
}

impl Drop for Level {
    fn drop(&mut self) {
        DEPTH.set(DEPTH.get() - 1);
    }
}

/// Decodes a string. Copies it only after the whole string was found in the input, so that a wrong length
/// allocates no memory.
pub fn text<'de, D: Deserializer<'de>, T: From<&'de str>>(deserializer: D) -> Result<T, D::Error> {
    <&str>::deserialize(deserializer).map(T::from)
}
