//! ACL and AUTH: who the users are, and what they may do, as in Redis 7.
//!
//! | module | contents |
//! |---|---|
//! | `rules` | what ACL SETUSER changes, and how ACL LIST shows it |
//! | `permissions` | whether a user may execute a command |
//! | `matching`, `denial` | whether rules match a command or a key; the errors if they do not |
//! | `declared` | a password and users from the files of the nodes |
//! | `repetition` | an ACL SETUSER that a client sends to all shards |
//! | `missing` | names of Redis commands that rules may contain although they do not exist here |
//!
//! Commands that change users go through the log, so all nodes have the same users. Commands that read users
//! are executed by the leader, like GET. After a change is confirmed, every command is checked against the
//! new rules.
//!
//! Passwords never leave the node that receives them: it replaces them by their hashes before it sends AUTH
//! or ACL SETUSER to the leader. Invalid rules do not leave it either.
//!
//! # Known limitations
//!
//! * Names of users are UTF-8 text.

mod databases;
pub(crate) mod declared;
pub(crate) mod denial;
pub(crate) mod matching;
pub(crate) mod missing;
pub(crate) mod permissions;
pub(crate) mod repetition;
mod rules;

pub use permissions::{
    Access, allows_on_some_keys, allows_request, allows_subscriptions, check_local, check_queued,
};
pub(super) use permissions::{Denial, check};
use quorate_base::hexadecimal;
use quorate_store::{ClusterVersion, DEFAULT_USER, PasswordHash, Rule, Store, User, Users, Value};
use ring::digest;
pub use rules::UserRules;
pub(super) use rules::to_logged_rules;

use super::arguments::{Arguments, USER_NAME_BYTES_MAX, to_integer};
use super::context::{Call, SavedFile, denials};
use super::error::CommandError;
use super::spec::{CATEGORY_NAMES, Categories, Command, Flags, Keys, Outcome, Run, commands};
use super::table::{COMMANDS as TABLE, find_any_arity, find_name};
use crate::admin::settings;
use crate::clustering::parts;
use crate::help::subcommands::{container, help};
use crate::help::tips;
use crate::keyspace::sorted_set::geo;
use crate::properties::Items;

/// The largest number of bits of a generated password, as in Redis.
const GENERATED_BITS_MAX: i64 = 4096;

/// The reply to ACL LOAD and ACL SAVE on a node without a configuration of Redis.
const NO_FILE: &str = "ERR This Redis instance is not configured to use an ACL file: users are replicated \
                       and stored with the other data";

pub(super) const COMMANDS: &[Command] = commands! {
    "acl" -2 [CONTAINER HAS_SECRETS] [] Keys::None,
        "server" "6.0.0" "Depends on the subcommand"
        "Container for commands about users."
        syntax "subcommand [argument ...]"
        => Run::Local(container);
    "acl|cat" -2 [NOSCRIPT LOADING STALE] [] Keys::None,
        "server" "6.0.0" "O(1)"
        "Lists the categories, or the commands of one."
        syntax "[category]"
        => Run::Local(cat);
    "acl|deluser" -3 [ADMIN NOSCRIPT LOADING STALE] [] Keys::None,
        "server" "6.0.0" "O(1)"
        "Deletes users."
        syntax "username [username ...]"
        => Run::WriteUsers(delete),
        items: Items::Users,
        tips: &[tips::ALL_NODES, tips::ALL_SUCCEEDED];
    "acl|dryrun" -4 [ADMIN NOSCRIPT LOADING STALE] [] Keys::None,
        "server" "7.0.0" "O(1)"
        "Returns whether a user may execute a command, without executing it."
        syntax "username command [argument ...]"
        => Run::ReadStore(dry_run);
    "acl|genpass" -2 [NOSCRIPT LOADING STALE] [] Keys::None,
        "server" "6.0.0" "O(1)"
        "Generates a password."
        syntax "[bits]"
        => Run::Local(generate_password);
    "acl|getuser" 3 [ADMIN NOSCRIPT LOADING STALE] [] Keys::None,
        "server" "6.0.0" "O(N) with N rules"
        "Returns the rules of a user."
        syntax "username"
        => Run::ReadStore(get);
    "acl|help" 2 [LOADING STALE] [] Keys::None,
        "server" "6.0.0" "O(1)"
        "Lists the subcommands."
        => Run::Local(|call| help(call, COMMANDS));
    "acl|list" 2 [ADMIN NOSCRIPT LOADING STALE] [] Keys::None,
        "server" "6.0.0" "O(N) with N users"
        "Returns the rules of all users."
        => Run::ReadStore(list);
    "acl|load" 2 [ADMIN NOSCRIPT LOADING STALE] [] Keys::None,
        "server" "6.0.0" "O(1)"
        "Returns an error: the users are stored with the other data."
        => Run::Local(load);
    "acl|log" -2 [ADMIN NOSCRIPT LOADING STALE] [] Keys::None,
        "server" "6.0.0" "O(N) with N entries"
        "Returns the latest requests that were denied to clients of this node."
        syntax "[count | RESET]"
        => Run::Local(denials::log);
    "acl|save" 2 [ADMIN NOSCRIPT LOADING STALE AFTER_WRITES] [] Keys::None,
        "server" "6.0.0" "O(N) with N users"
        "Writes the users to the aclfile of redis-server."
        => Run::Local(|call| settings::save(call, SavedFile::Users, NO_FILE)),
        tips: &[tips::ALL_NODES, tips::ALL_SUCCEEDED];
    "acl|setuser" -3 [ADMIN NOSCRIPT LOADING STALE SETS_USER] [] Keys::None,
        "server" "6.0.0" "O(N) with N rules"
        "Creates a user or changes its rules."
        syntax "username [rule ...]"
        => Run::WriteUsers(set),
        version: rules::version_of_rules,
        items: Items::User,
        tips: &[tips::ALL_NODES, tips::ALL_SUCCEEDED];
    "acl|users" 2 [ADMIN NOSCRIPT LOADING STALE] [] Keys::None,
        "server" "6.0.0" "O(N) with N users"
        "Returns the names of all users."
        => Run::ReadUsers(names);
    "acl|whoami" 2 [NOSCRIPT LOADING STALE] [] Keys::None,
        "server" "6.0.0" "O(1)"
        "Returns the user of the connection."
        => Run::Local(whoami);
    "_auth" -2 [INTERNAL CHECKS_PASSWORD] [] Keys::None,
        "connection" "1.0.0" "O(N) with N passwords"
        "Returns the revision at which the user with this password was created."
        => Run::ReadUsers(authenticate);
    "_password" 2 [INTERNAL BEFORE_JOIN ROUTINE] [] Keys::None,
        "server" "1.0.0" "O(1)"
        "Sets the password of the default user, unless the users were changed before."
        => Run::WriteUsers(set_first_password);
    "_reset_password" 2 [INTERNAL VERSION_4] [] Keys::None,
        "server" "1.0.0" "O(1)"
        "Sets the password of the default user, and gives this user all permissions."
        => Run::WriteUsers(reset_password);
};

/// The SHA-256 hash of a password.
pub fn hash_password(password: &[u8]) -> PasswordHash {
    let hash = digest::digest(&digest::SHA256, password);
    PasswordHash(hash.as_ref().try_into().expect("SHA-256 has 32 bytes"))
}

/// The command that checks the password of a user, as a list of words. A node sends it to the leader for AUTH
/// and HELLO. Without `user`, it checks the password of the user `default`.
pub fn authentication(user: Option<&str>, password: &[u8]) -> Vec<Vec<u8>> {
    let hash = hexadecimal::encode(&hash_password(password).0);
    let words = [b"_auth".to_vec(), hash.into_bytes()];
    words.into_iter().chain(user.map(|user| user.as_bytes().to_vec())).collect()
}

/// `_auth hash [user]`: returns the revision at which the user was created, which is part of the user's id.
///
/// For a default user that needs no password, the reply is nil. The client then remains unauthenticated, and
/// has the permissions of the default user until that user gets a password.
fn authenticate(users: &Users, args: &Arguments<'_>) -> Outcome {
    let hash = rules::parse_hash(args[0]).ok_or_else(CommandError::syntax)?;
    if args.len() == 1 && users.default_user().needs_no_password {
        return Err(CommandError::new(
            "AUTH <password> called without any password configured for the default user. Are you sure your \
             configuration is correct?",
        ));
    }
    let name = args.get(1).map_or(Some(DEFAULT_USER), |name| std::str::from_utf8(name).ok());
    let user = name.and_then(|name| users.get(name)).filter(|user| user.is_enabled);
    let Some(user) = user.filter(|user| user.accepts(&hash)) else {
        return Err(CommandError::wrong_password());
    };
    if user.needs_no_password && name == Some(DEFAULT_USER) {
        return Ok(Value::Nil);
    }
    Ok(Value::Integer(i64::try_from(user.created).expect("there are not 2^63 changes")))
}

/// `_password hash`: does nothing if the users were changed before. Several nodes may send this command, and
/// a late one must not undo a change that ACL SETUSER has made.
fn set_first_password(users: &mut Users, _: ClusterVersion, args: &Arguments<'_>) -> Outcome {
    let hash = rules::parse_hash(args[0]).ok_or_else(CommandError::syntax)?;
    if users.revision() == 0 {
        let default = users.default_user().clone();
        put(users, DEFAULT_USER, User { needs_no_password: false, passwords: vec![hash], ..default })?;
    }
    Ok(Value::Okay)
}

/// `_reset_password hash`: has the same effect as `ACL SETUSER default reset on #hash ~* &* +@all`.
fn reset_password(users: &mut Users, _: ClusterVersion, args: &Arguments<'_>) -> Outcome {
    let hash = rules::parse_hash(args[0]).ok_or_else(CommandError::syntax)?;
    let unrestricted = Users::default().default_user().clone();
    put(users, DEFAULT_USER, User { needs_no_password: false, passwords: vec![hash], ..unrestricted })?;
    Ok(Value::Okay)
}

/// Remembers what a user has lost since it had these digests. The passwords stand for a deleted user.
pub(crate) fn remember_user(store: &mut Store, name: &str, before @ [_, passwords, _]: [u64; 3]) {
    match store.users().get(name).map(|user| UserRules::digests(name, user)) {
        Some(after) => parts::remember(store, before.into_iter().filter(|digest| !after.contains(digest))),
        None => parts::remember(store, [passwords]),
    }
}

/// Stores a user, unless all users together would be too large.
fn put(users: &mut Users, name: &str, user: User) -> Result<(), CommandError> {
    users.put(name, user).map_err(|_| CommandError::new("nothing was done: the users have too many rules"))
}

/// `ACL SETUSER user [rule ...]`: if one rule is invalid, none is applied.
fn set(users: &mut Users, version: ClusterVersion, args: &Arguments<'_>) -> Outcome {
    let (name, user) = changed_user(users, version, args)?;
    put(users, name, user)?;
    Ok(Value::Okay)
}

/// Checks the arguments of ACL SETUSER before they become a log entry. An entry contains no invalid rule, so
/// its error cannot quote one.
///
/// # Errors
///
/// The reply, if the command fails even with other `users`.
pub fn check_rules(users: &Users, version: ClusterVersion, args: &[&[u8]]) -> Result<(), CommandError> {
    if let Some(hashed) = rules::hash_passwords(args) {
        return check_rules(users, version, &hashed.iter().map(Vec::as_slice).collect::<Vec<_>>());
    }
    rules::hide_mistake(args).map_or(Ok(()), |_| changed_user(users, version, args).map(drop))
}

/// The name in the arguments of ACL SETUSER, and this user after the rules.
fn changed_user<'a>(
    users: &Users,
    version: ClusterVersion,
    args: &[&'a [u8]],
) -> Result<(&'a str, User), CommandError> {
    let name = std::str::from_utf8(args[0]).map_err(|_| CommandError::new("Usernames must be UTF-8 text"))?;
    // A name that is too long gets this error, too, because earlier releases reply with it. If the request
    // has an id (ONCE), every node stores the reply, so all releases must return the same one.
    if name.contains([' ', '\0']) || name.len() > USER_NAME_BYTES_MAX {
        return Err(CommandError::new("Usernames can't contain spaces or null characters"));
    }
    let mut user = rules::UserBuilder::new(users.get(name).cloned().unwrap_or_default());
    for rule in rules::join_selectors(&args[1..], version)? {
        rules::apply(&mut user, &rule, version)?;
    }
    Ok((name, user.build()))
}

/// `ACL DELUSER user ...`
fn delete(users: &mut Users, _: ClusterVersion, args: &Arguments<'_>) -> Outcome {
    if args.contains(&DEFAULT_USER.as_bytes()) {
        return Err(CommandError::new("The 'default' user cannot be removed"));
    }
    let names = args.iter().filter_map(|name| std::str::from_utf8(name).ok());
    Ok(Value::count(users.remove(names)))
}

/// `ACL GETUSER user`
fn get(store: &Store, args: &Arguments<'_>) -> Outcome {
    let user = std::str::from_utf8(args[0]).ok().and_then(|name| store.users().get(name));
    Ok(user.map_or(Value::Nil, |user| rules::describe(user, store.version())))
}

/// `ACL LIST`: returns a line for each user, such as `user alice on ~* +get`.
fn list(store: &Store, _: &Arguments<'_>) -> Outcome {
    let line = |(name, user)| format!("user {name} {}", rules::line(user, store.version()));
    Ok(Value::Array(store.users().iter().map(|user| Value::bytes(line(user).as_bytes())).collect()))
}

/// `ACL USERS`
fn names(users: &Users, _: &Arguments<'_>) -> Outcome {
    Ok(Value::Array(users.iter().map(|(name, _)| Value::bytes(name.as_bytes())).collect()))
}

/// `ACL DRYRUN user command [argument ...]`
fn dry_run(store: &Store, args: &Arguments<'_>) -> Outcome {
    let users = store.users();
    let shown = |word: &[u8]| String::from_utf8_lossy(word).into_owned();
    let user = std::str::from_utf8(args[0]).ok().and_then(|name| users.get(name));
    let user = user.ok_or_else(|| CommandError::new(&format!("User '{}' not found", shown(args[0]))))?;
    let words = &args[1..];
    let not_found = || CommandError::new(&format!("Command '{}' not found", shown(words[0])));
    // Build 06f8c339 knows the commands of cluster version 5 in every cluster.
    let is_active = |command: &&Command| command.version() <= store.version().max(ClusterVersion::V5);
    let command = find_any_arity(words).ok().filter(is_active).ok_or_else(not_found)?;
    if !command.accepts(words.len()) {
        return Err(CommandError::wrong_arity(command.name));
    }
    // GEORADIUS with a destination is checked as GEOSEARCHSTORE.
    let storing =
        geo::storing(command, command.arguments(words)).filter(|_| store.version().has(Rule::Redis8Acl));
    let (command, arguments) = match &storing {
        Some(arguments) => (find_name(b"geosearchstore").expect("it is in the table"), &**arguments),
        None => (command, command.arguments(words)),
    };
    let missing = match permissions::check_user(user, command, arguments, None, store.version()) {
        Ok(()) => return Ok(Value::Okay),
        Err(Denial::Key(key) | Denial::SortPattern { pattern: key, .. }) => {
            format!("access the '{}' key", shown(&key))
        }
        Err(Denial::Database) => "access the database".to_owned(),
        Err(Denial::Channel(channel)) => format!("access the '{}' channel", shown(&channel)),
        Err(_) => format!("run the '{}' command", command.name),
    };
    let user = if store.version().has(Rule::Redis8Acl) {
        format!("User {}", shown(args[0]))
    } else {
        "This user".into()
    };
    Ok(Value::bytes(format!("{user} has no permissions to {missing}").as_bytes()))
}

/// The categories of a cluster version with their names. All of them while the node knows no version.
fn categories_in(version: ClusterVersion) -> Vec<(Categories, &'static str)> {
    let is_unknown = version == ClusterVersion::default();
    CATEGORY_NAMES.into_iter().filter(|(category, _)| is_unknown || category.exists_in(version)).collect()
}

/// `ACL CAT [category]`
fn cat(call: &mut Call<'_, '_>) {
    let categories = categories_in(call.node.version);
    let Some(name) = call.word(2) else {
        call.reply.array(categories.len());
        return categories.iter().for_each(|(_, name)| call.reply.bulk(name.as_bytes()));
    };
    if call.words.len() > 3 {
        return call.reply.error(&CommandError::subcommand_syntax("ACL", call.words[1]).0);
    }
    let found = categories.iter().find(|(_, category)| name.eq_ignore_ascii_case(category.as_bytes()));
    let Some((category, _)) = found else {
        return call.reply.error_of(&[b"ERR Unknown category '", name, b"'"]);
    };
    let is_listed =
        |command: &&Command| !command.flags.has(Flags::INTERNAL) && command.categories().has(*category);
    let commands: Vec<&Command> = TABLE.iter().filter(is_listed).collect();
    call.reply.array(commands.len());
    commands.iter().for_each(|command| call.reply.bulk(command.name.as_bytes()));
}

/// `ACL GENPASS [bits]`: returns random hexadecimal digits. Each has four bits; the default is 256 bits.
fn generate_password(call: &mut Call<'_, '_>) {
    let bits = call.word(2).map_or(Ok(256), to_integer);
    let Some(bits) = bits.ok().filter(|bits| (1..=GENERATED_BITS_MAX).contains(bits)) else {
        return call.reply.error(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number \
             up to 4096",
        );
    };
    let digits = usize::try_from(bits).expect("it is in the range").div_ceil(4);
    let mut bytes = vec![0; digits.div_ceil(2)];
    (call.node.process.random)(&mut bytes);
    call.reply.bulk(&hexadecimal::encode(&bytes).as_bytes()[..digits]);
}

fn whoami(call: &mut Call<'_, '_>) {
    call.reply.bulk(call.client.user_name().as_bytes());
}

/// `ACL LOAD`
fn load(call: &mut Call<'_, '_>) {
    call.reply.error(match call.node.modes.files.get() {
        Some(_) => "ERR ACL LOAD is not supported: a node reads its aclfile when it starts",
        None => NO_FILE,
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn categories_are_listed_from_their_version_on() {
        let has = |version, name| categories_in(version).iter().any(|(_, it)| *it == name);
        assert!(has(ClusterVersion::V9, "string") && has(ClusterVersion::V10, "json"));
        assert!(!has(ClusterVersion::V9, "json") && !has(ClusterVersion::V9, "search"));
    }
}
