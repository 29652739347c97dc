//! The hash slots of Redis Cluster.
//!
//! The slot of a key is its CRC16 (XMODEM: polynomial 0x1021, initial value 0, not reflected) modulo 16384.
//! If the key has a non-empty tag in braces, only the tag is hashed, so that clients can put several keys
//! into one slot. The tag reaches from the first opening brace to the next closing one.

/// Number of hash slots.
pub const SLOTS: u16 = 16_384;

static CRC16: [u16; 256] = crc16_table();

const fn crc16_table() -> [u16; 256] {
    let mut table = [0; 256];
    let mut byte = 0u16;
    while byte < 256 {
        let mut crc = byte << 8;
        let mut bit = 0;
        while bit < 8 {
            crc = if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ 0x1021 };
            bit += 1;
        }
        table[byte as usize] = crc;
        byte += 1;
    }
    table
}

/// The slot of `key`.
pub fn hash_slot(key: &[u8]) -> u16 {
    crc16(tag(key).unwrap_or(key)) % SLOTS
}

/// The text between the first opening brace and the next closing one, unless it is empty.
pub fn tag(key: &[u8]) -> Option<&[u8]> {
    let open = key.iter().position(|byte| *byte == b'{')?;
    let after = &key[open + 1..];
    let close = after.iter().position(|byte| *byte == b'}')?;
    (close > 0).then(|| &after[..close])
}

fn crc16(bytes: &[u8]) -> u16 {
    bytes.iter().fold(0, |crc, byte| {
        let [high, low] = crc.to_be_bytes();
        (u16::from(low) << 8) ^ CRC16[usize::from(high ^ byte)]
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_crc_equals_the_published_check_value() {
        assert_eq!(crc16(b"123456789"), 0x31C3);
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
            assert_eq!(hash_slot(key), crc16(key) % SLOTS);
        }
    }
}
