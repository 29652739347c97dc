//! Looks up the host names of other nodes whenever this node connects to them, because their addresses can
//! change: for example, a restarted container has a new address.
//!
//! A lookup can take seconds, so a thread of its own does it. Every attempt to connect to a name starts a
//! lookup, unless one is in progress. The first attempt waits for the result. Later attempts use the latest
//! result that is known.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;

use log::{info, warn};
use quorate_base::time::Span;
use quorate_net::{Address, look_up};
use quorate_node::ConnectionId;
use quorate_runtime::{Clock, Gone, Mailbox, MailboxSender};

use super::report::Report;

/// Waiting for a request needs a time limit. When this time has passed, the thread waits again.
const IDLE: Span = Span::milliseconds(3_600_000);

/// The latest results, and the connections that wait for one.
pub(super) struct HostNames {
    /// The latest results by host and port.
    found: BTreeMap<String, SocketAddr>,
    /// Connections that are opened when the address of their host is known, with its host and port.
    waiting: Vec<(ConnectionId, String, Address)>,
    /// The names in `requests`, and the name that is being looked up. They are not sent again: a slow lookup
    /// delays all others, so it must not be repeated for each attempt to connect.
    requested: BTreeSet<String>,
    /// To the thread that looks up names: each message is a host and port.
    requests: MailboxSender<String>,
}

impl HostNames {
    pub(super) fn new(requests: MailboxSender<String>) -> HostNames {
        HostNames { found: BTreeMap::new(), waiting: Vec::new(), requested: BTreeSet::new(), requests }
    }

    /// Returns the address to which this connection is opened: `address` with the latest known IP address of
    /// its host. If the host is a name, also starts another lookup, unless one is in progress.
    ///
    /// If no IP address is known yet, returns `None`. [`HostNames::looked_up`] returns the connection after
    /// the lookup. If the lookup fails, the node gives up this connection after a timeout and opens another
    /// one.
    pub(super) fn resolve(&mut self, id: ConnectionId, address: Address) -> Option<Address> {
        let Some(name) = address.name() else { return Some(address) };
        // If the mailbox is full, a later attempt starts the lookup.
        if !self.requested.contains(&name) && self.requests.try_send(name.clone()).is_ok() {
            self.requested.insert(name.clone());
        }
        if let Some(found) = self.found.get(&name) {
            return Some(address.at(*found));
        }
        self.waiting.push((id, name, address));
        None
    }

    /// Stores the result of a lookup, which is `None` if it has failed. Returns the connections that have
    /// waited for the address.
    pub(super) fn looked_up(
        &mut self,
        name: &str,
        address: Option<SocketAddr>,
    ) -> Vec<(ConnectionId, Address)> {
        self.requested.remove(name);
        let Some(address) = address else { return Vec::new() };
        let before = self.found.insert(name.to_owned(), address);
        if before.is_some_and(|before| before != address) {
            info!("the address of {name} has changed to {address}");
        }
        let ready = self.waiting.extract_if(.., |(_, host, _)| *host == name);
        ready.map(|(id, _, waiting)| (id, waiting.at(address))).collect()
    }

    /// Removes a connection that the node has closed while it waited for a lookup.
    pub(super) fn cancel(&mut self, id: ConnectionId) {
        self.waiting.retain(|(waiting, ..)| *waiting != id);
    }
}

/// Looks up the names in `requests`. Returns when the node has ended.
pub(super) fn run(requests: &Mailbox<String>, node: &MailboxSender<Report>, clock: Clock) -> io::Result<()> {
    // Names whose last lookup has failed. Every attempt to connect repeats the lookup, but only the first
    // failure is logged.
    let mut failed = BTreeSet::new();
    loop {
        let name = match requests.receive(clock.real(clock.now() + IDLE)) {
            Ok(Some(name)) => name,
            Ok(None) => continue,
            Err(Gone) => return Ok(()),
        };
        let address = look_up(&name);
        if let Err(error) = &address {
            if failed.insert(name.clone()) {
                warn!("cannot look up {name}: {error}; trying again until it works");
            }
        } else {
            failed.remove(&name);
        }
        if node.send(Report::HostLookedUp(name, address.ok())).is_err() {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use quorate_net::Url;
    use quorate_runtime::mailbox;

    use super::*;

    #[test]
    fn the_first_connection_waits_for_the_lookup_and_later_ones_use_the_latest_result() {
        let ((requests, for_thread), (to_node, reports)) = (mailbox(4, None), mailbox(4, None));
        let clock = Clock::start();
        let thread = thread::spawn(move || run(&for_thread, &to_node, clock));
        let mut names = HostNames::new(requests);
        let literal = Address::parse_only("127.0.0.1:80", Url::Peer).expect("a valid address");
        assert_eq!(names.resolve(ConnectionId(1), literal.clone()), Some(literal));
        let name = Address::parse_only("tcp:localhost:80", Url::Peer).expect("a valid address");
        for id in [2, 3] {
            assert_eq!(names.resolve(ConnectionId(id), name.clone()), None, "its address is not known yet");
        }
        names.cancel(ConnectionId(2));
        let report = reports.receive(clock.real(clock.now() + IDLE));
        let Ok(Some(Report::HostLookedUp(host, Some(found)))) = report else {
            panic!("only the name is looked up")
        };
        assert_eq!(host, "localhost:80");
        assert_eq!(names.looked_up(&host, Some(found)), [(ConnectionId(3), name.clone().at(found))]);
        assert!(names.looked_up(&host, "10.0.0.2:80".parse().ok()).is_empty());
        let latest = names.resolve(ConnectionId(4), name).expect("the address is known");
        assert_eq!(latest.to_string(), "tcp:10.0.0.2:80");
        drop(names);
        thread.join().expect("it ends with the node").expect("it does not fail");
    }

    #[test]
    fn a_name_is_not_requested_again_before_its_lookup_has_ended() {
        let (requests, for_thread) = mailbox(4, None);
        let mut names = HostNames::new(requests);
        let connect = |names: &mut HostNames, id, address| {
            names
                .resolve(ConnectionId(id), Address::parse_only(address, Url::Peer).expect("a valid address"));
        };
        (0..10).for_each(|id| connect(&mut names, id, "tcp:slow:80"));
        connect(&mut names, 10, "tcp:other:80");
        assert!(for_thread.drain().eq(["slow:80", "other:80"]));
        assert!(names.looked_up("slow:80", None).is_empty());
        connect(&mut names, 11, "tcp:slow:80");
        connect(&mut names, 12, "tcp:other:80");
        assert!(for_thread.drain().eq(["slow:80"]), "after a failure, the name is looked up again");
    }
}
