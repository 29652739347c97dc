//! The RDB file is a restore only if it has changed while the node was cleanly stopped.

use std::fs;
use std::process::Command;

use super::dumps::{await_file_clock, contains, read, stop, succeed};
use super::{Reply, Server, Volume, command, rdb, run, wait_until};

const BOTH_MODES: [&str; 2] = ["", "--appendonly yes"];

fn shell(volume: &Volume, script: &str) {
    let status = Command::new("sh").args(["-ec", script]).current_dir(&volume.0.0).status();
    assert!(status.expect("it starts").success(), "{script}");
}

/// Ends a server with `kill`, or with this option of SHUTDOWN.
fn end(volume: &Volume, server: Server, how: &str) {
    if how != "kill" {
        assert_eq!(stop(volume, server, how), Some(0), "{}", volume.log());
    }
}

/// Starts a server, and checks the key `source`.
fn start_with(volume: &Volume, options: &str, expected: &str) -> Server {
    let (server, mut client) = volume.start(options);
    assert_eq!(run(&mut client, "GET source"), Reply::bulk(expected), "{}", volume.log());
    server
}

fn set(volume: &Volume, value: &str) {
    assert_eq!(volume.cli(&format!("set source {value}")).1, "OK\n");
}

#[test]
fn a_file_that_arrives_beside_a_running_node_is_kept_and_not_loaded() {
    for options in BOTH_MODES {
        for (how, is_idle) in [("", true), ("", false), ("nosave", true), ("kill", true), ("kill", false)] {
            let volume = Volume::new("redis-arrival");
            let (server, mut client) = volume.start(options);
            succeed(&mut client, &["SET source confirmed", "SAVE"]);
            volume.write("dump.rdb", rdb(0, "last night"));
            if !is_idle {
                succeed(&mut client, &["SET other 1"]);
            } else if how == "kill" {
                wait_until("it warns", || volume.log().contains("dump.rdb will not be loaded"));
            }
            end(&volume, server, how);

            let server = start_with(&volume, options, "confirmed");
            end(&volume, server, "");
            assert_eq!(read(&volume, "dump.rdb.replaced"), rdb(0, "last night"));
            assert!(contains(&volume, "dump.rdb", "confirmed") && !volume.path("quorate.previous").exists());
        }
    }
}

#[test]
fn append_only_files_that_arrive_beside_a_running_node_are_kept_and_not_loaded() {
    let volume = Volume::new("redis-arrival-aof");
    let commands = command(&["SET", "source", "last night"]);
    let (server, mut client) = volume.start("--appendonly yes");
    volume.write("appendonly.aof", &commands);
    volume.write("appendonlydir/1.aof", &commands);
    volume.write("appendonlydir/appendonly.aof.manifest", "file 1.aof seq 1 type i\n");
    succeed(&mut client, &["SET source confirmed"]);
    drop(server);

    end(&volume, start_with(&volume, "--appendonly yes", "confirmed"), "");
    assert_eq!(read(&volume, "appendonly.aof.replaced"), commands);
    assert_eq!(read(&volume, "appendonlydir.replaced/1.aof"), commands);
    assert!(contains(&volume, "appendonly.aof", "confirmed") && !volume.path("appendonlydir").exists());
}

#[test]
fn the_file_that_was_ignored_is_loaded_if_it_is_copied_again_after_a_stop() {
    for options in BOTH_MODES {
        let volume = Volume::new("redis-second-try");
        let (server, mut client) = volume.start(options);
        succeed(&mut client, &["SET source saved", "SAVE", "SET source later"]);
        shell(&volume, "cp dump.rdb backup");
        succeed(&mut client, &["SAVE"]);
        shell(&volume, "cp backup dump.rdb");
        await_file_clock(&volume, &mut client);
        end(&volume, server, "nosave");

        shell(&volume, "cp backup dump.rdb");
        start_with(&volume, options, "saved");
    }
}

#[test]
fn shutdown_returns_when_the_files_are_final_and_the_directory_is_free() {
    for threads in [0, 2] {
        let volume = Volume::new("redis-shutdown");
        let options = format!("--pidfile pid QUORATE_IO_THREADS={threads}");
        let (mut server, mut client) = volume.start(&options);
        // The last save takes some time.
        let fill = "for i = 1, 20000 do redis.call('set', i, string.rep('v', 1000)) end";
        assert!(!client.run(&["EVAL", fill, "0"]).is_error(""));
        set(&volume, "replaced");

        assert_eq!(volume.cli("shutdown").0, 0);
        let left = ["quorate/rdb-saved", "pid", "s"].map(|name| volume.path(name).exists());
        assert_eq!(left, [true, false, false], "{}", volume.log());

        volume.write("dump.rdb", rdb(0, "backup"));
        start_with(&volume, &options, "backup");
        assert!(server.0.wait().expect("it was started").success());
    }
}

#[test]
fn a_data_directory_that_is_put_back_is_not_replaced_by_the_later_file() {
    for options in BOTH_MODES {
        for how in ["", "nosave", "kill"] {
            let volume = Volume::new("redis-put-back");
            let (server, mut client) = volume.start(options);
            succeed(&mut client, &["SET source copied"]);
            end(&volume, server, "");
            shell(&volume, "cp -a quorate copy");

            let (server, mut client) = volume.start(options);
            succeed(&mut client, &["SET source later", "SAVE"]);
            end(&volume, server, how);
            shell(&volume, "rm -r quorate; cp -a copy quorate");

            end(&volume, start_with(&volume, options, "copied"), "");
            assert!(contains(&volume, "dump.rdb.replaced", "later"));
        }
    }
}

#[test]
fn a_copy_that_is_unpacked_over_the_volume_is_refused() {
    for (names, is_running) in [("quorate* dump.rdb", false), ("quorate", false), ("quorate* dump.rdb", true)]
    {
        let volume = Volume::new("redis-unpacked");
        let (mut server, mut client) = volume.start("");
        succeed(&mut client, &["SET source backup", "SAVE"]);
        if is_running {
            let id = server.0.id();
            shell(&volume, &format!("kill -STOP {id}; tar cf backup.tar {names}; kill -CONT {id}"));
        } else {
            end(&volume, server, "");
            shell(&volume, &format!("tar cf backup.tar {names}"));
            (server, client) = volume.start("");
        }
        succeed(&mut client, &["SET source later", "SAVE"]);
        end(&volume, server, if is_running { "kill" } else { "" });

        shell(&volume, "tar xf backup.tar");
        volume.check_refusal("", 1, "empty the volume, and unpack it again");

        shell(&volume, "rm -r quorate* dump.rdb; tar xf backup.tar");
        start_with(&volume, "", "backup");
    }
}

/// Copies the files of a volume over those of another one. A running server is paused meanwhile.
fn copy(from: &Volume, server: Option<&Server>, to: &Volume) {
    let signal = |name| server.map(|it| format!("kill -{name} {}", it.0.id())).unwrap_or_default();
    let files = "$(ls | grep -vx -e s -e output)";
    shell(from, &format!("{}\ncp -a {files} '{}'\n{}", signal("STOP"), to.0.0.display(), signal("CONT")));
}

#[test]
fn a_volume_that_is_copied_again_into_one_folder_starts_with_the_newest_data() {
    for options in BOTH_MODES {
        for how in ["", "nosave", "kill"] {
            let (volume, folder) = (Volume::new("redis-copied"), Volume::new("redis-copies"));
            let (server, mut client) = volume.start(options);
            succeed(&mut client, &["SET source first"]);
            copy(&volume, Some(&server), &folder);

            succeed(&mut client, &["SET source saved", "SAVE", "SET source newest"]);
            end(&volume, server, how);
            copy(&volume, None, &folder);

            end(&folder, start_with(&folder, options, "newest"), "");
            shell(&folder, "test $(ls -d quorate.* quorate/rdb-names.* | wc -l) = 2");
        }
    }
}

#[test]
fn a_copy_continues_an_earlier_one_after_restarts_and_deleted_segments() {
    let options = "QUORATE_SNAPSHOT_BYTES=1m";
    let (volume, folder) = (Volume::new("redis-copied"), Volume::new("redis-copies"));
    let (server, mut client) = volume.start(options);
    succeed(&mut client, &["SET source first", "SAVE"]);
    copy(&volume, Some(&server), &folder);
    drop(server);

    // The folder keeps the beginning of the first segment, directly before the second one.
    let (server, mut client) = volume.start(options);
    wait_until("the first segment is deleted", || {
        succeed(&mut client, &[&format!("SET filler {}", "v".repeat(100_000)), "SAVE"]);
        !volume.path("quorate/log/0000000000000001.wal").exists()
    });
    succeed(&mut client, &["SET source newest"]);
    end(&volume, server, "");
    copy(&volume, None, &folder);

    end(&folder, start_with(&folder, options, "newest"), "");
    start_with(&folder, options, "newest");
}

#[test]
fn a_stop_in_an_earlier_copy_allows_no_restore_over_later_writes() {
    let (volume, folder) = (Volume::new("redis-copied"), Volume::new("redis-copies"));
    end(&volume, volume.start("").0, "");
    copy(&volume, None, &folder);

    let (server, mut client) = volume.start("");
    succeed(&mut client, &["SET source newest"]);
    drop(server);
    copy(&volume, None, &folder);

    folder.write("dump.rdb", rdb(0, "without the last write"));
    folder.check_refusal("", 1, "its last writes would be lost");
    shell(&folder, "rm dump.rdb");
    start_with(&folder, "", "newest");
}

#[test]
fn a_copy_over_another_history_is_refused() {
    for (is_related, how) in [(true, ""), (true, "kill"), (false, "")] {
        let (volume, other) = (Volume::new("redis-copied"), Volume::new("redis-other"));
        let (server, mut client) = volume.start("");
        succeed(&mut client, &["SET source common"]);
        if is_related {
            copy(&volume, Some(&server), &other);
        }
        succeed(&mut client, &["SET source original"]);
        end(&volume, server, how);

        let (server, mut client) = other.start("");
        succeed(&mut client, &["SET source other"]);
        end(&other, server, "");

        let mixed = Volume::new("redis-copies");
        for (first, second, expected) in [(&volume, &other, "other"), (&other, &volume, "original")] {
            shell(&mixed, "rm -rf ./*");
            copy(first, None, &mixed);
            copy(second, None, &mixed);
            mixed.check_refusal("", 1, "into an empty directory");

            shell(&mixed, "rm -r ./*");
            copy(second, None, &mixed);
            start_with(&mixed, "", expected);
        }
    }
}

#[test]
fn a_file_is_restored_also_if_its_note_comes_with_it() {
    let volume = Volume::new("redis-with-note");
    let (server, mut client) = volume.start("");
    succeed(&mut client, &["SET source backup", "SAVE", "SET source later"]);
    shell(&volume, "mkdir backup; cp dump.rdb quorate.* backup");
    end(&volume, server, "");

    shell(&volume, "cp backup/* .");
    start_with(&volume, "", "backup");
}

#[test]
fn a_second_server_in_the_directory_is_refused() {
    for (how, has_file) in [("", true), ("", false), ("kill", false)] {
        let volume = Volume::new("redis-two-servers");
        volume.write("a.rdb", rdb(0, "first"));
        if has_file {
            volume.write("b.rdb", rdb(0, "second"));
        }
        end(&volume, start_with(&volume, "--dbfilename a.rdb", "first"), how);

        volume.check_refusal("--dbfilename b.rdb", 1, "its own dir or QUORATE_DATA");
        if has_file {
            let second = "--port 0 --dbfilename b.rdb --unixsocket t QUORATE_DATA=second";
            let saved = volume.command("redis-server", second).env("REDIS_SAVE_ONLY", "yes").output();
            assert!(saved.expect("it starts").status.success() && contains(&volume, "b.rdb", "second"));
        }
        start_with(&volume, "--dbfilename a.rdb", "first");
    }
}

#[test]
fn the_names_change_together_with_the_files() {
    let volume = Volume::new("redis-new-names");
    let renamed = "--appendonly yes --dbfilename a --appendfilename b";
    let (server, mut client) = volume.start("--appendonly yes");
    succeed(&mut client, &["SET source first"]);
    end(&volume, server, "");

    for step in ["mv dump.rdb a", "mv appendonly.aof b"] {
        volume.check_refusal(renamed, 1, "rename the files");
        shell(&volume, step);
    }
    let server = start_with(&volume, renamed, "first");
    set(&volume, "last");
    end(&volume, server, "");

    volume.check_refusal("--appendonly yes", 1, "rename the files");
    shell(&volume, "rm a b quorate/rdb-names.*");
    start_with(&volume, "--appendonly yes", "last");
}

#[test]
fn a_restore_is_refused_after_a_failed_save_and_the_node_starts_without_it() {
    let volume = Volume::new("redis-failed-save");
    let (server, mut client) = volume.start("");
    succeed(&mut client, &["SET source saved", "SAVE", "SET source later"]);
    fs::create_dir(volume.path("dump.rdb.saving")).expect("a folder of this test");
    assert_eq!(stop(&volume, server, "save"), Some(74));

    volume.write("dump.rdb", rdb(0, "backup"));
    volume.check_refusal("", 1, "its last writes would be lost");
    shell(&volume, "rm dump.rdb");
    start_with(&volume, "", "later");
}

/// Volumes on which earlier releases have run.
mod last_release {
    use std::os::unix::process::CommandExt;
    use std::path::Path;
    use std::process::Stdio;

    use super::*;

    const RELEASE_5: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/releases/3a6c1e92/quorate");
    const RELEASE_6: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/releases/67f7793c/quorate");

    fn is_built(program: &str) -> bool {
        let exists = Path::new(program).exists();
        if !exists {
            println!("skipped: {program} is not built (tests/developer/last_release.py)");
        }
        exists
    }

    fn start_old(volume: &Volume, program: &str, options: &str) -> Server {
        let mut command = Command::new(program);
        command.arg0("redis-server").current_dir(&volume.0.0).env_remove("QUORATE_PROGRAM");
        command.args(["--port", "0", "--unixsocket", "s"]).args(options.split_whitespace());
        let server = Server(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it starts"));
        wait_until("it serves", || volume.cli("-e dbsize").0 == 0);
        server
    }

    #[test]
    #[ignore = "slow"] // It needs another build.
    fn an_export_beside_release_5_is_not_loaded_and_a_file_of_redis_is_refused() {
        if !is_built(RELEASE_5) {
            return;
        }

        let volume = Volume::new("redis-release-5");
        let server = start_old(&volume, RELEASE_5, "");
        set(&volume, "exported");
        assert_eq!(volume.cli("--rdb export").0, 0);
        set(&volume, "later");
        end(&volume, server, "");

        volume.write("dump.rdb", rdb(0, "redis"));
        volume.check_refusal("", 1, "has appeared since the first start");
        shell(&volume, "mv export dump.rdb");
        drop(start_with(&volume, "", "later"));
        end(&volume, start_with(&volume, "", "later"), "");
        assert!(contains(&volume, "dump.rdb.replaced", "exported"));
    }

    /// `None`: the start is refused.
    #[test]
    #[ignore = "slow"] // It needs another build.
    fn a_volume_of_release_6_starts_as_with_that_release() {
        if !is_built(RELEASE_6) {
            return;
        }

        let restore = "cp backup dump.rdb";
        let copy = "mkdir old; mv quorate dump.rdb old; cp -r old/* .";
        for (options, how, script, expected) in [
            ("", "", "", Some("later")),
            ("", "kill", "", Some("later")),
            ("", "nosave", copy, Some("later")),
            ("", "", restore, Some("saved")),
            ("", "nosave", restore, Some("saved")),
            ("", "kill", restore, None),
            ("--appendonly yes", "", "", Some("later")),
            ("--appendonly yes", "", restore, Some("saved")),
            ("--appendonly yes", "nosave", restore, Some("later")),
        ] {
            let volume = Volume::new("redis-release-6");
            let server = start_old(&volume, RELEASE_6, options);
            set(&volume, "saved");
            assert_eq!(volume.cli("save").1, "OK\n");
            shell(&volume, "cp dump.rdb backup");
            set(&volume, "later");
            end(&volume, server, how);

            shell(&volume, script);
            let Some(expected) = expected else {
                volume.check_refusal(options, 1, "its last writes would be lost");
                continue;
            };
            end(&volume, start_with(&volume, options, expected), "");

            if expected == "saved" {
                shell(&volume, "rm -rf quorate dump.rdb appendonly.aof; mv quorate.previous quorate");
                start_with(&volume, options, "later");
            }
        }
    }

    #[test]
    #[ignore = "slow"] // It needs another build.
    fn release_6_and_this_one_take_turns() {
        if !is_built(RELEASE_6) {
            return;
        }

        for options in BOTH_MODES {
            // Release 0.6.0 can return only before cluster version 9 is active.
            let before_version_9 = format!("{options} TEST_CLUSTER_VERSION=8");
            let volume = Volume::new("redis-release-turns");
            end(&volume, start_old(&volume, RELEASE_6, options), "");

            let mut server = volume.start(&before_version_9).0;
            for how in ["", "nosave", "kill"] {
                set(&volume, "new");
                end(&volume, server, "");

                let old = start_old(&volume, RELEASE_6, options);
                assert_eq!(volume.cli("getset source saved").1, "new\n");
                assert_eq!(volume.cli("save").1, "OK\n");
                set(&volume, "old");
                end(&volume, old, how);
                server = start_with(&volume, &before_version_9, "old");
            }
            assert!(!volume.path("quorate.previous").exists());
        }
    }
}
