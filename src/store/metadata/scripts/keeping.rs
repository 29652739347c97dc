//! Stores scripts by the rule of the cluster's version.

use super::ScriptHash;
use crate::{Rule, Store};

/// Whether a call of this script has to store or renew it, so that a call by its hash can follow.
pub fn must_be_kept(store: &Store, hash: &ScriptHash) -> bool {
    let scripts = store.scripts();
    let Some(script) = scripts.scripts.get(hash) else { return true };

    store.version().has(Rule::NewestScriptsStay) && scripts.is_near_removal(script)
}

/// Stores a script that a client or another shard has sent, by the rule of the cluster's version.
pub fn keep(store: &mut Store, hash: ScriptHash, text: &[u8], is_shared: bool) {
    if store.version().has(Rule::NewestScriptsStay) {
        store.scripts_mut().add_as_newest(hash, text, is_shared);
    } else {
        store.scripts_mut().add(hash, text, is_shared);
    }
}
