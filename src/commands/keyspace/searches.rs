//! Counts the steps of searches in a value, which are only known afterwards: a search may end at the first
//! element. Scripts pay for these steps, so they must be equal on all nodes, and a change needs a new cluster
//! version.

use std::cell::Cell;

thread_local! {
    static STEPS: Cell<u64> = const { Cell::new(0) };
}

/// One step is enough to compare this many bytes of a list.
const LIST_BYTES: u64 = 128;

/// Each value of a list takes as long as this many more bytes.
const VALUE_BYTES: u64 = 24;

/// Of a longer value that has another length, only the beginning is loaded, which takes as long as this many
/// bytes.
const SKIPPED_BYTES_MAX: usize = 1 << 10;

/// The steps to remove one of a few values from a list.
const REMOVAL: u64 = 200;

/// One step is enough to count or skip this many bytes of a bitmap.
const BITMAP_BYTES: u64 = 16;

/// The steps to look for an entry of a stream in a consumer group, or to remove it there.
const REFERENCE: u64 = 40;

/// The steps to deliver a pending entry again, or to sort it by its time of delivery.
const DELIVERY: u64 = 100;

/// A command has taken this many steps.
pub(crate) fn count(steps: u64) {
    STEPS.set(STEPS.get().wrapping_add(steps));
}

/// A search in a list has compared this many values with one of `bytes`, and has found some.
pub(super) fn count_values(compared: usize, average_bytes: usize, bytes: usize, found: usize) {
    let each = VALUE_BYTES + average_bytes.min(bytes.max(SKIPPED_BYTES_MAX)) as u64;
    count(compared as u64 * each / LIST_BYTES + found as u64);
}

/// Several values are removed from a list: one by one, or by hashing all others again.
pub(super) fn count_removals(removed: usize, length: usize, average_bytes: usize) {
    count((removed as u64 * REMOVAL).min(length as u64) * (1 + average_bytes as u64 / LIST_BYTES));
}

/// A command has read this many bytes of a bitmap.
pub(super) fn count_bitmap(bytes: usize) {
    count(bytes as u64 / BITMAP_BYTES);
}

/// A command has checked this many entries of a stream against each of its consumer groups.
pub(super) fn count_references(entries: usize, groups: usize) {
    count((entries as u64).saturating_mul(1 + groups as u64).saturating_mul(REFERENCE));
}

/// A command has changed this many pending entries.
pub(super) fn count_deliveries(entries: usize) {
    count(entries as u64 * DELIVERY);
}

/// The steps on this thread since the last call.
pub(crate) fn take_steps() -> usize {
    usize::try_from(STEPS.take()).unwrap_or(usize::MAX)
}
