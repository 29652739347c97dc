//! Replica processes under the course protocols, with malformed input and kills.
//!
//! `run.py` runs the graded configurations. These short tests also send input that no simulator sends.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::UdpSocket;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use quorate_test_support::folder;

use folder::Folder;

const TIMEOUT: Duration = Duration::from_secs(20);

/// A replica process, which is killed at the end of the test.
struct Replica(Child);

impl Drop for Replica {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn quorate(words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(words).stdin(Stdio::null());
    command
}

fn start(command: &mut Command) -> Replica {
    Replica(command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the binary starts"))
}

fn run(words: &[&str]) -> Output {
    quorate(words).output().expect("the binary runs")
}

/// Kills the replica and returns its output to stdout and stderr.
fn kill(mut replica: Replica) -> (String, String) {
    let (mut out, mut err) = (String::new(), String::new());
    replica.0.kill().expect("it still runs: nothing it was sent may end it");
    replica.0.stdout.take().expect("it is a pipe").read_to_string(&mut out).expect("text");
    replica.0.stderr.take().expect("it is a pipe").read_to_string(&mut err).expect("text");
    (out, err)
}

/// The simulator's UDP socket, and replica 0001 after its first message.
fn connect(others: &[&str]) -> (UdpSocket, Replica) {
    let simulator = UdpSocket::bind("127.0.0.1:0").expect("a port");
    simulator.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let port = simulator.local_addr().expect("bound").port().to_string();
    let mut command = quorate(&["course", &port, "0001"]);
    let replica = start(command.args(others));
    let mut buffer = [0; 2048];
    let (count, from) = simulator.recv_from(&mut buffer).expect("a hello");
    let hello = String::from_utf8_lossy(&buffer[..count]).into_owned();
    assert_eq!(hello, r#"{"src":"0001","dst":"FFFF","leader":"FFFF","type":"hello"}"#);
    simulator.connect(from).expect("the replica's port");
    (simulator, replica)
}

/// Sends a request until the reply is not a redirect.
fn request(simulator: &UdpSocket, request: &str) -> String {
    loop {
        simulator.send(request.as_bytes()).expect("the socket accepts the request");
        let answer = receive(simulator, "MID");
        if !answer.contains("redirect") {
            return answer;
        }
    }
}

/// Waits for a message that contains `part`.
fn receive(simulator: &UdpSocket, part: &str) -> String {
    let give_up = Instant::now() + TIMEOUT;
    let mut buffer = [0; 65_535];
    while Instant::now() < give_up {
        let count = match simulator.recv(&mut buffer) {
            // The whole machine was paused while this test waited.
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            received => received.expect("the replica sends a message"),
        };
        let message = String::from_utf8_lossy(&buffer[..count]).into_owned();
        if message.contains(part) {
            return message;
        }
    }
    panic!("no {part} in {TIMEOUT:?}");
}

#[test]
fn invalid_arguments_cause_exit_code_64_and_a_message() {
    for (words, said) in [
        (vec![], "no command"),
        (vec!["dance"], "no command \"dance\""),
        (vec!["course"], "no replica id"),
        (vec!["course", "0001"], "no socket file 0001"),
        (vec!["course", "50000", "000G"], "four hex digits"),
        (vec!["course", "50000", "0001", "0001"], "twice"),
    ] {
        let output = run(&words);
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(64), "{words:?}: {stderr}");
        assert!(stderr.contains(said) && stderr.lines().count() == 1, "{words:?}: {stderr}");
        assert!(output.stdout.is_empty(), "{words:?}");
    }
}

#[test]
fn help_and_version_go_to_stdout() {
    let help = run(&["--help"]);
    assert!(help.status.success() && String::from_utf8_lossy(&help.stdout).contains("Usage: quorate"));
    assert!(run(&["--version"]).stdout.starts_with(b"quorate "));
}

#[test]
fn malformed_messages_are_logged_once_per_kind() {
    let (simulator, replica) = connect(&[]);
    let huge = "x".repeat(60_000);
    for garbage in [
        "",
        "\u{0}",
        "{",
        "[]",
        "null",
        &huge,
        r#"{"src":"0015","dst":"0001","leader":"FFFF","type":"dance","MID":"A"}"#,
        r#"{"src":"0015","dst":"0009","leader":"FFFF","type":"get","MID":"A","key":"k"}"#,
        r#"{"src":"zzzz","dst":"0001","leader":"FFFF","type":"get","MID":"A","key":"k"}"#,
        r#"{"src":"0015","dst":"0001","leader":"FFFF","type":"get","MID":"A"}"#,
        r#"{"src":"0002","dst":"0001","leader":"FFFF","type":"append","raft":"%%%"}"#,
        r#"{"src":"0002","dst":"0001","leader":"FFFF","type":"append","raft":"/////////////////////w"}"#,
    ] {
        for _ in 0..3 {
            simulator.send(garbage.as_bytes()).expect("the socket accepts the request");
        }
    }
    // A single replica soon becomes leader. It must still execute requests.
    let head = r#""src":"0015","dst":"0001","leader":"FFFF""#;
    let put = format!(r#"{{{head},"type":"put","MID":"B","key":"k","value":"v"}}"#);
    let answer = request(&simulator, &put);
    assert_eq!(answer, r#"{"src":"0001","dst":"0015","leader":"0001","type":"ok","MID":"B"}"#);
    let (out, err) = kill(replica);
    assert_eq!(out, "", "nothing is written to stdout");
    assert_eq!(err.lines().count(), 6, "six kinds, a line each:\n{err}");
}

#[test]
fn a_repeated_request_is_executed_once() {
    let (simulator, _replica) = connect(&[]);
    let message = |kind: &str, mid: &str, value: &str| {
        let head = r#""src":"0015","dst":"0001","leader":"FFFF","key":"k""#;
        format!(r#"{{{head},"type":"{kind}","MID":"{mid}","value":"{value}"}}"#)
    };
    assert!(request(&simulator, &message("put", "A", "old")).contains("ok"));
    assert!(request(&simulator, &message("put", "B", "new")).contains("ok"));
    assert!(
        request(&simulator, &message("put", "A", "old")).contains("ok"),
        "the retry is answered as before"
    );
    assert!(
        request(&simulator, &message("get", "C", "")).contains(r#""value":"new""#),
        "and changes nothing"
    );
}

#[test]
fn a_replica_exits_when_its_simulator_is_gone() {
    let (simulator, mut replica) = connect(&["0002", "0000"]);
    drop(simulator);
    let give_up = Instant::now() + TIMEOUT;
    while replica.0.try_wait().expect("a child").is_none() {
        assert!(Instant::now() < give_up, "it still runs");
        std::thread::sleep(Duration::from_millis(20));
    }
    assert!(replica.0.wait().expect("a child").success());
}

#[test]
fn a_stream_socket_is_detected_and_messages_end_with_line_feeds() {
    check_stream_socket(&[]);
    check_stream_socket(&[("TEST_PORTABLE", "1")]);
}

fn check_stream_socket(variables: &[(&str, &str)]) {
    let folder = Folder::new("course-stream");
    let listener = UnixListener::bind(folder.path("0001")).expect("a socket file");
    let mut replica = start(quorate(&["course", "0001"]).envs(variables.to_vec()).current_dir(&folder.0));
    let (mut stream, _) = listener.accept().expect("the replica connects");
    let get = r#"{"src":"0015","dst":"0001","leader":"FFFF","type":"get","MID":"A","key":"k"}"#;
    let (head, tail) = get.split_at(40);
    stream.write_all(head.as_bytes()).expect("the socket accepts the request");
    stream.flush().expect("the socket accepts the request");
    std::thread::sleep(Duration::from_millis(20));
    stream.write_all(format!("{tail}\n").as_bytes()).expect("the socket accepts the request");
    let mut answer = String::new();
    let mut lines = BufReader::new(stream.try_clone().expect("a second handle"));
    lines.read_line(&mut answer).expect("a reply");
    assert!(answer.contains(r#""MID":"A""#) && answer.ends_with("}\n"), "{answer}");
    drop((stream, lines));
    assert!(replica.0.wait().expect("a child").success(), "the end of the stream is the end of the run");
}

#[test]
fn stored_random_configs_pass_in_every_dialect() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let replica = root.join("tests/course/replica_under_test");
    let mut command = Command::new("python3");
    command
        .current_dir(root)
        .args(["run.py", "random", "--short", "--dialect", "mixed", "--jobs", "4", "--replica"])
        .arg(replica)
        .env("QUORATE_UNDER_TEST", env!("CARGO_BIN_EXE_quorate"));
    let output = command.output().expect("python3 is installed");
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{stdout}\n{stderr}");
    assert!(stdout.contains("Passed 8 out of 8"), "{stdout}");
}
