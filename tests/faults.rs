//! Tests with node processes and failing disks, damaged files, misbehaving clients and operating mistakes.
//!
//! Each test has its own nodes in its own directory, and ends them by their process ids. A test that needs
//! root or a missing tool prints `skipped: ` and the reason.

mod faults {
    use quorate_test_support::{client, http as http_client, nodes, shard_set};

    mod control_group;
    mod documented_commands;
    mod figures;
    mod follower;
    mod grpc_client;
    mod lines;
    mod load;
    mod network;
    mod random_commands;
    mod redis;
    mod relay;

    mod access;
    mod archive;
    mod archive_origin;
    mod backup;
    mod backup_places;
    mod blocking;
    mod broken_commands;
    mod caches;
    mod capacity;
    mod catch_up;
    mod claims;
    mod clocks;
    mod connections;
    mod damage;
    mod databases;
    mod disk_errors;
    mod disk_writes;
    mod etcd;
    mod etcd_delays;
    mod etcd_lists;
    mod expensive_entries;
    mod expiry;
    mod failover;
    mod fatal_entries;
    mod first_writes;
    mod follow;
    mod full_disk;
    mod full_memory;
    mod golden;
    mod greedy_clients;
    mod hidden_failover;
    mod hostile_clients;
    mod http;
    mod http2_clients;
    mod identity;
    mod idle;
    mod import;
    mod import_config;
    mod import_losses;
    mod io_threads;
    mod large_commands;
    mod large_replies;
    mod large_values;
    mod like_redis;
    mod local_commands;
    mod long_commands;
    mod long_scripts;
    mod lost_disks;
    mod members;
    mod memory_limit;
    mod migrate;
    mod millions_of_keys;
    mod once;
    mod packet_loss;
    mod pauses;
    mod peer_port;
    mod random_imports;
    mod random_values;
    mod recovery;
    mod redis_cluster;
    mod redis_files;
    mod restored_revisions;
    mod scripts;
    mod shard_backups;
    mod shard_imports;
    mod shard_sharing;
    mod shard_tools;
    mod shard_users;
    mod shards;
    mod signals;
    mod small_memory;
    mod subscribers;
    mod switch;
    mod tls;
    mod untrusted_text;
    mod upgrades;
    mod users;
}
