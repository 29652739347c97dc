//! Clusters whose nodes have different releases: upgrades, and returns to the previous release.
//!
//! Both releases consist of the present code, but the older one does not support the latest cluster version.
//! The seed chooses among four older releases; the oldest has no scripts. All nodes start with the older
//! release. An administrator changes the release of single nodes at random times. If a node then reports that
//! it does not support the version of its cluster, the administrator upgrades it. In some runs, the
//! upgraded nodes hold the version of the older release, so that every node can always return.

use quorate_base::time::Span;
use quorate_group::Notice;
use quorate_store::SupportedVersions;

use crate::environment::events::Event;
use crate::environment::world::World;
use crate::oracle::{Checked, fail};
use crate::reports::excuse::Excuse;

impl World {
    /// Whether a node runs the release with which the cluster has started, and that is an older one.
    pub(crate) fn has_older_release(&self, at: usize) -> bool {
        self.machines[at].data.settings.versions != SupportedVersions::default()
    }

    /// Stops a node and starts it with the other release.
    pub(crate) fn change_release(&mut self, at: usize) -> Checked {
        self.check_held_version(at)?;
        if !self.has_older_release(at) {
            self.sometimes.rollbacks += 1;
            self.machines[at].data.settings.versions = self.settings.versions;
            return self.kill(at, None);
        }
        self.upgrade(at)
    }

    fn check_held_version(&self, at: usize) -> Checked {
        let Some(process) = &self.machines[at].process else { return Ok(()) };
        let active = process.node.group.store().version();
        let held = self.settings.versions.latest;
        if self.settings.holds_version && active > held {
            return fail("S28", format!("node {at} has version {active}, but all nodes hold version {held}"));
        }
        Ok(())
    }

    /// Stops a node and starts it with the newer release.
    pub(crate) fn upgrade(&mut self, at: usize) -> Checked {
        self.sometimes.upgrades += 1;
        self.machines[at].data.settings.versions = SupportedVersions::default();
        self.trace_line(|| format!("node {at} is upgraded"));
        self.kill(at, None)?;
        // `kill` has also scheduled a start, usually a later one. The second of the two has no effect.
        self.enqueue(Span(0), Event::Start(at));
        Ok(())
    }

    /// Restarts all nodes with the newer release, and without the setting that holds the cluster version.
    pub(crate) fn stop_holding_version(&mut self) -> Checked {
        self.settings.holds_version = false;
        for at in 0..self.machines.len() {
            if self.is_available(at) {
                self.upgrade(at)?;
            }
        }
        Ok(())
    }

    /// Upgrades a node that has received a log entry which its release does not support.
    pub(crate) fn upgrade_refused(&mut self, at: usize) -> Checked {
        self.sometimes.releases_refused += 1;
        self.coverage.excuse(Excuse::ReleaseTooOld);
        self.upgrade(at)
    }

    /// Upgrades a node that cannot connect to the others because of its release.
    pub(crate) fn upgrade_if_rejected(&mut self, at: usize, notice: &Notice) {
        let (Notice::RejectedBy { reason, .. } | Notice::Rejected { reason, .. }) = notice else { return };
        if self.has_older_release(at) && reason.contains(&format!("node {at} supports only version")) {
            self.coverage.excuse(Excuse::ReleaseTooOld);
            self.enqueue(Span(0), Event::Upgrade(at));
        }
    }
}
