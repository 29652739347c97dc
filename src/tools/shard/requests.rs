//! Requests that are repeated during elections and after lost connections.

use std::thread;
use std::time::{Duration, Instant};

use quorate_client::{RequestError, ShardClient};
use quorate_console::{EXIT_FAILED, Failure};
use quorate_store::shards::Shard;
use quorate_wire::resp::errors::ErrorKind;

/// The interval between two attempts, and between two checks whether a change is complete.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A new cluster activates the latest cluster version a moment after its first election.
const ACTIVATION_TIME_MAX: Duration = Duration::from_secs(5);

pub(super) fn failed(message: impl Into<String>) -> Failure {
    Failure { code: EXIT_FAILED, message: message.into() }
}

/// `who` names the cluster or shard that has not executed a request.
pub(super) fn failure_of(who: &str, error: &RequestError) -> Failure {
    match error {
        RequestError::Connection(text) => Failure::io(format!("{who}: {text}")),
        RequestError::Reply(text) => failed(format!("{who}: {text}")),
    }
}

/// Repeats an attempt after temporary errors, until the timeout.
pub(super) fn repeat<T>(
    timeout: Duration,
    mut attempt: impl FnMut() -> Result<T, RequestError>,
) -> Result<T, RequestError> {
    let start = Instant::now();
    loop {
        let error = match attempt() {
            Ok(result) => return Ok(result),
            Err(error) => error,
        };
        let is_early = ErrorKind::NeedsUpgrade.matches(error.to_string().as_bytes());
        let limit = if is_early { timeout.min(ACTIVATION_TIME_MAX) } else { timeout };
        if !(is_early || error.is_temporary()) || start.elapsed() >= limit {
            return Err(error);
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// The state of a cluster that the user has named. A wrong address is reported at once.
pub(super) fn first_state(
    client: &mut ShardClient,
    timeout: Duration,
) -> Result<Option<Shard>, RequestError> {
    match client.state() {
        Err(RequestError::Reply(_)) => repeat(timeout, || client.state()),
        result => result,
    }
}

/// Sends a command until it has succeeded, or until `is_done` finds its effect in the state of the shard: an
/// attempt without a reply may have been executed.
pub(super) fn change<W: AsRef<[u8]>>(
    client: &mut ShardClient,
    words: &[W],
    timeout: Duration,
    is_done: impl Fn(Option<&Shard>) -> bool,
) -> Result<(), RequestError> {
    repeat(timeout, || {
        if is_done(client.state()?.as_ref()) {
            return Ok(());
        }
        match client.request(words) {
            Err(error) if error.is_temporary() || !is_done(client.state()?.as_ref()) => Err(error),
            _ => Ok(()),
        }
    })
}
