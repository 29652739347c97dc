//! Encodes and decodes values with bincode: little-endian, with fixed-width integers. Only this module uses
//! the crate.
//!
//! bincode is no longer maintained (RUSTSEC-2025-0141; there is no known vulnerability), so its version is
//! pinned. The format is simple enough to replace it: integers in their natural width, enum variants as u32,
//! lengths as u64, options as one byte, fields in order.
//!
//! Decoding has a size limit, and fails if bytes are left over.

use std::fmt;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::bounded;
use crate::limits::DECODE_BYTES_MAX;

/// The bytes are not a valid encoding of the requested type.
#[derive(Debug, PartialEq, Eq)]
pub struct DecodeError;

impl fmt::Display for DecodeError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("invalid encoding")
    }
}

impl std::error::Error for DecodeError {}

/// Appends the encoding of `value` to `buffer`.
pub fn encode_into<T: Serialize>(value: &T, buffer: &mut Vec<u8>) {
    bincode::serde::encode_into_std_write(value, buffer, bincode::config::legacy())
        .expect("our types can be encoded, and writing to a vector cannot fail");
}

/// Passes the encoding of `value` to `take`, piece by piece. Binary data is one piece, and is not copied.
pub fn encode_in_pieces<T: Serialize>(value: &T, take: impl FnMut(&[u8])) {
    struct Pieces<F>(F);
    impl<F: FnMut(&[u8])> bincode::enc::write::Writer for Pieces<F> {
        fn write(&mut self, bytes: &[u8]) -> Result<(), bincode::error::EncodeError> {
            self.0(bytes);
            Ok(())
        }
    }
    bincode::serde::encode_into_writer(value, Pieces(take), bincode::config::legacy())
        .expect("our types can be encoded");
}

/// The encoding of `value`.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    let mut buffer = Vec::with_capacity(128);
    encode_into(value, &mut buffer);
    buffer
}

/// The encoding of `value` in shared memory. Short encodings need only one allocation.
pub fn encode_shared<T: Serialize>(value: &T) -> Arc<[u8]> {
    let mut buffer = [0; STACK_BYTES];
    match bincode::serde::encode_into_slice(value, &mut buffer, bincode::config::legacy()) {
        Ok(length) => buffer[..length].into(),
        Err(_) => encode(value).into(),
    }
}

/// Longer encodings are first written to a vector.
const STACK_BYTES: usize = 256;

/// Decodes a value from all of `bytes`.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    bounded::begin_value();
    let config = bincode::config::legacy().with_limit::<DECODE_BYTES_MAX>();
    match bincode::serde::borrow_decode_from_slice(bytes, config) {
        Ok((value, used)) if used == bytes.len() => Ok(value),
        _ => Err(DecodeError),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_fixed_width_and_little_endian() {
        assert_eq!(encode(&(1u16, Some(2u64))), [1, 0, 1, 2, 0, 0, 0, 0, 0, 0, 0]);
    }

    #[test]
    fn shared_encodings_of_all_lengths_are_equal() {
        for length in [0, STACK_BYTES - 9, STACK_BYTES - 8, STACK_BYTES - 7, 5_000] {
            let value = vec![7u8; length];
            assert_eq!(encode_shared(&value)[..], encode(&value));
        }
    }

    #[test]
    fn extra_bytes_are_an_error() {
        let mut bytes = encode(&7u32);
        assert_eq!(decode::<u32>(&bytes), Ok(7));
        bytes.push(0);
        assert_eq!(decode::<u32>(&bytes), Err(DecodeError));
    }

    #[test]
    fn invalid_lengths_are_an_error() {
        let mut bytes = encode(&u64::MAX);
        bytes.extend([1, 2, 3]);
        assert_eq!(decode::<Vec<u8>>(&bytes), Err(DecodeError));
        assert_eq!(decode::<Vec<u64>>(&encode(&(1u64 << 33))), Err(DecodeError));
    }
}
