//! Times and log positions as people type and read them.

use std::fmt;

use clap::Arg;
use jiff::Timestamp;
use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;
use quorate_base::time::WallClock;
use quorate_console::arguments::option;
use quorate_console::parse_duration;

const FORMS: &str = "use a position such as 90210, or a time such as '2026-03-01 14:30:05', \
                     2026-03-01T13:30:05.250Z, 14:30 or '10 minutes ago'";

/// A point in the history of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Point {
    /// The index of a log entry.
    Position(u64),
    /// A time.
    Time(WallClock),
}

impl Point {
    /// An option whose value is a point.
    pub(super) fn option(name: &'static str, help: &'static str) -> Arg {
        option(name, "TIME|POSITION", help).value_parser(move |text: &str| {
            parse(text, Timestamp::now(), local_zone()).map_err(|why| format!("--{name} is {text:?}: {why}"))
        })
    }

    /// Whether an entry is after this point. `time` is `None` for an entry without commands.
    pub(super) fn is_before(self, index: u64, time: Option<WallClock>) -> bool {
        match self {
            Point::Position(position) => position < index,
            Point::Time(point) => time.is_some_and(|time| point.0 < time.0),
        }
    }

    /// The point directly before this one.
    pub(super) fn previous(self) -> Point {
        match self {
            Point::Position(position) => Point::Position(position.saturating_sub(1)),
            Point::Time(time) => Point::Time(WallClock(time.0.saturating_sub(1))),
        }
    }
}

impl fmt::Display for Point {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Point::Position(position) => write!(formatter, "position {position}"),
            Point::Time(time) => formatter.write_str(&show_time(*time)),
        }
    }
}

/// The time zone of this machine. `None` if the variable `TZ` is not valid.
fn local_zone() -> Option<TimeZone> {
    // Containers often have no files about time zones.
    TimeZone::try_system().ok().or_else(|| std::env::var_os("TZ").is_none().then_some(TimeZone::UTC))
}

/// A time in the local time zone, as one word that options accept.
pub(super) fn show_time(time: WallClock) -> String {
    thread_local!(static ZONE: TimeZone = local_zone().unwrap_or(TimeZone::UTC));
    let time = i64::try_from(time.0).ok().and_then(|time| Timestamp::from_millisecond(time).ok());
    let time = time.unwrap_or(Timestamp::MAX);
    format!("{:.3}", time.display_with_offset(ZONE.with(|zone| zone.to_offset(time))))
}

fn parse(text: &str, now: Timestamp, local: Option<TimeZone>) -> Result<Point, String> {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    if let Ok(position) = text.parse() {
        return Ok(Point::Position(position));
    }
    let time = if let Some(seconds) = text.strip_prefix('@') {
        seconds.parse().ok().and_then(|seconds| Timestamp::from_second(seconds).ok()).ok_or(FORMS)?
    } else if let Some(duration) = text.to_lowercase().strip_suffix(" ago") {
        parse_duration(duration).and_then(|span| now.checked_sub(span).ok()).ok_or(FORMS)?
    } else {
        parse_time(&text.to_uppercase(), now, local)?
    };
    Ok(Point::Time(WallClock(u64::try_from(time.as_millisecond()).map_err(|_| "this is before 1970")?)))
}

/// Parses a time of day, with or without a date and a time zone. `text` is in upper case.
fn parse_time(text: &str, now: Timestamp, local: Option<TimeZone>) -> Result<Timestamp, String> {
    if !text.contains(':') {
        return Err(format!("a time needs hours and minutes; {FORMS}"));
    }
    let text = text.replace(" +", "+").replace(" -", "-");
    // A single digit for the hour.
    let hour_end = text.find(':').unwrap_or(0);
    let hour = text[..hour_end].trim_end_matches(|letter: char| letter.is_ascii_digit()).len();
    let text = format!("{}{:0>2}{}", &text[..hour], &text[hour..hour_end], &text[hour_end..]);
    if let Ok(time) = text.parse::<Timestamp>() {
        return Ok(time);
    }
    let (text, zone) = match ["UTC", "GMT", "Z"].iter().find_map(|name| text.strip_suffix(name)) {
        Some(rest) => (rest.trim_end(), TimeZone::UTC),
        None => {
            (&*text, local.ok_or("the variable TZ names no known time zone; add an offset such as +01:00")?)
        }
    };
    // The parsers below would ignore an offset or the name of a time zone.
    if text[hour..].contains(['+', '-', '[']) {
        return Err(format!("an offset needs a date; {FORMS}"));
    }
    let civil = match text.parse::<DateTime>() {
        Ok(civil) => civil,
        Err(_) => zone.to_datetime(now).date().to_datetime(text.parse::<Time>().map_err(|_| FORMS)?),
    };
    let skipped_or_repeated = "the clocks were changed at this time, so add an offset such as +01:00";
    zone.to_ambiguous_timestamp(civil).unambiguous().map_err(|_| skipped_or_repeated.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_in_berlin(text: &str) -> Result<Point, String> {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        parse(text, "2026-03-01T14:00:00Z".parse().unwrap(), Some(zone))
    }

    #[test]
    fn times_have_the_usual_forms() {
        let expected: Timestamp = "2026-03-01T08:30:00Z".parse().unwrap();
        let expected = Point::Time(WallClock(expected.as_millisecond().unsigned_abs()));
        let texts = "2026-03-01 09:30|2026-03-01T09:30:00|2026-03-01 9:30|9:30| 09:30:00.000 |09:30:00,0009|\
                     2026-03-01t08:30z|2026-03-01 08:30 UTC|8:30 utc|08:30Z|2026-03-01 03:30:00 -0500|\
                     2026-03-01\u{a0}14:00+05:30|2026-03-01 09:30:00+01|@1772353800|5h 30m ago|\
                     330 Minutes ago";
        for text in texts.split('|') {
            assert_eq!(parse_in_berlin(text), Ok(expected), "{text}");
        }
        let Point::Time(time) = expected else { unreachable!() };
        let time = WallClock(time.0 + 7);
        assert_eq!(parse_in_berlin(&show_time(time)), Ok(Point::Time(time)));
        assert_eq!(parse_in_berlin("90210"), Ok(Point::Position(90_210)));
    }

    #[test]
    fn unclear_times_are_rejected() {
        let texts = "|2026-03-01|03/01/2026 09:30|01.03.2026 09:30|9:30 pm|2026-03-01 09:30 PM|9:30+02:00|\
                     2026-03-01 09:30 EST|2026-02-30 09:30|25:00|yesterday|-5|1.5|90,210|5 ago|ä:ö|\
                     2026-03-01T09:30[Asia/Tokyo]|1960-01-01 00:00|2026-03-29 02:30|2025-10-26 02:30";
        for text in texts.split('|') {
            assert!(parse_in_berlin(text).is_err(), "{text}: {:?}", parse_in_berlin(text));
        }
        assert!(parse("09:30", Timestamp::UNIX_EPOCH, None).is_err_and(|error| error.contains("TZ")));
    }
}
