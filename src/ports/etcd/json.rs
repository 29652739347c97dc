//! JSON as the gateway of etcd reads it.
//!
//! Fields have names in snake_case or camelCase. 64-bit numbers are numbers or strings, binary data is in
//! base64, and enums are names or numbers. `null` means that a field is missing, and unknown fields are
//! ignored.

use base64::prelude::BASE64_STANDARD;
use base64::{DecodeError, Engine};
use quorate_store::Bytes;
use serde_json::{Map, Value};

use super::failure::{Failure, INVALID_ARGUMENT};

/// The fields of a value, which must be an object.
pub(super) fn object(value: &Value) -> Result<&Map<String, Value>, Failure> {
    value.as_object().ok_or_else(|| wrong_type(value, "an object"))
}

/// A field, unless it is missing.
pub(super) fn get<'a>(fields: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    fields.get(name).or_else(|| fields.get(&camel_case(name))).filter(|value| !value.is_null())
}

/// A 64-bit number, which may also be a string.
pub(super) fn number(value: &Value) -> Result<i64, Failure> {
    let number = match value {
        Value::Number(number) => number.as_i64(),
        Value::String(text) => text.parse().ok(),
        _ => None,
    };
    number.ok_or_else(|| wrong_type(value, "int64"))
}

/// A 64-bit number without a sign, which may also be a string.
pub(super) fn unsigned(value: &Value) -> Result<u64, Failure> {
    let number = match value {
        Value::Number(number) => number.as_u64(),
        Value::String(text) => text.parse().ok(),
        _ => None,
    };
    number.ok_or_else(|| wrong_type(value, "uint64"))
}

/// Binary data, which is in base64.
pub(super) fn bytes(value: &Value) -> Result<Bytes, Failure> {
    let Value::String(text) = value else { return Err(wrong_type(value, "[]uint8")) };
    // Like Go, ignore line breaks: some encoders add them.
    let decoded =
        BASE64_STANDARD.decode(text).or_else(|_| BASE64_STANDARD.decode(text.replace(['\r', '\n'], "")));
    decoded.map(Bytes::from).map_err(|error| {
        let place = match error {
            DecodeError::InvalidByte(place, _) | DecodeError::InvalidLastSymbol { offset: place, .. } => {
                place
            }
            DecodeError::InvalidLength(_) | DecodeError::InvalidPadding => text.len(),
        };
        Failure::new(INVALID_ARGUMENT, format!("illegal base64 data at input byte {place}"))
    })
}

pub(super) fn flag(value: &Value) -> Result<bool, Failure> {
    value.as_bool().ok_or_else(|| wrong_type(value, "bool"))
}

pub(super) fn text(value: &Value) -> Result<&str, Failure> {
    value.as_str().ok_or_else(|| wrong_type(value, "string"))
}

/// A list, which is empty if it is missing.
pub(super) fn list<'a>(fields: &'a Map<String, Value>, name: &str) -> Result<&'a [Value], Failure> {
    match get(fields, name) {
        None => Ok(&[]),
        Some(value) => value.as_array().map(Vec::as_slice).ok_or_else(|| wrong_type(value, "a list")),
    }
}

/// The number of an enum value, which may be sent as a name or as a number. `names` are in the order of the
/// numbers.
pub(super) fn choice(value: &Value, names: &[&str]) -> Result<usize, Failure> {
    let number = match value {
        Value::String(text) => names.iter().position(|name| name == text),
        _ => value.as_u64().and_then(|number| usize::try_from(number).ok()).filter(|at| *at < names.len()),
    };
    number.ok_or_else(|| Failure::new(INVALID_ARGUMENT, format!("unknown value {value} for enum")))
}

/// Parses all JSON values in a body.
pub(super) fn parse(body: &[u8]) -> Result<Vec<Value>, Failure> {
    let values = serde_json::Deserializer::from_slice(body).into_iter::<Value>();
    values.collect::<Result<_, _>>().map_err(|error| {
        if error.is_eof() {
            return Failure::new(INVALID_ARGUMENT, "unexpected EOF");
        }
        let line = body.split(|byte| *byte == b'\n').nth(error.line().saturating_sub(1)).unwrap_or_default();
        let byte = line.get(error.column().saturating_sub(1)).copied().unwrap_or_default();
        Failure::new(
            INVALID_ARGUMENT,
            format!("invalid character '{}' looking for beginning of value", byte.escape_ascii()),
        )
    })
}

/// The error of the gateway for a value of the wrong type. The names of the types are those of Go.
fn wrong_type(value: &Value, expected: &str) -> Failure {
    let found = match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    Failure::new(INVALID_ARGUMENT, format!("json: cannot unmarshal {found} into Go value of type {expected}"))
}

/// The name of a field in camelCase: `range_end` becomes `rangeEnd`.
fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let first = words.next().unwrap_or_default().to_owned();
    words.fold(first, |name, word| {
        let (head, tail) = word.split_at(1.min(word.len()));
        name + &head.to_uppercase() + tail
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::message::Fields;
    use super::*;

    #[test]
    fn fields_have_the_forms_of_the_gateway() {
        let value = json!({"rangeEnd": "YWI=", "limit": "7", "lease": 8, "prev_kv": true, "value": null});
        let fields = Fields::of_json(&value).expect("an object");
        assert_eq!(fields.bytes(("range_end", 2)), Ok(Bytes::from("ab")));
        assert_eq!((fields.number(("limit", 3)), fields.number(("lease", 3))), (Ok(7), Ok(8)));
        assert_eq!(fields.flag(("prev_kv", 4)), Ok(true));
        assert_eq!(fields.bytes(("value", 2)), Ok(Bytes::default()));
        assert_eq!(fields.choice(("sort_order", 5), &["NONE", "ASCEND"]), Ok(0));
        for (name, text) in
            [("limit", "illegal base64 data at input byte 1"), ("lease", "json: cannot unmarshal")]
        {
            assert!(fields.bytes((name, 3)).expect_err("no binary data").text.starts_with(text));
        }
    }

    #[test]
    fn line_breaks_in_base64_are_ignored() {
        for text in ["YWJj\nZA==\n", "YWJj\r\nZA==\r\n", "Y\nWJjZA=\n="] {
            assert_eq!(bytes(&json!(text)), Ok(Bytes::from("abcd")), "{text:?}");
        }
        assert!(bytes(&json!("YWJj\n*")).is_err());
    }

    #[test]
    fn several_values_can_follow_each_other_and_errors_are_those_of_go() {
        assert_eq!(parse(b"{} {\"a\":1}\n").unwrap().len(), 2);
        assert_eq!(parse(b"").unwrap().len(), 0);
        for (body, text) in
            [("{\"a\":", "unexpected EOF"), ("hello", "invalid character 'h' looking for beginning of value")]
        {
            assert_eq!(parse(body.as_bytes()).unwrap_err().text, text);
        }
    }
}
