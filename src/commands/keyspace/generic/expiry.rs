//! Expiry times of keys: EXPIRE, TTL and their variants.
//!
//! Keys expire by cluster time. The leader writes it into log entries, and changes of wall clocks do not
//! affect it. Unix times in commands are converted with the offset between wall clocks and cluster time.

use quorate_base::limits::EXPIRED_PER_COMMAND_MAX;
use quorate_base::time::WallClock;
use quorate_store::{ClusterTime, Database, Databases, Expiry, Keyspace, Value, WallOffset};

use crate::arguments::{Arguments, to_option};
use crate::error::CommandError;
use crate::help::tips;
use crate::keyspace::events;
use crate::properties::WhenFull;
use crate::spec::{Command, Keys, Outcome, Run, commands, usage};

/// The reply of TTL and its variants for a key that does not exist.
pub(in crate::keyspace) const NO_KEY: i64 = -2;

/// The reply of TTL and its variants for a key without an expiry time.
pub(in crate::keyspace) const NO_EXPIRY: i64 = -1;

/// The unit of a time in a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::keyspace) enum Unit {
    Seconds,
    Milliseconds,
}

/// The time from which a time in a command is counted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::keyspace) enum TimeBase {
    Now,
    /// The start of 1970, as for Unix times.
    Epoch,
}

/// The expiry time that a command sets.
pub(in crate::keyspace) struct ExpiryTime<'a> {
    /// The name of the command, for error texts.
    command: &'a str,
    pub(in crate::keyspace) time: ClusterTime,
    /// Whether the number in the command is above zero.
    is_positive: bool,
}

pub(crate) const COMMANDS: &[Command] = commands! {
    "expire" -3 [WRITE FAST SHORT_REPLY] [KEYSPACE] Keys::One(usage::RW_UPDATE),
        "generic" "1.0.0" "O(1)"
        "Sets the expiry time of a key in seconds from now."
        syntax "key seconds [NX | XX | GT | LT]"
        => Run::Write(|store, args| expire(store, args, Unit::Seconds, TimeBase::Now)),
        when_full: WhenFull::Expiry;
    "pexpire" -3 [WRITE FAST SHORT_REPLY] [KEYSPACE] Keys::One(usage::RW_UPDATE),
        "generic" "2.6.0" "O(1)"
        "Sets the expiry time of a key in milliseconds from now."
        syntax "key milliseconds [NX | XX | GT | LT]"
        => Run::Write(|store, args| expire(store, args, Unit::Milliseconds, TimeBase::Now)),
        when_full: WhenFull::Expiry;
    "expireat" -3 [WRITE FAST SHORT_REPLY] [KEYSPACE] Keys::One(usage::RW_UPDATE),
        "generic" "1.2.0" "O(1)"
        "Sets the expiry time of a key as Unix time in seconds."
        syntax "key unix-seconds [NX | XX | GT | LT]"
        => Run::Write(|store, args| expire(store, args, Unit::Seconds, TimeBase::Epoch)),
        when_full: WhenFull::Expiry;
    "pexpireat" -3 [WRITE FAST SHORT_REPLY] [KEYSPACE] Keys::One(usage::RW_UPDATE),
        "generic" "2.6.0" "O(1)"
        "Sets the expiry time of a key as Unix time in milliseconds."
        syntax "key unix-milliseconds [NX | XX | GT | LT]"
        => Run::Write(|store, args| expire(store, args, Unit::Milliseconds, TimeBase::Epoch)),
        when_full: WhenFull::Expiry;
    "persist" 2 [WRITE FAST SHORT_REPLY] [KEYSPACE] Keys::One(usage::RW_UPDATE),
        "generic" "2.2.0" "O(1)"
        "Removes the expiry time of a key."
        syntax "key"
        => Run::Write(persist),
        when_full: WhenFull::Expiry;
    "ttl" 2 [READONLY FAST SHORT_REPLY] [KEYSPACE] Keys::One(usage::RO_ACCESS),
        "generic" "1.0.0" "O(1)"
        "Returns the remaining time to live of a key in seconds."
        syntax "key"
        => Run::Read(|store, args| ttl(store, args, Unit::Seconds, TimeBase::Now)),
        tips: &[tips::VARYING_OUTPUT];
    "pttl" 2 [READONLY FAST SHORT_REPLY] [KEYSPACE] Keys::One(usage::RO_ACCESS),
        "generic" "2.6.0" "O(1)"
        "Returns the remaining time to live of a key in milliseconds."
        syntax "key"
        => Run::Read(|store, args| ttl(store, args, Unit::Milliseconds, TimeBase::Now)),
        tips: &[tips::VARYING_OUTPUT];
    "expiretime" 2 [READONLY FAST] [KEYSPACE] Keys::One(usage::RO_ACCESS),
        "generic" "7.0.0" "O(1)"
        "Returns the expiry time of a key as Unix time in seconds."
        syntax "key"
        => Run::Read(|store, args| ttl(store, args, Unit::Seconds, TimeBase::Epoch));
    "pexpiretime" 2 [READONLY FAST] [KEYSPACE] Keys::One(usage::RO_ACCESS),
        "generic" "7.0.0" "O(1)"
        "Returns the expiry time of a key as Unix time in milliseconds."
        syntax "key"
        => Run::Read(|store, args| ttl(store, args, Unit::Milliseconds, TimeBase::Epoch));
    "_expire" 1 [WRITE INTERNAL ROUTINE KEEPS_LIVE_KEYS] [] Keys::None,
        "generic" "1.0.0" "O(N)"
        "Deletes expired keys."
        => Run::WriteDatabases(remove_expired);
    "_clocks" 3 [WRITE INTERNAL ROUTINE] [] Keys::None,
        "generic" "1.0.0" "O(1)"
        "Sets how many milliseconds the wall clocks are ahead of cluster time, and whether that is doubtful."
        => Run::WriteDatabases(set_wall_offset);
};

/// The unit and the base of the time after the option `ex`, `px`, `exat` or `pxat`. `None` for other options.
pub(in crate::keyspace) fn time_option(option: &str) -> Option<(Unit, TimeBase)> {
    match option {
        "ex" => Some((Unit::Seconds, TimeBase::Now)),
        "px" => Some((Unit::Milliseconds, TimeBase::Now)),
        "exat" => Some((Unit::Seconds, TimeBase::Epoch)),
        "pxat" => Some((Unit::Milliseconds, TimeBase::Epoch)),
        _ => None,
    }
}

/// Converts a number in a command, which counts `unit`s from `base`, to cluster time. Times before 1970 count
/// as 1970.
pub(in crate::keyspace) fn expiry_time<'a>(
    command: &'a str,
    number: i64,
    unit: Unit,
    base: TimeBase,
    store: &Keyspace,
) -> Result<ExpiryTime<'a>, CommandError> {
    let milliseconds = match unit {
        Unit::Seconds => number.checked_mul(1000),
        Unit::Milliseconds => Some(number),
    };
    let start = match base {
        TimeBase::Now => i64::try_from(store.clock().0).unwrap_or(i64::MAX),
        TimeBase::Epoch => 0,
    };
    let time = milliseconds.and_then(|milliseconds| milliseconds.checked_add(start));
    let time = time.ok_or_else(|| invalid_time(command))?;
    let time = u64::try_from(time).unwrap_or(0);
    let time = match base {
        TimeBase::Now => ClusterTime(time),
        TimeBase::Epoch => store.wall_offset().time(WallClock(time)),
    };
    Ok(ExpiryTime { command, time, is_positive: number > 0 })
}

impl ExpiryTime<'_> {
    /// The time, or an error if the number in the command is zero or negative. For SET, GETEX and similar
    /// commands. EXPIRE accepts any number, and HEXPIRE accepts zero.
    pub(in crate::keyspace) fn if_positive(self) -> Result<ClusterTime, CommandError> {
        if self.is_positive { Ok(self.time) } else { Err(invalid_time(self.command)) }
    }
}

pub(in crate::keyspace) fn invalid_time(command: &str) -> CommandError {
    CommandError::new(&format!("invalid expire time in '{command}' command"))
}

/// `EXPIRE key seconds [NX | XX] [GT | LT]` and its variants.
fn expire(store: &mut Keyspace, args: &Arguments<'_>, unit: Unit, base: TimeBase) -> Outcome {
    let condition = Condition::parse(&args[2..])?;
    let new = expiry_time(args.command, args.integer(1)?, unit, base, store)?.time;
    let key = args.key(0)?;
    let Some(entry) = store.get(&key) else { return Ok(Value::flag(false)) };
    let is_met = condition.is_met(entry.expires_at(), new);
    if is_met {
        events::set_expiry(store, key, Expiry::At(new));
    }
    Ok(Value::flag(is_met))
}

/// The condition under which EXPIRE changes an expiry time. A key without an expiry time counts as expiring
/// last.
#[derive(Default)]
pub(in crate::keyspace) struct Condition {
    /// `NX`
    no_expiry: bool,
    /// `XX`
    has_expiry: bool,
    /// `GT`
    is_later: bool,
    /// `LT`
    is_earlier: bool,
}

impl Condition {
    pub(in crate::keyspace) fn parse(options: &[&[u8]]) -> Result<Condition, CommandError> {
        let mut found = Condition::default();
        for option in options {
            match &*to_option(option) {
                "nx" => found.no_expiry = true,
                "xx" => found.has_expiry = true,
                "gt" => found.is_later = true,
                "lt" => found.is_earlier = true,
                _ => return Err(unsupported(option)),
            }
        }
        if found.no_expiry && (found.has_expiry || found.is_later || found.is_earlier) {
            let text = "NX and XX, GT or LT options at the same time are not compatible";
            return Err(CommandError::new(text));
        }
        if found.is_later && found.is_earlier {
            return Err(CommandError::new("GT and LT options at the same time are not compatible"));
        }
        Ok(found)
    }

    /// Whether the expiry time `old` may be replaced by `new`.
    pub(in crate::keyspace) fn is_met(&self, old: Option<ClusterTime>, new: ClusterTime) -> bool {
        !(self.no_expiry && old.is_some()
            || self.has_expiry && old.is_none()
            || self.is_later && old.is_none_or(|old| new <= old)
            || self.is_earlier && old.is_some_and(|old| new >= old))
    }
}

/// The error for an unknown option. As in Redis, it shows the option up to the first zero byte. Unlike in
/// Redis, the length is limited and line breaks are removed.
fn unsupported(option: &[u8]) -> CommandError {
    const SHOWN_BYTES_MAX: usize = 64;
    let length = option.iter().take(SHOWN_BYTES_MAX).take_while(|byte| **byte != 0).count();
    let shown = String::from_utf8_lossy(&option[..length]);
    CommandError::new(&format!("Unsupported option {}", shown.replace(['\r', '\n'], " ")))
}

/// `PERSIST key`: returns whether the key had an expiry time.
fn persist(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let key = args.key(0)?;
    let has_expiry = store.get(&key).is_some_and(|entry| entry.expires_at().is_some());
    if has_expiry {
        events::set_expiry(store, key, Expiry::Never);
    }
    Ok(Value::flag(has_expiry))
}

/// `TTL key` and its variants.
fn ttl(store: &Keyspace, args: &Arguments<'_>, unit: Unit, base: TimeBase) -> Outcome {
    let Some(entry) = store.inspect(&args.key(0)?) else { return Ok(Value::Integer(NO_KEY)) };
    let Some(expiry) = entry.expires_at() else { return Ok(Value::Integer(NO_EXPIRY)) };
    let milliseconds = milliseconds_until(store, expiry, base);
    let number = match unit {
        // Half seconds are rounded up, as in Redis.
        Unit::Seconds => milliseconds.saturating_add(500) / 1000,
        Unit::Milliseconds => milliseconds,
    };
    Ok(Value::Integer(i64::try_from(number).unwrap_or(i64::MAX)))
}

/// The milliseconds from `base` to an expiry time. With `TimeBase::Now`, 0 if that time has passed.
pub(in crate::keyspace) fn milliseconds_until(store: &Keyspace, expiry: ClusterTime, base: TimeBase) -> u64 {
    match base {
        TimeBase::Now => expiry.0.saturating_sub(store.now().0),
        TimeBase::Epoch => store.wall_offset().wall(expiry).0,
    }
}

/// `_expire`: deletes expired keys. The leader appends this command to the log when a key has expired.
fn remove_expired(databases: &mut Databases, _: Database, _: &Arguments<'_>) -> Outcome {
    Ok(Value::count(databases.remove_expired(EXPIRED_PER_COMMAND_MAX)))
}

/// `_clocks milliseconds 0|1`: stores how far the wall clocks are ahead of cluster time, and whether that is
/// doubtful. The offset is in the log so that all nodes convert Unix times in the same way.
fn set_wall_offset(databases: &mut Databases, _: Database, args: &Arguments<'_>) -> Outcome {
    let (milliseconds, is_doubtful) = (args.integer(0)?, args.integer(1)? != 0);
    databases.set_wall_offset(WallOffset { milliseconds, is_doubtful });
    Ok(Value::Okay)
}
