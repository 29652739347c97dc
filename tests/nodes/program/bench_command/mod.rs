//! `quorate bench` with a real cluster, and with a fake server that injects faults.

mod fake;

use std::process::{Command, Output, Stdio};
use std::thread;
use std::time::Duration;

use quorate_test_support::{folder, nodes};
use serde_json::Value;

use fake::{Fake, Fault};
use folder::Folder;
use nodes::Nodes;

fn addresses(nodes: &Nodes) -> Vec<String> {
    (1..=nodes.size).map(|id| nodes.socket(id).display().to_string()).collect()
}

fn command(addresses: &[String], line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.arg("bench").args(addresses).args(line.split_whitespace()).stdin(Stdio::null());
    command
}

fn run(addresses: &[String], line: &str) -> Output {
    command(addresses, line).output().expect("the program can be started")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).expect("the output is text")
}

/// Runs `quorate bench --json` and returns the report and the exit code. Every request must be counted once.
fn measure(addresses: &[String], line: &str) -> (Value, Option<i32>) {
    let output = run(addresses, &format!("{line} --json"));
    let report = text(&output.stdout);
    let report: Value = serde_json::from_str(&report)
        .unwrap_or_else(|error| panic!("{line}: {error}: {report}{}", text(&output.stderr)));
    let parts = ["answered", "refused", "uncertain", "failed", "unknown"].map(|name| number(&report, name));
    assert_eq!(number(&report, "sent"), parts.iter().sum::<u64>(), "{report:#}");
    (report, output.status.code())
}

fn number(report: &Value, name: &str) -> u64 {
    report[name].as_u64().unwrap_or_else(|| panic!("{name} is not a number: {report:#}"))
}

/// Starts a fake server with the faults that `choose_fault` returns.
fn fake(
    folder: &Folder,
    choose_fault: impl Fn(u64, &[String]) -> Option<Fault> + Send + Sync + 'static,
) -> [String; 1] {
    Fake::start(&folder.path("fake"), choose_fault);
    [folder.path("fake")]
}

#[test]
fn a_real_cluster_is_linearizable() {
    let nodes = Nodes::new("bench-real", 3).started();
    for line in [
        "--mix set=1,get=1 --keys 50 --fill --clients 12 --requests 6000 --check",
        "--mix set=1,get=2,incr=1 --keys 200 --clients 9 --pipeline 8 --requests 6000 --check --value 16-300",
        "--mix set=1,get=1 --keys 50 --clients 4 --pipeline 2 --requests 500 --check --wait 1",
        "--mix set,get --distribution zipf --keys 300 --rate 2000 --seconds 1.5 --warmup 0.2 --check",
    ] {
        let (report, code) = measure(&addresses(&nodes), line);
        assert_eq!(report["check"]["verdict"], "linearizable", "{line}: {report:#}");
        assert_eq!((code, number(&report, "lost_connections")), (Some(0), 0), "{line}: {report:#}");
        // An election or a slow disk causes temporary errors.
        assert!(2 * number(&report, "answered") > number(&report, "sent"), "{line}: {report:#}");
    }
}

#[test]
fn wait_aof_follows_only_writes_and_decides_their_result() {
    for (reply, is_stored) in [("*2\r\n:1\r\n:2\r\n", true), ("-ERR no append-only file\r\n", false)] {
        let folder = Folder::new("bench-wait-aof");
        let server = fake(&folder, move |_, words| match words.join(" ").as_str() {
            "WAIT 2 0" => Some(Fault::Say(":2\r\n")),
            "WAITAOF 1 2 0" => Some(Fault::Say(reply)),
            _ => None,
        });
        let (report, _) =
            measure(&server, "--mix set,get,incr --clients 2 --pipeline 4 --requests 200 --wait-aof 2");
        let reads = number(&report["operations"]["get"], "sent");
        assert_eq!(number(&report, "answered"), if is_stored { 200 } else { reads }, "{report:#}");
    }
}

#[test]
fn an_open_loop_sends_all_scheduled_requests() {
    let nodes = Nodes::new("bench-rate", 3).started();
    let (report, code) =
        measure(&addresses(&nodes), "--rate 500 --seconds 2 --warmup 0.5 --mix set=1,ping=1");
    assert_eq!((code, number(&report, "sent"), number(&report, "unsent")), (Some(0), 1_000, 0));
    let kinds = report["operations"].as_object().expect("an object");
    assert_eq!(kinds.keys().collect::<Vec<_>>(), ["ping", "set"]);
}

#[test]
fn only_requests_in_flight_are_unknown_after_a_crash() {
    let mut nodes = Nodes::new("bench-dies", 3).started();
    let addresses = addresses(&nodes);
    let load = thread::spawn(move || {
        measure(&addresses, "--mix set,get --keys 100 --seconds 6 --clients 9 --check")
    });
    thread::sleep(Duration::from_secs(3));
    nodes.kill(2);
    let (report, code) = load.join().expect("it does not panic");
    assert_eq!((code, &report["check"]["verdict"]), (Some(0), &Value::from("linearizable")), "{report:#}");
    // A client can connect again before the system has closed the listener of the killed process.
    let lost = number(&report, "lost_connections");
    assert!(lost >= 3 && number(&report, "unknown") <= lost, "{report:#}");
    assert!(report["first_loss"].as_str().expect("a reason").contains("c2: "), "{report:#}");
}

#[test]
fn stale_reads_are_detected() {
    let folder = Folder::new("bench-stale");
    let stale =
        |count: u64, words: &[String]| (words[0] == "GET" && count % 50 == 49).then_some(Fault::Stale);
    let output = run(&fake(&folder, stale), "--mix set,get --keys 5 --clients 4 --requests 4000 --check");
    let printed = text(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{printed}");
    assert!(
        printed.contains("NOT LINEARIZABLE") && printed.contains("no order explains the replies"),
        "{printed}"
    );
    assert!(printed.contains(":key:00000000000") && printed.contains("GET check-"), "{printed}");
}

#[test]
fn lost_writes_are_detected() {
    let folder = Folder::new("bench-forgotten");
    let forgetful = |count: u64, words: &[String]| {
        (["SET", "INCR"].contains(&words[0].as_str()) && count % 50 == 49).then_some(Fault::Pretend)
    };
    for mix in ["set,get", "incr"] {
        let line = format!("--mix {mix} --keys 5 --clients 4 --requests 4000 --check");
        let (report, code) = measure(&fake(&folder, forgetful), &line);
        assert_eq!((code, &report["check"]["verdict"]), (Some(1), &Value::from("violated")), "{report:#}");
    }
}

#[test]
fn damaged_values_are_detected() {
    let folder = Folder::new("bench-damaged");
    let damage =
        |count: u64, words: &[String]| (words[0] == "GET" && count % 50 == 49).then_some(Fault::Damage);
    let (report, code) =
        measure(&fake(&folder, damage), "--mix set,get --keys 5 --requests 4000 --value 64 --check");
    assert_eq!((code, &report["check"]["verdict"]), (Some(1), &Value::from("violated")), "{report:#}");
    assert!(report["check"]["detail"].as_str().expect("a text").contains("never written"), "{report:#}");
}

#[test]
fn requests_on_closed_connections_are_unknown() {
    let folder = Folder::new("bench-closes");
    let closing = |count: u64, _: &[String]| (count % 400 == 399).then_some(Fault::Close);
    let (report, code) = measure(
        &fake(&folder, closing),
        "--mix set,get --keys 20 --clients 8 --pipeline 4 --requests 8000 --check",
    );
    assert_eq!((code, number(&report, "sent")), (Some(0), 8_000));
    assert!(number(&report, "lost_connections") >= 10, "{report:#}");
    assert!(number(&report, "unknown") >= number(&report, "lost_connections"), "{report:#}");
    assert_eq!(report["check"]["verdict"], "linearizable", "{report:#}");
}

#[test]
fn errors_are_counted_by_code() {
    let folder = Folder::new("bench-refuses");
    let refusing = |count: u64, _: &[String]| match count % 10 {
        3 => Some(Fault::Say("-TRYAGAIN nothing was done: no leader\r\n")),
        6 => Some(Fault::Say("-UNCERTAIN it may have been done\r\n")),
        8 => Some(Fault::Say("-ERR no\r\n")),
        9 => Some(Fault::Say("*0\r\n")),
        _ => None,
    };
    let line = "--mix set,get --keys 20 --clients 1 --requests 1000 --check";
    let (report, code) = measure(&fake(&folder, refusing), line);
    assert_eq!((code, &report["check"]["verdict"]), (Some(0), &Value::from("linearizable")), "{report:#}");
    let counts = ["answered", "refused", "uncertain", "failed"].map(|name| number(&report, name));
    assert_eq!(counts, [600, 100, 100, 200]);
    let codes =
        ["TRYAGAIN", "UNCERTAIN", "ERR", "(another type)"].map(|code| number(&report["errors"], code));
    assert_eq!(codes, [100; 4]);
}

#[test]
fn fragmented_replies_are_parsed() {
    let folder = Folder::new("bench-pieces");
    let pieces = |_: u64, _: &[String]| Some(Fault::InPieces);
    let line = "--mix set,get,incr,ping --keys 20 --clients 3 --pipeline 7 --requests 700 --check";
    let (report, code) = measure(&fake(&folder, pieces), line);
    assert_eq!((code, number(&report, "answered")), (Some(0), 700), "{report:#}");
    assert_eq!(report["check"]["verdict"], "linearizable");
}

#[test]
fn fill_writes_every_key_before_the_measurement() {
    let folder = Folder::new("bench-fill");
    let line = "--mix get --keys 3000 --fill --clients 7 --requests 3000 --distribution sequential";
    let (report, code) = measure(&fake(&folder, |_, _| None), line);
    let get = &report["operations"]["get"];
    assert_eq!((code, number(get, "answered"), number(get, "misses")), (Some(0), 3_000, 0), "{report:#}");
    let without = measure(&fake(&folder, |_, _| None), &line.replace("--fill", ""));
    assert_eq!(number(&without.0["operations"]["get"], "misses"), 3_000);
}

/// If the server stalls once, all requests that were scheduled in that time have long latencies. In a closed
/// loop, only one request would (coordinated omission).
#[test]
fn an_open_loop_includes_the_delay_of_scheduled_requests() {
    let folder = Folder::new("bench-stall");
    let stalling = |count: u64, _: &[String]| (count == 100).then_some(Fault::Stall(Duration::from_secs(1)));
    let (report, _) = measure(&fake(&folder, stalling), "--rate 200 --seconds 2 --clients 1 --mix ping");
    assert_eq!(number(&report, "sent"), 400);
    let p90 = report["latency_us"]["p90"].as_f64().expect("a number");
    assert!(p90 > 300_000.0, "200 of 400 requests were due during the pause: {report:#}");
}

#[test]
fn a_run_ends_when_no_server_answers_any_more() {
    let folder = Folder::new("bench-abandoned");
    let dying = |count: u64, _: &[String]| (count > 100).then_some(Fault::Close);
    let output = run(&fake(&folder, dying), "--seconds 1000 --clients 2");
    let printed = text(&output.stderr);
    assert_eq!(output.status.code(), Some(74), "{printed}");
    assert!(printed.contains("all connections were lost"), "{printed}");
}

#[test]
fn an_interrupted_run_prints_its_result() {
    let folder = Folder::new("bench-interrupted");
    let mut command = command(&fake(&folder, |_, _| None), "--seconds 1000 --clients 2 --json");
    let child = command.stdout(Stdio::piped()).spawn().expect("the program can be started");
    thread::sleep(Duration::from_secs(3));
    let kill = Command::new("kill").args(["-INT", &child.id().to_string()]).status();
    assert!(kill.expect("kill is installed").success());
    let output = child.wait_with_output().expect("it ends");
    let report: Value = serde_json::from_slice(&output.stdout).expect("it is JSON");
    assert_eq!((output.status.code(), &report["ended_early"]), (Some(0), &Value::from(true)));
    assert!(number(&report, "answered") > 0);
}

#[test]
fn the_table_shows_the_kind_of_loop_and_the_cpu_time() {
    let folder = Folder::new("bench-table");
    let output = run(&fake(&folder, |_, _| None), "--requests 2000 --clients 3 --mix set=1,get=1");
    let printed = text(&output.stdout);
    for part in
        ["closed loop", "p99.9", "\nset ", "\nget ", "\nall ", "\nrequests    2000 sent: 2000 answered"]
    {
        assert!(printed.contains(part), "{part:?}: {printed}");
    }
    assert!(output.stderr.is_empty(), "progress is only printed on terminals: {}", text(&output.stderr));
}

#[test]
fn invalid_arguments_and_missing_servers_have_different_exit_codes() {
    let folder = Folder::new("bench-wrong");
    for (line, part) in [
        ("--clients 0", "--clients is \"0\""),
        ("--nonsense", "there is no option --nonsense"),
        ("--check --requests 5000000", "the maximum is 4000000"),
    ] {
        let output = run(&[folder.path("nobody")], line);
        let printed = text(&output.stderr);
        assert_eq!(output.status.code(), Some(64), "{printed}");
        assert!(printed.contains(part) && printed.contains("(see 'quorate help bench')"), "{printed}");
    }
    let nobody = run(&[folder.path("nobody")], "--seconds 1");
    assert_eq!(nobody.status.code(), Some(74));
    assert!(text(&nobody.stderr).contains("cannot use unix:"), "{}", text(&nobody.stderr));
    let other = |_: u64, _: &[String]| Some(Fault::Say("HTTP/1.1 400 Bad Request\r\n"));
    let no_redis = run(&fake(&folder, other), "--seconds 1 --clients 2");
    assert_eq!(no_redis.status.code(), Some(74), "{}", text(&no_redis.stdout));
    assert!(text(&no_redis.stderr).contains("is this a Redis port?"), "{}", text(&no_redis.stderr));
}
