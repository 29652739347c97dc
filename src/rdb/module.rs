//! What modules of Redis store. Except for JSON documents, it can only be skipped and named.

use std::io::BufRead;

use super::encoding::{ReadError, Reader};

/// The longest string of a module that is kept, in bytes.
const STRING_BYTES_MAX: usize = 1 << 10;

/// The type in which the search module of Redis stores the definitions of its indexes.
const SEARCH_INDEXES: &str = "ft_index0";

/// Data of a module that is not the value of a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ModuleData {
    /// The name of the type that the module has registered.
    pub type_name: String,
    /// If the data defines search indexes: the name of the first one.
    pub search_index: Option<Vec<u8>>,
}

/// What is known about the values of a module after they were skipped.
#[derive(Default)]
pub(super) struct SkippedValues {
    /// Whether there was anything but the number 0. A module without data stores the count 0, or nothing.
    pub(super) has_content: bool,
    first_string: Option<Vec<u8>>,
}

/// The name of the type that a module has registered: nine characters of six bits. The rest is its version.
pub(super) fn type_name(id: u64) -> String {
    const CHARACTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let character =
        |at: u32| char::from(CHARACTERS[usize::from((id >> (10 + 6 * at)).to_le_bytes()[0] & 63)]);
    (0..9).rev().map(character).collect()
}

/// Skips a record with data that belongs to no key. `None` if the module had nothing to store.
pub(super) fn read_data<R: BufRead>(reader: &mut Reader<R>) -> Result<Option<ModuleData>, ReadError> {
    let type_name = type_name(reader.length()?);
    // Whether the data is loaded before or after the keys, and the type of this number.
    (0..2).try_for_each(|_| reader.length().map(drop))?;
    let SkippedValues { has_content, first_string } = skip_values(reader)?;
    let mut search_index = first_string.filter(|_| type_name == SEARCH_INDEXES);
    if let Some(name) = &mut search_index {
        name.pop_if(|last| *last == 0);
    }
    Ok(has_content.then_some(ModuleData { type_name, search_index }))
}

/// Skips what a module has written: values with their types, up to type 0.
pub(super) fn skip_values<R: BufRead>(reader: &mut Reader<R>) -> Result<SkippedValues, ReadError> {
    let mut skipped = SkippedValues::default();
    loop {
        skipped.has_content |= match reader.length()? {
            0 => return Ok(skipped),
            1 | 2 => reader.length()? != 0,
            3 => reader.array::<4>()? != [0; 4],
            4 => reader.array::<8>()? != [0; 8],
            5 if skipped.first_string.is_none() => {
                skipped.first_string = Some(reader.string(STRING_BYTES_MAX)?.unwrap_or_default());
                true
            }
            5 => reader.string(0).map(|_| true)?,
            _ => return Err(reader.error("the data of a module has an unknown form")),
        };
    }
}
