//! What must be true in every state, and the goals that show what a scope reaches.
//!
//! Safety is stated with the history and the logs. It calls no rule of the core, not even for majorities.
//! The names are those of the invariants in `docs/internals/raft.md`.

use crate::cluster::Cluster;
use crate::disk::{self, Disk};
use crate::history::Fact::{self, Answered, Committed, Led, Voted};
use crate::raft::{Entry, MemberRole, Payload, Position};
use crate::search::Search;

pub(crate) struct Condition {
    pub(crate) name: &'static str,
    pub(crate) holds: fn(&Search, &Cluster) -> bool,
}

const fn condition(name: &'static str, holds: fn(&Search, &Cluster) -> bool) -> Condition {
    Condition { name, holds }
}

/// Whether a fact in the history matches the pattern.
macro_rules! seen {
    ($cluster:expr, $($pattern:tt)+) => {
        $cluster.history.facts().any(|fact| matches!(fact, $($pattern)+))
    };
}

pub(crate) const SAFETY: &[Condition] = &[
    condition("S1", a_term_has_one_leader),
    condition("S2", a_node_votes_once_per_term),
    condition("S4", logs_match),
    condition("S6", leaders_have_earlier_commits),
    condition("S7", an_index_has_one_committed_entry),
    condition("S9", commits_survive_a_power_cut_of_all_nodes),
    condition("C4", |_, cluster| !seen!(cluster, Answered(read, index) if *index < read.must_see)),
    condition("S25", |_, cluster| !seen!(cluster, Fact::InvalidMessage)),
    condition("no panic", |_, cluster| !seen!(cluster, Fact::Panicked)),
];

fn a_term_has_one_leader(_: &Search, cluster: &Cluster) -> bool {
    !seen!(cluster, Led { node, term } if seen!(cluster, Led { node: n, term: t } if t == term && n != node))
}

fn a_node_votes_once_per_term(_: &Search, cluster: &Cluster) -> bool {
    !seen!(cluster, Voted { node, term, candidate }
        if seen!(cluster, Voted { node: n, term: t, candidate: c }
            if (n, t) == (node, term) && c != candidate))
}

fn logs_match(_: &Search, cluster: &Cluster) -> bool {
    let agree = |one: &Disk, other: &Disk| {
        let mut from_first_difference = one.log.iter().zip(&other.log).skip_while(|(a, b)| a == b);
        from_first_difference.all(|(a, b)| a.term != b.term)
    };
    disks(cluster).enumerate().all(|(place, one)| disks(cluster).take(place).all(|other| agree(one, other)))
}

fn leaders_have_earlier_commits(_: &Search, cluster: &Cluster) -> bool {
    cluster.nodes.iter().map(|node| &node.raft).filter(|raft| raft.is_leader()).all(|leader| {
        !seen!(cluster, Committed { index, entry, term }
            if *term <= leader.status().term && leader.entry(*index) != Some(entry))
    })
}

fn an_index_has_one_committed_entry(_: &Search, cluster: &Cluster) -> bool {
    !seen!(cluster, Committed { index, entry, .. }
        if seen!(cluster, Committed { index: i, entry: e, .. } if i == index && e != entry))
}

/// No disk that lacks a committed entry could win an election. So the search need not go on to that election.
fn commits_survive_a_power_cut_of_all_nodes(search: &Search, cluster: &Cluster) -> bool {
    disks(cluster).all(|disk| {
        let stored = |index| disk.log.get(disk::count(index) - 1);
        !seen!(cluster, Committed { index, entry, .. } if stored(*index) != Some(entry))
            || !could_win(search, cluster, &disk.log)
    })
}

/// Whether this log is as up to date as those of a majority of each set of voters that it names (5.4.1, 6).
fn could_win(search: &Search, cluster: &Cluster, log: &[Entry]) -> bool {
    let rank = |end: Position| (end.term.0, end.index.0);
    let grants = |id: u16| rank(cluster.nodes[usize::from(id)].disk.promised_end()) <= rank(disk::end(log));
    let Some(membership) = disk::last_membership(log) else {
        return is_majority((0..search.scope.voters).map(grants));
    };
    [MemberRole::Leaving, MemberRole::Joining].into_iter().all(|role| {
        let voters = membership.members().iter().filter(|it| it.role == MemberRole::Voter || it.role == role);
        is_majority(voters.map(|voter| grants(voter.id.0)))
    })
}

fn is_majority(votes: impl Iterator<Item = bool>) -> bool {
    votes.map(|is_granted| if is_granted { 1 } else { -1 }).sum::<i32>() > 0
}

fn disks(cluster: &Cluster) -> impl Iterator<Item = &Disk> {
    cluster.nodes.iter().map(|node| &node.disk)
}

/// A goal of every scope.
pub(crate) const ALL_EVENTS: Condition =
    condition("all events happen", |search, cluster| cluster.next_events(search).next().is_none());

pub(crate) const RIVALS: Condition = condition("a term has two candidates and a leader", |_, cluster| {
    seen!(cluster, Led { node, term }
        if seen!(cluster, Voted { term: t, candidate, .. } if t == term && candidate != node))
});

pub(crate) const STALE_CANDIDATE: Condition =
    condition("a candidate lacks a commit of an earlier term", |_, cluster| {
        seen!(cluster, Voted { term, candidate, .. }
            if seen!(cluster, Committed { index, entry, term: t }
                if t < term && cluster.nodes[usize::from(*candidate)].raft.entry(*index) != Some(entry)))
    });

pub(crate) const TWO_LEADERS: Condition = condition("two nodes lead at once", |_, cluster| {
    cluster.nodes.iter().filter(|node| node.raft.is_leader()).count() > 1
});

pub(crate) const LATER_COMMIT: Condition = condition(
    "a later leader commits its entry",
    |_, cluster| seen!(cluster, Committed { entry, .. } if entry.term.0 > 1),
);

pub(crate) const WRITE_COMMITTED: Condition = condition("a write is committed", |_, cluster| {
    seen!(cluster, Committed { entry: Entry { payload: Payload::Command(_), .. }, .. })
});

pub(crate) const ENTRY_REPLACED: Condition =
    condition("an entry on a disk is replaced", |_, cluster| seen!(cluster, Fact::EntryReplaced));

pub(crate) const READ_ANSWERED: Condition =
    condition("a read is answered", |_, cluster| seen!(cluster, Answered(..)));

pub(crate) const READ_AFTER_WRITE: Condition = condition(
    "a read after a write is answered",
    |_, cluster| seen!(cluster, Answered(read, _) if read.must_see.0 > 1),
);

pub(crate) const FOLLOWER_READ: Condition = condition(
    "a follower answers a read",
    |_, cluster| seen!(cluster, Answered(read, _) if !seen!(cluster, Led { node, .. } if *node == read.node)),
);

pub(crate) const READ_REJECTED: Condition =
    condition("a former leader rejects a read", |_, cluster| seen!(cluster, Fact::ReadRejected));

pub(crate) const FOLLOWER_COMMITS: Condition =
    condition("a follower commits before its leader", |_, cluster| {
        cluster.nodes.iter().map(|node| node.raft.status()).any(|follower| {
            let leader = follower.leader.map(|id| cluster.nodes[usize::from(id.0)].raft.status());
            leader.is_some_and(|it| {
                it.leader == follower.leader && it.term == follower.term && it.commit < follower.commit
            })
        })
    });

pub(crate) const UNSYNCED_LOST: Condition =
    condition("a power cut loses a log write", |_, cluster| seen!(cluster, Fact::UnsyncedWriteLost));

pub(crate) const COMMIT_DAMAGED: Condition = condition("damage hits a committed entry", |_, cluster| {
    let mut lost = disks(cluster).filter_map(|disk| disk.lost_end);
    lost.any(
        |end| seen!(cluster, Committed { index, entry, .. } if (*index, entry.term) == (end.index, end.term)),
    )
});

pub(crate) const FRAGMENT_ADDED: Condition =
    condition("a node adds a fragment", |_, cluster| seen!(cluster, Fact::FragmentAdded));

pub(crate) const REPAIRED: Condition =
    condition("a repair ends", |_, cluster| seen!(cluster, Fact::Repaired));

pub(crate) const VOTER_REMOVED: Condition =
    condition("the removal of a voter is committed", |search, cluster| {
        seen!(cluster, Committed { entry: Entry { payload: Payload::Membership(new), .. }, .. }
        if (0..search.scope.voters).any(|id| new.members().iter().all(|member| member.id.0 != id)))
    });

pub(crate) const JOINT_ELECTION: Condition =
    condition("a leader is elected during a change", |_, cluster| {
        let mut leaders = cluster.nodes.iter().map(|node| &node.raft).filter(|raft| raft.is_leader());
        leaders.any(|leader| leader.status().term.0 > 1 && leader.membership().is_joint())
    });
