//! The side of a replica in the replication protocol of Redis.

use std::io::{
    ErrorKind, Read, Write, {self},
};
use std::time::Duration;

use quorate_client::{Access, Client, Socket, encode};
use quorate_net::Address;
use quorate_runtime::Clock;

/// The time after which a read returns if nothing has arrived. The server expects an acknowledgement about
/// every second.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the server may send nothing at all, in seconds. While it prepares a snapshot, it sends line ends.
const SILENCE_SECONDS_MAX: u64 = 60;

/// Size of a read, in bytes.
const READ_BYTES: usize = 256 << 10;

/// The longest line of the protocol, in bytes.
const LINE_BYTES_MAX: usize = 1 << 10;

/// The end of a snapshot whose size is not known in advance, in bytes.
const MARK_BYTES: usize = 40;

/// How much of the changes of a server has been received or applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Offset {
    /// The id of the history of changes.
    pub(super) id: String,
    pub(super) bytes: u64,
}

/// What a replica asks for.
#[derive(Clone, Copy)]
pub(super) enum Request<'a> {
    /// The changes after the offset that it has. Without one, or if the server lacks them, a snapshot first.
    Changes(Option<&'a Offset>),
    /// Only a snapshot. A server before Redis 6.2 also sends the later changes.
    Snapshot,
}

/// What the server sends next.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Start {
    /// The changes after the requested offset. The history can have a new id.
    Continue(Option<String>),
    /// A snapshot, and then the changes after this offset.
    Snapshot(Offset),
}

/// A connection on which a server sends its changes.
pub(super) struct Link {
    socket: Box<dyn Socket>,
    /// Bytes that were received and not returned yet.
    buffer: Vec<u8>,
    /// Whether the connection ends after the snapshot.
    pub(super) has_only_snapshot: bool,
}

/// An error that the server has sent.
fn refused(line: &[u8]) -> io::Error {
    io::Error::other(String::from_utf8_lossy(line).into_owned())
}

impl Link {
    /// Connects as a replica.
    ///
    /// # Errors
    ///
    /// An error of the kind `Other` with the text of an error reply, or an error of the connection.
    pub(super) fn open(
        address: &Address,
        access: &Access,
        request: Request<'_>,
    ) -> io::Result<(Link, Start)> {
        let socket = Client::connect(address, access, Some(READ_TIMEOUT))?.into_stream();
        let mut link = Link { socket, buffer: Vec::new(), has_only_snapshot: false };
        // Without a listening port, Sentinel cannot promote this replica.
        for words in [&["PING"][..], &["REPLCONF", "capa", "eof", "capa", "psync2"]] {
            link.socket.write_all(&encode(words))?;
            link.reply()?;
        }
        // Valkey sends hashes with fields that expire only to replicas of this version. Redis refuses the
        // option.
        link.try_option("version", "9.1.0")?;
        link.has_only_snapshot = matches!(request, Request::Snapshot) && link.try_option("rdb-only", "1")?;
        let (id, offset) = match request {
            Request::Changes(Some(known)) => (known.id.as_str(), (known.bytes + 1).to_string()),
            _ => ("?", "-1".to_owned()),
        };
        link.socket.write_all(&encode(&["PSYNC", id, &offset]))?;
        let reply = link.reply()?;
        let words: Vec<&str> = reply.split(' ').collect();
        let start = match words[..] {
            ["CONTINUE"] => Start::Continue(None),
            ["CONTINUE", id] => Start::Continue(Some(id.to_owned())),
            ["FULLRESYNC", id, offset] => {
                let bytes = offset.parse().map_err(|_| invalid("an invalid offset"))?;
                Start::Snapshot(Offset { id: id.to_owned(), bytes })
            }
            _ => return Err(invalid("an unknown reply to PSYNC")),
        };
        Ok((link, start))
    }

    /// Sets an option that not every server has. Returns whether this one has accepted it.
    fn try_option(&mut self, name: &str, value: &str) -> io::Result<bool> {
        self.socket.write_all(&encode(&["REPLCONF", name, value]))?;
        match self.reply() {
            Err(error) if error.kind() != ErrorKind::Other => Err(error),
            reply => Ok(reply.is_ok()),
        }
    }

    /// Reads what has arrived. Returns `false` if nothing has arrived for some time.
    fn fill(&mut self) -> io::Result<bool> {
        let start = self.buffer.len();
        self.buffer.resize(start + READ_BYTES, 0);
        let read = self.socket.read(&mut self.buffer[start..]);
        self.buffer.truncate(start + read.as_ref().map_or(0, |count| *count));
        match read {
            Ok(0) => Err(io::Error::new(ErrorKind::UnexpectedEof, "the server has closed the connection")),
            Ok(_) => Ok(true),
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => Ok(false),
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Like [`Link::fill`], but waits longer.
    fn await_bytes(&mut self) -> io::Result<()> {
        let clock = Clock::start();
        while !self.fill()? {
            if clock.now().0 / 1_000_000 > SILENCE_SECONDS_MAX {
                return Err(io::Error::new(ErrorKind::TimedOut, "the server has sent nothing for a minute"));
            }
        }
        Ok(())
    }

    /// The next line that is not empty, without its end.
    fn line(&mut self) -> io::Result<Vec<u8>> {
        loop {
            let blanks = self.buffer.iter().take_while(|byte| matches!(byte, b'\r' | b'\n')).count();
            self.buffer.drain(..blanks);
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.buffer.drain(..=end).collect();
                return Ok(line.trim_ascii_end().to_vec());
            }
            if self.buffer.len() > LINE_BYTES_MAX {
                return Err(invalid("a line that is too long"));
            }
            self.await_bytes()?;
        }
    }

    /// The text of a reply that is not an error.
    fn reply(&mut self) -> io::Result<String> {
        let line = self.line()?;
        match line.split_first() {
            Some((b'+', text)) => Ok(String::from_utf8_lossy(text).into_owned()),
            Some((b'-', text)) => Err(refused(text)),
            _ => Err(invalid("an unknown reply")),
        }
    }

    /// Receives the snapshot, and passes it on in pieces.
    pub(super) fn receive_snapshot(
        &mut self,
        mut store: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let head = self.line()?;
        if let Some(error) = head.strip_prefix(b"-") {
            return Err(refused(error));
        }
        let size = head.strip_prefix(b"$").ok_or_else(|| invalid("no snapshot"))?;
        if let Some(mark) = size.strip_prefix(b"EOF:") {
            if mark.len() != MARK_BYTES {
                return Err(invalid("an invalid end of a snapshot"));
            }
            // The server sends the changes only after an acknowledgement, so the mark is at the end.
            while !self.buffer.ends_with(mark) {
                let ready = self.buffer.len().saturating_sub(MARK_BYTES);
                store(&self.buffer[..ready])?;
                self.buffer.drain(..ready);
                self.await_bytes()?;
            }
            store(&self.buffer[..self.buffer.len() - MARK_BYTES])?;
            self.buffer.clear();
            return Ok(());
        }
        let size = std::str::from_utf8(size).ok().and_then(|size| size.parse::<u64>().ok());
        let mut rest = size.ok_or_else(|| invalid("an invalid size of a snapshot"))?;
        while rest > 0 {
            let count = self.buffer.len().min(usize::try_from(rest).unwrap_or(usize::MAX));
            store(&self.buffer[..count])?;
            self.buffer.drain(..count);
            rest -= count as u64;
            if rest > 0 {
                self.await_bytes()?;
            }
        }
        Ok(())
    }

    /// The changes that have arrived; empty if there were none for some time.
    pub(super) fn receive(&mut self) -> io::Result<Vec<u8>> {
        if self.buffer.is_empty() {
            self.fill()?;
        }
        Ok(std::mem::take(&mut self.buffer))
    }

    /// Tells the server how much is stored safely.
    pub(super) fn acknowledge(&mut self, bytes: u64) -> io::Result<()> {
        self.socket.write_all(&encode(&["REPLCONF", "ACK", &bytes.to_string()]))
    }
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("the server has sent {what}"))
}
