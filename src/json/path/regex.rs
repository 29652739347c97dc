//! The regular expressions of the operator `=~`.
//!
//! The crate matches in a time proportional to the size of the expression times the length of the text. It
//! does not tell that size, and its own limit depends on the compiler. So this file estimates the size.

use std::collections::BTreeMap;

use quorate_base::limits::JSON_REGEX_SIZE_MAX;
use regex_lite::Regex;

use crate::{Budget, Json, JsonError};

/// The memory for each unit of an expression's size, and how much each group adds to that, in bytes.
const UNIT_BYTES: usize = 384;
const GROUP_BYTES: usize = 96;

/// One step is enough to compare this many pairs of a byte and a unit. Most units are not active.
const PAIRS_PER_STEP: usize = 2;

/// The compiled expressions of one evaluation, by their JSON texts.
#[derive(Default)]
pub(super) struct Regexes(BTreeMap<String, Compiled>);

struct Compiled {
    /// `None` if the expression is not valid. As in RedisJSON, it then matches nothing.
    regex: Option<Regex>,
    size: usize,
}

impl Regexes {
    /// Whether an expression matches a part of a text. Both are strings.
    pub(super) fn is_match(
        &mut self,
        expression: Json<'_>,
        text: Json<'_>,
        budget: &mut Budget,
    ) -> Result<bool, JsonError> {
        budget.scan(expression.text().len())?;
        if !self.0.contains_key(expression.text()) {
            let compiled = compile(&expression.as_str().unwrap_or_default(), budget)?;
            self.0.insert(expression.text().into(), compiled);
        }

        let Compiled { regex: Some(regex), size } = &self.0[expression.text()] else { return Ok(false) };
        budget.spend(size * text.text().len() / PAIRS_PER_STEP)?;
        Ok(regex.is_match(&text.as_str().unwrap_or_default()))
    }
}

fn compile(expression: &str, budget: &mut Budget) -> Result<Compiled, JsonError> {
    let size = size_of_expression(expression.as_bytes()).ok_or(JsonError::UnsupportedRegex)?;
    let groups = expression.matches('(').count();
    budget.take(size.max(expression.len()) * (UNIT_BYTES + groups * GROUP_BYTES))?;
    Ok(Compiled { regex: Regex::new(expression).ok(), size })
}

/// The number of characters, classes and operators, with counted repetitions written out. `None` if that
/// exceeds the limit, or if the flag `x` changes the syntax.
fn size_of_expression(mut rest: &[u8]) -> Option<usize> {
    if rest.len() > JSON_REGEX_SIZE_MAX {
        return None;
    }
    let mut size = 2;
    // The size at the start of each open group, and of the part to which a repetition would apply.
    let mut groups = Vec::new();
    let mut part_start = 0;

    while let Some(byte) = rest.first() {
        let length = token_length(rest);
        match byte {
            b'(' if sets_flag_x(rest) => return None,
            b'(' => groups.push(size),
            b')' => part_start = groups.pop().unwrap_or(0),
            b'{' => size += (size - part_start + 1) * repetitions(&rest[..length])?,
            b'*' | b'+' | b'?' => {}
            _ => part_start = size,
        }
        size += 1 + length / 8;
        if size > JSON_REGEX_SIZE_MAX {
            return None;
        }
        rest = &rest[length..];
    }
    Some(size)
}

fn sets_flag_x(group: &[u8]) -> bool {
    let flags = group.strip_prefix(b"(?").unwrap_or_default().iter();
    flags.take_while(|it| it.is_ascii_alphabetic() || **it == b'-').any(|flag| *flag == b'x')
}

/// The largest number in `{n}` or `{m,n}`. `None` if it exceeds the limit.
fn repetitions(token: &[u8]) -> Option<usize> {
    let add_digit = |number: usize, digit: &u8| {
        Some(10 * number + usize::from(digit - b'0')).filter(|number| *number <= JSON_REGEX_SIZE_MAX)
    };
    let number = |part: &[u8]| part.iter().filter(|it| it.is_ascii_digit()).try_fold(0, add_digit);
    token.split(|byte| *byte == b',').try_fold(0, |largest, part| Some(number(part)?.max(largest)))
}

/// The length of the escape, class, count or single byte with which an expression continues.
fn token_length(rest: &[u8]) -> usize {
    let up_to_brace = || rest.iter().position(|byte| *byte == b'}').map_or(rest.len(), |at| at + 1);
    match rest {
        [b'\\', b'x' | b'u' | b'U', b'{', ..] | [b'{', ..] => up_to_brace(),
        [b'\\', _, ..] => 2,
        [b'[', ..] => class_length(rest),
        _ => 1,
    }
}

fn class_length(class: &[u8]) -> usize {
    let mut at = if class.starts_with(b"[^") { 2 } else { 1 };
    // A bracket in the first place is an ordinary character.
    at += usize::from(class.get(at) == Some(&b']'));
    // A name such as [:alpha:] is the only valid use of another opening bracket.
    let mut level = 1;
    while level > 0 && at < class.len() {
        match class[at] {
            b'\\' => at += 1,
            b'[' if class.get(at + 1) == Some(&b':') => level += 1,
            b']' => level -= 1,
            _ => {}
        }
        at += 1;
    }
    at.min(class.len())
}
