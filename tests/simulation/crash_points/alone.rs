//! A cluster with one node. Requests without a reply are repeated with the same id.

use quorate_base::limits::READ_REPLY_BYTES;
use quorate_commands::Batch;
use quorate_raft::Recovered;
use quorate_replica::{Event, Reply, ReplyTo, Request, RequestNumber, Response};
use quorate_store::{ClientId, Database, Key, RequestId, Token, Value};

use super::replica::Node;
use super::{Scenario, at, make, open};

/// This number of requests, each of which increments a counter and sets a value.
pub(crate) struct Script {
    requests: u64,
    /// The digest of a store that has executed all requests.
    digest: u64,
}

impl Script {
    pub(crate) fn new(requests: u64) -> Script {
        let mut script = Script { requests, digest: 0 };
        let mut node = script.node();
        assert_eq!(script.run(&mut node), requests, "nothing fails without a crash");
        let process = node.process.as_ref().expect("it is alive");
        assert!(
            process.workers.snapshots.ids().count() == 2,
            "the script is long enough for several snapshots"
        );
        script.digest = process.replica().store().digest();
        script
    }

    /// Sends a request. Returns `None` if the process ended before its reply.
    fn ask(node: &mut Node, number: u64) -> Option<Response> {
        let now = at(10_000 + number, number);
        let process = node.process.as_mut()?;
        let (once, batch) = (once(number), asked(number));
        let reply_bytes_max = READ_REPLY_BYTES;
        let request = Request { once, batch, reply_bytes_max };
        process.on(now, Event::Request(ReplyTo::Local(RequestNumber(number)), request));
        settle(node, number)
    }

    fn go_on(&self, node: &mut Node, from: u64) -> u64 {
        // A single voter elects itself after its election timeout.
        if settle(node, from).is_none() && node.process.is_none() {
            return from;
        }
        for number in from..self.requests {
            let Some(answer) = Script::ask(node, number) else { return number };
            let counted = Value::Integer(i64::try_from(number + 1).expect("a small number"));
            assert_eq!(answer, Response::Done(vec![counted, Value::Okay]), "request {number}");
        }
        self.requests
    }
}

/// Runs all workers until they are idle. The process ends with the first disk failure.
fn settle(node: &mut Node, number: u64) -> Option<Response> {
    let (mut replies, mut sent) = (Vec::new(), Vec::new());
    let process = node.process.as_mut()?;
    let outcome = process.settle(at(10_000 + number, number), &mut replies, &mut sent);
    if outcome.is_err() {
        node.process = None;
    }
    replies.pop().map(|Reply { response, .. }| response)
}

fn once(number: u64) -> Option<RequestId> {
    Some(RequestId { client: ClientId(1), token: Token(number.to_string().into()) })
}

fn asked(number: u64) -> Batch {
    let value = "x".repeat(usize::try_from(number * 37 % 150).expect("a small number"));
    let mut batch = Batch::one(&["incr", "counter"]);
    batch.add(&["set", &format!("key{}", number % 5), &value]);
    batch
}

impl Scenario for Script {
    /// The number of requests with a reply.
    type Acknowledged = u64;

    fn node(&self) -> Node {
        Node::new(make(1, 1))
    }

    fn run(&self, node: &mut Node) -> u64 {
        if node.format().is_err() || node.start(at(0, 0).monotonic, 1).is_err() {
            return 0;
        }
        self.go_on(node, 0)
    }

    fn check(&self, recovered: &Recovered, acknowledged: &u64, context: &str) {
        let last = recovered.start.index.0 + recovered.entries.len() as u64;
        assert!(last >= *acknowledged, "{context}: {acknowledged} acknowledged, the log ends at {last}");
    }

    fn finish(&self, node: &mut Node, acknowledged: &u64, context: &str) {
        if node.process.is_none() {
            open(node, context);
        }
        assert_eq!(self.go_on(node, *acknowledged), self.requests, "{context}");
        let store = node.process.as_ref().expect("nothing fails any more").replica().store();
        let keys = store.databases().get(Database::default());
        let counter = keys.string(&Key::new(b"counter")).unwrap().map(<[u8]>::to_vec);
        assert_eq!(counter, Some(self.requests.to_string().into_bytes()), "{context}");
        assert_eq!(store.digest(), self.digest, "{context}");
        let durable = node.durable().unwrap_or_else(|error| panic!("{context}: {error}"));
        assert!(durable.findings.damaged.is_empty(), "{context}: {:?}", durable.findings);
    }
}
