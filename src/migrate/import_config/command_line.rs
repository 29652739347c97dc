//! The arguments of `redis-server`, as lines of a configuration: `--port 6380` stands for `port 6380`.

use std::ffi::OsString;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use quorate_console::Failure;
use quorate_wire::resp::{quote, words_of};

use super::source::{Line, lines};

/// The longest configuration on stdin, in bytes.
const STDIN_BYTES_MAX: u64 = 16 << 20;

/// The lines in the order in which Redis reads them: the file, stdin, and the options. `stdin` is only read
/// if the first or the last argument is `-`.
pub(super) fn lines_of(arguments: &[OsString], stdin: impl Read) -> Result<Vec<Line>, Failure> {
    let mut words: Vec<(usize, &[u8])> = (1..).zip(arguments.iter().map(|word| word.as_bytes())).collect();
    words.retain(|(number, word)| *word != b"-" || ![1, arguments.len()].contains(number));
    let reads_stdin = words.len() < arguments.len();
    let mut all = Vec::new();
    if let Some(&(1, path)) = words.first().filter(|(_, word)| !word.starts_with(b"-")) {
        let mut bytes = b"include ".to_vec();
        quote(path, &mut bytes);
        all.push(Line { place: "argument 1".to_owned(), bytes });
        words.remove(0);
    }
    if reads_stdin {
        all.extend(lines(Path::new("stdin"), &read(stdin)?)?);
    }
    for (number, option) in options(&words) {
        if has_taken_option(&option) {
            let text = "one of its values looks like an option; is a value missing, or a dash?";
            return Err(Failure::damaged(format!("argument {number}: {text}")));
        }
        let line = |bytes: &[u8]| Line { place: format!("argument {number}"), bytes: bytes.to_vec() };
        all.extend(option.split(|byte| *byte == b'\n').map(line));
    }
    Ok(all)
}

/// Whether an option has taken the next one as its values, as in `--hz --requirepass secret`, where a
/// variable was empty. Most directives are ignored, so the node would otherwise start without the password.
fn has_taken_option(option: &[u8]) -> bool {
    let words = words_of(option).unwrap_or_default();
    let [name, values @ ..] = &words[..] else { return false };
    // Rules of users and optional addresses begin with one dash.
    let has_dashes = [&b"user"[..], b"bind"].iter().any(|it| name.eq_ignore_ascii_case(it));
    let is_option = |value: &Vec<u8>| match value[..] {
        [b'-', b'-', ..] => true,
        [b'-', letter, ..] => !has_dashes && letter.is_ascii_alphabetic(),
        _ => false,
    };
    values.len() > 1 && values.iter().any(is_option)
}

fn read(stdin: impl Read) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    match stdin.take(STDIN_BYTES_MAX + 1).read_to_end(&mut bytes) {
        Ok(length) if length as u64 <= STDIN_BYTES_MAX => Ok(bytes),
        Ok(_) => Err(Failure::io(format!("stdin has more than {STDIN_BYTES_MAX} bytes"))),
        Err(error) => Err(Failure::io(format!("cannot read stdin: {error}"))),
    }
}

/// The text of each option with its values, and the number of its first argument.
fn options(words: &[(usize, &[u8])]) -> Vec<(usize, Vec<u8>)> {
    let (mut options, mut needs_value) = (Vec::new(), false);
    for &(number, word) in words {
        match word.strip_prefix(b"--").filter(|_| !needs_value) {
            // The first value can begin with dashes, unless it is in the same argument as the name.
            Some(text) => {
                let may_be_alone = [&b"save"[..], b"sentinel"].iter().any(|it| text.eq_ignore_ascii_case(it));
                needs_value = !may_be_alone && words_of(text).is_some_and(|words| words.len() == 1);
                options.push((number, text.to_vec()));
            }
            None => {
                let (number, mut text) = options.pop().unwrap_or((number, Vec::new()));
                text.push(b' ');
                quote(word, &mut text);
                options.push((number, text));
                needs_value = false;
            }
        }
    }
    options
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(arguments: &[&str]) -> String {
        let arguments: Vec<OsString> = arguments.iter().map(OsString::from).collect();
        let lines = lines_of(&arguments, &b"from stdin"[..]).unwrap();
        lines.iter().map(|line| String::from_utf8_lossy(&line.bytes)).collect::<Vec<_>>().join("|")
    }

    #[test]
    fn an_option_without_its_value_does_not_hide_the_next_one() {
        for line in ["--hz --requirepass secret --hz 5", "--save 60 1 -requirepass secret", "--bind --port 1"]
        {
            let arguments: Vec<OsString> = line.split(' ').map(OsString::from).collect();
            let message = lines_of(&arguments, &b""[..]).unwrap_err().message;
            assert!(
                message.starts_with("argument 1: one of its values") && !message.contains("secret"),
                "{line}"
            );
        }
        assert_eq!(
            text(&["--user", "a", "-get", "--bind", "*", "-::*"]),
            r#"user "a" "-get"|bind "*" "-::*""#
        );
    }

    #[test]
    fn arguments_are_split_as_in_redis() {
        assert_eq!(text(&[]), "");
        assert_eq!(text(&["a b.conf", "--port", "1", "-"]), r#"include "a b.conf"|from stdin|port "1""#);
        assert_eq!(text(&["-", "--save", "--save", "60", "1"]), r#"from stdin|save|save "60" "1""#);
        assert_eq!(text(&["--requirepass", "--a\n\"", "--x", "-", ""]), r#"requirepass "--a\n\""|x "-" """#);
        assert_eq!(text(&["--port 1", "--requirepass 'a b'"]), "port 1|requirepass 'a b'");
    }
}
