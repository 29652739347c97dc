//! Asks the node at an address to which cluster it belongs. Probes travel like inquiries, and earlier
//! releases ignore them.

use quorate_base::codec;
use quorate_base::identity::ClusterId;
use quorate_raft::NodeId;
use serde::{Deserialize, Serialize};

use crate::members::auto_membership::message::{body, frame};
use crate::members::roster::Lineage;
use crate::peers::{ClusterKey, Mac};

/// The cluster in the probes of a restored node that has not served yet. It succeeds no cluster.
pub(super) const NEW_RESTORE: ClusterId = ClusterId(u64::from_be_bytes(*b"\0restore"));

/// The cluster in the answers of a restored node that has yielded instead.
pub(super) const YIELDED_RESTORE: ClusterId = ClusterId(u64::from_be_bytes(*b"\0yielded"));

/// What the sender of a [`Probe`] wants.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Purpose {
    Ask,
    /// The operator has declared that the sender's cluster replaces the node at the receiver's address.
    Supersede,
    Answer,
    /// The receiver is wanted as a member. It may not have the address of any.
    Invite,
    /// Release 0.6.0 sends this to the addresses of its members. It counts as `Ask`.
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
    /// The id in its files, [`NEW_RESTORE`] or [`YIELDED_RESTORE`].
    pub(super) cluster: ClusterId,
    pub(super) lineage: Lineage,
}

impl Probe {
    /// Whether this is a restored node that has not served yet, and must yield to the other node. Among such
    /// nodes, the lowest id serves.
    pub(super) fn is_restore_beside(&self, other: &Probe) -> bool {
        self.cluster == NEW_RESTORE
            && other.cluster != YIELDED_RESTORE
            && (other.cluster != NEW_RESTORE || other.from < self.from)
    }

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
