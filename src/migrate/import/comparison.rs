//! Compares the cluster with a source that has stopped its writes.
//!
//! Clients wait meanwhile, so of a large database, only the number of keys and a sample are compared.

use std::collections::BTreeMap;

use quorate_client::{Reply, parse_database};
use quorate_console::{Failure, show_progress};
use quorate_store::Database;
use quorate_wire::resp::errors::ErrorKind;

use super::connection::{Server, library_codes};
use super::content::{Content, has_expired, is_same_expiry};
use super::progress::PROGRESS_KEY;
use super::report::{Report, number_of_keys, short_name};
use super::requests::{Words, scan_page, words};
use super::slot_marks::on_all_marks;
use super::syntax::field;
use super::target::{Part, Target};

/// The sample of a database ends with this number of keys, or when their values have this size, in bytes.
const SAMPLE_KEYS: u64 = 100_000;
const SAMPLE_BYTES: u64 = 256 << 20;

/// Number of keys that are requested together.
const GROUP_LENGTH: &[u8] = b"500";

/// Values are read together up to this size, in bytes. Of a larger value, only the length is compared.
const VALUE_BYTES_MAX: u64 = 32 << 20;

/// For each type, the command that returns the length of a value.
const LENGTH_COMMANDS: [(&str, &[u8]); 7] = [
    ("string", b"STRLEN"),
    ("list", b"LLEN"),
    ("set", b"SCARD"),
    ("zset", b"ZCARD"),
    ("hash", b"HLEN"),
    ("stream", b"XLEN"),
    // A document has no length. The command returns the type of its root.
    ("ReJSON-RL", b"JSON.TYPE"),
];

/// What the user of the source needs for the comparison, in addition to the rules for replication.
const ACL_RULES: &str = "~* +@read +select";

const MISSING: &str = "missing in the cluster";

const OTHER_VALUE: &str = "the cluster has another value";

/// Why a comparison has ended early.
enum Stop {
    /// The source has replied to a read with this error.
    Refused(Vec<u8>),
    Failed(Failure),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Stop {
        Stop::Failed(failure)
    }
}

/// A comparison, which adds the differences to a report.
pub(super) struct Comparison<'a> {
    /// The masters of the source. Only a Redis Cluster has several.
    pub(super) sources: &'a mut [Server],
    /// The master that is being read.
    pub(super) at: usize,
    pub(super) target: &'a mut Target,
    pub(super) report: &'a mut Report,
    /// Whether all keys are compared, not only a sample.
    pub(super) is_complete: bool,
    /// Extends the pause of a master. It is called after each group of keys.
    pub(super) extend_pause: fn(&mut Server) -> Result<(), Failure>,
}

/// The number of keys in each database of the cluster, and in each other one that the source has. `infos` are
/// the replies of its masters to INFO.
fn key_counts(infos: &[&str]) -> BTreeMap<u64, u64> {
    let mut counts: BTreeMap<u64, u64> =
        Database::all().map(|database| (database.number().into(), 0)).collect();
    let fields = infos.iter().flat_map(|info| info.lines()).filter_map(|line| line.split_once(':'));
    for (database, keys) in fields.filter_map(|(name, text)| parse_database(name, text)) {
        if let Ok(number) = database.parse() {
            let count = counts.entry(number).or_default();
            *count = count.saturating_add(keys);
        }
    }
    counts
}

/// The reply to PEXPIRETIME as a time.
fn to_time(reply: &Reply) -> Option<u64> {
    if let Reply::Integer(time) = reply { u64::try_from(*time).ok() } else { None }
}

/// The same command for each key.
fn for_each(command: &[&[u8]], keys: &[Vec<u8>]) -> Vec<Words> {
    keys.iter().map(|key| words(&[command, &[key]].concat())).collect()
}

impl Comparison<'_> {
    /// Compares only the numbers of keys in `infos`, for a source that executes no commands during its pause.
    /// Returns a text that says so.
    pub(super) fn count(&mut self, infos: &[&str]) -> Result<String, Failure> {
        for (number, keys) in key_counts(infos) {
            if let Some(database) = self.database(number, keys) {
                self.compare_count(database, keys)?;
            }
        }
        Ok("compared the numbers of keys".to_owned())
    }

    /// Compares keys and functions. `infos` are the replies of the masters to INFO. Returns a text that says
    /// how much was compared. If the source refuses a read, the report says so.
    pub(super) fn run(&mut self, infos: &[&str]) -> Result<String, Failure> {
        match self.compare(infos) {
            Ok(compared) => Ok(compared),
            Err(Stop::Failed(failure)) => Err(failure),
            Err(Stop::Refused(error)) => {
                let error = String::from_utf8_lossy(&error);
                self.report.add_not_compared(&if ErrorKind::NoPermission.matches(error.as_bytes()) {
                    format!("the user of the source needs the ACL rules '{ACL_RULES}': {error}")
                } else {
                    format!("the source has replied: {error}")
                });
                Ok("the source has refused the comparison".to_owned())
            }
        }
    }

    /// The master that is being read.
    fn source(&mut self) -> &mut Server {
        &mut self.sources[self.at]
    }

    fn extend_pauses(&mut self) -> Result<(), Failure> {
        self.sources.iter_mut().try_for_each(self.extend_pause)
    }

    /// Calls `read` for each master, and returns the results.
    fn for_each_master<T>(
        &mut self,
        mut read: impl FnMut(&mut Self) -> Result<T, Stop>,
    ) -> Result<Vec<T>, Stop> {
        let masters = 0..self.sources.len();
        let read_master = |at| {
            self.at = at;
            read(self)
        };
        masters.map(read_master).collect()
    }

    /// Sends requests to the source, none of which may fail.
    fn read_all(&mut self, requests: &[Words]) -> Result<Vec<Reply>, Stop> {
        let replies = self.source().run(requests)?;
        match replies.iter().find_map(Reply::error) {
            Some(error) => Err(Stop::Refused(error.to_vec())),
            None => Ok(replies),
        }
    }

    fn read(&mut self, request: &[&[u8]]) -> Result<Reply, Stop> {
        Ok(self.read_all(&[words(request)])?.remove(0))
    }

    fn compare(&mut self, infos: &[&str]) -> Result<String, Stop> {
        let (mut compared, mut total) = (0, 0);
        for (number, keys) in key_counts(infos) {
            let Some(database) = self.database(number, keys) else { continue };
            // The source can have fewer databases.
            if keys == 0 && self.count_keys(database)? == 0 {
                continue;
            }
            // Database 0 is the first one, and needs no permission for SELECT.
            let is_selected = number == 0
                || match self.for_each_master(|it| it.read(&[b"SELECT", number.to_string().as_bytes()])) {
                    Err(Stop::Refused(_)) if keys == 0 => false,
                    selected => selected.map(|_| true)?,
                };
            let samples =
                if keys == 0 { Vec::new() } else { self.for_each_master(|it| it.compare_values(database))? };
            let is_sample = samples.iter().any(|(_, is_complete)| !is_complete);
            let sample = is_sample.then(|| samples.iter().map(|(count, _)| count).sum::<u64>());
            // The numbers also count keys that have expired, so they only decide if the names cannot.
            if keys == 0 || sample.is_some() {
                self.compare_count(database, keys)?;
            }
            if is_selected && !self.find_additional_keys(database)? && sample.is_none() {
                self.compare_count(database, keys)?;
            }
            (compared, total) = (compared + sample.unwrap_or(keys).min(keys), total + keys);
        }
        for part in self.target.parts() {
            self.compare_functions(part, infos)?;
        }
        // `--follow` reports indexes, except in builds up to 06f8c339.
        if let Some(count @ 1..) = self.source().count_search_indexes()? {
            self.report.omit(&format!("search indexes: the source has {count}"));
        }
        Ok(format!("compared {compared} of {}", number_of_keys(total)))
    }

    /// The database of the cluster with this number. If there is none, reports its keys.
    fn database(&mut self, number: u64, keys: u64) -> Option<u8> {
        let database = self.target.database(number);
        database.as_ref().err().filter(|_| keys > 0).inspect(|reason| self.report.skip(reason, keys, None));
        database.ok()
    }

    /// The number of keys that the cluster has copied into a database.
    fn count_keys(&mut self, database: u8) -> Result<u64, Failure> {
        let mut count = 0;
        for part in self.target.parts() {
            match self.target.run_on(part, database, &[b"DBSIZE"])? {
                Reply::Integer(keys) => count += keys.unsigned_abs(),
                other => return Err(self.target.unexpected(&other)),
            }
        }
        let of_import = if database == 0 { 1 + on_all_marks(self.target, b"EXISTS")? } else { 0 };
        Ok(count.saturating_sub(of_import))
    }

    fn compare_count(&mut self, database: u8, expected: u64) -> Result<(), Failure> {
        let found = self.count_keys(database)?;
        if found != expected {
            let expected = number_of_keys(expected);
            self.report.omit(&format!(
                "database {database} has {expected} in the source, and {found} in the cluster"
            ));
        }
        Ok(())
    }

    /// Compares the keys of a master with their copies. Returns their number, and whether these were all.
    fn compare_values(&mut self, database: u8) -> Result<(u64, bool), Stop> {
        let masters = self.sources.len() as u64;
        let (mut cursor, mut count, mut total_bytes) = (Some(b"0".to_vec()), 0, 0);
        while let Some(position) = cursor {
            if !self.is_complete && (count >= SAMPLE_KEYS / masters || total_bytes >= SAMPLE_BYTES / masters)
            {
                return Ok((count, false));
            }
            let scanned = self.read(&[b"SCAN", &position, b"COUNT", GROUP_LENGTH])?;
            let (next, keys) = scan_page(scanned).map_err(|reply| self.source().unexpected(&reply))?;
            let sizes = self.source().run(&for_each(&[b"MEMORY", b"USAGE"], &keys))?;
            (cursor, count) = (next, count + keys.len() as u64);
            let (mut group, mut group_bytes) = (Vec::new(), 0);
            for (key, size) in keys.into_iter().zip(sizes) {
                // Without permission for MEMORY, all values count as small.
                let bytes = if let Reply::Integer(bytes) = size { bytes.unsigned_abs() } else { 0 };
                if bytes > VALUE_BYTES_MAX {
                    self.compare_length(database, &key)?;
                    continue;
                }
                group.push(key);
                (group_bytes, total_bytes) = (group_bytes + bytes, total_bytes + bytes);
                if group_bytes >= VALUE_BYTES_MAX {
                    self.compare_group(database, &std::mem::take(&mut group))?;
                    group_bytes = 0;
                }
            }
            self.compare_group(database, &group)?;
            show_progress(&format!("comparing database {database}: {}", number_of_keys(count)));
        }
        Ok((count, true))
    }

    /// The expiry times of keys of the source. `now` is its Unix time in milliseconds.
    fn expiry_times(&mut self, keys: &[Vec<u8>], now: u64) -> Result<Vec<Option<u64>>, Stop> {
        let times = self.source().run(&for_each(&[b"PEXPIRETIME"], keys))?;
        if !times.iter().any(Reply::is_error) {
            return Ok(times.iter().map(to_time).collect());
        }
        // Redis has that command from version 7 on.
        let ttls = self.read_all(&for_each(&[b"PTTL"], keys))?;
        Ok(ttls.iter().map(|ttl| to_time(ttl).map(|ttl| now.saturating_add(ttl))).collect())
    }

    /// Compares the values and expiry times of keys.
    fn compare_group(&mut self, database: u8, keys: &[Vec<u8>]) -> Result<(), Stop> {
        self.extend_pauses()?;
        let before = self.source().time()?;
        let times = self.expiry_times(keys, before)?;
        let payloads = self.read_all(&for_each(&[b"DUMP"], keys))?;
        let now = self.source().time()?;
        let copied_times = self.target.run_all(database, &for_each(&[b"PEXPIRETIME"], keys))?;
        let copies = self.target.run_all(database, &for_each(&[b"DUMP"], keys))?;
        for (at, key) in keys.iter().enumerate() {
            let difference = match (&payloads[at], &copies[at]) {
                // The key has expired since SCAN.
                (Reply::Nil, _) => None,
                (Reply::Bulk(payload), Reply::Bulk(copy)) => {
                    match (Content::read(payload), Content::read(copy)) {
                        (Err(reason), _) | (_, Err(reason)) => Some(reason),
                        (Ok(value), Ok(copy)) if !value.equals(&copy, now) => Some(OTHER_VALUE.to_owned()),
                        _ if is_same_expiry(times[at], to_time(&copied_times[at])) => None,
                        _ => Some("the cluster has another expiry time".to_owned()),
                    }
                }
                (_, Reply::Nil) => Some(MISSING.to_owned()),
                (_, Reply::Error(error)) => {
                    Some(format!("they cannot be compared: {}", String::from_utf8_lossy(error)))
                }
                (other, _) => return Err(self.source().unexpected(other).into()),
            };
            difference.into_iter().for_each(|reason| self.report.skip(&reason, 1, Some(key)));
        }
        Ok(())
    }

    /// Compares the type, the length and the expiry time of a large value.
    fn compare_length(&mut self, database: u8, key: &[u8]) -> Result<(), Stop> {
        let now = self.source().time()?;
        let time = self.expiry_times(&[key.to_vec()], now)?[0];
        let kind = self.read(&[b"TYPE", key])?.text().unwrap_or_default();
        let command = LENGTH_COMMANDS.iter().find(|(name, _)| *name == kind).map(|(_, command)| *command);
        let is_equal = match command {
            Some(command) => {
                let copied_time = to_time(&self.target.run(database, &[b"PEXPIRETIME", key])?);
                is_same_expiry(time, copied_time)
                    && self.read(&[command, key])? == self.target.run(database, &[command, key])?
            }
            None => false,
        };
        if !is_equal && !has_expired(time, self.source().time()?) {
            self.report.skip(OTHER_VALUE, 1, Some(key));
        }
        Ok(())
    }

    /// Reports the keys that only the cluster has. Returns whether all keys were checked.
    fn find_additional_keys(&mut self, database: u8) -> Result<bool, Stop> {
        let (parts, mut is_complete) = (self.target.parts(), true);
        for part in &parts {
            is_complete &= self.find_additional_keys_in(*part, database, SAMPLE_KEYS / parts.len() as u64)?;
        }
        Ok(is_complete)
    }

    /// The same for one part. `sample` is its share of the sample.
    fn find_additional_keys_in(&mut self, part: Part, database: u8, sample: u64) -> Result<bool, Stop> {
        let (mut cursor, mut count) = (Some(b"0".to_vec()), 0);
        while let Some(position) = cursor {
            if !self.is_complete && count >= sample {
                return Ok(false);
            }
            let scanned =
                self.target.run_on(part, database, &[b"SCAN", &position[..], b"COUNT", GROUP_LENGTH])?;
            let (next, mut keys) = scan_page(scanned).map_err(|reply| self.target.unexpected(&reply))?;
            (cursor, count) = (next, count + keys.len() as u64);
            keys.retain(|key| database != 0 || !key.starts_with(PROGRESS_KEY));
            self.for_each_master(|it| it.remove_existing(&mut keys))?;
            let times = self.target.run_all_or_fail(database, &for_each(&[b"PEXPIRETIME"], &keys))?;
            let now = self.source().time()?;
            for (key, _) in keys.iter().zip(times).filter(|(_, time)| !has_expired(to_time(time), now)) {
                self.report.skip("only the cluster has this key", 1, Some(key));
            }
            self.extend_pauses()?;
        }
        Ok(true)
    }

    /// Removes those of `keys` that a master has.
    fn remove_existing(&mut self, keys: &mut Words) -> Result<(), Stop> {
        let replies = self.source().run(&for_each(&[b"EXISTS"], keys))?;
        // In a Redis Cluster, the other masters redirect.
        if let Some(error) = replies.iter().filter_map(Reply::error).find(|it| !ErrorKind::Moved.matches(it))
        {
            return Err(Stop::Refused(error.to_vec()));
        }
        let mut replies = replies.into_iter();
        keys.retain(|_| replies.next() != Some(Reply::Integer(1)));
        Ok(())
    }

    /// Compares the code of the libraries, or only their number if the source does not show it. `infos` are
    /// the replies of its masters to INFO.
    fn compare_functions(&mut self, part: Part, infos: &[&str]) -> Result<(), Failure> {
        let listed = self.target.run_on(part, 0, &[&b"FUNCTION"[..], b"LIST", b"WITHCODE"])?;
        let copies = library_codes(&listed).ok_or_else(|| self.target.unexpected(&listed))?;
        let mut libraries = Vec::new();
        for source in &mut *self.sources {
            let listed = source.request(&[b"FUNCTION", b"LIST", b"WITHCODE"])?;
            if listed.is_error() {
                // Redis has functions from version 7 on.
                let counts = infos.iter().filter_map(|info| field(info, "number_of_libraries")?.parse().ok());
                let (expected, found) = (counts.max().unwrap_or(0), copies.len());
                if expected != found {
                    let text =
                        format!("functions: {expected} libraries in the source, and {found} in the cluster");
                    self.report.omit(&text);
                }
                return Ok(());
            }
            libraries.extend(library_codes(&listed).ok_or_else(|| source.unexpected(&listed))?);
        }
        for (one, other, side) in [(&libraries, &copies, "source"), (&copies, &libraries, "cluster")] {
            for code in one.iter().filter(|code| !other.contains(code)) {
                // The first line contains the name.
                let line = short_name(code.split(|byte| *byte == b'\n').next().unwrap_or_default());
                self.report.omit(&format!("functions: only the {side} has this code of {line:?}"));
            }
        }
        Ok(())
    }
}
