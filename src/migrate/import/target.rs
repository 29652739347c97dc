//! A connection to the cluster that continues after a failure, on another node if there is one.

use std::{io, thread};

use quorate_client::{Access, Client, Reply, encode};
use quorate_console::{Failure, show_progress};
use quorate_net::Address;

use super::report::printable;
use super::requests::{
    ATTEMPTS_MAX, NO_SUCH_KEY, RETRY_INTERVAL, TIMEOUT, Words, check_is_quorate, is_temporary, unexpected,
};

/// The failure when the condition of a connection is not met.
pub(super) const TAKEN_OVER: &str = "another process has begun to copy to this cluster";

/// Requests with long replies are sent in groups of this size, in bytes, which the connection can buffer.
const PIPELINE_BYTES: usize = 32 << 10;

/// A connection to one of several nodes. All requests can be repeated, because a lost connection does not say
/// whether they were executed.
pub(super) struct Target {
    /// The first one is in use.
    addresses: Vec<Address>,
    access: Access,
    client: Option<Client>,
    /// The database that is selected.
    database: u8,
    /// Batches are only executed while this key of database 0 has this revision.
    condition: Option<(&'static [u8], i64)>,
}

impl Target {
    pub(super) fn new(addresses: Vec<Address>, access: Access) -> Target {
        Target { addresses, access, client: None, database: 0, condition: None }
    }

    /// Connects to the first node that replies, and checks that it is one of quorate.
    pub(super) fn check_is_quorate(&mut self) -> Result<(), Failure> {
        let mut first_failure = None;
        for _ in 0..self.addresses.len() {
            let address = &self.addresses[0];
            let connected = Client::connect(address, &self.access, Some(TIMEOUT));
            match connected.and_then(|mut client| client.request(&[b"INFO"])) {
                Ok(info) => return check_is_quorate(address, &info),
                Err(error) => {
                    let failure = Failure::io(format!("cannot connect to {address}: {error}"));
                    first_failure.get_or_insert(failure);
                    self.addresses.rotate_left(1);
                }
            }
        }
        Err(first_failure.expect("there is an address"))
    }

    /// Another connection to the same nodes, with the same condition, for a thread that writes in parallel.
    /// It is opened by its first request.
    pub(super) fn another(&self) -> Target {
        Target { condition: self.condition, ..Target::new(self.addresses.clone(), self.access.clone()) }
    }

    /// Makes `execute_batch` fail unless `key` still has this revision. So an import with `--follow` stops
    /// writing batches when another process has taken over.
    pub(super) fn with_condition(self, key: &'static [u8], revision: i64) -> Target {
        Target { condition: Some((key, revision)), ..self }
    }

    /// Fails if the condition is no longer met. For commands that cannot be a part of a transaction.
    pub(super) fn check_condition(&mut self) -> Result<(), Failure> {
        let Some((key, revision)) = self.condition else { return Ok(()) };
        match self.run(0, &[b"REVISION", key])? {
            Reply::Integer(found) if found == revision => Ok(()),
            Reply::Integer(_) => Err(Failure::io(TAKEN_OVER)),
            other => Err(self.unexpected(&other)),
        }
    }

    /// Like [`Target::exchange`], but nothing is executed if the condition is not met.
    pub(super) fn execute_batch(
        &mut self,
        database: u8,
        requests: &[u8],
        count: usize,
    ) -> Result<Vec<Reply>, Failure> {
        let Some((key, revision)) = self.condition else { return self.exchange(database, requests, count) };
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
        let mut attempts = 1;
        loop {
            match self.try_exchange(database, requests, count) {
                Ok(replies) => return Ok(replies),
                Err(error) if attempts == ATTEMPTS_MAX => {
                    let address = &self.addresses[0];
                    return Err(Failure::io(format!("the connection to {address} has failed: {error}")));
                }
                Err(error) => {
                    show_progress(&printable(&format!("{}: {error}; trying again", self.addresses[0])));
                    self.client = None;
                    self.addresses.rotate_left(1);
                    attempts += 1;
                    thread::sleep(RETRY_INTERVAL);
                }
            }
        }
    }

    /// One attempt of `exchange`. First connects and selects the database, if that is necessary.
    fn try_exchange(&mut self, database: u8, requests: &[u8], count: usize) -> io::Result<Vec<Reply>> {
        let client = match &mut self.client {
            Some(client) => client,
            None => {
                self.database = 0;
                let client = Client::connect(&self.addresses[0], &self.access, Some(TIMEOUT))?;
                self.client.insert(client)
            }
        };
        if self.database != database {
            let selected = client.request(&[b"SELECT", database.to_string().as_bytes()])?;
            if let Reply::Error(error) = selected {
                return Err(io::Error::other(String::from_utf8_lossy(&error).into_owned()));
            }
            self.database = database;
        }
        client.exchange(requests, count)
    }

    /// Executes a command. Repeats it after a lost connection or a temporary error.
    pub(super) fn run<W: AsRef<[u8]>>(&mut self, database: u8, words: &[W]) -> Result<Reply, Failure> {
        let request = encode(words);
        for _ in 1..ATTEMPTS_MAX {
            let reply = self.exchange(database, &request, 1)?.remove(0);
            if !may_repeat(&reply) {
                return Ok(reply);
            }
            thread::sleep(RETRY_INTERVAL);
        }
        Ok(self.exchange(database, &request, 1)?.remove(0))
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
        unexpected(&self.addresses[0], reply, "--password-file")
    }

    /// The address of the node in use.
    pub(super) fn address(&self) -> &Address {
        &self.addresses[0]
    }
}

/// Whether a reply is an error after which the request can be repeated.
pub(super) fn may_repeat(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(error) if is_temporary(error) && error != NO_SUCH_KEY)
}
