//! Marks: what a batch says about a single command, from cluster version 7 on.

use quorate_store::{Fingerprint, Origin};

// The first byte of a mark.
const TOKEN: u8 = 1;
const CACHED: u8 = 2;
const CACHED_IN_LOG: u8 = 3;
const RENAMED: u8 = 4;

/// A property of one command of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mark<'a> {
    /// The command was sent with `ONCE` and this token. The fingerprint is that of the client's command, even
    /// if the leader replaces it by `_oom`.
    Token(&'a [u8], Fingerprint),
    /// The command is a script whose result this connection may cache.
    Cached(Origin),
    /// The same, and the script needs a log entry, because it reads keys that it does not declare.
    CachedInLog(Origin),
    /// The command is a script of a node with `rename-command`. Contains the encoded names, and the encoding
    /// of another mark, which can be empty.
    Renamed(&'a [u8], &'a [u8]),
}

impl<'a> Mark<'a> {
    /// `None` if this word of a batch is no mark.
    pub(crate) fn decode(word: &'a [u8]) -> Option<Mark<'a>> {
        let origin = |bytes: &[u8]| Some(Origin(u64::from_le_bytes(bytes.try_into().ok()?)));
        match word.split_first()? {
            (&TOKEN, rest) => {
                rest.split_first_chunk().map(|(hash, token)| Mark::Token(token, Fingerprint(*hash)))
            }
            (&CACHED, rest) => origin(rest).map(Mark::Cached),
            (&CACHED_IN_LOG, rest) => origin(rest).map(Mark::CachedInLog),
            (&RENAMED, rest) => {
                let (length, rest) = rest.split_first_chunk()?;
                let (names, other) = rest.split_at_checked(u16::from_le_bytes(*length).into())?;
                (other.first() != Some(&RENAMED)).then_some(Mark::Renamed(names, other))
            }
            _ => None,
        }
    }

    /// The mark that the command would have without `rename-command`.
    pub fn without_names(self) -> Option<Mark<'a>> {
        if let Mark::Renamed(_, other) = self { Mark::decode(other) } else { Some(self) }
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        match self {
            Mark::Token(token, fingerprint) => [&[TOKEN], &fingerprint.0[..], token].concat(),
            Mark::Cached(origin) => [&[CACHED], &origin.0.to_le_bytes()[..]].concat(),
            Mark::CachedInLog(origin) => [&[CACHED_IN_LOG], &origin.0.to_le_bytes()[..]].concat(),
            Mark::Renamed(names, other) => {
                let length = u16::try_from(names.len()).expect("each command is renamed at most once");
                [&[RENAMED], &length.to_le_bytes()[..], names, other].concat()
            }
        }
    }
}
