//! Sends each request to the shard that owns its keys.
//!
//! `MOVED` updates the owners, and becomes a temporary error. So the caller repeats such a request in the
//! same way, and in the same order, as after an election.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::thread;

use quorate_base::codec;
use quorate_client::Reply;
use quorate_console::Failure;
use quorate_net::Address;
use quorate_store::shards::{Directory, SetId, Shard, ShardId};
use quorate_wire::resp::errors::ErrorKind;
use quorate_wire::resp::hash_slot::hash_slot;

use super::nodes::Nodes;
use super::requests::{ATTEMPTS_MAX, RETRY_INTERVAL, extended, unexpected};
use super::syntax::{field, is_one_of, number};
use crate::shards::{Agreement, addresses, has_no_address};

/// Why keys of the other databases cannot be copied.
pub(super) const ONLY_DATABASE_0: &str = "shards have only database 0";

/// What replaces `MOVED`.
const HAS_MOVED: &[u8] = b"TRYAGAIN the slot has moved to another shard";

/// The connections to the shards of a set.
pub(super) struct Router {
    set: SetId,
    directory: Directory,
    /// The nodes that the user has named. They need not belong to the same shard, so they get no requests.
    first: Nodes,
    shards: BTreeMap<ShardId, Nodes>,
}

/// How the slots are divided, at a moment when all shards agree on it.
#[derive(Default)]
pub(super) struct Layout {
    /// The ranges with their owners and epochs, which change with each move. Empty without shards.
    pub(super) owners: Vec<(RangeInclusive<u16>, ShardId, u64)>,
    /// Whether a move is planned, or has left keys that are not deleted yet.
    pub(super) is_moving: bool,
}

/// The requests for one shard, and their positions among all.
#[derive(Default)]
struct Share {
    requests: Vec<u8>,
    positions: Vec<usize>,
}

fn read_state(nodes: &mut Nodes) -> Result<Shard, Failure> {
    let reply = nodes.run(0, &["SHARD.STATE"])?;
    let state = if let Reply::Bulk(bytes) = &reply { codec::decode(bytes).ok() } else { None };
    let hint = ". An import into shards needs the command SHARD.STATE";
    state.ok_or_else(|| extended(unexpected(nodes.address(), &reply, "--password-file"), hint))
}

impl Router {
    /// Finds all shards, and checks that they reply. `None` if `info`, the reply of the nodes to INFO, is not
    /// that of a shard.
    pub(super) fn find(mut first: Nodes, info: &Reply) -> Result<Option<Router>, Failure> {
        if info.text().is_none_or(|info| field(&info, "shard").is_none()) {
            return Ok(None);
        }
        let Shard { set, directory, .. } = read_state(&mut first)?;
        let mut router = Router { set, directory, first, shards: BTreeMap::new() };
        router.layout()?;
        Ok(Some(router))
    }

    /// Other connections to the same shards.
    pub(super) fn another(&self) -> Router {
        let (directory, first) = (self.directory.clone(), self.first.another());
        Router { set: self.set, directory, first, shards: BTreeMap::new() }
    }

    /// The shards, as far as they are known.
    pub(super) fn shards(&self) -> Vec<ShardId> {
        self.directory.shards().map(|(id, _)| id).collect()
    }

    /// The shard that has a key, as far as that is known.
    pub(super) fn owner(&self, key: &[u8]) -> ShardId {
        self.directory.owner(hash_slot(key))
    }

    /// The connection to a shard.
    pub(super) fn nodes(&mut self, id: ShardId) -> Result<&mut Nodes, Failure> {
        let first: &Address = self.first.address();
        match self.shards.entry(id) {
            Entry::Occupied(nodes) => Ok(nodes.into_mut()),
            Entry::Vacant(place) => match addresses(&self.directory, id, first) {
                none if none.is_empty() => Err(Failure::io(has_no_address(id))),
                addresses => Ok(place.insert(Nodes::new(addresses, self.first.access.clone()))),
            },
        }
    }

    /// Executes a command without keys on each shard.
    pub(super) fn run_on_each<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<Vec<Reply>, Failure> {
        self.shards().into_iter().map(|id| self.nodes(id)?.run(0, words)).collect()
    }

    /// Reads the state of a shard, and takes over what is new in it.
    fn ask(&mut self, id: ShardId) -> Result<Shard, Failure> {
        let (set, nodes) = (self.set, self.nodes(id)?);
        let state = read_state(nodes)?;
        if (state.id, state.set) != (id, set) {
            return Err(Failure::io(format!("{} is no node of the shard {id}", nodes.address())));
        }
        self.directory.merge(&state.directory);
        for (id, nodes) in &mut self.shards {
            nodes.update(addresses(&self.directory, *id, self.first.address()));
        }
        Ok(state)
    }

    /// Asks all shards until they agree on the owners.
    pub(super) fn layout(&mut self) -> Result<Layout, Failure> {
        for _ in 0..ATTEMPTS_MAX {
            let mut states = Vec::new();
            for id in self.shards() {
                // A shard that was asked before may know that this one was removed.
                if self.directory.contains(id) {
                    states.push(self.ask(id)?);
                }
            }
            let Agreement { directory, outdated } = Agreement::of(states.iter());
            if outdated.is_empty() {
                let is_moving =
                    |it: &Shard| !it.plan.is_empty() || it.arrival.is_some() || it.cleanup.is_some();
                let is_moving = states.iter().any(is_moving);
                return Ok(Layout { owners: directory.ranges().collect(), is_moving });
            }
            thread::sleep(RETRY_INTERVAL);
        }
        Err(Failure::io("the shards do not agree on the owners of the slots; see 'quorate status'"))
    }

    /// See [`Nodes::exchange`]. All shards work at the same time. The requests for one slot keep their order.
    pub(super) fn exchange(&mut self, requests: &[u8], attempts_max: u32) -> Result<Vec<Reply>, Failure> {
        let (mut shares, count) = divide(requests, |slot| self.directory.owner(slot));
        shares.keys().try_for_each(|id| self.nodes(*id).map(drop))?;
        let results: Vec<_> = thread::scope(|scope| {
            let start = |(id, nodes): (&ShardId, _)| {
                let (id, nodes, Share { requests, positions }): (_, &mut Nodes, _) =
                    (*id, nodes, shares.remove(id)?);
                Some(scope.spawn(move || {
                    (id, nodes.exchange(0, (&requests, positions.len()), attempts_max), positions)
                }))
            };
            let threads: Vec<_> = self.shards.iter_mut().filter_map(start).collect();
            threads.into_iter().map(|thread| thread.join().expect("a connection does not panic")).collect()
        });
        let (mut all, mut redirecting) = (vec![Reply::Nil; count], BTreeSet::new());
        for (id, replies, positions) in results {
            for (mut reply, position) in replies?.into_iter().zip(positions) {
                if reply.error().is_some_and(|error| ErrorKind::Moved.matches(error)) {
                    redirecting.insert(id);
                    reply = Reply::Error(HAS_MOVED.to_vec());
                }
                all[position] = reply;
            }
        }
        redirecting.into_iter().try_for_each(|id| self.ask(id).map(drop))?;
        Ok(all)
    }
}

/// Divides encoded requests among the shards, and counts them. A transaction stays together. Requests without
/// keys go to the owner of slot 0.
fn divide(requests: &[u8], owner: impl Fn(u16) -> ShardId) -> (BTreeMap<ShardId, Share>, usize) {
    let (mut shares, mut rest, mut count) = (BTreeMap::<ShardId, Share>::new(), requests, 0);
    while !rest.is_empty() {
        let (start, first, mut slot) = (rest, count, None);
        let mut is_in_transaction = false;
        while count == first || is_in_transaction {
            let words = take_request(&mut rest);
            is_in_transaction = words[0] == b"MULTI" || is_in_transaction && words[0] != b"EXEC";
            (slot, count) = (slot.or_else(|| slot_of(&words)), count + 1);
        }
        let share = shares.entry(owner(slot.unwrap_or(0))).or_default();
        share.requests.extend(&start[..start.len() - rest.len()]);
        share.positions.extend(first..count);
    }
    (shares, count)
}

/// Removes the first one of some requests that this program has encoded.
fn take_request<'a>(rest: &mut &'a [u8]) -> Vec<&'a [u8]> {
    let take_length = |rest: &mut &[u8]| {
        let end = rest.iter().position(|byte| *byte == b'\r').expect("the request is complete");
        let length: usize = number(&rest[1..end]).expect("the request is valid");
        *rest = &rest[end + 2..];
        length
    };
    let count = take_length(rest);
    let take_word = |_| {
        let length = take_length(rest);
        let word = &rest[..length];
        *rest = &rest[length + 2..];
        word
    };
    (0..count).map(take_word).collect()
}

/// The slot of the first key of a request.
fn slot_of(words: &[&[u8]]) -> Option<u16> {
    let words = if is_one_of(words[0], &["once"]) { words.get(2..)? } else { words };
    Some(hash_slot(quorate_commands::find(words).ok()?.find_keys(words)?.first()?.0))
}

#[cfg(test)]
mod tests {
    use quorate_client::encode;

    use super::super::syntax::from_text;
    use super::*;

    #[test]
    fn requests_go_to_the_owner_of_their_first_key() {
        let encoded =
            |lines: &str| lines.split('|').flat_map(|it| encode(&from_text(it))).collect::<Vec<_>>();
        let requests =
            "SET foo 1|PING|MULTI|SELECT 0|EXPECT foo 3|EXEC|ONCE bar XGROUP CREATE foo g 0|GET bar";
        let (shares, count) = divide(&encoded(requests), |slot| ShardId((slot == hash_slot(b"foo")).into()));
        let [other, foo] = [0, 1].map(|id| &shares[&ShardId(id)]);
        assert_eq!((count, &other.positions, &other.requests), (8, &vec![1, 7], &encoded("PING|GET bar")));
        assert_eq!(foo.positions, [0, 2, 3, 4, 5, 6]);
        assert_eq!(foo.requests, encoded(&requests.replace("|PING", "").replace("|GET bar", "")));
    }
}
