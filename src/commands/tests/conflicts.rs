//! A read without a conflict has the same reply after the unapplied entries.

use quorate_base::prng::Prng;
use quorate_raft::Index;
use quorate_store::{BlockedId, SupportedVersions};

use super::*;

fn entry(batch: &Batch) -> std::sync::Arc<[u8]> {
    Update::encode(ClusterTime(0), None, batch)
}

/// The conflicts of these entries, from index 1 on.
fn conflicts_of(store: &Store, entries: &[Batch]) -> Conflicts {
    let mut conflicts = Conflicts::default();
    (1..).zip(entries).for_each(|(index, it)| conflicts.add(store, Index(0), Index(index), it.commands()));
    conflicts
}

/// The command as its node submits it.
fn submitted(batch: Batch, request: u64) -> Batch {
    let blocks = batch.commands().any(|it| it.command.flags.has(Flags::BLOCKING));
    if blocks { crate::blocking(BlockedId { node: 1, request }, &batch) } else { batch }
}

#[test]
fn a_read_waits_only_for_the_entries_that_can_change_its_reply() {
    for (applied, unapplied, read, expected) in [
        ("get a", "set a 1;set b 1;publish a 1", "get a", 1),
        ("get a", "mset b 1 c 1;lpush d 1", "mget a e", 0),
        ("get a", "set b 1", "dbsize", 1),
        ("get a", "set b 1", "sort_ro a by b*", 1),
        ("get a", "eval return 0;set b 1", "get a", 1),
        ("get a", "swapdb 0 1", "get a", 1),
        ("get a", "acl setuser default -get", "get a", 1),
        ("set a 1", "move a 1", "1> get a", 1),
        ("get a", "15> set b 1;set a 1", "15> get a", 1),
        ("brpoplpush b a 0", "lpush b 1;lpush c 1", "llen a", 1),
        ("get a", "brpoplpush b a 0;lpush b 1", "llen a", 2),
        ("set a 1;brpoplpush b a 0", "lpush b 1", "get a", 0),
        ("set a 1;brpoplpush b a 0", "del a;lpush b 1", "get a", 2),
    ] {
        let batches = |text: &str| -> Vec<Batch> {
            text.split(';').map(|it| submitted(parse(it).expect("a valid command"), 1)).collect()
        };
        let mut store = Store::latest();
        batches(applied).iter().for_each(|batch| drop(apply_entry(&mut store, &entry(batch))));
        let (conflicts, batch) = (conflicts_of(&store, &batches(unapplied)), batches(read).remove(0));
        let found = conflicts.last_for(&store, Index(0), &batch.commands().next().expect("one command"));
        assert_eq!(found, Index(expected), "{applied} | {unapplied} | {read}");
    }
}

#[test]
fn no_command_changes_a_reply_without_a_conflict() {
    let all = generator::commands_without_shards(SupportedVersions::default().latest);
    let is_read = |it: &&Command| matches!(it.run, Run::Read(_)) && !it.name.contains("rand");
    let (mut prng, mut compared) = (Prng::new(1), 0);
    for command in all.iter().filter(|it| it.is_write()) {
        let family: Vec<_> = all.iter().copied().filter(|it| it.group == command.group).collect();
        let reads: Vec<_> = all.iter().copied().filter(is_read).collect();
        let mut store = Store::latest();
        for step in 0..30 {
            let choice = [&family[..], &[*command], &all][prng.place(3)].to_vec();
            let batch = submitted(generator::accepted(&choice, &store, "", &mut prng).batch, step);
            let (conflicts, before) = (conflicts_of(&store, std::slice::from_ref(&batch)), store.clone());
            store.set_recorded(false, true);
            apply_entry(&mut store, &entry(&batch));
            let changed = store.take_outdated().into_iter().filter_map(|it| it.key);
            let mut batches: Vec<Batch> = changed.map(|key| Batch::one(&[b"dump", key.as_bytes()])).collect();
            batches.extend((0..5).map(|_| generator::accepted(&reads, &store, "", &mut prng).batch));
            for it in batches.iter().flat_map(Batch::commands).filter(|it| is_read(&it.command)) {
                if conflicts.last_for(&before, Index(0), &it) == Index(0) {
                    assert_eq!(read(&before, &it), read(&store, &it), "{batch:?} changes {it:?}");
                    compared += 1;
                }
            }
        }
    }
    assert!(compared > 10_000, "{compared}");
}
