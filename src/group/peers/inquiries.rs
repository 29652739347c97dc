//! The connections for [inquiries](crate::members::auto_membership). Each carries one inquiry and its answer.

use std::collections::BTreeMap;

use quorate_base::time::Instant;

use crate::members::auto_membership::message::{MESSAGE_BYTES_MAX, is_complete};
use crate::members::auto_membership::{Question, Reply};
use crate::{Action, Buffers, ConnectionId, Read, Received};

/// The inquiries in progress.
#[derive(Debug, Default)]
pub(crate) struct Inquiries {
    /// The inquiries of other nodes. Their connections are closed with the answer.
    pub(crate) received: Vec<(ConnectionId, Vec<u8>)>,
    /// The inquiries of this node that have no connection yet.
    pub(crate) questions: Vec<Question>,
    /// Their results.
    pub(crate) replies: Vec<Reply>,
    /// The last node of this cluster that has sent a probe, and its address.
    pub(crate) prober: Option<(quorate_raft::NodeId, Box<str>)>,
    open: BTreeMap<ConnectionId, Asking>,
}

/// A connection that this node has opened.
#[derive(Debug)]
struct Asking {
    question: Question,
    buffers: Buffers,
    is_readable: bool,
}

impl Inquiries {
    /// Opens connections for new inquiries, and closes those that have taken too long.
    pub(super) fn open_connections(
        &mut self,
        now: Instant,
        next_id: &mut impl FnMut() -> ConnectionId,
        actions: &mut Vec<Action>,
    ) {
        let late = self.open.extract_if(.., |_, asking| asking.question.until <= now);
        actions.extend(late.map(|(connection, _)| Action::Close(connection, Vec::new())));
        for question in self.questions.drain(..) {
            let connection = next_id();
            actions.push(Action::Connect(connection, question.address.clone()));
            self.open
                .insert(connection, Asking { question, buffers: Buffers::default(), is_readable: false });
        }
    }

    /// Whether no inquiry or reply waits to be handled.
    pub(super) fn is_idle(&self) -> bool {
        self.received.is_empty() && self.replies.is_empty()
    }

    pub(super) fn opened(&mut self, connection: ConnectionId) {
        if let Some(Asking { question, buffers, .. }) = self.open.get_mut(&connection) {
            buffers.output().append(&mut question.bytes);
        }
    }

    pub(super) fn disconnected(&mut self, connection: ConnectionId, cause: &str) {
        let failed = self.open.remove(&connection);
        self.replies.extend(failed.map(|asking| (asking.question.nonce, Err(cause.to_owned()))));
    }

    pub(super) fn mark_readable(&mut self, connection: ConnectionId) {
        if let Some(asking) = self.open.get_mut(&connection) {
            asking.is_readable = true;
        }
    }

    pub(super) fn reads(&self, reads: &mut Vec<Read>) {
        let readable = self.open.iter().filter(|(_, asking)| asking.is_readable);
        reads.extend(readable.map(|(id, _)| Read { connection: *id, budget: MESSAGE_BYTES_MAX }));
    }

    /// Collects the answer, and returns the action that closes its connection when it is complete.
    pub(super) fn receive(
        &mut self,
        connection: ConnectionId,
        bytes: &[u8],
        end: Received,
    ) -> Option<Action> {
        let asking = self.open.get_mut(&connection)?;
        asking.buffers.receive(bytes);
        asking.is_readable = end == Received::More;
        if end != Received::End && !is_complete(asking.buffers.input()) {
            return None;
        }
        self.replies.push((asking.question.nonce, Ok(asking.buffers.input().to_vec())));
        self.open.remove(&connection);
        Some(Action::Close(connection, Vec::new()))
    }

    pub(super) fn buffers(&mut self, connection: ConnectionId) -> Option<&mut Buffers> {
        self.open.get_mut(&connection).map(|asking| &mut asking.buffers)
    }

    /// The connections with unsent output.
    pub(super) fn unsent(&self) -> impl Iterator<Item = ConnectionId> {
        self.open.iter().filter(|(_, asking)| !asking.buffers.unsent().is_empty()).map(|(id, _)| *id)
    }

    /// Whether a turn is needed now.
    pub(super) fn has_work(&self) -> bool {
        !self.questions.is_empty() || !self.replies.is_empty() || self.open.values().any(|it| it.is_readable)
    }
}
