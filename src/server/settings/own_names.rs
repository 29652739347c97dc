//! Waits until the host names of a node with `auto-membership` can be looked up.
//!
//! Such a node is often created together with its name, which a DNS cache may have just seen missing. If the
//! node ended instead, tools such as Helm would give up the installation.

use std::thread;
use std::time::{Duration, Instant};

use quorate_console::{EXIT_IO, Failure};

use super::Settings;
use super::sources::Given;

/// CoreDNS in Kubernetes caches a missing name for 30 s.
const WAIT_MAX: Duration = Duration::from_secs(45);

const PAUSE: Duration = Duration::from_secs(1);

/// Parses the settings. The only I/O error of that is a failed lookup.
pub(super) fn await_lookup(given: &Given) -> Result<Settings, Failure> {
    let may_wait = given.is_on("auto-membership");
    let (began, mut is_reported) = (Instant::now(), false);
    loop {
        match Settings::parse(given) {
            Err(failure) if may_wait && i32::from(failure.code) == EXIT_IO && began.elapsed() < WAIT_MAX => {
                // The log needs the settings, so it has not started yet.
                if !std::mem::replace(&mut is_reported, true) {
                    eprintln!("quorate: {}; trying again for {} s", failure.message, WAIT_MAX.as_secs());
                }
                thread::sleep(PAUSE);
            }
            result => return result,
        }
    }
}
