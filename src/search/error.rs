//! Why a definition or a search is refused.

use std::fmt;

/// An error. Its text is the whole reply.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SearchError {
    /// The query is not valid from this byte on.
    Syntax {
        /// The position in the query.
        offset: usize,
        /// The word at that position.
        near: String,
    },
    /// Another argument is not valid.
    Invalid(String),
    /// RediSearch has this feature, and it would change the result.
    Unsupported(String),
    /// There are more of these things than this number.
    Limit(&'static str, usize),
    /// The results need more memory than the reply may have.
    TooLarge,
}

impl SearchError {
    pub(crate) fn unsupported(feature: &[u8]) -> SearchError {
        SearchError::Unsupported(quote(feature))
    }
}

impl fmt::Display for SearchError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SearchError::Syntax { offset, near } => {
                write!(formatter, "Syntax error at offset {offset} near {near}")
            }
            SearchError::Invalid(text) => write!(formatter, "ERR {text}"),
            SearchError::Unsupported(feature) => write!(formatter, "ERR quorate does not support {feature}"),
            SearchError::Limit(things, count) => {
                write!(formatter, "ERR nothing was done: more than {count} {things}")
            }
            SearchError::TooLarge => formatter.write_str("ERR nothing was done: the results are too large"),
        }
    }
}

impl std::error::Error for SearchError {}

/// Fails if `count` exceeds its limit.
pub(crate) fn check_limit(count: usize, count_max: usize, things: &'static str) -> Result<(), SearchError> {
    if count > count_max { Err(SearchError::Limit(things, count_max)) } else { Ok(()) }
}

/// The start of a user's word, on one line.
pub(crate) fn quote(word: &[u8]) -> String {
    const BYTES_MAX: usize = 128;
    String::from_utf8_lossy(&word[..word.len().min(BYTES_MAX)]).replace(['\r', '\n', '\0'], " ")
}
