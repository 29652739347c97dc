//! The cluster into which keys are copied, with or without shards.

use std::thread;

use quorate_client::{Access, Reply, encode};
use quorate_console::Failure;
use quorate_net::Address;
use quorate_store::Database;
use quorate_store::shards::ShardId;

use super::nodes::{Nodes, until_accepted};
use super::requests::{ATTEMPTS_MAX, RETRY_INTERVAL, Words, mark_refused_commands, may_repeat, unexpected};
use super::router::{Layout, ONLY_DATABASE_0, Router};

/// The failure when the condition of a connection is not met.
pub(super) const TAKEN_OVER: &str = "another process has begun to copy to this cluster";

/// Requests with long replies are sent in groups of this size, in bytes, which the connection can buffer.
const PIPELINE_BYTES: usize = 32 << 10;

/// A shard, or `None` for a whole cluster without shards.
pub(super) type Part = Option<ShardId>;

/// A key of database 0 that must be unchanged. So an import with `--follow` stops writing when another
/// process has taken over.
#[derive(Clone)]
pub(super) struct Condition {
    pub(super) key: &'static [u8],
    pub(super) revision: i64,
    /// For shards, in which the revision also changes when the key moves.
    pub(super) value: Vec<u8>,
}

/// The connections to a cluster. All requests can be repeated, because a lost connection does not say whether
/// they were executed.
pub(super) struct Target {
    nodes: Nodes,
    /// If the cluster has shards, this sends all requests.
    router: Option<Router>,
    /// Batches are only executed while it is met.
    condition: Option<Condition>,
}

impl Condition {
    /// Fails if it is no longer met.
    pub(super) fn check(&self, target: &mut Target) -> Result<(), Failure> {
        let command: &[u8] = if target.has_shards() { b"GET" } else { b"REVISION" };
        match target.run(0, &[command, self.key])? {
            Reply::Integer(found) if found == self.revision => Ok(()),
            Reply::Bulk(found) if found == self.value => Ok(()),
            Reply::Integer(_) | Reply::Bulk(_) | Reply::Nil => Err(Failure::io(TAKEN_OVER)),
            other => Err(target.unexpected(&other)),
        }
    }
}

impl Target {
    pub(super) fn new(addresses: Vec<Address>, access: Access) -> Target {
        Target { nodes: Nodes::new(addresses, access), router: None, condition: None }
    }

    /// Uses shards that were found already.
    pub(super) fn with_router(self, router: Option<Router>) -> Target {
        Target { router, ..self }
    }

    /// Connects to the first node that replies, checks that it is one of quorate, and finds the shards.
    pub(super) fn check_is_quorate(&mut self) -> Result<(), Failure> {
        let info = self.nodes.check_is_quorate()?;
        self.router = Router::find(self.nodes.another(), &info)?;
        Ok(())
    }

    /// Other connections to the same nodes, with the same condition, for a thread that writes in parallel.
    /// They are opened by their first requests.
    pub(super) fn another(&self) -> Target {
        let router = self.router.as_ref().map(Router::another);
        Target { nodes: self.nodes.another(), router, condition: self.condition.clone() }
    }

    pub(super) fn has_shards(&self) -> bool {
        self.router.is_some()
    }

    /// The database of the cluster with this number. The error says why there is none.
    pub(super) fn database(&self, number: u64) -> Result<u8, String> {
        match Database::new(number) {
            _ if number > 0 && self.has_shards() => Err(format!("database {number}: {ONLY_DATABASE_0}")),
            Some(database) => Ok(database.number()),
            None => Err(format!("database {number} does not exist in the cluster")),
        }
    }

    /// The parts that together have all keys. [`Target::layout`] updates them.
    pub(super) fn parts(&self) -> Vec<Part> {
        self.router.as_ref().map_or(vec![None], |router| router.shards().into_iter().map(Some).collect())
    }

    /// The part that has a key.
    pub(super) fn part_of(&self, key: &[u8]) -> Part {
        self.router.as_ref().map(|router| router.owner(key))
    }

    /// The present owners of the slots. Work on each part has only covered each key once if they are the same
    /// before and after it.
    pub(super) fn layout(&mut self) -> Result<Layout, Failure> {
        self.router.as_mut().map_or_else(|| Ok(Layout::default()), Router::layout)
    }

    /// Like [`Target::run`], for a command that concerns all keys of a part.
    pub(super) fn run_on<W: AsRef<[u8]>>(
        &mut self,
        part: Part,
        database: u8,
        words: &[W],
    ) -> Result<Reply, Failure> {
        match self.router.as_mut().zip(part) {
            Some((router, shard)) => router.nodes(shard)?.run(database, words),
            None => self.nodes.run(database, words),
        }
    }

    /// Executes a command on each part, in database 0.
    pub(super) fn run_on_each<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<Vec<Reply>, Failure> {
        self.parts().into_iter().map(|part| self.run_on(part, 0, words)).collect()
    }

    /// Makes `execute_batch` fail unless the condition is met.
    pub(super) fn with_condition(self, condition: Condition) -> Target {
        Target { condition: Some(condition), ..self }
    }

    /// Fails if the condition is no longer met. For commands that cannot be a part of a transaction.
    pub(super) fn check_condition(&mut self) -> Result<(), Failure> {
        self.condition.clone().map_or(Ok(()), |condition| condition.check(self))
    }

    /// Like [`Target::exchange`], but nothing is executed if the condition is not met. In shards, it is only
    /// checked just before.
    pub(super) fn execute_batch(
        &mut self,
        database: u8,
        requests: &[u8],
        count: usize,
    ) -> Result<Vec<Reply>, Failure> {
        let Some(&Condition { key, revision, .. }) = self.condition.as_ref().filter(|_| !self.has_shards())
        else {
            self.check_condition()?;
            return self.exchange(database, requests, count);
        };
        let (database, revision) = (database.to_string(), revision.to_string());
        let transaction = [
            encode(&["MULTI"]),
            encode(&[b"EXPECT", key, revision.as_bytes()]),
            encode(&["SELECT", &database]),
            requests.to_vec(),
            encode(&["SELECT", "0"]),
            encode(&["EXEC"]),
        ];
        let mut replies = self.exchange(0, &transaction.concat(), count + 5)?;
        // MULTI, EXPECT and SELECT come before the requests, and SELECT follows.
        let of_requests = |mut all: Vec<Reply>| {
            all.pop();
            all.split_off(all.len().saturating_sub(count))
        };
        match replies.pop().expect("EXEC has a reply") {
            Reply::Array(results) => Ok(of_requests(results)),
            Reply::Nil => Err(Failure::io(TAKEN_OVER)),
            error if may_repeat(&error) => Ok(vec![error; count]),
            error => {
                let queued = of_requests(replies);
                if !queued.iter().any(Reply::is_error) {
                    return Err(self.unexpected(&error));
                }
                // Without the requests that were refused, the others can be repeated.
                let repeat =
                    |reply: Reply| if reply.is_error() { reply } else { Reply::Error(b"TRYAGAIN".to_vec()) };
                Ok(queued.into_iter().map(repeat).collect())
            }
        }
    }

    /// Sends `count` encoded requests to this database, and returns their replies, which must be short. After
    /// a lost connection, sends all of them again to the next node, so they must be safe to repeat.
    pub(super) fn exchange(
        &mut self,
        database: u8,
        requests: &[u8],
        count: usize,
    ) -> Result<Vec<Reply>, Failure> {
        let mut replies = match &mut self.router {
            Some(router) => {
                assert_eq!(database, 0, "the caller has asked for the databases");
                router.exchange(requests, ATTEMPTS_MAX)
            }
            None => self.nodes.exchange(database, (requests, count), ATTEMPTS_MAX),
        }?;
        mark_refused_commands(&mut replies);
        Ok(replies)
    }

    /// Executes a command. Repeats it after a lost connection or a temporary error.
    pub(super) fn run<W: AsRef<[u8]>>(&mut self, database: u8, words: &[W]) -> Result<Reply, Failure> {
        let request = encode(words);
        until_accepted(|| Ok(self.exchange(database, &request, 1)?.remove(0)))
    }

    /// Executes commands in a transaction in database 0. Repeats it after a lost connection or a temporary
    /// error. Returns the reply to EXEC, or the error with which a command was refused.
    pub(super) fn transaction(&mut self, commands: &[&[&[u8]]]) -> Result<Reply, Failure> {
        self.transaction_in(0, commands)
    }

    /// Like [`Target::transaction`], in any database.
    pub(super) fn transaction_in(&mut self, database: u8, commands: &[&[&[u8]]]) -> Result<Reply, Failure> {
        let queued = commands.iter().flat_map(|words| encode(words));
        let requests: Vec<u8> =
            encode(&["MULTI"]).into_iter().chain(queued).chain(encode(&["EXEC"])).collect();
        let mut attempts = 1;
        loop {
            let mut replies = self.exchange(database, &requests, commands.len() + 2)?;
            if attempts == ATTEMPTS_MAX || !replies.iter().any(may_repeat) {
                let at = replies.iter().position(Reply::is_error).unwrap_or(commands.len() + 1);
                return Ok(replies.swap_remove(at));
            }
            attempts += 1;
            thread::sleep(RETRY_INTERVAL);
        }
    }

    /// Executes commands in a pipeline. Repeats them after a lost connection or a temporary error.
    pub(super) fn run_all(&mut self, database: u8, requests: &[Words]) -> Result<Vec<Reply>, Failure> {
        let (mut replies, mut unsent) = (Vec::new(), Vec::new());
        for (count, request) in (1..).zip(requests) {
            unsent.extend(encode(request));
            if unsent.len() >= PIPELINE_BYTES || count == requests.len() {
                replies.extend(self.exchange(
                    database,
                    &std::mem::take(&mut unsent),
                    count - replies.len(),
                )?);
            }
        }
        for (reply, request) in replies.iter_mut().zip(requests).filter(|(reply, _)| may_repeat(reply)) {
            *reply = self.run(database, request)?;
        }
        Ok(replies)
    }

    /// Like [`Target::run_all`], but an error reply is a failure.
    pub(super) fn run_all_or_fail(
        &mut self,
        database: u8,
        requests: &[Words],
    ) -> Result<Vec<Reply>, Failure> {
        let replies = self.run_all(database, requests)?;
        match replies.iter().find(|reply| reply.is_error()) {
            Some(error) => Err(self.unexpected(error)),
            None => Ok(replies),
        }
    }

    /// The failure after a reply that is an error, or has the wrong type.
    pub(super) fn unexpected(&self, reply: &Reply) -> Failure {
        unexpected(self.address(), reply, "--password-file")
    }

    /// The address of the node in use.
    pub(super) fn address(&self) -> &Address {
        self.nodes.address()
    }
}
