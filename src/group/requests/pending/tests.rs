//! Tests of the states and timeouts of requests.

use quorate_base::time::{Instant, Span};
use quorate_commands::Batch;
use quorate_raft::{Index, NodeId, Term};
use quorate_replica::{RequestNumber, Response};
use quorate_store::{BlockedId, BlockingEvent, Value};

use super::attempts::{Attempt, Tracking};
use super::outcome::READ_LOST;
use super::table::HOLD_MAX;
use super::timeouts::LogState;
use super::{End, Outcome, PendingRequests, TIMEOUTS_FOR_LOG, UNCERTAIN};
use crate::{CatchUp, ClientBatch, ConnectionId, Requester};

const LEADER: NodeId = NodeId(2);
const TIMEOUT: Span = Span(100);
const FIRST: RequestNumber = RequestNumber(1);
const NEVER: Instant = Instant(u64::MAX);

fn forward(pending: &mut PendingRequests, batch: ClientBatch) {
    let number = pending.next_number();
    pending.add(Instant(0), number, Requester::Client(ConnectionId(1)), &batch);
    let attempt = Attempt { request: number, batch, leader: LEADER, term: Term(1), tracking: Tracking::None };
    pending.record_forwarded(Instant(0), number, attempt);
}

/// One request that was forwarded at time 0.
fn forwarded(batch: ClientBatch) -> PendingRequests {
    let mut pending = PendingRequests::new(TIMEOUT, 0);
    forward(&mut pending, batch);
    pending
}

fn blocking(command: &[&str], until: Instant) -> ClientBatch {
    let commands = quorate_commands::blocking(BlockedId { node: 1, request: 1 }, &Batch::one(command));
    ClientBatch { blocks_until: Some(until), ..ClientBatch::new(commands) }
}

/// One request in the queue of blocked clients.
fn blocked(until: Instant) -> PendingRequests {
    let mut pending = forwarded(blocking(&["blpop", "l", "0"], until));
    pending.handle_blocking_event(Instant(0), FIRST, BlockingEvent::Blocked);
    assert_eq!(outcomes(&mut pending), "Blocked");
    pending
}

/// Takes the outcomes for clients, as text.
fn outcomes(pending: &mut PendingRequests) -> String {
    let outcomes = pending.outcomes.drain(..).filter(|(client, _)| *client != Requester::Nobody);
    let text = |(_, outcome)| match outcome {
        Outcome::Failed(error) => error.into_owned(),
        other => format!("{other:?}"),
    };
    outcomes.map(text).collect()
}

/// The time from `start` on at which the only request gets `UNCERTAIN`.
fn given_up_at(pending: &mut PendingRequests, start: u64, log: LogState) -> Option<u64> {
    (start..10_000).find(|now| {
        pending.run_timers(Instant(*now));
        pending.enforce_timeouts(Instant(*now), log);
        outcomes(pending) == UNCERTAIN
    })
}

#[test]
fn a_request_waits_longer_only_if_the_log_will_end_it() {
    let long = TIMEOUT.0 * TIMEOUTS_FOR_LOG;
    for (log, write, pop) in
        [(LogState::Stuck, 100, 100), (LogState::Current, 100, long), (LogState::Behind, long, long)]
    {
        assert_eq!(
            given_up_at(&mut forwarded(ClientBatch::new(Batch::one(&["rpop", "l"]))), 0, log),
            Some(write)
        );
        assert_eq!(given_up_at(&mut forwarded(blocking(&["blpop", "l", "0"], NEVER)), 0, log), Some(pop));
        assert_eq!(given_up_at(&mut blocked(Instant(50)), 0, log), Some(50 + pop));
        assert_eq!(given_up_at(&mut blocked(NEVER), 0, log), None);
    }
}

#[test]
fn the_time_of_long_commands_and_pauses_does_not_count() {
    let mut pending = blocked(Instant(0));
    assert_eq!(pending.run_timers(Instant(0)).removals, [FIRST.0]);
    pending.record_busy_time(Instant(10), Span(3_000));
    pending.backlog_at = Some(Instant(10));
    pending.begin_turn(Instant(5_010));
    assert_eq!(given_up_at(&mut pending, 5_010, LogState::Stuck), Some(5_100));
    assert_eq!(pending.run_timers(Instant(5_200)).removals, [FIRST.0], "it still has to leave the queue");

    let mut pending = forwarded(ClientBatch::new(Batch::one(&["rpop", "l"])));
    pending.restart_all_timeouts(Instant(900));
    assert_eq!(given_up_at(&mut pending, 900, LogState::Stuck), Some(1_000));
}

#[test]
fn a_client_gets_an_element_until_it_has_left_the_queue() {
    let removed = BlockingEvent::Removed(Default::default());
    for (event, outcome) in
        [(BlockingEvent::Served(Value::Okay), "Done([Okay])"), (removed, "Done([NilArray])")]
    {
        let mut pending = blocked(Instant(50));
        let asked = [49, 50, 149, 150].map(|now| pending.run_timers(Instant(now)).removals.len());
        assert_eq!(asked, [0, 1, 0, 1]);
        pending.unblock(FIRST, End::Error);
        pending.handle_blocking_event(Instant(151), FIRST, event);
        assert_eq!(outcomes(&mut pending), outcome, "the first reason counts");
        assert!(pending.requests().is_empty());
    }
}

#[test]
fn a_client_that_is_gone_is_removed_at_once() {
    let mut pending = blocked(NEVER);
    assert_eq!(pending.blocked_count(), 1);
    pending.forget(FIRST);
    assert_eq!((pending.run_timers(Instant(9)).removals, pending.blocked_count()), (vec![FIRST.0], 0));
}

#[test]
fn a_client_that_was_removed_without_a_reason_waits_again() {
    let mut pending = blocked(Instant(5));
    let command = Batch::one(&["blpop", "a", "0"]);
    pending.handle_blocking_event(Instant(1), FIRST, BlockingEvent::Removed(command.as_bytes().into()));
    let [(_, Outcome::Partial(values, batch))] = &pending.outcomes[..] else { panic!("it is sent again") };
    assert!(values.is_empty() && batch.request.batch == command && batch.blocks_until == Some(Instant(5)));
}

#[test]
fn catching_up_ends_at_the_read_index_or_after_a_moment_if_it_is_brief() {
    for (catch_up, ended) in [(CatchUp::Complete, [0, 0, 1]), (CatchUp::Brief, [0, 1, 1])] {
        let mut pending = forwarded(ClientBatch { catch_up: Some(catch_up), ..ClientBatch::default() });
        pending.receive_response(Instant(0), (LEADER, FIRST), Response::Done(vec![Value::Integer(7)]), None);
        let actual = [(0, 6), (HOLD_MAX.0, 6), (HOLD_MAX.0, 7)].map(|(now, executed)| {
            assert!(!pending.run_timers(Instant(now)).has_stale_caches);
            pending.release(Index(executed));
            pending.outcomes.len()
        });
        assert_eq!(actual, ended);
    }
}

#[test]
fn a_pause_that_ends_between_two_turns_causes_another_turn() {
    let mut pending = PendingRequests::new(Span::milliseconds(8_000), 0);
    forward(&mut pending, blocking(&["blpop", "l", "0"], NEVER));
    pending.receive_response(Instant(0), (LEADER, FIRST), Response::Overwritten, None);
    let later = Instant(1_000_000);
    assert_eq!(pending.deadline(later), Some(later));
    pending.begin_turn(later);
    assert_eq!(pending.deadline(later), Some(Instant(8_000_000)));
}

#[test]
fn before_version_6_a_lost_xread_fails_at_once_because_it_changes_nothing() {
    let mut pending = forwarded(blocking(&["xread", "block", "0", "streams", "s", "0"], NEVER));
    forward(
        &mut pending,
        blocking(&["xreadgroup", "group", "g", "c", "block", "0", "streams", "s", ">"], NEVER),
    );
    forward(&mut pending, blocking(&["blpop", "l", "0"], NEVER));
    pending.connection_lost(Instant(0), LEADER);
    assert_eq!(outcomes(&mut pending), READ_LOST);
    pending.enforce_timeouts(Instant(100), LogState::Stuck);
    assert_eq!(outcomes(&mut pending), UNCERTAIN.repeat(2));
}
