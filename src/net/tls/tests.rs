//! Connections in memory, with reads and writes of any size, and the error for every wrong certificate.
#![cfg(test)]

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use quorate_test_support::{certificates, folder};

use certificates::{Authority, Identity, Purpose};
use folder::Folder;

use super::*;

/// One side of a connection that does not block.
#[derive(Clone, Debug)]
struct End {
    input: Rc<RefCell<VecDeque<u8>>>,
    output: Rc<RefCell<VecDeque<u8>>>,
    /// How many bytes a call reads or writes at most, and how many fit into the connection.
    step: usize,
}

fn connection(step: usize) -> (End, End) {
    let (one, other) = (Rc::default(), Rc::default());
    (End { input: Rc::clone(&one), output: Rc::clone(&other), step }, End { input: other, output: one, step })
}

impl Read for End {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut input = self.input.borrow_mut();
        let count = buffer.len().min(self.step).min(input.len());
        if count == 0 {
            return Err(ErrorKind::WouldBlock.into());
        }
        input.drain(..count).zip(buffer).for_each(|(byte, place)| *place = byte);
        Ok(count)
    }
}

impl Write for End {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut output = self.output.borrow_mut();
        let count = bytes.len().min(self.step.saturating_sub(output.len()));
        if count == 0 {
            return Err(ErrorKind::WouldBlock.into());
        }
        output.extend(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn files(identity: &Identity, ca: &Path) -> TlsFiles {
    TlsFiles { certificate: identity.certificate.clone(), key: identity.key.clone(), ca: ca.to_owned() }
}

/// Continues both handshakes until one fails or both are complete. Returns the errors of both sides.
fn shake_hands(client: &mut TlsStream<End>, server: &mut TlsStream<End>) -> [Option<String>; 2] {
    for _ in 0..100_000 {
        let outcomes = [client.handshake(), server.handshake()];
        if outcomes.iter().any(Result::is_err) {
            // The alert of the side that has failed reaches the other one.
            let errors = [client.read(&mut [0]), server.read(&mut [0])].map(|outcome| {
                outcome
                    .err()
                    .filter(|error| error.kind() != ErrorKind::WouldBlock)
                    .map(|error| error.to_string())
            });
            let [client, server] = outcomes.map(|outcome| outcome.err().map(|error| error.to_string()));
            let [client_later, server_later] = errors;
            return [client.or(client_later), server.or(server_later)];
        }
        if outcomes.iter().all(|outcome| matches!(outcome, Ok(true))) {
            return [None, None];
        }
    }
    panic!("the handshake makes no progress");
}

#[test]
fn data_of_any_size_arrives_with_reads_and_writes_of_any_size() {
    let folder = Folder::new("tls-sizes");
    let authority = Authority::new(&folder.0, "ca");
    let node = authority.issue("node", &["localhost"], Purpose::Node);
    let tls = files(&node, &authority.certificate("ca")).load(ClientCertificates::Required).unwrap();
    let data: Vec<u8> = (0..200_000_u32).map(|number| number.to_le_bytes()[0]).collect();
    for (step, buffer_bytes) in [(1, 7), (100, 100_000), (5_000, 1), (4_096, 16_384), (1 << 20, 64 << 10)] {
        let data = &data[..if step == 1 { 5_000 } else { data.len() }];
        let (here, there) = connection(step);
        let mut client = tls.connector.connect(here, "localhost").unwrap();
        let mut server = tls.clients.accept(there).unwrap();
        assert_eq!(shake_hands(&mut client, &mut server), [None, None]);
        let (mut written, mut received, mut is_ended) = (0, Vec::new(), false);
        let mut buffer = vec![0; buffer_bytes];
        while !is_ended {
            while written < data.len() {
                match client.write(&data[written..]) {
                    Ok(count) => written += count,
                    Err(error) => {
                        assert_eq!(error.kind(), ErrorKind::WouldBlock);
                        break;
                    }
                }
            }
            if written == data.len() {
                client.end_output();
            }
            // Like the event loop: reads only if something has arrived, or there may be more.
            let has_event = !server.stream().input.borrow().is_empty();
            assert!(has_event || server.may_have_more(), "the event loop would not read the end");
            loop {
                match server.read(&mut buffer) {
                    Ok(0) => break is_ended = true,
                    Ok(count) => {
                        received.extend_from_slice(&buffer[..count]);
                        if count < buffer.len() && !server.may_have_more() {
                            assert_eq!(server.stream().input.borrow().len(), 0, "nothing is left");
                            break;
                        }
                    }
                    Err(error) => break assert_eq!(error.kind(), ErrorKind::WouldBlock),
                }
            }
        }
        assert!(received == data, "{step} {buffer_bytes}: {} of {} bytes", received.len(), data.len());
    }
}

#[test]
fn a_write_only_reports_bytes_that_were_sent() {
    let folder = Folder::new("tls-written");
    let authority = Authority::new(&folder.0, "ca");
    let node = authority.issue("node", &["localhost"], Purpose::Node);
    let tls = files(&node, &authority.certificate("ca")).load(ClientCertificates::None).unwrap();
    let (here, there) = connection(10_000);
    let mut client = tls.connector.connect(here, "localhost").unwrap();
    let mut server = tls.clients.accept(there).unwrap();
    assert_eq!(shake_hands(&mut client, &mut server), [None, None]);
    let data = [7; 50_000];
    assert_eq!(server.write(&data).unwrap_err().kind(), ErrorKind::WouldBlock, "there is room for 10,000");
    let (mut buffer, mut received) = ([0; 60_000], 0);
    let written = loop {
        match client.read(&mut buffer) {
            Ok(count) => received += count,
            Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
        }
        if let Ok(count) = server.write(&data) {
            break count;
        }
    };
    while let Ok(count @ 1..) = client.read(&mut buffer) {
        received += count;
    }
    assert_eq!((written, received), (50_000, 50_000), "nothing is sent twice");
}

#[test]
fn each_wrong_certificate_has_its_error_on_both_sides() {
    let folder = Folder::new("tls-errors");
    let authority = Authority::new(&folder.0, "ca");
    let stranger = Authority::new(&folder.0, "stranger");
    let other_folder = Folder::new("tls-errors-namesake");
    // Another CA with the same name as `authority`, but with another key.
    let namesake = Authority::new(&other_folder.0, "ca");
    let (ca, other_ca) = (authority.certificate("ca"), authority.certificate("stranger"));
    let node = files(&authority.issue("node", &["localhost"], Purpose::Node), &ca);
    let client = files(&authority.issue("client", &[], Purpose::Client), &ca);
    let expired = files(&authority.issue("expired", &["localhost"], Purpose::ExpiredNode), &ca);
    let foreign = files(&stranger.issue("foreign", &["localhost"], Purpose::Node), &ca);
    let confused = files(&namesake.issue("confused", &["localhost"], Purpose::Node), &ca);
    let with_other_ca = TlsFiles { ca: other_ca, ..node.clone() };
    let without_certificate = TlsFiles { ca, ..TlsFiles::default() };
    let refused = "the other side has refused the connection: ";
    for (client, server, host, errors) in [
        (&node, &node, "localhost", ["", ""]),
        (&node, &node, "127.0.0.1", ["is not valid for 127.0.0.1, only for ", refused]),
        (&client, &node, "localhost", [refused, "has an extended key usage that does not allow"]),
        (&expired, &node, "localhost", ["certificate of this side has expired", "has expired"]),
        (&node, &expired, "localhost", ["has expired", "certificate of this side has expired"]),
        (&foreign, &node, "localhost", ["does not trust the CA", "is not signed by a CA in tls-ca"]),
        (&confused, &node, "localhost", ["another CA with the same name", "has a wrong signature"]),
        (&node, &confused, "localhost", ["has a wrong signature", "another CA with the same name"]),
        (&with_other_ca, &node, "localhost", ["is not signed by a CA in tls-ca", "does not trust the CA"]),
        (&without_certificate, &node, "localhost", ["it requires a certificate", "has sent no certificate"]),
    ] {
        let (here, there) = connection(100_000);
        let acceptor = server.load(ClientCertificates::None).unwrap().peers.expect("there is a CA");
        let mut client = client.connector().unwrap().connect(here, host).unwrap();
        let mut server = acceptor.accept(there).unwrap();
        let found = shake_hands(&mut client, &mut server).map(Option::unwrap_or_default);
        assert!(
            found
                .iter()
                .zip(errors)
                .all(|(found, error)| found.contains(error) && found.is_empty() == error.is_empty()),
            "{found:?} instead of {errors:?}"
        );
    }
}

#[test]
fn a_node_checks_its_own_certificate_like_the_others() {
    let (folder, other_folder) = (Folder::new("tls-own"), Folder::new("tls-own-namesake"));
    let authority = Authority::new(&folder.0, "ca");
    let stranger = Authority::new(&folder.0, "stranger");
    let namesake = Authority::new(&other_folder.0, "ca");
    let check = |authority: &Authority, purpose: Purpose, host: &str, is_host_certain: bool| {
        let identity = authority.issue("node", &["10.0.0.1", "node1.example"], purpose);
        files(&identity, &folder.0.join("ca.crt")).check_for_peers(host, is_host_certain)
    };
    // The address of a node that listens at all addresses is not known.
    for host in ["10.0.0.1", "node1.example", "0.0.0.0", "::"] {
        assert_eq!(check(&authority, Purpose::Node, host, true), Ok(None), "{host}");
    }
    for host in ["10.0.0.2", "node2.example"] {
        let error = check(&authority, Purpose::Node, host, true).expect_err("the certificate is for node 1");
        let part = format!("node.crt (tls-cert) is not valid for {host}, only for 10.0.0.1, node1.example; ");
        assert!(error.contains(&part), "{error}");
        assert_eq!(check(&authority, Purpose::Node, host, false), Ok(Some(error)), "it is only a warning");
    }
    for (authority, purpose, part) in [
        (&stranger, Purpose::Node, "(tls-cert) is not signed by a CA in "),
        (&namesake, Purpose::Node, "(tls-cert) is not signed by a CA in "),
        (&authority, Purpose::Client, "(tls-cert) needs extendedKeyUsage=serverAuth,clientAuth"),
        (&authority, Purpose::ExpiredNode, "(tls-cert) has expired"),
    ] {
        let error = check(authority, purpose, "10.0.0.1", false).expect_err(part);
        assert!(error.contains(part), "{error}");
    }
}

#[test]
fn a_client_without_tls_gets_a_readable_error() {
    let folder = Folder::new("tls-plain");
    let authority = Authority::new(&folder.0, "ca");
    let node = authority.issue("node", &["localhost"], Purpose::Node);
    let tls = files(&node, &authority.certificate("ca")).load(ClientCertificates::None).unwrap();
    let (mut here, there) = connection(100_000);
    let mut server = tls.clients.accept(there).unwrap();
    assert!(!server.handshake().unwrap());
    here.write_all(b"*1\r\n$4\r\nPING\r\n").unwrap();
    assert_eq!(server.handshake().unwrap_err().to_string(), "the other side does not use TLS");
    drop(server);
    let reply: Vec<u8> = here.input.borrow().iter().copied().collect();
    assert_eq!(String::from_utf8_lossy(&reply), "-ERR this port requires TLS; with redis-cli, use --tls\r\n");
    // A client that uses TLS, on a port without TLS.
    let (here, mut there) = connection(100_000);
    let mut client = tls.connector.connect(here, "localhost").unwrap();
    assert!(!client.handshake().unwrap());
    there.write_all(b"-ERR Protocol error\r\n").unwrap();
    let error = client.handshake().unwrap_err().to_string();
    assert_eq!(error, "the other side does not use TLS on this connection");
}

#[test]
fn errors_of_files_name_the_file_and_never_quote_it() {
    let folder = Folder::new("tls-files");
    let authority = Authority::new(&folder.0, "ca");
    let good = files(&authority.issue("a", &["a"], Purpose::Node), &authority.certificate("ca"));
    let other = authority.issue("b", &["b"], Purpose::Node);
    let secret = PathBuf::from(folder.path("secret"));
    std::fs::write(&secret, "-----BEGIN PRIVATE KEY-----\nhunter2!\n-----END PRIVATE KEY-----\n").unwrap();
    let missing = folder.0.join("missing");
    let load = |files: &TlsFiles| files.load(ClientCertificates::Optional);
    let at = load(&good).unwrap().expires_at;
    assert_eq!(at, Some(4_102_444_800), "the first second of the year 2100");
    for (files, part) in [
        (TlsFiles { key: missing.clone(), ..good.clone() }, "cannot read MISSING (tls-key): No such file"),
        (
            TlsFiles { certificate: missing.clone(), ..good.clone() },
            "cannot read MISSING (tls-cert): No such",
        ),
        (TlsFiles { ca: missing.clone(), ..good.clone() }, "cannot read MISSING (tls-ca): No such file"),
        (
            TlsFiles { key: other.key.clone(), ..good.clone() },
            "(tls-key) does not belong to the first certificate",
        ),
        (TlsFiles { key: secret.clone(), ..good.clone() }, "(tls-key) is damaged or incomplete"),
        (TlsFiles { key: good.certificate.clone(), ..good.clone() }, "contains no private key in PEM format"),
        (TlsFiles { certificate: good.key.clone(), ..good.clone() }, "(tls-cert) contains no certificate"),
        (TlsFiles { ca: PathBuf::new(), ..good.clone() }, "tls-ca is not set"),
    ] {
        let error = load(&files).expect_err(part);
        let part = part.replace("MISSING", &missing.display().to_string());
        assert!(error.contains(&part) && !error.contains("hunter2"), "{error}");
    }
}

/// An X.509 certificate of version 1, as `openssl x509 -req` creates it without extensions.
const VERSION_1: &str = "\
-----BEGIN CERTIFICATE-----
MIIBGDCBvwIUPl0IEE0ldCjsWskz04yFxWh3/QswCgYIKoZIzj0EAwIwDjEMMAoG
A1UEAwwDb2xkMCAXDTI2MTIyMjAyMzUyN1oYDzIxMjYxMTI4MDIzNTI3WjAOMQww
CgYDVQQDDANvbGQwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAAQiV/xkSZ67tHpN
AM08xN7M5QvRuJMoPDoPuxZGcXw0ch0UMT0jfFxC74FaKsVlnw55H+RzDizgyi4M
6IgI91wKMAoGCCqGSM49BAMCA0gAMEUCIQCRgmnoARAGQVu+w4Juy/rMF9J3RG60
izAGBz8KiDbqfwIgcBLRMyaSwLJ4GZBSb/E90WkkoRrWqmT/s/aHKTZwvIg=
-----END CERTIFICATE-----
";

const VERSION_1_KEY: &str = "\
-----BEGIN PRIVATE KEY-----
MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgtq7czbSTwyuEQY09
Cj7PHvt6W9SXhhaLFKhq8wIdJvihRANCAAQiV/xkSZ67tHpNAM08xN7M5QvRuJMo
PDoPuxZGcXw0ch0UMT0jfFxC74FaKsVlnw55H+RzDizgyi4M6IgI91wK
-----END PRIVATE KEY-----
";

#[test]
fn the_error_for_an_unusable_certificate_or_key_says_what_to_do() {
    let folder = Folder::new("tls-unusable");
    let authority = Authority::new(&folder.0, "ca");
    let good = files(&authority.issue("a", &["a"], Purpose::Node), &authority.certificate("ca"));
    let write = |name: &str, text: &str| {
        let path = folder.0.join(name);
        std::fs::write(&path, text).unwrap();
        path
    };
    let key = std::fs::read_to_string(&good.key).unwrap();
    let encrypted = write("encrypted", &key.replace("PRIVATE", "ENCRYPTED PRIVATE"));
    let old_encrypted =
        key.replace("KEY-----\n", "KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\n");
    let old_encrypted = write("old-encrypted", &old_encrypted);
    let certificate = std::fs::read_to_string(&good.certificate).unwrap();
    let cut = write("cut", &format!("{certificate}{}", &certificate[..certificate.len() / 2]));
    let trusted = write("trusted", &certificate.replace("CERTIFICATE", "TRUSTED CERTIFICATE"));
    let (version_1, version_1_key) = (write("old.crt", VERSION_1), write("old.key", VERSION_1_KEY));
    for (files, part) in [
        (
            TlsFiles { key: encrypted, ..good.clone() },
            "(tls-key) is encrypted; decrypt it with 'openssl pkey",
        ),
        (TlsFiles { key: old_encrypted, ..good.clone() }, "(tls-key) is encrypted; decrypt it with 'openssl"),
        (TlsFiles { ca: cut, ..good.clone() }, "1 of the 2 certificates in "),
        (TlsFiles { ca: trusted, ..good.clone() }, "1 of the 1 certificates in "),
        (
            TlsFiles { certificate: version_1, key: version_1_key, ..good.clone() },
            "old.crt (tls-cert) has version 1 of X.509, but version 3 is needed",
        ),
    ] {
        let error = files.load(ClientCertificates::Optional).expect_err(part);
        assert!(error.contains(part), "{error}");
    }
}

#[test]
fn every_ca_in_a_file_counts_however_it_was_saved() {
    let folder = Folder::new("tls-joined");
    let (one, other) = (Authority::new(&folder.0, "one"), Authority::new(&folder.0, "other"));
    let [first, second] =
        ["one", "other"].map(|name| std::fs::read_to_string(one.certificate(name)).unwrap());
    let ca = folder.0.join("all.crt");
    let server = files(&other.issue("server", &["localhost"], Purpose::Node), &ca);
    let client = files(&one.issue("client", &["localhost"], Purpose::Node), &ca);
    let joined = format!("{}{second}", first.trim_end());
    let utf16 = format!("\u{feff}{joined}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (name, bytes) in [
        ("without a line end", joined.clone().into_bytes()),
        ("byte order mark", format!("\u{feff}{first}{second}").into_bytes()),
        ("UTF-16", utf16),
        ("CRLF", joined.replace('\n', "\r\n").into_bytes()),
        ("indented", joined.replace('\n', "\n    ").into_bytes()),
        ("one line", joined.replace('\n', "\\n").into_bytes()),
        ("spaces instead of lines", joined.replace('\n', " ").into_bytes()),
        ("Latin-1 between them", [first.as_bytes(), b"# M\xfcller\n", second.as_bytes()].concat()),
    ] {
        std::fs::write(&ca, bytes).unwrap();
        let (here, there) = connection(100_000);
        let acceptor = server.load(ClientCertificates::Required).expect(name).clients;
        let mut client = client.connector().expect(name).connect(here, "localhost").unwrap();
        assert_eq!(shake_hands(&mut client, &mut acceptor.accept(there).unwrap()), [None, None], "{name}");
    }
}

#[test]
fn the_key_exchange_uses_the_curve_that_the_client_prefers() {
    use rustls::crypto::CryptoProvider;
    use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject;

    let folder = Folder::new("tls-curves");
    let authority = Authority::new(&folder.0, "ca");
    let (node, ca) = (authority.issue("node", &["localhost"], Purpose::Node), authority.certificate("ca"));
    let tls = files(&node, &ca).load(ClientCertificates::None).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&ca).unwrap()).unwrap();
    for groups in [&[X25519, SECP384R1][..], &[SECP256R1, SECP384R1], &[SECP384R1, X25519], &[SECP384R1]] {
        let ours = CryptoProvider::clone(tls.clients.all.crypto_provider());
        let provider = Arc::new(CryptoProvider { kx_groups: groups.to_vec(), ..ours });
        let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let config = config.unwrap().with_root_certificates(roots.clone()).with_no_client_auth();
        let (here, there) = connection(100);
        let mut client = TlsConnector(Some(Arc::new(config))).connect(here, "localhost").unwrap();
        let mut server = tls.clients.accept(there).unwrap();
        assert_eq!(shake_hands(&mut client, &mut server), [None, None]);
        assert_eq!(server.group(), Some(groups[0].name()));
    }
}
