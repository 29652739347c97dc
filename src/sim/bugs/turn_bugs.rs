//! Injected bugs that depend on the order of the steps in a turn, on refused or delayed writes, or on slow
//! commands.

use quorate_base::work;
use quorate_group::workers::LogReport;
use quorate_node::turn::Step;

use super::bug::Bug;
use crate::environment::machine::Process;
use crate::environment::world::World;

impl World {
    /// Injects a bug into the commands that a node executes.
    pub(crate) fn inject_bugs_into_commands(&self) {
        work::set_removes_one_by_one(self.bug == Some(Bug::RemoveOneByOne));
    }

    /// Injects bugs into a log write for which the log worker has no room.
    pub(crate) fn inject_bugs_into_refused_write(&mut self, at: usize) {
        let bug = self.bug;
        let Process { node, .. } = self.running(at);
        match (bug, &mut node.storage.write) {
            (Some(Bug::LoseRefusedWrite), write) => *write = None,
            (Some(Bug::SendBeforeRefusedWrite), Some(write)) => {
                node.group.output.peers.append(&mut write.then_send);
            }
            _ => {}
        }
    }

    /// Injects a bug into a log write that takes much longer than usual.
    pub(crate) fn inject_bugs_into_stalled_write(&mut self, at: usize) {
        if self.bug == Some(Bug::TrustStalledWrite)
            && let Some(ack) = self.machines[at].bug_state.newest_ack
        {
            self.running(at).node.group.replica.write_completed(ack);
        }
    }

    /// Whether an injected bug loses this report of the log worker.
    pub(crate) fn is_lost_by_bug(&self, report: &LogReport) -> bool {
        match self.bug {
            Some(Bug::StayFull) => matches!(report, LogReport::SpaceAvailable),
            Some(Bug::LoseEntriesFromDisk) => matches!(report, LogReport::Read(..)),
            _ => false,
        }
    }

    /// A turn sends output twice: before and after it executes commands. This injects bugs into the second
    /// time: the first messages are repeated, or nothing is sent. `step` is the step that has just ended.
    /// Returns whether the node must send nothing.
    pub(crate) fn inject_bugs_before_output(&mut self, at: usize, step: Step) -> bool {
        let bug = self.bug;
        let sent = std::mem::take(&mut self.machines[at].bug_state.sent_before_commands);
        if step == Step::Processed || sent.is_empty() {
            return false;
        }
        match bug {
            Some(Bug::SendOutputAgain) => {
                for (connection, bytes) in sent {
                    self.send(at, connection, bytes);
                }
                false
            }
            Some(Bug::SendOutputOnce) => {
                self.running(at).node.take_unsent(&mut Vec::new());
                true
            }
            _ => false,
        }
    }
}
