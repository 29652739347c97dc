//! Publish and subscribe.
//!
//! PUBLISH goes through the log, like a write, also in a transaction. Every node executes it at its position
//! in the log, and passes the message to its own subscribers. So the subscribers of all nodes get the
//! messages in the same order, and no subscriber gets a message before it is committed: see
//! docs/guarantees.md.
//!
//! With shards, the leader also sends the messages of PUBLISH to the other shards. A shard channel belongs to
//! the owner of its hash slot.
//!
//! Each node stores the subscriptions of its own clients, and changes them when it has executed all confirmed
//! writes.
//!
//! Differences from Redis:
//!
//! * PUBLISH and PUBSUB count the subscribers of all nodes only at a listener with the role `single`, and
//!   otherwise those of one node, as in Redis Cluster. Scripts count those of all nodes; see
//!   [`subscriber_counts`](crate::connections::subscriber_counts).
//! * Subscriptions cannot be changed in a transaction.

use quorate_store::Message;
use quorate_store::shards::{SlotSet, SlotState};
use quorate_wire::resp::number::matches;
use quorate_wire::resp::{Protocol, ReplyWriter};

use crate::arguments::{to_key, to_pattern};
use crate::connections::subscriber_counts as logged;
use crate::context::subscriptions::{Kind, SubscriptionCounts, Subscriptions};
use crate::context::{Call, ClientState};
use crate::error::CommandError;
use crate::execute::{common_slot, redirection};
use crate::help::subcommands::{container, help};
use crate::properties::{Channels, ScriptWork};
use crate::spec::{Command, Flags, Keys, Run, commands};

pub(crate) const COMMANDS: &[Command] = commands! {
    "publish" 3 [PUBSUB LOADING STALE FAST VERSION_4 SHORT_REPLY] [] Keys::None,
        "pubsub" "2.0.0" "O(N+M) with N subscribers of the channel and M patterns"
        "Sends a message to the subscribers of a channel on all nodes."
        syntax "channel message"
        => Run::Publish { is_sharded: false },
        script_work: ScriptWork::Message,
        channels: Channels::First;
    "subscribe" -2 [PUBSUB NOSCRIPT LOADING STALE AFTER_WRITES] [] Keys::None,
        "pubsub" "2.0.0" "O(N) with N channels"
        "Subscribes to channels."
        syntax "channel [channel ...]"
        => Run::Subscription(|call| subscribe(call, Kind::Channel)),
        channels: Channels::All;
    "unsubscribe" -1 [PUBSUB NOSCRIPT LOADING STALE AFTER_WRITES] [] Keys::None,
        "pubsub" "2.0.0" "O(N) with N channels"
        "Unsubscribes from channels, or from all of them."
        syntax "[channel ...]"
        => Run::Subscription(|call| unsubscribe(call, Kind::Channel));
    "psubscribe" -2 [PUBSUB NOSCRIPT LOADING STALE AFTER_WRITES] [] Keys::None,
        "pubsub" "2.0.0" "O(N) with N patterns"
        "Subscribes to the channels that match patterns."
        syntax "pattern [pattern ...]"
        => Run::Subscription(|call| subscribe(call, Kind::Pattern)),
        channels: Channels::Patterns;
    "punsubscribe" -1 [PUBSUB NOSCRIPT LOADING STALE AFTER_WRITES] [] Keys::None,
        "pubsub" "2.0.0" "O(N) with N patterns"
        "Unsubscribes from patterns, or from all of them."
        syntax "[pattern ...]"
        => Run::Subscription(|call| unsubscribe(call, Kind::Pattern));
    "spublish" 3 [PUBSUB LOADING STALE FAST VERSION_4 SHORT_REPLY] [] Keys::None,
        "pubsub" "7.0.0" "O(N) with N subscribers of the shard channel"
        "Sends a message to the subscribers of a shard channel on all nodes."
        syntax "channel message"
        => Run::Publish { is_sharded: true },
        script_work: ScriptWork::Message,
        channels: Channels::First;
    "ssubscribe" -2 [PUBSUB NOSCRIPT LOADING STALE AFTER_WRITES] [] Keys::None,
        "pubsub" "7.0.0" "O(N) with N shard channels"
        "Subscribes to shard channels."
        syntax "channel [channel ...]"
        => Run::Subscription(|call| subscribe(call, Kind::ShardChannel)),
        channels: Channels::All;
    "sunsubscribe" -1 [PUBSUB NOSCRIPT LOADING STALE AFTER_WRITES] [] Keys::None,
        "pubsub" "7.0.0" "O(N) with N shard channels"
        "Unsubscribes from shard channels, or from all of them."
        syntax "[channel ...]"
        => Run::Subscription(|call| unsubscribe(call, Kind::ShardChannel));
    "pubsub" -2 [CONTAINER] [] Keys::None,
        "pubsub" "2.8.0" "Depends on the subcommand"
        "Container for commands about subscriptions."
        syntax "subcommand [argument ...]"
        => Run::Local(container);
    "pubsub|channels" -2 [PUBSUB LOADING STALE] [] Keys::None,
        "pubsub" "2.8.0" "O(N) with N channels"
        "Returns the channels with subscribers."
        syntax "[pattern]"
        => Run::Local(|call| channels_with_subscribers(call, Kind::Channel)),
        from_subscribers: |store, args| logged::channels(store, args, Kind::Channel);
    "pubsub|help" 2 [LOADING STALE] [] Keys::None,
        "pubsub" "6.2.0" "O(1)"
        "Lists the subcommands."
        => Run::Local(|call| help(call, COMMANDS));
    "pubsub|numpat" 2 [PUBSUB LOADING STALE] [] Keys::None,
        "pubsub" "2.8.0" "O(1)"
        "Returns the number of patterns with subscribers."
        => Run::Local(number_of_patterns),
        from_subscribers: |store, _| Ok(logged::of_patterns(store));
    "pubsub|numsub" -2 [PUBSUB LOADING STALE] [] Keys::None,
        "pubsub" "2.8.0" "O(N) with N channels"
        "Returns the number of subscribers of channels."
        syntax "[channel ...]"
        => Run::Local(|call| subscriber_counts(call, Kind::Channel)),
        from_subscribers: |store, args| logged::of_channels(store, args, Kind::Channel);
    "pubsub|shardchannels" -2 [PUBSUB LOADING STALE] [] Keys::None,
        "pubsub" "7.0.0" "O(N) with N shard channels"
        "Returns the shard channels with subscribers."
        syntax "[pattern]"
        => Run::Local(|call| channels_with_subscribers(call, Kind::ShardChannel)),
        from_subscribers: |store, args| logged::channels(store, args, Kind::ShardChannel);
    "pubsub|shardnumsub" -2 [PUBSUB LOADING STALE] [] Keys::None,
        "pubsub" "7.0.0" "O(N) with N shard channels"
        "Returns the number of subscribers of shard channels."
        syntax "[channel ...]"
        => Run::Local(|call| subscriber_counts(call, Kind::ShardChannel)),
        from_subscribers: |store, args| logged::of_channels(store, args, Kind::ShardChannel);
    "_subscribers" 2 [WRITE INTERNAL ROUTINE KEEPS_LIVE_KEYS VERSION_8] [] Keys::None,
        "pubsub" "1.0.0" "O(N) with N channels"
        "Stores the numbers of a node's subscribers."
        => Run::WriteStore(logged::report);
    "_forget_subscribers" 2 [WRITE INTERNAL ROUTINE VERSION_8] [] Keys::None,
        "pubsub" "1.0.0" "O(N) with N channels"
        "Removes the numbers of a lost node's subscribers."
        => Run::WriteStore(logged::forget);
};

/// The channels or patterns in the arguments of a command for which the user needs a permission, and whether
/// they are patterns.
pub(crate) fn channels<'w, 'a>(command: &Command, arguments: &'w [&'a [u8]]) -> (&'w [&'a [u8]], bool) {
    match command.properties.channels {
        Some(Channels::First) => (arguments.get(..1).unwrap_or_default(), false),
        Some(Channels::All) => (arguments, false),
        Some(Channels::Patterns) => (arguments, true),
        // Commands such as UNSUBSCRIBE and PUBSUB NUMSUB need no permission for a channel.
        _ => (&[], false),
    }
}

impl ClientState {
    /// Whether the client has subscriptions.
    pub fn is_subscriber(&self) -> bool {
        self.subscriptions != [0; 3]
    }

    /// Whether the client has subscriptions to channels or patterns, whose messages can come from any shard.
    pub fn has_global_subscriptions(&self) -> bool {
        let [channels, patterns, _] = self.subscriptions;
        channels + patterns > 0
    }

    /// Whether the client may only change its subscriptions, as in Redis: a client that uses RESP2 and has
    /// subscriptions could not distinguish a message from the reply to another command.
    pub(crate) fn is_limited_to_subscriptions(&self) -> bool {
        self.protocol == Protocol::Resp2 && self.is_subscriber()
    }

    /// Checks whether the client may send this command while it has subscriptions.
    ///
    /// # Errors
    ///
    /// The reply to the command if the client may not send it.
    pub fn check_subscriptions(&self, command: &Command) -> Result<(), CommandError> {
        if self.is_limited_to_subscriptions() { check_in_subscription(command) } else { Ok(()) }
    }
}

/// Checks whether a client that is limited to subscriptions may send this command.
fn check_in_subscription(command: &Command) -> Result<(), CommandError> {
    let changes_subscriptions =
        matches!(command.run, Run::Subscription(_)) && command.flags.has(Flags::PUBSUB);
    if changes_subscriptions || command.flags.has(Flags::FOR_SUBSCRIBERS) {
        return Ok(());
    }
    Err(CommandError::new(&format!(
        "Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in \
         this context",
        command.name
    )))
}

/// `SUBSCRIBE channel ...` and its variants
fn subscribe(call: &mut Call<'_, '_>, kind: Kind) {
    let names = &call.words[1..];
    if let Err(CommandError(error)) = check_names(names, kind).and_then(|()| check_slot(call, kind)) {
        return call.reply.error(&error);
    }
    if !call.node.subscriptions.borrow().has_room_for(names) {
        let error = "ERR the clients of this node have too many subscriptions for its memory (setting \
                     memory-budget); connect to another node";
        return call.reply.error(error);
    }
    for name in names {
        call.node.subscriptions.borrow_mut().add(call.client.id, kind, name);
        confirm(call, kind, "subscribe", Some(name));
    }
}

/// Checks that this shard owns the shard channels to which a client subscribes.
fn check_slot(call: &Call<'_, '_>, kind: Kind) -> Result<(), CommandError> {
    let Some(shard) = call.node.shard.as_ref().filter(|_| kind == Kind::ShardChannel) else { return Ok(()) };
    let slot = common_slot(call.words[1..].iter().copied())?;
    let foreign = slot.filter(|slot| shard.state_of(*slot) == SlotState::Foreign);
    foreign.map_or(Ok(()), |slot| Err(redirection(shard, slot, call.client.is_tls)))
}

/// Removes the subscriptions of a client to shard channels that are not in `slots`, and appends a message
/// about each to `output`. Libraries then subscribe at the new owner.
pub fn end_moved_subscriptions(
    subscriptions: &mut Subscriptions,
    client: &mut ClientState,
    slots: &SlotSet,
    output: &mut Vec<u8>,
) {
    let mut reply = ReplyWriter::new(output, client.protocol);
    for name in subscriptions.names(client.id, Kind::ShardChannel).iter().filter(|it| !slots.contains_key(it))
    {
        subscriptions.remove(client.id, Kind::ShardChannel, name);
        client.subscriptions = subscriptions.counts(client.id);
        write_change(client.subscriptions, Kind::ShardChannel, "unsubscribe", Some(name), &mut reply);
    }
}

/// `UNSUBSCRIBE [channel ...]` and its variants. Without names, removes all subscriptions of this kind.
fn unsubscribe(call: &mut Call<'_, '_>, kind: Kind) {
    let names = &call.words[1..];
    if let Err(CommandError(error)) = check_names(names, kind) {
        return call.reply.error(&error);
    }

    let all = if names.is_empty() {
        call.node.subscriptions.borrow().names(call.client.id, kind)
    } else {
        Vec::new()
    };
    if names.is_empty() && all.is_empty() {
        // As in Redis, there is a reply even if the client had no subscriptions.
        confirm(call, kind, "unsubscribe", None);
    }

    for name in names.iter().copied().chain(all.iter().map(|name| &**name)) {
        call.node.subscriptions.borrow_mut().remove(call.client.id, kind, name);
        confirm(call, kind, "unsubscribe", Some(name));
    }
}

/// Checks the length of channels or patterns.
fn check_names(names: &[&[u8]], kind: Kind) -> Result<(), CommandError> {
    let check =
        |name| if kind == Kind::Pattern { to_pattern(name).map(drop) } else { to_key(name).map(drop) };
    names.iter().copied().try_for_each(check)
}

/// Replies to the change of one subscription: a command gets one reply for each of its channels. `name`: the
/// channel or pattern; `None` if there was nothing to unsubscribe from.
fn confirm(call: &mut Call<'_, '_>, kind: Kind, action: &str, name: Option<&[u8]>) {
    let counts = call.node.subscriptions.borrow().counts(call.client.id);
    call.client.subscriptions = counts;
    write_change(counts, kind, action, name, call.reply);
}

/// Writes such a reply. `counts` are those after the change.
fn write_change(
    counts: SubscriptionCounts,
    kind: Kind,
    action: &str,
    name: Option<&[u8]>,
    reply: &mut ReplyWriter<'_>,
) {
    // As in Redis, the number of subscriptions in the reply includes both channels and patterns.
    let (prefix, count) = match kind {
        Kind::Channel => ("", counts[0] + counts[1]),
        Kind::Pattern => ("p", counts[0] + counts[1]),
        Kind::ShardChannel => ("s", counts[2]),
    };
    reply.push(3);
    reply.bulk(format!("{prefix}{action}").as_bytes());
    match name {
        Some(name) => reply.bulk(name),
        None => reply.null(),
    }
    reply.integer(to_i64(count));
}

fn to_i64(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// Writes a published message in the form for subscribers. `pattern`: the pattern to which the client has
/// subscribed; `None` if it has subscribed to the channel.
pub fn write_message(message: &Message, pattern: Option<&[u8]>, reply: &mut ReplyWriter<'_>) {
    reply.push(if pattern.is_some() { 4 } else { 3 });
    reply.bulk(match pattern {
        Some(_) => b"pmessage",
        None if message.is_sharded => b"smessage",
        None => b"message",
    });
    pattern.into_iter().for_each(|pattern| reply.bulk(pattern));
    reply.bulk(&message.channel);
    reply.bulk(&message.payload);
}

/// `PUBSUB CHANNELS [pattern]` and `PUBSUB SHARDCHANNELS [pattern]`
fn channels_with_subscribers(call: &mut Call<'_, '_>, kind: Kind) {
    if call.words.len() > 3 {
        let start = b"ERR unknown subcommand or wrong number of arguments for '";
        return call.reply.error_of(&[start, call.words[1], b"'. Try PUBSUB HELP."]);
    }
    let pattern = match to_pattern(call.word(2).unwrap_or(b"*")) {
        Ok(pattern) => pattern,
        Err(CommandError(error)) => return call.reply.error(&error),
    };
    let subscriptions = call.node.subscriptions.borrow();
    let scope = call.client.role.scope(call.node);
    let found = || subscriptions.names_in(scope, kind).filter(|name| matches(pattern, name));
    call.reply.array(found().count());
    found().for_each(|name| call.reply.bulk(name));
}

/// `PUBSUB NUMSUB [channel ...]`, and the same with `SHARDNUMSUB`
fn subscriber_counts(call: &mut Call<'_, '_>, kind: Kind) {
    let (names, scope) = (&call.words[2..], call.client.role.scope(call.node));
    call.reply.array(2 * names.len());
    for name in names {
        call.reply.bulk(name);
        call.reply.integer(to_i64(call.node.subscriptions.borrow().count_in(scope, kind, name)));
    }
}

/// `PUBSUB NUMPAT`
fn number_of_patterns(call: &mut Call<'_, '_>) {
    let scope = call.client.role.scope(call.node);
    call.reply.integer(to_i64(call.node.subscriptions.borrow().count_names_in(scope, Kind::Pattern)));
}
