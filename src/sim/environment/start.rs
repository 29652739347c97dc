//! Starts simulated nodes.

use quorate_base::limits::VALUE_BYTES_MAX;
use quorate_base::time::Span;
use quorate_commands::hash_password;
use quorate_group::SnapshotSchedule;
use quorate_group::peers::{ClientAddresses, ClusterKey, PeerIdentities, PeerSettings, Process as ProcessId};
use quorate_group::recovery::{Storage, StorageError};
use quorate_node::Node;
use quorate_raft::{Index, NodeId, Recovered};
use quorate_storage::disk::{DurabilityBug, SimDisk, Survival};
use quorate_storage::node_files::NodeFiles;

use crate::bugs::bug::Bug;
use crate::environment::data_directory::{Workers, with_whole_log};
use crate::environment::events::Event;
use crate::environment::machine::Process;
use crate::environment::wires::{address_for_clients, address_of};
use crate::environment::world::World;
use crate::oracle::{Checked, fail};
use crate::reports::excuse::Excuse;
use crate::runs::settings::{CLUSTER_NAME, ELECTION_TIMEOUT, SECRET, up_to};
use crate::workload::clients::ADMINISTRATOR_PASSWORD;

impl World {
    /// Starts the process of a machine, unless it runs already. If its recovery fails, an injected fault must
    /// be the reason. Depending on the fault, the process starts again later or stays down.
    pub(crate) fn start(&mut self, at: usize) -> Checked {
        if self.machines[at].process.is_some()
            || self.machines[at].is_lost
            || self.lifecycle.directories.is_awaited_by(at)
        {
            return Ok(());
        }
        self.machines[at].is_powered_off = false;
        if self.lifecycle.empty.contains_key(&at) {
            return self.start_newcomer(at);
        }
        if std::mem::take(&mut self.machines[at].loses_last_record) && !self.is_foreign(at) {
            self.damage_tail(at)?;
        }
        self.inject_bugs_into_files(at);
        let is_interrupted = self.interrupt_recovery(at);
        let durability_bug = self.bug.and_then(Bug::in_log_disk);
        let skips_sync = self.bug == Some(Bug::SkipSyncInRecovery);
        let data = &self.machines[at].data;
        data.log_disk.inject_bug(if skips_sync { Some(DurabilityBug::NoSync) } else { durability_bug });
        let opened =
            self.open_storage(at).and_then(|mut storage| Ok((with_whole_log(&mut storage)?, storage)));
        // `SkipSyncInRecovery` only affects the recovery.
        self.machines[at].data.log_disk.inject_bug(durability_bug);
        if self.has_died() {
            return self.die(at);
        }
        self.find_witnesses(at);
        let identities = self.machines[at].read_identities(&self.machines[at].data.file_disk);
        let (recovered, storage) = match opened {
            Ok(opened) => opened,
            Err(_) if is_interrupted => {
                self.sometimes.interrupted_recoveries += 1;
                let loses_power = self.prng.chance(700);
                let survival = loses_power.then(|| Survival::Random(self.prng.next_u64()));
                return self.kill(at, survival);
            }
            Err(StorageError::Version(_)) if self.has_older_release(at) => return self.upgrade_refused(at),
            Err(error) if self.machines[at].will_disk_fail => {
                return self.fail_on_disk_error(at, &error.to_string());
            }
            Err(_) if self.machines[at].is_disk_full => {
                let wait = up_to(&mut self.prng, ELECTION_TIMEOUT.times(2));
                self.enqueue(wait, Event::Start(at));
                return Ok(());
            }
            Err(error) if self.machines[at].has_flipped_bit() => {
                return self.keep_down(at, &error.to_string());
            }
            Err(error) if self.machines[at].was_damaged => {
                self.check_refusal(at, &error)?;
                return self.keep_down(at, &error.to_string());
            }
            Err(error) => return fail("D4", format!("node {at} cannot start: {error}")),
        };
        let identities = match identities {
            Ok(identities) => identities,
            Err(error) if self.machines[at].has_flipped_bit() => {
                return self.keep_down(at, &error.to_string());
            }
            Err(error) => return fail("D4", format!("node {at} cannot start: {error}")),
        };
        self.sometimes.torn_tails += u64::from(storage.findings.torn_tail.is_some());
        self.sometimes.snapshots_loaded_at_start += u64::from(storage.recovered.snapshot.is_some());
        let snapshot_end = recovered.snapshot.map_or(Index(0), |snapshot| snapshot.last.index);
        self.sometimes.committed_at_start += u64::from(recovered.applied > snapshot_end);
        self.start_node(at, storage, &recovered, identities)
    }

    /// Sometimes lets the next recovery of a node fail, and then returns `true`.
    fn interrupt_recovery(&mut self, at: usize) -> bool {
        let is_interrupted = self.prng.chance(self.settings.interrupted_recoveries);
        if is_interrupted {
            // The process ends at one of the first disk operations of the recovery.
            let is_log = self.prng.chance(700);
            let data = &self.machines[at].data;
            let disk = if is_log { &data.log_disk } else { &data.snapshot_disk };
            disk.stop_at(disk.operations() + 1 + self.prng.below(if is_log { 16 } else { 8 }));
        }
        is_interrupted
    }

    /// Keeps a node down after recovery has detected damage that it cannot repair.
    fn keep_down(&mut self, at: usize, error: &str) -> Checked {
        self.trace_line(|| format!("node {at} stays down: {error}"));
        self.sometimes.nodes_down_after_flipped_bit += 1;
        self.coverage.excuse(if self.has_peers() { Excuse::DamagedNodeDown } else { Excuse::NoGoodCopy });
        self.machines[at].is_lost = true;
        Ok(())
    }

    /// Starts a node with this storage. `recovered` contains all entries in the files of the log, so that the
    /// oracle can check them.
    fn start_node(
        &mut self,
        at: usize,
        mut storage: Storage<SimDisk>,
        recovered: &Recovered,
        identities: PeerIdentities,
    ) -> Checked {
        let seed = self.prng.next_u64();
        self.machines[at].process_number += 1;
        let id = NodeId(self.machines[at].id());
        // If the newest snapshot could not be read, the node starts with the older one.
        let may_lack_snapshot = self.machines[at].will_disk_fail && !storage.findings.damaged.is_empty();
        let is_damaged = self.machines[at].was_damaged || self.machines[at].has_flipped_bit();
        let damage = storage.writer.damage();
        if damage.is_found && !is_damaged {
            return fail("D4", format!("node {at} finds damage in files that only it has written"));
        }
        self.sometimes.logs_rebuilt += u64::from(damage.is_found);
        if !self.is_foreign(at) {
            self.oracle.check_recovery(at, id, recovered, may_lack_snapshot, is_damaged)?;
        }
        self.note_clocks();
        self.inject_bugs_into_recovered(at, &mut storage.recovered);
        if storage.recovered.snapshot.is_some() {
            self.inject_bugs_into_loaded_snapshot(&mut storage.store);
        }
        let machine = &mut self.machines[at];
        machine.will_disk_fail = false;
        machine.data.log_disk.restart();
        machine.data.snapshot_disk.restart();
        (machine.started, machine.clock_stopped) = (self.now, Span(0));
        machine.snapshots_found = storage.snapshots.ids().count();
        if self.settings.has_auto_membership() {
            self.choose_peers(at);
        }
        let process = self.start_process(at, storage, identities, seed);
        self.machines[at].process = Some(process);
        self.trace_line(|| {
            let last = recovered.start.index.0 + recovered.entries.len() as u64;
            let (hard, start) = (recovered.hard_state, recovered.start);
            format!("node {at} starts: {hard:?}, log after {start:?} up to {last}")
        });
        self.schedule_turn(at);
        self.start_worker_steps(at);
        Ok(())
    }

    /// The machines in the setting `peers` of a new process. A node that joins later only knows its own
    /// address, and learns the others. After the faults, a node that lacks entries is told all addresses.
    fn setting_peers(&self, at: usize, lacks_entries: bool) -> Vec<usize> {
        let founders = &self.machines[at].data.settings.config.voters;
        let is_ignored = lacks_entries && self.bug == Some(Bug::AskOnlyKnownMembers);
        let is_known = |other: &usize| match self.listed_peers(at) {
            Some(list) if !is_ignored => list.contains(other),
            None if lacks_entries && self.faults_stopped => true,
            _ => *other == at || founders.contains(&NodeId(self.machines[*other].id())),
        };
        (0..self.machines.len()).filter(is_known).collect()
    }

    /// Creates the node and its storage workers, like the server after opening the storage.
    fn start_process(
        &self,
        at: usize,
        storage: Storage<SimDisk>,
        identities: PeerIdentities,
        seed: u64,
    ) -> Process {
        let settings = &self.machines[at].data.settings;
        let Storage { recovered, store, written_at_snapshot, writer, snapshots, findings } = storage;
        let last_snapshot_bytes = recovered.snapshot.map_or(0, |snapshot| snapshot.bytes);
        let mut schedule =
            SnapshotSchedule::new(settings.snapshot_bytes, last_snapshot_bytes, written_at_snapshot);
        if self.settings.disk_bytes.is_some() {
            self.select_disk(at);
            schedule.watch_disk(crate::failures::disk_space::measure);
        }
        schedule.steps_min = settings.snapshot_bytes;
        let addresses = self.setting_peers(at, writer.lost_end().is_some()).into_iter();
        let tcp = self.settings.shard.map(|shard| address_for_clients(shard, at)).unwrap_or_default();
        let peers = PeerSettings {
            key: ClusterKey::new(self.cluster_of(at), SECRET),
            cluster_name: CLUSTER_NAME.into(),
            client_addresses: ClientAddresses { tcp: tcp.into(), ..ClientAddresses::default() },
            etcd_url: Box::default(),
            id: settings.config.id,
            identities,
            process: ProcessId { number: seed, pid: 0 },
            addresses: addresses
                .map(|other| (NodeId(self.machines[other].id()), address_of(self.settings.shard, other)))
                .collect(),
            election_timeout: settings.config.election_timeout,
        };
        let damage = writer.damage();
        let mut workers = Workers::new(settings, writer, snapshots);
        workers.log = workers.log.with_reservations();
        workers.log_requests_max = self.settings.log_requests_max;
        let setup = quorate_node::Setup {
            config: settings.config.clone(),
            recovered,
            store,
            snapshots: schedule,
            log_bytes: 0,
            peers,
            clients_max: 10_000,
            value_bytes_max: VALUE_BYTES_MAX,
            memory_limit: self.memory_limit(),
            subscriber_bytes_max: VALUE_BYTES_MAX,
            request_timeout: self.settings.request_timeout,
            process: self.settings.process_info(at),
            random: |bytes| bytes.fill(0),
            is_protected: true,
            first_password: self.settings.clients.has_users.then(|| hash_password(ADMINISTRATOR_PASSWORD)),
            resets_password: false,
            versions: settings.versions,
            seed: if self.bug == Some(Bug::ReuseRequestNumbers) { 0 } else { seed },
        };
        let mut node = Node::new(setup, self.local_time(at));
        if self.settings.holds_version {
            quorate_group::hold_version(&mut node.group, self.settings.versions.latest);
        }
        if self.settings.is_holder(at) {
            node.group.enable_local_reads(seed);
        }
        node.auto_membership.is_enabled = self.settings.has_auto_membership();
        if let Ok(Some(address)) = NodeFiles::new(self.machines[at].data.file_disk.fork()).read_successor() {
            node.group.start_superseded(&address, &mut node.peers);
        }
        findings.hand_to(&mut node.group.replica);
        self.protect_files(at, &mut node, damage);
        Process { node, workers }
    }
}
