//! Patterns of Lua 5.1, for `string.find`, `match`, `gmatch` and `gsub`.
//!
//! The matcher in C calls itself for each part of a pattern. This one has a list of alternatives instead, so
//! neither a long subject nor a long pattern can exhaust the stack of the thread. Each comparison counts as a
//! step, so a pattern that takes exponential time exceeds the limit of the script.

use std::ops::Range;

use super::until_zero;
use crate::error::{Error, LimitError};
use crate::machine::Machine;

const CAPTURES_MAX: usize = 32;

/// The number of bytes that are scanned in one step where that is fast.
const BYTES_PER_STEP: usize = 8;

/// The size that is counted for an alternative, in a list that doubles its memory.
const ALTERNATIVE_BYTES: usize = 64;

/// Matches a pattern at positions of a subject.
#[derive(Debug)]
pub(super) struct Matcher<'a> {
    subject: &'a [u8],
    pattern: &'a [u8],
    captures: Vec<Capture>,
    /// What is tried when the present attempt fails, the next one last.
    alternatives: Vec<Alternative>,
    /// How many more steps the script may take.
    steps: usize,
    /// For how many alternatives the script has memory, and how many there have been.
    alternatives_max: usize,
    alternatives_peak: usize,
}

#[derive(Clone, Copy, Debug)]
enum Capture {
    /// `(` was matched at this position, but not yet `)`.
    Open(usize),
    Text(usize, usize),
    Position(usize),
}

/// What a capture contains.
#[derive(Debug)]
pub(super) enum Captured {
    /// This part of the subject.
    Text(Range<usize>),
    /// `()`: a position, from 1 on.
    Position(usize),
}

/// Positions of subject and pattern from which the attempt continues.
type Place = (usize, usize);

#[derive(Clone, Copy, Debug)]
enum Alternative {
    /// `?` without the item.
    Without(Place),
    /// `*` and `+` with fewer repetitions: up to `most`, and at least up to `least`.
    Fewer { least: usize, most: usize, next: usize },
    /// `-` with one more repetition, which would begin at this position.
    More { at: usize, item: usize, end: usize },
    /// No alternative: items with `-` that cannot be repeated. Trying them takes this many steps.
    Exhausted(usize),
    /// No alternative: the capture that was closed is open again.
    Reopen(usize),
    /// No alternative: the last capture does not exist.
    RemoveCapture,
}

/// The result of a part of the pattern.
enum Outcome {
    Continue(Place),
    Matched(usize),
    Failed,
}

impl<'a> Matcher<'a> {
    /// As in C, a pattern ends at its first zero byte.
    pub(super) fn new(
        machine: &mut Machine,
        subject: &'a [u8],
        pattern: &'a [u8],
    ) -> Result<Matcher<'a>, Error> {
        machine.charge(pattern.len() / BYTES_PER_STEP)?;
        let pattern = until_zero(pattern);
        Ok(Matcher {
            subject,
            pattern,
            captures: Vec::new(),
            alternatives: Vec::new(),
            steps: 0,
            alternatives_max: 0,
            alternatives_peak: 0,
        })
    }

    /// Removes `^` from the start of the pattern. Returns whether it was there.
    pub(super) fn take_anchor(&mut self) -> bool {
        let rest = self.pattern.strip_prefix(b"^");
        self.pattern = rest.unwrap_or(self.pattern);
        rest.is_some()
    }

    /// Finds the first match that begins in this range.
    pub(super) fn find(
        &mut self,
        machine: &mut Machine,
        mut starts: Range<usize>,
    ) -> Result<Option<Range<usize>>, Error> {
        (self.steps, self.alternatives_max) = (machine.steps, machine.buffer_bytes_max() / ALTERNATIVE_BYTES);
        let found = starts.find_map(|start| match self.match_at(start) {
            Ok(end) => end.map(|end| Ok(start..end)),
            Err(error) => Some(Err(error)),
        });
        machine.steps = self.steps;
        found.transpose()
    }

    /// The size of its memory, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.alternatives_peak * ALTERNATIVE_BYTES
    }

    /// The number of captures. With `has_whole`, the whole match counts as one if the pattern has none, as in
    /// `string.match`, but not in `string.find`.
    pub(super) fn capture_count(&self, has_whole: bool) -> usize {
        if self.captures.is_empty() && has_whole { 1 } else { self.captures.len() }
    }

    /// The capture with this index, from 0 on. `whole` is the whole match.
    pub(super) fn capture(&self, index: usize, whole: &Range<usize>) -> Result<Captured, Error> {
        match self.captures.get(index) {
            Some(Capture::Text(start, end)) => Ok(Captured::Text(*start..*end)),
            Some(Capture::Position(at)) => Ok(Captured::Position(at + 1)),
            Some(Capture::Open(_)) => Err(Error::new("unfinished capture")),
            None if index == 0 => Ok(Captured::Text(whole.clone())),
            None => Err(Error::new("invalid capture index")),
        }
    }

    /// Returns the end of the match that begins at this position.
    fn match_at(&mut self, start: usize) -> Result<Option<usize>, Error> {
        self.charge(1)?;
        self.captures.clear();
        self.alternatives.clear();
        let mut place = (start, 0);
        loop {
            if self.alternatives.len() > self.alternatives_peak {
                self.alternatives_peak = self.alternatives.len();
                if self.alternatives_peak > self.alternatives_max {
                    return Err(Error::Limit(LimitError::Memory));
                }
            }
            place = match self.match_part(place)? {
                Outcome::Continue(next) => next,
                Outcome::Matched(end) => return Ok(Some(end)),
                Outcome::Failed => match self.next_alternative()? {
                    Some(next) => next,
                    None => return Ok(None),
                },
            }
        }
    }

    fn charge(&mut self, steps: usize) -> Result<(), Error> {
        if let Some(rest) = self.steps.checked_sub(steps) {
            self.steps = rest;
            return Ok(());
        }
        self.steps = 0;
        Err(Error::Limit(LimitError::Steps))
    }

    /// A byte of the pattern; 0 at its end.
    fn byte(&self, at: usize) -> u8 {
        self.pattern.get(at).copied().unwrap_or(0)
    }

    /// Matches the part of the pattern that begins at `item` with the subject at position `at`.
    fn match_part(&mut self, (at, item): Place) -> Result<Outcome, Error> {
        match (self.byte(item), self.byte(item + 1)) {
            (b'(', b')') => self.open_capture(Capture::Position(at), (at, item + 2)),
            (b'(', _) => self.open_capture(Capture::Open(at), (at, item + 1)),
            (b')', _) => self.close_capture((at, item + 1)),
            (b'%', b'b') => self.match_balanced((at, item + 2)),
            (b'%', b'f') => self.match_frontier((at, item + 2)),
            (b'%', digit @ b'0'..=b'9') => self.match_capture(digit, (at, item + 2)),
            (0, _) => Ok(Outcome::Matched(at)),
            (b'$', 0) => Ok(if at == self.subject.len() { Outcome::Matched(at) } else { Outcome::Failed }),
            _ => self.match_item((at, item)),
        }
    }

    /// A character or a class, with its repetition.
    fn match_item(&mut self, (at, item): Place) -> Result<Outcome, Error> {
        let end = self.item_end(item)?;
        let is_match = self.is_match(at, item, end)?;
        Ok(match self.byte(end) {
            b'?' if is_match => {
                self.alternatives.push(Alternative::Without((at, end + 1)));
                Outcome::Continue((at + 1, end + 1))
            }
            b'-' => {
                match self.alternatives.last_mut() {
                    _ if is_match => self.alternatives.push(Alternative::More { at, item, end }),
                    Some(Alternative::Exhausted(steps)) => *steps += comparison_steps(item, end),
                    _ => self.alternatives.push(Alternative::Exhausted(comparison_steps(item, end))),
                }
                Outcome::Continue((at, end + 1))
            }
            b'+' if !is_match => Outcome::Failed,
            b'?' | b'*' if !is_match => Outcome::Continue((at, end + 1)),
            repetition @ (b'*' | b'+') => {
                let mut most = at + 1;
                while self.is_match(most, item, end)? {
                    most += 1;
                }
                let least = if repetition == b'*' { at } else { at + 1 };
                self.repeat_up_to(least, most, end + 1)
            }
            _ if is_match => Outcome::Continue((at + 1, end)),
            _ => Outcome::Failed,
        })
    }

    /// Continues after a greedy repetition (`*` or `+`) that ends at position `most` of the subject, with the
    /// pattern at `next`. Records the alternative of ending one byte earlier, but not before `least`.
    fn repeat_up_to(&mut self, least: usize, most: usize, next: usize) -> Outcome {
        if most > least {
            self.alternatives.push(Alternative::Fewer { least, most: most - 1, next });
        }
        Outcome::Continue((most, next))
    }

    /// Backtracks after a failure: undoes changes of captures up to the latest alternative, and returns where
    /// that continues. `None` if no alternative is left.
    fn next_alternative(&mut self) -> Result<Option<Place>, Error> {
        while let Some(alternative) = self.alternatives.pop() {
            match alternative {
                Alternative::Without(place) => return Ok(Some(place)),
                Alternative::Fewer { least, most, next } => {
                    self.repeat_up_to(least, most, next);
                    return Ok(Some((most, next)));
                }
                Alternative::More { at, item, end } => {
                    if self.is_match(at, item, end)? {
                        self.alternatives.push(Alternative::More { at: at + 1, item, end });
                        return Ok(Some((at + 1, end + 1)));
                    }
                }
                Alternative::Exhausted(steps) => self.charge(steps)?,
                Alternative::Reopen(index) => {
                    if let Capture::Text(start, _) = self.captures[index] {
                        self.captures[index] = Capture::Open(start);
                    }
                }
                Alternative::RemoveCapture => {
                    self.captures.pop();
                }
            }
        }
        Ok(None)
    }

    fn open_capture(&mut self, capture: Capture, next: Place) -> Result<Outcome, Error> {
        if self.captures.len() == CAPTURES_MAX {
            return Err(Error::new("too many captures"));
        }
        self.charge(1)?;
        self.captures.push(capture);
        self.alternatives.push(Alternative::RemoveCapture);
        Ok(Outcome::Continue(next))
    }

    fn close_capture(&mut self, next: Place) -> Result<Outcome, Error> {
        self.charge(1)?;
        let open = self.captures.iter().rposition(|capture| matches!(capture, Capture::Open(_)));
        let Some((index, Capture::Open(start))) = open.map(|index| (index, self.captures[index])) else {
            return Err(Error::new("invalid pattern capture"));
        };
        self.captures[index] = Capture::Text(start, next.0);
        self.alternatives.push(Alternative::Reopen(index));
        Ok(Outcome::Continue(next))
    }

    /// `%1`: the text of a capture again.
    fn match_capture(&mut self, digit: u8, (at, next): Place) -> Result<Outcome, Error> {
        let capture = usize::from(digit).checked_sub(b'1'.into()).and_then(|index| self.captures.get(index));
        let (start, end) = match capture {
            Some(Capture::Text(start, end)) => (*start, *end),
            Some(Capture::Position(_)) => return Ok(Outcome::Failed),
            Some(Capture::Open(_)) | None => return Err(Error::new("invalid capture index")),
        };
        self.charge(1 + (end - start) / BYTES_PER_STEP)?;
        let is_equal = self.subject[at..].starts_with(&self.subject[start..end]);
        Ok(if is_equal { Outcome::Continue((at + end - start, next)) } else { Outcome::Failed })
    }

    /// `%b()`: from an opening to the closing character that belongs to it.
    fn match_balanced(&mut self, (at, next): Place) -> Result<Outcome, Error> {
        let [opening, closing] = [self.byte(next), self.byte(next + 1)];
        if opening == 0 || closing == 0 {
            return Err(Error::new("unbalanced pattern"));
        }
        if self.subject.get(at) != Some(&opening) {
            self.charge(1)?;
            return Ok(Outcome::Failed);
        }
        let mut depth = 1_usize;
        let length = self.subject[at + 1..].iter().position(|byte| {
            if *byte == closing {
                depth -= 1;
            } else if *byte == opening {
                depth += 1;
            }
            depth == 0
        });
        self.charge(1 + length.unwrap_or(self.subject.len() - at) / BYTES_PER_STEP)?;
        Ok(length.map_or(Outcome::Failed, |length| Outcome::Continue((at + length + 2, next + 2))))
    }

    /// `%f[set]`: between a character outside of the set and one inside. Zero bytes surround the subject.
    fn match_frontier(&mut self, (at, set): Place) -> Result<Outcome, Error> {
        if self.byte(set) != b'[' {
            return Err(Error::new("missing '[' after '%f' in pattern"));
        }
        let end = self.item_end(set)?;
        let before = at.checked_sub(1).map_or(0, |before| self.subject[before]);
        let after = self.subject.get(at).copied().unwrap_or(0);
        let is_match = !self.is_in_set(before, set, end - 1) && self.is_in_set(after, set, end - 1);
        Ok(if is_match { Outcome::Continue((at, end)) } else { Outcome::Failed })
    }

    /// The end of a character or a class. Counts a step, and more for a long set.
    fn item_end(&mut self, item: usize) -> Result<usize, Error> {
        self.charge(1)?;
        let mut at = item + 1;
        match self.byte(item) {
            b'%' if self.byte(at) == 0 => Err(Error::new("malformed pattern (ends with '%')")),
            b'%' => Ok(at + 1),
            b'[' => {
                if self.byte(at) == b'^' {
                    at += 1;
                }
                // A `]` at the start belongs to the set.
                loop {
                    if self.byte(at) == 0 {
                        return Err(Error::new("malformed pattern (missing ']')"));
                    }
                    at += 1;
                    if self.byte(at - 1) == b'%' && self.byte(at) != 0 {
                        at += 1;
                    }
                    if self.byte(at) == b']' {
                        self.charge((at - item) / BYTES_PER_STEP)?;
                        return Ok(at + 1);
                    }
                }
            }
            _ => Ok(at),
        }
    }

    /// Whether the subject has a byte at this position that matches a character or a class.
    fn is_match(&mut self, at: usize, item: usize, end: usize) -> Result<bool, Error> {
        self.charge(comparison_steps(item, end))?;
        let Some(byte) = self.subject.get(at).copied() else { return Ok(false) };
        Ok(match self.pattern[item] {
            b'.' => true,
            b'%' => is_in_class(byte, self.pattern[item + 1]),
            b'[' => self.is_in_set(byte, item, end - 1),
            expected => byte == expected,
        })
    }

    /// Whether a byte matches a set such as `[^a-z]`. `set` and `last` are the positions of `[` and `]` in
    /// the pattern.
    fn is_in_set(&self, byte: u8, set: usize, last: usize) -> bool {
        let is_positive = self.byte(set + 1) != b'^';
        let mut at = if is_positive { set + 1 } else { set + 2 };
        while at < last {
            let first = self.byte(at);
            let (is_found, length) = if first == b'%' {
                (is_in_class(byte, self.byte(at + 1)), 2)
            } else if self.byte(at + 1) == b'-' && at + 2 < last {
                ((first..=self.byte(at + 2)).contains(&byte), 3)
            } else {
                (first == byte, 1)
            };
            if is_found {
                return is_positive;
            }
            at += length;
        }
        !is_positive
    }
}

/// The steps to compare a byte with the character or class between these positions of the pattern.
fn comparison_steps(item: usize, end: usize) -> usize {
    1 + (end - item) / BYTES_PER_STEP
}

/// Whether a byte is in a class such as `%a`, or not in it if the letter is large.
fn is_in_class(byte: u8, class: u8) -> bool {
    let is_found = match class.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => byte == b' ' || (b'\t'..=b'\r').contains(&byte),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return byte == class,
    };
    is_found == class.is_ascii_lowercase()
}
