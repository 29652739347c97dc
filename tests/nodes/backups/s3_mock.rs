//! A small S3 server with faults, for the tests that need no real one. It has the bucket `b`. It is also
//! STS, a metadata service, and a proxy that leads only to itself as `b.store.test`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;

use crate::helpers::network::Network;

/// The number of objects in a page of a list.
const PAGE: usize = 2;

#[derive(Default)]
pub(crate) struct State {
    pub(crate) objects: BTreeMap<String, Vec<u8>>,
    /// Requests whose method and key begin and end like this are denied. The key of a list is empty.
    pub(crate) denied: Option<(&'static str, &'static str)>,
    /// Every fifth request gets the status 503, and downloads break in their middle.
    pub(crate) is_flaky: bool,
    pub(crate) requests: usize,
    /// The only session token that is accepted, and that the services for credentials give out.
    pub(crate) session: Option<&'static str>,
    /// The token that these services demand.
    pub(crate) identity: &'static str,
    /// How many more requests STS refuses with `InvalidIdentityToken`, whatever their token is.
    pub(crate) identity_failures: usize,
    /// When their credentials expire.
    pub(crate) expiration: &'static str,
    /// How often they have given out credentials.
    pub(crate) grants: usize,
    /// The parts of the last upload.
    pub(crate) parts: Vec<Vec<u8>>,
}

pub(crate) struct Mock {
    pub(crate) endpoint: String,
    state: Arc<Mutex<State>>,
}

impl Mock {
    pub(crate) fn start() -> Mock {
        Mock::with_listener(TcpListener::bind("127.0.0.1:0").unwrap())
    }

    pub(crate) fn start_in(network: &Network) -> Mock {
        let namespace = File::open(network.option().trim_start_matches("--net=")).unwrap();
        let listen = move || {
            rustix::thread::move_into_link_name_space(namespace.as_fd(), None).unwrap();
            TcpListener::bind("127.0.0.1:0").unwrap()
        };
        Mock::with_listener(thread::spawn(listen).join().unwrap())
    }

    fn with_listener(listener: TcpListener) -> Mock {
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

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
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
    let words: Vec<&str> = head.iter().take(1).flat_map(|line| line.split(' ')).collect();
    let [method, target, _] = words[..] else { return Ok(()) };
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let object = path.strip_prefix("/b/").or_else(|| path.strip_prefix("http://b.store.test/"));
    let number = |name| head.iter().find_map(|it| it.strip_prefix(name)?.trim_end_matches('-').parse().ok());
    let (key, offset) = (decode(object.unwrap_or_default()), number("range: bytes=").unwrap_or(0));
    let mut body = vec![0; number("content-length: ").unwrap_or(0)];
    if head.iter().any(|line| line == "expect: 100-continue") {
        stream.write_all(b"HTTP/1.1 100 Continue\r\n\r\n")?;
    }
    reader.read_exact(&mut body)?;
    let mut state = state.lock().unwrap();
    state.requests += 1;
    let tag = crc32c::crc32c(state.objects.get(&key).unwrap_or(&body));
    let (status, body) = match method {
        _ if object.is_none() => grant(&mut state, &format!("{method} {path}"), &head, &body),
        _ if state.session.is_some_and(|it| !query.contains(&format!("Security-Token={it}&"))) => {
            error(400, "ExpiredToken")
        }
        _ if state.denied.is_some_and(|(it, end)| it == method && key.ends_with(end)) => {
            error(403, "AccessDenied")
        }
        _ if state.is_flaky && state.requests.is_multiple_of(5) => error(503, "SlowDown"),
        "GET" if key.is_empty() => (200, list(&state, query).into()),
        "GET" => state.objects.get(&key).map_or(error(404, "NoSuchKey"), |bytes| {
            (if offset > 0 { 206 } else { 200 }, bytes[offset..].to_vec())
        }),
        "POST" | "PUT" if query.contains("upload") => upload(&mut state, &key, query, body),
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

/// Answers a request of an upload in parts.
fn upload(state: &mut State, key: &str, query: &str, body: Vec<u8>) -> (u16, Vec<u8>) {
    let text = if query.contains("partNumber=") {
        state.parts.push(body);
        ""
    } else if query.contains("uploadId=") {
        state.objects.insert(key.to_owned(), state.parts.concat());
        "<CompleteMultipartUploadResult/>"
    } else {
        state.parts.clear();
        "<InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>"
    };
    (200, text.into())
}

/// Answers a request for credentials.
fn grant(state: &mut State, request: &str, head: &[String], body: &[u8]) -> (u16, Vec<u8>) {
    if request == "POST /" && state.identity_failures > 0 {
        state.identity_failures -= 1;
        return error(400, "InvalidIdentityToken");
    }

    let (session, State { identity, expiration, .. }) = (state.session.unwrap_or_default(), &*state);
    let has = |header: &str| head.contains(&format!("{header}: {identity}"));
    let form: Vec<String> = String::from_utf8_lossy(body).split('&').map(decode).collect();
    let json = serde_json::json!({
        "AccessKeyId": "k", "SecretAccessKey": "se/cr+et", "Token": session, "Expiration": expiration
    });
    let role = request.strip_prefix("GET /latest/meta-data/iam/security-credentials/");
    let text = match (request, role.filter(|_| has("x-aws-ec2-metadata-token"))) {
        ("PUT /latest/api/token", _) => return (200, (*identity).into()),
        (_, Some("")) => return (200, "role".into()),
        (_, Some("role")) => json.to_string(),
        ("GET /container", _) if has("authorization") => json.to_string(),
        ("POST /", _) if form.contains(&format!("WebIdentityToken={identity}")) => format!(
            "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
             <AccessKeyId>k</AccessKeyId><SecretAccessKey>se/cr+et</SecretAccessKey>\
             <SessionToken>{session}</SessionToken><Expiration>{expiration}</Expiration>\
             </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"
        ),
        _ => return (400, "<ErrorResponse><Error><Code>WrongToken</Code></Error></ErrorResponse>".into()),
    };
    state.grants += 1;
    (200, text.into())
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
