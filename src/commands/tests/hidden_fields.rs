//! Fields that have expired, but wait for their deletion behind many others.

use quorate_base::lower_limits;

use super::*;

/// The replies to commands after some fields have expired, if a log entry deletes up to this many.
fn replies(version: ClusterVersion, deleted_max: usize, lines: &str) -> Vec<String> {
    lower_limits::set_expired_fields(Some(deleted_max));
    let mut shell = Shell::with_version(version);
    for line in "hset some a 1 b 2 c 3|hpexpire some 5 FIELDS 2 a b|hsetex all PX 5 FIELDS 2 a 1 b 2|\
                 pexpire all 900|rpush list some all"
        .split('|')
    {
        shell.execute(line);
    }
    shell.wait(5);
    let replies = lines.split('|').map(|line| format_reply(&shell.execute(line))).collect();
    lower_limits::set_expired_fields(None);
    replies
}

#[test]
fn no_reply_depends_on_whether_expired_fields_are_deleted() {
    let commands = "hget K a|hmget K a c|hexists K a|hstrlen K a|hlen K|hkeys K|hvals K|hscan K 0|hscan K 1|\
        hrandfield K|hrandfield K -9|hrandfield K 9 WITHVALUES|hpexpiretime K FIELDS 1 a|type K|touch K|\
        hsetnx K a 7|hset K a 7|hdel K a|hdel K c|hincrby K a 1|hincrbyfloat K a 1|hpersist K FIELDS 1 a|\
        hpexpire K 9 FIELDS 2 a c|hpexpire K 0 FIELDS 1 c|hgetex K PERSIST FIELDS 1 a|hgetdel K FIELDS 2 a c|\
        hsetex K FNX KEEPTTL FIELDS 1 a 7|del K|set K v NX|set K v KEEPTTL|append K v|rpush K v|persist K|\
        rename K new|renamenx list K|copy K new|move K 1|keys *|scan 0|sort list BY nosort GET *->a|\
        eval return{redis.call('hget','K','a'),redis.call('hsetnx','K','b',7)} 0";
    for (key, command) in commands.split('|').flat_map(|command| [("some", command), ("all", command)]) {
        let lines = format!("{command} |hgetall K |hpttl K FIELDS 2 a b|exists K |pttl K |hlen new|dbsize");
        let lines = lines.replace(" K ", &format!(" {key} ")).replace("'K'", &format!("'{key}'"));
        let lines = lines.replace(" |", "|");
        assert_eq!(replies(ClusterVersion::V7, 0, &lines), replies(ClusterVersion::V6, 9, &lines), "{lines}");
    }
}

#[test]
fn log_entries_of_version_6_keep_their_results() {
    assert_eq!(replies(ClusterVersion::V6, 0, "hsetnx some a 7|del all"), ["0", "1"]);
}

#[test]
fn dbsize_counts_the_keys_that_exist_after_any_changes() {
    lower_limits::set_expired_fields(Some(0));
    let (mut shell, mut prng) = (Shell::new(), quorate_base::prng::Prng::new(1));
    let changes = "hsetex @ PX # FIELDS 1 f v|hsetex @ PX # FIELDS 2 f v g v|hpexpire @ # FIELDS 2 f g|\
        pexpire @ #|pexpire @ 1#|persist @|hset @ g v|hdel @ g|del @|rename @ a|copy @ b REPLACE|set a v";
    let changes: Vec<&str> = changes.split('|').collect();
    for step in 0..3_000 {
        let line = if step % 100 == 0 { "flushall" } else { changes[prng.place(changes.len())] };
        let (key, time) = (["a", "b", "c"][prng.place(3)], 1 + prng.place(9));
        shell.execute(&line.replace('@', key).replace('#', &time.to_string()));
        shell.wait(1);
        let difference = shell.execute("eval return(redis.call('dbsize')-#redis.call('keys','*')) 0");
        assert_eq!(format_reply(&difference), "0", "step {step}");
    }
    lower_limits::set_expired_fields(None);
}

#[test]
fn a_script_pays_for_the_hidden_fields_that_hrandfield_visits() {
    let script = "eval os.clock()redis.call('hrandfield','some')return(os.clock()*1e9) 0";
    let time = |deleted_max| replies(ClusterVersion::V7, deleted_max, script)[0].parse::<u64>().unwrap();
    assert!(time(0) > time(9));
}
