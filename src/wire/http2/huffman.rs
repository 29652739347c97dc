//! The Huffman code of HPACK.
//!
//! It is canonical: codes of the same length are consecutive numbers, in the order of the bytes that they
//! stand for. So a list of the bytes for each length describes all of it.

/// The lengths of codes, in bits, each with the bytes that have a code of this length.
const BYTES: [(u32, &[u8]); 21] = [
    (5, b"012aceiost"),
    (6, b" %-./3456789=A_bdfghlmnpru"),
    (7, b":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz"),
    (8, b"&*,;XZ"),
    (10, b"!\"()?"),
    (11, b"'+|"),
    (12, b"#>"),
    (13, b"\x00$@[]~"),
    (14, b"^}"),
    (15, b"<`{"),
    (19, b"\\\xc3\xd0"),
    (20, b"\x80\x82\x83\xa2\xb8\xc2\xe0\xe2"),
    (21, b"\x99\xa1\xa7\xac\xb0\xb1\xb3\xd1\xd8\xd9\xe3\xe5\xe6"),
    (
        22,
        b"\x81\x84\x85\x86\x88\x92\x9a\x9c\xa0\xa3\xa4\xa9\xaa\xad\xb2\xb5\
          \xb9\xba\xbb\xbd\xbe\xc4\xc6\xe4\xe8\xe9",
    ),
    (
        23,
        b"\x01\x87\x89\x8a\x8b\x8c\x8d\x8f\x93\x95\x96\x97\x98\x9b\x9d\x9e\xa5\xa6\xa8\xae\xaf\xb4\xb6\xb7\
          \xbc\xbf\xc5\xe7\xef",
    ),
    (24, b"\x09\x8e\x90\x91\x94\x9f\xab\xce\xd7\xe1\xec\xed"),
    (25, b"\xc7\xcf\xea\xeb"),
    (26, b"\xc0\xc1\xc8\xc9\xca\xcd\xd2\xd5\xda\xdb\xee\xf0\xf2\xf3\xff"),
    (27, b"\xcb\xcc\xd3\xd4\xd6\xdd\xde\xdf\xf1\xf4\xf5\xf6\xf7\xf8\xfa\xfb\xfc\xfd\xfe"),
    (
        28,
        b"\x02\x03\x04\x05\x06\x07\x08\x0b\x0c\x0e\x0f\x10\x11\x12\x13\x14\x15\x17\x18\x19\x1a\x1b\x1c\x1d\
          \x1e\x1f\x7f\xdc\xf9",
    ),
    (30, b"\x0a\x0d\x16"),
];

/// The length of the longest code, in bits.
const LENGTH_MAX: u32 = 30;

/// For each length: the first code, and the number after the last one. Both are padded with zeros to
/// [`LENGTH_MAX`] bits, so that the start of a text can be compared with them.
const CODES: [(u32, u32); BYTES.len()] = {
    let (mut codes, mut next, mut index) = ([(0, 0); BYTES.len()], 0, 0);
    while index < BYTES.len() {
        let (length, bytes) = BYTES[index];
        #[allow(clippy::cast_possible_truncation, reason = "there are 256 bytes")]
        let end = next + ((bytes.len() as u32) << (LENGTH_MAX - length));
        codes[index] = (next, end);
        (next, index) = (end, index + 1);
    }
    codes
};

// The only code that stands for no byte is the last one. Its start is used as padding.
const _: () = assert!(CODES[BYTES.len() - 1].1 == (1 << LENGTH_MAX) - 1, "all codes are used");

/// Decodes a text. `None` if it is not valid.
pub(super) fn decode(input: &[u8]) -> Option<Vec<u8>> {
    let mut output = Vec::with_capacity(input.len() * 2);
    let mut input = input.iter();
    // The next bits of the text, followed by ones, and the number of these bits.
    let (mut bits, mut count) = (u64::MAX, 0_u32);
    loop {
        while count <= 56
            && let Some(byte) = input.next()
        {
            bits &= !(u64::from(!byte) << (56 - count));
            count += 8;
        }
        let start = u32::try_from(bits >> (64 - LENGTH_MAX)).expect("30 bits");
        let Some(index) = CODES.iter().position(|(_, end)| start < *end) else {
            // Only ones are left: the padding, which is shorter than a byte.
            return (count < 8).then_some(output);
        };
        let ((first, _), (length, bytes)) = (CODES[index], BYTES[index]);
        if length > count {
            return None;
        }
        output.push(bytes[((start - first) >> (LENGTH_MAX - length)) as usize]);
        bits = (bits << length) | ((1 << length) - 1);
        count -= length;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_examples_of_the_specification_are_decoded() {
        let examples: [(&[u8], &str); 5] = [
            (b"\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff", "www.example.com"),
            (b"\xa8\xeb\x10\x64\x9c\xbf", "no-cache"),
            (b"\x25\xa8\x49\xe9\x5b\xb8\xe8\xb4\xbf", "custom-value"),
            (b"\x64\x02", "302"),
            (b"", ""),
        ];
        for (encoded, text) in examples {
            assert_eq!(decode(encoded).as_deref(), Some(text.as_bytes()), "{text}");
        }
        // Padding of a whole byte, padding with zeros, and the code that stands for no byte.
        for invalid in [&b"\x64\x02\xff"[..], b"\x00", b"\xff\xff\xff\xff"] {
            assert_eq!(decode(invalid), None, "{invalid:?}");
        }
    }
}
