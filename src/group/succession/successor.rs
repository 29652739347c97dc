//! Why a node is superseded. The file `successor` has it as text.

use std::fmt;

use quorate_raft::NodeId;

use crate::Notice;

const LATER_MEMBER: &str = "node ";
const IN_PLACE_OF: &str = " in place of node ";

/// What has superseded a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Successor {
    /// A later cluster has answered at the address of this member. That counts until the member is removed.
    InPlaceOf(NodeId, Box<str>),
    /// A later cluster has called from this address.
    Caller(Box<str>),
    /// The node has continued from a copy that is older than this member (R41). Its cluster is not affected.
    LaterMember(NodeId),
}

impl Successor {
    /// Reads the text of the file. Any text counts, because the file may be damaged.
    pub fn parse(text: &str) -> Successor {
        let node = |id: &str| id.parse().ok().map(NodeId);
        if let Some(member) = text.strip_prefix(LATER_MEMBER).and_then(node) {
            Successor::LaterMember(member)
        } else if let Some((address, id)) = text.rsplit_once(IN_PLACE_OF)
            && let Some(member) = node(id)
        {
            Successor::InPlaceOf(member, address.into())
        } else {
            Successor::Caller(text.into())
        }
    }

    /// Whether only this node is superseded, by its own cluster.
    pub fn is_later_member(&self) -> bool {
        matches!(self, Successor::LaterMember(_))
    }

    pub(super) fn notice(&self) -> Notice {
        match self {
            Successor::InPlaceOf(_, by) | Successor::Caller(by) => Notice::Superseded { by: by.clone() },
            Successor::LaterMember(member) => Notice::ContinuedOlderCopy { member: *member },
        }
    }
}

impl fmt::Display for Successor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Successor::InPlaceOf(member, address) => write!(formatter, "{address}{IN_PLACE_OF}{}", member.0),
            Successor::Caller(address) => formatter.write_str(address),
            Successor::LaterMember(member) => write!(formatter, "{LATER_MEMBER}{}", member.0),
        }
    }
}
