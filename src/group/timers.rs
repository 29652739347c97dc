//! The table of all timers of a node. It gives the time of the next turn if no event occurs before.
//!
//! Work that can wait for the next heartbeat has no row, so that it wakes no idle node: the measurement of
//! the disk, and the checks of a settled cluster in `member_checks`.

use quorate_base::time::Instant;

use crate::{Group, StorageRequests};

/// Work that can become due without an event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Timer {
    /// Heartbeats, elections, batches, expiry, and entries that wait for their execution.
    Replica,
    /// The timeouts of the requests in progress.
    Requests,
    /// A follower's next question for the read index.
    FollowerReads,
    /// A lease holder's report of the keys that it has read.
    AccessReport,
    /// The next comparison of the stores while this node does not serve, and the restart for a repair.
    Integrity,
    /// The next request for entries that a damaged log has lost.
    LogRepair,
    /// The next step in the search for damaged files.
    FileChecks,
    /// The next measurement while memory is short.
    Memory,
    /// The next probe for another cluster.
    Succession,
    /// The next attempt to connect to another node, and its timeout.
    Connections,
    /// The next inquiry of a node that is no member, or has no leader.
    AutoMembership,
    /// The pauses, timeouts and claims for memory of Redis and etcd clients.
    Clients,
    /// The check whether this node can invalidate cached values in time.
    CacheCheck,
    /// The timeouts and streams of the HTTP port.
    Monitor,
    /// Requests to other shards, and the moves of slots.
    Shards,
    /// The next attempt to replicate the password and the users in the settings.
    Declaration,
    /// A turn that shows that the process is not paused, or the end of the hold after a pause.
    Pause,
    /// The latest end of a shutdown.
    Shutdown,
}

/// When each timer expires. `None`: it does not run.
#[derive(Clone, Copy, Default, Debug)]
pub struct Timers([Option<Instant>; Timer::Shutdown as usize + 1]);

impl Timers {
    /// A table with the timers of a group. Its node adds the others.
    #[inline]
    pub fn of(group: &Group, now: Instant, storage: &StorageRequests) -> Timers {
        let mut timers = Timers::default();

        // While the log worker has not accepted the last write, the turns of the replica are skipped.
        if storage.write.is_none() {
            let has_work = group.has_new_requests || group.snapshots.can_release_write();
            timers.set(Timer::Replica, Some(if has_work { now } else { group.replica.deadline() }));
        }

        timers.set(Timer::Requests, group.pending.deadline(now));
        timers.set(Timer::FollowerReads, group.reads.deadline(now));
        timers.set(Timer::AccessReport, group.lease_use.report_at);
        timers.set(Timer::Integrity, group.integrity_deadline());
        timers.set(Timer::LogRepair, group.repair_deadline());
        timers.set(Timer::FileChecks, group.file_checks.deadline());
        timers.set(Timer::Memory, group.resources.deadline());
        timers.set(Timer::Succession, group.succession.deadline());
        timers
    }

    /// Sets when a timer expires.
    #[inline]
    pub fn set(&mut self, timer: Timer, expires_at: Option<Instant>) {
        let row = &mut self.0[timer as usize];

        debug_assert!(row.is_none(), "{timer:?} has one owner");
        *row = expires_at;
    }

    /// When the first timer expires. That can be in the past.
    #[inline]
    pub fn next_deadline(&self) -> Option<Instant> {
        self.0.iter().flatten().copied().min()
    }
}

impl Group {
    /// The time at which the group needs a turn if no event occurs before. While the log worker has not
    /// accepted the last write, the deadline of the replica does not count, because its turns are skipped.
    pub fn deadline(&self, now: Instant, storage: &StorageRequests) -> Option<Instant> {
        Timers::of(self, now, storage).next_deadline()
    }
}
