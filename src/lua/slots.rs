//! Lists of objects of one type, from which garbage is removed.

/// The size that is counted for a string without its bytes, and for other small objects.
pub(super) const OBJECT_BYTES: usize = 48;

/// A list of objects with stable positions.
#[derive(Debug)]
pub(super) struct Slots<T> {
    pub(super) items: Vec<T>,
    pub(super) is_marked: Vec<bool>,
    free: Vec<u32>,
    /// The number of permanent objects, which are the first ones.
    permanent: usize,
}

impl<T> Default for Slots<T> {
    fn default() -> Slots<T> {
        Slots { items: Vec::new(), is_marked: Vec::new(), free: Vec::new(), permanent: 0 }
    }
}

impl<T: Default> Slots<T> {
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
        &mut self.items[at as usize]
    }

    /// The objects that are not permanent.
    pub(super) fn temporary_mut(&mut self) -> &mut [T] {
        &mut self.items[self.permanent..]
    }

    /// Whether [`Slots::clear`] removes this object.
    pub(super) fn is_temporary(&self, at: u32) -> bool {
        at as usize >= self.permanent
    }

    /// The present objects become permanent.
    pub(super) fn make_permanent(&mut self) {
        self.permanent = self.items.len();
    }

    /// Removes all objects that are not permanent.
    pub(super) fn clear(&mut self) {
        self.items.truncate(self.permanent);
        self.free.clear();
        self.is_marked = Vec::new();
        if self.items.capacity() > 4096 + 2 * self.permanent {
            self.items.shrink_to_fit();
        }
    }

    /// Marks an object. Returns whether its references must be followed.
    pub(super) fn mark(&mut self, at: u32) -> bool {
        let at = at as usize;
        at >= self.permanent && !std::mem::replace(&mut self.is_marked[at], true)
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

    /// Removes the objects that are not marked. Returns the size of the others.
    pub(super) fn sweep(&mut self, bytes: impl Fn(&T) -> usize) -> usize {
        let mut live = 0;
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
