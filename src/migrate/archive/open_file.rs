//! The file of an archive to which entries are appended.
//!
//! An object cannot be appended to, so each sync replaces it by a longer one. Compared with an object for
//! each sync, this needs far fewer objects, which a restore reads one by one.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};

use crate::backup::Output;
use crate::place::Place;
use crate::s3::Object;

/// A file ends when it has this size, in bytes.
const FILE_BYTES: u64 = 64 << 20;

/// An object ends when it has this size, or when all its uploads together have [`UPLOADED_BYTES_MAX`].
const OBJECT_BYTES: usize = 16 << 20;
const UPLOADED_BYTES_MAX: usize = 4 << 20;

pub(super) enum OpenFile {
    Local { file: File, bytes: u64 },
    S3 { object: Object, content: Vec<u8>, uploaded_bytes: usize },
}

impl OpenFile {
    /// Creates or replaces a file. An object appears with the first sync.
    pub(super) fn create(place: &Place, header: Vec<u8>) -> io::Result<OpenFile> {
        match place {
            Place::S3(object) => {
                Ok(OpenFile::S3 { object: object.clone(), content: header, uploaded_bytes: 0 })
            }
            Place::Local(path) => {
                let mut output = Output::create(place)?;
                output.write(&header)?;
                output.complete()?;
                Ok(OpenFile::Local { file: OpenOptions::new().append(true).open(path)?, bytes: 0 })
            }
        }
    }

    pub(super) fn append(&mut self, record: &[u8]) -> io::Result<()> {
        match self {
            OpenFile::Local { file, bytes } => {
                file.write_all(record)?;
                *bytes += record.len() as u64;
            }
            OpenFile::S3 { content, .. } => content.extend_from_slice(record),
        }
        Ok(())
    }

    /// Makes all records durable.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        match self {
            OpenFile::Local { file, .. } => file.sync_data(),
            OpenFile::S3 { object, content, uploaded_bytes } => {
                *uploaded_bytes += content.len();
                object.put(content)
            }
        }
    }

    /// Whether the next record belongs into another file.
    pub(super) fn is_full(&self) -> bool {
        match self {
            OpenFile::Local { bytes, .. } => *bytes >= FILE_BYTES,
            OpenFile::S3 { content, uploaded_bytes, .. } => {
                content.len() >= OBJECT_BYTES || *uploaded_bytes >= UPLOADED_BYTES_MAX
            }
        }
    }
}
