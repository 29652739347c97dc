//! `rename-command` for scripts.
//!
//! The directive belongs to one node, but all nodes execute a script. So each call has the names in a
//! [`Mark::Renamed`]. For each command, it has a hash of the new name, which is a secret, the length of the
//! original name (one byte), and that name.

use ring::digest;

use crate::batch::mark::Mark;

/// The size of the hash of a new name, in bytes.
const HASH_BYTES: usize = 16;

/// The content of a [`Mark::Renamed`].
#[derive(Debug)]
pub struct RenamedCommands {
    names: Vec<u8>,
    other_mark: Vec<u8>,
}

impl RenamedCommands {
    /// `renamed` has the original and the new name of each command. `None` if it is empty.
    pub fn new(renamed: &[[Vec<u8>; 2]], other_mark: Option<Mark<'_>>) -> Option<RenamedCommands> {
        let mut names = Vec::new();
        for [original, new] in renamed {
            names.extend(hash_of(new));
            names.push(u8::try_from(original.len()).expect("it is the name of a command"));
            names.extend(original);
        }
        let other_mark = || other_mark.map(Mark::encode).unwrap_or_default();
        (!names.is_empty()).then(|| RenamedCommands { names, other_mark: other_mark() })
    }

    /// The mark for a script.
    pub fn mark(&self) -> Mark<'_> {
        Mark::Renamed(&self.names, &self.other_mark)
    }
}

/// The original name of the command that a script calls by this name. `None` if a command has lost the name.
pub(crate) fn original_name<'a>(mut names: &'a [u8], called: &'a [u8]) -> Option<&'a [u8]> {
    let hash = hash_of(called);
    while let Some((new, [length, rest @ ..])) = names.split_first_chunk() {
        let original;
        (original, names) = rest.split_at_checked(usize::from(*length))?;
        if *new == hash {
            return Some(original);
        } else if original.eq_ignore_ascii_case(called) {
            return None;
        }
    }
    Some(called)
}

/// Only the start of a long name counts, because the steps of a script do not include this work.
fn hash_of(name: &[u8]) -> [u8; HASH_BYTES] {
    let hash = digest::digest(&digest::SHA256, &name[..name.len().min(256)].to_ascii_lowercase());
    *hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes")
}
