//! What commands do with the search indexes. `keys::keyspace::indexes` keeps them equal to the keys.

use quorate_search::Definition;

pub use crate::keys::keyspace::indexes::{
    Creation, all, count_copies, find, remove, stored_fields, visit_expired,
};
use crate::keys::keyspace::indexes::{are_current, count_in, fit, steps_of};
use crate::{Database, Store};

/// Whether the store has an index, even an unfinished one.
#[inline]
pub fn exist(store: &Store) -> bool {
    count(store) > 0
}

/// The number of indexes, including unfinished ones.
#[inline]
pub fn count(store: &Store) -> usize {
    count_in(&store.databases().spaces[0])
}

/// Calls `write`, which must be a part of [`Store::attempt`]. Once the indexes have grown by `bytes`, they
/// leave out further keys until the attempt ends. Then this returns `None`, and the attempt must fail.
pub fn within<R>(store: &mut Store, bytes: usize, write: impl FnOnce(&mut Store) -> R) -> Option<R> {
    store.databases_mut().spaces[0].limit_index_growth(Some(bytes));
    let result = write(store);
    let lacks_keys = store.databases_mut().spaces[0].limit_index_growth(None);
    (!lacks_keys).then_some(result)
}

/// Whether a transaction is being executed, so that [`create`] must finish at once.
pub fn is_in_transaction(store: &Store) -> bool {
    store.interpreter().is_in_transaction()
}

/// Begins or continues an index, for about `steps_max` steps. If that fails, as it does when the store
/// `is_full`, nothing of it remains.
pub fn create(store: &mut Store, definition: Definition, steps_max: usize, is_full: bool) -> Creation {
    let bytes_max = if is_full { 0 } else { store.index_growth_bytes() };
    store
        .databases_mut()
        .change(Database::default(), |space| space.create_index(definition, steps_max, bytes_max))
}

/// The steps that indexes have taken to follow the keys. Only the difference of two calls is equal on all
/// nodes, because they load snapshots at different times.
#[inline]
pub fn steps(store: &Store) -> usize {
    steps_of(&store.databases().spaces[0])
}

/// Whether the indexes would fit into the room of the log entry if database 0 had the keys of another one.
pub fn fit_keys_of(store: &Store, database: Database) -> bool {
    fit(&store.databases().spaces[0], store.databases().get(database), store.index_growth_bytes())
}

/// Whether each index is equal to a new one for the present keys. For tests, because it visits all keys.
pub fn match_the_keys(store: &Store) -> bool {
    are_current(&store.databases().spaces)
}
