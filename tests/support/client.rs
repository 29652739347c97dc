//! A small Redis client that waits for each reply, and can send any bytes.

use std::fmt;
use std::io::{self, BufRead, BufReader, Error, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

/// Longer than the request timeout of every node.
const TIMEOUT: Duration = Duration::from_secs(60);

/// How long a command is repeated.
const REPEATING: Duration = Duration::from_secs(30);

#[derive(Clone, PartialEq, Eq)]
pub enum Reply {
    Status(String),
    Error(String),
    Integer(i64),
    Bulk(Vec<u8>),
    Nil,
    /// An array, or a push message of RESP3.
    Array(Vec<Reply>),
    Set(Vec<Reply>),
    /// Keys and values in turn.
    Map(Vec<Reply>),
    Double(String),
}

impl fmt::Debug for Reply {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reply::Status(text) | Reply::Double(text) => formatter.write_str(text),
            Reply::Error(text) => write!(formatter, "error {text:?}"),
            Reply::Integer(number) => number.fmt(formatter),
            Reply::Bulk(bytes) => write!(formatter, "\"{}\"", bytes.escape_ascii()),
            Reply::Nil => formatter.write_str("nil"),
            Reply::Array(elements) => formatter.debug_list().entries(elements).finish(),
            Reply::Set(elements) | Reply::Map(elements) => formatter.debug_set().entries(elements).finish(),
        }
    }
}

impl Reply {
    pub fn ok() -> Reply {
        Reply::Status("OK".to_owned())
    }

    pub fn bulk(bytes: impl AsRef<[u8]>) -> Reply {
        Reply::Bulk(bytes.as_ref().to_vec())
    }

    /// The text of a string. Panics for other replies.
    pub fn text(&self) -> String {
        let Reply::Bulk(bytes) = self else { panic!("{self:?} is not a string") };
        String::from_utf8_lossy(bytes).into_owned()
    }

    pub fn is_error(&self, beginning: &str) -> bool {
        matches!(self, Reply::Error(text) if text.starts_with(beginning))
    }
}

/// Whether a command failed only for the moment, and can be repeated without another effect than once.
pub fn may_repeat<W: AsRef<[u8]>>(words: &[W], reply: &Reply) -> bool {
    // Repeating these commands has no further effect.
    let name = words[0].as_ref();
    let is_plain_write = name == b"SET" && words.len() == 3
        || [&b"SETBIT"[..], b"CONFIG", b"FLUSHALL"].contains(&name)
        || name == b"ACL" && words[1].as_ref() == b"SETUSER";
    // A new leader changes no members until it has committed an entry.
    let is_early = matches!(reply, Reply::Error(text) if text.ends_with("is in progress, try again"));
    is_early
        || reply.is_error("TRYAGAIN")
        || reply.is_error("CLUSTERDOWN")
        || reply.is_error("LOADING nothing was done")
        || is_plain_write && reply.is_error("UNCERTAIN")
}

pub struct Client(BufReader<UnixStream>);

impl Client {
    pub fn connect(path: &Path) -> io::Result<Client> {
        Client::connect_with_timeout(path, TIMEOUT)
    }

    /// `timeout` applies to each read and write. After an error, the connection must not be used any more.
    pub fn connect_with_timeout(path: &Path, timeout: Duration) -> io::Result<Client> {
        let stream = UnixStream::connect(path)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        Ok(Client(BufReader::new(stream)))
    }

    /// Sends a command and waits for its reply.
    pub fn request<W: AsRef<[u8]>>(&mut self, words: &[W]) -> io::Result<Reply> {
        self.send(&command(words))?;
        self.read_reply()
    }

    /// Like `request`, but panics if the connection fails.
    pub fn run_once<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Reply {
        self.request(words).expect("the node answers")
    }

    /// Like `run_once`, but a command that had no effect because of a slow disk or an election is repeated.
    pub fn run<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Reply {
        let give_up = Instant::now() + REPEATING;
        loop {
            let reply = self.run_once(words);
            if !may_repeat(words, &reply) || Instant::now() > give_up {
                return reply;
            }
            thread::sleep(Duration::from_millis(50));
        }
    }

    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.get_mut().write_all(bytes)
    }

    pub fn read_reply(&mut self) -> io::Result<Reply> {
        read_reply(&mut self.0)
    }

    /// Waits for more input, and returns whether it begins with a push message of RESP3.
    pub fn is_push_next(&mut self) -> io::Result<bool> {
        Ok(self.0.fill_buf()?.starts_with(b">"))
    }

    /// Whether the node closes the connection, possibly after further replies.
    pub fn is_closed(&mut self) -> bool {
        let mut rest = Vec::new();
        match self.0.read_to_end(&mut rest) {
            Ok(_) => true,
            Err(error) => error.kind() == ErrorKind::ConnectionReset,
        }
    }

    pub fn stream(&self) -> &UnixStream {
        self.0.get_ref()
    }
}

/// Reads a reply of RESP2 or RESP3. Anything else is an error of the kind `InvalidData`.
pub fn read_reply(input: &mut impl BufRead) -> io::Result<Reply> {
    let mut line = Vec::new();
    input.read_until(b'\n', &mut line)?;
    let line = String::from_utf8_lossy(&line);
    let invalid = || Error::new(ErrorKind::InvalidData, format!("not a reply: {line:?}"));
    let line = line.strip_suffix('\n').ok_or(ErrorKind::UnexpectedEof)?;
    let (kind, rest) =
        line.strip_suffix('\r').and_then(|line| line.split_at_checked(1)).ok_or_else(invalid)?;
    let number = || rest.parse::<i64>().map_err(|_| invalid());
    let mut elements = |count| (0..count).map(|_| read_reply(input)).collect::<io::Result<Vec<_>>>();
    Ok(match kind {
        "+" => Reply::Status(rest.to_owned()),
        "-" => Reply::Error(rest.to_owned()),
        ":" => Reply::Integer(number()?),
        "," => Reply::Double(rest.to_owned()),
        "_" => Reply::Nil,
        "$" | "*" if number()? < 0 => Reply::Nil,
        "*" | ">" => Reply::Array(elements(number()?)?),
        "~" => Reply::Set(elements(number()?)?),
        "%" => Reply::Map(elements(2 * number()?)?),
        // A verbatim string keeps its prefix, such as `txt:`.
        "$" | "=" => {
            let mut bytes = vec![0; usize::try_from(number()?).expect("not negative") + 2];
            input.read_exact(&mut bytes)?;
            bytes.truncate(bytes.len() - 2);
            Reply::Bulk(bytes)
        }
        _ => return Err(invalid()),
    })
}

/// An encoded command.
pub fn command<W: AsRef<[u8]>>(words: &[W]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words.iter().map(AsRef::as_ref) {
        bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        bytes.extend_from_slice(word);
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}
