//! The name in the certificate of a client is its user, at the Redis port and at the etcd port.

use std::io::{Read, Write};
use std::net::TcpStream;

use quorate_net::TlsFiles;
use quorate_test_support::certificates::Purpose;
use quorate_test_support::nodes::{Nodes, TIMEOUT};

use super::secured::{FILES, run_as, start, tls_address, write_files};
use super::tool::run;

/// A node with the users `default` and `app`, and the addresses of its Redis port and its etcd port.
fn node_with_users(name: &str, options: &str) -> (Nodes, String, String) {
    let mut nodes = Nodes::new(name, 1);
    let authority = write_files(&nodes);
    for name in ["app", "default"] {
        authority.issue(name, &[], Purpose::Client);
    }
    let listen = "--client tls:127.0.0.1:0 --etcd tls:127.0.0.1:0";
    start(&mut nodes, 1, &format!("{listen} {FILES} --password-file password {options}"));
    nodes.await_ready(1);
    administrate(&nodes, "acl setuser app on ~a* +get +set +acl|whoami");
    let (redis, etcd) = (tls_address(&nodes, 1, "for clients at"), tls_address(&nodes, 1, "etcd API at"));
    (nodes, redis, etcd)
}

fn administrate(nodes: &Nodes, command: &str) {
    let line = format!("cli --connect unix:c1 {command}");
    run(&nodes.folder, &[("QUORATE_PASSWORD", "secret")], &line).expect(0, "");
}

/// Sends these bytes with a certificate, and returns all that arrives until the node closes the connection.
fn exchange(nodes: &Nodes, name: &str, address: &str, bytes: &str) -> String {
    let file = |name: &str| nodes.folder.join(name);
    let (certificate, key) = (file(&format!("{name}.crt")), file(&format!("{name}.key")));
    let socket = TcpStream::connect(address.trim_start_matches("tls:")).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let connector = TlsFiles { certificate, key, ca: file("ca.crt") }.connector().unwrap();
    let (mut stream, mut received) = (connector.connect(socket, "127.0.0.1").unwrap(), String::new());
    assert!(stream.handshake().unwrap());
    stream.write_all(bytes.as_bytes()).unwrap();
    stream.read_to_string(&mut received).unwrap();
    received
}

/// The response of the etcd port to a `put` of the key `a` (YQ==) or `b` (Yg==).
fn put(nodes: &Nodes, name: &str, address: &str, key: &str, header: &str) -> String {
    let body = format!(r#"{{"key":"{key}"}}"#);
    let head = format!("Host: localhost\r\nConnection: close\r\n{header}Content-Length: {}", body.len());
    exchange(nodes, name, address, &format!("POST /v3/kv/put HTTP/1.1\r\n{head}\r\n\r\n{body}"))
}

#[test]
fn a_certificate_has_the_permissions_of_its_user_as_long_as_that_is_enabled() {
    for threads in [0, 2] {
        let options = format!("--tls-certificate-users --io-threads {threads}");
        let (nodes, redis, etcd) = node_with_users(&format!("certificate-users-{threads}"), &options);
        let check = |name: &str, (key, encoded): (&str, &str), for_redis: &str, for_etcd: &str| {
            let reply = run_as(&nodes, name, &redis, &format!("cli set {key} 1")).text;
            let response = put(&nodes, name, &etcd, encoded, "");
            assert!(
                reply.contains(for_redis) && response.contains(for_etcd),
                "{name} {key}: {reply} {response}"
            );
        };
        let (a, b) = (("a", "YQ=="), ("b", "Yg=="));
        check("app", a, "OK", "revision");
        check("app", b, "NOPERM", "permission denied");
        check("default", b, "OK", "revision");
        check("client", a, "NOAUTH", "user name is empty");
        let of_website = put(&nodes, "app", &etcd, a.1, "Origin: https://example.org\r\n");
        assert!(of_website.contains("user name is empty"), "{of_website}");

        let commands = "ACL WHOAMI\r\nAUTH secret\r\nACL WHOAMI\r\nRESET\r\nACL WHOAMI\r\nQUIT\r\n";
        let replies = exchange(&nodes, "app", &redis, commands);
        assert_eq!(replies, "$3\r\napp\r\n+OK\r\n$7\r\ndefault\r\n+RESET\r\n$3\r\napp\r\n+OK\r\n");
        administrate(&nodes, "acl setuser app off");
        check("app", a, "NOAUTH", "user name is empty");
    }
}

#[test]
fn without_the_setting_a_certificate_is_no_user() {
    let (nodes, redis, etcd) = node_with_users("no-certificate-users", "");
    run_as(&nodes, "default", &redis, "cli get a").expect(1, "NOAUTH");
    assert!(put(&nodes, "default", &etcd, "YQ==", "").contains("user name is empty"));
    let line = "serve --data new --check-config --tls-certificate-users --tls-client-certificates none";
    run(&nodes.folder, &[], line).expect(64, "because of tls-certificate-users");
}
