//! Three nodes in control groups stay within their memory under all loads, while one of them fails.
//!
//! A test consists of rounds. In each, all loads do a fixed amount of work during one fault. `SOAK_LOADS`
//! and `SOAK_FAULTS` select some by their names, separated by commas. `SOAK_SECONDS` sets the duration of the
//! long tests.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::{env, fs};

use quorate_base::prng::Prng;

use super::small_restarts::succeed_in_group;
use super::soak_loads::{LOADS, Load, VALUE_BYTES, Worker, key};
use crate::backups::backup::succeed;
use crate::client::{Client, Reply, command};
use crate::helpers::control_group::ControlGroup;
use crate::nodes::{Nodes, TIMEOUT, heavy_test, wait_until};

const IDS: [u16; 3] = [1, 2, 3];

/// What happens to one node during a round. The clients use the other two.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    FrozenFollower,
    StoppedFollower,
    RestartedLeader,
    NewNode,
    HangingFollowerDisk,
    HangingLeaderDisk,
}

const FAULTS: [Fault; 6] = [
    Fault::FrozenFollower,
    Fault::StoppedFollower,
    Fault::RestartedLeader,
    Fault::NewNode,
    Fault::HangingFollowerDisk,
    Fault::HangingLeaderDisk,
];

struct Soak {
    /// Dropped before their groups.
    nodes: Nodes,
    groups: Vec<ControlGroup>,
    /// The limit of each group, in bytes.
    memory: usize,
    /// The number of keys that exist all the time.
    keys: usize,
    loads: Vec<&'static Load>,
    /// For each load, the number of replies that were no errors.
    successes: Vec<usize>,
    /// What the test is doing.
    step: String,
    /// The most memory that a process of each node has had without its code, in bytes.
    peaks: [u64; 3],
    longest_wait: Duration,
    prng: Prng,
}

impl Soak {
    /// `None` if the machine has no control groups.
    fn start(mebibytes: usize) -> Option<Soak> {
        let memory = mebibytes << 20;
        let groups = IDS.map(|id| ControlGroup::new(&format!("soak{mebibytes}-{id}"), memory as u64));
        let groups = groups.into_iter().collect::<Option<Vec<_>>>()?;
        // Files in memory would count for the groups.
        let nodes =
            Nodes::new("soak", 3).with_manual_membership().on_disk("soak").with_election_timeout(3_000);
        let mut nodes =
            nodes.with(&["--snapshot-bytes", &(memory / 4).to_string(), "--value-bytes-max", "64m"]);
        fs::write(nodes.folder.join("hang.c"), include_str!("../disks/hanging_disk.c")).unwrap();
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-o", "hang.so", "hang.c"]).current_dir(&nodes.folder);
        assert!(compiler.status().unwrap().success());
        for (id, group) in IDS.into_iter().zip(&groups) {
            std::os::unix::fs::symlink(group.processes(), nodes.folder.join(format!("group{id}"))).unwrap();
        }
        nodes.set_prelude(
            "echo $$ > group$5 && export LD_PRELOAD=./hang.so HANG_FILE=hang$5 QUORATE_ETCD=unix:e$5",
        );
        nodes.start_all();
        let loads = selected("SOAK_LOADS", &LOADS, |load| load.name.to_owned());
        Some(Soak {
            nodes,
            groups,
            memory,
            keys: memory / if mebibytes < 256 { 4 } else { 3 } / VALUE_BYTES,
            successes: vec![0; loads.len()],
            loads,
            step: "writing the keys".to_owned(),
            peaks: [0; 3],
            longest_wait: Duration::ZERO,
            prng: Prng::new(mebibytes as u64),
        })
    }

    /// Writes the keys. From 256 MiB on, checks that their values can use half of the memory, and that a
    /// value of 16 MiB fits beside those that remain.
    fn write_keys(&mut self) {
        let count = if self.memory >= 256 << 20 { self.memory / 2 / VALUE_BYTES + 1 } else { self.keys };
        let (mut client, value) = (self.nodes.client(self.nodes.leader()), "v".repeat(VALUE_BYTES));
        let names: Vec<String> = (0..count).map(key).collect();
        for (chunk, names) in names.chunks(20).enumerate() {
            let pairs = names.iter().flat_map(|name| [name.as_str(), &value]);
            let words: Vec<&str> = ["MSET"].into_iter().chain(pairs).collect();
            wait_until("the keys are written", || {
                self.check_nodes();
                let reply = client.run(&words);
                self.step = format!("writing {} of {count} keys: {reply:?}", 20 * chunk);
                reply == Reply::ok()
            });
        }
        for names in names[self.keys..].chunks(1_000) {
            let words = [&["DEL".to_owned()], names].concat();
            wait_until("the other keys are deleted", || !client.run(&words).is_error(""));
        }
        if self.memory >= 256 << 20 {
            self.step = "writing a value of 16 MiB".to_owned();
            let (mut client, value) = (self.nodes.client(self.nodes.followers()[0]), "v".repeat(16 << 20));
            wait_until("the value is written", || client.run(&["SET", "large", &value]) == Reply::ok());
        }
    }

    /// Runs all loads during a fault. Each of their clients writes about `bytes`.
    fn run_round(&mut self, round: usize, fault: Fault, bytes: usize) {
        self.step = format!("round {round}, {fault:?}");
        self.check_nodes();
        let (leader, followers) = self.nodes.roles();
        let is_leader = [Fault::RestartedLeader, Fault::HangingLeaderDisk].contains(&fault);
        let victim = if is_leader { leader } else { self.prng.pick(&followers) };
        self.step += &format!(" at node {victim}, leader {leader}");
        let others: Vec<u16> = IDS.into_iter().filter(|id| *id != victim).collect();
        let hang_file = self.nodes.folder.join(format!("hang{victim}"));
        match fault {
            Fault::FrozenFollower => self.nodes.signal(victim, "STOP"),
            Fault::StoppedFollower | Fault::NewNode => self.nodes.kill(victim),
            Fault::HangingFollowerDisk | Fault::HangingLeaderDisk => fs::write(&hang_file, "").unwrap(),
            Fault::RestartedLeader => {}
        }
        let is_done = Arc::new(AtomicBool::new(false));
        let small_client = start_small_client(self.nodes.client(others[round % 2]), Arc::clone(&is_done));
        let workers = self.start_workers(&others, bytes);
        match fault {
            Fault::RestartedLeader => {
                // The loads have begun by then, unless the machine is very busy.
                thread::sleep(Duration::from_millis(300));
                self.check_nodes();
                self.nodes.kill(victim);
                self.nodes.start(victim, &[]);
            }
            Fault::NewNode => self.replace(victim, others[0]),
            _ => {}
        }
        while !workers.iter().all(|(_, worker)| worker.is_finished()) {
            let running = [Fault::StoppedFollower].contains(&fault).then_some(&others[..]);
            running.unwrap_or(&IDS).iter().for_each(|id| self.check_node(*id));
            thread::sleep(Duration::from_millis(10));
        }
        workers.into_iter().for_each(|(load, worker)| self.successes[load] += worker.join().unwrap());
        match fault {
            Fault::FrozenFollower => self.nodes.signal(victim, "CONT"),
            Fault::StoppedFollower => self.nodes.start(victim, &[]),
            Fault::HangingFollowerDisk | Fault::HangingLeaderDisk => fs::remove_file(hang_file).unwrap(),
            Fault::RestartedLeader | Fault::NewNode => {}
        }
        self.await_node(victim, others[0]);
        is_done.store(true, Ordering::Relaxed);
        self.longest_wait = self.longest_wait.max(small_client.join().expect("the small client is served"));
    }

    /// Starts the clients of all loads at these nodes. Returns each with the place of its load.
    fn start_workers(&mut self, ids: &[u16], bytes: usize) -> Vec<(usize, JoinHandle<usize>)> {
        let mut workers = Vec::new();
        for (place, load) in self.loads.iter().enumerate() {
            for _ in 0..load.clients {
                let (id, run) = (self.prng.pick(ids), load.run);
                let mut worker = Worker {
                    socket: self.nodes.socket(id),
                    etcd_socket: self.nodes.folder.join(format!("e{id}")),
                    memory: self.memory,
                    keys: self.keys,
                    bytes_left: bytes,
                    prng: Prng::new(self.prng.next_u64()),
                    client: None,
                    successes: 0,
                };
                let thread = thread::spawn(move || {
                    run(&mut worker);
                    worker.successes
                });
                workers.push((place, thread));
            }
        }
        workers
    }

    /// Replaces a stopped node by an empty one with the same id.
    fn replace(&mut self, id: u16, other: u16) {
        fs::remove_dir_all(self.nodes.data(id)).unwrap();
        self.nodes.start_without_peers(id);
        let (name, address) = (id.to_string(), format!("unix:p{id}"));
        succeed(
            &self.nodes,
            &["member", "replace", &name, &name, &address, "--connect", &format!("unix:c{other}")],
        );
    }

    /// Waits until a node has executed the entries that another one has now. Fails if it stops on the way.
    fn await_node(&mut self, id: u16, other: u16) {
        let applied = |soak: &Soak, id| soak.info(id, "applied").and_then(|text| text.parse::<u64>().ok());
        let (mut wanted, mut reached) = (None, None);
        while wanted.is_none() || reached < wanted {
            let before = reached;
            wait_until("the node executes further entries", || {
                self.check_nodes();
                (wanted, reached) = (wanted.or_else(|| applied(self, other)), applied(self, id));
                wanted.is_some() && reached > before
            });
        }
    }

    /// A field of INFO; `None` if the node does not answer, for example because it restarts itself.
    fn info(&self, id: u16, field: &str) -> Option<String> {
        let reply = Client::connect(&self.nodes.socket(id)).ok()?.request(&["INFO", "raft"]).ok()?;
        let Reply::Bulk(text) = reply else { return None };
        let text = String::from_utf8(text).ok()?;
        text.lines().find_map(|line| Some(line.strip_prefix(field)?.strip_prefix(':')?.to_owned()))
    }

    fn check_nodes(&mut self) {
        IDS.into_iter().for_each(|id| self.check_node(id));
    }

    /// Checks that a node runs, and records its memory.
    fn check_node(&mut self, id: u16) {
        let status =
            fs::read_to_string(format!("/proc/{}/status", self.nodes.process(id))).unwrap_or_default();
        let bytes = |field| {
            let line = status.lines().find_map(|line| line.strip_prefix(field)).unwrap_or_default();
            line.trim().trim_end_matches(" kB").parse::<u64>().unwrap_or(0) << 10
        };
        let peak = &mut self.peaks[usize::from(id) - 1];
        *peak = (*peak).max(bytes("RssAnon:"));
        assert_eq!(self.nodes.exit_status(id), None, "node {id} has ended; signal 9 is that of the kernel");
    }

    fn check_agreement(&mut self) {
        self.step = "comparing the replicas".to_owned();
        wait_until("all nodes have compared the same data", || {
            self.check_nodes();
            let applied = self.info(1, "applied");
            applied.is_some() && IDS.iter().all(|id| self.info(*id, "compared") == applied)
        });
        IDS.into_iter().for_each(|id| assert_eq!(self.nodes.info(id, "data_condition"), "ok"));
        for (load, successes) in self.loads.iter().zip(&self.successes) {
            assert!(*successes > 0, "no request of the load {} has succeeded", load.name);
        }
    }

    /// Recovers node 1, and restores a backup as node 2, each within the limit of that node.
    fn recover_and_restore(&mut self) {
        self.step = "recovering and restoring".to_owned();
        succeed(&self.nodes, &["backup", "--connect", "unix:c3", "copy"]);
        self.check_nodes();
        IDS.into_iter().for_each(|id| self.nodes.kill(id));
        fs::remove_dir_all(self.nodes.data(2)).unwrap();
        for (id, words) in [(1, "recover --id 1 --data d1 --yes"), (2, "restore copy --id 2 --data d2")] {
            succeed_in_group(&self.nodes, &self.groups[usize::from(id) - 1], words);
            self.nodes.start_without_peers(id);
            self.nodes.await_ready(id);
            let names: Vec<String> =
                ["EXISTS".to_owned()].into_iter().chain((0..self.keys).map(key)).collect();
            assert_eq!(self.nodes.client(id).run(&names), Reply::Integer(self.keys.try_into().unwrap()));
            self.check_node(id);
        }
    }
}

impl Drop for Soak {
    fn drop(&mut self) {
        let loads: Vec<_> = self.loads.iter().map(|load| load.name).zip(&self.successes).collect();
        let (limit, peaks) = (self.memory >> 20, self.peaks.map(|bytes| bytes >> 20));
        eprintln!("{limit} MiB; last step: {}; loads with their successes: {loads:?}", self.step);
        eprintln!("peaks: {peaks:?} MiB; longest wait of the small client: {:?}", self.longest_wait);
        for id in IDS.into_iter().filter(|_| thread::panicking()) {
            let log = self.nodes.log(id);
            let lines: Vec<&str> = log.lines().collect();
            // `Nodes` prints these files next.
            let end = lines[lines.len().saturating_sub(15)..].join("\n");
            let written = fs::write(self.nodes.folder.join(format!("err{id}")), end);
            written.unwrap_or_else(|error| eprintln!("cannot shorten the log of node {id}: {error}"));
        }
    }
}

/// The items that an environment variable names, or all.
fn selected<T>(variable: &str, all: &'static [T], name_of: fn(&T) -> String) -> Vec<&'static T> {
    let Ok(names) = env::var(variable) else { return all.iter().collect() };
    let find =
        |name| all.iter().find(|it| name_of(it) == name).unwrap_or_else(|| panic!("{variable}: {name}"));
    names.split(',').map(find).collect()
}

/// Writes and reads one key on one connection until `is_done`. A write may get `OOM`. Returns the longest
/// time without a result.
fn start_small_client(mut client: Client, is_done: Arc<AtomicBool>) -> JoinHandle<Duration> {
    thread::spawn(move || {
        let (mut served_at, mut longest) = (Instant::now(), Duration::ZERO);
        for number in (0..).map(|number: u64| number.to_string()) {
            client.send(&[command(&["SET", "small", &number]), command(&["GET", "small"])].concat()).unwrap();
            let [set, get] = [(); 2].map(|()| client.read_reply().expect("the connection stays open"));
            if (set == Reply::ok() || set.is_error("OOM")) && !get.is_error("") {
                longest = longest.max(std::mem::replace(&mut served_at, Instant::now()).elapsed());
                if is_done.load(Ordering::Relaxed) {
                    break;
                }
            }
            assert!(served_at.elapsed() < TIMEOUT, "the small client only gets errors: {set:?}, {get:?}");
            thread::sleep(Duration::from_millis(20));
        }
        longest
    })
}

/// Runs one round for each fault, and more until the time is over.
fn soak(mebibytes: usize, faults: &'static [Fault], bytes_per_client: usize, duration: Duration) {
    let _alone = heavy_test();
    let Some(mut soak) = Soak::start(mebibytes) else { return };
    soak.write_keys();
    let began = Instant::now();
    let faults = selected("SOAK_FAULTS", faults, |fault| format!("{fault:?}"));
    for round in (0..).take_while(|round| *round < faults.len() || began.elapsed() < duration) {
        soak.run_round(round, *faults[round % faults.len()], bytes_per_client);
        println!("{}: {:?}, peaks {:?} MiB", soak.step, began.elapsed(), soak.peaks.map(|bytes| bytes >> 20));
    }
    soak.check_agreement();
    soak.recover_and_restore();
}

fn long_soak(mebibytes: usize) {
    let seconds = env::var("SOAK_SECONDS").map_or(20 * 60, |text| text.parse().expect("a number of seconds"));
    soak(mebibytes, &FAULTS, (mebibytes << 20) / 4, Duration::from_secs(seconds));
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn three_nodes_in_256_mib_have_room_for_keys_and_large_values() {
    soak(256, &[Fault::FrozenFollower], 1 << 20, Duration::ZERO);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn three_nodes_in_64_mib_survive_all_loads() {
    soak(64, &[Fault::FrozenFollower], 4 << 20, Duration::ZERO);
}

#[test]
#[ignore = "takes 20 minutes"]
fn three_nodes_run_for_long_in_64_mib() {
    long_soak(64);
}

#[test]
#[ignore = "takes 20 minutes"]
fn three_nodes_run_for_long_in_256_mib() {
    long_soak(256);
}

#[test]
#[ignore = "takes 20 minutes"]
fn three_nodes_run_for_long_in_1_gib() {
    long_soak(1_024);
}
