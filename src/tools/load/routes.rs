//! Follows `MOVED`: which server gets the requests for a hash slot.
//!
//! A slot without a redirection of its own goes to the server of the nearest one. Servers own ranges of
//! slots, so a few redirections are enough to find all borders.

use std::collections::BTreeMap;

use quorate_client::reported_address;
use quorate_net::Address;

/// Maximum number of servers to which redirections are followed.
const SERVERS_MAX: usize = 1_024;

/// The servers that redirections have named. They have numbers from 1 on; 0 stands for those of the plan.
#[derive(Debug, Default)]
pub(super) struct Routes {
    servers: Vec<(String, Address)>,
    /// The server of each slot that was redirected.
    slots: BTreeMap<u16, usize>,
}

impl Routes {
    /// The server for a slot. `None`, without a call of `slot`, if there was no redirection.
    pub(super) fn server(&self, slot: impl FnOnce() -> u16) -> Option<usize> {
        let slot = (!self.slots.is_empty()).then(slot)?;
        let neighbours =
            self.slots.range(..slot).next_back().into_iter().chain(self.slots.range(slot..).next());
        neighbours.min_by_key(|(other, _)| other.abs_diff(slot)).map(|(_, server)| *server)
    }

    /// Records an error of the server at `from`, if it is a redirection that can be followed. Returns the
    /// number and the address of the server that it names.
    pub(super) fn learn(&mut self, error: &[u8], from: &Address) -> Option<(usize, &Address)> {
        let (slot, endpoint) = str::from_utf8(error).ok()?.strip_prefix("MOVED ")?.split_once(' ')?;
        let slot = slot.parse().ok()?;
        let known = self.servers.iter().position(|(known, _)| known == endpoint);
        if known.is_none() {
            let address = reported_address(endpoint, matches!(from, Address::Tls(_)), from);
            self.servers.push((endpoint.to_owned(), address.filter(|_| self.servers.len() < SERVERS_MAX)?));
        }
        let at = known.unwrap_or(self.servers.len() - 1);
        self.slots.insert(slot, at + 1);
        Some((at + 1, &self.servers[at].1))
    }

    /// A connection to a server was lost. The others will say who has its slots now.
    pub(super) fn forget(&mut self, server: usize) {
        self.slots.retain(|_, other| *other != server);
    }
}
