//! The messages of a watch stream that its connection has no room for yet.
//!
//! A large change can concern many clients. If each connection got its own copy, they would exceed the limit
//! for all buffers. So equal events are in memory once, and each stream writes them in parts while its client
//! reads.

use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;

use serde_json::Value as Json;

use super::message::Object;

/// Events with more bytes are shared.
const OWN_BYTES_MAX: usize = 1 << 10;

/// A message of a watch stream.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Message {
    /// All fields except for the events. There is at least one.
    pub(super) fields: Object,
    /// A message that has only the events.
    pub(super) events: Option<Object>,
}

impl From<Object> for Message {
    fn from(fields: Object) -> Message {
        Message { fields, events: None }
    }
}

impl Message {
    /// Encodes what precedes the events, and the rest.
    pub(super) fn encode(self) -> (Vec<u8>, Vec<u8>) {
        match (self.fields, self.events) {
            (Object::Protobuf(fields), Some(Object::Protobuf(events))) => (fields, events),
            (Object::Protobuf(fields), _) => (fields, Vec::new()),
            (fields, events) => {
                // The gateway of etcd writes each message as a line with the field `result`.
                let mut start = format!("{{\"result\":{}", Json::from(fields));
                let Some(events) = events else { return (start.into_bytes(), b"}\n".into()) };
                start.pop();
                let mut rest = format!("{}}}\n", Json::from(events)).into_bytes();
                rest[0] = b',';
                (start.into_bytes(), rest)
            }
        }
    }
}

/// The events in the outboxes of all connections. Clones refer to the same ones.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedEvents(Rc<RefCell<Events>>);

#[derive(Debug, Default)]
struct Events {
    all: BTreeSet<Rc<Vec<u8>>>,
    /// Their size, in bytes.
    bytes: usize,
}

impl SharedEvents {
    /// The size of all events, in bytes.
    pub(super) fn size(&self) -> usize {
        self.0.borrow().bytes
    }

    fn share(&self, bytes: Vec<u8>) -> Rc<Vec<u8>> {
        let mut events = self.0.borrow_mut();
        events.all.get(&bytes).cloned().unwrap_or_else(|| {
            let new = Rc::new(bytes);
            events.bytes += new.len();
            events.all.insert(Rc::clone(&new));
            new
        })
    }

    /// An outbox no longer needs these events.
    fn release(&self, bytes: &Rc<Vec<u8>>) {
        // The other reference is that of the set.
        if Rc::strong_count(bytes) == 2 {
            let mut events = self.0.borrow_mut();
            events.bytes -= bytes.len();
            events.all.remove(bytes);
        }
    }
}

/// The unwritten output of a stream.
#[derive(Debug)]
pub(super) struct Outbox {
    events: SharedEvents,
    parts: VecDeque<Part>,
    /// How much of the first part was written, in bytes.
    written: usize,
    /// The size of the parts that are not shared, in bytes.
    own_bytes: usize,
}

#[derive(Debug)]
enum Part {
    Own(Vec<u8>),
    Shared(Rc<Vec<u8>>),
}

impl Outbox {
    pub(super) fn new(events: SharedEvents) -> Outbox {
        Outbox { events, parts: VecDeque::new(), written: 0, own_bytes: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// The memory that it needs in addition to the shared events, in bytes.
    pub(super) fn size(&self) -> usize {
        self.own_bytes + self.parts.len() * size_of::<Part>()
    }

    /// The size of the shared events that it holds, in bytes.
    pub(super) fn shared_bytes(&self) -> usize {
        self.parts.iter().map(|part| if let Part::Shared(bytes) = part { bytes.len() } else { 0 }).sum()
    }

    /// Appends output.
    pub(super) fn push(&mut self, bytes: Vec<u8>) {
        if bytes.len() > OWN_BYTES_MAX {
            self.parts.push_back(Part::Shared(self.events.share(bytes)));
        } else if !bytes.is_empty() {
            self.own_bytes += bytes.len();
            self.parts.push_back(Part::Own(bytes));
        }
    }

    /// Passes up to `room` bytes to `write`, and removes them.
    pub(super) fn write(&mut self, mut room: usize, mut write: impl FnMut(&[u8])) {
        while room > 0
            && let Some(part) = self.parts.front()
        {
            let bytes = match part {
                Part::Own(bytes) => bytes,
                Part::Shared(bytes) => &**bytes,
            };
            let count = room.min(bytes.len() - self.written);
            write(&bytes[self.written..self.written + count]);
            (room, self.written) = (room - count, self.written + count);
            if self.written == bytes.len() {
                self.remove_first();
            }
        }
        if self.parts.is_empty() {
            self.parts.shrink_to(4);
        }
    }

    fn remove_first(&mut self) {
        self.written = 0;
        match self.parts.pop_front() {
            Some(Part::Own(bytes)) => self.own_bytes -= bytes.len(),
            Some(Part::Shared(bytes)) => self.events.release(&bytes),
            None => {}
        }
    }
}

impl Drop for Outbox {
    fn drop(&mut self) {
        while !self.is_empty() {
            self.remove_first();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_events_are_in_memory_once_until_the_last_stream_has_written_them() {
        let (events, large) = (SharedEvents::default(), vec![7; 5_000]);
        let [mut fast, mut slow] = [(); 2].map(|()| Outbox::new(events.clone()));
        for (outbox, head) in [(&mut fast, 1), (&mut slow, 2)] {
            outbox.push(vec![head]);
            outbox.push(large.clone());
        }
        let mut output = Vec::new();
        for written in [3_000, 5_001] {
            fast.write(3_000, |bytes| output.extend_from_slice(bytes));
            assert_eq!((output.len(), events.size()), (written, 5_000));
        }
        assert!(output == [&[1], &large[..]].concat() && fast.is_empty() && fast.size() == 0);
        drop(slow);
        assert_eq!(events.size(), 0);
    }
}
