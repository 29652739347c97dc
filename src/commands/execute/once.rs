//! Commands with a token (`ONCE`), from cluster version 7 on.
//!
//! The token is a [`Mark`] of its command, so a pipeline needs one log entry. A node that does not know yet
//! that version 7 is active sends it as the id of a request with one command; the effect is the same.

use quorate_base::limits::{READ_REPLY_BYTES, TOKEN_SECONDS_MIN};
use quorate_store::shards::SlotState;
use quorate_store::{ClientId, Database, Fingerprint, RequestId, Setting, Store, Token, TokenId, Value};
use ring::digest;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::routing::{Slots, slots_of};
use crate::batch::Batch;
use crate::batch::mark::Mark;
use crate::error::CommandError;
use crate::invocation::Invocation;
use crate::keyspace::sorted_set::geo;
use crate::limits::memory_limit::does_not_fit;
use crate::spec::{Command, Flags, Run};
use crate::table::find_name;

/// Stands for a command that the leader has replaced before its fingerprint was taken. It matches all.
const UNKNOWN: Fingerprint = Fingerprint([0; 4]);

/// The token of a command.
pub(super) struct Once<'a> {
    client: ClientId,
    token: &'a [u8],
    id: TokenId,
    fingerprint: Fingerprint,
}

impl<'a> Once<'a> {
    /// `None` if the command has no token, and its request has no id.
    #[inline]
    pub(super) fn of(invocation: &Invocation<'a>, request: Option<&'a RequestId>) -> Option<Once<'a>> {
        let (client, token, fingerprint) = match invocation.mark().and_then(Mark::without_names) {
            Some(Mark::Token(token, fingerprint)) if !invocation.is_in_script => {
                (ClientId::of_user(invocation.user), token, fingerprint)
            }
            _ => {
                let RequestId { client, token } = request?;
                let Invocation { command, database, words, .. } = invocation;
                (*client, token.0.as_bytes(), fingerprint(*database, command, words))
            }
        };
        Some(Once { client, token, id: token_id(client, token), fingerprint })
    }

    /// The reply if the token was used before.
    pub(super) fn stored_reply(&self, store: &Store) -> Option<Value> {
        let Some(record) = store.tokens().get(self.id) else {
            // It may have been used before the upgrade.
            let token = Token(std::str::from_utf8(self.token).ok()?.into());
            return store.recorded_replies(&RequestId { client: self.client, token })?.first().cloned();
        };
        let both = [record.fingerprint, self.fingerprint];
        Some(match both[0] == both[1] || both.contains(&UNKNOWN) {
            true => record.reply(),
            false => CommandError::new("nothing was done: this token was used for another command").into(),
        })
    }

    /// The reply if the command must not be executed: its token was used before, or cannot be remembered.
    pub(super) fn reply_without_execution(
        &self,
        store: &mut Store,
        invocation: &Invocation<'_>,
    ) -> Option<Value> {
        self.stored_reply(store).or_else(|| {
            let (now, bytes_max) = (store.clock(), store.once_bytes_max());
            if store.tokens_mut().make_room(now, bytes_max) {
                return None;
            }
            slot_of_record(store, invocation)?;
            let text = format!(
                "TRYAGAIN nothing was done: the tokens and replies of the last {TOKEN_SECONDS_MIN} seconds \
                 have reached {bytes_max} bytes (setting {})",
                Setting::ONCE_BYTES_MAX
            );
            Some(Value::Error(text.into()))
        })
    }

    /// Remembers the reply to a command that was just executed.
    pub(super) fn record(&self, store: &mut Store, invocation: &Invocation<'_>, reply: &Value) {
        if let Some(slot) = slot_of_record(store, invocation)
            && !has_invalid_arguments(store, invocation, reply)
        {
            let now = store.clock();
            store.tokens_mut().add(now, (self.id, self.fingerprint), slot, reply);
        }
    }
}

/// The fingerprint of a command for [`Mark::Token`].
pub fn fingerprint(database: Database, command: &Command, arguments: &[&[u8]]) -> Fingerprint {
    if let Some(arguments) = geo::storing(command, arguments) {
        // As in a batch.
        return fingerprint(
            database,
            find_name(geo::GEORADIUS_STORE).expect("it is in the table"),
            &arguments,
        );
    }
    // The log must not contain a fast hash of a password.
    if command.flags.has(Flags::SETS_USER)
        && let Some(rules) = crate::acl::to_logged_rules(arguments)
    {
        return fingerprint(database, command, &rules.iter().map(Vec::as_slice).collect::<Vec<_>>());
    }
    if command.flags.has(Flags::REPLACES_WRITE) {
        return UNKNOWN;
    }
    let first = xxh3_64_with_seed(command.name.as_bytes(), database.number().into());
    let hash = arguments.iter().fold(first, |hash, word| xxh3_64_with_seed(word, hash));
    let [a, b, c, d, ..] = hash.to_le_bytes();
    Fingerprint([a, b, c, d])
}

/// The replies to a request whose commands all have used tokens. It then needs no log entry. `None` also if
/// the replies to several commands are long.
pub fn stored_replies(store: &Store, request: Option<&RequestId>, batch: &Batch) -> Option<Vec<Value>> {
    if let Some(replies) = request.and_then(|id| store.recorded_replies(id)) {
        return Some(replies.to_vec());
    }
    let request = request.filter(|_| batch.len() == 1 && store.tokens().bytes() > 0);
    if request.is_none() && !batch.has_tokens() {
        return None;
    }
    let mut bytes = 0;
    let replies = batch.commands().map(|invocation| {
        let reply = Once::of(&invocation, request)?.stored_reply(store)?;
        bytes += reply.size();
        (batch.len() == 1 || bytes <= READ_REPLY_BYTES).then_some(reply)
    });
    replies.collect()
}

/// Whether the store remembers a token.
pub fn is_remembered(store: &Store, id: &RequestId) -> bool {
    store.recorded_replies(id).is_some()
        || store.tokens().get(token_id(id.client, id.token.0.as_bytes())).is_some()
}

/// Whether a command has failed because of its arguments. Then the client can correct it, and send it again
/// with the same token.
///
/// Other errors are stored like replies: after a change of leader, the log can contain a request twice. If
/// the client has received an error for the first entry, the second one must not take effect.
pub(super) fn has_invalid_arguments(store: &Store, invocation: &Invocation<'_>, reply: &Value) -> bool {
    let (Value::Error(_), Run::Write(run)) = (reply, invocation.command.run) else { return false };
    if *reply == Value::from(does_not_fit()) {
        return false;
    }
    // Invalid arguments cause the same error in a database without keys.
    let mut empty = store.databases().get(Database::default()).without_keys();
    run(&mut empty, &invocation.arguments())
        .is_err_and(|error| !error.is_about_missing_key() && Value::from(error) == *reply)
}

/// The slot with which the reply to a command moves, if any. `None` if the reply is not stored: a read can be
/// executed again, and a client must not get `MOVED` when it repeats the command at the owner of the slot.
fn slot_of_record(store: &Store, invocation: &Invocation<'_>) -> Option<Option<u16>> {
    invocation.command.is_remembered().then_some(())?;
    match store.shard().map(|shard| (shard, slots_of(invocation))) {
        Some((shard, Slots::One(slot))) => (shard.state_of(slot) == SlotState::Owned).then_some(Some(slot)),
        _ => Some(None),
    }
}

/// The hash is cryptographic, so that no user can choose a token that finds the reply to another user.
fn token_id(client: ClientId, token: &[u8]) -> TokenId {
    let mut context = digest::Context::new(&digest::SHA256);
    context.update(&client.0.to_le_bytes());
    context.update(token);
    TokenId(*context.finish().as_ref().first_chunk().expect("the hash has 32 bytes"))
}
