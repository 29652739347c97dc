//! The arguments of HSETEX, HGETEX and HEXPIRE: options in any order, one of which is the list of fields.

use quorate_base::portable::to_usize;
use quorate_store::{ClusterTime, ExpiringHash, Expiry, Keyspace};

use crate::arguments::{Arguments, to_integer, to_option};
use crate::error::CommandError;
use crate::keyspace::generic::expiry::{Condition, TimeBase, Unit, expiry_time, invalid_time, time_option};

/// The parsed arguments of HSETEX and HGETEX.
pub(in crate::keyspace) struct FieldOptions<'a> {
    /// The fields. For HSETEX, each is followed by its value.
    pub(in crate::keyspace) fields: &'a [&'a [u8]],
    /// What happens to the expiry times; `None` without an option for them.
    pub(in crate::keyspace) expiry: Option<Expiry>,
    /// Whether all fields must exist (`FXX`), or none (`FNX`).
    pub(in crate::keyspace) fields_exist: Option<bool>,
    /// Whether the key must exist (`XX`), or must not (`NX`). Valkey has these options.
    pub(in crate::keyspace) key_exists: Option<bool>,
}

impl<'a> FieldOptions<'a> {
    /// Parses the arguments after the key. `sets`: for HSETEX, not HGETEX.
    pub(in crate::keyspace) fn parse(
        store: &Keyspace,
        args: &Arguments<'a>,
        sets: bool,
    ) -> Result<FieldOptions<'a>, CommandError> {
        let (without_time, its_expiry) =
            if sets { ("keepttl", Expiry::Keep) } else { ("persist", Expiry::Never) };
        let mut options = FieldOptions { fields: &[], expiry: None, fields_exist: None, key_exists: None };
        let mut rest = args.from(1);
        while let [word, after @ ..] = rest {
            rest = after;
            match &*to_option(word) {
                "fields" => {
                    check_first_list(options.fields)?;
                    (options.fields, rest) =
                        split_fields(rest, 1 + usize::from(sets), "invalid number of fields")?;
                }
                name @ ("fnx" | "fxx") if sets => {
                    if options.fields_exist.replace(name == "fxx").is_some() {
                        return Err(only_one("FXX or FNX"));
                    }
                }
                name @ ("nx" | "xx") if sets => {
                    if options.key_exists.replace(name == "xx").is_some() {
                        return Err(only_one("XX or NX"));
                    }
                }
                name if name != without_time && time_option(name).is_none() => return Err(unknown(word)),
                _ if options.expiry.is_some() => {
                    return Err(only_one(&format!("EX, PX, EXAT, PXAT or {}", without_time.to_uppercase())));
                }
                name => {
                    options.expiry = Some(match time_option(name) {
                        Some((unit, base)) => {
                            let number = rest.split_off_first();
                            let number = number.ok_or_else(|| CommandError::new("missing expire time"))?;
                            Expiry::At(to_time(store, args.command, number, unit, base)?)
                        }
                        None => its_expiry,
                    });
                }
            }
        }
        check_present(options.fields).map(|()| options)
    }
}

/// Parses the arguments of HEXPIRE after the time: a condition such as `NX`, and the fields.
pub(in crate::keyspace) fn to_condition_and_fields<'a>(
    mut rest: &'a [&'a [u8]],
) -> Result<(Condition, &'a [&'a [u8]]), CommandError> {
    let (mut fields, mut conditions): (&[&[u8]], Vec<&[u8]>) = (&[], Vec::new());
    while let [word, after @ ..] = rest {
        rest = after;
        match &*to_option(word) {
            "fields" => {
                check_first_list(fields)?;
                if rest.len() < 2 {
                    return Err(CommandError::new(
                        "FIELDS requires at least numfields and one field argument",
                    ));
                }
                (fields, rest) = split_fields(rest, 1, "Parameter `numFields` should be greater than 0")?;
            }
            "nx" | "xx" | "gt" | "lt" => conditions.push(word),
            _ => return Err(unknown(word)),
        }
    }
    check_present(fields)?;
    if conditions.iter().any(|condition| !condition.eq_ignore_ascii_case(conditions[0])) {
        return Err(CommandError::new("Multiple condition flags specified"));
    }
    Ok((Condition::parse(&conditions)?, fields))
}

/// Converts a number in a command to the expiry time of a field.
pub(in crate::keyspace) fn to_time(
    store: &Keyspace,
    command: &str,
    number: &[u8],
    unit: Unit,
    base: TimeBase,
) -> Result<ClusterTime, CommandError> {
    let number = to_integer(number)?;
    if number < 0 {
        return Err(CommandError::new("invalid expire time, must be >= 0"));
    }
    let time = expiry_time(command, number, unit, base, store)?.time;
    if time < ExpiringHash::TIME_MAX { Ok(time) } else { Err(invalid_time(command)) }
}

/// Some arguments of a command.
type WordList<'a> = &'a [&'a [u8]];

/// Splits the words after `FIELDS` into the fields, with `width` words each, and the remaining options.
/// `invalid` is the error for an invalid number of fields.
fn split_fields<'a>(
    words: WordList<'a>,
    width: usize,
    invalid: &str,
) -> Result<(WordList<'a>, WordList<'a>), CommandError> {
    let too_few = || CommandError::new("wrong number of arguments");
    let (count, rest) = words.split_first().ok_or_else(too_few)?;
    let count = to_integer(count).ok().and_then(to_usize).filter(|count| *count > 0);
    let count = count.ok_or_else(|| CommandError::new(invalid))?;
    rest.split_at_checked(count.saturating_mul(width)).ok_or_else(too_few)
}

fn check_first_list(earlier: &[&[u8]]) -> Result<(), CommandError> {
    if earlier.is_empty() {
        Ok(())
    } else {
        Err(CommandError::new("FIELDS keyword specified multiple times"))
    }
}

fn check_present(fields: &[&[u8]]) -> Result<(), CommandError> {
    if fields.is_empty() { Err(CommandError::new("missing FIELDS argument")) } else { Ok(()) }
}

fn only_one(options: &str) -> CommandError {
    CommandError::new(&format!("Only one of {options} arguments can be specified"))
}

fn unknown(word: &[u8]) -> CommandError {
    CommandError::new(&format!("unknown argument: {}", crate::error::quote(word)))
}
