//! The directory with the files of a cluster.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use quorate_console::Failure;
use quorate_console::ownership::create_private_directory;

use crate::authority::Identity;

/// The longest file that is read, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The permissions of files. scp keeps them, so they matter although the directory is private.
pub(super) const PUBLIC: u32 = 0o644;
pub(super) const PRIVATE: u32 = 0o600;
pub(super) const SCRIPT: u32 = 0o755;

pub(super) struct Directory(pub(super) PathBuf);

fn failure(action: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::io(format!("cannot {action} {}: {error}", path.display()))
}

impl Directory {
    /// Creates the directory if it is missing.
    pub(super) fn create(path: PathBuf) -> Result<Directory, Failure> {
        create_private_directory(&path).map_err(|error| failure("create", &path, &error))?;
        Ok(Directory(path))
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.join(name).exists()
    }

    /// Whether the directory has no files, or does not exist.
    pub(super) fn is_empty(&self) -> Result<bool, Failure> {
        match fs::read_dir(&self.0) {
            Ok(mut entries) => Ok(entries.next().is_none()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
            Err(error) => Err(failure("read", &self.0, &error)),
        }
    }

    pub(super) fn read(&self, name: &str) -> Result<Vec<u8>, Failure> {
        let (path, mut bytes) = (self.0.join(name), Vec::new());
        let read = File::open(&path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
        match read.map_err(|error| failure("read", &path, &error))? as u64 {
            ..=FILE_BYTES_MAX => Ok(bytes),
            _ => Err(Failure::io(format!("{} has more than {FILE_BYTES_MAX} bytes", path.display()))),
        }
    }

    pub(super) fn read_or_empty(&self, name: &str) -> Result<Vec<u8>, Failure> {
        if self.has(name) { self.read(name) } else { Ok(Vec::new()) }
    }

    /// Replaces a file in one step, so that an interruption leaves no part of it.
    pub(super) fn write(&self, name: &str, bytes: &[u8], mode: u32) -> Result<(), Failure> {
        let path = self.0.join(name);
        let unfinished = path.with_file_name(format!(".{}.new", name.rsplit('/').next().unwrap_or(name)));
        let write = || {
            let mut file =
                File::options().write(true).create(true).truncate(true).mode(mode).open(&unfinished)?;
            file.write_all(bytes)?;
            file.sync_all()?;
            fs::rename(&unfinished, &path)
        };
        write().map_err(|error| failure("write", &path, &error))
    }

    /// Writes `NAME.key` and `NAME.crt`. Without the certificate, the next run writes both again.
    pub(super) fn write_identity(&self, name: &str, identity: &Identity) -> Result<(), Failure> {
        self.remove(&format!("{name}.crt"))?;
        self.write(&format!("{name}.key"), identity.key.as_bytes(), PRIVATE)?;
        self.write(&format!("{name}.crt"), identity.certificate.as_bytes(), PUBLIC)
    }

    pub(super) fn has_identity(&self, name: &str) -> bool {
        self.has(&format!("{name}.crt")) && self.has(&format!("{name}.key"))
    }

    /// Removes a file, if it exists.
    pub(super) fn remove(&self, name: &str) -> Result<(), Failure> {
        let path = self.0.join(name);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failure("remove", &path, &error)),
            _ => Ok(()),
        }
    }
}
