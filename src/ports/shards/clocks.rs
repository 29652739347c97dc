//! Finds out what must be added to an expiry time of this shard to get that of another one.
//!
//! If the wall clocks of both agree, absolute times stay exactly as they are. Otherwise a key keeps the time
//! that it has left, and gains the delay of the fastest request for the time.

use quorate_base::limits::SHARD_CLOCKS_MILLISECONDS_MAX;
use quorate_store::{ClusterTime, Value, WallOffset};

/// How often the time is requested before the clocks count as different. A slow request looks like that, too.
const REQUESTS_MAX: usize = 4;

/// The requests for the time of another shard so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClockComparison {
    /// The own time at the last request.
    pub(crate) asked_at: ClusterTime,
    replies: usize,
    /// The least by which the time in a reply was ahead of its request.
    lead: Option<i64>,
}

impl ClockComparison {
    /// Handles a reply with the time of the other shard and its offset from the wall clocks. Returns the
    /// difference in milliseconds; `None` if another request is needed.
    pub(crate) fn handle(&mut self, (time, offset): (i64, i64), own: WallOffset) -> Option<i64> {
        let lead = time.saturating_sub_unsigned(self.asked_at.0).min(self.lead.unwrap_or(i64::MAX));
        (self.replies, self.lead) = (self.replies + 1, Some(lead));
        let by_wall_clocks = own.milliseconds.saturating_sub(offset);
        if lead.abs_diff(by_wall_clocks) <= SHARD_CLOCKS_MILLISECONDS_MAX {
            return Some(by_wall_clocks);
        }
        (lead < by_wall_clocks || self.replies >= REQUESTS_MAX).then_some(lead)
    }
}

/// The time and the offset in a reply; `None` before cluster version 7.
pub(crate) fn time_in(reply: &Value) -> Option<(i64, i64)> {
    let Value::Array(numbers) = reply else { return None };
    if let [Value::Integer(time), Value::Integer(offset)] = numbers[..] { Some((time, offset)) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The results after replies that are this far ahead of their requests. The wall clocks of the other
    /// shard are 30 ms ahead of its cluster time.
    fn results<const N: usize>(leads: [i64; N]) -> [Option<i64>; N] {
        let mut comparison = ClockComparison { asked_at: ClusterTime(50_000), ..ClockComparison::default() };
        leads.map(|lead| comparison.handle((50_000 + lead, 30), WallOffset::default()))
    }

    #[test]
    fn absolute_times_stay_unless_the_clocks_differ() {
        assert_eq!(results([2]), [Some(-30)]);
        assert_eq!(results([9_000, 3]), [None, Some(-30)], "the first request was slow");
        assert_eq!(results([5_040, 5_001, 8_000, 5_003]), [None, None, None, Some(5_001)]);
        assert_eq!(results([-5_000]), [Some(-5_000)]);
    }
}
