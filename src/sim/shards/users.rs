//! Checks the changes of a user that clients send to any shard.

use quorate_store::Store;

use super::workload::USER;
use crate::oracle::{Checked, fail};

/// M10: a shard that serves slots has the key pattern that each confirmed change has added.
pub(super) fn check_user(at: usize, store: &Store, confirmed: &[Vec<u8>]) -> Checked {
    if store.shard().is_none_or(|shard| shard.slots().is_empty()) {
        return Ok(());
    }
    let patterns = store.users().get(USER).map_or(&[][..], |user| &user.permissions.keys);
    match confirmed.iter().find(|rule| !patterns.iter().any(|it| it.pattern[..] == rule[1..])) {
        Some(rule) => fail("M10", format!("the user of shard {at} lacks the rule {}", rule.escape_ascii())),
        None => Ok(()),
    }
}
