//! Replies as text, in the two formats of redis-cli.
//!
//! The formatted text, for a terminal, has types and quotes, such as `(integer) 1` and `"text"`. The raw
//! text, for a pipe, has one line for each element of an array, and an empty line after an error.

use quorate_client::Reply;
use quorate_wire::resp::quote;

/// The reply with types and quotes, and a line end.
pub(super) fn formatted(reply: &Reply) -> Vec<u8> {
    let mut text = Vec::new();
    write(reply, 0, &mut text);
    text
}

/// The reply without types and quotes, and a line end.
pub(super) fn raw(reply: &Reply) -> Vec<u8> {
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

/// Appends the formatted reply. `indent` is the column in which the elements of an array begin.
fn write(reply: &Reply, indent: usize, text: &mut Vec<u8>) {
    match reply {
        Reply::Status(status) => text.extend_from_slice(status),
        Reply::Error(error) => {
            text.extend_from_slice(b"(error) ");
            text.extend_from_slice(error);
        }
        Reply::Integer(number) => text.extend_from_slice(format!("(integer) {number}").as_bytes()),
        Reply::Bulk(bytes) => quote(bytes, text),
        Reply::Nil => text.extend_from_slice(b"(nil)"),
        Reply::Array(elements) if elements.is_empty() => text.extend_from_slice(b"(empty array)"),
        Reply::Array(elements) => return write_array(elements, indent, text),
    }
    text.push(b'\n');
}

fn write_array(elements: &[Reply], indent: usize, text: &mut Vec<u8>) {
    let width = elements.len().to_string().len();
    for (index, element) in elements.iter().enumerate() {
        // In a nested array, the first element is on the same line as the number of the array.
        let spaces = if index == 0 { 0 } else { indent };
        text.extend_from_slice(format!("{:spaces$}{:width$}) ", "", index + 1).as_bytes());
        write(element, indent + width + 2, text);
    }
}

fn write_raw(reply: &Reply, text: &mut Vec<u8>) {
    match reply {
        Reply::Status(bytes) | Reply::Bulk(bytes) => text.extend_from_slice(bytes),
        Reply::Error(error) => {
            text.extend_from_slice(error);
            text.push(b'\n');
        }
        Reply::Integer(number) => text.extend_from_slice(number.to_string().as_bytes()),
        Reply::Nil => {}
        Reply::Array(elements) => {
            for (index, element) in elements.iter().enumerate() {
                if index > 0 {
                    text.push(b'\n');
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

    fn shown(reply: &Reply) -> String {
        String::from_utf8(formatted(reply)).unwrap()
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
    fn raw_replies_are_not_escaped() {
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
