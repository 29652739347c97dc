//! A small HTTP client for the etcd API.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::Value;

/// A connection that is used for several requests.
pub struct Connection(BufReader<TcpStream>);

/// A response whose body is a stream of messages.
pub struct Messages(BufReader<TcpStream>);

impl Connection {
    /// Connects to a port of this machine. `has_delay`: whether a small packet waits until the one before is
    /// acknowledged (Nagle's algorithm).
    pub fn open(port: u16, has_delay: bool) -> Connection {
        let stream = TcpStream::connect(("127.0.0.1", port)).expect("the port is open");
        stream.set_nodelay(!has_delay).expect("an open connection");
        stream.set_read_timeout(Some(Duration::from_secs(60))).expect("a valid timeout");
        Connection(BufReader::new(stream))
    }

    /// Sends a request like many clients: head and body separately.
    pub fn send(&mut self, path: &str, headers: &str, body: &[u8]) {
        let head = format!(
            "POST {path} HTTP/1.1\r\nHost: localhost\r\n{headers}Content-Length: {}\r\n\r\n",
            body.len()
        );
        self.0.get_mut().write_all(head.as_bytes()).expect("the server reads");
        self.0.get_mut().write_all(body).expect("the server reads");
    }

    /// The status and the body of the response to a request.
    pub fn exchange(&mut self, path: &str, headers: &str, body: &[u8]) -> (u16, Vec<u8>) {
        self.send(path, headers, body);
        self.response()
    }

    /// The status of the response to a GET request.
    pub fn get(&mut self, path: &str) -> u16 {
        let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
        self.0.get_mut().write_all(request.as_bytes()).expect("the server reads");
        self.response().0
    }

    fn response(&mut self) -> (u16, Vec<u8>) {
        let (status, length) = read_head(&mut self.0);
        let mut body = Vec::new();
        match length {
            Some(length) => {
                body.resize(length, 0);
                self.0.read_exact(&mut body).expect("a body");
            }
            None => while read_chunk(&mut self.0, &mut body) {},
        }
        (status, body)
    }

    /// The status and the response to a call.
    pub fn call(&mut self, path: &str, request: &Value) -> (u16, Value) {
        let (status, body) = self.exchange(path, "", request.to_string().as_bytes());
        (status, serde_json::from_slice(&body).unwrap_or_default())
    }

    /// The response to a call that succeeds.
    pub fn done(&mut self, path: &str, request: &Value) -> Value {
        let (status, response) = self.call(path, request);
        assert_eq!(status, 200, "{path} {request}: {response}");
        response
    }

    /// The messages of a stream that a call begins.
    pub fn stream(mut self, path: &str, request: &Value) -> Messages {
        self.send(path, "", request.to_string().as_bytes());
        assert_eq!(read_head(&mut self.0), (200, None), "{path} {request}");
        Messages(self.0)
    }
}

impl Iterator for Messages {
    type Item = Value;

    /// Waits for the next message. `None`: the stream has ended.
    fn next(&mut self) -> Option<Value> {
        let mut bytes = Vec::new();
        // A line end can be a chunk of its own.
        while bytes.trim_ascii().is_empty() {
            if !read_chunk(&mut self.0, &mut bytes) {
                return None;
            }
        }
        Some(serde_json::from_slice(&bytes).expect("JSON"))
    }
}

/// The status of a response, and the length of its body. `None`: it consists of chunks.
fn read_head(stream: &mut BufReader<TcpStream>) -> (u16, Option<usize>) {
    let mut lines = std::iter::from_fn(|| {
        let mut line = String::new();
        stream.read_line(&mut line).expect("a response");
        Some(line.trim_end().to_owned()).filter(|line| !line.is_empty())
    });
    let status = lines.next().and_then(|line| line.get(9..12)?.parse().ok()).unwrap_or_default();
    let fields: Vec<String> = lines.collect();
    let length = fields.iter().find_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok());
    (status, length)
}

/// Appends the next chunk. Returns whether it was not the last one.
fn read_chunk(stream: &mut BufReader<TcpStream>, body: &mut Vec<u8>) -> bool {
    let mut line = String::new();
    stream.read_line(&mut line).expect("a chunk");
    let length = usize::from_str_radix(line.trim_end(), 16).expect("the length of a chunk");
    if length == 0 {
        // Further fields may follow.
        while line.trim_end() != "" {
            line.clear();
            stream.read_line(&mut line).expect("the end of the body");
        }
        return false;
    }
    let start = body.len();
    body.resize(start + length + 2, 0);
    stream.read_exact(&mut body[start..]).expect("a chunk");
    body.truncate(start + length);
    true
}
