//! `quorate import --switch`: the clients of a server can use the cluster that follows it.
//!
//! The server stops all writes, the cluster gets the last changes, and both are compared. If this fails, the
//! server continues; if this process is killed, it does so after a minute. When the cluster has everything,
//! the server must not accept writes again, because they would be lost. So the pause is then extended, until
//! the server is stopped. In a Redis Cluster, all masters take these steps together.

use std::process::ExitCode;
use std::thread;

use quorate_client::{Access, Reply};
use quorate_console::{EXIT_FAILED, Failure, show_progress};
use quorate_net::Address;
use quorate_runtime::Clock;

use super::comparison::Comparison;
use super::connection::Server;
use super::progress::{Details, PROGRESS_KEY, Progress, Stage};
use super::redis_cluster::{RESHARDING, Topology};
use super::replication::Offset;
use super::requests::{RETRY_INTERVAL, extended, words};
use super::slot_marks::on_all_marks;
use super::syntax::field;
use super::target::Target;
use super::{Report, delayed_expiry, topology};

/// How long the server stops writes while the cluster gets the last changes, in milliseconds.
const PAUSE_MILLISECONDS: &[u8] = b"60000";

/// How long the server stops writes after the switch, in milliseconds: 30 days.
const LAST_PAUSE_MILLISECONDS: &[u8] = b"2592000000";

/// How long to wait for the cluster to catch up, in seconds.
const CATCH_UP_SECONDS_MAX: u64 = 50;

/// How long to wait for a step that `--follow` takes at once if it runs, in seconds.
const FOLLOW_SECONDS_MAX: u64 = 5;

/// Why shards cannot be compared at the moment.
const SLOTS_ARE_MOVING: &str = "hash slots are being moved between the shards; try again later";

/// The options that only `--switch` has.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct SwitchOptions {
    pub(super) compares_all: bool,
    pub(super) is_forced: bool,
}

/// The state of the source when it has stopped its writes.
struct Pause {
    /// Its reply to INFO.
    info: String,
    /// The offset after the last write.
    offset: Offset,
    /// Before version 6.2, a server stops all commands, and the pause cannot be changed.
    only_writes: bool,
}

/// Whether the cluster has evicted keys. A later command can create such a key again, with a part of its
/// value, so the numbers of keys do not show it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Eviction {
    Impossible,
    /// None is counted, but a node forgets that number when it restarts.
    Possible,
    Happened,
}

impl Eviction {
    fn read(target: &mut Target) -> Result<Eviction, Failure> {
        Ok(target.run_on_each(&[b"INFO"])?.iter().map(Eviction::of).max().unwrap_or(Eviction::Possible))
    }

    fn of(info: &Reply) -> Eviction {
        let info = info.text().unwrap_or_default();
        let has = |name, value| field(&info, name) == Some(value);
        if field(&info, "evicted_keys").is_some_and(|count| count != "0") {
            Eviction::Happened
        } else if has("maxmemory", "0") || has("maxmemory_policy", "noeviction") {
            Eviction::Impossible
        } else {
            Eviction::Possible
        }
    }
}

/// Ends following: the clients of the server can then use the cluster.
pub(super) fn switch(
    from: Address,
    access: &Access,
    mut target: Target,
    options: SwitchOptions,
) -> Result<ExitCode, Failure> {
    target.check_is_quorate()?;
    let switched = match read_progress(&mut target)?.1 {
        // A switch that was interrupted continues with its last step.
        progress @ Progress { stage: Stage::Switched, .. } => progress,
        _ => {
            let mut source = Server::connect(from.clone(), access)?;
            let info = info(&mut source)?;
            let topology = Topology::of(&mut source, &info)?;
            let sources = if topology.is_sharded() { topology.connect(access)? } else { vec![source] };
            let mut switch = Switch { from, topology, sources, target: &mut target, options };
            let Some(switched) = switch.stop_following()? else { return Ok(ExitCode::from(EXIT_FAILED)) };
            switched
        }
    };
    delayed_expiry::restore(&mut target)?;
    // The process that follows learns from the key that it has succeeded, and confirms this. It may be
    // connecting again just now, so the number of replicas of the source does not say whether it runs.
    let clock = Clock::start();
    while seconds(&clock) < FOLLOW_SECONDS_MAX && read_progress(&mut target)?.1 == switched {
        thread::sleep(RETRY_INTERVAL);
    }
    on_all_marks(&mut target, b"DEL")?;
    target.run_all_or_fail(0, &[words(&[b"DEL", PROGRESS_KEY])])?;
    let losses = &switched.details.losses;
    eprintln!("all keys have their expiry times again{}", losses.describe_losses());
    Ok(if losses.is_complete() { ExitCode::SUCCESS } else { ExitCode::from(EXIT_FAILED) })
}

/// The reply of a server to INFO.
fn info(source: &mut Server) -> Result<String, Failure> {
    let info = source.request(&[b"INFO"])?;
    info.text().filter(|_| !info.is_error()).ok_or_else(|| source.unexpected(&info))
}

fn seconds(clock: &Clock) -> u64 {
    clock.now().0 / 1_000_000
}

/// The revision and the value of the key with the progress, which must exist.
fn read_progress(target: &mut Target) -> Result<(i64, Progress), Failure> {
    let (revision, progress) = Progress::read(target)?;
    let text = "the cluster does not follow another server; start 'quorate import --from ADDRESS --follow'";
    Ok((revision, progress.ok_or_else(|| Failure::usage_of("import", text))?))
}

/// The steps up to the moment from which the cluster no longer follows.
struct Switch<'a> {
    from: Address,
    topology: Topology,
    /// The connections to its masters.
    sources: Vec<Server>,
    target: &'a mut Target,
    options: SwitchOptions,
}

impl Switch<'_> {
    /// Returns the new progress. `None` if something is missing, so that nothing has changed.
    fn stop_following(&mut self) -> Result<Option<Progress>, Failure> {
        topology::check_sentinel(&mut self.sources[0])?;
        self.check_is_settled()?;
        if self.target.layout()?.is_moving {
            return Err(Failure::io(SLOTS_ARE_MOVING));
        }
        if self.await_snapshot()?.iter().all(|info| can_compare_values(info)) {
            let may_differ = read_progress(self.target)?.1.details.may_differ;
            let eviction = Eviction::read(self.target)?;
            self.choose_comparison(may_differ, eviction);
        }
        let (mut pauses, mut losses) = (Vec::new(), Report::default());
        let paused = self.sources.iter_mut().try_for_each(|source| pause(source).map(|it| pauses.push(it)));
        if pauses.is_empty() {
            return paused.map(|()| None);
        }
        let only_writes = pauses.iter().all(|pause| pause.only_writes);
        let verified = paused.and_then(|()| self.verify(&pauses, &mut losses));
        show_progress("");
        let address = self.name();
        if verified.is_err() || !losses.is_complete() && !self.options.is_forced {
            let resume =
                |source: &mut Server| source.request(&[b"CLIENT", b"UNPAUSE"]).is_ok_and(|it| !it.is_error());
            let has_resumed = only_writes && self.on_all(resume);
            let when = if has_resumed { "" } else { " within a minute" };
            let outcome = format!("Nothing has changed, and {address} accepts writes again{when}");
            verified.map_err(|failure| extended(failure, &format!(". {outcome}")))?;
            let is_not = if losses.has_known_losses() { "is not" } else { "may not be" };
            eprintln!("the cluster {is_not} a complete copy of {address}:{}", losses.describe_losses());
            eprintln!("{outcome}. To switch anyway, add --force");
            return Ok(None);
        }
        let is_stopped =
            only_writes && self.on_all(|source| pause_writes(source, LAST_PAUSE_MILLISECONDS).is_ok());
        let switched = Progress { stage: Stage::Switched, details: Details { losses, ..Details::default() } };
        self.store(&switched).map_err(|failure| extended(failure, ". Repeat --switch"))?;
        let has = match &switched.details.losses {
            losses if losses.is_complete() => "has all changes",
            losses if losses.has_known_losses() => "is an incomplete copy",
            _ => "may be an incomplete copy",
        };
        eprintln!("the cluster {has} of {address}, and no longer follows it. Now connect the clients to it");
        if is_stopped {
            eprintln!("{address} accepts no writes until it is stopped, or until 'CLIENT UNPAUSE'");
        } else {
            eprintln!("stop {address} within a minute: then it accepts writes again");
        }
        if self.topology.is_sharded() {
            eprintln!("stop its replicas before its masters: after a failover, they would accept writes");
        }
        Ok(Some(switched))
    }

    /// The name of the source in messages.
    fn name(&self) -> String {
        let start = if self.topology.is_sharded() { "the Redis Cluster of " } else { "" };
        format!("{start}{}", self.from)
    }

    /// Calls `work` for each master, also after a failure. Returns whether it has succeeded for all.
    fn on_all(&mut self, work: impl FnMut(&mut Server) -> bool) -> bool {
        self.sources.iter_mut().map(work).filter(|has_succeeded| !has_succeeded).count() == 0
    }

    /// Checks that the masters still have the same hash slots, and move no keys.
    fn check_is_settled(&mut self) -> Result<(), Failure> {
        let is_settled = self.topology.is_settled(&mut self.sources)?;
        if is_settled { Ok(()) } else { Err(Failure::io(format!("{RESHARDING}; try again later"))) }
    }

    /// Waits until the cluster has a snapshot of each source, which must be a primary. Returns their replies
    /// to INFO.
    fn await_snapshot(&mut self) -> Result<Vec<String>, Failure> {
        let clock = Clock::start();
        loop {
            let (mut infos, mut ids) = (Vec::new(), Vec::new());
            for source in &mut self.sources {
                let info = info(source)?;
                topology::check_is_primary(&source.address, &info)?;
                ids.push(offset_of(&info).ok_or_else(|| source.unexpected(&Reply::Nil))?.id);
                infos.push(info);
            }
            let progress = read_progress(self.target)?.1;
            // After a restart of the source, its id changes, and its offset can begin again.
            let is_copy = progress.details.division == self.topology.division()
                && match &progress.stage {
                    Stage::Following(positions) => positions.iter().map(|it| &it.offset.id).eq(&ids),
                    _ => progress.history() == Some(&ids[0]),
                };
            if !is_copy && seconds(&clock) >= FOLLOW_SECONDS_MAX {
                let (address, followed) = (self.name(), &progress.details.source);
                let text = format!(
                    "the cluster does not have the data of {address}: it has copied another server, or \
                     this one before a restart ({followed}). Start --follow, and wait for 'following'"
                );
                return Err(Failure::usage_of("import", text));
            }
            if is_copy && matches!(progress.stage, Stage::Following(_)) {
                return Ok(infos);
            }
            if seconds(&clock) >= CATCH_UP_SECONDS_MAX {
                return Err(Failure::io("the cluster has not loaded the snapshot yet; try again later"));
            }
            thread::sleep(RETRY_INTERVAL);
        }
    }

    /// Decides to compare all keys if a sample is not enough, and says why: writes then wait longer.
    fn choose_comparison(&mut self, may_differ: bool, eviction: Eviction) {
        let reason = match eviction {
            _ if self.options.compares_all => return,
            Eviction::Happened => "the cluster has evicted keys",
            Eviction::Possible => "the cluster has a memory limit, and may have evicted keys",
            Eviction::Impossible if may_differ => {
                "--follow was interrupted before it knew the result of a command, or a command such as SORT \
                 may have had another result in the cluster"
            }
            Eviction::Impossible => return,
        };
        self.options.compares_all = true;
        show_progress("");
        eprintln!("all keys will be compared while writes are stopped, because {reason}");
    }

    /// Waits for the last changes, and adds everything that is missing or differs to `losses`.
    fn verify(&mut self, first: &[Pause], losses: &mut Report) -> Result<(), Failure> {
        for (source, pause) in self.sources.iter().zip(first) {
            topology::check_is_primary(&source.address, &pause.info)?;
        }
        let only_writes = first.iter().all(|pause| pause.only_writes);
        let mut details = self.catch_up(first)?;
        let eviction = Eviction::read(self.target)?;
        if only_writes {
            // The last changes can add a reason.
            self.choose_comparison(details.may_differ || details.is_unconfirmed, eviction);
        } else if eviction == Eviction::Happened {
            losses.omit("the cluster has evicted keys, because of maxmemory");
        }
        let owners = self.target.layout()?.owners;
        let mut comparison = Comparison {
            sources: &mut self.sources,
            at: 0,
            target: self.target,
            report: losses,
            is_complete: self.options.compares_all,
            extend_pause: |source| pause_writes(source, PAUSE_MILLISECONDS),
        };
        let infos: Vec<&str> = first.iter().map(|pause| &*pause.info).collect();
        let compared = if only_writes { comparison.run(&infos) } else { comparison.count(&infos) }?;
        if self.target.layout()?.owners != owners {
            return Err(Failure::io(SLOTS_ARE_MOVING));
        }
        if only_writes {
            self.check_is_settled()?;
            let second: Vec<Pause> = self.sources.iter_mut().map(pause).collect::<Result<_, _>>()?;
            details = self.catch_up(&second)?;
            for (at, (first, second)) in first.iter().zip(&second).enumerate() {
                topology::check_is_primary(&self.sources[at].address, &second.info)?;
                if second.offset.id != first.offset.id
                    || details.last_changes.get(at) > Some(&first.offset.bytes)
                {
                    return Err(Failure::io("the server has accepted writes during its pause; try again"));
                }
            }
        }
        losses.merge(details.losses);
        show_progress("");
        eprintln!("{compared}");
        Ok(())
    }

    /// Waits until the cluster has all changes up to these pauses.
    fn catch_up(&mut self, pauses: &[Pause]) -> Result<Details, Failure> {
        let (clock, mut caught_up) = (Clock::start(), None);
        loop {
            let Progress { stage, details } = read_progress(self.target)?.1;
            let positions = if let Stage::Following(positions) = &stage { &positions[..] } else { &[] };
            // `None`: the cluster does not follow this history.
            let behind = pauses.iter().enumerate().map(|(at, Pause { offset, .. })| {
                let position = positions.get(at).filter(|position| position.offset.id == offset.id)?;
                Some(offset.bytes.saturating_sub(position.offset.bytes))
            });
            let behind: Option<u64> = behind.sum();
            if behind == Some(0) {
                let since = caught_up.get_or_insert_with(Clock::start);
                if !details.is_unconfirmed || seconds(since) >= FOLLOW_SECONDS_MAX {
                    return Ok(details);
                }
            } else if seconds(&clock) >= CATCH_UP_SECONDS_MAX {
                let text = "the cluster is too far behind, or 'quorate import --follow' does not run; \
                            try again later";
                return Err(Failure::io(text));
            }
            behind.into_iter().for_each(|bytes| show_progress(&format!("{bytes} bytes behind")));
            thread::sleep(RETRY_INTERVAL);
        }
    }

    /// Replaces the progress, which ends the process that follows.
    fn store(&mut self, switched: &Progress) -> Result<(), Failure> {
        loop {
            match read_progress(self.target)? {
                (_, Progress { stage: Stage::Switched, .. }) => return Ok(()),
                (_, Progress { stage: Stage::Loading(_), .. }) => {
                    return Err(Failure::io(
                        "the server accepts no writes, but --follow loads a new snapshot",
                    ));
                }
                // A ping of the source can change the revision.
                (revision, _) if switched.replace(revision, self.target)? => return Ok(()),
                _ => {}
            }
        }
    }
}

/// From version 6.2 on, a server executes reads during its pause. `info` is its reply to INFO.
fn can_compare_values(info: &str) -> bool {
    let version = field(info, "redis_version").unwrap_or_default();
    version.split('.').map_while(|number| number.parse::<u32>().ok()).ge([6, 2])
}

/// The position of a server in its history of changes. `info` is its reply to INFO.
fn offset_of(info: &str) -> Option<Offset> {
    // Before Redis 4, the id of the process is also that of the history.
    let id = field(info, "master_replid").or_else(|| field(info, "run_id"))?;
    Some(Offset { id: id.to_owned(), bytes: field(info, "master_repl_offset")?.parse().ok()? })
}

/// Extends the pause of a source that can stop only writes.
fn pause_writes(source: &mut Server, milliseconds: &[u8]) -> Result<(), Failure> {
    match source.request(&[b"CLIENT", b"PAUSE", milliseconds, b"WRITE"])? {
        Reply::Status(_) => Ok(()),
        other => Err(source.unexpected(&other)),
    }
}

/// Stops the writes of the source for a minute.
fn pause(source: &mut Server) -> Result<Pause, Failure> {
    let pause = words(&[b"CLIENT", b"PAUSE", PAUSE_MILLISECONDS]);
    let writes = [&pause[..], &words(&[b"WRITE"])].concat();
    let mut last_reply = Reply::Nil;
    for (pause, only_writes) in [(writes, true), (pause, false)] {
        let replies = source.run(&[words(&[b"MULTI"]), pause, words(&[b"INFO"]), words(&[b"EXEC"])])?;
        last_reply = replies.into_iter().next_back().expect("EXEC has a reply");
        let Reply::Array(results) = &last_reply else { break };
        let info = results.last().and_then(Reply::text).unwrap_or_default();
        match (results.first(), offset_of(&info)) {
            (Some(Reply::Status(_)), Some(offset)) => return Ok(Pause { info, offset, only_writes }),
            (error, _) => last_reply = error.cloned().unwrap_or(Reply::Nil),
        }
    }
    Err(source.unexpected(&last_reply))
}
