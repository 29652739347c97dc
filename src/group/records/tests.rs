//! When facts are sent, and when reports are forgotten.

use super::facts::Fact;
use super::*;

const NODE: NodeId = NodeId(2);

/// Whether there is an attempt to send the fact.
fn offer(records: &mut PeerRecords, fact: &Fact, has_room: bool) -> bool {
    let mut is_tried = false;
    records.entry(NODE).sent.update(fact, || {
        is_tried = true;
        has_room
    });
    is_tried
}

#[test]
fn a_fact_is_sent_until_the_connection_has_carried_it() {
    let unresponsive = |term| Fact::Unresponsive(quorate_raft::Term(term), [NODE].into_iter().collect());
    let facts = [
        Fact::DiskFull(true),
        Fact::HasCaches(true),
        Fact::UncountedSubscribers(true),
        Fact::DiskCapacity(6_400),
        Fact::Memory(MemoryReport::nominal(1 << 30)),
        unresponsive(1),
    ];
    let mut records = PeerRecords::default();
    for _ in 0..2 {
        records.connected(NODE);
        for (has_room, is_tried) in [(false, true), (true, true), (true, false)] {
            assert!(facts.iter().all(|fact| offer(&mut records, fact, has_room) == is_tried));
        }
    }
    assert!(!offer(&mut records, &Fact::DiskCapacity(6_500), true));
    for changed in [Fact::DiskCapacity(6_600), Fact::DiskFull(false), unresponsive(2)] {
        assert!(offer(&mut records, &changed, true), "{changed:?}");
    }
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
    let (mut records, lifetime) = (PeerRecords::default(), Span(100));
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
