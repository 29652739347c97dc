//! The tips in COMMAND INFO, from which cluster clients learn where to send a command and how to combine the
//! replies.

/// Each tip with the commands that have it in Redis, in the order of the reply.
const TIPS: [(&str, &str); 12] = [
    (
        "nondeterministic_output",
        "client|info client|list cluster|getkeysinslot cluster|info cluster|links cluster|myshardid \
         cluster|nodes cluster|replicas cluster|shards cluster|slots dump function|stats hpttl hrandfield \
         hotkeys|get hscan httl info lastsave migrate latency|doctor latency|graph latency|histogram \
         latency|history latency|latest memory|doctor memory|malloc-stats memory|stats object|encoding \
         object|freq object|idletime object|refcount pttl randomkey scan slowlog|get slowlog|len spop \
         srandmember sscan time ttl xadd xautoclaim xclaim xinfo|consumers xpending xtrim zrandmember zscan",
    ),
    (
        "request_policy:all_shards",
        "dbsize flushall flushdb function|delete function|flush function|kill function|load function|restore \
         function|stats info keys memory|doctor memory|malloc-stats memory|purge memory|stats ping randomkey \
         script|exists script|kill wait waitaof",
    ),
    (
        "request_policy:all_nodes",
        "acl|deluser acl|save acl|setuser client|setinfo client|setname config|resetstat config|rewrite \
         config|set latency|doctor latency|graph latency|histogram latency|history latency|latest \
         latency|reset script|flush script|load slowlog|get slowlog|len slowlog|reset",
    ),
    ("request_policy:multi_shard", "del exists mget mset msetex touch unlink"),
    ("request_policy:special", "hotkeys|get hotkeys|reset hotkeys|start hotkeys|stop scan"),
    (
        "response_policy:all_succeeded",
        "acl|deluser acl|save acl|setuser client|setinfo client|setname config|resetstat config|rewrite \
         config|set flushall flushdb function|delete function|flush function|load function|restore \
         memory|purge mset msetex ping script|flush script|load slowlog|reset",
    ),
    ("response_policy:one_succeeded", "function|kill script|kill"),
    ("response_policy:agg_sum", "dbsize del exists latency|reset slowlog|len touch unlink"),
    ("response_policy:agg_min", "wait waitaof"),
    ("response_policy:agg_logical_and", "script|exists"),
    (
        "response_policy:special",
        "function|stats hotkeys|get info latency|doctor latency|graph latency|histogram latency|history \
         latency|latest memory|doctor memory|malloc-stats memory|stats randomkey scan",
    ),
    (
        "nondeterministic_output_order",
        "command command|docs command|info command|list function|list hgetall hkeys hvals keys module|list \
         sdiff sinter smembers sunion",
    ),
];

/// The tips of the command with this name.
pub(super) fn tips_of(name: &str) -> Vec<&'static str> {
    let has_tip = |commands: &str| commands.contains(name) && commands.split(' ').any(|it| it == name);
    TIPS.iter().filter(|(_, commands)| has_tip(commands)).map(|(tip, _)| *tip).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tips_belong_to_existing_commands() {
        for name in TIPS.iter().flat_map(|(_, commands)| commands.split(' ')) {
            assert!(crate::find_name(name.as_bytes()).is_some(), "{name}");
        }
        assert_eq!(tips_of("set"), [""; 0]);
        assert_eq!(tips_of("mset"), ["request_policy:multi_shard", "response_policy:all_succeeded"]);
    }
}
