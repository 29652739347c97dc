//! Ranges of sorted sets: by position, by score or by name (`BYLEX`).

use std::ops::{Bound, Range, RangeBounds};

use quorate_base::portable::to_usize;
use quorate_store::{ClusterVersion, Rule, Score, SortedSetRef};

use super::sorted_sets::to_score;
use crate::arguments::{Arguments, to_integer, to_option};
use crate::error::CommandError;
use crate::keyspace::collections::positions;

/// Up to this number of members with different scores, a range of names is found as in Redis, which visits
/// all of them. In larger sorted sets, the result of Redis is random.
const VISITED_MAX: usize = 128;

/// The type of the bounds of a range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::keyspace) enum By {
    Position,
    Score,
    Name,
}

/// A range of a sorted set, and the options of the command that reads it.
pub(in crate::keyspace) struct Query<'a> {
    bounds: Bounds<'a>,
    /// Whether the result starts with the highest score or name.
    pub(in crate::keyspace) is_reversed: bool,
    pub(in crate::keyspace) with_scores: bool,
    /// `LIMIT offset count`. A negative count means no limit.
    limit: Option<(i64, i64)>,
}

/// The bounds of a range, which have one of three types.
enum Bounds<'a> {
    Positions(i64, i64),
    Scores(Bound<Score>, Bound<Score>),
    Names(NameBound<'a>, NameBound<'a>),
}

/// A bound of a range of names, as in ZRANGE with `BYLEX`.
#[derive(Clone, Copy)]
enum NameBound<'a> {
    /// `-`
    Lowest,
    /// `+`
    Highest,
    At(Bound<&'a [u8]>),
}

impl<'a> Query<'a> {
    /// A range without options.
    pub(in crate::keyspace) fn simple(
        by: By,
        min: &'a [u8],
        max: &'a [u8],
    ) -> Result<Query<'a>, CommandError> {
        let bounds = match by {
            By::Position => Bounds::Positions(to_integer(min)?, to_integer(max)?),
            By::Score => Bounds::Scores(to_score_bound(min)?, to_score_bound(max)?),
            By::Name => Bounds::Names(to_name_bound(min)?, to_name_bound(max)?),
        };
        Ok(Query { bounds, is_reversed: false, with_scores: false, limit: None })
    }

    /// Parses `min max [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]`. `first` is the index of
    /// `min` in the arguments. Before cluster version 5, an option can be repeated.
    pub(in crate::keyspace) fn parse(
        args: &Arguments<'a>,
        first: usize,
        version: ClusterVersion,
    ) -> Result<Query<'a>, CommandError> {
        Query::with_options(args, first, None, false, !version.has(Rule::Redis7ArgumentChecks))
    }

    /// Parses the arguments of commands such as ZREVRANGEBYSCORE, whose names stand for options of ZRANGE.
    pub(in crate::keyspace) fn parse_old(
        args: &Arguments<'a>,
        by: By,
        is_reversed: bool,
    ) -> Result<Query<'a>, CommandError> {
        Query::with_options(args, 1, Some(by), is_reversed, false)
    }

    /// Parses a range with its options. `first` is the index of its first bound. `fixed` is the type of the
    /// bounds, if it follows from the name of the command. `allows_repetition`: whether a later option can
    /// replace an earlier one.
    fn with_options(
        args: &Arguments<'a>,
        first: usize,
        fixed: Option<By>,
        mut is_reversed: bool,
        allows_repetition: bool,
    ) -> Result<Query<'a>, CommandError> {
        let (mut by, mut with_scores, mut limit) = (fixed, false, None);
        let may_repeat = fixed.is_none() && allows_repetition;
        let mut rest = args.from(first + 2).iter();
        while let Some(option) = rest.next() {
            match &*to_option(option) {
                // ZRANGESTORE, where `first` is 2, does not have this option.
                "withscores" if first == 1 => with_scores = true,
                "limit" if rest.len() >= 2 => {
                    let mut number = || to_integer(rest.next().expect("there are two"));
                    limit = Some((number()?, number()?));
                }
                "byscore" if by.is_none() || may_repeat => by = Some(By::Score),
                "bylex" if by.is_none() || may_repeat => by = Some(By::Name),
                "rev" if fixed.is_none() && (!is_reversed || may_repeat) => is_reversed = true,
                _ => return Err(CommandError::syntax()),
            }
        }
        let by = by.unwrap_or(By::Position);
        if by == By::Position {
            // LIMIT is an error for a range of positions. But as in Redis, it is ignored if the count is -1.
            limit = limit.filter(|(_, count)| *count != -1);
        }
        if limit.is_some() && by == By::Position {
            let text = "syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX";
            return Err(CommandError::new(text));
        }
        if with_scores && by == By::Name {
            let text = "syntax error, WITHSCORES not supported in combination with BYLEX";
            return Err(CommandError::new(text));
        }
        let (mut min, mut max) = (args.from(first)[0], args.from(first)[1]);
        // In reverse order, the request names the higher bound first.
        if is_reversed && by != By::Position {
            (min, max) = (max, min);
        }
        Ok(Query { is_reversed, with_scores, limit, ..Query::simple(by, min, max)? })
    }

    /// The positions of the members in this range, after `LIMIT` was applied. Before cluster version 5, a
    /// range of names is only correct if all members have the same score.
    pub(in crate::keyspace) fn positions(
        &self,
        set: SortedSetRef<'_>,
        version: ClusterVersion,
    ) -> Range<usize> {
        let found = match self.bounds {
            Bounds::Positions(start, end) => {
                let found = positions(set.len(), start, end);
                // In reverse order, position 0 is the member with the highest score.
                if self.is_reversed { set.len() - found.end..set.len() - found.start } else { found }
            }
            Bounds::Scores(min, max) => set.positions_by_score(min, max),
            // A range from `+` or to `-` is empty.
            Bounds::Names(NameBound::Highest, _) | Bounds::Names(_, NameBound::Lowest) => 0..0,
            Bounds::Names(min, max) if version.has(Rule::LexRangesWithMixedScores) && !has_one_score(set) => {
                positions_among_scores(set, min.bound(), max.bound(), self.is_reversed)
            }
            Bounds::Names(min, max) => set.positions_by_name(min.bound(), max.bound()),
        };
        let Some((offset, count)) = self.limit else { return found };
        let Some(offset) = to_usize(offset) else { return 0..0 };
        let offset = offset.min(found.len());
        let count = usize::try_from(count).unwrap_or(usize::MAX).min(found.len() - offset);
        if self.is_reversed {
            found.end - offset - count..found.end - offset
        } else {
            found.start + offset..found.start + offset + count
        }
    }
}

/// Whether all members have the same score.
fn has_one_score(set: SortedSetRef<'_>) -> bool {
    let score = |at| set.range(at..at + 1).next().map(|(_, score)| score);
    set.len() == 0 || score(0) == score(set.len() - 1)
}

/// The positions of the members with a name in a range, if the members have different scores. As in Redis,
/// these are the members from the first one that is not below the range, up to the next one that is above it;
/// in reverse order, the search begins at the end.
fn positions_among_scores(
    set: SortedSetRef<'_>,
    min: Bound<&[u8]>,
    max: Bound<&[u8]>,
    is_reversed: bool,
) -> Range<usize> {
    let name = |at: usize| set.range(at..at + 1).next().expect("the position exists").0;
    let is_below = |at| !RangeBounds::<[u8]>::contains(&(min, Bound::Unbounded), name(at));
    let is_above = |at| !RangeBounds::<[u8]>::contains(&(Bound::Unbounded, max), name(at));
    let length = set.len();
    if is_below(length - 1) || is_above(0) {
        return 0..0;
    }
    if is_reversed {
        let end = length - count_first(length, |at| is_above(length - 1 - at));
        end - count_first(end, |at| !is_below(end - 1 - at))..end
    } else {
        let start = count_first(length, is_below);
        start..start + count_first(length - start, |at| !is_above(start + at))
    }
}

/// How many consecutive numbers from 0 on, and below `length`, have a property. Above `VISITED_MAX` this is a
/// binary search, which is only exact if no later number has the property again.
fn count_first(length: usize, has_property: impl Fn(usize) -> bool) -> usize {
    if length <= VISITED_MAX {
        return (0..length).take_while(|at| has_property(*at)).count();
    }
    let (mut low, mut high) = (0, length);
    while low < high {
        let middle = low.midpoint(high);
        if has_property(middle) { low = middle + 1 } else { high = middle }
    }
    low
}

impl<'a> NameBound<'a> {
    fn bound(self) -> Bound<&'a [u8]> {
        match self {
            NameBound::At(bound) => bound,
            NameBound::Lowest | NameBound::Highest => Bound::Unbounded,
        }
    }
}

/// Parses the bound of a range of scores. A preceding `(` excludes the score from the range.
fn to_score_bound(word: &[u8]) -> Result<Bound<Score>, CommandError> {
    let (score, bound): (_, fn(Score) -> Bound<Score>) = match word.strip_prefix(b"(") {
        Some(score) => (score, Bound::Excluded),
        None => (word, Bound::Included),
    };
    // Redis parses an empty number as zero.
    let score = if score.is_empty() { b"0" } else { score };
    to_score(score).map(bound).map_err(|_| CommandError::new("min or max is not a float"))
}

/// Parses the bound of a range of names: `-` (lowest), `+` (highest), or a name after `[` (included) or `(`
/// (excluded).
fn to_name_bound(word: &[u8]) -> Result<NameBound<'_>, CommandError> {
    match word {
        b"-" => Ok(NameBound::Lowest),
        b"+" => Ok(NameBound::Highest),
        [b'[', name @ ..] => Ok(NameBound::At(Bound::Included(name))),
        [b'(', name @ ..] => Ok(NameBound::At(Bound::Excluded(name))),
        _ => Err(CommandError::new("min or max not valid string range item")),
    }
}
