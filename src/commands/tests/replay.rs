//! Stores that execute the same log are equal. The logs consist of generated commands.

use proptest::prelude::*;
use quorate_base::prng::Prng;
use quorate_store::SupportedVersions;

use super::*;

/// The number of logs for each property.
pub(super) fn cases() -> ProptestConfig {
    ProptestConfig::with_cases(48)
}

/// The commands of the newest version.
fn all_commands() -> Vec<&'static Command> {
    generator::commands_without_shards(SupportedVersions::default().latest)
}

/// Adds a random command. Most use the first database, and a key that needs no allocation of its own.
fn add_command(batch: &mut Batch, commands: &[&'static Command], store: &Store, prng: &mut Prng) {
    let prefix = if prng.chance(100) { "a-key-that-needs-its-own-allocation:" } else { "" };
    batch.select(to_database(prng.pick(&[b"0", b"0", b"0", b"0", b"1", b"3"])).expect("a database"));
    for generated in generator::accepted(commands, store, prefix, prng).batch.commands() {
        batch.push(generated.command, &generated.arguments()).expect("it is a copy");
    }
}

/// Random commands, a transaction, or the deletion of expired keys.
fn random_batch(commands: &[&'static Command], store: &Store, prng: &mut Prng) -> Batch {
    let mut batch = Batch::default();
    (0..prng.below(4)).for_each(|_| add_command(&mut batch, commands, store, prng));
    match prng.below(20) {
        0 => transaction(&[(Key::from("string0"), Revision(3)).into()], &batch).expect("it is short"),
        1 | 2 => transaction(&[], &batch).expect("it is short"),
        3 | 4 => Batch::one(&["_expire"]),
        _ => batch,
    }
}

/// The content of a log entry before it is encoded.
#[derive(Clone, Debug)]
pub(super) struct Logged {
    stamp: u64,
    once: Option<RequestId>,
    batch: Batch,
}

impl Logged {
    pub(super) fn apply(&self, store: &mut Store) -> Vec<Value> {
        apply_entry(store, &Update::encode(ClusterTime(self.stamp), self.once.as_ref(), &self.batch))
    }
}

/// The random entries of a log. The first one activates the newest version.
pub(super) fn log() -> impl Strategy<Value = Vec<Logged>> {
    (0u64..60, any::<u64>().no_shrink()).prop_map(|(length, seed)| {
        let (all, mut prng, mut store) = (all_commands(), Prng::new(seed), Store::default());
        // Many commands only succeed after others of their family.
        let group = prng.pick(&all).group;
        let family: Vec<_> = all.iter().copied().filter(|command| command.group == group).collect();
        let batch = new_version(SupportedVersions::default().latest);
        let mut entries = vec![Logged { stamp: 0, once: None, batch }];
        for place in 0..length {
            entries[entries.len() - 1].apply(&mut store);
            let (client, token) = (ClientId(prng.below(3)), Token(prng.below(20).to_string().into()));
            let once = prng.chance(300).then_some(RequestId { client, token });
            let batch = random_batch(if prng.chance(600) { &family } else { &all }, &store, &mut prng);
            // The clocks of several leaders differ. So the timestamps grow on the whole, but not from each
            // entry to the next.
            entries.push(Logged { stamp: 20 * place + prng.below(60), once, batch });
        }
        entries
    })
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn stores_that_execute_the_same_log_are_always_equal(log in log()) {
        let mut stores = [Store::default(), Store::default()];
        for entry in log {
            let replies = entry.apply(&mut stores[0]);
            prop_assert_eq!(replies, entry.apply(&mut stores[1]));
            prop_assert_eq!(stores[0].digest(), stores[1].digest());
        }
        let [one, other] = stores;
        prop_assert_eq!(one, other);
    }

    #[test]
    fn replaying_the_start_of_a_log_restores_the_state_at_that_time(log in log(), cut in 0usize..60) {
        let cut = cut.min(log.len());
        let mut store = Store::default();
        log[..cut].iter().for_each(|entry| drop(entry.apply(&mut store)));
        let then = store.clone();
        log[cut..].iter().for_each(|entry| drop(entry.apply(&mut store)));
        let mut replayed = Store::default();
        log[..cut].iter().for_each(|entry| drop(entry.apply(&mut replayed)));
        prop_assert_eq!(replayed.digest(), then.digest());
        prop_assert_eq!(&replayed, &then);
        log[cut..].iter().for_each(|entry| drop(entry.apply(&mut replayed)));
        prop_assert_eq!(replayed.digest(), store.digest());
        prop_assert_eq!(replayed, store);
    }

    #[test]
    fn stores_that_differ_have_different_digests(one in log(), other in log()) {
        let [one, other] = [one, other].map(|log| {
            let mut store = Store::default();
            log.iter().for_each(|entry| drop(entry.apply(&mut store)));
            store
        });
        prop_assert_eq!(one == other, one.digest() == other.digest());
    }

    #[test]
    fn a_read_changes_nothing_and_has_the_same_reply_as_in_the_log(log in log(), seed in any::<u64>()) {
        let (mut store, mut prng, mut reads) = (Store::default(), Prng::new(seed), all_commands());
        log.iter().for_each(|entry| drop(entry.apply(&mut store)));
        // A call in the log stores its script, or marks it as used.
        reads.retain(|command| !command.is_write() && !command.name.starts_with("eval"));
        for _ in 0..30 {
            let batch = generator::accepted(&reads, &store, "", &mut prng).batch;
            let Some(invocation) = batch.commands().find(|it| !it.command.is_write()) else { continue };
            let (before, reply) = (store.digest(), read(&store, &invocation));
            let logged = apply_entry(&mut store, &Update::encode(ClusterTime(0), None, &batch));
            // Commands such as RANDOMKEY can choose another element each time.
            prop_assert!(logged == [reply] || invocation.command.name.contains("rand"), "{batch:?}");
            prop_assert_eq!(store.digest(), before, "{:?}", batch);
        }
    }

    #[test]
    fn writes_without_a_log_entry_have_the_same_replies_as_in_the_log(log in log(), seed in any::<u64>()) {
        let (mut store, mut prng, mut writes) = (Store::default(), Prng::new(seed), all_commands());
        log.iter().for_each(|entry| drop(entry.apply(&mut store)));
        writes.retain(|command| command.is_write());
        for _ in 0..30 {
            // Delete the expired keys: a log entry with the commands could do that, too.
            apply_entry(&mut store, &Update::encode(ClusterTime(0), None, &Batch::one(&["_expire"])));
            let mut batch = Batch::default();
            (0..=prng.below(2)).for_each(|_| add_command(&mut batch, &writes, &store, &mut prng));
            let replies = replies_without_change(&store, &batch);
            let before = store.clone();
            let logged = apply_entry(&mut store, &Update::encode(ClusterTime(0), None, &batch));
            prop_assert!(logged.starts_with(&replies), "{batch:?}: {replies:?} {logged:?}");
            prop_assert!(replies.len() < batch.len() || store == before, "{batch:?}");
        }
    }
}
