//! The owner and the permissions of a data directory.
//!
//! Administrators run `quorate recover` and `quorate restore` as root, but the service has a user of its own,
//! who must be able to open the new files.

use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, lchown};
use std::path::Path;
use std::{fs, io};

use quorate_storage::disk::permissions::{directory_mode, granted_to_group};

use super::Failure;

/// Creates a directory that only its owner can read, unless it exists. Missing directories above it are
/// created with the usual permissions.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Creates a directory inside a data directory, unless it exists. The group keeps the access that it has.
pub fn create_subdirectory(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(path.parent().map_or(0o700, directory_mode)).create(path)
}

/// Takes the permissions of other users from a file, or from a directory and its contents. The group keeps
/// those that were granted to it there, or in the directory above. Symbolic links in the directory are not
/// followed.
pub fn make_private(path: &Path) -> io::Result<()> {
    let metadata = path.metadata()?;
    let granted = granted_to_group(metadata.mode()) | path.parent().map_or(0, directory_mode);
    let removed = metadata.mode() & 0o077 & !granted;
    if removed != 0 {
        fs::set_permissions(path, fs::Permissions::from_mode(metadata.mode() & !removed))?;
    }
    if metadata.is_dir() {
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            // The root of a file system can have this directory, which belongs to root.
            if !entry.file_type()?.is_symlink() && entry.file_name() != "lost+found" {
                make_private(&entry.path())?;
            }
        }
    }
    Ok(())
}

/// Gives everything in a data directory to the owner of the directory.
pub fn give_to_owner(data: &Path) -> Result<(), Failure> {
    let changed = fs::metadata(data)
        .and_then(|data_metadata| change_owner_of_contents(data, data_metadata.uid(), data_metadata.gid()));
    match changed {
        Ok(()) => Ok(()),
        // Only root can give files to another user. Other users need not: they own the files that they
        // create.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        Err(error) => {
            let data = data.display();
            Err(Failure::io(format!("cannot give the files in {data} to its owner: {error}; use chown -R")))
        }
    }
}

/// Makes this user and group the owner of everything in a directory.
fn change_owner_of_contents(directory: &Path, user: u32, group: u32) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let (path, metadata) = (entry.path(), entry.metadata()?);
        if (metadata.uid(), metadata.gid()) != (user, group) {
            lchown(&path, Some(user), Some(group))?;
        }
        if metadata.is_dir() {
            change_owner_of_contents(&path, user, group)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_can_prepare_a_directory_for_another_user() {
        let directory = std::env::temp_dir().join(format!("quorate-owner-{}", std::process::id()));
        create_private_directory(&directory).expect("a directory can be created");
        fs::create_dir(directory.join("log")).expect("a directory can be created");
        let mode = fs::metadata(&directory).expect("it exists").mode();
        assert_eq!(mode & 0o777, 0o700, "other users cannot read it");
        fs::write(directory.join("log/1"), "").expect("a file can be written");
        let is_root = fs::symlink_metadata(&directory).expect("it exists").uid() == 0;
        if is_root {
            lchown(&directory, Some(12_345), Some(12_346)).expect("root can do this");
        }
        give_to_owner(&directory).expect("the owner can be changed");
        let found = fs::symlink_metadata(directory.join("log/1")).expect("it exists");
        let owner = fs::symlink_metadata(&directory).expect("it exists");
        assert_eq!((found.uid(), found.gid()), (owner.uid(), owner.gid()));
        fs::remove_dir_all(&directory).expect("it can be removed");
    }
}
