//! Large commands, which other threads execute, so that other clients do not wait for them.
//!
//! * **A read** waits for its read index as usual. Then its keys are copied, and a job executes it. KEYS
//!   needs all keys, so this thread executes it in steps.
//! * **A write** waits on the leader until the earlier entries are applied. Then a job computes its result,
//!   and only after that the leader appends it to the log. Meanwhile, other writes to the same keys are held
//!   back, so that the result is still valid when the entry is applied. All other requests continue.
//! * **A committed entry without a valid result** gets a job, too, and later entries wait for it. That is the
//!   usual case on a follower, which continues to store and acknowledge entries, and forwards the reads of
//!   its clients to the leader.
//!
//! There is at most one job of each kind at a time.
//!
//! # Known limitations
//!
//! * Only writes that name a key are held back. If the key expires, or a script changes it without declaring
//!   it, the entry needs a second job on the leader, and all requests wait for that.
//! * A large read keeps its permit for a long reply while it waits for the reads before it.

use std::collections::{BTreeSet, VecDeque};
use std::mem;

use quorate_base::contain::contain;
use quorate_base::limits::UNAPPLIED_BYTES_MAX;
use quorate_base::time::{Now, Span};
use quorate_commands::{Batch, Commands, Encoding, KeyListing, large};
use quorate_raft::Index;
use quorate_store::{Database, Key, Precomputed, Store, Value};

use super::Replica;
use super::events::{Job, Output, Purpose, Reply, ReplyTo, Request, Response};
use super::resources::WaitReason;

/// The speed that the estimates of [`large::steps`] assume.
const STEPS_PER_MICROSECOND: u64 = 100;

/// When the replies to writes have reached this size, in bytes, the next turn applies the other entries.
const WRITE_REPLY_BYTES_PER_TURN: usize = 4 << 20;

/// The results of a job, until their log entry is applied.
#[derive(Debug)]
struct EntryResults {
    index: Index,
    results: Vec<Precomputed>,
    /// Whether the job has begun directly before the entry. Then the entry gets no further job, even if some
    /// results are outdated: that one would have the same results.
    is_final: bool,
}

/// A confirmed read whose first command is large.
#[derive(Debug)]
struct LargeRead {
    reply_to: ReplyTo,
    batch: Batch,
    reply_bytes_max: usize,
    /// The last entry that was applied when the permissions were checked and the keys were copied.
    index: Index,
    work: ReadWork,
}

/// How a large read is executed.
#[derive(Debug)]
enum ReadWork {
    /// By this job, which has not begun.
    Waiting(large::Job),
    /// By a job that has begun.
    Running,
    /// By this thread, with one step in each turn.
    Listing(KeyListing),
}

/// The job for a write that is not in the log yet. The write may have been rejected since the job began.
#[derive(Debug, Default)]
enum ProposalJob {
    #[default]
    None,
    Running,
    /// The next turn appends the write. Results arrive before a turn reads the clock, so after a pause of the
    /// process an entry would get an old timestamp there.
    Done(Vec<Precomputed>),
}

/// The large commands in progress.
#[derive(Debug, Default)]
pub struct LargeCommands {
    /// The reads in the order of their jobs.
    reads: VecDeque<LargeRead>,
    /// Replies to such reads, with their [`LargeRead::index`].
    read_replies: Vec<(Index, Reply)>,
    /// The large write that is not in the log yet.
    write: Option<(ReplyTo, Request)>,
    /// The keys of the large write.
    keys: BTreeSet<(Database, Key)>,
    /// The entry that must be applied before its job begins. `None` once the job has begun.
    awaited_entry: Option<Index>,
    proposal_job: ProposalJob,
    /// Whether the next committed entry waits for a job.
    pub is_stalled: bool,
    results: Vec<EntryResults>,
    jobs: Vec<Job>,
    /// The estimated steps of the commands that this thread has executed in this turn.
    pub(super) turn_steps: usize,
    /// The size of the replies to writes in this turn, in bytes.
    turn_reply_bytes: usize,
}

impl LargeCommands {
    /// Counts replies to a write, which stay in memory at least until the end of the turn.
    pub(super) fn count_replies(&mut self, values: &[Value]) {
        self.turn_reply_bytes += values.iter().map(Value::size).sum::<usize>();
    }

    /// Whether the next entries must wait until the ports have got these replies.
    pub(super) fn has_many_replies(&self) -> bool {
        self.turn_reply_bytes >= WRITE_REPLY_BYTES_PER_TURN
    }

    /// The number of requests that wait for a job.
    pub(super) fn request_count(&self) -> usize {
        self.reads.len() + usize::from(self.has_write())
    }

    /// Whether a large read has its keys as they were earlier.
    pub(super) fn has_read(&self) -> bool {
        !self.reads.is_empty()
    }

    /// Whether a large write is not in the log yet.
    pub(super) fn has_write(&self) -> bool {
        self.write.is_some()
    }

    fn take_write(&mut self) -> Option<(ReplyTo, Request)> {
        self.keys.clear();
        self.awaited_entry = None;
        self.write.take()
    }

    /// Whether another thread executes a command.
    pub fn has_job(&self) -> bool {
        self.is_stalled || self.has_read() || !matches!(self.proposal_job, ProposalJob::None)
    }

    /// The memory of the results that wait for their log entries, in bytes.
    #[doc(hidden)]
    pub fn result_bytes(&self) -> usize {
        self.results.iter().flat_map(|entry| &entry.results).map(|result| result.kept_bytes).sum()
    }

    /// Whether KEYS is in progress. Then [`LargeCommands::note_change`] must be called.
    pub(super) fn is_listing_keys(&self) -> bool {
        matches!(self.reads.front(), Some(LargeRead { work: ReadWork::Listing(_), .. }))
    }

    /// Tells KEYS in progress that a key has changed. `None`: all keys have.
    pub(super) fn note_change(&mut self, store: &Store, key: Option<&Key>) {
        if let Some(LargeRead { work: ReadWork::Listing(listing), .. }) = self.reads.front_mut() {
            listing.note_change(store, key);
        }
    }

    /// Whether the next turn has work for the first read.
    pub(super) fn can_continue_read(&self) -> bool {
        self.reads.front().is_some_and(|read| !matches!(read.work, ReadWork::Running))
    }

    /// Begins the job for the first read, or does a step of its listing.
    fn continue_read(&mut self, store: &Store) {
        let Some(LargeRead { batch, work, reply_bytes_max, .. }) = self.reads.front_mut() else { return };
        if let ReadWork::Listing(listing) = work {
            let mut first = batch.commands().next().expect("it has a command");
            first.limit_reply(*reply_bytes_max);
            let _encoding = Encoding::begin(batch, &first);
            let value = listing.step(store, &first);
            drop(first);
            if let Some(value) = value {
                self.end_read(value);
            }
        } else if let ReadWork::Waiting(job) = mem::replace(work, ReadWork::Running) {
            self.jobs.push(Job::Execute(Purpose::Read, job));
        }
    }

    /// Replies to the first read.
    fn end_read(&mut self, value: Value) {
        let LargeRead { reply_to, batch, index, .. } = self.reads.pop_front().expect("a read is in progress");
        let response = Response::to_first(vec![value], &batch);
        self.read_replies.push((index, Reply { reply_to, response }));
    }

    /// Passes unused results and replies to another thread, which drops them. They can be so large that
    /// freeing them here would delay other clients.
    pub(super) fn free(&mut self, results: Vec<Precomputed>, replies: Vec<Value>) {
        if !results.is_empty() || !replies.is_empty() {
            self.jobs.push(Job::Free(results, replies));
        }
    }

    /// Whether these commands must wait for the large write: they are large themselves, or name one of its
    /// keys, so that they could invalidate the result of its job.
    pub(super) fn holds_back(&self, store: &Store, batch: &Batch) -> bool {
        if !self.has_write() {
            return false;
        }
        let mut has_conflict = contain(|| large::first_part(store, batch).is_large).unwrap_or(true);
        for invocation in batch.commands() {
            large::visit_keys(&invocation, &mut |database, key| {
                has_conflict |= self.keys.contains(&(database, key));
            });
        }
        has_conflict
    }
}

impl Replica {
    /// Copies the keys for a confirmed read whose first command is large. However long the read waits for its
    /// job, it sees the keys and the permissions of this moment.
    pub(super) fn add_large_read(&mut self, reply_to: ReplyTo, batch: Batch, reply_bytes_max: usize) {
        let mut first = batch.commands().next().expect("it has a command");
        first.limit_reply(reply_bytes_max);
        let work = match KeyListing::of(&first) {
            Some(listing) => ReadWork::Listing(listing),
            None => ReadWork::Waiting(large::Job::of_read(&self.store, &first)),
        };
        drop(first);
        let index = self.raft.status().applied;
        self.large.reads.push_back(LargeRead { reply_to, batch, reply_bytes_max, index, work });
    }

    /// Keeps a write whose first command is large, until a job has computed its result.
    pub(super) fn prepare_large_write(&mut self, now: Now, reply_to: ReplyTo, request: Request) {
        if self.large.has_write() {
            // The clock has advanced since the admission, and has changed the estimate.
            return self.wait(now, WaitReason::Job, reply_to, request);
        }

        let keys = &mut self.large.keys;
        if let Some(first) = request.batch.commands().next() {
            large::visit_keys(&first, &mut |database, key| keys.extend([(database, key)]));
        }
        self.large.awaited_entry = Some(self.raft.status().last.index);
        self.large.write = Some((reply_to, request));
    }

    /// Whether the job for the large write can begin: all entries before the write are applied, and no job of
    /// an earlier write is still running.
    pub(super) fn can_begin_large_write(&self) -> bool {
        let is_applied = |index| index <= self.raft.status().applied;
        matches!(self.large.proposal_job, ProposalJob::None)
            && self.large.awaited_entry.is_some_and(is_applied)
    }

    /// Advances the *large write*: a slow command whose result a job on another thread computes before the
    /// leader appends it. There is at most one. Its job begins when the log is applied up to `awaited_entry`,
    /// which is then cleared. The write is appended when the job is done.
    ///
    /// If this replica does not lead any more, the write is returned to the client's node.
    pub(super) fn continue_large_write(&mut self, now: Now) {
        if let ProposalJob::Done(results) = &mut self.large.proposal_job {
            let results = mem::take(results);
            self.large.proposal_job = ProposalJob::None;
            if self.large.has_write() && self.large.awaited_entry.is_none() {
                self.propose_large_write(now, results);
            } else {
                // The job's write was rejected meanwhile. A write that still awaits an entry is a later one.
                self.large.free(results, Vec::new());
            }
        }

        let Some((_, request)) = &self.large.write else { return };
        if !self.raft.is_leader() || !self.is_serving() {
            let (reply_to, request) = self.large.take_write().expect("a write waits");
            self.reply(reply_to, Response::NotLeader(request));
        } else if self.can_begin_large_write() {
            self.large.awaited_entry = None;

            // Only the first command of the request is the large one.
            match large::Job::of_entry(&self.store, request.batch.commands().take(1)) {
                Some(job) => {
                    self.large.proposal_job = ProposalJob::Running;
                    self.large.jobs.push(Job::Execute(Purpose::Proposal, job));
                }

                // The command needs no job after all.
                None => self.propose_large_write(now, Vec::new()),
            }
        }
    }

    /// Appends the large write to the log, and keeps its results until the entry is applied.
    fn propose_large_write(&mut self, now: Now, results: Vec<Precomputed>) {
        let (reply_to, request) = self.large.take_write().expect("a write waits");
        let index = if self.can_propose_writes(now) {
            self.write(now, reply_to, request, 1)
        } else {
            self.reply(reply_to, Response::NotLeader(request));
            None
        };
        match index {
            Some(index) => self.large.results.push(EntryResults { index, results, is_final: false }),
            None => self.large.free(results, Vec::new()),
        }
    }

    /// Whether a committed entry can be applied now, if it may have *large* commands: those that take so long
    /// that a job on another thread computes their results. If a job has left valid results for the entry,
    /// passes them to the store. If the entry needs a job, begins one, stops the execution of entries, and
    /// returns `false`.
    ///
    /// *Steps* are the estimated work of a command.
    pub(super) fn prepare_entry(&mut self, index: Index, commands: Commands<'_>) -> bool {
        if self.use_job_results(index, commands) {
            return true;
        }

        let mut total: usize = 0;
        let mut has_large = false;
        for steps in commands.map(|invocation| large::steps(&self.store, &invocation)) {
            total = total.saturating_add(steps);
            has_large = has_large || large::is_large(steps);
        }

        // While a job runs, committed entries pile up in memory. So a node that is too far behind executes
        // the entry on this thread instead, which also slows down the leader.
        let may_stall = has_large && self.raft.committed_bytes_from(index) <= UNAPPLIED_BYTES_MAX;
        if may_stall && let Some(job) = large::Job::of_entry(&self.store, commands) {
            self.large.jobs.push(Job::Execute(Purpose::Entry(index), job));
            self.large.is_stalled = true;
            self.limit_execution();
            return false;
        }

        // This thread executes the entry.
        self.large.turn_steps = self.large.turn_steps.saturating_add(total);
        true
    }

    /// Passes to the store the results that a job on another thread has computed for the entry at `index`.
    /// Returns `false` if there are none, or if they are outdated.
    fn use_job_results(&mut self, index: Index, commands: Commands<'_>) -> bool {
        let Some(position) = self.large.results.iter().rposition(|found| found.index == index) else {
            return false;
        };
        let EntryResults { results, is_final, .. } = self.large.results.swap_remove(position);

        // `is_final`: the job began when all earlier entries were applied, so another job would have the same
        // results. Other results are from before the proposal, and an entry may have changed the keys since.
        if !is_final && !large::are_current(&self.store, &results, commands) {
            self.large.free(results, Vec::new());
            return false;
        }

        // A restart must execute the entry again, without these results. So the job's estimated time is added
        // to `entry_time`, which triggers snapshots.
        for invocation in commands {
            let steps = u32::try_from(large::steps(&self.store, &invocation)).unwrap_or(u32::MAX);
            self.entry_time.add(Span(u64::from(steps) / STEPS_PER_MICROSECOND));
        }
        *self.store.precomputed_mut() = results;
        true
    }

    /// Handles the results of a job.
    pub fn job_done(&mut self, purpose: Purpose, mut results: Vec<Precomputed>) {
        match purpose {
            Purpose::Read => {
                let value = large::finish_read(&self.store, results.pop().expect("a read has one result"));
                self.large.end_read(value);
            }
            Purpose::Proposal => self.large.proposal_job = ProposalJob::Done(results),
            Purpose::Entry(index) => {
                self.large.results.push(EntryResults { index, results, is_final: true });
                self.large.is_stalled = false;
                self.limit_execution();
            }
        }
    }

    /// Handles a panic in a job, which executes a large command on another thread. `cause` is the message of
    /// the panic. The job has worked on copies, so the store is intact.
    pub fn job_failed(&mut self, purpose: Purpose, cause: String) {
        match purpose {
            // The job was for the first command of the oldest large read. Only that command gets the error;
            // the others are returned to be sent again.
            Purpose::Read => {
                let first = self.large.reads.front().expect("a read is in progress").batch.first(1);
                let mut errors = self.request_failed(first.commands(), cause);
                self.large.end_read(errors.remove(0));
            }

            // The job was for a write that is not in the log yet. That write gets the error, unless it was
            // rejected meanwhile. A write with an `awaited_entry` is a later one, whose job has not begun.
            Purpose::Proposal => {
                self.large.proposal_job = ProposalJob::Done(Vec::new());
                if self.large.awaited_entry.is_none()
                    && let Some((reply_to, request)) = self.large.take_write()
                {
                    self.reply_with_failure(reply_to, &request.batch, cause);
                }
            }

            // A committed entry cannot be refused, so the replica halts (R33).
            Purpose::Entry(index) => {
                // This ends the wait for the job.
                self.job_done(purpose, Vec::new());
                // A snapshot may have replaced the entry.
                if self.raft.status().applied.next() == index {
                    self.fail(cause);
                }
            }
        }
    }

    /// The end of a turn for *large* commands, which take so long that they run as jobs on other threads.
    /// Starts or continues the oldest large read, and moves new jobs and the replies to large reads to
    /// `output`.
    pub(super) fn end_large_turn(&mut self, output: &mut Output) {
        let applied = self.raft.status().applied;
        if self.is_serving()
            && let Err(cause) = contain(|| self.large.continue_read(&self.store))
        {
            self.job_failed(Purpose::Read, cause);
        }

        // Results for an index that is applied are left over: a snapshot or another leader has replaced their
        // entry. They can be large, so a job frees them.
        let unused = self.large.results.extract_if(.., |results| results.index <= applied);
        self.large.jobs.extend(unused.map(|unused| Job::Free(unused.results, Vec::new())));

        // After waiting for a job, a turn gets only a limited amount of committed entries. That limit ends
        // when the store has caught up.
        if !self.is_execution_stalled() && !self.raft.has_unapplied() {
            self.raft.limit_committed(usize::MAX);
        }

        self.large.turn_reply_bytes = 0;
        output.jobs.append(&mut self.large.jobs);
        output.read_replies.append(&mut self.large.read_replies);
    }

    /// Whether there may be [`Replica::delayed_requests`].
    pub fn has_delayed_requests(&self) -> bool {
        self.large.request_count() > 0 || self.are_entries_delayed() || !self.resources.queue.is_empty()
    }

    /// The requests that wait for a job, for memory or for a snapshot. Their clients must not get a timeout.
    pub fn delayed_requests(&self) -> Vec<&ReplyTo> {
        let mut delayed: Vec<&ReplyTo> = self.large.reads.iter().map(|read| &read.reply_to).collect();
        delayed.extend(self.large.write.iter().map(|(reply_to, _)| reply_to));
        delayed.extend(self.resources.queue.recipients());
        if self.are_entries_delayed() {
            delayed.extend(self.pending_writes.recipients());
            delayed.extend(self.pending_reads.iter().map(|read| &read.reply_to));
        }
        delayed
    }

    /// Whether the entries in the log have a reason to be executed late.
    fn are_entries_delayed(&self) -> bool {
        self.is_execution_stalled() || self.are_commits_delayed
    }
}
