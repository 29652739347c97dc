//! Why a text, a path or a change is refused.

use std::error::Error;
use std::fmt;

use quorate_base::limits::{JSON_PATH_BYTES_MAX, JSON_PATH_DEPTH_MAX, JSON_REGEX_SIZE_MAX};

/// An error. It is displayed as a whole error reply, with the text of RedisJSON if that has one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JsonError {
    /// A text is not JSON.
    Syntax {
        /// What is wrong.
        problem: &'static str,
        /// The line, from 1.
        line: usize,
        /// The byte in that line, from 1.
        column: usize,
    },
    /// A path is not valid.
    PathSyntax {
        /// The offset in bytes.
        position: usize,
        /// What a valid path has there.
        expected: &'static str,
    },
    /// A text or a path is not UTF-8.
    Encoding,
    /// A path is too long, or its filters are nested too deeply.
    PathTooLarge,
    /// A regular expression is too large, or has the flag `x`.
    UnsupportedRegex,
    /// A change would nest values too deeply.
    TooDeep,
    /// A document would be longer than a value may be.
    TooLong,
    /// The [`Budget`](crate::Budget) has no steps left.
    TooManySteps,
    /// The budget has no memory left.
    TooMuchMemory,
    /// A new member needs a path that names one place.
    PathNotStatic,
    /// A path for a new value ends with an index.
    NoSuchElement,
    /// The position for new elements is outside of the array.
    IndexOutOfBounds,
    /// An integer result needs more than 64 bits.
    Overflow,
    /// A result is infinite or undefined.
    NotFinite,
    /// A number is too large for its [`FloatType`](crate::FloatType).
    FloatOutOfRange,
}

impl fmt::Display for JsonError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            JsonError::Syntax { problem, line, column } => {
                write!(out, "{problem} at line {line} column {column}")
            }
            JsonError::PathSyntax { position, expected } => {
                write!(
                    out,
                    "Error occurred at position {position}, expected one of the following: {expected}"
                )
            }
            JsonError::Encoding => out.write_str("ERR Couldn't parse as UTF-8 string"),
            JsonError::PathTooLarge => write!(
                out,
                "ERR nothing was done: a path may have {JSON_PATH_BYTES_MAX} bytes, and \
                 {JSON_PATH_DEPTH_MAX} levels of filters and parentheses"
            ),
            JsonError::UnsupportedRegex => write!(
                out,
                "ERR nothing was done: a regular expression may have {JSON_REGEX_SIZE_MAX} characters with \
                 its repetitions written out, and no flag x"
            ),
            JsonError::TooDeep => out.write_str("ERR recursion limit exceeded"),
            JsonError::TooLong => {
                out.write_str("ERR nothing was done: the document would exceed the maximum size of a value")
            }
            JsonError::TooManySteps => {
                out.write_str("ERR nothing was done: the path needs too many steps for this document")
            }
            JsonError::TooMuchMemory => {
                out.write_str("ERR nothing was done: the command needs too much memory for this document")
            }
            JsonError::PathNotStatic => out.write_str("Err wrong static path"),
            JsonError::NoSuchElement => out.write_str("ERR array index out of range"),
            JsonError::IndexOutOfBounds => out.write_str("ERR index out of bounds"),
            JsonError::Overflow => out.write_str("ERR numeric overflow"),
            JsonError::NotFinite => {
                out.write_str("ERR result is not a number: numeric overflow, or undefined")
            }
            JsonError::FloatOutOfRange => out.write_str("ERR value out of range for the type of FPHA"),
        }
    }
}

impl Error for JsonError {}
