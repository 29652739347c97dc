//! A simulated disk in memory that can fail or lose power.
//!
//! For each file it stores the visible content and the durable content, and in addition a list of all changes
//! that are not durable yet. Tests can simulate:
//!
//! * the end of the process ([`SimDisk::restart`]): the next process sees all changes;
//! * a power failure ([`SimDisk::cut_power`]): some of the changes that were not durable survive
//!   ([`Survival`]). Sectors and file names are kept or lost independently, and sectors can be torn;
//! * a crash in the middle of a certain operation ([`SimDisk::stop_at`]);
//! * a failed operation ([`SimDisk::fail_at`]). As in real kernels, a failed sync leaves the written data
//!   visible, but it never becomes durable unless it is written again.
//!
//! Clones of a `SimDisk` share the same state.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{
    ErrorKind, IoSlice, {self},
};
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard};

use quorate_base::prng::Prng;

use super::Disk;

/// Which of the changes that were not synced survive a power failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Survival {
    /// None of them.
    Nothing,
    /// The oldest changes, up to this many bytes. Creating, renaming or removing a file counts as one byte.
    Prefix(u64),
    /// A random selection of sectors, some of them torn. The seed determines it.
    Random(u64),
}

/// Injected bugs in the code that uses the disk, to test whether the simulator finds them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DurabilityBug {
    /// Files are not synced.
    NoSync,
    /// The directory is not synced.
    NoDirectorySync,
    /// A failed sync is repeated, and the second result is trusted.
    RetryFailedSync,
    /// Errors of writes to a full disk are ignored.
    IgnoreFullDisk,
}

/// A simulated disk. Clones share its state.
#[derive(Clone, Debug, Default)]
pub struct SimDisk {
    state: Arc<Mutex<DiskState>>,
}

/// An open file on a simulated disk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct SimFile(usize);

/// The files of a disk, and the failures to simulate.
#[derive(Clone, Debug, Default)]
struct DiskState {
    files: BTreeMap<SimFile, Content>,
    /// The last file number that was assigned.
    last_file: usize,
    /// The visible file names.
    names: Names,
    /// The file names that will exist after a power failure.
    durable_names: Names,
    /// Changes that are not durable, oldest first.
    pending: Vec<Change>,
    /// The number of operations so far.
    operations: u64,
    /// The number of the operation during which the process will crash.
    stop_at: Option<u64>,
    /// The number of the operation that will fail, and its error.
    fail_at: Option<(u64, ErrorKind)>,
    /// Set after a simulated crash. All operations fail until the next process starts.
    stopped: bool,
    /// Whether a write, a sync or a rename has failed in this process. The simulator checks that a node sends
    /// nothing after that (D5).
    failed: bool,
    bug: Option<DurabilityBug>,
    /// The total capacity in bytes. `None`: unlimited.
    capacity: Option<u64>,
    /// Whether [`Disk::allocate`] is not supported.
    cannot_allocate: bool,
}

type Names = BTreeMap<String, SimFile>;

/// The content of a file. Forks of the disk share it until it is changed.
#[derive(Clone, Debug, Default)]
struct Content {
    visible: Arc<Vec<u8>>,
    durable: Arc<Vec<u8>>,
}

/// A change that is not durable yet.
#[derive(Clone, Debug)]
enum Change {
    Bytes { file: SimFile, offset: usize, bytes: Vec<u8> },
    Name(NameChange),
}

/// An atomic change of file names.
#[derive(Clone, Debug)]
enum NameChange {
    /// Creates or renames a file: it now has this name, and no longer its previous one.
    Link {
        name: String,
        file: SimFile,
    },
    Unlink {
        name: String,
    },
}

/// After a power failure, each sector has survived or is lost independently of the others.
const SECTOR_BYTES: usize = 512;

/// Like direct I/O, an append fills the file with zeros up to the next multiple of this. Real blocks are
/// larger, but would leave no old data in the small files of tests.
const APPEND_BYTES: usize = 64;

impl SimDisk {
    /// An empty disk.
    pub fn new() -> SimDisk {
        SimDisk::default()
    }

    /// An independent copy with the same state. Unlike with `clone`, later changes affect only one of the
    /// two.
    pub fn fork(&self) -> SimDisk {
        SimDisk { state: Arc::new(Mutex::new(self.state().clone())) }
    }

    /// The number of operations so far.
    pub fn operations(&self) -> u64 {
        self.state().operations
    }

    /// Simulates a crash in the middle of an operation. Operations are counted from 1.
    pub fn stop_at(&self, operation: u64) {
        self.state().stop_at = Some(operation);
    }

    /// Makes an operation fail. Operations are counted from 1.
    pub fn fail_at(&self, operation: u64, kind: ErrorKind) {
        self.state().fail_at = Some((operation, kind));
    }

    /// Behaves like a file system that cannot allocate space without writing to it.
    pub fn forbid_allocation(&self) {
        self.state().cannot_allocate = true;
    }

    /// Injects a bug, or removes it.
    pub fn inject_bug(&self, bug: Option<DurabilityBug>) {
        self.state().bug = bug;
    }

    /// Whether a write, a sync or a rename has failed in this process. Failed deletions do not count.
    pub fn has_failed(&self) -> bool {
        self.state().failed
    }

    /// The total size of all files, in bytes.
    pub fn used_bytes(&self) -> u64 {
        self.state().used_bytes()
    }

    /// Limits the total size of all files.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state().capacity = bytes;
    }

    /// Simulates the start of a new process without a power failure.
    pub fn restart(&self) {
        let mut state = self.state();
        (state.stopped, state.failed) = (false, false);
        state.stop_at = None;
        state.fail_at = None;
    }

    /// Simulates a power failure and the start of a new process.
    pub fn cut_power(&self, survival: Survival) {
        self.restart();
        let mut state = self.state();
        let pending = mem::take(&mut state.pending);
        match survival {
            Survival::Nothing => {}
            Survival::Prefix(bytes) => state.keep_prefix(pending, bytes),
            Survival::Random(seed) => state.keep_random(pending, &mut Prng::new(seed)),
        }
        for content in state.files.values_mut() {
            content.visible.clone_from(&content.durable);
        }
        state.names = state.durable_names.clone();
        state.remove_unlinked();
    }

    /// The number of bytes that were written but are not durable.
    pub fn pending_bytes(&self) -> u64 {
        self.state().pending.iter().map(Change::size).sum()
    }

    /// The visible content of a file.
    pub fn content(&self, name: &str) -> Option<Vec<u8>> {
        let state = self.state();
        state.names.get(name).map(|file| state.files[file].visible.to_vec())
    }

    /// The names of all files. Does not count as an operation.
    pub fn file_names(&self) -> Vec<String> {
        self.state().names.keys().cloned().collect()
    }

    /// Flips a bit of a file, durably. Ignored if the offset is beyond the end.
    pub fn flip(&self, name: &str, offset: usize, bit: u8) {
        let mut state = self.state();
        let Some(file) = state.names.get(name).copied() else { return };
        state.change(file, |content| {
            for bytes in [&mut content.visible, &mut content.durable] {
                if let Some(byte) = Arc::make_mut(bytes).get_mut(offset) {
                    *byte ^= 1 << bit;
                }
            }
        });
    }

    /// Makes the content of a file durable, as the kernel does after a while. Does not count as an operation.
    pub fn write_back(&self, name: &str) {
        let mut state = self.state();
        let Some(file) = state.names.get(name).copied() else { return };
        state.pending.retain(|change| !matches!(change, Change::Bytes { file: other, .. } if *other == file));
        state.change(file, |content| content.durable.clone_from(&content.visible));
        state.durable_names.insert(name.to_owned(), file);
    }

    /// Replaces or deletes a file, durably. Simulates damage or a manual change.
    pub fn tamper(&self, name: &str, content: Option<Vec<u8>>) {
        let mut state = self.state();
        let Some(bytes) = content else {
            state.names.remove(name);
            state.durable_names.remove(name);
            return;
        };
        let file = state.new_file();
        let bytes = Arc::new(bytes);
        state.files.insert(file, Content { visible: Arc::clone(&bytes), durable: bytes });
        state.names.insert(name.to_owned(), file);
        state.durable_names.insert(name.to_owned(), file);
    }

    fn state(&self) -> MutexGuard<'_, DiskState> {
        self.state.lock().expect("no thread panics while it holds the lock")
    }
}

/// What happens to an operation.
#[derive(PartialEq, Eq)]
enum OperationResult {
    /// The operation succeeds.
    Done,
    /// The process crashes during the operation.
    Interrupted,
    Failed(ErrorKind),
}

impl OperationResult {
    /// The result for the caller.
    fn to_io(&self) -> io::Result<()> {
        match self {
            OperationResult::Done => Ok(()),
            OperationResult::Interrupted => Err(stopped()),
            OperationResult::Failed(kind) => Err((*kind).into()),
        }
    }
}

/// The error of every operation between a simulated crash and the start of the next process.
fn stopped() -> io::Error {
    io::Error::other("the simulated process has crashed")
}

impl DiskState {
    /// Counts an operation, and determines whether it succeeds.
    fn start_operation(&mut self) -> io::Result<OperationResult> {
        if self.stopped {
            return Err(stopped());
        }
        self.operations += 1;
        if self.stop_at == Some(self.operations) {
            self.stopped = true;
            return Ok(OperationResult::Interrupted);
        }
        match self.fail_at {
            Some((operation, kind)) if operation == self.operations => Ok(OperationResult::Failed(kind)),
            _ => Ok(OperationResult::Done),
        }
    }

    /// Like `start_operation`, for operations that matter for durability: [`SimDisk::has_failed`] reports
    /// their failure.
    fn start_change(&mut self) -> io::Result<OperationResult> {
        let result = self.start_operation()?;
        self.failed |= matches!(result, OperationResult::Failed(_));
        Ok(result)
    }

    /// Creates an empty file, which has no name yet.
    fn new_file(&mut self) -> SimFile {
        self.last_file += 1;
        self.files.insert(SimFile(self.last_file), Content::default());
        SimFile(self.last_file)
    }

    /// The visible content of a file. Fails if the file was deleted.
    fn visible_content(&self, file: SimFile) -> io::Result<&[u8]> {
        self.files.get(&file).map(|content| &content.visible[..]).ok_or_else(|| ErrorKind::NotFound.into())
    }

    /// Changes the content of a file, unless the file was deleted.
    fn change(&mut self, file: SimFile, change: impl FnOnce(&mut Content)) {
        if let Some(content) = self.files.get_mut(&file) {
            change(content);
        }
    }

    /// The file with this name.
    fn find(&self, name: &str) -> io::Result<SimFile> {
        self.names.get(name).copied().ok_or_else(|| ErrorKind::NotFound.into())
    }

    /// Changes a file name. The change is not durable yet.
    fn change_name(&mut self, change: NameChange) {
        change.apply(&mut self.names);
        self.pending.push(Change::Name(change));
    }

    fn used_bytes(&self) -> u64 {
        self.names.values().map(|file| self.files[file].visible.len() as u64).sum()
    }

    /// Writes as much as the capacity allows. Fails if that is not everything.
    fn write(&mut self, file: SimFile, offset: usize, mut bytes: Vec<u8>) -> io::Result<()> {
        let length = self.visible_content(file)?.len();
        let growth = (offset + bytes.len()).saturating_sub(length) as u64;
        let missing_bytes = self
            .capacity
            .map_or(0, |capacity| (self.used_bytes() + growth).saturating_sub(capacity).min(growth));
        bytes.truncate(bytes.len().saturating_sub(usize::try_from(missing_bytes).unwrap_or(usize::MAX)));
        if !bytes.is_empty() {
            self.change(file, |content| put(&mut content.visible, offset, &bytes));
            self.pending.push(Change::Bytes { file, offset, bytes });
        }
        let is_reported = self.bug != Some(DurabilityBug::IgnoreFullDisk);
        if missing_bytes > 0 && is_reported { Err(ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    /// Ends a sync. `covers` selects the changes that it concerns. They become durable if the sync succeeds,
    /// and are lost if it fails. After a crash during the sync, they remain pending.
    fn finish_sync(&mut self, result: &OperationResult, covers: impl Fn(&Change) -> bool) {
        if *result == OperationResult::Interrupted {
            return;
        }
        let pending = mem::take(&mut self.pending).into_iter();
        let (covered, others): (Vec<Change>, Vec<Change>) = pending.partition(|change| covers(change));
        self.pending = others;
        if *result == OperationResult::Done {
            let has_names = covered.iter().any(|change| matches!(change, Change::Name(_)));
            covered.into_iter().for_each(|change| self.make_durable(change));
            if has_names {
                self.remove_unlinked();
            }
        }
    }

    /// Frees files that have no name and will not have one after a power failure.
    fn remove_unlinked(&mut self) {
        let DiskState { files, names, durable_names, .. } = self;
        let named: BTreeSet<SimFile> = names.values().chain(durable_names.values()).copied().collect();
        files.retain(|file, _| named.contains(file));
    }

    /// Applies a change to the content or the names that survive a power failure.
    fn make_durable(&mut self, change: Change) {
        match change {
            Change::Bytes { file, offset, bytes } => {
                self.change(file, |content| put(&mut content.durable, offset, &bytes));
            }
            Change::Name(change) => change.apply(&mut self.durable_names),
        }
    }

    /// Makes the oldest changes durable, up to this many bytes.
    fn keep_prefix(&mut self, pending: Vec<Change>, mut bytes_left: u64) {
        for change in pending {
            let size = change.size();
            if let Some(kept) = change.truncated(bytes_left) {
                self.make_durable(kept);
            }
            bytes_left = bytes_left.saturating_sub(size);
        }
    }

    /// Makes a random selection of sectors and file names durable: most of them, about half, or few. Of some
    /// sectors, only the first bytes become durable.
    fn keep_random(&mut self, pending: Vec<Change>, prng: &mut Prng) {
        let kept_percent = [5, 50, 95][usize::try_from(prng.below(3)).expect("less than three")];
        for change in pending {
            let Change::Bytes { file, offset, bytes } = change else {
                if prng.below(100) < kept_percent {
                    self.make_durable(change);
                }
                continue;
            };
            let mut start = 0;
            while start < bytes.len() {
                let sector_end = (offset + start + 1).next_multiple_of(SECTOR_BYTES) - offset;
                let end = sector_end.min(bytes.len());
                let is_torn = prng.below(8) == 0;
                let torn_bytes =
                    usize::try_from(prng.below((end - start) as u64)).expect("less than a sector");
                let kept_end = if is_torn { start + torn_bytes } else { end };
                if prng.below(100) < kept_percent {
                    self.change(file, |content| {
                        put(&mut content.durable, offset + start, &bytes[start..kept_end]);
                    });
                }
                start = end;
            }
        }
    }
}

/// Writes to the content of a file. Fills a gap before `offset` with zeros.
fn put(content: &mut Arc<Vec<u8>>, offset: usize, bytes: &[u8]) {
    let content = Arc::make_mut(content);
    if content.len() < offset {
        content.resize(offset, 0);
    }
    let (overwriting, appended) = bytes.split_at(bytes.len().min(content.len() - offset));
    content[offset..offset + overwriting.len()].copy_from_slice(overwriting);
    content.extend_from_slice(appended);
}

impl Change {
    /// The size in bytes. A change of a file name counts as one byte.
    fn size(&self) -> u64 {
        match self {
            Change::Bytes { bytes, .. } => bytes.len() as u64,
            Change::Name(_) => 1,
        }
    }

    /// The part of the change that survives if only this many bytes do.
    fn truncated(mut self, bytes_max: u64) -> Option<Change> {
        if let Change::Bytes { bytes, .. } = &mut self {
            bytes.truncate(usize::try_from(bytes_max).unwrap_or(usize::MAX));
        }
        (bytes_max > 0).then_some(self)
    }
}

impl NameChange {
    fn apply(&self, names: &mut Names) {
        match self {
            NameChange::Link { name, file } => {
                let old_name = names.iter().find(|(_, other)| *other == file).map(|(name, _)| name.clone());
                old_name.map(|old_name| names.remove(&old_name));
                names.insert(name.clone(), *file);
            }
            NameChange::Unlink { name } => {
                names.remove(name);
            }
        }
    }
}

impl Disk for SimDisk {
    type File = SimFile;

    fn names(&mut self) -> io::Result<Vec<String>> {
        let mut state = self.state();
        state.start_operation()?.to_io()?;
        Ok(state.names.keys().cloned().collect())
    }

    fn create(&mut self, name: &str) -> io::Result<SimFile> {
        let mut state = self.state();
        let result = state.start_change()?;
        let file = state.new_file();
        if !matches!(result, OperationResult::Failed(_)) {
            state.change_name(NameChange::Link { name: name.to_owned(), file });
        }
        result.to_io().map(|()| file)
    }

    fn open(&mut self, name: &str) -> io::Result<SimFile> {
        let mut state = self.state();
        state.start_operation()?.to_io()?;
        state.find(name)
    }

    fn length(&mut self, file: &SimFile) -> io::Result<u64> {
        let mut state = self.state();
        state.start_operation()?.to_io()?;
        Ok(state.visible_content(*file)?.len() as u64)
    }

    fn read(&mut self, file: &SimFile, buffer: &mut Vec<u8>) -> io::Result<()> {
        let mut state = self.state();
        state.start_operation()?.to_io()?;
        buffer.clear();
        buffer.extend_from_slice(state.visible_content(*file)?);
        Ok(())
    }

    fn read_at(&mut self, file: &SimFile, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let mut state = self.state();
        state.start_operation()?.to_io()?;
        let content = state.visible_content(*file)?;
        let start = usize::try_from(offset).expect("the file fits in memory");
        let wanted = content.get(start..start + buffer.len()).ok_or(ErrorKind::UnexpectedEof)?;
        buffer.copy_from_slice(wanted);
        Ok(())
    }

    fn write(&mut self, file: &SimFile, offset: u64, slices: &mut [IoSlice<'_>]) -> io::Result<()> {
        let mut state = self.state();
        let result = state.start_change()?;
        let mut bytes = Vec::with_capacity(slices.iter().map(|slice| slice.len()).sum());
        slices.iter().for_each(|slice| bytes.extend_from_slice(slice));
        if let OperationResult::Failed(_) = result {
            // A failed write can leave a part of the data in the file.
            bytes.truncate(bytes.len() / 2);
        }
        let offset = usize::try_from(offset).map_err(|_| ErrorKind::FileTooLarge)?;
        let written = state.write(*file, offset, bytes);
        result.to_io().and(written)
    }

    fn append<'a>(
        &mut self,
        file: &mut SimFile,
        offset: u64,
        pieces: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> io::Result<()> {
        let bytes: Vec<u8> = pieces.flatten().copied().collect();
        let end = usize::try_from(offset).map_err(|_| ErrorKind::FileTooLarge)? + bytes.len();
        let length = self.state().visible_content(*file)?.len();
        let zeros = (end.next_multiple_of(APPEND_BYTES).min(length)).saturating_sub(end);
        self.write(file, offset, &mut [IoSlice::new(&bytes), IoSlice::new(&[0; APPEND_BYTES][..zeros])])
    }

    fn allocate(&mut self, file: &SimFile, length: u64) -> io::Result<bool> {
        if self.state().cannot_allocate {
            return Ok(false);
        }
        let present = self.state().visible_content(*file)?.len();
        let length = usize::try_from(length).map_err(|_| ErrorKind::FileTooLarge)?;
        self.write(file, present as u64, &mut [IoSlice::new(&vec![0; length.saturating_sub(present)])])?;
        Ok(true)
    }

    fn sync(&mut self, file: &SimFile) -> io::Result<()> {
        let mut state = self.state();
        let result = state.start_change()?;
        if state.bug == Some(DurabilityBug::NoSync) {
            return result.to_io();
        }
        state.finish_sync(
            &result,
            |change| matches!(change, Change::Bytes { file: other, .. } if other == file),
        );
        match result {
            // The injected bug: the caller ignores the error and syncs again, and the second sync reports
            // success.
            OperationResult::Failed(_) if state.bug == Some(DurabilityBug::RetryFailedSync) => Ok(()),
            result => result.to_io(),
        }
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.state();
        let result = state.start_change()?;
        let file = state.find(from)?;
        if !matches!(result, OperationResult::Failed(_)) {
            state.change_name(NameChange::Link { name: to.to_owned(), file });
        }
        result.to_io()
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        let mut state = self.state();
        // Not `start_change`: a failed deletion only wastes space.
        let result = state.start_operation()?;
        state.find(name)?;
        if !matches!(result, OperationResult::Failed(_)) {
            state.change_name(NameChange::Unlink { name: name.to_owned() });
        }
        result.to_io()
    }

    fn sync_directory(&mut self) -> io::Result<()> {
        let mut state = self.state();
        let result = state.start_change()?;
        if state.bug != Some(DurabilityBug::NoDirectorySync) {
            state.finish_sync(&result, |change| matches!(change, Change::Name(_)));
        }
        result.to_io()
    }
}
