//! Injected bugs in the execution of scripts on single nodes.

use quorate_commands::{Batch, Invocation, Update};
use quorate_store::{Store, Value};

use super::bug::Bug;
use super::command_bugs::{alter_scripts, has_script};
use super::stream_bugs::alter_snapshot;
use crate::environment::machine::Machine;
use crate::environment::world::World;
use crate::workload::requests::as_default_user;
use crate::workload::scripts::ScriptCall;

/// Lua code that gives the fields of tables another order.
const OTHER_ORDER: &str = "local pairs = function(fields) local names = {} \
    for name in pairs(fields) do table.insert(names, 1, name) end local place = 0 \
    return function() place = place + 1 return names[place] end end ";

/// Lua code that replaces the time of the log entry.
const OTHER_TIME: &str = "local redis = setmetatable({call = function(name, ...) \
    if name == 'time' then return {'1', '2'} end return redis.call(name, ...) end}, {__index = redis}) ";

/// Lua code that replaces the seed for random numbers, which follows from the log.
const OTHER_SEED: &str = "math.randomseed(1) ";

/// Lua code that exceeds the memory limit, as if that was lower.
const LOWER_LIMIT: &str = "string.rep('x', 2000000000) ";

/// Injects a bug into a forwarded request: if scripts use keys that their calls do not name, nothing checks
/// the permission for these keys.
pub(crate) fn without_inner_checks(batch: &Batch) -> Option<Batch> {
    let is_affected =
        |invocation: Invocation<'_>| ScriptCall::of(&invocation).is_some_and(|call| !call.has_keys);
    batch.commands().all(is_affected).then(|| as_default_user(batch))
}

/// Lua code that needs a few steps.
const MORE_STEPS: &str = "for _ = 1, 30 do end ";

impl World {
    /// Injects bugs into the scripts of a node before its turn.
    pub(crate) fn inject_script_bugs_before_turn(&mut self, at: usize) {
        let Some(bug) = self.bug.filter(|bug| bug.is_about_scripts()) else { return };
        let Machine { process, process_number, bug_state, .. } = &mut self.machines[at];
        let Some(process) = process else { return };
        let node = &mut process.node;
        let added_code = match bug {
            Bug::ReorderTables => OTHER_ORDER,
            Bug::UseOtherTime => OTHER_TIME,
            Bug::UseOtherRandomNumbers => OTHER_SEED,
            Bug::LowerLimitOnOneNode => LOWER_LIMIT,
            Bug::CountEarlierSteps | Bug::LowerStepLimitOnOneNode => MORE_STEPS,
            Bug::RemoveScriptOnOneNode if at == 0 && self.events.is_multiple_of(50) => {
                return node.group.replica.store.scripts_mut().clear_scripts();
            }
            Bug::SubmitScriptTwice => return self.submit_scripts_twice(at),
            _ => return,
        };
        let store = node.group.replica.store();
        if at == 0
            && bug_state.altered_scripts_in != *process_number
            && alter_scripts(store, |text| format!("{added_code}{text}"))
        {
            bug_state.altered_scripts_in = *process_number;
        }
    }

    /// Injects a bug: copies the scripts that wait for a new leader.
    fn submit_scripts_twice(&mut self, at: usize) {
        let is_copied = |batch: &quorate_group::ClientBatch| {
            !batch.request.has_token() && has_script(batch.request.batch.commands())
        };
        crate::bugs::bug_effects::copy_queued(&mut self.running(at).node, is_copied);
    }

    /// Injects a bug: a snapshot lacks the scripts.
    pub(crate) fn inject_bugs_into_loaded_snapshot(&self, store: &mut Store) {
        if self.bug == Some(Bug::OmitScriptsFromSnapshots) {
            store.scripts_mut().clear_scripts();
        }
        if let Some(shard) = store.shard().filter(|_| self.bug == Some(Bug::OmitMoveFromSnapshots)) {
            let mut shard = (**shard).clone();
            (shard.departure, shard.arrival) = (None, None);
            store.set_shard(Some(shard));
        }
        alter_snapshot(self.bug, store);
    }

    /// For bugs that cause early replies: the reply of the leader to a script that it executes without its
    /// followers. `None` if it handles the request normally.
    pub(crate) fn premature_script_reply(&mut self, at: usize, batch: &Batch) -> Option<Value> {
        let store = &mut self.machines[at].process.as_mut()?.node.group.replica.store;
        match self.bug? {
            Bug::AnswerScriptsUnconfirmed if batch.is_read_only() => {
                batch.commands().next().map(|read| quorate_commands::read(store, &read))
            }
            Bug::AnswerScriptsUnconfirmed => quorate_commands::replies_without_change(store, batch).pop(),
            Bug::WriteInReadPath if !batch.is_read_only() => {
                let (stamp, commands) = (store.clock(), batch.commands());
                quorate_commands::apply(store, &Update { stamp, commands, ..Update::default() }).pop()
            }
            _ => None,
        }
    }
}
