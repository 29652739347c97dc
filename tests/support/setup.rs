//! Spreads the tests over the ways in which users run quorate.
//!
//! The name of a test selects one of four setups, so a failure can be repeated. `TEST_SETUP=1`, 2 and 3 give
//! every test the three others.

use std::{env, thread};

use xxhash_rust::xxh3::xxh3_64;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Setup {
    /// Machines with four cores have them by default.
    pub(crate) has_io_threads: bool,
    /// Whether node 1, which most tests use, is a follower. In a new cluster it would be the leader.
    pub(crate) uses_follower: bool,
}

impl Setup {
    pub(crate) fn of_this_test() -> Setup {
        let shift = env::var("TEST_SETUP").map_or(0, |text| text.parse().expect("TEST_SETUP is a number"));

        // The test harness names each thread after its test. A test keeps its setup when it is moved.
        let thread = thread::current();
        let name = thread.name().and_then(|path| path.rsplit("::").next()).unwrap_or_default();
        let bits = xxh3_64(name.as_bytes()) ^ shift;
        Setup { has_io_threads: bits & 1 != 0, uses_follower: bits & 2 != 0 }
    }
}
