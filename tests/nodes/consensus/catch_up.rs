//! A follower that was stopped for a long time.

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use crate::client::Reply;
use crate::helpers::figures;
use crate::helpers::load::Load;
use crate::helpers::relay::Relay;
use crate::nodes::{Nodes, wait_for};

const LONG: Duration = Duration::from_secs(120);

#[test]
#[ignore = "writes 200 MB three times: half a minute or more; docs/internals/testing.md has the command"]
fn a_follower_catches_up_with_a_snapshot_during_writes() {
    let mut nodes =
        Nodes::new("catch-up", 3).with_long_timeouts().with(&["--snapshot-bytes", "16m"]).started();
    let leader = nodes.leader();
    let away = nodes.followers()[0];
    nodes.kill(away);
    let load = Load::over(&vec![nodes.socket(leader); 4], 64 << 10, 100);
    wait_for(LONG, "200 MB are written", || load.count() >= 3_200);
    let process = nodes.process(leader);
    let before = figures::resident(process);
    let mut highest = before;
    nodes.start(away, &[]);
    wait_for(LONG, "the follower catches up", || {
        highest = highest.max(figures::resident(process));
        nodes.log(away).contains("received the snapshot") && {
            let index = |id| nodes.info(id, "commit").parse::<u64>().expect("a number");
            index(away) + 200 > index(leader)
        }
    });
    let outcome = load.stop();
    let sent = nodes.log(leader).matches("the snapshot up to").count();
    let grown = (highest - before) >> 20;
    println!("{sent} snapshots sent, the leader grew by {grown} MB from {} MB", before >> 20);
    assert!((1..=2).contains(&sent), "{sent} snapshots were sent");
    wait_for(LONG, "all is there", || nodes.info(away, "commit") == nodes.info(leader, "commit"));
    outcome.assert_kept(&mut nodes.client(away));
    assert!(grown <= 64, "the leader grew by {grown} MB");
}

/// A follower that needs a snapshot and the log after it, over a connection that is interrupted ten times,
/// while the leader takes a newer snapshot.
struct BadLink {
    /// The value of `--snapshot-bytes`. A snapshot is taken whenever the log has doubled: after 1, 2, 4 and 8
    /// units.
    snapshot_bytes: usize,
    bytes_per_second: u64,
    cut: Duration,
}

const VALUE_BYTES: usize = 64 << 10;

impl BadLink {
    fn play(&self, name: &str) {
        let options = ["--snapshot-bytes", &self.snapshot_bytes.to_string()];
        let (mut nodes, relay) = Relay::before(Nodes::new(name, 3).with(&options), 3, self.bytes_per_second);
        nodes = nodes.with_long_timeouts();
        nodes.start_all();
        nodes.kill(3);
        let leader = nodes.leader();
        let unit = self.snapshot_bytes / VALUE_BYTES;
        let mut client = nodes.client(leader);
        let value = "x".repeat(VALUE_BYTES);
        let mut write = |number: usize| {
            assert_eq!(client.run(&["SET", &format!("k{number}"), &value]), Reply::ok());
        };
        // The newest snapshot has 4 units, and the log has grown by almost the same amount since.
        let (first, end) = (unit * 31 / 4, unit * 33 / 4);
        for part in [0..2 * unit, 2 * unit..4 * unit] {
            part.for_each(&mut write);
            // While a node loads much data, it postpones its own snapshots.
            let taken = format!("took a snapshot up to entry {},", nodes.info(leader, "commit"));
            let count = || nodes.log(leader).matches("took a snapshot").count();
            let before = count();
            assert_eq!(nodes.client(leader).run(&["SAVE"]), Reply::ok());
            wait_for(LONG, "it has a snapshot", || count() > before || nodes.log(leader).contains(&taken));
        }
        (4 * unit..first).for_each(&mut write);
        let process = nodes.process(leader);
        let (before, sent_before) = (figures::resident(process), relay.sent());
        let highest = AtomicU64::new(before);
        nodes.start(3, &[]);
        thread::scope(|scope| {
            scope.spawn(|| {
                for number in first..end {
                    write(number);
                    // If clients wrote faster than this connection can transfer, the follower could never
                    // catch up.
                    let bytes_per_second = self.bytes_per_second as f64 / 4.0;
                    thread::sleep(Duration::from_secs_f64(VALUE_BYTES as f64 / bytes_per_second));
                }
            });
            for cut in 1..=10 {
                let due = sent_before + cut * self.snapshot_bytes as u64 / 3;
                wait_for(LONG, "the transfer goes on", || relay.sent() >= due);
                relay.cut(self.cut);
                highest.fetch_max(figures::resident(process), Ordering::SeqCst);
            }
        });
        let missing = (end * VALUE_BYTES) as u64;
        let (mut sent, mut grown) = (0, 0);
        wait_for(LONG, "the follower has everything", || {
            highest.fetch_max(figures::resident(process), Ordering::SeqCst);
            (sent, grown) = (relay.sent() - sent_before, highest.load(Ordering::SeqCst) - before);
            assert!(sent <= missing * 3 / 2, "{sent} bytes were sent for {missing}");
            assert!(grown <= 64 << 20, "the leader grew by {grown} bytes from {before}");
            nodes.info(3, "commit") == nodes.info(leader, "commit")
        });
        println!("{missing} bytes were missing, {sent} were sent, the leader grew by {grown} from {before}");
        assert!(nodes.log(3).contains("received the snapshot"), "{}", nodes.log(3));
        assert_eq!(nodes.leader(), leader, "the same leader brought it up to date");
        assert_eq!(
            nodes.client(3).run(&["DBSIZE"]),
            Reply::Integer(i64::try_from(end).expect("a small number"))
        );
    }
}

#[test]
fn a_follower_catches_up_over_an_unstable_link() {
    BadLink { snapshot_bytes: 4 << 20, bytes_per_second: 10 << 20, cut: Duration::from_millis(400) }
        .play("bad-link");
}

#[test]
#[ignore = "sends 270 MB at 200 Mbit/s: half a minute; docs/internals/testing.md has the command"]
fn a_follower_catches_up_with_200_mb_over_an_unstable_link() {
    BadLink { snapshot_bytes: 32 << 20, bytes_per_second: 25_000_000, cut: Duration::from_millis(700) }
        .play("bad-link-long");
}
