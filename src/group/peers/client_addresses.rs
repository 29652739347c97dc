//! Where clients reach a node.

use serde::{Deserialize, Serialize};

/// The addresses of a node for clients, as `HOST:PORT`: one for clients that use TLS, and one for the others.
/// An address is empty if there is none.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct ClientAddresses {
    /// The address without TLS.
    #[serde(deserialize_with = "quorate_base::bounded::text")]
    pub tcp: Box<str>,
    /// The address with TLS.
    #[serde(deserialize_with = "quorate_base::bounded::text")]
    pub tls: Box<str>,
    /// Whether the address with TLS comes first in the settings.
    pub is_tls_first: bool,
}

impl ClientAddresses {
    /// The only address that a node of an earlier release announces, with or without TLS.
    pub(super) fn single(address: Box<str>) -> ClientAddresses {
        ClientAddresses { tcp: address, ..ClientAddresses::default() }
    }

    /// The address that comes first in the settings. It is sent to nodes of earlier releases, which store
    /// only one address for each node.
    pub(super) fn first(&self) -> &str {
        self.for_client(self.is_tls_first)
    }

    /// The address for clients that use TLS, or for the others. If there is none, the other address.
    pub(super) fn for_client(&self, uses_tls: bool) -> &str {
        let (wanted, other) = if uses_tls { (&self.tls, &self.tcp) } else { (&self.tcp, &self.tls) };
        if wanted.is_empty() { other } else { wanted }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_the_address_for_their_kind_of_connection() {
        let both = ClientAddresses { tcp: "a:1".into(), tls: "a:2".into(), is_tls_first: true };
        assert_eq!((both.for_client(false), both.for_client(true), both.first()), ("a:1", "a:2", "a:2"));
        let single = ClientAddresses::single("a:3".into());
        assert_eq!(
            (single.for_client(false), single.for_client(true), single.first()),
            ("a:3", "a:3", "a:3")
        );
    }
}
