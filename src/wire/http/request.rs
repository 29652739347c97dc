//! The head of a request.

use std::net::IpAddr;
use std::str;

use httparse::EMPTY_HEADER;

use super::response::Status;

/// Maximum length of a request up to its body, in bytes. It is not shorter because browsers also send cookies
/// of other servers on the same host.
pub const HEAD_BYTES_MAX: usize = 16 << 10;

/// Maximum number of header fields. Browsers send about 20.
const HEADERS_MAX: usize = 64;

/// The head of a request: the request line, and the header fields that this server needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Request<'a> {
    /// Such as `GET`.
    pub method: &'a str,
    /// The path, without the query.
    pub path: &'a str,
    /// The header field `Host`.
    pub host: Option<&'a str>,
    /// The header field `Authorization`.
    pub authorization: Option<&'a str>,
    /// Whether the client may send another request on this connection.
    pub keeps_alive: bool,
    /// The length of the body, which follows the head.
    pub body: Body,
    /// Whether the client waits for the status 100 before it sends the body.
    pub expects_continue: bool,
    /// Whether a website has sent the request, through a browser: it has the header field `Origin`. As long
    /// as clients need no password, websites must not be able to change keys.
    pub is_from_website: bool,
}

/// How the end of a request's body is found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Body {
    /// The body has this number of bytes; 0 if there is none.
    Length(u64),
    /// The body consists of chunks, each with its length.
    Chunked,
}

impl Request<'_> {
    /// Whether the header field `Host` contains an IP address or `localhost`. If it contains another host
    /// name, that may be the name of a malicious website, which resolves to the address of this server, so
    /// that the website can read the response (DNS rebinding).
    pub fn is_safe_from_rebinding(&self) -> bool {
        let host = self.host.unwrap_or_default();
        // Remove the port. In `[::1]`, the last colon does not begin one.
        let name =
            host.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')).map_or(host, |(name, _)| name);
        let name = name.trim_matches(['[', ']']);
        // Without a host, the request does not come from a browser.
        name.is_empty() || name.eq_ignore_ascii_case("localhost") || name.parse::<IpAddr>().is_ok()
    }
}

/// Why a request is rejected. The connection cannot be used any more.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Invalid {
    /// The status of the response.
    pub status: Status,
    /// The reason.
    pub reason: &'static str,
}

const fn malformed(reason: &'static str) -> Invalid {
    Invalid { status: Status::BadRequest, reason }
}

const TOO_LONG: Invalid = Invalid { status: Status::HeadTooLarge, reason: "the request head is too long" };

/// Parses the head at the start of `input`. Returns the request and the length of the head; `None` if it is
/// not complete.
///
/// # Errors
///
/// If this is not a valid request.
pub fn parse(input: &[u8]) -> Result<Option<(Request<'_>, usize)>, Invalid> {
    let mut headers = [EMPTY_HEADER; HEADERS_MAX];
    let mut parsed = httparse::Request::new(&mut headers);
    let length = match parsed.parse(input) {
        Ok(httparse::Status::Complete(length)) if length <= HEAD_BYTES_MAX => length,
        Ok(httparse::Status::Partial) if input.len() < HEAD_BYTES_MAX => return Ok(None),
        Ok(_) | Err(httparse::Error::TooManyHeaders) => return Err(TOO_LONG),
        Err(httparse::Error::Version) => return Err(malformed("only HTTP/1.0 and HTTP/1.1 are supported")),
        Err(_) => return Err(malformed("this is not an HTTP request")),
    };
    let target = parsed.path.unwrap_or_default();
    let mut request = Request {
        method: parsed.method.unwrap_or_default(),
        path: target.split('?').next().unwrap_or_default(),
        host: None,
        authorization: None,
        keeps_alive: parsed.version == Some(1),
        body: Body::Length(0),
        expects_continue: false,
        is_from_website: false,
    };
    let mut has_length = false;
    for header in parsed.headers.iter() {
        let value = str::from_utf8(header.value).map_err(|_| malformed("a header field is not text"))?;
        let is = |name: &str| header.name.eq_ignore_ascii_case(name);
        if is("host") {
            request.host = Some(value);
        } else if is("authorization") {
            request.authorization = Some(value);
        } else if is("connection") {
            request.keeps_alive = request.keeps_alive && !value.eq_ignore_ascii_case("close");
        } else if is("origin") {
            request.is_from_website = true;
        } else if is("expect") {
            request.expects_continue = value.eq_ignore_ascii_case("100-continue");
        } else if is("transfer-encoding") {
            request.body = Body::Chunked;
        } else if is("content-length") {
            // Reject a second length, and one with a sign, which `parse` accepts: a proxy and this node could
            // disagree on where the body ends.
            let is_number = value.bytes().all(|digit| digit.is_ascii_digit());
            let length = value.parse().ok().filter(|_| is_number && !has_length);
            has_length = true;
            let length = length.ok_or(malformed("the header field Content-Length is invalid"))?;
            request.body = if request.body == Body::Chunked { Body::Chunked } else { Body::Length(length) };
        }
    }
    if has_length && request.body == Body::Chunked {
        return Err(malformed("a request cannot have both Content-Length and Transfer-Encoding"));
    }
    Ok(Some((request, length)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUEST: &str = "GET /metrics?a=b HTTP/1.1\r\nHost: x\r\nauthorization: Basic eA==\r\n\r\n";

    #[test]
    fn a_request_is_parsed_when_its_head_is_complete() {
        for length in 0..REQUEST.len() {
            assert_eq!(parse(&REQUEST.as_bytes()[..length]), Ok(None), "{length}");
        }
        let two = REQUEST.repeat(2);
        let (request, length) = parse(two.as_bytes()).expect("valid").expect("complete");
        assert_eq!((request.method, request.path, length), ("GET", "/metrics", REQUEST.len()));
        assert_eq!(request.authorization, Some("Basic eA=="));
        assert!(request.keeps_alive && request.body == Body::Length(0));
    }

    #[test]
    fn headers_say_whether_the_connection_is_kept_and_whether_there_is_a_body() {
        let found = |version, fields| {
            let text = format!("POST / HTTP/1.{version}\r\n{fields}\r\n");
            let parsed = parse(text.as_bytes()).map_err(|invalid| invalid.status);
            parsed.map(|found| found.map(|(request, _)| (request.keeps_alive, request.body)))
        };
        assert_eq!(found(0, ""), Ok(Some((false, Body::Length(0)))));
        assert_eq!(found(1, "Connection: close\r\n"), Ok(Some((false, Body::Length(0)))));
        assert_eq!(found(1, "Content-Length: 12\r\n"), Ok(Some((true, Body::Length(12)))));
        assert_eq!(found(1, "Transfer-Encoding: chunked\r\n"), Ok(Some((true, Body::Chunked))));
        for fields in [
            "Content-Length: +1\r\n",
            "Content-Length: 1\r\nContent-Length: 1\r\n",
            "Content-Length: 1\r\nTransfer-Encoding: chunked\r\n",
            "Transfer-Encoding: chunked\r\nContent-Length: 1\r\n",
        ] {
            assert_eq!(found(1, fields), Err(Status::BadRequest), "{fields}");
        }
    }

    #[test]
    fn addresses_are_told_from_names() {
        for (host, is_address) in [
            ("127.0.0.1:7379", true),
            ("[::1]:7379", true),
            ("[::1]", true),
            ("LocalHost", true),
            ("", true),
            ("attacker.example:7379", false),
            ("localhost.attacker.example", false),
        ] {
            let text = format!("GET / HTTP/1.1\r\nHost: {host}\r\n\r\n");
            let found = parse(text.as_bytes()).expect("valid").expect("complete").0;
            assert_eq!(found.is_safe_from_rebinding(), is_address, "{host}");
        }
    }

    #[test]
    fn the_size_of_a_head_is_limited() {
        let long = format!("GET / HTTP/1.1\r\nCookie: {}", "x".repeat(HEAD_BYTES_MAX));
        assert_eq!(parse(long.as_bytes()), Err(TOO_LONG));
        assert_eq!(parse(format!("{long}\r\n\r\n").as_bytes()), Err(TOO_LONG));
        let many = format!("GET / HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(HEADERS_MAX + 1));
        assert_eq!(parse(many.as_bytes()), Err(TOO_LONG));
        for garbage in ["*1\r\n$4\r\nPING\r\n", "GET / HTTP/2.0\r\n\r\n", "\u{16}\u{3}\u{1}"] {
            assert_eq!(
                parse(garbage.as_bytes()).map_err(|it| it.status),
                Err(Status::BadRequest),
                "{garbage}"
            );
        }
    }
}
