//! Certificates with algorithms that are not supported get a message that names the cause.

use std::process::Command;

use quorate_test_support::nodes::Nodes;

use super::secured::{run_as, start, tls_address};
use super::tool::{finish, is_installed, run};

const CERTIFICATES: &str = r#"
new="-newkey ec -nodes -pkeyopt"
authority() { openssl req -x509 $new ec_paramgen_curve:$2 -subj /CN=$1 -keyout $1.key -out $1.crt; }
issue() {
  openssl req $new ec_paramgen_curve:$3 -subj /CN=$1 -keyout $1.key -addext subjectAltName=IP:127.0.0.1 |
    openssl x509 -req -CA $2.crt -CAkey $2.key -$4 -copy_extensions copy -out $1.crt
}
authority usual P-256; authority large P-521; cat usual.crt large.crt > ca.crt
issue good usual P-384 sha384; issue curve usual P-521 sha256
issue hash usual P-256 sha512; issue issuer large P-256 sha256
"#;

const CURVE: &str = "has a key with the curve P-521, which is not supported";
const HASH: &str = "is signed by ECDSA with SHA-512, which is not supported";

#[test]
fn both_sides_name_the_algorithm() {
    if !is_installed("openssl") {
        return;
    }
    let mut nodes = Nodes::new("algorithms", 1);
    finish(Command::new("sh").args(["-ec", CERTIFICATES]).current_dir(&nodes.folder)).expect(0, "");
    let files = |name: &str| format!("--tls-ca ca.crt --tls-cert {name}.crt --tls-key {name}.key");
    for (name, code, cause) in [("curve", 64, CURVE), ("hash", 0, HASH), ("issuer", 0, CURVE)] {
        let line = format!("serve --data new --check-config --peer tls:127.0.0.1:1 {}", files(name));
        run(&nodes.folder, &[], &line).expect(code, cause);
    }

    start(&mut nodes, 1, &format!("--client tls:127.0.0.1:0 {}", files("good")));
    nodes.await_ready(1);
    let address = tls_address(&nodes, 1, "for clients at");
    run_as(&nodes, "good", &address, "cli ping").expect(0, "PONG");
    run_as(&nodes, "curve", &address, "cli ping").expect(74, CURVE);
    for (name, cause) in [("hash", HASH), ("issuer", CURVE)] {
        run_as(&nodes, name, &address, "cli ping").expect(74, "");
        nodes.await_log(1, cause);
    }

    // Clients with OpenSSL can use such a node, so it starts.
    nodes.kill(1);
    start(&mut nodes, 1, &format!("--client tls:127.0.0.1:0 {}", files("hash")));
    run_as(&nodes, "good", &tls_address(&nodes, 1, "for clients at"), "cli ping").expect(74, HASH);
}
