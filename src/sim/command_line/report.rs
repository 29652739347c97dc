//! The output of `quorate-sim`: statistics as a table or JSON, and the description of a failure.

use serde_json::{Value, json};

use super::{coverage, options};
use crate::{CoverageReport, RunOptions, RunSize, RunStatistics};

/// The totals of a series of runs.
#[derive(Default)]
pub(super) struct Totals {
    pub(super) sum: RunStatistics,
    pub(super) coverage: CoverageReport,
    /// The number of seeds that were run twice.
    pub(super) repeated: u64,
    /// The number of seeds that have failed.
    pub(super) failed: u64,
}

/// A run that failed.
pub(super) struct Failed {
    pub(super) run: RunOptions,
    pub(super) size: RunSize,
    /// The id of the violated invariant.
    pub(super) id: &'static str,
    /// The definition of the invariant.
    pub(super) sentence: &'static str,
    pub(super) detail: String,
}

impl Failed {
    /// The command that reproduces the run.
    fn command(&self) -> String {
        format!("quorate-sim {}", options::arguments(&self.run).join(" "))
    }

    /// The command, and the first line of the violation.
    pub(super) fn line(&self) -> String {
        format!("{}: {}: {}\n", self.command(), self.id, self.detail.lines().next().unwrap_or_default())
    }

    /// The end of the trace, followed by a summary.
    pub(super) fn text(&self, lines: &[String]) -> String {
        let Failed { run, size, id, sentence, detail, .. } = self;
        let mut text = format!("The last {} lines of the trace:\n\n", lines.len());
        for line in lines {
            text.push_str(line);
            text.push('\n');
        }
        let faults: Vec<&str> = size.faults.iter().map(|fault| fault.name()).collect();
        text.push_str(&format!(
            "\nviolated   {id}: {sentence}\n           {detail}\nseed       {}\nrun        {}\n\
             faults     {}\nreproduce  {}\n",
            run.seed,
            describe(size),
            if faults.is_empty() { "none".to_owned() } else { faults.join(", ") },
            self.command(),
        ));
        text
    }

    fn json(&self) -> Value {
        let faults: Vec<&str> = self.size.faults.iter().map(|fault| fault.name()).collect();
        json!({
            "seed": self.run.seed,
            "id": self.id,
            "sentence": self.sentence,
            "detail": self.detail,
            "command": self.command(),
            "nodes": self.size.nodes,
            "clients": self.size.clients,
            "operations": self.size.operations,
            "events": self.size.events,
            "faults": faults,
            "injections": self.size.injections,
            // The name of `injections` before release 0.2.0.
            "strikes": self.size.injections,
        })
    }
}

/// A description of the size of a run.
pub(super) fn describe(size: &RunSize) -> String {
    let RunSize { nodes, clients, operations, events, faults, injections } = size;
    let kinds = faults.len();
    format!(
        "{events} events, {nodes} nodes, {clients} clients, {operations} requests, \
         {injections} faults of {kinds} types"
    )
}

/// The statistics and the failure as one line of JSON.
pub(super) fn json(totals: &Totals, real_micros: u64, failed: Option<&Failed>) -> String {
    let Totals { sum, repeated, .. } = totals;
    let sometimes: serde_json::Map<String, Value> =
        sum.situations().into_iter().map(|(text, count)| (text, count.into())).collect();
    let document = json!({
        "seeds": sum.runs,
        "repeated": repeated,
        "events": sum.events,
        "virtual_us": sum.time.0,
        "real_us": real_micros,
        "committed": sum.committed,
        "recovery_max_us": sum.recovery_max.0,
        "sometimes": sometimes,
        "coverage": coverage::json(&totals.coverage),
        "failure": failed.map(Failed::json),
    });
    format!("{document}\n")
}

#[allow(clippy::cast_precision_loss, reason = "the result is rounded")]
pub(super) fn hours(micros: u64) -> f64 {
    micros as f64 / 3.6e9
}

/// The statistics of all runs, including how often each rare situation occurred.
pub(super) fn table(totals: &Totals, real_micros: u64) -> String {
    let Totals { sum, repeated, .. } = totals;
    let result = match totals.failed {
        0 => "without a violation".to_owned(),
        failed => format!("{failed} with a violation"),
    };
    let speed = sum.time.0 / real_micros;
    let mut text = format!(
        "seeds        {:>12}   {result}\nrepeated     {:>12}   with equal traces\n\
         events       {:>12}   {} per second\n\
         virtual time {:>10.2} h   {speed} times real time\n\
         committed    {:>12}   entries\n\
         recovery     {:>10.2} s   maximum, from the last fault to the last reply\n\n",
        sum.runs,
        repeated,
        sum.events,
        sum.events.saturating_mul(1_000_000) / real_micros,
        hours(sum.time.0),
        sum.committed,
        hours(sum.recovery_max.0) * 3_600.0,
    );
    for (situation, count) in sum.situations() {
        text.push_str(&format!("{count:>12}  {situation}\n"));
    }
    text + &coverage::table(&totals.coverage)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed() -> Failed {
        Failed {
            run: RunOptions { seed: 42, nodes: Some(3), ..RunOptions::default() },
            size: RunSize { nodes: 3, ..RunSize::default() },
            id: "S1",
            sentence: "a term has one leader",
            detail: "n1 and n2".to_owned(),
        }
    }

    #[test]
    fn a_violation_is_printed_with_the_command_that_reproduces_it() {
        let text = failed().text(&["line".to_owned()]);
        assert!(text.ends_with("reproduce  quorate-sim --seed 42 --nodes 3\n"), "{text}");
        assert!(text.contains("violated   S1: a term has one leader"), "{text}");
    }

    #[test]
    fn json_is_one_line() {
        let line = json(&Totals::default(), 1, Some(&failed()));
        assert_eq!(line.matches('\n').count(), 1);
        let document: Value = serde_json::from_str(&line).expect("it is JSON");
        assert_eq!(document["failure"]["command"], "quorate-sim --seed 42 --nodes 3");
        assert_eq!(document["sometimes"]["leaders elected"], 0);
    }
}
