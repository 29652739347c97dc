//! The thread that passes changes of `password-file` and `users-file` on to the cluster.
//!
//! Nodes get a changed file at different times. So a node sends the content of a file only if it differs from
//! the last one that this node has sent, which a record in its data directory identifies: a restart with an
//! old file changes nothing. A node without a record sends it, unless it joins a cluster: its file may be
//! outdated. The cluster ignores a declaration that equals the last one, so that undoes no ACL SETUSER.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use log::{info, warn};
use quorate_base::limits::USERS_BYTES_MAX;
use quorate_base::text;
use quorate_base::time::Span;
use quorate_commands::{UserDeclaration, hash_password};
use quorate_console::{Failure, password};
use quorate_runtime::{Clock, Gone, Mailbox, MailboxSender, mailbox};
use quorate_store::Value;

use crate::host::Host;
use crate::report::Report;
use crate::settings::Settings;

/// How often the files are read.
const CHECK_INTERVAL: Span = Span::milliseconds(500);

/// A reply that takes longer than this causes a warning.
const PATIENCE: Span = Span::milliseconds(30_000);

/// The files that a node watches.
#[derive(Default)]
pub(super) struct UserFiles(Vec<UserFile>);

struct UserFile {
    source: Source,
    /// The file with the digest of the last declaration that the cluster has confirmed to this node.
    record: PathBuf,
    confirmed: Option<u64>,
    /// The content at the last check, if it was valid.
    last: Option<UserDeclaration>,
    /// The last problem. It is logged once, and not at every check.
    logged: String,
}

enum Source {
    /// Without a path, the password is that of the environment.
    Password(Option<PathBuf>),
    Users(PathBuf),
}

impl UserFiles {
    /// Reads the files that the settings name. An invalid one prevents the start.
    pub(super) fn read(settings: &Settings) -> Result<UserFiles, Failure> {
        let given = |path: &PathBuf| Some(path.clone()).filter(|path| !path.as_os_str().is_empty());
        let password = settings.watch_password.then(|| Source::Password(given(&settings.password_file)));
        let sources = password.into_iter().chain(given(&settings.users_file).map(Source::Users));
        let files = sources.map(|source| UserFile::new(source, Path::new(&settings.data)));
        files.collect::<Result<_, _>>().map(UserFiles)
    }

    /// For a node that has just joined a cluster: only later changes of its files are sent.
    pub(super) fn skip_present_content(&mut self) {
        for file in &mut self.0 {
            file.confirm(file.last.as_ref().map(UserDeclaration::digest));
        }
    }

    /// Starts the thread if there are files. It needs the replies to its declarations, and ends when the
    /// returned sender is dropped.
    pub(super) fn start(
        mut self,
        host: &Host,
        node: MailboxSender<Report>,
        clock: Clock,
    ) -> io::Result<Option<MailboxSender<Value>>> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let (sender, replies) = mailbox(1, None);
        host.spawn("users", move || {
            while self.check(&node, &replies, clock).is_ok() {}
            Ok(())
        })?;
        Ok(Some(sender))
    }

    /// Sends what has changed, and waits until the next check is due.
    fn check(
        &mut self,
        node: &MailboxSender<Report>,
        replies: &Mailbox<Value>,
        clock: Clock,
    ) -> Result<(), Gone> {
        for file in &mut self.0 {
            let Some(declaration) = file.changed() else { continue };
            // Until the reply, the cluster can have either content.
            file.confirm(None);
            node.send(Report::Declaration(declaration.batch())).map_err(|_| Gone)?;
            let reply = loop {
                match replies.receive(clock.real(clock.now() + PATIENCE))? {
                    Some(reply) => break reply,
                    None => file.warn("that needs a leader, and this release on all members"),
                }
            };
            file.finish(&declaration, &reply);
        }
        replies.receive(clock.real(clock.now() + CHECK_INTERVAL)).map(drop)
    }
}

impl UserFile {
    fn new(source: Source, data: &Path) -> Result<UserFile, Failure> {
        let record = data.join(match source {
            Source::Password(_) => "declared-password",
            Source::Users(_) => "declared-users",
        });
        // A record that is missing or damaged only causes one more declaration.
        let confirmed = fs::read_to_string(&record).ok().and_then(|text| text.trim().parse().ok());
        Ok(UserFile { last: Some(source.read()?), source, record, confirmed, logged: String::new() })
    }

    /// The content if it must be sent. It must be the same at two checks: an editor may be writing the file.
    fn changed(&mut self) -> Option<UserDeclaration> {
        let found = self.source.read().inspect_err(|failure| self.warn(&failure.message)).ok();
        let is_steady = std::mem::replace(&mut self.last, found.clone()) == found;
        let found = found.filter(|_| is_steady)?;
        if self.confirmed == Some(found.digest()) {
            self.logged.clear();
            return None;
        }
        Some(found)
    }

    /// Handles the reply of the cluster. After an error, the next check tries again.
    fn finish(&mut self, declaration: &UserDeclaration, reply: &Value) {
        let name = self.source.name();
        match reply {
            Value::Error(error) => return self.warn(error),
            Value::Array(removed) => {
                info!("the cluster now has {name}");
                for user in removed {
                    if let Value::Bytes(user) = user {
                        warn!(
                            "users-file has no user {:?}, so it was removed",
                            String::from_utf8_lossy(user)
                        );
                    }
                }
            }
            _ => info!("the cluster has got {name} before"),
        }
        self.confirm(Some(declaration.digest()));
    }

    /// Records the digest of the content that need not be sent.
    fn confirm(&mut self, digest: Option<u64>) {
        if std::mem::replace(&mut self.confirmed, digest) == digest {
            return;
        }
        let name = self.source.name();
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&self.record);
        let line = digest.map(|digest| format!("{digest}\n")).unwrap_or_default();
        if let Err(error) =
            file.and_then(|mut file| file.write_all(line.as_bytes()).and_then(|()| file.sync_all()))
        {
            warn!("cannot write {}: {error}; the next start sends {name} again", self.record.display());
        }
    }

    fn warn(&mut self, cause: &str) {
        if self.logged != cause {
            warn!("cannot set {} yet: {cause}", self.source.name());
            cause.clone_into(&mut self.logged);
        }
    }
}

impl Source {
    fn name(&self) -> &'static str {
        match self {
            Source::Password(Some(_)) => "the password in password-file",
            Source::Password(None) => "the password in QUORATE_PASSWORD",
            Source::Users(_) => "the users in users-file",
        }
    }

    fn read(&self) -> Result<UserDeclaration, Failure> {
        match self {
            Source::Password(path) => read_password(path.as_deref()),
            Source::Users(path) => read_users(path),
        }
    }
}

fn read_password(path: Option<&Path>) -> Result<UserDeclaration, Failure> {
    let found = path.map_or_else(|| password::read(None), |path| password::read_again(path).map(Some))?;
    let missing = || Failure::usage("watch-password needs a password; add --password-file FILE");
    let found = found.ok_or_else(missing)?;
    // No client would send these bytes, so the change would lock all of them out.
    if [&[0xff, 0xfe][..], &[0xfe, 0xff], "\u{feff}".as_bytes()].iter().any(|mark| found.starts_with(mark)) {
        return Err(Failure::usage(
            "the password begins with a byte order mark; save it as UTF-8 without one",
        ));
    }
    Ok(UserDeclaration::of_password(&hash_password(&found)))
}

fn read_users(path: &Path) -> Result<UserDeclaration, Failure> {
    let (mut bytes, name) = (Vec::new(), path.display());
    let read =
        File::open(path).and_then(|file| file.take(USERS_BYTES_MAX as u64 + 1).read_to_end(&mut bytes));
    if read.map_err(|error| Failure::io(format!("cannot read {name}: {error}")))? > USERS_BYTES_MAX {
        return Err(Failure::usage(format!("{name} has more than {USERS_BYTES_MAX} bytes")));
    }
    let text = text::decode(&bytes).map_err(|error| format!("line {}: not text in UTF-8", error.line));
    // If lines end with CR alone, a comment must not hide the users after it.
    let users =
        text.and_then(|text| UserDeclaration::of_users(&text.replace("\r\n", "\n").replace('\r', "\n")));
    users.map_err(|cause| Failure::usage(format!("{name}, {cause}")))
}
