//! `quorate restore`: creates a new cluster from a backup or an archive, or from a file of Redis or etcd.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use quorate_client::AccessOptions;
use quorate_console::arguments::{self, number, operand, option, required, switch, value, values};
use quorate_console::{EXIT_FAILED, Failure, ownership, show_progress};
use quorate_migrate::place::Place;
use quorate_migrate::snapshot::{Backup, SourceCluster, foreign_path};
use quorate_migrate::{archive, etcd_file, import, shards, termination};
use quorate_net::Address;
use quorate_raft::{NodeId, Position};
use quorate_runtime::Clock;
use quorate_server::data_directory::Filling;
use quorate_server::data_directory::new_cluster::{FirstState, Origin, next_steps, succession_warning};
use quorate_server::settings::{self, Action, Settings};
use quorate_store::{ClusterTime, ClusterVersion, Rule, Store};

use crate::recover::{replaced_addresses, replaces_option};

const DESCRIPTION: &str = "\
DIR must be empty or not exist. It becomes the data directory of the first node; other nodes can be added \
when it runs. It does not serve if one of its peers has data at its first start: stop and empty the old \
nodes, or name them in --replaces. With - the backup is read from stdin. The data must fit into memory.

FILE can also be an archive (the directory of 'quorate backup --follow'), a file of 'etcdctl snapshot save', \
or an RDB file (dump.rdb) or append-only files, as for 'quorate import'.

Each shard is restored from its own file. It becomes a part of a new set of shards, unless --rejoin is set.

FILE can be s3://BUCKET/KEY, with the variables of 'quorate backup'.

With --if-empty, this command can run before every start of every node. It reads the settings as 'quorate \
serve' does, from the variables, the configuration file and SETTINGS. It restores only if DIR has no node, \
this node has the lowest id in --peers, and all others answer that they are empty. If it fails then, no node \
starts with DIR until it has succeeded. It stops old nodes only with --replaces.";

const NOTES: &str = "\
Exit codes: 0 success, 1 some data of Redis, etcd or a shard could not be restored, or the archive lacks the \
requested time, 64 invalid arguments, or DIR is not empty, 65 the file is damaged, 74 input/output error";

pub(crate) fn command() -> Command {
    let rejoin = "put a lost shard back into its running set, of which this is a node";
    let settings = operand("settings", "SETTINGS", "with --if-empty, after --: flags of 'quorate serve'");
    arguments::command("restore", "create a new cluster from a backup, or from a file of Redis or etcd")
        .before_help(DESCRIPTION)
        .arg(operand("file", "FILE", "the backup").required(true))
        .arg(option("data", "DIR", "the data directory").required_unless_present("if-empty"))
        .arg(number("id", 0..=u16::MAX, "the id of the node").default_value("1"))
        .arg(switch("if-empty", "do nothing if this node or its cluster has data"))
        .arg(replaces_option())
        .args(archive::point_options())
        .arg(number("revision-above", 0..=1_u64 << 60, "make new revisions higher than this one, too"))
        .arg(switch("short-revisions", "release 0.4.0 has never restored this data: use 14 digits"))
        .arg(number(
            "cluster-version-max",
            0..=u16::MAX,
            "for a file of Redis or etcd: as in 'quorate serve'",
        ))
        .arg(option("rejoin", "ADDRESS", rejoin).value_parser(|text: &str| text.parse::<Address>()))
        .args(AccessOptions::arguments().map(|option| option.requires("rejoin")))
        .arg(settings.num_args(1..).requires("if-empty"))
        .after_help(NOTES)
}

/// What was read.
struct Loaded {
    state: FirstState,
    /// Lines for the user about the content.
    summary: String,
    is_complete: bool,
    /// Whether the data has revisions, and release 0.4.0 may have restored it.
    needs_long_revisions: bool,
}

impl Loaded {
    /// The content of a backup or an archive.
    fn of_cluster(
        cluster: &SourceCluster,
        last: Position,
        store: Store,
        replaces: Option<Vec<String>>,
    ) -> Loaded {
        let needs_long_revisions = !store.version().has(Rule::ShortRevisions);
        let state = FirstState::succeeding(cluster.id, cluster.membership.as_ref(), last, store, replaces);
        Loaded { state, summary: String::new(), is_complete: true, needs_long_revisions }
    }
}

pub(super) fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    quorate_server::allocator::avoid_gaps();
    termination::end_on_signals()?;
    if matches.get_flag("if-empty") {
        return restore_if_empty(matches);
    }
    let (data, id) = (PathBuf::from(required::<String>(matches, "data")), NodeId(required(matches, "id")));
    quorate_console::check_is_local(&data.to_string_lossy())?;
    let restoring = Filling::restore(&data)?;
    let held = value(matches, "cluster-version-max").filter(|number| *number > 0).map(ClusterVersion);
    match create_node(matches, id, held, &restoring) {
        Ok(created) => finish(restoring, &data, created, &next_steps(&data, id)),
        Err(failure) => {
            // If this fails, the next attempt removes the files.
            let _ = restoring.undo();
            Err(failure)
        }
    }
}

/// This runs unattended, so after a failure no node may start with the directory.
fn restore_if_empty(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let settings = read_settings(matches)?;
    let (data, id) = (Path::new(&settings.data), NodeId(settings.id));
    quorate_console::check_is_local(&settings.data)?;
    if let Some(reason) = quorate_server::reason_not_to_restore(&settings)? {
        Filling::abandon_restore(data)?;
        eprintln!("nothing was restored: {reason}");
        return Ok(ExitCode::SUCCESS);
    }
    let restoring = Filling::restore(data)?;
    let created = create_node(matches, id, settings.held_version(), &restoring)?;
    // The next attempt would find a node, and succeed.
    if !created.is_complete {
        let message =
            format!("{}not all data can be restored. To accept that, omit --if-empty", created.before);
        return Err(Failure { code: EXIT_FAILED, message: [message, created.after].join("\n") });
    }
    finish(restoring, data, created, "It is a new cluster with one node.\n")
}

/// The settings of the node, with `--data` and `--id` of this command.
fn read_settings(matches: &ArgMatches) -> Result<Settings, Failure> {
    let mut words: Vec<String> = values(matches, "settings");
    words.extend(value::<String>(matches, "data").map(|data| format!("--data={data}")));
    if matches.value_source("id") == Some(ValueSource::CommandLine) {
        words.push(format!("--id={}", required::<u16>(matches, "id")));
    }
    words
        .extend(value::<u16>(matches, "cluster-version-max").map(|it| format!("--cluster-version-max={it}")));
    match settings::parse(&words, std::env::vars_os())? {
        Action::Serve(settings) => Ok(*settings),
        Action::Check(..) => Err(Failure::usage_of("restore", "--check-config is only for 'quorate serve'")),
    }
}

/// What the user is told about a node that was created.
struct Created {
    source: Place,
    /// Lines about the content, and about its shard.
    before: String,
    after: String,
    is_complete: bool,
}

/// `held` is the highest cluster version for a file of Redis or etcd. A backup keeps its version.
fn create_node(
    matches: &ArgMatches,
    id: NodeId,
    held: Option<ClusterVersion>,
    restoring: &Filling,
) -> Result<Created, Failure> {
    let source = Place::parse(&required::<String>(matches, "file"))?;
    shards::check_is_one_shard(&source)?;
    let live: Option<Address> = value(matches, "rejoin");
    let access = live.as_ref().map(|address| AccessOptions::of(matches).read([address])).transpose()?;
    let replaces = replaced_addresses(matches, "restore")?;
    let loaded = load(&source, &restoring.download_path(), &replaces, held, matches);
    show_progress("");
    let Loaded { mut state, summary, is_complete, needs_long_revisions } = loaded?;

    let origin = if replaces.is_empty() && live.is_none() { Origin::Restore } else { Origin::Declaration };
    state.origin = Some(origin);
    // These options have their own texts.
    let is_explained = replaces.is_empty() && (live.is_some() || matches.get_flag("if-empty"));
    let summary = if is_explained { summary } else { summary + &succession_warning(origin, &replaces) };

    let store = &mut state.store;
    let shard = shards::restore(store, live.as_ref().zip(access.as_ref()))?;
    let is_complete = is_complete && shard.as_ref().is_none_or(|shard| shard.is_complete);
    if needs_long_revisions && !matches.get_flag("short-revisions") {
        store.use_long_revisions();
    }
    store.skip_revisions(value(matches, "revision-above").unwrap_or(0));
    let is_short = !store.has_long_revisions();
    restoring.create_node(id, state)?;
    if is_short {
        eprintln!(
            "New revisions and fencing tokens have 14 digits. If clients have seen longer ones after another \
             restore, repeat this one with --revision-above; see 'Revisions' in docs/backups.md."
        );
    }
    let after = shard.map_or(String::new(), |shard| shard.text + "\n");
    Ok(Created { source, before: summary, after, is_complete })
}

fn finish(restoring: Filling, data: &Path, created: Created, advice: &str) -> Result<ExitCode, Failure> {
    let Created { source, before, after, is_complete } = created;
    ownership::give_to_owner(data)?;
    restoring.finish()?;
    eprint!("{before}restored {source} to {}. {advice}{after}", data.display());
    Ok(if is_complete { ExitCode::SUCCESS } else { ExitCode::from(EXIT_FAILED) })
}

/// Finds out what kind of file this is, and loads it into memory. `copy` is for a temporary file.
fn load(
    source: &Place,
    copy: &Path,
    replaces: &[String],
    held: Option<ClusterVersion>,
    matches: &ArgMatches,
) -> Result<Loaded, Failure> {
    // An unattended restore must not stop a cluster whose nodes or disks were only away.
    let replaces = (!replaces.is_empty() || !matches.get_flag("if-empty")).then(|| replaces.to_vec());
    if let Some(state) = archive::load(source, matches, "restore")? {
        let point = state.describe();
        let loaded = Loaded::of_cluster(&state.cluster, state.last, state.store, replaces);
        return Ok(Loaded { summary: format!("{point}\n"), ..loaded });
    }
    if let Some(path) = foreign_path(source, copy)? {
        let with_name = |Failure { code, message }| Failure {
            code,
            message: message.replace(&copy.display().to_string(), &source.to_string()),
        };
        if let Some(loaded) = load_foreign(path, held).map_err(with_name)? {
            if matches.contains_id("replaces") {
                return Err(Failure::usage_of(
                    "restore",
                    "--replaces needs a backup or an archive of quorate",
                ));
            }
            return Ok(loaded);
        }
    }
    let backup = Backup::open_or_stdin(source)?;
    Ok(Loaded::of_cluster(&backup.source_cluster(), backup.last(), backup.load()?, replaces))
}

/// Loads the files of Redis or etcd. `None` for a backup.
fn load_foreign(path: &Path, held: Option<ClusterVersion>) -> Result<Option<Loaded>, Failure> {
    let now = ClusterTime(Clock::start().present().wall.0);
    let (foreign, needs_long_revisions) = match etcd_file::load(path, now, held)? {
        None => (import::load(path, now, held)?, false),
        found => (found, true),
    };
    Ok(foreign.map(|(store, report)| Loaded {
        state: FirstState::imported(store),
        summary: format!("{report}\n"),
        is_complete: report.is_complete(),
        needs_long_revisions,
    }))
}
