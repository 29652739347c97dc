//! The credentials that sign requests, and their renewal.

use log::warn;
use parking_lot::Mutex;
use quorate_base::time::{Instant, Span};
use quorate_runtime::Clock;
use rusty_s3::Credentials;

use super::reply::Error;
use super::source::Source;

/// Credentials are renewed after half of their lifetime, within these limits in milliseconds. The upper one
/// also covers a wrong clock.
const RENEWAL_MIN: u64 = 1_000;
const RENEWAL_MAX: u64 = 1_800_000;

/// The time until the next renewal if one has failed, or if the lifetime is unknown.
const RENEWAL_DEFAULT: Span = Span::milliseconds(60_000);

/// The latest credentials of a source, for all threads.
pub(super) struct CredentialCache {
    source: Source,
    clock: Clock,
    latest: Mutex<Option<Cached>>,
}

struct Cached {
    credentials: Credentials,
    renew_at: Instant,
}

impl CredentialCache {
    pub(super) fn new(source: Source) -> CredentialCache {
        CredentialCache { source, clock: Clock::start(), latest: Mutex::new(None) }
    }

    /// The credentials for the next request. If the source fails, the old ones are used until S3 refuses
    /// them.
    pub(super) fn get(&self) -> Result<Credentials, Error> {
        let mut latest = self.latest.lock();
        let Some(cached) = &mut *latest else { return Ok(latest.insert(self.fetch()?).credentials.clone()) };
        if self.clock.now() >= cached.renew_at {
            match self.fetch() {
                Ok(new) => *cached = new,
                Err(error) => {
                    warn!("{error}; continuing with the old ones");
                    cached.renew_at = self.clock.now() + RENEWAL_DEFAULT;
                }
            }
        }
        Ok(cached.credentials.clone())
    }

    /// Asks the source at once, because S3 has refused a request.
    pub(super) fn renew(&self) -> Result<Credentials, Error> {
        let new = self.fetch()?;
        Ok(self.latest.lock().insert(new).credentials.clone())
    }

    fn fetch(&self) -> Result<Cached, Error> {
        let (grant, now) = (self.source.fetch()?, self.clock.present());
        let wait = grant.expires_at.map_or(RENEWAL_DEFAULT, |end| {
            Span::milliseconds((end.0.saturating_sub(now.wall.0) / 2).clamp(RENEWAL_MIN, RENEWAL_MAX))
        });
        Ok(Cached { credentials: grant.credentials, renew_at: now.monotonic + wait })
    }
}

impl std::fmt::Debug for CredentialCache {
    /// Omits the secrets.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("CredentialCache").finish_non_exhaustive()
    }
}
