//! The invariants and their violations.

use std::fmt;

/// The result of a check.
pub(crate) type Checked = Result<(), Violation>;

/// A violated invariant.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// The id of the invariant.
    pub id: &'static str,
    /// What happened.
    pub detail: String,
}

/// The ids and texts of the invariants that the simulator checks, as in docs/internals/raft.md. That page
/// also has a few that the simulator does not check.
pub const INVARIANTS: &[(&str, &str)] = &[
    ("S1", "A term has at most one leader."),
    ("S2", "A node votes at most once per term, across restarts."),
    ("S4", "If two logs have an entry with the same index and term, they are equal up to it."),
    ("S5", "A node creates entries only in terms in which it is the leader."),
    ("S6", "A leader has every entry that was committed in earlier terms."),
    ("S7", "All nodes apply the same entry at an index."),
    ("S8", "The leader only commits entries of its own term that a majority of every voter set has on disk."),
    ("S9", "A committed entry stays on the disks of a majority."),
    ("S10", "If node A could get the vote of node B, A has all entries that B knows to be committed."),
    ("S11", "Term, commit index, applied index and snapshot index never decrease."),
    ("S12", "snapshot ≤ applied ≤ commit ≤ last, and snapshot ≤ durable."),
    ("S13", "A follower commits only what a leader has committed, or what both have on disk as a majority."),
    ("S14", "A committed entry is never deleted by a conflict."),
    ("S15", "Terms in a log never decrease, and none exceeds the stored term."),
    ("S16", "A message never has a term that its sender has not stored."),
    ("S17", "A log has at most one uncommitted change of the members."),
    ("S18", "A node's configuration is the one that its snapshot and log define."),
    ("S19", "All entries up to the leader's match index for a follower are on that follower's disk."),
    ("S21", "A snapshot contains the state at its position."),
    ("S22", "There is no gap between a readable snapshot and the start of the log."),
    ("S23", "Nodes with the same applied index have the same state."),
    ("S24", "Messages of other clusters and damaged messages are rejected."),
    ("S25", "No node rejects a message of a correct node as invalid."),
    ("S26", "A command that needs a cluster version is in the log only after the version was activated."),
    ("S27", "A script needs the same number of steps and the same memory on every node."),
    ("S28", "No cluster version is activated above the one that the nodes hold."),
    ("D1", "A vote or an acknowledgement is sent only after the vote or the entries are on disk."),
    ("D2", "A client gets OK for a write only after it is committed."),
    ("D3", "After a restart a node has everything that was on disk, and nothing that was never written."),
    ("D4", "A recovery that was interrupted can be repeated."),
    ("D5", "After a disk error a node sends nothing."),
    ("D6", "A node never uses damaged data from its disk."),
    ("D7", "A node never votes or leads as if it still had data that it has lost."),
    ("D10", "With auto-membership, a cluster is created only while no node has data."),
    ("D11", "With auto-membership, no two data directories are the same member."),
    (
        "D12",
        "A cluster stops serving when it reaches the successor that the operator has made to replace it.",
    ),
    ("D13", "A node votes for no log that lacks an entry which a connected voter has reported as committed."),
    ("D14", "A removal lasts, and the setting peers of one node removes no member."),
    ("D15", "No outsider stops a cluster with a leader, and a restored node yields to peers with data."),
    ("D16", "The roster names the directory of a staging member before the leader promotes it."),
    ("B1", "Every queue is limited."),
    ("B2", "Messages and uncommitted entries are limited in size."),
    ("B3", "A node keeps two snapshots, and those that it is sending."),
    ("B5", "An idle cluster writes nothing and sends only heartbeats."),
    ("B6", "A turn of the event loop leaves no work that is already due."),
    ("B7", "Without faults a follower needs at most two snapshots to catch up."),
    ("B8", "Keys are evicted until their memory is within the limit."),
    ("B9", "The work of a turn grows with its log entries, not with the size of the values."),
    ("C1", "The replies are linearizable."),
    ("C2", "A request takes effect at most once, and a retry gets the first reply."),
    ("C3", "A request that was reported as not executed never takes effect."),
    ("C4", "A read reflects every write that was acknowledged before the read was sent."),
    ("C7", "A client never sees an older state after a newer one."),
    ("C8", "A reply goes to the request that it answers."),
    ("C9", "When a leader steps down, no read keeps waiting."),
    ("C10", "No key expires early, whatever wall clocks do, unless the nodes have lost cluster time."),
    ("C11", "A key expires soon after its time to live has passed."),
    (
        "C12",
        "After a change of a user's permissions is confirmed, every command is checked against the new ones.",
    ),
    (
        "C13",
        "While its connection is open, a subscriber gets every message once and in the order of the log. \
         Scripts count it.",
    ),
    ("C14", "A client that caches values is notified when they are or may be outdated."),
    (
        "C15",
        "Clients that wait are served in the order of their arrival, and each element goes to one of them.",
    ),
    ("C16", "Below maxmemory, keys are only evicted for writes, and only if the disks are small."),
    ("C17", "A script changes keys exactly like its commands, or changes nothing if it exceeds a limit."),
    ("C18", "With the policy allkeys-lru, the leader knows the reads of the clients of all nodes."),
    ("C19", "After a long pause, a node begins no request of a client that has closed its connection."),
    ("C20", "While a majority is connected, no client of a running node gets an error about the cluster."),
    ("C21", "No node halts unless its state is wrong, or an injected bug has caused a panic."),
    ("C22", "An entry is skipped only if no voter can execute it, and none has."),
    ("C30", "No command sees a key or a field after its expiry time."),
    (
        "E1",
        "A lock whose key has a lease has one holder at a time, who does not lose it before the lease ends.",
    ),
    ("E2", "A watch gets every change once and in the order of the revisions."),
    ("E3", "A transaction takes effect once, and only if its comparisons are true."),
    ("M1", "Each slot has an owner, and at most one shard serves it."),
    ("M2", "A shard reads and writes only the slots that it serves, and a move changes no key of its owner."),
    ("M3", "The keys that a shard adopts are equal to those that were sealed."),
    (
        "M4",
        "A move has one verdict: slots are adopted only while they are sealed, and never after a refusal.",
    ),
    ("M5", "A request with ONCE takes effect once in all shards together."),
    (
        "M6",
        "Keys move with their revisions and absolute expiry times, and one shard deletes each expired key.",
    ),
    ("M7", "When its slot moves, a blocked client stops waiting, and no element is lost or taken twice."),
    ("M8", "After the last fault, all plans end, no foreign key remains, and all directories are equal."),
    ("M9", "Idle shards send each other nothing but probes."),
    ("M10", "A confirmed change of a user holds in every shard that serves slots."),
    (
        "M11",
        "After recoveries, a slot is served only with its keys and by one shard, and old nodes stop serving.",
    ),
    ("L1", "After the last fault a leader is elected within ten election timeouts."),
    ("L2", "After the last fault all connected nodes reach the same state."),
    ("L3", "Every request gets a reply."),
    ("L4", "Without faults there are no elections."),
    ("L5", "A follower that is behind catches up in limited time, and gets at most twice the missing data."),
    ("L6", "After the last fault, no joint configuration remains."),
    ("L7", "Without faults all members accept each other's connections."),
    ("L8", "A client that stops waiting is removed from the queue of blocked clients."),
    ("L10", "Neither one broken link nor a long script causes an election."),
    ("L11", "After a bug in a command, all connected nodes have the right state and answer requests again."),
    ("L13", "While the good copies of the entries are enough, nodes with damaged files elect a leader."),
    ("L14", "With a leader, all damaged logs and snapshots are repaired."),
    ("L15", "While a majority has its disks, the voters become the running nodes in the setting peers."),
    ("L20", "While the calls of one node on its files hang, another node leads and commits."),
    ("L12", "The memory of a node that is down or cut off does not limit writes."),
];

/// Reports that the invariant with this id is violated.
pub(crate) fn fail<T>(id: &'static str, detail: String) -> Result<T, Violation> {
    Err(Violation { id, detail })
}

impl Violation {
    /// The definition of the invariant.
    pub fn sentence(&self) -> &'static str {
        INVARIANTS.iter().find(|(id, _)| *id == self.id).map_or("", |(_, sentence)| sentence)
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {} {}", self.id, self.sentence(), self.detail)
    }
}
