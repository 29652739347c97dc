//! Text files as editors and command lines save them.

use std::borrow::Cow;

use strsim::osa_distance;

/// A file that is not text in UTF-8 or UTF-16.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NotText {
    /// The line of the first invalid character, from 1.
    pub line: usize,
}

/// Removes the byte order mark that some editors put before UTF-8.
pub fn without_byte_order_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes)
}

/// Decodes text in UTF-8, or in UTF-16, which Windows programs write. Removes the byte order mark.
///
/// # Errors
///
/// If the text is in another encoding, such as Latin-1.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    // Text contains no zero bytes, except for the upper halves of the characters in UTF-16.
    let from_bytes: fn([u8; 2]) -> u16 = match bytes {
        [0xff, 0xfe, ..] | [1..=0xff, 0, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] | [0, 1..=0xff, ..] => u16::from_be_bytes,
        _ => {
            let bytes = without_byte_order_mark(bytes);
            let text = std::str::from_utf8(bytes).map_err(|error| {
                let before = &bytes[..error.valid_up_to()];
                NotText { line: 1 + before.iter().filter(|byte| **byte == b'\n').count() }
            })?;
            return Ok(Cow::Borrowed(text));
        }
    };
    let (pairs, rest) = bytes.as_chunks::<2>();
    let mut text = String::new();
    for character in char::decode_utf16(pairs.iter().map(|pair| from_bytes(*pair))) {
        text.push(character.map_err(|_| NotText { line: 1 + text.matches('\n').count() })?);
    }
    if !rest.is_empty() {
        return Err(NotText { line: 1 + text.matches('\n').count() });
    }
    Ok(Cow::Owned(text.strip_prefix('\u{feff}').map(str::to_owned).unwrap_or(text)))
}

/// The candidate that `word` is probably a misspelling of.
pub fn closest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let word = word.to_lowercase().replace('_', "-");
    // One error in a short word, and more in longer ones.
    let errors_max = word.chars().count().div_ceil(4).min(3);
    let with_distance = candidates.into_iter().map(|candidate| (osa_distance(&word, candidate), candidate));
    let closest = with_distance.min_by_key(|(distance, _)| *distance);
    closest.filter(|(distance, _)| *distance <= errors_max).map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_decoded_as_windows_programs_save_it() {
        let text = "id = 1\r\n# größer\n";
        let utf16 = |to_bytes: fn(u16) -> [u8; 2], mark: &str| -> Vec<u8> {
            format!("{mark}{text}").encode_utf16().flat_map(to_bytes).collect()
        };
        for bytes in [
            text.as_bytes().to_vec(),
            format!("\u{feff}{text}").into_bytes(),
            utf16(u16::to_le_bytes, "\u{feff}"),
            utf16(u16::to_be_bytes, "\u{feff}"),
            utf16(u16::to_le_bytes, ""),
            utf16(u16::to_be_bytes, ""),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(text));
        }
        assert_eq!(decode(b""), Ok("".into()));
        assert_eq!(decode(b"id = 1\n# gr\xf6\xdfer\n"), Err(NotText { line: 2 }));
        assert_eq!(decode(b"\xff\xfea\0\n\0b"), Err(NotText { line: 2 }));
    }

    #[test]
    fn only_similar_words_are_suggested() {
        let names = ["serve", "status", "restore", "election-timeout"];
        for (word, expected) in [
            ("sevre", "serve"),
            ("stats", "status"),
            ("RESTORE", "restore"),
            ("election_timeout", "election-timeout"),
            ("elektion-timout", "election-timeout"),
        ] {
            assert_eq!(closest(word, names), Some(expected));
        }
        for word in ["", "nonsense", "s", "sleep"] {
            assert_eq!(closest(word, names), None, "{word}");
        }
    }
}
