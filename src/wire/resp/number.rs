//! Parses and formats numbers, and matches patterns, like Redis.
//!
//! **Integers** are only accepted in the form in which they are printed: without a plus sign, leading zeros,
//! spaces or "-0". So an integer and its text can be converted into each other without a difference.
//!
//! **Patterns** (`KEYS`, `SCAN MATCH`, `CONFIG GET`) are the globs of Redis: `*`, `?`, classes with ranges
//! and `^`, and the backslash. Every pattern is valid: an unclosed class ends at the end of the pattern, and
//! a backslash at the end matches itself. If the text after a star does not match, only the last star is
//! extended: whatever an earlier star could match in addition, the last star can match as well. So the time
//! is limited by the product of both lengths.
//!
//! Differences from Redis: bytes above 127 in a range are compared as unsigned numbers, which depends on the
//! platform in Redis. An empty text matches any number of stars, such as `**`. In Redis, it only matches `*`.

/// Parses an integer in the form in which it is printed.
pub fn parse_i64(text: &[u8]) -> Option<i64> {
    let (negative, digits) = match text {
        [b'-', digits @ ..] => (true, digits),
        digits => (false, digits),
    };
    let magnitude = match digits {
        [b'0'] if !negative => 0,
        // Nineteen digits always fit into a `u64`.
        [b'1'..=b'9', ..] if digits.len() <= 19 => parse_digits(digits)?,
        _ => return None,
    };
    if negative { 0i64.checked_sub_unsigned(magnitude) } else { i64::try_from(magnitude).ok() }
}

/// Parses a number without checking for overflow. `None` if a character is not a digit.
fn parse_digits(digits: &[u8]) -> Option<u64> {
    digits
        .iter()
        .try_fold(0u64, |number, digit| digit.is_ascii_digit().then(|| number * 10 + u64::from(digit - b'0')))
}

/// Room for the text of an integer with 64 bits.
pub type IntegerText = [u8; 20];

/// Appends an integer.
pub fn format_i64(number: i64, out: &mut Vec<u8>) {
    out.extend_from_slice(write_i64(number, &mut IntegerText::default()));
}

/// Appends an unsigned integer.
pub fn format_u64(number: u64, out: &mut Vec<u8>) {
    let mut text = IntegerText::default();
    let start = write_digits(number, &mut text);
    out.extend_from_slice(&text[start..]);
}

/// Formats an integer without an allocation.
pub fn write_i64(number: i64, text: &mut IntegerText) -> &[u8] {
    let mut start = write_digits(number.unsigned_abs(), text);
    if number < 0 {
        start -= 1;
        text[start] = b'-';
    }
    &text[start..]
}

/// Writes digits at the end. Returns the position of the first one.
fn write_digits(mut number: u64, text: &mut IntegerText) -> usize {
    let mut start = text.len();
    loop {
        start -= 1;
        text[start] = b'0' + u8::try_from(number % 10).expect("a digit fits into a byte");
        number /= 10;
        if number == 0 {
            return start;
        }
    }
}

/// Formats a floating-point number like `%.17g` in C, which Redis 7.0 uses, but only with as many digits as
/// are necessary to read the same number again. Log entries use it up to cluster version 8.
pub fn format_f64(number: f64) -> String {
    if number.is_infinite() {
        return if number > 0.0 { "inf" } else { "-inf" }.into();
    }
    let scientific = format!("{number:e}");
    let (digits, exponent) = scientific.split_once('e').expect("the format has an exponent");
    let exponent: i32 = exponent.parse().expect("the exponent is a number");
    if (-4..17).contains(&exponent) { format!("{number}") } else { format!("{digits}e{exponent:+03}") }
}

/// Formats a floating-point number like Redis from version 7.2 on. Integers up to 2^62 have all their digits,
/// and other numbers only those that are necessary to read the same number again. Scripts read this text, so
/// a change needs a new cluster version.
pub fn format_double(number: f64) -> String {
    const INTEGER_MAX: f64 = 4_611_686_018_427_387_904.0;

    if number.is_infinite() {
        return if number > 0.0 { "inf" } else { "-inf" }.into();
    }
    if number.fract() == 0.0 && number.abs() <= INTEGER_MAX {
        #[expect(clippy::cast_possible_truncation, reason = "it is an integer in the range")]
        return (number as i64).to_string();
    }

    let scientific = format!("{number:e}");
    let (mantissa, exponent) = scientific.split_once('e').expect("the format has an exponent");
    let exponent: i32 = exponent.parse().expect("the exponent is a number");
    let digits = i32::try_from(mantissa.bytes().filter(u8::is_ascii_digit).count()).expect("at most 17");

    // The number of zeros after the digits. If it is negative, that of the decimal places.
    let zeros = exponent + 1 - digits;
    let is_plain = if zeros >= 0 { zeros < 8 } else { zeros > -7 || exponent.abs() < 4 };
    if is_plain { number.to_string() } else { format!("{mantissa}e{exponent:+}") }
}

/// Whether a glob pattern matches the whole text.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    matches_by(pattern, text, |byte| byte, || ())
}

/// Like [`matches()`]. Also returns its work: the steps of the search, and the bytes that it has compared.
/// Scripts are charged for that number, so a change needs a new cluster version.
pub fn matches_with_work(pattern: &[u8], text: &[u8]) -> (bool, u64) {
    let work = std::cell::Cell::new(0);
    let count = || work.set(work.get() + 1);
    let counted = |byte| {
        count();
        byte
    };
    (matches_by(pattern, text, counted, count), work.get())
}

/// Whether a glob pattern matches the whole text if case is ignored.
pub fn matches_ignoring_case(pattern: &[u8], text: &[u8]) -> bool {
    matches_by(pattern, text, |byte| byte.to_ascii_lowercase(), || ())
}

/// Whether a pattern matches the whole text, if `fold` is applied to every byte of both before a comparison.
/// Calls `on_step` for each step of the search.
fn matches_by(pattern: &[u8], text: &[u8], fold: impl Fn(u8) -> u8 + Copy, on_step: impl Fn()) -> bool {
    let (mut pattern_index, mut text_index) = (0, 0);
    // The last star that was reached: the index after it in the pattern, and the end of the text that it
    // matches so far. If the rest does not match, the star has to match one byte more.
    let mut star: Option<(usize, usize)> = None;
    while text_index < text.len() {
        on_step();
        if pattern.get(pattern_index) == Some(&b'*') {
            pattern_index += 1;
            if pattern_index == pattern.len() {
                return true;
            }
            star = Some((pattern_index, text_index));
        } else if let Some(length) = match_one(&pattern[pattern_index..], text[text_index], fold) {
            pattern_index += length;
            text_index += 1;
        } else if let Some((after_star, star_end)) = star {
            (pattern_index, text_index) = (after_star, star_end + 1);
            star = Some((pattern_index, text_index));
        } else {
            return false;
        }
    }
    pattern[pattern_index..].iter().all(|byte| *byte == b'*')
}

/// The length of the first element of `pattern`, which is not a star, if it matches `byte`.
fn match_one(pattern: &[u8], byte: u8, fold: impl Fn(u8) -> u8) -> Option<usize> {
    match pattern {
        [] => None,
        [b'?', ..] => Some(1),
        [b'[', class @ ..] => match_class(class, byte, fold).map(|length| 1 + length),
        [b'\\', escaped, ..] => (fold(*escaped) == fold(byte)).then_some(2),
        [literal, ..] => (fold(*literal) == fold(byte)).then_some(1),
    }
}

/// Like [`match_one`], for a class in brackets. `class` begins after the opening bracket.
fn match_class(class: &[u8], byte: u8, fold: impl Fn(u8) -> u8) -> Option<usize> {
    let is_negated = class.first() == Some(&b'^');
    let mut rest = &class[usize::from(is_negated)..];
    let mut is_listed = false;
    let byte = fold(byte);
    loop {
        match rest {
            [] => break,
            [b'\\', escaped, after @ ..] => {
                is_listed |= fold(*escaped) == byte;
                rest = after;
            }
            [b']', after @ ..] => {
                rest = after;
                break;
            }
            [from, b'-', to, after @ ..] => {
                let (from, to) = (fold(*from.min(to)), fold(*from.max(to)));
                is_listed |= (from..=to).contains(&byte);
                rest = after;
            }
            [literal, after @ ..] => {
                is_listed |= fold(*literal) == byte;
                rest = after;
            }
        }
    }
    (is_listed != is_negated).then_some(class.len() - rest.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_are_formatted_and_parsed() {
        for number in [0, 1, -1, 9, 10, -10, i64::MAX, i64::MIN, 1_000_000_000_000_000_000] {
            let mut out = Vec::new();
            format_i64(number, &mut out);
            assert_eq!(String::from_utf8_lossy(&out), number.to_string());
            assert_eq!(parse_i64(&out), Some(number));
        }
        let mut out = Vec::new();
        format_u64(u64::MAX, &mut out);
        assert_eq!(out, b"18446744073709551615");
    }

    /// The texts are replies of Redis 8.8 and Valkey 9.1 to ZSCORE.
    #[test]
    fn doubles_are_formatted_like_in_redis_8() {
        let texts = "0 3 -1.5 0.3 inf -inf 1798968599044502016 100000000000000000 -1000000000000000000 \
                     4611686018427387904 4611686018427389000 9e+18 9223372036854776000 1e+21 \
                     12345678901234568000000 1.2345678901234568e+24 0.0001 0.000001 1e-7 1.5e-9 1.2345e-5 \
                     1.2345678912e-4 0.0012345678912 5e-324";

        for text in texts.split(' ') {
            assert_eq!(format_double(text.parse().unwrap()), text);
        }
    }

    #[test]
    fn doubles_are_formatted_like_in_redis_7() {
        let cases = [
            (0.0, "0"),
            (3.0, "3"),
            (-1.5, "-1.5"),
            (0.1, "0.1"),
            (0.1 + 0.2, "0.30000000000000004"),
            (1_234_567.0, "1234567"),
            (1e16, "10000000000000000"),
            (1e17, "1e+17"),
            (1.5e-9, "1.5e-09"),
            (f64::NEG_INFINITY, "-inf"),
        ];
        for (number, text) in cases {
            assert_eq!(format_f64(number), text);
        }
    }

    #[test]
    fn integers_in_other_forms_are_rejected() {
        for text in [
            "",
            "-",
            "+1",
            "-0",
            "00",
            "01",
            "-01",
            " 1",
            "1 ",
            "1\n",
            "0x1",
            "1.0",
            "1e3",
            "--1",
            "1-",
            "\0",
            "1\0",
            "9223372036854775808",
            "-9223372036854775809",
            "9999999999999999999",
            "10000000000000000000",
        ] {
            assert_eq!(parse_i64(text.as_bytes()), None, "{text:?}");
        }
    }

    #[test]
    fn patterns_match_as_in_redis() {
        for (pattern, matching, others) in [
            ("*", &["x", ""][..], &[][..]),
            ("", &[""], &["x"]),
            ("A", &["A"], &["a", "AB", ""]),
            ("h?llo", &["hello"], &["hllo"]),
            ("h[ae]llo", &["hallo"], &["hillo"]),
            ("h[^e]llo", &["hallo"], &["hello"]),
            ("[a-c]", &["b"], &["d"]),
            ("[c-a]", &["a"], &["d"]),
            (r"\*", &["*"], &["x"]),
            (r"\a", &["a"], &[]),
            (r"\", &[r"\"], &[]),
            (r"[\]]", &["]"], &[]),
            (r"[a\-z]", &["-"], &["b"]),
            (r"[\", &[r"\"], &[]),
            ("[^]", &["x"], &[]),
            ("[^", &["x"], &[]),
            ("[^a", &[], &["a"]),
            ("[a", &["a"], &[]),
            ("[a-", &["a", "-"], &[]),
            ("[]-a]", &[], &["]-a]"]),
            ("[-]", &["-"], &[]),
            ("[a-]", &["]", "^"], &[]),
            ("[]", &[], &["x"]),
            ("[", &[], &["["]),
            ("*[a-c]*[x-z]", &["__b__y"], &["__b__"]),
        ] {
            let is_matching = |text: &&str| matches(pattern.as_bytes(), text.as_bytes());
            assert!(matching.iter().all(is_matching), "{pattern} matches {matching:?}");
            assert!(!others.iter().any(is_matching), "{pattern} does not match {others:?}");
        }
        assert!(matches_ignoring_case(b"gE[T-U]*", b"GETrange"));
        assert!(matches(b"[\x80-\xFF]", b"\xC0"));
    }

    /// All texts of up to `length_max` of these letters.
    fn texts(letters: &str, length_max: usize) -> Vec<String> {
        let mut texts = vec![String::new()];
        for start in 0.. {
            match texts.get(start) {
                Some(text) if text.len() < length_max => {
                    let longer: Vec<String> =
                        letters.chars().map(|letter| format!("{text}{letter}")).collect();
                    texts.extend(longer);
                }
                _ => break,
            }
        }
        texts
    }

    /// A simple and slow implementation, which tries every length for a star.
    fn matches_simply(pattern: &[u8], text: &[u8]) -> bool {
        match (pattern, text) {
            ([], _) => text.is_empty(),
            ([b'*', after @ ..], _) => (0..=text.len()).any(|length| matches_simply(after, &text[length..])),
            ([letter, after @ ..], [first, rest @ ..]) => {
                (letter == first || *letter == b'?') && matches_simply(after, rest)
            }
            (_, []) => false,
        }
    }

    #[test]
    fn patterns_with_several_stars_are_matched_by_backtracking() {
        for pattern in texts("ab*?", 5) {
            for text in texts("ab", 5) {
                let (pattern, text) = (pattern.as_bytes(), text.as_bytes());
                assert_eq!(matches(pattern, text), matches_simply(pattern, text), "{pattern:?} {text:?}");
            }
        }
    }

    #[test]
    fn many_stars_do_not_take_exponential_time() {
        let pattern = [b"a*".repeat(500), b"b".to_vec()].concat();
        assert!(!matches(&pattern, &b"a".repeat(5_000)));
    }
}
