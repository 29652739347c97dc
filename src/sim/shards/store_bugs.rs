//! Injected bugs in the store of a shard. All nodes would have them, so they are injected into the store of
//! the checker, as in `command_bugs.rs`.

use quorate_commands::{Update, apply, is_remembered};
use quorate_store::shards::Shard;
use quorate_store::{Store, Value};

use crate::bugs::bug::Bug;
use crate::workload::requests::token_of;

/// The first byte of a block with stored replies, and of one with collections; see
/// docs/internals/disk-format.md.
pub(super) const KINDS_OF_REPLIES: [u8; 2] = [3, 20];
const KIND_COLLECTIONS: u8 = 6;

/// The bit in the type of a collection that says that another piece follows.
const HAS_MORE: u8 = 0x80;

/// Whether a block begins with a collection that continues in the next part.
pub(super) fn has_piece(block: &[u8]) -> bool {
    matches!(block, [KIND_COLLECTIONS, object_type, ..] if object_type & HAS_MORE != 0)
}

/// Applies an entry to the store of the checker.
pub(super) fn apply_with_bug(bug: Option<Bug>, store: &mut Store, update: &Update<'_>) -> Vec<Value> {
    let Some((bug, before)) = bug.zip(store.shard().cloned()) else { return apply(store, update) };
    let name = { update.commands }.next().map_or("", |first| first.command.name);
    match bug {
        Bug::WriteBehindSeal | Bug::ExpireSealedKeys
            if before.sealed().is_some()
                && !name.contains("shard")
                && (name == "_expire") == (bug == Bug::ExpireSealedKeys) =>
        {
            let mut unsealed = Shard::clone(&before);
            unsealed.departure = None;
            store.set_shard(Some(unsealed));
            let replies = apply(store, update);
            store.set_shard(Some(Shard::clone(&before)));
            replies
        }
        Bug::KeepBlockedClients if name == "_shard" => {
            let waiting = std::mem::take(store.blocked_mut());
            let replies = apply(store, update);
            *store.blocked_mut() = waiting;
            replies
        }
        Bug::SkipCleanup => {
            let replies = apply(store, update);
            let mut shard = Shard::clone(store.shard().expect("it remains a shard"));
            shard.cleanup = None;
            store.set_shard(Some(shard));
            replies
        }
        Bug::ServeLostSlots if !before.recovery.is_unconfirmed && !before.recovery.is_replaced => {
            store.resume_shard().expect("it was not replaced");
            apply(store, update)
        }
        Bug::StoreRedirection => {
            let replies = apply(store, update);
            for (invocation, reply) in update.commands.zip(&replies) {
                if let Some(id) = token_of(update, &invocation).filter(|id| !is_remembered(store, id)) {
                    store.record(id, std::slice::from_ref(reply));
                }
            }
            replies
        }
        _ => apply(store, update),
    }
}
