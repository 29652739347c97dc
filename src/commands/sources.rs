//! Which keys a command reads for its result, and which it changes.
//!
//! A result is a reply, or what a command such as COPY stores. If it does not fit, the connection refuses the
//! writes behind it that would change its sources. Only the keys that a command names count.

use super::spec::{Command, Flags, KeyUse, Keys};
use super::table::find_name;
use crate::keyspace::sorted_set::geo::{self, GEORADIUS_STORE};

/// Whether the reply to a command is usually a number, a status or an id, however many arguments it has.
pub fn has_short_reply(command: &Command) -> bool {
    command.flags.has(Flags::SHORT_REPLY)
}

/// Calls `visit` with each key that goes into the result of a command, if that can be large.
#[inline]
pub fn visit_sources(command: &Command, arguments: &[&[u8]], mut visit: impl FnMut(&[u8])) {
    if has_short_reply(command) && !is_set_with_get(command, arguments) {
        return;
    }

    let is_read = |usage: KeyUse| matches!(usage, ["RO", ..] | [_, "access", ..]);
    match (command.keys, arguments) {
        (Keys::None, _) => {}
        (Keys::One(usage), [key, ..]) if is_read(usage) => visit(key),
        (Keys::One(_), _) => {}
        _ => {
            let keys = command.keys_among(arguments).unwrap_or_default();
            keys.into_iter().filter(|(_, usage)| is_read(usage)).for_each(|(key, _)| visit(key));
        }
    }
}

#[inline]
fn is_set_with_get(command: &Command, arguments: &[&[u8]]) -> bool {
    arguments.len() > 2
        && command.name == "set"
        && arguments[2..].iter().any(|option| option.eq_ignore_ascii_case(b"get"))
}

/// Whether a command may change one of the keys that `is_chosen` selects, of which there is at least one.
pub fn may_change_key(command: &Command, arguments: &[&[u8]], is_chosen: &impl Fn(&[u8]) -> bool) -> bool {
    if let Some(arguments) = geo::storing(command, arguments) {
        let storing = find_name(GEORADIUS_STORE).expect("it is in the table");
        return may_change_key(storing, &arguments, is_chosen);
    }

    let keys = command.keys_among(arguments).unwrap_or_default();
    command.changes_all_keys() || keys.iter().any(|(key, usage)| usage[0] != "RO" && is_chosen(key))
}
