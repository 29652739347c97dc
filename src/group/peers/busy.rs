//! The heartbeats of a node that executes a long command, such as a script (R30).
//!
//! While the node executes commands, it lends the output of its connections to [`BusyHeartbeats`]. Another
//! thread calls [`BusyHeartbeats::tick`] and sends that output. If the process is frozen, so is that thread.

use quorate_base::identity::ClusterId;
use quorate_base::time::{Instant, Now, Span};
use quorate_raft::Envelope;
use quorate_replica::{ClockReading, Replica};
use quorate_store::{ClusterTime, ClusterVersion, Rule};

use super::{Outbox, PeerMessage, Peers};
use crate::ConnectionId;

/// A node whose turn takes longer than this, plus the time for the longest script, counts as hanging, and
/// sends no more heartbeats.
const BUSY_TIME_MAX: Span = Span::milliseconds(60_000);

/// The steps of a script that even a slow machine executes in a microsecond.
const STEPS_PER_MICROSECOND: usize = 10;

/// Number of ticks in an election timeout.
const TICKS_PER_TIMEOUT: u64 = 10;

/// The longest time between two ticks. The leader must learn of a long command before short leases end.
const INTERVAL_MAX: Span = Span::milliseconds(100);

/// The heartbeats and connections of a node while it executes commands.
#[derive(Debug)]
pub struct BusyHeartbeats {
    election_timeout: Span,
    cluster: ClusterId,
    links: Vec<Link>,
    /// The limit for the output of each link, in bytes.
    output_bytes_max: usize,
    /// When the execution began, and the clocks of the node at that time.
    began: (Instant, ClockReading),
    last_tick: Instant,
    /// For how long the ticks have shown that the process is running.
    busy_time: Span,
    /// How long the execution may take.
    busy_time_max: Span,
}

/// The connection to another node, and the message for it.
#[derive(Debug)]
struct Link {
    connection: ConnectionId,
    version: ClusterVersion,
    outbox: Outbox,
    heartbeat: Envelope,
}

impl BusyHeartbeats {
    /// A value without connections, which can be used for any number of executions.
    pub fn new(election_timeout: Span) -> BusyHeartbeats {
        BusyHeartbeats {
            election_timeout,
            cluster: ClusterId(0),
            links: Vec::new(),
            output_bytes_max: usize::MAX,
            began: (Instant(0), ClockReading::default()),
            last_tick: Instant(0),
            busy_time: Span(0),
            busy_time_max: BUSY_TIME_MAX,
        }
    }

    /// How often [`BusyHeartbeats::tick`] must be called.
    pub fn interval(&self) -> Span {
        self.election_timeout.divided(TICKS_PER_TIMEOUT).min(INTERVAL_MAX)
    }

    /// Called before the node executes commands, which may take longer than an election timeout. Prepares a
    /// heartbeat for each connected node that needs one, and takes the output buffer of that connection, so
    /// that another thread can send the heartbeats with [`BusyHeartbeats::tick`]. `peers` must not be used
    /// until [`BusyHeartbeats::end`] has returned the buffers.
    pub fn begin(&mut self, now: Now, replica: &Replica, peers: &mut Peers) {
        // The start is recorded, because `tick` cannot read the clocks of the node.
        self.cluster = peers.cluster();
        self.began = (now.monotonic, replica.clock_reading(now));
        self.last_tick = now.monotonic;
        self.busy_time = Span(0);
        // After this time, the node counts as hanging. The longest allowed script must fit into it.
        self.busy_time_max =
            BUSY_TIME_MAX + Span((replica.store().script_steps_max() / STEPS_PER_MICROSECOND) as u64);
        self.output_bytes_max = peers.output_bytes_max;

        // `storing` has the nodes whose newly learned data directories are being written to the disk. Nothing
        // may be sent until that is done.
        if !peers.storing.is_empty() {
            return;
        }

        // The consensus core cannot be asked during the execution, so each heartbeat is prepared now.
        replica.heartbeats_while_busy(now.monotonic, |heartbeat| {
            if let Some(outgoing) = peers.outgoing.get_mut(heartbeat.to)
                && let Some(connection) = outgoing.connection().filter(|_| outgoing.is_connected())
            {
                let version = outgoing.version;
                let outbox = std::mem::take(&mut outgoing.outbox);
                self.links.push(Link { connection, version, outbox, heartbeat });
            }
        });
    }

    /// Called periodically by another thread while the node executes commands. If the execution takes long,
    /// adds the prepared heartbeat to the output of each connection, so that the other nodes do not take this
    /// node for dead. Returns `false` if the execution is too short for heartbeats, or too long.
    pub fn tick(&mut self, now: Now) -> bool {
        // A short execution needs no heartbeat. One that takes too long counts as hanging, so that the other
        // nodes replace this one.
        let (began, clocks) = self.began;
        let elapsed = now.monotonic - began;
        if elapsed < self.interval() || elapsed > self.busy_time_max {
            return false;
        }

        // `busy_time` is the time that the node later excuses in its timeouts. A long gap between two ticks
        // is left out: it is a pause of the whole process, which the node must notice.
        let gap = now.monotonic - std::mem::replace(&mut self.last_tick, now.monotonic);
        if gap <= self.election_timeout.divided(2) {
            self.busy_time = self.busy_time + gap;
        }

        // The heartbeat carries the cluster time, which must advance during the execution, too. That time is
        // in milliseconds, and `elapsed` in microseconds.
        let time = clocks.time.map(|(term, time)| (term, ClusterTime(time.0 + elapsed.0 / 1_000)));
        for Link { version, outbox, heartbeat, .. } in &mut self.links {
            // A node that does not read its messages must not fill the memory.
            if outbox.excess(self.output_bytes_max).is_some() {
                continue;
            }
            let heartbeat = PeerMessage::Raft(heartbeat.clone(), ClockReading { time, wall: now.wall });
            // A receiver whose version supports it also learns that this node is executing a long command.
            let reason = version.has(Rule::ExecutingNotices).then_some(PeerMessage::Executing);
            for message in std::iter::once(heartbeat).chain(reason) {
                outbox.push(*version, self.cluster, &message);
            }
        }
        true
    }

    /// Like [`BusyHeartbeats::tick`], but does nothing while the node thread waits for a file: a node whose
    /// disk hangs must be replaced. Without ticks, it afterwards treats the wait as a pause of its process.
    pub fn tick_unless_waiting(&mut self, now: Now, waits_for_file: bool) -> bool {
        !waits_for_file && self.tick(now)
    }

    /// When the execution began.
    pub fn began(&self) -> Instant {
        self.began.0
    }

    /// The connections, each with the output to send.
    pub fn outputs(&mut self) -> impl Iterator<Item = (ConnectionId, &mut Outbox)> {
        self.links.iter_mut().map(|link| (link.connection, &mut link.outbox))
    }

    /// Returns the buffers to `peers`. The result is the time for which the process was certainly running.
    pub fn end(&mut self, peers: &mut Peers) -> Span {
        for Link { connection, outbox, .. } in self.links.drain(..) {
            if let Some((_, outgoing)) = peers.outgoing_at(connection) {
                outgoing.outbox = outbox;
            }
        }
        self.busy_time
    }
}
