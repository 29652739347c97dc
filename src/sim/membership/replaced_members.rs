//! Members that are removed and then added again under the same id, with an empty disk.

use quorate_base::time::Span;
use quorate_group::peers::{Hello, PeerIdentities, Process};
use quorate_raft::{Change, Index, NodeId};
use quorate_storage::disk::SimDisk;
use quorate_storage::node_files::{FileError, NodeFiles, NodeIdentity};
use quorate_store::NodeVersions;

use crate::bugs::bug::Bug;
use crate::environment::events::Event;
use crate::environment::machine::Machine;
use crate::environment::wires::address_of;
use crate::environment::world::World;
use crate::oracle::{Checked, fail};

impl Machine {
    /// Writes the file `identity` of a new node.
    pub(crate) fn write_identity(&mut self) {
        let settings = &self.data.settings;
        let node = NodeIdentity { identity: settings.identity, founders: settings.config.voters.clone() };
        let written = NodeFiles::new(self.data.file_disk.clone()).write_identity(&node);
        written.expect("an empty disk has space for a file");
    }

    /// Reads the files `identity` and `peers`, like every start.
    pub(crate) fn read_identities(&self, disk: &SimDisk) -> Result<PeerIdentities, FileError> {
        let settings = &self.data.settings;
        let mut files = NodeFiles::new(disk.clone());
        let found = files.read_identity(settings.config.id)?;
        let expected = NodeIdentity { identity: settings.identity, founders: settings.config.voters.clone() };
        assert_eq!(found, Some(expected), "a file without an error holds what was written");
        let is_founder = !settings.config.voters.is_empty();
        let (id, incarnation) = (settings.config.id, settings.identity.incarnation);
        Ok(PeerIdentities::new(id, incarnation, is_founder, files.read_peers()?))
    }
}

impl World {
    /// The valid first message of a connection from one machine to another. A simulated node of another
    /// cluster sends it, so that only its cluster is a reason to reject it.
    pub(crate) fn hello_of(&mut self, from: usize, to: usize) -> Hello {
        let number = self.prng.next_u64();
        Hello {
            from: NodeId(self.machines[from].id()),
            to: NodeId(self.machines[to].id()),
            incarnation: self.machines[from].data.settings.identity.incarnation,
            added_by: Some(Index(0)),
            known: None,
            process: Process { number, pid: 0 },
            address: address_of(self.settings.shard, from).to_string().into(),
            versions: NodeVersions::default(),
        }
    }

    /// Adds a removed member again under the same id, with an empty disk. Returns whether there was one.
    pub(crate) fn replace_removed_member(&mut self) -> Result<bool, crate::Violation> {
        let is_removed = |at: &usize| {
            let Machine { data, is_lost, .. } = &self.machines[*at];
            // The injected bug is about founders.
            let is_wanted = self.settings.tested_bug.is_none() || !data.settings.config.voters.is_empty();
            let is_member =
                self.oracle.possible_memberships().any(|it| it.get(data.settings.config.id).is_some());
            is_wanted && !is_lost && !is_member && self.has_directory(*at)
        };
        let removed: Vec<usize> = (0..self.machines.len()).filter(is_removed).collect();
        if removed.is_empty() || self.bug.is_some_and(|bug| bug != Bug::TrustOldConnections) {
            return Ok(false);
        }
        let at = removed[self.prng.place(removed.len())];
        // The machine disappears without closing its connections.
        self.end_process(at, false)?;
        self.forget_directory(at);
        match self.settings.has_auto_membership() {
            true => self.enqueue(Span(0), Event::Start(at)),
            false => self.join(at),
        }
        let id = NodeId(self.machines[at].id());
        self.sometimes.members_replaced += 1;
        self.sometimes.members_replaced_during_partition += u64::from(!self.network.cut.is_empty());
        self.trace_line(|| format!("node {at} is replaced, with an empty disk"));
        self.request_change(&Change::Add {
            id,
            note: address_of(self.settings.shard, at).to_string().into(),
        });
        Ok(true)
    }

    /// L7: after the faults have stopped, all members are connected with each other.
    pub(crate) fn check_connections(&self, members: &[usize]) -> Checked {
        for from in members {
            let Some(process) = &self.machines[*from].process else { continue };
            for to in members.iter().filter(|to| *to != from) {
                if !process.node.peers.is_connected(NodeId(self.machines[*to].id())) {
                    return fail("L7", format!("node {from} is still not connected to node {to}"));
                }
            }
        }
        Ok(())
    }
}
