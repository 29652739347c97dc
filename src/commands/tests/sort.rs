//! SORT, OBJECT and MEMORY. `tests/commands/redis_difference` compares the details with Redis.

use super::*;

#[test]
fn elements_are_sorted_by_number_text_or_another_key() {
    Shell::check(&[
        ("rpush l 10 9 1", "3"),
        ("sort l", "[\"1\" \"9\" \"10\"]"),
        ("sort l ALPHA DESC", "[\"9\" \"10\" \"1\"]"),
        ("mset w:10 1 w:9 2 w:1 3 name:10 ten", "OK"),
        ("sort l BY w:*", "[\"10\" \"9\" \"1\"]"),
        ("sort l BY w:* LIMIT 0 2 GET # GET name:*", "[\"10\" \"ten\" \"9\" nil]"),
        ("sort l BY nosort", "[\"10\" \"9\" \"1\"]"),
        ("hset h:1 f 5", "1"),
        ("sort_ro l BY h:*->f DESC LIMIT 0 1", "[\"1\"]"),
        ("sort l STORE l", "3"),
        ("lrange l 0 -1", "[\"1\" \"9\" \"10\"]"),
        ("sort none STORE l", "0"),
        ("exists l", "0"),
        ("sort_ro l STORE m", "-ERR syntax error"),
    ]);
}

/// The patterns of BY and GET name keys that are not among the arguments.
#[test]
fn patterns_need_access_to_all_keys() {
    let mut shell = Shell::with_version(ClusterVersion::V5);
    shell.run_script(&[("rpush l 2 1", "2"), ("acl setuser a on nopass +@all ~l ~w:*", "OK")]);
    let mut ask = |line: &str| {
        let mut batch = Batch::default();
        let created = shell.store.users().get("a").expect("it exists").created;
        batch.set_user(Some(quorate_store::UserId { name: "a", created }));
        batch.add(&line.split(' ').collect::<Vec<_>>());
        format_reply(&shell.apply(&batch))
    };
    assert_eq!(ask("sort l"), "[\"1\" \"2\"]");
    assert_eq!(ask("sort l BY nosort STORE l"), "2");
    for denied in ["sort l BY w:*", "sort l GET w:*", "sort l STORE m"] {
        assert!(ask(denied).starts_with("-NOPERM"), "{denied}");
    }
}

#[test]
fn encodings_are_those_of_redis() {
    let long = "x".repeat(45);
    let mut shell = Shell::new();
    shell.run_script(&[
        ("object encoding s", "nil"),
        ("set s 12", "OK"),
        ("object encoding s", "\"int\""),
        ("set s text", "OK"),
        ("object encoding s", "\"embstr\""),
        ("sadd i 1 2", "2"),
        ("object encoding i", "\"intset\""),
        ("sadd i x", "1"),
        ("object encoding i", "\"listpack\""),
    ]);
    assert_eq!(format_reply(&shell.execute(&format!("set s {long}"))), "OK");
    assert_eq!(format_reply(&shell.execute("object encoding s")), "\"raw\"");
    // Each command adds one element to a collection that had a compact encoding.
    for (fill, count, add, before, after) in [
        ("hset k", 512, "hset k x 1", "listpack", "hashtable"),
        ("hset k", 1, &format!("hset k x {}", "x".repeat(65)), "listpack", "hashtable"),
        ("zadd k", 128, "zadd k 1 x", "listpack", "skiplist"),
        ("zadd k", 1, &format!("zadd k 1 {}", "x".repeat(65)), "listpack", "skiplist"),
        ("sadd k", 256, "sadd k 0", "intset", "hashtable"),
    ] {
        let pairs: Vec<String> = (1..=count).map(|number| format!("{number} {}", number + 1_000)).collect();
        shell.execute(&format!("{fill} {}", pairs.join(" ")));
        assert_eq!(format_reply(&shell.execute("object encoding k")), format!("{before:?}"), "{fill}");
        shell.execute(add);
        assert_eq!(format_reply(&shell.execute("object encoding k")), format!("{after:?}"), "{add}");
        shell.execute("del k");
    }
}

#[test]
fn memory_usage_grows_with_the_value() {
    let mut shell = Shell::new();
    assert_eq!(shell.execute("memory usage s"), Value::Nil);
    let elements: Vec<String> = (0..20_000).map(|number| format!("element:{number:010}")).collect();
    for part in elements.chunks(1_000) {
        shell.execute(&format!("rpush l {}", part.join(" ")));
        shell.execute(&format!("set s {}", part.concat()));
    }
    let Value::Integer(list) = shell.execute("memory usage l") else { panic!("the key exists") };
    assert!((390_000..500_000).contains(&list), "20,000 elements of 18 bytes use {list} bytes");
    let Value::Integer(string) = shell.execute("memory usage s") else { panic!("the key exists") };
    assert!((18_000..21_000).contains(&string), "{string}");
}
