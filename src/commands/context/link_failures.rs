//! Why this node has no connection to other nodes, for INFO.

use std::collections::BTreeMap;

use quorate_base::escape::printable;
use quorate_raft::NodeId;

use super::node_info::Member;

/// The last failure of each connection to another node that has not worked since.
#[derive(Debug, Default)]
pub struct LinkFailures(BTreeMap<NodeId, String>);

impl LinkFailures {
    /// Records that the node `to` cannot be reached at this address, or with `is_rejection`, that it rejects
    /// this node. Forgets the nodes that are not members any more.
    pub fn record(
        &mut self,
        to: NodeId,
        is_rejection: bool,
        (address, cause): (&str, &str),
        members: &[Member],
    ) {
        self.0.retain(|id, _| members.iter().any(|member| member.id == *id));
        let problem = if is_rejection { "rejected" } else { "unreachable" };
        self.0
            .insert(to, printable(&format!("problem={problem},address={address},cause={cause}")).to_string());
    }

    /// The connection to this node works.
    pub fn clear(&mut self, to: NodeId) {
        self.0.remove(&to);
    }

    /// The fields of INFO, such as `link3:problem=unreachable,address=ADDRESS,cause=TEXT`.
    pub(crate) fn fields(&self, members: &[Member]) -> String {
        let field = |member: &Member| Some(format!("link{}:{}\r\n", member.id.0, self.0.get(&member.id)?));
        members.iter().filter_map(field).collect()
    }
}
