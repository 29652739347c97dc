//! Commands that are printed for the user to paste into a shell.

use crate::util::escape::is_printable;

/// A word as a POSIX shell reads it, in printable characters. The shell drops line ends at its end.
pub(super) fn shell_word(word: &[u8]) -> String {
    let text = std::str::from_utf8(word).ok().filter(|text| text.chars().all(is_printable));
    if let Some(Ok(quoted)) = text.map(shlex::try_quote) {
        return quoted.into_owned();
    }
    let octal: String = word.iter().map(|byte| format!("\\{byte:03o}")).collect();
    format!("\"$(printf '{octal}')\"")
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_shell_reads_the_same_bytes() {
        for word in [&b"Eg$lsh"[..], b"", b"~a:*", b"#1 'b' \"c\" `d` \\ !e {f,g}", b"a\nb\x1b%s", b"\xff"] {
            let quoted = shell_word(word);
            assert!(quoted.chars().all(is_printable), "{quoted:?}");
            let output =
                Command::new("sh").args(["-c", &format!("printf '<%s>' {quoted}")]).output().unwrap();
            assert_eq!(output.stdout, [b"<", word, b">"].concat(), "{quoted}");
        }
    }
}
