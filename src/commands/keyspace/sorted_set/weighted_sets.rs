//! Combinations of sorted sets: ZUNION, ZINTER, ZDIFF, and the commands that store the result.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;

use quorate_base::portable::to_usize;
use quorate_store::{Key, Keyspace, MapRef, Name, Rule, Score, Set, SortedSet, SortedSetRef, WrongType};

use super::sorted_sets::to_new_score;
use crate::arguments::{Arguments, to_keys, to_option};
use crate::error::CommandError;
use crate::keyspace::set::sets::{to_limit, without_repetitions};
use crate::limits::allowance;

/// The memory for a member while it is combined and sorted, in bytes.
const TEMPORARY_BYTES: usize = 80;

/// The memory of a member in the result, beside its bytes.
const MEMBER_BYTES: usize = 40;

/// The result stores up to this many bytes of a member twice.
const REPEATED_BYTES_MAX: usize = 64;

/// The memory for the position and the score of a member of a repeated key, in bytes.
const POSITION_BYTES: usize = 16;

/// How several sorted sets are combined to one: ZINTER, ZUNION or ZDIFF.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::keyspace) enum Combination {
    Intersection,
    Union,
    Difference,
}

/// How the scores that a member has in several sets are combined to one (option `AGGREGATE`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Aggregate {
    Sum,
    Min,
    Max,
    /// The sum of the weights of the sets that have the member.
    Count,
}

impl Aggregate {
    /// What a score contributes to the result, with the weight of its set.
    fn weigh(self, weight: f64, score: f64) -> f64 {
        if self == Aggregate::Count { weight } else { weight * score }
    }

    /// Combines two scores. `other` is NaN if an infinite score was multiplied by a weight of zero.
    fn apply(self, one: Score, other: f64) -> Score {
        let is_chosen = match self {
            // Infinity minus infinity counts as zero, as in Redis.
            Aggregate::Sum | Aggregate::Count => return to_score_or_zero(one.get() + other),
            Aggregate::Min => other < one.get(),
            Aggregate::Max => other > one.get(),
        };
        if is_chosen { to_score_or_zero(other) } else { one }
    }
}

/// Converts a number to a score. NaN, which is not a valid score, becomes 0, as in Redis.
fn to_score_or_zero(number: f64) -> Score {
    Score::new(number).unwrap_or_default()
}

/// One of the sets to combine, with the factor for its scores (option `WEIGHTS`).
struct Input<'a> {
    /// The number of the key. If a key is repeated, it has the same number each time.
    key: usize,
    members: Members<'a>,
    weight: f64,
}

/// The value of a key: a sorted set, or a set, whose members have the score 1. `None`: the key does not
/// exist.
#[derive(Clone, Copy)]
enum Members<'a> {
    None,
    Set(MapRef<'a>),
    SortedSet(SortedSetRef<'a>),
}

impl<'a> Members<'a> {
    fn len(self) -> usize {
        match self {
            Members::None => 0,
            Members::Set(set) => set.len(),
            Members::SortedSet(set) => set.len(),
        }
    }

    /// The score of a member; `None` if it is not in the set.
    fn score(self, member: &[u8]) -> Option<f64> {
        match self {
            Members::None => None,
            Members::Set(set) => set.contains(member).then_some(1.0),
            Members::SortedSet(set) => set.score(member).map(Score::get),
        }
    }

    fn iter(self) -> Box<dyn Iterator<Item = (Name<'a>, f64)> + 'a> {
        match self {
            Members::None => Box::new(iter::empty()),
            Members::Set(set) => Box::new(set.iter().map(|(member, _)| (member, 1.0))),
            Members::SortedSet(set) => {
                Box::new(set.iter().map(|(member, score)| (member.into(), score.get())))
            }
        }
    }
}

impl Input<'_> {
    /// A score, multiplied by the weight.
    fn weighted(&self, score: f64, aggregate: Aggregate) -> Score {
        to_score_or_zero(aggregate.weigh(self.weight, score))
    }
}

/// The result of combining sorted sets, and whether the reply contains the scores (`WITHSCORES`).
pub(in crate::keyspace) struct Combined {
    /// Empty for [`Output::Count`].
    pub(in crate::keyspace) set: SortedSet,
    pub(in crate::keyspace) count: usize,
    pub(in crate::keyspace) with_scores: bool,
}

/// What a command does with the combined members.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::keyspace) enum Output {
    Reply,
    /// The first argument is the destination.
    Stored,
    Count,
}

/// Parses the arguments of ZUNION and similar commands, and combines the sorted sets that they name.
///
/// The arguments are `numkeys key ... [WEIGHTS weight ...] [AGGREGATE SUM | MIN | MAX] [WITHSCORES]`.
/// Commands that store the result have no `WITHSCORES`. ZINTERCARD has only the option `[LIMIT limit]`.
pub(in crate::keyspace) fn combine(
    how: Combination,
    store: &Keyspace,
    args: &Arguments<'_>,
    output: Output,
) -> Result<Combined, CommandError> {
    let first = usize::from(output == Output::Stored);
    let count = to_usize(args.integer(first)?).filter(|count| *count > 0).ok_or_else(|| {
        CommandError::new(&format!("at least 1 input key is needed for '{}' command", args.command))
    })?;
    let (keys, options) = args.from(first + 1).split_at_checked(count).ok_or_else(CommandError::syntax)?;
    let is_count = output == Output::Count;
    // Whether the command has the options WEIGHTS and AGGREGATE.
    let has_weights = how != Combination::Difference && !is_count;
    let keys = to_keys(keys)?;
    // For ZDIFF and ZINTERCARD, a repeated key only costs time. With weights, it changes the scores.
    let keys: Vec<&Key> =
        if has_weights { keys.iter().collect() } else { without_repetitions(&keys).collect() };
    let (mut inputs, mut numbers) = (Vec::with_capacity(keys.len()), BTreeMap::new());
    for key in keys {
        let members = match store.get(key) {
            None => Members::None,
            Some(entry) => match entry.collection::<Set>() {
                Some(set) => Members::Set(set),
                None => Members::SortedSet(entry.collection::<SortedSet>().ok_or(WrongType)?),
            },
        };
        let next = numbers.len();
        inputs.push(Input { key: *numbers.entry(key).or_insert(next), members, weight: 1.0 });
    }
    let (mut aggregate, mut with_scores, mut limit) = (Aggregate::Sum, false, usize::MAX);
    let mut rest = options.iter();
    while let Some(option) = rest.next() {
        match &*to_option(option) {
            "weights" if has_weights && rest.len() >= count => {
                for input in &mut inputs {
                    let weight = to_new_score(store, rest.next().expect("there are enough"));
                    input.weight =
                        weight.map_err(|_| CommandError::new("weight value is not a float"))?.get();
                }
            }
            "aggregate" if has_weights => {
                aggregate = match rest.next().map(|name| to_option(name)).as_deref() {
                    Some("sum") => Aggregate::Sum,
                    Some("min") => Aggregate::Min,
                    Some("max") => Aggregate::Max,
                    Some("count") if store.version().has(Rule::Redis8Options) => Aggregate::Count,
                    _ => return Err(CommandError::syntax()),
                }
            }
            "withscores" if first == 0 && !is_count => with_scores = true,
            "limit" if is_count => limit = to_limit(rest.next().ok_or_else(CommandError::syntax)?)?,
            _ => return Err(CommandError::syntax()),
        }
    }
    let (set, count) = combine_inputs(how, inputs, aggregate, is_count.then_some(limit))?;
    Ok(Combined { set, count, with_scores })
}

/// Returns the combination of sets and its length. With `limit`, only counts an intersection up to that.
fn combine_inputs(
    how: Combination,
    mut inputs: Vec<Input<'_>>,
    aggregate: Aggregate,
    limit: Option<usize>,
) -> Result<(SortedSet, usize), CommandError> {
    if how != Combination::Difference {
        // The order in which scores are added can change the last digit of the sum. Redis adds them in this
        // order.
        inputs.sort_by_key(|input| input.members.len());
    }
    let (first, others) = inputs.split_first().expect("there is at least one key");
    let members = first.members.iter().map(|(member, score)| (member, first.weighted(score, aggregate)));
    let members = match how {
        Combination::Union => union(&inputs, aggregate)?,
        Combination::Intersection => {
            // Search each member only once in a key that is repeated. Then apply all weights in their order.
            let mut searched = BTreeSet::new();
            let different: Vec<_> = others.iter().filter(|input| searched.insert(input.key)).collect();
            let mut scores = vec![0.0; inputs.len()];
            let in_all = members.filter_map(|(member, mut combined)| {
                for input in &different {
                    scores[input.key] = input.members.score(&member)?;
                }
                for input in others {
                    combined = aggregate.apply(combined, aggregate.weigh(input.weight, scores[input.key]));
                }
                Some((member, combined))
            });
            if let Some(limit) = limit {
                return Ok((SortedSet::default(), in_all.take(limit).count()));
            }
            collect(in_all)?
        }
        Combination::Difference => {
            let is_in_others =
                |member: &[u8]| others.iter().any(|input| input.members.score(member).is_some());
            collect(members.filter(|(member, _)| !is_in_others(member)))?
        }
    };
    let set = SortedSet::of_members(members.iter().map(|(member, score)| (&**member, *score)));
    allowance::release(TEMPORARY_BYTES * members.len());
    Ok((set, members.len()))
}

/// Counts the memory for one more member of the result.
fn count_member(member: &[u8]) -> Result<(), CommandError> {
    let in_tree = member.len() + member.len() / 4;
    allowance::take(TEMPORARY_BYTES + MEMBER_BYTES + in_tree + member.len().min(REPEATED_BYTES_MAX))
}

/// The members of a result with their scores.
type Scored<'a> = Vec<(Name<'a>, Score)>;

fn collect<'a>(members: impl Iterator<Item = (Name<'a>, Score)>) -> Result<Scored<'a>, CommandError> {
    members.map(|(member, score)| count_member(&member).map(|()| (member, score))).collect()
}

/// The members of all sets.
fn union<'a>(inputs: &[Input<'a>], aggregate: Aggregate) -> Result<Scored<'a>, CommandError> {
    // Combine the scores before they are inserted: changing a sorted set takes far longer than an addition.
    let mut combined: Vec<Option<Score>> = Vec::new();
    // The position of each member in `combined`.
    let mut positions: BTreeMap<Name<'_>, usize> = BTreeMap::new();
    // The positions and scores of the members of repeated keys, so that they are not searched each time.
    let (mut repeated, mut visited) = (BTreeMap::new(), BTreeSet::new());
    for repetitions in inputs.chunk_by(|one, other| one.key == other.key) {
        let Input { key, members, .. } = repetitions[0];
        let members: Vec<(usize, f64)> = if let Some(found) = repeated.remove(&key) {
            allowance::release(POSITION_BYTES * members.len());
            found
        } else {
            let found = members.iter().map(|(member, score)| {
                let next = positions.len();
                let position = *positions.entry(member).or_insert(next);
                if position == next {
                    count_member(&member)?;
                }
                Ok((position, score))
            });
            found.collect::<Result<_, CommandError>>()?
        };
        combined.resize(positions.len(), None);
        for (position, score) in &members {
            let combined = &mut combined[*position];
            for score in repetitions.iter().map(|input| input.weighted(*score, aggregate)) {
                *combined = Some(combined.map_or(score, |earlier| aggregate.apply(earlier, score.get())));
            }
        }
        if !visited.insert(key) {
            allowance::take(POSITION_BYTES * members.len())?;
            repeated.insert(key, members);
        }
    }
    let score = |position: usize| combined[position].expect("a set has this member");
    Ok(positions.into_iter().map(|(member, position)| (member, score(position))).collect())
}
