//! The frames of HTTP/2: a head of nine bytes, and the payload.

/// The length of the head of a frame, in bytes.
pub(super) const HEAD_BYTES: usize = 9;

/// The largest payload that a client may send, in bytes. This is the default of HTTP/2.
pub(super) const PAYLOAD_BYTES_MAX: usize = 16 << 10;

// The types of frames.
pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const PRIORITY: u8 = 2;
pub(super) const RST_STREAM: u8 = 3;
pub(super) const SETTINGS: u8 = 4;
pub(super) const PUSH_PROMISE: u8 = 5;
pub(super) const PING: u8 = 6;
pub(super) const GOAWAY: u8 = 7;
pub(super) const WINDOW_UPDATE: u8 = 8;
pub(super) const CONTINUATION: u8 = 9;

// Flags.
/// For SETTINGS and PING.
pub(super) const ACK: u8 = 1;
/// For DATA and HEADERS.
pub(super) const END_STREAM: u8 = 1;
pub(super) const END_HEADERS: u8 = 4;
pub(super) const PADDED: u8 = 8;
pub(super) const PRIORITIZED: u8 = 0x20;

// Settings.
pub(super) const HEADER_TABLE_SIZE: u16 = 1;
pub(super) const MAX_CONCURRENT_STREAMS: u16 = 3;
pub(super) const INITIAL_WINDOW_SIZE: u16 = 4;
pub(super) const MAX_HEADER_LIST_SIZE: u16 = 6;

/// Why a stream or a connection ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the names are those of the specification")]
pub enum ErrorCode {
    NoError = 0,
    ProtocolError = 1,
    FlowControlError = 3,
    StreamClosed = 5,
    FrameSizeError = 6,
    RefusedStream = 7,
    CompressionError = 9,
    EnhanceYourCalm = 11,
}

/// A frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Frame<'a> {
    pub(super) kind: u8,
    pub(super) flags: u8,
    /// 0 if the frame is about the connection.
    pub(super) stream: u32,
    pub(super) payload: &'a [u8],
}

impl Frame<'_> {
    /// Whether it has this flag.
    pub(super) fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    /// The number in a payload of four bytes, without its reserved first bit.
    pub(super) fn number(&self) -> Result<u32, ErrorCode> {
        let bytes = self.payload.try_into().map_err(|_| ErrorCode::FrameSizeError)?;
        Ok(u32::from_be_bytes(bytes) & 0x7fff_ffff)
    }

    /// The payload without padding and priority.
    pub(super) fn content(&self) -> Result<&[u8], ErrorCode> {
        let (mut content, mut padding) = (self.payload, 0);
        if self.has(PADDED) {
            padding = usize::from(*content.split_off_first().ok_or(ErrorCode::FrameSizeError)?);
        }
        if self.kind == HEADERS && self.has(PRIORITIZED) {
            content.split_off(..5).ok_or(ErrorCode::FrameSizeError)?;
        }
        let length = content.len().checked_sub(padding).ok_or(ErrorCode::ProtocolError)?;
        Ok(&content[..length])
    }
}

/// Parses the frame at the start of `input`. `None` if it is not complete.
pub(super) fn parse(input: &[u8]) -> Result<Option<Frame<'_>>, ErrorCode> {
    let Some((head, rest)) = input.split_at_checked(HEAD_BYTES) else { return Ok(None) };
    let length = usize::from(head[0]) << 16 | usize::from(head[1]) << 8 | usize::from(head[2]);
    if length > PAYLOAD_BYTES_MAX {
        return Err(ErrorCode::FrameSizeError);
    }
    let stream = u32::from_be_bytes([head[5] & 0x7f, head[6], head[7], head[8]]);
    Ok(rest.get(..length).map(|payload| Frame { kind: head[3], flags: head[4], stream, payload }))
}

/// Appends a frame to `output`.
pub(super) fn write(kind: u8, flags: u8, stream: u32, payload: &[u8], output: &mut Vec<u8>) {
    let length = u32::try_from(payload.len()).expect("a payload is short");
    output.reserve(HEAD_BYTES + payload.len());
    output.extend_from_slice(&length.to_be_bytes()[1..]);
    output.extend_from_slice(&[kind, flags]);
    output.extend_from_slice(&stream.to_be_bytes());
    output.extend_from_slice(payload);
}
