//! The nodes, shared by the threads of the clients and of the nemesis.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use super::client::{Client, Reply};
use super::nodes::{Nodes, TIMEOUT};
use super::settings::Settings;

/// The number of this signal.
const SIGTERM: u32 = 15;

/// All nodes. Their folder is kept if the test fails.
pub(crate) struct Cluster {
    pub(crate) folder: PathBuf,
    sockets: Vec<PathBuf>,
    nodes: Mutex<Nodes>,
}

/// The cluster as one node sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct View {
    pub(crate) leader: Option<u64>,
    pub(crate) term: u64,
}

impl Cluster {
    /// Starts all nodes with empty disks and waits for a leader.
    pub(crate) fn start(settings: &Settings) -> Cluster {
        let nodes = Nodes::new("kills", short(settings.nodes))
            .on_disk("kills")
            .with(&["--snapshot-bytes", &settings.snapshot_bytes.to_string()])
            .with(if settings.leases { &["--leases"] } else { &[] })
            .with(if settings.local_reads { &["--local-reads"] } else { &[] })
            .started();
        let sockets = (1..=nodes.size).map(|id| nodes.socket(id)).collect();
        let cluster = Cluster { folder: nodes.folder.clone(), sockets, nodes: Mutex::new(nodes) };
        cluster.wait_for_leader().expect("a new cluster agrees on a leader");
        cluster
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = u64> + use<> {
        1..=self.sockets.len() as u64
    }

    fn nodes(&self) -> MutexGuard<'_, Nodes> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A connection to a node; `None` if it does not listen.
    pub(crate) fn connect(&self, id: u64, timeout: Duration) -> Option<Client> {
        Client::connect_with_timeout(&self.sockets[usize::from(short(id)) - 1], timeout).ok()
    }

    /// The cluster as a node sees it. `None` if it does not reply in time.
    pub(crate) fn view(&self, id: u64) -> Option<View> {
        let reply = self.connect(id, Duration::from_millis(300))?.request(&["INFO"]).ok()?;
        let Reply::Bulk(text) = reply else { return None };
        let text = String::from_utf8(text).ok()?;
        let field = |name: &str| {
            text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')?.trim().parse().ok())
        };
        Some(View { leader: field("leader"), term: field("term")? })
    }

    /// The leader, if any node knows it.
    pub(crate) fn leader(&self) -> Option<u64> {
        let views = self.ids().filter_map(|id| self.view(id));
        views.filter(|view| view.leader.is_some()).max_by_key(|view| view.term)?.leader
    }

    /// Waits until all nodes agree on a leader.
    pub(crate) fn wait_for_leader(&self) -> Result<View, String> {
        let give_up = Instant::now() + TIMEOUT;
        loop {
            let views: Vec<Option<View>> = self.ids().map(|id| self.view(id)).collect();
            match views[0] {
                Some(view) if view.leader.is_some() && views.iter().all(|other| *other == Some(view)) => {
                    return Ok(view);
                }
                _ if Instant::now() > give_up => {
                    return Err(format!("no leader after {TIMEOUT:?}; the nodes report {views:?}"));
                }
                _ => thread::sleep(Duration::from_millis(50)),
            }
        }
    }

    /// Starts a node that has ended. Its log so far is appended to the file `earlier-errN`.
    pub(crate) fn restart(&self, id: u64) {
        let mut nodes = self.nodes();
        let earlier =
            File::options().create(true).append(true).open(self.folder.join(format!("earlier-err{id}")));
        earlier
            .and_then(|mut file| file.write_all(nodes.log(short(id)).as_bytes()))
            .expect("a file of this test");
        nodes.start(short(id), &[]);
    }

    /// Kills a node. An error means that it had exited by itself.
    pub(crate) fn kill(&self, id: u64) -> Result<(), String> {
        let state = self.inspect(id);
        self.nodes().kill(short(id));
        state
    }

    /// Returns an error if a node has exited by itself.
    pub(crate) fn inspect(&self, id: u64) -> Result<(), String> {
        let mut nodes = self.nodes();
        let Some(status) = nodes.exit_status(short(id)) else { return Ok(()) };
        Err(format!("node {id} ended by itself: {status}\n{}", nodes.log(short(id))))
    }

    /// Sends a signal, such as STOP or CONT, unless the node has exited.
    pub(crate) fn signal(&self, id: u64, signal: &str) {
        if self.inspect(id).is_ok() {
            self.nodes().signal(short(id), signal);
        }
    }

    /// Sends SIGTERM and waits. Returns `None` if the node had to be killed.
    pub(crate) fn shut_down(&self, id: u64, timeout: Duration) -> Option<ExitStatus> {
        let wait_until = |is_so: &dyn Fn() -> bool| {
            let give_up = Instant::now() + timeout;
            while !is_so() && Instant::now() < give_up {
                thread::sleep(Duration::from_millis(5));
            }
        };
        wait_until(&|| self.handles_sigterm(id));
        self.signal(id, "TERM");
        wait_until(&|| self.inspect(id).is_err());
        let mut nodes = self.nodes();
        let status = nodes.exit_status(short(id));
        nodes.kill(short(id));
        status
    }

    /// Whether the process handles SIGTERM already. Before that, the signal would kill it.
    fn handles_sigterm(&self, id: u64) -> bool {
        let path = format!("/proc/{}/status", self.nodes().process(short(id)));
        let status = fs::read_to_string(path).unwrap_or_default();
        let handled = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
        let handled = handled.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
        handled.is_none_or(|mask| mask & (1 << (SIGTERM - 1)) != 0)
    }
}

fn short(id: u64) -> u16 {
    u16::try_from(id).expect("a few nodes")
}
