//! Replies to `quorate cli` from a server that may not be a node.

use std::io::{self, BufReader, Read};

use quorate_client::{Reply, read_reply};
use quorate_wire::resp::{Protocol, ReplyWriter};

use super::pieces::Pieces;
use super::verdict::Verdict;
use super::weigh::weigh;

/// Memory per byte of input: a reply of three bytes takes 32 bytes, and 1.5 times as much while a list grows.
/// In addition there is a buffer of fixed size.
const MEMORY_PER_BYTE: u64 = 24;
const MEMORY_MORE: u64 = 16 << 10;

/// A socket that delivers bytes in pieces.
struct Line<'a> {
    pieces: Pieces<'a>,
    piece: &'a [u8],
}

impl Read for Line<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.piece.is_empty() {
            self.piece = self.pieces.next().unwrap_or_default();
        }
        self.piece.read(buffer)
    }
}

/// All replies, and the error that ended the input.
fn read(pieces: Pieces<'_>) -> (Vec<Reply>, String) {
    let mut line = BufReader::with_capacity(512, Line { pieces, piece: b"" });
    let mut replies = Vec::new();
    loop {
        match read_reply(&mut line) {
            Ok(reply) => replies.push(reply),
            Err(error) => return (replies, error.to_string()),
        }
    }
}

/// Parses the input as a client.
pub(crate) fn check(input: &[u8]) -> Verdict {
    let (whole, weight) = weigh(|| read(Pieces::whole(input)));
    assert_eq!(read(Pieces::cut(input)), whole, "it makes a difference how the stream is cut");
    let (replies, _) = whole;
    let mut again = Vec::new();
    replies.iter().for_each(|reply| write(reply, &mut again));
    let (reread, _) = read(Pieces::whole(&again));
    assert_eq!(reread, replies, "the encoded replies are different");
    Verdict { decoded: replies.len() as u64, peak: weight.peak }.bounded(input, MEMORY_PER_BYTE, MEMORY_MORE)
}

/// Encodes a reply, independently of the server's encoder.
fn write(reply: &Reply, out: &mut Vec<u8>) {
    let mut line = |kind: u8, text: &[u8]| {
        out.push(kind);
        out.extend(text);
        out.extend(b"\r\n");
    };
    match reply {
        Reply::Status(text) => line(b'+', text),
        Reply::Error(text) => line(b'-', text),
        Reply::Integer(number) => line(b':', number.to_string().as_bytes()),
        Reply::Nil => line(b'$', b"-1"),
        Reply::Bulk(bytes) => {
            line(b'$', bytes.len().to_string().as_bytes());
            out.extend(bytes);
            out.extend(b"\r\n");
        }
        Reply::Array(replies) => {
            line(b'*', replies.len().to_string().as_bytes());
            replies.iter().for_each(|reply| write(reply, out));
        }
    }
}

/// Replies that nodes send.
pub(crate) fn corpus() -> Vec<Vec<u8>> {
    let leaves: [fn(&mut ReplyWriter<'_>); 8] = [
        |writer| writer.ok(),
        |writer| writer.null(),
        |writer| writer.null_array(),
        |writer| writer.simple("QUEUED"),
        |writer| writer.error("ERR no"),
        |writer| writer.integer(i64::MIN),
        |writer| writer.bulk(b"\0\r\n\xFF"),
        |writer| writer.bulk(&[b'x'; 2_000]),
    ];
    let write = |protocol, write: &dyn Fn(&mut ReplyWriter<'_>)| {
        let mut buffer = Vec::new();
        write(&mut ReplyWriter::new(&mut buffer, protocol));
        buffer
    };
    let mut singles = Vec::new();
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        singles.extend(leaves.iter().map(|leaf| write(protocol, leaf)));
        singles.push(write(protocol, &|writer| {
            (0..6).for_each(|_| writer.array(1));
            writer.map(1);
            writer.bulk(b"key");
            writer.set(leaves.len());
            leaves.iter().for_each(|leaf| leaf(writer));
        }));
        singles.push(write(protocol, &|writer| writer.array(0)));
    }
    let pipelines: Vec<Vec<u8>> = singles.chunks(4).map(<[Vec<u8>]>::concat).collect();
    singles.into_iter().chain(pipelines).collect()
}
