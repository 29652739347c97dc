//! The contents of the files of Redis: their lines, split into words as Redis does.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fmt::Display;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use quorate_base::escape::printable;
use quorate_base::text;
use quorate_console::Failure;
use quorate_wire::resp::words_of;

/// A line of a file.
#[derive(Debug)]
pub(super) struct Line {
    /// The file and the number of the line, for messages.
    pub(super) place: String,
    pub(super) bytes: Vec<u8>,
}

/// The syntax of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Syntax {
    /// `redis.conf`: white space separates words, which can have quotes and escapes.
    Configuration,
    /// `users.acl`: only spaces separate words. Quotes and backslashes are ordinary characters.
    Users,
}

/// A line with a setting or a user.
#[derive(Clone, Debug)]
pub(super) struct Directive {
    /// The file and the number of the line, for messages.
    pub(super) place: String,
    /// The first word, in lower case.
    pub(super) name: String,
    pub(super) arguments: Vec<Vec<u8>>,
}

/// The directives of all files.
#[derive(Default, Debug)]
pub(super) struct Source {
    /// The last directive with each name, except for those in the following lists.
    pub(super) settings: BTreeMap<String, Directive>,
    pub(super) users: Vec<Directive>,
    pub(super) renamed_commands: Vec<Directive>,
    pub(super) output_buffer_limits: Vec<Directive>,
    /// The working directory after the settings `dir` so far. It is empty or relative if it depends on where
    /// the server was started.
    pub(super) directory: PathBuf,
    /// The lines of the configuration that have a directive. Those of included files replace `include`.
    pub(super) text: Vec<u8>,
    /// The `aclfile` that a server has read at its start.
    pub(super) aclfile: Option<PathBuf>,
}

fn invalid(place: &str, reason: impl Display) -> Failure {
    Failure::damaged(printable(&format!("{place}: {reason}")))
}

/// Splits the contents of a file into lines. The last one is empty if the file ends with a line end.
pub(super) fn lines(path: &Path, bytes: &[u8]) -> Result<Vec<Line>, Failure> {
    // Redis accepts any encoding, for example in comments.
    let decoded = text::decode(bytes);
    let bytes = decoded.as_ref().map_or(text::without_byte_order_mark(bytes), |text| text.as_bytes());
    let line = |(number, line): (usize, &[u8])| {
        let place = format!("{}, line {number}", path.display());
        if line.contains(&0) {
            return Err(invalid(&place, "this is not text"));
        }
        if line.len() == bytes.len() && line.trim_ascii().contains(&b'\r') {
            return Err(invalid(&place, "the lines end with CR only; Redis needs LF or CR LF"));
        }
        Ok(Line { place, bytes: line.to_vec() })
    };
    (1..).zip(bytes.split(|byte| *byte == b'\n')).map(line).collect()
}

/// Removes the white space that Redis removes at both ends of a line, and of a rule in a file with users.
fn trim(mut bytes: &[u8]) -> &[u8] {
    while let [b' ' | b'\t' | b'\r', rest @ ..] | [rest @ .., b' ' | b'\t' | b'\r'] = bytes {
        bytes = rest;
    }
    bytes
}

impl Line {
    /// `None` for an empty line or a comment.
    pub(super) fn parse(&self, syntax: Syntax) -> Result<Option<Directive>, Failure> {
        let (place, line) = (self.place.clone(), trim(&self.bytes));
        if line.starts_with(b"#") {
            return Ok(None);
        }
        let words = match syntax {
            Syntax::Configuration => words_of(line)
                .ok_or_else(|| invalid(&place, "a quote is not closed, or no space follows it"))?,
            Syntax::Users => {
                let words = line.split(|byte| *byte == b' ').map(trim);
                words.filter(|word| !word.is_empty()).map(<[u8]>::to_vec).collect()
            }
        };
        let Some((name, arguments)) = words.split_first() else { return Ok(None) };
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        if syntax == Syntax::Users && name != "user" {
            return Err(invalid(&place, "each line of a file with users must begin with 'user' and a space"));
        }
        Ok(Some(Directive { place, name, arguments: arguments.to_vec() }))
    }
}

fn is_in_names(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "-_.".contains(letter)
}

impl Directive {
    /// The error for a line that Redis rejects.
    pub(super) fn invalid(&self, reason: impl Display) -> Failure {
        invalid(&self.place, reason)
    }

    /// Whether the name has the form of the name of a setting.
    pub(super) fn has_plain_name(&self) -> bool {
        self.name.chars().all(is_in_names)
    }

    /// The name for messages. It ends after the first unusual character, because a password may follow.
    pub(super) fn shown_name(&self) -> String {
        match self.name.char_indices().find(|(_, letter)| !is_in_names(*letter)) {
            Some((at, letter)) => format!("{}{}...", &self.name[..at], letter.escape_default()),
            None => self.name.clone(),
        }
    }

    /// The only argument.
    pub(super) fn value(&self) -> Result<&[u8], Failure> {
        match &self.arguments[..] {
            [value] => Ok(value),
            _ => {
                Err(self.invalid(format_args!("{} needs one value; a comment needs its own line", self.name)))
            }
        }
    }

    /// The only argument, as a path.
    pub(super) fn path(&self) -> Result<&Path, Failure> {
        self.value().map(|value| Path::new(OsStr::from_bytes(value)))
    }

    /// The arguments of a setting with several values, in lower case. A single argument can contain them all.
    pub(super) fn values(&self) -> Result<Vec<String>, Failure> {
        let words = match &self.arguments[..] {
            [all] => words_of(all).ok_or_else(|| self.invalid("a quote is not closed"))?,
            words => words.to_vec(),
        };
        Ok(words.iter().map(|word| String::from_utf8_lossy(word).to_ascii_lowercase()).collect())
    }
}

impl Source {
    pub(super) fn is_empty(&self) -> bool {
        let lists = [&self.users, &self.renamed_commands, &self.output_buffer_limits];
        self.settings.is_empty() && lists.iter().all(|list| list.is_empty())
    }

    /// Adds the next directive.
    pub(super) fn add(&mut self, directive: Directive) -> Result<(), Failure> {
        match &*directive.name {
            "user" => {
                let name = directive.arguments.first();
                if name.is_none() {
                    return Err(directive.invalid("the name of the user is missing"));
                }
                if let Some(earlier) = self.users.iter().find(|user| user.arguments.first() == name) {
                    return Err(directive.invalid(format_args!("the same user is in {}", earlier.place)));
                }
                self.users.push(directive);
            }
            "rename-command" => self.renamed_commands.push(directive),
            "client-output-buffer-limit" => self.output_buffer_limits.push(directive),
            // These lines add up, until one is empty.
            "save" if directive.arguments.iter().any(|word| !word.is_empty()) => {
                let earlier = self.settings.remove("save").map(|it| it.arguments);
                let mut arguments = earlier.unwrap_or_default();
                arguments.extend(directive.arguments);
                self.settings.insert("save".to_owned(), Directive { arguments, ..directive });
            }
            name => {
                if name == "dir" {
                    self.directory.push(directive.path()?);
                }
                self.settings.insert(name.to_owned(), directive);
            }
        }
        Ok(())
    }

    /// Removes a setting, and parses its value. `expected` describes the valid values.
    pub(super) fn take<T>(
        &mut self,
        name: &str,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, Failure> {
        let Some(directive) = self.settings.remove(name) else { return Ok(None) };
        let value = String::from_utf8_lossy(directive.value()?);
        let invalid = || directive.invalid(format_args!("{name} is {value:?}, but must be {expected}"));
        parse(&value).ok_or_else(invalid).map(Some)
    }

    /// Removes a setting whose value is one of these words, in any case.
    pub(super) fn take_choice(
        &mut self,
        name: &str,
        words: &[&'static str],
    ) -> Result<Option<&'static str>, Failure> {
        let find = |value: &str| words.iter().copied().find(|word| word.eq_ignore_ascii_case(value));
        self.take(name, &format!("one of {}", words.join(", ")), find)
    }

    /// Removes a setting. Returns `None` if its value is empty, which means that it is not used.
    pub(super) fn take_used(&mut self, name: &str) -> Result<Option<Directive>, Failure> {
        let Some(directive) = self.settings.remove(name) else { return Ok(None) };
        Ok((!directive.value()?.is_empty()).then_some(directive))
    }
}
