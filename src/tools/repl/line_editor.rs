//! Reads the lines of the prompt of `quorate cli`: with editing, completion of commands, and a history, which
//! is stored in `~/.quorate_history`. Lines that can contain a password are not part of the history.

use std::borrow::Cow;
use std::path::PathBuf;

use quorate_console::{Failure, stdout_has_colors};
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::{Hint, Hinter};
use rustyline::history::DefaultHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Editor, Helper};

use super::syntax;

const HISTORY_FILE: &str = ".quorate_history";

/// Words after which a command contains a password, as in `HELLO 3 AUTH user password`, `ACL SETUSER` and
/// `CONFIG SET requirepass` of Redis.
const BEFORE_PASSWORDS: [&str; 5] = ["auth", "auth2", "setuser", "requirepass", "masterauth"];

pub(super) struct LineEditor {
    editor: Editor<CommandNames, DefaultHistory>,
    /// The file of the history. `None` if the user has no home directory.
    path: Option<PathBuf>,
}

impl LineEditor {
    pub(super) fn new() -> Result<LineEditor, Failure> {
        // Without bracketed paste, each line of a pasted text is a command.
        let config = Config::builder().completion_type(CompletionType::List).bracketed_paste(false).build();
        let mut editor = Editor::with_config(config).map_err(|error| failure(&error))?;
        editor.set_helper(Some(CommandNames));
        let path = std::env::home_dir().map(|home| home.join(HISTORY_FILE));
        if let Some(path) = &path {
            // There is no file before the first command. Without the history, the prompt works as well.
            let _ = editor.load_history(path);
        }
        Ok(LineEditor { editor, path })
    }

    /// Reads a line. `None` after Ctrl-C or Ctrl-D.
    pub(super) fn read(&mut self, prompt: &str) -> Result<Option<String>, Failure> {
        let line = match self.editor.readline(prompt) {
            Ok(line) => line,
            Err(ReadlineError::Eof | ReadlineError::Interrupted) => return Ok(None),
            Err(error) => return Err(failure(&error)),
        };
        if !has_password(&line)
            && self.editor.add_history_entry(&line).map_err(|error| failure(&error))?
            && let Some(path) = &self.path
        {
            // The home directory can be read-only.
            let _ = self.editor.append_history(path);
        }
        Ok(Some(line))
    }
}

fn failure(error: &ReadlineError) -> Failure {
    Failure::io(format!("cannot read from the terminal: {error}"))
}

/// Whether the line can contain a password. This does not depend on the position of the words, because some
/// commands contain others, and because the line can be invalid.
fn has_password(line: &str) -> bool {
    line.to_lowercase()
        .split(|letter: char| letter.is_whitespace() || letter == '"' || letter == '\'')
        .any(|word| BEFORE_PASSWORDS.contains(&word))
}

/// Completes the names of commands and subcommands, and shows their syntax.
struct CommandNames;

impl Completer for CommandNames {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        position: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let typed = line[..position].trim_start();
        Ok((position - typed.len(), completions(typed)))
    }
}

/// The arguments that can follow. Unlike a `String`, this hint is not inserted by the right arrow key.
struct SyntaxHint(String);

impl Hint for SyntaxHint {
    fn display(&self) -> &str {
        &self.0
    }

    fn completion(&self) -> Option<&str> {
        None
    }
}

impl Hinter for CommandNames {
    type Hint = SyntaxHint;

    fn hint(&self, line: &str, _: usize, _: &Context<'_>) -> Option<SyntaxHint> {
        // Without colors, a hint would look like typed text.
        syntax::hint(line).filter(|_| stdout_has_colors()).map(SyntaxHint)
    }
}

impl Highlighter for CommandNames {
    fn highlight_hint<'h>(&self, hint: &'h str) -> Cow<'h, str> {
        format!("\x1b[90m{hint}\x1b[0m").into()
    }
}

impl Validator for CommandNames {}
impl Helper for CommandNames {}

/// The commands that start with this text. Subcommands only if the text contains the name of their command.
fn completions(typed: &str) -> Vec<String> {
    let lower_case = typed.to_lowercase();
    let names = syntax::commands().map(|command| command.name.replace('|', " "));
    let found = names.filter(|name| name.strip_prefix(&*lower_case).is_some_and(|rest| !rest.contains(' ')));
    let is_upper_case = typed != lower_case;
    let mut found: Vec<String> =
        found.map(|name| if is_upper_case { name.to_uppercase() } else { name }).collect();
    found.sort_unstable();
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_with_passwords_are_not_stored() {
        for line in [
            "auth secret",
            " AUTH alice secret",
            "hello 3 auth alice secret",
            "acl setuser alice on >secret",
            "once 7f3a ACL SetUser alice >secret",
            "config set requirepass secret",
            "\"auth\" secret",
            "auth \"secret",
            "migrate 127.0.0.1 7000 a 0 5000 AUTH2 alice secret",
        ] {
            assert!(has_password(line), "{line}");
        }
        for line in ["set author tolkien", "acl whoami", "get a"] {
            assert!(!has_password(line), "{line}");
        }
    }

    #[test]
    fn commands_and_their_subcommands_are_completed() {
        assert_eq!(completions("confi"), ["config"]);
        assert_eq!(completions("CONFIG RE"), ["CONFIG RESETSTAT", "CONFIG REWRITE"]);
        assert!(completions("h").contains(&"hset".to_owned()));
        assert_eq!(completions("_"), Vec::<String>::new());
        assert_eq!(completions("get a"), Vec::<String>::new());
    }
}
