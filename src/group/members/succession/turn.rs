//! Connects [`Succession`] with the members, the connections and the disk of its node.

use quorate_base::time::{Instant, Now, Span};
use quorate_commands::MemberHealth;
use quorate_net::{Address, Url};
use quorate_store::Rule;

use super::probe::{NEW_RESTORE, Probe, Purpose, YIELDED_RESTORE};
use super::{Origin, OwnCluster, Start, Successor, Target};
use crate::members::auto_membership::message::INQUIRIES;
use crate::members::roster::Demand;
use crate::peers::Peers;
use crate::{Action, Group, Lineage, Notice};

/// For how long after its beginning a cluster calls the nodes that it replaces: 30 days.
const DECLARATION_MILLISECONDS: u64 = 30 * 24 * 3_600_000;

/// The longest time between two probes, and between two attempts to store the successor.
const INTERVAL_MAX: Span = Span::milliseconds(500);

impl Group {
    /// Keeps this node out of its cluster, because an earlier process has stored this [`Successor`].
    pub fn start_superseded(&mut self, successor: &str, peers: &mut Peers) {
        peers.notices.push(self.succession.successor.insert(Successor::parse(successor)).notice());
    }

    /// Whether this node has yielded to another cluster.
    pub fn is_superseded(&self) -> bool {
        self.succession.is_superseded()
    }

    /// Whether this node must stay out of elections until it knows whether it yields.
    pub(crate) fn may_have_to_yield(&self, peers: &Peers) -> bool {
        matches!(self.succession.start, Start::Yielding(..))
            || self.succession.searches.values().any(|search| search.is_first) && self.is_new_restore(peers)
    }

    /// Whether this node was restored, and has never campaigned.
    fn is_new_restore(&self, peers: &Peers) -> bool {
        let status = self.status();
        Origin::Restore.is_of(peers.cluster())
            && self.membership().members().len() == 1
            && peers.identities.own_added_by() == Some(status.last.index)
            && status.term == status.last.term
    }

    /// The [`Successor`] as text, if it must be stored now; empty if there is none any more. The caller
    /// then calls [`Group::successor_stored`].
    pub fn successor_to_store(&self, now: Instant) -> Option<Box<str>> {
        self.succession.store_at.filter(|at| *at <= now)?;
        Some(self.succession.successor.as_ref().map(Successor::to_string).unwrap_or_default().into())
    }

    /// Records whether the successor is on the disk. If not, it is stored again later.
    pub fn successor_stored(&mut self, now: Instant, is_stored: bool) {
        self.succession.store_at = (!is_stored).then_some(now + INTERVAL_MAX);
    }

    /// What monitoring shows about nodes that are missing, or belong to another cluster.
    pub fn member_health(&self, peers: &Peers) -> MemberHealth {
        let roster = peers.identities.roster();
        // Before that version, a removed node leaves no seat.
        let has_seats = self.replica.store().version().has(Rule::Rosters);
        let mut foreign: Vec<_> = self.succession.foreign().collect();
        foreign.extend(self.of_other_history(peers));
        foreign.extend(self.log_conflicts.other_leader(&self.replica));
        foreign.sort_unstable();
        foreign.dedup();

        MemberHealth {
            missing: roster.missing().collect(),
            unseen: peers.listed().filter(|id| has_seats && roster.has_never_had(*id)).collect(),
            foreign,
            ahead: self.voters_ahead().collect(),
            is_superseded: self.is_superseded(),
            is_older_copy: self.succession.is_yielded_restore(),
        }
    }

    /// Answers probes, and sends those that are due. Must precede the handling of inquiries in a turn.
    pub fn look_for_successor(&mut self, now: Now, peers: &mut Peers) {
        let was_superseded = self.is_superseded();
        let has_leader = self.status().leader.is_some();
        self.succession.follow_start(now.monotonic, has_leader, self.integrity.election_timeout);

        let has_resumed = self.succession.resume(self.replica.membership());
        if was_superseded && has_resumed {
            peers.notices.push(Notice::AddedAgain);
        }
        self.exchange_probes(now, peers);

        if let Some(successor) = self.succession.successor.as_ref().filter(|_| !was_superseded) {
            peers.notices.push(successor.notice());
            // The earlier reports could keep a node with an older membership from stopping.
            self.membership().members().iter().for_each(|member| self.report_commit(member.id, peers));
        }
    }

    /// Handles the answers to the probes of this node, answers the probes of other nodes, and sends the
    /// probes that are due. A probe asks which cluster runs at an address. That is how a node finds out that
    /// a recovered or restored cluster has taken the place of its own (R42).
    fn exchange_probes(&mut self, now: Now, peers: &mut Peers) {
        let targets = self.probe_targets(now, peers);
        // Usually there is nothing to probe, nothing has arrived, and no earlier probe (`searches`) is left.
        if targets.is_empty() && peers.inquiries.received.is_empty() && self.succession.searches.is_empty() {
            return;
        }

        let own = OwnCluster {
            probe: self.own_probe(peers),
            membership: self.replica.membership(),
            roster: peers.identities.roster(),
            directory_of: &|id| peers.identities.known(id).map(|known| known.incarnation),
        };

        // Probes share their lists with inquiries, in which nodes ask to become members. Whatever is no probe
        // stays in the lists, for `auto_membership`.
        let key = peers.key_for(INQUIRIES);
        let succession = &mut self.succession;
        let mut callers = Vec::new();
        peers.inquiries.replies.retain(|(nonce, bytes)| {
            let answer = bytes.as_ref().ok().and_then(|bytes| Probe::decode(bytes, &key));
            !succession.receive_answer(now.monotonic, *nonce, answer, &own)
        });

        for (connection, bytes) in std::mem::take(&mut peers.inquiries.received) {
            let Some(probe) = Probe::decode(&bytes, &key) else {
                peers.inquiries.received.push((connection, bytes));
                continue;
            };
            // This node connects back to a sender of its own cluster. The sender may run on a copy from a
            // time when it was the only member, and has to learn what is committed (R41).
            if probe.cluster == peers.cluster() {
                callers.push(probe.from);
                // If this node has to ask to be added again, it also asks the `prober`. A node can get its
                // own probe, but only another node can add it.
                if probe.from != own.probe.from {
                    peers.inquiries.prober = Some((probe.from, probe.address.clone()));
                }
            }
            peers.actions.push(Action::Close(connection, succession.answer(&probe, &own).encode(&key)));
        }

        succession.interval = self.integrity.election_timeout.divided(2).min(INTERVAL_MAX);
        peers.inquiries.questions.extend(succession.ask(now.monotonic, targets, &own, &key));
        for id in callers {
            peers.connect_back(now.monotonic, id, false);
        }
    }

    fn own_probe(&self, peers: &Peers) -> Probe {
        let without_lineage = |cluster| (cluster, Lineage::first(cluster, None));
        let (cluster, lineage) = if self.succession.is_yielded_restore() {
            without_lineage(YIELDED_RESTORE)
        } else if self.is_new_restore(peers) {
            without_lineage(NEW_RESTORE)
        } else {
            (peers.cluster(), peers.identities.roster().lineage(peers.cluster(), self.replica.store()))
        };

        Probe {
            purpose: Purpose::Ask,
            nonce: 0,
            from: self.id(),
            address: peers.address(self.id()).unwrap_or_else(|| "an unknown address".to_owned()).into(),
            cluster,
            lineage,
        }
    }

    /// The addresses to which this node sends probes, each with the reason. A probe asks which cluster runs
    /// at an address, and introduces this cluster. It may find a successor: a cluster that was recovered or
    /// restored from this one, and for which this node has to stop (yield). A superseded node has yielded
    /// already, and sends no probes.
    fn probe_targets(&self, now: Now, peers: &Peers) -> Vec<(Target, Address)> {
        if self.is_superseded() {
            return Vec::new();
        }

        let membership = self.replica.membership();
        let roster = peers.identities.roster();
        // Members that reject this node may belong to another cluster. A learner that has never joined may
        // have been running a rehearsal of a restore all along. It is only `Listed`, so it is not taken for a
        // successor.
        let target = |id| {
            let has_never_joined =
                membership.get(id)?.role.is_learner() && peers.identities.known(id).is_none();
            Some(if has_never_joined { Target::Listed(id) } else { Target::Member(id) })
        };
        let mut targets: Vec<_> =
            peers.rejecting().filter_map(|(id, address)| Some((target(id)?, address.clone()))).collect();

        // A missing node is wanted as a member, but is none. It is invited, because it may not have the
        // address of any member.
        targets
            .extend(roster.missing().filter_map(|id| Some((Target::Missing(id), peers.first_address(id)?))));

        // Ask the nodes in the setting `peers` that the log does not know. After a recovery or a restore,
        // they may still have the data of the predecessor. And an only member that does not lead yet may run
        // on an older copy, from before they were added (R41).
        let is_alone = membership.members().len() == 1 && !self.leads();
        if roster.has_predecessor() || is_alone {
            let unknown = peers
                .listed()
                .filter(|id| roster.demand(*id) == Demand::Unknown && membership.get(*id).is_none());
            targets.extend(unknown.filter_map(|id| Some((Target::Listed(id), peers.first_address(id)?))));
        }

        // The nodes that the operator has named with `--replaces` are told to yield, for a limited time.
        let began_at = || roster.lineage(peers.cluster(), self.replica.store()).began_at();
        if !roster.replaces().is_empty() && now.wall.0.saturating_sub(began_at().0) < DECLARATION_MILLISECONDS
        {
            // Skip an address that a voter of this cluster has taken (its `note`): no old node runs there.
            let voters = || membership.members().iter().filter(|member| !member.role.is_learner());
            for (place, text) in roster.replaces().iter().enumerate() {
                let is_taken = voters().any(|voter| *voter.note == **text);
                if !is_taken && let Ok(address) = Address::parse_only(text, Url::Peer) {
                    targets.push((Target::Replaced(place), address));
                }
            }
        }
        targets
    }
}
