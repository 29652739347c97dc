//! Which clients of a node have subscribed to which channels.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::rc::Rc;

use quorate_base::limits::{SUBSCRIBER_REPORT_BYTES, SUBSCRIPTIONS_BYTES_MAX};
use quorate_raft::NodeId;
use quorate_store::Message;
use quorate_store::subscribers::Count;
pub use quorate_store::subscribers::Kind;
use quorate_wire::resp::number::matches;

use super::other_subscriptions::OtherSubscriptions;

/// The subscriptions of a node, shared by the commands that change them and the code that delivers messages.
pub type SharedSubscriptions = Rc<RefCell<Subscriptions>>;

type ClientsByName = BTreeMap<Rc<[u8]>, Rc<BTreeSet<u64>>>;

/// The subscriptions of all clients of a node.
#[derive(Debug, Default)]
pub struct Subscriptions {
    /// The clients of each channel or pattern, by [`Kind`].
    clients: [ClientsByName; 3],
    /// What each client has subscribed to. Clients without subscriptions are missing.
    names: BTreeMap<u64, Subscriber>,
    /// The approximate size of all subscriptions, in bytes.
    bytes: usize,
    /// The sum of [`name_memory`] for this node.
    names_memory: usize,
    /// The limit for [`Subscriptions::memory`] that the pool of the node sets.
    memory_max: Option<usize>,
    /// The subscribers of the other nodes, if this node has a listener with the role `single`.
    others: OtherSubscriptions,
    /// How many names both this node and others have, by [`Kind`].
    common: [usize; 3],
    /// Whether names of other nodes were ignored, because there was no room.
    lacks_others: bool,
    /// The names whose number of subscribers has changed; `None` unless other nodes want to know that.
    changes: Option<BTreeSet<(Kind, Rc<[u8]>)>>,
    /// The names whose number of subscribers differs from that in the reports for the log, with the reported
    /// number.
    unreported: BTreeMap<(Kind, Rc<[u8]>), usize>,
    /// The clients that have added a subscription since [`Subscriptions::take_new_subscribers`], or wait to.
    new_subscribers: BTreeSet<u64>,
    /// The part of `bytes` that was added for the next report.
    added_bytes: usize,
}

/// A client with subscriptions.
#[derive(Debug)]
struct Subscriber {
    /// By [`Kind`].
    names: [BTreeSet<Rc<[u8]>>; 3],
    /// The set of only this client. All names without another subscriber share it.
    alone: Rc<BTreeSet<u64>>,
}

/// Whose subscribers a reply counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    /// Those of this node.
    Node,
    /// Those of all nodes that respond.
    Cluster,
}

/// The number of subscriptions of a client, by [`Kind`].
pub type SubscriptionCounts = [usize; 3];

/// The approximate size of a subscription in addition to its name, in bytes: an element in each of the two
/// maps.
pub(super) const SUBSCRIPTION_BYTES: usize = 128;

/// The memory of a [`Subscriber`] without its names, in bytes.
const SUBSCRIBER_MEMORY: usize = 512;

/// The memory of a name in `unreported`, in bytes.
const UNREPORTED_MEMORY: usize = 64;

/// The subscriptions of one report can have the remaining memory divided by this. With their confirmations
/// and their copies in the store, those of two reports then need about half of it.
const REPORT_DIVISOR: usize = 16;

/// Up to this size of the subscriptions of one command, their copies need no room of their own, in bytes.
const SHORT_COMMAND_BYTES: usize = 2 << 20;

/// The confirmations and reports of a command need about this many times the size of its subscriptions.
const COMMAND_COPIES: usize = 2;

/// The memory for a name with this number of subscribers, in bytes. The nodes of the trees are half full.
fn name_memory(name: &[u8], subscribers: usize) -> usize {
    match subscribers {
        0 => 0,
        1 => name.len() + 112,
        _ => name.len() + 208 + 56 * subscribers,
    }
}

impl Subscriptions {
    /// The approximate memory of all subscriptions, in bytes.
    pub fn memory(&self) -> usize {
        let tables = SUBSCRIBER_MEMORY * self.names.len() + UNREPORTED_MEMORY * self.unreported.len();
        self.names_memory + tables + self.others.bytes
    }

    /// Sets how many bytes the node has for subscriptions. Existing ones remain.
    pub fn set_memory_max(&mut self, bytes: usize) {
        self.memory_max = Some(bytes);
    }

    /// Whether no client has a subscription.
    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Whether the size limit permits subscriptions to these channels or patterns.
    pub(crate) fn has_room_for(&self, names: &[&[u8]]) -> bool {
        let added: usize = names.iter().map(|name| name.len() + SUBSCRIPTION_BYTES).sum();
        let copies = COMMAND_COPIES * added.saturating_sub(SHORT_COMMAND_BYTES);

        self.bytes + added <= SUBSCRIPTIONS_BYTES_MAX
            && self.memory_max.is_none_or(|bytes| self.memory() + added + copies <= bytes)
    }

    /// Lets a client wait for the next report before it subscribes, if that is full. Returns whether it is.
    pub fn wait_if_report_is_full(&mut self, client: u64) -> bool {
        let left = self.memory_max.unwrap_or(usize::MAX).saturating_sub(self.memory());
        let is_full = self.added_bytes > (left / REPORT_DIVISOR).max(SUBSCRIBER_REPORT_BYTES);
        self.new_subscribers.extend(is_full.then_some(client));
        is_full
    }

    /// The limit for the names of the other nodes, in bytes.
    fn others_bytes_max(&self) -> usize {
        let own = self.memory() - self.others.bytes;
        SUBSCRIPTIONS_BYTES_MAX.min(self.memory_max.unwrap_or(usize::MAX).saturating_sub(own))
    }

    /// Adds a subscription of a client, unless it exists.
    pub fn add(&mut self, client: u64, kind: Kind, name: &[u8]) {
        let new = || Subscriber { names: Default::default(), alone: Rc::new([client].into()) };
        let subscriber = self.names.entry(client).or_insert_with(new);
        let entry = self.clients[kind as usize].entry(name.into());
        let name = Rc::clone(entry.key());
        if subscriber.names[kind as usize].insert(Rc::clone(&name)) {
            let entry = entry.and_modify(|clients| _ = Rc::make_mut(clients).insert(client));
            let count = entry.or_insert_with(|| Rc::clone(&subscriber.alone)).len();
            self.bytes += name.len() + SUBSCRIPTION_BYTES;
            self.added_bytes += name.len() + SUBSCRIPTION_BYTES;
            self.common[kind as usize] += usize::from(count == 1 && self.others.contains(kind, &name));
            self.note_change(kind, name, count - 1, count);
            self.new_subscribers.insert(client);
        }
    }

    /// Removes a subscription of a client, if it exists.
    pub fn remove(&mut self, client: u64, kind: Kind, name: &[u8]) {
        let Some(Subscriber { names, .. }) = self.names.get_mut(&client) else { return };
        let Some(name) = names[kind as usize].take(name) else { return };
        if names.iter().all(BTreeSet::is_empty) {
            self.names.remove(&client);
        }
        self.bytes -= name.len() + SUBSCRIPTION_BYTES;
        let subscribers = self.clients[kind as usize].get_mut(&name).expect("the client has subscribed");
        let count = subscribers.len();
        match subscribers.iter().find(|other| **other != client) {
            None => {
                self.clients[kind as usize].remove(&name);
                self.common[kind as usize] -= usize::from(self.others.contains(kind, &name));
            }
            Some(other) if count == 2 => *subscribers = Rc::clone(&self.names[other].alone),
            Some(_) => _ = Rc::make_mut(subscribers).remove(&client),
        }
        self.note_change(kind, name, count, count - 1);
    }

    /// Records that the number of subscribers of a name has changed.
    fn note_change(&mut self, kind: Kind, name: Rc<[u8]>, before: usize, after: usize) {
        self.names_memory = self.names_memory + name_memory(&name, after) - name_memory(&name, before);
        let key = (kind, name);
        if let Some(changes) = &mut self.changes {
            changes.insert(key.clone());
        }
        if *self.unreported.entry(key.clone()).or_insert(before) == after {
            self.unreported.remove(&key);
        }
    }

    /// Removes all subscriptions of a client.
    pub fn remove_client(&mut self, client: u64) {
        for kind in Kind::ALL {
            self.names(client, kind).iter().for_each(|name| self.remove(client, kind, name));
        }
    }

    /// What a client has subscribed to.
    pub(crate) fn names(&self, client: u64, kind: Kind) -> Vec<Rc<[u8]>> {
        self.names
            .get(&client)
            .map(|it| it.names[kind as usize].iter().cloned().collect())
            .unwrap_or_default()
    }

    /// The number of subscriptions of a client, by [`Kind`].
    pub(crate) fn counts(&self, client: u64) -> SubscriptionCounts {
        self.names.get(&client).map(|it| it.names.each_ref().map(BTreeSet::len)).unwrap_or_default()
    }

    /// The clients with subscriptions.
    pub fn subscribers(&self) -> Vec<u64> {
        self.names.keys().copied().collect()
    }

    /// The number of these clients.
    pub(crate) fn subscriber_count(&self) -> usize {
        self.names.len()
    }

    /// All channels or patterns with the number of their subscribers.
    pub(crate) fn all(&self, kind: Kind) -> impl ExactSizeIterator<Item = (&[u8], usize)> {
        self.clients[kind as usize].iter().map(|(name, clients)| (&**name, clients.len()))
    }

    /// The number of subscribers of a channel, without those of patterns.
    pub fn count(&self, kind: Kind, name: &[u8]) -> usize {
        self.clients[kind as usize].get(name).map_or(0, |clients| clients.len())
    }

    /// The receivers of a message in this channel: the subscribers of the channel (with `None`), and those of
    /// each pattern that matches (with the pattern). A client that has subscribed to both gets the message
    /// several times, as in Redis.
    fn receivers<'a>(
        &'a self,
        is_sharded: bool,
        channel: &'a [u8],
    ) -> impl Iterator<Item = (Option<&'a [u8]>, &'a BTreeSet<u64>)> {
        let kind = if is_sharded { Kind::ShardChannel } else { Kind::Channel };
        let direct = self.clients[kind as usize].get(channel).map(|clients| (None, &**clients));
        let patterns = self.clients[Kind::Pattern as usize].iter();
        let matching = patterns.filter(move |(pattern, _)| !is_sharded && matches(pattern, channel));
        direct.into_iter().chain(matching.map(|(pattern, clients)| (Some(&**pattern), &**clients)))
    }

    /// The receivers of this message, each with the pattern that matches; `None` for subscribers of the
    /// channel.
    pub fn receivers_of<'a>(
        &'a self,
        message: &'a Message,
    ) -> impl Iterator<Item = (Option<&'a [u8]>, &'a BTreeSet<u64>)> {
        self.receivers(message.is_sharded, &message.channel)
    }

    /// The number of copies of a message in this channel that the clients of this node would get. This is the
    /// reply to PUBLISH.
    pub fn count_receivers(&self, is_sharded: bool, channel: &[u8]) -> usize {
        self.receivers(is_sharded, channel).map(|(_, clients)| clients.len()).sum()
    }
}

/// The reports for the log.
impl Subscriptions {
    /// The size of this node's subscriptions in bytes. A report of all names is smaller.
    pub fn size(&self) -> usize {
        self.bytes
    }

    /// The clients that have added a subscription since the last call.
    pub fn take_new_subscribers(&mut self) -> BTreeSet<u64> {
        std::mem::take(&mut self.new_subscribers)
    }

    /// Records that no client waits for the next report yet.
    pub fn begin_report(&mut self) {
        self.added_bytes = 0;
    }

    /// Whether [`Subscriptions::take_new_subscribers`] would return this client.
    pub fn is_new_subscriber(&self, client: u64) -> bool {
        self.new_subscribers.contains(&client)
    }

    /// Whether [`Subscriptions::take_unreported`] would return something.
    pub fn has_unreported(&self) -> bool {
        !self.unreported.is_empty()
    }

    /// The numbers of subscribers that have changed since the last call. Those that are 0 come first, because
    /// they make room for the others.
    pub fn take_unreported(&mut self) -> VecDeque<Count<Rc<[u8]>>> {
        let mut counts = VecDeque::with_capacity(self.unreported.len());
        for (kind, name) in std::mem::take(&mut self.unreported).into_keys() {
            match u32::try_from(self.count(kind, &name)).unwrap_or(u32::MAX) {
                0 => counts.push_front(Count { kind, name, subscribers: 0 }),
                subscribers => counts.push_back(Count { kind, name, subscribers }),
            }
        }
        counts
    }

    /// Declares all earlier reports void.
    pub fn mark_all_unreported(&mut self) {
        self.unreported = self.names_after(None).map(|name| (name, 0)).collect();
    }
}

/// The subscribers of all nodes.
impl Subscriptions {
    /// Begins or ends to record the results of [`Subscriptions::take_changes`].
    pub fn record_changes(&mut self, is_on: bool) {
        self.changes = is_on.then(|| self.changes.take().unwrap_or_default());
    }

    /// Whether [`Subscriptions::take_changes`] would return something.
    pub fn has_changes(&self) -> bool {
        self.changes.as_ref().is_some_and(|changes| !changes.is_empty())
    }

    /// The channels and patterns for which the number of this node's subscribers has changed since the last
    /// call.
    pub fn take_changes(&mut self) -> BTreeSet<(Kind, Rc<[u8]>)> {
        self.changes.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// The channels and patterns of this node's subscribers in order, from the first one or after `last`.
    pub fn names_after(&self, last: Option<&(Kind, Rc<[u8]>)>) -> impl Iterator<Item = (Kind, Rc<[u8]>)> {
        let kinds = Kind::ALL.into_iter().filter(move |kind| last.is_none_or(|(first, _)| first <= kind));
        kinds.flat_map(move |kind| {
            let start = last.filter(|(first, _)| *first == kind);
            let start = start.map_or(Bound::Unbounded, |(_, name)| Bound::Excluded(&**name));
            let names = self.clients[kind as usize].range::<[u8], _>((start, Bound::Unbounded));
            names.map(move |(name, _)| (kind, Rc::clone(name)))
        })
    }

    /// Records the number of another node's subscribers. Names for which there is no memory are ignored.
    pub fn set_on_node(&mut self, node: NodeId, kind: Kind, name: &[u8], count: u32) {
        let was_known = self.others.contains(kind, name);
        if !was_known && self.others.bytes >= self.others_bytes_max() {
            self.lacks_others |= count > 0;
            return;
        }
        self.others.set(node, kind, name, count);
        if self.clients[kind as usize].contains_key(name) {
            self.common[kind as usize] += usize::from(self.others.contains(kind, name));
            self.common[kind as usize] -= usize::from(was_known);
        }
    }

    /// Whether the other nodes have to send all their names again, because there is room for the ignored
    /// ones.
    pub fn take_need_of_copies(&mut self) -> bool {
        self.others.bytes < self.others_bytes_max() / 2 && std::mem::take(&mut self.lacks_others)
    }

    /// Forgets the subscribers of another node.
    pub fn forget_node(&mut self, node: NodeId) {
        self.others.forget(node);
        self.common = Kind::ALL.map(|kind| {
            self.others.all(kind).filter(|(name, _)| self.clients[kind as usize].contains_key(*name)).count()
        });
    }

    /// Like [`Subscriptions::count`], in a scope.
    pub fn count_in(&self, scope: Scope, kind: Kind, name: &[u8]) -> usize {
        let others = if scope == Scope::Cluster { self.others.count(kind, name) } else { 0 };
        self.count(kind, name).saturating_add(others)
    }

    /// Like [`Subscriptions::count_receivers`], in a scope.
    pub fn count_receivers_in(&self, scope: Scope, is_sharded: bool, channel: &[u8]) -> usize {
        let own = self.count_receivers(is_sharded, channel);
        match scope {
            Scope::Node => own,
            Scope::Cluster if is_sharded => {
                own.saturating_add(self.others.count(Kind::ShardChannel, channel))
            }
            Scope::Cluster => {
                let patterns =
                    self.others.all(Kind::Pattern).filter(|(pattern, _)| matches(pattern, channel));
                let direct = own.saturating_add(self.others.count(Kind::Channel, channel));
                patterns.fold(direct, |sum, (_, count)| sum.saturating_add(count))
            }
        }
    }

    /// The channels or patterns with subscribers, each once.
    pub(crate) fn names_in(&self, scope: Scope, kind: Kind) -> impl Iterator<Item = &[u8]> {
        let others = (scope == Scope::Cluster).then(|| self.others.all(kind)).into_iter().flatten();
        let others = others.filter(move |(name, _)| !self.clients[kind as usize].contains_key(*name));
        self.all(kind).chain(others).map(|(name, _)| name)
    }

    /// The number of [`Subscriptions::names_in`].
    pub(crate) fn count_names_in(&self, scope: Scope, kind: Kind) -> usize {
        let only_others = self.others.all(kind).len() - self.common[kind as usize];
        self.all(kind).len() + if scope == Scope::Cluster { only_others } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_subscriptions_leave_no_memory_behind() {
        let mut subscriptions = Subscriptions::default();
        for (client, kind, name) in [
            (1, Kind::Channel, "a"),
            (1, Kind::Channel, "b"),
            (1, Kind::Channel, "a"),
            (2, Kind::Channel, "a"),
            (1, Kind::Pattern, "[ab]"),
            (1, Kind::ShardChannel, "a"),
        ] {
            subscriptions.add(client, kind, name.as_bytes());
        }
        assert_eq!(subscriptions.counts(1), [2, 1, 1]);
        assert_eq!(subscriptions.count_receivers(false, b"a"), 3);
        assert_eq!(subscriptions.count_receivers(true, b"a"), 1, "patterns are not for shard channels");
        subscriptions.remove(2, Kind::Channel, b"b");
        subscriptions.remove(2, Kind::Channel, b"a");
        assert_eq!(subscriptions.count_receivers(false, b"a"), 2);
        subscriptions.remove_client(1);
        assert!(subscriptions.is_empty() && subscriptions.clients.iter().all(BTreeMap::is_empty));
        assert_eq!((subscriptions.bytes, subscriptions.memory()), (0, 0));
        assert!(!subscriptions.has_unreported());
    }

    #[test]
    fn names_of_other_nodes_count_once_and_are_requested_again_if_there_was_no_room() {
        let mut subscriptions = Subscriptions::default();
        subscriptions.add(1, Kind::Channel, b"a");
        subscriptions.set_memory_max(subscriptions.memory() + 3 * SUBSCRIPTION_BYTES);
        for (node, name) in [(2, b"a"), (3, b"a"), (2, b"b"), (2, b"c"), (3, b"d")] {
            subscriptions.set_on_node(NodeId(node), Kind::Channel, name, 2);
        }
        subscriptions.add(1, Kind::Channel, b"b");
        let count = |it: &Subscriptions| it.count_names_in(Scope::Cluster, Kind::Channel);
        assert_eq!(
            (count(&subscriptions), subscriptions.count_in(Scope::Cluster, Kind::Channel, b"a")),
            (3, 5)
        );
        assert!(!subscriptions.take_need_of_copies());
        subscriptions.remove(1, Kind::Channel, b"a");
        assert_eq!(count(&subscriptions), 3);
        subscriptions.forget_node(NodeId(2));
        assert_eq!(count(&subscriptions), 2);
        assert!(subscriptions.take_need_of_copies() && !subscriptions.take_need_of_copies());
    }

    #[test]
    fn subscriptions_have_a_limit() {
        let mut subscriptions = Subscriptions::default();
        let long = vec![b'x'; SUBSCRIPTIONS_BYTES_MAX / 2];
        assert!(subscriptions.has_room_for(&[&long]) && !subscriptions.has_room_for(&[&long, &long]));
        subscriptions.add(1, Kind::Channel, &long);
        assert!(subscriptions.has_room_for(&[b"a"]) && !subscriptions.has_room_for(&[b"a", &long]));
    }
}
