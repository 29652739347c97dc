//! Helpers for reading the words of a command, and the reply to INFO.

use std::str::FromStr;

/// Whether a word is one of these names, in upper or lower case.
pub(super) fn is_one_of(word: &[u8], names: &[&str]) -> bool {
    names.iter().any(|name| word.eq_ignore_ascii_case(name.as_bytes()))
}

/// Parses a number.
pub(super) fn number<T: FromStr>(word: &[u8]) -> Option<T> {
    std::str::from_utf8(word).ok()?.parse().ok()
}

/// The value of a field in the reply to INFO.
pub(super) fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}

/// Consecutive words of a command.
pub(super) type Run<'a> = &'a [Vec<u8>];

/// Finds a list such as `FIELDS 2 a b` among options. Each of its items has `item_words` words. Returns the
/// words of the items, and the options before and after the list.
pub(super) fn counted_list<'a>(
    words: Run<'a>,
    name: &str,
    item_words: usize,
) -> Option<(Run<'a>, Vec<Vec<u8>>)> {
    let at = words.iter().position(|word| is_one_of(word, &[name]))?;
    let length = number::<usize>(words.get(at + 1)?)?.checked_mul(item_words)?;
    let (items, after) = words[at + 2..].split_at_checked(length)?;
    (length > 0).then(|| (items, [&words[..at], after].concat()))
}

/// The words of a text, which spaces separate.
#[cfg(test)]
pub(super) fn from_text(text: &str) -> Vec<Vec<u8>> {
    text.split(' ').map(Vec::from).collect()
}

/// The reverse of `from_text`.
#[cfg(test)]
pub(super) fn to_text(words: Run<'_>) -> String {
    String::from_utf8_lossy(&words.join(&b' ')).into_owned()
}
