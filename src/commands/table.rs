//! All commands, and how to find one.
//!
//! A command is found by the hash of its name, in an index that is built when the crate is compiled. The
//! search ignores case, and needs no allocation and no copy of the name.

use super::arguments::Arguments;
use super::error::CommandError;
use super::keyspace::{blocking, json, lists, search, streams, transactions};
use super::spec::{Command, Flags};
use super::{acl, scripts};
use crate::admin::{cluster_settings, monitoring, server};
use crate::clustering::{cluster, sentinel};
use crate::connections::{clients, connection, pubsub};
use crate::help::introspection;
use crate::keyspace::generic::{expiry, keys, objects, payloads, sort};
use crate::keyspace::hash::{field_expiry, hashes};
use crate::keyspace::set::sets;
use crate::keyspace::sorted_set::{geo, sorted_sets};
use crate::keyspace::string::{bitfields, bitmaps, counters, hyperloglog, strings};
use crate::limits::memory_limit;
use quorate_store::ClusterVersion;

/// The rows of all families. COMMAND returns the commands in this order.
const FAMILIES: &[&[Command]] = &[
    connection::COMMANDS,
    acl::COMMANDS,
    acl::declared::COMMANDS,
    introspection::COMMANDS,
    clients::COMMANDS,
    server::COMMANDS,
    cluster_settings::COMMANDS,
    memory_limit::COMMANDS,
    monitoring::COMMANDS,
    crate::admin::hot_keys::COMMANDS,
    cluster::COMMANDS,
    sentinel::COMMANDS,
    crate::clustering::shards::COMMANDS,
    strings::COMMANDS,
    counters::COMMANDS,
    bitmaps::COMMANDS,
    bitfields::COMMANDS,
    hyperloglog::COMMANDS,
    hashes::COMMANDS,
    field_expiry::COMMANDS,
    lists::COMMANDS,
    sets::COMMANDS,
    sorted_sets::COMMANDS,
    blocking::COMMANDS,
    streams::COMMANDS,
    geo::COMMANDS,
    json::COMMANDS,
    search::COMMANDS,
    keys::COMMANDS,
    objects::COMMANDS,
    payloads::COMMANDS,
    crate::admin::migrate::COMMANDS,
    sort::COMMANDS,
    expiry::COMMANDS,
    transactions::COMMANDS,
    pubsub::COMMANDS,
    scripts::COMMANDS,
    scripts::FUNCTION_COMMANDS,
    super::etcd::COMMANDS,
];

const COUNT: usize = count();

/// Every command and subcommand; the subcommands of a command follow it.
pub static COMMANDS: [Command; COUNT] = concatenated();

/// The number of all commands. Like the other constant functions, it cannot use iterators.
const fn count() -> usize {
    let (mut count, mut family) = (0, 0);
    while family < FAMILIES.len() {
        count += FAMILIES[family].len();
        family += 1;
    }
    count
}

/// The rows of all families in one table. Sets the index of each row, and the flags that it implies.
const fn concatenated() -> [Command; COUNT] {
    let mut all = [FAMILIES[0][0]; COUNT];
    let (mut at, mut family, mut inherited) = (0, 0, Flags::NONE);
    while family < FAMILIES.len() {
        let mut row = 0;
        while row < FAMILIES[family].len() {
            all[at] = FAMILIES[family][row];
            all[at].row = at;
            if !all[at].is_subcommand() {
                inherited = all[at].flags.inherited();
            }
            let large = if all[at].properties.work.is_some() { Flags::LARGE } else { Flags::NONE };
            all[at].flags = all[at].flags.union(inherited).union(large);
            at += 1;
            row += 1;
        }
        family += 1;
    }
    all
}

/// Maximum number of bytes that an error quotes from a name, and from all arguments together.
const QUOTED_BYTES_MAX: usize = 128;

/// Finds the command of a request. `words` are the name, with the subcommand if there is one, and the
/// arguments.
///
/// # Errors
///
/// The reply of Redis if there is no such command, or if the number of arguments is wrong.
pub fn find(words: &[&[u8]]) -> Result<&'static Command, CommandError> {
    match find_any_arity(words) {
        Ok(command) if command.accepts(words.len()) => Ok(command),
        Ok(command) => Err(CommandError::wrong_arity(command.name)),
        Err(NotFound::Command) => {
            let name = quote(words.first().copied().unwrap_or_default(), QUOTED_BYTES_MAX);
            let arguments = quote_all(words.get(1..).unwrap_or_default());
            let text = format!("unknown command '{name}', with args beginning with: {arguments}");
            Err(CommandError::new(&text))
        }
        Err(NotFound::Subcommand) => {
            let (name, container) = (quote(words[1], QUOTED_BYTES_MAX), quote(words[0], QUOTED_BYTES_MAX));
            let text = format!("unknown subcommand '{name}'. Try {} HELP.", container.to_uppercase());
            Err(CommandError::new(&text))
        }
    }
}

/// Like [`find`], but first compares the name with the last command of the connection, because clients often
/// repeat a command.
///
/// # Errors
///
/// See [`find`].
pub fn find_again(last: Option<&'static Command>, words: &[&[u8]]) -> Result<&'static Command, CommandError> {
    // The first word is not enough to find a subcommand, so subcommands and their containers are excluded.
    let is_repeated = |last: &&Command| {
        is_named(last.name.as_bytes(), words[0], None)
            && !last.is_subcommand()
            && !last.flags.has(Flags::CONTAINER)
            && last.accepts(words.len())
    };
    last.filter(is_repeated).map_or_else(|| find(words), Ok)
}

/// The arguments, each in quotes and followed by a space, up to the limit.
fn quote_all(arguments: &[&[u8]]) -> String {
    let mut text = String::new();
    for argument in arguments {
        if text.len() >= QUOTED_BYTES_MAX {
            break;
        }
        text += &format!("'{}' ", quote(argument, QUOTED_BYTES_MAX - text.len()));
    }
    text
}

/// A text up to its first zero byte, on one line.
fn quote(text: &[u8], bytes_max: usize) -> String {
    let length = text.iter().take(bytes_max).take_while(|byte| **byte != 0).count();
    String::from_utf8_lossy(&text[..length]).replace(['\r', '\n'], " ")
}

/// The command that a request names, even if its arguments are not valid.
pub fn find_named(words: &[&[u8]]) -> Option<&'static Command> {
    find_any_arity(words).ok()
}

/// Like [`find`], but accepts any number of arguments.
pub(super) fn find_any_arity(words: &[&[u8]]) -> Result<&'static Command, NotFound> {
    let command = words
        .first()
        .and_then(|name| find_row(name, None))
        .filter(|command| !command.is_subcommand() && !command.flags.has(Flags::INTERNAL));
    let command = command.ok_or(NotFound::Command)?;
    match words.get(1) {
        Some(name) if command.flags.has(Flags::CONTAINER) => {
            find_row(words[0], Some(name)).ok_or(NotFound::Subcommand)
        }
        _ => Ok(command),
    }
}

/// Why there is no command for a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum NotFound {
    Command,
    Subcommand,
}

/// The command with this name, which may be `container|subcommand`.
pub fn find_name(name: &[u8]) -> Option<&'static Command> {
    find_row(name, None)
}

impl<'a> Arguments<'a> {
    /// The arguments of the command with this name. The caller has checked their number.
    pub fn new(command: &'static str, words: &'a [&'a [u8]]) -> Arguments<'a> {
        let is_write = find_name(command.as_bytes()).is_some_and(|row| row.flags.has(Flags::WRITE));
        Arguments::named(command, is_write, words)
    }
}

/// More than twice the number of commands, so that few of them collide.
const INDEX_LENGTH: usize = 1024;

/// An empty slot of the index.
const VACANT: u16 = u16::MAX;

/// The positions of the commands in [`COMMANDS`]: a hash table with linear probing.
static INDEX: [u16; INDEX_LENGTH] = index();

const _: () = assert!(COUNT < VACANT as usize && COUNT * 2 < INDEX_LENGTH);

/// The length of the longest name in the table. Longer names are not looked up.
const NAME_BYTES_MAX: usize = name_bytes_max();

/// The offset basis of FNV-1a.
const HASH_START: u32 = 0x811C_9DC5;

/// The FNV-1a hash of `name`, ignoring case. `start` is [`HASH_START`], or the hash of the text before
/// `name`. Setting bit 5 also makes some characters equal that are not letters, so the caller must compare
/// the names.
const fn hash(start: u32, name: &[u8]) -> u32 {
    let (mut hash, mut at) = (start, 0);
    while at < name.len() {
        hash = (hash ^ (name[at] | 0x20) as u32).wrapping_mul(0x0100_0193);
        at += 1;
    }
    hash
}

/// The slot of the index at which the search for a hash begins. The low bits of an FNV hash depend only on
/// the low bits of the name's bytes, so higher bits are mixed in.
const fn first_slot(hash: u32) -> usize {
    (hash ^ (hash >> 15)) as usize % INDEX_LENGTH
}

/// Builds the index: each command is in the slot for its hash, or, if that is taken, in the next empty one.
const fn index() -> [u16; INDEX_LENGTH] {
    let mut index = [VACANT; INDEX_LENGTH];
    let mut row = 0u16;
    while (row as usize) < COUNT {
        let mut at = first_slot(hash(HASH_START, COMMANDS[row as usize].name.as_bytes()));
        while index[at] != VACANT {
            at = (at + 1) % INDEX_LENGTH;
        }
        index[at] = row;
        row += 1;
    }
    index
}

const fn name_bytes_max() -> usize {
    let (mut longest, mut row) = (0, 0);
    while row < COUNT {
        if COMMANDS[row].name.len() > longest {
            longest = COMMANDS[row].name.len();
        }
        row += 1;
    }
    longest
}

/// The row of the command `name`, or, with a subcommand, `name|subcommand`.
fn find_row(name: &[u8], subcommand: Option<&[u8]>) -> Option<&'static Command> {
    if name.len() + subcommand.map_or(0, <[u8]>::len) > NAME_BYTES_MAX {
        return None;
    }
    let hashed = match subcommand {
        None => hash(HASH_START, name),
        Some(subcommand) => hash(hash(hash(HASH_START, name), b"|"), subcommand),
    };
    let mut at = first_slot(hashed);
    while INDEX[at] != VACANT {
        let command = &COMMANDS[usize::from(INDEX[at])];
        if is_named(command.name.as_bytes(), name, subcommand) {
            return Some(command);
        }
        at = (at + 1) % INDEX_LENGTH;
    }
    None
}

/// Whether `full`, the name in a row, is `name` or, with a subcommand, `name|subcommand`. Ignores case.
fn is_named(full: &[u8], name: &[u8], subcommand: Option<&[u8]>) -> bool {
    let Some(subcommand) = subcommand else {
        // Names in rows are in lower case.
        return full.len() == name.len()
            && full.iter().zip(name).all(|(one, other)| *one == other.to_ascii_lowercase());
    };
    full.len() == name.len() + 1 + subcommand.len()
        && full[name.len()] == b'|'
        && full[..name.len()].eq_ignore_ascii_case(name)
        && full[name.len() + 1..].eq_ignore_ascii_case(subcommand)
}

/// Whether a cluster version has a command. A node that knows no version yet assumes so.
#[inline]
pub fn exists_in(command: &Command, version: ClusterVersion) -> bool {
    command.version() <= version || version == ClusterVersion::default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subcommands_follow_the_container_whose_flags_they_inherit() {
        for rows in COMMANDS.chunk_by(|_, next| next.is_subcommand()) {
            assert_eq!(rows[0].subcommands(rows).count(), rows.len() - 1, "{}", rows[0].name);
        }
    }

    #[test]
    fn the_last_command_does_not_change_what_is_found() {
        let requests: [&[&[u8]]; 10] = [
            &[b"get", b"k"],
            &[b"GET", b"k"],
            &[b"get"],
            &[b"set", b"k", b"v"],
            &[b"config", b"get", b"a"],
            &[b"config|get", b"get", b"a"],
            &[b"config", b"set", b"a", b"b"],
            &[b"command"],
            &[b"command", b"count"],
            &[b"_expire"],
        ];
        for first in requests {
            for second in requests {
                let found = find_again(find(first).ok(), second).map(|command| command.name);
                assert_eq!(found, find(second).map(|command| command.name), "{second:?} after {first:?}");
            }
        }
    }
}
