//! The commands between shards, and the snapshots of shards in each step of a move.
//!
//! Every node executes such a command, so a changed one must not panic, and must leave a store that can be
//! written to a snapshot and loaded again.

use quorate_base::{codec, lower_limits};
use quorate_commands::{Batch, Update, apply, find, find_name, shard_operation};
use quorate_store::shards::{Exchange, Operation, RelayPosition, Shard, ShardId, ShardNode, SlotCopy};
use quorate_store::{
    ClientId, ClusterTime, ClusterVersion, Key, KeyReader, RequestId, Restorer, Store, Token, Value,
    find_shard,
};

use super::mutator::Mutator;

/// Number of changed inputs for each test.
const INPUTS: u64 = 3_000;

const NOW: ClusterTime = ClusterTime(1_800_000_000_000);

/// A command that a shard has executed, and its store before that.
struct Step {
    store: Store,
    name: &'static str,
    arguments: Vec<Vec<u8>>,
}

/// Two shards, and all their steps.
struct Recording {
    stores: [Store; 2],
    steps: Vec<Step>,
}

fn execute(store: &mut Store, once: Option<&RequestId>, batch: &Batch) -> Value {
    let entry = Update::encode(NOW, once, batch);
    // A command for a sealed slot has no reply.
    apply(store, &Update::decode(&entry).expect("it was just encoded")).pop().unwrap_or(Value::Nil)
}

fn batch_of(name: &str, arguments: &[Vec<u8>]) -> Batch {
    let (mut batch, arguments) = (Batch::default(), arguments.iter().map(Vec::as_slice).collect::<Vec<_>>());
    batch.push(find_name(name.as_bytes()).expect("it is in the table"), &arguments).expect("it is small");
    batch
}

fn batch_of_words(words: &[&str]) -> Batch {
    let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
    let (command, mut batch) = (find(&words).expect("it is in the table"), Batch::default());
    batch.push(command, command.arguments(&words)).expect("it is small");
    batch
}

impl Recording {
    fn state(&self, at: usize) -> Shard {
        Shard::clone(self.stores[at].shard().expect("it is a shard"))
    }

    fn run(&mut self, at: usize, name: &'static str, arguments: &[&[u8]]) {
        let arguments: Vec<Vec<u8>> = arguments.iter().map(|word| word.to_vec()).collect();
        let store = self.stores[at].clone();
        let reply = execute(&mut self.stores[at], None, &batch_of(name, &arguments));
        assert!(!matches!(reply, Value::Error(_) | Value::Nil), "{name}: {reply:?}");
        self.steps.push(Step { store, name, arguments });
    }

    fn operate(&mut self, at: usize, operation: &Operation) {
        let batch = shard_operation(operation).expect("it is small");
        let name = batch.commands().next().expect("it has one").command.name;
        self.run(at, name, &[&codec::encode(operation)]);
    }

    /// Sends the users and a message to the second shard.
    fn share(&mut self) {
        self.stores[0].relay(b"channel", b"payload");
        let first = &self.stores[0];
        let items = first.items(first.versions().iter().map(|(name, _)| name.clone()));
        let messages = first.messages_after(RelayPosition::default(), NOW);
        self.operate(1, &Operation::Share(Exchange::Put(items)));
        self.operate(1, &Operation::Share(Exchange::Complete));
        self.operate(1, &Operation::Publish(ShardId(1), messages));
    }

    /// Changes keys of all types in the first shard.
    fn write(&mut self, number: usize) {
        let writes = "SET string ? PX 9000|HSET hash field? ?|HSET mortal field? ?|SADD set member?|\
                      HPEXPIRE mortal 9000 FIELDS 1 field?|ZADD sorted ? member?|RPUSH list element?|\
                      XADD stream ?-1 field value|ACL SETUSER reader on +get";
        for line in writes.replace('?', &number.to_string()).split('|') {
            let batch = batch_of_words(&line.split(' ').collect::<Vec<_>>());
            assert!(!matches!(execute(&mut self.stores[0], None, &batch), Value::Error(_)), "{line}");
        }
    }

    /// Moves keys of all types and a stored reply. The parts are so small that collections need pieces and
    /// patches.
    fn of_move() -> Recording {
        let mut it = Recording { stores: Default::default(), steps: Vec::new() };
        it.stores.iter_mut().for_each(|store| store.activate(ClusterVersion::V6));
        it.run(0, "shard.enable", &[b"00000001", b"7"]);
        (1..30).for_each(|number| it.write(number));
        // The first hash is long enough for edits, and the second one only for pieces.
        for (key, count) in [("mortal", 520), ("hash", 200)] {
            let fields: String = (0..count).map(|number| format!(" {number} v")).collect();
            let line = format!("HSET {key}{fields}");
            execute(&mut it.stores[0], None, &batch_of_words(&line.split(' ').collect::<Vec<_>>()));
        }
        let once = RequestId { client: ClientId(7), token: Token("token".into()) };
        execute(&mut it.stores[0], Some(&once), &Batch::one(&["LPOP", "list"]));
        let [peer_address, client_address, tls_address] = ["tcp:a:1", "a:2", "a:3"].map(Box::from);
        let node = ShardNode { id: 1, peer_address, client_address, tls_address, has_failed: false };
        it.operate(0, &Operation::Claim(vec![node]));
        it.run(1, "shard.join", &[b"00000002", &codec::encode(&it.state(0))]);
        it.operate(0, &Operation::Merge(it.state(1).directory));
        it.share();
        it.run(0, "shard.move", &[b"00000002", b"1-16000"]);
        it.operate(0, &Operation::Depart);
        let (from, departure) = (ShardId(1), it.state(0).departure.expect("it has begun"));
        let number = departure.number;
        it.operate(1, &Operation::Begin(from, number, departure.slots.clone(), it.state(0).directory));
        lower_limits::set(None, Some(300));
        let mut copy = SlotCopy::new(from, departure);
        lower_limits::set(None, None);
        while it.state(1).arrival.is_some() {
            if copy.has_caught_up() && it.state(0).sealed().is_none() {
                it.write(30);
                let keys = ["string", "hash", "mortal", "set", "sorted", "list", "stream"];
                keys.into_iter().for_each(|key| copy.note_change(&Key::from(key)));
                it.operate(0, &Operation::Seal(number));
            }
            it.operate(1, &Operation::Store(copy.next_part(&it.stores[0], NOW)));
        }
        it.operate(1, &Operation::Close(from, number));
        it.operate(0, &Operation::Conclude(number, Some(it.state(1).directory)));
        it.run(0, "shard.join", &[b"00000001", &codec::encode(&it.state(1))]);
        it.operate(0, &Operation::Report("a problem".into(), vec![ShardId(2)]));
        it.operate(0, &Operation::Clean);
        let sizes = it.stores.each_mut().map(|store| execute(store, None, &Batch::one(&["DBSIZE"])));
        assert_eq!(sizes, [0, 7].map(Value::Integer));
        it
    }
}

fn blocks_of(store: &Store) -> Vec<Vec<u8>> {
    let mut store = store.clone();
    store.begin_snapshot(1_000);
    std::iter::from_fn(|| store.next_snapshot_block()).collect()
}

fn load(blocks: &[Vec<u8>]) -> Option<Store> {
    let mut restorer = Restorer::new();
    blocks.iter().try_for_each(|block| restorer.add_block(block)).ok()?;
    restorer.finish().ok()
}

#[test]
fn a_move_continues_after_a_snapshot_in_each_step() {
    let Recording { steps, .. } = Recording::of_move();
    let (mut has_pieces, mut has_patches) = (false, false);
    for Step { mut store, name, arguments } in steps {
        let blocks = blocks_of(&store);
        has_pieces |= blocks.iter().any(|block| block[0] == 14);
        let operation = codec::decode(&arguments[0]);
        has_patches |= matches!(operation, Ok(Operation::Store(part)) if !part.patches.is_empty());
        let (mut loaded, batch) = (load(&blocks).expect("it is valid"), batch_of(name, &arguments));
        assert_eq!(execute(&mut loaded, None, &batch), execute(&mut store, None, &batch));
        assert!(loaded == store && loaded.digest() == store.digest(), "{name}");
    }
    assert!(has_pieces && has_patches);
}

#[test]
fn changed_commands_leave_a_valid_store() {
    let (Recording { steps, .. }, mut accepted) = (Recording::of_move(), 0);
    for number in 0..INPUTS {
        let mut mutator = Mutator::new(number);
        let at = mutator.below(steps.len());
        let Step { store, name, arguments } = &steps[at];
        // An operation can also arrive in another state.
        let mut store = if mutator.once_in(4) { &mutator.pick(&steps).store } else { store }.clone();
        let (mut arguments, other) = (arguments.clone(), &mutator.pick(&steps).arguments[0]);
        mutator.mutate(arguments.last_mut().expect("it has one"), other);
        if matches!(execute(&mut store, None, &batch_of(name, &arguments)), Value::Error(_)) {
            continue;
        }
        accepted += 1;
        assert!(load(&blocks_of(&store)).as_ref() == Some(&store), "input {number}");
        for Step { name, arguments, .. } in &steps[at..] {
            execute(&mut store, None, &batch_of(name, arguments));
        }
        execute(&mut store, None, &Batch::one(&["GET", "string"]));
        assert!(load(&blocks_of(&store)).as_ref() == Some(&store), "after input {number}");
    }
    assert!(accepted > INPUTS / 50, "only {accepted} inputs were executed");
}

#[test]
fn changed_blocks_of_shards_are_rejected() {
    let Recording { steps, .. } = Recording::of_move();
    let snapshots: Vec<_> = steps.iter().map(|step| blocks_of(&step.store)).collect();
    for number in 0..INPUTS {
        let mut mutator = Mutator::new(number);
        let original = mutator.pick(&snapshots);
        // The kind 3 has the stored replies, and those from 13 on exist only in shards.
        let places: Vec<usize> =
            (0..original.len()).filter(|at| matches!(original[*at][0], 3 | 13..)).collect();
        if places.is_empty() {
            continue;
        }
        let (mut blocks, at) = (original.clone(), *mutator.pick(&places));
        let other = mutator.pick(original);
        mutator.mutate(&mut blocks[at], other);
        // The tools use these without checking the digest.
        let _ = find_shard(&blocks[at]);
        let mut reader = KeyReader::default();
        let _ = blocks.iter().try_for_each(|block| reader.read(block, |_, _, _, _| {}));
        assert!(load(&blocks).is_none_or(|store| Some(store) == load(original)), "input {number}");
    }
}
