//! Copies of a few keys, with which another thread executes a large command.
//!
//! A copy of a collection is cheap: it shares its memory with the original, except for what changes. An
//! excerpt records the writes of the command. If the original keys have not changed meanwhile, repeating
//! these writes has the same effect as executing the command, and takes almost no time.

use std::mem;

use super::entry::{Entry, EntryRef, Revision};
use super::key::Key;
use super::keyspace::{Keyspace, Write};
use crate::bytes::Bytes;
use crate::object::Object;
use crate::types::WallOffset;
use crate::value::Value;
use crate::version::ClusterVersion;

/// A keyspace with only the keys that one command names.
#[derive(Debug)]
pub struct Excerpt {
    keys: Keyspace,
    inputs: Inputs,
}

/// Everything in a keyspace on which the result of a large command can depend.
#[derive(Clone, Debug)]
struct Inputs {
    /// The revision of each key; `None` if it did not exist.
    revisions: Vec<(Key, Option<Revision>)>,
    /// Some commands have other options or results in older versions.
    version: ClusterVersion,
    /// DUMP uses it for the expiry times of fields.
    wall_offset: WallOffset,
}

/// The result of a command that was executed with an [`Excerpt`].
#[derive(Clone, Debug)]
pub struct Precomputed {
    /// The name and the arguments of the command, encoded.
    pub command: Vec<u8>,
    /// The limit for the size of the reply, in bytes.
    pub reply_bytes_max: usize,
    /// The reply, which can be an error.
    pub reply: Value,
    /// The most memory that the command has requested until it has ended or was stopped, in bytes.
    pub needed_bytes: usize,
    /// The part of that which this result still holds.
    #[doc(hidden)]
    pub kept_bytes: usize,
    inputs: Inputs,
    writes: Vec<Write>,
}

impl Excerpt {
    /// Copies these keys. Strings become empty, because a copy of them is not cheap: large commands only need
    /// to know that a key has this type.
    pub fn new(space: &Keyspace, mut keys: Vec<Key>) -> Excerpt {
        keys.sort();
        keys.dedup();
        let mut copy = space.for_excerpt();
        let revisions = keys.into_iter().map(|key| {
            let Some(entry) = space.get(&key) else { return (key, None) };
            let value =
                if entry.is_collection() { entry.to_object() } else { Object::String(Bytes::default()) };
            let entry = Entry::new(&key, value, entry.expires_at(), entry.revision());
            let revision = entry.revision();
            copy.restore(&key, entry).expect("each key is added once");
            (key, Some(revision))
        });
        let inputs = Inputs {
            revisions: revisions.collect(),
            version: space.version(),
            wall_offset: space.wall_offset(),
        };
        Excerpt { keys: copy, inputs }
    }

    /// Executes a command with the function `run`, which returns its reply.
    pub fn execute(
        mut self,
        command: Vec<u8>,
        reply_bytes_max: usize,
        run: &dyn Fn(&mut Keyspace) -> Value,
    ) -> Precomputed {
        let reply = run(&mut self.keys);
        let writes = self.keys.writes.take().expect("an excerpt records its writes");
        let inputs = self.inputs;
        Precomputed { command, reply_bytes_max, reply, needed_bytes: 0, kept_bytes: 0, inputs, writes }
    }
}

impl Precomputed {
    /// Whether the command would still have this result.
    pub fn is_current(&self, space: &Keyspace) -> bool {
        let Inputs { revisions, version, wall_offset } = &self.inputs;
        (space.version(), space.wall_offset()) == (*version, *wall_offset)
            && revisions.iter().all(|(key, revision)| space.get(key).map(EntryRef::revision) == *revision)
    }

    /// Whether a key of the command has hidden fields. Then its result depends on the time.
    pub fn has_hidden_fields(&self, space: &Keyspace) -> bool {
        let mut entries = self.inputs.revisions.iter().filter_map(|(key, _)| space.peek(key));
        space.has_hidden_fields() && entries.any(|entry| space.with_hidden_fields(entry).is_some())
    }

    /// How many keys of the command existed, and how many did not.
    pub fn lookups(&self) -> (u64, u64) {
        let revisions = &self.inputs.revisions;
        let found = revisions.iter().filter(|(_, revision)| revision.is_some()).count();
        (found as u64, (revisions.len() - found) as u64)
    }

    /// The size of the reply and of the written values, in bytes.
    pub fn bytes(&self) -> usize {
        let written = self.writes.iter().map(|write| match write {
            Write::Put(_, value, _) | Write::Change(_, value) => value.view().sizes().counted,
            Write::Take(_) | Write::Event(..) => 0,
        });
        self.reply.size() + written.sum::<usize>()
    }

    /// The value that the command has stored last; its reply if there is none.
    ///
    /// # Errors
    ///
    /// If the command has stored no value.
    pub fn into_stored(mut self) -> Result<Object, Value> {
        match self.writes.pop() {
            Some(Write::Put(_, value, _)) => Ok(value),
            _ => Err(self.reply),
        }
    }

    /// Repeats the writes of the command, and returns its reply. The result must be current.
    pub fn replay(self, space: &mut Keyspace) -> Value {
        for write in self.writes {
            match write {
                Write::Put(key, value, expiry) => space.put(key, value, expiry),
                Write::Take(key) => drop(space.take(&key)),
                Write::Event(key, event) => space.notify(&key, event),
                Write::Change(key, value) => {
                    let replaced =
                        space.change(&key, |old: &mut Object| mem::replace(old, value).view().garbage());
                    space.discard(replaced.expect("every value is an object"));
                }
            }
        }
        self.reply
    }
}
