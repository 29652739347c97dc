//! The streams whose consumer groups are furthest behind.
//!
//! The store has no index of streams, so they are searched among all keys: in short steps, and only while a
//! page shows them. The search keeps only keys. A report reads the present state of these streams.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Bound;

use quorate_base::time::{Instant, Span};
use quorate_store::{Database, Databases, EntryRef, Key, Stream};
use serde::Serialize;

use crate::report::printable;

/// The work of a step, in keys.
const STEP_WORK: usize = 2_000;

/// A stream, and each of its groups, counts as this many keys.
const GROUP_WORK: usize = 10;

/// The time between two steps, and between two passes over all keys.
const STEP_INTERVAL: Span = Span::milliseconds(10);
const PASS_INTERVAL: Span = Span::milliseconds(1_000);

/// The search ends this long after the last report.
const IDLE_MAX: Span = Span::milliseconds(10_000);

/// Maximum number of streams that a pass keeps, and that a report contains.
const KEPT_MAX: usize = 64;
const STREAMS_SHOWN: usize = 10;

/// Maximum number of groups of a stream that are examined, and that a report contains.
const GROUPS_MAX: usize = 64;
const GROUPS_SHOWN: usize = 4;

/// The streams that a user may see, those with the largest backlog first.
#[derive(Debug, Serialize)]
pub(super) struct StreamsReport {
    /// Whether all keys were searched at least once.
    is_complete: bool,
    /// Whether further streams were omitted.
    has_more: bool,
    streams: Vec<StreamReport>,
}

#[derive(Debug, Serialize)]
struct StreamReport {
    database: u8,
    key: String,
    length: usize,
    group_count: usize,
    /// The groups with the largest backlog.
    groups: Vec<GroupReport>,
}

/// A consumer group, as in XINFO GROUPS.
#[derive(Debug, Serialize)]
struct GroupReport {
    name: String,
    consumers: usize,
    /// Entries that were delivered, but not acknowledged.
    pending: usize,
    /// Entries that were not delivered; `None` if that is unknown because entries were deleted.
    lag: Option<i64>,
}

/// The entries that a group has not acknowledged, whether delivered or not.
fn backlog(lag: Option<i64>, pending: usize) -> u64 {
    lag.and_then(|lag| u64::try_from(lag).ok()).unwrap_or(0).saturating_add(pending as u64)
}

/// The largest backlog of a group, and then the length.
fn rank(stream: &Stream) -> (u64, usize) {
    let (groups, counter) = (stream.groups(), stream.counter());
    let examined = groups.iter().take(GROUPS_MAX);
    let backlogs = examined.map(|(_, group)| backlog(counter.lag(&group), groups.pending_count(&group)));
    (backlogs.max().unwrap_or(0), stream.len())
}

fn describe(database: u8, key: &Key, stream: &Stream) -> StreamReport {
    let (all, counter) = (stream.groups(), stream.counter());
    let examined = all.iter().take(GROUPS_MAX).map(|(name, group)| GroupReport {
        name: printable(name),
        consumers: all.consumers(&group).len(),
        pending: all.pending_count(&group),
        lag: counter.lag(&group),
    });
    let mut groups: Vec<GroupReport> = examined.collect();
    groups.sort_by_key(|group| Reverse(backlog(group.lag, group.pending)));
    groups.truncate(GROUPS_SHOWN);
    let key = printable(key.as_bytes());
    StreamReport { database, key, length: stream.len(), group_count: all.len(), groups }
}

fn stream_of<'a>(entry: EntryRef<'a>, databases: &Databases) -> Option<&'a Stream> {
    entry.collection::<Stream>().filter(|_| !entry.is_expired(databases.clock()))
}

/// Finds a stream without counting an access, which would change the statistics and the order of eviction.
fn find<'a>(databases: &'a Databases, database: u8, key: &Key) -> Option<&'a Stream> {
    let (found, entry) = databases.get(Database::new(database)?).walk(Bound::Included(key)).next()?;
    stream_of(entry, databases).filter(|_| found == key.view())
}

/// The streams with the highest ranks, each with the number of its database and its key.
type Candidates = BTreeSet<((u64, usize), u8, Key)>;

/// Repeated passes over all keys.
#[derive(Debug, Default)]
pub(super) struct StreamSearch {
    /// The database in which the present pass continues, and the last key that it has visited there.
    database: u8,
    after: Option<Key>,
    /// The result of the present pass so far.
    found: Candidates,
    /// The result of the last complete pass.
    previous: Option<Candidates>,
    next_step: Instant,
    reported_at: Instant,
}

impl StreamSearch {
    /// Whether a page still shows the streams.
    pub(super) fn is_wanted(&self, now: Instant) -> bool {
        now - self.reported_at < IDLE_MAX
    }

    /// When the next step is due.
    pub(super) fn deadline(&self) -> Instant {
        self.next_step
    }

    /// Visits the next keys, if a step is due.
    pub(super) fn step(&mut self, now: Instant, databases: &Databases) {
        if now < self.next_step {
            return;
        }
        let mut work = 0;
        while let Some(database) = Database::new(self.database) {
            let after = self.after.take();
            let from = after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
            for (key, entry) in databases.get(database).walk(from) {
                work += 1;
                if let Some(stream) = stream_of(entry, databases) {
                    work += GROUP_WORK * (1 + stream.groups().len().min(GROUPS_MAX));
                    self.keep(rank(stream), &key.to_key());
                }
                if work >= STEP_WORK {
                    (self.after, self.next_step) = (Some(key.to_key()), now + STEP_INTERVAL);
                    return;
                }
            }
            self.database += 1;
        }
        self.previous = Some(std::mem::take(&mut self.found));
        (self.database, self.next_step) = (0, now + PASS_INTERVAL);
    }

    fn keep(&mut self, rank: (u64, usize), key: &Key) {
        if self.found.len() < KEPT_MAX || self.found.first().is_some_and(|lowest| lowest.0 < rank) {
            self.found.insert((rank, self.database, key.clone()));
        }
        if self.found.len() > KEPT_MAX {
            self.found.pop_first();
        }
    }

    /// The streams that were found so far, and whose keys `may_see` accepts.
    pub(super) fn report(
        &mut self,
        now: Instant,
        databases: &Databases,
        may_see: impl Fn(Database, &[u8]) -> bool,
    ) -> StreamsReport {
        self.reported_at = now;
        self.step(now, databases);
        let candidates = self.previous.iter().flatten().chain(&self.found);
        let keys: BTreeSet<(u8, &Key)> = candidates.map(|(_, database, key)| (*database, key)).collect();
        let visible = keys
            .into_iter()
            .filter(|(database, key)| Database::new(*database).is_some_and(|it| may_see(it, key.as_bytes())));
        let mut streams: Vec<(u8, &Key, &Stream)> = visible
            .filter_map(|(database, key)| Some((database, key, find(databases, database, key)?)))
            .collect();
        streams.sort_by_cached_key(|(_, _, stream)| Reverse(rank(stream)));
        let shown = streams.iter().take(STREAMS_SHOWN);
        StreamsReport {
            is_complete: self.previous.is_some(),
            has_more: streams.len() > STREAMS_SHOWN,
            streams: shown.map(|(database, key, stream)| describe(*database, key, stream)).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_store::Collection;
    use quorate_store::stream::StreamId;
    use quorate_store::{Expiry, Object};

    use super::*;

    /// 10,000 strings, and in another database 100 streams: `sN` has N entries that its group has not read.
    fn databases() -> Databases {
        let mut databases = Databases::default();
        let mut put = |database: u8, key: String, value| {
            let database = Database::new(database).expect("it exists");
            databases.change(database, |keys| keys.put(Key::new(key.as_bytes()), value, Expiry::Never));
        };
        (0..10_000).for_each(|number| put(0, format!("k{number}"), Object::default()));
        for length in 1..=100 {
            let mut stream = Stream::default();
            (1..=length).for_each(|number| stream.add(StreamId { milliseconds: 1, number }, &[b"a", b"b"]));
            stream.create_group(b"workers", StreamId::MIN, Some(0));
            put(3, format!("s{length}"), stream.into_object());
        }
        databases
    }

    #[test]
    fn the_streams_with_most_lag_are_found_in_bounded_steps() {
        let (databases, mut search) = (databases(), StreamSearch::default());
        // Requests do not speed the search up.
        assert!((0..20).all(|_| !search.report(Instant(0), &databases, |_, _| true).is_complete));
        let mut steps = 1;
        while search.previous.is_none() {
            search.step(search.deadline(), &databases);
            steps += 1;
        }
        assert_eq!(steps, (10_000 + 100 * (1 + 2 * GROUP_WORK)).div_ceil(STEP_WORK));
        assert_eq!(search.previous.as_ref().map(Candidates::len), Some(KEPT_MAX));
        let report = search.report(Instant(0), &databases, |_, key| key != b"s99");
        let first: Vec<_> =
            report.streams[..2].iter().map(|it| (it.database, &*it.key, it.groups[0].lag)).collect();
        assert_eq!(first, [(3, "s100", Some(100)), (3, "s98", Some(98))]);
        assert!(report.is_complete && report.has_more && report.streams.len() == STREAMS_SHOWN);
        assert!(search.is_wanted(Instant(1)) && !search.is_wanted(Instant(0) + IDLE_MAX));
    }
}
