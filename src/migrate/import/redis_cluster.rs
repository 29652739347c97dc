//! The masters of a Redis Cluster, each of which has a part of the keys.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use quorate_client::Access;
use quorate_console::Failure;
use quorate_net::Address;

use super::connection::Server;
use super::requests::{Words, extended};
use super::syntax::{field, is_one_of};

/// How often the masters are looked up while the cluster follows them.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// Why a Redis Cluster cannot be copied at the moment.
pub(super) const RESHARDING: &str = "hash slots are being moved between the masters";

/// A server whose keys are copied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Master {
    pub(super) address: Address,
    /// Its hash slots; empty if it has all keys.
    slots: Vec<RangeInclusive<u16>>,
}

/// What a node knows about its Redis Cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Topology {
    /// The masters that have hash slots, in the order of these.
    pub(super) masters: Vec<Master>,
    /// The addresses of all nodes.
    nodes: Vec<Address>,
    /// Whether the node moves keys from or to another one.
    is_resharding: bool,
}

impl Topology {
    /// A server that has all keys.
    pub(super) fn single(address: Address) -> Topology {
        Topology {
            masters: vec![Master { address, slots: Vec::new() }],
            nodes: Vec::new(),
            is_resharding: false,
        }
    }

    /// The masters of the Redis Cluster to which a server belongs, or the server itself if it has all keys.
    /// `info` is its reply to INFO.
    pub(super) fn of(source: &mut Server, info: &str) -> Result<Topology, Failure> {
        let is_in_cluster = field(info, "cluster_enabled") == Some("1");
        let found = is_in_cluster.then(|| Topology::read(source)).transpose()?.filter(Topology::is_sharded);
        Ok(found.unwrap_or_else(|| Topology::single(source.address.clone())))
    }

    fn read(source: &mut Server) -> Result<Topology, Failure> {
        let reply = source.request(&[b"CLUSTER", b"NODES"])?;
        let found = reply.text().filter(|_| !reply.is_error());
        let found = found.and_then(|nodes| Topology::parse(&nodes, &source.address));
        found
            .ok_or_else(|| extended(source.unexpected(&reply), ". A Redis Cluster must permit CLUSTER NODES"))
    }

    /// Parses the reply of the node at `from` to CLUSTER NODES.
    fn parse(text: &str, from: &Address) -> Option<Topology> {
        let mut found = Topology { masters: Vec::new(), nodes: Vec::new(), is_resharding: false };
        for line in text.lines().filter(|line| !line.is_empty()) {
            // The columns are the id, the address, flags, the master, four about the state, and the slots.
            let columns: Vec<&str> = line.split_whitespace().collect();
            let (moving, slots): (Vec<&str>, _) =
                columns.get(8..)?.iter().partition(|it| it.starts_with('['));
            found.is_resharding |= !moving.is_empty();
            let range = |text: &str| {
                let (first, last) = text.split_once('-').unwrap_or((text, text));
                Some(first.parse().ok()?..=last.parse().ok()?)
            };
            let slots: Vec<_> = slots.into_iter().map(range).collect::<Option<_>>()?;
            // A node that has met no other one does not know its own address.
            let address =
                address(columns[1], from).or_else(|| columns[2].contains("myself").then(|| from.clone()));
            found.nodes.extend(address.clone());
            if !slots.is_empty() {
                found.masters.push(Master { address: address?, slots });
            }
        }
        found.masters.sort_by_key(|master| *master.slots[0].start());
        Some(found)
    }

    /// Whether the keys are on several masters.
    pub(super) fn is_sharded(&self) -> bool {
        self.masters.len() > 1
    }

    /// Identifies how the keys are divided among the masters; 0 if there is only one.
    pub(super) fn division(&self) -> u64 {
        let slots: Vec<_> = self.masters.iter().map(|master| &master.slots).collect();
        let bounds = slots.iter().flat_map(|ranges| {
            ranges.iter().flat_map(|range| [*range.start(), *range.end()]).chain([u16::MAX])
        });
        let hash = ring::digest::digest(
            &ring::digest::SHA256,
            &bounds.flat_map(u16::to_le_bytes).collect::<Vec<_>>(),
        );
        let first = hash.as_ref().first_chunk().filter(|_| self.is_sharded());
        first.map_or(0, |bytes| u64::from_le_bytes(*bytes))
    }

    /// Connects to all masters.
    pub(super) fn connect(&self, access: &Access) -> Result<Vec<Server>, Failure> {
        self.masters.iter().map(|master| Server::connect(master.address.clone(), access)).collect()
    }

    /// Whether all masters agree with this division of the keys, and none of them moves keys to another one.
    pub(super) fn is_settled(&self, masters: &mut [Server]) -> Result<bool, Failure> {
        for master in masters.iter_mut().filter(|_| self.is_sharded()) {
            let own = Topology::read(master)?;
            if own.is_resharding || own.division() != self.division() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Asks the first node that replies for the present masters.
    pub(super) fn refresh(&self, access: &Access) -> Result<Topology, Failure> {
        let mut result = Err(Failure::io("no node of the Redis Cluster is known"));
        for address in &self.nodes {
            result = Server::connect(address.clone(), access).and_then(|mut node| Topology::read(&mut node));
            // A node that was removed from the cluster knows no masters.
            result = result.and_then(|found| match found.masters[..] {
                [] => Err(Failure::io(format!("{address} no longer belongs to the Redis Cluster"))),
                _ => Ok(found),
            });
            if result.is_ok() {
                break;
            }
        }
        result
    }

    /// Returns a flag that is set after a failover, or when hash slots have moved. A master that is frozen or
    /// cut off does not close its connections. The lookups end with the flag.
    pub(super) fn watch(&self, access: &Access) -> Arc<AtomicBool> {
        let has_changed = Arc::new(AtomicBool::new(false));
        if self.is_sharded() {
            let (mut known, access, flag) = (self.clone(), access.clone(), Arc::downgrade(&has_changed));
            thread::spawn(move || {
                while let Some(flag) = Weak::upgrade(&flag) {
                    if known.refresh(&access).is_ok_and(|found| found.masters != known.masters) {
                        return flag.store(true, Ordering::Relaxed);
                    }
                    // A node that is cut off never learns of the failover.
                    known.nodes.rotate_left(1);
                    thread::sleep(WATCH_INTERVAL);
                }
            });
        }
        has_changed
    }
}

/// Converts an address such as `10.0.0.1:6379@16379,name`. It uses TLS if `from` does.
fn address(text: &str, from: &Address) -> Option<Address> {
    let (ip, port) = text.split('@').next()?.rsplit_once(':')?;
    let uses_tls = matches!(from, Address::Tls(_));
    // Certificates usually contain the name of the host.
    let host = text.split(',').nth(1).filter(|name| uses_tls && !name.is_empty()).unwrap_or(ip);
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    let address = format!("{}:{host}:{port}", if uses_tls { "tls" } else { "tcp" });
    address.parse().ok().filter(|_| !ip.is_empty())
}

/// Whether a command of one master cannot be repeated in a copy of all masters. It deletes only the keys of
/// that master, or it moves keys, whose changes then arrive from two masters in an unknown order.
pub(super) fn needs_new_copy(command: &Words) -> bool {
    is_one_of(
        &command[0],
        &["flushall", "flushdb", "swapdb", "sflush", "trimslots", "cluster", "restore-asking"],
    )
}

/// Clients load a library of functions on each master, so the copy gets it several times. Makes such a
/// command replace the library.
pub(super) fn replace_functions(command: &mut Words) {
    let [name, action, ..] = &command[..] else { return };
    if !is_one_of(name, &["function"]) {
        return;
    }
    if is_one_of(action, &["load"]) && command.len() == 3 {
        command.insert(2, b"REPLACE".to_vec());
    } else if is_one_of(action, &["restore"]) && command.get(3).is_none_or(|it| is_one_of(it, &["append"])) {
        command.truncate(3);
        command.push(b"REPLACE".to_vec());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_masters_are_in_the_order_of_their_slots_also_after_a_failover() {
        let parse = |text: &str, from: &str| Topology::parse(text, &from.parse().unwrap()).expect("valid");
        let addresses =
            |it: &Topology| it.masters.iter().map(|it| it.address.to_string()).collect::<Vec<_>>();
        let text = "b ::1:3@4 master - 0 0 2 connected 10-16383\nc 10.0.0.3:5@6 slave a 0 0 1 connected\n\
                    a 10.0.0.1:1@2,localhost myself,master - 0 0 1 connected 0 1-9\n\
                    d :0@0 master,noaddr - 0 0 0 down\n";
        let first = parse(text, "tcp:10.0.0.9:1");
        assert_eq!(addresses(&first), ["tcp:10.0.0.1:1", "tcp:[::1]:3"]);
        assert_eq!(addresses(&parse(text, "tls:10.0.0.9:1"))[0], "tls:localhost:1");
        assert_eq!(
            parse(&text.replace("10.0.0.1", "10.0.0.3"), "tcp:10.0.0.9:1").division(),
            first.division()
        );
        let moved =
            parse(&text.replace("10-16383", "11-16383").replace("1-9", "1-10 [11-<-b]"), "tcp:10.0.0.9:1");
        assert!(moved.is_resharding && !first.is_resharding && moved.division() != first.division());
        assert_eq!(parse("a :1@2 myself,master - 0 0 1 connected 0-16383\n", "unix:/a").division(), 0);
    }
}
