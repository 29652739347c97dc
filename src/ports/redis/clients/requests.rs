//! Executes the commands about client connections, such as CLIENT LIST and CLIENT KILL.
//!
//! For a client of a single server, the other nodes execute them, too, and the reply has the results of all.

use quorate_base::time::{Instant, Now};
use quorate_commands::{ListenerRole, NodeInfo, id_in_cluster, node_and_connection, redirect_of};
use quorate_group::peers::{ClientsAnswer, ClientsQuestion};
use quorate_group::{ConnectionId, End};
use quorate_raft::NodeId;
use quorate_wire::resp::OwnedRequest;

use super::{Clients, enqueue};
use crate::client_commands::{ClientsRequest, Filter};
use crate::other_nodes::{Need, Purpose};

const INCOMPLETE: &str = "ERR the command has not reached all nodes, or its reply is too long";

/// Finds the client with an id: its node unless that is this one, and the number of its connection. `ids_of`
/// is this node if the id is that of a single server.
fn locate(id: u64, ids_of: Option<NodeId>) -> Option<(Option<NodeId>, u64)> {
    let Some(own) = ids_of else { return Some((None, id)) };
    node_and_connection(id).map(|(node, connection)| (Some(node).filter(|node| *node != own), connection))
}

impl Clients {
    /// Executes the command about connections that `caller` has sent in this turn, if any, such as CLIENT
    /// LIST or CLIENT KILL. Also queues the `questions` for other nodes that its commands have caused.
    ///
    /// A listener with the role `single` presents the cluster as one server. There, the command covers the
    /// clients of all nodes, so its reply is written when they have answered (`Purpose::Reply`). Otherwise
    /// the reply is written now, and any questions only delay its sending (`Purpose::Confirmation`).
    pub(super) fn begin_request(&mut self, now: Now, caller: ConnectionId, node: &NodeInfo) {
        let Some(client) = self.get_mut(caller) else { return };
        let request = client.session.clients_request.take();
        let mut questions = std::mem::take(&mut client.session.questions);

        // At a `single` listener, client ids include a node id. `ids_of` is then this node.
        let state = client.settings();
        let ids_of = state.node_in_ids;
        let covers_cluster = state.role.on(node) == ListenerRole::Single;
        let mut purpose = Purpose::Confirmation;

        if let Some(request) = request {
            let mut result = match *request {
                // This node adds its own lines when the others have answered.
                ClientsRequest::List(_) if covers_cluster => ClientsAnswer::default(),
                _ => self.execute_request(now, &request, Some(caller), ids_of),
            };

            let awaits_other_nodes = match &*request {
                // CLIENT INFO is only about the caller.
                ClientsRequest::Info => false,
                // CLIENT TRACKING concerns another node only if its REDIRECT names a connection there.
                // `result.count` is 0 so far, and becomes 1 if that connection exists.
                ClientsRequest::Track(words) => {
                    let words: Vec<&[u8]> = words.view().iter().collect();
                    match redirect_of(&words).and_then(|id| locate(id, ids_of)) {
                        Some((Some(other), target)) if covers_cluster => {
                            questions.push(ClientsQuestion::Redirect(other, target));
                            true
                        }
                        Some((None, target)) => {
                            result.count = self.find(target).is_some().into();
                            false
                        }
                        Some((Some(_), _)) | None => false,
                    }
                }
                _ => covers_cluster,
            };

            if awaits_other_nodes {
                purpose = Purpose::Reply(*request, result);
            } else {
                self.write_result(caller, &request, &result);
            }
        }

        // The output of the client is held until the other nodes have answered. It also waits for `ending`:
        // the blocked requests that this command has ended, until the leader has removed them.
        let ending = std::mem::take(&mut self.ending);
        if !questions.is_empty() {
            self.hold(caller);
            self.needs.push(Need { caller, questions, purpose, ending });
        }
    }

    /// Lets the output and the next commands of a client wait for a call of [`Clients::release`].
    pub(crate) fn hold(&mut self, connection: ConnectionId) {
        if let Some(client) = self.connections.get_mut(&connection) {
            client.output.hold();
        }
    }

    /// Ends one [`Clients::hold`].
    pub(crate) fn release(&mut self, connection: ConnectionId) {
        if let Some(client) = self.connections.get_mut(&connection) {
            client.output.release();
            enqueue(&mut self.busy, connection, client);
        }
    }

    /// Executes CLIENT INFO, LIST, KILL or UNBLOCK for the connections of this node. Returns the lines of the
    /// listing, or the number of affected connections.
    ///
    /// `caller` has sent the command; it is `None` for a client of another node. `ids_of` is this node if the
    /// caller sees the cluster as a single server, where each client id includes the id of a node.
    pub(crate) fn execute_request(
        &mut self,
        now: Now,
        request: &ClientsRequest,
        caller: Option<ConnectionId>,
        ids_of: Option<NodeId>,
    ) -> ClientsAnswer {
        let id_of = |connection: u64| ids_of.map_or(connection, |node| id_in_cluster(node, connection));

        let select = |filter: &Filter| {
            let all = self.connections.iter().filter(|(connection, client)| {
                filter.matches(
                    now.monotonic,
                    client,
                    id_of(connection.0 as u64),
                    Some(**connection) == caller,
                )
            });
            let mut found: Vec<ConnectionId> = all.map(|(connection, _)| *connection).collect();
            // Connection ids give the list a stable order.
            found.sort_unstable();
            found
        };

        let describe = |connection: &ConnectionId| {
            let number = connection.0 as u64;
            let redirect = self.tracking.borrow().redirect(number);
            self.connections[connection].describe(now.monotonic, id_of(number), redirect)
        };
        let listing = |lines: String| ClientsAnswer { lines: lines.into(), ..ClientsAnswer::default() };

        let count = match request {
            ClientsRequest::Info => return listing(caller.iter().map(describe).collect()),
            ClientsRequest::List(filter) => return listing(select(filter).iter().map(describe).collect()),
            ClientsRequest::Kill(filter) | ClientsRequest::KillAddress(filter) => {
                let found = select(filter);
                self.kill(&found, caller);
                found.len() as u64
            }
            ClientsRequest::Unblock(id, end) => {
                // `locate` returns no node if the id belongs to a connection of this node.
                let own = locate(*id, ids_of).filter(|(node, _)| node.is_none());
                let connection = own.and_then(|(_, number)| self.find(number));
                let was_blocked = connection.is_some_and(|it| self.unblock(now, it, *end));
                u64::from(was_blocked)
            }
            // CLIENT TRACKING takes effect later, in `write_result`.
            ClientsRequest::Track(_) => 0,
        };
        ClientsAnswer { count, ..ClientsAnswer::default() }
    }

    fn kill(&mut self, found: &[ConnectionId], caller: Option<ConnectionId>) {
        for connection in found {
            let Some(client) = self.connections.get_mut(connection) else { continue };
            if Some(*connection) == caller {
                // The caller still gets the reply.
                client.session.close();
            } else {
                self.ending.extend(client.blocking_request());
                self.killed.push(*connection);
            }
        }
    }

    /// Writes the reply to a command about connections, such as CLIENT LIST or CLIENT KILL, to the connection
    /// `caller`. `result` is from this node, or the sum of all nodes. It `is_incomplete` if the command has
    /// not reached all nodes, or if a listing was too long.
    pub(crate) fn write_result(
        &mut self,
        caller: ConnectionId,
        request: &ClientsRequest,
        result: &ClientsAnswer,
    ) {
        // CLIENT TRACKING takes effect only now, when `count` says whether the target of its REDIRECT exists.
        if let ClientsRequest::Track(words) = request
            && !result.is_incomplete
        {
            return self.track(caller, words, result.count > 0);
        }

        let Some(client) = self.connections.get_mut(&caller) else { return };
        client.write(|reply| match request {
            _ if result.is_incomplete => reply.error(INCOMPLETE),
            ClientsRequest::KillAddress(_) if result.count == 0 => reply.error("ERR No such client"),
            ClientsRequest::KillAddress(_) => reply.ok(),
            ClientsRequest::Info | ClientsRequest::List(_) => {
                reply.verbatim(*b"txt", result.lines.as_bytes());
            }
            _ => reply.integer(i64::try_from(result.count).unwrap_or(i64::MAX)),
        });
    }

    /// Answers CLIENT TRACKING. `has_target` says whether the connection in its option REDIRECT exists.
    fn track(&mut self, caller: ConnectionId, words: &OwnedRequest, has_target: bool) {
        let Some(client) = self.connections.get_mut(&caller) else { return };
        let words: Vec<&[u8]> = words.view().iter().collect();
        let result = self.tracking.borrow_mut().configure(caller.0 as u64, &words, |_| has_target);
        if let Ok(is_on) = result {
            client.session.set_tracking(is_on);
        }
        client.write(|reply| match &result {
            Ok(_) => reply.ok(),
            Err(error) => reply.error(&error.0),
        });
    }

    /// The connection to which a client has redirected its invalidations; see [`locate`].
    pub(crate) fn target_of(&self, reader: u64) -> Option<(Option<NodeId>, u64)> {
        let ids_of = self.get(self.find(reader)?)?.settings().node_in_ids;
        locate(self.tracking.borrow().redirect(reader)??, ids_of)
    }

    /// Ends the wait of a client, and returns whether it was blocked. It gets its reply once it has been
    /// removed from the queue.
    fn unblock(&mut self, now: Now, connection: ConnectionId, end: End) -> bool {
        let Some(client) = self.connections.get_mut(&connection) else { return false };
        let blocked = client.blocking_request();
        if let Some(number) = blocked {
            self.ending.push(number);
            self.unblocked.push((number, end));
            // The command has ended now, although its reply needs a log entry.
            client.record(now, &self.bounds, &mut self.statistics.borrow_mut());
        }

        let paused = self.paused.iter().find(|(_, paused)| *paused == connection).copied();
        // A WAIT that pauses sends its next request to the leader at once, and ends with the answer.
        let is_paused = paused.is_some_and(|(until, connection)| {
            self.paused.remove(&(until, connection));
            self.paused.insert((Instant(0), connection));
            client.end_wait()
        });
        is_paused || blocked.is_some()
    }
}
