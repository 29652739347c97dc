//! Identifiers of clients and requests, and the clocks of the cluster.

use quorate_base::time::WallClock;
use serde::{Deserialize, Serialize};

/// A client id. For Redis clients it only depends on the user, so a request can be retried on another
/// connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ClientId(pub u64);

/// A request id chosen by the client. A client never uses the same id for two requests.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Token(#[serde(deserialize_with = "quorate_base::bounded::text")] pub Box<str>);

/// Identifies a request in the whole cluster. A retried request has the same id, so it takes effect only
/// once. In the course simulators, clients have no connections. There, `client` is the address to which the
/// reply is sent.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct RequestId {
    /// The client.
    pub client: ClientId,
    /// The client's id for the request.
    pub token: Token,
}

/// Identifies a client connection in the whole cluster, for `CLIENT TRACKING` with `NOLOOP`: the client gets
/// no invalidation messages for its own changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Origin(pub u64);

/// The number of a database. Keys of different databases are independent of each other.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Database(u8);

impl Database {
    /// The number of databases, as in Redis by default.
    pub const COUNT: usize = 16;
    /// The database whose strings are the keys of the etcd API.
    pub const ETCD: Database = Database(15);

    /// All databases.
    pub fn all() -> impl Iterator<Item = Database> {
        (0..Database::COUNT).filter_map(Database::new)
    }

    /// The database with this number, if there is one.
    pub fn new(number: impl TryInto<u8>) -> Option<Database> {
        number.try_into().ok().filter(|number| usize::from(*number) < Database::COUNT).map(Database)
    }

    /// The number.
    pub fn number(self) -> u8 {
        self.0
    }
}

/// Cluster time in milliseconds. All keys expire according to it. The leader writes it into each log entry.
/// It advances with elapsed time and is independent of changes to wall clocks (see `replica::clock`).
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ClusterTime(pub u64);

/// The difference between the cluster's wall clocks and cluster time. Usually zero, because cluster time
/// starts as wall-clock time.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WallOffset {
    /// In milliseconds; negative if the wall clocks are behind cluster time.
    pub milliseconds: i64,
    /// Set if the wall clocks of the nodes did not agree after a restart of the whole cluster. Then the next
    /// such restart cannot use the offset to determine how long the cluster was down.
    pub is_doubtful: bool,
}

impl WallOffset {
    /// The offset when the clocks show these times.
    pub fn between(time: ClusterTime, wall: WallClock) -> WallOffset {
        // The offset has 63 bits including its sign, because `to_bits` needs one bit for `is_doubtful`.
        const MAX: i128 = (1 << 62) - 1;
        let difference = (i128::from(wall.0) - i128::from(time.0)).clamp(-MAX, MAX);
        let milliseconds = i64::try_from(difference).expect("clamped to 63 bits");
        WallOffset { milliseconds, is_doubtful: false }
    }

    /// Converts cluster time to wall-clock time.
    pub fn wall(self, time: ClusterTime) -> WallClock {
        WallClock(time.0.saturating_add_signed(self.milliseconds))
    }

    /// Converts wall-clock time to cluster time.
    pub fn time(self, wall: WallClock) -> ClusterTime {
        ClusterTime(wall.0.saturating_sub_signed(self.milliseconds))
    }

    /// Encodes the offset as one number for snapshots, with `is_doubtful` as the lowest bit. 0 is the default
    /// offset.
    pub(super) fn to_bits(self) -> u64 {
        (self.milliseconds << 1).cast_unsigned() | u64::from(self.is_doubtful)
    }

    /// Decodes the number that [`WallOffset::to_bits`] returns.
    pub(super) fn from_bits(bits: u64) -> WallOffset {
        WallOffset { milliseconds: bits.cast_signed() >> 1, is_doubtful: bits & 1 == 1 }
    }
}

/// The cluster time that the last script or function in the log has got, in microseconds. 0 before the first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct ScriptTime(pub(crate) u64);

impl ScriptTime {
    /// Decodes the content of a snapshot block. `None` if its length is wrong.
    pub(crate) fn decode(bytes: &[u8]) -> Option<ScriptTime> {
        Some(ScriptTime(u64::from_le_bytes(bytes.try_into().ok()?)))
    }
}
