//! Where generated requests get other replies here than from Redis 8.8, and why. See also `docs/commands.md`.

use quorate_store::Value;

const LARGEST: &str = "9223372036854775807";
const SMALLEST: &str = "-9223372036854775808";

/// Whether a request is left out. `read` executes a read on the data before the request.
pub(super) fn is_avoided(request: &[String], read: &mut dyn FnMut(&[&str]) -> Value) -> bool {
    let words: Vec<&str> = request.iter().map(String::as_str).collect();
    let has = |wanted: &[&str]| words[1..].iter().any(|word| wanted.contains(word));
    match words[..] {
        // The server runs without cluster mode, which has only one database.
        ["cluster", ..] => true,
        // Redis checks a digest only if the key exists, and then sends two replies to SET with GET.
        ["set" | "delex", ..] => {
            words.windows(2).any(|pair| pair[0].starts_with("IFD") && pair[1].len() != 16)
        }
        // For EVALSHA, a replica adds the script of a read to the log. This test has only a store.
        ["eval_ro", "return 1", ..] => true,
        // Redis does not define the order of elements with the same weight.
        ["sort" | "sort_ro", ..] if has(&["ALPHA"]) => has(&["BY"]),
        // Like Redis 7.0, we take an empty weight for 0, and end one at a zero byte. Redis 8.8 rejects them.
        ["sort" | "sort_ro", key, ref options @ ..] => {
            let pattern = if let ["BY", pattern, ..] = options { *pattern } else { "#" };
            let is_odd =
                |it: &Value| matches!(it, Value::Bytes(text) if text.is_empty() || text.contains(&0));
            read(&["sort_ro", key, "ALPHA", "GET", pattern]).elements().unwrap_or_default().iter().any(is_odd)
        }
        // Redis checks the expiry time only if the key has a string.
        ["getex", key, _, _, ..] => !matches!(read(&["get", key]), Value::Bytes(_)),
        // Redis ignores an empty rule.
        ["acl", "setuser", ..] => has(&[""]),
        // These numbers overflow in Redis.
        ["lset" | "lindex" | "bitfield" | "restore" | "restore-asking", ..] => has(&[LARGEST, SMALLEST]),
        // Both servers reject these numbers, but can give different reasons.
        ["xread" | "xnack", ..] => words.windows(2).any(|pair| matches!(pair, ["BLOCK" | "IDS", LARGEST])),
        // Our sums are exact, and below 10^21. Redis rounds them.
        ["incrbyfloat", key, ..] => has_long_number(&words, &read(&["get", key])),
        ["increx", key, ..] if has(&["BYFLOAT"]) => has_long_number(&words, &read(&["get", key])),
        ["hincrbyfloat", key, field, ..] => has_long_number(&words, &read(&["hget", key, field])),
        // Only Valkey has these options.
        ["hsetex", ..] => has(&["NX", "XX"]),
        ["zscan", ..] => has(&["NOSCORES"]),
        ["geosearch" | "geosearchstore", ..] => has(&["BYPOLYGON"]),
        // The servers would remove different random members.
        ["spop", key, ref count @ ..] => {
            let count = count.first().map_or(1, |it| it.parse().unwrap_or(0));
            matches!(read(&["scard", key]), Value::Integer(members) if (1..members).contains(&count))
        }
        _ => false,
    }
}

/// Whether an argument or the stored value may have more digits than Redis keeps.
fn has_long_number(words: &[&str], stored: &Value) -> bool {
    let is_long =
        |text: &[u8]| text.len() > 17 || text.windows(2).any(|it| matches!(it, [b'e', b'0'..=b'9']));
    words.iter().any(|word| is_long(word.as_bytes())) || matches!(stored, Value::Bytes(text) if is_long(text))
}

/// Whether both servers reject a request, but may give different reasons.
fn may_have_another_error(words: &[&str], error: &str) -> bool {
    match words {
        // We do not repeat an invalid rule, which could be a password.
        ["acl", "setuser", ..] => true,
        // We reply WRONGTYPE, for which Redis has a special text here.
        ["delex", ..] => true,
        // Our compiler describes some syntax errors in other words.
        ["eval" | "eval_ro" | "script", ..] => error.contains("Error compiling"),
        // If both an argument and the key or function are wrong, the servers report different ones.
        ["xidmprecord", ..] => true,
        ["lcs", ..] => words.contains(&"LEN") && words.contains(&"IDX"),
        ["fcall" | "fcall_ro", _, keys, ..] => !["1", "2", "3"].contains(keys),
        // Redis calls a count beyond 32 bits invalid. We report that arguments are missing.
        _ => words.windows(2).any(|pair| matches!(pair, ["FIELDS" | "msetex", LARGEST])),
    }
}

/// A reply without the parts that may differ.
pub(super) fn comparable(request: &[String], mut reply: Value) -> Value {
    let words: Vec<&str> = request.iter().map(String::as_str).collect();
    if matches!(&reply, Value::Error(error) if may_have_another_error(&words, error)) {
        return Value::Error("any".into());
    }
    match words[..] {
        // The choice is random.
        ["randomkey" | "srandmember" | "hrandfield" | "zrandmember", ..] => keep_types(&mut reply),
        // Values are stored and encoded in another way. `files.rs` exchanges payloads.
        ["dump" | "memory" | "object", ..] | ["function", "dump"] => keep_types(&mut reply),
        // The order is that of a hash table, or of an earlier encoding; see `order.rs`.
        ["keys" | "smembers" | "sinter" | "sunion" | "sdiff" | "spop" | "hkeys" | "hvals", ..] => {
            sort(&mut reply, 1);
        }
        ["hgetall", ..] => sort(&mut reply, 2),
        ["sscan" | "hscan" | "zscan", ..] => {
            let width = if words[0] == "sscan" || words.contains(&"NOVALUES") { 1 } else { 2 };
            elements(&mut reply).iter_mut().for_each(|part| sort(part, width));
        }
        // There is no radix tree, in which Redis can keep empty nodes.
        ["xinfo", "stream", ..] => {
            for [name, value] in elements(&mut reply).as_chunks_mut::<2>().0 {
                if matches!(name, Value::Bytes(name) if name.starts_with(b"radix-tree-")) {
                    keep_types(value);
                }
            }
        }
        // Cursors and the keys of each call depend on the hash table.
        ["scan", ..] => elements(&mut reply).fill(Value::Text("any".into())),
        _ => {}
    }
    reply
}

fn elements(reply: &mut Value) -> &mut [Value] {
    match reply {
        Value::Array(all) | Value::Set(all) | Value::Map(all) | Value::Pairs(all) => all,
        _ => &mut [],
    }
}

/// Replaces strings and numbers by the names of their types.
fn keep_types(reply: &mut Value) {
    match reply {
        Value::Bytes(_) => *reply = Value::Text("string".into()),
        Value::Integer(_) => *reply = Value::Text("integer".into()),
        Value::Double(_) => *reply = Value::Text("double".into()),
        _ => elements(reply).iter_mut().for_each(keep_types),
    }
}

/// Sorts the elements of a reply in groups of this width.
fn sort(reply: &mut Value, width: usize) {
    let mut groups: Vec<Vec<Value>> = elements(reply).chunks(width).map(<[Value]>::to_vec).collect();
    groups.sort_by_key(|group| format!("{group:?}"));
    elements(reply).clone_from_slice(&groups.concat());
}
