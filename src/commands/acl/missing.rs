//! Commands that only Redis has. Rules for them are accepted, so that rules for users can be copied from
//! Redis.
//!
//! Rules for other unknown names remain an error: otherwise a misspelt rule like `-flushal` would permit a
//! command that it should forbid.

/// Whether a command, or the container of a subcommand, is in the list.
pub(crate) fn is_missing(name: &str) -> bool {
    let container = name.split('|').next().unwrap_or(name);
    [name, container].iter().any(|name| MISSING.binary_search(name).is_ok())
}

/// The commands of Redis 8.2 without its modules, in alphabetical order. The list decides which rules are
/// valid in log entries, so it must not change without a new cluster version. If quorate gets one of the
/// commands, it remains in the list.
const MISSING: &[&str] = &[
    "bgrewriteaof",
    "bgsave",
    "cluster|addslots",
    "cluster|addslotsrange",
    "cluster|bumpepoch",
    "cluster|count-failure-reports",
    "cluster|delslots",
    "cluster|delslotsrange",
    "cluster|failover",
    "cluster|flushslots",
    "cluster|forget",
    "cluster|meet",
    "cluster|replicate",
    "cluster|reset",
    "cluster|saveconfig",
    "cluster|set-config-epoch",
    "cluster|setslot",
    "cluster|slaves",
    "debug",
    "dump",
    "eval",
    "eval_ro",
    "evalsha",
    "evalsha_ro",
    "failover",
    "fcall",
    "fcall_ro",
    "function",
    "geosearchstore",
    "lastsave",
    "lolwut",
    "memory|doctor",
    "memory|malloc-stats",
    "memory|purge",
    "memory|stats",
    "migrate",
    "module",
    "monitor",
    "pfdebug",
    "pfselftest",
    "psync",
    "replconf",
    "replicaof",
    "restore",
    "restore-asking",
    "save",
    "script",
    "slaveof",
    "sync",
    "vadd",
    "vcard",
    "vdim",
    "vemb",
    "vgetattr",
    "vinfo",
    "vismember",
    "vlinks",
    "vrandmember",
    "vrange",
    "vrem",
    "vsetattr",
    "vsim",
    "waitaof",
    "xack",
    "xackdel",
    "xadd",
    "xautoclaim",
    "xcfgset",
    "xclaim",
    "xdel",
    "xdelex",
    "xgroup",
    "xinfo",
    "xlen",
    "xpending",
    "xrange",
    "xread",
    "xreadgroup",
    "xrevrange",
    "xsetid",
    "xtrim",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_of_redis_are_missing() {
        assert!(MISSING.is_sorted());
        for name in ["debug", "eval", "script", "script|load", "cluster|failover", "xadd"] {
            assert!(is_missing(name), "{name}");
        }
        for name in ["get", "flushal", "client|kill", "cluster|nosuch", "debu", ""] {
            assert!(!is_missing(name), "{name}");
        }
    }
}
