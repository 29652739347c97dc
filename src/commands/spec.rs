//! The type of a row in the command table: everything that clients, access rules and the server need to know
//! about a command.
//!
//! COMMAND and COMMAND DOCS return the content of the rows. The server uses them to check the number of
//! arguments, to find the keys, and to call the function that executes the command. The rows are in the file
//! of their family.

use quorate_store::{ClusterVersion, Database, Databases, Keyspace, Rule, Store, Users, Value};
use quorate_wire::resp::number::parse_i64;

use super::arguments::Arguments;
use super::context::Call;
use super::error::CommandError;
use crate::invocation::Invocation;
use crate::properties::Properties;

/// The reply of a command, or the error with which it failed.
pub type Outcome = Result<Value, CommandError>;

/// A command or, with a name like `config|get`, a subcommand.
#[derive(Clone, Copy, Debug)]
pub struct Command {
    /// In lower case.
    pub name: &'static str,
    /// The number of words in a request, the name included. Negative: the minimum number.
    pub arity: i64,
    /// Properties, as in Redis.
    pub flags: Flags,
    /// ACL categories that do not follow from the flags.
    pub(super) explicit_categories: Categories,
    /// Which arguments are keys.
    pub keys: Keys,
    /// The group in the Redis documentation.
    pub group: &'static str,
    /// The version of Redis that introduced it.
    pub since: &'static str,
    /// The time complexity.
    pub complexity: &'static str,
    /// A summary of the command in one sentence.
    pub summary: &'static str,
    /// The arguments after the name. Words in capitals are literal, `[a]` is optional, `<a | b>` is a choice,
    /// and `...` repeats the content of its brackets. Empty if there are no arguments.
    pub syntax: &'static str,
    /// How it is executed.
    pub run: Run,
    /// What only some rows have.
    pub(crate) properties: &'static Properties,
    /// The index of this row in the table of all commands.
    pub(super) row: usize,
}

impl Command {
    /// Whether its reply is stored if it has a token: it writes, or has replaced a write.
    pub(crate) fn is_remembered(&self) -> bool {
        self.is_write() || self.flags.has(Flags::REPLACES_WRITE)
    }

    /// Whether it is this special command.
    pub fn is(&self, special: Special) -> bool {
        matches!(self.run, Run::Special(own) if own == special)
    }

    /// The name of the command that the client has sent, also if this internal one has replaced it.
    pub fn name_for_users(&self) -> &'static str {
        self.properties.sent_as.unwrap_or(self.name.trim_start_matches('_'))
    }

    /// Whether it does what this command or subcommand does in Redis, so that rules which forbid that command
    /// should forbid this one, too.
    pub fn is_counterpart_of(&self, name: &str) -> bool {
        self.properties.counterparts.unwrap_or_default().iter().any(|names| names.contains(&name))
    }

    /// Whether it changes keys without naming them.
    pub fn changes_all_keys(&self) -> bool {
        self.keys == Keys::None
            && !self.flags.has(Flags::INTERNAL)
            && (matches!(self.run, Run::WriteDatabases(_) | Run::Write(_)) || self.name == "ft.dropindex")
    }

    /// Whether the command may be slow enough to run on a background thread; see `Flags::LARGE`.
    /// Always true for a transaction, which may contain such a command.
    pub fn may_be_large(&self) -> bool {
        self.flags.has(Flags::LARGE) || matches!(self.run, Run::Transaction)
    }

    /// The same with this number of arguments. A fast command such as LPOP is only large with a count.
    #[inline]
    pub(crate) fn may_be_large_with(&self, arguments: usize) -> bool {
        self.may_be_large() && (arguments > 1 || !self.flags.has(Flags::FAST))
    }

    /// Whether the command can fill a string with zeros up to an offset. Always true for a transaction.
    pub(crate) fn may_pad(&self) -> bool {
        self.properties.padding.is_some() || matches!(self.run, Run::Transaction)
    }

    /// Whether the command nearly always changes something, so that the leader need not check that before it
    /// writes a log entry. That is true for most commands that can create a key.
    pub fn usually_changes_data(&self, arguments: &[&[u8]]) -> bool {
        let Properties { unchanged, checks_first, .. } = self.properties;
        let is_often_unnecessary = || unchanged.is_some() && checks_first.is_none_or(|it| it(arguments));
        matches!(self.run, Run::Write(_)) && self.flags.has(Flags::DENYOOM) && !is_often_unnecessary()
    }

    /// Whether the command may visit all keys of the store, like KEYS and FLUSHALL. It can then take long, so
    /// a client's batch ends with it. This also applies to SWAPDB, although it has the flag `FAST`: after it,
    /// all keys for which clients wait (BLPOP) must be checked.
    pub fn visits_all_keys(&self) -> bool {
        let is_fast = self.flags.has(Flags::FAST) && !matches!(self.run, Run::WriteDatabases(_));
        matches!(self.keys, Keys::None) && !is_fast
    }
}

impl<'a> Arguments<'a> {
    /// The arguments of the command in this row. The caller has checked their number.
    #[inline]
    pub(crate) fn of(command: &Command, words: &'a [&'a [u8]]) -> Arguments<'a> {
        Arguments::named(command.name, command.flags.has(Flags::WRITE), words)
    }
}

/// How a command is executed.
#[derive(Clone, Copy, Debug)]
pub enum Run {
    /// Reads the database of the client, on the leader.
    Read(fn(&Keyspace, &Arguments<'_>) -> Outcome),
    /// Changes the database of the client on every node, through the log.
    Write(fn(&mut Keyspace, &Arguments<'_>) -> Outcome),
    /// Changes several databases on every node, through the log. `Database` is that of the client.
    WriteDatabases(fn(&mut Databases, Database, &Arguments<'_>) -> Outcome),
    /// Counts the other nodes that have an entry of the log, on the leader. For WAIT.
    CountReplicas,
    /// Uses the [`LeaderState`](crate::LeaderState), on the leader. For the leases of the etcd API.
    Lease,
    /// Like [`Run::Read`], for an internal command that checks the permissions itself, because only it can
    /// decode which keys it uses.
    ReadGuarded(fn(&Store, &Invocation<'_>) -> Outcome),
    /// The same for [`Run::Write`]. The second function says whether the command may need more memory.
    WriteGuarded(fn(&mut Store, &Invocation<'_>) -> Outcome, fn(&Invocation<'_>) -> bool),
    /// Reads the users, on the leader.
    ReadUsers(fn(&Users, &Arguments<'_>) -> Outcome),
    /// Changes the users on every node, through the log. What it does can depend on the cluster version.
    WriteUsers(fn(&mut Users, ClusterVersion, &Arguments<'_>) -> Outcome),
    /// Executes other commands atomically, through the log.
    Transaction,
    /// Changes other parts of the replicated state, such as cluster-wide settings, on every node, through the
    /// log.
    WriteStore(fn(&mut Store, &Arguments<'_>) -> Outcome),
    /// Reads other parts of the replicated state, on the leader.
    ReadStore(fn(&Store, &Arguments<'_>) -> Outcome),
    /// Executes a script or a function, on every node through the log, or on the leader if it only reads.
    Script {
        /// Whether commands in it that write are rejected.
        is_readonly: bool,
    },
    /// Stores scripts or functions, which are compiled first, on every node, through the log.
    LoadScript,
    /// Executes a command whose client may have to wait for an element, on every node, through the log.
    Block,
    /// Publishes a message on every node, through the log.
    Publish {
        /// Whether the channel is a shard channel.
        is_sharded: bool,
    },
    /// Is executed only by the node that receives it, without the store.
    Local(fn(&mut Call<'_, '_>)),
    /// Changes the subscriptions of the connection. The node that receives it executes it after all earlier
    /// commands of the connection, so that no published message comes before their replies.
    Subscription(fn(&mut Call<'_, '_>)),
    /// Changes how the connection or the cluster works; the server handles it.
    Special(Special),
}

/// Commands that need more than their arguments and the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "each is named like its command")]
pub enum Special {
    Auth,
    ClientInfo,
    ClientKill,
    ClientList,
    ClientTracking,
    ClientUnblock,
    Discard,
    Exec,
    Expect,
    Hello,
    Migrate,
    Multi,
    Once,
    Quit,
    RaftAdd,
    RaftBackup,
    RaftPromote,
    RaftRemove,
    RaftSkip,
    RaftTransfer,
    RaftTrust,
    Reset,
    Select,
    Shutdown,
    Sync,
    Unwatch,
    Wait,
    Watch,
}

/// Properties of a command, as in Redis. Those about busy scripts, loading, stale data, MONITOR, the slow log
/// and hash slots have no effect here: they are only returned by COMMAND, for client libraries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Flags(u64);

/// The flags in the order in which Redis lists them.
pub(super) const FLAG_NAMES: [(Flags, &str); 17] = [
    (Flags::WRITE, "write"),
    (Flags::READONLY, "readonly"),
    (Flags::DENYOOM, "denyoom"),
    (Flags::ADMIN, "admin"),
    (Flags::PUBSUB, "pubsub"),
    (Flags::NOSCRIPT, "noscript"),
    (Flags::BLOCKING, "blocking"),
    (Flags::LOADING, "loading"),
    (Flags::STALE, "stale"),
    (Flags::SKIP_MONITOR, "skip_monitor"),
    (Flags::SKIP_SLOWLOG, "skip_slowlog"),
    (Flags::ASKING, "asking"),
    (Flags::FAST, "fast"),
    (Flags::NO_AUTH, "no_auth"),
    (Flags::NO_MULTI, "no_multi"),
    (Flags::MOVABLEKEYS, "movablekeys"),
    (Flags::ALLOW_BUSY, "allow_busy"),
];

impl Flags {
    /// No flag.
    pub const NONE: Flags = Flags(0);
    /// May change the store.
    pub const WRITE: Flags = Flags(1);
    /// Reads keys and changes none.
    pub const READONLY: Flags = Flags(1 << 1);
    /// May need more memory; rejected when the memory limit is reached.
    pub const DENYOOM: Flags = Flags(1 << 2);
    /// For operators.
    pub const ADMIN: Flags = Flags(1 << 3);
    /// Belongs to publish/subscribe.
    pub const PUBSUB: Flags = Flags(1 << 4);
    /// Not allowed in scripts.
    pub const NOSCRIPT: Flags = Flags(1 << 5);
    /// May block the client.
    pub const BLOCKING: Flags = Flags(1 << 6);
    /// Allowed while data is being loaded.
    pub const LOADING: Flags = Flags(1 << 7);
    /// Allowed on a replica with stale data.
    pub const STALE: Flags = Flags(1 << 8);
    /// Not shown to MONITOR.
    pub const SKIP_MONITOR: Flags = Flags(1 << 9);
    /// Never in the slow log.
    pub const SKIP_SLOWLOG: Flags = Flags(1 << 10);
    /// Accepted for a hash slot that is being imported.
    pub const ASKING: Flags = Flags(1 << 11);
    /// Constant or logarithmic time.
    pub const FAST: Flags = Flags(1 << 12);
    /// Allowed before authentication.
    pub const NO_AUTH: Flags = Flags(1 << 13);
    /// Not allowed in a transaction.
    pub const NO_MULTI: Flags = Flags(1 << 14);
    /// The key positions depend on the arguments.
    pub const MOVABLEKEYS: Flags = Flags(1 << 15);
    /// Allowed while a script is running too long.
    pub const ALLOW_BUSY: Flags = Flags(1 << 16);
    /// Has subcommands. Not reported to clients.
    pub const CONTAINER: Flags = Flags(1 << 17);
    /// Exists only in the log and between nodes; clients cannot use it.
    pub const INTERNAL: Flags = Flags(1 << 18);
    /// Needs cluster version 4; see [`version`](quorate_store::version). Not reported to clients.
    pub const VERSION_4: Flags = Flags(1 << 20);
    /// Needs cluster version 5. Not reported to clients.
    pub const VERSION_5: Flags = Flags(1 << 21);
    /// Needs cluster version 6. Not reported to clients.
    pub const VERSION_6: Flags = Flags(1 << 23);
    /// Needs cluster version 7. Not reported to clients.
    pub const VERSION_7: Flags = Flags(1 << 24);
    /// Needs cluster version 8. Not reported to clients.
    pub const VERSION_8: Flags = Flags(1 << 25);
    /// Needs cluster version 10. Not reported to clients.
    pub(crate) const VERSION_10: Flags = Flags(1 << 26);
    /// Runs on a background thread if it processes many elements; see `execute::large` for the conditions.
    /// Follows from the property `work`. Not reported to clients.
    pub const LARGE: Flags = Flags(1 << 22);
    /// A node answers it by itself, after it has executed all confirmed writes. Not reported to clients.
    pub const AFTER_WRITES: Flags = Flags(1 << 31);
    /// The same, but only for a client that gets messages, invalidations or the lines of MONITOR.
    pub const AFTER_PUSHES: Flags = Flags(1 << 30);
    /// The same, but the node waits only for a moment, because operators need the reply during a failure.
    pub const SHOWS_DATA: Flags = Flags(1 << 29);
    /// The same, but only in a shard: the reply names the owners of slots.
    pub const SHOWS_SLOTS: Flags = Flags(1 << 57);
    /// Is a subcommand. Not reported to clients.
    const SUBCOMMAND: Flags = Flags(1 << 19);

    // The remaining flags are not reported to clients either.

    /// Returns a number, a status or an id, and no data can make it fail at a limit; see `execute::limits`.
    pub(crate) const SHORT_REPLY: Flags = Flags(1 << 61);
    /// Has events of its own for the keys that it removes, instead of `del`.
    pub(crate) const NO_DEL_EVENT: Flags = Flags(1 << 32);
    /// Writes its key and returns the old value, which counts as a hit or a miss.
    pub(crate) const RETURNS_OLD_VALUE: Flags = Flags(1 << 33);
    /// May need as much memory as its keys have, which an earlier write in the log can still enlarge.
    pub(crate) const COPIES_VALUES: Flags = Flags(1 << 34);
    /// May need much more memory than its arguments.
    pub(crate) const UNKNOWN_GROWTH: Flags = Flags(1 << 35);
    /// Depends on the time or the random numbers of its log entry, or on all keys. So no job prepares it.
    pub(crate) const NEEDS_ENTRY: Flags = Flags(1 << 36);
    /// If it is large, a [`KeyListing`](crate::KeyListing) executes it.
    pub(crate) const LISTS_KEYS: Flags = Flags(1 << 37);
    /// If it is large, a job only decodes its payload.
    pub(crate) const DECODES_PAYLOAD: Flags = Flags(1 << 38);
    /// Has the options BY and GET, whose patterns name further keys.
    pub(crate) const KEY_PATTERNS: Flags = Flags(1 << 39);
    /// Deletes all keys of at least one database.
    pub(crate) const DELETES_ALL_KEYS: Flags = Flags(1 << 40);
    /// Evicts keys, whatever their slots and their database.
    pub(crate) const EVICTS: Flags = Flags(1 << 41);
    /// The leader puts it in the place of a rejected write.
    pub(crate) const REPLACES_WRITE: Flags = Flags(1 << 42);
    /// Cannot give a blocked client anything.
    pub(crate) const WAKES_NO_CLIENTS: Flags = Flags(1 << 43);
    /// Scripts may only call it with [`Rule::Redis8Scripts`].
    pub(crate) const NOSCRIPT_IN_REDIS_7: Flags = Flags(1 << 44);
    /// A subscriber may send it with RESP2, although it is not about subscriptions.
    pub(crate) const FOR_SUBSCRIBERS: Flags = Flags(1 << 45);
    /// Changes users even in a shard that does not have those of its set yet.
    pub(crate) const BEFORE_JOIN: Flags = Flags(1 << 46);
    /// Like WAIT, with a first argument about the local disk.
    pub(crate) const WAITS_FOR_DISKS: Flags = Flags(1 << 47);
    /// Its arguments are a user and rules.
    pub const SETS_USER: Flags = Flags(1 << 48);
    /// Its arguments are settings and their new values.
    pub const SETS_CONFIG: Flags = Flags(1 << 49);
    /// Turns the replies of its connection on or off.
    pub const SETS_REPLY_MODE: Flags = Flags(1 << 50);
    /// Only checks a password.
    pub const CHECKS_PASSWORD: Flags = Flags(1 << 51);
    /// Its arguments are sections of INFO.
    pub const HAS_SECTIONS: Flags = Flags(1 << 52);
    /// Routine work of the nodes, which listings of the log leave out.
    pub const ROUTINE: Flags = Flags(1 << 53);
    /// Its arguments can contain passwords. Subcommands inherit it.
    pub const HAS_SECRETS: Flags = Flags(1 << 54);
    /// CLIENT PAUSE WRITE does not delay it. Subcommands inherit it.
    pub const CHANGES_NO_DATA: Flags = Flags(1 << 55);
    /// Does not end the effect of CLIENT CACHING. Subcommands inherit it.
    pub const KEEPS_CACHING: Flags = Flags(1 << 56);
    /// Changes neither users, settings, nor keys that have not expired; see `execute::conflicts`.
    pub(crate) const KEEPS_LIVE_KEYS: Flags = Flags(1 << 58);
    /// Its reply depends on the reads of all nodes, which only the leader knows.
    pub const SHOWS_ACCESSES: Flags = Flags(1 << 59);
    /// For a client of a single server, every node executes it for its own clients.
    pub const FOR_ALL_NODES: Flags = Flags(1 << 62);
    /// The write can need much more memory than its arguments, although its row has no other sign of that.
    pub(crate) const NEEDS_ROOM: Flags = Flags(1 << 60);

    /// The flags of a container that its subcommands get, too.
    pub(super) const fn inherited(self) -> Flags {
        Flags(self.0 & (Flags::HAS_SECRETS.0 | Flags::CHANGES_NO_DATA.0 | Flags::KEEPS_CACHING.0))
    }

    /// The flags that follow from the name of a command: `config|get` is a subcommand.
    pub(super) const fn of_name(name: &str) -> Flags {
        let (name, mut at) = (name.as_bytes(), 0);
        while at < name.len() {
            if name[at] == b'|' {
                return Flags::SUBCOMMAND;
            }
            at += 1;
        }
        Flags::NONE
    }

    /// All flags of both.
    pub const fn union(self, other: Flags) -> Flags {
        Flags(self.0 | other.0)
    }

    /// Whether it includes all of `other`.
    pub const fn has(self, other: Flags) -> bool {
        self.0 & other.0 == other.0
    }
}

/// ACL categories.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Categories(u32);

/// The categories in the order in which Redis lists them.
pub(super) const CATEGORY_NAMES: [(Categories, &str); 23] = [
    (Categories::KEYSPACE, "keyspace"),
    (Categories::READ, "read"),
    (Categories::WRITE, "write"),
    (Categories::SET, "set"),
    (Categories::SORTEDSET, "sortedset"),
    (Categories::LIST, "list"),
    (Categories::HASH, "hash"),
    (Categories::STRING, "string"),
    (Categories::BITMAP, "bitmap"),
    (Categories::HYPERLOGLOG, "hyperloglog"),
    (Categories::GEO, "geo"),
    (Categories::STREAM, "stream"),
    (Categories::PUBSUB, "pubsub"),
    (Categories::ADMIN, "admin"),
    (Categories::FAST, "fast"),
    (Categories::SLOW, "slow"),
    (Categories::BLOCKING, "blocking"),
    (Categories::DANGEROUS, "dangerous"),
    (Categories::CONNECTION, "connection"),
    (Categories::TRANSACTION, "transaction"),
    (Categories::SCRIPTING, "scripting"),
    (Categories::JSON, "json"),
    (Categories::SEARCH, "search"),
];

impl Categories {
    /// No category.
    pub const NONE: Categories = Categories(0);
    /// Keys of any type.
    pub const KEYSPACE: Categories = Categories(1);
    /// Follows from [`Flags::READONLY`].
    pub const READ: Categories = Categories(1 << 1);
    /// Follows from [`Flags::WRITE`].
    pub const WRITE: Categories = Categories(1 << 2);
    /// Strings.
    pub const STRING: Categories = Categories(1 << 3);
    /// Follows from [`Flags::PUBSUB`].
    pub const PUBSUB: Categories = Categories(1 << 4);
    /// Follows from [`Flags::ADMIN`].
    pub const ADMIN: Categories = Categories(1 << 5);
    /// Follows from [`Flags::FAST`].
    pub const FAST: Categories = Categories(1 << 6);
    /// Follows from the lack of [`Flags::FAST`].
    pub const SLOW: Categories = Categories(1 << 7);
    /// Follows from [`Flags::BLOCKING`].
    pub const BLOCKING: Categories = Categories(1 << 8);
    /// Commands that should not be open to every client. Also follows from [`Flags::ADMIN`].
    pub const DANGEROUS: Categories = Categories(1 << 9);
    /// Connections.
    pub const CONNECTION: Categories = Categories(1 << 10);
    /// Transactions.
    pub const TRANSACTION: Categories = Categories(1 << 11);
    /// Strings as arrays of bits.
    pub const BITMAP: Categories = Categories(1 << 12);
    /// Sets.
    pub const SET: Categories = Categories(1 << 13);
    /// Sorted sets.
    pub const SORTEDSET: Categories = Categories(1 << 14);
    /// Lists.
    pub const LIST: Categories = Categories(1 << 15);
    /// Hashes.
    pub const HASH: Categories = Categories(1 << 16);
    /// Approximate counts.
    pub const HYPERLOGLOG: Categories = Categories(1 << 17);
    /// Positions on Earth.
    pub const GEO: Categories = Categories(1 << 18);
    /// Streams.
    pub const STREAM: Categories = Categories(1 << 19);
    /// Scripts and functions.
    pub const SCRIPTING: Categories = Categories(1 << 20);
    /// JSON documents.
    pub const JSON: Categories = Categories(1 << 21);
    /// Search indexes.
    pub const SEARCH: Categories = Categories(1 << 22);

    /// Whether the rules of a user can name this category in a cluster with this version.
    pub(super) fn exists_in(self, version: ClusterVersion) -> bool {
        match self {
            Categories::JSON => version.has(Rule::JsonDocuments),
            Categories::SEARCH => version.has(Rule::SearchIndexes),
            _ => true,
        }
    }

    /// All categories of both.
    pub const fn union(self, other: Categories) -> Categories {
        Categories(self.0 | other.0)
    }

    /// Whether it includes all of `other`.
    pub const fn has(self, other: Categories) -> bool {
        self.0 & other.0 == other.0
    }
}

/// What a command does with a key, as the flags of a Redis key specification.
pub type KeyUse = &'static [&'static str];

/// Key uses: RO reads, RW reads and writes, OW overwrites, RM removes; then what happens to the value.
pub(super) mod usage {
    use super::KeyUse;

    pub(crate) const RO: KeyUse = &["RO"];
    pub(crate) const RO_ACCESS: KeyUse = &["RO", "access"];
    pub(crate) const RW_INSERT: KeyUse = &["RW", "insert"];
    pub(crate) const RW_ACCESS_INSERT: KeyUse = &["RW", "access", "insert"];
    pub(crate) const RW_UPDATE: KeyUse = &["RW", "update"];
    pub(crate) const RW_ACCESS_UPDATE: KeyUse = &["RW", "access", "update"];
    pub(crate) const RW_VARIABLE: KeyUse = &["RW", "access", "update", "variable_flags"];
    pub(crate) const RW_ACCESS_DELETE: KeyUse = &["RW", "access", "delete"];
    pub(crate) const RW_UPDATE_DELETE: KeyUse = &["RW", "update", "delete"];
    pub(crate) const RW_DELETE: KeyUse = &["RW", "delete"];
    pub(crate) const OW_UPDATE: KeyUse = &["OW", "update"];
    pub(crate) const OW_INSERT: KeyUse = &["OW", "insert"];
    pub(crate) const RM_DELETE: KeyUse = &["RM", "delete"];
}

/// Which arguments of a command are keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Keys {
    /// None.
    None,
    /// The first argument.
    One(KeyUse),
    /// The first two arguments, with different uses: RENAME.
    Two(KeyUse, KeyUse),
    /// Every argument.
    All(KeyUse),
    /// Every argument but the last: BLPOP.
    AllButLast(KeyUse),
    /// Every second argument, starting with the first: MSET.
    Pairs(KeyUse),
    /// Every second argument, starting with the second; the first is the number of keys: MSETEX.
    Counted(KeyUse),
    /// The first argument, and, with another use, all others: SINTERSTORE.
    DestinationAndAll(KeyUse, KeyUse),
    /// The second argument, and, with another use, all after it: BITOP.
    AfterOperation(KeyUse, KeyUse),
    /// The first argument, and, with another use, the one after the last option STORE: SORT.
    Sorted,
    /// The first argument is the number of keys, which follow it: ZUNION.
    Numbered(KeyUse),
    /// The keys of a script. Their number, which can be 0, is the second argument, and the keys follow it.
    Script(KeyUse),
    /// The second argument is the number of keys, which follow it: BLMPOP.
    NumberedAfterTimeout(KeyUse),
    /// The first argument; the second is the number of the other keys, which follow it: ZUNIONSTORE.
    DestinationAndNumbered(KeyUse, KeyUse),
    /// The first half of the words after the option STREAMS, which is at this position or after it: XREAD.
    Streams(KeyUse, usize),
    /// The third argument, or all after the option KEYS: MIGRATE.
    Migrated,
    /// Every third argument, starting with the first: JSON.MSET.
    Triples(KeyUse),
}

impl Keys {
    /// The positions of the first and the last key, and the step from one key to the next, as COMMAND reports
    /// them. A negative last position counts from the end. All are 0 if there are no keys, or if their
    /// positions depend on the arguments.
    pub fn range(self) -> (i64, i64, i64) {
        match self {
            Keys::None
            | Keys::Counted(_)
            | Keys::Numbered(_)
            | Keys::Script(_)
            | Keys::NumberedAfterTimeout(_)
            | Keys::Streams(..) => (0, 0, 0),
            Keys::One(_) | Keys::Sorted | Keys::DestinationAndNumbered(..) => (1, 1, 1),
            Keys::AfterOperation(..) => (2, -1, 1),
            Keys::Migrated => (3, 3, 1),
            Keys::Two(..) => (1, 2, 1),
            Keys::All(_) | Keys::DestinationAndAll(..) => (1, -1, 1),
            Keys::AllButLast(_) => (1, -2, 1),
            Keys::Pairs(_) => (1, -1, 2),
            Keys::Triples(_) => (1, -1, 3),
        }
    }

    /// The keys among the words of a request, with their uses. The first word is the name of the command.
    /// `None` if the number of keys is not valid.
    pub fn find<'a>(self, words: &[&'a [u8]]) -> Option<Vec<(&'a [u8], KeyUse)>> {
        let (positions, step, usage) = match self {
            Keys::None => (0..0, 1, &[][..]),
            Keys::One(usage) => (1..2, 1, usage),
            Keys::Two(first, second) => return Some(vec![(*words.get(1)?, first), (*words.get(2)?, second)]),
            Keys::All(usage) => (1..words.len(), 1, usage),
            Keys::AllButLast(usage) => (1..words.len() - 1, 1, usage),
            Keys::Pairs(usage) => (1..words.len(), 2, usage),
            Keys::Triples(usage) => (1..words.len(), 3, usage),
            Keys::Counted(usage) => (2..key_count(words, 1)?.checked_mul(2)?.checked_add(1)?, 2, usage),
            Keys::Numbered(usage) => (2..key_count(words, 1)?.checked_add(2)?, 1, usage),
            Keys::Script(usage) => {
                let count = words.get(2).and_then(|word| usize::try_from(parse_i64(word)?).ok())?;
                (3..count.checked_add(3)?, 1, usage)
            }
            Keys::NumberedAfterTimeout(usage) => return Keys::Numbered(usage).find(words.get(1..)?),
            Keys::Streams(usage, _) => {
                let first = streams_option(words)? + 1;
                (first..first + (words.len() - first) / 2, 1, usage)
            }
            Keys::AfterOperation(destination, usage) => {
                return Keys::DestinationAndAll(destination, usage).find(words.get(1..)?);
            }
            Keys::Migrated => {
                return Some(
                    crate::admin::migrate::keys(words)?
                        .iter()
                        .map(|key| (*key, usage::RW_ACCESS_DELETE))
                        .collect(),
                );
            }
            Keys::Sorted => {
                let destination = sort_destination(words.get(2..)?).map(|key| (key, usage::OW_UPDATE));
                return Some([(words[1], usage::RO_ACCESS)].into_iter().chain(destination).collect());
            }
            Keys::DestinationAndAll(destination, usage) => {
                let (first, others) = words.get(1..)?.split_first()?;
                let others = others.iter().map(|key| (*key, usage));
                return Some(std::iter::once((*first, destination)).chain(others).collect());
            }
            Keys::DestinationAndNumbered(destination, usage) => {
                let end = key_count(words, 2)?.checked_add(3)?;
                let others = words.get(3..end)?.iter().map(|key| (*key, usage));
                return Some(std::iter::once((*words.get(1)?, destination)).chain(others).collect());
            }
        };
        if positions.end > words.len() {
            return None;
        }
        Some(positions.step_by(step).map(|position| (words[position], usage)).collect())
    }
}

/// The position of the option STREAMS. A group or a consumer can have that name, too.
fn streams_option(words: &[&[u8]]) -> Option<usize> {
    let mut at = 1;
    while !words.get(at)?.eq_ignore_ascii_case(b"streams") {
        at += if words[at].eq_ignore_ascii_case(b"group") { 3 } else { 1 };
    }
    Some(at)
}

/// The key in which SORT stores its result. If the option STORE is repeated, the last one counts.
fn sort_destination<'a>(options: &[&'a [u8]]) -> Option<&'a [u8]> {
    let (mut destination, mut options) = (None, options.iter().copied());
    while let Some(option) = options.next() {
        // The arguments of other options are skipped, because they can be the word STORE.
        match &*option.to_ascii_lowercase() {
            b"store" => destination = options.next(),
            b"by" | b"get" => drop(options.next()),
            b"limit" => drop(options.nth(1)),
            _ => {}
        }
    }
    destination
}

/// Parses the number of keys, which is the word at index `at`. `None` if it is not valid.
fn key_count(words: &[&[u8]], at: usize) -> Option<usize> {
    usize::try_from(parse_i64(words.get(at)?)?).ok().filter(|count| *count > 0)
}

impl Command {
    /// The ACL categories.
    pub fn categories(&self) -> Categories {
        let implied_by_flags = [
            (Flags::READONLY, Categories::READ),
            (Flags::WRITE, Categories::WRITE),
            (Flags::PUBSUB, Categories::PUBSUB),
            (Flags::ADMIN, Categories::ADMIN.union(Categories::DANGEROUS)),
            (Flags::FAST, Categories::FAST),
            (Flags::BLOCKING, Categories::BLOCKING),
        ];
        let mut categories = self.explicit_categories;
        if !self.flags.has(Flags::FAST) {
            categories = categories.union(Categories::SLOW);
        }
        for (flag, implied) in implied_by_flags {
            // As in Redis, a user who may only read may not call scripts.
            let is_script = implied == Categories::READ && categories.has(Categories::SCRIPTING);
            if self.flags.has(flag) && !is_script {
                categories = categories.union(implied);
            }
        }
        categories
    }

    /// Whether a request may have this number of words.
    pub fn accepts(&self, words: usize) -> bool {
        let words = i64::try_from(words).unwrap_or(i64::MAX);
        if self.arity >= 0 { words == self.arity } else { words >= -self.arity }
    }

    /// The words of a request after the name. The name of a subcommand has two words, such as CONFIG GET.
    pub fn arguments<'w, 'a>(&self, words: &'w [&'a [u8]]) -> &'w [&'a [u8]] {
        &words[self.name_words()..]
    }

    /// The number of words in its name.
    pub(super) fn name_words(&self) -> usize {
        1 + usize::from(self.is_subcommand())
    }

    /// The keys among the words of a request, with their uses. `None` if the number of keys is not valid.
    pub fn find_keys<'a>(&self, words: &[&'a [u8]]) -> Option<Vec<(&'a [u8], KeyUse)>> {
        // `Keys::find` expects one word before the arguments, but the name of a subcommand has two.
        self.keys.find(&words[self.name_words() - 1..])
    }

    /// Like [`Command::find_keys`], for the arguments of a request without the name of the command.
    pub fn keys_among<'a>(&self, arguments: &[&'a [u8]]) -> Option<Vec<(&'a [u8], KeyUse)>> {
        // `Keys::find` expects a name before the arguments, but does not use it.
        let name: &[u8] = &[];
        let words: Vec<&[u8]> = std::iter::once(name).chain(arguments.iter().copied()).collect();
        self.keys.find(&words)
    }

    /// Like [`Command::keys_among`], where the result of a log entry depends on it. Cluster version 5 takes a
    /// group or a consumer with the name "streams" for the option.
    pub(crate) fn keys_in_version<'a>(
        &self,
        arguments: &[&'a [u8]],
        version: ClusterVersion,
    ) -> Option<Vec<(&'a [u8], KeyUse)>> {
        match self.keys {
            Keys::Streams(_, from) if !version.has(Rule::StreamKeysAfterOptions) => {
                let rest = arguments.get(from - 1..)?;
                self.keys_among(&rest[rest.iter().position(|word| word.eq_ignore_ascii_case(b"streams"))?..])
            }
            _ => self.keys_among(arguments),
        }
    }

    /// The subcommands among these rows.
    pub(super) fn subcommands(&self, rows: &'static [Command]) -> impl Iterator<Item = &'static Command> {
        let name = self.name;
        rows.iter().filter(move |row| row.name.strip_prefix(name).is_some_and(|rest| rest.starts_with('|')))
    }

    /// Whether it is a subcommand of another command.
    pub(crate) const fn is_subcommand(&self) -> bool {
        self.flags.has(Flags::SUBCOMMAND)
    }

    /// Whether it is executed by the state machine.
    pub fn uses_store(&self) -> bool {
        !matches!(self.run, Run::Local(_) | Run::Subscription(_) | Run::Special(_))
    }

    /// Whether the node leaves the check of the user's permission for this command to the state machine. The
    /// state machine checks MULTI and EXEC when it executes the internal command `_exec`, and WATCH when it
    /// executes `_revision`. DISCARD and UNWATCH need no permission.
    pub(super) fn is_checked_by_store(&self) -> bool {
        use Special::{Discard, Exec, Multi, Unwatch, Watch};
        self.uses_store() || matches!(self.run, Run::Special(Discard | Exec | Multi | Unwatch | Watch))
    }

    /// The cluster version that it needs.
    pub(super) fn version(&self) -> ClusterVersion {
        if self.flags.has(Flags::VERSION_10) {
            ClusterVersion::V10
        } else if self.flags.has(Flags::VERSION_8) {
            ClusterVersion::V8
        } else if self.flags.has(Flags::VERSION_7) {
            ClusterVersion::V7
        } else if self.flags.has(Flags::VERSION_6) {
            ClusterVersion::V6
        } else if self.flags.has(Flags::VERSION_5) {
            ClusterVersion::V5
        } else if self.flags.has(Flags::VERSION_4) {
            ClusterVersion::V4
        } else {
            ClusterVersion::default()
        }
    }

    /// Whether it may change something. Then it usually needs a log entry; see `execute::unchanged`.
    pub fn is_write(&self) -> bool {
        match self.run {
            Run::Write(_)
            | Run::WriteDatabases(_)
            | Run::WriteUsers(_)
            | Run::Transaction
            | Run::WriteStore(_)
            | Run::WriteGuarded(..)
            | Run::LoadScript
            | Run::Block
            | Run::Script { is_readonly: false }
            | Run::Publish { .. } => true,
            Run::Read(_)
            | Run::ReadStore(_)
            | Run::Script { is_readonly: true }
            | Run::ReadUsers(_)
            | Run::CountReplicas
            | Run::Lease
            | Run::ReadGuarded(_)
            | Run::Local(_)
            | Run::Subscription(_)
            | Run::Special(_) => false,
        }
    }
}

/// Defines the rows of a family. The pattern below names the parts of a row. It ends with any
/// [`Properties`], such as `, padding: written_length`.
macro_rules! commands {
    ($(
        $name:literal $arity:literal [$($flag:ident)*] [$($category:ident)*] $keys:expr,
            $group:literal $since:literal $complexity:literal $summary:literal
            $(syntax $syntax:literal)? => $run:expr $(, $property:ident: $value:expr)*;
    )*) => {
        &[$($crate::spec::Command {
            name: $name,
            arity: $arity,
            flags: $crate::spec::Flags::of_name($name)
                $(.union($crate::spec::Flags::$flag))*,
            explicit_categories: $crate::spec::Categories::NONE
                $(.union($crate::spec::Categories::$category))*,
            keys: $keys,
            group: $group,
            since: $since,
            complexity: $complexity,
            summary: $summary,
            syntax: concat!($($syntax)?),
            run: $run,
            properties: &$crate::properties::Properties {
                $($property: Some($value),)*
                ..$crate::properties::Properties::NONE
            },
            // The real index is set when all rows are put into one table.
            row: 0,
        },)*]
    };
}

pub(super) use commands;
