//! The content of a log entry.
//!
//! A log entry ([`Update`]) begins with the timestamp (seven bytes, little-endian), a format byte (1), and
//! the length of the `ONCE` token, which is 0 without a token. If there is a token, the client (u64,
//! little-endian) and the token follow. The rest is a batch.
//!
//! From cluster version 6 on, the entry for a forwarded request has the format byte 3, which is followed by
//! its [`Attempt`]: the node (u16) and the number (u64), both little-endian.
//!
//! From cluster version 7 on, a [`Room`] can precede the batch, after the bytes [`ROOM`].

use std::sync::Arc;

use quorate_base::limits::TOKEN_BYTES_MAX;
use quorate_store::{ClientId, ClusterTime, RequestId, Room, Token};

use super::{Batch, Commands, Malformed, legacy, read_bytes, read_length, read_u64, write_length};

/// The format of log entries. In entries of build b60ec73 (older than release 0.2.0), this byte is the
/// highest byte of the timestamp, which is always 0.
const FORMAT: u8 = 1;

/// The offset of the format byte.
const FORMAT_AT: usize = 7;

/// The format of log entries that were converted from those of build b60ec73. All their commands are executed
/// even if the replies are too large, because that build did the same.
const CONVERTED: u8 = 2;

/// The format of log entries that name their [`Attempt`].
const FORWARDED: u8 = 3;

/// Precedes a [`Room`]. Together they look like a command with one word, and no name begins with 4.
const ROOM: &[u8] = &[1, 21, 4];

/// Precedes a [`Room`] that lacks a permit, from cluster version 8 on.
const ROOM_WITHOUT_PERMIT: &[u8] = &[1, 21, 5];

/// The size of an encoded [`Attempt`].
const ATTEMPT_BYTES: usize = 10;

/// One attempt of a node to have a request executed by the leader. The node recognizes it in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Attempt {
    /// The node of the client.
    pub node: u16,
    /// Each attempt of this node has another number.
    pub number: u64,
}

impl Attempt {
    /// The attempt that a log entry names, if any.
    pub fn of_entry(bytes: &[u8]) -> Option<Attempt> {
        let [FORWARDED, low, high, number @ ..] = *bytes.get(FORMAT_AT..)?.first_chunk::<11>()? else {
            return None;
        };
        Some(Attempt { node: u16::from_le_bytes([low, high]), number: u64::from_le_bytes(number) })
    }
}

/// The content of a log entry. The default has no commands.
#[derive(Clone, Debug, Default)]
pub struct Update<'a> {
    /// The time at which the leader appended the entry.
    pub stamp: ClusterTime,
    /// The id of the request. An update takes effect only once, even if several log entries have the same id.
    pub once: Option<RequestId>,
    /// The commands to execute.
    pub commands: Commands<'a>,
    /// Whether the entry was written by build b60ec73, and was converted to the present format.
    pub is_converted: bool,
}

impl Update<'_> {
    /// The content of a log entry.
    pub fn encode(stamp: ClusterTime, once: Option<&RequestId>, batch: &Batch) -> Arc<[u8]> {
        Update::encode_with(stamp, None, once, None, batch)
    }

    /// The content of a log entry for a request that another node has forwarded. Needs cluster version 6.
    pub fn encode_forwarded(
        stamp: ClusterTime,
        attempt: Attempt,
        once: Option<&RequestId>,
        batch: &Batch,
    ) -> Arc<[u8]> {
        Update::encode_with(stamp, Some(attempt), once, None, batch)
    }

    /// The content of a log entry with all optional parts. A room needs cluster version 7.
    pub fn encode_with(
        stamp: ClusterTime,
        attempt: Option<Attempt>,
        once: Option<&RequestId>,
        room: Option<Room>,
        batch: &Batch,
    ) -> Arc<[u8]> {
        let Some(attempt) = attempt else { return Update::encode_as(FORMAT, stamp, &[], once, room, batch) };
        let mut encoded = [0; ATTEMPT_BYTES];
        encoded[..2].copy_from_slice(&attempt.node.to_le_bytes());
        encoded[2..].copy_from_slice(&attempt.number.to_le_bytes());
        Update::encode_as(FORWARDED, stamp, &encoded, once, room, batch)
    }

    /// Encodes a log entry with this format byte. It replaces the highest byte of the timestamp, which would
    /// always be 0.
    fn encode_as(
        format: u8,
        stamp: ClusterTime,
        attempt: &[u8],
        once: Option<&RequestId>,
        room: Option<Room>,
        batch: &Batch,
    ) -> Arc<[u8]> {
        let mut head = stamp.0.to_le_bytes();
        head[FORMAT_AT] = format;
        let id = once.map(|RequestId { client, token }| {
            let mut id = Vec::with_capacity(TOKEN_BYTES_MAX + 9);
            write_length(&mut id, token.0.len());
            id.extend_from_slice(&client.0.to_le_bytes());
            id.extend_from_slice(token.0.as_bytes());
            id
        });
        let prefix = if room.is_some_and(|room| room.lacks_permit) { ROOM_WITHOUT_PERMIT } else { ROOM };
        let room = room.map(Room::encode);
        let (prefix, room): (&[u8], &[u8]) = room.as_ref().map_or((&[], &[]), |room| (prefix, room));
        let parts = [&head[..], attempt, id.as_deref().unwrap_or(&[0]), prefix, room, &batch.bytes];
        // Write directly into the allocation that is returned, because a batch can be large.
        let mut entry: Arc<[u8]> =
            std::iter::repeat_n(0, parts.iter().map(|part| part.len()).sum()).collect();
        let mut rest = Arc::get_mut(&mut entry).expect("it is not shared yet");
        for part in parts.into_iter().filter(|part| !part.is_empty()) {
            rest.split_off_mut(..part.len()).expect("it has room for all parts").copy_from_slice(part);
        }
        entry
    }

    /// Decodes a log entry up to its commands. The commands are decoded when they are executed.
    ///
    /// # Errors
    ///
    /// If the entry does not have the present format.
    pub fn decode(bytes: &[u8]) -> Result<Update<'_>, Malformed> {
        let (is_converted, attempt_bytes) = match bytes.get(FORMAT_AT) {
            Some(&FORMAT) => (false, 0),
            Some(&CONVERTED) => (true, 0),
            Some(&FORWARDED) => (false, ATTEMPT_BYTES),
            _ => return Err(Malformed),
        };
        let mut rest = bytes;
        // Replace the format, which is in the highest byte, by 0.
        let stamp = ClusterTime(read_u64(&mut rest)? & !(u64::from(u8::MAX) << (8 * FORMAT_AT)));
        read_bytes(&mut rest, attempt_bytes)?;
        let once = match read_length(&mut rest)? {
            0 => None,
            length => {
                let client = ClientId(read_u64(&mut rest)?);
                let token = std::str::from_utf8(read_bytes(&mut rest, length)?).map_err(|_| Malformed)?;
                Some(RequestId { client, token: Token(token.into()) })
            }
        };
        let lacks_permit = rest.starts_with(ROOM_WITHOUT_PERMIT);
        let prefix = if lacks_permit { ROOM_WITHOUT_PERMIT } else { ROOM };
        let (room, rest) = match rest.strip_prefix(prefix).and_then(<[u8]>::split_first_chunk) {
            Some((room, batch)) => (Some(room), batch),
            None => (None, rest),
        };
        Ok(Update {
            stamp,
            once,
            commands: Commands { room, lacks_permit, ..Commands::read(rest)? },
            is_converted,
        })
    }

    /// Converts a log entry that was written by build b60ec73 to the present format. Other entries, and
    /// malformed ones, remain as they are.
    pub fn upgrade(bytes: Arc<[u8]>) -> Arc<[u8]> {
        if let Some(&(FORMAT | FORWARDED)) = bytes.get(FORMAT_AT) {
            return bytes;
        }
        match legacy::convert(&bytes) {
            Some((stamp, once, batch)) => {
                Update::encode_as(CONVERTED, stamp, &[], once.as_ref(), None, &batch)
            }
            None => bytes,
        }
    }
}
