//! XGROUP, XACK, XPENDING, XCLAIM and XAUTOCLAIM: consumer groups and the entries that they have not
//! acknowledged.

use std::collections::BTreeMap;

use quorate_base::portable::to_usize;
use quorate_base::time::WallClock;
use quorate_store::stream::{GroupEditor, Pending, Stream, StreamId};
use quorate_store::{ClusterVersion, Keyspace, Rule, Value};

use super::entries::reply_entry;
use super::ids::{reply_id, to_end, to_id, to_range_id, to_start};
use super::references::DELIVERIES_MAX;
use super::{add_consumer, group_of, no_group, see_idle_consumer, stream_of, wall_time};
use crate::arguments::{Arguments, to_integer, to_option};
use crate::error::CommandError;
use crate::keyspace::collections::{reply, reply_within};
use crate::keyspace::events;
use crate::spec::Outcome;

/// The number of entries that XAUTOCLAIM claims without `COUNT`.
const CLAIMED_DEFAULT: usize = 100;

/// XAUTOCLAIM visits up to this many entries for each that it may claim.
const VISITS_PER_CLAIM: usize = 10;

/// Parses the id after which a group reads. `$` is the last id of the stream. `to_id` parses any other word:
/// XGROUP SETID accepts `-` and `+`, but XGROUP CREATE does not.
fn to_group_start(
    store: &Keyspace,
    args: &Arguments<'_>,
    to_id: fn(&[u8], u64) -> Result<StreamId, CommandError>,
) -> Result<StreamId, CommandError> {
    match args[2] {
        b"$" => Ok(stream_of(store, args)?.map_or(StreamId::MIN, |stream| stream.totals().last_id)),
        word => to_id(word, 0),
    }
}

/// Parses the options after the id: `ENTRIESREAD number` and, if `creates` is set, `MKSTREAM`.
fn to_group_options(args: &Arguments<'_>, creates: bool) -> Result<(Option<u64>, bool), CommandError> {
    let (mut entries_read, mut makes_stream) = (None, false);
    let mut options = args[3..].iter();
    while let Some(option) = options.next() {
        match &*to_option(option) {
            "mkstream" if creates => makes_stream = true,
            "entriesread" if options.len() > 0 => {
                let number = to_integer(options.next().expect("there is another word"))?;
                if number < -1 {
                    return Err(CommandError::new("value for ENTRIESREAD must be positive or -1"));
                }
                entries_read = u64::try_from(number).ok();
            }
            _ => {
                let name = args.command.split('|').next_back().unwrap_or_default();
                let text =
                    format!("unknown subcommand or wrong number of arguments for '{name}'. Try XGROUP HELP.");
                return Err(CommandError::new(&text));
            }
        }
    }
    Ok((entries_read, makes_stream))
}

/// From cluster version 6 on, a group cannot have read more entries than were ever added.
fn limit_entries_read(
    store: &Keyspace,
    args: &Arguments<'_>,
    read: Option<u64>,
) -> Result<Option<u64>, CommandError> {
    let added = stream_of(store, args)?.map_or(0, |stream| stream.totals().added);
    Ok(read.map(|read| if store.version().has(Rule::Redis8GroupCounters) { read.min(added) } else { read }))
}

/// `XGROUP CREATE key group id|$ [MKSTREAM] [ENTRIESREAD number]`
pub(super) fn create(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (entries_read, makes_stream) = to_group_options(args, true)?;
    if stream_of(store, args)?.is_none() && !makes_stream {
        return Err(CommandError::no_stream());
    }
    let entries_read = limit_entries_read(store, args, entries_read)?;
    let start = to_group_start(store, args, to_id)?;
    let create = |stream: &mut Stream| stream.create_group(args[1], start, entries_read);
    if store.change(&args.key(0)?, create)? {
        events::emit(store, args, "xgroup-create");
        Ok(Value::Okay)
    } else {
        Err(CommandError("BUSYGROUP Consumer Group name already exists".into()))
    }
}

/// Checks that the stream and the group in the arguments of XGROUP exist.
fn check_group(store: &Keyspace, args: &Arguments<'_>) -> Result<(), CommandError> {
    let stream = stream_of(store, args)?.ok_or_else(CommandError::no_stream)?;
    group_of(stream, args).map(drop)
}

/// Changes the group that the first two arguments name: the key and the group. The caller must have checked
/// that the group exists.
fn change_group<R>(
    store: &mut Keyspace,
    args: &Arguments<'_>,
    change: impl FnOnce(&mut GroupEditor<'_>) -> R,
) -> Result<R, CommandError> {
    let result = store.change(&args.key(0)?, |stream: &mut Stream| stream.change_group(args[1], change))?;
    Ok(result.expect("the group was checked"))
}

/// `XGROUP SETID key group id|$ [ENTRIESREAD number]`
pub(super) fn set_id(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (entries_read, _) = to_group_options(args, false)?;
    check_group(store, args)?;
    let entries_read = limit_entries_read(store, args, entries_read)?;
    let start = to_group_start(store, args, to_range_id)?;
    change_group(store, args, |group| {
        group.group.last_id = start;
        group.group.entries_read = entries_read;
    })?;
    events::emit(store, args, "xgroup-setid");
    Ok(Value::Okay)
}

/// `XGROUP DESTROY key group`
pub(super) fn destroy(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    stream_of(store, args)?.ok_or_else(CommandError::no_stream)?;
    let removed = store.change(&args.key(0)?, |stream: &mut Stream| stream.destroy_group(args[1]))?;
    let Some(removed) = removed else { return Ok(Value::flag(false)) };
    store.discard(removed);
    events::emit(store, args, "xgroup-destroy");
    Ok(Value::flag(true))
}

/// `XGROUP CREATECONSUMER key group consumer`
pub(super) fn create_consumer(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    check_group(store, args)?;
    Ok(Value::flag(add_consumer(store, &args.key(0)?, args[1], args[2])?))
}

/// `XGROUP DELCONSUMER key group consumer`
pub(super) fn delete_consumer(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    check_group(store, args)?;
    let pending = change_group(store, args, |group| group.delete_consumer(args[2]))?;
    if pending.is_some() {
        events::emit(store, args, "xgroup-delconsumer");
    }
    Ok(Value::count(pending.unwrap_or(0)))
}

/// `XACK key group id ...`
pub(super) fn acknowledge(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    if stream_of(store, args)?.and_then(|stream| stream.groups().get(args[1])).is_none() {
        return Ok(Value::Integer(0));
    }
    let ids = args[2..].iter().map(|word| to_id(word, 0)).collect::<Result<Vec<_>, _>>()?;
    let acknowledge = |group: &mut GroupEditor<'_>| ids.iter().filter(|id| group.acknowledge(**id)).count();
    change_group(store, args, acknowledge).map(Value::count)
}

/// How long ago an entry was delivered, in milliseconds.
pub(super) fn idle(now: WallClock, then: WallClock) -> u64 {
    now.0.saturating_sub(then.0)
}

/// Whether a pending entry was released, or has been idle for at least this many milliseconds.
pub(super) fn is_idle(now: WallClock, pending: &Pending, min_idle: u64) -> bool {
    pending.is_released() || idle(now, pending.delivered_at) >= min_idle
}

/// The number of deliveries after another one.
pub(super) fn count_delivery(before: u64, version: ClusterVersion) -> u64 {
    before.saturating_add(1).min(if version.has(Rule::Redis8GroupCounters) {
        DELIVERIES_MAX
    } else {
        u64::MAX
    })
}

/// `XPENDING key group [[IDLE time] start end count [consumer]]`
pub(super) fn pending(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let (min_idle, range) = match args.from(2) {
        [option, rest @ ..] if to_option(option) == "idle" => match rest {
            [time, rest @ ..] if rest.len() >= 3 => (u64::try_from(to_integer(time)?).unwrap_or(0), rest),
            // An invalid time is reported before a missing count.
            [time, _, ..] if store.version().has(Rule::Redis8ArgumentChecks) => {
                return to_integer(time).and(Err(CommandError::syntax()));
            }
            _ => return Err(CommandError::syntax()),
        },
        rest => (0, rest),
    };
    let range = match range {
        [] => None,
        [start, end, count, consumer @ ..] if consumer.len() <= 1 => {
            let count = to_usize(to_integer(count)?).unwrap_or(0);
            Some((to_start(start)?, to_end(end)?, count, consumer.first().copied()))
        }
        _ => return Err(CommandError::syntax()),
    };
    let stream = stream_of(store, args)?;
    let found = stream.and_then(|stream| Some((stream.groups(), stream.groups().get(args[1])?)));
    let (groups, group) = found.ok_or_else(|| no_group(args[0], args[1], ""))?;
    let Some((start, end, count, name)) = range else {
        let mut all = groups.pending(&group, StreamId::MIN, StreamId::MAX);
        let Some((first, _)) = all.next() else {
            return Ok(Value::Array(vec![Value::Integer(0), Value::Nil, Value::Nil, Value::NilArray]));
        };
        let last = all.next_back().map_or(first, |(last, _)| last);
        let owners = groups.consumers(&group).map(|(name, it)| (name, groups.owned_count(&group, &it)));
        let owners = reply(owners.filter(|(_, count)| *count > 0).map(|(name, count)| {
            Value::Array(vec![Value::bytes(name), Value::bytes(count.to_string().as_bytes())])
        }))?;
        let total = Value::count(groups.pending_count(&group));
        return Ok(Value::Array(vec![total, reply_id(first), reply_id(last), Value::Array(owners)]));
    };
    let now = store.wall_offset().wall(store.now());
    let entries: Box<dyn Iterator<Item = (StreamId, Pending)>> = match name {
        None => Box::new(groups.pending(&group, start, end)),
        Some(name) => match groups.consumer(&group, name) {
            Some(consumer) => Box::new(groups.owned(&group, &consumer, start, end)),
            None => return Ok(Value::Array(Vec::new())),
        },
    };
    let entries = entries.filter(|(_, pending)| is_idle(now, pending, min_idle)).take(count);
    let entries = entries.map(|(id, pending)| {
        let idle = if pending.is_released() { -1 } else { idle(now, pending.delivered_at).cast_signed() };
        let idle = Value::Integer(idle);
        let deliveries = Value::Integer(pending.deliveries.cast_signed());
        Value::Array(vec![reply_id(id), Value::bytes(groups.owner(&group, &pending)), idle, deliveries])
    });
    reply(entries).map(Value::Array)
}

/// How XCLAIM and XAUTOCLAIM deliver entries to another consumer.
struct Claim {
    /// Entries that were delivered more recently are not claimed, in milliseconds.
    min_idle: u64,
    delivered_at: WallClock,
    /// How often the entries count as delivered. `None`: once more than before.
    deliveries: Option<u64>,
    /// Whether entries that are not pending are claimed, too.
    is_forced: bool,
    /// Whether the reply has only ids. Then the number of deliveries stays the same.
    only_ids: bool,
}

impl Claim {
    /// The number of deliveries after the claim. `before`: that of a pending entry.
    fn deliveries(&self, before: Option<u64>, version: ClusterVersion) -> u64 {
        let before = before.unwrap_or(1);
        self.deliveries.unwrap_or(if self.only_ids { before } else { count_delivery(before, version) })
    }
}

/// What a claim does with an entry.
enum Step {
    /// Delivers it, and then it was delivered this often.
    Deliver(StreamId, u64),
    /// Removes it from the pending entries, because it was deleted.
    Forget(StreamId),
}

/// Executes the steps of XCLAIM or XAUTOCLAIM, after the size of the reply was checked. Creates the
/// consumer. Raises the last delivered id of the group to `last_id` (option `LASTID`).
fn apply(
    store: &mut Keyspace,
    args: &Arguments<'_>,
    steps: &[Step],
    (last_id, delivered_at): (StreamId, WallClock),
) -> Result<(), CommandError> {
    let (now, version) = (wall_time(store), store.version());
    let is_delivered = steps.iter().any(|step| matches!(step, Step::Deliver(..)));
    if is_delivered {
        add_consumer(store, &args.key(0)?, args[1], args[2])?;
    } else {
        see_idle_consumer(store, &args.key(0)?, args[1], args[2])?;
    }
    change_group(store, args, |group| {
        group.keep_order(version);
        group.group.last_id = group.group.last_id.max(last_id);
        let consumer = if is_delivered { group.see_consumer(args[2], now) } else { None };
        for step in steps {
            match (step, consumer) {
                (Step::Deliver(id, deliveries), Some(consumer)) => {
                    group.deliver(*id, &consumer, delivered_at, *deliveries);
                }
                (Step::Deliver(..), None) => unreachable!("the consumer was added"),
                (Step::Forget(id), _) => drop(group.acknowledge(*id)),
            }
        }
    })
}

/// `XCLAIM key group consumer min-idle id ... [IDLE time] [TIME time] [RETRYCOUNT count] [FORCE] [JUSTID]
/// [LASTID id]`
pub(super) fn claim(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let now = wall_time(store);
    let stream = stream_of(store, args)?;
    let found = stream.and_then(|stream| Some((stream, stream.groups().get(args[1])?)));
    let (stream, group) = found.ok_or_else(|| no_group(args[0], args[1], ""))?;
    let min_idle = to_time(args[3], "min-idle-time argument for XCLAIM")?;
    let ids: Vec<StreamId> = args[4..].iter().map_while(|word| to_id(word, 0).ok()).collect();
    let (claim, last_id) = to_claim(args, 4 + ids.len(), min_idle, now)?;
    let (mut steps, groups) = (Vec::new(), stream.groups());
    // For the entries that this command has claimed: whether they are still idle for long enough, and their
    // deliveries. An id can be repeated.
    let mut claimed: BTreeMap<StreamId, (bool, u64)> = BTreeMap::new();
    let replies = ids.iter().filter_map(|id| {
        let pending = claimed.get(id).copied().or_else(|| {
            let (_, pending) = groups.pending(&group, *id, *id).next()?;
            Some((is_idle(now, &pending, claim.min_idle), pending.deliveries))
        });
        let Some(entry) = stream.get(*id) else {
            steps.extend(pending.map(|_| Step::Forget(*id)));
            return None;
        };
        let is_claimed = match &pending {
            Some((is_idle, _)) => *is_idle,
            None => claim.is_forced,
        };
        is_claimed.then(|| {
            let deliveries = claim.deliveries(pending.map(|(_, deliveries)| deliveries), store.version());
            claimed.insert(*id, (idle(now, claim.delivered_at) >= claim.min_idle, deliveries));
            steps.push(Step::Deliver(*id, deliveries));
            if claim.only_ids { reply_id(*id) } else { reply_entry(&entry) }
        })
    });
    let replies = reply_within(args.reply_bytes_max, replies)?;
    apply(store, args, &steps, (last_id, claim.delivered_at))?;
    Ok(Value::Array(replies))
}

/// Parses an integer of XCLAIM or XAUTOCLAIM: a time in milliseconds, or the count after `RETRYCOUNT`. `name`
/// describes the argument in the error.
fn to_time(word: &[u8], name: &str) -> Result<i64, CommandError> {
    to_integer(word).map_err(|_| CommandError::new(&format!("Invalid {name}")))
}

/// Parses the options of XCLAIM, which begin at `first`. Also returns the id after `LASTID`.
fn to_claim(
    args: &Arguments<'_>,
    first: usize,
    min_idle: i64,
    now: WallClock,
) -> Result<(Claim, StreamId), CommandError> {
    let min_idle = u64::try_from(min_idle).unwrap_or(0);
    let mut claim =
        Claim { min_idle, delivered_at: now, deliveries: None, is_forced: false, only_ids: false };
    let (mut last_id, mut rest) = (StreamId::MIN, args.from(first));
    // A time in the future would be an error of the client's clock, so it counts as now.
    let to_delivery =
        |time: i64| u64::try_from(time).ok().filter(|time| *time <= now.0).map_or(now, WallClock);
    while let Some((option, after)) = rest.split_first() {
        rest = match (&*to_option(option), after) {
            ("force", _) => {
                claim.is_forced = true;
                after
            }
            ("justid", _) => {
                claim.only_ids = true;
                after
            }
            ("idle", [time, after @ ..]) => {
                let time = to_time(time, "IDLE option argument for XCLAIM")?;
                claim.delivered_at = to_delivery(now.0.cast_signed().saturating_sub(time));
                after
            }
            ("time", [time, after @ ..]) => {
                claim.delivered_at = to_delivery(to_time(time, "TIME option argument for XCLAIM")?);
                after
            }
            ("retrycount", [count, after @ ..]) => {
                claim.deliveries =
                    u64::try_from(to_time(count, "RETRYCOUNT option argument for XCLAIM")?).ok();
                after
            }
            ("lastid", [id, after @ ..]) => {
                last_id = to_id(id, 0)?;
                after
            }
            _ => {
                let text = format!("Unrecognized XCLAIM option '{}'", String::from_utf8_lossy(option));
                return Err(CommandError::new(&text));
            }
        };
    }
    Ok((claim, last_id))
}

/// `XAUTOCLAIM key group consumer min-idle start [COUNT count] [JUSTID]`
pub(super) fn claim_next(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let now = wall_time(store);
    let min_idle = to_time(args[3], "min-idle-time argument for XAUTOCLAIM")?;
    let min_idle = u64::try_from(min_idle).unwrap_or(0);
    let start = to_start(args[4])?;
    let (mut count, mut only_ids) = (CLAIMED_DEFAULT, false);
    let mut options = args[5..].iter();
    while let Some(option) = options.next() {
        match &*to_option(option) {
            "count" if options.len() > 0 => {
                let number = to_integer(options.next().expect("there is another word")).ok();
                let number = number.and_then(to_usize);
                count = number
                    .filter(|number| (1..=usize::MAX >> 5).contains(number))
                    .ok_or_else(|| CommandError::new("COUNT must be > 0"))?;
            }
            "justid" => only_ids = true,
            _ => return Err(CommandError::syntax()),
        }
    }
    let claim = Claim { min_idle, delivered_at: now, deliveries: None, is_forced: false, only_ids };
    let stream = stream_of(store, args)?;
    let found = stream.and_then(|stream| Some((stream, stream.groups().get(args[1])?)));
    let (stream, group) = found.ok_or_else(|| no_group(args[0], args[1], ""))?;
    let mut visits = count.saturating_mul(VISITS_PER_CLAIM);
    let (mut steps, mut deleted, mut next) = (Vec::new(), Vec::new(), StreamId::MIN);
    let mut pending = stream.groups().pending(&group, start, StreamId::MAX);
    let replies = std::iter::from_fn(|| {
        for (id, pending) in pending.by_ref() {
            if visits == 0 || count == 0 {
                next = id;
                return None;
            }
            visits -= 1;
            let Some(entry) = stream.get(id) else {
                steps.push(Step::Forget(id));
                deleted.push(reply_id(id));
                count -= 1;
                continue;
            };
            if is_idle(now, &pending, claim.min_idle) {
                steps.push(Step::Deliver(id, claim.deliveries(Some(pending.deliveries), store.version())));
                count -= 1;
                return Some(if only_ids { reply_id(id) } else { reply_entry(&entry) });
            }
        }
        None
    });
    let replies = reply_within(args.reply_bytes_max, replies)?;
    drop(pending);
    apply(store, args, &steps, (StreamId::MIN, now))?;
    Ok(Value::Array(vec![reply_id(next), Value::Array(replies), Value::Array(deleted)]))
}
