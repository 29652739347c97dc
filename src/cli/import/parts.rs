//! Divides values and commands that are too large for one command.

use std::iter;

use super::Words;
use crate::rdb::{Consumer, Group, Part, PendingEntry, StreamInfo};
use crate::util::limits::KEYS_PER_COMMAND_MAX;

/// A command for a key.
fn command(name: &str, key: &[u8], arguments: &[&dyn ToString]) -> Words {
    let head = [name.as_bytes().to_vec(), key.to_vec()];
    head.into_iter().chain(arguments.iter().map(|argument| argument.to_string().into_bytes())).collect()
}

/// The commands that add parts of one type to a key.
pub(super) fn commands<'a>(parts: &'a [Part<'_>], key: &'a [u8]) -> impl Iterator<Item = Words> + use<'a> {
    // One command adds all elements. The others follow.
    add_elements(parts, key).into_iter().chain(parts.iter().flat_map(|part| more_commands(part, key)))
}

/// The command that adds all elements of a collection. `None` if the parts are those of a stream.
fn add_elements(parts: &[Part<'_>], key: &[u8]) -> Option<Words> {
    let (mut name, mut words) = (None, command("", key, &[]));
    for part in parts {
        name = match part {
            Part::Element(element) => {
                words.push(element.to_vec());
                Some("RPUSH")
            }
            Part::Member(member) => {
                words.push(member.to_vec());
                Some("SADD")
            }
            Part::ScoredMember(member, score) => {
                words.extend([score.to_string().into_bytes(), member.to_vec()]);
                Some("ZADD")
            }
            Part::Field(field, value, _) => {
                words.extend([field.to_vec(), value.to_vec()]);
                Some("HSET")
            }
            // A string is written with another command.
            Part::String(_) | Part::Entry(_) | Part::Stream(_) | Part::Group(_) => None,
        };
    }
    words[0] = name?.as_bytes().to_vec();
    Some(words)
}

/// The commands for a part that `add_elements` does not cover: the expiry time of a hash field, or an entry,
/// the metadata or a consumer group of a stream.
fn more_commands<'a>(part: &'a Part<'_>, key: &'a [u8]) -> Box<dyn Iterator<Item = Words> + 'a> {
    let words = match part {
        Part::Field(field, _, Some(time)) => {
            let expire = command("HPEXPIREAT", key, &[time, &"FIELDS", &1]);
            [expire, vec![field.to_vec()]].concat()
        }
        Part::Entry(entry) => [command("XADD", key, &[&entry.id]), entry.fields.clone()].concat(),
        Part::Stream(StreamInfo { last_id, highest_deleted_id, entries_added }) => {
            let options: [&dyn ToString; 5] =
                [last_id, &"ENTRIESADDED", entries_added, &"MAXDELETEDID", highest_deleted_id];
            command("XSETID", key, &options)
        }
        Part::Group(group) => return Box::new(group_commands(group, key)),
        _ => return Box::new(iter::empty()),
    };
    Box::new(iter::once(words))
}

/// The commands that add a consumer group to a stream. Pending entries that were deleted are left out.
fn group_commands<'a>(group: &'a Group, key: &'a [u8]) -> impl Iterator<Item = Words> + use<'a> {
    let xgroup = |subcommand: &[u8], arguments: &[&[u8]]| {
        let head: [&[u8]; 4] = [b"XGROUP", subcommand, key, &group.name];
        head.iter().chain(arguments).map(|word| word.to_vec()).collect::<Words>()
    };
    let last_id = group.last_delivered_id.to_string();
    let entries_read = group.entries_read.map_or("-1".to_owned(), |count| count.to_string());
    let create = xgroup(b"CREATE", &[last_id.as_bytes(), b"ENTRIESREAD", entries_read.as_bytes()]);
    let add_consumer = move |consumer: &'a Consumer| {
        let claim = |PendingEntry { id, delivered_at, deliveries }: &PendingEntry| {
            let options: [&dyn ToString; 8] =
                [&0, id, &"TIME", delivered_at, &"RETRYCOUNT", deliveries, &"FORCE", &"JUSTID"];
            let names = vec![b"XCLAIM".to_vec(), key.to_vec(), group.name.clone(), consumer.name.clone()];
            [names, command("", b"", &options)[2..].to_vec()].concat()
        };
        iter::once(xgroup(b"CREATECONSUMER", &[&consumer.name])).chain(consumer.pending.iter().map(claim))
    };
    iter::once(create).chain(group.consumers.iter().flat_map(add_consumer))
}

/// Divides a command with more keys than the cluster permits.
pub(super) fn divide_keys(command: Words) -> Vec<Words> {
    let words_per_key = match &*command[0].to_ascii_lowercase() {
        b"del" | b"unlink" => 1,
        b"mset" => 2,
        _ => 0,
    };
    if command.len() - 1 <= words_per_key * KEYS_PER_COMMAND_MAX || words_per_key == 0 {
        return vec![command];
    }
    let parts = command[1..].chunks(words_per_key * KEYS_PER_COMMAND_MAX);
    parts.map(|keys| [&command[..1], keys].concat()).collect()
}
