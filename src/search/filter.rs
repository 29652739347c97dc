//! The conditions of a query: whether a record fulfils them, and which records can.

use std::collections::BTreeSet;

use crate::content::{Content, Group, Term};
use crate::definition::{Definition, KeyType};
use crate::limits::SEARCH_STEPS_MAX;
use crate::record::{self, BYTES_PER_STEP, Record};
use crate::search::Values;
use crate::vector::{COMPONENT_BYTES, Metric, SIDE_BY_SIDE, Vector};

/// The steps to check a condition with a short attribute.
const CONDITION_STEPS: usize = 3;

/// The steps to find the value of a key.
pub(crate) const LOOKUP_STEPS: usize = 15;

/// One step is enough for this many components of a distance.
const COMPONENTS_PER_STEP: usize = 16;

/// A shorter part of a word or a tag matches nothing, as in RediSearch. In bytes.
const AFFIX_BYTES_MIN: usize = 2;

/// A condition for a key.
#[derive(Clone, Debug)]
pub(crate) enum Filter {
    /// All of these. Without any, every key matches.
    And(Vec<Filter>),
    /// One of these. Without any, no key matches.
    Or(Vec<Filter>),
    Not(Box<Filter>),
    /// The key is one of these.
    Keys(BTreeSet<Vec<u8>>),
    /// The value lacks the attribute at this position.
    Missing(usize),
    /// One of the values of the attribute at this position passes the test.
    Has(usize, Test),
    /// A vector has at most this distance.
    Near(Target, f32),
}

/// A condition for the values of one attribute.
#[derive(Clone, Debug)]
pub(crate) enum Test {
    Tags(BTreeSet<Vec<u8>>),
    PartOfTag(Affix),
    /// A number between these two, inclusive.
    Range(f64, f64),
    Stem(Vec<u8>),
    /// These words follow each other. The second part is the stem of the first word.
    Phrase(Vec<Vec<u8>>, Vec<u8>),
    PartOfWord(Affix),
    EmptyText,
}

/// A part of a word or a tag.
#[derive(Clone, Debug)]
pub(crate) struct Affix {
    pub(crate) text: Vec<u8>,
    pub(crate) is_open_before: bool,
    pub(crate) is_open_after: bool,
}

/// The vector of a query, and the attribute that is compared with it.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) attribute: usize,
    pub(crate) metric: Metric,
    pub(crate) bytes: Box<[u8]>,
    pub(crate) squares: f32,
}

/// What a condition needs beside the record, and the steps so far.
pub(crate) struct Context<'a> {
    pub(crate) definition: &'a Definition,
    pub(crate) values: &'a dyn Values,
    pub(crate) steps: usize,
}

impl Context<'_> {
    /// Counts steps. Returns `false` above the limit: then the caller skips the work, and the search fails.
    pub(crate) fn spend(&mut self, steps: usize) -> bool {
        self.steps = self.steps.saturating_add(steps);
        self.steps <= SEARCH_STEPS_MAX
    }
}

impl Filter {
    pub(crate) const ALL: Filter = Filter::And(Vec::new());
    pub(crate) const NOTHING: Filter = Filter::Or(Vec::new());

    pub(crate) fn matches(&self, record: Record<'_>, context: &mut Context<'_>) -> bool {
        match self {
            Filter::And(all) => all.iter().all(|filter| context.spend(1) && filter.matches(record, context)),
            Filter::Or(all) => all.iter().any(|filter| context.spend(1) && filter.matches(record, context)),
            Filter::Not(filter) => context.spend(1) && !filter.matches(record, context),
            Filter::Keys(keys) => context.spend(LOOKUP_STEPS) && keys.contains(record.key()),
            Filter::Missing(position) => {
                context.spend(CONDITION_STEPS + position / 4) && record.attribute(*position).is_none()
            }
            Filter::Has(position, test) => {
                context.spend(CONDITION_STEPS + position / 4)
                    && record.attribute(*position).is_some_and(|content| {
                        context.spend(test.steps(content.len())) && test.passes(content)
                    })
            }
            Filter::Near(target, radius) => target.distance(record, context).is_some_and(|it| it <= *radius),
        }
    }

    /// Removes a [`Filter::Near`] that every match must fulfil, if it is the last condition.
    pub(crate) fn take_range(&mut self) -> Option<(Target, f32)> {
        match self {
            Filter::And(all) => all.last_mut()?.take_range(),
            Filter::Near(target, radius) => {
                let range = (target.clone(), *radius);
                *self = Filter::ALL;
                Some(range)
            }
            _ => None,
        }
    }

    /// About the most steps for a record of this size.
    pub(crate) fn steps(&self, record_bytes: usize) -> usize {
        match self {
            Filter::And(all) | Filter::Or(all) => {
                all.iter().map(|filter| filter.steps(record_bytes)).fold(all.len(), usize::saturating_add)
            }
            Filter::Not(filter) => filter.steps(record_bytes).saturating_add(1),
            Filter::Keys(_) | Filter::Missing(_) => LOOKUP_STEPS,
            Filter::Has(_, test) => CONDITION_STEPS + test.steps(record_bytes),
            Filter::Near(target, _) => target.steps(),
        }
    }

    /// Groups that include all matches, with repetitions. `None` if the postings do not narrow them down to
    /// `count_max`, or if `steps_left` runs out.
    pub(crate) fn candidates(
        &self,
        content: &Content,
        count_max: usize,
        steps_left: &mut usize,
    ) -> Option<Vec<Group>> {
        *steps_left = steps_left.checked_sub(CONDITION_STEPS)?;
        match self {
            Filter::And(all) => {
                let mut fewest: Option<Vec<Group>> = None;
                for filter in all {
                    let count_max = fewest.as_ref().map_or(count_max, Vec::len);
                    fewest = filter.candidates(content, count_max, steps_left).or(fewest);
                }
                fewest
            }
            Filter::Or(all) => {
                let mut groups = Vec::new();
                for filter in all {
                    groups.extend(filter.candidates(content, count_max - groups.len(), steps_left)?);
                }
                Some(groups)
            }
            Filter::Keys(keys) => collect(keys.iter().map(|key| Group::of(key)), count_max, steps_left),
            Filter::Has(position, test) => {
                let ranges = test.terms()?;
                *steps_left = steps_left.checked_sub(LOOKUP_STEPS * ranges.len())?;
                let posted =
                    ranges.into_iter().flat_map(|[min, max]| content.groups_with(*position, min..=max));
                collect(posted.chain(content.groups_with_any(*position)), count_max, steps_left)
            }
            Filter::Not(_) | Filter::Missing(_) | Filter::Near(..) => None,
        }
    }
}

fn collect(
    groups: impl Iterator<Item = Group>,
    count_max: usize,
    steps_left: &mut usize,
) -> Option<Vec<Group>> {
    let groups: Vec<Group> = groups.take(count_max + 1).collect();
    *steps_left = steps_left.saturating_sub(groups.len());
    (groups.len() <= count_max).then_some(groups)
}

impl Test {
    fn passes(&self, content: &[u8]) -> bool {
        match self {
            Test::Tags(tags) => record::tags(content).any(|tag| tags.contains(tag)),
            Test::PartOfTag(affix) => record::tags(content).any(|tag| affix.is_in(tag)),
            Test::Range(min, max) => record::numbers(content).any(|number| (*min..=*max).contains(&number)),
            Test::Stem(stem) => record::tokens(content).any(|it| it.stem == stem && !it.word.is_empty()),
            Test::Phrase(words, _) => {
                let mut rest = record::tokens(content).map(|token| token.word);
                while !rest.clone().take(words.len()).eq(words) {
                    if rest.next().is_none() {
                        return false;
                    }
                }
                true
            }
            Test::PartOfWord(affix) => record::tokens(content).any(|token| affix.is_in(token.word)),
            Test::EmptyText => record::tokens(content).any(|token| token.stem.is_empty()),
        }
    }

    /// The steps for an attribute of this size.
    fn steps(&self, bytes: usize) -> usize {
        let passes = match self {
            Test::Phrase(words, _) => words.len(),
            Test::PartOfTag(affix) | Test::PartOfWord(affix)
                if affix.is_open_before && affix.is_open_after =>
            {
                4 + affix.text.len() / BYTES_PER_STEP
            }
            _ => 1,
        };
        passes * bytes / BYTES_PER_STEP
    }

    /// The ranges of the terms of which each match has one. `None` if there are no such postings.
    fn terms(&self) -> Option<Vec<[Term; 2]>> {
        match self {
            Test::Tags(tags) => Some(tags.iter().map(|tag| [Term::of_bytes(tag); 2]).collect()),
            Test::Range(min, max) => Some(vec![[*min, *max].map(Term::of_number)]),
            Test::Stem(stem) | Test::Phrase(_, stem) => Some(vec![[Term::of_bytes(stem); 2]]),
            Test::PartOfTag(_) | Test::PartOfWord(_) | Test::EmptyText => None,
        }
    }
}

impl Affix {
    fn is_in(&self, word: &[u8]) -> bool {
        match (self.is_open_before, self.is_open_after) {
            _ if self.text.len() < AFFIX_BYTES_MIN => false,
            (true, true) => word.windows(self.text.len()).any(|part| part == self.text),
            (true, false) => word.ends_with(&self.text),
            (false, _) => word.starts_with(&self.text),
        }
    }
}

impl Target {
    /// The steps for one distance.
    pub(crate) fn steps(&self) -> usize {
        LOOKUP_STEPS + self.bytes.len() / COMPONENT_BYTES / COMPONENTS_PER_STEP
    }

    /// The distance to the nearest vector of a record. `None` if it has none.
    pub(crate) fn distance(&self, record: Record<'_>, context: &mut Context<'_>) -> Option<f32> {
        self.distances(&[record], context)[0]
    }

    /// The [`Target::distance`] of each record. That is much faster than one after the other.
    pub(crate) fn distances(&self, records: &[Record<'_>], context: &mut Context<'_>) -> Vec<Option<f32>> {
        // The index keeps no copy of the components in a hash.
        let name = &context.definition.attributes[self.attribute].field.identifier;
        let in_hashes = match context.definition.key_type {
            KeyType::Hash => {
                let keys: Vec<&[u8]> = records.iter().map(|record| record.key()).collect();
                context.values.stored_fields(&keys, name)
            }
            KeyType::Json => Vec::new(),
        };

        let mut nearest = vec![None; records.len()];
        let mut pending = Vec::with_capacity(SIDE_BY_SIDE);
        for (at, record) in records.iter().enumerate() {
            let content = record.attribute(self.attribute).unwrap_or_default();
            for mut vector in record::vectors(content, self.bytes.len() / COMPONENT_BYTES) {
                vector.bytes = in_hashes.get(at).unwrap_or(&vector.bytes);
                if !context.spend(self.steps()) || vector.bytes.len() != self.bytes.len() {
                    break;
                }

                pending.push((at, vector));
                if let Some(full) = pending.first_chunk::<SIDE_BY_SIDE>() {
                    self.measure(full, &mut nearest);
                    pending.clear();
                }
            }
        }

        for single in pending {
            self.measure(&[single], &mut nearest);
        }
        nearest
    }

    /// Lowers some distances in `nearest`. Each vector comes with the position of its record.
    fn measure<const N: usize>(&self, vectors: &[(usize, Vector<'_>); N], nearest: &mut [Option<f32>]) {
        let own = Vector { bytes: &self.bytes, squares: self.squares };
        let distances = own.distances(vectors.map(|(_, vector)| vector), self.metric);
        for ((at, _), distance) in vectors.iter().zip(distances) {
            if nearest[*at].is_none_or(|earlier| distance < earlier) {
                nearest[*at] = Some(distance);
            }
        }
    }
}
