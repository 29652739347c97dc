//! `quorate demo --control`: a cluster that a test controls. The packages for Python and Node.js use it.
//!
//! Each line of stdin is a command, and gets one line of JSON; docs/application-tests.md lists them. The
//! cluster ends with stdin, or with the parent process, whose other children may keep that pipe open.

use std::io::{self, BufRead, Read};
use std::ops::Range;
use std::os::unix::process::parent_id;
use std::process::ExitCode;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;
use std::{slice, thread};

use quorate_client::{Client, parse_info};
use quorate_console::arguments::parse_number;
use quorate_console::password::BYTE_ORDER_MARK;
use quorate_console::{EXIT_FAILED, Failure, print};
use quorate_runtime::Clock;
use quorate_store::ClusterVersion;
use quorate_wire::resp::errors::ErrorKind;
use serde_json::{Value, json};
use signal_hook::iterator::Signals;

use super::layout::{Layout, NodeLayout};
use super::process::{NodeProcess, stop_all};
use super::{CHECK_INTERVAL, Demo, JOIN_TIMEOUT, LEADER_TIMEOUT, START_TIMEOUT, first_leader};
use crate::shard;

/// Interval between queries while a test waits for the nodes.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The rest of a longer line is ignored.
const LINE_BYTES_MAX: u64 = 256;

/// Starts the nodes, and executes commands. At the end, the nodes are killed: all that they have acknowledged
/// is on disk.
pub(super) fn run(layout: &Layout, signals: Signals) -> Result<ExitCode, Failure> {
    let parent = parent_id();
    let mut control = Control { demo: Demo::start(layout, Clock::start(), true)?, layout, signals, parent };

    control.await_all_nodes()?;
    first_leader::move_leadership(&control.demo, layout);
    // After a transfer, all nodes must follow the new leader.
    control.await_all_nodes()?;

    if layout.has_shards() {
        shard::connect_all(layout.shard_addresses(), &control.demo.access, JOIN_TIMEOUT)?;
    }
    print(&format!("{}\n", describe(layout)))?;
    let (lines, mut code) = (read_lines(), ExitCode::SUCCESS);
    while !control.is_ending() {
        let line = match lines.recv_timeout(CHECK_INTERVAL) {
            Ok(line) => line,
            Err(RecvTimeoutError::Timeout) => continue,
            Err(RecvTimeoutError::Disconnected) => break,
        };
        let reply = control.execute(&line).unwrap_or_else(|failure| {
            code = ExitCode::from(EXIT_FAILED);
            json!({ "error": failure.message })
        });
        print(&format!("{reply}\n"))?;
    }
    Ok(code)
}

struct Control<'a> {
    demo: Demo,
    layout: &'a Layout,
    signals: Signals,
    /// The process that has started this one.
    parent: u32,
}

impl Control<'_> {
    fn is_ending(&mut self) -> bool {
        if self.signals.pending().next().is_some() || parent_id() != self.parent {
            self.signals.handle().close();
        }
        self.signals.is_closed()
    }

    fn execute(&mut self, line: &str) -> Result<Value, Failure> {
        let (count, size) = (self.layout.nodes.len(), self.layout.shard_size);
        let index = |name, text, count| parse_number(name, text, &(1..=count)).map_err(failed).map(|n| n - 1);
        let node = |text| index("the node", text, count);
        match *line.split_whitespace().collect::<Vec<_>>() {
            ["leader", shard] => {
                let first = index("the shard", shard, count / size)? * size;
                let leader = self.wait(0..0, |control| control.query_leader(first))?;
                return Ok(json!({ "leader": leader }));
            }
            ["kill", id] => self.demo.nodes[node(id)?].kill(),
            ["freeze", id] => self.demo.nodes[node(id)?].freeze()?,
            ["resume", id] => {
                let index = node(id)?;
                self.demo.nodes[index].resume();
                self.await_nodes(index..index + 1)?;
            }
            ["restart", id] => {
                let index = node(id)?;
                let node = &mut self.demo.nodes[index];
                node.resume();
                stop_all(slice::from_mut(node), self.demo.clock);
                node.restart()?;
                self.await_nodes(index..index + 1)?;
            }
            _ => {
                let commands = "leader SHARD, kill NODE, freeze NODE, resume NODE or restart NODE";
                return Err(failed(format!("{line:?} is not a command; use {commands}")));
            }
        }
        Ok(json!({}))
    }

    /// Waits until the nodes of all shards serve clients.
    fn await_all_nodes(&mut self) -> Result<(), Failure> {
        let size = self.layout.shard_size;
        let mut firsts = (0..self.layout.nodes.len()).step_by(size);
        firsts.try_for_each(|first| self.await_nodes(first..first + size))
    }

    /// Waits until these nodes of one shard serve clients. Without a majority, waits only until they listen.
    fn await_nodes(&mut self, nodes: Range<usize>) -> Result<(), Failure> {
        let first = nodes.start;
        self.wait(nodes, |control| match control.majority(first) {
            Some(_) => control.query_leader(first).map(drop),
            None => {
                let address = control.layout.nodes[first].client_address();
                Client::open(&address, &control.demo.access.tls, Some(LEADER_TIMEOUT)).map(drop)
            }
        })
    }

    /// Repeats a query until it succeeds. Fails at once if one of the `needed` nodes is not running, if
    /// access is denied, or after the error `NotFound`.
    fn wait<T>(
        &mut self,
        needed: Range<usize>,
        query: impl Fn(&Self) -> io::Result<T>,
    ) -> Result<T, Failure> {
        let deadline = self.demo.clock.now() + START_TIMEOUT;
        while !self.is_ending() {
            for (index, node) in self.demo.nodes.iter_mut().enumerate() {
                let exit = node.take_exit()?;
                if needed.contains(&index) && !node.is_running() {
                    return Err(node.failure(exit.map_or("is not running".to_owned(), |it| it.to_string())));
                }
            }
            match query(self) {
                Ok(result) => return Ok(result),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    return Err(failed(error.to_string()));
                }
                Err(error) if ErrorKind::of(&error.to_string()).is_some_and(ErrorKind::is_denial) => {
                    return Err(failed(format!(
                        "set QUORATE_PASSWORD to the password of the nodes: {error}"
                    )));
                }
                Err(error) if self.demo.clock.now() >= deadline => {
                    return Err(failed(format!("the cluster was not ready after 30 s: {error}")));
                }
                Err(_) => thread::sleep(POLL_INTERVAL),
            }
        }
        Err(failed("the cluster was stopped".to_owned()))
    }

    /// The nodes that can reply in the shard of the node with this index, if they are a majority.
    fn majority(&self, index: usize) -> Option<Vec<&NodeProcess>> {
        let shard = self.demo.nodes.chunks(self.layout.shard_size).nth(index / self.layout.shard_size)?;
        let nodes: Vec<_> = shard.iter().filter(|node| node.can_reply()).collect();
        (nodes.len() > shard.len() / 2).then_some(nodes)
    }

    /// The leader in the shard of the node with this index, if all nodes that can reply follow one of them.
    fn query_leader(&self, index: usize) -> io::Result<u16> {
        let no_majority = "there is no leader, because no majority of the nodes is running";
        let nodes =
            self.majority(index).ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, no_majority))?;
        let leaders = nodes.iter().map(|node| self.leader_of(node)).collect::<io::Result<Vec<_>>>()?;
        let leader = nodes.iter().map(|node| node.id()).find(|id| leaders.iter().all(|it| it == id));
        leader.ok_or_else(|| io::Error::other("the nodes do not follow the same running leader"))
    }

    /// The leader of a node that serves all commands.
    fn leader_of(&self, node: &NodeProcess) -> io::Result<u16> {
        let address = node.layout().client_address();
        let mut client = Client::connect(&address, &self.demo.access, Some(LEADER_TIMEOUT))?;
        // A read waits until the node has applied all that is committed.
        if let Some(error) = client.request(&["DBSIZE"])?.error().map(String::from_utf8_lossy) {
            return Err(io::Error::other(error));
        }
        let info = parse_info(&client.request(&["INFO", "raft"])?.text().unwrap_or_default());
        let number = |name| info.get(name)?.parse::<u16>().ok();
        // A new cluster lacks the newer commands until its leader has activated a version.
        let has_version = number("cluster_version") > Some(ClusterVersion::default().0);
        let leader = number("leader").filter(|_| has_version);
        leader.ok_or_else(|| io::Error::other(format!("node {} does not serve clients", node.id())))
    }
}

/// The first line of the output.
fn describe(layout: &Layout) -> Value {
    let secure = if layout.ca.is_some() { "s" } else { "" };
    let describe_node = |(index, node): (usize, &NodeLayout)| {
        let port = node.ports.single.unwrap_or(node.ports.client);
        json!({
            "id": node.id,
            "shard": index / layout.shard_size + 1,
            "host": "127.0.0.1",
            "port": port,
            "url": format!("redis{secure}://127.0.0.1:{port}"),
            "discovery_port": node.ports.client,
            "etcd_url": node.ports.etcd.map(|port| format!("http{secure}://127.0.0.1:{port}")),
            "http_url": node.ports.http.map(|port| format!("http://127.0.0.1:{port}")),
            "log_file": node.log_file().to_string_lossy(),
        })
    };
    let nodes: Vec<Value> = layout.nodes.iter().enumerate().map(describe_node).collect();
    json!({ "nodes": nodes, "ca_file": layout.ca.as_ref().map(|path| path.to_string_lossy()) })
}

/// The lines of stdin that are not empty. A thread reads them, so that signals are handled meanwhile.
fn read_lines() -> Receiver<String> {
    let (sender, lines) = mpsc::sync_channel(0);
    thread::spawn(move || {
        let (mut input, mut bytes) = (io::stdin().lock(), Vec::new());
        while input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut bytes)? > 0 {
            if !bytes.ends_with(b"\n") {
                input.skip_until(b'\n')?;
            }
            let line = String::from_utf8_lossy(&bytes).trim_start_matches(BYTE_ORDER_MARK).trim().to_owned();
            if !line.is_empty() {
                sender.send(line).map_err(io::Error::other)?;
            }
            bytes.clear();
        }
        io::Result::Ok(())
    });
    lines
}

fn failed(message: String) -> Failure {
    Failure { code: EXIT_FAILED, message }
}
