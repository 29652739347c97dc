//! `quorate backup --follow`: copies the log of a cluster to an archive, until the process is ended.
//!
//! Committed entries are the same on all nodes, so any node can continue where another one has stopped. A
//! second thread copies base backups, because the nodes would delete entries during a long copy.

use std::io;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use log::{info, warn};
use quorate_base::identity::ClusterId;
use quorate_base::time::{Instant, Span};
use quorate_client::{Access, Client, InvalidReply};
use quorate_console::Failure;
use quorate_net::Address;
use quorate_runtime::Clock;
use quorate_wire::resp::errors::ErrorKind;

use super::health::{Health, report_failure};
use super::origin::{Origin, Relation};
use super::records::Problem;
use super::source::{self, Entries};
use super::writer::{CopiedBase, Writer};
use crate::backup::{Download, RETRY_INTERVAL, Snapshot, TIMEOUT, latest_index};
use crate::backup_reports::Reporter;
use crate::place::Place;

/// How often new entries are requested and synced.
const POLL_INTERVAL: Span = Span::milliseconds(200);

/// The same for a bucket, where each request costs money. Some servers allow one write of an object a second.
const UPLOAD_INTERVAL: Span = Span::milliseconds(1_000);

/// How often an archive without new entries records that it is still complete, in milliseconds.
const IDLE_RECORD_INTERVAL: u64 = 5_000;

/// A node that does not deliver a committed entry for this time is replaced by the next one.
const STALL_MAX: Span = Span::milliseconds(10_000);

/// The pause after all nodes have failed.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);

/// The pause after a base backup has failed. It doubles with each further failure.
const BASE_RETRY_MIN: Span = Span::milliseconds(1_000);
const BASE_RETRY_MAX: Span = Span::milliseconds(300_000);

const STALLED: &str = "the node does not get the latest entries";
const OTHER_CLUSTER: &str =
    "the archive belongs to another cluster. After a restore or a new bootstrap, use a new directory";

/// Why no more entries are copied from a node.
enum Stop {
    /// The archive cannot be written.
    Fatal(Failure),
    /// The node has deleted the next entry.
    Deleted,
    /// The node cannot be used until an administrator changes something.
    Refused(String),
    /// The node cannot be used at the moment.
    Unavailable(String),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Stop {
        Stop::Fatal(failure)
    }
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Stop {
        let text = error.to_string();
        let is_denied = ErrorKind::of(&text).is_some_and(ErrorKind::is_denial);
        // A refused certificate is `InvalidData`. Only a new process reads the renewed one.
        let is_cut_off = error.get_ref().and_then(|cause| cause.downcast_ref::<InvalidReply>()).is_some();
        let is_untrusted = error.kind() == io::ErrorKind::InvalidData && !is_cut_off;
        match is_denied || is_untrusted || error.kind() == io::ErrorKind::Unsupported {
            true => Stop::Refused(text),
            false => Stop::Unavailable(text),
        }
    }
}

/// The base backup that is not in the archive yet.
enum NextBase {
    /// None is started before this time.
    Idle(Instant),
    Copying(JoinHandle<Result<CopiedBase, Failure>>),
    /// It waits for the entries up to its index, so that the archive never seems to have a gap.
    Copied(CopiedBase),
}

struct Follower {
    writer: Writer,
    health: Health,
    access: Access,
    reporter: Reporter,
    clock: Clock,
    base: NextBase,
    base_retry: Span,
    /// The latest value of `Record::complete_until` in the archive.
    complete_until: u64,
    /// Whether the present node has replied to a request for the next entry.
    has_progress: bool,
    /// Whether the last node that could be compared belongs to another cluster with the same settings.
    has_met_other: bool,
}

/// Runs until the archive cannot be continued. `keep` is the retention time in milliseconds.
pub(crate) fn follow(place: &Place, keep: u64, addresses: &[Address], reporter: Reporter) -> Failure {
    let writer = match Writer::open(place, keep) {
        Ok(writer) => writer,
        Err(failure) => return failure,
    };
    let (clock, base, base_retry) = (Clock::start(), NextBase::Idle(Instant(0)), BASE_RETRY_MIN);
    let mut follower = Follower {
        writer,
        health: Health::default(),
        access: reporter.access.clone(),
        reporter,
        clock,
        base,
        base_retry,
        complete_until: 0,
        has_progress: false,
        has_met_other: false,
    };
    // Why each node has failed since the last progress, and what was logged about it.
    let (mut stops, mut logged) = (Vec::new(), Vec::new());
    let (mut has_worked, mut accepts_gap) = (false, false);
    for address in addresses.iter().cycle() {
        let Err(stop) = follower.copy_from(address, accepts_gap);
        let stop = follower.writer.sync().map_or_else(Stop::Fatal, |()| stop);
        if std::mem::take(&mut follower.has_progress) {
            (stops, logged, has_worked, accepts_gap) = (Vec::new(), Vec::new(), true, false);
        }
        let message = match stop {
            Stop::Fatal(failure) => {
                if place.local().is_some_and(|path| !path.exists()) {
                    follower.health.report_damage(address, &follower.access);
                }
                return failure;
            }
            Stop::Deleted => format!("{address}: the node no longer has the next entry"),
            Stop::Refused(ref text) | Stop::Unavailable(ref text) => format!("{address}: {text}"),
        };
        if !logged.contains(&message) && logged.len() < 4 * addresses.len() {
            warn!("cannot archive from {message}");
            logged.push(message);
        }
        stops.push(stop);
        if stops.len() == addresses.len() {
            accepts_gap = stops.iter().any(|stop| matches!(stop, Stop::Deleted));
            // A mistake in the addresses or the password must not remain unnoticed.
            let is_new = !has_worked && follower.writer.next.is_none();
            if is_new || stops.iter().all(|stop| matches!(stop, Stop::Refused(_))) {
                return Failure::io(format!("cannot archive from {}", logged.join("; ")));
            }
            stops.clear();
            thread::sleep(if accepts_gap { Duration::ZERO } else { RECONNECT_INTERVAL });
        }
    }
    unreachable!("there is at least one address")
}

impl Follower {
    /// Copies entries from a node until something fails. `accepts_gap`: no node has the next entry.
    fn copy_from(&mut self, address: &Address, accepts_gap: bool) -> Result<std::convert::Infallible, Stop> {
        self.writer.delete_old_files(self.clock.present().wall)?;
        let mut client = Client::connect(address, &self.access, Some(TIMEOUT))?;
        let mut goal = self.next_goal(&mut client)?;
        self.begin(&mut client, goal.0, accepts_gap)?;
        let interval =
            if self.writer.archive.place.local().is_some() { POLL_INTERVAL } else { UPLOAD_INTERVAL };
        let (mut progress_at, mut sync_at) = (self.clock.now(), self.clock.now());
        loop {
            let next = self.writer.next.expect("the archive has begun");
            let Entries { applied, mut record, .. } =
                source::entries(&mut client, next.first)?.ok_or(Stop::Deleted)?;
            if !std::mem::replace(&mut self.has_progress, true) {
                info!("archiving from {address}, from position {} on", next.first);
            }
            let (now, is_goal_reached) = (self.clock.now(), record.end() > goal.0);
            if record.count > 0 || is_goal_reached {
                progress_at = now;
            } else if now >= progress_at + STALL_MAX {
                return Err(Stop::Unavailable(STALLED.to_owned()));
            }
            let complete_until = if is_goal_reached { goal.1 } else { self.complete_until };
            if record.count > 0 || complete_until.abs_diff(self.complete_until) >= IDLE_RECORD_INTERVAL {
                (record.complete_until, self.complete_until) = (complete_until, complete_until);
                self.writer.append(&record)?;
            }
            let has_all = record.end() > applied;
            if has_all || now >= sync_at {
                sync_at = now + interval;
                self.writer.sync()?;
                self.maintain(address, next.cluster)?;
            }
            if has_all {
                thread::sleep(self.clock.until(sync_at));
            }
            if is_goal_reached && has_all {
                goal = self.next_goal(&mut client)?;
            }
        }
    }

    /// An index and a time: the entries up to the index contain all writes that were acknowledged before it.
    fn next_goal(&self, client: &mut Client) -> io::Result<(u64, u64)> {
        let time = self.clock.present().wall.0;
        Ok((latest_index(client)?, time))
    }

    /// Checks that the node can continue the archive. A new archive, or one with a gap, continues after a
    /// snapshot of the node. `latest` is the last entry that the leader has applied.
    fn begin(&mut self, client: &mut Client, latest: u64, accepts_gap: bool) -> Result<(), Stop> {
        let Entries { cluster, applied, .. } = self.await_applied(client, latest)?;
        let included = match self.writer.next {
            None => Some(latest),
            Some(next) => match self.relation(client, cluster, applied)? {
                Relation::Other => return Err(Stop::Refused(OTHER_CLUSTER.to_owned())),
                Relation::Same if !accepts_gap || source::entries(client, next.first)?.is_some() => None,
                Relation::Unknown if !accepts_gap => return Err(Stop::Deleted),
                // No restore combines the entries before a gap with those after it.
                Relation::Same | Relation::Unknown => Some(next.first),
            },
        };
        // Only now is it known that this process does not stop the one of another cluster.
        if self.writer.take_over()? {
            return self.begin(client, latest, accepts_gap);
        }
        let snapshot = included.map(|included| source::await_snapshot(client, included)).transpose()?;
        if let Some(unique) = source::unique_id(client)? {
            self.writer.origin = Origin::Identified(unique.id);
        }
        let Some(index) = snapshot.map(Snapshot::index) else { return Ok(()) };
        if let Some(next) = self.writer.next {
            let gap = Problem::gap(next.first, index + 1);
            warn!("{gap}: the nodes have deleted them. Continuing with a base backup");
        }
        Ok(self.writer.continue_after(cluster, index)?)
    }

    /// Waits until the node has applied this entry. Before, it may lack what identifies its cluster.
    fn await_applied(&self, client: &mut Client, index: u64) -> Result<Entries, Stop> {
        let deadline = self.clock.now() + STALL_MAX;
        while self.clock.now() < deadline {
            let state = source::state(client)?;
            if state.applied >= index {
                return Ok(state);
            }
            thread::sleep(RETRY_INTERVAL);
        }
        Err(Stop::Unavailable(STALLED.to_owned()))
    }

    /// Whether the node belongs to the cluster of the archive.
    fn relation(&mut self, client: &mut Client, cluster: ClusterId, applied: u64) -> io::Result<Relation> {
        let Some(next) = self.writer.next.filter(|next| next.cluster == cluster) else {
            return Ok(Relation::Other);
        };
        let relation = match self.writer.origin.compare(client, applied)? {
            Relation::Unknown if self.has_met_other => Relation::Other,
            // The archive has no data after its last gap.
            Relation::Unknown if self.writer.origin.last_index() < next.unbroken_after => Relation::Same,
            relation => relation,
        };
        self.has_met_other = relation == Relation::Other;
        Ok(relation)
    }

    /// Starts or completes a base backup, checks the archive, and deletes old files.
    fn maintain(&mut self, address: &Address, cluster: ClusterId) -> Result<(), Failure> {
        let now = self.clock.present();
        self.base = match std::mem::replace(&mut self.base, NextBase::Idle(now.monotonic)) {
            NextBase::Idle(start) => {
                match self.writer.due_base(now.wall).filter(|_| now.monotonic >= start) {
                    Some(index) => NextBase::Copying(self.start_base(address, cluster, index)),
                    None => NextBase::Idle(start),
                }
            }
            NextBase::Copying(thread) if thread.is_finished() => match thread.join().expect("a panic aborts")
            {
                Ok(base) => NextBase::Copied(base),
                Err(failure) => {
                    warn!("a base backup has failed, and will be repeated: {}", failure.message);
                    if self.writer.archive.bases.is_empty() {
                        report_failure(std::slice::from_ref(address), &self.access);
                    }
                    let pause = self.base_retry;
                    self.base_retry = pause.times(2).min(BASE_RETRY_MAX);
                    NextBase::Idle(now.monotonic + pause)
                }
            },
            other => other,
        };
        if let NextBase::Copied(base) = &mut self.base
            && self.writer.next.is_some_and(|next| next.first > base.index)
        {
            self.writer.add_base(base).inspect_err(|_| base.output.discard())?;
            report_base(self.reporter.clone(), address.clone(), base.bytes);
            self.writer.archive.shard_note(base.index).inspect(|note| warn!("{note}"));
            (self.base, self.base_retry) = (NextBase::Idle(now.monotonic), BASE_RETRY_MIN);
        }
        self.health.advance(
            &mut self.writer,
            (self.clock.present(), self.complete_until),
            (address, &self.access),
        )?;
        self.writer.delete_old_files(now.wall)
    }

    /// Starts to copy a snapshot that includes this index.
    fn start_base(
        &self,
        address: &Address,
        cluster: ClusterId,
        index: u64,
    ) -> JoinHandle<Result<CopiedBase, Failure>> {
        let (address, access, archive) = (address.clone(), self.access.clone(), self.writer.archive.clone());
        let origin = self.writer.origin;
        thread::spawn(move || {
            let failure = |error| Failure::io(format!("{address}: {error}"));
            let mut client = Client::connect(&address, &access, Some(TIMEOUT)).map_err(failure)?;
            let state = source::state(&mut client).map_err(failure)?;
            let relation = origin.compare(&mut client, state.applied).map_err(failure)?;
            if state.cluster != cluster || relation == Relation::Other {
                return Err(Failure::io(format!("{address} belongs to another cluster")));
            }
            let snapshot = source::await_snapshot(&mut client, index).map_err(failure)?;
            let (index, download) = (snapshot.index(), Download::new(address.clone(), client, snapshot));
            let bytes = download.bytes().unsigned_abs();
            Ok(CopiedBase { index, bytes, output: download.copy_unnamed(&archive.base_path(index))? })
        })
    }
}

/// Reports a base backup on a thread of its own, so that the entries do not wait. The alert begins with it:
/// an archive that has never worked has its own.
fn report_base(reporter: Reporter, node: Address, bytes: u64) {
    thread::spawn(move || {
        if let Err(note) = reporter.record_backup(&node, bytes).and_then(|()| reporter.expect_backups(&node))
        {
            info!("{note}");
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_that_is_cut_off_is_no_refusal() {
        let reply = b"*2\r\n$3\r\nabc\r\n:1\r\n";
        for length in 0..reply.len() {
            let error = quorate_client::read_reply(&mut &reply[..length]).expect_err("it is incomplete");
            assert!(matches!(Stop::from(error), Stop::Unavailable(_)), "{length}");
        }
        let of_tls = io::Error::new(io::ErrorKind::InvalidData, "the certificate has expired");
        assert!(matches!(Stop::from(of_tls), Stop::Refused(_)));
    }
}
