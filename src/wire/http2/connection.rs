//! The state of a connection: its streams, and how much both sides may send.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::PREFACE;
use super::frame::{
    ErrorCode, Frame, HEAD_BYTES, PAYLOAD_BYTES_MAX, {self},
};
use super::hpack::{
    DecodeError, Decoder, {self},
};
use super::windows::{DEFAULT_WINDOW, RequestWindows};
use crate::http::HEAD_BYTES_MAX;

/// Identifies a stream of a connection: a request and its response.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct StreamId(pub u32);

/// Maximum number of open streams. The client is told, and waits before it opens more.
const STREAMS_MAX: usize = 1_000;

/// Maximum size of the header fields of all open streams, in bytes. HPACK sends a repeated field as one byte,
/// so without this limit, many short requests could fill the memory.
const FIELDS_BYTES_MAX: usize = 1 << 20;

/// How much the client may send on all streams together, in bytes. Data counts only until it is received: the
/// windows of the streams limit the memory.
const CONNECTION_WINDOW: usize = 16 << 20;

/// The largest window, in bytes.
const WINDOW_MAX: i64 = (1 << 31) - 1;

/// Largest capacity that the empty output of a stream keeps, in bytes.
const KEPT_BYTES: usize = 1 << 10;

/// The header fields of a request. The names are in lower case; the method and the path have the names
/// `:method` and `:path`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Fields(pub Vec<(String, String)>);

impl Fields {
    /// The value of a field.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }
}

/// What the client has done.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// It has sent the head of a request.
    Request(StreamId, Fields),
    /// It has sent a part of a request's body, or its end.
    Data(StreamId),
    /// It has given up a request. The stream counts as open until [`Http2::remove`] is called.
    Reset(StreamId),
}

/// Why the connection must end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Invalid(pub ErrorCode, pub &'static str);

impl From<ErrorCode> for Invalid {
    fn from(code: ErrorCode) -> Invalid {
        Invalid(code, "a frame is malformed")
    }
}

const fn malformed(reason: &'static str) -> Invalid {
    Invalid(ErrorCode::ProtocolError, reason)
}

/// A connection.
#[derive(Debug)]
pub struct Http2 {
    decoder: Decoder,
    /// Whether the next header block must say how large its dynamic table is (RFC 7541, section 4.2).
    owes_table_size: bool,
    streams: BTreeMap<StreamId, Stream>,
    /// The streams with output that was not written yet.
    ready: BTreeSet<StreamId>,
    /// The stream whose output is written next.
    next: StreamId,
    /// The latest stream that the client has opened.
    last: StreamId,
    /// The header block that is not complete.
    block: Option<Block>,
    progress: Progress,
    /// How much data the client still accepts on this connection, in bytes.
    window: i64,
    /// The window of every stream at its beginning.
    initial_window: i64,
    /// The data that was received since the client was last allowed to send more, in bytes.
    received: usize,
    request_windows: RequestWindows,
    /// The size of the header fields of all open streams, in bytes.
    fields_bytes: usize,
    /// The size of the input and output of all streams, in bytes.
    buffered: usize,
}

/// How far the connection is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Progress {
    /// The preface is expected, then the first settings.
    Preface,
    Settings,
    Open,
    /// The client was told to open no more streams.
    Ending,
}

/// A header block that continues in the next frame.
#[derive(Debug)]
struct Block {
    stream: StreamId,
    is_end: bool,
    bytes: Vec<u8>,
    /// The size of its frames, which can be empty.
    frame_bytes: usize,
}

#[derive(Debug, Default)]
struct Stream {
    /// The size of the header fields of the request, in bytes.
    fields_bytes: usize,
    /// The part of the request's body that was not consumed.
    input: Vec<u8>,
    /// Whether the request is complete.
    has_input_ended: bool,
    output: Vec<u8>,
    /// How much of `output` was written.
    written: usize,
    /// The header block after the output. `None`: more output can follow. Empty: there is none.
    ending: Option<Vec<u8>>,
    /// How much more than [`Http2::initial_window`] the client accepts, in bytes; mostly negative.
    credit: i64,
    /// Whether the client has given up.
    is_reset: bool,
}

impl Http2 {
    /// A new connection. The input must begin with [`PREFACE`].
    pub fn new(output: &mut Vec<u8>) -> Http2 {
        let settings =
            [(frame::MAX_CONCURRENT_STREAMS, STREAMS_MAX), (frame::MAX_HEADER_LIST_SIZE, HEAD_BYTES_MAX)];
        let mut payload = Vec::new();
        for (name, value) in settings {
            payload.extend_from_slice(&name.to_be_bytes());
            payload.extend_from_slice(&to_u32(value).to_be_bytes());
        }
        frame::write(frame::SETTINGS, 0, 0, &payload, output);
        let more = to_u32(CONNECTION_WINDOW - DEFAULT_WINDOW);
        frame::write(frame::WINDOW_UPDATE, 0, 0, &more.to_be_bytes(), output);
        Http2 {
            decoder: Decoder::default(),
            owes_table_size: false,
            streams: BTreeMap::new(),
            ready: BTreeSet::new(),
            next: StreamId(0),
            last: StreamId(0),
            block: None,
            progress: Progress::Preface,
            window: to_u32(DEFAULT_WINDOW).into(),
            initial_window: to_u32(DEFAULT_WINDOW).into(),
            received: 0,
            request_windows: RequestWindows::default(),
            fields_bytes: 0,
            buffered: 0,
        }
    }

    /// The size of its buffers, in bytes.
    pub fn size(&self) -> usize {
        let block = self.block.as_ref().map_or(0, |block| block.bytes.len());
        let streams = self.streams.len() * size_of::<Stream>();
        streams + self.buffered + self.fields_bytes + self.decoder.bytes() + block
    }

    /// The size of the requests that were not handled, and of the responses that were not written, in bytes.
    pub fn buffered(&self) -> usize {
        self.buffered
    }

    /// From now on, lets the client send this many bytes of a request before any is consumed.
    pub fn allow_requests(&mut self, bytes: usize) {
        self.request_windows.allow(bytes);
    }

    /// Handles the complete frames at the start of `input`. Returns their size.
    ///
    /// # Errors
    ///
    /// If the client violates the protocol, or a limit. Then [`Http2::fail`] must be called.
    pub fn receive(
        &mut self,
        input: &[u8],
        output: &mut Vec<u8>,
        events: &mut Vec<Event>,
    ) -> Result<usize, Invalid> {
        let mut consumed = 0;
        if self.progress == Progress::Preface {
            if input.len() < PREFACE.len() && PREFACE.starts_with(input) {
                return Ok(0);
            }
            if !input.starts_with(PREFACE) {
                return Err(malformed("the preface is wrong"));
            }
            (consumed, self.progress) = (PREFACE.len(), Progress::Settings);
        }
        while let Some(frame) = frame::parse(&input[consumed..])? {
            self.handle(frame, output, events)?;
            consumed += HEAD_BYTES + frame.payload.len();
        }
        Ok(consumed)
    }

    fn handle(
        &mut self,
        frame: Frame<'_>,
        output: &mut Vec<u8>,
        events: &mut Vec<Event>,
    ) -> Result<(), Invalid> {
        if self.progress == Progress::Settings {
            if frame.kind != frame::SETTINGS || frame.has(frame::ACK) {
                return Err(malformed("the first frame must contain settings"));
            }
            self.progress = Progress::Open;
        }
        if self.block.is_some() != (frame.kind == frame::CONTINUATION) {
            return Err(malformed("a header block must be complete before other frames"));
        }
        let (stream, is_about_connection) = (StreamId(frame.stream), frame.stream == 0);
        let must_be_about_connection = match frame.kind {
            frame::SETTINGS | frame::PING | frame::GOAWAY => true,
            frame::DATA | frame::HEADERS | frame::PRIORITY | frame::RST_STREAM => false,
            _ => is_about_connection,
        };
        if is_about_connection != must_be_about_connection {
            return Err(malformed("a frame has the wrong stream"));
        }
        // After the announced end, the client may have opened streams before it knew of it.
        let is_unopened = stream > self.last && self.progress != Progress::Ending;
        match frame.kind {
            frame::DATA | frame::RST_STREAM | frame::WINDOW_UPDATE if is_unopened => {
                return Err(malformed("a frame is for a stream that is not open"));
            }
            frame::DATA => self.receive_data(frame, output, events)?,
            frame::HEADERS => {
                let (is_end, bytes) = (frame.has(frame::END_STREAM), frame.content()?.to_vec());
                let block = Block { stream, is_end, bytes, frame_bytes: 0 };
                self.continue_block(block, frame, output, events)?;
            }
            frame::CONTINUATION => {
                let mut block = self.block.take().expect("checked above");
                if block.stream != stream {
                    return Err(malformed("a header block continues on another stream"));
                }
                block.bytes.extend_from_slice(frame.payload);
                self.continue_block(block, frame, output, events)?;
            }
            frame::RST_STREAM => {
                frame.number()?;
                if let Some(open) = self.streams.get_mut(&stream).filter(|stream| !stream.is_reset) {
                    let fields_bytes = open.fields_bytes;
                    self.buffered -= open.size();
                    *open = Stream { is_reset: true, fields_bytes, ..Stream::default() };
                    self.ready.remove(&stream);
                    events.push(Event::Reset(stream));
                }
            }
            frame::SETTINGS => self.receive_settings(frame, output)?,
            frame::PING if frame.payload.len() != 8 => return Err(ErrorCode::FrameSizeError.into()),
            frame::PING if !frame.has(frame::ACK) => {
                frame::write(frame::PING, frame::ACK, 0, frame.payload, output);
            }
            frame::WINDOW_UPDATE => self.receive_window(frame)?,
            frame::PRIORITY if frame.payload.len() != 5 => return Err(ErrorCode::FrameSizeError.into()),
            frame::PUSH_PROMISE => return Err(malformed("a client cannot push")),
            // GOAWAY and PRIORITY need no answer. Unknown frames must be ignored.
            _ => {}
        }
        Ok(())
    }

    fn receive_data(
        &mut self,
        frame: Frame<'_>,
        output: &mut Vec<u8>,
        events: &mut Vec<Event>,
    ) -> Result<(), Invalid> {
        let (id, content) = (StreamId(frame.stream), frame.content()?);
        self.received += frame.payload.len();
        if self.received >= CONNECTION_WINDOW / 2 {
            let more = to_u32(mem::take(&mut self.received));
            frame::write(frame::WINDOW_UPDATE, 0, 0, &more.to_be_bytes(), output);
        }
        // Data for a stream that has ended can arrive if the client did not know it yet.
        let Some(stream) = self.streams.get_mut(&id).filter(|stream| !stream.is_reset) else { return Ok(()) };
        if stream.has_input_ended {
            return Err(Invalid(ErrorCode::StreamClosed, "there is data after the end of a request"));
        }
        if stream.input.len() + content.len() > self.request_windows.large_bytes() {
            return Err(Invalid(ErrorCode::FlowControlError, "a request is larger than its window"));
        }
        stream.input.extend_from_slice(content);
        self.buffered += content.len();
        stream.has_input_ended = frame.has(frame::END_STREAM);
        if !stream.has_input_ended {
            self.request_windows.receive(id.0, frame.payload.len());
        }
        events.push(Event::Data(id));
        Ok(())
    }

    /// Handles a header block if `frame` completes it, or keeps it until the next frame.
    fn continue_block(
        &mut self,
        mut block: Block,
        frame: Frame<'_>,
        output: &mut Vec<u8>,
        events: &mut Vec<Event>,
    ) -> Result<(), Invalid> {
        const TOO_LARGE: Invalid = Invalid(ErrorCode::EnhanceYourCalm, "the header fields are too large");
        block.frame_bytes += HEAD_BYTES + frame.payload.len();
        if block.frame_bytes > 2 * HEAD_BYTES_MAX {
            return Err(TOO_LARGE);
        }
        if !frame.has(frame::END_HEADERS) {
            self.block = Some(block);
            return Ok(());
        }
        let fields = self.decoder.decode(&block.bytes, HEAD_BYTES_MAX).map_err(|error| match error {
            DecodeError::Malformed => Invalid(ErrorCode::CompressionError, "the header fields are malformed"),
            DecodeError::TooLarge => TOO_LARGE,
        })?;
        let id = block.stream;
        if id > self.last {
            if id.0.is_multiple_of(2) {
                return Err(malformed("a client can only open streams with odd numbers"));
            }
            if self.progress == Progress::Ending {
                // The client repeats the request on another connection.
                return Ok(());
            }
            self.last = id;
            let fields_bytes = fields.iter().map(|(name, value)| hpack::size(name, value)).sum();
            if self.streams.len() >= STREAMS_MAX || self.fields_bytes + fields_bytes > FIELDS_BYTES_MAX {
                write_reset(id, ErrorCode::RefusedStream, output);
                return Ok(());
            }
            self.fields_bytes += fields_bytes;
            let stream = Stream { fields_bytes, has_input_ended: block.is_end, ..Stream::default() };
            self.streams.insert(id, stream);
            events.push(Event::Request(id, Fields(fields)));
        } else if let Some(stream) = self.streams.get_mut(&id).filter(|stream| !stream.is_reset) {
            // These are fields after the body, which are not used.
            if !block.is_end || stream.has_input_ended {
                return Err(malformed("a request has two heads"));
            }
            stream.has_input_ended = true;
            events.push(Event::Data(id));
        }
        Ok(())
    }

    /// Applies and acknowledges a SETTINGS frame. Most settings do not matter: responses never push, use no
    /// dynamic table, and have frames of at most the default size.
    fn receive_settings(&mut self, frame: Frame<'_>, output: &mut Vec<u8>) -> Result<(), Invalid> {
        let (settings, rest) = frame.payload.as_chunks::<6>();
        if !rest.is_empty() || frame.has(frame::ACK) && !settings.is_empty() {
            return Err(ErrorCode::FrameSizeError.into());
        }
        if frame.has(frame::ACK) {
            return Ok(());
        }
        for [name @ .., a, b, c, d] in settings {
            let value = i64::from(u32::from_be_bytes([*a, *b, *c, *d]));
            self.owes_table_size |= u16::from_be_bytes(*name) == frame::HEADER_TABLE_SIZE;
            if u16::from_be_bytes(*name) == frame::INITIAL_WINDOW_SIZE {
                if value > WINDOW_MAX {
                    return Err(Invalid(ErrorCode::FlowControlError, "the initial window is too large"));
                }
                self.initial_window = value;
            }
        }
        frame::write(frame::SETTINGS, frame::ACK, 0, &[], output);
        Ok(())
    }

    fn receive_window(&mut self, frame: Frame<'_>) -> Result<(), Invalid> {
        let more = i64::from(frame.number()?);
        if more == 0 {
            return Err(malformed("a window does not grow"));
        }
        let window = if frame.stream == 0 {
            self.window += more;
            self.window
        } else {
            let Some(stream) = self.streams.get_mut(&StreamId(frame.stream)) else { return Ok(()) };
            stream.credit += more;
            self.initial_window + stream.credit
        };
        if window > WINDOW_MAX {
            return Err(Invalid(ErrorCode::FlowControlError, "a window is too large"));
        }
        Ok(())
    }

    /// The part of a request's body that was not consumed, and whether it is complete.
    pub fn body(&self, stream: StreamId) -> (&[u8], bool) {
        self.streams.get(&stream).map_or((&[], true), |stream| (&stream.input, stream.has_input_ended))
    }

    /// Removes the first `count` bytes of a request's body, which were handled. The client may then send
    /// more.
    pub fn consume(&mut self, id: StreamId, count: usize, output: &mut Vec<u8>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.input.drain(..count);
        self.buffered -= count;
        if stream.input.is_empty() {
            stream.input = Vec::new();
        }
        // After short messages, it is enough that `flush` does this once.
        if count > PAYLOAD_BYTES_MAX {
            self.refill_windows(output);
        }
    }

    /// Lets the client send more of the requests that are not complete.
    fn refill_windows(&mut self, output: &mut Vec<u8>) {
        let buffered = |id| {
            let stream = self.streams.get(&StreamId(id))?;
            (!stream.has_input_ended && !stream.is_reset).then_some(stream.input.len())
        };
        self.request_windows.refill(buffered, output);
    }

    /// Begins a response with these header fields. If `is_end`, the response has no body.
    pub fn respond(&mut self, id: StreamId, fields: &[(&str, &str)], is_end: bool, output: &mut Vec<u8>) {
        let Some(stream) = self.streams.get(&id) else { return };
        if !stream.is_reset {
            let flags = frame::END_HEADERS | if is_end { frame::END_STREAM } else { 0 };
            self.write_block(id, flags, &encode(fields), output);
        }
        if is_end {
            self.finish(id, output);
        }
    }

    /// Calls `write` to append the next part of a response, unless the client has given up.
    pub fn write(&mut self, id: StreamId, write: impl FnOnce(&mut Vec<u8>)) {
        let Some(stream) = self.streams.get_mut(&id).filter(|stream| !stream.is_reset) else { return };
        let length = stream.output.len();
        write(&mut stream.output);
        self.buffered += stream.output.len() - length;
        self.ready.insert(id);
    }

    /// The size of the response that was not written yet, in bytes.
    pub fn unsent(&self, stream: StreamId) -> usize {
        self.streams.get(&stream).map_or(0, |stream| stream.output.len() - stream.written)
    }

    /// Ends a response, perhaps with more header fields.
    pub fn end(&mut self, id: StreamId, fields: &[(&str, &str)]) {
        match self.streams.get_mut(&id) {
            Some(stream) if stream.is_reset => self.remove(id),
            Some(stream) => {
                stream.ending = Some(encode(fields));
                self.ready.insert(id);
            }
            None => {}
        }
    }

    /// Whether the client has reset a stream that still counts as open.
    pub fn is_reset(&self, stream: StreamId) -> bool {
        self.streams.get(&stream).is_some_and(|stream| stream.is_reset)
    }

    /// Forgets a stream, which then no longer counts as open. The owner calls this for a stream that the
    /// client has reset, once its request is no longer executed.
    pub fn remove(&mut self, id: StreamId) {
        if let Some(stream) = self.streams.remove(&id) {
            self.fields_bytes -= stream.fields_bytes;
            self.buffered -= stream.size();
        }
        self.ready.remove(&id);
    }

    /// Closes a stream whose response was written completely.
    fn finish(&mut self, id: StreamId, output: &mut Vec<u8>) {
        if self.streams.get(&id).is_some_and(|stream| !stream.is_reset && !stream.has_input_ended) {
            // The client need not send the rest of its request.
            write_reset(id, ErrorCode::NoError, output);
        }
        self.remove(id);
    }

    /// Writes the responses, up to about `room` bytes, as far as the client accepts them. All streams get the
    /// same share. Also lets the client send more of its requests.
    pub fn flush(&mut self, output: &mut Vec<u8>, room: usize) {
        let end = output.len().saturating_add(room);
        self.refill_windows(output);
        loop {
            let (before, after) = (self.ready.range(..self.next), self.ready.range(self.next..));
            let ready: Vec<StreamId> = after.chain(before).copied().collect();
            let mut has_written = false;
            for id in ready {
                if output.len() >= end {
                    self.next = id;
                    return;
                }
                has_written |= self.write_data(id, output);
            }
            if !has_written {
                return;
            }
        }
    }

    /// Writes the next frame of a response. Returns whether there was something that the client accepts.
    fn write_data(&mut self, id: StreamId, output: &mut Vec<u8>) -> bool {
        let Some(stream) = self.streams.get_mut(&id) else { return false };
        let unsent = &stream.output[stream.written..];
        let window = self.window.min(self.initial_window + stream.credit);
        let count = unsent.len().min(usize::try_from(window).unwrap_or(0)).min(PAYLOAD_BYTES_MAX);
        let is_rest = count == unsent.len();
        if count == 0 && !(is_rest && stream.ending.is_some()) {
            if is_rest {
                self.ready.remove(&id);
            }
            return false;
        }
        let is_end = is_rest && stream.ending.as_ref().is_some_and(Vec::is_empty);
        if count > 0 || is_end {
            let flags = if is_end { frame::END_STREAM } else { 0 };
            frame::write(frame::DATA, flags, id.0, &unsent[..count], output);
        }
        let sent = i64::try_from(count).expect("a frame is short");
        self.window -= sent;
        self.buffered -= count;
        stream.credit -= sent;
        stream.mark_written(count);
        if is_rest && let Some(ending) = stream.ending.take() {
            if !is_end {
                self.write_block(id, frame::END_HEADERS | frame::END_STREAM, &ending, output);
            }
            self.finish(id, output);
        }
        true
    }

    /// Writes a header block. It fits into one frame, because responses have few fields.
    fn write_block(&mut self, id: StreamId, flags: u8, block: &[u8], output: &mut Vec<u8>) {
        if mem::take(&mut self.owes_table_size) {
            return frame::write(
                frame::HEADERS,
                flags,
                id.0,
                &[&[hpack::EMPTY_TABLE], block].concat(),
                output,
            );
        }
        frame::write(frame::HEADERS, flags, id.0, block, output);
    }

    /// Whether all responses that are complete were written. A node that shuts down waits for this, but not
    /// for responses without an end, such as watches.
    pub fn is_flushed(&self) -> bool {
        let is_complete = |id| self.streams.get(id).is_some_and(|stream| stream.ending.is_some());
        !self.ready.iter().any(is_complete)
    }

    /// Tells the client to open no more streams. Those that are open continue.
    pub fn end_connection(&mut self, output: &mut Vec<u8>) {
        if self.progress != Progress::Ending {
            self.progress = Progress::Ending;
            self.write_goaway(ErrorCode::NoError, "", output);
        }
    }

    /// Tells the client why the connection is closed.
    pub fn fail(&self, Invalid(code, reason): Invalid, output: &mut Vec<u8>) {
        self.write_goaway(code, reason, output);
    }

    fn write_goaway(&self, code: ErrorCode, reason: &str, output: &mut Vec<u8>) {
        let numbers = [self.last.0, code as u32].map(u32::to_be_bytes);
        let payload = [numbers.as_flattened(), reason.as_bytes()].concat();
        frame::write(frame::GOAWAY, 0, 0, &payload, output);
    }
}

impl Stream {
    fn size(&self) -> usize {
        self.input.len() + self.output.len() - self.written
    }

    /// Frees the memory of sent bytes when there are more of them than unsent ones.
    fn mark_written(&mut self, count: usize) {
        self.written += count;
        let unsent = self.output.len() - self.written;
        if self.written > unsent {
            self.output.drain(..self.written);
            self.written = 0;
            self.output.shrink_to(KEPT_BYTES.max(2 * unsent));
        }
    }
}

fn encode(fields: &[(&str, &str)]) -> Vec<u8> {
    let mut block = Vec::new();
    fields.iter().for_each(|(name, value)| hpack::encode(name, value, &mut block));
    block
}

fn write_reset(id: StreamId, code: ErrorCode, output: &mut Vec<u8>) {
    frame::write(frame::RST_STREAM, 0, id.0, &(code as u32).to_be_bytes(), output);
}

fn to_u32(number: usize) -> u32 {
    u32::try_from(number).expect("windows are smaller")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http2::windows::LARGE_WINDOW;

    const ONE: StreamId = StreamId(1);

    /// A connection, after the preface and the settings of the client, and its output.
    fn opened() -> (Http2, Vec<u8>) {
        let mut output = Vec::new();
        let mut connection = Http2::new(&mut output);
        let mut input = PREFACE.to_vec();
        frame::write(frame::SETTINGS, 0, 0, &[], &mut input);
        output.clear();
        assert_eq!(receive(&mut connection, &input, &mut output), Ok(Vec::new()));
        assert_eq!(output, b"\0\0\0\x04\x01\0\0\0\0", "the settings are confirmed");
        output.clear();
        (connection, output)
    }

    fn receive(connection: &mut Http2, input: &[u8], output: &mut Vec<u8>) -> Result<Vec<Event>, Invalid> {
        let mut events = Vec::new();
        assert_eq!(connection.receive(input, output, &mut events)?, input.len());
        Ok(events)
    }

    /// A frame.
    fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        frame::write(kind, flags, stream, payload, &mut bytes);
        bytes
    }

    /// The head of a request for `/`.
    fn head(stream: u32, flags: u8) -> Vec<u8> {
        frame(frame::HEADERS, flags | frame::END_HEADERS, stream, b"\x83\x84")
    }

    /// The kinds, flags, streams and lengths of the frames in `output`, which is emptied.
    fn frames(output: &mut Vec<u8>) -> Vec<(u8, u8, u32, usize)> {
        let (mut rest, mut found) = (&output[..], Vec::new());
        while let Some(frame) = frame::parse(rest).expect("valid output") {
            found.push((frame.kind, frame.flags, frame.stream, frame.payload.len()));
            rest = &rest[HEAD_BYTES + frame.payload.len()..];
        }
        assert!(rest.is_empty(), "only complete frames are written");
        output.clear();
        found
    }

    #[test]
    fn a_request_gets_a_response_with_final_fields() {
        let (mut connection, mut output) = opened();
        let input = [head(1, 0), frame(frame::DATA, frame::END_STREAM, 1, b"abc")].concat();
        let events = receive(&mut connection, &input, &mut output).expect("valid");
        let [Event::Request(ONE, fields), Event::Data(ONE)] = &events[..] else { panic!("{events:?}") };
        assert_eq!((fields.get(":method"), fields.get(":path")), (Some("POST"), Some("/")));
        assert_eq!(connection.body(ONE), (&b"abc"[..], true));
        connection.respond(ONE, &[(":status", "200")], false, &mut output);
        connection.write(ONE, |output| output.extend_from_slice(b"defg"));
        connection.end(ONE, &[("grpc-status", "0")]);
        connection.flush(&mut output, usize::MAX);
        let ending = frame::END_HEADERS | frame::END_STREAM;
        assert_eq!(frames(&mut output), [(1, 4, 1, 1), (0, 0, 1, 4), (1, ending, 1, 15)]);
        assert_eq!((connection.streams.len(), connection.is_flushed(), connection.buffered()), (0, true, 0));
    }

    #[test]
    fn the_first_header_block_after_a_new_limit_for_the_table_has_its_size() {
        let (mut connection, mut output) = opened();
        let limit = frame(frame::SETTINGS, 0, 0, b"\0\x01\0\0\0\0");
        receive(&mut connection, &[limit, head(1, 1), head(3, 1)].concat(), &mut output).expect("valid");
        for (stream, block) in [(1, &b"\x20\x88"[..]), (3, b"\x88")] {
            output.clear();
            connection.respond(StreamId(stream), &[(":status", "200")], true, &mut output);
            assert_eq!(output[HEAD_BYTES..], *block);
        }
    }

    #[test]
    fn output_waits_for_the_window_of_the_client() {
        let (mut connection, mut output) = opened();
        let window = frame(frame::SETTINGS, 0, 0, b"\0\x04\0\0\0\x0a");
        receive(&mut connection, &[window, head(1, 1), head(3, 1)].concat(), &mut output).expect("valid");
        output.clear();
        for stream in [ONE, StreamId(3)] {
            connection.write(stream, |output| output.extend_from_slice(&[0; 25]));
            connection.end(stream, &[]);
        }
        connection.flush(&mut output, usize::MAX);
        assert_eq!(frames(&mut output), [(0, 0, 1, 10), (0, 0, 3, 10)]);
        let more = frame(frame::WINDOW_UPDATE, 0, 3, &[0, 0, 0, 100]);
        receive(&mut connection, &more, &mut output).expect("valid");
        connection.flush(&mut output, usize::MAX);
        assert_eq!(frames(&mut output), [(0, frame::END_STREAM, 3, 15)]);
        assert_eq!((connection.unsent(ONE), connection.buffered(), connection.is_flushed()), (15, 15, false));
    }

    #[test]
    fn streams_share_the_output() {
        let (mut connection, mut output) = opened();
        receive(&mut connection, &[head(1, 1), head(3, 1)].concat(), &mut output).expect("valid");
        for stream in [ONE, StreamId(3)] {
            connection.write(stream, |output| output.extend_from_slice(&[0; 60_000]));
        }
        let mut streams = Vec::new();
        for _ in 0..4 {
            connection.flush(&mut output, 1);
            streams.extend(frames(&mut output).into_iter().map(|(_, _, stream, _)| stream));
        }
        assert_eq!(streams, [1, 3, 1, 3]);
    }

    #[test]
    fn the_client_may_send_more_when_the_beginning_was_handled() {
        let (mut connection, mut output) = opened();
        receive(&mut connection, &head(1, 0), &mut output).expect("valid");
        let data = frame(frame::DATA, 0, 1, &[0; PAYLOAD_BYTES_MAX]);
        for _ in 0..LARGE_WINDOW / PAYLOAD_BYTES_MAX {
            receive(&mut connection, &data, &mut output).expect("valid");
        }
        let error = receive(&mut connection, &data, &mut output).expect_err("the window is full");
        assert_eq!((error.0, frames(&mut output)), (ErrorCode::FlowControlError, vec![]));
        connection.consume(ONE, LARGE_WINDOW, &mut output);
        assert_eq!(frames(&mut output), [(frame::WINDOW_UPDATE, 0, 1, 4)]);
    }

    #[test]
    fn a_stream_that_was_reset_counts_until_it_is_removed() {
        let (mut connection, mut output) = opened();
        let reset = |stream| frame(frame::RST_STREAM, 0, stream, &[0; 4]);
        let last = u32::try_from(2 * STREAMS_MAX).expect("small") + 1;
        for stream in (1..last).step_by(2) {
            let events = receive(&mut connection, &[head(stream, 0), reset(stream)].concat(), &mut output);
            assert_eq!(events.expect("valid")[1], Event::Reset(StreamId(stream)));
        }
        assert_eq!(receive(&mut connection, &head(last, 1), &mut output), Ok(vec![]));
        assert_eq!(frames(&mut output), [(frame::RST_STREAM, 0, last, 4)]);
        // The response to a stream that was reset is dropped.
        connection.respond(ONE, &[(":status", "200")], true, &mut output);
        assert_eq!(receive(&mut connection, &head(last + 2, 1), &mut output).expect("valid").len(), 1);
        assert_eq!(frames(&mut output), []);
    }

    #[test]
    fn violations_of_the_protocol_end_the_connection() {
        let empty_continuation = frame(frame::CONTINUATION, 0, 1, &[]);
        let endless = [frame(frame::HEADERS, 0, 1, b""), empty_continuation.repeat(4_000)].concat();
        let many_fields = frame(frame::HEADERS, frame::END_HEADERS, 1, &[0x82; 1_000]);
        for (input, code) in [
            (head(2, 0), ErrorCode::ProtocolError),
            (head(0, 0), ErrorCode::ProtocolError),
            (frame(frame::DATA, 0, 1, b""), ErrorCode::ProtocolError),
            (frame(frame::SETTINGS, 0, 0, b"1"), ErrorCode::FrameSizeError),
            (frame(frame::SETTINGS, 0, 1, b""), ErrorCode::ProtocolError),
            (frame(frame::PING, 0, 0, b""), ErrorCode::FrameSizeError),
            (frame(frame::PUSH_PROMISE, 0, 1, b""), ErrorCode::ProtocolError),
            (frame(frame::WINDOW_UPDATE, 0, 0, &[0; 4]), ErrorCode::ProtocolError),
            (frame(frame::WINDOW_UPDATE, 0, 0, &[0x7f, 255, 255, 255]), ErrorCode::FlowControlError),
            (frame(frame::HEADERS, frame::END_HEADERS, 1, b"\xff"), ErrorCode::CompressionError),
            (frame(frame::HEADERS, frame::PADDED, 1, b"\x02a"), ErrorCode::ProtocolError),
            ([frame(frame::HEADERS, 0, 1, b""), head(3, 0)].concat(), ErrorCode::ProtocolError),
            (empty_continuation, ErrorCode::ProtocolError),
            (many_fields, ErrorCode::EnhanceYourCalm),
            (endless, ErrorCode::EnhanceYourCalm),
            (vec![0xff; 9], ErrorCode::FrameSizeError),
        ] {
            let (mut connection, mut output) = opened();
            let result = connection.receive(&input, &mut output, &mut Vec::new());
            assert_eq!(
                result.map_err(|invalid| invalid.0),
                Err(code),
                "{:x?}",
                &input[..input.len().min(20)]
            );
        }
        let mut connection = Http2::new(&mut Vec::new());
        assert!(connection.receive(b"PRI * HTTP/1", &mut Vec::new(), &mut Vec::new()).is_err());
    }

    #[test]
    fn after_the_announced_end_only_open_streams_continue() {
        let (mut connection, mut output) = opened();
        receive(&mut connection, &head(1, 1), &mut output).expect("valid");
        connection.end_connection(&mut output);
        assert_eq!(output.split_off(HEAD_BYTES), [0, 0, 0, 1, 0, 0, 0, 0]);
        output.clear();
        let late = [head(3, 0), frame(frame::DATA, frame::END_STREAM, 3, b"abc")].concat();
        assert_eq!(receive(&mut connection, &late, &mut output), Ok(vec![]));
        connection.respond(ONE, &[(":status", "200")], true, &mut output);
        assert_eq!(frames(&mut output), [(1, 5, 1, 1)]);
    }
}
