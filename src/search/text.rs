//! Splits texts into words, and finds their stems.

use std::borrow::Cow;

use rust_stemmers::{Algorithm, Stemmer};

/// Words that an index leaves out unless its definition names others. They are those of RediSearch.
pub(crate) const STOP_WORDS: [&str; 33] = [
    "a", "an", "and", "are", "as", "at", "be", "but", "by", "for", "if", "in", "into", "is", "it", "no",
    "not", "of", "on", "or", "such", "that", "the", "their", "then", "there", "these", "they", "this", "to",
    "was", "will", "with",
];

/// A longer word is its own stem, in bytes.
const STEMMED_BYTES_MAX: usize = 64;

/// Whether a byte belongs to a word without a backslash before it.
pub(crate) fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// Removes the word at the start of a text, and returns it without backslashes. It is empty if there is none.
pub(crate) fn take_word(text: &mut &[u8]) -> Vec<u8> {
    let mut word = Vec::new();
    move_word(text, &mut word);
    word
}

fn move_word(text: &mut &[u8], word: &mut Vec<u8>) {
    loop {
        match *text {
            [b'\\', byte, rest @ ..] => {
                word.push(*byte);
                *text = rest;
            }
            [byte, rest @ ..] if is_in_word(*byte) => {
                word.push(*byte);
                *text = rest;
            }
            _ => return,
        }
    }
}

/// The words of a text, in lower case.
pub(crate) fn words(mut text: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    std::iter::from_fn(move || next_word(&mut text, Vec::new()))
}

/// Removes the next of the [`words`] from a text, and returns it in the memory of `word`.
pub(crate) fn next_word(text: &mut &[u8], mut word: Vec<u8>) -> Option<Vec<u8>> {
    word.clear();
    loop {
        move_word(text, &mut word);
        if !word.is_empty() {
            return Some(lower_case(word));
        }
        text.split_off_first()?;
    }
}

/// Converts the letters of the Latin, Greek, Cyrillic and Armenian alphabets. Unicode still adds letters to
/// other blocks, so their conversion would depend on the compiler.
pub(crate) fn lower_case(mut text: Vec<u8>) -> Vec<u8> {
    text.make_ascii_lowercase();
    if text.is_ascii() {
        return text;
    }

    let mut lower = Vec::with_capacity(text.len());
    for chunk in text.utf8_chunks() {
        for letter in chunk.valid().chars() {
            let letter = match letter {
                'ς' => 'σ',
                '\0'..'\u{590}' | '\u{1E00}'..'\u{2000}' => letter.to_lowercase().next().unwrap_or(letter),
                _ => letter,
            };
            lower.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
        }
        lower.extend_from_slice(chunk.invalid());
    }
    lower
}

/// The English stem of a word in lower case. A word with other characters than `a` to `z` is its own stem.
pub(crate) fn stem(word: &[u8]) -> Cow<'_, [u8]> {
    let is_english = word.len() <= STEMMED_BYTES_MAX && word.iter().all(u8::is_ascii_lowercase);
    let text = std::str::from_utf8(word).ok().filter(|_| is_english);
    match text.map(|text| Stemmer::create(Algorithm::English).stem(text)) {
        Some(Cow::Owned(stem)) => Cow::Owned(stem.into_bytes()),
        _ => Cow::Borrowed(word),
    }
}
