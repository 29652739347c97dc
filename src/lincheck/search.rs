//! The general search: tries possible orders with backtracking.
//!
//! After a partial order, every operation that was invoked before the earliest return of the remaining ones
//! can follow, if the model gives the same reply. If none can, the search backtracks, and stores the
//! configuration from which it found no way to the end: the set of ordered operations, and the state that
//! they lead to. It does not try this configuration again (Lowe, 2017).
//!
//! Operations with an unknown outcome make the search expensive, because each can be at any position or
//! missing. Four rules reduce the choices. They are safe because a linearization with the fewest unknown
//! operations can be reordered to follow them.
//!
//! * An operation whose reply shows that it changed nothing comes next as soon as the reply matches. No
//!   alternatives are tried.
//! * An unknown operation that would change nothing is omitted.
//! * An unknown operation is also omitted if the next operation overwrites its effect without reading it.
//! * Identical unknown operations are used in the order of their invocation.

#![allow(clippy::disallowed_types, reason = "no result depends on the order in these tables")]

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use super::model::ModelStore;
use super::operation::{Action, Answer, Key, Operation, Outcome};

pub(super) enum SearchResult {
    Linearizable,
    /// The history is not linearizable. Contains the longest order that was found.
    Violated(DeadEnd),
    /// The maximum number of steps was reached.
    LimitReached,
}

/// A partial order that no operation can follow.
#[derive(Clone, Default)]
pub(super) struct DeadEnd {
    /// The indices of the operations.
    pub(super) order: Vec<usize>,
    /// The state after them.
    pub(super) state: ModelStore,
    /// The operations that cannot follow, with the replies that they would have had.
    pub(super) rejected: Vec<(usize, Answer)>,
}

/// An operation that may have been executed.
struct Candidate<'a> {
    /// The index in the history.
    index: usize,
    action: &'a Action,
    invoked: u64,
    /// When the reply arrived. `u64::MAX` for an unknown outcome.
    returned: u64,
    answer: Option<&'a Answer>,
    /// The keys that it overwrites. Empty if it reads any.
    overwrites: Vec<&'a Key>,
    /// Whether its reply shows that it changed nothing.
    is_unchanging: bool,
}

/// Everything on which the further search depends.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Configuration {
    /// The ordered operations with a known outcome.
    done: NumberSet,
    /// The ordered operations with an unknown outcome.
    unknown: NumberSet,
    state: ModelStore,
    /// The last operation, if its outcome is unknown.
    last_unknown: Option<usize>,
}

/// A bit set that is compact if it contains nearly all small numbers.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct NumberSet {
    /// The number of words at the start that contain all their numbers. They are not stored.
    full_words: usize,
    /// The words after the full ones. Each has a bit for 64 numbers.
    words: Vec<u64>,
    count: usize,
}

/// A configuration on the current path, and its remaining choices.
struct Frame {
    configuration: Configuration,
    choices: std::vec::IntoIter<Choice>,
}

/// An operation that can follow, and the state after it.
struct Choice {
    /// The index in [`Search::done`] or [`Search::unknown`].
    number: usize,
    is_unknown: bool,
    returned: u64,
    state: ModelStore,
}

struct Search<'a> {
    /// Operations with a known outcome, by invocation.
    done: Vec<Candidate<'a>>,
    /// Operations with an unknown outcome, by invocation.
    unknown: Vec<Candidate<'a>>,
    /// For each unknown operation, the previous one with the same action.
    previous_equal: Vec<Option<usize>>,
    /// The configurations that cannot be continued to a linearization.
    dead_ends: HashSet<Configuration>,
    steps: u64,
    /// The indices of the ordered operations.
    path: Vec<usize>,
    /// The longest order that no operation can follow, and how many of its operations have a known outcome.
    longest: Option<(usize, DeadEnd)>,
}

/// Searches for a linearization.
pub(super) fn search(operations: &[Cow<'_, Operation>], steps_max: u64) -> SearchResult {
    let mut search = Search::new(operations);
    let start = Configuration {
        done: NumberSet::default(),
        unknown: NumberSet::default(),
        state: ModelStore::default(),
        last_unknown: None,
    };
    if search.done.is_empty() {
        return SearchResult::Linearizable;
    }
    let mut frames = vec![search.new_frame(start)];
    while let Some(frame) = frames.last_mut() {
        let Some(choice) = frame.choices.next() else {
            search.dead_ends.extend(frames.pop().map(|frame| frame.configuration));
            search.path.pop();
            continue;
        };
        let (index, next) = search.choose(&frame.configuration, choice);
        if next.done.count == search.done.len() {
            return SearchResult::Linearizable;
        }
        if search.steps > steps_max {
            return SearchResult::LimitReached;
        }
        // The configurations on the path need no check: every step adds an operation, so none can recur.
        if search.dead_ends.is_empty() || !search.dead_ends.contains(&next) {
            search.path.push(index);
            frames.push(search.new_frame(next));
        }
    }
    SearchResult::Violated(search.longest.map(|(_, dead_end)| dead_end).unwrap_or_default())
}

impl<'a> Search<'a> {
    /// Omits operations that were not executed, and reads with an unknown outcome, which say nothing.
    fn new(operations: &'a [Cow<'_, Operation>]) -> Search<'a> {
        let (mut done, mut unknown) = (Vec::new(), Vec::new());
        for (index, operation) in operations.iter().enumerate() {
            match operation.outcome {
                Outcome::Done { .. } => done.push(Candidate::new(index, operation)),
                Outcome::Unknown if !operation.action.is_read() => {
                    unknown.push(Candidate::new(index, operation));
                }
                Outcome::Unknown | Outcome::Nothing => {}
            }
        }
        for candidates in [&mut done, &mut unknown] {
            candidates.sort_unstable_by_key(|candidate| (candidate.invoked, candidate.index));
        }
        // Identical unknown operations are interchangeable, so the search only tries them in this order.
        // `insert` returns the number of the previous operation with the same action.
        let mut latest = HashMap::new();
        let numbered = unknown.iter().enumerate();
        let previous_equal = numbered.map(|(number, other)| latest.insert(other.action, number)).collect();
        let dead_ends = HashSet::new();
        Search { done, unknown, previous_equal, dead_ends, steps: 0, path: Vec::new(), longest: None }
    }

    /// Appends an operation to the order. Returns its index in the history, and the next configuration.
    fn choose(&self, from: &Configuration, choice: Choice) -> (usize, Configuration) {
        let Choice { number, is_unknown, state, .. } = choice;
        let (mut done, mut unknown) = (from.done.clone(), from.unknown.clone());
        if is_unknown {
            unknown.insert(number);
            (self.unknown[number].index, Configuration { done, unknown, state, last_unknown: Some(number) })
        } else {
            done.insert(number);
            (self.done[number].index, Configuration { done, unknown, state, last_unknown: None })
        }
    }

    /// Finds the operations that can follow. If there are none, and the order is the longest so far, it is
    /// stored for the explanation.
    fn new_frame(&mut self, configuration: Configuration) -> Frame {
        let mut rejected = Vec::new();
        let choices = self.choices(&configuration, &mut rejected);
        let depth = configuration.done.count;
        if choices.is_empty() && self.longest.as_ref().is_none_or(|(deepest, _)| *deepest < depth) {
            let state = configuration.state.clone();
            self.longest = Some((depth, DeadEnd { order: self.path.clone(), state, rejected }));
        }
        Frame { configuration, choices: choices.into_iter() }
    }

    /// The operations that can follow, ordered by return.
    fn choices(&mut self, from: &Configuration, rejected: &mut Vec<(usize, Answer)>) -> Vec<Choice> {
        let mut choices = Vec::new();
        let mut earliest_return = u64::MAX;
        for (number, candidate) in self.done.iter().enumerate().skip(from.done.lowest_missing()) {
            if candidate.invoked > earliest_return {
                break;
            }
            if from.done.contains(number) {
                continue;
            }
            earliest_return = earliest_return.min(candidate.returned);
            self.steps += 1;
            let (answer, state) = from.state.step(candidate.action);
            if !candidate.answer.is_some_and(|actual| actual.matches(&answer)) {
                rejected.push((candidate.index, answer));
            } else if !self.makes_last_useless(from, candidate) {
                let returned = candidate.returned;
                let state = state.unwrap_or_else(|| from.state.clone());
                let choice = Choice { number, is_unknown: false, returned, state };
                if candidate.is_unchanging {
                    return vec![choice];
                }
                choices.push(choice);
            }
        }
        choices.sort_unstable_by_key(|choice| (choice.returned, choice.number));
        for (number, candidate) in self.unknown.iter().enumerate() {
            if candidate.invoked > earliest_return {
                break;
            }
            let is_in_order =
                self.previous_equal[number].is_none_or(|previous| from.unknown.contains(previous));
            if from.unknown.contains(number) || !is_in_order || self.makes_last_useless(from, candidate) {
                continue;
            }
            self.steps += 1;
            if let (_, Some(state)) = from.state.step(candidate.action) {
                choices.push(Choice { number, is_unknown: true, returned: u64::MAX, state });
            }
        }
        choices
    }

    /// Whether the last operation in the order has an unknown outcome, and the candidate would overwrite its
    /// whole effect. Such an order need not be tried, since the search also tries it without that operation.
    fn makes_last_useless(&self, from: &Configuration, candidate: &Candidate<'_>) -> bool {
        from.last_unknown.is_some_and(|number| {
            self.unknown[number].action.keys().iter().all(|key| candidate.overwrites.contains(key))
        })
    }
}

impl<'a> Candidate<'a> {
    fn new(index: usize, operation: &'a Operation) -> Candidate<'a> {
        let answer = operation.answer();
        Candidate {
            index,
            action: &operation.action,
            invoked: operation.invoked.0,
            returned: operation.returned().map_or(u64::MAX, |at| at.0),
            answer,
            overwrites: if depends_on_state(&operation.action, answer) {
                Vec::new()
            } else {
                operation.action.keys()
            },
            is_unchanging: answer.is_some_and(|answer| is_unchanging(&operation.action, answer)),
        }
    }
}

/// Whether the effect or the known reply of an action depends on the previous state. If not, the action only
/// overwrites its keys.
fn depends_on_state(action: &Action, answer: Option<&Answer>) -> bool {
    let is_answer_unknown = matches!(answer, None | Some(Answer::Any));
    match action {
        Action::Set { .. } => false,
        Action::Delete { .. } => !is_answer_unknown,
        Action::All(actions) => !actions.iter().all(|action| matches!(action, Action::Set { .. })),
        _ => true,
    }
}

/// Whether an action with this reply changed nothing.
fn is_unchanging(action: &Action, answer: &Answer) -> bool {
    match (action, answer) {
        (Action::Get { .. }, _)
        | (Action::SetIf { .. }, Answer::Nil)
        | (Action::Add { .. }, Answer::Error)
        | (Action::Delete { .. }, Answer::Number(0)) => true,
        (Action::All(actions), Answer::All(answers)) => {
            actions.iter().zip(answers).all(|(action, answer)| is_unchanging(action, answer))
        }
        _ => action.is_read(),
    }
}

impl NumberSet {
    fn insert(&mut self, number: usize) {
        let word = number / 64 - self.full_words;
        if self.words.len() <= word {
            self.words.resize(word + 1, 0);
        }
        self.words[word] |= 1 << (number % 64);
        self.count += 1;
        let new_full_words = self.words.iter().take_while(|word| **word == u64::MAX).count();
        self.words.drain(..new_full_words);
        self.full_words += new_full_words;
    }

    fn contains(&self, number: usize) -> bool {
        match (number / 64).checked_sub(self.full_words) {
            // The number is in one of the full words.
            None => true,
            Some(word) => self.words.get(word).is_some_and(|word| word >> (number % 64) & 1 == 1),
        }
    }

    /// The lowest number that is not in the set.
    fn lowest_missing(&self) -> usize {
        let in_first_word = self.words.first().map_or(0, |word| word.trailing_ones() as usize);
        self.full_words * 64 + in_first_word
    }
}
