//! Commands and options for streams, from Redis 8.2 on. Those that depend on consumer groups become scripts.

use super::super::requests::{Words, words};
use super::super::syntax::{Run, counted_list, is_one_of};

/// Maximum number of ids for one call of a script.
const IDS_MAX: usize = 100;

/// What a deletion does with the pending entries of groups: it keeps them, deletes them, or leaves entries
/// in the stream that a group has not acknowledged.
const POLICIES: [&str; 3] = ["keepref", "delref", "acked"];

/// The beginning of the scripts that delete entries. `may_delete` applies the policy in `ARGV[1]`.
const POLICY_FUNCTIONS: &str = "\
local key, policy = KEYS[1], string.lower(ARGV[1])
local groups = redis.call('XINFO', 'GROUPS', key)
local function sortable(id)
  local time, number = string.match(id, '^0*(%d+)-?0*(%d*)$')
  return string.rep('0', 20 - #time) .. time .. string.rep('0', 20 - #number) .. number
end
local function may_delete(id)
  for _, group in ipairs(groups) do
    if policy == 'delref' then
      redis.call('XACK', key, group[2], id)
    elseif policy == 'acked' then
      if sortable(id) > sortable(group[8]) then return false end
      if redis.call('XPENDING', key, group[2], id, id, 1)[1] then return false end
    end
  end
  return true
end
";

/// XDELEX and XACKDEL. The arguments are the policy, 1 if a group acknowledges, the group, and the ids.
const DELETE: &str = "\
for at = 4, #ARGV do
  local id = string.find(ARGV[at], '-', 1, true) and ARGV[at] or ARGV[at] .. '-0'
  if (ARGV[2] ~= '1' or redis.call('XACK', key, ARGV[3], id) == 1) and may_delete(id) then
    redis.call('XDEL', key, id)
  end
end";

/// Trims a stream. The arguments are the policy, MAXLEN or MINID, and the threshold. Unlike XDEL, XTRIM
/// keeps the lag of groups known, so it removes the entries before the first one that stays.
const TRIM: &str = "\
local by_length, length = string.lower(ARGV[2]) == 'maxlen', redis.call('XLEN', key)
local start, has_gap = '-', false
while not by_length or length > tonumber(ARGV[3]) do
  local entry = redis.call('XRANGE', key, start, '+', 'COUNT', 1)[1]
  if not entry or not by_length and sortable(entry[1]) >= sortable(ARGV[3]) then break end
  if may_delete(entry[1]) then
    length = length - 1
    if has_gap then redis.call('XDEL', key, entry[1]) else redis.call('XTRIM', key, 'MAXLEN', length) end
  else
    has_gap = true
  end
  start = '(' .. entry[1]
end";

/// XNACK. The arguments are the group, the mode, the option RETRYCOUNT or -1, 1 for FORCE, and the ids. The
/// entries get a consumer with an empty name, and are idle for as long as possible.
const RELEASE: &str = "\
local key, group, mode = KEYS[1], ARGV[1], string.lower(ARGV[2])
for at = 5, #ARGV do
  local id = string.find(ARGV[at], '-', 1, true) and ARGV[at] or ARGV[at] .. '-0'
  local pending = redis.call('XPENDING', key, group, id, id, 1)[1]
  if pending or ARGV[4] == '1' then
    local count = pending and pending[4] or 0
    if mode == 'silent' then count = math.max(count - 1, 0) end
    count = (mode == 'fatal' or count >= 2^63) and '9223372036854775807' or string.format('%.0f', count)
    if ARGV[3] ~= '-1' then count = ARGV[3] end
    redis.call('XCLAIM', key, group, '', 0, id, 'TIME', 0, 'RETRYCOUNT', count, 'FORCE', 'JUSTID')
  end
end";

/// Calls of a script with these arguments, which together have all ids.
fn calls(script: &str, key: &[u8], arguments: &[&[u8]], ids: Run<'_>) -> Vec<Words> {
    let head = words(&[&[b"EVAL", script.as_bytes(), b"1", key], arguments].concat());
    ids.chunks(IDS_MAX).map(|ids| [&head, ids].concat()).collect()
}

/// XADD and XTRIM without the options that quorate lacks.
pub(super) fn add_or_trim(command: &Words) -> Option<Vec<Words>> {
    let (head, mut rest) = command.split_at_checked(2)?;
    let (mut head, mut policy, mut trim, mut limit) = (head.to_vec(), None, &rest[..0], &rest[..0]);
    while let [option, after @ ..] = rest {
        let length = match &*option.to_ascii_lowercase() {
            b"maxlen" | b"minid" if after.first().is_some_and(|sign| is_one_of(sign, &["=", "~"])) => 3,
            b"idmp" => 3,
            b"maxlen" | b"minid" | b"limit" | b"idmpauto" => 2,
            b"nomkstream" | b"keepref" | b"delref" | b"acked" => 1,
            _ => break,
        };
        let (words, after) = rest.split_at_checked(length)?;
        match &*option.to_ascii_lowercase() {
            b"maxlen" | b"minid" => trim = words,
            b"limit" => limit = words,
            b"nomkstream" => head.push(option.clone()),
            b"delref" | b"acked" => policy = Some(option),
            // The source has already recognized repeated messages, and KEEPREF is the default.
            _ => {}
        }
        rest = after;
    }
    // The source replaces `~` by the exact result, but leaves LIMIT in the command.
    if trim.get(1).is_none_or(|sign| sign != b"~") {
        limit = &[];
    }
    let (Some(policy), [strategy, .., threshold]) = (policy, trim) else {
        return Some(vec![[&head, trim, limit, rest].concat()]);
    };
    let script = [POLICY_FUNCTIONS, TRIM].concat();
    let trim = words(&[b"EVAL", script.as_bytes(), b"1", &command[1], policy, strategy, threshold]);
    if is_one_of(&command[0], &["xadd"]) {
        Some(vec![[&head, rest].concat(), trim])
    } else {
        rest.is_empty().then(|| vec![trim])
    }
}

/// `XDELEX key [policy] IDS count id ...` and `XACKDEL key group [policy] IDS count id ...`
pub(super) fn delete(command: &Words) -> Option<Vec<Words>> {
    let (key, group, rest) = match &command[..] {
        [name, key, group, rest @ ..] if is_one_of(name, &["xackdel"]) => (key, Some(&group[..]), rest),
        [_, key, rest @ ..] => (key, None, rest),
        _ => return None,
    };
    let (ids, options) = counted_list(rest, "ids", 1)?;
    let policy = match &options[..] {
        [] => &b"keepref"[..],
        [policy] if is_one_of(policy, &POLICIES) => policy,
        _ => return None,
    };
    if group.is_none() && is_one_of(policy, &["keepref"]) {
        return Some(vec![[&words(&[b"XDEL", key]), ids].concat()]);
    }
    let arguments = [policy, if group.is_some() { b"1" } else { b"0" }, group.unwrap_or_default()];
    Some(calls(&[POLICY_FUNCTIONS, DELETE].concat(), key, &arguments, ids))
}

/// `XNACK key group SILENT | FAIL | FATAL IDS count id ... [RETRYCOUNT count] [FORCE]`
pub(super) fn release(command: &Words) -> Option<Vec<Words>> {
    let [_, key, group, mode, rest @ ..] = &command[..] else { return None };
    let (ids, mut options) = counted_list(rest, "ids", 1)?;
    let is_forced = options.extract_if(.., |option| is_one_of(option, &["force"])).count() > 0;
    let deliveries = match &options[..] {
        [] => &b"-1"[..],
        [option, count] if is_one_of(option, &["retrycount"]) => count,
        _ => return None,
    };
    let arguments = [&group[..], mode, deliveries, if is_forced { b"1" } else { b"0" }];
    is_one_of(mode, &["silent", "fail", "fatal"]).then(|| calls(RELEASE, key, &arguments, ids))
}
