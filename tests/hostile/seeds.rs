//! Writes the valid inputs to files, as a start for the fuzzer in `fuzz/`: `cargo test --test hostile
//! write_seeds -- --ignored`.

use std::fs;
use std::path::Path;

use super::{
    answers, client, commands, course, http2, json, log_files, peer, queries, rdb_files, redis_conf,
    s3_replies, scripts, snapshot_files, user_files,
};

#[test]
#[ignore = "is no test: writes files below fuzz/corpus; see the head of the file"]
fn write_seeds() {
    let peer = peer::corpus();
    let course = course::corpus();
    let logs = log_files::corpus();
    let snapshots = snapshot_files::corpus();
    let rdb = rdb_files::corpus();
    let log_files = logs.logs.into_iter().map(|log| log.file).collect();
    let targets = [
        ("peer_streams", peer.streams),
        ("peer_bodies", peer.bodies),
        ("requests", client::corpus()),
        ("etcd_streams", http2::corpus()),
        ("etcd_messages", http2::messages()),
        ("answers", answers::corpus()),
        ("course_packets", course.packets),
        ("course_bodies", course.bodies),
        ("commands", commands::corpus()),
        ("log_files", log_files),
        ("log_records", logs.bodies),
        ("snapshot_files", snapshots.files),
        ("snapshot_blocks", snapshots.bodies),
        ("rdb_files", rdb.files),
        ("rdb_records", rdb.records),
        ("lua_compiler", scripts::corpus()),
        ("lua_scripts", scripts::corpus()),
        ("queries", queries::corpus()),
        ("redis_conf", redis_conf::corpus()),
        ("user_files", user_files::corpus()),
        ("json_paths", json::corpus()),
        ("s3_replies", s3_replies::corpus()),
    ];
    for (target, seeds) in targets {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus").join(target);
        fs::create_dir_all(&folder).expect("the folder can be created");
        for (number, seed) in seeds.iter().enumerate() {
            fs::write(folder.join(format!("seed-{number:03}")), seed).expect("the file can be written");
        }
        println!("{}: {} seeds", folder.display(), seeds.len());
    }
}
