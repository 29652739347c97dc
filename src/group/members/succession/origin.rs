//! The command that has made a cluster from existing data. The upper half of the cluster's id names it, so
//! every probe carries it, and earlier releases see nothing but a random id.

use quorate_base::identity::{ClusterId, Incarnation};

/// How a cluster was made from existing data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// `restore`. The cluster stops no running one, and serves only if no peer has data.
    Restore,
    /// `recover` in this data directory.
    Recovery(Incarnation),
    /// Either command with `--replaces` or `--rejoin`.
    Declaration,
}

impl Origin {
    /// The id for a new cluster. Its lower half is that of `random`.
    pub fn cluster_id(self, random: u64) -> ClusterId {
        let mark = match self {
            Origin::Restore => u32::from_be_bytes(*b"rest").into(),
            Origin::Recovery(directory) => directory.0,
            Origin::Declaration => u32::from_be_bytes(*b"decl").into(),
        };
        ClusterId((mark << 32) | (random & u64::from(u32::MAX)))
    }

    /// Whether this is the origin of a cluster.
    pub(super) fn is_of(self, cluster: ClusterId) -> bool {
        self.cluster_id(cluster.0) == cluster
    }
}
