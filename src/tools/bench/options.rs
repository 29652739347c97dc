//! The options of `quorate bench`.

use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use lexopt::{Arg, Parser, ValueExt};
use quorate_base::limits::{
    LOAD_CLIENTS_MAX, LOAD_HISTORY_MAX, LOAD_IN_FLIGHT_BYTES_MAX, LOAD_IN_FLIGHT_MAX, LOAD_KEYS_MAX,
    REPLICAS_MAX,
};
use quorate_base::units::parse_milliseconds;
use quorate_client::{ADDRESS_DEFAULT, AccessOptions};
use quorate_console::explain_argument;
use quorate_net::TlsConnector;
use quorate_runtime::arbitrary_seed;

use crate::load::{Distribution, End, Kind, Pace, Plan, STAMP_BYTES, Secret};

/// The help text.
pub const HELP: &str = "\
quorate bench: measure throughput and latency of a Redis-compatible server

Usage: quorate bench [ADDRESS...] [OPTIONS]

  quorate bench unix:/run/a.sock --mix set=1,get=9 --keys 1000000 --fill
  quorate bench 127.0.0.1:6379 --pipeline 64 --requests 1000000 --json
  quorate bench 127.0.0.1:6379 --rate 20000 --seconds 60 --warmup 5
  quorate bench 10.0.0.1:6379 10.0.0.2:6379 10.0.0.3:6379 --mix set,get --check

Connections are spread over the addresses: unix:PATH, tcp:HOST:PORT or tls:HOST:PORT
(default: tcp:127.0.0.1:6379).
  --user NAME             authenticate as this user (default: 'default', if there is a password)
  --password-file FILE    file with the password; or set QUORATE_PASSWORD

For tls: addresses:
  --tls-ca FILE           certificates of the trusted CAs
  --tls-cert FILE         certificate of this client, if the server requires one
  --tls-key FILE          private key of --tls-cert

Requests:
  --mix KIND=WEIGHT,...   weights of set, get, incr and ping (default: set=1)
  --keys N                number of keys (default: 100000)
  --distribution NAME     of keys: uniform, sequential, zipf or zipf:THETA (default: uniform)
  --value BYTES|LOW-HIGH  length of values (default: 32)
  --fill                  write every key once before the measurement
  --seed N                seed of the random generator (default: 1)

Load:
  --clients N             number of connections (default: 50)
  --pipeline N            requests in flight per connection (default: 1)
  --wait N                send WAIT N 0 after each request, and include its reply in the latency
  --rate N                open loop: N requests per second on a fixed schedule, with latencies
                          measured from the scheduled time; default: closed loop, a connection
                          sends its next requests when it has received the replies
  --warmup SECONDS        time before the measurement (default: 0)
  --seconds SECONDS       duration of the measurement (default: 10)
  --requests N            number of requests instead of a duration
  --check                 record all requests and check the replies for linearizability

Output:
  --json                  print the result as JSON
  --interval SECONDS      interval of progress lines on stderr (default: 1 if that is a terminal)
  --help                  show this text

Ctrl-C ends the measurement and prints the result so far.

Exit codes: 0 success, 1 the check found a violation or could not decide, 64 invalid arguments,
74 no connection
";

/// Longest duration in seconds: a day.
const SECONDS_MAX: f64 = 86_400.0;

/// Highest rate of an open loop, in requests per second.
const RATE_MAX: u64 = 100_000_000;

#[derive(Clone, Debug)]
pub(super) struct BenchOptions {
    pub(super) plan: Plan,
    pub(super) is_json: bool,
    pub(super) access: AccessOptions,
    /// Interval of progress reports. `None`: a second if stderr is a terminal, else no reports.
    pub(super) interval: Option<Duration>,
}

impl BenchOptions {
    pub(super) fn parse(arguments: &[String]) -> Result<BenchOptions, String> {
        let access = AccessOptions::default();
        let mut options = BenchOptions { plan: default_plan(), is_json: false, access, interval: None };
        let mut ends = Vec::new();
        let mut parser = Parser::from_args(arguments);
        while let Some(argument) = parser.next().map_err(|error| error.to_string())? {
            match argument {
                Arg::Long("json") => options.is_json = true,
                Arg::Long("interval") => options.interval = Some(seconds(&mut parser, "--interval", 1.0)?),
                Arg::Long("seconds") => ends.push(End::After(seconds(&mut parser, "--seconds", 0.001)?)),
                Arg::Long("requests") => {
                    ends.push(End::Requests(number(&mut parser, "--requests", 1, u64::MAX / 2)?));
                }
                Arg::Value(word) => {
                    let text = word.string().map_err(|error| error.to_string())?;
                    options.plan.addresses.push(text.parse()?);
                }
                Arg::Long(name) => {
                    let name = name.to_owned();
                    if !options.access.parse(&name, &mut parser).map_err(|error| error.to_string())? {
                        parse_plan(&mut options.plan, &name, &mut parser)?;
                    }
                }
                other @ Arg::Short(_) => return Err(other.unexpected().to_string()),
            }
        }
        match ends[..] {
            [] => {}
            [end] => options.plan.end = end,
            [..] => return Err("--seconds and --requests exclude each other, and can be set once".to_owned()),
        }
        let plan = &mut options.plan;
        if plan.addresses.is_empty() {
            plan.addresses.push(ADDRESS_DEFAULT.parse().expect("it is an address"));
        }
        if plan.is_checked {
            // The check needs keys that no other client writes.
            plan.prefix = format!("check-{:016x}:", arbitrary_seed());
        }
        check_plan(plan)?;
        Ok(options)
    }
}

fn default_plan() -> Plan {
    Plan {
        addresses: Vec::new(),
        tls: TlsConnector::default(),
        login: Secret::default(),
        clients: 50,
        pipeline: 1,
        wait: None,
        mix: "set=1".parse().expect("it is a mix"),
        keys: 100_000,
        prefix: String::new(),
        distribution: Distribution::Uniform,
        value: "32".parse().expect("it is a size"),
        pace: Pace::Closed,
        end: End::After(Duration::from_secs(10)),
        warmup: Duration::ZERO,
        seed: 1,
        is_filled: false,
        is_checked: false,
    }
}

/// Parses the option `--name`, which sets a field of the plan.
fn parse_plan(plan: &mut Plan, name: &str, parser: &mut Parser) -> Result<(), String> {
    let size = |number: u64| usize::try_from(number).expect("the bound is small");
    match name {
        "clients" => plan.clients = size(number(parser, "--clients", 1, LOAD_CLIENTS_MAX as u64)?),
        "pipeline" => plan.pipeline = size(number(parser, "--pipeline", 1, LOAD_IN_FLIGHT_MAX as u64)?),
        "wait" => plan.wait = Some(number(parser, "--wait", 1, REPLICAS_MAX as u64)?),
        "keys" => {
            let keys = number(parser, "--keys", 1, u64::from(LOAD_KEYS_MAX))?;
            plan.keys = u32::try_from(keys).expect("the bound is small");
        }
        "rate" => plan.pace = Pace::Open { rate: number(parser, "--rate", 1, RATE_MAX)? },
        "seed" => plan.seed = number(parser, "--seed", 0, u64::MAX)?,
        "warmup" => plan.warmup = seconds(parser, "--warmup", 0.0)?,
        "mix" => plan.mix = parse_value(parser)?,
        "distribution" => plan.distribution = parse_value(parser)?,
        "value" => plan.value = parse_value(parser)?,
        "fill" => plan.is_filled = true,
        "check" => plan.is_checked = true,
        _ => return Err(explain_argument(HELP, &Arg::Long(name).unexpected())),
    }
    Ok(())
}

fn text(parser: &mut Parser) -> Result<String, String> {
    parser.value().and_then(ValueExt::string).map_err(|error| error.to_string())
}

fn parse_value<T: FromStr<Err = String>>(parser: &mut Parser) -> Result<T, String> {
    text(parser)?.parse()
}

fn number(parser: &mut Parser, name: &str, low: u64, high: u64) -> Result<u64, String> {
    let text = text(parser)?;
    let found = text.parse().ok().filter(|number| (low..=high).contains(number));
    found.ok_or_else(|| out_of_range(name, &text, "a whole number", low, high))
}

/// Parses the value of the option `name` as a duration of at least `low` seconds. A number without a unit
/// means seconds.
fn seconds(parser: &mut Parser, name: &str, low: f64) -> Result<Duration, String> {
    let text = text(parser)?;
    let with_unit = || parse_milliseconds(&text).map(|time| Duration::from_millis(time).as_secs_f64());
    let found = text.parse().ok().or_else(with_unit);
    let found = found.filter(|seconds| (low..=SECONDS_MAX).contains(seconds));
    found
        .map(Duration::from_secs_f64)
        .ok_or_else(|| out_of_range(name, &text, "a number of seconds", low, SECONDS_MAX))
}

fn out_of_range(name: &str, text: &str, what: &str, low: impl Display, high: impl Display) -> String {
    format!("{name} is {text:?}, must be {what} from {low} to {high}")
}

/// Rejects plans that need too much memory, and `--check` with values that are too short to be unique.
fn check_plan(plan: &Plan) -> Result<(), String> {
    let in_flight = plan.clients * plan.pipeline;
    if in_flight > LOAD_IN_FLIGHT_MAX {
        return Err(format!(
            "{} clients with {} requests each have {in_flight} requests in flight; the maximum is \
             {LOAD_IN_FLIGHT_MAX}",
            plan.clients, plan.pipeline
        ));
    }
    if plan.mix.has(Kind::Set) && in_flight * plan.value.high > LOAD_IN_FLIGHT_BYTES_MAX {
        return Err(format!(
            "{in_flight} requests in flight with values of {} bytes exceed {LOAD_IN_FLIGHT_BYTES_MAX} bytes; \
             use fewer requests or shorter values",
            plan.value.high
        ));
    }
    if !plan.is_checked {
        return Ok(());
    }
    if plan.value.low < STAMP_BYTES {
        return Err(format!(
            "--check needs unique values, which have at least {STAMP_BYTES} bytes; --value is {}",
            plan.value
        ));
    }
    match recorded_requests(plan) {
        Some(count) if count > LOAD_HISTORY_MAX as f64 => Err(format!(
            "--check would record {count:.0} requests, including --fill and --warmup; the maximum is \
             {LOAD_HISTORY_MAX}"
        )),
        _ => Ok(()),
    }
}

/// The number of requests that `--check` records. `None` if that depends on the speed of the server.
#[expect(clippy::cast_precision_loss, reason = "the limit is not exact either")]
fn recorded_requests(plan: &Plan) -> Option<f64> {
    let filled = if plan.is_filled { f64::from(plan.keys) } else { 0.0 };
    let rate = match plan.pace {
        Pace::Closed => None,
        Pace::Open { rate } => Some(rate as f64),
    };
    let warmup = rate.unwrap_or(0.0) * plan.warmup.as_secs_f64();
    let measured = match plan.end {
        End::Requests(count) => count as f64,
        End::After(time) => rate? * time.as_secs_f64(),
    };
    Some(filled + warmup + measured)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<BenchOptions, String> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        BenchOptions::parse(&words)
    }

    #[test]
    fn arguments_become_a_plan() {
        let options =
            parse("unix:/a tcp:127.0.0.1:1 --mix=set=1,get=9 --rate 100 --seconds 2.5 --json").unwrap();
        let with_units = parse("--seconds 2500ms --value 1k-2KiB").unwrap().plan;
        assert_eq!((with_units.end, with_units.value.high), (options.plan.end, 2_048));
        assert_eq!(options.plan.addresses.len(), 2);
        assert_eq!(options.plan.mix.to_string(), "set=1,get=9");
        assert_eq!(options.plan.pace, Pace::Open { rate: 100 });
        assert_eq!(options.plan.end, End::After(Duration::from_millis(2500)));
        assert!(options.is_json);
        let default = parse("").unwrap().plan;
        assert_eq!(default.addresses[0].to_string(), "tcp:127.0.0.1:6379");
        assert_eq!((default.clients, default.pipeline, default.keys), (50, 1, 100_000));
    }

    #[test]
    fn every_check_has_its_own_keys() {
        let prefix = |line| parse(line).unwrap().plan.prefix;
        assert_eq!(prefix("--mix get"), "");
        assert_ne!(prefix("--check --requests 10"), prefix("--check --requests 10"));
    }

    #[test]
    fn errors_name_the_valid_values() {
        for (line, part) in [
            ("--clients 0", "--clients is \"0\", must be a whole number from 1 to 10000"),
            ("--seconds -1", "must be a number of seconds from 0.001"),
            ("--seconds 1 --requests 5", "exclude each other"),
            ("--keys many", "must be a whole number"),
            ("--mix put=1", "kinds set, get, incr and ping"),
            ("--distribution normal", "must be uniform"),
            ("--nonsense", "there is no option --nonsense"),
            ("--clients 1000 --pipeline 10000", "the maximum is 1000000"),
            ("--pipeline 10000 --value 1048576", "shorter values"),
            ("--check --value 8", "at least 16 bytes"),
            ("--check --requests 4000001", "the maximum is 4000000"),
            ("--check --rate 1000000 --seconds 5", "would record 5000000"),
            ("--check --requests 3950000 --fill", "would record 4050000"),
            ("nowhere", "invalid address"),
        ] {
            let error = parse(line).unwrap_err();
            assert!(error.contains(part), "{line}: {error}");
        }
    }
}
