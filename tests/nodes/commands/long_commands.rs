//! Blocked clients lose no job and get no error while other commands take longer than their timeouts.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::client::{Client, Reply};
use crate::nodes::{Nodes, heavy_test, info_field};

/// A request waits for 2 s. Work is added until a command takes this long, however fast the machine is.
const LONG: Duration = Duration::from_millis(2_800);

/// Ends the other threads, also if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Calls `command` with a growing amount of work, while clients of all nodes wait for jobs and for a stream.
fn check_workers(nodes: &Nodes, command: impl Fn(&mut Client, u32)) {
    let is_done = AtomicBool::new(false);
    let connect = |id| Client::connect_with_timeout(&nodes.socket(id), LONG * 100).expect("the node runs");
    let repeat = |id, line: &str, pause| -> Vec<Reply> {
        let (mut client, words) = (connect(id), line.split(' ').collect::<Vec<_>>());
        let next = || {
            thread::sleep(Duration::from_millis(pause));
            (!is_done.load(Ordering::Relaxed)).then(|| client.run_once(&words))
        };
        std::iter::from_fn(next).collect()
    };
    let replies: Vec<Reply> = thread::scope(|scope| {
        let lines = [("BRPOP q 0.1", 0), ("XREAD BLOCK 100 STREAMS s $", 0), ("LPUSH q job", 400)];
        let start = |id| lines.map(|(line, pause)| scope.spawn(move || repeat(id, line, pause)));
        let (threads, stop): (Vec<_>, _) = ((1..=3).flat_map(start).collect(), Stop(&is_done));
        let leader = nodes.leader();
        let (mut client, mut work) = (connect(leader), 1);
        loop {
            let began = Instant::now();
            command(&mut client, work);
            let took = began.elapsed();
            // A follower answers only when it has executed the command, too.
            let applied = |id| info_field(&mut connect(id), "applied").parse::<u64>().expect("a number");
            let last = applied(leader);
            while (1..=3).any(|id| applied(id) < last) {
                thread::sleep(Duration::from_millis(50));
            }
            if took > LONG {
                break;
            }
            // The machine can become busy at any time, so the work grows in steps.
            let needed = (LONG * work * 5 / 4).as_micros() / took.as_micros() + 1;
            work = u32::try_from(needed).unwrap_or(u32::MAX).min(4 * work);
        }
        drop(stop);
        threads.into_iter().flat_map(|thread| thread.join().expect("no client fails")).collect()
    });
    assert_eq!(replies.iter().find(|reply| reply.is_error("")), None);
    let added = replies.iter().filter(|reply| matches!(reply, Reply::Integer(_))).count();
    let job = Reply::Array(vec![Reply::bulk("q"), Reply::bulk("job")]);
    let left = added - replies.iter().filter(|reply| **reply == job).count();
    assert!(added > 0);
    assert_eq!(nodes.client(1).run(&["LLEN", "q"]), Reply::Integer(left.try_into().expect("few jobs")));
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn workers_lose_no_job_during_a_long_union() {
    let _alone = heavy_test();
    let nodes = Nodes::new("long-union", 3).with_election_timeout(1_000).started();
    // With fewer members, a fast machine needs more keys than a command may have.
    let fill = "for member = 1, 300000 do redis.call('zadd', 'z', member, member) end";
    assert_eq!(nodes.client(1).run(&["EVAL", fill, "0"]), Reply::Nil);
    check_workers(&nodes, |client, work| {
        let count = (8 * work).to_string();
        let words = ["ZUNIONSTORE", "sum", &count].into_iter().chain((0..8 * work).map(|_| "z"));
        assert_eq!(client.run_once(&words.collect::<Vec<_>>()), Reply::Integer(300_000));
    });
}

#[test]
#[ignore = "takes half a minute of CPU time"]
fn workers_lose_no_job_during_a_long_script() {
    let _alone = heavy_test();
    let nodes = Nodes::new("long-script", 3).with_election_timeout(1_000).started();
    assert_eq!(nodes.client(1).run(&["CONFIG", "SET", "script-steps-max", "2000000000"]), Reply::ok());
    check_workers(&nodes, |client, work| {
        let script = "redis.call('incr', 'runs') for i = 1, ARGV[1] * 1e6 do local x = math.sin(i) end";
        assert_eq!(client.run_once(&["EVAL", script, "0", &work.to_string()]), Reply::Nil);
    });
}
