//! Renewals of leases that only the leader knows.
//!
//! Clients renew a lease every few seconds. A log entry for each renewal would keep the disks of an idle
//! cluster busy. So the leader only remembers the renewals, and writes them to the log together, when a lease
//! would end without them.
//!
//! A new leader does not know the renewals of the previous leader. So it first renews all leases, as in etcd.
//! No lease ends early, but some end later.
//!
//! A long command delays renewals and their replies, and the leader cannot see those that wait in a socket.
//! So it extends the leases that would end during such a delay or soon after it; see [`Renewals::extend`].

use std::collections::{BTreeMap, BTreeSet};

use quorate_base::time::Span;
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
    /// The leases that were extended since their clients have last renewed them.
    extensions: BTreeMap<LeaseId, Extension>,
    /// The leases whose grants were in the log at the last delay, but not applied yet.
    delayed_grants: Leases,
    /// Whether `unlogged` has one of them. The store does not show when it ends, so it is logged at once.
    has_unlogged_grants: bool,
    /// The latest timestamp of this leader's entries. The log deletes the leases that have ended by then.
    last_entry: ClusterTime,
}

/// What limits the extensions of a lease, so that it ends even if long commands never stop.
#[derive(Clone, Copy, Debug)]
struct Extension {
    /// The end of the lease without extensions.
    original_end: ClusterTime,
    /// The end with them. If the lease has another one, it was renewed or granted again.
    end: ClusterTime,
    longest_delay_ms: u64,
}

/// A lease is extended by at most this many times the longest delay. A renewal and its reply need several
/// turns of two nodes, each of which can have a long command.
const DELAYS_MAX: u64 = 8;

/// A delay counts as at least this long, so that an extension lasts until the next report of that delay.
const DELAY_MIN: Span = Span::milliseconds(300);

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

    /// Called when requests may have waited for `delay` until `now`, and repeatedly while that continues.
    /// Lets each lease last for the same time from now on, but not for more than its duration.
    /// `grants`: the ids, durations in seconds and timestamps of the grants that are not applied yet.
    pub fn extend(
        &mut self,
        leases: &Leases,
        grants: impl IntoIterator<Item = (LeaseId, u64, ClusterTime)>,
        now: ClusterTime,
        delay: Span,
    ) {
        let mut granted = Leases::default();
        for (id, seconds, time) in grants.into_iter().filter(|(id, ..)| leases.get(*id).is_none()) {
            let new = Lease { seconds, expires_at: Lease { seconds, expires_at: time }.end_after(time) };
            // It is unknown which of several grants with one id succeeds, so assume the shortest lease.
            let other = granted.get(id).unwrap_or(new);
            let expires_at = new.expires_at.min(other.expires_at);
            granted.insert(id, Lease { seconds: seconds.min(other.seconds), expires_at });
        }
        self.extend_ending(leases, now, delay);
        self.extend_ending(&granted, now, delay);
        self.has_unlogged_grants = granted.ids().any(|id| self.unlogged.contains(&id));
        self.delayed_grants = granted;
        if self.times.len().max(self.extensions.len()) > 2 * leases.ids().len() {
            self.remove_outdated(leases);
        }
    }

    fn extend_ending(&mut self, leases: &Leases, now: ClusterTime, delay: Span) {
        let delay_ms = delay.max(DELAY_MIN).0 / 1_000;
        let wanted = ClusterTime(now.0.saturating_add(delay_ms));
        for (_, id) in leases.ended(wanted) {
            // A lease that an entry is going to delete must not be confirmed to a client again.
            let Some(lease) = self.find(leases, id, self.last_entry) else { continue };
            let earlier = self.extensions.get(&id).filter(|earlier| earlier.end == lease.expires_at);
            let original_end = earlier.map_or(lease.expires_at, |earlier| earlier.original_end);
            let longest_delay_ms = earlier.map_or(0, |earlier| earlier.longest_delay_ms).max(delay_ms);
            let latest = ClusterTime(original_end.0.saturating_add(longest_delay_ms * DELAYS_MAX));
            let end = wanted.min(latest).min(lease.end_after(now));
            if end > lease.expires_at {
                self.extensions.insert(id, Extension { original_end, end, longest_delay_ms });
                self.times.insert(id, ClusterTime(end.0.saturating_sub(lease.seconds.saturating_mul(1_000))));
                self.unlogged.insert(id);
            }
        }
    }

    /// Whether renewals are due for leases that the store may not contain yet.
    pub fn has_unlogged_grants(&self) -> bool {
        self.has_unlogged_grants
    }

    /// Must be called for each entry that the leader proposes, with its timestamp.
    pub fn record_entry(&mut self, time: ClusterTime) {
        self.last_entry = self.last_entry.max(time);
    }

    /// Returns the renewals that must be written to the log before an entry with the timestamp `now`, because
    /// a lease would end without them. Their log entry must have the returned timestamp, at which no lease
    /// ends yet. When they are in the log, [`Renewals::set_logged`] must be called.
    pub fn due(&self, leases: &Leases, now: ClusterTime) -> Option<(ClusterTime, LoggedRenewals)> {
        if self.all.is_none() {
            // With the lowest timestamp, the entry does not advance the clock, so it ends no lease.
            return Some((ClusterTime::default(), LoggedRenewals::All(now)));
        }
        let renewals =
            || LoggedRenewals::Some(self.unlogged.iter().map(|id| (*id, self.times[id])).collect());
        if self.has_unlogged_grants {
            return Some((ClusterTime::default(), renewals()));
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
        Some((before_first_end, renewals()))
    }

    /// Must be called when the log contains the renewals that [`Renewals::due`] has returned.
    pub fn set_logged(&mut self, renewals: &LoggedRenewals) {
        self.has_unlogged_grants = false;
        match renewals {
            LoggedRenewals::All(time) => self.all = Some(*time),
            LoggedRenewals::Some(_) => self.unlogged.clear(),
        }
    }

    /// Removes the renewals of deleted leases, and those that the store contains.
    fn remove_outdated(&mut self, leases: &Leases) {
        let is_newer = |lease: Lease, time| lease.expires_at < lease.end_after(time);
        let get = |id| leases.get(id).or_else(|| self.delayed_grants.get(id));
        self.times.retain(|id, time| get(*id).is_some_and(|lease| is_newer(lease, *time)));
        self.unlogged.retain(|id| self.times.contains_key(id));
        self.extensions.retain(|id, _| get(*id).is_some());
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

    /// Reports a delay, with both times in milliseconds. Returns the end of the lease.
    fn end_after_delay(renewals: &mut Renewals, now: u64, delay: u64) -> u64 {
        renewals.extend(&leases(), [], ClusterTime(now), Span::milliseconds(delay));
        renewals.find(&leases(), ID, ClusterTime(0)).unwrap().expires_at.0
    }

    #[test]
    fn a_delay_extends_only_a_lease_that_would_end_and_by_at_most_its_duration() {
        assert_eq!(end_after_delay(&mut renewals(), 5_000, 3_000), 11_000);
        assert_eq!(end_after_delay(&mut renewals(), 12_000, 3_000), 15_000);
        let mut renewals = renewals();
        assert_eq!(end_after_delay(&mut renewals, 40_000, 30_000), 50_000);
        let logged = LoggedRenewals::Some(vec![(ID, ClusterTime(40_000))]);
        assert_eq!(renewals.due(&leases(), ClusterTime(40_000)), Some((ClusterTime(10_999), logged)));
    }

    #[test]
    fn a_lease_that_an_entry_ends_is_not_extended() {
        let mut renewals = renewals();
        renewals.record_entry(ClusterTime(11_000));
        assert_eq!(end_after_delay(&mut renewals, 12_000, 3_000), 11_000);
    }

    #[test]
    fn a_delayed_grant_is_extended_again_before_its_first_extension_is_applied() {
        let (mut renewals, none, now) = (renewals(), Leases::default(), ClusterTime(12_000));
        renewals.extend(&none, [(ID, 10, ClusterTime(1_000))], now, Span::milliseconds(3_000));
        let logged = LoggedRenewals::Some(vec![(ID, ClusterTime(5_000))]);
        assert_eq!(renewals.due(&none, now), Some((ClusterTime(0), logged.clone())));
        renewals.set_logged(&logged);
        renewals.record_entry(now);
        assert_eq!(end_after_delay(&mut renewals, 16_000, 4_000), 20_000);
    }

    #[test]
    fn endless_delays_do_not_keep_a_lease_without_renewals() {
        let mut renewals = renewals();
        let last_end = |renewals: &mut Renewals, from| {
            (from..60).map(|second| end_after_delay(renewals, second * 1_000, 1_000)).max()
        };
        assert_eq!(last_end(&mut renewals, 2), Some(19_000));
        assert_eq!(renewals.renew(&leases(), ID, ClusterTime(18_000)), Some(10));
        assert_eq!(last_end(&mut renewals, 18), Some(36_000));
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
