//! When facts are sent, and when reports are forgotten.

use quorate_raft::Term;

use super::facts::Unresponsive;
use super::*;

const NODE: NodeId = NodeId(2);

/// The number of attempts to send one of the facts.
fn offer(records: &mut PeerRecords, facts: &Facts, has_room: bool) -> usize {
    let mut attempts = 0;
    records.entry(NODE).sent.update(facts, |_| {
        attempts += 1;
        has_room
    });
    attempts
}

#[test]
fn a_fact_is_sent_until_the_connection_has_carried_it() {
    let unresponsive = |term| Some(Unresponsive { term: Term(term), nodes: vec![NODE] });
    let facts = Facts {
        version_max: None,
        snapshot_turns: None,
        is_disk_full: Some(true),
        has_caches: Some(true),
        has_uncounted: Some(true),
        disk: Some(6_400),
        memory: Some(MemoryReport::nominal(1 << 30)),
        unresponsive: unresponsive(1),
    };
    let mut records = PeerRecords::default();
    for _ in 0..2 {
        records.connected(NODE);
        for (has_room, attempts) in [(false, 6), (true, 6), (true, 0)] {
            assert_eq!(offer(&mut records, &facts, has_room), attempts);
        }
    }

    assert_eq!(offer(&mut records, &Facts { disk: Some(6_500), ..Facts::default() }, true), 0);
    let changed =
        Facts { disk: Some(6_600), is_disk_full: Some(false), unresponsive: unresponsive(2), ..facts };
    assert_eq!(offer(&mut records, &changed, true), 3);
}

#[test]
fn only_reports_about_a_process_end_with_the_connection() {
    let mut records = PeerRecords::default();
    for report in [
        Report::DiskFull(true),
        Report::State(Instant(0), StateReport { capacity: 1 << 30, ..StateReport::default() }),
        Report::Acknowledged(Index(7)),
        Report::Acknowledged(Index(3)),
    ] {
        records.record(NODE, report);
    }
    assert!(records.with_full_disk().eq([NODE]));
    assert!(records.update_resources(Instant(0), NODE).planned.is_some());
    records.disconnected(NODE);
    records.connected(NODE);
    assert_eq!((records.with_full_disk().count(), records.states().count()), (0, 0));
    assert_eq!(records.acknowledged(NODE), Some(Index(7)));
    assert!(records.update_resources(Instant(1), NODE).memory.is_some());
    assert!(records.update_resources(Instant(0) + SILENCE_MAX, NODE).memory.is_none());
    records.retain(|node| node != NODE);
    assert_eq!(records.acknowledged(NODE), None);
}

#[test]
fn repeated_reports_and_waits_for_subscribers_expire() {
    let mut records = PeerRecords::default();
    let lifetime = Span(100);
    records.record(NODE, Report::DiskStalled(Instant(0)));
    records.record(NODE, Report::State(Instant(0), StateReport::default()));
    records.record(NODE, Report::Uncounted(true));
    assert!(!records.await_uncounted(Instant(0), lifetime, |_| false));
    for (now, is_valid) in [(Instant(0), true), (Instant(99), true), (Instant(100), false)] {
        records.expire_states(now, lifetime);
        assert_eq!(records.state(NODE).is_some(), is_valid);
        assert_eq!(records.with_stalled_disk(now, lifetime).eq([NODE]), is_valid);
        assert_eq!(records.await_uncounted(now, lifetime, |_| true), is_valid);
        assert_eq!(records.is_stall_report_due(now, lifetime, NODE), now > Instant(0));
    }
}
