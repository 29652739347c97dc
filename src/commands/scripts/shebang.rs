//! The first line of a script or of a library of functions, such as `#!lua name=mylib flags=no-writes`.

use quorate_base::text::without_byte_order_mark;
use quorate_store::{ClusterVersion, Rule};
use quorate_wire::resp::words_of;

use crate::error::CommandError;

/// The script executes no commands that write.
pub(crate) const NO_WRITES: u8 = 1;
/// The script runs even if the memory limit is exceeded.
pub(crate) const ALLOW_OOM: u8 = 1 << 1;

/// The flags with their names in the order of Redis. The last three concern replicas with old data and
/// clusters with hash slots, and have no effect.
const FLAGS: [(&str, u8); 5] = [
    ("no-writes", NO_WRITES),
    ("allow-oom", ALLOW_OOM),
    ("allow-stale", 1 << 2),
    ("no-cluster", 1 << 3),
    ("allow-cross-slot-keys", 1 << 4),
];

/// The flag with this name.
pub(crate) fn flag(name: &str) -> Option<u8> {
    FLAGS.iter().find(|(known, _)| *known == name).map(|(_, flag)| *flag)
}

/// The names of flags.
pub(crate) fn names(flags: u8) -> impl Iterator<Item = &'static str> {
    FLAGS.into_iter().filter(move |(_, flag)| flags & flag != 0).map(|(name, _)| name)
}

/// The words after `#!` in the first line. `None` if the text does not begin with `#!`.
fn words(text: &[u8]) -> Option<Vec<String>> {
    let line = without_byte_order_mark(text).strip_prefix(b"#!")?.split(|byte| *byte == b'\n').next()?;
    Some(String::from_utf8_lossy(line).split_whitespace().map(str::to_owned).collect())
}

/// Like [`words`], as Redis splits the first line of a library: values can be in quotes, and the engine must
/// follow `#!` without a space.
fn library_words(text: &[u8]) -> Option<Vec<String>> {
    let line = text.split(|byte| *byte == b'\n').next().filter(|line| line.starts_with(b"#!"))?;
    let mut words = words_of(line).unwrap_or_default();
    words.iter_mut().take(1).for_each(|engine| drop(engine.drain(..2)));
    Some(words.iter().map(|word| String::from_utf8_lossy(word).into_owned()).collect())
}

/// The text without its first line, which remains empty, so that errors have the right line.
pub(crate) fn body(text: &[u8]) -> &[u8] {
    let text = without_byte_order_mark(text);
    if !text.starts_with(b"#!") {
        return text;
    }
    text.iter().position(|byte| *byte == b'\n').map_or(&[], |end| &text[end..])
}

/// The flags of a script; `None` without a first line for them.
pub(crate) fn script_flags(text: &[u8]) -> Result<Option<u8>, CommandError> {
    let Some(words) = words(text) else { return Ok(None) };
    let error = |text: String| Err(CommandError::new(&text));
    let Some((engine, options)) = words.split_first() else { return error("Invalid script shebang".into()) };
    if engine != "lua" {
        return error(format!("Unexpected engine in script shebang: #!{engine}"));
    }
    let mut flags = 0;
    for option in options {
        let Some(names) = option.strip_prefix("flags=") else {
            return error(format!("Unknown lua shebang option: {option}"));
        };
        for name in names.split(',').filter(|name| !name.is_empty()) {
            let Some(flag) = flag(name) else {
                return error(format!("Unexpected flag in script shebang: {name}"));
            };
            flags |= flag;
        }
    }
    Ok(Some(flags))
}

/// The name in the first line of a library.
pub(crate) fn library_name(text: &[u8], version: ClusterVersion) -> Result<String, CommandError> {
    let error = |text: String| Err(CommandError::new(&text));
    let words = if version.has(Rule::Redis8Scripts) { library_words(text) } else { words(text) };
    let Some(words) = words else { return error("Missing library metadata".into()) };
    let Some((engine, options)) = words.split_first() else {
        return error("Invalid library metadata".into());
    };
    let mut name = None;
    for option in options {
        match option.strip_prefix("name=") {
            Some(_) if name.is_some() => {
                return error("Invalid metadata value, name argument was given multiple times".into());
            }
            Some(given) => name = Some(given.to_owned()),
            None => return error(format!("Invalid metadata value given: {option}")),
        }
    }
    if !engine.eq_ignore_ascii_case("lua") {
        return error(format!("Engine '{engine}' not found"));
    }
    let Some(name) = name else { return error("Library name was not given".into()) };
    if !is_name(&name) {
        return error(INVALID_NAME.into());
    }
    Ok(name)
}

/// The error for such a name. As in Redis, it speaks of libraries in both cases.
pub(crate) const INVALID_NAME: &str = "Library names can only contain letters, numbers, or \
    underscores(_) and must be at least one character long";

/// Whether this can be the name of a library or a function.
pub(crate) fn is_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}
