//! Reads RDB files: a header, and records up to the checksum.

use std::io::BufRead;

use quorate_base::limits::{KEY_BYTES_MAX, SCRIPT_BYTES_MAX};

use super::OPCODE_FUNCTION;
use super::encoding::{ReadError, Reader, Summed};
use super::module::{
    ModuleData, {self},
};
use super::value::{Dialect, Part, read_value};

/// A record of a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Record {
    /// A key. [`FileReader::value`] must be called next.
    Key {
        /// The number of its database.
        database: u64,
        /// The name. `None` if it is too long.
        name: Option<Vec<u8>>,
        /// Unix time in milliseconds.
        expires_at: Option<u64>,
    },
    /// The source code of a library of functions. `None` if it is too long.
    Function(Option<Vec<u8>>),
    /// Information about the file, such as the version of Redis: a name and a text.
    Information(Vec<u8>, Vec<u8>),
    /// The approximate number of keys in the next database.
    Keys(u64),
    /// A module has stored data that belongs to no key. See [`FileReader::take_module_data`].
    ModuleData,
}

/// Reads the records of an RDB file.
pub struct FileReader<R> {
    reader: Reader<Summed<R>>,
    version: u32,
    dialect: Dialect,
    database: u64,
    /// The type of the value that follows.
    value_type: u8,
    /// What was skipped, and not returned by `take_module_data` yet.
    module_data: Option<ModuleData>,
}

/// The longest text about a file that is not skipped.
const INFORMATION_BYTES_MAX: usize = 1 << 10;

/// Bytes with which an RDB file begins.
const HEADERS: [(&[u8], Dialect); 2] = [(b"REDIS", Dialect::Redis), (b"VALKEY", Dialect::Valkey)];

impl<R: BufRead> FileReader<R> {
    /// Whether a file that begins with these bytes is an RDB file.
    pub fn is_header(bytes: &[u8]) -> bool {
        HEADERS.iter().any(|(name, _)| bytes.starts_with(name))
    }

    /// Reads the header.
    ///
    /// # Errors
    ///
    /// If this is no RDB file.
    pub fn open(input: R) -> Result<FileReader<R>, ReadError> {
        let mut reader = Reader::new(Summed::new(input));
        let header = reader.array::<9>()?;
        let found = HEADERS.iter().find_map(|(name, dialect)| Some((header.strip_prefix(*name)?, *dialect)));
        let version = found.and_then(|(digits, dialect)| {
            let is_number = digits.iter().all(u8::is_ascii_digit);
            let version = std::str::from_utf8(digits).ok().filter(|_| is_number)?.parse().ok()?;
            Some((version, dialect))
        });
        let (version, dialect) = version.ok_or_else(|| {
            let is_compressed = header.starts_with(b"VCS");
            reader.error(if is_compressed { "the file is compressed" } else { "this is not an RDB file" })
        })?;
        Ok(FileReader { reader, version, dialect, database: 0, value_type: 0, module_data: None })
    }

    /// The number of bytes that were read.
    pub fn position(&self) -> u64 {
        self.reader.position()
    }

    /// The input after the end of the file.
    pub fn into_inner(self) -> R {
        self.reader.into_inner().into_inner()
    }

    /// Reads the next record. `None` at the end of the file, whose checksum is then correct.
    ///
    /// # Errors
    ///
    /// If the file is damaged, or if a later version has written it that this reader does not know.
    pub fn next_record(&mut self) -> Result<Option<Record>, ReadError> {
        let mut expires_at = None;
        loop {
            match self.reader.byte()? {
                255 => return self.check_sum().map(|()| None),
                254 => self.database = self.reader.length()?,
                253 => {
                    let seconds = i32::from_le_bytes(self.reader.array()?);
                    expires_at = Some(u64::try_from(seconds).unwrap_or(0) * 1000);
                }
                252 => {
                    let time = i64::from_le_bytes(self.reader.array()?);
                    expires_at = Some(u64::try_from(time).unwrap_or(0));
                }
                251 => {
                    let keys = self.reader.length()?;
                    self.reader.length()?;
                    return Ok(Some(Record::Keys(keys)));
                }
                250 => {
                    let name = self.reader.string(INFORMATION_BYTES_MAX)?.unwrap_or_default();
                    let text = self.reader.string(INFORMATION_BYTES_MAX)?.unwrap_or_default();
                    return Ok(Some(Record::Information(name, text)));
                }
                // How often or how recently the next key was used.
                249 => drop(self.reader.byte()?),
                248 => drop(self.reader.length()?),
                247 => {
                    self.module_data = module::read_data(&mut self.reader)?;
                    return Ok(Some(Record::ModuleData));
                }
                OPCODE_FUNCTION => {
                    return Ok(Some(Record::Function(self.reader.string(SCRIPT_BYTES_MAX)?)));
                }
                // Keys of a hash slot.
                244 => (0..3).try_for_each(|_| self.reader.length().map(drop))?,
                243 if self.dialect == Dialect::Redis => self.skip_module_data()?,
                opcode @ 200.. => return Err(self.unknown_opcode(opcode)),
                value_type => {
                    self.value_type = value_type;
                    let (database, name) = (self.database, self.reader.string(KEY_BYTES_MAX)?);
                    return Ok(Some(Record::Key { database, name, expires_at }));
                }
            }
        }
    }

    /// Reads the value of the key that [`FileReader::next_record`] has returned, and passes on its parts. If
    /// the value cannot be represented, skips the rest of it, and returns the reason.
    ///
    /// # Errors
    ///
    /// See [`read_value`].
    pub fn value(&mut self, give: &mut dyn FnMut(Part<'_>)) -> Result<Option<String>, ReadError> {
        read_value(&mut self.reader, self.value_type, self.dialect, give)
    }

    /// The data of a module that [`FileReader::next_record`] has just skipped, unless it was empty.
    pub fn take_module_data(&mut self) -> Option<ModuleData> {
        self.module_data.take()
    }

    /// Data that modules have stored with the next key.
    fn skip_module_data(&mut self) -> Result<(), ReadError> {
        for _ in 0..self.reader.length()? {
            self.reader.skip(4)?;
            if module::skip_values(&mut self.reader)?.has_content {
                self.module_data =
                    Some(ModuleData { type_name: "key metadata".to_owned(), search_index: None });
            }
        }
        Ok(())
    }

    fn unknown_opcode(&self, opcode: u8) -> ReadError {
        let version = self.version;
        self.reader.error(match (opcode, self.dialect) {
            (246, _) => {
                "written by a release candidate of Redis; save it again with a final version".to_owned()
            }
            (243, Dialect::Valkey) => {
                "the file was written while hash slots were migrated, and is incomplete; save it again"
                    .to_owned()
            }
            _ => format!("RDB version {version} has the unknown opcode {opcode}"),
        })
    }

    /// Reads the checksum at the end of the file, and compares it with that of all bytes before it. Files
    /// before RDB version 5 have none.
    fn check_sum(&mut self) -> Result<(), ReadError> {
        if self.version < 5 && self.dialect == Dialect::Redis {
            return Ok(());
        }
        let sum = self.reader.input().sum();
        let stored = u64::from_le_bytes(self.reader.array()?);
        // 0: checksums were disabled.
        if stored == 0 || stored == sum { Ok(()) } else { Err(self.reader.error("the checksum is wrong")) }
    }
}
