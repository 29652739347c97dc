//! What runs have tested together, and what they have excused.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::AddAssign;

use crate::failures::fault::Fault;
use crate::reports::excuse::Excuse;
use crate::reports::feature::Feature;

/// A fault or a feature.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Factor {
    /// A fault that has had an effect.
    Fault(Fault),
    /// A feature that was used.
    Feature(Feature),
}

impl Factor {
    /// All faults, and then all features.
    pub fn all() -> impl Iterator<Item = Factor> {
        let faults = Fault::ALL.iter().copied().map(Factor::Fault);
        faults.chain(Feature::ALL.iter().copied().map(Factor::Feature))
    }

    /// The name in reports.
    pub fn name(self) -> &'static str {
        match self {
            Factor::Fault(fault) => fault.name(),
            Factor::Feature(feature) => feature.name(),
        }
    }
}

impl From<Fault> for Factor {
    fn from(fault: Fault) -> Factor {
        Factor::Fault(fault)
    }
}

impl From<Feature> for Factor {
    fn from(feature: Feature) -> Factor {
        Factor::Feature(feature)
    }
}

/// The coverage of one run.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    factors: BTreeSet<Factor>,
    /// Checks only read the state of a run, but may need an excuse.
    excuses: RefCell<BTreeSet<Excuse>>,
    /// The commands that have succeeded in a committed entry.
    pub commands: BTreeSet<&'static str>,
}

impl Coverage {
    /// Records that a fault has had an effect, or that a feature was used.
    pub(crate) fn note(&mut self, factor: impl Into<Factor>) {
        self.factors.insert(factor.into());
    }

    /// Records that the run needs an excuse.
    pub(crate) fn excuse(&self, excuse: Excuse) {
        self.excuses.borrow_mut().insert(excuse);
    }
}

/// Adds another shard of the same run.
impl AddAssign for Coverage {
    fn add_assign(&mut self, other: Coverage) {
        self.factors.extend(other.factors);
        self.excuses.get_mut().extend(other.excuses.into_inner());
        self.commands.extend(other.commands);
    }
}

/// The runs in which something has occurred.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Occurrences {
    /// Their number.
    pub runs: u64,
    /// The lowest of their seeds.
    pub first_seed: Option<u64>,
}

impl Occurrences {
    fn add(&mut self, seed: u64) {
        self.runs += 1;
        self.first_seed = Some(self.first_seed.map_or(seed, |first| first.min(seed)));
    }
}

/// The coverage of many runs.
#[derive(Clone, Debug, Default)]
pub struct CoverageReport {
    pairs: BTreeMap<(Factor, Factor), u64>,
    excuses: BTreeMap<Excuse, Occurrences>,
}

impl CoverageReport {
    /// Adds a run that has passed its checks.
    pub fn add(&mut self, seed: u64, run: &Coverage) {
        run.excuses.borrow().iter().for_each(|excuse| self.excuses.entry(*excuse).or_default().add(seed));
        for first in &run.factors {
            for second in run.factors.range(first..) {
                *self.pairs.entry((*first, *second)).or_default() += 1;
            }
        }
    }

    /// The number of runs that had both.
    pub fn runs_with(&self, first: Factor, second: Factor) -> u64 {
        self.pairs.get(&(first.min(second), first.max(second))).copied().unwrap_or_default()
    }

    /// The pairs that no run had.
    pub fn missing_pairs(&self) -> Vec<(Factor, Factor)> {
        let pairs = Factor::all().flat_map(|first| Factor::all().map(move |second| (first, second)));
        pairs.filter(|(first, second)| first < second && self.runs_with(*first, *second) == 0).collect()
    }

    /// All excuses, with the runs that needed them.
    pub fn excuses(&self) -> impl Iterator<Item = (Excuse, Occurrences)> {
        Excuse::ALL.iter().map(|excuse| (*excuse, self.excuses.get(excuse).copied().unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all_except(missing: impl Into<Factor>) -> Coverage {
        let missing = missing.into();
        Coverage { factors: Factor::all().filter(|it| *it != missing).collect(), ..Coverage::default() }
    }

    #[test]
    fn a_pair_is_missing_until_one_run_has_both() {
        let mut report = CoverageReport::default();
        report.add(0, &all_except(Fault::LoseDisk));
        report.add(1, &all_except(Feature::Shards));
        assert_eq!(report.missing_pairs(), [(Fault::LoseDisk.into(), Feature::Shards.into())]);
        report.add(2, &all_except(Fault::Crash));
        assert_eq!(report.missing_pairs(), []);
    }
}
