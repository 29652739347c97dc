//! Decides what follows the outcome of a batch: replies, another attempt, or an error.

use std::borrow::Cow;

use quorate_base::limits::READ_REPLY_BYTES;
use quorate_commands::{Run, leading_reads};
use quorate_group::{ClientBatch, Outcome};
use quorate_store::Value;
use quorate_wire::resp::errors::{AFTER_REFUSAL, DISCARDED, ErrorKind};

use super::state::Attempt;
use crate::reservations::ReplySize;
use crate::write_fence::WriteFence;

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
    /// The commands after `batch`, if that is executed alone.
    pub(super) later: Option<Box<ClientBatch>>,
}

impl Repetition {
    /// Lets the first `count` commands run alone, if there are any, and others follow.
    fn separate(&mut self, count: usize) {
        if count == 0 || count >= self.batch.request.batch.len() {
            return;
        }

        self.join();
        let commands = &self.batch.request.batch;
        self.later = Some(Box::new(ClientBatch::new(commands.without_first(count))));
        self.batch.request.batch = commands.first(count);
    }

    /// Puts the later commands back into the batch.
    fn join(&mut self) {
        let Some(later) = self.later.take() else { return };
        let commands = &mut self.batch.request.batch;

        for it in later.request.batch.commands() {
            commands.select(it.database);
            commands.push_marked(it.mark(), it.command, &it.arguments()).expect("it was in this batch");
        }
    }
}

/// Decides what a connection does with the outcome of one `attempt` to execute its batch: reply, submit the
/// unexecuted commands again, reply with an error, or wait for an element.
///
/// `reserved` is the memory that was reserved for the reply, in bytes. `later` has the commands that were
/// held back, if the attempt had only the first ones of the batch. `fence` refuses writes to the keys of a
/// command whose result did not fit, such as the LTRIM behind a failed LRANGE.
#[inline]
pub(super) fn next_step(
    attempt: &Attempt,
    reserved: Option<usize>,
    later: Option<Box<ClientBatch>>,
    mut outcome: Outcome,
    fence: &mut WriteFence,
) -> NextStep {
    // `attempt.reads` is set if the reads can be repeated with more memory. A read that has failed for lack
    // of memory then counts as not executed.
    if let Some(reads) = &attempt.reads {
        outcome = without_refused_reads(reads, outcome);
    }

    if let Some(values) = outcome.values_mut() {
        // An error about a result that did not fit raises the fence.
        fence.note_replies(values);
    }

    // `batch` has the commands that are submitted next.
    let (mut values, batch, later) = match (outcome, later) {
        (Outcome::Done(values), None) => return NextStep::Reply(values),
        (Outcome::Done(values), Some(later)) => (values, later, None),
        (Outcome::Partial(values, rest), later) => (values, rest, later),
        // If the first commands have failed, those after them get the same error.
        (Outcome::Failed(error), _) => return NextStep::Refuse(error),
        (Outcome::Blocked, _) => return NextStep::Block,
    };

    let mut repetition = Repetition { batch, room: None, later };
    // The first of the remaining commands get errors, as long as the fence stops them.
    if fence.is_up() {
        values.extend(refuse_stopped_writes(&mut repetition, fence));
        if repetition.batch.is_empty() {
            return NextStep::Reply(values);
        }
    }

    // The next attempt may need more memory for its reply, above all if this one has returned no value.
    choose_room(attempt, reserved, !values.is_empty(), &mut repetition);
    NextStep::Repeat(values, repetition)
}

/// Sets the room for the next attempt. Commands with a large reply run without the writes behind them, which
/// could not be refused in the same log entry.
fn choose_room(attempt: &Attempt, reserved: Option<usize>, has_progressed: bool, rest: &mut Repetition) {
    let is_stuck = !has_progressed && rest.batch.is_write();
    let reads = if is_stuck { leading_reads(&rest.batch.request.batch) } else { 0 };

    if rest.batch.has_large_reply && reserved.is_none_or(|bytes| bytes < READ_REPLY_BYTES) {
        rest.room = Some(ReplySize::Long);
        return rest.separate(usize::from(is_stuck && reads == 0));
    }

    // The reply to these reads was too large for a log entry.
    rest.separate(reads);
    // A write only has to be sent again.
    if !rest.batch.is_write() {
        rest.room = room_for_reads(attempt.room, has_progressed);
    }
}

/// Removes the first commands while the fence stops them, and returns their errors. Those up to the next
/// stopped one run alone, because replies are written in order.
#[cold]
fn refuse_stopped_writes(rest: &mut Repetition, fence: &mut WriteFence) -> Vec<Value> {
    rest.join();

    let mut errors = Vec::new();
    for write in rest.batch.request.batch.commands().take_while(|it| fence.stops(it)) {
        let prefix = if let Run::Transaction = write.command.run { DISCARDED } else { "" };
        errors.push(Value::Error(format!("{prefix}{AFTER_REFUSAL}").into()));
    }
    if !errors.is_empty() {
        fence.note_replies(&errors);
        *rest.batch = ClientBatch::new(rest.batch.request.batch.without_first(errors.len()));
    }

    let allowed = rest.batch.request.batch.commands().take_while(|it| !fence.stops(it)).count();
    rest.separate(allowed);
    errors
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
    use std::assert_matches;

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

    /// The step on a connection whose fence is down.
    fn next_step(
        attempt: &Attempt,
        reserved: Option<usize>,
        later: Option<Box<ClientBatch>>,
        outcome: Outcome,
    ) -> NextStep {
        super::next_step(attempt, reserved, later, outcome, &mut WriteFence::default())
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
        assert_matches!(next_step(&attempt, None, reads.later.clone(), failed), NextStep::Refuse(_));

        let done = Outcome::Done(vec![Value::Nil; 2]);
        let (count, write) = repeated(next_step(&attempt, None, reads.later, done));
        assert_eq!((count, write.batch.request.batch.len(), write.room), (2, 1, None));
        assert!(write.batch.is_write() && write.later.is_none());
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
        assert_matches!(next_step(&last, None, None, outcome()), NextStep::Reply(all) if all.len() == 3);
    }

    /// The names of the commands that are submitted next.
    fn names(repetition: &Repetition) -> Vec<&'static str> {
        repetition.batch.request.batch.commands().map(|it| it.command.name).collect()
    }

    /// The fence of a connection whose batch begins with `LRANGE a`.
    fn fence_after_read() -> WriteFence {
        let mut fence = WriteFence::default();
        for read in batch(&["lrange a 0 -1"]).request.batch.commands() {
            fence.sources.add(0, read.database, read.command, &read.arguments());
        }
        fence
    }

    #[test]
    fn the_writes_to_a_source_get_errors_and_the_commands_between_them_run() {
        let mut fence = fence_after_read();
        let mut step =
            |later, outcome| super::next_step(&Attempt::default(), None, later, outcome, &mut fence);
        let refusal = Value::Error(ErrorKind::ReplyTooLong.text().into());

        let rest = batch(&["del a", "del b a", "get a", "del b", "del a"]);
        let (count, others) = repeated(step(None, Outcome::Partial(vec![refusal], rest)));
        assert_eq!((count, names(&others)), (3, vec!["get", "del"]));

        let (_, last) = repeated(step(others.later, Outcome::Partial(vec![Value::Nil], batch(&["del b"]))));
        assert_eq!(names(&last), ["del"]);

        let end = step(last.later, Outcome::Done(vec![Value::Nil]));
        let wanted = [Value::Nil, Value::Error(AFTER_REFUSAL.into())];
        assert_matches!(&end, NextStep::Reply(values) if *values == wanted);
    }

    #[test]
    fn other_errors_stop_no_write() {
        for error in [
            "OOM command not allowed when used memory > 'maxmemory'.",
            "ERR no such key",
            "ERR key exceeds maximum allowed size",
        ] {
            let outcome = Outcome::Partial(vec![Value::Error(error.into())], batch(&["del a", "get a"]));
            let step = super::next_step(&Attempt::default(), None, None, outcome, &mut fence_after_read());

            let (count, rest) = repeated(step);
            assert_eq!((count, names(&rest)), (1, vec!["del", "get"]));
        }
    }

    #[test]
    fn a_write_with_a_large_reply_runs_alone() {
        let rest = ClientBatch { has_large_reply: true, ..*batch(&["lpop a 9", "del b"]) };
        let outcome = Outcome::Partial(Vec::new(), Box::new(rest));
        let (_, first) = repeated(next_step(&Attempt::default(), None, None, outcome));

        assert_eq!((names(&first), first.room), (vec!["lpop"], Some(Long)));
        assert_eq!(first.later.map(|later| later.request.batch.len()), Some(1));
    }
}
