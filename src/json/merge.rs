//! Changes the members of an object, and merges a patch as in RFC 7396.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::rewrite::join;
use crate::value::SORTING_STEPS;
use crate::{Budget, Json, JsonError, Kind};

/// The memory for a member in [`Members`] besides a new text, in bytes.
const MEMBER_BYTES: usize = 192;

/// The members of an object that is being changed. Names are JSON strings.
pub(crate) struct Members<'a> {
    list: Vec<(&'a str, Cow<'a, str>)>,
    positions: BTreeMap<&'a str, usize>,
    /// What it has taken from the budget, in bytes.
    taken_bytes: usize,
}

impl<'a> Members<'a> {
    /// The members of a value, which has none unless it is an object.
    pub(crate) fn of(value: Json<'a>, budget: &mut Budget) -> Result<Members<'a>, JsonError> {
        let mut members = Members { list: Vec::new(), positions: BTreeMap::new(), taken_bytes: 0 };
        for (name, value) in value.members() {
            budget.scan(name.text().len() + value.text().len())?;
            members.push(name.text(), Cow::Borrowed(value.text()), budget)?;
        }
        Ok(members)
    }

    fn push(&mut self, name: &'a str, value: Cow<'a, str>, budget: &mut Budget) -> Result<(), JsonError> {
        budget.take(MEMBER_BYTES)?;
        budget.spend(SORTING_STEPS)?;
        self.taken_bytes += MEMBER_BYTES;
        self.positions.insert(name, self.list.len());
        self.list.push((name, value));
        Ok(())
    }

    /// Removes a member. As in RedisJSON, the last one takes its place.
    pub(crate) fn remove(&mut self, name: &str) {
        let Some(position) = self.positions.remove(name) else { return };
        self.list.swap_remove(position);
        if let Some((moved, _)) = self.list.get(position) {
            self.positions.insert(moved, position);
        }
    }

    /// The text of the object.
    pub(crate) fn finish(self, budget: &mut Budget) -> Result<String, JsonError> {
        let members = self.list.iter().flat_map(|(name, value)| [",", name, ":", value]).skip(1);
        let pieces: Vec<&str> = ["{"].into_iter().chain(members).chain(["}"]).collect();
        let text = join(&pieces, budget)?;
        budget.release(self.taken_bytes);
        Ok(text)
    }
}

/// The text of a value after a patch.
pub(crate) fn merge<'a>(value: Json<'a>, patch: Json<'a>, budget: &mut Budget) -> Result<String, JsonError> {
    if patch.kind() != Kind::Object {
        return join(&[patch.text()], budget);
    }

    let mut members = Members::of(value, budget)?;
    for (name, patch) in patch.members() {
        budget.scan(name.text().len() + patch.text().len())?;
        budget.spend(SORTING_STEPS)?;
        if patch.kind() == Kind::Null {
            members.remove(name.text());
            continue;
        }

        let position = members.positions.get(name.text()).copied();
        let old = Json::of_canonical(position.map_or("null", |position| &members.list[position].1));
        let new = merge(old, patch, budget)?;
        members.taken_bytes += new.len();
        match position {
            Some(position) => members.list[position].1 = Cow::Owned(new),
            None => members.push(name.text(), Cow::Owned(new), budget)?,
        }
    }
    members.finish(budget)
}
