//! Reads an object as a stream, and continues where a connection has broken.

use std::io::{self, Read};

use rusty_s3::Method;
use ureq::http::{Response, StatusCode};
use ureq::{Body, BodyReader};

use super::client::{Request, header};
use super::object::Object;
use super::reply::Error;

pub(super) struct Reader {
    object: Object,
    /// `None` after its connection has broken.
    body: Option<BodyReader<'static>>,
    /// How many bytes were read.
    offset: u64,
    /// The ETag, which shows whether the object was replaced.
    tag: Option<String>,
}

fn get(object: &Object, offset: u64) -> Result<Response<Body>, Error> {
    object.client.attempt(Request { offset, ..Request::new(Method::Get, &object.key) })
}

impl Reader {
    pub(super) fn open(object: Object) -> io::Result<Reader> {
        let response = object.client.repeat(|| get(&object, 0));
        let response = response.inspect_err(|error| object.client.remember(error))?;
        let tag = header(&response, "etag");
        Ok(Reader { object, body: Some(response.into_body().into_reader()), offset: 0, tag })
    }

    fn request_rest(&self) -> Result<BodyReader<'static>, Error> {
        let response = get(&self.object, self.offset)?;
        let is_rest = self.offset == 0 || response.status() == StatusCode::PARTIAL_CONTENT;
        if !is_rest || header(&response, "etag") != self.tag {
            return Err(Error::Lasting(io::Error::other("the object was replaced while it was read")));
        }
        Ok(response.into_body().into_reader())
    }

    fn attempt(&mut self, buffer: &mut [u8]) -> Result<usize, Error> {
        let mut body = self.body.take().map_or_else(|| self.request_rest(), Ok)?;
        let count = body.read(buffer).map_err(|error| Error::Temporary(error.to_string()))?;
        (self.body, self.offset) = (Some(body), self.offset + count as u64);
        Ok(count)
    }
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let client = self.object.client.clone();
        client.repeat(|| self.attempt(buffer)).inspect_err(|error| client.remember(error))
    }
}
