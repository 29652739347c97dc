//! JSON documents as values of the store. `tests/nodes/commands/json.rs` has the replies of RedisJSON.

use quorate_base::limits::{JSON_DEPTH_MAX, REPLY_DEPTH_MAX};

use super::scripts::of_words;
use super::snapshots::{restore, snapshot};
use super::*;

impl Shell {
    /// Like `run_script`, but shows texts without quotes and escapes.
    fn run_json(&mut self, script: &[(&str, &str)]) {
        for (command, expected) in script {
            let reply = match self.execute(command) {
                Value::Bytes(text) => String::from_utf8_lossy(&text).into_owned(),
                other => format_reply(&other),
            };
            assert_eq!(reply, *expected, "{command}");
        }
    }
}

fn nested(depth: usize) -> String {
    format!("{}{}", "[".repeat(depth), "]".repeat(depth))
}

#[test]
fn nested_and_repeated_matches_are_changed_from_the_inside() {
    Shell::new().run_json(&[
        (r#"json.set d $ {"a":[1,{"a":[2,3]}],"b":1,"c":2,"d":3}"#, "OK"),
        ("json.arrappend d $..a 4", "[3 3]"),
        ("json.arrtrim d $..a 1 -2", "[1 1]"),
        ("json.get d a", r#"[{"a":[3]}]"#),
        ("json.numincrby d $['b','b','a'] 1", r#""[2,3,null]" or [2 3 nil]"#),
        ("json.del d $..a", "1"),
        ("json.get d", r#"{"d":3,"b":3,"c":2}"#),
        ("json.del d $.*", "3"),
        ("exists d", "0"),
    ]);
}

#[test]
fn some_replies_depend_on_the_protocol() {
    let mut shell = Shell::with_scripts();
    shell.run_json(&[
        (r#"json.set d $ {"t":[true,1.5]}"#, "OK"),
        ("json.type d t", r#""array" or ["array"]"#),
        ("json.numincrby d t 1", "-ERR Path does not exist or does not contains a number or [nil]"),
        (
            "json.get d format EXPAND",
            r#"-ERR FORMAT argument is not supported on RESP2 or [[{"t" [true 1.5]}]]"#,
        ),
    ]);
    let script = |text| shell.log(&["eval", text, "0"]);
    let replies = [
        "return redis.call('json.type', 'd')",
        "redis.setresp(3) return redis.call('json.type', 'd')",
        "redis.setresp(3) return type(redis.call('json.get', 'd', 'format', 'EXPAND', 't[0]')[1][1])",
        "return pcall(redis.call, 'json.numincrby', 'd', 't', 1) and 'passed' or 'raised'",
    ];
    assert_eq!(replies.map(script), [r#""object""#, r#"["object"]"#, r#""boolean""#, r#""raised""#]);
}

#[test]
fn bad_input_changes_nothing() {
    let mut shell = Shell::new();
    shell.run_json(&[
        (r#"json.set d $ {"n":[1,9223372036854775807],"a":[[1],[]]}"#, "OK"),
        (&format!("json.set deep $ {}", nested(JSON_DEPTH_MAX)), "OK"),
    ]);
    let keys = |shell: &mut Shell| ["json.get d", "json.get deep", "dbsize"].map(|it| shell.execute(it));
    let before = keys(&mut shell);

    for (command, error) in [
        ("json.numincrby d $.n[*] 1", "numeric overflow"),
        ("json.nummultby d $.n[*] 1e308", "not a number"),
        ("json.arrinsert d $.a[*] 1 0", "out of bounds"),
        ("json.mset new $ 1 d $.n 2 d $.a {", "EOF while parsing"),
        ("json.mset new $ 1 other $.a 2", "at the root"),
        (&format!("json.set new $ {}", nested(100_000)), "recursion limit"),
        (&format!("json.set d $.n {}", nested(JSON_DEPTH_MAX)), "recursion limit"),
        ("json.arrappend deep $..* []", "recursion limit"),
        (&format!("json.del deep ${}", "..*".repeat(9)), "too many steps"),
        (&format!("json.get deep ${}", "[0,0]".repeat(99)), "too many steps"),
        (&format!("json.clear d ${}", ".a".repeat(40_000)), "a path may have"),
        ("json.resp deep", "levels"),
    ] {
        let reply = format_reply(&shell.execute(command));
        assert!(reply.starts_with('-') && reply.contains(error), "{error}: {reply}");
        assert_eq!(keys(&mut shell), before, "{error}");
    }
}

#[test]
fn the_deepest_reply_can_be_sent_to_another_node() {
    let mut shell = Shell::new();
    shell.execute(&format!("json.set d $ {}", nested(REPLY_DEPTH_MAX - 3)));
    let batch = transaction(&[], &of_words(&["json.get", "d", "format", "EXPAND", "$"])).unwrap();
    let replies = vec![shell.apply(&batch)];
    assert!(format_reply(&replies[0]).contains(&nested(REPLY_DEPTH_MAX - 1)));

    let replies = Value::Array(replies);
    assert_eq!(quorate_base::codec::decode(&quorate_base::codec::encode(&replies)), Ok(replies));
}

#[test]
fn a_document_is_a_value_like_any_other() {
    let mut shell = Shell::with_scripts();
    let long = format!(r#"{{"s":"{}","n":1}}"#, "é".repeat(30_000));
    shell.run_json(&[
        ("json.set null $ null", "OK"),
        (&format!("json.set d $ {long}"), "OK"),
        ("pexpire d 1000", "1"),
        ("copy d copy", "1"),
        ("json.set d n 2", "OK"),
        ("rename copy moved", "OK"),
        ("scan 0 match n* type ReJSON-RL", r#"["0" ["null"]]"#),
    ]);
    let undone = "redis.call('json.del', 'null') redis.call('json.set', 'd', 'n', 3) \
                  redis.call('get', ('k'):rep(70000))";
    assert!(shell.log(&["eval", undone, "0"]).contains("key exceeds"));

    let Value::Bytes(payload) = shell.execute("dump d") else { panic!("there is no payload") };
    assert_eq!(shell.apply(&Batch::one(&[b"restore", &b"restored"[..], b"0", &payload])), Value::Okay);
    let loaded = restore(&snapshot(&mut shell.store, 300)).unwrap();
    assert_eq!(loaded.digest(), shell.store.digest());
    shell.store = loaded;

    shell.run_json(&[("json.get moved", &long), ("json.get d n", "2"), ("json.get null", "null")]);
    shell.wait(1_000);
    shell.run_json(&[("json.mget d moved restored n", r#"[nil nil "2"]"#)]);
}

#[test]
fn events_have_the_class_of_modules() {
    let mut shell = Shell::new();
    shell.store.set_recorded(true, false);
    shell.apply(&Batch::one(&["_config", "notify-keyspace-events", "Edgo"]));
    shell.published();
    for command in ["json.set d $ [1]", "json.set d $ [2]", "json.toggle d $", "json.forget d $[0]"] {
        shell.execute(command);
    }
    assert_eq!(shell.published(), "event:json.set=d event:json.set=d event:json.del=d");
}

#[test]
fn version_9_knows_no_documents() {
    let mut shell = Shell::with_version(ClusterVersion::V9);
    let mut newer = Shell::new();
    newer.execute("json.set d $ 1");
    let Value::Bytes(payload) = newer.execute("dump d") else { panic!("there is no payload") };

    for (batch, error) in [
        (Batch::one(&[b"restore", &b"d"[..], b"0", &payload]), "Bad data format"),
        (of_words(&["eval", "return redis.call('json.get')", "0"]), "Unknown Redis command"),
        (of_words(&["eval", "return redis.acl_check_cmd('json.get', 'd')", "0"]), "Invalid command"),
        (Batch::one(&["acl|setuser", "u", "+@json"]), "Unknown command or category"),
        (Batch::one(&["acl|setuser", "u", "+json.get"]), "Unknown command or category"),
        (Batch::one(&["acl|dryrun", "default", "json.get", "d"]), "not found"),
    ] {
        assert!(format_reply(&shell.apply(&batch)).contains(error), "{error}");
        assert!(!format_reply(&newer.apply(&batch)).contains(error), "{error}");
    }
    let is_json = |command: &&Command| command.group == "json";
    assert!(COMMANDS.iter().filter(is_json).all(|command| command.version() == ClusterVersion::V10));
}

#[test]
fn permissions_apply_to_each_key() {
    Shell::check(&[
        ("acl setuser u on +@json ~a*", "OK"),
        ("acl dryrun u json.mset a1 $ 1 a2 $ 2", "OK"),
        ("acl dryrun u json.mget a1 a2 $", "OK"),
        ("acl dryrun u json.mset a1 $ 1 b $ 2", r#""User u has no permissions to access the \'b\' key""#),
        ("acl dryrun u get a1", r#""User u has no permissions to run the \'get\' command""#),
    ]);
}
