//! The processes `quorate import --follow` and `--switch`.

use std::fs::{self, File};
use std::process::{Child, Command, Stdio};

use crate::backups::backup::program;
use crate::client::{Client, Reply};
use crate::nodes::{Nodes, wait_until};

/// Options of a source that sends a snapshot at once, and only the later changes after a lost connection.
pub(crate) const SOURCE_OPTIONS: [&str; 4] =
    ["--repl-diskless-sync-delay", "0", "--repl-backlog-size", "100mb"];

/// The addresses of all nodes.
fn addresses(nodes: &Nodes) -> String {
    (1..=nodes.size).map(|id| format!("unix:c{id}")).collect::<Vec<_>>().join(",")
}

/// A process that copies changes. It is killed in the end. All of them write to the file `follower`.
pub(crate) struct Follower(Child);

impl Follower {
    pub(crate) fn start(nodes: &Nodes, from: &str) -> Follower {
        let mut command = Command::new(crate::nodes::program());
        command.args(["import", "--from", from, "--follow", "--connect", &addresses(nodes)]);
        let log = File::options().create(true).append(true).open(nodes.folder.join("follower"));
        command.current_dir(&nodes.folder).stdin(Stdio::null()).stderr(log.expect("a new file"));
        Follower(command.spawn().expect("the binary starts"))
    }

    /// Kills it, and then starts it again.
    pub(crate) fn restart(&mut self, nodes: &Nodes, from: &str) {
        self.0.kill().expect("a child process of this test");
        self.0.wait().expect("a child");
        *self = Follower::start(nodes, from);
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        self.0.try_wait().expect("a child").is_some()
    }

    /// Waits until it has ended. Returns its exit code, and the output of all followers.
    pub(crate) fn finish(mut self, nodes: &Nodes) -> (Option<i32>, String) {
        wait_until("the cluster no longer follows", || self.has_ended());
        (self.0.wait().expect("a child").code(), log(nodes))
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
        if std::thread::panicking() {
            eprintln!("the test failed while a cluster followed Redis; see the file follower");
        }
    }
}

/// The output of all followers.
pub(crate) fn log(nodes: &Nodes) -> String {
    String::from_utf8_lossy(&fs::read(nodes.folder.join("follower")).unwrap_or_default()).into_owned()
}

/// Waits until a follower has printed a text.
pub(crate) fn await_follower(nodes: &Nodes, text: &str) {
    wait_until(text, || log(nodes).contains(text));
}

/// Waits until the cluster has received everything that a source has executed.
pub(crate) fn await_copy(nodes: &Nodes, source: &mut Client) {
    let mut cluster = nodes.client(nodes.leader());
    wait_until("the cluster has all changes", || {
        let Reply::Bulk(info) = source.run(&["INFO", "replication"]) else { return false };
        let info = String::from_utf8_lossy(&info);
        let field = |name: &str| info.lines().find_map(|line| line.strip_prefix(name)).expect("a field");
        let position = format!("{} {} ", field("master_replid:"), field("master_repl_offset:"));
        let progress = cluster.run(&["GET", "quorate-import:follow"]);
        matches!(progress, Reply::Bulk(text) if text.starts_with(position.as_bytes()))
    });
}

/// Runs `--switch`. Returns its exit code and its output.
pub(crate) fn switch(nodes: &Nodes, from: &str, options: &[&str]) -> (Option<i32>, String) {
    program(
        nodes,
        &[&["import", "--from", from, "--switch", "--connect", &addresses(nodes)], options].concat(),
    )
}
