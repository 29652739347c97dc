//! Messages of the etcd API, in JSON or in Protocol Buffers.
//!
//! Both APIs have the same messages, so the same code translates them: each field has a name for JSON, and a
//! number for Protocol Buffers. A field that is missing is zero, empty or false, and responses leave out such
//! fields.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorate_store::Bytes;
use quorate_wire::protobuf::{
    Message, Value, {self},
};
use serde_json::{Map, Value as Json};

use super::failure::{Failure, INTERNAL, INVALID_ARGUMENT};
use super::json;

/// The name and the number of a field.
pub(super) type Field = (&'static str, u32);

/// The form of a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Encoding {
    Json,
    Protobuf,
}

/// The fields of a request, or of a message in it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fields<'a> {
    Json(&'a Map<String, Json>),
    Protobuf(Message<'a>),
}

/// Room for the numbers in a message, in bytes.
const METADATA_BYTES: usize = 64;

/// Maximum number of objects in the body of a request for a stream.
const STREAM_REQUESTS_MAX: usize = 128;

/// The requests in a body: any number of them in JSON, and one in Protocol Buffers.
pub(super) enum Requests<'a> {
    Json(Vec<Json>),
    Protobuf(&'a [u8]),
}

impl Requests<'_> {
    pub(super) fn parse(form: Encoding, body: &[u8]) -> Result<Requests<'_>, Failure> {
        Ok(match form {
            Encoding::Json => Requests::Json(json::parse(body)?),
            Encoding::Protobuf => Requests::Protobuf(body),
        })
    }

    /// The fields of each request. Fails if one is malformed, or if there are too many. The list is empty for
    /// a JSON body without a value.
    pub(super) fn fields(&self) -> Result<Vec<Fields<'_>>, Failure> {
        match self {
            Requests::Json(values) if values.len() > STREAM_REQUESTS_MAX => {
                Err(Failure::new(INVALID_ARGUMENT, "etcdserver: request is too large"))
            }
            Requests::Json(values) => values.iter().map(Fields::of_json).collect(),
            Requests::Protobuf(message) => Ok(vec![Fields::of_protobuf(message)?]),
        }
    }
}

/// The error for a field with a value of another type.
fn wrong_type() -> Failure {
    Failure::new(INTERNAL, "grpc: error unmarshalling request: a field has the wrong type")
}

impl<'a> Fields<'a> {
    /// The fields of a JSON value, which must be an object.
    pub(super) fn of_json(value: &'a Json) -> Result<Fields<'a>, Failure> {
        json::object(value).map(Fields::Json)
    }

    /// The fields of a message in Protocol Buffers.
    pub(super) fn of_protobuf(bytes: &'a [u8]) -> Result<Fields<'a>, Failure> {
        let invalid =
            || Failure::new(INTERNAL, "grpc: error unmarshalling request: the message is malformed");
        Message::parse(bytes).map(Fields::Protobuf).ok_or_else(invalid)
    }

    /// A 64-bit number.
    pub(super) fn number(self, (name, number): Field) -> Result<i64, Failure> {
        match self {
            Fields::Json(fields) => json::get(fields, name).map_or(Ok(0), json::number),
            Fields::Protobuf(message) => match message.get(number) {
                None => Ok(0),
                Some(Value::Number(number)) => Ok(number.cast_signed()),
                Some(Value::Bytes(_)) => Err(wrong_type()),
            },
        }
    }

    /// A 64-bit number for which etcd treats all negative values like 0.
    pub(super) fn at_least_zero(self, field: Field) -> Result<u64, Failure> {
        self.number(field).map(|number| u64::try_from(number).unwrap_or(0))
    }

    /// A 64-bit number whose type has no sign.
    pub(super) fn unsigned(self, field: Field) -> Result<u64, Failure> {
        match self {
            Fields::Json(fields) => json::get(fields, field.0).map_or(Ok(0), json::unsigned),
            Fields::Protobuf(_) => self.number(field).map(i64::cast_unsigned),
        }
    }

    pub(super) fn flag(self, field: Field) -> Result<bool, Failure> {
        match self {
            Fields::Json(fields) => json::get(fields, field.0).map_or(Ok(false), json::flag),
            Fields::Protobuf(_) => self.number(field).map(|number| number != 0),
        }
    }

    /// The bytes of a field in Protocol Buffers.
    fn raw(message: Message<'a>, number: u32) -> Result<&'a [u8], Failure> {
        match message.get(number) {
            None => Ok(&[]),
            Some(Value::Bytes(bytes)) => Ok(bytes),
            Some(Value::Number(_)) => Err(wrong_type()),
        }
    }

    /// Binary data.
    pub(super) fn bytes(self, (name, number): Field) -> Result<Bytes, Failure> {
        match self {
            Fields::Json(fields) => json::get(fields, name).map_or_else(|| Ok(Bytes::default()), json::bytes),
            Fields::Protobuf(message) => Fields::raw(message, number).map(Bytes::from),
        }
    }

    pub(super) fn text(self, (name, number): Field) -> Result<&'a str, Failure> {
        match self {
            Fields::Json(fields) => json::get(fields, name).map_or(Ok(""), json::text),
            Fields::Protobuf(message) => {
                str::from_utf8(Fields::raw(message, number)?).map_err(|_| wrong_type())
            }
        }
    }

    /// The number of an enum value. `names` are in the order of the numbers.
    pub(super) fn choice(self, field: Field, names: &[&str]) -> Result<usize, Failure> {
        match self {
            Fields::Json(fields) => {
                json::get(fields, field.0).map_or(Ok(0), |value| json::choice(value, names))
            }
            Fields::Protobuf(_) => choice(self.number(field)?.cast_unsigned(), names),
        }
    }

    /// The numbers of a list of enum values; see [`Fields::choice`].
    pub(super) fn choices(self, (name, number): Field, names: &[&str]) -> Result<Vec<usize>, Failure> {
        match self {
            Fields::Json(fields) => {
                json::list(fields, name)?.iter().map(|value| json::choice(value, names)).collect()
            }
            Fields::Protobuf(message) => {
                let mut found = Vec::new();
                for (_, value) in message.fields().filter(|(other, _)| *other == number) {
                    match value {
                        Value::Number(value) => found.push(choice(value, names)?),
                        // The numbers of a list can be in one field.
                        Value::Bytes(mut packed) => {
                            while !packed.is_empty() {
                                let value = protobuf::read_number(&mut packed).ok_or_else(wrong_type)?;
                                found.push(choice(value, names)?);
                            }
                        }
                    }
                }
                Ok(found)
            }
        }
    }

    /// A message in this one. `None` if it is missing.
    pub(super) fn message(self, (name, number): Field) -> Result<Option<Fields<'a>>, Failure> {
        match self {
            Fields::Json(fields) => json::get(fields, name).map(Fields::of_json).transpose(),
            Fields::Protobuf(message) => match message.get(number) {
                None => Ok(None),
                Some(Value::Bytes(bytes)) => Fields::of_protobuf(bytes).map(Some),
                Some(Value::Number(_)) => Err(wrong_type()),
            },
        }
    }

    /// A list of messages.
    pub(super) fn messages(self, (name, number): Field) -> Result<Vec<Fields<'a>>, Failure> {
        match self {
            Fields::Json(fields) => json::list(fields, name)?.iter().map(Fields::of_json).collect(),
            Fields::Protobuf(message) => {
                let values = message.fields().filter(|(other, _)| *other == number);
                let message = |(_, value)| match value {
                    Value::Bytes(bytes) => Fields::of_protobuf(bytes),
                    Value::Number(_) => Err(wrong_type()),
                };
                values.map(message).collect()
            }
        }
    }
}

/// Checks that a number in Protocol Buffers is a value of the enum with these `names`, and returns it as an
/// index into them.
fn choice(number: u64, names: &[&str]) -> Result<usize, Failure> {
    let index = usize::try_from(number).ok().filter(|index| *index < names.len());
    index.ok_or_else(|| Failure::new(INVALID_ARGUMENT, format!("unknown value {number} for enum")))
}

/// A response, or a message in it, that leaves out zero, empty and false.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Object {
    Json(Map<String, Json>),
    Protobuf(Vec<u8>),
}

impl From<Object> for Json {
    /// Returns the message in JSON. It must have this form.
    fn from(object: Object) -> Json {
        let Object::Json(fields) = object else { unreachable!("the caller has chosen JSON") };
        Json::Object(fields)
    }
}

impl Encoding {
    /// An empty message.
    pub(super) fn object(self) -> Object {
        self.object_for(0)
    }

    /// An empty message to which this many bytes of data will be added.
    pub(super) fn object_for(self, bytes: usize) -> Object {
        match self {
            Encoding::Json => Object::Json(Map::new()),
            Encoding::Protobuf => Object::Protobuf(Vec::with_capacity(METADATA_BYTES + bytes)),
        }
    }
}

impl Object {
    /// The size of a message in Protocol Buffers, in bytes, to divide the events of a watch into fragments. 0
    /// for JSON, where messages have no size limit.
    pub(super) fn size(&self) -> usize {
        if let Object::Protobuf(bytes) = self { bytes.len() } else { 0 }
    }

    /// Adds a value in JSON, or bytes in Protocol Buffers.
    fn with(mut self, (name, number): Field, json: impl FnOnce() -> Json, bytes: &[u8]) -> Object {
        match &mut self {
            Object::Json(fields) => drop(fields.insert(name.to_owned(), json())),
            Object::Protobuf(output) => protobuf::write_bytes(number, bytes, output),
        }
        self
    }

    /// Adds a number, which has another form in JSON.
    fn with_number(mut self, (name, number): Field, value: u64, json: impl FnOnce() -> Json) -> Object {
        match &mut self {
            _ if value == 0 => {}
            Object::Json(fields) => drop(fields.insert(name.to_owned(), json())),
            Object::Protobuf(output) => protobuf::write_number(number, value, output),
        }
        self
    }

    /// Adds a 64-bit number, which is a string in JSON.
    pub(super) fn number(self, field: Field, number: u64) -> Object {
        self.with_number(field, number, || number.to_string().into())
    }

    /// Adds a 64-bit number that can be negative.
    pub(super) fn signed(self, field: Field, number: i64) -> Object {
        self.with_number(field, number.cast_unsigned(), || number.to_string().into())
    }

    /// Adds a 32-bit number.
    pub(super) fn short_number(self, field: Field, number: u32) -> Object {
        self.with_number(field, number.into(), || number.into())
    }

    pub(super) fn flag(self, field: Field, flag: bool) -> Object {
        self.with_number(field, flag.into(), || flag.into())
    }

    /// Adds a value of an enum, which is a name in JSON.
    pub(super) fn choice(self, field: Field, name: &str, number: u64) -> Object {
        self.with_number(field, number, || name.into())
    }

    pub(super) fn bytes(self, field: Field, bytes: &[u8]) -> Object {
        if bytes.is_empty() { self } else { self.with(field, || BASE64_STANDARD.encode(bytes).into(), bytes) }
    }

    pub(super) fn text(self, field: Field, text: &str) -> Object {
        if text.is_empty() { self } else { self.with(field, || text.into(), text.as_bytes()) }
    }

    /// Adds a list of texts.
    pub(super) fn texts<'a>(self, field: Field, texts: impl IntoIterator<Item = &'a str>) -> Object {
        self.list(field, texts.into_iter().map(|text| (text.as_bytes(), text.into())))
    }

    /// Adds a list of binary data.
    pub(super) fn bytes_list<'a>(self, field: Field, list: impl IntoIterator<Item = &'a [u8]>) -> Object {
        self.list(field, list.into_iter().map(|bytes| (bytes, BASE64_STANDARD.encode(bytes).into())))
    }

    /// Adds a repeated field, unless it is empty. Each element is given in both encodings: as bytes for
    /// Protocol Buffers, and as a JSON value.
    fn list<'a>(mut self, (name, number): Field, list: impl Iterator<Item = (&'a [u8], Json)>) -> Object {
        match &mut self {
            Object::Json(fields) => {
                let values: Vec<Json> = list.map(|(_, json)| json).collect();
                if !values.is_empty() {
                    fields.insert(name.to_owned(), values.into());
                }
            }
            Object::Protobuf(output) => {
                list.for_each(|(bytes, _)| protobuf::write_bytes(number, bytes, output));
            }
        }
        self
    }

    /// Adds a message, even if it is empty.
    pub(super) fn message(mut self, (name, number): Field, message: Object) -> Object {
        match (&mut self, message) {
            (Object::Json(fields), message) => drop(fields.insert(name.to_owned(), message.into())),
            (Object::Protobuf(output), Object::Protobuf(bytes)) => {
                protobuf::write_bytes(number, &bytes, output);
            }
            (Object::Protobuf(_), Object::Json(_)) => unreachable!("all parts have the same encoding"),
        }
        self
    }

    /// Adds a message, if there is one.
    pub(super) fn optional(self, field: Field, message: Option<Object>) -> Object {
        match message {
            Some(message) => self.message(field, message),
            None => self,
        }
    }

    /// Adds a list of messages.
    pub(super) fn messages(
        mut self,
        (name, number): Field,
        messages: impl Iterator<Item = Object>,
    ) -> Object {
        match &mut self {
            Object::Json(fields) => {
                let values: Vec<Json> = messages.map(Json::from).collect();
                if !values.is_empty() {
                    fields.insert(name.to_owned(), values.into());
                }
            }
            Object::Protobuf(_) => {
                return messages.fold(self, |all, message| all.message((name, number), message));
            }
        }
        self
    }
}
