//! `quorate generate`: prints the files that a package contains besides the program. All of them are derived
//! from the help texts, and so from the table of settings.

mod completions;
mod help_text;
mod manual_page;

use std::process::ExitCode;

use help_text::{Block, Flag};
use quorate_console::{Failure, show};
use quorate_server::settings;

use super::{HELP as MAIN_HELP, help};

pub(crate) const HELP: &str = "\
quorate generate: print shell completions, a manual page or a configuration file

Usage: quorate generate bash|zsh|fish|man|config

  quorate generate bash    completions for bash; load them with: source <(quorate generate bash)
  quorate generate zsh     completions for zsh; save them as _quorate in a directory of $fpath
  quorate generate fish    completions for fish; save them in ~/.config/fish/completions
  quorate generate man     the manual page; read it with: quorate generate man | man -l -
  quorate generate config  a configuration file for 'quorate serve' that describes all settings

Packages contain these files.
";

const KINDS: [&str; 5] = ["bash", "zsh", "fish", "man", "config"];

pub(super) fn run(arguments: &[String]) -> Result<ExitCode, Failure> {
    let kind = match arguments {
        [kind] => kind.as_str(),
        _ => return Err(Failure::usage_of("generate", format!("expected one of {}", KINDS.join(", ")))),
    };
    show(&match kind {
        "bash" => completions::bash(&commands()),
        "zsh" => completions::zsh(&commands()),
        "fish" => completions::fish(&commands()),
        "man" => manual_page::write(&commands()),
        "config" => settings::example_file(),
        _ => {
            let message = format!("{kind:?} is not one of {}", KINDS.join(", "));
            return Err(Failure::usage_of("generate", message));
        }
    })
}

/// A subcommand, as its help text describes it.
struct Command {
    name: String,
    summary: String,
    /// The help text after the summary.
    help: Vec<Block>,
    /// Words that can follow the name of the command, other than flags and files.
    words: Vec<String>,
}

impl Command {
    fn flags(&self) -> impl Iterator<Item = Flag> {
        self.help.iter().flat_map(Block::flags)
    }
}

/// All subcommands, in the order of the main help text.
fn commands() -> Vec<Command> {
    let mut commands: Vec<Command> = help_text::items_below(&help_text::parse(MAIN_HELP), "Commands:")
        .map(|(usage, summary)| {
            let name = usage.split(' ').next().expect("a text has a first word");
            let text = help(Some(name)).expect("the main help text names commands that exist");
            let has_own_text = text != MAIN_HELP;
            Command {
                name: name.to_owned(),
                summary: summary.to_owned(),
                help: if has_own_text { help_text::parse(&text) } else { Vec::new() },
                words: if name == "generate" { KINDS.map(str::to_owned).into() } else { Vec::new() },
            }
        })
        .collect();
    // The word after `quorate help` is the name of a command.
    let names = commands.iter().map(|command| command.name.clone()).collect();
    let help = commands.iter_mut().find(|command| command.name == "help");
    help.expect("the main help text contains the command help").words = names;
    commands
}

#[cfg(test)]
mod tests {
    use std::process::Command as Process;

    use super::*;

    fn flag_names(command: &Command) -> Vec<String> {
        command.flags().map(|flag| flag.name).collect()
    }

    #[test]
    fn the_flags_of_every_command_are_found() {
        let commands = commands();
        assert!(commands.len() >= 14);
        for command in &commands {
            let found = flag_names(command);
            for line in help(Some(&command.name)).unwrap().lines().filter(|line| line.starts_with("  --")) {
                let flag = line.trim().split([' ', ',']).next().unwrap();
                assert!(found.iter().any(|name| name == flag), "{}: {flag}", command.name);
            }
        }
    }

    #[test]
    fn completions_and_manual_page_contain_all_commands_and_flags() {
        let commands = commands();
        let texts = [
            completions::bash(&commands),
            completions::zsh(&commands),
            completions::fish(&commands),
            manual_page::write(&commands).replace("\\-", "-"),
        ];
        for command in &commands {
            for text in &texts {
                assert!(text.contains(&command.name), "{}", command.name);
                for flag in command.flags() {
                    assert!(text.contains(flag.name.trim_start_matches('-')), "{}", flag.name);
                }
            }
        }
    }

    #[test]
    fn bash_completes_commands_flags_and_their_arguments() {
        let script = completions::bash(&commands());
        let complete = |line: &str| {
            let test = format!(
                "{script}\nCOMP_WORDS=({line}); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1)); _quorate; \
                 echo \"${{COMPREPLY[@]}}\""
            );
            let output = Process::new("bash").args(["-uc", &test]).output().expect("bash is installed");
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            String::from_utf8(output.stdout).unwrap().trim().to_owned()
        };
        assert_eq!(complete("quorate ser"), "serve");
        assert_eq!(complete("quorate serve --el"), "--election-timeout");
        assert_eq!(complete("quorate import --from --from-p"), "--from-password-file");
        assert_eq!(complete("quorate help rec"), "recover");
        assert_eq!(complete("quorate generate b"), "bash");
        assert_eq!(complete("quorate serve --data /"), "", "files are completed by bash itself");
    }
}
