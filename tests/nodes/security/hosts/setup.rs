//! The files of `quorate setup`. `./run.py packages secured-hosts` installs them on real systems.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use quorate_test_support::folder::Folder;
use quorate_test_support::nodes::{program, wait_until};

use super::tool::{Ended, Process, command, finish, is_installed, run};

/// The first three parts of loopback addresses that no other test uses while the listener exists.
fn reserve_network() -> (String, TcpListener) {
    let reserve = |number| {
        let network = format!("127.252.{number}");
        TcpListener::bind(format!("{network}.254:26379")).ok().map(|listener| (network, listener))
    };
    (0..=255).find_map(reserve).expect("a free loopback network")
}

/// Starts a node with its files where they are, instead of in `/etc/quorate`.
fn start(folder: &Folder, id: u16) -> Process {
    let directory = folder.0.join(format!("cluster/{}{id}", if id > 100 { "learner" } else { "node" }));
    let settings = fs::read_to_string(directory.join("quorate.toml")).unwrap().replace("/etc/quorate/", "");
    fs::write(directory.join("here.toml"), settings).unwrap();
    Process::start(&mut command(&directory, "serve --config here.toml --data data --election-timeout 500"))
}

#[test]
fn three_hosts_form_a_secured_cluster_and_a_fourth_joins_later() {
    let (folder, (network, _reservation)) = (Folder::new("setup-cluster"), reserve_network());
    let setup = |line: &str| run(&folder.0, &[], &format!("setup cluster {}", line.replace('N', &network)));
    let admin = |line: &str| run(&folder.0, &[("QUORATE_CLIENT_CONFIG", "cluster/client.toml")], line);
    setup("N.1 N.2,N.3 --port 26379").expect(0, "cluster/node3  for 127.252.");
    let mut nodes: Vec<Process> = (1..=3).map(|id| start(&folder, id)).collect();
    wait_until("the cluster works", || admin("status").code == Some(0));
    admin("cli acl setuser app on ~* +get").expect(0, "OK");
    admin("cli set key value").expect(0, "OK");

    setup("N.4 --client app").expect(0, ".4 (new)");
    nodes.push(start(&folder, 4));
    wait_until("there are four voters", || admin("member list").text.matches("voter").count() == 4);
    let client = |options: &str| {
        let line = format!("cli --connect tls:{network}.4:26379 --tls-ca cluster/ca.crt {options} get key");
        run(&folder.0, &[], &line)
    };
    wait_until("node 4 serves", || client("--password-file cluster/password").text == "value\n");
    client("--tls-cert cluster/clients/app.crt --tls-key cluster/clients/app.key").expect(0, "value");
    client("").expect(1, "NOAUTH");
    client("--tls-cert cluster/node1/node.crt --tls-key cluster/node1/node.key").expect(1, "NOAUTH");

    fs::copy(folder.0.join("cluster/password"), folder.0.join("old")).unwrap();
    let printed = setup("--new-password").text.replace('\'', "");
    let commands: Vec<&str> = printed.lines().filter_map(|it| it.strip_prefix("  sudo quorate ")).collect();
    for (command, with_old) in [(commands[0], "value"), (commands[1], "WRONGPASS")] {
        admin(command).expect(0, "OK");
        client("--password-file cluster/password").expect(0, "value");
        assert!(client("--password-file old").text.contains(with_old));
    }

    setup("--move N.4=N.5").expect(0, &format!("Begin with {network}.5"));
    nodes.pop();
    nodes.push(start(&folder, 4));
    let read = format!("cli --connect tls:{network}.5:26379 get key");
    wait_until("node 4 serves at its new address", || admin(&read).text == "value\n");
}

#[test]
fn a_learner_joins_moves_and_leaves_with_the_printed_commands() {
    let (folder, (network, _reservation)) = (Folder::new("setup-learner"), reserve_network());
    let admin = |line: &str| run(&folder.0, &[("QUORATE_CLIENT_CONFIG", "cluster/client.toml")], line);
    let setup = |line: &str| run(&folder.0, &[], &format!("setup cluster {}", line.replace('N', &network)));
    let obey = |printed: Ended| {
        for line in printed.text.replace('\'', "").lines().filter_map(|it| it.strip_prefix("  sudo quorate "))
        {
            admin(line).expect(0, "node 101 ");
        }
    };
    let at_learner = |options: &str| {
        let tools = [("QUORATE_CLIENT_CONFIG", "cluster/learner101/client.toml")];
        run(&folder.0, &tools, &format!("cli {options} set key value"))
    };
    let await_write =
        |what| wait_until(what, || at_learner("--password-file cluster/password").text == "OK\n");

    setup("N.1 --port 26379").expect(0, "");
    let voter = start(&folder, 1);
    wait_until("the cluster works", || admin("status").code == Some(0));
    let printed = setup("--learner N.22");
    assert!(!printed.text.contains("each node"), "the voters need no update: {}", printed.text);
    let learner = start(&folder, 101);
    obey(printed);
    await_write("the learner serves");
    at_learner("").expect(1, "NOAUTH");

    drop(voter);
    setup("--move N.1=N.2").expect(0, "");
    let _voter = start(&folder, 1);
    await_write("the learner finds the voter at its new address");

    drop(learner);
    let printed = setup("--move N.22=N.23");
    let learner = start(&folder, 101);
    obey(printed);
    await_write("the learner serves at its new address");

    drop(learner);
    fs::remove_dir_all(folder.0.join("cluster/learner101/data")).unwrap();
    let _learner = start(&folder, 101);
    admin("member remove 101").expect(0, "was removed");
    admin(&format!("member add 101 tls:{network}.23:36379 --learner")).expect(0, "is a learner");
    await_write("the learner serves after the loss of its disk");

    obey(setup("--remove N.23"));
    assert!(!admin("member list").text.contains("learner"));
    assert!(!folder.0.join("cluster/learner101/install").exists());
}

#[test]
fn files_for_other_programs_follow_the_hosts_unless_they_were_edited() {
    let folder = Folder::new("setup-edited");
    let path = |name: &str| folder.0.join("c").join(name);
    let read = |name: &str| fs::read_to_string(path(name)).unwrap();
    let setup = |line: &str| {
        let ended = run(&folder.0, &[], &format!("setup c {line}"));
        assert_eq!(ended.code, Some(0), "{}", ended.text);
        ended.text
    };

    setup("a b fd00::3 --port 7000");
    let password = read("monitor-password");
    assert!(setup("d --remove a --move b=e").contains("c/nightly-backup has changed"));
    for (name, port) in
        [("haproxy.cfg", 7000), ("prometheus.yml", 8000), ("nightly-backup/client.toml", 7000)]
    {
        let has = |host: &str| read(name).contains(&format!("{host}:{port}"));
        assert_eq!(["a", "b", "[fd00::3]", "d", "e"].map(has), [false, false, true, true, true], "{name}");
    }
    assert_eq!(read("monitor-password"), password);

    let edited = read("haproxy.cfg").replace("8000\n", "100\n");
    fs::write(path("haproxy.cfg"), &edited).unwrap();
    assert!(!setup("").contains("haproxy"), "there is no new version");
    for line in ["f", ""] {
        assert!(setup(line).contains("c/haproxy.cfg was edited, so its new version is c/haproxy.cfg.new"));
        assert_eq!(read("haproxy.cfg"), edited);
        assert!(
            read("haproxy.cfg.new").contains("node5 f:7000") && read("prometheus.yml").contains("f:8000")
        );
    }
    fs::remove_file(path("haproxy.cfg.new")).unwrap();
    assert!(!setup("").contains("haproxy"), "the operator has merged it");
    setup("g");
    fs::rename(path("haproxy.cfg.new"), path("haproxy.cfg")).unwrap();
    assert!(setup("--remove g").contains("c/haproxy.cfg has changed"));
    assert!(!read("haproxy.cfg").contains("g:7000"));
}

#[test]
fn a_directory_of_an_earlier_release_gets_the_further_files_with_few_rights() {
    let folder = Folder::new("setup-earlier");
    let path = |name: &str| folder.0.join("c").join(name);
    let read = |name: &str| fs::read_to_string(path(name)).unwrap();
    run(&folder.0, &[], "setup c a").expect(0, "");
    fs::remove_dir_all(path("nightly-backup")).unwrap();
    for name in ["generated.sha256", "monitor-password", "prometheus.yml", "alerts.yml"] {
        fs::remove_file(path(name)).unwrap();
    }
    fs::write(path("hosts.toml"), "hosts = [\"a\"]\naliases = []\nport = 6379\netcd = false\n").unwrap();
    fs::write(path("haproxy.cfg"), "of the operator").unwrap();
    let node = || ["node1/node.crt", "node1/quorate.toml", "node1/client.toml"].map(read);
    let before = node();

    run(&folder.0, &[], "setup c --learner b").expect(0, "c/haproxy.cfg.new");
    assert_eq!(node(), before);
    assert_eq!(read("haproxy.cfg"), "of the operator");
    assert_eq!(read("alerts.yml"), include_str!("../../../../packaging/monitoring/alerts.yml"));

    for name in ["monitor-password", "nightly-backup/backup.key", "learner101/node.key", "learner101/secret"]
    {
        assert_eq!(path(name).metadata().unwrap().permissions().mode() & 0o077, 0, "{name}");
    }
    for (directory, withheld) in [
        ("learner101", &["password", "admin.key"][..]),
        ("nightly-backup", &["password", "admin.key", "secret"]),
    ] {
        for file in fs::read_dir(path(directory)).unwrap() {
            let text = fs::read_to_string(file.unwrap().path()).unwrap();
            assert!(withheld.iter().all(|name| !text.contains(read(name).trim())), "{directory}");
        }
    }
}

#[test]
fn later_runs_keep_the_secrets_and_refuse_what_would_break_the_cluster() {
    let folder = Folder::new("setup-again");
    let setup = |line: &str| run(&folder.0, &[], &format!("setup {line}"));
    let read = |name: &str| fs::read_to_string(folder.0.join("c").join(name)).unwrap();
    setup("10.0.0.1 10.0.0.2 10.0.0.3").expect(64, "the first argument is a directory");
    setup("c").expect(64, "no HOST");
    setup("c a b:6379").expect(64, "without a user and a port");
    setup("c a --client ../up").expect(64, "--client is");
    assert_eq!(fs::read_dir(&folder.0).unwrap().count(), 0, "a refused command writes nothing");

    setup("c db1.example.org 10.0.0.2 fd00::3").expect(0, "Clients need c/ca.crt and c/password");
    for name in ["", "ca.key", "secret", "password", "admin.key", "node2", "node2/node.key", "node2/secret"] {
        assert_eq!(
            folder.0.join("c").join(name).metadata().unwrap().permissions().mode() & 0o077,
            0,
            "{name}"
        );
    }
    assert!(!folder.0.join("c/node1/ca.key").exists(), "no host gets the key of the authority");
    let kept = ["ca.crt", "secret", "password", "node1/node.crt", "admin.crt"];
    let before = kept.map(read);
    setup("c 10.0.0.4 --remove 10.0.0.2").expect(0, "disable --now quorate' on 10.0.0.2");
    assert_eq!(kept.map(read), before);
    let peers = r#"peers = ["1=tls:db1.example.org:16379", "3=tls:[fd00::3]:16379", "4=tls:10.0.0.4:16379"]"#;
    assert!(read("node3/quorate.toml").contains(peers) && !folder.0.join("c/node2/install").exists());
    setup("c --renew").expect(0, "one host after the other");
    assert_eq!(
        std::iter::zip(kept.map(read), before).map(|(new, old)| new == old).collect::<Vec<_>>(),
        [true, true, true, false, false]
    );

    setup("c --move 10.0.0.2=a").expect(64, "not a host of this cluster");
    setup("c --move 10.0.0.4=fd00::3").expect(64, "has a node already");
    setup("c --etcd").expect(64, "for a new cluster");
    setup("c/node1 a").expect(64, "is not empty");
    setup("other a").expect(0, "fewer than three hosts");
    fs::copy(folder.0.join("other/ca.key"), folder.0.join("c/ca.key")).unwrap();
    setup("c 10.0.0.5").expect(64, "are not those that this command has created");
    assert!(!read("hosts.toml").contains("10.0.0.5"));
}

/// Runs `install` for node 1, on a host that is the directory `etc`, and prints its calls of systemd.
fn install(folder: &Folder, cluster: &str) -> Ended {
    let path = folder.0.join(cluster).join("node1/install");
    let script = fs::read_to_string(&path).unwrap().replace("--group quorate", "");
    let script =
        script.replace("=/etc/quorate", "=../../etc").replace("/var/lib/quorate/", "../../../../etc/");
    let host = r#"id() { echo 0; }; getent() { :; }; systemctl() { echo "$@"; }; quorate() { "$Q" "$@"; }"#;
    let mut shell = Command::new("sh");
    shell.env_clear().env("PATH", "/usr/bin:/bin").env("Q", program());
    finish(shell.args(["-c", &format!("{host}\n{script}")]).arg(path))
}

#[test]
fn install_takes_new_secrets_step_by_step_and_keeps_what_was_set_by_hand() {
    let folder = Folder::new("setup-install");
    let setup = |line: &str, part: &str| run(&folder.0, &[], &format!("setup {line}")).expect(0, part);
    let read = |name: &str| fs::read_to_string(folder.0.join(name)).unwrap();
    let write = |name: &str, text: &str| fs::write(folder.0.join(name), text).unwrap();
    fs::create_dir(folder.0.join("etc")).unwrap();
    write("etc/quorate.toml", "");
    setup("c 127.0.0.1", "");
    install(&folder, "c").expect(0, "installed node 1");
    for step in [1, 2, 3, 1, 2, 3] {
        let before = read("etc/secret");
        setup("c --new-secret", &format!("Step {step} of 3"));
        install(&folder, "c").expect(0, "restart quorate");
        assert_eq!(read("etc/secret").lines().next() != before.lines().next(), step == 2);
        assert_eq!(read("etc/secret").lines().count() == 1, step == 3);
    }
    (1..=2).for_each(|_| setup("c --new-secret", ""));
    install(&folder, "c").expect(1, "does not fit");
    write("etc/secret", "a secret that was set by hand\r\n");
    install(&folder, "c").expect(1, "secret to the directory of 'quorate setup'");
    write("c/secret", &read("etc/secret"));
    (1..=2).for_each(|_| setup("c --new-password", ""));
    install(&folder, "c").expect(0, " start quorate");
    assert_eq!(read("etc/password"), read("c/password"));
    write("etc/password", "by hand");
    install(&folder, "c").expect(0, "and remains");
    assert_eq!(read("etc/password"), "by hand");
    setup("other 127.0.0.1", "");
    install(&folder, "other").expect(1, "another cluster");
    write("etc/ca.crt", &read("other/ca.crt"));
    install(&folder, "c").expect(1, "does not trust the CA");
    write("c/node1/ca.crt", &(read("other/ca.crt") + &read("c/ca.crt")));
    install(&folder, "c").expect(1, "does not trust the CA");
    write("etc/ca.crt", &(read("other/ca.crt") + &read("c/ca.crt")).replace('\n', "\r\n"));
    install(&folder, "c").expect(0, "installed node 1");
}

/// OpenSSL makes the same checks for Python 3.13, which `./run.py clients secured-hosts` uses.
#[test]
fn the_certificates_of_setup_and_of_the_manual_pass_strict_checks() {
    if !is_installed("openssl") {
        return;
    }
    let folder = Folder::new("setup-strict");
    run(&folder.0, &[], "setup c db1 --client app").expect(0, "");
    run(&folder.0, &[], "setup c --alias db").expect(0, "");
    run(&folder.0, &[], "setup c db2").expect(0, "");
    let manual = include_str!("../../../../docs/security.md");
    let commands = manual.split("```").find_map(|block| block.strip_prefix("sh\nnew_key=")).unwrap();
    let script = format!(
        "new_key={commands}
        openssl verify -x509_strict -CAfile ca.crt node1.crt client.crt
        openssl verify -x509_strict -CAfile c/ca.crt -purpose sslserver -verify_hostname db1 c/node1/node.crt
        openssl verify -x509_strict -CAfile c/ca.crt -purpose sslclient c/node1/node.crt c/clients/app.crt
        openssl verify -CAfile c/ca.crt -verify_hostname db c/node1/node.crt c/node2/node.crt
        ! openssl verify -CAfile c/ca.crt -purpose sslserver c/admin.crt"
    );
    finish(Command::new("sh").args(["-ec", &script]).current_dir(&folder.0)).expect(0, "app.crt: OK");
}
