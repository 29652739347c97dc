//! Divides commands with more keys or elements than the cluster permits in one command.

use quorate_base::limits::KEYS_PER_COMMAND_MAX;

use super::super::requests::{Words, words};
use super::super::syntax::{Run, is_one_of, number};

/// A command gets no further elements when they have reached this size, in bytes.
const ELEMENT_BYTES: usize = 1 << 20;

/// Several commands with the effect of this one, if it is long and can be divided. Otherwise the command.
pub(super) fn divide(command: Words) -> Vec<Words> {
    let is_short =
        command.len() <= KEYS_PER_COMMAND_MAX && command.iter().map(Vec::len).sum::<usize>() <= ELEMENT_BYTES;
    let divided = if is_short { None } else { try_divide(&command) };
    divided.unwrap_or_else(|| vec![command])
}

fn try_divide(command: &Words) -> Option<Vec<Words>> {
    let options = |names: &[&str]| command.iter().skip(2).take_while(|word| is_one_of(word, names)).count();
    let name = command[0].to_ascii_lowercase();
    // The number of words before the elements, and the number of words of an element.
    let (head_words, element_words) = match &name[..] {
        b"del" | b"unlink" => (1, 1),
        b"mset" | b"msetnx" => (1, 2),
        b"sadd" | b"srem" | b"lpush" | b"rpush" | b"lpushx" | b"rpushx" => (2, 1),
        b"zrem" | b"hdel" | b"pfadd" | b"xdel" => (2, 1),
        b"hset" | b"hmset" => (2, 2),
        b"xack" => (3, 1),
        b"zadd" => (2 + options(&["nx", "xx", "gt", "lt", "ch", "incr"]), 2),
        b"geoadd" => (2 + options(&["nx", "xx", "ch"]), 3),
        b"msetex" => return set_each(command),
        _ => return None,
    };
    let (head, elements) = command.split_at_checked(head_words)?;
    // A key can occur twice, and then the second MSETNX would set nothing.
    let head = if name == b"msetnx" { &words(&[b"MSET"]) } else { head };
    let is_valid = !elements.is_empty() && elements.len().is_multiple_of(element_words);
    is_valid.then(|| with_elements(head, elements, element_words))
}

/// Commands that begin with `head`, and together have all elements.
fn with_elements(head: Run<'_>, elements: Run<'_>, element_words: usize) -> Vec<Words> {
    let (mut commands, mut bytes) = (Vec::<Words>::new(), 0);
    for element in elements.chunks(element_words) {
        if commands.last().is_none_or(|last| last.len() >= KEYS_PER_COMMAND_MAX || bytes >= ELEMENT_BYTES) {
            commands.push(head.to_vec());
            bytes = 0;
        }
        bytes += element.iter().map(Vec::len).sum::<usize>();
        commands.last_mut().expect("one was added").extend_from_slice(element);
    }
    commands
}

/// `MSETEX count key value ... [option ...]` as one SET for each key.
pub(in crate::import) fn set_each(command: &Words) -> Option<Vec<Words>> {
    let length = number::<usize>(command.get(1)?)?.checked_mul(2)?;
    let (pairs, options) = command[2..].split_at_checked(length)?;
    let options: Words = options.iter().filter(|word| !is_one_of(word, &["nx", "xx"])).cloned().collect();
    Some(pairs.chunks(2).map(|pair| [&words(&[b"SET"]), pair, &options].concat()).collect())
}

#[cfg(test)]
mod tests {
    use super::super::super::syntax::from_text;
    use super::*;

    #[test]
    fn each_part_has_the_options_and_whole_elements() {
        let elements: Words = (0..60_000).map(|number| number.to_string().into_bytes()).collect();
        for (head, element_words) in [("DEL", 1), ("LPUSH k", 1), ("ZADD k gt CH", 2), ("GEOADD k NX", 3)] {
            let head = from_text(head);
            let parts = divide([&head[..], &elements].concat());
            assert_eq!(parts.len(), 4);
            let rest = parts.iter().map(|part| part.strip_prefix(&head[..]).expect("the same head"));
            assert!(rest.clone().all(|rest| rest.len().is_multiple_of(element_words)));
            assert!(rest.flatten().eq(&elements));
        }
        let long = [from_text("RPUSH k"), vec![vec![0; ELEMENT_BYTES]; 3]].concat();
        assert_eq!(divide(long).len(), 3);
    }
}
