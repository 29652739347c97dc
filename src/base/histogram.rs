//! Histograms of durations. Recording a duration takes only two additions, so durations are always recorded,
//! and no setting turns this on or off.

/// Counts durations in buckets. The upper limit of a bucket is a power of two, in microseconds: 5 µs count in
/// the bucket up to 8 µs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Histogram {
    counts: [u64; BUCKETS],
    /// The sum of all durations, in microseconds.
    sum: u64,
}

/// The number of buckets. The last one has no upper limit.
pub const BUCKETS: usize = 26;

impl Histogram {
    /// Records `count` equal durations, in microseconds.
    pub fn record(&mut self, microseconds: u64, count: u64) {
        let power = u64::BITS - microseconds.saturating_sub(1).leading_zeros();
        self.counts[(power as usize).min(BUCKETS - 1)] += count;
        self.sum = self.sum.saturating_add(microseconds.saturating_mul(count));
    }

    /// The number of durations.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// The sum of all durations, in microseconds.
    pub fn sum(&self) -> u64 {
        self.sum
    }

    /// The upper limit of each bucket in microseconds, and the number of durations up to it. The last bucket
    /// is omitted: it has no limit, and its cumulative number is [`Histogram::count`].
    pub fn cumulative(&self) -> impl Iterator<Item = (u64, u64)> {
        let counts = self.counts[..BUCKETS - 1].iter().scan(0, |total, count| {
            *total += count;
            Some(*total)
        });
        counts.enumerate().map(|(power, total)| (1 << power, total))
    }

    /// A percentile, as the upper limit of its bucket in microseconds. `share` is in thousandths: 990 is p99.
    pub fn percentile(&self, share: u64) -> u64 {
        let rank = self.count().saturating_mul(share).div_ceil(1_000);
        let found = self.cumulative().find(|(_, count)| *count >= rank);
        found.map_or(1 << (BUCKETS - 1), |(limit, _)| limit)
    }

    /// The number of durations in each bucket.
    pub fn counts(&self) -> &[u64] {
        &self.counts
    }
}

/// Counts durations in buckets that are at most an eighth as wide as their lower limit. Counts wrap around
/// at 2^32, so it is meant for short periods.
#[derive(Clone, Debug)]
pub struct FineHistogram([u32; FINE_BUCKETS]);

/// Eight buckets for each power of two, up to 2^26 µs (67 s). The last one also counts all longer durations.
const FINE_BUCKETS: usize = 24 * 8;

impl Default for FineHistogram {
    fn default() -> FineHistogram {
        FineHistogram([0; FINE_BUCKETS])
    }
}

impl FineHistogram {
    /// Records a duration in microseconds.
    #[inline]
    pub fn record(&mut self, microseconds: u64) {
        // The four highest bits remain after the shift. Below 16 µs, each duration has its own bucket.
        let shift = (microseconds | 8).ilog2() - 3;
        let bucket = usize::try_from(u64::from(shift) * 8 + (microseconds >> shift)).unwrap_or(usize::MAX);
        let count = &mut self.0[bucket.min(FINE_BUCKETS - 1)];
        *count = count.wrapping_add(1);
    }

    /// A percentile, as the middle of its bucket in microseconds. `share` is in thousandths: 990 is p99.
    /// `None` if nothing was recorded.
    pub fn percentile(&self, share: u64) -> Option<u32> {
        let total: u64 = self.0.iter().copied().map(u64::from).sum();
        let (rank, mut seen) = ((total * share).div_ceil(1_000).max(1), 0);
        let (bucket, _) = (0_u32..).zip(&self.0).find(|(_, count)| {
            seen += u64::from(**count);
            seen >= rank
        })?;
        let shift = (bucket / 8).saturating_sub(1);
        Some(((bucket - shift * 8) << shift) + (1 << shift) / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fine_percentile_differs_from_the_duration_by_at_most_a_sixteenth() {
        for microseconds in (0..5_000).chain((1..600).map(|step| step * 100_003)) {
            let mut histogram = FineHistogram::default();
            histogram.record(microseconds);
            let found = u64::from(histogram.percentile(500).expect("there is a duration"));
            assert!(found.abs_diff(microseconds) <= microseconds / 16, "{found} for {microseconds}");
        }
    }

    #[test]
    fn fine_percentiles_need_durations() {
        let mut histogram = FineHistogram::default();
        assert_eq!(histogram.percentile(500), None);
        (0..99).for_each(|_| histogram.record(5));
        histogram.record(u64::MAX);
        assert_eq!([990, 1_000].map(|share| histogram.percentile(share)), [Some(5), Some(31 << 21)]);
    }

    #[test]
    fn a_duration_is_counted_up_to_the_next_power_of_two() {
        let mut histogram = Histogram::default();
        for (microseconds, count) in [(0, 1), (1, 1), (2, 1), (3, 5), (4, 1), (1 << 24, 1), (u64::MAX, 1)] {
            histogram.record(microseconds, count);
        }
        let limits: Vec<(u64, u64)> = histogram.cumulative().collect();
        assert_eq!(limits[..4], [(1, 2), (2, 3), (4, 9), (8, 9)]);
        assert_eq!(limits.last(), Some(&(1 << 24, 10)));
        assert_eq!([500, 800, 1_000].map(|share| histogram.percentile(share)), [4, 4, 1 << 25]);
        assert_eq!((histogram.count(), histogram.sum()), (11, u64::MAX));
    }
}
