//! The picture of a run: one HTML file with a lane for each node and client.
//!
//! The course simulator of `run.py` uses the same page. `page/model.js` describes the data.

mod recording;

use std::collections::{BTreeMap, VecDeque};

use quorate_base::time::Instant;
use serde::Serialize;
use serde_json::json;

/// A longer run loses its oldest messages.
const MESSAGES_MAX: usize = 200_000;

/// With more messages on the way in one direction of a connection, the oldest one counts as lost.
const IN_FLIGHT_MAX: usize = 1_000;

/// The files that replace their names in `page.html`.
const PARTS: [(&str, &str); 4] = [
    ("{{style.css}}", include_str!("page/style.css")),
    ("{{model.js}}", include_str!("page/model.js")),
    ("{{chart.js}}", include_str!("page/chart.js")),
    ("{{controls.js}}", include_str!("page/controls.js")),
];

/// One direction of a connection: the shard, the connection, and the receiving side.
type Direction = (Option<usize>, u64, usize);

#[derive(Debug, Serialize)]
struct Message {
    time: u64,
    arrived: Option<u64>,
    from: String,
    to: String,
    kind: String,
    text: String,
    about: String,
}

#[derive(Debug, Serialize)]
struct StateChange {
    time: u64,
    lane: String,
    kind: &'static str,
    text: String,
}

/// The messages that are on the way in one direction of a connection.
#[derive(Debug, Default)]
struct InFlight {
    /// The number and the bytes of each message.
    messages: VecDeque<(usize, Vec<u8>)>,
    /// The part of a message that has already arrived.
    partial: Vec<u8>,
}

/// Everything that the page shows about a run.
#[derive(Debug, Default)]
pub(crate) struct Picture {
    end: u64,
    messages: VecDeque<Message>,
    /// The number of the first message in `messages`.
    omitted: usize,
    in_flight: BTreeMap<Direction, InFlight>,
    changes: Vec<StateChange>,
    /// For each node, the current text of each kind of state.
    states: BTreeMap<String, BTreeMap<&'static str, String>>,
    events: Vec<(u64, String)>,
}

impl Picture {
    pub(crate) fn add_event(&mut self, now: Instant, text: String) {
        self.events.push((now.0, text));
    }

    fn add_message(&mut self, direction: Direction, bytes: &[u8], message: Message) {
        let in_flight = &mut self.in_flight.entry(direction).or_default().messages;
        if in_flight.len() == IN_FLIGHT_MAX {
            in_flight.pop_front();
        }
        in_flight.push_back((self.omitted + self.messages.len(), bytes.to_vec()));
        if self.messages.len() == MESSAGES_MAX {
            self.messages.pop_front();
            self.omitted += 1;
        }
        self.messages.push_back(message);
    }

    /// Marks the messages that these bytes complete. Damaged and duplicated messages match none.
    fn add_arrival(&mut self, now: Instant, direction: Direction, bytes: &[u8]) {
        let Some(InFlight { messages, partial }) = self.in_flight.get_mut(&direction) else { return };
        partial.extend_from_slice(bytes);
        while let Some(place) = messages.iter().position(|(_, sent)| partial.starts_with(sent)) {
            let (number, sent) = messages.remove(place).expect("it was found");
            partial.drain(..sent.len());
            if let Some(index) = number.checked_sub(self.omitted) {
                self.messages[index].arrived = Some(now.0);
            }
        }
        if !messages.iter().any(|(_, sent)| sent.starts_with(partial)) {
            partial.clear();
        }
    }

    /// Records a state of a node if it has changed. An empty text ends the state.
    fn set_state(&mut self, now: Instant, lane: &str, kind: &'static str, text: String) {
        self.end = self.end.max(now.0);
        let current = self.states.entry(lane.to_owned()).or_default().entry(kind).or_default();
        if *current != text {
            current.clone_from(&text);
            self.changes.push(StateChange { time: now.0, lane: lane.to_owned(), kind, text });
        }
    }

    /// The page. `failure` has the lines that describe the violation with which the run has ended.
    pub(crate) fn html(&self, title: &str, failure: Option<&[String]>) -> String {
        let data = json!({
            "title": title,
            "end": self.end,
            "replicas": self.states.keys().collect::<Vec<_>>(),
            "messages": self.messages,
            "omitted": self.omitted,
            "states": self.changes,
            "events": self.events,
            "failure": failure.map(|lines| json!({ "time": self.end, "lines": lines })),
        });
        let template = include_str!("page/page.html").to_owned();
        let page = PARTS.iter().fold(template, |page, (name, part)| page.replace(name, part));
        // Without a `<`, the data cannot end its element.
        page.replace("{{data}}", &data.to_string().replace('<', "\\u003c"))
    }
}
