//! Who can read the files of a node: their owner, and the group if the operator has given it access.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is an edge of the program")]

use std::os::unix::fs::MetadataExt;
use std::path::Path;

const SET_GROUP_ID: u32 = 0o2000;

/// The permissions of the group in a mode, if they were given on purpose. Modes such as 755, which also
/// admit all other users, only come from a usual umask.
pub fn granted_to_group(mode: u32) -> u32 {
    let admits_all = mode & 0o006 != 0;
    if admits_all && mode & SET_GROUP_ID == 0 { 0 } else { mode & 0o070 }
}

/// The mode for a new directory in this one. It is private if this one cannot be examined.
pub fn directory_mode(parent: &Path) -> u32 {
    0o700 | parent.metadata().map_or(0, |found| granted_to_group(found.mode()))
}

/// The mode for a new file in this directory.
pub fn file_mode(parent: &Path) -> u32 {
    directory_mode(parent) & 0o660
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_usual_umask_grants_nothing() {
        assert_eq!([0o700, 0o755, 0o775, 0o1777, 0o644].map(granted_to_group), [0; 5]);
        assert_eq!([0o750, 0o751, 0o640, 0o2777].map(granted_to_group), [0o50, 0o50, 0o40, 0o70]);
    }
}
