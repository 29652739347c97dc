//! Commands for the fields of hashes, from Redis 8 and Valkey 9.

use super::super::requests::{ELEMENTS_PER_COMMAND_MAX, Words, words};
use super::super::syntax::{Run, counted_list, is_one_of};
use super::Translator;

/// Sets fields without changing their expiry times, which HSET removes.
const SET_AND_KEEP_TIMES: &str = "\
for at = 1, #ARGV, 2 do
  local time = redis.call('HPEXPIRETIME', KEYS[1], 'FIELDS', 1, ARGV[at])[1]
  redis.call('HSET', KEYS[1], ARGV[at], ARGV[at + 1])
  if time > 0 then redis.call('HPEXPIREAT', KEYS[1], string.format('%.0f', time), 'FIELDS', 1, ARGV[at]) end
end";

/// Commands that consist of `head` and `FIELDS count field ...`.
fn for_fields(head: &[&[u8]], fields: Run<'_>) -> Vec<Words> {
    let command = |fields: Run<'_>| {
        [&words(head), &words(&[b"FIELDS", fields.len().to_string().as_bytes()]), fields].concat()
    };
    fields.chunks(ELEMENTS_PER_COMMAND_MAX).map(command).collect()
}

/// `HSETEX key [NX | XX] [FNX | FXX] [KEEPTTL | PXAT time | ...] FIELDS count field value ...`
pub(super) fn set_with_expiry(command: &Words, translator: Translator) -> Option<Vec<Words>> {
    let [_, key, rest @ ..] = &command[..] else { return None };
    let (pairs, mut options) = counted_list(rest, "fields", 2)?;
    options.retain(|option| !is_one_of(option, &["nx", "xx", "fnx", "fxx"]));
    let mut commands = vec![[&words(&[b"HSET", key]), pairs].concat()];
    match &options[..] {
        [] => {}
        [option] if is_one_of(option, &["keepttl"]) => {
            let head = words(&[b"EVAL", SET_AND_KEEP_TIMES.as_bytes(), b"1", key]);
            commands = pairs.chunks(ELEMENTS_PER_COMMAND_MAX).map(|pairs| [&head, pairs].concat()).collect();
        }
        [unit, number] => {
            let time = translator.expiries.argument(unit, number, translator.now)?;
            let fields: Words = pairs.iter().step_by(2).cloned().collect();
            commands.extend(for_fields(&[b"HPEXPIREAT", key, &time], &fields));
        }
        _ => return None,
    }
    Some(commands)
}

/// `HGETEX key [PERSIST | PXAT time | ...] FIELDS count field ...`
pub(super) fn get_with_expiry(command: &Words, translator: Translator) -> Option<Vec<Words>> {
    let [_, key, rest @ ..] = &command[..] else { return None };
    let (fields, options) = counted_list(rest, "fields", 1)?;
    match &options[..] {
        [] => Some(Vec::new()),
        [option] if is_one_of(option, &["persist"]) => Some(for_fields(&[b"HPERSIST", key], fields)),
        [unit, number] => {
            let time = translator.expiries.argument(unit, number, translator.now)?;
            Some(for_fields(&[b"HPEXPIREAT", key, &time], fields))
        }
        _ => None,
    }
}

/// `HGETDEL key FIELDS count field ...`
pub(super) fn get_and_delete(command: &Words) -> Option<Vec<Words>> {
    let [_, key, rest @ ..] = &command[..] else { return None };
    let (fields, options) = counted_list(rest, "fields", 1)?;
    options.is_empty().then(|| vec![[&words(&[b"HDEL", key]), fields].concat()])
}

/// HPEXPIREAT and HPERSIST. Redis 8 also accepts options after the fields, and any number of fields.
pub(super) fn change_expiry(command: &Words) -> Option<Vec<Words>> {
    let [name, key, rest @ ..] = &command[..] else { return None };
    let (fields, options) = counted_list(rest, "fields", 1)?;
    let head: Vec<&[u8]> = [name, key].into_iter().chain(&options).map(Vec::as_slice).collect();
    Some(for_fields(&head, fields))
}
