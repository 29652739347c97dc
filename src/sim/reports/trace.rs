//! The trace of a run: a hash of all events, to compare two runs, and optionally the last lines as text.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};

use quorate_base::time::Instant;

use crate::failures::fault::Fault;
use crate::picture::Picture;

/// The size of a run, which shrinking tries to reduce.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RunSize {
    /// Number of nodes.
    pub nodes: u16,
    /// Number of clients.
    pub clients: u64,
    /// Number of client requests.
    pub operations: u64,
    /// Number of simulated events.
    pub events: u64,
    /// The kinds of faults.
    pub faults: Vec<Fault>,
    /// Number of fault injections, including those that were skipped.
    pub injections: u64,
}

/// The last lines of a trace. Shared with the caller, which can print them even after a panic.
#[derive(Clone, Debug)]
pub struct TraceBuffer {
    lines_max: usize,
    lines: Arc<Mutex<VecDeque<String>>>,
    size: Arc<Mutex<RunSize>>,
    picture: Option<Arc<Mutex<Picture>>>,
}

/// Two buffers are equal if they share their lines.
impl PartialEq for TraceBuffer {
    fn eq(&self, other: &TraceBuffer) -> bool {
        Arc::ptr_eq(&self.lines, &other.lines)
    }
}

impl Eq for TraceBuffer {}

impl TraceBuffer {
    /// Creates a buffer for this number of lines.
    pub fn new(lines_max: usize) -> TraceBuffer {
        TraceBuffer { lines_max, lines: Arc::default(), size: Arc::default(), picture: None }
    }

    /// Also records a picture of the run.
    pub(crate) fn with_picture(self) -> TraceBuffer {
        TraceBuffer { picture: Some(Arc::default()), ..self }
    }

    /// The picture, if one is recorded.
    pub(crate) fn picture(&self) -> Option<MutexGuard<'_, Picture>> {
        self.picture.as_ref()?.try_lock().ok()
    }

    /// The lines, oldest first.
    pub fn lines(&self) -> Vec<String> {
        self.lines.lock().map(|lines| lines.iter().cloned().collect()).unwrap_or_default()
    }

    /// The size of the run at the last event.
    pub fn size(&self) -> RunSize {
        self.size.lock().map(|size| size.clone()).unwrap_or_default()
    }

    fn add(&self, line: String) {
        let Ok(mut lines) = self.lines.lock() else { return };
        if lines.len() == self.lines_max {
            lines.pop_front();
        }
        lines.push_back(line);
    }
}

/// The trace of one run.
#[derive(Debug)]
pub(crate) struct Trace {
    hash: u64,
    lines: Option<TraceBuffer>,
    /// The beginning of each line.
    prefix: String,
}

impl Trace {
    pub(crate) fn new(lines: Option<TraceBuffer>) -> Trace {
        Trace { hash: 0, lines, prefix: String::new() }
    }

    /// Begins each line with the number of a shard.
    pub(crate) fn of_shard(self, shard: usize) -> Trace {
        Trace { prefix: format!("shard {shard}: "), ..self }
    }

    /// The hash of all events so far.
    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    /// Adds an event to the hash.
    pub(crate) fn add_event(&mut self, numbers: &[u64]) {
        self.hash = numbers.iter().fold(self.hash, |hash, number| mix(hash, *number));
    }

    /// Whether the trace is recorded as text.
    pub(crate) fn is_recorded(&self) -> bool {
        self.lines.is_some()
    }

    /// Stores the size of the run in the buffer, so that the caller knows it even after a panic.
    pub(crate) fn set_size(&self, size: RunSize) {
        if let Some(lines) = &self.lines
            && let Ok(mut current) = lines.size.lock()
        {
            *current = size;
        }
    }

    /// Adds a line of text, which is only formatted if the trace is recorded.
    pub(crate) fn trace_line(&self, now: Instant, line: impl FnOnce() -> String) {
        if let Some(lines) = &self.lines {
            let (seconds, micros) = (now.0 / 1_000_000, now.0 % 1_000_000);
            let line = line();
            lines.add(format!("{seconds:>5}.{micros:06}  {}{line}", self.prefix));
            if let Some(fault) = line.strip_prefix("-- ") {
                self.draw(|picture| picture.add_event(now, format!("{}{fault}", self.prefix)));
            }
        }
    }

    /// Changes the picture, if one is recorded.
    pub(crate) fn draw(&self, change: impl FnOnce(&mut Picture)) {
        if let Some(mut picture) = self.lines.as_ref().and_then(TraceBuffer::picture) {
            change(&mut picture);
        }
    }
}

/// Adds a number to a hash.
pub(crate) fn mix(hash: u64, number: u64) -> u64 {
    let mixed = (hash.rotate_left(23) ^ number).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    mixed ^ (mixed >> 29)
}

/// Adds bytes and their count to a hash.
pub(crate) fn mix_bytes(hash: u64, bytes: &[u8]) -> u64 {
    bytes.chunks(8).fold(mix(hash, bytes.len() as u64), |hash, chunk| {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        mix(hash, u64::from_le_bytes(word))
    })
}
