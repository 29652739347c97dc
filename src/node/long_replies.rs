//! Encodes long replies on a background thread. The client's request stays in progress until that is done.

use quorate_base::limits::{ENCODING_JOBS_MAX, LONG_REPLY_VALUES};
use quorate_base::lower_limits;
use quorate_base::time::Now;
use quorate_store::Value;

use super::Node;
use super::buffers::ConnectionId;
use super::jobs::Job;
use super::pending::Outcome;

/// The outcomes of requests with long replies. A client has one request in progress at a time.
#[derive(Debug, Default)]
pub(super) struct LongReplies {
    /// A job has the values of these.
    encoding: Vec<(ConnectionId, Outcome)>,
    /// The clients get these in the next turn.
    ready: Vec<(ConnectionId, Outcome)>,
}

impl LongReplies {
    /// Takes the values that a job has encoded.
    pub(super) fn encoded(&mut self, client: ConnectionId, values: Vec<Value>) {
        let place = self.encoding.iter().position(|(waiting, _)| *waiting == client);
        let (_, mut outcome) = self.encoding.remove(place.expect("each job ends once"));
        *outcome.values_mut().expect("the job has taken its values") = values;
        self.ready.push((client, outcome));
    }

    /// Whether no client waits for a long reply. A shutdown waits for this.
    pub(super) fn is_empty(&self) -> bool {
        self.encoding.is_empty() && self.ready.is_empty()
    }
}

/// Subtracts the number of nested replies from `room`. `None` as soon as there are more than `room`, so a
/// long reply is recognized without visiting all of it.
fn count_nested(values: &[Value], mut room: usize) -> Option<usize> {
    for elements in values.iter().filter_map(Value::elements) {
        room = count_nested(elements, room.checked_sub(elements.len())?)?;
    }
    Some(room)
}

impl Node {
    /// Passes the outcome of a request to a Redis client, or first to a job if the replies are long.
    pub(super) fn reply_to_client(&mut self, now: Now, client: ConnectionId, mut outcome: Outcome) {
        if let Some(values) = outcome.values_mut()
            && count_nested(values, lower_limits::for_work(LONG_REPLY_VALUES)).is_none()
            && self.long_replies.encoding.len() < ENCODING_JOBS_MAX
            && let Some(session) = self.clients.get_mut(client).map(|client| &client.session)
        {
            let (protocol, has_transaction) = (session.state().protocol, session.awaits_transaction());
            self.storage.jobs.push(Job::encode(client, std::mem::take(values), protocol, has_transaction));
            self.long_replies.encoding.push((client, outcome));
        } else {
            self.clients.reply(now, client, outcome);
        }
    }

    /// Passes the replies that jobs have encoded to their clients.
    pub(super) fn deliver_encoded(&mut self, now: Now) {
        for (client, outcome) in std::mem::take(&mut self.long_replies.ready) {
            self.clients.reply(now, client, outcome);
        }
    }
}
