//! The servers to compare with.

use std::path::{Path, PathBuf};
use std::process::Command as Process;

use quorate_store::{ClusterVersion, SupportedVersions, Value};

/// A release of Redis or Valkey.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Server {
    /// That of Debian. Cluster version 5 behaves like it.
    Redis70,
    Redis88,
    Valkey91,
}

/// Calls `compare` for each server that is installed. `REDIS_DIFFERENCE_SERVER`, such as `Redis88`, selects
/// one of them.
pub(super) fn with_each_server(mut compare: impl FnMut(Server)) {
    for server in [Server::Redis88, Server::Valkey91, Server::Redis70] {
        with_server(server, &mut compare);
    }
}

/// Like `with_each_server`, for one of them.
pub(super) fn with_server(server: Server, compare: impl FnOnce(Server)) {
    if std::env::var("REDIS_DIFFERENCE_SERVER").is_ok_and(|name| name != format!("{server:?}")) {
        return;
    }
    if server.is_installed() {
        println!("comparing with {server:?}");
        compare(server);
    } else {
        println!("skipped: {server:?} is not installed");
    }
}

impl Server {
    /// The program. tests/developer/servers.py installs the newer ones.
    pub(super) fn program(self) -> PathBuf {
        let installed = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/servers");
        match self {
            Server::Redis70 => "redis-server".into(),
            Server::Redis88 => installed.join("redis-server-8.8/bin/redis-server"),
            Server::Valkey91 => installed.join("valkey-server-9.1/bin/valkey-server"),
        }
    }

    fn is_installed(self) -> bool {
        let output = Process::new(self.program()).arg("--version").output();
        output
            .is_ok_and(|it| self != Server::Redis70 || String::from_utf8_lossy(&it.stdout).contains("v=7.0."))
    }

    /// The cluster version that is compared with this server.
    pub(super) fn cluster_version(self) -> ClusterVersion {
        if self == Server::Redis70 { ClusterVersion::V5 } else { SupportedVersions::default().latest }
    }

    /// The template of a command without its mark, if this server has the command. The marks are `redis:`
    /// for Redis 8.8, `valkey:` for Valkey 9.1, and `new:` for both.
    pub(super) fn supported(self, template: &str) -> Option<&str> {
        match template.split_once(": ") {
            Some(("redis", rest)) => (self == Server::Redis88).then_some(rest),
            Some(("valkey", rest)) => (self == Server::Valkey91).then_some(rest),
            Some(("new", rest)) => (self != Server::Redis70).then_some(rest),
            _ => Some(template),
        }
    }

    /// Whether two replies count as equal. Errors have the texts of Redis, and Valkey has changed many.
    pub(super) fn agrees(self, theirs: &Value, ours: &Value) -> bool {
        theirs == ours
            || self == Server::Valkey91 && matches!((theirs, ours), (Value::Error(_), Value::Error(_)))
    }
}
