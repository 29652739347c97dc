//! Writes RDB files that Redis or Valkey reads.

use std::cell::Cell;

use super::OPCODE_FUNCTION;
use super::encoder::{Outline, VERSION_WITH_PRODUCERS};
use super::encoding::{Checksum, write_length, write_string};
use super::listpack_form::ListpackForm;
use super::value::{Dialect, Part};

/// The first version of the format that only Valkey has.
const FIRST_OF_VALKEY: u16 = 80;

/// The content of a file that was not stored yet.
pub struct FileWriter {
    pub(super) version: u16,
    dialect: Dialect,
    pub(super) listpack_form: ListpackForm,
    /// The database of the last key.
    database: Option<u8>,
    pub(super) pending: Vec<u8>,
    pub(super) checksum: Checksum,
    has_omitted_producers: bool,
}

/// Like [`FileWriter::new`], for a server with this form of listpacks.
pub fn file_writer_with(version: u16, listpack_form: ListpackForm) -> FileWriter {
    FileWriter { listpack_form, ..FileWriter::new(version) }
}

impl FileWriter {
    /// Begins a file of this version of the format. The versions from 80 to 999 are those of Valkey.
    ///
    /// # Panics
    ///
    /// If the version has more than four digits.
    pub fn new(version: u16) -> FileWriter {
        assert!(version < 10_000, "the header has room for four digits");
        let (dialect, header) = if (FIRST_OF_VALKEY..1_000).contains(&version) {
            (Dialect::Valkey, format!("VALKEY{version:03}"))
        } else {
            (Dialect::Redis, format!("REDIS{version:04}"))
        };
        FileWriter {
            version,
            dialect,
            listpack_form: ListpackForm::Padded,
            database: None,
            pending: header.into_bytes(),
            checksum: Checksum::default(),
            has_omitted_producers: false,
        }
    }

    /// Whether [`FileWriter::key`] has left out the messages of producers since the last call of this
    /// function.
    pub fn take_omitted_producers(&mut self) -> bool {
        std::mem::take(&mut self.has_omitted_producers)
    }

    /// Adds a library of functions.
    pub fn function(&mut self, code: &[u8]) {
        self.pending.push(OPCODE_FUNCTION);
        write_string(code, &mut self.pending);
    }

    /// Adds a key. `visit` passes on the parts of the value (see [`write_value`](crate::write_value)), and
    /// `expires_at` is a Unix time in milliseconds. Returns `false` if this version of the format cannot
    /// contain the value. For a server without `XADD IDMP`, the messages of producers are left out.
    pub fn key(
        &mut self,
        database: u8,
        name: &[u8],
        expires_at: Option<u64>,
        visit: impl Fn(&mut dyn FnMut(&Part<'_>)),
    ) -> bool {
        let has_producers = self.dialect == Dialect::Redis && self.version >= VERSION_WITH_PRODUCERS;
        let has_omitted = Cell::new(false);
        let visit = |give: &mut dyn FnMut(&Part<'_>)| {
            visit(&mut |part| {
                if has_producers || !matches!(part, Part::Producers(_)) {
                    give(part);
                } else {
                    has_omitted.set(true);
                }
            });
        };
        let outline = Outline::of(self.dialect, &visit);
        self.has_omitted_producers |= has_omitted.get();
        if outline.version() > self.version {
            return false;
        }
        self.begin_key(database, name, expires_at, outline.value_type);
        outline.write(self.listpack_form, visit, &mut self.pending, |_| {});
        true
    }

    /// Adds all that precedes the value of a key.
    pub(super) fn begin_key(&mut self, database: u8, name: &[u8], expires_at: Option<u64>, value_type: u8) {
        if self.database != Some(database) {
            self.pending.push(254);
            write_length(database.into(), &mut self.pending);
            self.database = Some(database);
        }
        if let Some(time) = expires_at {
            self.pending.push(252);
            self.pending.extend(time.to_le_bytes());
        }
        // The name comes between the type and the value.
        self.pending.push(value_type);
        write_string(name, &mut self.pending);
    }

    /// The size of the content that was not stored yet, in bytes.
    pub fn pending_bytes(&self) -> usize {
        self.pending.len()
    }

    /// Returns and removes the content that was added since the last call. The caller appends it to the file.
    pub fn take(&mut self) -> Vec<u8> {
        self.checksum.add(&self.pending);
        std::mem::take(&mut self.pending)
    }

    /// Ends the file. Returns the content that was not taken yet, followed by the end marker and the
    /// checksum.
    pub fn finish(mut self) -> Vec<u8> {
        self.pending.push(255);
        let mut rest = self.take();
        rest.extend(self.checksum.sum().to_le_bytes());
        rest
    }
}

#[cfg(test)]
mod tests {
    use super::super::{FileReader, Record};
    use super::*;

    #[test]
    fn a_file_is_read_as_it_was_written() {
        let mut writer = FileWriter::new(10);
        writer.function(b"#!lua name=a");
        let value = |give: &mut dyn FnMut(&Part<'_>)| give(&Part::String(b"value".into()));
        assert!(writer.key(0, b"a", None, value));
        let mut file = writer.take();
        assert!(writer.key(3, b"b", Some(5), value));
        let expiring =
            |give: &mut dyn FnMut(&Part<'_>)| give(&Part::Field(b"a".into(), b"b".into(), Some(5)));
        assert!(!writer.key(3, b"c", None, expiring), "Redis 7.0 has no fields that expire");
        file.extend(writer.finish());
        let mut reader = FileReader::open(&file[..]).expect("a header");
        let mut next = || {
            let record = reader.next_record().expect("a record");
            if matches!(record, Some(Record::Key { .. })) {
                reader.value(&mut |part| assert_eq!(part, Part::String(b"value".into()))).expect("a value");
            }
            record
        };
        let key = |database, name: &[u8], expires_at| {
            Some(Record::Key { database, name: Some(name.to_vec()), expires_at })
        };
        assert_eq!(next(), Some(Record::Function(Some(b"#!lua name=a".to_vec()))));
        assert_eq!([next(), next()], [key(0, b"a", None), key(3, b"b", Some(5))]);
        assert_eq!(next(), None);
    }
}
