//! A connection between two shards. It leads to the port for nodes, and has the same frames.
//!
//! ```text
//! caller                     receiver
//! Hello       ->                           both shards, and a random number
//!             <-             Challenge     another random number, and a MAC
//! Proof       ->                           a MAC
//! Request     ->
//!             <-             Reply         one for each request, in order
//! ```
//!
//! The MACs need the secret of the cluster and the id of the set, neither of which is sent.

use quorate_base::codec;
use quorate_base::limits::{FRAME_BYTES_MAX, READ_BYTES_PER_TURN};
use quorate_group::peers::{BETWEEN_SHARDS, Mac};
use quorate_group::{Buffers, ClusterView, ConnectionId, Outcome, Read, Received};
use quorate_store::shards::{Operation, SetId, ShardId};
use quorate_store::{ClusterVersion, Value};
use quorate_wire::frame::{Frames, append_frame_of};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Longest frame before the other side is authenticated, in bytes.
const HANDSHAKE_FRAME_BYTES: usize = 1 << 10;

/// Why the MAC of the other side is wrong.
pub(crate) const WRONG_PROOF: &str =
    "it has another secret (setting peer-secret-file), or belongs to another set of shards";

/// Why a connection is closed on which a message arrives that must not be sent at this point.
pub(crate) const UNEXPECTED: &str = "it has sent an unexpected message";

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    Hello(Hello),
    Challenge(u64, Mac),
    Proof(Mac),
    Request(Operation),
    /// The result of the operation, which can be an error.
    Reply(Value),
    /// The sender cannot serve this connection, for this reason. The outcome of open requests is unknown.
    Failed(#[serde(deserialize_with = "quorate_base::bounded::text")] Box<str>),
    /// Asks a leader for the lock on users, functions and settings. The reply is the number of callers that
    /// are ahead. Release 0.4.0 closes the connection.
    Lock,
    Unlock,
    /// Asks whether the shard has a leader; if not, the connection fails. Release 0.4.0 closes the
    /// connection.
    Probe,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(crate) from: ShardId,
    pub(crate) to: ShardId,
    pub(crate) nonce: u64,
}

/// Which side has computed a MAC. Otherwise one could send back the MAC of the other.
#[derive(Clone, Copy, Serialize)]
pub(crate) enum Side {
    Caller,
    Receiver,
}

impl Hello {
    pub(crate) fn sign(self, side: Side, challenge: u64, cluster: &ClusterView<'_>) -> Mac {
        cluster.key_for_shards().sign(&(self, side, challenge, set_of(cluster)))
    }

    pub(crate) fn verify(self, side: Side, challenge: u64, mac: Mac, cluster: &ClusterView<'_>) -> bool {
        cluster.key_for_shards().verify(&(self, side, challenge, set_of(cluster)), mac)
    }
}

fn set_of(cluster: &ClusterView<'_>) -> Option<SetId> {
    cluster.store().shard().map(|shard| shard.set)
}

/// The reply to an operation, or the reason why there is none.
pub(crate) fn reply_of(outcome: Outcome) -> Result<Value, String> {
    match outcome {
        Outcome::Done(mut values) if values.len() == 1 => Ok(values.remove(0)),
        Outcome::Failed(error) => Err(error.into_owned()),
        _ => Err("the leader has sent an invalid reply".to_owned()),
    }
}

/// What is encoded in a reply.
pub(crate) fn decode_reply<T: DeserializeOwned>(reply: &Value) -> Option<T> {
    if let Value::Bytes(bytes) = reply { codec::decode(bytes).ok() } else { None }
}

/// One end of a connection.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) id: ConnectionId,
    pub(crate) buffers: Buffers,
    pub(crate) is_readable: bool,
    /// Why no more bytes will arrive.
    pub(crate) end: Option<String>,
    /// Whether something has happened that the owner has not handled yet.
    pub(crate) has_news: bool,
}

impl Link {
    pub(crate) fn new(id: ConnectionId, buffers: Buffers) -> Link {
        Link { id, buffers, is_readable: false, end: None, has_news: false }
    }

    pub(crate) fn read(&self) -> Option<Read> {
        (self.is_readable && self.end.is_none())
            .then_some(Read { connection: self.id, budget: READ_BYTES_PER_TURN })
    }

    pub(crate) fn receive(&mut self, bytes: &[u8], received: Received) {
        self.buffers.receive(bytes);
        (self.is_readable, self.has_news) = (received == Received::More, true);
        if received == Received::End {
            self.fail("it has closed the connection");
        }
    }

    pub(crate) fn fail(&mut self, cause: &str) {
        self.end.get_or_insert_with(|| cause.to_owned());
        self.has_news = true;
    }

    /// The next message, if it is complete. An error is the reason to close the connection.
    pub(crate) fn next_message(&mut self, is_authenticated: bool) -> Result<Option<Message>, String> {
        let bytes_max = if is_authenticated { FRAME_BYTES_MAX } else { HANDSHAKE_FRAME_BYTES };
        let mut frames = Frames::new(self.buffers.input(), BETWEEN_SHARDS, bytes_max);
        let Some(body) = frames.next() else { return self.end.clone().map_or(Ok(None), Err) };
        let body = body.map_err(|error| error.to_string())?;
        let (message, used) = (codec::decode(body).map_err(|_| UNEXPECTED)?, frames.used);
        self.buffers.consume(used);
        self.buffers.free_parsed();
        Ok(Some(message))
    }

    pub(crate) fn send(&mut self, message: &Message, cluster: &mut ClusterView<'_>) {
        self.send_encoded(&codec::encode(message), cluster);
    }

    pub(crate) fn send_encoded(&mut self, message: &[u8], cluster: &mut ClusterView<'_>) {
        let write = |buffer: &mut Vec<u8>| buffer.extend_from_slice(message);
        append_frame_of(ClusterVersion::V6.0, self.buffers.output(), BETWEEN_SHARDS, write);
        cluster.sockets().1.push(self.id);
    }

    pub(crate) fn close(&self, cluster: &mut ClusterView<'_>) {
        cluster.close(self.id, self.buffers.unsent().to_vec());
    }
}
