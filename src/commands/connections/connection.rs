//! Commands about the connection of a client: HELLO, AUTH, PING, SELECT, CLIENT and others.
//!
//! Client libraries send many of these commands when they connect, and disconnect after an unexpected reply.

use std::fmt;

use quorate_store::Value;
use quorate_wire::resp::number::parse_i64;
use quorate_wire::resp::{Protocol, ReplyWriter};

use super::clients;
use crate::context::{Call, ClientState, ListenerRole, NodeInfo, VERSION_WITHOUT_ROLE, tracking};
use crate::error::CommandError;
use crate::help::subcommands::{container, help};
use crate::help::tips;
use crate::properties::DatabaseUse;
use crate::spec::{Command, Keys, Run, Special, commands};

const INVALID_NAME: &str = "ERR Client names cannot contain spaces, newlines or special characters.";

/// The longest name of a connection, in bytes.
const NAME_BYTES_MAX: usize = 256;

pub(crate) const COMMANDS: &[Command] = commands! {
    "hello" -1 [NOSCRIPT LOADING STALE FAST NO_AUTH ALLOW_BUSY] [CONNECTION] Keys::None,
        "connection" "6.0.0" "O(1)"
        "Selects the protocol version; may also authenticate and name the connection."
        syntax "[protover [AUTH username password] [SETNAME name]]"
        => Run::Special(Special::Hello);
    "auth" -2 [NOSCRIPT LOADING STALE FAST NO_AUTH ALLOW_BUSY] [CONNECTION] Keys::None,
        "connection" "1.0.0" "O(1)"
        "Authenticates the connection."
        syntax "[username] password"
        => Run::Special(Special::Auth);
    "ping" -1 [FAST AFTER_PUSHES FOR_SUBSCRIBERS] [CONNECTION] Keys::None,
        "connection" "1.0.0" "O(1)"
        "Returns PONG or the given message."
        syntax "[message]"
        => Run::Local(ping),
        in_script: |_, args| args.first().map_or(Value::Text("PONG".into()), |text| Value::bytes(text)),
        tips: &[tips::ALL_SHARDS, tips::ALL_SUCCEEDED];
    "echo" 2 [LOADING STALE FAST AFTER_PUSHES] [CONNECTION] Keys::None,
        "connection" "1.0.0" "O(1)"
        "Returns the given message."
        syntax "message"
        => Run::Local(echo),
        in_script: |_, args| Value::bytes(args[0]);
    "quit" -1 [NOSCRIPT LOADING STALE FAST NO_AUTH ALLOW_BUSY AFTER_PUSHES FOR_SUBSCRIBERS] [CONNECTION]
        Keys::None,
        "connection" "1.0.0" "O(1)"
        "Closes the connection."
        => Run::Special(Special::Quit);
    "reset" 1 [NOSCRIPT LOADING STALE FAST NO_AUTH ALLOW_BUSY AFTER_PUSHES FOR_SUBSCRIBERS] [CONNECTION]
        Keys::None,
        "connection" "6.2.0" "O(1)"
        "Resets the connection to its initial state."
        => Run::Special(Special::Reset);
    "select" 2 [LOADING STALE FAST] [CONNECTION] Keys::None,
        "connection" "1.0.0" "O(1)"
        "Selects the database of the connection."
        syntax "index"
        => Run::Special(Special::Select),
        databases: DatabaseUse::Named;
    "asking" 1 [FAST] [CONNECTION] Keys::None,
        "cluster" "3.0.0" "O(1)"
        "Accepted for compatibility; has no effect."
        => Run::Local(|call| call.reply.ok());
    "readonly" 1 [LOADING STALE FAST] [CONNECTION] Keys::None,
        "cluster" "3.0.0" "O(1)"
        "Accepted for compatibility; has no effect."
        => Run::Local(|call| call.reply.ok());
    "readwrite" 1 [LOADING STALE FAST] [CONNECTION] Keys::None,
        "cluster" "3.0.0" "O(1)"
        "Accepted for compatibility; has no effect."
        => Run::Local(|call| call.reply.ok());
    "client" -2 [CONTAINER KEEPS_CACHING] [] Keys::None,
        "connection" "2.4.0" "Depends on the subcommand"
        "Container for connection commands."
        syntax "subcommand [argument ...]"
        => Run::Local(container);
    "client|caching" 3 [NOSCRIPT LOADING STALE] [CONNECTION] Keys::None,
        "connection" "6.0.0" "O(1)"
        "Controls whether the keys of the next command are tracked."
        syntax "<YES | NO>"
        => Run::Local(tracking::caching);
    "client|capa" -3 [NOSCRIPT LOADING STALE VERSION_6] [CONNECTION] Keys::None,
        "connection" "8.0.0" "O(1)"
        "Accepted for compatibility with Valkey; has no effect, because followers forward all requests."
        syntax "capability [capability ...]"
        => Run::Local(|call| call.reply.ok());
    "client|getname" 2 [NOSCRIPT LOADING STALE] [CONNECTION] Keys::None,
        "connection" "2.6.9" "O(1)"
        "Returns the name of the connection."
        => Run::Local(client_getname);
    "client|getredir" 2 [NOSCRIPT LOADING STALE] [CONNECTION] Keys::None,
        "connection" "6.0.0" "O(1)"
        "Returns the connection that receives invalidation messages."
        => Run::Local(tracking::get_redirect);
    "client|help" 2 [LOADING STALE] [CONNECTION] Keys::None,
        "connection" "5.0.0" "O(1)"
        "Lists the subcommands."
        => Run::Local(|call| help(call, COMMANDS));
    "client|id" 2 [NOSCRIPT LOADING STALE] [CONNECTION] Keys::None,
        "connection" "5.0.0" "O(1)"
        "Returns the id of the connection."
        => Run::Local(client_id);
    "client|info" 2 [NOSCRIPT LOADING STALE] [CONNECTION] Keys::None,
        "connection" "6.2.0" "O(1)"
        "Returns information about the connection."
        => Run::Special(Special::ClientInfo),
        tips: &[tips::VARYING_OUTPUT];
    "client|kill" -3 [ADMIN NOSCRIPT LOADING STALE FOR_ALL_NODES] [CONNECTION] Keys::None,
        "connection" "2.4.0" "O(N) with N connections"
        "Closes connections."
        syntax "<address | filter value [filter value ...]>"
        => Run::Special(Special::ClientKill);
    "client|list" -2 [ADMIN NOSCRIPT LOADING STALE FOR_ALL_NODES] [CONNECTION] Keys::None,
        "connection" "2.4.0" "O(N) with N connections"
        "Returns information about all connections."
        syntax "[ID id [id ...]] [filter value ...]"
        => Run::Special(Special::ClientList),
        tips: &[tips::VARYING_OUTPUT];
    "client|no-evict" 3 [ADMIN NOSCRIPT LOADING STALE] [CONNECTION] Keys::None,
        "connection" "7.0.0" "O(1)"
        "Accepted for compatibility; has no effect."
        syntax "<ON | OFF>"
        => Run::Local(on_or_off);
    "client|no-touch" 3 [NOSCRIPT LOADING STALE] [CONNECTION] Keys::None,
        "connection" "7.2.0" "O(1)"
        "Accepted for compatibility; has no effect."
        syntax "<ON | OFF>"
        => Run::Local(on_or_off);
    "client|pause" -3 [ADMIN NOSCRIPT LOADING STALE FOR_ALL_NODES] [CONNECTION] Keys::None,
        "connection" "2.9.50" "O(1)"
        "Lets the commands of all clients wait for some time."
        syntax "milliseconds [WRITE | ALL]"
        => Run::Local(clients::pause);
    "client|reply" 3 [NOSCRIPT LOADING STALE SETS_REPLY_MODE] [CONNECTION] Keys::None,
        "connection" "3.2.0" "O(1)"
        "Controls whether the connection gets replies."
        syntax "<ON | OFF | SKIP>"
        => Run::Subscription(clients::reply);
    "client|setinfo" 4 [NOSCRIPT LOADING STALE] [CONNECTION] Keys::None,
        "connection" "7.2.0" "O(1)"
        "Sets the name or the version of the client library, for CLIENT LIST."
        syntax "<LIB-NAME name | LIB-VER version>"
        => Run::Local(clients::set_info),
        tips: &[tips::ALL_NODES, tips::ALL_SUCCEEDED];
    "client|setname" 3 [NOSCRIPT LOADING STALE] [CONNECTION] Keys::None,
        "connection" "2.6.9" "O(1)"
        "Sets the name of the connection."
        syntax "name"
        => Run::Local(client_setname),
        tips: &[tips::ALL_NODES, tips::ALL_SUCCEEDED];
    "client|tracking" -3 [NOSCRIPT LOADING STALE AFTER_WRITES] [CONNECTION] Keys::None,
        "connection" "6.0.0" "O(1)"
        "Controls whether the client is told when keys change that it has cached."
        syntax "<ON | OFF> [REDIRECT id] [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]"
        => Run::Special(Special::ClientTracking);
    "client|trackinginfo" 2 [NOSCRIPT LOADING STALE] [CONNECTION] Keys::None,
        "connection" "6.2.0" "O(1)"
        "Returns how keys are tracked for the connection."
        => Run::Local(tracking::info);
    "client|unblock" -3 [ADMIN NOSCRIPT LOADING STALE FOR_ALL_NODES] [CONNECTION] Keys::None,
        "connection" "5.0.0" "O(log N) with N connections"
        "Ends the wait of a client that is blocked."
        syntax "id [TIMEOUT | ERROR]"
        => Run::Special(Special::ClientUnblock);
    "client|unpause" 2 [ADMIN NOSCRIPT LOADING STALE FOR_ALL_NODES] [CONNECTION] Keys::None,
        "connection" "6.2.0" "O(1)"
        "Ends the effect of CLIENT PAUSE."
        => Run::Local(clients::unpause);
};

/// The parsed arguments of AUTH or HELLO.
#[derive(Clone, Debug)]
pub struct Handshake<'a> {
    /// The user and password with which the client authenticates, if any.
    pub credentials: Option<Credentials<'a>>,
    /// The other options of HELLO; `None` for AUTH.
    pub hello: Option<Hello>,
}

/// The user and password with which a client authenticates.
#[derive(Clone, Copy)]
pub struct Credentials<'a> {
    /// The name of the user. `None` for AUTH with only a password, which means the user `default`.
    pub user: Option<&'a [u8]>,
    /// The password.
    pub password: &'a [u8],
}

/// Hides the password.
impl fmt::Debug for Credentials<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Credentials")
    }
}

/// The connection settings that HELLO changes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hello {
    protocol: Protocol,
    name: Option<Vec<u8>>,
    is_in_shard: bool,
    /// The version of Redis in the reply.
    version: Box<str>,
}

impl<'a> Handshake<'a> {
    /// Parses `AUTH [user] password` or `HELLO [version [AUTH user password] [SETNAME name]]`. `protocol` is
    /// the present protocol version of the client, which HELLO without a version keeps.
    ///
    /// # Errors
    ///
    /// The reply to an invalid request.
    pub fn parse(words: &[&'a [u8]], protocol: Protocol) -> Result<Handshake<'a>, CommandError> {
        if words[0].eq_ignore_ascii_case(b"auth") {
            let credentials = match *words {
                [_, password] => Credentials { user: None, password },
                [_, user, password] => Credentials { user: Some(user), password },
                _ => return Err(CommandError::syntax()),
            };
            return Ok(Handshake { credentials: Some(credentials), hello: None });
        }
        let invalid_version = || CommandError::new("Protocol version is not an integer or out of range");
        let protocol = match words.get(1) {
            None => Some(protocol),
            Some(version) => Protocol::of_version(parse_i64(version).ok_or_else(invalid_version)?),
        };
        let unsupported = || CommandError("NOPROTO unsupported protocol version".into());
        let (protocol, mut name, mut credentials) = (protocol.ok_or_else(unsupported)?, None, None);
        let mut options = words.get(2..).unwrap_or_default();
        while let [option, rest @ ..] = options {
            options = match rest {
                [user, password, rest @ ..] if option.eq_ignore_ascii_case(b"auth") => {
                    credentials = Some(Credentials { user: Some(user), password });
                    rest
                }
                [new, rest @ ..] if option.eq_ignore_ascii_case(b"setname") => {
                    if !is_valid_name(new) {
                        return Err(CommandError(INVALID_NAME.into()));
                    }
                    name = Some(new.to_vec());
                    rest
                }
                _ => {
                    let option = String::from_utf8_lossy(option);
                    return Err(CommandError::new(&format!("Syntax error in HELLO option '{option}'")));
                }
            };
        }
        let hello = Hello { protocol, name, is_in_shard: false, version: VERSION_WITHOUT_ROLE.into() };
        Ok(Handshake { credentials, hello: Some(hello) })
    }
}

impl Hello {
    /// Sets whether the reply names the mode `cluster`.
    #[must_use]
    pub fn in_shard(self, is_in_shard: bool) -> Hello {
        Hello { is_in_shard, ..self }
    }

    /// Sets the mode and the version in the reply to those of a listener.
    #[must_use]
    pub fn at(self, role: ListenerRole, node: &NodeInfo) -> Hello {
        Hello { version: role.redis_version(node).into(), ..self }.in_shard(role.is_in_cluster(node))
    }

    /// Applies the settings to the connection, and writes the reply to HELLO.
    pub fn finish(self, client: &mut ClientState, is_leader: bool, output: &mut Vec<u8>) {
        client.protocol = self.protocol;
        if let Some(name) = self.name {
            client.name = name;
        }
        let mut reply = ReplyWriter::new(output, self.protocol);
        let has_data = client.role != ListenerRole::Sentinel;
        reply.map(6 + usize::from(has_data));
        for (field, text) in [("server", "redis"), ("version", &self.version)] {
            reply.bulk(field.as_bytes());
            reply.bulk(text.as_bytes());
        }
        reply.bulk(b"proto");
        reply.integer(self.protocol.version());
        reply.bulk(b"id");
        reply.integer(client.shown_id());
        reply.bulk(b"mode");
        reply.bulk(client.role.mode(self.is_in_shard).as_bytes());
        if has_data {
            reply.bulk(b"role");
            reply.bulk(if is_leader { b"master" } else { b"replica" });
        }
        reply.bulk(b"modules");
        reply.array(0);
    }
}

fn ping(call: &mut Call<'_, '_>) {
    if call.words.len() > 2 {
        return call.reply.error("ERR wrong number of arguments for 'ping' command");
    }
    match call.word(1) {
        // As in Redis, this reply has the form of a message, which RESP2 subscribers expect.
        message if call.client.is_limited_to_subscriptions() => {
            call.reply.array(2);
            call.reply.bulk(b"pong");
            call.reply.bulk(message.unwrap_or_default());
        }
        Some(message) => call.reply.bulk(message),
        None => call.reply.simple("PONG"),
    }
}

fn echo(call: &mut Call<'_, '_>) {
    call.reply.bulk(call.words[1]);
}

fn client_id(call: &mut Call<'_, '_>) {
    call.reply.integer(call.client.shown_id());
}

fn client_getname(call: &mut Call<'_, '_>) {
    match &*call.client.name {
        [] => call.reply.null(),
        name => call.reply.bulk(name),
    }
}

/// Whether a text can be the name of a connection, or the name or version of a client library. Only printable
/// ASCII without spaces is allowed, because CLIENT LIST separates its fields by spaces.
pub(crate) fn is_valid_name(name: &[u8]) -> bool {
    name.len() <= NAME_BYTES_MAX && name.iter().all(|byte| (b'!'..=b'~').contains(byte))
}

fn client_setname(call: &mut Call<'_, '_>) {
    let name = call.words[2];
    if !is_valid_name(name) {
        return call.reply.error(INVALID_NAME);
    }
    call.client.name = name.to_vec();
    call.reply.ok();
}

/// Executes CLIENT NO-EVICT and CLIENT NO-TOUCH: accepts `ON` and `OFF`, which have no effect here.
fn on_or_off(call: &mut Call<'_, '_>) {
    if call.is_option(2, "on") || call.is_option(2, "off") {
        call.reply.ok();
    } else {
        call.reply.error("ERR syntax error");
    }
}
