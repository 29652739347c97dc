//! Reads whose read index the leader has confirmed, on a replica that does not lead.

use quorate_base::time::Instant;
use quorate_raft::{Index, ReadId};

use super::local_reads::LocalRead;
use super::{PendingRead, Replica, ReplyTo, Request, RequestNumber, Response};

/// A read that waits until this replica has applied the entry at its read index.
#[derive(Clone, Copy, Debug)]
pub struct AwaitedRead {
    pub index: Index,
    until: Instant,
    id: ReadId,
}

impl Replica {
    /// Executes a read of this node's client as soon as this replica has applied the entry at `index`, the
    /// read index from the leader. If that takes beyond `until`, [`Replica::take_late_reads`] returns the
    /// read.
    pub fn read_at(&mut self, index: Index, until: Instant, number: RequestNumber, request: Request) {
        let id = self.add_read(ReplyTo::Local(number), request);
        self.awaited_reads.push_back(AwaitedRead { index, until, id });
    }

    /// Like [`Replica::read_at`], for a read that [`Replica::admit_local_read`] has admitted. It does not
    /// wait behind other reads, unless it needs an entry itself.
    pub fn read_locally(
        &mut self,
        permit: LocalRead,
        until: Instant,
        number: RequestNumber,
        request: Request,
    ) {
        self.read_at(permit.index, until, number, request);
        let read = self.pending_reads.back_mut().expect("the read was just added");
        read.time = Some(permit.time_max);
        read.is_local = true;
        if permit.index <= self.raft.status().applied {
            self.pending_reads.rotate_right(1);
            self.awaited_reads.rotate_right(1);
        }
    }

    /// Removes the reads whose read index was not applied in time. The caller forwards them to the leader.
    pub fn take_late_reads(&mut self, now: Instant) -> Vec<(RequestNumber, Request)> {
        let mut late = Vec::new();
        let applied = self.raft.status().applied;
        // Local reads of this turn can be ahead of the late ones.
        let first = self.awaited_reads.iter().take_while(|it| it.index <= applied && now < it.until).count();
        while self.awaited_reads.get(first).is_some_and(|read| read.until <= now)
            && let Some(read) = self.awaited_reads.remove(first)
        {
            let PendingRead { reply_to, request, .. } = self.take_read(read.id);
            if let ReplyTo::Local(number) = reply_to {
                late.push((number, request));
            }
        }
        late
    }

    /// Gives up a pending read, so that the leader executes it.
    pub(super) fn pass_to_leader(&mut self, now: Instant, read: PendingRead) {
        if let ReplyTo::Local(_) = read.reply_to {
            let id = read.id;
            self.pending_reads.push_front(read);
            self.awaited_reads.push_front(AwaitedRead { index: Index(u64::MAX), until: now, id });
        } else {
            self.reply(read.reply_to, Response::NotLeader(read.request));
        }
    }

    /// Moves reads whose read index was applied to `postponed_reads`, the queue of reads to execute. This
    /// covers a leader's confirmed reads and a follower's reads. Only the front of each queue is checked,
    /// because later reads have the same or a higher index.
    pub(super) fn take_ready_reads(&mut self) {
        // A replica that does not serve rejects all reads.
        let applied = if self.is_serving() { self.raft.status().applied } else { Index(u64::MAX) };
        while let Some((_, read)) = self.reads_after_entries.pop_front_if(|(index, _)| *index <= applied) {
            self.postponed_reads.push_back(read);
        }

        // A read index has no term, so a longer log of another history would reach it, too. The leader's
        // entry at that index has the leader's term.
        if self.is_serving() && !self.has_applied_term() {
            return;
        }
        while let Some(read) = self.awaited_reads.pop_front_if(|read| read.index <= applied) {
            self.postponed_reads.push_back(read.id);
        }
    }

    /// When [`Replica::take_late_reads`] has to be called next.
    pub(super) fn late_read_deadline(&self) -> Option<Instant> {
        self.awaited_reads.front().map(|read| read.until)
    }
}

#[cfg(test)]
mod tests {
    use quorate_base::time::{Now, WallClock};
    use quorate_commands::Batch;
    use quorate_raft::{Config, NodeId, Recovered};
    use quorate_store::Store;

    use super::*;
    use crate::Output;

    #[test]
    fn a_read_waits_for_its_read_index_but_not_forever() {
        let start = Instant(0);
        let config = Config::new(NodeId(1), vec![NodeId(1), NodeId(2)]);
        let mut replica = Replica::new(config, Recovered::default(), Store::latest(), start, 1);
        let mut read = |number, index, until| {
            let batch = Batch::one(&["get", "k"]);
            replica.read_at(Index(index), Instant(until), RequestNumber(number), Request::new(batch));
        };
        read(1, 0, 10);
        read(2, 5, 10);
        read(3, 5, 20);
        let mut output = Output::default();
        replica.apply(Now { monotonic: start, wall: WallClock(0) }, &mut output);
        let answered = output.replies.iter().map(|reply| reply.reply_to.clone());
        assert_eq!(answered.collect::<Vec<_>>(), [ReplyTo::Local(RequestNumber(1))]);
        assert!(replica.take_late_reads(Instant(9)).is_empty());
        let late: Vec<RequestNumber> =
            replica.take_late_reads(Instant(10)).into_iter().map(|(number, _)| number).collect();
        assert_eq!(late, [RequestNumber(2)]);
        assert_eq!(replica.late_read_deadline(), Some(Instant(20)));
    }
}
