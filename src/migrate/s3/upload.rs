//! Writes an object of any size, in parts. The object appears, or is replaced, only at the end.

use std::io;

use rusty_s3::Method;

use super::client::Request;
use super::object::Object;
use super::{reply, xml};

/// The size of the first parts, which is also the memory of an upload.
const PART_BYTES: usize = 8 << 20;

/// S3 allows 10,000 parts. They grow by [`PART_BYTES`] after this many, so that 880 GB fit.
const PARTS_PER_SIZE: usize = 500;

pub(crate) struct Upload {
    object: Object,
    /// The bytes that were not sent yet.
    buffer: Vec<u8>,
    /// The server's id for the parts. `None` until the first one is full.
    id: Option<String>,
    /// The ETags of the parts.
    tags: Vec<String>,
}

impl Upload {
    pub(crate) fn new(object: Object) -> io::Result<Upload> {
        if object.is_prefix() {
            return Err(io::Error::other("this is a prefix; append the name of the object"));
        }
        Ok(Upload { object, buffer: Vec::new(), id: None, tags: Vec::new() })
    }

    pub(crate) fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let part_bytes = PART_BYTES * (1 + self.tags.len() / PARTS_PER_SIZE);
            let (now, later) = bytes.split_at(bytes.len().min(part_bytes - self.buffer.len()));
            self.buffer.reserve_exact(part_bytes - self.buffer.len());
            self.buffer.extend_from_slice(now);
            if self.buffer.len() == part_bytes {
                self.send_part()?;
            }
            bytes = later;
        }
        Ok(())
    }

    fn send_part(&mut self) -> io::Result<()> {
        let Object { client, key } = &self.object;
        let id = match &mut self.id {
            Some(id) => id,
            None => {
                let request = Request { query: &[("uploads", "")], ..Request::new(Method::Post, key) };
                self.id.insert(client.ask(request, reply::upload_id)?)
            }
        };
        let number = (self.tags.len() + 1).to_string();
        let query = &[("partNumber", number.as_str()), ("uploadId", id)];
        self.tags.push(client.put(Request {
            query,
            body: &self.buffer,
            ..Request::new(Method::Put, key)
        })?);
        self.buffer.clear();
        Ok(())
    }

    /// Sends the last part, if there are several. Nothing may be written afterwards.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        if self.id.is_some() && !self.buffer.is_empty() { self.send_part() } else { Ok(()) }
    }

    /// Creates the object.
    pub(crate) fn complete(&mut self) -> io::Result<()> {
        self.flush()?;
        let Some(id) = &self.id else { return self.object.put(&self.buffer) };
        let (Object { client, key }, parts) = (&self.object, xml::list_of_parts(&self.tags));
        let (query, body) = (&[("uploadId", id.as_str())], parts.as_bytes());
        let request = Request { query, body, ..Request::new(Method::Post, key) };
        client.ask(request, reply::completion)?;
        self.id = None;
        Ok(())
    }

    /// Asks the server to delete the parts.
    pub(crate) fn abort(&self) {
        let Some(id) = &self.id else { return };
        let Object { client, key } = &self.object;
        // The command already reports why the upload has failed, and the server is probably down.
        let _ = client.attempt(Request { query: &[("uploadId", id)], ..Request::new(Method::Delete, key) });
    }
}
