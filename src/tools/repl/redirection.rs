//! Follows the reply `MOVED` to the shard that owns the keys of a command.

use quorate_client::{Value, reported_address};
use quorate_console::Failure;
use quorate_net::Address;

use super::Repl;

/// Shards can name each other for a moment after a move.
const REDIRECTIONS_MAX: usize = 16;

impl Repl {
    /// Sends a command, and sends it again to the nodes that `MOVED` names. A transaction and watched keys
    /// belong to their connection, so their `MOVED` is returned.
    pub(super) fn request_from_owner(&mut self, command: &[Vec<u8>]) -> Result<Value, Failure> {
        let mut reply = self.request(command)?;
        let may_leave = self.follows_moved && self.transaction.is_none() && !self.is_watching;
        for _ in 0..REDIRECTIONS_MAX {
            let Some(mut owner) = owner_in(&reply, &self.addresses[0]).filter(|_| may_leave) else { break };
            owner.resolve().map_err(|cause| Failure::io(format!("cannot connect to {owner}: {cause}")))?;
            self.addresses.retain(|known| known.to_string() != owner.to_string());
            self.addresses.insert(0, owner);
            self.client = None;
            self.connect_to_first()?;
            reply = self.request(command)?;
        }
        Ok(reply)
    }
}

/// The address in a reply like `MOVED SLOT HOST:PORT` of the node at `sender`.
fn owner_in(reply: &Value, sender: &Address) -> Option<Address> {
    let (_, endpoint) = str::from_utf8(reply.error()?).ok()?.strip_prefix("MOVED ")?.split_once(' ')?;
    reported_address(endpoint, matches!(sender, Address::Tls(_)), sender)
}
