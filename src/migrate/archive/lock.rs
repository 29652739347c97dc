//! Lets only one process change an archive.
//!
//! A directory has a lock of the kernel. In a bucket, nothing ends with a process. So a new process takes
//! over: it writes a random id into an object, and the old one reads that before each change. One change of
//! the old process can still be on its way, but it contains the same committed entries.

use std::io::{self, Read};

use quorate_console::{Failure, lock_failure, ownership};
use quorate_runtime::arbitrary_seed;
use quorate_storage::disk::Directory;

use crate::backup::cannot_write;
use crate::place::Place;
use crate::s3::Object;
use crate::snapshot::cannot_read;

const NAME: &str = "archiver.lock";

pub(super) enum Lock {
    Local {
        _directory: Directory,
    },
    /// `id` is `None` until this process takes over.
    S3 {
        object: Object,
        id: Option<String>,
    },
}

impl Lock {
    /// Creates and locks a directory. Changes nothing in a bucket.
    pub(super) fn open(place: &Place) -> Result<Lock, Failure> {
        match place {
            Place::S3(prefix) => Ok(Lock::S3 { object: prefix.join(NAME), id: None }),
            Place::Local(path) => {
                ownership::create_private_directory(path).map_err(|error| cannot_write(place, &error))?;
                Ok(Lock::Local { _directory: Directory::open(path).map_err(|error| lock_failure(&error))? })
            }
        }
    }

    pub(super) fn is_taken(&self) -> bool {
        !matches!(self, Lock::S3 { id: None, .. })
    }

    /// Makes any other process stop before its next change.
    pub(super) fn take(&mut self) -> Result<(), Failure> {
        let Lock::S3 { object, id } = self else { return Ok(()) };
        let id = id.insert(format!("{:016x}\n", arbitrary_seed()));
        object.put(id.as_bytes()).map_err(|error| cannot_write(object, &error))
    }

    /// Fails if another process has taken over.
    pub(super) fn confirm(&mut self) -> Result<(), Failure> {
        let Lock::S3 { object, id } = self else { return Ok(()) };
        let (id, mut found) = (id.as_ref().expect("it is taken before the first change"), Vec::new());
        match object.open().and_then(|reader| reader.take(2 * id.len() as u64).read_to_end(&mut found)) {
            Ok(_) if found == id.as_bytes() => Ok(()),
            Ok(_) => Err(Failure::usage_of("backup", format!("another process has taken over {object}"))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.take(),
            Err(error) => Err(cannot_read(object, &error)),
        }
    }
}
