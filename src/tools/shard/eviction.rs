//! Finds out whether a shard would evict keys that their present shard keeps.
//!
//! Shards share only the settings that CONFIG SET has changed. The others come from the configuration of each
//! node, and any node can become the leader.

use quorate_store::{EvictionPolicy, MemoryLimit};

use super::survey::{Info, Survey};

const ADVICE: &str =
    "Start all nodes with the same maxmemory and maxmemory-policy, or set both with CONFIG SET";

fn parse_limit(bytes: Option<&String>, policy: Option<&String>) -> MemoryLimit {
    let bytes = bytes.and_then(|bytes| bytes.parse().ok()).unwrap_or(0);
    let policy = policy.and_then(|name| EvictionPolicy::named(name)).filter(|_| bytes > 0);
    MemoryLimit { bytes, policy: policy.unwrap_or_default() }
}

/// The limit of a node once it has the settings of the sender. Release 0.4.0 does not report where a value
/// comes from, so its present one counts.
fn future_limit(node: &Info, sender: &Info) -> MemoryLimit {
    let value = |setting: &str| {
        let field = setting.replace('-', "_");
        match sender.get("cluster_settings") {
            Some(names) if names.split(',').any(|name| name == setting) => sender.get(&field),
            Some(_) => node.get(&format!("{field}_of_node")).or(node.get(&field)),
            None => node.get(&field),
        }
    };
    parse_limit(value("maxmemory"), value("maxmemory-policy"))
}

/// Why a node that gets keys, and then needs this many bytes, would evict some that the sender keeps.
fn compare(sender: &Info, receiver: &Info, needed: u64) -> Option<String> {
    let old = parse_limit(sender.get("maxmemory"), sender.get("maxmemory_policy"));
    let new = future_limit(receiver, sender);
    let (bytes, policy, difference) = (new.bytes, new.policy.name(), new.evicts_more_than(old, needed)?);
    Some(format!(
        "would evict keys above {bytes} bytes ({policy}), but their present owner {difference}. {ADVICE}"
    ))
}

/// Why keys of this size must not move. The name of the receiver must precede the text.
pub(super) fn risk(sender: &Survey, receiver: &Survey, arriving_bytes: u64) -> Option<String> {
    let needed = receiver.number("used_memory") + arriving_bytes;
    sender.infos.iter().find_map(|from| receiver.infos.iter().find_map(|to| compare(from, to, needed)))
}
