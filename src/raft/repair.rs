//! A node whose log has lost entries through damage (R38).
//!
//! The node knows where its log ended. Until the log is as up to date again, the node votes as if it still
//! ended there, and does not campaign. A leader sends the entries like to any other follower.
//!
//! If the damaged nodes are too many to elect a leader, they copy entries from each other: a node describes
//! its log in a [`LogOutline`], and gets a [`LogFragment`] that continues it. Each fragment is a part of the
//! log of some leader, so it has the effect of a late append. It is never acknowledged.

use quorate_base::time::Instant;
use serde::{Deserialize, Serialize};

use super::log::Splice;
use super::node::{Raft, Role};
use super::types::{Entry, Index, Position, Term};

/// An outline has at most this many terms.
const OUTLINE_TERMS_MAX: usize = 64;

/// The end of a log, without the entries.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LogOutline {
    /// The last entry that is known to be committed.
    pub commit: Position,
    /// The last entry of each term from `commit` on, newest first.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub term_ends: Vec<Position>,
}

/// Consecutive entries from the files of a node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LogFragment {
    /// The position before the first entry.
    pub previous: Position,
    /// At least one entry.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub entries: Vec<Entry>,
    /// The entries up to this index are committed.
    pub commit: Index,
}

impl Raft {
    /// Reports that the log ended at this position before it was damaged, or withdraws that with `None`.
    /// Must be called before the first message, and after each restart until [`Raft::lost_end`] is `None`.
    pub fn set_lost_end(&mut self, end: Option<Position>) {
        self.eligibility.set_lost_end(end);
        self.check_repair();
    }

    /// Where the log ended before it was damaged; `None` as soon as the log on disk is as up to date.
    pub fn lost_end(&self) -> Option<Position> {
        self.eligibility.lost_end()
    }

    /// Ends the repair if it is complete.
    pub(super) fn check_repair(&mut self) {
        if self.lost_end().is_some_and(|end| self.log.position(self.log.durable()) >= Some(end)) {
            self.eligibility.set_lost_end(None);
        }
    }

    /// Describes the log, for a node that may have the entries after it.
    pub fn log_outline(&self) -> LogOutline {
        let commit = self.commit_position();
        let earlier = |end: &Position| {
            let term = Term(end.term.0.checked_sub(1)?);
            self.log.find_conflict_by_term(end.index, term).filter(|end| end.index >= commit.index)
        };
        let term_ends = std::iter::successors(Some(self.log.last()), earlier);
        LogOutline { commit, term_ends: term_ends.take(OUTLINE_TERMS_MAX).collect() }
    }

    /// Repairs a damaged log while there is no leader (R38): adds entries that another node has sent from its
    /// own log, as if they were a late append. `previous` is the position before them, and `commit` says how
    /// far they are committed.
    ///
    /// Returns whether the log has changed. The fragment is ignored if it does not continue the log, or would
    /// replace entries that this node may have acknowledged.
    pub fn add_fragment(&mut self, now: Instant, fragment: LogFragment) -> bool {
        let LogFragment { previous, entries, commit } = fragment;
        let term = entries.last().map_or(previous.term, |entry| entry.term);
        let is_usable = matches!(self.role, Role::Follower { leader: None, .. } | Role::PreCandidate(_))
            && self.log.position(previous.index) == Some(previous)
            && self.validate_term(term).is_ok()
            && self.validate_entries(term, previous, &entries).is_ok();

        // Conflicting entries may be replaced if the fragment's `term` is not outdated, because the leader of
        // that term could have sent the same append (5.3). They may also be replaced if no vote or
        // acknowledgement depends on them.
        let may_replace = term >= self.hard_state.term || self.may_replace_entries();
        if !is_usable || self.conflicts(previous.index, &entries) && !may_replace {
            return false;
        }

        if term > self.hard_state.term {
            self.enter_term(now, term);
        }

        let Splice { matched_to, changed_from } = self.log.splice(previous.index, entries, self.commit);
        self.commit_to(commit.min(matched_to));

        // The new entries may contain memberships. A pre-vote in progress was for the old log, so it ends.
        let Some(first) = changed_from else { return false };
        self.update_memberships(first);
        self.become_follower(now, None);
        true
    }

    /// Whether the log has other entries than these after `previous`.
    fn conflicts(&self, previous: Index, entries: &[Entry]) -> bool {
        self.log.suffix(previous.next()).zip(entries).any(|(own, other)| own.term != other.term)
    }

    /// Whether nothing depends on the uncommitted entries: votes use the lost end instead, and the leader of
    /// this term has no acknowledgement from this process.
    fn may_replace_entries(&self) -> bool {
        self.lost_end().is_some_and(|end| self.log.last() < end)
            && self.followed_in != Some(self.hard_state.term)
    }
}
