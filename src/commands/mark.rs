//! Marks: what a batch says about a single command, from cluster version 7 on.

use quorate_store::{Fingerprint, Origin};

// The first byte of a mark.
const TOKEN: u8 = 1;
const CACHED: u8 = 2;
const CACHED_IN_LOG: u8 = 3;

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
            _ => None,
        }
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        match self {
            Mark::Token(token, fingerprint) => [&[TOKEN], &fingerprint.0[..], token].concat(),
            Mark::Cached(origin) => [&[CACHED], &origin.0.to_le_bytes()[..]].concat(),
            Mark::CachedInLog(origin) => [&[CACHED_IN_LOG], &origin.0.to_le_bytes()[..]].concat(),
        }
    }
}
