//! `quorate status --ready`: asks a node at its HTTP port whether it can serve clients. Unlike the other
//! queries, this one needs no password, so it still works after a change of the password.

use std::io::{
    Read, Write, {self},
};
use std::process::ExitCode;

use quorate_client::Client;
use quorate_console::{EXIT_FAILED, Failure, print};
use quorate_net::{Address, TlsConnector};

use super::query::TIMEOUT;

/// Longest response that is read, in bytes.
const RESPONSE_BYTES_MAX: u64 = 64 << 10;

/// Prints the answer of the node.
pub(super) fn run(address: &Address, tls: &TlsConnector) -> Result<ExitCode, Failure> {
    let response =
        get(address, tls).map_err(|error| Failure::io(format!("no reply from {address}: {error}")))?;
    let response = String::from_utf8_lossy(&response);
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or((&response, ""));
    let status = head.strip_prefix("HTTP/1.").and_then(|line| line.split(' ').nth(1));
    let status = status.ok_or_else(|| Failure::io(format!("{address} is not the HTTP port of a node")))?;
    print(&format!("{}\n", body.trim_end()))?;
    Ok(if status == "200" { ExitCode::SUCCESS } else { ExitCode::from(EXIT_FAILED) })
}

fn get(address: &Address, tls: &TlsConnector) -> io::Result<Vec<u8>> {
    let mut stream = Client::open(address, tls, Some(TIMEOUT))?.into_stream();
    stream.write_all(b"GET /readyz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
    let mut response = Vec::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut response)?;
    Ok(response)
}
