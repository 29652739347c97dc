//! Requests for all commands of the table, from [`generator`]. `oracle/generated.rs` checks their replies.
//!
//! The log must show to which request a write belongs. So a write has the number of its request as its token,
//! or is in a transaction that begins by storing this number.

use quorate_base::prng::Prng;
use quorate_commands::generator::{self, GeneratedCommand};
use quorate_commands::{Batch, Command, Slots, slots_of};
use quorate_store::{Rule, Store, SupportedVersions};
use quorate_wire::resp::hash_slot::hash_slot;

use crate::bugs::bug::Bug;
use crate::runs::options::RunOptions;
use crate::runs::settings::Settings;

/// The name of the key in which a transaction stores the number of its request.
pub(crate) const NUMBER_KEY: &str = "request";

/// Whether the clients of this seed send generated requests.
pub fn has_generated_requests(seed: u64) -> bool {
    seed % 7 == 3
}

/// The names of the commands that get most of the generated requests of this seed.
pub fn favored_commands(seed: u64) -> impl Iterator<Item = &'static str> {
    CommandMix::new(seed).family.into_iter().map(|command| command.name)
}

/// The commands that the clients of a run choose from.
pub(crate) struct CommandMix {
    all: Vec<&'static Command>,
    /// One family gets most of the requests, because many commands only succeed after others of their family.
    family: Vec<&'static Command>,
}

/// One command or one transaction.
#[derive(Clone, Debug)]
pub(crate) struct GeneratedRequest {
    /// What the client sends.
    pub(crate) commands: Vec<Vec<Vec<u8>>>,
    /// What the store executes.
    pub(crate) batch: Batch,
}

impl GeneratedRequest {
    /// This write as the request with this number.
    pub(crate) fn with_token(batch: Batch, number: u64) -> GeneratedRequest {
        let mut words = vec!["once".into(), number.to_string().into()];
        for write in batch.commands() {
            words.extend(write.command.name.split('|').map(Vec::from));
            words.extend(write.arguments().iter().map(|word| word.to_vec()));
        }
        GeneratedRequest { commands: vec![words], batch }
    }
}

impl CommandMix {
    pub(crate) fn new(seed: u64) -> CommandMix {
        let all = generator::commands_without_shards(SupportedVersions::default().latest);
        // Search has few commands, but much state.
        let mut prng = Prng::new(seed);
        let group = prng.pick(&all).group;
        let group = if prng.chance(150) { "search" } else { group };
        // A search needs keys, and changes of them.
        let is_indexed = |it: &Command| ["hset", "hdel", "hpexpire", "json.set", "rename"].contains(&it.name);
        let belongs = |it: &&Command| it.group == group || group == "search" && is_indexed(it);
        CommandMix { family: all.iter().copied().filter(belongs).collect(), all }
    }

    /// Leaves out the commands that can change the keys of the etcd port, if the run has its clients.
    pub(crate) fn beside_etcd(mut self, has_etcd: bool) -> CommandMix {
        for commands in [&mut self.all, &mut self.family] {
            commands.retain(|command| !has_etcd || command.name != "flushall");
        }
        self
    }

    /// The request with this number. In a shard, it has only keys that begin with the hash tag.
    pub(crate) fn request(
        &self,
        prng: &mut Prng,
        store: &Store,
        tag: Option<&str>,
        number: u64,
    ) -> GeneratedRequest {
        let first = self.command(prng, store, tag);
        let is_read = first.batch.is_read_only();
        // The reply to another read is only known if the read is in the log.
        let can_be_alone = !is_read || tag.is_none() && generator::has_stable_reply(first.command);
        // Outside a transaction, XREAD could wait for longer than the client does.
        let may_wait = is_read && first.words.iter().any(|word| word.eq_ignore_ascii_case(b"block"));
        if can_be_alone && !may_wait && prng.chance(600) {
            let token = if is_read { Vec::new() } else { vec!["once".into(), number.to_string().into()] };
            return GeneratedRequest { commands: vec![[token, first.words].concat()], batch: first.batch };
        }
        let key = format!("{}{NUMBER_KEY}", tag.unwrap_or_default());
        let numbering: Vec<Vec<u8>> = vec!["set".into(), key.into(), number.to_string().into()];
        let (mut inner, mut commands) = (Batch::one(&numbering), vec![vec!["multi".into()], numbering]);
        let others = (0..prng.below(12)).map(|_| self.command(prng, store, tag));
        for GeneratedCommand { words, batch, .. } in std::iter::once(first).chain(others) {
            inner.append(&batch);
            commands.push(words);
        }
        commands.push(vec!["exec".into()]);
        GeneratedRequest { commands, batch: quorate_commands::transaction(&[], &inner).expect("it is short") }
    }

    fn command(&self, prng: &mut Prng, store: &Store, tag: Option<&str>) -> GeneratedCommand {
        let slots = tag.map(|tag| Slots::One(hash_slot(tag.as_bytes())));
        loop {
            let commands = if prng.chance(600) { &self.family } else { &self.all };
            let command = generator::accepted(commands, store, tag.unwrap_or_default(), prng);
            if slots.is_none_or(|slots| command.batch.commands().all(|it| slots_of(&it) == slots)) {
                return command;
            }
        }
    }
}

impl Settings {
    /// In some runs, replaces the usual requests by generated ones. They would change the keys, scripts and
    /// users of the oracle's model.
    pub(crate) fn choose_generated_requests(&mut self, options: &RunOptions) {
        // In earlier versions, some replies depend on whether the node has loaded a snapshot.
        let is_possible = self.versions.latest.has(Rule::CurrentEmptyDatabases) && !self.has_long_commands;
        let is_chosen = is_possible && has_generated_requests(options.seed);
        if options.bug.map_or(is_chosen, |bug| bug == Bug::ReverseForwardedArrays) {
            self.use_generated_requests(options.seed);
        }
    }

    pub(crate) fn use_generated_requests(&mut self, seed: u64) {
        let clients = &mut self.clients;
        (clients.has_generated, self.reply_bytes_max) = (true, None);
        self.work_max = Prng::new(!seed).pick(&[None, Some(3), Some(15)]);
    }
}
