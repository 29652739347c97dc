//! INCREX: increments a number within bounds, and sets its expiry time. Rate limiters use it.

use std::ops::RangeInclusive;

use quorate_store::{EntryRef, Expiry, Keyspace, Score, Value};
use quorate_wire::resp::number::parse_i64;

use super::decimal::{Decimal, Number};
use crate::arguments::{Arguments, to_integer, to_option};
use crate::error::CommandError;
use crate::keyspace::events;
use crate::keyspace::generic::expiry::{expiry_time, time_option};
use crate::spec::{Command, Keys, Outcome, Run, commands, usage};

pub(crate) const COMMANDS: &[Command] = commands! {
    "increx" -2 [WRITE DENYOOM FAST VERSION_6] [STRING] Keys::One(usage::RW_ACCESS_UPDATE),
        "string" "8.8.0" "O(1)"
        "Increments the value of a key within bounds. Returns the value and the increment that was applied."
        syntax "key [BYFLOAT increment | BYINT increment] [SATURATE] [LBOUND minimum] [UBOUND maximum] [EX \
                seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | PERSIST] [ENX]"
        => Run::Write(increx);
};

/// The kind of the numbers. Both are calculated as `i128`: a decimal number as the content of a [`Decimal`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum NumberKind {
    Integer,
    Decimal,
}

impl NumberKind {
    /// All finite numbers of this kind. The ends of `i128` stand for the infinities.
    fn range(self) -> RangeInclusive<i128> {
        match self {
            NumberKind::Integer => i64::MIN.into()..=i64::MAX.into(),
            NumberKind::Decimal => i128::MIN + 1..=i128::MAX - 1,
        }
    }

    /// Parses a number. `name` describes it in the error.
    fn parse(self, word: &[u8], name: &str) -> Result<i128, CommandError> {
        let (number, problem) = match self {
            NumberKind::Integer => (parse_i64(word).map(i128::from), "is not an integer or out of range"),
            NumberKind::Decimal => {
                let number = Number::parse(word).map(|number| match number {
                    Number::Finite(Decimal(number)) => number,
                    Number::Infinite if word.starts_with(b"-") => i128::MIN,
                    Number::Infinite => i128::MAX,
                });
                (number, "is not a valid float")
            }
        };
        number.ok_or_else(|| CommandError::new(&format!("{name} {problem}")))
    }

    fn text(self, number: i128) -> String {
        if self == NumberKind::Integer { number.to_string() } else { Decimal(number).to_string() }
    }

    /// The reply for a number. `None` if it is out of range.
    fn reply(self, number: i128) -> Option<Value> {
        match self {
            NumberKind::Integer => i64::try_from(number).ok().map(Value::Integer),
            NumberKind::Decimal => self.text(number).parse().ok().and_then(Score::new).map(Value::Double),
        }
    }
}

fn is_infinite(number: i128) -> bool {
    number == i128::MIN || number == i128::MAX
}

/// The options of INCREX.
struct Increment {
    kind: NumberKind,
    by: i128,
    bounds: RangeInclusive<i128>,
    /// Whether a sum beyond the bounds is replaced by the nearest bound. Otherwise nothing changes.
    saturates: bool,
    expiry: Expiry,
    /// Whether an existing expiry time is kept (`ENX`).
    keeps_expiry: bool,
}

impl Increment {
    fn parse(store: &Keyspace, args: &Arguments<'_>) -> Result<Increment, CommandError> {
        let (mut by, mut lowest, mut highest, mut expiry) = (None, None, None, None);
        let (mut kind, mut saturates, mut keeps_expiry) = (NumberKind::Integer, false, false);
        let mut rest = args[1..].iter().copied();
        while let Some(option) = rest.next() {
            let option = to_option(option);
            let mut argument = || rest.next().ok_or_else(CommandError::syntax);
            match (&*option, time_option(&option)) {
                ("byint" | "byfloat", _) if by.is_none() => {
                    kind = if option == "byint" { NumberKind::Integer } else { NumberKind::Decimal };
                    by = Some(kind.parse(argument()?, "Increment")?);
                    if by.is_some_and(is_infinite) {
                        return Err(CommandError::new("BYFLOAT increment cannot be Infinity"));
                    }
                }
                ("lbound", _) if lowest.is_none() => lowest = Some(argument()?),
                ("ubound", _) if highest.is_none() => highest = Some(argument()?),
                ("saturate", _) if !saturates => saturates = true,
                ("enx", _) if !keeps_expiry && expiry != Some(None) => keeps_expiry = true,
                ("persist", _) if expiry.is_none() && !keeps_expiry => expiry = Some(None),
                (_, Some(time)) if expiry.is_none() => expiry = Some(Some((time, argument()?))),
                _ => return Err(CommandError::syntax()),
            }
        }
        let lowest = lowest.map_or(Ok(*kind.range().start()), |word| kind.parse(word, "LBOUND"))?;
        let highest = highest.map_or(Ok(*kind.range().end()), |word| kind.parse(word, "UBOUND"))?;
        if lowest > highest {
            return Err(CommandError::new("LBOUND can't be greater than UBOUND"));
        }
        let expiry = match expiry {
            None if keeps_expiry => return Err(CommandError::new("ENX flag requires an expiration")),
            None => Expiry::Keep,
            Some(None) => Expiry::Never,
            Some(Some(((unit, base), number))) => {
                Expiry::At(expiry_time(args.command, to_integer(number)?, unit, base, store)?.if_positive()?)
            }
        };
        Ok(Increment { kind, by: by.unwrap_or(1), bounds: lowest..=highest, saturates, expiry, keeps_expiry })
    }
}

/// `INCREX key [option ...]`
fn increx(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let Increment { kind, by, bounds, saturates, expiry, keeps_expiry } = Increment::parse(store, args)?;
    let key = args.key(0)?;
    let old = kind.parse(store.string(&key)?.unwrap_or(b"0"), "value")?;
    if is_infinite(old) {
        return Err(CommandError::new("value cannot be Infinity"));
    }
    let overflow = || CommandError::new("applied increment would overflow");
    let reply = |new: i128| {
        if is_infinite(new) {
            return Err(CommandError::new("applied increment would be Infinity"));
        }
        let both = kind.reply(new).zip(new.checked_sub(old).and_then(|applied| kind.reply(applied)));
        both.map(|both| Value::Array(<[Value; 2]>::from(both).into())).ok_or_else(overflow)
    };
    let sum =
        old.checked_add(by).ok_or_else(|| CommandError::new("increment would produce NaN or Infinity"))?;
    if !saturates && !bounds.contains(&sum) {
        return reply(old);
    }
    let new = sum.clamp(*bounds.start(), *bounds.end());
    let (reply, expires) = (reply(new)?, store.get(&key).and_then(EntryRef::expires_at).is_some());
    let expiry = if keeps_expiry && expires { Expiry::Keep } else { expiry };
    let is_deleted = matches!(expiry, Expiry::At(time) if time <= store.clock());
    store.put(key.clone(), kind.text(new).into(), expiry);
    if !is_deleted {
        store.notify(&key, if kind == NumberKind::Integer { "incrby" } else { "incrbyfloat" });
        match expiry {
            Expiry::At(_) => store.notify(&key, events::EXPIRE),
            Expiry::Never if expires => store.notify(&key, events::PERSIST),
            Expiry::Never | Expiry::Keep => {}
        }
    }
    Ok(reply)
}
