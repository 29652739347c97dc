//! Converts the expiry times in the commands and values of a source.
//!
//! A copy must not delete a key by itself while commands of the source are missing: one of them may extend
//! its time. So both the cluster that follows a server and the store that executes an append-only file get
//! other times than the source has.

use quorate_rdb::Part;

use super::requests::Words;
use super::syntax::{is_one_of, number};

/// More than 1,100 years, in milliseconds.
pub(super) const DELAY: u64 = 1 << 45;

/// Times from this one on, which is in the year 3049, get no delay. Unix time in milliseconds. Up to it, a
/// delayed time is still valid for a field of a hash.
const DISTANT: u64 = DELAY - (1 << 40);

/// Delayed times are below this one.
pub(super) const DELAYED_END: u64 = DELAY + DISTANT;

/// Earlier times count as this one: a day. The cluster shifts the times of its keys slightly when its clock
/// is corrected, which must not move a delayed time below [`DELAY`].
const EARLIEST: u64 = 86_400_000;

/// How expiry times are converted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Expiries {
    /// They stay as they are.
    Unchanged,
    /// They are moved into the distant future, by [`DELAY`].
    Delayed,
    /// Earlier ones are replaced by this time.
    NotBefore(u64),
}

impl Expiries {
    /// Converts a Unix time in milliseconds. Times keep their order, on which options such as GT depend.
    pub(super) fn time(self, time: u64) -> u64 {
        match (self, time) {
            (Expiries::NotBefore(first), _) => time.max(first),
            (Expiries::Delayed, ..DISTANT) => time.max(EARLIEST) + DELAY,
            // A real time before the year 4164 would be mistaken for a delayed one.
            (Expiries::Delayed, _) => time.max(DELAYED_END + EARLIEST),
            (Expiries::Unchanged, _) => time,
        }
    }

    /// Converts the expiry time of a field of a hash.
    pub(super) fn part(self, part: Part<'_>) -> Part<'_> {
        match part {
            Part::Field(field, value, time) => Part::Field(field, value, time.map(|time| self.time(time))),
            other => other,
        }
    }

    /// Converts the number after an option such as `EX`, or the one of a command such as `EXPIRE`. `now` is
    /// the Unix time in milliseconds from which relative times count. `None` if `name` is about no expiry
    /// time, or if `word` is no number.
    pub(super) fn argument(self, name: &[u8], word: &[u8], now: u64) -> Option<Vec<u8>> {
        let (factor, start) = match &*name.to_ascii_lowercase() {
            b"ex" | b"expire" | b"hexpire" | b"setex" => (1000, now),
            b"px" | b"pexpire" | b"hpexpire" | b"psetex" => (1, now),
            b"exat" | b"expireat" | b"hexpireat" => (1000, 0),
            b"pxat" | b"pexpireat" | b"hpexpireat" => (1, 0),
            _ => return None,
        };
        let time = start.saturating_add_signed(number::<i64>(word)?.saturating_mul(factor));
        Some(self.time(time).to_string().into_bytes())
    }

    /// Converts the expiry time in a command, and makes it absolute. Leaves an invalid command as it is, so
    /// that it fails.
    pub(super) fn command(self, mut words: Words, now: u64) -> Words {
        let name = words[0].to_ascii_lowercase();
        let first_option = match &name[..] {
            b"set" => Some(3),
            b"getex" => Some(2),
            b"msetex" => {
                words.get(1).and_then(|count| number::<u32>(count)).map(|count| 2 + 2 * count as usize)
            }
            _ => None,
        };
        if let Some(first) = first_option {
            self.convert_option(words.get_mut(first..).unwrap_or_default(), now);
        } else if let Some(time) = words.get(2).and_then(|word| self.argument(&name, word, now)) {
            if !name.ends_with(b"setex") {
                words[0] = if name[0] == b'h' { b"HPEXPIREAT".to_vec() } else { b"PEXPIREAT".to_vec() };
                words[2] = time;
            } else if words.len() == 4 {
                words.remove(2);
                words[0] = b"SET".to_vec();
                words.extend([b"PXAT".to_vec(), time]);
            }
        }
        words
    }

    /// Replaces an option such as `EX 5` by `PXAT` and the converted time.
    fn convert_option(self, options: &mut [Vec<u8>], now: u64) {
        let mut at = 0;
        while at + 1 < options.len() {
            if let Some(time) = self.argument(&options[at], &options[at + 1], now) {
                (options[at], options[at + 1]) = (b"PXAT".to_vec(), time);
                return;
            }
            // The value of a condition can look like an option.
            at += if is_one_of(&options[at], &["ifeq", "ifne", "ifdeq", "ifdne"]) { 2 } else { 1 };
        }
    }
}

/// The real time for a time that may be delayed.
pub(super) fn without_delay(time: u64) -> u64 {
    if (DELAY..DELAYED_END).contains(&time) { time - DELAY } else { time }
}

#[cfg(test)]
mod tests {
    use super::super::syntax::{from_text, to_text};
    use super::*;

    #[test]
    fn all_commands_that_set_an_expiry_time_get_an_absolute_one() {
        for (command, expected) in [
            ("SET k v", "SET k v"),
            ("SET px 5", "SET px 5"),
            ("SET k v PXAT 5", "SET k v PXAT 900"),
            ("set k v nx EX 5", "set k v nx PXAT 6000"),
            ("SET k v IFEQ px EX 5", "SET k v IFEQ px PXAT 6000"),
            ("SETEX k 5 v", "SET k v PXAT 6000"),
            ("GETEX k EXAT 7", "GETEX k PXAT 7000"),
            ("MSETEX 2 ex 1 px 2 NX PX 7", "MSETEX 2 ex 1 px 2 NX PXAT 1007"),
            ("PEXPIREAT k 7000", "PEXPIREAT k 7000"),
            ("expire k 7 NX", "PEXPIREAT k 8000 NX"),
            ("EXPIRE k -1", "PEXPIREAT k 900"),
            ("EXPIRE k soon", "EXPIRE k soon"),
            ("HEXPIRE k 7 FIELDS 1 f", "HPEXPIREAT k 8000 FIELDS 1 f"),
            ("PERSIST k", "PERSIST k"),
        ] {
            assert_eq!(to_text(&Expiries::NotBefore(900).command(from_text(command), 1_000)), expected);
        }
    }

    #[test]
    fn no_time_is_earlier_after_the_delay_was_removed() {
        let round_trip = |time| without_delay(Expiries::Delayed.time(time));
        assert_eq!(Expiries::Delayed.time(1_800_000_000_000), 1_800_000_000_000 + DELAY);
        for time in [1_800_000_000_000, DISTANT - 1, 1 << 46, u64::MAX >> 1] {
            assert_eq!(round_trip(time), time);
        }
        assert_eq!([round_trip(0), round_trip(DELAY)], [EARLIEST, DELAYED_END + EARLIEST]);
        let times = [0, 1_800_000_000_000, 1 << 44, DISTANT - 1, DISTANT, DELAY, DELAYED_END, 1 << 46];
        assert!(times.map(|time| Expiries::Delayed.time(time)).is_sorted());
    }
}
