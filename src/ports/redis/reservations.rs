//! Reserves memory for requests and replies that are larger than the share of their connection.
//!
//! A request reserves the bytes that it has announced, and asks again when it grows. The requests leave room
//! for the largest one to reach any size, so partly received requests cannot deadlock. They also leave free
//! memory for its copies, which are made in the turn in which it is complete.
//!
//! The size of a reply is unknown in advance. So a command is tried with each [`ReplySize`] in turn, and
//! keeps that reservation only while it is executed. Unsent replies count in `clients::stalls`.
//!
//! The entries in the log may use most of the memory that was free when they were appended. So the oldest
//! claim counts in the pool while it waits. That lowers the rooms of new entries, and it is granted when the
//! earlier ones are executed.
//!
//! The oldest claim is granted first. Later ones can pass it only as long as they do not cause its wait.

use std::collections::BTreeMap;

use quorate_base::limits::{CLIENT_PERMITS_MAX, LARGE_REQUESTS_BYTES_MAX, READ_REPLY_BYTES, REPLY_BYTES_MAX};
use quorate_base::pool::REPLY_COPIES;
use quorate_base::time::Instant;
use quorate_group::ConnectionId;

use crate::client_memory::REQUEST_COPIES;

/// The room with which a command is tried.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReplySize {
    /// So little that [`CLIENT_PERMITS_MAX`] commands can have it at once.
    Short,
    /// What is available. A string of any length is returned.
    Long,
    /// The limit for a reply.
    Longest,
}

/// What a connection waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Claim {
    /// Room for a request or a transaction of this size, in bytes.
    Request(usize),
    Reply(ReplySize),
}

/// The reservation of one connection. Nothing is read from the connection while it has a claim.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct Reservation {
    pub(super) request_bytes: usize,
    /// The limit for the reply to the next batch, or to that in progress.
    pub(super) reply_bytes: Option<usize>,
    pub(super) claim: Option<Claim>,
}

impl Reservation {
    /// The memory that its claim is known to add, in bytes.
    fn claimed_bytes(self, reply_max: usize) -> usize {
        match self.claim {
            Some(Claim::Request(bytes)) => bytes.saturating_sub(self.request_bytes),
            Some(Claim::Reply(ReplySize::Longest)) => reply_max,
            _ => 0,
        }
    }
}

/// The memory from which claims are granted, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Supply {
    /// For all reservations together.
    pub(super) bytes: usize,
    /// For all requests, and the copies of the largest.
    pub(super) free: usize,
    /// See [`Pool::spare`](quorate_base::pool::Pool::spare).
    pub(super) spare: usize,
    /// What they may add before the entries in the log are executed.
    pub(super) unpromised: usize,
    /// The limit for one reply.
    pub(super) reply_max: usize,
    /// Whether the unread replies leave room for a short reply.
    pub(super) allows_short: bool,
    /// Whether they leave room for a reply of any size.
    pub(super) allows_long: bool,
    /// Whether much memory will become free when clients read, or are disconnected because they do not.
    pub(super) awaits_readers: bool,
}

/// The sum of some reservations.
#[derive(Clone, Copy, Default, Debug)]
struct Reserved {
    request_bytes: usize,
    largest_request: usize,
    /// The part of `request_bytes` whose connections wait, and so cannot give it back.
    waiting_bytes: usize,
    reply_bytes: usize,
    replies: usize,
    has_long_reply: bool,
}

impl Reserved {
    fn add(mut self, reservation: Reservation) -> Reserved {
        self.request_bytes += reservation.request_bytes;
        self.largest_request = self.largest_request.max(reservation.request_bytes);
        self.waiting_bytes += reservation.claim.map_or(0, |_| reservation.request_bytes);
        if let Some(bytes) = reservation.reply_bytes {
            self.reply_bytes = self.reply_bytes.saturating_add(REPLY_COPIES * bytes);
            self.replies += 1;
            self.has_long_reply |= bytes > READ_REPLY_BYTES;
        }
        self
    }

    /// One of these reservations after its claim was granted. `None` if that does not fit.
    fn grant(&self, own: Reservation, supply: &Supply) -> Option<Reservation> {
        let granted = Reservation { claim: None, ..own };
        match own.claim? {
            Claim::Request(bytes) => {
                let largest = self.largest_request.max(bytes);
                let others = self.request_bytes - own.request_bytes + bytes - largest;
                let is_largest = own.request_bytes == self.largest_request;
                (is_largest || others <= self.room_beside(largest, supply))
                    .then_some(Reservation { request_bytes: bytes, ..granted })
            }
            Claim::Reply(size) => {
                Some(Reservation { reply_bytes: Some(self.reply_limit(size, supply)?), ..granted })
            }
        }
    }

    /// The limit for all requests but the largest, in bytes.
    fn room_beside(&self, largest: usize, supply: &Supply) -> usize {
        let most = (supply.bytes.saturating_sub(self.reply_bytes) / 2).min(LARGE_REQUESTS_BYTES_MAX);
        // One copy fits into the memory that the pool keeps free for the execution.
        let beside_copies = supply.free.saturating_sub((REQUEST_COPIES - 1) * largest);
        // A slow upload must not stop much smaller requests.
        beside_copies.max(supply.spare / 16).min(most)
    }

    /// Decides how many bytes the reply of a command may have in its next attempt, given the reservations
    /// that are summed up in `self` and the memory in `supply`. `None` if the command has to wait for memory.
    ///
    /// The size of a reply is unknown in advance, so a command is tried with `size` `Short`, `Long` and
    /// `Longest` in turn. At most `CLIENT_PERMITS_MAX` replies have a reservation at once.
    fn reply_limit(&self, size: ReplySize, supply: &Supply) -> Option<usize> {
        // With short replies, all permitted commands together use at most half of the spare memory.
        let part = supply.spare / (2 * REPLY_COPIES * CLIENT_PERMITS_MAX);
        let longest = supply.reply_max;
        // If memory is limited, a short reply also stays below the size at which a batch of reads is split.
        let short = part.min(if part < REPLY_BYTES_MAX { READ_REPLY_BYTES - 1 } else { longest });
        // The command waits until it can have `least`, and gets at most `most`. A reply needs `REPLY_COPIES`
        // times its size while it is encoded.
        let (least, most, is_allowed) = match size {
            ReplySize::Short => (short, short, supply.allows_short),
            // The first long reply need not wait for the full limit. Further ones must, because a single
            // string is returned even if it exceeds a lower limit.
            ReplySize::Long if !self.has_long_reply => {
                ((longest / 3).max(READ_REPLY_BYTES + 1), longest, supply.allows_long)
            }
            _ => (longest, longest, supply.allows_long),
        };

        // Waiting only makes sense if memory will be given back: by other replies, by clients that read, or
        // by large requests that are still being received.
        let left = supply.bytes.saturating_sub(self.request_bytes).saturating_sub(self.reply_bytes);
        let can_get_more = self.replies > 0
            || supply.awaits_readers
            || self.request_bytes - self.waiting_bytes > supply.spare / 8;

        let available = left / REPLY_COPIES;
        let waits_for_memory = available < least && can_get_more;
        if waits_for_memory || !is_allowed || self.replies >= CLIENT_PERMITS_MAX {
            return None;
        }

        // The limit leaves out the memory that unexecuted log entries may need. If no memory will come back,
        // the command gets `least` even if less is available.
        Some(available.min(supply.unpromised).clamp(least, most))
    }
}

/// A position in the order of the reservations: when one has begun, and its connection.
pub(super) type Ticket = (Instant, ConnectionId);

/// The reservations of all connections.
#[derive(Debug, Default)]
pub(super) struct Reservations {
    /// Those with bytes.
    holders: BTreeMap<Ticket, Reservation>,
    /// Those with a claim.
    waiting: BTreeMap<Ticket, Reservation>,
    /// The sum of [`Reservation::request_bytes`].
    pub(super) request_bytes: usize,
    /// Whether one has changed since the last [`Reservations::grant`].
    pub(super) has_changed: bool,
}

impl Reservations {
    /// Replaces a reservation. The default removes it.
    pub(super) fn set(&mut self, ticket: Ticket, new: Reservation) {
        self.request_bytes -= self.holders.remove(&ticket).map_or(0, |old| old.request_bytes);
        self.request_bytes += new.request_bytes;
        if new.request_bytes > 0 || new.reply_bytes.is_some() {
            self.holders.insert(ticket, new);
        }
        self.waiting.remove(&ticket);
        if new.claim.is_some() {
            self.waiting.insert(ticket, new);
        }
        self.has_changed = true;
    }

    /// The oldest reservation with a claim.
    pub(super) fn first_waiting(&self) -> Option<Ticket> {
        self.waiting.keys().next().copied()
    }

    /// The memory that the oldest claim is known to add, in bytes.
    pub(super) fn first_claimed_bytes(&self, reply_max: usize) -> usize {
        self.waiting.values().next().map_or(0, |first| first.claimed_bytes(reply_max))
    }

    /// The reservations with bytes, oldest first.
    pub(super) fn holders(&self) -> impl Iterator<Item = Ticket> {
        self.holders.keys().copied()
    }

    fn sum(&self, counts: impl Fn(Ticket, &Reservation) -> bool) -> Reserved {
        let counted = self.holders.iter().filter(|(ticket, it)| counts(**ticket, it));
        counted.map(|(_, it)| *it).fold(Reserved::default(), Reserved::add)
    }

    /// Whether the oldest claim would fit if only the selected reservations existed.
    fn would_fit(&self, supply: &Supply, counts: impl Fn(Ticket, &Reservation) -> bool) -> bool {
        self.waiting.values().next().is_none_or(|first| self.sum(counts).grant(*first, supply).is_some())
    }

    /// Whether the oldest claim waits for other clients, and not only for the execution of commands.
    pub(super) fn is_starved(&self, supply: &Supply) -> bool {
        !self.would_fit(supply, |_, it| it.reply_bytes.is_none())
    }

    /// Grants the claims that fit into `supply`, oldest first, and returns the changed reservations. A
    /// *claim* is the memory that a connection waits for, for a large request or reply. Its *ticket* is its
    /// place in the queue. `reserved` is the sum of all reservations, and `reserved.grant` only tests whether
    /// a claim fits.
    pub(super) fn grant(&mut self, supply: &Supply) -> Vec<(Ticket, Reservation)> {
        let Some(first) = self.first_waiting() else { return Vec::new() };
        let mut reserved = self.sum(|_, _| true);
        let mut granted = Vec::new();

        // If the oldest claim does not fit (`is_waiting`), later ones may pass it, unless they cause its
        // wait. New requests stop if it would fit without all later reservations. Replies stop if it would
        // fit without the later ones for replies.
        let is_waiting = reserved.grant(self.waiting[&first], supply).is_none();
        let stops_requests = is_waiting && self.would_fit(supply, |ticket, _| ticket <= first);
        let stops_replies =
            is_waiting && self.would_fit(supply, |ticket, it| ticket <= first || it.reply_bytes.is_none());

        // The memory that no unexecuted log entry may need. Claims get only this memory.
        let mut unpromised = supply.unpromised;
        for (ticket, old) in &self.waiting {
            // A request that already has memory is never stopped: it frees that memory only if it can
            // continue.
            let is_stopped = match old.claim {
                Some(Claim::Request(_)) => stops_requests && old.request_bytes == 0,
                _ => stops_replies,
            };
            if is_stopped {
                continue;
            }
            let Some(new) = reserved.grant(*old, supply) else { continue };

            // A claim that would use up `unpromised` is not granted.
            let claimed = old.claimed_bytes(supply.reply_max);
            if claimed >= unpromised {
                if is_waiting {
                    // Try the later claims. Memory is set aside only for the oldest claim, and it may take
                    // long until this one is the oldest.
                    continue;
                }
                break;
            }
            unpromised -= claimed;

            // The new reservation replaces the old one in the sum.
            reserved.request_bytes -= old.request_bytes;
            reserved.waiting_bytes -= old.request_bytes;
            reserved = reserved.add(new);
            granted.push((*ticket, new));
        }

        granted.iter().for_each(|(ticket, new)| self.set(*ticket, *new));
        self.has_changed = false;
        granted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;
    const SUPPLY: Supply = Supply {
        bytes: 15 * MIB,
        free: usize::MAX,
        spare: 15 * MIB,
        unpromised: usize::MAX,
        reply_max: 5 * MIB,
        allows_short: true,
        allows_long: true,
        awaits_readers: false,
    };

    /// Sets the claim of a connection, or removes its reservation. Returns the connections that can continue.
    fn change(all: &mut Reservations, number: usize, claim: Option<Claim>) -> Vec<usize> {
        let ticket = (Instant(0), ConnectionId(number));
        let held = claim.and(all.holders.get(&ticket).copied()).unwrap_or_default();
        all.set(ticket, Reservation { claim, ..held });
        all.grant(&SUPPLY).into_iter().map(|((_, connection), _)| connection.0).collect()
    }

    #[test]
    fn what_fits_passes_an_upload_that_waits_for_older_ones() {
        let all = &mut Reservations::default();
        let upload = Some(Claim::Request(3 * MIB));
        assert_eq!([0, 1, 2, 3].map(|number| change(all, number, upload).len()), [1, 1, 1, 0]);
        assert_eq!(change(all, 4, Some(Claim::Request(MIB))), [4]);
        assert_eq!(change(all, 5, Some(Claim::Reply(ReplySize::Long))), [5]);
        assert!(all.is_starved(&SUPPLY));
        assert!(change(all, 0, None).is_empty() && !all.is_starved(&SUPPLY));
        assert_eq!(change(all, 6, Some(Claim::Request(1_000))), [0; 0], "it would prolong the wait");
        assert_eq!(change(all, 5, None), [3, 6]);
    }

    #[test]
    fn requests_leave_free_memory_for_the_copies_of_the_largest() {
        let granted = |free, sizes: [usize; 4]| {
            let mut all = Reservations::default();
            for (number, bytes) in sizes.into_iter().enumerate() {
                let claim = Some(Claim::Request(bytes));
                all.set((Instant(0), ConnectionId(number)), Reservation { claim, ..Reservation::default() });
            }
            all.grant(&Supply { free, ..SUPPLY }).len()
        };
        assert_eq!([0, 7, 8, 10].map(|free| granted(free * MIB, [2 * MIB; 4])), [1, 1, 2, 3]);
        assert_eq!(granted(0, [3 * MIB, 300_000, 300_000, 300_000]), 4);
    }

    #[test]
    fn requests_that_grow_together_all_end_within_the_supply() {
        let all = &mut Reservations::default();
        let mut steps = [0; 100];
        let mut ready: std::collections::VecDeque<usize> = (0..steps.len()).collect();
        while let Some(number) = ready.pop_front() {
            steps[number] += 1;
            let claim = match steps[number] {
                step @ ..=10 => Some(Claim::Request(step * (200_000 + 1_500 * number))),
                11 => Some(Claim::Reply(ReplySize::Longest)),
                _ => None,
            };
            ready.extend(change(all, number, claim));
            assert!(all.request_bytes <= SUPPLY.bytes / 4 * 3);
        }
        assert_eq!((steps, all.request_bytes), ([12; 100], 0));
    }
}
