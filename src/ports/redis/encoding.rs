//! Encodes the values that commands return as replies of the Redis protocol.

use quorate_store::Value;
use quorate_wire::resp::{Protocol, ReplyWriter};

/// The encoding of a value whose [`Value::size`] is `size`.
pub(super) fn encode(value: &Value, size: usize, protocol: Protocol) -> Vec<u8> {
    // A buffer that grows would need its memory twice. Pages that are not written need none.
    let mut bytes = Vec::with_capacity(size);
    write_value(&mut ReplyWriter::new(&mut bytes, protocol), value);
    bytes.shrink_to_fit();
    bytes
}

/// Writes a value of the store as a reply.
pub fn write_value(writer: &mut ReplyWriter<'_>, value: &Value) {
    match value {
        Value::Okay => writer.ok(),
        Value::Nil => writer.null(),
        Value::Integer(number) => writer.integer(*number),
        Value::Bytes(bytes) => writer.bulk(bytes.as_ref()),
        Value::Text(text) => writer.simple(text),
        // Some errors have a second line for ACL LOG.
        Value::Error(text) => writer.error(text.lines().next().unwrap_or_default()),
        Value::Array(values) => {
            writer.array(values.len());
            write_all(writer, values);
        }
        Value::Map(values) => {
            writer.map(values.len() / 2);
            write_all(writer, values);
        }
        Value::Set(values) => {
            writer.set(values.len());
            write_all(writer, values);
        }
        // RESP3 has a list for each pair, and RESP2 one list of all elements.
        Value::Pairs(values) => {
            let is_nested = writer.protocol() == Protocol::Resp3;
            writer.array(if is_nested { values.len() / 2 } else { values.len() });
            for pair in values.chunks(2) {
                if is_nested {
                    writer.array(pair.len());
                }
                write_all(writer, pair);
            }
        }
        // RESP3 has a map, and RESP2 a list for each pair.
        Value::PairedMap(values) if writer.protocol() == Protocol::Resp3 => {
            writer.map(values.len() / 2);
            write_all(writer, values);
        }
        Value::PairedMap(values) => {
            writer.array(values.len() / 2);
            for pair in values.chunks(2) {
                writer.array(pair.len());
                write_all(writer, pair);
            }
        }
        Value::Double(number) => writer.double(number.get()),
        Value::Boolean(value) if writer.protocol() == Protocol::Resp3 => {
            writer.encoded(if *value { b"#t\r\n" } else { b"#f\r\n" });
        }
        Value::Boolean(value) => writer.integer(i64::from(*value)),
        Value::ByProtocol(forms) => {
            write_value(writer, Value::for_protocol(forms, writer.protocol() == Protocol::Resp3));
        }
        Value::NilArray => writer.null_array(),
        Value::Encoded(bytes) => writer.encoded(bytes),
        Value::Shared(value) => write_value(writer, value),
    }
}

fn write_all(writer: &mut ReplyWriter<'_>, values: &[Value]) {
    for value in values {
        match value {
            // Most elements are strings, for which the recursion would take a third of the time.
            Value::Bytes(bytes) => writer.bulk(bytes),
            _ => write_value(writer, value),
        }
    }
}
