//! Reads the records of an archive in order, across its files, and finds gaps and damage.

use std::fmt;
use std::io::{BufReader, Read};

use quorate_base::identity::ClusterId;
use quorate_console::{EXIT_DAMAGED, EXIT_FAILED, Failure};

use super::directory::Archive;
use super::format::{FileHeader, ReadError, Record};
use crate::snapshot::cannot_read;

/// Entries that cannot be read.
#[derive(Debug)]
pub(super) struct Problem {
    pub(super) first: u64,
    /// The index after the last one. `None`: unknown, because no file follows.
    pub(super) end: Option<u64>,
    /// `None` for a gap: no file has these entries.
    cause: Option<Failure>,
}

impl Problem {
    pub(super) fn gap(first: u64, end: u64) -> Problem {
        Problem { first, end: Some(end), cause: None }
    }

    pub(super) fn exit_code(&self) -> u8 {
        self.cause.as_ref().map_or(EXIT_FAILED, |cause| cause.code)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let positions = match self.end {
            Some(end) => format!("positions {} to {}", self.first, end - 1),
            None => format!("positions from {} on", self.first),
        };
        match &self.cause {
            None => write!(formatter, "gap: {positions} are missing"),
            Some(cause) => write!(formatter, "damage: {positions} cannot be read: {}", cause.message),
        }
    }
}

/// An iterator over records. Together, the records and problems cover each index once.
pub(super) struct Records<'a> {
    archive: &'a Archive,
    cluster: Option<ClusterId>,
    unique_id: Option<ClusterId>,
    /// The index after the last entry that was read, and the term of that entry.
    previous: Option<(u64, u64)>,
    /// The files that were not opened yet.
    later: &'a [u64],
    /// The file that is being read, and the index in its name.
    file: Option<(BufReader<Box<dyn Read>>, u64)>,
    /// The index of the next entry.
    next: u64,
    /// Problems before this entry are not reported.
    from: u64,
}

impl Records<'_> {
    /// The records from the file that contains the entry `from` on. So they can begin before that entry.
    pub(super) fn new(archive: &Archive, from: u64) -> Records<'_> {
        let later = archive.logs_from(from);
        let next = later.first().map_or(from, |first| from.min(*first));
        let previous = archive.base(from.saturating_sub(1)).ok().map(|base| (from, base.last().term.0));
        Records {
            archive,
            cluster: archive.cluster(),
            unique_id: archive.unique_id(),
            previous,
            later,
            file: None,
            next,
            from,
        }
    }

    fn open(&self, first: u64) -> Result<BufReader<Box<dyn Read>>, ReadError> {
        let mut file = self.archive.log_path(first).open().map_err(ReadError::Failed)?;
        let header = FileHeader::read(&mut file)?;
        let has_other_id = header.unique_id.is_some_and(|id| Some(id) != self.unique_id);
        if has_other_id || Some(header.cluster) != self.cluster || header.first != first {
            return Err(ReadError::Damaged("the file belongs to another cluster, or was renamed"));
        }
        Ok(file)
    }

    /// Skips the entries that an error in the file `first` affects.
    fn skip(&mut self, first: u64, error: &ReadError) -> Problem {
        let (path, mut end) = (self.archive.log_path(first), self.later.first().copied());
        let damaged = |what| Failure { code: EXIT_DAMAGED, message: format!("{path}: {what}") };
        let cause = match error {
            ReadError::Failed(error) => cannot_read(&path, error),
            ReadError::Damaged(what) => damaged(*what),
            ReadError::DamagedEntries(_) => damaged("a record does not match its checksum"),
            ReadError::ForeignEntries(_) => damaged("the entries of another cluster begin here"),
        };
        match error {
            ReadError::DamagedEntries(count) | ReadError::ForeignEntries(count) => {
                end = Some((self.next + count).min(end.unwrap_or(u64::MAX)));
            }
            _ => self.file = None,
        }
        let problem = Problem { first: self.next, end, cause: Some(cause) };
        self.next = end.unwrap_or(self.next);
        problem
    }

    fn read(&mut self) -> Option<Result<Record, Problem>> {
        loop {
            // A later file replaces the rest of this one, which can be left from an interrupted write.
            if let Some((file, first)) = &mut self.file
                && self.later.first().is_none_or(|later| self.next < *later)
            {
                let first = *first;
                match Record::read(file, self.next) {
                    Ok(Some(record)) => {
                        if self
                            .previous
                            .is_some_and(|(end, term)| end == record.first && !record.can_follow(term))
                        {
                            return Some(Err(self.skip(first, &ReadError::ForeignEntries(record.count))));
                        }
                        if record.count > 0 {
                            self.previous = Some((record.end(), record.term));
                        }
                        self.next = record.end();
                        return Some(Ok(record));
                    }
                    Ok(None) => {}
                    Err(error) => return Some(Err(self.skip(first, &error))),
                }
            }
            self.file = None;
            let first = *self.later.first()?;
            let next = std::mem::replace(&mut self.next, first);
            if next < first {
                return Some(Err(Problem::gap(next, first)));
            }
            self.later = &self.later[1..];
            match self.open(first) {
                Ok(file) => self.file = Some((file, first)),
                Err(error) => return Some(Err(self.skip(first, &error))),
            }
        }
    }
}

impl Iterator for Records<'_> {
    type Item = Result<Record, Problem>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.read()? {
                Err(Problem { end: Some(end), .. }) if end <= self.from => {}
                found => return Some(found),
            }
        }
    }
}
