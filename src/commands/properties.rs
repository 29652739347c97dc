//! The optional parts of a row in the command table.
//!
//! Code that treats some commands differently asks their rows for a flag or for one of these properties, and
//! has no list of names. So a new command needs changes only in the file of its family.

use quorate_store::shards::Shard;
use quorate_store::{ClusterVersion, Database, EventClasses, Key, Keyspace, Store, Value};

use crate::arguments::Arguments;
use crate::error::CommandError;
use crate::spec::{KeyUse, Outcome};

/// A function of the arguments of a request.
type OfWords<T> = fn(&[&[u8]]) -> T;

/// A function of the database of a request, and of its arguments.
type OfKeys<T> = fn(&Keyspace, &Arguments<'_>) -> T;

macro_rules! properties {
    ($($(#[$description:meta])+ $name:ident: $type:ty,)+) => {
        /// What only some rows have.
        #[derive(Debug)]
        #[allow(clippy::type_complexity, reason = "each signature is used once")]
        pub(crate) struct Properties {
            $($(#[$description])+ pub(crate) $name: Option<$type>,)+
        }

        impl Properties {
            pub(crate) const NONE: Properties = Properties { $($name: None,)+ };
        }
    };
}

properties! {
    /// The estimated steps, if they grow with the size of a value; see `keyspace::work`.
    work: OfKeys<Result<usize, CommandError>>,
    /// What it costs in a script, if `work`, its arguments and its reply do not show that.
    script_work: ScriptWork,
    /// Which memory it needs beside its reply while it runs; see `execute::temporary`.
    temporary: Temporary,
    /// In how many places it changes the collection of which key; see `keyspace::copies`.
    places: OfKeys<Option<(Key, usize)>>,
    /// Up to which byte it fills the string in its first argument with zeros.
    padding: OfWords<Option<usize>>,
    /// How many bytes it appends to that string.
    appended: OfWords<usize>,
    /// Why it may run when the memory is full, although it can need more; see `fullness`.
    when_full: WhenFull,
    /// Whether its options are those of a lock that expires; see `fullness`.
    takes_lock: OfWords<bool>,
    /// About how many bytes it adds besides its arguments; see `growth`.
    growth: OfKeys<usize>,
    /// Whether the search indexes have room for the keys that it moves into their database.
    fits_indexes: fn(&Store, &[&[u8]]) -> bool,
    /// Where it moves or copies its first key: the database, and the position of the argument with the name.
    destination: fn(Database, &[&[u8]]) -> Option<(Database, usize)>,
    /// Its reply if it would not change its existing key, so that it needs no log entry.
    unchanged: OfKeys<Option<Value>>,
    /// Whether it is worthwhile to ask `unchanged`. Without this property, it always is.
    checks_first: OfWords<bool>,
    /// The class of its keyspace notifications, if that does not follow from its category.
    event_class: EventClasses,
    /// The cluster version that its options need.
    version: OfWords<ClusterVersion>,
    /// What it waits for in a list or a sorted set.
    pop: PopKind,
    /// The first position of an option `STORE` that turns a search for positions into a write.
    store_option: i64,
    /// How it uses its key, if that depends on its options.
    key_use: OfWords<KeyUse>,
    /// The databases that it uses, if it is not limited to the selected one.
    databases: DatabaseUse,
    /// The arguments that need a permission for channels.
    channels: Channels,
    /// The commands whose permissions an internal command needs.
    permissions: &'static [&'static str],
    /// The command of clients that an internal command replaces.
    sent_as: &'static str,
    /// Groups of commands that have its purpose in Redis.
    counterparts: &'static [&'static [&'static str]],
    /// The tips in COMMAND INFO; see `tips`.
    tips: &'static [&'static str],
    /// Executes it in a shard. Its first argument is a cursor, whose hash tag selects the shard.
    scan_in_shard: fn(&Shard, &Keyspace, &Arguments<'_>) -> Outcome,
    /// The error with which a shard refuses it.
    shard_refusal: OfWords<Option<&'static str>>,
    /// What it changes of the items that all shards have in common.
    items: Items,
    /// What its first argument is, for `Run::Script`.
    script: ScriptSource,
    /// What it stores, for `Run::LoadScript`.
    loads: Code,
    /// Its reply in a script, for `Run::Local`. Without this property, scripts cannot call such a command.
    in_script: fn(&Store, &[&[u8]]) -> Value,
    /// Replaces `in_script` for PUBSUB, which needs a permission, steps, and `Rule::SubscriberCounts`.
    from_subscribers: fn(&Store, &[&[u8]]) -> Outcome,
}

/// What a command adds that may use the margin of a full node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WhenFull {
    /// It moves an element to the key in its second argument.
    Moves,
    /// It gives entries to consumers. The function says whether it stays within the bounds for a group.
    Delivers(OfKeys<bool>),
    /// It changes the expiry time of its key.
    Expiry,
    /// It changes something else about a value, such as its name or its groups.
    Metadata,
}

/// How `execute::scripts::work` counts the steps of a command.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ScriptWork {
    /// It counts what it has compared, with `keyspace::searches`.
    Search,
    /// By the memory that it frees.
    Deletion,
    /// It stores its arguments as a message.
    Message,
    /// By `work`, but only with `Rule::StepsFollowWork`.
    Payload,
    /// It visits all keys.
    AllKeys,
    /// It visits as many elements as its option COUNT says.
    Scan,
    /// It visits each element of its keys this many times.
    Passes(usize),
    /// It compares all pairs of bytes in its keys.
    Pairs,
    /// This many steps.
    Fixed(usize),
    /// This many steps for each argument.
    PerArgument(usize),
}

/// What a command builds in temporary memory from the keys that it reads.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Temporary {
    /// The order of the elements of its first key.
    Order,
    /// A copy of the first key.
    First,
    /// A copy of the smallest key.
    Smallest,
    /// The members of all keys.
    Union,
    /// The same, or only the members that it adds to the largest key.
    StoredUnion,
    /// The members of all keys, with their scores.
    ScoredUnion,
    /// Those of the smallest key.
    ScoredIntersection,
    /// Those of the first key.
    ScoredDifference,
    /// The members that it finds, which `work` estimates.
    Found,
}

/// The databases that a command uses.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DatabaseUse {
    All,
    /// Those in its arguments.
    Named,
    /// The selected one, and the numbers among its arguments from this index on.
    SelectedAndNamedFrom(usize),
}

/// Which arguments are channels.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Channels {
    First,
    All,
    /// All are patterns of channels.
    Patterns,
}

/// The users, settings or libraries that a command changes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Items {
    /// The user in the first argument.
    User,
    /// Each argument is a user.
    Users,
    /// Every second argument is a setting.
    Settings,
    /// Each argument is a library.
    Libraries,
    AllLibraries,
}

/// How a command names the code that it executes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ScriptSource {
    Text,
    Hash,
    Function,
}

/// The code in the arguments of a command.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Code {
    Script,
    /// The text of EVAL_RO, which is stored for as long as one of EVAL.
    CalledScript,
    Library,
    /// The payload of FUNCTION DUMP.
    Dump,
}

/// What a blocking command takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PopKind {
    Left,
    Right,
    Lowest,
    Highest,
    /// A value that it moves between the ends in its arguments.
    Moved,
    /// A value that it moves from the right end to the left one.
    Rotated,
    /// Several values of a list.
    Values,
    /// Several members of a sorted set.
    Members,
}
