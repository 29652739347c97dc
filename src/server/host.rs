//! What a node does differently in a process of its own and inside another program.
//!
//! Everything that concerns the whole process goes through [`Host`]. The rest of the server is the same in
//! both cases.

use std::os::unix::process::CommandExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::{env, io};

use log::warn;
use parking_lot::Mutex;
use quorate_raft::NodeId;
use quorate_runtime::MailboxSender;

use super::report::Report;
use super::service_manager::{self, ServiceState};

/// The environment variable that is set when a node restarts by itself.
const RESTARTED: &str = "NODE_HAS_RESTARTED_ITSELF";

/// The stack of the threads of an embedded node. Scripts must have the same room as on a main thread.
const STACK_BYTES: usize = 8 << 20;

/// The program in which a node runs.
#[derive(Clone)]
pub(super) enum Host {
    /// The node owns the process, which ends if one of its threads fails.
    Process,
    /// The node is part of another program. If one of its threads fails, only the node ends.
    Embedded(Arc<EmbeddedNode>),
}

impl Host {
    /// Starts a named thread of the node.
    pub(super) fn spawn(
        &self,
        name: &str,
        work: impl FnOnce() -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        match self {
            Host::Process => quorate_runtime::spawn(name, work).map(drop),
            Host::Embedded(node) => node.spawn(name, work),
        }
    }

    /// Replaces the process by a new one with the same id and arguments, which reads the data directory
    /// again. Returns only if that is impossible.
    pub(super) fn restart(&self, purpose: &str) -> io::Error {
        let failure = format!("the node must be started again, {purpose}");
        let Host::Process = self else { return io::Error::other(failure) };
        warn!("restarting this node, {purpose}");
        // After an upgrade, the file of the program is gone or is another release.
        let running = Path::new("/proc/self/exe");
        let program =
            env::current_exe().ok().filter(|path| path.exists()).unwrap_or_else(|| running.to_owned());
        let mut arguments = env::args_os();
        let name = arguments.next().unwrap_or_default();
        let error = Command::new(program).arg0(name).args(arguments).env(RESTARTED, "1").exec();
        io::Error::other(format!("{failure}: {error}"))
    }

    /// Whether [`Host::restart`] has started this process, and not an administrator.
    pub(super) fn has_restarted(&self) -> bool {
        matches!(self, Host::Process) && env::var_os(RESTARTED).is_some()
    }

    /// Reports a state to the service manager, if the process belongs to the node.
    pub(super) fn notify(&self, state: ServiceState) {
        if let Host::Process = self {
            service_manager::notify(state);
        }
    }

    /// Reports the leader that the node knows. Called after each turn in which it can serve clients.
    pub(super) fn report_leader(&self, leader: Option<NodeId>) {
        if let Host::Embedded(node) = self {
            node.state.lock().leader = leader;
        }
    }
}

/// One run of a node inside another program, which its threads share with that program.
#[derive(Default)]
pub(super) struct EmbeddedNode {
    state: Mutex<EmbeddedState>,
}

#[derive(Default)]
struct EmbeddedState {
    /// The mailbox of the node thread, from the time at which the node listens.
    mailbox: Option<MailboxSender<Report>>,
    /// The threads that were not joined yet.
    threads: Vec<JoinHandle<()>>,
    leader: Option<NodeId>,
    /// The first error of any thread.
    failure: Option<io::Error>,
}

impl EmbeddedNode {
    /// Starts a named thread. If it fails or panics, the error is stored and the node halts.
    pub(super) fn spawn(
        self: &Arc<Self>,
        name: &str,
        work: impl FnOnce() -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let (node, panicked) = (Arc::clone(self), format!("the thread {name:?} has panicked"));
        let thread =
            thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES).spawn(move || {
                let result = catch_unwind(AssertUnwindSafe(work));
                if let Err(error) = result.unwrap_or_else(|_| Err(io::Error::other(panicked))) {
                    node.state.lock().failure.get_or_insert(error);
                    node.send(Report::Halt);
                }
            })?;
        let mut state = self.state.lock();
        // Each job has a thread, so the list would grow without a limit.
        state.threads.retain(|thread| !thread.is_finished());
        state.threads.push(thread);
        Ok(())
    }

    /// Stores the mailbox of the node thread. The node has read its data and listens.
    pub(super) fn attach(&self, mailbox: MailboxSender<Report>) {
        let mut state = self.state.lock();
        if state.failure.is_some() {
            // A thread has failed before it could send this. The mailbox is new, so it has room.
            let _ = mailbox.try_send(Report::Halt);
        }
        state.mailbox = Some(mailbox);
    }

    /// Whether the node has read its data and listens.
    pub(super) fn has_started(&self) -> bool {
        self.state.lock().mailbox.is_some()
    }

    /// The leader, if the node knows one and serves clients.
    pub(super) fn leader(&self) -> Option<NodeId> {
        self.state.lock().leader
    }

    /// Returns the error of a thread, if one has failed.
    pub(super) fn check(&self) -> io::Result<()> {
        let state = self.state.lock();
        state.failure.as_ref().map_or(Ok(()), |error| Err(io::Error::new(error.kind(), error.to_string())))
    }

    /// Sends a report to the node thread, unless it has not started or has ended.
    pub(super) fn send(&self, report: Report) {
        // Sending can block until the node thread, which takes the lock too, empties its mailbox.
        let mailbox = self.state.lock().mailbox.clone();
        if let Some(mailbox) = mailbox {
            let _ = mailbox.send(report);
        }
    }

    /// Waits until all threads have ended. The others end when the node thread does.
    pub(super) fn join(&self) {
        // A thread adds the threads that it starts before it ends itself, so none is missed.
        let next = || self.state.lock().threads.pop();
        while let Some(thread) = next() {
            // The thread has caught the panics of its work.
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use quorate_runtime::mailbox;

    use super::*;

    #[test]
    fn a_thread_that_fails_or_panics_halts_only_its_node() {
        type Work = fn() -> io::Result<()>;
        let cases: [(Work, &str); 2] = [
            (|| Err(io::Error::other("disk")), "disk"),
            (|| panic!("on purpose"), "the thread \"log\" has panicked"),
        ];
        for (work, message) in cases {
            let (node, (sender, reports)) = (Arc::new(EmbeddedNode::default()), mailbox(1, None));
            node.attach(sender);
            Host::Embedded(Arc::clone(&node)).spawn("log", work).unwrap();
            node.join();
            assert_eq!(node.check().unwrap_err().to_string(), message);
            assert_matches!(reports.drain().next(), Some(Report::Halt));
        }
    }
}
