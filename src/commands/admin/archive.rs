//! The reports of `quorate backup --follow` about its archive.

use quorate_base::time::WallClock;
use quorate_store::{ArchiveState, Store, Value};

use crate::spec::Outcome;
use crate::{Arguments, CommandError, NodeInfo};

/// `_archive COMPLETE age | DAMAGED | FORGET`. The age is in milliseconds, so the clock of the sender need
/// not agree with those of the nodes.
pub(crate) fn report(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let now = store.wall_offset().wall(store.clock());
    let first =
        |complete_until| store.archive().unwrap_or(ArchiveState { complete_until, damaged_at: WallClock(0) });
    let state = match (&args[0].to_ascii_lowercase()[..], args.len()) {
        (b"complete", 2) => {
            let age = u64::try_from(args.integer(1)?).map_err(|_| CommandError::not_an_integer())?;
            let complete_until = WallClock(now.0.saturating_sub(age));
            Some(ArchiveState { complete_until, ..first(complete_until) })
        }
        (b"damaged", 1) => Some(ArchiveState { damaged_at: now, ..first(now) }),
        (b"forget", 1) => None,
        _ => return Err(CommandError::syntax()),
    };
    store.set_archive(state);
    Ok(Value::Okay)
}

/// The fields of `INFO`. There are none without an archive.
pub(crate) fn info(node: &NodeInfo) -> String {
    let Some(state) = node.statistics.borrow().archive() else { return String::new() };
    let mut text = format!("archive_age_seconds:{}\r\n", state.age(node.clock.time));
    if state.damaged_at.0 > 0 {
        let seconds = node.clock.time.0.saturating_sub(state.damaged_at.0) / 1_000;
        text += &format!("archive_damage_seconds_ago:{seconds}\r\n");
    }
    text
}
