//! Encodes shared binary data in one piece, instead of element by element as serde does by default. Use it as
//! `#[serde(with = "crate::shared_bytes")]`.

use std::sync::Arc;

use serde::de::{Deserialize, Deserializer};
use serde::ser::Serializer;

/// Encodes the bytes.
pub fn serialize<S: Serializer>(bytes: &Arc<[u8]>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

/// Decodes the bytes.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<[u8]>, D::Error> {
    <&[u8]>::deserialize(deserializer).map(Arc::from)
}
