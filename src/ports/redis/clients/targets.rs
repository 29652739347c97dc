//! The connections that MIGRATE opens to other servers. Each belongs to one client, and ends with its
//! command.

use quorate_base::limits::READ_BYTES_PER_TURN;
use quorate_base::time::{Instant, Now};
use quorate_group::{Action, ClusterView, ConnectionId, ConnectionKind, Read, Received};

use super::{Clients, enqueue};
use crate::migration::{Migration, Next};

/// A connection to another server.
#[derive(Debug)]
pub(crate) struct Target {
    client: ConnectionId,
    is_open: bool,
    is_readable: bool,
    /// Whether bytes were sent or received since the last turn.
    has_progressed: bool,
    /// The bytes that the migration has not handled yet.
    input: Vec<u8>,
    /// Why the connection has ended.
    failure: Option<String>,
}

impl Clients {
    /// Does what the migration of a client needs next.
    pub(super) fn continue_migration(&mut self, now: Now, connection: ConnectionId, next: Next) {
        let Some(client) = self.connections.get_mut(&connection) else { return };
        match next {
            Next::Submit(batch) => client.submit_next(batch, false),
            Next::SubmitLarge(batch) => client.submit_next(batch, true),
            Next::Exchange => {
                client.await_target(now.monotonic);
                self.exchanging.push(connection);
            }
            Next::Reply(value) => {
                client.record(now, &self.bounds, &mut self.statistics.borrow_mut());
                client.end_migration(value);
            }
        }
        enqueue(&mut self.busy, connection, client);
    }

    /// Serves the *targets*: the connections that MIGRATE opens to other servers. Opens new ones, passes the
    /// received bytes to their migrations, and closes a connection when its MIGRATE has ended.
    pub(crate) fn serve_targets(&mut self, now: Now, cluster: &mut ClusterView<'_>) {
        if self.exchanging.is_empty() && self.targets.is_empty() {
            return;
        }

        self.open_targets(cluster);

        // The map is taken, because the loop needs all of `self`. Targets that are still needed are put back.
        for (id, mut target) in std::mem::take(&mut self.targets) {
            let migration = self.migration_of(target.client).filter(|migration| migration.is_exchanging());
            let advance = |migration: &mut Migration| {
                if cluster.is_shutting_down() {
                    migration.end_early("this node shuts down")
                } else {
                    target.advance(now.monotonic, migration)
                }
            };
            match migration.map(advance) {
                // The migration still waits for the server, and may have output for it.
                Some(Next::Exchange) if target.is_open => {
                    let (_, unsent) = cluster.sockets();
                    unsent.push(id);
                }
                // The connection is not open yet, or the migration does not wait for the server.
                Some(Next::Exchange) | None => {}
                Some(next) => self.continue_migration(now, target.client, next),
            }

            if self.migration_of(target.client).is_some() {
                self.targets.insert(id, target);
            } else {
                cluster.close(id, Vec::new());
            }
        }
    }

    /// Opens a connection to the other server for each client in `exchanging` that has none yet. These are
    /// the clients whose MIGRATE has begun to wait for that server in this turn.
    fn open_targets(&mut self, cluster: &mut ClusterView<'_>) {
        for client in std::mem::take(&mut self.exchanging) {
            // MIGRATE sends its keys in rounds, which all use the same connection.
            let has_target = self.targets.values().any(|target| target.client == client);
            let Some(migration) = self.migration_of(client).filter(|_| !has_target) else { continue };

            let id = cluster.new_call_id(ConnectionKind::Client);
            let (actions, _) = cluster.sockets();
            actions.push(Action::Connect(id, migration.address.clone()));

            let target = Target {
                client,
                is_open: false,
                is_readable: false,
                has_progressed: false,
                input: Vec::new(),
                failure: None,
            };
            self.targets.insert(id, target);
        }
    }

    fn migration_of(&mut self, client: ConnectionId) -> Option<&mut Migration> {
        self.connections.get_mut(&client)?.session.migration_mut()
    }

    /// When [`Clients::serve_targets`] has work.
    pub(super) fn target_deadline(&self, now: Instant) -> Option<Instant> {
        let deadline = |target: &Target| match self.get(target.client).and_then(|it| it.session.migration()) {
            Some(migration) if !migration.is_exchanging() => None,
            Some(migration) if !target.is_readable && target.failure.is_none() => Some(migration.deadline),
            _ => Some(now),
        };
        self.targets.values().filter_map(deadline).min()
    }

    /// Appends the connections to other servers from which a migration expects a reply.
    pub(super) fn target_reads(&self, reads: &mut Vec<Read>) {
        for (id, target) in self.targets.iter().filter(|(_, target)| target.is_readable) {
            let migration = self.get(target.client).and_then(|client| client.session.migration());
            if migration.is_some_and(Migration::is_exchanging) {
                reads.push(Read { connection: *id, budget: READ_BYTES_PER_TURN });
            }
        }
    }

    /// The connection to another server with this id, if it is one.
    pub(crate) fn target(&mut self, id: ConnectionId) -> Option<&mut Target> {
        self.targets.get_mut(&id)
    }

    /// The output for another server that was not sent yet.
    pub(crate) fn target_output(&mut self, id: ConnectionId) -> Option<&[u8]> {
        let client = self.targets.get(&id).filter(|target| target.is_open)?.client;
        self.migration_of(client).map(|migration| migration.buffers.unsent())
    }

    /// The first `count` bytes of the output for another server were sent.
    pub(super) fn mark_target_sent(&mut self, id: ConnectionId, count: usize) {
        let Some(target) = self.targets.get_mut(&id) else { return };
        target.has_progressed |= count > 0;
        let client = target.client;
        if let Some(migration) = self.migration_of(client) {
            migration.buffers.mark_sent(count);
        }
    }
}

impl Target {
    pub(crate) fn mark_open(&mut self) {
        self.is_open = true;
        self.has_progressed = true;
    }

    pub(super) fn mark_readable(&mut self) {
        self.is_readable = self.failure.is_none();
    }

    pub(super) fn receive(&mut self, bytes: &[u8], received: Received) {
        self.input.extend_from_slice(bytes);
        self.has_progressed |= !bytes.is_empty();
        self.is_readable = received == Received::More;
        if received == Received::End {
            self.fail("it has closed the connection");
        }
    }

    pub(crate) fn fail(&mut self, cause: &str) {
        self.is_open = false;
        self.is_readable = false;
        self.failure.get_or_insert_with(|| cause.to_owned());
    }

    /// Passes what has happened to the migration, which waits for this server.
    fn advance(&mut self, now: Instant, migration: &mut Migration) -> Next {
        if std::mem::take(&mut self.has_progressed) {
            migration.restart_timeout(now);
        }
        match (migration.receive(&std::mem::take(&mut self.input)), &self.failure) {
            (Next::Exchange, Some(cause)) => migration.abort(cause),
            (Next::Exchange, None) if migration.deadline <= now => migration.abort("it does not answer"),
            (next, _) => next,
        }
    }
}
