//! The forms of XADD and XTRIM that a server only accepts from its primary.

use quorate_commands::message_of_fields;

use super::super::requests::{Words, words};
use super::super::syntax::is_one_of;

/// XADD and XTRIM as a client can send them: without `LIMIT` for an exact threshold, and without `IDMP` for a
/// given id.
pub(super) fn add_or_trim(command: &Words) -> Option<Vec<Words>> {
    let (head, mut rest) = command.split_at_checked(2)?;
    let mut head = head.to_vec();
    let [mut policy, mut trim, mut limit, mut producer] = [&rest[..0]; 4];
    while let [option, after @ ..] = rest {
        let length = match &*option.to_ascii_lowercase() {
            b"maxlen" | b"minid" if after.first().is_some_and(|sign| is_one_of(sign, &["=", "~"])) => 3,
            b"idmp" => 3,
            b"maxlen" | b"minid" | b"limit" | b"idmpauto" => 2,
            b"nomkstream" | b"keepref" | b"delref" | b"acked" => 1,
            _ => break,
        };
        let (words, after) = rest.split_at_checked(length)?;
        match &*option.to_ascii_lowercase() {
            b"maxlen" | b"minid" => trim = words,
            b"limit" => limit = words,
            b"nomkstream" => head.push(option.clone()),
            b"delref" | b"acked" => policy = words,
            b"idmp" | b"idmpauto" => producer = &words[1..],
            // KEEPREF is the default.
            _ => {}
        }
        rest = after;
    }
    // The source replaces `~` by the exact result, but leaves LIMIT in the command.
    if trim.get(1).is_none_or(|sign| sign != b"~") {
        limit = &[];
    }
    let ([producer, message @ ..], [id, fields @ ..]) = (producer, rest) else {
        return Some(vec![[&head, policy, trim, limit, rest].concat()]);
    };
    // The source also passes on a repeated message, for which it has added no entry, and so has no id.
    if id == b"*" {
        return Some(Vec::new());
    }
    let fields: Vec<&[u8]> = fields.iter().map(Vec::as_slice).collect();
    let (key, message) =
        (&command[1], message.first().cloned().unwrap_or_else(|| message_of_fields(&fields)));
    let mut commands = vec![[&head, rest].concat(), words(&[b"XIDMPRECORD", key, producer, &message, id])];
    // XIDMPRECORD needs the entry, so the stream is trimmed afterwards.
    if !trim.is_empty() {
        commands.push([&words(&[b"XTRIM", key]), policy, trim, limit].concat());
    }
    Some(commands)
}
