//! Several clusters of processes that are shards of one set.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_store::shards::{Shard, ShardId, SlotSet};

use crate::client::{Client, Reply};
use crate::nodes::{Nodes, wait_until};

/// The clusters. The one at position N has the id N + 1.
pub struct ShardSet(pub Vec<Nodes>);

/// A client that follows `MOVED`. It uses the Unix sockets of the nodes.
pub struct Router {
    sockets: Vec<(String, PathBuf)>,
    client: Client,
}

/// The id of the shard at a position.
pub fn id(at: usize) -> ShardId {
    ShardId(u32::try_from(at + 1).expect("there are few shards"))
}

/// The state of a shard, as this node of it returns it.
pub fn state_at(nodes: &Nodes, node: u16) -> Option<Shard> {
    let Reply::Bulk(bytes) = nodes.client(node).run(&["SHARD.STATE"]) else { return None };
    Some(quorate_base::codec::decode(&bytes).expect("it is the state of a shard"))
}

/// Sends a command that needs the latest cluster version, which a new cluster activates after a moment.
fn administrate<W: AsRef<[u8]>>(nodes: &Nodes, words: &[W]) {
    wait_until("the cluster version is active", || {
        let reply = nodes.client(nodes.leader()).run(words);
        assert!(reply == Reply::ok() || reply.is_error("ERR nothing was done"), "{reply:?}");
        reply == Reply::ok()
    });
}

/// Begins a move, and waits until a leader has stopped in this step. Deleting the result lets it continue.
pub fn stop_in(step: &str, folder: &Path, plan: impl FnOnce()) -> PathBuf {
    fs::write(folder.join(step), "").expect("this test has created the folder");
    plan();
    let reached = folder.join("reached");
    wait_until(step, || reached.exists());
    reached
}

impl ShardSet {
    /// Starts `count` shards of `size` nodes. The first one owns all slots.
    pub fn started(name: &str, count: usize, size: u16) -> ShardSet {
        ShardSet::of((0..count).map(|_| Nodes::new(name, size).for_shard().started()).collect())
    }

    /// Makes running clusters shards, and waits until they know each other.
    pub fn of(clusters: Vec<Nodes>) -> ShardSet {
        let set = ShardSet(clusters);
        administrate(&set.0[0], &["SHARD.ENABLE", &id(0).to_string(), "7"]);
        let known = |at| set.state(at).directory.shards().filter(|(_, it)| !it.nodes.is_empty()).count();
        wait_until("the first shard has its claim", || known(0) == 1);
        let first = quorate_base::codec::encode(&set.state(0));
        for (at, nodes) in set.0.iter().enumerate().skip(1) {
            administrate(nodes, &[b"SHARD.JOIN", id(at).to_string().as_bytes(), &first]);
        }
        wait_until("the shards know each other", || (0..set.0.len()).all(|at| known(at) == set.0.len()));
        if set.0.len() > 2 {
            // ACL DELUSER succeeds only in a shard that has joined. With an unknown user, it has no effect.
            let delete_user = |at| set.client(at).run_once(&["ACL", "DELUSER", "unknown-user"]);
            wait_until("all shards have joined", || {
                (1..set.0.len()).all(|at| delete_user(at) == Reply::Integer(0))
            });
        }
        set
    }

    /// A client of the leader of a shard.
    pub fn client(&self, at: usize) -> Client {
        self.0[at].client(self.0[at].leader())
    }

    pub fn state(&self, at: usize) -> Shard {
        state_at(&self.0[at], self.0[at].leader()).expect("it is a shard")
    }

    /// Plans a move, without waiting for it.
    pub fn plan(&self, from: usize, to: usize, slots: &str) {
        administrate(&self.0[from], &["SHARD.MOVE", &id(to).to_string(), slots]);
    }

    /// Waits until no shard moves or deletes keys, and all have the same directory.
    pub fn settle(&self) {
        wait_until("the moves have ended", || {
            let states: Vec<Shard> = (0..self.0.len()).map(|at| self.state(at)).collect();
            states.iter().all(|it| {
                let is_idle = it.plan.is_empty() && it.arrival.is_none() && it.cleanup.is_none();
                is_idle && it.directory == states[0].directory
            })
        });
    }

    /// Moves slots, and waits until that is done.
    pub fn move_slots(&self, from: usize, to: usize, slots: &str) {
        self.plan(from, to, slots);
        self.settle();
        let missing = SlotSet::parse(slots).expect("they are valid").without(&self.state(to).slots());
        assert!(missing.is_empty(), "{:?}", self.state(from));
    }

    /// A client that begins at the first shard.
    pub fn router(&self) -> Router {
        let of_shard = |nodes: &Nodes| {
            let sockets = (1..=nodes.size).filter_map(|id| Some((nodes.tcp_address(id)?, nodes.socket(id))));
            sockets.collect::<Vec<_>>()
        };
        Router { sockets: self.0.iter().flat_map(of_shard).collect(), client: self.client(0) }
    }
}

impl Router {
    /// Like [`Router::run`], but repeats the command after any failure, if necessary at another node.
    pub fn repeat<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Reply {
        let (mut reply, mut others) = (Reply::Nil, self.sockets.iter().cycle());
        wait_until("a shard executes the command", || {
            reply = self.client.request(words).unwrap_or_else(|_| Reply::Error("UNCERTAIN".to_owned()));
            let Reply::Error(error) = &reply else { return true };
            let next = match error.split(' ').collect::<Vec<_>>()[..] {
                ["MOVED", _, address] => self.sockets.iter().find(|(tcp, _)| tcp == address),
                ["UNCERTAIN" | "TRYAGAIN" | "CLUSTERDOWN", ..] => others.next(),
                _ => return true,
            };
            if let Ok(client) = Client::connect(&next.expect("it names a node").1) {
                self.client = client;
            }
            false
        });
        reply
    }

    /// Sends a command to the shard that owns its keys.
    pub fn run<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Reply {
        let mut reply = Reply::Nil;
        wait_until("a shard serves the slot", || {
            reply = self.client.run(words);
            let Reply::Error(error) = &reply else { return true };
            let Some((_, address)) = error.strip_prefix("MOVED ").and_then(|rest| rest.split_once(' '))
            else {
                return true;
            };
            let (_, socket) = self.sockets.iter().find(|(tcp, _)| tcp == address).expect("it names a node");
            if let Ok(client) = Client::connect(socket) {
                self.client = client;
            }
            false
        });
        reply
    }
}
