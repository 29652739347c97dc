//! ACL LOG: the latest requests that were denied to clients of this node.
//!
//! The state machine returns the reason as an error. The node to which the client is connected adds it to its
//! own list. If the user may not access a key or channel, the error has a second line with the name of the
//! key or channel, which is not sent to the client.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_base::time::WallClock;
use quorate_wire::resp::ReplyWriter;
use quorate_wire::resp::errors::ErrorKind;
use quorate_wire::resp::number::parse_i64;

use super::call::{Call, ClientState};
use crate::error::DISCARDED;
use crate::spec::Command;

/// The default of the setting `acllog-max-len`, as in Redis.
const ENTRIES_MAX: usize = 128;

/// If the same denial occurs again within this time, the count of its entry grows, and no new entry is added.
/// In milliseconds, as in Redis.
const SAME_ENTRY_MS: u64 = 60_000;

/// The longest name of a user, command, key or channel in an entry, in bytes.
const TEXT_BYTES_MAX: usize = 128;

/// The latest denied requests, the newest first. Only one thread uses them, so it never waits for the lock.
/// The lock only allows changes through a shared reference.
#[derive(Debug, Default)]
pub struct DenialLog(Mutex<Denials>);

#[derive(Debug)]
pub(crate) struct Denials {
    entries: VecDeque<Entry>,
    /// The largest number of entries. A new entry then replaces the oldest.
    pub(crate) entries_max: usize,
    /// The number of denials for each reason.
    pub(crate) counts: BTreeMap<&'static str, u64>,
}

impl Default for Denials {
    fn default() -> Denials {
        Denials { entries: VecDeque::new(), entries_max: ENTRIES_MAX, counts: BTreeMap::new() }
    }
}

/// Where a denied request has come from.
#[derive(Clone, Copy, Debug)]
pub struct DenialSource<'a> {
    /// The client.
    pub client: &'a ClientState,
    /// Its last command.
    pub command: Option<&'static Command>,
    /// Whether the request was denied between MULTI and EXEC.
    pub is_in_transaction: bool,
}

impl<'a> From<&'a ClientState> for DenialSource<'a> {
    fn from(client: &'a ClientState) -> DenialSource<'a> {
        DenialSource { client, command: None, is_in_transaction: false }
    }
}

#[derive(Clone, Debug)]
struct Entry {
    /// How often this was denied.
    count: i64,
    denied: Denied,
    /// The client of the latest denial, as CLIENT LIST shows it.
    client: String,
    /// The time of the latest denial.
    last: WallClock,
    /// The time of the first denial.
    first: WallClock,
    /// Entries are numbered in the order of their first denials.
    id: i64,
}

/// A denied request, as ACL LOG shows it.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Denied {
    /// What the user may not use (`command`, `key`, `channel`, `database`), or `auth` for a wrong password.
    reason: &'static str,
    /// `multi` for a transaction, `lua` for a script, otherwise `toplevel`.
    context: &'static str,
    /// The name of the command, key or channel.
    object: String,
    user: String,
}

impl Denied {
    /// Parses an error reply to this user. `None` if it does not report a missing permission or a wrong
    /// password.
    fn of(error: &str, user: &str) -> Option<Denied> {
        // The second line, if there is one, is the key or channel that the user may not access. It can be
        // empty.
        let (line, key_or_channel) =
            error.split_once('\n').map_or((error, None), |(line, name)| (line, Some(name)));
        let (context, line) = match line.strip_prefix(DISCARDED) {
            Some(line) => ("multi", line),
            None if line.starts_with("ERR ACL failure in script: ") => {
                ("lua", line.split(" script: ").nth(1)?)
            }
            None => ("toplevel", line),
        };
        let (reason, object) = match key_or_channel {
            _ if ErrorKind::WrongPassword.matches(line.as_bytes()) => ("auth", "AUTH"),
            _ if !ErrorKind::NoPermission.matches(line.as_bytes()) && context != "lua" => return None,
            // The error contains the name of the command in quotes.
            None if line.ends_with("' command") => ("command", line.rsplit('\'').nth(1).unwrap_or_default()),
            None if line.contains("to access database") => ("database", ""),
            // The error of a script does not name the key or channel.
            name => (if line.contains("channel") { "channel" } else { "key" }, name.unwrap_or_default()),
        };
        let truncated = |text: &str| text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned();
        Some(Denied { reason, context, object: truncated(object), user: truncated(user) })
    }
}

impl DenialLog {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Denials> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records an error reply to a client, if it reports a missing permission or a wrong password. `user` is
    /// the client's user, or the one in the failed AUTH.
    pub fn record<'a>(&self, error: &str, user: &str, source: impl Into<DenialSource<'a>>, now: WallClock) {
        let source = source.into();
        let Some(mut denied) = Denied::of(error, user) else { return };
        if source.is_in_transaction {
            denied.context = "multi";
        }
        let Denials { entries, entries_max, counts } = &mut *self.lock();
        *counts.entry(denied.reason).or_default() += 1;
        let client =
            format!("{} cmd={}", source.client.describe(), source.command.map_or("NULL", |it| it.name));
        let is_same =
            |entry: &Entry| entry.denied == denied && now.0.saturating_sub(entry.last.0) < SAME_ENTRY_MS;
        let next_id = entries.iter().map(|entry| entry.id + 1).max().unwrap_or(0);
        let previous = entries.iter().position(is_same).and_then(|place| entries.remove(place));
        let (count, first, id) = previous.map_or((1, now, next_id), |it| (it.count + 1, it.first, it.id));
        entries.push_front(Entry { count, denied, client, last: now, first, id });
        entries.truncate(*entries_max);
    }
}

/// `ACL LOG [count | RESET]`: returns the newest entries, by default 10, or deletes all.
pub(crate) fn log(call: &mut Call<'_, '_>) {
    if call.words.len() == 3 && call.is_option(2, "reset") {
        call.node.denials.lock().entries.clear();
        return call.reply.ok();
    }
    let Some(count) = call.word(2).map_or(Some(10), parse_i64).filter(|_| call.words.len() <= 3) else {
        return call.reply.error("ERR value is not an integer or out of range");
    };
    let entries = &call.node.denials.lock().entries;
    let count = entries.len().min(usize::try_from(count).unwrap_or(0));
    call.reply.array(count);
    entries.iter().take(count).for_each(|entry| entry.write(call.node.clock.time, call.reply));
}

impl Entry {
    fn write(&self, now: WallClock, reply: &mut ReplyWriter<'_>) {
        let age = now.0.saturating_sub(self.last.0);
        let age = format!("{}.{:03}", age / 1_000, age % 1_000);
        let Denied { reason, context, object, user } = &self.denied;
        reply.map(10);
        reply.bulk(b"count");
        reply.integer(self.count);
        for (name, text) in [
            ("reason", *reason),
            ("context", *context),
            ("object", object),
            ("username", user),
            ("age-seconds", &age),
            ("client-info", &self.client),
        ] {
            reply.bulk(name.as_bytes());
            reply.bulk(text.as_bytes());
        }
        for (name, number) in [
            ("entry-id", self.id),
            ("timestamp-created", self.first.0.cast_signed()),
            ("timestamp-last-updated", self.last.0.cast_signed()),
        ] {
            reply.bulk(name.as_bytes());
            reply.integer(number);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::Denial;
    use crate::error::CommandError;

    #[test]
    fn long_names_with_the_same_start_have_their_own_entries() {
        let (log, client) = (DenialLog::default(), ClientState::new(1, "unix:0"));
        let source = DenialSource { client: &client, command: None, is_in_transaction: false };
        let start = "key:".repeat(30);
        for name in [format!("{start}1"), format!("{start}2"), "\u{20ac}".repeat(50)] {
            log.record(&format!("NOPERM no\n{name}"), "reporting", source, WallClock(0));
        }
        let lengths: Vec<usize> = log.lock().entries.iter().map(|entry| entry.denied.object.len()).collect();
        assert_eq!(lengths, [126, 121, 121], "the last name was cut off after a whole character");
    }

    #[test]
    fn the_name_of_a_key_can_be_empty() {
        let error = CommandError::from(Denial::Key(Vec::new()));
        let denied = Denied::of(&error.0, "alice").expect("a missing permission");
        assert_eq!((denied.reason, &*denied.object), ("key", ""));
    }
}
