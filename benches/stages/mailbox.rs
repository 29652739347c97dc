//! Mailboxes between threads. For many messages, the minimum is a channel within one thread. For a single
//! message and its reply, it is a byte through a socket pair, without an event loop.

use std::hint::black_box;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::thread;
use std::time::{Duration, Instant};

use mio::{Events, Poll, Token, Waker};
use quorate_runtime::{Mailbox, MailboxSender, mailbox};

use crate::harness::{calls, compare, timed};

/// Messages of a stream.
const STREAM: usize = 10_000;

/// Number of messages with a reply.
const ROUNDS: usize = 200;

/// Capacity of a mailbox.
const CAPACITY: usize = 64;

pub(crate) fn run() {
    let (sender, receiver) = crossbeam_channel::bounded(CAPACITY);
    let channel = move || {
        calls(STREAM, || {
            sender.send(black_box([0u64; 4])).expect("there is room");
            black_box(receiver.recv().expect("it exists"));
        })
    };
    compare(
        "mailbox: one message of many, receiver in the channel",
        || stream(false),
        "a channel within one thread",
        &channel,
    );
    compare(
        "mailbox: one message of many, receiver in an event loop",
        || stream(true),
        "a channel within one thread",
        &channel,
    );
    compare("mailbox: round trip, in the channel", || round_trip(false), "a byte over sockets", echo);
    compare("mailbox: round trip, in event loops", || round_trip(true), "a byte over sockets", echo);
}

/// A mailbox with the event loop of its owner, if it has one.
struct Owner {
    poll: Option<(Poll, Events)>,
    mailbox: Mailbox<[u64; 4]>,
}

fn owner(has_loop: bool) -> (MailboxSender<[u64; 4]>, Owner) {
    let poll = has_loop.then(|| (Poll::new().expect("a poll"), Events::with_capacity(4)));
    let waker = poll.as_ref().map(|(poll, _)| Waker::new(poll.registry(), Token(0)).expect("a waker"));
    let (sender, mailbox) = mailbox(CAPACITY, waker);
    (sender, Owner { poll, mailbox })
}

impl Owner {
    /// Waits for messages and returns their number.
    fn wait(&mut self) -> usize {
        if let Some((poll, events)) = &mut self.poll {
            let timeout = if self.mailbox.may_sleep() { None } else { Some(Duration::ZERO) };
            poll.poll(events, timeout).expect("a poll");
        } else {
            let later = Instant::now() + Duration::from_secs(60);
            black_box(self.mailbox.receive(later).expect("there is a sender"));
            return 1 + self.mailbox.drain().count();
        }
        self.mailbox.drain().count()
    }
}

fn stream(has_loop: bool) -> f64 {
    let (sender, mut owner) = owner(has_loop);
    let thread = thread::spawn(move || {
        for _ in 0..STREAM {
            sender.send(black_box([0; 4])).expect("there is a receiver");
        }
        // The last sender closes the waker, which drops a pending wake-up.
        sender
    });
    let cost = timed(STREAM, || {
        let mut missing = STREAM;
        while missing > 0 {
            missing -= owner.wait();
        }
    });
    drop(thread.join().expect("it does not panic"));
    cost
}

fn round_trip(has_loop: bool) -> f64 {
    let (there, mut their_owner) = owner(has_loop);
    let (back, mut our_owner) = owner(has_loop);
    let other = thread::spawn(move || {
        for _ in 0..ROUNDS {
            while their_owner.wait() == 0 {}
            back.send([0; 4]).expect("there is a receiver");
        }
        back
    });
    let cost = calls(ROUNDS, || {
        there.send([0; 4]).expect("there is a receiver");
        while our_owner.wait() == 0 {}
    });
    drop(other.join().expect("it does not panic"));
    cost
}

fn echo() -> f64 {
    let (mut ours, mut theirs) = UnixStream::pair().expect("a pair of sockets");
    let other = thread::spawn(move || {
        let mut byte = [0];
        for _ in 0..ROUNDS {
            theirs.read_exact(&mut byte).expect("a byte");
            theirs.write_all(&byte).expect("room for a byte");
        }
    });
    let mut byte = [0];
    let cost = calls(ROUNDS, || {
        ours.write_all(&byte).expect("room for a byte");
        ours.read_exact(&mut byte).expect("a byte");
    });
    other.join().expect("it does not panic");
    cost
}
