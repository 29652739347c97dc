//! `quorate generate`: prints the files that a package contains besides the program. All of them are derived
//! from the definition of the command line, and so from the table of settings.

use std::io::{self, Write};
use std::process::ExitCode;

use clap::{ArgMatches, Command};
use clap_complete::Shell;
use clap_mangen::Man;
use quorate_console::arguments::{self, operand, required};
use quorate_console::{Failure, show_bytes};
use quorate_server::settings;

const DESCRIPTION: &str = "\
Packages contain these files:
  quorate generate bash    completions for bash; load them with: source <(quorate generate bash)
  quorate generate zsh     completions for zsh; save them as _quorate in a directory of $fpath
  quorate generate fish    completions for fish; save them in ~/.config/fish/completions
  quorate generate man     the manual page; read it with: quorate generate man | man -l -
  quorate generate config  a configuration file for 'quorate serve' that describes all settings";

pub(super) fn command() -> Command {
    let kinds = ["bash", "zsh", "fish", "man", "config"];
    arguments::command("generate", "print shell completions, a manual page or a configuration file")
        .before_help(DESCRIPTION)
        .arg(operand("kind", "WHAT", "the file to print").value_parser(kinds).required(true))
}

/// `program` is the definition of the whole command line.
pub(super) fn run(matches: &ArgMatches, program: Command) -> Result<ExitCode, Failure> {
    let text = match required::<String>(matches, "kind").as_str() {
        "config" => settings::example_file().into_bytes(),
        "man" => manual_page(&program).expect("writing to memory succeeds"),
        shell => completions(shell.parse().expect("the other kinds are shells"), program),
    };
    show_bytes(&text).map(|_| ExitCode::SUCCESS)
}

fn completions(shell: Shell, mut program: Command) -> Vec<u8> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut program, "quorate", &mut script);
    script
}

/// One page, `quorate(1)`, with a section for each command.
fn manual_page(program: &Command) -> io::Result<Vec<u8>> {
    let mut page = Vec::new();
    // clap_mangen omits an empty date, so the version would take its place.
    writeln!(page, ".TH QUORATE 1 \"\" \"quorate {}\" \"User Commands\"", env!("CARGO_PKG_VERSION"))?;
    // Without hyphenation and justified lines, commands in the text can be copied.
    page.write_all(b".nh\n.ad l\n")?;
    Man::new(program.clone()).render_name_section(&mut page)?;
    page.write_all(b".SH SYNOPSIS\n\\fBquorate\\fR \\fIcommand\\fR [\\fIarguments\\fR]\n.SH DESCRIPTION\n")?;
    write_text(&mut page, program.get_after_help())?;
    for command in program.get_subcommands() {
        write_section(&mut page, command, "quorate")?;
    }
    Ok(without_redundant_breaks(&String::from_utf8_lossy(&page)).into_bytes())
}

/// Removes the line and paragraph breaks that have no effect, and of which `mandoc -T lint` warns.
fn without_redundant_breaks(page: &str) -> String {
    let page =
        page.replace(".PP\n.br\n", ".PP\n").replace(".PP\n.TP\n", ".TP\n").replace(".br\n\n.br\n", ".br\n");
    let mut follows_heading = false;
    let is_needed = |line: &&str| {
        !(std::mem::replace(&mut follows_heading, line.starts_with(".SH ")) && *line == ".PP\n")
    };
    page.split_inclusive('\n').filter(is_needed).collect()
}

/// Writes the section of a command, and those of its subcommands.
fn write_section(page: &mut Vec<u8>, command: &Command, parent: &str) -> io::Result<()> {
    let path = format!("{parent} {}", command.get_name());
    writeln!(page, ".SH {}", path.to_uppercase())?;
    write_text(page, command.get_about())?;
    write_text(page, Some(command.clone().bin_name(&path).render_usage()))?;
    write_text(page, command.get_before_help())?;
    let mut options = Vec::new();
    Man::new(command.clone()).render_options_section(&mut options)?;
    // The headings of the options become subsections.
    page.write_all(String::from_utf8_lossy(&options).replace("\n.SH ", "\n.SS ").as_bytes())?;
    write_text(page, command.get_after_help())?;
    command.get_subcommands().try_for_each(|inner| write_section(page, inner, &path))
}

/// Writes paragraphs. clap_mangen would join the lines of examples, and of lists with `  TERM  description`.
fn write_text(page: &mut Vec<u8>, text: Option<impl ToString>) -> io::Result<()> {
    let text = text.map(|text| text.to_string()).unwrap_or_default();
    // A plain dash would become a hyphen. Below, `\&` keeps roff from reading a line as a request.
    let text = text.replace('\\', "\\e").replace('-', "\\-");
    for paragraph in text.split_terminator("\n\n") {
        page.write_all(b".PP\n")?;
        let mut is_in_list = false;
        for line in paragraph.lines() {
            match line.strip_prefix("  ").and_then(|line| line.split_once("  ")) {
                Some(("", rest)) if is_in_list => writeln!(page, "\\&{}", rest.trim_start())?,
                Some((term, description)) if !term.is_empty() => {
                    is_in_list = true;
                    writeln!(page, ".TP\n\\fB{term}\\fR\n\\&{}", description.trim_start())?;
                }
                _ => writeln!(page, ".br\n\\&{line}")?,
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::process::{Command as Process, Stdio};

    use super::*;
    use crate::program;

    #[test]
    fn completions_and_manual_page_contain_all_commands_and_flags() {
        let scripts = [Shell::Bash, Shell::Zsh, Shell::Fish].map(|shell| completions(shell, program()));
        for text in scripts.into_iter().chain([manual_page(&program()).unwrap()]) {
            let text = String::from_utf8(text).unwrap().replace("\\-", "-");
            assert!(text.contains("learner"), "an option of a subcommand of a subcommand");
            for command in program().get_subcommands() {
                for name in command.get_arguments().filter_map(clap::Arg::get_long) {
                    assert!(text.contains(name), "{} --{name}", command.get_name());
                }
            }
        }
    }

    #[test]
    fn bash_completes_commands_flags_and_their_arguments() {
        let script = String::from_utf8(completions(Shell::Bash, program())).unwrap();
        let complete = |line: &str| {
            let test = format!(
                "{script}\nCOMP_WORDS=({line}); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1)); \
                 _quorate quorate \"${{COMP_WORDS[-1]}}\" \"${{COMP_WORDS[-2]}}\"; echo \"${{COMPREPLY[@]}}\""
            );
            // The script is longer than an argument may be.
            let mut bash = Process::new("bash");
            bash.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
            let mut bash = bash.spawn().expect("bash is installed");
            std::io::Write::write_all(&mut bash.stdin.take().unwrap(), test.as_bytes()).unwrap();
            let output = bash.wait_with_output().unwrap();
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            String::from_utf8(output.stdout).unwrap().trim().to_owned()
        };
        assert_eq!(complete("quorate ser"), "serve");
        assert_eq!(complete("quorate serve --el"), "--election-timeout");
        assert_eq!(complete("quorate import --from a --from-p"), "--from-password-file");
        assert_eq!(complete("quorate import-config --h"), "--help");
        assert_eq!(complete("quorate member rep"), "replace");
        assert_eq!(complete("quorate help rec"), "recover");
        assert_eq!(complete("quorate generate b"), "bash");
    }
}
