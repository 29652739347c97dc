//! Warnings about the data of a node: it differs from the others, the memory or the disks are nearly full,
//! or the archive is old.

use quorate_client::parse_database;
use quorate_console::show_seconds;
use quorate_net::Address;
use quorate_store::{ClusterVersion, Rule};

use super::{PLAIN, RED, Report, megabytes};

/// The share of the capacity above which there is a warning, in percent.
const WARNING_PERCENT: u64 = 80;

/// The age of the archive above which there is a warning, and how long damage of it is shown. The alerts in
/// packaging/monitoring have the same limits.
const ARCHIVE_WARNING_SECONDS: u64 = 300;
const DAMAGE_WARNING_SECONDS: u64 = 24 * 3_600;

/// An archive that has never worked ends in 1970, so it is older than this.
const NEVER_ARCHIVED_SECONDS: u64 = 1_000_000_000;

/// Whether a node does not use its data. Releases before 0.4.0 do not say.
pub(super) fn is_unusable(report: &Report) -> bool {
    !["ok", "-"].contains(&report.text("data_condition"))
}

/// Why a node does not use its data, or that its files were damaged, and what an administrator can do.
pub(super) fn condition_warning(address: &Address, report: &Report) -> Option<String> {
    let entry = report.text("failed_entry");
    let problem = match report.text("data_condition") {
        "diverged" => "has other data than the majority, and waits for a snapshot".to_owned(),
        "disputed" => {
            "has other data than another node, and no majority agrees. RAFT.TRUST chooses".to_owned()
        }
        "failed" => format!(
            "cannot execute log entry {entry}, and waits for the others. If this lasts, restart it to try \
             again; RAFT.SKIP {entry} gives up that write"
        ),
        _ if report.text("file_condition") == "incomplete" => {
            "has lost log entries through damage, and waits for the copies of other nodes".to_owned()
        }
        _ if report.number("file_damages") > Some(0) => "has found damaged files: check its disk".to_owned(),
        _ => return None,
    };
    Some(format!("WARNING: the node at {address} {problem}; see docs/repair/damaged.md."))
}

/// Why writes that add data get `OOM`, if they do.
pub(super) fn refusal(report: &Report) -> Option<&'static str> {
    // Earlier releases do not say whether they refuse writes.
    let is_refusing = report.fields.get("writes_refused").map(|cause| !cause.is_empty());
    let exceeds_disks = disk_limit(report).is_some_and(|limit| report.number("used_memory") > Some(limit));
    if is_refusing.unwrap_or(true) && exceeds_disks {
        return Some("the data is too large for the disks: writes that add more get OOM");
    }
    let is_full = is_refusing.unwrap_or_else(|| is_out_of_memory(report));
    is_full.then_some("the memory is full: writes that need more get OOM")
}

/// The resource, the node and the remedy, while writes are refused.
pub(super) fn cause_warning(report: &Report) -> Option<String> {
    let cause = report.fields.get("writes_refused").filter(|cause| !cause.is_empty())?;
    Some(format!("WARNING: writes are refused, because {cause}."))
}

/// What a node has been refusing for a while.
pub(super) fn refusals_warning(address: &Address, report: &Report) -> Option<String> {
    let kinds = report.fields.get("lasting_refusals").filter(|kinds| !kinds.is_empty())?;
    let kinds = kinds.replace(',', ", ").replace('_', " ");
    Some(format!("WARNING: the node at {address} keeps refusing {kinds}; see docs/repair/full.md."))
}

/// The capacity of the disks, if it stops the growth of the data before `maxmemory` does.
fn disk_limit(report: &Report) -> Option<u64> {
    let version = ClusterVersion(u16::try_from(report.number("cluster_version")?).ok()?);
    let (capacity, maxmemory) = (report.number("disk_capacity")?, report.number("maxmemory")?);
    let is_enforced = capacity > 0 && version.has(Rule::DiskCapacities);
    (is_enforced && !(1..=capacity).contains(&maxmemory)).then_some(capacity)
}

/// A warning if writes will soon be refused because of the disks.
pub(super) fn disk_warning(report: &Report) -> Option<String> {
    let (used, limit) = (report.number("used_memory")?, disk_limit(report)?);
    (used > limit / 100 * WARNING_PERCENT).then(|| {
        let (used, limit) = (megabytes(used), megabytes(limit));
        format!("WARNING: the data needs {used}, and the disks can hold {limit}; see docs/repair/full.md.")
    })
}

/// Whether writes that need more memory get `OOM`: the data exceeds its limit, and no key can be evicted.
fn is_out_of_memory(report: &Report) -> bool {
    let is_above = |name| {
        report.number(name).is_some_and(|limit| limit > 0 && report.number("used_memory") > Some(limit))
    };
    if report.number("maxmemory") == Some(0) {
        return is_above("memory_capacity");
    }
    let has_expiring = |(name, text): (&String, &String)| {
        parse_database(name, text).is_some() && !text.split(',').any(|part| part == "expires=0")
    };
    let can_evict = match report.text("maxmemory_policy") {
        "noeviction" => false,
        policy => !policy.starts_with("volatile") || report.fields.iter().any(has_expiring),
    };
    is_above("maxmemory") && !can_evict
}

/// A warning if writes will soon be refused, although no `maxmemory` is set.
pub(super) fn memory_warning(report: &Report) -> Option<String> {
    let (used, capacity) = (report.number("used_memory")?, report.number("memory_capacity")?);
    // Tokens can fill the memory without any keys. Then only the cause is of use.
    let is_low = capacity > 1 && used > capacity / 100 * WARNING_PERCENT;
    (is_low && report.number("maxmemory") == Some(0)).then(|| {
        let (used, capacity) = (megabytes(used), megabytes(capacity));
        format!("WARNING: the data needs {used}. Writes are refused at {capacity}; see docs/repair/full.md.")
    })
}

/// The lines about the archive, with their colors. There are none without an archive.
pub(super) fn archive_lines(report: &Report) -> Vec<(&'static str, String)> {
    let age = report.number("archive_age_seconds").map(|age| match age > ARCHIVE_WARNING_SECONDS {
        _ if age > NEVER_ARCHIVED_SECONDS => {
            let text = "WARNING: the archive has never worked. The log of 'quorate backup --follow' says \
                        why; see 'Watch the archive' in docs/backups.md.";
            (RED, text.to_owned())
        }
        true => {
            let age = show_seconds(age);
            (RED, format!("WARNING: the archive ends {age} ago. Check 'quorate backup --follow'."))
        }
        false => (PLAIN, format!("archive: has all writes until {} ago", show_seconds(age))),
    });
    let damage = report.number("archive_damage_seconds_ago").filter(|age| *age < DAMAGE_WARNING_SECONDS);
    let damage = damage.map(show_seconds).map(|age| {
        let text = "a file of the archive was found damaged or missing";
        (RED, format!("WARNING: {text} {age} ago. 'quorate archive verify' shows what is left."))
    });
    age.into_iter().chain(damage).collect()
}

/// The line about the latest backup, with its color. There is none if none was made or is expected.
pub(super) fn backup_line(report: &Report) -> Option<(&'static str, String)> {
    let ago = |seconds| format!("{} ago", show_seconds(seconds));
    let last = report.number("backup_age_seconds").map(ago);
    if report.number("backup_overdue_seconds").is_none_or(|seconds| seconds == 0) {
        return Some((PLAIN, format!("last verified backup: {}", last?)));
    }

    let cause =
        last.map_or("none was ever verified".to_owned(), |ago| format!("the last was verified {ago}"));
    Some((RED, format!("WARNING: a backup is overdue: {cause}; see docs/run/back-up.md.")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_archive_and_recent_damage_are_warnings() {
        let colors = |age: &str, damage: &str| {
            let fields = [("archive_age_seconds", age), ("archive_damage_seconds_ago", damage)];
            let report = Report::new(fields.map(|(name, value)| (name.into(), value.into())).into());
            archive_lines(&report).into_iter().map(|(color, _)| color).collect::<Vec<_>>()
        };
        assert!(colors("", "").is_empty());
        assert_eq!(colors("300", "86400"), [PLAIN]);
        assert_eq!(colors("301", "86399"), [RED, RED]);
    }
}
