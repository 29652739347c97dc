//! Executes a request, at once or in steps.
//!
//! A search visits its candidates in the order of their groups. When a key changes between two steps, its
//! group becomes *stale*. The last step forgets what it knew of the stale groups, and visits them again. So
//! the results are exactly those of that moment. The index also has keys and fields that have expired but are
//! not deleted yet. Their groups are stale, too.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_json::Document;

use crate::content::{Content, Group};
use crate::definition::{Definition, KeyType};
use crate::error::SearchError;
use crate::filter::{Context, LOOKUP_STEPS, Target};
use crate::record::{self, Record};
use crate::request::{Request, SortKey};
use crate::results::{Best, Loader, Rank, Results, too_many_steps, with_source};

/// The search for candidates tries these limits in turn, so that a rare term is not hidden by a frequent one.
const CANDIDATE_LIMITS: [usize; 3] = [64, 2_048, 65_536];

/// The steps for finding candidates. Beyond them, all records are visited.
const PLANNING_STEPS_MAX: usize = 400_000;

/// The steps to visit the next record.
const RECORD_STEPS: usize = 5;

/// A search in steps keeps this many more matches than it needs, in place of those that become stale.
const SPARE_HITS: usize = 256;

/// The vectors of this many matches are found together, so that the processor waits for the memory of all of
/// them at once.
const BATCH_LENGTH: usize = 64;

/// The matches may always use this much memory while they are sorted, in bytes.
const HIT_BYTES_MIN: usize = 4 << 20;

/// A function that gets the name and the value of a field.
pub type FieldVisitor<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), SearchError> + 'a;

/// The values of the keys, as commands see them now: without expired keys and fields.
pub trait Values {
    /// The value of a field, if the key has a hash.
    fn field(&self, key: &[u8], name: &[u8]) -> Option<&[u8]>;

    /// The value of a field in the hash of each key, even if it has expired. It is empty if the hash lacks
    /// the field. The keys must be stored.
    fn stored_fields(&self, keys: &[&[u8]], name: &[u8]) -> Vec<&[u8]>;

    /// Calls `visit` with each name and value, if the key has a hash.
    ///
    /// # Errors
    ///
    /// The first error of `visit`.
    fn visit_fields(&self, key: &[u8], visit: &mut FieldVisitor<'_>) -> Result<(), SearchError>;

    /// The document of a key, if it has one.
    fn document(&self, key: &[u8]) -> Option<&Document>;

    /// How much of a stored key has expired.
    fn state(&self, key: &[u8]) -> KeyState;

    /// Calls `visit` with each stored key that is not [`KeyState::Whole`].
    fn visit_expired(&self, visit: &mut dyn FnMut(&[u8]));

    /// Whether the user may read a key.
    fn may_read(&self, key: &[u8]) -> bool;
}

/// How much of a stored key has expired.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyState {
    /// Nothing.
    Whole,
    /// Some fields.
    Partial,
    /// The key.
    Expired,
}

/// A search in progress.
#[derive(Debug)]
pub struct Search {
    request: Request,
    /// The limit for the size of the results, in bytes.
    bytes_max: usize,
    /// `None` before the first step.
    progress: Option<Progress>,
    steps: usize,
}

#[derive(Debug)]
struct Progress {
    remaining: Remaining,
    stale: BTreeSet<Group>,
    /// The group of each match, in order. It stays empty for `KNN`, whose total is that of its hits.
    matched: Vec<Group>,
    best: Best,
}

/// The records that were not visited yet.
#[derive(Debug)]
enum Remaining {
    /// Those of these groups, in descending order.
    Groups(Vec<Group>),
    /// All from this group on.
    From(Group),
}

impl Search {
    /// A search whose results may have `bytes_max` bytes.
    pub fn new(request: Request, bytes_max: usize) -> Search {
        Search { request, bytes_max, progress: None, steps: 0 }
    }

    /// Its request.
    pub fn request(&self) -> &Request {
        &self.request
    }

    /// Whether it was parsed for this index, and not for an earlier one with the same name.
    pub fn is_for(&self, content: &Content) -> bool {
        Arc::ptr_eq(&self.request.definition, content.definition())
    }

    /// The steps so far.
    pub fn steps(&self) -> usize {
        self.steps
    }

    /// About the steps of the whole search, without those for copying values.
    pub fn estimate(&self, content: &Content) -> usize {
        let query = &self.request.query;
        let (count, visit_steps) = match plan(&self.request, content).0 {
            Remaining::Groups(groups) => (groups.len(), LOOKUP_STEPS),
            Remaining::From(_) => (content.key_count(), RECORD_STEPS),
        };
        let rank_steps = match (&query.nearest, self.request.order.as_ref().map(|order| &order.by)) {
            (Some((_, target)), _) | (_, Some(SortKey::Distance(target))) => target.steps(),
            _ => RECORD_STEPS,
        };
        let range_steps = query.range.as_ref().map_or(0, |(target, _)| target.steps());
        let filter_steps = query.filter.steps(content.average_bytes());
        count.saturating_mul(filter_steps.saturating_add(visit_steps + range_steps + rank_steps))
    }

    /// Must be called for each key that changes between two steps.
    pub fn note_change(&mut self, key: &[u8]) {
        if let Some(progress) = self.progress.as_mut().filter(|_| self.request.definition.covers(key)) {
            progress.stale.insert(Group::of(key));
        }
    }

    /// Executes the whole search.
    ///
    /// # Errors
    ///
    /// If it exceeds a limit.
    pub fn run(&mut self, content: &Content, values: &dyn Values) -> Result<Results, SearchError> {
        self.progress = None;
        let results = self.step(content, values, usize::MAX)?;
        Ok(results.expect("without changes and a limit, one step is enough"))
    }

    /// Continues for about this many steps. Returns the results at the end.
    ///
    /// # Errors
    ///
    /// If the search exceeds a limit.
    pub fn step(
        &mut self,
        content: &Content,
        values: &dyn Values,
        steps: usize,
    ) -> Result<Option<Results>, SearchError> {
        let Search { request, bytes_max, .. } = self;
        let context = Context { definition: content.definition(), values, steps: self.steps };
        let mut visit = Visit { request, content, context, bytes_max: *bytes_max };

        let outcome = visit.step(&mut self.progress, steps);
        self.steps = visit.context.steps;
        if visit.context.spend(0) { outcome } else { Err(too_many_steps()) }
    }
}

/// The records that a search must visit, and the steps for finding them.
fn plan(request: &Request, content: &Content) -> (Remaining, usize) {
    let mut steps_left = PLANNING_STEPS_MAX;
    let mut limits = CANDIDATE_LIMITS.into_iter();
    let candidates =
        limits.find_map(|limit| request.query.filter.candidates(content, limit, &mut steps_left));

    let remaining = candidates.map_or(Remaining::From(Group(0)), |mut groups| {
        groups.sort_unstable_by(|one, other| other.cmp(one));
        groups.dedup();
        Remaining::Groups(groups)
    });
    (remaining, PLANNING_STEPS_MAX - steps_left)
}

/// One step of a search.
struct Visit<'a> {
    request: &'a Request,
    content: &'a Content,
    context: Context<'a>,
    bytes_max: usize,
}

impl<'a> Visit<'a> {
    fn step(&mut self, slot: &mut Option<Progress>, steps: usize) -> Result<Option<Results>, SearchError> {
        let is_first = slot.is_none();
        let progress = slot.get_or_insert_with(|| self.begin(steps < usize::MAX));
        if !self.advance(progress, self.context.steps.saturating_add(steps))? {
            return Ok(None);
        }

        if !is_first {
            self.add_expired(&mut progress.stale);
        }
        self.revisit_stale(progress)?;
        match self.finish(progress)? {
            Some(results) => Ok(Some(results)),
            None => {
                // More of the best matches have changed than there were spare ones. Another search in steps
                // might fare no better.
                *slot = None;
                self.step(slot, usize::MAX)
            }
        }
    }

    /// How many of the best matches the results need.
    fn needed_hits(&self) -> usize {
        match &self.request.query.nearest {
            Some((count, _)) => *count,
            None if self.request.count == 0 => 0,
            None => self.request.offset + self.request.count,
        }
    }

    fn begin(&mut self, may_pause: bool) -> Progress {
        let (remaining, steps) = plan(self.request, self.content);
        self.context.spend(steps);
        let mut stale = BTreeSet::new();
        self.add_expired(&mut stale);

        let spare = if may_pause { SPARE_HITS } else { 0 };
        let order = self.request.order.as_ref().filter(|_| self.request.query.nearest.is_none());
        let best = Best::new(self.needed_hits() + spare, order.is_some_and(|order| order.is_descending));
        Progress { remaining, stale, matched: Vec::new(), best }
    }

    fn add_expired(&mut self, stale: &mut BTreeSet<Group>) {
        let Context { definition, values, steps } = &mut self.context;
        values.visit_expired(&mut |key| {
            *steps += RECORD_STEPS;
            if definition.covers(key) {
                stale.insert(Group::of(key));
            }
        });
    }

    /// Visits whole groups until the steps reach `end`. Returns whether none remains.
    fn advance(&mut self, progress: &mut Progress, end: usize) -> Result<bool, SearchError> {
        let Progress { remaining, stale, matched, best } = progress;
        let content = self.content;
        let mut batch = Vec::with_capacity(BATCH_LENGTH);
        let mut visit = |this: &mut Self, group: Group, record: Record<'a>| {
            if !stale.contains(&group) && this.matches(record) {
                batch.push((group, record));
            }
            if batch.len() == BATCH_LENGTH { this.rank(&mut batch, matched, best) } else { Ok(()) }
        };

        match remaining {
            Remaining::Groups(groups) => {
                while let Some(group) = groups.pop() {
                    content.records_of(group).try_for_each(|record| visit(self, group, record))?;
                    if !self.context.spend(LOOKUP_STEPS) || self.context.steps >= end {
                        break;
                    }
                }
            }
            Remaining::From(first) => {
                let mut last = *first;
                let mut next = None;
                for (group, record) in content.records_from(*first) {
                    if !self.context.spend(RECORD_STEPS) || self.context.steps >= end && group != last {
                        next = Some(group);
                        break;
                    }
                    visit(self, group, record)?;
                    last = group;
                }
                *remaining = next.map_or(Remaining::Groups(Vec::new()), Remaining::From);
            }
        }

        self.rank(&mut batch, matched, best)?;
        Ok(matches!(remaining, Remaining::Groups(groups) if groups.is_empty()))
    }

    fn matches(&mut self, record: Record<'_>) -> bool {
        record.is_valid()
            && self.request.query.filter.matches(record, &mut self.context)
            && self.context.values.may_read(record.key())
    }

    /// Empties a batch of records that pass the filter, and adds the matches to `matched` and `best`.
    fn rank(
        &mut self,
        batch: &mut Vec<(Group, Record<'_>)>,
        matched: &mut Vec<Group>,
        best: &mut Best,
    ) -> Result<(), SearchError> {
        let query = &self.request.query;
        if let Some((target, radius)) = &query.range {
            let mut distances = self.distances(target, batch).into_iter();
            batch.retain(|_| distances.next().flatten().is_some_and(|distance| distance <= *radius));
        }

        if let Some((_, target)) = &query.nearest {
            let distances = self.distances(target, batch);
            for ((_, record), distance) in batch.drain(..).zip(distances) {
                if let Some(distance) = distance {
                    best.add(Rank::Number(distance.into()), record.key());
                }
            }
        }

        for (group, record) in batch.drain(..) {
            matched.push(group);
            best.add(self.sort_value(record), record.key());
            self.check_size(best)?;
        }
        self.check_size(best)
    }

    fn distances(&mut self, target: &Target, batch: &[(Group, Record<'_>)]) -> Vec<Option<f32>> {
        let records: Vec<Record<'_>> = batch.iter().map(|(_, record)| *record).collect();
        target.distances(&records, &mut self.context)
    }

    fn sort_value<'r>(&mut self, record: Record<'r>) -> Rank<'r> {
        self.request.order.as_ref().map_or(Rank::Missing, |it| Rank::of(&it.by, record, &mut self.context))
    }

    fn check_size(&self, best: &Best) -> Result<(), SearchError> {
        if best.bytes > self.bytes_max.max(HIT_BYTES_MIN) { Err(SearchError::TooLarge) } else { Ok(()) }
    }

    fn revisit_stale(&mut self, progress: &mut Progress) -> Result<(), SearchError> {
        let Progress { stale, matched, best, .. } = progress;
        if stale.is_empty() {
            return Ok(());
        }

        let mut next_stale = stale.iter().peekable();
        matched.retain(|group| {
            while next_stale.next_if(|stale| *stale < group).is_some() {}
            next_stale.peek() != Some(&group)
        });
        best.remove_groups(|group| stale.contains(&group));

        let content = self.content;
        for group in &*stale {
            for record in content.records_of(*group) {
                if let Some(live) = self.live_record(record)
                    && self.matches(Record(&live))
                {
                    self.rank(&mut vec![(*group, Record(&live))], matched, best)?;
                }
            }
        }
        Ok(())
    }

    /// A record without what has expired.
    fn live_record(&mut self, record: Record<'a>) -> Option<Cow<'a, [u8]>> {
        self.context.spend(LOOKUP_STEPS);
        let definition: &Definition = self.context.definition;
        let key = record.key();

        match self.context.values.state(key) {
            KeyState::Partial if definition.key_type == KeyType::Hash => {
                with_source(key, &mut self.context, |source, steps| {
                    Cow::Owned(record::encode(definition, key, source, Some(record), steps).into())
                })
            }
            KeyState::Whole | KeyState::Partial => Some(Cow::Borrowed(record.0)),
            KeyState::Expired => None,
        }
    }

    fn live_record_of(&mut self, key: &[u8]) -> Option<Cow<'a, [u8]>> {
        let content = self.content;
        self.live_record(content.records_of(Group::of(key)).find(|record| record.key() == key)?)
    }

    /// The results. `None` if some of the best matches are not known.
    fn finish(&mut self, progress: &mut Progress) -> Result<Option<Results>, SearchError> {
        let request = self.request;
        let Some(mut hits) = progress.best.take_first(self.needed_hits()) else { return Ok(None) };
        let mut total = progress.matched.len();

        if request.query.nearest.is_some() {
            total = hits.len();
            let mut sorted =
                Best::new(total, request.order.as_ref().is_some_and(|order| order.is_descending));
            for hit in hits {
                let Some(record) = self.live_record_of(&hit.key) else { continue };
                sorted.add(self.sort_value(Record(&record)), &hit.key);
                self.check_size(&sorted)?;
            }
            hits = sorted.take_first(total).unwrap_or_default();
        }

        let mut loader = Loader { request, bytes_left: self.bytes_max };
        let mut found = Vec::new();
        for hit in hits.iter().skip(request.offset).take(request.count) {
            if let Some(record) = self.live_record_of(&hit.key) {
                found.push(loader.load(Record(&record), &mut self.context)?);
            }
        }
        Ok(Some(Results { total, found }))
    }
}
