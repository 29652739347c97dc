//! Keeps the best matches of a search, and loads their fields.

use std::borrow::Cow;
use std::cmp::Ordering;

use quorate_json::{JsonError, Kind as JsonKind};

use crate::content::Group;
use crate::definition::{KeyType, Kind};
use crate::error::SearchError;
use crate::filter::{Context, LOOKUP_STEPS};
use crate::limits::{PATH_BYTES_MAX, SEARCH_STEPS_MAX};
use crate::record::{self, BYTES_PER_STEP, Field, Item, Record, Source};
use crate::request::{Request, Returned, SortKey};
use crate::vector::format_distance;

/// The memory of a key or a field in the results, beside its bytes.
const ITEM_BYTES: usize = 96;

/// The reply to a search.
#[derive(PartialEq, Eq, Debug)]
pub struct Results {
    /// The number of all matches.
    pub total: usize,
    /// Those that `LIMIT` selects.
    pub found: Vec<Found>,
}

/// A key in the reply.
#[derive(PartialEq, Eq, Debug)]
pub struct Found {
    /// The key.
    pub key: Vec<u8>,
    /// Names and values.
    pub fields: Vec<[Vec<u8>; 2]>,
}

/// The value by which a match is sorted. All matches of a search have the same kind, or none.
#[derive(Clone, Debug)]
pub(crate) enum Rank<'a> {
    Number(f64),
    Text(Cow<'a, [u8]>),
    Missing,
}

impl<'a> Rank<'a> {
    pub(crate) fn of(by: &SortKey, record: Record<'a>, context: &mut Context<'_>) -> Rank<'a> {
        let rank = match by {
            SortKey::Distance(target) => target.distance(record, context).map(|it| Rank::Number(it.into())),
            SortKey::Attribute(position) => Rank::of_attribute(*position, record, context),
        };
        rank.unwrap_or(Rank::Missing)
    }

    fn of_attribute(position: usize, record: Record<'a>, context: &mut Context<'_>) -> Option<Rank<'a>> {
        let attribute = &context.definition.attributes[position];
        let content = record.attribute(position)?;
        match attribute.kind {
            Kind::Numeric => record::numbers(content).next().map(Rank::Number),
            Kind::Tag { .. } => record::sorted_tags(content).map(|text| Rank::Text(text.into())),
            // The record has only the words of a text.
            Kind::Text { .. } | Kind::Vector { .. } => {
                with_source(record.key(), context, |source, steps| {
                    let items = attribute.field.select(source, steps).ok()?;
                    let text = items.into_iter().flat_map(Item::flatten).next()?.string()?;
                    *steps += text.len() / BYTES_PER_STEP;
                    Some(Rank::Text(attribute.sorted_text(text.into_owned()).into()))
                })?
            }
        }
    }

    fn bytes(&self) -> usize {
        if let Rank::Text(text) = self { text.len() } else { 0 }
    }

    fn into_owned(self) -> Rank<'static> {
        match self {
            Rank::Number(number) => Rank::Number(number),
            Rank::Text(text) => Rank::Text(text.into_owned().into()),
            Rank::Missing => Rank::Missing,
        }
    }

    /// Missing values come last in both directions.
    fn compare(&self, other: &Rank<'_>, is_descending: bool) -> Ordering {
        let order = match (self, other) {
            (Rank::Number(one), Rank::Number(other)) => one.total_cmp(other),
            (Rank::Text(one), Rank::Text(other)) => one.cmp(other),
            _ => return matches!(self, Rank::Missing).cmp(&matches!(other, Rank::Missing)),
        };
        if is_descending { order.reverse() } else { order }
    }
}

/// A match.
#[derive(Debug)]
pub(crate) struct Hit {
    rank: Rank<'static>,
    pub(crate) key: Vec<u8>,
}

impl Hit {
    fn bytes(&self) -> usize {
        ITEM_BYTES + self.key.len() + self.rank.bytes()
    }

    fn compare(&self, rank: &Rank<'_>, key: &[u8], is_descending: bool) -> Ordering {
        self.rank.compare(rank, is_descending).then_with(|| self.key[..].cmp(key))
    }
}

/// The first matches in an order.
#[derive(Debug)]
pub(crate) struct Best {
    count: usize,
    is_descending: bool,
    /// In no order. They include the first `count` of all matches so far.
    hits: Vec<Hit>,
    /// The first match that was dropped. All hits come before it.
    first_dropped: Option<Hit>,
    /// The memory of the hits.
    pub(crate) bytes: usize,
}

impl Best {
    pub(crate) fn new(count: usize, is_descending: bool) -> Best {
        Best { count, is_descending, hits: Vec::new(), first_dropped: None, bytes: 0 }
    }

    #[inline]
    pub(crate) fn add(&mut self, rank: Rank<'_>, key: &[u8]) {
        let is_before = |dropped: &Hit| dropped.compare(&rank, key, self.is_descending).is_gt();
        if self.count == 0 || !self.first_dropped.as_ref().is_none_or(is_before) {
            return;
        }

        let hit = Hit { rank: rank.into_owned(), key: key.to_vec() };
        self.bytes += hit.bytes();
        self.hits.push(hit);
        if self.hits.len() > 2 * self.count {
            self.trim();
        }
    }

    /// Drops all but the first `count` hits.
    pub(crate) fn trim(&mut self) {
        if self.hits.len() > self.count {
            let is_descending = self.is_descending;
            self.hits.select_nth_unstable_by(self.count, |a, b| a.compare(&b.rank, &b.key, is_descending));
            self.first_dropped = self.hits.drain(self.count..).next();
            self.bytes = self.hits.iter().map(Hit::bytes).sum();
        }
    }

    pub(crate) fn remove_groups(&mut self, is_removed: impl Fn(Group) -> bool) {
        self.hits.retain(|hit| !is_removed(Group::of(&hit.key)));
        self.bytes = self.hits.iter().map(Hit::bytes).sum();
    }

    /// The first `count` matches in their order. `None` if some of them were dropped.
    pub(crate) fn take_first(&mut self, count: usize) -> Option<Vec<Hit>> {
        if self.hits.len() < count && self.first_dropped.is_some() {
            return None;
        }

        let mut hits = std::mem::take(&mut self.hits);
        hits.sort_unstable_by(|one, other| one.compare(&other.rank, &other.key, self.is_descending));
        hits.truncate(count);
        Some(hits)
    }
}

/// Calls `read` with the value of a key, and the counter of the steps. `None` if a document does not exist.
pub(crate) fn with_source<R>(
    key: &[u8],
    context: &mut Context<'_>,
    read: impl FnOnce(Source<'_>, &mut usize) -> R,
) -> Option<R> {
    if !context.spend(LOOKUP_STEPS) {
        return None;
    }

    let values = context.values;
    Some(match context.definition.key_type {
        KeyType::Hash => read(Source::Hash(&|name| values.field(key, name)), &mut context.steps),
        KeyType::Json => read(Source::Json(values.document(key)?), &mut context.steps),
    })
}

/// Copies the fields of the keys in a reply, up to its size limit.
pub(crate) struct Loader<'a> {
    pub(crate) request: &'a Request,
    pub(crate) bytes_left: usize,
}

impl Loader<'_> {
    pub(crate) fn load(
        &mut self,
        record: Record<'_>,
        context: &mut Context<'_>,
    ) -> Result<Found, SearchError> {
        let request = self.request;
        let key = record.key();
        let mut found = Found { key: key.to_vec(), fields: Vec::new() };
        self.count(key.len(), context)?;

        let Some(returned) = &request.returned else {
            for (position, (name, _)) in request.query.distances.iter().enumerate() {
                self.add_distance(&mut found, name, position, record, context)?;
            }
            self.add_whole_value(&mut found, context)?;
            return Ok(found);
        };

        for (name, returned) in returned {
            match returned {
                Returned::Distance(position) => {
                    self.add_distance(&mut found, name, *position, record, context)?;
                }
                Returned::Field(field) => self.add_field(&mut found, name, field, context)?,
            }
        }
        Ok(found)
    }

    fn add_distance(
        &mut self,
        found: &mut Found,
        name: &[u8],
        position: usize,
        record: Record<'_>,
        context: &mut Context<'_>,
    ) -> Result<(), SearchError> {
        let Some(distance) = self.request.query.distances[position].1.distance(record, context) else {
            return Ok(());
        };
        self.add(found, name, &[format_distance(distance).as_bytes()], context)
    }

    fn add_whole_value(&mut self, found: &mut Found, context: &mut Context<'_>) -> Result<(), SearchError> {
        let values = context.values;
        if let Some(document) = values.document(&found.key) {
            let text = document.text().as_bytes();
            let parts: &[&[u8]] = if self.request.returns_arrays { &[b"[", text, b"]"] } else { &[text] };
            return self.add(found, b"$", parts, context);
        }

        let key = found.key.clone();
        values.visit_fields(&key, &mut |name, value| self.add(found, name, &[value], context))
    }

    fn add_field(
        &mut self,
        found: &mut Found,
        name: &[u8],
        field: &Field,
        context: &mut Context<'_>,
    ) -> Result<(), SearchError> {
        let values = context.values;
        if context.definition.key_type == KeyType::Hash {
            context.spend(LOOKUP_STEPS);
            let value = values.field(&found.key, &field.identifier);
            return value.map_or(Ok(()), |value| self.add(found, name, &[value], context));
        }

        let Some(document) = values.document(&found.key) else { return Ok(()) };
        let items = field.select(Source::Json(document), &mut context.steps);
        let items = match items {
            Ok(items) if context.spend(0) => items,
            Err(JsonError::TooMuchMemory) => {
                return Err(SearchError::Limit("bytes for the matches of a path", PATH_BYTES_MAX));
            }
            _ => return Err(too_many_steps()),
        };
        match items.first() {
            Some(_) if self.request.returns_arrays => {
                let mut parts: Vec<&[u8]> = items.iter().flat_map(|item| [b",", json_text(*item)]).collect();
                parts[0] = b"[";
                parts.push(b"]");
                self.add(found, name, &parts, context)
            }
            Some(item) if !item.is_null() => self.add(found, name, &[&plain_text(*item)], context),
            _ => Ok(()),
        }
    }

    /// Adds a field whose value consists of these parts.
    fn add(
        &mut self,
        found: &mut Found,
        name: &[u8],
        parts: &[&[u8]],
        context: &mut Context<'_>,
    ) -> Result<(), SearchError> {
        self.count(name.len() + parts.iter().map(|part| part.len()).sum::<usize>(), context)?;
        found.fields.push([name.to_vec(), parts.concat()]);
        Ok(())
    }

    fn count(&mut self, bytes: usize, context: &mut Context<'_>) -> Result<(), SearchError> {
        self.bytes_left = self.bytes_left.checked_sub(ITEM_BYTES + bytes).ok_or(SearchError::TooLarge)?;
        if context.spend(LOOKUP_STEPS + bytes / BYTES_PER_STEP) { Ok(()) } else { Err(too_many_steps()) }
    }
}

pub(crate) fn too_many_steps() -> SearchError {
    SearchError::Limit("steps in a search", SEARCH_STEPS_MAX)
}

fn json_text(item: Item<'_>) -> &[u8] {
    match item {
        Item::Bytes(bytes) => bytes,
        Item::Json(json) => json.text().as_bytes(),
    }
}

/// A string without its quotes, a boolean as a digit, and anything else as JSON.
fn plain_text(item: Item<'_>) -> Cow<'_, [u8]> {
    match item {
        Item::Json(json) if json.kind() == JsonKind::Boolean => {
            Cow::Borrowed(if json.as_bool() == Some(true) { b"1" } else { b"0" })
        }
        _ => item.string().unwrap_or(Cow::Borrowed(json_text(item))),
    }
}
