//! Parses requests of the Redis protocol: arrays of bulk strings, and inline commands.
//!
//! The parser does not own the input. It gets the unused bytes of a connection's buffer, and returns how many
//! of them can be dropped and a view of the arguments in the buffer. While a request is incomplete, the
//! parser remembers its progress. The next call must pass the same bytes and what has arrived since. Nothing
//! is parsed twice, so a request that arrives in many pieces costs little more than one that arrives in one
//! piece.
//!
//! A length is checked as soon as its header has arrived, before the payload, and memory is only allocated
//! for arguments that have arrived. The position of an argument needs 8 bytes, in a list that may be half
//! empty, so at most 16. Even an empty argument has 6 bytes in the buffer. So the memory of a connection is
//! limited to four times [`Bounds::request_bytes_max`], even if all arguments are empty. The result does not
//! depend on how the input is divided into pieces.
//!
//! The parser accepts the same unusual input as Redis: any byte after a carriage return counts as the line
//! feed, and any two bytes as the end of a bulk string. Negative and zero counts and empty lines are ignored.
//! A tab, a carriage return or a space ends a word, but each of the six white-space characters of C may
//! follow a closing quote.
//!
//! Differences from Redis:
//!
//! * Redis searches for the end of a line with a C function that stops at a NUL byte, and then waits forever.
//!   Here a NUL byte has no special meaning.
//! * Redis sometimes accepts an inline command of more than 64 KiB, depending on how it arrives. Here only
//!   its length matters.
//! * Redis 7 accepts up to 2^31-1 arguments, Redis 6 up to 2^20. Here the limit is 2^20, or less if so many
//!   empty arguments would exceed the limit for the whole request.
//! * Redis closes the connection if an argument or a request is too large. Here the rest of the request is
//!   read and dropped, [`Step::oversized`] describes the error, and the connection can still be used.

use std::fmt;

use quorate_base::limits::{
    RESP_ARGUMENTS_MAX, RESP_LINE_BYTES_MAX, RESP_REQUEST_BYTES_MAX, RESP_SKIPPED_ARGUMENT_BYTES_MAX,
    RESP_SPANS_KEPT_MAX, RESP_UNAUTHENTICATED_ARGUMENTS_MAX, RESP_UNAUTHENTICATED_REQUEST_BYTES_MAX,
    VALUE_BYTES_MAX,
};

use super::number::parse_i64;
use super::reply::ReplyWriter;

/// The size of an empty argument: its header and its end.
const ARGUMENT_BYTES_MIN: usize = "$0\r\n\r\n".len();

/// The end of a header line or a bulk string. Only its length matters.
const END_BYTES: usize = "\r\n".len();

/// The limits for a request. They can change between calls, because authenticated clients may send more.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bounds {
    /// Maximum length of an argument in bytes.
    pub bulk_bytes_max: usize,
    /// Maximum length of a request with its headers in bytes, at most [`RESP_REQUEST_BYTES_MAX`].
    pub request_bytes_max: usize,
    /// Whether the client is authenticated, or need not be. For other clients, the lower limits
    /// `RESP_UNAUTHENTICATED_*` apply.
    pub authenticated: bool,
}

impl Default for Bounds {
    fn default() -> Bounds {
        let request_bytes_max = RESP_REQUEST_BYTES_MAX;
        Bounds { bulk_bytes_max: VALUE_BYTES_MAX, request_bytes_max, authenticated: true }
    }
}

/// Input that is not a request. The start of the next request is unknown, so the connection must be closed
/// after the error was sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProtocolError {
    /// The number of arguments is invalid or too large.
    InvalidMultibulkLength,
    /// More arguments than any client may send.
    TooManyArguments,
    /// More arguments than an unauthenticated client may send.
    UnauthenticatedMultibulkLength,
    /// The length of an argument is invalid or negative, or so large that even dropping the argument would
    /// take too long.
    InvalidBulkLength,
    /// A longer argument than an unauthenticated client may send.
    UnauthenticatedBulkLength,
    /// An argument begins with this byte instead of a dollar sign.
    ExpectedDollar(u8),
    /// The line with the number of arguments is too long.
    TooBigMultibulkCount,
    /// The line with the length of an argument is too long.
    TooBigBulkCount,
    /// An inline command is too long.
    TooBigInline,
    /// A quote in an inline command is not closed, or is followed by something other than white space.
    UnbalancedQuotes,
}

impl fmt::Display for ProtocolError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            ProtocolError::InvalidMultibulkLength => "invalid multibulk length",
            ProtocolError::TooManyArguments => {
                return write!(
                    formatter,
                    "invalid multibulk length: the limit is {RESP_ARGUMENTS_MAX} arguments"
                );
            }
            ProtocolError::UnauthenticatedMultibulkLength => "unauthenticated multibulk length",
            ProtocolError::InvalidBulkLength => "invalid bulk length",
            ProtocolError::UnauthenticatedBulkLength => "unauthenticated bulk length",
            ProtocolError::ExpectedDollar(byte) => {
                return write!(formatter, "expected '$', got '{}'", byte.escape_ascii());
            }
            ProtocolError::TooBigMultibulkCount => "too big mbulk count string",
            ProtocolError::TooBigBulkCount => "too big bulk count string",
            ProtocolError::TooBigInline => "too big inline request",
            ProtocolError::UnbalancedQuotes => "unbalanced quotes in request",
        })
    }
}

impl std::error::Error for ProtocolError {}

impl ProtocolError {
    /// The error message for the client. Like Redis, it contains the unexpected byte unchanged.
    pub fn write(&self, writer: &mut ReplyWriter<'_>) {
        match self {
            ProtocolError::ExpectedDollar(byte) => {
                writer.error_of(&[b"ERR Protocol error: expected '$', got '", &[*byte], b"'"]);
            }
            other => writer.error_of(&[b"ERR Protocol error: ", other.to_string().as_bytes()]),
        }
    }
}

/// The position of an argument in the buffer.
#[derive(Clone, Copy, Debug)]
struct Span {
    start: u32,
    length: u32,
}

impl Span {
    fn new(start: usize, length: usize) -> Span {
        let to_u32 = |number| u32::try_from(number).expect("no request reaches 4 GiB");
        Span { start: to_u32(start), length: to_u32(length) }
    }

    /// The argument at this position in `bytes`.
    fn slice(self, bytes: &[u8]) -> &[u8] {
        &bytes[self.start as usize..][..self.length as usize]
    }
}

/// A view of a request in the buffer: the name of the command and its arguments.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    bytes: &'a [u8],
    spans: &'a [Span],
}

impl<'a> Request<'a> {
    /// Number of arguments including the name, as Redis counts them.
    #[expect(clippy::len_without_is_empty, reason = "a request is never empty")]
    pub fn len(&self) -> usize {
        self.spans.len()
    }

    /// The name of the command.
    pub fn name(&self) -> &'a [u8] {
        self.spans[0].slice(self.bytes)
    }

    /// The argument at `index`; the name is at 0.
    pub fn get(&self, index: usize) -> Option<&'a [u8]> {
        self.spans.get(index).map(|span| span.slice(self.bytes))
    }

    /// All arguments, including the name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &'a [u8]> + use<'a> {
        let bytes = self.bytes;
        self.spans.iter().map(move |span| span.slice(bytes))
    }

    /// The request that begins at argument `index`, as in `COMMAND GETKEYS`.
    pub fn nested(&self, index: usize) -> Option<Request<'a>> {
        let spans = self.spans.get(index..).filter(|spans| !spans.is_empty())?;
        Some(Request { bytes: self.bytes, spans })
    }

    /// A copy that does not depend on the buffer.
    pub fn to_owned(&self) -> OwnedRequest {
        let mut bytes = Vec::with_capacity(self.spans.iter().map(|span| span.length as usize).sum());
        let mut spans = Vec::with_capacity(self.spans.len());
        for argument in self.iter() {
            spans.push(Span::new(bytes.len(), argument.len()));
            bytes.extend_from_slice(argument);
        }
        OwnedRequest { bytes, spans }
    }
}

impl fmt::Debug for Request<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut list = formatter.debug_list();
        for argument in self.iter() {
            list.entry(&format_args!("{}", argument.escape_ascii()));
        }
        list.finish()
    }
}

/// A request that owns its arguments.
#[derive(Clone)]
pub struct OwnedRequest {
    bytes: Vec<u8>,
    spans: Vec<Span>,
}

impl OwnedRequest {
    /// A request with a name and arguments. `None` if there is no name.
    pub fn new<T: AsRef<[u8]>>(words: &[T]) -> Option<OwnedRequest> {
        let (mut bytes, mut spans) = (Vec::new(), Vec::with_capacity(words.len()));
        for word in words.iter().map(AsRef::as_ref) {
            spans.push(Span::new(bytes.len(), word.len()));
            bytes.extend_from_slice(word);
        }
        (!spans.is_empty()).then_some(OwnedRequest { bytes, spans })
    }

    /// A view of the request.
    pub fn view(&self) -> Request<'_> {
        Request { bytes: &self.bytes, spans: &self.spans }
    }
}

impl PartialEq for OwnedRequest {
    fn eq(&self, other: &OwnedRequest) -> bool {
        self.view().iter().eq(other.view().iter())
    }
}

impl Eq for OwnedRequest {}

impl fmt::Debug for OwnedRequest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.view().fmt(formatter)
    }
}

/// The result of a call of the parser.
#[derive(Debug)]
pub struct Step<'a> {
    /// Number of bytes that can be dropped from the front of the buffer. The view in `request` may still use
    /// them.
    pub used: usize,
    /// The first request, or `None` if it is incomplete.
    pub request: Option<Request<'a>>,
    /// Set instead of `request` if the first request was too large. All of it was dropped.
    pub oversized: Option<Oversized>,
}

/// Why a request was dropped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Oversized {
    /// An argument with this number of bytes exceeds [`Bounds::bulk_bytes_max`].
    Argument(usize),
    /// The request has at least this number of bytes, which exceeds [`Bounds::request_bytes_max`].
    Request(usize),
}

/// An oversized request that has not arrived completely.
#[derive(Debug)]
struct Discarded {
    why: Oversized,
    /// Number of bytes of the current argument that must still be dropped, including its end.
    bytes: usize,
}

/// The parser of a connection.
#[derive(Debug, Default)]
pub struct RequestParser {
    /// Number of bytes of the current request that were parsed; zero until its first line is complete.
    cursor: usize,
    /// The bytes from `cursor` to this position were searched, and contain no end of a line.
    scanned: usize,
    /// Number of arguments that have not arrived.
    missing_arguments: usize,
    /// The length of the next argument, if its header has arrived.
    next_length: Option<usize>,
    /// The arguments that were parsed.
    spans: Vec<Span>,
    /// The words of an inline command without quotes and escapes, one after the other.
    unquoted: Vec<u8>,
    /// Set while the rest of an oversized request is dropped.
    discarded: Option<Discarded>,
    /// The error that ended the input.
    error: Option<ProtocolError>,
}

impl RequestParser {
    /// The parser of a new connection.
    pub fn new() -> RequestParser {
        RequestParser::default()
    }

    /// Parses the first request in `bytes`. These must be the bytes of the last call without the first
    /// [`Step::used`] of them, and everything that has arrived since.
    ///
    /// # Errors
    ///
    /// [`ProtocolError`] if the input is not a request. Every later call returns the same error.
    ///
    /// # Panics
    ///
    /// If the caller has dropped bytes that were not used.
    pub fn parse<'a>(&'a mut self, bytes: &'a [u8], bounds: &Bounds) -> Result<Step<'a>, ProtocolError> {
        if let Some(error) = self.error {
            return Err(error);
        }
        self.free_memory();
        // `scanned` is 0 unless the start of this request was parsed before.
        if self.scanned == 0
            && self.discarded.is_none()
            && let Some(used) = self.short_array(bytes, bounds)
        {
            return Ok(Step { used, request: Some(Request { bytes, spans: &self.spans }), oversized: None });
        }
        let mut used = 0;
        loop {
            let rest = &bytes[used..];
            if self.discarded.is_some() {
                let (dropped, oversized) = self.discard(rest).inspect_err(|error| self.fail(*error))?;
                return Ok(Step { used: used + dropped, request: None, oversized });
            }
            let inline = rest.first().is_some_and(|byte| *byte != b'*');
            let parsed = if inline { self.inline(rest, bounds) } else { self.array(rest, bounds) };
            match parsed {
                // The request is too large. The next iteration begins to drop it.
                Ok(None) if self.discarded.is_some() => {}
                // An unauthenticated client has sent more than the largest request, but none is complete.
                // Only a header line without an end can be the reason: everything else has a lower limit.
                Ok(None)
                    if !bounds.authenticated && rest.len() > 2 * RESP_UNAUTHENTICATED_REQUEST_BYTES_MAX =>
                {
                    self.fail(ProtocolError::TooBigMultibulkCount);
                    return Err(ProtocolError::TooBigMultibulkCount);
                }
                Ok(None) => return Ok(Step { used, request: None, oversized: None }),
                Err(error) => {
                    self.fail(error);
                    return Err(error);
                }
                Ok(Some(length)) => {
                    used += length;
                    (self.cursor, self.scanned) = (0, 0);
                    if !self.spans.is_empty() {
                        let bytes = if inline { &self.unquoted } else { rest };
                        let request = Some(Request { bytes, spans: &self.spans });
                        return Ok(Step { used, request, oversized: None });
                    }
                }
            }
        }
    }

    /// Frees all memory and stores the error for later calls.
    fn fail(&mut self, error: ProtocolError) {
        *self = RequestParser { error: Some(error), ..RequestParser::default() };
    }

    /// Number of bytes of the current argument that have not arrived, so that the caller can read them at
    /// once. 0 if the length of the argument is not known. `available` bytes of the request have arrived.
    pub fn lacking(&self, available: usize) -> usize {
        self.next_length.map_or(0, |length| (self.cursor + length + END_BYTES).saturating_sub(available))
    }

    /// The memory for the positions of the arguments, in bytes.
    pub fn memory(&self) -> usize {
        self.spans.capacity() * size_of::<Span>()
    }

    /// Frees that memory, unless a request was parsed in part.
    pub fn shrink(&mut self) {
        if self.cursor == 0 {
            self.spans = Vec::new();
        }
    }

    /// Before a new request, removes the previous one, and frees its memory if it was large.
    fn free_memory(&mut self) {
        if self.cursor == 0 {
            self.spans.clear();
            self.spans.shrink_to(RESP_SPANS_KEPT_MAX);
            self.unquoted.clear();
            self.unquoted.shrink_to(RESP_SPANS_KEPT_MAX);
        }
    }

    /// A faster way for most requests: a complete array with few and short arguments, from a client that has
    /// authenticated. Returns its length. `None` for everything else, which is then parsed in steps.
    fn short_array(&mut self, bytes: &[u8], bounds: &Bounds) -> Option<usize> {
        let (count, mut rest) = short_header(bytes, b'*').filter(|_| bounds.authenticated)?;
        let is_complete = (0..count).all(|_| {
            let Some((length, argument)) = short_header(rest, b'$') else { return false };
            let Some(after) = argument.get(length + END_BYTES..) else { return false };
            self.spans.push(Span::new(bytes.len() - argument.len(), length));
            rest = after;
            length <= bounds.bulk_bytes_max
        });
        let used = bytes.len() - rest.len();
        if is_complete && count > 0 && used <= bounds.request_bytes_max {
            return Some(used);
        }
        self.spans.clear();
        None
    }

    /// Parses the request at the start of `bytes`, which is an array. Returns its length if it is complete.
    fn array(&mut self, bytes: &[u8], bounds: &Bounds) -> Result<Option<usize>, ProtocolError> {
        if self.cursor == 0 {
            let Some(count) = self.header(bytes, ProtocolError::TooBigMultibulkCount)? else {
                return Ok(None);
            };
            self.missing_arguments = argument_count(count, bounds)?;
        }
        while self.missing_arguments > 0 {
            let length = match self.next_length.take() {
                None => self.bulk_length(bytes, bounds)?,
                known => known,
            };
            let Some(length) = length.filter(|length| self.admit(*length, bounds)) else { return Ok(None) };
            let end = self.cursor + length + END_BYTES;
            if bytes.len() < end {
                self.next_length = Some(length);
                return Ok(None);
            }
            self.spans.push(Span::new(self.cursor, length));
            (self.cursor, self.scanned) = (end, end);
            self.missing_arguments -= 1;
        }
        Ok(Some(self.cursor))
    }

    /// Like [`RequestParser::bulk_header`], with the limit for clients that have not authenticated.
    fn bulk_length(&mut self, bytes: &[u8], bounds: &Bounds) -> Result<Option<usize>, ProtocolError> {
        let Some(length) = self.bulk_header(bytes)? else { return Ok(None) };
        let end = self.cursor + length + END_BYTES;
        if end > RESP_UNAUTHENTICATED_REQUEST_BYTES_MAX && !bounds.authenticated {
            return Err(ProtocolError::UnauthenticatedBulkLength);
        }
        Ok(Some(length))
    }

    /// Whether the next argument is within the limits, which can fall while it arrives. If not,
    /// [`RequestParser::discard`] continues.
    fn admit(&mut self, length: usize, bounds: &Bounds) -> bool {
        let end = self.cursor + length + END_BYTES;
        // The size of the request if all further arguments are empty.
        let request_bytes_min = end + (self.missing_arguments - 1) * ARGUMENT_BYTES_MIN;
        let why = if length > bounds.bulk_bytes_max {
            Oversized::Argument(length)
        } else if request_bytes_min > bounds.request_bytes_max.min(RESP_REQUEST_BYTES_MAX) {
            Oversized::Request(request_bytes_min)
        } else {
            return true;
        };
        self.discarded = Some(Discarded { why, bytes: end });
        self.missing_arguments -= 1;
        // When these bytes are dropped, the next header is at the start of the input.
        (self.cursor, self.scanned) = (0, 0);
        false
    }

    /// Parses the header of the next argument. Returns the length of the argument if the header is complete.
    fn bulk_header(&mut self, bytes: &[u8]) -> Result<Option<usize>, ProtocolError> {
        let start = self.cursor;
        let Some(length) = self.header(bytes, ProtocolError::TooBigBulkCount)? else { return Ok(None) };
        if bytes[start] != b'$' {
            return Err(ProtocolError::ExpectedDollar(bytes[start]));
        }
        let length = length.and_then(|length| usize::try_from(length).ok());
        let length = length.filter(|length| *length <= RESP_SKIPPED_ARGUMENT_BYTES_MAX);
        length.map(Some).ok_or(ProtocolError::InvalidBulkLength)
    }

    /// Drops input of an oversized request. Returns the number of dropped bytes and, at the end of the
    /// request, why it was dropped.
    fn discard(&mut self, bytes: &[u8]) -> Result<(usize, Option<Oversized>), ProtocolError> {
        let mut used = 0;
        while let Some(discarded) = &mut self.discarded {
            let dropped = discarded.bytes.min(bytes.len() - used);
            discarded.bytes -= dropped;
            used += dropped;
            if discarded.bytes > 0 {
                break;
            }
            if self.missing_arguments == 0 {
                return Ok((used, self.discarded.take().map(|discarded| discarded.why)));
            }
            let Some(length) = self.bulk_header(&bytes[used..])? else { break };
            if let Some(discarded) = &mut self.discarded {
                discarded.bytes = self.cursor + length + END_BYTES;
            }
            self.missing_arguments -= 1;
            (self.cursor, self.scanned) = (0, 0);
        }
        Ok((used, None))
    }

    /// Parses the header line at the cursor, such as `$3`, and moves the cursor behind it. Returns `None` if
    /// the line is incomplete, and `Some(None)` if it contains no valid number. `too_long` is the error for a
    /// line without an end.
    fn header(
        &mut self,
        bytes: &[u8],
        too_long: ProtocolError,
    ) -> Result<Option<Option<i64>>, ProtocolError> {
        let start = &bytes[self.cursor..];
        let Some((number, rest)) = start.first().and_then(|kind| short_header(start, *kind)) else {
            return Ok(self.line(bytes, too_long)?.map(|line| parse_i64(line.get(1..)?)));
        };
        self.cursor = bytes.len() - rest.len();
        self.scanned = self.cursor;
        Ok(Some(i64::try_from(number).ok()))
    }

    /// Returns the line at the cursor without its end, if it is complete, and moves the cursor behind it.
    fn line<'a>(
        &mut self,
        bytes: &'a [u8],
        too_long: ProtocolError,
    ) -> Result<Option<&'a [u8]>, ProtocolError> {
        let unseen = &bytes[self.scanned..];
        let length = unseen.iter().position(|byte| *byte == b'\r');
        let end = self.scanned + length.unwrap_or(unseen.len());
        if end - self.cursor > RESP_LINE_BYTES_MAX {
            return Err(too_long);
        }
        // The line is complete when the byte after the carriage return has arrived, too.
        if end + END_BYTES > bytes.len() {
            self.scanned = end;
            return Ok(None);
        }
        let line = &bytes[self.cursor..end];
        (self.cursor, self.scanned) = (end + END_BYTES, end + END_BYTES);
        Ok(Some(line))
    }

    /// Parses the inline command at the start of `bytes`. Returns its length if its line is complete.
    fn inline(&mut self, bytes: &[u8], bounds: &Bounds) -> Result<Option<usize>, ProtocolError> {
        let unseen = &bytes[self.scanned..];
        let length = unseen.iter().position(|byte| *byte == b'\n');
        let end = self.scanned + length.unwrap_or(unseen.len());
        let is_too_long = end > RESP_UNAUTHENTICATED_REQUEST_BYTES_MAX && !bounds.authenticated;
        if is_too_long || end > RESP_LINE_BYTES_MAX {
            return Err(ProtocolError::TooBigInline);
        }
        if length.is_none() {
            self.scanned = end;
            return Ok(None);
        }
        let line = &bytes[..end];
        split_words(line.strip_suffix(b"\r").unwrap_or(line), &mut self.unquoted, &mut self.spans)?;
        Ok(Some(end + 1))
    }
}

/// Parses a header that begins with `kind` and has a number with up to three digits. Returns the number, and
/// the bytes after the header.
fn short_header(bytes: &[u8], kind: u8) -> Option<(usize, &[u8])> {
    let digit = |byte: &u8| usize::from(byte - b'0');
    let (first, bytes) = bytes.split_first()?;
    let header = match bytes {
        [ones @ b'0'..=b'9', b'\r', _, rest @ ..] => (digit(ones), rest),
        [tens @ b'1'..=b'9', ones @ b'0'..=b'9', b'\r', _, rest @ ..] => {
            (10 * digit(tens) + digit(ones), rest)
        }
        [hundreds @ b'1'..=b'9', tens @ b'0'..=b'9', ones @ b'0'..=b'9', b'\r', _, rest @ ..] => {
            (100 * digit(hundreds) + 10 * digit(tens) + digit(ones), rest)
        }
        _ => return None,
    };
    (*first == kind).then_some(header)
}

/// Checks the number of arguments in the header of a request against the limits, and returns it. `count` is
/// `None` if the header has no valid number. Negative numbers count as zero.
fn argument_count(count: Option<i64>, bounds: &Bounds) -> Result<usize, ProtocolError> {
    let count = count.ok_or(ProtocolError::InvalidMultibulkLength)?;
    let count = usize::try_from(count.max(0)).map_err(|_| ProtocolError::InvalidMultibulkLength)?;
    let count_max = bounds.request_bytes_max.min(RESP_REQUEST_BYTES_MAX) / ARGUMENT_BYTES_MIN;
    // Redis accepts these numbers.
    if count > RESP_ARGUMENTS_MAX && i32::try_from(count).is_ok() {
        return Err(ProtocolError::TooManyArguments);
    }
    if count > RESP_ARGUMENTS_MAX.min(count_max) {
        return Err(ProtocolError::InvalidMultibulkLength);
    }
    if count > RESP_UNAUTHENTICATED_ARGUMENTS_MAX && !bounds.authenticated {
        return Err(ProtocolError::UnauthenticatedMultibulkLength);
    }
    Ok(count)
}

/// The words of a line, without quotes and escapes, as in an inline command. `None` if a quote is not closed,
/// or is followed by something other than white space. The command-line tools use this for typed commands and
/// for lines of imported files.
pub fn words_of(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let (mut unquoted, mut spans) = (Vec::new(), Vec::new());
    split_words(line, &mut unquoted, &mut spans).ok()?;
    Some(spans.into_iter().map(|span| span.slice(&unquoted).to_vec()).collect())
}

/// Whether this is one of the six white-space characters of C.
fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}

/// Splits an inline command into words. Appends their contents to `unquoted`, and their positions there to
/// `spans`.
fn split_words(line: &[u8], unquoted: &mut Vec<u8>, spans: &mut Vec<Span>) -> Result<(), ProtocolError> {
    let mut rest = line;
    loop {
        let blanks = rest.iter().take_while(|byte| is_blank(**byte)).count();
        rest = &rest[blanks..];
        if rest.is_empty() {
            return Ok(());
        }
        let start = unquoted.len();
        rest = take_word(rest, unquoted)?;
        spans.push(Span::new(start, unquoted.len() - start));
    }
}

/// Appends the first word of `rest` to `word`, and returns what follows it. A closing quote ends the word.
fn take_word<'a>(mut rest: &'a [u8], word: &mut Vec<u8>) -> Result<&'a [u8], ProtocolError> {
    loop {
        match rest {
            [] | [b' ' | b'\n' | b'\r' | b'\t', ..] => return Ok(rest),
            [b'"', inside @ ..] => return take_double_quoted(inside, word),
            [b'\'', inside @ ..] => return take_single_quoted(inside, word),
            [byte, after @ ..] => {
                word.push(*byte);
                rest = after;
            }
        }
    }
}

/// Like [`take_word`], for the text after an opening double quote, which can contain escapes such as `\n`.
fn take_double_quoted<'a>(mut rest: &'a [u8], word: &mut Vec<u8>) -> Result<&'a [u8], ProtocolError> {
    loop {
        let (byte, after) = match rest {
            [b'"', after @ ..] => return after_quote(after),
            [b'\\', b'x', high, low, after @ ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => {
                (hex_digit(*high) << 4 | hex_digit(*low), after)
            }
            [b'\\', escaped, after @ ..] => (unescaped(*escaped), after),
            [byte, after @ ..] => (*byte, after),
            [] => return Err(ProtocolError::UnbalancedQuotes),
        };
        word.push(byte);
        rest = after;
    }
}

/// Like [`take_word`], for the text after an opening single quote. The only escape is `\'`.
fn take_single_quoted<'a>(mut rest: &'a [u8], word: &mut Vec<u8>) -> Result<&'a [u8], ProtocolError> {
    loop {
        let (byte, after) = match rest {
            [b'\'', after @ ..] => return after_quote(after),
            [b'\\', b'\'', after @ ..] => (b'\'', after),
            [byte, after @ ..] => (*byte, after),
            [] => return Err(ProtocolError::UnbalancedQuotes),
        };
        word.push(byte);
        rest = after;
    }
}

/// Checks that white space or the end of the line follows a closing quote, and returns `rest`.
fn after_quote(rest: &[u8]) -> Result<&[u8], ProtocolError> {
    if rest.first().is_none_or(|byte| is_blank(*byte)) {
        Ok(rest)
    } else {
        Err(ProtocolError::UnbalancedQuotes)
    }
}

/// The byte that a backslash and this byte stand for.
fn unescaped(byte: u8) -> u8 {
    match byte {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 0x08,
        b'a' => 0x07,
        other => other,
    }
}

fn hex_digit(digit: u8) -> u8 {
    match digit {
        b'0'..=b'9' => digit - b'0',
        b'a'..=b'f' => digit - b'a' + 10,
        _ => digit - b'A' + 10,
    }
}

#[cfg(test)]
mod tests {
    use super::super::reply::Protocol;
    use super::*;

    const UNAUTHENTICATED: Bounds =
        Bounds { bulk_bytes_max: 1 << 20, request_bytes_max: RESP_REQUEST_BYTES_MAX, authenticated: false };

    /// The requests in the input, with commas between words and bars between requests, and how the input
    /// ended: with this number of unused bytes, or with an error.
    type Parsed = (String, Result<usize, ProtocolError>);

    /// Parses input that arrives in pieces of this length.
    fn parse_pieces(bytes: &[u8], length: usize, bounds: &Bounds) -> Parsed {
        let (mut parser, mut requests) = (RequestParser::new(), Vec::new());
        let (mut used, mut arrived) = (0, 0);
        loop {
            let step = match parser.parse(&bytes[used..arrived], bounds) {
                Ok(step) => step,
                Err(error) => return (requests.join("|"), Err(error)),
            };
            used += step.used;
            if let Some(oversized) = step.oversized {
                requests.push(format!("{oversized:?}"));
            } else if let Some(request) = step.request {
                let words = request.iter().map(|word| word.escape_ascii().to_string());
                requests.push(words.collect::<Vec<_>>().join(","));
            } else if arrived == bytes.len() {
                return (requests.join("|"), Ok(bytes.len() - used));
            } else {
                arrived = (arrived + length).min(bytes.len());
            }
        }
    }

    /// Parses input, and checks that the result is the same if every byte arrives separately.
    fn parse_with(bytes: &[u8], bounds: &Bounds) -> Parsed {
        let parsed = parse_pieces(bytes, bytes.len().max(1), bounds);
        assert_eq!(parse_pieces(bytes, 1, bounds), parsed, "separate bytes");
        parsed
    }

    fn parse(bytes: impl AsRef<[u8]>) -> Parsed {
        parse_with(bytes.as_ref(), &Bounds::default())
    }

    #[test]
    fn requests_are_parsed_like_in_redis() {
        for (input, requests, unused) in [
            ("*2\r\n$3\r\nGET\r\n$1\r\nk\r\nPING\r\n*1\r\n$0\r\n\r\n*3\r\n$", "GET,k|PING|", 5),
            ("*1\r\n$4\r\na\r\nb\r\n", r"a\r\nb", 0),
            // Empty requests are ignored.
            ("*0\r\n*-1\r\n*-10\r\n\r\n\n   \r\nPING\r\n", "PING", 0),
            ("\r\n\r\n\r\n", "", 0),
            // Any bytes can follow a carriage return and a bulk string.
            ("*1\rX$4\rYPINGzz", "PING", 0),
            ("*1\r\n$4\r\nPING\r", "", 13),
            ("*1048576\r\n", "", 10),
        ] {
            assert_eq!(parse(input), (requests.into(), Ok(unused)), "{input:?}");
        }
    }

    #[test]
    fn words_of_inline_commands_can_be_quoted() {
        for (line, words) in [
            (r#"set "a\x41\n\q" b"#, r"set,aA\nq,b"),
            (r#"a "\xfF\r\t\b\a\\\"" ''"#, r#"a,\xff\r\t\x08\x07\\\","#),
            (r"'a\'b\n'", r"a\'b\\n"),
            (r#""\xZZ\x1""#, "xZZx1"),
            (r#"a"b" c'd'"#, "ab,cd"),
            ("a\tb\rc  d", "a,b,c,d"),
            ("\x0bPING\x0b\x0c", r"PING\x0b\x0c"),
            ("\"a\"\x0bb", "a,b"),
            ("a\0b", r"a\x00b"),
            ("PING\r", "PING"),
        ] {
            assert_eq!(parse(format!("{line}\r\n")), (words.into(), Ok(0)), "{line:?}");
        }
        assert_eq!(parse("PING\n"), ("PING".into(), Ok(0)));
    }

    #[test]
    fn invalid_requests_are_rejected() {
        let quotes =
            ["\"a", "'a", "\"a\"b", "'a'b", "a\"b\"c", "\"\\\"", "'\\'", "\"a\"'b'", "\"", "'", "\"\\"];
        let quotes = quotes.map(|words| (format!("PING {words}\r\n"), ProtocolError::UnbalancedQuotes));
        let counts = ["-0", "00", "01", "+1", "", " 1", "1 ", "x", "2147483648", "9999999999999999999999"];
        let counts = counts.map(|count| (format!("*{count}\r\n"), ProtocolError::InvalidMultibulkLength));
        let lengths = ["-1", "-0", "04", "+4", "", "4 ", "x", "536870913", "9223372036854775808"];
        let lengths =
            lengths.map(|length| (format!("*1\r\n${length}\r\n"), ProtocolError::InvalidBulkLength));
        let starts = [
            ("", ProtocolError::TooBigInline),
            ("*", ProtocolError::TooBigMultibulkCount),
            ("*1\r\n$", ProtocolError::TooBigBulkCount),
        ];
        let long = "1".repeat(RESP_LINE_BYTES_MAX + 1);
        let lines = starts.map(|(start, error)| (format!("{start}{long}"), error));
        let other = [("*1\r\nX4\r\nPING\r\n".to_owned(), ProtocolError::ExpectedDollar(b'X'))];
        for (input, error) in quotes.into_iter().chain(counts).chain(lengths).chain(lines).chain(other) {
            assert_eq!(parse(&input).1, Err(error), "{:?}", &input[..input.len().min(50)]);
        }
    }

    #[test]
    fn error_texts_are_those_of_redis() {
        for (error, text) in [
            (ProtocolError::InvalidMultibulkLength, &b"invalid multibulk length"[..]),
            (ProtocolError::UnauthenticatedMultibulkLength, b"unauthenticated multibulk length"),
            (ProtocolError::InvalidBulkLength, b"invalid bulk length"),
            (ProtocolError::UnauthenticatedBulkLength, b"unauthenticated bulk length"),
            (ProtocolError::ExpectedDollar(b'X'), b"expected '$', got 'X'"),
            (ProtocolError::ExpectedDollar(b'\r'), b"expected '$', got ' '"),
            (ProtocolError::ExpectedDollar(b'\xFF'), b"expected '$', got '\xFF'"),
            (ProtocolError::TooBigMultibulkCount, b"too big mbulk count string"),
            (ProtocolError::TooBigBulkCount, b"too big bulk count string"),
            (ProtocolError::TooBigInline, b"too big inline request"),
            (ProtocolError::UnbalancedQuotes, b"unbalanced quotes in request"),
        ] {
            let mut reply = Vec::new();
            error.write(&mut ReplyWriter::new(&mut reply, Protocol::Resp2));
            assert_eq!(reply, [b"-ERR Protocol error: ", text, b"\r\n"].concat());
        }
    }

    #[test]
    fn an_error_is_permanent() {
        let mut parser = RequestParser::new();
        for input in [&b"\r\n*1\r\nX\r\n"[..], b"PING\r\n"] {
            let error = parser.parse(input, &Bounds::default()).unwrap_err();
            assert_eq!(error, ProtocolError::ExpectedDollar(b'X'));
        }
    }

    #[test]
    fn unauthenticated_clients_have_lower_limits() {
        let parse = |bytes: &str| parse_with(bytes.as_bytes(), &UNAUTHENTICATED).1;
        assert_eq!(parse("*10\r\n"), Ok(5));
        assert_eq!(parse("*11\r\n"), Err(ProtocolError::UnauthenticatedMultibulkLength));
        assert_eq!(parse("*1\r\n$12000\r\n"), Ok(12));
        assert_eq!(parse("*1\r\n$12288\r\n"), Err(ProtocolError::UnauthenticatedBulkLength));
        let two = |first: usize| format!("*2\r\n${first}\r\n{}\r\n$6000\r\n", "x".repeat(first));
        assert!(parse(&two(6_000)).is_ok());
        assert_eq!(parse(&two(7_000)), Err(ProtocolError::UnauthenticatedBulkLength));
        assert_eq!(parse(&"x".repeat(13_000)), Err(ProtocolError::TooBigInline));
        assert_eq!(parse(&format!("*{}", "1".repeat(25_000))), Err(ProtocolError::TooBigMultibulkCount));
    }

    #[test]
    fn an_oversized_request_is_dropped_and_the_next_one_parsed() {
        let bounds = Bounds { bulk_bytes_max: 20, request_bytes_max: 40, authenticated: true };
        for (input, requests) in [
            ("*3\r\n$1\r\na\r\n$12\r\nbbbbbbbbbbbb\r\n$1\r\nc\r\n", "a,bbbbbbbbbbbb,c"),
            ("*3\r\n$1\r\na\r\n$17\r\nbbbbbbbbbbbbbbbbb\r\n$1\r\nc\r\n", "Request(41)"),
            ("*3\r\n$3\r\nSET\r\n$21\r\n*1\r\nbbbbbbbbbbbbbbbbb\r\n$9\r\n123456789\r\n", "Argument(21)"),
        ] {
            let parsed = parse_with(format!("{input}PING\r\n").as_bytes(), &bounds);
            assert_eq!(parsed, (format!("{requests}|PING"), Ok(0)), "{input:?}");
        }
        let invalid = parse_with(b"*2\r\n$21\r\n123456789012345678901\r\nX\r\n", &bounds);
        assert_eq!(invalid.1, Err(ProtocolError::ExpectedDollar(b'X')));
        assert_eq!(parse_with(b"*7\r\n", &bounds).1, Err(ProtocolError::InvalidMultibulkLength));
        assert_eq!(parse_with(b"*1048577\r\n", &bounds).1, Err(ProtocolError::TooManyArguments));
    }

    #[test]
    fn the_largest_requests_are_parsed_in_linear_time() {
        // If parsing started again with every byte, this would take billions of steps.
        let line = "a".repeat(RESP_LINE_BYTES_MAX);
        assert_eq!(parse(format!("{line}\n")), (line, Ok(0)));
        let arguments = format!("*{RESP_ARGUMENTS_MAX}\r\n{}", "$1\r\nx\r\n".repeat(RESP_ARGUMENTS_MAX));
        assert_eq!(parse(arguments).0.len(), 2 * RESP_ARGUMENTS_MAX - 1);
    }

    #[test]
    fn a_request_gives_access_to_its_arguments() {
        let mut parser = RequestParser::new();
        let step = parser.parse(b"COMMAND GETKEYS get k\n", &Bounds::default()).unwrap();
        let request = step.request.unwrap();
        assert_eq!((request.len(), request.name(), request.get(3)), (4, &b"COMMAND"[..], Some(&b"k"[..])));
        assert_eq!(format!("{:?}", request.nested(2).unwrap()), "[get, k]");
        assert!(request.get(4).is_none() && request.nested(4).is_none() && request.nested(9).is_none());
        assert_eq!(OwnedRequest::new(&["COMMAND", "GETKEYS", "get", "k"]), Some(request.to_owned()));
        assert_eq!(OwnedRequest::new::<&str>(&[]), None);
    }

    #[test]
    fn the_memory_for_a_large_request_is_freed_after_it() {
        let held_bytes =
            |parser: &RequestParser| parser.spans.capacity() * size_of::<Span>() + parser.unquoted.capacity();
        let many = format!("*5000\r\n{}", "$1\r\nx\r\n".repeat(5000));
        let quoted = format!("'{}'\n", "x".repeat(60_000));
        let mut parser = RequestParser::new();
        for bytes in [many, quoted] {
            assert!(parser.parse(bytes.as_bytes(), &Bounds::default()).unwrap().request.is_some());
            assert!(held_bytes(&parser) > 32_000);
            assert!(parser.parse(b"", &Bounds::default()).unwrap().request.is_none());
            assert!(held_bytes(&parser) <= 2 * RESP_SPANS_KEPT_MAX * size_of::<Span>());
        }
    }
}
