//! Collects the error replies to a client, for the statistics.

use std::collections::VecDeque;
use std::ptr;

use quorate_commands::{Command, Special};
use quorate_store::Value;

/// The error replies since they were last added to the statistics.
#[derive(Debug, Default)]
pub(crate) struct Errors {
    /// The commands whose replies come from the store, in order. Equal commands are counted together.
    awaited: VecDeque<(&'static Command, usize)>,
    /// The error replies, each with its command. It is `None` if there is no such command.
    pub(crate) replies: Vec<(Option<&'static Command>, Box<str>)>,
}

impl Errors {
    /// Records that the store will reply to this command, so that `note_value` can count an error for the
    /// right command.
    pub(super) fn await_reply(&mut self, command: &'static Command) {
        match self.awaited.back_mut().filter(|(last, _)| ptr::eq(*last, command)) {
            Some((_, count)) => *count += 1,
            None => self.awaited.push_back((command, 1)),
        }
    }

    /// Matches a reply of the store with the next awaited command, and records the reply if it is an error.
    pub(super) fn note_value(&mut self, value: &Value) {
        let Some((command, count)) = self.awaited.front_mut() else { return };
        let command = *command;
        *count -= 1;
        if *count == 0 {
            self.awaited.pop_front();
        }
        self.note(Some(command), value);
    }

    /// Records the reply to `command` if it is an error. For EXEC, records the errors among its replies,
    /// without a command.
    pub(super) fn note(&mut self, command: Option<&'static Command>, value: &Value) {
        match value {
            Value::Error(error) => self.add(command, error.clone()),
            Value::Array(values) if command.is_some_and(|command| command.is(Special::Exec)) => {
                values.iter().for_each(|value| self.note(None, value));
            }
            _ => {}
        }
    }

    /// Records a reply that this node has encoded by itself, if it is an error: in RESP, errors begin with a
    /// minus sign.
    pub(super) fn note_encoded(&mut self, command: Option<&'static Command>, reply: &[u8]) {
        if let Some(error) = reply.strip_prefix(b"-") {
            self.add(command, String::from_utf8_lossy(error).trim_end().into());
        }
    }

    #[cold]
    fn add(&mut self, command: Option<&'static Command>, error: Box<str>) {
        self.replies.push((command, error));
    }
}
