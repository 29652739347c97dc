//! Tests of large commands with a replica that is alone in its cluster.

use std::assert_matches;

use quorate_base::limits::READ_REPLY_BYTES;
use quorate_base::lower_limits;
use quorate_base::prng::Prng;
use quorate_store::Value;

use super::*;

/// A leader whose jobs end when the test says so.
struct Leader {
    replica: Replica,
    output: Output,
    milliseconds: u64,
}

impl Leader {
    /// A leader with the sorted set `z`, which has 6,000 members. Combining it is a large command.
    fn new() -> Leader {
        Leader::with_version(quorate_store::SupportedVersions::default().latest)
    }

    fn with_version(version: ClusterVersion) -> Leader {
        let config = Config::new(NodeId(1), vec![NodeId(1)]);
        let replica = Replica::new(config, Recovered::default(), Store::default(), Instant(0), 1);
        let mut leader = Leader { replica, output: Output::default(), milliseconds: 0 };
        (0..200).for_each(|_| drop(leader.replies()));
        leader.replica.activate(leader.now(), version);
        let members: Vec<String> = (0..6_000).map(|member| format!("1 {member}")).collect();
        leader.send(0, &format!("zadd z {}", members.join(" ")));
        assert_eq!(leader.replies(), ["0: [Integer(6000)]"]);
        leader
    }

    fn now(&self) -> Now {
        Now { monotonic: Instant(self.milliseconds * 1_000), wall: WallClock(self.milliseconds) }
    }

    /// Sends commands that are separated by commas.
    fn send(&mut self, number: u64, commands: &str) {
        self.send_with_limit(number, commands, READ_REPLY_BYTES);
    }

    fn send_with_limit(&mut self, number: u64, commands: &str, reply_bytes_max: usize) {
        let mut batch = Batch::default();
        commands.split(", ").for_each(|command| batch.add(&command.split(' ').collect::<Vec<_>>()));
        let request = Request { reply_bytes_max, ..Request::new(batch) };
        self.replica.on(self.now(), Event::Request(ReplyTo::Local(RequestNumber(number)), request));
    }

    fn turn(&mut self) {
        self.milliseconds += 1;
        self.replica.turn(self.now(), &mut self.output);
        if let Some(write) = self.output.write.take() {
            self.replica.write_completed(WriteAck(write.sequence));
        }
    }

    /// Runs some turns, and returns the replies.
    fn replies(&mut self) -> Vec<String> {
        (0..6).for_each(|_| self.turn());
        let replies = self.output.replies.drain(..).map(|Reply { reply_to, response }| {
            let ReplyTo::Local(RequestNumber(number)) = reply_to else { panic!("{reply_to:?}") };
            match response {
                Response::Done(values) => format!("{number}: {values:?}"),
                Response::Partial(values, rest) => format!("{number}: {values:?} and {:?}", rest.batch),
                Response::NotLeader(_) => format!("{number}: returned"),
                other => panic!("{other:?}"),
            }
        });
        replies.collect()
    }

    /// Ends the only job that has a result, and returns what it was for.
    fn end_job(&mut self) -> Purpose {
        self.output.jobs.retain(|job| matches!(job, Job::Execute(..)));
        assert_eq!(self.output.jobs.len(), 1, "there must be one job");
        let Some(Job::Execute(purpose, job)) = self.output.jobs.pop() else {
            panic!("there must be one job");
        };
        let last = self.replica.status().last;
        self.replica.job_done(purpose, job.run());
        assert_eq!(self.replica.status().last, last, "only a turn appends entries");
        purpose
    }
}

#[test]
fn only_writes_to_the_same_keys_wait_for_a_large_write() {
    let mut leader = Leader::new();
    leader.send(1, "zadd z 1 earlier");
    leader.send(2, "zunionstore union 1 z");
    leader.send(3, "zadd z 1 later");
    leader.send(4, "set other 1");
    assert_eq!(leader.replies(), ["1: [Integer(1)]", "4: [Okay]"]);
    leader.send(5, "zcard z, exists union");
    assert_eq!(leader.replies(), ["5: [Integer(6001), Integer(0)]"]);
    assert_eq!(leader.replica.delayed_requests().len(), 2);
    assert_eq!(leader.end_job(), Purpose::Proposal);
    assert_eq!(leader.replies(), ["2: [Integer(6001)]", "3: [Integer(1)]"]);
    assert!(!leader.replica.has_delayed_requests());
}

#[test]
fn a_blocking_command_that_is_cancelled_behind_a_large_write_takes_nothing() {
    let mut leader = Leader::new();
    leader.send(1, "zunionstore union 1 z");
    for request in [2, 3] {
        let id = quorate_store::BlockedId { node: 1, request };
        let batch = quorate_commands::blocking(id, &Batch::one(&["bzpopmin", "union", "0"]));
        leader
            .replica
            .on(leader.now(), Event::Request(ReplyTo::Local(RequestNumber(request)), Request::new(batch)));
    }
    leader.send(4, "_unblock 1 2");
    assert_eq!(leader.replies()[0], "2: returned");
    leader.end_job();
    leader.replies();
    leader.send(5, "zcard union");
    assert_eq!(leader.replies(), ["5: [Integer(5999)]"], "the other command takes one member");
}

#[test]
fn an_entry_whose_keys_have_changed_gets_another_job() {
    let mut leader = Leader::new();
    leader.send(1, "zunionstore union 1 z");
    assert!(leader.replies().is_empty());
    // This script does not declare its key, so it is not held back.
    leader.send(2, "eval return(redis.call('zadd','z',1,'new')) 0");
    assert_eq!(leader.replies(), ["2: [Integer(1)]"]);
    assert_eq!(leader.end_job(), Purpose::Proposal);
    leader.turn();
    leader.send(3, "set other 1");
    assert!(leader.replies().is_empty());
    leader.send(4, "zcard z");
    assert!(leader.replies().is_empty(), "the read must see the committed entries");
    assert!(leader.replica.deadline() > leader.now().monotonic, "nothing can be done meanwhile");
    assert_matches!(leader.end_job(), Purpose::Entry(_));
    assert_eq!(leader.replies(), ["1: [Integer(6001)]", "3: [Okay]", "4: [Integer(6001)]"]);
}

#[test]
fn a_large_write_in_a_pipeline_gets_an_entry_of_its_own() {
    let mut leader = Leader::new();
    leader.send(1, "zadd z 1 new, zunionstore union 1 z, zcard union");
    assert_eq!(leader.replies(), ["1: [Integer(1)] and [zunionstore union 1 z, zcard union]"]);
    leader.send(1, "zunionstore union 1 z, zcard union");
    assert!(leader.replies().is_empty());
    leader.end_job();
    assert_eq!(leader.replies(), ["1: [Integer(6001)] and [zcard union]"]);
}

#[test]
fn a_large_read_returns_the_keys_at_its_read_index() {
    let mut leader = Leader::new();
    leader.send_with_limit(1, "zintercard 1 z", 100);
    assert_eq!(leader.replies(), ["1: [] and [zintercard 1 z]"], "it needs a permit");
    leader.send(1, "zintercard 1 z, zcard z");
    assert!(leader.replies().is_empty());
    let began_at = leader.replica.status().applied;
    leader.send(2, "del z");
    assert_eq!(leader.replies(), ["2: [Integer(1)]"]);
    assert_eq!(leader.end_job(), Purpose::Read);
    assert!(leader.replies().is_empty());
    let [(index, Reply { response: Response::Partial(values, _), .. })] = &leader.output.read_replies[..]
    else {
        panic!("{:?}", leader.output.read_replies);
    };
    // A client that caches the reply must still be told of the deletion.
    assert_eq!((*index, &values[..]), (began_at, &[Value::Integer(6_000)][..]));
}

#[test]
fn a_read_that_waits_for_its_job_sees_no_later_write() {
    let mut leader = Leader::new();
    leader.send(1, "zintercard 1 z");
    leader.send(2, "zintercard 2 z z");
    assert!(leader.replies().is_empty());
    // Its permissions were checked before this write, and a job cannot read strings.
    leader.send(3, "set z text");
    assert_eq!(leader.replies(), ["3: [Okay]"]);
    for _ in 0..2 {
        assert_eq!(leader.end_job(), Purpose::Read);
        assert!(leader.replies().is_empty());
    }
    let responses: Vec<_> = leader.output.read_replies.iter().map(|(_, reply)| &reply.response).collect();
    assert_eq!(responses, [&Response::Done(vec![Value::Integer(6_000)]); 2]);
}

#[test]
fn the_result_of_a_job_is_outdated_in_the_next_cluster_version() {
    let mut leader = Leader::with_version(ClusterVersion::V4);
    // Version 5 rejects the repeated option, and so will the followers.
    leader.send(1, "zrangestore copy z 0 -1 rev rev");
    assert!(leader.replies().is_empty());
    leader.replica.activate(leader.now(), ClusterVersion::V5);
    assert!(leader.replies().is_empty());
    assert_eq!(leader.end_job(), Purpose::Proposal);
    assert_eq!(leader.replies(), [r#"1: [Error("ERR syntax error")]"#]);
}

/// A command that creates, deletes or moves keys, or changes when they expire.
fn random_change(prng: &mut Prng) -> String {
    let key = prng.below(300);
    let other = prng.below(300);
    let time = 1 + prng.below(30);
    match prng.below(200) {
        0 => "swapdb 0 1".to_owned(),
        1..40 => format!("del {key}"),
        40..60 => format!("rename {key} {other}"),
        60..70 => format!("move {key} 1"),
        70..100 => format!("pexpire {key} {time}"),
        100..120 => format!("persist {key}"),
        120..140 => format!("eval return(redis.call('del',{key})) 0"),
        140..160 => format!("set {key} v px {time}"),
        _ => format!("set {key} v"),
    }
}

#[test]
fn keys_returns_the_keys_of_one_moment_while_others_change_them() {
    let mut leader = Leader::new();
    lower_limits::set(None, Some(20));
    let prng = &mut Prng::new(1);
    let command = Batch::one(&["keys", "*[0-7]"]);
    for _ in 0..100 {
        (0..300).for_each(|key| leader.send(0, &format!("set {key} v")));
        leader.replies();
        leader.send(1, "keys *[0-7]");
        let mut moments = Vec::new();
        while leader.output.read_replies.is_empty() {
            (0..3).for_each(|_| leader.send(2, &random_change(prng)));
            leader.turn();
            let at_once =
                quorate_commands::read(leader.replica.store(), &command.commands().next().expect("one"));
            moments.push(Response::Done(vec![at_once]));
        }
        let (_, Reply { response, .. }) = leader.output.read_replies.remove(0);
        assert!(moments.len() > 1, "the keys were listed in one turn");
        assert!(moments.contains(&response), "{response:?}");
    }
}

#[test]
fn keys_in_steps_checks_its_pattern_and_later_changes_of_permissions() {
    let mut leader = Leader::new();
    lower_limits::set(None, Some(2));
    (0..100).for_each(|key| leader.send(0, &format!("set {key} v")));
    leader.replies();
    leader.send(1, &format!("keys {}", "*".repeat(2_000)));
    assert_eq!(leader.replies(), [r#"1: [Error("ERR pattern exceeds maximum allowed size")]"#]);
    leader.send(1, "keys *");
    assert!(leader.replies().is_empty());
    leader.send(2, "acl|setuser default -keys");
    assert_eq!(leader.replies(), ["2: [Okay]"]);
    let replies = format!("{:?}", leader.output.read_replies);
    assert!(replies.contains("NOPERM"), "{replies}");
}

#[test]
fn writes_with_large_replies_are_applied_in_several_turns() {
    let mut leader = Leader::new();
    leader.send(1, "setrange k 3000000 x");
    assert_eq!(leader.replies().len(), 1);
    (2..7).for_each(|number| leader.send(number, "incr n, get k"));
    let turns = (0..8).map(|_| {
        leader.turn();
        leader.output.replies.drain(..).count()
    });
    assert_eq!(turns.filter(|replies| *replies > 0).collect::<Vec<_>>(), [2, 2, 1]);
}
