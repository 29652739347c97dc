//! What is refused when the keys exceed the capacity, and what still drains a node.

use std::assert_matches;

use quorate_base::prng::Prng;
use quorate_store::{BlockedId, BlockingEvent, Room};

use super::scripts::of_words;
use super::*;
use crate::Fullness::{Exhausted, Full, Maxmemory};
use crate::generator;
use crate::limits::memory_limit::OUT_OF_MEMORY;

/// A request. `;` separates the commands of a transaction, and those of a script after `lua `.
pub(super) fn request(text: &str) -> Batch {
    if let Some(commands) = text.strip_prefix("lua ") {
        let calls = commands.split("; ").map(|it| format!("redis.call('{}')", it.replace(' ', "','")));
        return of_words(&["eval", &calls.collect::<Vec<_>>().join(" "), "0"]);
    }
    if let Some(command) = text.strip_prefix("wait ") {
        return crate::blocking(BlockedId { node: 1, request: 1 }, &request(command));
    }
    let mut batch = Batch::default();
    text.split("; ").for_each(|it| batch.append(&of_words(&it.split(' ').collect::<Vec<_>>())));
    if batch.len() > 1 { transaction(&[], &batch).expect("it is short") } else { batch }
}

impl Shell {
    fn apply_at(&mut self, fullness: Fullness, batch: &Batch) -> String {
        format_reply(&self.apply(&refuse_growth(batch, fullness, false, self.store.version(), |_| true)))
    }

    fn bytes(&self) -> usize {
        self.store.databases().counted_bytes()
    }
}

/// A list, a job, a worker, and a stream with this many entries. The group `busy` has a pending entry.
fn with_queues(mut shell: Shell, entries: usize) -> Shell {
    (1..=entries).for_each(|id| drop(shell.execute(&format!("xadd s {id}-0 f v"))));
    shell.apply(&request(&format!(
        "rpush q a b c; hset job data {}; hset worker state idle; expire worker 99; set k v; \
         set lock 1 ex 9; \
         xgroup create s g 0; xgroup create s busy 0; xreadgroup group busy c count 1 streams s >",
        "x".repeat(2_000)
    )));
    shell
}

#[test]
fn each_level_refuses_its_requests() {
    // Whether it runs at `maxmemory`, when full, and when exhausted.
    for (text, expected) in [
        ("set a 1", "---"),
        ("set a 1 ex 9", "---"),
        ("set a 1 nx ex 9", "-+-"),
        ("xadd s * f v", "---"),
        ("hset job more 1", "---"),
        ("sadd queues q; lpush q d", "---"),
        ("lua incr id; hset new data x; lpush q new", "---"),
        ("lua del missing; lpush q new", "+--"),
        ("hset new data 1", "---"),
        ("hset job data 1", "-+-"),
        ("hset worker job 123456789", "-+-"),
        ("expire worker 99; hset worker job 123456789", "-+-"),
        ("zadd deadlines 1 a; hset unacked a message", "-+-"),
        ("hset run at 1; zadd started 1 a; sadd runs a", "-+-"),
        ("lua set new-lock 1; rpoplpush q active", "-+-"),
        ("lua incr done; del job", "-++"),
        ("incr done; del job", "-++"),
        ("lpop q; set result 1", "-+-"),
        ("lua set lock 1 ex 30", "-++"),
        ("lmove q active left right", "-++"),
        ("wait brpoplpush q active 0", "-++"),
        ("lrem q 1 a", "+++"),
        ("xgroup create s new 0", "-+-"),
        ("xreadgroup group busy c streams s >", "++-"),
        ("wait xreadgroup group busy c block 0 streams s >", "++-"),
        ("lua xreadgroup group busy c streams s >", "++-"),
        ("xreadgroup group busy c noack streams s >", "+++"),
        ("xreadgroup group busy c streams s 0", "+++"),
        ("xautoclaim s busy other 0 0", "+++"),
        ("xclaim s busy c 0 2-0 force", "++-"),
        ("xack s busy 1-0; xdel s 1-0", "+++"),
        ("expire k 9", "++-"),
        ("expire k 0", "+++"),
        ("expire job 9", "+++"),
        ("expire lock 30", "+++"),
        ("rename k l", "+++"),
        (&format!("rename k {}", "l".repeat(500)), "++-"),
    ] {
        let results = [Maxmemory, Full, Exhausted].map(|fullness| {
            let mut shell = with_queues(Shell::new(), 3);
            let (before, reply) = (shell.bytes(), shell.apply_at(fullness, &request(text)));
            let is_refused = reply.contains(OUT_OF_MEMORY);
            assert!(
                if is_refused { shell.bytes() == before } else { !reply.starts_with('-') },
                "{text}: {reply}"
            );
            if is_refused { "-" } else { "+" }
        });
        assert_eq!(results.concat(), expected, "{text}");
    }
}

#[test]
fn cluster_version_7_needs_no_mark_to_stop_deliveries() {
    let mut shell = with_queues(Shell::with_version(ClusterVersion::V7), 3);
    let read = request("xreadgroup group g c count 1 streams s >");
    assert!(refuse_growth(&read, Full, false, ClusterVersion::V7, |_| true) == read);
    assert!(shell.apply_at(Exhausted, &read).contains(OUT_OF_MEMORY));
}

#[test]
fn a_script_that_is_undone_names_the_disks() {
    let mut shell = Shell::new();
    let batch = refuse_growth(&request("lua set a 1"), Full, true, shell.store.version(), |_| true);
    assert!(format_reply(&shell.apply(&batch)).contains("too large for the disks"));
}

#[test]
fn a_group_drains_its_stream_without_a_margin() {
    let mut shell = with_queues(Shell::new(), 5);
    for id in 1..=5 {
        let reply = shell.apply_at(Exhausted, &request("xreadgroup group g c count 100 streams s >"));
        assert_eq!(reply, format!("{{\"s\" [[\"{id}-0\" [\"f\" \"v\"]]]}}"));
        assert_eq!(shell.apply_at(Exhausted, &request(&format!("xack s g {id}-0; xdel s {id}-0"))), "[1 1]");
    }
}

#[test]
fn a_long_stream_is_delivered_in_parts() {
    const ENTRIES: usize = 12_000;
    let full = with_queues(Shell::new(), ENTRIES).store;
    let room = Some(Room::from_pool(&full, 2 << 20, 1 << 20, u64::MAX));
    let run = |store: &mut Store, text: &str| {
        assert!(request(text).needs_room());
        apply_entry(store, &Update::encode_with(ClusterTime(1), None, None, room, &request(text))).remove(0)
    };
    let count = |reply: &Value| reply.elements().and_then(|it| it[1].elements()).map(<[Value]>::len);
    for read in ["xreadgroup group g c streams s >", "wait xreadgroup group g c block 0 streams s >"] {
        let estimate = |store: &Store| Growth::of(store, &request(read).commands().next().unwrap()).bytes;
        let mut store = full.clone();
        let parts: Vec<usize> = std::iter::from_fn(|| count(&run(&mut store, read))).collect();
        assert!(parts.len() > 1 && parts.iter().sum::<usize>() == ENTRIES, "{parts:?}");
        let growth = store.databases().memory() - full.databases().memory();
        assert!((growth..2 * growth).contains(&estimate(&full)) && estimate(&store) < 1_000, "{growth}");
        assert_eq!(count(&run(&mut store, "xreadgroup group g c streams s 0")), Some(parts[0]));
    }
    let reply = run(&mut full.clone(), "xreadgroup group g c streams s >; del s");
    assert_matches!(reply, Value::Error(_), "the transaction would delete undelivered entries");
    assert_matches!(run(&mut full.clone(), "wait xread block 0 streams s 0"), Value::Error(_));
}

#[test]
fn a_copy_must_fit_into_the_memory_that_may_remain() {
    let mut shell = Shell::new();
    shell.execute("setrange k 2000000 x");
    for (growth, fits) in [(1 << 20, false), (5 << 19, true)] {
        let room = Some(Room::from_pool(&shell.store, 3 << 20, growth, u64::MAX));
        let entry = Update::encode_with(ClusterTime(1), None, None, room, &request("copy k other"));
        assert_eq!(apply_entry(&mut shell.store, &entry) == [Value::Integer(1)], fits);
    }
}

#[test]
fn waiting_groups_get_single_entries_when_they_have_filled_the_room() {
    let mut shell = Shell::new();
    for group in 0..100 {
        shell.execute(&format!("xgroup create s {group} 0 mkstream"));
        let read = request(&format!("xreadgroup group {group} c block 0 streams s >"));
        shell.apply(&crate::blocking(BlockedId { node: 1, request: group }, &read));
    }
    let room = Some(Room::from_pool(&shell.store, 2 << 20, 128 << 10, u64::MAX));
    let adds = request(&["xadd s * f v"; 200].join("; "));
    apply_entry(&mut shell.store, &Update::encode_with(ClusterTime(1), None, None, room, &adds));
    let events = shell.store.blocked_mut().take_events();
    assert_eq!(
        events.iter().filter(|it| matches!(it.1, BlockingEvent::Served(Value::PairedMap(_)))).count(),
        100
    );
    assert!(shell.bytes() < 400 << 10, "{}", shell.bytes());
}

/// Runs generated requests of every row, also with a long new name in each place. Only a move to a new key
/// and a delivery may add a few bytes, and each of them uses up an element or a place in its group.
#[test]
fn no_command_grows_the_data_without_a_bound_when_exhausted() {
    let (mut shell, mut prng) = (Shell::new(), Prng::new(1));
    let mut commands = generator::commands_without_shards(shell.store.version());
    commands.retain(|command| command.is_write() && !matches!(command.run, Run::WriteUsers(_)));
    for n in 0..3 {
        (1..200).for_each(|id| drop(shell.execute(&format!("xadd stream{n} {id}-0 f v"))));
        shell.apply(&request(&format!(
            "set string{n} 1; rpush list{n} a b c; hset hash{n} a 1 b 2 c 3; sadd set{n} a b c; \
             zadd sorted-set{n} 1 a 2 b; xgroup create stream{n} a 0; xgroup create stream{n} b 0; \
             xreadgroup group a a count 2 streams stream{n} >"
        )));
    }
    let (filled, before) = (shell.store.clone(), shell.bytes());
    for command in commands {
        let is_bounded = command.consumes() && command.properties.when_full.is_some();
        for _ in 0..if command.flags.has(Flags::DENYOOM) && !is_bounded { 5 } else { 60 } {
            let mut words = generator::accepted(&[command], &filled, "", &mut prng).words;
            let (place, length) = (command.name_words() + prng.place(words.len()), prng.pick(&[9, 5_000]));
            shell.store = filled.clone();
            for repetition in 0..if is_bounded { 60 } else { 2 } {
                words
                    .iter_mut()
                    .skip(place)
                    .take(1)
                    .for_each(|it| *it = format!("{repetition:0length$}").into());
                let (slices, mut batch) =
                    (words.iter().map(Vec::as_slice).collect::<Vec<_>>(), Batch::default());
                batch.push(command, command.arguments(&slices)).expect("it is short");
                if prng.chance(300) {
                    batch = transaction(&[], &batch).expect("it is short");
                }
                shell.apply_at(Exhausted, &batch);
                if repetition > 3 && shell.bytes() <= before {
                    break;
                }
                let growth = shell.bytes().saturating_sub(before);
                // The streams are large enough to get an expiry time.
                let expiry = if command.properties.when_full.is_some() { 100 } else { 0 };
                assert!(growth <= if is_bounded { 4_500 } else { expiry }, "{growth} bytes: {batch:?}");
            }
        }
    }
}
