//! The output about pairs and excuses.

use serde_json::{Value, json};

use crate::reports::coverage::{CoverageReport, Factor, Occurrences};

/// The table of excuses.
pub(super) fn table(report: &CoverageReport) -> String {
    let mut text = format!("\n{:>12}  {:>10}  {:<26}the manual\n", "runs", "first seed", "excuse");
    for (excuse, Occurrences { runs, first_seed }) in report.excuses() {
        let seed = first_seed.map(|seed| seed.to_string()).unwrap_or_default();
        text.push_str(&format!("{runs:>12}  {seed:>10}  {:<26}{}\n", excuse.name(), excuse.sentence()));
    }
    text
}

/// A row and a column for each fault and feature. A cell has the number of runs with both.
pub(super) fn pairs(report: &CoverageReport) -> String {
    let mut text =
        "\nruns with both; '.' is none, '+' more than 9. A column begins at its name.\n".to_owned();
    for row in Factor::all() {
        for column in Factor::all().take_while(|column| *column < row) {
            match report.runs_with(row, column) {
                0 => text.push('.'),
                runs @ ..10 => text.push_str(&runs.to_string()),
                _ => text.push('+'),
            }
        }
        text.push_str(&format!("{} ({})\n", row.name(), report.runs_with(row, row)));
    }
    let missing = report.missing_pairs();
    for pairs in missing.chunk_by(|left, right| left.0 == right.0) {
        let others: Vec<&str> = pairs.iter().map(|(_, other)| other.name()).collect();
        text.push_str(&format!("{} never met: {}\n", pairs[0].0.name(), others.join(", ")));
    }
    text
}

/// `pairs` has a row and a column for each of the `factors`.
pub(super) fn json(report: &CoverageReport) -> Value {
    let row = |row| Factor::all().map(|column| report.runs_with(row, column)).collect::<Value>();
    let excuses = report.excuses().map(|(excuse, Occurrences { runs, first_seed })| {
        (excuse.name(), json!({ "runs": runs, "first_seed": first_seed, "sentence": excuse.sentence() }))
    });
    json!({
        "factors": Factor::all().map(Factor::name).collect::<Value>(),
        "pairs": Factor::all().map(row).collect::<Value>(),
        "excuses": excuses.collect::<Value>(),
    })
}
