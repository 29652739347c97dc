//! Sorted sets: members with scores.

use quorate_store::{
    ClusterVersion, Key, Keyspace, Rule, Score, ScoreChange, SortedSet, SortedSetRef, Value, update_score,
};
use quorate_wire::resp::number::{format_double, format_f64};

use super::score_ranges::{By, Query};
use super::weighted_sets::{Combination, Combined, Output, combine};
use crate::arguments::{Arguments, to_option};
use crate::error::CommandError;
use crate::help::tips;
use crate::keyspace::collections::{
    SCANNED_AT_ONCE_MAX, Scan, Shape, check_count, numbered_keys, random_positions, reply, reply_strings,
    reply_within, to_count, to_random_options,
};
use crate::keyspace::lists::to_pop_count;
use crate::keyspace::set::sets::replace;
use crate::keyspace::{copies, events, work};
use crate::properties::{ScriptWork, Temporary};
use crate::spec::{Command, Keys, Outcome, Run, commands, usage};

pub(crate) const COMMANDS: &[Command] = commands! {
    "zadd" -4 [WRITE DENYOOM FAST VERSION_4 SHORT_REPLY] [SORTEDSET] Keys::One(usage::RW_UPDATE),
        "sorted-set" "1.2.0" "O(log N) for each member, with N members"
        "Adds members to a sorted set, or changes their scores."
        syntax "key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]"
        => Run::Write(add),
        unchanged: |store, args| has_members(store, args).then_some(Value::Integer(0));
    "zincrby" 4 [WRITE DENYOOM FAST VERSION_4 SHORT_REPLY] [SORTEDSET] Keys::One(usage::RW_ACCESS_UPDATE),
        "sorted-set" "1.2.0" "O(log N) with N members"
        "Increments the score of a member."
        syntax "key increment member"
        => Run::Write(increment);
    "zrem" -3 [WRITE FAST VERSION_4 SHORT_REPLY] [SORTEDSET] Keys::One(usage::RW_DELETE),
        "sorted-set" "1.2.0" "O(M log N) with N members, M of them to remove"
        "Removes members from a sorted set."
        syntax "key member [member ...]"
        => Run::Write(remove);
    "zscore" 3 [READONLY FAST VERSION_4 SHORT_REPLY] [SORTEDSET] Keys::One(usage::RO_ACCESS),
        "sorted-set" "1.2.0" "O(1)"
        "Returns the score of a member."
        syntax "key member"
        => Run::Read(|store, args| Ok(score_of(set_of(store, args)?, args[1])));
    "zmscore" -3 [READONLY FAST VERSION_4] [SORTEDSET] Keys::One(usage::RO_ACCESS),
        "sorted-set" "6.2.0" "O(N) with N members requested"
        "Returns the scores of several members."
        syntax "key member [member ...]"
        => Run::Read(scores);
    "zcard" 2 [READONLY FAST VERSION_4 SHORT_REPLY] [SORTEDSET] Keys::One(usage::RO),
        "sorted-set" "1.2.0" "O(1)"
        "Returns the number of members of a sorted set."
        syntax "key"
        => Run::Read(|store, args| Ok(Value::count(set_of(store, args)?.map_or(0, SortedSetRef::len))));
    "zrank" -3 [READONLY FAST VERSION_4] [SORTEDSET] Keys::One(usage::RO_ACCESS),
        "sorted-set" "2.0.0" "O(log N) with N members"
        "Returns the position of a member, from the lowest score."
        syntax "key member [WITHSCORE]"
        => Run::Read(|store, args| rank(store, args, false));
    "zrevrank" -3 [READONLY FAST VERSION_4] [SORTEDSET] Keys::One(usage::RO_ACCESS),
        "sorted-set" "2.0.0" "O(log N) with N members"
        "Returns the position of a member, from the highest score."
        syntax "key member [WITHSCORE]"
        => Run::Read(|store, args| rank(store, args, true));
    "zcount" 4 [READONLY FAST VERSION_4 SHORT_REPLY] [SORTEDSET] Keys::One(usage::RO_ACCESS),
        "sorted-set" "2.0.0" "O(log N) with N members"
        "Returns the number of members with a score in a range."
        syntax "key min max"
        => Run::Read(|store, args| count(store, args, By::Score));
    "zlexcount" 4 [READONLY FAST VERSION_4] [SORTEDSET] Keys::One(usage::RO_ACCESS),
        "sorted-set" "2.8.9" "O(log N) with N members"
        "Returns the number of members with a name in a range."
        syntax "key min max"
        => Run::Read(|store, args| count(store, args, By::Name));
    "zrange" -4 [READONLY VERSION_4] [SORTEDSET] Keys::One(usage::RO_ACCESS),
        "sorted-set" "1.2.0" "O(log N+M) with N members, M of them returned"
        "Returns the members in a range of positions, scores or names."
        syntax "key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]"
        => Run::Read(|store, args| range(store, args, &Query::parse(args, 1, store.version())?)),
        work: |store, args| work::of_range(store, args, &Query::parse(args, 1, store.version())?);
    "zrevrange" -4 [READONLY VERSION_4] [SORTEDSET] Keys::One(usage::RO_ACCESS),
        "sorted-set" "1.2.0" "O(log N+M) with N members, M of them returned"
        "Returns the members in a range of positions, from the highest score."
        syntax "key start stop [WITHSCORES]"
        => Run::Read(|store, args| range(store, args, &Query::parse_old(args, By::Position, true)?)),
        work: |store, args| work::of_range(store, args, &Query::parse_old(args, By::Position, true)?);
    "zrangebyscore" -4 [READONLY VERSION_4] [SORTEDSET] Keys::One(usage::RO_ACCESS),
        "sorted-set" "1.0.5" "O(log N+M) with N members, M of them returned"
        "Returns the members with a score in a range."
        syntax "key min max [WITHSCORES] [LIMIT offset count]"
        => Run::Read(|store, args| range(store, args, &Query::parse_old(args, By::Score, false)?)),
        work: |store, args| work::of_range(store, args, &Query::parse_old(args, By::Score, false)?);
    "zrevrangebyscore" -4 [READONLY VERSION_4] [SORTEDSET] Keys::One(usage::RO_ACCESS),
        "sorted-set" "2.2.0" "O(log N+M) with N members, M of them returned"
        "Returns the members with a score in a range, from the highest score."
        syntax "key max min [WITHSCORES] [LIMIT offset count]"
        => Run::Read(|store, args| range(store, args, &Query::parse_old(args, By::Score, true)?)),
        work: |store, args| work::of_range(store, args, &Query::parse_old(args, By::Score, true)?);
    "zrangebylex" -4 [READONLY VERSION_4] [SORTEDSET] Keys::One(usage::RO_ACCESS),
        "sorted-set" "2.8.9" "O(log N+M) with N members, M of them returned"
        "Returns the members with a name in a range, if all scores are equal."
        syntax "key min max [LIMIT offset count]"
        => Run::Read(|store, args| range(store, args, &Query::parse_old(args, By::Name, false)?)),
        work: |store, args| work::of_range(store, args, &Query::parse_old(args, By::Name, false)?);
    "zrevrangebylex" -4 [READONLY VERSION_4] [SORTEDSET] Keys::One(usage::RO_ACCESS),
        "sorted-set" "2.8.9" "O(log N+M) with N members, M of them returned"
        "Returns the members with a name in a range, in reverse order."
        syntax "key max min [LIMIT offset count]"
        => Run::Read(|store, args| range(store, args, &Query::parse_old(args, By::Name, true)?)),
        work: |store, args| work::of_range(store, args, &Query::parse_old(args, By::Name, true)?);
    "zrangestore" -5 [WRITE DENYOOM COPIES_VALUES VERSION_4] [SORTEDSET]
        Keys::Two(usage::OW_UPDATE, usage::RO_ACCESS),
        "sorted-set" "6.2.0" "O(log N+M) with N members, M of them stored"
        "Stores the members in a range of positions, scores or names."
        syntax "destination source start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count]"
        => Run::Write(store_range),
        temporary: Temporary::Found,
        work: work::of_stored_range;
    "zremrangebyrank" 4 [WRITE VERSION_4 SHORT_REPLY] [SORTEDSET] Keys::One(usage::RW_DELETE),
        "sorted-set" "2.0.0" "O(M log N) with N members, M of them removed"
        "Removes the members in a range of positions."
        syntax "key start stop"
        => Run::Write(|store, args| remove_range(store, args, By::Position)),
        work: |store, args| work::of_removed_range(store, args, By::Position),
        places: |store, args| copies::of_removed_range(store, args, By::Position),
        script_work: ScriptWork::Deletion;
    "zremrangebyscore" 4 [WRITE VERSION_4 SHORT_REPLY] [SORTEDSET] Keys::One(usage::RW_DELETE),
        "sorted-set" "1.2.0" "O(M log N) with N members, M of them removed"
        "Removes the members with a score in a range."
        syntax "key min max"
        => Run::Write(|store, args| remove_range(store, args, By::Score)),
        work: |store, args| work::of_removed_range(store, args, By::Score),
        places: |store, args| copies::of_removed_range(store, args, By::Score),
        script_work: ScriptWork::Deletion;
    "zremrangebylex" 4 [WRITE VERSION_4 SHORT_REPLY] [SORTEDSET] Keys::One(usage::RW_DELETE),
        "sorted-set" "2.8.9" "O(M log N) with N members, M of them removed"
        "Removes the members with a name in a range, if all scores are equal."
        syntax "key min max"
        => Run::Write(|store, args| remove_range(store, args, By::Name)),
        work: |store, args| work::of_removed_range(store, args, By::Name),
        places: |store, args| copies::of_removed_range(store, args, By::Name),
        script_work: ScriptWork::Deletion;
    "zpopmin" -2 [WRITE FAST VERSION_4] [SORTEDSET] Keys::One(usage::RW_ACCESS_DELETE),
        "sorted-set" "5.0.0" "O(M log N) with N members, M of them removed"
        "Removes and returns the members with the lowest scores."
        syntax "key [count]"
        => Run::Write(|store, args| pop(store, args, false)),
        work: |store, args| work::of_pop(store, args, work::BUILD),
        places: copies::of_pop;
    "zpopmax" -2 [WRITE FAST VERSION_4] [SORTEDSET] Keys::One(usage::RW_ACCESS_DELETE),
        "sorted-set" "5.0.0" "O(M log N) with N members, M of them removed"
        "Removes and returns the members with the highest scores."
        syntax "key [count]"
        => Run::Write(|store, args| pop(store, args, true)),
        work: |store, args| work::of_pop(store, args, work::BUILD),
        places: copies::of_pop;
    "zmpop" -4 [WRITE MOVABLEKEYS VERSION_4] [SORTEDSET] Keys::Numbered(usage::RW_ACCESS_DELETE),
        "sorted-set" "7.0.0" "O(K+M log N) with K keys and N members, M of them removed"
        "Removes and returns members of the first sorted set that exists."
        syntax "numkeys key [key ...] <MIN | MAX> [COUNT count]"
        => Run::Write(pop_from_first),
        work: |store, args| work::of_pop_from_first(store, args, work::BUILD),
        places: copies::of_pop_from_first;
    "zrandmember" -2 [READONLY NEEDS_ENTRY VERSION_4] [SORTEDSET] Keys::One(usage::RO_ACCESS),
        "sorted-set" "6.2.0" "O(N) with N members returned"
        "Returns random members of a sorted set."
        syntax "key [count [WITHSCORES]]"
        => Run::Read(random_member),
        work: work::of_sample,
        tips: &[tips::VARYING_OUTPUT];
    "zscan" -3 [READONLY VERSION_4] [SORTEDSET] Keys::One(usage::RO_ACCESS),
        "sorted-set" "2.8.0" "O(1) for a call, O(N) for all N members"
        "Iterates over the members of a sorted set, some with each call."
        syntax "key cursor [MATCH pattern] [COUNT count] [NOSCORES]"
        => Run::Read(scan),
        script_work: ScriptWork::Scan,
        tips: &[tips::VARYING_OUTPUT];
    "zunion" -3 [READONLY MOVABLEKEYS VERSION_4] [SORTEDSET] Keys::Numbered(usage::RO_ACCESS),
        "sorted-set" "6.2.0" "O(N log N) with N members of all sets"
        "Returns the members that any of the sorted sets has."
        syntax "numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE <SUM | MIN | MAX | COUNT>] [WITHSCORES]"
        => Run::Read(|store, args| combined(store, args, Combination::Union)),
        temporary: Temporary::ScoredUnion,
        work: |store, args| Ok(work::Inputs::sorted(store, args, 0)?.union());
    "zinter" -3 [READONLY MOVABLEKEYS VERSION_4] [SORTEDSET] Keys::Numbered(usage::RO_ACCESS),
        "sorted-set" "6.2.0" "O(N*K+M log M) with K sets, the smallest with N members, M of them returned"
        "Returns the members that all sorted sets have."
        syntax "numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE <SUM | MIN | MAX | COUNT>] [WITHSCORES]"
        => Run::Read(|store, args| combined(store, args, Combination::Intersection)),
        temporary: Temporary::ScoredIntersection,
        work: |store, args| Ok(work::Inputs::sorted(store, args, 0)?.intersection());
    "zdiff" -3 [READONLY MOVABLEKEYS VERSION_4] [SORTEDSET] Keys::Numbered(usage::RO_ACCESS),
        "sorted-set" "6.2.0" "O(N*K+M log M) with K sets, the first with N members, M of them returned"
        "Returns the members that only the first sorted set has."
        syntax "numkeys key [key ...] [WITHSCORES]"
        => Run::Read(|store, args| combined(store, args, Combination::Difference)),
        temporary: Temporary::ScoredDifference,
        work: |store, args| Ok(work::Inputs::sorted(store, args, 0)?.sorted_difference());
    "zintercard" -3 [READONLY MOVABLEKEYS VERSION_4] [SORTEDSET] Keys::Numbered(usage::RO_ACCESS),
        "sorted-set" "7.0.0" "O(N*K) with K sets, the smallest with N members"
        "Returns the number of members that all sorted sets have."
        syntax "numkeys key [key ...] [LIMIT limit]"
        => Run::Read(intersection_count),
        temporary: Temporary::ScoredIntersection,
        work: |store, args| Ok(work::Inputs::sorted(store, args, 0)?.intersection());
    "zunionstore" -4 [WRITE DENYOOM MOVABLEKEYS COPIES_VALUES VERSION_4] [SORTEDSET]
        Keys::DestinationAndNumbered(usage::OW_UPDATE, usage::RO_ACCESS),
        "sorted-set" "2.0.0" "O(N log N) with N members of all sets"
        "Stores the members that any of the sorted sets has."
        syntax "destination numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE <SUM | MIN | MAX | COUNT>]"
        => Run::Write(|store, args| store_combined(store, args, Combination::Union)),
        temporary: Temporary::ScoredUnion,
        work: |store, args| Ok(work::Inputs::sorted(store, args, 1)?.union());
    "zinterstore" -4 [WRITE DENYOOM MOVABLEKEYS COPIES_VALUES VERSION_4] [SORTEDSET]
        Keys::DestinationAndNumbered(usage::OW_UPDATE, usage::RO_ACCESS),
        "sorted-set" "2.0.0" "O(N*K+M log M) with K sets, the smallest with N members, M of them stored"
        "Stores the members that all sorted sets have."
        syntax "destination numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE <SUM | MIN | MAX | COUNT>]"
        => Run::Write(|store, args| store_combined(store, args, Combination::Intersection)),
        temporary: Temporary::ScoredIntersection,
        work: |store, args| Ok(work::Inputs::sorted(store, args, 1)?.intersection());
    "zdiffstore" -4 [WRITE DENYOOM MOVABLEKEYS COPIES_VALUES VERSION_4] [SORTEDSET]
        Keys::DestinationAndNumbered(usage::OW_UPDATE, usage::RO_ACCESS),
        "sorted-set" "6.2.0" "O(N*K+M log M) with K sets, the first with N members, M of them stored"
        "Stores the members that only the first sorted set has."
        syntax "destination numkeys key [key ...]"
        => Run::Write(|store, args| store_combined(store, args, Combination::Difference)),
        temporary: Temporary::ScoredDifference,
        work: |store, args| Ok(work::Inputs::sorted(store, args, 1)?.sorted_difference());
};

/// The sorted set whose key is the first argument; `None` if it does not exist.
fn set_of<'a>(store: &'a Keyspace, args: &Arguments<'_>) -> Result<Option<SortedSetRef<'a>>, CommandError> {
    Ok(store.collection::<SortedSet>(&args.key(0)?)?)
}

/// The score of a member as a reply; nil if the sorted set or the member does not exist.
fn score_of(set: Option<SortedSetRef<'_>>, member: &[u8]) -> Value {
    set.and_then(|set| set.score(member)).map_or(Value::Nil, Value::Double)
}

/// Parses a score, which can be infinite but not NaN.
pub(in crate::keyspace) fn to_score(word: &[u8]) -> Result<Score, CommandError> {
    let number = std::str::from_utf8(word).ok().and_then(|text| text.parse().ok()).and_then(Score::new);
    number.ok_or_else(|| CommandError::new("value is not a valid float"))
}

/// Like [`to_score`], for the score of a member or an increment. From cluster version 5 on, numbers that are
/// too large or too close to zero for a score are rejected.
pub(in crate::keyspace) fn to_new_score(store: &Keyspace, word: &[u8]) -> Result<Score, CommandError> {
    let score = to_score(word)?;
    let mantissa = word.split(|byte| byte.eq_ignore_ascii_case(&b'e')).next().unwrap_or_default();
    let is_rounded = if score.get() == 0.0 {
        mantissa.iter().any(|byte| (b'1'..=b'9').contains(byte))
    } else {
        score.get().is_infinite() && word.iter().any(u8::is_ascii_digit)
    };
    if is_rounded && store.version().has(Rule::Redis7ArgumentChecks) {
        return Err(CommandError::new("value is not a valid float"));
    }
    Ok(score)
}

/// Adds an increment to a score. Infinity minus infinity is an error.
fn sum(score: Score, increment: Score) -> Result<Score, CommandError> {
    let sum = Score::new(score.get() + increment.get());
    sum.ok_or_else(|| CommandError::new("resulting score is not a number (NaN)"))
}

/// The options of ZADD.
#[derive(Clone, Copy, Default)]
struct AddOptions {
    /// `NX`: only add new members.
    is_new: bool,
    /// `XX`: only change existing members.
    exists: bool,
    /// `GT`: change the score of an existing member only to a greater one.
    is_greater: bool,
    /// `LT`: change the score of an existing member only to a lower score.
    is_less: bool,
    /// `CH`: the reply also counts existing members whose score has changed.
    counts_changes: bool,
    /// `INCR`: add to the score of the member, like ZINCRBY.
    increments: bool,
}

impl AddOptions {
    /// Returns the options and the remaining arguments.
    fn parse<'a>(words: &'a [&'a [u8]]) -> Result<(AddOptions, &'a [&'a [u8]]), CommandError> {
        let (mut options, mut count) = (AddOptions::default(), 0);
        // Most calls have no options, and begin with the digits of a score.
        for word in words.iter().take_while(|word| !word.first().is_some_and(u8::is_ascii_digit)) {
            match &*to_option(word) {
                "nx" => options.is_new = true,
                "xx" => options.exists = true,
                "gt" => options.is_greater = true,
                "lt" => options.is_less = true,
                "ch" => options.counts_changes = true,
                "incr" => options.increments = true,
                _ => break,
            }
            count += 1;
        }
        let pairs = &words[count..];
        if pairs.is_empty() || !pairs.len().is_multiple_of(2) {
            return Err(CommandError::syntax());
        }
        if options.is_new && options.exists {
            return Err(CommandError::new("XX and NX options at the same time are not compatible"));
        }
        if u8::from(options.is_greater) + u8::from(options.is_less) + u8::from(options.is_new) > 1 {
            let text = "GT, LT, and/or NX options at the same time are not compatible";
            return Err(CommandError::new(text));
        }
        if options.increments && pairs.len() > 2 {
            return Err(CommandError::new("INCR option supports a single increment-element pair"));
        }
        Ok((options, pairs))
    }

    /// Whether the score of a member may change from `old` to `new`.
    fn permit(self, old: Option<Score>, new: Score) -> bool {
        match old {
            None => !self.exists,
            Some(old) => !(self.is_new || self.is_greater && new <= old || self.is_less && new >= old),
        }
    }
}

/// `ZADD key [NX | XX] [GT | LT] [CH] [INCR] score member ...`
fn add(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (options, pairs) = AddOptions::parse(args.from(1))?;
    let (pairs, _) = pairs.as_chunks::<2>();
    let scores = pairs.iter().map(|[score, _]| to_new_score(store, score)).collect::<Result<Vec<_>, _>>()?;
    args.check_values(2)?;
    if options.increments {
        return add_to_score(store, args, options, pairs[0][1], scores[0]);
    }
    let (mut added, mut changed) = (0, 0);
    store.change(&args.key(0)?, |set: &mut SortedSet| {
        for ([_, member], score) in pairs.iter().zip(&scores) {
            match update_score(set, member, |old| options.permit(old, *score).then_some(*score)) {
                ScoreChange::None => {}
                ScoreChange::Added => added += 1,
                ScoreChange::Changed => changed += 1,
            }
        }
    })?;
    if added + changed > 0 {
        events::emit(store, args, "zadd");
    }
    Ok(Value::count(if options.counts_changes { added + changed } else { added }))
}

/// Whether a sorted set has all members that ZADD without options would add, with the same scores. Such a
/// ZADD changes nothing, so `execute::unchanged` can reply without a log entry.
fn has_members(store: &Keyspace, args: &Arguments<'_>) -> bool {
    let Ok(Some(set)) = set_of(store, args) else { return false };
    // With options, the first "score" is the name of an option, which is not a number.
    let (pairs, rest) = args[1..].as_chunks::<2>();
    let has_member = |[score, member]: &[&[u8]; 2]| {
        to_new_score(store, score).ok().is_some_and(|score| set.score(member) == Some(score))
    };
    rest.is_empty() && pairs.iter().all(has_member)
}

/// ZINCRBY, and ZADD with the option `INCR`. Returns the new score, or nil if the options do not permit the
/// change.
fn add_to_score(
    store: &mut Keyspace,
    args: &Arguments<'_>,
    options: AddOptions,
    member: &[u8],
    increment: Score,
) -> Outcome {
    let old = set_of(store, args)?.and_then(|set| set.score(member));
    let new = old.map_or(Ok(increment), |old| sum(old, increment))?;
    if !options.permit(old, new) {
        return Ok(Value::Nil);
    }
    store.change(&args.key(0)?, |set: &mut SortedSet| set.replace(member, old, new))?;
    if old != Some(new) {
        events::emit(store, args, "zincr");
    }
    Ok(Value::Double(new))
}

/// `ZINCRBY key increment member`
fn increment(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let increment = to_new_score(store, args[1])?;
    add_to_score(store, args, AddOptions::default(), args.value(2)?, increment)
}

/// `ZREM key member ...`
fn remove(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let remove = |set: &mut SortedSet| set.remove_all(&args[1..]);
    let count = store.change(&args.key(0)?, remove)?;
    Ok(events::counted(store, args, "zrem", count))
}

/// `ZMSCORE key member ...`
fn scores(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let set = set_of(store, args)?;
    reply(args[1..].iter().map(|member| score_of(set, member))).map(Value::Array)
}

/// `ZRANK key member [WITHSCORE]`, `ZREVRANK key member [WITHSCORE]`
fn rank(store: &Keyspace, args: &Arguments<'_>, is_reversed: bool) -> Outcome {
    let with_score = match args[2..] {
        [] => false,
        [option] if to_option(option) == "withscore" => true,
        [_] => return Err(CommandError::syntax()),
        _ => return Err(CommandError::wrong_arity(args.command)),
    };
    let found = set_of(store, args)?.and_then(|set| Some((set, set.rank(args[1])?)));
    let Some((set, rank)) = found else {
        return Ok(if with_score { Value::NilArray } else { Value::Nil });
    };
    let position = Value::count(if is_reversed { set.len() - 1 - rank } else { rank });
    Ok(if with_score { Value::Array(vec![position, score_of(Some(set), args[1])]) } else { position })
}

/// `ZCOUNT key min max`, `ZLEXCOUNT key min max`
fn count(store: &Keyspace, args: &Arguments<'_>, by: By) -> Outcome {
    let query = Query::simple(by, args[1], args[2])?;
    Ok(Value::count(set_of(store, args)?.map_or(0, |set| query.positions(set, store.version()).len())))
}

/// Returns the members in a range, for ZRANGE and its variants.
fn range(store: &Keyspace, args: &Arguments<'_>, query: &Query<'_>) -> Outcome {
    let Some(set) = set_of(store, args)? else { return Ok(Value::Array(vec![])) };
    let members = set.range(query.positions(set, store.version()));
    check_count(members.len(), crate::limits::reply_room::bytes_max())?;
    let mut members: Vec<(&[u8], Score)> = members.collect();
    if query.is_reversed {
        members.reverse();
    }
    if query.with_scores {
        return to_reply(members.into_iter(), true);
    }
    reply_strings(Shape::Array, || members.len(), members.iter().map(|(member, _)| member))
}

/// The reply for some members, with their scores if `WITHSCORES` is given.
fn to_reply<'a>(members: impl Iterator<Item = (&'a [u8], Score)>, with_scores: bool) -> Outcome {
    if with_scores {
        reply(members.flat_map(|(member, score)| [Value::bytes(member), Value::Double(score)]))
            .map(Value::Pairs)
    } else {
        reply(members.map(|(member, _)| Value::bytes(member))).map(Value::Array)
    }
}

/// `ZRANGESTORE destination source min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]`
fn store_range(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let query = Query::parse(args, 2, store.version())?;
    let set = store.collection::<SortedSet>(&args.key(1)?)?;
    let result = set.map(|set| SortedSet::of_members(set.range(query.positions(set, store.version()))));
    let result = result.unwrap_or_default();
    let count = result.view().len();
    replace(store, args.key(0)?, result, args.command);
    Ok(Value::count(count))
}

/// `ZREMRANGEBYRANK key start end`, and its variants for scores and names
fn remove_range(store: &mut Keyspace, args: &Arguments<'_>, by: By) -> Outcome {
    let query = Query::simple(by, args[1], args[2])?;
    let version = store.version();
    let remove = |set: &mut SortedSet| set.remove_range(query.positions(set.view(), version));
    let removed = store.change(&args.key(0)?, remove)?;
    let count = store.discard(removed);
    Ok(events::counted(store, args, args.command, count))
}

/// Removes and returns the `count` members with the lowest scores, or, if `is_highest`, with the highest
/// ones. Each is a pair of the name and the score. If the reply would be larger than `bytes_max`, fails and
/// removes nothing.
pub(in crate::keyspace) fn pop_members(
    store: &mut Keyspace,
    key: &Key,
    count: usize,
    is_highest: bool,
    bytes_max: usize,
) -> Result<Vec<[Value; 2]>, CommandError> {
    let Some(set) = store.collection::<SortedSet>(key)? else { return Ok(vec![]) };
    let count = count.min(set.len());
    let positions = if is_highest { set.len() - count..set.len() } else { 0..count };
    let element = |(member, score)| [Value::bytes(member), Value::Double(score)];
    // Check the size of the reply before the members are removed. In its largest form, that of ZMPOP, each
    // pair is an array.
    let pairs = set.range(positions.clone()).map(|found| Value::Array(element(found).into()));
    reply_within(bytes_max, pairs)?;
    let mut members: Vec<[Value; 2]> = set.range(positions.clone()).map(element).collect();
    if is_highest {
        members.reverse();
    }
    let removed = store.change(key, |set: &mut SortedSet| set.remove_range(positions))?;
    if count > 0 {
        store.notify(key, if is_highest { "zpopmax" } else { "zpopmin" });
    }
    store.discard(removed);
    Ok(members)
}

/// `ZPOPMIN key [count]`, `ZPOPMAX key [count]`
fn pop(store: &mut Keyspace, args: &Arguments<'_>, is_highest: bool) -> Outcome {
    if args.len() > 2 {
        return Err(CommandError::syntax());
    }
    let count = args.get(1).map(|count| to_count(count)).transpose()?;
    let members = pop_members(store, &args.key(0)?, count.unwrap_or(1), is_highest, args.reply_bytes_max)?;
    let members = members.into_iter().flatten().collect();
    // In RESP3, pairs are arrays only if there is a count.
    Ok(if count.is_some() { Value::Pairs(members) } else { Value::Array(members) })
}

/// `ZMPOP numkeys key ... MIN|MAX [COUNT count]`
fn pop_from_first(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (keys, rest) = numbered_keys(args, 0)?;
    let is_highest = is_maximum(rest.first())?;
    let count = to_pop_count(&rest[1..])?;
    for key in keys {
        if let Some(reply) = pop_several(store, &key, count, is_highest, args.reply_bytes_max)? {
            return Ok(reply);
        }
    }
    Ok(Value::NilArray)
}

/// Removes up to `count` members of a sorted set. Returns the reply of ZMPOP: the key, and the members with
/// their scores. `None` if the sorted set does not exist.
pub(in crate::keyspace) fn pop_several(
    store: &mut Keyspace,
    key: &Key,
    count: usize,
    is_highest: bool,
    bytes_max: usize,
) -> Result<Option<Value>, CommandError> {
    let members = pop_members(store, key, count, is_highest, bytes_max)?;
    let members: Vec<Value> = members.into_iter().map(|pair| Value::Array(pair.into())).collect();
    let name = Value::bytes(key.as_bytes());
    Ok((!members.is_empty()).then(|| Value::Array(vec![name, Value::Array(members)])))
}

/// Parses the argument `MIN` or `MAX` of ZMPOP. Returns whether it is `MAX`.
pub(in crate::keyspace) fn is_maximum(word: Option<&&[u8]>) -> Result<bool, CommandError> {
    match word.map(|word| to_option(word)).as_deref() {
        Some("min") => Ok(false),
        Some("max") => Ok(true),
        _ => Err(CommandError::syntax()),
    }
}

/// `ZRANDMEMBER key [count [WITHSCORES]]`
fn random_member(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let (count, with_scores) = to_random_options(store, args, "withscores")?;
    let Some(set) = set_of(store, args)? else {
        return Ok(count.map_or(Value::Nil, |_| Value::Array(vec![])));
    };
    let element = |at| set.range(at..at + 1).next().expect("the position exists");
    let mut positions = random_positions(store.random(), set.len(), count.unwrap_or(1));
    if count.is_none() {
        return Ok(positions.next().map_or(Value::Nil, |at| Value::bytes(element(at).0)));
    }
    to_reply(positions.map(element), with_scores)
}

/// A score as a string that a log entry can read or store.
pub(crate) fn score_text(score: Score, version: ClusterVersion) -> String {
    if version.has(Rule::Redis8Doubles) { format_double(score.get()) } else { format_f64(score.get()) }
}

/// `ZSCAN key cursor [MATCH pattern] [COUNT count]`
fn scan(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let Some((scan, set)) = Scan::begin::<SortedSet>(store, args, Some("noscores"))? else {
        return Scan::nothing();
    };
    let score =
        |score: Score| scan.has_values.then(|| Value::Bytes(score_text(score, store.version()).into()));
    if scan.takes_all(set.len(), SCANNED_AT_ONCE_MAX, set.bytes()) {
        return scan.run_all(set.iter().map(|(name, number)| (name.into(), score(number))));
    }
    scan.run(set.len(), |from| {
        set.iter_from(from).map(|(hash, name, number)| (hash, name.into(), score(number)))
    })
}

/// `ZUNION numkeys key ... [option ...]`, and its variants for intersections and differences
fn combined(store: &Keyspace, args: &Arguments<'_>, how: Combination) -> Outcome {
    let Combined { set, with_scores, .. } = combine(how, store, args, Output::Reply)?;
    to_reply(set.view().iter(), with_scores)
}

/// `ZUNIONSTORE destination numkeys key ... [option ...]`, and its variants
fn store_combined(store: &mut Keyspace, args: &Arguments<'_>, how: Combination) -> Outcome {
    let set = combine(how, store, args, Output::Stored)?.set;
    let count = set.view().len();
    replace(store, args.key(0)?, set, args.command);
    Ok(Value::count(count))
}

/// `ZINTERCARD numkeys key ... [LIMIT limit]`
fn intersection_count(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    Ok(Value::count(combine(Combination::Intersection, store, args, Output::Count)?.count))
}
