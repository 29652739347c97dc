//! The address of an object or a prefix, and the operations on it.

use std::sync::Arc;
use std::{fmt, io};

use quorate_console::Failure;
use rusty_s3::Method;

use super::client::{Client, Request};
use super::reader::Reader;
use super::reply::{self, Version};
use super::settings::Variables;

/// The beginning of an address.
pub(crate) const SCHEME: &str = "s3://";

/// The longest key in an address, in bytes. S3 allows 1,024, and the names of our files are appended.
const KEY_BYTES_MAX: usize = 960;

/// The most pages of a list. Each has up to 1,000 objects.
const PAGES_MAX: usize = 5_000;

/// An object, or the prefix of those whose keys continue with a slash.
#[derive(Clone, Debug)]
pub struct Object {
    pub(super) client: Arc<Client>,
    /// Empty for the whole bucket.
    pub(super) key: String,
}

/// Splits an address without its scheme into the bucket and the key.
fn split(address: &str) -> Result<(&str, &str), &'static str> {
    let (bucket, key) = address.split_once('/').unwrap_or((address, ""));
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    if !bucket.starts_with(|it: char| it.is_ascii_alphanumeric()) || !bucket.bytes().all(is_name) {
        return Err("must begin with the name of a bucket. The server belongs into AWS_ENDPOINT_URL");
    }
    // URLs and servers would resolve such parts, and so reach other objects.
    if key.split_terminator('/').any(|part| ["", ".", ".."].contains(&part)) {
        return Err("must not contain an empty part, . or .. between its slashes");
    }
    if key.contains(char::is_control) {
        return Err("must not contain a line break or another control character");
    }
    if key.len() > KEY_BYTES_MAX { Err("is too long") } else { Ok((bucket, key)) }
}

impl Object {
    /// `address` is the text after [`SCHEME`]. It is taken literally, without decoding `%`.
    pub(crate) fn new(address: &str, variables: Variables<'_>) -> Result<Object, Failure> {
        // The message omits the address, which may contain a password.
        let invalid = |problem| Failure::usage_of("backup", format!("an address {SCHEME}... {problem}"));
        let (bucket, key) = split(address).map_err(invalid)?;
        Ok(Object { client: Arc::new(Client::new(bucket, variables)?), key: key.to_owned() })
    }

    /// Whether this can only be a prefix.
    pub(crate) fn is_prefix(&self) -> bool {
        self.key.is_empty() || self.key.ends_with('/')
    }

    /// An object below this prefix.
    pub(crate) fn join(&self, name: &str) -> Object {
        let slash = if self.is_prefix() { "" } else { "/" };
        Object { client: Arc::clone(&self.client), key: format!("{}{slash}{name}", self.key) }
    }

    pub(crate) fn open(&self) -> io::Result<impl io::Read + use<>> {
        self.check_reads()?;
        if self.is_prefix() {
            return Err(io::Error::new(io::ErrorKind::NotFound, "there is no archive below this prefix"));
        }
        Reader::open(self.clone())
    }

    /// Creates or replaces the object. Readers get either all of the old bytes, or all of the new ones.
    pub(crate) fn put(&self, body: &[u8]) -> io::Result<()> {
        self.client.put(Request { body, ..Request::new(Method::Put, &self.key) }).map(drop)
    }

    pub(crate) fn remove(&self) -> io::Result<()> {
        self.client.repeat(|| self.client.attempt(Request::new(Method::Delete, &self.key))).map(drop)
    }

    pub(crate) fn check_reads(&self) -> io::Result<()> {
        self.client.check_reads()
    }

    /// The objects directly below this prefix whose names sort after `after`.
    pub(crate) fn list(&self, after: &str) -> io::Result<Vec<(String, Version)>> {
        self.check_reads()?;
        // The permission to read a single backup is enough to restore it.
        let is_lasting = |error: &io::Error| error.kind() != io::ErrorKind::PermissionDenied;
        self.list_pages(after).inspect_err(|error| {
            if is_lasting(error) {
                self.client.remember(error);
            }
        })
    }

    fn list_pages(&self, after: &str) -> io::Result<Vec<(String, Version)>> {
        let (prefix, start) = (self.join("").key, self.join(after).key);
        let (mut files, mut token) = (Vec::new(), None::<String>);
        for _ in 0..PAGES_MAX {
            let mut query = vec![("list-type", "2"), ("delimiter", "/"), ("prefix", &prefix)];
            match &token {
                Some(token) => query.push(("continuation-token", token)),
                None if after.is_empty() => {}
                None => query.push(("start-after", &start)),
            }
            let request = Request { query: &query, ..Request::new(Method::Get, "") };
            let page = self.client.ask(request, |text| reply::page(text, &prefix))?;
            files.extend(page.files.into_iter().filter(|(name, _)| **name > *after));
            token = page.next;
            if token.is_none() {
                return Ok(files);
            }
        }
        Err(io::Error::other(format!("the list of objects has more than {PAGES_MAX} pages")))
    }
}

impl fmt::Display for Object {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{SCHEME}{}/{}", self.client.bucket.name(), self.key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_that_could_reach_other_objects_are_refused() {
        assert_eq!(split("bucket"), Ok(("bucket", "")));
        assert_eq!(split("my.bucket/a b/%2e%2e/ä?#/"), Ok(("my.bucket", "a b/%2e%2e/ä?#/")));
        for address in ["", "/a", "../a", "host:9000/b", "u:p@b", "b//a", "b/a//", "b/a/../c", "b/.", "b/a\r"]
        {
            assert!(split(address).is_err(), "{address}");
        }
    }
}
