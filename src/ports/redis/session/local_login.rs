//! What a node grants by its own copy of the users, without asking the leader.
//!
//! * A client is the user that its certificate names. There is no password that could be outdated, and the
//!   store checks at each command that this user still exists.
//! * Without a leader, AUTH fails. But a client whose password the node's copy accepts may read the state of
//!   the node, as at the HTTP port: operators need it most then.

use quorate_commands::{Access, AuthenticatedUser, Command, Credentials, Handshake, NodeInfo};
use quorate_store::{DEFAULT_USER, PasswordHash, UserId};

use super::Session;
use crate::login::STATE_COMMANDS;

/// What a node knows about a client besides its user. Most connections need none of it.
#[derive(Debug, Default)]
pub(super) struct LocalLogin {
    /// The common name in the certificate of the client.
    certificate_name: Option<Box<str>>,
    /// Whether the client has become that user. After that, only AUTH and RESET change its user.
    is_certificate_used: bool,
    /// The user and the password of the last AUTH, unless the leader has accepted or rejected them.
    attempt: Option<(Box<str>, PasswordHash)>,
    /// The password in the settings, if it was not replicated when the client connected.
    first_password: Option<PasswordHash>,
    /// Whether `protected-mode` closes the connection if the cluster turns out to have no password.
    is_provisional: bool,
}

impl LocalLogin {
    /// The state after RESET.
    pub(super) fn reset(&mut self) {
        self.is_certificate_used = false;
        self.attempt = None;
    }

    /// The user that the node's copy of the users accepts for this client.
    fn accepted_user<'a>(&'a self, node: &NodeInfo) -> Option<UserId<'a>> {
        let (name, password) = match &self.attempt {
            Some((name, password)) => (&**name, Some(password)),
            None => (self.certificate_name.as_deref()?, None),
        };
        let user = node.users.get(name)?;
        // Until the first password is replicated, the user `default` would accept any password.
        let is_accepted = password.is_none_or(|password| {
            if node.awaits_password {
                self.first_password.as_ref() == Some(password)
            } else {
                user.accepts(password)
            }
        });
        is_accepted.then_some(UserId { name, created: user.created })
    }
}

impl Session {
    pub(crate) fn set_certificate_name(&mut self, name: Box<str>) {
        self.local_login.get_or_insert_default().certificate_name = Some(name);
    }

    /// Whether the certificate of the client names the user that it has.
    pub(crate) fn has_certificate_user(&self) -> bool {
        let name = self.local_login.as_ref().and_then(|login| login.certificate_name.as_deref());
        name.is_some() && name == self.state.user.as_ref().map(|user| &*user.name)
    }

    /// The client has connected before the first password was replicated. `is_provisional`: it may only stay
    /// if the cluster then has a password.
    pub(crate) fn await_password(&mut self, first_password: Option<PasswordHash>, is_provisional: bool) {
        let login = self.local_login.get_or_insert_default();
        login.first_password = first_password;
        login.is_provisional = is_provisional;
    }

    pub(super) fn is_provisional(&self) -> bool {
        self.local_login.as_ref().is_some_and(|login| login.is_provisional)
    }

    /// Called before the requests of a turn. Makes the client the user of its certificate, as soon as this
    /// node knows that user. Returns `false` if `protected-mode` forbids the connection.
    pub(crate) fn admit(&mut self, node: &NodeInfo) -> bool {
        let Some(login) = self.local_login.as_mut().filter(|_| !node.awaits_password) else { return true };
        if login.is_provisional && node.needs_no_password() {
            return false;
        }
        login.is_provisional = false;
        if !login.is_certificate_used
            && self.state.user.is_none()
            && self.transaction.is_none()
            && let Some(name) = &login.certificate_name
            && let Some(user) = node.users.get(name).filter(|user| user.is_enabled)
            // As after AUTH, such a client remains unauthenticated, and has the same permissions.
            && !(&**name == DEFAULT_USER && user.needs_no_password)
        {
            self.state.user = Some(AuthenticatedUser { name: name.clone(), created: user.created });
            login.is_certificate_used = true;
        }
        true
    }

    /// Remembers the credentials in AUTH or HELLO, for the case that there is no leader to check them.
    pub(super) fn begin_attempt(&mut self, words: &[&[u8]], node: &NodeInfo) {
        let Ok(Handshake { credentials: Some(Credentials { user, password }), .. }) =
            Handshake::parse(words, self.state.protocol)
        else {
            return;
        };
        let name = user.map_or(Some(DEFAULT_USER), |name| std::str::from_utf8(name).ok());
        let name = name.filter(|name| node.users.get(name).is_some());
        self.local_login.get_or_insert_default().attempt =
            name.map(|name| (name.into(), quorate_commands::hash_password(password)));
    }

    /// The leader has accepted or rejected the credentials.
    pub(super) fn end_attempt(&mut self) {
        if let Some(login) = &mut self.local_login {
            login.attempt = None;
        }
        self.local_login.take_if(|login| login.certificate_name.is_none() && !login.is_provisional);
    }

    /// Whether a client that could not authenticate may send this command nevertheless.
    pub(super) fn may_read_state(&self, command: &Command, words: &[&[u8]], node: &NodeInfo) -> bool {
        let user = self.local_login.as_ref().and_then(|login| login.accepted_user(node));
        user.is_some()
            && self.state.user.is_none()
            && self.transaction.is_none()
            && STATE_COMMANDS.contains(&command.name)
            && quorate_commands::check_local(Access { users: &node.users, user }, command, words).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use quorate_store::{User, Users};

    use super::*;

    #[test]
    fn a_client_of_another_machine_that_came_before_the_users_stays_only_if_there_is_a_password() {
        let mut session = Session::new(1, "10.0.0.1:1");
        session.await_password(Some(PasswordHash([1; 32])), true);
        assert!(session.admit(&NodeInfo { awaits_password: true, ..NodeInfo::default() }));
        assert!(!session.admit(&NodeInfo::default()), "another change of the users has come first");

        let mut users = Users::default();
        users.put(DEFAULT_USER, User { passwords: vec![PasswordHash([2; 32])], ..User::default() }).unwrap();
        session.keep_default_user(&users);
        let node = NodeInfo { users: users.into(), ..NodeInfo::default() };
        assert!(session.admit(&node));
        assert!(!session.is_authenticated(&node), "it never had the permissions of the user default");
    }
}
