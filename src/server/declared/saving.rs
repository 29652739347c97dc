//! CONFIG REWRITE and ACL SAVE: write the present users and settings into the configuration of Redis.
//!
//! Only the lines that differ are replaced. The result is read as at a start before any file changes.
//!
//! Known limitation: as in Redis, the node handles no other request while it writes the files.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use log::{info, warn};
use quorate_commands::etcd::Roles;
use quorate_commands::{NodeInfo, SaveFiles, SavedFile, UserRules, saved_settings};
use quorate_console::Failure;
use quorate_store::{DEFAULT_USER, Database, User, Users};

use super::configuration::{Configuration, Context, Declared, Pair, setting_digest, user_digests};
use super::record::{Digests, Record, replace_file, with_earlier};

/// The path and the new content of a file.
pub type Draft = (PathBuf, Vec<u8>);

/// Changes of a configuration.
#[derive(Debug)]
pub struct Edits {
    /// The new rules of users; `None` removes one.
    pub users: BTreeMap<String, Option<Vec<Vec<u8>>>>,
    /// The new values of settings.
    pub settings: Vec<Pair>,
}

/// The files of a configuration of Redis. The server does not know their syntax.
pub trait ConfigurationFiles: Send {
    /// What the next start would read, if the drafts replaced their files.
    fn read(&self, drafts: &[Draft]) -> Result<Declared, Failure>;

    /// The files with these changes.
    fn edit(&self, edits: &Edits) -> Result<Vec<Draft>, Failure>;
}

/// Executes both commands.
pub(super) struct Saver {
    files: Box<dyn ConfigurationFiles>,
    context: Context,
    record: PathBuf,
    /// Until this is set, the thread owns the record, and the cluster may lack changes of the files.
    is_stored: Arc<AtomicBool>,
    /// The values that the settings have by the configuration.
    saved: RefCell<BTreeMap<String, String>>,
}

impl Saver {
    pub(super) fn new(
        files: Box<dyn ConfigurationFiles>,
        context: Context,
        record: PathBuf,
        is_stored: Arc<AtomicBool>,
    ) -> Saver {
        Saver { files, context, record, is_stored, saved: RefCell::default() }
    }

    /// Called when the node has its own settings from the configuration, and no clients yet.
    pub(super) fn install(self, configuration: &Configuration, node: &NodeInfo) {
        if configuration.overrides_password() {
            warn!("the configuration overrides the password in QUORATE_PASSWORD or QUORATE_PASSWORD_FILE");
        }
        let of_cluster = configuration.replicated.iter().cloned().chain(configuration.defaults());
        self.saved.borrow_mut().extend(saved_settings(node).into_iter().chain(of_cluster));
        node.modes.files.get_or_init(|| Box::new(self));
    }

    fn save_changes(&self, file: SavedFile, node: &NodeInfo) -> Result<(), Failure> {
        let declared = self.files.read(&[])?;
        let has_all_users = match file {
            SavedFile::Configuration if !declared.has_file => {
                return Err(refusal("The server is running without a config file"));
            }
            SavedFile::Users if !declared.has_aclfile => {
                return Err(refusal(
                    "This Redis instance is not configured to use an ACL file; use CONFIG REWRITE",
                ));
            }
            SavedFile::Configuration => !declared.has_aclfile,
            SavedFile::Users => true,
        };
        let lacks_default = file == SavedFile::Users && !declared.has_default_line();
        let before = Configuration::new(declared, self.context);
        // ACL SAVE also saves a password that so far only `requirepass` has set. The line would override a
        // password in the settings, and with it all later changes of that file or variable.
        let adds_default = lacks_default && !node.users.needs_no_password() && !before.follows_settings;
        // The users of `users-file` would return at each start, even after their removal from that file.
        let added = node.users.iter().filter(|_| !self.context.has_users_file);
        let added = added.filter(|(name, user)| !is_only_for_etcd(&node.users, name, user));
        let names: BTreeSet<&str> = before.users.iter().chain(added).map(|(name, _)| name).collect();
        // `requirepass` is a setting, so CONFIG REWRITE always saves the user `default`.
        let names = names.into_iter().filter(|name| has_all_users || *name == DEFAULT_USER);
        let rules = |users: &Users, name: &str| users.get(name).map(|user| UserRules::of(user).all());
        let names = names.filter(|name| {
            adds_default && *name == DEFAULT_USER || rules(&before.users, name) != rules(&node.users, name)
        });
        let mut settings = saved_settings(node);
        settings.retain(|(name, value)| {
            file == SavedFile::Configuration && self.saved.borrow().get(name) != Some(value)
        });
        let edits = Edits {
            users: names.map(|name| (name.to_owned(), rules(&node.users, name))).collect(),
            settings,
        };
        let drafts = self.files.edit(&edits)?;
        let after = Configuration::new(self.files.read(&drafts)?, self.context);
        let login =
            |users: &Users, name| users.get(name).map(UserRules::of).map(|it| (it.state, it.passwords));
        if let Some(name) =
            edits.users.keys().find(|name| login(&after.users, name) != login(&node.users, name))
        {
            return Err(refusal(format!(
                "nothing was saved: an option, a variable or an included file declares the user {name:?}"
            )));
        }
        self.write(&drafts, [&before, &after], &edits.settings, node)?;
        self.saved.borrow_mut().extend(edits.settings);
        Ok(())
    }

    /// Writes the files and the record, so that no start takes the saved or the replaced lines for changes.
    fn write(
        &self,
        drafts: &[Draft],
        [before, after]: [&Configuration; 2],
        settings: &[Pair],
        node: &NodeInfo,
    ) -> Result<(), Failure> {
        let cannot_write =
            |path: &Path, error| Failure::io(format!("cannot write {}: {error}", path.display()));
        let mut record = Record::open(self.record.clone());
        let old = record.digests.clone().unwrap_or_default();
        let present: Digests =
            user_digests(&node.users).chain(saved_settings(node).iter().map(setting_digest)).collect();
        // The operator's edits since the start stay changes, unless the cluster has them.
        let edited = &before.digests() - &(&old | &present);
        let mut new = &after.digests() - &edited;
        new.extend(settings.iter().map(setting_digest));
        record.try_write(with_earlier(&new, &old)).map_err(|error| cannot_write(&self.record, error))?;
        for (path, bytes) in drafts {
            if let Err(error) = replace_file(path, bytes) {
                // The operator may now write the same lines, which are then a change.
                if *path == drafts[0].0 {
                    record.write(old);
                }
                return Err(cannot_write(path, error));
            }
            info!("saved {}", path.display());
        }
        Ok(())
    }
}

impl SaveFiles for Saver {
    fn save(&self, file: SavedFile, node: &NodeInfo) -> Result<(), String> {
        if !self.is_stored.load(Ordering::Acquire) {
            return Err(
                "LOADING this node has not compared its configuration with the cluster yet".to_owned()
            );
        }
        self.save_changes(file, node).map_err(|failure| {
            warn!("cannot save the configuration: {}", failure.message);
            format!("ERR {}", failure.message.split_whitespace().collect::<Vec<_>>().join(" "))
        })
    }
}

impl fmt::Debug for Saver {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Saver")
    }
}

/// Whether a role limits a user to the database of etcd. No file can say that, and a start keeps the user.
fn is_only_for_etcd(users: &Users, name: &str, user: &User) -> bool {
    Roles(users).is_or_has_role(name)
        && user.all_permissions().any(|it| !it.allows_database(Database::default()))
}

/// Unlike [`Failure::usage`], it does not refer a client to the help of the program.
fn refusal(message: impl Into<String>) -> Failure {
    Failure { code: quorate_console::EXIT_USAGE, message: message.into() }
}
