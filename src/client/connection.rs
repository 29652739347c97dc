//! A blocking client for the Redis protocol.
//!
//! The client never repeats a request: after a lost connection it is unknown whether the request was
//! executed, and the caller decides what to do.

use std::env::VarError;
use std::fmt;
use std::io::{
    BufRead, BufReader, Read, Write, {self},
};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use quorate_base::limits::LIST_DEPTH_MAX;
use quorate_console::CONNECT_VARIABLE;
use quorate_net::{Address, Endpoint, TlsConnector};
use quorate_wire::resp::errors::ErrorKind;
use quorate_wire::resp::{Protocol, ReplyWriter};

use crate::config_file::ConfigFile;
use crate::login::DEFAULT_USER;
use crate::value::{Value, read_value};
use crate::{Access, Login};

/// The address of a node with default settings.
pub const ADDRESS_DEFAULT: &str = "tcp:127.0.0.1:6379";

/// Parses addresses that are separated by commas.
pub fn parse_addresses(text: &str) -> Result<Vec<Address>, String> {
    text.split(',').map(|address| address.trim().parse()).collect()
}

/// Whether two addresses name the same port in the same way, or lead to the same socket.
pub fn is_same_address(one: &Address, other: &Address) -> bool {
    match (one, other) {
        (Address::Tcp(one), Address::Tcp(other)) | (Address::Tls(one), Address::Tls(other)) => {
            (one.host(), one.port()) == (other.host(), other.port())
                || one.sockets().any(|socket| other.sockets().any(|it| it == socket))
        }
        _ => one == other,
    }
}

/// The addresses of the nodes for a command without `--connect`: those in the variable, else those in
/// `client.toml`.
pub fn default_addresses() -> Result<Vec<Address>, String> {
    match std::env::var(CONNECT_VARIABLE) {
        Ok(text) if !text.trim().is_empty() => {
            parse_addresses(&text).map_err(|error| format!("{CONNECT_VARIABLE}: {error}"))
        }
        Ok(_) | Err(VarError::NotPresent) => match ConfigFile::read()?.connect {
            addresses if addresses.is_empty() => parse_addresses(ADDRESS_DEFAULT),
            mut addresses => {
                // `Client::open` reports a host that cannot be looked up.
                addresses.iter_mut().for_each(|address| drop(address.resolve()));
                Ok(addresses)
            }
        },
        Err(VarError::NotUnicode(_)) => Err(format!("{CONNECT_VARIABLE} is not UTF-8")),
    }
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Longest accepted bulk string in bytes, as in Redis.
const BULK_BYTES_MAX: u64 = 512 << 20;

/// Longest accepted line in bytes. Errors may quote a part of the request.
const LINE_BYTES_MAX: u64 = 64 << 10;

/// A reply in RESP2.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reply {
    /// A simple string.
    Status(Vec<u8>),
    /// An error that starts with its code.
    Error(Vec<u8>),
    /// An integer.
    Integer(i64),
    /// A bulk string.
    Bulk(Vec<u8>),
    /// A null bulk string or null array.
    Nil,
    /// An array.
    Array(Vec<Reply>),
}

impl Reply {
    /// The text of a simple or bulk string.
    pub fn text(&self) -> Option<String> {
        match self {
            Reply::Status(bytes) | Reply::Bulk(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
            _ => None,
        }
    }

    /// Whether the server has replied with an error.
    pub fn is_error(&self) -> bool {
        self.error().is_some()
    }

    /// The text of an error.
    pub fn error(&self) -> Option<&[u8]> {
        if let Reply::Error(error) = self { Some(error) } else { None }
    }
}

/// A connection to a server.
pub struct Client {
    stream: BufReader<Box<dyn Socket>>,
}

/// A blocking connection, with or without TLS.
pub trait Socket: Read + Write + Send {}
impl<S: Read + Write + Send> Socket for S {}

impl Client {
    /// Connects and authenticates. `timeout` applies to each read and write; `None` waits forever.
    pub fn connect(address: &Address, access: &Access, timeout: Option<Duration>) -> io::Result<Client> {
        let mut client = Client::open(address, &access.tls, timeout)?;
        if let Some(login) = &access.login
            && let Reply::Error(error) = client.authenticate(login)?
        {
            return Err(io::Error::other(String::from_utf8_lossy(&error).into_owned()));
        }
        Ok(client)
    }

    /// Sends `AUTH` and returns the last reply, which can be an error. After `WRONGPASS`, tries again without
    /// the spaces or byte order mark that an editor may have added to the password.
    pub fn authenticate(&mut self, login: &Login) -> io::Result<Reply> {
        let is_error = |reply: &Reply, kind| reply.error().and_then(ErrorKind::of) == Some(kind);
        let reply = self.request(&login.command())?;
        // Redis before version 6 has no users. Its command AUTH accepts only a password.
        if login.user == DEFAULT_USER && is_error(&reply, ErrorKind::WrongArity) {
            return self.request(&[&b"AUTH"[..], &login.password.0[..]]);
        }
        match login.trimmed() {
            Some(trimmed) if is_error(&reply, ErrorKind::WrongPassword) => self.request(&trimmed.command()),
            _ => Ok(reply),
        }
    }

    /// Connects without authentication.
    pub fn open(address: &Address, tls: &TlsConnector, timeout: Option<Duration>) -> io::Result<Client> {
        let mut address = address.clone();
        address.resolve().map_err(io::Error::other)?;
        let socket: Box<dyn Socket> = match &address {
            Address::Unix(path) => {
                let stream = UnixStream::connect(path)?;
                stream.set_write_timeout(timeout)?;
                stream.set_read_timeout(timeout)?;
                Box::new(stream)
            }
            Address::Tcp(endpoint) => Box::new(connect_tcp(endpoint, timeout)?),
            Address::Tls(endpoint) => {
                let stream = connect_tcp(endpoint, timeout)?;
                let mut stream = tls.connect(stream, endpoint.host())?;
                // The socket blocks, so an incomplete handshake means that its timeout has expired.
                if !stream.handshake()? {
                    return Err(io::ErrorKind::TimedOut.into());
                }
                Box::new(stream)
            }
        };
        Ok(Client { stream: BufReader::new(socket) })
    }

    /// Returns the socket, for a caller that continues with HTTP or the replication protocol of Redis. Bytes
    /// in the read buffer are lost.
    pub fn into_stream(self) -> Box<dyn Socket> {
        self.stream.into_inner()
    }

    /// Sends requests that are already encoded.
    pub fn send(&mut self, requests: &[u8]) -> io::Result<()> {
        self.stream.get_mut().write_all(requests)
    }

    /// Waits for a reply or a message. Unlike the other functions, this one also accepts RESP3.
    pub fn receive(&mut self) -> io::Result<Value> {
        read_value(&mut self.stream, 0)
    }

    /// Sends a request and waits for the reply.
    pub fn request<W: AsRef<[u8]>>(&mut self, words: &[W]) -> io::Result<Reply> {
        self.stream.get_mut().write_all(&encode(words))?;
        read_reply(&mut self.stream)
    }

    /// Sends `count` requests that are already encoded, and returns their replies. `quorate import` builds
    /// such a buffer once, and sends it again after a lost connection.
    ///
    /// Unlike `pipeline`, this writes everything before it reads. So the caller must send only requests with
    /// short replies: if unread replies filled the connection, both sides could wait for each other.
    pub fn exchange(&mut self, requests: &[u8], count: usize) -> io::Result<Vec<Reply>> {
        self.stream.get_mut().write_all(requests)?;
        (0..count).map(|_| read_reply(&mut self.stream)).collect()
    }

    /// Encodes and sends requests, and returns their replies. The replies may be long: this reads them after
    /// each `PIPELINE_BYTES` of requests.
    pub fn pipeline<W: AsRef<[u8]>>(&mut self, requests: &[Vec<W>]) -> io::Result<Vec<Reply>> {
        let (mut replies, mut unsent) = (Vec::with_capacity(requests.len()), Vec::new());
        for (count, request) in (1..).zip(requests) {
            unsent.extend(encode(request));
            if unsent.len() >= PIPELINE_BYTES || count == requests.len() {
                self.stream.get_mut().write_all(&unsent)?;
                unsent.clear();
                while replies.len() < count {
                    replies.push(read_reply(&mut self.stream)?);
                }
            }
        }
        Ok(replies)
    }
}

/// After this number of bytes, a pipeline reads the replies before it sends more requests. If it sent more
/// than the connection can buffer, the client and the server could wait for each other.
const PIPELINE_BYTES: usize = 64 << 10;

/// Encodes a request, which is an array of bulk strings.
pub fn encode<W: AsRef<[u8]>>(words: &[W]) -> Vec<u8> {
    let mut request = Vec::new();
    let mut writer = ReplyWriter::new(&mut request, Protocol::default());
    writer.array(words.len());
    words.iter().for_each(|word| writer.bulk(word.as_ref()));
    request
}

fn connect_tcp(endpoint: &Endpoint, timeout: Option<Duration>) -> io::Result<TcpStream> {
    let connect_timeout = timeout.map_or(CONNECT_TIMEOUT, |timeout| timeout.min(CONNECT_TIMEOUT));
    let stream = endpoint.connect_blocking(connect_timeout)?;
    stream.set_nodelay(true)?;
    stream.set_write_timeout(timeout)?;
    stream.set_read_timeout(timeout)?;
    Ok(stream)
}

/// Describes bytes that are not a valid reply. As the cause of an [`io::Error`], it distinguishes this error
/// from those of TLS, which have the same kind.
#[derive(Debug)]
pub struct InvalidReply(&'static str);

impl fmt::Display for InvalidReply {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the node has sent {}", self.0)
    }
}

impl std::error::Error for InvalidReply {}

/// Reads a reply. Allocates memory only for bytes that have arrived.
///
/// # Errors
///
/// An error of the stream, or `InvalidData` if the bytes are not a valid reply.
pub fn read_reply(stream: &mut impl BufRead) -> io::Result<Reply> {
    read_nested(stream, 0)
}

/// Reads a reply that is inside of `depth` arrays.
fn read_nested(stream: &mut impl BufRead, depth: usize) -> io::Result<Reply> {
    let line = read_line(stream)?;
    let (reply_type, rest) = line.split_first().ok_or_else(|| invalid("an empty line"))?;
    match reply_type {
        b'+' => Ok(Reply::Status(rest.to_vec())),
        b'-' => Ok(Reply::Error(rest.to_vec())),
        b':' => Ok(Reply::Integer(number(rest)?)),
        b'$' => match u64::try_from(number(rest)?) {
            Err(_) => Ok(Reply::Nil),
            Ok(length) => read_bulk(stream, length).map(Reply::Bulk),
        },
        b'*' if depth > LIST_DEPTH_MAX => Err(invalid("arrays that are nested too deeply")),
        b'*' => match number(rest)? {
            ..0 => Ok(Reply::Nil),
            // This reserves no memory for `count` elements: a faulty server may announce too many.
            count => Ok(Reply::Array(
                (0..count).map(|_| read_nested(stream, depth + 1)).collect::<io::Result<_>>()?,
            )),
        },
        _ => Err(invalid("a line that is not a reply; is this a Redis port?")),
    }
}

/// Reads a line and removes its end.
pub(crate) fn read_line(stream: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    stream.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
    if line.is_empty() {
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the node has closed the connection"));
    }
    match line.strip_suffix(b"\r\n") {
        Some(line) => Ok(line.to_vec()),
        None => Err(invalid("an incomplete line")),
    }
}

pub(crate) fn read_bulk(stream: &mut impl BufRead, length: u64) -> io::Result<Vec<u8>> {
    if length > BULK_BYTES_MAX {
        return Err(invalid("a bulk string that is too long"));
    }
    let mut bytes = Vec::new();
    stream.by_ref().take(length + 2).read_to_end(&mut bytes)?;
    match bytes.strip_suffix(b"\r\n") {
        Some(text) if text.len() as u64 == length => Ok(text.to_vec()),
        _ => Err(invalid("an incomplete bulk string")),
    }
}

pub(crate) fn number(text: &[u8]) -> io::Result<i64> {
    quorate_wire::resp::number::parse_i64(text).ok_or_else(|| invalid("an invalid number"))
}

/// The error after an invalid reply. `what` describes the reply.
pub(crate) fn invalid(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, InvalidReply(what))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn read(bytes: &[u8]) -> io::Result<Reply> {
        read_reply(&mut &bytes[..])
    }

    #[test]
    fn every_type_of_reply_is_read() {
        let bytes = b"*7\r\n+OK\r\n-ERR no\r\n:-5\r\n$3\r\na\r\n\r\n$-1\r\n*-1\r\n*0\r\n";
        let expected = Reply::Array(vec![
            Reply::Status(b"OK".to_vec()),
            Reply::Error(b"ERR no".to_vec()),
            Reply::Integer(-5),
            Reply::Bulk(b"a\r\n".to_vec()),
            Reply::Nil,
            Reply::Nil,
            Reply::Array(Vec::new()),
        ]);
        assert_matches!(read(b"$3\r\na\r\n\r\n"), Ok(Reply::Bulk(text)) if text == b"a\r\n");
        assert_eq!(read(bytes).unwrap(), expected);
    }

    #[test]
    fn invalid_replies_are_errors() {
        let deep = "*1\r\n".repeat(100);
        for bytes in
            ["", "\r\n", "+OK", "$5\r\nab", "$5\r\nab\r\n", "$2\r\nabcd\r\n", ":x\r\n", "HTTP/1.1\r\n", &deep]
        {
            assert!(read(bytes.as_bytes()).is_err(), "{bytes:?}");
        }
        assert!(read(b"$99999999999999\r\n").is_err());
        assert!(read(b"*99999999999999\r\n:1\r\n").is_err());
    }
}
