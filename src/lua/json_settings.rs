//! The settings of the library `cjson`, which the interpreter resets for each script.

/// The settings of `cjson`, or of a table that `cjson.new` has returned. A choice is the index of its name.
#[derive(Clone, Copy, Debug)]
pub(super) struct JsonSettings {
    /// Whether excessively sparse arrays are encoded as objects. Otherwise they are errors.
    pub(super) sparse_as_object: usize,
    /// An array is excessively sparse if its length is more than this multiple of the number of its values.
    pub(super) sparse_ratio: i32,
    /// Arrays up to this length are never excessively sparse.
    pub(super) sparse_safe: i32,
    pub(super) encode_depth_max: i32,
    pub(super) decode_depth_max: i32,
    /// The number of digits.
    pub(super) precision: i32,
    /// Has no effect.
    pub(super) keeps_buffer: usize,
    /// Whether infinity and NaN are errors, are encoded by their names, or as `null`.
    pub(super) encode_invalid: usize,
    /// Whether hexadecimal numbers, infinity and NaN are decoded.
    pub(super) decode_invalid: usize,
    /// Whether decoded arrays get a metatable, with which they remain arrays when they are empty.
    pub(super) marks_arrays: usize,
}

impl Default for JsonSettings {
    fn default() -> JsonSettings {
        JsonSettings {
            sparse_as_object: 0,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_depth_max: 1000,
            decode_depth_max: 1000,
            precision: 14,
            keeps_buffer: 1,
            encode_invalid: 0,
            decode_invalid: 1,
            marks_arrays: 0,
        }
    }
}
