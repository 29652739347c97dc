//! Large commands: those that process many elements, and therefore run on a background thread.
//!
//! A [`Job`] has the commands, and an [`Excerpt`] with the keys of each. For a read, its result is the reply.
//! For a log entry, the results are a cache: when the entry is applied, `take_result` uses a result if the
//! keys of its command have not changed. Otherwise the command is executed as usual. So the effect of a log
//! entry is the same on all nodes, whether they have used a job or not.
//!
//! A command whose row has `work` must use only the keys that it names, and must count as short if it reads
//! a string. If it writes, it must not depend on the time or on random numbers of the store. KEYS is the
//! exception: it gets a [`KeyListing`](super::KeyListing) instead of a job. So is RESTORE, whose job only
//! decodes the payload.
//!
//! # Known limitations
//!
//! * Commands of scripts, commands that wait (BLMPOP), XREADGROUP, and SORT with patterns are always executed
//!   by the thread of the node. So is KEYS in a log entry, and a command whose keys an earlier one of its
//!   transaction has changed, or for whose copies there is no memory. With small shares, so are RESTORE, SORT
//!   and the reads in a log entry.
//! * A job and the entries that are executed meanwhile can count on the same free memory, until the node has
//!   measured it again.

use quorate_base::limits::{
    JOB_COMMANDS_MAX, JOB_RESULT_BYTES_MAX, LARGE_COMMAND_STEPS, REPLY_BYTES_MAX, STEPS_PER_TURN,
};
use quorate_base::lower_limits;
use quorate_store::{Database, Excerpt, Key, Precomputed, Store, Value};

use super::{check, is_too_long, reply, room, temporary};
use crate::batch::{Batch, Commands};
use crate::error::CommandError;
use crate::invocation::Invocation;
use crate::keyspace::generic::payloads;
use crate::keyspace::{copies, work};
use crate::limits::allowance::{self, Allowance};
use crate::limits::memory_limit::does_not_fit;
use crate::limits::reply_room;
use crate::spec::{Flags, Outcome, Run};

/// The job for an entry may exceed the free memory by that divided by this. Otherwise the thread of the node
/// would repeat a stopped command whenever the room of the entry is slightly larger.
const TOLERANCE_DIVISOR: usize = 32;

/// Whether work with this number of steps is done by another thread.
pub fn is_large(steps: usize) -> bool {
    steps > lower_limits::for_work(LARGE_COMMAND_STEPS)
}

/// The estimated steps of a command, of about ten nanoseconds each. 0 for commands that are always short.
pub fn steps(store: &Store, invocation: &Invocation<'_>) -> usize {
    if invocation.command.may_be_large() { estimate(store, invocation) } else { 0 }
}

fn estimate(store: &Store, invocation: &Invocation<'_>) -> usize {
    match invocation.transaction() {
        Some(commands) => commands.map(|inner| own_steps(store, &inner)).fold(0, usize::saturating_add),
        None => own_steps(store, invocation),
    }
}

/// Like [`steps`], but a transaction counts as short.
fn own_steps(store: &Store, invocation: &Invocation<'_>) -> usize {
    if !invocation.command.flags.has(Flags::LARGE) {
        return 0;
    }
    let space = store.databases().get(invocation.database);
    let steps = work::steps(space, invocation.command, &invocation.arguments());
    // A command that will be refused needs no job.
    if steps > 0 && check(store, invocation).is_ok() && temporary::fits(store, invocation) {
        steps
    } else {
        0
    }
}

/// The commands at the start of a batch that belong into one log entry.
#[derive(PartialEq, Eq, Debug)]
pub struct FirstPart {
    /// Their number.
    pub count: usize,
    /// Whether this is a single large command. In an entry of its own, it sees the writes before it when its
    /// job begins.
    pub is_large: bool,
}

impl FirstPart {
    /// All commands of a batch without a large one.
    pub fn whole(batch: &Batch) -> FirstPart {
        FirstPart { count: batch.len(), is_large: false }
    }
}

/// Finds the commands for the next log entry. A large command gets an entry of its own. An entry also ends
/// once its commands together exceed `STEPS_PER_TURN`.
pub fn first_part(store: &Store, batch: &Batch) -> FirstPart {
    if !batch.may_be_large() {
        return FirstPart::whole(batch);
    }
    let mut total = 0;
    for (count, invocation) in batch.commands().enumerate() {
        let steps = steps(store, &invocation);
        if is_large(steps) || total > STEPS_PER_TURN {
            return FirstPart { count: count.max(1), is_large: count == 0 };
        }
        total += steps;
    }
    FirstPart::whole(batch)
}

/// Calls `visit` with the keys that a command names, or the commands in it. The leader uses them to hold back
/// writes that name a key of a pending large write.
pub fn visit_keys(invocation: &Invocation<'_>, visit: &mut dyn FnMut(Database, Key)) {
    let mut visit_own = |invocation: &Invocation<'_>| {
        let keys = work::keys(invocation.command, &invocation.arguments());
        keys.into_iter().for_each(|key| visit(invocation.database, key));
    };
    match invocation.transaction().or_else(|| invocation.blocking()) {
        Some(commands) => commands.for_each(|inner| visit_own(&inner)),
        None => visit_own(invocation),
    }
}

/// Large commands with copies of their keys.
#[derive(Debug, Default)]
pub struct Job {
    /// Each command, the limit for its reply in bytes, and its keys.
    commands: Vec<(Batch, usize, Excerpt)>,
    /// When the results have this size, in bytes, the other commands are left out.
    bytes_max: usize,
    /// The memory for the commands and their results, in bytes. `None` if there is no limit.
    free_bytes: Option<usize>,
    /// Whether the commands are not part of a log entry.
    is_read: bool,
}

impl Job {
    /// The job for a command that only reads. [`steps`] must have found it large in this state of the store,
    /// which includes the check of its permissions.
    pub fn of_read(store: &Store, invocation: &Invocation<'_>) -> Job {
        // The other reads only build their reply, for which the node of the client has reserved memory.
        let free_bytes = invocation.command.properties.temporary.and(store.free_bytes());
        let mut job = Job { is_read: true, free_bytes, ..Job::default() };
        job.add(store, invocation, invocation.reply_bytes_max);
        job
    }

    /// The job for the commands of a log entry. `None` if it would be empty.
    pub fn of_entry<'a>(store: &Store, commands: impl Iterator<Item = Invocation<'a>>) -> Option<Job> {
        let mut job = Job { bytes_max: store.room().job_bytes_max(JOB_RESULT_BYTES_MAX), ..Job::default() };
        job.free_bytes = store.free_bytes().map(|free| free.saturating_add(free / TOLERANCE_DIVISOR));
        // The room of the entry is not known yet, or not exactly that of this node.
        let memory_for_reply = Some(store.room().reply_bytes_max()).filter(|bytes| *bytes < REPLY_BYTES_MAX);
        // In a transaction, the limit for a reply depends on the earlier ones. The result is still valid if
        // these use up to a sixteenth of the room.
        let inner_limit = store.version().reply_bytes_max() / 16 * 15;
        // The thread of the node changes a collection in place, which a job has to copy.
        let mut copied = 0;
        let mut add = |invocation: &Invocation<'_>, reply_bytes_max: usize| {
            let needs_entry = invocation.command.flags.has(Flags::NEEDS_ENTRY);
            // A transaction can be large although each of its commands is below the limit.
            let is_worthwhile = is_large(own_steps(store, invocation).saturating_mul(8));
            let mut fits = || {
                copied += copies::of_command(store, invocation).map_or(0, |(_, bytes)| bytes);
                job.free_bytes.is_none_or(|free| copied <= free / 2)
                    && !has_small_share(store, invocation)
                    && room::fits(store, invocation)
            };
            if is_worthwhile && !needs_entry && job.commands.len() < JOB_COMMANDS_MAX && fits() {
                job.add(
                    store,
                    invocation,
                    memory_for_reply.map_or(reply_bytes_max, |it| reply_bytes_max.min(it / 2)),
                );
            }
        };
        for invocation in commands {
            match invocation.transaction() {
                Some(commands) => commands.for_each(|inner| add(&inner, inner_limit)),
                None => add(&invocation, super::reply_limit(store.version().reply_bytes_max())),
            }
        }
        Some(job).filter(|job| !job.commands.is_empty())
    }

    fn add(&mut self, store: &Store, invocation: &Invocation<'_>, reply_bytes_max: usize) {
        let keys = work::keys(invocation.command, &invocation.arguments());
        let excerpt = Excerpt::new(store.databases().get(invocation.database), keys);
        self.commands.push((encode(invocation), reply_bytes_max, excerpt));
    }

    /// Executes the commands, until their results use too much memory. This can take seconds.
    pub fn run(self) -> Vec<Precomputed> {
        let (mut results, mut bytes) = (Vec::new(), 0);
        for (command, reply_bytes_max, excerpt) in self.commands {
            if bytes > self.bytes_max {
                break;
            }
            let invocation = command.commands().next().expect("it was added");
            let invocation = Invocation { reply_bytes_max, ..invocation };
            let free = self.free_bytes.map_or(usize::MAX, |free| free.saturating_sub(bytes));
            let mut result = excerpt.execute(command.as_bytes().to_vec(), reply_bytes_max, &|space| {
                reply(allowance::within(Some(Allowance::Memory(free)), || match invocation.command.run {
                    _ if invocation.command.flags.has(Flags::DECODES_PAYLOAD) => {
                        payloads::store_decoded(space, &invocation.arguments())
                    }
                    Run::Read(run) if self.is_read => {
                        reply_room::within(reply_bytes_max, || reply(run(space, &invocation.arguments())))
                    }
                    Run::Read(run) => run(space, &invocation.arguments()),
                    Run::Write(run) => run(space, &invocation.arguments()),
                    _ => unreachable!("a large command uses one database"),
                }))
            });
            result.needed_bytes = allowance::peak();
            let size = result.bytes();
            // A changed collection shares most of its size with the original.
            result.kept_bytes = size.min(result.needed_bytes);
            bytes += size;
            results.push(result);
        }
        results
    }
}

/// Whether a share limits the size of a command's result. A job does not know that limit.
fn has_small_share(store: &Store, invocation: &Invocation<'_>) -> bool {
    matches!(room::allowance_of(store, invocation), Some(Allowance::Size(_)))
}

/// A command as a batch, without its user and database. A job keeps it, and `take_result` compares its bytes
/// to find the result of a command.
fn encode(invocation: &Invocation<'_>) -> Batch {
    let mut batch = Batch::default();
    batch.push(invocation.command, &invocation.arguments()).expect("it was in a batch already");
    batch
}

/// Whether the results of a job are still valid. `commands`: those of their log entry, which say in which
/// databases to look.
pub fn are_current(store: &Store, results: &[Precomputed], commands: Commands<'_>) -> bool {
    let mut databases = Vec::new();
    for invocation in commands {
        match invocation.transaction() {
            Some(commands) => databases.extend(commands.map(|inner| inner.database)),
            None => databases.push(invocation.database),
        }
    }
    databases.dedup();
    results.iter().all(|result| databases.iter().any(|it| result.is_current(store.databases().get(*it))))
}

/// The reply of a read that a job has executed.
pub fn finish_read(store: &Store, result: Precomputed) -> Value {
    let (hits, misses) = result.lookups();
    store.databases().count_read(hits, misses);
    result.reply
}

/// If a job has executed this command with the same keys, repeats its writes and returns its outcome.
pub(super) fn take_result(store: &mut Store, invocation: &Invocation<'_>) -> Option<Outcome> {
    if store.precomputed().is_empty() || invocation.is_in_script || has_small_share(store, invocation) {
        return None;
    }
    let (command, space) = (encode(invocation), store.databases().get(invocation.database));
    let position = store.precomputed().iter().position(|result| {
        // A higher limit changes nothing, unless the reply has exceeded the lower one.
        let has_same_limit = result.reply_bytes_max == invocation.reply_bytes_max
            || result.reply_bytes_max < invocation.reply_bytes_max && !is_too_long(&result.reply);
        result.command == command.as_bytes()
            && has_same_limit
            && result.is_current(space)
            && !result.has_hidden_fields(space)
    })?;
    let result = store.precomputed_mut().swap_remove(position);
    let needed = result.needed_bytes;
    let is_refused =
        matches!(room::allowance_of(store, invocation), Some(Allowance::Memory(free)) if needed > free);
    if !is_refused && result.reply == does_not_fit().into() {
        // The job had less memory than the entry.
        return None;
    }
    if invocation.command.flags.has(Flags::DECODES_PAYLOAD) {
        let decoded = result.into_stored().map_err(|reply| match reply {
            Value::Error(text) => CommandError(text),
            _ => unreachable!("without an error, the job has stored a value"),
        });
        let decoded = if is_refused { Err(does_not_fit()) } else { decoded };
        let restore = |space: &mut _| payloads::restore_with(space, &invocation.arguments(), |_| decoded);
        return Some(store.databases_mut().change(invocation.database, restore));
    }
    if is_refused {
        return Some(Err(does_not_fit()));
    }
    let reply = match invocation.command.is_write() {
        true => store.databases_mut().change(invocation.database, |space| result.replay(space)),
        false => finish_read(store, result),
    };
    Some(match reply {
        Value::Error(text) => Err(CommandError(text)),
        reply => Ok(reply),
    })
}
