//! Runs the tools of quorate, independently of the variables and files of this machine's user.

use std::path::Path;
use std::process::{Command, Stdio};

use quorate_test_support::nodes::program;

/// How a command has ended.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) code: Option<i32>,
    /// Its stdout, followed by its stderr.
    pub(crate) text: String,
}

impl Ended {
    /// Checks the exit code, and a part of the output.
    #[track_caller]
    pub(crate) fn expect(&self, code: i32, part: &str) {
        assert!(self.code == Some(code) && self.text.contains(part), "{:?}\n{}", self.code, self.text);
    }
}

pub(crate) fn finish(command: &mut Command) -> Ended {
    let output = command.stdin(Stdio::null()).output().expect("the program can be started");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    Ended { code: output.status.code(), text }
}

/// `quorate` with the words of this line, in this folder.
pub(crate) fn command(folder: &Path, line: &str) -> Command {
    let mut command = Command::new(program());
    command.env_clear().env("QUORATE_CLIENT_CONFIG", "").current_dir(folder).args(line.split_whitespace());
    command
}

/// Runs `quorate` with these variables.
pub(crate) fn run(folder: &Path, variables: &[(&str, &str)], line: &str) -> Ended {
    finish(command(folder, line).envs(variables.iter().copied()))
}
