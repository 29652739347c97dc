//! Tests of `quorate::Cluster`, which runs nodes inside the process of the test.

use std::io::{BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use quorate::Cluster;
use quorate_client::{encode, read_reply};

/// Sends a command, and returns the text of its reply.
fn ask(cluster: &Cluster, id: u16, command: &[&str]) -> String {
    let mut stream = TcpStream::connect(cluster.redis_address(id).unwrap()).unwrap();
    stream.write_all(&encode(command)).unwrap();
    let reply = read_reply(&mut BufReader::new(stream)).unwrap();
    reply.text().unwrap_or_else(|| format!("{reply:?}"))
}

fn is_refused(address: SocketAddr) -> bool {
    TcpStream::connect(address).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

#[test]
fn another_node_takes_over_from_a_leader_that_is_killed_or_stopped() {
    let mut cluster = Cluster::start(3).unwrap();
    for (end, value) in [Cluster::kill, Cluster::stop].into_iter().zip(["killed", "stopped"]) {
        let leader = cluster.leader().unwrap();
        assert_eq!(ask(&cluster, leader, &["SET", "before", value]), "OK");
        end(&mut cluster, leader).unwrap();
        assert!(is_refused(cluster.redis_address(leader).unwrap()));
        let successor = cluster.leader().unwrap();
        assert_ne!(successor, leader);
        assert_eq!(ask(&cluster, successor, &["GET", "before"]), value);
        assert_eq!(ask(&cluster, successor, &["SET", "after", value]), "OK");
        cluster.restart(leader).unwrap();
        assert_eq!(ask(&cluster, leader, &["GET", "after"]), value);
    }
}

#[test]
fn data_survives_a_restart_of_all_nodes_and_a_new_cluster_on_other_ports() {
    let directory = tempfile::tempdir().unwrap();
    let builder = Cluster::builder().nodes(3).data(directory.path());
    let mut cluster = builder.clone().start().unwrap();
    assert_eq!(ask(&cluster, 1, &["SET", "key", "value"]), "OK");
    (1..=3).for_each(|id| cluster.kill(id).unwrap());
    cluster.restart(2).unwrap();
    assert!(cluster.leader().unwrap_err().to_string().contains("no majority"));
    cluster.restart(3).unwrap();
    assert_eq!(ask(&cluster, 2, &["GET", "key"]), "value");
    drop(cluster);
    assert_eq!(ask(&builder.start().unwrap(), 1, &["GET", "key"]), "value");
}

#[test]
fn clusters_in_one_process_have_their_own_data_and_settings() {
    let first = Cluster::builder().setting("maxmemory", "12345678").start().unwrap();
    let second = Cluster::start(1).unwrap();
    assert_eq!(ask(&first, 1, &["SET", "key", "1"]), "OK");
    assert_eq!(ask(&second, 1, &["SET", "key", "2"]), "OK");
    assert_eq!(ask(&first, 1, &["GET", "key"]), "1");
    assert!(ask(&first, 1, &["INFO", "memory"]).contains("maxmemory:12345678"));
    drop(first);
    assert!(ask(&second, 1, &["INFO", "memory"]).contains("maxmemory:0"));
}

#[test]
fn etcd_clients_have_a_port_on_request() {
    let cluster = Cluster::builder().etcd().start().unwrap();
    let mut stream = TcpStream::connect(cluster.etcd_address(1).unwrap()).unwrap();
    stream.write_all(b"GET /version HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.contains("etcdserver"), "{response}");
}

#[test]
fn errors_are_returned() {
    let error = |result: std::io::Result<Cluster>| result.unwrap_err().to_string();
    assert!(error(Cluster::start(0)).contains("must be 1 to 64"));
    assert!(error(Cluster::builder().setting("heartbeat", "soon").start()).contains("heartbeat is"));
    assert!(error(Cluster::builder().setting("no-such", "1").start()).contains("no-such"));
    let mut cluster = Cluster::start(1).unwrap();
    assert!(error(Cluster::builder().data(cluster.data()).start()).contains("in use"));
    assert_eq!(cluster.stop(2).unwrap_err().kind(), ErrorKind::InvalidInput);
    assert_eq!(cluster.etcd_address(1).unwrap_err().kind(), ErrorKind::InvalidInput);
    // A node that has lost its disk must not start again as a new one.
    cluster.stop(1).unwrap();
    fs::remove_dir_all(cluster.data().join("node-1")).unwrap();
    assert!(cluster.restart(1).unwrap_err().to_string().contains("contains no node"));
}

/// The numbers of threads and file descriptors, the signals with handlers, and the use of huge pages.
fn process_state() -> (usize, usize, Vec<String>) {
    let count = |path| fs::read_dir(path).unwrap().count();
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let lines = status.lines().filter(|line| line.starts_with("SigCgt") || line.starts_with("THP_enabled"));
    (count("/proc/self/task"), count("/proc/self/fd"), lines.map(str::to_owned).collect())
}

/// Other tests have threads and sockets too, so this one runs again in a process of its own.
#[test]
fn a_cluster_leaves_its_process_as_it_was() {
    const NAME: &str = "a_cluster_leaves_its_process_as_it_was";
    if env::var_os(NAME).is_none() {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args([NAME, "--nocapture"]).env(NAME, "1").env("QUORATE_PASSWORD", "ignored");
        let output = command.output().unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout);
        assert_eq!(String::from_utf8_lossy(&output.stderr), "");
        return assert!(stdout.contains("<>") && output.status.success(), "{stdout}");
    }
    // The C library installs a signal handler of its own with the first thread.
    thread::spawn(|| {}).join().unwrap();
    let before = process_state();
    print!("<");
    std::io::stdout().flush().unwrap();
    let mut cluster = Cluster::builder().nodes(3).etcd().start().unwrap();
    assert_eq!(ask(&cluster, 1, &["SET", "key", &"x".repeat(1 << 20)]), "OK");
    cluster.restart(2).unwrap();
    let client = TcpStream::connect(cluster.redis_address(1).unwrap()).unwrap();
    let (during, data) = (process_state(), cluster.data().to_owned());
    assert!(during.0 > before.0 && during.1 > before.1 && data.exists());
    assert_eq!((during.2, log::max_level()), (before.2.clone(), log::LevelFilter::Off));
    drop((cluster, client));
    print!(">");
    assert_eq!(process_state().1, before.1);
    assert!(!data.exists());
    // The kernel lists a thread for a moment after it was joined.
    let deadline = Instant::now() + Duration::from_secs(60);
    while process_state().0 > before.0 && Instant::now() < deadline {
        thread::yield_now();
    }
    assert_eq!(process_state(), before);
}
