//! The operations of BITOP that Redis 8.2 has added, as combinations of AND, OR and XOR.

use super::super::requests::{Words, temporary_key, words};
use super::super::syntax::{Run, is_one_of};

/// `BITOP DIFF | DIFF1 | ANDOR | ONE destination key ...`
pub(super) fn combine(command: &Words) -> Option<Vec<Words>> {
    let [_, operation, destination, first, others @ ..] = &command[..] else { return None };
    if !is_one_of(operation, &["diff", "diff1", "andor", "one"]) {
        return None;
    }
    let temporary = ["any", "both", "several"].map(|name| temporary_key(format!("bitop {name}").as_bytes()));
    let [any, both, several] = &temporary;
    let bitop = |name: &str, result: &[u8], one: &[u8], other: &[u8]| {
        words(&[b"BITOP", name.as_bytes(), result, one, other])
    };
    let union = |keys: Run<'_>| [&words(&[b"BITOP", b"OR", any]), keys].concat();
    let mut commands = match &*operation.to_ascii_lowercase() {
        // The bits that only the first key has.
        b"diff" => {
            vec![union(others), bitop("AND", both, first, any), bitop("XOR", destination, first, both)]
        }
        // The bits that only other keys have.
        b"diff1" => vec![union(others), bitop("AND", both, first, any), bitop("XOR", destination, any, both)],
        b"andor" => vec![union(others), bitop("AND", destination, first, any)],
        // The bits that exactly one key has.
        _ => {
            let add = |key: &Vec<u8>| {
                [
                    bitop("AND", both, any, key),
                    bitop("OR", several, several, both),
                    bitop("OR", any, any, key),
                ]
            };
            command[3..].iter().flat_map(add).chain([bitop("XOR", destination, any, several)]).collect()
        }
    };
    commands.push(words(&[b"DEL", any, both, several]));
    Some(commands)
}
