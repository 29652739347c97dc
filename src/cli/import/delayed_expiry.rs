//! Keeps keys until the source deletes them.
//!
//! While a cluster follows a server, it must not delete keys by itself: just before a key expires, a client
//! of the source may have extended its time, and the command is still on its way. So all expiry times are
//! moved into the distant future, by [`DELAY`]. When the cluster takes over, [`restore`] moves them back.
//!
//! Known limitation: fields of hashes keep their own expiry times.

use super::super::Failure;
use super::super::client::Reply;
use super::Words;
use super::target::Target;
use crate::store::Database;

/// More than 1,100 years, in milliseconds. No other expiry time is as late.
pub(super) const DELAY: u64 = 1 << 45;

/// Number of keys whose times are checked together.
const GROUP_LENGTH: usize = 1_000;

/// Moves the times of keys back. Clients may already change them, so this is one step for each key.
const SCRIPT: &str = "\
for _, key in ipairs(KEYS) do
  local time = redis.call('PEXPIRETIME', key)
  if time >= tonumber(ARGV[1]) then
    redis.call('PEXPIREAT', key, string.format('%.0f', time - tonumber(ARGV[1])))
  end
end";

/// Changes a command that the source has sent, so that its key expires later by [`DELAY`]. `now` is the Unix
/// time in milliseconds: servers before Redis 7 send times relative to it.
pub(super) fn delay(mut words: Words, now: u64) -> Words {
    let name = words[0].to_ascii_lowercase();
    let later = |word: &[u8], factor: u64, start: u64| {
        let number = std::str::from_utf8(word).ok().and_then(|text| text.parse::<i64>().ok());
        let time = number.map_or(0, |number| u64::try_from(number).unwrap_or(0).saturating_mul(factor));
        time.saturating_add(start).saturating_add(DELAY).to_string().into_bytes()
    };
    // The factor to milliseconds, and the time from which the number counts.
    let unit = |name: &[u8]| match name {
        b"ex" | b"expire" | b"setex" => Some((1000, now)),
        b"px" | b"pexpire" | b"psetex" => Some((1, now)),
        b"exat" | b"expireat" => Some((1000, 0)),
        b"pxat" | b"pexpireat" => Some((1, 0)),
        _ => None,
    };
    match (&name[..], unit(&name)) {
        (b"set" | b"getex", _) => {
            for at in (if name == b"set" { 3 } else { 2 })..words.len().saturating_sub(1) {
                if let Some((factor, start)) = unit(&words[at].to_ascii_lowercase()) {
                    words[at + 1] = later(&words[at + 1], factor, start);
                    words[at] = b"PXAT".to_vec();
                    break;
                }
            }
        }
        (b"setex" | b"psetex", Some((factor, start))) if words.len() == 4 => {
            let (time, value) = (later(&words[2], factor, start), words.pop().expect("a value"));
            words.truncate(2);
            words[0] = b"SET".to_vec();
            words.extend([value, b"PXAT".to_vec(), time]);
        }
        (b"restore", _) if words.len() > 3 && words[2] != b"0" => {
            let is_absolute = words[4..].iter().any(|word| word.eq_ignore_ascii_case(b"absttl"));
            words[2] = later(&words[2], 1, if is_absolute { 0 } else { now });
            if !is_absolute {
                words.push(b"ABSTTL".to_vec());
            }
        }
        (_, Some((factor, start))) if words.len() > 2 => {
            words[0] = b"PEXPIREAT".to_vec();
            words[2] = later(&words[2], factor, start);
        }
        _ => {}
    }
    words
}

/// Gives all keys of the cluster their real expiry times.
pub(super) fn restore(target: &mut Target) -> Result<(), Failure> {
    for database in Database::all().map(Database::number) {
        let mut cursor = b"0".to_vec();
        loop {
            let count = GROUP_LENGTH.to_string();
            let scanned = target.run(database, &[b"SCAN", &cursor[..], b"COUNT", count.as_bytes()])?;
            let Reply::Array(mut parts) = scanned else { return Err(target.unexpected(&scanned)) };
            let (Some(Reply::Array(keys)), Some(Reply::Bulk(next))) = (parts.pop(), parts.pop()) else {
                return Err(target.unexpected(&Reply::Nil));
            };
            let keys =
                keys.into_iter().filter_map(|key| if let Reply::Bulk(key) = key { Some(key) } else { None });
            restore_keys(target, database, keys.collect())?;
            if next == b"0" {
                break;
            }
            cursor = next;
        }
    }
    Ok(())
}

/// Subtracts `DELAY` from the expiry times of those keys that still have it. Reads the times first, so that
/// the script, which is a write, gets only these keys.
fn restore_keys(target: &mut Target, database: u8, mut keys: Words) -> Result<(), Failure> {
    let requests: Vec<Words> = keys.iter().map(|key| vec![b"PEXPIRETIME".to_vec(), key.clone()]).collect();
    let mut times = target.run_all(database, &requests)?.into_iter();
    keys.retain(|_| matches!(times.next(), Some(Reply::Integer(time)) if time >= DELAY.cast_signed()));
    if keys.is_empty() {
        return Ok(());
    }
    let head = [b"EVAL".to_vec(), SCRIPT.as_bytes().to_vec(), keys.len().to_string().into_bytes()];
    let words = head.into_iter().chain(keys).chain([DELAY.to_string().into_bytes()]);
    let reply = target.run(database, &words.collect::<Words>())?;
    if reply.is_error() { Err(target.unexpected(&reply)) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_commands_that_set_an_expiry_time_are_delayed() {
        let delayed = |text: &str| {
            let words = text.split(' ').map(|word| word.as_bytes().to_vec()).collect();
            let words = delay(words, 1_000).into_iter().map(|word| String::from_utf8(word).expect("text"));
            words.collect::<Vec<_>>().join(" ")
        };
        let at = |time: u64| (DELAY + time).to_string();
        for (command, expected) in [
            ("SET k v", "SET k v".to_owned()),
            ("SET px ex", "SET px ex".to_owned()),
            ("SET k v PXAT 5", format!("SET k v PXAT {}", at(5))),
            ("set k v nx EX 5", format!("set k v nx PXAT {}", at(6_000))),
            ("SETEX k 5 v", format!("SET k v PXAT {}", at(6_000))),
            ("PEXPIREAT k 7", format!("PEXPIREAT k {}", at(7))),
            ("expire k 7 NX", format!("PEXPIREAT k {} NX", at(8_000))),
            ("RESTORE k 0 x ABSTTL", "RESTORE k 0 x ABSTTL".to_owned()),
            ("RESTORE k 7 x REPLACE", format!("RESTORE k {} x REPLACE ABSTTL", at(1_007))),
            ("RESTORE k 7 x absttl", format!("RESTORE k {} x absttl", at(7))),
            ("PERSIST k", "PERSIST k".to_owned()),
        ] {
            assert_eq!(delayed(command), expected);
        }
    }
}
