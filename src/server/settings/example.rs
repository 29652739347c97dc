//! The example of a configuration file, which packages install.

use super::{DefaultValue, SETTINGS, Setting, Settings, Unit, Value};

const HEADER: &str = "\
# The settings of a quorate node. To change one, remove the # before its name. Environment variables
# (QUORATE_ELECTION_TIMEOUT for election-timeout) and flags override this file.
#
# To show the settings that apply: quorate serve --config FILE --check-config
";

/// A configuration file with a description of every setting. All settings that are not required are commented
/// out.
pub fn example_file() -> String {
    let settings: String = SETTINGS.iter().map(describe).collect();
    format!("{HEADER}{settings}")
}

fn describe(setting: &Setting) -> String {
    let Setting { name, value, default, help } = setting;
    let (comment_mark, example) = match default {
        DefaultValue::Text(example) | DefaultValue::Derived(_, example) => ("#", example),
        DefaultValue::Required(example) => ("", example),
    };
    let mut settings = Settings::default();
    value.parse(example, &mut settings).expect("an example is valid");
    let example = match value {
        // A size is a TOML string, because it can have a suffix, as in "64m".
        Value::Number(Unit::Bytes, ..) => format!("{example:?}"),
        _ => value.to_toml(&mut settings),
    };
    let (range, default) = (value.range(), default.description());
    format!("\n# {help}\n# ({range}; default: {default})\n{comment_mark}{name} = {example}\n")
}
