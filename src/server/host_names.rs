//! Looks up the host names of other nodes whenever this node connects to them, because their addresses can
//! change: for example, a restarted container has a new address.
//!
//! A lookup can take seconds, so a thread of its own does it. Every attempt to connect to a name starts a
//! lookup, unless one is in progress. The first attempt waits for the result. Later attempts use the latest
//! result that is known.
//!
//! A name can have several addresses, such as one for IPv4 and one for IPv6. If an address fails, the next
//! one is tried at once, and the node only learns of a failure if all fail. If an address does not answer,
//! the node gives up the connection. In both cases, the address becomes the last one for later connections.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::SocketAddr;

use log::{info, warn};
use quorate_base::time::{Instant, Span};
use quorate_net::{Address, look_up_all};
use quorate_node::{ConnectionId, ConnectionKind};
use quorate_runtime::{Clock, Gone, Mailbox, MailboxSender};

use super::report::Report;

/// Waiting for a request needs a time limit. When this time has passed, the thread waits again.
const IDLE: Span = Span::milliseconds(3_600_000);

/// If a connection to a node ends sooner, another program may be listening at its address.
const STABLE: Span = Span::milliseconds(15_000);

/// The latest results, and the connections that use one or wait for one.
pub(super) struct HostNames {
    /// The latest results by host and port, in the order in which to try them. None is empty.
    found: BTreeMap<String, Vec<SocketAddr>>,
    /// Connections that are opened when the address of their host is known, with its host and port.
    waiting: Vec<(ConnectionId, String, Address)>,
    /// The connections to names that are open, or being opened.
    attempts: BTreeMap<ConnectionId, Attempt>,
    /// The names in `requests`, and the name that is being looked up. They are not sent again: a slow lookup
    /// delays all others, so it must not be repeated for each attempt to connect.
    requested: BTreeSet<String>,
    /// To the thread that looks up names: each message is a host and port.
    requests: MailboxSender<String>,
}

/// A connection to a name.
struct Attempt {
    name: String,
    address: Address,
    /// The IP address that it uses.
    socket: SocketAddr,
    untried: VecDeque<SocketAddr>,
    began_at: Instant,
    /// Why the first address has failed.
    cause: Option<String>,
}

impl HostNames {
    pub(super) fn new(requests: MailboxSender<String>) -> HostNames {
        let (found, attempts) = (BTreeMap::new(), BTreeMap::new());
        HostNames { found, waiting: Vec::new(), attempts, requested: BTreeSet::new(), requests }
    }

    /// Returns the address to which this connection is opened: `address` with the first known IP address of
    /// its host. If the host is a name, also starts another lookup, unless one is in progress.
    ///
    /// If no IP address is known yet, returns `None`. [`HostNames::looked_up`] returns the connection after
    /// the lookup. If the lookup fails, the node gives up this connection after a timeout and opens another
    /// one.
    pub(super) fn resolve(&mut self, now: Instant, id: ConnectionId, address: Address) -> Option<Address> {
        let Some(name) = address.name() else { return Some(address) };
        // If the mailbox is full, a later attempt starts the lookup.
        if !self.requested.contains(&name) && self.requests.try_send(name.clone()).is_ok() {
            self.requested.insert(name.clone());
        }
        self.begin(now, id, name, address)
    }

    fn begin(&mut self, now: Instant, id: ConnectionId, name: String, address: Address) -> Option<Address> {
        let mut untried: VecDeque<_> = self.found.get(&name).into_iter().flatten().copied().collect();
        let Some(socket) = untried.pop_front() else {
            self.waiting.push((id, name, address));
            return None;
        };
        let attempt = Attempt { name, address: address.clone(), socket, untried, began_at: now, cause: None };
        self.attempts.insert(id, attempt);
        Some(address.at(socket))
    }

    /// Stores the result of a lookup, which is empty if it has failed. Returns the connections that have
    /// waited for the address.
    pub(super) fn looked_up(
        &mut self,
        now: Instant,
        name: &str,
        mut found: Vec<SocketAddr>,
    ) -> Vec<(ConnectionId, Address)> {
        self.requested.remove(name);
        if found.is_empty() {
            return Vec::new();
        }
        if let Some(before) = self.found.get(name) {
            // Known addresses keep their order, and new ones follow.
            found.sort_by_key(|socket| before.iter().position(|it| it == socket).unwrap_or(usize::MAX));
            if found != *before {
                let texts: Vec<String> = found.iter().map(SocketAddr::to_string).collect();
                info!("the address of {name} has changed to {}", texts.join(", "));
            }
        }
        self.found.insert(name.to_owned(), found);
        let ready: Vec<_> = self.waiting.extract_if(.., |(_, host, _)| *host == name).collect();
        let begin = |(id, name, address)| Some((id, self.begin(now, id, name, address)?));
        ready.into_iter().filter_map(begin).collect()
    }

    /// A connection could not be opened. Returns the next address of its host, if there is one.
    pub(super) fn next(&mut self, id: ConnectionId, error: &io::Error) -> Option<Address> {
        let attempt = self.attempts.get_mut(&id)?;
        attempt.cause.get_or_insert_with(|| error.to_string());
        let failed = std::mem::replace(&mut attempt.socket, attempt.untried.pop_front()?);
        move_to_end(self.found.get_mut(&attempt.name)?, failed);
        Some(attempt.address.clone().at(attempt.socket))
    }

    /// Removes a connection that has failed, or that the node has closed. Returns why its first address has
    /// failed, if it has.
    pub(super) fn end(&mut self, now: Instant, id: ConnectionId, was_open: bool) -> Option<String> {
        self.waiting.retain(|(waiting, ..)| *waiting != id);
        let Attempt { name, socket, began_at, cause, .. } = self.attempts.remove(&id)?;
        // The connections of MIGRATE are always short.
        let has_worked = was_open && (id.kind() != ConnectionKind::Peer || now - began_at >= STABLE);
        if let Some(found) = self.found.get_mut(&name).filter(|_| !has_worked) {
            move_to_end(found, socket);
        }
        cause
    }
}

fn move_to_end(sockets: &mut [SocketAddr], failed: SocketAddr) {
    sockets.sort_by_key(|socket| *socket == failed);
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
        let found = look_up_all(&name);
        if let Err(error) = &found {
            if failed.insert(name.clone()) {
                warn!("cannot look up {name}: {error}; trying again until it works");
            }
        } else {
            failed.remove(&name);
        }
        if node.send(Report::HostLookedUp(name, found.unwrap_or_default())).is_err() {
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

    const NOW: Instant = Instant(0);

    #[test]
    fn the_first_connection_waits_for_the_lookup_and_later_ones_use_the_latest_result() {
        let ((requests, for_thread), (to_node, reports)) = (mailbox(4, None), mailbox(4, None));
        let clock = Clock::start();
        let thread = thread::spawn(move || run(&for_thread, &to_node, clock));
        let mut names = HostNames::new(requests);
        let literal = Address::parse_only("127.0.0.1:80", Url::Peer).expect("a valid address");
        assert_eq!(names.resolve(NOW, ConnectionId(1), literal.clone()), Some(literal));
        let name = Address::parse_only("tcp:localhost:80", Url::Peer).expect("a valid address");
        for id in [2, 3] {
            assert_eq!(
                names.resolve(NOW, ConnectionId(id), name.clone()),
                None,
                "its address is not known yet"
            );
        }
        names.end(NOW, ConnectionId(2), false);
        let report = reports.receive(clock.real(clock.now() + IDLE));
        let Ok(Some(Report::HostLookedUp(host, found))) = report else {
            panic!("only the name is looked up")
        };
        assert_eq!(host, "localhost:80");
        let first = name.clone().at(found[0]);
        assert_eq!(names.looked_up(NOW, &host, found), [(ConnectionId(3), first)]);
        assert!(names.looked_up(NOW, &host, vec!["10.0.0.2:80".parse().unwrap()]).is_empty());
        let latest = names.resolve(NOW, ConnectionId(4), name).expect("the address is known");
        assert_eq!(latest.to_string(), "tcp:10.0.0.2:80");
        drop(names);
        thread.join().expect("it ends with the node").expect("it does not fail");
    }

    #[test]
    fn all_addresses_are_tried_and_one_that_works_stays_the_first() {
        let (requests, _for_thread) = mailbox(4, None);
        let (mut names, id) = (HostNames::new(requests), ConnectionId(usize::MAX));
        assert_eq!(id.kind(), ConnectionKind::Peer);
        let name = Address::parse_only("tcp:db:80", Url::Peer).expect("a valid address");
        let found = ["[fd00::1]:80", "10.0.0.1:80", "10.0.0.2:80"].map(|text| text.parse().unwrap());
        let at = |position: usize| Some(name.clone().at(found[position]));
        names.looked_up(NOW, "db:80", found.into());
        assert_eq!(names.resolve(NOW, id, name.clone()), at(0));
        assert_eq!(["a", "b", "c"].map(|it| names.next(id, &io::Error::other(it))), [at(1), at(2), None]);
        assert_eq!(names.end(NOW, id, false).as_deref(), Some("a"));
        // No answer; a connection that ends at once; two that have worked.
        for (position, was_open, lasts) in
            [(0, false, STABLE), (1, true, Span(1)), (2, true, STABLE), (2, true, STABLE)]
        {
            assert_eq!(names.resolve(NOW, id, name.clone()), at(position));
            names.looked_up(NOW, "db:80", found.into());
            names.end(NOW + lasts, id, was_open);
        }
        assert!(names.attempts.is_empty());
    }

    #[test]
    fn a_name_is_not_requested_again_before_its_lookup_has_ended() {
        let (requests, for_thread) = mailbox(4, None);
        let mut names = HostNames::new(requests);
        let connect = |names: &mut HostNames, id, address| {
            names.resolve(
                NOW,
                ConnectionId(id),
                Address::parse_only(address, Url::Peer).expect("a valid address"),
            );
        };
        (0..10).for_each(|id| connect(&mut names, id, "tcp:slow:80"));
        connect(&mut names, 10, "tcp:other:80");
        assert!(for_thread.drain().eq(["slow:80", "other:80"]));
        assert!(names.looked_up(NOW, "slow:80", Vec::new()).is_empty());
        connect(&mut names, 11, "tcp:slow:80");
        connect(&mut names, 12, "tcp:other:80");
        assert!(for_thread.drain().eq(["slow:80"]), "after a failure, the name is looked up again");
    }
}
