//! A model of the hashes with fields that expire (C30).

use std::collections::BTreeMap;

use quorate_commands::{Batch, Invocation};
use quorate_store::{Rule, Store, Value};
use quorate_wire::resp::number::parse_i64;

use super::violation::{Checked, fail};
use crate::workload::requests::is_checked;

/// For each key: its fields with their expiry times, including expired ones.
#[derive(Default)]
pub(super) struct ExpiringFields(BTreeMap<Vec<u8>, BTreeMap<Vec<u8>, u64>>);

impl ExpiringFields {
    /// Whether a command belongs to this model.
    pub(super) fn knows(invocation: &Invocation<'_>) -> bool {
        invocation.command.group == "hash" && !is_checked(invocation.arguments()[0])
    }

    /// Executes a command, and checks the reply of the store. Before cluster version 7, an expired field may
    /// still exist.
    pub(super) fn execute(&mut self, store: &Store, invocation: &Invocation<'_>, reply: &Value) -> Checked {
        let Value::Integer(reply) = *reply else { return Ok(()) };
        let (args, name, clock) = (invocation.arguments(), invocation.command.name, store.clock().0);
        let fields = self.0.entry(args[0].to_vec()).or_default();
        if name == "hsetex" {
            let time = clock + parse_i64(args[2]).expect("it follows PX").unsigned_abs();
            fields.extend(args[5..].iter().step_by(2).map(|field| (field.to_vec(), time)));
            return Ok(());
        }
        let (was_found, expiry) = (reply == i64::from(name == "hdel"), fields.get(args[1]).copied());
        let may_remain = expiry.is_some() && was_found && !store.version().has(Rule::HiddenExpiredFields);
        if was_found != expiry.is_some_and(|time| time > clock) && !may_remain {
            return fail("C30", format!("{invocation:?} returns {reply} at {clock}; expiry: {expiry:?}"));
        }
        if name == "hdel" {
            fields.remove(args[1]);
        } else if !was_found {
            fields.insert(args[1].to_vec(), u64::MAX);
        }
        Ok(())
    }

    /// Removes a key that was evicted.
    pub(super) fn remove(&mut self, key: &[u8]) {
        self.0.remove(key);
    }

    /// Checks what reads find after a log entry.
    pub(super) fn check_reads(&self, store: &Store) -> Checked {
        for (key, fields) in self.0.iter().filter(|_| store.version().has(Rule::HiddenExpiredFields)) {
            let count = fields.values().filter(|time| **time > store.clock().0).count();
            for (name, expected) in [("hlen", count), ("exists", count.min(1))] {
                let read = Batch::one(&[name.as_bytes(), key]);
                let reply = quorate_commands::read(store, &read.commands().next().expect("one command"));
                if reply != Value::count(expected) {
                    return fail("C30", format!("{read:?} returns {reply:?}, expected {expected}"));
                }
            }
        }
        Ok(())
    }
}
