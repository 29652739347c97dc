//! Reads the options of a command.

use crate::error::{SearchError, quote};

/// No option has a longer name, in bytes.
const OPTION_BYTES_MAX: usize = 32;

/// The arguments that were not read yet.
pub(crate) struct Arguments<'a>(pub(crate) &'a [&'a [u8]]);

impl<'a> Arguments<'a> {
    pub(crate) fn next(&mut self) -> Option<&'a [u8]> {
        self.0.split_off_first().copied()
    }

    /// Skips the next argument if it is this option.
    pub(crate) fn accept(&mut self, option: &str) -> bool {
        let is_next = self.0.first().is_some_and(|word| word.eq_ignore_ascii_case(option.as_bytes()));
        if is_next {
            self.next();
        }
        is_next
    }

    /// The value of an option.
    pub(crate) fn value(&mut self, option: &str) -> Result<&'a [u8], SearchError> {
        self.next().ok_or_else(|| bad_value(option))
    }

    pub(crate) fn count(&mut self, option: &str) -> Result<usize, SearchError> {
        parse_count(self.value(option)?).ok_or_else(|| bad_value(option))
    }

    pub(crate) fn number(&mut self, option: &str) -> Result<f64, SearchError> {
        parse_number(self.value(option)?).ok_or_else(|| bad_value(option))
    }

    /// A count, and that many values.
    pub(crate) fn list(&mut self, option: &str) -> Result<&'a [&'a [u8]], SearchError> {
        let count = self.count(option)?;
        self.0.split_off(..count).ok_or_else(|| bad_value(option))
    }

    /// The value of the option `LANGUAGE`, of which there is only one.
    pub(crate) fn language(&mut self) -> Result<(), SearchError> {
        match self.value("LANGUAGE")? {
            language if language.eq_ignore_ascii_case(b"english") => Ok(()),
            language => Err(SearchError::Unsupported(format!("LANGUAGE {}", quote(language)))),
        }
    }
}

/// A word in capitals, to compare it with the names of options.
pub(crate) fn option_name(word: &[u8]) -> String {
    String::from_utf8_lossy(&word[..word.len().min(OPTION_BYTES_MAX)]).to_ascii_uppercase()
}

pub(crate) fn bad_value(option: &str) -> SearchError {
    SearchError::Invalid(format!("Bad arguments for {option}"))
}

pub(crate) fn unknown(word: &[u8]) -> SearchError {
    SearchError::Invalid(format!("Unknown argument `{}`", quote(word)))
}

/// A number that is not negative, and fits into a reply.
pub(crate) fn parse_count(word: &[u8]) -> Option<usize> {
    std::str::from_utf8(word).ok()?.parse::<i64>().ok()?.try_into().ok()
}

/// A number, which can be infinite. Zero has no sign.
pub(crate) fn parse_number(word: &[u8]) -> Option<f64> {
    let number: f64 = std::str::from_utf8(word).ok()?.parse().ok()?;
    (!number.is_nan()).then_some(number + 0.0)
}
