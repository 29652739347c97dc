//! Kills, pauses and stops the processes of a cluster under load, and then checks all replies.
//!
//! Several clients at each node read, write, increment, append and compare values, and record their requests
//! and replies. Meanwhile a nemesis kills nodes (any one, the leader, a majority, or all), pauses them, and
//! starts them again. At the end all nodes are running, and:
//!
//! * They agree on a leader and on the value of every key.
//! * Each counter includes all acknowledged increments, and only those that may have been executed.
//!   Increments with an id were executed exactly once.
//! * the history of all operations is linearizable: see [`quorate_lincheck`];
//! * No node exited by itself, and there were no unexpected errors.
//!
//! ```text
//! cargo test --test nodes kills                                               about twenty kills
//! cargo test --release --test nodes kills -- --ignored --nocapture            200 kills, with progress
//! ```
//!
//! `KILLS_SEED` repeats the choices of a run, but not its timing. `KILLS_COUNT`, `KILLS_NODES`,
//! `KILLS_CLIENTS` (per node), `KILLS_LEASES=1`, `KILLS_LOCAL_READS=1`, `KILLS_SNAPSHOT_BYTES` and
//! `KILLS_GRACEFUL` (1: a node must exit with code 0 after SIGTERM; 0: SIGTERM counts as a kill) change the
//! parameters.

mod cluster;
mod failover;
mod former_life;
mod judge;
mod load;
mod nemesis;
mod settings;

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use quorate_test_support::{client, nodes};

use cluster::Cluster;
use load::{Notes, Shared};
use nemesis::Nemesis;
use settings::Settings;

/// How long clients continue after the last fault.
const AFTERMATH: Duration = Duration::from_millis(1_500);

/// Stops the clients when it is dropped, also after a panic.
struct EndOfWork<'a>(&'a AtomicBool);

impl Drop for EndOfWork<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs the faults and the load, then checks the results.
fn run(settings: &Settings) {
    println!("{settings}");
    let start = Instant::now();
    let cluster = Cluster::start(settings);
    let is_over = AtomicBool::new(false);
    let shared = Shared::new(start, &cluster, settings, &is_over);
    let (damage, mut notes) = thread::scope(|scope| {
        let clients: Vec<_> = (0..settings.clients_total())
            .map(|number| {
                let shared = &shared;
                scope.spawn(move || load::run(shared, number))
            })
            .collect();
        let end = EndOfWork(&is_over);
        let damage = Nemesis::new(settings, &cluster, &shared).run();
        thread::sleep(AFTERMATH);
        drop(end);
        let mut notes = Notes::default();
        for client in clients {
            notes += client.join().expect("a client does not panic");
        }
        (damage, notes)
    });
    println!("{damage}\n{notes} in {:.1} s", start.elapsed().as_secs_f64());
    notes.faults.extend(damage.faults.iter().cloned());
    judge::judge(&shared, &cluster, &damage, &mut notes);
    judge::conclude(settings, &cluster, &notes);
}

#[test]
fn all_replies_are_correct_despite_kills() {
    run(&Settings::from_environment(20, false));
}

#[test]
#[ignore = "takes minutes; see the head of the file"]
fn all_replies_are_correct_despite_many_kills() {
    run(&Settings::from_environment(200, true));
}

#[test]
#[ignore = "takes minutes; see the head of the file"]
fn all_replies_of_lease_holders_are_correct_despite_kills() {
    run(&Settings { local_reads: true, ..Settings::from_environment(60, true) });
}
