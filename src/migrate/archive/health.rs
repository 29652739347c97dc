//! Has an archive checked regularly, and reports its state to the cluster, which shows it in `INFO`.
//!
//! Checks and reports have threads of their own: neither may delay the entries, or the other one.

use std::io;
use std::thread::{self, JoinHandle};

use log::warn;
use quorate_base::time::{Instant, Now, Span};
use quorate_client::{Access, Client};
use quorate_console::Failure;
use quorate_net::Address;

use super::check::Checker;
use super::source;
use super::writer::Writer;
use crate::backup::{RETRY_INTERVAL, TIMEOUT, latest_index, request};

/// How often the files are checked, and the age is reported. Each report is a log entry.
const INTERVAL: Span = Span::milliseconds(10_000);

/// How often a node is asked whether it has caught up, before a failure is reported to the next one.
const CATCH_UP_CHECKS: u32 = 20;

/// The result of a check: what it has seen, and the damage.
type Checked = (Checker, Result<Option<String>, Failure>);

#[derive(Default)]
pub(super) struct Health {
    /// When the next check and the next report are due.
    due_at: Instant,
    checker: Checker,
    /// The check in progress, and the base backup with which it begins.
    check: Option<(JoinHandle<Checked>, u64)>,
    report: Option<JoinHandle<io::Result<()>>>,
    has_unreported_damage: bool,
    /// Why the last report has failed, so that this is logged once.
    report_error: Option<String>,
}

impl Health {
    /// Called after a sync. The archive has all writes that were acknowledged before `complete_until`.
    pub(super) fn advance(
        &mut self,
        writer: &mut Writer,
        (now, complete_until): (Now, u64),
        (address, access): (&Address, &Access),
    ) -> Result<(), Failure> {
        if let Some(thread) = self.report.take_if(|thread| thread.is_finished()) {
            self.log(thread.join().expect("a panic aborts"));
        }
        if let Some(damage) = self.finish_check(writer)? {
            warn!("the archive is damaged: {damage}. Continuing with a base backup");
            (self.has_unreported_damage, self.due_at) = (true, now.monotonic);
            writer.distrust_base()?;
        }
        if now.monotonic < self.due_at {
            return Ok(());
        }
        if self.has_unreported_damage {
            self.report_damage(address, access);
            self.due_at = now.monotonic + INTERVAL;
        }
        let Some((base, end)) = writer.restorable().filter(|_| complete_until > 0) else { return Ok(()) };
        self.due_at = now.monotonic + INTERVAL;
        if self.check.is_none() {
            let (mut checker, archive) = (std::mem::take(&mut self.checker), writer.archive.clone());
            let check = move || {
                let damage = checker.check(&archive, end, now.monotonic);
                (checker, damage)
            };
            self.check = Some((thread::spawn(check), base));
        }
        if self.report.is_none() {
            let (address, access) = (address.clone(), access.clone());
            let age = now.wall.0.saturating_sub(complete_until).to_string();
            self.report = Some(thread::spawn(move || report(&address, &access, &["COMPLETE", &age])));
        }
        Ok(())
    }

    /// This waits for the reply, because the process may be about to end.
    pub(super) fn report_damage(&mut self, address: &Address, access: &Access) {
        self.has_unreported_damage = !self.log(report(address, access, &["DAMAGED"]));
    }

    /// The damage that a check has just found.
    fn finish_check(&mut self, writer: &Writer) -> Result<Option<String>, Failure> {
        let Some((thread, base)) = self.check.take_if(|(thread, _)| thread.is_finished()) else {
            return Ok(None);
        };
        let (checker, damage) = thread.join().expect("a panic aborts");
        // The writer may have deleted these files itself.
        let damage = damage?.filter(|_| writer.archive.bases.contains(&base));
        self.checker = if damage.is_none() { checker } else { Checker::default() };
        Ok(damage)
    }

    /// Logs a new error of a report. Returns whether the report has arrived.
    fn log(&mut self, result: io::Result<()>) -> bool {
        let error = result.err().map(|error| error.to_string());
        if let Some(text) = error.as_ref().filter(|_| error != self.report_error) {
            warn!("cannot report the state of the archive to the cluster: {text}");
        }
        self.report_error = error;
        self.report_error.is_none()
    }
}

/// Makes a cluster that has no archive yet warn of that. Otherwise the age of its archive shows the failure.
pub(crate) fn report_failure(addresses: &[Address], access: &Access) {
    let send = |address: &Address| {
        let mut client = Client::connect(address, access, Some(TIMEOUT))?;
        // A node that is behind may not know the archive yet.
        let latest = latest_index(&mut client)?;
        for _ in 0..CATCH_UP_CHECKS {
            if source::state(&mut client)?.applied >= latest {
                return request(&mut client, &["ARCHIVE", "FAILED"]);
            }
            thread::sleep(RETRY_INTERVAL);
        }
        Err(io::ErrorKind::TimedOut.into())
    };
    if !addresses.iter().any(|address| send(address).is_ok()) {
        warn!("cannot report the failure to the cluster, so 'quorate status' may not show it");
    }
}

fn report(address: &Address, access: &Access, words: &[&str]) -> io::Result<()> {
    let mut client = Client::connect(address, access, Some(TIMEOUT))?;
    request(&mut client, &[&["ARCHIVE"], words].concat()).map(drop)
}
