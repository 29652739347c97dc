//! Executes the changes of a source exactly once in shards.
//!
//! A transaction of a shard has the keys of one slot, so it cannot store the progress. Instead, the commands
//! of each master are numbered, and each slot has a mark: a key with the number of its last command. It is
//! written in the same transaction as the commands, and moves with them to another shard. The progress is
//! stored afterwards. If commands are repeated, those up to the mark are left out.

use std::collections::BTreeMap;
use std::thread;

use quorate_client::{Reply, encode};
use quorate_commands::{Batch, Slots};
use quorate_console::Failure;
use quorate_wire::resp::hash_slot::{SLOTS, hash_slot};

use super::changes::Change;
use super::progress::PROGRESS_KEY;
use super::report::Origin;
use super::requests::{ATTEMPTS_MAX, RETRY_INTERVAL, Words, may_repeat, tag_of_slot, words, write_failure};
use super::router::ONLY_DATABASE_0;
use super::syntax::{is_one_of, number};
use super::target::{Condition, Target};
use super::translate::{always_succeeds, set_each};

/// Maximum number of transactions that are sent before their replies are read.
const TRANSACTIONS_MAX: usize = 1_000;

/// The marks that were read or written. One that is outdated makes its next transaction fail.
#[derive(Default)]
pub(super) struct Marks(BTreeMap<u16, Mark>);

#[derive(Clone, Copy)]
struct Mark {
    revision: i64,
    /// The number of the last command; 0 if the key does not exist.
    last: u64,
}

/// A command whose keys have one slot.
struct Numbered<'a> {
    number: u64,
    origin: &'a Origin,
    words: Words,
}

/// The commands that remain to be executed, by slot.
type Pending<'a> = BTreeMap<u16, Vec<Numbered<'a>>>;

/// What has become of some changes.
#[derive(Default)]
pub(super) struct Outcome<'a> {
    /// The commands that were not copied, and why.
    pub(super) losses: Vec<(&'a Origin, String)>,
    /// Whether a command may have failed or had another result, without being in `losses`.
    pub(super) may_differ: bool,
}

fn key_of(slot: u16) -> Vec<u8> {
    [PROGRESS_KEY, b":", tag_of_slot(slot).as_bytes()].concat()
}

/// Executes a command for the mark of each slot. Returns how many of them existed.
pub(super) fn on_all_marks(target: &mut Target, command: &[u8]) -> Result<u64, Failure> {
    let slots = if target.has_shards() { 0..SLOTS } else { 0..0 };
    let requests: Vec<Words> = slots.map(|slot| words(&[command, &key_of(slot)])).collect();
    let replies = target.run_all_or_fail(0, &requests)?;
    Ok(replies.iter().filter(|reply| **reply == Reply::Integer(1)).count() as u64)
}

impl Marks {
    /// Executes changes, the first of which has the number `first`. `database` selects their database.
    /// `condition` is not met if another process has taken over, which may have deleted the marks.
    pub(super) fn execute<'a>(
        &mut self,
        target: &mut Target,
        (database, changes): (Option<&Change>, &'a [Change]),
        first: u64,
        condition: &Condition,
    ) -> Result<Outcome<'a>, Failure> {
        let mut outcome = Outcome::default();
        let mut pending = sort(target, (database, changes), first, &mut outcome)?;
        let mut attempts = 0;
        while !pending.is_empty() {
            let before = (pending.len(), outcome.losses.len());
            let slots: Vec<u16> = pending.keys().copied().take(TRANSACTIONS_MAX).collect();
            if self.read_missing(target, &slots)? {
                condition.check(target)?;
            }
            self.write(target, &slots, &mut pending, &mut outcome)?;
            if (pending.len(), outcome.losses.len()) == before {
                attempts += 1;
                if attempts == ATTEMPTS_MAX {
                    return Err(write_failure(target.address(), b"temporary errors"));
                }
                thread::sleep(RETRY_INTERVAL);
            }
        }
        Ok(outcome)
    }

    /// Tries to read those marks that are unknown. Returns whether there were any.
    fn read_missing(&mut self, target: &mut Target, slots: &[u16]) -> Result<bool, Failure> {
        let missing: Vec<u16> = slots.iter().copied().filter(|slot| !self.0.contains_key(slot)).collect();
        let read = |slot: &u16| {
            let key = &key_of(*slot)[..];
            [encode(&["MULTI"]), encode(&[b"REVISION", key]), encode(&[b"GET", key]), encode(&["EXEC"])]
        };
        let requests = missing.iter().flat_map(read).collect::<Vec<_>>().concat();
        let replies = target.exchange(0, &requests, 4 * missing.len())?;
        for (slot, replies) in missing.iter().zip(replies.chunks(4)) {
            let results = if let Reply::Array(results) = &replies[3] { &results[..] } else { &[] };
            let (revision, last) = match results {
                [Reply::Integer(revision), Reply::Nil] => (*revision, Some(0)),
                [Reply::Integer(revision), Reply::Bulk(last)] => (*revision, number(last)),
                _ if replies.iter().chain(results).any(may_repeat) => continue,
                _ => (0, None),
            };
            let error = replies.iter().chain(results).find(|reply| reply.is_error());
            let last = last.ok_or_else(|| target.unexpected(error.unwrap_or(&Reply::Nil)))?;
            self.0.insert(*slot, Mark { revision, last });
        }
        Ok(!missing.is_empty())
    }

    /// Sends a transaction for each of these slots whose mark is known, and removes what is done.
    fn write<'a>(
        &mut self,
        target: &mut Target,
        slots: &[u16],
        pending: &mut Pending<'a>,
        outcome: &mut Outcome<'a>,
    ) -> Result<(), Failure> {
        let (mut requests, mut sent) = (Vec::new(), Vec::new());
        for (slot, mark) in slots.iter().filter_map(|slot| Some((*slot, *self.0.get(slot)?))) {
            let mut commands = pending.remove(&slot).expect("it has commands");
            for executed in commands.extract_if(.., |command| command.number <= mark.last) {
                outcome.may_differ |= !always_succeeds(&executed.words);
            }
            let Some(last) = commands.last().map(|command| command.number) else { continue };
            let key = &key_of(slot)[..];
            requests.extend(encode(&["MULTI"]));
            requests.extend(encode(&[b"EXPECT", key, mark.revision.to_string().as_bytes()]));
            commands.iter().for_each(|command| requests.extend(encode(&command.words)));
            requests.extend(encode(&[b"SET", key, last.to_string().as_bytes()]));
            requests.extend([encode(&[b"REVISION", key]), encode(&["EXEC"])].concat());
            sent.push((slot, last, commands));
        }
        let count = sent.iter().map(|(.., commands)| commands.len() + 5).sum();
        let mut replies = target.exchange(0, &requests, count)?.into_iter();
        for (slot, last, mut commands) in sent {
            let replies: Vec<Reply> = replies.by_ref().take(commands.len() + 5).collect();
            let errors = match replies.last().expect("EXEC has a reply") {
                Reply::Array(results) => {
                    let [results @ .., Reply::Status(_), Reply::Integer(revision)] = &results[..] else {
                        let error = results.iter().rfind(|reply| reply.is_error());
                        return Err(target.unexpected(error.unwrap_or(&Reply::Nil)));
                    };
                    self.0.insert(slot, Mark { revision: *revision, last });
                    let results = &results[results.len().saturating_sub(commands.len())..];
                    remove_failed(&mut commands, results, outcome);
                    continue;
                }
                // The slot has moved, or the transaction may have been executed.
                reply if *reply == Reply::Nil || replies.iter().any(may_repeat) => {
                    self.0.remove(&slot);
                    &[]
                }
                error => {
                    let queued = &replies[2..2 + commands.len()];
                    if !queued.iter().any(Reply::is_error) {
                        return Err(target.unexpected(error));
                    }
                    queued
                }
            };
            remove_failed(&mut commands, errors, outcome);
            pending.insert(slot, commands);
        }
        Ok(())
    }
}

/// Reports and removes the commands whose replies are errors.
fn remove_failed<'a>(commands: &mut Vec<Numbered<'a>>, replies: &[Reply], outcome: &mut Outcome<'a>) {
    let mut errors = replies.iter().map(Reply::error);
    commands.retain(|command| {
        let error = errors.next().flatten();
        outcome.losses.extend(error.map(|error| (command.origin, String::from_utf8_lossy(error).into())));
        error.is_none()
    });
}

/// Sorts changes by their slots. Those of functions and scripts are executed on each shard at once: in the
/// same order, they can be repeated.
fn sort<'a>(
    target: &mut Target,
    (database, changes): (Option<&Change>, &'a [Change]),
    first: u64,
    outcome: &mut Outcome<'a>,
) -> Result<Pending<'a>, Failure> {
    let selects_0 = |change: &Change| change.words.as_ref().is_ok_and(|words| words[1] == b"0");
    let (mut pending, mut is_database_0) = (Pending::new(), database.is_some_and(selects_0));
    for (number, change @ Change { origin, words, may_differ }) in (first..).zip(changes) {
        outcome.may_differ |= may_differ;
        let divided = match words {
            _ if change.is_select() => {
                is_database_0 = selects_0(change);
                continue;
            }
            Ok(words) if is_one_of(&words[0], &["function", "script"]) => {
                let replies = target.run_on_each(words)?;
                let error =
                    replies.iter().filter_map(Reply::error).find(|it| *it != b"ERR Library not found");
                error.map_or(Ok(Vec::new()), |error| Err(String::from_utf8_lossy(error).into_owned()))
            }
            Ok(words) if is_database_0 => by_slot(words),
            Ok(_) => Err(ONLY_DATABASE_0.to_owned()),
            Err(reason) => Err(reason.clone()),
        };
        for (slot, words) in
            divided.map_err(|reason| outcome.losses.push((origin, reason))).unwrap_or_default()
        {
            pending.entry(slot).or_default().push(Numbered { number, origin, words });
        }
    }
    Ok(pending)
}

/// Commands with the effect of this one, each with the keys of one slot. The error says why there are none.
fn by_slot(command: &Words) -> Result<Vec<(u16, Words)>, String> {
    let borrowed: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
    let (found, mut batch) = (quorate_commands::find(&borrowed).map_err(|it| it.0)?, Batch::default());
    if found.uses_store() {
        batch.push(found, found.arguments(&borrowed)).map_err(|error| error.0)?;
    }
    match batch.commands().next().map_or(Slots::None, |it| quorate_commands::slots_of(&it)) {
        Slots::One(slot) => Ok(vec![(slot, command.clone())]),
        Slots::None => Err("it names no key, so its shard is unknown".to_owned()),
        Slots::Several => divide(command).ok_or_else(|| "its keys have different hash slots".to_owned()),
    }
}

/// Divides a command that handles each of its keys separately. The source has checked its conditions.
fn divide(command: &Words) -> Option<Vec<(u16, Words)>> {
    let (name, element_words): (&[u8], _) = match &*command[0].to_ascii_lowercase() {
        b"del" | b"unlink" => (&command[0], 1),
        b"mset" | b"msetnx" => (b"MSET", 2),
        b"msetex" => {
            let each = set_each(command)?;
            return Some(each.into_iter().map(|set| (hash_slot(&set[1]), set)).collect());
        }
        _ => return None,
    };
    let mut commands = BTreeMap::new();
    for element in command[1..].chunks(element_words) {
        commands.entry(hash_slot(&element[0])).or_insert_with(|| words(&[name])).extend_from_slice(element);
    }
    Some(commands.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::super::syntax::{from_text, to_text};
    use super::*;

    #[test]
    fn commands_with_several_slots_are_divided_or_refused() {
        for (command, expected) in [
            ("RENAME {a}1 {a}2", "RENAME {a}1 {a}2"),
            ("unlink {a}1 b {a}2", "unlink b; unlink {a}1 {a}2"),
            ("MSETNX a 1 b 2 a 3", "MSET b 2; MSET a 1 a 3"),
            ("MSETEX 2 a 1 b 2 NX PXAT 5", "SET a 1 PXAT 5; SET b 2 PXAT 5"),
            ("RENAME a b", "its keys have different hash slots"),
            ("SORT a BY w* STORE {a}1", "its keys have different hash slots"),
            ("EVAL script 0", "it names no key, so its shard is unknown"),
        ] {
            let texts = |all: Vec<(u16, Words)>| all.iter().map(|it| to_text(&it.1)).collect::<Vec<_>>();
            let found =
                by_slot(&from_text(command)).map_or_else(|reason| reason, |all| texts(all).join("; "));
            assert_eq!(found, expected);
        }
    }
}
