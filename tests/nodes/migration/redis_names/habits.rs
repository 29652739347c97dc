//! What administrators of Redis are used to.

use std::fs;
use std::net::{TcpListener, TcpStream};

use quorate_test_support::nodes::info_field;

use super::{Reply, Volume, run};

#[test]
fn a_renamed_command_has_only_its_new_name() {
    let volume = Volume::new("redis-renamed");
    let (_server, mut client) = volume.start("--rename-command CONFIG hidden --rename-command flushall WIPE");
    for line in ["config get dir", "FLUSHALL", "ONCE token FlushAll"] {
        assert!(run(&mut client, line).is_error("ERR unknown command"), "{line}");
    }
    for line in ["HIDDEN SET timeout 900", "ONCE token wipe", "SET a flushall", "MULTI"] {
        assert_eq!(run(&mut client, line), Reply::ok(), "{line}");
    }
    run(&mut client, "wipe");
    assert_eq!(run(&mut client, "EXEC"), Reply::Array(vec![Reply::ok()]));
    assert_eq!(volume.cli("dbsize").1, "0\n");
    assert!(!volume.log().contains("hidden"));
}

#[test]
fn config_get_and_info_have_the_values_of_the_configuration_without_passwords() {
    let volume = Volume::new("redis-values");
    volume.write("redis.conf", "requirepass sesame\nloglevel warning\npidfile pid\nappendfilename a.aof\n");
    let options = "redis.conf --port 0 --unixsocket s --shutdown-on-sigint nosave QUORATE_IO_THREADS=2";
    let mut server = volume.spawn("redis-server", options, "");
    let mut client = volume.connect(&mut server);
    super::wait_until("it accepts the password", || run(&mut client, "AUTH sesame") == Reply::ok());

    let path = |name| volume.path(name).display().to_string();
    for (name, value) in [
        ("loglevel", "warning"),
        ("pidfile", &path("pid")),
        ("appendfilename", "a.aof"),
        ("appenddirname", "appendonlydir"),
        ("shutdown-on-sigint", "nosave"),
        ("io-threads", "3"),
    ] {
        let pair = Reply::Array(vec![Reply::bulk(name), Reply::bulk(value)]);
        assert_eq!(client.run(&["CONFIG", "GET", name]), pair);
    }
    assert!(!format!("{:?}", run(&mut client, "CONFIG GET *")).contains("sesame"));
    assert_eq!(info_field(&mut client, "config_file"), path("redis.conf"));

    assert_eq!(info_field(&mut client, "rdb_last_bgsave_time_sec"), "-1");
    assert_eq!(run(&mut client, "SAVE"), Reply::ok());
    assert_eq!(info_field(&mut client, "rdb_saves"), "1");
    assert_ne!(info_field(&mut client, "rdb_last_bgsave_time_sec"), "-1");
}

#[test]
fn a_client_of_a_missing_database_cannot_use_another_one_by_mistake() {
    let volume = Volume::new("redis-databases");
    let (_server, mut client) = volume.start("--databases 32");
    assert_eq!(run(&mut client, "SET a 1"), Reply::ok());

    // Redis refuses these, too, and keeps the database.
    for line in ["SELECT 32", "SELECT -1", "SELECT x"] {
        assert!(run(&mut client, line).is_error("ERR"), "{line}");
        assert_eq!(run(&mut client, "GET a"), Reply::bulk("1"));
    }

    for (line, reply) in [("SELECT 0", "OK"), ("RESET", "RESET")] {
        assert!(run(&mut client, "SELECT 17").is_error("ERR DB index is out of range"));
        assert!(run(&mut client, "SELECT 32").is_error("ERR DB index is out of range"));
        for line in ["GET a", "FLUSHDB", "SCAN 0", "DBSIZE", "WATCH a", "EVAL return 0", "ONCE t DEL a"] {
            assert!(run(&mut client, line).is_error("ERR this connection has no database"), "{line}");
        }
        assert_eq!(run(&mut client, "PUBLISH news 1"), Reply::Integer(0));

        assert_eq!(run(&mut client, line), Reply::Status(reply.to_owned()));
        assert_eq!(run(&mut client, "GET a"), Reply::bulk("1"));
    }

    for line in ["MULTI", "SELECT 17", "FLUSHDB"] {
        run(&mut client, line);
    }
    assert!(run(&mut client, "EXEC").is_error("EXECABORT"));
    assert_eq!(volume.cli("get a").1, "1\n");
}

#[test]
fn scripts_know_only_the_new_name_of_a_command() {
    let volume = Volume::new("redis-renamed-scripts");
    let (_server, mut client) = volume.start("--rename-command INCR up --rename-command strlen SIZE");
    let library =
        "#!lua name=l\nredis.register_function('f', function(_, a) return redis.call(a[1], 'k') end)";
    assert_eq!(client.run(&["FUNCTION", "LOAD", library]), Reply::bulk("l"));
    let script = "return(redis.call(ARGV[1],'k'))";
    let is_unknown = |reply: &Reply| format!("{reply:?}").contains("Unknown Redis command");
    let check = "EVAL return(redis.acl_check_cmd(ARGV[1],'k')) 0";
    assert_eq!(run(&mut client, &format!("{check} up")), Reply::Integer(1));
    assert!(format!("{:?}", run(&mut client, &format!("{check} incr"))).contains("Invalid command"));
    let once = format!("ONCE first EVAL {script} 0 Up");
    assert_eq!([(); 2].map(|()| run(&mut client, &once)), [1, 1].map(Reply::Integer));
    for tracking in ["OFF", "ON"] {
        assert_eq!(run(&mut client, &format!("CLIENT TRACKING {tracking}")), Reply::ok());
        for call in [format!("EVAL {script}"), format!("EVAL_RO {script}"), "FCALL f".to_owned()] {
            assert_eq!(run(&mut client, &format!("{call} 0 size")), Reply::Integer(1), "{call}");
            assert!(is_unknown(&run(&mut client, &format!("{call} 0 StrLen"))), "{call}");
            run(&mut client, "MULTI");
            run(&mut client, &format!("{call} 0 incr"));
            assert!(is_unknown(&run(&mut client, "EXEC")), "{call}");
        }
    }
    assert!(is_unknown(&run(&mut client, "ONCE second FCALL f 0 incr")));
    assert_eq!(run(&mut client, "GET k"), Reply::bulk("1"));
}

#[test]
fn the_address_for_all_of_ipv6_leaves_ipv4_to_others() {
    if TcpListener::bind("[::1]:0").is_err() {
        return eprintln!("skipped: this machine has no IPv6");
    }
    let (volume, other) = (Volume::new("redis-ipv6"), TcpListener::bind("127.0.0.1:0").expect("a free port"));
    let port = other.local_addr().expect("it listens").port();
    let _running = volume.start(&format!("--bind :: --port {port}"));
    assert!(TcpStream::connect(("::1", port)).is_ok());
}

#[test]
fn the_log_continues_in_a_new_file_after_a_rotation() {
    let volume = Volume::new("redis-logrotate");
    let (_server, mut client) = volume.start("--logfile log");
    fs::rename(volume.path("log"), volume.path("log.1")).expect("it exists");
    assert_eq!(run(&mut client, "SAVE"), Reply::ok());
    assert!(fs::read_to_string(volume.path("log")).expect("it is new").contains("DB saved on disk"));
}

#[test]
fn redis_cli_has_its_formats_and_reports() {
    let volume = Volume::new("redis-reports");
    let (_server, mut client) = volume.start("");
    for line in ["SET a x\"\né", "HSET h f v", "ZADD z 1.5 m", "RPUSH long 1 2", "RPUSH short 1"] {
        run(&mut client, line);
    }
    for (line, expected) in [
        ("--csv mget a b", r#""x\"\n\xc3\xa9",NULL"#),
        ("--csv incr a", r#"ERROR,"ERR value is not an integer or out of range""#),
        ("--json mget a b", r#"["x\"\né",null]"#),
        ("--json hgetall h", r#"{"f":"v"}"#),
        ("-2 --json hgetall h", r#"["f","v"]"#),
        ("--json zrange z 0 -1 withscores", r#"[["m",1.5]]"#),
        ("--bigkeys --count 2", r#"Biggest   list found "long" has 2 items"#),
        ("--bigkeys", "2 lists with 3 items (40.00% of keys, avg size 1.50)"),
    ] {
        let output = volume.cli(line);
        assert!(output.1.lines().any(|it| it == expected), "{line}: {output:?}");
    }
    assert_eq!(volume.cli("--latency -i 0.02").1.split_whitespace().flat_map(str::parse::<f64>).count(), 4);
    let _statistics = volume.spawn("redis-cli", "-s s --stat -i 0.02", "");
    super::wait_until("it has counted the keys twice", || volume.log().matches("\n5  ").count() > 1);
}
