//! Lets a shard use the code of a single cluster that waits for something, such as its repairs.
//!
//! That code calls [`World::step`], and the other shards must go on meanwhile. So the set lends the world
//! out, and is kept in it for that time.

use std::any::Any;
use std::mem::{replace, swap};

use quorate_base::time::Instant;

use super::set::ShardSet;
use crate::environment::world::{Lender, World};
use crate::oracle::Violation;
use crate::reports::trace::Trace;
use crate::runs::options::RunOptions;

/// The set of a world that is lent out. It has an unused world in that place.
struct OtherShards {
    set: ShardSet,
    at: usize,
}

impl Lender for OtherShards {
    fn step(mut self: Box<Self>, world: &mut World, end: Instant) -> Result<bool, Violation> {
        swap(world, &mut self.set.worlds[self.at]);
        let outcome = self.set.step(end);
        swap(world, &mut self.set.worlds[self.at]);
        world.lender = Some(self);
        outcome
    }
}

impl ShardSet {
    /// Calls `wait` with a world whose steps are those of the whole set.
    pub(super) fn lend<T>(
        &mut self,
        at: usize,
        wait: impl FnOnce(&mut World) -> Result<T, Violation>,
    ) -> Result<T, Violation> {
        let plain = RunOptions { nodes: Some(1), faults: Some(Vec::new()), ..RunOptions::default() };
        let mut world = replace(&mut self.worlds[at], World::adjusted(&plain, Trace::new(None), |_| {}));
        world.lender =
            Some(Box::new(OtherShards { set: replace(self, ShardSet::without_worlds(&plain)), at }));
        let outcome = wait(&mut world);
        let lender: Box<dyn Any> = world.lender.take().expect("each step puts it back");
        *self = lender.downcast::<OtherShards>().expect("it was created above").set;
        self.worlds[at] = world;
        self.blame(at, outcome)
    }
}
