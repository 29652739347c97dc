//! `quorate backup`: copies the data of a running cluster to a file.
//!
//! The node takes a snapshot, as it does anyway to shorten its log, and this command copies it chunk by
//! chunk; see `src/group/disk/backup.rs`. Every block is checked on its way into the file.

use std::fmt::Display;
use std::fs::{
    File, OpenOptions, {self},
};
use std::io::{
    Read, Write, {self},
};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use clap::{Arg, ArgMatches, Command};
use log::LevelFilter;
use quorate_base::time::{Instant, Span};
use quorate_client::{Access, AccessOptions, Client, Reply, default_addresses, parse_addresses};
use quorate_console::arguments::{self, operand, option, required, switch, value};
use quorate_console::{Failure, parse_duration, show_bytes, show_progress, start_log, stdout_is_terminal};
use quorate_net::Address;
use quorate_runtime::{Clock, arbitrary_seed};
use quorate_storage::snapshot::{SnapshotStream, StreamError};
use quorate_store::shards::Shard;
use quorate_wire::resp::errors::{ErrorKind, REMOVED};

use crate::backup_reports::Reporter;
use crate::place::Place;
use crate::s3::Upload;
use crate::{archive, shards, snapshot, termination};

const DESCRIPTION: &str = "\
FILE is replaced when the backup is complete and verified. Until then, the data is in a file \
FILE.NUMBER.unfinished, which remains if this command is killed. With - the backup goes to stdout. Clients \
can read and write meanwhile. The backup contains all writes that were confirmed before it started. Any \
node can be used; followers have less other work than the leader. To restore the backup, use 'quorate \
restore'.

If the node belongs to a shard, all shards are backed up, and FILE is a directory with a file for each.

With --follow, FILE is a directory: an archive, from which the data of any time can be restored. The \
command runs until it is ended, and continues the archive when it is started again. --connect can then have \
several addresses, separated by commas; if a node fails, the next one is used. An archive has only one \
shard.

The cluster records each verified backup. Use --alert-after for backups that run regularly: from then on, \
monitoring shows it if there was none for that time. 'quorate cli RAFT.BACKUP ALERT OFF' ends that.

FILE can be s3://BUCKET/KEY. The variables for that are AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, \
AWS_SESSION_TOKEN, AWS_REGION, AWS_ENDPOINT_URL and AWS_CA_BUNDLE; docs/backups.md has those for roles.";

const NOTES: &str = "\
Exit codes: 0 success, 64 invalid arguments, 65 damaged data, 74 any other error";

/// The command line.
pub fn command() -> Command {
    let keep = "with --follow: how far back a restore can go, such as 36h or 4weeks (default: 7days)";
    let alert = "let monitoring alert when the last verified backup is older than this, such as 26h";
    arguments::command("backup", "copy all data and users of a running cluster to a file")
        .before_help(DESCRIPTION)
        .arg(operand("file", "FILE", "the backup").required(true))
        .arg(switch("follow", "copy all later writes, too"))
        .arg(option("keep", "DURATION", keep).value_parser(retention).requires("follow"))
        .arg(option("alert-after", "DURATION", alert).value_parser(|it: &str| duration("--alert-after", it)))
        .arg(switch("one-shard", "back up only the shard of the node, to a single file"))
        .arg(node_option())
        .args(AccessOptions::arguments())
        .after_help(NOTES)
}

/// The default of `--keep`, in milliseconds.
const KEEP_DEFAULT: u64 = 7 * 24 * 3_600_000;

/// Parses `--keep`. Returns milliseconds.
fn retention(text: &str) -> Result<u64, String> {
    duration("--keep", text)
}

/// Parses the value of an option. Returns milliseconds.
fn duration(option: &str, text: &str) -> Result<u64, String> {
    // Minutes instead of months would delete the archive.
    let is_unclear =
        text.split(|letter: char| !letter.is_alphabetic()).any(|unit| unit.eq_ignore_ascii_case("m"));
    let duration = parse_duration(&text.to_lowercase()).filter(|it| it.as_secs() > 0 && !is_unclear);
    duration.and_then(|duration| i64::try_from(duration.as_millis()).ok()).map(i64::unsigned_abs).ok_or_else(
        || format!("{option} is {text:?}, must be a duration such as 90min, 36h, 7days or 3months"),
    )
}

/// The option `--connect` with one address.
pub(super) fn node_option() -> Arg {
    let help = "the node: unix:PATH, tcp:HOST:PORT or tls:HOST:PORT; or set QUORATE_CONNECT (default: \
                tcp:127.0.0.1:6379)";
    option("connect", "ADDRESS", help)
}

/// The value of [`node_option`], or its default.
pub(super) fn node_address(matches: &ArgMatches) -> Result<Address, String> {
    let text = matches.get_one::<String>("connect");
    text.map_or_else(|| default_addresses().map(|all| all[0].clone()), |text| text.parse())
}

/// The default addresses after the first one, if the backup may come from them instead. With `--one-shard`,
/// it may not: they can belong to other shards, whose data would replace the backup of this one.
fn spare_addresses(matches: &ArgMatches) -> Result<Vec<Address>, String> {
    if matches.contains_id("connect") || matches.get_flag("one-shard") {
        return Ok(Vec::new());
    }
    Ok(default_addresses()?.split_off(1))
}

/// The first node that serves, so that one dead node stops no regular backup. Without one, `first`, whose
/// error is then reported. Each address has its own credentials, so a spare one cannot make `first` fail.
fn choose_node(
    first: Address,
    spares: Vec<Address>,
    options: &AccessOptions,
) -> Result<(Address, Access), Failure> {
    let serves = |address: &Address, access: &Access| {
        let client = Client::connect(address, access, Some(TIMEOUT));
        client.and_then(|mut client| latest_index(&mut client)).is_ok()
    };

    let access = options.read([&first])?;
    if spares.is_empty() || serves(&first, &access) {
        return Ok((first, access));
    }

    let serving = spares.into_iter().find_map(|address| {
        let access = options.read([&address]).ok()?;
        serves(&address, &access).then_some((address, access))
    });
    Ok(serving.unwrap_or((first, access)))
}

/// How long the node may take to reply.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// The interval between two attempts of a request, and between two checks whether the node has completed its
/// snapshot.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// How long a request is repeated if it is rejected temporarily. An election usually takes less time.
const RETRY_TIME_MAX: Span = Span::milliseconds(10_000);

/// Runs the command.
pub fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let file: String = required(matches, "file");
    termination::end_on_signals()?;
    if matches.get_flag("follow") {
        return follow(&file, matches);
    }
    let place = Place::parse_target(&file);
    let usage = |message| Failure::usage_of("backup", message);
    let first = node_address(matches).map_err(usage)?;
    let spares = spare_addresses(matches).map_err(usage)?;
    if file == STDOUT && stdout_is_terminal() {
        return Err(Failure::usage_of("backup", "a backup cannot be shown on a terminal"));
    }
    let alert_after = value(matches, "alert-after");
    let place = match place {
        // The settings for S3 may be wrong from the first night on, and that must raise the alert.
        Err(failure) if alert_after.is_none() => return Err(failure),
        place => place,
    };

    let (address, access) = choose_node(first, spares, &AccessOptions::of(matches))?;
    let reporter = Reporter { access: access.clone(), alert_after };
    show_note(reporter.expect_backups(&address));

    let place = place?;
    let begun = Download::of_node(&address, &access);
    show_progress("");
    let (shard, download) = begun.map_err(|it| prefixed(&format!("cannot back up {address}"), it))?;
    let name = match shard {
        Some(shard) if matches.get_flag("one-shard") => format!("only {}", shards::describe(&shard)),
        Some(_) if file == STDOUT => {
            let text = "the cluster has shards, so the backup is a directory. Name one, or use --one-shard";
            return Err(Failure::usage_of("backup", text));
        }
        Some(shard) => {
            return back_up_shards(&place, (shard, download), &address, &reporter);
        }
        None => address.to_string(),
    };
    let (index, bytes) = (download.snapshot.index(), download.snapshot.bytes);
    let mut output = Output::create(&place).map_err(|error| cannot_write(&file, &error))?;
    let copied = download.copy_to(&mut output, &file);
    let stored = copied.and_then(|()| output.complete().map_err(|error| cannot_write(&file, &error)));
    show_progress("");
    if let Err(Failure { code, message }) = stored {
        output.discard();
        return Err(Failure { code, message: format!("the backup of {address} has failed: {message}") });
    }

    show_note(reporter.record_backup(&address, bytes.unsigned_abs()));
    eprintln!("backed up {name}: {bytes} bytes, verified, with all log entries up to {index}");
    Ok(ExitCode::SUCCESS)
}

/// Backs up all shards, and reports that to each. `first` comes from the node at `address`.
fn back_up_shards(
    place: &Place,
    first: (Shard, Download),
    address: &Address,
    reporter: &Reporter,
) -> Result<ExitCode, Failure> {
    let mut sources = Vec::new();
    let copied = shards::back_up(place, || {
        let downloads = shards::begin_all(first, address, &reporter.access)?;
        for (_, download) in downloads.values() {
            sources.push((download.node.clone(), download.bytes().unsigned_abs()));
        }
        Ok(downloads)
    });
    show_progress("");

    // The first shard has got this report before the backup began.
    for (node, _) in sources.iter().filter(|(node, _)| node != address) {
        show_note(reporter.expect_backups(node));
    }

    let summary = copied?;
    for (node, bytes) in &sources {
        show_note(reporter.record_backup(node, *bytes));
    }
    eprintln!("backed up {summary}");
    Ok(ExitCode::SUCCESS)
}

/// Says that a report has failed. The backup itself is not affected.
fn show_note(reported: Result<(), String>) {
    show_progress("");
    if let Err(note) = reported {
        eprintln!("note: {note}");
    }
}

/// `quorate backup --follow`, which only ends with an error.
fn follow(directory: &str, matches: &ArgMatches) -> Result<ExitCode, Failure> {
    Place::check_target(directory)?;
    let usage = |message| Failure::usage_of("backup", message);
    if directory == STDOUT || Path::new(directory).is_file() {
        return Err(usage(format!("--follow needs a directory, but {directory} is none")));
    }
    let text = matches.get_one::<String>("connect");
    let addresses = text.map_or_else(default_addresses, |text| parse_addresses(text)).map_err(usage)?;
    let access = AccessOptions::of(matches).read(&addresses)?;
    let keep = value(matches, "keep").unwrap_or(KEEP_DEFAULT);
    start_log("backup", LevelFilter::Info)?;
    let reporter = Reporter { access: access.clone(), alert_after: value(matches, "alert-after") };
    let failure = match Place::parse(directory) {
        Ok(place) => archive::follow(&place, keep, &addresses, reporter),
        Err(failure) => failure,
    };
    archive::report_failure(&addresses, &access);
    Err(failure)
}

/// The name that stands for stdout.
pub(super) const STDOUT: &str = "-";

pub(super) fn cannot_write(file: impl Display, error: &io::Error) -> Failure {
    Failure::io(format!("cannot write {file}: {error}"))
}

fn received_failure(error: StreamError) -> Failure {
    match error {
        StreamError::Failed(error) => Failure::io(error.to_string()),
        other => Failure::damaged(format!("the received data is {other}")),
    }
}

/// Reads a whole snapshot and verifies it. `source` is a [`Tee`], which also writes it to the output.
fn copy(source: impl Read) -> Result<(), Failure> {
    let (mut stream, mut block) = (SnapshotStream::open(source).map_err(received_failure)?, Vec::new());
    while stream.next_block(&mut block).map_err(received_failure)? {}
    Ok(())
}

/// Puts a text before the message of a failure.
pub(super) fn prefixed(text: &str, Failure { code, message }: Failure) -> Failure {
    Failure { code, message: format!("{text}: {message}") }
}

/// The last log entry that the leader has applied.
pub(super) fn latest_index(client: &mut Client) -> io::Result<u64> {
    let Reply::Integer(index) = request::<u64>(client, &[])? else { return Err(invalid_reply()) };
    Ok(index.unsigned_abs())
}

/// A snapshot on a node.
#[derive(Clone, Copy)]
pub(super) struct Snapshot {
    /// The index and the term of its last log entry.
    last: (i64, i64),
    bytes: i64,
}

impl Snapshot {
    /// A snapshot that includes this index. `None`: the node is taking one.
    pub(super) fn find(client: &mut Client, index: u64) -> io::Result<Option<Snapshot>> {
        match request(client, &[index])? {
            Reply::Nil => Ok(None),
            Reply::Array(numbers) => match numbers[..] {
                [Reply::Integer(index), Reply::Integer(term), Reply::Integer(bytes)] => {
                    Ok(Some(Snapshot { last: (index, term), bytes }))
                }
                _ => Err(invalid_reply()),
            },
            _ => Err(invalid_reply()),
        }
    }

    /// The last log entry that it includes.
    pub(super) fn index(self) -> u64 {
        self.last.0.unsigned_abs()
    }
}

/// A snapshot that is being copied from a node.
pub(super) struct Download {
    node: Address,
    client: Client,
    snapshot: Snapshot,
    /// The offset of the next chunk.
    offset: usize,
    /// The last chunk that was received.
    chunk: Vec<u8>,
    /// How many bytes of the chunk were passed on.
    consumed: usize,
    /// Whether further chunks are appended to `chunk`, because they will be read again.
    is_peeking: bool,
}

impl Download {
    /// Waits until the node has a snapshot that includes all writes confirmed so far. Also returns the state
    /// of its shard.
    pub(super) fn of_node(address: &Address, access: &Access) -> Result<(Option<Shard>, Download), Failure> {
        let begun = Client::connect(address, access, Some(TIMEOUT));
        let begun = begun.and_then(|client| Download::begin(address, client));
        let mut download = begun.map_err(|error| Failure::io(error.to_string()))?;
        Ok((download.read_shard()?, download))
    }

    fn begin(node: &Address, mut client: Client) -> io::Result<Download> {
        let index = latest_index(&mut client)?;
        loop {
            if let Some(snapshot) = Snapshot::find(&mut client, index)? {
                return Ok(Download::new(node.clone(), client, snapshot));
            }
            show_progress("the node is taking a snapshot");
            thread::sleep(RETRY_INTERVAL);
        }
    }

    pub(super) fn new(node: Address, client: Client, snapshot: Snapshot) -> Download {
        Download { node, client, snapshot, offset: 0, chunk: Vec::new(), consumed: 0, is_peeking: false }
    }

    /// The size of the snapshot.
    pub(super) fn bytes(&self) -> i64 {
        self.snapshot.bytes
    }

    /// Returns the state of the shard in the snapshot. Reading then begins again.
    pub(super) fn read_shard(&mut self) -> Result<Option<Shard>, Failure> {
        self.is_peeking = true;
        let found = SnapshotStream::open(&mut *self).and_then(|mut stream| {
            stream.next_block(&mut Vec::new())?;
            snapshot::read_shard(&mut stream)
        });
        (self.is_peeking, self.consumed) = (false, 0);
        found.map_err(received_failure)
    }

    /// Copies the snapshot to a file, which does not get its name yet.
    pub(super) fn copy_unnamed(self, file: &Place) -> Result<Output, Failure> {
        let mut output = Output::create(file).map_err(|error| cannot_write(file, &error))?;
        let copied = self.copy_to(&mut output, &file.to_string());
        show_progress("");
        let synced = copied.and_then(|()| output.sync().map_err(|error| cannot_write(file, &error)));
        synced.inspect_err(|_| output.discard())?;
        Ok(output)
    }

    /// Prevents for a minute that the node deletes the snapshot.
    pub(super) fn keep(&mut self) -> io::Result<()> {
        let (index, term) = self.snapshot.last;
        request(&mut self.client, &[index, term, 0]).map(drop)
    }

    /// Writes the snapshot to an output with the name `file`, and verifies it on the way.
    pub(super) fn copy_to(self, output: &mut Output, file: &str) -> Result<(), Failure> {
        if let (Output::S3(upload), Ok(bytes)) = (&mut *output, self.snapshot.bytes.try_into()) {
            upload.plan_for(bytes);
        }
        copy(Tee { input: self, output, file })
    }
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.consumed == self.chunk.len() {
            let offset = i64::try_from(self.offset).map_err(io::Error::other)?;
            let Snapshot { last: (index, term), bytes } = self.snapshot;
            let reply = request(&mut self.client, &[index, term, offset])?;
            let Reply::Bulk(chunk) = reply else { return Err(invalid_reply()) };
            self.offset += chunk.len();
            if self.is_peeking {
                self.chunk.extend(chunk);
            } else {
                (self.chunk, self.consumed) = (chunk, 0);
            }
            show_progress(&format!("{} of {} MB", self.offset / 1_000_000, bytes / 1_000_000));
        }
        let count = buffer.len().min(self.chunk.len() - self.consumed);
        buffer[..count].copy_from_slice(&self.chunk[self.consumed..][..count]);
        self.consumed += count;
        Ok(count)
    }
}

/// Whether to repeat a request after this error. `now` is the time since the first attempt.
fn may_repeat(now: Instant, error: &[u8]) -> bool {
    // The error of a removed node also begins with CLUSTERDOWN, but it is permanent.
    let is_removed = error == REMOVED.as_bytes();
    let is_temporary = !is_removed && ErrorKind::of(error).is_some_and(ErrorKind::is_temporary);
    is_temporary && now < Instant(0) + RETRY_TIME_MAX
}

/// Sends `RAFT.BACKUP` with these arguments. Repeats it for some time if the node is busy or has no leader.
pub(super) fn request<A: ToString>(client: &mut Client, arguments: &[A]) -> io::Result<Reply> {
    let words = std::iter::once("RAFT.BACKUP".to_owned()).chain(arguments.iter().map(A::to_string));
    let words: Vec<String> = words.collect();
    let clock = Clock::start();
    loop {
        match client.request(&words)? {
            Reply::Error(error) if may_repeat(clock.now(), &error) => {
                show_progress("the node is busy or has no leader; trying again");
                thread::sleep(RETRY_INTERVAL);
            }
            Reply::Error(error) => {
                return Err(io::Error::other(String::from_utf8_lossy(&error).into_owned()));
            }
            reply => return Ok(reply),
        }
    }
}

pub(super) fn invalid_reply() -> io::Error {
    io::Error::other("the reply of the node is invalid; does it have the same version as this program?")
}

/// Writes everything that is read from `input` to `output`.
struct Tee<'a, R> {
    input: R,
    output: &'a mut Output,
    /// The name of the output, for errors.
    file: &'a str,
}

impl<R: Read> Read for Tee<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(buffer)?;
        let written = self.output.write(&buffer[..count]);
        written.map_err(|error| io::Error::other(cannot_write(self.file, &error).message))?;
        Ok(count)
    }
}

/// Where symbolic links lead, also if nothing is there yet. A link in `/proc` remains, because it stands for
/// an open file, as with `/dev/stdout`.
pub(super) fn follow_links(path: &Path) -> io::Result<PathBuf> {
    // This fails for a circle, and for a link that the kernel does not let this user follow.
    path.try_exists()?;
    // With a slash at its end, the name would not be that of the link.
    let link = path.components().as_path();
    let folder = link.parent().unwrap_or(link);
    if !link.is_symlink() || folder.canonicalize().is_ok_and(|folder| folder.starts_with("/proc")) {
        return Ok(path.to_owned());
    }
    follow_links(&folder.join(link.read_link()?))
}

/// Where the backup goes.
pub(super) enum Output {
    Stdout,
    /// A device or a pipe.
    Special(File),
    /// A file with a temporary name, and its final name.
    File(File, PathBuf, PathBuf),
    S3(Upload),
}

impl Output {
    /// Opens the output. A new file has a temporary name until [`Output::complete`].
    pub(super) fn create(place: &Place) -> io::Result<Output> {
        let path = match place {
            Place::S3(object) => return Upload::new(object.clone()).map(Output::S3),
            Place::Local(path) if path.as_os_str() == STDOUT => return Ok(Output::Stdout),
            Place::Local(path) => follow_links(path)?,
        };
        if path.symlink_metadata().is_ok_and(|metadata| !metadata.is_file()) {
            return OpenOptions::new().write(true).append(path.is_file()).open(path).map(Output::Special);
        }
        // Another backup to the same file may be running, so each has its own temporary file.
        let unfinished = path.with_added_extension(format!("{}.unfinished", arbitrary_seed()));
        // The backup contains the data of all users, and hashes of their passwords.
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&unfinished)?;
        Ok(Output::File(file, unfinished, path))
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Output::Special(file) | Output::File(file, ..) => file.write_all(bytes),
            Output::S3(upload) => upload.write(bytes),
            Output::Stdout => match show_bytes(bytes) {
                Ok(true) => Ok(()),
                Ok(false) => Err(io::ErrorKind::BrokenPipe.into()),
                Err(failure) => Err(io::Error::other(failure.message)),
            },
        }
    }

    /// Makes the content durable, so that [`Output::complete`] takes little time.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        match self {
            Output::File(file, ..) => file.sync_all(),
            Output::S3(upload) => upload.flush(),
            Output::Stdout | Output::Special(_) => Ok(()),
        }
    }

    /// Makes the backup durable and gives it its name.
    pub(super) fn complete(&mut self) -> io::Result<()> {
        let (file, unfinished, path) = match self {
            Output::File(file, unfinished, path) => (file, &*unfinished, &*path),
            Output::S3(upload) => return upload.complete(),
            Output::Stdout | Output::Special(_) => return Ok(()),
        };
        file.sync_all()?;
        fs::rename(unfinished, path)?;
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
        File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
    }

    /// Deletes an incomplete backup.
    pub(super) fn discard(&self) {
        match self {
            // The command already reports why the backup has failed.
            Output::File(_, unfinished, _) => drop(fs::remove_file(unfinished)),
            Output::S3(upload) => upload.abort(),
            Output::Stdout | Output::Special(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_wire::resp::errors::NO_LEADER;

    use super::*;

    #[test]
    fn requests_are_repeated_for_some_seconds_and_never_after_the_removal_of_the_node() {
        let second = |number: u64| Instant(0) + Span::milliseconds(number * 1_000);
        assert!(may_repeat(second(2), NO_LEADER.as_bytes()));
        assert!(!may_repeat(second(12), NO_LEADER.as_bytes()));
        assert!(!may_repeat(second(0), REMOVED.as_bytes()));
        assert!(!may_repeat(second(0), b"NOPERM this user has no permissions"));
    }

    #[test]
    fn the_retention_time_needs_a_clear_unit() {
        for text in ["2d", "2 Days", "48h", "1day 1440min"] {
            assert_eq!(retention(text), Ok(2 * 24 * 3_600_000), "{text}");
        }
        for text in ["", "7", "0", "0s", "3m", "3M", "1h 3m", "-1d", "for ever"] {
            assert!(retention(text).is_err(), "{text}");
        }
    }

    #[test]
    fn simultaneous_backups_to_the_same_file_do_not_damage_each_other() {
        let directory = std::env::temp_dir().join(format!("quorate-backups-{}", std::process::id()));
        fs::create_dir(&directory).expect("a new directory");
        let path = directory.join("copy");
        let create = || Output::create(&Place::Local(path.clone())).expect("a new file");
        let (mut first, mut second) = (create(), create());
        first.write(b"first").expect("the file is open");
        second.write(b"second").expect("the file is open");
        second.complete().expect("the file can be renamed");
        first.write(b"first").expect("the file is open");
        assert_eq!(fs::read(&path).expect("the second backup"), b"second");
        first.discard();
        assert_eq!(fs::read_dir(&directory).expect("the directory").count(), 1, "only the backup is left");
        fs::remove_dir_all(&directory).expect("it can be removed");
    }
}
