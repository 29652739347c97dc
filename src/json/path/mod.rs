//! Paths, which select values in a document.
//!
//! A path that is `$`, or begins with `$.` or `$[`, is a JSONPath. Any other one is a legacy path: the same
//! syntax without `$`, for which commands return one result instead of a list.

mod filter;
mod regex;
mod select;
mod syntax;

use quorate_base::limits::JSON_PATH_BYTES_MAX;
use select::Selector;
pub(crate) use select::{Match, position};

use crate::{Budget, Document, Json, JsonError};

/// The memory of a parsed path for each byte of its text, at most.
const BYTES_PER_CHARACTER: usize = 128;

/// A parsed path.
#[derive(Clone, Debug)]
pub struct Path {
    segments: Vec<Segment>,
    is_legacy: bool,
}

/// A step from some values to others.
#[derive(Clone, Debug)]
enum Segment {
    /// `.a` or `['a','b']`. The names are canonical JSON strings.
    Names(Vec<String>),
    /// `[0,-1]`.
    Indexes(Vec<i64>),
    /// `[start:end:step]`.
    Slice { start: i64, end: i64, step: usize },
    /// `*`.
    Children,
    /// `..`: the value, and all arrays and objects in it. Another segment always follows.
    Descendants,
    /// `[?condition]`.
    Filter(Filter),
}

/// A condition for the children of a value.
#[derive(Clone, Debug)]
enum Filter {
    Any(Vec<Filter>),
    All(Vec<Filter>),
    Exists(Operand),
    Compare(Operand, Comparison, Operand),
}

#[derive(Clone, Debug)]
enum Operand {
    Literal(Document),
    /// A path from `@`.
    Relative(Vec<Segment>),
    /// A path from `$`. Its offset in the text of the whole path identifies it.
    Absolute {
        offset: usize,
        segments: Vec<Segment>,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Matches,
}

impl Path {
    /// Parses a path of either kind.
    ///
    /// # Errors
    ///
    /// If it is not valid, or exceeds a limit.
    pub fn parse(text: &[u8]) -> Result<Path, JsonError> {
        if text.len() > JSON_PATH_BYTES_MAX {
            return Err(JsonError::PathTooLarge);
        }
        let is_legacy = Path::is_legacy_text(text);
        let segments = match str::from_utf8(text).map_err(|_| JsonError::Encoding)? {
            "$" | "." => Vec::new(),
            text if !is_legacy => syntax::parse(text)?,
            text if text.starts_with('.') => syntax::parse(&format!("${text}"))?,
            text => syntax::parse(&format!("$.{text}"))?,
        };
        Ok(Path { segments, is_legacy })
    }

    /// Like [`Path::parse`], and counts the time and the memory.
    ///
    /// # Errors
    ///
    /// Also if the budget is used up.
    pub fn parse_within(text: &[u8], budget: &mut Budget) -> Result<Path, JsonError> {
        budget.take(text.len().min(JSON_PATH_BYTES_MAX) * BYTES_PER_CHARACTER)?;
        Path::parse(text)
    }

    /// Whether a text is a legacy path, if it is valid.
    pub fn is_legacy_text(text: &[u8]) -> bool {
        !matches!(text, [b'$'] | [b'$', b'.' | b'[', ..])
    }

    /// Whether it is a legacy path.
    pub fn is_legacy(&self) -> bool {
        self.is_legacy
    }

    /// Whether it selects the whole document.
    pub fn is_root(&self) -> bool {
        self.segments.is_empty()
    }

    /// Whether it consists of single names and indexes, and so has at most one match.
    pub fn is_static(&self) -> bool {
        self.segments.iter().all(|segment| match segment {
            Segment::Names(names) => names.len() == 1,
            Segment::Indexes(indexes) => indexes.len() == 1,
            _ => false,
        })
    }

    /// The values that it selects in a document. A value can be selected several times.
    ///
    /// # Errors
    ///
    /// If the budget is used up, or a regular expression exceeds its limit.
    pub fn select<'a>(&self, root: Json<'a>, budget: &mut Budget) -> Result<Vec<Json<'a>>, JsonError> {
        Ok(self.matches(root, budget)?.into_iter().map(|found| found.value).collect())
    }

    /// Like [`Path::select`], with the place of each value.
    pub(crate) fn matches<'a>(
        &self,
        root: Json<'a>,
        budget: &mut Budget,
    ) -> Result<Vec<Match<'a>>, JsonError> {
        Selector::new(root, budget).select(&self.segments, root)
    }

    /// Splits a static path that ends with a name into the path of the object, and the name as a JSON string.
    pub(crate) fn split_name(&self) -> Option<(Path, &str)> {
        let (Segment::Names(names), parent) = self.segments.split_last()? else { return None };
        Some((Path { segments: parent.to_vec(), is_legacy: self.is_legacy }, names.first()?))
    }
}
