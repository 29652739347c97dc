//! Changes that apply to values of one type, and have a result for each value.

use std::ops::Range;

use crate::changes::check_depth;
use crate::path::position;
use crate::rewrite::{join, rewrite};
use crate::{Budget, Document, Json, JsonError, Kind, Number, Operation, Path};

/// The memory for an [`EditResult`] without a text, in bytes.
const RESULT_BYTES: usize = 80;

/// The steps to parse a number, calculate, and print the result.
const CALCULATION_STEPS: usize = 20;

/// A change of each selected value that has the right type.
#[derive(Clone, Copy, Debug)]
pub enum Edit<'a> {
    /// Calculates with a number.
    Calculate(Operation, Number),
    /// Negates a boolean.
    Toggle,
    /// Appends the content of this string to a string.
    AppendString(Json<'a>),
    /// Inserts values into an array: before this index, or else at the end.
    Insert(Option<i64>, &'a [Document]),
    /// Removes the element of an array that is nearest to this index.
    Pop(i64),
    /// Keeps only the elements from the first index up to and including the second.
    Trim(i64, i64),
}

/// What an [`Edit`] has done with a value.
#[derive(Clone, PartialEq, Debug)]
pub enum EditResult {
    /// Nothing, because the value has another type.
    OtherType,
    /// The new number.
    Number(Number),
    /// The new boolean.
    Boolean(bool),
    /// The new length of an array, or of a string in bytes.
    Length(usize),
    /// The removed element; `None` if the array was empty.
    Removed(Option<Document>),
}

impl Json<'_> {
    /// Applies an edit to the values that a path selects. Returns the new document, unless the edit applied
    /// to none, and a result for each value.
    ///
    /// # Errors
    ///
    /// If the edit fails for any value, or at a limit.
    pub fn edit(
        self,
        path: &Path,
        edit: Edit<'_>,
        budget: &mut Budget,
    ) -> Result<(Option<Document>, Vec<EditResult>), JsonError> {
        let matches = path.matches(self, budget)?;
        if let Edit::Insert(_, values) = edit {
            let arrays: Vec<_> =
                matches.iter().copied().filter(|it| it.value.kind() == Kind::Array).collect();
            check_depth(&arrays, 1 + values.iter().map(|value| Json::of(value).depth()).max().unwrap_or(0))?;
        }

        budget.take(matches.len() * RESULT_BYTES)?;
        let mut results = vec![EditResult::OtherType; matches.len()];
        let targets = matches.iter().map(|found| found.value);
        let document = rewrite(self, targets, budget, |number, value, budget| {
            let (text, result) = edit.apply(value, budget)?;
            results[number] = result;
            Ok(text)
        })?;
        Ok((document, results))
    }
}

/// The new text of a value, if there is one, and the result.
type Edited = Result<(Option<String>, EditResult), JsonError>;

impl Edit<'_> {
    fn apply(self, value: Json<'_>, budget: &mut Budget) -> Edited {
        match (self, value.kind(), value.as_number()) {
            (Edit::Calculate(operation, argument), _, Some(number)) => {
                budget.spend(CALCULATION_STEPS)?;
                let result = number.calculate(operation, argument)?;
                Ok((Some(join(&[result.to_string()], budget)?), EditResult::Number(result)))
            }
            (Edit::Toggle, Kind::Boolean, _) => {
                let result = value.as_bool() == Some(false);
                Ok((Some(join(&[result.to_string()], budget)?), EditResult::Boolean(result)))
            }
            (Edit::AppendString(suffix), Kind::String, _) => {
                let [old, suffix] = [value, suffix].map(|it| it.inside(b'"').unwrap_or_default());
                let text = join(&["\"", old, suffix, "\""], budget)?;
                let length = Json::of_canonical(&text).string_length(budget)?;
                Ok((Some(text), EditResult::Length(length)))
            }
            (Edit::Insert(index, values), Kind::Array, _) => insert(value, index, values, budget),
            (Edit::Pop(index), Kind::Array, _) => pop(value, index, budget),
            (Edit::Trim(first, last), Kind::Array, _) => {
                let length = value.count(budget)?;
                let end = position(last, length).saturating_add(1).min(length);
                let kept = position(first, length).min(end)..end;
                let text = join(&["[", elements_text(value, kept.clone(), budget)?, "]"], budget)?;
                Ok((Some(text), EditResult::Length(kept.len())))
            }
            _ => Ok((None, EditResult::OtherType)),
        }
    }
}

fn insert(array: Json<'_>, index: Option<i64>, values: &[Document], budget: &mut Budget) -> Edited {
    let length = array.count(budget)?;
    if index.is_some_and(|index| index.unsigned_abs() > length as u64) {
        return Err(JsonError::IndexOutOfBounds);
    }
    budget.spend(values.len())?;

    let (before, after) = match index.map(|index| position(index, length)) {
        None => (array.inside(b'[').unwrap_or_default(), ""),
        Some(at) => (elements_text(array, 0..at, budget)?, elements_text(array, at..length, budget)?),
    };
    let parts = [before].into_iter().chain(values.iter().map(Document::text)).chain([after]);
    Ok((Some(array_of(parts, budget)?), EditResult::Length(length + values.len())))
}

fn pop(array: Json<'_>, index: i64, budget: &mut Budget) -> Edited {
    let length = array.count(budget)?;
    let Some(last) = length.checked_sub(1) else { return Ok((None, EditResult::Removed(None))) };
    let at = position(index, length).min(last);
    let removed = Json::of_canonical(elements_text(array, at..at + 1, budget)?);
    budget.take(removed.text().len())?;

    let start = removed.offset_in(array);
    let before = &array.text()[1..start];
    let after = &array.text()[start + removed.text().len()..array.text().len() - 1];
    let parts = [before.trim_end_matches(','), after.trim_start_matches(',')];
    Ok((Some(array_of(parts.into_iter(), budget)?), EditResult::Removed(Some(removed.to_document()))))
}

/// The text of the elements at these positions, with the commas between them.
fn elements_text<'a>(
    array: Json<'a>,
    range: Range<usize>,
    budget: &mut Budget,
) -> Result<&'a str, JsonError> {
    budget.scan(array.text().len())?;
    budget.spend(range.end)?;
    let mut elements = array.elements().take(range.end).skip(range.start);
    let Some(first) = elements.next() else { return Ok("") };
    let last = elements.last().unwrap_or(first);
    Ok(&array.text()[first.offset_in(array)..last.offset_in(array) + last.text().len()])
}

/// The text of an array. Each part has any number of elements.
fn array_of<'a>(parts: impl Iterator<Item = &'a str>, budget: &mut Budget) -> Result<String, JsonError> {
    let elements = parts.filter(|part| !part.is_empty()).flat_map(|part| [",", part]).skip(1);
    join(&["["].into_iter().chain(elements).chain(["]"]).collect::<Vec<_>>(), budget)
}
