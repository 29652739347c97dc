//! The options of `quorate bench`.

use std::str::FromStr;
use std::time::Duration;

use clap::{ArgAction, ArgMatches, Command};
use quorate_base::limits::{
    LOAD_CLIENTS_MAX, LOAD_HISTORY_MAX, LOAD_IN_FLIGHT_BYTES_MAX, LOAD_IN_FLIGHT_MAX, LOAD_KEYS_MAX,
    REPLICAS_MAX,
};
use quorate_client::{ADDRESS_DEFAULT, AccessOptions};
use quorate_console::arguments::{self, number, operand, option, required, switch, value, values};
use quorate_net::{Address, TlsConnector};
use quorate_runtime::arbitrary_seed;

use crate::load::{Distribution, End, Kind, Mix, Pace, Plan, STAMP_BYTES, Secret, ValueSize, Wait};
use crate::options::seconds;

const DESCRIPTION: &str = "\
Examples:
  quorate bench unix:/run/a.sock --mix set=1,get=9 --keys 1000000 --fill
  quorate bench 127.0.0.1:6379 --pipeline 64 --requests 1000000 --json
  quorate bench 127.0.0.1:6379 --rate 20000 --seconds 60 --warmup 5
  quorate bench 10.0.0.1:6379 10.0.0.2:6379 10.0.0.3:6379 --mix set,get --check";

const NOTES: &str = "\
Ctrl-C ends the measurement and prints the result so far.

Exit codes: 0 success, 1 the check found a violation or could not decide, or the server is one of \
several shards, 64 invalid arguments, 74 no connection";

/// The command line.
pub fn command() -> Command {
    let addresses = "connections are spread over the addresses: unix:PATH, tcp:HOST:PORT or tls:HOST:PORT";
    let addresses = operand("addresses", "ADDRESS", addresses).value_parser(Address::from_str);
    let interval = "interval of progress lines on stderr (default: 1 if that is a terminal)";
    let rate = "open loop: N requests per second on a fixed schedule, with latencies measured from the \
                scheduled time; default: closed loop, a connection sends its next requests when it has \
                received the replies";
    let wait = "send WAIT N 0 after each request, and include its reply in the latency";
    let wait_aof = "send WAIT N 0 and WAITAOF 1 N 0 after each write, and include them in the latency";
    arguments::command("bench", "measure throughput and latency of a Redis-compatible server")
        .before_help(DESCRIPTION)
        .arg(addresses.action(ArgAction::Append).default_value(ADDRESS_DEFAULT))
        .args([switch("json", "print the result as JSON"), seconds("interval", 1.0, interval)])
        .next_help_heading("Requests")
        .args([
            option("mix", "KIND=WEIGHT,...", "weights of set, get, incr and ping")
                .value_parser(Mix::from_str)
                .default_value("set=1"),
            number("keys", 1..=LOAD_KEYS_MAX, "number of keys").default_value("100000"),
            option("distribution", "NAME", "of keys: uniform, sequential, zipf or zipf:THETA")
                .value_parser(Distribution::from_str)
                .default_value("uniform"),
            option("value", "BYTES|LOW-HIGH", "length of values")
                .value_parser(ValueSize::from_str)
                .default_value("32"),
            switch("fill", "write every key once before the measurement"),
            number("seed", 0..=u64::MAX, "seed of the random generator").default_value("1"),
        ])
        .next_help_heading("Load")
        .args([
            number("clients", 1..=LOAD_CLIENTS_MAX, "number of connections").default_value("50"),
            number("pipeline", 1..=LOAD_IN_FLIGHT_MAX, "requests in flight per connection")
                .default_value("1"),
            number("wait", 1..=REPLICAS_MAX as u64, wait),
            number("wait-aof", 1..=REPLICAS_MAX as u64, wait_aof),
            number("rate", 1..=RATE_MAX, rate),
            seconds("warmup", 0.0, "time before the measurement").default_value("0"),
            seconds("seconds", 0.001, "duration of the measurement (default: 10)").action(ArgAction::Append),
            number("requests", 1..=u64::MAX / 2, "number of requests instead of a duration")
                .action(ArgAction::Append),
            switch("check", "record all requests and check the replies for linearizability"),
        ])
        .args(AccessOptions::arguments())
        .after_help(NOTES)
}

/// Highest rate of an open loop, in requests per second.
const RATE_MAX: u64 = 100_000_000;

#[derive(Clone, Debug)]
pub(super) struct BenchOptions {
    pub(super) plan: Plan,
    pub(super) wait: Wait,
    pub(super) is_json: bool,
    pub(super) access: AccessOptions,
    /// Interval of progress reports. `None`: a second if stderr is a terminal, else no reports.
    pub(super) interval: Option<Duration>,
}

impl BenchOptions {
    pub(super) fn of(matches: &ArgMatches) -> Result<BenchOptions, String> {
        let end = match (&values(matches, "seconds")[..], &values(matches, "requests")[..]) {
            ([], []) => End::After(Duration::from_secs(10)),
            ([time], []) => End::After(*time),
            ([], [count]) => End::Requests(*count),
            _ => return Err("--seconds and --requests exclude each other, and can be set once".to_owned()),
        };
        let is_checked = matches.get_flag("check");
        let plan = Plan {
            addresses: values(matches, "addresses"),
            tls: TlsConnector::default(),
            login: Secret::default(),
            clients: required(matches, "clients"),
            pipeline: required(matches, "pipeline"),
            wait: value(matches, "wait"),
            mix: required(matches, "mix"),
            keys: required(matches, "keys"),
            // The check needs keys that no other client writes.
            prefix: if is_checked { format!("check-{:016x}:", arbitrary_seed()) } else { String::new() },
            distribution: required(matches, "distribution"),
            value: required(matches, "value"),
            pace: value(matches, "rate").map_or(Pace::Closed, |rate| Pace::Open { rate }),
            end,
            warmup: required(matches, "warmup"),
            seed: required(matches, "seed"),
            is_filled: matches.get_flag("fill"),
            is_checked,
        };
        check_plan(&plan)?;
        let wait = match (plan.wait, value(matches, "wait-aof")) {
            (count, None) => Wait::for_replicas(count),
            (None, Some(count)) => Wait::for_disks(count),
            (Some(_), Some(_)) => return Err("--wait and --wait-aof exclude each other".to_owned()),
        };
        let (is_json, interval) = (matches.get_flag("json"), value(matches, "interval"));
        Ok(BenchOptions { plan, wait, is_json, access: AccessOptions::of(matches), interval })
    }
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
        BenchOptions::of(&arguments::parse(command(), line.split_whitespace())?)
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
            ("--wait 1 --wait-aof 1", "exclude each other"),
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
