//! RESP as the simulated clients write and read it.

use quorate_store::Value;
use quorate_wire::resp::number::parse_i64;
use quorate_wire::resp::{Protocol, ReplyWriter};

/// Appends a command in RESP to `bytes`.
pub(crate) fn encode(words: &[Vec<u8>], bytes: &mut Vec<u8>) {
    // A request has the same form as a reply that is an array of strings.
    let mut writer = ReplyWriter::new(bytes, Protocol::Resp2);
    writer.array(words.len());
    words.iter().for_each(|word| writer.bulk(word));
}

/// Parses the first reply. Returns it with its length, or `None` if it is incomplete.
pub(crate) fn parse(bytes: &[u8]) -> Option<(Value, usize)> {
    let end = bytes.windows(2).position(|pair| pair == b"\r\n")?;
    let (line, used) = (&bytes[1..end], end + 2);
    let text = || String::from_utf8_lossy(line).into_owned();
    // `None` for a negative length, which stands for a null.
    let length = || usize::try_from(parse_i64(line).expect("a length is a number")).ok();
    match bytes[0] {
        b'+' if line == b"OK" => Some((Value::Okay, used)),
        b'+' => Some((Value::Bytes(line.into()), used)),
        b'-' => Some((Value::Error(text().into()), used)),
        b':' => Some((Value::Integer(parse_i64(line).expect("an integer is a number")), used)),
        b'_' => Some((Value::Nil, used)),
        b'$' => match length() {
            None => Some((Value::Nil, used)),
            Some(length) => Some((Value::Bytes(bytes.get(used..used + length)?.into()), used + length + 2))
                .filter(|(_, used)| *used <= bytes.len()),
        },
        b'*' | b'>' | b'%' => {
            let Some(count) = length() else { return Some((Value::Nil, used)) };
            let count = if bytes[0] == b'%' { 2 * count } else { count };
            let (mut values, mut used) = (Vec::new(), used);
            for _ in 0..count {
                let (value, length) = parse(&bytes[used..])?;
                values.push(value);
                used += length;
            }
            Some((Value::Array(values), used))
        }
        kind => panic!("no reply begins with {}", kind.escape_ascii()),
    }
}
