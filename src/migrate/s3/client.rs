//! Sends requests to a bucket, and repeats them after temporary errors.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{io, thread};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use jiff::Timestamp;
use log::warn;
use md5::{Digest, Md5};
use quorate_base::time::{Instant, Span};
use quorate_console::{Failure, show_progress};
use quorate_runtime::Clock;
use rusty_s3::{Bucket, Credentials, Method};
use ureq::http::{self, Response};
use ureq::{Agent, Body};

use super::credentials::CredentialCache;
use super::reply::{self, Error};
use super::settings::{self, Route, Variables};
use super::source::Source;

/// How long a request is repeated. A server that has never replied gets less time: its address is probably
/// wrong.
const RETRY_TIME_MAX: Span = Span::milliseconds(40_000);
const FIRST_RETRY_TIME_MAX: Span = Span::milliseconds(2_000);

/// The pause before the next attempt. It doubles each time.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// How long a signature is valid, in seconds.
const SIGNATURE_SECONDS: u64 = 900;

/// A larger body is sent only when the server has accepted the request. Otherwise a refusal would look like
/// a broken connection.
const UNANNOUNCED_BYTES_MAX: usize = 256 << 10;

/// The longest reply in XML. A list of 1,000 objects with the longest names has about 6 MB.
const REPLY_BYTES_MAX: u64 = 16 << 20;

/// A bucket, and the connections to its server.
#[derive(Debug)]
pub(super) struct Client {
    agent: Agent,
    pub(super) bucket: Bucket,
    credentials: CredentialCache,
    has_replied: AtomicBool,
    /// The first read that has failed for another reason than a missing object. All later ones fail, too.
    failed_read: OnceLock<String>,
}

/// A request for an object, or with an empty key for the bucket.
#[derive(Clone, Copy)]
pub(super) struct Request<'a> {
    pub(super) method: Method,
    pub(super) key: &'a str,
    pub(super) query: &'a [(&'a str, &'a str)],
    pub(super) body: &'a [u8],
    /// For `GET`: the first byte.
    pub(super) offset: u64,
}

impl<'a> Request<'a> {
    pub(super) fn new(method: Method, key: &'a str) -> Request<'a> {
        Request { method, key, query: &[], body: &[], offset: 0 }
    }
}

impl From<ureq::Error> for Error {
    fn from(error: ureq::Error) -> Error {
        let text = error.to_string();
        match error {
            _ if text.contains("UnknownIssuer") => Error::Lasting(io::Error::other(
                "the certificate of the server is not trusted; name the file of its CA in AWS_CA_BUNDLE",
            )),
            // An error of TLS.
            ureq::Error::Io(error) if error.kind() == io::ErrorKind::InvalidData => Error::Lasting(error),
            ureq::Error::Io(error) => Error::Temporary(error.to_string()),
            // Their texts contain the signature.
            ureq::Error::BadUri(_) | ureq::Error::Http(_) => {
                Error::Lasting(io::Error::other("the address is not valid"))
            }
            _ => Error::Temporary(text),
        }
    }
}

impl Client {
    pub(super) fn new(bucket: &str, variables: Variables<'_>) -> Result<Client, Failure> {
        let credentials = CredentialCache::new(Source::new(variables)?);
        let bucket = settings::bucket(bucket, variables)?;
        let agent = settings::agent(bucket.base_url().scheme() == "https", Route::ThroughProxy, variables)?;
        Ok(Client { agent, bucket, credentials, has_replied: false.into(), failed_read: OnceLock::new() })
    }

    /// Sends a request, and once more if it is refused and there are newer credentials. Returns the response
    /// if it reports success.
    pub(super) fn attempt(&self, request: Request<'_>) -> Result<Response<Body>, Error> {
        let credentials = self.credentials.get()?;
        let mut response = self.send(request, &credentials)?;
        // AWS has the status 400 for an expired token.
        if matches!(response.status().as_u16(), 400 | 401 | 403) {
            let renewed = self.credentials.renew()?;
            if renewed != credentials {
                response = self.send(request, &renewed)?;
            }
        }
        if response.status().is_success() { Ok(response) } else { Err(self.refusal(response)) }
    }

    fn send(&self, request: Request<'_>, credentials: &Credentials) -> Result<Response<Body>, Error> {
        let Request { method, key, query, body, offset } = request;
        let has_body = matches!(method, Method::Put | Method::Post);
        // The server refuses an upload that was changed on its way.
        let checksum = (method == Method::Put).then(|| BASE64_STANDARD.encode(Md5::digest(body)));
        let signed_headers = checksum.iter().map(|checksum| ("content-md5", checksum.as_str()));
        let mut query = query.to_vec();
        query.sort_unstable();
        let url = rusty_s3::signing::sign(
            &Timestamp::now(),
            method,
            self.bucket.object_url(key),
            credentials.key(),
            credentials.secret(),
            credentials.token(),
            self.bucket.region(),
            SIGNATURE_SECONDS,
            query.into_iter(),
            signed_headers.clone(),
        );
        let range = (offset > 0).then(|| format!("bytes={offset}-"));
        let headers = signed_headers
            .chain(range.as_deref().map(|range| ("range", range)))
            .chain((body.len() > UNANNOUNCED_BYTES_MAX).then_some(("expect", "100-continue")));
        let head = http::Request::builder().method(method.to_str()).uri(url.as_str());
        let head = headers.fold(head, |head, (name, value)| head.header(name, value));
        let response = match has_body {
            true => self.agent.run(head.body(body).map_err(ureq::Error::from)?),
            false => self.agent.run(head.body(()).map_err(ureq::Error::from)?),
        }?;
        self.has_replied.store(true, Ordering::Relaxed);
        Ok(response)
    }

    /// The error in a response.
    fn refusal(&self, response: Response<Body>) -> Error {
        let status = response.status();
        let region = header(&response, "x-amz-bucket-region").filter(|it| it != self.bucket.region());
        reply::refusal(status, region.as_deref(), &text(response).unwrap_or_default())
    }

    /// Repeats an attempt for some time, while its errors are temporary.
    pub(super) fn repeat<T>(&self, mut attempt: impl FnMut() -> Result<T, Error>) -> io::Result<T> {
        let (clock, mut pause) = (Clock::start(), PAUSE_MIN);
        loop {
            let text = match attempt() {
                Ok(result) => return Ok(result),
                Err(Error::Lasting(error)) => return Err(error),
                Err(Error::Temporary(text)) => text,
            };
            let text = format!("{}: {text}", self.bucket.base_url().origin().ascii_serialization());
            let has_replied = self.has_replied.load(Ordering::Relaxed);
            if clock.now() >= Instant(0) + if has_replied { RETRY_TIME_MAX } else { FIRST_RETRY_TIME_MAX } {
                return Err(io::Error::other(text));
            }
            if pause == PAUSE_MIN {
                warn!("{text}; trying again");
                show_progress("the S3 server has failed; trying again");
            }
            thread::sleep(pause);
            pause = (2 * pause).min(PAUSE_MAX);
        }
    }

    /// Sends a request whose reply is in XML, and passes the reply to `read`.
    pub(super) fn ask<T>(
        &self,
        request: Request<'_>,
        read: impl Fn(&str) -> Result<T, Error>,
    ) -> io::Result<T> {
        self.repeat(|| read(&text(self.attempt(request)?)?))
    }

    /// Stores an object or a part of one, and returns the tag that the server has given it.
    pub(super) fn put(&self, request: Request<'_>) -> io::Result<String> {
        let response = self.repeat(|| self.attempt(request))?;
        // Another web server may accept the request, and store nothing.
        let is_missing = || io::Error::other("the server has sent no ETag; check AWS_ENDPOINT_URL");
        header(&response, "etag").ok_or_else(is_missing)
    }

    /// Fails if a read has failed; see [`Client::remember`].
    pub(super) fn check_reads(&self) -> io::Result<()> {
        self.failed_read.get().map_or(Ok(()), |text| Err(io::Error::other(text.clone())))
    }

    /// Makes all later reads fail with this error, unless it only says that an object does not exist.
    pub(super) fn remember(&self, error: &io::Error) {
        if error.kind() != io::ErrorKind::NotFound {
            self.failed_read.get_or_init(|| error.to_string());
        }
    }
}

pub(super) fn header(response: &Response<Body>, name: &str) -> Option<String> {
    Some(response.headers().get(name)?.to_str().ok()?.to_owned())
}

pub(super) fn text(response: Response<Body>) -> Result<String, ureq::Error> {
    let bytes = response.into_body().into_with_config().limit(REPLY_BYTES_MAX).read_to_vec()?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
