//! Delivers published messages to the subscribers of this node.
//!
//! A subscriber gets every message, once and in the order of the log, as long as its connection is open. If
//! that is not possible, the connection is closed, so that the client knows that it has missed something. See
//! [`SubscriberLoss`].

use std::rc::Rc;

use quorate_base::time::Now;
use quorate_commands::{Access, AuthenticatedUser, ClientState, ListenerRole};
use quorate_group::{Changes, ClusterView, ConnectionId, Duty, Notice, Obstacle, Port, SubscriberLoss};
use quorate_raft::NodeId;
use quorate_store::{Message, Users};
use quorate_wire::resp::ReplyWriter;

use super::clients::Clients;
use super::push_queue::Frame;
use crate::port::RedisPort;

impl RedisPort {
    /// Passes the messages that were published in this turn to the subscribers. First disconnects the clients
    /// that have lost their permissions, and those that do not read their messages.
    ///
    /// A subscriber must not miss a message unnoticed. So all are disconnected if earlier messages may be
    /// missing (`has_gap`), or if the next ones may never arrive: this node has long had no leader
    /// (`is_cut_off`), or an `obstacle` keeps it from serving, such as its removal from the cluster.
    pub(super) fn deliver_messages(&mut self, changes: &Changes, cluster: &mut ClusterView<'_>) {
        let Changes { ref messages, has_gap, is_cut_off, .. } = *changes;

        // A client that has lost its permission must not get the messages of this turn. `checked_users` is
        // the revision of the users at the last check.
        let users = cluster.store().users();
        if users.revision() != self.clients.checked_users {
            // As in Redis, open connections keep their access when the first password is set.
            self.clients.keep_default_user(users);
            self.clients.close_for_deleted_users(users);
            let mut forbidden = self.clients.forbidden_subscribers(users);
            forbidden.extend(self.clients.forbidden_monitors(users));
            // A client can be a subscriber and have sent MONITOR.
            forbidden.sort_unstable();
            forbidden.dedup();
            self.disconnect_subscribers(&forbidden, SubscriberLoss::Permission, cluster);
        }

        if self.clients.subscriptions.borrow().is_empty() {
            return;
        }

        // The first cause that applies is reported.
        let obstacle = cluster.obstacle(Duty::Serve);
        let causes = [
            (has_gap, SubscriberLoss::Gap),
            (obstacle == Some(Obstacle::Superseded), SubscriberLoss::Superseded),
            (obstacle.is_some(), SubscriberLoss::Removed),
            (is_cut_off, SubscriberLoss::NoLeader),
        ];
        if let Some((_, cause)) = causes.into_iter().find(|(applies, _)| *applies) {
            let all = self.clients.subscribers();
            return self.disconnect_subscribers(&all, cause, cluster);
        }

        if !messages.is_empty() {
            // Only messages of earlier turns count: a subscriber that reads must not be disconnected because
            // there are many messages in this turn.
            let slow = self.clients.slow_subscribers();
            self.disconnect_subscribers(&slow, SubscriberLoss::Slow, cluster);
            messages.iter().for_each(|message| self.clients.deliver(message, |_| true));
        }
    }

    /// Publishes a change of the leader to the subscribers of this node, as a Sentinel does.
    pub fn announce_leader(&mut self, now: Now, former: NodeId, cluster: &ClusterView<'_>) {
        if !self.has_subscribers() {
            return;
        }
        let info = cluster.info(now);
        for (uses_tls, info) in [(false, &info), (true, &info.for_tls())] {
            if let Some(message) = quorate_commands::switch_master(info, former) {
                let is_sentinel = |role| matches!(role, ListenerRole::Mixed | ListenerRole::Sentinel);
                self.clients
                    .deliver(&message, |client| client.is_tls == uses_tls && is_sentinel(client.role));
            }
        }
    }

    /// Disconnects subscribers, and reports the cause to the operator.
    pub(super) fn disconnect_subscribers(
        &mut self,
        connections: &[ConnectionId],
        cause: SubscriberLoss,
        cluster: &mut ClusterView<'_>,
    ) {
        for connection in connections {
            // If a client has changed the permissions of its own user, it still gets the reply to that
            // command.
            let reply = self.clients.get_mut(*connection).map(|client| client.output.next().to_vec());
            let last_output = reply.filter(|_| cause == SubscriberLoss::Permission).unwrap_or_default();
            self.remove(*connection, cluster);
            cluster.close(*connection, last_output);
        }
        if !connections.is_empty() {
            cluster.notify(Notice::SubscribersLost { count: connections.len(), cause });
        }
    }
}

impl Clients {
    pub(super) fn subscribers(&self) -> Vec<ConnectionId> {
        self.subscriptions.borrow().subscribers().into_iter().map(connection).collect()
    }

    /// Subscribers whose users may not use their channels any more, and clients that track keys and whose
    /// users were deleted or disabled.
    fn forbidden_subscribers(&mut self, users: &Users) -> Vec<ConnectionId> {
        self.checked_users = users.revision();
        let mut subscribers = self.subscribers();
        let tracking = self.iter().filter(|(_, client)| client.settings().is_tracking);
        subscribers.extend(tracking.map(|(connection, _)| connection));
        subscribers.sort_unstable();
        subscribers.dedup();
        subscribers.retain(|connection| {
            let Some(client) = self.get_mut(*connection) else { return false };
            let user = client.settings().user.clone();
            let client = client.settings().id;
            let access = Access { users, user: user.as_ref().map(AuthenticatedUser::id) };
            !quorate_commands::allows_subscriptions(access, client, &self.subscriptions.borrow())
        });
        subscribers
    }

    /// Returns the connections that have more unread messages than allowed. If the unread messages of all
    /// subscribers exceed the memory for them, it also returns those with the most.
    pub(super) fn slow_subscribers(&mut self) -> Vec<ConnectionId> {
        let total_limit = self.messages_bytes_max();
        let limit = self.subscriber_limit().min(total_limit);
        // `self.waiting` is the size of all unread messages, in bytes. If even that is within the limit for
        // one subscriber, no subscriber exceeds it.
        if self.waiting.get() <= limit {
            return Vec::new();
        }

        let mut excess = self.waiting.get().saturating_sub(total_limit);
        let mut waiting: Vec<(usize, ConnectionId)> = Vec::new();
        for (connection, client) in self.iter() {
            let bytes = client.output.pushes.bytes();
            if bytes > limit || excess > 0 && bytes > 0 {
                waiting.push((bytes, connection));
            }
        }

        // The subscribers with the most unread messages come first.
        waiting.sort_unstable_by(|one, other| other.cmp(one));

        let mut slow = Vec::new();
        for (bytes, connection) in waiting {
            if bytes > limit || excess > 0 {
                slow.push(connection);
            }
            // A message that several subscribers wait for is counted for each of them. So disconnecting some
            // may free less than `excess`. Then more are disconnected with the next message.
            excess = excess.saturating_sub(bytes);
        }
        slow
    }

    /// Queues a published message for each subscriber of its channel, or of a matching pattern, for which
    /// `wanted` returns true. The subscribers share the encoded message (*frame*), so it is encoded only once
    /// for each pattern and version of the protocol.
    fn deliver(&mut self, message: &Message, wanted: impl Fn(&ClientState) -> bool) {
        let subscriptions = Rc::clone(&self.subscriptions);
        for (pattern, clients) in subscriptions.borrow().receivers_of(message) {
            // Indexed by the protocol. Each pattern has its own frames, because the message names it.
            let mut frames = [None, None];
            for client in clients {
                let state = self.get_mut(connection(*client)).map(|client| client.settings());
                let Some(protocol) = state.filter(|state| wanted(state)).map(|state| state.protocol) else {
                    continue;
                };

                let frame = frames[protocol as usize].get_or_insert_with(|| {
                    // The 64 bytes are an estimate for the framing.
                    let mut bytes = Vec::with_capacity(message.payload.len() + message.channel.len() + 64);
                    quorate_commands::write_message(
                        message,
                        pattern,
                        &mut ReplyWriter::new(&mut bytes, protocol),
                    );
                    // The frame counts in `waiting`, the size of all unread messages, until it is sent to
                    // all.
                    Frame::new(bytes, &self.waiting)
                });
                self.push(connection(*client), frame);
            }
        }
    }
}

/// The connection of the client with this id. Both have the same number.
pub(super) fn connection(client: u64) -> ConnectionId {
    ConnectionId(usize::try_from(client).expect("a client has the number of its connection"))
}

#[cfg(test)]
mod tests {
    use quorate_base::time::{Instant, Now, WallClock};
    use quorate_commands::NodeInfo;
    use quorate_group::Received;
    use quorate_store::User;

    use super::*;

    const NOW: Now = Now { monotonic: Instant(0), wall: WallClock(0) };
    const LIMIT: usize = 100_000;

    /// Clients that have sent these lines.
    fn clients(lines: &[&str]) -> Clients {
        let mut clients = Clients::new(10, 1 << 20, LIMIT, 0);
        for (number, line) in lines.iter().enumerate() {
            clients.accept(Instant(0), ConnectionId(number), "");
            send(&mut clients, number, line);
            read(&mut clients, number);
        }
        clients
    }

    fn send(clients: &mut Clients, number: usize, line: &str) {
        clients.mark_readable(ConnectionId(number));
        clients.reads(Instant(0), &mut Vec::new());
        clients.receive(ConnectionId(number), format!("{line}\r\n").as_bytes(), Received::All);
        handle(clients);
    }

    /// Handles the requests that were received.
    fn handle(clients: &mut Clients) {
        let node = NodeInfo { subscriptions: Rc::clone(&clients.subscriptions), ..NodeInfo::default() };
        clients.handle_requests(NOW, &node, &mut |_, batch, _| panic!("{batch:?} needs the store"));
        clients.end_turn(&mut Vec::new());
    }

    /// What a client reads until there is nothing more.
    fn read(clients: &mut Clients, number: usize) -> String {
        let mut text = Vec::new();
        while let Some(output) =
            clients.get_mut(ConnectionId(number)).map(|client| client.output.next().to_vec())
            && !output.is_empty()
        {
            // The socket takes only a part.
            let count = output.len().min(50_000);
            text.extend_from_slice(&output[..count]);
            clients.mark_sent(ConnectionId(number), count, &mut Vec::new());
        }
        String::from_utf8(text).expect("a text").replace("\r\n", " ")
    }

    fn publish(clients: &mut Clients, channel: &str, payload: &str) {
        let channel = channel.as_bytes().into();
        let payload = payload.as_bytes().into();
        clients.deliver(&Message { is_sharded: false, channel, payload }, |_| true);
        clients.end_turn(&mut Vec::new());
    }

    #[test]
    fn messages_have_the_form_that_the_client_has_chosen() {
        let mut clients = clients(&["SUBSCRIBE a b", "HELLO 3\r\nPSUBSCRIBE a* [ab]", "SSUBSCRIBE a"]);
        publish(&mut clients, "a", "1");
        publish(&mut clients, "b", "2");
        assert_eq!(read(&mut clients, 0), "*3 $7 message $1 a $1 1 *3 $7 message $1 b $1 2 ");
        let patterns = [("4 [ab]", "a", 1), ("2 a*", "a", 1), ("4 [ab]", "b", 2)];
        let messages = patterns.map(|(pattern, channel, payload)| {
            format!(">4 $8 pmessage ${pattern} $1 {channel} $1 {payload} ")
        });
        assert_eq!(read(&mut clients, 1), messages.concat());
        assert_eq!(read(&mut clients, 2), "");
    }

    #[test]
    fn a_reply_does_not_overtake_messages() {
        let mut clients = clients(&["SUBSCRIBE a"]);
        let long = "x".repeat(60_000);
        publish(&mut clients, "a", &long);
        send(&mut clients, 0, "UNSUBSCRIBE");
        publish(&mut clients, "a", "y");
        let messages = format!("*3 $7 message $1 a $60000 {long} *3 $7 message $1 a $1 y ");
        assert_eq!(read(&mut clients, 0), messages);
        handle(&mut clients);
        assert_eq!(read(&mut clients, 0), "*3 $11 unsubscribe $1 a :0 ");
    }

    #[test]
    fn only_subscribers_that_do_not_read_are_disconnected() {
        let mut clients = clients(&["SUBSCRIBE a", "SUBSCRIBE a", "SUBSCRIBE b"]);
        let long = "x".repeat(60_000);
        let none = Vec::new();
        for _ in 0..10 {
            publish(&mut clients, "a", &long);
        }
        assert!(clients.waiting.get() < 11 * 60_000, "there is one copy for both subscribers");
        read(&mut clients, 1);
        assert_eq!(clients.slow_subscribers(), [ConnectionId(0)]);
        clients.remove(ConnectionId(0));
        assert_eq!(clients.slow_subscribers(), none);
        assert_eq!(
            (clients.waiting.get(), clients.subscriptions.borrow().count_receivers(false, b"a")),
            (0, 1)
        );
    }

    #[test]
    fn messages_for_all_subscribers_together_have_a_limit() {
        let mut clients = clients(&["SUBSCRIBE a", "SUBSCRIBE b"]);
        clients.fit_into(&quorate_base::pool::Pool::new(32 << 20));
        publish(&mut clients, "a", &"x".repeat(40_000));
        publish(&mut clients, "b", &"x".repeat(30_000));
        assert_eq!(clients.slow_subscribers(), []);
        let total = &clients.waiting;
        let others = Frame::new(vec![0; clients.messages_bytes_max() - 50_000], total);
        assert_eq!(clients.slow_subscribers(), [ConnectionId(0)], "the one with the most");
        drop(others);
    }

    #[test]
    fn subscribers_are_disconnected_when_their_user_loses_a_channel() {
        let mut clients = clients(&["SUBSCRIBE a", "PSUBSCRIBE b*", "SUBSCRIBE bc"]);
        let mut users = Users::default();
        assert_eq!(clients.forbidden_subscribers(&users), []);
        let mut user = users.default_user().clone();
        user.permissions.channels = vec![b"b*"[..].into()];
        users.put(quorate_store::DEFAULT_USER, user).expect("there is room");
        assert_eq!(clients.forbidden_subscribers(&users), [ConnectionId(0)]);
    }

    #[test]
    fn clients_that_track_keys_are_disconnected_when_their_user_is_disabled() {
        let mut clients = clients(&["HELLO 3"]);
        send(&mut clients, 0, "CLIENT TRACKING ON");
        let mut users = Users::default();
        assert_eq!(clients.forbidden_subscribers(&users), []);
        let user = User { is_enabled: false, ..users.default_user().clone() };
        users.put(quorate_store::DEFAULT_USER, user).expect("there is room");
        assert_eq!(clients.forbidden_subscribers(&users), [ConnectionId(0)]);
    }

    #[test]
    fn subscribers_of_one_channel_get_a_message_for_each_subscription_in_their_protocol() {
        let mut clients = clients(&["SUBSCRIBE a a", "HELLO 3\r\nSUBSCRIBE a\r\nPSUBSCRIBE *"]);
        publish(&mut clients, "a", "1");

        assert_eq!(read(&mut clients, 0), "*3 $7 message $1 a $1 1 ");
        assert_eq!(read(&mut clients, 1), ">3 $7 message $1 a $1 1 >4 $8 pmessage $1 * $1 a $1 1 ");
    }

    #[test]
    fn a_message_for_a_shard_channel_reaches_no_other_subscribers() {
        let mut clients = clients(&["SUBSCRIBE a\r\nPSUBSCRIBE *", "SSUBSCRIBE a"]);
        let message = Message { is_sharded: true, channel: b"a"[..].into(), payload: b"1"[..].into() };
        clients.deliver(&message, |_| true);
        handle(&mut clients);

        assert_eq!(read(&mut clients, 0), "");
        assert_eq!(read(&mut clients, 1), "*3 $8 smessage $1 a $1 1 ");
    }
}
