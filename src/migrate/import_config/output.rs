//! The text of the result. Text from the files of Redis remains text in it: it cannot end a comment or a TOML
//! value, and a shell does not interpret it.

use std::path::Path;

use quorate_base::escape::printable;
use quorate_console::shell_word;

use super::source::Directive;

/// The parts of the result.
#[derive(Default, Debug)]
pub(super) struct Output {
    /// The files that were read.
    files: Vec<String>,
    /// Lines of the new file, each with an optional comment at its end.
    settings: String,
    /// Commands for the new cluster.
    commands: Vec<String>,
    /// Comment lines about settings without a counterpart.
    notes: String,
    /// Why the result is incomplete.
    problems: Vec<String>,
}

impl Output {
    pub(super) fn add_file(&mut self, path: &Path) {
        self.files.push(printable(&path.to_string_lossy()).into_owned());
    }

    /// Appends a setting to the new file. `comment` follows on the same line, unless it is empty.
    pub(super) fn set(&mut self, name: &str, value: impl Into<serde_json::Value>, comment: &str) {
        let comment = if comment.is_empty() { String::new() } else { format!("  # {}", printable(comment)) };
        // JSON texts, numbers and lists are valid TOML, except for the character DEL.
        let value = value.into().to_string().replace('\x7f', "\\u007f");
        self.settings += &format!("{name} = {value}{comment}\n");
    }

    /// Appends a command for the new cluster. No word may end with a line end.
    pub(super) fn command<W: AsRef<[u8]>>(&mut self, words: &[W]) {
        let words: Vec<String> = words.iter().map(|word| shell_word(word.as_ref())).collect();
        self.commands.push(format!("quorate cli {}", words.join(" ")));
    }

    /// Appends a note about settings without a counterpart, as comment lines of at most 100 columns.
    pub(super) fn note(&mut self, note: &str) {
        self.notes += "# *";
        let mut columns = 3;
        for word in printable(note).split(' ') {
            if columns + 1 + word.chars().count() > 100 {
                self.notes += "\n#  ";
                columns = 4;
            }
            self.notes += &format!(" {word}");
            columns += 1 + word.chars().count();
        }
        self.notes += "\n";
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
        text += &self.settings;
        if !self.commands.is_empty() {
            text += "\n# The cluster stores these settings. When it runs, execute once:\n#\n";
            self.commands.iter().for_each(|command| text += &format!("#   {command}\n"));
        }
        if !self.notes.is_empty() {
            text += "\n# Settings of Redis without a counterpart:\n#\n";
            text += &self.notes;
        }
        text
    }
}
