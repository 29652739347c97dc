//! Lines with more values than their directive takes. Redis 8.8 is the control.

use std::path::Path;
use std::process::Command;

use super::{Release, Reply, Volume, connect, start_redis, wait_until};

/// What `echo 'requirepass secret' >> redis.conf` makes of a last line without a line end, and other slips.
const LINES: [&str; 8] = [
    "appendfsync everysecrequirepass secret",
    "hz 10requirepass secret",
    "hz 10 # tuningrequirepass secret",
    "save 60 10000requirepass secret",
    "latency-tracking-info-percentiles 50 99requirepass secret",
    "search.workers 1requirepass secret",
    "client-output-buffer-limit normal 0 0 0 user default on >secret",
    "syslog-ident my shop",
];

/// Checks that the server ends because of a line, and does not show the password.
fn check_refusal(volume: &Volume, options: &str, stdin: &str, place: &str) {
    let mut server = volume.spawn("redis-server", options, stdin);
    wait_until("it ends", || {
        assert!(!volume.log().contains("Ready to accept"), "it has started with {options}");
        server.0.try_wait().expect("it was started").is_some()
    });

    let log = volume.log();
    assert_eq!(server.0.wait().expect("it has ended").code(), Some(65), "{log}");
    assert!(log.contains(place) && !log.contains("secret"), "{log}");
}

#[test]
fn a_line_with_too_many_values_is_refused_wherever_it_is() {
    let volume = &Volume::new("redis-values");
    for line in LINES {
        volume.write("slip.conf", line);
        for (options, stdin, place) in [
            ("slip.conf --port 0 --unixsocket s", "", "slip.conf, line 1"),
            ("--port 0 --unixsocket s --include *.conf", "", "slip.conf, line 1"),
            ("--port 0 --unixsocket s -", line, "stdin, line 1"),
            (&format!("--port 0 --unixsocket s --{line}"), "", "argument 5"),
        ] {
            check_refusal(volume, options, stdin, place);
        }
    }
}

/// The directives of Redis, each with its default in the syntax of a file.
fn directives_of_redis(volume: &Volume) -> Vec<(String, String)> {
    let _server = start_redis(volume, "--appendonly no");
    let Reply::Array(words) = connect(volume).run(&["CONFIG", "GET", "*"]) else { panic!("no list") };
    let text = |word: &Reply| match word {
        Reply::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        other => panic!("{other:?}"),
    };
    words.chunks(2).map(|pair| (text(&pair[0]), format!("{:?}", text(&pair[1])))).collect()
}

#[test]
#[ignore = "slow"]
fn each_directive_takes_as_many_values_as_in_redis() {
    if !Path::new(&Release::Redis8.program()).exists() {
        return eprintln!("skipped: Redis 8.8 is not installed");
    }
    let volume = &Volume::new("redis-all-values");
    let directives = directives_of_redis(volume);
    assert!(directives.len() > 200);

    let defaults: Vec<String> = directives.iter().map(|(name, value)| format!("{name} {value}")).collect();
    volume.write("redis.conf", defaults.join("\n"));
    let converted = volume.command("quorate", "import-config redis.conf").output().expect("it starts");
    let error = String::from_utf8_lossy(&converted.stderr);
    assert!(!error.contains("a comment needs its own line"), "{error}");

    // Any word can be the name of a host.
    for (name, value) in directives.iter().filter(|(name, _)| name != "bind") {
        volume.write("redis.conf", format!("{name} {value} # arequirepass secret"));
        let mut redis = Command::new(Release::Redis8.program());
        redis.args(["redis.conf", "--port", "0", "--unixsocket", "missing/s"]).current_dir(volume.path(""));
        let control = redis.output().expect("it is installed");
        let text = String::from_utf8_lossy(&[control.stdout, control.stderr].concat()).into_owned();
        assert!(text.contains("at line 1") || text.contains("odule"), "{name}: {text}");

        check_refusal(volume, "redis.conf --port 0 --unixsocket s", "", "redis.conf, line 1");
    }
}
