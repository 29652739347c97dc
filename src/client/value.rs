//! Replies in RESP3, which has more types than the [`Reply`] of RESP2.

use std::io::{self, BufRead};

use quorate_base::limits::LIST_DEPTH_MAX;

use crate::connection::{Reply, invalid, number, read_bulk, read_line, read_reply};

/// A reply in RESP2 or RESP3.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Value {
    /// A type that RESP2 has, too. Never an array.
    Plain(Reply),
    /// A floating-point number as text.
    Double(Vec<u8>),
    /// An integer of any size as text.
    BigNumber(Vec<u8>),
    /// True or false.
    Boolean(bool),
    /// A text for people, without the name of its format.
    Verbatim(Vec<u8>),
    /// A collection. In a map, each key is followed by its value.
    Aggregate(Aggregate, Vec<Value>),
}

/// The type of a collection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Aggregate {
    /// Elements in order.
    Array,
    /// Keys and values.
    Map,
    /// Distinct elements.
    Set,
    /// A message that can arrive at any time.
    Push,
}

impl Value {
    /// The text of an error.
    pub fn error(&self) -> Option<&[u8]> {
        if let Value::Plain(reply) = self { reply.error() } else { None }
    }

    /// Whether this is a message of `CLIENT TRACKING`, and so not the reply to a command.
    pub fn is_invalidation(&self) -> bool {
        let Value::Aggregate(Aggregate::Push, elements) = self else { return false };
        matches!(elements.first(), Some(Value::Plain(Reply::Bulk(kind))) if kind == b"invalidate")
    }
}

/// Reads a value that is inside of `depth` collections. Allocates memory only for bytes that have arrived.
pub(crate) fn read_value(stream: &mut impl BufRead, depth: usize) -> io::Result<Value> {
    if !stream.fill_buf()?.first().is_some_and(|first| b"*%~>_,(#=!".contains(first)) {
        return read_reply(stream).map(Value::Plain);
    }
    let line = read_line(stream)?;
    let (kind, per_element) = match (line[0], &line[1..]) {
        (b'_', b"") | (b'*', b"-1") => return Ok(Value::Plain(Reply::Nil)),
        (b',', text) => return Ok(Value::Double(text.to_vec())),
        (b'(', text) => return Ok(Value::BigNumber(text.to_vec())),
        (b'#', text @ (b"t" | b"f")) => return Ok(Value::Boolean(text == b"t")),
        (b'!', text) => return Ok(Value::Plain(Reply::Error(read_bulk(stream, length(text)?)?))),
        (b'=', text) => {
            let bytes = read_bulk(stream, length(text)?)?;
            let text = bytes.get("txt:".len()..).ok_or_else(|| invalid("a text without a format"))?;
            return Ok(Value::Verbatim(text.to_vec()));
        }
        _ if depth > LIST_DEPTH_MAX => return Err(invalid("arrays that are nested too deeply")),
        (b'*', _) => (Aggregate::Array, 1),
        (b'%', _) => (Aggregate::Map, 2),
        (b'~', _) => (Aggregate::Set, 1),
        (b'>', _) => (Aggregate::Push, 1),
        _ => return Err(invalid("a line that is not a reply")),
    };
    let elements = (0..length(&line[1..])? * per_element).map(|_| read_value(stream, depth + 1));
    Ok(Value::Aggregate(kind, elements.collect::<io::Result<_>>()?))
}

fn length(text: &[u8]) -> io::Result<u64> {
    u64::try_from(number(text)?).map_err(|_| invalid("a negative length"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> io::Result<Value> {
        read_value(&mut text.as_bytes(), 0)
    }

    #[test]
    fn every_type_is_read() {
        let found = read("%4\r\n_\r\n,1.5\r\n(12\r\n#t\r\n=5\r\ntxt:a\r\n!2\r\nNO\r\n~1\r\n:1\r\n>0\r\n");
        let expected = vec![
            Value::Plain(Reply::Nil),
            Value::Double(b"1.5".to_vec()),
            Value::BigNumber(b"12".to_vec()),
            Value::Boolean(true),
            Value::Verbatim(b"a".to_vec()),
            Value::Plain(Reply::Error(b"NO".to_vec())),
            Value::Aggregate(Aggregate::Set, vec![Value::Plain(Reply::Integer(1))]),
            Value::Aggregate(Aggregate::Push, Vec::new()),
        ];
        assert_eq!(found.unwrap(), Value::Aggregate(Aggregate::Map, expected));
    }

    #[test]
    fn invalid_values_are_errors() {
        let (deep, huge) = ("~1\r\n".repeat(100) + ":1\r\n", format!("%{}\r\n:1\r\n", i64::MAX));
        for text in
            ["", "#x\r\n", "_x\r\n", "=2\r\nab\r\n", "=-1\r\n", "%1\r\n:1\r\n", "~-1\r\n", &deep, &huge]
        {
            assert!(read(text).is_err(), "{text:?}");
        }
    }
}
