//! The file `client.toml`, which tells the tools where a cluster is and how to log in.

use std::env;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use quorate_base::text::{self, closest};
use quorate_console::{CLIENT_CONFIG_VARIABLE, did_you_mean, path};
use quorate_net::{ADDRESS_FORMS, Address, TlsFiles, Url, quote_address};
use toml::de::{DeTable, DeValue};

/// The file for all users of a machine.
const SYSTEM_FILE: &str = "/etc/quorate/client.toml";

/// The longest file, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

const KEYS: [&str; 6] = ["connect", "user", "password-file", "tls-ca", "tls-cert", "tls-key"];

/// The content of the file. A key that it lacks is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConfigFile {
    pub(crate) connect: Vec<Address>,
    pub(crate) user: Option<String>,
    pub(crate) password_file: Option<PathBuf>,
    pub(crate) tls: TlsFiles,
}

/// The path of the file that the tools use, if there is one.
pub fn config_file_path() -> Option<PathBuf> {
    if let Some(named) = env::var_os(CLIENT_CONFIG_VARIABLE) {
        let named = named.to_str().map_or_else(|| PathBuf::from(&named), path);
        return Some(named).filter(|named| !named.as_os_str().is_empty());
    }
    let folder = env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).filter(|folder| folder.is_absolute());
    let folder = folder.or_else(|| Some(env::home_dir()?.join(".config")));
    let own = folder.map(|folder| folder.join("quorate/client.toml"));
    own.into_iter().chain([SYSTEM_FILE.into()]).find(|file| file.exists())
}

impl ConfigFile {
    /// Reads the file at [`config_file_path`]. Without a file, all keys are empty.
    pub(crate) fn read() -> Result<ConfigFile, String> {
        let Some(file) = config_file_path() else { return Ok(ConfigFile::default()) };
        let mut bytes = Vec::new();
        File::open(&file)
            .and_then(|opened| opened.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
            .map_err(|error| format!("cannot read {}: {error}", file.display()))?;
        if bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(format!("{} has more than {FILE_BYTES_MAX} bytes", file.display()));
        }
        ConfigFile::parse(&bytes, file.parent().unwrap_or(Path::new("")))
            .map_err(|(line, error)| format!("file {}, line {line}: {error}", file.display()))
    }

    /// Relative paths begin at `folder`. An error has the number of its line.
    fn parse(bytes: &[u8], folder: &Path) -> Result<ConfigFile, (usize, String)> {
        let text = text::decode(bytes)
            .map_err(|error| (error.line, "this is not valid UTF-8; save the file as UTF-8".to_owned()))?;
        let line = |offset: usize| text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1;
        let table = DeTable::parse(&text).map_err(|error| {
            (line(error.span().map_or(0, |span| span.start)), error.message().replace('\n', "; "))
        })?;
        if table.get_ref().is_empty() {
            return Err((1, format!("the file has none of the keys {}", KEYS.join(", "))));
        }
        let mut config = ConfigFile::default();
        for (key, value) in table.get_ref() {
            let set = config.set(key.get_ref(), value.get_ref(), folder);
            set.map_err(|error| (line(key.span().start), error))?;
        }
        Ok(config)
    }

    fn set(&mut self, key: &str, value: &DeValue<'_>, folder: &Path) -> Result<(), String> {
        let text_of = |value: &DeValue<'_>| {
            let text = value.as_str().map(str::trim).filter(|text| !text.is_empty());
            text.map(str::to_owned).ok_or_else(|| format!("{key} must be a text in quotes, and not empty"))
        };
        let file = || text_of(value).map(|text| folder.join(path(&text)));
        match (key, value) {
            ("connect", DeValue::Array(addresses)) => {
                for address in addresses {
                    self.connect.push(parse_address(&text_of(address.get_ref())?)?);
                }
            }
            ("connect", _) => {
                let text = text_of(value)?;
                self.connect = text.split(',').map(parse_address).collect::<Result<_, _>>()?;
            }
            ("user", _) => self.user = Some(text_of(value)?),
            ("password-file", _) => self.password_file = Some(file()?),
            ("tls-ca", _) => self.tls.ca = file()?,
            ("tls-cert", _) => self.tls.certificate = file()?,
            ("tls-key", _) => self.tls.key = file()?,
            _ => {
                let hint = did_you_mean(closest(key, KEYS));
                return Err(format!("there is no key {key:?} (the keys are {}){hint}", KEYS.join(", ")));
            }
        }
        Ok(())
    }
}

/// Does not look up the host: the name of one dead node must not keep the tools from the others.
fn parse_address(text: &str) -> Result<Address, String> {
    Address::parse_only(text, Url::Redis)
        .map_err(|reason| format!("invalid address {} ({reason}): {ADDRESS_FORMS}", quote_address(text)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<ConfigFile, (usize, String)> {
        ConfigFile::parse(text.as_bytes(), Path::new("/etc/q"))
    }

    #[test]
    fn paths_begin_at_the_file_and_addresses_are_a_list_or_a_text() {
        let config = parse("connect = ['unix:/a', 'unix:/b']\ntls-ca = 'ca.crt'\ntls-key = '/k'").unwrap();
        assert_eq!((&*config.tls.ca, &*config.tls.key), (Path::new("/etc/q/ca.crt"), Path::new("/k")));
        assert_eq!(config.connect.len(), 2);
        let from_windows = "\u{feff}connect = 'unix:/a, unix:/b'\r\ntls-ca = 'ca.crt'\r\ntls-key = '/k'\r\n";
        assert_eq!(parse(from_windows), Ok(config));
    }

    #[test]
    fn an_error_names_its_line_and_no_password() {
        assert!(parse("# empty\n").unwrap_err().1.contains("none of the keys"));
        for (text, part) in [
            ("tls_ca = 'a'", "did you mean tls-ca?"),
            ("password = 'hidden'", "there is no key \"password\""),
            ("user = 7", "user must be a text"),
            ("tls-ca = ''", "not empty"),
            ("connect = 'redis://me:hidden@localhost'", "password"),
            ("user = hidden", "quot"),
        ] {
            let (line, error) = parse(&format!("# first\n{text}")).unwrap_err();
            assert!(line == 2 && error.contains(part) && !error.contains("hidden"), "{line}: {error}");
        }
    }
}
