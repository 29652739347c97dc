//! The user and the password with which a tool authenticates.

use std::fmt;

use quorate_console::Failure;
use quorate_console::password::{BYTE_ORDER_MARK, PASSWORD_VARIABLE};

/// The user of a client that only has a password.
pub(crate) const DEFAULT_USER: &str = "default";

/// A password, which is hidden from debug output.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Password(pub(crate) Vec<u8>);

impl fmt::Debug for Password {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("(hidden)")
    }
}

/// A user and its password.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Login {
    pub(super) user: String,
    pub(super) password: Password,
}

impl Login {
    /// `None` if there is no password and no user.
    pub(super) fn new(user: Option<&str>, password: Option<Password>) -> Result<Option<Login>, Failure> {
        match (password, user) {
            (Some(password), user) => {
                Ok(Some(Login { user: user.unwrap_or(DEFAULT_USER).to_owned(), password }))
            }
            (None, None) => Ok(None),
            (None, Some(user)) => Err(Failure::usage(format!(
                "there is no password for {user:?}; use --password-file FILE or set {PASSWORD_VARIABLE}"
            ))),
        }
    }

    /// The same login without a byte order mark and spaces around the password, which an editor may have
    /// added to the file; `None` if there are none. Earlier releases have accepted them as a part of the
    /// first password, so they are not always wrong.
    pub(super) fn trimmed(&self) -> Option<Login> {
        let text = std::str::from_utf8(&self.password.0).ok()?;
        let trimmed = text.trim_start_matches(BYTE_ORDER_MARK).trim();
        let login = || Login { user: self.user.clone(), password: Password(trimmed.into()) };
        (trimmed != text).then(login)
    }

    /// The command that authenticates.
    pub fn command(&self) -> [&[u8]; 3] {
        [b"AUTH", self.user.as_bytes(), &self.password.0]
    }
}
