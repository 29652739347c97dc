//! Limits the output that waits for a slow or frozen node (R24).
//!
//! From half of the limit on, a connection is *congested*: requests wait on their node, and long responses
//! are dropped, so that the other node repeats its reads. The other half remains for the messages of the
//! consensus core, which limits them itself.

use quorate_base::codec;
use quorate_raft::NodeId;
use quorate_replica::{ReplyTo, Response};

use super::{PeerMessage, Peers};

/// A response up to this size is sent on a congested connection, too, in bytes.
const SHORT_RESPONSE_BYTES: usize = 4 << 10;

impl Peers {
    /// Sets the limit that follows the free memory, in bytes.
    pub(crate) fn limit_output(&mut self, bytes_max: usize) {
        self.output_bytes_max = bytes_max;
    }

    /// The size of the input and output of all connections with other nodes, in bytes.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.outgoing.values().map(|it| it.outbox.own_bytes()).sum::<usize>() + self.incoming.input_bytes()
    }

    /// The size of the large entries that are in memory only because they are not sent yet, in bytes.
    pub(crate) fn unshared_entry_bytes(&self) -> usize {
        self.outgoing.values().map(|it| it.outbox.unshared_entry_bytes()).sum()
    }

    /// Whether much output waits for a node.
    pub(crate) fn is_congested(&self, to: NodeId) -> bool {
        self.outgoing.get(to).is_some_and(|it| it.outbox.own_bytes() >= self.output_bytes_max / 2)
    }

    /// Sends the response to a request that another node has forwarded. If too much output waits for that
    /// node, it only learns that the response was dropped. Without a connection it learns nothing now, and
    /// finds out after the next connection.
    pub(crate) fn send_response(&mut self, reply_to: &ReplyTo, response: Response) {
        let (ReplyTo::Peer(to, number) | ReplyTo::Tracked(to, number, _)) = *reply_to else { return };
        let response = match response {
            _ if !self.is_congested(to) || encoded_bytes(&response) <= SHORT_RESPONSE_BYTES => response,
            // The other node has kept the request, and sends it again after `NotLeader` or `Overwritten`.
            Response::NotLeader(_) => Response::Overwritten,
            _ if reply_to.has_no_entry() => Response::Overwritten,
            // It gets the same replies when it executes the entry.
            _ if matches!(reply_to, ReplyTo::Tracked(..)) => return,
            _ => Response::Dropped,
        };
        if !self.send(to, &PeerMessage::Response(number, response)) {
            self.send_short(to, &PeerMessage::Response(number, Response::Dropped));
        }
    }
}

fn encoded_bytes(response: &Response) -> usize {
    let mut bytes = 0;
    codec::encode_in_pieces(response, |piece| bytes += piece.len());
    bytes
}
