//! Partitions a history into groups of keys that are connected by operations on several keys.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::operation::{Action, Answer, Key, Operation, Outcome};

/// Keys that must be checked together, and their operations.
#[derive(Default)]
pub(super) struct Group<'a> {
    /// In ascending order.
    pub(super) keys: Vec<Key>,
    /// In the order of the history.
    pub(super) operations: Vec<Cow<'a, Operation>>,
}

/// Partitions a history into groups that share no key. Each can be checked alone, which keeps the search
/// small. The groups are ordered by their first keys.
pub(super) fn partition(history: &[Operation]) -> Vec<Group<'_>> {
    let mut sets = DisjointSets::default();
    for operation in history {
        let mut keys = operation.action.keys().into_iter();
        if let Some(first) = keys.next() {
            let first = sets.id(first);
            keys.for_each(|key| sets.union(first, key));
        }
    }
    let mut groups: BTreeMap<usize, Group<'_>> = BTreeMap::new();
    for (key, id) in sets.ids.clone() {
        groups.entry(sets.root(id)).or_default().keys.push(key.clone());
    }
    for operation in history {
        if let Some(key) = operation.action.keys().first() {
            let root = sets.root(sets.ids[*key]);
            groups.entry(root).or_default().operations.push(Cow::Borrowed(operation));
        }
    }
    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_unstable_by(|one, other| one.keys.cmp(&other.keys));
    groups
}

impl Group<'_> {
    /// One group for each key, with the parts of the operations that access the key. This is the fallback if
    /// the search for the whole group reaches its limit. A violation for one key is also one of the group,
    /// but the split hides whether operations on several keys were atomic.
    pub(super) fn split(&self) -> Vec<Group<'static>> {
        let mut groups: BTreeMap<&Key, Vec<Cow<'static, Operation>>> =
            self.keys.iter().map(|key| (key, Vec::new())).collect();
        for whole in &self.operations {
            for (key, part) in parts_of(whole) {
                groups.get_mut(key).expect("a key of this group").push(Cow::Owned(part));
            }
        }
        let to_group = |(key, operations): (&Key, _)| Group { keys: vec![key.clone()], operations };
        groups.into_iter().map(to_group).collect()
    }
}

/// Divides an operation into one operation for each of its keys, so that `Group::split` can build a history
/// for each key alone. Each part has the actions on its key and their replies, and keeps the client, the
/// times and the kind of outcome.
fn parts_of(operation: &Operation) -> impl Iterator<Item = (&Key, Operation)> {
    let mut parts: BTreeMap<&Key, (Vec<Action>, Vec<Answer>)> = BTreeMap::new();
    flatten(&operation.action, operation.answer(), &mut |action, answer| {
        let key = action.keys()[0];
        let (actions, answers) = parts.entry(key).or_default();
        actions.push(action.clone());
        answers.push(answer.cloned().unwrap_or(Answer::Any));
    });
    let Operation { client, invoked, .. } = *operation;
    parts.into_iter().map(move |(key, (actions, answers))| {
        let outcome = match &operation.outcome {
            Outcome::Done { returned, .. } => {
                Outcome::Done { returned: *returned, answer: Answer::All(answers) }
            }
            Outcome::Nothing => Outcome::Nothing,
            Outcome::Unknown => Outcome::Unknown,
        };
        (key, Operation { client, invoked, action: Action::All(actions), outcome })
    })
}

/// Passes the parts of an action, each of which has one key, to `take`, with their replies.
fn flatten<'a>(
    action: &'a Action,
    answer: Option<&'a Answer>,
    take: &mut impl FnMut(&'a Action, Option<&'a Answer>),
) {
    let Action::All(actions) = action else { return take(action, answer) };
    for (index, part) in actions.iter().enumerate() {
        let answer = match answer {
            Some(Answer::All(answers)) => answers.get(index),
            _ => None,
        };
        flatten(part, answer, take);
    }
}

/// A union-find structure of keys.
#[derive(Default)]
struct DisjointSets<'a> {
    ids: BTreeMap<&'a Key, usize>,
    /// The parent of each id. A root is its own parent.
    parents: Vec<usize>,
}

impl<'a> DisjointSets<'a> {
    /// The number of a key, which gets one if it is new.
    fn id(&mut self, key: &'a Key) -> usize {
        let next = self.parents.len();
        let id = *self.ids.entry(key).or_insert(next);
        if id == next {
            self.parents.push(next);
        }
        id
    }

    /// The number that represents the set to which `id` belongs.
    fn root(&mut self, mut id: usize) -> usize {
        while self.parents[id] != id {
            self.parents[id] = self.parents[self.parents[id]];
            id = self.parents[id];
        }
        id
    }

    /// Merges the set that contains the id `first` with the set of `key`.
    fn union(&mut self, first: usize, key: &'a Key) {
        let id = self.id(key);
        let (one, other) = (self.root(first), self.root(id));
        self.parents[one.max(other)] = one.min(other);
    }
}
