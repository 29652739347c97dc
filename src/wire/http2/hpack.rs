//! HPACK: the compression of header fields.
//!
//! The client may refer to fields that it has sent before, so a [`Decoder`] belongs to one connection and has
//! to decode every header block, even of requests that are refused.

use std::collections::VecDeque;

use super::huffman;

/// The largest size of the fields that the decoder remembers, in bytes. This is the default of HTTP/2.
const TABLE_BYTES_MAX: usize = 4 << 10;

/// What a field counts in addition to its name and value, in bytes.
const FIELD_BYTES: usize = 32;

/// The fields that every decoder knows. Their numbers begin with 1.
const STATIC_FIELDS: [(&str, &str); 61] = [
    (":authority", ""),
    (":method", "GET"),
    (":method", "POST"),
    (":path", "/"),
    (":path", "/index.html"),
    (":scheme", "http"),
    (":scheme", "https"),
    (":status", "200"),
    (":status", "204"),
    (":status", "206"),
    (":status", "304"),
    (":status", "400"),
    (":status", "404"),
    (":status", "500"),
    ("accept-charset", ""),
    ("accept-encoding", "gzip, deflate"),
    ("accept-language", ""),
    ("accept-ranges", ""),
    ("accept", ""),
    ("access-control-allow-origin", ""),
    ("age", ""),
    ("allow", ""),
    ("authorization", ""),
    ("cache-control", ""),
    ("content-disposition", ""),
    ("content-encoding", ""),
    ("content-language", ""),
    ("content-length", ""),
    ("content-location", ""),
    ("content-range", ""),
    ("content-type", ""),
    ("cookie", ""),
    ("date", ""),
    ("etag", ""),
    ("expect", ""),
    ("expires", ""),
    ("from", ""),
    ("host", ""),
    ("if-match", ""),
    ("if-modified-since", ""),
    ("if-none-match", ""),
    ("if-range", ""),
    ("if-unmodified-since", ""),
    ("last-modified", ""),
    ("link", ""),
    ("location", ""),
    ("max-forwards", ""),
    ("proxy-authenticate", ""),
    ("proxy-authorization", ""),
    ("range", ""),
    ("referer", ""),
    ("refresh", ""),
    ("retry-after", ""),
    ("server", ""),
    ("set-cookie", ""),
    ("strict-transport-security", ""),
    ("transfer-encoding", ""),
    ("user-agent", ""),
    ("vary", ""),
    ("via", ""),
    ("www-authenticate", ""),
];

/// Why a header block cannot be decoded. Then the decoder cannot be used any more.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DecodeError {
    Malformed,
    /// The fields have more bytes than allowed.
    TooLarge,
}

/// Decodes the header blocks of a client.
#[derive(Debug)]
pub(super) struct Decoder {
    /// The latest fields, beginning with the newest.
    fields: VecDeque<(String, String)>,
    /// The size of these fields, and its limit, in bytes.
    bytes: usize,
    bytes_max: usize,
}

impl Default for Decoder {
    fn default() -> Decoder {
        Decoder { fields: VecDeque::new(), bytes: 0, bytes_max: TABLE_BYTES_MAX }
    }
}

impl Decoder {
    /// Decodes a header block. `bytes_max` is the limit for all fields together. A value that is not UTF-8
    /// is changed to a text.
    pub(super) fn decode(
        &mut self,
        block: &[u8],
        mut bytes_max: usize,
    ) -> Result<Vec<(String, String)>, DecodeError> {
        let (mut input, mut found) = (block, Vec::new());
        while let Some(first) = input.first() {
            let (name, value) = match first {
                0x80.. => self.field(integer(&mut input, 7)?)?,
                0x20..0x40 => {
                    let bytes = integer(&mut input, 5)?;
                    if bytes > TABLE_BYTES_MAX || !found.is_empty() {
                        return Err(DecodeError::Malformed);
                    }
                    self.bytes_max = bytes;
                    self.remove_old();
                    continue;
                }
                _ => {
                    let is_remembered = first & 0x40 != 0;
                    let name = match integer(&mut input, if is_remembered { 6 } else { 4 })? {
                        0 => text(&mut input)?,
                        number => self.field(number)?.0,
                    };
                    let field = (name, text(&mut input)?);
                    if is_remembered {
                        self.remember(&field);
                    }
                    field
                }
            };
            bytes_max = bytes_max.checked_sub(size(&name, &value)).ok_or(DecodeError::TooLarge)?;
            found.push((name, value));
        }
        Ok(found)
    }

    /// The size of the remembered fields, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The field with this number.
    fn field(&self, number: usize) -> Result<(String, String), DecodeError> {
        let index = number.checked_sub(1).ok_or(DecodeError::Malformed)?;
        match STATIC_FIELDS.get(index) {
            Some((name, value)) => Ok(((*name).to_owned(), (*value).to_owned())),
            None => self.fields.get(index - STATIC_FIELDS.len()).cloned().ok_or(DecodeError::Malformed),
        }
    }

    /// Adds a field to the dynamic table, so that the client can refer to it by its number.
    fn remember(&mut self, field: &(String, String)) {
        self.bytes += size(&field.0, &field.1);
        self.fields.push_front(field.clone());
        // This also removes the new field if it is too large for the table.
        self.remove_old();
    }

    /// Evicts the oldest fields until the dynamic table is within its size limit.
    fn remove_old(&mut self) {
        while self.bytes > self.bytes_max
            && let Some((name, value)) = self.fields.pop_back()
        {
            self.bytes -= size(&name, &value);
        }
    }
}

/// The size of a field as HPACK counts it.
pub(super) fn size(name: &str, value: &str) -> usize {
    name.len() + value.len() + FIELD_BYTES
}

/// Reads an integer that begins with the last `bits` bits of the first byte.
fn integer(input: &mut &[u8], bits: u32) -> Result<usize, DecodeError> {
    let (first, mut rest) = input.split_first().ok_or(DecodeError::Malformed)?;
    let largest = (1 << bits) - 1;
    let mut number = usize::from(*first) & largest;
    if number == largest {
        // Four more bytes are enough for every number that can be valid.
        for shift in [0, 7, 14, 21] {
            let byte = rest.split_off_first().ok_or(DecodeError::Malformed)?;
            number += usize::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                *input = rest;
                return Ok(number);
            }
        }
        return Err(DecodeError::Malformed);
    }
    *input = rest;
    Ok(number)
}

/// Reads a text.
fn text(input: &mut &[u8]) -> Result<String, DecodeError> {
    let is_compressed = input.first().is_some_and(|first| first & 0x80 != 0);
    let length = integer(input, 7)?;
    let bytes = input.split_off(..length).ok_or(DecodeError::Malformed)?;
    let bytes =
        if is_compressed { huffman::decode(bytes).ok_or(DecodeError::Malformed)? } else { bytes.to_vec() };
    Ok(String::from_utf8(bytes)
        .unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned()))
}

/// At the start of a header block: the size of the dynamic table is now 0.
pub(super) const EMPTY_TABLE: u8 = 0x20;

/// Appends a field to a header block, without compression, so that it does not depend on other blocks.
pub(super) fn encode(name: &str, value: &str, block: &mut Vec<u8>) {
    if let Some(index) = STATIC_FIELDS.iter().position(|known| *known == (name, value)) {
        block.push(0x80 | u8::try_from(index + 1).expect("there are 61 fields"));
        return;
    }
    // A literal that the client need not remember.
    block.push(0);
    for text in [name, value] {
        encode_length(text.len(), block);
        block.extend_from_slice(text.as_bytes());
    }
}

/// Appends the length of a text that is not compressed.
fn encode_length(length: usize, block: &mut Vec<u8>) {
    let Some(mut rest) = length.checked_sub(0x7f) else {
        return block.push(u8::try_from(length).expect("less than 127"));
    };
    block.push(0x7f);
    while rest >= 0x80 {
        block.push(0x80 | u8::try_from(rest & 0x7f).expect("7 bits"));
        rest >>= 7;
    }
    block.push(u8::try_from(rest).expect("7 bits"));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(decoder: &mut Decoder, block: &[u8]) -> Result<Vec<(String, String)>, DecodeError> {
        decoder.decode(block, 1_000)
    }

    fn fields(fields: &[(&str, &str)]) -> Vec<(String, String)> {
        fields.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    /// The three requests of RFC 7541, C.4, on one connection.
    #[test]
    fn the_examples_of_the_specification_are_decoded() {
        let mut decoder = Decoder::default();
        let common =
            [(":method", "GET"), (":scheme", "http"), (":path", "/"), (":authority", "www.example.com")];
        let first = b"\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";
        assert_eq!(decode(&mut decoder, first), Ok(fields(&common)));
        let second = b"\x82\x86\x84\xbe\x58\x86\xa8\xeb\x10\x64\x9c\xbf";
        let expected = [&common[..], &[("cache-control", "no-cache")]].concat();
        assert_eq!(decode(&mut decoder, second), Ok(fields(&expected)));
        let third =
            b"\x82\x87\x85\xbf\x40\x88\x25\xa8\x49\xe9\x5b\xa9\x7d\x7f\x89\x25\xa8\x49\xe9\x5b\xb8\xe8\xb4\
                      \xbf";
        let found = decode(&mut decoder, third).expect("valid");
        assert_eq!(found[4], ("custom-key".to_owned(), "custom-value".to_owned()));
        assert_eq!((decoder.fields.len(), decoder.bytes()), (3, 164));
    }

    #[test]
    fn encoded_fields_can_be_decoded() {
        let long = "x".repeat(300);
        let wanted = [(":status", "200"), (":status", "404"), ("grpc-message", &long), ("a", "")];
        let mut block = Vec::new();
        wanted.iter().for_each(|(name, value)| encode(name, value, &mut block));
        assert_eq!(block[0], 0x88);
        assert_eq!(decode(&mut Decoder::default(), &block), Ok(fields(&wanted)));
    }

    #[test]
    fn malformed_and_large_blocks_are_rejected() {
        let long = [&b"\x40\x01a\x7f\xf3\x06"[..], &[b'x'; 1_010]].concat();
        for (block, error) in [
            (&b"\x80"[..], DecodeError::Malformed),
            (b"\xbe", DecodeError::Malformed),
            (b"\x3f", DecodeError::Malformed),
            (b"\x3f\xff\xff\xff\xff\xff\x01", DecodeError::Malformed),
            (b"\x3f\xe2\x1f", DecodeError::Malformed),
            (b"\x82\x20", DecodeError::Malformed),
            (b"\x00\x05a", DecodeError::Malformed),
            (&long, DecodeError::TooLarge),
            (&[0x82; 30], DecodeError::TooLarge),
        ] {
            assert_eq!(decode(&mut Decoder::default(), block), Err(error), "{block:x?}");
        }
    }

    #[test]
    fn the_table_has_a_limit_that_the_client_can_reduce() {
        let mut decoder = Decoder::default();
        for _ in 0..200 {
            decode(&mut decoder, b"\x40\x01a\x01b").expect("valid");
        }
        assert_eq!((decoder.fields.len(), decoder.bytes()), (120, 4_080));
        decode(&mut decoder, b"\x20").expect("valid");
        assert_eq!((decoder.fields.len(), decoder.bytes()), (0, 0));
    }
}
