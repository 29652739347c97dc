//! Runs a scenario in every order of execution, or finds an order in which it fails.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use loom::model::Builder;

/// Runs a scenario in every order with at most this number of interruptions, and prints the number of orders.
/// A deadlock also causes a panic.
pub(crate) fn every_order(name: &str, interruptions: usize, scenario: impl Fn() + Sync + Send + 'static) {
    let orders = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&orders);
    builder(interruptions).check(move || {
        counter.fetch_add(1, Ordering::Relaxed);
        scenario();
    });
    println!("{name}: {} orders", orders.load(Ordering::Relaxed));
}

/// Checks that a scenario fails in at least one order.
pub(crate) fn some_order_fails(
    name: &str,
    interruptions: usize,
    scenario: impl Fn() + Sync + Send + 'static,
) {
    let result = catch_unwind(AssertUnwindSafe(|| every_order(name, interruptions, scenario)));
    assert!(result.is_err(), "{name}: the bug was not found");
}

fn builder(interruptions: usize) -> Builder {
    let mut builder = Builder::new();
    builder.preemption_bound = Some(interruptions + more_interruptions());
    builder.max_branches = 20_000;
    builder
}

/// Further interruptions for longer runs.
fn more_interruptions() -> usize {
    let text = std::env::var("MORE_INTERRUPTIONS").unwrap_or_default();
    text.parse().unwrap_or(0)
}
