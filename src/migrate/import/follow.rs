//! `quorate import --follow`: the cluster becomes a replica of a running server.
//!
//! The server sends a snapshot, and then every change. Changes are applied in transactions, and each one also
//! stores how far the cluster has got, in the key [`PROGRESS_KEY`]. A transaction only takes effect if this
//! key has not changed since the last one. So after a lost connection or a change of leader, a repeated
//! transaction cannot take effect twice, and another process can continue.
//!
//! The key also lists what could not be copied, so `switch` knows it, and a restart does not forget it.
//! `switch` ends following by changing the key.
//!
//! Of a Redis Cluster, all masters are followed, and their changes take turns. If one of them must be copied
//! again, all are: the cluster does not know which of its keys came from which master.
//!
//! In shards, `slot_marks` executes the changes, and a transaction of its own then stores the progress.

use std::fs::File;
use std::io::{
    Write, {self},
};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use quorate_client::{Access, Reply, encode};
use quorate_console::{EXIT_FAILED, Failure, show_progress};
use quorate_net::Address;
use quorate_runtime::{Clock, arbitrary_seed};
use quorate_wire::resp::errors::ErrorKind;

use super::changes::{Change, Changes, transaction_length};
use super::connection::Server;
use super::file::Input;
use super::loader::{KeySink, Loader};
use super::master_changes::{MasterChanges, Next};
use super::progress::{Details, PROGRESS_KEY, Position, Progress, Stage};
use super::receiver::{may_receive_later, receive, receive_later};
use super::redis_cluster::{RESHARDING, Topology};
use super::replication::{Link, Offset, Request, Start};
use super::report::{Origin, printable};
use super::requests::{ATTEMPTS_MAX, RETRY_INTERVAL, Words, may_repeat, words};
use super::slot_marks::Marks;
use super::spool::temporary_file;
use super::syntax::field;
use super::target::{Condition, TAKEN_OVER, Target};
use super::translate::always_succeeds;
use super::{Report, file, topology};

/// How long to wait before the next attempt to connect to the source.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);

/// How often the progress is checked while there are no changes.
const IDLE_INTERVAL: Duration = Duration::from_millis(200);

/// How long to wait for changes if other masters can have some meanwhile.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// How often a process tries to take over the progress from another one.
const FIRST_ATTEMPTS_MAX: u32 = 3;

/// For each reason why keys were not copied, the progress has this number of names. Each transaction writes
/// them.
const STORED_NAMES_MAX: usize = 10;

/// Why following has ended.
enum End {
    /// The progress was changed or deleted by another process.
    Replaced,
    Failed(Failure),
}

impl From<Failure> for End {
    fn from(failure: Failure) -> End {
        End::Failed(failure)
    }
}

/// Copies the changes of a server.
struct Follower {
    from: Address,
    access: Access,
    target: Target,
    /// The masters of the source at the last connection.
    topology: Topology,
    /// Whether the changes since the stored progress are of no use, so that all masters must be copied again.
    needs_new_copy: bool,
    /// The revision of the key with the progress.
    revision: i64,
    /// Its value at that revision.
    stored: Option<Progress>,
    marks: Marks,
    /// Whether this process has written that key.
    has_written: bool,
    /// Whether the source has accepted a connection, so that later failures can be temporary.
    was_connected: bool,
    /// Whether a snapshot must come on the same connection as the changes, because some were lost otherwise.
    uses_one_connection: bool,
    /// What the next transaction stores in the progress.
    details: Details,
    /// Whether the cluster has these details already.
    are_details_stored: bool,
}

/// Follows a server until `--switch` is called, or until the process is stopped.
pub(super) fn follow(from: Address, access: Access, mut target: Target) -> Result<ExitCode, Failure> {
    target.check_is_quorate()?;
    let details =
        Details { process: arbitrary_seed(), source: topology::identify(&from), ..Details::default() };
    let mut follower = Follower {
        topology: Topology::single(from.clone()),
        needs_new_copy: false,
        from,
        access,
        target,
        revision: 0,
        stored: None,
        marks: Marks::default(),
        has_written: false,
        was_connected: false,
        uses_one_connection: false,
        details,
        are_details_stored: true,
    };
    let end = follower.run();
    show_progress("");
    match end {
        End::Replaced => follower.finish(),
        End::Failed(failure) => Err(failure),
    }
}

impl Follower {
    /// Follows the source, and connects again after each lost connection, until following ends.
    fn run(&mut self) -> End {
        let (mut last_reason, mut attempts) = (String::new(), 1);
        loop {
            match self.follow_once() {
                Ok(reason) => {
                    show_progress("");
                    if reason != last_reason {
                        eprintln!("{}: {}; connecting again", self.from, printable(&reason));
                    }
                    last_reason = reason;
                    thread::sleep(RECONNECT_INTERVAL);
                }
                // The last transaction of a process that was killed can take effect after the start.
                Err(End::Replaced) if !self.has_written && attempts < FIRST_ATTEMPTS_MAX => attempts += 1,
                Err(end) => return end,
            }
        }
    }

    /// Finds out why the progress has changed. Only a switch without losses is a success.
    fn finish(&mut self) -> Result<ExitCode, Failure> {
        let reason = match Progress::read(&mut self.target)? {
            (revision, Some(mut switched @ Progress { stage: Stage::Switched, .. })) => {
                // `switch` deletes the key when this process has seen it, or after some seconds.
                switched.details.process = self.details.process;
                switched.replace(revision, &mut self.target)?;
                let losses = switched.details.losses;
                eprintln!("the cluster no longer follows {}{}", self.from, losses.describe_losses());
                return Ok(if losses.is_complete() {
                    ExitCode::SUCCESS
                } else {
                    ExitCode::from(EXIT_FAILED)
                });
            }
            (_, Some(_)) => TAKEN_OVER,
            (_, None) => {
                "the key with the progress was deleted; unless --switch has succeeded, the copy is lost"
            }
        };
        eprintln!("stopped following {}: {reason}{}", self.from, self.details.losses.describe_losses());
        Ok(ExitCode::from(EXIT_FAILED))
    }

    /// Connects, and applies changes until the connection is lost. Returns the reason.
    fn follow_once(&mut self) -> Result<String, End> {
        let progress = self.read_progress()?;
        let mut inspected = None;
        if let Some(reason) = self.find_masters(&mut inspected)? {
            return Ok(reason);
        }
        let known = match &progress {
            Some(Progress { stage: Stage::Following(positions), details })
                if details.division == self.topology.division() && !self.needs_new_copy =>
            {
                &positions[..]
            }
            _ => &[],
        };
        // `copied` is `None` as long as all masters continue with their changes.
        let (mut masters, mut copied) = (Vec::new(), None::<Report>);
        for (at, master) in self.topology.masters.clone().into_iter().enumerate() {
            let position = known.get(at).filter(|_| copied.is_none());
            let (link, start, source) = match self.open(&master.address, position, inspected.take()) {
                Ok(opened) => opened,
                Err(error) => return self.connection_failure(&master.address, &error).map_err(End::Failed),
            };
            match (start, position.cloned()) {
                (Start::Continue(id), Some(mut position)) => {
                    // Slots may have changes beyond the progress, which a new master has never had.
                    let is_new = id.as_ref().is_some_and(|id| *id != position.offset.id);
                    self.details.may_differ |= is_new && !self.has_written && self.target.has_shards();
                    position.offset.id = id.unwrap_or(position.offset.id);
                    let spool = receive(link, position.offset.bytes).map_err(|error| cannot_spool(&error))?;
                    masters.push(MasterChanges::new(master.address, position, spool));
                }
                (Start::Continue(_), None) => {
                    return Err(Failure::io(format!("{} has sent no snapshot", master.address)).into());
                }
                (Start::Snapshot(_), Some(_)) if at > 0 => {
                    self.needs_new_copy = true;
                    return Ok(format!("{} no longer has the changes since its snapshot", master.address));
                }
                (Start::Snapshot(offset), _) => {
                    if at == 0 {
                        self.check_source(progress.as_ref(), &offset)?;
                    }
                    match self.copy_snapshot((at, master.address), link, offset, source)? {
                        Ok((master, report)) => {
                            masters.push(master);
                            copied.get_or_insert_default().merge(report);
                        }
                        Err(error) => return Ok(error.to_string()),
                    }
                }
            }
        }
        self.begin_following(&mut masters, copied)?;
        self.apply_changes(&mut masters)
    }

    /// Updates the masters of the source. Returns the reason if they cannot be followed now. If the source is
    /// a single server, stores the result of [`inspect`] in `inspected`.
    fn find_masters(&mut self, inspected: &mut Option<(Server, String)>) -> Result<Option<String>, Failure> {
        let found = if self.topology.is_sharded() {
            self.topology.refresh(&self.access)
        } else {
            *inspected = inspect(self.topology.masters[0].address.clone(), &self.access);
            let Some((source, info)) = inspected else { return Ok(None) };
            Topology::of(source, info)
        };
        let is_settled = found.and_then(|found| {
            self.topology = found;
            if !self.topology.is_sharded() {
                return Ok(true);
            }
            *inspected = None;
            self.topology.is_settled(&mut self.topology.connect(&self.access)?)
        });
        match is_settled {
            Ok(is_settled) => Ok((!is_settled).then(|| RESHARDING.to_owned())),
            Err(failure) if self.was_connected => Ok(Some(failure.message)),
            Err(failure) => Err(failure),
        }
    }

    /// Connects to a master as a replica that has reached `position`. If the connection has only a snapshot,
    /// also returns one for ordinary commands. `inspected`: the result of [`inspect`], if it is known.
    fn open(
        &mut self,
        address: &Address,
        position: Option<&Position>,
        inspected: Option<(Server, String)>,
    ) -> io::Result<(Link, Start, Option<Server>)> {
        let offset = position.map(|position| &position.offset);
        let source = inspected
            .or_else(|| self.topology.is_sharded().then(|| inspect(address.clone(), &self.access))?);
        let source = source.filter(|(_, info)| !self.uses_one_connection && may_receive_later(info, offset));
        let request = if source.is_some() { Request::Snapshot } else { Request::Changes(offset) };
        let (link, start) = Link::open(address, &self.access, request)?;
        self.was_connected = true;
        let source = source.filter(|_| link.has_only_snapshot).map(|(source, _)| source);
        Ok((link, start, source))
    }

    /// Stores the positions from which the masters are followed. `copied`: what their snapshots contained, if
    /// they have sent some.
    fn begin_following(&mut self, masters: &mut [MasterChanges], copied: Option<Report>) -> Result<(), End> {
        self.details.last_changes.resize(masters.len(), 0);
        copied.iter().for_each(|report| self.details.losses.merge(report.losses(usize::MAX)));
        self.execute(&[], &following(masters))?;
        if let Some(report) = copied {
            masters.iter_mut().for_each(|master| master.acknowledge(0, true));
            let of =
                if masters.len() > 1 { format!("the {} masters of ", masters.len()) } else { String::new() };
            eprintln!("{report}; following {of}{}", self.from);
        }
        Ok(())
    }

    /// A snapshot replaces everything in the cluster. Checks that the cluster is no copy of another server.
    /// `offset` is that of the snapshot.
    fn check_source(&self, progress: Option<&Progress>, offset: &Offset) -> Result<(), Failure> {
        let Some(progress) = progress else { return Ok(()) };
        // A replica that has become the primary remembers the id that it had before.
        let was_replica = || {
            inspect(self.from.clone(), &self.access)
                .is_some_and(|(_, info)| field(&info, "master_replid2") == progress.history())
        };
        let followed = &progress.details.source;
        if *followed == self.details.source || progress.history() == Some(&offset.id) || was_replica() {
            eprintln!("{} sends a new snapshot, which replaces the keys of the cluster", self.from);
            return Ok(());
        }
        let text = format!(
            "the cluster is a copy of another server, and can follow only one: {followed}. If its keys \
             are not needed, stop the other --follow, and delete them with 'quorate cli FLUSHALL'"
        );
        Err(Failure::usage_of("import", text))
    }

    /// Decides whether to connect again after this error. `Ok` contains the reason to print before the next
    /// attempt; `Err` ends the import.
    fn connection_failure(&self, address: &Address, error: &io::Error) -> Result<String, Failure> {
        let text = error.to_string();
        let is_reply = error.kind() == io::ErrorKind::Other;
        let is_temporary = matches!(
            ErrorKind::of(text.as_bytes()),
            Some(ErrorKind::NoPrimaryLink | ErrorKind::Loading | ErrorKind::PrimaryDown)
        );
        if is_temporary || self.was_connected && !is_reply {
            return Ok(text);
        }
        let hint = if ErrorKind::UnknownCommand.matches(text.as_bytes())
            || ErrorKind::NoPermission.matches(text.as_bytes())
        {
            ". This server does not permit replication; omit --follow to copy it with ordinary commands"
        } else {
            ""
        };
        Err(Failure::io(format!("cannot follow {address}: {text}{hint}")))
    }

    /// How far the cluster has got. `None` if it is empty.
    fn read_progress(&mut self) -> Result<Option<Progress>, End> {
        let (revision, progress) = Progress::read(&mut self.target)?;
        let is_first = !self.has_written;
        if !is_first && !self.is_unchanged(revision, progress.as_ref()) {
            return Err(End::Replaced);
        }
        (self.revision, self.stored) = (revision, progress.clone());
        match &progress {
            None => self.check_empty()?,
            Some(Progress { stage: Stage::Switched, .. }) => {
                let text = "the cluster no longer follows another server, but '--switch' was \
                            interrupted; repeat it";
                return Err(Failure::usage_of("import", text).into());
            }
            Some(Progress { details, .. }) if is_first => {
                self.details.losses = details.losses.clone();
                self.details.last_changes.clone_from(&details.last_changes);
                self.details.executed.clone_from(&details.executed);
                self.details.division = details.division;
                self.details.may_differ = details.may_differ || details.is_unconfirmed;
                if !details.losses.is_complete() {
                    eprintln!("the copy is incomplete:{}", details.losses.describe_losses());
                }
            }
            Some(_) => {}
        }
        Ok(progress)
    }

    /// Whether no other process has written the progress. In shards, it also gets a new revision when its
    /// slot moves, which is then remembered.
    fn is_unchanged(&mut self, revision: i64, progress: Option<&Progress>) -> bool {
        if self.target.has_shards() && progress == self.stored.as_ref() {
            self.revision = revision;
        }
        self.revision == revision
    }

    /// Reads the progress, and fails if another process has written it.
    fn check_is_unchanged(&mut self) -> Result<(), End> {
        let (revision, progress) = Progress::read(&mut self.target)?;
        if self.is_unchanged(revision, progress.as_ref()) { Ok(()) } else { Err(End::Replaced) }
    }

    /// It is met until the progress changes.
    fn condition(&self) -> Condition {
        let value = self.stored.iter().flat_map(|progress| progress.encode().into_bytes()).collect();
        Condition { key: PROGRESS_KEY, revision: self.revision, value }
    }

    /// Following replaces everything in the cluster, so it must not contain other keys.
    fn check_empty(&mut self) -> Result<(), End> {
        self.target.layout()?;
        let replies = self.target.run_on_each(&[&b"INFO"[..], b"keyspace"])?;
        let text = |reply: &Reply| reply.text().ok_or_else(|| self.target.unexpected(reply));
        let keyspaces = replies.iter().map(text).collect::<Result<Vec<_>, _>>()?;
        if keyspaces.iter().flat_map(|text| text.lines()).any(|line| line.starts_with("db")) {
            let text = "the cluster contains keys, and --follow makes it a copy of the other server. If \
                        nobody needs the keys, delete them with 'quorate cli FLUSHALL'";
            let place = if self.target.has_shards() { " on each shard" } else { " in database 15" };
            return Err(Failure::usage_of("import", format!("{text}{place}")).into());
        }
        Ok(())
    }

    /// Deletes everything, before the snapshot with this offset is loaded.
    fn begin_loading(&mut self, offset: &Offset) -> Result<(), End> {
        (self.details.losses, self.details.division) = (Report::default(), self.topology.division());
        let commands = [words(&[b"FLUSHALL"]), words(&[b"FUNCTION", b"FLUSH"])].map(Change::new);
        let stage = Stage::Loading(offset.id.clone());
        // Shards cannot refuse the last batch of a process that this one replaces.
        let may_differ = self.target.has_shards() && !self.has_written && self.stored.is_some();
        if self.target.has_shards() {
            self.empty_shards(&commands[0], &stage)?;
        } else {
            self.execute(&Vec::from_iter(commands.iter().chain(&Change::flush_etcd())), &stage)?;
        }
        (self.details.may_differ, self.details.last_changes, self.needs_new_copy) =
            (may_differ, Vec::new(), false);
        (self.details.executed, self.marks) = Default::default();
        Ok(())
    }

    /// Deletes all keys and functions of all shards. The progress says so first.
    fn empty_shards(&mut self, flush: &Change, stage: &Stage) -> Result<(), End> {
        for _ in 0..ATTEMPTS_MAX {
            let before = self.target.layout()?.owners;
            self.execute(&[flush], stage)?;
            let mut replies = self.target.run_on_each(&["FUNCTION", "FLUSH"])?;
            let emptied = self.target.part_of(PROGRESS_KEY);
            for part in self.target.parts().into_iter().filter(|part| *part != emptied) {
                replies.push(self.target.run_on(part, 0, &["FLUSHALL"])?);
            }
            if let Some(error) = replies.iter().find(|reply| reply.is_error()) {
                return Err(self.target.unexpected(error).into());
            }
            // Keys may have moved to a shard that was emptied already.
            if self.target.layout()?.owners == before {
                return Ok(());
            }
        }
        Err(Failure::io("slots keep moving between the shards; try again later").into())
    }

    /// Stores the snapshot of the source in a temporary file, because `load` reads it twice: to check it, and
    /// to copy it.
    fn receive_snapshot(&mut self, link: &mut Link) -> io::Result<File> {
        let mut snapshot = temporary_file()?;
        let mut received = 0;
        link.receive_snapshot(|bytes| {
            received += bytes.len();
            show_progress(&format!("receiving a snapshot: {} MB", received / 1_000_000));
            snapshot.write_all(bytes)
        })?;
        Ok(snapshot)
    }

    /// Copies the snapshot of the master with this number and address, while the later changes are received:
    /// from `link`, or on another connection to `source` if the link has only the snapshot. The inner error
    /// is the reason why a connection was lost.
    fn copy_snapshot(
        &mut self,
        (at, address): (usize, Address),
        mut link: Link,
        mut offset: Offset,
        source: Option<Server>,
    ) -> Result<io::Result<(MasterChanges, Report)>, End> {
        let (access, is_loaded) = (self.access.clone(), AtomicBool::new(false));
        let mut spool = None;
        let (loaded, later) = thread::scope(|scope| {
            let later =
                source.map(|source| scope.spawn(|| receive_later(source, &access, &offset, &is_loaded)));
            let load = || -> Result<io::Result<_>, End> {
                if at == 0 {
                    self.begin_loading(&offset)?;
                }
                let snapshot = match self.receive_snapshot(&mut link) {
                    Ok(snapshot) => snapshot,
                    Err(error) => return Ok(Err(error)),
                };
                if later.is_none() {
                    spool = Some(receive(link, 0).map_err(|error| cannot_spool(&error))?);
                }
                Ok(Ok(self.load(&snapshot)?))
            };
            let loaded = load();
            is_loaded.store(true, Ordering::Relaxed);
            (loaded, later.map(|later| later.join().expect("a connection does not panic")))
        });
        let (spool, id) = match (later, spool) {
            (Some(Ok(received)), _) => received,
            (None, Some(spool)) => (spool, None),
            (later, _) => {
                self.uses_one_connection |= later.is_some();
                let error = io::Error::other("the changes since the snapshot are no longer available");
                return Ok(loaded?.and(Err(error)));
            }
        };
        if !matches!(loaded, Ok(Ok(_))) {
            spool.abandon();
        }
        let (report, database) = match loaded? {
            Ok(loaded) => loaded,
            Err(error) => return Ok(Err(error)),
        };
        offset.id = id.unwrap_or(offset.id);
        self.details.last_changes.push(offset.bytes);
        Ok(Ok((MasterChanges::new(address, Position { offset, database, done: 0 }, spool), report)))
    }

    /// Loads a snapshot. Returns what was copied, and the database that the source has selected.
    fn load(&mut self, snapshot: &File) -> Result<(Report, u64), End> {
        let open = || Input::of_file("the snapshot".to_owned(), snapshot);
        let summary = file::check(open()?)?;
        // If another process has begun to follow, it has deleted everything, and must not get older values.
        let target = self.target.another().with_condition(self.condition());
        let mut loader = Loader::start(target, false)?.with_expiry_delay();
        loader.report().total = summary.keys;
        let copied = file::copy(open()?, &mut loader, &Clock::start());
        let (report, finished) = loader.finish();
        finished.and(copied)?;
        show_progress("");
        Ok((report, summary.database))
    }

    /// Applies changes until a connection is lost. Returns the reason.
    fn apply_changes(&mut self, masters: &mut [MasterChanges]) -> Result<String, End> {
        let (have_masters_changed, is_sharded) = (self.topology.watch(&self.access), masters.len() > 1);
        let (mut idle_time, is_one_of_many) = (Duration::ZERO, is_sharded || self.target.has_shards());
        while !have_masters_changed.load(Ordering::Relaxed) {
            let mut is_idle = true;
            for at in 0..masters.len() {
                match masters[at]
                    .next(if is_sharded { Duration::ZERO } else { IDLE_INTERVAL }, is_one_of_many)?
                {
                    Next::Changes(Changes { needs_new_copy: Some(command), .. }) => {
                        self.needs_new_copy = true;
                        return Ok(format!(
                            "after {command} on {}, all keys are copied again",
                            masters[at].address
                        ));
                    }
                    Next::Changes(changes) => {
                        self.apply(masters, at, &changes)?;
                        is_idle = false;
                    }
                    Next::Nothing => {}
                    Next::End(reason) => return self.check_while_idle(masters).map(|()| reason),
                }
            }
            if is_idle && is_sharded {
                thread::sleep(POLL_INTERVAL);
                idle_time += POLL_INTERVAL;
            }
            if is_idle && (!is_sharded || idle_time >= IDLE_INTERVAL) {
                idle_time = Duration::ZERO;
                self.check_while_idle(masters)?;
            }
        }
        self.check_while_idle(masters).map(|()| "the masters or their hash slots have changed".to_owned())
    }

    /// Stores the results of the last transaction, if that is necessary. Fails if another process has changed
    /// the progress.
    fn check_while_idle(&mut self, masters: &[MasterChanges]) -> Result<(), End> {
        if !self.are_details_stored {
            return self.execute(&[], &following(masters));
        }
        self.check_is_unchanged()
    }

    /// Executes changes of the master with the number `at`, and stores the position after them. A transaction
    /// of the source can be larger than the cluster permits, so it may be divided.
    fn apply(&mut self, masters: &mut [MasterChanges], at: usize, changes: &Changes) -> Result<(), End> {
        let (commands, before) = (&changes.commands, masters[at].position.clone());
        let after = |bytes: usize| before.offset.bytes + bytes as u64;
        changes.changed_bytes.into_iter().for_each(|bytes| self.details.last_changes[at] = after(bytes));
        let mut done = before.done.min(commands.len());
        let last_select = |commands: &[Change]| commands.iter().rfind(|change| change.is_select()).cloned();
        let mut selected = last_select(&commands[..done]).or_else(|| Change::select(before.database));
        loop {
            let end = done + transaction_length(&commands[done..]);
            let part: Vec<&Change> = if self.target.has_shards() {
                self.execute_in_shards(at, selected.as_ref(), &commands[done..end])?;
                Vec::new()
            } else {
                selected.iter().chain(&commands[done..end]).collect()
            };
            let position = &mut masters[at].position;
            if end < commands.len() {
                position.done = end;
            } else {
                (position.offset.bytes, position.database) = (after(changes.bytes), changes.database);
                position.done = before.done.saturating_sub(commands.len());
            }
            self.execute(&part, &following(masters))?;
            if end == commands.len() {
                break;
            }
            selected = last_select(&commands[done..end]).or(selected);
            done = end;
        }
        masters[at].acknowledge(changes.bytes, changes.is_asked);
        let behind: u64 = masters.iter().map(MasterChanges::behind).sum();
        show_progress(&format!("following {}: {behind} bytes behind", self.from));
        Ok(())
    }

    /// Executes changes of the master with the number `at`. The next progress must count them.
    fn execute_in_shards(
        &mut self,
        at: usize,
        select: Option<&Change>,
        changes: &[Change],
    ) -> Result<(), End> {
        let (condition, executed) = (self.condition(), &mut self.details.executed);
        executed.resize(executed.len().max(at + 1), 0);
        let outcome =
            self.marks.execute(&mut self.target, (select, changes), executed[at] + 1, &condition)?;
        executed[at] += changes.len() as u64;
        self.details.may_differ |= outcome.may_differ;
        outcome.losses.iter().for_each(|(origin, reason)| self.note_loss(origin, reason));
        Ok(())
    }

    /// Executes commands in a transaction that also sets the progress. Commands that the cluster refuses are
    /// left out, and reported.
    fn execute(&mut self, changes: &[&Change], stage: &Stage) -> Result<(), End> {
        let mut commands = Vec::new();
        for Change { origin, words, may_differ } in changes {
            self.details.may_differ |= may_differ;
            match words {
                Ok(words) => commands.push((origin, words)),
                Err(reason) => self.note_loss(origin, reason),
            }
        }
        let mut attempts = 0..ATTEMPTS_MAX;
        while attempts.next().is_some() {
            let is_unconfirmed = !commands.iter().all(|(_, words)| always_succeeds(words));
            let losses = self.details.losses.losses(STORED_NAMES_MAX);
            let details = Details { losses, is_unconfirmed, ..self.details.clone() };
            let progress = Progress { stage: stage.clone(), details };
            let mut replies = self.send(&commands, &progress)?;
            self.are_details_stored = !is_unconfirmed;
            let results = match replies.pop().expect("EXEC has a reply") {
                Reply::Array(results) => results,
                // The transaction was executed before the connection was lost, or another process has changed
                // the progress, or its slot has moved.
                Reply::Nil if self.was_executed(&progress)? => return Ok(()),
                Reply::Nil => {
                    self.check_is_unchanged()?;
                    continue;
                }
                error if may_repeat(&error) || replies.iter().any(may_repeat) => {
                    thread::sleep(RETRY_INTERVAL);
                    if self.was_executed(&progress)? {
                        return Ok(());
                    }
                    continue;
                }
                error => {
                    // The replies to MULTI and EXPECT come first.
                    let replies = &replies[2..2 + commands.len()];
                    if !replies.iter().any(Reply::is_error) {
                        return Err(self.target.unexpected(&error).into());
                    }
                    self.note_errors(&commands, replies);
                    let mut replies = replies.iter();
                    commands.retain(|_| replies.next().is_some_and(|reply| !reply.is_error()));
                    // Each attempt finds only one command that reaches a limit.
                    attempts = 0..ATTEMPTS_MAX;
                    continue;
                }
            };
            let [.., Reply::Status(_), Reply::Integer(revision)] = &results[..] else {
                let error = results.iter().rfind(|reply| reply.is_error());
                return Err(self.target.unexpected(error.unwrap_or(&Reply::Nil)).into());
            };
            (self.revision, self.stored, self.has_written) = (*revision, Some(progress), true);
            // EXPECT and SELECT have results, too, but not necessarily.
            let results = &results[results.len().saturating_sub(commands.len() + 3)..];
            self.note_errors(&commands, results);
            return if results.iter().any(Reply::is_error) { self.execute(&[], stage) } else { Ok(()) };
        }
        Err(Failure::io(format!("{} does not accept writes", self.target.address())).into())
    }

    /// Sends a transaction with these commands and the progress. Returns all replies, up to that to EXEC.
    fn send(&mut self, commands: &[(&Origin, &Words)], progress: &Progress) -> Result<Vec<Reply>, Failure> {
        let revision = self.revision.to_string();
        let mut requests =
            [encode(&["MULTI"]), encode(&[b"EXPECT", PROGRESS_KEY, revision.as_bytes()])].concat();
        commands.iter().for_each(|(_, words)| requests.extend(encode(words)));
        requests.extend(encode(&["SELECT", "0"]));
        requests.extend(encode(&[b"SET", PROGRESS_KEY, progress.encode().as_bytes()]));
        requests.extend(encode(&[b"REVISION", PROGRESS_KEY]));
        requests.extend(encode(&["EXEC"]));
        self.target.exchange(0, &requests, commands.len() + 6)
    }

    /// Whether the transaction that sets this progress was executed, although its results are lost. If so,
    /// remembers the new revision of the key.
    fn was_executed(&mut self, expected: &Progress) -> Result<bool, Failure> {
        let (revision, progress) = Progress::read(&mut self.target)?;
        let was_executed = progress.as_ref() == Some(expected);
        if was_executed {
            (self.revision, self.stored, self.has_written) = (revision, progress, true);
            self.details.may_differ |= expected.details.is_unconfirmed;
        }
        Ok(was_executed)
    }

    /// Reports the commands that have failed.
    fn note_errors(&mut self, commands: &[(&Origin, &Words)], replies: &[Reply]) {
        for ((origin, _), reply) in commands.iter().zip(replies) {
            // Clients delete a library of functions on each master.
            let is_repeated =
                |error: &&[u8]| self.topology.is_sharded() && ErrorKind::NoLibrary.matches(error);
            if let Some(error) = reply.error().filter(|error| !is_repeated(error)) {
                self.note_loss(origin, &String::from_utf8_lossy(error));
            }
        }
    }

    fn note_loss(&mut self, origin: &Origin, reason: &str) {
        show_progress("");
        eprintln!("{}", self.details.losses.skip_command(origin, reason));
    }
}

/// The stage in which the cluster has the changes up to the positions of these masters.
fn following(masters: &[MasterChanges]) -> Stage {
    Stage::Following(masters.iter().map(|master| master.position.clone()).collect())
}

fn cannot_spool(error: &io::Error) -> Failure {
    Failure::io(format!("cannot create a temporary file: {error}"))
}

/// A connection to the source for ordinary commands, and its reply to INFO. `None` if the source refuses: a
/// replica needs no permission for that.
fn inspect(address: Address, access: &Access) -> Option<(Server, String)> {
    let mut source = Server::connect(address, access).ok()?;
    let info = source.request(&[b"INFO"]).ok()?.text()?;
    Some((source, info))
}
