//! Adds messages and the states of nodes to the picture, if the run has one.

use quorate_base::codec;
use quorate_group::peers::PeerMessage;
use quorate_wire::frame::FRAME_HEAD_BYTES;

use super::Message;
use crate::environment::wires::{End, Side, WireId, frames};
use crate::environment::world::World;
use crate::reports::trace_text;

/// The picture has only the beginning of longer messages.
const TEXT_BYTES_MAX: usize = 1_000;

impl World {
    /// Records bytes that are sent to one side of a connection.
    pub(crate) fn draw_sent(&self, id: WireId, to: Side, bytes: &[u8]) {
        self.trace.draw(|picture| {
            let Some(wire) = self.network.wires.get(&id).filter(|_| !bytes.is_empty()) else { return };
            let ends = [wire.opener, wire.ends[1]];
            let (Some(sender), Some(receiver)) = (self.lane(ends[1 - to]), self.lane(ends[to])) else {
                return;
            };
            let mut add = |bytes: &[u8], (kind, text): (String, String), about: String| {
                let direction = (self.settings.shard, id.0, to);
                let (time, from, to) = (self.now.0, sender.clone(), receiver.clone());
                let message = Message { time, arrived: None, from, to, kind, text, about };
                picture.add_message(direction, bytes, message);
            };
            if ends.iter().all(|end| end.machine().is_some()) {
                for frame in frames(bytes) {
                    let body = &frame[FRAME_HEAD_BYTES..];
                    let description = describe_frame(body);
                    let about = if description.0 == "append" { words(body) } else { String::new() };
                    add(frame, description, about);
                }
            } else {
                let kind = if to == 1 { "request" } else { "reply" };
                add(bytes, (kind.to_owned(), words(bytes)), String::new());
            }
        });
    }

    /// Records bytes that arrive at one side of a connection.
    pub(crate) fn draw_arrival(&self, id: WireId, to: Side, bytes: &[u8]) {
        self.trace.draw(|picture| picture.add_arrival(self.now, (self.settings.shard, id.0, to), bytes));
    }

    /// Records which nodes lead, are down, or cannot reach others.
    pub(crate) fn draw_states(&self) {
        self.trace.draw(|picture| {
            for (at, machine) in self.machines.iter().enumerate() {
                let term = machine.process.as_ref().map(|process| process.replica().status().term.0);
                let leader = term.filter(|_| self.leads(at)).map(|term| format!("leader of term {term}"));
                let down = if term.is_none() { Some("down") } else { machine.is_paused.then_some("paused") };
                let blocked: Vec<String> = (0..self.machines.len())
                    .filter(|to| *to != at && self.network.is_blocked(self.now, (at, *to)))
                    .map(|to| to.to_string())
                    .collect();
                let cut = (!blocked.is_empty()).then(|| format!("cannot reach {}", blocked.join(" ")));
                let lane = self.lane_of_node(at);
                for (kind, text) in [("leader", leader), ("down", down.map(str::to_owned)), ("cut", cut)] {
                    picture.set_state(self.now, &lane, kind, text.unwrap_or_default());
                }
            }
        });
    }

    fn lane_of_node(&self, at: usize) -> String {
        self.settings.shard.map_or_else(|| format!("node {at}"), |shard| format!("shard {shard} node {at}"))
    }

    fn lane(&self, end: End) -> Option<String> {
        Some(match end {
            End::Node { at, .. } | End::NotAccepted { at } | End::PoweredOff { at } => self.lane_of_node(at),
            End::Client(number) => format!("client {number}"),
            End::Etcd(number) => format!("etcd client {number}"),
            End::Subscriber => "subscriber".to_owned(),
            End::CachingClient => "caching client".to_owned(),
            End::ShardClient => "clients".to_owned(),
            End::OtherShard => "other shards".to_owned(),
            End::OtherCluster => "other cluster".to_owned(),
            End::Closed => return None,
        })
    }
}

/// The kind and the text of a message between nodes.
fn describe_frame(body: &[u8]) -> (String, String) {
    match codec::decode::<PeerMessage>(body) {
        Ok(PeerMessage::Raft(envelope, _)) => {
            (envelope.message.kind().to_owned(), trace_text::message(&envelope))
        }
        Ok(other) => {
            let is_forwarded = matches!(
                other,
                PeerMessage::Request(..)
                    | PeerMessage::Write(..)
                    | PeerMessage::IdleWait(..)
                    | PeerMessage::ReadIndex(..)
                    | PeerMessage::Response(..)
            );
            let kind = if is_forwarded { "forwarding" } else { "other" };
            (kind.to_owned(), format!("{other:?}").chars().take(TEXT_BYTES_MAX).collect())
        }
        Err(_) => ("malformed".to_owned(), words(body)),
    }
}

/// The readable words in a message, without the lengths of RESP.
fn words(bytes: &[u8]) -> String {
    let words = bytes[..bytes.len().min(TEXT_BYTES_MAX)]
        .split(|byte| !byte.is_ascii_graphic())
        .filter(|word| !matches!(word, [] | [b'$' | b'*', b'1'..=b'9', ..]));
    words.map(String::from_utf8_lossy).collect::<Vec<_>>().join(" ")
}
