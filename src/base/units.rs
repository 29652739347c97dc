//! Sizes and durations as people write them: `100mb`, `1.5 GiB`, `500ms`.
//!
//! Flags, environment variables, files and commands all use these functions.

/// What the suffixes `k`, `m` and `g` of a size mean. `kb` and `KiB` are always 1024 bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ShortSuffix {
    /// Powers of 1000, as in the commands and the configuration file of Redis.
    Decimal,
    /// Powers of 1024, as in the settings of quorate.
    Binary,
}

/// Parses a size in bytes. Without a unit, the number is in bytes.
pub fn parse_size(text: &str, short: ShortSuffix) -> Option<u64> {
    parse(text, |unit| {
        let base: u64 = match (unit.get(1..), short) {
            (Some(""), ShortSuffix::Decimal) => 1000,
            _ => 1024,
        };
        // Commands in the log must keep their results, so only settings take the units of Kubernetes.
        let unit = match (unit, short) {
            ("ki" | "mi" | "gi" | "ti", ShortSuffix::Binary) => &unit[..1],
            _ => unit,
        };
        match unit {
            "" | "b" => Some(1),
            "k" | "kb" | "kib" => Some(base),
            "m" | "mb" | "mib" => Some(base.pow(2)),
            "g" | "gb" | "gib" => Some(base.pow(3)),
            "t" | "tb" | "tib" => Some(base.pow(4)),
            _ => None,
        }
    })
}

/// Parses a duration. Returns milliseconds, which is also the unit of a number without one.
pub fn parse_milliseconds(text: &str) -> Option<u64> {
    parse(text, |unit| match unit {
        "" | "ms" => Some(1),
        "s" | "sec" => Some(1_000),
        "m" | "min" => Some(60_000),
        "h" => Some(3_600_000),
        _ => None,
    })
}

/// Parses a number with a unit, in upper or lower case. `factor` returns the value of a unit. Only a number
/// with a unit can have a fraction, and the result is rounded down.
fn parse(text: &str, factor: impl Fn(&str) -> Option<u64>) -> Option<u64> {
    let end = text.find(|letter: char| !letter.is_ascii_digit() && letter != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    let factor = factor(&unit.trim_start().to_ascii_lowercase())?;
    let (whole, fraction) = match number.split_once('.') {
        Some((whole, fraction)) if factor > 1 && (1..=9).contains(&fraction.len()) => (whole, fraction),
        Some(_) => return None,
        None => (number, "0"),
    };
    let fraction_factor = 10_u64.pow(u32::try_from(fraction.len()).expect("it is short"));
    let part = u128::from(fraction.parse::<u64>().ok()?) * u128::from(factor) / u128::from(fraction_factor);
    let whole = whole.parse::<u64>().ok()?.checked_mul(factor)?;
    whole.checked_add(u64::try_from(part).expect("it is less than the factor"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_the_usual_units() {
        for (text, redis, settings) in [
            ("0", 0, 0),
            ("7b", 7, 7),
            ("64k", 64_000, 64 << 10),
            ("1M", 1_000_000, 1 << 20),
            ("1.5g", 1_500_000_000, 3 << 29),
            ("100mb", 100 << 20, 100 << 20),
            ("100 MB", 100 << 20, 100 << 20),
            ("100MiB", 100 << 20, 100 << 20),
            ("1gb", 1 << 30, 1 << 30),
            ("0.5 KB", 512, 512),
            ("2TiB", 2 << 40, 2 << 40),
        ] {
            assert_eq!(parse_size(text, ShortSuffix::Decimal), Some(redis), "{text}");
            assert_eq!(parse_size(text, ShortSuffix::Binary), Some(settings), "{text}");
        }
        for text in [
            "",
            "m",
            "+1",
            "-1",
            "1.5",
            "1,5g",
            "1.g",
            ".5g",
            "1.2.3g",
            "1x",
            "1 m b",
            "1g2",
            "20000000000gb",
        ] {
            assert_eq!(parse_size(text, ShortSuffix::Binary), None, "{text:?}");
        }
    }

    #[test]
    fn only_settings_have_the_units_of_kubernetes() {
        for (text, bytes) in [("64Ki", 64 << 10), ("512Mi", 512 << 20), ("1.5Gi", 3 << 29), ("1Ti", 1 << 40)]
        {
            assert_eq!(parse_size(text, ShortSuffix::Binary), Some(bytes), "{text}");
            assert_eq!(parse_size(text, ShortSuffix::Decimal), None, "{text}");
        }
    }

    #[test]
    fn durations_are_in_milliseconds_by_default() {
        for (text, milliseconds) in [
            ("500", 500),
            ("500ms", 500),
            ("5s", 5_000),
            ("1.5 s", 1_500),
            ("1min", 60_000),
            ("2H", 7_200_000),
        ] {
            assert_eq!(parse_milliseconds(text), Some(milliseconds), "{text}");
        }
        for text in ["", "s", "1k", "0.5", "5 seconds ago", "-5s"] {
            assert_eq!(parse_milliseconds(text), None, "{text:?}");
        }
    }
}
