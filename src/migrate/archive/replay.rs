//! Computes the data at a point in time: loads a base backup, and executes the log entries after it.

use std::collections::BTreeSet;

use quorate_base::contain::contain;
use quorate_base::time::WallClock;
use quorate_commands::Update;
use quorate_console::{EXIT_FAILED, Failure, show_progress};
use quorate_raft::{Index, Position};
use quorate_store::Store;

use super::directory::Archive;
use super::format::Entry;
use super::point::{Point, show_time};
use super::records::Records;
use crate::place::Place;
use crate::snapshot::{SourceCluster, check_version};

/// The data after a log entry.
pub struct State {
    /// The data.
    pub store: Store,
    /// The entry.
    pub last: Position,
    /// The cluster, as of the base backup.
    pub cluster: SourceCluster,
    /// The time of the last entry with commands.
    time: WallClock,
    /// The writes that the user has left out.
    left_out: Vec<u64>,
}

impl State {
    /// Tells the user which writes the data contains.
    pub fn describe(&self) -> String {
        let exceptions = self.left_out.iter().map(|position| format!(", without position {position}"));
        let mut text = format!(
            "the data has all writes up to position {} ({})",
            self.last.index.0,
            show_time(self.time)
        );
        text.extend(exceptions);
        text
    }

    /// Executes the next entry, as every node has done, unless it is one of the `skipped` ones.
    fn execute(&mut self, entry: &Entry<'_>, skipped: &BTreeSet<Index>) -> Result<(), Failure> {
        if !entry.bytes.is_empty() && !skipped.contains(&entry.position.index) {
            // A malformed entry has no effect (R27).
            let update = Update::decode(entry.bytes).unwrap_or_default();
            // With any id, blocked readers do not get a reply each.
            self.store.blocked_mut().keep_replies_of(u16::MAX);
            contain(|| quorate_commands::apply(&mut self.store, &update)).map_err(|cause| {
                let index = entry.position.index.0;
                let message = format!("position {index} cannot be executed: {cause}. Use --skip {index}");
                Failure { code: EXIT_FAILED, message }
            })?;
            while self.store.databases_mut().free_garbage() {}
        }
        (self.last, self.time) = (entry.position, entry.time.unwrap_or(self.time));
        Ok(())
    }
}

/// The entries from `first` on that the cluster has skipped. A later entry says so (R33), which may also be
/// after the point to restore.
fn skipped_entries(archive: &Archive, first: u64) -> BTreeSet<Index> {
    let mut skipped = BTreeSet::new();
    // The replay reports gaps and damage, if they affect it.
    for record in Records::new(archive, first).flatten() {
        skipped.extend(record.entries().filter_map(|entry| quorate_commands::skipped_entry(entry.bytes)));
    }
    skipped
}

/// The data of an archive at a point, or at its end, without the writes at the positions `left_out`.
/// `command` is the subcommand of the program, for errors.
pub(super) fn load(
    place: &Place,
    until: Option<Point>,
    left_out: &[u64],
    command: &str,
) -> Result<State, Failure> {
    let archive = Archive::open(place, command)?;
    let first_left_out = left_out.iter().min().copied();
    let state =
        load_base(&archive, until, first_left_out).and_then(|state| replay(&archive, state, until, left_out));
    show_progress("");
    place.check_reads()?;
    let state = state?;
    if let Some(position) = left_out.iter().find(|position| !state.left_out.contains(position)) {
        let message = format!("--skip {position}: no such write between the first base backup and the end");
        return Err(Failure { code: EXIT_FAILED, message });
    }
    Ok(state)
}

/// Loads the newest base backup up to the point that is not damaged, if possible without the position
/// `left_out`.
fn load_base(archive: &Archive, until: Option<Point>, left_out: Option<u64>) -> Result<State, Failure> {
    let (mut damage, mut begin) = (None, None);
    let (earlier, later): (Vec<u64>, Vec<u64>) =
        archive.bases.iter().rev().partition(|index| left_out.is_none_or(|left_out| **index < left_out));
    for index in earlier.into_iter().chain(later) {
        let loaded = archive.base_time(index).and_then(|time| {
            if until.is_some_and(|until| until.is_before(index, Some(time))) {
                begin = Some(format!("begins at position {index} ({})", show_time(time)));
                return Ok(None);
            }
            let backup = archive.base(index)?;
            let (last, cluster) = (backup.last(), backup.source_cluster());
            Ok(Some(State { last, cluster, store: backup.load()?, time, left_out: Vec::new() }))
        });
        show_progress("");
        match loaded {
            Ok(Some(state)) => {
                damage
                    .inspect(|Failure { message, .. }| eprintln!("{message}; using an earlier base backup"));
                return Ok(state);
            }
            Ok(None) => {}
            Err(failure) => damage = Some(failure),
        }
    }
    Err(damage.unwrap_or_else(|| {
        let message = match until.zip(begin) {
            Some((until, begin)) => format!("{until} is too early: the archive {begin}"),
            None => "the archive has no complete base backup".to_owned(),
        };
        Failure { code: EXIT_FAILED, message }
    }))
}

/// Executes the entries after `state`, up to the point.
fn replay(
    archive: &Archive,
    mut state: State,
    until: Option<Point>,
    left_out: &[u64],
) -> Result<State, Failure> {
    let (mut complete_until, mut problem) = (state.time.0, None);
    let mut skipped = skipped_entries(archive, state.last.index.0 + 1);
    state.left_out.extend(left_out.iter().filter(|index| skipped.contains(&Index(**index))));
    skipped.extend(left_out.iter().copied().map(Index));
    let is_reached = |state: &State| until == Some(Point::Position(state.last.index.0));
    for record in Records::new(archive, state.last.index.0 + 1) {
        let Ok(record) = record.map_err(|found| problem = Some(found)) else { break };
        for entry in record.entries() {
            if until.is_some_and(|until| until.is_before(entry.position.index.0, entry.time)) {
                return Ok(state);
            }
            if entry.position.index > state.last.index {
                let index = entry.position.index.0;
                if left_out.contains(&index) && !entry.bytes.is_empty() && !state.left_out.contains(&index) {
                    state.left_out.push(index);
                }
                state.execute(&entry, &skipped)?;
                check_version("the archive", state.store.version())?;
            }
        }
        complete_until = complete_until.max(record.complete_until).max(state.time.0);
        show_progress(&format!("position {}", state.last.index.0));
    }
    let last = state.last.index.0;
    let is_complete = match until {
        Some(Point::Time(time)) => time.0 <= complete_until,
        Some(Point::Position(_)) => is_reached(&state),
        None => problem.is_none(),
    };
    if is_complete {
        return Ok(state);
    }
    let (code, reason) = match problem {
        Some(problem) => (problem.exit_code(), problem.to_string()),
        None => {
            (EXIT_FAILED, format!("{} is after the end of the archive", until.expect("it was not reached")))
        }
    };
    let time = show_time(WallClock(complete_until));
    Err(Failure { code, message: format!("{reason}. For the writes until {time}, use --until {last}") })
}
