//! CLIENT INFO, LIST, KILL, TRACKING and UNBLOCK: commands about the client connections of this node.

use std::borrow::Cow;

use quorate_base::time::{Instant, Span};
use quorate_commands::Special;
use quorate_group::End;
use quorate_store::Users;
use quorate_wire::resp::number::parse_i64;
use quorate_wire::resp::{OwnedRequest, Request};

use super::client::Client;

/// A command about client connections.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ClientsRequest {
    /// CLIENT INFO: describe the connection that has sent the command.
    Info,
    /// CLIENT LIST: describe the connections that the filter selects.
    List(Filter),
    /// CLIENT KILL: close the connections that the filter selects, and return their number.
    Kill(Filter),
    /// Close the connection from this address (`CLIENT KILL address`). It fails if there is none.
    KillAddress(Filter),
    /// CLIENT TRACKING, which can redirect the messages to another connection.
    Track(OwnedRequest),
    /// CLIENT UNBLOCK: end the wait of the client with this id.
    Unblock(u64, End),
}

/// Selects the connections that match all fields that are set.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Filter {
    ids: Vec<u64>,
    address: Option<String>,
    /// The address of this node to which the client has connected.
    local_address: Option<String>,
    user: Option<String>,
    /// The minimum time since the connection was opened.
    age: Option<Span>,
    kind: Option<ClientKind>,
    /// Whether the connection that has sent the command is excluded.
    skips_caller: bool,
}

/// The type of a client in CLIENT LIST and CLIENT KILL.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ClientKind {
    Normal,
    Subscriber,
    /// Matches no connection, because other nodes are not clients.
    Replica,
}

impl ClientsRequest {
    /// Parses a request.
    ///
    /// # Errors
    ///
    /// The error reply.
    pub(super) fn parse(
        special: Special,
        request: Request<'_>,
        users: &Users,
    ) -> Result<ClientsRequest, Cow<'static, str>> {
        let words: Vec<String> =
            request.iter().skip(2).map(|word| String::from_utf8_lossy(word).into_owned()).collect();
        match (special, &words[..]) {
            (Special::ClientInfo, _) => Ok(ClientsRequest::Info),
            (Special::ClientTracking, _) => Ok(ClientsRequest::Track(request.to_owned())),
            (Special::ClientList, _) => Filter::of_list(&words).map(ClientsRequest::List),
            (Special::ClientUnblock, _) => parse_unblock(&words),
            // The old form of CLIENT KILL has only an address.
            (_, [address]) => {
                let address = Some(address.clone());
                Ok(ClientsRequest::KillAddress(Filter { address, ..Filter::default() }))
            }
            _ => Filter::of_kill(&words, users).map(ClientsRequest::Kill),
        }
    }
}

const SYNTAX: &str = "ERR syntax error";

/// Parses the arguments of CLIENT UNBLOCK: `id [TIMEOUT | ERROR]`.
fn parse_unblock(words: &[String]) -> Result<ClientsRequest, Cow<'static, str>> {
    let end = match words {
        [_] => End::Timeout,
        [_, reason] if reason.eq_ignore_ascii_case("timeout") => End::Timeout,
        [_, reason] if reason.eq_ignore_ascii_case("error") => End::Error,
        [_, _] => return Err("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR".into()),
        _ => {
            return Err(
                "ERR unknown subcommand or wrong number of arguments for 'unblock'. Try CLIENT HELP.".into(),
            );
        }
    };
    let id = parse_i64(words[0].as_bytes()).ok_or("ERR value is not an integer or out of range")?;
    // No client has a negative id, and none has id 0.
    Ok(ClientsRequest::Unblock(u64::try_from(id).unwrap_or(0), end))
}

impl Filter {
    /// Parses the arguments of CLIENT LIST: `[TYPE type | ID id ...]`.
    fn of_list(words: &[String]) -> Result<Filter, Cow<'static, str>> {
        let mut filter = Filter::default();
        match words {
            [] => {}
            [option, kind] if option.eq_ignore_ascii_case("type") => filter.set_type(kind)?,
            [option, ids @ ..] if option.eq_ignore_ascii_case("id") && !ids.is_empty() => {
                let ids = ids.iter().map(|id| id.parse().ok());
                filter.ids = ids.collect::<Option<_>>().ok_or("ERR Invalid client ID")?;
            }
            _ => return Err(SYNTAX.into()),
        }
        Ok(filter)
    }

    /// Parses the arguments of CLIENT KILL: pairs of an option and its value, such as `ID id` and `SKIPME
    /// yes`.
    fn of_kill(words: &[String], users: &Users) -> Result<Filter, Cow<'static, str>> {
        let mut filter = Filter { skips_caller: true, ..Filter::default() };
        let (pairs, []) = words.as_chunks::<2>() else { return Err(SYNTAX.into()) };
        for [option, value] in pairs {
            let number = || parse_i64(value.as_bytes()).and_then(|number| u64::try_from(number).ok());
            match &*option.to_ascii_lowercase() {
                "id" => {
                    let id = number().filter(|id| *id > 0);
                    filter.ids = vec![id.ok_or("ERR client-id should be greater than 0")?];
                }
                "type" => filter.set_type(value)?,
                "addr" => filter.address = Some(value.clone()),
                "laddr" => filter.local_address = Some(value.clone()),
                "user" if users.get(value).is_none() => {
                    return Err(format!("ERR No such user '{value}'").into());
                }
                "user" => filter.user = Some(value.clone()),
                "maxage" => {
                    let seconds = number().ok_or("ERR maxage is not an integer or out of range")?;
                    filter.age = Some(Span::milliseconds(1_000).times(seconds));
                }
                "skipme" => {
                    filter.skips_caller = match &*value.to_ascii_lowercase() {
                        "yes" => true,
                        "no" => false,
                        _ => return Err(SYNTAX.into()),
                    };
                }
                _ => return Err(SYNTAX.into()),
            }
        }
        Ok(filter)
    }

    /// Selects the clients of the type with this name.
    fn set_type(&mut self, name: &str) -> Result<(), Cow<'static, str>> {
        self.kind = Some(match &*name.to_ascii_lowercase() {
            "normal" => ClientKind::Normal,
            "pubsub" => ClientKind::Subscriber,
            "master" | "replica" | "slave" => ClientKind::Replica,
            _ => return Err(format!("ERR Unknown client type '{name}'").into()),
        });
        Ok(())
    }

    /// Whether the filter selects a client. `caller` is the connection that has sent the command.
    pub(super) fn matches(&self, now: Instant, client: &Client, caller: u64) -> bool {
        let state = client.state();
        let kind = if client.state().is_subscriber() { ClientKind::Subscriber } else { ClientKind::Normal };
        self.kind.is_none_or(|wanted| wanted == kind)
            && (self.ids.is_empty() || self.ids.contains(&state.id))
            && self.address.as_ref().is_none_or(|address| **address == *state.address)
            && self.local_address.as_ref().is_none_or(|address| **address == *state.local_address)
            && self.user.as_ref().is_none_or(|user| user == state.user_name())
            && self.age.is_none_or(|age| client.connected_at + age <= now)
            && !(self.skips_caller && state.id == caller)
    }
}
