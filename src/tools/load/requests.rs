//! Encodes requests, and generates their values.
//!
//! The constant parts of requests are encoded once. Values are slices of one long random text, whose offset
//! depends on the number of the value. For a linearizability check, a value starts with its number, so that
//! all values differ and a value from the server can be compared with the one that was written.

use quorate_base::prng::Prng;
use quorate_wire::resp::number::format_u64;

use super::plan::{Kind, Plan, ValueSize};

/// Number of digits in a key.
const DIGITS: usize = 12;

/// Number of hexadecimal digits at the start of a unique value.
pub(crate) const STAMP_BYTES: usize = 16;

/// Number of different offsets in the text.
const OFFSETS: usize = 4096;

/// The characters in values. None needs escaping in logs and shells.
const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.";

#[derive(Debug)]
pub(super) struct Requests {
    /// For each kind, the bytes before the digits of the key.
    headers: [Vec<u8>; Kind::ALL.len()],
    /// For each kind, the prefix of its keys.
    prefixes: [String; Kind::ALL.len()],
    values: Values,
    /// The bytes between key and value if all values have the same length.
    separator: Vec<u8>,
}

impl Requests {
    pub(super) fn new(plan: &Plan) -> Requests {
        let prefixes = Kind::ALL.map(|kind| prefix(kind, &plan.prefix));
        let headers = Kind::ALL.map(|kind| header(kind, &prefixes[kind.index()]));
        let mut separator = Vec::new();
        append_separator(plan.value.high, &mut separator);
        let values = Values::new(plan.value, plan.is_checked, plan.seed);
        Requests { headers, prefixes, values, separator }
    }

    /// Appends a request to `buffer`. `value` is the number of the value to write.
    pub(super) fn encode(&self, kind: Kind, key: u32, value: u64, buffer: &mut Vec<u8>) {
        buffer.extend_from_slice(&self.headers[kind.index()]);
        match kind {
            Kind::Ping => {}
            Kind::Get | Kind::Incr => {
                buffer.extend_from_slice(&digits(key));
                buffer.extend_from_slice(b"\r\n");
            }
            Kind::Set => {
                buffer.extend_from_slice(&digits(key));
                if self.values.size.low == self.values.size.high {
                    buffer.extend_from_slice(&self.separator);
                } else {
                    append_separator(self.values.length(value), buffer);
                }
                self.values.append(value, buffer);
                buffer.extend_from_slice(b"\r\n");
            }
        }
    }

    /// The complete key, with its prefix.
    pub(super) fn key(&self, kind: Kind, key: u32) -> Vec<u8> {
        [self.prefixes[kind.index()].as_bytes(), &digits(key)].concat()
    }

    /// The number of the request that wrote this value, or `None` if no request wrote exactly this value.
    pub(super) fn number_of(&self, value: &[u8]) -> Option<u64> {
        self.values.number_of(value)
    }
}

/// The prefix of the keys for one kind of request. It differs for values and counters, so that INCR never
/// finds a value that SET has written. `common` is the prefix of all keys.
fn prefix(kind: Kind, common: &str) -> String {
    match kind {
        Kind::Set | Kind::Get => format!("{common}key:"),
        Kind::Incr => format!("{common}counter:"),
        Kind::Ping => String::new(),
    }
}

/// The encoded request up to the digits of the key, such as `*2\r\n$3\r\nGET\r\n$16\r\nkey:`.
fn header(kind: Kind, prefix: &str) -> Vec<u8> {
    let words = match kind {
        Kind::Set => 3,
        Kind::Get | Kind::Incr => 2,
        Kind::Ping => return b"*1\r\n$4\r\nPING\r\n".to_vec(),
    };
    let name = kind.name().to_uppercase();
    let key_bytes = prefix.len() + DIGITS;
    format!("*{words}\r\n${}\r\n{name}\r\n${key_bytes}\r\n{prefix}", name.len()).into_bytes()
}

/// Appends the bytes between a key and a value of this length.
fn append_separator(length: usize, buffer: &mut Vec<u8>) {
    buffer.extend_from_slice(b"\r\n$");
    format_u64(length as u64, buffer);
    buffer.extend_from_slice(b"\r\n");
}

/// The number of a key in decimal, with leading zeros.
fn digits(key: u32) -> [u8; DIGITS] {
    let mut digits = [b'0'; DIGITS];
    let mut rest = key;
    for digit in digits.iter_mut().rev() {
        if rest == 0 {
            break;
        }
        *digit += u8::try_from(rest % 10).expect("a digit is small");
        rest /= 10;
    }
    digits
}

/// The values to write, each identified by a number.
#[derive(Debug)]
struct Values {
    size: ValueSize,
    /// Whether a value begins with its number.
    is_stamped: bool,
    /// The random text of which values are slices.
    text: Vec<u8>,
}

impl Values {
    fn new(size: ValueSize, is_stamped: bool, seed: u64) -> Values {
        let mut prng = Prng::new(seed);
        let letter = |_| LETTERS[usize::try_from(prng.below(64)).expect("it is less than 64")];
        Values { size, is_stamped, text: (0..size.high + OFFSETS).map(letter).collect() }
    }

    /// The random length of the value with this number. The number is the seed, so that [`Values::number_of`]
    /// finds the same length.
    fn length(&self, number: u64) -> usize {
        let span = (self.size.high - self.size.low) as u64;
        if span == 0 {
            return self.size.low;
        }
        self.size.low + usize::try_from(Prng::new(number).below(span + 1)).expect("a length is small")
    }

    /// Appends the value with this number.
    fn append(&self, number: u64, buffer: &mut Vec<u8>) {
        let mut length = self.length(number);
        if self.is_stamped {
            buffer.extend_from_slice(&stamp(number));
            length -= STAMP_BYTES;
        }
        buffer.extend_from_slice(self.text(number, length));
    }

    /// The slice of the random text for the value with this number.
    fn text(&self, number: u64, length: usize) -> &[u8] {
        let offset = usize::try_from(number % OFFSETS as u64).expect("it is less than the number of offsets");
        &self.text[offset..offset + length]
    }

    /// The number in the stamp at the start of `value`. `None` unless the whole value equals the one that
    /// `append` generates for this number.
    fn number_of(&self, value: &[u8]) -> Option<u64> {
        let (start, text) = value.split_first_chunk::<STAMP_BYTES>()?;
        let number = u64::from_str_radix(str::from_utf8(start).ok()?, 16).ok()?;
        let is_complete = *start == stamp(number) && value.len() == self.length(number);
        (is_complete && text == self.text(number, text.len())).then_some(number)
    }
}

/// The number of a value as hexadecimal digits.
pub(super) fn stamp(number: u64) -> [u8; STAMP_BYTES] {
    let mut stamp = [0; STAMP_BYTES];
    let mut rest = number;
    for digit in stamp.iter_mut().rev() {
        *digit = b"0123456789abcdef"[usize::try_from(rest % 16).expect("a digit is small")];
        rest /= 16;
    }
    stamp
}

#[cfg(test)]
mod tests {
    use quorate_wire::resp::{Bounds, RequestParser};

    use super::*;
    use crate::load::tests::plan;

    fn words(bytes: &[u8]) -> Vec<String> {
        let mut parser = RequestParser::new();
        let step = parser.parse(bytes, &Bounds::default()).unwrap();
        let request = step.request.expect("the request is complete");
        request.iter().map(|word| String::from_utf8(word.to_vec()).unwrap()).collect()
    }

    #[test]
    fn requests_are_valid() {
        let requests = Requests::new(&plan(&[]));
        let encoded = |kind, key, number| {
            let mut bytes = Vec::new();
            requests.encode(kind, key, number, &mut bytes);
            words(&bytes)
        };
        assert_eq!(encoded(Kind::Ping, 1, 1), ["PING"]);
        assert_eq!(encoded(Kind::Get, 42, 1), ["GET", "key:000000000042"]);
        assert_eq!(encoded(Kind::Incr, u32::MAX, 1), ["INCR", "counter:004294967295"]);
        let set = encoded(Kind::Set, 7, 5);
        assert_eq!((set[0].as_str(), set[1].as_str(), set[2].len()), ("SET", "key:000000000007", 32));
        assert_eq!(requests.key(Kind::Set, 7), b"key:000000000007");
    }

    #[test]
    fn only_unchanged_values_have_a_number() {
        let size = ValueSize { low: STAMP_BYTES, high: 100 };
        let values = Values::new(size, true, 1);
        let mut lengths = std::collections::BTreeSet::new();
        for number in 0..1_000 {
            let mut value = Vec::new();
            values.append(number, &mut value);
            lengths.insert(value.len());
            assert_eq!(values.number_of(&value), Some(number));
            value.push(b'x');
            assert_eq!(values.number_of(&value), None, "longer");
            value.pop();
            let last = value.len() - 1;
            value[last] ^= 1;
            assert_ne!(values.number_of(&value), Some(number), "changed");
        }
        assert_eq!((lengths.first(), lengths.last()), (Some(&STAMP_BYTES), Some(&100)));
        assert_eq!(values.number_of(b"short"), None);
    }
}
