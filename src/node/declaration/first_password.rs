//! The password of the user `default` in the settings of this node.
//!
//! Usually it is the **first password** of a cluster. A node sends it to the leader like the request of a
//! client. The request takes effect only if the users were never changed. So it does not matter how many
//! nodes send it, and how often.
//!
//! With the setting `reset-password`, it replaces a **lost password**. This request always takes effect, so
//! the node repeats it only until the leader has replied.

use quorate_base::time::{Instant, Span};
use quorate_group::{ClientBatch, Notice, Outcome, Requester};
use quorate_store::{PasswordHash, Users, Value};

/// Time between two attempts to set the password. By default, requests time out after 2 s, so there is one
/// attempt at a time.
const RETRY: Span = Span::milliseconds(2_500);

/// The password in the settings.
#[derive(Debug)]
pub(super) struct FirstPassword {
    hash: PasswordHash,
    /// Whether the password is set even if the cluster has users (setting `reset-password`).
    is_reset: bool,
    /// When the password is sent next; `None` if there is nothing left to do.
    pub(super) next_attempt: Option<Instant>,
}

impl FirstPassword {
    /// A password that is sent at once.
    pub(super) fn new(hash: PasswordHash, is_reset: bool) -> FirstPassword {
        FirstPassword { hash, is_reset, next_attempt: Some(Instant(0)) }
    }

    /// Whether a lost password has yet to be replaced.
    pub(super) fn is_resetting(&self) -> bool {
        self.is_reset && self.next_attempt.is_some()
    }

    /// Called with the users that this node knows, while there is a leader. As soon as there are users, the
    /// cluster needs no first password any more. Returns an event for the operator if the user `default` has
    /// another password.
    pub(super) fn check_users(&mut self, now: Instant, users: &Users) -> Option<Notice> {
        // Right after its start, this node may not have executed the latest changes of the users. So it waits
        // until the second attempt is due.
        let is_early = self.next_attempt.is_none_or(|next| next == Instant(0) || now < next);
        if self.is_reset || is_early || users.revision() == 0 {
            return None;
        }
        self.next_attempt = None;
        let is_set = users.default_user().passwords.contains(&self.hash);
        (!is_set).then_some(Notice::PasswordIgnored)
    }

    /// The request that sets the password, if it is due, and who gets its outcome.
    pub(super) fn request(&mut self, now: Instant) -> Option<(Requester, ClientBatch)> {
        if self.next_attempt.is_none_or(|next| now < next) {
            return None;
        }
        self.next_attempt = Some(now + RETRY);
        if self.is_reset {
            Some((Requester::Declaration, ClientBatch::new(quorate_commands::password_reset(&self.hash))))
        } else {
            Some((Requester::Nobody, ClientBatch::new(quorate_commands::first_password(&self.hash))))
        }
    }

    /// The request that resets the password has ended. If it has failed, it is repeated.
    pub(super) fn finish_reset(&mut self, outcome: &Outcome) -> Option<Notice> {
        let Outcome::Done(replies) = outcome else { return None };
        // If there was more than one attempt, only the first reply counts.
        self.next_attempt.take()?;
        Some(match &replies[..] {
            [Value::Error(error)] => Notice::PasswordNotReset { error: error.clone() },
            _ => Notice::PasswordReset,
        })
    }
}

#[cfg(test)]
mod tests {
    use quorate_store::{DEFAULT_USER, User};

    use super::*;

    const HASH: PasswordHash = PasswordHash([1; 32]);

    /// The users of a cluster in which the user `default` has this password.
    fn users_with(hash: PasswordHash) -> Users {
        let mut users = Users::default();
        users.put(DEFAULT_USER, User { passwords: vec![hash], ..User::default() }).expect("small");
        users
    }

    /// The client and the command of the request that is due.
    fn request(password: &mut FirstPassword, now: Instant) -> Option<(Requester, &'static str)> {
        let (client, batch) = password.request(now)?;
        let command = batch.request.batch.commands().next().expect("one command").command;
        Some((client, command.name))
    }

    #[test]
    fn the_first_password_is_sent_until_there_are_users() {
        let mut password = FirstPassword::new(HASH, false);
        for now in [Instant(0), Instant(0) + RETRY] {
            assert_eq!(password.check_users(now, &Users::default()), None);
            assert_eq!(request(&mut password, now), Some((Requester::Nobody, "_password")));
            assert_eq!(request(&mut password, now), None, "the last attempt may still succeed");
        }
        assert_eq!(password.check_users(Instant(0) + RETRY + RETRY, &users_with(HASH)), None);
        assert_eq!((password.next_attempt, request(&mut password, Instant(u64::MAX))), (None, None));
    }

    #[test]
    fn a_first_password_that_is_ignored_is_reported_once() {
        let mut password = FirstPassword::new(HASH, false);
        let users = users_with(PasswordHash([2; 32]));
        assert_eq!(password.check_users(Instant(0), &users), None, "the node may know only old users");
        assert!(request(&mut password, Instant(0)).is_some());
        assert_eq!(password.check_users(Instant(0) + RETRY, &users), Some(Notice::PasswordIgnored));
        assert_eq!(password.check_users(Instant(0) + RETRY, &users), None);
        assert_eq!(request(&mut password, Instant(u64::MAX)), None);
    }

    #[test]
    fn a_lost_password_is_reset_once_although_there_are_users() {
        let mut password = FirstPassword::new(HASH, true);
        let no_leader = Outcome::Failed("CLUSTERDOWN".into());
        for now in [Instant(0), Instant(0) + RETRY] {
            // The node may know only old users, so it does not matter which password they have.
            assert_eq!(password.check_users(now, &users_with(HASH)), None);
            assert_eq!(request(&mut password, now), Some((Requester::Declaration, "_reset_password")));
            assert_eq!(password.finish_reset(&no_leader), None);
        }
        let done = Outcome::Done(vec![Value::Okay]);
        assert_eq!(password.finish_reset(&done), Some(Notice::PasswordReset));
        assert_eq!(password.finish_reset(&done), None);
        assert_eq!((password.next_attempt, request(&mut password, Instant(u64::MAX))), (None, None));
    }

    #[test]
    fn a_reset_that_the_leader_rejects_is_not_repeated() {
        let mut password = FirstPassword::new(HASH, true);
        let rejected = Outcome::Done(vec![Value::Error("ERR full".into())]);
        let notice = Notice::PasswordNotReset { error: "ERR full".into() };
        assert_eq!((password.finish_reset(&rejected), password.next_attempt), (Some(notice), None));
    }
}
