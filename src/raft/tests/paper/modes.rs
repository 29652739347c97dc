//! Runs a test in each mode. A test that does not use this cannot create a node.

use std::cell::Cell;
use std::panic;

pub(crate) use super::mode::Mode;

thread_local! {
    static CURRENT: Cell<Option<Mode>> = const { Cell::new(None) };
}

pub(crate) fn in_each_mode(test: fn()) {
    let fails = |mode: &Mode| {
        CURRENT.set(Some(*mode));
        panic::catch_unwind(test).is_err()
    };
    let failed: Vec<Mode> = Mode::ALL.into_iter().filter(fails).collect();
    CURRENT.set(None);
    assert!(failed.is_empty(), "the test has failed in these modes: {failed:?}");
}

pub(crate) fn mode() -> Mode {
    CURRENT.get().expect("the test is inside `in_each_mode`")
}
