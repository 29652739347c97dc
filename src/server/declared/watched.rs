//! Reads `password-file` and `users-file` again and again, and decides when they have changed.
//!
//! A change affects all clients at once. So a file that may be incomplete, or that has a likely slip, is not
//! sent.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use log::{info, warn};
use quorate_base::limits::USERS_BYTES_MAX;
use quorate_base::text;
use quorate_base::time::Span;
use quorate_commands::{UserDeclaration, hash_password};
use quorate_console::{Failure, password};
use quorate_store::Value;

use super::record::{PASSWORD_RECORD, Record, USERS_RECORD};
use crate::settings::Settings;

/// How often the files are read.
pub(super) const CHECK_INTERVAL: Span = Span::milliseconds(500);

/// For how many checks a file must stay the same if it looks cut off. Any other needs one.
const CHECKS_IF_CUT: u8 = 10;

/// The password with `watch-password`, or the users in `users-file`.
pub(crate) struct WatchedFile {
    source: Source,
    pub(super) record: Record,
    /// The digest of the last declaration that the cluster has confirmed to this node.
    pub(super) previous: Option<u64>,
    /// The bytes of that declaration, if this process has read them.
    confirmed_bytes: Vec<u8>,
    /// The content at the last check, if it was valid.
    last: Option<Content>,
    /// How many checks have found the same content again.
    steady_checks: u8,
    /// The last problem. It is logged once, and not at every check.
    logged: String,
}

#[derive(PartialEq, Eq)]
struct Content {
    bytes: Vec<u8>,
    declaration: UserDeclaration,
}

enum Source {
    /// Without a path, the password is that of the environment.
    Password(Option<PathBuf>),
    Users(PathBuf),
}

impl WatchedFile {
    /// Reads the files that the settings name.
    pub(crate) fn read_all(settings: &Settings) -> Result<Vec<WatchedFile>, Failure> {
        let given = |path: &PathBuf| Some(path.clone()).filter(|path| !path.as_os_str().is_empty());
        let password = settings.watch_password.then(|| Source::Password(given(&settings.password_file)));
        let sources = password.into_iter().chain(given(&settings.users_file).map(Source::Users));
        sources.map(|source| WatchedFile::new(source, Path::new(&settings.data))).collect()
    }

    fn new(source: Source, data: &Path) -> Result<WatchedFile, Failure> {
        let record = Record::open(data.join(match source {
            Source::Password(_) => PASSWORD_RECORD,
            Source::Users(_) => USERS_RECORD,
        }));
        Ok(WatchedFile {
            previous: record.digests.as_ref().map(|known| known.first().copied().unwrap_or_default()),
            last: Some(source.read()?),
            source,
            record,
            confirmed_bytes: Vec::new(),
            steady_checks: 0,
            logged: String::new(),
        })
    }

    pub(super) fn name(&self) -> &'static str {
        match self.source {
            Source::Password(Some(_)) => "the password in password-file",
            Source::Password(None) => "the password in QUORATE_PASSWORD",
            Source::Users(_) => "the users in users-file",
        }
    }

    pub(super) fn skip_present_content(&mut self) {
        if let Some(content) = &self.last {
            self.confirm(content.declaration.digest());
        }
    }

    /// Reads the file. Returns its content if that must be sent.
    pub(super) fn changed(&mut self) -> Option<UserDeclaration> {
        let found = self.source.read().inspect_err(|failure| self.warn(&failure.message)).ok();
        self.steady_checks = if found == self.last { self.steady_checks.saturating_add(1) } else { 0 };
        self.last = found;
        let Content { bytes, declaration } = self.last.as_ref().filter(|_| self.steady_checks > 0)?;
        if self.record.digests.as_ref().is_some_and(|known| known.contains(&declaration.digest())) {
            self.confirmed_bytes.clone_from(bytes);
            self.logged.clear();
            return None;
        }
        if let Some(slip) = self.slip(&String::from_utf8_lossy(bytes)) {
            self.warn(slip);
            return None;
        }
        let looks_cut = self.confirmed_bytes.starts_with(bytes) || declaration.is_empty();
        (!looks_cut || self.steady_checks >= CHECKS_IF_CUT).then(|| declaration.clone())
    }

    /// Why valid content is probably not intended.
    fn slip(&self, text: &str) -> Option<&'static str> {
        let is_invisible =
            |letter: char| letter.is_whitespace() || letter.is_control() || letter == '\u{200b}';
        let visible = text.trim_matches(is_invisible);
        match self.source {
            Source::Users(_) if visible.is_empty() => {
                Some("the file is empty; to remove all users, leave a comment such as '# none' in it")
            }
            // The start has warned of such a first password, which clients may use already.
            Source::Password(_) if visible != text && self.previous.is_some() => Some(
                "it begins or ends with a space or an invisible character; remove that, or use ACL SETUSER",
            ),
            _ => None,
        }
    }

    /// Handles the reply of the cluster. After an error, the next check tries again.
    pub(super) fn finish(&mut self, declaration: &UserDeclaration, reply: Result<Value, String>) {
        let name = self.name();
        match reply {
            Err(error) => return self.warn(&error),
            Ok(Value::Array(removed)) => {
                info!("the cluster now has {name}");
                for user in removed {
                    if let Value::Bytes(user) = user {
                        warn!(
                            "users-file has no user {:?}, so it was removed",
                            String::from_utf8_lossy(&user)
                        );
                    }
                }
            }
            Ok(_) => info!("the cluster has got {name} before"),
        }
        self.confirm(declaration.digest());
    }

    /// Records that the content at the last check need not be sent.
    fn confirm(&mut self, digest: u64) {
        self.previous = Some(digest);
        self.confirmed_bytes = self.last.as_ref().map(|content| content.bytes.clone()).unwrap_or_default();
        self.record.write([digest].into());
    }

    fn warn(&mut self, cause: &str) {
        if self.logged != cause {
            warn!("cannot set {} yet: {cause}", self.name());
            cause.clone_into(&mut self.logged);
        }
    }
}

impl Source {
    fn read(&self) -> Result<Content, Failure> {
        match self {
            Source::Password(path) => read_password(path.as_deref()),
            Source::Users(path) => read_users(path),
        }
    }
}

fn read_password(path: Option<&Path>) -> Result<Content, Failure> {
    let found = path.map_or_else(|| password::read(None), |path| password::read_again(path).map(Some))?;
    let missing = || Failure::usage("watch-password needs a password; add --password-file FILE");
    let found = found.ok_or_else(missing)?;
    // No client would send these bytes, so the change would lock all of them out.
    if [&[0xff, 0xfe][..], &[0xfe, 0xff], "\u{feff}".as_bytes()].iter().any(|mark| found.starts_with(mark)) {
        return Err(Failure::usage(
            "the password begins with a byte order mark; save it as UTF-8 without one",
        ));
    }
    Ok(Content { declaration: UserDeclaration::of_password(&hash_password(&found)), bytes: found })
}

fn read_users(path: &Path) -> Result<Content, Failure> {
    let (mut bytes, name) = (Vec::new(), path.display());
    let read =
        File::open(path).and_then(|file| file.take(USERS_BYTES_MAX as u64 + 1).read_to_end(&mut bytes));
    if read.map_err(|error| Failure::io(format!("cannot read {name}: {error}")))? > USERS_BYTES_MAX {
        return Err(Failure::usage(format!("{name} has more than {USERS_BYTES_MAX} bytes")));
    }
    let invalid = |cause| Failure::usage(format!("{name}, {cause}"));
    let text =
        text::decode(&bytes).map_err(|error| invalid(format!("line {}: not text in UTF-8", error.line)))?;
    // If lines end with CR alone, a comment must not hide the users after it.
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    Ok(Content { declaration: UserDeclaration::of_users(&text).map_err(invalid)?, bytes: text.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_looks_cut_off_is_sent_later_and_an_empty_one_never() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("users");
        for (text, checks) in [
            ("user b on", Some(1)),
            ("user a on +@all", Some(CHECKS_IF_CUT)),
            ("# none", Some(CHECKS_IF_CUT)),
            ("", None),
            ("\u{feff} \r\n", None),
        ] {
            std::fs::write(&path, "user a on +@all -flushall\nuser b on").unwrap();
            let mut file = WatchedFile::new(Source::Users(path.clone()), folder.path()).unwrap();
            file.skip_present_content();
            std::fs::write(&path, text).unwrap();
            assert_eq!((0..100).find(|_| file.changed().is_some()), checks, "{text:?}");
        }
    }
}
