//! The small files in a data directory. Each data directory has a random id, its incarnation. The file
//! `identity` contains the incarnation, the cluster and the initial voters; `peers` contains the incarnations
//! of the other members. A member whose incarnation has changed has lost its disk (R18).
//!
//! Both are text files with a line for each record, and a checksum in the last line. Without it, a flipped
//! bit in an incarnation would not be detected, and a healthy node would appear to have lost its disk. Files
//! of earlier builds have no checksum. They are accepted, and get one at the next start.
//!
//! A file is written under another name, synced and renamed, so after a power failure either the old or the
//! new one exists. `docs/internals/disk-format.md` describes the format.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::{
    Write, {self},
};
use std::io::{
    ErrorKind, IoSlice, {self},
};

use quorate_base::identity::{ClusterId, Incarnation};
use quorate_raft::{Index, NodeId};
use serde::{Deserialize, Serialize};

use crate::disk::Disk;
use crate::wal;

/// The name of the file with the node's own identity.
pub const IDENTITY: &str = "identity";

/// The name of the file with the identities of the other members.
pub const PEERS: &str = "peers";

/// The name of the file with the incarnation of a directory that is not formatted yet.
pub const INCARNATION: &str = "incarnation";

/// The name of the file that keeps a node from serving, because another cluster has superseded its own.
pub const SUCCESSOR: &str = "successor";

/// The temporary name of a file until it replaces the old one.
const UNFINISHED: &str = "unfinished";

/// The start of the last line of a file. The checksum follows, as eight hexadecimal digits.
const CHECKSUM_PREFIX: &str = "crc32c ";

/// Begins a file `peers` that must end with a checksum. Otherwise a file that was cut at the end of a line
/// would look like one of the builds without checksums. All releases read it as the sign of the first number.
const CHECKED_MARK: char = '+';

/// A member and its data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MemberIdentity {
    /// The log entry that added the member; 0 for the initial voters.
    pub added_by: Index,
    /// The id of its data directory.
    pub incarnation: Incarnation,
}

/// The small files of a data directory.
#[derive(Debug)]
pub struct NodeFiles<D: Disk> {
    disk: D,
}

/// The contents of the file `identity`. It never changes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeIdentity {
    /// The cluster, the node and its incarnation, as in the header of every log segment.
    pub identity: wal::Identity,
    /// The initial voters, which are used until the log contains a membership. Empty for a node that has
    /// joined later.
    pub founders: Vec<NodeId>,
}

/// Why a file cannot be used.
#[derive(Debug)]
pub enum FileError {
    /// The file is damaged.
    Damaged {
        /// The name of the file.
        file: &'static str,
    },
    /// The operating system reports an error.
    Failed {
        /// The name of the file.
        file: &'static str,
        /// The error of the operating system.
        error: io::Error,
    },
}

/// The contents of a file after the checksum was verified.
struct Text {
    /// Everything before the checksum.
    body: String,
    /// Whether the file has a checksum. Earlier builds wrote none.
    has_checksum: bool,
}

impl<D: Disk> NodeFiles<D> {
    /// The files in a directory.
    pub fn new(disk: D) -> NodeFiles<D> {
        NodeFiles { disk }
    }

    /// Reads the node's identity; `None` if the data directory is empty or was not initialized completely.
    pub fn read_identity(&mut self, node: NodeId) -> Result<Option<NodeIdentity>, FileError> {
        let Some(text) = self.read(IDENTITY)? else { return Ok(None) };
        let found = parse_identity(&text.body, node).ok_or(FileError::Damaged { file: IDENTITY })?;
        if !text.has_checksum {
            // Adds the checksum that earlier builds did not write. If the disk is full now, the next start
            // tries again.
            let _ = self.write_identity(&found);
        }
        Ok(Some(found))
    }

    /// Writes the node's identity. This is the last step when a data directory is initialized.
    pub fn write_identity(&mut self, identity: &NodeIdentity) -> Result<(), FileError> {
        self.write(IDENTITY, &identity_text(identity))
    }

    /// Reads the identities of the other members. Returns none if there is no file.
    pub fn read_peers(&mut self) -> Result<BTreeMap<NodeId, MemberIdentity>, FileError> {
        let Some(text) = self.read(PEERS)? else { return Ok(BTreeMap::new()) };
        let found = parse_peers(&text.body).ok_or(FileError::Damaged { file: PEERS })?;
        if !found.is_empty() && !text.body.starts_with(CHECKED_MARK) {
            // Adds the mark and the checksum, as in `read_identity`.
            let _ = self.write_peers(&found);
        }
        Ok(found)
    }

    /// Writes the identities of the other members.
    ///
    /// # Errors
    ///
    /// [`FileError::Failed`]. Either the old or the new file exists then.
    pub fn write_peers(&mut self, peers: &BTreeMap<NodeId, MemberIdentity>) -> Result<(), FileError> {
        self.write(PEERS, &peers_text(peers))
    }

    /// The incarnation of a directory that is not formatted yet. If it has none, stores `new`.
    pub fn keep_incarnation(&mut self, new: Incarnation) -> Result<Incarnation, FileError> {
        let stored = match self.read(INCARNATION) {
            Ok(text) => text.filter(|text| text.has_checksum).and_then(|text| text.body.trim().parse().ok()),
            // With another incarnation, the node counts as one that has lost its disk.
            Err(FileError::Damaged { .. }) => None,
            Err(error) => return Err(error),
        };
        match stored {
            Some(number) => Ok(Incarnation(number)),
            None => self.write(INCARNATION, &format!("{}\n", new.0)).map(|()| new),
        }
    }

    /// Removes the file of [`NodeFiles::keep_incarnation`] from a formatted directory. Otherwise the
    /// directory could lose its other files, and keep its incarnation.
    pub fn remove_incarnation(&mut self) -> Result<(), FileError> {
        self.remove(INCARNATION)
    }

    /// Where the successor of this node's cluster was found; `None` if it has none.
    pub fn read_successor(&mut self) -> Result<Option<String>, FileError> {
        match self.read(SUCCESSOR) {
            // The text is only for the operator.
            Err(FileError::Damaged { .. }) => Ok(Some("an unknown address".to_owned())),
            text => Ok(text?.map(|text| text.body.trim_end().to_owned())),
        }
    }

    /// Records where the successor was found, or with `None` or an empty text that there is none.
    pub fn write_successor(&mut self, address: Option<&str>) -> Result<(), FileError> {
        match address.filter(|text| !text.is_empty()) {
            Some(address) => self.write(SUCCESSOR, &format!("{address}\n")),
            None => self.remove(SUCCESSOR),
        }
    }

    fn remove(&mut self, file: &'static str) -> Result<(), FileError> {
        match self.disk.remove(file) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed
                .and_then(|()| self.disk.sync_directory())
                .map_err(|error| FileError::Failed { file, error }),
        }
    }

    /// Reads a file and verifies its checksum; `None` if there is no such file.
    fn read(&mut self, file: &'static str) -> Result<Option<Text>, FileError> {
        let failed = |error| FileError::Failed { file, error };
        let mut bytes = Vec::new();
        match self.disk.open(file) {
            Ok(open) => self.disk.read(&open, &mut bytes).map_err(failed)?,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(failed(error)),
        }
        verify_checksum(bytes).map(Some).ok_or(FileError::Damaged { file })
    }

    /// Replaces a file by one with this text and its checksum.
    fn write(&mut self, file: &'static str, body: &str) -> Result<(), FileError> {
        let text = format!("{body}{CHECKSUM_PREFIX}{:08x}\n", crc32c::crc32c(body.as_bytes()));
        self.replace(file, text.as_bytes()).map_err(|error| FileError::Failed { file, error })
    }

    /// Writes a file under a temporary name, and then renames it. So after a power failure, either the old or
    /// the new file exists.
    fn replace(&mut self, file: &str, bytes: &[u8]) -> io::Result<()> {
        let unfinished = self.disk.create(UNFINISHED)?;
        self.disk.write(&unfinished, 0, &mut [IoSlice::new(bytes)])?;
        self.disk.sync(&unfinished)?;
        self.disk.rename(UNFINISHED, file)?;
        self.disk.sync_directory()
    }
}

/// Checks the checksum at the end of a file, and removes it. `None`: the checksum is wrong. Files of earlier
/// builds have no checksum, but are never empty.
fn verify_checksum(bytes: Vec<u8>) -> Option<Text> {
    let text = String::from_utf8(bytes).ok()?;
    let last_line_start = text.trim_end_matches('\n').rfind('\n').map_or(0, |end| end + 1);
    let (body, checksum) = text.split_at(last_line_start);
    if !checksum.starts_with(CHECKSUM_PREFIX) {
        return (!text.is_empty() && !text.starts_with(CHECKED_MARK))
            .then_some(Text { body: text, has_checksum: false });
    }
    let expected = format!("{CHECKSUM_PREFIX}{:08x}\n", crc32c::crc32c(body.as_bytes()));
    (checksum == expected).then(|| Text { body: body.to_owned(), has_checksum: true })
}

/// Incarnation, cluster and initial voters in one line, for example `7 81 1,2,3`, or `7 81 -` without voters.
fn identity_text(NodeIdentity { identity, founders }: &NodeIdentity) -> String {
    let ids: Vec<String> = founders.iter().map(|id| id.0.to_string()).collect();
    let ids = if ids.is_empty() { "-".to_owned() } else { ids.join(",") };
    format!("{} {} {ids}\n", identity.incarnation.0, identity.cluster.0)
}

/// Parses the result of [`identity_text`], which does not contain the id of the node.
fn parse_identity(text: &str, node: NodeId) -> Option<NodeIdentity> {
    let mut words = text.strip_suffix('\n')?.split(' ');
    let incarnation = Incarnation(words.next()?.parse().ok()?);
    let cluster = ClusterId(words.next()?.parse().ok()?);
    let founders = match (words.next()?, words.next()) {
        ("-", None) => Vec::new(),
        (ids, None) => ids.split(',').map(|id| id.parse().map(NodeId).ok()).collect::<Option<_>>()?,
        _ => return None,
    };
    Some(NodeIdentity { identity: wal::Identity { cluster, node, incarnation }, founders })
}

/// A line for each member: its node id, the log entry that added it, and its incarnation. Example: `3 812 7`.
fn peers_text(peers: &BTreeMap<NodeId, MemberIdentity>) -> String {
    let mut text = if peers.is_empty() { String::new() } else { CHECKED_MARK.into() };
    for (id, MemberIdentity { added_by, incarnation }) in peers {
        writeln!(text, "{} {} {}", id.0, added_by.0, incarnation.0).expect("writing to a string works");
    }
    text
}

fn parse_peers(text: &str) -> Option<BTreeMap<NodeId, MemberIdentity>> {
    let is_complete = text.is_empty() || text.ends_with('\n');
    let peers: Option<Vec<_>> = text.lines().map(parse_peer).collect();
    peers.filter(|_| is_complete).map(BTreeMap::from_iter)
}

fn parse_peer(line: &str) -> Option<(NodeId, MemberIdentity)> {
    let (id, rest) = line.split_once(' ')?;
    let (added_by, incarnation) = rest.split_once(' ')?;
    let added_by = Index(added_by.parse().ok()?);
    let incarnation = Incarnation(incarnation.parse().ok()?);
    Some((NodeId(id.parse().ok()?), MemberIdentity { added_by, incarnation }))
}

impl fmt::Display for FileError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FileError::Damaged { file: PEERS } => write!(
                formatter,
                "the file {PEERS:?} is damaged. If no member has lost its disk, remove the file: the node \
                 records its peers anew. Otherwise replace this node (see docs/repair/damaged.md)"
            ),
            FileError::Damaged { file } => write!(
                formatter,
                "the file {file:?} is damaged. Replace this node: remove it from its cluster, and add it \
                 again with an empty data directory. If no other node has the data, keep these files. See \
                 docs/repair/damaged.md"
            ),
            FileError::Failed { file, error } => write!(
                formatter,
                "cannot access the file {file:?}: {error}; check the disk and the permissions"
            ),
        }
    }
}

impl Error for FileError {}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::disk::{SimDisk, Survival};

    const NODE: NodeId = NodeId(2);

    fn identity(founders: &[u16]) -> NodeIdentity {
        let identity =
            wal::Identity { cluster: ClusterId(u64::MAX), node: NODE, incarnation: Incarnation(7) };
        NodeIdentity { identity, founders: founders.iter().map(|id| NodeId(*id)).collect() }
    }

    fn peers() -> BTreeMap<NodeId, MemberIdentity> {
        let peer = |id, added_by, incarnation| {
            (NodeId(id), MemberIdentity { added_by: Index(added_by), incarnation: Incarnation(incarnation) })
        };
        BTreeMap::from([peer(1, 0, u64::MAX), peer(3, 812, 1_785_968_595_982_693_174)])
    }

    /// A disk with a file of these bytes.
    fn disk_with(file: &str, bytes: &[u8]) -> SimDisk {
        let disk = SimDisk::new();
        disk.tamper(file, Some(bytes.to_vec()));
        disk
    }

    #[test]
    fn what_is_written_is_read_even_after_a_power_cut() {
        let disk = SimDisk::new();
        let mut files = NodeFiles::new(disk.clone());
        assert_eq!(files.read_identity(NODE).unwrap(), None);
        assert_eq!(files.read_peers().unwrap(), BTreeMap::new());
        for founders in [&[][..], &[2], &[1, 2, 65_535]] {
            files.write_identity(&identity(founders)).unwrap();
            disk.cut_power(Survival::Nothing);
            assert_eq!(files.read_identity(NODE).unwrap(), Some(identity(founders)));
        }
        for stored in [peers(), BTreeMap::new()] {
            files.write_peers(&stored).unwrap();
            disk.cut_power(Survival::Nothing);
            assert_eq!(files.read_peers().unwrap(), stored);
        }
    }

    #[test]
    fn every_flipped_bit_is_found() {
        let disk = SimDisk::new();
        let mut files = NodeFiles::new(disk.clone());
        files.write_identity(&identity(&[1, 2, 3])).unwrap();
        files.write_peers(&peers()).unwrap();
        for file in [IDENTITY, PEERS] {
            let length = disk.content(file).unwrap().len();
            for bit in 0..length * 8 {
                let damaged = disk.fork();
                damaged.flip(file, bit / 8, u8::try_from(bit % 8).unwrap());
                let mut files = NodeFiles::new(damaged);
                let found = match file {
                    IDENTITY => files.read_identity(NODE).map(drop),
                    _ => files.read_peers().map(drop),
                };
                assert_matches!(found, Err(FileError::Damaged { .. }), "bit {bit} of {file}: {found:?}");
            }
        }
    }

    #[test]
    fn a_file_that_was_cut_short_is_damaged() {
        let disk = SimDisk::new();
        NodeFiles::new(disk.clone()).write_peers(&peers()).unwrap();
        let whole = disk.content(PEERS).unwrap();
        for end in 0..whole.len() {
            let mut files = NodeFiles::new(disk_with(PEERS, &whole[..end]));
            assert!(files.read_peers().is_err(), "{end} bytes");
        }
    }

    #[test]
    fn files_of_earlier_builds_are_read_and_get_a_checksum() {
        let disk = disk_with(IDENTITY, b"7 18446744073709551615 1,2,3\n");
        let mut files = NodeFiles::new(disk.clone());
        assert_eq!(files.read_identity(NODE).unwrap(), Some(identity(&[1, 2, 3])));
        let text = String::from_utf8(disk.content(IDENTITY).unwrap()).unwrap();
        assert!(text.starts_with("7 18446744073709551615 1,2,3\ncrc32c "), "{text}");
        let disk = disk_with(PEERS, b"1 0 18446744073709551615\n3 812 1785968595982693174\n");
        assert_eq!(NodeFiles::new(disk.clone()).read_peers().unwrap(), peers());
        assert_eq!(NodeFiles::new(disk.clone()).read_peers().unwrap(), peers());
        assert!(disk.content(PEERS).unwrap().starts_with(b"+1 0 "));
        for text in ["", "7", "7 8\n", "7 8 x\n", "7 8 1,\n", "7 8 - 9\n", "7 8 1 2\n", "7 8 1"] {
            let mut files = NodeFiles::new(disk_with(IDENTITY, text.as_bytes()));
            assert_matches!(files.read_identity(NODE), Err(FileError::Damaged { .. }), "{text:?}");
        }
        for text in ["", "2", "2 7\n", "2 0 x\n", "2 0 7\n\n", "99999999 0 7\n", "2 0 7 8\n"] {
            let mut files = NodeFiles::new(disk_with(PEERS, text.as_bytes()));
            assert_matches!(files.read_peers(), Err(FileError::Damaged { .. }), "{text:?}");
        }
    }
}
