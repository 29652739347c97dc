//! Indexes on hashes and JSON documents, and the queries of RediSearch that use them.
//!
//! * A [`Definition`] says which keys an index covers, and which attributes it takes from their values.
//! * The [`Content`] of an index has a *record* of these attributes for each key, and *postings*, which lead
//!   from a tag, a number or a word to the records. It follows from the keys.
//! * A [`Request`] has the query and the options of `FT.SEARCH`.
//! * A [`Search`] executes a request, at once or in steps between which keys may change. Postings only
//!   propose candidates: the record decides whether a key matches.
//!
//! Work is counted in steps of about ten nanoseconds. Results, steps and sizes depend only on the keys, and
//! not on the order of their changes or on the processor. Log entries depend on all three, so a change needs
//! a new cluster version.
//!
//! # Known limitations
//!
//! * Text is only a filter, and has no ranking.
//! * Vectors, negations, and parts of words or tags have no postings. Without another condition, a search
//!   visits all records.

mod arguments;
mod content;
mod definition;
mod error;
mod filter;
pub mod limits;
mod query;
mod record;
mod record_map;
mod request;
mod results;
mod search;
mod text;
mod vector;

#[cfg(test)]
mod tests;

pub use content::Content;
pub use definition::{Attribute, Definition, KeyType, Kind};
pub use error::SearchError;
pub use record::{Field, Source};
pub use request::Request;
pub use results::{Found, Results};
pub use search::{FieldVisitor, KeyState, Search, Values};
pub use vector::Metric;
