//! A sleeping receiver gets every message, and is not woken more often than necessary.

use loom::thread;

use super::explore::{every_order, some_order_fails};
use super::weak_channel::mailbox::{Mailbox, MailboxSender, Undelivered, mailbox};
use super::weak_channel::parts::{Arc, AtomicBool, Ordering, Receiver, Sender, Waker, bounded};

/// Sends messages, each as soon as there is space.
fn send_all(sender: &MailboxSender<usize>, messages: &[usize]) {
    for message in messages {
        let mut message = *message;
        while let Err(Undelivered::Full(same)) = sender.try_send(message) {
            message = same;
            thread::yield_now();
        }
    }
}

/// Receives this number of messages, and sleeps in between. If a message neither prevents sleeping nor wakes
/// the receiver, this is a deadlock, which loom detects.
fn receive_all(mailbox: &Mailbox<usize>, waker: &Waker, count: usize) -> Vec<usize> {
    let (mut received, mut pauses) = (Vec::new(), 0);
    while received.len() < count {
        pauses += 1;
        if mailbox.may_sleep() {
            waker.poll();
        }
        received.extend(mailbox.drain());
        // A receiver counts as sleeping before its first pause, too.
        assert!(waker.count() <= pauses + 1, "woken twice during one wait, or without a wait");
    }
    received
}

/// Several senders and one receiver.
fn run_senders(capacity: usize, messages: &'static [&'static [usize]]) {
    let waker = Waker::default();
    let (sender, mailbox) = mailbox(capacity, Some(waker.clone()));
    let senders: Vec<_> = messages
        .iter()
        .map(|messages| {
            let sender = sender.clone();
            thread::spawn(move || send_all(&sender, messages))
        })
        .collect();
    let received = receive_all(&mailbox, &waker, messages.concat().len());
    senders.into_iter().for_each(|sender| sender.join().expect("it only sends"));
    for sent in messages {
        let of_one: Vec<usize> = received.iter().copied().filter(|message| sent.contains(message)).collect();
        assert_eq!(of_one, *sent, "a message was lost, duplicated or reordered");
    }
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_sleeping_receiver_gets_every_message() {
    every_order("one sender, two messages", 20, || run_senders(4, &[&[1, 2]]));
    every_order("one sender, four messages", 2, || run_senders(4, &[&[1, 2, 3, 4]]));
    every_order("two senders, a message each", 3, || run_senders(4, &[&[1], &[2]]));
    every_order("two senders, three messages", 2, || run_senders(4, &[&[1, 2], &[3]]));
    every_order("three senders, a message each", 1, || run_senders(4, &[&[1], &[2], &[3]]));
}

#[test]
fn a_message_for_a_full_mailbox_can_be_sent_again() {
    every_order("room for one, one sender", 3, || run_senders(1, &[&[1, 2, 3]]));
    every_order("room for one, two senders", 2, || run_senders(1, &[&[1], &[2]]));
}

/// Bugs in the algorithm of the mailbox.
#[derive(Clone, Copy, Debug)]
enum Bug {
    /// No bug, to check that the test finds only bugs.
    None,
    /// The receiver checks the queue before it clears the flag.
    CheckFirst,
    /// The receiver sets the flag without reading it, so it does not synchronize with senders.
    Store,
    /// The sender wakes the receiver before it adds the message.
    WakeFirst,
    /// The flag does not synchronize the threads.
    Relaxed,
}

struct BuggyMailbox {
    bug: Bug,
    sender: Sender<usize>,
    receiver: Receiver<usize>,
    is_awake: AtomicBool,
    waker: Waker,
}

impl BuggyMailbox {
    fn swap(&self, is_awake: bool) -> bool {
        let ordering = if let Bug::Relaxed = self.bug { Ordering::Relaxed } else { Ordering::AcqRel };
        self.is_awake.swap(is_awake, ordering)
    }

    fn send(&self, message: usize) {
        if let Bug::WakeFirst = self.bug {
            self.wake();
        }
        self.sender.try_send(message).expect("there is space");
        if !matches!(self.bug, Bug::WakeFirst) {
            self.wake();
        }
    }

    fn wake(&self) {
        if !self.swap(true) {
            self.waker.wake().expect("it cannot fail");
        }
    }

    fn may_sleep(&self) -> bool {
        if let Bug::CheckFirst = self.bug {
            let is_empty = self.receiver.is_empty();
            self.swap(false);
            return is_empty;
        }
        self.swap(false);
        self.receiver.is_empty()
    }

    fn drain(&self) -> usize {
        if let Bug::Store = self.bug {
            self.is_awake.store(true, Ordering::Release);
        } else {
            self.swap(true);
        }
        self.receiver.try_iter().count()
    }
}

/// Two senders with one message each.
fn run_with_bug(bug: Bug) {
    let (sender, receiver) = bounded(4);
    let is_awake = AtomicBool::new(false);
    let buggy = Arc::new(BuggyMailbox { bug, sender, receiver, is_awake, waker: Waker::default() });
    let senders = [1, 2].map(|message| {
        let buggy = Arc::clone(&buggy);
        thread::spawn(move || buggy.send(message))
    });
    let mut received = 0;
    while received < 2 {
        if buggy.may_sleep() {
            buggy.waker.poll();
        }
        received += buggy.drain();
    }
    senders.into_iter().for_each(|sender| sender.join().expect("it only sends"));
}

#[test]
fn injected_bugs_are_found() {
    every_order("no bug", 2, || run_with_bug(Bug::None));
    for bug in [Bug::CheckFirst, Bug::Store, Bug::WakeFirst, Bug::Relaxed] {
        some_order_fails(&format!("{bug:?}"), 2, move || run_with_bug(bug));
    }
}
