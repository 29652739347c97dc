//! The static program for arm64 beside this build. qemu runs it as a Cortex-A53, the processor of a
//! Raspberry Pi 3, and ends it at any instruction of a later one.

use std::env;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use quorate_base::prng::Prng;
use quorate_commands::{Flags, generator};
use quorate_store::Store;
use quorate_test_support::folder::Folder;

use crate::client::{Reply, command};
use crate::nodes::{Nodes, wait_until};
use crate::releases::golden::unpack;
use crate::releases::last_release::assert_equal_data;

/// `./run.py package --target aarch64` builds it, and installs qemu.
const PROGRAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/package-aarch64/image/quorate");

const ROUNDS: usize = 10;
const PIPELINES_PER_ROUND: usize = 200;
const PIPELINE_COMMANDS: usize = 50;

/// Processors differ in the sign of NaN, in the order of the two zeros, and in conversions that overflow.
const SPECIAL_NUMBERS: &str =
    "0 -0 1 -1 0.5 inf -inf 5e-324 1e308 2147483648 -2147483649 4294967296 9223372036854775808 -1e19";

/// Calculates with two numbers, and adds every form of the result to a hash.
const CALCULATION: &str = "
    local x, y, name = tonumber(ARGV[1]), tonumber(ARGV[2]), ARGV[3]
    local operators = {add = x * y + x, divide = x / y, remainder = x % y, power = x ^ y, nan = -(x * 0 / 0)}
    local z = operators[name] or math[name](x, y)
    local forms = {redis.call('get', KEYS[1]) or '', z, struct.pack('dfi4I8', z, z, z, z), cmsgpack.pack(z),
        string.format('%.17g %e %d %x', z, z, z, z), bit.tobit(z), math.random(), string.sub('text', z)}
    return redis.call('set', KEYS[1], redis.sha1hex(table.concat(forms, ' ')))";
const OPERATIONS: &str = "add divide remainder power nan acos asin atan atan2 ceil cos cosh deg exp floor \
                          fmod frexp ldexp log log10 max min modf pow rad sin sinh sqrt tan tanh";

/// The shell command that runs the program with the arguments of the shell.
fn emulation() -> String {
    assert!(Path::new(PROGRAM).exists(), "first run: ./run.py package --target aarch64");
    format!("exec qemu-aarch64 -cpu cortex-a53 '{PROGRAM}' \"$@\"")
}

fn pick_word(words: &'static str, prng: &mut Prng) -> &'static str {
    prng.pick(&words.split(' ').collect::<Vec<_>>())
}

fn float(prng: &mut Prng) -> String {
    if prng.chance(300) {
        return pick_word(SPECIAL_NUMBERS, prng).to_owned();
    }
    let exponent = prng.pick(&[-300, -20, -1, -1, 0, 0, 1, 2, 15, 300]);
    format!("{}e{exponent}", decimal(10, prng))
}

/// A number with many digits between `-end` and `end`.
fn decimal(end: u64, prng: &mut Prng) -> String {
    format!("{}{}.{}", prng.pick(&["", "-"]), prng.below(end), prng.below(u64::MAX))
}

/// A write with floats. Results are not overwritten, so that a difference remains until a comparison.
fn float_request(prng: &mut Prng) -> Vec<u8> {
    let [x, y] = [(); 2].map(|()| float(prng));
    let (key, member) = (prng.below(u64::MAX), prng.below(5));
    let place = format!("{} {}", decimal(180, prng), decimal(85, prng));
    let aggregate = pick_word("SUM MIN MAX", prng);
    let line = match prng.below(6) {
        0 => format!("INCRBYFLOAT sum{} {x}", key % 1_000),
        1 => format!("ZADD scores{} {x} {member}", key % 2),
        2 => format!("GEOADD places {place} {member}"),
        3 => format!("GEOSEARCHSTORE {key} places FROMLONLAT {place} BYRADIUS 15000 km STOREDIST"),
        _ => format!("ZUNIONSTORE {key} 2 scores0 scores1 WEIGHTS {x} {y} AGGREGATE {aggregate}"),
    };
    command(&line.split(' ').collect::<Vec<_>>())
}

fn script_request(prng: &mut Prng) -> Vec<u8> {
    command(&["EVAL", CALCULATION, "1", "results", &float(prng), &float(prng), pick_word(OPERATIONS, prng)])
}

/// Sends generated requests. A tenth are scripts, and a tenth other writes with floats.
fn send_round(nodes: &Nodes, prng: &mut Prng) {
    let store = Store::latest();
    let mut commands = generator::commands_without_shards(store.version());
    commands.retain(|it| !it.flags.has(Flags::BLOCKING) && !it.name.starts_with("flush"));
    let mut errors = 0;
    for id in (1..=3).cycle().take(PIPELINES_PER_ROUND) {
        let requests = (0..PIPELINE_COMMANDS).flat_map(|number| match number % 10 {
            0 => script_request(prng),
            1 => float_request(prng),
            _ => command(&generator::accepted(&commands, &store, "", prng).words),
        });
        let mut client = nodes.client(id);
        client.send(&requests.collect::<Vec<u8>>()).unwrap();
        for number in 0..PIPELINE_COMMANDS {
            let reply = client.read_reply().unwrap();
            assert!(number % 10 > 0 || reply == Reply::ok(), "the script returned {reply:?}");
            errors += usize::from(reply.is_error(""));
        }
    }
    assert!(errors < PIPELINES_PER_ROUND * PIPELINE_COMMANDS / 2, "{errors} errors");
}

#[test]
#[ignore = "needs the program for arm64"]
fn a_node_follows_and_leads_two_others_with_equal_data() {
    let (mut nodes, mut prng) = (Nodes::new("arm64", 3).with_election_timeout(20_000), Prng::new(1));
    nodes.set_prelude(&format!("if [ $5 = 1 ]; then {}; fi", emulation()));
    nodes.start_all();
    let process = fs::read_link(format!("/proc/{}/exe", nodes.process(1))).unwrap();
    assert!(process.to_string_lossy().contains("qemu"), "{process:?}");
    for leader in [2, 1].into_iter().cycle().take(ROUNDS) {
        wait_until("the leader has changed", || {
            nodes.client(leader).run(&["RAFT.TRANSFER", &leader.to_string()]);
            nodes.leader() == leader
        });
        send_round(&nodes, &mut prng);
        assert_eq!(nodes.leader(), leader);
        assert_equal_data(&nodes);
        println!("leader {leader}: equal data up to entry {}", nodes.info(1, "compared"));
    }
    // The other program reads the snapshot of the node.
    assert_eq!(nodes.client(1).run(&["SAVE"]), Reply::ok());
    nodes.signal(1, "TERM");
    assert_eq!(nodes.wait_for_exit(1).0, Some(0));
    nodes.set_prelude("true");
    nodes.restart(1);
    assert_eq!(nodes.client(1).run(&["SET", "after", "yes"]), Reply::ok());
    assert_equal_data(&nodes);
}

#[test]
#[ignore = "needs the program for arm64"]
fn the_debian_package_needs_only_packages_of_an_arm64_system() {
    let name = concat!("../quorate_", env!("CARGO_PKG_VERSION"), "_arm64.deb");
    let package = Path::new(PROGRAM).with_file_name(name);
    let output = Command::new("dpkg-deb").arg("--field").arg(package).arg("Depends").output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    let names: Vec<&str> = text.split(',').filter_map(|it| it.split_whitespace().next()).collect();
    assert_eq!(names, ["libc6", "libgcc-s1", "systemd"], "{output:?}");
}

#[test]
#[ignore = "needs the program for arm64"]
fn the_tests_of_the_golden_directories_pass() {
    let folder = Folder::new("arm64");
    let script = folder.path("quorate");
    fs::write(&script, format!("#!/bin/sh\n{}\n", emulation())).unwrap();
    fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();
    let mut tests = Command::new(env::current_exe().unwrap());
    let output =
        tests.args(["::golden::", "--test-threads=1"]).env("QUORATE_PROGRAM", &script).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && !text.contains(" 0 passed"), "{text}");
}

/// The tests of these directories limit the memory of the process, which would include that of qemu.
#[test]
#[ignore = "needs the program for arm64"]
fn the_golden_directories_with_expensive_entries_open() {
    for (name, key, value) in
        [("deep-script", "runs", "1"), ("large-transaction", "before", "yes"), ("unions", "after", "yes")]
    {
        let mut nodes = Nodes::new(name, 1);
        unpack(&format!("4b2a43a5-{name}.tar.gz"), &nodes);
        nodes.set_prelude(&emulation());
        nodes.restart(1);
        assert_eq!(nodes.client(1).run(&["GET", key]), Reply::bulk(value), "{name}");
    }
}
