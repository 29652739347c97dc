//! Sets the users and settings that a configuration of Redis declares, when the node starts.
//!
//! Redis reads them from its configuration at each start, but a cluster stores them. So the node compares
//! them with its store, and submits the difference as one log entry. It accepts no clients while the users
//! differ, so that an old password is never valid, and a new cluster is never open.
//!
//! A node that is alone also removes what its configuration does not declare, as a restart of Redis does. A
//! member of a larger cluster removes no user, and changes none unless it declares any.

use log::{info, warn};
use quorate_base::hexadecimal;
use quorate_base::time::{Instant, Now, Span};
use quorate_commands::{Batch, Call, ClientState, Run, Update};
use quorate_console::announce;
use quorate_node::Node;
use quorate_store::stream::BLOCK_ENTRIES;
use quorate_store::{ClusterTime, DEFAULT_USER, PasswordHash, Setting, Store, User, UserId, Users};
use quorate_wire::resp::{Protocol, ReplyWriter};

use crate::settings::Settings;

/// The interval at which the store is compared with the configuration, until they agree.
pub(super) const CHECK_INTERVAL: Span = Span::milliseconds(10);

/// The time between two attempts to change the store. It is longer than the timeout of a request.
const RETRY: Span = Span::milliseconds(10_000);

/// How long a node that is alone lets clients wait for the last entries of its log, which can change the
/// users. If one of them cannot be executed, an administrator must be able to connect.
const LOG_WAIT_MAX: Span = Span::milliseconds(10_000);

/// The rules that give the user `default` its state in a new cluster.
const UNRESTRICTED: [&str; 6] = ["reset", "on", "nopass", "~*", "&*", "+@all"];

/// A hash that matches no known password.
const UNKNOWN_PASSWORD: PasswordHash = PasswordHash([0; 32]);

/// A name and a value.
type Pair = (String, String);

/// The arguments of ACL SETUSER: the name of a user, and its rules.
type UserWords = Vec<Vec<u8>>;

/// The parts of a configuration that are not settings of the node.
#[derive(Default, Debug)]
pub struct Declared {
    /// The name and the rules of each user, as for ACL SETUSER in a new cluster. They must be valid.
    pub users: Vec<UserWords>,
    /// The arguments of CONFIG SET.
    pub config: Vec<Pair>,
}

/// The progress of a node that sets what its configuration declares.
pub(super) struct Declaration {
    /// The commands that replace the users, with `default` last; empty if the users are left unchanged.
    commands: Vec<UserWords>,
    /// The result of `commands` in a new cluster.
    users: Users,
    /// Settings of the whole cluster.
    replicated: Vec<Pair>,
    /// Values that replace those of an earlier CONFIG SET, for settings that are not in `replicated`.
    defaults: Vec<Pair>,
    /// Settings of this node that were not set yet.
    local: Vec<Pair>,
    is_alone: bool,
    started_at: Option<Instant>,
    last_attempt: Option<Instant>,
    holds_clients: bool,
}

impl Declaration {
    /// `password` is the one in the settings. The user `default` gets it, unless it has one in `declared`.
    pub(super) fn new(
        declared: Declared,
        password: Option<PasswordHash>,
        settings: &Settings,
    ) -> Declaration {
        let is_alone = settings.is_alone();
        let keeps_users = !is_alone && declared.users.is_empty() && password.is_none();
        let mut commands = if keeps_users { Vec::new() } else { replacing(declared.users) };
        if let Some(hash) = password.filter(|_| users_after(&commands).default_user().needs_no_password) {
            commands.last_mut().expect("there is the default user").push(password_rule(&hash));
        }
        // An invalid value is left to `set_on_node`, which reports it.
        let is_replicated = |(name, value): &Pair| {
            Setting::find(name.as_bytes()).is_some_and(|it| it.normalize(value).is_ok())
        };
        let (replicated, local): (Vec<_>, _) = declared.config.into_iter().partition(is_replicated);
        let defaults = [
            ("maxmemory", settings.maxmemory.to_string()),
            ("maxmemory-policy", settings.maxmemory_policy.name().to_owned()),
            ("notify-keyspace-events", String::new()),
            (Setting::STREAM_NODE_MAX_ENTRIES, BLOCK_ENTRIES.to_string()),
        ];
        let is_reset = |(name, _): &Pair| is_alone && replicated.iter().all(|(other, _)| other != name);
        let defaults = defaults.map(|(name, value)| (name.to_owned(), value)).into_iter().filter(is_reset);
        Declaration {
            users: users_after(&commands),
            commands,
            defaults: defaults.collect(),
            replicated,
            local,
            is_alone,
            started_at: None,
            last_attempt: None,
            holds_clients: true,
        }
    }

    /// Whether clients will need a password.
    pub(super) fn has_password(&self) -> bool {
        !self.users.needs_no_password()
    }

    /// Whether connections of clients must wait until they are accepted.
    pub(super) fn holds_clients(&self) -> bool {
        self.holds_clients
    }

    /// Does what is possible now. Returns whether everything is done.
    pub(super) fn advance(&mut self, now: Now, node: &mut Node) -> bool {
        for (name, value) in std::mem::take(&mut self.local) {
            set_on_node(now, node, &name, &value);
        }
        let started_at = *self.started_at.get_or_insert(now.monotonic);
        let replica = &node.group.replica;
        let store = replica.store();
        let (users_differ, settings) = (self.users_differ(store.users()), self.different_settings(store));
        if replica.status().leader.is_none() || !replica.has_applied_term() {
            self.holds_clients &= users_differ || self.is_alone && now.monotonic < started_at + LOG_WAIT_MAX;
            return false;
        }
        let is_different = users_differ || !settings.is_empty();
        if is_different && self.last_attempt.is_none_or(|last| now.monotonic >= last + RETRY) {
            self.log_change(store.users(), &settings);
            let batch = self.batch(store.users(), &settings);
            node.submit(now, batch);
            self.last_attempt = Some(now.monotonic);
        }
        // Without `commands`, the user `default` may lack the permission, so there is only one attempt.
        if is_different && !self.commands.is_empty() {
            return false;
        }
        for (name, value) in &self.replicated {
            let store = node.group.replica.store();
            if let Err(error) = { *store.databases().settings() }.set_in(store.version(), name, value) {
                warn!("{name} has no effect before all nodes are upgraded: {error}");
            }
        }
        // Scripts and test libraries wait for this line of Redis.
        announce("Ready to accept connections");
        true
    }

    fn users_differ(&self, present: &Users) -> bool {
        let is_present = |(name, user): (&str, &User)| {
            present.get(name).is_some_and(|found| User { created: user.created, ..found.clone() } == *user)
        };
        let are_equal = self.users.iter().all(is_present) && self.removed(present).is_empty();
        !self.commands.is_empty() && !are_equal
    }

    /// The names of the users that must be removed.
    fn removed<'a>(&self, present: &'a Users) -> Vec<&'a str> {
        let names = present.iter().map(|(name, _)| name);
        names.filter(|name| self.is_alone && self.users.get(name).is_none()).collect()
    }

    /// The settings of the whole cluster that must be changed.
    fn different_settings(&self, store: &Store) -> Vec<Pair> {
        let present = *store.databases().settings();
        let defaults = self.defaults.iter().filter(|(name, _)| present.names().any(|set| set == name));
        let differs = |(name, value): &&Pair| {
            let mut changed = present;
            changed.set_in(store.version(), name, value).is_ok() && changed != present
        };
        self.replicated.iter().chain(defaults).filter(differs).cloned().collect()
    }

    fn log_change(&self, present: &Users, settings: &[Pair]) {
        if self.last_attempt.is_some() {
            return warn!("the users and settings of the configuration are not stored yet; trying again");
        }
        if self.users_differ(present) {
            info!("setting the users and passwords of the configuration");
            if self.users.needs_no_password() && !present.needs_no_password() {
                warn!("the configuration has no password for the user 'default', so its password is removed");
            }
        }
        for name in self.removed(present) {
            warn!("the configuration has no user {name:?}, so it is removed");
        }
        for (name, value) in settings {
            info!("setting {name} to {value:?}");
        }
    }

    /// The log entry. It runs as the user `default`, who first gets all permissions and an unusable
    /// password, and gets its own rules last.
    fn batch(&self, present: &Users, settings: &[Pair]) -> Batch {
        let mut batch = Batch::default();
        batch.set_user(Some(UserId { name: DEFAULT_USER, created: present.default_user().created }));
        if !self.commands.is_empty() {
            batch.add(&["_reset_password", &hexadecimal::encode(&UNKNOWN_PASSWORD.0)]);
        }
        for (name, value) in settings {
            batch.add(&["_config", name, value]);
        }
        for name in self.removed(present) {
            batch.add(&["acl|deluser", name]);
        }
        self.commands.iter().for_each(|words| add_user(&mut batch, words));
        batch
    }
}

fn password_rule(hash: &PasswordHash) -> Vec<u8> {
    format!("#{}", hexadecimal::encode(&hash.0)).into_bytes()
}

/// Extends the rules of users, so that the result does not depend on their earlier state. The user `default`
/// is always included, and comes last.
fn replacing(users: Vec<UserWords>) -> Vec<UserWords> {
    let (default, others): (Vec<_>, Vec<_>) =
        users.into_iter().partition(|words| words[0] == DEFAULT_USER.as_bytes());
    let default = default.into_iter().next().unwrap_or_else(|| vec![DEFAULT_USER.into()]);
    let extend = |mut words: UserWords, first_rules: &[&str]| {
        words.splice(1..1, first_rules.iter().map(|rule| rule.as_bytes().to_vec()));
        words
    };
    let others = others.into_iter().map(|words| extend(words, &["reset"]));
    others.chain([extend(default, &UNRESTRICTED)]).collect()
}

fn add_user(batch: &mut Batch, words: &[Vec<u8>]) {
    batch.add(&[&[b"acl|setuser".to_vec()], words].concat());
}

fn execute(store: &mut Store, batch: &Batch) {
    let entry = Update::encode(ClusterTime(0), None, batch);
    quorate_commands::apply(store, &Update::decode(&entry).expect("it was just encoded"));
}

/// The users of a new cluster after these commands.
fn users_after(commands: &[UserWords]) -> Users {
    let mut store = Store::latest();
    for words in commands {
        let mut batch = Batch::default();
        add_user(&mut batch, words);
        execute(&mut store, &batch);
    }
    Users::clone(store.users())
}

/// Executes CONFIG SET for a setting of this node. Such settings only tune it, so it runs without one.
fn set_on_node(now: Now, node: &mut Node, name: &str, value: &str) {
    let command = quorate_commands::find_name(b"config|set").expect("it is in the table");
    let Run::Local(run) = command.run else { unreachable!("each node executes CONFIG SET") };
    let (words, mut reply) = (["config", "set", name, value].map(str::as_bytes), Vec::new());
    let (client, info) = (&mut ClientState::new(0, ""), node.info(now));
    run(&mut Call {
        words: &words,
        client,
        node: &info,
        reply: &mut ReplyWriter::new(&mut reply, Protocol::default()),
    });
    if let Some(error) = reply.strip_prefix(b"-") {
        warn!("{name} has no effect: {}", String::from_utf8_lossy(error).trim_end());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts a node that is alone with these users and settings. Returns whether it has changed the store.
    fn start(store: &mut Store, users: &[&str], config: &[(&str, &str)]) -> bool {
        let users = users.iter().map(|line| line.split(' ').map(Vec::from).collect()).collect();
        let config = config.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
        let declaration = Declaration::new(Declared { users, config }, None, &Settings::default());
        let differs = |store: &Store| {
            declaration.users_differ(store.users()) || !declaration.different_settings(store).is_empty()
        };
        if !differs(store) {
            return false;
        }
        execute(store, &declaration.batch(store.users(), &declaration.different_settings(store)));
        assert!(!differs(store));
        true
    }

    #[test]
    fn one_entry_replaces_any_users_and_is_not_repeated() {
        let (mut store, events) = (Store::latest(), [("notify-keyspace-events", "Ex")]);
        assert!(!start(&mut store, &[], &[]));
        let locked = ["reader on nopass +get (+set ~a)", "default off -@all"];
        assert!(start(&mut store, &locked, &events) && !start(&mut store, &locked, &events));
        assert!(start(&mut store, &["reader on nopass +set"], &events));
        assert!(start(&mut store, &[], &[]));
        assert!(store.users().is_open() && store.users().iter().len() == 1);
        assert_eq!(store.events().to_string(), "");
    }
}
