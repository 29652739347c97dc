//! The tools take their addresses, certificates and password from variables or from `client.toml`.

use std::fs;

use quorate_test_support::nodes::Nodes;

use super::secured::{FILES, start, tls_address, write_files};
use super::tool::{command, finish, run};

/// A node with a password, which requires certificates at the returned address.
fn secured_node(name: &str) -> (Nodes, String) {
    let mut nodes = Nodes::new(name, 1);
    write_files(&nodes);
    let listen = "--client tls:127.0.0.1:0 --client unix:other";
    start(&mut nodes, 1, &format!("{listen} {FILES} --password-file password"));
    nodes.await_ready(1);
    let address = tls_address(&nodes, 1, "listening for clients at");
    (nodes, address)
}

#[test]
fn variables_replace_the_flags() {
    let (nodes, address) = secured_node("tool-variables");
    let variables = [
        ("QUORATE_CONNECT", &*address),
        ("QUORATE_TLS_CA", "ca.crt"),
        ("QUORATE_TLS_CERT", "client.crt"),
        ("QUORATE_TLS_KEY", "client.key"),
        ("QUORATE_PASSWORD_FILE", "password"),
        ("QUORATE_USER", ""),
    ];
    let with = |more: &[(&str, &str)], line| run(&nodes.folder, &[&variables, more].concat(), line);
    with(&[], "status").expect(0, "leader: node 1");
    with(&[], "member list").expect(0, "voter");
    with(&[], "backup copy").expect(0, "backed up");
    with(&[], "cli acl setuser app on >other +acl").expect(0, "OK");
    with(&[("QUORATE_USER", "app"), ("QUORATE_PASSWORD", "other")], "cli acl whoami").expect(0, "app");
    with(&[("QUORATE_TLS_KEY", "")], "cli ping").expect(74, "tls-key is not set");
    with(&[("QUORATE_TLS_CA", "missing")], "cli ping").expect(74, "cannot read missing");
    with(&[("QUORATE_TLS_CA", "missing")], "cli --tls-ca ca.crt ping").expect(0, "PONG");
    with(&[("QUORATE_TLS_CA", "missing")], "cli --connect unix:c1 ping").expect(0, "PONG");
    let for_tools = [("QUORATE_USER", "app"), ("QUORATE_CLIENT_CONFIG", "any")];
    run(&nodes.folder, &for_tools, "serve --data new --check-config").expect(0, "id = 1");
}

#[test]
fn a_file_replaces_the_flags_for_its_own_cluster() {
    let (nodes, address) = secured_node("tool-file");
    let folder = nodes.folder.join(".config/quorate");
    fs::create_dir_all(&folder).unwrap();
    let text = format!(
        "connect = ['unix:dead', '{address}', 'unix:c1']\npassword-file = '../../password'\n\
         tls-ca = '../../ca.crt'\ntls-cert = '../../client.crt'\ntls-key = '../../client.key'\n"
    );
    fs::write(folder.join("client.toml"), text).unwrap();
    let at_home = |line: &str| {
        finish(command(&nodes.folder, line).env_remove("QUORATE_CLIENT_CONFIG").env("HOME", &nodes.folder))
    };
    at_home("cli set key value").expect(0, "OK");
    at_home("cli --connect unix:c1 get key").expect(0, "value");
    at_home("cli --connect unix:other get key").expect(1, "NOAUTH");
    let named = |file, line| run(&nodes.folder, &[("QUORATE_CLIENT_CONFIG", file)], line);
    named(".config/quorate/client.toml", "cli get key").expect(0, "value");
    named("missing.toml", "cli get key").expect(64, "cannot read missing.toml");
    named("ca.crt", "status").expect(64, "file ca.crt, line 1");
}
