//! Frames for messages between nodes: a header with length, checksum, version and cluster, and a body.
//!
//! ```text
//! 0   4  length of the body, in bytes
//! 4   4  CRC-32C of everything after this field
//! 8   2  version of the wire format
//! 10  2  zero
//! 12  8  cluster id
//! 20     body
//! ```
//!
//! All numbers are little-endian. The transport delivers bytes in order and unchanged, so an invalid frame is
//! not a transient error: the receiver closes the connection.

use std::fmt;

use quorate_base::identity::ClusterId;
use quorate_base::limits::FRAME_BYTES_MAX;

/// The size of the header.
pub const FRAME_HEAD_BYTES: usize = 20;

/// The version of the protocol between nodes that the handshake uses. The nodes then agree on a later version
/// if both support it.
pub const HANDSHAKE_VERSION: u16 = 3;

/// The checksum covers a frame from this offset on.
const CHECKED_FROM: usize = 8;

/// Why a frame was rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FrameError {
    /// The length exceeds the limit.
    TooLong(usize),
    /// The input is an error reply of the Redis protocol.
    RedisError,
    /// The checksum does not match.
    Corrupt,
    /// The sender uses a protocol version on which the two nodes have not agreed.
    Version(u16),
    /// The sender belongs to another cluster.
    WrongCluster(ClusterId),
}

impl fmt::Display for FrameError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FrameError::TooLong(bytes) => write!(
                formatter,
                "a message of {bytes} bytes exceeds the limit; the other side may not be a quorate node"
            ),
            FrameError::RedisError => write!(
                formatter,
                "the other side answers in the Redis protocol: the port requires TLS or is for clients"
            ),
            FrameError::Corrupt => write!(formatter, "a frame has an invalid checksum"),
            FrameError::Version(version) => {
                write!(
                    formatter,
                    "the peer uses version {version} of the protocol between nodes, which this node does not \
                     support; their releases of quorate are too far apart"
                )
            }
            FrameError::WrongCluster(cluster) => {
                write!(formatter, "the peer belongs to another cluster, {:016x}", cluster.0)
            }
        }
    }
}

/// Appends a frame of the handshake. `write` appends its body.
pub fn append_frame(buffer: &mut Vec<u8>, cluster: ClusterId, write: impl FnOnce(&mut Vec<u8>)) {
    append_frame_of(HANDSHAKE_VERSION, buffer, cluster, write);
}

/// Appends a frame of this protocol version. `write` appends its body.
pub fn append_frame_of(
    version: u16,
    buffer: &mut Vec<u8>,
    cluster: ClusterId,
    write: impl FnOnce(&mut Vec<u8>),
) {
    append_frame_start(version, buffer, cluster, write, &[]);
}

/// Like [`append_frame_of`], but the body continues with the pieces in `rest`, which the caller sends itself.
#[inline]
pub fn append_frame_start(
    version: u16,
    buffer: &mut Vec<u8>,
    cluster: ClusterId,
    write: impl FnOnce(&mut Vec<u8>),
    rest: &[&[u8]],
) {
    let start = buffer.len();
    buffer.extend_from_slice(&[0; CHECKED_FROM]);
    buffer.extend_from_slice(&version.to_le_bytes());
    buffer.extend_from_slice(&[0; 2]);
    buffer.extend_from_slice(&cluster.0.to_le_bytes());
    write(buffer);
    let frame = &mut buffer[start..];
    let body = frame.len() - FRAME_HEAD_BYTES + rest.iter().map(|piece| piece.len()).sum::<usize>();
    assert!(body <= FRAME_BYTES_MAX, "a frame of {body} bytes exceeds the limit");
    let length = u32::try_from(body).expect("the limit is below 4 GiB");
    let checksum = rest.iter().copied().fold(crc32c::crc32c(&frame[CHECKED_FROM..]), crc32c::crc32c_append);
    frame[..4].copy_from_slice(&length.to_le_bytes());
    frame[4..CHECKED_FROM].copy_from_slice(&checksum.to_le_bytes());
}

/// The size of the first frame with its header, if the header has arrived. It is not verified.
pub fn claimed_frame_bytes(bytes: &[u8]) -> Option<usize> {
    let head = bytes.first_chunk::<FRAME_HEAD_BYTES>()?;
    let length = u32::from_le_bytes(head[..4].try_into().expect("four bytes")) as usize;
    Some(FRAME_HEAD_BYTES + length.min(FRAME_BYTES_MAX))
}

/// The cluster id in the header of the first frame, if it has arrived. A node that waits to be added to a
/// cluster needs it to create [`Frames`], which then verify the checksum.
pub fn cluster_of(bytes: &[u8]) -> Option<ClusterId> {
    let head = bytes.first_chunk::<FRAME_HEAD_BYTES>()?;
    Some(ClusterId(u64::from_le_bytes(head[12..].try_into().expect("eight bytes"))))
}

/// Iterates over the bodies of complete frames at the start of a buffer.
#[derive(Debug)]
pub struct Frames<'a> {
    rest: &'a [u8],
    cluster: ClusterId,
    /// Maximum length of a body, in bytes.
    pub body_bytes_max: usize,
    /// The latest protocol version that is accepted.
    pub version_max: u16,
    /// The total size of the frames that were returned.
    pub used: usize,
}

impl<'a> Frames<'a> {
    /// Reads frames of this cluster.
    pub fn new(bytes: &'a [u8], cluster: ClusterId, body_bytes_max: usize) -> Frames<'a> {
        Frames { rest: bytes, cluster, body_bytes_max, version_max: u16::MAX, used: 0 }
    }

    /// Returns the body of the next frame, if it is complete.
    fn take(&mut self) -> Result<Option<&'a [u8]>, FrameError> {
        if self.rest.starts_with(b"-ERR ") {
            return Err(FrameError::RedisError);
        }
        // The length is checked before the whole header has arrived: a program with another protocol may send
        // fewer bytes and wait for a reply.
        let Some(length) = self.rest.first_chunk::<4>() else { return Ok(None) };
        let length = u32::from_le_bytes(*length) as usize;
        if length > self.body_bytes_max {
            return Err(FrameError::TooLong(length));
        }
        let Some((head, rest)) = self.rest.split_first_chunk::<FRAME_HEAD_BYTES>() else { return Ok(None) };
        let checksum = u32::from_le_bytes(head[4..8].try_into().expect("four bytes"));
        let Some((body, rest)) = rest.split_at_checked(length) else { return Ok(None) };
        let checked = &self.rest[CHECKED_FROM..FRAME_HEAD_BYTES + length];
        if crc32c::crc32c(checked) != checksum {
            return Err(FrameError::Corrupt);
        }
        let version = u16::from_le_bytes([head[8], head[9]]);
        if !(HANDSHAKE_VERSION..=self.version_max).contains(&version) {
            return Err(FrameError::Version(version));
        }
        let cluster = ClusterId(u64::from_le_bytes(head[12..20].try_into().expect("eight bytes")));
        if cluster != self.cluster {
            return Err(FrameError::WrongCluster(cluster));
        }
        self.rest = rest;
        self.used += FRAME_HEAD_BYTES + length;
        Ok(Some(body))
    }
}

impl<'a> Iterator for Frames<'a> {
    type Item = Result<&'a [u8], FrameError>;

    fn next(&mut self) -> Option<Result<&'a [u8], FrameError>> {
        self.take().transpose()
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const OURS: ClusterId = ClusterId(7);

    fn frame(body: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        append_frame(&mut bytes, OURS, |buffer| buffer.extend_from_slice(body));
        bytes
    }

    #[test]
    fn complete_frames_are_returned_in_order() {
        let bytes = [frame(b"one"), frame(b""), frame(b"three")].concat();
        for cut in 0..=bytes.len() {
            let mut frames = Frames::new(&bytes[..cut], OURS, FRAME_BYTES_MAX);
            let bodies: Vec<_> = frames.by_ref().map(Result::unwrap).collect();
            let expected = [b"one".as_slice(), b"", b"three"];
            assert_eq!(bodies, expected[..bodies.len()]);
            assert!(frames.used <= cut);
        }
        assert_eq!(Frames::new(&bytes, OURS, FRAME_BYTES_MAX).count(), 3);
    }

    #[test]
    fn every_flipped_bit_is_detected() {
        let good = frame(b"body");
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            // If the length has become higher, the receiver waits for more data. All other changes are
            // errors.
            let found = Frames::new(&bad, OURS, FRAME_BYTES_MAX).next();
            assert!(!matches!(found, Some(Ok(_))), "bit {bit}");
        }
    }

    #[test]
    fn other_clusters_and_versions_are_rejected() {
        assert_eq!(
            Frames::new(&frame(b"x"), ClusterId(8), FRAME_BYTES_MAX).next(),
            Some(Err(FrameError::WrongCluster(OURS)))
        );
        let mut newer = frame(b"x");
        newer[8] = 9;
        let checksum = crc32c::crc32c(&newer[8..]);
        newer[4..8].copy_from_slice(&checksum.to_le_bytes());
        let mut frames = Frames::new(&newer, OURS, FRAME_BYTES_MAX);
        frames.version_max = 8;
        assert_eq!(frames.next(), Some(Err(FrameError::Version(9))));
        let mut long = frame(b"x");
        long[..4].copy_from_slice(&u32::MAX.to_le_bytes());
        assert_matches!(Frames::new(&long, OURS, FRAME_BYTES_MAX).next(), Some(Err(FrameError::TooLong(_))));
    }
}
