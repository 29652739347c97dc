//! `quorate bench`: measures a Redis-compatible server.

mod options;
mod report;

use std::io::{
    IsTerminal, {self},
};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use clap::ArgMatches;
use clap::parser::ValueSource;
use quorate_client::{Access, config_file_path, encode};
use quorate_console::{CONNECT_VARIABLE, EXIT_FAILED, Failure, print, show_progress};
use signal_hook::consts::SIGINT;

use self::options::BenchOptions;
pub use self::options::command;
use crate::load::{
    Judgement, Outcome, Progress, Secret, Stage, {self},
};

/// Runs the command.
pub fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let mut options = BenchOptions::of(matches).map_err(|error| Failure::usage_of("bench", error))?;
    let is_default = matches.value_source("addresses") == Some(ValueSource::DefaultValue);
    if is_default && std::env::var_os(CONNECT_VARIABLE).is_some() {
        // The variable often names a cluster in production.
        eprintln!("bench ignores {CONNECT_VARIABLE}, and writes to {}", options.plan.addresses[0]);
    } else if is_default && let Some(file) = config_file_path() {
        eprintln!(
            "bench ignores the addresses in {}, and writes to {}",
            file.display(),
            options.plan.addresses[0]
        );
    }
    let Access { tls, login } = options.access.read(&options.plan.addresses)?;
    options.plan.tls = tls;
    if let Some(login) = login {
        options.plan.login = Secret(encode(&login.command()));
    }
    let stop = stop_on_interrupt().map_err(|error| Failure::io(format!("cannot handle signals: {error}")))?;
    let mut reporter = Reporter::new(options.interval);
    let outcome =
        load::run_with_wait(&options.plan, &options.wait, &stop, &mut |progress| reporter.report(progress));
    show_progress("");
    let outcome = outcome.map_err(|error| Failure::io(error.to_string()))?;
    print(&match options.is_json {
        true => report::json(&options.plan, &outcome),
        false => report::table(&options.plan, &outcome),
    })?;
    exit_code(&outcome)
}

/// The first Ctrl-C ends the measurement, the second one the program.
fn stop_on_interrupt() -> io::Result<Arc<AtomicBool>> {
    let stop = Arc::new(AtomicBool::new(false));
    signal_hook::flag::register_conditional_default(SIGINT, Arc::clone(&stop))?;
    signal_hook::flag::register(SIGINT, Arc::clone(&stop))?;
    Ok(stop)
}

fn exit_code(outcome: &Outcome) -> Result<ExitCode, Failure> {
    if outcome.is_abandoned {
        let reason = outcome.first_loss.as_deref().unwrap_or("unknown reason");
        return Err(Failure::io(format!("all connections were lost; the first one: {reason}")));
    }
    if outcome.statistics.codes.contains_key("MOVED") {
        let message = "some keys belong to other shards, and their redirections could not be followed";
        return Err(Failure { code: EXIT_FAILED, message: message.to_owned() });
    }
    Ok(match outcome.checked.as_ref().map(|checked| &checked.judgement) {
        Some(Judgement::Violated(_) | Judgement::Undecided(_)) => ExitCode::from(EXIT_FAILED),
        Some(Judgement::Linearizable) | None => ExitCode::SUCCESS,
    })
}

/// Prints progress to stderr.
struct Reporter {
    /// The time between two lines. `None` if no progress is printed.
    interval: Option<Duration>,
    is_terminal: bool,
    last: Option<Progress>,
}

impl Reporter {
    fn new(interval: Option<Duration>) -> Reporter {
        let is_terminal = io::stderr().is_terminal();
        let interval = interval.or(is_terminal.then_some(Duration::from_secs(1)));
        Reporter { interval, is_terminal, last: None }
    }

    /// Prints a line if the interval since the last one has passed.
    fn report(&mut self, progress: &Progress) {
        let last = self.last.map_or(Duration::ZERO, |last| last.at);
        let elapsed = progress.at.saturating_sub(last);
        // The calls are slightly more than a second apart. A report can be up to 100 ms early, because at the
        // next call it would be almost a second late.
        if self.interval.is_none_or(|interval| elapsed + Duration::from_millis(100) < interval) {
            return;
        }
        let replies = progress.replies - self.last.map_or(0, |last| last.replies);
        let line = describe(progress, replies, elapsed);
        if self.is_terminal {
            show_progress(&line);
        } else {
            eprintln!("{line}");
        }
        self.last = Some(*progress);
    }
}

/// A progress line. `replies` and `elapsed` count from the previous line.
fn describe(progress: &Progress, replies: u64, elapsed: Duration) -> String {
    let stage = match progress.stage {
        Stage::Connecting => "connecting".to_owned(),
        Stage::Filling { next } => format!("writing keys, {next} sent"),
        Stage::Warming => "warming up".to_owned(),
        Stage::Measuring => "measuring".to_owned(),
        Stage::Draining { .. } | Stage::Done => "waiting for the last replies".to_owned(),
    };
    let rate = report::per_second(replies, elapsed);
    let Progress { errors, in_flight, connections, .. } = progress;
    let seconds = progress.at.as_secs();
    format!(
        "{seconds:>4} s  {stage}: {rate} replies/s, {errors} errors, {in_flight} requests in flight on \
         {connections} connections"
    )
}
