//! The words of a command, and how they are checked and converted to keys, values, numbers and options.

use std::ops::Deref;

use quorate_base::limits::{
    KEY_BYTES_MAX, KEYS_PER_COMMAND_MAX, PATTERN_BYTES_MAX, REPLY_BYTES_MAX, VALUE_BYTES_MAX,
};
use quorate_store::{Bytes, ClusterVersion, Database, Key, Rule};
use quorate_wire::resp::number::parse_i64;

use super::error::CommandError;
use crate::limits::shortage::Shortage;

/// The longest name of a user, in bytes.
pub(crate) const USER_NAME_BYTES_MAX: usize = 256;

/// Up to this number of words are stored without an allocation. Most requests have no more.
const INLINE_WORDS: usize = 4;

/// The words of a request, or only its arguments. A few words need no allocation.
#[derive(Clone, Debug)]
pub enum Words<'a> {
    /// At most four words, and their number.
    Few([&'a [u8]; INLINE_WORDS], usize),
    /// Any number.
    Many(Vec<&'a [u8]>),
}

impl<'a> Words<'a> {
    /// Collects words.
    #[inline(always)]
    #[allow(clippy::inline_always, reason = "otherwise the result is copied")]
    pub fn new(mut words: impl ExactSizeIterator<Item = &'a [u8]>) -> Words<'a> {
        let count = words.len();
        if count > INLINE_WORDS {
            return Words::Many(words.collect());
        }
        // Unlike a loop, this stores the words directly in their final place.
        let mut next = || words.next().unwrap_or_default();
        Words::Few([next(), next(), next(), next()], count)
    }
}

impl<'a> Deref for Words<'a> {
    type Target = [&'a [u8]];
    fn deref(&self) -> &[&'a [u8]] {
        match self {
            Words::Few(words, count) => &words[..*count],
            Words::Many(words) => words,
        }
    }
}

/// The arguments of a command, without its name.
#[derive(Clone, Copy, Debug)]
pub struct Arguments<'a> {
    /// The name of the command, for error texts.
    pub(super) command: &'static str,
    /// Maximum size of the reply, in bytes. Commands that remove or replace the values that they return check
    /// it before they change anything.
    pub(super) reply_bytes_max: usize,
    /// Whether a script executes the command.
    pub(super) is_in_script: bool,
    /// Set if the keys exceed the capacity.
    pub(super) shortage: Option<Shortage>,
    /// Whether only this node executes the command. Only then may its reply depend on the node.
    pub(super) is_local: bool,
    /// Whether the command has the flag `WRITE`, for parsers that it shares with a command that only reads.
    pub(super) is_write: bool,
    words: &'a [&'a [u8]],
}

impl<'a> Arguments<'a> {
    /// The arguments of a command outside of a script, with all room for the reply.
    #[inline]
    pub(super) fn named(command: &'static str, is_write: bool, words: &'a [&'a [u8]]) -> Arguments<'a> {
        let reply_bytes_max = REPLY_BYTES_MAX;
        Arguments {
            command,
            reply_bytes_max,
            is_in_script: false,
            shortage: None,
            is_local: false,
            is_write,
            words,
        }
    }

    /// The key at `index`.
    pub(super) fn key(&self, index: usize) -> Result<Key, CommandError> {
        to_key(self[index])
    }

    /// All arguments from `first` on, as keys.
    pub(super) fn keys(&self, first: usize) -> Result<Vec<Key>, CommandError> {
        to_keys(&self[first..])
    }

    /// All arguments as keys, for a command that does little with each, such as DEL.
    pub(super) fn many_keys(&self, version: ClusterVersion) -> Result<Vec<Key>, CommandError> {
        check_many_keys(self.len(), version)?;
        self.iter().copied().map(to_key).collect()
    }

    /// All arguments from `first` on. Unlike `self[first..]`, the result does not borrow `self`.
    pub(super) fn from(&self, first: usize) -> &'a [&'a [u8]] {
        &self.words[first..]
    }

    /// The value at `index`.
    pub(super) fn value(&self, index: usize) -> Result<&'a [u8], CommandError> {
        check_value(self.words[index])
    }

    /// Checks that no argument from `first` on is too long for a value.
    pub(super) fn check_values(&self, first: usize) -> Result<(), CommandError> {
        self.words[first..].iter().try_for_each(|word| check_value(word).map(drop))
    }

    /// The integer at `index`.
    pub(super) fn integer(&self, index: usize) -> Result<i64, CommandError> {
        to_integer(self[index])
    }
}

impl<'a> Deref for Arguments<'a> {
    type Target = [&'a [u8]];
    fn deref(&self) -> &[&'a [u8]] {
        self.words
    }
}

/// The key that a word names.
///
/// # Errors
///
/// If the key is too long.
pub fn to_key(word: &[u8]) -> Result<Key, CommandError> {
    if word.len() > KEY_BYTES_MAX {
        return Err(CommandError::new("key exceeds maximum allowed size"));
    }
    Ok(Key::new(word))
}

/// The keys that these words name.
pub(super) fn to_keys(words: &[&[u8]]) -> Result<Vec<Key>, CommandError> {
    check_key_count(words.len())?;
    words.iter().copied().map(to_key).collect()
}

fn check_value(word: &[u8]) -> Result<&[u8], CommandError> {
    if word.len() > VALUE_BYTES_MAX { Err(CommandError::value_too_long()) } else { Ok(word) }
}

fn check_key_count(count: usize) -> Result<(), CommandError> {
    if count > KEYS_PER_COMMAND_MAX {
        return Err(CommandError::too_many_keys());
    }
    Ok(())
}

/// From cluster version 6 on, only the number of arguments limits that of the keys.
fn check_many_keys(count: usize, version: ClusterVersion) -> Result<(), CommandError> {
    if version.has(Rule::ManyKeys) { Ok(()) } else { check_key_count(count) }
}

/// Pairs of a key and a value. The number of words must be even.
pub(super) fn to_pairs(words: &[&[u8]], version: ClusterVersion) -> Result<Vec<(Key, Bytes)>, CommandError> {
    let (pairs, rest) = words.as_chunks::<2>();
    assert!(rest.is_empty(), "the caller has checked the number of words");
    check_many_keys(pairs.len(), version)?;
    pairs.iter().map(|[key, value]| Ok((to_key(key)?, check_value(value)?.into()))).collect()
}

/// Checks that a pattern, as for KEYS and SCAN, is not too long: matching it would take too much time.
pub(super) fn to_pattern(word: &[u8]) -> Result<&[u8], CommandError> {
    if word.len() > PATTERN_BYTES_MAX {
        return Err(CommandError::new("pattern exceeds maximum allowed size"));
    }
    Ok(word)
}

pub(super) fn to_integer(word: &[u8]) -> Result<i64, CommandError> {
    parse_i64(word).ok_or_else(CommandError::not_an_integer)
}

/// Parses the number of a database.
///
/// # Errors
///
/// If there is no such database.
pub fn to_database(word: &[u8]) -> Result<Database, CommandError> {
    let number = i32::try_from(to_integer(word)?).map_err(|_| {
        CommandError::new("value is out of range, value must between -2147483648 and 2147483647")
    })?;
    Database::new(number).ok_or_else(|| CommandError::new("DB index is out of range"))
}

/// The name of an option in lower case. Empty for a word that is longer than any option.
pub(super) fn to_option(word: &[u8]) -> String {
    const OPTION_BYTES_MAX: usize = 16;
    if word.len() > OPTION_BYTES_MAX {
        return String::new();
    }
    String::from_utf8_lossy(word).to_ascii_lowercase()
}
