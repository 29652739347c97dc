//! The values of RedisJSON.
//!
//! Up to version 8.6 the module writes a JSON text, and from 8.8 on CBOR. All versions from 2.0 on read the
//! text, so that is what quorate writes.

use std::io::BufRead;

use quorate_base::limits::JSON_MEMORY_BYTES_MAX;
use quorate_json::{Budget, JsonError};
use quorate_store::Document;

use super::encoding::{ReadError, Reader, write_length};
use super::value::{Give, Part, Skipped, bounded_string};
use super::{cbor, module};

/// The name of the type, `ReJSON-RL`, in the upper 54 bits of the id of a module's value.
const TYPE_ID: u64 = 0x45E2_5238_DF91_2C00;

/// The other bits are the version of the encoding.
const VERSION_BITS: u64 = 0x3FF;
const TEXT_WITH_INDEX: u64 = 2;
const TEXT: u64 = 3;
const CBOR: u64 = 4;

/// What precedes a string of a module, and what follows its last value.
const STRING_OPCODE: u64 = 5;
pub(super) const END_OPCODE: u8 = 0;

/// The room in bytes with which the parser starts for the members of open objects.
const MEMBERS_ROOM_MIN: usize = 256;

/// Whether the value of a module with this id is a document that can be read.
pub(super) fn is_document(id: u64) -> bool {
    id & !VERSION_BITS == TYPE_ID && (TEXT_WITH_INDEX..=CBOR).contains(&(id & VERSION_BITS))
}

/// Reads the document that follows its id.
pub(super) fn read<R: BufRead>(
    reader: &mut Reader<R>,
    id: u64,
    give: Give<'_>,
) -> Result<Skipped, ReadError> {
    if reader.length()? != STRING_OPCODE {
        return Err(reader.error("a JSON document has an unknown form"));
    }
    let mut skipped = None;
    let bytes = bounded_string(reader, &mut skipped)?;
    module::skip_values(reader)?;
    let Some(bytes) = bytes else { return Ok(skipped) };

    let text = if id & VERSION_BITS == CBOR { cbor::to_text(&{ bytes }, reader.has_room) } else { Ok(bytes) };
    match text.and_then(|text| parse(&text, reader.has_room)) {
        Ok(document) => give(Part::Document(document)),
        Err(reason) => skipped = Some(format!("the JSON document cannot be read: {reason}")),
    }
    Ok(skipped)
}

/// Parses a text with twice the memory that `has_room` has granted: it reserves two copies of a length. Asks
/// for more if that is too little, so a document that is read does not depend on the room.
fn parse(text: &[u8], has_room: fn(usize) -> bool) -> Result<Document, String> {
    let mut room = text.len() + text.len() / 8 + MEMBERS_ROOM_MIN;
    while has_room(room) {
        let mut budget = Budget::for_input(text.len()).with_memory(2 * room);
        match Document::parse_within(text, None, &mut budget) {
            Err(JsonError::TooMuchMemory) if 2 * room < JSON_MEMORY_BYTES_MAX => room *= 2,
            result => return result.map_err(|error| error.to_string()),
        }
    }
    Err(cbor::NO_ROOM.into())
}

/// Appends what precedes the length and the text of a document.
pub(super) fn write_head(output: &mut Vec<u8>) {
    write_length(TYPE_ID | TEXT, output);
    write_length(STRING_OPCODE, output);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoding::{seal, write_string};
    use crate::{read_payload, write_value};

    fn texts(payload: &[u8]) -> Result<Vec<String>, String> {
        let mut texts = Vec::new();
        read_payload(payload, &mut |part| match part {
            Part::Document(document) => texts.push(document.text().to_owned()),
            other => panic!("{other:?}"),
        })?;
        Ok(texts)
    }

    fn of_cbor(cbor: &[u8]) -> Result<Vec<String>, String> {
        let mut payload = vec![7];
        write_length(TYPE_ID | CBOR, &mut payload);
        write_length(STRING_OPCODE, &mut payload);
        write_string(cbor, &mut payload);
        payload.push(END_OPCODE);
        texts(&seal(payload, 13))
    }

    #[test]
    fn a_document_is_written_as_the_text_of_the_module() {
        assert_eq!(module::type_name(TYPE_ID), "ReJSON-RL");
        let mut payload = Vec::new();
        let version = write_value(|give| give(&Part::Document(Document::default())), &mut payload);
        assert_eq!(payload, b"\x07\x81\x45\xE2\x52\x38\xDF\x91\x2C\x03\x05\x04null\x00");
        assert_eq!(texts(&seal(payload, version)).unwrap(), ["null"]);
    }

    #[test]
    fn cbor_is_read_with_its_typed_arrays() {
        let cases: [(&[u8], &str); 7] = [
            (b"\xA2\x61a\x83\xF4\xF5\xF6\x62\"\n\x80", r#"{"a":[false,true,null],"\"\n":[]}"#),
            (b"\x83\x19\x01\x00\x20\x1B\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF", "[256,-1,18446744073709551615]"),
            (b"\x83\xF9\x3E\x00\xF9\x00\x01\xFA\x3F\x80\x00\x00", "[1.5,5.960464477539063e-8,1.0]"),
            (b"\x82\xD8\x48\x42\xFF\x01\xD8\x45\x42\xFF\xFF", "[[-1,1],[65535]]"),
            (b"\xD8\x54\x44\xCD\x34\x00\xC0", "[0.3,-2.0]"),
            (b"\xD8\x55\x44\xCD\xCC\xCC\x3D", "[0.1]"),
            (b"\xDA\x00\x01\x00\x00\x42\xC0\x3F", "[1.5]"),
        ];
        for (cbor, text) in cases {
            assert_eq!(of_cbor(cbor).unwrap(), [text]);
            assert!((0..cbor.len()).all(|length| of_cbor(&cbor[..length]).is_err()), "{text}");
        }
        for damaged in
            [&[0x81; 100_000][..], b"\x9B\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF", b"\xA1\x01\x01", b"\x01\x01"]
        {
            assert!(of_cbor(damaged).is_err());
        }
    }

    #[test]
    fn the_members_of_an_object_need_room() {
        let text = format!(r#"{{{}"":0}}"#, r#""":0,"#.repeat(1_000));
        assert_eq!(parse(text.as_bytes(), |bytes| bytes < 10_000).err().unwrap(), cbor::NO_ROOM);
        assert_eq!(parse(text.as_bytes(), |_| true).unwrap().text(), r#"{"":0}"#);
    }

    #[test]
    fn too_many_half_floats_are_refused_before_they_are_converted() {
        assert_eq!(cbor::to_text(b"\xD8\x54\x5A\x01\x00\x00\x00", |_| true).unwrap_err(), cbor::TOO_SLOW);
    }
}
