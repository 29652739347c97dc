//! Sizes and counts that are equal on all processors.
//!
//! Sizes decide whether a script is stopped, a reply is refused, or an old change is deleted. So all nodes
//! must calculate the same ones, also if another compiler lays out a type differently. Replicated code
//! therefore does not use `size_of`.

#[cfg(not(target_pointer_width = "64"))]
compile_error!(
    "quorate needs a 64-bit system: with 32 bits, a node could calculate other results than the rest of its \
     cluster. On a Raspberry Pi, install the 64-bit version of the operating system"
);

/// The size that counts for a value of this type: `bytes`, which is its real size on a 64-bit processor. A
/// constant with this value does not compile if the type has become larger. Another number needs a new
/// cluster version.
pub const fn counted_size<T>(bytes: usize) -> usize {
    assert!(size_of::<T>() <= bytes, "the type needs more memory than is counted for it");
    bytes
}

/// A count or a position; `None` if it is negative. A number that is too large for this processor becomes the
/// largest possible length, which has the same effect.
pub fn to_usize(number: i64) -> Option<usize> {
    (number >= 0).then(|| isize::try_from(number).unwrap_or(isize::MAX).cast_unsigned())
}
