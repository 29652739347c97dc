//! Prepares the sources of `src/raft` for the model checker, so that the product needs no code for it.
//!
//! There are three changes: all types derive `Clone` and `Hash`, random numbers come from `prng.rs`, and the
//! expression of each planted bug gets a switch. Lines keep their numbers.

#[expect(dead_code, reason = "only the test needs to know how a bug is found")]
mod bugs;

use std::error::Error;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::{env, fs};

fn main() -> Result<(), Box<dyn Error>> {
    let output = PathBuf::from(env::var("OUT_DIR")?);
    let mut sources = vec![PathBuf::from("../../src/base/time.rs")];
    for entry in fs::read_dir("../../src/raft")? {
        sources.push(entry?.path());
    }
    for source in sources.iter().filter(|path| path.extension().is_some_and(|extension| extension == "rs")) {
        writeln!(io::stdout(), "cargo::rerun-if-changed={}", source.display())?;
        let name = source.file_name().ok_or("a source has no name")?;
        fs::write(output.join(name), prepare(source)?)?;
    }
    let (raft, time) = (output.join("lib.rs"), output.join("time.rs"));
    let modules = format!("#[path = {raft:?}] pub mod raft; #[path = {time:?}] pub mod time;");
    Ok(fs::write(output.join("modules.rs"), modules)?)
}

fn prepare(source: &Path) -> io::Result<String> {
    let mut text = fs::read_to_string(source)?
        .replace("#[cfg(test)]", "#[cfg(false)]")
        .replace("crate::", "crate::raft::")
        .replace("quorate_base::time", "crate::product::time")
        .replace("quorate_base::prng", "crate::prng");
    for bug in bugs::BUGS.iter().filter(|bug| source.ends_with(bug.file)) {
        let bugs::Bug { name, correct, wrong, .. } = bug;
        let switch = format!("(if crate::search::is_planted({name:?}) {{ {wrong} }} else {{ {correct} }})");
        text = text.replacen(correct, &switch, 1);
    }
    Ok(text.lines().map(|line| with_traits(line) + "\n").collect())
}

fn with_traits(line: &str) -> String {
    let Some(traits) = line.strip_prefix("#[derive(") else { return line.to_owned() };
    let missing = ["Clone", "Hash"].into_iter().filter(|name| !traits.contains(name));
    format!("#[derive({}", missing.chain([traits]).collect::<Vec<_>>().join(", "))
}
