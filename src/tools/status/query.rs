//! Queries the state of a node.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::io;
use std::time::Duration;

use quorate_client::{Access, Client, InvalidReply, Reply, parse_info};
use quorate_net::{Address, TlsConnector};
use quorate_wire::resp::errors::{ErrorKind, NO_FIRST_LEADER, NO_LEADER};

/// How long `quorate status` waits for a reply. A node that knows no leader takes up to 8 seconds to reply to
/// AUTH.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// Why a node has not reported its state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Problem {
    /// The node cannot be reached, or does not reply.
    Unreachable(String),
    /// The node cannot check the password, because it knows no leader.
    NoLeader,
    /// This command lacks the password or the certificate.
    AccessDenied(String),
    /// The node replies with another error.
    Rejected(String),
    /// The address belongs to another program, or to another port of the node.
    NotQuorate,
}

impl Problem {
    fn of_connection(error: &io::Error, timeout: Duration) -> Problem {
        match error.kind() {
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
                Problem::Unreachable(format!("no reply within {} seconds", timeout.as_secs()))
            }
            io::ErrorKind::InvalidData if is_invalid_reply(error) => Problem::NotQuorate,
            // An error of TLS, such as a missing certificate.
            io::ErrorKind::InvalidData => Problem::AccessDenied(error.to_string()),
            _ => Problem::Unreachable(error.to_string()),
        }
    }

    /// Classifies an error reply by its text, which starts with a code.
    fn of_reply(error: &[u8]) -> Problem {
        let text = String::from_utf8_lossy(error).into_owned();
        // The text after the semicolon differs between releases.
        if [NO_LEADER, NO_FIRST_LEADER].iter().any(|it| text.split(';').next() == it.split(';').next()) {
            return Problem::NoLeader;
        }
        match ErrorKind::of(&text) {
            Some(kind) if kind.is_denial() => Problem::AccessDenied(text),
            _ => Problem::Rejected(text),
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Problem::Unreachable(why) => write!(formatter, "unreachable: {why}"),
            Problem::NoLeader => write!(formatter, "runs, but knows no leader"),
            Problem::AccessDenied(why) => write!(formatter, "access denied: {why}"),
            Problem::Rejected(why) => write!(formatter, "runs, but replies: {why}"),
            Problem::NotQuorate => write!(formatter, "not the client port of a quorate node"),
        }
    }
}

/// Checks that the port accepts commands, before a password is sent to it. A port for TLS does not, so it
/// receives no password in plain text.
pub(super) fn probe(address: &Address, tls: &TlsConnector, timeout: Duration) -> Result<(), Problem> {
    let reply = Client::open(address, tls, Some(timeout)).and_then(|mut client| client.request(&["PING"]));
    match reply.map_err(|error| Problem::of_connection(&error, timeout))? {
        Reply::Error(error)
            if !ErrorKind::NotAuthenticated.matches(&error) && !ErrorKind::NoPermission.matches(&error) =>
        {
            Err(Problem::of_reply(&error))
        }
        _ => Ok(()),
    }
}

/// The fields of a node's reply to INFO, and the connection.
pub(super) fn query(
    address: &Address,
    access: &Access,
    timeout: Duration,
) -> Result<(BTreeMap<String, String>, Client), Problem> {
    let failed = |error: io::Error| Problem::of_connection(&error, timeout);
    let mut client = Client::open(address, &access.tls, Some(timeout)).map_err(failed)?;
    let check = |reply: io::Result<Reply>| match reply.map_err(failed)? {
        Reply::Error(error) => Err(Problem::of_reply(&error)),
        reply => Ok(reply),
    };
    let refusal = match access.login.as_ref().and_then(|login| check(client.authenticate(login)).err()) {
        // Without a leader, AUTH fails, but a node shows its state if its own copy of the password matches.
        Some(problem @ (Problem::NoLeader | Problem::Rejected(_))) => Some(problem),
        Some(problem) => return Err(problem),
        None => None,
    };
    let info = check(client.request(&[b"INFO"])).map_err(|problem| refusal.unwrap_or(problem))?;
    let found = parse_info(&info.text().unwrap_or_default());
    if found.contains_key("term") { Ok((found, client)) } else { Err(Problem::NotQuorate) }
}

/// Whether the error was caused by bytes that are not a RESP reply. Errors of TLS have the same kind,
/// `InvalidData`, so only the cause tells them apart.
fn is_invalid_reply(error: &io::Error) -> bool {
    error.get_ref().is_some_and(<dyn Error + Send + Sync>::is::<InvalidReply>)
}

#[cfg(test)]
mod tests {
    use quorate_client::read_reply;

    use super::*;

    #[test]
    fn a_reply_of_another_protocol_does_not_mean_that_access_is_denied() {
        let error = read_reply(&mut &b"HTTP/1.1 400 Bad Request\r\n"[..]).unwrap_err();
        assert_eq!(Problem::of_connection(&error, TIMEOUT), Problem::NotQuorate);
        let error = io::Error::new(io::ErrorKind::InvalidData, "the other side requires a certificate");
        let shown = Problem::of_connection(&error, TIMEOUT).to_string();
        assert_eq!(shown, "access denied: the other side requires a certificate");
    }

    #[test]
    fn problems_say_whether_the_node_runs() {
        for (error, shown) in [
            (NO_LEADER, "runs, but knows no leader"),
            ("NOAUTH Authentication required.", "access denied: NOAUTH Authentication required."),
            ("ERR max number of clients reached", "runs, but replies: ERR max number of clients reached"),
        ] {
            assert_eq!(Problem::of_reply(error.as_bytes()).to_string(), shown);
        }
        let slow = Problem::of_connection(&io::ErrorKind::WouldBlock.into(), TIMEOUT);
        assert_eq!(slow.to_string(), "unreachable: no reply within 10 seconds");
    }
}
