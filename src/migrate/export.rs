//! `quorate export`: writes all keys to an RDB file that Redis loads.
//!
//! The keys come from a snapshot, like those of a backup, so the file contains the data at one point in time.
//! Each block of the snapshot is converted when it arrives.

use std::fs::File;
use std::io::{BufReader, Read};
use std::process::ExitCode;

use quorate_client::{AccessOptions, Client, default_addresses};
use quorate_commands::visit;
use quorate_console::{EXIT_FAILED, Failure, show_progress, stdout_is_terminal, wrong_argument};
use quorate_rdb::FileWriter;
use quorate_storage::snapshot::{SnapshotStream, StreamError};
use quorate_store::KeyReader;

use super::backup::{Download, Output, STDOUT, TIMEOUT, cannot_write};
use super::import::Report;

/// The help text.
pub const HELP: &str = "\
quorate export: write all keys to an RDB file that Redis loads

Usage: quorate export [--connect ADDRESS] FILE
       quorate export --backup BACKUP FILE

The file contains all databases and functions of a running cluster at one point in time, or those of
a backup. Clients can read and write meanwhile. Redis loads the file when it starts with it as
dump.rdb in its directory, and without append-only files. FILE is replaced when the export is
complete. With - the file goes to stdout.

Options:
  --redis VERSION    the version of Redis that loads the file: 7.0 or 7.4 (default: 7.0). Hashes
                     with fields that expire need 7.4
  --backup BACKUP    export this file of 'quorate backup' instead of a running cluster
  --connect ADDRESS  the node: unix:PATH, tcp:HOST:PORT or tls:HOST:PORT
                     (default: tcp:127.0.0.1:6379)
  --tls-ca FILE      for tls: addresses: certificates of the trusted CAs
  --tls-cert FILE    certificate of this client, if the node requires one
  --tls-key FILE     private key of --tls-cert
  --user NAME        authenticate as this user (default: 'default', if there is a password)
  --password-file FILE
                     file with the password; or set QUORATE_PASSWORD
  --help             show this text

Exit codes: 0 success, 1 some keys could not be exported, 64 invalid arguments, 65 damaged data,
74 any other error
";

/// When so many bytes are ready, they are written to the file.
const CHUNK_BYTES: usize = 1 << 20;

/// The versions of Redis that can be chosen, and their versions of the format.
const VERSIONS: [(&str, u16); 2] = [("7.0", 10), ("7.4", 12)];

struct ExportOptions {
    file: String,
    backup: Option<String>,
    address: Option<String>,
    access: AccessOptions,
    version: u16,
}

/// Runs the command.
pub fn run(arguments: &[String]) -> Result<ExitCode, Failure> {
    let ExportOptions { file, backup, address, access, version } = ExportOptions::parse(arguments)?;
    if file == STDOUT && stdout_is_terminal() {
        return Err(Failure::usage_of("export", "an RDB file cannot be shown on a terminal"));
    }
    let (name, source): (String, Box<dyn Read>) = match backup {
        Some(path) => {
            let opened =
                File::open(&path).map_err(|error| Failure::io(format!("cannot read {path}: {error}")));
            (path, Box::new(BufReader::new(opened?)))
        }
        None => {
            let usage = |message| Failure::usage_of("export", message);
            let address =
                address.map_or_else(|| default_addresses().map(|all| all[0].clone()), |text| text.parse());
            let address = address.map_err(usage)?;
            let access = access.read([&address])?;
            let download = Client::connect(&address, &access, Some(TIMEOUT)).and_then(Download::begin);
            let download = download.map_err(|error| Failure::io(format!("cannot export {address}: {error}")));
            show_progress("");
            (address.to_string(), Box::new(download?))
        }
    };
    let mut output = Output::create(&file).map_err(|error| cannot_write(&file, &error))?;
    let written =
        convert(source, version, |bytes| output.write(bytes).map_err(|error| cannot_write(&file, &error)));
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

/// Converts a snapshot to an RDB file, and passes the file to `write` in chunks. `version` is that of the RDB
/// format.
fn convert(
    source: impl Read,
    version: u16,
    mut write: impl FnMut(&[u8]) -> Result<(), Failure>,
) -> Result<Report, Failure> {
    let failure = |error: StreamError| match error {
        StreamError::Failed(error) => Failure::io(error.to_string()),
        other => Failure::damaged(format!("the data is {other}")),
    };
    let mut stream = SnapshotStream::open(source).map_err(failure)?;
    let (mut reader, mut writer, mut block) = (KeyReader::default(), FileWriter::new(version), Vec::new());
    let mut report = Report::default();
    // The first block contains the members of the cluster.
    stream.next_block(&mut block).map_err(failure)?;
    while stream.next_block(&mut block).map_err(failure)? {
        let read = reader.read(&block, |database, keys, key, entry| {
            let expires_at = entry.expires_at().map(|time| keys.wall_offset().wall(time).0);
            let (database, name) = (database.number(), key.as_bytes());
            if writer.key(database, name, expires_at, |give| visit(keys, entry.value(), give)) {
                report.copied += 1;
            } else {
                report.skip("some fields expire, which needs --redis 7.4", 1, Some(name));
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

impl ExportOptions {
    fn parse(arguments: &[String]) -> Result<ExportOptions, Failure> {
        use lexopt::prelude::{Long, Value, ValueExt};
        let usage = |message: &str| Failure::usage_of("export", message);
        let wrong = |error: lexopt::Error| wrong_argument("export", HELP, &error);
        let (mut address, mut backup, mut file, mut version) = (None, None, None, VERSIONS[0].1);
        let mut access = AccessOptions::default();
        let mut parser = lexopt::Parser::from_args(arguments);
        while let Some(argument) = parser.next().map_err(wrong)? {
            match argument {
                Long("connect") => address = Some(parser.value().and_then(ValueExt::string).map_err(wrong)?),
                Long("backup") => backup = Some(parser.value().and_then(ValueExt::string).map_err(wrong)?),
                Long("redis") => {
                    let text = parser.value().and_then(ValueExt::string).map_err(wrong)?;
                    let found = VERSIONS.iter().find(|(name, _)| *name == text.trim());
                    version = found.ok_or_else(|| usage("--redis must be 7.0 or 7.4"))?.1;
                }
                Long(name) => {
                    let name = name.to_owned();
                    if !access.parse(&name, &mut parser).map_err(wrong)? {
                        return Err(wrong(lexopt::Error::UnexpectedOption(format!("--{name}"))));
                    }
                }
                Value(name) if file.is_none() => file = Some(name.string().map_err(wrong)?),
                other => return Err(wrong(other.unexpected())),
            }
        }
        if backup.is_some() && address.is_some() {
            return Err(usage("use either --backup or --connect"));
        }
        let file = file.ok_or_else(|| usage("FILE is missing"))?;
        Ok(ExportOptions { file, backup, address, access, version })
    }
}
