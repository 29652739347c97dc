//! The changes of a connection's state from the submission of a batch to its replies.

use quorate_base::limits::{CLIENT_OPERATIONS_MIN, CLIENT_SHARE_BYTES_MIN, READ_REPLY_BYTES};
use quorate_base::lower_limits;
use quorate_base::time::Instant;
use quorate_group::{ClientBatch, Outcome, RequestNumber};
use quorate_raft::Index;
use quorate_wire::resp::ReplyWriter;

use super::next_step::{NextStep, Repetition, next_step};
use super::state::{Attempt, BlockReason, State};
use super::{Client, Pipeline};
use crate::reservations::ReplySize;
use crate::shared_replies::SharedReplies;

/// Before the outcome.
impl Client {
    /// Whether a batch must wait for the room for its reply. That limits the number of large requests in
    /// progress, behind which all others have to wait.
    pub(crate) fn must_postpone(&self, batch: &ClientBatch) -> bool {
        self.room.has_large_request()
            && self.room.reply_bytes.is_none()
            && batch.bytes() > self.room.share.memory_bytes
            && batch.blocks_until.is_none()
            && self.session.questions.is_empty()
    }

    /// Keeps a batch until there is room for its reply.
    pub(crate) fn postpone(&mut self, batch: ClientBatch, room: Option<ReplySize>) {
        self.pipeline.put_next_batch(Box::new(batch), room.or(Some(ReplySize::Short)));
    }

    /// Whether a batch could take an element that was added after its client had left, because it has waited
    /// behind earlier commands. A client that has closed only its sending side looks the same, and still
    /// wants its reply. So the batch counts as late only if others have written meanwhile.
    pub(crate) fn is_too_late(&self, batch: &ClientBatch, log_end: Index) -> bool {
        batch.blocks_until.is_some()
            && batch.is_write()
            && self.input.has_closed()
            && self.own_log_end.is_some_and(|own| own < log_end)
    }

    /// Whether the connection is closed instead of submitting its next batch, on a node that has been
    /// cut off `since` this time. Libraries look for another node only after that, and then repeat
    /// the commands that have no reply. So all earlier replies must have been sent. A client that has
    /// connected later has found no other node, or is an administrator, and gets errors that say what is
    /// wrong.
    pub(crate) fn must_leave(&self, since: Instant) -> bool {
        self.timing.connected_at < since && self.timing.began().is_none() && self.output.unsent_bytes() == 0
    }

    /// Hands a batch of this client's commands to the cluster by calling `submit`, and makes the connection
    /// wait for the outcome. `log_end` is the last index of this node's log. `room` is set if the reply is
    /// known to exceed the connection's share of the memory.
    #[inline]
    pub(crate) fn submit(
        &mut self,
        now: Instant,
        log_end: Index,
        mut batch: ClientBatch,
        room: Option<ReplySize>,
        submit: impl FnOnce(ClientBatch, &mut Pipeline) -> RequestNumber,
    ) {
        assert!(self.state.is_reading(), "a connection has one request in progress at a time");
        let is_write = batch.is_write();
        let may_block = batch.blocks_until.is_some();

        // `own_log_end` is where the log would end if only this client had written since it closed its side.
        // `is_too_late` compares that with the real end. A blocking command has a second entry, which ends
        // its wait.
        let entries = if may_block { 2 } else { u64::from(is_write) };
        let before = self.own_log_end.filter(|_| self.input.has_closed()).unwrap_or(log_end);
        self.own_log_end = Some(Index(before.0 + entries));

        // A catch-up has no commands of the client, and so no replies. It only waits until this node has
        // executed the confirmed writes.
        if batch.catch_up.is_some() {
            self.state = State::CatchingUp(submit(batch, &mut self.pipeline));
            return;
        }

        // An earlier catch-up does not cover this batch, so later commands may have to wait again.
        self.session.barrier.reset();
        // One write can wake many blocked clients with the same reply, which they then share.
        self.session.expects_equal_replies = may_block;
        self.input.note_batch();
        self.timing.begin(now, is_write);
        self.output.expect_replies(is_write);
        if may_block {
            // A client that has closed its side must not wait for an element. TCP reports a close only after
            // all earlier bytes, so further input is received into the backlog during the wait.
            batch.is_cancelled = self.input.has_closed();
            self.input.let_backlog_grow(true);
        }

        // The reply may use the memory that is reserved for it, or else the connection's share.
        let share = lower_limits::for_large(self.room.share.memory_bytes);
        batch.request.reply_bytes_max = self.room.reply_bytes.unwrap_or(share);
        quorate_commands::accept_encoded_replies(&mut batch.request.batch, self.session.settings().protocol);
        let attempt = self.attempt(&batch, room);
        self.state = State::Submitted(submit(batch, &mut self.pipeline), attempt);
    }

    #[inline]
    fn attempt(&self, batch: &ClientBatch, room: Option<ReplySize>) -> Attempt {
        let is_write = batch.is_write();
        let reply_bytes = if is_write { 0 } else { batch.request.reply_bytes_max.min(READ_REPLY_BYTES) };
        let count = batch.request.batch.len();

        // With a lower limit, the replica returns the commands that do not fit.
        let is_repeatable = self.room.reply_bytes.is_some_and(|bytes| bytes > READ_REPLY_BYTES)
            && room != Some(ReplySize::Longest)
            && self.session.migration().is_none()
            && !is_write;

        Attempt {
            may_block: batch.blocks_until.is_some(),
            room: room.filter(|_| self.room.reply_bytes.is_some()),
            reads: is_repeatable.then(|| Box::new(batch.clone())),
            bytes: batch.bytes() + reply_bytes,
            is_pipeline: count >= CLIENT_OPERATIONS_MIN || batch.bytes() >= CLIENT_SHARE_BYTES_MIN / 2,
        }
    }

    /// Submits the reads that have waited until their scripts were stored, if there are any.
    pub(crate) fn submit_after_scripts(&mut self, submit: impl FnOnce(ClientBatch) -> RequestNumber) {
        let Some(reads) = self.pipeline.take_after_scripts() else { return };
        let State::Submitted(number, _) = &mut self.state else { unreachable!("the scripts were submitted") };

        *number = submit(*reads);
    }
}

/// After the outcome.
impl Client {
    /// Whether the connection waits at the barrier. Its client does not see that outcome.
    pub(crate) fn is_catching_up(&self) -> bool {
        matches!(self.state, State::CatchingUp(_))
    }

    /// Ends the wait at the barrier with this outcome. Returns whether the connection has waited there.
    pub(crate) fn end_catch_up(&mut self, outcome: &Outcome) -> bool {
        let has_waited = self.is_catching_up();

        if has_waited {
            self.session.barrier.end(outcome);
            self.state = State::Reading;
        }
        has_waited
    }

    /// Ends the attempt in progress, unless its command has blocked. The result is for [`Client::take_step`].
    #[inline]
    pub(crate) fn end_attempt(&mut self, outcome: Outcome) -> NextStep {
        let number = self.state.request().expect("an outcome ends a request");
        let attempt = self.state.end_attempt();
        let later = self.pipeline.take_later();
        let step = next_step(&attempt, self.room.reply_bytes, later, outcome, &mut self.session.fence);

        match step {
            NextStep::Reply(_) | NextStep::Refuse(_) => self.session.fence.sources.clear(),
            NextStep::Repeat(..) => {}
            NextStep::Block => {
                self.state = State::Blocked(BlockReason::Element(number, attempt.room));
                self.timing.cancel();
            }
        }
        step
    }

    /// Carries out `step`, which was decided from the outcome of a batch: writes the replies or errors,
    /// unless CLIENT REPLY has turned them off. If the batch was executed only in part, keeps the other
    /// commands, which are submitted when the client has read these replies. `shared` is the node's table of
    /// large replies.
    #[inline]
    pub(crate) fn take_step(&mut self, step: NextStep, shared: &SharedReplies) {
        let output = self.output.buffer.writer();

        match step {
            NextStep::Reply(values) => {
                self.session.write_wanted(output, |session, output| session.write_all(values, output));
            }
            NextStep::Repeat(values, Repetition { batch, room, later }) => {
                self.session.write_wanted(output, |session, output| session.write_some(values, output));
                // `batch` is submitted next, with `room` for its reply. `later` has the commands that follow
                // it.
                if let Some(later) = later {
                    self.pipeline.put_later(later);
                }
                self.pipeline.put_next_batch(batch, room);
            }
            NextStep::Refuse(error) => {
                self.session.write_wanted(output, |session, output| session.write_errors(&error, output));
            }
            // A command such as BLPOP has begun to wait, and has no reply yet.
            NextStep::Block => {}
        }

        // The session has left large values out of the buffer, so that they are not copied.
        if !self.session.large_replies.is_empty() {
            self.output.insert_large(std::mem::take(&mut self.session.large_replies), shared);
        }
    }

    /// Writes the reply to a command that the port answers, such as CLIENT LIST.
    pub(crate) fn write(&mut self, write: impl FnOnce(&mut ReplyWriter<'_>)) {
        self.session
            .write_wanted(self.output.buffer.writer(), |session, output| session.reply(output, write));
    }
}
