//! The cost of an idle cluster, and of a single write.

use std::fs::{self, File};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use crate::client::Reply;
use crate::helpers::figures;
use crate::nodes::{Nodes, wait_until};

#[test]
fn idle_nodes_write_nothing_and_use_little_cpu_time() {
    // Writes to a folder in memory are not counted.
    let mut nodes = Nodes::new("idle", 3).on_disk("idle").started();
    assert_eq!(nodes.client(1).run(&["SET", "k", "v"]), Reply::ok());
    await_quiet(&mut nodes);
    let processes: Vec<u32> = (1..=3).map(|id| nodes.process(id)).collect();
    // 1% of CPU time, or twice as much with debug assertions.
    let leniency = if cfg!(debug_assertions) { 2 } else { 1 };
    // An election can disturb a measurement.
    wait_until("for 3 s, no node writes or works much", || {
        let used = figures::used_during(Duration::from_secs(3), &processes);
        println!("idle for 3 s: bytes written and ms worked: {used:?}");
        used.iter().all(|(written, worked)| *written == 0 && *worked <= 30 * leniency)
    });
    for process in processes {
        let allocated = figures::allocated(process);
        println!("idle: {} KiB", allocated >> 10);
        assert!(allocated <= 6 << 20, "{allocated} bytes");
    }
}

#[test]
fn a_single_write_causes_one_sync_on_each_node() {
    let mut nodes = Nodes::new("lone", 3).started();
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["SET", "k", "v"]), Reply::ok());
    let before = await_quiet(&mut nodes);
    let counted: Vec<_> = (1..=3).map_while(|id| Counter::new(&mut nodes, id)).collect();
    assert_eq!(client.run(&["SET", "k", "w"]), Reply::ok());
    let is_done = |line: &str| line.contains("sync") && line.contains("= 0");
    let has_synced = |it: &Counter| fs::read_to_string(&it.trace).is_ok_and(|text| text.lines().any(is_done));
    wait_until("every node has synced", || counted.iter().all(has_synced));
    thread::sleep(Duration::from_millis(300));
    for (place, id) in (1..=3).enumerate() {
        let written = figures::written(nodes.process(id)) - before[place];
        println!("a lone SET: {written} bytes written by node {id}");
        // A page of the log, of the journal and of the sync mark, and their inodes after a write-back.
        assert!(written <= 24 << 10, "{written} bytes");
    }
    for counter in counted {
        assert_eq!(counter.count(), 1, "one fdatasync for one write");
    }
}

/// Waits until no node writes any more, because the next segments are ready. Returns the number of bytes that
/// each has written.
fn await_quiet(nodes: &mut Nodes) -> Vec<u64> {
    let mut before = Vec::new();
    wait_until("no node writes", || {
        let now: Vec<u64> = (1..=nodes.size).map(|id| figures::written(nodes.process(id))).collect();
        thread::sleep(Duration::from_millis(600));
        std::mem::replace(&mut before, now.clone()) == now
    });
    before
}

/// Counts the syncs of a node while it exists.
struct Counter {
    tracer: std::process::Child,
    trace: std::path::PathBuf,
}

impl Counter {
    fn new(nodes: &mut Nodes, id: u16) -> Option<Counter> {
        let (trace, said) = (nodes.folder.join(format!("trace{id}")), nodes.folder.join(format!("said{id}")));
        let mut command = Command::new("strace");
        command.args(["-f", "-e", "trace=fdatasync,fsync,sync_file_range", "-o"]).arg(&trace);
        command.args(["-p", &nodes.process(id).to_string()]).stdin(Stdio::null());
        command.stderr(File::create(&said).expect("a file that this test created"));
        let Ok(mut tracer) = command.spawn() else {
            eprintln!("skipped: there is no strace");
            return None;
        };
        let mut is_gone = false;
        wait_until("strace watches or gives up", || {
            is_gone = tracer.try_wait().expect("a child").is_some();
            is_gone || fs::read_to_string(&said).is_ok_and(|said| said.contains("attached"))
        });
        if is_gone {
            eprintln!("skipped: strace may not watch another process here");
        }
        (!is_gone).then_some(Counter { tracer, trace })
    }

    fn count(mut self) -> usize {
        let process = self.tracer.id().to_string();
        let _ = Command::new("kill").args(["-INT", &process]).status();
        let _ = self.tracer.wait();
        let text = fs::read_to_string(&self.trace).expect("it was traced");
        text.lines().filter(|line| line.contains("sync") && line.contains("= 0")).count()
    }
}

impl Drop for Counter {
    fn drop(&mut self) {
        let _ = self.tracer.kill();
        let _ = self.tracer.wait();
    }
}
