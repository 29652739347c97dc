//! What log entries are charged for, compared with their allocations.

use quorate_commands::subscriber_counts::reporting;
use quorate_commands::{
    Batch, Mark, Update, apply, blocking, find, find_name, fingerprint, large, transaction,
};
use quorate_store::subscribers::{Count, Kind, Report};
use quorate_store::{BlockedId, ClusterTime, Database, Keyspace, Room, Store, SupportedVersions, Value};

const MIB: usize = 1 << 20;

/// What an entry can use although nothing is free.
const GUARANTEED: usize = 3 * MIB;

fn new_store() -> Store {
    let mut store = Store::default();
    store.activate(SupportedVersions::default().latest);
    store
}

fn command(line: &str) -> Batch {
    Batch::one(&line.split(' ').collect::<Vec<_>>())
}

fn script(text: &str) -> Batch {
    Batch::one(&["eval", text, "0"])
}

fn room(store: &Store, free: usize) -> Room {
    Room::from_pool(store, free, free, u64::MAX)
}

fn execute(store: &mut Store, room: Room, batch: &Batch) -> Value {
    let entry = Update::encode_with(ClusterTime(1), None, None, Some(room), batch);
    apply(store, &Update::decode(&entry).unwrap()).pop().unwrap()
}

/// Executes `start` with `count` elements.
fn fill(store: &mut Store, start: &str, count: usize, element: impl Fn(usize) -> String) {
    for some in (0..count).map(element).collect::<Vec<_>>().chunks(5_000) {
        assert!(!is_refused(&execute(
            store,
            Room::default(),
            &command(&format!("{start} {}", some.join(" ")))
        )));
    }
}

fn is_refused(reply: &Value) -> bool {
    let Value::Error(text) = reply else { return false };
    let causes = ["OOM nothing was done", "answer exceeds", "TRYAGAIN", "too many clients wait"];
    assert!(causes.iter().any(|cause| text.contains(cause)), "{text}");
    true
}

/// The result of an entry in a copy of a store, and its allocations in bytes.
struct Run {
    reply: Value,
    peak: usize,
    kept: usize,
}

fn run(store: &Store, free: usize, batch: &Batch) -> Run {
    let (mut copy, mut reply) = (store.clone(), Value::Nil);
    execute(&mut copy, Room::default(), &script("return"));
    let counts = allocation_counter::measure(|| reply = execute(&mut copy, room(store, free), batch));
    let [peak, kept] = [counts.bytes_max.cast_signed(), counts.bytes_current].map(usize::try_from);
    Run { reply, peak: peak.unwrap(), kept: kept.unwrap_or(0) }
}

/// The entry must succeed with twice its need, and stay within less than its need.
fn assert_charged_for_its_use(store: &Store, name: &str, batch: &Batch) {
    let Run { reply, peak, .. } = run(store, 200 * MIB, batch);
    // The node also encodes the reply.
    let (need, too_little) = (peak.max(2 * reply.size()), peak / 10 * 9);
    assert!(!is_refused(&reply) && too_little > GUARANTEED, "{name} needs {peak} bytes");
    assert!(run(store, 2 * need, batch).reply == reply, "{name} is refused with twice {need} bytes");
    let used = run(store, too_little, batch).peak;
    assert!(used <= too_little, "{name} uses {used} of {too_little} bytes");
}

#[test]
fn scripts_use_much_of_the_free_memory_and_give_it_back() {
    let mut faults = Vec::new();
    for step in [
        "t[i] = i",
        "t[-i] = i",
        "t[i] = {}",
        "t = {t}",
        "t[i] = 'a' .. i",
        "t[i] = s .. i",
        "t[i] = function() return i end",
        "local function f(n) if n > 0 then f(n - 1) end coroutine.yield() end \
         t[i] = coroutine.wrap(f) t[i](70)",
        "s = s .. s",
        "s = table.concat({s, s})",
        "s = cjson.encode({s, s})",
        "if i < 30000 then t[i] = {} elseif i == 30000 then t = {} else t[i] = s .. i end",
        "redis.call('set', i, 1)",
        "redis.call('set', i, s) t[i] = s .. i",
        "redis.call('rpush', 'l', s) redis.call('publish', 'c', s)",
        "redis.call('zadd', 'z', i, s .. i)",
        "redis.call('rpush', 'l', s) t[i] = redis.call('lrange', 'l', 0, -1)",
    ] {
        let text = format!("local t, s = {{}}, ('x'):rep(1000) for i = 1, 1e9 do {step} end");
        for free in [5 * MIB, 7 * MIB] {
            let Run { reply, peak, kept } = run(&new_store(), free, &script(&text));
            if !is_refused(&reply) || !(free / 3..=free).contains(&peak) || kept > MIB {
                faults.push(format!("{step}: uses {peak} of {free} bytes, and keeps {kept}"));
            }
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn new_collections_are_charged_for_their_compact_form() {
    for (count, step) in [
        (4_000, "redis.call('zadd', 'z', i, ('x'):rep(1000) .. i)"),
        (3_000, "redis.call('sadd', i, unpack(t))"),
        (2_500, "redis.call('rpush', 'l', unpack(t))"),
    ] {
        let text = format!(
            "local t = {{}} for n = 1, 400 do t[n] = '' .. n * 999 end for i = 1, {count} do {step} end"
        );
        assert_charged_for_its_use(&new_store(), step, &script(&text));
    }
}

#[test]
fn a_small_node_updates_a_large_document() {
    let order = |at| format!(r#"{{"id": {at}, "name": "article {at}", "tags": ["new", "sale"], "n": 2}}"#);
    let text = format!(r#"{{"orders": [{}]}}"#, (0..18_600).map(order).collect::<Vec<_>>().join(", "));
    let mut store = new_store();
    execute(&mut store, Room::default(), &Batch::one(&["set", "d", &text]));
    let update = script(
        "local d = cjson.decode(redis.call('get', 'd')) redis.call('set', 'd', cjson.encode(d)) \
         return d.orders[18600].name .. d.orders[9].tags[2]",
    );
    assert_eq!(run(&store, 15 * MIB, &update).reply, Value::bytes(b"article 18599sale"));
    assert_charged_for_its_use(&store, "the update", &update);
}

#[test]
fn a_small_node_takes_a_large_batch_from_a_queue() {
    let taking = script("return {redis.call('lrange', 'q', 0, -2), redis.call('ltrim', 'q', -1, -1)}");
    let mut commands = command("lrange q 0 -2");
    commands.append(&command("ltrim q -1 -1"));
    for size in [500, 50_000] {
        let mut store = new_store();
        fill(&mut store, "rpush q", 64 * MIB / 24 / size, |_| "x".repeat(size));
        assert!(!is_refused(&run(&store, 12 * MIB, &taking).reply));
        assert!(!is_refused(&run(&store, 8 * MIB, &transaction(&[], &commands).unwrap()).reply));
        assert_charged_for_its_use(&store, "the script", &taking);
    }
}

#[test]
fn blocking_commands_take_no_more_elements_than_fit() {
    for (start, line) in
        [("rpush q", "blmpop 0 1 k left count 9999"), ("zadd q", "bzmpop 0 1 k min count 9999")]
    {
        let (pop, rename) =
            (blocking(BlockedId { node: 1, request: 1 }, &command(line)), command("rename q k"));
        assert!(pop.needs_room() && rename.needs_room());
        for [first, second] in [[&pop, &rename], [&rename, &pop]] {
            let mut store = new_store();
            fill(&mut store, start, 600, |at| format!("{at} {at:010000}"));
            execute(&mut store, Room::default(), first);
            assert!(run(&store, 4 * MIB, second).peak < 4 * MIB, "{line}");
        }
    }
}

#[test]
fn combinations_are_charged_for_their_result() {
    let mut store = new_store();
    fill(&mut store, "zadd z", 45_000, |at| format!("{at} player:{at}"));
    fill(&mut store, "sadd s", 10_000, |at| format!("{at:0400}"));
    fill(&mut store, "sadd long", 2_000, |at| format!("{at:02100}"));
    execute(&mut store, Room::default(), &command("copy s t"));
    for line in [
        "zunionstore k 1 z",
        "zinterstore k 2 s t",
        "zdiffstore k 2 z s",
        "zrangestore k z 0 -1",
        "sunionstore k s t",
        "sinterstore k s t",
        "sinterstore k long",
        "zunionstore k 1 long",
        "sort z alpha store k",
        "sort s alpha store k",
    ] {
        assert_charged_for_its_use(&store, line, &command(line));
    }
    for line in ["sort z alpha limit 0 3", "zintercard 2 s t", "zinterstore k 2 z s", "sdiffstore k s t"] {
        let Run { reply, peak, .. } = run(&store, 0, &command(line));
        assert!(!is_refused(&reply) && peak < MIB / 8, "{line}: {peak}");
    }
}

#[test]
fn writes_return_no_more_fields_and_entries_than_fit() {
    let (mut store, long) = (new_store(), "x".repeat(50_000));
    fill(&mut store, "hset h", 100, |at| format!("{} {long}", at + 1));
    let entries = (1..=100).map(|id| format!("xadd x {id} f {long}"));
    for line in entries.chain(["xgroup|create x g 0", "xreadgroup group g c streams x >"].map(String::from)) {
        assert!(!is_refused(&execute(&mut store, Room::default(), &command(&line))));
    }
    let all = (1..=100).map(|number| number.to_string()).collect::<Vec<_>>().join(" ");
    for line in
        ["hgetdel h fields 100 #", "hgetex h ex 9 fields 100 #", "xclaim x g d 0 #", "xautoclaim x g d 0 0"]
    {
        let batch = command(&line.replace('#', &all));
        let Run { reply, peak, .. } = run(&store, 0, &batch);
        assert!(batch.needs_room() && is_refused(&reply) && peak < GUARANTEED, "{line}: {peak}");
    }
}

#[test]
fn garbage_does_not_stop_a_script_on_a_full_node() {
    let text = "local kept = ('x'):rep(1e6) for i = 1, 3e4 do local t = {('y'):rep(i % 2000), {}} end";
    let Run { reply, peak, .. } = run(&new_store(), 0, &script(text));
    assert!(!is_refused(&reply) && peak < GUARANTEED, "{reply:?} with {peak} bytes");
}

#[test]
fn sort_with_a_limit_returns_a_part_of_the_whole_result() {
    let mut store = new_store();
    fill(&mut store, "rpush l", 2_000, |at| (at * 7_919 % 1_500).to_string());
    let mut sorted =
        |options: &str| execute(&mut store, Room::default(), &command(&format!("sort l {options}")));
    for order in ["asc", "desc", "alpha desc", "by nosort", "by nosort desc"] {
        let all = sorted(order);
        for (offset, count) in [(0, 0), (0, 3), (700, 10), (1_990, 20), (3_000, 1)] {
            let part = all.elements().unwrap().iter().skip(offset).take(count).cloned().collect();
            assert_eq!(sorted(&format!("{order} limit {offset} {count}")), Value::Array(part), "{order}");
        }
    }
}

#[test]
fn common_members_count_once_in_a_union() {
    for (adding, score, union) in [("zadd 0", "1 ", "zunionstore k 30"), ("sadd 0", "", "sunionstore k")] {
        let (mut store, mut union) = (new_store(), format!("{union} 0"));
        fill(&mut store, adding, 15_000, |at| format!("{score}player:{at}"));
        for key in 1..30 {
            execute(&mut store, Room::default(), &command(&format!("copy 0 {key}")));
            union = format!("{union} {key}");
        }
        let Run { reply, peak, .. } = run(&store, GUARANTEED, &command(&union));
        assert!(reply == Value::Integer(15_000) && peak < GUARANTEED, "{reply:?} with {peak} bytes");
    }
}

#[test]
fn the_result_does_not_depend_on_a_job_or_its_memory() {
    let mut store = new_store();
    fill(&mut store, "sadd s", 1_000, |at| format!("{at:04000}"));
    let Value::Bytes(payload) = execute(&mut store, Room::default(), &command("dump s")) else { panic!() };
    let restoring = Batch::one(&[&b"restore"[..], b"k", b"0", &payload]);
    let read = transaction(&[], &command("smembers s")).unwrap();
    let writes = ["zunionstore k 1 s", "sinterstore k s s", "sort s alpha store k"].map(command);
    let rooms = [room(&store, GUARANTEED), room(&store, 20 * MIB), Room::default()];
    for (number, batch) in writes.into_iter().chain([restoring, read]).enumerate() {
        let jobs = rooms.map(|room| {
            store.replace_room(room);
            large::Job::of_entry(&store, batch.commands()).unwrap().run()
        });
        for room in rooms {
            let result = |results: &[_]| {
                let mut copy = store.clone();
                *copy.precomputed_mut() = results.to_vec();
                (execute(&mut copy, room, &batch), copy.digest())
            };
            let expected = result(&[]);
            assert_eq!(is_refused(&expected.0), room == rooms[0], "command {number}");
            assert!(jobs.iter().all(|job| result(job) == expected), "command {number} in {room:?}");
        }
    }
}

#[test]
fn entries_in_flight_share_the_memory_and_a_full_node_can_be_drained() {
    let mut store = new_store();
    let (early, values) = (room(&store, 12 * MIB), script("return #('x'):rep(4e6)"));
    assert!(!is_refused(&execute(&mut store, early, &values)));
    let adding = |key| script(&format!("return redis.call('setrange', {key}, 1e6, 'x')"));
    assert_eq!((0..20).position(|key| is_refused(&execute(&mut store, early, &adding(key)))), Some(12));
    assert!(is_refused(&execute(&mut store, early, &values)));
    let (full, mut commands) = (room(&store, 0), command("get 0"));
    commands.append(&command("del 0"));
    let moving = script("redis.call('del', 1) return redis.call('zadd', 'done', 1, 1)");
    for batch in [transaction(&[], &commands).unwrap(), moving, script("return redis.call('flushall')")] {
        assert!(!is_refused(&execute(&mut store, full, &batch)), "{batch:?}");
    }
}

fn with_token(number: u64) -> Batch {
    let (mut batch, token, incr) = (Batch::default(), number.to_le_bytes(), find_name(b"incr").unwrap());
    let mark = Mark::Token(&token, fingerprint(Database::default(), incr, &[b"a"]));
    batch.push_marked(Some(mark), incr, &[b"a"]).unwrap();
    batch
}

fn subscription(number: u64) -> Batch {
    let name = format!("user:{number}").as_bytes().into();
    let counts = vec![Count { kind: Kind::Channel, name, subscribers: 1 }];
    reporting(&Report { node: 1, series: 1, number, counts })
}

fn worker(request: u64, queue: u64) -> Batch {
    blocking(BlockedId { node: 1, request }, &command(&format!("brpop jobs:{queue} 0")))
}

fn loading(number: u64) -> Batch {
    let line =
        "if redis.call('exists', KEYS[1]) == 1 then redis.call('hset', KEYS[2], 'state', ARGV[1]) end\n";
    let (mut batch, text) = (Batch::default(), format!("{} return {number}", line.repeat(50)));
    batch.push(find(&[b"script", b"load", b""]).unwrap(), &[text.as_bytes()]).unwrap();
    batch
}

#[test]
fn each_part_of_the_sessions_can_take_all_growth() {
    type Part = (usize, fn(u64) -> Batch);
    let parts: [Part; 5] = [
        (2 * MIB, with_token),
        (2 * MIB, subscription),
        (3 * MIB, |number| worker(number, 0)),
        (3 * MIB, |number| worker(number, number)),
        (8 * MIB, loading),
    ];
    for (part, (growth, batch)) in parts.into_iter().enumerate() {
        let mut store = new_store();
        // Blocked clients leave as much as they take.
        let left = if batch(0).commands().any(|it| it.blocking().is_some()) { growth } else { 0 };
        let room = Room::from_pool(&store, 0, growth + left, u64::MAX);
        let mut is_full = |number| {
            is_refused(&execute(&mut store, room, &batch(number)))
                || store.subscribers().nodes().any(|(_, node)| node.has_unlisted())
        };
        let real = allocation_counter::measure(|| assert!((0..100_000).any(&mut is_full))).bytes_current;
        let (real, counted) = (usize::try_from(real).unwrap(), store.sessions_bytes());
        assert!(counted.abs_diff(growth) < growth / 50, "part {part} has {counted} bytes");
        assert!((counted / 2..counted / 4 * 5).contains(&real), "part {part}: {real} for {counted}");
        let full = Room::from_pool(&store, 0, 0, u64::MAX);
        (100_000..100_020).for_each(|number| drop(execute(&mut store, full, &batch(number))));
        assert!(store.sessions_bytes() >= counted, "part {part} has lost something");
    }
}

#[test]
fn deleted_values_stay_in_the_history_of_etcd() {
    let mut store = new_store();
    store.databases_mut().change(Database::ETCD, Keyspace::enable_etcd);
    let mut history_after = |name: &[u8], arguments: &[&[u8]]| {
        let mut batch = Batch::default();
        batch.select(Database::ETCD);
        batch.push(find_name(name).unwrap(), arguments).unwrap();
        let room = room(&store, (12 * MIB).saturating_sub(store.etcd_history_bytes()));
        execute(&mut store, room, &batch);
        store.etcd_history_bytes()
    };
    let keys: Vec<u8> = (0..100).collect();
    let most = keys.chunks(1).map(|key| history_after(b"set", &[key, &vec![0; 200_000]])).max().unwrap();
    assert!((5 * MIB..=6 * MIB).contains(&most), "{most}");
    assert!(history_after(b"del", &keys.chunks(1).collect::<Vec<_>>()) > 20_000_000);
}
