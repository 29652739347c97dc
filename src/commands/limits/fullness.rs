//! Which writes the leader refuses when the memory or the disks are full.
//!
//! Consumers of queues write a little before they delete: a pending entry, a lock, a job in another list. So
//! they may use a margin above the capacity. If the effect of a request depends on the data, the leader only
//! marks it with a [`Shortage`], and `execute::margin` decides on every node.
//!
//! # Known limitations
//!
//! * A producer that also removes something looks like a consumer, and can use up the margin.

#![expect(clippy::redundant_closure_for_method_calls, reason = "a method would accept only one lifetime")]

use quorate_store::{ClusterVersion, Rule};

use crate::batch::Batch;
use crate::invocation::Invocation;
use crate::limits::shortage::Shortage;
use crate::properties::WhenFull;
use crate::spec::{Categories, Command, Flags, Run};
use crate::table::find_name;

/// The arguments with which a worker reports its status or takes a lock have at most this size, in bytes.
const STATUS_BYTES_MAX: usize = 256;

/// How full the memory or the disks are.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Fullness {
    /// The keys exceed `maxmemory`. The same commands are refused as in Redis.
    Maxmemory,
    /// The keys exceed the capacity. Producers are refused, and consumers continue in a margin.
    Full,
    /// The margin is used up, too. Nothing can grow without a bound.
    Exhausted,
}

/// Copies a batch, and replaces the selected commands that must not run at this fullness by `_oom`. A
/// transaction or `_block` is replaced as a whole. With `is_disk`, the errors name the disks, which needs
/// cluster version 7. Before cluster version 8, [`Fullness::Full`] refuses the same as `maxmemory`.
#[must_use]
pub fn refuse_growth(
    batch: &Batch,
    fullness: Fullness,
    is_disk: bool,
    version: ClusterVersion,
    is_selected: impl Fn(&Invocation<'_>) -> bool,
) -> Batch {
    let (oom, mut altered) = (find_name(b"_oom").expect("it is in the table"), batch.for_same_client());
    let is_exhausted = fullness == Fullness::Exhausted;
    let has_margin = fullness != Fullness::Maxmemory && version.has(Rule::ConsumerMargin);
    if has_margin && !batch.is_read_only() {
        altered.set_shortage(Shortage { is_exhausted, is_disk });
    }
    for invocation in batch.commands() {
        if !has_margin && invocation.contains(|it| matches!(it.command.run, Run::Script { .. })) {
            // Only the script knows which commands it executes.
            altered.set_memory_full();
        }
        altered.select(invocation.database);
        let is_refused = match (has_margin, is_exhausted) {
            (false, false) => invocation.contains(|it| it.may_grow()),
            (false, true) => invocation.contains(|it| it.may_grow() || it.grows_in_margin()),
            (true, false) => {
                is_producer(&invocation) && !may_report_status(&invocation) && !invocation.takes_lock()
            }
            (true, true) => is_producer(&invocation) || crate::etcd::grants_lease(&invocation),
        };
        let pushed = if is_refused && is_selected(&invocation) {
            // With the argument `exec`, `_oom` returns the error of a transaction.
            let words = [invocation.transaction().map(|_| &b"exec"[..]), is_disk.then_some(b"disk")];
            altered.push_marked(invocation.mark(), oom, &words.into_iter().flatten().collect::<Vec<_>>())
        } else {
            altered.push_marked(invocation.mark(), invocation.command, &invocation.arguments())
        };
        pushed.expect("the command was in a batch already, so it is not too large");
    }
    altered
}

/// Replaces the commands that Redis refuses at `maxmemory`; see [`refuse_growth`].
#[must_use]
pub fn without_growth(batch: &Batch) -> Batch {
    without_growth_of(batch, |_| true)
}

/// Like [`without_growth`], but keeps the commands that are not selected.
#[must_use]
pub fn without_growth_of(batch: &Batch, is_selected: impl Fn(&Invocation<'_>) -> bool) -> Batch {
    refuse_growth(batch, Fullness::Maxmemory, false, ClusterVersion::default(), is_selected)
}

/// Like [`without_growth_of`], but the error says that the disks are too small. Needs cluster version 7.
#[must_use]
pub fn without_growth_on_disk(batch: &Batch, is_selected: impl Fn(&Invocation<'_>) -> bool) -> Batch {
    refuse_growth(batch, Fullness::Maxmemory, true, ClusterVersion::default(), is_selected)
}

/// Whether a command or a transaction adds data, and is not known as that of a consumer.
pub(crate) fn is_producer(request: &Invocation<'_>) -> bool {
    request.contains(|it| it.adds_data())
        && !request.contains(|it| it.command.consumes())
        && !reserves_job(request)
}

/// Whether a transaction adds to a hash and to a sorted set, and otherwise only to sets. In this way, Celery
/// and RQ record a job and its deadline after they have taken it from its list. A refusal would lose the job.
fn reserves_job(request: &Invocation<'_>) -> bool {
    let types = [Categories::HASH, Categories::SORTEDSET, Categories::SET];
    request.contains(|it| it.adds_to(Categories::HASH))
        && request.contains(|it| it.adds_to(Categories::SORTEDSET))
        && !request.contains(|it| it.adds_data() && !types.iter().any(|category| it.adds_to(*category)))
}

/// Whether a request adds only a few bytes to hashes, like the heartbeat of a worker.
fn may_report_status(request: &Invocation<'_>) -> bool {
    !request.contains(|it| it.adds_data() && (!it.adds_to(Categories::HASH) || !it.is_short()))
}

impl Invocation<'_> {
    /// Whether this command has a property. For a transaction or `_block`, whether one of its commands does.
    pub(crate) fn contains(&self, has_property: impl Fn(&Invocation<'_>) -> bool) -> bool {
        match self.transaction().or_else(|| self.blocking()) {
            Some(mut commands) => commands.any(|inner| has_property(&inner)),
            None => has_property(self),
        }
    }

    /// Whether it may need more memory, but is allowed in the margin.
    pub(crate) fn grows_in_margin(&self) -> bool {
        self.command.properties.when_full.is_some() || crate::etcd::grants_lease(self)
    }

    /// Whether it may need more memory, and is not allowed in the margin by itself.
    pub(crate) fn adds_data(&self) -> bool {
        self.may_grow() && self.command.properties.when_full.is_none()
    }

    /// Whether it takes a lock that expires. A worker of RQ ends if that fails with an error.
    pub(crate) fn takes_lock(&self) -> bool {
        self.command.properties.takes_lock.is_some_and(|takes| takes(&self.words)) && self.is_short()
    }

    fn is_short(&self) -> bool {
        self.words.iter().map(|word| word.len()).sum::<usize>() <= STATUS_BYTES_MAX
    }

    /// Whether it adds its arguments to a collection of this type.
    fn adds_to(&self, category: Categories) -> bool {
        let Command { explicit_categories, flags, .. } = self.command;
        self.adds_data() && explicit_categories.has(category) && !flags.has(Flags::COPIES_VALUES)
    }
}

impl Command {
    /// Whether it gives entries of a stream to consumers.
    pub(crate) fn delivers(&self) -> bool {
        matches!(self.properties.when_full, Some(WhenFull::Delivers(_)))
    }

    /// Whether it removes, moves, delivers or acknowledges data.
    pub(crate) fn consumes(&self) -> bool {
        match self.properties.when_full {
            Some(WhenFull::Moves | WhenFull::Delivers(_)) => true,
            Some(WhenFull::Expiry | WhenFull::Metadata) => false,
            None => {
                matches!(self.run, Run::Write(_) | Run::WriteDatabases(_)) && !self.flags.has(Flags::DENYOOM)
            }
        }
    }
}
