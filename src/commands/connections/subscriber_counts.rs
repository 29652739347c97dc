//! PUBLISH and PUBSUB where their replies must be equal on all nodes: in scripts, and with a token. They
//! count the [`Subscribers`] in the store, which the nodes report through the log.
//!
//! # Known limitations
//!
//! * A shard counts only the subscribers of its own nodes.

use std::collections::BTreeSet;

use quorate_base::codec;
use quorate_base::limits::PUBLISH_STEPS_MAX;
use quorate_store::subscribers::{Kind, Report, Subscribers};
use quorate_store::{ClusterTime, Rule, Store, Value};
use quorate_wire::resp::number::{matches, matches_with_work};

use crate::arguments::to_pattern;
use crate::execute::script_reply_bytes_max;
use crate::keyspace::searches;
use crate::{Arguments, Batch, CommandError, Invocation, Mark, Outcome, Run};

/// One step is enough to compare this many bytes.
const COMPARED_BYTES: u64 = 16;

/// The steps to find a name among those of all nodes.
const LOOKUP_STEPS: u64 = 16;

/// The reply to a report that the store has accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Receipt {
    /// The time of its log entry.
    pub logged_at: ClusterTime,
    /// [`Subscribers::counted_at`] when the report took effect.
    pub counted_at: Option<ClusterTime>,
}

impl Receipt {
    /// The receipt in a reply, if it is one.
    pub fn of(reply: &Value) -> Option<Receipt> {
        let Value::Bytes(bytes) = reply else { return None };
        codec::decode(bytes).ok().map(|(logged_at, counted_at)| Receipt { logged_at, counted_at })
    }
}

/// The command for a report. Its reply is a [`Receipt`], or nil if the store has forgotten the series.
pub fn reporting(report: &Report) -> Batch {
    Batch::one(&[&b"_subscribers"[..], &codec::encode(report)])
}

/// The command that removes the subscribers of a node.
pub fn forgetting(node: u16, series: u64) -> Batch {
    Batch::one(&[&b"_forget_subscribers"[..], &codec::encode(&(node, series))])
}

/// Whether the replies to a batch may depend on the subscribers in the store.
pub fn may_count(batch: &Batch) -> bool {
    let counts = |it: &Invocation<'_>| match it.command.run {
        Run::Publish { .. } => has_token(it),
        run => matches!(run, Run::Script { .. }),
    };
    batch
        .commands()
        .any(|it| counts(&it) || it.transaction().is_some_and(|mut all| all.any(|it| counts(&it))))
}

/// `_subscribers report`
pub(crate) fn report(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let report: Report = codec::decode(args[0]).map_err(|_| CommandError::syntax())?;
    let bytes_max = store.subscribers_bytes_max(report.node);
    let is_accepted = store.subscribers_mut().apply(&report, bytes_max);
    let node = store.subscribers().of_node(report.node).filter(|_| is_accepted);
    Ok(node.map_or(Value::Nil, |node| Value::bytes(&codec::encode(&(store.clock(), node.counted_before())))))
}

/// `_forget_subscribers series`
pub(crate) fn forget(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let (node, series) = codec::decode(args[0]).map_err(|_| CommandError::syntax())?;
    store.subscribers_mut().forget(node, series);
    Ok(Value::Okay)
}

/// The reply of the store to PUBLISH or SPUBLISH.
pub(crate) fn receivers(store: &mut Store, invocation: &Invocation<'_>, is_sharded: bool) -> Value {
    if !(store.version().has(Rule::SubscriberCounts) && (invocation.is_in_script || has_token(invocation))) {
        // The node of the client replaces the reply to a plain PUBLISH.
        return Value::Integer(0);
    }
    store.subscribers_mut().counted_at = Some(store.clock());
    let (subscribers, channel) = (store.subscribers(), invocation.words[0]);
    Value::Integer(match is_sharded {
        true => subscribers.count(Kind::ShardChannel, channel),
        false => subscribers.count(Kind::Channel, channel) + count_by_patterns(subscribers, channel),
    })
}

/// `PUBSUB NUMSUB [channel ...]` and `PUBSUB SHARDNUMSUB [channel ...]`
pub(crate) fn of_channels(store: &Store, names: &[&[u8]], kind: Kind) -> Outcome {
    check_reply(store, names.iter().map(|name| name.len() + 2 * Value::OWN_BYTES).sum())?;
    searches::count(LOOKUP_STEPS * names.len() as u64);
    let pair = |name: &&[u8]| [Value::bytes(name), Value::Integer(store.subscribers().count(kind, name))];
    Ok(Value::Array(names.iter().flat_map(pair).collect()))
}

/// `PUBSUB NUMPAT`
pub(crate) fn of_patterns(store: &Store) -> Value {
    let patterns = listed(store.subscribers(), Kind::Pattern).map(|(pattern, _)| pattern);
    let distinct: BTreeSet<&[u8]> = patterns.inspect(|_| searches::count(LOOKUP_STEPS)).collect();
    let listed = i64::try_from(distinct.len()).expect("the names have a size limit");
    Value::Integer(listed + unlisted_patterns(store.subscribers()))
}

/// `PUBSUB CHANNELS [pattern]` and `PUBSUB SHARDCHANNELS [pattern]`
pub(crate) fn channels(store: &Store, arguments: &[&[u8]], kind: Kind) -> Outcome {
    let pattern = match arguments {
        [] => b"*",
        [pattern] => to_pattern(pattern)?,
        _ => {
            return Err(CommandError::new(
                "unknown subcommand or wrong number of arguments. Try PUBSUB HELP.",
            ));
        }
    };
    if store.subscribers().nodes().any(|(_, node)| node.unlisted(kind) > 0) {
        return Err(CommandError::new("nothing was done: too many channels to list them in a script"));
    }
    let names = || listed(store.subscribers(), kind).map(|(name, _)| name);
    let steps = names().map(|name| LOOKUP_STEPS + steps_to_match(pattern, name).unwrap_or(0)).sum();
    searches::count(steps);
    if steps > store.script_steps_max() as u64 {
        // These steps stop the script before it gets the reply.
        return Ok(Value::Nil);
    }
    let found: BTreeSet<&[u8]> = names().filter(|name| matches(pattern, name)).collect();
    check_reply(store, found.iter().map(|name| name.len() + Value::OWN_BYTES).sum())?;
    Ok(Value::Array(found.into_iter().map(Value::bytes).collect()))
}

/// The subscribers of the patterns that match a channel. Patterns beyond the limit for steps count as
/// matches.
fn count_by_patterns(subscribers: &Subscribers, channel: &[u8]) -> i64 {
    let (mut sum, mut steps) = (unlisted_patterns(subscribers), 0);
    for (pattern, count) in listed(subscribers, Kind::Pattern) {
        steps += 1;
        let Some(more) = steps_to_match(pattern, channel) else { continue };
        let is_compared = steps + more <= PUBLISH_STEPS_MAX;
        let (is_match, work) = if is_compared { matches_with_work(pattern, channel) } else { (true, 0) };
        // The worst case is rare, and would let the patterns of other clients stop ordinary scripts.
        steps += more.min(work / COMPARED_BYTES);
        if is_match {
            sum += i64::from(count);
        }
    }
    searches::count(steps);
    sum
}

/// The steps of [`matches`] in the worst case. `None` if the literal beginning of the pattern excludes a
/// match.
fn steps_to_match(pattern: &[u8], name: &[u8]) -> Option<u64> {
    let is_literal = |byte: &u8| !matches!(byte, b'*' | b'?' | b'[' | b'\\');
    let equal = pattern.iter().zip(name).take_while(|(one, other)| one == other && is_literal(one)).count();
    let attempts = match &pattern[equal..] {
        [next, ..] if is_literal(next) => return None,
        [rest @ .., _] if rest.contains(&b'*') => name.len() - equal,
        _ => 1,
    };
    Some(1 + (pattern.len() - equal) as u64 * attempts as u64 / COMPARED_BYTES)
}

fn listed(subscribers: &Subscribers, kind: Kind) -> impl Iterator<Item = (&[u8], u32)> {
    subscribers.nodes().flat_map(move |(_, node)| node.listed(kind))
}

fn unlisted_patterns(subscribers: &Subscribers) -> i64 {
    subscribers.nodes().map(|(_, node)| i64::from(node.unlisted(Kind::Pattern))).sum()
}

fn has_token(invocation: &Invocation<'_>) -> bool {
    matches!(invocation.mark().and_then(Mark::without_names), Some(Mark::Token(..)))
}

fn check_reply(store: &Store, bytes: usize) -> Result<(), CommandError> {
    if bytes <= script_reply_bytes_max(store) { Ok(()) } else { Err(CommandError::reply_too_long()) }
}
