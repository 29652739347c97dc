//! `quorate shard add`: checks the clusters, and makes them shards.

use std::hash::{BuildHasher, RandomState};
use std::process::ExitCode;
use std::time::Duration;

use quorate_base::codec;
use quorate_client::{Access, RequestError, ShardClient, Shards};
use quorate_console::{Failure, print, show};
use quorate_net::Address;
use quorate_store::shards::{SetId, Shard, ShardId, ShardNode, SlotSet};

use super::eviction;
use super::operator::Operator;
use super::progress::note;
use super::requests::{change, failed, failure_of, first_state, repeat};
use super::survey::{Finding, Survey, obstacle};

const REMINDER: &str = "All clients must use cluster mode from the first split on: others fail with MOVED. \
Scripts must declare their keys.";

/// A cluster that the user has named.
pub(super) struct Cluster {
    name: String,
    pub(super) client: ShardClient,
    /// `None` if it is not a shard.
    pub(super) state: Option<Shard>,
}

/// The clusters for `quorate shard add`.
pub(super) struct Addition {
    existing: Cluster,
    new: Vec<Cluster>,
    timeout: Duration,
}

fn random() -> u64 {
    RandomState::new().hash_one(0)
}

fn random_id() -> String {
    ShardId(u32::try_from(random() >> 32).expect("it has 32 bits").max(1)).to_string()
}

impl Cluster {
    pub(super) fn open(
        addresses: Vec<Address>,
        access: &Access,
        timeout: Duration,
    ) -> Result<Cluster, Failure> {
        let name = format!("the cluster at {}", addresses[0]);
        let mut client = ShardClient::new(addresses, access);
        let state = first_state(&mut client, timeout).map_err(|error| match error {
            RequestError::Connection(text) => Failure::io(text),
            error => failure_of(&name, &error),
        })?;
        Ok(Cluster { name, client, state })
    }

    pub(super) fn open_all(
        clusters: Vec<Vec<Address>>,
        access: &Access,
        timeout: Duration,
    ) -> Result<Vec<Cluster>, Failure> {
        clusters.into_iter().map(|addresses| Cluster::open(addresses, access, timeout)).collect()
    }

    /// Waits until a shard has published the addresses with which it was opened, and no others.
    pub(super) fn await_present_addresses(&mut self, timeout: Duration) -> Result<(), Failure> {
        let given: Vec<String> = self.client.addresses().iter().map(ToString::to_string).collect();
        // A host can have several names, so only the ports are compared.
        let is_given = |node: &ShardNode| {
            let port = node.any_address().rsplit_once(':').map(|(_, port)| port);
            port.is_none_or(|port| given.iter().any(|address| address.ends_with(&format!(":{port}"))))
        };
        let is_outdated = |shard: &Shard| {
            shard.directory.claim(shard.id).is_some_and(|claim| !claim.nodes.iter().all(is_given))
        };
        let state = repeat(timeout, || match self.client.state()? {
            Some(shard) if is_outdated(&shard) => {
                Err(RequestError::Connection("it has not published its addresses".to_owned()))
            }
            state => Ok(state),
        });
        self.state = state.map_err(|error| failure_of(&self.name, &error))?;
        Ok(())
    }

    /// Sends a command that makes it a shard, unless it is one of `set`, or of any without that.
    /// Returns its state.
    fn make_shard(
        &mut self,
        words: &[&[u8]],
        set: Option<SetId>,
        timeout: Duration,
    ) -> Result<Shard, Failure> {
        let changed = change(&mut self.client, words, timeout, |state| {
            state.is_some_and(|it| set.is_none_or(|set| it.set == set))
        });
        let state = changed.and_then(|()| repeat(timeout, || self.client.state()));
        let state = state.map_err(|error| failure_of(&self.name, &error))?;
        let state = state.ok_or_else(|| failed(format!("{} is not a shard any more", self.name)))?;
        note(&format!("{} is the shard {}", self.name, state.id));
        Ok(state)
    }

    fn survey(&mut self, timeout: Duration) -> Result<Survey, Failure> {
        Survey::of(&mut self.client, timeout).map_err(|error| failure_of(&self.name, &error))
    }
}

impl Addition {
    /// Fails if one of the clusters is a shard that cannot be used.
    pub(super) fn new(
        existing: Cluster,
        mut new: Vec<Cluster>,
        timeout: Duration,
    ) -> Result<Addition, Failure> {
        let set = existing.state.as_ref().map(|state| state.set);
        // After a failed attempt, a new cluster knows a set that does not exist any more.
        let is_stranded = |it: &mut Shard| {
            Some(it.set) != set
                && it.slots().is_empty()
                && !it.has_left()
                && it.unreachable.contains(&it.directory.owner(0))
        };
        new.iter_mut().for_each(|cluster| drop(cluster.state.take_if(is_stranded)));
        for Cluster { name, state, .. } in new.iter().chain([&existing]) {
            match state {
                Some(state) if state.has_left() => {
                    let text = "is a shard that was removed; start its nodes with empty data directories";
                    return Err(failed(format!("{name} {text}")));
                }
                Some(state) if Some(state.set) != set => {
                    let text = "of other clusters. --connect names the cluster that has the data";
                    return Err(failed(format!("{name} is the shard {} {text}", state.id)));
                }
                _ => {}
            }
        }
        Ok(Addition { existing, new, timeout })
    }

    /// What would break, and whether this is the first split of a cluster that has keys.
    fn findings(&mut self) -> Result<(Vec<Finding>, bool), Failure> {
        let mut surveys = vec![self.existing.survey(self.timeout)?];
        let is_first = self.existing.state.is_none();
        let mut findings = if is_first { surveys[0].findings_for_first() } else { Vec::new() };
        surveys[0].unknown_requests().filter(|_| is_first).iter().for_each(|text| note(text));
        let is_in_use = is_first && surveys[0].keys() > 0;
        let shards = self.existing.state.as_ref().map_or(1, |it| it.directory.shards().count()) as u64;
        let share = surveys[0].number("used_memory") * shards / (shards + self.new.len() as u64);
        for cluster in self.new.iter_mut().filter(|cluster| cluster.state.is_none()) {
            let survey = cluster.survey(self.timeout)?;
            if surveys.iter().any(|other| survey.is_same_cluster(other)) {
                let text = "is named twice; each shard needs nodes of its own";
                return Err(failed(format!("{} {text}", cluster.name)));
            }
            findings.extend(survey.findings_for_new(&cluster.name));
            if survey.has_other_secret(&surveys[0]) {
                findings.push(obstacle(format!(
                    "{} has another secret (setting peer-secret-file)",
                    cluster.name
                )));
            }
            let risk = eviction::risk(&surveys[0], &survey, share);
            findings.extend(risk.map(|risk| obstacle(format!("{} {risk}", cluster.name))));
            surveys.push(survey);
        }
        findings.extend(self.slots_without_keys());
        Ok((findings, is_in_use))
    }

    /// The slots that a shard would get without their keys, because it was restored from a backup that is
    /// older than their move.
    fn slots_without_keys(&self) -> Vec<Finding> {
        let states = || self.new.iter().chain([&self.existing]).filter_map(|cluster| cluster.state.as_ref());
        let finding = |shard: &Shard| {
            let mut directory = shard.directory.clone();
            states().for_each(|other| directory.merge(&other.directory));
            let (id, slots) = (shard.id, directory.slots_of(shard.id).without(&shard.slots()));
            let text = format!(
                "the keys of the slots {slots} would be lost: they have moved to the shard {id} after the \
                 backup from which it was restored"
            );
            (!slots.is_empty()).then_some(Finding { text, can_be_forced: true })
        };
        states().filter_map(finding).collect()
    }

    /// Reports what would break. Fails unless the clusters may be changed.
    pub(super) fn check(&mut self, is_forced: bool, is_only_check: bool) -> Result<ExitCode, Failure> {
        let (findings, is_in_use) = self.findings()?;
        findings.iter().try_for_each(|finding| print(&format!("- {}\n", finding.text)))?;
        if self.existing.state.is_none() {
            print(&format!("{REMINDER}\n"))?;
        }
        if findings.iter().any(|finding| !finding.can_be_forced) {
            Err(failed("nothing was changed; --force cannot override this"))
        } else if is_only_check && findings.is_empty() {
            show("nothing else was found, and nothing was changed\n")
        } else if is_only_check || (!is_forced && (is_in_use || !findings.is_empty())) {
            Err(failed("nothing was changed; if the clients are ready for this, add the shard with --force"))
        } else {
            Ok(ExitCode::SUCCESS)
        }
    }

    /// Adds the shards. If the first split fails before a slot has moved, it is undone.
    pub(super) fn carry_out(&mut self, balances: bool) -> Result<Operator, Failure> {
        let is_first = self.existing.state.is_none();
        let result = self.join().and_then(|mut it| if balances { it.balance().map(|_| it) } else { Ok(it) });
        if result.is_err() && is_first {
            let state = match self.undo() {
                Ok(()) => "has no shards, as before".to_owned(),
                Err(Failure { message, .. }) => format!("remains a shard, and replies CROSSSLOT: {message}"),
            };
            note(&format!("{} {state}", self.existing.name));
        }
        result
    }

    fn undo(&mut self) -> Result<(), Failure> {
        let (Cluster { name, client, .. }, timeout) = (&mut self.existing, self.timeout);
        let state = repeat(timeout, || client.state()).map_err(|error| failure_of(name, &error))?;
        let Some(state) = state else { return Ok(()) };
        if state.slots() != SlotSet::all() || !state.plan.is_empty() {
            return Err(failed("slots have begun to move"));
        }
        let (own, mut operator) = (state.id, Operator { shards: Shards::find(client, state), timeout });
        for id in operator.ids_without(&[own]) {
            operator.remove(id)?;
            note(&format!("shard {id} was removed; before another attempt, empty its data directories"));
        }
        change(client, &["SHARD.LEAVE"], timeout, |it| it.is_none()).map_err(|it| failure_of(name, &it))
    }

    /// Makes all clusters shards, and waits until they know each other.
    pub(super) fn join(&mut self) -> Result<Operator, Failure> {
        let (existing, timeout) = (&mut self.existing, self.timeout);
        let (id, set) = (random_id(), (random() >> 1).to_string());
        let first = match existing.state.take() {
            Some(state) => state,
            None => existing.make_shard(&[b"SHARD.ENABLE", id.as_bytes(), set.as_bytes()], None, timeout)?,
        };
        let first_id = first.id;
        let mut operator = Operator { shards: Shards::find(&existing.client, first), timeout };
        // Shards that were restored from a backup do not know each other's addresses.
        for Cluster { client, state, .. } in &self.new {
            state.iter().for_each(|state| operator.shards.add(client, state.clone()));
        }
        // A new shard needs the addresses of the others, and they must be available for it.
        operator.wait(&operator.ids(), |shard, _| {
            let has_nodes = shard.directory.claim(shard.id).is_some_and(|claim| !claim.nodes.is_empty());
            (!has_nodes).then_some("has not published its addresses")
        })?;
        let state = operator.shards.states().find(|state| state.id == first_id).map(codec::encode);
        let state = state.ok_or_else(|| failed(format!("the shard {first_id} was removed meanwhile")))?;
        for cluster in &mut self.new {
            let id = random_id();
            let words = [b"SHARD.JOIN", id.as_bytes(), &state];
            if cluster.state.is_some() {
                let told = repeat(timeout, || cluster.client.request(&words));
                told.map_err(|error| failure_of(&cluster.name, &error))?;
                continue;
            }
            let joined = cluster.make_shard(&words, Some(operator.shards.set()), timeout)?;
            if joined.set != operator.shards.set() {
                return Err(failed(format!("{} has joined other clusters meanwhile", cluster.name)));
            }
            operator.shards.add(&cluster.client, joined);
        }
        operator.await_agreement()?;
        Ok(operator)
    }
}
