//! COMMAND and its subcommands, and HELP: what the table says, in the form of Redis 7.
//!
//! Tools send COMMAND when they connect: redis-cli for its completion, cluster clients for the positions of
//! keys.
//!
//! Differences from Redis 7.0: commands are in the order of the table, while Redis lists them in no
//! particular order. COMMAND GETKEYS accepts a request of one word, as newer versions of Redis do.

use quorate_store::ClusterVersion;
use quorate_wire::resp::ReplyWriter;
use quorate_wire::resp::number::matches_ignoring_case;

use super::subcommands::help;
use super::syntax;
use crate::acl::permissions::used_as;
use crate::arguments::{Words, to_pattern};
use crate::context::Call;
use crate::error::CommandError;
use crate::help::tips;
use crate::keyspace::sorted_set::geo;
use crate::spec::{
    CATEGORY_NAMES, Categories, Command, FLAG_NAMES, Flags, KeyUse, Keys, Run, commands, usage,
};
use crate::table::{COMMANDS as TABLE, exists_in, find_any_arity, find_name};

pub(crate) const COMMANDS: &[Command] = commands! {
    "command" -1 [LOADING STALE CONTAINER] [CONNECTION] Keys::None,
        "server" "2.8.13" "O(N) with N commands"
        "Returns information about all commands."
        syntax "[subcommand [argument ...]]"
        => Run::Local(all),
        tips: &[tips::VARYING_ORDER];
    "command|count" 2 [LOADING STALE] [CONNECTION] Keys::None,
        "server" "2.8.13" "O(1)"
        "Returns the number of commands."
        => Run::Local(count);
    "command|docs" -2 [LOADING STALE] [CONNECTION] Keys::None,
        "server" "7.0.0" "O(N) with N commands asked for"
        "Returns the documentation of commands."
        syntax "[command ...]"
        => Run::Local(docs),
        tips: &[tips::VARYING_ORDER];
    "command|getkeys" -3 [LOADING STALE] [CONNECTION] Keys::None,
        "server" "2.8.13" "O(N) with N arguments"
        "Returns the keys of a command."
        syntax "command [argument ...]"
        => Run::Local(|call| keys(call, false));
    "command|getkeysandflags" -3 [LOADING STALE] [CONNECTION] Keys::None,
        "server" "7.0.0" "O(N) with N arguments"
        "Returns the keys of a command and how it uses them."
        syntax "command [argument ...]"
        => Run::Local(|call| keys(call, true));
    "command|help" 2 [LOADING STALE] [CONNECTION] Keys::None,
        "server" "5.0.0" "O(1)"
        "Lists the subcommands."
        => Run::Local(|call| help(call, COMMANDS));
    "command|info" -2 [LOADING STALE] [CONNECTION] Keys::None,
        "server" "2.8.13" "O(N) with N commands asked for"
        "Returns information about the given commands."
        syntax "[command ...]"
        => Run::Local(info),
        tips: &[tips::VARYING_ORDER];
    "command|list" -2 [LOADING STALE] [CONNECTION] Keys::None,
        "server" "7.0.0" "O(N) with N commands"
        "Returns the names of commands."
        syntax "[FILTERBY <MODULE name | ACLCAT category | PATTERN pattern>]"
        => Run::Local(list),
        tips: &[tips::VARYING_ORDER];
};

/// Whether clients can use a command. Libraries ask for the commands of JSON and search before they use them.
fn is_public(command: &Command, version: ClusterVersion) -> bool {
    !command.flags.has(Flags::INTERNAL) && exists_in(command, version)
}

/// All commands and subcommands that clients can use.
fn public(version: ClusterVersion) -> impl Iterator<Item = &'static Command> + Clone {
    TABLE.iter().filter(move |command| is_public(command, version))
}

/// The command or subcommand with this name, if clients can use it.
fn find_public(name: &[u8], version: ClusterVersion) -> Option<&'static Command> {
    find_name(name).filter(|command| is_public(command, version))
}

/// All commands that clients can use, without subcommands.
fn top_level(version: ClusterVersion) -> impl Iterator<Item = &'static Command> + Clone {
    public(version).filter(|command| !command.is_subcommand())
}

/// `COMMAND`
fn all(call: &mut Call<'_, '_>) {
    call.reply.array(top_level(call.node.version).count());
    top_level(call.node.version).for_each(|command| write_info(command, call.reply));
}

/// `COMMAND COUNT`
fn count(call: &mut Call<'_, '_>) {
    call.reply.integer(i64::try_from(top_level(call.node.version).count()).unwrap_or(i64::MAX));
}

/// `COMMAND INFO [name ...]`
fn info(call: &mut Call<'_, '_>) {
    if call.words.len() == 2 {
        return all(call);
    }
    if reject_too_many_names(call) {
        return;
    }
    call.reply.array(call.words.len() - 2);
    for name in &call.words[2..] {
        match find_public(name, call.node.version) {
            Some(command) => write_info(command, call.reply),
            None => call.reply.null(),
        }
    }
}

/// The range of a key specification for a single key.
const ONE_KEY: [(&str, i64); 3] = [("lastkey", 0), ("keystep", 1), ("limit", 0)];

/// Writes the element of a command in the reply to COMMAND and COMMAND INFO.
fn write_info(command: &Command, reply: &mut ReplyWriter<'_>) {
    // GEORADIUS is executed as a read unless it has a destination. Clients must know that it can write.
    let store_option = command.properties.store_option;
    let flags =
        store_option.map_or(command.flags, |_| Flags::WRITE.union(Flags::DENYOOM).union(Flags::MOVABLEKEYS));
    let command = &Command { flags, ..*command };
    // The name of a subcommand has two words, so the positions of its arguments are one higher.
    let shift = |at: i64| if at > 0 { at + i64::from(command.is_subcommand()) } else { at };
    let (first, last, step) = command.keys.range();
    let (first, last) = (shift(first), shift(last));
    reply.array(10);
    reply.bulk(command.name.as_bytes());
    reply.integer(command.arity);
    let flags = || FLAG_NAMES.iter().filter(|(flag, _)| command.flags.has(*flag));
    reply.set(flags().count());
    flags().for_each(|(_, name)| reply.simple(name));
    [first, last, step].into_iter().for_each(|number| reply.integer(number));
    let categories = || CATEGORY_NAMES.iter().filter(|(category, _)| command.categories().has(*category));
    reply.set(categories().count());
    categories().for_each(|(_, name)| reply.simple(&format!("@{name}")));
    let tips = command.properties.tips.unwrap_or_default();
    reply.set(tips.len());
    tips.iter().for_each(|tip| reply.bulk(tip.as_bytes()));
    if let Some(start) = store_option {
        reply.set(3);
        write_key_spec_head(usage::RO_ACCESS, 1, reply);
        write_search("range", &ONE_KEY, reply);
        for option in ["STORE", "STOREDIST"] {
            write_keyword_spec_head(usage::OW_UPDATE, option, start, reply);
            write_search("range", &ONE_KEY, reply);
        }
    } else {
        write_key_specs(command.keys, shift(1), reply);
    }
    reply.set(command.subcommands(&TABLE).count());
    command.subcommands(&TABLE).for_each(|subcommand| write_info(subcommand, reply));
}

/// Writes the key specifications of a command. `first` is the position of its first argument in a request: 1,
/// or 2 for a subcommand. Tuples such as `(usage, -1, 1)` are explained at [`write_key_ranges`].
fn write_key_specs(keys: Keys, first: i64, reply: &mut ReplyWriter<'_>) {
    match keys {
        Keys::None => reply.set(0),
        Keys::One(usage) => write_key_ranges(first, &[(usage, 0, 1)], reply),
        Keys::All(usage) => write_key_ranges(first, &[(usage, -1, 1)], reply),
        Keys::AllButLast(usage) => write_key_ranges(first, &[(usage, -2, 1)], reply),
        Keys::Pairs(usage) => write_key_ranges(first, &[(usage, -1, 2)], reply),
        Keys::Triples(usage) => write_key_ranges(first, &[(usage, -1, 3)], reply),
        Keys::Two(usage, second_usage) => {
            write_key_ranges(first, &[(usage, 0, 1), (second_usage, 0, 1)], reply);
        }
        Keys::DestinationAndAll(destination, sources) => {
            write_key_ranges(first, &[(destination, 0, 1), (sources, -1, 1)], reply);
        }
        Keys::AfterOperation(destination, sources) => {
            write_key_ranges(first + 1, &[(destination, 0, 1), (sources, -1, 1)], reply);
        }
        // SORT can have a second key, after the option STORE. COMMAND GETKEYS finds it.
        Keys::Sorted => write_key_ranges(first, &[(usage::RO_ACCESS, 0, 1)], reply),
        Keys::Counted(usage) => {
            reply.set(1);
            write_numbered_keys(usage, 1, 2, reply);
        }
        Keys::Numbered(usage) => {
            reply.set(1);
            write_numbered_keys(usage, 1, 1, reply);
        }
        Keys::NumberedAfterTimeout(usage) | Keys::Script(usage) => {
            reply.set(1);
            write_numbered_keys(usage, 2, 1, reply);
        }
        Keys::Streams(usage, from) => {
            reply.set(1);
            let from = i64::try_from(from).expect("a request has few options");
            write_keyword_spec_head(usage, "STREAMS", from, reply);
            write_search("range", &[("lastkey", -1), ("keystep", 1), ("limit", 2)], reply);
        }
        Keys::Migrated => {
            reply.set(2);
            write_key_spec_head(usage::RW_ACCESS_DELETE, 3, reply);
            write_search("range", &ONE_KEY, reply);
            write_keyword_spec_head(&["RW", "access", "delete", "incomplete"], "KEYS", -2, reply);
            write_search("range", &[("lastkey", -1), ("keystep", 1), ("limit", 0)], reply);
        }
        Keys::DestinationAndNumbered(destination, sources) => {
            reply.set(2);
            write_key_spec_head(destination, 1, reply);
            write_search("range", &ONE_KEY, reply);
            write_numbered_keys(sources, 2, 1, reply);
        }
    }
}

/// Writes a key specification for each range of keys. The first range begins at the argument `start`, the
/// second at the next argument. A range is a tuple: how the command uses the keys, the position of the last
/// key, and the step from one key to the next. The position is relative to the first key, or counts from the
/// end of the request if it is negative.
fn write_key_ranges(start: i64, ranges: &[(KeyUse, i64, i64)], reply: &mut ReplyWriter<'_>) {
    reply.set(ranges.len());
    for (index, (usage, last, step)) in (start..).zip(ranges) {
        write_key_spec_head(usage, index, reply);
        write_search("range", &[("lastkey", *last), ("keystep", *step), ("limit", 0)], reply);
    }
}

/// Writes a key specification for a command such as ZUNION, which has its number of keys at `index`, and then
/// the keys. `step` is 2 if each key is followed by a value.
fn write_numbered_keys(usage: KeyUse, index: i64, step: i64, reply: &mut ReplyWriter<'_>) {
    write_key_spec_head(usage, index, reply);
    write_search("keynum", &[("keynumidx", 0), ("firstkey", 1), ("keystep", step)], reply);
}

/// Writes a key specification up to the field name `find_keys`. The caller must write the value of that
/// field.
fn write_key_spec_head(usage: KeyUse, index: i64, reply: &mut ReplyWriter<'_>) {
    reply.map(3);
    reply.bulk(b"flags");
    write_usage(usage, reply);
    reply.bulk(b"begin_search");
    write_search("index", &[("index", index)], reply);
    reply.bulk(b"find_keys");
}

/// Like [`write_key_spec_head`], for keys after a word that is at position `from` or later.
fn write_keyword_spec_head(usage: KeyUse, keyword: &str, from: i64, reply: &mut ReplyWriter<'_>) {
    reply.map(3);
    reply.bulk(b"flags");
    write_usage(usage, reply);
    reply.bulk(b"begin_search");
    reply.map(2);
    reply.bulk(b"type");
    reply.bulk(b"keyword");
    reply.bulk(b"spec");
    reply.map(2);
    reply.bulk(b"keyword");
    reply.bulk(keyword.as_bytes());
    reply.bulk(b"startfrom");
    reply.integer(from);
    reply.bulk(b"find_keys");
}

/// Writes the value of `begin_search` or `find_keys`, two fields of a key specification.
fn write_search(kind: &str, fields: &[(&str, i64)], reply: &mut ReplyWriter<'_>) {
    reply.map(2);
    reply.bulk(b"type");
    reply.bulk(kind.as_bytes());
    reply.bulk(b"spec");
    reply.map(fields.len());
    for (name, number) in fields {
        reply.bulk(name.as_bytes());
        reply.integer(*number);
    }
}

fn write_usage(usage: KeyUse, reply: &mut ReplyWriter<'_>) {
    reply.set(usage.len());
    usage.iter().for_each(|flag| reply.simple(flag));
}

/// Replies with an error if a request has more names than there are commands: with repeated names, the normal
/// reply could be very large, or take long. Returns whether it has done so.
pub(crate) fn reject_too_many_names(call: &mut Call<'_, '_>) -> bool {
    let has_too_many = call.words.len() - 2 > public(ClusterVersion::default()).count();
    if has_too_many {
        call.reply.error("ERR more names than there are commands");
    }
    has_too_many
}

/// `COMMAND DOCS [name ...]`
fn docs(call: &mut Call<'_, '_>) {
    if reject_too_many_names(call) {
        return;
    }
    let named = || call.words[2..].iter().filter_map(|name| find_public(name, call.node.version));
    let commands: Vec<_> =
        if call.words.len() == 2 { top_level(call.node.version).collect() } else { named().collect() };
    call.reply.map(commands.len());
    commands.into_iter().for_each(|command| write_docs(command, call.reply));
}

fn write_docs(command: &Command, reply: &mut ReplyWriter<'_>) {
    let texts = [
        ("summary", command.summary),
        ("since", command.since),
        ("group", command.group),
        ("complexity", command.complexity),
    ];
    let subcommands = command.subcommands(&TABLE).count();
    reply.bulk(command.name.as_bytes());
    let arguments = if subcommands == 0 { syntax::parse(command.syntax) } else { Vec::new() };
    reply.map(texts.len() + usize::from(subcommands > 0) + usize::from(!arguments.is_empty()));
    for (name, text) in texts {
        reply.bulk(name.as_bytes());
        reply.bulk(text.as_bytes());
    }
    if !arguments.is_empty() {
        reply.bulk(b"arguments");
        syntax::write(&arguments, reply);
    }
    if subcommands > 0 {
        reply.bulk(b"subcommands");
        reply.map(subcommands);
        command.subcommands(&TABLE).for_each(|subcommand| write_docs(subcommand, reply));
    }
}

/// Which commands COMMAND LIST returns.
enum Filter<'a> {
    All,
    None,
    Category(Categories),
    Pattern(&'a [u8]),
}

impl<'a> Filter<'a> {
    /// `[FILTERBY MODULE name | ACLCAT category | PATTERN pattern]`
    fn parse(call: &Call<'a, '_>) -> Result<Filter<'a>, CommandError> {
        let argument = match call.words.len() {
            2 => return Ok(Filter::All),
            5 if call.is_option(2, "filterby") => call.words[4],
            _ => return Err(CommandError::syntax()),
        };
        if call.is_option(3, "module") {
            // There are no modules.
            Ok(Filter::None)
        } else if call.is_option(3, "aclcat") {
            let has_name = |(_, name): &&(Categories, &str)| argument.eq_ignore_ascii_case(name.as_bytes());
            let found = CATEGORY_NAMES.iter().find(has_name);
            Ok(found.map_or(Filter::None, |(category, _)| Filter::Category(*category)))
        } else if call.is_option(3, "pattern") {
            to_pattern(argument).map(Filter::Pattern)
        } else {
            Err(CommandError::syntax())
        }
    }

    fn accepts(&self, command: &Command) -> bool {
        match self {
            Filter::All => true,
            Filter::None => false,
            Filter::Category(category) => command.categories().has(*category),
            Filter::Pattern(pattern) => matches_ignoring_case(pattern, command.name.as_bytes()),
        }
    }
}

/// `COMMAND LIST [FILTERBY ...]`
fn list(call: &mut Call<'_, '_>) {
    let filter = match Filter::parse(call) {
        Ok(filter) => filter,
        Err(CommandError(error)) => return call.reply.error(&error),
    };
    let version = call.node.version;
    let listed = || public(version).filter(|command| filter.accepts(command));
    call.reply.array(listed().count());
    listed().for_each(|command| call.reply.bulk(command.name.as_bytes()));
}

/// `COMMAND GETKEYS command [argument ...]`. If `with_usage` is set: `COMMAND GETKEYSANDFLAGS`, which also
/// returns how the command uses each key.
fn keys(call: &mut Call<'_, '_>, with_usage: bool) {
    // The keys of ONCE are those of the command after its token.
    let first = if call.is_option(2, "once") && call.words.len() > 4 { 4 } else { 2 };
    let words = Words::new(call.words[first..].iter().copied());
    let Ok(command) = find_any_arity(&words) else {
        return call.reply.error("ERR Invalid command specified");
    };
    if command.keys == Keys::None {
        return call.reply.error("ERR The command has no key arguments");
    }
    if !command.accepts(words.len()) {
        return call.reply.error("ERR Invalid number of arguments specified for command");
    }
    let Some(mut keys) = command.find_keys(&words) else {
        return call.reply.error("ERR Invalid arguments specified for command");
    };
    let storing = geo::storing(command, command.arguments(&words));
    keys.extend(storing.map(|arguments| (arguments[0], usage::OW_UPDATE)));
    call.reply.array(keys.len());
    for (key, usage) in keys {
        let usage = used_as(command, usage, command.arguments(&words));
        if with_usage {
            call.reply.array(2);
        }
        call.reply.bulk(key);
        if with_usage {
            write_usage(usage, call.reply);
        }
    }
}
