//! The leases that a leader has granted to followers (R20); see `lease`.
//!
//! A holder that keeps a commit waiting for a heartbeat interval is asked to release its lease. If it does
//! not reply, the commit waits for the end of the lease. The holder then gets no lease for some time.

use quorate_base::time::{Instant, Span};

use super::config::{Config, allow_for_drift};
use super::lease::{LeaseMessage, LeaseStep};
use super::node::{Raft, Role};
use super::types::{Index, NodeId};

/// The first penalty of a slow holder, in election timeouts. Each further one is twice as long.
const PENALTY_MIN: u64 = 10;

/// The longest penalty. Earlier ones are forgotten after the same time without one.
const PENALTY_MAX: u64 = 640;

/// The followers that have asked this leader for a lease. A lease outlasts the membership of its holder.
#[derive(Debug, Default)]
pub(super) struct Grants(Vec<Applicant>);

#[derive(Debug)]
struct Applicant {
    id: NodeId,
    process: u64,
    /// The latest time in a request or release of this process. Earlier ones are outdated.
    latest: Option<Instant>,
    /// Whether that was a request, and has no reply yet.
    is_asking: bool,
    /// The last entry that this process has received.
    received: Index,
    grant: Option<Grant>,
    penalty: Penalty,
}

/// The latest time for which a slow holder has got no lease.
#[derive(Clone, Copy, Debug, Default)]
struct Penalty {
    duration: Span,
    end: Instant,
}

impl Penalty {
    /// The penalty after this one.
    fn next(self, now: Instant, config: &Config) -> Penalty {
        let [shortest, longest] = [PENALTY_MIN, PENALTY_MAX].map(|it| config.election_timeout.times(it));
        let is_repeated = now < self.end + longest;
        let duration = if is_repeated { self.duration.times(2).clamp(shortest, longest) } else { shortest };
        Penalty { duration, end: now + duration }
    }
}

/// A lease that may be in use.
#[derive(Debug, Default)]
struct Grant {
    end: Instant,
    /// An entry whose commit waits for the holder, and when the holder counts as slow without it.
    awaited: Option<(Index, Instant)>,
    is_revoked: bool,
}

impl Grants {
    pub(super) fn holders(&self) -> impl Iterator<Item = NodeId> {
        self.0.iter().filter(|it| it.grant.is_some()).map(|it| it.id)
    }

    /// Whether no follower can have a lease.
    pub(super) fn is_empty(&self) -> bool {
        self.holders().next().is_none()
    }

    /// When the next lease ends, or its holder becomes slow.
    pub(super) fn next_event(&self) -> Option<Instant> {
        let next = |it: &Grant| it.awaited.map_or(it.end, |(_, slow_at)| slow_at.min(it.end));
        self.0.iter().filter_map(|it| it.grant.as_ref()).map(next).min()
    }

    /// On a leader, records a message of the follower `id` about its read lease: a request, a receipt for
    /// entries, or a release. The list has one `Applicant` for each follower that has sent such a message.
    /// Only members are added, but a removed member stays in the list until its lease ends.
    pub(super) fn receive(&mut self, id: NodeId, is_member: bool, message: LeaseMessage) {
        let LeaseMessage { process, step, .. } = message;
        if is_member && self.0.iter().all(|it| it.id != id) {
            self.0.push(Applicant::new(id, process));
        }
        let Some(it) = self.0.iter_mut().find(|it| it.id == id) else { return };

        // Another process id means that the follower has restarted. The lease of the earlier process must end
        // first, because the two may have received different entries. A `penalty`, the time for which a slow
        // follower gets no lease, outlasts the restart.
        if it.process != process {
            if it.grant.is_some() {
                return;
            }
            *it = Applicant { penalty: it.penalty, ..Applicant::new(id, process) };
        }

        // `last` is the end of the follower's log. Commits wait until all lease holders have `received` them.
        match step {
            LeaseStep::Request(at, last) if it.latest < Some(at) => {
                (it.latest, it.is_asking, it.received) = (Some(at), true, it.received.max(last));
            }
            LeaseStep::Receipt(last) => it.received = it.received.max(last),
            LeaseStep::Release(at) if it.latest <= Some(at) => {
                (it.latest, it.is_asking, it.grant) = (Some(at), false, None);
            }
            // A request or release whose time `at` is outdated, or a step that only a leader sends.
            _ => {}
        }
    }

    /// Forgets the leases that have ended.
    pub(super) fn expire(&mut self, now: Instant) {
        for it in &mut self.0 {
            it.grant.take_if(|grant| grant.end <= now);
        }
    }

    /// The last entry that all holders have, of those up to `replicated`. The others begin to wait.
    pub(super) fn limit_commit(&mut self, replicated: Index, slow_at: Instant) -> Index {
        let mut limit = replicated;
        for Applicant { received, grant, .. } in &mut self.0 {
            let Some(grant) = grant else { continue };
            grant.awaited.take_if(|(index, _)| index <= received);
            if *received < replicated && !grant.is_revoked {
                grant.awaited.get_or_insert((replicated, slow_at));
            }
            limit = limit.min(*received);
        }
        limit
    }
}

impl Applicant {
    fn new(id: NodeId, process: u64) -> Applicant {
        let penalty = Penalty::default();
        Applicant { id, process, latest: None, is_asking: false, received: Index(0), grant: None, penalty }
    }

    /// Revokes the lease if its holder is slow, or if it `must_end`. Repeats that if the holder asks again.
    fn revoke(&mut self, now: Instant, must_end: bool, config: &Config) -> Option<LeaseStep> {
        let grant = self.grant.as_mut()?;
        let is_slow = grant.awaited.take_if(|(_, at)| *at <= now).is_some_and(|it| self.received < it.0);
        if is_slow {
            self.penalty = self.penalty.next(now, config);
        }
        let is_due = is_slow || if grant.is_revoked { self.is_asking } else { must_end };
        grant.is_revoked |= is_due;
        is_due.then_some(LeaseStep::Revoke { penalty: is_slow.then_some(self.penalty.duration) })
    }

    /// Answers the request with a lease that ends before `end`, even if the holder's clock is slow.
    fn grant(&mut self, now: Instant, end: Instant, commit: Index) -> Option<LeaseStep> {
        let requested_at = self.latest.filter(|_| self.is_asking && self.penalty.end <= now && now < end)?;
        let grant = self.grant.get_or_insert_default();
        grant.end = grant.end.max(end);
        Some(LeaseStep::Grant { requested_at, duration: allow_for_drift(end - now), commit })
    }
}

impl Raft {
    /// The followers to which this leader has granted a lease.
    pub fn lease_holders(&self) -> impl Iterator<Item = NodeId> {
        self.as_leader().into_iter().flat_map(|leader| leader.grants.holders())
    }

    /// On a leader, answers the followers' requests for read leases (R20), and revokes the leases of
    /// followers that are slow or removed. During a leadership transfer, it revokes all. Unless `may_grant`,
    /// no lease is granted or renewed.
    pub(super) fn answer_holders(
        &mut self,
        now: Instant,
        may_grant: bool,
        mut send: impl FnMut(NodeId, LeaseMessage),
    ) {
        // A follower's lease ends with the leader's own. The lease of a single voter has no end, so `longest`
        // limits it. An `end` of `now` means that no lease can be granted.
        let longest = now + self.config.lease_duration();
        let end = self.leader_lease().filter(|_| may_grant).map_or(now, |own| own.min(longest));

        let Role::Leader(leader) = &mut self.role else { return };
        let (term, members) = (self.hard_state.term, self.memberships.active());

        // The list has the followers that have asked for a lease. A removed one stays until its lease ends.
        leader.grants.0.retain(|it| it.grant.is_some() || members.get(it.id).is_some());

        for it in &mut leader.grants.0 {
            let must_end = leader.transfer.is_some() || members.get(it.id).is_none();
            // Commits wait for every follower with a lease, so a follower that is behind gets no new one.
            let keeps_up = || {
                let follower = leader.followers.iter().find(|follower| follower.id == it.id);
                follower.is_some_and(|follower| follower.keeps_up(now, &self.log, &self.config))
            };
            let is_suitable = !must_end && (it.grant.is_some() || it.is_asking && keeps_up());

            // The follower gets at most one message: a revocation if one is due, or else a grant if it is
            // suitable and has asked. A request that is not granted now is dropped; the follower asks again.
            let revocation = it.revoke(now, must_end, &self.config);
            let step = revocation.or_else(|| is_suitable.then(|| it.grant(now, end, self.commit))?);
            it.is_asking = false;
            step.into_iter().for_each(|step| send(it.id, LeaseMessage { term, process: it.process, step }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_penalty_of_a_slow_holder_doubles_until_it_is_forgotten() {
        let (config, mut holder) = (Config::new(NodeId(1), Vec::new()), Applicant::new(NodeId(2), 1));
        let mut now = Instant(0);
        let penalties = [0, 0, 600, 0, 0, 0, 0, 0, 640].map(|quiet| {
            now = now + config.election_timeout.times(quiet);
            (holder.latest, holder.is_asking, holder.grant) = (Some(now), true, None);
            assert!(holder.grant(now, Instant(u64::MAX), Index(0)).is_some());
            holder.grant.as_mut().unwrap().awaited = Some((Index(1), now));
            let Some(LeaseStep::Revoke { penalty: Some(penalty) }) = holder.revoke(now, false, &config)
            else {
                panic!("the holder is slow");
            };
            now = now + penalty;
            assert_eq!(holder.grant(Instant(now.0 - 1), Instant(u64::MAX), Index(0)), None);
            penalty.0 / config.election_timeout.0
        });
        assert_eq!(penalties, [10, 20, 40, 80, 160, 320, 640, 640, 10]);
    }
}
