//! The memory of a node as `INFO` and the metrics show it.

use crate::budget::{Budget, Consumer};
use crate::pool::{Account, Pool};

/// A budget, and how much of it each consumer uses.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct MemoryUse {
    /// The budget.
    pub budget: Budget,
    used: [usize; Consumer::ALL.len()],
    limits: [usize; Consumer::ALL.len()],
}

/// What one consumer uses and may use, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConsumerUse {
    /// See [`Consumer::name`].
    pub name: &'static str,
    /// What it uses.
    pub used: usize,
    /// What it may use at present; 0 if there is no limit.
    pub share: usize,
}

impl MemoryUse {
    /// `used` returns how many bytes a consumer uses.
    pub fn new(budget: Budget, used: impl FnMut(Consumer) -> usize) -> MemoryUse {
        MemoryUse { budget, used: Consumer::ALL.map(used), limits: Consumer::ALL.map(|it| budget.share(it)) }
    }

    /// The accounts of a pool, by consumer. Each consumer may use what is free, so the limits overlap.
    pub fn of_pool(budget: Budget, pool: &Pool) -> MemoryUse {
        let held = |accounts: &[Account]| accounts.iter().map(|account| pool.held(*account)).sum::<usize>();
        let limit = |consumer| match accounts_of(consumer).split_first() {
            Some((first, others)) => pool.limit(*first) + held(others),
            None => pool.free(),
        };
        let used = Consumer::ALL.map(|consumer| held(accounts_of(consumer)));
        MemoryUse { budget, used, limits: Consumer::ALL.map(limit) }
    }

    /// The use and the limit of each consumer.
    pub fn consumers(self) -> impl Iterator<Item = ConsumerUse> {
        Consumer::ALL.into_iter().zip(self.used).zip(self.limits).map(move |((consumer, used), limit)| {
            ConsumerUse {
                name: consumer.name(),
                used,
                share: if self.budget.total() == 0 { 0 } else { limit },
            }
        })
    }
}

fn accounts_of(consumer: Consumer) -> &'static [Account] {
    match consumer {
        Consumer::Clients => &[Account::RedisBuffers, Account::EtcdBuffers, Account::Connections],
        Consumer::Replication => &[Account::Replication, Account::LogReads, Account::OldValues],
        // No other command runs on the thread of the node at the same time.
        Consumer::Execution => &[],
        Consumer::EtcdHistory => &[Account::EtcdHistory],
        Consumer::Sessions => &[Account::Sessions],
        Consumer::Tracking => &[Account::Subscriptions, Account::TrackedKeys],
    }
}
