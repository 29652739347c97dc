//! Options of all commands that connect to a node: certificates for TLS, a user and a password.

use std::path::PathBuf;

use lexopt::{Parser, ValueExt};
use quorate_console::Failure;
use quorate_net::{Address, TlsConnector, TlsFiles};

use crate::Login;

/// The options from the command line. [`AccessOptions::read`] reads the files that they name.
#[derive(Clone, Debug, Default)]
pub struct AccessOptions {
    tls: TlsFiles,
    user: Option<String>,
    password_file: Option<PathBuf>,
}

/// What a client needs to connect to a node.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// The certificates.
    pub tls: TlsConnector,
    /// `None`: the client does not authenticate.
    pub login: Option<Login>,
}

impl AccessOptions {
    /// Takes the value of the option `--name` from the parser. Returns `false` if that is not an access
    /// option.
    pub fn parse(&mut self, name: &str, parser: &mut Parser) -> Result<bool, lexopt::Error> {
        match name {
            "tls-ca" => self.tls.ca = parser.value()?.string()?.into(),
            "tls-cert" => self.tls.certificate = parser.value()?.string()?.into(),
            "tls-key" => self.tls.key = parser.value()?.string()?.into(),
            "user" => self.user = Some(parser.value()?.string()?),
            "password-file" => self.password_file = Some(parser.value()?.into()),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Like [`AccessOptions::read`], but for the server from which `quorate import` copies. Uses the password
    /// in `QUORATE_PASSWORD` only if a user is set, because it is usually the password of the target cluster.
    pub fn read_for_source(&self, address: &Address) -> Result<Access, Failure> {
        let mut access = self.read([address])?;
        if self.user.is_none() && self.password_file.is_none() {
            access.login = None;
        }
        Ok(access)
    }

    /// Reads the certificates and the password for connections to these addresses.
    pub fn read<'a>(&self, addresses: impl IntoIterator<Item = &'a Address>) -> Result<Access, Failure> {
        let tls_address = addresses.into_iter().find(|address| matches!(address, Address::Tls(..)));
        if let Some(address) = tls_address
            && self.tls.ca.as_os_str().is_empty()
        {
            return Err(Failure::usage(format!("--tls-ca is not set, but required for {address}")));
        }
        let tls = self.tls.connector().map_err(Failure::io)?;
        Ok(Access { tls, login: Login::read(self.user.as_deref(), self.password_file.as_deref())? })
    }
}
