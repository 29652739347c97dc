//! Runs the tools of quorate, independently of the variables and files of this machine's user.

use std::path::Path;
use std::process::{Child, Command, Stdio};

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

/// Whether a program is installed. Otherwise prints that the test is skipped.
pub(crate) fn is_installed(program: &str) -> bool {
    let is_installed = Command::new(program).arg("--help").output().is_ok();
    if !is_installed {
        eprintln!("skipped: {program} is not installed");
    }
    is_installed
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

/// A process that ends when it is dropped.
pub(crate) struct Process(pub(crate) Child);

impl Process {
    pub(crate) fn start(command: &mut Command) -> Process {
        Process(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).expect("a child of this test");
    }
}
