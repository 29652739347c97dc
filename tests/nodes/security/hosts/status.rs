//! `quorate status` when nodes are dead, have no majority, or cannot reach each other.

use std::fs;
use std::process::Command;
use std::time::{Duration, SystemTime};

use quorate_test_support::client::Client;
use quorate_test_support::nodes::{Nodes, is_root, program, wait_until};
use serde_json::{Value, json};

use super::secured::{FILES, REMOTE, run_as, start, tls_address, write_files};
use super::tool::{Ended, Process, finish, is_installed, run};

/// Three nodes with a password, and with TCP addresses.
fn started(nodes: Nodes) -> Nodes {
    let nodes = nodes.for_shard().with_election_timeout(500);
    write_files(&nodes);
    let mut nodes = nodes.with(&["--password-file", "password"]);
    nodes.start_all();
    nodes
}

fn status(nodes: &Nodes, ids: &[u16], options: &str) -> Ended {
    let addresses: Vec<String> = ids.iter().filter_map(|id| nodes.tcp_address(*id)).collect();
    let line = format!("status --password-file password --connect {} {options}", addresses.join(","));
    run(&nodes.folder, &[], &line)
}

/// Repeats the command until its output has all these parts, and returns that output.
fn await_status(nodes: &Nodes, ids: &[u16], parts: &[&str]) -> String {
    let mut text = String::new();
    wait_until(&format!("status shows {parts:?}"), || {
        text = status(nodes, ids, "").text;
        eprintln!("{text}");
        parts.iter().all(|part| text.contains(part))
    });
    text
}

#[test]
fn dead_nodes_have_ids_and_a_minority_shows_its_term_and_members() {
    let mut nodes = started(Nodes::new("status-minority", 3));
    await_status(&nodes, &[1], &["\n2 ", "\n3 ", "survives 1 failure"]);
    nodes.kill(3);
    let dead = format!("\n3     tcp:{}  unreachable", nodes.tcp_address(3).unwrap());
    await_status(&nodes, &[1], &[&dead, "leader: node"]);
    await_status(&nodes, &[1, 2, 3], &[&dead, "leader: node"]);

    nodes.kill(2);
    let minority =
        ["\nterm: ", "members: 1 (voter), 2 (voter), 3 (voter)", "1 of 3; a leader needs 2", &dead];
    await_status(&nodes, &[1], &minority);
    let mut client = nodes.client(1);
    assert!(client.run_once(&["AUTH", "wrong"]).is_error("CLUSTERDOWN"));
    assert!(client.run_once(&["INFO"]).is_error("NOAUTH"), "a wrong password shows nothing");
    let mut client = nodes.client(1);
    assert!(client.run_once(&["AUTH", "secret"]).is_error("CLUSTERDOWN"));
    assert!(client.run_once(&["INFO"]).text().contains("term:"));
    for command in [&["GET", "key"][..], &["ACL", "LIST"], &["CONFIG", "GET", "*"], &["SUBSCRIBE", "a"]] {
        assert!(client.run_once(command).is_error("NOAUTH"), "{command:?}");
    }

    // Now the node has not applied the entry with the password, and knows no client addresses.
    nodes.kill(1);
    nodes.start(1, &[]);
    let text = await_status(&nodes, &[1, 2, 3], &minority);
    assert!(
        text.contains("Start or reconnect the other voters") && text.contains("repair/majority.md"),
        "{text}"
    );
    let mut client = nodes.client(1);
    assert!(client.run_once(&["AUTH", "wrong"]).is_error(""));
    assert!(client.run_once(&["INFO"]).is_error(""), "a wrong password shows nothing");
    let ended = status(&nodes, &[1, 2, 3], "--json");
    let shown: Value = serde_json::Deserializer::from_str(&ended.text).into_iter().next().unwrap().unwrap();
    assert_eq!(
        (ended.code, &shown["nodes"][2]["node"], &shown["members"][2]["node"]),
        (Some(1), &json!(3), &json!(3))
    );
    assert!(shown["term"].as_u64() > Some(0), "{shown}");
}

#[test]
fn a_wrong_peer_address_is_not_called_a_rejection() {
    let mut nodes = started(Nodes::new("status-wrong-address", 3).with_manual_membership());
    let host = |id| nodes.tcp_address(id).unwrap().rsplit_once(':').unwrap().0.to_owned();
    let peers: Vec<String> = (1..=3).map(|id| format!("{id}=tcp:{}:1", host(id))).collect();
    let client = nodes.tcp_address(3).unwrap();
    nodes.kill(3);
    // It listens at another address than the others know, and has wrong addresses for them.
    let line = format!(
        "serve --id 3 --data d3 --client {client} --peer unix:elsewhere --password-file password --peers {}",
        peers.join(",")
    );
    let misled = Process::start(&mut super::tool::command(&nodes.folder, &line));
    let parts =
        ["has no connection with the leader", "cannot connect to node 3 at", ":1: Connection refused"];
    let text = await_status(&nodes, &[1, 2, 3], &parts);
    assert!(!text.contains("does not accept"), "{text}");

    drop(misled);
    fs::remove_dir_all(nodes.data(3)).unwrap();
    nodes.start(3, &["--bootstrap"]);
    await_status(&nodes, &[1, 2, 3], &["does not accept the node", "has come back with an empty disk"]);
}

#[test]
fn certificates_that_expire_soon_are_named() {
    let mut nodes = Nodes::new("status-expiry", 1);
    let parameters = |name: &str, days: u32| {
        let mut parameters = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        let now = rcgen::date_time_ymd(1970, 1, 1) + SystemTime::UNIX_EPOCH.elapsed().unwrap();
        parameters.not_after = now + Duration::from_hours(24) * days - Duration::from_hours(1);
        parameters.distinguished_name.push(rcgen::DnType::CommonName, name);
        parameters
    };
    let mut of_ca = parameters("ca", 20);
    of_ca.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let ca = rcgen::CertifiedIssuer::self_signed(of_ca, rcgen::KeyPair::generate().unwrap()).unwrap();
    fs::write(nodes.folder.join("ca.crt"), ca.pem()).unwrap();
    for (name, days) in [("node", 3), ("short", 1), ("long", 31)] {
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = parameters(name, days).signed_by(&key, &ca).unwrap();
        fs::write(nodes.folder.join(format!("{name}.crt")), certificate.pem()).unwrap();
        fs::write(nodes.folder.join(format!("{name}.key")), key.serialize_pem()).unwrap();
    }
    start(&mut nodes, 1, &format!("--client tls:127.0.0.1:0 {FILES}"));
    nodes.await_ready(1);
    let address = tls_address(&nodes, 1, "for clients at");
    let shown = run_as(&nodes, "short", &address, "status");
    shown.expect(0, "node 1 expires within 3 days");
    shown.expect(0, "ca.crt expires within 20 days");
    shown.expect(0, "short.crt expires within a day");
    assert!(!run_as(&nodes, "long", &address, "status").text.contains("long.crt"));
}

#[test]
fn a_rejected_client_with_tls_gets_the_reason() {
    let mut nodes = Nodes::new("status-client-limit", 1);
    write_files(&nodes);
    start(&mut nodes, 1, &format!("--clients-max 1 --client tls:127.0.0.1:0 {FILES}"));
    nodes.await_ready(1);
    let mut only = Client::connect(&nodes.socket(1)).unwrap();
    only.run(&["PING"]);
    let address = tls_address(&nodes, 1, "for clients at");
    run_as(&nodes, "client", &address, "status").expect(1, "runs, but replies: ERR max number of clients");
}

#[test]
fn a_client_of_another_machine_sees_with_tls_that_a_node_is_loading() {
    if !is_root("a network namespace") || !is_installed("ip") {
        return;
    }
    let script = format!("ip link set lo up && ip address add {REMOTE}/32 dev lo && exec sleep 600");
    let holder = Process::start(Command::new("unshare").args(["--net", "sh", "-c", &script]));
    let name = format!("/proc/{}/comm", holder.0.id());
    wait_until("the network exists", || fs::read_to_string(&name).is_ok_and(|name| name == "sleep\n"));
    let network = format!("--net=/proc/{}/ns/net", holder.0.id());
    let mut nodes = Nodes::new("status-loading", 3).in_network(network.clone());
    write_files(&nodes);
    let folder = nodes.folder.clone();
    let remote = |line: &str| {
        let access = format!("--connect tls:{REMOTE}:6379 --tls-ca ca.crt");
        let (tool, rest) = line.split_once(' ').unwrap_or((line, ""));
        let mut command = Command::new("nsenter");
        command.args([&network, &program(), tool]).args(format!("{access} {rest}").split_whitespace());
        finish(command.current_dir(&folder).env("QUORATE_CLIENT_CONFIG", ""))
    };
    let options = format!("--bootstrap --client tls:{REMOTE}:6379 {FILES} --tls-client-certificates none");
    start(&mut nodes, 1, &options);
    nodes.await_log(1, "listening for clients");
    remote("status").expect(1, "runs, but replies: LOADING this node has no leader yet");

    nodes.kill(1);
    start(&mut nodes, 1, &format!("{options} --password-file password"));
    nodes.await_log(1, "listening for clients");
    remote("status").expect(1, "runs, but replies: LOADING nothing was done");
    remote("status --password-file password").expect(1, "members: 1 (voter), 2 (voter), 3 (voter)");
}
