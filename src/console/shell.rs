//! Commands that are printed for the user to paste into a shell.

use std::path::Path;

use quorate_base::escape::is_printable;

/// A word as a POSIX shell reads it, in printable characters. The shell drops line ends at its end.
pub fn shell_word(word: &[u8]) -> String {
    let text = std::str::from_utf8(word).ok().filter(|text| text.chars().all(is_printable));
    if let Some(Ok(quoted)) = text.map(shlex::try_quote) {
        return quoted.into_owned();
    }
    let octal: String = word.iter().map(|byte| format!("\\{byte:03o}")).collect();
    format!("\"$(printf '{octal}')\"")
}

/// A path as one word for a shell. A program cannot mistake it for an option.
pub fn shell_path(path: &Path) -> String {
    let bytes = path.as_os_str().as_encoded_bytes();
    if bytes.starts_with(b"-") { shell_word(&[b"./", bytes].concat()) } else { shell_word(bytes) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_quoted_only_if_necessary() {
        let words = [&b"+get"[..], b"Eg$lsh", b"", b"~a:*", b"a\n%\xff"].map(shell_word);
        assert_eq!(words, ["+get", "'Eg$lsh'", "''", "'~a:*'", r#""$(printf '\141\012\045\377')""#]);
    }
}
