//! CLIENT INFO, LIST, KILL, TRACKING and UNBLOCK: parses the commands about client connections.

use std::borrow::Cow;
use std::mem::discriminant;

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

/// Selects the connections that meet all its conditions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Filter {
    /// Each condition, and whether it must be true. Valkey negates a filter with the prefix `NOT-`.
    conditions: Vec<(Condition, bool)>,
    /// Whether the connection that has sent the command is excluded.
    skips_caller: bool,
}

/// A property of a connection.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Condition {
    Ids(Vec<u64>),
    Kind(ClientKind),
    Address(String),
    /// The address of this node to which the client has connected.
    LocalAddress(String),
    /// The address without the port.
    Host(String),
    User(String),
    Name(String),
    LibraryName(String),
    LibraryVersion(String),
    Database(u64),
    /// The minimum time since the connection was opened.
    Age(Span),
    /// The minimum time since its last command.
    Idle(Span),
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
    /// Parses CLIENT INFO, TRACKING, LIST, UNBLOCK or KILL; `special` says which. `users` is needed because a
    /// filter may only name a user that exists.
    ///
    /// # Errors
    ///
    /// The error reply.
    pub(super) fn parse(
        special: Special,
        request: Request<'_>,
        users: &Users,
    ) -> Result<ClientsRequest, Cow<'static, str>> {
        // The arguments after `CLIENT subcommand`.
        let words: Vec<String> =
            request.iter().skip(2).map(|word| String::from_utf8_lossy(word).into_owned()).collect();

        match (special, &words[..]) {
            (Special::ClientInfo, _) => Ok(ClientsRequest::Info),
            (Special::ClientTracking, _) => Ok(ClientsRequest::Track(request.to_owned())),
            (Special::ClientList, _) => Filter::parse(&words, users, false).map(ClientsRequest::List),
            (Special::ClientUnblock, _) => parse_unblock(&words),
            // The old form of CLIENT KILL has only an address.
            (_, [address]) => {
                // `true`: the address must match. This form can also close the sender's own connection.
                let conditions = vec![(Condition::Address(address.clone()), true)];
                Ok(ClientsRequest::KillAddress(Filter { conditions, skips_caller: false }))
            }
            _ => Filter::parse(&words, users, true).map(ClientsRequest::Kill),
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
    /// Parses the arguments of CLIENT LIST or CLIENT KILL: options with their values, such as `ID id` and
    /// `SKIPME yes`.
    fn parse(mut words: &[String], users: &Users, is_kill: bool) -> Result<Filter, Cow<'static, str>> {
        let mut filter = Filter { conditions: Vec::new(), skips_caller: is_kill };
        while let [option, value, rest @ ..] = words {
            words = rest;
            let option = option.to_ascii_lowercase();
            // `NOT-ID` and the like negate a condition.
            let name = option.strip_prefix("not-").unwrap_or(&option);
            let to_number = |word: &String| parse_i64(word.as_bytes()).and_then(|it| u64::try_from(it).ok());
            let number =
                || to_number(value).ok_or_else(|| format!("ERR {name} is not an integer or out of range"));

            let condition = match name {
                "id" => {
                    let invalid = if is_kill {
                        "ERR client-id should be greater than 0"
                    } else {
                        "ERR Invalid client ID"
                    };
                    let mut ids = vec![to_number(value).filter(|id| *id > 0 || !is_kill).ok_or(invalid)?];
                    // Unlike other options, ID takes all numbers that follow it.
                    ids.extend(words.iter().map_while(to_number));
                    words = &words[ids.len() - 1..];
                    Condition::Ids(ids)
                }
                "type" => Condition::Kind(match &*value.to_ascii_lowercase() {
                    "normal" => ClientKind::Normal,
                    "pubsub" => ClientKind::Subscriber,
                    "master" | "replica" | "slave" => ClientKind::Replica,
                    _ => return Err(format!("ERR Unknown client type '{value}'").into()),
                }),
                "addr" => Condition::Address(value.clone()),
                "laddr" => Condition::LocalAddress(value.clone()),
                "ip" => Condition::Host(value.clone()),
                "user" if users.get(value).is_none() => {
                    return Err(format!("ERR No such user '{value}'").into());
                }
                "user" => Condition::User(value.clone()),
                "name" => Condition::Name(value.clone()),
                "lib-name" => Condition::LibraryName(value.clone()),
                "lib-ver" => Condition::LibraryVersion(value.clone()),
                "db" => Condition::Database(number()?),
                "maxage" if parse_i64(value.as_bytes()).is_some_and(|seconds| seconds < 0) => {
                    return Err("ERR maxage should be greater than 0".into());
                }
                "maxage" => Condition::Age(Span::milliseconds(1_000).times(number()?)),
                "idle" => Condition::Idle(Span::milliseconds(1_000).times(number()?)),
                "skipme" if name == option => {
                    filter.skips_caller = match &*value.to_ascii_lowercase() {
                        "yes" => true,
                        "no" => false,
                        _ => return Err(SYNTAX.into()),
                    };
                    continue;
                }
                _ => return Err(SYNTAX.into()),
            };

            // As in Redis, a repeated option replaces the earlier one.
            let is_wanted = name == option;
            filter.conditions.retain(|(old, was_wanted)| {
                (discriminant(old), *was_wanted) != (discriminant(&condition), is_wanted)
            });
            filter.conditions.push((condition, is_wanted));
        }

        if words.is_empty() { Ok(filter) } else { Err(SYNTAX.into()) }
    }

    /// Whether this filter of CLIENT LIST or CLIENT KILL selects `client`. `id` is the client's id as the
    /// sender of the command sees it, and `is_caller` says whether the client is that sender.
    pub(super) fn matches(&self, now: Instant, client: &Client, id: u64, is_caller: bool) -> bool {
        let state = client.settings();

        let is_true = |condition: &Condition| match condition {
            Condition::Ids(ids) => ids.contains(&id),
            Condition::Kind(kind) => {
                *kind == if state.is_subscriber() { ClientKind::Subscriber } else { ClientKind::Normal }
            }
            Condition::Address(address) => **address == *state.address,
            Condition::LocalAddress(address) => **address == *state.local_address,
            Condition::Host(wanted) => state
                .address
                .rsplit_once(':')
                .is_some_and(|(host, _)| host.trim_matches(['[', ']']) == wanted),
            Condition::User(user) => user == state.user_name(),
            Condition::Name(name) => name.as_bytes() == state.name,
            Condition::LibraryName(name) => **name == *state.library.0,
            Condition::LibraryVersion(version) => **version == *state.library.1,
            Condition::Database(number) => *number == u64::from(state.database.number()),
            Condition::Age(age) => client.timing.connected_at + *age <= now,
            Condition::Idle(time) => client.timing.last_active + *time <= now,
        };

        // `is_wanted` is false for a negated option, such as `NOT-ID`. `skips_caller` is `SKIPME yes`.
        self.conditions.iter().all(|(condition, is_wanted)| is_true(condition) == *is_wanted)
            && !(self.skips_caller && is_caller)
    }
}
