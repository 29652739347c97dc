//! Threads with full mailboxes do not wait for each other.

use std::time::Instant;

use loom::thread;

use super::blocking_channel::mailbox::{MailboxSender, Undelivered, mailbox};
use super::blocking_channel::parts::Waker;
use super::explore::{every_order, some_order_fails};

/// How the node thread sends a write to the log thread.
#[derive(Clone, Copy)]
enum Sending {
    /// If the mailbox is full, it handles reports and tries again.
    WithoutWaiting,
    /// The injected bug: it waits for space.
    Waiting,
}

/// Sends a write. Returns it if the mailbox is full.
fn send(to_log: &MailboxSender<usize>, write: usize, sending: Sending) -> Option<usize> {
    let result = match sending {
        Sending::WithoutWaiting => to_log.try_send(write),
        Sending::Waiting => to_log.send(write),
    };
    match result {
        Ok(()) => None,
        Err(Undelivered::Full(write)) => Some(write),
        Err(Undelivered::Gone(_)) => panic!("the log thread has ended"),
    }
}

/// A node thread and its two storage threads, as in `src/server`. The storage threads may wait for the node
/// thread.
fn run_node(writes: usize, snapshot_requests: usize, sending: Sending) {
    let waker = Waker::default();
    let (to_node, reports) = mailbox(1, Some(waker.clone()));
    let (to_log, for_log) = mailbox(1, None);
    let (to_snapshots, for_snapshots) = mailbox(snapshot_requests, None);
    let threads = [(for_log, to_node.clone()), (for_snapshots, to_node)].map(|(inbox, node)| {
        thread::spawn(move || {
            while let Ok(Some(request)) = inbox.receive(Instant::now()) {
                for request in [request].into_iter().chain(inbox.drain()) {
                    // If the node thread has ended, the next `receive` fails.
                    let _ = node.send(request);
                }
            }
        })
    });
    for request in 0..snapshot_requests {
        to_snapshots.try_send(request).expect("the mailbox has room for all requests");
    }
    let (mut left, mut unsent, mut reported) = (writes, None, 0);
    while reported < writes + snapshot_requests {
        if unsent.is_none() && left > 0 {
            unsent = Some(left);
            left -= 1;
        }
        unsent = unsent.and_then(|write| send(&to_log, write, sending));
        reported += reports.drain().count();
        match (unsent, left) {
            _ if reported == writes + snapshot_requests => {}
            (None, 0) if reports.may_sleep() => waker.poll(),
            (None, 0) => {}
            _ => thread::yield_now(),
        }
    }
    drop((to_log, to_snapshots, reports));
    threads.into_iter().for_each(|thread| thread.join().expect("it ends when the node thread does"));
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn the_node_and_storage_threads_do_not_deadlock() {
    every_order("node, log and snapshots", 2, || run_node(2, 1, Sending::WithoutWaiting));
    some_order_fails("a node thread that waits", 2, || run_node(4, 1, Sending::Waiting));
}
