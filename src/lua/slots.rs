//! Lists of objects of one type, from which garbage is removed.

use std::collections::BTreeMap;
use std::ops::Range;

use super::chunks::Chunks;

/// The size that is counted for a string without its bytes, and for other small objects.
pub(super) const OBJECT_BYTES: usize = 48;

/// A list of objects with stable positions.
#[derive(Debug)]
pub(super) struct Slots<T> {
    pub(super) items: Chunks<T>,
    pub(super) is_marked: Vec<bool>,
    free: Vec<u32>,
    /// The number of permanent objects, which are the first ones.
    permanent: usize,
    /// The permanent objects that a script may change until it ends.
    restorable: Range<usize>,
    /// Those of them that the present script has changed, as they were before.
    originals: BTreeMap<u32, T>,
}

impl<T> Default for Slots<T> {
    fn default() -> Slots<T> {
        Slots {
            items: Chunks::default(),
            is_marked: Vec::new(),
            free: Vec::new(),
            permanent: 0,
            restorable: 0..0,
            originals: BTreeMap::new(),
        }
    }
}

impl<T: Clone + Default> Slots<T> {
    pub(super) fn add(&mut self, item: T) -> u32 {
        if let Some(at) = self.free.pop() {
            self.items[at as usize] = item;
            return at;
        }
        self.items.push(item);
        u32::try_from(self.items.len() - 1).expect("the memory limit is lower")
    }

    pub(super) fn get(&self, at: u32) -> &T {
        &self.items[at as usize]
    }

    pub(super) fn get_mut(&mut self, at: u32) -> &mut T {
        if self.restorable.contains(&(at as usize)) {
            self.save_original(at);
        }
        &mut self.items[at as usize]
    }

    #[cold]
    fn save_original(&mut self, at: u32) {
        self.originals.entry(at).or_insert_with(|| self.items[at as usize].clone());
    }

    /// The permanent objects that the present script has changed, as they were before.
    pub(super) fn originals(&self) -> impl Iterator<Item = (u32, &T)> {
        self.originals.iter().map(|(at, item)| (*at, item))
    }

    /// The objects that are not permanent.
    pub(super) fn temporary_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.items.iter_mut().skip(self.permanent)
    }

    /// The number of positions whose objects were removed as garbage.
    pub(super) fn vacant(&self) -> usize {
        self.free.len()
    }

    /// Whether [`Slots::clear`] removes this object.
    pub(super) fn is_temporary(&self, at: u32) -> bool {
        at as usize >= self.permanent
    }

    /// The present objects become permanent.
    pub(super) fn make_permanent(&mut self) {
        self.permanent = self.items.len();
        self.free.clear();
    }

    /// Like [`Slots::make_permanent`], but scripts may change the new permanent objects.
    pub(super) fn make_restorable(&mut self) {
        self.restorable = self.permanent..self.items.len();
        self.make_permanent();
    }

    /// Removes all objects that are not permanent, and undoes the changes of the others.
    pub(super) fn clear(&mut self) {
        while let Some((at, original)) = self.originals.pop_first() {
            self.items[at as usize] = original;
        }
        self.items.truncate(self.permanent);
        (self.free, self.is_marked) = (Vec::new(), Vec::new());
    }

    /// Marks an object. Returns whether its references must be followed.
    pub(super) fn mark(&mut self, at: u32) -> bool {
        (self.is_temporary(at) || self.originals.contains_key(&at))
            && !std::mem::replace(&mut self.is_marked[at as usize], true)
    }

    /// Whether `sweep` will remove this object. Only valid after all reachable objects were marked.
    pub(super) fn is_garbage(&self, at: u32) -> bool {
        self.is_temporary(at) && !self.is_marked[at as usize]
    }

    pub(super) fn begin_marking(&mut self) {
        self.is_marked.clear();
        self.is_marked.resize(self.items.len(), false);
    }

    /// Empties the objects that are not marked, but does not use their positions again.
    pub(super) fn erase_garbage(&mut self) {
        let temporary = self.items.iter_mut().zip(&self.is_marked).skip(self.permanent);
        temporary.filter(|(_, is_marked)| !**is_marked).for_each(|(item, _)| *item = T::default());
    }

    /// Removes the objects that are not marked. Returns the size of the others, and of the permanent objects
    /// that were changed.
    pub(super) fn sweep(&mut self, bytes: impl Fn(&T) -> usize) -> usize {
        let mut live = self.originals.keys().map(|at| bytes(self.get(*at))).sum();
        self.free.clear();
        // Low positions are used first again.
        for at in (self.permanent..self.items.len()).rev() {
            if self.is_marked[at] {
                live += bytes(&self.items[at]);
            } else {
                self.items[at] = T::default();
                self.free.push(u32::try_from(at).expect("positions fit in 32 bits"));
            }
        }
        live
    }
}
