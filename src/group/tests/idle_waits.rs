//! Workers that repeat a blocking command after each timeout.

use std::assert_matches;

use quorate_base::time::Span;
use quorate_commands::Batch;
use quorate_raft::Index;
use quorate_replica::RequestNumber;
use quorate_store::Value;

use super::cluster::{Cluster, FOLLOWER, LEADER};
use super::network::{IDS, Network};
use crate::requests::pending::End;
use crate::{ClientBatch, ConnectionId, Outcome, Requester};

const TIMEOUT: Span = Span::milliseconds(50);
const POP: &str = "blmove q done left right 1";

fn batch(command: &str) -> Batch {
    Batch::one(&command.split(' ').collect::<Vec<_>>())
}

impl Cluster {
    /// Runs until the follower has executed the entries so far.
    fn settle(&mut self) {
        (0..3).for_each(|_| self.advance(Span::milliseconds(1)));
    }

    /// Workers with even numbers use the leader.
    fn send(&mut self, worker: usize, command: &str) -> RequestNumber {
        let now = self.now();
        let node = worker % 2;
        let batch =
            ClientBatch { blocks_until: Some(now.monotonic + TIMEOUT), ..ClientBatch::new(batch(command)) };
        self.groups[node].request_of_client(
            now,
            ConnectionId(worker),
            batch,
            false,
            &mut self.network.nodes[node],
        )
    }

    fn wait(&mut self, worker: usize, command: &str) -> RequestNumber {
        let number = self.send(worker, command);
        self.settle();
        number
    }

    fn write(&mut self, command: &str) {
        let now = self.now();
        let batch = ClientBatch::new(batch(command));
        self.groups[LEADER].request(now, Requester::Nobody, batch, &mut self.network.nodes[LEADER]);
        self.settle();
    }

    fn reply(&mut self, worker: usize) -> Option<Value> {
        let outcomes = &mut self.groups[worker % 2].pending.outcomes;
        let client = Some(ConnectionId(worker));
        match outcomes.extract_if(.., |(to, _)| to.client() == client).last()?.1 {
            Outcome::Done(mut values) => values.pop(),
            Outcome::Blocked => None,
            other => panic!("{other:?}"),
        }
    }

    /// Lets the command of four workers time out. Returns the end of the log.
    fn time_out(&mut self, command: &str) -> Index {
        for worker in 0..4 {
            self.wait(worker, command);
        }
        assert_eq!(self.groups.each_ref().map(|group| group.pending.blocked_count()), [2, 2]);
        self.advance(TIMEOUT);
        self.settle();
        (0..4).for_each(|worker| assert_eq!(self.reply(worker), Some(Value::NilArray), "{command}"));
        self.groups[LEADER].replica.status().last.index
    }
}

/// A cluster in which the command of four workers has timed out.
fn idle(command: &str) -> Cluster {
    let mut cluster = Cluster::with_latest_version(Network::new());
    // So the leader announces each commit.
    cluster.has_caches = true;
    cluster.write("xgroup|create s g $ mkstream");
    cluster.time_out(command);
    cluster
}

#[test]
fn idle_workers_append_nothing_and_get_the_next_element_at_once() {
    for (command, write) in [
        (POP, "rpush q a"),
        ("brpop p q 1", "rpush q a"),
        ("bzmpop 1 1 z min", "zadd z 1 a"),
        ("xread block 1 streams none s $ $", "xadd s * a b"),
        ("xreadgroup group g c block 1 streams s >", "xadd s * a b"),
        ("xreadgroup group g c claim 9 block 1 streams s >", "xadd s * a b"),
    ] {
        let mut cluster = idle(command);
        assert_eq!(cluster.time_out(command), cluster.time_out(command), "{command}");
        cluster.wait(1, command);
        cluster.write(write);
        assert_matches!(cluster.reply(1), Some(Value::Bytes(_) | Value::Array(_) | Value::PairedMap(_)));
    }
}

#[test]
fn idle_workers_and_new_ones_are_served_in_the_order_of_their_arrival() {
    let mut cluster = idle(POP);
    cluster.wait(2, POP);
    cluster.send(3, POP);
    for worker in [5, 1, 0] {
        cluster.wait(worker, POP);
    }
    cluster.write("rpush q 2 3 5 1 0");
    for worker in [2, 3, 5, 1, 0] {
        assert_eq!(cluster.reply(worker), Some(Value::bytes(worker.to_string().as_bytes())));
    }
}

#[test]
fn a_worker_gets_an_element_whose_write_overlaps_its_arrival() {
    for (worker, turns) in (0..2).flat_map(|worker| (0..6).map(move |turns| (worker, turns))) {
        let mut cluster = idle(POP);
        cluster.send(worker, POP);
        (0..turns).for_each(|turn| cluster.turn(turn % 2));
        cluster.write("rpush q a");
        cluster.settle();
        assert_eq!(cluster.reply(worker), Some(Value::bytes(b"a")), "{worker} after {turns} turns");
    }
}

#[test]
fn a_worker_that_has_stopped_waiting_takes_no_element() {
    let mut cluster = idle(POP);
    for node in [LEADER, FOLLOWER] {
        let [closed, unblocked] = [node, node + 2].map(|worker| cluster.wait(worker, POP));
        cluster.groups[node].pending.forget(closed);
        cluster.groups[node].pending.unblock(unblocked, End::Error);
        cluster.settle();
        assert!(matches!(cluster.reply(node + 2), Some(Value::Error(_))) && cluster.groups[node].is_idle());
    }
    cluster.write("rpush q a");
    cluster.wait(4, POP);
    assert_eq!(cluster.reply(4), Some(Value::bytes(b"a")));
}

#[test]
fn a_worker_of_a_disconnected_node_takes_no_element_but_misses_no_entry_of_a_stream() {
    for (command, write) in [(POP, "rpush q a"), ("xread block 1 streams s $", "xadd s * a b")] {
        let mut cluster = idle(command);
        cluster.wait(1, command);
        let now = cluster.now();
        cluster.groups[LEADER].disconnected(now, IDS[FOLLOWER]);
        cluster.write(write);
        cluster.advance(TIMEOUT.divided(2));
        assert_eq!(cluster.reply(1), None);
        let now = cluster.now();
        cluster.groups[FOLLOWER].submit_queue(now, &mut cluster.network.nodes[FOLLOWER]);
        cluster.settle();
        assert_matches!(cluster.reply(1), Some(Value::Bytes(_) | Value::PairedMap(_)), "{command}");
    }
}

#[test]
fn a_consumer_needs_an_entry_if_it_is_new_or_was_not_seen_for_long() {
    let command = "xreadgroup group g c block 1 streams s >";
    let mut cluster = idle(command);
    for (command, pauses) in [("xreadgroup group g new block 1 streams s >", 0), (command, 620)] {
        (0..pauses).for_each(|_| cluster.advance(TIMEOUT));
        assert!(cluster.time_out(POP) < cluster.time_out(command), "{command}");
    }
}
