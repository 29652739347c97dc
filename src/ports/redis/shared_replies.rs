//! Large replies, which are in memory once however many clients wait for them.
//!
//! A large reply is not copied into the output buffer of its connection. The socket takes its parts directly
//! from a table, in which equal replies are one entry. So it does not matter which command has returned the
//! reply, or whether the leader has sent it.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use quorate_store::Bytes;

/// Replies from this size on are shared, in bytes. Smaller ones are not worth a system call of their own.
pub(super) const SHARED_BYTES_MIN: usize = 256 << 10;

/// The size from which the reply to a blocking command is shared, in bytes. One entry of a stream can wake
/// thousands of readers.
pub(super) const EQUAL_BYTES_MIN: usize = 1 << 10;

/// An encoded reply, or the content of a bulk string. Longer ones are greater, so most comparisons need not
/// look at the bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
struct SharedReply(Rc<Bytes>);

impl Ord for SharedReply {
    fn cmp(&self, other: &SharedReply) -> Ordering {
        if Rc::ptr_eq(&self.0, &other.0) {
            return Ordering::Equal;
        }
        self.0.len().cmp(&other.0.len()).then_with(|| self.0.cmp(&other.0))
    }
}

impl PartialOrd for SharedReply {
    fn partial_cmp(&self, other: &SharedReply) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The large replies of a node. Clones refer to the same table.
#[derive(Clone, Debug, Default)]
pub(super) struct SharedReplies(Rc<RefCell<Table>>);

#[derive(Debug, Default)]
struct Table {
    replies: BTreeMap<SharedReply, Readers>,
    /// The size of all replies, in bytes.
    bytes: usize,
    /// The size of those for which a parked connection waits, in bytes.
    parked_bytes: usize,
}

/// How often a reply is in the queues of all connections, and in those of the parked ones.
#[derive(Debug, Default)]
struct Readers {
    all: usize,
    parked: usize,
}

impl SharedReplies {
    /// The size of all replies, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.0.borrow().bytes
    }

    /// The size of the replies for which parked connections wait, and that of the largest one, in bytes.
    pub(super) fn parked_bytes(&self) -> (usize, usize) {
        let table = self.0.borrow();
        let largest = table.replies.iter().rev().find(|(_, readers)| readers.parked > 0);
        (table.parked_bytes, largest.map_or(0, |(reply, _)| reply.0.len()))
    }
}

impl Table {
    /// Adds a reader that is not parked.
    fn add(&mut self, bytes: Bytes) -> SharedReply {
        let entry = self.replies.entry(SharedReply(Rc::new(bytes)));
        let reply = entry.key().clone();
        let readers = entry.or_default();
        readers.all += 1;
        self.bytes += if readers.all == 1 { reply.0.len() } else { 0 };
        reply
    }

    /// One reader of a reply was parked, or is no longer parked.
    fn set_parked(&mut self, reply: &SharedReply, is_parked: bool) {
        let readers = self.replies.get_mut(reply).expect("it has a reader");
        let counted = |readers: &Readers| if readers.parked > 0 { reply.0.len() } else { 0 };
        self.parked_bytes -= counted(readers);
        readers.parked = if is_parked { readers.parked + 1 } else { readers.parked - 1 };
        self.parked_bytes += counted(readers);
    }

    /// Removes a reader that is not parked.
    fn remove(&mut self, reply: &SharedReply) {
        let readers = self.replies.get_mut(reply).expect("it has a reader");
        readers.all -= 1;
        if readers.all == 0 {
            self.bytes -= reply.0.len();
            self.replies.remove(reply);
        }
    }
}

/// The output of a connection up to the end of its last large reply.
#[derive(Debug)]
pub(super) struct ReplyQueue {
    table: SharedReplies,
    parts: VecDeque<Part>,
    /// How many bytes of the first part were sent.
    sent: usize,
    /// The size of the parts that are not shared, and that of the others, in bytes.
    own_bytes: usize,
    shared_bytes: usize,
    is_parked: bool,
}

#[derive(Debug)]
enum Part {
    Own(Vec<u8>),
    Shared(SharedReply),
}

impl ReplyQueue {
    pub(super) fn new(table: &SharedReplies) -> ReplyQueue {
        let table = table.clone();
        let parts = VecDeque::with_capacity(1);
        ReplyQueue { table, parts, sent: 0, own_bytes: 0, shared_bytes: 0, is_parked: false }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// The memory that it needs in addition to the shared replies, in bytes.
    pub(super) fn own_bytes(&self) -> usize {
        self.own_bytes
    }

    /// The size of the shared replies that it keeps in memory, in bytes.
    pub(super) fn shared_bytes(&self) -> usize {
        self.shared_bytes
    }

    /// The number of bytes that were not sent.
    pub(super) fn unsent_bytes(&self) -> usize {
        self.own_bytes + self.shared_bytes - self.sent
    }

    /// Appends other output, and a large reply after it.
    pub(super) fn push(&mut self, before: &[u8], reply: Bytes) {
        if !before.is_empty() {
            self.own_bytes += before.len();
            self.parts.push_back(Part::Own(before.to_vec()));
        }
        let mut table = self.table.0.borrow_mut();
        let reply = table.add(reply);
        if self.is_parked {
            table.set_parked(&reply, true);
        }
        self.shared_bytes += reply.0.len();
        self.parts.push_back(Part::Shared(reply));
    }

    /// The rest of the first part.
    pub(super) fn next(&self) -> &[u8] {
        match self.parts.front() {
            Some(Part::Own(bytes)) => &bytes[self.sent..],
            Some(Part::Shared(reply)) => &reply.0[self.sent..],
            None => &[],
        }
    }

    /// The first `count` bytes of [`ReplyQueue::next`] were sent.
    pub(super) fn mark_sent(&mut self, count: usize) {
        self.sent += count;
        if self.next().is_empty() {
            self.remove_first();
        }
    }

    fn remove_first(&mut self) {
        self.sent = 0;
        match self.parts.pop_front() {
            Some(Part::Own(bytes)) => self.own_bytes -= bytes.len(),
            Some(Part::Shared(reply)) => {
                let mut table = self.table.0.borrow_mut();
                if self.is_parked {
                    table.set_parked(&reply, false);
                }
                table.remove(&reply);
                self.shared_bytes -= reply.0.len();
            }
            None => {}
        }
    }

    fn shared(&self) -> impl Iterator<Item = &SharedReply> {
        self.parts.iter().filter_map(|part| if let Part::Shared(reply) = part { Some(reply) } else { None })
    }

    /// About how much of [`ReplyQueue::shared_bytes`] belongs to others, if each reply is divided among its
    /// readers.
    pub(super) fn bytes_of_others(&self) -> usize {
        let table = self.table.0.borrow();
        self.shared().map(|reply| reply.0.len() - reply.0.len() / table.replies[reply].all).sum()
    }

    /// Records whether the connection is parked.
    pub(super) fn set_parked(&mut self, is_parked: bool) {
        if std::mem::replace(&mut self.is_parked, is_parked) != is_parked {
            self.shared().for_each(|reply| self.table.0.borrow_mut().set_parked(reply, is_parked));
        }
    }
}

impl Drop for ReplyQueue {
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
    fn equal_replies_count_once_until_the_last_reader_has_them() {
        let table = SharedReplies::default();
        let [mut one, mut other] = [(); 2].map(|()| ReplyQueue::new(&table));
        one.push(b"$5\r\n", "equal".into());
        other.push(b"", "equal".into());
        other.push(b"\r\n", "another".into());
        one.set_parked(true);
        assert_eq!((table.bytes(), table.parked_bytes()), (12, (5, 5)));
        let mut sent = Vec::new();
        while let Some(&byte) = one.next().first() {
            sent.push(byte);
            one.mark_sent(1);
        }
        assert_eq!((&sent[..], table.bytes(), table.parked_bytes()), (&b"$5\r\nequal"[..], 12, (0, 0)));
        other.set_parked(true);
        drop(other);
        assert_eq!((table.bytes(), table.parked_bytes()), (0, (0, 0)));
    }
}
