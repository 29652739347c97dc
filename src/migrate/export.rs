//! `quorate export`: writes all keys to an RDB file that Redis or Valkey loads.
//!
//! The keys come from a snapshot, like those of a backup, so the file contains the data at one point in time.
//! Each block of the snapshot is converted when it arrives. The snapshots of shards take turns.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::{ArgMatches, Command};
use quorate_base::limits::SNAPSHOT_BLOCK_BYTES;
use quorate_client::AccessOptions;
use quorate_commands::visit;
use quorate_console::arguments::{self, operand, option, required, switch, value};
use quorate_console::{EXIT_FAILED, Failure, show_progress, stdout_is_terminal};
use quorate_rdb::{AmbiguousKeys, FileWriter, ListpackForm, Part, depends_on_form, file_writer_with};
use quorate_store::scripts::Scripts;
use quorate_store::shards::{Shard, SlotSet};
use quorate_store::{KeyReader, Store};

use super::archive;
use super::backup::{Download, Output, STDOUT, cannot_write, node_address, node_option, prefixed};
use super::import::Report;
use super::place::Place;
use super::shards::{self, ShardFiles};
use super::snapshot::Backup;

const DESCRIPTION: &str = "\
The file contains all databases and functions of a running cluster at one point in time, or those of a \
backup. Clients can read and write meanwhile. Redis loads the file when it starts with it as dump.rdb in \
its directory, and without append-only files. FILE is replaced when the export is complete. With - the \
file goes to stdout.

The keys of all shards go to one file, each shard with its own point in time.";

const NOTES: &str = "\
Exit codes: 0 success, 1 some keys could not be exported, or the archive lacks the requested time, \
64 invalid arguments, 65 damaged data, 74 any other error";

/// The command line.
pub fn command() -> Command {
    let redis = "the version of Redis that loads the file. Fields that expire need 7.4, XADD IDMP 8.6";
    let valkey = "the version of Valkey that loads the file. Hashes with fields that expire need 9.0";
    let backup = "export this file, directory or archive of 'quorate backup' instead of a running cluster";
    arguments::command("export", "write all keys to an RDB file that Redis or Valkey loads")
        .before_help(DESCRIPTION)
        .arg(operand("file", "FILE", "the RDB file").required(true))
        .arg(option("redis", "VERSION", redis).value_parser(redis_format).default_value("7.0"))
        .arg(option("valkey", "VERSION", valkey).value_parser(valkey_format).conflicts_with("redis"))
        .arg(option("backup", "FILE", backup).conflicts_with("connect"))
        .args(archive::point_options().map(|option| option.requires("backup").conflicts_with("connect")))
        .arg(switch("one-shard", "export only the shard of the node, the file or the archive"))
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

/// What the server that loads the file reads.
#[derive(Clone, Copy)]
struct Format {
    /// The version of the RDB format.
    version: u16,
    listpacks: ListpackForm,
}

/// The format for a version of Redis.
fn redis_format(redis: &str) -> Result<Format, &'static str> {
    let version = match parse_version(redis) {
        Some((7, ..4)) => 10,
        Some((7, _) | (8, ..6)) => 12,
        Some((8.., _)) => 13,
        _ => return Err("--redis must be 7.0 or 7.4, or a later version"),
    };

    Ok(Format { version, listpacks: ListpackForm::of_server(false, redis).unwrap_or_default() })
}

/// The format for a version of Valkey.
fn valkey_format(valkey: &str) -> Result<Format, &'static str> {
    let version = match parse_version(valkey) {
        Some((7..9, _)) => 10,
        Some((9.., _)) => 80,
        _ => return Err("--valkey must be 7.2 or a later version"),
    };

    Ok(Format { version, listpacks: ListpackForm::of_server(true, valkey).unwrap_or_default() })
}

/// When so many bytes are ready, they are written to the file.
const CHUNK_BYTES: usize = 1 << 20;

/// Runs the command.
pub fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let file: String = required(matches, "file");
    let place = Place::parse_target(&file)?;
    let format: Format = value(matches, "valkey").unwrap_or_else(|| required(matches, "redis"));
    if file == STDOUT && stdout_is_terminal() {
        return Err(Failure::usage_of("export", "an RDB file cannot be shown on a terminal"));
    }
    let is_one_shard = matches.get_flag("one-shard");
    let opened = match value::<String>(matches, "backup") {
        Some(path) => open_backup(&Place::parse(&path)?, matches).map(|snapshots| (path, snapshots)),
        None => open_cluster(matches, is_one_shard),
    };
    show_progress("");
    let (name, snapshots) = opened?;
    let mut output = Output::create(&place).map_err(|error| cannot_write(&file, &error))?;
    let written =
        convert(snapshots, format, |bytes| output.write(bytes).map_err(|error| cannot_write(&file, &error)));
    let written = written.and_then(|converted| {
        output.complete().map_err(|error| cannot_write(&file, &error))?;
        Ok(converted)
    });
    show_progress("");
    let (mut report, states) = written.map_err(|Failure { code, message }| {
        output.discard();
        Failure { code, message: format!("the export of {name} has failed: {message}") }
    })?;
    if let [shard] = &states[..]
        && shard.slots() != SlotSet::all()
    {
        let only = format!("this is only {}", shards::describe(shard));
        if is_one_shard {
            eprintln!("{only}");
        } else {
            report
                .omit(&format!("the keys of the other shards: {only}. If that is intended, add --one-shard"));
        }
    }
    eprintln!("{report}");
    Ok(if report.is_complete() { ExitCode::SUCCESS } else { ExitCode::from(EXIT_FAILED) })
}

/// The snapshots in a file, an archive, or a backup of all shards.
fn open_backup(path: &Place, matches: &ArgMatches) -> Result<Vec<Blocks>, Failure> {
    if let Some(state) = archive::load(path, matches, "export")? {
        eprintln!("{}", state.describe());
        return Ok(vec![blocks_of_store(state.store)]);
    }
    let Some(files) = ShardFiles::find(path) else { return Ok(vec![blocks_of_backup(Backup::open(path)?)]) };
    if matches.get_flag("one-shard") {
        return Err(Failure::usage_of("export", "with --one-shard, name the file of that shard"));
    }
    files.check_slots()?;
    files.places().map(|file| Backup::open(file).map(blocks_of_backup)).collect()
}

/// The address of the node, and the snapshots of its cluster or of all shards.
fn open_cluster(matches: &ArgMatches, is_one_shard: bool) -> Result<(String, Vec<Blocks>), Failure> {
    let address = node_address(matches).map_err(|message| Failure::usage_of("export", message))?;
    let access = AccessOptions::of(matches).read([&address])?;
    let downloads = Download::of_node(&address, &access).and_then(|(shard, download)| {
        let Some(shard) = shard.filter(|_| !is_one_shard) else { return Ok(vec![download]) };
        let all = shards::begin_all((shard, download), &address, &access)?;
        Ok(all.into_values().map(|(_, download)| download).collect())
    });
    let downloads = downloads.map_err(|failure| prefixed(&format!("cannot export {address}"), failure))?;
    let open = |download| Backup::new(download, "the snapshot".to_owned()).map(blocks_of_backup);
    Ok((address.to_string(), downloads.into_iter().map(open).collect::<Result<_, _>>()?))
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

/// Converts snapshots to an RDB file, and passes the file to `write` in chunks. Also returns the states of
/// their shards.
fn convert(
    snapshots: Vec<Blocks>,
    format: Format,
    mut write: impl FnMut(&[u8]) -> Result<(), Failure>,
) -> Result<(Report, Vec<Shard>), Failure> {
    let mut converter = Converter {
        writer: file_writer_with(format.version, format.listpacks),
        report: Report::default(),
        libraries: BTreeMap::new(),
        ambiguous_keys: AmbiguousKeys::default(),
    };
    let mut open: Vec<_> = snapshots.into_iter().map(|blocks| (blocks, KeyReader::default())).collect();
    let (mut block, mut states, mut ended_keys) = (Vec::new(), Vec::new(), 0);
    // A node deletes a snapshot that is not read for a minute, so none waits for the others.
    while !open.is_empty() {
        for (mut next_block, mut reader) in std::mem::take(&mut open) {
            if next_block(&mut block)? {
                converter.add(&block, &mut reader)?;
                open.push((next_block, reader));
            } else {
                states.extend(reader.shard().cloned());
                ended_keys += reader.keys();
            }
        }
        if converter.writer.pending_bytes() >= CHUNK_BYTES {
            write(&converter.writer.take())?;
            let keys = open.iter().map(|(_, reader)| reader.keys()).sum::<u64>() + ended_keys;
            show_progress(&format!("{} of {keys} keys", converter.report.copied));
        }
    }
    write(&converter.writer.finish())?;

    // Also with an option for the version: users may take that for the oldest server that reads the file.
    if let Some(warning) = converter.ambiguous_keys.warning(format.listpacks) {
        show_progress("");
        eprintln!("{warning}");
    }
    Ok((converter.report, states))
}

struct Converter {
    writer: FileWriter,
    report: Report,
    /// The code of the libraries that were written, by name. Each shard has them, but Redis accepts one.
    libraries: BTreeMap<Box<str>, Vec<u8>>,
    ambiguous_keys: AmbiguousKeys,
}

impl Converter {
    /// Converts the next block of a snapshot.
    fn add(&mut self, block: &[u8], reader: &mut KeyReader) -> Result<(), Failure> {
        let Converter { writer, report, libraries, ambiguous_keys } = self;
        let read = reader.read(block, |database, keys, key, entry| {
            let expires_at = entry.expires_at().map(|time| keys.wall_offset().wall(time).0);
            let (database, name) = (database.number(), key.as_bytes());
            let is_ambiguous = Cell::new(false);
            let parts = |give: &mut dyn FnMut(&Part<'_>)| {
                let mut give = |part: &Part<'_>| {
                    is_ambiguous.update(|earlier| earlier || depends_on_form(part));
                    give(part);
                };
                entry.with_value(|value| visit(keys, value, &mut give));
            };

            if writer.key(database, name, expires_at, parts) {
                report.copied += 1;
            } else {
                report.skip("some fields expire, which needs --redis 7.4 or --valkey 9.0", 1, Some(name));
            }
            if is_ambiguous.get() {
                ambiguous_keys.add(database, name);
            }
            if writer.take_omitted_producers() {
                let name = name.escape_ascii();
                report.omit(&format!("what XADD IDMP remembers needs --redis 8.6; it is missing in {name}"));
            }
        });
        read.map_err(|_| Failure::damaged("the data is not valid; is this program as new as the nodes?"))?;
        for name in reader.take_index_names() {
            report.omit_index(&name);
        }
        for (name, library) in reader.take_scripts().iter().flat_map(Scripts::libraries) {
            let written = libraries.entry(name.clone()).or_insert_with(|| {
                writer.function(&library.code);
                library.code.to_vec()
            });
            if written[..] != library.code[..] {
                report.omit(&format!("functions: the shards have different versions of {name:?}"));
            }
        }
        Ok(())
    }
}
