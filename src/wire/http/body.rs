//! The body of a request.

use std::borrow::Cow;
use std::mem;

use super::request::{Body, Invalid};
use super::response::Status;

/// A decoded body, and the number of input bytes that it occupied.
pub type DecodedBody<'a> = (Cow<'a, [u8]>, usize);

/// The part of a chunked body that was already decoded. It is kept until the body is complete, so that every
/// chunk is decoded only once, no matter in how many packets the body arrives.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PartialBody {
    bytes: Vec<u8>,
    /// The length of the decoded chunks in the input.
    input_length: usize,
}

impl PartialBody {
    /// The memory that it uses, in bytes.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }
}

/// Reads the body at the start of `input`. Returns it with its length in the input, which includes the sizes
/// and line ends of chunks.
///
/// Returns `None` if the body is not complete. Then the next call must pass the same `partial`, and the same
/// input with the bytes that have arrived since.
///
/// # Errors
///
/// If the body is longer than `bytes_max`, or its chunks are not valid.
pub fn read_body<'a>(
    body: Body,
    input: &'a [u8],
    bytes_max: usize,
    partial: &mut PartialBody,
) -> Result<Option<DecodedBody<'a>>, Invalid> {
    match body {
        Body::Length(length) => {
            let length = usize::try_from(length).ok().filter(|length| *length <= bytes_max);
            let length = length.ok_or(TOO_LARGE)?;
            Ok(input.get(..length).map(|body| (Cow::Borrowed(body), length)))
        }
        Body::Chunked => {
            let is_complete = read_chunks(input, bytes_max, partial)?;
            Ok(is_complete.then(|| {
                let PartialBody { bytes, input_length } = mem::take(partial);
                (Cow::Owned(bytes), input_length)
            }))
        }
    }
}

/// Maximum length of the line before a chunk, in bytes, as in Go. It has the size of the chunk, and
/// extensions, which are ignored.
const CHUNK_LINE_BYTES_MAX: usize = 4 << 10;

const TOO_LARGE: Invalid = Invalid { status: Status::BodyTooLarge, reason: "the request is too large" };
const MALFORMED: Invalid =
    Invalid { status: Status::BadRequest, reason: "a chunk of the request is malformed" };

/// Decodes the chunks that have arrived since the last call, into `partial`. Returns whether the body is
/// complete.
fn read_chunks(input: &[u8], bytes_max: usize, partial: &mut PartialBody) -> Result<bool, Invalid> {
    loop {
        let input = &input[partial.input_length..];
        let line = &input[..input.len().min(CHUNK_LINE_BYTES_MAX)];
        let (data_start, length) = match httparse::parse_chunk_size(line) {
            Ok(httparse::Status::Complete(found)) => found,
            Ok(httparse::Status::Partial) if line.len() < CHUNK_LINE_BYTES_MAX => return Ok(false),
            Ok(httparse::Status::Partial) | Err(_) => return Err(MALFORMED),
        };
        let length = usize::try_from(length).ok().filter(|length| *length <= bytes_max - partial.bytes.len());
        let data_end = data_start + length.ok_or(TOO_LARGE)?;
        let Some(line_end) = input.get(data_end..data_end + 2) else { return Ok(false) };
        if line_end != b"\r\n" {
            // The chunk is longer than its size says, or trailer fields follow the last chunk, which are not
            // supported.
            return Err(MALFORMED);
        }
        partial.bytes.extend_from_slice(&input[data_start..data_end]);
        partial.input_length += data_end + 2;
        if data_start == data_end {
            // An empty chunk is the last one.
            return Ok(true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads a body that arrives in one packet.
    fn read(body: Body, input: &[u8]) -> Result<Option<DecodedBody<'_>>, Invalid> {
        read_body(body, input, 5, &mut PartialBody::default())
    }

    #[test]
    fn a_body_is_read_when_it_is_complete() {
        let input = b"3\r\nabc\r\n2;x=y\r\nde\r\n0\r\n\r\nGET";
        let mut partial = PartialBody::default();
        for length in 0..input.len() - 3 {
            assert_eq!(read(Body::Chunked, &input[..length]), Ok(None), "{length}");
            assert_eq!(read_body(Body::Chunked, &input[..length], 5, &mut partial), Ok(None), "{length}");
        }
        let found = Ok(Some((Cow::Borrowed(&b"abcde"[..]), input.len() - 3)));
        assert_eq!(read(Body::Chunked, input), found);
        assert_eq!(read_body(Body::Chunked, input, 5, &mut partial), found);
        assert_eq!(partial, PartialBody::default(), "ready for the next request");
        assert_eq!(read(Body::Length(3), b"ab"), Ok(None));
        assert_eq!(read(Body::Length(3), b"abcd"), Ok(Some((Cow::Borrowed(&b"abc"[..]), 3))));
    }

    #[test]
    fn a_chunk_is_decoded_only_once() {
        let mut partial = PartialBody::default();
        assert_eq!(read_body(Body::Chunked, b"3\r\nabc\r\n2\r\nd", 5, &mut partial), Ok(None));
        assert_eq!(partial.size(), 3);
        // If the first chunk was parsed again, it would be malformed.
        let found = read_body(Body::Chunked, b"????????2\r\nde\r\n0\r\n\r\n", 5, &mut partial);
        assert_eq!(found, Ok(Some((Cow::Borrowed(&b"abcde"[..]), 20))));
    }

    #[test]
    fn long_and_malformed_bodies_are_rejected() {
        assert_eq!(read(Body::Length(6), b""), Err(TOO_LARGE));
        assert_eq!(read(Body::Chunked, b"3\r\nabc\r\n3\r\n"), Err(TOO_LARGE));
        assert_eq!(read(Body::Chunked, b"ffffffffffffffff\r\n"), Err(TOO_LARGE));
        assert_eq!(read(Body::Chunked, b"x\r\n"), Err(MALFORMED));
        assert_eq!(read(Body::Chunked, b"1\r\nabc"), Err(MALFORMED));
        assert_eq!(read(Body::Chunked, b"0\r\nTrailer: x\r\n\r\n"), Err(MALFORMED));
        let line = |length: usize| format!("1;{}", "x".repeat(length - 2));
        assert_eq!(read(Body::Chunked, line(CHUNK_LINE_BYTES_MAX - 1).as_bytes()), Ok(None));
        assert_eq!(read(Body::Chunked, line(CHUNK_LINE_BYTES_MAX).as_bytes()), Err(MALFORMED));
    }
}
