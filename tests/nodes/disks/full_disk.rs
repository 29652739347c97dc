//! Full disks: small file systems in memory, which only root can mount.
//!
//! A write is rejected before anything is proposed, reads continue, and when there is space again, writes
//! continue without manual action. A node does not fill a small disk by itself.

use std::assert_matches;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use quorate_base::limits::WAL_RECYCLED_MAX;

use crate::backups::backup::{program, succeed};
use crate::client::{Client, Reply, command};
use crate::commands::subscriber_counts::{in_script, next_payload, subscriber};
use crate::disks::hanging_disk::{while_hanging, with_hanging, with_hanging_snapshots};
use crate::helpers::load::Load;
use crate::nodes::{Nodes, is_root, wait_until};

/// A mounted file system, which is unmounted when it is dropped.
pub(crate) struct Mount(PathBuf);

impl Mount {
    pub(crate) fn new(folder: &Path, mebibytes: usize) -> Option<Mount> {
        fs::create_dir_all(folder).expect("a folder that this test created");
        let mut command = Command::new("mount");
        let size = format!("size={mebibytes}m");
        let status = command.args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(folder).status();
        if status.is_ok_and(|status| status.success()) {
            return Some(Mount(folder.to_owned()));
        }
        eprintln!("skipped: nothing can be mounted here");
        None
    }

    /// Fills the file system.
    fn fill(&self) {
        let mut file = File::create(self.0.join("ballast")).expect("a file that this test created");
        for bytes in [1 << 20, 4096, 1] {
            while file.write_all(&vec![1; bytes]).is_ok() {}
        }
    }

    /// Fills the file system, except for this many bytes.
    fn leave(&self, bytes: u64) {
        let found = rustix::fs::statvfs(&self.0).unwrap();
        let ballast = File::create(self.0.join("ballast")).unwrap();
        let length = found.f_bavail * found.f_frsize - bytes;
        rustix::fs::fallocate(ballast, rustix::fs::FallocateFlags::empty(), 0, length).unwrap();
    }

    fn empty(&self) {
        fs::remove_file(self.0.join("ballast")).expect("it was made");
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
        // The mount point could not be deleted with the other files of the nodes.
        if let Some(folder) = self.0.parent().filter(|_| !std::thread::panicking()) {
            let _ = fs::remove_dir_all(folder);
        }
    }
}

/// Nodes with disks of these sizes in MiB, which are not started. The mounts must be dropped after the nodes.
fn on_disks(name: &str, sizes: &[usize]) -> Option<(Nodes, Vec<Mount>)> {
    if !is_root("a file system of one's own") {
        return None;
    }
    let nodes = Nodes::new(name, u16::try_from(sizes.len()).unwrap()).with_long_timeouts();
    let mounts =
        (1..).zip(sizes).map(|(id, size)| Mount::new(&nodes.data(id), *size)).collect::<Option<_>>()?;
    Some((nodes, mounts))
}

/// Running nodes whose disks can hold all that a test writes, until it fills them.
fn small(name: &str, size: usize) -> Option<(Nodes, Vec<Mount>)> {
    let (nodes, mounts) = on_disks(name, &vec![768; size])?;
    Some((nodes.started(), mounts))
}

#[test]
fn a_single_node_rejects_writes_until_there_is_space() {
    let Some((mut nodes, mounts)) = small("full-alone", 1) else { return };
    assert_eq!(nodes.client(1).run(&["SET", "early", "v"]), Reply::ok());
    wait_until("the next segment is prepared", || nodes.data(1).join("log/spare").exists());
    mounts[0].fill();
    let load = Load::start(&vec![nodes.socket(1); 2], 512 << 10);
    wait_until("the log is full", || nodes.info(1, "log_is_full") == "1");
    let answer = nodes.client(1).run(&["SET", "refused", "v"]);
    assert!(answer.is_error("MISCONF"), "{answer:?}");
    assert_eq!(nodes.client(1).run(&["GET", "early"]), Reply::bulk("v"), "reads continue");
    assert_eq!(nodes.client(1).run(&["GET", "refused"]), Reply::Nil, "what is refused does not happen");
    mounts[0].empty();
    let emptied = Instant::now();
    wait_until("there is space again", || nodes.info(1, "log_is_full") == "0");
    println!("writes are taken again {} ms after there is space", emptied.elapsed().as_millis());
    assert_eq!(nodes.client(1).run(&["SET", "late", "v"]), Reply::ok());
    let outcome = load.stop();
    outcome.assert_kept(&mut nodes.client(1));
    nodes.kill(1);
    nodes.restart(1);
    outcome.assert_kept(&mut nodes.client(1));
    assert_eq!(nodes.client(1).run(&["GET", "refused"]), Reply::Nil);
    drop(nodes);
}

#[test]
fn subscriptions_work_on_a_full_disk_and_count_in_the_first_script_afterwards() {
    let Some((nodes, mounts)) = small("full-subscribers", 1) else { return };
    wait_until("the next segment is prepared", || nodes.data(1).join("log/spare").exists());
    mounts[0].fill();
    let load = Load::start(&vec![nodes.socket(1); 2], 512 << 10);
    wait_until("the log is full", || nodes.info(1, "log_is_full") == "1");
    load.stop();
    let listeners =
        ["SUBSCRIBE", "PSUBSCRIBE"].map(|subscribe| subscriber(nodes.client(1), &[subscribe, "c"]));
    let mut client = nodes.client(1);
    let mut replies =
        std::iter::repeat_with(|| in_script(&mut client, &["publish", "c", "m"])).take(1_000_000);
    assert!(replies.next().is_some_and(|reply| reply.is_error("MISCONF")));
    mounts[0].empty();
    assert_eq!(replies.find(|reply| !reply.is_error("MISCONF")), Some(Reply::Integer(2)));
    for mut listener in listeners {
        assert_eq!(next_payload(&mut listener), Reply::bulk("m"));
    }
    drop(nodes);
}

const VALUE_BYTES: usize = 100_000;

const TOO_LARGE: &str = "OOM command not allowed when the data is too large for the disks";

/// Writes these keys in a pipeline, and returns the errors.
fn write(client: &mut Client, keys: impl Iterator<Item = usize>) -> Vec<Reply> {
    let value = "v".repeat(VALUE_BYTES);
    let requests: Vec<_> = keys.map(|key| command(&["SET", &key.to_string(), &value])).collect();
    client.send(&requests.concat()).expect("the node reads");
    let replies = requests.iter().map(|_| client.read_reply().expect("a reply"));
    replies.filter(|reply| *reply != Reply::ok()).collect()
}

/// Writes new keys until one is refused, and returns their number.
fn load_until_refused(client: &mut Client) -> usize {
    let refused = (0..).step_by(10).find_map(|first| write(client, first..first + 10).pop());
    assert!(refused.as_ref().is_some_and(|reply| reply.is_error(TOO_LARGE)), "{refused:?}");
    let Reply::Integer(keys) = client.run(&["DBSIZE"]) else { panic!("DBSIZE is a number") };
    usize::try_from(keys).unwrap()
}

/// Several clients overwrite this number of keys as fast as they can, with this many MiB in all.
fn overwrite(nodes: &Nodes, keys: usize, mebibytes: usize) {
    const CLIENTS: usize = 8;
    let send = |mut client: Client| {
        for first in (0..(mebibytes << 20) / VALUE_BYTES / CLIENTS).step_by(20) {
            assert_eq!(write(&mut client, (first..first + 20).map(|key| key % keys)), []);
        }
    };
    std::thread::scope(|scope| {
        for client in (0..CLIENTS).map(|_| nodes.client(1)) {
            scope.spawn(move || send(client));
        }
    });
    assert!(!nodes.log(1).contains("full"), "{}", nodes.log(1));
}

#[test]
fn overwriting_little_data_does_not_fill_a_small_disk() {
    let Some((mut nodes, _mounts)) = on_disks("overwritten", &[160]) else { return };
    nodes = nodes.with_election_timeout(20_000).started();
    overwrite(&nodes, 10, 180);
    assert_eq!(nodes.client(1).run(&["DEL", "0"]), Reply::Integer(1));
    // While a snapshot is slow, the log can make the disk short of space. These two are taken without load.
    for _ in 0..2 {
        let count = || nodes.log(1).matches("took a snapshot").count();
        let before = count();
        wait_until("it has taken a snapshot", || {
            assert_eq!(nodes.client(1).run(&["SET", "0", "short"]), Reply::ok());
            !nodes.client(1).run(&["BGSAVE"]).is_error("") && count() > before
        });
    }
    assert!(nodes.files(1, "snapshots", ".snapshot").len() >= 2, "there is space for the previous one");
    drop(nodes);
}

/// A node with 20 MB of data, whose log has more recycled segments than it keeps in any case.
fn with_recycled_segments(name: &str) -> Option<(Nodes, Vec<Mount>)> {
    let (nodes, mounts) = on_disks(name, &[300])?;
    let nodes = nodes.with(&["--snapshot-bytes", "1m"]).with_election_timeout(20_000).started();
    let mut client = nodes.client(1);

    // Segments have 4 MiB, and about ten of them lie between two snapshots.
    let has_many = (0..200).step_by(10).cycle().take(400).any(|first| {
        assert_eq!(write(&mut client, first..first + 10), []);
        wait_until("no snapshot is in progress", || nodes.info(1, "rdb_bgsave_in_progress") == "0");
        recycled_segments(&nodes) >= 2 * WAL_RECYCLED_MAX
    });
    assert!(has_many, "no snapshot has freed the segments of a whole interval");
    Some((nodes, mounts))
}

/// The smaller segments from the start of the log have such names, too, while they are being deleted.
fn recycled_segments(nodes: &Nodes) -> usize {
    let sizes = nodes.files(1, "log", ".old").into_iter().flat_map(|file| file.metadata());
    sizes.filter(|it| it.len() == 4 << 20).count()
}

#[test]
fn recycled_segments_yield_to_another_program_before_the_previous_snapshot() {
    let Some((nodes, mounts)) = with_recycled_segments("recycled-shared") else { return };

    // The next snapshot and an eighth of the room only fit without the recycled segments.
    wait_until("the last snapshot has replaced its files", || {
        nodes.files(1, "snapshots", "").iter().filter(|file| !file.ends_with("lock")).count() == 2
            && nodes.files(1, "log", ".old").len() == recycled_segments(&nodes)
    });
    mounts[0].leave(30_000_000);

    wait_until("the node has deleted them", || recycled_segments(&nodes) <= WAL_RECYCLED_MAX);
    assert_eq!(nodes.files(1, "snapshots", ".snapshot").len(), 2);
    assert_eq!(write(&mut nodes.client(1), 0..200), []);
    drop(nodes);
}

#[test]
fn recycled_segments_are_deleted_with_the_data_even_if_an_operator_was_faster() {
    let Some((mut nodes, _mounts)) = with_recycled_segments("recycled-flushed") else { return };
    fs::remove_file(nodes.files(1, "log", ".old").iter().max().unwrap()).unwrap();

    assert_eq!(nodes.client(1).run(&["FLUSHALL"]), Reply::ok());
    wait_until("the node has deleted them", || recycled_segments(&nodes) <= WAL_RECYCLED_MAX);

    assert_eq!(write(&mut nodes.client(1), 0..200), []);
    nodes.kill(1);
    nodes.restart(1);
    assert_eq!(nodes.client(1).run(&["DBSIZE"]), Reply::Integer(200));
    drop(nodes);
}

#[test]
fn data_that_a_small_disk_cannot_hold_is_refused_until_some_is_deleted() {
    let Some((mut nodes, mounts)) = on_disks("too-much-data", &[64]) else { return };
    // Writes are rejected if they wait for a snapshot for two election timeouts.
    nodes = nodes.with_election_timeout(20_000);
    // Without `maxmemory`, the policy has no effect.
    nodes = nodes.with(&["--maxmemory-policy", "allkeys-lru"]).started();
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["SET", "0", "v"]), Reply::ok());
    assert!(client.run(&["SETRANGE", "large", "30000000", "v"]).is_error(TOO_LARGE));
    let keys = load_until_refused(&mut client);
    assert!((210..270).contains(&keys), "{keys} values fit");
    wait_until("the node warns", || nodes.log(1).contains("and the disks can hold"));
    // The snapshots are as large as they can be, and the log grows faster than they are written.
    (keys - 20..keys).for_each(|key| drop(client.run(&["DEL", &key.to_string()])));
    assert!(client.run(&["SET", "large", &"v".repeat(10 << 20)]).is_error(TOO_LARGE));
    overwrite(&nodes, keys - 20, 80);
    assert_eq!(nodes.info(1, "evicted_keys"), "0");
    assert_eq!(client.run(&["FLUSHALL"]), Reply::ok());
    let newest = || nodes.files(1, "snapshots", ".snapshot").pop().and_then(|file| file.metadata().ok());
    wait_until("a snapshot has no keys", || newest().is_some_and(|file| file.len() < VALUE_BYTES as u64));
    let keys = load_until_refused(&mut client);
    wait_until("no snapshot is in progress", || nodes.info(1, "rdb_bgsave_in_progress") == "0");
    for _ in 0..2 {
        mounts[0].fill();
        nodes.kill(1);
        nodes.restart(1);
        let expected = Reply::Integer(i64::try_from(keys).unwrap());
        wait_until("reads continue", || nodes.client(1).run(&["DBSIZE"]) == expected);
    }
    drop(nodes);
}

#[test]
fn a_snapshot_that_did_not_fit_is_repeated_when_keys_are_deleted() {
    let Some((mut nodes, mounts)) = on_disks("failed-snapshot", &[200]) else { return };
    nodes.start_all();
    let mut client = nodes.client(1);
    (0..120).step_by(10).for_each(|first| assert_eq!(write(&mut client, first..first + 10), []));
    wait_until("the next segment is prepared", || nodes.data(1).join("log/spare").exists());
    let rest = nodes.data(1).join("rest");
    fs::write(&rest, vec![1; 4 << 20]).unwrap();
    mounts[0].fill();
    fs::remove_file(rest).unwrap();
    wait_until("a snapshot fails", || nodes.log(1).contains("the snapshot was cancelled"));
    assert_eq!(client.run(&["FLUSHALL"]), Reply::ok());
    wait_until("it has taken a snapshot", || nodes.log(1).contains("took a snapshot"));
    drop(nodes);
}

#[test]
fn a_restart_on_a_shared_disk_changes_no_limit() {
    let Some((mut nodes, _mounts)) = on_disks("shared-disk", &[200]) else { return };
    nodes.start_all();
    let mut client = nodes.client(1);
    (0..300).step_by(10).for_each(|first| assert_eq!(write(&mut client, first..first + 10), []));
    wait_until("it has taken a snapshot", || nodes.log(1).contains("took a snapshot"));
    fs::write(nodes.data(1).join("ballast"), vec![1; 110 << 20]).unwrap();
    let capacity = |nodes: &Nodes| nodes.info(1, "disk_capacity").parse::<u64>().unwrap();
    let before = capacity(&nodes);
    // Without the file, the node knows the size of its disk, but not how compact its snapshot is.
    for (is_upgrade, expected) in [(false, before), (true, 75 << 20)] {
        nodes.kill(1);
        if is_upgrade {
            fs::remove_file(nodes.data(1).join("log/room")).unwrap();
        }
        nodes.restart(1);
        assert_eq!(write(&mut nodes.client(1), 300..310), []);
        assert!(capacity(&nodes).abs_diff(expected) < expected / 50, "{before}, then {}", capacity(&nodes));
    }
    drop(nodes);
}

#[test]
fn a_queue_that_has_filled_the_rest_of_a_shared_disk_can_be_drained_and_filled_again() {
    let Some((mut nodes, _mounts)) = on_disks("drained", &[96]) else { return };
    fs::create_dir(nodes.data(1).join("lost+found")).unwrap();
    fs::write(nodes.data(1).join("lost+found/ballast"), vec![1; 56 << 20]).unwrap();
    nodes = nodes.with_election_timeout(20_000).started();
    let value = "v".repeat(VALUE_BYTES);
    for _ in 0..2 {
        let mut client = nodes.client(1);
        let count = (0..).take_while(|_| !client.run(&["LPUSH", "q", &value]).is_error("")).count();
        assert!((130..170).contains(&count), "{count} values fit");
        assert!((0..count).all(|_| client.run(&["RPOP", "q"]) == Reply::bulk(&value)));
    }
    assert!(!nodes.log(1).contains("full"), "{}", nodes.log(1));
    drop(nodes);
}

const CACHE: [&str; 4] = ["--maxmemory", "1g", "--maxmemory-policy", "allkeys-lru"];

/// Checks that a node whose disk is too small has kept these keys, refuses more, and says so.
fn assert_only_growth_stops(nodes: &Nodes, id: u16, keys: usize) {
    let mut client = nodes.client(id);
    let errors = write(&mut client, keys..keys + 1);
    // An eviction would be in the log before this write.
    assert_eq!(client.run(&["DEL", "0"]), Reply::Integer(1), "the oldest key was evicted");
    assert_eq!(client.run(&["DBSIZE"]), Reply::Integer(i64::try_from(keys - 1).unwrap()));
    assert_matches!(&errors[..], [error] if error.is_error(TOO_LARGE));
    let (code, text) = program(nodes, &["status", "--connect", &format!("unix:c{id}")]);
    assert!(code == Some(1) && text.contains("too large for the disks"), "{text}");
}

#[test]
fn a_cache_keeps_its_keys_when_another_program_or_a_restore_leaves_little_space() {
    let Some((mut nodes, _mounts)) = on_disks("shrunk-disk", &[160]) else { return };
    let Some(_small) = Mount::new(&nodes.data(2), 40) else { return };
    nodes = nodes.with(&CACHE).started();
    let mut client = nodes.client(1);
    (0..200).step_by(10).for_each(|first| assert_eq!(write(&mut client, first..first + 10), []));
    succeed(&nodes, &["backup", "--connect", "unix:c1", "copy"]);
    nodes.kill(1);
    let ballast = nodes.data(1).join("ballast");
    fs::write(&ballast, vec![1; 90 << 20]).unwrap();
    nodes.restart(1);
    assert_eq!(write(&mut nodes.client(1), 200..201), []);
    assert_eq!(nodes.client(1).run(&["DBSIZE"]), Reply::Integer(201));

    succeed(&nodes, &["restore", "copy", "--data", "d2", "--id", "2"]);
    nodes.start_with_options(2, &[]);
    nodes.await_ready(2);
    assert_only_growth_stops(&nodes, 2, 200);
    drop(nodes);
}

#[test]
fn a_cache_on_a_disk_of_twice_its_maxmemory_evicts_for_its_writes() {
    let Some((mut nodes, _mounts)) = on_disks("small-cache", &[64]) else { return };
    nodes = nodes.with_election_timeout(20_000);
    nodes = nodes.with(&["--maxmemory", "32mb", "--maxmemory-policy", "allkeys-lru"]).started();
    let mut client = nodes.client(1);
    let number = |field| nodes.info(1, field).parse::<u64>().unwrap();
    (0..500).step_by(10).for_each(|first| assert_eq!(write(&mut client, first..first + 10), []));
    wait_until("the data fits", || number("used_memory") < number("disk_capacity") + VALUE_BYTES as u64);
    assert!(number("used_memory") > number("disk_capacity") / 10 * 9, "only what is necessary is evicted");
    succeed(&nodes, &["status", "--connect", "unix:c1"]);

    // No key expires, so there is no victim.
    assert_eq!(client.run(&["CONFIG", "SET", "maxmemory-policy", "volatile-lru"]), Reply::ok());
    let errors: Vec<_> = (500..510).flat_map(|key| write(&mut client, key..key + 1)).collect();
    assert!(!errors.is_empty() && errors.iter().all(|it| it.is_error(TOO_LARGE)), "{errors:?}");

    let lower = ["CONFIG", "SET", "maxmemory", "12mb", "maxmemory-policy", "allkeys-lru"];
    assert_eq!(client.run(&lower), Reply::ok());
    wait_until("the data fits", || number("used_memory") <= number("maxmemory"));
    drop(nodes);
}

#[test]
fn a_cache_evicts_nothing_for_the_files_of_another_program() {
    let Some((mut nodes, _mounts)) = on_disks("crowded-cache", &[96]) else { return };
    fs::create_dir(nodes.data(1).join("lost+found")).unwrap();
    fs::write(nodes.data(1).join("lost+found/ballast"), vec![1; 56 << 20]).unwrap();
    nodes = nodes.with_election_timeout(20_000).with(&CACHE).started();
    let errors: Vec<_> = (0..200).flat_map(|key| write(&mut nodes.client(1), key..key + 1)).collect();
    assert!(!errors.is_empty() && errors.iter().all(|it| it.is_error(TOO_LARGE)), "{errors:?}");
    assert_eq!(nodes.info(1, "evicted_keys"), "0");
    drop(nodes);
}

/// The values that fill a disk of 48 MiB almost to its capacity.
const KEYS_ON_48_MIB: usize = 170;

/// Stores these values, and lets another file take a third of the disks of some nodes. Then overwrites them
/// with more than the disks hold, until a write is refused. Returns that error.
fn overwrite_beside_file(nodes: &Nodes, crowded: &[u16]) -> Option<Reply> {
    let mut client = nodes.client(nodes.leader());
    for key in 0..KEYS_ON_48_MIB {
        // The last values fit only when a snapshot has shown that they need less space than memory.
        wait_until("the value fits", || write(&mut client, key..key + 1).is_empty());
    }
    for id in crowded {
        let has_snapshot = || {
            let newest = nodes.files(*id, "snapshots", ".snapshot").pop().and_then(|it| it.metadata().ok());
            newest.is_some_and(|file| file.len() > (KEYS_ON_48_MIB * VALUE_BYTES) as u64)
        };
        wait_until("a snapshot has all keys", || {
            has_snapshot() || nodes.client(*id).run(&["BGSAVE"]).is_error("MISCONF")
        });
        let ballast = || fs::write(nodes.data(*id).join("ballast"), vec![1; 16 << 20]).is_ok();
        wait_until("the previous snapshot is deleted", ballast);
    }
    (0..300).map(|key| key % KEYS_ON_48_MIB).find_map(|key| write(&mut client, key..key + 1).pop())
}

#[test]
fn after_a_failed_snapshot_the_log_leaves_room_for_the_next_one() {
    let Some((mut nodes, _mounts)) = on_disks("room-for-snapshot", &[48]) else { return };
    nodes = nodes.with_election_timeout(20_000).started();
    let error = overwrite_beside_file(&nodes, &[1]);
    assert!(error.as_ref().is_some_and(|it| it.is_error("MISCONF")), "{error:?}");

    // Clients go on writing while the file is removed.
    let mut client = nodes.client(1);
    fs::remove_file(nodes.data(1).join("ballast")).unwrap();
    let count = || nodes.log(1).matches("took a snapshot").count();
    let before = count();
    wait_until("writes continue", || write(&mut client, 0..1).is_empty() && count() > before);
    assert_eq!(client.run(&["FLUSHALL"]), Reply::ok());
    drop(nodes);
}

#[test]
fn after_failed_snapshots_a_cluster_takes_deletions_and_then_writes() {
    let Some((mut nodes, _mounts)) = on_disks("only-deletions", &[48; 3]) else { return };
    nodes.start_all();
    assert!(overwrite_beside_file(&nodes, &[1, 2, 3]).is_some());
    wait_until("a deletion passes", || nodes.client(1).run(&["FLUSHALL"]) == Reply::ok());
    wait_until("writes continue", || write(&mut nodes.client(1), 0..1).is_empty());

    // A follower whose log has stopped first may have missed the deletion.
    (1..=3).for_each(|id| fs::remove_file(nodes.data(id).join("ballast")).unwrap());
    wait_until("all have space", || (1..=3).all(|id| nodes.info(id, "log_is_full") == "0"));
    drop(nodes);
}

#[test]
fn a_follower_votes_and_confirms_entries_during_a_snapshot_that_cannot_fit() {
    let Some((nodes, mounts)) = on_disks("hopeless-snapshot", &[768; 3]) else { return };
    let mut nodes = with_hanging_snapshots(nodes).with(&["--snapshot-bytes", "1g"]).started();
    let (leader, followers) = nodes.roles();
    let mut client = nodes.client(leader);
    (0..700).step_by(10).for_each(|first| assert_eq!(write(&mut client, first..first + 10), []));

    // With so little space, the log has used its share, and the node begins a snapshot of 70 MB.
    let crowded = followers[0];
    wait_until("it has all entries", || nodes.info(crowded, "commit") == nodes.info(leader, "commit"));
    let hang_file = nodes.folder.join(format!("hang{crowded}"));
    fs::write(&hang_file, "").unwrap();
    mounts[usize::from(crowded) - 1].leave(50_000_000);
    wait_until("the snapshot hangs", || fs::metadata(&hang_file).unwrap().len() > 0);

    nodes.kill(leader);
    wait_until("writes continue", || nodes.client(crowded).run(&["SET", "late", "v"]) == Reply::ok());

    fs::remove_file(hang_file).unwrap();
    nodes.await_log(crowded, "the snapshot was cancelled");
    assert_eq!(nodes.client(crowded).run(&["DBSIZE"]), Reply::Integer(701));
    drop(nodes);
}

#[test]
fn a_follower_votes_although_its_log_waits_for_a_snapshot() {
    let Some((nodes, mounts)) = on_disks("waiting-log", &[768; 3]) else { return };
    let mut nodes = with_hanging_snapshots(nodes).with(&["--snapshot-bytes", "1g"]).started();
    let (leader, followers) = nodes.roles();
    let mut client = nodes.client(leader);
    let mut write_all =
        || (0..700).step_by(10).for_each(|first| assert_eq!(write(&mut client, first..first + 10), []));
    write_all();

    // A snapshot of 70 MB fits into this space, but not together with as many new entries.
    let (crowded, other) = (followers[0], followers[1]);
    wait_until("it has all entries", || nodes.info(crowded, "commit") == nodes.info(leader, "commit"));
    let hang_file = nodes.folder.join(format!("hang{crowded}"));
    fs::write(&hang_file, "").unwrap();
    mounts[usize::from(crowded) - 1].leave(140_000_000);
    wait_until("the snapshot hangs", || fs::metadata(&hang_file).unwrap().len() > 0);
    write_all();
    assert_ne!(nodes.info(crowded, "commit"), nodes.info(leader, "commit"));

    nodes.kill(leader);
    wait_until("there is a new leader", || nodes.log(other).contains("this node was elected leader"));

    fs::remove_file(hang_file).unwrap();
    wait_until("writes continue", || nodes.client(crowded).run(&["SET", "late", "v"]) == Reply::ok());
    assert!(!nodes.log(crowded).contains("not enough disk space"), "{}", nodes.log(crowded));
    drop(nodes);
}

#[test]
fn a_follower_whose_snapshot_has_failed_catches_up_when_the_other_file_is_gone() {
    let Some((mut nodes, _mounts)) = on_disks("stopped-follower", &[256, 256, 48]) else { return };
    nodes.start_all();
    wait_until("node 1 leads", || nodes.client(1).run(&["RAFT.TRANSFER", "1"]) == Reply::ok());
    assert_eq!(overwrite_beside_file(&nodes, &[3]), None);
    wait_until("its log is stopped", || nodes.info(3, "log_is_full") == "1");

    fs::remove_file(nodes.data(3).join("ballast")).unwrap();
    wait_until("it has space again", || nodes.info(3, "log_is_full") == "0");
    wait_until("it has caught up", || nodes.info(3, "commit") == nodes.info(1, "commit"));
    drop(nodes);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_follower_with_a_small_and_slow_disk_keeps_the_room_for_its_snapshots() {
    let Some((nodes, _mounts)) = on_disks("slow-follower", &[512, 512, 48]) else { return };
    let nodes = with_hanging("fdatasync", nodes).started();
    wait_until("node 1 leads", || nodes.client(1).run(&["RAFT.TRANSFER", "1"]) == Reply::ok());
    let mut client = nodes.client(1);
    (0..KEYS_ON_48_MIB).for_each(|key| assert_eq!(write(&mut client, key..key + 1), []));

    // The log is close to the size that makes a snapshot due. Then each of its writes gets all entries that
    // the leader may have in flight.
    for count in [20, 28, 36] {
        let has_saved = || {
            let files = nodes.files(3, "snapshots", ".snapshot");
            let commit: u64 = nodes.info(1, "commit").parse().unwrap();
            files.iter().any(|file| file.to_string_lossy().contains(&format!("{commit:016x}-")))
        };
        wait_until("a snapshot has all entries", || {
            assert!(!nodes.log(3).contains("not enough disk space"), "{}", nodes.log(3));
            has_saved() || nodes.client(3).run(&["BGSAVE"]).is_error("MISCONF")
        });
        (0..count).for_each(|key| assert_eq!(write(&mut client, key..key + 1), []));
        wait_until("it has caught up", || nodes.info(3, "commit") == nodes.info(1, "commit"));

        for _ in 0..3 {
            while_hanging(&nodes, &[3], || assert_eq!(write(&mut client, 0..50), []));
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    wait_until("it has caught up", || nodes.info(3, "commit") == nodes.info(1, "commit"));
    assert!(!nodes.log(3).contains("not enough disk space"), "{}", nodes.log(3));
    drop(nodes);
}

#[test]
fn a_leader_on_a_small_disk_keeps_no_old_snapshot_for_a_follower() {
    const KEYS: usize = 80;
    let Some((nodes, _mounts)) = on_disks("slow-receiver", &[32; 3]) else { return };
    let mut nodes = with_hanging("fsync", nodes).with_election_timeout(20_000).started();
    wait_until("node 1 leads", || nodes.client(1).run(&["RAFT.TRANSFER", "1"]) == Reply::ok());
    let mut client = nodes.client(1);
    let mut overwrite_all = || (0..KEYS).for_each(|key| assert_eq!(write(&mut client, key..key + 1), []));

    nodes.kill(3);
    (0..3).for_each(|_| overwrite_all());
    nodes.signal(1, "STOP");
    nodes.start(3, &[]);
    nodes.await_log(3, "listening for other nodes");

    // It cannot complete the snapshot that it gets, while the leader takes further ones.
    let leader = nodes.process(1).to_string();
    while_hanging(&nodes, &[3], || {
        assert!(Command::new("kill").args(["-CONT", &leader]).status().unwrap().success());
        nodes.await_log(1, "sending node 3 the snapshot");
        (0..3).for_each(|_| overwrite_all());
    });

    wait_until("it has caught up", || nodes.info(3, "commit") == nodes.info(1, "commit"));
    assert!(!nodes.log(1).contains("not enough disk space"), "{}", nodes.log(1));
    drop(nodes);
}

#[test]
fn an_upgrade_waits_instead_of_refusing_what_a_small_disk_holds() {
    let Some((mut nodes, _mounts)) = on_disks("small-upgrade", &[64]) else { return };
    nodes = nodes.with_election_timeout(20_000);
    nodes.set_release(1, 6);
    nodes.start_all();
    let mut client = nodes.client(1);
    (0..260).step_by(10).for_each(|first| assert_eq!(write(&mut client, first..first + 10), []));
    nodes.kill(1);
    nodes.set_release(1, 10);
    nodes.restart(1);
    wait_until("the node warns", || nodes.log(1).contains("the new cluster version waits"));
    let mut client = nodes.client(1);
    assert_eq!(write(&mut client, 260..261), []);
    assert_eq!(nodes.info(1, "cluster_version"), "6");
    (100..261).for_each(|key| assert_eq!(client.run(&["DEL", &key.to_string()]), Reply::Integer(1)));
    wait_until("the version is active", || nodes.has_latest_version(1));
    drop(nodes);
}

#[test]
fn a_leader_with_a_large_disk_refuses_what_its_followers_cannot_hold() {
    let Some((mut nodes, _mounts)) = on_disks("small-followers", &[1_024, 64, 64]) else { return };
    nodes.start_all();
    wait_until("node 1 leads", || nodes.client(1).run(&["RAFT.TRANSFER", "1"]) == Reply::ok());
    // The key has another type, so this writes nothing.
    let probe = ["SETRANGE", "list", "30000000", "v"];
    assert_eq!(nodes.client(1).run(&["RPUSH", "list", "v"]), Reply::Integer(1));
    wait_until("the leader knows the disks", || nodes.client(1).run(&probe).is_error(TOO_LARGE));
    assert!(load_until_refused(&mut nodes.client(2)) < 270);
    assert_eq!(nodes.client(3).run(&["DEL", "0"]), Reply::Integer(1));
    drop(nodes);
}

#[test]
fn a_follower_with_a_full_disk_does_not_block_writes() {
    let Some((mut nodes, mounts)) = small("full-follower", 3) else { return };
    let full = nodes.followers()[0];
    let rest: Vec<u16> = (1..=3).filter(|id| *id != full).collect();
    wait_until("the next segment is prepared", || nodes.data(full).join("log/spare").exists());
    mounts[usize::from(full) - 1].fill();
    let load = Load::start(&[1, 2, 3].map(|id| nodes.socket(id)), 16 << 10);
    wait_until("the log is full", || nodes.info(full, "log_is_full") == "1");
    load.await_more(100);
    mounts[usize::from(full) - 1].empty();
    wait_until("there is space again", || nodes.info(full, "log_is_full") == "0");
    let outcome = load.stop();
    assert!(outcome.errors.is_empty(), "clients received errors: {:?}", outcome.errors);
    wait_until("it has caught up", || nodes.info(full, "commit") == nodes.info(rest[0], "commit"));
    nodes.kill(rest[0]);
    nodes.leader();
    outcome.assert_kept(&mut nodes.client(full));
    drop(nodes);
}

#[test]
fn a_leader_with_a_full_disk_transfers_its_leadership() {
    let Some((nodes, mounts)) = small("full-leader", 3) else { return };
    let full = nodes.leader();
    wait_until("the next segment is prepared", || nodes.data(full).join("log/spare").exists());
    mounts[usize::from(full) - 1].fill();
    let load = Load::start(&[1, 2, 3].map(|id| nodes.socket(id)), 256 << 10);
    wait_until("the log is full", || nodes.info(full, "log_is_full") == "1");
    wait_until("another leads", || nodes.leader() != full);
    // Only a few, because the other disks are small, too.
    load.await_more(20);
    let outcome = load.stop();
    let other = |error: &String| !error.contains("MISCONF") && !error.contains("UNCERTAIN");
    assert!(!outcome.errors.iter().any(other), "{:?}", outcome.errors);
    mounts[usize::from(full) - 1].empty();
    wait_until("there is space again", || nodes.info(full, "log_is_full") == "0");
    outcome.assert_kept(&mut nodes.client(full));
    drop(nodes);
}

#[test]
fn if_no_majority_has_space_writes_are_rejected_at_once() {
    let Some((nodes, mounts)) = small("full-majority", 3) else { return };
    let (leader, full) = (nodes.leader(), nodes.followers());
    let once = ["ONCE", "id", "APPEND", "once", "v"];
    assert_eq!(nodes.client(leader).run(&once), Reply::Integer(1));
    assert_eq!(nodes.client(leader).run(&["SET", "expires", "v", "PX", "3000"]), Reply::ok());
    let is_spare_ready = |id: &u16| nodes.data(*id).join("log/spare").exists();
    wait_until("the next segments are prepared", || full.iter().all(is_spare_ready));
    full.iter().for_each(|id| mounts[usize::from(*id) - 1].fill());
    let load = Load::start(&[nodes.socket(leader)], 256 << 10);
    wait_until("the logs are full", || full.iter().all(|id| nodes.info(*id, "log_is_full") == "1"));
    let outcome = load.stop();
    for id in 1..=3 {
        let answer = nodes.client(id).run(&["SET", "refused", "v"]);
        assert!(answer.is_error("MISCONF"), "{answer:?}");
        assert_eq!(nodes.client(id).run(&["GET", "refused"]), Reply::Nil, "reads continue");
    }
    assert_eq!(nodes.client(leader).run(&once), Reply::Integer(1), "the reply to the first attempt");
    wait_until("keys still expire", || {
        (1..=3).all(|id| nodes.client(id).run(&["GET", "expires"]) == Reply::Nil)
    });
    // A write with an id may be a repetition, so its client must not be told that nothing was done.
    let new = ["ONCE", "new", "APPEND", "new", "v"];
    for id in 1..=3 {
        let answer = nodes.client(id).run(&new);
        assert!(answer.is_error("UNCERTAIN"), "node {id}: {answer:?}");
    }
    mounts[usize::from(full[0]) - 1].empty();
    wait_until("a majority has space again", || nodes.info(full[0], "log_is_full") == "0");
    wait_until("writes continue", || nodes.client(leader).run(&["SET", "late", "v"]) == Reply::ok());
    assert_eq!(nodes.client(leader).run(&new), Reply::Integer(1));
    assert_eq!(nodes.client(leader).run(&once), Reply::Integer(1));
    assert_eq!(nodes.client(leader).run(&["GET", "once"]), Reply::bulk("v"), "it was executed once");
    outcome.assert_kept(&mut nodes.client(leader));
    drop(nodes);
}
