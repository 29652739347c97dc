//! The changes of one master on their way to the cluster.

use std::sync::Arc;
use std::time::Duration;

use quorate_console::Failure;
use quorate_net::Address;
use quorate_runtime::Clock;

use super::changes::Changes;
use super::progress::Position;
use super::spool::Spool;

/// The changes of a master. When it is dropped, its connection ends.
pub(super) struct MasterChanges {
    pub(super) address: Address,
    /// How far the cluster has got.
    pub(super) position: Position,
    spool: Arc<Spool>,
    /// The bytes after the position that were read from the spool.
    pending: Vec<u8>,
    /// Their number when they last contained no complete command or transaction.
    incomplete: usize,
}

/// What a master has sent.
pub(super) enum Next {
    Changes(Changes),
    Nothing,
    /// The connection was lost for this reason.
    End(String),
}

impl MasterChanges {
    pub(super) fn new(address: Address, position: Position, spool: Arc<Spool>) -> MasterChanges {
        MasterChanges { address, position, spool, pending: Vec::new(), incomplete: 0 }
    }

    /// The next complete changes. Waits up to `patience` for each piece of them. `is_one_of_many`: whether
    /// the source or the cluster has several parts; see [`Changes::read`].
    pub(super) fn next(&mut self, patience: Duration, is_one_of_many: bool) -> Result<Next, Failure> {
        loop {
            // Do not try again after each piece of a long command.
            let is_enough = self.pending.len() >= 2 * self.incomplete || self.spool.unread() == 0;
            if self.pending.len() > self.incomplete && is_enough {
                let now = Clock::start().present().wall.0;
                let changes = Changes::read(&self.pending, self.position.database, now, is_one_of_many);
                let invalid =
                    |error| Failure::damaged(format!("{} has sent invalid data: {error}", self.address));
                let changes = changes.map_err(invalid)?;
                if changes.bytes > 0 {
                    return Ok(Next::Changes(changes));
                }
                self.incomplete = self.pending.len();
            }
            match self.spool.read(patience) {
                Ok(bytes) if bytes.is_empty() => return Ok(Next::Nothing),
                Ok(bytes) => self.pending.extend(bytes),
                Err(reason) => return Ok(Next::End(reason)),
            }
        }
    }

    /// The cluster has stored the next `bytes` of the changes, and the position after them. `is_asked`: the
    /// master waits for that.
    pub(super) fn acknowledge(&mut self, bytes: usize, is_asked: bool) {
        self.pending.drain(..bytes);
        self.incomplete = 0;
        self.spool.set_applied(self.position.offset.bytes, is_asked);
    }

    /// The size of the changes that were received and not applied yet, in bytes.
    pub(super) fn behind(&self) -> u64 {
        self.spool.unread() + self.pending.len() as u64
    }
}

impl Drop for MasterChanges {
    fn drop(&mut self) {
        self.spool.abandon();
    }
}
