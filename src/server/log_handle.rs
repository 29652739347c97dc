//! The node thread's access to the log. It decides which thread writes a batch.
//!
//! A disk blocks its caller, so the log has a thread of its own. But with many clients that send small
//! requests, waking the log thread for every batch, and the node thread for every report, costs more than it
//! gains. If the node thread writes a batch itself, the requests that arrive meanwhile form the next batch.
//! docs/internals/profiling.md has the reasons. So the node thread writes a batch itself, at the end of its
//! turn, if
//!
//! * recent batches had many entries. A few clients are served faster by two threads that check for each
//!   other's messages before they sleep (see `spin`);
//! * the batch is short. While the log thread writes a long batch, the node thread can do other work;
//! * the log thread is idle, so that all writes keep their order;
//! * recent writes were fast on average, and no write of the node thread has stalled recently. While it waits
//!   for the disk, it receives no messages, answers no reads and sends no heartbeats.
//!
//! A lock protects the log worker. The node thread only takes it while the log thread is idle, so neither
//! waits for it.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_base::time::{Instant, Span};
use quorate_node::workers::{IDLE, LogReport, LogRequest, LogWorker};
use quorate_raft::{Index, LogWrite, NodeId, WriteAck, WriteSequence};
use quorate_runtime::{Clock, MailboxSender, Undelivered};
use quorate_storage::disk::Disk;

/// A batch with at least this number of entries is large.
const LARGE_BATCH: usize = 16;

/// Number of writes for which a large batch is remembered, so that the node thread also writes the smaller
/// batches between large ones.
const LARGE_BATCH_MEMORY: u32 = 8;

/// Maximum size of the entries in a batch that the node thread writes.
const OWN_WRITE_BYTES_MAX: usize = 10 << 10;

/// The disk is slow if writes take longer on average. Single writes often take that long on a busy machine,
/// because the thread has to wait for a processor afterwards.
const SLOW_WRITE: Span = Span::milliseconds(2);

/// The latest write counts as one of this many in the moving average.
const AVERAGED_WRITES: u64 = 8;

/// A write that takes longer has stalled.
const STALLED_WRITE: Span = Span::milliseconds(20);

/// After a stalled write, the log thread writes everything for 50 times its duration. So the node thread
/// waits for a stalling disk for at most 2 % of the time.
const PAUSE_FACTOR: u64 = 50;

/// The node thread's access to the log.
pub(super) struct LogHandle<D: Disk> {
    worker: Arc<Mutex<LogWorker<D>>>,
    /// The log thread; `None` if the node thread does all the work.
    thread: Option<MailboxSender<LogRequest>>,
    clock: Clock,
    /// Number of writes for which the last large batch is still remembered.
    large_batch_memory: u32,
    /// The batch that the node thread writes at the end of this turn.
    own_write: Option<LogWrite>,
    /// The last requested write, until it is durable.
    last_requested: Option<WriteSequence>,
    /// Number of requested reads that were not reported yet.
    pending_reads: usize,
    /// The moving average of the duration of writes, on either thread.
    average_write: Span,
    /// Until this time the log thread writes everything, because a write has stalled.
    own_writes_paused_until: Instant,
}

impl<D: Disk> LogHandle<D> {
    /// Access to the log of this worker, which the log thread uses too if there is one.
    pub(super) fn new(
        worker: Arc<Mutex<LogWorker<D>>>,
        thread: Option<MailboxSender<LogRequest>>,
        clock: Clock,
    ) -> LogHandle<D> {
        LogHandle {
            worker,
            thread,
            clock,
            large_batch_memory: 0,
            own_write: None,
            last_requested: None,
            pending_reads: 0,
            average_write: Span(0),
            own_writes_paused_until: Instant(0),
        }
    }

    /// Passes a write to the log thread, or keeps it for the node thread, which executes it in
    /// [`LogHandle::work`].
    ///
    /// # Errors
    ///
    /// Returns the request if the mailbox of the log thread is full, or if the thread has ended.
    pub(super) fn write(&mut self, write: LogWrite) -> Result<(), Undelivered<LogRequest>> {
        assert!(self.own_write.is_none(), "a turn has at most one log write");
        let sequence = write.sequence;
        self.large_batch_memory = if write.entry_count() >= LARGE_BATCH {
            LARGE_BATCH_MEMORY
        } else {
            self.large_batch_memory.saturating_sub(1)
        };
        match &self.thread {
            Some(thread) if !self.is_own_write(&write) => {
                thread.try_send(LogRequest::Write(write))?;
                self.last_requested = Some(sequence);
            }
            _ => self.own_write = Some(write),
        }
        Ok(())
    }

    /// Whether the node thread should write this batch itself: see the conditions at the top of this file. A
    /// new start of the log needs several syncs, so the log thread writes it.
    fn is_own_write(&self, write: &LogWrite) -> bool {
        let had_large_batch_recently = self.large_batch_memory > 0;
        had_large_batch_recently
            && self.last_requested.is_none()
            && self.pending_reads == 0
            && self.average_write <= SLOW_WRITE
            && self.own_writes_paused_until <= self.clock.now()
            && write.start.is_none()
            && write.entry_bytes() <= OWN_WRITE_BYTES_MAX
            && self.worker.try_lock().is_some_and(|worker| worker.pause() == IDLE)
    }

    /// How long a write takes. `None` with few clients or a slow disk: then a leader should not wait for a
    /// commit.
    pub(super) fn average_write_if_busy(&self) -> Option<Span> {
        (self.large_batch_memory > 0 && self.average_write <= SLOW_WRITE).then_some(self.average_write)
    }

    /// Requests to read entries from the log for a follower.
    ///
    /// # Errors
    ///
    /// See [`LogHandle::write`].
    pub(super) fn read(
        &mut self,
        follower: NodeId,
        first_index: Index,
    ) -> Result<(), Undelivered<LogRequest>> {
        match &self.thread {
            Some(thread) => thread.try_send(LogRequest::Read(follower, first_index))?,
            None => self.worker.lock().add(LogRequest::Read(follower, first_index)),
        }
        self.pending_reads += 1;
        Ok(())
    }

    /// Records that a read is complete. While reads are pending, the node thread leaves writes to the log
    /// thread.
    pub(super) fn read_reported(&mut self) {
        self.pending_reads -= 1;
    }

    /// Records that this write and all earlier ones are durable, and how long their batch took. The node
    /// thread can only take over a write from the log thread when all earlier ones are durable.
    pub(super) fn write_reported(&mut self, ack: WriteAck, duration: Span) {
        let sum = self.average_write.times(AVERAGED_WRITES - 1).0 + duration.0;
        self.average_write = Span(sum / AVERAGED_WRITES);
        self.last_requested = self.last_requested.filter(|last| *last > ack.0);
    }

    /// Executes the node thread's own write, if there is one, and returns the worker's reports. This is the
    /// last step of a turn: the appends to the followers were sent already, so the followers write at the
    /// same time.
    ///
    /// # Errors
    ///
    /// If the disk fails. Writes that it affects are not reported.
    pub(super) fn work(&mut self) -> io::Result<Vec<LogReport>> {
        let mut reports = Vec::new();
        if self.own_write.is_none() && self.thread.is_some() {
            return Ok(reports);
        }
        let began = self.clock.now();
        let mut worker = self.worker.lock();
        if let Some(write) = self.own_write.take() {
            self.last_requested = Some(write.sequence);
            worker.add(LogRequest::Write(write));
        }
        worker.work(&mut |report| reports.push(report))?;
        let is_idle = worker.pause() == IDLE;
        drop(worker);
        let ended = self.clock.now();
        reports.iter_mut().for_each(|report| report.set_duration(ended - began));
        self.own_writes_paused_until = ended + own_write_pause(ended - began);
        if let Some(thread) = self.thread.as_ref().filter(|_| !is_idle) {
            // The log thread does the remaining work: it prepares a segment, or waits until the disk is no
            // longer full. If its mailbox is full, the thread is awake anyway.
            let _ = thread.try_send(LogRequest::Continue);
        }
        Ok(reports)
    }

    /// How long the node thread may wait before it calls [`LogHandle::work`] again; `None` if the log has a
    /// thread.
    pub(super) fn pause(&self) -> Option<Span> {
        self.thread.is_none().then(|| self.worker.lock().pause())
    }
}

/// After the node thread has written a batch itself, which took `duration`: for how long it leaves all writes
/// to the log thread.
fn own_write_pause(duration: Span) -> Span {
    if duration <= STALLED_WRITE { Span(0) } else { duration.times(PAUSE_FACTOR) }
}

#[cfg(test)]
mod tests {
    use quorate_base::identity::{ClusterId, Incarnation};
    use quorate_raft::{Entry, HardState, LogAppend, Payload, Term};
    use quorate_runtime::{Mailbox, mailbox};
    use quorate_storage::disk::SimDisk;
    use quorate_storage::wal::{Identity, LogSizes, create};

    use super::*;

    /// An idle log, and the mailbox of its thread.
    fn handle() -> (LogHandle<SimDisk>, Mailbox<LogRequest>) {
        handle_on(&SimDisk::new())
    }

    fn handle_on(disk: &SimDisk) -> (LogHandle<SimDisk>, Mailbox<LogRequest>) {
        let identity = Identity { cluster: ClusterId(1), node: NodeId(1), incarnation: Incarnation(1) };
        let writer = create(disk.clone(), identity, LogSizes::default()).unwrap();
        let mut worker = LogWorker::new(writer, 1 << 20);
        while worker.pause() < IDLE {
            worker.work(&mut |report| panic!("{report:?}")).unwrap();
        }
        let (thread, requests) = mailbox(1_000, None);
        (LogHandle::new(Arc::new(Mutex::new(worker)), Some(thread), Clock::start()), requests)
    }

    /// Consecutive writes, each given as the number and the size of its entries.
    fn writes(sizes: &[(usize, usize)]) -> Vec<LogWrite> {
        let mut next = Index(1);
        let write = |(sequence, (count, bytes)): (u64, &(usize, usize))| {
            let payload = Payload::Command(vec![7; *bytes].into());
            let entries = vec![Entry { term: Term(1), payload }; *count];
            let first = next;
            next.0 += *count as u64;
            LogWrite {
                sequence: WriteSequence(sequence),
                hard_state: (sequence == 1).then_some(HardState { term: Term(1), vote: None }),
                start: None,
                entries: Some(LogAppend { first, entries, commit: Index(0) }),
                then_send: Vec::new(),
            }
        };
        (1..).zip(sizes).map(write).collect()
    }

    /// Requests these writes, one in each turn. Returns whether the node thread has written each of them.
    fn writes_itself(handle: &mut LogHandle<SimDisk>, sizes: &[(usize, usize)]) -> Vec<bool> {
        let write = |write: LogWrite| {
            let sequence = write.sequence;
            handle.write(write).unwrap();
            let reports = handle.work().unwrap();
            for report in &reports {
                let LogReport::Written { ack, .. } = report else { panic!("{report:?}") };
                assert_eq!(ack.0, sequence);
                handle.write_reported(*ack, Span(0));
            }
            // The disk of the test machine may be slow.
            handle.own_writes_paused_until = Instant(0);
            !reports.is_empty()
        };
        writes(sizes).into_iter().map(write).collect()
    }

    #[test]
    fn the_node_thread_writes_short_batches_if_recent_ones_were_large() {
        let (mut handle, requests) = handle();
        let sizes =
            [[(LARGE_BATCH, 100); 2].as_slice(), &[(1, 100); LARGE_BATCH_MEMORY as usize - 1]].concat();
        assert_eq!(writes_itself(&mut handle, &sizes), vec![true; sizes.len()]);
        assert!(requests.is_empty(), "the log thread is not woken");
    }

    #[test]
    fn the_log_thread_writes_small_batches_and_long_ones() {
        for size in [(LARGE_BATCH - 1, 100), (LARGE_BATCH, OWN_WRITE_BYTES_MAX / LARGE_BATCH + 1)] {
            let (mut handle, requests) = handle();
            assert_eq!(writes_itself(&mut handle, &[size]), [false]);
            assert!(matches!(requests.drain().next(), Some(LogRequest::Write(_))));
        }
    }

    #[test]
    fn a_leader_only_waits_for_a_commit_with_many_clients_and_a_fast_disk() {
        let (mut handle, _requests) = handle();
        assert_eq!(handle.average_write_if_busy(), None);
        writes_itself(&mut handle, &[(LARGE_BATCH, 100)]);
        handle.average_write = SLOW_WRITE;
        assert_eq!(handle.average_write_if_busy(), Some(SLOW_WRITE));
        handle.average_write = SLOW_WRITE + Span(1);
        assert_eq!(handle.average_write_if_busy(), None);
    }

    #[test]
    fn writes_keep_their_order() {
        let (mut handle, requests) = handle();
        assert_eq!(
            writes_itself(&mut handle, &[(1, 100), (LARGE_BATCH, 100), (LARGE_BATCH, 100)]),
            [false; 3]
        );
        let sent: Vec<LogRequest> = requests.drain().collect();
        assert_eq!(sent.len(), 3);
        sent.into_iter().for_each(|request| handle.worker.lock().add(request));
        handle.worker.lock().work(&mut |_| ()).unwrap();
        handle.write_reported(WriteAck(WriteSequence(2)), Span(0));
        assert!(handle.last_requested.is_some(), "the third write was not reported");
        handle.write_reported(WriteAck(WriteSequence(3)), Span(0));
        let next =
            writes(&[(1, 100), (LARGE_BATCH, 100), (LARGE_BATCH, 100), (LARGE_BATCH, 100)]).pop().unwrap();
        handle.write(next).unwrap();
        assert!(matches!(handle.work().unwrap()[..], [LogReport::Written { .. }]));
    }

    #[test]
    fn the_node_thread_does_not_wait_for_the_log_thread() {
        let (mut handle, requests) = handle();
        let worker = Arc::clone(&handle.worker);
        let busy = worker.lock();
        assert_eq!(writes_itself(&mut handle, &[(LARGE_BATCH, 100)]), [false]);
        assert_eq!(requests.drain().count(), 1);
        drop(busy);
    }

    #[test]
    fn the_log_thread_prepares_the_next_segment() {
        let (mut handle, requests) = handle();
        let sizes = [(LARGE_BATCH, 600); 2_000];
        // One of the batches fills the segment, and the next segment has to be prepared.
        let first_sent = writes_itself(&mut handle, &sizes).iter().position(|is_own| !is_own).unwrap();
        assert!(first_sent > 1_500, "batch {first_sent}");
        assert!(matches!(requests.drain().next(), Some(LogRequest::Continue)));
    }

    #[test]
    fn the_node_thread_does_not_write_while_there_are_reads() {
        let (mut handle, requests) = handle();
        handle.read(NodeId(2), Index(1)).unwrap();
        let [first, second] = <[LogWrite; 2]>::try_from(writes(&[(LARGE_BATCH, 100); 2])).unwrap();
        handle.write(first).unwrap();
        assert!(handle.own_write.is_none() && handle.work().unwrap().is_empty());
        let sent: Vec<LogRequest> = requests.drain().collect();
        assert!(matches!(sent[..], [LogRequest::Read(..), LogRequest::Write(_)]));
        sent.into_iter().for_each(|request| handle.worker.lock().add(request));
        handle.worker.lock().work(&mut |_| ()).unwrap();
        handle.write_reported(WriteAck(WriteSequence(1)), Span(0));
        handle.read_reported();
        handle.write(second).unwrap();
        assert!(handle.own_write.is_some());
    }

    #[test]
    fn the_log_thread_retries_a_write_when_the_disk_is_full() {
        let disk = SimDisk::new();
        disk.set_capacity(Some(2 * LogSizes::default().segment_bytes + (64 << 10)));
        let (mut handle, requests) = handle_on(&disk);
        let sizes = vec![(LARGE_BATCH, 1_000); 2_500];
        let mut full = None;
        for write in writes(&sizes) {
            let sequence = write.sequence;
            handle.own_writes_paused_until = Instant(0);
            handle.write(write).unwrap();
            let Some(_) = handle.own_write else { break };
            for report in handle.work().unwrap() {
                match report {
                    LogReport::Written { ack, .. } => handle.write_reported(ack, Span(0)),
                    LogReport::DiskFull => full = Some(sequence),
                    other => panic!("{other:?}"),
                }
            }
        }
        let sequence =
            full.or(handle.last_requested).expect("the disk was full, or the log thread got the write");
        assert_eq!(handle.last_requested, Some(sequence), "later writes must wait");
        assert!(requests.drain().count() > 0, "the log thread has a request");
    }

    #[test]
    fn without_a_log_thread_the_node_thread_does_everything() {
        let (mut handle, _) = handle();
        handle.thread = None;
        assert_eq!(handle.pause(), Some(IDLE));
        assert_eq!(
            writes_itself(&mut handle, &[(1, 100), (LARGE_BATCH, 100), (LARGE_BATCH, OWN_WRITE_BYTES_MAX)]),
            [true; 3]
        );
        handle.read(NodeId(2), Index(1)).unwrap();
        assert_eq!(handle.pause(), Some(Span(0)));
        assert!(matches!(handle.work().unwrap()[..], [LogReport::Read(NodeId(2), Index(1), Some(_))]));
    }

    #[test]
    fn the_log_thread_writes_while_most_writes_are_slow() {
        let (mut handle, _requests) = handle();
        let write = writes(&[(LARGE_BATCH, 100)]).remove(0);
        handle.large_batch_memory = LARGE_BATCH_MEMORY;
        let mut writes_itself_after = |count, duration| {
            (0..count).for_each(|_| handle.write_reported(WriteAck(WriteSequence(0)), duration));
            handle.is_own_write(&write)
        };
        let (fast, slow) = (Span(300), Span::milliseconds(5));
        assert!(writes_itself_after(20, fast));
        assert!(writes_itself_after(1, slow), "one slow write is no slow disk");
        assert!(!writes_itself_after(4, slow));
        assert!(writes_itself_after(8, fast));
    }

    #[test]
    fn after_a_stalled_write_the_log_thread_writes_everything() {
        assert_eq!(own_write_pause(STALLED_WRITE), Span(0));
        assert_eq!(own_write_pause(Span::milliseconds(100)), Span::milliseconds(5_000));
        let (mut handle, _requests) = handle();
        handle.own_writes_paused_until = handle.clock.now() + Span::milliseconds(3_600_000);
        handle.write(writes(&[(LARGE_BATCH, 100)]).remove(0)).unwrap();
        assert!(handle.own_write.is_none());
    }
}
