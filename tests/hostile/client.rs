//! The client port: parses requests, finds their commands, and executes them in a store.

use std::assert_matches;

use quorate_base::codec;
use quorate_base::limits::{RESP_LINE_BYTES_MAX, RESP_REQUEST_BYTES_MAX, RESP_SPANS_KEPT_MAX};
use quorate_client::{Reply, read_reply};
use quorate_commands::{Batch, COMMANDS, Call, ClientState, NodeInfo, Run, Words};
use quorate_wire::resp::{Bounds, OwnedRequest, Protocol, ProtocolError, ReplyWriter, RequestParser};

use super::pieces::Pieces;
use super::verdict::Verdict;
use super::weigh::weigh;

/// Memory of a parser per byte of input: the positions of arguments take less than four bytes for each, and
/// twice as much while the list grows. In addition there is what it keeps between requests.
const MEMORY_PER_BYTE: u64 = 6;
const MEMORY_MORE: u64 = 64 * RESP_SPANS_KEPT_MAX as u64;

/// The result of parsing a stream.
#[derive(Debug, PartialEq)]
struct Received {
    requests: Vec<OwnedRequest>,
    refused: Option<ProtocolError>,
    /// Requests that were too large.
    oversized: usize,
    /// The number of unused bytes. Irrelevant after an error.
    left: usize,
}

/// A parser and its memory usage.
struct Held {
    parser: RequestParser,
    now: i64,
    peak: u64,
}

/// Parses a stream. Also returns the parser's peak memory usage.
fn receive(pieces: Pieces<'_>, bounds: &Bounds) -> (Received, u64) {
    let mut held = Held { parser: RequestParser::new(), now: 0, peak: 0 };
    let (mut buffer, mut requests, mut oversized) = (Vec::new(), Vec::new(), 0);
    for piece in pieces {
        buffer.extend_from_slice(piece);
        let mut used = 0;
        loop {
            let before = used;
            match held.parse(&buffer[used..], bounds) {
                Ok((count, request, is_oversized)) => {
                    used += count;
                    assert!(used <= buffer.len(), "no more bytes are used than exist");
                    if is_oversized {
                        oversized += 1;
                        continue;
                    }
                    let Some(request) = request else { break };
                    assert!(used > before, "a request without input");
                    requests.push(request);
                }
                Err(error) => {
                    assert_eq!(
                        held.parse(&buffer[used..], bounds).map(|(used, ..)| used),
                        Err(error),
                        "the same bytes lead to the same error again"
                    );
                    return (Received { requests, refused: Some(error), oversized, left: 0 }, held.peak);
                }
            }
        }
        buffer.drain(..used);
        let waiting_max = bounds.request_bytes_max + RESP_LINE_BYTES_MAX;
        assert!(buffer.len() <= waiting_max, "{} bytes wait for their request to be whole", buffer.len());
    }
    (Received { requests, refused: None, oversized, left: buffer.len() }, held.peak)
}

impl Held {
    fn parse(
        &mut self,
        bytes: &[u8],
        bounds: &Bounds,
    ) -> Result<(usize, Option<OwnedRequest>, bool), ProtocolError> {
        let (parsed, weight) = weigh(|| self.parser.parse(bytes, bounds));
        let most = u64::try_from(self.now).expect("nothing is returned twice") + weight.peak;
        self.peak = self.peak.max(most);
        self.now += weight.kept;
        let step = parsed?;
        Ok((step.used, step.request.map(|request| request.to_owned()), step.oversized.is_some()))
    }
}

/// Varies the limits, so that small ones are often exceeded.
fn bounds(input: &[u8]) -> Bounds {
    match input.len() % 4 {
        0 => Bounds { bulk_bytes_max: 40, request_bytes_max: 150, authenticated: true },
        1 => Bounds { authenticated: false, ..Bounds::default() },
        _ => Bounds::default(),
    }
}

/// Parses and executes input of the client port.
pub(crate) fn check(input: &[u8]) -> Verdict {
    let bounds = bounds(input);
    let (whole, peak) = receive(Pieces::whole(input), &bounds);
    let (cut, peak_cut) = receive(Pieces::cut(input), &bounds);
    assert_eq!(cut, whole, "it makes a difference how the stream is cut");
    for request in &whole.requests {
        execute(request);
    }
    if let Some(error) = whole.refused {
        check_answer(|writer| error.write(writer));
    }
    let decoded = whole.requests.len() as u64;
    Verdict { decoded, peak: peak.max(peak_cut) }.bounded(input, MEMORY_PER_BYTE, MEMORY_MORE)
}

/// Executes a request like a node.
fn execute(request: &OwnedRequest) {
    let words = Words::new(request.view().iter());
    let command = match quorate_commands::find(&words) {
        Ok(command) => command,
        Err(error) => return check_answer(|writer| writer.error(&error.0)),
    };
    if let Some(keys) = command.keys.find(&words) {
        assert!(keys.len() < words.len(), "a request has fewer keys than words");
    }
    match command.run {
        Run::Read(_)
        | Run::Write(_)
        | Run::WriteDatabases(_)
        | Run::ReadUsers(_)
        | Run::WriteUsers(_)
        | Run::Transaction
        | Run::WriteStore(_)
        | Run::ReadStore(_)
        | Run::Script { .. }
        | Run::LoadScript
        | Run::Block
        | Run::CountReplicas
        | Run::Lease
        | Run::ReadGuarded(_)
        | Run::WriteGuarded(..)
        | Run::Publish { .. } => {
            let mut batch = Batch::default();
            if let Err(error) = batch.push(command, command.arguments(&words)) {
                return check_answer(|writer| writer.error(&error.0));
            }
            assert_eq!(codec::decode::<Batch>(&codec::encode(&batch)).as_ref(), Ok(&batch));
        }
        Run::Local(run) | Run::Subscription(run) => {
            let protocol = if words.len().is_multiple_of(2) { Protocol::Resp2 } else { Protocol::Resp3 };
            let mut buffer = Vec::new();
            let (client, node) = (&mut ClientState::new(1, ""), &NodeInfo::default());
            run(&mut Call {
                words: &words,
                client,
                node,
                reply: &mut ReplyWriter::new(&mut buffer, protocol),
            });
            assert!(buffer.ends_with(b"\r\n"), "{} gets a reply", command.name);
        }
        Run::Special(_) => {}
    }
}

/// Checks that a reply is a single error.
fn check_answer(write: impl Fn(&mut ReplyWriter<'_>)) {
    let mut buffer = Vec::new();
    write(&mut ReplyWriter::new(&mut buffer, Protocol::Resp2));
    let mut rest = &buffer[..];
    let reply = read_reply(&mut rest);
    assert_matches!(reply, Ok(Reply::Error(_)), "{reply:?} to {}", buffer.escape_ascii());
    assert!(rest.is_empty(), "more than one reply: {}", buffer.escape_ascii());
}

/// Pipelines with every command in several forms, and some inline commands.
pub(crate) fn corpus() -> Vec<Vec<u8>> {
    let requests: Vec<Vec<u8>> = COMMANDS
        .iter()
        .flat_map(|spec| {
            let words = usize::try_from(spec.arity.unsigned_abs()).expect("a small number");
            [words, words + 1, words + 4].map(|words| of_command(spec.name, words))
        })
        .chain(REAL.iter().map(|line| array(&line.split(' ').collect::<Vec<_>>())))
        .chain(TYPED.iter().map(|line| format!("{line}\r\n").into_bytes()))
        .chain([array(&["SET", "long", &"x".repeat(3_000)]), array(&["MGET"; 60]), array::<&str>(&[])])
        .collect();
    let lengths = [1, 2, 1, 5].into_iter().cycle();
    let (mut rest, mut pipelines) = (&requests[..], Vec::new());
    for length in lengths {
        let (pipeline, after) = rest.split_at(length.min(rest.len()));
        pipelines.push(pipeline.concat());
        rest = after;
        if rest.is_empty() {
            break;
        }
    }
    assert!(pipelines.iter().all(|pipeline| pipeline.len() < RESP_REQUEST_BYTES_MAX));
    pipelines
}

/// A request with this command and number of words. The words are numbers, which are valid keys, values and
/// counts.
fn of_command(name: &str, words: usize) -> Vec<u8> {
    let mut request: Vec<&str> = name.split('|').collect();
    while request.len() < words {
        request.push(["1", "2", "key", "10"][request.len() % 4]);
    }
    array(&request)
}

fn array<W: AsRef<[u8]>>(words: &[W]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words.iter().map(AsRef::as_ref) {
        bytes.extend(format!("${}\r\n", word.len()).bytes());
        bytes.extend(word);
        bytes.extend(b"\r\n");
    }
    bytes
}

/// Requests with valid options.
const REAL: [&str; 20] = [
    "SET key value NX EX 100",
    "SET key value XX KEEPTTL GET",
    "SET key value PXAT 1700000000000",
    "SET key value IFEQ other",
    "SET key value IFDNE 0123456789abcdef",
    "MSET a 1 b 2 c 3",
    "MSETEX 2 a 1 b 2 NX EX 10",
    "DELEX key IFNE value",
    "EXPIRE key 100 GT",
    "GETEX key PERSIST",
    "INCRBYFLOAT key 1.5e3",
    "SETRANGE key 1048575 x",
    "SCAN 0 MATCH user:[a-c]* COUNT 100 TYPE string",
    "COPY a b DB 0 REPLACE",
    "HELLO 3 AUTH default x SETNAME me",
    "CLIENT SETINFO LIB-NAME x",
    "ONCE token SET key value",
    "WATCH a b c",
    "COMMAND GETKEYSANDFLAGS MSET a 1 b 2",
    "COMMAND LIST FILTERBY PATTERN get*",
];

/// Inline commands.
const TYPED: [&str; 8] = [
    "PING",
    "set key \"a quoted \\x41\\n value\"",
    "get 'single \\' quoted'",
    "",
    "   \t ",
    "mset a \"\" b ''",
    "echo \"\\\"\\\\\\a\\b\\t\"",
    "COMMAND DOCS get",
];
