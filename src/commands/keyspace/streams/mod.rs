//! Streams: logs of entries, which consumer groups read.
//!
//! | file | commands |
//! |---|---|
//! | `entries` | XADD, XRANGE, XREVRANGE, XDEL, XTRIM, XSETID |
//! | `read` | XREAD, XREADGROUP |
//! | `groups` | XGROUP, XACK, XPENDING, XCLAIM, XAUTOCLAIM |
//! | `references` | XDELEX, XACKDEL, XNACK |
//! | `producers` | `XADD IDMP`, XCFGSET, XIDMPRECORD |
//! | `info` | XINFO |
//! | `work` | estimates how many entries a read returns |
//!
//! Times and generated ids come from the log entry of the command, so they are the same on all nodes.

use quorate_base::time::WallClock;
use quorate_store::stream::{Group, GroupEditor, Stream};
use quorate_store::{Key, Keyspace, Rule, Value};

use super::copies;
use crate::arguments::Arguments;
use crate::error::CommandError;
use crate::help::subcommands::{container, help};
use crate::help::tips;
use crate::properties::WhenFull;
use crate::spec::{Command, Keys, Run, commands, usage};

pub(crate) mod claims;
mod entries;
mod groups;
mod ids;
mod info;
mod margin;
mod producers;
mod read;
mod references;
mod work;

pub use producers::message_of_fields;
pub(super) use producers::restore_producers;
pub(crate) use read::{StreamRead, has_block_option, reading_group, wait_time};

pub(crate) const COMMANDS: &[Command] = commands! {
    "xadd" -5 [WRITE DENYOOM FAST VERSION_5 SHORT_REPLY] [STREAM] Keys::One(usage::RW_UPDATE),
        "stream" "5.0.0" "O(1), or O(N) when N entries are trimmed"
        "Appends an entry to a stream. Returns its id."
        syntax "key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [IDMPAUTO producer | IDMP producer message] \
                [<MAXLEN | MINID> [= | ~] threshold [LIMIT count]] <* | id> field value [field value ...]"
        => Run::Write(entries::add),
        tips: &[tips::VARYING_OUTPUT];
    "xlen" 2 [READONLY FAST VERSION_5 SHORT_REPLY] [STREAM] Keys::One(usage::RO),
        "stream" "5.0.0" "O(1)"
        "Returns the number of entries."
        syntax "key"
        => Run::Read(|store, args| Ok(Value::count(stream_of(store, args)?.map_or(0, Stream::len))));
    "xrange" -4 [READONLY VERSION_5] [STREAM] Keys::One(usage::RO_ACCESS),
        "stream" "5.0.0" "O(log N+M) with N entries, M of them returned"
        "Returns the entries between two ids."
        syntax "key start end [COUNT count]"
        => Run::Read(|store, args| entries::range(store, args, false)),
        work: |store, args| work::of_range(store, args, false);
    "xrevrange" -4 [READONLY VERSION_5] [STREAM] Keys::One(usage::RO_ACCESS),
        "stream" "5.0.0" "O(log N+M) with N entries, M of them returned"
        "Returns the entries between two ids, in reverse order."
        syntax "key end start [COUNT count]"
        => Run::Read(|store, args| entries::range(store, args, true)),
        work: |store, args| work::of_range(store, args, true);
    "xdel" -3 [WRITE FAST WAKES_NO_CLIENTS VERSION_5 SHORT_REPLY] [STREAM] Keys::One(usage::RW_DELETE),
        "stream" "5.0.0" "O(M log N) with N entries, M of them deleted"
        "Deletes entries. Returns their number."
        syntax "key id [id ...]"
        => Run::Write(entries::delete),
        places: copies::of_arguments;
    "xdelex" -5 [WRITE FAST VERSION_6] [STREAM] Keys::One(usage::RW_DELETE),
        "stream" "8.2.0" "O(M*G log N) with N entries, M of them deleted, and G groups"
        "Deletes entries, with regard to the groups in which they are pending."
        syntax "key [KEEPREF | DELREF | ACKED] IDS numids id [id ...]"
        => Run::Write(references::delete),
        places: copies::of_arguments;
    "xcfgset" -2 [WRITE FAST VERSION_6] [STREAM] Keys::One(usage::RW_UPDATE),
        "stream" "8.6.0" "O(1)"
        "Sets how long and how many messages of each producer are remembered for XADD IDMP."
        syntax "key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]"
        => Run::Write(producers::configure),
        when_full: WhenFull::Metadata;
    "xidmprecord" 5 [WRITE DENYOOM FAST VERSION_6] [STREAM] Keys::One(usage::RW_UPDATE),
        "stream" "8.6.2" "O(log N) with N entries"
        "Remembers the message of a producer for an existing entry."
        syntax "key producer message id"
        => Run::Write(producers::record);
    "xtrim" -4 [WRITE WAKES_NO_CLIENTS VERSION_5 SHORT_REPLY] [STREAM] Keys::One(usage::RW_DELETE),
        "stream" "5.0.0" "O(N) with N entries removed"
        "Removes the oldest entries. Returns their number."
        syntax "key <MAXLEN | MINID> [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]"
        => Run::Write(entries::trim),
        tips: &[tips::VARYING_OUTPUT];
    "xsetid" -3 [WRITE DENYOOM FAST VERSION_5] [STREAM] Keys::One(usage::RW_UPDATE),
        "stream" "5.0.0" "O(1)"
        "Sets the last id. New entries must have a higher one."
        syntax "key last-id [ENTRIESADDED count] [MAXDELETEDID id]"
        => Run::Write(entries::set_last_id);
    "xread" -4 [READONLY BLOCKING MOVABLEKEYS VERSION_5] [STREAM] Keys::Streams(usage::RO_ACCESS, 1),
        "stream" "5.0.0" "O(log N+M) with N entries, M of them returned"
        "Returns the entries of streams after an id. Can wait until there are some."
        syntax "[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]"
        => Run::Read(read::read),
        work: work::of_read;
    "xgroup" -2 [CONTAINER] [] Keys::None,
        "stream" "5.0.0" "Depends on the subcommand"
        "Container for commands about consumer groups."
        syntax "subcommand [argument ...]"
        => Run::Local(container);
    "xgroup|create" -5 [WRITE DENYOOM WAKES_NO_CLIENTS VERSION_5] [STREAM] Keys::One(usage::RW_INSERT),
        "stream" "5.0.0" "O(log N) with N groups"
        "Creates a consumer group."
        syntax "key group <id | $> [MKSTREAM] [ENTRIESREAD count]"
        => Run::Write(groups::create),
        when_full: WhenFull::Metadata;
    "xgroup|createconsumer" 5 [WRITE DENYOOM VERSION_5] [STREAM] Keys::One(usage::RW_INSERT),
        "stream" "6.2.0" "O(log N) with N consumers"
        "Creates a consumer in a group."
        syntax "key group consumer"
        => Run::Write(groups::create_consumer),
        when_full: WhenFull::Metadata;
    "xgroup|delconsumer" 5 [WRITE VERSION_5] [STREAM] Keys::One(usage::RW_DELETE),
        "stream" "5.0.0" "O(N) with N pending entries of the consumer"
        "Deletes a consumer with its pending entries. Returns their number."
        syntax "key group consumer"
        => Run::Write(groups::delete_consumer);
    "xgroup|destroy" 4 [WRITE VERSION_5] [STREAM] Keys::One(usage::RW_DELETE),
        "stream" "5.0.0" "O(log N) with N pending entries"
        "Deletes a consumer group."
        syntax "key group"
        => Run::Write(groups::destroy);
    "xgroup|help" 2 [LOADING STALE] [STREAM] Keys::None,
        "stream" "5.0.0" "O(1)"
        "Lists the subcommands."
        => Run::Local(|call| help(call, COMMANDS));
    "xgroup|setid" -5 [WRITE VERSION_5] [STREAM] Keys::One(usage::RW_UPDATE),
        "stream" "5.0.0" "O(log N) with N groups"
        "Sets the id after which a group reads."
        syntax "key group <id | $> [ENTRIESREAD count]"
        => Run::Write(groups::set_id),
        when_full: WhenFull::Delivers(|_, _| true);
    "xreadgroup" -7 [WRITE BLOCKING MOVABLEKEYS WAKES_NO_CLIENTS VERSION_5] [STREAM]
        Keys::Streams(usage::RO_ACCESS, 4),
        "stream" "5.0.0" "O(M log N) with N entries, M of them returned"
        "Delivers entries of streams to a consumer of a group. Can wait until there are some."
        syntax "GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK] \
                STREAMS key [key ...] id [id ...]"
        => Run::Write(read::read_group),
        when_full: WhenFull::Delivers(read::is_bounded),
        growth: read::pending_bytes;
    "xack" -4 [WRITE FAST WAKES_NO_CLIENTS VERSION_5 SHORT_REPLY] [STREAM] Keys::One(usage::RW_UPDATE),
        "stream" "5.0.0" "O(M log N) with N pending entries, M of them acknowledged"
        "Acknowledges entries. Returns how many of them were pending."
        syntax "key group id [id ...]"
        => Run::Write(groups::acknowledge);
    "xackdel" -6 [WRITE FAST VERSION_6] [STREAM] Keys::One(usage::RW_UPDATE_DELETE),
        "stream" "8.2.0" "O(M*G log N) with N entries, M of them acknowledged, and G groups"
        "Acknowledges entries and deletes them."
        syntax "key group [KEEPREF | DELREF | ACKED] IDS numids id [id ...]"
        => Run::Write(references::acknowledge_and_delete);
    "xnack" -7 [WRITE FAST VERSION_6] [STREAM] Keys::One(usage::RW_UPDATE),
        "stream" "8.8.0" "O(M log N) with N pending entries, M of them released"
        "Releases pending entries, so that any consumer can claim them at once."
        syntax "key group <SILENT | FAIL | FATAL> IDS numids id [id ...] [RETRYCOUNT count] [FORCE]"
        => Run::Write(references::release),
        when_full: WhenFull::Delivers(margin::is_not_forced);
    "xpending" -3 [READONLY NEEDS_ENTRY VERSION_5] [STREAM] Keys::One(usage::RO_ACCESS),
        "stream" "5.0.0" "O(log N+M) with N pending entries, M of them returned"
        "Returns the entries that a group has not acknowledged."
        syntax "key group [[IDLE milliseconds] start end count [consumer]]"
        => Run::Read(groups::pending),
        work: work::of_pending,
        tips: &[tips::VARYING_OUTPUT];
    "xclaim" -6 [WRITE NEEDS_ROOM FAST WAKES_NO_CLIENTS VERSION_5] [STREAM] Keys::One(usage::RW_UPDATE),
        "stream" "5.0.0" "O(M log N) with N pending entries, M of them claimed"
        "Delivers pending entries to another consumer."
        syntax "key group consumer min-idle-time id [id ...] [IDLE milliseconds] [TIME unix-milliseconds] \
                [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]"
        => Run::Write(groups::claim),
        tips: &[tips::VARYING_OUTPUT],
        when_full: WhenFull::Delivers(margin::is_bounded_claim);
    "xautoclaim" -6 [WRITE NEEDS_ROOM FAST WAKES_NO_CLIENTS VERSION_5] [STREAM] Keys::One(usage::RW_DELETE),
        "stream" "6.2.0" "O(M log N) with N pending entries and M claims"
        "Delivers pending entries that are old enough to another consumer."
        syntax "key group consumer min-idle-time start [COUNT count] [JUSTID]"
        => Run::Write(groups::claim_next),
        tips: &[tips::VARYING_OUTPUT],
        when_full: WhenFull::Delivers(margin::is_bounded_claim);
    "xinfo" -2 [CONTAINER] [] Keys::None,
        "stream" "5.0.0" "Depends on the subcommand"
        "Container for commands that describe streams."
        syntax "subcommand [argument ...]"
        => Run::Local(container);
    "xinfo|consumers" 4 [READONLY VERSION_5] [STREAM] Keys::One(usage::RO_ACCESS),
        "stream" "5.0.0" "O(N) with N consumers"
        "Returns the consumers of a group."
        syntax "key group"
        => Run::Read(info::consumers),
        tips: &[tips::VARYING_OUTPUT];
    "xinfo|groups" 3 [READONLY VERSION_5] [STREAM] Keys::One(usage::RO_ACCESS),
        "stream" "5.0.0" "O(N) with N groups"
        "Returns the consumer groups of a stream."
        syntax "key"
        => Run::Read(info::groups);
    "xinfo|help" 2 [LOADING STALE] [STREAM] Keys::None,
        "stream" "5.0.0" "O(1)"
        "Lists the subcommands."
        => Run::Local(|call| help(call, COMMANDS));
    "xinfo|stream" -3 [READONLY NEEDS_ENTRY VERSION_5] [STREAM] Keys::One(usage::RO_ACCESS),
        "stream" "5.0.0" "O(1), or O(N) for N entries with FULL"
        "Returns the properties of a stream."
        syntax "key [FULL [COUNT count]]"
        => Run::Read(info::stream),
        work: work::of_info;
};

/// The stream whose key is the first argument; `None` if it does not exist.
fn stream_of<'s>(store: &'s Keyspace, args: &Arguments<'_>) -> Result<Option<&'s Stream>, CommandError> {
    Ok(store.collection::<Stream>(&args.key(0)?)?)
}

/// The group that the second argument names.
fn group_of(stream: &Stream, args: &Arguments<'_>) -> Result<Group, CommandError> {
    stream.groups().get(args[1]).ok_or_else(|| {
        let [key, group] = [args[0], args[1]].map(String::from_utf8_lossy);
        CommandError(format!("NOGROUP No such consumer group '{group}' for key name '{key}'").into())
    })
}

/// The error for a stream or a group that does not exist. `place` is appended to the text: XREADGROUP names
/// itself there, as in Redis.
fn no_group(key: &[u8], group: &[u8], place: &str) -> CommandError {
    let [key, group] = [key, group].map(String::from_utf8_lossy);
    CommandError(format!("NOGROUP No such key '{key}' or consumer group '{group}'{place}").into())
}

/// The timestamp of the log entry as Unix time, for new ids and delivery times. It is equal on all nodes.
fn wall_time(store: &Keyspace) -> WallClock {
    store.wall_offset().wall(store.clock())
}

/// Adds a consumer to an existing group, if it does not exist yet. Returns whether it is new.
fn add_consumer(store: &mut Keyspace, key: &Key, group: &[u8], name: &[u8]) -> Result<bool, CommandError> {
    let stream = store.collection::<Stream>(key)?;
    let groups = stream.map(Stream::groups);
    if groups.is_some_and(|groups| groups.get(group).is_some_and(|it| groups.consumer(&it, name).is_some())) {
        return Ok(false);
    }
    let (now, has_active_time) = (wall_time(store), store.version().has(Rule::ConsumerActiveTimes));
    let add = |group: &mut GroupEditor<'_>| {
        group.add_consumer(name, now);
        if has_active_time {
            group.set_times(name, now, |_| None);
        }
    };
    store.change(key, |stream: &mut Stream| stream.change_group(group, add))?;
    store.notify(key, "xgroup-createconsumer");
    Ok(true)
}

/// Records that a consumer has asked for entries, and has got none. Adds it if it does not exist. Cluster
/// version 5 records nothing.
fn see_idle_consumer(store: &mut Keyspace, key: &Key, group: &[u8], name: &[u8]) -> Result<(), CommandError> {
    if store.version().has(Rule::ConsumerActiveTimes) && !add_consumer(store, key, group, name)? {
        let now = wall_time(store);
        let see = |group: &mut GroupEditor<'_>| group.set_times(name, now, |active_at| active_at);
        store.change(key, |stream: &mut Stream| stream.change_group(group, see))?;
    }
    Ok(())
}
