//! Finds the log entries that may change the reply to a read, without executing them (R20).
//!
//! A wrong conflict only costs a round trip. So keys share the cells of a small table, and a command that is
//! not understood conflicts with every read. Expiry is no conflict; the reader checks it by the time.

use quorate_raft::Index;
use quorate_store::{Database, Key, Keyspace, Store};

use crate::batch::Commands;
use crate::invocation::Invocation;
use crate::spec::{Flags, Keys, Run};

/// With a thousand keys in unapplied entries, 6 % of the other keys share their cells.
const CELLS: usize = 1 << 14;

/// For each part of the store, the last log entry that may change it. Nothing is ever removed, because
/// applied entries delay no read. The simulator changes the fields to inject bugs.
#[derive(Debug)]
pub struct Conflicts {
    /// For the keys of all databases, by their hashes.
    pub keys: Box<[Index]>,
    /// For the whole database of etcd: each response has its revision.
    pub etcd: Index,
    /// For all lists and missing keys: the entry may serve a client that waits in BLMOVE.
    pub lists: Index,
    /// For all parts.
    pub everything: Index,
    /// The last entry after which further clients may wait.
    blocking: Index,
    /// The last entry of all.
    last: Index,
}

fn cell(key: &[u8]) -> usize {
    Key::hash_of(key) as usize % CELLS
}

/// Calls `visit` with each key of a command. `None` if it names none, or has invalid arguments.
fn for_each_key(invocation: &Invocation<'_>, mut visit: impl FnMut(&[u8])) -> Option<()> {
    match invocation.command.keys {
        Keys::None => return None,
        Keys::One(_) => visit(invocation.words.first()?),
        _ => invocation.command.keys_among(&invocation.words)?.into_iter().for_each(|(key, _)| visit(key)),
    }
    Some(())
}

/// Whether BLMOVE could add an element to this key.
fn may_get_element(space: &Keyspace, key: &[u8]) -> bool {
    space.peek(&Key::new(key)).is_none_or(|entry| entry.list().is_some())
}

impl Default for Conflicts {
    fn default() -> Conflicts {
        let none = Index(0);
        let keys = vec![none; CELLS].into();
        Conflicts { keys, etcd: none, lists: none, everything: none, blocking: none, last: none }
    }
}

impl Conflicts {
    /// Adds the next log entry. `store` has executed the entries up to `applied`.
    pub fn add(&mut self, store: &Store, applied: Index, index: Index, commands: Commands<'_>) {
        self.last = index;
        for invocation in commands {
            if self.add_command(store, applied, &invocation).is_none() {
                self.everything = index;
            }
        }
    }

    /// `None` if the command may change anything.
    fn add_command(&mut self, store: &Store, applied: Index, invocation: &Invocation<'_>) -> Option<()> {
        let (index, database) = (self.last, invocation.database);
        match invocation.command.run {
            _ if invocation.command.flags.has(Flags::KEEPS_LIVE_KEYS) => {}
            Run::Read(_) | Run::ReadGuarded(_) | Run::Publish { .. } => {}
            Run::WriteGuarded(..) if database == Database::ETCD => self.etcd = index,
            Run::Transaction | Run::Block => {
                if let Run::Block = invocation.command.run {
                    self.blocking = index;
                }
                for inner in invocation.transaction().or(invocation.blocking())? {
                    // Nested ones are invalid, and could exhaust the stack.
                    let is_plain = !matches!(inner.command.run, Run::Transaction | Run::Block);
                    is_plain.then(|| self.add_command(store, applied, &inner))??;
                }
            }
            run @ (Run::Write(_) | Run::WriteDatabases(_)) => {
                let (blocked, is_in_any_database) = (store.blocked(), matches!(run, Run::WriteDatabases(_)));
                if is_in_any_database || database == Database::ETCD {
                    self.etcd = index;
                }
                let is_awaited = |key: &[u8]| {
                    !blocked.is_empty()
                        && (is_in_any_database || blocked.is_awaited(database, &Key::new(key)))
                };
                for_each_key(invocation, |key| {
                    self.keys[cell(key)] = index;
                    if self.blocking > applied || is_awaited(key) {
                        self.lists = index;
                    }
                })?;
            }
            _ => return None,
        }
        Some(())
    }

    /// An index after which no entry changes the reply to this read.
    pub fn last_for(&self, store: &Store, applied: Index, read: &Invocation<'_>) -> Index {
        let flags = read.command.flags;
        let last = match read.command.run {
            // Any entry can use the token of `ONCE`.
            _ if !read.mark.is_empty() => None,
            Run::ReadUsers(_) => Some(Index(0)),
            // WATCH gets the latest revision of all keys, if its own is missing.
            Run::Read(_) if flags.has(Flags::KEY_PATTERNS) || flags.has(Flags::INTERNAL) => None,
            Run::Read(_) | Run::ReadGuarded(_) if read.database == Database::ETCD => Some(self.etcd),
            Run::Read(_) => self.last_for_keys(store, applied, read),
            _ => None,
        };
        last.unwrap_or(self.last).max(self.everything)
    }

    fn last_for_keys(&self, store: &Store, applied: Index, read: &Invocation<'_>) -> Option<Index> {
        let (space, mut last) = (store.databases().get(read.database), Index(0));
        for_each_key(read, |key| {
            let named = self.keys[cell(key)];
            let may_be_moved_to = self.lists > applied && (named > applied || may_get_element(space, key));
            last = last.max(if may_be_moved_to { named.max(self.lists) } else { named });
        })?;
        Some(last)
    }
}
