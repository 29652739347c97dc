//! KEYS for a large database, and large searches, in steps between which the node executes other commands.
//!
//! The listing visits the keys in their order. When a key that it has visited changes, it looks at this key
//! again. So after the last key it has exactly the keys of that moment, and the reply is linearizable.

use std::collections::BTreeMap;
use std::ops::Bound;

use quorate_base::limits::LISTED_KEYS_PER_TURN;
use quorate_base::lower_limits;
use quorate_store::{ClusterTime, Database, EntryRef, Key, KeyRef, Keyspace, Store, Value};
use quorate_wire::resp::number::matches;

use super::{check, reply};
use crate::error::CommandError;
use crate::invocation::Invocation;
use crate::keyspace::generic::scan::check_key_count;
use crate::keyspace::search::SteppedSearch;
use crate::limits::reply_room;
use crate::spec::{Categories, Flags, Outcome};

/// After this many restarts, a listing visits all keys in one step. Otherwise it might never end.
const RESTARTS_MAX: usize = 3;

/// Each byte of a key may be compared with each byte of the pattern. This many comparisons count as one key.
const COMPARISONS_PER_KEY: usize = 512;

/// KEYS or FT.SEARCH in progress.
#[derive(Debug)]
pub struct KeyListing(Listing);

#[derive(Debug)]
enum Listing {
    Names(NameListing),
    Search(Box<SteppedSearch>),
}

/// KEYS in progress.
#[derive(Debug)]
struct NameListing {
    database: Database,
    pattern: Box<[u8]>,
    phase: Phase,
    /// The visited keys that match the pattern, with their expiry times.
    found: BTreeMap<Key, Option<ClusterTime>>,
    /// Their size in a reply, in bytes.
    bytes: usize,
    bytes_max: usize,
    restarts: usize,
}

#[derive(Debug)]
enum Phase {
    /// The keys up to this one were visited.
    Visiting(Option<Key>),
    /// All keys were visited when the store had this clock. They are moved from `found` to `names`.
    Replying { clock: ClusterTime, names: Vec<Value> },
}

/// The size of a key in a reply, in bytes.
fn reply_bytes(key: &Key) -> usize {
    Value::OWN_BYTES + key.as_bytes().len()
}

impl KeyListing {
    /// The listing for a command. `None` if it is neither KEYS nor FT.SEARCH.
    pub fn of(invocation: &Invocation<'_>) -> Option<KeyListing> {
        let command = invocation.command;
        command.flags.has(Flags::LISTS_KEYS).then(|| match command.categories().has(Categories::SEARCH) {
            true => KeyListing(Listing::Search(Box::default())),
            false => KeyListing(Listing::Names(NameListing::of(invocation))),
        })
    }

    /// Must be called for each key that changes, in any database. `None`: all keys have changed.
    pub fn note_change(&mut self, store: &Store, key: Option<&Key>) {
        match &mut self.0 {
            Listing::Names(listing) => listing.note_change(store, key),
            Listing::Search(search) => search.note_change(key),
        }
    }

    /// Does a part of the work. Returns the reply after the last part.
    pub fn step(&mut self, store: &Store, invocation: &Invocation<'_>) -> Option<Value> {
        match &mut self.0 {
            Listing::Names(listing) => listing.step(store, invocation),
            Listing::Search(search) => {
                // The permissions may have changed since the last step.
                check(store, invocation).and_then(|()| search.step(store, invocation)).transpose().map(reply)
            }
        }
    }
}

impl NameListing {
    fn of(invocation: &Invocation<'_>) -> NameListing {
        NameListing {
            database: invocation.database,
            pattern: invocation.arguments()[0].into(),
            phase: Phase::Visiting(None),
            found: BTreeMap::new(),
            bytes: 0,
            bytes_max: invocation.reply_bytes_max,
            restarts: 0,
        }
    }

    fn note_change(&mut self, store: &Store, key: Option<&Key>) {
        let Phase::Visiting(Some(last)) = &self.phase else { return };
        match key {
            Some(key) if key <= last => {
                let space = store.databases().get(self.database);
                self.look_at(space, key.view(), space.get(key).filter(|_| !space.is_hidden(key.as_bytes())));
            }
            Some(_) => {}
            None => {
                self.found.clear();
                (self.phase, self.bytes) = (Phase::Visiting(None), 0);
                self.restarts += 1;
            }
        }
    }

    fn step(&mut self, store: &Store, invocation: &Invocation<'_>) -> Option<Value> {
        let count = lower_limits::for_work(LISTED_KEYS_PER_TURN).max(1);
        let outcome = match &mut self.phase {
            Phase::Visiting(last) => {
                let (last, is_hurried) = (last.take(), self.restarts >= RESTARTS_MAX);
                // The permissions may have changed since the last step.
                let visited = check(store, invocation).and_then(|()| {
                    self.visit(store, last.as_ref(), if is_hurried { usize::MAX } else { count })
                });
                visited.err().map(Err)
            }
            Phase::Replying { clock, names } => {
                for (key, expires_at) in std::iter::from_fn(|| self.found.pop_first()).take(count) {
                    if expires_at.is_none_or(|time| time > *clock) {
                        names.push(Value::bytes(key.as_bytes()));
                    }
                }
                self.found.is_empty().then(|| Outcome::Ok(Value::Array(std::mem::take(names))))
            }
        };
        outcome.map(reply)
    }

    /// Visits up to `count` keys after `last`.
    fn visit(&mut self, store: &Store, last: Option<&Key>, mut count: usize) -> Result<(), CommandError> {
        let space = store.databases().get(self.database);
        // SWAPDB can replace the database.
        if last.is_none() {
            check_key_count(space, || space.len())?;
        }
        for (key, entry) in space.walk(last.map_or(Bound::Unbounded, Bound::Excluded)) {
            self.look_at(space, key, (!space.is_hidden(key.as_bytes())).then_some(entry));
            if self.bytes > self.bytes_max {
                break;
            }
            count = count.saturating_sub(1 + key.as_bytes().len() * self.pattern.len() / COMPARISONS_PER_KEY);
            if count == 0 {
                self.phase = Phase::Visiting(Some(key.to_key()));
                return Ok(());
            }
        }
        if self.bytes > self.bytes_max {
            return Err(reply_room::exceeded(self.bytes_max));
        }
        self.phase = Phase::Replying { clock: space.clock(), names: Vec::with_capacity(self.found.len()) };
        Ok(())
    }

    /// Records whether a key exists, if it matches the pattern.
    fn look_at(&mut self, space: &Keyspace, key: KeyRef<'_>, entry: Option<EntryRef<'_>>) {
        if !matches(&self.pattern, key.as_bytes()) {
            return;
        }
        let key = &key.to_key();
        let old = match entry {
            Some(entry) => self.found.insert(key.clone(), space.end_of(entry)),
            None => self.found.remove(key),
        };
        self.bytes += entry.map_or(0, |_| reply_bytes(key));
        self.bytes -= old.map_or(0, |_| reply_bytes(key));
    }
}
