//! Warnings about the data of a node: it differs from the others, or the memory is nearly full.

use quorate_net::Address;

use super::{Report, megabytes};

/// The share of the capacity above which there is a warning, in percent.
const MEMORY_WARNING_PERCENT: u64 = 80;

/// Whether a node does not use its data. Releases before 0.4.0 do not say.
pub(super) fn is_unusable(report: &Report) -> bool {
    !["ok", "-"].contains(&report.text("data_condition"))
}

/// Why a node does not use its data, and what an administrator can do.
pub(super) fn condition_warning(address: &Address, report: &Report) -> Option<String> {
    let entry = report.text("failed_entry");
    let problem = match report.text("data_condition") {
        "diverged" => "has other data than the majority, and waits for a snapshot".to_owned(),
        "disputed" => {
            "has other data than another node, and no majority agrees. RAFT.TRUST chooses".to_owned()
        }
        "failed" => format!(
            "cannot execute log entry {entry}, and waits for the others. If one is down for long, \
             RAFT.SKIP {entry} continues without it"
        ),
        _ => return None,
    };
    Some(format!("WARNING: the node at {address} {problem}; see docs/repair.md."))
}

/// A warning if writes will soon be refused, although no `maxmemory` is set.
pub(super) fn memory_warning(report: &Report) -> Option<String> {
    let (used, capacity) = (report.number("used_memory")?, report.number("memory_capacity")?);
    let is_low = capacity > 0 && used > capacity / 100 * MEMORY_WARNING_PERCENT;
    (is_low && report.number("maxmemory") == Some(0)).then(|| {
        let (used, capacity) = (megabytes(used), megabytes(capacity));
        format!("WARNING: the data needs {used}. Writes are refused at {capacity}; see docs/operations.md.")
    })
}
