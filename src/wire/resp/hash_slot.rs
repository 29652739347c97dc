//! The hash slots of Redis Cluster.
//!
//! The slot of a key is its CRC16 (XMODEM: polynomial 0x1021, initial value 0, not reflected) modulo 16384.
//! If the key has a non-empty tag in braces, only the tag is hashed, so that clients can put several keys
//! into one slot. The tag reaches from the first opening brace to the next closing one.

use crc::{CRC_16_XMODEM, Crc};

/// Number of hash slots.
pub const SLOTS: u16 = 16_384;

static CRC16: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);

/// The slot of `key`.
pub fn hash_slot(key: &[u8]) -> u16 {
    CRC16.checksum(tag(key).unwrap_or(key)) % SLOTS
}

/// The text between the first opening brace and the next closing one, unless it is empty.
pub fn tag(key: &[u8]) -> Option<&[u8]> {
    let open = key.iter().position(|byte| *byte == b'{')?;
    let after = &key[open + 1..];
    let close = after.iter().position(|byte| *byte == b'}')?;
    (close > 0).then(|| &after[..close])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_crc_equals_the_published_check_value() {
        assert_eq!(CRC16.checksum(b"123456789"), 0x31C3);
    }

    #[test]
    fn slots_equal_those_of_redis() {
        assert_eq!(hash_slot(b""), 0);
        assert_eq!(hash_slot(b"foo"), 12_182);
        assert_eq!(hash_slot(b"bar"), 5_061);
        assert_eq!(hash_slot(b"\x00\xFF"), 7_920);
    }

    #[test]
    fn only_the_first_non_empty_tag_is_hashed() {
        assert_eq!(hash_slot(b"{user1000}.following"), hash_slot(b"user1000"));
        assert_eq!(hash_slot(b"foo{bar}{zap}"), hash_slot(b"bar"));
        assert_eq!(hash_slot(b"foo{{bar}}zap"), hash_slot(b"{bar"));
        for key in [&b"foo{}{bar}"[..], b"{}", b"foo{bar", b"foo}bar{"] {
            assert_eq!(hash_slot(key), CRC16.checksum(key) % SLOTS);
        }
    }
}
