//! One node of a demo: its process and its log file.

use std::fs::{
    OpenOptions, {self},
};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, Stdio};
use std::{fmt, thread};

use quorate_base::time::{Instant, Span};
use quorate_console::{EXIT_FAILED, Failure};
use quorate_runtime::Clock;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use super::CHECK_INTERVAL;
use super::layout::NodeLayout;

/// Time limit for the nodes to stop before they are killed.
const STOP_TIMEOUT: Span = Span::milliseconds(5_000);

/// Number of log lines to show after an error.
const LOG_LINES: usize = 12;

/// A node that was started at least once.
#[derive(Debug)]
pub(super) struct NodeProcess {
    layout: NodeLayout,
    child: Child,
    /// Offset of the current process's output in the log file.
    log_start: usize,
    state: ProcessState,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ProcessState {
    Running,
    /// Stopped with SIGSTOP.
    Frozen,
    Exited,
    /// Killed, and to be restarted at this time.
    RestartsAt(Instant),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Exit {
    /// The process was killed by this signal.
    Killed(i32),
    /// The process has exited with this status.
    Status(i32),
}

impl NodeProcess {
    pub(super) fn start(layout: &NodeLayout) -> Result<NodeProcess, Failure> {
        let (child, log_start) = spawn(layout)?;
        Ok(NodeProcess { layout: layout.clone(), child, log_start, state: ProcessState::Running })
    }

    pub(super) fn id(&self) -> u16 {
        self.layout.id
    }

    pub(super) fn layout(&self) -> &NodeLayout {
        &self.layout
    }

    pub(super) fn process_id(&self) -> u32 {
        self.child.id()
    }

    pub(super) fn is_running(&self) -> bool {
        matches!(self.state, ProcessState::Running | ProcessState::Frozen)
    }

    /// Whether the process is running and not frozen.
    pub(super) fn can_reply(&self) -> bool {
        self.state == ProcessState::Running
    }

    /// Whether the process is running, or was killed and will be restarted.
    pub(super) fn is_active(&self) -> bool {
        self.state != ProcessState::Exited
    }

    /// Whether the node has reported that it can serve clients.
    pub(super) fn is_ready(&self) -> bool {
        self.log().contains(&format!("ready: node {}", self.id()))
    }

    /// Returns how the process ended, once after each exit.
    pub(super) fn take_exit(&mut self) -> Result<Option<Exit>, Failure> {
        if !self.is_running() {
            return Ok(None);
        }
        let id = self.id();
        let status = self.child.try_wait();
        let status = status
            .map_err(|error| Failure::io(format!("cannot check if node {id} is still running: {error}")))?;
        if status.is_some() {
            self.state = ProcessState::Exited;
        }
        Ok(status.map(|status| match status.signal() {
            Some(signal) => Exit::Killed(signal),
            None => Exit::Status(status.code().unwrap_or_default()),
        }))
    }

    pub(super) fn restart_at(&mut self, at: Instant) {
        self.state = ProcessState::RestartsAt(at);
    }

    /// Restarts the node if that is due. Returns whether it did.
    pub(super) fn restart_if_due(&mut self, now: Instant) -> Result<bool, Failure> {
        let is_due = matches!(self.state, ProcessState::RestartsAt(at) if at <= now);
        if is_due {
            self.restart()?;
        }
        Ok(is_due)
    }

    /// Starts a new process, after killing the present one.
    pub(super) fn restart(&mut self) -> Result<(), Failure> {
        self.kill();
        *self = NodeProcess::start(&self.layout)?;
        Ok(())
    }

    /// Kills the process, and waits for its end.
    pub(super) fn kill(&mut self) {
        self.signal(Signal::KILL);
        let _ = self.child.wait();
        self.state = ProcessState::Exited;
    }

    /// Stops the process, and waits until all its threads have stopped.
    pub(super) fn freeze(&mut self) -> Result<(), Failure> {
        if !self.is_running() {
            return Err(self.failure("is not running"));
        }
        self.signal(Signal::STOP);
        self.state = ProcessState::Frozen;
        let events = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        let result = waitid(WaitId::Pid(Pid::from_child(&self.child)), events);
        result.map(drop).map_err(|error| Failure::io(format!("cannot freeze node {}: {error}", self.id())))
    }

    /// Lets a frozen process continue.
    pub(super) fn resume(&mut self) {
        if self.state == ProcessState::Frozen {
            self.signal(Signal::CONT);
            self.state = ProcessState::Running;
        }
    }

    fn signal(&self, signal: Signal) {
        if self.is_running() {
            // An error means that the process has just exited.
            let _ = kill_process(Pid::from_child(&self.child), signal);
        }
    }

    /// An error with what has happened to the node, and the last lines that the process has logged.
    pub(super) fn failure(&self, event: impl fmt::Display) -> Failure {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        let end = &lines[lines.len().saturating_sub(LOG_LINES)..];
        let end = end.iter().map(|line| format!("  | {line}")).collect::<Vec<_>>().join("\n");
        Failure {
            code: EXIT_FAILED,
            message: format!("node {} {event}; its log ends with:\n{end}", self.id()),
        }
    }

    /// The output of the current process, without that of earlier starts. Empty if the file cannot be read.
    fn log(&self) -> String {
        let bytes = fs::read(self.layout.log_file()).unwrap_or_default();
        String::from_utf8_lossy(bytes.get(self.log_start..).unwrap_or_default()).into_owned()
    }
}

impl Drop for NodeProcess {
    /// Kills the process, so that no node outlives the demo.
    fn drop(&mut self) {
        self.kill();
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Exit::Killed(signal) => write!(formatter, "was killed by signal {signal}"),
            Exit::Status(status) => write!(formatter, "exited with status {status}"),
        }
    }
}

/// Asks all nodes to stop, and waits for them. A node that does not stop in time is killed when it is
/// dropped.
pub(super) fn stop_all(nodes: &mut [NodeProcess], clock: Clock) {
    nodes.iter().for_each(|node| node.signal(Signal::TERM));
    let deadline = clock.now() + STOP_TIMEOUT;
    while clock.now() < deadline && nodes.iter_mut().any(|node| node.take_exit().is_ok() && node.is_running())
    {
        thread::sleep(CHECK_INTERVAL);
    }
}

/// Starts the process in its own process group, so that Ctrl-C in a terminal reaches only the demo. Also
/// returns the offset in the log file at which the output of this process begins.
fn spawn(layout: &NodeLayout) -> Result<(Child, usize), Failure> {
    let failure = |error| Failure::io(format!("cannot start node {}: {error}", layout.id));
    let log = OpenOptions::new().create(true).append(true).open(layout.log_file()).map_err(failure)?;
    let log_start = usize::try_from(log.metadata().map_err(failure)?.len()).unwrap_or(usize::MAX);
    let mut command = Command::new(&layout.program);
    for (name, _) in std::env::vars_os() {
        // A variable would apply to all nodes, which need different settings.
        if name.to_string_lossy().starts_with("QUORATE_") && name != "QUORATE_LOG" {
            command.env_remove(name);
        }
    }
    let output = log.try_clone().map_err(failure)?;
    command.args(&layout.arguments).current_dir(&layout.directory).process_group(0);
    let child = command.stdin(Stdio::null()).stdout(output).stderr(log).spawn().map_err(failure)?;
    Ok((child, log_start))
}
