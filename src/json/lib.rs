//! JSON documents and their paths, as in RedisJSON.
//!
//! A [`Document`] is an immutable text in one canonical form: without spaces or repeated names, and with one
//! spelling for each string and number. So reading a value only copies a part of the text, and copies of a
//! document share their memory. In return, a path scans the text, and each change makes a new one.
//!
//! | module | contents |
//! |---|---|
//! | `parser` | checks a text, and converts it to the canonical form |
//! | `value`, `scan` | read the values in a canonical text |
//! | `number`, `narrow_floats` | numbers, and the smaller types for the numbers in arrays |
//! | `path` | JSONPath and the legacy paths of RedisJSON |
//! | `changes`, `edit`, `merge` | what commands do with a document; `rewrite` builds the new text |
//! | `layout` | texts with spaces and line breaks |
//! | `budget` | the limits for time and memory |
//!
//! Every node executes these functions, and scripts pay for their steps. So another result or another count
//! of steps or bytes needs a new cluster version.

mod budget;
mod changes;
mod document;
mod edit;
mod error;
mod layout;
mod merge;
mod narrow_floats;
mod number;
mod parser;
mod path;
mod rewrite;
mod scan;
#[cfg(test)]
mod tests;
mod value;

pub use budget::Budget;
pub use changes::Condition;
pub use document::Document;
pub use edit::{Edit, EditResult};
pub use error::JsonError;
pub use layout::Layout;
pub use narrow_floats::FloatType;
pub use number::{Number, Operation};
pub use path::Path;
pub use value::{Json, Kind, push_string};
