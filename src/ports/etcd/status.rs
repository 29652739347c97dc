//! Requests about the node and the members, which each node answers itself.

use quorate_commands::Member;
use quorate_group::AdminRequest;
use quorate_raft::{Change, MemberRole, NodeId};
use quorate_store::Database;
use serde_json::{Value, json};

use super::failure::{FAILED_PRECONDITION, Failure, NOT_FOUND};
use super::message::{Encoding, Fields, Object};
use crate::handler::Handler;

/// The version of etcd that this node claims to be. kubeadm rejects versions below a minimum, which it raises
/// with the corrections of etcd, so the last number is above all of them.
const VERSION: &str = "3.6.99";

/// The version of the cluster and of its data, which have no third number in etcd.
const CLUSTER_VERSION: &str = "3.6.0";

/// The size that is reported for a database without keys. etcdctl divides by the size.
const EMPTY_BYTES: u64 = 4096;

/// The id of node 0 as a member. It is below 2^53, so programs such as jq do not round it.
const MEMBER_ID_BASE: u64 = 0xe_7cd0_0000;

/// The response to `/version`.
pub(super) fn version() -> Value {
    json!({"etcdserver": VERSION, "etcdcluster": CLUSTER_VERSION, "storage": CLUSTER_VERSION})
}

/// Whether a member does not vote yet.
fn is_learner(member: &Member) -> bool {
    matches!(member.role, MemberRole::Learner | MemberRole::Staging { .. })
}

impl Handler<'_> {
    /// The id of a member, which is never 0. In hexadecimal, as etcdctl shows it, node 12 has `e7cd00012`.
    pub(super) fn member_id(&self, node: NodeId) -> u64 {
        let node = u64::from(node.0);
        if self.cluster.store().has_short_member_ids() {
            return node + 1;
        }
        MEMBER_ID_BASE + (0..5).map(|place| (node / 10_u64.pow(place) % 10) << (4 * place)).sum::<u64>()
    }

    /// The response to `Alarm`. The alarm shows the present state, so no request raises or ends it.
    pub(super) fn alarms(&self, fields: Fields<'_>, form: Encoding) -> Result<Object, Failure> {
        let is_wanted = fields.choice(("alarm", 3), &["NONE", "NOSPACE", "CORRUPT"])? < 2;
        let alarm = self.cluster.node_without_space().filter(|_| is_wanted).map(|node| {
            form.object().number(("memberID", 1), self.member_id(node)).choice(("alarm", 2), "NOSPACE", 1)
        });
        Ok(form.object().messages(("alarms", 2), alarm.into_iter()))
    }

    /// The members with their addresses.
    pub(super) fn member_list(&self, form: Encoding) -> Object {
        let members = self.cluster.members().iter().map(|member| {
            let peer_url = member.address.replace("tcp:", "http://").replace("tls:", "https://");
            let client_url = Some(self.cluster.etcd_url(member.id)).filter(|url| !url.is_empty());
            form.object()
                .number(("ID", 1), self.member_id(member.id))
                .text(("name", 2), &format!("node-{}", member.id.0))
                .texts(("peerURLs", 3), [&*peer_url])
                .texts(("clientURLs", 4), client_url)
                .flag(("isLearner", 5), is_learner(member))
        });
        form.object().message(("header", 1), self.header(form, 0)).messages(("members", 2), members)
    }

    /// The answer to a maintenance request about this node; `None` if `path` is another path.
    pub(super) fn answer_about_node(&self, path: &str, form: Encoding) -> Option<Object> {
        match path {
            "/maintenance/status" => Some(self.etcd_status(form)),
            // There is nothing to defragment.
            "/maintenance/defragment" => Some(form.object()),
            "/maintenance/hash" | "/maintenance/hashkv" => {
                let space = self.cluster.store().databases().get(Database::ETCD);
                let compacted = self.etcd_keys().map_or(0, |keys| keys.history().compacted());
                let response = form.object().message(("header", 1), self.header(form, self.etcd_revision()));
                let response = response.short_number(("hash", 2), space.etcd_hash());
                let revision = if path == "/maintenance/hash" { 0 } else { compacted };
                Some(response.number(("compact_revision", 3), revision))
            }
            // The health service of gRPC, where 1 stands for "serving", and 2 for "not serving".
            "/health" => {
                let has_leader = self.cluster.status().leader.is_some();
                Some(form.object().number(("status", 1), if has_leader { 1 } else { 2 }))
            }
            _ => None,
        }
    }

    /// Translates a request that changes the members or the leader. `None` if `path` is another path.
    pub(super) fn administration(
        &self,
        path: &str,
        fields: Fields<'_>,
    ) -> Option<Result<AdminRequest, Failure>> {
        let member = |field| {
            let wanted = fields.unsigned(field)?;
            let member = self.cluster.members().iter().find(|member| self.member_id(member.id) == wanted);
            let unknown = || match field {
                ("targetID", _) => Failure::new(FAILED_PRECONDITION, "etcdserver: bad leader transferee"),
                _ => Failure::new(NOT_FOUND, "etcdserver: member not found"),
            };
            member.ok_or_else(unknown)
        };
        let change = |promote, remove| AdminRequest::Change(Change::PromoteAndRemove { promote, remove });
        Some(match path {
            "/cluster/member/remove" => member(("ID", 1)).map(|member| change(Vec::new(), vec![member.id])),
            "/cluster/member/promote" => member(("ID", 1)).and_then(|member| {
                let text = "etcdserver: can only promote a learner member";
                let is_possible = is_learner(member).then(|| change(vec![member.id], Vec::new()));
                is_possible.ok_or_else(|| Failure::new(FAILED_PRECONDITION, text))
            }),
            "/maintenance/transfer-leadership" => {
                member(("targetID", 1)).map(|member| AdminRequest::TransferLeadership(Some(member.id)))
            }
            _ => return None,
        })
    }

    /// The response to `Status` of the Maintenance service (`etcdctl endpoint status`).
    fn etcd_status(&self, form: Encoding) -> Object {
        let status = self.cluster.status();
        let size = self.cluster.store().databases().get(Database::ETCD).etcd_size() as u64 + EMPTY_BYTES;
        let leader = status.leader.map_or(0, |leader| self.member_id(leader));
        let full = self.cluster.node_without_space();
        let alarm = full.map(|node| format!("memberID:{} alarm:NOSPACE ", self.member_id(node)));
        let errors = (leader == 0).then_some("etcdserver: no leader").into_iter().chain(alarm.as_deref());
        let is_this_learner =
            self.cluster.members().iter().any(|member| member.id == self.cluster.id() && is_learner(member));
        form.object()
            .message(("header", 1), self.header(form, self.etcd_revision()))
            .text(("version", 2), VERSION)
            .number(("dbSize", 3), size)
            .number(("leader", 4), leader)
            .number(("raftIndex", 5), status.commit.0)
            .number(("raftTerm", 6), status.term.0)
            .number(("raftAppliedIndex", 7), status.applied.0)
            .texts(("errors", 8), errors)
            .number(("dbSizeInUse", 9), size)
            .flag(("isLearner", 10), is_this_learner)
            .text(("storageVersion", 11), CLUSTER_VERSION)
    }
}
