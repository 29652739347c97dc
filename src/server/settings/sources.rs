//! Where settings come from: flags, environment variables, and the configuration file.
//!
//! Every source provides text, so that a value is valid in all of them or in none. A list in the
//! configuration file becomes text with commas.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;

use clap::{Arg, ArgAction, ArgMatches};
use quorate_base::text::{self, closest};
use quorate_console::arguments::{option, switch, values};
use quorate_console::password::PASSWORD_VARIABLE;
use quorate_console::{Failure, TOOL_VARIABLES, did_you_mean, path};
use toml::de::{DeTable, DeValue};

use super::{SETTINGS, Setting, Value, usage};

const VARIABLE_PREFIX: &str = "QUORATE_";

/// The settings that were set. The map contains, for the name of each setting, the text of its value and the
/// source of the text, such as `flag --id`.
#[derive(Debug, Default)]
pub(super) struct Given(pub(super) BTreeMap<&'static str, (String, String)>);

impl Given {
    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Whether a switch is set to `true`.
    pub(super) fn is_on(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(|(text, _)| text.trim().eq_ignore_ascii_case("true"))
    }

    pub(super) fn source(&self, name: &str) -> &str {
        self.0.get(name).map_or("default", |(_, source)| source)
    }

    /// The error for a setting with an invalid value. `value` is the invalid part of its text, in quotes.
    pub(super) fn error(&self, name: &str, value: &str, range: &str) -> Failure {
        usage(format!("{name} is {value}, must be {range}; set by {}", self.source(name)))
    }

    /// The error for a setting whose whole text is invalid.
    pub(super) fn error_of(&self, name: &str, range: &str) -> Failure {
        self.error(name, &format!("{:?}", self.0.get(name).map_or("", |(text, _)| text)), range)
    }
}

/// The flags of `quorate serve` and `quorate bootstrap`: one for each setting, and two more.
pub fn flags() -> impl Iterator<Item = Arg> {
    let options = [
        option("config", "FILE", "read settings from a TOML file, with the names below as keys"),
        switch("check-config", "print all settings with their sources, and exit"),
    ];
    // clap keeps all values of a flag, so that `add_flag` can reject a repeated one.
    let settings = SETTINGS.iter().map(|setting| setting.flag().action(ArgAction::Append));
    options.into_iter().chain(settings.map(|flag| flag.help_heading("Settings")))
}

/// The settings on the command line. Their values are checked later, together with those of other sources.
pub(super) fn read_flags(matches: &ArgMatches) -> Result<Given, Failure> {
    let mut given = Given::default();
    for setting in SETTINGS {
        for value in values(matches, setting.name) {
            add_flag(&mut given, setting, value)?;
        }
    }
    Ok(given)
}

/// Adds the value of a flag. Only flags of lists can be repeated.
fn add_flag(given: &mut Given, setting: &Setting, value: String) -> Result<(), Failure> {
    let name = setting.name;
    match given.0.get_mut(name) {
        None => drop(given.0.insert(name, (value, format!("flag --{name}")))),
        Some((text, _)) if setting.value.is_list() => *text = format!("{text},{value}"),
        Some((text, _)) => {
            return Err(usage(format!("--{name} is set twice, to {text:?} and {value:?}")));
        }
    }
    Ok(())
}

/// Reads the environment variables of settings, and the one that names the configuration file.
pub(super) fn read_variables(
    environment: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<(Given, Option<String>), Failure> {
    let (mut given, mut config) = (Given::default(), None);
    for (variable, value) in environment {
        let Some(variable) = variable.to_str().filter(|name| name.starts_with(VARIABLE_PREFIX)) else {
            continue;
        };
        let not_utf8 = |value: OsString| {
            usage(format!("the value of {variable} is not valid UTF-8: {}", value.display()))
        };
        let value = value.into_string().map_err(not_utf8)?;
        match SETTINGS.iter().find(|setting| setting.variable() == variable) {
            // Compose files pass an empty variable instead of none.
            Some(setting) if value.trim().is_empty() && !setting.value.can_be_empty() => {}
            Some(setting) => drop(given.0.insert(setting.name, (value, format!("variable {variable}")))),
            None if variable == "QUORATE_CONFIG" => config = Some(value).filter(|path| !path.is_empty()),
            None if ["QUORATE_LOG", PASSWORD_VARIABLE].contains(&variable) => {}
            None if TOOL_VARIABLES.contains(&variable) => {}
            // The message omits the value, which may be a password.
            None => {
                let name = variable[VARIABLE_PREFIX.len()..].to_lowercase();
                let hint = did_you_mean(find_similar(&name).map(Setting::variable));
                return Err(usage(format!("there is no setting for the variable {variable}{hint}")));
            }
        }
    }
    Ok((given, config))
}

impl Setting {
    fn flag(&self) -> Arg {
        let Setting { name, value, default, help } = self;
        let (range, default) = (value.range(), default.description());
        let flag = option(name, value.placeholder(), format!("{help} ({range}; default: {default})"));
        match value {
            Value::Switch(_) => flag.num_args(0..=1).require_equals(true).default_missing_value("true"),
            _ => flag,
        }
    }

    pub(super) fn variable(&self) -> String {
        format!("{VARIABLE_PREFIX}{}", self.name.to_uppercase().replace('-', "_"))
    }
}

/// The setting whose name is probably misspelt as `name`.
fn find_similar(name: &str) -> Option<&'static Setting> {
    let found = closest(name, SETTINGS.iter().map(|setting| setting.name))?;
    SETTINGS.iter().find(|setting| setting.name == found)
}

/// Reads the settings in a TOML file. The source of a setting names its line, for errors.
pub(super) fn read_file(name: &str) -> Result<Given, Failure> {
    let path = path(name);
    let bytes = fs::read(&path).map_err(|error| {
        Failure::io(format!("cannot read the configuration file {}: {error}", path.display()))
    })?;
    let path = path.display();
    let text = text::decode(&bytes).map_err(|error| {
        usage(format!("file {path}, line {}: this is not valid UTF-8; save the file as UTF-8", error.line))
    })?;
    let source = |offset: usize| {
        let line = text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1;
        format!("file {path}, line {line}")
    };
    let table = DeTable::parse(&text).map_err(|error| {
        let offset = error.span().map_or(0, |span| span.start);
        usage(format!("{}: {}", source(offset), error.message().replace('\n', "; ")))
    })?;
    let mut given = Given::default();
    for (key, value) in table.get_ref() {
        let (name, source) = (key.get_ref(), source(key.span().start));
        let unknown = || {
            let hint = did_you_mean(find_similar(name).map(|setting| setting.name));
            usage(format!("{source}: there is no setting {name:?}{hint}"))
        };
        let setting = SETTINGS.iter().find(|setting| setting.name == name).ok_or_else(unknown)?;
        let value = text_of(value.get_ref())
            .ok_or_else(|| usage(format!("{source}: {name} must be {}", setting.value.range())))?;
        given.0.insert(setting.name, (value, source));
    }
    Ok(given)
}

/// A value of the configuration file as text. `None` for types that no setting has.
fn text_of(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        DeValue::Integer(number) => Some(number.to_string()),
        DeValue::Boolean(switch) => Some(switch.to_string()),
        DeValue::Array(values) => {
            let texts: Option<Vec<&str>> = values.iter().map(|value| value.get_ref().as_str()).collect();
            Some(texts?.join(","))
        }
        _ => None,
    }
}
