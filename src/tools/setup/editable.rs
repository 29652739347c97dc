//! Files that `quorate setup` keeps up to date unless the operator has edited them.
//!
//! A file counts as edited if it differs from the last version that was generated for it. It then remains,
//! and each later version goes to `NAME.new`.

use std::collections::BTreeMap;

use quorate_console::Failure;

use super::directory::{Directory, PUBLIC};
use super::secrets::hash;

/// The file with the hash of the last generated version of each file, in the format of `sha256sum`.
const HASHES: &str = "generated.sha256";

/// What a run has done with a file. One that needed nothing has no outcome.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    Created,
    Updated,
    /// The file was edited, and `NAME.new` has the current version.
    WrittenBeside,
}

/// The outcomes of a run, by the paths of the files in the directory.
pub(super) type Outcomes = BTreeMap<String, Outcome>;

pub(super) struct EditableFiles<'a> {
    top: &'a Directory,
    /// The contents of [`HASHES`], by path.
    hashes: BTreeMap<String, String>,
    outcomes: Outcomes,
}

impl EditableFiles<'_> {
    /// A lost or damaged hash does no harm: its file counts as edited.
    pub(super) fn open(top: &Directory) -> Result<EditableFiles<'_>, Failure> {
        let bytes = top.read_or_empty(HASHES)?;
        let hashes = String::from_utf8_lossy(&bytes)
            .lines()
            .filter_map(|line| line.split_once("  "))
            .map(|(hash, name)| (name.to_owned(), hash.to_owned()))
            .collect();
        Ok(EditableFiles { top, hashes, outcomes: Outcomes::new() })
    }

    /// Brings a file up to date with `text`, or writes that beside it.
    pub(super) fn write(&mut self, name: &str, text: &str, mode: u32) -> Result<(), Failure> {
        let beside = format!("{name}.new");
        let wanted = hash(text.as_bytes());
        let last = self.hashes.get(name);
        let found = if self.top.has(name) { Some(hash(&self.top.read(name)?)) } else { None };

        let outcome = match found {
            None => Some(Outcome::Created),
            Some(found) if found == wanted => None,
            Some(found) if Some(&found) == last => Some(Outcome::Updated),
            // The operator has edited the current version, or has merged it and deleted `NAME.new`.
            Some(_) if Some(&wanted) == last && !self.top.has(&beside) => None,
            Some(_) => Some(Outcome::WrittenBeside),
        };
        match outcome {
            Some(Outcome::WrittenBeside) => self.top.write(&beside, text.as_bytes(), mode)?,
            Some(Outcome::Created | Outcome::Updated) => {
                self.top.write(name, text.as_bytes(), mode)?;
                self.top.remove(&beside)?;
            }
            None => self.top.remove(&beside)?,
        }
        self.outcomes.extend(outcome.map(|outcome| (name.to_owned(), outcome)));

        // The hash follows the file, so that the next run repeats an interrupted write.
        if last != Some(&wanted) {
            self.hashes.insert(name.to_owned(), wanted);
            let lines: Vec<_> = self.hashes.iter().map(|(name, hash)| format!("{hash}  {name}\n")).collect();
            self.top.write(HASHES, lines.concat().as_bytes(), PUBLIC)?;
        }
        Ok(())
    }

    pub(super) fn into_outcomes(self) -> Outcomes {
        self.outcomes
    }
}
