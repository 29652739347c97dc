//! Where a backup or an archive is: in the file system, or in a bucket of S3.

use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{env, fmt};

use quorate_console::Failure;

use crate::s3::{self, Object, Version};

/// A file or a directory. In a bucket, a directory consists of the objects directly below a prefix.
#[derive(Clone, Debug)]
pub enum Place {
    /// A path of this machine.
    Local(PathBuf),
    /// An object or a prefix.
    S3(Object),
}

impl Place {
    /// A path or an `s3://` address. For the latter, this reads the variables, but opens no connection.
    pub fn parse(text: &str) -> Result<Place, Failure> {
        match text.strip_prefix(s3::SCHEME) {
            Some(address) => Object::new(address, &|name| env::var(name).ok()).map(Place::S3),
            None => Ok(Place::Local(text.into())),
        }
    }

    /// Like [`Place::parse`], for something to create. Refuses other remote places.
    pub(crate) fn parse_target(text: &str) -> Result<Place, Failure> {
        Place::check_target(text)?;
        Place::parse(text)
    }

    /// Refuses other remote places than S3.
    pub(crate) fn check_target(text: &str) -> Result<(), Failure> {
        if text.starts_with(s3::SCHEME) { Ok(()) } else { quorate_console::check_is_local(text) }
    }

    /// The path, unless this is in a bucket.
    pub fn local(&self) -> Option<&Path> {
        if let Place::Local(path) = self { Some(path) } else { None }
    }

    /// A file in this directory.
    pub(crate) fn join(&self, name: &str) -> Place {
        match self {
            Place::Local(path) => Place::Local(path.join(name)),
            Place::S3(object) => Place::S3(object.join(name)),
        }
    }

    /// Begins to read this file.
    pub(crate) fn open(&self) -> io::Result<BufReader<Box<dyn Read>>> {
        Ok(BufReader::new(match self {
            Place::Local(path) => Box::new(File::open(path)?),
            Place::S3(object) => Box::new(object.open()?),
        }))
    }

    /// Whether this file certainly does not exist.
    pub(crate) fn is_missing(&self) -> bool {
        self.open().is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    }

    /// The files in this directory whose names sort after `after`.
    pub(crate) fn list(&self, after: &str) -> io::Result<Vec<(String, Version)>> {
        let path = match self {
            Place::Local(path) => path,
            Place::S3(object) => return object.list(after),
        };
        let mut files = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let Some(name) = entry.file_name().into_string().ok().filter(|name| **name > *after) else {
                continue;
            };
            // If the file has a problem, that is reported when it is opened.
            let version = entry.path().metadata().map(|metadata| Version {
                bytes: metadata.len(),
                tag: format!("{}.{}", metadata.ctime(), metadata.ctime_nsec()),
            });
            files.push((name, version.unwrap_or_default()));
        }
        Ok(files)
    }

    /// Deletes this file, if it exists.
    pub(crate) fn remove(&self) -> io::Result<()> {
        let removed = match self {
            Place::Local(path) => fs::remove_file(path),
            Place::S3(object) => object.remove(),
        };
        removed.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
    }

    /// Fails if the server has failed to deliver any file of this place. The readers of archives continue
    /// after a file that they cannot read, and an outage must not look like damage or like an empty archive.
    pub(crate) fn check_reads(&self) -> Result<(), Failure> {
        let Place::S3(object) = self else { return Ok(()) };
        object.check_reads().map_err(|error| Failure::io(format!("cannot read {self}: {error}")))
    }
}

impl fmt::Display for Place {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::Local(path) => path.display().fmt(formatter),
            Place::S3(object) => object.fmt(formatter),
        }
    }
}
