//! Lengths, strings and checksums.

use std::error::Error;
use std::fmt;
use std::io::{
    BufRead, Read, {self},
};

use crc::{CRC_64_REDIS, Crc, Digest, Table};

use super::listpack_form::ListpackForm;
use super::value::Dialect;

/// The version of the format of Redis 7.0.
pub const VERSION: u16 = 10;

/// Payloads from this version on are from Valkey 9 or later.
const VALKEY_VERSION: u16 = 80;

/// The size of the version and the checksum at the end of a payload, in bytes.
const FOOTER_BYTES: usize = 10;

static CHECKSUM: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);

/// The checksum of files and payloads.
pub fn checksum(bytes: &[u8]) -> u64 {
    CHECKSUM.checksum(bytes)
}

/// The checksum of bytes that come one after the other.
pub(super) struct Checksum(Digest<'static, u64, Table<16>>);

impl Default for Checksum {
    fn default() -> Checksum {
        Checksum(CHECKSUM.digest())
    }
}

impl Checksum {
    pub(super) fn add(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The checksum so far.
    pub(super) fn sum(&self) -> u64 {
        self.0.clone().finalize()
    }
}

/// An input that calculates the checksum of all bytes that are read.
pub(super) struct Summed<R> {
    input: R,
    checksum: Checksum,
}

impl<R> Summed<R> {
    pub(super) fn new(input: R) -> Summed<R> {
        Summed { input, checksum: Checksum::default() }
    }

    /// The checksum so far.
    pub(super) fn sum(&self) -> u64 {
        self.checksum.sum()
    }

    pub(super) fn into_inner(self) -> R {
        self.input
    }
}

impl<R: BufRead> Read for Summed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let available = self.fill_buf()?;
        let count = available.len().min(buffer.len());
        buffer[..count].copy_from_slice(&available[..count]);
        self.consume(count);
        Ok(count)
    }
}

impl<R: BufRead> BufRead for Summed<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        self.input.fill_buf()
    }

    fn consume(&mut self, count: usize) {
        // These bytes are in the buffer, so this reads nothing.
        if let Ok(buffer) = self.input.fill_buf() {
            self.checksum.add(&buffer[..count]);
        }
        self.input.consume(count);
    }
}

/// Why the input could not be read.
#[derive(Debug)]
pub enum ReadError {
    /// The input has failed.
    Input(io::Error),
    /// The input is not valid.
    Invalid {
        /// The number of bytes before the place where reading has stopped.
        at: u64,
        /// Why.
        reason: String,
    },
}

impl fmt::Display for ReadError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ReadError::Input(error) => error.fmt(formatter),
            ReadError::Invalid { at, reason } => write!(formatter, "{reason} (at byte {at})"),
        }
    }
}

impl Error for ReadError {}

/// Reads encoded values from a file or from bytes.
#[derive(Debug)]
pub struct Reader<R> {
    input: R,
    at: u64,
    /// Whether there is memory to decompress a string of this length.
    pub(super) has_room: fn(usize) -> bool,
    /// The only form of listpacks that is read; `None` for both.
    pub(super) listpack_form: Option<ListpackForm>,
}

/// What the first byte of a string says.
enum Head {
    Length(u64),
    /// A string in another form.
    Form(u8),
}

impl Reader<&[u8]> {
    /// Whether everything was read.
    pub fn is_empty(&self) -> bool {
        self.input.is_empty()
    }
}

impl<R: BufRead> Reader<R> {
    /// Reads this input from the start.
    pub fn new(input: R) -> Reader<R> {
        Reader { input, at: 0, has_room: |_| true, listpack_form: None }
    }

    /// The same reader, but it fails if `has_room` returns `false` for the length of a compressed string.
    #[must_use]
    pub fn with_room(self, has_room: fn(usize) -> bool) -> Reader<R> {
        Reader { has_room, ..self }
    }

    /// Whether there is no more input. Waits for the next byte.
    ///
    /// # Errors
    ///
    /// If the input has failed.
    pub fn is_at_end(&mut self) -> Result<bool, ReadError> {
        self.input.fill_buf().map(<[u8]>::is_empty).map_err(ReadError::Input)
    }

    /// The number of bytes that were read.
    pub fn position(&self) -> u64 {
        self.at
    }

    /// The rest of the input.
    pub fn into_inner(self) -> R {
        self.input
    }

    pub(super) fn input(&self) -> &R {
        &self.input
    }

    /// An error at the present position.
    pub fn error(&self, reason: impl Into<String>) -> ReadError {
        ReadError::Invalid { at: self.at, reason: reason.into() }
    }

    fn cut_off(&self) -> ReadError {
        self.error("the data is cut off")
    }

    /// The next bytes. Allocates memory only for bytes that exist.
    ///
    /// # Errors
    ///
    /// If there are fewer.
    pub fn take(&mut self, count: u64) -> Result<Vec<u8>, ReadError> {
        let available = self.input.fill_buf().map_err(ReadError::Input)?;
        // Most strings are short, and in the buffer.
        let bytes = match usize::try_from(count).ok().and_then(|count| available.get(..count)) {
            Some(bytes) => {
                let bytes = bytes.to_vec();
                self.input.consume(bytes.len());
                bytes
            }
            None => {
                let mut bytes = Vec::new();
                (&mut self.input).take(count).read_to_end(&mut bytes).map_err(ReadError::Input)?;
                bytes
            }
        };
        self.at += bytes.len() as u64;
        if bytes.len() as u64 == count { Ok(bytes) } else { Err(self.cut_off()) }
    }

    /// Skips the next bytes.
    ///
    /// # Errors
    ///
    /// If there are fewer.
    pub fn skip(&mut self, count: u64) -> Result<(), ReadError> {
        let skipped = io::copy(&mut (&mut self.input).take(count), &mut io::sink());
        let skipped = skipped.map_err(ReadError::Input)?;
        self.at += skipped;
        if skipped == count { Ok(()) } else { Err(self.cut_off()) }
    }

    /// The next byte.
    ///
    /// # Errors
    ///
    /// At the end.
    pub fn byte(&mut self) -> Result<u8, ReadError> {
        Ok(self.array::<1>()?[0])
    }

    /// The next bytes, whose number is fixed.
    ///
    /// # Errors
    ///
    /// If there are fewer.
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], ReadError> {
        let mut bytes = [0; N];
        match self.input.read_exact(&mut bytes) {
            Ok(()) => self.at += N as u64,
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Err(self.cut_off()),
            Err(error) => return Err(ReadError::Input(error)),
        }
        Ok(bytes)
    }

    /// Reads a length, or the marker of a string that is stored as an integer or compressed. The two highest
    /// bits of the first byte say which.
    fn head(&mut self) -> Result<Head, ReadError> {
        let first = self.byte()?;
        Ok(Head::Length(match first {
            0x00..0x40 => u64::from(first),
            0x40..0x80 => u64::from(first & 0x3F) << 8 | u64::from(self.byte()?),
            0x80 => u32::from_be_bytes(self.array()?).into(),
            0x81 => u64::from_be_bytes(self.array()?),
            0x82..0xC0 => return Err(self.error("a length has an unknown form")),
            _ => return Ok(Head::Form(first & 0x3F)),
        }))
    }

    /// The next length, or another number without a sign.
    ///
    /// # Errors
    ///
    /// If it is not valid.
    pub fn length(&mut self) -> Result<u64, ReadError> {
        match self.head()? {
            Head::Length(length) => Ok(length),
            Head::Form(_) => Err(self.error("a length is missing")),
        }
    }

    /// The next string. `None` if it is longer than `bytes_max`; then it is skipped.
    ///
    /// # Errors
    ///
    /// If it is not valid.
    pub fn string(&mut self, bytes_max: usize) -> Result<Option<Vec<u8>>, ReadError> {
        let number = match self.head()? {
            Head::Length(length) if length > bytes_max as u64 => return self.skip(length).map(|()| None),
            Head::Length(length) => return self.take(length).map(Some),
            Head::Form(0) => i8::from_le_bytes(self.array()?).into(),
            Head::Form(1) => i16::from_le_bytes(self.array()?).into(),
            Head::Form(2) => i32::from_le_bytes(self.array()?),
            Head::Form(3) => return self.compressed(bytes_max),
            Head::Form(_) => return Err(self.error("a string has an unknown form")),
        };
        Ok(Some(number.to_string().into_bytes()))
    }

    /// A string that was compressed with LZF.
    fn compressed(&mut self, bytes_max: usize) -> Result<Option<Vec<u8>>, ReadError> {
        let (compressed, length) = (self.length()?, self.length()?);
        // Three bytes produce at most 264, and two bytes at least one. This also limits the memory.
        if length > compressed.saturating_mul(88) || compressed > length.saturating_mul(2) {
            return Err(self.error("a compressed string has a wrong size"));
        }
        let Some(length) = usize::try_from(length).ok().filter(|length| *length <= bytes_max) else {
            return self.skip(compressed).map(|()| None);
        };
        if !(self.has_room)(length) {
            return Err(self.error("there is no memory for a compressed string"));
        }
        let compressed = self.take(compressed)?;
        let decompressed = decompress(&compressed, length);
        decompressed.map(Some).ok_or_else(|| self.error("a compressed string is damaged"))
    }
}

/// Decompresses LZF. `None` if the result does not have this length.
fn decompress(mut input: &[u8], length: usize) -> Option<Vec<u8>> {
    let mut output = Vec::with_capacity(length);
    while let Some((control, rest)) = input.split_first() {
        let control = usize::from(*control);
        if control < 32 {
            let (literal, rest) = rest.split_at_checked(control + 1)?;
            output.extend_from_slice(literal);
            input = rest;
            continue;
        }
        let (mut count, mut rest) = (control >> 5, rest);
        if count == 7 {
            let (more, after) = rest.split_first()?;
            (count, rest) = (count + usize::from(*more), after);
        }
        let (low, after) = rest.split_first()?;
        let distance = (control & 31) << 8 | usize::from(*low);
        let start = output.len().checked_sub(distance + 1)?;
        if output.len() + count + 2 > length {
            return None;
        }
        // The source and the target can overlap.
        (start..start + count + 2).for_each(|at| output.push(output[at]));
        input = after;
    }
    (output.len() == length).then_some(output)
}

/// Writes a length, or another number without a sign.
pub fn write_length(length: u64, output: &mut Vec<u8>) {
    match length {
        0..0x40 => output.push(length.to_le_bytes()[0]),
        0x40..0x4000 => output.extend(&(length | 0x4000).to_be_bytes()[6..]),
        _ => match u32::try_from(length) {
            Ok(length) => {
                output.push(0x80);
                output.extend(length.to_be_bytes());
            }
            Err(_) => {
                output.push(0x81);
                output.extend(length.to_be_bytes());
            }
        },
    }
}

/// Writes a string.
pub fn write_string(string: &[u8], output: &mut Vec<u8>) {
    write_length(string.len() as u64, output);
    output.extend_from_slice(string);
}

/// Completes a payload of DUMP or FUNCTION DUMP: adds the version of the format and the checksum.
pub fn seal(mut payload: Vec<u8>, version: u16) -> Vec<u8> {
    payload.extend(version.to_le_bytes());
    payload.extend(checksum(&payload).to_le_bytes());
    payload
}

/// Reverses `seal`: the content of a payload of DUMP or FUNCTION DUMP, and the program that has written it.
/// `None` if the payload is too short or its checksum is wrong.
pub fn open(payload: &[u8]) -> Option<(&[u8], Dialect)> {
    let (content, footer) = payload.split_at(payload.len().checked_sub(FOOTER_BYTES)?);
    let (version, sum) = footer.split_first_chunk()?;
    let is_valid = checksum(&payload[..content.len() + 2]).to_le_bytes() == *sum;
    let is_valkey = u16::from_le_bytes(*version) >= VALKEY_VERSION;
    is_valid.then_some((content, if is_valkey { Dialect::Valkey } else { Dialect::Redis }))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The string that these bytes encode. `None` if it is longer than `bytes_max`.
    fn read(mut encoded: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
        let string = Reader::new(&mut encoded).string(bytes_max).expect("a valid string");
        assert!(encoded.is_empty(), "everything was read");
        string
    }

    /// The payload is the reply of Redis 7.0.15 to DUMP for the string `10`.
    #[test]
    fn payloads_have_a_version_and_a_checksum() {
        assert_eq!(checksum(b"123456789"), 0xE9C6_D914_C4B8_D9CA);
        let payload = [0x00, 0xC0, 0x0A, 0x0A, 0x00, 0x6E, 0x9F, 0x57, 0x45, 0x0E, 0xAE, 0x63, 0xBB];
        assert_eq!(open(&payload), Some((&payload[..3], Dialect::Redis)));
        assert_eq!(seal(payload[..3].to_vec(), VERSION), payload);
        assert_eq!(read(&payload[1..3], 9).as_deref(), Some(&b"10"[..]));
        for at in 0..payload.len() {
            let mut damaged = payload;
            damaged[at] ^= 1;
            assert_eq!(open(&damaged), None, "byte {at}");
        }
        assert_eq!(open(&payload[..9]), None);
    }

    #[test]
    fn strings_are_read_in_all_forms() {
        for (encoded, expected) in [
            (&b"\x03abc"[..], &b"abc"[..]),
            (b"\x40\x03abc", b"abc"),
            (b"\x80\0\0\0\x03abc", b"abc"),
            (b"\x81\0\0\0\0\0\0\0\x03abc", b"abc"),
            (b"\xC0\xFF", b"-1"),
            (b"\xC1\x00\x80", b"-32768"),
            (b"\xC2\x00\x00\x00\x80", b"-2147483648"),
            // One byte is copied, and then repeated seven times.
            (b"\xC3\x04\x08\x00a\xA0\x00", b"aaaaaaaa"),
        ] {
            assert_eq!(read(encoded, 100).as_deref(), Some(expected), "{}", encoded.escape_ascii());
            let is_number = matches!(encoded[0], 0xC0..=0xC2);
            assert_eq!(read(encoded, expected.len() - 1).is_some(), is_number, "a longer one is skipped");
            assert!(Reader::new(&encoded[..encoded.len() - 1]).string(100).is_err());
        }
        for encoded in [&b"\x82abc"[..], b"\xC4", b"\xC3\x04\x09\x00a\xA0\x00", b"\xC3\x03\x08\xA0\x00\x00"] {
            assert!(Reader::new(encoded).string(100).is_err(), "{}", encoded.escape_ascii());
        }
        for length in [0, 63, 64, 16_383, 16_384, 1 << 20] {
            let mut written = Vec::new();
            write_string(&vec![b'x'; length], &mut written);
            assert_eq!(read(&written, length).map(|string| string.len()), Some(length));
            assert!(length == 0 || read(&written, length - 1).is_none());
        }
    }
}
