//! Undoing transactions and scripts at a limit, with requests that are generated from the table of commands.
//! `tests/nodes/commands/limit_positions.rs` tries each limit with real nodes.

use quorate_base::limits::KEY_BYTES_MAX;
use quorate_base::prng::Prng;
use quorate_store::{Database, Keyspace};

use super::scripts::of_words;
use super::snapshots::{restore, snapshot};
use super::*;
use crate::execute::limits::{SHORT_REPLY_BYTES, is_limit, may_reach_limit};

/// A batch with these words, in a random database. `None` if a client cannot send them.
fn batch_of(words: &[Vec<u8>], prng: &mut Prng) -> Option<Batch> {
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let (command, mut batch) = (find(&words).ok().filter(|it| it.uses_store())?, Batch::default());
    batch.select(Database::new(prng.pick(&[0, 0, 0, 1, 15]))?);
    batch.push(command, command.arguments(&words)).ok().map(|()| batch)
}

/// Up to `count` random commands.
fn random_commands(store: &Store, count: usize, prng: &mut Prng) -> Batch {
    let (commands, mut batch) = (generator::commands_without_shards(store.version()), Batch::default());
    for _ in 0..count {
        let words = generator::request(generator::choose(&commands, prng), store, prng);
        batch_of(&words, prng).iter().for_each(|command| batch.append(command));
    }
    batch
}

/// What clients can see of a store, except for the revisions of keys and the cache of scripts.
fn content(store: &Store) -> impl PartialEq + std::fmt::Debug + use<> {
    let mut keys = Vec::new();
    for database in Database::all() {
        let listing = parse(&format!("{}> keys *", database.number())).expect("it is valid");
        let names = read(store, &listing.commands().next().expect("one command"));
        for name in names.elements().expect("a list") {
            let Value::Bytes(name) = name else { panic!("{name:?}") };
            let entry = store.databases().get(database).peek(&Key::new(name)).expect("it is listed");
            keys.push((database, name.clone(), entry.to_object(), entry.expires_at()));
        }
    }
    let etcd = store.databases().get(Database::ETCD).etcd().cloned();
    (keys, etcd, store.users().clone(), store.scripts().libraries().clone(), *store.databases().settings())
}

#[test]
fn any_transaction_is_undone_at_a_limit_even_during_a_snapshot() {
    let (mut shell, mut prng) = (Shell::new(), Prng::new(1));
    shell.store.databases_mut().change(Database::ETCD, Keyspace::enable_etcd);
    let mut rare = ["flushall", "flushdb", "15> flushdb", "swapdb 0 1", "swapdb 1 7", "acl setuser new on"]
        .map(|line| parse(line).expect("it is valid"))
        .to_vec();
    rare.push(Batch::one(&["_config", "script-steps-max", "1000000"]));
    rare.push(of_words(&["eval", "redis.call('flushall') redis.call('set', 'a', 1)", "0"]));
    for round in 0..300 {
        shell.wait(prng.below(1_000));
        let mut filling = random_commands(&shell.store, 30, &mut prng);
        filling.add(&["_expire"]);
        apply_entry(&mut shell.store, &Update::encode(ClusterTime(shell.clock), None, &filling));
        let mut commands = Batch::default();
        for _ in 0..3 {
            commands.append(&random_commands(&shell.store, 6, &mut prng));
            rare.get(prng.place(2 * rare.len())).into_iter().for_each(|command| commands.append(command));
        }
        let is_undone = round % 5 > 0;
        commands.add(&["get", &"k".repeat(KEY_BYTES_MAX + usize::from(is_undone))]);
        let (before, digest) = (content(&shell.store), shell.store.digest());
        let store = restore(&snapshot(&mut shell.store, 300)).expect("it is valid");
        let mut other = Shell { store, clock: shell.clock };
        shell.store.begin_snapshot(100);
        let next_blocks = |store: &mut Store, count| -> Vec<Vec<u8>> {
            std::iter::from_fn(|| store.next_snapshot_block()).take(count).collect()
        };
        let mut blocks = next_blocks(&mut shell.store, prng.place(12));
        let batch = transaction(&[], &commands).expect("it is short");
        let reply = shell.apply(&batch);
        if is_undone {
            assert!(format_reply(&reply).starts_with("-EXECABORT"), "round {round}: {reply:?}");
            assert_eq!(content(&shell.store), before, "round {round}");
        }
        assert_eq!(
            (other.apply(&batch), other.store.digest()),
            (reply, shell.store.digest()),
            "round {round}"
        );
        blocks.extend(next_blocks(&mut shell.store, usize::MAX));
        assert_eq!(restore(&blocks).map(|store| store.digest()), Ok(digest), "round {round}");
    }
}

#[test]
fn commands_that_need_no_undo_reach_no_limit() {
    let (mut shell, mut prng) = (Shell::new(), Prng::new(2));
    let mut commands = generator::commands_without_shards(shell.store.version());
    commands.retain(|command| command.flags.has(Flags::SHORT_REPLY));
    for _ in 0..20_000 {
        let mut words = generator::request(generator::choose(&commands, &mut prng), &shell.store, &mut prng);
        if prng.chance(100) {
            let place = prng.place(words.len());
            words[place] = vec![b'7'; prng.pick(&[2_000, KEY_BYTES_MAX, KEY_BYTES_MAX + 1])];
        }
        let Some(batch) = batch_of(&words, &mut prng) else { continue };
        let is_within_limits = match shell.apply(&batch) {
            Value::Error(text) => !is_limit(&CommandError(text)),
            reply => reply.size() <= SHORT_REPLY_BYTES && reply.elements().is_none(),
        };
        assert!(is_within_limits || batch.commands().all(|it| may_reach_limit(&it)), "{batch:?}");
    }
    assert!(shell.execute(&format!("xadd longest {0}-{0} a b", u64::MAX)).size() <= SHORT_REPLY_BYTES);
}

#[test]
fn a_script_that_finds_the_memory_full_aborts_its_transaction_unless_it_catches_the_error() {
    for (script, length) in [
        ("redis.call('set', 'copy', 1)", "1"),
        ("#!lua\nreturn 1", "1"),
        ("redis.pcall('set', 'copy', 1)", "0"),
    ] {
        let (mut shell, mut commands) = (Shell::new(), of_words(&["eval", script, "0"]));
        shell.execute("rpush queue job");
        commands.add(&["del", "queue"]);
        shell.apply(&without_growth(&transaction(&[], &commands).expect("it is short")));
        shell.run_script(&[("llen queue", length), ("exists copy", "0")]);
    }
}
