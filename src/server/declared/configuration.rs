//! Decides what a configuration of Redis changes in the cluster when its node starts.
//!
//! A node that is alone replaces all users and settings, as a restart of Redis does. A member only sets what
//! has changed in its configuration since its last start, and removes nothing. The passwords of a user, its
//! state and its permissions count separately, so a new rule in an old file brings back no old password.
//!
//! Clients of etcd never save their changes in a file. So no start turns off the authentication that they
//! have enabled, or removes the users and roles that they have added.
//!
//! A member may read a change long after it was made. So it sets a part only if the cluster has the value
//! that the configuration had before, or has never replaced the new one.

use std::sync::Arc;

use quorate_base::hexadecimal;
use quorate_commands::etcd::{ROOT, Roles};
use quorate_commands::{Batch, Update, UserRules, parts};
use quorate_store::shards::{ItemName, Versions};
use quorate_store::stream::BLOCK_ENTRIES;
use quorate_store::{
    ClusterTime, ClusterVersion, DEFAULT_USER, MemoryLimit, PasswordHash, Setting, Store, User, UserId, Users,
};

use super::record::{Digests, Record, with_earlier};
use crate::settings::Settings;

/// A hash that matches no known password.
const UNKNOWN_PASSWORD: PasswordHash = PasswordHash([0; 32]);

/// A name and a value.
pub(super) type Pair = (String, String);

/// The parts of a configuration that are not settings of the node.
#[derive(Default, Debug)]
pub struct Declared {
    /// The name and the rules of each user, as for ACL SETUSER in a new cluster. They must be valid, and the
    /// user `default` must be the last one.
    pub users: Vec<Vec<Vec<u8>>>,
    /// The arguments of CONFIG SET.
    pub config: Vec<Pair>,
    /// Whether the server was started with a configuration file.
    pub has_file: bool,
    /// Whether the users are in an `aclfile`.
    pub has_aclfile: bool,
}

/// What the settings of the node mean for its configuration.
#[derive(Clone, Copy)]
pub(super) struct Context {
    /// Whether the node is alone, and has not restarted by itself.
    pub(super) replaces_all: bool,
    /// Whether `users-file` decides which users exist.
    pub(super) has_users_file: bool,
    /// The user `default` gets it, unless the configuration has a password for that user.
    pub(super) password: Option<PasswordHash>,
    password_use: PasswordUse,
    memory_limit: MemoryLimit,
}

/// What the password in the settings is for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PasswordUse {
    /// It stands for `requirepass`.
    Configured,
    /// With `watch-password`, the configuration replaces no password of the user `default`.
    Watched,
    /// With `reset-password`, it does not change that user at all.
    Reset,
}

/// What the decisions need of the cluster.
pub(super) struct ClusterState {
    pub(super) users: Arc<Users>,
    pub(super) settings: quorate_store::Settings,
    pub(super) version: ClusterVersion,
    pub(super) has_other_members: bool,
    has_history: bool,
    /// A shard knows from these which users were deleted.
    shared: Versions,
}

/// The users and settings in a configuration of Redis.
#[derive(Clone)]
pub(super) struct Configuration {
    /// Whether the password of the user `default` comes from the settings of the node.
    pub(super) follows_settings: bool,
    pub(super) context: Context,
    pub(super) users: Users,
    /// Settings of the whole cluster, with normalized values.
    pub(super) replicated: Vec<Pair>,
    /// Settings of this node.
    pub(super) local: Vec<Pair>,
}

/// The changes that a start makes.
#[derive(Default)]
pub(super) struct Plan {
    pub(super) users: Vec<(String, UserRules)>,
    pub(super) removed: Vec<String>,
    pub(super) settings: Vec<Pair>,
}

impl Declared {
    /// Whether there is a line `user default`. Only then do the rules of that user begin with `reset`.
    pub(super) fn has_default_line(&self) -> bool {
        self.users.last().is_some_and(|words| words.starts_with(&[DEFAULT_USER.into(), "reset".into()]))
    }
}

impl Context {
    pub(super) fn new(settings: &Settings, password: Option<PasswordHash>, has_restarted: bool) -> Context {
        Context {
            replaces_all: settings.is_alone() && !has_restarted,
            has_users_file: !settings.users_file.as_os_str().is_empty(),
            password,
            password_use: match (settings.reset_password, settings.watch_password) {
                (true, _) => PasswordUse::Reset,
                (false, true) => PasswordUse::Watched,
                (false, false) => PasswordUse::Configured,
            },
            memory_limit: MemoryLimit { bytes: settings.maxmemory, policy: settings.maxmemory_policy },
        }
    }
}

impl ClusterState {
    pub(super) fn of(store: &Store, has_other_members: bool) -> ClusterState {
        let (users, settings) = (Arc::clone(store.users()), *store.databases().settings());
        let has_history = parts::has_history(store);
        let shared = store.versions().clone();
        ClusterState { users, settings, version: store.version(), has_other_members, has_history, shared }
    }

    /// `None` if the cluster cannot tell.
    fn has_replaced(&self, digest: u64) -> Option<bool> {
        self.settings.was_replaced(digest).filter(|is_found| *is_found || self.has_history)
    }

    /// Whether `auth enable` of etcd has turned the user `default` off. The log does not record who has done
    /// that, but the call needs the user `root`, who usually has a role.
    fn has_etcd_authentication(&self, record: &Record) -> bool {
        let default = self.users.default_user();
        let [state, ..] = UserRules::digests(DEFAULT_USER, default);
        let was_declared = record.digests.as_ref().is_some_and(|known| known.contains(&state));
        let has_roles = self.users.iter().any(|(name, _)| Roles(&self.users).is_or_has_role(name));
        !default.is_enabled && (has_roles || self.users.get(ROOT).is_some() && !was_declared)
    }
}

impl Configuration {
    pub(super) fn new(declared: Declared, context: Context) -> Configuration {
        let mut store = Store::latest();
        for words in &declared.users {
            execute(&mut store, &Batch::one(&[&[b"acl|setuser".to_vec()], &words[..]].concat()));
        }
        let password = context.password.filter(|_| store.users().default_user().needs_no_password);
        if let Some(hash) = password {
            execute(&mut store, &quorate_commands::UserDeclaration::of_password(&hash).batch());
        }
        let (mut replicated, mut local) = (Vec::new(), Vec::new());
        for (name, value) in declared.config {
            // The node reports an invalid value when it sets it.
            match Setting::find(name.as_bytes()).and_then(|it| it.normalize(&value).ok()) {
                Some(value) => replicated.push((name, value)),
                None => local.push((name, value)),
            }
        }
        let follows_settings = password.is_some() || context.password_use != PasswordUse::Configured;
        Configuration { context, follows_settings, users: Users::clone(store.users()), replicated, local }
    }

    /// Whether the settings have a password that clients cannot use.
    pub(super) fn overrides_password(&self) -> bool {
        !self.follows_settings
            && self.context.password.is_some_and(|it| !self.users.default_user().accepts(&it))
    }

    /// Whether clients will need a password.
    pub(super) fn has_password(&self) -> bool {
        !self.users.needs_no_password()
    }

    /// Whether it has a say over the users. That of a member has none if it mentions no user or password.
    pub(super) fn has_users(&self) -> bool {
        self.context.replaces_all || self.users.revision() > 0
    }

    /// The digests of all its parts.
    pub(super) fn digests(&self) -> Digests {
        let settings = self.replicated.iter().cloned().chain(self.memory_limit());
        let users = user_digests(&self.users).filter(|_| self.has_users());
        users.chain(settings.map(|pair| setting_digest(&pair))).collect()
    }

    /// The record after a start. A part keeps its earlier values until the operator gives it a new one: a
    /// later start may find the file as it was before CONFIG REWRITE.
    pub(super) fn next_record(&self, record: &Record) -> Digests {
        let mut known = record.digests.clone().unwrap_or_else(|| user_digests(&self.users).collect());
        let present = self.digests();
        let changed: Digests = present.difference(&known).copied().map(parts::part_of).collect();
        known.retain(|digest| !changed.contains(&parts::part_of(*digest)));
        with_earlier(&present, &known)
    }

    fn memory_limit(&self) -> [Pair; 2] {
        let MemoryLimit { bytes, policy } = self.context.memory_limit;
        [("maxmemory".into(), bytes.to_string()), ("maxmemory-policy".into(), policy.name().into())]
    }

    /// The values of the settings of the cluster that are not in `replicated`.
    pub(super) fn defaults(&self) -> impl Iterator<Item = Pair> {
        let others = [
            (Setting::EVENTS.into(), String::new()),
            (Setting::STREAM_NODE_MAX_ENTRIES.into(), BLOCK_ENTRIES.to_string()),
        ];
        let defaults = self.memory_limit().into_iter().chain(others);
        defaults.filter(|(name, _)| self.replicated.iter().all(|(other, _)| other != name))
    }

    /// The settings that it has a say over. Each node has its own memory limit until the cluster has one.
    pub(super) fn settings_for(&self, cluster: &ClusterState) -> Vec<Pair> {
        let others =
            self.defaults().filter(|it| self.context.replaces_all || self.memory_limit().contains(it));
        let others = others.filter(|(name, _)| cluster.settings.value(name).is_some());
        self.replicated.iter().cloned().chain(others).collect()
    }

    /// Whether clients must not log in with the users of this node, which may not have caught up.
    pub(super) fn distrusts(&self, node: &ClusterState, record: &Record) -> bool {
        self.has_password() && node.users.needs_no_password() || self.plan(node, record).changes_users()
    }

    /// Whether the user `default` stays off for etcd, although the configuration has no password.
    pub(super) fn keeps_authentication(&self, cluster: &ClusterState, record: &Record) -> bool {
        !self.has_password() && cluster.has_etcd_authentication(record)
    }

    pub(super) fn plan(&self, cluster: &ClusterState, record: &Record) -> Plan {
        let replaces_all = self.context.replaces_all;
        let may_open = replaces_all && !self.keeps_authentication(cluster, record);
        // Without a record, a member cannot tell whether its configuration is older than the cluster's users.
        let applies = |new: u64, present: Option<u64>, is_outdated: bool| match &record.digests {
            _ if replaces_all => true,
            None => !cluster.has_other_members,
            Some(known) => {
                !known.contains(&new) && (!is_outdated || present.is_some_and(|it| known.contains(&it)))
            }
        };
        let closes = record.digests.is_none() && self.has_password() && cluster.users.needs_no_password();
        let users = self.users.iter().filter(|_| self.has_users()).filter_map(|(name, user)| {
            let rules = self.merge(name, user, &cluster.users, may_open, |new, present| {
                // In doubt, a user stays as it is, and one that is unknown is created.
                let is_known =
                    present.is_some() || cluster.shared.get(&ItemName::User(name.into())).is_some();
                let is_outdated = cluster.has_replaced(new).unwrap_or(is_known);
                cluster.users.revision() == 0
                    || closes && (name == DEFAULT_USER || !is_outdated)
                    || applies(new, present, is_outdated)
            })?;
            Some((name.to_owned(), rules))
        });
        let declared = self.settings_for(cluster).into_iter().filter(|pair @ (name, _)| {
            let new = setting_digest(pair);
            let present = cluster.settings.value(name).map(|value| parts::of_setting(name, &value));
            // Not even the only member guesses here, because an outdated limit would evict keys.
            let is_in_doubt = !replaces_all && record.digests.is_none() && self.memory_limit().contains(pair);
            present.is_none()
                || !is_in_doubt && applies(new, present, cluster.has_replaced(new) == Some(true))
        });
        let settings = declared.filter(|(name, value)| {
            let mut changed = cluster.settings;
            changed.set_in(cluster.version, name, value).is_ok() && changed != cluster.settings
        });
        Plan {
            users: users.collect(),
            removed: self.removed_users(cluster, record),
            settings: settings.collect(),
        }
    }

    /// The users that the configuration lacks, except for those of etcd that it has never had.
    fn removed_users(&self, cluster: &ClusterState, record: &Record) -> Vec<String> {
        if !self.context.replaces_all || self.context.has_users_file {
            return Vec::new();
        }

        let has_authentication = cluster.has_etcd_authentication(record);
        let known_parts: Digests = record.digests.iter().flatten().copied().map(parts::part_of).collect();
        let stays = |name: &str, user: &User| {
            let [state, ..] = UserRules::digests(name, user);
            let is_of_etcd = has_authentication || Roles(&cluster.users).is_or_has_role(name);
            self.users.get(name).is_some()
                || is_of_etcd && !known_parts.contains(&parts::part_of(state))
                // Keep `root`, because `etcdctl auth disable` requires that user.
                || name == ROOT && self.keeps_authentication(cluster, record)
        };
        let removed = cluster.users.iter().filter(|(name, user)| !stays(name, user));
        removed.map(|(name, _)| name.to_owned()).collect()
    }

    /// The user of the cluster with the new parts of the declared one; `None` if that changes nothing.
    /// `applies` gets the declared and the present digest of a part.
    fn merge(
        &self,
        name: &str,
        user: &User,
        users: &Users,
        may_open: bool,
        applies: impl Fn(u64, Option<u64>) -> bool,
    ) -> Option<UserRules> {
        let declared = UserRules::of(user);
        let (new, old) =
            (UserRules::digests(name, user), users.get(name).map(|it| UserRules::digests(name, it)));
        let [mut state, mut passwords, permissions] =
            [0, 1, 2].map(|at| applies(new[at], old.map(|it| it[at])));
        let Some(present) = users.get(name) else { return passwords.then_some(declared) };
        // A line that is missing on one member must not open the cluster, nor may one undo `auth enable`.
        if !may_open && user.needs_no_password && user.is_enabled {
            passwords = false;
            state &= name != DEFAULT_USER;
        }
        match self.context.password_use {
            PasswordUse::Reset if name == DEFAULT_USER => return None,
            PasswordUse::Watched if name == DEFAULT_USER => passwords &= present.needs_no_password,
            _ => {}
        }
        let present = UserRules::of(present);
        let source = |is_new| if is_new { &declared } else { &present };
        let merged = UserRules {
            state: source(state).state.clone(),
            passwords: source(passwords).passwords.clone(),
            permissions: source(permissions).permissions.clone(),
        };
        (merged != present).then_some(merged)
    }
}

impl Plan {
    pub(super) fn changes_users(&self) -> bool {
        !self.users.is_empty() || !self.removed.is_empty()
    }

    /// The log entry, if one is needed. It runs as the user `default`, who gets its own rules last. If that
    /// user is restricted, it first gets all permissions and an unusable password.
    pub(super) fn batch(&self, present: &Users) -> Option<Batch> {
        let (mut batch, runner) = (Batch::default(), present.default_user());
        batch.set_user(Some(UserId { name: DEFAULT_USER, created: runner.created }));
        let (default, others): (Vec<_>, Vec<_>) =
            self.users.iter().partition(|(name, _)| name == DEFAULT_USER);
        let mut default = default.first().map(|(_, rules)| rules.clone());
        if !runner.is_enabled || runner.permissions != Users::default().default_user().permissions {
            batch.add(&["_reset_password", &hexadecimal::encode(&UNKNOWN_PASSWORD.0)]);
            default.get_or_insert_with(|| UserRules::of(runner));
        }
        self.settings.iter().for_each(|(name, value)| batch.add(&["_config", name, value]));
        self.removed.iter().for_each(|name| batch.add(&["acl|deluser", name]));
        let others = others.into_iter().map(|(name, rules)| (name.as_str(), rules));
        for (name, rules) in others.chain(default.iter().map(|rules| (DEFAULT_USER, rules))) {
            batch.add(&[["acl|setuser", name, "reset"].map(Vec::from).into(), rules.all()].concat());
        }
        (self.changes_users() || !self.settings.is_empty()).then_some(batch)
    }
}

pub(super) fn user_digests(users: &Users) -> impl Iterator<Item = u64> {
    users.iter().flat_map(|(name, user)| UserRules::digests(name, user))
}

pub(super) fn setting_digest((name, value): &Pair) -> u64 {
    parts::of_setting(name, value)
}

fn execute(store: &mut Store, batch: &Batch) {
    let entry = Update::encode(ClusterTime(0), None, batch);
    quorate_commands::apply(store, &Update::decode(&entry).expect("it was just encoded"));
}

#[cfg(test)]
mod tests {
    use quorate_commands::hash_password;

    use super::*;

    /// Starts a node with these users and classes of events; it is a member if it has a record. Returns
    /// whether it has changed the store.
    fn start(store: &mut Store, record: Option<&mut Record>, users: &[&str], events: Option<&str>) -> bool {
        let users = users.iter().map(|line| line.split(' ').map(Vec::from).collect()).collect();
        let config = events.map(|value| (Setting::EVENTS.to_owned(), value.to_owned())).into_iter().collect();
        let (is_member, mut unused) = (record.is_some(), Record::default());
        let record = record.unwrap_or(&mut unused);
        let context = Context { replaces_all: !is_member, ..Context::new(&Settings::default(), None, false) };
        let configuration = Configuration::new(Declared { users, config, ..Declared::default() }, context);
        let batch = |store: &Store| {
            configuration.plan(&ClusterState::of(store, is_member), record).batch(store.users())
        };
        let has_changed = batch(store).inspect(|batch| execute(store, batch)).is_some();
        assert!(batch(store).is_none());
        record.digests = Some(configuration.next_record(record));
        has_changed
    }

    #[test]
    fn one_entry_replaces_any_users_and_is_not_repeated() {
        let store = &mut Store::latest();
        assert!(!start(store, None, &[], None));
        let locked = ["reader on nopass +get %R~b &c (+set ~a)", "default off -@all"];
        assert!(start(store, None, &locked, Some("Ex")) && !start(store, None, &locked, Some("Ex")));
        assert!(start(store, None, &["reader on nopass +set"], Some("Ex")));
        assert!(start(store, None, &[], None));
        assert!(store.users().is_open() && store.users().iter().len() == 1);
        assert_eq!(store.events().to_string(), "");
    }

    #[test]
    fn a_member_sets_only_what_has_changed_in_its_configuration() {
        let (store, record, old) =
            (&mut Store::latest(), &mut Record::default(), ["gone on >a", "default >old"]);
        assert!(start(store, Some(record), &old, Some("Ex")));
        start(store, None, &["other on", "default >new -acl"], Some("KA"));
        assert!(!start(store, Some(&mut Record::default()), &old, Some("Ex")), "it joins");
        for users in [&old[..], &[], &old] {
            assert!(!start(store, Some(record), users, Some("Ex")), "{users:?}");
        }
        assert!(start(
            store,
            Some(record),
            &["gone on >a -keys", "added on", "default >old -keys"],
            Some("Ex")
        ));
        assert!(store.users().iter().map(|(name, _)| name).eq(["added", "default", "other"]));
        let default = store.users().default_user();
        assert_eq!(default.passwords, [hash_password(b"new")]);
        assert_eq!((&*default.permissions.commands[0].subject, &*store.events().to_string()), ("keys", "AK"));
    }

    #[test]
    fn without_a_complete_history_a_member_only_replaces_its_own_password() {
        for mut store in [Store::with_version(ClusterVersion::V7), Store::latest()] {
            let (store, record) = (&mut store, &mut Record::default());
            start(store, Some(record), &["default >first"], None);
            for number in 0..100 {
                start(store, None, &[&format!("default >{number}")], None);
            }
            for (user, is_set) in [("default >0", false), ("default >99", false), ("default >0", true)] {
                assert_eq!(start(store, Some(record), &[user], None), is_set, "{user}");
            }
        }
    }

    #[test]
    fn a_node_with_peers_replaces_the_memory_limit_only_if_its_own_has_changed() {
        let configuration = |bytes, replaces_all| {
            let mut context = Context::new(&Settings::default(), None, false);
            context.memory_limit.bytes = bytes;
            Configuration::new(Declared::default(), Context { replaces_all, ..context })
        };
        for mut store in [Store::with_version(ClusterVersion::V7), Store::latest()] {
            execute(&mut store, &Batch::one(&["_config", "maxmemory", "9000000"]));
            execute(&mut store, &Batch::one(&["_config", "maxmemory-policy", "allkeys-lru"]));
            for (bytes, has_other_members) in [(0, false), (2 << 20, false), (2 << 20, true)] {
                let (cluster, mut record) = (ClusterState::of(&store, has_other_members), Record::default());
                assert_eq!(configuration(bytes, true).plan(&cluster, &record).settings.len(), 2);
                let member = configuration(bytes, false);
                for start in ["first", "second"] {
                    assert_eq!(member.plan(&cluster, &record).settings, [], "{start} start with {bytes}");
                    record.digests = Some(member.next_record(&record));
                }
                let changes = configuration(5_000_000, false).plan(&cluster, &record).settings;
                assert_eq!(changes, [("maxmemory".into(), "5000000".into())]);
            }
        }
    }

    #[test]
    fn a_missing_line_does_not_open_the_cluster() {
        for line in ["default >a", "default off"] {
            let (store, record) = (&mut Store::latest(), &mut Record::default());
            start(store, Some(record), &["other on", line], None);
            assert!(!start(store, Some(record), &["other on"], None), "{line}");
        }
    }

    /// Like `start` for a node that is alone, and has a record. Returns the names of the users afterwards.
    fn start_alone(store: &mut Store, record: &mut Record, users: &[&str]) -> String {
        let users = users.iter().map(|line| line.split(' ').map(Vec::from).collect()).collect();
        let context = Context { replaces_all: true, ..Context::new(&Settings::default(), None, false) };
        let configuration = Configuration::new(Declared { users, ..Declared::default() }, context);

        let plan = configuration.plan(&ClusterState::of(store, false), record);
        plan.batch(store.users()).inspect(|batch| execute(store, batch));
        record.digests = Some(configuration.next_record(record));
        store.users().iter().map(|(name, _)| name).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn only_a_configuration_that_has_locked_the_server_opens_it_again() {
        const ADMINISTRATOR: &str = "root on >a ~* +@all";
        let store = &mut Store::latest();
        let record = &mut Record::default();
        start_alone(store, record, &[ADMINISTRATOR, "gone on >a"]);

        // This is the effect of `auth enable`.
        execute(store, &Batch::one(&["acl|setuser", "default", "off"]));
        assert_eq!(start_alone(store, record, &[]), "default root");
        assert!(!store.users().needs_no_password());

        start_alone(store, record, &[ADMINISTRATOR, "default off"]);
        assert_eq!(start_alone(store, record, &[]), "default");
        assert!(store.users().is_open());
    }

    #[test]
    fn a_new_member_with_a_password_does_not_stay_open() {
        let store = &mut Store::latest();
        start(store, None, &["other on"], None);
        start(store, Some(&mut Record::default()), &["default >a"], None);
        assert!(!store.users().needs_no_password());
    }
}
