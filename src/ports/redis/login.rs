//! Authentication of clients with AUTH or HELLO.
//!
//! The leader checks the password, as it executes every read. A follower that is behind could still accept a
//! password whose removal was confirmed.

use quorate_commands::{
    Access, AuthenticatedUser, Categories, ClientState, Command, CommandError, Credentials, Flags, Handshake,
    Hello, ListenerRole, NodeInfo, Special,
};
use quorate_store::{DEFAULT_USER, PasswordHash, Rule, Value};
use quorate_wire::resp::ReplyWriter;

/// The reply to a client that connects over the network when no password is set.
pub(super) const PROTECTED: &[u8] =
    b"-DENIED this node accepts only connections over 127.0.0.1 or a Unix socket, \
because the user 'default' has no password. To change that, set a password: over such a connection with \
ACL SETUSER default >PASSWORD, or with the setting password-file. Or set protected-mode to false: then every \
client that can connect has all permissions.\r\n";

/// The commands that show the state of a node.
pub(super) const STATE_COMMANDS: [&str; 2] = ["info", "cluster|nodes"];

/// An AUTH or HELLO in progress.
#[derive(Debug)]
pub(super) struct Login {
    /// The requested user. `None` if the user does not change.
    user: Option<Box<str>>,
    password: Option<PasswordHash>,
    /// The other arguments of HELLO; `None` for AUTH.
    hello: Option<Hello>,
    /// Whether the reply to HELLO calls this node a master.
    is_leader: bool,
}

/// The name and arguments of a command.
type CommandWords = Vec<Vec<u8>>;

impl Login {
    /// Parses AUTH or HELLO. Returns the login, which `finish` completes, and the command with which the
    /// leader checks the password. That command is `None` if no check is needed.
    pub(super) fn begin(
        client: &ClientState,
        words: &[&[u8]],
        node: &NodeInfo,
    ) -> Result<(Login, Option<CommandWords>), CommandError> {
        let Handshake { credentials, hello } = Handshake::parse(words, client.protocol)?;
        // The password in this node's settings is not replicated yet, so any password would be accepted.
        if node.awaits_password {
            return Err(awaits_password());
        }

        // The reply to HELLO names the role of this node. At a listener that presents the cluster as a single
        // server, every node calls itself the master.
        let hello = hello.map(|hello| hello.at(client.role, node));
        let is_leader = node.is_leader() || client.role.on(node) == ListenerRole::Single;
        let login = Login { user: None, password: None, hello, is_leader };

        // HELLO without credentials keeps the user.
        let Some(Credentials { user, password }) = credentials else {
            return if client.user.is_some() || node.needs_no_password() {
                Ok((login, None))
            } else {
                Err(no_user())
            };
        };

        // If the user `default` needs no password, any password is accepted. The client remains
        // unauthenticated, which gives it the same permissions. A node that `lacks_users` cannot know that:
        // it has just joined, or repairs its log.
        let is_open = node.needs_no_password() && !node.lacks_users;
        if client.user.is_none() && user == Some(DEFAULT_USER.as_bytes()) && is_open {
            return Ok((login, None));
        }

        // Otherwise the leader decides, because this node's copy of the users may be outdated.
        let wrong = |_| CommandError::wrong_password();
        let user = user.map(std::str::from_utf8).transpose().map_err(wrong)?;
        let password_check = quorate_commands::authentication(user, password);
        let password = Some(quorate_commands::hash_password(password));
        Ok((
            Login { user: Some(user.unwrap_or(DEFAULT_USER).into()), password, ..login },
            Some(password_check),
        ))
    }

    /// The requested user, if it changes.
    pub(super) fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// Completes AUTH or HELLO with the reply of the leader: the revision at which the user was created, nil
    /// for the default user without a password, or an error.
    pub(super) fn finish(self, client: &mut ClientState, reply: &Value, output: &mut Vec<u8>) {
        if let Value::Error(error) = reply {
            return ReplyWriter::new(output, client.protocol).error(error);
        }
        if let Some(name) = self.user {
            client.password = self.password;
            client.user = match reply {
                Value::Integer(created) => Some(AuthenticatedUser { name, created: created.unsigned_abs() }),
                _ => None,
            };
        }
        match self.hello {
            Some(hello) => hello.finish(client, self.is_leader, output),
            None => ReplyWriter::new(output, client.protocol).ok(),
        }
    }
}

/// The error while the first password is not replicated yet.
fn awaits_password() -> CommandError {
    let text = "LOADING nothing was done: this node waits until its first password is replicated, try again";
    CommandError(text.into())
}

/// The error while this node lacks the users.
pub(super) const LACKS_USERS: &str =
    "LOADING nothing was done: this node has to get the users from the other nodes first, try again";

/// Whether only the node's copy of the users protects a command that concerns more than its own connection.
/// The others must keep working: after a rejected MULTI or SELECT, a pipeline would do something else.
pub(super) fn needs_users(command: &Command) -> bool {
    let categories = command.categories();
    let is_private = (categories.has(Categories::CONNECTION) || categories.has(Categories::TRANSACTION))
        && !command.flags.has(Flags::ADMIN)
        && command.name != "client|tracking";
    let is_for_store = command.uses_store() || command.is(Special::Once);
    !(is_for_store || is_private || STATE_COMMANDS.contains(&command.name))
}

/// The error for HELLO without AUTH when a password is needed.
fn no_user() -> CommandError {
    let text = "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO \
                <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP \
                protocol version at the same time";
    CommandError(text.into())
}

/// Checks by this node's copy of the users whether a client may send a command, and returns the error reply
/// otherwise. Not inlined, to keep the caller short: most clusters have no users and skip this check.
#[inline(never)]
pub(super) fn check(
    client: &ClientState,
    command: &Command,
    words: &[&[u8]],
    node: &NodeInfo,
    is_in_transaction: bool,
) -> Result<(), CommandError> {
    // The copy could permit too much: the first password is not replicated yet (`awaits_password`), or this
    // node has just joined or repairs its log (`lacks_users`). `needs_users` selects the commands that
    // nothing but this copy protects.
    if node.awaits_password && !command.flags.has(Flags::NO_AUTH) {
        return Err(awaits_password());
    }
    if node.lacks_users && needs_users(command) {
        return Err(CommandError(LACKS_USERS.into()));
    }

    let user = client.user.as_ref().map(AuthenticatedUser::id);
    let access = Access { users: &node.users, user };
    quorate_commands::check_local(access, command, words)?;

    // Redis denies a command already when it is queued. Only the leader's copy of the users is current
    // enough for that. EXEC is not checked here, because it must end the transaction in any case.
    let is_queued = is_in_transaction && command.uses_store();
    if is_queued && node.is_leader() && node.version.has(Rule::PermissionChecksInMulti) {
        quorate_commands::check_queued(access, command, words)?;
    }
    Ok(())
}
