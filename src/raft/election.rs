//! Leader election with pre-votes (5.2, thesis 9.6).
//!
//! Three rules prevent unnecessary elections (R6, R7). A node first asks for *pre-votes* and only raises its
//! term if it could win. A follower that receives messages from a leader rejects other candidates. A leader
//! that a majority does not answer steps down (see `leader`). Rejections contain the voter's term, so higher
//! terms spread even if no candidate can win.
//!
//! The leader assigns election priorities to its followers, the highest to the one that replies most
//! reliably. The range between one and two election timeouts is divided into one slot for each priority, and
//! a follower draws its timeout within its slot. So the preferred follower usually starts the election alone
//! and wins. A candidate that did not win draws from the whole range, as in the paper, so split votes do not
//! repeat. `failover` has shorter waits for the first election after the loss of a leader.
//!
//! Votes also contain the voter's commit index. The winner has all committed entries (5.4.3), so it can use
//! the highest of these indexes immediately. It then knows which entries its predecessor had committed.

use std::collections::BTreeMap;

use quorate_base::time::{Instant, Span};

use super::message::{Envelope, Message};
use super::node::{Raft, Role};
use super::quorum::Voters;
use super::types::{Index, NodeId, Position, Term};

/// An election or pre-vote in progress.
#[derive(Debug)]
pub(super) struct Campaign {
    /// Identifies this campaign in pre-vote messages.
    id: u64,
    votes: BTreeMap<NodeId, VoteResult>,
    /// The highest commit index in the received replies.
    commit: Index,
    /// When to repeat the requests.
    resend_at: Instant,
    /// The time between the next two repetitions. It doubles each time.
    resend_interval: Span,
    /// Whether the leader requested this election (R14, R41).
    is_transfer: bool,
    /// When to start another pre-vote if this campaign has not won.
    pub(super) deadline: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum VoteResult {
    Granted,
    Rejected,
}

impl Campaign {
    /// When [`Raft::flush`] must be called next.
    pub(super) fn next_event(&self) -> Instant {
        self.resend_at.min(self.deadline)
    }

    fn is_won(&self, voters: &Voters) -> bool {
        voters.has_quorum(|id| self.votes.get(&id) == Some(&VoteResult::Granted))
    }

    /// Records a reply with the voter's commit index; a new leader starts with the highest one. A granted
    /// vote remains granted, even if the same node rejects a repeated request.
    fn record(&mut self, from: NodeId, granted: bool, commit: Index) {
        self.commit = self.commit.max(commit);
        let result = if granted { VoteResult::Granted } else { VoteResult::Rejected };
        let known = self.votes.entry(from).or_insert(result);
        if granted {
            *known = result;
        }
    }
}

impl Raft {
    /// Chooses the time without a leader after which this node starts an election. It is random within the
    /// slot of this node's priority; see the top of this file.
    pub(super) fn randomized_election_timeout(&mut self) -> Span {
        let timeout = self.config.election_timeout;
        // At least one slot for each follower: at least half of the followers are needed for a majority.
        let slots = self.memberships.voters().needed_others().max(1) as u64 * 2;
        let priority = self.priority.min(self.memberships.voters().count()) as u64;
        if self.last_contact.is_none() && self.hard_state.term == Term(0) {
            // In a new cluster, priorities follow the node ids. The lowest id starts the first election.
            return self.config.initial_election_timeout
                + self.config.initial_election_timeout.times(priority).divided(slots);
        }
        let slot = timeout.divided(slots);
        timeout + slot.times(priority.min(slots - 1)) + Span(self.prng.below(slot.0.max(1)))
    }

    /// Starts a pre-vote, if this node can become leader.
    pub(super) fn become_pre_candidate(&mut self, now: Instant) {
        if self.is_disk_stalled(now) || !self.can_campaign() {
            // A node with a stalled disk would be useless as a leader (R8). Learners and removed nodes never
            // lead (R13). A node that has lost its data must not elect a leader (R18).
            return self.become_follower(now, None);
        }
        let mut campaign = self.new_campaign(now, self.commit, false);
        if matches!(self.role, Role::Follower { .. }) {
            campaign.resend_interval = self.first_pre_vote_interval();
        }
        self.role = Role::PreCandidate(campaign);
        self.request_votes(now);
        self.advance_if_won(now);
    }

    /// On a leader whose log lacks an entry that was committed in `term`: asks for another term (R41).
    ///
    /// Usually it was deposed, and loses the pre-vote. If a majority still follows it, the entry belongs to a
    /// history that a rollback has abandoned. The later term keeps that log from replacing this one.
    pub(super) fn seek_reelection(&mut self, now: Instant, term: Term) {
        assert!(self.is_leader());
        if term > self.hard_state.term {
            self.enter_term(now, term);
        } else {
            self.become_follower(now, None);
        }

        if self.memberships.voters().contains(self.config.id) {
            self.role = Role::PreCandidate(self.new_campaign(now, self.commit, true));
            self.request_votes(now);
            self.advance_if_won(now);
        }
    }

    /// Whether this node may start an election: it is a voter in the latest membership, or was removed by an
    /// entry that is not committed. If other voters lack that entry, this node may be the only one that can
    /// win (thesis 4.2.2).
    pub(super) fn can_campaign(&self) -> bool {
        let me = self.config.id;
        if !self.eligibility.may_lead(self.log.last(), false) {
            return false;
        }
        // A node that joined later may read old memberships in the log. If one contains this node's id as an
        // initial voter, that was an earlier node with the same id, and this node has no vote.
        let joined_later = self.config.voters.is_empty();
        if joined_later && self.memberships.active().get(me).is_some_and(|member| member.since == Index(0)) {
            return false;
        }
        let is_committed = self.memberships.index() <= self.commit;
        self.memberships.voters().contains(me) || (!is_committed && self.memberships.is_voter_in_any(me))
    }

    /// Starts an election in the next term. `commit` is the highest commit index that this node has learned
    /// from the pre-votes. `is_transfer`: the leader has requested the election (R14).
    pub(super) fn become_candidate(&mut self, now: Instant, commit: Index, is_transfer: bool) {
        self.hard_state.term = self.hard_state.term.next();
        self.hard_state.vote = Some(self.config.id);
        self.eligibility.record_vote();
        // Cancel the reply to a snapshot chunk: its stamp is from an earlier term (R9).
        self.chunk_reply_to = None;
        let campaign = self.new_campaign(now, commit, is_transfer);
        self.role = Role::Candidate(campaign);
        self.request_votes(now);
        self.advance_if_won(now);
    }

    /// A campaign in which this node has only its own vote. If it has not won after one to two election
    /// timeouts, another pre-vote starts.
    fn new_campaign(&mut self, now: Instant, commit: Index, is_transfer: bool) -> Campaign {
        let timeout = self.config.election_timeout;
        let deadline = now + timeout + Span(self.prng.below(timeout.0));
        Campaign {
            id: self.prng.next_u64(),
            votes: [(self.config.id, VoteResult::Granted)].into(),
            commit,
            resend_at: now,
            resend_interval: self.config.vote_retry_interval,
            is_transfer,
            deadline,
        }
    }

    /// Repeats the vote or pre-vote requests when that is due, because requests or replies may be lost.
    pub(super) fn resend_vote_requests(&mut self, now: Instant) {
        if let Role::PreCandidate(campaign) | Role::Candidate(campaign) = &self.role
            && campaign.resend_at <= now
        {
            self.request_votes(now);
        }
    }

    /// On a candidate or pre-candidate, sends requests for votes or pre-votes to all voters whose reply can
    /// still change the result, and schedules the next repetition with twice the wait.
    ///
    /// A rejected vote is final within its term. A rejected pre-vote is not: the voter's leader may fail in
    /// the meantime.
    fn request_votes(&mut self, now: Instant) {
        let (last, term) = (self.log.last(), self.hard_state.term);
        let (campaign, is_vote) = match &mut self.role {
            Role::PreCandidate(campaign) => (campaign, false),
            Role::Candidate(campaign) => (campaign, true),
            _ => unreachable!("only candidates request votes"),
        };

        campaign.resend_at = now + campaign.resend_interval;
        campaign.resend_interval = campaign.resend_interval.times(2);

        // If the leader has requested this election, voters grant their votes although they have a leader
        // (R14).
        let transfer = campaign.is_transfer;
        for to in self.memberships.voters().others(self.config.id) {
            let message = match campaign.votes.get(&to) {
                Some(VoteResult::Granted) => continue,
                Some(VoteResult::Rejected) if is_vote => continue,
                _ if is_vote => Message::Vote { last, transfer },
                _ => Message::PreVote { last, campaign: campaign.id },
            };
            let envelope = Envelope { from: self.config.id, to, term, message };
            // The candidate's vote for itself must be on disk before it requests other votes (R2).
            if is_vote { self.send_after_write.push(envelope) } else { self.send_now.push(envelope) }
        }
    }

    /// Becomes a candidate after a won pre-vote, and leader after a won election. Gives up the campaign if
    /// this node must not lead: it may have lost log entries, or its disk is stalled.
    ///
    /// A candidate waits until its own vote is on disk (R2). This only matters if it is the only voter: other
    /// voters receive their requests after the vote was stored.
    pub(super) fn advance_if_won(&mut self, now: Instant) {
        match &self.role {
            // The campaign began before this node learned that it has lost data (R18, R41).
            Role::PreCandidate(campaign) | Role::Candidate(campaign)
                if !self.eligibility.may_lead(self.log.last(), campaign.is_transfer) =>
            {
                self.become_follower(now, None);
            }
            // `campaign.commit` is the highest commit index that the voters have reported. `is_transfer`: the
            // leader has requested this election.
            Role::PreCandidate(campaign) if campaign.is_won(self.memberships.voters()) => {
                self.become_candidate(now, campaign.commit, campaign.is_transfer);
            }
            Role::Candidate(campaign)
                if campaign.is_won(self.memberships.voters()) && self.is_vote_stored() =>
            {
                if self.is_disk_stalled(now) {
                    // The vote is on disk, but later writes are stalled (R8).
                    return self.become_follower(now, None);
                }
                self.become_leader(now, campaign.commit);
            }
            _ => {}
        }
    }

    /// Whether there is a leader that voters must not replace: this node received a message from it within
    /// the election timeout, or is itself a leader with a majority (R6, R20).
    pub(super) fn has_recent_leader(&self, now: Instant) -> bool {
        match &self.role {
            Role::Leader(leader) => !leader.has_lost_quorum(now, &self.config, self.memberships.voters()),
            _ => self
                .last_contact
                .is_some_and(|last_contact| now - last_contact < self.config.election_timeout),
        }
    }

    /// Replies whether this node would vote for the sender in the next term.
    pub(super) fn on_pre_vote(
        &mut self,
        now: Instant,
        from: NodeId,
        term: Term,
        last: Position,
        campaign: u64,
    ) {
        let is_from_leader = self.leader() == Some(from);
        // The election would be in the term after `term`, so an equal term is sufficient.
        let is_up_to_date = term >= self.hard_state.term
            && self.eligibility.may_vote_for(self.log.last(), last, is_from_leader);
        let granted = is_up_to_date && (is_from_leader || !self.has_recent_leader(now));

        self.send_reply(from, Message::PreVoteReply { campaign, granted, commit: self.commit });
        if granted {
            self.defer_to(now, from, last);
        }
    }

    /// Handles a reply to a pre-vote. A higher term ends the pre-vote. With a majority of votes, the election
    /// starts.
    pub(super) fn on_pre_vote_reply(
        &mut self,
        now: Instant,
        from: NodeId,
        term: Term,
        campaign_id: u64,
        granted: bool,
        commit: Index,
    ) {
        if term > self.hard_state.term {
            return self.enter_term(now, term);
        }
        if let Role::PreCandidate(campaign) = &mut self.role
            && campaign.id == campaign_id
        {
            campaign.record(from, granted, commit);
            self.advance_if_won(now);
        }
    }

    /// Replies to a vote request. `receive` ignores such requests while a leader is active (R6).
    pub(super) fn on_vote(&mut self, now: Instant, from: NodeId, last: Position, is_transfer: bool) {
        let can_vote = self.hard_state.vote.is_none_or(|vote| vote == from);
        let granted = can_vote && self.eligibility.may_vote_for(self.log.last(), last, is_transfer);
        if granted {
            assert!(
                !matches!(self.role, Role::Candidate(_) | Role::Leader(_)),
                "a node votes once per term (S2)"
            );
            self.hard_state.vote = Some(from);
            self.eligibility.record_vote();
            self.become_follower(now, None);
        }
        self.send_reply(from, Message::VoteReply { granted, commit: self.commit });
    }

    pub(super) fn on_vote_reply(&mut self, now: Instant, from: NodeId, granted: bool, commit: Index) {
        let Role::Candidate(campaign) = &self.role else { return };
        // The voter has probably voted for another candidate, so the votes may be split.
        let is_first_rejection = !granted && campaign.votes.values().all(|vote| *vote == VoteResult::Granted);
        let retry_at = if is_first_rejection { self.take_short_wait(now) } else { None };
        if let Role::Candidate(campaign) = &mut self.role {
            campaign.deadline = retry_at.map_or(campaign.deadline, |at| at.min(campaign.deadline));
            campaign.record(from, granted, commit);
            self.advance_if_won(now);
        }
    }
}
