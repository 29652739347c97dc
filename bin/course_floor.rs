//! A server without replication that shows the minimum latency under the course simulators.
//!
//! It uses the same sockets, message format and event loop as a replica. The difference between the latencies
//! is the cost of replication. There are two modes:
//!
//! * By default, each replica replies to every request immediately.
//! * With `COURSE_FLOOR=majority`, the replica with the lowest id replies to a put after a majority has
//!   returned a message with it. There are no log, no terms and no retries, so this is the minimum for any
//!   replicated store.

use std::collections::BTreeMap;
use std::env;
use std::io::{self, ErrorKind};
use std::process::ExitCode;

use mio::{Events, Poll, Token};
use quorate_commands::Batch;
use quorate_course::{Adapter, Arguments, Link, Received, Urgency};
use quorate_raft::{
    AppendOutcome, Entry, Envelope, Index, Instant, LeaderHeader, Message, MessageStamp, NodeId, Payload,
    Position, Term,
};
use quorate_replica::{Event, Output, Reply, ReplyTo, Response};
use quorate_store::{Bytes, Key, Value};

fn main() -> ExitCode {
    let words: Vec<String> = env::args().skip(1).collect();
    let served = env::current_dir()
        .map_err(|error| error.to_string())
        .and_then(|directory| Arguments::parse(&words, &directory))
        .and_then(|arguments| serve(&arguments).map_err(|error| error.to_string()));
    match served {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("course-floor: {message}");
            ExitCode::from(quorate_console::EXIT_USAGE)
        }
    }
}

fn serve(arguments: &Arguments) -> io::Result<()> {
    let mut link = Link::open(&arguments.simulator)?;
    let mut adapter = Adapter::new(arguments.id);
    if link.needs_hello() {
        link.send(adapter.hello(), Urgency::Response)?;
    }
    let mut poll = Poll::new()?;
    let mut events = Events::with_capacity(16);
    link.register(poll.registry(), Token(0))?;
    let mut stand_in = StandIn::new(arguments);
    loop {
        match poll.poll(&mut events, None) {
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
            _ => {}
        }
        let received = link.receive(|bytes| match adapter.read(bytes) {
            Some(Event::Request(reply_to, request)) => stand_in.request(reply_to, &request.batch),
            Some(Event::Peer(envelope)) => stand_in.peer(&envelope),
            Some(Event::ConnectionChanged(_) | Event::Admin(..) | Event::ReadIndex(..)) | None => {}
        })?;
        if received == Received::Closed {
            return Ok(());
        }
        transmit(&mut adapter, &mut link, &mut stand_in.output)?;
    }
}

/// Sends the replies and messages in `output` to the simulator, and returns the first error.
fn transmit(adapter: &mut Adapter, link: &mut Link, output: &mut Output) -> io::Result<()> {
    let mut result = Ok(());
    adapter.write(Instant(0), output, |message, urgency| {
        if result.is_ok() {
            result = link.send(message, urgency);
        }
    });
    result
}

/// Takes the place of a replica.
struct StandIn {
    me: NodeId,
    /// The replicas that must return a message before the reply to a put. Empty in the default mode.
    echoes: Vec<NodeId>,
    values: BTreeMap<Key, Bytes>,
    /// Puts whose clients have no reply yet, by message number, with the number of replicas that have not
    /// returned the message.
    waiting: BTreeMap<Index, (ReplyTo, usize)>,
    /// The number of the last message that was sent to the other replicas.
    last_number: Index,
    output: Output,
}

impl StandIn {
    fn new(arguments: &Arguments) -> StandIn {
        let majority = env::var_os("COURSE_FLOOR").is_some_and(|mode| mode == "majority");
        let (leader, others) = arguments.voters.split_first().expect("a replica is one of its voters");
        let needed = if majority { arguments.voters.len() / 2 } else { 0 };
        StandIn {
            me: arguments.id,
            echoes: others[..needed].to_vec(),
            values: BTreeMap::new(),
            waiting: BTreeMap::new(),
            last_number: Index(0),
            output: Output {
                leader: Some(if majority { *leader } else { arguments.id }),
                ..Output::default()
            },
        }
    }

    /// Handles a request of a client.
    fn request(&mut self, reply_to: ReplyTo, batch: &Batch) {
        let invocation = batch.commands().next().expect("a course client sends one command");
        let args = invocation.arguments();
        let response = match (invocation.command.name, &args[..]) {
            // The adapter sends this as a redirect.
            _ if self.output.leader != Some(self.me) => Response::Overwritten,
            ("get", [key]) => Response::Done(vec![
                self.values.get(&Key::new(key)).cloned().map_or(Value::Nil, Value::Bytes),
            ]),
            ("set", [key, value]) => {
                self.values.insert(Key::new(key), Bytes::from(*value));
                if !self.echoes.is_empty() {
                    return self.replicate(reply_to, value);
                }
                Response::Done(vec![Value::Okay])
            }
            other => unreachable!("no course client asks for {other:?}"),
        };
        self.output.replies.push(Reply { reply_to, response });
    }

    /// Sends the value of a put to the other replicas. The reply follows when they have returned the message.
    fn replicate(&mut self, reply_to: ReplyTo, value: &[u8]) {
        self.last_number = self.last_number.next();
        self.waiting.insert(self.last_number, (reply_to, self.echoes.len()));
        for to in self.echoes.clone() {
            let header = LeaderHeader { stamp: MessageStamp::default(), priority: 0 };
            let previous = Position { term: Term(1), index: self.last_number };
            let entries = vec![Entry { term: Term(1), payload: Payload::Command(value.into()) }];
            self.send(to, Message::Append { header, previous, entries, commit: self.last_number });
        }
    }

    /// Handles a message of another replica: returns it to the leader or, on the leader, counts it as
    /// returned.
    fn peer(&mut self, envelope: &Envelope) {
        match &envelope.message {
            Message::Append { header, previous, .. } => {
                let outcome = AppendOutcome::Matched(previous.index);
                self.send(envelope.from, Message::AppendReply { stamp: header.stamp, outcome });
            }
            Message::AppendReply { outcome: AppendOutcome::Matched(index), .. } => {
                self.count_returned(*index);
            }
            _ => {}
        }
    }

    /// Counts a returned message, and replies to the client after the last one.
    fn count_returned(&mut self, index: Index) {
        let Some((_, missing)) = self.waiting.get_mut(&index) else { return };
        *missing -= 1;
        if *missing == 0 {
            let (reply_to, _) = self.waiting.remove(&index).expect("the put is waiting");
            self.output.replies.push(Reply { reply_to, response: Response::Done(vec![Value::Okay]) });
        }
    }

    fn send(&mut self, to: NodeId, message: Message) {
        self.output.peers.push(Envelope { from: self.me, to, term: Term(1), message });
    }
}
