//! A directory for one test, with a short path, because socket paths are limited.

use std::fs;
use std::path::PathBuf;

use crate::nodes::new_folder;

/// Deleted with its contents when it is dropped.
pub struct Folder(pub PathBuf);

impl Folder {
    pub fn new(name: &str) -> Folder {
        Folder(new_folder(&std::env::temp_dir(), name))
    }

    pub fn path(&self, name: &str) -> String {
        self.0.join(name).display().to_string()
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}
