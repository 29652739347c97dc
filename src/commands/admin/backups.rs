//! The reports of `quorate backup` about its backups.

use quorate_store::{BackupAlert, BackupState, Store, Value, VerifiedBackup};

use crate::spec::Outcome;
use crate::{Arguments, CommandError, NodeInfo};

/// `_backup VERIFIED bytes | ALERT age | ALERT OFF`. The age is in milliseconds.
pub(crate) fn report(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let now = store.wall_offset().wall(store.clock());
    let number = || u64::try_from(args.integer(1)?).map_err(|_| CommandError::not_an_integer());

    let mut state = BackupState::of(store);
    match &args[0].to_ascii_lowercase()[..] {
        b"verified" => state.last = Some(VerifiedBackup { at: now, bytes: number()? }),
        b"alert" if args[1].eq_ignore_ascii_case(b"off") => state.alert = None,
        b"alert" => {
            // Every attempt repeats this report. One that fails must not postpone the alert.
            let since = state.alert.map_or(now, |alert| alert.since);
            state.alert = Some(BackupAlert { since, age_max: number()? });
        }
        _ => return Err(CommandError::syntax()),
    }

    state.save(store);
    Ok(Value::Okay)
}

/// The fields of `INFO`. There are none without reports.
pub(crate) fn info(node: &NodeInfo) -> String {
    let state = crate::backup_reports(node);
    let seconds_since = |time: u64| node.clock.time.0.saturating_sub(time) / 1_000;

    let mut text = String::new();
    if let Some(last) = state.last {
        text += &format!("backup_age_seconds:{}\r\n", seconds_since(last.at.0));
    }
    if let Some(due) = state.due() {
        text += &format!("backup_overdue_seconds:{}\r\n", seconds_since(due.0));
    }
    text
}
