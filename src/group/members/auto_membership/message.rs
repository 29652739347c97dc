//! Inquiries and their answers. A connection carries one of each.
//!
//! Both have a MAC, and that of the answer covers the random number of the inquiry. An inquiry can be
//! recorded and sent again. That can only remove a member which is down, or add one which never votes.

use quorate_base::codec;
use quorate_base::identity::{ClusterId, Incarnation};
use quorate_raft::{Index, NodeId};
use quorate_wire::frame::{FrameError, Frames, append_frame};
use serde::{Deserialize, Serialize};

use super::InquirySettings;
use crate::peers::{ClusterKey, Mac};

/// The cluster in the frames of inquiries: an empty node does not know its own.
pub const INQUIRIES: ClusterId = ClusterId(u64::from_be_bytes(*b"\0inquiry"));

/// The longest inquiry or answer, in bytes. It is the limit for the first frame of any connection.
pub const MESSAGE_BYTES_MAX: usize = 1 << 10;

/// The reason with which a node refuses the directory of another cluster. Other releases compare this text,
/// so it never changes.
pub const OTHER_CLUSTER: &str = "the two nodes have the data of different clusters. Empty the directory of \
    the node whose data is not needed; see 'Which nodes have the data?' in docs/operations.md";

/// A node asks another one how it can become a member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Inquiry {
    /// A random number.
    pub nonce: u64,
    /// The sender.
    pub from: NodeId,
    /// The node that the sender wants to reach.
    pub to: NodeId,
    /// The setting `cluster` of the sender.
    #[serde(deserialize_with = "quorate_base::bounded::text")]
    pub name: Box<str>,
    /// Where other nodes reach the sender.
    #[serde(deserialize_with = "quorate_base::bounded::text")]
    pub address: Box<str>,
    /// The sender's data directory. An empty one keeps its incarnation when it is formatted.
    pub incarnation: Incarnation,
    /// `None` if that directory is empty.
    pub directory: Option<Formatted>,
}

/// What a formatted data directory belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Formatted {
    /// The cluster in its files.
    pub cluster: ClusterId,
    /// The random id in its store, if it has one.
    pub unique_id: Option<ClusterId>,
    /// The log entry that has added the node, if it has received one.
    pub added_by: Option<Index>,
    /// The node has stored that no entry before this one adds it. 0 if it waits for no addition, because
    /// `added_by` is committed.
    pub first_entry: Index,
}

/// The answer to an [`Inquiry`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Answer {
    /// The node has no data: its incarnation, and the ids in its setting `peers`.
    Empty(Incarnation, #[serde(deserialize_with = "quorate_base::bounded::list")] Vec<NodeId>),
    /// This cluster was created with the directory of the asking node. The founders follow, with their
    /// directories if they are still members.
    Founder(
        ClusterId,
        #[serde(deserialize_with = "quorate_base::bounded::list")] Vec<(NodeId, Option<Incarnation>)>,
    ),
    /// The asking node is no member of this cluster. It is added when it has stored that this is the first
    /// log entry that may add it.
    Join(ClusterId, Index),
    /// Only the leader can answer: its id and address.
    AskLeader(NodeId, #[serde(deserialize_with = "quorate_base::bounded::text")] Box<str>),
    /// The node has data, and knows no leader.
    NoLeader,
    /// The leader has begun the next step, or has nothing left to do.
    InProgress,
    /// Why nothing is done.
    Refused(#[serde(deserialize_with = "quorate_base::bounded::text")] Box<str>),
}

impl Inquiry {
    /// The frame to send.
    pub fn encode(&self, key: &ClusterKey) -> Vec<u8> {
        frame(&(key.sign(self), self))
    }

    /// Decodes a frame for this node.
    ///
    /// # Errors
    ///
    /// The frame to send in place of an answer.
    pub fn decode(bytes: &[u8], own: &InquirySettings) -> Result<Inquiry, Vec<u8>> {
        let signed = body(bytes).ok().and_then(|body| codec::decode::<(Mac, Inquiry)>(body).ok());
        let Some((mac, inquiry)) = signed else { return Err(Vec::new()) };
        if !own.key.verify(&inquiry, mac) {
            // With a real MAC, anyone could try to guess the secret.
            return Err(frame(&(Mac::of_bytes([0; 32]), Answer::InProgress)));
        }
        let reason = if inquiry.name != own.name {
            format!("it belongs to the cluster {:?}, not to {:?} (setting cluster)", own.name, inquiry.name)
        } else if inquiry.to != own.id {
            format!("its address leads to node {} (settings peers and id)", own.id.0)
        } else {
            return Ok(inquiry);
        };
        Err(Answer::Refused(reason.into()).encode(inquiry.nonce, &own.key))
    }
}

impl Answer {
    /// The frame that answers the inquiry with this nonce.
    pub fn encode(&self, nonce: u64, key: &ClusterKey) -> Vec<u8> {
        frame(&(key.sign(&(nonce, self)), self))
    }

    /// Decodes what a node has sent before it closed the connection.
    ///
    /// # Errors
    ///
    /// Why that is no answer to the inquiry with this nonce.
    pub fn decode(bytes: &[u8], nonce: u64, key: &ClusterKey) -> Result<Answer, String> {
        let (mac, answer): (Mac, Answer) = codec::decode(body(bytes)?).map_err(|error| error.to_string())?;
        if !key.verify(&(nonce, &answer), mac) {
            return Err("the two nodes have different secrets (setting peer-secret-file)".to_owned());
        }
        Ok(answer)
    }
}

pub(crate) fn frame(message: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    append_frame(&mut bytes, INQUIRIES, |buffer| codec::encode_into(message, buffer));
    bytes
}

pub(crate) fn body(bytes: &[u8]) -> Result<&[u8], String> {
    match Frames::new(bytes, INQUIRIES, MESSAGE_BYTES_MAX).next() {
        Some(Ok(body)) => Ok(body),
        Some(Err(FrameError::WrongCluster(_))) => Err("it runs a release without auto-membership".to_owned()),
        Some(Err(error)) => Err(error.to_string()),
        None => Err("it has closed the connection".to_owned()),
    }
}

/// Whether these bytes are a whole inquiry or answer, or cannot become one.
pub fn is_complete(bytes: &[u8]) -> bool {
    Frames::new(bytes, INQUIRIES, MESSAGE_BYTES_MAX).next().is_some()
}
