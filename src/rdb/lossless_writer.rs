//! Writes an RDB file in the oldest format that holds all its values, so that the most servers read it.
//!
//! The version stands in the header. So if a value needs a later one, the caller begins the file again.

use std::cell::Cell;

use super::encoder::{Outline, VERSION_WITH_PRODUCERS};
use super::file_writer::{FileWriter, file_writer_with};
use super::listpack_form::{AmbiguousKeys, ListpackForm, depends_on_form};
use super::value::{Dialect, Part};

/// The version of the format of Redis 7.0, which every Valkey reads, too.
const OLDEST_VERSION: u16 = 10;

/// Output is passed on when it has this size, in bytes.
pub(super) const CHUNK_BYTES: usize = 256 << 10;

/// A file that is being written. It needs memory for one element, and not for a whole collection.
pub struct LosslessWriter {
    file: FileWriter,
    /// Whose format is chosen for fields that expire.
    dialect: Dialect,
    /// The version that the values so far need.
    needed: u16,
    can_restart: bool,
    /// The form of listpacks that the reader of the file needs; `None` if that is unknown.
    listpack_form: Option<ListpackForm>,
    ambiguous_keys: AmbiguousKeys,
}

impl LosslessWriter {
    /// Begins a file for Valkey, or for Redis. Without a form of listpacks, it has that of Redis 7.
    pub fn new(is_for_valkey: bool, listpack_form: Option<ListpackForm>) -> LosslessWriter {
        let dialect = if is_for_valkey { Dialect::Valkey } else { Dialect::Redis };
        LosslessWriter {
            file: file_writer_with(OLDEST_VERSION, listpack_form.unwrap_or_default()),
            dialect,
            needed: OLDEST_VERSION,
            can_restart: true,
            listpack_form,
            ambiguous_keys: AmbiguousKeys::default(),
        }
    }

    /// Begins a file whose header cannot change. A value that needs a later format is written nevertheless:
    /// a Redis that knows its type reads it whatever the header says, and other servers refuse the file.
    pub fn without_restarts(listpack_form: Option<ListpackForm>) -> LosslessWriter {
        LosslessWriter { can_restart: false, ..LosslessWriter::new(false, listpack_form) }
    }

    /// Whether a key was left out, so that the output is useless. That happens at most twice for a data set.
    pub fn must_restart(&self) -> bool {
        self.can_restart && self.needed != self.file.version
    }

    /// Begins the file again, in a format that holds all values so far.
    #[must_use]
    pub fn restarted(&self) -> LosslessWriter {
        let file = file_writer_with(self.needed, self.file.listpack_form);
        LosslessWriter { file, ambiguous_keys: AmbiguousKeys::default(), ..*self }
    }

    /// Names the keys that some servers misread, unless the reader of the file is known.
    pub fn warning(&self) -> Option<String> {
        self.ambiguous_keys.warning(self.file.listpack_form).filter(|_| self.listpack_form.is_none())
    }

    /// The oldest servers that read the file.
    pub fn readers(&self) -> &'static str {
        match (self.needed, self.dialect) {
            (OLDEST_VERSION, _) => "Redis 7.0 or Valkey 7.2",
            (VERSION_WITH_PRODUCERS, _) => "Redis 8.6",
            (_, Dialect::Redis) => "Redis 7.4",
            (_, Dialect::Valkey) => "Valkey 9.0",
        }
    }

    /// Adds a library of functions.
    pub fn function(&mut self, code: &[u8]) {
        self.file.function(code);
    }

    /// Like [`FileWriter::key`], and passes chunks of the file to `write`.
    pub fn key(
        &mut self,
        database: u8,
        name: &[u8],
        expires_at: Option<u64>,
        visit: impl Fn(&mut dyn FnMut(&Part<'_>)),
        write: &mut dyn FnMut(&[u8]),
    ) {
        let outline = Outline::of(self.dialect, &visit);
        if outline.version() == VERSION_WITH_PRODUCERS {
            // No format of Valkey holds this stream.
            (self.dialect, self.needed) = (Dialect::Redis, VERSION_WITH_PRODUCERS);
        }
        self.needed = self.needed.max(outline.version());
        if self.must_restart() {
            return;
        }

        let is_ambiguous = Cell::new(false);
        let visit = |give: &mut dyn FnMut(&Part<'_>)| {
            visit(&mut |part| {
                is_ambiguous.update(|earlier| earlier || depends_on_form(part));
                give(part);
            });
        };

        self.file.begin_key(database, name, expires_at, outline.value_type);
        outline.write(self.file.listpack_form, visit, &mut self.file.pending, |pending| {
            if pending.len() >= CHUNK_BYTES {
                self.file.checksum.add(pending);
                write(pending);
                pending.clear();
            }
        });

        if is_ambiguous.get() {
            self.ambiguous_keys.add(database, name);
        }
    }

    /// Returns the rest of the file.
    pub fn finish(self) -> Vec<u8> {
        self.file.finish()
    }
}
