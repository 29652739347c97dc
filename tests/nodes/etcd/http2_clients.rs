//! Clients of the etcd port that misuse HTTP/2: they are slow or greedy, read nothing, or send garbage.
//!
//! Another client must be served all the time, and the memory of all connections together is limited.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::json;

use super::api::{connect, nodes, port};
use super::grpc_client::{
    CONTINUATION, DATA, END_STREAM, HEADERS, PING, PREFACE, RST_STREAM, SETTINGS, frame, head,
};
use crate::helpers::figures;

/// How many requests of another client are served in the meantime.
const REQUESTS: usize = 20;

/// A request for all keys.
fn list(stream: u32) -> Vec<u8> {
    let all = frame(DATA, END_STREAM, stream, b"\0\0\0\0\x06\x0a\x01\0\x12\x01\0");
    [head(stream, "/etcdserverpb.KV/Range"), all].concat()
}

/// The numbers of streams.
fn streams() -> impl Iterator<Item = u32> {
    (1..u32::MAX >> 1).step_by(2)
}

/// Clients that send without reading anything.
struct Clients {
    port: u16,
    must_end: Arc<AtomicBool>,
}

impl Clients {
    /// Sends these parts until the node ends the connection, or the test is over.
    fn send(&self, settings: &[u8], parts: impl Iterator<Item = Vec<u8>> + Send + 'static) -> Client {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).expect("the port is open");
        stream.set_write_timeout(Some(Duration::from_millis(100))).expect("a valid timeout");
        let begin = [PREFACE, &frame(SETTINGS, 0, 0, settings)[..]].concat();
        let must_end = Arc::clone(&self.must_end);
        thread::spawn(move || {
            for part in std::iter::once(begin).chain(parts) {
                let mut rest = &part[..];
                while !rest.is_empty() {
                    match stream.write(rest) {
                        Ok(count) => rest = &rest[count..],
                        // The node does not read.
                        Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                        Err(_) => return stream,
                    }
                    if must_end.load(Ordering::SeqCst) {
                        return stream;
                    }
                }
            }
            stream
        })
    }
}

type Client = thread::JoinHandle<TcpStream>;

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn misbehaving_connections_do_not_affect_others() {
    let mut nodes = nodes("http2-clients", 1).started();
    let mut witness = connect(&nodes, 1);
    // Each list contains this value. A connection can request a thousand lists at once.
    witness.done("/v3/kv/put", &json!({"key": "YQ==", "value": "YWJj".repeat(100_000)}));
    let process = nodes.process(1);
    let before = figures::resident(process);
    let reset = |stream| frame(RST_STREAM, 0, stream, &[0, 0, 0, 8]);
    let incomplete = |stream| {
        let beginning = [b"\0\0\x10\0\0", &[0; 16_000][..]].concat();
        [head(stream, "/etcdserverpb.KV/Put"), frame(DATA, 0, stream, &beginning)].concat()
    };
    let mut seed = 1_u64;
    let mut random = move || {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 56).to_le_bytes()[0]
    };
    let garbage =
        std::iter::repeat_with(move || frame(random() % 10, random(), random().into(), &[random(); 9]));
    let slow = list(1).into_iter().map(|byte| {
        thread::sleep(Duration::from_millis(20));
        vec![byte]
    });
    let many = |frame: Vec<u8>| std::iter::repeat(frame.repeat(1_000));
    let clients = Clients { port: port(&nodes, 1), must_end: Arc::default() };
    let polite = [
        clients.send(b"", streams().map(move |id| [list(id), reset(id)].concat())),
        clients.send(b"", streams().map(list)),
        // The client accepts no data.
        clients.send(b"\0\x04\0\0\0\0", streams().map(list)),
        clients.send(b"", streams().map(incomplete)),
        clients.send(b"", many(frame(PING, 0, 0, &[7; 8]))),
        clients.send(b"", many(frame(SETTINGS, 0, 0, b""))),
        clients.send(b"", slow),
    ];
    let endless = std::iter::once(frame(HEADERS, 0, 1, b"")).chain(many(frame(CONTINUATION, 0, 1, b"")));
    let violating = [clients.send(b"", endless), clients.send(b"", garbage)];
    let mut highest = 0;
    for _ in 0..REQUESTS {
        witness.done("/v3/kv/put", &json!({"key": "eA==", "value": "eA=="}));
        assert_eq!(witness.done("/v3/kv/range", &json!({"key": "eA=="}))["count"], "1");
        highest = highest.max(figures::resident(process));
    }
    clients.must_end.store(true, Ordering::SeqCst);
    let grown = highest.saturating_sub(before);
    println!("misbehaving clients: grown by {} KiB", grown >> 10);
    assert!(grown < 160 << 20, "{grown} bytes");
    for client in violating {
        let mut stream = client.join().expect("a client");
        stream.set_read_timeout(Some(Duration::from_secs(20))).expect("a valid timeout");
        let end = stream.read_to_end(&mut Vec::new()).map_err(|error| error.kind());
        assert!(end.is_ok() || end == Err(ErrorKind::ConnectionReset), "it is disconnected: {end:?}");
    }
    polite.into_iter().for_each(|client| drop(client.join().expect("a client")));
}
