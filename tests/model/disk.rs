//! What a node keeps in a power cut.

use crate::raft::{Entry, HardState, Index, LogWrite, Membership, Payload, Position, Recovered};

#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Disk {
    pub(crate) hard_state: HardState,
    pub(crate) log: Vec<Entry>,
    pub(crate) commit: Index,
    /// Where the log ended before it was damaged, until the node reports the end of the repair.
    pub(crate) lost_end: Option<Position>,
}

impl Disk {
    pub(crate) fn store(&mut self, write: &LogWrite) {
        self.hard_state = write.hard_state.unwrap_or(self.hard_state);
        if let Some(append) = &write.entries {
            self.log.truncate(count(append.first) - 1);
            self.log.extend_from_slice(&append.entries);
            self.commit = append.commit;
        }
    }

    pub(crate) fn damage(&mut self, readable: usize) {
        self.lost_end = Some(self.promised_end());
        self.log.truncate(readable);
        self.commit = self.commit.min(end(&self.log).index);
    }

    /// The end of the log, including lost entries.
    pub(crate) fn promised_end(&self) -> Position {
        end(&self.log).max(self.lost_end.unwrap_or_default())
    }

    pub(crate) fn recover(&self) -> Recovered {
        Recovered {
            hard_state: self.hard_state,
            entries: self.log.clone(),
            applied: self.commit,
            membership: last_membership(&self.log[..count(self.commit)]).cloned(),
            ..Recovered::default()
        }
    }
}

pub(crate) fn end(log: &[Entry]) -> Position {
    Position { term: log.last().map(|entry| entry.term).unwrap_or_default(), index: Index(log.len() as u64) }
}

pub(crate) fn last_membership(log: &[Entry]) -> Option<&Membership> {
    log.iter().rev().find_map(|entry| match &entry.payload {
        Payload::Membership(membership) => Some(&**membership),
        _ => None,
    })
}

/// The number of entries up to this index.
pub(crate) fn count(index: Index) -> usize {
    usize::try_from(index.0).expect("logs are short")
}
