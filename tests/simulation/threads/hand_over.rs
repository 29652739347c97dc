//! The node thread and an I/O thread hand over the bytes of two connections in both directions, with the real
//! `link.rs` and small windows. The I/O thread's clients send requests, and the node returns them as replies.

#[path = "../../../src/server/io_threads/link.rs"]
#[allow(dead_code, reason = "not everything is used here")]
mod link;

use link::{Batch, Flow, Link, Message};
use loom::thread;
use quorate_node::ConnectionId;

use super::explore::{every_order, some_order_fails};
use super::weak_channel::mailbox::{Mailbox, MailboxSender, Undelivered, mailbox};
use super::weak_channel::parts::Waker;

const IO_WINDOW_BYTES_MIN: usize = 2;
const IO_WINDOW_BYTES_MAX: usize = 3;
const IO_SHARED_BYTES: usize = 2;
const IO_SHARE_DIVISOR: usize = 2;

/// What the two clients send. The first needs more than one window.
const REQUESTS: [&[u8]; 2] = [b"abcde", b"xyz"];

/// Bugs in the loop of a thread.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Bug {
    None,
    /// It sleeps although a batch has not fit into the mailbox of the other thread.
    SleepsWithBatch,
    /// It drops such a batch.
    DropsBatch,
}

/// The message that follows the last byte of a connection.
#[derive(Debug)]
struct End;

/// One of the two threads.
struct Side {
    link: Link<End>,
    flows: [Flow; 2],
    /// For each connection: whether `End` was sent, and whether it was received.
    ends: [(bool, bool); 2],
    inbox: Mailbox<Batch<End>>,
    waker: Waker,
    other: MailboxSender<Batch<End>>,
    is_worker: bool,
    bug: Bug,
}

impl Side {
    /// Repeats `work` for each connection until all have ended. `work` returns whether it has sent
    /// everything.
    fn run(&mut self, mut work: impl FnMut(&mut Link<End>, ConnectionId, &mut Flow, bool) -> bool) {
        loop {
            for (number, flow) in self.flows.iter_mut().enumerate() {
                let (id, (has_sent_end, has_ended)) = (ConnectionId(number), &mut self.ends[number]);
                if work(&mut self.link, id, flow, *has_ended) && !std::mem::replace(has_sent_end, true) {
                    self.link.control(id, End);
                }
                // Each batch is small, so that the mailbox becomes full.
                self.link.flush(|batch| match self.other.try_send(batch) {
                    Err(Undelivered::Full(batch)) if self.bug != Bug::DropsBatch => Some(batch),
                    _ => None,
                });
            }
            // The I/O thread ends last. Its remaining batch has only confirmations.
            if self.ends == [(true, true); 2] && (self.is_worker || !self.link.has_batch()) {
                return;
            }
            if self.link.has_batch() && self.bug != Bug::SleepsWithBatch {
                thread::yield_now();
            } else if self.inbox.may_sleep() {
                self.waker.poll();
            }
            self.receive();
        }
    }

    fn receive(&mut self) {
        for (ConnectionId(number), message) in self.inbox.drain().flatten() {
            match message {
                Message::Data(bytes) => self.flows[number].receive(bytes),
                Message::Used(count) => self.link.confirm(&mut self.flows[number], count),
                Message::Control(End) => self.ends[number].1 = true,
            }
        }
        let memory = self.flows.each_ref().map(Flow::memory);
        assert!(memory.iter().all(|bytes| *bytes <= IO_WINDOW_BYTES_MAX), "{memory:?}");
        // If one connection has a byte of the shared room, too little is left for the other one.
        assert!(memory.iter().sum::<usize>() <= 2 * IO_WINDOW_BYTES_MIN + 1, "{memory:?}");
    }
}

fn run_both(capacity: usize, bug: Bug) {
    let [(to_node, for_node, node_waker), (to_worker, for_worker, worker_waker)] = [(); 2].map(|()| {
        let waker = Waker::default();
        let (sender, inbox) = mailbox(capacity, Some(waker.clone()));
        (sender, inbox, waker)
    });
    let side = |inbox, waker, other, is_worker| Side {
        link: Link::default(),
        flows: Default::default(),
        ends: Default::default(),
        inbox,
        waker,
        other,
        is_worker,
        bug,
    };
    let mut node = side(for_node, node_waker, to_worker, false);
    let mut worker = side(for_worker, worker_waker, to_node, true);
    let node = thread::spawn(move || {
        node.run(|link, id, flow, has_ended| {
            while let count @ 1.. = link.room(flow).min(flow.unused().len()) {
                let input = flow.unused()[..count].to_vec();
                assert_eq!(link.send(id, flow, &input), count);
                link.mark_used(id, flow, count);
            }
            has_ended && flow.unused_bytes() == 0
        });
    });
    let (mut unsent, mut replies) = (REQUESTS, [Vec::new(), Vec::new()]);
    worker.run(|link, id, flow, _| {
        unsent[id.0] = &unsent[id.0][link.send(id, flow, unsent[id.0])..];
        while !flow.unused().is_empty() {
            replies[id.0].extend_from_slice(flow.unused());
            link.mark_used(id, flow, flow.unused().len());
        }
        unsent[id.0].is_empty()
    });
    assert_eq!(replies, REQUESTS, "bytes were lost, duplicated or reordered");
    node.join().expect("it ends with the connections");
}

#[test]
fn all_bytes_arrive_in_order_and_within_the_windows() {
    every_order("mailboxes with room", 2, || run_both(16, Bug::None));
    every_order("mailboxes for one batch", 2, || run_both(1, Bug::None));
}

#[test]
fn injected_bugs_of_the_hand_over_are_found() {
    for bug in [Bug::SleepsWithBatch, Bug::DropsBatch] {
        some_order_fails(&format!("{bug:?}"), 2, move || run_both(1, bug));
    }
}
