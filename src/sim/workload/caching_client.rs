//! A client that caches values, with CLIENT TRACKING.
//!
//! It reads keys through a random node, and keeps the values until the node notifies it that they have
//! changed. If the node loses the connection to the leader, it misses changes, but must notice that in
//! limited time and tell the client to empty its cache. So a value may be outdated for a limited time only
//! (C14). When the connection ends, the client empties its cache and connects to another node.

use std::collections::{BTreeMap, VecDeque};

use quorate_base::prng::Prng;
use quorate_base::time::{Instant, Span};
use quorate_redis::up_to_date;
use quorate_store::Value;

use super::requests::EXPIRING;
use super::{clients, resp};
use crate::bugs::bug::Bug;
use crate::environment::events::Event;
use crate::environment::wires::{End, WireId};
use crate::environment::world::World;
use crate::oracle::{Checked, fail};
use crate::runs::settings::ELECTION_TIMEOUT;

/// The client and its connection.
pub(crate) struct CachingClient {
    prng: Prng,
    wire: Option<WireId>,
    is_connected: bool,
    node: usize,
    input: Vec<u8>,
    /// Whether the client says for each read that it caches the value (OPTIN).
    opts_in: bool,
    /// The commands that have no reply yet: the key of a GET, and `None` for any other command.
    awaited: VecDeque<Option<String>>,
    /// When the last command was sent.
    sent: Instant,
    values: BTreeMap<String, CachedValue>,
}

/// A value in the cache.
struct CachedValue {
    value: Value,
    /// Since when the key has another value.
    outdated_since: Option<Instant>,
}

/// The time between two steps of the client.
const INTERVAL: Span = Span(50_000);

/// How long a cached value may be outdated while there are faults. A node that is cut off from the leader
/// notices that after [`up_to_date::LIMIT`] on its own clock, which may be slow. Its message to the client
/// may take two more seconds.
const OUTDATED_MAX: Span = Span(up_to_date::LIMIT.0 * 3 / 2 + 2_000_000);

/// How long a cached value may be outdated without faults.
const OUTDATED_MAX_WITHOUT_FAULTS: Span = Span(1_000_000);

/// After this time without a reply, the client gives up the connection. It is longer than a node needs for
/// any reply.
const REPLY_TIMEOUT: Span = ELECTION_TIMEOUT.times(9);

impl CachingClient {
    pub(crate) fn new(seed: u64) -> CachingClient {
        CachingClient {
            prng: Prng::new(seed),
            wire: None,
            is_connected: false,
            node: 0,
            input: Vec::new(),
            opts_in: false,
            awaited: VecDeque::new(),
            sent: Instant(0),
            values: BTreeMap::new(),
        }
    }
}

impl World {
    /// One step of the client: checks the cache. Then it connects to a random node, reads some keys, or gives
    /// up a connection on which replies are missing.
    pub(crate) fn use_cache(&mut self) -> Checked {
        self.check_cache(OUTDATED_MAX)?;
        let (now, nodes) = (self.now, self.machines.len());
        let client = &mut self.caching_client;
        match client.wire {
            None => {
                client.node = client.prng.place(nodes);
                let node = client.node;
                let wire = self.open(End::CachingClient, node);
                (self.caching_client.wire, self.caching_client.sent) = (Some(wire), now);
            }
            Some(wire) if client.is_connected && client.awaited.is_empty() => self.read_keys(wire),
            Some(wire) if now > client.sent + REPLY_TIMEOUT => self.caching_client_disconnected(wire),
            Some(_) => {}
        }
        self.enqueue(INTERVAL, Event::UseCache);
        Ok(())
    }

    /// Sends commands, each with the key under which its reply will be cached.
    fn send_as_caching_client(&mut self, wire: WireId, commands: Vec<(Vec<&str>, Option<String>)>) {
        let mut bytes = Vec::new();
        for (words, key) in commands {
            let words: Vec<Vec<u8>> = words.iter().map(|word| word.as_bytes().to_vec()).collect();
            resp::encode(&words, &mut bytes);
            self.caching_client.awaited.push_back(key);
        }
        self.caching_client.sent = self.now;
        self.send_to_node(wire, &bytes);
    }

    /// Reads some random keys that are not in the cache. Sometimes also reads those that are in it.
    fn read_keys(&mut self, wire: WireId) {
        let has_late_replies = self.settings.tested_bug == Some(Bug::InvalidateBeforeReply);
        let (client, keys) = (&mut self.caching_client, self.settings.clients.keys);
        let is_shard = self.settings.shard.is_some();
        let mut key = || {
            if is_shard {
                // The strings in `shards/workload.rs`.
                return format!("{{{}}}{}", client.prng.place(2), client.prng.pick(&["v", "c", "x1"]));
            }
            let kind = client.prng.pick(&[b'v', b'v', b'c', EXPIRING]);
            format!("{}{}", char::from(kind), client.prng.below(keys))
        };
        let mut keys: Vec<String> = (0..3).map(|_| key()).collect();
        // Generated transactions write this key.
        keys.extend(
            self.settings.clients.has_generated.then(|| crate::workload::generated::NUMBER_KEY.to_owned()),
        );
        // After another read, the next change would remove the outdated value that this bug leaves.
        let reads_again = client.prng.chance(50) && !has_late_replies;
        keys.retain(|key| reads_again || !client.values.contains_key(key));
        let opts_in = client.opts_in;
        // Even if no key is read, a missing reply shows that the node has lost power. PING would wait
        // for the leader, and so hide late invalidations.
        let mut commands = vec![(vec!["CLIENT", "ID"], None)];
        for key in &keys {
            if opts_in {
                commands.push((vec!["CLIENT", "CACHING", "YES"], None));
            }
            commands.push((vec!["GET", key], Some(key.clone())));
        }
        self.send_as_caching_client(wire, commands);
    }

    /// Authenticates if the run has users, and enables tracking in one of three modes.
    pub(crate) fn caching_client_connected(&mut self, wire: WireId) {
        if self.caching_client.wire != Some(wire) {
            return;
        }
        self.caching_client.is_connected = true;
        let mode = self.caching_client.prng.pick(&["NOLOOP", "OPTIN", "BCAST"]);
        self.caching_client.opts_in = mode == "OPTIN";
        if self.settings.clients.has_users {
            let mut bytes = Vec::new();
            resp::encode(&clients::administrator_login(), &mut bytes);
            self.caching_client.awaited.push_back(None);
            self.send_to_node(wire, &bytes);
        }
        let commands = vec![(vec!["HELLO", "3"], None), (vec!["CLIENT", "TRACKING", "ON", mode], None)];
        self.send_as_caching_client(wire, commands);
    }

    /// Closes a connection that has ended or is given up, and empties the cache.
    pub(crate) fn caching_client_disconnected(&mut self, wire: WireId) {
        if self.caching_client.wire == Some(wire) {
            let client = &mut self.caching_client;
            (client.wire, client.is_connected) = (None, false);
            client.input.clear();
            client.awaited.clear();
            client.values.clear();
            self.close_end(wire, 0, End::Closed);
        }
    }

    /// Stores the values that the client has read, and handles invalidation messages.
    pub(crate) fn caching_client_receive(&mut self, wire: WireId, bytes: &[u8]) -> Checked {
        if self.caching_client.wire != Some(wire) {
            return Ok(());
        }
        self.caching_client.input.extend_from_slice(bytes);
        while let Some((reply, used)) = resp::parse(&self.caching_client.input) {
            let client = &mut self.caching_client;
            let is_push = client.input[0] == b'>';
            client.input.drain(..used);
            if is_push {
                self.invalidate_cache(&reply)?;
                continue;
            }
            match (client.awaited.pop_front(), reply) {
                (None, reply) => {
                    return fail("C8", format!("unexpected reply to the caching client: {reply:?}"));
                }
                // The node has no leader that could check the password.
                (Some(None), Value::Error(_)) => {
                    self.caching_client_disconnected(wire);
                    return Ok(());
                }
                (Some(None), _) => {}
                // The read has failed, so the value is unknown.
                (Some(Some(key)), Value::Error(_)) => drop(client.values.remove(&key)),
                // Real clients keep a reply for each command, so a second read does not replace the first.
                (Some(Some(key)), value) => {
                    client.values.entry(key).or_insert(CachedValue { value, outdated_since: None });
                }
            }
        }
        Ok(())
    }

    /// Handles an invalidation message.
    fn invalidate_cache(&mut self, push: &Value) -> Checked {
        let values = &mut self.caching_client.values;
        match push {
            Value::Array(parts) => match &parts[..] {
                [Value::Bytes(kind), Value::Array(keys)] if **kind == *b"invalidate" => {
                    for key in keys {
                        let Value::Bytes(key) = key else {
                            return fail("C8", format!("invalid key in {push:?}"));
                        };
                        let removed = values.remove(&*String::from_utf8_lossy(key));
                        self.sometimes.cached_values_invalidated += u64::from(removed.is_some());
                    }
                }
                [Value::Bytes(kind), Value::Nil] if **kind == *b"invalidate" => {
                    values.clear();
                    self.sometimes.caches_emptied += 1;
                }
                _ => return fail("C8", format!("invalid message to the caching client: {push:?}")),
            },
            _ => return fail("C8", format!("invalid message to the caching client: {push:?}")),
        }
        Ok(())
    }

    /// C14: no value has been outdated for longer than `outdated_max`.
    fn check_cache(&mut self, outdated_max: Span) -> Checked {
        let (now, client) = (self.now, &mut self.caching_client);
        let machine = &self.machines[client.node];
        // A node that does not run cannot send invalidation messages.
        let is_running = machine.process.is_some() && !machine.is_paused;
        for (key, cached) in &mut client.values {
            let stored = self.oracle.stored_string(key);
            if !is_running || stored == cached.value {
                cached.outdated_since = None;
                continue;
            }
            let since = *cached.outdated_since.get_or_insert(now);
            if now > since + outdated_max {
                let (value, node) = (&cached.value, client.node);
                let text = format!(
                    "{key} has been {stored:?} since {since:?}, but a client of node {node} uses {value:?}"
                );
                return fail("C14", text);
            }
        }
        Ok(())
    }

    /// C14: when the cluster has worked without faults for a while, checks that no cached value is outdated,
    /// unless the node of the client still has faults. Then disconnects the client.
    pub(crate) fn check_cache_and_disconnect(&mut self, healthy: &[usize]) -> Checked {
        if healthy.contains(&self.caching_client.node) {
            self.check_cache(OUTDATED_MAX_WITHOUT_FAULTS)?;
        }
        self.caching_client.wire.into_iter().for_each(|wire| self.caching_client_disconnected(wire));
        self.settings.clients.has_cache = false;
        Ok(())
    }
}
