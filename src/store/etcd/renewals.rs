//! Renewals of leases that only the leader knows.
//!
//! Clients renew a lease every few seconds. A log entry for each renewal would keep the disks of an idle
//! cluster busy. So the leader only remembers the renewals, and writes them to the log together, when a lease
//! would end without them.
//!
//! A new leader does not know the renewals of the previous leader. So it first renews all leases, as in etcd.
//! No lease ends early, but some end later.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::leases::{Lease, LeaseId, Leases};
use crate::types::ClusterTime;

/// The renewals in a log entry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LoggedRenewals {
    /// All leases that exist were renewed at this time.
    All(ClusterTime),
    /// These leases were renewed at these times.
    Some(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<(LeaseId, ClusterTime)>),
}

/// The renewals that a leader has accepted. A new leader starts with the default.
#[derive(Clone, Debug, Default)]
pub struct Renewals {
    /// When the leader has renewed all leases; `None` if it has not done that yet.
    all: Option<ClusterTime>,
    /// When each lease was renewed the last time, if the store does not contain that yet.
    times: BTreeMap<LeaseId, ClusterTime>,
    /// The leases whose last renewal is not in the log, not even in an uncommitted entry.
    unlogged: BTreeSet<LeaseId>,
}

/// Maximum number of leases to check for one request. After an election, thousands can end together. If there
/// are more, the answer is the cautious one: a lease may have ended, and renewals are due.
const CHECKED_MAX: usize = 16;

/// Whether one of these leases matches, or there are more than [`CHECKED_MAX`].
fn may_include(
    leases: impl Iterator<Item = (ClusterTime, LeaseId)>,
    matches: impl Fn(LeaseId) -> bool,
) -> bool {
    leases.enumerate().any(|(index, (_, id))| index == CHECKED_MAX || matches(id))
}

impl Renewals {
    /// Whether this leader has not renewed all leases yet.
    pub fn is_new_leader(&self) -> bool {
        self.all.is_none()
    }

    /// A lease with its end according to the last renewal. `None`: it does not exist, or has ended.
    pub fn find(&self, leases: &Leases, id: LeaseId, now: ClusterTime) -> Option<Lease> {
        let lease = leases.get(id)?;
        let last_renewal = self.all.max(self.times.get(&id).copied());
        let renewed_end = last_renewal.map_or(lease.expires_at, |time| lease.end_after(time));
        let expires_at = renewed_end.max(lease.expires_at);
        (expires_at > now).then_some(Lease { expires_at, ..lease })
    }

    /// Whether a lease may have ended, but still exists in the store. Then a read could see keys that should
    /// be deleted, so it has to go through the log.
    pub fn may_have_ended_lease(&self, leases: &Leases, now: ClusterTime) -> bool {
        may_include(leases.ended(now), |id| self.find(leases, id, now).is_none())
    }

    /// Renews a lease. Returns its duration in seconds; `None` if it does not exist, or has ended.
    pub fn renew(&mut self, leases: &Leases, id: LeaseId, now: ClusterTime) -> Option<u64> {
        let lease = self.find(leases, id, now)?;
        if self.times.len() > 2 * leases.ids().len() {
            self.remove_outdated(leases);
        }
        self.times.insert(id, now);
        self.unlogged.insert(id);
        Some(lease.seconds)
    }

    /// Returns the renewals that must be written to the log before an entry with the timestamp `now`, because
    /// a lease would end without them. Their log entry must have the returned timestamp, at which no lease
    /// ends yet. When they are in the log, [`Renewals::set_logged`] must be called.
    pub fn due(&self, leases: &Leases, now: ClusterTime) -> Option<(ClusterTime, LoggedRenewals)> {
        if self.all.is_none() {
            // With the lowest timestamp, the entry does not advance the clock, so it ends no lease.
            return Some((ClusterTime::default(), LoggedRenewals::All(now)));
        }
        if self.unlogged.is_empty() {
            return None;
        }
        let (first_end, _) = leases.first().filter(|(end, _)| *end <= now)?;
        // In the store, these leases end at `now`. If one of them was renewed, the log must say so before.
        if !may_include(leases.ended(now), |id| self.unlogged.contains(&id)) {
            return None;
        }
        let before_first_end = ClusterTime(first_end.0.saturating_sub(1));
        let renewals = self.unlogged.iter().map(|id| (*id, self.times[id])).collect();
        Some((before_first_end, LoggedRenewals::Some(renewals)))
    }

    /// Must be called when the log contains the renewals that [`Renewals::due`] has returned.
    pub fn set_logged(&mut self, renewals: &LoggedRenewals) {
        match renewals {
            LoggedRenewals::All(time) => self.all = Some(*time),
            LoggedRenewals::Some(_) => self.unlogged.clear(),
        }
    }

    /// Removes the renewals of deleted leases, and those that the store contains.
    fn remove_outdated(&mut self, leases: &Leases) {
        let is_newer = |lease: Lease, time| lease.expires_at < lease.end_after(time);
        self.times.retain(|id, time| leases.get(*id).is_some_and(|lease| is_newer(lease, *time)));
        self.unlogged.retain(|id| self.times.contains_key(id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: LeaseId = LeaseId(7);

    /// A lease of 10 s that was granted at 1 s.
    fn leases() -> Leases {
        let mut leases = Leases::default();
        leases.renew(ID, 10, ClusterTime(1_000));
        leases
    }

    /// The renewals of a leader that has renewed all leases at 1 s.
    fn renewals() -> Renewals {
        Renewals { all: Some(ClusterTime(1_000)), ..Renewals::default() }
    }

    #[test]
    fn renewals_are_logged_when_the_lease_would_end() {
        let (mut leases, mut renewals) = (leases(), renewals());
        assert_eq!(renewals.renew(&leases, LeaseId(8), ClusterTime(4_000)), None, "there is no such lease");
        assert_eq!(renewals.renew(&leases, ID, ClusterTime(4_000)), Some(10));
        assert_eq!(renewals.renew(&leases, ID, ClusterTime(8_000)), Some(10));
        assert_eq!(renewals.due(&leases, ClusterTime(10_999)), None);
        let logged = LoggedRenewals::Some(vec![(ID, ClusterTime(8_000))]);
        let due = Some((ClusterTime(10_999), logged.clone()));
        assert_eq!(renewals.due(&leases, ClusterTime(12_000)), due);
        assert_eq!(renewals.due(&leases, ClusterTime(12_000)), due, "they are not in the log yet");
        renewals.set_logged(&logged);
        assert_eq!(renewals.due(&leases, ClusterTime(12_000)), None);
        assert!(!renewals.may_have_ended_lease(&leases, ClusterTime(12_000)));
        let end = |leases: &Leases, renewals: &Renewals, now| {
            renewals.find(leases, ID, ClusterTime(now)).map(|lease| lease.expires_at.0)
        };
        assert_eq!(end(&leases, &renewals, 12_000), Some(18_000), "the entry is not applied yet");
        leases.renew(ID, 10, ClusterTime(8_000));
        assert_eq!(end(&leases, &renewals, 17_999), Some(18_000));
        assert!(renewals.may_have_ended_lease(&leases, ClusterTime(18_000)));
        assert_eq!(renewals.renew(&leases, ID, ClusterTime(18_000)), None, "the lease has ended");
    }

    #[test]
    fn a_new_leader_first_renews_all_leases() {
        let (leases, mut renewals) = (leases(), Renewals::default());
        let all = LoggedRenewals::All(ClusterTime(15_000));
        assert!(renewals.is_new_leader() && renewals.may_have_ended_lease(&leases, ClusterTime(15_000)));
        assert_eq!(renewals.due(&leases, ClusterTime(15_000)), Some((ClusterTime(0), all.clone())));
        renewals.set_logged(&all);
        assert_eq!(renewals.due(&leases, ClusterTime(15_000)), None);
        assert!(!renewals.may_have_ended_lease(&leases, ClusterTime(24_999)));
        assert!(renewals.may_have_ended_lease(&leases, ClusterTime(25_000)));
    }

    #[test]
    fn renewals_of_deleted_leases_are_forgotten() {
        let (mut leases, mut renewals) = (leases(), renewals());
        for id in 100..200 {
            leases.renew(LeaseId(id), 10, ClusterTime(1_000));
            assert_eq!(renewals.renew(&leases, LeaseId(id), ClusterTime(2_000)), Some(10));
            leases.remove(LeaseId(id));
        }
        assert!(renewals.times.len() < 10 && renewals.unlogged.len() < 10);
    }
}
