//! How much work a command of a script is. One step is about ten nanoseconds, like an instruction of the
//! script.
//!
//! All nodes must count the same, so the result follows from the command and from the keys, not from a clock
//! or the processor (see [`portable`](quorate_base::portable)).
//!
//! Most work is estimated before a command, so that a script can be stopped in time. From cluster version 6
//! on, [`searches`](crate::keyspace::searches) and deletions count afterwards, by what they have done.

use quorate_base::limits::{SCAN_VISITED_MAX, SCRIPT_STEPS_MAX_V5};
use quorate_store::{ClusterVersion, EntryRef, Key, Rule, Store, Value};
use quorate_wire::resp::number::parse_i64;

use crate::invocation::Invocation;
use crate::keyspace::work;
use crate::properties::ScriptWork;
use crate::spec::Categories;

/// The steps of a command that touches few elements.
const COMMAND: usize = 100;

/// The steps for an element that a command visits, such as a member of a set.
const ELEMENT: usize = 8;

/// The steps for an argument, such as a member that a command adds.
const ARGUMENT: usize = 16;

/// One step is enough to copy this many bytes.
const BYTES: usize = 32;

/// One step is enough to store this many bytes beyond [`SHORT_BYTES`]. That limits the memory that a script
/// in an endless loop takes before it is stopped.
const STORED_BYTES: usize = 4;

/// The steps of a command include storing or returning a value of this size.
const SHORT_BYTES: usize = 256;

/// One step is enough to free this many bytes.
const FREED_BYTES: usize = 256;

/// The steps of a command before it is executed.
pub(super) fn of_command(store: &Store, invocation: &Invocation<'_>) -> usize {
    let (arguments, keys) = (invocation.arguments(), store.databases().get(invocation.database));
    let argument_bytes: usize = arguments.iter().map(|word| word.len()).sum();
    // The number of elements or bytes in all keys of the command.
    let content = || {
        let keys_of_command =
            invocation.command.keys_in_version(&arguments, store.version()).unwrap_or_default();
        let entries = keys_of_command.iter().filter_map(|(key, _)| keys.get(&Key::new(key)));
        // A command can name a key many times. With this bound, the products below fit into 32 bits.
        entries.map(size).fold(0, usize::saturating_add).min(SCRIPT_STEPS_MAX_V5)
    };
    let own = COMMAND + ARGUMENT * arguments.len() + argument_bytes / BYTES;
    let follows_work = store.version().has(Rule::StepsFollowWork);
    let visited = match invocation.command.properties.script_work.unwrap_or(ScriptWork::Fixed(0)) {
        ScriptWork::Search if follows_work => return own,
        ScriptWork::Search => ELEMENT * content(),
        ScriptWork::Deletion if !follows_work => content(),
        ScriptWork::Message if follows_work => of_storing(argument_bytes),
        ScriptWork::Payload if !follows_work => return own,
        ScriptWork::Deletion | ScriptWork::Message | ScriptWork::Payload => 0,
        ScriptWork::AllKeys => ELEMENT * keys.stored().0,
        ScriptWork::Scan => ELEMENT * scanned(&arguments),
        ScriptWork::Passes(passes) => passes * ELEMENT * content(),
        // Each pair of bytes takes a bit of a table.
        ScriptWork::Pairs => usize::try_from((content() as u64).pow(2) / 256).unwrap_or(usize::MAX),
        ScriptWork::Fixed(steps) => steps,
        ScriptWork::PerArgument(steps) => steps * arguments.len(),
    };
    // Reads of streams count by the size of their replies, which is more exact.
    let has_estimate = !invocation.command.explicit_categories.has(Categories::STREAM);
    let estimate = if has_estimate { work::steps(keys, invocation.command, &arguments) } else { 0 };
    own.saturating_add(visited.max(estimate))
}

/// The steps of a command that has changed the memory of all keys, in bytes. A short command can add many,
/// such as SETRANGE or COPY.
pub(super) fn of_memory_change(version: ClusterVersion, before: usize, after: usize) -> usize {
    let (added, freed) = (after.saturating_sub(before), before.saturating_sub(after));
    added / BYTES
        + if version.has(Rule::StepsFollowWork) { of_storing(added) + freed / FREED_BYTES } else { 0 }
}

fn of_storing(bytes: usize) -> usize {
    bytes.saturating_sub(SHORT_BYTES) / STORED_BYTES
}

/// The steps to create the reply, and to convert it for the script.
pub(super) fn of_reply(version: ClusterVersion, reply: &Value) -> usize {
    if version.has(Rule::StepsFollowWork) { (reply.size() - long_bytes(reply)) / 4 } else { reply.size() / 4 }
}

/// The bytes of the strings in a reply beyond [`SHORT_BYTES`]. They only count when the interpreter copies
/// them.
fn long_bytes(reply: &Value) -> usize {
    match reply {
        Value::Bytes(bytes) => bytes.len().saturating_sub(SHORT_BYTES),
        Value::Array(values)
        | Value::Map(values)
        | Value::Set(values)
        | Value::Pairs(values)
        | Value::ByProtocol(values)
        | Value::PairedMap(values) => values.iter().map(long_bytes).sum(),
        _ => 0,
    }
}

/// The steps of `redis.acl_check_cmd` with this number of arguments, which may have to be converted.
pub(super) fn of_check(arguments: usize) -> usize {
    COMMAND * arguments
}

/// The steps of `redis.sha1hex` for a text of this size.
pub(super) fn of_hash(bytes: usize) -> usize {
    COMMAND + bytes / 3
}

/// The size of a value in elements. A string counts as one element for as many bytes as can be copied in
/// `ELEMENT` steps.
fn size(entry: EntryRef<'_>) -> usize {
    entry.string().map_or_else(|| entry.elements(), |bytes| bytes.len() / (ELEMENT * BYTES))
}

/// How many elements a call of SCAN visits at most.
fn scanned(arguments: &[&[u8]]) -> usize {
    let count = arguments.windows(2).find(|pair| pair[0].eq_ignore_ascii_case(b"count"));
    let count = count.and_then(|pair| parse_i64(pair[1])).and_then(|count| u64::try_from(count).ok());
    usize::try_from(count.unwrap_or(10).min(SCAN_VISITED_MAX)).expect("the limit is small")
}
