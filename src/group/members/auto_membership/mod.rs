//! The setting `auto-membership`: nodes create the cluster, join it, and replace their lost disks by
//! themselves (R40). Otherwise each of these steps needs an operator, who must never bootstrap a second
//! cluster by mistake.
//!
//! A node that has no leader sends an [`Inquiry`](message::Inquiry) to each node in its setting `peers`, on a
//! connection of its own. A node without data is a [`Newcomer`], and any other has an [`AutoMembership`].
//!
//! ```text
//! empty node       leader
//! Inquiry    ->             keeps a seat, and removes a member with this id that has stopped replying
//! Inquiry    ->
//!            <-    Join     the cluster, and the first log entry that may add the node
//! (formats its directory, and starts)
//! Inquiry    ->             adds the node, which becomes a voter when it has caught up
//! ```
//!
//! Invariant: all of these are ordinary membership changes, so they need a majority, and cannot cost it.

pub(crate) mod changes;
mod inquirer;
pub mod message;
mod newcomer;
mod running;
mod waiting;

pub use inquirer::{Question, Reply};
pub use newcomer::{FirstStart, Newcomer};
use quorate_base::identity::Incarnation;
use quorate_base::time::Span;
use quorate_net::Address;
use quorate_raft::NodeId;
pub use running::AutoMembership;

use crate::peers::ClusterKey;

/// What a node needs to send inquiries, and to answer them.
#[derive(Clone, Debug)]
pub struct InquirySettings {
    /// This node.
    pub id: NodeId,
    /// Its data directory.
    pub incarnation: Incarnation,
    /// The setting `cluster`.
    pub name: Box<str>,
    /// The setting `peers`, in the order of the ids.
    pub peers: Vec<(NodeId, Address)>,
    /// The secret of the cluster, for the cluster id [`message::INQUIRIES`].
    pub key: ClusterKey,
    /// All intervals depend on it.
    pub election_timeout: Span,
}

impl InquirySettings {
    fn ids(&self) -> Vec<NodeId> {
        self.peers.iter().map(|(id, _)| *id).collect()
    }
}
