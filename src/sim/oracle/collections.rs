//! A simple, independent implementation of the commands for strings, locks, lists, hashes, sets and sorted
//! sets that clients use.
//!
//! A collection is a list of values: the elements of a list, the members of a set, the fields of a hash, each
//! followed by its value, or the members of a sorted set in the order of their scores, each followed by its
//! score.

use quorate_commands::Invocation;
use quorate_store::{Bytes, Value};
use quorate_wire::resp::number::parse_i64;

use crate::workload::requests::is_checked;

/// What a command does.
pub(super) struct Effect {
    /// The keys that it changes, and their new values.
    pub(super) changes: Vec<(Vec<u8>, Value)>,
    pub(super) reply: Value,
}

/// Executes a command that changes one key, or GET; `None` if it is not known. `value` returns the present
/// value of a key.
pub(super) fn execute(invocation: &Invocation<'_>, value: impl Fn(&[u8]) -> Value) -> Option<Effect> {
    let args = invocation.arguments();
    let present = value(args.first().filter(|key| is_checked(key))?);
    let string = if let Value::Bytes(string) = &present { &string[..] } else { &[] };
    let mut elements = elements(&present);
    let reply = match invocation.command.name {
        "get" => return Some(Effect { changes: Vec::new(), reply: present }),
        "set" if args.len() == 2 => return Some(replace(args[0], args[1], Value::Okay)),
        "append" => {
            let whole = [string, args[1]].concat();
            return Some(replace(args[0], &whole, Value::count(whole.len())));
        }
        "incrby" => {
            let sum = parse_i64(if string.is_empty() { b"0" } else { string })? + parse_i64(args[1])?;
            return Some(replace(args[0], sum.to_string().as_bytes(), Value::Integer(sum)));
        }
        // `SET lock value NX`
        "set" if args.len() == 3 => {
            let (new, reply) =
                if present == Value::Nil { (bytes(args[1]), Value::Okay) } else { (present, Value::Nil) };
            return Some(Effect { changes: vec![(args[0].to_vec(), new)], reply });
        }
        "getdel" => return Some(Effect { changes: vec![(args[0].to_vec(), Value::Nil)], reply: present }),
        "rpush" => {
            elements.push(bytes(args[1]));
            Value::count(elements.len())
        }
        "lpop" => take_first(&mut elements),
        "lmove" => return Some(move_element(args[0], args[1], value)),
        "sadd" => change_member(&mut elements, args[1], true),
        "srem" => change_member(&mut elements, args[1], false),
        name @ ("sunionstore" | "sdiffstore") => {
            elements = self::elements(&value(args[1]));
            for member in self::elements(&value(args[2])) {
                let Value::Bytes(member) = member else { return None };
                change_member(&mut elements, &member, name == "sunionstore");
            }
            Value::count(elements.len())
        }
        "hincrby" => add(&mut elements, args[1], args[2])?,
        "hdel" => match position(&elements, args[1]) {
            None => Value::Integer(0),
            Some(at) => {
                elements.drain(at..at + 2);
                Value::Integer(1)
            }
        },
        "zincrby" => {
            let sum = add(&mut elements, args[2], args[1])?;
            sort_by_score(&mut elements);
            bytes(integer(&sum)?.to_string().as_bytes())
        }
        "zpopmin" => {
            Value::Array(elements.drain(..elements.len().min(2)).map(|value| text(&value)).collect())
        }
        _ => return None,
    };
    Some(Effect { changes: vec![(args[0].to_vec(), collection(elements))], reply })
}

/// The effect of a blocking command such as `BLPOP`; `None` if it has to wait.
pub(super) fn pop(invocation: &Invocation<'_>, value: impl Fn(&[u8]) -> Value) -> Option<Effect> {
    let args = invocation.arguments();
    if invocation.command.name == "blmove" {
        return Some(move_element(args[0], args[1], value)).filter(|effect| effect.reply != Value::Nil);
    }
    // `BZPOPMIN` takes a member and its score, `BLPOP` a single element.
    let count = if invocation.command.name == "bzpopmin" { 2 } else { 1 };
    let (_timeout, keys) = args.split_last()?;
    keys.iter().find_map(|key| {
        let mut elements = elements(&value(key));
        let taken = elements.drain(..elements.len().min(count)).map(|value| text(&value));
        let reply: Vec<Value> = std::iter::once(bytes(key)).chain(taken).collect();
        let changes = vec![(key.to_vec(), collection(elements))];
        (reply.len() > 1).then_some(Effect { changes, reply: Value::Array(reply) })
    })
}

/// Executes a command that reads a collection; `None` if it is not known.
pub(super) fn read(invocation: &Invocation<'_>, value: &Value) -> Option<Value> {
    let elements = elements(value);
    match invocation.command.name {
        "lrange" | "zrange" => Some(Value::Array(elements.iter().map(text).collect())),
        "hget" => {
            let at = position(&elements, invocation.arguments()[1]);
            Some(at.map_or(Value::Nil, |at| text(&elements[at + 1])))
        }
        _ => None,
    }
}

/// Gives a key a new string.
fn replace(key: &[u8], string: &[u8], reply: Value) -> Effect {
    Effect { changes: vec![(key.to_vec(), bytes(string))], reply }
}

/// Executes `LMOVE from to LEFT RIGHT`.
fn move_element(from: &[u8], to: &[u8], value: impl Fn(&[u8]) -> Value) -> Effect {
    let mut source = elements(&value(from));
    if source.is_empty() {
        return Effect { changes: Vec::new(), reply: Value::Nil };
    }
    let moved = source.remove(0);
    if from == to {
        source.push(moved.clone());
        return Effect { changes: vec![(from.to_vec(), collection(source))], reply: moved };
    }
    let mut target = elements(&value(to));
    target.push(moved.clone());
    let changes = vec![(from.to_vec(), collection(source)), (to.to_vec(), collection(target))];
    Effect { changes, reply: moved }
}

fn take_first(elements: &mut Vec<Value>) -> Value {
    if elements.is_empty() { Value::Nil } else { elements.remove(0) }
}

/// Adds a member to a set if `is_wanted` is true, else removes it. Returns 1 if this changes the set, else 0.
fn change_member(elements: &mut Vec<Value>, member: &[u8], is_wanted: bool) -> Value {
    let member = bytes(member);
    let found = elements.iter().position(|element| *element == member);
    match (found, is_wanted) {
        (None, true) => elements.push(member),
        (Some(at), false) => drop(elements.remove(at)),
        _ => return Value::Integer(0),
    }
    Value::Integer(1)
}

/// Adds `delta` to the number of a hash field, or to the score of a member of a sorted set. A missing one
/// starts at 0. Returns the sum.
fn add(elements: &mut Vec<Value>, field: &[u8], delta: &[u8]) -> Option<Value> {
    let delta = parse_i64(delta)?;
    let at = position(elements, field).unwrap_or_else(|| {
        elements.extend([bytes(field), Value::Integer(0)]);
        elements.len() - 2
    });
    let sum = Value::Integer(integer(&elements[at + 1])? + delta);
    elements[at + 1] = sum.clone();
    Some(sum)
}

/// Sorts pairs of member and score.
fn sort_by_score(elements: &mut Vec<Value>) {
    let mut pairs: Vec<(Option<i64>, Vec<u8>)> = elements
        .chunks(2)
        .map(|pair| {
            (integer(&pair[1]), if let Value::Bytes(member) = &pair[0] { member.to_vec() } else { vec![] })
        })
        .collect();
    pairs.sort();
    *elements = pairs
        .into_iter()
        .flat_map(|(score, member)| [bytes(&member), Value::Integer(score.unwrap_or_default())])
        .collect();
}

/// The position of a field among pairs of field and number.
fn position(elements: &[Value], field: &[u8]) -> Option<usize> {
    let field = bytes(field);
    (0..elements.len()).step_by(2).find(|at| elements[*at] == field)
}

/// The elements of a collection. A missing key has none.
fn elements(value: &Value) -> Vec<Value> {
    if let Value::Array(elements) = value { elements.clone() } else { Vec::new() }
}

/// The value of a key with these elements. A key without elements does not exist.
fn collection(elements: Vec<Value>) -> Value {
    if elements.is_empty() { Value::Nil } else { Value::Array(elements) }
}

/// The element as it is sent to clients: numbers become text.
fn text(value: &Value) -> Value {
    integer(value).map_or_else(|| value.clone(), |number| bytes(number.to_string().as_bytes()))
}

fn integer(value: &Value) -> Option<i64> {
    if let Value::Integer(number) = value { Some(*number) } else { None }
}

fn bytes(bytes: &[u8]) -> Value {
    Value::Bytes(Bytes::from(bytes))
}
