//! Writes an object of any size, in parts. The object appears, or is replaced, only at the end.

use std::io;

use rusty_s3::Method;

use super::client::Request;
use super::object::Object;
use super::{reply, xml};

/// The size of the parts is a multiple of this.
const PART_BYTES_MIN: usize = 8 << 20;

/// The size of the parts if that of the object is not known.
const PART_BYTES_DEFAULT: usize = 32 << 20;

/// The same for the second half of the permitted parts, so that 920 GB fit.
const PART_BYTES_LATE: usize = 144 << 20;

/// The limits of S3.
const PARTS_MAX: usize = 10_000;
const PART_BYTES_MAX: usize = 5 << 30;

/// The size of the parts for an object of this size.
fn part_bytes_for(object_bytes: usize) -> usize {
    object_bytes.div_ceil(PARTS_MAX).next_multiple_of(PART_BYTES_MIN).clamp(PART_BYTES_MIN, PART_BYTES_MAX)
}

/// The size of the part after this many, if that of the object is not known.
fn unplanned_part_bytes(sent: usize) -> usize {
    if sent < PARTS_MAX / 2 { PART_BYTES_DEFAULT } else { PART_BYTES_LATE }
}

pub(crate) struct Upload {
    object: Object,
    /// The size of all parts but the last, which R2 demands to be equal. It is also the memory of the upload.
    /// `None` if the size of the object is not known.
    part_bytes: Option<usize>,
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
        Ok(Upload { object, part_bytes: None, buffer: Vec::new(), id: None, tags: Vec::new() })
    }

    /// Chooses the parts for an object of this size.
    pub(crate) fn plan_for(&mut self, object_bytes: usize) {
        assert!(self.buffer.is_empty() && self.tags.is_empty(), "nothing was written yet");
        self.part_bytes = Some(part_bytes_for(object_bytes));
    }

    pub(crate) fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let part_bytes = self.part_bytes.unwrap_or(unplanned_part_bytes(self.tags.len()));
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
        if self.tags.len() == PARTS_MAX {
            return Err(io::Error::other(
                "the object is too large; write to - and pipe that to another program",
            ));
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_of_unknown_size_can_have_920_gigabytes() {
        assert!((0..PARTS_MAX).map(unplanned_part_bytes).sum::<usize>() >= 920_000_000_000);
    }

    #[test]
    fn parts_are_only_larger_if_there_would_be_too_many() {
        let fitting = PARTS_MAX * PART_BYTES_MIN;
        assert_eq!([0, fitting, fitting + 1, 1 << 40].map(|it| part_bytes_for(it) >> 20), [8, 8, 16, 112]);
    }
}
