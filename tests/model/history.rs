//! What an observer of all nodes has seen. No power cut deletes it.

use crate::hashed::Hashed;
use crate::raft::{Entry, Index, Term};

#[derive(Clone, Copy, Hash, Debug)]
pub(crate) struct Read {
    /// The node of the client.
    pub(crate) node: u16,
    /// The last entry that any node had applied when the read began. Its client may have had the reply.
    pub(crate) must_see: Index,
}

#[derive(Clone, Hash, Debug)]
pub(crate) enum Fact {
    Led {
        node: u16,
        term: Term,
    },
    Voted {
        node: u16,
        term: Term,
        candidate: u16,
    },
    /// The commit index of a node has included this entry, while the node was in `term`.
    Committed {
        index: Index,
        entry: Entry,
        term: Term,
    },
    Applied(Index),
    /// The read was answered from the state at this index.
    Answered(Read, Index),
    ReadRejected,
    UnsyncedWriteLost,
    EntryReplaced,
    FragmentAdded,
    Repaired,
    InvalidMessage,
    Panicked,
}

/// A set of facts. It has no order of time, so that different paths can lead to the same state.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct History(Vec<Hashed<Fact>>);

impl History {
    /// `None`: the fact is known.
    pub(crate) fn with(&self, fact: &Hashed<Fact>) -> Option<History> {
        let place = self.0.binary_search_by_key(&fact.digest, |known| known.digest).err()?;
        Some(History([&self.0[..place], std::slice::from_ref(fact), &self.0[place..]].concat()))
    }

    pub(crate) fn facts(&self) -> impl Iterator<Item = &Fact> {
        self.0.iter().map(|fact| &**fact)
    }

    pub(crate) fn since(&self, earlier: &History) -> impl Iterator<Item = &Fact> {
        self.0.iter().filter(|fact| !earlier.0.contains(fact)).map(|fact| &**fact)
    }

    pub(crate) fn last_applied(&self) -> Index {
        let applied = |fact: &Fact| if let Fact::Applied(index) = fact { Some(*index) } else { None };
        self.facts().filter_map(applied).max().unwrap_or_default()
    }
}
