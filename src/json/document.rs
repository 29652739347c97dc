//! The value of a key.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use crate::{Budget, FloatType, JsonError, parser};

/// A JSON value in its canonical text. A clone shares the text.
///
/// Programs reach its methods through the store, so they must stay once released. Reads and changes are
/// therefore methods of [`Json`](crate::Json).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Document(Arc<Content>);

#[derive(PartialEq, Eq, Debug)]
struct Content {
    digest: u64,
    text: Box<str>,
}

impl Document {
    /// Parses a JSON text.
    ///
    /// # Errors
    ///
    /// If the text is not JSON, or exceeds a limit.
    pub fn parse(text: &[u8]) -> Result<Document, JsonError> {
        Document::parse_within(text, None, &mut Budget::for_input(text.len()))
    }

    /// Like [`Document::parse`]. With `floats`, the numbers at the start of each array are rounded to that
    /// type.
    ///
    /// # Errors
    ///
    /// Also if the budget is used up, or a number is too large for the type.
    pub fn parse_within(
        text: &[u8],
        floats: Option<FloatType>,
        budget: &mut Budget,
    ) -> Result<Document, JsonError> {
        let text = parser::canonical(text, floats, budget)?;
        if text.len() == text.capacity() {
            return Ok(Document::of_canonical(text));
        }

        // An allocator can keep the whole block of a string that shrinks, which the store would not count.
        budget.take(text.len())?;
        budget.release(text.len());
        Ok(Document::of_canonical(text.as_str().into()))
    }

    /// Loads what [`Document::text`] has returned. `None` for any other text.
    pub fn load(text: &[u8]) -> Option<Document> {
        let mut budget = Budget::unlimited();
        Document::parse_within(text, None, &mut budget).ok().filter(|it| it.text().as_bytes() == text)
    }

    pub(crate) fn of_canonical(text: String) -> Document {
        Document(Arc::new(Content { digest: xxh3_64(text.as_bytes()), text: text.into_boxed_str() }))
    }

    /// The canonical text.
    #[inline]
    pub fn text(&self) -> &str {
        &self.0.text
    }

    /// A hash of the text. Takes constant time.
    #[inline]
    pub fn digest(&self) -> u64 {
        self.0.digest
    }
}

/// The document `null`.
impl Default for Document {
    fn default() -> Document {
        Document::of_canonical("null".into())
    }
}
