//! What a node does when its process continues after a pause, such as SIGSTOP or a frozen virtual machine.
//!
//! During the pause, clients time out, close their connections and continue with other nodes. Their commands
//! are still in the sockets. If the node executed them, an old SET would overwrite a newer value, and BRPOP
//! would take an element that no client receives.
//!
//! So after a pause that is longer than the election timeout, the node *holds* all requests of its clients
//! for a moment. Meanwhile it accepts the waiting connections, and learns which connections are closed. It
//! also reads ahead, because TCP reports the end of a connection only after all its data. At the end of the
//! hold, the node discards the closed connections with their commands.
//!
//! # Known limitations
//!
//! * TCP does not show whether a client has closed only its side and still waits for replies, as `nc` does.
//!   After a pause, such a client is disconnected, too.
//! * If the end of a connection arrives after the hold, its commands are executed.

use quorate_base::limits::{CLIENT_SHARE_BYTES_MIN, CLIENTS_BYTES_MAX, READ_BYTES_PER_TURN};
use quorate_base::time::{Instant, Now, Span};
use quorate_group::{ClientPort, ConnectionId, ConnectionKind, Notice, Phase, Read, arrival_time};

use super::Node;

/// The input that is read ahead can have the spare memory divided by this. Its buffers can be twice as large.
const READ_AHEAD_DIVISOR: usize = 5;

/// Detects pauses, and decides how long requests are held after them.
#[derive(Debug)]
pub struct PauseDetector {
    election_timeout: Span,
    pub last_turn: Instant,
    hold: Option<Hold>,
}

/// The time after a pause in which no requests of clients are handled.
#[derive(Debug)]
struct Hold {
    /// The duration of the pause.
    pause: Span,
    /// The earliest end. It moves while large amounts of input arrive.
    until: Instant,
    /// The latest end.
    until_max: Instant,
    /// Whether a client connection had an event since the last turn.
    has_new_events: bool,
    /// Whether one had an event before the last turn. More may follow, such as the rest of the accept queue.
    had_events: bool,
    /// How much was read since the last turn, in bytes.
    new_bytes: usize,
    /// How much was read ahead from all connections together, in bytes.
    read_bytes: usize,
}

impl PauseDetector {
    pub(super) fn new(now: Instant, election_timeout: Span) -> PauseDetector {
        PauseDetector { election_timeout, last_turn: now, hold: None }
    }

    /// Whether the requests of clients must wait.
    pub(super) fn is_holding(&self) -> bool {
        self.hold.is_some()
    }

    /// Records that a connection was accepted, has become readable, or has received this number of bytes.
    pub(super) fn record_event(&mut self, connection: ConnectionId, bytes: usize) {
        if let Some(hold) = &mut self.hold
            && matches!(connection.kind(), ConnectionKind::Client | ConnectionKind::Etcd)
        {
            hold.has_new_events = true;
            hold.new_bytes += bytes;
            hold.read_bytes += bytes;
        }
    }

    /// Whether a turn at this time is the first one after a pause.
    fn is_after_pause(&self, now: Instant) -> bool {
        now - self.last_turn > self.election_timeout
    }

    /// Records a turn, and detects a pause of the process: more than an election timeout since the last turn.
    /// After a pause, the node *holds* the requests of clients until it has seen which connections were
    /// closed meanwhile, so that it executes no abandoned commands. If the hold ends with this turn, returns
    /// the duration of the pause.
    ///
    /// A hold lasts at least to `until`, which leaves time for the closes to arrive, and at most to
    /// `until_max`. *Events* are new connections and input of clients.
    fn begin_turn(&mut self, now: Instant) -> Option<Span> {
        let pause = now - self.last_turn;
        self.last_turn = now;

        let until = now + arrival_time(self.election_timeout);
        if pause > self.election_timeout {
            self.hold = Some(Hold {
                pause,
                until,
                until_max: now + self.election_timeout,
                has_new_events: true,
                had_events: false,
                new_bytes: 0,
                read_bytes: 0,
            });
        }

        let hold = self.hold.as_mut()?;
        hold.had_events = hold.has_new_events;
        hold.has_new_events = false;

        // Much input since the last turn means that a client is still sending. The end of its connection can
        // only arrive after its data, so the hold is extended.
        if hold.new_bytes >= CLIENT_SHARE_BYTES_MIN {
            hold.until = until;
        }
        hold.new_bytes = 0;

        // After a turn with events, more may be waiting, so only `until_max` ends the hold then.
        let is_over = hold.until_max <= now || (hold.until <= now && !hold.had_events);
        if !is_over {
            return None;
        }
        self.hold.take().map(|hold| hold.pause)
    }

    /// The time of the next turn. Even an idle node has turns, so that a long time without one is a pause.
    pub(super) fn deadline(&self, now: Instant) -> Instant {
        match &self.hold {
            None => self.last_turn + self.election_timeout.divided(2),
            Some(hold) if hold.had_events => now,
            Some(hold) => hold.until.min(hold.until_max),
        }
    }
}

impl Node {
    /// Whether the node has just continued after a pause. Then it needs the events of all connections before
    /// each turn.
    pub fn is_resuming(&self) -> bool {
        self.pause.is_holding()
    }

    /// Begins or ends a hold. At its end, discards the connections that their clients have closed.
    pub(super) fn check_pause(&mut self, now: Now) {
        if self.pause.is_after_pause(now.monotonic) {
            self.group.pending.restart_all_timeouts(now.monotonic);
        }
        let pause = self.pause.begin_turn(now.monotonic);
        self.group.set_phase(Phase::Resuming, self.is_resuming(), &mut self.shared);

        let Some(pause) = pause else { return };
        let mut closed: Vec<ConnectionId> =
            self.ports.for_clients().flat_map(ClientPort::abandoned).collect();
        closed.sort_unstable();
        if !closed.is_empty() {
            self.shared.notices.push(Notice::Paused { milliseconds: pause.0 / 1_000, closed: closed.len() });
        }
        closed.into_iter().for_each(|connection| self.discard_if_abandoned(connection));
    }

    /// Discards the requests that a leader has returned after a long time, if their clients have closed their
    /// connections meanwhile. That leader was probably paused.
    pub(super) fn check_returned_requests(&mut self) {
        while let Some((requester, delay)) = self.group.pending.returned.pop() {
            if let Some(connection) = requester.client()
                && delay > self.pause.election_timeout.divided(4)
            {
                self.discard_if_abandoned(connection);
            }
        }
    }

    fn discard_if_abandoned(&mut self, connection: ConnectionId) {
        let (ports, mut cluster) = self.parts();
        if let Some(port) = ports.of_client(connection).filter(|port| port.is_abandoned(connection)) {
            port.discard(connection, &mut cluster);
        }
    }

    /// During a hold: appends the connections of clients to read from. They share the room for this input.
    pub(super) fn read_ahead(&self, reads: &mut Vec<Read>) {
        let Some(hold) = &self.pause.hold else { return };
        let readable: Vec<ConnectionId> = self.ports.for_clients().flat_map(ClientPort::readable).collect();
        let room = CLIENTS_BYTES_MAX.min(self.group.pool().spare() / READ_AHEAD_DIVISOR);
        let budget = (room.saturating_sub(hold.read_bytes) / readable.len().max(1)).min(READ_BYTES_PER_TURN);
        if budget > 0 {
            reads.extend(readable.into_iter().map(|connection| Read { connection, budget }));
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_group::ConnectionIds;

    use super::*;

    const TIMEOUT: Span = Span::milliseconds(1_000);

    fn at(milliseconds: u64) -> Instant {
        Instant(milliseconds * 1_000)
    }

    /// A detector whose hold has begun after a pause of 3 s, and a connection of a client.
    fn holding() -> (PauseDetector, ConnectionId) {
        let mut detector = PauseDetector::new(at(0), TIMEOUT);
        assert_eq!((detector.begin_turn(at(3_000)), detector.is_holding()), (None, true));
        (detector, ConnectionIds::default().next(ConnectionKind::Client))
    }

    #[test]
    fn an_idle_node_is_not_paused() {
        let mut detector = PauseDetector::new(at(0), TIMEOUT);
        for _ in 0..5 {
            let next = detector.deadline(detector.last_turn);
            assert_eq!((detector.begin_turn(next), detector.is_holding()), (None, false));
        }
    }

    #[test]
    fn a_hold_ends_with_a_turn_without_events() {
        let (mut detector, client) = holding();
        assert_eq!(detector.deadline(at(3_000)), at(3_000));
        assert_eq!((detector.begin_turn(at(3_001)), detector.deadline(at(3_001))), (None, at(3_050)));
        detector.record_event(client, 0);
        assert_eq!((detector.begin_turn(at(3_050)), detector.deadline(at(3_050))), (None, at(3_050)));
        assert_eq!((detector.begin_turn(at(3_051)), detector.is_holding()), (Some(TIMEOUT.times(3)), false));
    }

    #[test]
    fn much_input_extends_a_hold_up_to_an_election_timeout() {
        let (mut detector, client) = holding();
        for time in (3_040..4_000).step_by(40) {
            detector.record_event(client, CLIENT_SHARE_BYTES_MIN);
            assert_eq!((detector.begin_turn(at(time)), detector.begin_turn(at(time + 30))), (None, None));
        }
        detector.record_event(client, CLIENT_SHARE_BYTES_MIN);
        assert_eq!(detector.begin_turn(at(4_000)), Some(TIMEOUT.times(3)));
    }
}
