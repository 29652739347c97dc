//! Finds the ends of values in a canonical text, which needs no checks.

const ONES: u64 = 0x0101_0101_0101_0101;

/// The offset of the first quote, backslash or control character from `at` on, or else the length. Compares
/// eight bytes at a time, because most bytes of large documents are in strings.
#[inline]
pub(crate) fn plain_end(bytes: &[u8], mut at: usize) -> usize {
    // Sets the high bit of the first byte that is below `limit`, and of none before it.
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word & (ONES << 7);
    let equal = |word: u64, byte: u8| below(word ^ (ONES * u64::from(byte)), 1);

    while let Some(chunk) = bytes[at..].first_chunk() {
        let word = u64::from_le_bytes(*chunk);
        let found = equal(word, b'"') | equal(word, b'\\') | below(word, 0x20);
        if found != 0 {
            return at + found.trailing_zeros() as usize / 8;
        }
        at += 8;
    }
    at + bytes[at..].iter().take_while(|byte| !matches!(byte, b'"' | b'\\' | ..0x20)).count()
}

/// The offset after the string whose opening quote is at `start`.
#[inline]
pub(crate) fn string_end(bytes: &[u8], start: usize) -> usize {
    let mut at = plain_end(bytes, start + 1);
    while bytes[at] == b'\\' {
        at = plain_end(bytes, at + 2);
    }
    at + 1
}

/// The length of the value with which `bytes` begin.
#[inline]
pub(crate) fn value_length(bytes: &[u8]) -> usize {
    match bytes[0] {
        b'"' => string_end(bytes, 0),
        b'[' | b'{' => container(bytes).length,
        _ => bytes.iter().position(|byte| *byte == b',').unwrap_or(bytes.len()),
    }
}

/// The extent of an array or an object.
pub(crate) struct Extent {
    /// In bytes.
    pub(crate) length: usize,
    /// The levels of arrays and objects, including its own.
    pub(crate) depth: usize,
}

/// Measures the array or object with which `bytes` begin.
#[inline]
pub(crate) fn container(bytes: &[u8]) -> Extent {
    let mut extent = Extent { length: 1, depth: 1 };
    let mut level = 1;
    while level > 0 {
        match bytes[extent.length] {
            b'"' => extent.length = string_end(bytes, extent.length) - 1,
            b'[' | b'{' => {
                level += 1;
                extent.depth = extent.depth.max(level);
            }
            b']' | b'}' => level -= 1,
            _ => {}
        }
        extent.length += 1;
    }
    extent
}
