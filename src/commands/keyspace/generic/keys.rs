//! Commands for keys with values of any type: DEL, EXISTS, SCAN, RENAME, COPY and others.

use quorate_store::{
    ClusterVersion, Database, Databases, EntryRef, Expiry, Key, Keyspace, MovedBytes, Value,
};
use quorate_wire::resp::hash_slot::SLOTS;

use super::cluster_scan::cluster_scan;
use super::scan::{
    Filter, {self},
};
use crate::arguments::{Arguments, to_database, to_integer, to_option, to_pattern};
use crate::error::CommandError;
use crate::help::tips;
use crate::keyspace::{events, work};
use crate::properties::{DatabaseUse, ScriptWork, WhenFull};
use crate::spec::{Command, Keys, Outcome, Run, commands, usage};

/// How many keys a call of SCAN visits by default.
const SCAN_COUNT: u64 = 10;

pub(crate) const COMMANDS: &[Command] = commands! {
    "del" -2 [WRITE SHORT_REPLY] [KEYSPACE] Keys::All(usage::RM_DELETE),
        "generic" "1.0.0" "O(N) with N keys"
        "Deletes keys."
        syntax "key [key ...]"
        => Run::Write(delete),
        script_work: ScriptWork::Deletion,
        tips: &[tips::MULTI_SHARD, tips::AGG_SUM];
    "unlink" -2 [WRITE FAST SHORT_REPLY] [KEYSPACE] Keys::All(usage::RM_DELETE),
        "generic" "4.0.0" "O(N) with N keys"
        "Deletes keys."
        syntax "key [key ...]"
        => Run::Write(delete),
        script_work: ScriptWork::Deletion,
        tips: &[tips::MULTI_SHARD, tips::AGG_SUM];
    "exists" -2 [READONLY FAST SHORT_REPLY] [KEYSPACE] Keys::All(usage::RO),
        "generic" "1.0.0" "O(N) with N keys"
        "Returns how many of the given keys exist."
        syntax "key [key ...]"
        => Run::Read(|store, args| count_keys(store, args, |key| store.inspect(key).is_some())),
        tips: &[tips::MULTI_SHARD, tips::AGG_SUM];
    "touch" -2 [READONLY FAST SHORT_REPLY] [KEYSPACE] Keys::All(usage::RO),
        "generic" "3.2.1" "O(N) with N keys"
        "Returns how many of the given keys exist."
        syntax "key [key ...]"
        => Run::Read(|store, args| count_keys(store, args, |key| store.contains(key))),
        tips: &[tips::MULTI_SHARD, tips::AGG_SUM];
    "type" 2 [READONLY FAST SHORT_REPLY] [KEYSPACE] Keys::One(usage::RO),
        "generic" "1.0.0" "O(1)"
        "Returns the type of a value."
        syntax "key"
        => Run::Read(value_type);
    "keys" 2 [READONLY NEEDS_ENTRY LISTS_KEYS] [KEYSPACE DANGEROUS] Keys::None,
        "generic" "1.0.0" "O(N) with N keys in the database"
        "Returns all keys that match a pattern."
        syntax "pattern"
        => Run::Read(list),
        work: work::of_key_listing,
        script_work: ScriptWork::AllKeys,
        tips: &[tips::ALL_SHARDS, tips::VARYING_ORDER];
    "scan" -2 [READONLY] [KEYSPACE] Keys::None,
        "generic" "2.8.0" "O(1) for a call, O(N) for all N keys"
        "Iterates over the keys, some with each call."
        syntax "cursor [MATCH pattern] [COUNT count] [TYPE type]"
        => Run::Read(|store, args| scan(store, args, false)),
        script_work: ScriptWork::Scan,
        tips: &[tips::VARYING_OUTPUT, tips::SPECIAL_REQUEST, tips::SPECIAL_RESPONSE];
    "clusterscan" -2 [READONLY VERSION_6] [KEYSPACE] Keys::None,
        "generic" "9.1.0" "O(1) for a call, O(N) for all N keys"
        "Like SCAN, for the keys of all shards; can select those of a hash slot."
        syntax "cursor [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot]"
        => Run::Read(|store, args| scan(store, args, true)),
        script_work: ScriptWork::Scan,
        scan_in_shard: cluster_scan;
    "randomkey" 1 [READONLY] [KEYSPACE] Keys::None,
        "generic" "1.0.0" "O(1)"
        "Returns a random key."
        => Run::Read(random_key),
        tips: &[tips::VARYING_OUTPUT, tips::ALL_SHARDS, tips::SPECIAL_RESPONSE];
    "rename" 3 [WRITE NO_DEL_EVENT SHORT_REPLY] [KEYSPACE]
        Keys::Two(usage::RW_ACCESS_DELETE, usage::OW_UPDATE),
        "generic" "1.0.0" "O(1)"
        "Renames a key."
        syntax "key newkey"
        => Run::Write(rename),
        destination: |database, _| Some((database, 1)),
        when_full: WhenFull::Metadata;
    "renamenx" 3 [WRITE FAST NO_DEL_EVENT SHORT_REPLY] [KEYSPACE]
        Keys::Two(usage::RW_ACCESS_DELETE, usage::OW_INSERT),
        "generic" "1.0.0" "O(1)"
        "Renames a key if the new name does not exist."
        syntax "key newkey"
        => Run::Write(renamenx),
        destination: |database, _| Some((database, 1)),
        when_full: WhenFull::Metadata;
    "copy" -3 [WRITE DENYOOM COPIES_VALUES] [KEYSPACE] Keys::Two(usage::RO_ACCESS, usage::OW_UPDATE),
        "generic" "6.2.0" "O(1)"
        "Copies a value to another key."
        syntax "source destination [DB database] [REPLACE]"
        => Run::WriteDatabases(copy),
        destination: destination_of_copy,
        // The copy of a collection shares its memory at first, so later commands do the work.
        script_work: ScriptWork::Passes(1),
        shard_refusal: refusal_of_copy,
        version: version_of_copy,
        databases: DatabaseUse::SelectedAndNamedFrom(2);
    "move" 3 [WRITE FAST NO_DEL_EVENT VERSION_4 SHORT_REPLY] [KEYSPACE] Keys::One(usage::RW_ACCESS_DELETE),
        "generic" "1.0.0" "O(1)"
        "Moves a key to another database."
        syntax "key database"
        => Run::WriteDatabases(move_to_database),
        destination: |_, args| Some((to_database(args.get(1)?).ok()?, 0)),
        shard_refusal: |_| Some("MOVE is not allowed in cluster mode"),
        databases: DatabaseUse::SelectedAndNamedFrom(1),
        when_full: WhenFull::Metadata;
};

fn delete(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let keys = args.many_keys(store.version())?;
    Ok(Value::count(keys.iter().filter(|key| store.take(key).is_some()).count()))
}

/// EXISTS and TOUCH. Only the latter counts as an access.
fn count_keys(store: &Keyspace, args: &Arguments<'_>, exists: impl Fn(&Key) -> bool) -> Outcome {
    let keys = args.many_keys(store.version())?;
    Ok(Value::count(keys.iter().filter(|key| exists(key)).count()))
}

fn value_type(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let name = |entry: EntryRef<'_>| entry.object_type().name();
    Ok(Value::Text(store.inspect(&args.key(0)?).map_or("none", name).into()))
}

fn list(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    scan::keys(store, to_pattern(args[0])?)
}

/// `SCAN cursor [MATCH pattern] [COUNT number] [TYPE type]`, and CLUSTERSCAN, which also has `[SLOT slot]`.
fn scan(store: &Keyspace, args: &Arguments<'_>, has_slots: bool) -> Outcome {
    let cursor = std::str::from_utf8(args[0]).ok().and_then(|text| text.parse().ok());
    let cursor = cursor.ok_or_else(|| CommandError::new("invalid cursor"))?;
    let (filter, count) = scan_options(args, has_slots)?;
    Ok(scan::scan(store, cursor, count, &filter))
}

/// The filter and the count in the arguments of SCAN or CLUSTERSCAN.
pub(in crate::keyspace) fn scan_options<'a>(
    args: &Arguments<'a>,
    has_slots: bool,
) -> Result<(Filter<'a>, u64), CommandError> {
    let (mut filter, mut count) = (Filter::default(), SCAN_COUNT);
    let mut rest = args[1..].iter();
    while let Some(option) = rest.next() {
        let argument = rest.next().copied().ok_or_else(CommandError::syntax);
        match &*to_option(option) {
            "match" => filter.pattern = Some(to_pattern(argument?)?),
            "type" => filter.value_type = Some(argument?),
            "slot" if has_slots => {
                let slot = u16::try_from(to_integer(argument?)?).ok().filter(|slot| *slot < SLOTS);
                let slot = slot.ok_or_else(|| CommandError::new("Invalid or out of range slot"))?;
                filter.slots = Some((slot, slot));
            }
            "count" => {
                count = u64::try_from(to_integer(argument?)?).unwrap_or(0);
                if count == 0 {
                    return Err(CommandError::syntax());
                }
            }
            _ => return Err(CommandError::syntax()),
        }
    }
    Ok((filter, count))
}

fn random_key(store: &Keyspace, _: &Arguments<'_>) -> Outcome {
    Ok(scan::random_key(store))
}

/// Moves a value to another key, with its expiry time.
fn move_value(store: &mut Keyspace, from: &Key, to: &Key) {
    let moved = MovedBytes::take(store, from);
    if let Some(entry) = store.take(from) {
        let expiry = entry.expires_at().map_or(Expiry::Never, Expiry::At);
        events::put_new(store, to, entry.into_value(), expiry, |store| {
            store.notify(from, "rename_from");
            store.notify(to, "rename_to");
        });
        moved.put(store, to);
    }
}

/// The old and the new name in the arguments of RENAME and RENAMENX. An error if the old key does not exist.
fn source_and_destination(store: &Keyspace, args: &Arguments<'_>) -> Result<(Key, Key), CommandError> {
    let (from, to) = (args.key(0)?, args.key(1)?);
    if store.contains(&from) { Ok((from, to)) } else { Err(CommandError::no_such_key()) }
}

fn rename(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (from, to) = source_and_destination(store, args)?;
    if from != to {
        move_value(store, &from, &to);
    }
    Ok(Value::Okay)
}

fn renamenx(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (from, to) = source_and_destination(store, args)?;
    let is_new = !store.contains(&to);
    if is_new {
        move_value(store, &from, &to);
    }
    Ok(Value::flag(is_new))
}

/// `COPY source destination [DB number] [REPLACE]`
fn copy(databases: &mut Databases, database: Database, args: &Arguments<'_>) -> Outcome {
    let (mut replace, mut target) = (false, database);
    let mut rest = args[2..].iter();
    while let Some(option) = rest.next() {
        match &*to_option(option) {
            "replace" => replace = true,
            "db" => target = to_database(rest.next().ok_or_else(CommandError::syntax)?)?,
            _ => return Err(CommandError::syntax()),
        }
    }
    let (from, to) = (args.key(0)?, args.key(1)?);
    if (database, &from) == (target, &to) {
        return Err(CommandError::new("source and destination objects are the same"));
    }
    if !replace && databases.get(target).contains(&to) {
        return Ok(Value::flag(false));
    }
    let Some(entry) = databases.get(database).get(&from) else { return Ok(Value::flag(false)) };
    let (value, expiry) = (entry.to_object(), entry.expires_at().map_or(Expiry::Never, Expiry::At));
    databases.change(target, |store| {
        events::put_new(store, &to, value, expiry, |store| store.notify(&to, "copy_to"));
    });
    Ok(Value::flag(true))
}

/// The database into which COPY writes, and the position of the new key.
fn destination_of_copy(selected: Database, args: &[&[u8]]) -> Option<(Database, usize)> {
    let option = args.get(2..)?.windows(2).rfind(|pair| to_option(pair[0]) == "db");
    Some((option.map_or(Some(selected), |pair| to_database(pair[1]).ok())?, 1))
}

/// The option `DB` of COPY needs cluster version 4.
fn version_of_copy(args: &[&[u8]]) -> ClusterVersion {
    let has_database = args.iter().skip(2).any(|option| to_option(option) == "db");
    if has_database { ClusterVersion::V4 } else { ClusterVersion::V3 }
}

/// Shards only have database 0.
fn refusal_of_copy(args: &[&[u8]]) -> Option<&'static str> {
    let names_other = |pair: &[&[u8]]| pair[0].eq_ignore_ascii_case(b"db") && pair[1] != b"0";
    args[2..]
        .windows(2)
        .any(names_other)
        .then_some("Copying to another database is not allowed in cluster mode")
}

/// `MOVE key database`
fn move_to_database(databases: &mut Databases, database: Database, args: &Arguments<'_>) -> Outcome {
    let (key, target) = (args.key(0)?, to_database(args[1])?);
    if target == database {
        return Err(CommandError::new("source and destination objects are the same"));
    }
    if !databases.get(database).contains(&key) || databases.get(target).contains(&key) {
        return Ok(Value::flag(false));
    }
    let moved = databases.change(database, |store| MovedBytes::take(store, &key));
    let entry = databases.change(database, |store| store.take(&key)).expect("it was found above");
    let expiry = entry.expires_at().map_or(Expiry::Never, Expiry::At);
    databases.change(target, |store| store.put(key.clone(), entry.into_value(), expiry));
    databases.change(target, |store| moved.put(store, &key));
    databases.notify(database, &key, "move_from");
    databases.notify(target, &key, "move_to");
    Ok(Value::flag(true))
}
