//! The memory for the buckets of a table, in chunks. A single vector would copy all of them when it grows:
//! 128 MiB at ten million keys, while all clients wait.

use std::mem;
use std::ops::{Index, IndexMut};

use super::bucket::Bucket;

/// The number of buckets in a chunk of 32 KiB.
const CHUNK: usize = 256;

/// Buckets by position. All chunks but the last one are full, and none is empty.
#[derive(Clone, Debug)]
pub(crate) struct Buckets(Vec<Vec<Bucket>>);

/// One bucket for all hashes. The first chunk grows with its buckets, because many databases have only a few.
impl Default for Buckets {
    fn default() -> Buckets {
        Buckets(vec![vec![Bucket::default()]])
    }
}

impl Buckets {
    pub(crate) fn len(&self) -> usize {
        self.0.split_last().map_or(0, |(last, full)| full.len() * CHUNK + last.len())
    }

    pub(crate) fn push(&mut self, bucket: Bucket) {
        let chunk = self.len() / CHUNK;
        self.0.resize_with(chunk + 1, || Vec::with_capacity(CHUNK));
        self.0[chunk].push(bucket);
    }

    pub(crate) fn pop(&mut self) -> Option<Bucket> {
        let last = self.0.last_mut()?.pop();
        self.0.pop_if(|chunk| chunk.is_empty());
        last
    }

    /// Removes a bucket. The last one takes its position.
    pub(crate) fn swap_remove(&mut self, at: usize) -> Bucket {
        let last = self.pop().expect("there is a bucket at this position");
        if at == self.len() { last } else { mem::replace(&mut self[at], last) }
    }
}

impl Index<usize> for Buckets {
    type Output = Bucket;

    #[inline]
    fn index(&self, at: usize) -> &Bucket {
        &self.0[at / CHUNK][at % CHUNK]
    }
}

impl IndexMut<usize> for Buckets {
    #[inline]
    fn index_mut(&mut self, at: usize) -> &mut Bucket {
        &mut self.0[at / CHUNK][at % CHUNK]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_not_copied_and_their_memory_is_returned() {
        let mut buckets = Buckets::default();
        (0..CHUNK).for_each(|_| buckets.push(Bucket::default()));
        let addresses = |buckets: &Buckets| [0, CHUNK].map(|at| std::ptr::from_ref(&buckets[at]));
        let before = addresses(&buckets);
        (0..9 * CHUNK).for_each(|_| buckets.push(Bucket::default()));
        assert_eq!((addresses(&buckets), buckets.len()), (before, 10 * CHUNK + 1));
        (0..10 * CHUNK).for_each(|_| drop(buckets.swap_remove(0)));
        assert_eq!(buckets.0.iter().map(Vec::capacity).sum::<usize>(), CHUNK);
    }
}
