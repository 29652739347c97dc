//! The thread that sends the declarations of a node to its cluster, and writes their records.

use log::{info, warn};
use quorate_base::time::Span;
use quorate_commands::{Batch, UserDeclaration, UserRules};
use quorate_runtime::{Clock, Gone, Mailbox, MailboxSender};
use quorate_store::{Rule, Users, Value};

use super::configuration::{ClusterState, Configuration, Plan};
use super::record::{Digests, Record, is_outdated};
use super::watched::{CHECK_INTERVAL, WatchedFile};
use crate::report::Report;

/// A reply that takes longer than this causes a warning.
const PATIENCE: Span = Span::milliseconds(30_000);

/// The reply to a request, and the state of this node after it.
pub(super) struct Answer {
    pub(super) reply: Value,
    pub(super) cluster: ClusterState,
}

/// The connection of the thread with the event loop.
pub(super) struct Sender {
    pub(super) node: MailboxSender<Report>,
    pub(super) answers: Mailbox<Answer>,
    pub(super) clock: Clock,
}

impl Sender {
    /// Tries until the cluster has what the configuration changes.
    pub(super) fn store_configuration(
        &self,
        configuration: &Configuration,
        record: &mut Record,
    ) -> Result<(), Gone> {
        let mut logged = None;
        loop {
            let stored = self.catch_up().and_then(|cluster| {
                let plan = configuration.plan(&cluster, record);
                let Some(batch) = plan.batch(&cluster.users) else { return Ok(cluster) };
                if logged.is_none() {
                    log_plan(&plan, configuration, &cluster.users);
                }
                self.request(batch)?;
                self.catch_up()
            });
            match stored {
                Ok(cluster) => {
                    record.write(configuration.next_record(record));
                    warn_of_differences(configuration, &cluster, record);
                    return Ok(());
                }
                Err(error) => {
                    self.pause()?;
                    if logged.as_ref() != Some(&error) {
                        warn!("the users and settings of the configuration are not stored yet: {error}");
                    }
                    logged = Some(error);
                }
            }
        }
    }

    /// Sends the changes of these files, until the node ends.
    pub(super) fn watch(&self, mut files: Vec<WatchedFile>) {
        while !files.is_empty() {
            for file in &mut files {
                let Some(declaration) = file.changed() else { continue };
                file.record.keep_common(&Digests::from([declaration.digest()]));
                let sent = self.declare(file.name(), file.previous, &declaration);
                file.finish(&declaration, sent);
            }
            if self.pause().is_err() {
                return;
            }
        }
    }

    /// Sends a declaration unless it is outdated. Returns the reply; nil if nothing was sent.
    fn declare(
        &self,
        name: &str,
        previous: Option<u64>,
        declaration: &UserDeclaration,
    ) -> Result<Value, String> {
        let (cluster, new) = (self.catch_up()?, declaration.digest());
        if cluster.has_other_members && is_outdated(previous, new, &cluster.settings) {
            if cluster.settings.declarations().next() != Some(new) {
                warn!("ignored {name}: the cluster has had that content, and has got later declarations");
            }
            return Ok(Value::Nil);
        }
        let reply = self.request(declaration.batch())?.reply;
        if let Some(previous) =
            previous.filter(|it| *it != new && cluster.version.has(Rule::DeclarationHistory))
        {
            self.request(UserDeclaration::succession(previous, new))?;
        }
        Ok(reply)
    }

    /// The state after all changes that were confirmed so far.
    fn catch_up(&self) -> Result<ClusterState, String> {
        self.request(Batch::default()).map(|answer| answer.cluster)
    }

    fn request(&self, batch: Batch) -> Result<Answer, String> {
        const ENDING: &str = "the node is shutting down";
        self.node.send(Report::Declaration(batch)).map_err(|_| ENDING)?;
        let mut has_warned = false;
        loop {
            match self.answers.receive(self.clock.real(self.clock.now() + PATIENCE)).map_err(|_| ENDING)? {
                Some(Answer { reply: Value::Error(error), .. }) => return Err(error.into()),
                Some(answer) => return Ok(answer),
                None if has_warned => {}
                None => warn!("cannot set users yet: that needs a leader, and this release on all members"),
            }
            has_warned = true;
        }
    }

    fn pause(&self) -> Result<(), Gone> {
        self.answers.receive(self.clock.real(self.clock.now() + CHECK_INTERVAL)).map(drop)
    }
}

fn log_plan(plan: &Plan, configuration: &Configuration, present: &Users) {
    if plan.changes_users() {
        info!("setting the users and passwords of the configuration");
    }
    let is_open = |rules: &UserRules| rules.state == [b"on"] && rules.passwords == [b"nopass"];
    if !configuration.has_password()
        && !present.needs_no_password()
        && plan.users.iter().any(|(name, rules)| name == quorate_store::DEFAULT_USER && is_open(rules))
    {
        warn!("the configuration has no password for the user 'default', so its password is removed");
    }
    for name in &plan.removed {
        warn!("the configuration has no user {name:?}, so it is removed");
    }
    for (name, value) in &plan.settings {
        info!("setting {name} to {value:?}");
    }
}

/// Names what the configuration has not changed.
fn warn_of_differences(configuration: &Configuration, cluster: &ClusterState, record: &Record) {
    for (name, user) in configuration.users.iter().filter(|_| configuration.has_users()) {
        if name == quorate_store::DEFAULT_USER && configuration.keeps_authentication(cluster, record) {
            info!("clients need a user and its password until 'etcdctl auth disable'");
        } else if cluster.users.get(name).map(UserRules::of) != Some(UserRules::of(user)) {
            warn!(
                "the user {name:?} stays as it is in the cluster, and differs from the configuration; to \
                 change it, use ACL SETUSER. If that is forbidden, start this node once with the password \
                 and rules that the cluster has, and then with the new ones"
            );
        }
    }
    for (name, value) in &configuration.settings_for(cluster) {
        let mut changed = cluster.settings;
        if let Err(error) = changed.set_in(cluster.version, name, value) {
            warn!("{name} has no effect before all nodes are upgraded: {error}");
        } else if changed != cluster.settings {
            warn!("{name} stays as it is in the cluster, and differs from the configuration; use CONFIG SET");
        }
    }
}
