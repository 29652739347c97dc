//! The values of keys, in all forms that Redis and Valkey have ever written.
//!
//! A reader passes on the parts of a value one by one, so that nobody has to store a large collection.

use std::borrow::Cow;
use std::io::BufRead;

use quorate_base::limits::VALUE_BYTES_MAX;
use quorate_store::Document;
use quorate_wire::resp::number::parse_i64;

use super::encoding::{
    ReadError, Reader, {self},
};
use super::listpack_form::ListpackForm;
use super::packed::{Damaged, Element, Form, Packed};
use super::stream::{
    Additions, Entry, Group, Producers, StreamInfo, {self},
};
use super::{document, module};

/// The type of a value of a module.
pub(super) const MODULE: u8 = 7;

/// A part of a value. All parts of a value have the same type, but a stream consists of entries, its
/// properties, and groups.
#[derive(Clone, PartialEq, Debug)]
pub enum Part<'a> {
    /// A whole string.
    String(Cow<'a, [u8]>),
    /// The next element of a list.
    Element(Cow<'a, [u8]>),
    /// A member of a set.
    Member(Cow<'a, [u8]>),
    /// A member of a sorted set, and its score, which is a number.
    ScoredMember(Cow<'a, [u8]>, f64),
    /// A field of a hash, its value, and when it expires: Unix time in milliseconds.
    Field(Cow<'a, [u8]>, Cow<'a, [u8]>, Option<u64>),
    /// The next entry of a stream.
    Entry(Entry),
    /// The properties of a stream. They follow its entries.
    Stream(StreamInfo),
    /// A group of a stream. Groups follow the properties.
    Group(Group),
    /// The last part of a stream that uses `XADD IDMP` or XCFGSET.
    Producers(Producers),
    /// A whole JSON document.
    Document(Document),
}

impl Part<'_> {
    /// A part that does not refer to the input.
    pub fn into_owned(self) -> Part<'static> {
        let own = |bytes: Cow<'_, [u8]>| Cow::Owned(bytes.into_owned());
        match self {
            Part::String(bytes) => Part::String(own(bytes)),
            Part::Element(bytes) => Part::Element(own(bytes)),
            Part::Member(bytes) => Part::Member(own(bytes)),
            Part::ScoredMember(member, score) => Part::ScoredMember(own(member), score),
            Part::Field(field, value, expires_at) => Part::Field(own(field), own(value), expires_at),
            Part::Entry(entry) => Part::Entry(entry),
            Part::Stream(info) => Part::Stream(info),
            Part::Group(group) => Part::Group(group),
            Part::Producers(producers) => Part::Producers(producers),
            Part::Document(document) => Part::Document(document),
        }
    }
}

/// Which program has written the data. Some numbers of types have two meanings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dialect {
    /// Redis, and Valkey before version 9.
    Redis,
    /// Valkey from version 9 on.
    Valkey,
}

/// Receives the parts of a value.
pub(super) type Give<'a> = &'a mut dyn FnMut(Part<'_>);

/// Why a value was skipped, if it was.
pub(super) type Skipped = Option<String>;

/// Why a value of a release candidate is not read: the final version uses another form.
const RELEASE_CANDIDATE: &str = "written by a release candidate of Redis; save it again with a final version";

/// Reads a value of this type, and passes on its parts. If the value cannot be represented, skips the rest of
/// it, and returns the reason.
///
/// # Errors
///
/// If the value is damaged, or if its type is unknown.
pub fn read_value<R: BufRead>(
    reader: &mut Reader<R>,
    value_type: u8,
    dialect: Dialect,
    give: &mut dyn FnMut(Part<'_>),
) -> Result<Option<String>, ReadError> {
    let mut skipped = None;
    let text = &mut skipped;
    let listpack = Form::Listpack(reader.listpack_form);
    match (value_type, dialect) {
        (0, _) => {
            let string = bounded_string(reader, text)?;
            string.into_iter().for_each(|string| give(Part::String(string.into())));
        }
        (1..=5, _) | (22, Dialect::Valkey) => {
            each(reader, text, |reader, text| element(reader, text, value_type), give)?;
        }
        (22 | 24, Dialect::Redis) => return expiring_hash(reader, value_type, give),
        (23 | 25, Dialect::Redis) => {
            if value_type == 25 {
                reader.skip(8)?;
            }
            packed(reader, text, listpack, expiring_field, give)?;
        }
        (9, _) => packed(reader, text, Form::Zipmap, packed_field, give)?,
        (10, _) => packed(reader, text, Form::Ziplist, packed_element, give)?,
        (11, _) => intset(reader, text, give)?,
        (12, _) => packed(reader, text, Form::Ziplist, packed_score, give)?,
        (13, _) => packed(reader, text, Form::Ziplist, packed_field, give)?,
        (14, _) => {
            for _ in 0..reader.length()? {
                packed(reader, text, Form::Ziplist, packed_element, give)?;
            }
        }
        (16, _) => packed(reader, text, listpack, packed_field, give)?,
        (17, _) => packed(reader, text, listpack, packed_score, give)?,
        (18, _) => quicklist(reader, text, give)?,
        (20, _) => packed(reader, text, listpack, packed_member, give)?,
        (MODULE, _) => {
            let id = reader.length()?;
            return if document::is_document(id) {
                document::read(reader, id, give)
            } else {
                skip_module(reader, id)
            };
        }
        (6, _) => return Err(reader.error(RELEASE_CANDIDATE)),
        (28, Dialect::Redis) => return skip_array(reader).map(Some),
        _ if stream::TYPES.contains(&value_type) => {
            return stream::read(reader, value_type, Additions::Keep, give);
        }
        _ => return Err(reader.error(format!("the type {value_type} of a value is unknown"))),
    }
    Ok(skipped)
}

/// Like [`read_value`], but skips JSON documents, as RESTORE does up to cluster version 9.
///
/// # Errors
///
/// See [`read_value`].
pub fn read_value_v9<R: BufRead>(
    reader: &mut Reader<R>,
    value_type: u8,
    dialect: Dialect,
    give: &mut dyn FnMut(Part<'_>),
) -> Result<Option<String>, ReadError> {
    if value_type == MODULE {
        let id = reader.length()?;
        return skip_module(reader, id);
    }
    read_value(reader, value_type, dialect, give)
}

/// Like `read_value_v9`, but takes all listpacks for padded ones, as RESTORE does up to cluster version 8.
///
/// # Errors
///
/// See [`read_value`].
pub fn read_value_v8<R: BufRead>(
    reader: &mut Reader<R>,
    value_type: u8,
    dialect: Dialect,
    give: &mut dyn FnMut(Part<'_>),
) -> Result<Option<String>, ReadError> {
    with_padded_listpacks(reader, |reader| read_value_v9(reader, value_type, dialect, give))
}

fn with_padded_listpacks<R, T>(reader: &mut Reader<R>, read: impl FnOnce(&mut Reader<R>) -> T) -> T {
    let before = reader.listpack_form.replace(ListpackForm::Padded);
    let result = read(reader);
    reader.listpack_form = before;
    result
}

/// Like `read_value_v8`, but drops the pending entries of a stream that have no consumer, and the messages of
/// its producers, as RESTORE does up to cluster version 5.
///
/// # Errors
///
/// See [`read_value`].
pub fn read_value_v5<R: BufRead>(
    reader: &mut Reader<R>,
    value_type: u8,
    dialect: Dialect,
    give: &mut dyn FnMut(Part<'_>),
) -> Result<Option<String>, ReadError> {
    if stream::TYPES.contains(&value_type) {
        return with_padded_listpacks(reader, |reader| {
            stream::read(reader, value_type, Additions::Drop, give)
        });
    }
    read_value_v8(reader, value_type, dialect, give)
}

/// Reads the value in a payload of DUMP, and passes on its parts.
///
/// # Errors
///
/// The reason if the payload is damaged, or if its value cannot be represented.
pub fn read_payload(payload: &[u8], give: &mut dyn FnMut(Part<'_>)) -> Result<(), String> {
    let (content, dialect) = encoding::open(payload).ok_or("the checksum of the payload is wrong")?;
    let mut reader = Reader::new(content);
    let read = reader.byte().and_then(|value_type| read_value(&mut reader, value_type, dialect, give));
    read.map_err(|error| error.to_string())?.map_or(Ok(()), Err)
}

/// Reads a string of a value. If it is too long, skips it, and notes the reason.
pub(super) fn bounded_string<R: BufRead>(
    reader: &mut Reader<R>,
    skipped: &mut Skipped,
) -> Result<Option<Vec<u8>>, ReadError> {
    let string = reader.string(VALUE_BYTES_MAX)?;
    if string.is_none() {
        *skipped = Some(format!("the value has a string of more than {VALUE_BYTES_MAX} bytes"));
    }
    Ok(string)
}

/// Reads the number of elements of a collection, then each element with `read`, and passes it to `give`. Once
/// `skipped` is set, the remaining elements are read but not passed on.
fn each<R: BufRead>(
    reader: &mut Reader<R>,
    skipped: &mut Skipped,
    read: impl Fn(&mut Reader<R>, &mut Skipped) -> Result<Option<Part<'static>>, ReadError>,
    give: Give<'_>,
) -> Result<(), ReadError> {
    for _ in 0..reader.length()? {
        if let Some(part) = read(reader, skipped)?
            && skipped.is_none()
        {
            give(part);
        }
    }
    Ok(())
}

/// Reads an element of a collection that is not packed. `value_type` is 1 for a list, 2 for a set, 3 or 5 for
/// a sorted set, 4 for a hash, and 22 for a Valkey hash with expiry times. `None` if a string is too long.
fn element<R: BufRead>(
    reader: &mut Reader<R>,
    skipped: &mut Skipped,
    value_type: u8,
) -> Result<Option<Part<'static>>, ReadError> {
    match value_type {
        4 => return field(reader, skipped, |_| Ok(None)),
        // A negative time: the field does not expire.
        22 => {
            return field(reader, skipped, |reader| {
                Ok(u64::try_from(i64::from_le_bytes(reader.array()?)).ok())
            });
        }
        _ => {}
    }
    let name = bounded_string(reader, skipped)?;
    let score = match value_type {
        3 => text_score(reader)?,
        5 => f64::from_le_bytes(reader.array()?),
        _ => 0.0,
    };
    if score.is_nan() {
        return Err(reader.error("a score is not a number"));
    }
    Ok(name.map(|name| match value_type {
        1 => Part::Element(name.into()),
        2 => Part::Member(name.into()),
        _ => Part::ScoredMember(name.into(), score),
    }))
}

/// Reads a field of a hash, its value, and then its expiry time.
fn field<R: BufRead>(
    reader: &mut Reader<R>,
    skipped: &mut Skipped,
    read_expiry: impl Fn(&mut Reader<R>) -> Result<Option<u64>, ReadError>,
) -> Result<Option<Part<'static>>, ReadError> {
    let (field, value) = (bounded_string(reader, skipped)?, bounded_string(reader, skipped)?);
    let expires_at = read_expiry(reader)?;
    Ok(field.zip(value).map(|(field, value)| Part::Field(field.into(), value.into(), expires_at)))
}

/// Reads a hash whose fields have their expiry times before them.
fn expiring_hash<R: BufRead>(
    reader: &mut Reader<R>,
    value_type: u8,
    give: Give<'_>,
) -> Result<Skipped, ReadError> {
    // Type 24 has the lowest expiry time first. Those of the fields are relative to it, plus one.
    let lowest = if value_type == 24 { u64::from_le_bytes(reader.array()?) } else { 1 };
    let mut skipped = None;
    each(
        reader,
        &mut skipped,
        |reader, skipped| {
            let expiry = reader.length()?;
            let expires_at = (expiry > 0).then(|| (expiry - 1).saturating_add(lowest));
            field(reader, skipped, |_| Ok(expires_at))
        },
        give,
    )?;
    Ok(skipped)
}

/// A score as text, with its length in one byte.
fn text_score<R: BufRead>(reader: &mut Reader<R>) -> Result<f64, ReadError> {
    match reader.byte()? {
        253 => Ok(f64::NAN),
        254 => Ok(f64::INFINITY),
        255 => Ok(f64::NEG_INFINITY),
        length => {
            let text = reader.take(length.into())?;
            parse_score(&text).ok_or_else(|| reader.error("a score is not a number"))
        }
    }
}

fn parse_score(text: &[u8]) -> Option<f64> {
    std::str::from_utf8(text).ok()?.trim().parse().ok()
}

/// Reads a packed collection. `read` returns the part that begins with an element.
fn packed<R: BufRead>(
    reader: &mut Reader<R>,
    skipped: &mut Skipped,
    form: Form,
    read: for<'a> fn(Element<'a>, &mut Packed<'a>) -> Result<Part<'a>, Damaged>,
    give: Give<'_>,
) -> Result<(), ReadError> {
    let Some(bytes) = bounded_string(reader, skipped)? else { return Ok(()) };
    let mut read_all = || {
        let mut packed = Packed::open(form, &bytes).ok_or(Damaged)?;
        while let Some(element) = packed.next()? {
            let part = read(element, &mut packed)?;
            if skipped.is_none() {
                give(part);
            }
        }
        Ok(())
    };
    read_all().map_err(|Damaged| reader.error("a packed value is damaged"))
}

fn packed_element<'a>(element: Element<'a>, _: &mut Packed<'a>) -> Result<Part<'a>, Damaged> {
    Ok(Part::Element(element.bytes()))
}

fn packed_member<'a>(member: Element<'a>, _: &mut Packed<'a>) -> Result<Part<'a>, Damaged> {
    Ok(Part::Member(member.bytes()))
}

fn packed_field<'a>(field: Element<'a>, rest: &mut Packed<'a>) -> Result<Part<'a>, Damaged> {
    Ok(Part::Field(field.bytes(), rest.expect()?.bytes(), None))
}

fn packed_score<'a>(member: Element<'a>, rest: &mut Packed<'a>) -> Result<Part<'a>, Damaged> {
    let score = parse_score(&rest.expect()?.bytes()).filter(|score| !score.is_nan());
    Ok(Part::ScoredMember(member.bytes(), score.ok_or(Damaged)?))
}

/// A field, its value and its expiry time; 0: it does not expire.
fn expiring_field<'a>(field: Element<'a>, rest: &mut Packed<'a>) -> Result<Part<'a>, Damaged> {
    let value = rest.expect()?.bytes();
    let expiry = parse_i64(&rest.expect()?.bytes()).and_then(|time| u64::try_from(time).ok());
    Ok(Part::Field(field.bytes(), value, Some(expiry.ok_or(Damaged)?).filter(|time| *time > 0)))
}

fn intset<R: BufRead>(
    reader: &mut Reader<R>,
    skipped: &mut Skipped,
    give: Give<'_>,
) -> Result<(), ReadError> {
    let Some(bytes) = bounded_string(reader, skipped)? else { return Ok(()) };
    let packed = Packed::open_intset(&bytes);
    let mut packed = packed.ok_or_else(|| reader.error("a set of integers is damaged"))?;
    while let Ok(Some(member)) = packed.next() {
        give(Part::Member(member.bytes()));
    }
    Ok(())
}

/// Reads a list that consists of nodes. Each node is a single element (1) or a listpack of elements (2).
fn quicklist<R: BufRead>(
    reader: &mut Reader<R>,
    skipped: &mut Skipped,
    give: Give<'_>,
) -> Result<(), ReadError> {
    for _ in 0..reader.length()? {
        match reader.length()? {
            1 => {
                let element = bounded_string(reader, skipped)?.filter(|_| skipped.is_none());
                element.into_iter().for_each(|element| give(Part::Element(element.into())));
            }
            2 => packed(reader, skipped, Form::Listpack(reader.listpack_form), packed_element, give)?,
            _ => return Err(reader.error("a part of a list has an unknown form")),
        }
    }
    Ok(())
}

/// Skips a value of a module. Returns the reason, which names the module.
fn skip_module<R: BufRead>(reader: &mut Reader<R>, id: u64) -> Result<Skipped, ReadError> {
    module::skip_values(reader)?;
    Ok(Some(format!("the value has the type {} of a module", module::type_name(id))))
}

/// Skips an array of Redis 8.8. Returns the reason.
fn skip_array<R: BufRead>(reader: &mut Reader<R>) -> Result<String, ReadError> {
    let count = reader.length()?;
    // The index at which the next element is inserted, if there is one.
    if reader.length()? != 0 {
        reader.length()?;
    }
    for _ in 0..count {
        // The index of the element, and its form: a long string, an integer, a double, or a short string.
        reader.length()?;
        match reader.length()? {
            0 | 3 => drop(reader.string(0)?),
            1 | 2 => reader.skip(8)?,
            _ => return Err(reader.error("an element of an array has an unknown form")),
        }
    }
    Ok("keys of type array are not supported".to_owned())
}
