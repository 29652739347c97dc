//! Finds an example of every variant of a message type by trying all variant numbers, so new variants are
//! included.

use quorate_base::codec;
use serde::de::DeserializeOwned;

/// Every enum has fewer variants.
const VARIANTS_MAX: u32 = 64;

/// Maximum length of an example in bytes.
const BYTES_MAX: usize = 200;

/// Every variant of an enum, with zeros and empty lists. Nested enums and options have their first variant.
pub(crate) fn every_kind<T: DeserializeOwned>() -> Vec<T> {
    let zeros = |count| vec![0; count];
    let example = |variant: u32| {
        (0..BYTES_MAX)
            .find_map(|count| codec::decode(&[&variant.to_le_bytes()[..], &zeros(count)].concat()).ok())
    };
    (0..VARIANTS_MAX).filter_map(example).collect()
}
