//! Options of all commands that connect to a node: certificates for TLS, a user and a password.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Arg, ArgMatches, value_parser};
use quorate_console::arguments::{option, value};
use quorate_console::{Failure, password};
use quorate_net::{Address, TlsConnector, TlsFiles};

use crate::login::{Login, Password};

/// The options from the command line. [`AccessOptions::read`] reads the files that they name.
#[derive(Clone, Debug, Default)]
pub struct AccessOptions {
    tls: TlsFiles,
    user: Option<String>,
    password_file: Option<PathBuf>,
    password: Option<Password>,
}

/// What a client needs to connect to a node.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// The certificates.
    pub tls: TlsConnector,
    /// `None`: the client does not authenticate.
    pub login: Option<Login>,
}

/// The names of the options for a node.
const NAMES: [&str; 5] = ["user", "password-file", "tls-ca", "tls-cert", "tls-key"];

/// The names of the options for the server from which `quorate import` copies.
const SOURCE_NAMES: [&str; 5] =
    ["from-user", "from-password-file", "from-tls-ca", "from-tls-cert", "from-tls-key"];

fn arguments(
    [user, password_file, ca, certificate, key]: [&'static str; 5],
    heading: &'static str,
) -> [Arg; 5] {
    [
        option(user, "NAME", "authenticate as this user (default: 'default', if there is a password)"),
        option(password_file, "FILE", "file with the password; or set QUORATE_PASSWORD")
            .value_parser(value_parser!(OsString)),
        option(ca, "FILE", "for tls: addresses: certificates of the trusted CAs"),
        option(certificate, "FILE", "certificate of this client, if the server requires one"),
        option(key, "FILE", format!("private key of --{certificate}")),
    ]
    .map(|argument| argument.help_heading(heading))
}

impl AccessOptions {
    /// The definitions of the options.
    pub fn arguments() -> [Arg; 5] {
        arguments(NAMES, "Access")
    }

    /// The definitions of the options for the server from which `quorate import` copies.
    pub fn source_arguments() -> [Arg; 5] {
        let mut arguments = arguments(SOURCE_NAMES, "Access to the --from server");
        let help = "for tls: addresses: certificates of the trusted CAs, or that of the server itself";
        arguments[2] = std::mem::take(&mut arguments[2]).help(help);
        arguments
    }

    /// The values of [`AccessOptions::arguments`].
    pub fn of(matches: &ArgMatches) -> AccessOptions {
        AccessOptions::named(matches, NAMES)
    }

    /// The values of [`AccessOptions::source_arguments`].
    pub fn of_source(matches: &ArgMatches) -> AccessOptions {
        AccessOptions::named(matches, SOURCE_NAMES)
    }

    fn named(matches: &ArgMatches, [user, password_file, ca, certificate, key]: [&str; 5]) -> AccessOptions {
        let path = |name| value::<String>(matches, name).unwrap_or_default().into();
        AccessOptions {
            tls: TlsFiles { ca: path(ca), certificate: path(certificate), key: path(key) },
            user: value(matches, user),
            password_file: value::<OsString>(matches, password_file).map(PathBuf::from),
            password: None,
        }
    }

    /// Adds a user and a password that `quorate cli` has got in the manner of redis-cli. `--user` overrides
    /// this user, and this password overrides all others.
    #[must_use]
    pub fn with_login(self, user: Option<String>, password: Option<Vec<u8>>) -> AccessOptions {
        AccessOptions { user: self.user.or(user), password: password.map(Password), ..self }
    }

    /// Like [`AccessOptions::read`], but for the server from which `quorate import` copies. Uses the password
    /// in `QUORATE_PASSWORD` only if a user is set, because it is usually the password of the target cluster.
    pub fn read_for_source(&self, address: &Address) -> Result<Access, Failure> {
        if matches!(address, Address::Tls(_)) && self.tls.ca.as_os_str().is_empty() {
            let text = "the certificate of its CA, or its own one if that is self-signed";
            return Err(Failure::usage(format!("--from-tls-ca is not set, but {address} needs it: {text}")));
        }
        let mut access = self.read([address])?;
        access.tls = self.tls.connector_with_pinning().map_err(Failure::io)?;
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
        let password = match &self.password {
            Some(password) => Some(password.clone()),
            None => password::read(self.password_file.as_deref())?.map(Password),
        };
        Ok(Access { tls, login: Login::new(self.user.as_deref(), password)? })
    }
}
