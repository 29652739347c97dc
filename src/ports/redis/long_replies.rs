//! Encodes long replies on a background thread. The client's request stays in progress until that is done.

use quorate_base::limits::{ENCODING_JOBS_MAX, LONG_REPLY_VALUES};
use quorate_base::lower_limits;
use quorate_base::time::Now;
use quorate_group::{ClusterView, ConnectionId, Outcome};
use quorate_store::Value;
use quorate_wire::resp::Protocol;

use crate::encoding;
use crate::port::RedisPort;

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

impl RedisPort {
    /// Passes the outcome of a request to its client. Replies with very many elements are first encoded by a
    /// job on a background thread, and reach the client in a later turn.
    pub(super) fn reply_to_client(
        &mut self,
        now: Now,
        client: ConnectionId,
        mut outcome: Outcome,
        cluster: &mut ClusterView<'_>,
    ) {
        // Encoding on this thread would delay all other clients. If too many jobs run, it happens here
        // anyway. `count_nested` returns `None` if the replies have more elements than the limit.
        if let Some(values) = outcome.values_mut()
            && count_nested(values, lower_limits::for_work(LONG_REPLY_VALUES)).is_none()
            && self.long_replies.encoding.len() < ENCODING_JOBS_MAX
            && let Some(session) = self.clients.get_mut(client).map(|client| &client.session)
        {
            let protocol = session.settings().protocol;
            // The job leaves the outer list of EXEC unencoded, because the session still inserts replies
            // there.
            let has_transaction = session.awaits_transaction();
            let values = std::mem::take(values);
            cluster.start_job(client, move || encode_all(values, protocol, has_transaction));
            // The outcome waits without its values until the job returns them.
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

/// Encodes long replies. `has_transaction`: whether a reply can be that of a transaction, into which the
/// session still inserts other replies.
fn encode_all(mut values: Vec<Value>, protocol: Protocol, has_transaction: bool) -> Vec<Value> {
    for value in &mut values {
        match value {
            Value::Array(replies) if has_transaction => {
                replies.iter_mut().for_each(|reply| encode(reply, protocol));
            }
            _ => encode(value, protocol),
        }
    }
    values
}

/// Replaces a list of replies by its encoding. Other replies remain, because the session looks at them.
fn encode(value: &mut Value, protocol: Protocol) {
    if value.elements().is_some() {
        *value = Value::Encoded(encoding::encode(value, value.size(), protocol));
    }
}
