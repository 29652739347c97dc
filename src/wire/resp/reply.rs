//! Encodes replies in both versions of the Redis protocol.
//!
//! A [`ReplyWriter`] appends to the output buffer of a connection. It converts types that RESP2 lacks: a map
//! becomes an array with twice as many elements, a set an array, and a verbatim string a bulk string. For an
//! array, map or set, the caller writes the header first and then as many elements as the header says.
//!
//! Lines (simple strings and errors) cannot contain line ends. As in Redis, each becomes a space.

use super::number::{format_double, format_i64, format_u64};

/// The version of the protocol. A connection begins with RESP2, and `HELLO` can change it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Protocol {
    /// RESP2.
    #[default]
    Resp2,
    /// RESP3.
    Resp3,
}

impl Protocol {
    /// The version with this number in `HELLO`.
    pub fn of_version(number: i64) -> Option<Protocol> {
        match number {
            2 => Some(Protocol::Resp2),
            3 => Some(Protocol::Resp3),
            _ => None,
        }
    }

    /// The number of this version in `HELLO`.
    pub fn version(self) -> i64 {
        match self {
            Protocol::Resp2 => 2,
            Protocol::Resp3 => 3,
        }
    }
}

/// Appends replies to a buffer.
#[derive(Debug)]
pub struct ReplyWriter<'a> {
    buffer: &'a mut Vec<u8>,
    protocol: Protocol,
}

impl<'a> ReplyWriter<'a> {
    /// A writer that appends to `buffer`.
    pub fn new(buffer: &'a mut Vec<u8>, protocol: Protocol) -> ReplyWriter<'a> {
        ReplyWriter { buffer, protocol }
    }

    /// The version in which replies are written.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Changes the version for the following replies.
    pub fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
    }

    /// "OK".
    pub fn ok(&mut self) {
        self.buffer.extend_from_slice(b"+OK\r\n");
    }

    /// A reply that is encoded already.
    pub fn encoded(&mut self, reply: &[u8]) {
        self.buffer.extend_from_slice(reply);
    }

    /// A simple string.
    pub fn simple(&mut self, text: &str) {
        self.line(b'+', &[text.as_bytes()]);
    }

    /// An error. The text begins with its code, such as `ERR` or `WRONGTYPE`.
    pub fn error(&mut self, text: &str) {
        self.error_of(&[text.as_bytes()]);
    }

    /// An error in several parts, which may contain input of the client.
    pub fn error_of(&mut self, parts: &[&[u8]]) {
        self.line(b'-', parts);
    }

    /// An integer.
    pub fn integer(&mut self, number: i64) {
        self.buffer.push(b':');
        format_i64(number, self.buffer);
        self.end();
    }

    /// A bulk string.
    #[inline]
    pub fn bulk(&mut self, bytes: &[u8]) {
        self.header(b'$', bytes.len());
        // Otherwise the end could make the buffer grow once more, which copies a long value.
        self.buffer.reserve(bytes.len() + 2);
        self.buffer.extend_from_slice(bytes);
        self.end();
    }

    /// A bulk string of this length without its content. Returns the position in the buffer at which the
    /// caller must send that.
    pub fn bulk_without_content(&mut self, length: usize) -> usize {
        self.header(b'$', length);
        let position = self.buffer.len();
        self.end();
        position
    }

    /// A floating-point number.
    pub fn double(&mut self, number: f64) {
        let text = format_double(number);
        match self.protocol {
            Protocol::Resp2 => self.bulk(text.as_bytes()),
            Protocol::Resp3 => self.line(b',', &[text.as_bytes()]),
        }
    }

    /// A null reply in place of a bulk string.
    pub fn null(&mut self) {
        self.buffer.extend_from_slice(match self.protocol {
            Protocol::Resp2 => b"$-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// A null reply in place of an array.
    pub fn null_array(&mut self) {
        self.buffer.extend_from_slice(match self.protocol {
            Protocol::Resp2 => b"*-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// The header of an array. The next `count` replies are its elements.
    pub fn array(&mut self, count: usize) {
        self.header(b'*', count);
    }

    /// The header of a message that is not a reply, or of a reply about subscriptions. The next `count`
    /// replies are its elements.
    pub fn push(&mut self, count: usize) {
        match self.protocol {
            Protocol::Resp2 => self.header(b'*', count),
            Protocol::Resp3 => self.header(b'>', count),
        }
    }

    /// The header of a map. The next `2 * count` replies are its keys, each followed by its value.
    pub fn map(&mut self, count: usize) {
        match self.protocol {
            Protocol::Resp2 => self.header(b'*', 2 * count),
            Protocol::Resp3 => self.header(b'%', count),
        }
    }

    /// The header of a set. The next `count` replies are its elements.
    pub fn set(&mut self, count: usize) {
        match self.protocol {
            Protocol::Resp2 => self.header(b'*', count),
            Protocol::Resp3 => self.header(b'~', count),
        }
    }

    /// A verbatim string, as for `INFO` and `CLIENT LIST`. `format` is `txt` or `mkd`.
    pub fn verbatim(&mut self, format: [u8; 3], text: &[u8]) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(text),
            Protocol::Resp3 => {
                self.header(b'=', format.len() + 1 + text.len());
                self.buffer.extend_from_slice(&format);
                self.buffer.push(b':');
                self.buffer.extend_from_slice(text);
                self.end();
            }
        }
    }

    /// Appends a line with the type byte `kind` and a length or a number of elements, such as `$5` or `*2`.
    #[inline]
    fn header(&mut self, kind: u8, count: usize) {
        match u8::try_from(count) {
            // Most counts are short. Appending a fixed number of bytes needs no call.
            Ok(count @ ..10) => self.buffer.extend_from_slice(&[kind, b'0' + count, b'\r', b'\n']),
            Ok(count @ ..100) => {
                self.buffer.extend_from_slice(&[kind, b'0' + count / 10, b'0' + count % 10, b'\r', b'\n']);
            }
            _ => self.long_header(kind, count),
        }
    }

    #[inline(never)]
    fn long_header(&mut self, kind: u8, count: usize) {
        self.buffer.push(kind);
        format_u64(count as u64, self.buffer);
        self.end();
    }

    /// Appends a simple string or an error. Line ends in it become spaces.
    fn line(&mut self, kind: u8, parts: &[&[u8]]) {
        self.buffer.push(kind);
        for part in parts {
            let start = self.buffer.len();
            self.buffer.extend_from_slice(part);
            for byte in &mut self.buffer[start..] {
                if matches!(byte, b'\r' | b'\n') {
                    *byte = b' ';
                }
            }
        }
        self.end();
    }

    #[inline]
    fn end(&mut self) {
        self.buffer.extend_from_slice(b"\r\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_encoded_in_both_versions() {
        type Write = fn(&mut ReplyWriter<'_>);
        let cases: [(Write, &str, &str); 16] = [
            (|writer| writer.ok(), "+OK\r\n", "+OK\r\n"),
            (|writer| writer.simple("PONG"), "+PONG\r\n", "+PONG\r\n"),
            (|writer| writer.simple("a\nb"), "+a b\r\n", "+a b\r\n"),
            (|writer| writer.error("ERR a\r\nb"), "-ERR a  b\r\n", "-ERR a  b\r\n"),
            (|writer| writer.integer(-7), ":-7\r\n", ":-7\r\n"),
            (|writer| writer.bulk(b"a\r\nb"), "$4\r\na\r\nb\r\n", "$4\r\na\r\nb\r\n"),
            (|writer| writer.bulk(b""), "$0\r\n\r\n", "$0\r\n\r\n"),
            (|writer| writer.double(1.5), "$3\r\n1.5\r\n", ",1.5\r\n"),
            (|writer| writer.null(), "$-1\r\n", "_\r\n"),
            (|writer| writer.null_array(), "*-1\r\n", "_\r\n"),
            (|writer| writer.array(3), "*3\r\n", "*3\r\n"),
            (|writer| writer.push(3), "*3\r\n", ">3\r\n"),
            (|writer| writer.map(2), "*4\r\n", "%2\r\n"),
            (|writer| writer.set(2), "*2\r\n", "~2\r\n"),
            (|writer| writer.verbatim(*b"txt", b"hi"), "$2\r\nhi\r\n", "=6\r\ntxt:hi\r\n"),
            (|writer| writer.array(0), "*0\r\n", "*0\r\n"),
        ];
        for (write, resp2, resp3) in cases {
            for (protocol, expected) in [(Protocol::Resp2, resp2), (Protocol::Resp3, resp3)] {
                let mut buffer = Vec::new();
                write(&mut ReplyWriter::new(&mut buffer, protocol));
                assert_eq!(String::from_utf8(buffer).unwrap(), expected);
            }
        }
    }
}
