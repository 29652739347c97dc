//! Names that the interpreter and its host look up in tables of scripts.

use super::strings::Strings;
use super::value::{StringId, Value};

macro_rules! names {
    ($($name:ident $text:literal)*) => {
        /// A name of a field or a global variable. Each is a string that exists as long as the interpreter.
        #[derive(Clone, Copy, Debug)]
        #[allow(missing_docs, reason = "the texts are next to them")]
        pub enum Name { $($name,)* }

        /// The texts of the names, in the order of [`Name`].
        const TEXTS: &[&str] = &[$($text,)*];
    };
}

names! {
    // Operations that a metatable can define.
    Add "__add" Call "__call" Concatenate "__concat" Divide "__div" Equal "__eq" Index "__index"
    Less "__lt" LessOrEqual "__le" Metatable "__metatable" Modulo "__mod" Multiply "__mul" Negate "__unm"
    NewIndex "__newindex" Power "__pow" Subtract "__sub" ToString "__tostring"
    // Global variables with the arguments of a script.
    Keys "KEYS" Argv "ARGV"
    // Fields of replies.
    Err "err" IgnoreErrorStatsUpdate "ignore_error_stats_update" Ok "ok" Double "double" Map "map" Set "set"
    BigNumber "big_number" VerbatimString "verbatim_string" String "string" Format "format"
    // The text of the most frequent reply.
    Okay "OK"
}

impl Name {
    /// Adds all names as the first strings. So the position of each follows from its number.
    pub(super) fn add_all(strings: &mut Strings) {
        for (position, text) in (0..).zip(TEXTS) {
            assert_eq!(strings.intern(text.as_bytes()), StringId(position), "it is a new string");
        }
    }
}

impl From<Name> for Value {
    fn from(name: Name) -> Value {
        Value::String(StringId(name as u32))
    }
}
