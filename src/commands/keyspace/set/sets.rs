//! Sets: distinct members.

use std::collections::BTreeSet;
use std::{iter, mem};

use quorate_base::portable::to_usize;
use quorate_base::prng::Prng;
use quorate_store::{
    ClusterVersion, Collection, Expiry, Key, Keyspace, LISTED_BYTES_MAX, LISTED_MAX, MapRef, Name, Rule, Set,
    Value,
};
use quorate_wire::resp::number::parse_i64;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::set_operations::{difference, intersection, to_set, union};
use crate::arguments::{Arguments, to_integer, to_option};
use crate::error::CommandError;
use crate::help::tips;
use crate::keyspace::collections::{
    Scan, Shape, numbered_keys, random_positions, reply, reply_strings, reply_within, to_count,
    to_random_options,
};
use crate::keyspace::{copies, events, work};
use crate::limits::allowance;
use crate::properties::{ScriptWork, Temporary, WhenFull};
use crate::spec::{Command, Keys, Outcome, Run, commands, usage};

pub(crate) const COMMANDS: &[Command] = commands! {
    "sadd" -3 [WRITE DENYOOM FAST VERSION_4 SHORT_REPLY] [SET] Keys::One(usage::RW_INSERT),
        "set" "1.0.0" "O(N) with N members to add"
        "Adds members to a set. Returns the number of new ones."
        syntax "key member [member ...]"
        => Run::Write(add),
        unchanged: |store, args| has_members(store, args).then_some(Value::Integer(0));
    "srem" -3 [WRITE FAST VERSION_4 SHORT_REPLY] [SET] Keys::One(usage::RW_DELETE),
        "set" "1.0.0" "O(N) with N members to remove"
        "Removes members from a set."
        syntax "key member [member ...]"
        => Run::Write(remove);
    "smove" 4 [WRITE FAST VERSION_4 SHORT_REPLY] [SET] Keys::Two(usage::RW_ACCESS_DELETE, usage::RW_INSERT),
        "set" "1.0.0" "O(1)"
        "Moves a member from one set to another."
        syntax "source destination member"
        => Run::Write(move_member),
        when_full: WhenFull::Moves;
    "spop" -2 [WRITE FAST VERSION_4] [SET] Keys::One(usage::RW_ACCESS_DELETE),
        "set" "1.0.0" "O(N) with N members returned"
        "Removes and returns random members of a set."
        syntax "key [count]"
        => Run::Write(pop),
        work: work::of_random_pop,
        places: copies::of_pop,
        tips: &[tips::VARYING_OUTPUT];
    "scard" 2 [READONLY FAST VERSION_4 SHORT_REPLY] [SET] Keys::One(usage::RO),
        "set" "1.0.0" "O(1)"
        "Returns the number of members of a set."
        syntax "key"
        => Run::Read(|store, args| Ok(Value::count(set_of(store, args)?.map_or(0, MapRef::len))));
    "smembers" 2 [READONLY VERSION_4] [SET] Keys::One(usage::RO_ACCESS),
        "set" "1.0.0" "O(N) with N members"
        "Returns all members of a set."
        syntax "key"
        => Run::Read(|store, args| reply_members(set_of(store, args)?, store)),
        work: |store, args| work::of_all(store, args, work::COPY),
        tips: &[tips::VARYING_ORDER];
    "sismember" 3 [READONLY FAST VERSION_4 SHORT_REPLY] [SET] Keys::One(usage::RO),
        "set" "1.0.0" "O(1)"
        "Returns whether a set has a member."
        syntax "key member"
        => Run::Read(is_member);
    "smismember" -3 [READONLY FAST VERSION_4] [SET] Keys::One(usage::RO_ACCESS),
        "set" "6.2.0" "O(N) with N members asked for"
        "Returns for each member whether a set has it."
        syntax "key member [member ...]"
        => Run::Read(are_members);
    "srandmember" -2 [READONLY NEEDS_ENTRY VERSION_4] [SET] Keys::One(usage::RO_ACCESS),
        "set" "1.0.0" "O(N) with N members returned"
        "Returns random members of a set."
        syntax "key [count]"
        => Run::Read(random_member),
        work: work::of_sample,
        tips: &[tips::VARYING_OUTPUT];
    "sscan" -3 [READONLY VERSION_4] [SET] Keys::One(usage::RO_ACCESS),
        "set" "2.8.0" "O(1) for a call, O(N) for all N members"
        "Iterates over the members of a set, some with each call."
        syntax "key cursor [MATCH pattern] [COUNT count]"
        => Run::Read(scan),
        script_work: ScriptWork::Scan,
        tips: &[tips::VARYING_OUTPUT];
    "sinter" -2 [READONLY VERSION_4] [SET] Keys::All(usage::RO_ACCESS),
        "set" "1.0.0" "O(N*M) with M sets, the smallest with N members"
        "Returns the members that all sets have."
        syntax "key [key ...]"
        => Run::Read(|store, args| reply_with(Combination::Intersection, store, &args.keys(0)?)),
        temporary: Temporary::Smallest,
        work: |store, args| Ok(work::Inputs::sets(store, args, 0)?.intersection()),
        tips: &[tips::VARYING_ORDER];
    "sunion" -2 [READONLY VERSION_4] [SET] Keys::All(usage::RO_ACCESS),
        "set" "1.0.0" "O(N) with N members of all sets"
        "Returns the members that any of the sets has."
        syntax "key [key ...]"
        => Run::Read(|store, args| reply_with(Combination::Union, store, &args.keys(0)?)),
        temporary: Temporary::Union,
        work: |store, args| Ok(work::Inputs::sets(store, args, 0)?.union()),
        tips: &[tips::VARYING_ORDER];
    "sdiff" -2 [READONLY VERSION_4] [SET] Keys::All(usage::RO_ACCESS),
        "set" "1.0.0" "O(N*M) with M sets, the first with N members"
        "Returns the members that only the first set has."
        syntax "key [key ...]"
        => Run::Read(|store, args| reply_with(Combination::Difference, store, &args.keys(0)?)),
        temporary: Temporary::First,
        work: |store, args| Ok(work::Inputs::sets(store, args, 0)?.difference()),
        tips: &[tips::VARYING_ORDER];
    "sintercard" -3 [READONLY MOVABLEKEYS VERSION_4] [SET] Keys::Numbered(usage::RO_ACCESS),
        "set" "7.0.0" "O(N*M) with M sets, the smallest with N members"
        "Returns the number of members that all sets have."
        syntax "numkeys key [key ...] [LIMIT limit]"
        => Run::Read(intersection_count),
        work: |store, args| {
            Ok(work::Inputs::of(store, &numbered_keys(args, 0)?.0, work::COPY).intersection())
        };
    "sinterstore" -3 [WRITE DENYOOM COPIES_VALUES VERSION_4] [SET]
        Keys::DestinationAndAll(usage::OW_UPDATE, usage::RO_ACCESS),
        "set" "1.0.0" "O(N*M) with M sets, the smallest with N members"
        "Stores the members that all sets have."
        syntax "destination key [key ...]"
        => Run::Write(|store, args| store_combination(Combination::Intersection, store, args)),
        work: |store, args| Ok(work::Inputs::sets(store, args, 1)?.intersection());
    "sunionstore" -3 [WRITE DENYOOM COPIES_VALUES VERSION_4] [SET]
        Keys::DestinationAndAll(usage::OW_UPDATE, usage::RO_ACCESS),
        "set" "1.0.0" "O(N) with N members of all sets"
        "Stores the members that any of the sets has."
        syntax "destination key [key ...]"
        => Run::Write(|store, args| store_combination(Combination::Union, store, args)),
        temporary: Temporary::StoredUnion,
        work: |store, args| Ok(work::Inputs::sets(store, args, 1)?.stored_union());
    "sdiffstore" -3 [WRITE DENYOOM COPIES_VALUES VERSION_4] [SET]
        Keys::DestinationAndAll(usage::OW_UPDATE, usage::RO_ACCESS),
        "set" "1.0.0" "O(N*M) with M sets, the first with N members"
        "Stores the members that only the first set has."
        syntax "destination key [key ...]"
        => Run::Write(|store, args| store_combination(Combination::Difference, store, args)),
        work: |store, args| Ok(work::Inputs::sets(store, args, 1)?.stored_difference());
};

/// The set whose key is the first argument; `None` if it does not exist.
fn set_of<'a>(store: &'a Keyspace, args: &Arguments<'_>) -> Result<Option<MapRef<'a>>, CommandError> {
    Ok(store.collection::<Set>(&args.key(0)?)?)
}

/// The member at a position in the stored order.
fn member_at(set: MapRef<'_>, at: usize) -> Value {
    Value::bytes(&set.range(at..at + 1).next().expect("the position exists").0)
}

/// The members in the order of replies. From cluster version 6 on, a few integers are ascending, as in Redis.
pub(in crate::keyspace) fn members(
    set: MapRef<'_>,
    version: ClusterVersion,
) -> impl Iterator<Item = Name<'_>> {
    let numbers =
        version.has(Rule::RedisElementOrder).then(|| set.ascending_integers()).flatten().unwrap_or_default();
    let others = set.range(numbers.len()..set.len()).map(|(member, _)| member);
    numbers.into_iter().map(Name::from).chain(others)
}

fn all_members<'a>(set: MapRef<'a>, store: &Keyspace) -> impl Iterator<Item = Value> + use<'a> {
    members(set, store.version()).map(|member| Value::bytes(&member))
}

/// `SADD key member ...`
fn add(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    args.check_values(1)?;
    let version = store.version();
    let insert = |set: &mut Set| args[1..].iter().filter(|member| set.insert(member, version)).count();
    let count = store.change(&args.key(0)?, insert)?;
    Ok(events::counted(store, args, "sadd", count))
}

/// Whether a set has all members that SADD would add. Such a SADD changes nothing, so `execute::unchanged`
/// can reply without a log entry.
fn has_members(store: &Keyspace, args: &Arguments<'_>) -> bool {
    let set = set_of(store, args).ok().flatten();
    set.is_some_and(|set| args[1..].iter().all(|member| set.contains(member)))
}

/// `SREM key member ...`
fn remove(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let remove = |set: &mut Set| set.remove_all(&args[1..]);
    let count = store.change(&args.key(0)?, remove)?;
    Ok(events::counted(store, args, "srem", count))
}

/// `SMOVE source destination member`
fn move_member(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (source, destination, member) = (args.key(0)?, args.key(1)?, args[2]);
    let Some(set) = store.collection::<Set>(&source)? else { return Ok(Value::flag(false)) };
    let is_member = set.contains(member);
    // Check the type of the destination before the source is changed.
    store.collection::<Set>(&destination)?;
    if is_member && source != destination {
        let version = store.version();
        store.change(&source, |set: &mut Set| set.remove(member))?;
        store.notify(&source, "srem");
        if store.change(&destination, |set: &mut Set| set.insert(member, version))? {
            store.notify(&destination, "sadd");
        }
    }
    Ok(Value::flag(is_member))
}

/// `SPOP key [count]`
fn pop(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    if args.len() > 2 {
        return Err(CommandError::syntax());
    }
    let count = args.get(1).map(|count| to_count(count)).transpose()?;
    let key = args.key(0)?;
    let Some(set) = store.collection::<Set>(&key)? else {
        return Ok(count.map_or(Value::Nil, |_| Value::Set(vec![])));
    };
    let wanted = i64::try_from(count.unwrap_or(1)).unwrap_or(i64::MAX);
    let prng = match is_chosen_by_revision(store, count.unwrap_or(1)).then(|| store.get(&key)).flatten() {
        Some(entry) => Prng::new(xxh3_64_with_seed(key.as_bytes(), entry.revision().0)),
        None => store.random(),
    };
    let chosen = random_positions(prng, set.len(), wanted).map(|at| member_at(set, at));
    let members = match count {
        Some(count) if count >= set.len() => reply_within(args.reply_bytes_max, all_members(set, store))?,
        _ => reply_within(args.reply_bytes_max, chosen)?,
    };
    let mut names: Vec<&[u8]> = Vec::with_capacity(members.len());
    for member in &members {
        if let Value::Bytes(name) = member {
            names.push(name);
        }
    }
    if store.change(&key, |set: &mut Set| set.remove_all(&names))? > 0 {
        store.notify(&key, "spop");
    }
    Ok(if count.is_some() { Value::Set(members) } else { members.into_iter().next().unwrap_or(Value::Nil) })
}

/// Whether the members that SPOP chooses depend only on the revision of the set, and not on the log entry.
/// Then another thread can choose them before the entry exists.
pub(in crate::keyspace) fn is_chosen_by_revision(store: &Keyspace, count: usize) -> bool {
    count >= 1_000 && store.version().has(Rule::SamplesByRevision)
}

/// `SISMEMBER key member`
fn is_member(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    Ok(Value::flag(set_of(store, args)?.is_some_and(|set| set.contains(args[1]))))
}

/// `SMISMEMBER key member ...`
fn are_members(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let set = set_of(store, args)?;
    let is_member = |member: &&[u8]| Value::flag(set.is_some_and(|set| set.contains(member)));
    reply(args[1..].iter().map(is_member)).map(Value::Array)
}

/// `SRANDMEMBER key [count]`
fn random_member(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    if args.len() > 2 {
        return Err(CommandError::syntax());
    }
    let (count, _) = to_random_options(store, args, "")?;
    let Some(set) = set_of(store, args)? else {
        return Ok(count.map_or(Value::Nil, |_| Value::Array(vec![])));
    };
    let mut members =
        random_positions(store.random(), set.len(), count.unwrap_or(1)).map(|at| member_at(set, at));
    if count.is_none() {
        return Ok(members.next().unwrap_or(Value::Nil));
    }
    if count.and_then(to_usize).is_some_and(|count| count >= set.len()) {
        return reply(all_members(set, store)).map(Value::Array);
    }
    reply(members).map(Value::Array)
}

/// `SSCAN key cursor [MATCH pattern] [COUNT count]`
fn scan(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let Some((scan, set)) = Scan::begin::<Set>(store, args, None)? else { return Scan::nothing() };
    if scan.takes_all(set.len(), LISTED_MAX, set.bytes()) {
        return scan.run_all(members(set, store.version()).map(|member| (member, None)));
    }
    scan.run(set.len(), |from| set.iter_from(from).map(|(hash, name, _)| (hash, name, None)))
}

/// How several sets are combined to one: SINTER, SUNION or SDIFF.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Combination {
    Intersection,
    Union,
    Difference,
}

/// The first key, and the other keys without repetitions. A repeated key does not change the members of a
/// union, an intersection or a difference, but would take as much time as another set.
pub(in crate::keyspace) fn without_repetitions(keys: &[Key]) -> impl Iterator<Item = &Key> {
    let (first, others) = keys.split_first().expect("there is at least one key");
    let others: BTreeSet<&Key> = others.iter().collect();
    iter::once(first).chain(others)
}

/// The sets with these keys, without repetitions. `None` if a set does not exist.
fn sets_of<'a>(store: &'a Keyspace, keys: &[Key]) -> Result<Vec<Option<MapRef<'a>>>, CommandError> {
    let mut keys: Vec<&Key> = keys.iter().collect();
    let (mut seen, mut is_first) = (BTreeSet::new(), true);
    // The order of the keys determines that of a short result.
    keys.retain(|key| mem::take(&mut is_first) || seen.insert(*key));
    keys.into_iter().map(|key| Ok(store.collection::<Set>(key)?)).collect()
}

/// The combination of the sets with these keys, as a new set.
fn combine(how: Combination, store: &Keyspace, keys: &[Key]) -> Result<Set, CommandError> {
    let sets = sets_of(store, keys)?;
    if store.version().has(Rule::RedisElementOrder)
        && let Some(set) = combine_short(how, &sets, store.version())
    {
        return Ok(set);
    }
    let version = store.version();
    let set = match how {
        Combination::Intersection => to_set(intersection(sets)),
        Combination::Union => union(sets.into_iter().flatten().collect(), version),
        Combination::Difference => {
            let (first, others) = sets.split_first().expect("there is at least one key");
            first.map_or_else(Set::default, |first| difference(first, others.iter().copied().flatten()))
        }
    };
    allowance::check().map(|()| set)
}

/// Combines sets in the order in which Redis does. `None` if the result could be too long to have that order.
fn combine_short(how: Combination, sets: &[Option<MapRef<'_>>], version: ClusterVersion) -> Option<Set> {
    let existing = || sets.iter().copied().flatten();
    let sources: Vec<MapRef<'_>> = match how {
        Combination::Intersection if sets.iter().any(Option::is_none) => Vec::new(),
        Combination::Intersection => existing().min_by_key(|set| set.len()).into_iter().collect(),
        Combination::Union => existing().collect(),
        Combination::Difference => sets[0].into_iter().collect(),
    };
    if sources.iter().map(|set| set.len()).sum::<usize>() > LISTED_MAX
        || sources.iter().map(|set| set.bytes()).sum::<usize>() > LISTED_BYTES_MAX
    {
        return None;
    }
    let mut found: Vec<Name<'_>> = sources.into_iter().flat_map(|set| members(set, version)).collect();
    match how {
        Combination::Intersection => found.retain(|member| existing().all(|set| set.contains(member))),
        Combination::Union => {
            let mut seen = BTreeSet::new();
            found.retain(|member| seen.insert((Key::hash_of(member), *member)));
        }
        Combination::Difference => found.retain(|member| !existing().skip(1).any(|set| set.contains(member))),
    }
    if how != Combination::Intersection {
        // The result is a set of integers until it gets another member.
        let integers = found.iter().take_while(|member| parse_i64(member).is_some()).count();
        found[..integers].sort_by_cached_key(|member| parse_i64(member));
    }
    Some(Set::of_ordered(found.into_iter()))
}

/// Returns the members of a set.
fn reply_members(set: Option<MapRef<'_>>, store: &Keyspace) -> Outcome {
    let Some(set) = set else { return Ok(Value::Set(Vec::new())) };
    reply_strings(Shape::Set, || set.len(), members(set, store.version()))
}

/// Returns the members of a combination of sets.
fn reply_with(how: Combination, store: &Keyspace, keys: &[Key]) -> Outcome {
    reply_members(Some(combine(how, store, keys)?.view()), store)
}

/// `SINTERCARD numkeys key ... [LIMIT limit]`
fn intersection_count(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let count = args.integer(0).unwrap_or(0);
    if to_usize(count).is_some_and(|count| count >= args.len()) {
        return Err(CommandError::new("Number of keys can't be greater than number of args"));
    }
    let (keys, options) = numbered_keys(args, 0)?;
    let limit = match options {
        [] => usize::MAX,
        [option, limit] if to_option(option) == "limit" => to_limit(limit)?,
        _ => return Err(CommandError::syntax()),
    };
    Ok(Value::count(intersection(sets_of(store, &keys)?).take(limit).count()))
}

/// Parses the limit of SINTERCARD and ZINTERCARD. 0 means no limit.
pub(in crate::keyspace) fn to_limit(word: &[u8]) -> Result<usize, CommandError> {
    let limit = to_integer(word).ok().and_then(to_usize);
    let limit = limit.ok_or_else(|| CommandError::new("LIMIT can't be negative"))?;
    Ok(if limit == 0 { usize::MAX } else { limit })
}

/// `SINTERSTORE destination key ...` and its variants for unions and differences
fn store_combination(how: Combination, store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let result = combine(how, store, &args.keys(1)?)?;
    let count = result.view().len();
    replace(store, args.key(0)?, result, args.command);
    Ok(Value::count(count))
}

/// Sets a key to a collection, or deletes it if the collection is empty.
pub(in crate::keyspace) fn replace<T: Collection>(
    store: &mut Keyspace,
    key: Key,
    collection: T,
    event: &'static str,
) {
    if collection == T::default() {
        store.take(&key);
    } else {
        events::put(store, key, collection.into_object(), Expiry::Never, &[event]);
    }
}
