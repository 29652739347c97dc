//! Replies as text, in the formats of redis-cli.
//!
//! The formatted text, for a terminal, has types and quotes, such as `(integer) 1` and `"text"`. The raw
//! text, for a pipe, has one line for each element of an array, and an empty line after an error.

use quorate_client::{Aggregate, Reply, Value};
use quorate_wire::resp::quote;

/// How replies are printed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Format {
    /// With types and quotes.
    Typed,
    Raw,
    Csv,
    Json,
}

impl Format {
    /// The reply, and a line end.
    pub(super) fn text(self, reply: &Value) -> Vec<u8> {
        match self {
            Format::Typed => formatted(reply),
            Format::Raw => raw(reply),
            Format::Csv => [&csv(reply)[..], b"\n"].concat(),
            Format::Json => [&json(reply)[..], b"\n"].concat(),
        }
    }
}

/// All elements in one row, also those of nested collections.
fn csv(reply: &Value) -> Vec<u8> {
    let mut text = if reply.error().is_some() { b"ERROR,".to_vec() } else { Vec::new() };
    match reply {
        Value::Aggregate(_, elements) => return elements.iter().map(csv).collect::<Vec<_>>().join(&b','),
        Value::Plain(Reply::Status(bytes) | Reply::Bulk(bytes) | Reply::Error(bytes))
        | Value::Verbatim(bytes) => quote(bytes, &mut text),
        Value::Plain(Reply::Nil) => text.extend(b"NULL"),
        Value::Boolean(truth) => text.extend(truth.to_string().bytes()),
        _ => write_raw(reply, &mut text),
    }
    text
}

/// As in redis-cli, errors, infinite numbers and bytes that are not UTF-8 make the text invalid JSON.
fn json(reply: &Value) -> Vec<u8> {
    match reply {
        Value::Aggregate(kind, elements) => {
            let entry = |entry: &[Value]| match (json(&entry[0]), entry.get(1)) {
                (element, None) => element,
                (key, Some(value)) if key.starts_with(b"\"") => [key, json(value)].join(&b':'),
                (key, Some(value)) => [json_string(&key), json(value)].join(&b':'),
            };
            let [open, close] = if *kind == Aggregate::Map { [b"{", b"}"] } else { [b"[", b"]"] };
            [&open[..], &entries(*kind, elements).map(entry).collect::<Vec<_>>().join(&b','), close].concat()
        }
        Value::Plain(Reply::Status(bytes) | Reply::Bulk(bytes)) | Value::Verbatim(bytes) => {
            json_string(bytes)
        }
        Value::Plain(Reply::Error(error)) => [&b"error:"[..], &json_string(error)].concat(),
        Value::Plain(Reply::Nil) => b"null".to_vec(),
        _ => csv(reply),
    }
}

fn json_string(bytes: &[u8]) -> Vec<u8> {
    let mut text = vec![b'"'];
    for chunk in bytes.utf8_chunks() {
        let quoted = serde_json::Value::from(chunk.valid()).to_string();
        text.extend(quoted.as_bytes()[1..quoted.len() - 1].iter().chain(chunk.invalid()));
    }
    text.push(b'"');
    text
}

/// The reply with types and quotes, and a line end.
pub(super) fn formatted(reply: &Value) -> Vec<u8> {
    let mut text = Vec::new();
    write(reply, 0, &mut text);
    text
}

/// The reply without types and quotes, and a line end.
pub(super) fn raw(reply: &Value) -> Vec<u8> {
    let mut text = Vec::new();
    write_raw(reply, &mut text);
    text.push(b'\n');
    text
}

/// Whether a command, such as INFO, returns a text of several lines. Such a text is printed raw even on a
/// terminal, where quotes and `\n` would make it unreadable.
pub(super) fn is_report(command: &[Vec<u8>]) -> bool {
    let has_word = |index: usize, expected: &str| {
        command.get(index).is_some_and(|word| word.eq_ignore_ascii_case(expected.as_bytes()))
    };
    let has_subcommand = |names: &[&str]| names.iter().any(|name| has_word(1, name));
    has_word(0, "info")
        || (has_word(0, "cluster") && has_subcommand(&["info", "nodes"]))
        || (has_word(0, "client") && has_subcommand(&["info", "list"]))
        || (has_word(0, "latency") && has_subcommand(&["doctor", "graph"]))
}

/// A message of `CLIENT TRACKING` on one line.
pub(super) fn invalidation(message: &Value) -> Vec<u8> {
    let mut text = b"-> invalidate:".to_vec();
    if let Value::Aggregate(_, elements) = message
        && let Some(Value::Aggregate(_, keys)) = elements.get(1)
    {
        for key in keys {
            text.push(b' ');
            text.extend_from_slice(formatted(key).trim_ascii_end());
        }
    }
    text.push(b'\n');
    text
}

/// Appends the formatted reply. `indent` is the column in which the elements of a collection begin.
fn write(reply: &Value, indent: usize, text: &mut Vec<u8>) {
    let label = match reply {
        Value::Aggregate(kind, elements) => return write_aggregate(*kind, elements, indent, text),
        Value::Plain(Reply::Error(_)) => "(error) ",
        Value::Plain(Reply::Integer(_)) => "(integer) ",
        Value::Plain(Reply::Nil) => "(nil)",
        Value::Double(_) => "(double) ",
        Value::BigNumber(_) => "(big number) ",
        _ => "",
    };
    text.extend_from_slice(label.as_bytes());
    match reply {
        Value::Plain(Reply::Bulk(bytes)) => quote(bytes, text),
        Value::Plain(Reply::Error(error)) => text.extend_from_slice(error),
        _ => write_raw(reply, text),
    }
    text.push(b'\n');
}

fn write_aggregate(kind: Aggregate, elements: &[Value], indent: usize, text: &mut Vec<u8>) {
    let (name, mark) = match kind {
        Aggregate::Array => ("array", ')'),
        Aggregate::Map => ("hash", '#'),
        Aggregate::Set => ("set", '~'),
        Aggregate::Push => ("push", ')'),
    };
    if elements.is_empty() {
        text.extend_from_slice(format!("(empty {name})\n").as_bytes());
    }
    let entries = entries(kind, elements);
    let width = entries.len().to_string().len();
    let inner = indent + width + 2;
    for (index, entry) in entries.enumerate() {
        // In a nested collection, the first element is on the same line as the number of the collection.
        let spaces = if index == 0 { 0 } else { indent };
        text.extend_from_slice(format!("{:spaces$}{:width$}{mark} ", "", index + 1).as_bytes());
        write(&entry[0], inner, text);
        if let Some(value) = entry.get(1) {
            text.pop();
            text.extend_from_slice(b" => ");
            if has_several_lines(value) {
                text.extend_from_slice(format!("\n{:inner$}", "").as_bytes());
            }
            write(value, inner, text);
        }
    }
}

/// The elements of a collection one by one, and those of a map in pairs.
fn entries(kind: Aggregate, elements: &[Value]) -> std::slice::Chunks<'_, Value> {
    elements.chunks(if kind == Aggregate::Map { 2 } else { 1 })
}

fn has_several_lines(value: &Value) -> bool {
    let Value::Aggregate(kind, elements) = value else { return false };
    entries(*kind, elements).len() > 1 || elements.last().is_some_and(has_several_lines)
}

fn write_raw(reply: &Value, text: &mut Vec<u8>) {
    match reply {
        Value::Plain(Reply::Status(bytes) | Reply::Bulk(bytes))
        | Value::Double(bytes)
        | Value::BigNumber(bytes)
        | Value::Verbatim(bytes) => text.extend_from_slice(bytes),
        Value::Plain(Reply::Error(error)) => {
            text.extend_from_slice(error);
            text.push(b'\n');
        }
        Value::Plain(Reply::Integer(number)) => text.extend_from_slice(number.to_string().as_bytes()),
        Value::Plain(Reply::Nil | Reply::Array(_)) => {}
        Value::Boolean(truth) => text.extend_from_slice(format!("({truth})").as_bytes()),
        Value::Aggregate(kind, elements) => {
            for (index, element) in elements.iter().enumerate() {
                if index > 0 {
                    text.push(if *kind == Aggregate::Map && index % 2 == 1 { b' ' } else { b'\n' });
                }
                write_raw(element, text);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bulk(text: &str) -> Reply {
        Reply::Bulk(text.as_bytes().to_vec())
    }

    fn value(reply: &Reply) -> Value {
        match reply {
            Reply::Array(elements) => {
                Value::Aggregate(Aggregate::Array, elements.iter().map(value).collect())
            }
            other => Value::Plain(other.clone()),
        }
    }

    fn shown(reply: &Reply) -> String {
        String::from_utf8(formatted(&value(reply))).unwrap()
    }

    #[test]
    fn replies_are_formatted_as_by_redis_cli() {
        assert_eq!(shown(&Reply::Status(b"OK".to_vec())), "OK\n");
        assert_eq!(shown(&Reply::Error(b"ERR no".to_vec())), "(error) ERR no\n");
        assert_eq!(shown(&Reply::Integer(-1)), "(integer) -1\n");
        assert_eq!(shown(&Reply::Nil), "(nil)\n");
        assert_eq!(shown(&Reply::Array(Vec::new())), "(empty array)\n");
        let odd = Reply::Bulk(b"a\"\\\n\r\t\x07\x08\x00\xff ~".to_vec());
        assert_eq!(shown(&odd), "\"a\\\"\\\\\\n\\r\\t\\a\\b\\x00\\xff ~\"\n");
        let inner = Reply::Array(vec![bulk("x"), Reply::Array(vec![Reply::Nil, bulk("z")])]);
        let list = Reply::Array(vec![Reply::Integer(1), inner, bulk("y")]);
        let expected = "1) (integer) 1\n2) 1) \"x\"\n   2) 1) (nil)\n      2) \"z\"\n3) \"y\"\n";
        assert_eq!(shown(&list), expected);
        let ten = shown(&Reply::Array((0..10).map(Reply::Integer).collect()));
        assert!(ten.starts_with(" 1) (integer) 0\n 2) ") && ten.ends_with("\n10) (integer) 9\n"), "{ten}");
    }

    #[test]
    fn the_types_of_resp3_are_shown_as_by_redis_cli() {
        let set =
            Value::Aggregate(Aggregate::Set, vec![Value::Boolean(true), Value::Double(b"1.5".to_vec())]);
        let empty = Value::Aggregate(Aggregate::Map, Vec::new());
        let map = Value::Aggregate(Aggregate::Map, vec![value(&bulk("a")), set, value(&bulk("b")), empty]);
        assert_eq!(
            formatted(&map),
            b"1# \"a\" => \n   1~ (true)\n   2~ (double) 1.5\n2# \"b\" => (empty hash)\n"
        );
        assert_eq!(raw(&map), b"a (true)\n1.5\nb \n");
    }

    #[test]
    fn raw_replies_are_not_escaped() {
        let raw = |reply: &Reply| raw(&value(reply));
        assert_eq!(raw(&Reply::Bulk(vec![0, 255, b'"'])), [0, 255, b'"', b'\n']);
        assert_eq!(raw(&Reply::Nil), b"\n");
        assert_eq!(raw(&Reply::Error(b"ERR no".to_vec())), b"ERR no\n\n");
        let list =
            Reply::Array(vec![bulk("a"), Reply::Nil, Reply::Array(vec![Reply::Integer(1), bulk("b")])]);
        assert_eq!(raw(&list), b"a\n\n1\nb\n");
    }

    #[test]
    fn reports_are_recognized_by_their_command() {
        let is =
            |line: &str| is_report(&line.split(' ').map(|word| word.as_bytes().to_vec()).collect::<Vec<_>>());
        assert!(is("INFO server") && is("cluster NODES") && is("client list"));
        assert!(!is("get info") && !is("cluster slots") && !is("client id"));
    }
}
