//! Options of all commands that connect to a node: certificates for TLS, a user and a password.
//!
//! An option that is not on the command line comes from its environment variable, or else from `client.toml`.

use std::env;
use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Arg, ArgMatches, value_parser};
use quorate_console::arguments::{option, value};
use quorate_console::password::{self, PASSWORD_VARIABLE};
use quorate_console::{Failure, USER_VARIABLE, path, to_utf8};
use quorate_net::{Address, TlsConnector, TlsFiles, read_expiries};

use crate::config_file::ConfigFile;
use crate::login::{Login, Password};
use crate::{ADDRESS_DEFAULT, is_same_address};

/// The options from the command line. [`AccessOptions::read`] reads the files that they name.
#[derive(Clone, Debug, Default)]
pub struct AccessOptions {
    tls: TlsFiles,
    user: Option<String>,
    password_file: Option<PathBuf>,
    password: Option<Password>,
    /// Whether the variables and `client.toml` apply.
    has_defaults: bool,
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
        AccessOptions { has_defaults: true, ..AccessOptions::named(matches, NAMES) }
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
            has_defaults: false,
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
        let addresses: Vec<&Address> = addresses.into_iter().collect();
        let options = self.with_defaults(&addresses)?;
        let tls = options.connector(&addresses)?;
        let password = match options.password {
            Some(password) => Some(password),
            None => password::read(options.password_file.as_deref())?.map(Password),
        };
        Ok(Access { tls, login: Login::new(options.user.as_deref(), password)? })
    }

    /// Reads only the certificates, for a request that needs no password.
    pub fn read_certificates(&self, address: &Address) -> Result<TlsConnector, Failure> {
        self.with_defaults(&[address])?.connector(&[address])
    }

    fn connector(&self, addresses: &[&Address]) -> Result<TlsConnector, Failure> {
        if let Some(address) = addresses.iter().find(|address| is_tls(address))
            && self.tls.ca.as_os_str().is_empty()
        {
            return Err(Failure::usage(format!(
                "--tls-ca is not set, but required for {address}; or set QUORATE_TLS_CA"
            )));
        }
        self.tls.connector().map_err(Failure::io)
    }

    /// These options, completed from the variables and from `client.toml`.
    fn with_defaults(&self, addresses: &[&Address]) -> Result<AccessOptions, Failure> {
        if !self.has_defaults {
            return Ok(self.clone());
        }
        let uses_tls = addresses.iter().any(|address| is_tls(address));
        let file = |name| Ok::<_, Failure>(variable(name)?.as_deref().map(path));
        let tls = TlsFiles {
            ca: file("QUORATE_TLS_CA")?.unwrap_or_default(),
            certificate: file("QUORATE_TLS_CERT")?.unwrap_or_default(),
            key: file("QUORATE_TLS_KEY")?.unwrap_or_default(),
        };
        let (user, password_file) = (variable(USER_VARIABLE)?, file("QUORATE_PASSWORD_FILE")?);
        let mut options = self.clone();
        options.fill(ConfigFile { connect: Vec::new(), user, password_file, tls }, uses_tls);
        let config = ConfigFile::read().map_err(Failure::usage)?;
        if options.is_cluster_of(&config, addresses) {
            options.fill(config, uses_tls);
        }
        Ok(options)
    }

    /// Whether the addresses belong to the cluster that the file describes: the file lists them, or its CA
    /// will check their certificates. Other servers must not get the password of the file.
    fn is_cluster_of(&self, config: &ConfigFile, addresses: &[&Address]) -> bool {
        let is_same_file = |ca: PathBuf| config.tls.ca.canonicalize().is_ok_and(|other| other == ca);
        let has_its_ca = match self.tls.ca.as_os_str().is_empty() {
            true => !config.tls.ca.as_os_str().is_empty(),
            false => self.tls.ca.canonicalize().is_ok_and(is_same_file),
        };
        let is_listed = |address: &Address| match config.connect.is_empty() {
            true => address.to_string() == ADDRESS_DEFAULT,
            false => config.connect.iter().any(|listed| is_same_address(listed, address)),
        };
        addresses.iter().all(|address| is_listed(address) || (is_tls(address) && has_its_ca))
    }

    /// Takes the options that are not set yet from `defaults`.
    fn fill(&mut self, defaults: ConfigFile, uses_tls: bool) {
        let has_password = self.password.is_some()
            || self.password_file.is_some()
            || env::var_os(PASSWORD_VARIABLE).is_some();
        // The password of one user is useless for another one.
        let is_other_user = self.user.is_some() && defaults.user.is_some() && self.user != defaults.user;
        if !has_password && !is_other_user {
            self.password_file = defaults.password_file;
        }
        self.user = self.user.take().or(defaults.user);
        // In the container of a node, the variables may name files that only other addresses need.
        if uses_tls {
            let TlsFiles { ca, certificate, key } = defaults.tls;
            let own = &mut self.tls;
            for (file, default) in
                [(&mut own.ca, ca), (&mut own.certificate, certificate), (&mut own.key, key)]
            {
                if file.as_os_str().is_empty() {
                    *file = default;
                }
            }
        }
    }
}

/// The files of the client's certificate and of its CAs, with their expiry in seconds since 1970.
pub fn certificate_expiries(
    options: &AccessOptions,
    addresses: &[Address],
) -> Result<Vec<(PathBuf, u64)>, Failure> {
    let TlsFiles { ca, certificate, .. } = options.with_defaults(&Vec::from_iter(addresses))?.tls;
    // A named pipe can be read only once.
    let read = |file: &PathBuf| if file.is_file() { read_expiries(file) } else { Vec::new() };
    // An old CA may remain beside its successor.
    let (own, of_ca) = (read(&certificate).first().copied(), read(&ca).into_iter().max());
    Ok(Some(certificate).zip(own).into_iter().chain(Some(ca).zip(of_ca)).collect())
}

fn is_tls(address: &Address) -> bool {
    matches!(address, Address::Tls(_))
}

/// The value of an environment variable. An empty one counts as not set.
fn variable(name: &str) -> Result<Option<String>, Failure> {
    Ok(env::var_os(name).map(to_utf8).transpose()?.filter(|text| !text.trim().is_empty()))
}
