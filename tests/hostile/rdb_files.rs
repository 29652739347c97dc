//! RDB files of Redis: any bytes, and records in a file without a checksum.

use std::io::{BufReader, Read};

use quorate_rdb::{Dialect, FileReader, Part, Reader, Record, encoding, read_value, write_value};

use super::pieces::Pieces;
use super::verdict::Verdict;
use super::weigh::weigh;

/// Memory per byte of input: three compressed bytes can stand for 264, and a list of them grows by half.
const MEMORY_PER_BYTE: u64 = 200;
const MEMORY_MORE: u64 = 64 << 10;

/// An input that arrives in pieces.
struct Line<'a> {
    pieces: Pieces<'a>,
    piece: &'a [u8],
}

impl Read for Line<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        if self.piece.is_empty() {
            self.piece = self.pieces.next().unwrap_or_default();
        }
        self.piece.read(buffer)
    }
}

/// What is in a file: the number of records and of parts of values, the end, and the number of bytes of all
/// parts.
#[derive(PartialEq, Debug)]
struct Content {
    records: u64,
    parts: u64,
    end: String,
}

fn read(pieces: Pieces<'_>) -> Content {
    let input = BufReader::with_capacity(512, Line { pieces, piece: b"" });
    let mut content = Content { records: 0, parts: 0, end: String::new() };
    let mut reader = match FileReader::open(input) {
        Ok(reader) => reader,
        Err(error) => return Content { end: error.to_string(), ..content },
    };
    loop {
        let record = reader.next_record();
        let result = match record {
            Ok(Some(Record::Key { .. })) => reader.value(&mut |_| content.parts += 1).map(drop),
            Ok(Some(_)) => Ok(()),
            Ok(None) => return Content { end: "complete".to_owned(), ..content },
            Err(error) => Err(error),
        };
        if let Err(error) = result {
            return Content { end: error.to_string(), ..content };
        }
        content.records += 1;
    }
}

/// Reads a file.
pub(crate) fn check(input: &[u8]) -> Verdict {
    let (whole, weight) = weigh(|| read(Pieces::whole(input)));
    assert_eq!(read(Pieces::cut(input)), whole, "it makes a difference how the file is cut");
    let verdict = Verdict { decoded: whole.records + whole.parts, peak: weight.peak };
    verdict.bounded(input, MEMORY_PER_BYTE, MEMORY_MORE)
}

/// A file with these records, without a checksum.
pub(crate) fn sealed(records: &[u8]) -> Vec<u8> {
    [&b"REDIS0012"[..], records, b"\xFF\0\0\0\0\0\0\0\0"].concat()
}

/// The valid inputs.
pub(crate) struct Corpus {
    pub(crate) files: Vec<Vec<u8>>,
    pub(crate) records: Vec<Vec<u8>>,
}

/// Values in the forms that this build writes, and in packed and compressed ones.
pub(crate) fn corpus() -> Corpus {
    let text = |text: &'static str| text.as_bytes().into();
    let mut entries: Vec<Part<'_>> = Vec::new();
    // A stream with a group, as Redis 7.0 has written it.
    let stream = b"\x13\x01\x10\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x01\x26\x26\0\0\0\x0F\0\x01\x01\x01\x01\x01\
        \x01\x81a\x02\0\x01\x03\x01\0\x01\0\x01\x01\x01\x04\x01\x02\x01\0\x01\x01\x01\x02\x01\
        \x04\x01\xFF\x01\x01\x02\x01\x02\0\0\x02\0";
    read_value(&mut Reader::new(&stream[1..]), stream[0], Dialect::Redis, &mut |part| {
        entries.push(part.into_owned());
    })
    .expect("a valid stream");
    let values: [Vec<Part<'_>>; 6] = [
        vec![Part::String(text("a value"))],
        vec![Part::Element(text("b")), Part::Element(text("")), Part::Element(text("17"))],
        vec![Part::Member(text("c")), Part::Member(text("d"))],
        vec![Part::ScoredMember(text("d"), -1.5), Part::ScoredMember(text("e"), f64::INFINITY)],
        vec![Part::Field(text("f"), text("1"), None), Part::Field(text("g"), text("2"), Some(7))],
        entries,
    ];
    let mut written: Vec<Vec<u8>> = values
        .iter()
        .map(|parts| {
            let mut value = Vec::new();
            write_value(|give| parts.iter().for_each(give), &mut value);
            value
        })
        .collect();
    written.extend([
        stream.to_vec(),
        // JSON documents: a text, and CBOR with typed arrays.
        b"\x07\x81\x45\xE2\x52\x38\xDF\x91\x2C\x03\x05\x0B{\"a\":[1.5]}\0".to_vec(),
        b"\x07\x81\x45\xE2\x52\x38\xDF\x91\x2C\x04\x05\x0F\xA1\x61a\x83\xF5\xD8\x48\x42\xFF\x01\
            \xD8\x54\x42\xCD\x34\0"
            .to_vec(),
        b"\x00\xC3\x04\x08\0a\xA0\0".to_vec(),
        b"\x0B\x0C\x02\0\0\0\x02\0\0\0\xFF\xFF\x07\0".to_vec(),
        b"\x09\x0A\x01\x01a\x02\x03xy___\xFF".to_vec(),
        b"\x0A\x18\x18\0\0\0\x0F\0\0\0\x04\0\0\x01z\x03\xF1\x02\xFE\x80\x03\xF0\xFF\xFF\xFF\xFF".to_vec(),
        b"\x12\x02\x01\x01x\x02\x0D\x0D\0\0\0\x02\0\x81a\x02\x81b\x02\xFF".to_vec(),
        b"\x07\x81\x01\x02\x03\x04\x05\x06\x07\x08\x02\x07\x05\x01x\x04\0\0\0\0\0\0\0\0\0".to_vec(),
    ]);
    let record = |value: &Vec<u8>| {
        // The database, and the time when the key expires.
        let head = b"\xFE\x03\xFC\x01\x02\x03\x04\x05\0\0\0";
        [head, &value[..1], b"\x03key", &value[1..]].concat()
    };
    let mut records: Vec<Vec<u8>> = written.iter().map(record).collect();
    records.push(
        b"\xFA\x09redis-ver\x057.0.0\xFB\x01\x01\xF8\x05\0\x01k\x01v\xF9\x05\xF5\x08#!lua\n\n\n".to_vec(),
    );
    records.push(records.concat());
    let files = records.iter().map(|records| {
        let content = [&b"REDIS0010"[..], records, b"\xFF"].concat();
        let sum = encoding::checksum(&content).to_le_bytes();
        [&content[..], &sum].concat()
    });
    Corpus { files: files.collect(), records }
}
