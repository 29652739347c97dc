//! Backups and archives with SeaweedFS and rclone, in a network without a route out. Another client, that of
//! rclone, prepares and inspects the bucket.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::time::Duration;

use quorate_test_support::certificates::{Authority, Purpose};

use super::s3::{ODD, Process, Tools, back_up_shards, set};
use crate::client::Reply;
use crate::helpers::network::Network;
use crate::nodes::{Nodes, wait_for, wait_until};
use crate::shard_set::ShardSet;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    SeaweedFs,
    /// With TLS.
    Rclone,
}

const SEAWEEDFS_USERS: &str = r#"{"identities": [
    {"name": "writer", "credentials": [{"accessKey": "writer", "secretKey": "se/cr+et"}],
     "actions": ["Admin"]},
    {"name": "reader", "credentials": [{"accessKey": "reader", "secretKey": "se/cr+et"}],
     "actions": ["Read", "List"]}]}"#;

/// Installs a package if it is missing, and returns its program.
fn install(package: &str) -> String {
    let mut python = Command::new("python3");
    python.args(["-B", "-m", "developer.servers", package]);
    let output = python.env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/tests")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).lines().last().unwrap().to_owned()
}

/// A server with the bucket `bucket`.
struct Server {
    kind: Kind,
    rclone: String,
    tools: Tools,
    process: Option<Process>,
    _network: Network,
}

impl Server {
    fn start(kind: Kind, nodes: &Nodes) -> Option<Server> {
        Some(Server::start_in(kind, nodes, Network::new()?))
    }

    fn start_in(kind: Kind, nodes: &Nodes, network: Network) -> Server {
        let authority = Authority::new(&nodes.folder, "ca");
        authority.issue("store", &["127.0.0.1"], Purpose::Node);
        let endpoint = if kind == Kind::Rclone { "https://127.0.0.1:8333" } else { "http://127.0.0.1:8333" };
        let mut tools = Tools::new(nodes, endpoint).with("AWS_CA_BUNDLE", "ca.crt");
        tools.network = Some(network.option());
        fs::create_dir(nodes.folder.join("store")).unwrap();
        fs::write(nodes.folder.join("users.json"), SEAWEEDFS_USERS).unwrap();
        let mut server =
            Server { kind, rclone: install("rclone=1.73"), tools, process: None, _network: network };
        server.run(&[]);
        server
    }

    /// Starts the process, and waits until it stores objects.
    fn run(&mut self, options: &[&str]) {
        let (program, line) = match self.kind {
            Kind::SeaweedFs => (
                install("seaweedfs=4.18"),
                "server -dir=store -ip=127.0.0.1 -master.telemetry=false -master.volumeSizeLimitMB=256 \
                 -volume.max=100 -s3 -s3.config=users.json -s3.port.iceberg=0",
            ),
            Kind::Rclone => (
                self.rclone.clone(),
                "serve s3 store --config= --addr 127.0.0.1:8333 --auth-key writer,se/cr+et --cert store.crt \
                 --key store.key",
            ),
        };
        self.process = None;
        // SeaweedFS uses sockets with fixed names in /tmp, which must not be those of another server.
        let script = r#"exec 3<"$0" && mount --bind . /tmp && cd /tmp && exec /proc/self/fd/3 "$@""#;
        let mut command = self.tools.command("unshare");
        command.args(["--mount", "sh", "-c", script, &program]);
        command.args(line.split(' ')).args(options).env("HOME", "/tmp");
        // It would also take these for one of its users.
        command.env_remove("AWS_ACCESS_KEY_ID").env_remove("AWS_SECRET_ACCESS_KEY");
        self.process = Some(Process::start(command, self.tools.folder.join("server")));
        let probe = match options.contains(&"--read-only") {
            true => &["lsf", ":s3:bucket"][..],
            false => &["copyto", "--ignore-times", "ca.crt", ":s3:bucket/probe/ca"],
        };
        wait_for(Duration::from_secs(180), "the server works", || {
            std::thread::sleep(Duration::from_millis(500));
            let error = self.try_client(probe).err();
            fs::write(self.tools.folder.join("probe"), error.as_deref().unwrap_or_default()).unwrap();
            error.is_none()
        });
    }

    fn try_client(&self, words: &[&str]) -> Result<String, String> {
        let endpoint = &self.tools.variables[0].1;
        let mut command = self.tools.command(&self.rclone);
        let options = "--config= --ca-cert=ca.crt --s3-provider=Other --s3-access-key-id=writer \
                       --s3-secret-access-key=se/cr+et --retries=3 --low-level-retries=1 --s3-endpoint";
        command.env_remove("AWS_CA_BUNDLE").env("AWS_EC2_METADATA_DISABLED", "true");
        let output = command.args(options.split(' ')).arg(endpoint).args(words).output().unwrap();
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    fn client(&self, words: &[&str]) -> String {
        self.try_client(words).unwrap()
    }

    fn keys(&self) -> BTreeSet<String> {
        self.client(&["lsf", "-R", "--files-only", ":s3:bucket"]).lines().map(str::to_owned).collect()
    }
}

/// Defines a test for each server.
macro_rules! with_both_servers {
    ($($test:ident),+) => {$(
        mod $test {
            #[test]
            #[ignore = "needs SeaweedFS, and minutes"]
            fn seaweedfs() {
                super::$test(super::Kind::SeaweedFs);
            }

            #[test]
            #[ignore = "needs rclone, and minutes"]
            fn rclone() {
                super::$test(super::Kind::Rclone);
            }
        }
    )+};
}

with_both_servers!(denied_access, retention, large_backup, outage_of_an_archive, shards);

fn denied_access(kind: Kind) {
    let nodes = Nodes::new("s3-denied", 1).started();
    let Some(mut server) = Server::start(kind, &nodes) else { return };
    let (tools, file) = (server.tools.clone(), format!("s3://bucket/{ODD}/{ODD}"));
    set(&nodes, "k", "old");
    tools.expect(&["backup", &file], 0, "verified");
    assert!(server.keys().contains(&format!("{ODD}/{ODD}")));
    let mut cases = vec![
        (tools.with("AWS_SECRET_ACCESS_KEY", "wrong"), &*file, "SignatureDoesNotMatch"),
        (tools.with("AWS_ACCESS_KEY_ID", "unknown"), &file, "InvalidAccessKeyId"),
        (tools.with("AWS_ENDPOINT_URL", "http://127.0.0.1:9"), &file, "Connection refused"),
    ];
    if kind == Kind::Rclone {
        cases.push((tools.with("AWS_CA_BUNDLE", ""), &file, "name the file of its CA in AWS_CA_BUNDLE"));
        cases.push((tools.clone(), "s3://missing/a", "NoSuchBucket"));
    }
    for (tools, place, reason) in cases {
        tools.expect(&["backup", place], 74, reason);
        tools.expect(&["backup", "--follow", place], 74, reason);
        tools.expect(&["archive", "verify", place], 74, reason);
        tools.expect(&["restore", place, "--data", "d2"], 74, reason);
        assert!(!nodes.data(2).exists());
    }
    tools.expect(&["restore", "s3://bucket/missing", "--data", "d2"], 74, "NoSuchKey");
    let reader = match kind {
        Kind::SeaweedFs => tools.with("AWS_ACCESS_KEY_ID", "reader"),
        Kind::Rclone => {
            server.run(&["--read-only"]);
            tools
        }
    };
    set(&nodes, "k", &"new".repeat(1 << 20));
    // rclone calls this an internal error.
    reader.expect(
        &["backup", &file],
        74,
        if kind == Kind::Rclone { "InternalError" } else { "AccessDenied" },
    );
    assert_eq!(reader.restored(&file, "k"), Reply::bulk("old"));
}

/// Also with more than one page of objects before those of the archive.
fn retention(kind: Kind) {
    let nodes = Nodes::new("s3-retention", 1).started();
    let Some(server) = Server::start(kind, &nodes) else { return };
    let names = ["backup", "entries"].map(|ending| format!("{:020}.{ending}", 1));
    let beside = ["2/", "/sub/", "", "/old-"]
        .iter()
        .flat_map(|it| names.iter().map(move |name| format!("{it}{name}")));
    for name in beside.chain((0..1_100).map(|number| format!("/-{number}"))) {
        let path = nodes.folder.join(format!("foreign/{ODD}{name}"));
        fs::create_dir_all(path.parent().unwrap()).and_then(|()| fs::write(path, "foreign")).unwrap();
    }
    server.client(&["copy", "--no-check-dest", "--s3-no-head", "foreign", ":s3:bucket"]);
    let (foreign, tools, place) = (server.keys(), &server.tools, format!("s3://bucket/{ODD}"));
    assert_eq!(foreign.len(), 1_109);
    // The second process must find the files of the first one, to delete them.
    let mut earlier = BTreeSet::new();
    for round in ["first", "second"] {
        let archiver = tools.spawn(round, &["backup", "--follow", &place, "--keep", "4s"]);
        wait_until("old files are deleted", || {
            set(&nodes, "k", "v");
            std::thread::sleep(Duration::from_millis(500));
            archiver.log().contains(".entries, which is older") && server.keys().is_disjoint(&earlier)
        });
        set(&nodes, round, "1");
        tools.await_key(&place, round);
        assert!(!archiver.log().contains("WARN"), "{}", archiver.log());
        drop(archiver);
        earlier = server.keys().difference(&foreign).filter(|it| !it.ends_with(".lock")).cloned().collect();
    }
    assert!(server.keys().is_superset(&foreign));
    tools.expect(&["archive", "verify", &place], 0, "no gaps and no damage");
    assert_eq!(tools.restored(&place, "second"), Reply::bulk("1"));
}

/// The most memory that a process has had; 0 after its end.
fn peak_kilobytes(process: &Process) -> u64 {
    let text = fs::read_to_string(format!("/proc/{}/status", process.0.id())).unwrap_or_default();
    text.lines()
        .find_map(|it| it.strip_prefix("VmHWM:")?.split_whitespace().next()?.parse().ok())
        .unwrap_or(0)
}

/// Runs the program, and checks that it succeeds with less memory than a third of the backup.
fn with_little_memory(tools: &Tools, words: &[&str]) {
    let (mut process, mut kilobytes) = (tools.spawn("measured", words), 0);
    wait_for(Duration::from_secs(600), "it ends", || {
        kilobytes = kilobytes.max(peak_kilobytes(&process));
        process.has_ended()
    });
    let (code, text) = process.end();
    assert!(
        code == Some(0) && (1..LARGE_MEGABYTES * 1_024 / 3).contains(&kilobytes),
        "{kilobytes} kB: {text}"
    );
    eprintln!("{words:?}: {kilobytes} kB");
}

const LARGE_MEGABYTES: u64 = 240;

/// Also with a server that is killed in the upload.
fn large_backup(kind: Kind) {
    let nodes = Nodes::new("s3-large", 1).with_long_timeouts().started();
    let Some(mut server) = Server::start(kind, &nodes) else { return };
    let (tools, file) = (server.tools.clone(), "s3://bucket/large");
    set(&nodes, "k", "old");
    tools.expect(&["backup", file], 0, "verified");
    set(&nodes, "k", "new");
    let value = |number: u64| format!("{number:08}").repeat(1 << 17);
    (0..LARGE_MEGABYTES).for_each(|number| set(&nodes, &number.to_string(), &value(number)));
    let received = |process: &Process| {
        let devices = fs::read_to_string(format!("/proc/{}/net/dev", process.0.id())).unwrap();
        let loopback = devices.lines().find_map(|line| line.trim().strip_prefix("lo:")).unwrap();
        loopback.split_whitespace().next().unwrap().parse::<u64>().unwrap()
    };
    let mut backup = tools.spawn("killed", &["backup", file]);
    wait_for(Duration::from_secs(300), "parts were sent", || {
        assert!(!backup.has_ended(), "{}", backup.log());
        received(server.process.as_ref().unwrap()) > 40 << 20
    });
    server.process = None;
    let (code, text) = backup.end();
    assert!(code == Some(74) && text.contains("cannot write s3://bucket/large"), "{text}");
    server.run(&[]);
    assert_eq!(tools.restored(file, "k"), Reply::bulk("old"));
    with_little_memory(&tools, &["backup", file]);
    with_little_memory(&tools, &["export", "--backup", file, "/dev/null"]);
    assert!(tools.restored(file, "177") == Reply::bulk(value(177)));
}

fn outage_of_an_archive(kind: Kind) {
    let nodes = Nodes::new("s3-outage", 1).started();
    let Some(mut server) = Server::start(kind, &nodes) else { return };
    let (tools, place) = (server.tools.clone(), "s3://bucket/archive");
    let mut archiver = tools.spawn("archiver", &["backup", "--follow", place]);
    archiver.await_log("stored a base backup");
    server.process = None;
    set(&nodes, "during", "1");
    archiver.await_log("trying again");
    server.run(&[]);
    // This takes the place of a service manager, if the server was slow to start.
    if archiver.has_ended() {
        archiver = tools.spawn("archiver", &["backup", "--follow", place]);
    }
    tools.await_key(place, "during");
    tools.expect(&["archive", "verify", place], 0, "no gaps and no damage");

    server.client(&["delete", ":s3:bucket/archive"]);
    archiver.await_log("the archive is damaged");
    wait_until("there is a new base backup", || tools.run(&["archive", "verify", place]).0 == Some(0));
    tools.expect(&["status"], 0, "a file of the archive was found damaged or missing");
    assert_eq!(tools.restored(place, "during"), Reply::bulk("1"));
}

fn shards(kind: Kind) {
    let Some(network) = Network::new() else { return };
    let shard = |_| Nodes::new("s3-shards", 1).in_network(network.option()).for_shard().started();
    let shards = ShardSet::of((0..2).map(shard).collect());
    let server = Server::start_in(kind, &shards.0[0], network);
    back_up_shards(&server.tools, &shards, "s3://bucket/shards");
}
