//! Finds the values that the segments of a path select.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use super::Segment;
use super::regex::Regexes;
use crate::{Budget, Json, JsonError};

/// The memory for a [`Match`] in a growing list, in bytes.
pub(super) const MATCH_BYTES: usize = 64;

/// The steps to apply a segment to a value, besides those for its children.
const SEGMENT_STEPS: usize = 4;

/// One step is enough to skip this many bytes of a name.
const NAME_BYTES_PER_STEP: usize = 32;

/// A selected value and its place.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Match<'a> {
    pub(crate) value: Json<'a>,
    /// The array or object that contains it; `None` for the value at which the path begins.
    pub(crate) parent: Option<Json<'a>>,
    /// The number of arrays and objects around it.
    pub(crate) depth: usize,
}

impl<'a> Match<'a> {
    fn child(self, value: Json<'a>) -> Match<'a> {
        Match { value, parent: Some(self.value), depth: self.depth + 1 }
    }
}

/// The evaluation of one path for one document.
pub(super) struct Selector<'a, 'b> {
    pub(super) root: Json<'a>,
    pub(super) budget: &'b mut Budget,
    /// The matches of the absolute paths in filters, by their offsets. They are equal for all children.
    pub(super) absolute: BTreeMap<usize, Rc<[Match<'a>]>>,
    pub(super) regexes: Regexes,
}

impl<'a, 'b> Selector<'a, 'b> {
    pub(super) fn new(root: Json<'a>, budget: &'b mut Budget) -> Selector<'a, 'b> {
        Selector { root, budget, absolute: BTreeMap::new(), regexes: Regexes::default() }
    }

    /// The matches of segments that begin at a value. Their memory remains taken from the budget.
    pub(super) fn select(
        &mut self,
        segments: &[Segment],
        start: Json<'a>,
    ) -> Result<Vec<Match<'a>>, JsonError> {
        let mut matches = Vec::new();
        self.add(&mut matches, Match { value: start, parent: None, depth: 0 })?;

        for segment in segments {
            let mut next = Vec::new();
            for found in &matches {
                self.budget.spend(SEGMENT_STEPS)?;
                self.apply(segment, *found, &mut next)?;
            }
            self.budget.release(matches.len() * MATCH_BYTES);
            matches = next;
            if matches.is_empty() {
                break;
            }
        }
        Ok(matches)
    }

    fn apply(
        &mut self,
        segment: &Segment,
        from: Match<'a>,
        out: &mut Vec<Match<'a>>,
    ) -> Result<(), JsonError> {
        if !from.value.is_container() {
            return Ok(());
        }
        match segment {
            Segment::Names(names) => names.iter().try_for_each(|name| self.member(name, from, out)),
            Segment::Indexes(indexes) => self.indexes(indexes, from, out),
            Segment::Slice { start, end, step } => self.slice([*start, *end], *step, from, out),
            Segment::Descendants => self.descendants(from, out),
            Segment::Children | Segment::Filter(_) => {
                for child in from.value.children() {
                    self.budget.scan(child.text().len())?;
                    if let Segment::Filter(filter) = segment
                        && !self.holds(filter, child)?
                    {
                        continue;
                    }
                    self.add(out, from.child(child))?;
                }
                self.count_names(from.value)
            }
        }
    }

    fn member(&mut self, wanted: &str, from: Match<'a>, out: &mut Vec<Match<'a>>) -> Result<(), JsonError> {
        self.budget.spend(1)?;
        for (name, value) in from.value.members() {
            self.budget.scan(name.text().len() + value.text().len())?;
            if name.text() == wanted {
                return self.add(out, from.child(value));
            }
        }
        Ok(())
    }

    fn indexes(
        &mut self,
        indexes: &[i64],
        from: Match<'a>,
        out: &mut Vec<Match<'a>>,
    ) -> Result<(), JsonError> {
        if let [index] = *indexes {
            let start = self.position(index, from.value)?;
            return self.elements(start..start.saturating_add(1), 1, from, out);
        }

        let mut all = Vec::new();
        self.elements(0..usize::MAX, 1, from, &mut all)?;
        self.budget.spend(indexes.len())?;
        for found in indexes.iter().filter_map(|index| all.get(position(*index, all.len()))) {
            self.add(out, *found)?;
        }
        self.budget.release(all.len() * MATCH_BYTES);
        Ok(())
    }

    fn slice(
        &mut self,
        [start, end]: [i64; 2],
        step: usize,
        from: Match<'a>,
        out: &mut Vec<Match<'a>>,
    ) -> Result<(), JsonError> {
        let range = self.position(start, from.value)?..self.position(end, from.value)?;
        self.elements(range, step, from, out)
    }

    fn elements(
        &mut self,
        range: Range<usize>,
        step: usize,
        from: Match<'a>,
        out: &mut Vec<Match<'a>>,
    ) -> Result<(), JsonError> {
        for (at, element) in from.value.elements().take(range.end).enumerate() {
            self.budget.scan(element.text().len())?;
            if at >= range.start && (at - range.start).is_multiple_of(step) {
                self.add(out, from.child(element))?;
            }
        }
        Ok(())
    }

    /// The position for an index. Only a negative one needs the length of the array.
    fn position(&mut self, index: i64, array: Json<'a>) -> Result<usize, JsonError> {
        let is_counted = index < 0 && array.inside(b'[').is_some();
        Ok(position(index, if is_counted { array.count(self.budget)? } else { 0 }))
    }

    fn descendants(&mut self, from: Match<'a>, out: &mut Vec<Match<'a>>) -> Result<(), JsonError> {
        self.add(out, from)?;
        for child in from.value.children() {
            self.budget.scan(child.text().len())?;
            if child.is_container() {
                self.descendants(from.child(child), out)?;
            }
        }
        self.count_names(from.value)
    }

    /// Counts the steps for the names of an object, which a visit of its values has skipped.
    fn count_names(&mut self, value: Json<'a>) -> Result<(), JsonError> {
        self.budget.spend(value.inside(b'{').map_or(0, |members| members.len() / NAME_BYTES_PER_STEP))
    }

    fn add(&mut self, out: &mut Vec<Match<'a>>, found: Match<'a>) -> Result<(), JsonError> {
        self.budget.take(MATCH_BYTES)?;
        out.push(found);
        Ok(())
    }
}

/// The position for an index, which counts from the end if it is negative. As in RedisJSON, an index before
/// the start means the first element.
pub(crate) fn position(index: i64, length: usize) -> usize {
    let distance = usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
    if index < 0 { length.saturating_sub(distance) } else { distance }
}
