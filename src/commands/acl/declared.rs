//! The internal commands for a password and for users that the files of the nodes declare.
//!
//! The cluster stores a digest of the last declaration of each kind, and a command with the same digest does
//! nothing. So all nodes can send it, and a late one does not undo what ACL SETUSER has changed meanwhile.

use std::collections::BTreeSet;

use quorate_base::escape::printable;
use quorate_base::hexadecimal;
use quorate_store::shards::ItemName;
use quorate_store::{
    ClusterVersion, DEFAULT_USER, PasswordHash, Setting, Store, SupportedVersions, User, Users, Value,
};
use xxhash_rust::xxh3::xxh3_64;

use super::{changed_user, put, rules};
use crate::arguments::Arguments;
use crate::batch::Batch;
use crate::clustering::sharing::{check_deletions, check_joined};
use crate::error::CommandError;
use crate::spec::{Command, Keys, Outcome, Run, commands};

pub(crate) const COMMANDS: &[Command] = commands! {
    "_declare_password" 2 [WRITE INTERNAL VERSION_7 HAS_SECRETS] [] Keys::None,
        "server" "1.0.0" "O(1)"
        "Sets the password of the default user, unless the same one was declared last."
        => Run::WriteStore(declare_password);
    "_declare_users" -1 [WRITE INTERNAL VERSION_7 HAS_SECRETS] [] Keys::None,
        "server" "1.0.0" "O(N) with N rules"
        "Replaces all users except the default user, unless the same ones were declared last."
        => Run::WriteStore(declare_users);
    "_declared" 3 [WRITE INTERNAL VERSION_8 HAS_SECRETS] [] Keys::None,
        "server" "1.0.0" "O(1)"
        "Records that a declaration has followed another one."
        => Run::WriteStore(record_succession);
};

/// What a file declares. It contains only hashes of passwords.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UserDeclaration {
    batch: Batch,
    digest: u64,
}

impl UserDeclaration {
    /// The only password of the user `default`.
    pub fn of_password(hash: &PasswordHash) -> UserDeclaration {
        UserDeclaration::new("_declare_password", &[hexadecimal::encode(&hash.0).as_bytes()])
    }

    /// All other users, from the text of an ACL file of Redis.
    ///
    /// # Errors
    ///
    /// The number of the first invalid line, and the cause. It quotes no rule, which could be a password.
    pub fn of_users(text: &str) -> Result<UserDeclaration, String> {
        let (mut users, mut lines) = (Users::default(), BTreeSet::new());
        for (number, line) in (1..).zip(text.lines()) {
            let words: Vec<&[u8]> = line.split_ascii_whitespace().map(str::as_bytes).collect();
            if words.first().is_some_and(|word| !word.starts_with(b"#")) {
                let added = add_line(&mut users, &words);
                lines.insert(added.map_err(|cause| format!("line {number}: {}", printable(&cause)))?);
            }
        }
        Ok(UserDeclaration::new("_declare_users", &lines.iter().map(Vec::as_slice).collect::<Vec<_>>()))
    }

    fn new(command: &str, arguments: &[&[u8]]) -> UserDeclaration {
        let batch = Batch::one(&[&[command.as_bytes()], arguments].concat());
        UserDeclaration { batch, digest: digest(arguments) }
    }

    /// The command. Its reply is nil if the cluster has this declaration already, and otherwise has the names
    /// of the users that were removed.
    pub fn batch(&self) -> Batch {
        self.batch.clone()
    }

    /// Does not depend on comments, on spaces, or on the order of the users.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Whether it is that of a file without users.
    pub fn is_empty(&self) -> bool {
        self.digest == digest(&[])
    }

    /// The command that records that a node has gone from one declaration to another, by their digests.
    pub fn succession(previous: u64, new: u64) -> Batch {
        Batch::one(&["_declared", &previous.cast_signed().to_string(), &new.cast_signed().to_string()])
    }
}

/// `_declared previous new`
fn record_succession(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let (previous, new) = (args.integer(0)?.cast_unsigned(), args.integer(1)?.cast_unsigned());
    let mut settings = *store.databases().settings();
    if settings.declarations().all(|digest| digest != previous) {
        settings.add_declaration(previous);
    }
    settings.add_declaration(new);
    store.change_settings(settings);
    Ok(Value::Okay)
}

fn digest(arguments: &[&[u8]]) -> u64 {
    xxh3_64(&arguments.join(&b'\n'))
}

/// Adds the user in a line of a file. Returns its name and rules as an argument of `_declare_users`.
fn add_line(users: &mut Users, words: &[&[u8]]) -> Result<Vec<u8>, String> {
    let [b"user", name, ..] = words else { return Err("expected 'user NAME RULE ...'".to_owned()) };
    if *name == DEFAULT_USER.as_bytes() {
        return Err("the user 'default' cannot be declared here; its password is in password-file".to_owned());
    }
    if users.get(&String::from_utf8_lossy(name)).is_some() {
        return Err("an earlier line has the same user".to_owned());
    }
    let mut words: Vec<Vec<u8>> = words[1..].iter().map(|word| word.to_vec()).collect();
    while let Some(logged) = rules::to_logged_rules(&words.iter().map(Vec::as_slice).collect::<Vec<_>>()) {
        words = logged;
    }
    let (line, version) = (words.join(&b' '), SupportedVersions::default().latest);
    let added = parse(version, &line).and_then(|(name, user)| put(users, name, user));
    added.map(|()| line).map_err(|error| error.0.trim_start_matches("ERR ").to_owned())
}

/// The user in an argument of `_declare_users`.
fn parse(version: ClusterVersion, line: &[u8]) -> Result<(&str, User), CommandError> {
    let words: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
    if words[0] == DEFAULT_USER.as_bytes() {
        return Err(CommandError::syntax());
    }
    changed_user(&Users::default(), version, &words)
}

/// `_declare_password hash`: the permissions of the user stay as they are.
fn declare_password(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let hash = rules::parse_hash(args[0]).ok_or_else(CommandError::syntax)?;
    declare(store, Setting::DECLARED_PASSWORD, args, |users| {
        let default = users.default_user().clone();
        put(users, DEFAULT_USER, User { needs_no_password: false, passwords: vec![hash], ..default })
    })
}

/// `_declare_users [line ...]`: each line has a name and rules. A user that stays keeps its connections.
fn declare_users(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let version = store.version();
    let declared = args.iter().map(|line| parse(version, line)).collect::<Result<Vec<_>, _>>()?;
    let kept: BTreeSet<&str> = declared.iter().map(|(name, _)| *name).chain([DEFAULT_USER]).collect();
    declare(store, Setting::DECLARED_USERS, args, |users| {
        let before = users.clone();
        users.remove(before.iter().map(|(name, _)| name).filter(|name| !kept.contains(name)));
        declared.into_iter().try_for_each(|(name, user)| put(users, name, user))
    })
}

/// Changes the users completely or not at all, unless `setting` has the digest of these arguments.
fn declare(
    store: &mut Store,
    setting: &'static str,
    args: &Arguments<'_>,
    change: impl FnOnce(&mut Users) -> Result<(), CommandError>,
) -> Outcome {
    check_joined(store)?;
    let mut settings = *store.databases().settings();
    settings.set(setting, &digest(args).to_string()).map_err(|cause| CommandError::new(&cause))?;
    if settings == *store.databases().settings() {
        return Ok(Value::Nil);
    }
    let (before, mut after) = (Users::clone(store.users()), Users::clone(store.users()));
    change(&mut after)?;
    check_deletions(store, before.iter().map(|(name, _)| name).filter(|name| after.get(name).is_none()))?;
    *store.users_mut() = after.clone();
    store.change_settings(settings);
    let names: BTreeSet<&str> = before.iter().chain(after.iter()).map(|(name, _)| name).collect();
    if store.shard().is_some() {
        names.iter().filter(|name| before.get(name).is_none()).for_each(|name| store.date_new_user(name));
    }
    let changed = names.iter().filter(|name| before.get(name) != after.get(name));
    store
        .share(changed.map(|name| ItemName::User((*name).into())).chain([ItemName::Setting(setting.into())]));
    let removed = names.iter().filter(|name| after.get(name).is_none());
    Ok(Value::Array(removed.map(|name| Value::bytes(name.as_bytes())).collect()))
}

#[cfg(test)]
mod tests {
    use quorate_store::ClusterTime;

    use super::*;
    use crate::{Update, hash_password};

    fn apply(store: &mut Store, batch: &Batch) {
        let entry = Update::encode(ClusterTime(0), None, batch);
        crate::apply(store, &Update::decode(&entry).expect("it was just encoded"));
    }

    fn users(text: &str) -> UserDeclaration {
        UserDeclaration::of_users(text).expect("a valid file")
    }

    #[test]
    fn only_another_declaration_replaces_a_changed_password() {
        let (mut store, [a, b, c]) = (Store::latest(), [b"a", b"b", b"c"].map(|it| hash_password(it)));
        let [declare_a, declare_b] = [a, b].map(|hash| UserDeclaration::of_password(&hash).batch());
        let by_hand = crate::password_reset(&c);
        for (batch, valid) in
            [(&declare_a, a), (&by_hand, c), (&declare_a, c), (&declare_b, b), (&declare_a, a)]
        {
            apply(&mut store, batch);
            assert_eq!(store.users().default_user().passwords, [valid]);
        }
        assert_eq!(store.databases().settings().names().count(), 0, "clients do not see the digest");
        assert!(Setting::find(Setting::DECLARED_PASSWORD.as_bytes()).is_none());
    }

    #[test]
    fn declared_users_replace_all_others_and_keep_their_identity() {
        let mut store = Store::latest();
        apply(&mut store, &users("user shop on >old ~* +@all\nuser gone on nopass").batch());
        let created = store.users().get("shop").expect("it was declared").created;
        apply(&mut store, &users("user shop on >new +get (+set ~a)").batch());
        let shop = store.users().get("shop").expect("it was declared");
        assert_eq!((shop.created, &shop.passwords[..]), (created, &[hash_password(b"new")][..]));
        assert!(!shop.permissions.allows_other_commands && shop.selectors.len() == 1);
        assert!(store.users().get("gone").is_none());
        apply(&mut store, &users("# nobody\n").batch());
        assert_eq!(store.users().iter().len(), 1);
    }

    #[test]
    fn the_form_of_a_file_does_not_matter_and_errors_quote_no_password() {
        assert_eq!(users("user a on >x\nuser b off"), users("# b\r\n user b\toff\r\n\r\nuser a  on >x\r\n"));
        for (text, cause) in [
            ("\nshop on >hunter2", "line 2: expected 'user NAME"),
            ("user shop on hunter2", "line 1: Error in ACL SETUSER modifier"),
            ("user shop (+get >hunter2)", "line 1: "),
            ("user default on >hunter2", "line 1: the user 'default'"),
            ("user a\nuser a", "line 2: an earlier line"),
        ] {
            let error = UserDeclaration::of_users(text).expect_err("it is invalid");
            assert!(error.starts_with(cause) && !error.contains("hunter2"), "{error}");
        }
    }
}
