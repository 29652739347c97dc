//! What the group and the server tell INFO, CONFIG GET and MEMORY STATS.
//!
//! Other programs can construct [`NodeInfo`](super::NodeInfo), so it gets no further fields.

use std::cell::{Cell, OnceCell};

use quorate_base::time::{Instant, Span};
use quorate_store::scripts::{InterpreterBytes, function_count, interpreter_bytes};
use quorate_store::{BackupState, Store};

/// The interpreters are measured at most this often, because there is one for each library.
const MEASUREMENT_INTERVAL: Span = Span::milliseconds(100);

/// Copies of facts that have their owners in other crates. CONFIG RESETSTAT keeps them.
#[derive(Debug, Default)]
pub(crate) struct NodeFacts {
    /// Whether the node has not been ready since its start, and can still become ready.
    pub(crate) is_loading: Cell<bool>,
    pub(crate) scripts: Cell<ScriptTotals>,
    pub(crate) snapshots: Cell<SaveTimes>,
    pub(crate) backups: Cell<BackupState>,
    /// As `redis-server`: the saves of the RDB file.
    pub(crate) rdb_file: Cell<SaveTimes>,
    /// Empty in a simulation.
    pub(crate) server: OnceCell<ServerFacts>,
    next_measurement: Cell<Instant>,
}

/// The stored scripts and functions, and their interpreters.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ScriptTotals {
    pub(crate) script_bytes: usize,
    pub(crate) library_bytes: usize,
    pub(crate) libraries: usize,
    pub(crate) functions: usize,
    pub(crate) interpreters: InterpreterBytes,
}

/// How often a kind of file was written since the start, and how long that took.
#[derive(Clone, Copy, Debug, Default)]
pub struct SaveTimes {
    pub(crate) completed: u64,
    /// When the latest save began.
    pub(crate) began: Option<Instant>,
    /// The duration of the latest save that was completed.
    pub(crate) last: Option<Span>,
}

impl SaveTimes {
    /// A save begins. One that has failed is never completed.
    pub fn begin(&mut self, now: Instant) {
        self.began = Some(now);
    }

    /// The latest save has succeeded.
    pub fn complete(&mut self, now: Instant) {
        self.completed += 1;
        self.last = self.began.map(|began| now - began);
    }
}

/// What only the process of a node knows. It never changes.
#[derive(Debug)]
pub struct ServerFacts {
    /// The values in effect for settings of Redis, by their names there. It contains no secrets.
    pub settings: Vec<(&'static str, String)>,
    /// Fields for the section `Server` of INFO.
    pub fields: Vec<(&'static str, String)>,
    /// Reads the CPU time of the calling thread in user mode and in the kernel, in milliseconds.
    pub thread_cpu: fn() -> Option<(u64, u64)>,
}

impl NodeFacts {
    #[inline]
    pub(super) fn count_scripts(&self, now: Instant, store: &Store) {
        let mut interpreters = self.scripts.get().interpreters;
        if now >= self.next_measurement.get() {
            interpreters = interpreter_bytes(store.interpreter());
            self.next_measurement.set(now + MEASUREMENT_INTERVAL);
        }

        let scripts = store.scripts();
        let (_, script_bytes) = scripts.usage();
        self.scripts.set(ScriptTotals {
            script_bytes,
            library_bytes: scripts.bytes() - script_bytes,
            libraries: scripts.libraries().len(),
            functions: function_count(scripts),
            interpreters,
        });
    }
}
