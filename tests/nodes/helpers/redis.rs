//! A Redis server, for comparisons.

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::client::Client;
use crate::nodes::{Nodes, wait_until};

/// The servers from which the tests import.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Release {
    /// The program `redis-server`, or the one that `REDIS_SERVER` names.
    Redis7,
    Redis8,
    Valkey9,
}

impl Release {
    /// The program. `tests/developer/servers.py` installs the newer ones.
    pub(crate) fn program(self) -> OsString {
        let installed = |path| Path::new(env!("CARGO_MANIFEST_DIR")).join("target/servers").join(path).into();
        match self {
            Release::Redis7 => env::var_os("REDIS_SERVER").unwrap_or_else(|| "redis-server".into()),
            Release::Redis8 => installed("redis-server-8.8/bin/redis-server"),
            Release::Valkey9 => installed("valkey-server-9.1/bin/valkey-server"),
        }
    }
}

/// It listens at the socket `redis` in the folder of some nodes, and ends with this value.
pub(crate) struct Redis {
    release: Release,
    child: Child,
    folder: PathBuf,
    options: Vec<String>,
}

impl Redis {
    /// `None` if Redis is not installed.
    pub(crate) fn start(nodes: &Nodes, options: &[&str]) -> Option<Redis> {
        Redis::start_in(&nodes.folder, options)
    }

    /// Starts a server with its socket in another folder.
    pub(crate) fn start_in(folder: &Path, options: &[&str]) -> Option<Redis> {
        Redis::start_release(Release::Redis7, folder, options)
    }

    /// Starts a server of this release.
    pub(crate) fn start_release(release: Release, folder: &Path, options: &[&str]) -> Option<Redis> {
        let folder = folder.to_owned();
        let options: Vec<String> = options.iter().map(|word| (*word).to_owned()).collect();
        let Some(child) = spawn(release, &folder, &options) else {
            eprintln!("skipped: there is no {}", release.program().display());
            return None;
        };
        Some(Redis { release, child, folder, options })
    }

    /// Starts a Sentinel with the file `sentinel.conf` in this folder, which contains the socket `redis`.
    pub(crate) fn start_sentinel(folder: &Path) -> Redis {
        let mut command = Command::new(Release::Redis7.program());
        command.args(["sentinel.conf", "--sentinel"]).current_dir(folder);
        command.stdin(Stdio::null()).stdout(Stdio::null());
        let child = command.spawn().expect("it is installed");
        Redis { release: Release::Redis7, child, folder: folder.to_owned(), options: Vec::new() }
    }

    /// Kills the server and starts it again.
    pub(crate) fn restart(&mut self) {
        self.kill();
        self.child = spawn(self.release, &self.folder, &self.options).expect("it started before");
    }

    pub(crate) fn process(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn client(&self) -> Client {
        let mut client = None;
        wait_until("redis-server listens", || {
            client = Client::connect(&self.folder.join("redis")).ok();
            client.is_some()
        });
        client.expect("it is connected")
    }

    /// A client of the server, when it has loaded its files.
    pub(crate) fn loaded_client(&self) -> Client {
        let mut client = self.client();
        wait_until("redis-server has loaded its files", || !client.run(&["DBSIZE"]).is_error("LOADING"));
        client
    }

    fn kill(&mut self) {
        self.child.kill().expect("a child process of this test");
        self.child.wait().expect("a child");
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        self.kill();
    }
}

fn spawn(release: Release, folder: &Path, options: &[String]) -> Option<Child> {
    let mut command = Command::new(release.program());
    command.args(["--port", "0", "--unixsocket", "redis", "--save", ""]).args(options).current_dir(folder);
    command.stdin(Stdio::null()).stdout(Stdio::null()).spawn().ok()
}
