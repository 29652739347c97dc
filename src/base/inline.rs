//! Short byte strings that are stored without an allocation.

/// Copies the bytes into an array, if they fit. Returns their number and the array, whose other bytes are 0.
pub fn inline<const MAX: usize>(bytes: &[u8]) -> Option<(u8, [u8; MAX])> {
    let mut inline = [0; MAX];
    inline.get_mut(..bytes.len())?.copy_from_slice(bytes);
    Some((u8::try_from(bytes.len()).ok()?, inline))
}
