//! `quorate-sim`: runs seeds of the simulator until one fails.
//!
//! A failure is printed with the end of its trace and the command that reproduces it. An assertion that fails
//! in a node panics, which the simulator cannot catch (the release profile aborts). So the panic hook runs
//! the seed again on another thread to record the trace.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is an edge of the program")]

mod coverage;
mod options;
mod report;
mod shrink;

use std::ffi::OsString;
use std::panic::{
    PanicHookInfo, {self},
};
use std::process::{
    ExitCode, {self},
};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use options::SimOptions;
use quorate_base::triggers::Triggers;
use quorate_console::arguments::{asks_for_help, help};
use quorate_console::{EXIT_FAILED, EXIT_INTERNAL, EXIT_USAGE, Failure, print, show, show_progress, to_utf8};
use quorate_runtime::Clock;
use report::{Failed, Totals, hours};

use crate::{RunResult, TraceBuffer, run as run_seed, run_and_diagnose};

/// Default number of trace lines to print.
const LINES: usize = 60;

/// One seed in this many is run twice to verify that runs are reproducible, and that skipped steps
/// change nothing.
const REPEAT_INTERVAL: u64 = 100;

pub(super) fn run(arguments: &[String]) -> Result<ExitCode, Failure> {
    if asks_for_help(arguments) {
        return show(&help(options::command(), "quorate-sim"));
    }
    let options = SimOptions::parse(arguments).map_err(|error| Failure {
        code: EXIT_USAGE,
        message: format!("{error} (see 'quorate-sim --help')"),
    })?;
    if options.shrinks {
        return shrink::run(&options);
    }
    let (first, seeds) = options.seeds();
    let clock = Clock::start();
    let mut totals = Totals::default();
    let hook_options = options.clone();
    panic::set_hook(Box::new(move |panic| {
        // The node reports such a panic, and the oracle checks whether it was injected.
        if !quorate_base::contain::is_contained() {
            report_panic(&hook_options, panic);
        }
    }));
    for seed in first..first.saturating_add(seeds) {
        SEED.store(seed, Ordering::Relaxed);
        if let Some(failed) = run_and_count(&options, seed, &mut totals) {
            show_progress("");
            totals.failed += 1;
            if options.keeps_going {
                print(&failed.line())?;
                continue;
            }
            let text = if options.is_json {
                report::json(&totals, clock.now().0.max(1), Some(&failed))
            } else {
                failed.text(&trace_of(&options, seed).lines())
            };
            print(&text)?;
            write_picture(&options, seed, Some(&failed), || trace_of(&options, seed))?;
            return Ok(ExitCode::from(EXIT_FAILED));
        }
        let (runs, events, hours) = (totals.sum.runs, totals.sum.events, hours(totals.sum.time.0));
        show_progress(&format!("{runs} of {seeds} seeds, {events} events, {hours:.2} simulated hours"));
    }
    show_progress("");
    let real_micros = clock.now().0.max(1);
    write_picture(&options, first, None, || trace_of(&options, first))?;
    print(&match options.is_json {
        true => report::json(&totals, real_micros, None),
        false => report::table(&totals, real_micros),
    })?;
    if options.shows_pairs {
        print(&coverage::pairs(&totals.coverage))?;
    }
    Ok(if totals.failed == 0 { ExitCode::SUCCESS } else { ExitCode::from(EXIT_FAILED) })
}

/// Runs a seed, and adds it to the totals. Returns its failure.
fn run_and_count(options: &SimOptions, seed: u64, totals: &mut Totals) -> Option<Failed> {
    let (outcome, coverage) = run_and_diagnose(&options.run(seed));
    totals.sum += outcome.summary;
    if outcome.violation.is_none() {
        totals.coverage.add(seed, &coverage);
    }
    let is_repeated = seed.is_multiple_of(REPEAT_INTERVAL) && outcome.violation.is_none();
    totals.repeated += u64::from(is_repeated);
    let repeat = || Triggers::AllFire.during(|| run_seed(&options.run(seed)));
    let traces_differ = is_repeated && repeat().trace != outcome.trace;
    failure(options, seed, outcome, traces_differ)
}

/// The failure of a run, if there is one: a violated invariant, or a different trace when the seed was run
/// again.
fn failure(options: &SimOptions, seed: u64, outcome: RunResult, traces_differ: bool) -> Option<Failed> {
    let (id, sentence, detail) = match outcome.violation {
        Some(violation) => (violation.id, violation.sentence(), violation.detail),
        None if traces_differ => {
            let detail = "two runs of this seed have different traces; the second one has skipped no step";
            ("repeatable", "equal arguments give equal runs", detail.to_owned())
        }
        None => return None,
    };
    Some(Failed { run: options.run(seed), size: outcome.size, id, sentence, detail })
}

/// Writes the picture of a seed, if the options ask for one.
fn write_picture(
    options: &SimOptions,
    seed: u64,
    failed: Option<&Failed>,
    trace: impl FnOnce() -> TraceBuffer,
) -> Result<(), Failure> {
    let Some(path) = &options.html else { return Ok(()) };
    let title = format!("quorate-sim {}", options::arguments(&options.run(seed)).join(" "));
    let lines =
        failed.map(|failed| vec![format!("{}: {}", failed.id, failed.sentence), failed.detail.clone()]);
    let page = trace().picture().map(|picture| picture.html(&title, lines.as_deref()));
    let page = page.ok_or_else(|| Failure::io("the picture could not be recorded"))?;
    std::fs::write(path, page).map_err(|error| Failure::io(format!("cannot write {path}: {error}")))
}

/// The current seed, for the panic hook.
static SEED: AtomicU64 = AtomicU64::new(0);

/// Whether the panic hook is running the seed again.
static IS_REPLAY: AtomicBool = AtomicBool::new(false);

/// The trace of the seed that was run again.
static TRACE: Mutex<Option<TraceBuffer>> = Mutex::new(None);

/// Reports a failed assertion and ends the process. The first call runs the seed again; that run panics at
/// the same point, and the second call prints its trace.
fn report_panic(options: &SimOptions, panic: &PanicHookInfo<'_>) {
    let seed = SEED.load(Ordering::Relaxed);
    if !IS_REPLAY.swap(true, Ordering::SeqCst) {
        let options = options.clone();
        drop(thread::spawn(move || trace_of(&options, seed)).join());
    }
    let trace = TRACE.lock().map(|trace| trace.clone()).ok().flatten();
    let location = panic.location().map_or_else(String::new, |location| format!(" at {location}"));
    let reason = panic.payload_as_str().unwrap_or("no reason given");
    let failed = Failed {
        run: options.run(seed),
        size: trace.as_ref().map(TraceBuffer::size).unwrap_or_default(),
        id: "stopped",
        sentence: "no assertion fails in a node",
        detail: format!("panic{location}: {reason}"),
    };
    let text = if options.is_json {
        report::json(&Totals::default(), 1, Some(&failed))
    } else {
        failed.text(&trace.as_ref().map_or_else(Vec::new, TraceBuffer::lines))
    };
    // The exit code reports the failure even if stdout is closed.
    let _ = print(&text);
    if let Some(trace) = trace
        && let Err(failure) = write_picture(options, seed, Some(&failed), || trace)
    {
        // The failed assertion decides the exit code.
        let _ = failure.report("quorate-sim");
    }
    process::exit(i32::from(EXIT_INTERNAL));
}

/// Runs a seed again and returns its trace.
fn trace_of(options: &SimOptions, seed: u64) -> TraceBuffer {
    let buffer = TraceBuffer::new(options.lines.unwrap_or(LINES).max(1));
    let buffer = if options.html.is_some() { buffer.with_picture() } else { buffer };
    if let Ok(mut trace) = TRACE.lock() {
        *trace = Some(buffer.clone());
    }
    let mut run = options.run(seed);
    run.trace = Some(buffer.clone());
    run_seed(&run);
    buffer
}

/// Runs `quorate-sim`. Returns its exit code.
pub fn main(arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let arguments: Result<Vec<_>, _> = arguments.map(to_utf8).collect();
    let result = arguments.and_then(|arguments| run(&arguments));
    result.unwrap_or_else(|failure| failure.report("quorate-sim"))
}
