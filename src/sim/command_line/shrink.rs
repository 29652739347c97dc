//! `quorate-sim --shrink`: finds a smaller run with the same failure and prints it.
//!
//! Each attempt is a process, because a failed assertion in a node ends the process.

use std::process::{Command, ExitCode, Stdio};

use quorate_console::{EXIT_FAILED, Failure, print, show, show_progress};
use serde_json::Value;

use super::options::{
    SimOptions, {self},
};
use super::report;
use crate::{Fault, RunFailure, RunOptions, RunSize, shrink};

/// Default maximum number of attempts.
const ATTEMPTS: u64 = 600;

/// Finds the first seed that fails, and then a smaller run with the same failure.
pub(super) fn run(options: &SimOptions) -> Result<ExitCode, Failure> {
    let (first, seeds) = options.seeds();
    let Some((seed, failure)) = attempt(&options.run(first), seeds)? else {
        return show(&format!("no violation in {seeds} seeds from {first}\n"));
    };
    let attempts = options.attempts.unwrap_or(ATTEMPTS);
    let (mut done, mut first_error, mut fewest_events) = (0, None, failure.size.events);
    let mut try_run = |run: &RunOptions| {
        done += 1;
        show_progress(&format!(
            "attempt {done} of at most {attempts}, smallest run so far: {fewest_events} events"
        ));
        let found = match attempt(run, 1) {
            Ok(found) => found.map(|(_, failure)| failure),
            Err(error) => {
                first_error.get_or_insert(error);
                None
            }
        };
        if let Some(found) = found.as_ref().filter(|found| found.id == failure.id) {
            fewest_events = fewest_events.min(found.size.events);
        }
        found
    };
    let run = options.run(seed);
    let (small_run, small_failure) = shrink((run.clone(), failure.clone()), attempts, &mut try_run);
    show_progress("");
    if let Some(error) = first_error {
        return Err(error);
    }
    print(&format!(
        "before  {}\n        quorate-sim {}\nafter   {}\n        quorate-sim {}\n        \
         in {done} attempts\n\n",
        report::describe(&failure.size),
        options::arguments(&run).join(" "),
        report::describe(&small_failure.size),
        options::arguments(&small_run).join(" "),
    ))?;
    // Print the trace of the small run.
    let mut arguments = options::arguments(&small_run);
    arguments.extend(options.lines.iter().flat_map(|lines| ["--lines".to_owned(), lines.to_string()]));
    command(&arguments)?.status().map_err(|error| cannot_run(&error))?;
    Ok(ExitCode::from(EXIT_FAILED))
}

/// The command that runs this program, `quorate-sim`, again with other arguments.
fn command(arguments: &[String]) -> Result<Command, Failure> {
    let program = std::env::current_exe().map_err(|error| cannot_run(&error))?;
    let mut command = Command::new(program);
    command.args(arguments);
    Ok(command)
}

fn cannot_run(error: &std::io::Error) -> Failure {
    Failure::io(format!("cannot start another process of this program: {error}"))
}

/// Runs seeds in another process. Returns the first seed that fails, and its failure.
fn attempt(run: &RunOptions, seeds: u64) -> Result<Option<(u64, RunFailure)>, Failure> {
    let mut arguments = options::arguments(run);
    arguments.extend(["--json".to_owned(), "--seeds".to_owned(), seeds.to_string()]);
    let output = command(&arguments)?.stderr(Stdio::null()).output().map_err(|error| cannot_run(&error))?;
    let document: Value = serde_json::from_slice(&output.stdout)
        .map_err(|error| Failure::io(format!("a simulation printed invalid JSON: {error}")))?;
    Ok(parse_failure(&document["failure"]))
}

/// Parses the failure in the JSON result of a simulation. `None` if no seed has failed.
fn parse_failure(failure: &Value) -> Option<(u64, RunFailure)> {
    let number = |name: &str| failure[name].as_u64();
    let name = |fault: &Value| fault.as_str().and_then(Fault::named);
    let size = RunSize {
        nodes: u16::try_from(number("nodes")?).ok()?,
        clients: number("clients")?,
        operations: number("operations")?,
        events: number("events")?,
        faults: failure["faults"].as_array()?.iter().filter_map(name).collect(),
        injections: number("injections")?,
    };
    Some((number("seed")?, RunFailure { id: failure["id"].as_str()?.to_owned(), size }))
}
