//! Conventions for the requests of clients, by which the oracle recognizes them.

use quorate_base::lower_limits;
use quorate_commands::{Batch, Invocation, Mark, Update};
use quorate_replica::Request;
use quorate_store::{ClientId, DEFAULT_USER, RequestId, Token, UserId, Value};
use quorate_wire::resp::errors::UndoneTransaction;

/// The first letter of keys with an expiry time. Their values are only checked with digests.
pub(crate) const EXPIRING: u8 = b'f';

/// The number of digits of the request number at the end of a timeout.
pub(crate) const NUMBER_DIGITS: usize = 9;

/// Whether the oracle knows the values of a key. It does not know those of keys with an expiry time.
pub(crate) fn is_checked(key: &[u8]) -> bool {
    key.first() != Some(&EXPIRING)
}

/// The error of a command that needs more memory while the memory is full.
pub(crate) const OUT_OF_MEMORY: &str = "OOM command not allowed when used memory > 'maxmemory'.";

/// The error that replaces a reply beyond the limit.
pub(crate) const TOO_LONG: &str = "ERR answer exceeds maximum allowed size";

/// Whether a reply was replaced by an error because it was too long. That only happens in runs with a lower
/// limit.
pub(crate) fn is_cut(reply: &Value) -> bool {
    lower_limits::are_active() && matches!(reply, Value::Error(text) if **text == *TOO_LONG)
}

/// A reply without the cause that the node of the client has added to [`TOO_LONG`].
pub(crate) fn without_cause(reply: Value) -> Value {
    let Value::Error(text) = &reply else { return reply };
    let parts = text.split_once("; node ").filter(|_| text.starts_with(TOO_LONG));
    parts.map(|(error, _)| Value::Error(error.into())).unwrap_or(reply)
}

/// Whether an error says that a request was undone, because it has raised the keys above a lowered limit.
pub(crate) fn lacks_room(error: &str) -> bool {
    lower_limits::for_room(u64::MAX) < u64::MAX && error.contains("OOM nothing was done")
}

/// Whether a command has failed at a limit.
pub(crate) fn is_limit(reply: &Value) -> bool {
    is_cut(reply)
        || matches!(reply, Value::Error(text) if text.contains("the script was stopped") || lacks_room(text))
}

/// The error of the command for which a transaction was undone, if that has reached a limit.
pub(crate) fn reached_limit(reply: &Value) -> Option<Value> {
    let Value::Error(text) = reply else { return None };
    Some(Value::Error(UndoneTransaction::parse(text)?.error.into())).filter(is_limit)
}

/// The name and the arguments of a command.
pub(crate) fn words<'a>(invocation: &'a Invocation<'_>) -> Vec<&'a [u8]> {
    let arguments = invocation.arguments();
    std::iter::once(invocation.command.name.as_bytes()).chain(arguments.iter().copied()).collect()
}

/// For injected bugs: the same commands as a request of the default user, who may do everything.
pub(crate) fn as_default_user(batch: &Batch) -> Batch {
    let mut altered = Batch::default();
    // Without a user, the client has not authenticated. The bug does not change that.
    if batch.user().is_some() {
        altered.set_user(Some(UserId { name: DEFAULT_USER, created: 0 }));
    }
    for invocation in batch.commands() {
        add_copy(&mut altered, &invocation);
    }
    altered
}

/// Adds a command to a batch, with its mark.
pub(crate) fn add_copy(batch: &mut Batch, invocation: &Invocation<'_>) {
    batch.push_marked(invocation.mark(), invocation.command, &invocation.arguments()).expect("it is a copy");
}

/// The token of a command in a log entry, in the form of any cluster version.
pub(crate) fn token_of(update: &Update<'_>, invocation: &Invocation<'_>) -> Option<RequestId> {
    let Some(Mark::Token(token, _)) = invocation.mark() else { return update.once.clone() };
    let token = Token(String::from_utf8_lossy(token).into());
    Some(RequestId { client: ClientId::of_user(invocation.user), token })
}

/// For injected bugs: removes the tokens of a request.
pub(crate) fn drop_tokens(request: &mut Request) {
    request.once = None;
    if request.batch.has_tokens() {
        let mut altered = request.batch.for_same_client();
        request.batch.commands().for_each(|invocation| altered.add(&words(&invocation)));
        request.batch = altered;
    }
}
