//! Authentication: the name and password of a user are exchanged for a token. A request without a token
//! has the user that the certificate of its client names.
//!
//! A token contains an HMAC of the user and the hash of its password, computed with the secret of the
//! cluster. So every node accepts it without storing it, also after a restart, until the password changes or
//! the user is deleted.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorate_base::hexadecimal;
use quorate_commands::{AuthenticatedUser, Batch, Rejection};
use quorate_group::peers::Mac;
use quorate_store::{DEFAULT_USER, PasswordHash, User};
use quorate_wire::http::Request;

use super::failure::{
    FAILED_PRECONDITION, Failure, INVALID_ARGUMENT, PERMISSION_DENIED, UNAUTHENTICATED, UNAVAILABLE,
};
use crate::connections::Origin;
use crate::handler::Handler;

/// What the HMAC of a token covers: its purpose, the name of the user, the revision at which the user was
/// created, and the hash of the password.
type Statement<'a> = (&'static str, &'a str, u64, [u8; 32]);

impl Handler<'_> {
    /// Rejects all calls while the node's copy of the users is not the one of the cluster.
    pub(super) fn check_users_known(&self) -> Result<(), Failure> {
        let text = if self.cluster.awaits_password() {
            "etcdserver: not ready, the first password is not replicated yet"
        } else if self.cluster.lacks_old_entries() {
            "etcdserver: not ready, this node has to get the users from the other nodes first"
        } else {
            return Ok(());
        };
        Err(Failure::new(UNAVAILABLE, text))
    }

    /// Rejects the requests that `protected-mode` forbids.
    pub(super) fn check_protected_mode(&self, request: &Request<'_>, is_local: bool) -> Result<(), Failure> {
        // Websites in a browser on this machine must not change keys.
        let is_safe = is_local && request.is_safe_from_rebinding() && !request.is_from_website;
        if self.cluster.is_protected() && self.cluster.store().users().needs_no_password() && !is_safe {
            let text = "etcdserver: while there is no password, only requests from this machine are \
                        accepted; their URL must contain localhost or an IP address, and they must not \
                        come from a website (setting protected-mode)";
            return Err(Failure::new(PERMISSION_DENIED, text));
        }
        Ok(())
    }

    /// The user on whose behalf a request is executed. `None`: the client has not authenticated, and need
    /// not.
    pub(super) fn user_of_request(
        &self,
        request: &Request<'_>,
        origin: &Origin,
    ) -> Result<Option<AuthenticatedUser>, Failure> {
        // A browser would also use its certificate for the requests of any website.
        let named = origin.certificate_name.as_deref().filter(|_| !request.is_from_website);
        match request.authorization {
            None if let Some(user) = named.and_then(|name| self.user_of_certificate(name)) => Ok(Some(user)),
            Some(token) => self.user_of_token(token).map(|(user, _)| Some(user)).ok_or_else(invalid_token),
            None if self.cluster.store().users().needs_no_password() => Ok(None),
            None => Err(Failure::new(INVALID_ARGUMENT, "etcdserver: user name is empty")),
        }
    }

    /// A token for the user with this name and password.
    pub(super) fn new_token(&self, name: &str, password: &str) -> Result<String, Failure> {
        let users = self.cluster.store().users();
        if users.is_open() {
            return Err(Failure::new(FAILED_PRECONDITION, "etcdserver: authentication is not enabled"));
        }
        let hash = quorate_commands::hash_password(password.as_bytes());
        let Some(user) = users.get(name).filter(|user| user.is_enabled && user.accepts(&hash)) else {
            self.cluster.count_rejection(Rejection::WrongPassword);
            return Err(wrong_password());
        };
        // Such a user can log in with any password, so the token must not depend on it.
        let hash = if user.needs_no_password { NO_PASSWORD } else { hash };
        let mac = self.cluster.sign(&statement(name, user, &hash)).to_bytes();
        Ok(format!("{}.{}", BASE64_STANDARD.encode(name), BASE64_STANDARD.encode(mac)))
    }

    /// The user with the name in a certificate; `None` if there is none, or if it needs no authentication.
    fn user_of_certificate(&self, name: &str) -> Option<AuthenticatedUser> {
        let user = self.cluster.store().users().get(name).filter(|user| user.is_enabled)?;
        let is_open = name == DEFAULT_USER && user.needs_no_password;
        (!is_open).then(|| AuthenticatedUser { name: name.into(), created: user.created })
    }

    /// Whether a request has only a certificate, whose user this node does not know, or not yet.
    pub(super) fn has_unknown_name(&self, request: &Request<'_>, origin: &Origin) -> bool {
        let name = origin.certificate_name.as_deref().filter(|_| request.authorization.is_none());
        name.is_some_and(|name| self.user_of_certificate(name).is_none())
    }

    /// The read that checks whether the password of a token is still valid.
    pub(super) fn password_check(&self, token: &str) -> Option<Batch> {
        let (user, hash) = self.user_of_token(token)?;
        Some(Batch::one(&["_auth", &hexadecimal::encode(&hash.0), &user.name]))
    }

    /// The user and the password of a token; `None` if the token is invalid.
    fn user_of_token(&self, token: &str) -> Option<(AuthenticatedUser, PasswordHash)> {
        let (name, mac) = token.split_once('.')?;
        let name = String::from_utf8(BASE64_STANDARD.decode(name).ok()?).ok()?;
        let mac = Mac::of_bytes(BASE64_STANDARD.decode(mac).ok()?.try_into().ok()?);
        let user = self.cluster.store().users().get(&name).filter(|user| user.is_enabled)?;
        let mut hashes = user.passwords.iter().chain(user.needs_no_password.then_some(&NO_PASSWORD));
        let hash = hashes.find(|hash| self.cluster.verify(&statement(&name, user, hash), mac))?;
        Some((AuthenticatedUser { name: name.into(), created: user.created }, *hash))
    }
}

pub(super) fn invalid_token() -> Failure {
    Failure::new(UNAUTHENTICATED, "etcdserver: invalid auth token")
}

pub(super) fn wrong_password() -> Failure {
    Failure::new(INVALID_ARGUMENT, "etcdserver: authentication failed, invalid user ID or password")
}

/// Stands for the password of a user that needs none.
const NO_PASSWORD: PasswordHash = PasswordHash([0; 32]);

/// What the HMAC of a token for this user covers.
fn statement<'a>(name: &'a str, user: &User, hash: &PasswordHash) -> Statement<'a> {
    ("token of the etcd API", name, user.created, hash.0)
}
