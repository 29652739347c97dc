//! Options that several tools have.

use std::time::Duration;

use clap::{Arg, ArgMatches};
use quorate_base::units::parse_milliseconds;
use quorate_client::{default_addresses, parse_addresses};
use quorate_console::arguments::{option, values};
use quorate_net::Address;

/// Longest duration in seconds: a day.
const SECONDS_MAX: f64 = 86_400.0;

/// An option with a duration of at least `low` seconds. A number without a unit means seconds.
pub(crate) fn seconds(name: &'static str, low: f64, help: &'static str) -> Arg {
    option(name, "SECONDS", help).value_parser(move |text: &str| {
        let with_unit = || parse_milliseconds(text).map(|time| Duration::from_millis(time).as_secs_f64());
        let found = text.parse().ok().or_else(with_unit);
        let found = found.filter(|seconds| (low..=SECONDS_MAX).contains(seconds));
        found.map(Duration::from_secs_f64).ok_or_else(|| {
            format!("--{name} is {text:?}, must be a number of seconds from {low} to {SECONDS_MAX}")
        })
    })
}

/// The option `--connect`. `several` says what the command does with several addresses.
pub(crate) fn connect(several: &str) -> Arg {
    let help = format!(
        "client addresses of nodes: unix:PATH, tcp:HOST:PORT or tls:HOST:PORT; or set QUORATE_CONNECT \
         (default: tcp:127.0.0.1:6379). {several}"
    );
    option("connect", "ADDRESS,...", help).value_parser(parse_addresses)
}

/// The addresses in `--connect`, or the default. There is at least one.
pub(crate) fn addresses(matches: &ArgMatches) -> Result<Vec<Address>, String> {
    let addresses = values::<Vec<Address>>(matches, "connect").concat();
    if addresses.is_empty() { default_addresses() } else { Ok(addresses) }
}
