//! Keyspace notifications: random commands of all families cause the same events in Redis and here.
//!
//! Known differences: an expiry time in the past, which the test avoids, and SETBIT and BITFIELD without an
//! effect. See `commands::notifications`. Keys expire at slightly different times.

use quorate_base::prng::Prng;
use quorate_store::{Message, Value};

use super::servers::{Server, with_each_server};
use super::{
    Connection, Ours, Redis, collections, delete_result, has_failed_to_sort, is_beyond_us, setting, streams,
    strings, words,
};

/// The last message that a command causes.
const MARKER: &str = "done";

/// The messages that Redis has published since the last call: channel and payload.
fn published(redis: &mut Redis, subscriber: &mut Connection) -> Vec<String> {
    redis.ask(&words(&["publish", MARKER, ""]));
    let mut messages = Vec::new();
    loop {
        let Value::Array(parts) = subscriber.answer() else { panic!("a subscriber gets messages") };
        let parts = parts.iter().map(|part| match part {
            Value::Bytes(bytes) => bytes.escape_ascii().to_string(),
            other => panic!("{other:?} in a message"),
        });
        let parts: Vec<String> = parts.collect();
        if parts[1] == MARKER {
            return messages;
        }
        messages.push(format!("{} {}", parts[2], parts[3]));
    }
}

fn shown(Message { channel, payload, .. }: &Message) -> String {
    format!("{} {}", channel.escape_ascii(), payload.escape_ascii())
}

/// Whether a command may set an expiry time in the past.
fn is_avoided(words: &[String]) -> bool {
    let has_time = ["EXAT", "PXAT", "expireat", "pexpireat", "hexpireat"];
    words.iter().any(|word| has_time.contains(&&**word))
        && words.iter().any(|word| ["0", "-1", "1"].contains(&&**word))
}

#[test]
fn keyspace_notifications_equal_those_of_redis() {
    with_each_server(compare_with);
}

fn compare_with(server: Server) {
    let mut redis = Redis::start(server, "notifications");
    let seed = setting("REDIS_DIFFERENCE_SEED", 1);
    let mut subscriber = redis.connect();
    for request in [["subscribe", MARKER], ["psubscribe", "__*"]] {
        subscriber.send(&words(&request));
        subscriber.answer();
    }
    let classes = if server == Server::Redis88 { "KEAnocSTIV" } else { "KEAn" };
    redis.ask(&words(&["config", "set", "notify-keyspace-events", classes]));
    let mut ours = Ours::like(server);
    let mut settings = *ours.store.databases().settings();
    settings.set("notify-keyspace-events", classes).expect("valid classes");
    ours.store.change_settings(settings);
    ours.store.set_recorded(true, false);
    let mut prng = Prng::new(seed);
    let (mut differences, mut count) = (Vec::new(), 0);
    for step in 0..setting("REDIS_DIFFERENCE_STEPS", 8_000) {
        let text = match prng.below(4) {
            0 | 1 => strings::command(server, &mut prng),
            2 => collections::command(server, &mut prng),
            _ => streams::command(server, &mut prng),
        };
        // Valkey has the event `expired` for such times, where Redis has `del`.
        let is_past =
            text[0].contains("expire") && text.iter().any(|word| word == "0" || word.starts_with('-'));
        if is_avoided(&text) || server == Server::Valkey91 && is_past {
            continue;
        }
        let request = words(&text);
        let replies = (redis.ask(&request), ours.ask(&request));
        let theirs = published(&mut redis, &mut subscriber);
        let mut messages = Vec::new();
        ours.store.take_messages(&mut messages);
        let has_failed_to_sort = has_failed_to_sort(&replies.0, &replies.1);
        if has_failed_to_sort || is_beyond_us(&text[0], &replies.0, &replies.1) {
            let reset =
                if has_failed_to_sort { delete_result(&text) } else { words(&["set", &text[1], "0"]) };
            redis.ask(&reset);
            ours.ask(&reset);
            published(&mut redis, &mut subscriber);
            ours.store.take_messages(&mut messages);
            continue;
        }
        let messages: Vec<String> = messages.iter().map(shown).collect();
        let [theirs, messages] = [theirs, messages].map(|mut all| {
            all.retain(|message| !message.contains("expired"));
            all
        });
        count += theirs.len();
        let is_known = ["setbit", "bitfield"].contains(&&*text[0]) && theirs.is_empty();
        if theirs != messages && !is_known {
            differences.push(format!(
                "step {step}: {text:?}\n   redis {theirs:?}\n   store {messages:?}\n   {replies:?}"
            ));
        }
        if differences.len() >= 30 {
            break;
        }
    }
    assert!(differences.is_empty(), "seed {seed}\n{}", differences.join("\n"));
    assert!(count > 1_000, "there were {count} messages");
}
