//! The digest of the first values of a list, in logarithmic time.
//!
//! A change in the middle of a list moves all later values, so the new digest of the list depends on that of
//! the values before the change. Each node remembers its digest from the first time that it is needed.

use std::sync::atomic::{AtomicU64, Ordering};

use super::{Child, Node, Tree};
use crate::object::list::{digest, power};
use crate::object::list_value::decode;

/// The digest that a list with the values of a node would have; 0 if it is unknown. It is atomic, because
/// copies of a tree on other threads share the node.
#[derive(Debug, Default)]
pub(super) struct CachedDigest(AtomicU64);

impl Clone for CachedDigest {
    fn clone(&self) -> CachedDigest {
        CachedDigest(AtomicU64::new(self.0.load(Ordering::Relaxed)))
    }
}

impl Tree {
    /// The digest of a list with the first `count` values.
    pub(in crate::object) fn digest_of_first(&self, count: usize) -> u64 {
        self.root.digest_of_first(count)
    }
}

impl Node {
    fn digest_of_first(&self, count: usize) -> u64 {
        let children = match self {
            Node::Leaf(packed) => {
                quorate_base::work::count_step();
                return digest(packed.elements().take(count).map(|element| decode(element.value)));
            }
            Node::Branch(children) => children,
        };
        let (mut sum, mut before) = (0u64, 0);
        for child in children.iter() {
            if before >= count {
                break;
            }
            let wanted = count - before;
            let part = if wanted < child.len { child.node.digest_of_first(wanted) } else { child.digest() };
            sum = sum.wrapping_add(part.wrapping_mul(power(before)));
            before += child.len;
        }
        sum
    }
}

impl Child {
    fn digest(&self) -> u64 {
        let mut digest = self.digest.0.load(Ordering::Relaxed);
        if digest == 0 {
            digest = self.node.digest_of_first(self.len);
            self.digest.0.store(digest, Ordering::Relaxed);
        }
        digest
    }
}
