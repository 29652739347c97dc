//! What users of the cluster and of the machine must not see or change.

use std::assert_matches;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::backups::archive::{Archiver, await_listing};
use crate::backups::backup::succeed;
use crate::client::Reply;
use crate::etcd::api as etcd;
use crate::nodes::Nodes;

/// All files and directories below a directory.
fn contents(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("a file").path());
    paths
        .flat_map(|path| if path.is_dir() { [contents(&path), vec![path]].concat() } else { vec![path] })
        .collect()
}

#[test]
fn leases_are_listed_and_renewed_only_with_permissions_for_their_keys() {
    let nodes = etcd::nodes("lease-access", 1).started();
    for user in ["owner ~a* +get +set", "reader %R~a* +get", "other ~b* +@all", "nobody", "default"] {
        let line = format!("ACL SETUSER {user} on >pw");
        assert_eq!(nodes.client(1).run(&line.split(' ').collect::<Vec<_>>()), Reply::ok());
    }
    let may = |user: &str, path: &str, request: Value| {
        let mut connection = etcd::connect(&nodes, 1);
        let login = connection.done("/v3/auth/authenticate", &json!({"name": user, "password": "pw"}));
        let header = format!("Authorization: {}\r\n", login["token"].as_str().expect("a token"));
        let (_, body) = connection.exchange(path, &header, request.to_string().as_bytes());
        let text = String::from_utf8_lossy(&body);
        assert_ne!(text.contains("\"header\""), text.contains("permission denied"), "{text}");
        text.contains("\"header\"")
    };
    assert!(may("owner", "/v3/lease/grant", json!({"ID": 7, "TTL": 600})));
    assert!(may("owner", "/v3/kv/put", json!({"key": "YQ==", "lease": 7})));
    for (path, permitted) in [
        ("/v3/lease/keepalive", &["default", "owner"][..]),
        ("/v3/lease/leases", &["default", "owner", "reader"]),
        ("/v3/maintenance/hash", &["default"]),
    ] {
        for user in ["default", "owner", "reader", "other", "nobody"] {
            assert_eq!(may(user, path, json!({"ID": 7})), permitted.contains(&user), "{user} {path}");
        }
    }
}

#[test]
fn the_files_in_an_open_directory_are_private() {
    let mut nodes = Nodes::new("modes", 1);
    let open = |path: &Path| fs::set_permissions(path, Permissions::from_mode(0o755)).expect("our file");
    let assert_private = |directory: &Path| {
        for path in contents(directory) {
            assert_eq!(path.metadata().expect("it exists").permissions().mode() & 0o077, 0, "{path:?}");
        }
    };
    for id in [1, 2] {
        fs::create_dir(nodes.data(id)).expect("a folder of this test");
        open(&nodes.data(id));
    }
    nodes.start_all();
    succeed(&nodes, &["backup", "--connect", "unix:c1", "copy"]);
    succeed(&nodes, &["restore", "copy", "--data", "d2"]);
    nodes.kill(1);
    [1, 2].into_iter().for_each(|id| assert_private(&nodes.data(id)));
    succeed(&nodes, &["recover", "--data", "d1", "--yes"]);
    // As an earlier release has left them.
    contents(&nodes.data(1)).iter().for_each(|path| open(path));
    nodes.restart(1);
    nodes.kill(1);
    assert_private(&nodes.data(1));
}

/// Runs a command line in the folder of these nodes, and returns its output.
fn shell(nodes: &Nodes, line: &str) -> String {
    let output = Command::new("sh").args(["-c", line]).current_dir(&nodes.folder).output().expect("a shell");
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn the_group_keeps_its_access_and_gets_it_for_new_files() {
    let mut nodes = Nodes::new("group-modes", 1);
    nodes.set_prelude("umask 022");
    nodes.start_all();
    nodes.kill(1);
    let recover = format!("umask 022 && '{}' recover --data d1 --yes", crate::nodes::program());
    // The second one has the files of release 0.4.0.
    for change in ["chmod -R g+rX d1", "chmod -R o+rX d1/*", &recover] {
        shell(&nodes, change);
        nodes.restart(1);
        assert_eq!(nodes.client(1).run(&["SET", "key", "1"]), Reply::ok());
        assert_eq!(nodes.client(1).run(&["SAVE"]), Reply::ok());
        nodes.kill(1);
        for path in contents(&nodes.data(1)) {
            let mode = path.metadata().expect("it exists").permissions().mode() & 0o777;
            assert_eq!(mode, if path.is_dir() { 0o750 } else { 0o640 }, "{change}: {path:?}");
        }
    }
}

#[test]
fn a_shell_reads_each_path_in_a_printed_command_as_one_word() {
    const NAME: &str = "-a  b's $x";
    let mut nodes = Nodes::new("quoted", 1);
    succeed(&nodes, &["setup", "setup", "127.0.0.1"]);
    let directory = nodes.folder.join(NAME);
    fs::rename(nodes.folder.join("setup/node1"), &directory).unwrap();
    fs::write(directory.join("dump.rdb"), "").unwrap();
    shell(&nodes, "chmod 644 ./-a*/*");
    // These replace the usual arguments, which have another directory.
    nodes.set_prelude(
        r#"set -- -a* && set -- serve --bootstrap --client tls:127.0.0.1:0 --peer unix:peer --data="$1" \
           --tls-ca="$1/ca.crt" --tls-cert="$1/node.crt" --tls-key="$1/node.key" \
           --peer-secret-file="$1/secret""#,
    );
    nodes.start(1, &[]);
    nodes.await_ready(1);
    let log = nodes.log(1);
    for (command, file) in
        [("run: chmod 600", "secret"), ("use chmod 600", "node.key"), ("quorate import", "dump.rdb")]
    {
        let (_, words) = log.lines().find_map(|line| line.split_once(command)).expect(&log);
        assert_eq!(shell(&nodes, &format!("printf '<%s>' {words}")), format!("<./{NAME}/{file}>"));
    }
}

#[test]
fn a_mistyped_password_reaches_neither_the_log_nor_the_archive() {
    let mut nodes = Nodes::new("mistyped", 1).started();
    let (archiver, mut client) = (Archiver::start(&nodes, &[1], "1h"), nodes.client(1));
    let mistakes = "u,hunter2|u,on,>,hunter2|u,#hunter2|u,!hunter2|u,+hunter2|u,on >hunter2|u on >hunter2|\
                    u,(+get,hunter2)|u,(hunter2|u,~* >hunter2|u,%hunter2|u,nonsense,~hunter2";
    for (number, mistake) in mistakes.split('|').enumerate() {
        let words: Vec<&str> = ["ACL", "SETUSER"].into_iter().chain(mistake.split(',')).collect();
        assert!(client.run(&words).is_error("ERR"), "{mistake}");
        assert!(client.run(&[&["ONCE", &number.to_string()], &words[..]].concat()).is_error("ERR"));
        let [.., replies] = [&["MULTI"][..], &words, &["EXEC"]].map(|words| client.run(words));
        assert_matches!(&replies, Reply::Array(all) if all[0].is_error("ERR"), "{mistake}: {replies:?}");
    }
    let reply = client.run(&["ACL", "SETUSER", "u", "hunter2"]);
    assert!(reply.is_error("ERR Error in ACL SETUSER modifier 'hunter2': Syntax error"), "{reply:?}");
    assert!(client.run(&["AUTH", "hunter2", "u"]).is_error("WRONGPASS"));
    assert!(client.run(&["CONFIG", "SET", "maxmemory", "0", "requirepas", "hunter2"]).is_error("ERR"));
    assert_eq!(client.run(&["SET", "last", "1"]), Reply::ok());
    await_listing(&nodes, &["--key", "last"]);
    drop(archiver);
    nodes.kill(1);
    for path in contents(&nodes.folder).iter().filter(|path| path.is_file()) {
        assert!(!String::from_utf8_lossy(&fs::read(path).expect("a file")).contains("hunter2"), "{path:?}");
    }
}
