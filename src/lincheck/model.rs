//! The sequential store against which histories are checked.

use std::fmt;
use std::sync::Arc;

use super::operation::{Action, Answer, Key, Value, text};

/// The values of the existing keys, ordered by key.
#[derive(Clone, Default, PartialEq, Eq, Hash, Debug)]
pub struct ModelStore(Vec<(Key, Value)>);

impl ModelStore {
    /// The value of a key.
    pub fn get(&self, key: &Key) -> Option<&Value> {
        self.find(key).ok().map(|index| &self.0[index].1)
    }

    /// Executes an action. Returns the reply, and the new state if it differs from this one.
    pub fn step(&self, action: &Action) -> (Answer, Option<ModelStore>) {
        match action {
            Action::Get { key } => (self.get(key).map_or(Answer::Nil, |v| Answer::Bytes(v.clone())), None),
            Action::Set { key, value } => (Answer::Okay, self.with(key, value)),
            Action::SetIf { key, expected, value } if self.get(key) == Some(expected) => {
                (Answer::Okay, self.with(key, value))
            }
            Action::SetIf { .. } => (Answer::Nil, None),
            Action::Add { key, delta } => self.add(key, *delta),
            Action::Append { key, value } => {
                let new = [self.get(key).map_or(&[][..], |old| old), value].concat();
                let length = i64::try_from(new.len()).unwrap_or(i64::MAX);
                (Answer::Number(length), self.with(key, &new.into()))
            }
            Action::Delete { key } => match self.find(key) {
                Ok(index) => {
                    let mut new = self.clone();
                    new.0.remove(index);
                    (Answer::Number(1), Some(new))
                }
                Err(_) => (Answer::Number(0), None),
            },
            Action::All(actions) => self.execute_all(actions),
        }
    }

    /// Executes `Action::Add`. A value that is not an integer, or an overflow, gives an error and no change.
    fn add(&self, key: &Key, delta: i64) -> (Answer, Option<ModelStore>) {
        let number = match self.get(key) {
            None => Some(0),
            Some(value) => std::str::from_utf8(value).ok().and_then(|text| text.parse::<i64>().ok()),
        };
        match number.and_then(|number| number.checked_add(delta)) {
            Some(sum) => {
                let value: Value = Arc::from(sum.to_string().into_bytes());
                (Answer::Number(sum), self.with(key, &value))
            }
            None => (Answer::Error, None),
        }
    }

    fn execute_all(&self, actions: &[Action]) -> (Answer, Option<ModelStore>) {
        let mut state = self.clone();
        let mut answers = Vec::with_capacity(actions.len());
        for action in actions {
            let (answer, new) = state.step(action);
            answers.push(answer);
            state = new.unwrap_or(state);
        }
        (Answer::All(answers), (state != *self).then_some(state))
    }

    /// The state after a write; `None` if it changes nothing.
    fn with(&self, key: &Key, value: &Value) -> Option<ModelStore> {
        if self.get(key) == Some(value) {
            return None;
        }
        let mut new = self.clone();
        match new.find(key) {
            Ok(index) => new.0[index].1 = value.clone(),
            Err(index) => new.0.insert(index, (key.clone(), value.clone())),
        }
        Some(new)
    }

    /// The index of a key, or the index at which it has to be inserted.
    fn find(&self, key: &Key) -> Result<usize, usize> {
        self.0.binary_search_by(|(other, _)| other.cmp(key))
    }
}

impl fmt::Display for ModelStore {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return formatter.write_str("empty");
        }
        for (index, (key, value)) in self.0.iter().enumerate() {
            let comma = if index == 0 { "" } else { ", " };
            write!(formatter, "{comma}{} = \"{}\"", text(key), text(value))?;
        }
        Ok(())
    }
}
