//! The two forms of listpacks.
//!
//! Each element is followed by its size, in groups of seven bits. For the sizes 2^14-1 and 2^21-1, earlier
//! servers write a leading group of zeros, and later ones do not. The version of the file does not tell the
//! form, and a server misreads the other one. We read both, and write listpacks only for streams.

use std::fmt::Write;

use super::value::Part;

/// The bytes before the content of a long string.
const LONG_STRING_HEAD_BYTES: usize = 5;

/// The most keys that a warning names, and the most bytes that it shows of each name.
const NAMES_MAX: usize = 10;
const NAME_BYTES_MAX: usize = 200;

/// How the size after an element is written.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum ListpackForm {
    /// That of Redis before 8.8, and of Valkey before 9.1.
    #[default]
    Padded,
    /// That of later servers.
    Shortest,
}

impl ListpackForm {
    /// The form of a version such as `8`, `7.4` or `9.1.0`. `None` if the text is no version.
    pub fn of_server(is_valkey: bool, version: &str) -> Option<ListpackForm> {
        let mut numbers = version.trim().split('.').map(str::parse::<u16>);
        let major = numbers.next()?.ok()?;
        let minor = numbers.next().unwrap_or(Ok(0)).ok()?;

        let first_shortest = if is_valkey { (9, 1) } else { (8, 8) };
        Some(if (major, minor) < first_shortest { ListpackForm::Padded } else { ListpackForm::Shortest })
    }

    /// The number of bytes that follow an element of this size.
    pub(super) fn trailing_bytes(self, size: usize) -> usize {
        let shortest = match size {
            0..0x80 => 1,
            0x80..0x4000 => 2,
            0x4000..0x20_0000 => 3,
            0x20_0000..0x1000_0000 => 4,
            _ => 5,
        };
        shortest + usize::from(self == ListpackForm::Padded && is_ambiguous(size))
    }
}

/// Whether the two forms differ for an element of this size.
pub(super) fn is_ambiguous(size: usize) -> bool {
    matches!(size, 0x3FFF | 0x1F_FFFF | 0xFFF_FFFF)
}

/// Whether a part is written differently in the two forms.
pub fn depends_on_form(part: &Part<'_>) -> bool {
    let Part::Entry(entry) = part else { return false };
    entry.fields.iter().any(|field| is_ambiguous(LONG_STRING_HEAD_BYTES + field.len()))
}

/// The keys of a file that only the servers with one form can read.
#[derive(Default, Debug)]
pub struct AmbiguousKeys {
    count: u64,
    /// The first ones.
    names: Vec<String>,
}

impl AmbiguousKeys {
    /// Adds a key with a part that [depends on the form](depends_on_form).
    pub fn add(&mut self, database: u8, name: &[u8]) {
        self.count += 1;

        if self.names.len() < NAMES_MAX {
            let shown = name[..name.len().min(NAME_BYTES_MAX)].escape_ascii();
            self.names.push(format!("\"{shown}\" in database {database}"));
        }
    }

    /// The text for the user, if there are such keys in a file of this form.
    pub fn warning(&self, form: ListpackForm) -> Option<String> {
        if self.count == 0 {
            return None;
        }

        let mut keys = self.names.join(", ");
        if let more @ 1.. = self.count - self.names.len() as u64 {
            let _ = write!(keys, " and {more} more");
        }

        let (victims, options) = match form {
            ListpackForm::Padded => {
                ("Redis from 8.8 on and Valkey from 9.1 on", "--redis 8.8 or --valkey 9.1")
            }
            ListpackForm::Shortest => ("Redis before 8.8 and Valkey before 9.1", "their version"),
        };
        Some(format!(
            "{victims} can crash with this RDB file, because of a field or value of 16378 or 2097146 bytes \
             in these streams: {keys}. For these servers, use 'quorate export' with {options}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::ListpackForm::{Padded, Shortest};
    use super::*;

    #[test]
    fn the_form_follows_from_the_version_of_the_server() {
        let of_redis = ["7.0.15", "8", "8.6.2", "8.8.0", "8.10", "9", ""];
        let forms =
            [Some(Padded), Some(Padded), Some(Padded), Some(Shortest), Some(Shortest), Some(Shortest), None];
        assert_eq!(of_redis.map(|version| ListpackForm::of_server(false, version)), forms);

        let of_valkey = ["9.0.3", "9.1.0"].map(|version| ListpackForm::of_server(true, version));
        assert_eq!(of_valkey, [Some(Padded), Some(Shortest)]);
    }

    #[test]
    fn a_warning_names_only_the_first_keys() {
        let mut keys = AmbiguousKeys::default();
        assert_eq!(keys.warning(Padded), None);

        (0..12).for_each(|database| keys.add(database, b"a\n"));
        assert!(keys.warning(Padded).unwrap().contains(r#""a\n" in database 9 and 2 more. "#));
    }
}
