//! The protocol state of a client connection, such as its user, its database and its transaction.
//!
//! Replies are written in the order of the commands. While a command waits for the store, the replies to all
//! later commands wait in a queue.
//!
//! This node answers some commands at once, and the store answers the others much later. For example, in the
//! pipeline `GET a`, `PING`, the `GET` goes into the batch, and leaves a place for its value in the queue.
//! `PONG` is encoded at once, and waits behind that place.
//!
//! Invariant: no reply is written while that of an earlier command is still in the queue.

mod catch_up;
mod databases;
mod errors;
mod local_login;
mod many_arguments;
mod modes;
pub(super) mod replies;
mod roles;
mod stand_in;
mod store_commands;
mod transaction;

use quorate_base::limits::{BLOCKING_COMMAND_BYTES_MAX, TOKEN_BYTES_MAX};
use quorate_base::time::{Instant, WallClock};
use quorate_commands as commands;
use quorate_commands::{
    AuthenticatedUser, Call, ClientState, Command, CommandCounts, CommandError, DenialLog, DenialSource,
    Flags, ListenerRole, Mark, NodeInfo, Rejection, ReplyMode, Run, Special, Subscriptions, WatchedKey,
    Words,
};
use quorate_group::peers::ClientsQuestion;
use quorate_group::{AdminRequest, Administration, Barrier, ClientBatch};
use quorate_raft::NodeId;
use quorate_store::shards::SlotSet;
use quorate_store::{Bytes, DEFAULT_USER, Key, RequestId, Rule, Token, Users, Value};
use quorate_wire::resp::errors::ErrorKind;
use quorate_wire::resp::{ReplyWriter, Request};

use crate::client_commands::ClientsRequest;
use crate::encoding::write_value;
use crate::login::Login;
use crate::migration::{Migration, Next};
use crate::rdb_transfer::RdbTransfer;
use crate::replica_wait::ReplicaWait;
use crate::restriction;
use crate::session::errors::Errors;
use crate::session::local_login::LocalLogin;
use crate::session::replies::QueuedReply;
use crate::session::roles::execution;
use crate::session::transaction::{LOCAL_REPLY_BYTES, Transaction, certain_replicas};
use crate::write_fence::WriteFence;
use crate::{login, membership_commands};

/// The protocol state of a client connection.
#[derive(Debug)]
pub(super) struct Session {
    state: ClientState,
    local_login: Option<Box<LocalLogin>>,
    is_closing: bool,
    /// Whether the client has sent SHUTDOWN. It takes the end of its connection for that of the node.
    pub(super) awaits_exit: bool,
    /// See [`restricted`].
    pub(super) is_restricted: bool,
    /// See [`databases`].
    lacks_database: bool,
    /// Whether many clients may get the reply to the batch in progress at once.
    pub(super) expects_equal_replies: bool,
    last_command: Option<&'static Command>,
    /// How often each command was sent since the last batch ended, for the statistics.
    pub(super) counts: CommandCounts,
    pub(super) errors: Errors,
    pub(super) fence: WriteFence,
    pub(super) barrier: Barrier,
    /// A command about all client connections, to be answered before anything else is handled.
    pub(super) clients_request: Option<Box<ClientsRequest>>,
    /// What the other nodes have to answer before the replies of this turn are sent.
    pub(super) questions: Vec<ClientsQuestion>,
    /// The command in progress, if it needs several steps. No other command is handled until it has ended.
    pub(super) operation: Option<Operation>,
    /// For HOTKEYS: the keys of the commands that have no reply yet, each with its part of the request's
    /// size.
    samples: Vec<(Key, usize)>,
    /// Replies that cannot be written yet, because an earlier reply needs a value from the store.
    queue: Vec<QueuedReply>,
    /// The size of the encoded replies in `queue`, in bytes.
    queued_bytes: usize,
    /// Large replies that were just written, each with the position in the output at which it is left out.
    pub(super) large_replies: Vec<(usize, Bytes)>,
    /// The commands since MULTI; `None` outside of a transaction.
    transaction: Option<Box<Transaction>>,
    /// The keys of WATCH and EXPECT. EXEC executes nothing if one of them has another revision.
    watched: Vec<WatchedKey>,
    /// The size of the watched keys, including those whose revision is not known yet.
    watched_bytes: usize,
}

/// A command that needs several steps.
#[derive(Debug)]
pub(super) enum Operation {
    Wait(Box<ReplicaWait>),
    Sync(Box<RdbTransfer>),
    Migrate(Box<Migration>),
    /// With the number of the request for the RDB file.
    Save(u64),
}

/// The result of handling a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Handled {
    /// The reply is written or queued, or the command is in the batch.
    Done,
    /// The command can be handled only after the batch before it was executed.
    Deferred,
    /// This is not a command but a line of an HTTP request.
    Http,
}

/// Whether a request is a line of an HTTP request. Any website can make a browser send one to this port, with
/// commands in its body. Browsers send the header field `Host` before the body. As in Redis, these two names
/// are enough.
fn is_http(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:")
}

impl Session {
    /// The state of a new connection from this address.
    pub(super) fn new(id: u64, address: &str) -> Session {
        Session {
            state: ClientState::new(id, address),
            local_login: None,
            is_closing: false,
            awaits_exit: false,
            is_restricted: false,
            lacks_database: false,
            expects_equal_replies: false,
            last_command: None,
            counts: CommandCounts::default(),
            errors: Errors::default(),
            fence: WriteFence::default(),
            barrier: Barrier::default(),
            clients_request: None,
            questions: Vec::new(),
            operation: None,
            samples: Vec::new(),
            queue: Vec::new(),
            queued_bytes: 0,
            large_replies: Vec::new(),
            transaction: None,
            watched: Vec::new(),
            watched_bytes: 0,
        }
    }

    /// What the client has set for its connection.
    pub(super) fn settings(&self) -> &ClientState {
        &self.state
    }

    /// Whether the client has begun a transaction.
    pub(super) fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// The number of commands since MULTI, and that of the watched keys.
    pub(super) fn transaction_size(&self) -> (Option<usize>, usize) {
        (self.transaction.as_ref().map(|transaction| transaction.commands.len()), self.watched.len())
    }

    /// The last command.
    pub(super) fn last_command(&self) -> Option<&'static Command> {
        self.last_command
    }

    /// Sets the address of this node to which the client has connected.
    pub(super) fn set_local_address(&mut self, address: &str) {
        self.state.local_address = address.into();
    }

    /// Sets the role of the listener to which the client has connected. `node` is this node.
    pub(super) fn set_role(&mut self, role: ListenerRole, node: NodeId) {
        self.state.role = role;
        self.state.node_in_ids = (role == ListenerRole::Single).then_some(node);
    }

    /// CLIENT TRACKING was enabled or disabled.
    pub(super) fn set_tracking(&mut self, is_on: bool) {
        self.state.is_tracking = is_on;
    }

    /// Records that the client uses TLS, so that replies contain the TLS addresses of nodes.
    pub(super) fn set_tls(&mut self) {
        self.state.is_tls = true;
    }

    /// Ends the subscriptions to shard channels that are not in `slots`. Returns the messages for the client.
    pub(super) fn keep_shard_channels(
        &mut self,
        slots: &SlotSet,
        subscriptions: &mut Subscriptions,
    ) -> Vec<u8> {
        let mut messages = Vec::new();
        commands::end_moved_subscriptions(subscriptions, &mut self.state, slots, &mut messages);
        messages
    }

    pub(super) fn is_closing(&self) -> bool {
        self.is_closing
    }

    /// The MIGRATE in progress.
    pub(super) fn migration(&self) -> Option<&Migration> {
        if let Some(Operation::Migrate(migration)) = &self.operation { Some(migration) } else { None }
    }

    pub(super) fn migration_mut(&mut self) -> Option<&mut Migration> {
        if let Some(Operation::Migrate(migration)) = &mut self.operation { Some(migration) } else { None }
    }

    /// The size of encoded replies that wait for others, in bytes.
    pub(super) fn queued_bytes(&self) -> usize {
        self.queued_bytes
    }

    /// The memory that this session uses between commands, in bytes: queued replies, the commands since
    /// MULTI, and watched keys.
    pub(super) fn held_bytes(&self) -> usize {
        let transaction = self.transaction.as_ref().map_or(0, |transaction| transaction.bytes);
        let migration = self.migration().map_or(0, Migration::bytes);
        self.queued_bytes + transaction + self.watched_bytes + migration
    }

    /// Closes the connection as soon as all replies are sent.
    pub(super) fn close(&mut self) {
        self.is_closing = true;
    }

    /// Whether these replies prove that the user `default` needed no password when the batch was executed:
    /// the client has not authenticated, and the store has checked its permissions. Connections that were
    /// open then keep their permissions when a password is set.
    pub(super) fn needed_no_password(&self, replies: &[Value]) -> bool {
        self.state.user.is_none()
            && self.last_command.is_some_and(Command::uses_store)
            && replies.first().is_some_and(|reply| !matches!(reply, Value::Error(_)))
    }

    /// Makes a client that has not authenticated keep the permissions of the user `default`, which needs a
    /// password now.
    pub(super) fn keep_default_user(&mut self, users: &Users) {
        if self.is_provisional() {
            return;
        }
        let created = users.default_user().created;
        self.state.user.get_or_insert_with(|| AuthenticatedUser { name: DEFAULT_USER.into(), created });
    }

    /// Handles one request. Writes or queues its reply, or adds its command to `batch`.
    pub(super) fn receive(
        &mut self,
        request: Request<'_>,
        node: &NodeInfo,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) -> Handled {
        if let Err(error) = many_arguments::check(request, node) {
            self.last_command = None;
            if let Some(source) = many_arguments::source_of(request, self.state.database) {
                self.fence.stop_writes_to(source);
            }
            self.write_wanted(output, |session, output| session.reject(&error, output));
            return Handled::Done;
        }

        match node.modes.stand_in.get() {
            Some(stand_in) => self.receive_renamed(stand_in, request, node, batch, output),
            None => self.receive_command(request, node, batch, output),
        }
    }

    /// Handles a request whose command has its name from the table.
    fn receive_command(
        &mut self,
        request: Request<'_>,
        node: &NodeInfo,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) -> Handled {
        if node.modes.are_unused(node.now) && self.state.reply_mode == ReplyMode::On {
            return self.handle(request, node, batch, output);
        }
        self.handle_in_modes(request, node, batch, output)
    }

    /// Handles one command. Writes or queues its reply, or adds the command to `batch` if it needs the store.
    /// After [`Handled::Deferred`], the caller passes the same request again later.
    pub(super) fn handle(
        &mut self,
        request: Request<'_>,
        node: &NodeInfo,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) -> Handled {
        let words = Words::new(request.iter());
        // Clients often repeat a command, so the look-up tries the last one first.
        let command = match commands::find_again(self.last_command, &words) {
            Ok(command) => command,
            Err(_) if is_http(request.name()) => return Handled::Http,
            Err(error) => {
                // If the name is known, the number of arguments is wrong, and the statistics count that.
                self.last_command = commands::find_named(&words);
                if let Some(named) = self.last_command {
                    node.statistics.borrow_mut().record_wrong_arity(named);
                }
                self.reject(&error, output);
                return Handled::Done;
            }
        };

        // This node decides by itself on a command that needs no store, and on a client that has not logged
        // in. Its copy of the data may be outdated, so it may first have to execute the confirmed writes.
        if (!command.uses_store() || !self.is_authenticated(node))
            && self.must_catch_up(command, &words, node, batch)
        {
            return Handled::Deferred;
        }

        // The leader refuses a whole batch if one command needs a later cluster version.
        let is_too_new = self.is_too_new(command, node);
        if is_too_new && !batch.is_empty() {
            return Handled::Deferred;
        }

        // A deferred command comes again. So it is not counted yet, and `last_command` gets its old value
        // back.
        let previous = self.last_command.replace(command);
        let handled = self.handle_command(command, previous, (request, &words), node, batch, output);
        batch.is_complete |= is_too_new && !batch.is_empty();
        match handled {
            Handled::Done => self.counts.add(command),
            Handled::Deferred | Handled::Http => self.last_command = previous,
        }
        handled
    }

    /// Checks whether the client may send a command, and then executes it, queues it or adds it to `batch`.
    /// `words` are the name and arguments in `request`. `previous` is the client's command before this one,
    /// which matters because CLIENT CACHING applies only to the next command.
    fn handle_command(
        &mut self,
        command: &'static Command,
        previous: Option<&Command>,
        (request, words): (Request<'_>, &[&[u8]]),
        node: &NodeInfo,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) -> Handled {
        // The store checks the permissions, so the batch names the user. A login ends a batch, so all its
        // commands have the same user.
        if batch.request.batch.is_empty() {
            batch.request.batch.set_user(self.state.user.as_ref().map(AuthenticatedUser::id));
        }
        if self.state.is_tracking {
            self.prepare_tracking(previous, node, batch);
        }

        if let Err(error) = self.check(command, words, node) {
            self.reject(&error, output);
            return Handled::Done;
        }

        self.dispatch(command, (request, words), node, batch, output)
    }

    /// Handles a permitted command according to its kind ([`Run`]): this node answers a `Local` command by
    /// itself, a `Special` one needs the session's own code, and the others are added to `batch` for the
    /// store. Inside MULTI, most kinds are only queued, and `LOCAL_REPLY_BYTES` is the assumed size of a
    /// local reply. After [`Handled::Deferred`], the caller passes the same request again later.
    ///
    /// The first arm that matches applies, so the exceptions for a kind precede its usual case.
    #[inline]
    fn dispatch(
        &mut self,
        command: &'static Command,
        (request, words): (Request<'_>, &[&[u8]]),
        node: &NodeInfo,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) -> Handled {
        match command.run {
            _ if self.transaction.is_some() && command.flags.has(Flags::NO_MULTI) => {
                self.reject(&CommandError::from(ErrorKind::NotInTransaction), output);
            }
            // A script that publishes must count this client's new subscriptions, so it waits until they are
            // reported through the log.
            Run::Script { .. } | Run::Special(Special::Once)
                if self.state.is_subscriber()
                    && node.subscriptions.borrow().is_new_subscriber(self.state.id) =>
            {
                return Handled::Deferred;
            }
            // CLIENT REPLY is of this kind. MULTI allows only an ON that changes nothing: OFF and SKIP would
            // remove a part of the reply to EXEC.
            Run::Subscription(_) if self.transaction.is_some() && self.keeps_replies_on(command, words) => {
                self.queue_request(request, LOCAL_REPLY_BYTES, output);
            }
            Run::Subscription(run) => return self.subscribe((command, run), words, node, output),
            Run::Special(special) => return self.handle_special(special, request, batch, node, output),
            // `CONFIG SET requirepass password` changes the default user, which is in the store.
            Run::Local(_) if sets_password(command, words) => {
                self.set_password(words[3], node, batch, output);
            }
            // CONFIG SET of a setting of the whole cluster becomes a command that changes the store.
            Run::Local(_) if commands::changes_cluster(command, words, node) => {
                self.change_settings(request, words, node, batch, output);
            }
            Run::Local(_) if self.transaction.is_some() => {
                self.queue_request(request, LOCAL_REPLY_BYTES, output);
            }
            Run::Local(run) => return self.run_locally((command, run), words, node, output),
            Run::WriteUsers(_) if command.flags.has(Flags::SETS_USER) && self.transaction.is_none() => {
                self.set_user(command, words, node, batch, output);
            }
            // The store does not know the receivers, so this node counts them.
            Run::Publish { is_sharded } if self.transaction.is_none() => {
                match self.add_to_batch(None, command, command.arguments(words), node, batch) {
                    Ok(()) => {
                        let count = self.count_receivers(node, is_sharded, words[1]);
                        self.queue.push(QueuedReply::Published(count));
                    }
                    Err(error) => self.reject(&error, output),
                }
            }
            // A blocking command, such as BLPOP.
            _ if self.transaction.is_none() && commands::may_wait(command, command.arguments(words)) => {
                return self.block(command, command.arguments(words), node, batch, output);
            }
            // All other commands for the store. Inside MULTI, these include ACL SETUSER, PUBLISH and BLPOP.
            _ => {
                // For a script, the mark says that this client may cache the result.
                let mark = self.caching_mark(command, node);
                self.add(mark, command, command.arguments(words), node, batch, output);
            }
        }
        Handled::Done
    }

    /// Handles a command that this node answers by itself, outside of a transaction.
    fn run_locally(
        &mut self,
        (command, run): (&Command, fn(&mut Call<'_, '_>)),
        words: &[&[u8]],
        node: &NodeInfo,
        output: &mut Vec<u8>,
    ) -> Handled {
        if let Some(stand_in) = node.modes.stand_in.get().filter(|_| command.name == "save") {
            return self.save(stand_in, output);
        }
        let reply = self.call_for_all_nodes((command, run), words, node);
        self.write(reply, output);
        Handled::Done
    }

    /// Adds a CONFIG SET of settings of the whole cluster.
    fn change_settings(
        &mut self,
        request: Request<'_>,
        words: &[&[u8]],
        node: &NodeInfo,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) {
        match commands::cluster_settings(words, node) {
            Ok(arguments) => {
                let command = commands::find_name(b"_config").expect("it is in the table");
                let arguments: Vec<&[u8]> = arguments.iter().map(Vec::as_slice).collect();
                self.add(None, command, &arguments, node, batch, output);
            }
            // As in Redis, EXEC returns this error and executes the other commands.
            Err(_) if self.transaction.is_some() => self.queue_request(request, 0, output),
            Err(error) => self.reject(&error, output),
        }
    }

    /// Called before each command of a client with CLIENT TRACKING. Ends the effect of an earlier CLIENT
    /// CACHING, and adds the client to the batch.
    fn prepare_tracking(&self, previous: Option<&Command>, node: &NodeInfo, batch: &mut ClientBatch) {
        let mut tracking = node.tracking.borrow_mut();
        // CLIENT CACHING applies only to the next command or transaction. After `CLIENT CACHING YES` and
        // `GET a`, it ends before `GET b`. Subcommands of CLIENT do not count as the next command.
        if self.transaction.is_none() && previous.is_none_or(|it| !it.flags.has(Flags::KEEPS_CACHING)) {
            tracking.end_caching(self.state.id);
        }
        // A client is told of its own changes after the reply, or with the option NOLOOP not at all. So the
        // log entry has to identify the client that has made them. Entries before version 4 cannot.
        if batch.request.batch.is_empty() && node.version.has(Rule::EntryOrigins) {
            batch.request.batch.set_origin(tracking.origin_of(self.state.id));
        }
    }

    /// Adds a blocking command, such as BLPOP, to `batch`, and sets the time until which it may wait. The
    /// command gets a batch of its own, because the replies of a batch are sent together. So it is deferred
    /// while `batch` has earlier commands.
    fn block(
        &mut self,
        command: &Command,
        arguments: &[&[u8]],
        node: &NodeInfo,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) -> Handled {
        if !batch.is_empty() {
            return Handled::Deferred;
        }

        if arguments.iter().map(|argument| argument.len()).sum::<usize>() > BLOCKING_COMMAND_BYTES_MAX {
            self.reject(&CommandError::new("command exceeds maximum allowed size"), output);
            return Handled::Done;
        }

        self.add(None, command, arguments, node, batch, output);
        // If `add` has rejected the command, the batch is empty. If the timeout is invalid, the store replies
        // with an error at once.
        let timeout = commands::timeout_in_version(command, arguments, node.version);
        if !batch.is_empty()
            && let Ok(timeout) = timeout
        {
            // Without a timeout, the command waits forever.
            batch.blocks_until = Some(timeout.map_or(Instant(u64::MAX), |timeout| node.now + timeout));
            batch.is_complete = true;
        }
        Handled::Done
    }

    /// Executes a command that changes what the connection receives, such as SUBSCRIBE, UNSUBSCRIBE or
    /// MONITOR, by calling its handler `run`. The command is deferred while earlier replies wait in `queue`,
    /// because no message must precede those replies.
    fn subscribe(
        &mut self,
        (command, run): (&Command, fn(&mut Call<'_, '_>)),
        words: &[&[u8]],
        node: &NodeInfo,
        output: &mut Vec<u8>,
    ) -> Handled {
        if self.transaction.is_some() {
            self.reject(&CommandError::from(ErrorKind::NotInTransaction), output);
            return Handled::Done;
        }
        if !self.queue.is_empty() {
            return Handled::Deferred;
        }

        // New subscriptions are reported through the log, and their replies need memory until then. If the
        // next report is full, this client waits for the one after it; see `subscriber_reports`.
        let adds = matches!(command.name, "subscribe" | "psubscribe" | "ssubscribe");
        if adds && node.subscriptions.borrow_mut().wait_if_report_is_full(self.state.id) {
            return Handled::Deferred;
        }

        // Where the cluster acts as a single server, the reply waits until the other nodes know of the
        // change, so that PUBLISH counts it everywhere.
        let before = (self.state.subscriptions, self.state.is_monitor);
        let reply = self.call(run, words, node);
        self.write(reply, output);
        if before != (self.state.subscriptions, self.state.is_monitor) {
            self.ask_other_nodes(node, || ClientsQuestion::Confirm);
        }
        Handled::Done
    }

    /// Records the replies that report a missing permission or a wrong password, for ACL LOG.
    pub(super) fn note_denials(&self, replies: &[Value], denials: &DenialLog, now: WallClock) {
        let requested_user = self.queue.iter().find_map(|reply| match reply {
            QueuedReply::Login(login) => login.user(),
            _ => None,
        });
        let source =
            DenialSource { client: &self.state, command: self.last_command, is_in_transaction: false };
        for reply in replies {
            if let Value::Error(error) = reply {
                denials.record(error, requested_user.unwrap_or(self.state.user_name()), source, now);
            }
        }
    }

    /// Whether the client has authenticated, or need not.
    pub(super) fn is_authenticated(&self, node: &NodeInfo) -> bool {
        self.state.user.is_some() || node.needs_no_password()
    }

    /// Checks whether the client may send this command, and returns the error reply otherwise. For commands
    /// that the store executes, the store checks the permissions of the user later.
    fn check(&self, command: &'static Command, words: &[&[u8]], node: &NodeInfo) -> Result<(), CommandError> {
        // First the refusals that do not depend on the user: the node had no memory for this connection
        // (`is_restricted`), its SELECT has failed (`lacks_database`), or the command does not suit the role
        // of the listener or a subscriber.
        if self.is_restricted && !restriction::is_for_administrators(command) {
            return Err(CommandError(restriction::NO_MEMORY.into()));
        }
        if self.lacks_database {
            databases::check_without_database(command)?;
        }
        self.state.role.check(command, node)?;
        self.state.check_subscriptions(command)?;

        // The usual case: clients may do everything without a login.
        if self.state.user.is_none() && node.is_open() {
            return Ok(());
        }

        let is_in_transaction = self.transaction.is_some();
        let checked = login::check(&self.state, command, words, node, is_in_transaction);
        // Without a leader, AUTH fails, but operators must still see the state of the node.
        if checked.is_err() && self.may_read_state(command, words, node) {
            return Ok(());
        }

        // A denial counts in the statistics, and is listed in ACL LOG.
        checked.inspect_err(|CommandError(error)| {
            node.statistics.borrow_mut().reject(Rejection::of(error));
            let source = DenialSource { client: &self.state, command: Some(command), is_in_transaction };
            node.denials.record(error, self.state.user_name(), source, node.clock.time);
        })
    }

    /// Handles AUTH and HELLO. If there is a password to check, adds that check to `batch`; the login then
    /// ends with the leader's reply. Both commands change the user or the protocol version of later commands,
    /// so they are deferred while earlier replies wait in `queue`.
    fn log_in(
        &mut self,
        request: Request<'_>,
        node: &NodeInfo,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) -> Handled {
        if self.transaction.is_some() {
            self.reject(&CommandError::from(ErrorKind::NotInTransaction), output);
            return Handled::Done;
        }
        if !self.queue.is_empty() {
            return Handled::Deferred;
        }

        let words = Words::new(request.iter());
        // Remember the credentials until they are accepted or rejected. If there is no leader to check them,
        // they still let an operator read the state of this node.
        self.begin_attempt(&words, node);
        match Login::begin(&self.state, &words, node) {
            Err(error) => self.reject(&error, output),
            // The leader has no password to check.
            Ok((login, None)) => {
                self.end_attempt();
                login.finish(&mut self.state, &Value::Nil, output);
            }
            Ok((login, Some(password_check))) => {
                batch.request.batch.add(&password_check);
                // The batch ends here, because the user of the next command depends on the reply.
                batch.is_complete = true;
                self.queue.push(QueuedReply::Login(Box::new(login)));
            }
        }
        Handled::Done
    }

    /// Handles a command that needs the session's own code: one that changes how the connection works, or
    /// that the store does not execute. After [`Handled::Deferred`], the caller passes the same request again
    /// when the earlier commands have their replies.
    ///
    /// `queue` has the replies that wait for the store, and an *open* WATCH still waits for the revisions of
    /// its keys. Inside MULTI, `queue_request` keeps a command for EXEC, with the assumed size of its reply.
    fn handle_special(
        &mut self,
        special: Special,
        request: Request<'_>,
        batch: &mut ClientBatch,
        node: &NodeInfo,
        output: &mut Vec<u8>,
    ) -> Handled {
        match special {
            // EXEC needs the revisions that WATCH has requested. RESET, UNWATCH and DISCARD clear state that
            // earlier commands still need for their replies.
            Special::Exec if !batch.is_empty() && self.has_open_watch() => return Handled::Deferred,
            Special::Reset if !self.queue.is_empty() => return Handled::Deferred,
            Special::Unwatch | Special::Discard if self.has_open_watch() => return Handled::Deferred,
            Special::ClientInfo
            | Special::ClientKill
            | Special::ClientList
            | Special::ClientTracking
            | Special::ClientUnblock => {
                return self.request_clients(special, request, node, output);
            }
            Special::Auth | Special::Hello => return self.log_in(request, node, batch, output),
            Special::Multi => self.multi(node, output),
            Special::Exec => self.exec(node, batch, output),
            Special::Discard => self.discard(output),
            Special::Watch => self.watch(request, node, batch, output),
            Special::Expect => self.expect(request, output),
            Special::Unwatch if self.transaction.is_some() => self.queue_request(request, 0, output),
            Special::Unwatch => {
                self.unwatch();
                self.reply_ok(output);
            }
            Special::Wait if self.transaction.is_some() => {
                self.queue_request(request, LOCAL_REPLY_BYTES, output);
            }
            Special::Wait => return self.wait(request, node, batch, output),
            Special::Quit => {
                self.close();
                self.reply_ok(output);
            }
            // These begin after the earlier commands have ended: MIGRATE and SYNC need batches of their own.
            Special::Migrate | Special::Shutdown | Special::Sync if !batch.is_empty() => {
                return Handled::Deferred;
            }
            Special::Migrate => self.migrate(request, batch, output),
            Special::Shutdown => self.shut_down(request, node, output),
            Special::Sync => self.begin_transfer(node, batch, output),
            Special::Select => self.select(request, node, output),
            Special::Reset => self.reset(node, output),
            Special::Once => return self.once(request, node, batch, output),
            Special::RaftAdd
            | Special::RaftPromote
            | Special::RaftRemove
            | Special::RaftSkip
            | Special::RaftTransfer
            | Special::RaftTrust => {
                return self.admin(membership_commands::parse(special, request), batch, output);
            }
            Special::RaftBackup if request.get(1).is_some_and(|it| it.eq_ignore_ascii_case(b"archive")) => {
                self.report_archive(request, node, batch, output);
            }
            Special::RaftBackup if request.get(1).is_some_and(is_backup_report) => {
                self.report_backup(request, node, batch, output);
            }
            Special::RaftBackup => return self.back_up(request, batch, output),
        }
        Handled::Done
    }

    /// `RESET`: gives the connection the state of a new one, without subscriptions, tracking or transaction.
    fn reset(&mut self, node: &NodeInfo, output: &mut Vec<u8>) {
        let was_subscriber = self.state.is_subscriber();
        node.subscriptions.borrow_mut().remove_client(self.state.id);
        node.tracking.borrow_mut().remove(self.state.id);
        node.modes.monitors.borrow_mut().remove(&self.state.id);

        // These outlive RESET: the statistics (`counts`, `errors`) and the `questions` for other nodes that
        // were not collected yet, the TLS certificate in `local_login`, and the refusals that this node has
        // imposed for lack of memory (`is_restricted`) or after a failed command (`fence`).
        let counts = std::mem::take(&mut self.counts);
        let errors = std::mem::take(&mut self.errors);
        let state = self.state.reset();
        let questions = std::mem::take(&mut self.questions);
        let mut local_login = self.local_login.take();
        if let Some(login) = &mut local_login {
            login.reset();
        }
        let is_restricted = self.is_restricted;
        let fence = std::mem::take(&mut self.fence);
        *self =
            Session { state, local_login, is_restricted, counts, errors, questions, ..Session::new(0, "") };
        self.fence = fence;

        // A client with a certificate becomes its user again.
        self.admit(node);
        // Where the cluster acts as a single server, the reply waits until the other nodes know that the
        // subscriptions have ended.
        if was_subscriber {
            self.ask_other_nodes(node, || ClientsQuestion::Confirm);
        }
        self.reply(output, |writer| writer.simple("RESET"));
    }

    /// `RAFT.BACKUP`
    fn back_up(&mut self, request: Request<'_>, batch: &mut ClientBatch, output: &mut Vec<u8>) -> Handled {
        match membership_commands::parse_backup(request).transpose() {
            // Without arguments, it asks the leader which log entry the backup must include.
            None => return self.admin(Ok(AdminRequest::ReadIndex), batch, output),
            Some(_) if !batch.is_empty() => return Handled::Deferred,
            Some(Ok(request)) => {
                batch.backup = Some(request);
                self.await_value();
            }
            Some(Err(error)) => self.reply(output, |writer| writer.error(&error)),
        }
        Handled::Done
    }

    /// `RAFT.BACKUP ARCHIVE`: a tool reports how far the archive of the log is complete. The report becomes
    /// the internal command `_archive`, so that all nodes store it.
    fn report_archive(
        &mut self,
        request: Request<'_>,
        node: &NodeInfo,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) {
        let mut arguments: Vec<&[u8]> = request.iter().skip(2).collect();
        if matches!(arguments[..], [word] if word.eq_ignore_ascii_case(b"failed")) {
            // The tool reports that archiving has failed. After an earlier report, that adds nothing: the
            // earlier report just grows older.
            if node.statistics.borrow().archive().is_some() {
                return self.reply(output, |writer| writer.simple("OK"));
            }
            // An archive that has never worked is reported with the largest possible age (`i64::MAX`), so
            // that it counts as complete only up to 1970.
            arguments = vec![b"complete", b"9223372036854775807"];
        }

        if !node.version.has(Rule::ArchiveReports) {
            self.reject(&CommandError::new("reports about the archive need cluster version 7"), output);
        } else if !(1..=2).contains(&arguments.len()) {
            self.reject(&CommandError::syntax(), output);
        } else {
            let command = commands::find_name(b"_archive").expect("it is in the table");
            self.add(None, command, &arguments, node, batch, output);
        }
    }

    /// `RAFT.BACKUP VERIFIED` and `RAFT.BACKUP ALERT`
    fn report_backup(
        &mut self,
        request: Request<'_>,
        node: &NodeInfo,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) {
        let arguments: Vec<&[u8]> = request.iter().skip(1).collect();
        if !node.version.has(Rule::BackupReports) {
            self.reject(&CommandError::new("reports about backups need cluster version 10"), output);
        } else if arguments.len() != 2 {
            self.reject(&CommandError::syntax(), output);
        } else {
            let command = commands::find_name(b"_backup").expect("it is in the table");
            self.add(None, command, &arguments, node, batch, output);
        }
    }

    /// `SYNC`
    fn begin_transfer(&mut self, node: &NodeInfo, batch: &mut ClientBatch, output: &mut Vec<u8>) {
        match RdbTransfer::new(self.state.sync_options, node) {
            Ok(transfer) => {
                *batch = transfer.batch();
                self.operation = Some(Operation::Sync(Box::new(transfer)));
            }
            Err(error) => self.reject(&error, output),
        }
    }

    /// `MIGRATE host port key database timeout [option ...]`
    fn migrate(&mut self, request: Request<'_>, batch: &mut ClientBatch, output: &mut Vec<u8>) {
        let words = Words::new(request.iter());
        let command = commands::find_name(b"migrate").expect("it is in the table");
        if let Some(error) = self.fence.error_for(self.state.database, command, &words[1..]) {
            return self.reject(&CommandError(error.into()), output);
        }

        let mut migration = match Migration::new(&words, &self.state) {
            Ok(migration) => migration,
            Err(error) => return self.reject(&error, output),
        };
        if let Next::Submit(first) = migration.read() {
            *batch = first;
            self.operation = Some(Operation::Migrate(Box::new(migration)));
            self.await_value();
        } else {
            self.reply(output, |writer| writer.simple("NOKEY"));
        }
    }

    /// `SHUTDOWN [option ...]`. As in Redis, there is no reply if it succeeds.
    fn shut_down(&mut self, request: Request<'_>, node: &NodeInfo, output: &mut Vec<u8>) {
        let options: Vec<Vec<u8>> = request.iter().skip(1).map(<[u8]>::to_ascii_lowercase).collect();
        if options == [b"abort"] {
            self.reject(&CommandError::new("No shutdown in progress."), output);
        } else if options.iter().all(|option| matches!(&**option, b"nosave" | b"save" | b"now" | b"force")) {
            node.modes.wants_shutdown.set(true);
            if let Some(stand_in) = node.modes.stand_in.get() {
                let choices = options.iter().filter(|option| option.ends_with(b"save"));
                stand_in.saves_at_stop.set(choices.map(|option| option == b"save").min());
            }
            self.awaits_exit = true;
            self.close();
        } else {
            self.reject(&CommandError::syntax(), output);
        }
    }

    /// Handles `ACL SETUSER name rule ...` outside of a transaction: adds the command to `batch`, or rejects
    /// it if a rule is invalid. Only this node sees an invalid rule, so the store cannot report that error.
    fn set_user(
        &mut self,
        command: &Command,
        words: &[&[u8]],
        node: &NodeInfo,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) {
        let user = self.state.user.as_ref().map(commands::AuthenticatedUser::id);
        let access = commands::Access { users: &node.users, user };
        let is_allowed = commands::allows_request(access, self.state.database, command, words);
        let arguments = command.arguments(words);

        // A client without permission must get the store's denial, and not an error about the rules.
        if let Err(error) = commands::check_rules(&node.users, node.version, arguments)
            && is_allowed
        {
            return self.reject(&error, output);
        }
        if let Err(error) = self.add_to_batch(None, command, arguments, node, batch) {
            return self.reject(&error, output);
        }
        self.await_value();

        // A change of the client's own user, or of the default user, can affect the client's next commands,
        // so it ends the batch. With shards, each change is a request of its own.
        let is_changed = |name: &str| name.as_bytes() == words[2];
        if node.shard.is_some() || is_changed(DEFAULT_USER) || is_changed(self.state.user_name()) {
            batch.is_complete = true;
        } else {
            // More commands may follow, so one log entry can create many users. The client's next batch must
            // still find the change on this node.
            batch.changes_users = true;
        }
    }

    /// `CONFIG SET requirepass password`, which is executed as ACL SETUSER.
    fn set_password(
        &mut self,
        password: &[u8],
        node: &NodeInfo,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) {
        let command = commands::find_name(b"acl|setuser").expect("it is in the table");
        let rule = if password.is_empty() { b"nopass".to_vec() } else { [b">", password].concat() };
        self.last_command = Some(command);
        self.add(None, command, &[DEFAULT_USER.as_bytes(), b"resetpass", &rule], node, batch, output);
    }

    /// Handles WAIT and WAITAOF. Replies at once if the majority that has stored each write is enough.
    /// Otherwise asks the leader how many nodes have the writes.
    fn wait(
        &mut self,
        request: Request<'_>,
        node: &NodeInfo,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) -> Handled {
        let words = Words::new(request.iter());
        let wait = match commands::find(&words).and_then(|it| commands::Wait::parse(it, &words[1..])) {
            Ok(parsed) => parsed,
            Err(error) => {
                self.reject(&error, output);
                return Handled::Done;
            }
        };

        // WAIT covers the client's earlier writes, so these must end first.
        if !batch.is_empty() {
            return Handled::Deferred;
        }

        // `certain` other nodes have every confirmed write, because a majority has stored it. `true` tells
        // WAITAOF that the writes are confirmed.
        let certain = certain_replicas(node);
        // Before cluster version 4, the leader cannot say how many more nodes have the writes.
        if wait.replicas <= certain || !node.version.has(Rule::ReplicaCounts) {
            self.reply(output, |writer| write_value(writer, &wait.reply(true, certain)));
            return Handled::Done;
        }

        // `ReplicaWait` repeats its question until enough nodes have the writes, or the deadline has passed.
        let deadline = wait.timeout.map_or(Instant(u64::MAX), |timeout| node.now + timeout);
        let wait = ReplicaWait::new(wait, deadline);
        *batch = ClientBatch { is_complete: true, ..wait.batch() };
        self.operation = Some(Operation::Wait(Box::new(wait)));
        self.await_value();
        Handled::Done
    }

    /// Stores a command about client connections, such as CLIENT LIST. A session only knows its own
    /// connection, so `Clients` answers the command after this turn's requests. The command is deferred until
    /// all earlier ones have their replies.
    fn request_clients(
        &mut self,
        special: Special,
        request: Request<'_>,
        node: &NodeInfo,
        output: &mut Vec<u8>,
    ) -> Handled {
        if self.transaction.is_some() {
            self.reject(&CommandError::from(ErrorKind::NotInTransaction), output);
        } else if !self.queue.is_empty() {
            return Handled::Deferred;
        } else {
            match ClientsRequest::parse(special, request, &node.users) {
                Ok(parsed) => {
                    self.clients_request = Some(Box::new(parsed));
                    // For a client of a single server, the reply covers the connections of all nodes.
                    if self.last_command.is_some_and(|command| command.flags.has(Flags::FOR_ALL_NODES)) {
                        self.ask_other_nodes(node, || execution(request.iter()));
                    }
                }
                Err(error) => self.reply(output, |writer| writer.error(&error)),
            }
        }
        Handled::Done
    }

    /// Handles a request of an administrator, such as a membership change. It becomes a batch of its own.
    fn admin(
        &mut self,
        request: Result<AdminRequest, String>,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) -> Handled {
        if !batch.is_empty() {
            return Handled::Deferred;
        }
        match request {
            Ok(request) => {
                let user = self.state.user.clone();
                batch.admin = Some(Box::new(Administration { request, user }));
                self.await_value();
            }
            Err(error) => self.reply(output, |writer| writer.error(&error)),
        }
        Handled::Done
    }

    /// Executes a command that this node answers by itself, and returns the reply.
    fn call(&mut self, run: fn(&mut Call<'_, '_>), words: &[&[u8]], node: &NodeInfo) -> Vec<u8> {
        let mut encoded = Vec::new();
        let mut reply = ReplyWriter::new(&mut encoded, self.state.protocol);
        run(&mut Call { words, client: &mut self.state, node, reply: &mut reply });
        encoded
    }

    /// `ONCE token command ...`: adds the inner command to `batch`, together with the token. The store
    /// remembers the token, so the command takes effect once, however often and at whichever node the client
    /// repeats it.
    fn once(
        &mut self,
        request: Request<'_>,
        node: &NodeInfo,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) -> Handled {
        // In newer cluster versions, each command carries its own token, in a *mark*. In earlier ones, the
        // token belongs to the whole batch, so the command must begin a batch.
        let is_marked = node.version.has(Rule::TimedTokens);
        if !is_marked && !batch.is_empty() {
            return Handled::Deferred;
        }

        let token = request.get(1).and_then(|token| std::str::from_utf8(token).ok());
        let token = token.filter(|token| !token.is_empty() && token.len() <= TOKEN_BYTES_MAX);
        let Some(token) = token.filter(|_| self.transaction.is_none()) else {
            let text = "ONCE needs a token of 1 to 64 bytes and a command, and is not allowed inside MULTI";
            self.reject(&CommandError::new(text), output);
            return Handled::Done;
        };

        let words = Words::new(request.iter().skip(2));
        match commands::find(&words) {
            Ok(command) if command.uses_store() && is_marked => {
                let arguments = command.arguments(&words);
                // The fingerprint lets the store notice a token that is used again for another command.
                let fingerprint = commands::fingerprint(self.state.database, command, arguments);
                let mark = Mark::Token(token.as_bytes(), fingerprint);
                self.add(Some(mark), command, arguments, node, batch, output);
            }
            Ok(command) if command.uses_store() => {
                self.add(None, command, command.arguments(&words), node, batch, output);
                batch.request.once =
                    Some(RequestId { client: self.state.token_owner(), token: Token(token.into()) });
            }
            Ok(_) => self.reject(&CommandError::new("ONCE needs a command about keys"), output),
            Err(error) => self.reject(&error, output),
        }
        Handled::Done
    }
}

/// Whether a command is `CONFIG SET requirepass password`.
fn sets_password(command: &Command, words: &[&[u8]]) -> bool {
    command.flags.has(Flags::SETS_CONFIG)
        && matches!(words, [_, _, name, _] if name.eq_ignore_ascii_case(b"requirepass"))
}

/// Whether this first argument of `RAFT.BACKUP` begins a report about backups.
fn is_backup_report(word: &[u8]) -> bool {
    word.eq_ignore_ascii_case(b"verified") || word.eq_ignore_ascii_case(b"alert")
}
