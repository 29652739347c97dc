//! Converts the CBOR of RedisJSON 8.8 to a JSON text: RFC 8949 with definite lengths, and the typed arrays of
//! RFC 8746 in little-endian order.

use quorate_base::limits::{JSON_DEPTH_MAX, JSON_STEPS_MAX, VALUE_BYTES_MAX};
use quorate_json::{FloatType, Number, push_string};

pub(super) const NO_ROOM: &str = "there is no memory for it";
pub(super) const TOO_SLOW: &str = "it has too many floats of 16 bits";
const DAMAGED: &str = "its CBOR is damaged, or has an unknown form";

/// A character of a string has at most this many in JSON.
const ESCAPE_BYTES_MAX: usize = 6;

/// The steps to find the shortest decimal for a float of 16 bits, as the parser counts them.
const HALF_FLOAT_STEPS: u64 = 72;

/// The JSON text for one item. `has_room` says whether a text may have a length.
pub(super) fn to_text(cbor: &[u8], has_room: fn(usize) -> bool) -> Result<Vec<u8>, String> {
    let mut converter = Converter { rest: cbor, text: String::new(), steps: 0, has_room };
    converter.item(0)?;
    if converter.rest.is_empty() { Ok(converter.text.into_bytes()) } else { Err(DAMAGED.into()) }
}

/// The start of an item.
struct Head {
    major_type: u8,
    /// The low bits of the first byte, which tell floats from simple values.
    info: u8,
    /// A number, a length, a tag, or the bits of a float.
    argument: u64,
}

/// The type of the elements of a typed array.
#[derive(Clone, Copy)]
enum Element {
    Unsigned,
    Signed,
    Float(FloatType),
}

struct Converter<'a> {
    rest: &'a [u8],
    text: String,
    /// The steps for floats of 16 bits so far. The length of the text limits all other work.
    steps: u64,
    has_room: fn(usize) -> bool,
}

impl<'a> Converter<'a> {
    fn item(&mut self, depth: usize) -> Result<(), &'static str> {
        let Head { major_type, info, argument } = self.head()?;
        match (major_type, info) {
            (0, _) => self.push(&argument.to_string()),
            (1, _) => self.push(&(-1 - i128::from(argument)).to_string()),
            (3, _) => self.string(argument),
            (4..=6, _) if depth == JSON_DEPTH_MAX => Err("it is nested too deeply"),
            (4, _) => self.list(["[", "]"], argument, |converter| converter.item(depth + 1)),
            // The parser of the text checks that the names are strings.
            (5, _) => self.list(["{", "}"], argument, |converter| {
                converter.item(depth + 1)?;
                converter.push(":")?;
                converter.item(depth + 1)
            }),
            (6, _) => self.typed_array(argument),
            (7, 20) => self.push("false"),
            (7, 21) => self.push("true"),
            (7, 22) => self.push("null"),
            (7, 25) => self.float(Some(of_bits(FloatType::F16, argument))),
            (7, 26) => self.float(Some(of_bits(FloatType::F32, argument))),
            (7, 27) => self.float(Some(of_bits(FloatType::F64, argument))),
            _ => Err(DAMAGED),
        }
    }

    fn head(&mut self) -> Result<Head, &'static str> {
        let first = self.take(1)?[0];
        let info = first & 31;
        let argument = match info {
            0..24 => info.into(),
            24..28 => {
                self.take(1 << (info - 24))?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
            }
            _ => return Err(DAMAGED),
        };
        Ok(Head { major_type: first >> 5, info, argument })
    }

    fn list(
        &mut self,
        [opening, closing]: [&str; 2],
        count: u64,
        mut element: impl FnMut(&mut Self) -> Result<(), &'static str>,
    ) -> Result<(), &'static str> {
        self.push(opening)?;
        for number in 0..count {
            self.push(if number == 0 { "" } else { "," })?;
            element(self)?;
        }
        self.push(closing)
    }

    fn string(&mut self, length: u64) -> Result<(), &'static str> {
        let content = str::from_utf8(self.take(length)?).map_err(|_| DAMAGED)?;
        let controls = content.bytes().filter(u8::is_ascii_control).count();
        if !(self.has_room)(self.text.len() + content.len() + controls * ESCAPE_BYTES_MAX) {
            return Err(NO_ROOM);
        }
        push_string(&mut self.text, content);
        self.push("")
    }

    fn typed_array(&mut self, tag: u64) -> Result<(), &'static str> {
        let (element, width) = match tag {
            64 => (Element::Unsigned, 1),
            69..=71 => (Element::Unsigned, 2 << (tag - 69)),
            72 => (Element::Signed, 1),
            77..=79 => (Element::Signed, 2 << (tag - 77)),
            84 => (Element::Float(FloatType::F16), 2),
            85 => (Element::Float(FloatType::F32), 4),
            86 => (Element::Float(FloatType::F64), 8),
            // RedisJSON's own tag.
            0x1_0000 => (Element::Float(FloatType::Bf16), 2),
            _ => return Err(DAMAGED),
        };
        let bytes = self.head()?;
        if bytes.major_type != 2 || !bytes.argument.is_multiple_of(width) {
            return Err(DAMAGED);
        }
        if matches!(element, Element::Float(FloatType::F16 | FloatType::Bf16)) {
            self.steps = self.steps.saturating_add((bytes.argument / width).saturating_mul(HALF_FLOAT_STEPS));
            if self.steps > JSON_STEPS_MAX as u64 {
                return Err(TOO_SLOW);
            }
        }

        let unused_bits = 64 - 8 * width;
        self.list(["[", "]"], bytes.argument / width, |converter| {
            let bits = converter.take(width)?.iter().rfold(0, |bits, byte| bits << 8 | u64::from(*byte));
            match element {
                Element::Unsigned => converter.push(&bits.to_string()),
                Element::Signed => {
                    converter.push(&((bits << unused_bits).cast_signed() >> unused_bits).to_string())
                }
                Element::Float(float_type) => converter.float(float_type.narrow(of_bits(float_type, bits))),
            }
        })
    }

    fn float(&mut self, float: Option<f64>) -> Result<(), &'static str> {
        self.push(&Number::Float(float.filter(|float| float.is_finite()).ok_or(DAMAGED)?).to_string())
    }

    fn take(&mut self, count: u64) -> Result<&'a [u8], &'static str> {
        let count = usize::try_from(count).map_err(|_| DAMAGED)?;
        self.rest.split_off(..count).ok_or(DAMAGED)
    }

    fn push(&mut self, text: &str) -> Result<(), &'static str> {
        self.text.push_str(text);
        if self.text.len() > VALUE_BYTES_MAX {
            return Err("it is longer than a value may be");
        }
        if (self.has_room)(self.text.len()) { Ok(()) } else { Err(NO_ROOM) }
    }
}

/// The float with these bits.
#[expect(clippy::cast_possible_truncation, reason = "the type has no more bits")]
fn of_bits(float_type: FloatType, bits: u64) -> f64 {
    let single = |bits: u64| f64::from(f32::from_bits(bits as u32));
    match float_type {
        FloatType::F64 => f64::from_bits(bits),
        FloatType::F32 => single(bits),
        FloatType::Bf16 => single(bits << 16),
        FloatType::F16 if bits & 0x7C00 == 0x7C00 => f64::NAN,
        // As a float of 32 bits, the same exponent stands for a number that is smaller by the factor 2^112.
        FloatType::F16 => single((bits & 0x8000) << 16 | (bits & 0x7FFF) << 13) * (1_u128 << 112) as f64,
    }
}
