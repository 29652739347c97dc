//! Asks shards for the versions of some items. Each answer comes from a log entry, so it is up to date.

use std::collections::BTreeMap;

use quorate_base::time::{Instant, Now, Span};
use quorate_commands::ItemScope;
use quorate_group::ClusterView;
use quorate_store::shards::{Exchange, ItemName, ShardId, Summary, Version, Versions};
use quorate_store::{Store, Value};

use super::requests::Requests;
use crate::link::decode_reply;

/// The longest pause before a shard is asked again.
const PAUSE_MAX: Span = Span::milliseconds(100);

/// The versions of the items in the scope of a change.
pub(super) type ScopedVersions = BTreeMap<ItemName, Version>;

/// The items that are newer in `one` than in `other`.
pub(super) fn newer<'a>(
    one: &'a ScopedVersions,
    other: &'a ScopedVersions,
) -> impl Iterator<Item = (&'a ItemName, &'a Version)> {
    one.iter().filter(|(name, version)| other.get(*name) < Some(*version))
}

fn select(versions: &Versions, scope: &ItemScope) -> ScopedVersions {
    versions.iter().filter(|(name, _)| scope.contains(name)).cloned().collect()
}

#[derive(Debug)]
pub(super) struct Poll {
    pub(super) began_at: Instant,
    /// The digest and the versions on this node at that time. A shard with the same ones does not send them.
    local: (u64, ScopedVersions),
    pub(super) answers: BTreeMap<ShardId, ScopedVersions>,
    /// The digests of all versions in the shards that have answered.
    pub(super) digests: BTreeMap<ShardId, u64>,
    /// Whether a shard has replied that it is joining. It may still have users of its own.
    pub(super) has_met_joining: bool,
    /// When a shard that was asked may be asked again; `None` until it has responded.
    next_questions: BTreeMap<ShardId, Option<Instant>>,
}

impl Poll {
    pub(super) fn new(now: Instant, scope: &ItemScope, store: &Store) -> Poll {
        let local = (store.versions().digest(), select(store.versions(), scope));
        Poll {
            began_at: now,
            local,
            answers: BTreeMap::new(),
            digests: BTreeMap::new(),
            has_met_joining: false,
            next_questions: BTreeMap::new(),
        }
    }

    pub(super) fn handle(&mut self, now: Instant, from: ShardId, reply: Option<&Value>, scope: &ItemScope) {
        self.next_questions.insert(from, Some(now + (now - self.began_at).divided(4).min(PAUSE_MAX)));
        let Some(Summary { is_joining, versions, .. }) = reply.and_then(decode_reply) else { return };
        self.has_met_joining |= is_joining;
        if !is_joining {
            self.digests.insert(from, versions.as_ref().map_or(self.local.0, Versions::digest));
            self.answers.insert(from, versions.map_or_else(|| self.local.1.clone(), |it| select(&it, scope)));
        }
    }

    /// Asks those of these shards whose answers are missing, and returns them.
    pub(super) fn ask(
        &mut self,
        now: Now,
        shards: impl Iterator<Item = ShardId>,
        requests: &mut Requests,
        cluster: &mut ClusterView<'_>,
    ) -> Vec<ShardId> {
        let missing: Vec<ShardId> = shards.filter(|id| !self.answers.contains_key(id)).collect();
        // A recovered copy that has not claimed its shard may be a rehearsal. The others count as down.
        let copy = cluster.store().shard().filter(|own| !own.old_nodes().is_empty()).map(|own| own.id);
        for id in missing.iter().filter(|id| copy.is_none_or(|own| own == **id)) {
            let next = self.next_questions.entry(*id).or_insert(Some(now.monotonic));
            if next.take_if(|next| *next <= now.monotonic).is_some() {
                let question = Exchange::Compare { digest: self.local.0, lists_scripts: false };
                requests.exchange(now, *id, question, cluster);
            }
        }
        missing
    }
}
