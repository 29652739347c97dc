//! A slow connection that can be interrupted: the other nodes reach one node through this relay.
//!
//! It behaves like a network path between two machines: sent bytes wait in a buffer of a few megabytes and
//! leave it at a fixed rate. During an interruption nothing is transferred, but no connection breaks.

use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use crate::nodes::Nodes;

/// Number of bytes that are forwarded at a time.
const PIECE_BYTES: usize = 16 << 10;

/// Maximum number of waiting pieces: 4 MB, the usual buffer of a TCP connection.
const PIECES_MAX: usize = 256;

/// The path to one node, for all connections to it.
pub(crate) struct Relay(Arc<Link>);

struct Link {
    bytes_per_second: u64,
    is_cut: AtomicBool,
    /// All bytes that the senders have written.
    sent: AtomicU64,
}

impl Relay {
    /// The others reach this node over a connection with this number of bytes per second.
    pub(crate) fn before(nodes: Nodes, id: u16, bytes_per_second: u64) -> (Nodes, Relay) {
        let (from, to) = (nodes.folder.join("relay"), nodes.folder.join(format!("p{id}")));
        (nodes.relayed(id), Relay::start(&from, to, bytes_per_second))
    }

    /// Listens at `from` and forwards to `to`, with this number of bytes per second on each connection.
    pub(crate) fn start(from: &Path, to: PathBuf, bytes_per_second: u64) -> Relay {
        let listener = UnixListener::bind(from).expect("the relay's socket is free");
        let link = Arc::new(Link { bytes_per_second, is_cut: false.into(), sent: 0.into() });
        let shared = Arc::clone(&link);
        thread::spawn(move || {
            for stream in listener.incoming() {
                let (stream, link) = (stream.expect("a connection"), Arc::clone(&shared));
                match UnixStream::connect(&to) {
                    Ok(node) => link.forward(stream, node),
                    // The node is down, so the connection is closed, but not immediately, to limit the number
                    // of attempts.
                    Err(_) => thread::sleep(Duration::from_millis(200)),
                }
            }
        });
        Relay(link)
    }

    /// Interrupts all traffic for this time. No connection breaks.
    pub(crate) fn cut(&self, span: Duration) {
        self.0.is_cut.store(true, Ordering::SeqCst);
        thread::sleep(span);
        self.0.is_cut.store(false, Ordering::SeqCst);
    }

    /// The number of bytes that were sent to the node.
    pub(crate) fn sent(&self) -> u64 {
        self.0.sent.load(Ordering::SeqCst)
    }
}

impl Link {
    fn forward(self: Arc<Link>, sender: UnixStream, node: UnixStream) {
        let (pieces, waiting) = sync_channel(PIECES_MAX);
        let (mut from, to) = (sender.try_clone().expect("a stream"), node.try_clone().expect("a stream"));
        let link = Arc::clone(&self);
        thread::spawn(move || {
            let mut buffer = vec![0; PIECE_BYTES];
            while let Ok(count @ 1..) = from.read(&mut buffer) {
                link.sent.fetch_add(count as u64, Ordering::SeqCst);
                if pieces.send(buffer[..count].to_vec()).is_err() {
                    break;
                }
            }
        });
        thread::spawn(move || self.deliver(&waiting, to));
        // The other direction carries the handshake, heartbeats and the end of the connection.
        thread::spawn(move || {
            let (mut node, mut sender) = (node, sender);
            let _ = std::io::copy(&mut node, &mut sender);
            let _ = sender.shutdown(Shutdown::Both);
        });
    }

    fn deliver(&self, waiting: &Receiver<Vec<u8>>, mut to: UnixStream) {
        let mut free_at = Instant::now();
        for piece in waiting {
            while self.is_cut.load(Ordering::SeqCst) {
                thread::sleep(Duration::from_millis(5));
            }
            free_at = free_at.max(Instant::now())
                + Duration::from_secs_f64(piece.len() as f64 / self.bytes_per_second as f64);
            thread::sleep(free_at.saturating_duration_since(Instant::now()));
            if to.write_all(&piece).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    }
}
