//! SYNC: sends all keys and functions as an RDB file, for `redis-cli --rdb` and `--cluster backup`.
//!
//! The node makes the requests of a backup on behalf of the client (see `quorate_group::backup`), and
//! converts each block of the snapshot. It reads the next chunk only when the client has received most of the
//! output.
//!
//! The snapshot is converted twice if the client needs the size of the file first, or if hashes have fields
//! that expire: Redis and Valkey have different formats for those, and the header must name the right one.
//!
//! # Known limitations
//!
//! * A collection is converted at once, on the thread of the node.

use std::collections::VecDeque;
use std::fmt;

use quorate_base::hexadecimal;
use quorate_base::time::Span;
use quorate_commands::{CommandError, NodeInfo, SyncOptions, visit};
use quorate_group::{BackupRequest, ClientBatch, Notice, Outcome};
use quorate_raft::{Index, Position, Term};
use quorate_rdb::LosslessWriter;
use quorate_storage::snapshot::SnapshotStream;
use quorate_store::{KeyReader, Value};

/// The pause before the node checks again whether the snapshot is complete.
const SNAPSHOT_PAUSE: Span = Span::milliseconds(20);

const DAMAGED: &str = "ERR the snapshot of this node cannot be read";

/// The state of a SYNC.
pub(super) struct RdbTransfer {
    /// The request in progress. `None`: the leader is asked which log entry the file must include.
    request: Option<BackupRequest>,
    /// The snapshot, from its first chunk on.
    snapshot: Option<SnapshotStream<VecDeque<u8>>>,
    /// Whether the first block was read, which contains the members of the cluster.
    has_skipped_members: bool,
    reader: KeyReader,
    writer: LosslessWriter,
    omits_keys: bool,
    /// The random text before and after the file. Without one, the size precedes the file.
    end_mark: Option<String>,
    pass: Pass,
}

/// Which conversion of the snapshot is in progress.
#[derive(Clone, Copy)]
enum Pass {
    /// Nothing is sent yet. The blocks so far have this size in the file.
    Measuring(usize),
    /// The file is sent. Its size is only used without an end mark.
    Sending(usize),
}

/// Where the conversion stands after a chunk of the snapshot.
enum Converted {
    NeedsNextChunk,
    Complete,
}

/// What follows a step of a transfer.
pub(super) enum Next {
    /// The next request is submitted after this pause.
    Request(Box<RdbTransfer>, Span),
    /// Nothing was sent, and the client gets this error.
    Error(String),
    /// The connection is closed. If the file is incomplete, the client notices that its end is missing.
    Close,
}

impl RdbTransfer {
    /// Begins SYNC, which sends all keys as an RDB file, for `redis-cli --rdb`. `options` are what the client
    /// has set with REPLCONF. If it accepts an *end mark*, a random text follows the file. Otherwise the size
    /// must precede the file.
    ///
    /// # Errors
    ///
    /// If the client is a replica, which would wait for changes after the file.
    pub(super) fn new(options: SyncOptions, node: &NodeInfo) -> Result<RdbTransfer, CommandError> {
        // Every replica announces that it accepts an end mark.
        if options.accepts_end_mark && !options.is_file_only {
            let text =
                "replicas are not supported; SYNC needs REPLCONF rdb-only 1, as redis-cli --rdb sends it";
            return Err(CommandError::new(text));
        }

        // As in Redis, the end mark has 40 hexadecimal digits.
        let mut random = [0; 20];
        (node.process.random)(&mut random);

        // The file is sent at once only if neither its size nor its format has to be found by a measuring
        // pass. Redis and Valkey have different formats for hash fields that expire. `stand_in` is set if
        // this node runs in place of one of these servers.
        let stand_in = node.modes.stand_in.get();
        let has_expiring_fields = node.keyspace.expiring_hashes.iter().any(|count| *count > 0);
        let (writer, pass) = if options.accepts_end_mark && !has_expiring_fields {
            (LosslessWriter::without_restarts(None), Pass::Sending(0))
        } else {
            (LosslessWriter::new(stand_in.is_some_and(|it| it.is_valkey), None), Pass::Measuring(0))
        };

        Ok(RdbTransfer {
            request: None,
            snapshot: None,
            has_skipped_members: false,
            reader: KeyReader::default(),
            writer,
            omits_keys: options.omits_keys,
            end_mark: options.accepts_end_mark.then(|| hexadecimal::encode(&random)),
            pass,
        })
    }

    /// The next request.
    pub(super) fn batch(&self) -> ClientBatch {
        let batch = match self.request {
            None => ClientBatch::new(quorate_commands::replica_count(None)),
            backup => ClientBatch { backup, ..ClientBatch::default() },
        };
        ClientBatch { is_complete: true, ..batch }
    }

    /// Continues SYNC with the outcome of its last request, and appends the next part of the RDB file to
    /// `output`. Returns what the connection does next. `notices` gets warnings for the operator.
    ///
    /// The requests follow each other: ask the leader for the last log entry (`self.request` is `None`),
    /// `Find` a snapshot that includes this entry, and `Read` that snapshot in chunks. The index and term of
    /// its `last` entry identify the snapshot.
    pub(super) fn handle(
        mut self: Box<Self>,
        outcome: &Outcome,
        output: &mut Vec<u8>,
        notices: &mut Vec<Notice>,
    ) -> Next {
        let value = match outcome {
            Outcome::Done(values) => values.first(),
            Outcome::Failed(error) => return self.fail(error),
            Outcome::Partial(..) | Outcome::Blocked => None,
        };
        let numbers = value.and_then(Value::elements).unwrap_or_default();

        // The next request follows from the last one and its reply.
        self.request = Some(match (self.request, value, numbers) {
            (_, Some(Value::Error(error)), _) => return self.fail(error),
            (None, _, [Value::Integer(index), _]) => BackupRequest::Find(Index(index.unsigned_abs())),
            (Some(BackupRequest::Find(_)), Some(Value::Nil), _) => {
                // The snapshot is not complete yet.
                return Next::Request(self, SNAPSHOT_PAUSE);
            }
            (Some(BackupRequest::Find(_)), _, [Value::Integer(index), Value::Integer(term), _]) => {
                let index = Index(index.unsigned_abs());
                let term = Term(term.unsigned_abs());
                BackupRequest::Read(Position { index, term }, 0)
            }
            (Some(BackupRequest::Read(last, offset)), Some(Value::Bytes(chunk)), _) if !chunk.is_empty() => {
                match self.convert(chunk, output) {
                    Some(Converted::NeedsNextChunk) => BackupRequest::Read(last, offset + chunk.len() as u64),
                    Some(Converted::Complete) => return self.finish(last, output, notices),
                    None => return self.fail(DAMAGED),
                }
            }
            _ => return self.fail(DAMAGED),
        });

        Next::Request(self, Span(0))
    }

    /// Ends one pass of SYNC over the snapshot, which is identified by its `last` log entry. A measuring pass
    /// only finds the size and format of the RDB file, and another pass follows. After the sending pass, the
    /// end of the file goes to `output`, and the connection is closed.
    fn finish(mut self: Box<Self>, last: Position, output: &mut Vec<u8>, notices: &mut Vec<Notice>) -> Next {
        // Tell the operator, once, of keys that some servers would misread.
        if let Some(warning) = self.writer.warning()
            && matches!(self.pass, Pass::Sending(_))
        {
            notices.push(Notice::AmbiguousRdbFile { warning: warning.into() });
        }

        // The protocol has no way to tell the client what the file lacks.
        if matches!(self.pass, Pass::Sending(_)) && !self.omits_keys {
            let names = self.reader.take_index_names().into_iter();
            notices.extend(names.map(|name| Notice::RdbFileLacksIndex { name: name.into() }));
        }

        // `must_restart`: a value has needed another RDB format. The new writer uses that format from the
        // start. `end` has the last bytes of the file.
        let must_restart = self.writer.must_restart();
        let next = self.writer.restarted();
        let end = std::mem::replace(&mut self.writer, next).finish();
        self.pass = match self.pass {
            // Without an end mark, the client needs the size, which must be measured again in the new format.
            Pass::Measuring(_) if must_restart && self.end_mark.is_none() => Pass::Measuring(0),
            Pass::Measuring(size) => Pass::Sending(size + end.len()),
            Pass::Sending(_) => {
                output.extend(end.into_iter().chain(self.end_mark.unwrap_or_default().into_bytes()));
                return Next::Close;
            }
        };

        // The next pass reads the same snapshot from its beginning.
        self.snapshot = None;
        self.has_skipped_members = false;
        self.reader = KeyReader::default();
        self.request = Some(BackupRequest::Read(last, 0));
        Next::Request(self, Span(0))
    }

    fn fail(&self, error: &str) -> Next {
        let has_sent_nothing = self.snapshot.is_none() || matches!(self.pass, Pass::Measuring(_));
        if has_sent_nothing { Next::Error(error.to_owned()) } else { Next::Close }
    }

    /// Takes the next `chunk` of the snapshot for SYNC, and converts each block that is complete now into the
    /// RDB format. The sending pass appends the result to `output`. Returns `None` if the snapshot is
    /// damaged.
    fn convert(&mut self, chunk: &[u8], output: &mut Vec<u8>) -> Option<Converted> {
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.push(chunk);
        } else {
            // The first chunk. The file is announced with its end mark or its size.
            self.snapshot = Some(SnapshotStream::open(chunk.to_vec().into()).ok()?);
            match (self.pass, &self.end_mark) {
                (Pass::Sending(_), Some(mark)) => output.extend(format!("$EOF:{mark}\r\n").as_bytes()),
                (Pass::Sending(size), None) => output.extend(format!("${size}\r\n").as_bytes()),
                (Pass::Measuring(_), _) => {}
            }
        }

        // A measuring pass, which can precede the sending pass, only counts the bytes.
        let mut write = |bytes: &[u8]| match &mut self.pass {
            Pass::Measuring(size) => *size += bytes.len(),
            Pass::Sending(_) => output.extend(bytes),
        };
        let snapshot = self.snapshot.as_mut()?;
        let writer = &mut self.writer;
        let mut block = Vec::new();

        while snapshot.has_next_block() {
            // `false` means the end of the snapshot.
            if !snapshot.next_block(&mut block).ok()? {
                return Some(Converted::Complete);
            }
            // The first block has the members of the cluster, which are no part of an RDB file.
            if !self.has_skipped_members {
                self.has_skipped_members = true;
                continue;
            }

            let read = self.reader.read(&block, |database, keys, key, entry| {
                // The store keeps expiry in the cluster's own time, and an RDB file in Unix time.
                let expires_at = entry.expires_at().map(|time| keys.wall_offset().wall(time).0);
                if !self.omits_keys {
                    entry.with_value(|value| {
                        let database = database.number();
                        let name = key.as_bytes();
                        writer.key(database, name, expires_at, |give| visit(keys, value, give), &mut write);
                    });
                }
            });
            read.ok()?;

            // The libraries of FUNCTION LOAD are part of the file, even if the client wants no keys.
            for library in self.reader.take_scripts().iter().flat_map(|it| it.libraries().values()) {
                writer.function(&library.code);
            }
        }

        Some(Converted::NeedsNextChunk)
    }
}

impl fmt::Debug for RdbTransfer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("RdbTransfer").field("request", &self.request).finish_non_exhaustive()
    }
}
