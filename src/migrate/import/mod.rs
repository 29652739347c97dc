//! `quorate import`: copies the keys of Redis or Valkey into a cluster.
//!
//! A file is read by `file`, and `loader` writes its keys. `server` copies a running server. `follow` also
//! copies its later changes, until `switch`, which checks the result with `comparison`.

use std::path::Path;
use std::process::ExitCode;

mod changes;
mod comparison;
mod connection;
mod content;
mod dataset;
mod delayed_expiry;
mod expiry;
mod file;
mod follow;
mod loader;
mod parts;
mod progress;
mod receiver;
mod replication;
mod report;
mod requests;
mod server;
mod spool;
mod switch;
mod syntax;
mod target;
mod topology;
mod translate;

use dataset::Dataset;
use file::{Files, Input};
use loader::{KeySink, Loader};
use quorate_client::{ADDRESS_DEFAULT, AccessOptions, parse_addresses};
use quorate_console::{EXIT_FAILED, Failure, show_progress, wrong_argument};
use quorate_net::Address;
use quorate_runtime::Clock;
use quorate_store::{ClusterTime, Store};
pub(super) use report::Report;
use report::{Imported, number_of_keys, printable};
use requests::{STATISTICS, extended};
use switch::SwitchOptions;
use target::Target;

/// The help text.
pub const HELP: &str = "\
quorate import: copy a file of Redis or Valkey, or a running server, into a cluster

Usage: quorate import FILE [--connect ADDRESS]
       quorate import --from ADDRESS [--connect ADDRESS]

FILE is an RDB file (dump.rdb) of any version, a directory with append-only files (appendonlydir),
or the single append-only file of older versions. It is checked completely before the first key is
copied. Append-only files need as much memory as their data set.

Copies all databases, functions, and the times when keys expire. Keys with the same names in the
cluster are replaced, unless --keep-existing is set. If the import fails, it can be repeated; this
also deletes temporary keys (quorate-import:...) that it has left. Keys that cannot be copied, such
as those of modules, are listed. Users are not copied, and clients load their scripts again.

With --from, keys that change meanwhile may be missing or outdated, so stop all writes first, or use
--follow. With Redis Cluster, import from each master.

Options:
  --from ADDRESS     the Redis or Valkey server: unix:PATH, tcp:HOST:PORT or tls:HOST:PORT
  --from-user NAME, --from-password-file FILE
                     authenticate at the --from server
  --from-tls-ca FILE, --from-tls-cert FILE, --from-tls-key FILE
                     certificates and key for the --from server
  --follow           copy everything and then every later change, as a replica of the server. The
                     cluster must be empty. docs/migration.md describes the steps
  --switch           end --follow, which runs in another process: stop all writes to the server, and
                     wait until the cluster has the last changes. Then compare both sides. If
                     anything is missing or differs, list it, and let the server continue
  --compare-all      with --switch: compare all keys, not at most 100,000 of each database
  --force            with --switch: switch although something is missing or differs
  --keep-existing    replace no keys: copy only those that the cluster does not have
  --connect ADDRESS  a node of the cluster (default: tcp:127.0.0.1:6379). With FILE, several nodes
                     can be given, separated by commas: if one fails, the next one is used
  --tls-ca FILE      for tls: addresses: certificates of the trusted CAs
  --tls-cert FILE    certificate of this client, if the node requires one
  --tls-key FILE     private key of --tls-cert
  --user NAME        authenticate as this user (default: 'default', if there is a password)
  --password-file FILE
                     file with the password; or set QUORATE_PASSWORD
  --help             show this text

Exit codes: 0 everything was copied, 1 something is missing or differs, 64 invalid arguments,
65 the file is damaged, 74 a connection has failed
";

/// What is copied.
enum Source {
    File(String),
    Server(Address),
    /// A server and its later changes.
    Changes(Address),
    /// The last changes of a server that the cluster follows.
    LastChanges(Address, SwitchOptions),
}

struct ImportOptions {
    source: Source,
    from_access: AccessOptions,
    to: Vec<Address>,
    to_access: AccessOptions,
    keeps_existing: bool,
}

/// Runs the command.
pub fn run(arguments: &[String]) -> Result<ExitCode, Failure> {
    import(ImportOptions::parse(arguments)?).map_err(as_one_line)
}

/// The message of a failure can quote a server or a file.
fn as_one_line(Failure { code, message }: Failure) -> Failure {
    Failure { code, message: printable(&message) }
}

fn import(options: ImportOptions) -> Result<ExitCode, Failure> {
    let ImportOptions { source, from_access, to, to_access, keeps_existing } = options;
    let access = to_access.read(&to)?;
    let (report, result) = match source {
        Source::File(path) => {
            import_file(&quorate_console::path(&path), Target::new(to, access), keeps_existing)?
        }
        Source::Server(from) => server::import_server(from, &from_access, &to[0], &access, keeps_existing)?,
        Source::Changes(from) => {
            let from_access = from_access.read_for_source(&from)?;
            return follow::follow(from, from_access, Target::new(to, access));
        }
        Source::LastChanges(from, options) => {
            let from_access = from_access.read_for_source(&from)?;
            return switch::switch(from, &from_access, Target::new(to, access), options);
        }
    };
    show_progress("");
    if let Err(failure) = result {
        let copied = number_of_keys(report.copied);
        return Err(extended(failure, &format!("; copied before: {copied}. The import can be repeated")));
    }
    eprintln!("{report}");
    Ok(if report.is_complete() { ExitCode::SUCCESS } else { ExitCode::from(EXIT_FAILED) })
}

/// Loads a file of Redis into memory, for `quorate restore`. Keys expire from `now` on. Returns the store,
/// and what it does not contain. `None` if this is not such a file.
pub fn load(path: &Path, now: ClusterTime) -> Result<Option<(Store, Report)>, Failure> {
    if file::is_backup(path) {
        return Ok(None);
    }
    let mut dataset = Files::find(path).and_then(|files| file::load(&files, now.0)).map_err(as_one_line)?;
    dataset.report().copied = dataset.keys();
    Ok(Some(dataset.into_store()))
}

/// Copies a file.
fn import_file(path: &Path, mut target: Target, keeps_existing: bool) -> Result<Imported, Failure> {
    let mut files = Files::find(path)?;
    let mut keys = 0;
    if let Files::Rdb(path) = &files {
        let summary = file::check(Input::open(path)?)?;
        keys = summary.keys;
        if summary.has_commands {
            files = Files::AppendOnly(vec![path.clone()]);
        }
    }
    let now = Clock::start().present().wall.0;
    let dataset = if matches!(files, Files::AppendOnly(_)) { Some(file::load(&files, now)?) } else { None };
    target.check_is_quorate()?;
    let clock = Clock::start();
    let statistics = target.run(0, STATISTICS)?;
    let mut loader = Loader::start(target.another(), keeps_existing)?;
    loader.report().total = dataset.as_ref().map_or(keys, Dataset::keys);
    let copied = match (&files, dataset) {
        (Files::Rdb(path), _) => Input::open(path).and_then(|input| file::copy(input, &mut loader, &clock)),
        (_, Some(mut dataset)) => dataset.copy_to(&mut loader, &clock),
        (Files::AppendOnly(_), None) => unreachable!("these files were loaded"),
    };
    let (mut report, finished) = loader.finish();
    // If the connections have failed, they know the reason.
    let later = finished.and(copied).and_then(|()| target.run(0, STATISTICS));
    let result = later.map(|later| report.add_evictions(&statistics, &later));
    Ok((report, result))
}

impl ImportOptions {
    fn parse(arguments: &[String]) -> Result<ImportOptions, Failure> {
        use lexopt::prelude::{Long, Value, ValueExt};
        let usage = |message: String| Failure::usage_of("import", message);
        let wrong = |error: lexopt::Error| wrong_argument("import", HELP, &error);
        let (mut from, mut file, mut keeps_existing) = (None, None, false);
        let (mut to, mut follows, mut switches) = (ADDRESS_DEFAULT.to_owned(), false, false);
        let (mut from_access, mut to_access) = (AccessOptions::default(), AccessOptions::default());
        let mut switch = SwitchOptions::default();
        let mut parser = lexopt::Parser::from_args(arguments);
        while let Some(argument) = parser.next().map_err(wrong)? {
            match argument {
                Long("from") => from = Some(parser.value().and_then(ValueExt::string).map_err(wrong)?),
                Long("connect") => to = parser.value().and_then(ValueExt::string).map_err(wrong)?,
                Long("keep-existing") => keeps_existing = true,
                Long("follow") => follows = true,
                Long("switch") => switches = true,
                Long("compare-all") => switch.compares_all = true,
                Long("force") => switch.is_forced = true,
                Long(name) => {
                    let name = name.to_owned();
                    let known = match name.strip_prefix("from-") {
                        Some(name) => from_access.parse(name, &mut parser),
                        None => to_access.parse(&name, &mut parser),
                    };
                    if !known.map_err(wrong)? {
                        return Err(wrong(Long(&name).unexpected()));
                    }
                }
                Value(name) if file.is_none() => file = Some(name.string().map_err(wrong)?),
                other => return Err(wrong(other.unexpected())),
            }
        }
        if !switches && switch != SwitchOptions::default() {
            return Err(usage("--compare-all and --force need --switch".to_owned()));
        }
        let source = match (file, from) {
            (Some(file), None) if !follows && !switches => Source::File(file),
            (None, Some(from)) => {
                let from = from.parse().map_err(usage)?;
                match (follows, switches) {
                    (false, false) => Source::Server(from),
                    _ if keeps_existing => {
                        return Err(usage(
                            "--keep-existing is not possible with --follow and --switch".to_owned(),
                        ));
                    }
                    (_, true) => Source::LastChanges(from, switch),
                    (true, false) => Source::Changes(from),
                }
            }
            _ if follows || switches => {
                return Err(usage("--follow and --switch need --from ADDRESS".to_owned()));
            }
            (None, None) => {
                return Err(usage("what to import is missing; use FILE or --from ADDRESS".to_owned()));
            }
            (Some(_), _) => return Err(usage("use either FILE or --from ADDRESS".to_owned())),
        };
        let to = parse_addresses(&to).map_err(usage)?;
        Ok(ImportOptions { source, from_access, to, to_access, keeps_existing })
    }
}
