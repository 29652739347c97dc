//! Writes the RDB file at SAVE and BGSAVE, at the points of the setting `save`, and at a clean stop.
//!
//! A running node takes a snapshot, which another thread converts. If that is impossible, and at the stop,
//! the node thread writes the file from the store.
//!
//! A node with peers can lack acknowledged writes, so it catches up before each save. At shutdown, it saves
//! only on request. If the other nodes keep running, the file is soon outdated. If they shut down, too, the
//! node has no majority from which to get a read index.
//!
//! A file that changes while the node runs is no restore. The node checks the files at each step and
//! before it confirms a write, and renews the note, so that the next start knows that, even after a kill.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use log::{info, warn};
use quorate_base::time::{Instant, Now, Span};
use quorate_commands::{Condition, SavePoint, SharedModes, SharedStatistics, StandIn, update_rdb_saves};
use quorate_node::{DiskSpace, Node};
use quorate_raft::Index;
use quorate_runtime::file_call;
use quorate_store::Database;

use super::output::{Target, shares_disk};
use super::volume::{ReplacedServer, Stop, Volume};
use crate::data_directory::{SNAPSHOT_DIRECTORY, space};

/// The time between two steps while a file is being written, and at other times.
const BUSY_INTERVAL: Span = Span::milliseconds(5);
const IDLE_INTERVAL: Span = Span::milliseconds(100);

/// After a failure, the setting `save` has no effect for this time.
const FAILURE_PAUSE: Span = Span::milliseconds(60_000);

/// How long a node with peers tries to catch up for the save at its stop.
const STOP_DELAY_MAX: Span = Span::milliseconds(10_000);

const NOT_CURRENT: &str = "this node may lack writes, because it is behind or reaches no majority";

/// A value in a snapshot may have the free memory divided by this: it is read, loaded and encoded.
const VALUE_DIVISOR: usize = 4;

/// How a node takes the place of Redis.
#[derive(Debug)]
pub struct Replacement {
    /// The files.
    pub volume: Volume,
    /// The server for which the files are written.
    pub server: ReplacedServer,
    /// Whether the node has no peers.
    pub is_alone: bool,
    /// Whether the node stops as soon as it has its data.
    pub saves_only: bool,
    /// The setting `save`.
    pub save_points: Vec<SavePoint>,
    /// Whether that setting comes from a directive, and is not the default.
    pub has_save_directive: bool,
    /// The value of [`StandIn::saves_at_stop`] after SIGTERM.
    pub saves_at_sigterm: Option<bool>,
    /// The value of [`StandIn::saves_at_stop`] after SIGINT.
    pub saves_at_sigint: Option<bool>,
    /// See [`StandIn::renamed`].
    pub renamed: Vec<[Vec<u8>; 2]>,
    /// The directive `databases`.
    pub databases: usize,
    /// For CONFIG GET and INFO.
    pub process: ProcessFiles,
}

/// How the process of `redis-server` runs, and its files beside those with data.
#[derive(Debug)]
pub struct ProcessFiles {
    /// The configuration file on the command line.
    pub config_file: Option<PathBuf>,
    /// `aclfile`
    pub acl_file: Option<PathBuf>,
    /// `logfile`
    pub log_file: Option<PathBuf>,
    /// `pidfile`, if it was written.
    pub pid_file: Option<PathBuf>,
    /// `daemonize`
    pub is_daemon: bool,
}

/// The part of the event loop that writes the file.
pub(crate) struct RdbSaver {
    setup: Replacement,
    modes: SharedModes,
    statistics: SharedStatistics,
    save: Option<Save>,
    /// Set when a node with peers is told to save and stop.
    stop_delay: Option<StopDelay>,
    next_step: Instant,
    /// When the last save has ended, or the node was started.
    ended_at: Instant,
    /// The end of the log at the start. Before it is applied, the store can lack confirmed writes.
    recovered: Index,
    /// The revision of the keys after the last turn.
    revision: u64,
    /// The inode, size and time of each file when the note was renewed.
    noted: [Option<(u64, u64, i64, i64)>; 3],
    /// Whether one of them was of another program. It may still be growing, so writes cause no checks.
    has_foreign_file: bool,
    /// The size of the keys for which the disk has had room beside the file, in bytes.
    checked_key_bytes: u64,
}

/// A save in progress.
struct Save {
    /// The number of the last request that it fulfils.
    request: u64,
    /// The changes that the previous file lacks, and this one has.
    changes: u64,
    /// Whether no client has requested it.
    is_automatic: bool,
    stage: SaveStage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum StopDelay {
    Until(Instant),
    CaughtUp,
}

enum SaveStage {
    /// The node waits for the writes that its cluster has confirmed.
    CatchUp,
    /// A snapshot must include this entry.
    Snapshot(Index),
    /// A thread converts the snapshot, until the flag is set.
    Conversion(JoinHandle<io::Result<()>>, Arc<AtomicBool>),
}

impl RdbSaver {
    /// Called before the first turn of the node.
    pub(crate) fn start(setup: Replacement, node: &Node, now: Now) -> io::Result<RdbSaver> {
        let (volume, modes) = (&setup.volume, node.ports.redis.state().modes);
        let mut stand_in = quorate_commands::stand_in_with_databases(setup.databases);
        stand_in.directory = volume.directory.display().to_string();
        stand_in.file_name = volume.name(&volume.dump);
        stand_in.is_valkey = setup.server.is_valkey;
        stand_in.renamed.clone_from(&setup.renamed);
        stand_in.save_points = setup.save_points.clone().into();
        stand_in.saved_at = now.wall.into();
        stand_in.changes = u64::from(volume.last_stop() != Some(Stop::Saved)).into();
        modes.stand_in.get_or_init(|| stand_in);

        volume.begin()?;
        Ok(RdbSaver {
            setup,
            modes,
            statistics: node.ports.redis.state().statistics,
            save: None,
            stop_delay: None,
            next_step: now.monotonic,
            ended_at: now.monotonic,
            recovered: node.group.status().last.index,
            revision: revision(node),
            noted: [None; 3],
            has_foreign_file: false,
            checked_key_bytes: 0,
        })
    }

    fn shared(&self) -> &StandIn {
        self.modes.stand_in.get().expect("it was set at the start")
    }

    /// When [`RdbSaver::after_turn`] has work.
    pub(crate) fn deadline(&self) -> Instant {
        self.next_step
    }

    /// Counts the changes, and begins or continues a save.
    pub(crate) fn after_turn(&mut self, now: Now, node: &mut Node) {
        let status = node.group.status();
        if status.applied < status.last.index && !self.has_foreign_file || now.monotonic >= self.next_step {
            file_call(|| self.watch_files());
        }

        let changes = revision(node).saturating_sub(self.revision);
        if changes > 0 {
            self.revision += changes;
            self.shared().changes.update(|earlier| earlier + changes);
        }
        self.follow_append_only();
        if now.monotonic < self.next_step && self.save.is_some() == self.shared().is_saving() {
            return;
        }
        if self.setup.saves_only && !node.is_shutting_down() {
            let has_caught_up = node.group.status().applied > self.recovered;
            self.modes.wants_shutdown.set(has_caught_up || !self.setup.is_alone || !is_serving(now, node));
        }
        match self.save.take() {
            Some(save) => self.advance(save, now, node),
            None if self.stop_delay.is_some() => {}
            None => self.begin_if_due(now, node),
        }
        let is_busy = self.shared().is_saving() || self.setup.saves_only;
        self.next_step = now.monotonic + if is_busy { BUSY_INTERVAL } else { IDLE_INTERVAL };
    }

    /// After `CONFIG SET appendonly yes`, a Redis may get a configuration with which it ignores the RDB file.
    fn follow_append_only(&mut self) {
        let volume = &mut self.setup.volume;
        if !volume.is_append_only && self.modes.internals.borrow().contains_key("appendonly") {
            volume.is_append_only = true;
            if let Err(error) = file_call(|| volume.place_guard()) {
                warn!("cannot write {}: {error}", volume.append_only_file.display());
            }
        }
    }

    /// Renews the note if a file has changed.
    fn watch_files(&mut self) {
        let volume = &self.setup.volume;
        let stamp = |file: fs::Metadata| (file.ino(), file.len(), file.ctime(), file.ctime_nsec());
        let stamps = volume.files().map(|path| path.metadata().ok().filter(fs::Metadata::is_file).map(stamp));
        if stamps == self.noted {
            return;
        }

        self.noted = stamps;
        volume.renew_note();

        let foreign = volume.files().into_iter().find(|it| it.is_file() && !volume.owns(it).unwrap_or(false));
        if let Some(path) = foreign.filter(|_| !self.has_foreign_file) {
            warn!("{} will not be loaded. To restore it, copy it there after a stop", path.display());
        }
        self.has_foreign_file = foreign.is_some();
    }

    /// Deletes the RDB file, if this node wrote it, when the disk is too full for a snapshot of the data.
    fn release_space(&mut self, key_bytes: u64) {
        let (volume, needed) = (&self.setup.volume, DiskSpace::room_for(key_bytes));
        if key_bytes <= self.checked_key_bytes + self.checked_key_bytes / 64 {
            return;
        }
        self.checked_key_bytes = key_bytes;
        if (1..needed).contains(&space::measure(&volume.data, needed).room())
            && shares_disk(volume)
            && volume.owns(&volume.dump).unwrap_or(false)
            && fs::remove_file(&volume.dump).is_ok()
        {
            let text = format!("deleted {}, because the node needs its disk space", volume.dump.display());
            warn!("{text}");
            self.shared().error.replace(Some(text));
        }
    }

    fn begin_if_due(&mut self, now: Now, node: &mut Node) {
        file_call(|| self.release_space(key_bytes(node)));
        let (shared, age) = (self.shared(), now.monotonic - self.ended_at);
        let (changes, is_automatic) = (shared.changes.get(), !shared.is_saving());
        let is_reached = |it: &SavePoint| age.0 / 1_000_000 >= it.seconds && changes >= it.changes.max(1);
        let may_try = shared.error.borrow().is_none() || age >= FAILURE_PAUSE;
        if shared.file_name.is_empty() {
            shared.finished.set(shared.requested.get());
        } else if !is_automatic || may_try && shared.save_points.borrow().iter().any(is_reached) {
            self.save = Some(Save {
                request: shared.request_save(),
                changes,
                is_automatic,
                stage: SaveStage::CatchUp,
            });
            self.checked_key_bytes = key_bytes(node);
            update_rdb_saves(&self.statistics.borrow(), |times| times.begin(now.monotonic));
        }
    }

    fn catch_up(&self, now: Now, node: &mut Node) -> io::Result<SaveStage> {
        let is_current = if self.setup.is_alone { Some(true) } else { node.catch_up_for_save(now) };
        match is_current {
            None => Ok(SaveStage::CatchUp),
            Some(false) => Err(io::Error::other(NOT_CURRENT)),
            Some(true) => {
                node.request_snapshot(now);
                Ok(SaveStage::Snapshot(node.group.status().applied))
            }
        }
    }

    fn advance(&mut self, save: Save, now: Now, node: &mut Node) {
        let Save { request, changes, is_automatic, stage } = save;
        let next = match stage {
            SaveStage::CatchUp => self.catch_up(now, node).map(Some),
            SaveStage::Snapshot(index) => self.await_snapshot(index, now, node).map(Some),
            SaveStage::Conversion(thread, _) if thread.is_finished() => {
                thread.join().expect("a panic ends the process").map(|()| None)
            }
            stage @ SaveStage::Conversion(..) => Ok(Some(stage)),
        };
        // A member that pauses can cause an election, so it does so only for a client.
        let may_pause = self.setup.is_alone || !is_automatic;
        let result = match next {
            Ok(Some(stage)) => return self.save = Some(Save { request, changes, is_automatic, stage }),
            Err(error) if error.kind() == io::ErrorKind::Interrupted && may_pause => {
                warn!("clients wait while the RDB file is written: {error}");
                let target = self.target(key_bytes(node));
                let written =
                    self.check_store(now, node).and_then(|()| target.write_store(node.group.store()));
                complete(&target.volume, written, false)
            }
            ended => ended.map(drop),
        };
        file_call(|| self.watch_files());
        self.ended_at = now.monotonic;
        let shared = self.shared();
        if result.is_ok() {
            update_rdb_saves(&self.statistics.borrow(), |times| times.complete(now.monotonic));
            shared.saved_at.set(now.wall);
            shared.changes.update(|all| all - changes);
        }
        shared.error.replace(result.err().map(|error| self.describe(&error)).inspect(|it| warn!("{it}")));
        shared.finished.set(request);
    }

    fn await_snapshot(&self, index: Index, now: Now, node: &mut Node) -> io::Result<SaveStage> {
        self.check_store(now, node)?;
        let (newest, snapshots) = (node.group.status().snapshot, node.info(now).persistence);
        if newest < index {
            if snapshots.has_failed_to_save {
                return Err(io::Error::other("the disk has no space for a snapshot"));
            } else if !snapshots.is_taking_snapshot {
                node.request_snapshot(now);
            }
            return Ok(SaveStage::Snapshot(index));
        }
        let (target, value_bytes_max) =
            (self.target(key_bytes(node)), node.group.pool().spare() / VALUE_DIVISOR);
        let flag = Arc::new(AtomicBool::new(false));
        let is_cancelled = Arc::clone(&flag);
        let thread = thread::Builder::new().name("rdb file".to_owned()).spawn(move || {
            let missing = || io::Error::new(io::ErrorKind::Interrupted, "the snapshot was deleted");
            let snapshot = open_snapshot(&target.volume, newest).ok_or_else(missing)?;
            let written = target.write_snapshot(&snapshot, value_bytes_max, &is_cancelled);
            crate::allocator::return_own_memory();
            complete(&target.volume, written, false)
        })?;
        Ok(SaveStage::Conversion(thread, flag))
    }

    /// Fails if the store must not get into a file.
    fn check_store(&self, now: Now, node: &mut Node) -> io::Result<()> {
        let has_recovered = !self.setup.is_alone || node.group.status().applied >= self.recovered;
        match has_recovered && is_serving(now, node) {
            true => Ok(()),
            false => Err(io::Error::other("this node has not executed its log")),
        }
    }

    fn target(&self, key_bytes: u64) -> Target {
        Target { volume: self.setup.volume.clone(), server: self.setup.server.clone(), key_bytes }
    }

    fn describe(&self, error: &io::Error) -> String {
        format!("cannot save {}: {error}", self.setup.volume.dump.display())
    }

    /// The process has got SIGINT, or else SIGTERM.
    pub(crate) fn record_signal(&self, is_sigint: bool) {
        let configured = if is_sigint { self.setup.saves_at_sigint } else { self.setup.saves_at_sigterm };
        self.shared().saves_at_stop.update(|chosen| chosen.or(configured));
    }

    fn saves_at_stop(&self) -> Option<bool> {
        if self.setup.saves_only { Some(true) } else { self.shared().saves_at_stop.get() }
    }

    /// Postpones a shutdown to the next turn while a node with peers catches up for its last save. Returns
    /// whether it has done so.
    pub(crate) fn postpone_stop(&mut self, now: Now, node: &mut Node) -> bool {
        if self.setup.is_alone || self.saves_at_stop() != Some(true) {
            return false;
        }
        let delay = self.stop_delay.get_or_insert(StopDelay::Until(now.monotonic + STOP_DELAY_MAX));
        // The wait of a save has begun too early for the stop.
        let may_ask = !matches!(self.save, Some(Save { stage: SaveStage::CatchUp, .. }))
            && node.group.status().leader.is_some();
        if may_ask && node.catch_up_for_save(now) == Some(true) {
            *delay = StopDelay::CaughtUp;
        }
        let is_postponed = matches!(*delay, StopDelay::Until(end) if now.monotonic < end);
        self.modes.wants_shutdown.set(is_postponed);
        self.next_step = self.next_step.min(now.monotonic + BUSY_INTERVAL);
        is_postponed
    }

    /// Whether the user has asked for a file, so that a stop without one is a failure.
    fn is_file_required(&self) -> bool {
        let points = self.shared().save_points.borrow();
        let are_chosen = self.setup.has_save_directive || *points != self.setup.save_points;
        self.saves_at_stop().unwrap_or(self.setup.volume.is_append_only || are_chosen && !points.is_empty())
    }

    /// Called after the last turn of a node that has shut down.
    pub(crate) fn stop(mut self, now: Now, node: &mut Node) -> io::Result<()> {
        if let Some(Save { stage: SaveStage::Conversion(thread, is_cancelled), .. }) = self.save.take() {
            is_cancelled.store(true, Ordering::Relaxed);
            // No client waits for the result any more.
            drop(thread.join());
        }
        self.watch_files();
        if !self.setup.is_alone && self.saves_at_stop() != Some(true) {
            info!("a node with peers writes no files for Redis at its stop; REDIS_SAVE_ONLY=yes does");
            return Ok(());
        }
        let saved = self.save_last(now, node);
        self.watch_files();
        let Err(error) = saved else { return Ok(()) };
        let (cause, data) = (self.describe(&error), self.setup.volume.data.display());
        let text = format!("{cause}. The data in {data} is intact, but a Redis would not have it");
        if self.is_file_required() {
            return Err(io::Error::other(text));
        }
        warn!("{text}");
        Ok(())
    }

    fn save_last(&self, now: Now, node: &mut Node) -> io::Result<()> {
        let volume = &self.setup.volume;
        if !self.setup.is_alone && self.stop_delay != Some(StopDelay::CaughtUp) {
            return Err(io::Error::other(NOT_CURRENT));
        }
        if self.setup.saves_only && volume.dump.is_dir() && !volume.is_append_only {
            return Err(io::Error::other("dbfilename names no file"));
        }

        let saves = self.saves_at_stop() != Some(false) && (volume.is_append_only || !volume.dump.is_dir());
        if saves {
            self.check_store(now, node)?;
            // The file may take the space for snapshots: the next start deletes it then.
            complete(volume, self.target(0).write_store(node.group.store()), true)?;
        }

        if self.setup.is_alone
            && let Err(error) = volume.mark_stop(saves)
        {
            warn!("cannot record the stop, so the next start would refuse a restore: {error}");
        }
        Ok(())
    }
}

/// Publishes a file that was written for these servers, or removes what a failure has left.
fn complete(volume: &Volume, written: io::Result<&str>, is_last: bool) -> io::Result<()> {
    let published = written.and_then(|readers| volume.publish(is_last).map(|()| readers));
    let readers = published.inspect_err(|_| volume.remove_unfinished())?;
    info!("DB saved on disk: {}, for at least {readers}", volume.dump.display());
    Ok(())
}

/// Opens the snapshot that ends with this entry; see docs/internals/disk-format.md.
fn open_snapshot(volume: &Volume, last: Index) -> Option<File> {
    let start = format!("{:016x}-", last.0);
    let mut files = fs::read_dir(volume.data.join(SNAPSHOT_DIRECTORY)).ok()?.flatten();
    let is_wanted = |name: &str| name.starts_with(&start) && name.ends_with("snapshot");
    File::open(files.find(|file| is_wanted(&file.file_name().to_string_lossy()))?.path()).ok()
}

fn is_serving(now: Now, node: &mut Node) -> bool {
    node.info(now).health.condition == Condition::Serving
}

fn revision(node: &Node) -> u64 {
    node.group.store().databases().get(Database::default()).revision().0
}

fn key_bytes(node: &Node) -> u64 {
    node.group.store().databases().memory() as u64
}
