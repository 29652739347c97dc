//! Sends the messages of PUBLISH to the other shards.
//!
//! Each shard has one request at a time, and replies with the position of the last message that it has got.
//! After an election or a failure, a request without messages asks for that position.

use std::collections::BTreeMap;

use quorate_base::budget::Consumer;
use quorate_base::limits::{SHARED_REQUEST_BYTES, VALUE_BYTES_MAX};
use quorate_group::ClusterView;
use quorate_store::shards::{Operation, RelayPosition, RelayedMessage, Shard, ShardId};
use quorate_store::{ClusterTime, Value};

use crate::contacts::{Contacts, Purpose};
use crate::link::decode_reply;

/// Large messages wait while requests of this size are on the way, in bytes: each shard needs its own copy.
const IN_FLIGHT_BYTES_MAX: usize = 2 * VALUE_BYTES_MAX;

/// On a small node, that size is its share for replication divided by this.
const SHARE_DIVISOR: usize = 8;

/// The other shards to which this leader has sent messages.
#[derive(Debug, Default)]
pub(crate) struct Relay(BTreeMap<ShardId, Receiver>);

#[derive(Clone, Copy, Debug)]
enum Receiver {
    /// It has the messages up to this position.
    At(RelayPosition),
    /// A request with messages of this size is on the way.
    Busy(usize),
    /// The connection has failed.
    Unknown,
    /// It has replied with an error.
    Paused,
}

impl Relay {
    pub(crate) fn handle(&mut self, from: ShardId, reply: Option<&Value>) {
        let position = |reply| decode_reply(reply).map_or(Receiver::Paused, Receiver::At);
        self.0.insert(from, reply.map_or(Receiver::Unknown, position));
    }

    /// Repeats the requests that were refused.
    pub(crate) fn retry(&mut self) {
        self.0
            .values_mut()
            .filter(|it| matches!(it, Receiver::Paused))
            .for_each(|it| *it = Receiver::Unknown);
    }

    pub(crate) fn send(
        &mut self,
        now: ClusterTime,
        shard: &Shard,
        cluster: &ClusterView<'_>,
        contacts: &mut Contacts,
    ) {
        let store = cluster.store();
        if self.0.is_empty() && !store.has_messages_after(RelayPosition::default(), now) {
            return;
        }
        self.0.retain(|id, _| shard.directory.contains(*id));
        let sizes = self.0.values().map(|it| if let Receiver::Busy(bytes) = it { *bytes } else { 0 });
        let mut in_flight: usize = sizes.sum();
        let in_flight_max =
            IN_FLIGHT_BYTES_MAX.min(cluster.budget().share(Consumer::Replication) / SHARE_DIVISOR);
        for (to, _) in shard.directory.shards().filter(|(id, _)| *id != shard.id) {
            let messages = match self.0.get(&to) {
                Some(&Receiver::At(position)) if store.has_messages_after(position, now) => {
                    store.messages_after(position, now)
                }
                None if store.has_messages_after(RelayPosition::default(), now) => Vec::new(),
                Some(Receiver::Unknown) => Vec::new(),
                _ => continue,
            };
            let bytes = messages.iter().map(RelayedMessage::size).sum();
            if bytes <= SHARED_REQUEST_BYTES || in_flight < in_flight_max {
                in_flight += bytes;
                self.0.insert(to, Receiver::Busy(bytes));
                contacts.send(to, Purpose::Relay, Operation::Publish(shard.id, messages));
            }
        }
    }
}
