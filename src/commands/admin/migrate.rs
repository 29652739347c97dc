//! The row of MIGRATE, and its arguments. The Redis port talks to the other server.

use quorate_base::time::Span;
use quorate_store::Key;

use crate::arguments::{to_integer, to_keys, to_option};
use crate::error::CommandError;
use crate::help::tips;
use crate::spec::{Command, Keys, Run, Special, commands};

pub(crate) const COMMANDS: &[Command] = commands! {
    "migrate" -6 [WRITE NOSCRIPT NO_MULTI MOVABLEKEYS HAS_SECRETS VERSION_6] [KEYSPACE DANGEROUS]
        Keys::Migrated,
        "generic" "2.6.0" "O(N) with N bytes"
        "Moves or copies keys to another server."
        syntax "host port key database timeout [COPY] [REPLACE] [AUTH password | AUTH2 user password] \
                [KEYS key ...]"
        => Run::Special(Special::Migrate),
        tips: &[tips::VARYING_OUTPUT];
};

/// The position of the first option among the words of a request.
const FIRST_OPTION: usize = 6;

/// The timeout, in milliseconds, if the request has none above zero.
const DEFAULT_TIMEOUT: u64 = 1_000;

/// The longest timeout, in milliseconds. The command continues even if its client has gone.
const TIMEOUT_MAX: u64 = 600_000;

/// The arguments of MIGRATE.
#[derive(Debug)]
pub struct MigrateRequest {
    /// The other server, as `HOST:PORT`.
    pub target: String,
    /// The database there.
    pub database: i64,
    /// For how long the other server may neither receive nor send anything.
    pub timeout: Span,
    /// Whether the keys remain here.
    pub copies: bool,
    /// Whether keys of the other server are replaced.
    pub replaces: bool,
    /// The arguments of AUTH for the other server; none if it needs no password.
    pub credentials: Vec<Vec<u8>>,
    /// The keys.
    pub keys: Vec<Key>,
}

impl MigrateRequest {
    /// Parses a request with the right number of words, including the name of the command.
    ///
    /// # Errors
    ///
    /// The reply to invalid arguments.
    pub fn parse(words: &[&[u8]]) -> Result<MigrateRequest, CommandError> {
        let (mut copies, mut replaces, mut credentials) = (false, false, &words[..0]);
        let (mut keys, mut options) = (&words[3..4], &words[FIRST_OPTION..]);
        while let Some((option, rest)) = options.split_first() {
            options = rest;
            match &*to_option(option) {
                "copy" => copies = true,
                "replace" => replaces = true,
                name @ ("auth" | "auth2") => {
                    let count = if name == "auth" { 1 } else { 2 };
                    (credentials, options) = rest.split_at_checked(count).ok_or_else(CommandError::syntax)?;
                }
                "keys" if words[3].is_empty() => keys = std::mem::take(&mut options),
                "keys" => {
                    let text = "When using MIGRATE KEYS option, the key argument must be set to the empty \
                                string";
                    return Err(CommandError::new(text));
                }
                _ => return Err(CommandError::syntax()),
            }
        }
        let milliseconds = u64::try_from(to_integer(words[5])?).ok().filter(|number| *number > 0);
        let (host, port) = (String::from_utf8_lossy(words[1]), to_integer(words[2])?);
        Ok(MigrateRequest {
            target: if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") },
            database: to_integer(words[4])?,
            timeout: Span::milliseconds(1).times(milliseconds.unwrap_or(DEFAULT_TIMEOUT).min(TIMEOUT_MAX)),
            copies,
            replaces,
            credentials: credentials.iter().map(|word| word.to_vec()).collect(),
            keys: to_keys(keys)?,
        })
    }
}

/// The keys among the words of a request, also of an invalid one.
pub(crate) fn keys<'w, 'a>(words: &'w [&'a [u8]]) -> Option<&'w [&'a [u8]]> {
    let mut at = FIRST_OPTION;
    while let Some(option) = words.get(at) {
        at += match &*to_option(option) {
            "keys" if words[3].is_empty() => return words.get(at + 1..),
            "auth" => 2,
            "auth2" => 3,
            _ => 1,
        };
    }
    words.get(3..4)
}

/// The position of the first word of a request that can be a password.
pub fn first_migrate_secret(words: &[&[u8]]) -> Option<usize> {
    let is_auth = |word: &&[u8]| matches!(&*to_option(word), "auth" | "auth2");
    words.iter().skip(FIRST_OPTION).position(is_auth).map(|at| FIRST_OPTION + at + 1)
}
