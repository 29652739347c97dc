//! What a connection waits for.
//!
//! A connection leaves [`State::Reading`] for one of the other states, and returns when that wait has ended.
//! Closing is no such state: a connection that closes still gets the replies that it waits for.

use quorate_base::time::Instant;
use quorate_group::{ClientBatch, RequestNumber};

use crate::reservations::ReplySize;

/// What a connection waits for.
#[derive(Debug, Default)]
pub(super) enum State {
    /// Its client: for the next request, or for room in the output.
    #[default]
    Reading,
    /// The memory that it has claimed for a large request or reply. Nothing is read meanwhile.
    AwaitingRoom { since: Instant },
    /// The end of this request at the [`Barrier`](quorate_group::Barrier).
    CatchingUp(RequestNumber),
    /// The outcome of a batch.
    Submitted(RequestNumber, Attempt),
    /// An event that may take long. `CLIENT LIST` shows the flag `b`.
    Blocked(BlockReason),
}

/// What a blocked connection waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum BlockReason {
    /// An element for a command such as BLPOP, which was submitted with this room for its reply.
    Element(RequestNumber, Option<ReplySize>),
    /// The server to which MIGRATE sends keys.
    Target,
    /// A time: the end of CLIENT PAUSE, or the next step of WAIT, SYNC or SAVE.
    Time,
}

/// One submission of a batch. A batch needs several if its replies exceed their room.
#[derive(Debug, Default)]
pub(super) struct Attempt {
    /// Whether the batch is a command such as BLPOP.
    pub(super) may_block: bool,
    /// The room for the reply, if the share of the connection was too small.
    pub(super) room: Option<ReplySize>,
    /// A copy of the reads, if they can be repeated with more room.
    pub(super) reads: Option<Box<ClientBatch>>,
    /// The size of the batch and of the room for its reply, in bytes.
    pub(super) bytes: usize,
    /// Whether it counts in [`Usage::pipelines`](crate::client_memory::Usage::pipelines).
    pub(super) is_pipeline: bool,
}

impl State {
    pub(super) fn is_reading(&self) -> bool {
        matches!(self, State::Reading)
    }

    pub(super) fn is_blocked(&self) -> bool {
        matches!(self, State::Blocked(_))
    }

    /// The request whose outcome the connection waits for.
    pub(super) fn request(&self) -> Option<RequestNumber> {
        match self {
            State::CatchingUp(number)
            | State::Submitted(number, _)
            | State::Blocked(BlockReason::Element(number, _)) => Some(*number),
            State::Reading | State::AwaitingRoom { .. } | State::Blocked(_) => None,
        }
    }

    /// That request, if it is a command such as BLPOP.
    pub(super) fn blocking_request(&self) -> Option<RequestNumber> {
        match self {
            State::Submitted(number, Attempt { may_block: true, .. })
            | State::Blocked(BlockReason::Element(number, _)) => Some(*number),
            _ => None,
        }
    }

    /// The attempt in progress. A blocked command has none, because it holds no memory here.
    pub(super) fn attempt(&self) -> Option<&Attempt> {
        if let State::Submitted(_, attempt) = self { Some(attempt) } else { None }
    }

    /// Ends the wait for a batch or for the target of MIGRATE, and returns the attempt that has ended.
    pub(super) fn end_attempt(&mut self) -> Attempt {
        match std::mem::take(self) {
            State::Submitted(_, attempt) => attempt,
            State::Blocked(BlockReason::Element(_, room)) => Attempt { room, ..Attempt::default() },
            State::Blocked(BlockReason::Target) => Attempt::default(),
            state => unreachable!("a connection in the state {state:?} has no attempt"),
        }
    }
}
