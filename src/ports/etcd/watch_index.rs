//! Finds the watches that a change concerns, so that the others cost nothing.
//!
//! A watch that has sent all changes waits in the index. The first change in its range wakes it: it leaves
//! the index, and reads the history until it has caught up again. A stream whose watches all wait is parked:
//! its connection is not visited until one of them is woken.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::rc::Rc;

use quorate_base::work;
use quorate_group::ConnectionId;
use quorate_store::Bytes;
use quorate_store::etcd::{EtcdKeys, KeyRange, RangeEnd};
use quorate_wire::http2::StreamId;

/// Where a call is: its connection, and its stream with HTTP/2.
pub(super) type Place = (ConnectionId, Option<StreamId>);

/// The number of a stream's [`Subscriber`], and the id of one of its watches.
type WatchId = (u64, i64);

/// The position of a watch in the index: the length of the prefix that all its keys have, or `None` for a
/// single key; its first key; and its id.
type Position = (Option<usize>, Bytes, WatchId);

/// The memory that a watch needs in the index, without long keys, in bytes.
pub(super) const ENTRY_BYTES: usize = size_of::<(Position, RangeEnd)>();

const FIRST_ID: WatchId = (0, i64::MIN);
const LAST_ID: WatchId = (u64::MAX, i64::MAX);

/// The watches of all connections. Clones refer to the same index.
#[derive(Clone, Debug, Default)]
pub(crate) struct WatchIndex(Rc<RefCell<State>>);

/// What a stream has of the index.
#[derive(Debug)]
pub(super) struct Subscriber {
    state: Rc<RefCell<State>>,
    number: u64,
}

#[derive(Debug, Default)]
struct State {
    /// The number of the latest subscriber.
    latest: u64,
    /// The number of subscribers.
    streams: usize,
    /// The revision up to which the changes were looked up.
    revision: u64,
    waiting: BTreeMap<Position, RangeEnd>,
    /// The watches that were woken, each with the first revision that may concern it.
    woken: BTreeMap<WatchId, u64>,
    parked: BTreeMap<u64, Place>,
    /// The streams that were parked until one of their watches was woken.
    unparked: Vec<Place>,
}

impl WatchIndex {
    /// The subscriber for a new stream.
    pub(super) fn subscribe(&self) -> Subscriber {
        let mut state = self.0.borrow_mut();
        state.latest += 1;
        state.streams += 1;
        Subscriber { state: Rc::clone(&self.0), number: state.latest }
    }

    /// Returns the parked streams for which there are changes now.
    pub(super) fn take_unparked(&self, etcd: &EtcdKeys) -> Vec<Place> {
        let mut state = self.0.borrow_mut();
        state.advance(etcd);
        std::mem::take(&mut state.unparked)
    }
}

impl Subscriber {
    /// Adds a watch that has sent all changes up to the latest call of [`Subscriber::take_woken`].
    pub(super) fn wait(&self, id: i64, range: &KeyRange) {
        self.state.borrow_mut().waiting.insert(position(range, (self.number, id)), range.end.clone());
    }

    /// Removes a watch. Must be called for each one that ends.
    pub(super) fn remove(&self, id: i64, range: &KeyRange) {
        let mut state = self.state.borrow_mut();
        state.waiting.remove(&position(range, (self.number, id)));
        state.woken.remove(&(self.number, id));
    }

    /// Returns the watches of this stream that no longer wait, each with the first revision that may concern
    /// it.
    pub(super) fn take_woken(&self, etcd: &EtcdKeys) -> Vec<(i64, u64)> {
        let mut state = self.state.borrow_mut();
        state.advance(etcd);
        let own = state.woken.extract_if((self.number, i64::MIN)..=(self.number, i64::MAX), |_, _| true);
        own.map(|((_, id), revision)| (id, revision)).collect()
    }

    /// Parks the stream, if it `is_idle` and none of its watches was woken. Returns whether it is parked.
    pub(super) fn park(&self, place: Place, is_idle: bool) -> bool {
        let mut state = self.state.borrow_mut();
        let is_woken = state.woken.range((self.number, i64::MIN)..=(self.number, i64::MAX)).next().is_some();
        if is_idle && !is_woken {
            state.parked.insert(self.number, place);
        } else {
            state.parked.remove(&self.number);
        }
        is_idle && !is_woken
    }

    /// The number of streams of all connections that are not parked.
    pub(super) fn active_streams(&self) -> usize {
        let state = self.state.borrow();
        state.streams - state.parked.len()
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        let mut state = self.state.borrow_mut();
        state.streams -= 1;
        state.parked.remove(&self.number);
    }
}

impl State {
    /// Wakes the watches that the changes since the last call concern.
    fn advance(&mut self, etcd: &EtcdKeys) {
        let next = std::mem::replace(&mut self.revision, etcd.revision()) + 1;
        if next > etcd.revision() {
            return;
        }
        if next < etcd.history().compacted() {
            // These watches end, because they may have missed a change.
            let ended = self.waiting.extract_if(.., |(_, start, _), end| {
                etcd.may_have_lost(&KeyRange { start: start.clone(), end: end.clone() }, next)
            });
            let ended: Vec<WatchId> = ended.map(|((.., id), _)| id).collect();
            ended.into_iter().for_each(|id| self.wake(id, next));
        }
        for change in etcd.history().since(next) {
            if self.waiting.is_empty() {
                return;
            }
            for position in self.find(&change.key) {
                self.waiting.remove(&position);
                self.wake(position.2, change.revision);
            }
        }
    }

    fn wake(&mut self, id: WatchId, revision: u64) {
        self.woken.insert(id, revision);
        self.unparked.extend(self.parked.remove(&id.0));
    }

    /// The waiting watches whose range contains a key.
    fn find(&self, key: &Bytes) -> Vec<Position> {
        let (mut found, mut next) = (Vec::new(), self.waiting.keys().next());
        while let Some(&(length, ..)) = next
            && let Some(prefix) = length.map_or(Some(&key[..]), |length| key.get(..length))
        {
            let candidates = (length, prefix.into(), FIRST_ID)..=(length, key.clone(), LAST_ID);
            for (position, end) in self.waiting.range(candidates) {
                work::count_visit();
                if !matches!(end, RangeEnd::Before(end) if end <= key) {
                    found.push(position.clone());
                }
            }
            let longer = (Some(length.map_or(0, |length| length + 1)), Bytes::default(), FIRST_ID);
            next = self.waiting.range((Bound::Included(longer), Bound::Unbounded)).next().map(|(it, _)| it);
        }
        found
    }
}

/// The position of a watch in the index.
fn position(range: &KeyRange, id: WatchId) -> Position {
    let length = match &range.end {
        RangeEnd::Single => None,
        RangeEnd::Unbounded => Some(0),
        RangeEnd::Before(end) => {
            let common = range.start.iter().zip(end.iter()).take_while(|(one, other)| one == other).count();
            // The end is not in the range, so all keys from `ab` to `ac` have the prefix `ab`.
            let after_start = range.start.get(common).and_then(|byte| byte.checked_add(1));
            Some(common + usize::from(after_start.is_some_and(|byte| end[common..] == [byte])))
        }
    };
    (length, range.start.clone(), id)
}

#[cfg(test)]
mod tests {
    use quorate_base::prng::Prng;
    use quorate_store::{Database, Expiry, Key, Keyspace, Store};

    use super::*;

    #[test]
    fn a_lost_change_only_wakes_the_watches_of_its_range() {
        let (mut store, subscriber) = (Store::latest(), WatchIndex::default().subscribe());
        let mut woken_by = |change: fn(&mut Keyspace)| {
            store.databases_mut().change(Database::ETCD, change);
            store.replace_room(quorate_store::Room::from_pool(&store, 0, 0, 0));
            store.trim_etcd_history();
            subscriber.take_woken(store.databases().get(Database::ETCD).etcd().unwrap())
        };
        woken_by(Keyspace::enable_etcd);
        for (id, key) in [(1, b"a"), (2, b"b")] {
            subscriber.wait(id, &KeyRange { start: key[..].into(), end: RangeEnd::Single });
        }
        assert_eq!(woken_by(|it| it.put(Key::new(b"a"), vec![0; 5 << 20].into(), Expiry::Never)), [(1, 2)]);
        assert_eq!(woken_by(|it| it.put(Key::new(b"b"), vec![0].into(), Expiry::Never)), [(2, 3)]);
    }

    #[test]
    fn exactly_the_watches_whose_range_contains_a_key_are_found() {
        let (index, mut prng) = (WatchIndex::default(), Prng::new(1));
        let mut key = || -> Bytes {
            (0..=prng.below(3)).map(|_| prng.pick(&[0, 1, 2, 254, 255])).collect::<Vec<u8>>().into()
        };
        let (subscriber, mut ranges) = (index.subscribe(), Vec::new());
        for id in 0..900 {
            let end = [RangeEnd::Before(key()), RangeEnd::Single, RangeEnd::Unbounded]
                [(id % 9_usize).saturating_sub(6)]
            .clone();
            ranges.push(KeyRange { start: key(), end });
            subscriber.wait(id.try_into().unwrap(), &ranges[id]);
        }
        for key in (0..500).map(|_| key()) {
            let mut found: Vec<i64> = index.0.borrow().find(&key).into_iter().map(|(.., id)| id.1).collect();
            found.sort_unstable();
            let expected = (0..).zip(&ranges).filter(|(_, range)| range.contains(&key)).map(|(id, _)| id);
            assert_eq!(found, expected.collect::<Vec<_>>(), "{key:?}");
        }
    }
}
