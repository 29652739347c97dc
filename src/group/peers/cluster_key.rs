//! The secret of a cluster, with which nodes prove to each other that they belong to it.
//!
//! All nodes have the same secret and never send it. They send message authentication codes (HMAC-SHA-256)
//! that can only be computed with it (see [`handshake`](super::handshake)). Without a configured secret it is
//! empty, so that there is only one kind of handshake.
//!
//! While the secret changes, a node has two: it signs with the first, and accepts both.
//!
//! Known limitation: only the handshake is protected. Someone who can change packets between two nodes can
//! take over a connection afterwards. TLS prevents that.

use std::sync::Arc;

use quorate_base::codec;
use quorate_base::identity::ClusterId;
use ring::hmac;
use serde::{Deserialize, Serialize};

/// The cluster in the frames between shards, which each have their own id.
pub const BETWEEN_SHARDS: ClusterId = ClusterId(u64::from_be_bytes(*b"\0\0shards"));

/// A shorter line is no secret of its own, but a part of random bytes.
const LINE_BYTES_MIN: usize = 16;

/// A cluster with its secret.
#[derive(Clone, Debug)]
pub struct ClusterKey {
    /// The cluster.
    pub cluster: ClusterId,
    key: hmac::Key,
    /// The previous or the next secret.
    second: Option<Arc<hmac::Key>>,
}

/// A message authentication code, which proves that its sender knows the secret of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Mac([u8; 32]);

impl Mac {
    /// A MAC that a client has sent as bytes. It may be wrong.
    pub fn of_bytes(bytes: [u8; 32]) -> Mac {
        Mac(bytes)
    }

    /// The bytes of the MAC, to send them to a client.
    pub fn to_bytes(self) -> [u8; 32] {
        self.0
    }
}

impl ClusterKey {
    /// The key for a cluster with this secret.
    pub fn new(cluster: ClusterId, secret: &[u8]) -> ClusterKey {
        ClusterKey { cluster, key: hmac::Key::new(hmac::HMAC_SHA256, secret), second: None }
    }

    /// The key for one secret, or for two secrets on two lines.
    pub fn from_lines(cluster: ClusterId, secrets: &[u8]) -> ClusterKey {
        let new = |secret| ClusterKey::new(cluster, secret);
        match secrets.split(|byte| *byte == b'\n').collect::<Vec<_>>()[..] {
            [first, second] if first.len().min(second.len()) >= LINE_BYTES_MIN => {
                ClusterKey { second: Some(Arc::new(new(second).key)), ..new(first) }
            }
            _ => new(secrets),
        }
    }

    /// Computes the MAC for a statement. It is not valid in another cluster with the same secret.
    pub fn sign(&self, statement: &impl Serialize) -> Mac {
        let tag = hmac::sign(&self.key, &codec::encode(&(self.cluster, statement)));
        Mac(tag.as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }

    /// 16 bits of a MAC, by which operators and tools compare secrets without learning them.
    pub fn tag(&self) -> u16 {
        let Mac([high, low, ..]) = self.sign(&"tag of the secret");
        u16::from_be_bytes([high, low])
    }

    /// Whether the sender of this MAC knows one of the secrets.
    pub fn verify(&self, statement: &impl Serialize, mac: Mac) -> bool {
        let bytes = codec::encode(&(self.cluster, statement));
        let fits = |key: &hmac::Key| hmac::verify(key, &bytes, &mac.0).is_ok();
        fits(&self.key) || self.second.as_deref().is_some_and(fits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_break_separates_secrets_only_on_request() {
        let cluster = ClusterId(7);
        let lines = b"the present secret\nthe following secret";
        let mac = ClusterKey::new(cluster, b"the following secret").sign(&1u64);
        assert!(ClusterKey::from_lines(cluster, lines).verify(&1u64, mac));
        assert!(!ClusterKey::new(cluster, lines).verify(&1u64, mac));
    }

    #[test]
    fn a_mac_is_valid_for_one_statement_one_secret_and_one_cluster() {
        let key = ClusterKey::new(ClusterId(7), b"secret");
        let mac = key.sign(&1u64);
        assert!(key.verify(&1u64, mac));
        assert!(!key.verify(&2u64, mac));
        assert!(!ClusterKey::new(ClusterId(7), b"other").verify(&1u64, mac));
        assert!(!ClusterKey::new(ClusterId(8), b"secret").verify(&1u64, mac));
        assert!(!format!("{key:?}").contains("secret"));
    }
}
