//! Recoveries of shards, and old nodes that return (M11).
//!
//! A recovery loses acknowledged writes, which the oracles of the worlds do not allow. So each run also has
//! this smaller simulation, in which a cluster is one store, and its leader takes random steps. A recovery
//! continues with any earlier state of that store.

use std::collections::BTreeMap;

use quorate_base::codec;
use quorate_base::prng::Prng;
use quorate_base::time::WallClock;
use quorate_store::shards::{
    Directory, Exchange, Move, Operation, SetId, Shard, ShardId, ShardNode, SlotCopy, SlotSet, SlotState,
};
use quorate_store::{ClusterTime, Database, Expiry, Key, Keyspace, Store, Value};

use super::checker::{id_of, slot_of};
use super::workload::key;
use crate::bug::Bug;
use crate::oracle::{Checked, fail};

/// The first shard is never lost, so all others can find each other through it.
const SHARDS: usize = 3;

/// The number of slots that move. Each has one key.
const TAGS: usize = 3;

const STEPS: u64 = 600;

struct Cluster {
    store: Store,
    /// The states that a recovery can find.
    earlier: Vec<Store>,
    is_running: bool,
    is_replaced: bool,
    copy: Option<SlotCopy>,
    /// The number of the request of its move that has no reply yet.
    awaited: Option<u64>,
    /// The shards that have answered its announcements, with their generations.
    replied: BTreeMap<ShardId, u64>,
}

/// A request or its reply. It can arrive after any time.
struct Message {
    number: u64,
    from: usize,
    to: usize,
    operation: Operation,
    reply: Option<Option<Value>>,
}

struct Recoveries {
    prng: Prng,
    bug: Option<Bug>,
    step: u64,
    clusters: Vec<Cluster>,
    messages: Vec<Message>,
}

/// Runs the simulation. Returns the number of recoveries.
pub(super) fn run(seed: u64, bug: Option<Bug>) -> Result<usize, crate::Violation> {
    let mut set = Recoveries::new(seed, bug);
    let losses = set.prng.pick(&[3, 10]);
    while set.step < STEPS {
        set.step += 1;
        let at = set.prng.place(set.clusters.len());
        match set.prng.below(10) {
            _ if set.prng.chance(losses * 2) => set.recover(at),
            _ if !set.clusters[at].is_running => set.clusters[at].is_running = set.prng.chance(100),
            0 => {
                let to = id_of(set.prng.place(SHARDS));
                set.announce(at, to);
            }
            1..5 => set.proceed(at)?,
            _ => set.deliver()?,
        }
    }
    set.finish().map(|()| set.clusters.len() - SHARDS)
}

fn directory_in(reply: Option<&Value>) -> Option<Directory> {
    if let Some(Value::Bytes(bytes)) = reply { codec::decode(bytes).ok() } else { None }
}

impl Cluster {
    /// A cluster whose address is its position.
    fn new(mut store: Store, at: usize) -> Cluster {
        let [peer_address, client_address, tls_address] =
            [at.to_string(), String::new(), String::new()].map(Box::from);
        let node = ShardNode { id: 1, peer_address, client_address, tls_address, has_failed: false };
        store.execute_on_shard(Operation::Claim(vec![node])).expect("it is a shard");
        let (earlier, replied) = (vec![store.clone()], BTreeMap::new());
        Cluster { store, earlier, is_running: true, is_replaced: false, copy: None, awaited: None, replied }
    }

    fn shard(&self) -> &Shard {
        self.store.shard().expect("it is a shard")
    }

    fn serves(&self, tag: usize) -> bool {
        self.shard().state_of(slot_of(tag)) == SlotState::Owned
    }
}

impl Recoveries {
    fn new(seed: u64, bug: Option<Bug>) -> Recoveries {
        let mut first = Store::latest();
        for tag in 0..TAGS {
            let put =
                |space: &mut Keyspace| space.put(key(tag, "").as_str().into(), "v".into(), Expiry::Never);
            first.databases_mut().change(Database::default(), put);
        }
        first.enable_shards(id_of(0), SetId(7)).expect("it has only database 0");
        let mut clusters = vec![Cluster::new(first, 0)];
        for at in 1..SHARDS {
            let mut store = Store::latest();
            store.join_shards(id_of(at), clusters[0].shard()).expect("it is empty");
            store.execute_on_shard(Operation::Share(Exchange::Complete)).expect("it is a shard");
            clusters.push(Cluster::new(store, at));
        }
        Recoveries { prng: Prng::new(seed), bug, step: 0, clusters, messages: Vec::new() }
    }

    /// Replaces the nodes of a shard.
    fn recover(&mut self, at: usize) {
        let old = &mut self.clusters[at];
        if at == 0 || old.is_replaced {
            return;
        }
        (old.is_running, old.is_replaced, old.copy, old.awaited) = (false, true, None, None);
        old.replied.clear();
        let missed = self.prng.place(old.earlier.len()).min(self.prng.pick(&[0, 3, 1_000]));
        let mut store = old.earlier[old.earlier.len() - 1 - missed].clone();
        if self.bug != Some(Bug::KeepGeneration) {
            let now = WallClock(1_800_000_000_000 + self.step * 1_000);
            store.replace_nodes_of_shard(now).expect("it is a shard");
        }
        if self.bug == Some(Bug::ServeUnconfirmedSlots) {
            store.resume_shard().expect("it is a shard");
        }
        self.clusters.push(Cluster::new(store, self.clusters.len()));
    }

    /// Executes an operation, and checks its effect. `None` stands for an error.
    fn execute(&mut self, at: usize, operation: Operation) -> Result<Option<Value>, crate::Violation> {
        let cluster = &mut self.clusters[at];
        let served: Vec<usize> = (0..TAGS).filter(|tag| cluster.serves(*tag)).collect();
        let may_end_service = cluster.is_replaced || matches!(operation, Operation::Seal(_));
        cluster.store.advance(ClusterTime(self.step));
        let reply = cluster.store.execute_on_shard(operation).ok();
        if self.bug == Some(Bug::ServeLostSlots) && !cluster.shard().recovery.is_unconfirmed {
            cluster.store.resume_shard().unwrap_or_default();
        }
        if cluster.earlier.last().is_some_and(|last| last.shard_digest() != cluster.store.shard_digest()) {
            cluster.earlier.push(cluster.store.clone());
        }
        if let Some(tag) = served.iter().find(|tag| !may_end_service && !cluster.serves(**tag)) {
            return fail(
                "M11",
                format!("cluster {at} loses tag {tag} without a move: {:?}", cluster.shard()),
            );
        }
        self.check_owners().map(|()| reply)
    }

    /// Among the clusters that were not replaced, at most one serves a slot, and it has its key.
    fn check_owners(&self) -> Checked {
        for tag in 0..TAGS {
            let mut owners = self.clusters.iter().filter(|it| !it.is_replaced && it.serves(tag));
            let Some(owner) = owners.next() else { continue };
            let (shard, name) = (owner.shard(), Key::from(key(tag, "").as_str()));
            if let Some(other) = owners.next() {
                return fail(
                    "M11",
                    format!("two shards serve tag {tag}: {shard:?}, and {:?}", other.shard()),
                );
            } else if owner.store.databases().get(Database::default()).peek(&name).is_none() {
                return fail("M11", format!("tag {tag} is served without its key by {shard:?}"));
            }
        }
        Ok(())
    }

    /// Sends a request to the nodes that a cluster knows for a shard.
    fn send(&mut self, from: usize, to: ShardId, operation: Operation) {
        let nodes = self.clusters[from].shard().directory.claim(to).map(|claim| &claim.nodes);
        if let Some(to) = nodes.and_then(|nodes| nodes.first()?.peer_address.parse().ok()) {
            self.messages.push(Message { number: self.step, from, to, operation, reply: None });
        }
    }

    fn announce(&mut self, at: usize, to: ShardId) {
        let shard = self.clusters[at].shard();
        if to != shard.id && !shard.recovery.is_replaced {
            self.send(at, to, Operation::Merge(shard.directory.clone()));
        }
    }

    /// Takes the next step of a leader.
    fn proceed(&mut self, at: usize) -> Checked {
        let (cluster, step) = (&mut self.clusters[at], self.step);
        let shard = cluster.shard().clone();
        if cluster.awaited.is_some() {
            if self.prng.chance(100) {
                (cluster.awaited, cluster.copy) = (None, None);
            }
            return Ok(());
        }
        let Some(departure) = shard.departure else {
            let slots = SlotSet::from_iter([slot_of(self.prng.place(TAGS))]);
            let wanted = Move { to: id_of(self.prng.place(SHARDS)), slots };
            let is_planned =
                !shard.plan.is_empty() || step < STEPS && cluster.store.plan_move(wanted).is_ok();
            cluster.copy = None;
            self.execute(at, Operation::Clean)?;
            if is_planned && self.execute(at, Operation::Depart)?.is_some() {
                let shard = self.clusters[at].shard().clone();
                let it = shard.departure.expect("it has just begun");
                self.clusters[at].awaited = Some(step);
                self.send(at, it.to, Operation::Begin(shard.id, it.number, it.slots, shard.directory));
            }
            return Ok(());
        };
        let request = match &mut cluster.copy {
            None if departure.is_sealed => Operation::Close(shard.id, departure.number),
            None => return self.execute(at, Operation::Conclude(departure.number, None)).map(drop),
            Some(copy) if !departure.is_sealed && copy.has_caught_up() => {
                return self.execute(at, Operation::Seal(departure.number)).map(drop);
            }
            Some(copy) => Operation::Store(copy.next_part(&cluster.store, ClusterTime(step))),
        };
        cluster.awaited = Some(step);
        self.send(at, departure.to, request);
        Ok(())
    }

    /// Delivers a message, mostly the oldest one.
    fn deliver(&mut self) -> Checked {
        if self.messages.is_empty() {
            return Ok(());
        }
        let position = if self.prng.chance(700) { 0 } else { self.prng.place(self.messages.len()) };
        let mut message = self.messages.remove(position);
        if !self.clusters[if message.reply.is_some() { message.from } else { message.to }].is_running {
            return Ok(());
        }
        if let Some(reply) = message.reply.take() {
            return self.handle_reply(&message, reply.as_ref());
        }
        let (sender, known) =
            (self.clusters[message.from].shard().id, &self.clusters[message.to].shard().directory);
        message.reply = Some(match &message.operation {
            Operation::Merge(sent) if known.has_replaced(sender, sent) => {
                Some(Value::Bytes(codec::encode(known).into()))
            }
            operation => self.execute(message.to, operation.clone())?,
        });
        self.messages.push(message);
        Ok(())
    }

    fn handle_reply(&mut self, message: &Message, reply: Option<&Value>) -> Checked {
        let (at, from) = (message.from, self.clusters[message.to].shard().id);
        let (cluster, directory) = (&mut self.clusters[at], directory_in(reply));
        if let Operation::Merge(_) = message.operation {
            return directory.map_or(Ok(()), |directory| self.learn(at, from, directory));
        }
        let is_awaited = cluster.awaited.take_if(|number| *number == message.number).is_some();
        let Some(departure) = cluster.shard().departure.clone().filter(|_| is_awaited) else { return Ok(()) };
        match (&message.operation, reply, directory) {
            (_, _, Some(verdict)) => {
                cluster.copy = None;
                self.execute(at, Operation::Conclude(departure.number, Some(verdict)))?;
            }
            (Operation::Begin(sender, ..), Some(Value::Okay), _) => {
                cluster.copy = Some(SlotCopy::exact(*sender, departure, 0));
            }
            (_, Some(Value::Okay), _) => {}
            _ => cluster.copy = None,
        }
        Ok(())
    }

    /// Handles the reply to an announcement.
    fn learn(&mut self, at: usize, from: ShardId, directory: Directory) -> Checked {
        self.clusters[at].replied.insert(from, directory.generation(from));
        if !self.clusters[at].shard().directory.has_replaced(from, &directory) {
            self.execute(at, Operation::Merge(directory))?;
        }
        let has_all = self.clusters[at].shard().has_all_replies(&self.clusters[at].replied);
        if has_all { self.execute(at, Operation::Confirm).map(drop) } else { Ok(()) }
    }

    /// Starts all old nodes, and lets all clusters announce themselves and complete their moves.
    fn finish(&mut self) -> Checked {
        self.clusters.iter_mut().for_each(|cluster| cluster.is_running = true);
        let is_busy = |it: &Cluster| it.shard().departure.is_some() || it.shard().recovery.is_unconfirmed;
        for round in 0..100 {
            if round > 3 && !self.clusters.iter().any(|it| !it.is_replaced && is_busy(it)) {
                break;
            }
            for at in 0..self.clusters.len() {
                self.step += 1;
                self.clusters[at].store.cancel_moves().expect("it is a shard");
                (0..SHARDS).for_each(|to| self.announce(at, id_of(to)));
                self.clusters[at].awaited = None;
                self.proceed(at)?;
                while !self.messages.is_empty() {
                    self.deliver()?;
                }
            }
        }
        for (at, cluster) in self.clusters.iter().enumerate() {
            let shard = cluster.shard();
            if cluster.is_replaced != shard.recovery.is_replaced || !cluster.is_replaced && is_busy(cluster) {
                return fail(
                    "M11",
                    format!("cluster {at} (replaced: {}) ends as {shard:?}", cluster.is_replaced),
                );
            }
        }
        Ok(())
    }
}
