//! The connections that other shards have opened to this node. Each has one request in progress at a time, so
//! its operations are executed in order.

use std::collections::BTreeMap;

use quorate_base::codec;
use quorate_base::limits::READ_BYTES_PER_TURN;
use quorate_base::time::{Instant, Now, Span};
use quorate_commands::Batch;
use quorate_group::{
    Buffers, ClientBatch, ClusterView, ConnectionId, Duty, Outcome, Read, Received, Requester,
    record_shard_call,
};
use quorate_store::Value;
use quorate_store::shards::{Directory, Operation, ShardId, referral_to_successor};
use quorate_wire::resp::errors::ErrorKind;

use crate::changes::LockQueue;
use crate::link::{Hello, Link, Message, Side, UNEXPECTED, WRONG_PROOF, reply_of};
use crate::probes::alias;

/// Maximum number of callers that are not authenticated yet. Beyond that, the oldest is closed.
const UNAUTHENTICATED_MAX: usize = 32;

/// The interval between two attempts to execute a request while this shard is busy.
const RETRY_INTERVAL: Span = Span::milliseconds(10);

/// All connections that other shards have opened.
#[derive(Debug, Default)]
pub(crate) struct Callers(BTreeMap<ConnectionId, Caller>);

#[derive(Debug)]
struct Caller {
    link: Link,
    state: State,
}

#[derive(Debug)]
enum State {
    New,
    Challenged(Hello, u64),
    /// The caller is authenticated as this shard.
    Ready(ShardId),
    Executing(ShardId, Request),
    /// Nothing was done. The request is repeated here, because after a failure, a move would begin again with
    /// its first key. The caller limits the time: it closes the connection.
    Postponed(ShardId, Request),
    /// The reply is not sent yet.
    Executed(ShardId, Result<Value, String>),
}

#[derive(Debug)]
struct Request {
    batch: Batch,
    /// The earliest time of the next attempt.
    retry_at: Instant,
}

impl Callers {
    pub(crate) fn add(&mut self, id: ConnectionId, buffers: Buffers, received: Received) {
        let mut link = Link::new(id, buffers);
        link.receive(&[], received);
        self.0.insert(id, Caller { link, state: State::New });
        let unauthenticated = self.0.values_mut().rev().filter(|caller| caller.shard().is_none());
        unauthenticated
            .skip(UNAUTHENTICATED_MAX)
            .for_each(|it| it.link.fail("too many shards are connecting"));
    }

    pub(crate) fn link(&mut self, id: ConnectionId) -> Option<&mut Link> {
        self.0.get_mut(&id).map(|caller| &mut caller.link)
    }

    pub(crate) fn contains(&self, id: ConnectionId) -> bool {
        self.0.contains_key(&id)
    }

    pub(crate) fn reads(&self) -> impl Iterator<Item = Read> {
        // While a request is executed, the next one can arrive, but not an unlimited number of them.
        let has_room = |it: &&Caller| it.is_idle() || it.link.buffers.input().len() < READ_BYTES_PER_TURN;
        self.0.values().filter(has_room).filter_map(|caller| caller.link.read())
    }

    /// When there is work; in the past if there is some now.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let has_input = self.reads().next().is_some();
        self.0.values().filter_map(Caller::due_at).chain(has_input.then_some(Instant(0))).min()
    }

    /// Records the outcome of the request of a caller.
    pub(crate) fn answer(&mut self, id: ConnectionId, outcome: Outcome) {
        let Some(caller) = self.0.get_mut(&id) else { return };
        caller.state = match (std::mem::replace(&mut caller.state, State::New), reply_of(outcome)) {
            (State::Executing(shard, request), Err(error))
                if ErrorKind::TryAgain.matches(error.as_bytes()) =>
            {
                State::Postponed(shard, request)
            }
            (State::Executing(shard, _), reply) => State::Executed(shard, reply),
            (state, _) => state,
        };
        caller.link.has_news = true;
    }

    /// Sends replies, and handles what has arrived.
    pub(crate) fn turn(&mut self, now: Now, lock: &mut LockQueue, cluster: &mut ClusterView<'_>) {
        let mut authenticated = Vec::new();
        self.0.retain(|id, caller| {
            if caller.due_at().is_none_or(|due| due > now.monotonic) {
                return true;
            }
            caller.link.has_news = false;
            let before = caller.shard();
            let Err(reason) = caller.serve(now, lock, cluster) else {
                authenticated.extend(caller.shard().filter(|_| before.is_none()).map(|shard| (*id, shard)));
                return true;
            };
            caller.link.send(&Message::Failed(reason.into()), cluster);
            caller.link.close(cluster);
            lock.release(*id);
            false
        });
        // A shard has one leader, so its older connections are not used any more.
        for (id, shard) in authenticated {
            let older = self.0.extract_if(..id, |_, caller| caller.shard() == Some(shard));
            older.for_each(|(_, caller)| caller.link.close(cluster));
        }
    }
}

impl Caller {
    /// The shard as which the caller is authenticated.
    fn shard(&self) -> Option<ShardId> {
        match self.state {
            State::New | State::Challenged(..) => None,
            State::Ready(shard)
            | State::Executing(shard, _)
            | State::Postponed(shard, _)
            | State::Executed(shard, _) => Some(shard),
        }
    }

    fn is_idle(&self) -> bool {
        matches!(self.state, State::New | State::Challenged(..) | State::Ready(_))
    }

    fn due_at(&self) -> Option<Instant> {
        match &self.state {
            _ if self.link.has_news => Some(Instant(0)),
            State::Postponed(_, request) => Some(request.retry_at),
            _ => None,
        }
    }

    /// An error is the reason to close the connection.
    fn serve(&mut self, now: Now, lock: &mut LockQueue, cluster: &mut ClusterView<'_>) -> Result<(), String> {
        if let State::Postponed(shard, request) = &mut self.state {
            self.link.end.clone().map_or(Ok(()), Err)?;
            if request.retry_at <= now.monotonic {
                let (shard, batch) = (*shard, std::mem::take(&mut request.batch));
                self.state = self.submit(now, shard, batch, cluster);
            }
        }
        if let State::Executed(shard, reply) = &self.state {
            let (shard, reply) = (*shard, reply.clone()?);
            self.reply(reply, cluster)?;
            self.state = State::Ready(shard);
        }
        while self.is_idle()
            && let Some(message) = self.link.next_message(self.shard().is_some())?
        {
            self.state = self.handle(now, message, lock, cluster)?;
        }
        Ok(())
    }

    fn reply(&mut self, value: Value, cluster: &mut ClusterView<'_>) -> Result<(), String> {
        if self.link.buffers.unsent().len() > quorate_base::limits::PEER_OUTPUT_RESERVE_BYTES {
            return Err("the replies are not read".to_owned());
        }
        self.link.send(&Message::Reply(value), cluster);
        Ok(())
    }

    fn submit(&self, now: Now, shard: ShardId, batch: Batch, cluster: &mut ClusterView<'_>) -> State {
        cluster.submit(now, Requester::Client(self.link.id), ClientBatch::new(batch.clone()));
        State::Executing(shard, Request { batch, retry_at: now.monotonic + RETRY_INTERVAL })
    }

    /// Returns the next state.
    fn handle(
        &mut self,
        now: Now,
        message: Message,
        lock: &mut LockQueue,
        cluster: &mut ClusterView<'_>,
    ) -> Result<State, String> {
        match (&self.state, message) {
            (State::New, Message::Hello(hello)) => {
                record_shard_call(cluster);
                if !cluster.may(Duty::Serve) || cluster.store().shard().is_none_or(|it| it.id != hello.to) {
                    return Err(format!("it is not a node of the shard {}", hello.to));
                }
                let challenge = cluster.random_number();
                let mac = hello.sign(Side::Receiver, challenge, cluster);
                self.link.send(&Message::Challenge(challenge, mac), cluster);
                Ok(State::Challenged(hello, challenge))
            }
            (&State::Challenged(hello, challenge), Message::Proof(mac)) => {
                let is_proven = hello.verify(Side::Caller, challenge, mac, cluster);
                if is_proven { Ok(State::Ready(hello.from)) } else { Err(WRONG_PROOF.to_owned()) }
            }
            (State::Ready(_), Message::Request(_)) if cluster.is_shutting_down() => {
                Err("it is shutting down".to_owned())
            }
            (State::Ready(_), Message::Lock) if cluster.status().leader != Some(cluster.id()) => {
                Err("it does not lead".to_owned())
            }
            (&State::Ready(shard), Message::Lock) => {
                let ahead = lock.request(now.monotonic, self.link.id);
                self.reply(Value::count(ahead), cluster).map(|()| State::Ready(shard))
            }
            (&State::Ready(shard), Message::Unlock) => {
                lock.release(self.link.id);
                self.reply(Value::Okay, cluster).map(|()| State::Ready(shard))
            }
            (&State::Ready(shard), Message::Probe) => {
                let generation = known_generation(alias(shard), cluster)?;
                self.reply(Value::Integer(generation.cast_signed()), cluster).map(|()| State::Ready(shard))
            }
            (&State::Ready(shard), Message::Request(Operation::Merge(sent)))
                if let Some(directory) = reply_without_merge(shard, &sent, cluster) =>
            {
                self.reply(directory, cluster).map(|()| State::Ready(shard))
            }
            // It may still exchange directories, and so learn of its removal.
            (&State::Ready(shard), Message::Request(operation))
                if !matches!(operation, Operation::Merge(_))
                    && cluster.store().shard().is_some_and(|own| own.directory.is_forgotten(shard)) =>
            {
                let error = Value::Error("ERR the other shards have forgotten this one".into());
                self.link.send(&Message::Reply(error), cluster);
                Ok(State::Ready(shard))
            }
            (&State::Ready(shard), Message::Request(operation)) if operation.is_for_other_shard() => {
                Ok(match quorate_commands::shard_operation(&operation) {
                    Ok(batch) => self.submit(now, shard, batch, cluster),
                    Err(error) => {
                        self.link.send(&Message::Reply(error.into()), cluster);
                        State::Ready(shard)
                    }
                })
            }
            _ => Err(UNEXPECTED.to_owned()),
        }
    }
}

/// The reply to an announcement that is not merged, because the nodes on one of its sides were replaced.
fn reply_without_merge(caller: ShardId, sent: &Directory, cluster: &ClusterView<'_>) -> Option<Value> {
    let own = cluster.store().shard()?;
    let directory = if own.directory.has_replaced(caller, sent) {
        // Old nodes learn of their replacement, and what only they know does not count.
        codec::encode(&own.directory)
    } else {
        codec::encode(&referral_to_successor(own, caller, sent)?)
    };
    Some(Value::Bytes(directory.into()))
}

/// The reply to a probe of this shard. An error says why this node does not work.
fn known_generation(caller: ShardId, cluster: &ClusterView<'_>) -> Result<u64, &'static str> {
    cluster.status().leader.ok_or("it has no leader")?;
    match cluster.store().shard() {
        // A recovered copy asks whether its old nodes still work.
        Some(own) if own.id == caller && own.recovery.is_replaced => Err("it was replaced"),
        own => Ok(own.map_or(0, |own| own.directory.generation(caller))),
    }
}
