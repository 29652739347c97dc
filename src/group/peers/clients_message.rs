//! What the Redis ports of the nodes tell each other, so that a listener can act as a single server.

use quorate_commands::{ClientTotals, SubscriptionKind};
use quorate_raft::NodeId;
use quorate_store::{Bytes, Key};
use serde::{Deserialize, Serialize};

/// A message about clients. None of them changes the store.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ClientsMessage {
    /// Whether the sender wants `Subscriptions` and `Totals`, beginning with all that the receiver has.
    Interest(bool),
    /// Whether the sender wants `Monitored`. `Interest` resets it.
    Monitoring(bool),
    /// The present numbers of the sender's subscribers for some channels and patterns.
    Subscriptions {
        /// Whether all numbers that were sent before are void.
        is_first: bool,
        /// The kind, the name, and the number of subscribers.
        #[serde(deserialize_with = "quorate_base::bounded::list")]
        counts: Vec<(SubscriptionKind, Bytes, u32)>,
    },
    /// The numbers of the sender's clients.
    Totals(ClientTotals),
    /// A question with a number. The answer shows that all earlier messages have arrived.
    Question(u64, ClientsQuestion),
    /// The answer to the question with this number.
    Answer(u64, ClientsAnswer),
    /// For `CLIENT TRACKING` with `REDIRECT`: cached keys are outdated.
    Invalidation {
        /// The sender's connection that has read them.
        reader: u64,
        /// The receiver's connection that gets the message.
        target: u64,
        /// The keys; empty if all are outdated.
        #[serde(deserialize_with = "quorate_base::bounded::list")]
        keys: Vec<Key>,
    },
    /// The target of an `Invalidation` for the receiver's connection with this number has disconnected.
    RedirectBroken(u64),
    /// The lines of MONITOR for commands that the sender has received. Empty if some are missing.
    Monitored(Bytes),
}

/// What a node asks the others before it replies to a client.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ClientsQuestion {
    /// Asks for nothing but the answer.
    Confirm,
    /// The receiver executes the command with these words, such as CLIENT KILL, for its own clients.
    Execute(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<Bytes>),
    /// Whether this node has a connection with this number, to which the sender can redirect invalidations.
    Redirect(NodeId, u64),
}

/// The result of a question on one node, or on several.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct ClientsAnswer {
    /// The number of clients that were found, closed or unblocked.
    pub count: u64,
    /// The lines of CLIENT LIST.
    #[serde(deserialize_with = "quorate_base::bounded::text")]
    pub lines: Box<str>,
    /// Whether a node has not executed the command, or has too many lines.
    pub is_incomplete: bool,
}

impl ClientsAnswer {
    /// Adds the result of another node.
    pub fn add(&mut self, other: &ClientsAnswer) {
        self.count = self.count.saturating_add(other.count);
        self.lines = [&*self.lines, &*other.lines].concat().into();
        self.is_incomplete |= other.is_incomplete;
    }
}
