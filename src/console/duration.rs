//! Durations as people type and read them, such as `1.5days` or `2h 30m`.
//!
//! The parser of jiff is stricter than our options: it rejects a fraction of a day and units that do not
//! descend, and its months have no fixed length.

use std::time::Duration;

const SECOND: u128 = 1_000_000_000;
const DAY: u128 = 86_400 * SECOND;

/// How a unit is shown.
enum Shown {
    /// As its first name.
    Symbol,
    /// As its first name, with an `s` in the plural.
    Word,
    /// As a number of the next smaller unit.
    Never,
}

/// The nanoseconds and the names of each unit. Years and months have their average lengths.
const UNITS: [(u128, Shown, &[&str]); 10] = [
    (DAY * 36_525 / 100, Shown::Word, &["year", "years", "yr", "yrs", "y"]),
    (DAY * 3_044 / 100, Shown::Word, &["month", "months"]),
    (7 * DAY, Shown::Never, &["week", "weeks", "wk", "wks", "w"]),
    (DAY, Shown::Word, &["day", "days", "d"]),
    (3_600 * SECOND, Shown::Symbol, &["h", "hour", "hours", "hr", "hrs"]),
    (60 * SECOND, Shown::Symbol, &["m", "minute", "minutes", "min", "mins"]),
    (SECOND, Shown::Symbol, &["s", "second", "seconds", "sec", "secs"]),
    (1_000_000, Shown::Symbol, &["ms", "millis", "msec"]),
    (1_000, Shown::Symbol, &["us", "µs", "usec"]),
    (1, Shown::Symbol, &["ns", "nanos", "nsec"]),
];

/// Parses a sum of numbers with units in lower case. Only `0` needs no unit.
pub fn parse_duration(text: &str) -> Option<Duration> {
    if text == "0" {
        return Some(Duration::ZERO);
    }

    let (mut rest, mut sum) = (text, 0_u128);
    loop {
        let (number, after_number) = rest.split_at(rest.find(char::is_alphabetic)?);
        rest = after_number.trim_start_matches(char::is_alphabetic);
        let name = after_number.strip_suffix(rest)?;
        let (unit, ..) = UNITS.iter().find(|(.., names)| names.contains(&name))?;
        sum = sum.checked_add(multiply(number, *unit)?)?;

        if rest.trim().is_empty() {
            return (sum <= Duration::MAX.as_nanos()).then(|| Duration::from_nanos_u128(sum));
        }
    }
}

/// `number` is decimal, and may contain spaces. The product is rounded down.
fn multiply(number: &str, unit: u128) -> Option<u128> {
    let number = number.replace(char::is_whitespace, "");
    let (whole, fraction) = number.split_once('.').unwrap_or((&number, "0"));
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number(whole) || !is_number(fraction) {
        return None;
    }

    let digits: u128 = [whole, fraction].concat().parse().ok()?;
    let scale = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    Some(digits.checked_mul(unit)? / scale)
}

/// A duration in the form `2days 3h 20s`.
pub fn show_duration(duration: Duration) -> String {
    let (mut rest, mut parts) = (duration.as_nanos(), Vec::new());
    for (unit, shown, names) in &UNITS {
        let count = rest / unit;
        match (shown, count) {
            (Shown::Never, _) | (_, 0) => continue,
            (Shown::Word, 2..) => parts.push(format!("{count}{}s", names[0])),
            _ => parts.push(format!("{count}{}", names[0])),
        }
        rest %= unit;
    }

    if parts.is_empty() { "0s".to_owned() } else { parts.join(" ") }
}

/// Like `show_duration`, for whole seconds.
pub fn show_seconds(seconds: u64) -> String {
    show_duration(Duration::from_secs(seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_has_many_spellings() {
        let texts = "36h|1.5days|1d12h|12 hours 1 day| 2 160 min |35h 59m 59s 999ms 1000µs|0.5d 1.000d";
        for text in texts.split('|') {
            assert_eq!(parse_duration(text), Some(Duration::from_hours(36)), "{text}");
        }
        assert_eq!(parse_duration("0"), Some(Duration::ZERO));
        assert_eq!(parse_duration("2weeks"), Some(Duration::from_hours(14 * 24)));
        assert_eq!(parse_duration("1month"), Some(Duration::from_secs(2_630_016)));
        assert_eq!(parse_duration("1y"), Some(Duration::from_secs(31_557_600)));
    }

    #[test]
    fn unclear_and_huge_durations_are_rejected() {
        let texts = "| |5|h|1h 5|1h,5m|1,5h|.5h|1.h|1.2.3h|-1h|+1h|1 m s|1h ago|1M|1mo|1ä|٣h|\
                     18446744073709551616s|999999999999999999999999999999y";
        for text in texts.split('|') {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }

    #[test]
    fn a_shown_duration_can_be_parsed() {
        let texts = "0s|59s|1m|1h 1s|1day|15days 3h|1month 2days|2years 11months|1s 500ms|2us 1ns";
        for text in texts.split('|') {
            assert_eq!(parse_duration(text).map(show_duration).as_deref(), Some(text));
        }
        assert_eq!(parse_duration(&show_duration(Duration::MAX)), Some(Duration::MAX));
    }
}
