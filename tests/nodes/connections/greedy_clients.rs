//! Many clients with large requests beside one with small requests.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::client::{Client, Reply, command};
use crate::helpers::figures;
use crate::nodes::Nodes;

/// The replies are not read: each client alone can use its share, and all together must stay within the
/// limits.
#[test]
fn the_memory_of_all_clients_together_is_bounded() {
    const CLIENTS: usize = 300;
    const REPLIES: usize = 12;
    // All replies would fit into this budget. With it, freed buffers do not stay resident for seconds.
    let mut nodes = Nodes::new("greedy-memory", 1).with(&["--memory-budget", "2g"]).started();
    let process = nodes.process(1);
    let mut small = nodes.client(1);
    let large = "x".repeat(100_000);
    assert_eq!(small.run(&["SET", "large", &large]), Reply::ok());
    assert_eq!(small.run(&["CONFIG", "SET", "client-query-buffer-limit", "8mb"]), Reply::ok());
    let before = figures::resident(process);
    let mut greedy: Vec<Client> = (0..CLIENTS).map(|_| nodes.client(1)).collect();
    for client in &mut greedy {
        client.send(&command(&["GET", "large"]).repeat(REPLIES)).expect("the node reads requests");
    }
    let mut highest = 0;
    let began = Instant::now();
    for number in (0..200).take_while(|_| began.elapsed() < Duration::from_secs(10)) {
        let value = number.to_string();
        assert_eq!(small.run(&["SET", "small", &value]), Reply::ok());
        assert_eq!(small.run(&["GET", "small"]), Reply::bulk(&value));
        highest = highest.max(figures::resident(process));
    }
    // All read at the same time: a single reader might wait for memory that the others hold until they read.
    let read_all = |mut client: Client, large: String| {
        let replies = std::iter::from_fn(|| client.read_reply().ok()).take(REPLIES);
        replies.filter(|reply| *reply == Reply::bulk(&large)).count() == REPLIES
    };
    let readers = greedy.into_iter().map(|client| {
        let large = large.clone();
        thread::spawn(move || read_all(client, large))
    });
    let mut served = 0;
    for reader in readers.collect::<Vec<_>>() {
        served += usize::from(reader.join().expect("a reader does not panic"));
        highest = highest.max(figures::resident(process));
    }
    // On a busy machine, the node disconnects some clients before they begin to read.
    assert!(served > 0 && served + nodes.log(1).matches("disconnected the client").count() >= CLIENTS);
    let grown = highest.saturating_sub(before);
    println!("{CLIENTS} clients with {REPLIES} replies of 100 kB each: grown by {} KiB", grown >> 10);
    // Each I/O thread has 16 MiB for replies. All replies together have 360 MB.
    let bound = (128 + 16 * figures::io_threads(process)) << 20;
    assert!(grown < bound, "{grown} bytes, instead of at most {bound}");
}

#[test]
fn a_pipeline_can_be_sent_before_anything_is_read() {
    let nodes = Nodes::for_clients("greedy-pipeline").started();
    let (mut client, value) = (nodes.client(1), "x".repeat(500_000));
    let pair = [command(&["SET", "k", &value]), command(&["GET", "k"])].concat();
    client.send(&pair.repeat(50)).expect("the node reads requests");
    for _ in 0..50 {
        assert_eq!(client.read_reply().expect("a reply"), Reply::ok());
        assert!(client.read_reply().expect("a reply") == Reply::bulk(&value));
    }
}

/// More clients than reservations, and no other event that would wake the node when one is free again.
#[test]
fn large_replies_are_sent_in_turn() {
    let nodes = Nodes::for_clients("greedy-permits").started();
    let large = "x".repeat(1 << 20);
    assert_eq!(nodes.client(1).run(&["SET", "large", &large]), Reply::ok());
    let mut greedy: Vec<Client> = (0..40).map(|_| nodes.client(1)).collect();
    for client in &mut greedy {
        client.send(&command(&["GET", "large"])).expect("the node reads requests");
    }
    // All at the same time, because the node does not necessarily serve them in the order of this list.
    // Until all have their replies, no client sends another request or disconnects: both would wake the node.
    let readers = greedy.into_iter().map(|mut client| {
        let large = large.clone();
        thread::spawn(move || {
            assert_eq!(client.read_reply().expect("a reply"), Reply::bulk(&large));
            client
        })
    });
    let readers: Vec<_> = readers.collect();
    let greedy: Vec<Client> =
        readers.into_iter().map(|reader| reader.join().expect("every client gets its reply")).collect();
    for mut client in greedy {
        assert_eq!(client.run(&["SET", "large", &large]), Reply::ok());
    }
}

/// The delay of a small request is measured as the number of other requests that are executed before it.
#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_small_request_does_not_wait_for_all_large_pipelines() {
    const CLIENTS: usize = 100;
    const REQUESTS: usize = 30;
    let nodes = Nodes::new("greedy-turns", 1).started();
    let (stop, served) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
    let batch = command(&["SET", "greedy", &"x".repeat(1_000)]).repeat(256);
    let mut threads = Vec::new();
    for _ in 0..CLIENTS {
        let (mut client, batch) = (nodes.client(1), batch.clone());
        let mut writer = client.stream().try_clone().expect("a second handle");
        let is_over = Arc::clone(&stop);
        threads.push(thread::spawn(move || {
            while !is_over.load(Ordering::SeqCst) && writer.write_all(&batch).is_ok() {}
            // The reader receives the end of the stream after the last reply.
            let _ = writer.write_all(&command(&["QUIT"]));
        }));
        let served = Arc::clone(&served);
        threads.push(thread::spawn(move || {
            while client.read_reply().is_ok() {
                served.fetch_add(1, Ordering::SeqCst);
            }
        }));
    }
    crate::nodes::wait_until("all are served", || served.load(Ordering::SeqCst) > CLIENTS * 256);
    let mut small = nodes.client(1);
    let before = served.load(Ordering::SeqCst);
    for number in 0..REQUESTS {
        assert_eq!(small.run(&["SET", "small", &number.to_string()]), Reply::ok());
    }
    let waited = (served.load(Ordering::SeqCst) - before) / REQUESTS;
    stop.store(true, Ordering::SeqCst);
    threads.into_iter().for_each(|thread| thread.join().expect("a greedy client"));
    println!("a small request waited for {waited} requests of 1 kB");
    assert!(waited < 16_000, "{waited} requests");
}
