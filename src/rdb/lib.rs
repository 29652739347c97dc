//! The format of Redis for stored data: `dump.rdb`, and the payloads of DUMP and FUNCTION DUMP.
//!
//! [`encoding`] has what all of them consist of: lengths, strings and checksums. A value is a sequence of
//! [`Part`]s, such as the elements of a list, in all of its forms. [`FileReader`] reads the records of a
//! file, and [`read_command`] the commands in an append-only file.
//!
//! Sizes in the input are never trusted: memory is only allocated for bytes that have arrived, and a string
//! that is longer than [`VALUE_BYTES_MAX`](quorate_base::limits::VALUE_BYTES_MAX) is skipped. So a reader
//! needs memory for one string or one packed part of a value, not for the whole value.
//!
//! # Known limitations
//!
//! * Arrays, and values of modules other than RedisJSON, are skipped. Later types than those of Redis 8.8 and
//!   Valkey 9.1 are errors.

mod append_only;
mod cbor;
mod document;
mod encoder;
pub mod encoding;
mod file;
mod file_writer;
mod listpack_form;
mod lossless_writer;
mod module;
mod packed;
mod stream;
mod value;

pub use append_only::read_command;
pub use encoder::{write_value, write_value_v8};
pub use encoding::{ReadError, Reader};
pub use file::{FileReader, Record};
pub use file_writer::{FileWriter, file_writer_with};
pub use listpack_form::{AmbiguousKeys, ListpackForm, depends_on_form};
pub use lossless_writer::LosslessWriter;
pub use module::ModuleData;
pub use stream::{Consumer, Entry, Group, Message, PendingEntry, Producers, StreamInfo};
pub use value::{Dialect, Part, read_payload, read_value, read_value_v5, read_value_v8, read_value_v9};

/// The opcode before the text of a library of functions.
pub const OPCODE_FUNCTION: u8 = 245;
