//! Stops a leader in a chosen step of a move of slots, so that a test can kill a node at that moment.
//!
//! This works only in builds with debug assertions, if the variable `TEST_STEPS` names a folder. When a
//! leader has executed a step whose name a file there has, it renames the file to `reached`, and waits until
//! that is deleted. It has then neither replied nor taken the next step.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs, thread};

use quorate_node::Group;
use quorate_store::shards::Shard;

/// The folder, and the state of the shard after the last turn.
pub(super) struct TestSteps(PathBuf, Option<Arc<Shard>>);

impl TestSteps {
    pub(super) fn from_environment() -> Option<TestSteps> {
        env::var_os("TEST_STEPS")
            .filter(|_| cfg!(debug_assertions))
            .map(|folder| TestSteps(folder.into(), None))
    }

    /// Called after entries were executed.
    pub(super) fn check(&mut self, group: &Group) {
        let TestSteps(folder, last) = self;
        let before = std::mem::replace(last, group.store().shard().cloned());
        let Some((before, after)) = before.zip(last.as_ref()).filter(|_| group.leads()) else { return };
        let reached = folder.join("reached");
        if step_between(&before, after).is_some_and(|step| fs::rename(folder.join(step), &reached).is_ok()) {
            while reached.exists() {
                thread::sleep(Duration::from_millis(1));
            }
        }
    }
}

fn step_between(before: &Shard, after: &Shard) -> Option<&'static str> {
    let parts = |shard: &Shard| shard.arrival.as_ref().map(|arrival| arrival.parts);
    let (slots_before, slots) = (before.slots().len(), after.slots().len());
    let steps = [
        ("depart", before.departure.is_none() && after.departure.is_some()),
        ("begin", parts(before).is_none() && parts(after).is_some()),
        ("store", parts(before) < parts(after)),
        ("seal", before.sealed().is_none() && after.sealed().is_some()),
        ("adopt", slots > slots_before),
        ("release", slots < slots_before),
    ];
    steps.into_iter().find_map(|(name, has_happened)| has_happened.then_some(name))
}
