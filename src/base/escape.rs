//! Makes text of users safe for a line of a log, a message or a comment.

use std::borrow::Cow;

/// Whether a character cannot end a line, control a terminal, or change the direction of the text after it.
pub fn is_printable(letter: char) -> bool {
    !letter.is_control() && !matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// The text with escapes, such as `\n`, instead of the characters that are not printable.
pub fn printable(text: &str) -> Cow<'_, str> {
    if text.chars().all(is_printable) {
        return Cow::Borrowed(text);
    }
    let escape = |it: char| if is_printable(it) { it.to_string() } else { it.escape_default().to_string() };
    Cow::Owned(text.chars().map(escape).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_characters_that_are_not_printable_are_escaped() {
        assert_eq!(printable("größe \"a\\b\""), "größe \"a\\b\"");
        assert_eq!(printable("a\r\nb\x1b[0m\u{85}\u{2028}"), "a\\r\\nb\\u{1b}[0m\\u{85}\\u{2028}");
    }
}
