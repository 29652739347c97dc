//! Gives keys and fields their real expiry times when the cluster takes over.
//!
//! While the cluster follows a server, these times are in the distant future; see [`expiry`](super::expiry).

use quorate_client::Reply;
use quorate_console::Failure;
use quorate_store::Database;
use quorate_wire::resp::errors::ErrorKind;

use super::expiry::{DELAY, DELAYED_END};
use super::requests::{ATTEMPTS_MAX, Words, scan_page, words};
use super::target::Target;

/// Number of keys or fields whose times are checked together.
const GROUP_LENGTH: &[u8] = b"1000";

/// Number of hashes that are read together.
const HASHES_MAX: usize = 100;

/// Moves the times of keys back. Clients may already change them, so this is one step for each key.
const KEYS_SCRIPT: &str = "\
local delay, delayed_end = tonumber(ARGV[1]), tonumber(ARGV[2])
for _, key in ipairs(KEYS) do
  local time = redis.call('PEXPIRETIME', key)
  if time >= delay and time < delayed_end then
    redis.call('PEXPIREAT', key, string.format('%.0f', time - delay))
  end
end";

/// The same for fields of a hash, which a client may have replaced by another type.
const FIELDS_SCRIPT: &str = "\
local delay, delayed_end = tonumber(ARGV[1]), tonumber(ARGV[2])
if redis.call('TYPE', KEYS[1]).ok ~= 'hash' then return end
for at = 3, #ARGV do
  local time = redis.call('HPEXPIRETIME', KEYS[1], 'FIELDS', 1, ARGV[at])[1]
  if time >= delay and time < delayed_end then
    redis.call('HPEXPIREAT', KEYS[1], string.format('%.0f', time - delay), 'FIELDS', 1, ARGV[at])
  end
end";

/// Gives all keys and fields of the cluster their real expiry times.
pub(super) fn restore(target: &mut Target) -> Result<(), Failure> {
    for _ in 0..ATTEMPTS_MAX {
        let before = target.layout()?.owners;
        restore_found(target)?;
        // A key may have moved to a shard that was scanned already.
        if target.layout()?.owners == before {
            return Ok(());
        }
    }
    Err(Failure::io("slots keep moving between the shards. Repeat --switch when they have moved"))
}

fn restore_found(target: &mut Target) -> Result<(), Failure> {
    let databases = (0..Database::COUNT as u64).filter_map(|number| target.database(number).ok());
    for database in databases.collect::<Vec<_>>() {
        scan(target, database, &[], restore_keys)?;
        scan(target, database, &[b"TYPE", b"hash"], |target, database, hashes| {
            hashes.chunks(HASHES_MAX).try_for_each(|hashes| restore_fields(target, database, hashes))
        })?;
    }
    Ok(())
}

/// Calls `visit` with groups of the keys that SCAN finds with these options.
fn scan(
    target: &mut Target,
    database: u8,
    options: &[&[u8]],
    visit: impl Fn(&mut Target, u8, &[Vec<u8>]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    for part in target.parts() {
        let mut cursor = Some(b"0".to_vec());
        while let Some(position) = cursor {
            let scan = [&[b"SCAN", &position[..], b"COUNT", GROUP_LENGTH], options].concat();
            let scanned = target.run_on(part, database, &scan)?;
            let (next, keys) = scan_page(scanned).map_err(|reply| target.unexpected(&reply))?;
            visit(target, database, &keys)?;
            cursor = next;
        }
    }
    Ok(())
}

/// The call of a script for those `names` whose `times` are delayed. `None` if there are none, which saves a
/// write. The names are fields of `hash`, or keys without it.
fn script_call(hash: Option<&[u8]>, names: &[Vec<u8>], times: &[Reply]) -> Option<Words> {
    let delayed = DELAY.cast_signed()..DELAYED_END.cast_signed();
    let is_delayed =
        |(_, time): &(&Vec<u8>, &Reply)| matches!(time, Reply::Integer(time) if delayed.contains(time));
    let names: Words = names.iter().zip(times).filter(is_delayed).map(|(name, _)| name.clone()).collect();
    let limits = [DELAY, DELAYED_END].map(|time| time.to_string().into_bytes()).to_vec();
    let count = names.len().to_string();
    (!names.is_empty()).then(|| match hash {
        Some(hash) => [words(&[b"EVAL", FIELDS_SCRIPT.as_bytes(), b"1", hash]), limits, names].concat(),
        None => [words(&[b"EVAL", KEYS_SCRIPT.as_bytes(), count.as_bytes()]), names, limits].concat(),
    })
}

/// Removes the delay from the expiry times of keys.
fn restore_keys(target: &mut Target, database: u8, keys: &[Vec<u8>]) -> Result<(), Failure> {
    let requests: Vec<Words> = keys.iter().map(|key| words(&[b"PEXPIRETIME", key])).collect();
    let times = target.run_all_or_fail(database, &requests)?;
    // In a shard, the keys of a script must have one slot.
    let length = if target.has_shards() { 1 } else { keys.len().max(1) };
    let groups = keys.chunks(length).zip(times.chunks(length));
    let calls: Vec<Words> = groups.filter_map(|(keys, times)| script_call(None, keys, times)).collect();
    target.run_all_or_fail(database, &calls).map(drop)
}

/// Removes the delay from the expiry times of all fields of these hashes.
fn restore_fields(target: &mut Target, database: u8, hashes: &[Vec<u8>]) -> Result<(), Failure> {
    // A client has replaced the hash.
    let is_replaced = |reply: &Reply| reply.error().is_some_and(|error| ErrorKind::WrongType.matches(error));
    let mut cursors: Vec<(&[u8], Vec<u8>)> = hashes.iter().map(|hash| (&hash[..], b"0".to_vec())).collect();
    while !cursors.is_empty() {
        let scan =
            |(hash, cursor): &(&[u8], Vec<u8>)| words(&[b"HSCAN", hash, cursor, b"COUNT", GROUP_LENGTH]);
        let pages = target.run_all(database, &cursors.iter().map(scan).collect::<Vec<_>>())?;
        let mut reads = Vec::new();
        for ((hash, _), page) in std::mem::take(&mut cursors).into_iter().zip(pages) {
            if is_replaced(&page) {
                continue;
            }
            let (next, pairs) = scan_page(page).map_err(|reply| target.unexpected(&reply))?;
            cursors.extend(next.map(|cursor| (hash, cursor)));
            if !pairs.is_empty() {
                let head =
                    words(&[b"HPEXPIRETIME", hash, b"FIELDS", (pairs.len() / 2).to_string().as_bytes()]);
                reads.push(head.into_iter().chain(pairs.into_iter().step_by(2)).collect());
            }
        }
        let mut calls = Vec::new();
        for (reply, read) in target.run_all(database, &reads)?.iter().zip(&reads) {
            match reply {
                Reply::Array(times) => calls.extend(script_call(Some(&read[1]), &read[4..], times)),
                _ if is_replaced(reply) => {}
                _ => return Err(target.unexpected(reply)),
            }
        }
        target.run_all_or_fail(database, &calls)?;
    }
    Ok(())
}
