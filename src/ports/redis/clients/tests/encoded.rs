//! Replies that reads write in the protocol of their client.

use quorate_commands::{Batch, Encoding, Update, accept_encoded_replies, apply, read_within};
use quorate_store::{ClusterTime, Store, Value};
use quorate_wire::resp::Protocol;

use crate::encoding::encode;

fn batch(command: &str) -> Batch {
    Batch::one(&command.split(' ').collect::<Vec<_>>())
}

fn execute(store: &mut Store, time: u64, command: &str) {
    let entry = Update::encode(ClusterTime(time), None, &batch(command));
    let replies = apply(store, &Update::decode(&entry).expect("it was just encoded"));
    assert!(!matches!(replies[0], Value::Error(_)), "{command}: {replies:?}");
}

/// Collections of this size. A field of the hash has expired, but is still stored.
fn store(size: usize) -> Store {
    let mut store = Store::with_version(quorate_store::SupportedVersions::default().latest);
    for number in 0..size {
        let text = if number % 3 == 0 {
            number.to_string()
        } else {
            format!("{}{number}", "x".repeat(number % 200))
        };
        for command in [
            format!("rpush l {text}"),
            format!("sadd s {text}"),
            format!("hset h {text} {number}"),
            format!("zadd z {number} {text}"),
        ] {
            execute(&mut store, 1, &command);
        }
    }

    execute(&mut store, 1, "hset h old value");
    execute(&mut store, 1, "hpexpire h 1 fields 1 old");
    store.databases_mut().set_clock_for_reads(ClusterTime(10));
    store
}

fn read(store: &Store, batch: &Batch, bytes_max: usize) -> Value {
    let mut read = batch.commands().next().expect("a command");
    let _encoding = Encoding::begin(batch, &read);
    read_within(store, &mut read, bytes_max).unwrap_or_else(Value::from)
}

#[test]
fn an_encoded_reply_has_the_bytes_and_the_limit_of_its_values() {
    let commands = [
        "lrange l 0 -1",
        "lrange l 2 1",
        "smembers s",
        "sunion s none",
        "hgetall h",
        "hkeys h",
        "hvals h",
        "zrange z 0 -1 rev",
    ];

    for (store, protocol) in
        [(store(1), Protocol::Resp2), (store(12), Protocol::Resp3), (store(700), Protocol::Resp2)]
    {
        for command in commands {
            let plain = batch(command);
            let mut accepting = plain.clone();
            accept_encoded_replies(&mut accepting, protocol);

            let values = read(&store, &plain, usize::MAX);
            assert_eq!(
                read(&store, &accepting, usize::MAX),
                Value::Encoded(encode(&values, 0, protocol)),
                "{command}"
            );

            let size = values.size() - Value::OWN_BYTES;
            for limit in [size, size.saturating_sub(1)] {
                let [first, second] =
                    [&plain, &accepting].map(|it| encode(&read(&store, it, limit), 0, protocol));
                assert_eq!(first, second, "{command} within {limit} bytes");
            }
        }
    }
}
