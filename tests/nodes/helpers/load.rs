//! Clients that write continuously and record the replies.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::client::{Client, Reply};

/// Some clients.
pub(crate) struct Load {
    stop: Arc<AtomicBool>,
    count: Arc<AtomicUsize>,
    threads: Vec<JoinHandle<Outcome>>,
}

/// The results of their writes.
#[derive(Default)]
pub(crate) struct Outcome {
    /// Acknowledged writes.
    pub(crate) acknowledged: BTreeMap<String, String>,
    /// Other replies and lost connections.
    pub(crate) errors: Vec<String>,
}

impl Load {
    /// Starts a client for each socket. Each key is written once, with a value of about this number of bytes.
    pub(crate) fn start(sockets: &[PathBuf], bytes: usize) -> Load {
        Load::over(sockets, bytes, usize::MAX)
    }

    /// Like `start`, but each client writes this number of keys repeatedly.
    pub(crate) fn over(sockets: &[PathBuf], bytes: usize, keys: usize) -> Load {
        let (stop, count) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let writer = |(place, socket): (usize, &PathBuf)| {
            let (stop, count, socket) = (Arc::clone(&stop), Arc::clone(&count), socket.clone());
            thread::spawn(move || write(place, &socket, (bytes, keys), &stop, &count))
        };
        let threads = sockets.iter().enumerate().map(writer).collect();
        Load { stop, count, threads }
    }

    /// The number of acknowledged writes.
    pub(crate) fn count(&self) -> usize {
        self.count.load(Ordering::SeqCst)
    }

    /// Waits for this number of further acknowledged writes.
    pub(crate) fn await_more(&self, more: usize) {
        let wanted = self.count() + more;
        crate::nodes::wait_until("writes go on", || self.count() >= wanted);
    }

    pub(crate) fn stop(self) -> Outcome {
        self.stop.store(true, Ordering::SeqCst);
        let mut all = Outcome::default();
        for thread in self.threads {
            let outcome = thread.join().expect("a writer does not fail");
            all.acknowledged.extend(outcome.acknowledged);
            all.errors.extend(outcome.errors);
        }
        all
    }
}

fn write(
    place: usize,
    socket: &Path,
    (bytes, keys): (usize, usize),
    stop: &AtomicBool,
    count: &AtomicUsize,
) -> Outcome {
    let (mut outcome, mut client, mut number) = (Outcome::default(), None, 0_usize);
    while !stop.load(Ordering::SeqCst) {
        if client.is_none() {
            client = Client::connect(socket).ok();
        }
        let Some(connection) = client.as_mut() else {
            thread::sleep(Duration::from_millis(10));
            continue;
        };
        number += 1;
        let (key, value) =
            (format!("key:{place}:{}", number % keys), format!("{number} {}", "x".repeat(bytes)));
        match connection.request(&["SET", &key, &value]) {
            Ok(Reply::Status(_)) => {
                outcome.acknowledged.insert(key, value);
                count.fetch_add(1, Ordering::SeqCst);
            }
            Ok(other) => {
                outcome.errors.push(format!("{other:?}"));
                thread::sleep(Duration::from_millis(10));
            }
            Err(error) => {
                outcome.errors.push(error.to_string());
                client = None;
            }
        }
    }
    outcome
}

impl Outcome {
    /// Checks that every acknowledged write is in the store.
    pub(crate) fn assert_kept(&self, client: &mut Client) {
        assert!(!self.acknowledged.is_empty(), "something was written: {:?}", self.errors);
        for (key, value) in &self.acknowledged {
            let reply = client.run(&["GET", key]);
            assert!(!reply.is_error(""), "{key} cannot be read: {reply:?}");
            assert_eq!(reply, Reply::bulk(value), "safety violation: {key} was acknowledged");
        }
    }
}
