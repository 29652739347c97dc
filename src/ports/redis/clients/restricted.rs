//! New connections of a node that has no memory for them.
//!
//! The node cannot tell an administrator from an application before the first command. So it accepts a few
//! *restricted* connections, which can inspect the node and free memory. Further ones replace them.

use quorate_base::pool::Pool;
use quorate_commands::{Categories, Command, Rejection};
use quorate_group::ConnectionId;

use super::Clients;
use crate::client::Client;

/// The largest number of restricted connections.
const RESTRICTED_MAX: usize = 64;

impl Clients {
    /// Updates the account of the connections. Ends the restrictions if there is memory again.
    pub(super) fn account_connections(&mut self, pool: &Pool) {
        self.account.update(pool, self.connections.len(), size_of::<Client>());
        if !self.restricted.is_empty() && self.account.fits(pool) {
            for connection in std::mem::take(&mut self.restricted) {
                self.get_mut(connection).expect("it is open").session.is_restricted = false;
            }
        }
    }

    /// Restricts a new connection if the node's memory `pool` has no room for it. A *restricted* connection
    /// can only inspect the node and free memory, so that an administrator still gets in. If there are too
    /// many of these now, returns the one that the caller must close.
    pub(crate) fn restrict_if_full(&mut self, connection: ConnectionId, pool: &Pool) -> Option<ConnectionId> {
        self.account_connections(pool);
        if self.account.fits(pool) {
            return None;
        }

        self.get_mut(connection)?.session.is_restricted = true;
        self.restricted.push(connection);
        if self.restricted.len() <= RESTRICTED_MAX {
            return None;
        }

        // There is one too many. It replaces an idle one, preferably not an administrator's, and among those
        // the least recently active. If none is idle, the new connection is closed.
        self.statistics.borrow_mut().reject(Rejection::ClientLimit);
        let others = self.restricted[..RESTRICTED_MAX].iter().map(|id| (*id, &self.connections[id]));
        let idle = others.filter(|(_, client)| client.may_be_idle() && !client.output.is_ready());
        let replaced = idle.min_by_key(|(_, client)| {
            // A dangerous command suggests an administrator. Other permitted commands do not: applications
            // send PING and AUTH, too.
            let is_rare = |command: &Command| command.categories().has(Categories::DANGEROUS);
            (client.session.last_command().is_some_and(is_rare), client.timing.last_active)
        });
        Some(replaced.map_or(connection, |(id, _)| id))
    }
}
