//! The settings of `quorate serve`.
//!
//! `SETTINGS` has one row per setting. The flag, the environment variable, the key in the configuration
//! file, `--help`, `--check-config`, errors, the example of a configuration file, and the table in
//! `docs/configuration.md` are derived from it. To add a setting, add a field to [`Settings`], a row that
//! refers to it, and a test.

mod example;
mod for_redis;
mod own_names;
mod sources;
pub(crate) mod threads;
mod value;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::ArgMatches;
pub use example::example_file;
pub use for_redis::read_for_redis;
use log::warn;
use quorate_base::budget::Budget;
use quorate_base::limits::{
    CLIENT_ADDRESS_BYTES_MAX, CLIENT_CONNECTIONS_SETTING_MAX, IO_THREADS_MAX, KEY_BYTES_MAX, VALUE_BYTES_MAX,
};
use quorate_base::time::Span;
use quorate_console::arguments::{self, value};
use quorate_console::{Failure, path, to_utf8};
use quorate_net::{Address, ClientCertificates, Endpoint, Url};
use quorate_node::ListenerRole;
use quorate_raft::{NodeId, VOTERS_MAX};
use quorate_runtime::Placement;
use quorate_storage::node_files::IDENTITY;
use quorate_store::{ClusterVersion, EvictionPolicy};
use sources::Given;
pub use sources::flags;
use value::{Unit, Value};

/// The values of all settings.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Settings {
    /// The id of this node.
    pub id: u16,
    /// The data directory.
    pub data: String,
    pub(super) client: Vec<Address>,
    /// Whether `client` comes from directives of Redis, where `::` stands only for IPv6.
    pub(super) binds_like_redis: bool,
    /// The role of each address in `client`.
    client_roles: Vec<ListenerRole>,
    pub(super) redis_version: String,
    pub(super) peer: Vec<Address>,
    pub(super) http: Vec<Address>,
    pub(super) http_tls_only: bool,
    pub(super) etcd: Vec<Address>,
    /// All nodes in the order of their ids, this node included.
    pub(super) peers: Vec<(NodeId, Address)>,
    pub(super) peer_secret_file: PathBuf,
    pub(super) cluster: String,
    pub(super) client_announce: String,
    pub(super) bootstrap: bool,
    pub(super) join: bool,
    pub(super) auto_membership: bool,
    pub(super) sharded: bool,
    pub(super) cluster_version_max: u16,
    pub(super) election_timeout: Span,
    pub(super) first_election_delay: Span,
    pub(super) heartbeat: Span,
    pub(super) shutdown_wait: Span,
    pub(super) snapshot_bytes: u64,
    pub(super) value_bytes_max: usize,
    pub(super) memory_budget: u64,
    pub(super) maxmemory: u64,
    pub(super) maxmemory_policy: EvictionPolicy,
    pub(super) subscriber_bytes_max: usize,
    pub(super) clients_max: usize,
    pub(super) tcp_keepalive: u64,
    pub(super) unixsocketperm: u32,
    pub(super) io_threads: usize,
    pub(super) placement: Placement,
    pub(super) leases: bool,
    pub(super) local_reads: bool,
    pub(super) tls_cert: PathBuf,
    pub(super) tls_key: PathBuf,
    pub(super) tls_ca: PathBuf,
    pub(super) tls_client_certificates: ClientCertificates,
    pub(super) tls_certificate_users: bool,
    pub(super) password_file: PathBuf,
    pub(super) watch_password: bool,
    pub(super) users_file: PathBuf,
    pub(super) reset_password: bool,
    pub(super) protected_mode: bool,
}

struct Setting {
    /// The flag without its dashes, and the key in the configuration file.
    name: &'static str,
    /// The type, the range, and the field that stores the value.
    value: Value,
    default: DefaultValue,
    help: &'static str,
}

enum DefaultValue {
    /// This text, which is parsed like the text of a flag.
    Text(&'static str),
    /// The field keeps the value of `Settings::default()`, or [`Settings::derive_defaults`] computes it. The
    /// first text describes this default, and the second text is an example of a value.
    Derived(&'static str, &'static str),
    /// There is no default: the setting must be set. The text is an example of a value.
    Required(&'static str),
}

impl DefaultValue {
    fn description(&self) -> &'static str {
        match self {
            DefaultValue::Text(text) | DefaultValue::Derived(text, _) => text,
            DefaultValue::Required(_) => "none, required",
        }
    }
}

/// All settings, in the order of the help text.
static SETTINGS: &[Setting] = &[
    Setting {
        name: "id",
        value: Value::Number(Unit::One, 0..=65_534, |settings| &mut settings.id),
        default: DefaultValue::Derived("1 without --peers, else required", "1"),
        help: "id of this node",
    },
    Setting {
        name: "data",
        value: Value::Text("DIR", 4095, |settings| &mut settings.data),
        default: DefaultValue::Required("/var/lib/quorate"),
        help: "data directory",
    },
    Setting {
        name: "client",
        value: Value::ClientAddresses,
        default: DefaultValue::Text("tcp:localhost:6379"),
        help: "listen addresses for clients; each can have a role, as in single=tcp:0.0.0.0:6379",
    },
    Setting {
        name: "redis-version",
        value: Value::Text("VERSION", 11, |settings| &mut settings.redis_version),
        default: DefaultValue::Derived("8.8.0 with a role, else 7.4.0", "8.8.0"),
        help: "version of Redis that clients are told",
    },
    Setting {
        name: "client-announce",
        value: Value::Text("HOST:PORT", CLIENT_ADDRESS_BYTES_MAX, |settings| &mut settings.client_announce),
        default: DefaultValue::Derived("host in --peers, port in --client", "10.0.0.1:6379"),
        help: "address at which Sentinel, cluster and etcd clients reach this node",
    },
    Setting {
        name: "peer",
        value: Value::Addresses(Url::Peer, |settings| &mut settings.peer),
        default: DefaultValue::Derived("as in --peers, else tcp:127.0.0.1:16379", "tcp:10.0.0.1:16379"),
        help: "listen addresses for the other nodes",
    },
    Setting {
        name: "http",
        value: Value::Addresses(Url::Http, |settings| &mut settings.http),
        default: DefaultValue::Derived("none", "tcp:127.0.0.1:7379"),
        help: "listen addresses for monitoring: metrics and a dashboard",
    },
    Setting {
        name: "http-tls-only",
        value: Value::Switch(|settings| &mut settings.http_tls_only),
        default: DefaultValue::Text("false"),
        help: "serve only /livez and /readyz at the addresses in --http without TLS",
    },
    Setting {
        name: "etcd",
        value: Value::Addresses(Url::Http, |settings| &mut settings.etcd),
        default: DefaultValue::Derived("none", "tcp:127.0.0.1:2379"),
        help: "listen addresses for clients of the etcd v3 API, such as Patroni",
    },
    Setting {
        name: "peers",
        value: Value::Peers(|settings| &mut settings.peers),
        default: DefaultValue::Derived(
            "this node",
            "1=tcp:10.0.0.1:16379,2=tcp:10.0.0.2:16379,3=tcp:10.0.0.3:16379",
        ),
        help: "ids and addresses of all nodes, including this one",
    },
    Setting {
        name: "peer-secret-file",
        value: Value::File(|settings| &mut settings.peer_secret_file),
        default: DefaultValue::Derived("none; required between machines", "/etc/quorate/secret"),
        help: "file with a secret that only the nodes have; must be equal on all nodes",
    },
    Setting {
        name: "cluster",
        value: Value::Text("NAME", 64, |settings| &mut settings.cluster),
        default: DefaultValue::Text("quorate"),
        help: "name of the cluster; must be equal on all nodes",
    },
    Setting {
        name: "auto-membership",
        value: Value::Switch(|settings| &mut settings.auto_membership),
        default: DefaultValue::Text("false"),
        help: "create or join the cluster of --peers, and replace lost disks, without commands",
    },
    Setting {
        name: "bootstrap",
        value: Value::Switch(|settings| &mut settings.bootstrap),
        default: DefaultValue::Text("false"),
        help: "create a new cluster if the data directory is empty",
    },
    Setting {
        name: "join",
        value: Value::Switch(|settings| &mut settings.join),
        default: DefaultValue::Text("false"),
        help: "join an existing cluster if the data directory is empty",
    },
    Setting {
        name: "sharded",
        value: Value::Switch(|settings| &mut settings.sharded),
        default: DefaultValue::Text("false"),
        help: "serve no keys while the cluster is empty and was not added as a shard",
    },
    Setting {
        name: "cluster-version-max",
        value: Value::Number(Unit::One, 0..=65_535, |settings| &mut settings.cluster_version_max),
        default: DefaultValue::Text("0"),
        help: "highest cluster version to activate, so that an upgrade can be undone; 0 for no limit",
    },
    Setting {
        name: "election-timeout",
        value: Value::Number(Unit::Milliseconds, 50..=60_000, |settings| &mut settings.election_timeout),
        default: DefaultValue::Text("1000"),
        help: "time without a heartbeat before an election; must be equal on all nodes",
    },
    Setting {
        name: "first-election-delay",
        value: Value::Number(Unit::Milliseconds, 1..=60_000, |settings| &mut settings.first_election_delay),
        default: DefaultValue::Derived("a fifth of --election-timeout", "200"),
        help: "time before the first election of a new cluster",
    },
    Setting {
        name: "heartbeat",
        value: Value::Number(Unit::Milliseconds, 1..=20_000, |settings| &mut settings.heartbeat),
        default: DefaultValue::Derived("a tenth of --election-timeout", "100"),
        help: "heartbeat interval when idle; at most a third of --election-timeout",
    },
    Setting {
        name: "shutdown-wait",
        value: Value::Number(Unit::Milliseconds, 0..=3_600_000, |settings| &mut settings.shutdown_wait),
        default: DefaultValue::Text("0"),
        help: "longest delay of a shutdown by SIGTERM while it would cost the majority",
    },
    Setting {
        name: "snapshot-bytes",
        value: Value::Number(Unit::Bytes, 64 << 10..=1 << 40, |settings| &mut settings.snapshot_bytes),
        default: DefaultValue::Text("64m"),
        help: "log growth that triggers a snapshot",
    },
    Setting {
        name: "value-bytes-max",
        value: Value::Number(Unit::Bytes, KEY_BYTES_MAX as u64..=VALUE_BYTES_MAX as u64, |settings| {
            &mut settings.value_bytes_max
        }),
        default: DefaultValue::Text("16m"),
        help: "longest value that clients may send; should be equal on all nodes",
    },
    Setting {
        name: "memory-budget",
        value: Value::Number(Unit::Bytes, 0..=1 << 50, |settings| &mut settings.memory_budget),
        default: DefaultValue::Text("0"),
        help: "limit for the memory of the whole process; 0: that of its machine or control group",
    },
    Setting {
        name: "maxmemory",
        value: Value::Number(Unit::Bytes, 0..=1 << 50, |settings| &mut settings.maxmemory),
        default: DefaultValue::Text("0"),
        help: "limit for the memory of all keys; 0: what the smallest voter can hold",
    },
    Setting {
        name: "maxmemory-policy",
        value: Value::EvictionPolicy(|settings| &mut settings.maxmemory_policy),
        default: DefaultValue::Derived("noeviction", "allkeys-lru"),
        help: "which keys are evicted when --maxmemory is reached",
    },
    Setting {
        name: "clients-max",
        value: Value::Number(Unit::One, 1..=CLIENT_CONNECTIONS_SETTING_MAX as u64, |settings| {
            &mut settings.clients_max
        }),
        default: DefaultValue::Text("10000"),
        help: "maximum number of client connections; reduced if ulimit -Hn is too low",
    },
    Setting {
        name: "subscriber-bytes-max",
        value: Value::Number(Unit::Bytes, 64 << 10..=1 << 30, |settings| &mut settings.subscriber_bytes_max),
        default: DefaultValue::Text("32m"),
        help: "disconnect subscribers with more than this size of unread messages",
    },
    Setting {
        name: "tcp-keepalive",
        value: Value::Number(Unit::One, 0..=i32::MAX as u64, |settings| &mut settings.tcp_keepalive),
        default: DefaultValue::Text("300"),
        help: "idle seconds before a client is probed; it is given up after twice as many; 0: never",
    },
    Setting {
        name: "unixsocketperm",
        value: Value::Number(Unit::Octal, 0..=0o777, |settings| &mut settings.unixsocketperm),
        default: DefaultValue::Derived("0", "770"),
        help: "permissions of the Unix sockets in --client and --etcd; 0: the umask decides",
    },
    Setting {
        name: "io-threads",
        value: Value::Number(Unit::One, 0..=IO_THREADS_MAX as u64, |settings| &mut settings.io_threads),
        default: DefaultValue::Derived("half of the cores, at most 6; 0 with fewer than 4", "4"),
        help: "threads that read, write and encrypt for clients",
    },
    Setting {
        name: "placement",
        value: Value::Placement(|settings| &mut settings.placement),
        default: DefaultValue::Text("split"),
        help: "write the log in its own thread (split) or in the node's thread (fused)",
    },
    Setting {
        name: "leases",
        value: Value::Switch(|settings| &mut settings.leases),
        default: DefaultValue::Text("false"),
        help: "serve reads from the leader's lease; clocks must run at the same rate",
    },
    Setting {
        name: "local-reads",
        value: Value::Switch(|settings| &mut settings.local_reads),
        default: DefaultValue::Text("false"),
        help: "hold a read lease also as a follower; implies leases, which the leader needs, too",
    },
    Setting {
        name: "tls-cert",
        value: Value::File(|settings| &mut settings.tls_cert),
        default: DefaultValue::Derived("none", "/etc/quorate/node.crt"),
        help: "certificate of this node, for tls: addresses",
    },
    Setting {
        name: "tls-key",
        value: Value::File(|settings| &mut settings.tls_key),
        default: DefaultValue::Derived("none", "/etc/quorate/node.key"),
        help: "private key of --tls-cert",
    },
    Setting {
        name: "tls-ca",
        value: Value::File(|settings| &mut settings.tls_ca),
        default: DefaultValue::Derived("none", "/etc/quorate/ca.crt"),
        help: "certificates of the CAs that sign node and client certificates",
    },
    Setting {
        name: "tls-client-certificates",
        value: Value::ClientCertificates(|settings| &mut settings.tls_client_certificates),
        default: DefaultValue::Text("required"),
        help: "whether clients at tls: addresses need a certificate; nodes always do",
    },
    Setting {
        name: "tls-certificate-users",
        value: Value::Switch(|settings| &mut settings.tls_certificate_users),
        default: DefaultValue::Text("false"),
        help: "log a client in as the user with the common name (CN) in its certificate",
    },
    Setting {
        name: "password-file",
        value: Value::File(|settings| &mut settings.password_file),
        default: DefaultValue::Derived("none", "/etc/quorate/password"),
        help: "file with the first password of user 'default'; ignored if users exist",
    },
    Setting {
        name: "watch-password",
        value: Value::Switch(|settings| &mut settings.watch_password),
        default: DefaultValue::Text("false"),
        help: "a change of --password-file changes the password, although users exist",
    },
    Setting {
        name: "users-file",
        value: Value::File(|settings| &mut settings.users_file),
        default: DefaultValue::Derived("none", "/etc/quorate/users.acl"),
        help: "ACL file; each change of it replaces all users except 'default'",
    },
    Setting {
        name: "reset-password",
        value: Value::Switch(|settings| &mut settings.reset_password),
        default: DefaultValue::Text("false"),
        help: "for a lost password: set the one in --password-file although users exist",
    },
    Setting {
        name: "protected-mode",
        value: Value::Switch(|settings| &mut settings.protected_mode),
        default: DefaultValue::Text("true"),
        help: "while no password is set, accept only clients on this machine",
    },
];

/// The parsed command line of `quorate serve`.
#[derive(Debug)]
pub enum Action {
    /// Run a node.
    Serve(Box<Settings>),
    /// Check the files that the settings name, and print the settings.
    Check(Box<Settings>, String),
}

/// Reads the settings from the values of [`flags`], the environment and the configuration file.
pub fn read(
    matches: &ArgMatches,
    environment: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Action, Failure> {
    let flags = sources::read_flags(matches)?;
    let (variables, config) = sources::read_variables(environment)?;
    let mut given = match value(matches, "config").or(config) {
        Some(path) => sources::read_file(&path)?,
        None => Given::default(),
    };
    // A variable replaces the value from the file, and a flag replaces both.
    given.0.extend(variables.0);
    given.0.extend(flags.0);
    let is_check = matches.get_flag("check-config");
    let mut settings = if is_check { Settings::parse(&given)? } else { own_names::await_lookup(&given)? };
    Ok(match is_check {
        true => {
            let text = settings.print(&given);
            Action::Check(Box::new(settings), text)
        }
        false => Action::Serve(Box::new(settings)),
    })
}

/// Like [`read`], for the words of a command line.
pub fn parse(
    words: &[String],
    environment: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Action, Failure> {
    let command = arguments::command("serve", "").args(flags());
    read(&arguments::parse(command, words).map_err(usage)?, environment)
}

impl Settings {
    /// The highest cluster version to activate, if the settings name one.
    pub fn held_version(&self) -> Option<ClusterVersion> {
        (self.cluster_version_max > 0).then_some(ClusterVersion(self.cluster_version_max))
    }

    fn parse(given: &Given) -> Result<Settings, Failure> {
        let mut settings = Settings::default();
        for Setting { name, value, default, .. } in SETTINGS {
            let text = match (given.0.get(name), default) {
                (Some((text, _)), _) => text,
                (None, DefaultValue::Text(text)) => *text,
                (None, DefaultValue::Derived(..) | DefaultValue::Required(_)) => continue,
            };
            let parsed = value.parse(text, &mut settings);
            parsed.map_err(|invalid| given.error(name, &invalid, &value.range()))?;
        }
        settings.derive_defaults(given)?;
        settings.resolve_own_addresses()?;
        settings.check(given)?;
        Ok(settings)
    }

    /// Sets the defaults that depend on other settings.
    fn derive_defaults(&mut self, given: &Given) -> Result<(), Failure> {
        if self.data.is_empty() {
            return Err(usage("data is not set; use --data DIR"));
        }
        self.data = to_utf8(path(&self.data).into())?;
        if !given.has("id") {
            if given.has("peers") {
                return Err(usage("id is not set, but required with peers; use --id N"));
            }
            self.id = 1;
        }
        let own_entry = self.peers.iter().find(|(id, _)| id.0 == self.id);
        let own_address = own_entry.map(|(_, address)| address.clone());
        if own_address.is_none() && given.has("peers") {
            return Err(given.error_of("peers", &format!("a list with node {}", self.id)));
        }
        if !given.has("peer") {
            let default_address = || "tcp:127.0.0.1:16379".parse::<Address>().expect("an address");
            self.peer = vec![own_address.unwrap_or_else(default_address)];
        }
        if !given.has("peers") {
            self.peers = vec![(NodeId(self.id), self.peer[0].clone())];
        }
        self.leases |= self.local_reads;
        if !given.has("io-threads") {
            self.io_threads = threads::default_threads();
        }
        if !given.has("first-election-delay") {
            // A new cluster has no leader whose heartbeats could be late, so the election can start earlier.
            self.first_election_delay = Span::milliseconds(self.election_timeout.0 / 5_000);
        }
        if !given.has("heartbeat") {
            self.heartbeat = Span::milliseconds(self.election_timeout.0 / 10_000);
        }
        Ok(())
    }

    /// Looks up the host names in the addresses of this node. Those of other nodes are looked up when this
    /// node connects to them. A failure is an I/O error and not a usage error, so that a service manager
    /// starts the node again: the next lookup may succeed.
    fn resolve_own_addresses(&mut self) -> Result<(), Failure> {
        let in_peers = self.peers.iter_mut().filter(|(id, _)| id.0 == self.id).map(|(_, address)| address);
        let listening = [&mut self.client, &mut self.peer, &mut self.http, &mut self.etcd];
        for address in in_peers.chain(listening.into_iter().flatten()) {
            address.resolve().map_err(|error| {
                Failure::io(format!("cannot look up {address}, an address of this node: {error}"))
            })?;
        }
        if self.peer_secret_file.as_os_str().is_empty() {
            self.peer.iter_mut().for_each(keep_local);
        }
        Ok(())
    }

    /// The lines of INFO with which `quorate status` compares the settings of the nodes.
    pub(crate) fn compared_fields(&self) -> String {
        let ids: Vec<String> = self.peers.iter().map(|(id, _)| id.0.to_string()).collect();
        let fields = [
            ("cluster", self.cluster.escape_debug().to_string()),
            ("auto_membership", self.auto_membership.to_string()),
            ("election_timeout", (self.election_timeout.0 / 1_000).to_string()),
            ("heartbeat", (self.heartbeat.0 / 1_000).to_string()),
            ("leases", self.leases.to_string()),
            ("value_bytes_max", self.value_bytes_max.to_string()),
        ];
        // Without `auto-membership`, `peers` only has addresses, and may be outdated.
        let peers = self.auto_membership.then(|| ("peers", ids.join(",")));
        let line = |(name, value)| format!("{name}_of_node:{value}\r\n");
        fields.into_iter().chain(peers).map(line).collect()
    }

    /// The addresses for clients, with their roles.
    pub(crate) fn client_listeners(&self) -> impl Iterator<Item = (&Address, ListenerRole)> {
        self.client.iter().zip(self.client_roles.iter().copied())
    }

    /// The addresses at which this node listens, with the names of their settings.
    pub(crate) fn listen_addresses(&self) -> impl Iterator<Item = (&'static str, &Address)> {
        let lists =
            [("client", &self.client), ("peer", &self.peer), ("http", &self.http), ("etcd", &self.etcd)];
        lists.into_iter().flat_map(|(name, list)| list.iter().map(move |address| (name, address)))
    }

    /// Checks the rules that involve several settings.
    fn check(&self, given: &Given) -> Result<(), Failure> {
        if self.heartbeat.times(3) > self.election_timeout {
            let range =
                format!("at most {} ms, a third of election-timeout", self.election_timeout.0 / 3_000);
            return Err(given.error_of("heartbeat", &range));
        }
        if (1..Budget::TOTAL_MIN).contains(&self.memory_budget) {
            return Err(
                given.error_of("memory-budget", &format!("0, or at least {}m", Budget::TOTAL_MIN >> 20))
            );
        }
        if let Some(message) = self.missing_secret()
            && !self.has_node()
        {
            return Err(usage(message));
        }
        let announced = Address::parse_only(&format!("tcp:{}", self.client_announce), Url::Redis);
        let is_valid = matches!(announced, Ok(Address::Tcp(endpoint)) if endpoint.port() > 0);
        if !self.client_announce.is_empty() && !is_valid {
            return Err(given.error("client-announce", &format!("{:?}", self.client_announce), "HOST:PORT"));
        }
        let is_number = |part: &str| part.bytes().all(|it| it.is_ascii_digit()) && part.parse::<u8>().is_ok();
        if given.has("redis-version") && self.redis_version.split('.').map(is_number).ne([true; 3]) {
            return Err(given.error_of("redis-version", "three numbers, as in 8.8.0"));
        }
        let modes =
            [("join", self.join), ("bootstrap", self.bootstrap), ("auto-membership", self.auto_membership)];
        let mut modes = modes.into_iter().filter_map(|(name, is_set)| is_set.then_some(name));
        if let (Some(one), Some(other)) = (modes.next(), modes.next()) {
            let sources = format!("{} and {}", given.source(one), given.source(other));
            return Err(usage(format!("{one} and {other} exclude each other; set by {sources}")));
        }
        if self.auto_membership && !given.has("peers") {
            return Err(usage(
                "auto-membership needs peers, with all nodes of the cluster, including this one",
            ));
        }
        if self.auto_membership && self.peers.len() > VOTERS_MAX {
            return Err(given.error_of("peers", &format!("at most {VOTERS_MAX} nodes with auto-membership")));
        }
        if self.reset_password && self.password_file.as_os_str().is_empty() {
            return Err(usage(
                "reset-password needs a new password: write it into a file, and add --password-file FILE",
            ));
        }
        let mut addresses = BTreeSet::new();
        for (name, address) in self.listen_addresses() {
            let address = address.to_string();
            // The operating system chooses a different port for each port 0.
            if !address.ends_with(":0") && !addresses.insert(address.clone()) {
                return Err(given.error(
                    name,
                    &format!("{address:?}"),
                    "different from all other listen addresses",
                ));
            }
        }
        if self.tls_certificate_users && self.tls_client_certificates == ClientCertificates::None {
            let range = "optional or required, because of tls-certificate-users";
            return Err(given.error_of("tls-client-certificates", range));
        }
        self.check_tls()
    }

    /// Why the nodes need a secret; `None` if they have one or need none.
    fn missing_secret(&self) -> Option<String> {
        // The host names of other nodes are not looked up yet. They count as remote, with two exceptions:
        // `localhost`, and the host name of this node if that is a loopback address.
        let is_loopback =
            |endpoint: &Endpoint| endpoint.socket().is_ok_and(|socket| socket.ip().is_loopback());
        let own_name = self.peers.iter().find_map(|(id, address)| match address {
            Address::Tcp(own) if id.0 == self.id && is_loopback(own) => Some(own.host()),
            _ => None,
        });
        let is_local = |endpoint: &Endpoint| {
            endpoint.host() == "localhost" || is_loopback(endpoint) || Some(endpoint.host()) == own_name
        };
        let is_remote = |address: &Address| matches!(address, Address::Tcp(endpoint) if !is_local(endpoint));
        let mut nodes = self.peer.iter().chain(self.peers.iter().map(|(_, address)| address));
        if let Some(remote) = nodes.find(|address| is_remote(address))
            && self.peer_secret_file.as_os_str().is_empty()
        {
            return Some(format!(
                "{remote} can be reached from other machines, so the nodes need a secret: run 'head -c 32 \
                 /dev/urandom | base64 > FILE', copy FILE to all nodes, and set --peer-secret-file FILE"
            ));
        }
        None
    }

    /// Builds before 0.2.0 have no setting for the secret. So a node of such a cluster starts without one.
    pub(crate) fn warn_of_missing_secret(&self) {
        if let Some(message) = self.missing_secret() {
            warn!(
                "THE CLUSTER IS NOT PROTECTED: any program that can connect to the port for nodes can read \
                 and delete all data. {message}. This node only starts because its data directory exists \
                 already"
            );
        }
    }

    /// Whether this start creates a node of a new cluster.
    pub(crate) fn is_new_cluster(&self) -> bool {
        self.bootstrap && !self.has_node()
    }

    /// Whether the data directory contains a node.
    fn has_node(&self) -> bool {
        Path::new(&self.data).join(IDENTITY).exists()
    }

    /// Checks that the files for TLS are set if an address needs them, and only then.
    fn check_tls(&self) -> Result<(), Failure> {
        let is_tls = |address: &&Address| matches!(address, Address::Tls(..));
        let client_address = self.client.iter().chain(&self.http).chain(&self.etcd).find(is_tls);
        let mut peer_addresses = self.peer.iter().chain(self.peers.iter().map(|(_, address)| address));
        let peer_address = peer_addresses.find(is_tls);
        let Some(address) = peer_address.or(client_address) else {
            let files = [&self.tls_cert, &self.tls_key, &self.tls_ca];
            return if files.iter().all(|file| file.as_os_str().is_empty()) {
                Ok(())
            } else {
                Err(usage(
                    "there are files for TLS, but no address begins with tls:, so nothing is encrypted",
                ))
            };
        };
        for (name, file) in [("tls-cert", &self.tls_cert), ("tls-key", &self.tls_key)] {
            if file.as_os_str().is_empty() {
                return Err(usage(format!("{name} is not set, but required for {address}")));
            }
        }
        // Nodes always check the certificates of each other. Those of clients are checked by default.
        let checks_clients = self.tls_client_certificates != ClientCertificates::None;
        let Some(address) = peer_address.or(client_address.filter(|_| checks_clients)) else {
            return Ok(());
        };
        if self.tls_ca.as_os_str().is_empty() {
            let remedy = match peer_address {
                Some(_) => "",
                None => "; to accept clients without a certificate, use --tls-client-certificates none",
            };
            return Err(usage(format!("tls-ca is not set, but required for {address}{remedy}")));
        }
        Ok(())
    }

    /// The output of `--check-config`: a configuration file, with the source of each value as a comment.
    fn print(&mut self, given: &Given) -> String {
        let line = |setting: &Setting| {
            let value = setting.value.to_toml(self);
            if EMPTY.contains(&value.as_str()) {
                return format!("# {} is not set\n", setting.name);
            }
            let line = format!("{} = {value}", setting.name);
            format!("{line:30}  # {}\n", given.source(setting.name))
        };
        SETTINGS.iter().map(line).collect()
    }
}

/// A name whose first IP address is a loopback address needs no secret. So without a secret, the node must
/// not listen at those of its addresses that other machines can reach.
fn keep_local(address: &mut Address) {
    let mut sockets = address.sockets();
    if matches!(address, Address::Tcp(_)) && sockets.first().is_some_and(|first| first.ip().is_loopback()) {
        sockets.retain(|socket| socket.ip().is_loopback());
        *address = address.clone().at_all(&sockets);
    }
}

/// The TOML values of settings that are not set: an empty text and an empty list.
const EMPTY: [&str; 2] = ["\"\"", "[]"];

fn usage(message: impl Into<String>) -> Failure {
    Failure::usage_of("serve", message)
}
