//! Gives all shards the same users, functions and settings.
//!
//! A leader sends the changes of its own shard to all others. It compares the versions with another shard
//! after its election, after a failure, before a move, and when a shard has joined or left. Then it sends
//! what is newer here, fetches what is newer there, and compares again. If that changes nothing, the two
//! cannot agree: it reports why, and tries again only when an item changes.
//!
//! The node that makes a change usually tells all shards when it is confirmed. If items stay unconfirmed, the
//! leader compares them with all shards, and confirms them for its own.

use std::collections::{BTreeMap, BTreeSet};

use quorate_base::limits::SHARED_ITEMS_PER_REQUEST;
use quorate_base::time::Now;
use quorate_group::ClusterView;
use quorate_store::shards::{
    Exchange, Item, ItemName, Items, Operation, Shard, ShardId, Summary, Version, Versions,
};
use quorate_store::{DEFAULT_USER, Rule, Store, Value};

use crate::contacts::{Contacts, Purpose};
use crate::link::decode_reply;
use crate::own_requests::{OwnRequests, Task};

/// For how many checks of the leader items stay unconfirmed before it compares them.
const QUIET_CHECKS: u8 = 2;

/// Which shards need what.
#[derive(Debug, Default)]
pub(crate) struct Sharing {
    partners: BTreeMap<ShardId, Partner>,
    /// The digest and the highest counter of the own versions in the last turn.
    seen: (u64, u64),
    /// How often [`Sharing::retry`] was called since they have changed.
    quiet_checks: u8,
    was_joining: bool,
    /// See [`Sharing::is_complete`].
    is_complete: bool,
    /// The receiver and the number of the departure.
    departure: Option<(ShardId, u64)>,
    /// The shard from which items are fetched. There is one at a time, because the others have the same.
    source: Option<ShardId>,
    /// What it has sent, until that is submitted to the own log.
    fetched: Option<Items>,
}

/// Another shard.
#[derive(Debug, Default)]
struct Partner {
    step: Step,
    /// Whether no comparison has to follow after `to_send` and `to_fetch`.
    is_compared: bool,
    to_send: BTreeSet<ItemName>,
    to_fetch: BTreeMap<ItemName, Version>,
    /// The digests of both shards in the last comparison, if they were different.
    difference: Option<(u64, u64)>,
    /// The digest of the own versions in the last comparison, if this shard had the same.
    agreed: Option<u64>,
    /// Why the last item was not stored, here or there.
    refusal: Option<String>,
    preparation: Preparation,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
enum Step {
    #[default]
    Idle,
    Paused,
    Comparing {
        digest: u64,
        lists_scripts: bool,
    },
    Sending,
    Fetching,
}

/// Whether a shard has what it needs to serve the slots of this one, including the loaded scripts.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
enum Preparation {
    #[default]
    Done,
    Needed,
    /// What it lacks is in `to_send`, or on the way.
    Sending,
}

impl Sharing {
    /// Whether the departure must not begin yet.
    pub(crate) fn holds_departure(&self) -> bool {
        let receiver = self.departure.and_then(|(to, _)| self.partners.get(&to));
        receiver.is_some_and(|receiver| receiver.preparation != Preparation::Done)
    }

    /// Whether this shard has all items of one that is not joining.
    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Why a shard has other items than this one.
    pub(crate) fn problem(&self) -> Option<String> {
        let stuck = self.partners.values().filter(|partner| partner.difference.is_some());
        stuck.filter(|it| it.is_compared && it.step == Step::Idle).find_map(|it| it.refusal.clone())
    }

    /// Repeats the requests that were refused.
    pub(crate) fn retry(&mut self) {
        self.partners.values_mut().filter(|it| it.step == Step::Paused).for_each(|it| it.step = Step::Idle);
        self.quiet_checks = self.quiet_checks.saturating_add(1);
    }

    /// Handles the response of another shard.
    pub(crate) fn handle(&mut self, from: ShardId, reply: Option<&Value>, store: &Store) {
        let partner = self.partners.entry(from).or_default();
        let step = std::mem::take(&mut partner.step);
        let handled = reply.and_then(|reply| match step {
            Step::Comparing { digest, lists_scripts } => {
                let summary: Summary = decode_reply(reply)?;
                partner.agreed = (!summary.is_joining && summary.versions.is_none()).then_some(digest);
                partner.compare(&summary, lists_scripts, store);
                self.is_complete |= !summary.is_joining && !lacks_any(store.versions(), &summary);
                Some(())
            }
            Step::Fetching => {
                let items: Items = decode_reply(reply)?;
                partner.to_fetch.retain(|name, _| items.0.last().is_some_and(|last| *name > last.name));
                (partner.step, self.fetched) = (Step::Fetching, Some(items));
                Some(())
            }
            _ => partner.note_stored(&format!("the shard {from}"), reply),
        });
        if handled.is_none() {
            // After a failure of the connection, `Contacts` makes the pause.
            partner.begin_again(if reply.is_some() { Step::Paused } else { Step::Idle });
            self.source.take_if(|source| *source == from);
        }
    }

    /// Handles the reply to an operation in the own log.
    pub(crate) fn handle_own(&mut self, reply: Option<&Value>) {
        let Some(partner) = self.source.take().and_then(|source| self.partners.get_mut(&source)) else {
            return;
        };
        match reply.and_then(|reply| partner.note_stored("this shard", reply)) {
            Some(()) => partner.step = Step::Idle,
            None => partner.begin_again(Step::Paused),
        }
    }

    /// Takes the next steps.
    pub(crate) fn proceed(
        &mut self,
        now: Now,
        shard: &Shard,
        (own, contacts): (&mut OwnRequests, &mut Contacts),
        cluster: &mut ClusterView<'_>,
    ) {
        let store = cluster.store();
        self.follow_shards(shard);
        self.follow_versions(shard.id, store.versions());
        let is_agreed = self.seek_agreement(store);
        for (id, partner) in &mut self.partners {
            if let Some(exchange) = partner.next_request(store, self.source.is_none()) {
                self.source = self.source.or((partner.step == Step::Fetching).then_some(*id));
                contacts.send(*id, Purpose::Sharing, Operation::Share(exchange));
            }
        }
        if let Some(items) = self.fetched.take_if(|_| own.is_free(Task::Share)) {
            own.submit(now, Task::Share, &Operation::Share(Exchange::Put(items)), cluster);
        }
        if is_agreed {
            let items = Items(vec![Item::confirmation(shard.id, self.seen.0)]);
            own.submit(now, Task::ConfirmItems, &Operation::Share(Exchange::Put(items)), cluster);
        }
    }

    /// Returns whether there are unconfirmed items that all shards have. Plans the comparisons for that.
    fn seek_agreement(&mut self, store: &Store) -> bool {
        let (digest, latest) = self.seen;
        if !store.version().has(Rule::ConfirmedItems)
            || self.was_joining
            || latest <= store.confirmed_counter()
        {
            return false;
        }
        if self.quiet_checks >= QUIET_CHECKS {
            self.quiet_checks = 0;
            let unknown = self.partners.values_mut().filter(|it| it.agreed != Some(digest));
            unknown.filter(|it| it.difference.is_none()).for_each(|it| it.is_compared = false);
        }
        self.partners.values().all(|partner| partner.agreed == Some(digest))
    }

    fn follow_shards(&mut self, shard: &Shard) {
        let count = self.partners.len();
        self.partners.retain(|id, _| shard.directory.contains(*id));
        // A shard that has left may have sent its last changes only to some.
        if self.partners.len() < count {
            self.partners.values_mut().for_each(|partner| partner.is_compared = false);
        }
        for (id, _) in shard.directory.shards().filter(|(id, _)| *id != shard.id) {
            self.partners.entry(id).or_default();
        }
        let departure = shard.departure.as_ref().map(|departure| (departure.to, departure.number));
        let former = std::mem::replace(&mut self.departure, departure);
        // The former receiver gets the scripts that were loaded during the move.
        for (to, _) in [former, departure].into_iter().flatten().filter(|_| former != departure) {
            if let Some(partner) = self.partners.get_mut(&to) {
                partner.preparation = Preparation::Needed;
            }
        }
    }

    fn follow_versions(&mut self, own: ShardId, versions: &Versions) {
        // The others have not compared their versions with those of this shard while it was joining.
        if std::mem::replace(&mut self.was_joining, versions.is_joining) && !versions.is_joining {
            self.partners.values_mut().for_each(|partner| partner.is_compared = false);
        }
        if self.seen.0 == versions.digest() {
            return;
        }
        self.quiet_checks = 0;
        let (_, counter) = std::mem::replace(&mut self.seen, (versions.digest(), versions.latest()));
        let changed = versions.iter().filter(|(_, it)| it.shard == own && it.counter > counter);
        let changed: Vec<&ItemName> = changed.map(|(name, _)| name).collect();
        for partner in self.partners.values_mut() {
            partner.is_compared &= partner.difference.is_none();
            if partner.is_compared {
                partner.to_send.extend(changed.iter().copied().cloned());
            }
        }
    }
}

/// Whether another shard has a newer item.
fn lacks_any(own: &Versions, other: &Summary) -> bool {
    other.versions.iter().flat_map(Versions::iter).any(|(name, version)| own.lacks(name, *version))
}

impl Partner {
    fn next_request(&mut self, store: &Store, may_fetch: bool) -> Option<Exchange> {
        if self.step != Step::Idle {
            return None;
        }
        let items = store.items(std::iter::from_fn(|| self.to_send.pop_first()));
        if !items.0.is_empty() {
            self.step = Step::Sending;
            return Some(Exchange::Put(items));
        }
        if self.preparation == Preparation::Sending {
            self.preparation = Preparation::Done;
        }
        if !self.to_fetch.is_empty() && !may_fetch {
            return None;
        }
        self.to_fetch.retain(|name, version| store.versions().lacks(name, *version));
        if !self.to_fetch.is_empty() {
            // A new shard must need the password before its clients can read other items. The next
            // comparison finds those again.
            let default = ItemName::User(DEFAULT_USER.into());
            if store.versions().is_joining && self.to_fetch.contains_key(&default) {
                self.to_fetch.retain(|name, _| *name == default);
            }
            self.step = Step::Fetching;
            return Some(Exchange::Fetch(
                self.to_fetch.keys().take(SHARED_ITEMS_PER_REQUEST).cloned().collect(),
            ));
        }
        let lists_scripts = self.preparation == Preparation::Needed;
        (!self.is_compared || lists_scripts).then(|| {
            let digest = store.versions().digest();
            (self.step, self.is_compared) = (Step::Comparing { digest, lists_scripts }, true);
            Exchange::Compare { digest, lists_scripts }
        })
    }

    fn compare(&mut self, summary: &Summary, lists_scripts: bool, store: &Store) {
        if lists_scripts && summary.is_joining {
            self.step = Step::Paused;
        } else if lists_scripts {
            let missing =
                store.scripts().shared().filter(|hash| summary.scripts.binary_search(hash).is_err());
            self.to_send.extend(missing.map(ItemName::Script));
            self.preparation = Preparation::Sending;
        }
        let own = store.versions();
        let other = summary.versions.as_ref().filter(|other| other.digest() != own.digest());
        let difference = other.map(|other| (own.digest(), other.digest()));
        if std::mem::replace(&mut self.difference, difference) == difference {
            return;
        }
        self.refusal = None;
        let Some(other) = other else { return };
        let newer = own.iter().filter(|(name, version)| other.lacks(name, *version));
        self.to_send.extend(newer.map(|(name, _)| name.clone()));
        self.to_fetch = other.iter().filter(|(name, version)| own.lacks(name, *version)).cloned().collect();
        self.is_compared = false;
    }

    /// Handles the reply to [`Exchange::Put`] in this shard or the other one. `None` if it is an error.
    fn note_stored(&mut self, shard: &str, reply: &Value) -> Option<()> {
        if let Value::Text(refusal) = reply {
            (self.refusal, self.is_compared) = (Some(format!("{shard} {refusal}")), false);
        }
        matches!(reply, Value::Okay | Value::Text(_)).then_some(())
    }

    /// Forgets everything after a failure. The next comparison shows what is missing.
    fn begin_again(&mut self, step: Step) {
        let is_prepared = self.preparation == Preparation::Done;
        let preparation = if is_prepared { Preparation::Done } else { Preparation::Needed };
        *self = Partner { step, preparation, ..Partner::default() };
    }
}
