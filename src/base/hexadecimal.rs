//! Bytes as hexadecimal digits.

/// Two lowercase digits for each byte.
pub fn encode(bytes: &[u8]) -> String {
    base16ct::lower::encode_string(bytes)
}

/// The bytes for which these digits stand. `None` if there are not exactly `N` bytes, or if a character is no
/// digit.
pub fn decode<const N: usize>(digits: &[u8]) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    let length = base16ct::mixed::decode(digits, &mut bytes).ok()?.len();
    (length == N).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_restored_from_their_digits() {
        assert_eq!(encode(&[0, 0x1f, 0xa0]), "001fa0");
        assert_eq!(decode(b"001fA0"), Some([0, 0x1f, 0xa0]));
        for invalid in ["", "001f", "001fa", "001fa000", "001fg0", "001f 0"] {
            assert_eq!(decode::<3>(invalid.as_bytes()), None, "{invalid}");
        }
    }
}
