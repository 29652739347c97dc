//! Runs in which scripts and large commands take longer than every timeout, and nothing else goes wrong. No
//! client may get an error (C20). Other runs have such commands among all their faults.

use quorate_base::prng::Prng;
use quorate_base::time::{Now, Span};
use quorate_group::pending::{Pending, UNCERTAIN};
use quorate_node::Node;

use crate::bugs::bug::Bug;
use crate::environment::world::World;
use crate::failures::fault::Fault;
use crate::runs::options::RunOptions;
use crate::runs::settings::{ELECTION_TIMEOUT, Settings, up_to};

/// Together with the seed of a run, this decides whether it is such a run.
const LONG_COMMANDS_SEED: u64 = 0x10C0;

const REQUEST_TIMEOUT: Span = ELECTION_TIMEOUT.times(2);

/// Longer than a request waits for the log, and than a node waits until it counts as cut off.
const DURATION_MAX: Span = ELECTION_TIMEOUT.times(40);

impl Settings {
    /// Turns some of the runs that hide failures into runs with long commands.
    pub(crate) fn choose_long_commands(&mut self, options: &RunOptions) {
        let is_chosen = self.hides_failures && Prng::new(options.seed ^ LONG_COMMANDS_SEED).chance(250);
        self.has_long_commands = options.bug.map_or(is_chosen, Bug::is_about_long_commands);
        if !self.has_long_commands {
            return;
        }
        self.limit_to(&[Fault::LongScript]);
        (self.request_timeout, self.fault_gap) = (REQUEST_TIMEOUT, ELECTION_TIMEOUT.times(8));
        // A simulated script also pauses the disk of its node.
        self.config.write_timeout = DURATION_MAX.times(4);
        // With smaller limits, a follower would need longer than the timeout to get the log.
        self.config.append_bytes_max = self.config.append_bytes_max.max(1 << 16);
        self.config.inflight_bytes_max = self.config.inflight_bytes_max.max(1 << 18);
        (self.read_back_bytes, self.work_max) = (1 << 18, Some(15));
        let clients = &mut self.clients;
        (clients.has_collections, clients.has_blocking) = (true, true);
    }
}

impl Bug {
    pub(crate) fn is_about_long_commands(self) -> bool {
        matches!(self, Bug::GiveUpUnblocking | Bug::IgnoreBusyLeader | Bug::EndLeasesWhileBusy)
    }
}

impl World {
    /// How long a long script or a long job takes.
    pub(crate) fn long_duration(&mut self) -> Span {
        let Settings { has_long_commands, hides_failures, is_fast, tested_bug, .. } = self.settings;
        let is_possible = has_long_commands || !hides_failures && !is_fast && tested_bug.is_none();
        let is_longest = is_possible && !self.faults_stopped && self.prng.chance(150);
        up_to(&mut self.prng, if is_longest { DURATION_MAX } else { ELECTION_TIMEOUT.times(4) })
    }
}

/// Injects [`Bug::GiveUpUnblocking`].
pub(crate) fn give_up_unblocking(node: &mut Node, now: Now) {
    let is_late = |request: &Pending| {
        request.is_blocked()
            && request
                .blocks_until
                .is_some_and(|until| until < now.monotonic && now.monotonic - until > REQUEST_TIMEOUT)
    };
    let pending = &mut node.group.pending;
    pending.find(is_late).into_iter().for_each(|number| pending.fail(number, UNCERTAIN));
}
