//! The commands that write a value in parts, because it can be too large for one command.

use std::iter;

use quorate_rdb::{
    Consumer, Group, Message, Part, PendingEntry, Producers, StreamInfo, encoding, write_value,
};

use super::requests::{Words, words};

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
            // A string or a document is written with another command.
            Part::Document(_) => None,
            Part::String(_) | Part::Entry(_) | Part::Stream(_) | Part::Group(_) | Part::Producers(_) => None,
        };
    }
    words[0] = name?.as_bytes().to_vec();
    Some(words)
}

/// The commands for a part that `add_elements` does not cover: the expiry time of a hash field, or an entry,
/// the metadata, a consumer group or the producers of a stream.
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
        Part::Producers(Producers { seconds, messages_max, messages, .. }) => {
            let settings =
                command("XCFGSET", key, &[&"IDMP-DURATION", seconds, &"IDMP-MAXSIZE", messages_max]);
            let record = move |Message { producer, name, id }: &Message| {
                words(&[b"XIDMPRECORD", key, producer, name, id.to_string().as_bytes()])
            };
            return Box::new(iter::once(settings).chain(messages.iter().map(record)));
        }
        _ => return Box::new(iter::empty()),
    };
    Box::new(iter::once(words))
}

/// The commands that add a consumer group to a stream. For a pending entry that was deleted, XCLAIM
/// does nothing, and returns an empty array.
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

/// The commands that replace a key by a value, without an expiry time.
pub(super) fn value_commands(key: &[u8], parts: &[Part<'_>]) -> Vec<Words> {
    if let [Part::String(value)] = parts {
        return vec![words(&[b"SET", key, value])];
    }
    let mut all = vec![words(&[b"DEL", key])];
    if let [Part::Document(document)] = parts {
        all.push(words(&[b"JSON.SET", key, b"$", document.text().as_bytes()]));
        return all;
    }
    match parts.iter().position(|part| matches!(part, Part::Stream(_))) {
        Some(end) => {
            all.push(empty_stream(key, &parts[end + 1..]));
            all.extend(commands(&parts[..=end], key));
        }
        None => all.extend(commands(parts, key)),
    }
    all
}

/// The payload for RESTORE with this value.
pub(super) fn payload<'a>(parts: &(impl Iterator<Item = &'a Part<'a>> + Clone)) -> Vec<u8> {
    let mut payload = Vec::new();
    let version = write_value(|give| parts.clone().for_each(give), &mut payload);
    encoding::seal(payload, version)
}

/// The command that creates a stream with these groups and without entries, which can then be added. No
/// other command can create a pending entry whose entry was deleted.
pub(super) fn empty_stream(key: &[u8], groups: &[Part<'_>]) -> Words {
    let info = Part::Stream(StreamInfo::default());
    words(&[b"RESTORE", key, b"0", &payload(&iter::once(&info).chain(groups))])
}
