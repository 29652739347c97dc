//! Measures how many messages the network loses, and sends appends twice if it loses many.
//!
//! A put needs two appends and two replies. If 30 % of the messages are lost, all four arrive for only a
//! quarter of the puts, and the others wait for a timeout. If each is sent twice, two thirds of the puts need
//! none. With fewer losses, the median put needs no timeout anyway, and copies would only cost messages.
//!
//! A replica numbers its messages to each other replica. The receiver counts the gaps, and assumes that its
//! own messages are lost as often.

use std::collections::BTreeMap;

use quorate_raft::{Envelope, Message, NodeId};

/// A longer gap is a partition, against which copies do not help.
const GAP_MAX: u64 = 4;

/// Copies are sent if more than one of this many messages is lost.
const MESSAGES_PER_LOSS: u64 = 5;

/// This many further losses count as chance, so that a few unlucky messages decide nothing.
const CHANCE_LOSSES: u64 = 4;

/// At this many messages, both counts are halved, so that old ones weigh less.
const MESSAGES_MAX: u64 = 512;

/// The place of a message among those from one replica to another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Sequence {
    pub(super) number: u64,
    /// Whether the message with the previous number had the same content.
    pub(super) is_copy: bool,
}

/// What one replica knows about lost messages.
#[derive(Debug, Default)]
pub(super) struct Losses {
    last_sent: BTreeMap<NodeId, u64>,
    last_received: BTreeMap<NodeId, u64>,
    /// Recent messages to this replica, including the lost ones.
    messages: u64,
    lost: u64,
}

impl Losses {
    /// Numbers a message, and its copy if it needs one.
    pub(super) fn number(&mut self, envelope: &Envelope) -> impl Iterator<Item = Sequence> + use<> {
        let delays_puts = matches!(envelope.message, Message::Append { .. } | Message::AppendReply { .. });
        let count = if delays_puts && self.are_frequent() { 2 } else { 1 };

        let last = self.last_sent.entry(envelope.to).or_default();
        let first = *last + 1;
        *last += count;

        (first..first + count).map(move |number| Sequence { number, is_copy: number > first })
    }

    /// Counts a message that has arrived. Returns whether it is new, and not the copy of one that has, too.
    pub(super) fn receive(&mut self, from: NodeId, sequence: Sequence) -> bool {
        let Some(last) = self.last_received.insert(from, sequence.number) else { return true };
        let gap = sequence.number.checked_sub(last).and_then(|step| step.checked_sub(1));
        let Some(gap) = gap.filter(|gap| *gap <= GAP_MAX) else { return true };

        self.messages += gap + 1;
        self.lost += gap;
        if self.messages >= MESSAGES_MAX {
            self.messages /= 2;
            self.lost /= 2;
        }

        gap > 0 || !sequence.is_copy
    }

    fn are_frequent(&self) -> bool {
        self.lost > self.messages / MESSAGES_PER_LOSS + CHANCE_LOSSES
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::{AppendOutcome, Index, MessageStamp, Term};

    use super::*;

    const PEER: NodeId = NodeId(2);

    fn envelope(message: Message) -> Envelope {
        Envelope { from: NodeId(1), to: PEER, term: Term(1), message }
    }

    fn append_reply() -> Envelope {
        let outcome = AppendOutcome::Matched(Index(1));
        envelope(Message::AppendReply { stamp: MessageStamp::default(), outcome })
    }

    /// Receives the messages with these numbers, apart from `lost` of every 20.
    fn receive(losses: &mut Losses, numbers: std::ops::Range<u64>, lost: u64) {
        for number in numbers.filter(|number| number * lost % 20 >= lost) {
            assert!(losses.receive(PEER, Sequence { number, is_copy: false }));
        }
    }

    #[test]
    fn appends_and_their_replies_are_sent_twice_while_many_messages_are_lost() {
        let mut losses = Losses::default();
        receive(&mut losses, 1..1_000, 3);
        assert_eq!(losses.number(&append_reply()).count(), 1, "15 % are lost");

        receive(&mut losses, 1_000..1_500, 6);
        let numbers: Vec<_> = losses.number(&append_reply()).map(|it| (it.number, it.is_copy)).collect();
        assert_eq!(numbers, [(2, false), (3, true)], "30 % are lost");
        let heartbeat_reply = envelope(Message::HeartbeatReply { stamp: MessageStamp::default() });
        assert_eq!(losses.number(&heartbeat_reply).count(), 1);

        receive(&mut losses, 1_500..2_000, 0);
        assert_eq!(losses.number(&append_reply()).count(), 1, "the network has recovered");
    }

    #[test]
    fn a_partition_causes_no_copies() {
        let mut losses = Losses::default();
        receive(&mut losses, 1..10, 0);
        receive(&mut losses, 100..110, 0);
        assert_eq!(losses.number(&append_reply()).count(), 1);
    }

    #[test]
    fn a_copy_is_new_only_if_the_original_is_lost() {
        let mut losses = Losses::default();
        let messages = [(1, false), (2, true), (4, true), (u64::MAX, true), (0, true)];
        let are_new = messages.map(|(number, is_copy)| losses.receive(PEER, Sequence { number, is_copy }));
        assert_eq!(are_new, [true, false, true, true, true]);
    }
}
