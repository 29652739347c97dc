//! Tells a cluster about its backups, so that it can show the latest one, and that the next one is missing.
//!
//! A report that fails does not make the backup fail: earlier releases accept none.

use std::io;

use quorate_client::Access;
use quorate_net::Address;

use crate::backup::request;
use crate::shards::connect;

/// What a command needs for its reports.
#[derive(Clone)]
pub(crate) struct Reporter {
    pub(crate) access: Access,
    /// The option `--alert-after`, in milliseconds.
    pub(crate) alert_after: Option<u64>,
}

impl Reporter {
    /// Turns the alert on, if that is wanted. Called before a backup, because the first one may fail.
    pub(crate) fn expect_backups(&self, node: &Address) -> Result<(), String> {
        let Some(age) = self.alert_after else { return Ok(()) };
        self.send(node, "ALERT", age).map_err(|error| describe("--alert-after", node, &error))
    }

    /// Reports a backup that is verified and stored. `bytes` is the size of its snapshot.
    pub(crate) fn record_backup(&self, node: &Address, bytes: u64) -> Result<(), String> {
        self.send(node, "VERIFIED", bytes).map_err(|error| describe("this backup", node, &error))
    }

    /// Uses a new connection, because that of a long backup may have been idle for too long.
    fn send(&self, node: &Address, report: &str, number: u64) -> io::Result<()> {
        let mut client = connect(node, &self.access)?;
        request(&mut client, &[report, &number.to_string()]).map(drop)
    }
}

fn describe(what: &str, node: &Address, error: &io::Error) -> String {
    let error = error.to_string();
    // Earlier releases take the word for the index of a log entry.
    let is_old = error.starts_with("ERR syntax error");
    let cause = if is_old { "its release is older than 0.8.0" } else { &error };
    format!("the node at {node} has not recorded {what} for monitoring: {cause}")
}
