//! The parameters of a measurement, and how the command line writes them.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use quorate_base::limits::VALUE_BYTES_MAX;
use quorate_base::units::{ShortSuffix, parse_size};
use quorate_net::{Address, TlsConnector};

use super::keys::Distribution;

/// Bytes that are never printed.
#[derive(Clone, Default)]
pub struct Secret(pub Vec<u8>);

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Secret")
    }
}

/// All parameters of a measurement.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The servers, to which connections are assigned in turn.
    pub addresses: Vec<Address>,
    /// For servers with TLS.
    pub tls: TlsConnector,
    /// The encoded request with which each connection authenticates; empty if that is not necessary.
    pub login: Secret,
    /// The number of connections.
    pub clients: usize,
    /// Maximum number of requests in flight per connection.
    pub pipeline: usize,
    /// If set, each request is followed by `WAIT` for this number of replicas, and ends with its reply.
    pub wait: Option<u64>,
    /// The kinds of requests.
    pub mix: Mix,
    /// The number of keys. Values and counters have separate keys.
    pub keys: u32,
    /// The prefix of all keys.
    pub prefix: String,
    /// The distribution of requests over keys.
    pub distribution: Distribution,
    /// The length of values.
    pub value: ValueSize,
    /// When requests are sent.
    pub pace: Pace,
    /// The end of the measurement.
    pub end: End,
    /// The time between the first request and the measurement.
    pub warmup: Duration,
    /// The seed of the random generator.
    pub seed: u64,
    /// Whether to write every key before the first request.
    pub is_filled: bool,
    /// Whether to check the history for linearizability.
    pub is_checked: bool,
}

/// When requests are sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pace {
    /// When the connection has received all replies. A slow server gets fewer requests.
    Closed,
    /// At scheduled times. Latency includes the delay after the scheduled time.
    Open {
        /// Requests per second on all connections.
        rate: u64,
    },
}

/// The end of a measurement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// After this time.
    After(Duration),
    /// After this number of requests.
    Requests(u64),
}

/// The kinds of requests.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    /// Writes a value.
    Set,
    /// Reads a value.
    Get,
    /// Increments a counter.
    Incr,
    /// Accesses no key.
    Ping,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Kind; 4] = [Kind::Set, Kind::Get, Kind::Incr, Kind::Ping];

    /// The name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Set => "set",
            Kind::Get => "get",
            Kind::Incr => "incr",
            Kind::Ping => "ping",
        }
    }

    /// The index in [`Kind::ALL`].
    pub(super) fn index(self) -> usize {
        self as usize
    }
}

/// The weights of the kinds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Mix {
    weights: [u32; Kind::ALL.len()],
}

/// Maximum weight.
const WEIGHT_MAX: u32 = 1_000_000;

impl Mix {
    /// The sum of all weights, which is not zero.
    pub(super) fn total(&self) -> u64 {
        self.weights.iter().copied().map(u64::from).sum()
    }

    /// Chooses a kind of request. `number` is a random number less than [`Mix::total`].
    pub(super) fn kind(&self, mut number: u64) -> Kind {
        for kind in Kind::ALL {
            match number.checked_sub(u64::from(self.weights[kind.index()])) {
                Some(rest) => number = rest,
                None => return kind,
            }
        }
        unreachable!("the number is less than the total");
    }

    /// Whether the weight of a kind is not zero.
    pub fn has(&self, kind: Kind) -> bool {
        self.weights[kind.index()] > 0
    }
}

impl FromStr for Mix {
    type Err = String;

    fn from_str(text: &str) -> Result<Mix, String> {
        let wrong = || {
            format!(
                "--mix is {text:?}, must be like set=1,get=9, with the kinds set, get, incr and ping and \
                 weights up to {WEIGHT_MAX}"
            )
        };
        let mut weights = [0; Kind::ALL.len()];
        for part in text.split(',') {
            let (name, weight) = part.split_once('=').unwrap_or((part, "1"));
            let kind = Kind::ALL.into_iter().find(|kind| kind.name() == name.trim()).ok_or_else(wrong)?;
            let weight = weight.trim().parse().ok().filter(|weight| *weight <= WEIGHT_MAX);
            weights[kind.index()] = weight.ok_or_else(wrong)?;
        }
        let mix = Mix { weights };
        if mix.total() == 0 { Err(wrong()) } else { Ok(mix) }
    }
}

impl fmt::Display for Mix {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for kind in Kind::ALL.into_iter().filter(|kind| self.has(*kind)) {
            write!(formatter, "{separator}{}={}", kind.name(), self.weights[kind.index()])?;
            separator = ",";
        }
        Ok(())
    }
}

/// The range of value lengths in bytes, uniformly distributed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ValueSize {
    /// The minimum.
    pub low: usize,
    /// The maximum.
    pub high: usize,
}

impl FromStr for ValueSize {
    type Err = String;

    fn from_str(text: &str) -> Result<ValueSize, String> {
        let (low, high) = text.split_once('-').unwrap_or((text, text));
        let parse = |text| usize::try_from(parse_size(text, ShortSuffix::Binary)?).ok();
        match (parse(low), parse(high)) {
            (Some(low), Some(high)) if low <= high && high <= VALUE_BYTES_MAX => Ok(ValueSize { low, high }),
            _ => {
                Err(format!("--value is {text:?}, must be BYTES or LOW-HIGH, up to {VALUE_BYTES_MAX} bytes"))
            }
        }
    }
}

impl fmt::Display for ValueSize {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.low)?;
        if self.low == self.high { Ok(()) } else { write!(formatter, "-{}", self.high) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mix_maps_numbers_to_kinds() {
        let mix: Mix = "set=1, get=9".parse().unwrap();
        assert_eq!((mix.to_string().as_str(), mix.total()), ("set=1,get=9", 10));
        assert_eq!(mix.kind(0), Kind::Set);
        assert!((1..10).all(|number| mix.kind(number) == Kind::Get));
        assert_eq!("ping".parse::<Mix>().unwrap().kind(0), Kind::Ping);
        for text in ["", "put=1", "set=0", "set=-1", "set=x", "set=1,", "set=1000001"] {
            assert!(text.parse::<Mix>().unwrap_err().contains("must be like"), "{text:?}");
        }
    }

    #[test]
    fn a_size_is_a_number_or_a_range() {
        let size = |text: &str| text.parse::<ValueSize>().map(|size| (size.low, size.high));
        assert_eq!(size("32"), Ok((32, 32)));
        assert_eq!(size("16-4096"), Ok((16, 4096)));
        assert_eq!("16-4096".parse::<ValueSize>().unwrap().to_string(), "16-4096");
        for text in ["", "-", "9-8", "1-", "-5", "x", "99999999"] {
            assert!(size(text).is_err(), "{text:?}");
        }
    }
}
