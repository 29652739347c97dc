//! What subscriptions and tracked keys take from the pool.

use quorate_base::pool::{Account, Pool};

use super::subscriptions::Subscriptions;
use super::tracking::Tracking;

/// Updates the accounts of subscriptions and tracked keys, and adapts their limits to the pool. The prefixes
/// of CLIENT TRACKING count as subscriptions, because the node cannot take them back.
pub fn share_pool(pool: &Pool, subscriptions: &mut Subscriptions, tracking: &mut Tracking) {
    pool.hold(Account::Subscriptions, subscriptions.memory() + tracking.prefix_bytes);
    let limit = pool.limit(Account::Subscriptions);
    subscriptions.set_memory_max(limit.saturating_sub(tracking.prefix_bytes));
    tracking.prefix_bytes_max = limit.saturating_sub(subscriptions.memory());
    tracking.reader_bytes_max = pool.limit(Account::TrackedKeys);
    tracking.enforce_limits();
    pool.hold(Account::TrackedKeys, tracking.reader_bytes);
}
