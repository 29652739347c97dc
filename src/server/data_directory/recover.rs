//! Turns one surviving node into a new cluster after a majority of the old one was lost permanently.
//!
//! All entries in its log are applied, including those that may not be committed: the lost nodes may have
//! committed them and confirmed them to clients. The result is a new cluster, as after `quorate restore`.
//!
//! # Replacing the data
//!
//! The new data is written to `recovery/new` in the data directory. Then the old files are moved to
//! `recovery/old`, and the new ones take their place, `identity` last. Every step can be repeated, so an
//! interrupted recovery is completed by the next one, and until then no node starts with the directory. The
//! old files are never deleted.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use quorate_base::identity::ClusterId;
use quorate_console::{EXIT_FAILED, Failure, ownership};
use quorate_node::recovery::journal::{Executor, FATAL_ENTRY};
use quorate_node::recovery::{FailedEntry, Storage};
use quorate_node::{Origin, Successor};
use quorate_raft::{Index, Membership, NodeId, Payload, Position};
use quorate_storage::disk::Directory;
use quorate_storage::node_files::{FileError, IDENTITY, NodeFiles, NodeIdentity, PEERS, SUCCESSOR};
use quorate_storage::wal;
use quorate_store::{Rule, Store, SupportedVersions};

use super::content::{Content, Work};
use super::file_calls::{if_present, sync};
use super::filling::{cannot_create, cannot_write, lock_directory, read_content};
use super::new_cluster::{FirstState, succession_warning};
use super::{LOG_DIRECTORY, SNAPSHOT_DIRECTORY, file_failure, open_storage};

/// The directory in which a recovery prepares the new data. It is in the data directory.
const RECOVERY: &str = "recovery";

/// The directory in [`RECOVERY`] for the new files of the node.
const NEW: &str = "new";

/// The directory in [`RECOVERY`] for the old files of the node.
const OLD: &str = "old";

/// What the operator asks of a recovery.
#[derive(Debug, Default)]
pub struct RecoveryOptions {
    /// The log entries to leave out.
    pub skipped: BTreeSet<Index>,
    /// The peer addresses of old nodes, which the new cluster stops.
    pub replaces: Vec<String>,
}

impl RecoveryOptions {
    fn origin(&self, node: &NodeIdentity) -> Origin {
        if self.replaces.is_empty() {
            Origin::Recovery(node.identity.incarnation)
        } else {
            Origin::Declaration
        }
    }
}

/// What decides whether a node is the one to recover.
#[derive(Clone, Debug)]
pub struct Survivor {
    /// The node.
    pub id: NodeId,
    /// The id of the cluster in its files.
    pub cluster: ClusterId,
    /// The random id in its store, if it has one.
    pub unique_id: Option<ClusterId>,
    /// The last usable entry on its disk.
    pub last: Position,
    /// Whether it has lost entries, or its files or data are in doubt.
    pub is_damaged: bool,
    /// Whether it has found a successor of its cluster.
    pub is_superseded: bool,
    /// The voters according to its log.
    pub voters: Vec<NodeId>,
}

/// Prepares the new data, unless an interrupted recovery has already done so, and replaces the old files.
/// `confirm` gets a description of the node's data. Returns the directory with the old files, or `None` if
/// `confirm` refuses.
pub fn recover(
    data: &Path,
    id: NodeId,
    confirm: impl FnOnce(&str) -> Result<bool, Failure>,
) -> Result<Option<PathBuf>, Failure> {
    recover_with(data, id, &RecoveryOptions::default(), confirm)
}

/// Like [`recover`], with options.
pub fn recover_with(
    data: &Path,
    id: NodeId,
    options: &RecoveryOptions,
    confirm: impl FnOnce(&str) -> Result<bool, Failure>,
) -> Result<Option<PathBuf>, Failure> {
    let (mut files, node) = lock(data, id)?;
    if let Some(node) = node {
        let successor = files.read_successor().map_err(|error| file_failure(data, &error))?;
        let warnings = warnings(successor, &node, options);
        let prepared = prepare(data, &node, options, |text| confirm(&format!("{text}{warnings}")));
        if !matches!(prepared, Ok(true)) {
            // Opening the log may have repaired it, which creates files.
            ownership::give_to_owner(data)?;
            return prepared.map(|_| None);
        }
    } else {
        eprintln!("completing an interrupted recovery, with the options that it had");
    }
    replace(data).map_err(|error| {
        let data = data.display();
        Failure::io(format!("cannot replace the files in {data}: {error}; run the same command again"))
    })?;
    let old = clean(data)?;
    ownership::give_to_owner(data)?;
    Ok(Some(old))
}

/// Reads the directory of a stopped node, as a start of that node would.
pub fn examine(data: &Path, id: NodeId) -> Result<Survivor, Failure> {
    let (mut files, node) = lock(data, id)?;
    let node = node.ok_or_else(|| Work::Recovery.unfinished(data))?;
    let opened =
        open_storage(data, node.identity, SupportedVersions::default(), Executor::Recovery, None, true);
    ownership::give_to_owner(data)?;
    let storage = opened?;
    let (start, entries) = (storage.recovered.start, &storage.recovered.entries);
    let term = entries.last().map_or(start.term, |entry| entry.term);
    let successor = files.read_successor().map_err(|error| file_failure(data, &error))?;
    Ok(Survivor {
        id,
        cluster: node.identity.cluster,
        unique_id: storage.store.unique_id().map(|unique| unique.id),
        last: Position { term, index: Index(start.index.0 + entries.len() as u64) },
        is_damaged: storage.writer.lost_end().is_some(),
        is_superseded: successor.is_some(),
        voters: voters(&node, &storage),
    })
}

/// Lets a superseded node serve again after its next start. Returns whether it was superseded.
pub fn forget_successor(data: &Path) -> Result<bool, Failure> {
    read_content(data)?.admit(Work::Recovery, data)?;
    // No lock, so that this works in the container of a running node.
    let text = fs::read_to_string(data.join(SUCCESSOR)).unwrap_or_default();
    if text.lines().any(|line| Successor::parse(line).is_peer_of_restore()) {
        let message = format!(
            "nothing was changed: {} was restored beside a node with data, and has never served. Empty it, \
             and let it join the others or restore again",
            data.display()
        );
        return Err(Failure { code: EXIT_FAILED, message });
    }
    if_present(fs::remove_file(data.join(SUCCESSOR)).and_then(|()| sync(data)).map(|()| true))
        .map_err(|error| cannot_write(data, &error))
}

/// Locks the directory, so that no node can start with it. Returns no identity if a recovery was interrupted.
fn lock(data: &Path, id: NodeId) -> Result<(NodeFiles<Directory>, Option<NodeIdentity>), Failure> {
    read_content(data)?.admit(Work::Recovery, data)?;
    let mut files = NodeFiles::new(lock_directory(data)?);
    if read_content(data)? == Content::Unfinished(Work::Recovery) {
        return Ok((files, None));
    }
    let node = match files.read_identity(id) {
        Err(error @ FileError::Damaged { .. }) => identity_in_log(data, id).ok_or(error),
        read => read.map(|node| node.expect("the file exists")),
    };
    Ok((files, Some(node.map_err(|error| file_failure(data, &error))?)))
}

/// What the segments know of a damaged file `identity`. They lack the founders, which a new cluster does not
/// need. Opening the log checks the id.
fn identity_in_log(data: &Path, node: NodeId) -> Option<NodeIdentity> {
    let files = fs::read_dir(data.join(LOG_DIRECTORY)).ok()?.flatten();
    let mut segments = files.filter(|file| wal::is_segment(&file.file_name().to_string_lossy()));
    let author = segments.find_map(|file| wal::author_of(fs::File::open(file.path()).ok()?))?;
    Some(NodeIdentity { identity: wal::Identity { node, ..author }, founders: Vec::new() })
}

/// What the new cluster does to other clusters.
fn warnings(successor: Option<String>, node: &NodeIdentity, options: &RecoveryOptions) -> String {
    let superseded = successor.map(|reason| {
        format!("WARNING: another cluster has superseded this node ({reason}), which lacks its writes.\n")
    });
    superseded.unwrap_or_default() + &succession_warning(options.origin(node), &options.replaces)
}

/// The voters in the latest membership of a node.
fn voters(node: &NodeIdentity, storage: &Storage<Directory>) -> Vec<NodeId> {
    let in_log = storage.recovered.entries.iter().rev().find_map(|entry| match &entry.payload {
        Payload::Membership(membership) => Some(&**membership),
        _ => None,
    });
    let founders = Membership::of_voters(&node.founders);
    let members = in_log.or(storage.recovered.membership.as_ref()).unwrap_or(&founders).members().iter();
    members.filter(|member| !member.role.is_learner()).map(|member| member.id).collect()
}

/// Creates a new cluster with the node's data in `recovery/new`. Returns `false` if `confirm` refuses.
fn prepare(
    data: &Path,
    node: &NodeIdentity,
    options: &RecoveryOptions,
    confirm: impl FnOnce(&str) -> Result<bool, Failure>,
) -> Result<bool, Failure> {
    let RecoveryOptions { skipped, replaces } = options;
    let mut storage = open_storage(
        data,
        node.identity,
        SupportedVersions::default(),
        Executor::Recovery,
        skipped.first().copied(),
        true,
    )?;
    let uncommitted = storage.recovered.entries.len();
    let mut skipped = skipped.clone();
    let left_out = accept_damage(&storage, &mut skipped)? + &apply_rest(&mut storage, &skipped)?;
    let description = describe(data, node, &storage, uncommitted) + &recover_shard(&mut storage.store)?;
    if !confirm(&(left_out + &description))? {
        return Ok(false);
    }
    if !storage.store.version().has(Rule::ShortRevisions) {
        storage.store.use_long_revisions();
    }
    let recovery = data.join(RECOVERY);
    let created = clean(data).and_then(|_| {
        for path in [recovery.clone(), recovery.join(NEW)] {
            ownership::create_subdirectory(&path).map_err(|error| cannot_create(&path, &error))?;
        }
        let (membership, last) = (storage.recovered.membership.as_ref(), storage.recovered.start);
        let replaces = Some(replaces.clone());
        let mut state =
            FirstState::succeeding(node.identity.cluster, membership, last, storage.store, replaces);
        state.origin = Some(options.origin(node));
        state.write(&recovery.join(NEW), node.identity.node)
    });
    if let Err(Failure { code, message }) = created {
        // The next attempt removes what could not be removed now.
        let _ = clean(data);
        return Err(Failure { code, message: format!("{message}; the old data is unchanged") });
    }
    Ok(true)
}

/// Makes the data of a shard replace that of its other nodes. Returns lines for the user.
fn recover_shard(store: &mut Store) -> Result<String, Failure> {
    let Some(id) = store.shard().map(|shard| shard.id) else { return Ok(String::new()) };
    let waits = store.replace_nodes_of_shard(quorate_runtime::Clock::start().present().wall);
    Ok(match waits.map_err(|error| Failure::damaged(error.0))? {
        true => format!(
            "This is the shard {id}. It will serve its slots once all other shards have confirmed them. Its \
             old nodes stop serving when they reach another shard. A rehearsal needs another secret.\n"
        ),
        false => format!(
            "WARNING: this is the shard {id}. Before cluster version 7, it cannot check whether it has \
             missed moves of slots.\n"
        ),
    })
}

/// If the log has lost entries through damage, `skipped` must contain the first of them. Removes it, and
/// returns a line about the loss.
fn accept_damage(storage: &Storage<Directory>, skipped: &mut BTreeSet<Index>) -> Result<String, Failure> {
    let Some(end) = storage.writer.lost_end() else { return Ok(String::new()) };
    let (first, last) = (storage.writer.range().1, end.index.0);
    let loss = format!("the log had entries up to {last}, and those from {} on cannot be used", first.0);
    if skipped.remove(&first) {
        return Ok(format!(
            "The files are damaged: {loss}. Changes of passwords and users in them are lost, too.\n"
        ));
    }
    Err(Failure::damaged(format!(
        "the files are damaged: {loss}. Choose another node or a backup, or give up all these entries with \
         --skip {}",
        first.0
    )))
}

/// Applies the remaining entries of the log. Returns a line for each that was left out.
fn apply_rest(storage: &mut Storage<Directory>, skipped: &BTreeSet<Index>) -> Result<String, Failure> {
    let mut text = String::new();
    for Index(index) in skipped {
        let mut entries = (storage.recovered.start.index.0 + 1..).zip(&storage.recovered.entries);
        if !entries.any(|(at, entry)| at == *index && matches!(entry.payload, Payload::Command(_))) {
            let message = format!("--skip {index}: the log has no such write after the last snapshot");
            return Err(Failure::usage_of("recover", message));
        }
        text += &format!("Log entry {index} is left out, as requested.\n");
    }
    let failures = storage.apply_all_within(Some(crate::process_info::measure_memory), skipped.clone());
    for failed in failures.map_err(super::storage_failure)? {
        let FailedEntry { index: Index(index), request, cause } = failed;
        if cause == FATAL_ENTRY {
            let message = format!(
                "log entry {index} ({request}) was not executed: {cause}. A client may have got its reply. \
                 Repeat this command with more memory, or give up that write with --skip {index}"
            );
            return Err(Failure { code: EXIT_FAILED, message });
        }
        text += &format!("Log entry {index} ({request}) cannot be executed, and is left out: {cause}.\n");
    }
    Ok(text)
}

/// Removes the directory of a recovery. If it contains the old files of the node, they are first moved to the
/// directory that is returned.
fn clean(data: &Path) -> Result<PathBuf, Failure> {
    let recovery = data.join(RECOVERY);
    let cannot_remove = |error| Failure::io(format!("cannot remove {}: {error}", recovery.display()));
    let kept = data.join(format!("before-recovery-{:016x}", quorate_runtime::arbitrary_seed()));
    if recovery.join(OLD).exists() {
        fs::rename(recovery.join(OLD), &kept).map_err(cannot_remove)?;
        // The old files must have their new name before the directory of the recovery is removed.
        sync(data).map_err(cannot_remove)?;
    }
    if recovery.exists() {
        fs::remove_dir_all(&recovery).map_err(cannot_remove)?;
    }
    Ok(kept)
}

/// Describes the data of the node for the user, and which writes may be lost. `uncommitted` is the number of
/// log entries that are kept although they may not be committed.
fn describe(data: &Path, node: &NodeIdentity, storage: &Storage<Directory>, uncommitted: usize) -> String {
    let Storage { recovered, store, .. } = storage;
    let voters: Vec<String> = voters(node, storage).iter().map(|id| id.0.to_string()).collect();
    // The timestamp of the latest entry. The last write of a client can be older: nodes also propose entries
    // themselves, for example to delete expired keys.
    let (last, time) = (recovered.start, quorate_runtime::utc(store.wall_offset().wall(store.clock())));
    format!(
        "{data} belongs to node {id} of a cluster with the voters {voters}.\n\
         Its last log entry is {index} of term {term}. The node has received no client writes since {time}.\n\
         Writes that this node has not received will be lost. Its log is kept to the end, including \
         {uncommitted} {entries} that may not have been confirmed to clients.\n",
        data = data.display(),
        id = node.identity.node.0,
        voters = if voters.is_empty() { "of its first start".to_owned() } else { voters.join(", ") },
        entries = if uncommitted == 1 { "entry" } else { "entries" },
        index = last.index.0,
        term = last.term.0,
    )
}

/// Replaces the files of the node with the new ones. Skips the steps that an interrupted recovery has already
/// done.
fn replace(data: &Path) -> io::Result<()> {
    let recovery = data.join(RECOVERY);
    let (new, old) = (recovery.join(NEW), recovery.join(OLD));
    fs::create_dir_all(&old)?;
    // The old files get a copy of the identity file: users may start the node with them again, and without
    // this file, the node would consider their directory empty. An interrupted attempt may have left an
    // incomplete copy. The original is replaced last, so it can be copied again.
    fs::copy(data.join(IDENTITY), old.join(IDENTITY))?;
    sync(&old.join(IDENTITY))?;
    for name in [LOG_DIRECTORY, SNAPSHOT_DIRECTORY, PEERS, SUCCESSOR] {
        let (current, new_version, old_version) = (data.join(name), new.join(name), old.join(name));
        if current.exists() && !old_version.exists() {
            fs::rename(&current, &old_version)?;
        }
        if new_version.exists() {
            fs::rename(&new_version, &current)?;
        }
    }
    [&old, &new, &recovery, data].into_iter().try_for_each(sync)?;
    fs::rename(new.join(IDENTITY), data.join(IDENTITY))?;
    sync(data)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The disk was full while the first attempt copied the old identity.
    #[test]
    fn an_incomplete_copy_of_the_old_identity_is_replaced() {
        let data = std::env::temp_dir().join(format!("quorate-recover-{}", std::process::id()));
        for (name, text) in
            [("identity", "original"), ("recovery/new/identity", "new"), ("recovery/old/identity", "")]
        {
            let path = data.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        replace(&data).unwrap();
        for (name, text) in [("recovery/old/identity", "original"), ("identity", "new")] {
            assert_eq!(fs::read_to_string(data.join(name)).unwrap(), text);
        }
        fs::remove_dir_all(data).unwrap();
    }
}
