//! Writes the unfinished RDB file, from a snapshot or from the store.
//!
//! A snapshot can be converted on another thread, but each collection is loaded for that. Writing from the
//! store needs almost no memory, but the node does nothing else meanwhile.

use std::fs::{self, File};
use std::io::{self, BufReader, Seek, Write};
use std::ops::Bound;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use log::warn;
use quorate_commands::visit;
use quorate_node::DiskSpace;
use quorate_rdb::LosslessWriter;
use quorate_storage::snapshot::{SnapshotStream, StreamError};
use quorate_store::scripts::Scripts;
use quorate_store::{Database, EntryRef, KeyReader, Keyspace, Store, indexes};

use super::volume::{ReplacedServer, Volume};
use crate::data_directory::space;

/// The file is synced after this many bytes: unwritten pages count as memory, and delay the syncs of the log.
const UNSYNCED_BYTES_MAX: usize = 4 << 20;

/// An eighth of the node's room stays free for the log, but at most this many bytes.
const MARGIN_BYTES_MAX: u64 = 256 << 20;

/// What a file is written for.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) volume: Volume,
    pub(super) server: ReplacedServer,
    /// The node must keep the disk space for keys of this size, in bytes.
    pub(super) key_bytes: u64,
}

struct Output<'a> {
    writer: LosslessWriter,
    file: LimitedFile<'a>,
}

/// A file that leaves free space on its disk.
struct LimitedFile<'a> {
    file: File,
    directory: &'a Path,
    free_bytes_min: u64,
    unsynced_bytes: usize,
}

impl Target {
    /// Writes the keys in the store. Returns the oldest servers that read the file.
    pub(super) fn write_store(&self, store: &Store) -> io::Result<&'static str> {
        self.write(|output| {
            output.functions(store.scripts());
            for index in indexes::all(store.databases().get(Database::default())) {
                report_missing_index(index.definition().name());
            }
            Database::all().try_for_each(|database| {
                let keys = store.databases().get(database);
                let mut all = keys.walk(Bound::Unbounded);
                all.try_for_each(|(key, entry)| output.key(database, keys, key.as_bytes(), entry))
            })
        })
    }

    /// Writes the keys in a snapshot. Returns the oldest servers that read the file. Fails with
    /// `Interrupted` if the snapshot cannot be read, or has a value above `value_bytes_max`.
    pub(super) fn write_snapshot(
        &self,
        mut snapshot: &File,
        value_bytes_max: usize,
        is_cancelled: &AtomicBool,
    ) -> io::Result<&'static str> {
        let give_up = |reason: &str| io::Error::new(io::ErrorKind::Interrupted, reason);
        let unreadable = || give_up("the snapshot was deleted or is damaged");
        let explain = |error| match error {
            StreamError::Failed(error) if error.kind() == io::ErrorKind::OutOfMemory => {
                give_up("there is no memory for a copy of the largest value")
            }
            _ => unreadable(),
        };
        self.write(|output| {
            snapshot.rewind()?;
            let mut stream = SnapshotStream::open(BufReader::new(snapshot)).map_err(|_| unreadable())?;
            let (mut reader, mut block, mut value_bytes) = (KeyReader::default(), Vec::new(), 0);
            // The first block has the members of the cluster.
            stream.next_block(&mut block).map_err(|_| unreadable())?;
            while stream.next_block_within(&mut block, value_bytes_max - value_bytes).map_err(explain)? {
                value_bytes += block.len();
                if is_cancelled.load(Ordering::Relaxed) {
                    return Err(io::Error::other("the node stops"));
                }
                let (mut written, mut has_strings) = (Ok(()), false);
                let read = reader.read(&block, |database, keys, key, entry| {
                    if entry.is_collection() {
                        value_bytes = 0;
                    } else {
                        has_strings = true;
                    }
                    if written.is_ok() {
                        written = output.key(database, keys, key.as_bytes(), entry);
                    }
                });
                read.map_err(|_| unreadable()).and(written)?;
                // Blocks of strings can stand between the pieces of a collection.
                value_bytes = value_bytes.saturating_sub(if has_strings { block.len() } else { 0 });
                reader.take_scripts().iter().for_each(|scripts| output.functions(scripts));
                for name in reader.take_index_names() {
                    report_missing_index(&name);
                }
            }
            Ok(())
        })
    }

    fn write(&self, mut add_all: impl FnMut(&mut Output<'_>) -> io::Result<()>) -> io::Result<&'static str> {
        let mut writer = LosslessWriter::new(self.server.is_valkey, self.server.listpack_form());
        loop {
            self.volume.remove_unfinished();
            let (directory, free_bytes_min) =
                (&self.volume.directory, free_bytes_min(&self.volume, self.key_bytes));
            let file = File::create_new(self.volume.unfinished())?;
            let mut output =
                Output { writer, file: LimitedFile { file, directory, free_bytes_min, unsynced_bytes: 0 } };
            add_all(&mut output)?;
            if !output.writer.must_restart() {
                output.writer.warning().inspect(|warning| warn!("{warning}"));
                let readers = output.writer.readers();
                output.file.append(&output.writer.finish())?;
                // The node may have deleted a snapshot meanwhile, whose space it will need again.
                check_space(directory, 0, self::free_bytes_min(&self.volume, self.key_bytes))?;
                return output.file.file.sync_all().map(|()| readers);
            }
            writer = output.writer.restarted();
        }
    }
}

impl Output<'_> {
    fn functions(&mut self, scripts: &Scripts) {
        scripts.libraries().values().for_each(|library| self.writer.function(&library.code));
    }

    fn key(
        &mut self,
        database: Database,
        keys: &Keyspace,
        name: &[u8],
        entry: EntryRef<'_>,
    ) -> io::Result<()> {
        let (expires_at, mut written) = (entry.expires_at().map(|it| keys.wall_offset().wall(it).0), Ok(()));
        let mut write = |bytes: &[u8]| {
            if written.is_ok() {
                written = self.file.append(bytes);
            }
        };
        entry.with_value(|value| {
            self.writer.key(database.number(), name, expires_at, |give| visit(keys, value, give), &mut write);
        });
        written
    }
}

impl LimitedFile<'_> {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        check_space(self.directory, bytes.len() as u64, self.free_bytes_min)?;
        self.file.write_all(bytes)?;
        self.unsynced_bytes += bytes.len();
        if self.unsynced_bytes >= UNSYNCED_BYTES_MAX {
            self.unsynced_bytes = 0;
            self.file.sync_data()?;
        }
        Ok(())
    }
}

fn report_missing_index(name: &[u8]) {
    warn!("the RDB file lacks the search index \"{}\"; only the data directory has it", name.escape_ascii());
}

/// Gives a file a second name, or copies it: the file system may lack hard links, or another user own it.
pub(super) fn duplicate(volume: &Volume, from: &Path, to: &Path) -> io::Result<()> {
    if fs::hard_link(from, to).is_ok() {
        return Ok(());
    }
    check_space(&volume.directory, from.metadata()?.len(), free_bytes_min(volume, 0))?;
    fs::copy(from, to).map(drop)
}

/// Whether the RDB file takes space from the node.
pub(super) fn shares_disk(volume: &Volume) -> bool {
    let device = |path: &Path| path.metadata().ok().map(|it| it.dev());
    device(&volume.directory) == device(&volume.data)
}

/// The space that a new file must leave. The node gets that of the previous file back afterwards.
fn free_bytes_min(volume: &Volume, key_bytes: u64) -> u64 {
    let (space, needed) = match shares_disk(volume) {
        true => (space::measure(&volume.data, u64::MAX), DiskSpace::room_for(key_bytes)),
        false => (space::measure(&volume.directory, 0), 0),
    };
    let previous = volume.dump.metadata().map_or(0, |file| file.len());
    needed.saturating_sub(space.used + previous).max((space.room() / 8).min(MARGIN_BYTES_MAX))
}

fn check_space(directory: &Path, bytes: u64, free_bytes_min: u64) -> io::Result<()> {
    if space::measure(directory, 0).free >= bytes + free_bytes_min || space::file_system_bytes(directory) == 0
    {
        return Ok(());
    }
    let text = format!(
        "the disk has no space for it beside {} MiB that the node needs; free some, or use redis-cli --rdb",
        free_bytes_min.div_ceil(1 << 20)
    );
    Err(io::Error::new(io::ErrorKind::StorageFull, text))
}
