//! The content of log entries and replies: updates, batches of commands, and values.

use quorate_base::codec;
use quorate_commands::{Batch, COMMANDS, Update, transaction};
use quorate_store::{ClientId, ClusterTime, Key, RequestId, Revision, Token, Value};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::probes::every_kind;
use super::verdict::Verdict;
use super::weigh::weigh;

/// As in `peer`.
const MEMORY_PER_BYTE: u64 = 34;
const MEMORY_MORE: u64 = 32 << 10;

/// Decodes the input as each of these types.
pub(crate) fn check(input: &[u8]) -> Verdict {
    let each = [decode::<Batch>(input), decode::<Value>(input), decode_update(input)];
    let decoded = each.iter().map(|verdict| verdict.decoded).sum();
    let peak = each.iter().map(|verdict| verdict.peak).max().expect("not empty");
    Verdict { decoded, peak }.bounded(input, MEMORY_PER_BYTE, MEMORY_MORE)
}

fn decode<T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(input: &[u8]) -> Verdict {
    let (value, weight) = weigh(|| codec::decode::<T>(input));
    if let Ok(value) = &value {
        let again = codec::encode(value);
        assert!(again == input, "{value:?} has two encodings");
        assert_eq!(codec::decode::<T>(&again).as_ref(), Ok(value));
    }
    Verdict { decoded: u64::from(value.is_ok()), peak: weight.peak }
}

fn decode_update(input: &[u8]) -> Verdict {
    let (update, weight) = weigh(|| Update::decode(input));
    Verdict { decoded: u64::from(update.is_ok()), peak: weight.peak }
}

/// Every command of the store with its minimum number of arguments.
pub(crate) fn every_command() -> Vec<Batch> {
    let of_store = COMMANDS.iter().filter(|command| command.uses_store());
    let batch = |arity: i64, name| {
        let arguments = usize::try_from(arity.unsigned_abs()).expect("a small number") - 1;
        Batch::one(&[vec![name], vec!["1"; arguments]].concat())
    };
    of_store.map(|command| batch(command.arity, command.name)).collect()
}

/// Every command and every type of value, also within log entries.
pub(crate) fn corpus() -> Vec<Vec<u8>> {
    let (commands, values) = (every_command(), every_kind::<Value>());
    let mut all = Batch::default();
    commands.iter().for_each(|command| all.append(command));
    let once = RequestId { client: ClientId(7), token: Token("token".into()) };
    let entries = [
        Update::encode(ClusterTime(1), None, &all),
        Update::encode(ClusterTime(1_700_000_000_000), Some(&once), &commands[0]),
        Update::encode(
            ClusterTime(2),
            None,
            &transaction(&[(Key::new(b"watched"), Revision(3)).into()], &all).unwrap(),
        ),
    ];
    let list = Value::Array(vec![Value::Array(values.clone()), Value::Text("text".into())]);
    commands
        .iter()
        .map(codec::encode)
        .chain(entries.iter().map(|entry| entry.to_vec()))
        .chain([codec::encode(&list)])
        .chain(values.iter().map(codec::encode))
        .collect()
}
