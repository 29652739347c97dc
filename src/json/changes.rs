//! Sets, merges, deletes and clears values of any type. Each function returns a new document, or `None` if
//! the path has selected nothing to change.

use quorate_base::limits::JSON_DEPTH_MAX;

use crate::merge::{Members, merge};
use crate::path::Match;
use crate::rewrite::{join, rewrite};
use crate::value::SORTING_STEPS;
use crate::{Budget, Document, Json, JsonError, Kind, Path};

/// When a value is set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Condition {
    /// In any case.
    Always,
    /// Only as a new member: NX.
    IfMissing,
    /// Only in the place of another value: XX.
    IfPresent,
}

impl Json<'_> {
    /// Replaces the values that a path selects. If there are none, adds the member that it names.
    ///
    /// # Errors
    ///
    /// If the path cannot name a new member, or at a limit.
    pub fn set(
        self,
        path: &Path,
        value: &Document,
        condition: Condition,
        budget: &mut Budget,
    ) -> Result<Option<Document>, JsonError> {
        if path.is_root() {
            return Ok((condition != Condition::IfMissing).then(|| value.clone()));
        }
        let matches = self.outermost(path.matches(self, budget)?, budget)?;
        match (condition, matches.is_empty()) {
            (Condition::IfPresent, true) => Ok(None),
            (_, true) => self.add_member(path, Json::of(value), budget),
            (Condition::IfMissing, false) if path.is_static() => Ok(None),
            (Condition::IfMissing, false) => Err(JsonError::PathNotStatic),
            (_, false) => {
                check_depth(&matches, Json::of(value).depth())?;
                self.replace(&matches, budget, |_, budget| join(&[value.text()], budget))
            }
        }
    }

    /// Merges a patch into the values that a path selects. If there are none, adds the member that it names.
    ///
    /// # Errors
    ///
    /// If the path cannot name a new member, or at a limit.
    pub fn merge(
        self,
        path: &Path,
        patch: &Document,
        budget: &mut Budget,
    ) -> Result<Option<Document>, JsonError> {
        let matches = path.matches(self, budget)?;
        if matches.is_empty() {
            return self.add_member(path, Json::of(patch), budget);
        }
        check_depth(&matches, Json::of(patch).depth())?;
        self.replace(&matches, budget, |value, budget| merge(value, Json::of(patch), budget))
    }

    /// Deletes the values that a path selects, except for the root. Also returns their number, without those
    /// inside other ones.
    ///
    /// # Errors
    ///
    /// At a limit.
    pub fn delete(self, path: &Path, budget: &mut Budget) -> Result<Option<(Document, usize)>, JsonError> {
        let matches = self.outermost(path.matches(self, budget)?, budget)?;
        let mut children: Vec<_> = matches.iter().filter_map(|it| Some((it.parent?, it.value))).collect();
        children.sort_by_key(|(parent, _)| parent.offset_in(self));
        let families: Vec<_> =
            children.chunk_by(|one, other| one.0.offset_in(self) == other.0.offset_in(self)).collect();

        let parents = families.iter().map(|family| family[0].0);
        let document = rewrite(self, parents, budget, |number, present, budget| {
            let family = families[number];
            budget.scan(2 * family[0].0.text().len())?;

            // Deletions further inside may have changed the text of the parent, but not its positions.
            let mut deleted = family.iter().map(|(_, child)| child.offset_in(self)).peekable();
            let is_deleted = |child: Json<'_>| deleted.next_if_eq(&child.offset_in(self)).is_some();
            without(present, family[0].0.children().map(is_deleted), budget).map(Some)
        })?;
        Ok(document.map(|document| (document, children.len())))
    }

    /// Empties the arrays and objects that a path selects, and sets the numbers to 0. Also returns how many
    /// have changed.
    ///
    /// # Errors
    ///
    /// At a limit.
    pub fn clear(self, path: &Path, budget: &mut Budget) -> Result<Option<(Document, usize)>, JsonError> {
        let mut matches = self.outermost(path.matches(self, budget)?, budget)?;
        matches.retain(|Match { value, .. }| {
            value.is_container() && !value.is_empty_container() || value.as_f64().is_some_and(|it| it != 0.0)
        });

        let document = self.replace(&matches, budget, |value, budget| match value.kind() {
            Kind::Array => join(&["[]"], budget),
            Kind::Object => join(&["{}"], budget),
            _ => join(&["0"], budget),
        })?;
        Ok(document.map(|document| (document, matches.len())))
    }

    /// Adds the member that a path without a match names, if its parent is an object.
    fn add_member(
        self,
        path: &Path,
        value: Json<'_>,
        budget: &mut Budget,
    ) -> Result<Option<Document>, JsonError> {
        if !path.is_static() {
            return Err(JsonError::PathNotStatic);
        }
        let (parent, name) = path.split_name().ok_or(JsonError::NoSuchElement)?;
        let mut objects = parent.matches(self, budget)?;
        objects.retain(|found| found.value.kind() == Kind::Object);
        check_depth(&objects, 1 + value.depth())?;

        self.replace(&objects, budget, |object, budget| {
            let members = object.inside(b'{').unwrap_or_default();
            let comma = if members.is_empty() { "" } else { "," };
            join(&["{", members, comma, name, ":", value.text(), "}"], budget)
        })
    }

    fn replace(
        self,
        matches: &[Match<'_>],
        budget: &mut Budget,
        new_text: impl Fn(Json<'_>, &mut Budget) -> Result<String, JsonError>,
    ) -> Result<Option<Document>, JsonError> {
        let targets = matches.iter().map(|found| found.value);
        rewrite(self, targets, budget, |_, value, budget| new_text(value, budget).map(Some))
    }

    /// The matches in the order of the text, without repeated ones and those inside others.
    fn outermost<'a>(
        self,
        mut matches: Vec<Match<'a>>,
        budget: &mut Budget,
    ) -> Result<Vec<Match<'a>>, JsonError> {
        budget.spend(matches.len() * SORTING_STEPS)?;
        matches.sort_unstable_by_key(|found| found.value.offset_in(self));
        matches.dedup_by(|next, kept| next.value.offset_in(kept.value) < kept.value.text().len());
        Ok(matches)
    }
}

/// Checks that each of these places can have a value with this many levels.
pub(crate) fn check_depth(places: &[Match<'_>], depth: usize) -> Result<(), JsonError> {
    if places.iter().any(|place| place.depth + depth > JSON_DEPTH_MAX) {
        Err(JsonError::TooDeep)
    } else {
        Ok(())
    }
}

/// The text of an array or an object without some children. `is_deleted` has an item for each child.
fn without(
    parent: Json<'_>,
    is_deleted: impl Iterator<Item = bool>,
    budget: &mut Budget,
) -> Result<String, JsonError> {
    if parent.kind() == Kind::Object {
        let mut members = Members::of(parent, budget)?;
        let deleted = parent.members().zip(is_deleted).filter(|(_, is_deleted)| *is_deleted);
        let mut names: Vec<&str> = deleted.map(|((name, _), _)| name.text()).collect();

        // The order of the deletions decides that of the remaining members.
        names.sort_unstable_by_key(|name| &name[..name.len() - 1]);
        for name in names {
            members.remove(name);
        }
        return members.finish(budget);
    }

    budget.take(parent.text().len())?;
    let mut kept = String::with_capacity(parent.text().len());
    for (element, is_deleted) in parent.elements().zip(is_deleted) {
        budget.scan(0)?;
        if !is_deleted {
            kept.push(',');
            kept.push_str(element.text());
        }
    }
    let text = join(&["[", kept.get(1..).unwrap_or_default(), "]"], budget)?;
    budget.release(parent.text().len());
    Ok(text)
}
