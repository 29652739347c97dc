//! Defines and parses command lines with clap, with the same conventions for all commands.
//!
//! The word after an option is its value even if it begins with a dash. If an option is repeated, the last
//! value counts. An error is one line.

use std::error::Error as _;
use std::ffi::OsString;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, Command, ValueHint};
use quorate_base::text::closest;

use crate::input::did_you_mean;

/// The maximum width of a help text.
const HELP_COLUMNS_MAX: usize = 100;

/// A command. Its description belongs in `before_help`, and its exit codes in `after_help`.
pub fn command(name: &'static str, summary: &'static str) -> Command {
    let help = Arg::new("help").short('h').long("help").action(ArgAction::Help).help("show this text");
    Command::new(name)
        .about(summary)
        .args_override_self(true)
        .disable_help_flag(true)
        .disable_help_subcommand(true)
        .arg(help.display_order(usize::MAX))
}

/// The option `--name` with a value.
pub fn option(name: &'static str, placeholder: &'static str, help: impl Into<String>) -> Arg {
    operand(name, placeholder, help).long(name).allow_hyphen_values(true)
}

/// An argument that is identified by its position.
pub fn operand(name: &'static str, placeholder: &'static str, help: impl Into<String>) -> Arg {
    let completion = match placeholder {
        "FILE" | "PATH" => ValueHint::FilePath,
        "DIR" => ValueHint::DirPath,
        _ => ValueHint::Other,
    };
    Arg::new(name).value_name(placeholder).value_hint(completion).help(help.into())
}

/// The option `--name` without a value.
pub fn switch(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
}

/// The option `--name N` with a whole number in this range.
pub fn number<T>(name: &'static str, range: RangeInclusive<T>, help: &'static str) -> Arg
where
    T: FromStr + PartialOrd + Display + Clone + Send + Sync + 'static,
{
    option(name, "N", help).value_parser(move |text: &str| parse_number(&format!("--{name}"), text, &range))
}

/// Parses the value of the argument `name` as a whole number in this range.
pub fn parse_number<T>(name: &str, text: &str, range: &RangeInclusive<T>) -> Result<T, String>
where
    T: FromStr + PartialOrd + Display,
{
    let (low, high) = (range.start(), range.end());
    let found = text.parse().ok().filter(|number| range.contains(number));
    found.ok_or_else(|| format!("{name} is {text:?}, must be a whole number from {low} to {high}"))
}

/// The value of an argument, if it is set.
pub fn value<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, name: &str) -> Option<T> {
    matches.get_one(name).cloned()
}

/// The value of an argument that is required or has a default.
pub fn required<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, name: &str) -> T {
    value(matches, name).expect("the argument is required or has a default")
}

/// All values of an argument that can be repeated.
pub fn values<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, name: &str) -> Vec<T> {
    matches.get_many(name).into_iter().flatten().cloned().collect()
}

/// Whether there is a `--help` or `-h`, even among invalid arguments. `quorate demo` passes the arguments
/// after `--` to its nodes.
pub fn asks_for_help(arguments: &[String]) -> bool {
    arguments.iter().take_while(|word| *word != "--").any(|word| word == "--help" || word == "-h")
}

/// The help text of a command. `path` is how a user starts the command, such as `quorate member add`.
pub fn help(command: Command, path: &str) -> String {
    let template = "{about}\n\n{usage-heading} {usage}\n\n{before-help}{all-args}{after-help}";
    let command = command.bin_name(path).max_term_width(HELP_COLUMNS_MAX);
    let text = command.help_template(format!("{path}: {template}")).render_help().to_string();
    text.lines().flat_map(|line| [line.trim_end(), "\n"]).collect()
}

/// Parses the arguments after the name of the command.
pub fn parse(
    command: Command,
    arguments: impl IntoIterator<Item = impl Into<OsString> + Clone>,
) -> Result<ArgMatches, String> {
    let mut command = command.no_binary_name(true);
    command.try_get_matches_from_mut(arguments).map_err(|error| explain(&command, &error))
}

/// Describes an error in one line. Unlike clap, this does not repeat a value that a parser has rejected,
/// because an address can contain a password. So the message of a parser must be complete.
fn explain(command: &Command, error: &clap::Error) -> String {
    let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let argument = context(ContextKind::InvalidArg);
    match (error.kind(), error.source()) {
        (ErrorKind::ValueValidation, Some(reason)) => reason.to_string(),
        (ErrorKind::UnknownArgument, _) if argument.starts_with('-') => {
            let commands = command.get_subcommands().chain([command]);
            let options = commands.flat_map(Command::get_arguments).filter_map(Arg::get_long);
            let found = closest(argument.trim_start_matches('-'), options).map(|found| format!("--{found}"));
            let hint = did_you_mean(found.filter(|found| *found != argument));
            format!("there is no option {}{hint}", argument.escape_debug())
        }
        (ErrorKind::UnknownArgument, _) => format!("unexpected argument {argument:?}"),
        (ErrorKind::MissingRequiredArgument, _) => format!("{} is missing", argument.replace(['<', '>'], "")),
        (ErrorKind::InvalidValue, _) if context(ContextKind::InvalidValue).is_empty() => {
            format!("missing argument for {}", argument.replace(['<', '>'], ""))
        }
        (ErrorKind::DisplayHelp, _) => "-h cannot be combined with other letters".to_owned(),
        _ => {
            let text = error.to_string();
            let lines = text.trim_start_matches("error: ").lines().take_while(|line| !line.is_empty());
            lines.map(str::trim).collect::<Vec<_>>().join(" ")
        }
    }
}
