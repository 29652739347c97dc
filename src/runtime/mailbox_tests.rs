//! The mailbox with real channels and a real event loop. `tests/simulation/threads` tests its
//! synchronization.

#![cfg(test)]

use std::time::Duration;

use mio::{Events, Poll, Token, Waker};

use super::mailbox::{Undelivered, mailbox};

#[test]
fn several_messages_cause_one_wake_up() {
    let mut poll = Poll::new().unwrap();
    let mut events = Events::with_capacity(8);
    let (sender, mailbox) = mailbox(64, Some(Waker::new(poll.registry(), Token(0)).unwrap()));
    for round in 0..3 {
        for number in 0..5 {
            sender.try_send(round * 5 + number).unwrap();
        }
        poll.poll(&mut events, Some(Duration::from_secs(5))).unwrap();
        assert_eq!(events.iter().count(), 1);
        assert_eq!(mailbox.drain().count(), 5);
        assert!(mailbox.may_sleep(), "all messages were received");
    }
    poll.poll(&mut events, Some(Duration::ZERO)).unwrap();
    assert!(events.is_empty(), "no wake-up without a message");
}

#[test]
fn an_active_receiver_is_not_woken() {
    let mut poll = Poll::new().unwrap();
    let mut events = Events::with_capacity(8);
    let (sender, mailbox) = mailbox(64, Some(Waker::new(poll.registry(), Token(0)).unwrap()));
    assert_eq!(mailbox.drain().count(), 0);
    sender.try_send(1).unwrap();
    poll.poll(&mut events, Some(Duration::ZERO)).unwrap();
    assert!(events.is_empty(), "the receiver is awake");
    assert!(!mailbox.is_empty() && !mailbox.may_sleep(), "there is a message");
    assert_eq!(mailbox.drain().count(), 1);
    assert!(mailbox.is_empty() && mailbox.may_sleep());
    sender.try_send(2).unwrap();
    poll.poll(&mut events, Some(Duration::from_secs(5))).unwrap();
    assert_eq!(events.iter().count(), 1, "the receiver may be sleeping");
}

#[test]
fn a_full_mailbox_returns_the_message() {
    let (sender, mailbox) = mailbox(1, None);
    assert_eq!(sender.try_send(1), Ok(()));
    assert_eq!(sender.try_send(2), Err(Undelivered::Full(2)));
    drop(mailbox);
    assert_eq!(sender.try_send(3), Err(Undelivered::Gone(3)));
}
