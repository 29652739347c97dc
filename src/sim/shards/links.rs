//! The connections between shards. Each consists of one wire in the world of either shard, and this module
//! passes the data from one to the other.
//!
//! Data that was sent still arrives after its sender has ended, and after an interruption of any length. So
//! receivers get parts of moves that have ended long ago.

use std::collections::{BTreeMap, BTreeSet};

use quorate_base::codec;
use quorate_base::limits::FRAME_BYTES_MAX;
use quorate_base::time::{Instant, Span};
use quorate_group::peers::BETWEEN_SHARDS;
use quorate_wire::frame::{FRAME_HEAD_BYTES, Frames};

use super::bugs::REQUEST;
use super::set::ShardSet;
use crate::environment::events::Event;
use crate::environment::wires::{Chunk, End, Side, WireId};
use crate::reports::shard_counters::Situation;

/// A wire in the world of a shard.
pub(super) type ShardWire = (usize, WireId);

/// All connections between shards.
#[derive(Default)]
pub(super) struct Links {
    wires: BTreeMap<ShardWire, Half>,
    /// The paths from one shard to another that deliver nothing at the moment.
    pub(super) cut: BTreeSet<(usize, usize)>,
    /// When a shard has last sent an operation to another one, has waited for the reply, or was cut off.
    pub(super) last_traffic: Instant,
}

/// One of the two wires of a connection.
struct Half {
    other: ShardWire,
    /// The end of the other wire at which its node is.
    other_side: Side,
    is_connected: bool,
    /// Whether this wire delivers nothing, although others on the same path do.
    is_stalled: bool,
    /// What the node of this wire has sent, and could not be delivered yet.
    held: Vec<Chunk>,
}

impl ShardSet {
    /// A node opens a connection to a node of another shard.
    pub(super) fn open_link(&mut self, caller: ShardWire, to: usize, node: usize) {
        let receiver = (to, self.worlds[to].open(End::OtherShard, node));
        for (wire, other, other_side) in [(caller, receiver, 1), (receiver, caller, 0)] {
            self.links.wires.insert(
                wire,
                Half { other, other_side, is_connected: false, is_stalled: false, held: Vec::new() },
            );
        }
    }

    /// The receiver has accepted a connection.
    pub(super) fn link_connected(&mut self, receiver: ShardWire) {
        let Some(half) = self.links.wires.get_mut(&receiver) else { return };
        half.is_connected = true;
        let (shard, wire) = half.other;
        self.worlds[shard].enqueue(Span(0), Event::Accepted(wire));
    }

    /// Passes on whole frames that a node has sent.
    pub(super) fn link_receive(&mut self, wire: ShardWire, bytes: Vec<u8>) {
        let is_request = |body: &[u8]| body.starts_with(&codec::encode(&REQUEST));
        if Frames::new(&bytes, BETWEEN_SHARDS, FRAME_BYTES_MAX).flatten().any(is_request) {
            self.links.last_traffic = self.now;
        }
        let mut bytes = self.inject_bugs_into_link(wire.0, bytes);
        if self.prng.chance(self.worlds[wire.0].settings.network.damaged) {
            let at = FRAME_HEAD_BYTES + self.prng.place(bytes.len() - FRAME_HEAD_BYTES);
            bytes[at] ^= 1;
            self.checker.counters.count(Situation::LinkDamaged, true);
        }
        let rest = self.prng.chance(100).then(|| bytes.split_off(self.prng.place(bytes.len())));
        [bytes].into_iter().chain(rest).for_each(|bytes| self.pass_on(wire, Chunk::Bytes(bytes)));
    }

    /// A node has closed or refused a connection, or has ended.
    pub(super) fn link_closed(&mut self, wire: ShardWire) {
        let Some(half) = self.links.wires.get(&wire) else { return };
        let (shard, other) = half.other;
        if half.other_side == 0 && !half.is_connected {
            self.links.wires.retain(|it, half| *it != wire && half.other != wire);
            if self.worlds[shard].network.wires.contains_key(&other) {
                self.worlds[shard].refuse(other);
            }
        } else {
            self.pass_on(wire, Chunk::End);
        }
    }

    fn pass_on(&mut self, wire: ShardWire, chunk: Chunk) {
        let Some(half) = self.links.wires.get_mut(&wire) else { return };
        let ((shard, other), side) = (half.other, half.other_side);
        if half.is_stalled || self.links.cut.contains(&(wire.0, shard)) {
            return half.held.push(chunk);
        }
        if let Chunk::End = chunk {
            self.links.wires.retain(|it, half| *it != wire && half.other != wire);
            self.worlds[wire.0].close_end(wire.1, side, End::Closed);
            self.worlds[shard].close_end(other, 1 - side, End::Closed);
        } else {
            if let Chunk::Bytes(bytes) = &chunk {
                self.worlds[shard].draw_sent(other, side, bytes);
            }
            self.worlds[shard].transmit(other, side, chunk);
        }
    }

    /// Ends the interruption of a path, and delivers what was sent meanwhile.
    pub(super) fn restore_path(&mut self, from: usize, to: usize) {
        self.links.cut.remove(&(from, to));
        let halves = self.links.wires.iter_mut().filter(|(wire, half)| (wire.0, half.other.0) == (from, to));
        let release = |(wire, half): (&ShardWire, &mut Half)| {
            half.is_stalled = false;
            (*wire, std::mem::take(&mut half.held))
        };
        for (wire, chunks) in halves.map(release).collect::<Vec<_>>() {
            chunks.into_iter().for_each(|chunk| self.pass_on(wire, chunk));
        }
    }

    /// Holds back what a shard sends on its present connections with another one. New connections work.
    pub(super) fn stall_links(&mut self, shard: usize, other: usize) {
        for (wire, half) in &mut self.links.wires {
            half.is_stalled |= (wire.0, half.other.0) == (shard, other);
        }
    }

    /// Resets the connections between two shards. Only the nodes of the first one notice that at once.
    pub(super) fn reset_links(&mut self, shard: usize, other: usize) {
        for (wire, half) in
            self.links.wires.iter().filter(|(it, half)| (it.0, half.other.0) == (shard, other))
        {
            self.worlds[shard].enqueue(Span(0), Event::Reset(wire.1, 1 - half.other_side));
            self.checker.counters.count(Situation::LinkReset, true);
        }
    }
}
