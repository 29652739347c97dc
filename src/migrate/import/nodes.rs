//! A connection to a cluster or a shard that continues after a failure, on another node if there is one.

use std::{io, thread};

use quorate_client::{Access, Client, Reply, encode};
use quorate_console::{Failure, show_progress};
use quorate_net::Address;

use super::report::printable;
use super::requests::{ATTEMPTS_MAX, RETRY_INTERVAL, check_is_quorate, may_repeat};
use crate::shards::connect;

/// A connection to one of several nodes.
pub(super) struct Nodes {
    /// The first one is in use.
    addresses: Vec<Address>,
    pub(super) access: Access,
    client: Option<Client>,
    /// The database that is selected.
    database: u8,
}

impl Nodes {
    /// The connection is opened by the first request.
    pub(super) fn new(addresses: Vec<Address>, access: Access) -> Nodes {
        Nodes { addresses, access, client: None, database: 0 }
    }

    /// Another connection to the same nodes.
    pub(super) fn another(&self) -> Nodes {
        Nodes::new(self.addresses.clone(), self.access.clone())
    }

    /// The address of the node in use.
    pub(super) fn address(&self) -> &Address {
        &self.addresses[0]
    }

    /// Replaces the addresses, unless there are none. The node in use remains if it is among them.
    pub(super) fn update(&mut self, mut addresses: Vec<Address>) {
        match addresses.iter().position(|address| address == self.address()) {
            Some(at) => addresses.rotate_left(at),
            None if addresses.is_empty() => return,
            None => self.client = None,
        }
        self.addresses = addresses;
    }

    /// Connects to the first node that replies, and checks that it is one of quorate. Returns its reply to
    /// INFO.
    pub(super) fn check_is_quorate(&mut self) -> Result<Reply, Failure> {
        let mut first_failure = None;
        for _ in 0..self.addresses.len() {
            let address = &self.addresses[0];
            let connected = connect(address, &self.access);
            match connected.and_then(|mut client| client.request(&[b"INFO"])) {
                Ok(info) => return check_is_quorate(address, &info).map(|()| info),
                Err(error) => {
                    let failure = Failure::io(format!("cannot connect to {address}: {error}"));
                    first_failure.get_or_insert(failure);
                    self.addresses.rotate_left(1);
                }
            }
        }
        Err(first_failure.expect("there is an address"))
    }

    /// Sends `count` encoded requests to this database, and returns their replies, which must be short. After
    /// a lost connection, sends all of them again to the next node, up to `attempts_max` times in all.
    pub(super) fn exchange(
        &mut self,
        database: u8,
        (requests, count): (&[u8], usize),
        attempts_max: u32,
    ) -> Result<Vec<Reply>, Failure> {
        let mut attempts = 1;
        loop {
            match self.try_exchange(database, requests, count) {
                Ok(replies) => return Ok(replies),
                Err(error) if attempts == attempts_max => {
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
                let client = connect(&self.addresses[0], &self.access)?;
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
        until_accepted(|| Ok(self.exchange(database, (&request, 1), ATTEMPTS_MAX)?.remove(0)))
    }
}

/// Repeats a request while its reply is a temporary error.
pub(super) fn until_accepted(mut send: impl FnMut() -> Result<Reply, Failure>) -> Result<Reply, Failure> {
    for _ in 1..ATTEMPTS_MAX {
        let reply = send()?;
        if !may_repeat(&reply) {
            return Ok(reply);
        }
        thread::sleep(RETRY_INTERVAL);
    }
    send()
}
