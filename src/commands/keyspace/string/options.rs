//! The options that SET, GETEX and MSETEX share: a condition, an expiry time, and whether to return the old
//! value.
//!
//! As in Redis, options come in any order, and if one is repeated, the last one counts. Two options that
//! exclude each other are a syntax error, which is reported before an invalid number.

use quorate_store::{Expiry, Key, Keyspace};

use crate::arguments::{Arguments, to_integer, to_option};
use crate::error::CommandError;
use crate::keyspace::generic::expiry::{expiry_time, time_option};

/// Which options a command has. All have `EX`, `PX`, `EXAT` and `PXAT`.
#[derive(Clone, Copy, Debug)]
pub(in crate::keyspace) struct Permitted {
    /// `NX` and `XX`.
    pub(in crate::keyspace) presence: bool,
    /// `IFEQ`, `IFNE`, `IFDEQ` and `IFDNE`.
    pub(in crate::keyspace) comparison: bool,
    /// `GET`.
    pub(in crate::keyspace) get: bool,
    /// `KEEPTTL`.
    pub(in crate::keyspace) keep_ttl: bool,
    /// `PERSIST`.
    pub(in crate::keyspace) persist: bool,
}

/// The parsed options of a command.
pub(in crate::keyspace) struct StringOptions<'a> {
    pub(in crate::keyspace) condition: Condition<'a>,
    /// What happens to the expiry time; `None` without an option for it.
    pub(in crate::keyspace) expiry: Option<Expiry>,
    /// Whether the command returns the old value.
    pub(in crate::keyspace) get: bool,
}

/// When a value is set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::keyspace) enum Condition<'a> {
    Always,
    /// `NX`.
    IfAbsent,
    /// `XX`.
    IfPresent,
    Comparison(Comparison<'a>),
}

/// A test of a value. A key that does not exist is different from every value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::keyspace) enum Comparison<'a> {
    /// `IFEQ`.
    Equal(&'a [u8]),
    /// `IFNE`.
    Different(&'a [u8]),
    /// `IFDEQ`.
    DigestEqual(u64),
    /// `IFDNE`.
    DigestDifferent(u64),
}

/// The option that was chosen from a group whose options exclude each other, and its argument. The argument
/// is empty if the option has none.
struct Choice<'a> {
    option: String,
    argument: &'a [u8],
}

impl Permitted {
    /// Only the options that all commands have.
    pub(in crate::keyspace) const EXPIRY: Permitted =
        Permitted { presence: false, comparison: false, get: false, keep_ttl: false, persist: false };
}

impl<'a> StringOptions<'a> {
    /// Parses all arguments from `first` on.
    pub(in crate::keyspace) fn parse(
        args: &Arguments<'a>,
        first: usize,
        permitted: Permitted,
        store: &Keyspace,
    ) -> Result<StringOptions<'a>, CommandError> {
        let (mut condition, mut expiry, mut get) = (None, None, false);
        let mut rest = args[first..].iter().copied();
        while let Some(word) = rest.next() {
            let option = to_option(word);
            match &*option {
                "nx" | "xx" if permitted.presence => choose(&mut condition, option, &[])?,
                "ifeq" | "ifne" | "ifdeq" | "ifdne" if permitted.comparison => {
                    choose(&mut condition, option, rest.next().ok_or_else(CommandError::syntax)?)?;
                }
                "get" if permitted.get => get = true,
                "keepttl" if permitted.keep_ttl => choose(&mut expiry, option, &[])?,
                "persist" if permitted.persist => choose(&mut expiry, option, &[])?,
                "ex" | "px" | "exat" | "pxat" => {
                    choose(&mut expiry, option, rest.next().ok_or_else(CommandError::syntax)?)?;
                }
                _ => return Err(CommandError::syntax()),
            }
        }
        let condition = condition.map_or(Ok(Condition::Always), |choice| to_condition(&choice))?;
        let expiry = expiry.map(|choice| to_expiry(args.command, &choice, store)).transpose()?;
        Ok(StringOptions { condition, expiry, get })
    }
}

/// Chooses an option of a group whose options exclude each other, such as `EX` and `KEEPTTL`. Fails if
/// another option of the group was chosen before.
fn choose<'a>(
    group: &mut Option<Choice<'a>>,
    option: String,
    argument: &'a [u8],
) -> Result<(), CommandError> {
    if group.as_ref().is_some_and(|choice| choice.option != option) {
        return Err(CommandError::syntax());
    }
    *group = Some(Choice { option, argument });
    Ok(())
}

/// Converts an option such as `NX` or `IFEQ` to a condition.
fn to_condition<'a>(choice: &Choice<'a>) -> Result<Condition<'a>, CommandError> {
    match &*choice.option {
        "nx" => Ok(Condition::IfAbsent),
        "xx" => Ok(Condition::IfPresent),
        option => {
            let comparison = Comparison::parse(option.as_bytes(), choice.argument)?;
            Ok(Condition::Comparison(comparison.expect("the other options of the group are comparisons")))
        }
    }
}

/// Converts an option such as `EX` or `KEEPTTL` to what happens to the expiry time.
fn to_expiry(command: &str, choice: &Choice<'_>, store: &Keyspace) -> Result<Expiry, CommandError> {
    let Some((unit, base)) = time_option(&choice.option) else {
        return Ok(if choice.option == "keepttl" { Expiry::Keep } else { Expiry::Never });
    };
    let time = expiry_time(command, to_integer(choice.argument)?, unit, base, store)?;
    time.if_positive().map(Expiry::At)
}

impl<'a> Comparison<'a> {
    /// The comparison that an option and its argument stand for. `None` if the option is not a comparison.
    pub(in crate::keyspace) fn parse(
        option: &[u8],
        argument: &'a [u8],
    ) -> Result<Option<Comparison<'a>>, CommandError> {
        Ok(Some(match &*to_option(option) {
            "ifeq" => Comparison::Equal(argument),
            "ifne" => Comparison::Different(argument),
            "ifdeq" => Comparison::DigestEqual(to_digest(argument)?),
            "ifdne" => Comparison::DigestDifferent(to_digest(argument)?),
            _ => return Ok(None),
        }))
    }

    /// Whether the comparison is true for the value of a key; `None` if the key does not exist.
    pub(in crate::keyspace) fn is_met(self, value: Option<&[u8]>) -> bool {
        match self {
            Comparison::Equal(other) => value == Some(other),
            Comparison::Different(other) => value != Some(other),
            Comparison::DigestEqual(other) => value.is_some_and(|value| digest(value) == other),
            Comparison::DigestDifferent(other) => value.is_none_or(|value| digest(value) != other),
        }
    }
}

impl Condition<'_> {
    /// Whether a key meets the condition.
    pub(in crate::keyspace) fn is_met(self, store: &Keyspace, key: &Key) -> Result<bool, CommandError> {
        Ok(match self {
            Condition::Always => true,
            Condition::IfAbsent => !store.contains(key),
            Condition::IfPresent => store.contains(key),
            Condition::Comparison(comparison) => comparison.is_met(store.string(key)?),
        })
    }
}

/// Parses the argument of `IFDEQ` and `IFDNE`, which has the form in which DIGEST returns a hash.
fn to_digest(argument: &[u8]) -> Result<u64, CommandError> {
    let is_digest = argument.len() == 16 && argument.iter().all(u8::is_ascii_hexdigit);
    let text = std::str::from_utf8(argument).ok().filter(|_| is_digest);
    text.and_then(|text| u64::from_str_radix(text, 16).ok())
        .ok_or_else(|| CommandError::new("must be exactly 16 hexadecimal characters"))
}

/// The hash of a value that DIGEST returns.
pub(in crate::keyspace) fn digest(value: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(value)
}
