//! Asks the node at an address to which cluster it belongs. Probes travel like inquiries, and earlier
//! releases ignore them.

use quorate_base::codec;
use quorate_base::identity::ClusterId;
use quorate_raft::NodeId;
use serde::{Deserialize, Serialize};

use crate::auto_membership::message::{body, frame};
use crate::peers::{ClusterKey, Mac};
use crate::roster::Lineage;

/// What the sender of a [`Probe`] wants.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Purpose {
    Ask,
    /// The operator has declared that the sender's cluster replaces the node at the receiver's address.
    Supersede,
    Answer,
    /// The receiver is wanted as a member. It may not have the address of any.
    Invite,
    /// Like `Ask`, and the sender's log has the receiver's address as that of a member.
    Claim,
}

/// A node introduces itself.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Probe {
    pub(super) purpose: Purpose,
    /// A random number, which the answer repeats.
    pub(super) nonce: u64,
    pub(super) from: NodeId,
    /// Where other nodes reach the sender.
    #[serde(deserialize_with = "quorate_base::bounded::text")]
    pub(super) address: Box<str>,
    /// The id in its files.
    pub(super) cluster: ClusterId,
    pub(super) lineage: Lineage,
}

impl Probe {
    pub(super) fn encode(&self, key: &ClusterKey) -> Vec<u8> {
        frame(&(key.sign(&("probe", self)), self))
    }

    /// `None` unless this is a probe from a node with the secret.
    pub(super) fn decode(bytes: &[u8], key: &ClusterKey) -> Option<Probe> {
        let (mac, probe): (Mac, Probe) = codec::decode(body(bytes).ok()?).ok()?;
        key.verify(&("probe", &probe), mac).then_some(probe)
    }
}

/// Whether a connection has brought a probe, which a node without a cluster cannot answer.
pub fn is_probe(bytes: &[u8], key: &ClusterKey) -> bool {
    Probe::decode(bytes, key).is_some()
}

/// The sender and its address, if these bytes are a probe for a missing member.
pub fn inviter(bytes: &[u8], key: &ClusterKey) -> Option<(NodeId, Box<str>)> {
    Probe::decode(bytes, key).filter(|it| it.purpose == Purpose::Invite).map(|it| (it.from, it.address))
}
