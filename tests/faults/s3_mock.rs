//! A small S3 server with faults, for the tests that need no real one. It has the bucket `b`.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;

/// The number of objects in a page of a list.
const PAGE: usize = 2;

#[derive(Default)]
pub(super) struct State {
    pub(super) objects: BTreeMap<String, Vec<u8>>,
    /// Requests whose method and key begin and end like this are denied. The key of a list is empty.
    pub(super) denied: Option<(&'static str, &'static str)>,
    /// Every fifth request gets the status 503, and downloads break in their middle.
    pub(super) is_flaky: bool,
    pub(super) requests: usize,
}

pub(super) struct Mock {
    pub(super) endpoint: String,
    state: Arc<Mutex<State>>,
}

impl Mock {
    pub(super) fn start() -> Mock {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock =
            Mock { endpoint: format!("http://{}", listener.local_addr().unwrap()), state: Arc::default() };
        let state = Arc::clone(&mock.state);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                // Clients are killed in the middle of requests.
                let _ = serve(&stream, &state);
            }
        });
        mock
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }
}

fn decode(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap().as_bytes().to_vec();
    for part in parts {
        bytes.push(u8::from_str_radix(&part[..2], 16).unwrap());
        bytes.extend(part[2..].bytes());
    }
    String::from_utf8(bytes).unwrap()
}

fn error(status: u16, code: &str) -> (u16, Vec<u8>) {
    (status, format!("<Error><Code>{code}</Code><Message>mock</Message></Error>").into())
}

/// Answers one request.
fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let head: Vec<String> =
        (&mut reader).lines().map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
    let Some((method, rest)) = head.first().and_then(|line| line.split_once(" /b/")) else { return Ok(()) };
    let (key, query) = rest.trim_end_matches(" HTTP/1.1").split_once('?').unwrap();
    let number = |name| head.iter().find_map(|it| it.strip_prefix(name)?.trim_end_matches('-').parse().ok());
    let (key, offset) = (decode(key), number("range: bytes=").unwrap_or(0));
    let mut body = vec![0; number("content-length: ").unwrap_or(0)];
    reader.read_exact(&mut body)?;
    let mut state = state.lock().unwrap();
    state.requests += 1;
    let tag = crc32c::crc32c(state.objects.get(&key).unwrap_or(&body));
    let (status, body) = match method {
        _ if state.denied.is_some_and(|(it, end)| it == method && key.ends_with(end)) => {
            error(403, "AccessDenied")
        }
        _ if state.is_flaky && state.requests.is_multiple_of(5) => error(503, "SlowDown"),
        "GET" if key.is_empty() => (200, list(&state, query).into()),
        "GET" => state.objects.get(&key).map_or(error(404, "NoSuchKey"), |bytes| {
            (if offset > 0 { 206 } else { 200 }, bytes[offset..].to_vec())
        }),
        "PUT" => {
            state.objects.insert(key.clone(), body);
            (200, Vec::new())
        }
        "DELETE" => {
            state.objects.remove(&key);
            (204, Vec::new())
        }
        _ => error(501, "NotImplemented"),
    };
    let is_cut = state.is_flaky && status == 200 && !key.is_empty();
    let length = body.len();
    write!(
        stream,
        "HTTP/1.1 {status} X\r\nconnection: close\r\netag: {tag}\r\ncontent-length: {length}\r\n\r\n"
    )?;
    stream.write_all(&body[..if is_cut { length / 2 } else { length }])
}

/// Ignores the delimiter, so the client must leave out deeper objects.
fn list(state: &State, query: &str) -> String {
    let value = |name| query.split('&').find_map(|it| it.strip_prefix(name)).map(decode);
    let after = value("continuation-token=").or_else(|| value("start-after=")).unwrap_or_default();
    let prefix = value("prefix=").unwrap();
    let mut found = state.objects.iter().filter(|(key, _)| key.starts_with(&prefix) && **key > after);
    let (mut text, mut last) = (String::new(), String::new());
    for (key, bytes) in found.by_ref().take(PAGE) {
        last = key.replace('&', "&amp;").replace('<', "&lt;");
        let (size, tag) = (bytes.len(), crc32c::crc32c(bytes));
        text += &format!("<Contents><Key>{last}</Key><Size>{size}</Size><ETag>{tag}</ETag></Contents>");
    }
    let has_more = found.next().is_some();
    format!(
        "<ListBucketResult>{text}<IsTruncated>{has_more}</IsTruncated>\
         <NextContinuationToken>{last}</NextContinuationToken></ListBucketResult>"
    )
}
