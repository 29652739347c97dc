//! The content of an index: the records of its keys, and their postings.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use crate::definition::{Definition, Kind};
use crate::record::{self, Record, Source};
use crate::record_map::{RecordMap, memory_of};

/// An attribute with more distinct values gets only the posting [`ANY`], which bounds the memory for a key.
const POSTINGS_MAX: usize = 2_048;

/// The term under which a record is a candidate for every value. No number has it.
const ANY: Term = Term(u64::MAX);

/// The memory of a posting in a tree whose nodes are half full, in bytes. That is the worst case, so an index
/// needs no more when it is loaded from a snapshot.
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
}

/// The group of a record, and its position among the keys of this group. So all nodes have the same order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Id(pub(crate) Group, pub(crate) u32);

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
    records: RecordMap,
    postings: Postings,
    totals: Totals,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Postings {
    /// For each attribute, its terms with the records that have them.
    sets: Vec<BTreeSet<(Term, Id)>>,
    count: usize,
}

/// Sums over all records.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
struct Totals {
    invalid_records: usize,
    record_bytes: usize,
    record_memory: usize,
}

impl Content {
    /// An index without keys.
    pub fn new(definition: Arc<Definition>) -> Content {
        let postings = Postings { sets: vec![BTreeSet::new(); definition.attributes.len()], count: 0 };
        Content { definition, records: RecordMap::default(), postings, totals: Totals::default() }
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
        self.postings.count
    }

    /// About the memory of the records and the postings, in bytes.
    pub fn bytes(&self) -> usize {
        self.totals.record_memory + POSTING_BYTES * self.postings.count
    }

    /// The part of [`Content::bytes`] that the deletion of a key frees.
    pub fn bytes_of(&self, key: &[u8]) -> usize {
        let Some(record) = self.records_of(Group::of(key)).find(|it| it.key() == key) else { return 0 };
        let attributes = self.definition.attributes.iter().zip(record.attributes());
        let postings: usize = attributes
            .filter(|(attribute, _)| !attribute.has("NOINDEX"))
            .map(|(attribute, content)| terms(&attribute.kind, content.unwrap_or_default()).len())
            .sum();
        memory_of(record.0.len()) + POSTING_BYTES * postings
    }

    /// The average size of a record, in bytes.
    pub(crate) fn average_bytes(&self) -> usize {
        self.totals.record_bytes / self.records.len().max(1)
    }

    /// The keys that a search can find.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.records_from(Group(0)).map(|(_, record)| record).filter(|it| it.is_valid()).map(Record::key)
    }

    /// Replaces the record of a key that the definition covers. `source` is its new value, if that is a hash
    /// or a document. Returns the steps.
    pub fn update(&mut self, key: &[u8], source: Option<Source<'_>>) -> usize {
        let Content { definition, records, postings, totals } = self;
        let group = Group::of(key);
        let position: u32 = records.of_group(group).map(|record| u32::from(record.key() < key)).sum();
        let mut later: Vec<Record<'_>> = records.of_group(group).skip(position as usize).collect();
        let old = later.first().copied().filter(|record| record.key() == key);

        let mut steps = TREE_STEPS;
        let source = source.filter(|source| source.key_type() == definition.key_type);
        let encoded = source.map(|source| record::encode(definition, key, source, old, &mut steps));
        let new = encoded.as_deref().map(Record);
        if old == new {
            return steps;
        }

        // When a record is added or removed, the later ones of its group get other ids.
        let old_count = u32::from(old.is_some());
        let new_count = u32::from(new.is_some());
        later.drain(..if old_count == new_count { later.len() } else { old_count as usize });
        for (record, at) in later.iter().zip(position + old_count..) {
            steps += postings.replace(definition, Id(group, at), Some(*record), None);
        }
        steps += postings.replace(definition, Id(group, position), old, new);
        for (record, at) in later.iter().zip(position + new_count..) {
            steps += postings.replace(definition, Id(group, at), None, Some(*record));
        }

        totals.replace(old, new);
        records.splice(Id(group, position), old_count as usize, encoded);
        steps
    }

    /// Frees about `count` records and postings of an index that was dropped. Returns whether all are free.
    pub fn free_some(&mut self, count: usize) -> bool {
        let sets = &mut self.postings.sets;
        for _ in 0..count {
            sets.pop_if(|postings| postings.pop_first().is_none());
        }
        self.records.free_some(count) && sets.is_empty()
    }

    /// The records from this group on, in the order of their groups.
    pub(crate) fn records_from(&self, group: Group) -> impl Iterator<Item = (Group, Record<'_>)> {
        self.records.iter_from(group)
    }

    pub(crate) fn records_of(&self, group: Group) -> impl Iterator<Item = Record<'_>> {
        self.records.of_group(group)
    }

    /// The groups of the records in which an attribute may have one of these terms, with repetitions.
    pub(crate) fn groups_with(
        &self,
        attribute: usize,
        terms: RangeInclusive<Term>,
    ) -> impl Iterator<Item = Group> {
        let first = (*terms.start(), Id(Group(0), 0));
        let postings = self.postings.sets[attribute].range(first..);
        postings.take_while(move |(term, _)| term <= terms.end()).map(|(_, id)| id.0)
    }

    /// The groups of the records in which an attribute has too many terms for postings.
    pub(crate) fn groups_with_any(&self, attribute: usize) -> impl Iterator<Item = Group> {
        self.groups_with(attribute, ANY..=ANY)
    }
}

impl Postings {
    /// Replaces the postings of a record. Returns the steps, with those for the record itself.
    fn replace(
        &mut self,
        definition: &Definition,
        id: Id,
        old: Option<Record<'_>>,
        new: Option<Record<'_>>,
    ) -> usize {
        let mut steps = TREE_STEPS;
        let mut old_contents = old.unwrap_or_default().attributes();
        let mut new_contents = new.unwrap_or_default().attributes();

        for (attribute, postings) in definition.attributes.iter().zip(&mut self.sets) {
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
            self.count = self.count - old.len() + new.len();
            steps += TREE_STEPS * (old.len() + new.len());
        }
        steps
    }
}

impl Totals {
    fn replace(&mut self, old: Option<Record<'_>>, new: Option<Record<'_>>) {
        if let Some(old) = old {
            self.invalid_records -= usize::from(!old.is_valid());
            self.record_bytes -= old.0.len();
            self.record_memory -= memory_of(old.0.len());
        }
        if let Some(new) = new {
            self.invalid_records += usize::from(!new.is_valid());
            self.record_bytes += new.0.len();
            self.record_memory += memory_of(new.0.len());
        }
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
