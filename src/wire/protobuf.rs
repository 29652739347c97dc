//! Messages in the encoding of Protocol Buffers: a list of fields, each with a number and a value.
//!
//! There is no generated code: the modules that use messages name the numbers of the fields.

/// The value of a field.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Value<'a> {
    /// A number of any type. Negative ones are in two's complement.
    Number(u64),
    /// A text, binary data, another message, or a list of numbers.
    Bytes(&'a [u8]),
}

/// A message whose fields are valid. Nested messages are not checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Message<'a>(&'a [u8]);

// How a value is encoded; the last three bits of a field's head.
const VARINT: u64 = 0;
const EIGHT_BYTES: u64 = 1;
const LENGTH_AND_BYTES: u64 = 2;
const FOUR_BYTES: u64 = 5;

/// The longest head of a field with bytes: the number of the field, and the length.
const HEAD_BYTES_MAX: usize = 15;

impl<'a> Message<'a> {
    /// The message in these bytes. `None` if it is not valid.
    pub fn parse(bytes: &'a [u8]) -> Option<Message<'a>> {
        let mut rest = bytes;
        while !rest.is_empty() {
            read_field(&mut rest)?;
        }
        Some(Message(bytes))
    }

    /// All fields with their numbers. A field can occur several times.
    pub fn fields(self) -> impl Iterator<Item = (u32, Value<'a>)> {
        let mut rest = self.0;
        std::iter::from_fn(move || read_field(&mut rest))
    }

    /// The value of a field. If it occurs several times, the last one counts.
    pub fn get(self, number: u32) -> Option<Value<'a>> {
        self.fields().filter(|(other, _)| *other == number).last().map(|(_, value)| value)
    }
}

/// Reads a field. `None` at the end, or if it is not valid.
fn read_field<'a>(input: &mut &'a [u8]) -> Option<(u32, Value<'a>)> {
    let head = read_number(input)?;
    let number = u32::try_from(head >> 3).ok().filter(|number| (1..1 << 29).contains(number))?;
    let value = match head & 7 {
        VARINT => Value::Number(read_number(input)?),
        EIGHT_BYTES => Value::Number(u64::from_le_bytes(*input.split_off(..8)?.as_array()?)),
        FOUR_BYTES => Value::Number(u32::from_le_bytes(*input.split_off(..4)?.as_array()?).into()),
        LENGTH_AND_BYTES => {
            let length = usize::try_from(read_number(input)?).ok()?;
            Value::Bytes(input.split_off(..length)?)
        }
        _ => return None,
    };
    Some((number, value))
}

/// Reads a number: seven bits in each byte, beginning with the lowest. `None` if it is not valid.
pub fn read_number(input: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = *input.split_off_first()?;
        // The tenth byte has room for one bit. Like other decoders, ignore the rest.
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

fn low_byte(number: u64) -> u8 {
    number.to_le_bytes()[0]
}

fn write_varint(mut number: u64, output: &mut Vec<u8>) {
    while number >= 0x80 {
        output.push(0x80 | low_byte(number));
        number >>= 7;
    }
    output.push(low_byte(number));
}

/// Appends a field with a number.
pub fn write_number(field: u32, number: u64, output: &mut Vec<u8>) {
    write_varint(u64::from(field) << 3 | VARINT, output);
    write_varint(number, output);
}

/// Appends a field with bytes: a text, binary data, or another message.
pub fn write_bytes(field: u32, bytes: &[u8], output: &mut Vec<u8>) {
    output.reserve(HEAD_BYTES_MAX + bytes.len());
    write_bytes_head(field, bytes.len(), output);
    output.extend_from_slice(bytes);
}

/// Appends the head of a field with `length` bytes. The caller appends the bytes.
pub fn write_bytes_head(field: u32, length: usize, output: &mut Vec<u8>) {
    write_varint(u64::from(field) << 3 | LENGTH_AND_BYTES, output);
    write_varint(length as u64, output);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_written_and_read() {
        let mut bytes = Vec::new();
        write_number(1, 150, &mut bytes);
        assert_eq!(bytes, [8, 0x96, 1], "the example in the documentation of Protocol Buffers");
        write_bytes(64, b"abc", &mut bytes);
        write_number(1, u64::MAX, &mut bytes);
        bytes.extend_from_slice(&[0x1d, 1, 0, 0, 0, 0x21, 2, 0, 0, 0, 0, 0, 0, 0]);
        let message = Message::parse(&bytes).expect("valid");
        assert_eq!(message.get(1), Some(Value::Number(u64::MAX)), "the last one counts");
        assert_eq!(message.get(64), Some(Value::Bytes(b"abc")));
        assert_eq!((message.get(3), message.get(4)), (Some(Value::Number(1)), Some(Value::Number(2))));
        assert_eq!((message.get(2), message.fields().count()), (None, 5));
    }

    #[test]
    fn invalid_messages_are_rejected() {
        for bytes in [
            &b"\x08"[..],
            b"\x00\x01",
            b"\x0a\x02a",
            b"\x0b",
            b"\x0d\x01\x02",
            b"\x08\xff\xff\xff\xff\xff\
            \xff\xff\xff\xff\xff\x01",
        ] {
            assert_eq!(Message::parse(bytes), None, "{bytes:x?}");
        }
        assert_eq!(Message::parse(b""), Some(Message::default()));
    }
}
