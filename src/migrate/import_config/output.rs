//! The text of the result. Text from the files of Redis remains text in it: it cannot end a comment or a TOML
//! value, and a shell does not interpret it.

use std::path::Path;

use quorate_base::escape::printable;
use quorate_console::shell_word;
use serde_json::Value;

use super::source::Directive;

/// The parts of the result.
#[derive(Default, Debug)]
pub(super) struct Output {
    /// The files that were read.
    files: Vec<String>,
    /// The name, value and comment of each setting. A comment can be empty.
    pub(super) settings: Vec<(&'static str, Value, &'static str)>,
    /// The words of the commands for the new cluster.
    pub(super) commands: Vec<Vec<Vec<u8>>>,
    /// Notes about settings without a counterpart.
    pub(super) notes: Vec<String>,
    /// Why the result is incomplete.
    problems: Vec<String>,
}

impl Output {
    pub(super) fn add_file(&mut self, path: &Path) {
        self.files.push(printable(&path.to_string_lossy()).into_owned());
    }

    /// Appends a setting to the new file. `comment` follows on the same line, unless it is empty.
    pub(super) fn set(&mut self, name: &'static str, value: impl Into<Value>, comment: &'static str) {
        self.settings.push((name, value.into(), comment));
    }

    /// Appends a command for the new cluster. No word may end with a line end.
    pub(super) fn command<W: AsRef<[u8]>>(&mut self, words: &[W]) {
        self.commands.push(words.iter().map(|word| word.as_ref().to_vec()).collect());
    }

    /// Appends a note about settings without a counterpart.
    pub(super) fn note(&mut self, note: &str) {
        self.notes.push(printable(note).into_owned());
    }

    /// Records why the result is incomplete.
    pub(super) fn problem(&mut self, directive: &Directive, text: &str) {
        self.problems.push(printable(&format!("{}: {text}", directive.place)).into_owned());
    }

    pub(super) fn problems(&self) -> &[String] {
        &self.problems
    }

    /// The text of `quorate.toml`.
    pub(super) fn text(&self) -> String {
        let mut text = String::new();
        if !self.problems.is_empty() {
            text += "# INCOMPLETE. Solve these problems before you use this file:\n#\n";
            self.problems.iter().for_each(|problem| text += &format!("# * {problem}\n"));
            text += "\n";
        }
        let files = self.files.join(", ");
        text += &format!(
            "# Converted from {files}. Check the result: quorate serve --config FILE --check-config\n"
        );
        text +=
            "#\n# docs/configuration.md describes the settings for several nodes, such as id and peers.\n\n";
        for (name, value, comment) in &self.settings {
            let comment = if comment.is_empty() { String::new() } else { format!("  # {comment}") };
            // JSON texts, numbers and lists are valid TOML, except for the character DEL.
            text += &format!("{name} = {}{comment}\n", value.to_string().replace('\x7f', "\\u007f"));
        }
        if !self.commands.is_empty() {
            text += "\n# The cluster stores these settings. When it runs, execute once:\n#\n";
            for command in &self.commands {
                let words: Vec<String> = command.iter().map(|word| shell_word(word)).collect();
                text += &format!("#   quorate cli {}\n", words.join(" "));
            }
        }
        if !self.notes.is_empty() {
            text += "\n# Settings of Redis without a counterpart:\n#\n";
            self.notes.iter().for_each(|note| text += &list_item(note));
        }
        text
    }
}

/// An item of a list, as comment lines of at most 100 columns.
fn list_item(note: &str) -> String {
    let (mut text, mut columns) = ("# *".to_owned(), 3);
    for word in note.split(' ') {
        if columns + 1 + word.chars().count() > 100 {
            text += "\n#  ";
            columns = 4;
        }
        text += &format!(" {word}");
        columns += 1 + word.chars().count();
    }
    text + "\n"
}
