//! Backups, exports and imports go where the user has said, or fail.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, chown, symlink};
use std::process::Command;

use super::archive::{Archiver, await_listing};
use super::backup::{program, succeed};
use crate::client::Reply;
use crate::nodes::{self, Nodes};

#[test]
fn a_remote_place_is_not_created_as_a_local_directory() {
    let nodes = Nodes::new("remote", 0);
    for place in ["gs://bucket/a", "file:///a", "host:/a", "remote:bucket/a", "me@host:a", "~/a"] {
        for words in [
            &["backup", "--connect", "unix:c1", "--follow"][..],
            &["backup", "--connect", "unix:c1"],
            &["export", "--connect", "unix:c1"],
            &["restore", "copy", "--data"],
        ] {
            let (code, text) = program(&nodes, &[words, &[place]].concat());
            assert!(code == Some(64) && text.contains("is not a local path"), "{words:?} {place}: {text}");
        }
    }
    assert_eq!(fs::read_dir(&nodes.folder).expect("the folder").count(), 0);
}

#[test]
fn backups_and_exports_are_written_through_symbolic_links() {
    let nodes = Nodes::for_clients("links").started();
    let path = |name: &str| nodes.folder.join(name);
    fs::create_dir(path("disk")).expect("a folder of this test");
    for (link, target) in
        [("link", "disk/latest"), ("disk/latest", "file"), ("circle", "circle"), ("out", "/dev/fd/1")]
    {
        symlink(target, path(link)).expect("a link of this test");
    }
    // At first, the file does not exist.
    for (command, magic) in [("backup", b"quor"), ("export", b"REDI")] {
        succeed(&nodes, &[command, "--connect", "unix:c1", "link"]);
        assert!(path("link").is_symlink() && path("disk/latest").is_symlink());
        succeed(&nodes, &[command, "--connect", "unix:c1", "at-12:30"]);
        let mut redirected = Command::new(nodes::program());
        redirected.args([command, "--connect", "unix:c1", "out"]).current_dir(&nodes.folder);
        redirected.stdout(File::create(path("stdout")).expect("a file of this test"));
        assert!(redirected.output().expect("it starts").status.success());
        for file in ["disk/file", "at-12:30", "stdout"] {
            assert!(fs::read(path(file)).expect(file).starts_with(magic), "{command} {file}");
        }
        assert_eq!(program(&nodes, &[command, "--connect", "unix:c1", "circle"]).0, Some(74));
    }
}

#[test]
fn the_commands_of_the_manual_keep_later_writes_in_the_cluster_of_the_environment() {
    let nodes = Nodes::for_clients("later-writes").started();
    // An invalid value fails before any connection is opened.
    let mut import = Command::new(nodes::program());
    let output = import.args(["import", "missing.rdb"]).env("QUORATE_CONNECT", "nonsense:").output();
    assert!(String::from_utf8_lossy(&output.expect("it starts").stderr).contains("QUORATE_CONNECT"));
    let (_archiver, mut client) = (Archiver::start(&nodes, &[1], "1h"), nodes.client(1));
    for words in [&["MSET", "a", "old", "b", "old"][..], &["FLUSHALL"], &["SET", "b", "new"]] {
        assert_eq!(client.run(words), Reply::ok());
    }
    let position = &await_listing(&nodes, &["--command", "flushall"])[0][0];
    let manual = include_str!("../../../docs/run/back-up.md").split("To keep the later writes").nth(1);
    let commands = manual.and_then(|text| text.split("```").nth(1)).expect("the manual has commands");
    for line in commands.lines().filter_map(|line| line.trim().strip_prefix("quorate ")) {
        let line = line.replace("/backup/", "").replace("90210", position);
        let mut command = Command::new(nodes::program());
        command.args(line.split(' '));
        let output = command.env("QUORATE_CONNECT", "unix:c1").current_dir(&nodes.folder).output();
        assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{line}: {output:?}");
    }
    assert_eq!(["a", "b"].map(|key| client.run(&["GET", key])), ["old", "new"].map(Reply::bulk));
}

#[test]
fn a_restore_keeps_a_symbolic_link_and_gives_the_files_to_the_owner_of_its_target() {
    let nodes = Nodes::for_clients("linked-data").started();
    let path = |name: &str| nodes.folder.join(name);
    let owner = |name: &str| path(name).metadata().expect(name).uid();
    succeed(&nodes, &["backup", "--connect", "unix:c1", "copy"]);
    symlink("disk", path("link")).expect("a link of this test");
    assert_eq!(program(&nodes, &["restore", "copy", "--data", "link"]).0, Some(74));
    assert!(path("link").is_symlink());
    fs::create_dir(path("disk")).expect("a folder of this test");
    if owner("disk") == 0 {
        chown(path("disk"), Some(12_345), None).expect("root can do this");
    }
    succeed(&nodes, &["restore", "copy", "--data", "link"]);
    assert_eq!(owner("disk/identity"), owner("disk"));
}
