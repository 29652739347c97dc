//! Commands in the one form in which they are forwarded, logged and executed.
//!
//! A connection copies the words of a request once, into a [`Batch`]. The leader puts a timestamp in front
//! and appends it to the log. Every node executes the words directly from the log entry, without a copy.
//! There is no other representation, so a command needs no type, encoder or decoder of its own.
//!
//! **Encoding.** All counts and lengths are variable-length integers: seven bits a byte, the lowest first,
//! the highest bit set in all but the last. A command is the number of its words, then each word: its length
//! and its bytes. The first word is the name in lower case. A batch is one command after the other. If its
//! client has authenticated, the user comes first: a zero (no command has zero words), the length of the
//! name, the name, and the revision at which the user was created (u64, little-endian). So the user stays
//! with the commands when they are forwarded, logged, or executed in part. Without a user, this takes no
//! space.
//!
//! Four other elements can stand between commands. Each is a single word that is not the name of a command:
//!
//! * A word of one byte is the number of the database that the following commands use. Without it, they use
//!   database 0.
//! * A word of nine bytes, a zero and a number (u64, little-endian), is the **origin**: the connection that
//!   has sent the commands. It is only there if that connection gets no invalidation messages for its own
//!   changes (CLIENT TRACKING with NOLOOP).
//! * A word of two bytes, a zero and a one, says that the memory limit was exceeded when the leader appended
//!   the following commands. It is only there before scripts. A zero and a number from 4 to 7 is a
//!   [`Shortage`]: bit 0 says that the margin is used up, and bit 1 that the disks are full.
//! * A longer word that begins with 1 to 4 is a [`Mark`], such as a token. It applies only to the next
//!   command.
//!
//! Passwords are replaced by their hashes when a command is added to a batch, so no message and no log entry
//! contains one.
//!
//! | module | contents |
//! |---|---|
//! | `update` | a log entry: a batch with its time |
//! | `internal` | the internal commands that nodes create |
//! | `legacy` | log entries written by build b60ec73, which is older than release 0.2.0 |

mod internal;
mod legacy;
pub(crate) mod mark;
mod update;

use std::fmt;

pub use internal::{
    activated_version, blocking, eviction, first_password, identification, identified, new_version,
    new_wall_offset, password_reset, replica_count, skipped_entry, skipping, transaction, unblocking,
};
use quorate_base::limits::{
    COMMAND_BYTES_MAX, COMMAND_BYTES_MAX_V3, KEYS_PER_COMMAND_MAX, REPLY_BYTES_MAX, RESP_ARGUMENTS_MAX,
    VALUE_BYTES_MAX_V3,
};
use quorate_store::{ClusterVersion, Database, Origin, Room, Rule, UserId};
use quorate_wire::resp::Protocol;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
pub use update::{Attempt, Update};

use super::acl;
use super::arguments::Words;
use super::error::CommandError;
use super::invocation::Invocation;
use super::keyspace::transactions;
use super::properties::ScriptSource;
use super::spec::{Command, Flags, Keys, Run};
use super::table::find_name;
use crate::batch::mark::Mark;
use crate::keyspace::sorted_set::geo::{
    GEORADIUS_STORE, {self},
};
use crate::limits::shortage::Shortage;

/// Precedes the user of a batch. No command has this number of words.
const USER: u8 = 0;

/// The cluster version that a batch with an origin needs.
const ORIGIN_VERSION: ClusterVersion = ClusterVersion::V4;

/// The word before the scripts that the leader has appended while the memory limit was exceeded.
const MEMORY_FULL: &[u8] = &[0, 1];

/// The largest number of arguments before cluster version 6.
const ARGUMENTS_MAX_V5: usize = 4 * KEYS_PER_COMMAND_MAX + 16;

/// Commands that are executed together, in this order.
#[derive(Clone, Default, Eq)]
pub struct Batch {
    bytes: Vec<u8>,
    /// The database that the next command will use.
    database: Database,
    /// The number of commands.
    count: usize,
    /// Whether one of the commands may change something.
    has_writes: bool,
    /// Whether one of the commands nearly always changes something.
    usually_changes_data: bool,
    /// Whether one of the commands can be large.
    may_be_large: bool,
    /// See [`Batch::may_change_items`].
    may_change_items: bool,
    /// Whether one of the commands can fill a string with zeros.
    pub(crate) may_pad: bool,
    /// Whether one of the commands is EVAL or EVAL_RO.
    pub(crate) has_script_texts: bool,
    /// Whether one of the commands has a token.
    has_tokens: bool,
    /// Whether one of the commands can need much more memory than its size.
    needs_room: bool,
    /// The cluster version that the commands need.
    version: ClusterVersion,
    /// See `encoded_replies`. It is not sent to other nodes.
    pub(crate) reply_protocol: Option<Protocol>,
}

impl PartialEq for Batch {
    fn eq(&self, other: &Batch) -> bool {
        self.bytes == other.bytes
    }
}

/// The commands of a batch, in order.
#[derive(Clone, Copy, Debug, Default)]
pub struct Commands<'a> {
    user: Option<UserId<'a>>,
    /// The database of the next command, unless another database is selected first.
    database: Database,
    origin: Option<Origin>,
    is_memory_full: bool,
    shortage: Option<Shortage>,
    /// The encoded room, if these are the commands of a log entry that has one.
    room: Option<&'a [u8; Room::ENCODED_BYTES]>,
    /// See [`Room::lacks_permit`].
    lacks_permit: bool,
    /// The encoded mark of the command that is being read.
    mark: &'a [u8],
    bytes: &'a [u8],
    /// The previous command. Pipelines often repeat a command, which then needs no further look-up.
    last: Option<&'static Command>,
    /// Whether the commands ended early, because the next one was malformed.
    is_malformed: bool,
}

/// The bytes are not valid commands, or contain a command that this release does not know.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Malformed;

impl Batch {
    /// A batch of one command.
    ///
    /// # Panics
    ///
    /// If the first word is not the name of a command about the store, or the command is too large.
    pub fn one<W: AsRef<[u8]>>(words: &[W]) -> Batch {
        let mut batch = Batch::default();
        batch.add(words);
        batch
    }

    /// Sets the user on whose behalf the commands run. Must be called before a command is added.
    pub fn set_user(&mut self, user: Option<UserId<'_>>) {
        assert!(self.is_empty(), "all commands of a batch run on behalf of the same user");
        // Remove a user, an origin or a database that was set before.
        self.bytes.clear();
        self.database = Database::default();
        if let Some(UserId { name, created }) = user {
            self.bytes.push(USER);
            write_word(&mut self.bytes, name.as_bytes());
            self.bytes.extend_from_slice(&created.to_le_bytes());
        }
    }

    /// Sets the connection that sends the commands. Must be called after `set_user`, and before a command is
    /// added.
    pub fn set_origin(&mut self, origin: Origin) {
        assert!(self.is_empty(), "all commands of a batch have the same origin");
        write_length(&mut self.bytes, 1);
        write_word(&mut self.bytes, &[&[0][..], &origin.0.to_le_bytes()].concat());
        self.version = self.version.max(ORIGIN_VERSION);
    }

    /// Marks the commands that are added from now on: the memory limit is exceeded. Scripts among them may
    /// then not execute commands that may need more memory, unless they have the flag `allow-oom`.
    pub(super) fn set_memory_full(&mut self) {
        write_length(&mut self.bytes, 1);
        write_word(&mut self.bytes, MEMORY_FULL);
        self.version = self.version.max(ClusterVersion::V5);
    }

    /// Marks the commands that are added from now on: the keys exceed the capacity.
    pub(super) fn set_shortage(&mut self, Shortage { is_exhausted, is_disk }: Shortage) {
        write_length(&mut self.bytes, 1);
        write_word(&mut self.bytes, &[0, 4 | u8::from(is_disk) << 1 | u8::from(is_exhausted)]);
        self.version = self.version.max(Rule::ConsumerMargin.since());
    }

    /// An empty batch with the same user and origin.
    #[must_use]
    pub fn for_same_client(&self) -> Batch {
        let origin = self.commands().next().and_then(|first| first.origin);
        Batch::for_client(self.user(), origin)
    }

    /// An empty batch with this user and origin.
    pub(super) fn for_client(user: Option<UserId<'_>>, origin: Option<Origin>) -> Batch {
        let mut batch = Batch::default();
        batch.set_user(user);
        origin.into_iter().for_each(|origin| batch.set_origin(origin));
        batch
    }

    /// Selects the database of all further commands.
    pub fn select(&mut self, database: Database) {
        if database != self.database {
            self.database = database;
            write_length(&mut self.bytes, 1);
            write_word(&mut self.bytes, &[database.number()]);
        }
    }

    /// Appends a command. The first word is the name, which includes the subcommand if there is one. Panics
    /// like [`Batch::one`].
    pub fn add<W: AsRef<[u8]>>(&mut self, words: &[W]) {
        let words: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
        let command = find_name(words[0]).expect("the first word is the name of a command");
        self.push(command, &words[1..]).expect("the command is not too large");
    }

    /// Appends a command.
    ///
    /// # Errors
    ///
    /// If it is too large or has too many arguments.
    pub fn push(&mut self, command: &Command, arguments: &[&[u8]]) -> Result<(), CommandError> {
        assert!(command.uses_store(), "{} is not executed by the store", command.name);
        // Passwords must not leave this node.
        if command.flags.has(Flags::SETS_USER)
            && let Some(logged) = acl::to_logged_rules(arguments)
        {
            return self.push(command, &logged.iter().map(Vec::as_slice).collect::<Vec<_>>());
        }
        // GEORADIUS is a read, unless it stores its result.
        if let Some(arguments) = geo::storing(command, arguments) {
            return self.push(find_name(GEORADIUS_STORE).expect("it is in the table"), &arguments);
        }
        if arguments.len() > RESP_ARGUMENTS_MAX {
            return Err(CommandError::new("too many arguments in one command"));
        }
        if size_of_words(arguments) > COMMAND_BYTES_MAX {
            return Err(CommandError::new("command exceeds maximum allowed size"));
        }
        write_length(&mut self.bytes, 1 + arguments.len());
        write_word(&mut self.bytes, command.name.as_bytes());
        arguments.iter().for_each(|argument| write_word(&mut self.bytes, argument));
        self.note_command(command, arguments);
        Ok(())
    }

    #[inline]
    fn note_command(&mut self, command: &Command, arguments: &[&[u8]]) {
        self.count += 1;
        self.has_writes |= command.is_write();
        self.usually_changes_data = self.usually_changes_data || command.usually_changes_data(arguments);
        self.may_be_large |= command.may_be_large_with(arguments.len());
        self.may_pad |= command.may_pad();
        self.has_script_texts |= command.properties.script == Some(ScriptSource::Text);
        self.needs_room |= command.needs_room(self.database) || command.delivers();
        self.may_change_items |= command.properties.items.is_some();
        self.version = self.version.max(own_version(command, self.database, arguments));
        if let Run::Transaction = command.run {
            self.note_transaction(arguments);
        }
    }

    /// Notes the watched keys and the commands of a transaction.
    #[inline(never)]
    fn note_transaction(&mut self, arguments: &[&[u8]]) {
        if transactions::watches_databases(arguments) {
            self.version = self.version.max(ClusterVersion::V4);
        }
        let commands = arguments.first().into_iter().flat_map(|commands| Commands::new(commands));
        for (position, inner) in commands.enumerate() {
            self.may_change_items |= inner.command.properties.items.is_some();
            self.version = self.version.max(match position {
                _ if matches!(inner.mark(), Some(Mark::Renamed(..))) => Rule::RenamedInScripts.since(),
                _ if inner.mark().is_some() => Rule::TrackedScriptReads.since().max(inner.command.version()),
                KEYS_PER_COMMAND_MAX.. => ClusterVersion::V6,
                _ => own_version(inner.command, inner.database, &inner.words),
            });
        }
    }

    /// Appends a command, with a mark if there is one.
    ///
    /// # Errors
    ///
    /// See [`Batch::push`].
    #[inline]
    pub fn push_marked(
        &mut self,
        mark: Option<Mark<'_>>,
        command: &Command,
        arguments: &[&[u8]],
    ) -> Result<(), CommandError> {
        let Some(mark) = mark else { return self.push(command, arguments) };
        let start = self.bytes.len();
        write_length(&mut self.bytes, 1);
        write_word(&mut self.bytes, &mark.encode());
        self.push(command, arguments).inspect_err(|_| self.bytes.truncate(start))?;
        // `push` may have stored another command.
        let stored = Commands::new(&self.bytes[start..]).next_command();
        self.note_mark(mark, stored.unwrap_or(command));
        Ok(())
    }

    fn note_mark(&mut self, mark: Mark<'_>, command: &Command) {
        let (rule, needs_entry) = match mark {
            // An earlier attempt may be in the log. Then the client must get the reply to that attempt.
            Mark::Token(..) => (Rule::TimedTokens, command.is_remembered()),
            Mark::Cached(_) => (Rule::TrackedScriptReads, false),
            Mark::CachedInLog(_) => (Rule::TrackedScriptReads, true),
            Mark::Renamed(..) => {
                mark.without_names().into_iter().for_each(|other| self.note_mark(other, command));
                (Rule::RenamedInScripts, false)
            }
        };
        self.has_tokens |= matches!(mark, Mark::Token(..));
        self.has_writes |= needs_entry;
        self.usually_changes_data |= needs_entry;
        self.version = self.version.max(rule.since());
    }

    /// Whether one of the commands has a [`Mark::Token`].
    pub fn has_tokens(&self) -> bool {
        self.has_tokens
    }

    /// Whether the log entry with these commands needs a [`Room`].
    pub fn needs_room(&self) -> bool {
        self.needs_room || self.has_tokens
    }

    /// Allocates memory for encoded commands of this size.
    pub fn reserve(&mut self, bytes: usize) {
        self.bytes.reserve(bytes);
    }

    /// Appends the commands of another batch, which must not have a user.
    pub fn append(&mut self, other: &Batch) {
        assert!(other.bytes.first() != Some(&USER), "the commands would get another user");
        // At the start of every batch, database 0 is selected, and `other` is encoded accordingly.
        self.select(Database::default());
        self.database = other.database;
        self.bytes.extend_from_slice(&other.bytes);
        self.count += other.count;
        self.has_writes |= other.has_writes;
        self.usually_changes_data |= other.usually_changes_data;
        self.may_be_large |= other.may_be_large;
        self.may_change_items |= other.may_change_items;
        self.may_pad |= other.may_pad;
        self.has_script_texts |= other.has_script_texts;
        self.has_tokens |= other.has_tokens;
        self.needs_room |= other.needs_room;
        self.version = self.version.max(other.version);
    }

    /// The first `count` commands. The leader uses this to put only a part of a batch into a log entry.
    #[must_use]
    pub fn first(&self, count: usize) -> Batch {
        let mut commands = self.commands();
        commands.by_ref().take(count).for_each(drop);
        let bytes = self.bytes[..self.bytes.len() - commands.bytes.len()].to_vec();
        Batch::try_from(bytes).expect("a batch is one command after the other")
    }

    /// The batch without its first `count` commands: what remains to be executed after a partial reply.
    #[must_use]
    pub fn without_first(&self, count: usize) -> Batch {
        let mut commands = self.commands();
        commands.by_ref().take(count).for_each(drop);
        commands.into()
    }

    /// The user on whose behalf the commands run; `None` if the client has not authenticated.
    pub fn user(&self) -> Option<UserId<'_>> {
        self.commands().user
    }

    /// The commands.
    pub fn commands(&self) -> Commands<'_> {
        Commands::new(&self.bytes)
    }

    /// The number of commands.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether there are no commands.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The length of the encoding in bytes.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Whether no command can change anything. Then the batch needs no log entry.
    pub fn is_read_only(&self) -> bool {
        !self.has_writes
    }

    /// Whether one of the commands nearly always changes something; see [`Command::usually_changes_data`].
    pub fn usually_changes_data(&self) -> bool {
        self.usually_changes_data
    }

    /// Whether one of the commands can be large; see [`large`](super::large).
    pub fn may_be_large(&self) -> bool {
        self.may_be_large
    }

    /// Whether one of the commands may change users, functions or settings, also inside a transaction.
    pub fn may_change_items(&self) -> bool {
        self.may_change_items
    }

    /// Whether this is XREAD with a client that may have to wait. This needs a log entry, but changes no
    /// keys. So unlike BLPOP, it cannot have taken effect if its reply is lost.
    pub fn is_blocking_read(&self) -> bool {
        let is_read = |mut commands: Commands<'_>| commands.all(|command| !command.command.is_write());
        self.commands().next().is_some_and(|command| command.blocking().is_some_and(is_read))
    }

    /// The cluster version that its commands need.
    pub fn version(&self) -> ClusterVersion {
        self.version
    }

    /// The encoded commands, with their user.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }
}

impl TryFrom<Vec<u8>> for Batch {
    type Error = Malformed;

    /// Checks bytes from another node or from the disk, and counts the commands in them.
    fn try_from(bytes: Vec<u8>) -> Result<Batch, Malformed> {
        let mut commands = Commands::read(&bytes)?;
        let mut batch = Batch::default();
        for invocation in commands.by_ref() {
            let Invocation { command, database, words, .. } = &invocation;
            batch.database = *database;
            batch.note_command(command, words);
            if let Some(mark) = invocation.mark() {
                batch.note_mark(mark, command);
            }
        }
        if commands.is_malformed {
            return Err(Malformed);
        }
        let database = commands.database;
        let version = commands.origin.map_or(batch.version, |_| batch.version.max(ORIGIN_VERSION));
        Ok(Batch { bytes, database, version, ..batch })
    }
}

/// Encodes the commands that an iterator has not returned yet.
impl From<Commands<'_>> for Batch {
    fn from(commands: Commands<'_>) -> Batch {
        if commands.bytes.is_empty() {
            return Batch::default();
        }
        let mut batch = Batch::for_client(commands.user, commands.origin);
        batch.select(commands.database);
        batch.bytes.extend_from_slice(commands.bytes);
        // Malformed commands are ignored: no correct leader writes them (rule R27 in docs/internals/raft.md).
        Batch::try_from(batch.bytes).unwrap_or_default()
    }
}

impl fmt::Debug for Batch {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.commands()).finish()
    }
}

impl<'a> Commands<'a> {
    /// The commands encoded in `bytes`. They end before the first malformed one. No correct leader writes
    /// such a command (rule R27 in docs/internals/raft.md), and all nodes ignore it.
    pub(super) fn new(bytes: &'a [u8]) -> Commands<'a> {
        Commands::read(bytes).unwrap_or_default()
    }

    /// Reads the user, if there is one; the commands are read later.
    fn read(bytes: &'a [u8]) -> Result<Commands<'a>, Malformed> {
        let mut commands = Commands { bytes, ..Commands::default() };
        if let Some((&USER, rest)) = bytes.split_first() {
            commands.bytes = rest;
            let name = std::str::from_utf8(read_word(&mut commands.bytes)?).map_err(|_| Malformed)?;
            commands.user = Some(UserId { name, created: read_u64(&mut commands.bytes)? });
        }
        Ok(commands)
    }

    /// How much memory their log entry may use.
    pub fn room(&self) -> Room {
        let mut room = self.room.copied().map(Room::decode).unwrap_or_default();
        room.lacks_permit = self.lacks_permit;
        room
    }

    /// Looks up the first command and returns it, so that copies of this iterator need not look it up again.
    /// That is fast if it equals `previous`.
    pub fn look_up_first(&mut self, previous: Option<&'static Command>) -> Option<&'static Command> {
        self.last = Commands { last: previous, ..*self }.next_command();
        self.last
    }

    /// Calls `visit` with the database of each command and the arguments that are usually its keys, which can
    /// then be loaded into the CPU caches. Skips transactions. Returns whether one of the commands can be
    /// large.
    pub(super) fn visit_keys(mut self, visit: &mut impl FnMut(Database, &[u8])) -> bool {
        let mut may_be_large = false;

        while let Ok(Some((command, count))) = self.read_command() {
            may_be_large |= command.may_be_large_with(count);
            let (mut key_at, step) = match (command.run, command.keys) {
                (Run::Transaction, _) => (count, count),
                (Run::Script { .. }, _) => (2, count),
                (_, Keys::All(_)) => (0, 1),
                (_, Keys::Pairs(_)) => (0, 2),
                _ => (0, count),
            };

            for position in 0..count {
                let Ok(word) = read_word(&mut self.bytes) else { return may_be_large };
                if position == key_at {
                    visit(self.database, word);
                    key_at += step;
                }
            }
        }
        may_be_large
    }

    /// If an element of one word selects the database or the origin of the next commands, stores that and
    /// returns `true`. Returns `false` if the element is a command.
    #[inline(never)]
    fn read_context(&mut self, name: &'a [u8]) -> bool {
        match name {
            [number] => {
                let selected = Database::new(*number);
                self.database = selected.unwrap_or(self.database);
                selected.is_some()
            }
            MEMORY_FULL => {
                self.is_memory_full = true;
                true
            }
            [0, bits @ 4..=7] => {
                self.shortage = Some(Shortage { is_exhausted: bits & 1 != 0, is_disk: bits & 2 != 0 });
                true
            }
            [0, number @ ..] => {
                let origin = number.try_into().ok().map(|number| Origin(u64::from_le_bytes(number)));
                self.origin = origin.or(self.origin);
                origin.is_some()
            }
            _ if Mark::decode(name).is_some() => {
                self.mark = name;
                true
            }
            _ => false,
        }
    }

    /// The row of the next command in the command table. Faster than `next` for a command with thousands of
    /// keys, because the arguments are not read.
    pub(super) fn next_command(mut self) -> Option<&'static Command> {
        self.read_command().ok().flatten().map(|(command, _)| command)
    }

    /// Finds the row of the next command in the command table, and reads the number of its arguments. `None`
    /// after the last command.
    #[inline]
    fn read_command(&mut self) -> Result<Option<(&'static Command, usize)>, Malformed> {
        if let (Some(last), [words @ 2..0x80, length @ ..0x80, rest @ ..]) = (self.last, self.bytes)
            && let Some((name, rest)) = rest.split_at_checked(usize::from(*length))
            && is_name_of(last, name)
            && let count = usize::from(words - 1)
            && last.accepts(last.name_words() + count)
            && count <= rest.len()
        {
            self.bytes = rest;
            return Ok(Some((last, count)));
        }
        self.read_any_command()
    }

    /// The part of `read_command` for all but a short repetition of the previous command.
    #[inline(never)]
    fn read_any_command(&mut self) -> Result<Option<(&'static Command, usize)>, Malformed> {
        if self.bytes.is_empty() {
            return Ok(None);
        }
        let (mut count, mut name) = (read_length(&mut self.bytes)?, read_word(&mut self.bytes)?);
        while count == 1 && self.read_context(name) {
            if self.bytes.is_empty() {
                return Ok(None);
            }
            (count, name) = (read_length(&mut self.bytes)?, read_word(&mut self.bytes)?);
        }
        let count = count.checked_sub(1).ok_or(Malformed)?;
        let command = match self.last {
            Some(last) if is_name_of(last, name) => last,
            _ => find_name(name).filter(|command| command.uses_store()).ok_or(Malformed)?,
        };
        self.last = Some(command);
        // Every argument takes at least one byte, for its length.
        let is_valid = command.accepts(command.name_words() + count) && count <= self.bytes.len();
        if is_valid && count <= RESP_ARGUMENTS_MAX { Ok(Some((command, count))) } else { Err(Malformed) }
    }

    /// Ends the iteration.
    fn end(&mut self, is_malformed: bool) {
        (self.bytes, self.is_malformed) = (&[], is_malformed);
    }
}

impl<'a> Iterator for Commands<'a> {
    type Item = Invocation<'a>;
    fn next(&mut self) -> Option<Invocation<'a>> {
        let (command, count) = match self.read_command() {
            Ok(Some(next)) => next,
            end => {
                self.end(end.is_err());
                return None;
            }
        };
        let mut is_complete = true;
        let words = Words::new((0..count).map(|_| {
            read_word(&mut self.bytes).unwrap_or_else(|Malformed| {
                is_complete = false;
                &[]
            })
        }));
        if !is_complete {
            self.end(true);
            return None;
        }
        let Commands { user, database, origin, is_memory_full, shortage, .. } = *self;
        Some(Invocation {
            command,
            user,
            database,
            origin,
            reply_bytes_max: REPLY_BYTES_MAX,
            is_memory_full,
            shortage,
            is_in_script: false,
            mark: std::mem::take(&mut self.mark),
            words,
        })
    }
}

impl Invocation<'_> {
    /// The commands inside of `_exec`; `None` if this is another command.
    pub fn transaction(&self) -> Option<Commands<'_>> {
        matches!(self.command.run, Run::Transaction).then(|| self.inner_commands(0))
    }

    /// The command inside of `_block`, whose client may have to wait; `None` if this is another command.
    pub fn blocking(&self) -> Option<Commands<'_>> {
        matches!(self.command.run, Run::Block).then(|| self.inner_commands(2))
    }

    /// The commands encoded in an argument. The encoding has no user and no origin: they are those of this
    /// command.
    fn inner_commands(&self, argument: usize) -> Commands<'_> {
        let Invocation { user, origin, is_memory_full, shortage, .. } = *self;
        Commands {
            user,
            origin,
            is_memory_full,
            shortage,
            bytes: self.words[argument],
            ..Commands::default()
        }
    }
}

impl fmt::Debug for Invocation<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.command.name)?;
        if let Some(commands) = self.transaction() {
            return write!(formatter, " {:?}", commands.collect::<Vec<_>>());
        }
        if let Some(commands) = self.blocking() {
            let [node, request] = [self.words[0], self.words[1]].map(<[u8]>::escape_ascii);
            return write!(formatter, " {node} {request} {:?}", commands.collect::<Vec<_>>());
        }
        if matches!(self.command.run, Run::ReadUsers(_) | Run::WriteUsers(_))
            || self.command.flags.has(Flags::HAS_SECRETS)
        {
            // The hash of a weak password is a secret, too.
            return formatter.write_str(" ...");
        }
        self.words.iter().try_for_each(|word| write!(formatter, " {}", word.escape_ascii()))
    }
}

/// Names are so short that a call of `memcmp` would take longer.
#[inline]
fn is_name_of(command: &Command, name: &[u8]) -> bool {
    command.name.len() == name.len() && command.name.bytes().zip(name).all(|(one, other)| one == *other)
}

/// The cluster version that a command needs, without the commands in a transaction. Version 4 has introduced
/// the databases other than 0, and has higher size limits.
#[inline]
fn own_version(command: &Command, database: Database, arguments: &[&[u8]]) -> ClusterVersion {
    if arguments.len() > ARGUMENTS_MAX_V5 {
        return ClusterVersion::V6;
    }
    let uses_databases = database != Database::default();
    let version = match uses_databases || exceeds_version_3_limits(command, arguments) {
        true => command.version().max(ClusterVersion::V4),
        false => command.version(),
    };
    command.properties.version.map_or(version, |of_options| version.max(of_options(arguments)))
}

/// The approximate size of encoded words, in bytes. Counts one byte for the length of each word, which is
/// enough for most.
fn size_of_words(words: &[&[u8]]) -> usize {
    words.iter().map(|word| word.len() + 1).sum()
}

/// Whether a command exceeds the size limits of cluster versions below 4.
fn exceeds_version_3_limits(command: &Command, arguments: &[&[u8]]) -> bool {
    let bytes = size_of_words(arguments);
    // The first argument of a transaction contains all its commands, and can be longer than a value.
    let is_transaction = matches!(command.run, Run::Transaction);
    let has_long_value = || arguments.iter().any(|argument| argument.len() > VALUE_BYTES_MAX_V3);
    bytes > COMMAND_BYTES_MAX_V3 || bytes > VALUE_BYTES_MAX_V3 && !is_transaction && has_long_value()
}

/// Appends a count or a length as a variable-length integer. Most need one byte; the code for the others is
/// in `write_long_length`, so that this function is short enough to be inlined.
fn write_length(bytes: &mut Vec<u8>, length: usize) {
    match u8::try_from(length) {
        Ok(length @ ..0x80) => bytes.push(length),
        _ => write_long_length(bytes, length),
    }
}

#[inline(never)]
fn write_long_length(bytes: &mut Vec<u8>, mut length: usize) {
    while length >= 0x80 {
        bytes.push(0x80 | length.to_le_bytes()[0]);
        length >>= 7;
    }
    bytes.push(length.to_le_bytes()[0]);
}

fn write_word(bytes: &mut Vec<u8>, word: &[u8]) {
    write_length(bytes, word.len());
    bytes.extend_from_slice(word);
}

fn read_length(bytes: &mut &[u8]) -> Result<usize, Malformed> {
    // Most lengths have one byte.
    match *bytes {
        [length @ ..0x80, rest @ ..] => {
            *bytes = rest;
            Ok(usize::from(*length))
        }
        _ => read_long_length(bytes),
    }
}

#[inline(never)]
fn read_long_length(bytes: &mut &[u8]) -> Result<usize, Malformed> {
    let mut length = 0;
    // Five bytes are enough for every length that is accepted.
    for shift in (0..=28).step_by(7) {
        let (byte, rest) = bytes.split_first().ok_or(Malformed)?;
        *bytes = rest;
        length |= usize::from(byte & 0x7F) << shift;
        if byte & 0x80 == 0 {
            return Ok(length);
        }
    }
    Err(Malformed)
}

fn read_word<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], Malformed> {
    let length = read_length(bytes)?;
    read_bytes(bytes, length)
}

fn read_u64(bytes: &mut &[u8]) -> Result<u64, Malformed> {
    read_bytes(bytes, 8).map(|bytes| u64::from_le_bytes(bytes.try_into().expect("eight bytes")))
}

/// Removes this number of bytes from the start of `bytes`, and returns them.
fn read_bytes<'a>(bytes: &mut &'a [u8], length: usize) -> Result<&'a [u8], Malformed> {
    let (first, rest) = bytes.split_at_checked(length).ok_or(Malformed)?;
    *bytes = rest;
    Ok(first)
}

impl Serialize for Batch {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.bytes)
    }
}

impl<'de> Deserialize<'de> for Batch {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Batch, D::Error> {
        let bytes = <&[u8]>::deserialize(deserializer)?;
        Batch::try_from(bytes.to_vec()).map_err(|Malformed| D::Error::custom("not the commands of a batch"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_needs_its_version_in_every_database() {
        for database in Database::all().take(2) {
            let mut batch = Batch::default();
            batch.select(database);
            batch.add(&["hgetdel", "key", "fields", "1", "field"]);
            assert_eq!(batch.version(), ClusterVersion::V6);
        }
    }

    #[test]
    fn a_transaction_may_change_items_only_if_one_of_its_commands_does() {
        for (inner, is_expected) in [(["set", "k", "v"], false), (["acl|setuser", "u", "on"], true)] {
            let mut batch = Batch::one(&["get", "k"]);
            batch.append(&Batch::one(&[&b"_exec"[..], Batch::one(&inner).as_bytes()]));
            let decoded = Batch::try_from(batch.as_bytes().to_vec()).unwrap();
            assert_eq!([batch.may_change_items(), decoded.may_change_items()], [is_expected; 2]);
        }
    }
}
