//! `quorate import --switch`: the clients of a server can use the cluster that follows it.
//!
//! The server stops all writes, the cluster gets the last changes, and both are compared. If this fails, the
//! server continues; if this process is killed, it does so after a minute. When the cluster has everything,
//! the server must not accept writes again, because they would be lost. So the pause is then extended, until
//! the server is stopped.

use std::process::ExitCode;
use std::thread;

use quorate_client::{Access, Reply};
use quorate_console::{EXIT_FAILED, Failure, show_progress};
use quorate_net::Address;
use quorate_runtime::Clock;

use super::comparison::Comparison;
use super::connection::Server;
use super::progress::{Details, PROGRESS_KEY, Progress, Stage};
use super::replication::Offset;
use super::requests::{RETRY_INTERVAL, extended, words};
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
#[derive(Clone, Copy, PartialEq, Eq)]
enum Eviction {
    Impossible,
    /// None is counted, but a node forgets that number when it restarts.
    Possible,
    Happened,
}

impl Eviction {
    fn read(target: &mut Target) -> Result<Eviction, Failure> {
        let info = target.run(0, &[b"INFO"])?.text().unwrap_or_default();
        let has = |name, value| field(&info, name) == Some(value);
        Ok(if field(&info, "evicted_keys").is_some_and(|count| count != "0") {
            Eviction::Happened
        } else if has("maxmemory", "0") || has("maxmemory_policy", "noeviction") {
            Eviction::Impossible
        } else {
            Eviction::Possible
        })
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
            let mut switch = Switch { source: Server::connect(from, access)?, target: &mut target, options };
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
    target.run_all_or_fail(0, &[words(&[b"DEL", PROGRESS_KEY])])?;
    let losses = &switched.details.losses;
    eprintln!("all keys have their expiry times again{}", losses.describe_losses());
    Ok(if losses.is_complete() { ExitCode::SUCCESS } else { ExitCode::from(EXIT_FAILED) })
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
    source: Server,
    target: &'a mut Target,
    options: SwitchOptions,
}

impl Switch<'_> {
    /// Returns the new progress. `None` if something is missing, so that nothing has changed.
    fn stop_following(&mut self) -> Result<Option<Progress>, Failure> {
        topology::check_sentinel(&mut self.source)?;
        let info = self.await_snapshot()?;
        let mut losses = Report::default();
        topology::other_masters(&mut self.source, &info)?.iter().for_each(|text| losses.omit(text));
        if can_compare_values(&info) {
            let may_differ = read_progress(self.target)?.1.details.may_differ;
            let eviction = Eviction::read(self.target)?;
            self.choose_comparison(may_differ, eviction);
        }
        let pause = pause(&mut self.source)?;
        let verified = self.verify(&pause, &mut losses);
        show_progress("");
        let address = self.source.address.clone();
        if verified.is_err() || !losses.is_complete() && !self.options.is_forced {
            let resume = [&b"CLIENT"[..], b"UNPAUSE"];
            let has_resumed =
                pause.only_writes && self.source.request(&resume).is_ok_and(|reply| !reply.is_error());
            let when = if has_resumed { "" } else { " within a minute" };
            let outcome = format!("Nothing has changed, and {address} accepts writes again{when}");
            verified.map_err(|failure| extended(failure, &format!(". {outcome}")))?;
            let is_not = if losses.has_known_losses() { "is not" } else { "may not be" };
            eprintln!("the cluster {is_not} a complete copy of {address}:{}", losses.describe_losses());
            eprintln!("{outcome}. To switch anyway, add --force");
            return Ok(None);
        }
        let is_stopped = pause.only_writes && pause_writes(&mut self.source, LAST_PAUSE_MILLISECONDS).is_ok();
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
        Ok(Some(switched))
    }

    /// Waits until the cluster has a snapshot of the source, which must be a primary. Returns the reply of
    /// the source to INFO.
    fn await_snapshot(&mut self) -> Result<String, Failure> {
        let clock = Clock::start();
        loop {
            let info = self.source.request(&[b"INFO"])?;
            let info = info.text().ok_or_else(|| self.source.unexpected(&info))?;
            topology::check_is_primary(&self.source.address, &info)?;
            let id = offset_of(&info).ok_or_else(|| self.source.unexpected(&Reply::Nil))?.id;
            let progress = read_progress(self.target)?.1;
            // After a restart of the source, its id changes, and its offset can begin again.
            if progress.history() != Some(&id) && seconds(&clock) >= FOLLOW_SECONDS_MAX {
                let (address, followed) = (&self.source.address, &progress.details.source);
                let text = format!(
                    "the cluster does not have the data of {address}: it has copied another server, or \
                     this one before a restart ({followed}). Start --follow, and wait for 'following'"
                );
                return Err(Failure::usage_of("import", text));
            }
            if progress.history() == Some(&id) && matches!(progress.stage, Stage::Following(_)) {
                return Ok(info);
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
    fn verify(&mut self, first: &Pause, losses: &mut Report) -> Result<(), Failure> {
        topology::check_is_primary(&self.source.address, &first.info)?;
        let mut details = self.catch_up(&first.offset)?;
        let eviction = Eviction::read(self.target)?;
        if first.only_writes {
            // The last changes can add a reason.
            self.choose_comparison(details.may_differ || details.is_unconfirmed, eviction);
        } else if eviction == Eviction::Happened {
            losses.omit("the cluster has evicted keys, because of maxmemory");
        }
        let mut comparison = Comparison {
            source: &mut self.source,
            target: self.target,
            report: losses,
            is_complete: self.options.compares_all,
            extend_pause: |source| pause_writes(source, PAUSE_MILLISECONDS),
        };
        let compared =
            if first.only_writes { comparison.run(&first.info) } else { comparison.count(&first.info) }?;
        if first.only_writes {
            let second = pause(&mut self.source)?;
            details = self.catch_up(&second.offset)?;
            if second.offset.id != first.offset.id || details.last_change > first.offset.bytes {
                return Err(Failure::io("the server has accepted writes during its pause; try again"));
            }
        }
        losses.merge(details.losses);
        show_progress("");
        eprintln!("{compared}");
        Ok(())
    }

    /// Waits until the cluster has all changes up to this offset.
    fn catch_up(&mut self, offset: &Offset) -> Result<Details, Failure> {
        let (clock, mut caught_up) = (Clock::start(), None);
        loop {
            let Progress { stage, details } = read_progress(self.target)?.1;
            let reached = match stage {
                Stage::Following(position) if position.offset.id == offset.id => Some(position.offset.bytes),
                _ => None,
            };
            if reached >= Some(offset.bytes) {
                let since = caught_up.get_or_insert_with(Clock::start);
                if !details.is_unconfirmed || seconds(since) >= FOLLOW_SECONDS_MAX {
                    return Ok(details);
                }
            } else if seconds(&clock) >= CATCH_UP_SECONDS_MAX {
                let text = "the cluster is too far behind, or 'quorate import --follow' does not run; \
                            try again later";
                return Err(Failure::io(text));
            }
            show_progress(&format!("{} bytes behind", offset.bytes.saturating_sub(reached.unwrap_or(0))));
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
