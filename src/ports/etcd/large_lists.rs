//! Large lists: responses to Range requests that are written while the client reads them.
//!
//! kube-apiserver reads up to 10,000 objects with one request, and each can have a megabyte. Such a response
//! is never in memory as a whole, and is not sent between nodes. The leader only checks the permission, and
//! returns its revision. When this node has applied that revision, it answers from its own store, in three
//! phases that can each take many turns:
//!
//! 1. It selects the keys, when [`ListQueue`] admits it. Later changes do not affect them; see [`Selection`].
//! 2. It adds up their sizes, because a response begins with its length.
//! 3. It writes them, a part whenever the client has read the previous one.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorate_base::limits::ETCD_LIST_BYTES_MAX;
use quorate_base::time::{Instant, Span};
use quorate_commands::etcd::{EtcdError, RangeRequest, Selection};
use quorate_store::Keyspace;
use quorate_store::etcd::{EtcdKeys, KeyValue, KeyVersion};
use quorate_wire::protobuf;
use serde_json::Value as Json;

use super::calls::Reply;
use super::failure::{Failure, UNAVAILABLE};
use super::list_queue::{ListQueue, Ticket};
use super::message::{Encoding, Object};
use super::responses;

/// A list is large if its response has more bytes. Any key that an etcd client can put has fewer.
pub(super) const LARGE_BYTES: usize = 2 << 20;

/// The unsent output of all large lists together, in bytes. Each gets the same share, within the next two
/// limits. So this also limits the work of a turn.
const OUTPUT_BYTES: usize = 8 << 20;
const SHARE_BYTES_MIN: usize = 2 << 10;
const SHARE_BYTES_MAX: usize = 256 << 10;

/// Visiting a key takes about as long as writing this many bytes.
const BYTES_PER_VISIT: usize = 256;

/// How many keys are visited in one step of a selection. Only one list selects at a time.
const SELECTION_KEYS: usize = 4_096;

/// How long a list waits until this node has applied the revision of the leader.
const CATCH_UP_MAX: Span = Span::milliseconds(5_000);

/// A large list in progress.
#[derive(Debug)]
pub(super) struct LargeList {
    request: RangeRequest,
    /// The revision that this node has to apply first, and the latest time for that. `None`: it has.
    awaited: Option<(u64, Instant)>,
    /// `None` until the list is admitted.
    response: Option<Response>,
    ticket: Ticket,
}

/// A response in progress.
#[derive(Debug)]
struct Response {
    selection: Selection,
    header: Object,
    phase: Phase,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Selecting,
    /// The number of keys that were measured, and their size in bytes.
    Measuring(usize, usize),
    /// The number of keys that were written, and how many bytes of the next one's value.
    Writing(usize, usize),
}

impl LargeList {
    /// A list that begins when this node has applied `revision`. `now` is on the clock for timeouts.
    pub(super) fn new(now: Instant, request: RangeRequest, revision: u64, queue: &ListQueue) -> LargeList {
        LargeList {
            request,
            awaited: Some((revision, now + CATCH_UP_MAX)),
            response: None,
            ticket: queue.ticket(),
        }
    }

    /// The size of its data, in bytes.
    pub(super) fn size(&self) -> usize {
        self.request.range.size() + self.response.as_ref().map_or(0, |response| response.selection.size())
    }

    /// When the list fails, if it still waits for this node to catch up.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.awaited.map(|(_, time)| time)
    }

    /// Whether keys must be visited before the client gets something.
    pub(super) fn is_visiting(&self) -> bool {
        let is_measuring = |response: &Response| matches!(response.phase, Phase::Measuring(..));
        self.ticket.is_admitted() || self.response.as_ref().is_some_and(is_measuring)
    }

    /// Does the next step. Must be called in every turn in which the keys change. `header` returns the header
    /// for a revision.
    pub(super) fn advance(
        &mut self,
        (space, etcd): (&Keyspace, &EtcdKeys),
        header: impl FnOnce(u64) -> Object,
        reply: &mut Reply<'_>,
    ) -> Result<(), Failure> {
        self.awaited.take_if(|(revision, _)| *revision <= etcd.revision());
        let response = match &mut self.response {
            Some(response) => response,
            None if self.awaited.is_some() => return Ok(()),
            None if !self.ticket.is_admitted() => {
                self.ticket.wait();
                return Ok(());
            }
            None => {
                let selection = Selection::new(etcd, self.request.clone())?;
                let header = header(etcd.revision());
                self.response.insert(Response { selection, header, phase: Phase::Selecting })
            }
        };
        if !response.selection.follow(etcd) {
            return Err(Failure::new(
                UNAVAILABLE,
                "etcdserver: too many keys have changed during the request",
            ));
        }
        let share = (OUTPUT_BYTES / self.ticket.lists()).clamp(SHARE_BYTES_MIN, SHARE_BYTES_MAX);
        match response.phase {
            Phase::Selecting => {
                if response.selection.advance(space, SELECTION_KEYS)? {
                    self.ticket.leave();
                    response.phase = Phase::Measuring(0, 0);
                }
            }
            Phase::Measuring(count, bytes) => {
                response.measure(space, (count, bytes), share / BYTES_PER_VISIT, reply)?;
            }
            Phase::Writing(count, offset) => {
                // Short parts would need many system calls.
                if reply.unsent() < share / 2 {
                    response.write(space, (count, offset), share - reply.unsent(), reply);
                }
            }
        }
        self.ticket.hold(response.selection.size());
        Ok(())
    }
}

impl Response {
    /// Adds the sizes of up to `keys_max` further keys to `bytes`. After the last one, begins the response.
    fn measure(
        &mut self,
        space: &Keyspace,
        (count, mut bytes): (usize, usize),
        keys_max: usize,
        reply: &mut Reply<'_>,
    ) -> Result<(), Failure> {
        let form = reply.form();
        for place in count..count + keys_max {
            let Some((key, version, value)) = self.selection.get(space, place) else {
                if place == 0 {
                    reply.answer(Ok(self.fields(form)));
                    return Ok(());
                }
                let start = self.start(form);
                reply.begin_body(start.len() + bytes + end(form).len());
                reply.write_body(&start);
                self.phase = Phase::Writing(0, 0);
                return Ok(());
            };
            let value_bytes = if form == Encoding::Json { value.len().div_ceil(3) * 4 } else { value.len() };
            bytes += before_value(form, place, key, version, value.len()).len();
            bytes += value_bytes + after_value(form, value).len();
            if bytes > ETCD_LIST_BYTES_MAX {
                return Err(EtcdError::ResponseTooLarge.into());
            }
        }
        self.phase = Phase::Measuring(count + keys_max, bytes);
        Ok(())
    }

    /// Writes about `room` further bytes. After the last key, ends the response.
    fn write(&mut self, space: &Keyspace, next: (usize, usize), room: usize, reply: &mut Reply<'_>) {
        let (form, (mut place, mut offset), mut part) = (reply.form(), next, Vec::with_capacity(room));
        while part.len() < room {
            let Some((key, version, value)) = self.selection.get(space, place) else {
                part.extend_from_slice(end(form));
                reply.write_body(&part);
                return reply.end_body();
            };
            // Base64 encodes three bytes at a time, so only the last piece of a value can have another
            // length.
            let piece = &value[offset..value.len().min(offset + (room - part.len()).next_multiple_of(3))];
            if offset == 0 {
                part.extend(before_value(form, place, key, version, value.len()));
            }
            match form {
                Encoding::Json => part.extend_from_slice(BASE64_STANDARD.encode(piece).as_bytes()),
                Encoding::Protobuf => part.extend_from_slice(piece),
            }
            offset += piece.len();
            if offset == value.len() {
                part.extend_from_slice(after_value(form, value));
                (place, offset) = (place + 1, 0);
            }
        }
        reply.write_body(&part);
        self.phase = Phase::Writing(place, offset);
    }

    /// The response without its keys.
    fn fields(&self, form: Encoding) -> Object {
        form.object()
            .message(("header", 1), self.header.clone())
            .flag(("more", 3), self.selection.has_more())
            .number(("count", 4), self.selection.count())
    }

    /// The part of the response before its keys.
    fn start(&self, form: Encoding) -> Vec<u8> {
        match self.fields(form) {
            Object::Protobuf(bytes) => bytes,
            fields @ Object::Json(_) => [&open_json(fields)[..], b",\"kvs\":["].concat(),
        }
    }
}

/// The part of a response after its keys.
fn end(form: Encoding) -> &'static [u8] {
    if form == Encoding::Json { b"]}" } else { b"" }
}

/// Encodes the key at this place in a response, up to the first byte of its value.
fn before_value(
    form: Encoding,
    place: usize,
    key: &[u8],
    version: KeyVersion,
    value_bytes: usize,
) -> Vec<u8> {
    let fields =
        responses::key_value(form, &KeyValue { key: key.into(), value: Default::default(), version });
    let Object::Protobuf(mut fields) = fields else {
        let separator = if place == 0 { "" } else { "," };
        let name = if value_bytes == 0 { "" } else { ",\"value\":\"" };
        return [separator.as_bytes(), &open_json(fields), name.as_bytes()].concat();
    };
    if value_bytes > 0 {
        protobuf::write_bytes_head(5, value_bytes, &mut fields);
    }
    let mut bytes = Vec::new();
    protobuf::write_bytes_head(2, fields.len() + value_bytes, &mut bytes);
    bytes.extend(fields);
    bytes
}

/// What follows the value of a key.
fn after_value(form: Encoding, value: &[u8]) -> &'static [u8] {
    match form {
        Encoding::Protobuf => b"",
        Encoding::Json if value.is_empty() => b"}",
        Encoding::Json => b"\"}",
    }
}

/// Encodes a message in JSON without its closing brace, so that further fields can follow.
fn open_json(message: Object) -> Vec<u8> {
    let mut bytes = Json::from(message).to_string().into_bytes();
    bytes.pop();
    bytes
}
