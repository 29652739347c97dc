//! The order in which large lists select their keys.
//!
//! Selecting can take much time and memory, for example to undo the history or to sort. So only one list
//! selects at a time, and at most one begins in each turn. The others wait in the order of their arrival.
//! They also wait while earlier lists hold much memory, until clients have read those.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use quorate_base::limits::ETCD_BUFFERS_BYTES_MAX;
use quorate_base::time::Instant;

use super::lists::STALL_MAX;

/// Lists wait while the earlier ones hold more bytes, unless the buffers have a lower limit.
const HELD_BYTES_MAX: usize = ETCD_BUFFERS_BYTES_MAX / 4;

/// The large lists in progress.
#[derive(Debug, Default)]
pub(super) struct ListQueue(Rc<RefCell<State>>);

/// What a large list has of the queue. When it is dropped, the list leaves the queue.
#[derive(Debug)]
pub(super) struct Ticket {
    state: Rc<RefCell<State>>,
    number: u64,
    /// The part of `State::held` that belongs to this list.
    held: usize,
}

#[derive(Debug, Default)]
struct State {
    /// The number of the latest ticket.
    latest: u64,
    waiting: BTreeSet<u64>,
    selecting: Option<u64>,
    /// The memory of all lists, in bytes.
    held: usize,
    /// The present limit for the buffers of all connections, in bytes.
    buffers_max: Option<usize>,
    /// Until when lists wait for memory.
    deadline: Option<Instant>,
    /// Whether that time has passed. Then lists no longer wait for the clients that read nothing: if memory
    /// runs out, the connection that holds most is closed.
    is_overdue: bool,
}

impl State {
    fn is_full(&self) -> bool {
        self.held > self.buffers_max.map_or(HELD_BYTES_MAX, |bytes| bytes / 4)
    }
}

impl ListQueue {
    /// Sets the limit for the buffers of all connections, in bytes.
    pub(super) fn set_buffers_max(&self, bytes: usize) {
        self.0.borrow_mut().buffers_max = Some(bytes);
    }

    /// The ticket for a new list, which does not wait yet.
    pub(super) fn ticket(&self) -> Ticket {
        let mut state = self.0.borrow_mut();
        state.latest += 1;
        Ticket { state: Rc::clone(&self.0), number: state.latest, held: 0 }
    }

    /// Lets the next list select its keys, if possible. Returns whether there is one. Must be called once in
    /// each turn.
    pub(super) fn admit(&self, now: Instant) -> bool {
        let mut state = self.0.borrow_mut();
        let (deadline, is_full) = (state.deadline.take(), state.is_full());
        state.is_overdue = is_full && (state.is_overdue || deadline.is_some_and(|time| time <= now));
        if state.selecting.is_some() || state.waiting.is_empty() {
            return false;
        }
        if is_full && !state.is_overdue {
            state.deadline = deadline.or(Some(now + STALL_MAX));
            return false;
        }
        state.selecting = state.waiting.pop_first();
        true
    }

    /// Whether [`ListQueue::admit`] has something to do now.
    pub(super) fn has_work(&self) -> bool {
        let state = self.0.borrow();
        let awaits_memory = state.deadline.is_some() && state.is_full();
        !state.waiting.is_empty() && state.selecting.is_none() && !awaits_memory
    }

    /// When [`ListQueue::admit`] has something to do if no event occurs before.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.0.borrow().deadline
    }
}

impl Ticket {
    /// Whether the list may select its keys.
    pub(super) fn is_admitted(&self) -> bool {
        self.state.borrow().selecting == Some(self.number)
    }

    /// The list begins to wait, unless it already does.
    pub(super) fn wait(&self) {
        self.state.borrow_mut().waiting.insert(self.number);
    }

    /// Makes way for the next list.
    pub(super) fn leave(&self) {
        let mut state = self.state.borrow_mut();
        state.waiting.remove(&self.number);
        state.selecting.take_if(|number| *number == self.number);
    }

    /// The list now holds this many bytes.
    pub(super) fn hold(&mut self, bytes: usize) {
        let mut state = self.state.borrow_mut();
        state.held = state.held + bytes - std::mem::replace(&mut self.held, bytes);
    }

    /// The number of large lists in progress.
    pub(super) fn lists(&self) -> usize {
        // One reference belongs to the queue.
        (Rc::strong_count(&self.state) - 1).max(1)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.leave();
        self.hold(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiting<const COUNT: usize>(queue: &ListQueue) -> [Ticket; COUNT] {
        let tickets = std::array::from_fn(|_| queue.ticket());
        tickets.iter().for_each(Ticket::wait);
        tickets
    }

    #[test]
    fn one_list_selects_at_a_time_in_the_order_of_arrival() {
        let (queue, now) = (ListQueue::default(), Instant::default());
        let [first, canceled, third, fourth] = waiting(&queue);
        assert!(queue.has_work() && queue.admit(now) && first.is_admitted());
        drop(canceled);
        assert!(!queue.has_work() && !queue.admit(now));
        first.leave();
        assert!(!third.is_admitted(), "not in the same turn");
        assert!(queue.has_work() && queue.admit(now) && third.is_admitted());
        drop(third);
        assert!(queue.admit(now) && fourth.is_admitted());
    }

    #[test]
    fn lists_wait_for_memory_but_not_forever() {
        let (queue, now) = (ListQueue::default(), Instant::default());
        let (mut read, mut unread) = (queue.ticket(), queue.ticket());
        let [first, second, third] = waiting(&queue);
        read.hold(HELD_BYTES_MAX + 1);
        assert!(!queue.admit(now) && !queue.has_work());
        drop(read);
        assert!(queue.has_work() && queue.admit(now));
        first.leave();
        unread.hold(HELD_BYTES_MAX + 1);
        assert!(!queue.admit(now));
        assert_eq!(queue.deadline(), Some(now + STALL_MAX));
        for ticket in [second, third] {
            assert!(queue.admit(now + STALL_MAX) && ticket.is_admitted());
        }
        assert_eq!(queue.deadline(), None);
    }
}
