//! All scopes. `docs/internals/model-checker.md` lists them with their numbers of states.

use crate::mode::Mode;
use crate::properties::*;
use crate::scope::Event::{self, *};
use crate::scope::Local::*;
use crate::scope::Scope;

/// Afterwards, node 0 leads term 1, and all nodes have applied its first entry. Node 1 has the highest
/// priority.
const ELECT: Event = Run(2_050);

const FOUR_NODES: &[&[u64]] = &[&[], &[], &[], &[]];
const SERVER: &[Mode] = &[Mode::Server];

pub(crate) const DEFAULT: Scope = Scope {
    name: "",
    modes: &[Mode::Server, Mode::Course],
    has_leases: false,
    holders: &[],
    has_short_appends: false,
    logs: &[&[], &[], &[]],
    voters: 3,
    slow_disks: &[],
    setup: &[ELECT],
    events: &[],
    goals: &[],
};

pub(crate) const SMALL: &[Scope] = &[
    // Elections.
    Scope {
        name: "two-candidates",
        setup: &[Cut(0, 1)],
        slow_disks: &[2],
        events: &[&[Timeout(0)], &[Timeout(1)]],
        goals: &[RIVALS],
        ..DEFAULT
    },
    Scope {
        name: "stale-candidate",
        setup: &[ELECT, Cut(0, 2)],
        events: &[&[At(0, Write), Cut(0, 1), Timeout(2), Timeout(2)]],
        goals: &[WRITE_COMMITTED, LATER_COMMIT],
        ..DEFAULT
    },
    // Node 1 grants 2 a pre-vote and then stores the first entry of 0, so only the vote can stop 2. The write
    // delays the other events until 0 leads. After the wait, 1 no longer ignores candidates (R6).
    Scope {
        name: "outdated-pre-vote",
        logs: &[&[], &[], &[1]],
        setup: &[Timeout(0)],
        events: &[&[At(0, Write), Cut(0, 2), Timeout(2), Cut(0, 1), Wait(1_500)]],
        goals: &[STALE_CANDIDATE],
        ..DEFAULT
    },
    Scope {
        name: "figure-8",
        has_short_appends: true,
        logs: &[&[1], &[], &[2]],
        setup: &[Timeout(0)],
        events: &[&[Timeout(0), Timeout(0)]],
        goals: &[LATER_COMMIT, ENTRY_REPLACED],
        ..DEFAULT
    },
    Scope {
        name: "returning-leader",
        setup: &[ELECT, Cut(0, 1), Cut(0, 2), At(0, Write), Timeout(1), Run(20)],
        slow_disks: &[0],
        events: &[&[Connect(0, 1), Timeout(1), Timeout(1)], &[At(0, Write)]],
        goals: &[TWO_LEADERS, ENTRY_REPLACED],
        ..DEFAULT
    },
    // Reads.
    Scope {
        name: "reads",
        events: &[&[At(0, Write)], &[At(0, Read)], &[At(2, Read)], &[At(0, Busy)]],
        slow_disks: &[0, 1],
        goals: &[READ_AFTER_WRITE, FOLLOWER_READ],
        ..DEFAULT
    },
    Scope {
        name: "deposed-leader",
        setup: &[ELECT, Cut(0, 1)],
        events: &[&[Timeout(1), Timeout(1)], &[At(0, Read), Timeout(0)]],
        goals: &[TWO_LEADERS, LATER_COMMIT, READ_ANSWERED, READ_REJECTED],
        ..DEFAULT
    },
    Scope {
        name: "new-leader",
        setup: &[ELECT, Cut(0, 2)],
        events: &[&[At(0, Write), Cut(0, 1), Timeout(1), At(1, Read), Timeout(1)]],
        goals: &[READ_AFTER_WRITE],
        ..DEFAULT
    },
    Scope {
        name: "lease-and-transfer",
        has_leases: true,
        events: &[&[At(0, TransferTo(1)), Timeout(1)], &[At(0, Read)]],
        goals: &[TWO_LEADERS, LATER_COMMIT, READ_ANSWERED],
        ..DEFAULT
    },
    Scope {
        name: "forgotten-leader",
        modes: SERVER,
        events: &[&[At(1, ForgetLeader)], &[At(2, ForgetLeader)], &[At(0, Read)]],
        goals: &[TWO_LEADERS, READ_REJECTED],
        ..DEFAULT
    },
    // Leases of followers.
    Scope {
        name: "holder",
        holders: &[2],
        slow_disks: &[2],
        events: &[&[At(0, Write)], &[At(2, LeaseRead)]],
        goals: &[READ_AFTER_WRITE],
        ..DEFAULT
    },
    Scope {
        name: "lost-holder",
        modes: SERVER,
        holders: &[2],
        setup: &[ELECT, Cut(0, 2), At(0, Write), Run(700)],
        events: &[&[Timeout(0), Timeout(0)], &[At(2, LeaseRead)]],
        goals: &[READ_ANSWERED, WRITE_COMMITTED],
        ..DEFAULT
    },
    Scope {
        name: "late-grant",
        holders: &[2],
        setup: &[ELECT, Wait(300), At(2, Release)],
        events: &[&[At(0, Write)], &[At(2, LeaseRead)], &[At(2, Release)]],
        goals: &[READ_AFTER_WRITE],
        ..DEFAULT
    },
    Scope {
        name: "restarted-holder",
        modes: SERVER,
        holders: &[2],
        slow_disks: &[2],
        setup: &[ELECT, At(0, Write)],
        events: &[&[Wait(1), At(2, PowerCut), Repeat(0, 2)], &[At(2, LeaseRead)]],
        goals: &[UNSYNCED_LOST, WRITE_COMMITTED],
        ..DEFAULT
    },
    Scope {
        name: "holder-and-transfer",
        modes: SERVER,
        holders: &[2],
        setup: &[ELECT, Cut(1, 2)],
        events: &[&[At(0, TransferTo(1))], &[At(2, LeaseRead)]],
        goals: &[READ_ANSWERED, LATER_COMMIT],
        ..DEFAULT
    },
    Scope {
        name: "holder-and-step-down",
        modes: SERVER,
        holders: &[2],
        setup: &[ELECT, Cut(0, 1), Cut(1, 2), Run(1_000), At(0, StepDown), Cut(0, 2), Connect(0, 1)],
        events: &[&[Timeout(1), Timeout(1)], &[At(2, LeaseRead)]],
        goals: &[READ_ANSWERED],
        ..DEFAULT
    },
    Scope {
        name: "holder-in-minority",
        modes: SERVER,
        holders: &[3],
        logs: FOUR_NODES,
        setup: &[ELECT, At(0, AddLearner(3)), Run(600), Cut(0, 1), Cut(0, 2), Cut(1, 3), Cut(2, 3), Run(600)],
        events: &[&[Timeout(1)], &[At(3, LeaseRead)]],
        goals: &[READ_ANSWERED, TWO_LEADERS, LATER_COMMIT],
        ..DEFAULT
    },
    Scope {
        name: "removed-holder",
        modes: SERVER,
        holders: &[2],
        events: &[&[At(0, Remove(2))], &[At(2, LeaseRead)]],
        goals: &[READ_AFTER_WRITE, VOTER_REMOVED],
        ..DEFAULT
    },
    // Delegated commits.
    Scope {
        name: "delegation",
        modes: SERVER,
        slow_disks: &[0, 1],
        events: &[&[At(0, WriteFor(1))], &[At(0, Read), At(2, Read)]],
        goals: &[FOLLOWER_COMMITS, READ_AFTER_WRITE, FOLLOWER_READ],
        ..DEFAULT
    },
    Scope {
        name: "delegation-and-restart",
        modes: SERVER,
        slow_disks: &[2],
        events: &[&[At(0, WriteFor(2)), At(0, Read)], &[At(2, PowerCut), At(2, Read)]],
        goals: &[FOLLOWER_COMMITS, READ_AFTER_WRITE, FOLLOWER_READ],
        ..DEFAULT
    },
    // Power cuts.
    Scope {
        name: "power-cut-in-write",
        slow_disks: &[0, 1],
        events: &[&[At(0, Write), Repeat(0, 1)], &[At(0, PowerCut)], &[At(1, PowerCut)]],
        goals: &[UNSYNCED_LOST, WRITE_COMMITTED],
        ..DEFAULT
    },
    Scope {
        name: "power-cut-in-vote",
        slow_disks: &[2],
        setup: &[Cut(0, 1), Timeout(0), Timeout(1)],
        events: &[&[Cut(0, 2), At(2, PowerCut), Wait(1_500)]],
        goals: &[UNSYNCED_LOST, RIVALS],
        ..DEFAULT
    },
    Scope {
        name: "power-cut-in-lease",
        has_leases: true,
        setup: &[ELECT, Cut(0, 2), Run(2_000), Cut(0, 1)],
        events: &[&[At(1, PowerCut)], &[At(1, ForgetLeader)], &[Timeout(2), Timeout(2)], &[At(0, Read)]],
        goals: &[READ_ANSWERED],
        ..DEFAULT
    },
    // Repair.
    Scope {
        name: "repair-by-leader",
        slow_disks: &[1],
        has_short_appends: true,
        setup: &[ELECT, Cut(0, 2)],
        events: &[&[At(0, Write), At(1, Damage(0)), At(0, Write)]],
        goals: &[COMMIT_DAMAGED, REPAIRED],
        ..DEFAULT
    },
    Scope {
        name: "repair-without-leader",
        slow_disks: &[1],
        setup: &[ELECT, Cut(0, 2), At(0, Write), Run(0), At(0, PowerCut), At(1, Damage(1)), Run(0)],
        events: &[&[At(0, SendFragment { to: 1, after: 1 }), Cut(0, 1), Timeout(1), Timeout(1), Timeout(2)]],
        goals: &[COMMIT_DAMAGED, FRAGMENT_ADDED, REPAIRED, LATER_COMMIT],
        ..DEFAULT
    },
    Scope {
        name: "stale-fragment",
        logs: &[&[1], &[1], &[1, 1]],
        setup: &[Cut(0, 2), Timeout(0)],
        events: &[&[At(2, SendFragment { to: 1, after: 1 })], &[At(1, PowerCut)]],
        goals: &[FRAGMENT_ADDED, ENTRY_REPLACED, LATER_COMMIT],
        ..DEFAULT
    },
    // One change of the members.
    Scope {
        name: "replace-voter",
        logs: FOUR_NODES,
        setup: &[ELECT, At(0, AddLearner(3)), Run(600)],
        events: &[&[At(0, Replace { voter: 2, learner: 3 })]],
        slow_disks: &[0],
        goals: &[VOTER_REMOVED],
        ..DEFAULT
    },
    Scope {
        name: "election-in-change",
        logs: FOUR_NODES,
        setup: &[ELECT, At(0, AddLearner(3)), Run(600), Cut(0, 2), At(0, Replace { voter: 2, learner: 3 })],
        events: &[&[Cut(0, 1), Cut(0, 3), Timeout(1)]],
        goals: &[VOTER_REMOVED, JOINT_ELECTION],
        ..DEFAULT
    },
    Scope {
        name: "remove-leader",
        events: &[&[At(0, Remove(0)), Wait(500), Timeout(0)]],
        goals: &[VOTER_REMOVED, LATER_COMMIT],
        ..DEFAULT
    },
];

pub(crate) const LARGE: &[Scope] = &[
    Scope {
        name: "slow-votes",
        setup: &[Cut(0, 1)],
        slow_disks: &[0, 1, 2],
        events: &[&[Timeout(0), Timeout(0)], &[Timeout(1)], &[At(2, PowerCut)]],
        goals: &[RIVALS, UNSYNCED_LOST],
        ..DEFAULT
    },
    Scope {
        name: "first-election",
        modes: SERVER,
        setup: &[],
        events: &[&[Timeout(0)], &[Timeout(1)]],
        goals: &[RIVALS],
        ..DEFAULT
    },
    Scope {
        name: "five-voters",
        logs: &[&[], &[], &[], &[], &[]],
        voters: 5,
        setup: &[ELECT, Cut(0, 1), Cut(0, 4), Cut(1, 4)],
        events: &[&[At(0, Write), At(0, Read), Timeout(0), Timeout(1), Timeout(1)]],
        goals: &[READ_ANSWERED, TWO_LEADERS, LATER_COMMIT],
        ..DEFAULT
    },
    Scope {
        name: "failover-under-load",
        slow_disks: &[1],
        events: &[&[At(0, WriteFor(1)), At(0, Read)], &[Timeout(1), At(1, Read)]],
        goals: &[TWO_LEADERS, ENTRY_REPLACED, READ_AFTER_WRITE],
        ..DEFAULT
    },
    Scope {
        name: "two-forwarded-writes",
        slow_disks: &[1, 2],
        events: &[&[At(0, WriteFor(1)), At(0, WriteFor(2))], &[At(0, Read), At(1, Read)]],
        modes: SERVER,
        goals: &[FOLLOWER_COMMITS, READ_AFTER_WRITE, FOLLOWER_READ],
        ..DEFAULT
    },
    Scope {
        name: "power-cuts-everywhere",
        slow_disks: &[0, 1],
        events: &[&[At(0, WriteFor(1)), At(0, PowerCut), At(1, PowerCut), At(2, PowerCut), Timeout(0)]],
        goals: &[UNSYNCED_LOST, WRITE_COMMITTED, LATER_COMMIT, ENTRY_REPLACED],
        ..DEFAULT
    },
    Scope {
        name: "two-damaged-logs",
        slow_disks: &[1],
        events: &[
            &[At(0, WriteFor(1)), At(0, Damage(1)), At(1, Damage(0)), Timeout(2)],
            &[At(2, SendFragment { to: 1, after: 0 })],
        ],
        goals: &[COMMIT_DAMAGED, FRAGMENT_ADDED, REPAIRED, LATER_COMMIT],
        ..DEFAULT
    },
    Scope {
        name: "damage-and-reads",
        modes: SERVER,
        slow_disks: &[1],
        events: &[
            &[At(0, WriteFor(1)), At(0, Read)],
            &[At(1, Damage(1)), At(1, Read)],
            &[At(0, WriteFor(1))],
        ],
        goals: &[FOLLOWER_COMMITS, COMMIT_DAMAGED, READ_AFTER_WRITE, FOLLOWER_READ],
        ..DEFAULT
    },
    Scope {
        name: "change-under-load",
        slow_disks: &[0, 2],
        logs: FOUR_NODES,
        setup: &[ELECT, At(0, AddLearner(3)), Run(600), Cut(0, 1)],
        events: &[&[At(0, WriteFor(2)), At(0, Replace { voter: 2, learner: 3 }), At(0, Read)]],
        goals: &[VOTER_REMOVED, READ_AFTER_WRITE],
        ..DEFAULT
    },
    Scope {
        name: "power-cut-in-change",
        slow_disks: &[0],
        logs: FOUR_NODES,
        setup: &[ELECT, At(0, AddLearner(3)), Run(600), Cut(0, 2), Cut(1, 2)],
        events: &[&[At(0, Replace { voter: 2, learner: 3 }), At(0, PowerCut), Cut(0, 3), Timeout(1)]],
        goals: &[VOTER_REMOVED, JOINT_ELECTION],
        ..DEFAULT
    },
];
