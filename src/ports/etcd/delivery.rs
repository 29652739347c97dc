//! Delivers changes to the clients that wait for them: with watches, locks or elections.

use std::collections::BTreeSet;

use quorate_base::time::{Instant, Span};
use quorate_commands::{Access, AuthenticatedUser};
use quorate_group::{ConnectionId, Duty};
use quorate_store::etcd::{EtcdKeys, KeyRange, KeyValue};
use quorate_store::{Database, Key};
use quorate_wire::resp::errors::NO_LEADER;

use super::calls::{Call, Reply, STREAM_OUTPUT_BYTES};
use super::connections::{Connection, ConnectionState, Revisions};
use super::failure::{Failure, UNAVAILABLE};
use super::message::Requests;
use super::outbox::Message;
use super::responses;
use super::snapshot::{Progress, Snapshot};
use super::watches::Watches;
use crate::connections::EtcdConnections;
use crate::handler::Handler;

/// How often clients are told the latest revision that want to know it although there are no changes for
/// them, if it has changed. kubeadm configures etcd with 5 s.
const NOTIFICATION_INTERVAL: Span = Span::milliseconds(5_000);

/// The unsent output of all watch streams together, in bytes. Each stream that is not parked gets the same
/// share, but at least [`SHARE_BYTES_MIN`].
const WATCHES_OUTPUT_BYTES: usize = 4 << 20;
const SHARE_BYTES_MIN: usize = 2 << 10;

impl Handler<'_> {
    /// Opens a stream of changes with the watches that `body` requests. Returns the call, unless the request
    /// has failed.
    pub(super) fn begin_watches(
        &self,
        body: &[u8],
        user: Option<AuthenticatedUser>,
        reply: &mut Reply<'_>,
    ) -> Option<Call> {
        let mut watches = Watches::new(reply.form(), &self.index, self.events.clone());
        self.change_watches(&mut watches, body, |range| self.may_watch(user.as_ref(), range), reply);
        (!reply.exchange.has_ended).then_some(Call::Watching(watches, user))
    }

    /// Handles requests to create or cancel watches, and writes the answers.
    pub(super) fn change_watches(
        &self,
        watches: &mut Watches,
        body: &[u8],
        may_watch: impl Fn(&KeyRange) -> bool + Copy,
        reply: &mut Reply<'_>,
    ) {
        // A new watch gets no change that a client of this node already knows.
        let revision = self.etcd_revision().max(*self.reported);
        let (mut messages, header) = (Vec::new(), self.header(reply.form(), revision));
        let handled = Requests::parse(reply.form(), body).and_then(|requests| {
            let mut requests = requests.fields()?.into_iter();
            requests
                .try_for_each(|fields| watches.handle(fields, revision, &header, may_watch, &mut messages))
        });
        match handled {
            Ok(()) => reply.enqueue(messages.into_iter().map(Message::from).collect(), &mut watches.outbox),
            Err(failure) => {
                reply.write_all(&mut watches.outbox);
                reply.fail(&failure);
            }
        }
    }

    /// Whether a user has the permission to watch these keys.
    pub(super) fn may_watch(&self, user: Option<&AuthenticatedUser>, range: &KeyRange) -> bool {
        let access = Access { users: self.cluster.store().users(), user: user.map(AuthenticatedUser::id) };
        quorate_commands::etcd::allows_watch(access, range)
    }

    /// Sends the next changes to the clients with watches. Ends the streams of clients that have lost the
    /// permission for a watched key, and all streams if this node was removed or superseded, or has known
    /// no leader for a long time.
    pub(crate) fn deliver_changes(&mut self, now: Instant, etcd: &mut EtcdConnections, is_cut_off: bool) {
        self.close_stalled(now, etcd);
        let must_notify = etcd.notify_at.take_if(|time| *time <= now).is_some();
        let may_be_late = self.lists.large_deadline.take_if(|time| *time <= now).is_some();
        // A long turn counts as a pause, after which other clients wait. Another one would prolong that.
        let has_admitted = !self.cluster.is_resuming() && self.lists.large.admit(now);
        if etcd.watching.is_empty() {
            return;
        }
        let users = self.cluster.store().users().revision();
        let delivered = Revisions { store: self.etcd_keys().map_or(0, EtcdKeys::revision), users };
        // The changes no longer arrive at this node.
        let obstacle = self.cluster.obstacle(Duty::Serve);
        let must_end_all = obstacle.is_some() || is_cut_off;
        if etcd.delivered == delivered && !must_end_all && !must_notify && !may_be_late && !has_admitted {
            return;
        }
        let have_users_changed = etcd.delivered.users != users;
        let concerned = self.unpark(etcd, must_end_all || must_notify || have_users_changed);
        // Many watchers make a node busy, so that it does not spin before it sleeps.
        self.cluster.count_activity(concerned.len());
        let mut next_deadline = None;
        for id in concerned {
            // `end_turn` may have closed the connection, because all connections together hold too much
            // memory.
            let Some(connection) = etcd.connections.get_mut(&id) else { continue };
            connection.for_each_watch(|call, reply| {
                let failure = if let Some(obstacle) = obstacle {
                    Some(Failure::of_reply(obstacle.error()))
                } else if call.deadline().is_some_and(|it| it <= self.cluster.timeout_clock(now)) {
                    Some(Failure::new(UNAVAILABLE, "etcdserver: request timed out"))
                } else if is_cut_off && matches!(call, Call::Copying(..) | Call::Listing(_)) {
                    // Neither needs further changes, and a snapshot may be the last copy of the data.
                    None
                } else if is_cut_off && reply.exchange.requires_leader {
                    Some(Failure::of_reply(NO_LEADER))
                } else if is_cut_off {
                    Some(Failure::new(UNAVAILABLE, "etcdserver: this node has no connection to the others"))
                } else if have_users_changed && !self.may_continue(call) {
                    Some(Failure::permission_denied())
                } else {
                    None
                };
                match failure {
                    Some(failure) => {
                        if let Call::Watching(watches, _) = call {
                            reply.write_all(&mut watches.outbox);
                        }
                        reply.fail(&failure);
                    }
                    None => self.continue_call(call, reply),
                }
                if must_notify {
                    self.notify(call, reply);
                }
                let deadline = call.deadline().filter(|_| !reply.exchange.has_ended);
                next_deadline = next_deadline.into_iter().chain(deadline).min();
            });
            etcd.end_turn([id], self.cluster.sockets());
        }
        if etcd.delivered.store != delivered.store {
            etcd.notify_at = etcd.notify_at.or(Some(now + NOTIFICATION_INTERVAL));
        }
        etcd.delivered = delivered;
        self.lists.large_deadline = next_deadline.map(|it| self.cluster.timeout_check(now, it));
    }

    /// Unparks the streams that the latest changes concern, or all streams. Returns the connections with
    /// calls that are not parked.
    fn unpark(&self, etcd: &mut EtcdConnections, unparks_all: bool) -> BTreeSet<ConnectionId> {
        let places = self.etcd_keys().map(|keys| self.index.take_unparked(keys)).unwrap_or_default();
        let all = etcd.watching.iter().take_while(|_| unparks_all).map(|id| (*id, None));
        let mut concerned = etcd.active.clone();
        for (id, stream) in places.into_iter().chain(all) {
            concerned.insert(id);
            if let Some(Connection { state: ConnectionState::Http2(session), .. }) =
                etcd.connections.get_mut(&id)
            {
                match stream {
                    Some(stream) => session.unpark(stream),
                    None => session.unpark_all(),
                }
            }
        }
        concerned
    }

    /// Tells a client the latest revision, if it wants that although there are no changes for it.
    fn notify(&self, call: &mut Call, reply: &mut Reply<'_>) {
        let (Some(keys), form) = (self.etcd_keys(), reply.form()) else { return };
        if let Call::Watching(watches, _) = call
            && !reply.exchange.has_ended
        {
            let mut messages = Vec::new();
            watches.notify(keys, |revision| self.header(form, revision), &mut messages);
            reply.enqueue(messages.into_iter().map(Message::from).collect(), &mut watches.outbox);
            self.continue_watch(watches, reply);
        }
    }

    /// Whether the user still has the permissions that a call needs.
    fn may_continue(&self, call: &Call) -> bool {
        match call {
            Call::Watching(watches, user) => {
                watches.ranges().all(|range| self.may_watch(user.as_ref(), range))
            }
            Call::Observing(observation, user) => self.may_watch(user.as_ref(), &observation.range),
            Call::Copying(_, user) => self.may_watch(user.as_ref(), &KeyRange::all()),
            Call::InProgress(..) | Call::Postponed(_) | Call::Acquiring(..) | Call::Listing(_) => true,
        }
    }

    /// Begins a call that waits for changes. Returns it, unless it is complete.
    pub(super) fn begin_call(&self, mut call: Call, reply: &mut Reply<'_>) -> Option<Call> {
        self.continue_call(&mut call, reply);
        (!reply.exchange.has_ended).then_some(call)
    }

    /// Continues the calls of a connection that wait for changes.
    pub(super) fn continue_calls(&self, connection: &mut Connection) {
        connection.for_each_watch(|call, reply| self.continue_call(call, reply));
    }

    /// Continues a call that waits for changes: writes what has changed, or the response.
    pub(super) fn continue_call(&self, call: &mut Call, reply: &mut Reply<'_>) {
        if let Call::Watching(watches, _) = call {
            return self.continue_watch(watches, reply);
        }
        let (Some(keys), form) = (self.etcd_keys(), reply.form()) else { return };
        match call {
            Call::InProgress(..) | Call::Postponed(_) | Call::Watching(..) => {}
            Call::Acquiring(acquisition, _) => {
                if let Some(result) = acquisition.check(keys) {
                    let header = self.header(form, keys.revision());
                    reply.answer(result.map(|()| acquisition.response(form, header)));
                }
            }
            Call::Observing(observation, _) => {
                if let Some((key, version)) = observation.next(keys) {
                    let space = self.cluster.store().databases().get(Database::ETCD);
                    let value = space.string(&Key::new(&key)).ok().flatten().unwrap_or_default().into();
                    let header = self.header(form, keys.revision());
                    let found = responses::key_value(form, &KeyValue { key, value, version });
                    reply.message(form.object().message(("header", 1), header).message(("kv", 2), found));
                }
            }
            Call::Listing(list) => {
                let space = self.cluster.store().databases().get(Database::ETCD);
                if let Err(failure) =
                    list.advance((space, keys), |revision| self.header(form, revision), reply)
                {
                    reply.fail(&failure);
                }
            }
            Call::Copying(snapshot, _) => {
                if let Err(failure) = self.continue_snapshot(snapshot, reply) {
                    reply.fail(&failure);
                }
            }
        }
    }

    /// Sends a client the next parts of a copy of all keys.
    fn continue_snapshot(
        &self,
        snapshot: &mut Option<Box<Snapshot>>,
        reply: &mut Reply<'_>,
    ) -> Result<(), Failure> {
        let Some(etcd) = self.etcd_keys() else { return Ok(()) };
        let snapshot = match snapshot {
            Some(snapshot) => snapshot,
            None if !self.knows_all_reported() => return Ok(()),
            None => snapshot.insert(Box::new(Snapshot::new(etcd)?)),
        };
        snapshot.follow(etcd)?;
        let space = self.cluster.store().databases().get(Database::ETCD);
        let value = |key: &[u8]| space.string(&Key::new(key)).ok().flatten().unwrap_or_default();
        while reply.room(STREAM_OUTPUT_BYTES) > 0 {
            match snapshot.advance(reply.form(), value)? {
                Progress::Visiting if snapshot.is_visiting() => break,
                Progress::Visiting => {}
                Progress::Message(message) => reply.message(message),
                Progress::Complete => {
                    reply.end();
                    break;
                }
            }
        }
        Ok(())
    }

    /// Sends a client the next changes of a stream.
    fn continue_watch(&self, watches: &mut Watches, reply: &mut Reply<'_>) {
        let form = reply.form();
        let share = (WATCHES_OUTPUT_BYTES / watches.active_streams().max(1))
            .clamp(SHARE_BYTES_MIN, STREAM_OUTPUT_BYTES);
        loop {
            watches.outbox.write(reply.room(share), |bytes| reply.write_body(bytes));
            let Some(etcd) = self.etcd_keys() else { return };
            if reply.room(share) == 0 || watches.is_complete(etcd) {
                return;
            }
            let mut messages = Vec::new();
            let must_end = watches.continue_with(etcd, |revision| self.header(form, revision), &mut messages);
            reply.enqueue(messages, &mut watches.outbox);
            if must_end {
                reply.write_all(&mut watches.outbox);
                reply.exchange.keeps_alive = false;
                return reply.end();
            }
        }
    }
}
