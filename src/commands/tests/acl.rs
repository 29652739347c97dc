//! ACL commands, and the permissions of users.

use quorate_store::UserId;

use super::*;

/// Executes a command on behalf of the user `name`. Returns the reply.
fn execute_as(shell: &mut Shell, name: &str, command: &str) -> String {
    let created = shell.store.users().get(name).map_or(0, |user| user.created);
    let mut batch = Batch::default();
    batch.set_user(Some(UserId { name, created }));
    batch.append(&parse(command).expect("a valid command"));
    // The second line of an error is only for ACL LOG.
    format_reply(&shell.execute_batch(&batch)).lines().next().expect("a reply").to_owned()
}

const NO_KEY: &str = "-NOPERM No permissions to access a key";

#[test]
fn rules_are_shown_as_they_can_be_set() {
    let hash = "30c952fab122c3f9759f02a6d95c3758b246b4fee239957b2d4fee46e26170c4";
    let mut shell = Shell::with_version(ClusterVersion::V5);
    shell.run_script(&[
        ("acl list", "[\"user default on nopass ~* &* +@all\"]"),
        ("acl setuser alice on >pw ~a:* %R~b* &ch* +@read +set", "OK"),
        (
            "acl getuser alice",
            &format!(
                "{{\"flags\" [\"on\"] \"passwords\" [\"{hash}\"] \"commands\" \"-@all +@read +set\" \"keys\" \
                 \"~a:* %R~b*\" \"channels\" \"&ch*\" \"selectors\" []}}"
            ),
        ),
        (
            "acl list",
            &format!(
                "[\"user alice on #{hash} ~a:* %R~b* resetchannels &ch* -@all +@read +set\" \
                 \"user default on nopass ~* &* +@all\"]"
            ),
        ),
        ("acl users", "[\"alice\" \"default\"]"),
        ("acl getuser bob", "nil"),
        ("acl deluser bob alice", "1"),
        ("acl deluser default", "-ERR The 'default' user cannot be removed"),
    ]);
}

#[test]
fn a_new_rule_replaces_older_ones_for_the_same_commands() {
    let mut shell = Shell::new();
    for (rules, commands) in [
        ("+config|get +get", "-@all +config|get +get"),
        ("-config", "-@all +get -config"),
        ("-get", "-@all -config -get"),
        ("allcommands -@dangerous +INFO", "+@all -@dangerous +info"),
        ("+@ALL", "+@all"),
        ("reset", "-@all"),
    ] {
        shell.run_script(&[(&format!("acl setuser a {rules}"), "OK")]);
        let user = format_reply(&shell.execute("acl getuser a"));
        assert!(user.contains(&format!("\"commands\" \"{commands}\"")), "{rules}: {user}");
    }
}

#[test]
fn all_rules_of_a_command_take_effect_or_none() {
    let mut shell = Shell::with_version(ClusterVersion::V4);
    let error = |rule: &str, reason: &str| format!("-ERR Error in ACL SETUSER modifier '{rule}': {reason}");
    shell.run_script(&[
        ("acl setuser a on foo", &error("foo", "Syntax error")),
        ("acl getuser a", "nil"),
        ("acl setuser a +nosuch", &error("+nosuch", "Unknown command or category name in ACL")),
        ("acl setuser a +_exec", &error("+_exec", "Unknown command or category name in ACL")),
        ("acl setuser a +select|0", &error("+select|0", "rules for first arguments are not supported")),
        ("acl setuser a %X~a", &error("%X~a", "Syntax error")),
        (
            "acl setuser a <secret",
            &error("!...", "The password you are trying to remove from the user does not exist"),
        ),
    ]);
    let selector = format_reply(&shell.execute("acl setuser a (+get"));
    assert!(selector.contains("selectors are not supported"), "{selector}");
    let late = format_reply(&shell.execute("acl setuser a allkeys ~b"));
    assert!(late.contains("Try 'resetkeys' to start with an empty list"), "{late}");
}

#[test]
fn selectors_are_shown_as_in_redis() {
    let mut shell = Shell::with_version(ClusterVersion::V5);
    let unmatched = "-ERR Unmatched parenthesis in acl selector starting at '(+get'.";
    let error = |rule: &str, reason: &str| format!("-ERR Error in ACL SETUSER modifier '{rule}': {reason}");
    shell.run_script(&[
        ("acl setuser a on (+GET ~key2)", "OK"),
        ("acl setuser a (+get ~k3 &ch) (%R~x -@all)", "OK"),
        (
            "acl getuser a",
            "{\"flags\" [\"on\"] \"passwords\" [] \"commands\" \"-@all\" \"keys\" \"\" \"channels\" \"\" \
             \"selectors\" [{\"commands\" \"-@all +get\" \"keys\" \"~key2\" \"channels\" \"\"} \
             {\"commands\" \"-@all +get\" \"keys\" \"~k3\" \"channels\" \"&ch\"} \
             {\"commands\" \"-@all\" \"keys\" \"%R~x\" \"channels\" \"\"}]}",
        ),
        (
            "acl list",
            "[\"user a on resetchannels -@all (~key2 resetchannels -@all +get) \
             (~k3 resetchannels &ch -@all +get) (%R~x resetchannels -@all)\" \
             \"user default on nopass ~* &* +@all\"]",
        ),
        ("acl setuser b (+get ~x", unmatched),
        ("acl setuser b (on)", &error("(on)", "Syntax error")),
        ("acl setuser b (+get (~x)", &error("(+get (~x)", "Syntax error")),
        ("acl setuser b (+nosuch)", &error("(+nosuch)", "Unknown command or category name in ACL")),
        ("acl setuser b )", &error(")", "Syntax error")),
        ("acl setuser b (+get >geheim)", unmatched),
        ("acl setuser b ( +get ~x ) (allkeys allcommands allchannels)", "OK"),
        ("acl setuser a clearselectors", "OK"),
        (
            "acl list",
            "[\"user a on resetchannels -@all\" \
             \"user b off resetchannels -@all (~x resetchannels -@all +get) (~* &* +@all)\" \
             \"user default on nopass ~* &* +@all\"]",
        ),
    ]);
}

#[test]
fn one_selector_has_to_permit_the_whole_command() {
    let mut shell = Shell::new();
    shell.run_script(&[
        ("mset a 1 b 1", "OK"),
        ("acl setuser u on nopass +set ~a (+get ~b) (+mget %R~a %R~b) (+publish &ch)", "OK"),
    ]);
    let no_set = "-NOPERM User u has no permissions to run the 'del' command";
    for (command, reply) in [
        ("set a 2", "OK"),
        ("get b", "\"1\""),
        ("mget a b", "[\"2\" \"1\"]"),
        ("set b 2", NO_KEY),
        ("get a", NO_KEY),
        ("mget a c", NO_KEY),
        ("del a", no_set),
        ("publish ch x", "0"),
    ] {
        assert_eq!(execute_as(&mut shell, "u", command), reply, "{command}");
    }
}

#[test]
fn rules_can_name_commands_that_only_redis_has() {
    let mut shell = Shell::with_version(ClusterVersion::V4);
    let unknown = "-ERR Error in ACL SETUSER modifier '-debug': Unknown command or category name in ACL";
    let rules = "acl setuser a +@all -debug -script|flush +xadd -cluster|failover";
    // A leader would not log the command, because earlier releases reject it.
    assert_eq!(parse(rules).expect("a valid command").version(), ClusterVersion::V5);
    assert_eq!(parse("acl setuser a +(x -get -flushal").expect("a command").version(), ClusterVersion::V3);
    shell.run_script(&[(rules, unknown)]);
    shell.store.activate(ClusterVersion::V5);
    shell
        .run_script(&[(rules, "OK"), ("acl setuser b +@all -flushal", &unknown.replace("debug", "flushal"))]);
    let user = format_reply(&shell.execute("acl getuser a"));
    assert!(user.contains("\"+@all -debug -script|flush +xadd -cluster|failover\""), "{user}");
}

#[test]
fn passwords_and_patterns_keep_their_order() {
    let [a, b] = ["a", "b"].map(|digit| digit.repeat(64));
    let rules = format!("user u off sanitize-payload #{a} #{b} ~b ~a ~c resetchannels &b &a -@all");
    Shell::check(&[
        (&format!("acl setuser u #{b} #{a} ~b %R~a &b"), "OK"),
        (&format!("acl setuser u #{a} !{b} #{b} ~b %W~a ~c &a &b"), "OK"),
        ("acl list", &format!("[\"user default on nopass sanitize-payload ~* &* +@all\" \"{rules}\"]")),
    ]);
}

#[test]
fn an_error_quotes_only_the_start_of_a_very_long_rule() {
    let rule = |length: usize| format!("~{}", "k".repeat(length - 1));
    let error = |quoted: &str| format!("-ERR Error in ACL SETUSER modifier '{quoted}': Syntax error");
    Shell::check(&[
        (&format!("acl setuser a {}", rule(4_096)), &error(&rule(4_096))),
        (&format!("acl setuser a {}", rule(4_097)), &error(&format!("{} ...", rule(1_024)))),
    ]);
}

#[test]
fn no_batch_contains_a_password() {
    let words: [&[u8]; 5] = [b"acl|setuser", b"a", b"(>geheim)", b"(+get >geheim ~x)", b"( <geheim )"];
    let mut batch = parse("acl setuser a on >geheim <geheim (+get >geheim)").expect("a valid command");
    batch.append(&Batch::one(&words.map(|word| std::str::from_utf8(word).expect("text"))));
    assert!(!batch.as_bytes().windows(6).any(|part| part == b"geheim"));
    assert_eq!(format!("{batch:?}"), "[acl|setuser ..., acl|setuser ...]");
}

#[test]
fn keys_are_protected_by_what_a_command_does_with_them() {
    let mut shell = Shell::new();
    shell.run_script(&[("mset r 1 w 1 b 1", "OK"), ("acl setuser a on nopass +@all %R~r %W~w ~b", "OK")]);
    for (command, reply) in [
        ("get r", "\"1\""),
        ("get w", NO_KEY),
        ("set r 2", NO_KEY),
        ("set w 2", "OK"),
        ("set w 3 GET", NO_KEY),
        ("set w 3 IFEQ 2", NO_KEY),
        ("set b 3 GET", "\"1\""),
        ("getdel w", NO_KEY),
        ("del w", "1"),
        ("copy r w", "1"),
        ("copy w r", NO_KEY),
        ("mset w 1 other 1", NO_KEY),
        ("msetex 1 w 1", "1"),
        ("msetex 2 w 1 other 1", NO_KEY),
        ("dbsize", "3"),
        ("smismember w a", NO_KEY),
        ("bitfield r GET u8 0", "[49]"),
        ("bitfield r GET u8 0 SET u8 0 1", NO_KEY),
        ("bitfield w SET u8 0 1", NO_KEY),
        ("sort b BY w_*", "-ERR BY option of SORT denied due to insufficient ACL permissions."),
    ] {
        assert_eq!(execute_as(&mut shell, "a", command), reply, "{command}");
    }
}

#[test]
fn a_consumer_with_the_name_of_the_option_does_not_hide_the_stream() {
    for (version, reply) in [(ClusterVersion::V5, "-NOGROUP"), (ClusterVersion::V6, "-NOPERM")] {
        let mut shell = Shell::with_version(version);
        shell.run_script(&[("acl setuser a on nopass +@all ~s*", "OK")]);
        let found = execute_as(&mut shell, "a", "xreadgroup count 1 group g streams streams other >");
        assert!(found.starts_with(reply), "{found}");
    }
}

#[test]
fn a_user_who_reads_all_keys_may_sort_with_patterns() {
    let mut shell = Shell::new();
    shell.run_script(&[
        ("rpush l 1 2", "2"),
        ("mset w_1 9 w_2 8", "OK"),
        ("acl setuser a on nopass +@all %R~*", "OK"),
    ]);
    for (command, reply) in [("sort l BY w_* GET #", "[\"2\" \"1\"]"), ("sort l BY w_* STORE l", NO_KEY)] {
        assert_eq!(execute_as(&mut shell, "a", command), reply, "{command}");
    }
}

#[test]
fn a_user_may_lose_a_permission_within_a_batch() {
    let mut shell = Shell::new();
    shell.run_script(&[("acl setuser a on nopass +@all ~*", "OK")]);
    let created = shell.store.users().get("a").expect("it was created").created;
    let mut batch = Batch::default();
    batch.set_user(Some(UserId { name: "a", created }));
    for command in ["set k 1", "acl setuser a -set", "set k 2"] {
        batch.append(&parse(command).expect("a valid command"));
    }
    let replies = apply_entry(&mut shell.store, &Update::encode(ClusterTime(1), None, &batch));
    let replies: Vec<String> = replies.iter().map(format_reply).collect();
    assert_eq!(replies, ["OK", "OK", "-NOPERM User a has no permissions to run the 'set' command"]);
    assert_eq!(batch.without_first(2).user(), batch.user());
    assert_eq!(Batch::try_from(batch.as_bytes().to_vec()), Ok(batch));
}

#[test]
fn a_dry_run_executes_nothing() {
    Shell::check(&[
        ("acl setuser a ~a +get", "OK"),
        ("acl dryrun a get a", "OK"),
        ("acl dryrun a get b", "\"User a has no permissions to access the \\'b\\' key\""),
        ("acl dryrun a set a 1", "\"User a has no permissions to run the \\'set\\' command\""),
        ("acl dryrun b get a", "-ERR User 'b' not found"),
        ("acl dryrun a nosuch", "-ERR Command 'nosuch' not found"),
        ("acl dryrun a get", "-ERR wrong number of arguments for 'get' command"),
    ]);
}

#[test]
fn the_first_password_is_set_once() {
    let mut shell = Shell::new();
    let password = |text: &str| first_password(&hash_password(text.as_bytes()));
    shell.execute_batch(&password("one"));
    let users = shell.store.users().clone();
    assert!(!users.needs_no_password());
    shell.execute_batch(&password("two"));
    assert_eq!(*shell.store.users(), users);
}

#[test]
fn a_reset_gives_the_default_user_a_password_and_all_permissions() {
    let mut shell = Shell::new();
    shell.run_script(&[
        ("acl setuser alice on nopass ~* +@all", "OK"),
        ("acl setuser default off >lost resetkeys resetchannels -get", "OK"),
    ]);
    assert_eq!(shell.execute_batch(&password_reset(&hash_password(b"new"))), Value::Okay);
    let list = execute_as(&mut shell, "alice", "acl list");
    let rules = "acl setuser default reset on >new ~* &* +@all";
    assert_eq!(execute_as(&mut shell, "alice", rules), "OK");
    assert_eq!(execute_as(&mut shell, "alice", "acl list"), list);
}

#[test]
fn a_user_can_be_restricted_to_some_databases() {
    const DENIED: &str = "-NOPERM No permissions to access database";
    let mut shell = Shell::with_version(ClusterVersion::V5);
    shell.run_script(&[("acl setuser a db=1", "-ERR Error in ACL SETUSER modifier 'db=1': Syntax error")]);
    shell.run_script(&[("acl dryrun default hotkeys get", "-ERR Command 'hotkeys' not found")]);
    shell.apply(&crate::new_version(quorate_store::ClusterVersion::V6));
    shell.run_script(&[
        ("acl dryrun default hotkeys get", "OK"),
        ("acl setuser a db=1,", "-ERR Error in ACL SETUSER modifier 'db=1,': Syntax error"),
        ("acl setuser a on ~* +@all db=3,0,16", "OK"),
        ("acl setuser b on ~* +@all DB=1 (+get ~public db=0) (+set ~* resetdbs)", "OK"),
        (
            "acl list",
            "[\"user a on sanitize-payload ~* resetchannels db=0,3 +@all\" \
             \"user b on sanitize-payload ~* resetchannels db=1 +@all \
             (~public resetchannels db=0 -@all +get) (~* resetchannels resetdbs -@all +set)\" \
             \"user default on nopass sanitize-payload ~* &* +@all\"]",
        ),
    ]);
    for (user, command, reply) in [
        ("a", "set k v", "OK"),
        ("a", "copy k 7 db 3", "1"),
        ("a", "copy k l replace db 1", DENIED),
        ("a", "move k 1", DENIED),
        ("a", "swapdb 0 1", DENIED),
        ("a", "flushall", DENIED),
        ("a", "eval return(redis.acl_check_cmd('select',1)) 0", "nil"),
        ("b", "get public", "nil"),
        ("b", "get k", "-NOPERM No permissions to access a key"),
    ] {
        assert_eq!(execute_as(&mut shell, user, command), reply, "{user}: {command}");
    }
    let selected = execute_as(&mut shell, "a", "eval redis.call('select',1) 0");
    assert!(
        selected.starts_with("-ERR ACL failure in script: No permissions to access database"),
        "{selected}"
    );
    for command in ["set k w", "keys *", "dbsize", "scan 0", "randomkey", "flushdb", "eval return(1) 0"] {
        assert!(execute_as(&mut shell, "b", command).starts_with("-NOPERM"), "{command}");
    }
    shell.run_script(&[("acl setuser b alldbs", "OK")]);
    assert_eq!(execute_as(&mut shell, "b", "get k"), "\"v\"");
}

#[test]
fn a_dry_run_checks_the_destination_of_georadius() {
    let mut shell = Shell::new();
    shell.run_script(&[
        ("acl setuser a +@all %R~r* %W~w*", "OK"),
        ("acl dryrun a georadius r 0 0 1 m store w", "OK"),
        (
            "acl dryrun a georadius r 0 0 1 m store r2",
            r#""User a has no permissions to access the \'r2\' key""#,
        ),
    ]);
}

#[test]
fn the_rules_of_all_users_are_limited() {
    let passwords: String = (0..60_000).map(|number| format!(" #{number:064x}")).collect();
    Shell::check(&[(
        &format!("acl setuser a{passwords}"),
        "-ERR nothing was done: the users have too many rules",
    )]);
}

#[test]
fn a_script_can_check_any_command_with_any_number_of_arguments() {
    for version in [quorate_store::ClusterVersion::V7, quorate_store::ClusterVersion::V8] {
        let mut shell = Shell::with_version(version);
        shell.run_script(&[("acl setuser a on nopass ~a* &a* db=0,1 +@all", "OK")]);
        for command in &crate::COMMANDS {
            for arguments in ["", " a", " 1", " 2 a", " a 1", " a a by", " a a a a"] {
                let name = command.name.replace('|', " ");
                let call = format!("eval return(redis.acl_check_cmd(unpack(ARGV))) 0 {name}{arguments}");
                let reply = execute_as(&mut shell, "a", &call);
                assert!(
                    reply == "1" || reply == "nil" || reply.contains("acl_check_cmd()"),
                    "{call}: {reply}"
                );
            }
        }
    }
}
