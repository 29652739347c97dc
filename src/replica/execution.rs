//! Executes committed log entries.

use std::sync::Arc;

use crate::commands::{self, Batch, Update};
use crate::raft::{Committed, Index, Payload, Position, Term};
use crate::replica::events::{ReplyTo, Request, RequestNumber, Response};
use crate::replica::{PendingWrite, Replica};
use crate::store::{BlockingEvent, Value};
use crate::util::limits::SCRIPT_STEPS_PER_ENTRY;

/// Size of the log entries whose keys are prefetched together. Short commands have about 50 bytes, and each
/// key needs about 200 bytes of cache. So the keys are still in the L1 cache when the commands are executed.
const PREFETCHED_BYTES: usize = 4 << 10;

impl Replica {
    /// Applies committed entries. Their keys are first loaded into the processor cache, for several entries
    /// together (see [`PREFETCHED_BYTES`]), because most entries have only one key.
    ///
    /// Returns `false` if the scripts in these entries have taken long. Then the next turn applies the
    /// others, so that heartbeats can be sent before. `steps_before`: see [`Replica::has_long_scripts`].
    pub(super) fn apply_all(&mut self, steps_before: u64) -> bool {
        let mut committed = std::mem::take(&mut self.effects.committed);
        let (mut updates, mut size) = (Vec::new(), 0);
        for Committed { index, entry } in committed.drain(..) {
            if let Payload::Command(bytes) = entry.payload {
                size += bytes.len();
                updates.push((index, entry.term, Update::upgrade(bytes)));
                if size >= PREFETCHED_BYTES {
                    if !self.apply_updates(&mut updates, steps_before) {
                        return false;
                    }
                    size = 0;
                }
                continue;
            }
            if !self.apply_updates(&mut updates, steps_before) {
                return false;
            }
            let reply_to = self.complete(index, entry.term);
            if let Payload::Membership(membership) = entry.payload {
                self.finish_change(reply_to, &membership);
            }
        }
        let is_complete = self.apply_updates(&mut updates, steps_before);
        self.effects.committed = committed;
        is_complete
    }

    /// Whether scripts have taken so long in this turn that the rest of its work must wait. `steps_before`:
    /// the number of their steps when the turn began.
    pub(super) fn has_long_scripts(&self, steps_before: u64) -> bool {
        self.store.interpreter().steps() - steps_before > SCRIPT_STEPS_PER_ENTRY
    }

    /// Applies these entries to the store, and clears the list. Returns `false` if scripts have taken so long
    /// that the last entries were not applied, which the consensus core then returns again.
    fn apply_updates(&mut self, entries: &mut Vec<(Index, Term, Arc<[u8]>)>, steps_before: u64) -> bool {
        // A malformed entry does nothing (R27).
        let decode = |bytes| Update::decode(bytes).unwrap_or_default();
        let updates = entries.iter().map(|(index, term, bytes)| (*index, *term, decode(bytes)));
        let updates: Vec<(Index, Term, Update<'_>)> = updates.collect();
        commands::prefetch(&self.store, updates.iter().map(|(.., update)| update.commands));
        for (index, term, update) in updates {
            self.apply_update(index, term, &update);
            if self.has_long_scripts(steps_before) {
                self.raft.return_unapplied(index);
                return false;
            }
        }
        entries.clear();
        true
    }

    /// Applies one entry to the store, and replies to its request.
    fn apply_update(&mut self, index: Index, term: Term, update: &Update<'_>) {
        let reply_to = match self.complete(index, term) {
            Some(reply_to @ (ReplyTo::Local(_) | ReplyTo::Peer(..))) => Some(reply_to),
            // A client without a connection gets its reply from the leader that commits the entry. Earlier
            // leaders have replied to entries up to `commit`.
            _ if self.raft.commit_at_election().is_some_and(|commit| index > commit) => {
                update.once.clone().map(ReplyTo::ByRequestId)
            }
            _ => None,
        };
        let is_since_start = Position { term, index } > self.last_at_start;
        // The store collects messages and changed keys only if clients of this node need them.
        self.store.set_recorded(self.has_subscribers && is_since_start, self.has_caches);
        let (values, rest) = commands::apply_some(&mut self.store, update);
        let outdated = self.store.take_outdated();
        self.outdated.extend((!outdated.is_empty()).then_some((index, outdated)));
        // It is unknown whether an earlier process has delivered the messages of an entry from before the
        // start.
        self.has_message_gap |= !is_since_start && self.has_subscribers && self.store.has_published();
        let is_blocked = self.collect_blocking_events(reply_to.is_some(), &values);
        let Some(reply_to) = reply_to.filter(|_| !is_blocked) else { return };
        let batch = Batch::from(rest);
        let response = if batch.is_empty() {
            Response::Done(values)
        } else {
            Response::Partial(values, Request::new(batch))
        };
        self.reply(reply_to, response);
    }

    /// Collects what the last entry has done with requests that can block, such as BLPOP. Returns whether the
    /// entry's own request is blocked. If so, a later entry ends it, and its client's node replies.
    fn collect_blocking_events(&mut self, is_replied_to: bool, values: &[Value]) -> bool {
        let mut is_blocked = false;
        for (id, event) in self.store.blocked_mut().take_events() {
            is_blocked |= event == BlockingEvent::Blocked;
            if id.node != self.raft.id().0 {
                self.has_blocking_news = true;
                continue;
            }
            let event = match event {
                BlockingEvent::Executed if is_replied_to => continue,
                // This replica does not reply to the entry's request. Usually the leader does, but its reply
                // may be lost. So the event contains the result, too.
                BlockingEvent::Executed => {
                    BlockingEvent::Served(values.first().cloned().unwrap_or(Value::Nil))
                }
                event => event,
            };
            self.blocking.push((RequestNumber(id.request), event));
        }
        is_blocked
    }

    /// Called when the entry of `term` at `index` is committed. Returns where to send its result. If this
    /// replica had proposed another entry for the same index, that entry's request gets the reply
    /// [`Response::Overwritten`].
    pub(super) fn complete(&mut self, index: Index, term: Term) -> Option<ReplyTo> {
        let mut waiting = None;
        while let Some(first) = self.pending_writes.pop_front_if(|first| first.position.0 <= index) {
            let PendingWrite { position: (_, proposed_term), reply_to, .. } = first;
            if let ReplyTo::ByRequestId(id) = &reply_to {
                self.pending_ids.remove(id);
            }
            if proposed_term == term {
                waiting = Some(reply_to);
            } else {
                self.reply(reply_to, Response::Overwritten);
            }
        }
        waiting
    }
}
