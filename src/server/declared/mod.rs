//! The passwords, users and settings that the settings and files of a node declare for its cluster.
//!
//! [`Sources`] reads all of them, and decides which one has the say over what. They reach the log through
//! `Node`, one request at a time, in this order:
//!
//! | source | takes effect |
//! |---|---|
//! | `password-file`, `QUORATE_PASSWORD` | in a cluster without users; with `reset-password`, at each start |
//! | a configuration of Redis | at each start if the node is alone; otherwise, what has changed in it |
//! | `watch-password`, `users-file` | when the file changes |
//!
//! | module | contents |
//! |---|---|
//! | `record` | what this node has declared before, and whether a change of it is outdated |
//! | `configuration` | the log entry for a configuration of Redis |
//! | `watched` | reads the files that are watched |
//! | `sender` | the thread that sends both |
//! | `saving` | CONFIG REWRITE and ACL SAVE |

mod configuration;
mod record;
mod saving;
mod sender;
mod watched;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub use configuration::Declared;
use configuration::{ClusterState, Configuration, Context, Pair};
use log::warn;
use quorate_base::time::{Instant, Now, Span};
use quorate_commands::{Call, ClientState, Run};
use quorate_console::password::{self, PASSWORD_VARIABLE};
use quorate_console::{Failure, announce};
use quorate_node::Node;
use quorate_runtime::{Clock, MailboxSender, mailbox};
use quorate_store::PasswordHash;
use quorate_wire::resp::{Protocol, ReplyWriter};
use record::{CONFIGURATION_RECORD, Record};
pub(super) use record::{RECORDS, replace_file};
use saving::Saver;
pub use saving::{ConfigurationFiles, Draft, Edits};
use sender::{Answer, Sender};
pub(super) use watched::WatchedFile;

use crate::host::Host;
use crate::report::Report;
use crate::settings::Settings;

/// How often the event loop checks whether the configuration is stored.
const CHECK_INTERVAL: Span = Span::milliseconds(10);

/// How long a node that is alone lets clients wait for the last entries of its log, which can change the
/// users. If one of them cannot be executed, an administrator must be able to connect.
const LOG_WAIT_MAX: Span = Span::milliseconds(10_000);

/// Everything that a node declares, as it is read before the start.
#[derive(Default)]
pub(super) struct Sources {
    /// See `Setup::first_password`.
    pub(super) first_password: Option<PasswordHash>,
    /// See `Setup::resets_password`.
    pub(super) resets_password: bool,
    redis: Option<(Configuration, Box<dyn ConfigurationFiles>)>,
    watched: Vec<WatchedFile>,
    data: PathBuf,
}

/// The part of the event loop that serves the sources. The thread ends when it is dropped.
#[derive(Default)]
pub(super) struct Declarations {
    to_sender: Option<MailboxSender<Answer>>,
    saver: Option<Saver>,
    /// `None` once the configuration of Redis is stored.
    start: Option<PendingStart>,
}

/// A node whose configuration of Redis may not be stored yet.
struct PendingStart {
    configuration: Configuration,
    record: Record,
    /// Set by the thread.
    is_stored: Arc<AtomicBool>,
    started_at: Option<Instant>,
    holds_clients: bool,
}

impl Sources {
    /// Reads the files that the settings name. An invalid one prevents the start.
    pub(super) fn read(
        settings: &Settings,
        redis: Option<(Declared, Box<dyn ConfigurationFiles>)>,
        host: &Host,
    ) -> Result<Sources, Failure> {
        // Without a file, the password is that of an environment variable, which an embedded node ignores.
        let may_have_password =
            matches!(host, Host::Process) || !settings.password_file.as_os_str().is_empty();
        let password = if may_have_password { read_first_password(settings)? } else { None };
        let context = Context::new(settings, password, host.has_restarted());
        let redis = match redis {
            // A node that restarts itself has the directives of its first start, without the saved changes.
            Some((first, files)) if host.has_restarted() => {
                let again = files
                    .read(&[])
                    .inspect_err(|it| warn!("using the earlier configuration: {}", it.message));
                Some((again.unwrap_or(first), files))
            }
            redis => redis,
        };
        Ok(Sources {
            first_password: password.filter(|_| redis.is_none() || settings.reset_password),
            resets_password: settings.reset_password && !host.has_restarted(),
            redis: redis.map(|(declared, files)| (Configuration::new(declared, context), files)),
            watched: WatchedFile::read_all(settings)?,
            data: Path::new(&settings.data).to_owned(),
        })
    }

    /// Whether they give the user `default` a password.
    pub(super) fn has_password(&self) -> bool {
        self.first_password.is_some() || self.redis.as_ref().is_some_and(|(it, _)| it.has_password())
    }

    /// For a node that has just joined a cluster: its files may be outdated, so only later changes are sent.
    pub(super) fn skip_present_content(&mut self) {
        self.watched.iter_mut().for_each(WatchedFile::skip_present_content);
    }

    /// Starts the thread if it has something to do.
    pub(super) fn start(
        self,
        host: &Host,
        node: MailboxSender<Report>,
        clock: Clock,
    ) -> io::Result<Declarations> {
        let Sources { redis, watched, data, .. } = self;
        if redis.is_none() && watched.is_empty() {
            return Ok(Declarations::default());
        }
        let ((to_sender, answers), (configuration, files)) = (mailbox(1, None), redis.unzip());
        let (path, is_stored) = (data.join(CONFIGURATION_RECORD), Arc::new(AtomicBool::new(false)));
        let mut record = Record::open(path.clone());
        let start = configuration.clone().map(|configuration| PendingStart {
            configuration,
            record: record.clone(),
            is_stored: Arc::clone(&is_stored),
            started_at: None,
            holds_clients: true,
        });
        let saver = configuration.as_ref().zip(files).map(|(configuration, files)| {
            Saver::new(files, configuration.context, path, Arc::clone(&is_stored))
        });
        host.spawn("users", move || {
            let sender = Sender { node, answers, clock };
            if configuration.is_none_or(|it| sender.store_configuration(&it, &mut record).is_ok()) {
                is_stored.store(true, Ordering::Release);
                sender.watch(watched);
            }
            Ok(())
        })?;
        Ok(Declarations { to_sender: Some(to_sender), saver, start })
    }
}

impl Declarations {
    /// Whether connections of clients must wait, so that an old password is never valid, and a new cluster is
    /// never open.
    pub(super) fn holds_clients(&self) -> bool {
        self.start.as_ref().is_some_and(|start| start.holds_clients)
    }

    /// When [`Declarations::before_turn`] has work.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        self.start.is_some().then(|| now + CHECK_INTERVAL)
    }

    /// Returns whether the clients that have waited can be accepted now.
    pub(super) fn before_turn(&mut self, now: Now, node: &mut Node) -> bool {
        let Some(start) = &mut self.start else { return false };
        if let Some(saver) = self.saver.take() {
            start.configuration.local.iter().for_each(|pair| set_on_node(now, node, pair));
            saver.install(&start.configuration, &node.info(now));
        }
        let (started_at, held) = (*start.started_at.get_or_insert(now.monotonic), start.holds_clients);
        if start.is_stored.load(Ordering::Acquire) {
            // Scripts and test libraries wait for this line of Redis.
            announce("Ready to accept connections");
            self.start = None;
        } else if held {
            start.holds_clients = start.configuration.context.replaces_all
                && now.monotonic < started_at + LOG_WAIT_MAX
                || start.configuration.distrusts(&cluster_state(node), &start.record);
        }
        held && !self.holds_clients()
    }

    /// Passes a reply on to the thread.
    pub(super) fn after_turn(&self, node: &mut Node) -> io::Result<()> {
        let Some((reply, thread)) = node.take_declaration_reply().zip(self.to_sender.as_ref()) else {
            return Ok(());
        };
        let sent = thread.try_send(Answer { reply, cluster: cluster_state(node) });
        sent.map_err(|_| io::Error::other("the thread for the users has ended"))
    }
}

fn cluster_state(node: &Node) -> ClusterState {
    let group = &node.group;
    ClusterState::of(group.store(), group.membership().members().iter().any(|it| it.id != node.id()))
}

/// The hash of the password that the user `default` gets if the cluster has no users yet. `None` if the
/// settings contain no password.
pub(super) fn read_first_password(settings: &Settings) -> Result<Option<PasswordHash>, Failure> {
    let file = Some(settings.password_file.as_path()).filter(|file| !file.as_os_str().is_empty());
    let Some(password) = password::read(file)? else { return Ok(None) };
    let source = file.map_or(PASSWORD_VARIABLE.into(), |file| file.display().to_string());
    password::check_ends(&password, &source, settings.is_new_cluster())?;
    Ok(Some(quorate_commands::hash_password(&password)))
}

/// Executes CONFIG SET for a setting of this node. Such settings only tune it, so it runs without one.
fn set_on_node(now: Now, node: &mut Node, (name, value): &Pair) {
    let command = quorate_commands::find_name(b"config|set").expect("it is in the table");
    let Run::Local(run) = command.run else { unreachable!("each node executes CONFIG SET") };
    let (words, mut reply) = (["config", "set", name, value].map(str::as_bytes), Vec::new());
    let (client, info) = (&mut ClientState::new(0, ""), node.info(now));
    run(&mut Call {
        words: &words,
        client,
        node: &info,
        reply: &mut ReplyWriter::new(&mut reply, Protocol::default()),
    });
    if let Some(error) = reply.strip_prefix(b"-") {
        warn!("{name} has no effect: {}", String::from_utf8_lossy(error).trim_end());
    }
}
