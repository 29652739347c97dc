//! The RDB file: who writes it, and when it replaces the data of the node.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::{Duration, SystemTime};

use super::{Client, Reply, Server, Volume, rdb, run, wait_until};
use crate::disks::full_disk::Mount;
use crate::helpers::redis::{Redis, Release};
use crate::migration::stream_forms;
use crate::nodes::is_root;

/// Sends SHUTDOWN with these options, and returns the exit code.
pub(super) fn stop(volume: &Volume, mut server: Server, options: &str) -> Option<i32> {
    volume.cli(&format!("shutdown {options}"));
    server.0.wait().expect("it was started").code()
}

pub(super) fn read(volume: &Volume, name: &str) -> Vec<u8> {
    fs::read(volume.path(name)).expect("it exists")
}

pub(super) fn contains(volume: &Volume, name: &str, text: &str) -> bool {
    fs::read(volume.path(name)).is_ok_and(|it| it.windows(text.len()).any(|part| part == text.as_bytes()))
}

pub(super) fn succeed(client: &mut Client, lines: &[&str]) {
    lines.iter().for_each(|line| assert!(!run(client, line).is_error(""), "{line}"));
}

/// Waits until new files get a later time than the last write.
pub(super) fn await_file_clock(volume: &Volume, client: &mut Client) {
    succeed(client, &["PING"]);
    let later = SystemTime::now() + Duration::from_millis(2);
    wait_until("the clock has advanced", || {
        volume.write("clock", "x");
        volume.path("clock").metadata().and_then(|it| it.modified()).expect("it exists") > later
    });
}

/// An RDB file with one list of 6 MiB.
fn long_list() -> Vec<u8> {
    let element = [&[0x50, 0][..], &[b'x'; 4096]].concat();
    [&b"REDIS0010\x01\x04list\x46\0"[..], &element.repeat(0x600), &[0xff], &[0; 8]].concat()
}

#[test]
fn the_file_has_the_listpacks_of_the_replaced_server() {
    for release in [Release::Redis7, Release::Redis8, Release::Valkey9] {
        let volume = Volume::new("redis-listpacks");
        let Some(redis) = Redis::start_release(release, &volume.0.0, &[]) else { continue };
        stream_forms::fill(&mut redis.loaded_client());
        succeed(&mut redis.client(), &["SAVE"]);
        drop(redis);

        let (server, mut client) = volume.start("");
        stream_forms::check(&mut client);
        assert_eq!(stop(&volume, server, ""), Some(0));
        assert!(!volume.log().contains("can crash"), "{}", volume.log());

        let redis = Redis::start_release(release, &volume.0.0, &[]).expect("it is installed");
        stream_forms::check(&mut redis.loaded_client());
    }
}

#[test]
fn a_save_for_an_unknown_server_names_the_keys_that_depend_on_it() {
    let volume = Volume::new("redis-unknown-listpacks");
    let (_server, mut client) = volume.start("");
    stream_forms::fill(&mut client);

    succeed(&mut client, &["SAVE"]);
    assert!(volume.log().contains(stream_forms::NAMED_KEY), "{}", volume.log());
}

#[test]
fn a_save_names_a_search_index_and_a_restart_keeps_it() {
    let volume = Volume::new("redis-search");
    let (server, mut client) = volume.start("");
    succeed(&mut client, &["FT.CREATE books SCHEMA year NUMERIC", "HSET book year 1990", "SAVE"]);
    assert!(volume.log().contains("lacks the search index \"books\""), "{}", volume.log());
    assert_eq!(stop(&volume, server, "save"), Some(0));

    let (_server, mut client) = volume.start("");
    let found = run(&mut client, "FT.SEARCH books @year:[1990] NOCONTENT");
    assert_eq!(found, Reply::Array(vec![Reply::Integer(1), Reply::bulk("book")]));
}

#[test]
fn the_file_is_written_when_redis_writes_it() {
    let volume = Volume::new("redis-saves");
    let (server, mut client) = volume.start("--dbfilename a.rdb --save 900 1 --save 800 2");
    let directory = volume.0.0.display();
    let expected = format!("dir\n{directory}\ndbfilename\na.rdb\nsave\n900 1 800 2\n");
    assert_eq!(volume.cli("config get dir dbfilename save").1, expected);
    succeed(&mut client, &["SET a first", "CLIENT PAUSE 900000 WRITE", "SAVE", "CLIENT UNPAUSE"]);
    assert!(contains(&volume, "a.rdb", "first"));
    succeed(&mut client, &["SET a second", "BGSAVE"]);
    wait_until("it has ended", || volume.cli("info persistence").1.contains("rdb_bgsave_in_progress:0"));
    assert!(contains(&volume, "a.rdb", "second"));
    succeed(&mut client, &["SET a third"]);
    assert_eq!(client.run(&["CONFIG", "SET", "save", "0 1"]), Reply::ok());
    wait_until("it saves by itself", || contains(&volume, "a.rdb", "third"));
    succeed(&mut client, &["CONFIG SET save ", "SET a fourth"]);
    assert_eq!(stop(&volume, server, ""), Some(0));
    assert!(contains(&volume, "a.rdb", "fourth"));
}

#[test]
fn the_format_is_the_oldest_that_holds_the_data() {
    for (name, expiring) in [(&b"\x09redis-ver"[..], "REDIS0012"), (b"\x0avalkey-ver", "VALKEY080")] {
        let volume = Volume::new("redis-formats");
        volume.write("dump.rdb", [b"REDIS0011\xfa", name, b"\x018\xff\0\0\0\0\0\0\0\0"].concat());
        let (_server, mut client) = volume.start("");
        for (line, header) in [
            ("HSET h field v", "REDIS0010"),
            ("HEXPIRE h 9000 FIELDS 1 field", expiring),
            ("XADD s IDMP producer message * a b", "REDIS0013"),
        ] {
            succeed(&mut client, &[line, "SAVE"]);
            assert!(
                contains(&volume, "dump.rdb", header) && contains(&volume, "dump.rdb", "field"),
                "{line}"
            );
            assert_eq!(volume.cli("--rdb copy").0, 0);
            assert_eq!(read(&volume, "copy"), read(&volume, "dump.rdb"));
        }
        assert!(contains(&volume, "dump.rdb", "producer"));
        // Without fields that expire, SYNC sends its header before it has seen the stream.
        succeed(&mut client, &["DEL h"]);
        fs::set_permissions(volume.path("copy"), fs::Permissions::from_mode(0o600)).expect("it exists");
        assert_eq!(volume.cli("--rdb copy").0, 0);
        assert_eq!(volume.path("copy").metadata().expect("it exists").permissions().mode() & 0o777, 0o600);
        assert!(contains(&volume, "copy", "REDIS0010") && contains(&volume, "copy", "producer"));
    }
}

/// Each history follows a SAVE, a copy of the file, and another write. `None`: the next start is refused.
#[test]
fn a_file_replaces_the_data_only_if_its_author_can_have_known_all_writes() {
    for (options, history, expected) in [
        ("", "kill", Some("later")),
        ("", "kill copy-volume", Some("later")),
        ("", "download write kill", Some("last")),
        ("", "stop restore", Some("saved")),
        ("--appendonly yes", "stop restore", Some("saved")),
        ("", "nosave restore", Some("saved")),
        ("--appendonly yes", "nosave restore", Some("later")),
        ("--appendonly yes", "nosave restore start write stop", Some("last")),
        ("", "save restore stop", Some("later")),
        ("", "kill touch", Some("later")),
        ("--appendonly yes", "restore stop", Some("later")),
        ("--appendonly yes --appendfilename dump.rdb", "stop start write stop", Some("last")),
        ("--save 900 1", "save restore write stop", Some("last")),
        ("", "save restore write stop", Some("last")),
        ("", "stop redis", Some("redis")),
        ("", "kill restore", None),
        ("", "nosave redis", None),
        ("", "stop start write kill redis", None),
    ] {
        let volume = Volume::new("redis-histories");
        let (server, mut client) = volume.start(options);
        succeed(&mut client, &["SET source saved", "SAVE", "SET source later"]);
        let (backup, mut server) = (read(&volume, "dump.rdb"), Some(server));
        await_file_clock(&volume, &mut client);
        for step in history.split(' ') {
            let mut end = |options| stop(&volume, server.take().expect("it runs"), options);
            match step {
                "stop" => assert_eq!(end(""), Some(0), "{}", volume.log()),
                "nosave" => assert_eq!(end("nosave"), Some(0)),
                "kill" => server = None,
                "start" => server = Some(volume.start(options).0),
                "save" => succeed(&mut client, &["SAVE"]),
                "touch" => {
                    fs::hard_link(volume.path("dump.rdb"), volume.path("link")).expect("it exists");
                    fs::remove_file(volume.path("link")).expect("it exists");
                }
                "write" => assert_eq!(volume.cli("set source last").1, "OK\n"),
                "restore" => volume.write("dump.rdb", &backup),
                "redis" => volume.write("dump.rdb", rdb(0, "redis")),
                "download" => assert_eq!(volume.cli("--rdb dump.rdb").0, 0),
                _ => {
                    let script = "mkdir old && mv quorate dump.rdb old && cp -r old/* .";
                    let copied = Command::new("sh").args(["-c", script]).current_dir(&volume.0.0).status();
                    assert!(copied.expect("it starts").success());
                }
            }
        }
        let Some(expected) = expected else {
            volume.check_refusal(options, 1, "its last writes would be lost");
            continue;
        };
        let (_server, mut client) = volume.start(options);
        assert_eq!(run(&mut client, "GET source"), Reply::bulk(expected), "{history}");
        let is_replaced = matches!(expected, "saved" | "redis");
        assert_eq!(volume.path("quorate.previous/identity").exists(), is_replaced, "{history}");
    }
}

#[test]
fn a_backup_job_neither_reverts_writes_nor_prevents_a_start() {
    for (script, expected, is_killed) in [
        ("touch dump.rdb", "later", false),
        ("touch dump.rdb && cp dump.rdb copy", "last", true),
        ("mv download dump.rdb", "last", false),
        ("cat download > dump.rdb", "last", true),
    ] {
        let volume = Volume::new("redis-backup-jobs");
        let (server, mut client) = volume.start("");
        succeed(&mut client, &["SET a saved", "SAVE", "SET a later"]);
        await_file_clock(&volume, &mut client);
        if script.contains("download") {
            assert_eq!(volume.cli("--rdb download").0, 0);
        }
        // A node that has seen a half-written file looks again only after a pause, and not at the next write.
        let job = format!("kill -STOP {0} && {script} && kill -CONT {0}", server.0.id());
        let status = Command::new("sh").args(["-c", &job]).current_dir(&volume.0.0).status();
        assert!(status.expect("it starts").success());
        if expected == "last" {
            await_file_clock(&volume, &mut client);
            succeed(&mut client, &["SET a last"]);
        }
        if is_killed {
            drop(server);
        } else {
            assert_eq!(stop(&volume, server, ""), Some(0), "{script}");
        }
        let (_server, mut client) = volume.start("");
        assert_eq!(run(&mut client, "GET a"), Reply::bulk(expected), "{script}");
    }
}

#[test]
fn one_command_writes_the_files_after_a_kill() {
    let volume = Volume::new("redis-save-only");
    let (server, mut client) = volume.start("--appendonly yes");
    succeed(&mut client, &["SET a confirmed"]);
    drop(server);
    assert!(contains(&volume, "appendonly.aof", "REDIS_SAVE_ONLY=yes"));
    // Redis does this before it fails.
    volume.write("appendonlydir/appendonly.aof.manifest", "file appendonly.aof seq 1 type b\n");
    fs::rename(volume.path("appendonly.aof"), volume.path("appendonlydir/appendonly.aof"))
        .expect("it exists");
    let mut command = volume.command("redis-server", "--port 0 --unixsocket s --appendonly yes");
    assert!(command.env("REDIS_SAVE_ONLY", "yes").output().expect("it starts").status.success());
    assert!(contains(&volume, "appendonly.aof", "confirmed") && !volume.path("appendonlydir").exists());
}

#[test]
fn that_command_fails_without_the_name_of_a_file() {
    let volume = Volume::new("redis-save-nowhere");
    volume.write("redis.conf", "dbfilename ''");
    succeed(&mut volume.start("--include redis.conf").1, &["SET a confirmed"]);
    let mut command = volume.command("redis-server", "redis.conf --port 0 --unixsocket s");
    assert_eq!(command.env("REDIS_SAVE_ONLY", "yes").output().expect("it starts").status.code(), Some(74));
}

#[test]
fn a_copy_of_the_last_save_outlasts_the_next_save() {
    let volume = Volume::new("redis-kept-copy");
    let (server, mut client) = volume.start("");
    succeed(&mut client, &["SET a deleted", "SAVE", "DEL a"]);
    await_file_clock(&volume, &mut client);
    volume.write("backup", read(&volume, "dump.rdb"));
    fs::rename(volume.path("backup"), volume.path("dump.rdb")).expect("it exists");
    assert_eq!(stop(&volume, server, ""), Some(0));
    assert!(contains(&volume, "dump.rdb.replaced", "deleted"));
}

#[test]
fn an_export_beside_a_node_of_the_last_release_is_kept_and_not_loaded() {
    let volume = Volume::new("redis-old-export");
    let (server, mut client) = volume.start("");
    succeed(&mut client, &["SET a exported", "SAVE", "SET a later"]);
    drop(server);
    fs::remove_file(volume.path("quorate/rdb-file")).expect("it exists");
    let (server, mut client) = volume.start("");
    assert_eq!(run(&mut client, "GET a"), Reply::bulk("later"));
    assert!(volume.log().contains("is not loaded"), "{}", volume.log());
    assert_eq!(stop(&volume, server, ""), Some(0));
    assert!(contains(&volume, "dump.rdb.replaced", "exported") && contains(&volume, "dump.rdb", "later"));
}

#[test]
fn keys_are_imported_only_if_they_fit_and_are_saved_without_a_copy() {
    let (volume, file) = (Volume::new("redis-fit"), long_list());
    let key = &file[9..file.len() - 9];
    let three = [&file[..9], key, &[0xfe, 1], key, &[0xfe, 2], &file[9..]].concat();
    volume.write("dump.rdb", &three);
    volume.check_refusal("QUORATE_MEMORY_BUDGET=32m", 1, "Give the node");
    assert!(read(&volume, "dump.rdb") == three);
    volume.write("dump.rdb", &file);
    volume.check_refusal("--maxmemory 5mb --maxmemory-policy volatile-lru", 1, "Raise maxmemory");
    let (_server, mut client) = volume.start("QUORATE_MEMORY_BUDGET=32m");
    succeed(&mut client, &["SET a 1", "SAVE"]);
    assert!(volume.log().contains("clients wait"), "{}", volume.log());
    assert!(read(&volume, "dump.rdb").len() > file.len());
}

#[test]
fn the_file_leaves_the_node_its_disk_space() {
    let outer = Volume::new("redis-disk");
    let volume = Volume(super::Folder(outer.path("disk")));
    let mount = is_root("a file system of one's own").then(|| Mount::new(&volume.0.0, 31));
    let Some(_mount) = mount.flatten() else { return };
    volume.write("dump.rdb", long_list());
    volume.write("ballast", vec![1; 4 << 20]);
    volume.check_refusal("", 1, "Add disk space");
    volume.write("ballast", "");
    let (server, mut client) = volume.start("");
    assert!(run(&mut client, "SAVE").is_error("ERR cannot save"));
    assert!(volume.cli("info persistence").1.contains("rdb_last_bgsave_status:err"));
    assert!(!volume.path("dump.rdb").exists() && !volume.path("dump.rdb.saving").exists());
    fs::remove_dir_all(volume.path("before-quorate")).expect("it exists");
    succeed(&mut client, &["SAVE", "SET a later"]);
    let saved = read(&volume, "dump.rdb");
    assert!(fs::write(volume.path("ballast"), vec![1; 31 << 20]).is_err());
    assert_eq!(stop(&volume, server, "save"), Some(74));
    assert!(read(&volume, "dump.rdb") == saved);
    volume.write("ballast", "");
    let (_server, mut client) = volume.start("");
    assert_eq!(run(&mut client, "GET a"), Reply::bulk("later"));
    succeed(&mut client, &["SETRANGE b 1000000 x"]);
    wait_until("the node has the space of the file", || !volume.path("dump.rdb").exists());
}

#[test]
fn a_failed_restore_leaves_the_data() {
    let volume = Volume::new("redis-failed-restore");
    let (server, mut client) = volume.start("");
    succeed(&mut client, &["SET a kept", "CONFIG SET appendonly yes"]);
    assert_eq!(stop(&volume, server, ""), Some(0));
    volume.write("dump.rdb", &read(&volume, "appendonly.aof")[..12]);
    volume.check_refusal("--appendonly yes", 65, "appendonly.aof and ");
    volume.write("dump.rdb", "");
    for name in ["dump.rdb", "appendonly.aof"] {
        volume.check_refusal("--appendonly yes", 1, "it is empty");
        fs::remove_file(volume.path(name)).expect("it exists");
    }
    let (_server, mut client) = volume.start("--appendonly yes");
    assert_eq!(run(&mut client, "GET a"), Reply::bulk("kept"));
}

#[test]
fn directives_turn_the_file_off() {
    for (directive, line, signal, is_saved) in [
        ("shutdown-on-sigterm nosave now", "PING", "TERM", false),
        ("shutdown-on-sigint nosave", "PING", "INT", false),
        ("shutdown-on-sigint nosave", "PING", "TERM", true),
        ("dbfilename ''", "SAVE", "TERM", false),
    ] {
        let volume = Volume::new("redis-no-file");
        volume.write("redis.conf", directive);
        let (mut server, mut client) = volume.start("--include redis.conf");
        succeed(&mut client, &["SET a 1", line]);
        let sent = Command::new("sh").args(["-c", &format!("kill -{signal} {}", server.0.id())]).status();
        assert!(sent.expect("it starts").success() && server.0.wait().expect("it was started").success());
        assert_eq!(volume.path("dump.rdb").exists(), is_saved, "{directive}");
    }
}

#[test]
fn a_node_with_peers_saves_all_confirmed_writes_or_nothing() {
    let volumes = [Volume::new("redis-member-1"), Volume::new("redis-member-2")];
    let ([first, second], [one, two]) = (&volumes, volumes.each_ref().map(|volume| volume.0.path("p")));
    let peers = format!("QUORATE_PEERS=1=unix:{one},2=unix:{two}");
    let member = |id| format!("--appendonly yes QUORATE_ID={id} QUORATE_ELECTION_TIMEOUT=300 {peers}");
    let (alone, mut client) = first.start("");
    succeed(&mut client, &["SET a old"]);
    drop(alone);
    let (leader, mut client) = first.start(&member(1));
    let line = format!("--port 0 --unixsocket s {}", member(2));
    let learner = second.spawn("redis-server", &line, "");
    succeed(&mut client, &["GET a", &format!("RAFT.ADD 2 unix:{two} LEARNER")]);
    wait_until("it has joined", || second.log().contains("Ready to accept connections"));
    wait_until("it saves", || second.cli("save").1 == "OK\n");
    assert_eq!(stop(second, learner, ""), Some(0));
    assert!(contains(second, "appendonly.aof", "REDIS_SAVE_ONLY=yes"));
    succeed(&mut client, &["SET a missed"]);
    let saved = second.command("redis-server", &line).env("REDIS_SAVE_ONLY", "yes").output();
    assert!(saved.expect("it starts").status.success() && contains(second, "appendonly.aof", "missed"));
    drop(leader);
    let (learner, mut client) = second.start(&member(2));
    assert!(run(&mut client, "SAVE").is_error("ERR cannot save"));
    assert_eq!(stop(second, learner, ""), Some(0));
    assert!(contains(second, "dump.rdb", "missed"));
}
