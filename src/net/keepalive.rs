//! When the operating system gives up an idle TCP connection whose other side does not answer.

use std::time::Duration;

/// The number of probes without a reply after which the connection is closed.
const PROBES: u32 = 3;

/// The longest time before a probe that Linux accepts, in seconds.
const SECONDS_MAX: u64 = 32_767;

/// The keepalive probes of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Keepalive {
    /// The idle time before the first probe.
    idle: Duration,
    /// The time between two probes.
    interval: Duration,
}

impl Keepalive {
    /// For connections between nodes: gives up after 20 s.
    pub const QUICK: Keepalive = Keepalive { idle: Duration::from_secs(5), interval: Duration::from_secs(5) };

    /// The probes for the setting `tcp-keepalive`, which give up after twice this time, as in Redis. `None`
    /// for 0.
    pub fn after_seconds(seconds: u64) -> Option<Keepalive> {
        let idle = seconds.min(SECONDS_MAX);
        let interval = Duration::from_secs((idle / u64::from(PROBES)).max(1));
        (idle > 0).then_some(Keepalive { idle: Duration::from_secs(idle), interval })
    }

    pub(super) fn to_options(self) -> socket2::TcpKeepalive {
        socket2::TcpKeepalive::new().with_time(self.idle).with_interval(self.interval).with_retries(PROBES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_times_are_those_of_redis_within_the_limits_of_linux() {
        let times = |seconds| Keepalive::after_seconds(seconds).map(|it| [it.idle, it.interval]);
        for (seconds, expected) in [(1, [1, 1]), (300, [300, 100]), (1 << 30, [32_767, 10_922])] {
            assert_eq!(times(seconds), Some(expected.map(Duration::from_secs)));
        }
        assert_eq!(times(0), None);
    }
}
