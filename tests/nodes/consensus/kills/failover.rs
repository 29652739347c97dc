//! A client that uses another node when its node fails, and interprets errors.

use std::io::ErrorKind;
use std::thread;
use std::time::{Duration, Instant};

use super::client::{self, Reply};
use super::cluster::Cluster;

/// Time limit for a reply. Nodes have a shorter one and return an error.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The result of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum RequestResult {
    /// It was executed, with this reply.
    Answer(Reply),
    /// It was not executed.
    Nothing,
    /// It may have been executed.
    Unknown,
    /// An error that must not occur.
    Nonsense(String),
}

/// A client.
pub(crate) struct Client<'a> {
    cluster: &'a Cluster,
    node: u64,
    nodes: u64,
    connection: Option<client::Client>,
    /// The number of requests without a reply in time.
    pub(crate) late: u64,
}

impl<'a> Client<'a> {
    pub(crate) fn new(cluster: &'a Cluster, node: u64) -> Client<'a> {
        let nodes = cluster.ids().count() as u64;
        Client { cluster, node, nodes, connection: None, late: 0 }
    }

    /// Selects the next node.
    pub(crate) fn move_on(&mut self) {
        self.connection = None;
        self.node = self.node % self.nodes + 1;
    }

    /// Connects to this node or the next one that is running. Returns whether there is one.
    pub(crate) fn connect(&mut self) -> bool {
        for _ in 0..self.nodes {
            if self.connection.is_none() {
                self.connection = self.cluster.connect(self.node, TIMEOUT);
            }
            if self.connection.is_some() {
                return true;
            }
            self.move_on();
        }
        thread::sleep(Duration::from_millis(20));
        false
    }

    /// Sends a request to the current node.
    pub(crate) fn request(&mut self, words: &[&[u8]]) -> RequestResult {
        let Some(connection) = &mut self.connection else { return RequestResult::Nothing };
        match connection.request(words) {
            Ok(Reply::Error(text)) => meaning(text),
            Ok(reply) => RequestResult::Answer(reply),
            Err(error) => {
                self.late += u64::from(matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::WouldBlock));
                self.move_on();
                match error.kind() {
                    ErrorKind::InvalidData => RequestResult::Nonsense(error.to_string()),
                    _ => RequestResult::Unknown,
                }
            }
        }
    }

    /// Repeats an idempotent request until there is a reply.
    pub(crate) fn request_until(&mut self, words: &[&[u8]], give_up: Instant) -> RequestResult {
        let mut told = RequestResult::Nothing;
        while Instant::now() < give_up {
            if self.connect() {
                told = self.request(words);
                if matches!(told, RequestResult::Answer(_) | RequestResult::Nonsense(_)) {
                    return told;
                }
                thread::sleep(Duration::from_millis(20));
            }
        }
        told
    }
}

/// What an error says about the execution of the request.
fn meaning(text: String) -> RequestResult {
    match text.split(' ').next().unwrap_or_default() {
        "TRYAGAIN" | "CLUSTERDOWN" | "MISCONF" => RequestResult::Nothing,
        "UNCERTAIN" => RequestResult::Unknown,
        "ERR" if text.contains("not an integer") => RequestResult::Answer(Reply::Error(text)),
        _ => RequestResult::Nonsense(text),
    }
}
