//! The content of an index: the records of its keys, and their postings.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use crate::definition::{Definition, Kind};
use crate::record::{self, Record, Source};

/// An attribute with more distinct values gets only the posting [`ANY`], which bounds the memory for a key.
const POSTINGS_MAX: usize = 2_048;

/// The term under which a record is a candidate for every value. No number has it.
const ANY: Term = Term(u64::MAX);

/// The memory of a record in a tree whose nodes are half full, beside its bytes. That is the worst case, so
/// an index needs no more when it is loaded from a snapshot.
const RECORD_BYTES: usize = 64;

/// The memory of a posting in such a tree, in bytes.
const POSTING_BYTES: usize = 40;

/// The steps to add or remove a record or a posting.
const TREE_STEPS: usize = 30;

/// The hash of a key, by which records are ordered. Keys with the same hash form a *group*.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Group(pub(crate) u32);

impl Group {
    /// The store orders its keys by the same hash. So a search finds their values one after the other.
    pub(crate) fn of(key: &[u8]) -> Group {
        Group((xxh3_64(key) >> 32) as u32)
    }

    fn ids(self) -> RangeInclusive<Id> {
        Id(self, 0)..=Id(self, u32::MAX)
    }
}

/// The group of a record, and its position among the keys of this group. So all nodes have the same order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Id(Group, u32);

/// The hash of a tag or a stem, or a number in a form that keeps its order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Term(u64);

impl Term {
    pub(crate) fn of_bytes(bytes: &[u8]) -> Term {
        Term(xxh3_64(bytes))
    }

    pub(crate) fn of_number(number: f64) -> Term {
        let bits = (number + 0.0).to_bits();
        Term(if number < 0.0 { !bits } else { bits | 1 << 63 })
    }
}

/// The records of the keys that an index covers. [`Content::update`] must be called after each change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Content {
    definition: Arc<Definition>,
    records: BTreeMap<Id, Box<[u8]>>,
    /// For each attribute, its terms with the records that have them.
    postings: Vec<BTreeSet<(Term, Id)>>,
    totals: Totals,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
struct Totals {
    invalid_records: usize,
    record_bytes: usize,
    postings: usize,
}

impl Content {
    /// An index without keys.
    pub fn new(definition: Arc<Definition>) -> Content {
        let postings = vec![BTreeSet::new(); definition.attributes.len()];
        Content { definition, records: BTreeMap::new(), postings, totals: Totals::default() }
    }

    /// The definition.
    pub fn definition(&self) -> &Arc<Definition> {
        &self.definition
    }

    /// The number of keys that a search can find.
    pub fn key_count(&self) -> usize {
        self.records.len() - self.totals.invalid_records
    }

    /// The number of keys whose values do not fit the definition.
    pub fn failure_count(&self) -> usize {
        self.totals.invalid_records
    }

    /// The number of postings.
    pub fn posting_count(&self) -> usize {
        self.totals.postings
    }

    /// About the memory of the records and the postings, in bytes.
    pub fn bytes(&self) -> usize {
        RECORD_BYTES * self.records.len() + self.totals.record_bytes + POSTING_BYTES * self.totals.postings
    }

    /// The part of [`Content::bytes`] that the deletion of a key frees.
    pub fn bytes_of(&self, key: &[u8]) -> usize {
        let Some(record) = self.records_of(Group::of(key)).find(|it| it.key() == key) else { return 0 };
        let attributes = self.definition.attributes.iter().zip(record.attributes());
        let postings: usize = attributes
            .filter(|(attribute, _)| !attribute.has("NOINDEX"))
            .map(|(attribute, content)| terms(&attribute.kind, content.unwrap_or_default()).len())
            .sum();
        RECORD_BYTES + allocated(record.0.len()) + POSTING_BYTES * postings
    }

    /// The average size of a record, in bytes.
    pub(crate) fn average_bytes(&self) -> usize {
        self.totals.record_bytes / self.records.len().max(1)
    }

    /// The keys that a search can find.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.records.values().map(|bytes| Record(bytes)).filter(|it| it.is_valid()).map(Record::key)
    }

    /// Replaces the record of a key that the definition covers. `source` is its new value, if that is a hash
    /// or a document. Returns the steps.
    pub fn update(&mut self, key: &[u8], source: Option<Source<'_>>) -> usize {
        let mut steps = TREE_STEPS;
        let source = source.filter(|source| source.key_type() == self.definition.key_type);
        let new = source.map(|source| record::encode(&self.definition, key, source, &mut steps));

        let group = Group::of(key);
        let id = Id(group, self.count_records(group, |other| other < key));
        let old = self.records.get(&id).filter(|bytes| Record(bytes).key() == key);
        if old == new.as_ref() {
            return steps;
        }

        let is_added = old.is_none();
        let is_removed = new.is_none();
        let later = id.1..self.count_records(group, |_| true);
        if is_added {
            steps += later.clone().rev().map(|at| self.move_record(group, at, at + 1)).sum::<usize>();
        }
        steps += self.replace(id, new).1;
        if is_removed {
            steps += later.skip(1).map(|at| self.move_record(group, at, at - 1)).sum::<usize>();
        }
        steps
    }

    fn count_records(&self, group: Group, has_key: impl Fn(&[u8]) -> bool) -> u32 {
        self.records_of(group).map(|record| u32::from(has_key(record.key()))).sum()
    }

    /// Gives a record another position in its group, which must be free. Returns the steps.
    fn move_record(&mut self, group: Group, from: u32, to: u32) -> usize {
        let (record, steps) = self.replace(Id(group, from), None);
        steps + self.replace(Id(group, to), record).1
    }

    /// Returns the old record, and the steps.
    fn replace(&mut self, id: Id, new: Option<Box<[u8]>>) -> (Option<Box<[u8]>>, usize) {
        let old = self.records.remove(&id);
        let steps = TREE_STEPS * (1 + self.replace_postings(id, old.as_deref(), new.as_deref()));

        if let Some(old) = &old {
            self.totals.invalid_records -= usize::from(!Record(old).is_valid());
            self.totals.record_bytes -= allocated(old.len());
        }
        if let Some(new) = new {
            self.totals.invalid_records += usize::from(!Record(&new).is_valid());
            self.totals.record_bytes += allocated(new.len());
            self.records.insert(id, new);
        }
        (old, steps)
    }

    /// Returns the number of the postings that were removed or added.
    fn replace_postings(&mut self, id: Id, old: Option<&[u8]>, new: Option<&[u8]>) -> usize {
        let mut count = 0;
        let mut old_contents = Record(old.unwrap_or_default()).attributes();
        let mut new_contents = Record(new.unwrap_or_default()).attributes();

        for (attribute, postings) in self.definition.attributes.iter().zip(&mut self.postings) {
            let old = old_contents.next().flatten();
            let new = new_contents.next().flatten();
            if old == new || attribute.has("NOINDEX") {
                continue;
            }

            let old = terms(&attribute.kind, old.unwrap_or_default());
            let new = terms(&attribute.kind, new.unwrap_or_default());
            for term in &old {
                postings.remove(&(*term, id));
            }
            postings.extend(new.iter().map(|term| (*term, id)));
            self.totals.postings = self.totals.postings - old.len() + new.len();
            count += old.len() + new.len();
        }
        count
    }

    /// Frees up to `count` records and postings of an index that was dropped. Returns whether all are free.
    pub fn free_some(&mut self, count: usize) -> bool {
        for _ in 0..count {
            self.records.pop_first();
            if self.postings.last_mut().is_some_and(|postings| postings.pop_first().is_none()) {
                self.postings.pop();
            }
        }
        self.records.is_empty() && self.postings.is_empty()
    }

    /// The records from this group on, in the order of their groups.
    pub(crate) fn records_from(&self, group: Group) -> impl Iterator<Item = (Group, Record<'_>)> {
        self.records.range(Id(group, 0)..).map(|(id, bytes)| (id.0, Record(bytes)))
    }

    pub(crate) fn records_of(&self, group: Group) -> impl Iterator<Item = Record<'_>> {
        self.records.range(group.ids()).map(|(_, bytes)| Record(bytes))
    }

    /// The groups of the records in which an attribute may have one of these terms, with repetitions.
    pub(crate) fn groups_with(
        &self,
        attribute: usize,
        terms: RangeInclusive<Term>,
    ) -> impl Iterator<Item = Group> {
        let first = (*terms.start(), Id(Group(0), 0));
        let postings = self.postings[attribute].range(first..);
        postings.take_while(move |(term, _)| term <= terms.end()).map(|(_, id)| id.0)
    }

    /// The groups of the records in which an attribute has too many terms for postings.
    pub(crate) fn groups_with_any(&self, attribute: usize) -> impl Iterator<Item = Group> {
        self.groups_with(attribute, ANY..=ANY)
    }
}

/// The terms under which the content of an attribute is posted.
fn terms(kind: &Kind, content: &[u8]) -> BTreeSet<Term> {
    let all: &mut dyn Iterator<Item = Term> = match kind {
        Kind::Tag { .. } => &mut record::tags(content).map(Term::of_bytes),
        Kind::Numeric => &mut record::numbers(content).map(Term::of_number),
        Kind::Text { .. } => {
            &mut record::tokens(content).filter(|it| !it.word.is_empty()).map(|it| Term::of_bytes(it.stem))
        }
        Kind::Vector { .. } => &mut std::iter::empty(),
    };

    let mut terms = BTreeSet::new();
    for term in all {
        terms.insert(term);
        if terms.len() > POSTINGS_MAX {
            return BTreeSet::from([ANY]);
        }
    }
    terms
}

/// The size of the block that the allocator provides for this many bytes.
fn allocated(bytes: usize) -> usize {
    bytes.next_multiple_of((bytes.next_power_of_two() / 8).clamp(16, 16 << 10))
}
