//! Decides what follows the outcome of a batch: replies, another attempt, or an error.

use std::borrow::Cow;

use quorate_base::limits::READ_REPLY_BYTES;
use quorate_commands::leading_reads;
use quorate_group::{ClientBatch, Outcome};
use quorate_store::Value;
use quorate_wire::resp::errors::ErrorKind;

use super::state::Attempt;
use crate::reservations::ReplySize;

/// What a connection does after an outcome.
#[derive(Debug)]
pub(crate) enum NextStep {
    /// It writes these replies, and its batch has ended.
    Reply(Vec<Value>),
    /// It writes these replies, if there are any, and submits the other commands again.
    Repeat(Vec<Value>, Repetition),
    /// It replies to each command with this error.
    Refuse(Cow<'static, str>),
    /// It waits for an element.
    Block,
}

/// The commands of a batch that were not executed.
#[derive(Debug)]
pub(crate) struct Repetition {
    pub(super) batch: Box<ClientBatch>,
    /// The room that the reply to `batch` needs, if the share of the connection is too small.
    pub(super) room: Option<ReplySize>,
    /// The commands after `batch`, if that consists of reads which are executed alone.
    pub(super) after_reads: Option<Box<ClientBatch>>,
}

/// The step after an attempt. `reserved`: the limit for its reply, if it had a reservation. `after_reads`:
/// the commands that follow it, if it had only the first reads of a batch.
#[inline]
pub(super) fn next_step(
    attempt: &Attempt,
    reserved: Option<usize>,
    after_reads: Option<Box<ClientBatch>>,
    mut outcome: Outcome,
) -> NextStep {
    if let Some(reads) = &attempt.reads {
        outcome = without_refused_reads(reads, outcome);
    }

    let (values, rest, after_reads) = match (outcome, after_reads) {
        (Outcome::Done(values), None) => return NextStep::Reply(values),
        (Outcome::Done(values), Some(rest)) => (values, rest, None),
        (Outcome::Partial(values, rest), after_reads) => (values, rest, after_reads),
        // If the first reads have failed, the commands after them get the same error.
        (Outcome::Failed(error), _) => return NextStep::Refuse(error),
        (Outcome::Blocked, _) => return NextStep::Block,
    };

    let mut repetition = Repetition { batch: rest, room: None, after_reads };
    if repetition.batch.has_large_reply && reserved.is_none_or(|bytes| bytes < READ_REPLY_BYTES) {
        repetition.room = Some(ReplySize::Long);
        return NextStep::Repeat(values, repetition);
    }

    let has_progressed = !values.is_empty();
    if !has_progressed && repetition.batch.is_write() {
        separate_leading_reads(&mut repetition);
    }
    // A write only has to be sent again.
    if !repetition.batch.is_write() {
        repetition.room = room_for_reads(attempt.room, has_progressed);
    }
    NextStep::Repeat(values, repetition)
}

/// If one of these reads has exceeded a limit that can be higher, treats it and the later ones as not
/// executed.
fn without_refused_reads(reads: &ClientBatch, mut outcome: Outcome) -> Outcome {
    let reads = &reads.request.batch;
    let Some(values) = outcome.values_mut() else { return outcome };
    let Some(count) = values.iter().take(reads.len()).position(is_refusal) else { return outcome };

    values.truncate(count);
    let rest = ClientBatch::new(reads.without_first(count));
    Outcome::Partial(std::mem::take(values), Box::new(rest))
}

fn is_refusal(value: &Value) -> bool {
    let Value::Error(error) = value else { return false };
    // The node may have added the cause.
    ErrorKind::OutOfMemory.matches(&**error) || error.starts_with(ErrorKind::ReplyTooLong.text())
}

/// Lets the first reads of a write run alone, because their reply was too large for a log entry.
fn separate_leading_reads(repetition: &mut Repetition) {
    let commands = &repetition.batch.request.batch;
    let count = leading_reads(commands);

    if count > 0 {
        repetition.after_reads = Some(Box::new(ClientBatch::new(commands.without_first(count))));
        *repetition.batch = ClientBatch::new(commands.first(count));
    }
}

/// The room for the next attempt of reads whose replies did not all fit into the room `tried`.
fn room_for_reads(tried: Option<ReplySize>, has_progressed: bool) -> Option<ReplySize> {
    match tried {
        // The next replies of a pipeline are probably large, too.
        _ if has_progressed => tried.map(|_| ReplySize::Short),
        None => Some(ReplySize::Short),
        Some(ReplySize::Short) => Some(ReplySize::Long),
        Some(ReplySize::Long | ReplySize::Longest) => Some(ReplySize::Longest),
    }
}

#[cfg(test)]
mod tests {
    use quorate_commands::Batch;

    use super::*;
    use crate::reservations::ReplySize::{Long, Longest, Short};

    fn batch(commands: &[&str]) -> Box<ClientBatch> {
        let mut batch = Batch::default();
        for command in commands {
            batch.add(&command.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        }
        Box::new(ClientBatch::new(batch))
    }

    /// The number of replies and the repetition.
    fn repeated(step: NextStep) -> (usize, Repetition) {
        let NextStep::Repeat(values, repetition) = step else { panic!("{step:?} is no repetition") };
        (values.len(), repetition)
    }

    #[test]
    fn reads_get_more_room_only_if_nothing_has_fit() {
        for (room, values, wanted) in [
            (None, 0, Some(Short)),
            (Some(Short), 0, Some(Long)),
            (Some(Long), 0, Some(Longest)),
            (None, 1, None),
            (Some(Longest), 1, Some(Short)),
        ] {
            let attempt = Attempt { room, ..Attempt::default() };
            let outcome = Outcome::Partial(vec![Value::Nil; values], batch(&["get a"]));

            assert_eq!(repeated(next_step(&attempt, None, None, outcome)).1.room, wanted, "{room:?}");
        }
    }

    #[test]
    fn the_first_reads_of_a_write_run_alone_and_the_write_follows_them() {
        let attempt = Attempt::default();
        let outcome = Outcome::Partial(Vec::new(), batch(&["get a", "get b", "del a"]));
        let (_, reads) = repeated(next_step(&attempt, None, None, outcome));
        assert_eq!((reads.batch.request.batch.len(), reads.room), (2, Some(Short)));

        let failed = Outcome::Failed("CLUSTERDOWN".into());
        assert!(matches!(next_step(&attempt, None, reads.after_reads.clone(), failed), NextStep::Refuse(_)));

        let done = Outcome::Done(vec![Value::Nil; 2]);
        let (count, write) = repeated(next_step(&attempt, None, reads.after_reads, done));
        assert_eq!((count, write.batch.request.batch.len(), write.room), (2, 1, None));
        assert!(write.batch.is_write() && write.after_reads.is_none());
    }

    #[test]
    fn a_refused_read_is_repeated_only_while_it_can_get_more_room() {
        let refusal = Value::Error(ErrorKind::ReplyTooLong.text().into());
        let outcome = || Outcome::Done(vec![Value::Nil, refusal.clone(), Value::Nil]);
        let reads = Some(batch(&["get a", "get b", "get c"]));

        let attempt = Attempt { room: Some(Long), reads, ..Attempt::default() };
        let (count, rest) = repeated(next_step(&attempt, None, None, outcome()));
        assert_eq!((count, rest.batch.request.batch.len()), (1, 2));

        let last = Attempt { room: Some(Longest), ..Attempt::default() };
        assert!(matches!(next_step(&last, None, None, outcome()), NextStep::Reply(all) if all.len() == 3));
    }
}
