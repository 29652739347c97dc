//! A long history like those of the load generator: 100,000 operations of 16 clients on 50 keys.

use quorate_base::prng::Prng;

use super::*;
use crate::ModelStore;

const OPERATIONS: usize = 100_000;
const CLIENTS: usize = 16;
const KEYS: usize = 50;

/// A linearizable history: every operation takes effect between its invocation and its return, and some
/// replies are lost. A third of the keys have unique values, a third are counters, and the others have all
/// kinds of operations.
fn history(seed: u64) -> Vec<Operation> {
    let mut prng = Prng::new(seed);
    let mut states = vec![ModelStore::default(); KEYS];
    let mut history = Vec::with_capacity(OPERATIONS);
    let mut free_at = [0u64; CLIENTS];
    // The operations are generated in the order in which they take effect.
    for number in 0..OPERATIONS {
        let moment = 1_000 * (number as u64 + 1);
        let client = (0..CLIENTS).min_by_key(|client| free_at[*client]).expect("there are clients");
        let invoked = free_at[client].max(moment.saturating_sub(prng.below(12_000))).min(moment);
        let key = usize::try_from(prng.below(KEYS as u64)).expect("a few");
        let action = action(&mut prng, key, number);
        let luck = prng.below(200);
        let state = &mut states[key];
        let outcome = if luck == 0 { Outcome::Nothing } else { Outcome::Unknown };
        // One of 100 operations is not executed. The client knows that in half of the cases.
        if luck <= 1 {
            history.push(Operation { client: client as u64, invoked: Instant(invoked), action, outcome });
            free_at[client] = moment;
            continue;
        }
        let (answer, new) = state.step(&action);
        *state = new.unwrap_or_else(|| state.clone());
        let returned = moment + prng.below(12_000);
        free_at[client] = returned + 1;
        let outcome = match luck {
            // The operation was executed, but the reply was lost.
            2 => Outcome::Unknown,
            _ => Outcome::Done { returned: Instant(returned), answer },
        };
        history.push(Operation { client: client as u64, invoked: Instant(invoked), action, outcome });
    }
    history
}

/// A random action. The number of the key determines the possible kinds: see [`history`].
fn action(prng: &mut Prng, key: usize, number: usize) -> Action {
    let name = format!("key-{key}");
    let unique = format!("v{number}");
    match (key % 3, prng.below(8)) {
        (_, 0..=2) => get(&name),
        (0, _) => set(&name, &unique),
        (1, _) => add(&name, 1),
        (_, 3) => append(&name, "x"),
        (_, 4) => delete(&name),
        (_, 5) => set_if(&name, &format!("w{}", prng.below(3)), &unique),
        (_, _) => set(&name, &format!("w{}", prng.below(3))),
    }
}

#[test]
fn a_long_history_is_linearizable() {
    let history = history(1);
    assert_eq!(history.len(), OPERATIONS);
    let overlapping = history.windows(2).filter(|pair| Some(pair[1].invoked) < pair[0].returned()).count();
    assert!(overlapping > OPERATIONS / 4, "operations overlap: {overlapping}");
    assert_linearizable(&history);
}

#[test]
fn one_wrong_reply_in_a_long_history_is_found() {
    let wrong = [("key-0", Answer::Nil), ("key-1", Answer::Nil), ("key-2", value("never written"))];
    for (seed, (key, wrong)) in (2..).zip(wrong) {
        let mut history = history(seed);
        let is_read = |operation: &&mut Operation| operation.action == get(key);
        let changed = history.iter_mut().filter(is_read).nth(300).expect("there are enough reads");
        if let Outcome::Done { answer, .. } = &mut changed.outcome {
            *answer = wrong;
        }
        let text = assert_violated(&history);
        assert!(text.lines().count() < 40, "{text}");
    }
}
