//! Builds the text of a document in which some values are replaced.

use std::borrow::Cow;

use quorate_base::limits::VALUE_BYTES_MAX;

use crate::value::SORTING_STEPS;
use crate::{Budget, Document, Json, JsonError};

/// The memory for a replaced value besides its text, in bytes.
const TARGET_BYTES: usize = 128;

/// The new text of a value, or `None` if it stays. The text must be canonical, and taken from the budget.
pub(crate) type Replacement = Result<Option<String>, JsonError>;

/// Calls `replace` with the position of each target in the list, and its present value. A target inside
/// another one is replaced first, and one that is listed twice is replaced twice. Returns the new document,
/// or `None` if nothing was replaced.
pub(crate) fn rewrite<'a>(
    root: Json<'a>,
    targets: impl Iterator<Item = Json<'a>>,
    budget: &mut Budget,
    mut replace: impl FnMut(usize, Json<'_>, &mut Budget) -> Replacement,
) -> Result<Option<Document>, JsonError> {
    let mut sorted = Vec::new();
    for target in targets.enumerate() {
        budget.take(TARGET_BYTES)?;
        budget.spend(SORTING_STEPS)?;
        sorted.push(target);
    }
    sorted.sort_unstable_by_key(|(number, target)| (target.offset_in(root), *number));

    let mut rewriter = Rewriter { targets: &sorted, budget, replace: &mut replace };
    Ok(rewriter.rewrite(root)?.map(Document::of_canonical))
}

/// Joins texts in a string without spare capacity, whose memory remains taken from the budget.
pub(crate) fn join<S: AsRef<str>>(pieces: &[S], budget: &mut Budget) -> Result<String, JsonError> {
    let length = pieces.iter().map(|piece| piece.as_ref().len()).sum();
    if length > VALUE_BYTES_MAX {
        return Err(JsonError::TooLong);
    }
    budget.take(length)?;

    let mut text = String::with_capacity(length);
    text.extend(pieces.iter().map(AsRef::as_ref));
    Ok(text)
}

struct Rewriter<'a, 'b> {
    /// The targets that were not visited yet, in the order of the text, with their positions in the list.
    targets: &'b [(usize, Json<'a>)],
    budget: &'b mut Budget,
    replace: &'b mut dyn FnMut(usize, Json<'_>, &mut Budget) -> Replacement,
}

impl<'a> Rewriter<'a, '_> {
    /// The new text of a value. No remaining target begins before it.
    fn rewrite(&mut self, value: Json<'a>) -> Replacement {
        let count = self.targets.iter().take_while(|(_, target)| target.offset_in(value) == 0).count();
        let (own, others) = self.targets.split_at(count);
        self.targets = others;

        let mut text = self.rewrite_inside(value)?;
        for (number, _) in own {
            let present = text.as_deref().map_or(value, Json::of_canonical);
            if let Some(new) = (self.replace)(*number, present, self.budget)? {
                self.budget.release(text.map_or(0, |old| old.len()));
                text = Some(new);
            }
        }
        Ok(text)
    }

    fn rewrite_inside(&mut self, value: Json<'a>) -> Replacement {
        let old = value.text();
        let mut pieces = Vec::new();
        let mut copied = 0;
        let mut new_bytes = 0;
        while let Some((_, target)) = self.targets.first().filter(|(_, it)| it.offset_in(value) < old.len()) {
            let Some(new) = self.rewrite(*target)? else { continue };
            new_bytes += new.len();
            pieces.push(Cow::Borrowed(&old[copied..target.offset_in(value)]));
            pieces.push(Cow::Owned(new));
            copied = target.offset_in(value) + target.text().len();
        }
        if pieces.is_empty() {
            return Ok(None);
        }

        pieces.push(Cow::Borrowed(&old[copied..]));
        let text = join(&pieces, self.budget)?;
        self.budget.release(new_bytes);
        Ok(Some(text))
    }
}
