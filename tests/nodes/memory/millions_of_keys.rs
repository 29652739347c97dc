//! The memory and the start time of a node with millions of keys, compared with those of Redis.
//!
//! ```text
//! cargo test --release --test nodes -- --ignored --nocapture millions
//! ```

use std::time::{Duration, Instant};

use crate::client::{Client, Reply, command};
use crate::helpers::figures::{peak_resident, resident};
use crate::helpers::redis::Redis;
use crate::nodes::{Nodes, wait_for};

const KEYS: usize = 2_600_000;
const KEYS_PER_PIPELINE: usize = 10_000;

#[test]
#[ignore = "takes a minute in a release build; see the head of the file"]
fn millions_of_keys_need_little_more_memory_than_in_redis() {
    let mut nodes = Nodes::new("millions", 1).started();
    let Some(mut redis) = Redis::start(&nodes, &["--appendonly", "yes", "--appendfsync", "no"]) else {
        return;
    };
    write_all(&mut redis.client());
    write_all(&mut nodes.client(1));
    let of_redis = resident(redis.process());
    let before = resident(nodes.process(1));
    let peak_before = peak_resident(nodes.process(1));

    let started = Instant::now();
    redis.restart();
    await_keys(|| redis.client());
    let load_of_redis = started.elapsed();
    nodes.kill(1);
    let started = Instant::now();
    nodes.restart(1);
    await_keys(|| nodes.client(1));
    let load = started.elapsed();
    let peak = peak_resident(nodes.process(1));

    let mib = |bytes: u64| bytes >> 20;
    eprintln!("Redis: {} MiB, loaded in {load_of_redis:.1?}", mib(of_redis));
    eprintln!("node: {} MiB, peak {} MiB", mib(before), mib(peak_before));
    eprintln!("node after kill -9: peak {} MiB, loaded in {load:.1?}", mib(peak));
    assert!(before <= of_redis + of_redis / 100 * 15, "more than 1.15 times the memory of Redis");
    assert!(peak <= before + before / 10, "more than 1.1 times the memory after a restart");
}

fn write_all(client: &mut Client) {
    let value = "v".repeat(100);
    for first in (0..KEYS).step_by(KEYS_PER_PIPELINE) {
        let pipeline = first..first + KEYS_PER_PIPELINE;
        let bytes: Vec<u8> =
            pipeline.clone().flat_map(|key| command(&["SET", &format!("key:{key:012}"), &value])).collect();
        client.send(&bytes).expect("the server reads");
        for _ in pipeline {
            assert_eq!(client.read_reply().expect("the server replies"), Reply::ok());
        }
    }
}

/// Waits until the server has loaded all keys.
fn await_keys(client: impl Fn() -> Client) {
    let all = Reply::Integer(KEYS.try_into().expect("a small number"));
    wait_for(Duration::from_secs(120), "all keys are loaded", || client().run(&["DBSIZE"]) == all);
}
