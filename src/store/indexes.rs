//! What commands do with the search indexes. `keys::keyspace::indexes` keeps them equal to the keys.

use quorate_search::Definition;

pub use crate::keys::keyspace::indexes::{
    Creation, all, count_copies, find, remove, stored_fields, visit_expired,
};
use crate::keys::keyspace::indexes::{are_current, exist_in, fit, take_steps_of};
use crate::{Database, Store};

/// Whether the store has an index, even an unfinished one.
#[inline]
pub fn exist(store: &Store) -> bool {
    exist_in(&store.databases().spaces[0])
}

/// Whether a transaction is being executed, so that [`create`] must finish at once.
pub fn is_in_transaction(store: &Store) -> bool {
    store.interpreter().is_in_transaction()
}

/// Begins or continues an index, for about `steps_max` steps. If that fails, nothing of it remains.
pub fn create(store: &mut Store, definition: Definition, steps_max: usize) -> Creation {
    let bytes_max = store.index_growth_bytes();
    store
        .databases_mut()
        .change(Database::default(), |space| space.create_index(definition, steps_max, bytes_max))
}

/// The steps that indexes have taken to follow the keys since the last call. Scripts pay for them.
#[inline]
pub fn take_steps(store: &mut Store) -> usize {
    take_steps_of(&mut store.databases_mut().spaces[0])
}

/// Whether the indexes would fit into the room of the log entry if database 0 had the keys of another one.
pub fn fit_keys_of(store: &Store, database: Database) -> bool {
    fit(&store.databases().spaces[0], store.databases().get(database), store.index_growth_bytes())
}

/// Whether each index is equal to a new one for the present keys. For tests, because it visits all keys.
pub fn match_the_keys(store: &Store) -> bool {
    are_current(&store.databases().spaces)
}
