//! Why a node is superseded. The file `successor` has it as text.

use std::fmt;

use quorate_raft::NodeId;

use crate::Notice;

const PEER_OF_RESTORE: &str = "restored beside node ";
const IN_PLACE_OF: &str = " in place of node ";

/// What has superseded a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Successor {
    /// A later cluster has answered at the address of this member. That counts until the member is removed.
    InPlaceOf(NodeId, Box<str>),
    /// A later cluster has called from this address.
    Caller(Box<str>),
    /// This peer had data before the restored node first served.
    PeerOfRestore(NodeId),
}

impl Successor {
    /// Reads the text of the file. Any text counts, because the file may be damaged.
    pub fn parse(text: &str) -> Successor {
        let node = |id: &str| id.parse().ok().map(NodeId);
        if let Some(peer) = text.strip_prefix(PEER_OF_RESTORE).and_then(node) {
            Successor::PeerOfRestore(peer)
        } else if let Some((address, id)) = text.rsplit_once(IN_PLACE_OF)
            && let Some(member) = node(id)
        {
            Successor::InPlaceOf(member, address.into())
        } else {
            Successor::Caller(text.into())
        }
    }

    /// Whether the node was restored, and has never served.
    pub fn is_peer_of_restore(&self) -> bool {
        matches!(self, Successor::PeerOfRestore(_))
    }

    pub(super) fn notice(&self) -> Notice {
        match self {
            Successor::InPlaceOf(_, by) | Successor::Caller(by) => Notice::Superseded { by: by.clone() },
            Successor::PeerOfRestore(peer) => Notice::RestoreYields { peer: *peer },
        }
    }
}

impl fmt::Display for Successor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Successor::InPlaceOf(member, address) => write!(formatter, "{address}{IN_PLACE_OF}{}", member.0),
            Successor::Caller(address) => formatter.write_str(address),
            Successor::PeerOfRestore(peer) => write!(formatter, "{PEER_OF_RESTORE}{}", peer.0),
        }
    }
}
