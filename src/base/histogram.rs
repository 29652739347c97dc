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

#[cfg(test)]
mod tests {
    use super::*;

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
