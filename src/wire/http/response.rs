//! Responses.

use std::borrow::Cow;

use serde::Serialize;

/// The status of a response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the texts below explain them")]
pub enum Status {
    Ok = 200,
    BadRequest = 400,
    Unauthorized = 401,
    Forbidden = 403,
    NotFound = 404,
    MethodNotAllowed = 405,
    RequestTimeout = 408,
    PreconditionFailed = 412,
    BodyTooLarge = 413,
    TooManyRequests = 429,
    HeadTooLarge = 431,
    InternalError = 500,
    Unavailable = 503,
}

impl Status {
    /// The reason phrase in the status line.
    pub fn text(self) -> &'static str {
        match self {
            Status::Ok => "OK",
            Status::BadRequest => "Bad Request",
            Status::Unauthorized => "Unauthorized",
            Status::Forbidden => "Forbidden",
            Status::NotFound => "Not Found",
            Status::MethodNotAllowed => "Method Not Allowed",
            Status::RequestTimeout => "Request Timeout",
            Status::PreconditionFailed => "Precondition Failed",
            Status::BodyTooLarge => "Content Too Large",
            Status::TooManyRequests => "Too Many Requests",
            Status::HeadTooLarge => "Request Header Fields Too Large",
            Status::InternalError => "Internal Server Error",
            Status::Unavailable => "Service Unavailable",
        }
    }
}

/// A complete response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Response {
    /// The status.
    pub status: Status,
    /// The value of the header field `Content-Type`.
    pub content_type: &'static str,
    /// More header fields, each with its line end.
    pub headers: &'static str,
    /// The body.
    pub body: Cow<'static, [u8]>,
}

impl Response {
    /// A line of text.
    pub fn text(status: Status, line: &str) -> Response {
        let body = format!("{line}\n").into_bytes().into();
        Response { status, content_type: "text/plain; charset=utf-8", headers: "", body }
    }

    /// A value in JSON.
    ///
    /// # Panics
    ///
    /// If the value contains a map whose keys are not texts.
    pub fn json(status: Status, value: &impl Serialize) -> Response {
        let body = serde_json::to_vec(value).expect("it has only texts and numbers").into();
        Response { status, content_type: "application/json", headers: "", body }
    }

    /// Appends the response to `output`. Without `has_body`, omits the body, as the response to a `HEAD`
    /// request must.
    pub fn write(&self, output: &mut Vec<u8>, has_body: bool, keeps_alive: bool) {
        self.write_head(output, self.body.len(), keeps_alive);
        if has_body {
            output.extend_from_slice(&self.body);
        }
    }

    /// Appends the head of the response, for a body of `length` bytes that the caller appends.
    pub fn write_head(&self, output: &mut Vec<u8>, length: usize, keeps_alive: bool) {
        let Response { status, content_type, headers, .. } = self;
        let close = if keeps_alive { "" } else { "Connection: close\r\n" };
        let head = format!(
            "HTTP/1.1 {} {}\r\nContent-Type: {content_type}\r\nContent-Length: {length}\r\n\
             Cache-Control: no-store\r\n{headers}{close}\r\n",
            *status as u16,
            status.text(),
        );
        output.extend_from_slice(head.as_bytes());
    }
}

/// Appends the head of a response whose body is a stream of chunks.
pub fn write_stream_head(output: &mut Vec<u8>, status: Status, content_type: &str) {
    let head = format!(
        "HTTP/1.1 {} {}\r\nContent-Type: {content_type}\r\nTransfer-Encoding: chunked\r\n\r\n",
        status as u16,
        status.text(),
    );
    output.extend_from_slice(head.as_bytes());
}

/// Appends a chunk to the body of a response. An empty chunk ends the body.
pub fn write_chunk(output: &mut Vec<u8>, bytes: &[u8]) {
    output.extend_from_slice(format!("{:x}\r\n", bytes.len()).as_bytes());
    output.extend_from_slice(bytes);
    output.extend_from_slice(b"\r\n");
}

/// Encodes a response that announces the end of the connection.
pub fn last_response(status: Status, reason: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    Response::text(status, reason).write(&mut bytes, true, false);
    bytes
}
