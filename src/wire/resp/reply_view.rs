//! Parses replies, for the load generator and other clients.
//!
//! [`ReplyView::parse`] gets the unused bytes of a connection, and returns a view of the first reply and its
//! length. It has no state: replies to benchmarks are short, so parsing the beginning of an incomplete one
//! again costs little. An array is only parsed to find its end. Its depth is limited, and no memory is
//! allocated because of a number in the input.

use std::fmt;

use quorate_base::limits::{LIST_DEPTH_MAX, RESP_LINE_BYTES_MAX};

use super::number::parse_i64;

/// A view of a reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplyView<'a> {
    /// A simple string.
    Simple(&'a [u8]),
    /// An error: its code and its text.
    Error(&'a [u8]),
    /// An integer.
    Integer(i64),
    /// A bulk string.
    Bulk(&'a [u8]),
    /// A null reply.
    Null,
    /// Any other reply, such as an array, as unparsed bytes.
    Other(&'a [u8]),
}

/// Input that is not a reply. The start of the next reply is unknown, so the connection must be closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplyError {
    /// No kind of reply begins with this byte.
    Kind(u8),
    /// A number is invalid or out of range.
    Number,
    /// A line or a string does not end where it should.
    End,
    /// Arrays are nested too deeply.
    Depth,
}

/// Completes the sentence "the server sent ...".
impl fmt::Display for ReplyError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ReplyError::Kind(byte) => {
                write!(formatter, "a reply that begins with '{}'", byte.escape_ascii())
            }
            ReplyError::Number => write!(formatter, "an invalid number or length"),
            ReplyError::End => write!(formatter, "a line or a string that does not end with CR LF"),
            ReplyError::Depth => write!(formatter, "arrays that are nested too deeply"),
        }
    }
}

impl std::error::Error for ReplyError {}

impl<'a> ReplyView<'a> {
    /// The first reply in `bytes` and its length; `None` if it is incomplete.
    pub fn parse(bytes: &'a [u8]) -> Result<Option<(ReplyView<'a>, usize)>, ReplyError> {
        ReplyView::parse_at(bytes, 0)
    }

    /// Like [`ReplyView::parse`], for a reply inside of `depth` arrays.
    fn parse_at(bytes: &'a [u8], depth: usize) -> Result<Option<(ReplyView<'a>, usize)>, ReplyError> {
        let Some((line, used)) = line(bytes)? else { return Ok(None) };
        let rest = &line[1..];
        let view = match line[0] {
            b'+' => ReplyView::Simple(rest),
            b'-' => ReplyView::Error(rest),
            b':' => ReplyView::Integer(parse_i64(rest).ok_or(ReplyError::Number)?),
            b'_' => ReplyView::Null,
            // A boolean, a floating-point number or a big integer.
            b'#' | b',' | b'(' => ReplyView::Other(line),
            // A bulk string, a bulk error or a verbatim string.
            b'$' | b'!' | b'=' => return string(bytes, line, used),
            // An array, a set or a push message.
            b'*' | b'~' | b'>' => return array(bytes, used, count(rest)?, depth),
            // A map, or attributes, which have the same form.
            b'%' | b'|' => {
                return array(bytes, used, count(rest)?.map(|pairs| pairs.saturating_mul(2)), depth);
            }
            kind => return Err(ReplyError::Kind(kind)),
        };
        Ok(Some((view, used)))
    }
}

/// The first line without its end, and its length with the end. The line is not empty.
fn line(bytes: &[u8]) -> Result<Option<(&[u8], usize)>, ReplyError> {
    let Some(end) = bytes.iter().position(|byte| *byte == b'\r') else {
        return if bytes.len() > RESP_LINE_BYTES_MAX { Err(ReplyError::End) } else { check_kind(bytes) };
    };
    match bytes.get(end + 1) {
        Some(b'\n') if end > 0 => Ok(Some((&bytes[..end], end + 2))),
        None if end > 0 => Ok(None),
        _ => Err(ReplyError::End),
    }
}

/// Checks the first byte of an incomplete line. If the input is not a reply, the end of the line may never
/// arrive.
fn check_kind(bytes: &[u8]) -> Result<Option<(&[u8], usize)>, ReplyError> {
    match bytes.first() {
        Some(kind) if !b"+-:_#,($!=*~>%|".contains(kind) => Err(ReplyError::Kind(*kind)),
        _ => Ok(None),
    }
}

/// Parses the length of a string or the number of elements. `None` for -1, which means a null reply.
fn count(digits: &[u8]) -> Result<Option<usize>, ReplyError> {
    match parse_i64(digits) {
        Some(-1) => Ok(None),
        Some(count) => usize::try_from(count).map(Some).map_err(|_| ReplyError::Number),
        None => Err(ReplyError::Number),
    }
}

/// Parses a bulk string, an error or a verbatim string. Its header is `line`, and ends at `header_end`.
fn string<'a>(
    bytes: &'a [u8],
    line: &[u8],
    header_end: usize,
) -> Result<Option<(ReplyView<'a>, usize)>, ReplyError> {
    let Some(length) = count(&line[1..])? else { return Ok(Some((ReplyView::Null, header_end))) };
    let end = header_end.saturating_add(length).saturating_add(2);
    let Some(payload) = bytes.get(header_end..end) else { return Ok(None) };
    let payload = payload.strip_suffix(b"\r\n").ok_or(ReplyError::End)?;
    let view = match line[0] {
        b'$' => ReplyView::Bulk(payload),
        b'!' => ReplyView::Error(payload),
        _ => ReplyView::Other(&bytes[..end]),
    };
    Ok(Some((view, end)))
}

/// Finds the end of an array, map or set. `count` elements follow the header, which ends at `end`.
fn array(
    bytes: &[u8],
    mut end: usize,
    count: Option<usize>,
    depth: usize,
) -> Result<Option<(ReplyView<'_>, usize)>, ReplyError> {
    let Some(count) = count else { return Ok(Some((ReplyView::Null, end))) };
    if depth >= LIST_DEPTH_MAX {
        return Err(ReplyError::Depth);
    }
    for _ in 0..count {
        match ReplyView::parse_at(&bytes[end..], depth + 1)? {
            Some((_, length)) => end += length,
            None => return Ok(None),
        }
    }
    Ok(Some((ReplyView::Other(&bytes[..end]), end)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resp::{Protocol, ReplyWriter};

    /// An encoded reply of each type.
    fn samples() -> Vec<(&'static [u8], ReplyView<'static>)> {
        vec![
            (b"+OK\r\n", ReplyView::Simple(b"OK")),
            (b"+\r\n", ReplyView::Simple(b"")),
            (b"-TRYAGAIN nothing was done\r\n", ReplyView::Error(b"TRYAGAIN nothing was done")),
            (b":-12\r\n", ReplyView::Integer(-12)),
            (b"$4\r\na\r\nb\r\n", ReplyView::Bulk(b"a\r\nb")),
            (b"$0\r\n\r\n", ReplyView::Bulk(b"")),
            (b"$-1\r\n", ReplyView::Null),
            (b"*-1\r\n", ReplyView::Null),
            (b"_\r\n", ReplyView::Null),
            (b"*2\r\n$1\r\nx\r\n*1\r\n:1\r\n", ReplyView::Other(b"*2\r\n$1\r\nx\r\n*1\r\n:1\r\n")),
            (b"%1\r\n+a\r\n:1\r\n", ReplyView::Other(b"%1\r\n+a\r\n:1\r\n")),
            (b"=5\r\ntxt:a\r\n", ReplyView::Other(b"=5\r\ntxt:a\r\n")),
            (b"#t\r\n", ReplyView::Other(b"#t")),
            (b"!3\r\nERR\r\n", ReplyView::Error(b"ERR")),
        ]
    }

    #[test]
    fn complete_replies_of_every_type_are_parsed() {
        for (bytes, view) in samples() {
            let followed = [bytes, b"+more\r\n"].concat();
            assert_eq!(
                ReplyView::parse(&followed),
                Ok(Some((view, bytes.len()))),
                "{}",
                bytes.escape_ascii()
            );
            for cut in 0..bytes.len() {
                assert_eq!(ReplyView::parse(&bytes[..cut]), Ok(None), "{cut} of {}", bytes.escape_ascii());
            }
        }
    }

    #[test]
    fn replies_of_our_writer_are_parsed() {
        let mut bytes = Vec::new();
        let mut writer = ReplyWriter::new(&mut bytes, Protocol::Resp2);
        writer.ok();
        writer.bulk(b"value");
        writer.integer(i64::MIN);
        writer.null();
        let mut rest = &bytes[..];
        for expected in [
            ReplyView::Simple(b"OK"),
            ReplyView::Bulk(b"value"),
            ReplyView::Integer(i64::MIN),
            ReplyView::Null,
        ] {
            let (view, used) = ReplyView::parse(rest).unwrap().unwrap();
            assert_eq!(view, expected);
            rest = &rest[used..];
        }
        assert!(rest.is_empty());
    }

    #[test]
    fn invalid_replies_are_rejected() {
        for bytes in ["HTTP", "\r\n", "$x\r\n", "$-2\r\n", ":1.5\r\n", "$1\r\nabc", "*-7\r\n", "+a\rb"] {
            assert!(ReplyView::parse(bytes.as_bytes()).is_err(), "{bytes:?}");
        }
        let deep = "*1\r\n".repeat(LIST_DEPTH_MAX + 1);
        assert_eq!(ReplyView::parse(deep.as_bytes()), Err(ReplyError::Depth));
        let endless = vec![b'+'; RESP_LINE_BYTES_MAX + 1];
        assert_eq!(ReplyView::parse(&endless), Err(ReplyError::End));
        assert_eq!(ReplyView::parse(b"$9223372036854775807\r\nab"), Ok(None), "a long string may follow");
    }
}
