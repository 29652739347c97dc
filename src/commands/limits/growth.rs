//! Estimates how much memory commands will need, before they are executed.
//!
//! The estimates decide when a write is appended to the log, or executed. They do not change its result.

use std::collections::BTreeMap;
use std::ops::Add;

use quorate_store::{ClusterVersion, Store, indexes};

use crate::batch::{Batch, Commands};
use crate::invocation::Invocation;
use crate::keyspace::search::memory as index_memory;
use crate::keyspace::{copies, work};
use crate::spec::{Flags, Run};

/// The memory for a key or an element in addition to its bytes, for each argument of a command.
const BYTES_PER_ARGUMENT: usize = 48;

/// [`padding_of`] ignores shorter strings, so that it takes little time for ordinary requests.
const PADDED_BYTES_MIN: usize = 4 << 10;

/// How much memory commands may need.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Growth {
    /// The memory that follows from the arguments, and from the present values of the keys, in bytes.
    pub bytes: usize,
    /// The number of commands that can need much more, such as scripts.
    pub unpredictable: usize,
}

impl Add for Growth {
    type Output = Growth;

    fn add(self, other: Growth) -> Growth {
        let bytes = self.bytes.saturating_add(other.bytes);
        Growth { bytes, unpredictable: self.unpredictable + other.unpredictable }
    }
}

impl Growth {
    /// The estimate for a command, or for all commands of a transaction. It is empty for commands that
    /// add nothing, such as GET and DEL.
    pub fn of(store: &Store, invocation: &Invocation<'_>) -> Growth {
        match invocation.transaction().or_else(|| invocation.blocking()) {
            Some(commands) => {
                commands.map(|inner| of_command(store, &inner)).fold(Growth::default(), Add::add)
            }
            None => of_command(store, invocation),
        }
    }
}

fn of_command(store: &Store, invocation: &Invocation<'_>) -> Growth {
    let (command, arguments) = (invocation.command, invocation.arguments());
    let is_script = matches!(command.run, Run::Script { is_readonly: false });
    if !is_script && !invocation.may_grow() && !invocation.grows_in_margin() {
        return Growth::default();
    }
    let own_bytes: usize = arguments.iter().map(|argument| argument.len() + BYTES_PER_ARGUMENT).sum();
    let key_bytes = || {
        let keys = work::keys(command, &arguments);
        keys.iter().map(|key| store.databases().memory_of(invocation.database, key)).sum()
    };
    let padding = |length: usize| length.min(store.version().value_bytes_max()).saturating_sub(key_bytes());
    let (more_bytes, is_unpredictable) = if is_script || command.flags.has(Flags::UNKNOWN_GROWTH) {
        (0, true)
    } else if command.flags.has(Flags::COPIES_VALUES) {
        (key_bytes(), true)
    } else if let Some(growth) = command.properties.growth {
        // Such a command adds less than it returns.
        let bytes = growth(store.databases().get(invocation.database), &arguments);
        (bytes.min(store.room().reply_bytes_max()), false)
    } else {
        (padded_length(invocation).map_or(0, padding), false)
    };
    let index_bytes =
        if indexes::exist(store) { index_memory::growth(store, invocation, own_bytes) } else { 0 };
    Growth { bytes: own_bytes + more_bytes + index_bytes, unpredictable: usize::from(is_unpredictable) }
}

/// By how many bytes these commands lengthen strings, to write at an offset. A short request can need
/// gigabytes in this way. Unlike [`Growth`], this counts each key once.
pub fn padding_of(store: &Store, batch: &Batch) -> usize {
    if !batch.may_pad {
        return 0;
    }
    let mut lengths = BTreeMap::new();
    let mut add = |invocation: &Invocation<'_>| {
        let counted = PADDED_BYTES_MIN..=store.version().value_bytes_max();
        if let Some(length) = padded_length(invocation).filter(|length| counted.contains(length))
            && let Ok(key) = invocation.arguments().key(0)
        {
            let longest = lengths.entry((invocation.database, key)).or_insert(length);
            *longest = length.max(*longest);
        }
    };
    for invocation in batch.commands() {
        match invocation.transaction() {
            Some(commands) => commands.for_each(|inner| add(&inner)),
            None => add(&invocation),
        }
    }
    let paddings = lengths
        .iter()
        .map(|((database, key), length)| length.saturating_sub(store.databases().memory_of(*database, key)));
    paddings.fold(0, usize::saturating_add)
}

/// What these commands copy at most of collections that share their memory, in bytes. The room of a script
/// limits its copies.
pub fn copied_bytes(store: &Store, commands: Commands<'_>) -> usize {
    let of_one = |invocation: Invocation<'_>| match invocation.transaction() {
        Some(inner) => copied_bytes(store, inner),
        None => copies::of_command(store, &invocation).map_or(0, |(_, bytes)| bytes),
    };
    commands.map(of_one).sum()
}

/// Whether a batch has an FT.CREATE outside of scripts.
pub fn creates_index(batch: &Batch) -> bool {
    let creates = |request: Invocation<'_>| request.contains(|it| it.command.name == "ft.create");
    batch.version() >= ClusterVersion::V10 && batch.commands().any(creates)
}

/// Up to which byte a command fills its string.
pub(crate) fn padded_length(invocation: &Invocation<'_>) -> Option<usize> {
    invocation.command.properties.padding?(&invocation.words)
}

#[cfg(test)]
mod tests {
    use quorate_store::ClusterTime;

    use super::*;
    use crate::{Batch, Update, apply, transaction};

    #[test]
    fn short_commands_that_need_much_memory_are_recognized() {
        let mut store = Store::latest();
        let entry = Update::encode(ClusterTime(0), None, &Batch::one(&["set", "long", &"x".repeat(50_000)]));
        apply(&mut store, &Update::decode(&entry).unwrap());
        let mut all = Batch::default();
        let estimate = |batch: &Batch| {
            let growth = Growth::of(&store, &batch.commands().next().unwrap());
            (growth.bytes / 10_000, growth.unpredictable)
        };
        for (words, expected) in [
            (&["set", "a", &"x".repeat(30_000)][..], (3, 0)),
            (&["setrange", "a", "70000", "x"], (7, 0)),
            (&["setrange", "long", "40000", "x"], (0, 0)),
            (&["setbit", "a", "160000", "1"], (2, 0)),
            (&["copy", "long", "a"], (5, 1)),
            (&["eval", "return 1", "0"], (0, 1)),
            (&["eval_ro", "return 1", "0"], (0, 0)),
        ] {
            assert_eq!(estimate(&Batch::one(words)), expected, "{}", words[0]);
            all.add(words);
        }
        assert_eq!(estimate(&transaction(&[], &all).unwrap()), (17, 2));
        let delete = Batch::one(&["del", "long"]);
        assert_eq!(Growth::of(&store, &delete.commands().next().unwrap()), Growth::default());
    }
}
