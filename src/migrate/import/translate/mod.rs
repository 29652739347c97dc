//! Translates the commands that a server sends to its replicas, and writes to its append-only files, into
//! commands that quorate accepts from a client, with converted expiry times, and short enough for it.
//!
//! A server only passes on commands that have had an effect, so their conditions need no check. A command
//! that is not understood stays as it is: then it fails, and is reported.

mod hashes;
mod long_commands;
mod streams;

pub(super) use long_commands::set_each;
use quorate_rdb::read_payload;

use super::expiry::Expiries;
use super::parts::value_commands;
use super::requests::{Words, words};
use super::syntax::is_one_of;

/// Translates commands.
#[derive(Clone, Copy)]
pub(super) struct Translator {
    pub(super) expiries: Expiries,
    /// The Unix time in milliseconds from which relative expiry times count.
    pub(super) now: u64,
}

impl Translator {
    /// The commands that have the effect of `command`. Their number does not depend on `now`.
    ///
    /// # Errors
    ///
    /// Why the command cannot be copied.
    pub(super) fn translate(self, command: Words) -> Result<Vec<Words>, String> {
        let command = self.expiries.command(command, self.now);
        let translated = match &*command[0].to_ascii_lowercase() {
            // Messages are for the clients of the source. The other commands change no data, or only the
            // form in which a HyperLogLog is stored.
            b"ping" | b"replconf" | b"publish" | b"spublish" | b"pfcount" | b"pfdebug" => Some(Vec::new()),
            b"restore" | b"restore-asking" => self.restore(&command)?,
            b"hsetex" => hashes::set_with_expiry(&command, self),
            b"hgetex" => hashes::get_with_expiry(&command, self),
            b"hgetdel" => hashes::get_and_delete(&command),
            b"hpexpireat" | b"hpersist" => hashes::change_expiry(&command),
            b"xadd" | b"xtrim" => streams::add_or_trim(&command),
            _ => None,
        };
        let commands = translated.unwrap_or_else(|| vec![command]);
        Ok(commands.into_iter().flat_map(long_commands::divide).collect())
    }

    /// `RESTORE key ttl payload [option ...]`. The payload can contain expiry times, and can be longer than
    /// the cluster permits.
    fn restore(self, command: &Words) -> Result<Option<Vec<Words>>, String> {
        let [_, key, ttl, payload, options @ ..] = &command[..] else { return Ok(None) };
        let unit = if options.iter().any(|option| is_one_of(option, &["absttl"])) { "pxat" } else { "px" };
        let Some(time) = self.expiries.argument(unit.as_bytes(), ttl, self.now) else { return Ok(None) };
        let mut parts = Vec::new();
        read_payload(payload, &mut |part| parts.push(self.expiries.part(part).into_owned()))?;
        let mut commands = value_commands(key, &parts);
        commands.extend((ttl != b"0").then(|| words(&[b"PEXPIREAT", key, &time])));
        Ok(Some(commands))
    }
}

/// Whether the effect of the command with this name does not depend on the selected database.
pub(super) fn applies_to_all_databases(name: &[u8]) -> bool {
    is_one_of(name, &["function", "script", "flushall", "swapdb"])
}

/// Whether a translated command succeeds in the cluster whenever it has succeeded in the source, provided
/// that the cluster accepts it for a transaction. Other commands can fail because of a limit or an option.
pub(super) fn always_succeeds(command: &Words) -> bool {
    const NAMES: [&str; 40] = [
        "select",
        "del",
        "unlink",
        "pexpireat",
        "persist",
        "rename",
        "incr",
        "decr",
        "incrby",
        "decrby",
        "set",
        "setnx",
        "mset",
        "hset",
        "hmset",
        "hsetnx",
        "hdel",
        "hincrby",
        "lpush",
        "rpush",
        "lpop",
        "rpop",
        "lrem",
        "lset",
        "ltrim",
        "lmove",
        "rpoplpush",
        "sadd",
        "srem",
        "smove",
        "zadd",
        "zincrby",
        "zrem",
        "zpopmin",
        "zpopmax",
        "zremrangebyscore",
        "zremrangebyrank",
        "xack",
        "xclaim",
        "xdel",
    ];
    is_one_of(&command[0], &NAMES)
}

/// Whether a command of the source can succeed in the cluster with another result: it chooses among equal
/// elements, or is a script that a server before Redis 5 has sent.
pub(super) fn may_differ(command: &Words) -> bool {
    let has = |options: &[&str]| command.iter().skip(2).any(|word| is_one_of(word, options));
    match &*command[0].to_ascii_lowercase() {
        b"sort" => has(&["alpha"]) && has(&["by"]),
        b"georadius" | b"georadiusbymember" | b"geosearchstore" => has(&["count"]),
        b"eval" | b"evalsha" => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::super::syntax::{from_text, to_text};
    use super::*;

    #[test]
    fn newer_commands_become_older_ones() {
        let translator = Translator { expiries: Expiries::Unchanged, now: 1_000 };
        for (command, expected) in [
            ("HSETEX h FIELDS 1 a 1", "HSET h a 1"),
            ("HSETEX h FXX FIELDS 1 px 1 EX 2", "HSET h px 1; HPEXPIREAT h 3000 FIELDS 1 px"),
            ("HSETEX h UNKNOWN FIELDS 1 a 1", "HSETEX h UNKNOWN FIELDS 1 a 1"),
            ("HSETEX h FIELDS 2 a 1", "HSETEX h FIELDS 2 a 1"),
            ("HGETDEL h FIELDS 2 a b", "HDEL h a b"),
            ("HGETEX h PERSIST FIELDS 1 a", "HPERSIST h FIELDS 1 a"),
            ("HGETEX h PX 5 FIELDS 1 a", "HPEXPIREAT h 1005 FIELDS 1 a"),
            ("HPEXPIREAT h 5 FIELDS 1 a NX", "HPEXPIREAT h 5 NX FIELDS 1 a"),
            (
                "XADD s KEEPREF IDMP p m MAXLEN = 6 LIMIT 9 1-1 limit 1",
                "XADD s 1-1 limit 1; XIDMPRECORD s p m 1-1; XTRIM s MAXLEN = 6",
            ),
            ("XADD s MAXLEN = 6 LIMIT 9 ACKED 1-1 a b", "XADD s ACKED MAXLEN = 6 1-1 a b"),
            ("XADD s IDMP p repeated * a b", ""),
            ("XTRIM s MINID ~ 6 LIMIT 9", "XTRIM s MINID ~ 6 LIMIT 9"),
            ("PUBLISH channel text", ""),
        ] {
            let commands = translator.translate(from_text(command)).expect("it has no payload");
            assert_eq!(commands.iter().map(|words| to_text(words)).collect::<Vec<_>>().join("; "), expected);
        }
    }
}
