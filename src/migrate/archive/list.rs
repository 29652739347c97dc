//! `quorate archive list`: shows the commands in an archive.

use std::fmt::Write;
use std::process::ExitCode;

use clap::{Arg, ArgMatches};
use quorate_base::codec;
use quorate_base::escape::is_printable;
use quorate_base::time::WallClock;
use quorate_commands::etcd::{EtcdRequest, Operation};
use quorate_commands::{Command, Commands, Flags, Invocation, Run, Update};
use quorate_console::arguments::{option, value};
use quorate_console::{Failure, show_bytes};
use quorate_store::DEFAULT_USER;
use quorate_store::etcd::{KeyRange, RangeEnd};

use super::directory::Archive;
use super::format::Entry;
use super::point::{Point, show_time};
use super::records::{Problem, Records};

/// How far `--around` reaches to both sides.
const AROUND_MILLISECONDS: u64 = 60_000;
const AROUND_POSITIONS: u64 = 20;

/// The number of keys that are shown for a command, and the number of bytes for a key.
const KEYS_SHOWN_MAX: usize = 8;
const KEY_BYTES_SHOWN_MAX: usize = 200;

const HEADING: &str = "position    time                           user        db  command and keys\n";

pub(super) fn options() -> [Arg; 5] {
    [
        Point::option("around", "a minute or 20 positions to both sides")
            .conflicts_with_all(["from", "until"]),
        Point::option("from", "begin here (default: the beginning of the archive)"),
        Point::option("until", "end here (default: the end of the archive)"),
        option("command", "NAME", "only this command, such as FLUSHALL, ACL or 'etcd delete'"),
        option("key", "KEY", "only commands that name this key, or change all keys"),
    ]
}

/// What a client has asked for.
struct Change {
    /// In lower case, with a space before a subcommand.
    name: String,
    keys: Vec<KeyRange>,
}

/// The options, and the output that was not written yet.
struct Listing {
    /// The last point that is not shown.
    after: Option<Point>,
    until: Option<Point>,
    command: Option<String>,
    key: Option<String>,
    text: String,
    has_found: bool,
}

pub(super) fn run(archive: &Archive, matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let mut listing = Listing::of(matches);
    let is_early = |index: &u64| {
        let time = archive.base_time(*index).ok();
        listing.after.is_some_and(|after| time.is_some() && !after.is_before(*index, time))
    };
    let base = archive.bases.iter().copied().rfind(is_early);
    let from = base.map(|index| index + 1).or(archive.logs.first().copied()).unwrap_or(1);
    // A problem only counts if the next entry is not before the requested ones.
    let (mut problems, mut exit_code) = (Vec::new(), 0);
    let mut report = |problems: &mut Vec<Problem>, listing: &mut Listing| {
        listing.flush()?;
        archive.place.check_reads()?;
        for problem in problems.drain(..) {
            eprintln!("{problem}");
            exit_code = exit_code.max(problem.exit_code());
        }
        Ok::<(), Failure>(())
    };
    'records: for record in Records::new(archive, from) {
        let Ok(record) = record.map_err(|problem| problems.push(problem)) else { continue };
        for entry in record.entries().filter(|entry| entry.time.is_some()) {
            let is_after = |point: Point| point.is_before(entry.position.index.0, entry.time);
            if !listing.after.is_none_or(is_after) {
                problems.clear();
                continue;
            }
            if !problems.is_empty() {
                report(&mut problems, &mut listing)?;
            }
            if listing.until.is_some_and(is_after) {
                break 'records;
            }
            listing.add_commands(&entry, None, Update::decode(entry.bytes).unwrap_or_default().commands);
        }
        if !listing.flush()? {
            break;
        }
    }
    report(&mut problems, &mut listing)?;
    if !listing.has_found {
        eprintln!("no command was found; 'quorate archive verify' shows which times the archive contains");
    }
    Ok(ExitCode::from(exit_code))
}

impl Listing {
    fn of(matches: &ArgMatches) -> Listing {
        let (from, until) = match value(matches, "around") {
            Some(Point::Time(WallClock(time))) => {
                let times = [time.saturating_sub(AROUND_MILLISECONDS), time + AROUND_MILLISECONDS];
                times.map(|time| Some(Point::Time(WallClock(time)))).into()
            }
            Some(Point::Position(index)) => {
                let indexes =
                    [index.saturating_sub(AROUND_POSITIONS), index.saturating_add(AROUND_POSITIONS)];
                indexes.map(|index| Some(Point::Position(index))).into()
            }
            None => (value(matches, "from"), value(matches, "until")),
        };
        let command =
            value::<String>(matches, "command").map(|name| name.trim().to_lowercase().replace('|', " "));
        let (after, key) = (from.map(Point::previous), value(matches, "key"));
        Listing { after, until, command, key, text: String::new(), has_found: false }
    }

    /// Writes the lines that were added. Returns `false` if the output was closed.
    fn flush(&mut self) -> Result<bool, Failure> {
        show_bytes(std::mem::take(&mut self.text).as_bytes())
    }

    /// Adds the lines for some commands. `outer`: the transaction or blocking command that contains them.
    fn add_commands(&mut self, entry: &Entry<'_>, outer: Option<&Invocation<'_>>, commands: Commands<'_>) {
        for invocation in commands {
            if outer.is_none()
                && let Some(inner) = invocation.transaction().or_else(|| invocation.blocking())
            {
                self.add_commands(entry, Some(&invocation), inner);
                continue;
            }
            let user = outer.unwrap_or(&invocation).user.map_or(DEFAULT_USER, |user| user.name);
            for change in changes(&invocation) {
                if self.is_wanted(&change) {
                    self.add_line(entry, user, invocation.database.number(), &change);
                }
            }
        }
    }

    fn is_wanted(&self, Change { name, keys }: &Change) -> bool {
        let has_name = |wanted: &String| name == wanted || name.split(' ').next() == Some(wanted);
        let has_key = |key: &String| {
            quorate_commands::find_name(name.as_bytes()).is_some_and(Command::changes_all_keys)
                || keys.iter().any(|range| range.contains(key.as_bytes()))
        };
        self.command.as_ref().is_none_or(has_name) && self.key.as_ref().is_none_or(has_key)
    }

    fn add_line(&mut self, entry: &Entry<'_>, user: &str, database: u8, Change { name, keys }: &Change) {
        if !std::mem::replace(&mut self.has_found, true) {
            self.text.push_str(HEADING);
        }
        let mut words = vec![name.to_uppercase()];
        words.extend(keys.iter().take(KEYS_SHOWN_MAX).map(|KeyRange { start, end }| match end {
            RangeEnd::Single => word(start),
            RangeEnd::Before(end) => format!("{} up to {}", word(start), word(end)),
            RangeEnd::Unbounded => format!("{} and all later keys", word(start)),
        }));
        if keys.len() > KEYS_SHOWN_MAX {
            words.push(format!("and {} more", keys.len() - KEYS_SHOWN_MAX));
        }
        let (index, time) = (entry.position.index.0, entry.time.map(show_time).unwrap_or_default());
        let (user, words) = (word(user.as_bytes()), words.join(" "));
        writeln!(self.text, "{index:<10}  {time}  {user:<10}  {database:>2}  {words}")
            .expect("a string grows");
    }
}

/// A name as one word, in quotes if it has spaces or unusual bytes.
fn word(name: &[u8]) -> String {
    let is_plain = |letter: char| is_printable(letter) && !letter.is_whitespace() && letter != '"';
    match std::str::from_utf8(name) {
        _ if name.len() > KEY_BYTES_SHOWN_MAX => {
            format!("\"{}\"...", name[..KEY_BYTES_SHOWN_MAX].escape_ascii())
        }
        Ok(text) if !text.is_empty() && text.chars().all(is_plain) => text.to_owned(),
        _ => format!("\"{}\"", name.escape_ascii()),
    }
}

/// What a command may change. Nothing for reads, and for the routine work of the nodes.
fn changes(invocation: &Invocation<'_>) -> Vec<Change> {
    let (command, arguments) = (invocation.command, invocation.arguments());
    if !command.is_write() || command.flags.has(Flags::ROUTINE) {
        return Vec::new();
    }
    if matches!(command.run, Run::WriteGuarded(..)) && command.flags.has(Flags::INTERNAL) {
        return arguments.first().and_then(|it| codec::decode(it).ok()).map_or(Vec::new(), of_etcd);
    }
    let keys = command.keys_among(&arguments).unwrap_or_default().into_iter();
    let keys = keys.map(|(key, _)| KeyRange::single(key.into())).collect();
    vec![Change { name: command.name_for_users().replace('|', " "), keys }]
}

/// What a request of the etcd API may change. For a transaction, these are the operations of both branches.
fn of_etcd(request: EtcdRequest) -> Vec<Change> {
    let change = |name: &str, range: Option<KeyRange>| {
        vec![Change { name: format!("etcd {name}"), keys: range.into_iter().collect() }]
    };
    match request {
        EtcdRequest::Keys(Operation::Put(put)) => change("put", Some(KeyRange::single(put.key))),
        EtcdRequest::Keys(Operation::Delete(delete)) => change("delete", Some(delete.range)),
        EtcdRequest::Keys(Operation::Txn(txn)) => {
            txn.success.into_iter().chain(txn.failure).map(EtcdRequest::Keys).flat_map(of_etcd).collect()
        }
        EtcdRequest::Compact(_) => change("compact", None),
        EtcdRequest::Grant(..) => change("grant", None),
        EtcdRequest::Revoke(_) => change("revoke", None),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use quorate_commands::{first_password, hash_password, password_reset};
    use quorate_store::ClusterTime;

    use super::*;

    #[test]
    fn only_a_password_that_an_administrator_has_reset_is_listed() {
        let hash = hash_password(b"secret");
        let counts = [first_password(&hash), password_reset(&hash)].map(|batch| {
            let entry = Update::encode(ClusterTime(1), None, &batch);
            Update::decode(&entry).unwrap().commands.flat_map(|it| changes(&it)).count()
        });
        assert_eq!(counts, [0, 1]);
    }
}
