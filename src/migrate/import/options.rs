//! The command line of `quorate import`.

use clap::{ArgMatches, Command};
use quorate_client::{AccessOptions, default_addresses, parse_addresses};
use quorate_console::Failure;
use quorate_console::arguments::{self, operand, option, switch, value};
use quorate_net::Address;

use super::switch::SwitchOptions;

const DESCRIPTION: &str = "\
FILE is an RDB file (dump.rdb) of any version, a directory with append-only files (appendonlydir), or the \
single append-only file of older versions. It is checked completely before the first key is copied. \
Append-only files need as much memory as their data set.

Copies all databases, functions, and the times when keys expire. Keys with the same names in the cluster \
are replaced, unless --keep-existing is set. If the import fails, it can be repeated; this also deletes \
temporary keys (quorate-import:...) that it has left. Keys that cannot be copied, such as those of \
modules, are listed. Users are not copied, and clients load their scripts again.

With --from, keys that change meanwhile may be missing or outdated, so stop all writes first, or use \
--follow. For a Redis Cluster, name any of its nodes: all masters are copied. If the cluster has shards, \
each key goes to its shard, and only database 0 is copied.";

const NOTES: &str = "\
Exit codes: 0 everything was copied, 1 something is missing or differs, 64 invalid arguments, 65 the file \
is damaged, 74 a connection has failed";

/// The command line.
pub fn command() -> Command {
    let follow = "copy everything and then every later change, as a replica of the server. The cluster must \
                  be empty. docs/migration.md describes the steps";
    let end = "end --follow, which runs in another process: stop all writes to the server, and wait until \
               the cluster has the last changes. Then compare both sides. If anything is missing or differs, \
               list it, and let the server continue";
    let connect = "a node of the cluster. With FILE, several nodes can be given, separated by commas: if one \
                   fails, the next one is used. Or set QUORATE_CONNECT (default: tcp:127.0.0.1:6379)";
    arguments::command("import", "copy a file of Redis or Valkey, or a running server, into a cluster")
        .override_usage("quorate import [OPTIONS] FILE\n       quorate import [OPTIONS] --from ADDRESS")
        .before_help(DESCRIPTION)
        .args([
            operand("file", "FILE", "the file or directory to copy"),
            option(
                "from",
                "ADDRESS",
                "the Redis or Valkey server: unix:PATH, tcp:HOST:PORT or tls:HOST:PORT",
            ),
            switch("follow", follow),
            switch("switch", end),
            switch("compare-all", "with --switch: compare all keys, not at most 100,000 of each database"),
            switch("force", "with --switch: switch although something is missing or differs"),
            switch("keep-existing", "replace no keys: copy only those that the cluster does not have"),
            option("connect", "ADDRESS", connect),
        ])
        .args(AccessOptions::arguments())
        .args(AccessOptions::source_arguments())
        .after_help(NOTES)
}

/// What is copied.
pub(super) enum Source {
    File(String),
    Server(Address),
    /// A server and its later changes.
    Changes(Address),
    /// The last changes of a server that the cluster follows.
    LastChanges(Address, SwitchOptions),
}

pub(super) struct ImportOptions {
    pub(super) source: Source,
    pub(super) from_access: AccessOptions,
    pub(super) to: Vec<Address>,
    pub(super) to_access: AccessOptions,
    pub(super) keeps_existing: bool,
}

impl ImportOptions {
    pub(super) fn of(matches: &ArgMatches) -> Result<ImportOptions, Failure> {
        let usage = |message: String| Failure::usage_of("import", message);
        let (file, from) = (value::<String>(matches, "file"), value::<String>(matches, "from"));
        let [keeps_existing, follows, switches, compares_all, is_forced] =
            ["keep-existing", "follow", "switch", "compare-all", "force"].map(|name| matches.get_flag(name));
        let switch = SwitchOptions { compares_all, is_forced };
        let (from_access, to_access) = (AccessOptions::of_source(matches), AccessOptions::of(matches));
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
        let to = matches.get_one::<String>("connect");
        let to = to.map_or_else(default_addresses, |text| parse_addresses(text)).map_err(usage)?;
        Ok(ImportOptions { source, from_access, to, to_access, keeps_existing })
    }
}
