//! Clusters that begin with data on one node, and then grow: after a restore, an import or a recovery.
//!
//! A recovery can lose writes, so the run continues in a new [`World`], with a new oracle and new clients.
//! These send generated requests, whose checks work with any data.

use quorate_base::identity::{ClusterId, Incarnation};
use quorate_base::lower_limits;
use quorate_base::prng::Prng;
use quorate_commands::{Batch, Update};
use quorate_group::Roster;
use quorate_group::recovery::{Precautions, Storage, begin_first_log, write_first_snapshot};
use quorate_raft::{Index, NodeId, Position, Term};
use quorate_storage::wal;
use quorate_store::{ClusterTime, Store, SupportedVersions};

use crate::environment::data_directory::NodeSettings;
use crate::environment::wires::address_of;
use crate::environment::world::World;
use crate::failures::fault::Fault;
use crate::oracle::{StampInterval, Violation, fail};
use crate::reports::feature::Feature;
use crate::reports::trace::Trace;
use crate::runs::options::RunOptions;
use crate::runs::settings::{Origin, Settings};

/// Together with the seed of a run, this decides its origin, and its faults of members and directories.
const SEED: u64 = 0x0816;

/// These faults, and how many of 1,000 runs have each.
const FAULTS: [(Fault, u64); 4] = [
    (Fault::ReplaceMember, 350),
    (Fault::ChangePeers, 120),
    (Fault::UnmountDirectory, 150),
    (Fault::RollBackDirectory, 100),
];

impl Settings {
    /// Chooses the origin and each of these faults independently.
    pub(crate) fn choose_origin_and_directory_faults(&mut self, seed: u64) {
        let mut prng = Prng::new(seed ^ SEED);
        if prng.chance(300) {
            self.origin = prng.pick(&[Origin::Restore, Origin::Import]);
            // Real data is often so large that its first snapshot remains the newest one for a long time.
            self.snapshot_bytes = Prng::new(!seed ^ SEED).pick(&[self.snapshot_bytes, 1 << 30]);
        }
        for (fault, runs) in FAULTS {
            let weight = prng.pick(&[2, 5]);
            self.injected_faults.extend(std::iter::repeat_n(fault, weight * usize::from(prng.chance(runs))));
        }
    }

    /// The program that recovers has the latest release, and so have all nodes afterwards.
    fn adjust_for_recovery(&mut self, seed: u64, directory: Incarnation) {
        self.recovered_directory = Some(directory);
        (self.origin, self.versions) = (Origin::Recovery, SupportedVersions::default());
        self.injected_faults.retain(|fault| *fault != Fault::ChangeRelease);
        // The clients of the etcd port expect that their keys do not exist.
        (self.clients.use_etcd, self.is_deep) = (false, false);
        self.use_generated_requests(seed);
    }
}

impl World {
    /// Gives node 0 the data of a backup or of Redis, if the run begins like that. No client uses its keys.
    pub(crate) fn load_first_data(&mut self) {
        let (feature, index, term) = match self.settings.origin {
            Origin::Restore => (Feature::Restore, 5 + self.prng.below(20), 1 + self.prng.below(5)),
            Origin::Import => (Feature::Import, 1, 1),
            Origin::Empty | Origin::Recovery => return,
        };
        let mut store = Store::with_version(self.settings.versions.latest);
        let (stamp, batch) =
            (ClusterTime(self.local_time(0).wall.0), Batch::one(&["set", "earlier", "data"]));
        quorate_commands::apply(
            &mut store,
            &Update { stamp, commands: batch.commands(), ..Update::default() },
        );
        self.coverage.note(feature);
        self.begin_with_data(0, Position { index: Index(index), term: Term(term) }, store);
    }

    /// Makes a machine of a new world the only voter, with this data. The others are empty, and will join.
    pub(crate) fn begin_with_data(&mut self, at: usize, last: Position, mut store: Store) {
        (0..self.machines.len()).for_each(|other| self.forget_directory(other));
        let roster = self.lifecycle.first_roster.clone();
        self.write_first_files(at, self.cluster(), last, &mut store, roster.as_ref());

        let note = roster.as_ref().map(Roster::to_note).unwrap_or_default();
        let stamped = StampInterval { from: self.now, until: self.now };
        self.oracle.begin_with_data(NodeId(self.machines[at].id()), &note, last, store, stamped);
        self.trace_line(|| format!("node {at} begins a cluster with the data up to {last:?}"));
        self.call_administrator();
    }

    /// Formats the empty directory of a machine as the only voter of a cluster with this data.
    pub(crate) fn write_first_files(
        &mut self,
        at: usize,
        cluster: ClusterId,
        last: Position,
        store: &mut Store,
        roster: Option<&Roster>,
    ) {
        self.format_directory(at, cluster, Vec::new(), last.index);

        let (data, now) = (&self.machines[at].data, self.local_time(at).wall);
        write_first_snapshot(data.snapshot_disk.clone(), data.settings.identity, last, store, roster, now)
            .expect("an empty disk has space for a snapshot");

        let log = wal::create(data.log_disk.clone(), data.settings.identity, data.settings.options);
        begin_first_log(&mut log.expect("the log is unused"), last).expect("an empty disk has space");
    }

    /// What `quorate recover` finds in a copy of a machine's directory; `None` if it has no usable data.
    pub(crate) fn recovered_data(&self, at: usize) -> Result<Option<(Position, Store)>, Violation> {
        if !self.has_directory(at) {
            return Ok(None);
        }
        let (machine, data) = (&self.machines[at], self.machines[at].data.copy());
        let NodeSettings { identity, options, .. } = data.settings;
        let (disks, versions) = ((data.log_disk, data.snapshot_disk), SupportedVersions::default());
        let is_damaged = machine.was_damaged || machine.has_flipped_bit();
        quorate_group::test_faults::enable(identity.node);
        let opened =
            Storage::open_and_repair(disks, identity, options, versions, Precautions::default(), true);
        let storage = match opened.and_then(|(mut storage, _)| storage.apply_all().map(|_| storage)) {
            Ok(storage) => storage,
            Err(_) if is_damaged => return Ok(None),
            Err(error) => return fail("D4", format!("node {at} cannot be recovered: {error}")),
        };
        let (last, store) = (storage.recovered.start, storage.store);
        let expected = self.oracle.digest_after(last).filter(|_| !self.has_broken_commands());
        if expected.is_some_and(|digest| digest != store.digest()) {
            return fail("S21", format!("a recovery of node {at} has the wrong state at {last:?}"));
        }
        Ok((last.index > Index(0)).then_some((last, store)))
    }

    /// Follows "The majority is lost" in the manual, except that directories which are away may return.
    /// Returns whether the run continues with a new cluster, which it does at most once.
    pub(crate) fn recover(&mut self, options: &RunOptions) -> Result<bool, Violation> {
        let survivors =
            (0..self.machines.len()).filter(|at| self.has_directory(*at) && self.is_available(*at));
        let survivor = survivors.max_by_key(|at| self.oracle.last_stored(*at));
        let is_wanted =
            self.settings.origin != Origin::Recovery && options.bug.or(self.released_bug).is_none();
        let Some(at) = survivor.filter(|_| is_wanted) else { return Ok(false) };
        let Some((last, mut store)) = self.recovered_data(at)? else { return Ok(false) };
        // The new clients begin with the users of a new cluster.
        std::mem::take(store.users_mut());
        self.trace_line(|| format!("-- node {at} is recovered"));
        let directory = self.machines[at].data.settings.identity.incarnation;
        let next =
            World::adjusted(options, Trace::new(None), |it| it.adjust_for_recovery(options.seed, directory));
        let old = std::mem::replace(self, next);
        let lineage = Roster::default().lineage(old.cluster(), &store);
        self.continue_after(old);
        self.lifecycle.is_declared = self.prng.chance(200);
        let replaced = (0..self.machines.len()).filter(|it| *it != at && self.lifecycle.is_declared);
        let replaced = replaced.map(|it| address_of(None, it).to_string()).collect();
        self.lifecycle.first_roster =
            Some(Roster::of_successor(lineage.next(self.local_time(at).wall), replaced));
        self.coverage.note(Feature::Recovery);
        self.begin_with_data(at, last, store);
        self.start_clients_and_faults();
        Ok(true)
    }

    /// Takes over what belongs to the whole run.
    fn continue_after(&mut self, old: World) {
        // The checks must know the limits under which the nodes run.
        self.settings.work_max = old.settings.work_max;
        lower_limits::set(self.settings.reply_bytes_max, self.settings.work_max);

        self.postpone(old.now);
        self.lifecycle.predecessor = Some(old.cluster());
        (self.prng, self.trace, self.network) = (old.prng, old.trace, old.network);
        (self.events, self.injections, self.last_request) = (old.events, old.injections, old.last_request);
        (self.coverage, self.sometimes) = (old.coverage, old.sometimes);
        self.network.wires.clear();
        self.heal();
        self.expect_directories(old.lifecycle.directories);
    }
}
