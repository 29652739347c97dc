//! Nodes with a password and TLS for their clients.

use std::fs;

use quorate_test_support::certificates::{Authority, Purpose};
use quorate_test_support::nodes::Nodes;

use super::tool::{Ended, run};

/// The options with which a node uses the files of [`write_files`].
pub(crate) const FILES: &str = "--tls-ca ca.crt --tls-cert node.crt --tls-key node.key";

/// An address that stands for another machine, in a network namespace.
pub(crate) const REMOTE: &str = "10.1.1.1";

/// Writes a CA, certificates for the nodes and for `client`, and the file `password`.
pub(crate) fn write_files(nodes: &Nodes) -> Authority {
    let authority = Authority::new(&nodes.folder, "ca");
    authority.issue("node", &["127.0.0.1", REMOTE], Purpose::Node);
    authority.issue("client", &[], Purpose::Client);
    fs::write(nodes.folder.join("password"), "secret\n").unwrap();
    authority
}

/// Starts a node with the words of this line as options.
pub(crate) fn start(nodes: &mut Nodes, id: u16, line: &str) {
    nodes.start(id, &line.split_whitespace().collect::<Vec<_>>());
}

/// The address with TLS in the line of the log that contains `listener`.
pub(crate) fn tls_address(nodes: &Nodes, id: u16, listener: &str) -> String {
    nodes.await_log(id, listener);
    let log = nodes.log(id);
    let line = log.lines().find(|line| line.contains(listener)).unwrap();
    line.split([' ', ',', ';']).find(|word| word.starts_with("tls:")).unwrap().to_owned()
}

/// Runs a tool with the certificate of this name.
pub(crate) fn run_as(nodes: &Nodes, name: &str, address: &str, line: &str) -> Ended {
    let (certificate, key) = (format!("{name}.crt"), format!("{name}.key"));
    let variables = [
        ("QUORATE_CONNECT", address),
        ("QUORATE_TLS_CA", "ca.crt"),
        ("QUORATE_TLS_CERT", &certificate),
        ("QUORATE_TLS_KEY", &key),
    ];
    run(&nodes.folder, &variables, line)
}
