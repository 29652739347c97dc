//! Hash maps for ids that this process assigns itself.
//!
//! Most ids are consecutive numbers, and no client can choose them. So one multiplication distributes them
//! well enough, and a lookup takes less than half as long as in a tree. The order of iteration depends only
//! on the operations before it, never on a random seed.

#![allow(clippy::disallowed_types, reason = "no result depends on the order in these tables")]

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

/// A hash map whose keys are numbers that this process assigns itself.
pub type IdMap<K, V> = HashMap<K, V, BuildHasherDefault<IdHasher>>;

/// Multiplies a number by 2^64 divided by the golden ratio (Fibonacci hashing). `HashMap` uses the high and
/// the low bits of a hash, and both differ for consecutive ids.
#[derive(Clone, Copy, Default, Debug)]
pub struct IdHasher(u64);

impl Hasher for IdHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, _: &[u8]) {
        unreachable!("ids are numbers");
    }

    fn write_u64(&mut self, id: u64) {
        self.0 = id.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    }

    fn write_usize(&mut self, id: usize) {
        self.write_u64(id as u64);
    }
}
