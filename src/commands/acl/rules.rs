//! The rules of ACL SETUSER: what each changes, and how ACL GETUSER and ACL LIST show them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::mem;

use quorate_base::hexadecimal;
use quorate_base::limits::PATTERN_BYTES_MAX;
use quorate_store::{
    Bytes, ClusterVersion, CommandRule, KeyPattern, PasswordHash, Permissions, Rule, SupportedVersions, User,
    Value,
};

use super::missing::is_missing;
use super::{databases, hash_password};
use crate::error::CommandError;
use crate::spec::{CATEGORY_NAMES, Command, Flags};
use crate::table::find_name;

const SYNTAX: &str = "Syntax error";
const UNKNOWN_COMMAND: &str = "Unknown command or category name in ACL";
const INVALID_HASH: &str =
    "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters";
const AFTER_ALL_KEYS: &str = concat!(
    "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any ",
    "effect. Try 'resetkeys' to start with an empty list of patterns"
);
const AFTER_ALL_CHANNELS: &str = concat!(
    "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any ",
    "effect. Try 'resetchannels' to start with an empty list of channels"
);

/// The longest rule of ACL SETUSER in log entries, in bytes. All useful rules are much shorter.
const RULE_BYTES_MAX: usize = 4 * PATTERN_BYTES_MAX;

/// The cluster version that the arguments of ACL SETUSER need. Earlier releases reject selectors, and rules
/// for commands that they do not have.
pub(crate) fn version_of_rules(arguments: &[&[u8]]) -> ClusterVersion {
    let is_new = |rule: &&[u8]| match rule {
        [b'(', ..] => true,
        [b'+' | b'-', subject @ ..] => {
            let subject = String::from_utf8_lossy(subject).to_ascii_lowercase();
            !is_command(&subject, ClusterVersion::V4) && is_command(&subject, ClusterVersion::V5)
        }
        _ => false,
    };
    if arguments.iter().skip(1).any(is_new) { ClusterVersion::V5 } else { ClusterVersion::V3 }
}

/// Converts the arguments of ACL SETUSER to their form in log entries. Returns `None` if they need no change.
pub(crate) fn to_logged_rules(arguments: &[&[u8]]) -> Option<Vec<Vec<u8>>> {
    // The caller repeats this until nothing changes.
    hash_passwords(arguments).or_else(|| {
        let hidden = hide_mistake(arguments).filter(|hidden| hidden != arguments)?;
        Some(hidden.map(<[u8]>::to_vec).to_vec())
    })
}

/// If the arguments are invalid for every user and cluster version, returns others with a similar error. An
/// invalid word is often a password without its `>`. Passwords must have been replaced by their hashes.
pub(super) fn hide_mistake<'a>(arguments: &[&'a [u8]]) -> Option<[&'a [u8]; 2]> {
    let ((name, rules), latest) = (arguments.split_first()?, SupportedVersions::default().latest);
    if name.contains(&b' ') {
        return Some([b" ", b"..."]);
    }
    let is_invalid = |rule: &[u8]| match rule {
        [b'!', hash @ ..] => parse_hash(hash).is_none(),
        rule => apply(&mut UserBuilder::new(User::default()), rule, latest).is_err(),
    };
    let Ok(rules) = join_selectors(rules, latest) else { return Some([name, b"..."]) };
    let hidden: &[u8] = match rules.iter().find(|rule| is_invalid(rule))?.first() {
        Some(b'+') => b"+...",
        Some(b'-') => b"-...",
        Some(b'#' | b'!') => b"#...",
        _ => b"...",
    };
    Some([name, hidden])
}

/// Replaces passwords by their hashes: `>password` becomes `#hash`, and `<password` becomes `!hash`. Very
/// long rules are shortened, because the error quotes them. Returns `None` if nothing changes.
pub(super) fn hash_passwords(arguments: &[&[u8]]) -> Option<Vec<Vec<u8>>> {
    let (user, rules) = arguments.split_first()?;
    // Passwords in a selector are an error, but they must not reach the log.
    let has_password = |rule: &[u8]| {
        let words = rule.strip_prefix(b"(").into_iter().flat_map(|words| words.split(|byte| *byte == b' '));
        words.into_iter().any(|word| matches!(word.first(), Some(b'>' | b'<')))
    };
    let must_change = |rule: &&[u8]| {
        rule.len() > RULE_BYTES_MAX || matches!(rule.first(), Some(b'>' | b'<')) || has_password(rule)
    };
    if !rules.iter().any(must_change) {
        return None;
    }
    let logged = |rule: &&[u8]| match rule {
        [b'>', password @ ..] => format!("#{}", hexadecimal::encode(&hash_password(password).0)).into_bytes(),
        [b'<', password @ ..] => format!("!{}", hexadecimal::encode(&hash_password(password).0)).into_bytes(),
        rule if has_password(rule) => b"(#...)".to_vec(),
        // No other valid rule contains a space, and the parenthesis of a selector is missing. So the
        // shortened rule is invalid, too.
        rule if rule.len() > RULE_BYTES_MAX => [&rule[..PATTERN_BYTES_MAX], b" ..."].concat(),
        rule => rule.to_vec(),
    };
    Some(std::iter::once(user.to_vec()).chain(rules.iter().map(logged)).collect())
}

/// Parses 64 lowercase hexadecimal digits.
pub(super) fn parse_hash(text: &[u8]) -> Option<PasswordHash> {
    hexadecimal::decode(text).filter(|_| !text.iter().any(u8::is_ascii_uppercase)).map(PasswordHash)
}

/// A user to which ACL SETUSER applies rules. A command can have tens of thousands of rules, so passwords and
/// patterns are in trees, in which each is found quickly. Each has a position, which determines the order in
/// the lists of the user.
pub(super) struct UserBuilder {
    passwords: BTreeMap<PasswordHash, usize>,
    keys: BTreeMap<Bytes, (KeyPattern, usize)>,
    channels: BTreeMap<Bytes, usize>,
    /// The position of what the present rule adds, after all others.
    position: usize,
    /// Everything else.
    rest: User,
}

impl UserBuilder {
    /// Starts with the present rules of a user.
    pub(super) fn new(mut user: User) -> UserBuilder {
        let Permissions { keys, channels, .. } = &mut user.permissions;
        let position = user.passwords.len() + keys.len() + channels.len();
        let (keys, channels) = (mem::take(keys).into_iter().zip(0..), mem::take(channels));
        UserBuilder {
            position,
            passwords: mem::take(&mut user.passwords).into_iter().zip(0..).collect(),
            keys: keys.map(|(keys, position)| (keys.pattern.clone(), (keys, position))).collect(),
            channels: channels.into_iter().zip(0..).collect(),
            rest: user,
        }
    }

    /// The user with all rules.
    pub(super) fn build(self) -> User {
        let permissions = Permissions {
            keys: in_order(self.keys.into_values()),
            channels: in_order(self.channels),
            ..self.rest.permissions
        };
        User { passwords: in_order(self.passwords), permissions, ..self.rest }
    }

    /// Whether the user may access all keys.
    fn allows_all_keys(&self) -> bool {
        let all = self.keys.get(&Bytes::from("*"));
        all.is_some_and(|(keys, _)| keys.is_readable && keys.is_writable)
    }
}

/// Sorts elements by their positions.
fn in_order<T>(elements: impl IntoIterator<Item = (T, usize)>) -> Vec<T> {
    let elements = elements.into_iter().map(|(element, position)| (position, element));
    let sorted: BTreeMap<usize, T> = elements.into_iter().collect();
    sorted.into_values().collect()
}

/// Joins the rules of each selector: `(+get`, `~a*)` becomes `(+get ~a*)`.
pub(super) fn join_selectors<'a>(
    rules: &[&'a [u8]],
    version: ClusterVersion,
) -> Result<Vec<Cow<'a, [u8]>>, CommandError> {
    let mut joined: Vec<Cow<'a, [u8]>> = Vec::new();
    // The first argument of the selector that is not complete yet.
    let mut start: Option<&[u8]> = None;
    for rule in rules {
        match joined.last_mut().filter(|_| start.is_some()) {
            Some(selector) => {
                let selector = selector.to_mut();
                selector.push(b' ');
                selector.extend_from_slice(rule);
            }
            None => joined.push(Cow::Borrowed(rule)),
        }
        let begins = rule.starts_with(b"(") && version.has(Rule::AclSelectors);
        start = start.or(begins.then_some(*rule)).filter(|_| !rule.ends_with(b")"));
    }
    match start {
        Some(start) => Err(CommandError::new(&format!(
            "Unmatched parenthesis in acl selector starting at '{}'.",
            quote_selector(start)
        ))),
        None => Ok(joined),
    }
}

/// The start of a selector for an error, without hashes of passwords, which do not belong there.
fn quote_selector(selector: &[u8]) -> String {
    let text = String::from_utf8_lossy(&selector[..selector.len().min(RULE_BYTES_MAX)]);
    let words = text.split(' ').map(|word| if word.starts_with(['#', '!']) { "#..." } else { word });
    words.collect::<Vec<_>>().join(" ")
}

/// Applies one rule of ACL SETUSER, such as `+get` or `~key*`, to a user.
pub(super) fn apply(
    user: &mut UserBuilder,
    rule: &[u8],
    version: ClusterVersion,
) -> Result<(), CommandError> {
    user.position += 1;
    let result = match rule {
        [b'(', ..] if !version.has(Rule::AclSelectors) => {
            Err("selectors are not supported; use a user for each set of rules")
        }
        [b'(', rules @ .., b')'] => add_selector(user, rules, version),
        [b'#', hash @ ..] => add_password(user, hash),
        [b'!', hash @ ..] => remove_password(user, hash),
        rule => apply_word(user, &String::from_utf8_lossy(rule).to_ascii_lowercase())
            .unwrap_or_else(|| apply_permission(user, rule, version)),
    };
    result.map_err(|reason| {
        // The error must not contain the whole password hash, because it may be logged.
        let shown = match rule {
            [kind @ (b'#' | b'!'), ..] => Cow::Owned(format!("{}...", char::from(*kind))),
            [b'(', ..] if version.has(Rule::AclSelectors) => quote_selector(rule).into(),
            rule => String::from_utf8_lossy(rule),
        };
        CommandError::new(&format!("Error in ACL SETUSER modifier '{shown}': {reason}"))
    })
}

/// Adds a selector with these rules, which are separated by spaces.
fn add_selector(user: &mut UserBuilder, rules: &[u8], version: ClusterVersion) -> Result<(), &'static str> {
    let mut selector = UserBuilder::new(User::default());
    for rule in rules.split(|byte| *byte == b' ').filter(|rule| !rule.is_empty()) {
        selector.position += 1;
        apply_permission(&mut selector, rule, version)?;
    }
    user.rest.selectors.push(selector.build().permissions);
    Ok(())
}

/// Applies a rule that a selector cannot contain, and that is a word such as `on`. `None` for other rules.
fn apply_word(user: &mut UserBuilder, word: &str) -> Option<Result<(), &'static str>> {
    match word {
        "on" => user.rest.is_enabled = true,
        "off" => user.rest.is_enabled = false,
        "nopass" => {
            user.rest.needs_no_password = true;
            user.passwords.clear();
        }
        "resetpass" => {
            user.rest.needs_no_password = false;
            user.passwords.clear();
        }
        "reset" => *user = UserBuilder::new(User { created: user.rest.created, ..User::default() }),
        "clearselectors" => user.rest.selectors.clear(),
        // Accepted without effect: RESTORE always checks its payload.
        "sanitize-payload" | "skip-sanitize-payload" => {}
        _ => return None,
    }
    Some(Ok(()))
}

/// Applies a rule for commands, keys, channels or databases to a user or a selector.
fn apply_permission(
    user: &mut UserBuilder,
    rule: &[u8],
    version: ClusterVersion,
) -> Result<(), &'static str> {
    match rule {
        [b'~', pattern @ ..] => add_keys(user, b"RW", pattern),
        [b'%', rest @ ..] => add_keys_with_access(user, rest),
        [b'&', pattern @ ..] => add_channels(user, pattern),
        [b'+', subject @ ..] => add_command(user, true, subject, version),
        [b'-', subject @ ..] => add_command(user, false, subject, version),
        word => match &*String::from_utf8_lossy(word).to_ascii_lowercase() {
            "allkeys" => add_keys(user, b"RW", b"*"),
            "resetkeys" => {
                user.keys.clear();
                Ok(())
            }
            "allchannels" => add_channels(user, b"*"),
            "resetchannels" => {
                user.channels.clear();
                Ok(())
            }
            "allcommands" => add_command(user, true, b"@all", version),
            "nocommands" => add_command(user, false, b"@all", version),
            word => {
                let rule = databases::parse_rule(word).filter(|_| version.has(Rule::DatabasePermissions));
                user.rest.permissions.forbidden_databases = rule.ok_or(SYNTAX)??;
                Ok(())
            }
        },
    }
}

/// Checks a pattern for keys or channels. It must not contain spaces, because ACL LIST puts them between
/// rules.
fn check_pattern(pattern: &[u8]) -> Result<Bytes, &'static str> {
    let is_valid = pattern.len() <= PATTERN_BYTES_MAX && !pattern.iter().any(|byte| [b' ', 0].contains(byte));
    if is_valid { Ok(pattern.into()) } else { Err(SYNTAX) }
}

/// `%R~pattern`, `%W~pattern`, `%RW~pattern`. If the user may access all keys, this is always an error, as in
/// Redis. `~*` is accepted even then.
fn add_keys_with_access(user: &mut UserBuilder, rest: &[u8]) -> Result<(), &'static str> {
    if user.allows_all_keys() {
        return Err(AFTER_ALL_KEYS);
    }
    let tilde = rest.iter().position(|byte| *byte == b'~').ok_or(SYNTAX)?;
    let (access, pattern) = (rest[..tilde].to_ascii_uppercase(), &rest[tilde + 1..]);
    if access.is_empty() || access.iter().any(|letter| !b"RW".contains(letter)) {
        return Err(SYNTAX);
    }
    add_keys(user, &access, pattern)
}

/// Allows access to the keys that match a pattern. `access` contains `R` for reads and `W` for writes.
fn add_keys(user: &mut UserBuilder, access: &[u8], pattern: &[u8]) -> Result<(), &'static str> {
    let (is_readable, is_writable) = (access.contains(&b'R'), access.contains(&b'W'));
    let pattern = check_pattern(pattern)?;
    if *pattern == *b"*" && is_readable && is_writable {
        user.keys.clear();
    } else if user.allows_all_keys() {
        return Err(AFTER_ALL_KEYS);
    }
    let new = KeyPattern { is_readable, is_writable, pattern: pattern.clone() };
    let (keys, _) = user.keys.entry(pattern).or_insert((new, user.position));
    keys.is_readable |= is_readable;
    keys.is_writable |= is_writable;
    Ok(())
}

fn add_channels(user: &mut UserBuilder, pattern: &[u8]) -> Result<(), &'static str> {
    let pattern = check_pattern(pattern)?;
    if *pattern == *b"*" {
        user.channels.clear();
    } else if user.channels.contains_key(&Bytes::from("*")) {
        return Err(AFTER_ALL_CHANNELS);
    }
    user.channels.entry(pattern).or_insert(user.position);
    Ok(())
}

/// Allows or forbids a command, a subcommand such as `config|get`, or a category such as `@read`.
fn add_command(
    user: &mut UserBuilder,
    allows: bool,
    subject: &[u8],
    version: ClusterVersion,
) -> Result<(), &'static str> {
    let permissions = &mut user.rest.permissions;
    let subject = std::str::from_utf8(subject).map_err(|_| UNKNOWN_COMMAND)?.to_ascii_lowercase();
    if subject == "@all" {
        permissions.allows_other_commands = allows;
        permissions.commands.clear();
        return Ok(());
    }
    let is_known = match subject.strip_prefix('@') {
        Some(name) => CATEGORY_NAMES.iter().any(|(it, known)| *known == name && it.exists_in(version)),
        None => is_command(&subject, version),
    };
    if !is_known {
        check_first_argument(&subject, allows, version)?;
    }
    // The new rule replaces older ones for the same subject or its subcommands.
    let is_replaced =
        |old: &str| old.strip_prefix(&*subject).is_some_and(|rest| rest.is_empty() || rest.starts_with('|'));
    permissions.commands.retain(|rule| !is_replaced(&rule.subject));
    permissions.commands.push(CommandRule { allows, subject: subject.into() });
    Ok(())
}

/// Checks a subject that is no command or category. `+select|0` allows SELECT if its first argument is 0.
fn check_first_argument(subject: &str, allows: bool, version: ClusterVersion) -> Result<(), &'static str> {
    let is_supported = version.has(Rule::DatabasePermissions);
    let parts = if is_supported { subject.rsplit_once('|') } else { subject.split_once('|') };
    let (command, argument) = parts.unwrap_or((subject, ""));
    let is_container = |command: &Command| command.flags.has(Flags::CONTAINER);
    let is_argument = !argument.is_empty()
        && is_command(command, version)
        && !find_name(command.as_bytes()).is_some_and(is_container);
    match is_argument {
        true if !is_supported => Err("rules for first arguments are not supported"),
        true if allows && command.contains('|') => Err("Allowing first-arg of a subcommand is not supported"),
        true if allows => check_pattern(argument.as_bytes()).map(drop),
        _ => Err(UNKNOWN_COMMAND),
    }
}

/// Whether rules can contain this name of a command. The result must be equal on all nodes of a cluster with
/// this version. Release 0.2.0, which has version 4, knows the commands of version 4 in every cluster.
fn is_command(name: &str, version: ClusterVersion) -> bool {
    let is_known = |command: &Command| command.version() <= version.max(ClusterVersion::V4);
    find_name(name.as_bytes()).is_some_and(|command| !command.flags.has(Flags::INTERNAL) && is_known(command))
        || version.has(Rule::AclForMissingCommands) && is_missing(name)
}

fn add_password(user: &mut UserBuilder, hash: &[u8]) -> Result<(), &'static str> {
    let hash = parse_hash(hash).ok_or(INVALID_HASH)?;
    user.passwords.entry(hash).or_insert(user.position);
    user.rest.needs_no_password = false;
    Ok(())
}

fn remove_password(user: &mut UserBuilder, hash: &[u8]) -> Result<(), &'static str> {
    let removed = user.passwords.remove(&parse_hash(hash).ok_or(INVALID_HASH)?);
    removed.map(drop).ok_or("The password you are trying to remove from the user does not exist")
}

/// The rules for commands, as ACL SETUSER accepts them: `-@all +get`.
fn commands(permissions: &Permissions) -> String {
    let start = if permissions.allows_other_commands { "+@all" } else { "-@all" }.to_owned();
    permissions.commands.iter().fold(start, |text, CommandRule { allows, subject }| {
        text + if *allows { " +" } else { " -" } + subject
    })
}

/// The rules for keys, as ACL SETUSER accepts them: `~a*`, or `%R~a*` for keys that can only be read.
fn keys(permissions: &Permissions) -> Vec<String> {
    let rule = |keys: &KeyPattern| format!("{}{}", key_prefix(keys), String::from_utf8_lossy(&keys.pattern));
    permissions.keys.iter().map(rule).collect()
}

fn key_prefix(keys: &KeyPattern) -> &'static str {
    match (keys.is_readable, keys.is_writable) {
        (true, true) => "~",
        (true, false) => "%R~",
        _ => "%W~",
    }
}

/// The rules for channels, as ACL SETUSER accepts them: `&news*`.
fn channels(permissions: &Permissions) -> Vec<String> {
    permissions.channels.iter().map(|pattern| format!("&{}", String::from_utf8_lossy(pattern))).collect()
}

/// The flags of a user, such as `on`. Redis 7.0 does not show that payloads are checked.
fn flags(user: &User, version: ClusterVersion) -> impl Iterator<Item = &'static str> {
    user.flags().into_iter().chain(version.has(Rule::Redis8Acl).then_some("sanitize-payload"))
}

/// The reply to ACL GETUSER.
pub(super) fn describe(user: &User, version: ClusterVersion) -> Value {
    let flags = flags(user, version).map(text).collect();
    let texts = |texts: Vec<&str>| Value::Array(texts.into_iter().map(text).collect());
    let passwords: Vec<String> = user.passwords.iter().map(|hash| hexadecimal::encode(&hash.0)).collect();
    let mut fields = vec![
        text("flags"),
        if version.has(Rule::Redis8Acl) { Value::Set(flags) } else { Value::Array(flags) },
        text("passwords"),
        texts(passwords.iter().map(String::as_str).collect()),
    ];
    fields.extend(describe_permissions(&user.permissions));
    let selectors = user.selectors.iter().map(|selector| Value::Map(describe_permissions(selector)));
    fields.extend([text("selectors"), Value::Array(selectors.collect())]);
    Value::Map(fields)
}

fn describe_permissions(permissions: &Permissions) -> Vec<Value> {
    let mut fields = vec![
        text("commands"),
        text(&commands(permissions)),
        text("keys"),
        text(&keys(permissions).join(" ")),
        text("channels"),
        text(&channels(permissions).join(" ")),
    ];
    fields.extend(databases::rule(permissions).iter().flat_map(|rule| [text("databases"), text(rule)]));
    fields
}

fn text(text: &str) -> Value {
    Value::bytes(text.as_bytes())
}

/// The rules in one line, as ACL LIST shows them.
pub(super) fn line(user: &User, version: ClusterVersion) -> String {
    let passwords = user.passwords.iter().map(|hash| format!("#{}", hexadecimal::encode(&hash.0)));
    let rules = flags(user, version).map(str::to_owned).chain(passwords);
    let selectors = user.selectors.iter().map(|selector| format!("({})", permissions_line(selector)));
    let rules = rules.chain([permissions_line(&user.permissions)]).chain(selectors);
    rules.collect::<Vec<_>>().join(" ")
}

/// The rules for keys, channels and commands of a user or a selector, as ACL LIST shows them. As in Redis,
/// `resetchannels` precedes the channels unless all of them are allowed.
fn permissions_line(permissions: &Permissions) -> String {
    let has_all_channels = permissions.channels.iter().any(|pattern| **pattern == *b"*");
    let reset = (!has_all_channels).then(|| "resetchannels".to_owned());
    let rules = keys(permissions).into_iter().chain(reset).chain(channels(permissions));
    rules.chain(databases::rule(permissions)).chain([commands(permissions)]).collect::<Vec<_>>().join(" ")
}

/// The arguments of ACL SETUSER that create a user. Unlike in ACL LIST, patterns keep all their bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UserRules {
    /// `on` or `off`.
    pub state: Vec<Vec<u8>>,
    /// `nopass`, or the hashes.
    pub passwords: Vec<Vec<u8>>,
    /// All other rules.
    pub permissions: Vec<Vec<u8>>,
}

impl UserRules {
    /// The rules of a user.
    pub fn of(user: &User) -> UserRules {
        let hashes = user.passwords.iter().map(|hash| format!("#{}", hexadecimal::encode(&hash.0)).into());
        let selectors =
            user.selectors.iter().map(|it| [b"(", &permission_rules(it).join(&b' ')[..], b")"].concat());
        UserRules {
            state: vec![if user.is_enabled { "on" } else { "off" }.into()],
            passwords: hashes.chain(user.needs_no_password.then(|| "nopass".into())).collect(),
            permissions: permission_rules(&user.permissions).into_iter().chain(selectors).collect(),
        }
    }

    /// The digests of the state, the passwords and the permissions of a user.
    pub fn digests(name: &str, user: &User) -> [u64; 3] {
        let UserRules { state, mut passwords, permissions } = UserRules::of(user);
        passwords.sort();
        [("state", state), ("passwords", passwords), ("permissions", permissions)].map(|(kind, rules)| {
            crate::clustering::parts::digest(kind, name, &quorate_base::codec::encode(&rules))
        })
    }

    /// The three parts in one list.
    pub fn all(&self) -> Vec<Vec<u8>> {
        [&self.state[..], &self.passwords, &self.permissions].concat()
    }
}

fn permission_rules(permissions: &Permissions) -> Vec<Vec<u8>> {
    // No pattern may follow the one for all keys.
    let has_all_keys = permissions.allows_all_keys();
    let keys = permissions.keys.iter().filter(|keys| !has_all_keys || *keys.pattern == *b"*");
    let mut rules: Vec<Vec<u8>> =
        keys.map(|keys| [key_prefix(keys).as_bytes(), &keys.pattern].concat()).collect();
    rules.push("resetchannels".into());
    rules.extend(permissions.channels.iter().map(|pattern| [b"&", &**pattern].concat()));
    rules.extend(databases::rule(permissions).map(Vec::from));
    rules.extend(commands(permissions).split(' ').map(Vec::from));
    rules
}
