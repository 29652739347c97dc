//! `quorate export`: writes all keys to an RDB file that Redis or Valkey loads.
//!
//! The keys come from a snapshot, like those of a backup, so the file contains the data at one point in time.
//! Each block of the snapshot is converted when it arrives.

use std::path::Path;
use std::process::ExitCode;

use clap::{ArgMatches, Command};
use quorate_base::limits::SNAPSHOT_BLOCK_BYTES;
use quorate_client::{AccessOptions, Client};
use quorate_commands::visit;
use quorate_console::arguments::{self, operand, option, required, value};
use quorate_console::{EXIT_FAILED, Failure, show_progress, stdout_is_terminal};
use quorate_rdb::FileWriter;
use quorate_store::{KeyReader, Store};

use super::archive;
use super::backup::{Download, Output, STDOUT, TIMEOUT, cannot_write, node_address, node_option};
use super::import::Report;
use super::snapshot::Backup;

const DESCRIPTION: &str = "\
The file contains all databases and functions of a running cluster at one point in time, or those of a \
backup. Clients can read and write meanwhile. Redis loads the file when it starts with it as dump.rdb in \
its directory, and without append-only files. FILE is replaced when the export is complete. With - the \
file goes to stdout.";

const NOTES: &str = "\
Exit codes: 0 success, 1 some keys could not be exported, or the archive lacks the requested time, \
64 invalid arguments, 65 damaged data, 74 any other error";

/// The command line.
pub fn command() -> Command {
    let redis = "the version of Redis that loads the file. Fields that expire need 7.4, XADD IDMP 8.6";
    let valkey = "the version of Valkey that loads the file. Hashes with fields that expire need 9.0";
    let backup = "export this file or archive of 'quorate backup' instead of a running cluster";
    arguments::command("export", "write all keys to an RDB file that Redis or Valkey loads")
        .before_help(DESCRIPTION)
        .arg(operand("file", "FILE", "the RDB file").required(true))
        .arg(option("redis", "VERSION", redis).value_parser(format_version).default_value("7.0"))
        .arg(option("valkey", "VERSION", valkey).value_parser(valkey_format_version).conflicts_with("redis"))
        .arg(option("backup", "FILE", backup).conflicts_with("connect"))
        .args(archive::point_options().map(|option| option.requires("backup").conflicts_with("connect")))
        .arg(node_option())
        .args(AccessOptions::arguments())
        .after_help(NOTES)
}

/// The first two numbers of a version such as `8`, `7.4` or `9.1.0`.
fn parse_version(text: &str) -> Option<(u16, u16)> {
    let numbers: Vec<u16> =
        text.trim().split('.').map(|number| number.parse().ok()).collect::<Option<_>>()?;
    Some((*numbers.first()?, numbers.get(1).copied().unwrap_or(0)))
}

/// The version of the format for a version of Redis.
fn format_version(redis: &str) -> Result<u16, &'static str> {
    match parse_version(redis) {
        Some((7, ..4)) => Ok(10),
        Some((7, _) | (8, ..6)) => Ok(12),
        Some((8.., _)) => Ok(13),
        _ => Err("--redis must be 7.0 or 7.4, or a later version"),
    }
}

/// The version of the format for a version of Valkey.
fn valkey_format_version(valkey: &str) -> Result<u16, &'static str> {
    match parse_version(valkey) {
        Some((7..9, _)) => Ok(10),
        Some((9.., _)) => Ok(80),
        _ => Err("--valkey must be 7.2 or a later version"),
    }
}

/// When so many bytes are ready, they are written to the file.
const CHUNK_BYTES: usize = 1 << 20;

/// Runs the command.
pub fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let file: String = required(matches, "file");
    let version: u16 = value(matches, "valkey").unwrap_or_else(|| required(matches, "redis"));
    if file == STDOUT && stdout_is_terminal() {
        return Err(Failure::usage_of("export", "an RDB file cannot be shown on a terminal"));
    }
    let (name, blocks): (String, Blocks) = match value::<String>(matches, "backup") {
        Some(path) => {
            let blocks = match archive::load(Path::new(&path), matches, "export")? {
                Some(state) => {
                    eprintln!("{}", state.describe());
                    blocks_of_store(state.store)
                }
                None => blocks_of_backup(Backup::open(Path::new(&path))?),
            };
            (path, blocks)
        }
        None => {
            let usage = |message| Failure::usage_of("export", message);
            let address = node_address(matches).map_err(usage)?;
            let access = AccessOptions::of(matches).read([&address])?;
            let download = Client::connect(&address, &access, Some(TIMEOUT)).and_then(Download::begin);
            let download = download.map_err(|error| Failure::io(format!("cannot export {address}: {error}")));
            show_progress("");
            (address.to_string(), blocks_of_backup(Backup::new(download?, "the snapshot".to_owned())?))
        }
    };
    let mut output = Output::create(&file).map_err(|error| cannot_write(&file, &error))?;
    let written =
        convert(blocks, version, |bytes| output.write(bytes).map_err(|error| cannot_write(&file, &error)));
    let report = written.and_then(|report| {
        output.complete().map_err(|error| cannot_write(&file, &error))?;
        Ok(report)
    });
    show_progress("");
    let report = report.map_err(|Failure { code, message }| {
        output.discard();
        Failure { code, message: format!("the export of {name} has failed: {message}") }
    })?;
    eprintln!("{report}");
    Ok(if report.is_complete() { ExitCode::SUCCESS } else { ExitCode::from(EXIT_FAILED) })
}

/// Writes the next block of a snapshot to its argument. Returns `false` at the end.
type Blocks = Box<dyn FnMut(&mut Vec<u8>) -> Result<bool, Failure>>;

fn blocks_of_backup(mut backup: Backup) -> Blocks {
    Box::new(move |block| backup.next_block(block))
}

fn blocks_of_store(mut store: Store) -> Blocks {
    store.begin_snapshot(SNAPSHOT_BLOCK_BYTES);
    Box::new(move |block| Ok(store.next_snapshot_block().map(|next| *block = next).is_some()))
}

/// Converts a snapshot to an RDB file, and passes the file to `write` in chunks. `version` is that of the RDB
/// format.
fn convert(
    mut next_block: Blocks,
    version: u16,
    mut write: impl FnMut(&[u8]) -> Result<(), Failure>,
) -> Result<Report, Failure> {
    let (mut reader, mut writer, mut block) = (KeyReader::default(), FileWriter::new(version), Vec::new());
    let mut report = Report::default();
    while next_block(&mut block)? {
        let read = reader.read(&block, |database, keys, key, entry| {
            let expires_at = entry.expires_at().map(|time| keys.wall_offset().wall(time).0);
            let (database, name) = (database.number(), key.as_bytes());
            if writer.key(database, name, expires_at, |give| visit(keys, entry.value(), give)) {
                report.copied += 1;
            } else {
                report.skip("some fields expire, which needs --redis 7.4 or --valkey 9.0", 1, Some(name));
            }
            if writer.take_omitted_producers() {
                let name = name.escape_ascii();
                report.omit(&format!("what XADD IDMP remembers needs --redis 8.6; it is missing in {name}"));
            }
        });
        read.map_err(|_| Failure::damaged("the data is not valid; is this program as new as the nodes?"))?;
        for library in reader.take_scripts().iter().flat_map(|scripts| scripts.libraries().values()) {
            writer.function(&library.code);
        }
        if writer.pending_bytes() >= CHUNK_BYTES {
            write(&writer.take())?;
            show_progress(&format!("{} of {} keys", report.copied, reader.keys()));
        }
    }
    write(&writer.finish())?;
    Ok(report)
}
