//! The changes of a connection's state between the steps of WAIT, SYNC, MIGRATE and SAVE, and during
//! CLIENT PAUSE.

use quorate_base::time::{Instant, Span};
use quorate_group::{ClientBatch, Notice, Outcome};
use quorate_store::Value;

use super::Client;
use super::state::{BlockReason, State};
use crate::rdb_transfer::{Next, RdbTransfer};
use crate::replica_wait::ReplicaWait;
use crate::reservations::ReplySize;
use crate::session::Operation;

impl Client {
    /// Pauses a WAIT before it asks the leader again how many nodes have the writes.
    pub(crate) fn pause_wait(&mut self, wait: ReplicaWait) {
        self.state.end_attempt();
        self.pipeline.put_next_batch(Box::new(wait.batch()), None);
        self.session.operation = Some(Operation::Wait(Box::new(wait)));
        self.pause();
    }

    /// Lets a WAIT that pauses end with the next answer of the leader. Returns whether there is one.
    pub(crate) fn end_wait(&mut self) -> bool {
        let is_paused = self.state.request().is_none();
        let Some(Operation::Wait(wait)) = self.session.operation.as_mut().filter(|_| is_paused) else {
            return false;
        };

        wait.until = Instant(0);
        true
    }

    /// Continues SYNC, which sends an RDB file to the client and reads the snapshot with one request after
    /// another. Passes the outcome of the last request to `transfer`, and queues the next request, unless the
    /// transfer has ended. `notices` gets warnings for the operator.
    ///
    /// Returns a pause if the next request has to wait. The caller resumes the connection after that time.
    pub(crate) fn continue_transfer(
        &mut self,
        transfer: Box<RdbTransfer>,
        outcome: &Outcome,
        notices: &mut Vec<Notice>,
    ) -> Option<Span> {
        self.state.end_attempt();
        self.timing.cancel();

        match transfer.handle(outcome, self.output.buffer.writer(), notices) {
            Next::Request(transfer, pause) => {
                self.pipeline.put_next_batch(Box::new(transfer.batch()), None);
                self.session.operation = Some(Operation::Sync(transfer));
                if pause > Span(0) {
                    self.pause();
                    return Some(pause);
                }
            }
            Next::Error(error) => self.write(|reply| reply.error(&error)),
            Next::Close => self.session.close(),
        }
        None
    }

    /// Lets the next turn submit this batch of a MIGRATE.
    pub(crate) fn submit_next(&mut self, batch: ClientBatch, is_reply_large: bool) {
        let tried = self.state.end_attempt().room;
        let room = tried.map_or(ReplySize::Short, |_| ReplySize::Longest);

        self.pipeline.put_next_batch(Box::new(batch), is_reply_large.then_some(room));
    }

    /// A MIGRATE begins to wait for the other server.
    pub(crate) fn await_target(&mut self, now: Instant) {
        self.state.end_attempt();
        self.state = State::Blocked(BlockReason::Target);
        self.session.migration_mut().expect("it is a step of MIGRATE").restart_timeout(now);
    }

    /// Ends a MIGRATE with this reply.
    pub(crate) fn end_migration(&mut self, reply: Value) {
        self.state.end_attempt();
        self.session.operation = None;

        let output = self.output.buffer.writer();
        self.session.write_wanted(output, |session, output| session.write_all(vec![reply], output));
    }

    /// Whether the next request was deferred although the connection waits for neither a batch nor room.
    pub(crate) fn may_pause(&self) -> bool {
        self.pipeline.has_deferred()
            && matches!(self.state, State::Reading | State::Blocked(BlockReason::Time))
    }

    /// Blocks the connection until [`Client::resume`].
    pub(crate) fn pause(&mut self) {
        assert!(matches!(self.state, State::Reading | State::Blocked(BlockReason::Time)), "{:?}", self.state);

        self.state = State::Blocked(BlockReason::Time);
        self.timing.cancel();
    }

    /// Ends a pause, if there is one.
    pub(crate) fn resume(&mut self) {
        if let State::Blocked(BlockReason::Time) = self.state {
            self.state = State::Reading;
        }
    }

    /// Whether the client has disconnected while it was blocked. MIGRATE, SAVE, and a WAIT with a timeout,
    /// continue: the client may have closed only its side, and the commands after them have to be executed.
    #[inline]
    pub(crate) fn has_left(&self) -> bool {
        self.is_blocked()
            && self.input.has_closed()
            && match &self.session.operation {
                Some(Operation::Wait(wait)) => wait.until == Instant(u64::MAX),
                Some(Operation::Migrate(_) | Operation::Save(_)) => false,
                Some(Operation::Sync(_)) | None => true,
            }
    }
}
