//! Backups and archives in a bucket, with a mock of S3. `s3_servers` has the tests with real servers.

use std::assert_matches;
use std::fs::{self, File};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use super::s3_mock::Mock;
use crate::client::Reply;
use crate::nodes::{self, Nodes, wait_until};
use crate::shard_set::{ShardSet, id};

/// Characters that have a meaning in URLs or XML.
pub(crate) const ODD: &str = "a b+c&d<e>%41?#=ä'\"";

/// Runs the program with no other variables than those for a server of the test.
#[derive(Clone)]
pub(crate) struct Tools {
    pub(crate) folder: PathBuf,
    pub(crate) variables: Vec<(&'static str, String)>,
    /// The option of `nsenter` for the network of the server.
    pub(crate) network: Option<String>,
}

/// A process that is killed in the end. Its output goes to a file.
pub(crate) struct Process(pub(crate) Child, PathBuf);

impl Process {
    pub(crate) fn start(mut command: Command, log: PathBuf) -> Process {
        let file = File::create(&log).unwrap();
        Process(command.stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap(), log)
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(&self.1).unwrap()
    }

    pub(crate) fn await_log(&self, part: &str) {
        wait_until(&format!("{} has {part:?}", self.1.display()), || self.log().contains(part));
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        self.0.try_wait().unwrap().is_some()
    }

    /// Waits for its exit code and its output.
    pub(crate) fn end(mut self) -> (Option<i32>, String) {
        wait_until(&format!("{} ends", self.1.display()), || self.has_ended());
        (self.0.wait().unwrap().code(), self.log())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Tools {
    pub(crate) fn new(nodes: &Nodes, endpoint: &str) -> Tools {
        let variables = [
            ("AWS_ENDPOINT_URL", endpoint),
            ("AWS_ACCESS_KEY_ID", "writer"),
            ("AWS_SECRET_ACCESS_KEY", "se/cr+et\n"),
            ("QUORATE_CONNECT", "unix:c1"),
            ("PATH", "/usr/bin:/bin"),
        ];
        let variables = variables.map(|(name, value)| (name, value.to_owned())).into();
        Tools { folder: nodes.folder.clone(), variables, network: None }
    }

    /// The same with another value of a variable.
    pub(crate) fn with(&self, name: &'static str, value: &str) -> Tools {
        let mut tools = self.clone();
        tools.variables.push((name, value.to_owned()));
        tools
    }

    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = Command::new(if self.network.is_some() { "nsenter" } else { program });
        command.args(self.network.iter().flat_map(|option| [option, program]));
        command.env_clear().envs(self.variables.clone()).current_dir(&self.folder).stdin(Stdio::null());
        command
    }

    pub(crate) fn spawn(&self, log: &str, words: &[&str]) -> Process {
        let mut command = self.command(&nodes::program());
        command.args(words);
        Process::start(command, self.folder.join(log))
    }

    pub(crate) fn run(&self, words: &[&str]) -> (Option<i32>, String) {
        let output = self.command(&nodes::program()).args(words).output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(!text.contains("cr+et") && !text.contains("X-Amz-"), "{text}");
        (output.status.code(), text)
    }

    /// Checks the exit code, and that the output has this part.
    #[track_caller]
    pub(crate) fn expect(&self, words: &[&str], code: i32, part: &str) {
        let (found, text) = self.run(words);
        assert!(found == Some(code) && text.contains(part), "{words:?}: {found:?}: {text}");
    }

    /// Waits until an archive has a write to this key.
    pub(crate) fn await_key(&self, archive: &str, key: &str) {
        wait_until("the archive has the key", || {
            std::thread::sleep(std::time::Duration::from_millis(200));
            self.run(&["archive", "list", archive, "--key", key]).1.contains("command and keys")
        });
    }

    /// Restores to a new node, and returns its value of a key.
    pub(crate) fn restored(&self, source: &str, key: &str) -> Reply {
        let mut nodes = Nodes::new("s3-restored", 1);
        self.expect(&["restore", source, "--data", nodes.data(1).to_str().unwrap()], 0, "restored s3://");
        nodes.start_with_options(1, &[]);
        nodes.await_ready(1);
        nodes.client(1).run(&["GET", key])
    }
}

pub(crate) fn set(nodes: &Nodes, key: &str, value: &str) {
    assert_eq!(nodes.client(1).run(&["SET", key, value]), Reply::ok());
}

#[test]
fn backups_and_exports_survive_a_flaky_server() {
    let (nodes, mock) = (Nodes::new("s3-backup", 1).started(), Mock::start());
    let tools = Tools::new(&nodes, &mock.endpoint);
    set(&nodes, "k", "v");
    mock.state().is_flaky = true;
    let address = format!("s3://b/{ODD}/file");
    tools.expect(&["backup", &address], 0, "verified");
    tools.expect(&["export", "--backup", &address, "s3://b/dump.rdb"], 0, "copied: 1 key");
    assert!(mock.state().objects.keys().eq([&format!("{ODD}/file"), "dump.rdb"]));
    assert_eq!(tools.restored("s3://b/dump.rdb", "k"), Reply::bulk("v"));
    assert_eq!(tools.restored(&address, "k"), Reply::bulk("v"));
    tools.expect(&["archive", "verify", &address], 0, "verified: no damage");
    mock.state().objects.values_mut().for_each(|bytes| bytes.truncate(bytes.len() - 1));
    tools.expect(&["archive", "verify", &address], 65, "damaged");
    tools.expect(&["restore", "s3://b/dump.rdb", "--data", "d2"], 65, "s3://b/dump.rdb");
    assert!(!nodes.data(2).exists());
    tools.expect(&["backup", "s3://b/folder/"], 74, "append the name of the object");
    let requests = mock.state().requests;
    tools.expect(&["backup", "s3://b/a/../c"], 64, "must not contain");
    tools.with("AWS_ACCESS_KEY_ID", "").expect(&["backup", "s3://b/a"], 64, "AWS_ACCESS_KEY_ID is not set");
    assert_eq!(mock.state().requests, requests);
}

#[test]
fn an_archive_is_taken_over_and_an_unreadable_one_is_never_restored() {
    let (nodes, mock) = (Nodes::new("s3-archive", 1).started(), Mock::start());
    let (tools, follow) = (Tools::new(&nodes, &mock.endpoint), ["backup", "--follow", "s3://b/p"]);
    let foreign = ["p/sub/", "p2/", "p"].map(|prefix| format!("{prefix}{:020}.backup", 1));
    mock.state().objects.extend(foreign.clone().map(|key| (key, b"foreign".to_vec())));
    let first = tools.spawn("first", &follow);
    first.await_log("stored a base backup");
    set(&nodes, "early", "1");
    tools.await_key("s3://b/p", "early");

    let other = Nodes::new("s3-other", 1).started();
    let lock = mock.state().objects["p/archiver.lock"].clone();
    Tools::new(&other, &mock.endpoint).expect(&follow, 74, "belongs to another cluster");
    assert_eq!(mock.state().objects["p/archiver.lock"], lock);

    let second = tools.spawn("second", &follow);
    second.await_log("archiving from");
    set(&nodes, "late", "2");
    assert_matches!(first.end(), (Some(64), text) if text.contains("another process has taken over"));
    tools.await_key("s3://b/p/", "late");
    drop(second);
    tools.expect(&["archive", "verify", "s3://b/p"], 0, "no gaps and no damage");
    assert_eq!(tools.restored("s3://b/p", "late"), Reply::bulk("2"));

    for ending in [".entries", ".backup", ""] {
        mock.state().denied = Some(("GET", ending));
        for words in
            [&["restore", "s3://b/p", "--data", "d2"][..], &["archive", "verify", "s3://b/p"], &follow]
        {
            tools.expect(words, 74, "AccessDenied");
        }
        assert!(!nodes.data(2).exists());
    }
    mock.state().denied = None;
    for source in ["s3://b/q", "s3://b/q/", "s3://b"] {
        tools.expect(&["restore", source, "--data", "d2"], 74, "cannot read s3://b/");
    }
}

/// `shards` has two shards, and the first one has all slots.
pub(crate) fn back_up_shards(tools: &Tools, shards: &ShardSet, place: &str) {
    // Their slots are 5061 and 12182.
    ["bar", "foo"].into_iter().for_each(|key| set(&shards.0[0], key, key));
    shards.move_slots(0, 1, "10000-16383");
    let [first, second, removed] = [0, 1, 2].map(|at| format!("{place}/shard-{}.backup", id(at)));
    tools.expect(&["backup", "--one-shard", &removed], 0, "verified");
    tools.expect(&["backup", place], 0, "all shards: 2 files");
    tools.expect(&["archive", "verify", place], 0, "each hash slot is in exactly one file");
    tools.expect(&["restore", place, "--data", "d2"], 64, &format!("of its own: {first}, {second} (see"));
    assert_eq!(tools.restored(&second, "foo"), Reply::bulk("foo"));
    tools.expect(&["export", "--backup", place, &format!("{place}/keys.rdb")], 0, "copied: 2 keys");
    tools.expect(&["backup", place], 64, "is no such directory");
}

#[test]
fn each_shard_has_an_object() {
    let (shards, mock) = (ShardSet::started("s3-shards", 2, 1), Mock::start());
    back_up_shards(&Tools::new(&shards.0[0], &mock.endpoint), &shards, "s3://b/shards");
}

#[test]
fn sigterm_ends_an_archiver_that_is_the_first_process_of_a_container() {
    if !nodes::is_root("a namespace for process ids") {
        return;
    }
    let nodes = Nodes::new("s3-first-process", 1).started();
    let mut command = Tools::new(&nodes, "").command("unshare");
    command.args(["--pid", "--kill-child", &nodes::program(), "backup", "--follow", "archive"]);
    let parent = Process::start(command, nodes.folder.join("archiver"));
    parent.await_log("archiving from");
    let child = fs::read_to_string(format!("/proc/{0}/task/{0}/children", parent.0.id())).unwrap();
    assert!(Command::new("kill").args(["-TERM", child.trim()]).status().unwrap().success());
    assert_eq!(parent.end().0, Some(143));
}

#[test]
fn a_socks_proxy_is_ignored() {
    let (nodes, mock) = (Nodes::new("s3-socks", 1).started(), Mock::start());
    let tools = Tools::new(&nodes, &mock.endpoint);
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = proxy.local_addr().unwrap();

    for variable in ["all_proxy", "HTTP_PROXY"] {
        for scheme in ["socks5", "socks5h", "socks4"] {
            let tools = tools.with(variable, &format!("{scheme}://{address}"));
            tools.expect(&["backup", "s3://b/file"], 0, "verified");
            tools.with("no_proxy", "127.0.0.1").expect(&["archive", "verify", "s3://b/file"], 0, "no damage");
        }
    }
}
