//! Faults for the injected bugs that random faults rarely expose. Runs with `--defused` have them, too.

use quorate_base::time::Span;

use crate::bugs::bug::Bug::*;
use crate::environment::events::Event;
use crate::environment::wires::End;
use crate::environment::world::World;
use crate::oracle::{Checked, Violation};
use crate::runs::settings::ELECTION_TIMEOUT;

impl World {
    /// Injects a fault exactly where the bug of the run needs it. Returns `false` if random faults suffice.
    pub(crate) fn inject_aimed_fault(&mut self) -> Result<bool, Violation> {
        if let Some(TakeDownForEmpty | TakeNoLeaderForEmpty) = self.settings.tested_bug {
            return self.lose_first_disk_without_leader().map(|()| true);
        }
        if let Some(bug) = self.settings.tested_bug.filter(|bug| bug.needs_grown_cluster()) {
            if self.are_all_voters() && !self.has_damaged_files() {
                // Node 0 is the only founder.
                self.damage_beginnings((bug == AbstainInRepair).then_some(0))?;
            }
            return Ok(true);
        }
        let Some((bug, (leader, _))) = self.settings.tested_bug.zip(self.latest_leader()) else {
            return Ok(false);
        };
        let follower = (leader + 1) % self.machines.len();
        match bug {
            LeaseClockSkew if leader != 0 => {
                self.heal();
                self.transfer_leadership_of(leader);
            }
            LeaseClockSkew | TrustLoggedLeases | FailReplacedWrite => self.cut_off(&[leader]),
            ForgetFirstEntry if self.lifecycle.empty.is_empty() => self.lose_disk(self.machines.len() - 1)?,
            ForgetFirstEntry => {}
            IgnoreCommitReports => self.roll_back_beside_lagging_node(leader)?,
            UnconfirmedReadIndex => self.depose_unnoticed(leader, follower),
            UnconfirmedRead | AnswerScriptsUnconfirmed | ClockStopsInPause | UseTimeBeforePause => {
                self.cut_off(&[leader]);
                self.pause(leader);
            }
            KeepCachesWhenCutOff => self.cut_off(self.node_of(End::CachingClient).as_slice()),
            IgnoreMessageGap if self.network.cut.is_empty() => {
                self.cut_off(self.node_of(End::Subscriber).as_slice());
            }
            IgnoreMessageGap => self.heal(),
            AcceptStaleTerm => (0..self.machines.len()).for_each(|to| self.hold_messages(leader, to)),
            AppendInLaterTerm if self.prng.chance(100) => {
                self.heal();
                self.hold_messages(follower, leader);
            }
            AppendInLaterTerm | CountStaleVotes | CountVoteTwice => self.transfer_leadership_of(leader),
            JoinReadQuestion | ReuseReadIndex => {
                self.network.latencies.insert((leader, follower), ELECTION_TIMEOUT.divided(2));
            }
            ConfirmWithAnyReply => self.delay_replies(leader, follower),
            ReuseRequestNumbers => self.restart(follower)?,
            ForgetLeaderWithLeases => self.refuse_connections(leader),
            KeepCapacityOfDeadNode => {
                let small = self.settings.small_machine.expect("runs with this bug have one");
                self.kill(small, None)?;
                self.machines[small].is_lost = true;
            }
            ForgetVote => self.pause(leader),
            ForgetLastLostEntry | TakeDamageForTornWrite | ForgetRepairAtRestart => {
                self.damage_beside_lagging_node(follower)?;
            }
            IgnoreDamagedLog => self.damage_any(follower, true, 1),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// For [`ForgetVote`]: often restarts a node that has just voted.
    pub(crate) fn restart_voter(&mut self, at: usize) -> Checked {
        let is_due =
            self.settings.tested_bug == Some(ForgetVote) && !self.faults_stopped && self.prng.chance(500);
        if is_due { self.restart(at) } else { Ok(()) }
    }

    fn restart(&mut self, at: usize) -> Checked {
        self.enqueue(Span(0), Event::Start(at));
        self.kill(at, None)
    }

    /// The node to which a client is connected.
    fn node_of(&self, client: End) -> Option<usize> {
        self.network.wires.values().find(|wire| wire.ends[0] == client)?.ends[1].machine()
    }

    /// Separates these nodes from the others, and repairs all other paths.
    pub(crate) fn cut_off(&mut self, nodes: &[usize]) {
        self.heal();
        for other in (0..self.machines.len()).filter(|other| !nodes.contains(other)) {
            self.network.cut.extend(nodes.iter().flat_map(|at| [(*at, other), (other, *at)]));
        }
    }

    /// Makes the other nodes elect a leader at once (R28), while this one still leads its follower.
    fn depose_unnoticed(&mut self, leader: usize, follower: usize) {
        let others = Vec::from_iter((0..self.machines.len()).filter(|at| ![leader, follower].contains(at)));
        let until = self.now + ELECTION_TIMEOUT.times(2);

        self.refuse_until(leader, &others, until);
        self.refuse_until(follower, &others, until);
    }

    /// Delays messages until after an election.
    fn hold_messages(&mut self, from: usize, to: usize) {
        self.network.clog((from, to), self.now + ELECTION_TIMEOUT.times(3));
    }

    /// Slows the messages to a leader in steps that it survives, and at last interrupts its own. It then
    /// still gets replies while the others have a new leader.
    fn delay_replies(&mut self, leader: usize, follower: usize) {
        let step = ELECTION_TIMEOUT.divided(2);
        let latency = self.network.latencies.get(&(follower, leader)).copied().unwrap_or_default() + step;
        if latency == step.times(2) {
            self.heal();
        }
        for other in 0..self.machines.len() {
            self.network.latencies.insert((other, leader), latency);
            self.network.cut.extend((latency > step.times(6)).then_some((leader, other)));
        }
    }
}
