//! `quorate archive verify`: checks all files, and reports which points can be restored.

use std::process::ExitCode;

use quorate_base::time::WallClock;
use quorate_commands::Update;
use quorate_console::{EXIT_FAILED, Failure, print, show, show_progress};

use super::directory::Archive;
use super::point::show_time;
use super::records::{Problem, Records};
use crate::place::Place;
use crate::snapshot::Backup;

/// A log position and its time.
type Mark = (u64, WallClock);

/// The result of a verification.
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) text: String,
    pub(super) exit_code: u8,
    /// The intact base backups that were not reached yet, the oldest last.
    bases: Vec<Mark>,
    /// The first and the last point that can be restored since the last problem.
    range: Option<(Mark, Mark)>,
}

pub(super) fn run(archive: &Archive) -> Result<ExitCode, Failure> {
    let findings = verify(archive);
    show_progress("");
    archive.place.check_reads()?;
    print(&findings.text)?;
    Ok(ExitCode::from(findings.exit_code))
}

/// Reads all of a single backup.
pub(super) fn run_for_backup(place: &Place) -> Result<ExitCode, Failure> {
    let backup = Backup::open(place)?;
    let index = backup.last().index.0;
    let time = show_time(read_all(backup)?);
    show(&format!("verified: no damage; a backup up to position {index}, {time}\n"))
}

pub(super) fn verify(archive: &Archive) -> Findings {
    let mut findings = Findings::default();
    for &index in archive.bases.iter().rev() {
        show_progress(&format!("the base backup at position {index}"));
        match verify_base(archive, index) {
            Ok(time) => findings.bases.push((index, time)),
            // `backup --follow` has just deleted it, and the files before it.
            Err(_) if archive.base_path(index).is_missing() => break,
            Err(Failure { code, message }) => {
                findings.add(code, &format!("damage: the base backup at position {index}: {message}"));
            }
        }
    }
    let Some(&(oldest, _)) = findings.bases.last() else {
        findings.add(EXIT_FAILED, "nothing can be restored: there is no intact base backup");
        return findings;
    };
    let (mut next, mut shard_note) = (oldest + 1, archive.shard_note(findings.bases[0].0));
    for record in Records::new(archive, next) {
        match record {
            Ok(record) => {
                next = next.max(record.end());
                findings.reach(next);
                if shard_note.is_none() && record.entries().any(|entry| is_of_shard(entry.bytes)) {
                    shard_note = Some(format!("at position {next}, the archive covers only one shard"));
                }
                let time = record.entries().filter_map(|entry| entry.time).last().map_or(0, |time| time.0);
                if let Some((_, last)) = &mut findings.range {
                    *last = (next - 1, WallClock(last.1.0.max(time).max(record.complete_until)));
                }
                show_progress(&format!("position {next}"));
            }
            Err(problem) => {
                findings.report(&problem);
                next = problem.end.unwrap_or(u64::MAX);
            }
        }
    }
    if let Some(&(newest, _)) = findings.bases.first().filter(|(newest, _)| *newest >= next) {
        findings.report(&Problem::gap(next, newest + 1));
    }
    findings.end_range(u64::MAX);
    shard_note.inspect(|note| findings.add(0, note));
    if findings.exit_code == 0 {
        findings.add(0, "verified: no gaps and no damage");
    }
    findings
}

/// Whether only a shard has such a log entry. Its leader writes one at once.
fn is_of_shard(entry: &[u8]) -> bool {
    Update::decode(entry).is_ok_and(|mut update| update.commands.any(|it| it.command.name == "_shard"))
}

/// Reads a whole base backup, and returns its time.
pub(super) fn verify_base(archive: &Archive, index: u64) -> Result<WallClock, Failure> {
    read_all(archive.base(index)?)
}

fn read_all(mut backup: Backup) -> Result<WallClock, Failure> {
    let (time, mut block) = (backup.read_time()?, Vec::new());
    while backup.next_block(&mut block)? {}
    Ok(time)
}

impl Findings {
    fn add(&mut self, exit_code: u8, line: &str) {
        self.exit_code = self.exit_code.max(exit_code);
        self.text.extend([line, "\n"]);
    }

    /// All entries before `next` were read. If there is no range, the first base backup among them begins
    /// one.
    fn reach(&mut self, next: u64) {
        while let Some(base) = self.bases.pop_if(|(index, _)| *index < next) {
            self.range.get_or_insert((base, base));
        }
    }

    fn report(&mut self, problem: &Problem) {
        self.reach(problem.first);
        self.end_range(problem.first);
        self.add(problem.exit_code(), &problem.to_string());
        // A base backup among the missing entries can be restored, but nothing after it.
        self.end_range(problem.end.map_or(u64::MAX, |end| end - 1));
    }

    /// Reports the present range, and then each base backup before `next` as a range of its own.
    fn end_range(&mut self, next: u64) {
        let mut range = self.range.take();
        while let Some(((first, from), (last, until))) =
            range.take().or_else(|| self.bases.pop_if(|(index, _)| *index < next).map(|base| (base, base)))
        {
            let (from, until) = (show_time(from), show_time(until));
            self.add(0, &format!("can be restored: positions {first} to {last}, {from} to {until}"));
        }
    }
}
