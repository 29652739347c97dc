//! What open connections may do after users have arrived from other shards.
//!
//! A cluster that joins shards replaces its users. A connection then keeps its access only if it could get it
//! from the new users, too: their names, and even their ids, can be those of the old ones.

use quorate_base::time::Instant;
use quorate_commands::ClientState;
use quorate_group::{ClusterView, ConnectionId};
use quorate_raft::Term;
use quorate_store::Users;

use crate::RedisPort;

#[derive(Debug, Default)]
pub(crate) struct ShardLogins {
    /// Whether this node had all users of its set at the end of the last turn.
    has_joined: bool,
    /// When the users were last replaced.
    replaced_at: Option<Instant>,
    /// The connections that have a request from before that time. It may be AUTH.
    unchecked: Vec<ConnectionId>,
    /// The term and the time of the last turn, if this node led then, and no password was needed.
    led_without_password: Option<(Term, Instant)>,
}

impl ShardLogins {
    /// Records whether this node leads without a password in this turn. `term` is set if it leads. If a
    /// password has become necessary since the last turn, and this node has led in the same term then,
    /// returns the time of that turn: certainly no password was needed at that time.
    fn note_first_password(&mut self, now: Instant, term: Option<Term>, users: &Users) -> Option<Instant> {
        let last_turn = self.led_without_password.take();
        let term = term?;
        if users.needs_no_password() {
            self.led_without_password = Some((term, now));
            return None;
        }

        let (last_term, time) = last_turn?;
        (last_term == term).then_some(time)
    }
}

/// Whether these users would not give a client the user that it has.
fn has_foreign_login(client: &ClientState, users: &Users) -> bool {
    // `close_for_deleted_users` handles missing users.
    let user = client.user.as_ref().and_then(|user| users.get(&user.name));
    user.is_some_and(|user| client.password.map_or(!user.needs_no_password, |hash| !user.accepts(&hash)))
}

impl RedisPort {
    /// Keeps the logins of open connections correct in a cluster that is a shard, where users also arrive
    /// from other shards. A cluster that joins the shards replaces its users by theirs. This closes each
    /// connection whose login is *foreign*: the new users would not accept its password.
    ///
    /// It also maintains `no_password_at`, the latest time at which certainly no password was needed. As in
    /// Redis, connections that were open then keep their access when the first password is set.
    ///
    /// Called after entries were executed, before the other checks of changed users.
    pub(crate) fn check_shard_logins(&mut self, now: Instant, cluster: &mut ClusterView<'_>) {
        let store = cluster.store();
        let logins = &mut self.shard_logins;
        let clients = &mut self.clients;
        if store.shard().is_none() {
            logins.has_joined = false;
            return;
        }

        // Until the cluster has joined, a new revision of the users means that they were replaced. All
        // connections then become `unchecked`.
        let users = store.users();
        let had_joined = logins.has_joined;
        logins.has_joined = !store.versions().is_joining;
        if !had_joined && users.revision() != clients.checked_users {
            logins.replaced_at = Some(now);
            logins.unchecked = clients.iter().map(|(id, _)| id).collect();
            logins.unchecked.sort_unstable();
        }

        // Tools send the first password to all masters, over connections that they have opened before, so it
        // can arrive from another shard first.
        let term = cluster.term_as_current_leader().filter(|_| logins.has_joined);
        if let Some(time) = logins.note_first_password(now, term, users) {
            clients.no_password_at = clients.no_password_at.max(Some(time));
        }

        // That the replaced users needed no password says nothing about the new ones.
        clients.no_password_at.take_if(|time| Some(*time) <= logins.replaced_at);
        // Let the older connections keep their access now: the reply to the change can come much later.
        clients.keep_default_user(users);

        // A connection stays unchecked while it has a request from before the replacement, which may be AUTH.
        let mut foreign = Vec::new();
        logins.unchecked.retain(|id| {
            let Some(client) = clients.get(*id) else { return false };
            let is_foreign =
                !client.session.has_certificate_user() && has_foreign_login(client.settings(), users);
            if is_foreign {
                foreign.push(*id);
            }
            !client.is_blocked() && client.request().is_some() && client.timing.began() <= logins.replaced_at
        });

        for id in foreign {
            self.close(id, &[], cluster);
        }
    }
}
