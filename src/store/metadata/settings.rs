//! Settings that hold for the whole cluster. CONFIG SET changes them through the log, so every node has the
//! same ones, also after a restart.
//!
//! Most names are those of Redis. A snapshot contains every setting that was changed as a line with the name
//! and the value. To add a setting, add a field and a row to [`SETTINGS`].

use std::fmt::Write;
use std::ops::RangeInclusive;

use quorate_base::codec::DecodeError;
use quorate_base::limits::{
    ETCD_LEASES_MAX, ETCD_READ_BYTES_MAX, ETCD_REQUEST_BYTES_MAX, ONCE_BYTES_MAX, ONCE_BYTES_SETTING,
    SCRIPT_STEPS_MAX, SCRIPT_STEPS_SETTING,
};
use quorate_base::units::{ShortSuffix, parse_size};
use quorate_wire::resp::number::parse_i64;
use xxhash_rust::xxh3::xxh3_64;

use crate::Rule;
use crate::memory::access_times::Usage;
use crate::notifications::event_classes::EventClasses;
use crate::version::ClusterVersion;

/// The settings that were changed with CONFIG SET. All others have the value in the configuration of each
/// node.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Settings {
    maxmemory: Option<u64>,
    maxmemory_policy: Option<EvictionPolicy>,
    notify_keyspace_events: Option<EventClasses>,
    script_steps_max: Option<usize>,
    once_bytes_max: Option<usize>,
    stream_node_max_entries: Option<u64>,
    etcd_request_bytes_max: Option<usize>,
    etcd_operations_max: Option<usize>,
    etcd_leases_max: Option<usize>,
    etcd_history_bytes_max: Option<usize>,
    /// Whether the cluster had the etcd API before [`Rule::LongEtcdMemberIds`].
    pub(crate) keeps_short_member_ids: bool,
    declared_password: Option<u64>,
    declared_users: Option<u64>,
    /// The latest declarations of watched files.
    declarations: RecentDigests<DECLARATIONS_MAX>,
    /// The latest values of users and settings that commands have replaced or deleted.
    replaced: RecentDigests<REPLACED_MAX>,
    /// All shards have the items of this one whose versions have at most this counter.
    pub(crate) confirmed_items: Option<u64>,
}

/// The default of `etcd-operations-max`, as in etcd (`--max-txn-ops`).
const ETCD_OPERATIONS_MAX: usize = 128;

/// How many declarations a cluster remembers.
const DECLARATIONS_MAX: usize = 16;

/// How many replaced values a cluster remembers.
const REPLACED_MAX: usize = 64;

/// The newest digest comes first. Unused places have 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct RecentDigests<const N: usize>([u64; N]);

impl<const N: usize> Default for RecentDigests<N> {
    fn default() -> Self {
        RecentDigests([0; N])
    }
}

impl<const N: usize> RecentDigests<N> {
    fn iter(&self) -> impl Iterator<Item = u64> {
        self.0.iter().copied().take_while(|digest| *digest != 0)
    }

    fn add(&mut self, digest: u64) {
        if digest != 0 {
            let place = self.0.iter().position(|it| *it == digest).unwrap_or(N - 1);
            self.0[..=place].rotate_right(1);
            self.0[0] = digest;
        }
    }

    fn text(&self) -> Option<String> {
        let digests: Vec<String> = self.iter().map(|digest| digest.to_string()).collect();
        (!digests.is_empty()).then(|| digests.join(" "))
    }

    fn add_text(&mut self, text: &str) -> Result<(), String> {
        text.rsplit(' ').try_for_each(|word| parse_digest(word).map(|it| self.add(it)))
    }
}

/// How much memory the keys may use, and what happens when they need more.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct MemoryLimit {
    /// In bytes; 0: there is no limit.
    pub bytes: u64,
    /// Which keys are evicted.
    pub policy: EvictionPolicy,
}

/// Which keys are evicted when the memory limit is exceeded.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum EvictionPolicy {
    /// No keys are evicted. Commands that need more memory are rejected.
    #[default]
    NoEviction,
    /// The keys that were not accessed for the longest time, approximately.
    AllKeysLru,
    /// Random keys.
    AllKeysRandom,
    /// The keys that expire next. Keys without an expiry time are never evicted.
    VolatileTtl,
    /// The keys that are accessed least often, approximately.
    AllKeysLfu,
    /// The keys that were not changed for the longest time, approximately.
    AllKeysLrm,
    /// Like `AllKeysLru`, among the keys with an expiry time.
    VolatileLru,
    /// Like `AllKeysLfu`, among the keys with an expiry time.
    VolatileLfu,
    /// Like `AllKeysLrm`, among the keys with an expiry time.
    VolatileLrm,
    /// Random keys with an expiry time.
    VolatileRandom,
}

/// A setting of the cluster.
pub struct Setting {
    /// The name in Redis.
    pub name: &'static str,
    /// The value as text; `None` if it was not changed.
    get: fn(&Settings) -> Option<String>,
    /// Changes the value. An error says which values are valid.
    set: fn(&mut Settings, &str) -> Result<(), String>,
}

static SETTINGS: [Setting; 10] = [
    Setting {
        name: "maxmemory",
        get: |settings| settings.maxmemory.map(|bytes| bytes.to_string()),
        set: |settings, value| {
            let bytes = parse_size(value, ShortSuffix::Decimal).ok_or("argument must be a memory value")?;
            settings.maxmemory = Some(bytes);
            Ok(())
        },
    },
    Setting {
        name: "maxmemory-policy",
        get: |settings| settings.maxmemory_policy.map(|policy| policy.name().to_owned()),
        set: |settings, value| {
            let policy = EvictionPolicy::named(value).ok_or_else(|| {
                let names = EvictionPolicy::ALL.map(EvictionPolicy::name).join(", ");
                format!("argument(s) must be one of the following: {names}")
            })?;
            settings.maxmemory_policy = Some(policy);
            Ok(())
        },
    },
    Setting {
        name: Setting::EVENTS,
        get: |settings| settings.notify_keyspace_events.map(|classes| classes.to_string()),
        set: |settings, value| {
            let classes = EventClasses::parse(value.as_bytes());
            let classes = classes.ok_or_else(|| invalid_classes(value, "Ag$lshzxeKEtdnocaSTIV"))?;
            settings.notify_keyspace_events = Some(classes);
            Ok(())
        },
    },
    Setting {
        name: Setting::SCRIPT_STEPS_MAX,
        get: |settings| settings.script_steps_max.map(|steps| steps.to_string()),
        set: |settings, value| {
            let steps = value.parse().ok().filter(|steps| SCRIPT_STEPS_SETTING.contains(steps));
            let (min, max) = SCRIPT_STEPS_SETTING.into_inner();
            let steps = steps.ok_or_else(|| format!("argument must be between {min} and {max} inclusive"))?;
            settings.script_steps_max = Some(steps);
            Ok(())
        },
    },
    Setting {
        name: Setting::ONCE_BYTES_MAX,
        get: |settings| settings.once_bytes_max.map(|bytes| bytes.to_string()),
        set: |settings, value| {
            parse_limit(value, ONCE_BYTES_SETTING).map(|limit| settings.once_bytes_max = Some(limit))
        },
    },
    Setting {
        name: Setting::STREAM_NODE_MAX_ENTRIES,
        get: |settings| settings.stream_node_max_entries.map(|entries| entries.to_string()),
        set: |settings, value| {
            let entries = parse_i64(value.as_bytes()).ok_or("argument couldn't be parsed into an integer")?;
            let range = |_| format!("argument must be between 0 and {} inclusive", i64::MAX);
            settings.stream_node_max_entries = Some(u64::try_from(entries).map_err(range)?);
            Ok(())
        },
    },
    Setting {
        name: "etcd-request-bytes-max",
        get: |settings| settings.etcd_request_bytes_max.map(|limit| limit.to_string()),
        set: |settings, value| {
            parse_limit(value, ETCD_REQUEST_BYTES_MAX..=ETCD_READ_BYTES_MAX / 2)
                .map(|limit| settings.etcd_request_bytes_max = Some(limit))
        },
    },
    Setting {
        name: "etcd-operations-max",
        get: |settings| settings.etcd_operations_max.map(|limit| limit.to_string()),
        set: |settings, value| {
            parse_limit(value, ETCD_OPERATIONS_MAX..=16_384)
                .map(|limit| settings.etcd_operations_max = Some(limit))
        },
    },
    Setting {
        name: "etcd-leases-max",
        get: |settings| settings.etcd_leases_max.map(|limit| limit.to_string()),
        set: |settings, value| {
            parse_limit(value, 1..=1_000_000).map(|limit| settings.etcd_leases_max = Some(limit))
        },
    },
    Setting {
        name: "etcd-history-bytes-max",
        get: |settings| settings.etcd_history_bytes_max.map(|limit| limit.to_string()),
        set: |settings, value| {
            parse_limit(value, 0..=1 << 30).map(|limit| settings.etcd_history_bytes_max = Some(limit))
        },
    },
];

/// Values that are stored like settings, but that clients can neither see nor change.
static HIDDEN: [Setting; 6] = [
    Setting {
        name: Setting::DECLARED_PASSWORD,
        get: |settings| settings.declared_password.map(|digest| digest.to_string()),
        set: |settings, value| parse_digest(value).map(|digest| settings.declared_password = Some(digest)),
    },
    Setting {
        name: Setting::DECLARED_USERS,
        get: |settings| settings.declared_users.map(|digest| digest.to_string()),
        set: |settings, value| parse_digest(value).map(|digest| settings.declared_users = Some(digest)),
    },
    Setting {
        name: Setting::DECLARATIONS,
        get: |settings| settings.declarations.text(),
        set: |settings, value| settings.declarations.add_text(value),
    },
    Setting {
        name: Setting::REPLACED,
        get: |settings| settings.replaced.text(),
        set: |settings, value| settings.replaced.add_text(value),
    },
    Setting {
        name: Setting::CONFIRMED_ITEMS,
        get: |settings| settings.confirmed_items.map(|counter| counter.to_string()),
        set: |settings, value| parse_digest(value).map(|counter| settings.confirmed_items = Some(counter)),
    },
    Setting {
        name: Setting::SHORT_MEMBER_IDS,
        get: |settings| settings.keeps_short_member_ids.then(|| "yes".to_owned()),
        set: |settings, value| {
            settings.keeps_short_member_ids = value == "yes";
            Ok(())
        },
    },
];

/// Parses a number, which can have the suffix of a size.
fn parse_limit(value: &str, valid: RangeInclusive<usize>) -> Result<usize, String> {
    let limit = parse_size(value, ShortSuffix::Decimal).and_then(|limit| usize::try_from(limit).ok());
    let limit = limit.filter(|limit| valid.contains(limit));
    let (min, max) = valid.into_inner();
    limit.ok_or_else(|| format!("argument must be between {min} and {max} inclusive"))
}

fn parse_digest(value: &str) -> Result<u64, String> {
    value.parse().map_err(|_| "the digest is not a number".to_owned())
}

/// The setting or the hidden value with this name.
fn find_stored(name: &str) -> Result<&'static Setting, &'static str> {
    Setting::find(name.as_bytes()).or_else(|| HIDDEN.iter().find(|it| it.name == name)).ok_or(UNKNOWN)
}

const UNKNOWN: &str = "unknown setting of the cluster";

/// The error for a value of `notify-keyspace-events` with other letters than these.
fn invalid_classes(value: &str, letters: &str) -> String {
    if value.contains('m') {
        "Class 'm' is not supported: reads are not replicated.".to_owned()
    } else {
        format!("Invalid event class character. Use '{letters}'.")
    }
}

impl Setting {
    /// The name of the classes of keyspace notifications.
    pub const EVENTS: &str = "notify-keyspace-events";

    /// The name of the limit for the entries in a block of a stream. It needs cluster version 7.
    pub const STREAM_NODE_MAX_ENTRIES: &str = "stream-node-max-entries";

    /// The name of the limit for the tokens and replies of `ONCE`. It needs cluster version 7.
    pub const ONCE_BYTES_MAX: &str = "once-bytes-max";

    /// The name of the limit for the steps of a script. It needs cluster version 6.
    pub const SCRIPT_STEPS_MAX: &str = "script-steps-max";

    /// The name of the digest of the password that was declared last. It needs cluster version 7.
    pub const DECLARED_PASSWORD: &str = "declared-password";

    /// The same for the other users.
    pub const DECLARED_USERS: &str = "declared-users";

    /// The name of the list in [`Settings::declarations`]. Each shard has its own.
    pub(crate) const DECLARATIONS: &str = "declarations";

    /// The name of the list for [`Settings::was_replaced`]. Each shard has its own.
    pub(crate) const REPLACED: &str = "replaced";

    /// The name of the counter up to which items are confirmed. Each shard has its own.
    pub(crate) const CONFIRMED_ITEMS: &str = "confirmed-items";

    /// The name of the mark for [`Store::has_short_member_ids`](crate::Store::has_short_member_ids).
    pub(crate) const SHORT_MEMBER_IDS: &str = "short-member-ids";

    /// The setting with this name, in upper or lower case.
    pub fn find(name: &[u8]) -> Option<&'static Setting> {
        SETTINGS.iter().find(|setting| name.eq_ignore_ascii_case(setting.name.as_bytes()))
    }

    /// The cluster version that a log entry with this value needs.
    pub fn version(&self, value: &str) -> ClusterVersion {
        match self.name {
            Setting::DECLARED_PASSWORD | Setting::DECLARED_USERS => Rule::DeclaredUsers.since(),
            Setting::DECLARATIONS | Setting::REPLACED => Rule::DeclarationHistory.since(),
            Setting::CONFIRMED_ITEMS => Rule::ConfirmedItems.since(),
            Setting::SHORT_MEMBER_IDS => Rule::LongEtcdMemberIds.since(),
            name if name.starts_with("etcd-") => Rule::EtcdLimitSettings.since(),
            Setting::ONCE_BYTES_MAX => Rule::TimedTokens.since(),
            Setting::SCRIPT_STEPS_MAX => Rule::ScriptStepsSetting.since(),
            Setting::STREAM_NODE_MAX_ENTRIES => Rule::StreamBlockSetting.since(),
            Setting::EVENTS if !EventClasses::are_of_redis_7(value) => Rule::Redis8EventClasses.since(),
            _ => EvictionPolicy::named(value).map(EvictionPolicy::version).unwrap_or_default(),
        }
    }

    /// Converts a value to its form in log entries, for example `1kb` to `1024`.
    ///
    /// # Errors
    ///
    /// If the value is not valid. The text says which values are valid.
    pub fn normalize(&self, value: &str) -> Result<String, String> {
        let mut settings = Settings::default();
        (self.set)(&mut settings, value)?;
        Ok((self.get)(&settings).expect("it was set just now"))
    }
}

impl MemoryLimit {
    /// What the leader must record about accesses. They are also recorded without a limit, for OBJECT FREQ
    /// and OBJECT IDLETIME.
    pub fn usage(self) -> Option<Usage> {
        match self.policy {
            EvictionPolicy::AllKeysLru | EvictionPolicy::VolatileLru => Some(Usage::Recency),
            EvictionPolicy::AllKeysLfu | EvictionPolicy::VolatileLfu => Some(Usage::Frequency),
            _ => None,
        }
    }

    /// Whether a node with this limit, which needs this many bytes, would evict keys that one with another
    /// limit keeps. Then this returns what the other one does.
    pub fn evicts_more_than(self, other: MemoryLimit, needed: u64) -> Option<String> {
        if self.policy == EvictionPolicy::NoEviction {
            None
        } else if other.policy == EvictionPolicy::NoEviction {
            Some("evicts none".to_owned())
        } else if other.policy.is_volatile() && !self.policy.is_volatile() {
            Some("evicts only those that expire".to_owned())
        } else {
            let is_smaller = self.bytes < other.bytes.min(needed);
            is_smaller.then(|| format!("has room for {} bytes; about {needed} are needed", other.bytes))
        }
    }
}

impl EvictionPolicy {
    /// All policies.
    pub const ALL: [EvictionPolicy; 10] = [
        EvictionPolicy::NoEviction,
        EvictionPolicy::AllKeysLru,
        EvictionPolicy::AllKeysRandom,
        EvictionPolicy::VolatileTtl,
        EvictionPolicy::AllKeysLfu,
        EvictionPolicy::AllKeysLrm,
        EvictionPolicy::VolatileLru,
        EvictionPolicy::VolatileLfu,
        EvictionPolicy::VolatileLrm,
        EvictionPolicy::VolatileRandom,
    ];

    /// The cluster version that a log entry with this policy needs.
    pub fn version(self) -> ClusterVersion {
        use EvictionPolicy::{AllKeysLru, AllKeysRandom, NoEviction, VolatileTtl};
        let is_old = matches!(self, NoEviction | AllKeysLru | AllKeysRandom | VolatileTtl);
        if is_old { ClusterVersion::V4 } else { ClusterVersion::V6 }
    }

    /// Whether only keys with an expiry time are evicted.
    pub fn is_volatile(self) -> bool {
        self.name().starts_with("volatile")
    }

    /// Its name in Redis.
    pub fn name(self) -> &'static str {
        match self {
            EvictionPolicy::NoEviction => "noeviction",
            EvictionPolicy::AllKeysLru => "allkeys-lru",
            EvictionPolicy::AllKeysRandom => "allkeys-random",
            EvictionPolicy::VolatileTtl => "volatile-ttl",
            EvictionPolicy::AllKeysLfu => "allkeys-lfu",
            EvictionPolicy::AllKeysLrm => "allkeys-lrm",
            EvictionPolicy::VolatileLru => "volatile-lru",
            EvictionPolicy::VolatileLfu => "volatile-lfu",
            EvictionPolicy::VolatileLrm => "volatile-lrm",
            EvictionPolicy::VolatileRandom => "volatile-random",
        }
    }

    /// The policy with this name, in upper or lower case.
    pub fn named(name: &str) -> Option<EvictionPolicy> {
        EvictionPolicy::ALL.into_iter().find(|policy| policy.name().eq_ignore_ascii_case(name))
    }
}

impl Settings {
    /// Changes a setting.
    ///
    /// # Errors
    ///
    /// If there is no such setting, or the value is not valid.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let setting = find_stored(name)?;
        (setting.set)(self, value)
    }

    /// Like [`Settings::set`], in a log entry of a cluster with this version.
    ///
    /// # Errors
    ///
    /// Also those of release 0.4.0, for what needs a later version.
    pub fn set_in(&mut self, version: ClusterVersion, name: &str, value: &str) -> Result<(), String> {
        let setting = find_stored(name)?;
        match setting.name {
            _ if setting.version(value) <= version.max(ClusterVersion::V6) => (setting.set)(self, value),
            Setting::EVENTS => Err(invalid_classes(value, "Ag$lshzxeKEtdn")),
            _ => Err(UNKNOWN.to_owned()),
        }
    }

    /// The memory limit. `configured` is the limit in the configuration of the node, which applies until it
    /// is changed for the whole cluster.
    pub fn memory_limit(&self, configured: MemoryLimit) -> MemoryLimit {
        MemoryLimit {
            bytes: self.maxmemory.unwrap_or(configured.bytes),
            policy: self.maxmemory_policy.unwrap_or(configured.policy),
        }
    }

    /// The digests of the latest declarations of passwords and users, the newest first.
    pub fn declarations(&self) -> impl Iterator<Item = u64> {
        self.declarations.iter()
    }

    /// Makes a declaration the newest one. The oldest one may be forgotten.
    pub fn add_declaration(&mut self, digest: u64) {
        self.declarations.add(digest);
    }

    /// Whether a command has replaced the value with this digest; `None` if that may have been forgotten.
    pub fn was_replaced(&self, digest: u64) -> Option<bool> {
        let is_found = self.replaced.iter().any(|it| it == digest);
        (is_found || self.replaced.iter().count() < REPLACED_MAX).then_some(is_found)
    }

    /// Remembers a replaced value. The oldest one may be forgotten.
    pub fn add_replaced(&mut self, digest: u64) {
        self.replaced.add(digest);
    }

    /// The value of a setting, if it was changed.
    pub fn value(&self, name: &str) -> Option<String> {
        (Setting::find(name.as_bytes())?.get)(self)
    }

    /// These settings, with the defaults in place of those that were not changed. Without `configured`, the
    /// limit of a node, only with the defaults that all nodes have.
    #[must_use]
    pub fn with_defaults(&self, configured: Option<MemoryLimit>) -> Settings {
        Settings {
            maxmemory: self.maxmemory.or(configured.map(|limit| limit.bytes)),
            maxmemory_policy: self.maxmemory_policy.or(configured.map(|limit| limit.policy)),
            notify_keyspace_events: Some(self.events()),
            script_steps_max: Some(self.script_steps_max()),
            stream_node_max_entries: Some(self.stream_node_max_entries()),
            ..*self
        }
    }

    /// The names of the settings that were changed.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        SETTINGS.iter().filter(|setting| (setting.get)(self).is_some()).map(|setting| setting.name)
    }

    /// The keyspace notifications that are published.
    pub fn events(&self) -> EventClasses {
        self.notify_keyspace_events.unwrap_or_default()
    }

    /// The limit for the steps of a script, from cluster version 6 on.
    pub(crate) fn script_steps_max(&self) -> usize {
        self.script_steps_max.unwrap_or(SCRIPT_STEPS_MAX)
    }

    /// The limit for the tokens and replies of `ONCE`, in bytes.
    pub fn once_bytes_max(&self) -> usize {
        self.once_bytes_max.unwrap_or(ONCE_BYTES_MAX)
    }

    /// The same if it was changed.
    pub(crate) fn chosen_once_bytes_max(&self) -> Option<usize> {
        self.once_bytes_max
    }

    /// The most entries in a new block of a stream; 0: only its size is limited.
    pub fn stream_node_max_entries(&self) -> u64 {
        self.stream_node_max_entries.unwrap_or(crate::stream::BLOCK_ENTRIES)
    }

    /// The limit for a request of the etcd API, in bytes.
    pub fn etcd_request_bytes_max(&self) -> usize {
        self.etcd_request_bytes_max.unwrap_or(ETCD_REQUEST_BYTES_MAX)
    }

    /// The limit for the operations on a path through nested transactions of the etcd API.
    pub fn etcd_operations_max(&self) -> usize {
        self.etcd_operations_max.unwrap_or(ETCD_OPERATIONS_MAX)
    }

    /// The limit for the number of leases of the etcd API.
    pub fn etcd_leases_max(&self) -> usize {
        self.etcd_leases_max.unwrap_or(ETCD_LEASES_MAX)
    }

    /// The size of the history of the etcd API, in bytes. `None`: it depends on the age of the changes.
    pub fn etcd_history_bytes_max(&self) -> Option<usize> {
        self.etcd_history_bytes_max.filter(|bytes| *bytes > 0)
    }

    /// The settings for a snapshot; empty if none was changed.
    pub(crate) fn encode(&self) -> String {
        let mut lines = String::new();
        for setting in SETTINGS.iter().chain(&HIDDEN) {
            if let Some(value) = (setting.get)(self) {
                // Writing to a string cannot fail.
                let _ = writeln!(lines, "{} {value}", setting.name);
            }
        }
        lines
    }

    /// Decodes the settings of a snapshot.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Settings, DecodeError> {
        let mut settings = Settings::default();
        let text = std::str::from_utf8(bytes).map_err(|_| DecodeError)?;
        for line in text.lines() {
            let (name, value) = line.split_once(' ').ok_or(DecodeError)?;
            settings.set(name, value).map_err(|_| DecodeError)?;
        }
        // Reject a text that `encode` would not produce.
        if !text.is_empty() && settings.encode() == text { Ok(settings) } else { Err(DecodeError) }
    }

    /// A digest of the settings; 0 if none was changed, for compatibility with old snapshots.
    pub(crate) fn digest(&self) -> u64 {
        let encoded = self.encode();
        if encoded.is_empty() { 0 } else { xxh3_64(encoded.as_bytes()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_encoded_as_lines() {
        let mut settings = Settings::default();
        assert_eq!((settings.encode().as_str(), settings.digest()), ("", 0));
        settings.set("maxmemory", "100").expect("a valid value");
        settings.set("maxmemory-policy", "allkeys-lru").expect("a valid value");
        let encoded = settings.encode();
        assert_eq!(encoded, "maxmemory 100\nmaxmemory-policy allkeys-lru\n");
        settings.set("notify-keyspace-events", "").expect("a valid value");
        let encoded = settings.encode();
        assert_eq!(encoded, "maxmemory 100\nmaxmemory-policy allkeys-lru\nnotify-keyspace-events \n");
        assert_eq!(Settings::decode(encoded.as_bytes()), Ok(settings));
        for invalid in ["", "maxmemory", "maxmemory -1\n", "maxmemory 1", "other 1\n", "maxmemory 01\n"] {
            assert_eq!(Settings::decode(invalid.as_bytes()), Err(DecodeError), "{invalid:?}");
        }
    }

    #[test]
    fn a_setting_that_was_not_changed_has_the_value_in_the_configuration() {
        let configured = MemoryLimit { bytes: 7, policy: EvictionPolicy::VolatileTtl };
        let mut settings = Settings::default();
        assert_eq!(settings.memory_limit(configured), configured);
        settings.set("maxmemory", "0").expect("a valid value");
        assert_eq!(settings.memory_limit(configured), MemoryLimit { bytes: 0, ..configured });
    }
}
