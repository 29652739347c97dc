//! A cluster inside another program, for the tests of applications.
//!
//! Each node runs the code of `quorate serve` on threads of its own; `host` has the differences.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, thread};

use quorate_base::limits::REPLICAS_MAX;
use quorate_console::{EXIT_DAMAGED, EXIT_USAGE, Failure};
use quorate_net::ReservedPort;
use tempfile::TempDir;

use super::host::EmbeddedNode;
use super::report::Report;
use super::serve::serve_embedded;
use super::settings::{self, Action};

/// How long to wait for a leader. Elections take seconds at most, unless the machine is overloaded.
const LEADER_TIMEOUT: Duration = Duration::from_secs(60);

/// How often the state of the nodes is checked while waiting.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The options of a [`Cluster`]. Without any, it has one node, temporary data, and no etcd port.
#[derive(Clone, Debug)]
#[must_use]
pub struct ClusterBuilder {
    nodes: u16,
    data: Option<PathBuf>,
    has_etcd: bool,
    flags: Vec<String>,
}

impl ClusterBuilder {
    /// Sets the number of nodes. Their ids are 1 to `count`.
    pub fn nodes(self, count: u16) -> Self {
        ClusterBuilder { nodes: count, ..self }
    }

    /// Stores the data in `directory/node-ID`, and keeps it when the cluster is dropped. A later cluster with
    /// the same number of nodes continues with this data, on other ports.
    pub fn data(self, directory: impl Into<PathBuf>) -> Self {
        ClusterBuilder { data: Some(directory.into()), ..self }
    }

    /// Opens a port for clients of the etcd v3 API on each node.
    pub fn etcd(self) -> Self {
        ClusterBuilder { has_etcd: true, ..self }
    }

    /// Sets a setting of `quorate serve` on all nodes, such as `("election-timeout", "200")`.
    /// `docs/configuration.md` lists them. The variables `QUORATE_*` have no effect on these nodes.
    pub fn setting(mut self, name: &str, value: &str) -> Self {
        self.flags.push(format!("--{name}={value}"));
        self
    }

    /// Starts the nodes, and waits until all of them serve clients.
    ///
    /// # Errors
    ///
    /// If an option is invalid, the data is damaged or in use, or no leader is elected within a minute.
    pub fn start(self) -> io::Result<Cluster> {
        if !(1..=REPLICAS_MAX).contains(&usize::from(self.nodes)) {
            return Err(invalid(format!("nodes is {}, must be 1 to {REPLICAS_MAX}", self.nodes)));
        }
        let (data, temporary) = match self.data {
            Some(data) => (std::path::absolute(data)?, None),
            None => {
                let temporary = TempDir::with_prefix("quorate-")?;
                (temporary.path().to_owned(), Some(temporary))
            }
        };
        let nodes =
            (1..=self.nodes).map(|id| ClusterNode::new(id, self.has_etcd)).collect::<Result<_, _>>()?;
        let mut cluster = Cluster { nodes, data, flags: self.flags, _temporary: temporary };
        (1..=self.nodes).try_for_each(|id| cluster.launch(id, true))?;
        cluster.leader()?;
        Ok(cluster)
    }
}

/// Nodes that run inside this process, and listen on free ports of 127.0.0.1.
///
/// Dropping the cluster ends its threads, closes its sockets and removes its temporary data. The nodes
/// install no signal handlers and no logger; they log through the crate `log`. If a node fails, for example
/// because of a disk error, the process continues, and [`Cluster::leader`] and [`Cluster::stop`] return the
/// error.
///
/// A method that takes the id of a node returns [`ErrorKind::InvalidInput`] if there is no such node.
pub struct Cluster {
    nodes: Vec<ClusterNode>,
    /// The directory that contains the data directories of the nodes.
    data: PathBuf,
    /// The flags of all nodes.
    flags: Vec<String>,
    /// Removes `data` on drop, if it is temporary.
    _temporary: Option<TempDir>,
}

impl Cluster {
    /// Starts this number of nodes with temporary data, and waits until all of them serve clients.
    ///
    /// # Errors
    ///
    /// See [`ClusterBuilder::start`].
    pub fn start(nodes: u16) -> io::Result<Cluster> {
        Cluster::builder().nodes(nodes).start()
    }

    /// Options for a cluster: its data directory, an etcd port, and settings.
    pub fn builder() -> ClusterBuilder {
        ClusterBuilder { nodes: 1, data: None, has_etcd: false, flags: Vec::new() }
    }

    /// The address of a node for Redis clients. It stays the same when the node restarts.
    pub fn redis_address(&self, id: u16) -> io::Result<SocketAddr> {
        Ok(self.nodes[self.index(id)?].redis.address)
    }

    /// The address of a node for etcd clients. Requires [`ClusterBuilder::etcd`].
    pub fn etcd_address(&self, id: u16) -> io::Result<SocketAddr> {
        let port = self.nodes[self.index(id)?].etcd.as_ref();
        Ok(port.ok_or_else(|| invalid("the cluster has no etcd ports; use ClusterBuilder::etcd"))?.address)
    }

    /// The directory that contains the data directories of the nodes.
    pub fn data(&self) -> &Path {
        &self.data
    }

    /// Waits until all running nodes follow the same running leader, and returns its id.
    ///
    /// # Errors
    ///
    /// If a node has failed, no majority is running, or no leader is elected within a minute.
    pub fn leader(&self) -> io::Result<u16> {
        if !self.has_majority() {
            return Err(io::Error::other("there is no leader, because no majority of the nodes is running"));
        }
        let deadline = Instant::now() + LEADER_TIMEOUT;
        while Instant::now() < deadline {
            self.running().try_for_each(|(_, run)| run.check())?;
            let is_followed =
                |id| self.running().all(|(_, run)| run.leader().is_some_and(|known| known.0 == id));
            if let Some((id, _)) = self.running().find(|(id, _)| is_followed(*id)) {
                return Ok(id);
            }
            thread::sleep(POLL_INTERVAL);
        }
        Err(io::Error::new(ErrorKind::TimedOut, "no leader was elected within a minute"))
    }

    /// Stops a node as SIGTERM does: it transfers its leadership and completes the requests in progress. Does
    /// nothing if the node is not running.
    ///
    /// # Errors
    ///
    /// If the node has failed. It is stopped nevertheless.
    pub fn stop(&mut self, id: u16) -> io::Result<()> {
        self.end(id, Report::Terminate)
    }

    /// Like [`Cluster::stop`], but as in a crash: the node closes its connections without any message. If it
    /// was the leader, the others elect a new one after their election timeout.
    pub fn kill(&mut self, id: u16) -> io::Result<()> {
        self.end(id, Report::Halt)
    }

    /// Starts a node again with its data and its addresses, after stopping it if it is running. If a majority
    /// is running then, waits until the node serves clients.
    ///
    /// # Errors
    ///
    /// Those of [`Cluster::stop`] and [`ClusterBuilder::start`].
    pub fn restart(&mut self, id: u16) -> io::Result<()> {
        self.stop(id)?;
        self.launch(id, false)?;
        if self.has_majority() { self.leader().map(drop) } else { Ok(()) }
    }

    /// Starts a node, and waits until it listens. With `may_bootstrap`, it formats an empty directory.
    fn launch(&mut self, id: u16, may_bootstrap: bool) -> io::Result<()> {
        let index = self.index(id)?;
        let arguments = self.arguments(&self.nodes[index], may_bootstrap)?;
        let Action::Serve(settings) = settings::parse(&arguments, []).map_err(io_error)? else {
            return Err(invalid("check-config is not a setting"));
        };
        let run = Arc::new(EmbeddedNode::default());
        let shared = Arc::clone(&run);
        run.spawn(&format!("node {id}"), move || serve_embedded(&settings, shared).map_err(io_error))?;
        while !run.has_started() {
            run.check().inspect_err(|_| run.join())?;
            thread::sleep(POLL_INTERVAL);
        }
        self.nodes[index].run = Some(run);
        Ok(())
    }

    /// The command line with which `quorate serve` would run this node.
    fn arguments(&self, node: &ClusterNode, may_bootstrap: bool) -> io::Result<Vec<String>> {
        let data = self.data.join(format!("node-{}", node.id));
        let data = data.to_str().ok_or_else(|| invalid(format!("{} is not valid UTF-8", data.display())))?;
        let peers = self.nodes.iter().map(|peer| format!("{}=tcp:{}", peer.id, peer.peer.address));
        let mut arguments = vec![
            format!("--id={}", node.id),
            format!("--data={data}"),
            format!("--peers={}", peers.collect::<Vec<_>>().join(",")),
            format!("--client=tcp:{}", node.redis.address),
            format!("--bootstrap={may_bootstrap}"),
        ];
        arguments.extend(node.etcd.iter().map(|port| format!("--etcd=tcp:{}", port.address)));
        arguments.extend_from_slice(&self.flags);
        Ok(arguments)
    }

    /// Sends the report that ends a node, and waits for its threads.
    fn end(&mut self, id: u16, report: Report) -> io::Result<()> {
        let index = self.index(id)?;
        let Some(run) = self.nodes[index].run.take() else { return Ok(()) };
        run.send(report);
        run.join();
        run.check()
    }

    fn index(&self, id: u16) -> io::Result<usize> {
        let index = self.nodes.iter().position(|node| node.id == id);
        index.ok_or_else(|| invalid(format!("there is no node {id}; the ids are 1 to {}", self.nodes.len())))
    }

    fn running(&self) -> impl Iterator<Item = (u16, &EmbeddedNode)> {
        self.nodes.iter().filter_map(|node| Some((node.id, node.run.as_deref()?)))
    }

    fn has_majority(&self) -> bool {
        self.running().count() > self.nodes.len() / 2
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Every acknowledged write is on disk already, and no node remains to take over the leadership.
        self.running().for_each(|(_, run)| run.send(Report::Halt));
        self.running().for_each(|(_, run)| run.join());
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let running: Vec<u16> = self.running().map(|(id, _)| id).collect();
        formatter.debug_struct("Cluster").field("data", &self.data).field("running", &running).finish()
    }
}

/// A node of a [`Cluster`], with its ports.
struct ClusterNode {
    id: u16,
    redis: ReservedPort,
    peer: ReservedPort,
    etcd: Option<ReservedPort>,
    /// `None` while the node is stopped.
    run: Option<Arc<EmbeddedNode>>,
}

impl ClusterNode {
    fn new(id: u16, has_etcd: bool) -> io::Result<ClusterNode> {
        let etcd = has_etcd.then(ReservedPort::new).transpose()?;
        Ok(ClusterNode { id, redis: ReservedPort::new()?, peer: ReservedPort::new()?, etcd, run: None })
    }
}

fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, message.into())
}

/// The error for a failure with which `quorate serve` would exit.
fn io_error(failure: Failure) -> io::Error {
    let kind = match failure.code {
        EXIT_USAGE => ErrorKind::InvalidInput,
        EXIT_DAMAGED => ErrorKind::InvalidData,
        _ => ErrorKind::Other,
    };
    io::Error::new(kind, failure.message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropping_a_cluster_waits_for_a_slow_thread() {
        let cluster = Cluster::start(1).unwrap();
        let (has_ended, ended) = crossbeam_channel::bounded(1);
        let job = move || {
            thread::sleep(Duration::from_millis(500));
            has_ended.send(()).map_err(io::Error::other)
        };
        cluster.nodes[0].run.as_ref().unwrap().spawn("job", job).unwrap();
        drop(cluster);
        assert_eq!(ended.try_recv(), Ok(()));
    }
}
