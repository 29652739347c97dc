//! What the replies of a server mean. This module has no I/O.

use std::{fmt, io};

use jiff::Timestamp;
use quorate_base::escape::is_printable;
use quorate_base::time::WallClock;
use roxmltree::Node;
use rusty_s3::Credentials;
use ureq::http::StatusCode;

use super::xml::{self, child};

/// How much of the server's text an error shows.
const MESSAGE_CHARACTERS_MAX: usize = 300;

/// Why an attempt has failed.
#[derive(Debug)]
pub enum Error {
    /// Another attempt may succeed.
    Temporary(String),
    /// The request is not repeated.
    Lasting(io::Error),
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Temporary(text) => text.fmt(formatter),
            Error::Lasting(error) => error.fmt(formatter),
        }
    }
}

/// Credentials, and their end if it is known.
#[derive(Clone)]
pub(super) struct Grant {
    pub(super) credentials: Credentials,
    pub(super) expires_at: Option<WallClock>,
}

impl Grant {
    pub(super) fn new(key: &str, secret: &str, token: Option<&str>) -> Grant {
        let credentials = match token {
            Some(token) => Credentials::new_with_token(key, secret, token),
            None => Credentials::new(key, secret),
        };
        Grant { credentials, expires_at: None }
    }

    fn of_fields<'a>(field: impl Fn(&str) -> Option<&'a str>) -> Option<Grant> {
        let field = |name| field(name).map(str::trim).filter(|value| !value.is_empty());
        let token = field("SessionToken").or_else(|| field("Token"));
        let end = field("Expiration").and_then(|text| text.parse::<Timestamp>().ok());
        let expires_at = end.and_then(|end| end.as_millisecond().try_into().ok()).map(WallClock);
        Some(Grant { expires_at, ..Grant::new(field("AccessKeyId")?, field("SecretAccessKey")?, token) })
    }
}

fn no_credentials() -> Error {
    Error::Lasting(io::Error::other("the reply contains no credentials"))
}

/// Reads the reply of STS to a web identity.
pub(super) fn assumed_role(text: &str) -> Result<Grant, Error> {
    let grant = xml::parse(text, "AssumeRole", |root| {
        let credentials = xml::descendant(root, "Credentials")?;
        Grant::of_fields(|name| child(credentials, name))
    });
    grant.ok_or_else(no_credentials)
}

/// Reads the credentials of a container or of an instance.
pub(super) fn metadata_grant(text: &str) -> Result<Grant, Error> {
    let fields: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
    Grant::of_fields(|name| fields[name].as_str()).ok_or_else(no_credentials)
}

/// What a list says about the content of a file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Version {
    /// The size.
    pub bytes: u64,
    /// Changes with the content.
    pub tag: String,
}

/// A part of a list.
#[derive(PartialEq, Eq, Debug)]
pub struct Page {
    /// The objects, by their names without the prefix.
    pub files: Vec<(String, Version)>,
    /// The token for the next page.
    pub next: Option<String>,
}

impl Page {
    /// Keeps only the objects that are directly below the prefix, whatever the server has sent.
    fn of(root: Node<'_, '_>, prefix: &str) -> Option<Page> {
        let mut files = Vec::new();
        for object in root.children().filter(|node| node.tag_name().name() == "Contents") {
            let name = child(object, "Key")?.strip_prefix(prefix);
            let Some(name) = name.filter(|name| !name.is_empty() && !name.contains('/')) else { continue };
            let tag = ["ETag", "LastModified"].map(|name| child(object, name).unwrap_or_default()).concat();
            files.push((name.to_owned(), Version { bytes: child(object, "Size")?.parse().ok()?, tag }));
        }
        let is_last = !child(root, "IsTruncated")?.parse::<bool>().ok()?;
        let next = if is_last { None } else { Some(child(root, "NextContinuationToken")?.to_owned()) };
        Some(Page { files, next })
    }
}

/// Reads the reply to a request for the objects below a prefix.
pub fn page(text: &str, prefix: &str) -> Result<Page, Error> {
    success(text, "ListBucketResult", |root| Page::of(root, prefix))
}

/// Reads the reply to the request that begins an upload in parts.
pub fn upload_id(text: &str) -> Result<String, Error> {
    success(text, "InitiateMultipartUpload", |root| child(root, "UploadId").map(str::to_owned))
}

/// Reads the reply to the request that joins the parts of an upload.
pub fn completion(text: &str) -> Result<(), Error> {
    success(text, "CompleteMultipartUpload", |_| Some(()))
}

/// Reads a reply whose status is not a success. `region` is that of the bucket, if the request had another.
pub fn refusal(status: StatusCode, region: Option<&str>, text: &str) -> Error {
    let (code, message) = xml::error(text).unwrap_or_default();
    let mut text = match (code.is_empty(), message.is_empty()) {
        (true, _) => format!("HTTP {status}"),
        (false, true) => format!("{code} (HTTP {status})"),
        (false, false) => format!("{code}: {message}"),
    };
    text.extend(region.map(|region| format!(" (set AWS_REGION={region})")));
    let text = printable(&text);
    match (status.as_u16(), code.as_str()) {
        (408 | 429 | 500 | 502..=504, _)
        | (_, "RequestTimeout" | "BadDigest" | "Throttling" | "IDPCommunicationError") => {
            Error::Temporary(text)
        }
        // STS also refuses a valid token while it cannot get the keys of the issuer.
        (_, "InvalidIdentityToken") => Error::Temporary(text),
        (404, "NoSuchKey") => Error::Lasting(io::Error::new(io::ErrorKind::NotFound, text)),
        (401 | 403, _) => Error::Lasting(io::Error::new(io::ErrorKind::PermissionDenied, text)),
        _ => Error::Lasting(io::Error::other(text)),
    }
}

/// Passes the root element to `read`. The server can fail after it has sent the status 200.
fn success<T>(text: &str, root: &str, read: impl FnOnce(Node<'_, '_>) -> Option<T>) -> Result<T, Error> {
    xml::parse(text, root, read).ok_or_else(|| match xml::error(text) {
        Some((code, message)) => Error::Temporary(printable(&format!("{code}: {message}"))),
        None => {
            Error::Lasting(io::Error::other("the reply is not that of an S3 server; check AWS_ENDPOINT_URL"))
        }
    })
}

/// The beginning of a text of the server, as one line without control characters.
fn printable(text: &str) -> String {
    text.chars().take(MESSAGE_CHARACTERS_MAX).map(|it| if is_printable(it) { it } else { ' ' }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_has_only_the_objects_directly_below_the_prefix() {
        let keys = ["a&amp;b/", "a&amp;b/1", "a&amp;b/sub/2", "a&amp;b2/3"];
        let objects = keys.map(|key| format!("<Contents><Key>{key}</Key><Size>7</Size></Contents>")).concat();
        let page = |end: &str| {
            let text = format!("<ListBucketResult xmlns=\"x\">{objects}{end}</ListBucketResult>");
            page(&text, "a&b/").ok()
        };
        let files = page("<IsTruncated>false</IsTruncated>").unwrap().files;
        assert_eq!(files, [("1".to_owned(), Version { bytes: 7, tag: String::new() })]);
        assert!(page("<IsTruncated>true</IsTruncated>").is_none(), "the rest cannot be requested");
    }
}
