//! The settings and the process of a node in the terms of Redis, for CONFIG GET and INFO.
//!
//! It must contain no passwords and no secrets: only the names of the files that have them.

use std::env;
use std::path::{self, Path, PathBuf};

use log::LevelFilter;
use quorate_commands::ServerFacts;
use quorate_net::{Address, ClientCertificates, Endpoint, LISTEN_BACKLOG};
use quorate_store::SupportedVersions;
use quorate_system::process::multiplexing_api;

use super::listeners::Listeners;
use super::process_info;
use super::redis_files::Replacement;
use super::settings::Settings;

type NamedValues = Vec<(&'static str, String)>;

/// The addresses at which a node listens for clients.
#[derive(Default)]
struct ClientListeners {
    tcp: Vec<Endpoint>,
    tls: Vec<Endpoint>,
    sockets: Vec<PathBuf>,
}

impl ClientListeners {
    fn of(listeners: &Listeners) -> ClientListeners {
        let mut found = ClientListeners::default();

        for address in listeners.clients.iter().filter_map(|listener| listener.address().ok()) {
            match address {
                Address::Tcp(endpoint) => found.tcp.push(endpoint),
                Address::Tls(endpoint) => found.tls.push(endpoint),
                Address::Unix(path) => found.sockets.push(path),
            }
        }
        found
    }

    /// The fields of INFO. Redis has one for each kind of listener, with a fixed number and a single port.
    fn fields(&self) -> NamedValues {
        let with_port = |kind: &str, endpoints: &[Endpoint]| {
            let port = endpoints.first()?.port();
            let hosts = hosts(endpoints.iter().filter(|endpoint| endpoint.port() == port));
            Some(format!("name={kind},bind={},port={port}", hosts.join(",bind=")))
        };

        let fields = [
            ("listener0", with_port("tcp", &self.tcp)),
            ("listener1", self.sockets.first().map(|path| format!("name=unix,bind={}", path.display()))),
            ("listener2", with_port("tls", &self.tls)),
        ];
        fields.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }
}

/// The different hosts of some listeners.
fn hosts<'a>(endpoints: impl Iterator<Item = &'a Endpoint>) -> Vec<&'a str> {
    let mut hosts: Vec<&str> = endpoints.map(Endpoint::host).collect();
    hosts.sort_unstable();
    hosts.dedup();
    hosts
}

/// The facts of a node. `replacement` is set if it runs as `redis-server`.
pub(super) fn facts(
    settings: &Settings,
    listeners: &Listeners,
    replacement: Option<&Replacement>,
    is_protected: bool,
) -> ServerFacts {
    let listeners = ClientListeners::of(listeners);
    let supervisor = if env::var_os("NOTIFY_SOCKET").is_some() { "systemd" } else { "no" };

    let mut values = vec![
        ("supervised", supervisor.to_owned()),
        ("loglevel", log_level().to_owned()),
        // Redis counts its main thread, too.
        ("io-threads", (settings.io_threads + 1).to_string()),
        ("protected-mode", yes_or_no(is_protected)),
        ("cluster-node-timeout", (settings.election_timeout.0 / 1_000).to_string()),
    ];
    values.extend(addresses(settings, &listeners));
    values.extend(tls(settings, &listeners));
    values.extend(replacement.map_or_else(|| without_redis_files(settings), with_redis_files));

    let config_file = replacement.and_then(|it| it.process.config_file.as_deref());
    let mut fields = vec![
        ("monotonic_clock", "POSIX clock_gettime".to_owned()),
        ("multiplexing_api", multiplexing_api().to_owned()),
        ("process_supervised", supervisor.to_owned()),
        ("executable", text_of(env::current_exe().ok().as_deref())),
        ("config_file", text_of(config_file)),
        ("io_threads_active", u8::from(settings.io_threads > 0).to_string()),
    ];
    fields.extend(listeners.fields());
    if let Some(held) = settings.held_version() {
        fields.push(("cluster_version_max", held.to_string()));
        fields.push(("cluster_version_supported", SupportedVersions::default().latest.to_string()));
    }

    ServerFacts { settings: values, fields, thread_cpu: process_info::thread_cpu }
}

fn addresses(settings: &Settings, listeners: &ClientListeners) -> NamedValues {
    let (host, port) = settings.client_announce.rsplit_once(':').unwrap_or(("", "0"));
    let host = host.trim_matches(['[', ']']);

    let mut values = vec![
        ("bind", hosts(listeners.tcp.iter().chain(&listeners.tls)).join(" ")),
        ("unixsocket", text_of(listeners.sockets.first().map(PathBuf::as_path))),
        ("tcp-backlog", LISTEN_BACKLOG.to_string()),
    ];
    values.extend(
        ["cluster-announce-ip", "replica-announce-ip", "slave-announce-ip"].map(|it| (it, host.into())),
    );
    values.extend(
        ["cluster-announce-port", "replica-announce-port", "slave-announce-port"].map(|it| (it, port.into())),
    );
    values
}

fn tls(settings: &Settings, listeners: &ClientListeners) -> NamedValues {
    let between_nodes = settings.peer.iter().any(|address| matches!(address, Address::Tls(_)));
    let client_certificates = match settings.tls_client_certificates {
        ClientCertificates::None => "no",
        ClientCertificates::Optional => "optional",
        ClientCertificates::Required => "yes",
    };

    vec![
        ("tls-port", listeners.tls.first().map_or(0, Endpoint::port).to_string()),
        ("tls-cert-file", settings.tls_cert.display().to_string()),
        ("tls-key-file", settings.tls_key.display().to_string()),
        ("tls-ca-cert-file", settings.tls_ca.display().to_string()),
        ("tls-auth-clients", client_certificates.to_owned()),
        ("tls-auth-clients-user", if settings.tls_certificate_users { "CN" } else { "off" }.to_owned()),
        ("tls-cluster", yes_or_no(between_nodes)),
        ("tls-replication", yes_or_no(between_nodes)),
    ]
}

/// The values of `quorate serve`. The names of the files that it does not write are empty.
fn without_redis_files(settings: &Settings) -> NamedValues {
    let mut values = vec![
        ("dir", text_of(path::absolute(&settings.data).ok().as_deref())),
        ("aclfile", settings.users_file.display().to_string()),
        ("daemonize", yes_or_no(false)),
        ("shutdown-on-sigint", save_option(None)),
        ("shutdown-on-sigterm", save_option(None)),
    ];

    let unused = ["dbfilename", "appendfilename", "appenddirname", "logfile", "pidfile"];
    values.extend(unused.map(|name| (name, String::new())));
    values
}

/// The values of `redis-server`. `dir` and `dbfilename` are in [`StandIn`](quorate_commands::StandIn).
fn with_redis_files(replacement: &Replacement) -> NamedValues {
    let Replacement { volume, process, .. } = replacement;

    vec![
        ("aclfile", text_of(process.acl_file.as_deref())),
        ("daemonize", yes_or_no(process.is_daemon)),
        ("shutdown-on-sigint", save_option(replacement.saves_at_sigint)),
        ("shutdown-on-sigterm", save_option(replacement.saves_at_sigterm)),
        ("appendfilename", volume.name(&volume.append_only_file)),
        ("appenddirname", volume.manifest.parent().map(|it| volume.name(it)).unwrap_or_default()),
        ("logfile", text_of(process.log_file.as_deref())),
        ("pidfile", text_of(process.pid_file.as_deref())),
    ]
}

fn log_level() -> &'static str {
    match log::max_level() {
        LevelFilter::Off => "nothing",
        LevelFilter::Error | LevelFilter::Warn => "warning",
        LevelFilter::Info => "notice",
        LevelFilter::Debug | LevelFilter::Trace => "debug",
    }
}

fn save_option(saves: Option<bool>) -> String {
    saves.map_or("default", |saves| if saves { "save" } else { "nosave" }).to_owned()
}

fn yes_or_no(is_on: bool) -> String {
    if is_on { "yes" } else { "no" }.to_owned()
}

fn text_of(path: Option<&Path>) -> String {
    path.map(|path| path.display().to_string()).unwrap_or_default()
}
