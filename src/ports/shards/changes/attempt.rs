//! The steps of one change.

use std::collections::BTreeSet;

use quorate_base::limits::SHARED_ITEMS_PER_REQUEST;
use quorate_base::time::{Instant, Now, Span};
use quorate_commands::{Batch, ItemScope};
use quorate_group::pending::additional_timeout;
use quorate_group::{ClusterView, Outcome, SharedChange, UNKNOWN_SHARDS};
use quorate_store::shards::{Exchange, Item, Items, Shard, ShardId};
use quorate_store::{Rule, Store, Value};

use super::lock::Lock;
use super::poll::{Poll, ScopedVersions, newer};
use super::requests::Requests;
use crate::link::decode_reply;

/// How long a step waits for a shard. That is enough for an election.
const PATIENCE: Span = Span::milliseconds(4_000);

/// How long a request that changes nothing waits for a shard, which may have newer items.
const GRACE: Span = Span::milliseconds(250);

/// A change is refused if it was not submitted within this time.
pub(super) const WAIT_MAX: Span = Span::milliseconds(9_000);

pub(super) const BUSY: &str =
    "TRYAGAIN nothing was done: earlier changes of users, functions or settings have not reached all shards";

const INTERRUPTED: &str = "TRYAGAIN nothing was done: this node is leaving its shard";

/// How many shards an error names.
const NAMED_MAX: usize = 5;

#[derive(Debug)]
pub(super) struct Attempt {
    pub(super) change: SharedChange,
    /// The outcome in the own shard.
    pub(super) outcome: Option<Outcome>,
    /// Whether the change must not be submitted any more.
    pub(super) is_abandoned: bool,
    phase: Phase,
    /// That of the present phase.
    poll: Poll,
    lock: Lock,
    /// The shards that have not answered in time. They are not asked again.
    silent: BTreeSet<ShardId>,
    /// The versions in the own shard before the change.
    before: ScopedVersions,
    /// The state in which the request was last found to need all shards.
    last_trial: Option<TrialState>,
}

/// What decides whether a request changes nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct TrialState {
    digest: u64,
    confirmed_counter: u64,
    /// Whether the shards that have not answered are down, and not just slow.
    are_down: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Phase {
    /// Finds the shards that answer, so that the lock is not held while this node waits for the others.
    Probing,
    Locking,
    /// Checks that the own shard has the latest versions.
    Comparing,
    /// It has not, so it gets them from another one.
    Fetching,
    Storing,
    Executing,
    /// Waits until the leader has sent the new versions to all shards.
    Confirming,
    /// Tells all shards that the change is confirmed. With the number of the missing responses.
    Announcing(usize),
}

/// What a phase leads to.
enum Next {
    Wait,
    Enter(Phase),
    End(Outcome),
}

impl Attempt {
    pub(super) fn new(now: Instant, change: SharedChange, store: &Store) -> Attempt {
        Attempt {
            poll: Poll::new(now, &change.scope, store),
            change,
            outcome: None,
            is_abandoned: false,
            phase: Phase::Probing,
            lock: Lock::default(),
            silent: BTreeSet::new(),
            before: ScopedVersions::new(),
            last_trial: None,
        }
    }

    /// Takes the next steps. After the last one, returns the outcome for the client.
    pub(super) fn proceed(
        &mut self,
        now: Now,
        mut responses: Vec<(ShardId, Option<Value>)>,
        requests: &mut Requests,
        cluster: &mut ClusterView<'_>,
    ) -> Option<Outcome> {
        self.lock.renew(now.monotonic, requests);
        let outcome = loop {
            let shard = cluster.store().shard().cloned();
            let is_submitted = self.phase >= Phase::Executing;
            let next = match shard.filter(|it| is_submitted || !self.is_abandoned && !it.has_left()) {
                None if is_submitted => break self.outcome.take()?,
                None => break Outcome::Failed(INTERRUPTED.into()),
                Some(_) if !is_submitted && self.change.arrived_at + WAIT_MAX <= now.monotonic => {
                    break Outcome::Failed(BUSY.into());
                }
                Some(shard) => self.step(now, &shard, &std::mem::take(&mut responses), requests, cluster),
            };
            match next {
                Next::Wait => return None,
                Next::End(outcome) => break outcome,
                Next::Enter(phase) => self.phase = phase,
            }
            self.poll = Poll::new(now.monotonic, &self.change.scope, cluster.store());
        };
        requests.begin_round();
        // Closing the connections releases the lock, too, and ends the long pauses after many failures.
        if self.silent.is_empty() {
            self.lock.release(requests);
        } else {
            requests.close(cluster);
        }
        Some(outcome)
    }

    fn step(
        &mut self,
        now: Now,
        shard: &Shard,
        responses: &[(ShardId, Option<Value>)],
        requests: &mut Requests,
        cluster: &mut ClusterView<'_>,
    ) -> Next {
        match (self.phase, responses.first().map(|(_, reply)| reply.as_ref())) {
            (Phase::Probing | Phase::Comparing | Phase::Confirming, _) => {
                let has_ended = self.collect_answers(now, shard, responses, requests, cluster);
                // After a pause of the process, the client may have given up.
                if cluster.is_resuming() {
                    return Next::Wait;
                }
                if let Some(batch) = self.try_without_changes(now, shard, cluster) {
                    self.change.batch.request.batch = batch;
                    // Otherwise the requests for the missing shards would pile up.
                    requests.close(cluster);
                    cluster.submit_shared_change(now, &self.change);
                    return Next::Enter(Phase::Executing);
                }
                if !has_ended {
                    return Next::Wait;
                }
                requests.begin_round();
                self.evaluate(now, shard, requests, cluster)
            }
            (Phase::Locking, response) => {
                response.into_iter().for_each(|reply| self.lock.handle(now.monotonic, reply));
                let may_begin = self.lock.acquire(now.monotonic, shard, requests);
                if may_begin { Next::Enter(Phase::Comparing) } else { Next::Wait }
            }
            (Phase::Fetching | Phase::Storing, None) => Next::Wait,
            (Phase::Fetching, Some(reply)) => {
                let Some(items) = reply.and_then(decode_reply) else { return Next::Enter(Phase::Comparing) };
                requests.exchange(now, shard.id, Exchange::Put(items), cluster);
                Next::Enter(Phase::Storing)
            }
            (Phase::Storing, Some(Some(Value::Text(refusal)))) => {
                Next::End(Outcome::Failed(format!("ERR nothing was done: this shard {refusal}").into()))
            }
            (Phase::Storing, Some(_)) => Next::Enter(Phase::Comparing),
            (Phase::Executing, _) => match self.replies_to_changes().count() {
                0 => self.outcome.take().map_or(Next::Wait, Next::End),
                _ => Next::Enter(Phase::Confirming),
            },
            (Phase::Announcing(missing), _) => {
                self.phase = Phase::Announcing(missing.saturating_sub(responses.len()));
                // The leader of a shard that misses the announcement compares the items itself.
                let waits = missing > responses.len() && now.monotonic < self.poll.began_at + GRACE;
                self.outcome.take_if(|_| !waits).map_or(Next::Wait, Next::End)
            }
        }
    }

    /// The commands to submit instead, if shards do not answer, and the request changes nothing.
    fn try_without_changes(
        &mut self,
        now: Now,
        shard: &Shard,
        cluster: &mut ClusterView<'_>,
    ) -> Option<Batch> {
        let (answers, store) = (&self.poll.answers, cluster.store());
        let own = answers.get(&shard.id).filter(|_| self.phase == Phase::Probing)?;
        let missing = || shard.directory.shards().map(|(id, _)| id).filter(|id| !answers.contains_key(id));
        let are_down = missing().all(|id| shard.unreachable.contains(&id) || self.silent.contains(&id));
        let state = TrialState {
            digest: store.versions().digest(),
            confirmed_counter: store.confirmed_counter(),
            are_down,
        };
        let has_waited = missing().next().is_some() && self.change.arrived_at + GRACE <= now.monotonic;
        // Only a majority can know that no access was granted, which the request would have to revoke.
        let is_up_to_date = self.poll.digests.get(&shard.id) == Some(&state.digest)
            && answers.values().all(|other| other == own)
            && (!self.change.scope.has_users() || self.has_majority(shard) && !self.poll.has_met_joining);
        if !has_waited || !is_up_to_date || self.last_trial == Some(state) {
            return None;
        }
        self.last_trial = Some(state);
        // Other nodes may be configured with another limit, so setting that of this node is worth a wait.
        let configured = are_down.then(|| cluster.info(now).keyspace.configured_limit);
        ItemScope::without_changes(cluster.store(), &self.change.batch.request.batch, configured)
    }

    /// Returns whether each shard has answered, or is silent.
    fn collect_answers(
        &mut self,
        now: Now,
        shard: &Shard,
        responses: &[(ShardId, Option<Value>)],
        requests: &mut Requests,
        cluster: &mut ClusterView<'_>,
    ) -> bool {
        for (from, reply) in responses {
            self.poll.handle(now.monotonic, *from, reply.as_ref(), &self.change.scope);
        }
        if self.phase == Phase::Confirming
            && let Some(own) = self.poll.answers.get(&shard.id).cloned()
        {
            self.poll.answers.retain(|_, other| newer(&own, other).next().is_none());
        }
        let shards = shard.directory.shards().map(|(id, _)| id).filter(|id| !self.silent.contains(id));
        let missing = self.poll.ask(now, shards, requests, cluster);
        let deadline = self.poll.began_at + PATIENCE + additional_timeout(self.change.batch.bytes());
        let is_behind = self.phase == Phase::Confirming && cluster.lacks_shards();
        let has_ended = missing.is_empty() && !is_behind || deadline <= now.monotonic;
        if has_ended {
            self.silent.extend(missing);
        }
        has_ended
    }

    /// Decides what follows a poll.
    fn evaluate(
        &mut self,
        now: Now,
        shard: &Shard,
        requests: &mut Requests,
        cluster: &mut ClusterView<'_>,
    ) -> Next {
        if self.phase == Phase::Confirming {
            let doubt = self.doubt(shard.id).map(|it| format!("UNCERTAIN the change was executed, but {it}"));
            if let Some(error) = doubt.or_else(|| cluster.lacks_shards().then(|| UNKNOWN_SHARDS.to_owned())) {
                let error = Value::Error(error.into());
                self.replies_to_changes().for_each(|reply| *reply = error.clone());
            } else if let Some(&digest) = self.poll.digests.get(&shard.id)
                && self.poll.digests.values().all(|other| *other == digest)
                && cluster.store().version().has(Rule::ConfirmedItems)
            {
                for id in self.poll.digests.keys() {
                    let items = Items(vec![Item::confirmation(shard.id, digest)]);
                    requests.exchange(now, *id, Exchange::Put(items), cluster);
                }
                return Next::Enter(Phase::Announcing(self.poll.digests.len()));
            }
            return Next::End(self.outcome.take().expect("it has begun this phase"));
        }
        let answers = &self.poll.answers;
        let Some(own) = answers.get(&shard.id).filter(|_| self.has_majority(shard)) else {
            let error = format!(
                "TRYAGAIN nothing was done: a change of users, functions or settings needs this shard and a \
                 majority of all; not available: {}",
                self.silent_names()
            );
            return Next::End(Outcome::Failed(error.into()));
        };
        if self.phase == Phase::Probing {
            self.lock = Lock::among(answers.keys().copied());
            return Next::Enter(Phase::Locking);
        }
        if let Some((source, other)) = answers.iter().find(|(_, other)| newer(other, own).next().is_some()) {
            let names = newer(other, own).take(SHARED_ITEMS_PER_REQUEST).map(|(name, _)| name.clone());
            requests.exchange(now, *source, Exchange::Fetch(names.collect()), cluster);
            return Next::Enter(Phase::Fetching);
        }
        self.before = own.clone();
        cluster.submit_shared_change(now, &self.change);
        Next::Enter(Phase::Executing)
    }

    /// Whether more than half of the shards answer, or half with the first one. Any two such sets overlap.
    fn has_majority(&self, shard: &Shard) -> bool {
        let answers = || shard.directory.shards().map(|(id, _)| self.poll.answers.contains_key(&id));
        let has_first = answers().next() == Some(true);
        2 * answers().filter(|has_answered| *has_answered).count() + usize::from(has_first)
            > answers().count()
    }

    /// Why the change cannot be confirmed.
    fn doubt(&self, own_id: ShardId) -> Option<String> {
        let is_uncontested = self.poll.answers.get(&own_id).is_some_and(|own| {
            newer(own, &self.before).all(|(_, version)| version.shard == own_id)
                && self.poll.answers.values().all(|other| other == own)
        });
        if !is_uncontested {
            return Some("a concurrent one in another shard may have replaced it".to_owned());
        }
        let text = || format!("these shards get it only when they are available: {}", self.silent_names());
        (!self.silent.is_empty()).then(text)
    }

    fn silent_names(&self) -> String {
        let names = self.silent.iter().take(NAMED_MAX).map(ToString::to_string);
        names.chain((self.silent.len() > NAMED_MAX).then(|| "...".to_owned())).collect::<Vec<_>>().join(", ")
    }

    fn replies_to_changes(&mut self) -> impl Iterator<Item = &mut Value> {
        self.outcome
            .iter_mut()
            .flat_map(|outcome| outcome.replies_to_changes(&self.change.batch.request.batch))
    }
}
