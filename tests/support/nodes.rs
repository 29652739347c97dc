//! Starts, controls and stops node processes.

use std::collections::BTreeMap;
use std::env;
use std::fs::{self, File};
use std::net::{TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::client::{Client, Reply};
use crate::setup::Setup;

/// Time limit for anything that usually takes less than a second.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// See [`Nodes::for_shard`].
const TCP_PORT: u16 = 17_379;

/// A cluster of processes, which are killed at the end of the test.
pub struct Nodes {
    pub folder: PathBuf,
    pub size: u16,
    setup: Setup,
    options: Vec<String>,
    has_auto_membership: bool,
    /// A shell command that each node's process runs before it becomes the node.
    prelude: Option<String>,
    election_timeout: u32,
    /// The `nsenter` option for nodes in a network namespace.
    network: Option<String>,
    /// The address at which each node listens for the others.
    peer_addresses: Box<dyn Fn(u16) -> String + Send + Sync>,
    /// With this, node N also accepts clients at the IP address that ends with N, at [`TCP_PORT`].
    /// The listener keeps other tests out of this network.
    client_network: Option<(String, TcpListener)>,
    /// The node that the others reach through a relay, at `unix:relay`.
    relayed: Option<u16>,
    running: Vec<Option<Child>>,
    /// Further processes, such as copies and replaced nodes.
    others: Vec<Child>,
    fake_time: Option<PathBuf>,
    /// The latest cluster versions that nodes support, if they stand in for other releases.
    versions: BTreeMap<u16, u16>,
}

/// Lets only one of the tests that write very large values run at a time: together, they would keep all
/// processors busy for so long that the nodes lose their leaders.
pub fn heavy_test() -> File {
    let file = File::open(build_folder()).expect("the build folder exists");
    file.lock().expect("a lock on a file");
    file
}

/// A field of INFO on the node of this client.
pub fn info_field(client: &mut Client, field: &str) -> String {
    let Reply::Bulk(text) = client.run(&["INFO"]) else { panic!("INFO is a text") };
    let text = String::from_utf8(text).expect("INFO is a text");
    let value = text.lines().find_map(|line| line.strip_prefix(&format!("{field}:")));
    value.unwrap_or_else(|| panic!("INFO has {field}: {text}")).trim_end().to_owned()
}

/// A TCP port that nothing takes before its server listens. It lies below those that the system gives to
/// connections, and a UDP socket with the same number keeps other tests away until this process ends.
pub fn free_port() -> u16 {
    let reserve = |port: &u16| {
        let address = ("127.0.0.1", *port);
        UdpSocket::bind(address).map(std::mem::forget).is_ok() && TcpListener::bind(address).is_ok()
    };
    (30_700..32_700).find(reserve).expect("a free port")
}

impl Nodes {
    /// A cluster of this size. No node is started.
    pub fn new(name: &str, size: u16) -> Nodes {
        let folder = new_folder(&env::temp_dir(), name);
        let running = (0..=size).map(|_| None).collect();
        let (options, others) = (Vec::new(), Vec::new());
        let (prelude, network, relayed, fake_time, election_timeout) = (None, None, None, None, 1_000);
        Nodes {
            folder,
            size,
            setup: Setup::of_this_test(),
            options,
            has_auto_membership: true,
            prelude,
            election_timeout,
            network,
            peer_addresses: Box::new(|id| format!("unix:p{id}")),
            client_network: None,
            relayed,
            running,
            others,
            fake_time,
            versions: BTreeMap::new(),
        }
    }

    /// For a test whose clients only use node 1: that node alone, or as a follower of two others.
    pub fn for_clients(name: &str) -> Nodes {
        Nodes::new(name, if Setup::of_this_test().uses_follower { 3 } else { 1 }).with_long_timeouts()
    }

    /// Adds options to the command line of every node.
    pub fn with(mut self, options: &[&str]) -> Nodes {
        self.options.extend(options.iter().map(|option| (*option).to_owned()));
        self
    }

    /// For tests of `--bootstrap`, and of voters that are changed by hand. All others use `auto-membership`.
    pub fn with_manual_membership(mut self) -> Nodes {
        self.has_auto_membership = false;
        self
    }

    /// Timeouts for tests that keep the nodes busy. With shorter ones, a slow machine could lose its leader.
    pub fn with_long_timeouts(self) -> Nodes {
        self.with_election_timeout(5_000)
    }

    /// Sets the election timeout in milliseconds. With 20 s, clients get errors if they have to wait for an
    /// election, because requests fail after 8 s.
    pub fn with_election_timeout(mut self, milliseconds: u32) -> Nodes {
        self.election_timeout = milliseconds;
        self
    }

    /// The others reach this node through a relay, which must listen at the socket `relay`.
    pub fn relayed(mut self, id: u16) -> Nodes {
        self.relayed = Some(id);
        self
    }

    /// Loads this faketime library, so that [`Nodes::set_clock`] can change wall clocks. Monotonic clocks are
    /// not affected.
    pub fn with_fake_time(mut self, library: PathBuf) -> Nodes {
        (1..=self.size).for_each(|id| self.set_clock(id, 0));
        self.fake_time = Some(library);
        self
    }

    /// Sets a node's wall clock ahead of the real time by this number of seconds.
    pub fn set_clock(&self, id: u16, seconds: i64) {
        // Renamed, so that the node never reads an incomplete file.
        let (new, clock) = (self.folder.join("new-clock"), self.folder.join(format!("clock{id}")));
        fs::write(&new, format!("{seconds:+}\n")).expect("a file that this test created");
        fs::rename(new, clock).expect("a file that this test created");
    }

    /// From its next start on, the node behaves like a release with this latest cluster version.
    pub fn set_release(&mut self, id: u16, latest: u16) {
        self.versions.insert(id, latest);
        // Earlier releases lack the setting.
        self.has_auto_membership &= latest >= 7;
    }

    /// Limits the number of file descriptors of each node.
    pub fn with_descriptors(mut self, limit: u32) -> Nodes {
        self.prelude = Some(format!("ulimit -n {limit}"));
        self
    }

    /// Sets the shell command that runs before each later start. `$5` is the id of the node.
    pub fn set_prelude(&mut self, command: &str) {
        self.prelude = Some(command.to_owned());
    }

    /// Lets certain keys cause bugs; see `src/replica/test_faults.rs`.
    pub fn with_test_faults(mut self) -> Nodes {
        self.prelude = Some("export TEST_FAULTS=1".to_owned());
        self
    }

    /// Lets files in this folder stop a move of slots; see `src/server/test_steps.rs`.
    pub fn with_test_steps(mut self, folder: &Path) -> Nodes {
        self.prelude = Some(format!("export TEST_STEPS='{}'", folder.display()));
        self
    }

    /// Starts the nodes in the control group with this file `cgroup.procs`.
    pub fn in_group(mut self, processes: &Path) -> Nodes {
        self.prelude = Some(format!("echo $$ > {}", processes.display()));
        // In memory, the group would own the data.
        self.on_disk("group")
    }

    /// Like [`Nodes::in_group`], with a group for each node.
    pub fn in_groups(mut self, processes: &[PathBuf]) -> Nodes {
        let cases = (1..).zip(processes).map(|(id, file)| format!("{id}) echo $$ > {};;", file.display()));
        // The fifth argument is the id of the node.
        self.prelude = Some(format!("case $5 in {} esac", cases.collect::<String>()));
        self.on_disk("groups")
    }

    /// Stores the data below `target`. The folder for temporary files is often in memory, and `run.py test`
    /// deletes it even after a failure.
    pub fn on_disk(mut self, name: &str) -> Nodes {
        let _ = fs::remove_dir_all(&self.folder);
        self.folder = new_folder(&build_folder().with_file_name("tmp"), name);
        self
    }

    /// Connects the nodes over TCP in the network namespace that this option of `nsenter` selects. Clients
    /// still use Unix sockets.
    pub fn in_network(mut self, option: String) -> Nodes {
        self.network = Some(option);
        self.with_peer_addresses(|id| format!("tcp:127.0.0.{id}:16379"))
    }

    /// Makes the nodes listen for the others at these addresses.
    pub fn with_peer_addresses(mut self, addresses: impl Fn(u16) -> String + Send + Sync + 'static) -> Nodes {
        self.peer_addresses = Box::new(addresses);
        self
    }

    /// Gives the nodes addresses that other clusters can reach, and TCP addresses for `MOVED`. These are
    /// loopback addresses that no other test uses.
    pub fn for_shard(mut self) -> Nodes {
        static CLUSTERS: AtomicUsize = AtomicUsize::new(0);
        let reserve = |_| {
            let number = CLUSTERS.fetch_add(1, Ordering::Relaxed) % 256;
            let network = format!("127.{}.{number}", 1 + std::process::id() % 250);
            let reservation = TcpListener::bind(format!("{network}.254:{TCP_PORT}")).ok()?;
            Some((network, reservation))
        };
        let (network, reservation) = (0..256).find_map(reserve).expect("a free loopback network");
        self.client_network = Some((network.clone(), reservation));
        self.with_peer_addresses(move |id| format!("tcp:{network}.{id}:{}", TCP_PORT + 1))
    }

    /// Where a node accepts clients over TCP, as `HOST:PORT`; see [`Nodes::for_shard`].
    pub fn tcp_address(&self, id: u16) -> Option<String> {
        self.client_network.as_ref().map(|(network, _)| format!("{network}.{id}:{TCP_PORT}"))
    }

    /// The address at which a node accepts peers.
    fn peer_address(&self, id: u16) -> String {
        (self.peer_addresses)(id)
    }

    /// Starts all nodes. In half of the tests, node 1 then is a follower.
    pub fn started(mut self) -> Nodes {
        self.start_all();
        // With a password, only the test itself can give orders.
        let is_open = || !self.client(1).run(&["PING"]).is_error("NOAUTH");
        if self.setup.uses_follower && self.size > 1 && is_open() {
            wait_until("node 2 is the leader", || {
                self.client(self.leader()).run(&["RAFT.TRANSFER", "2"]);
                self.leader() == 2
            });
        }
        self
    }

    pub fn start_all(&mut self) {
        for id in 1..=self.size {
            self.start(id, if self.has_auto_membership { &[] } else { &["--bootstrap"] });
        }
        (1..=self.size).for_each(|id| self.await_ready(id));
    }

    /// Starts a node. `--bootstrap` or `--join` replaces `auto-membership` for this start. Paths are
    /// relative, because socket paths must be short.
    pub fn start(&mut self, id: u16, more: &[&str]) {
        let peers: Vec<String> = (1..=self.size).map(|id| self.peer(id)).collect();
        let words = ["--peers", &peers.join(",")];
        let mut given = self.options.iter().map(String::as_str).chain(more.iter().copied());
        let names_way = given.any(|word| ["--auto-membership", "--bootstrap", "--join"].contains(&word));
        let way = (self.has_auto_membership && !names_way).then_some("--auto-membership");
        self.start_with_options(id, &[&words, way.as_slice(), more].concat());
    }

    /// The address of a node in `--peers`.
    fn peer(&self, id: u16) -> String {
        if self.relayed == Some(id) {
            format!("{id}=unix:relay")
        } else {
            format!("{id}={}", self.peer_address(id))
        }
    }

    /// Starts a node without peers, which waits until it is added to the cluster.
    pub fn start_without_peers(&mut self, id: u16) {
        self.start_with_options(id, &["--join"]);
    }

    /// Starts a node with only its addresses and these options.
    pub fn start_with_options(&mut self, id: u16, words: &[&str]) {
        self.running.resize_with(self.running.len().max(usize::from(id) + 1), || None);
        let mut command = match &self.prelude {
            None if self.network.is_some() => {
                let mut command = Command::new("nsenter");
                command.args(&self.network).arg(program());
                command
            }
            None => Command::new(program()),
            Some(prelude) => {
                let mut shell = Command::new("sh");
                let line = format!("{prelude} && exec \"$0\" \"$@\"");
                shell.args(["-c", &line, &program()]);
                shell
            }
        };
        command.args([
            "serve",
            "--election-timeout",
            &self.election_timeout.to_string(),
            "--id",
            &id.to_string(),
        ]);
        // Independent of the election timeout, so that tests do not wait for heartbeats.
        if !self.options.iter().any(|option| option == "--heartbeat") {
            command.args(["--heartbeat", &(self.election_timeout / 10).min(100).to_string()]);
        }
        let tcp = self.tcp_address(id).map(|address| format!(",tcp:{address}")).unwrap_or_default();
        command.args(["--data", &format!("d{id}"), "--client", &format!("unix:c{id}{tcp}")]);
        command.args(["--peer", &self.peer_address(id)]);
        if let Some(library) = &self.fake_time {
            let clock = self.folder.join(format!("clock{id}"));
            command.env("LD_PRELOAD", library).env("FAKETIME_TIMESTAMP_FILE", clock);
            command.env("FAKETIME_NO_CACHE", "1").env("DONT_FAKE_MONOTONIC", "1");
        }
        if let Some(latest) = self.versions.get(&id) {
            command.env("TEST_CLUSTER_VERSION", latest.to_string());
        }
        if self.size < 3 {
            // Otherwise, each such cluster would wait for seconds whether other members call it.
            command.env("TEST_NO_CREATION_DELAY", "1");
        }
        if env::var_os("QUORATE_IO_THREADS").is_none() {
            command.env("QUORATE_IO_THREADS", if self.setup.has_io_threads { "2" } else { "0" });
        }
        command.env_remove("QUORATE_PROGRAM").env_remove("QUORATE_BINARIES");
        command.args(&self.options).args(words).current_dir(&self.folder).stdin(Stdio::null());
        let out = |name: &str| {
            File::create(self.folder.join(format!("{name}{id}"))).expect("a file that this test created")
        };
        command.stdout(out("out")).stderr(out("err"));
        self.running[usize::from(id)] = Some(command.spawn().expect("the binary starts"));
    }

    /// Stops a process like a machine that hangs: its connections stay open without replies. Its id,
    /// addresses and data directory can then be used by another process.
    pub fn hang_and_replace(&mut self, id: u16) {
        self.signal(id, "STOP");
        self.others.extend(self.running[usize::from(id)].take());
        fs::rename(self.data(id), self.folder.join(format!("old{id}"))).expect("created by this test");
        for socket in ["c", "p"] {
            fs::remove_file(self.folder.join(format!("{socket}{id}"))).expect("created by this test");
        }
    }

    /// Copies the data directory of a stopped node.
    pub fn copy_data(&self, id: u16) {
        let status = Command::new("cp")
            .args(["-r", &format!("d{id}"), "copy-data"])
            .current_dir(&self.folder)
            .status();
        assert!(status.expect("cp is installed").success());
    }

    /// Starts a process with a copied data directory and its own addresses. It logs to the file `copy`.
    pub fn start_copied(&mut self, id: u16) {
        let address = |peer| if peer == id { "copy-peer".to_owned() } else { format!("p{peer}") };
        let peers: Vec<String> =
            (1..=self.size).map(|peer| format!("{peer}=unix:{}", address(peer))).collect();
        let mut command = Command::new(program());
        command.args([
            "serve",
            "--data",
            "copy-data",
            "--client",
            "unix:copy-client",
            "--id",
            &id.to_string(),
        ]);
        command.args(["--peers", &peers.join(",")]).current_dir(&self.folder).stdin(Stdio::null());
        command.args(self.has_auto_membership.then_some("--auto-membership")).env_remove("QUORATE_PROGRAM");
        let err = File::create(self.folder.join("copy")).expect("a file that this test created");
        self.others.push(command.stdout(Stdio::null()).stderr(err).spawn().expect("the binary starts"));
    }

    /// Starts a node again and waits until it is ready.
    pub fn restart(&mut self, id: u16) {
        self.start(id, &[]);
        self.await_ready(id);
    }

    pub fn await_ready(&mut self, id: u16) {
        let out = self.folder.join(format!("out{id}"));
        let is_ready =
            || fs::read_to_string(&out).is_ok_and(|out| out.contains(&format!("ready: node {id}")));
        let give_up = Instant::now() + TIMEOUT;
        while !is_ready() {
            let ended = self.exit_status(id);
            assert!(ended.is_none() && Instant::now() < give_up, "node {id}: {ended:?}: {}", self.log(id));
            thread::sleep(Duration::from_millis(10));
        }
    }

    fn child(&mut self, id: u16) -> &mut Child {
        self.running[usize::from(id)].as_mut().expect("it was started")
    }

    pub fn process(&mut self, id: u16) -> u32 {
        self.child(id).id()
    }

    /// Sends a signal with this name.
    pub fn signal(&mut self, id: u16, signal: &str) {
        let process = self.process(id).to_string();
        let status = Command::new("kill").args([&format!("-{signal}"), &process]).status();
        assert!(status.expect("kill is installed").success(), "{signal} to node {id}");
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self, id: u16) {
        let mut child = self.running[usize::from(id)].take().expect("it was started");
        child.kill().expect("a child process of this test");
        child.wait().expect("a child");
    }

    /// How a node has exited. `None` while it runs.
    pub fn exit_status(&mut self, id: u16) -> Option<ExitStatus> {
        self.child(id).try_wait().expect("a child")
    }

    /// Waits until a node exits. Returns its exit code and its log.
    pub fn wait_for_exit(&mut self, id: u16) -> (Option<i32>, String) {
        let give_up = Instant::now() + TIMEOUT;
        let status = loop {
            if let Some(status) = self.exit_status(id) {
                break status;
            }
            assert!(Instant::now() < give_up, "node {id} continues");
            thread::sleep(Duration::from_millis(5));
        };
        self.running[usize::from(id)] = None;
        (status.code(), self.log(id))
    }

    /// Starts a node that must refuse to run. Returns its exit code and its log.
    pub fn start_refused(&mut self, id: u16, more: &[&str]) -> (Option<i32>, String) {
        self.start(id, more);
        self.wait_for_exit(id)
    }

    /// The log of a node since its last start.
    pub fn log(&self, id: u16) -> String {
        let bytes = fs::read(self.folder.join(format!("err{id}"))).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    pub fn await_log(&self, id: u16, part: &str) {
        wait_until(&format!("node {id} logs {part:?}"), || self.log(id).contains(part));
    }

    pub fn socket(&self, id: u16) -> PathBuf {
        self.folder.join(format!("c{id}"))
    }

    pub fn data(&self, id: u16) -> PathBuf {
        self.folder.join(format!("d{id}"))
    }

    pub fn client(&self, id: u16) -> Client {
        let mut client = None;
        wait_until("the node listens", || {
            client = Client::connect(&self.socket(id)).ok();
            client.is_some()
        });
        client.expect("it was awaited")
    }

    /// A field of a node's INFO.
    pub fn info(&self, id: u16, field: &str) -> String {
        info_field(&mut self.client(id), field)
    }

    /// Whether the latest cluster version of this build is active on a node.
    pub fn has_latest_version(&self, id: u16) -> bool {
        self.info(id, "cluster_version") == quorate_store::SupportedVersions::default().latest.to_string()
    }

    /// The leader, when the running nodes agree on it.
    pub fn leader(&self) -> u16 {
        let mut leader = 0;
        wait_until("there is one leader", || {
            let running: Vec<u16> =
                (1..=self.size).filter(|id| self.running[usize::from(*id)].is_some()).collect();
            let views: Vec<String> = running.iter().map(|id| self.info(*id, "leader")).collect();
            leader = views[0].parse().unwrap_or_default();
            running.contains(&leader) && views.iter().all(|view| *view == views[0])
        });
        leader
    }

    /// The leader and the other nodes.
    pub fn roles(&self) -> (u16, Vec<u16>) {
        let leader = self.leader();
        (leader, (1..=self.size).filter(|id| *id != leader).collect())
    }

    pub fn followers(&self) -> Vec<u16> {
        self.roles().1
    }

    /// All files in a data directory with this extension, sorted by name.
    pub fn files(&self, id: u16, folder: &str, ending: &str) -> Vec<PathBuf> {
        let folder = self.data(id).join(folder);
        let entries = fs::read_dir(folder).expect("a folder of the node");
        let paths = entries.map(|entry| entry.expect("a file").path());
        let mut paths: Vec<PathBuf> = paths.filter(|path| path.to_string_lossy().ends_with(ending)).collect();
        paths.sort();
        paths
    }
}

/// A new, empty folder. Two tests may use the same name.
pub(crate) fn new_folder(parent: &Path, name: &str) -> PathBuf {
    static FOLDERS: AtomicUsize = AtomicUsize::new(0);
    let number = FOLDERS.fetch_add(1, Ordering::Relaxed);
    let folder = parent.join(format!("quorate-{name}-{}-{number}", std::process::id()));
    let _ = fs::remove_dir_all(&folder);
    fs::create_dir_all(&folder).expect("a folder for temporary files");
    folder
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for child in self.running.iter_mut().flatten().chain(&mut self.others) {
            let _ = child.kill();
            let _ = child.wait();
        }
        if thread::panicking() {
            eprintln!("{:?}", self.setup);
            (1..=self.size).for_each(|id| eprintln!("node {id} said:\n{}", self.log(id)));
        } else {
            let _ = fs::remove_dir_all(&self.folder);
        }
    }
}

/// Waits until a condition is met. Panics after [`TIMEOUT`].
pub fn wait_until(what: &str, is_so: impl FnMut() -> bool) {
    wait_for(TIMEOUT, what, is_so);
}

/// Like `wait_until`, with another time limit.
pub fn wait_for(time_limit: Duration, what: &str, mut is_so: impl FnMut() -> bool) {
    let give_up = Instant::now() + time_limit;
    while !is_so() {
        assert!(Instant::now() < give_up, "not within {time_limit:?}: {what}");
        thread::sleep(Duration::from_millis(20));
    }
}

/// Whether this test runs as root. Otherwise prints that it was skipped.
pub fn is_root(what: &str) -> bool {
    let id = Command::new("id").arg("-u").output();
    let is_root = id.is_ok_and(|output| output.stdout == b"0\n");
    if !is_root {
        eprintln!("skipped: {what} needs root");
    }
    is_root
}

/// The program under test. `QUORATE_PROGRAM` names another build, to see that a test fails with it.
pub fn program() -> String {
    env::var("QUORATE_PROGRAM").unwrap_or_else(|_| build_folder().join("quorate").display().to_string())
}

/// A folder such as `target/debug`. Cargo puts test programs somewhere in its subfolder `build`.
fn build_folder() -> PathBuf {
    let test = env::current_exe().expect("the path of the test program");
    let build = test.ancestors().find(|folder| folder.ends_with("build"));
    build.and_then(Path::parent).expect("a test program below the folder `build`").to_owned()
}
