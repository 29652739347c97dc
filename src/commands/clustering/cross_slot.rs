//! Finds the requests that shards would reject with CROSSSLOT, so that `quorate shard add` can warn before a
//! cluster becomes the first shard.

use quorate_base::time::Span;

use crate::batch::Batch;
use crate::context::{CommandCounts, NodeInfo};
use crate::execute::{Slots, slots_of};
use crate::invocation::Invocation;
use crate::spec::{Command, Flags, Keys, Run, Special};

/// After a command was found, its keys are not examined again for this time.
const PAUSE: Span = Span::milliseconds(1_000);

/// Records the commands of a batch that have keys of several slots. `counts` are the commands that the client
/// has sent for it: if all have at most one key, the batch is not read.
#[inline]
pub fn record_cross_slot(node: &NodeInfo, counts: &CommandCounts, batch: &Batch) {
    if node.shard.is_none() && counts.commands().any(may_have_several_keys) {
        examine(node, batch);
    }
}

fn may_have_several_keys(command: &Command) -> bool {
    match (command.keys, command.run) {
        (_, Run::Transaction | Run::Block | Run::Special(Special::Exec | Special::Once)) => true,
        (Keys::One(_), _) => command.flags.has(Flags::KEY_PATTERNS),
        (keys, _) => keys != Keys::None,
    }
}

fn examine(node: &NodeInfo, batch: &Batch) {
    let found = &mut node.statistics.borrow_mut().cross_slot;
    for invocation in batch.commands().filter(|it| may_have_several_keys(it.command)) {
        let has_one_key = match invocation.command.run {
            Run::Script { .. } => matches!(invocation.words[1], b"0" | b"1"),
            _ => matches!(invocation.command.keys, Keys::All(_)) && invocation.words.len() < 2,
        };
        let name = name_for_users(&invocation);
        let is_due = !has_one_key && found.get(name).is_none_or(|last| *last + PAUSE <= node.now);
        if is_due && slots_of(&invocation) == Slots::Several {
            found.insert(name, node.now);
        }
    }
}

/// The name of the command that the client has sent, instead of that of an internal one.
fn name_for_users(invocation: &Invocation<'_>) -> &'static str {
    match invocation.blocking().and_then(|mut inner| inner.next()) {
        Some(inner) => inner.command.name,
        None if matches!(invocation.command.run, Run::Transaction) => "exec",
        None => invocation.command.name.trim_start_matches('_'),
    }
}
