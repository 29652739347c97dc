//! Counts how many parts of large values commands change or free. The simulator derives from it how long they
//! take. Also counts what searches visit, so that tests can check how their cost grows.

use std::cell::Cell;

thread_local! {
    static STEPS: Cell<u64> = const { Cell::new(0) };
    static VISITS: Cell<u64> = const { Cell::new(0) };
    static REMOVES_ONE_BY_ONE: Cell<bool> = const { Cell::new(false) };
}

/// Counts one step: a leaf or an inner node of a tree was changed or freed.
pub fn count_step() {
    STEPS.set(STEPS.get() + 1);
}

/// The steps on this thread since the last call.
pub fn take_steps() -> u64 {
    STEPS.take()
}

/// Counts one visit: a search has looked at a key, a change or a watch.
pub fn count_visit() {
    VISITS.set(VISITS.get() + 1);
}

/// The visits on this thread since the last call.
pub fn take_visits() -> u64 {
    VISITS.take()
}

/// Injects a bug on this thread, or ends it: many elements are removed one by one, and not at once.
pub fn set_removes_one_by_one(is_injected: bool) {
    REMOVES_ONE_BY_ONE.set(is_injected);
}

/// Whether trees must remove many elements one by one, because the simulator has injected that bug.
pub fn removes_one_by_one() -> bool {
    REMOVES_ONE_BY_ONE.get()
}
