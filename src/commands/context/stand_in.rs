//! The state of a node that runs as `redis-server`. Commands request the RDB file, and the server writes it.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use quorate_base::time::WallClock;
use quorate_wire::resp::number::parse_i64;

/// What the commands and the server share.
#[derive(Debug, Default)]
pub struct StandIn {
    /// The setting `dir`.
    pub directory: String,
    /// The setting `dbfilename`.
    pub file_name: String,
    /// Whether the node has replaced Valkey, whose files differ from those of Redis.
    pub is_valkey: bool,
    /// The commands that `rename-command` has given another name, each with that name.
    pub renamed: Vec<[Vec<u8>; 2]>,
    /// The setting `save`.
    pub save_points: RefCell<Vec<SavePoint>>,
    /// The number of the latest request for the file.
    pub requested: Cell<u64>,
    /// The number of the latest request that has succeeded or failed.
    pub finished: Cell<u64>,
    /// Why that request has failed.
    pub error: RefCell<Option<String>>,
    /// When the file was last written, or the node was started.
    pub saved_at: Cell<WallClock>,
    /// How many changes of keys the file lacks.
    pub changes: Cell<u64>,
    /// Whether the stop has the option SAVE or NOSAVE; `None` without either.
    pub saves_at_stop: Cell<Option<bool>>,
    /// Unused. Programs that were written for release 0.6.0 can reach it.
    pub transfers: Arc<()>,
    /// The directive `databases`, which can exceed those that the node has.
    declared_databases: usize,
}

/// The state of a node whose configuration declares this number of databases.
pub fn stand_in_with_databases(declared_databases: usize) -> StandIn {
    StandIn { declared_databases, ..StandIn::default() }
}

/// Whether the configuration declares the database in the argument of a SELECT.
pub fn declares_database(stand_in: &StandIn, word: &[u8]) -> bool {
    let number = parse_i64(word).and_then(|number| usize::try_from(number).ok());
    number.is_some_and(|number| number < stand_in.declared_databases)
}

impl StandIn {
    /// Requests a file with all writes that the node has executed. Returns the number of the request.
    pub fn request_save(&self) -> u64 {
        self.requested.set(self.requested.get() + 1);
        self.requested.get()
    }

    /// Whether a request has not finished.
    pub fn is_saving(&self) -> bool {
        self.finished.get() < self.requested.get()
    }

    /// The settings for CONFIG GET.
    pub(crate) fn settings(&self) -> [(&'static str, String); 3] {
        let points: Vec<String> =
            self.save_points.borrow().iter().map(|it| format!("{} {}", it.seconds, it.changes)).collect();
        [("dir", self.directory.clone()), ("dbfilename", self.file_name.clone()), ("save", points.join(" "))]
    }
}

/// The file is written when both numbers are reached.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SavePoint {
    /// The age of the file.
    pub seconds: u64,
    /// The changes of keys that the file lacks.
    pub changes: u64,
}

impl SavePoint {
    /// Parses the setting `save`.
    pub fn parse_all(text: &str) -> Option<Vec<SavePoint>> {
        let numbers: Vec<u64> = text.split_whitespace().map(|it| it.parse().ok()).collect::<Option<_>>()?;
        let (pairs, []) = numbers.as_chunks() else { return None };
        Some(pairs.iter().map(|&[seconds, changes]| SavePoint { seconds, changes }).collect())
    }
}
