//! Reads the configuration of a running `redis-server` again, and replaces lines in its files.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use quorate_console::Failure;
use quorate_store::DEFAULT_USER;
use quorate_wire::resp::quote;

use super::files::{Draft, Machine, cannot_read, read_at_start};
use super::output::Output;
use super::server::{RedisServer, convert};
use super::source::{Line, Source, Syntax, lines};
use super::users::without_implied_denials;

type Words = Vec<Vec<u8>>;

/// Where a server has got its configuration from.
#[derive(Debug)]
pub struct Origin {
    lines: Vec<Line>,
    directory: PathBuf,
    file: Option<PathBuf>,
}

/// Removes the lines that begin with `start`, and appends one with `rest` after it.
struct Replacement {
    start: Words,
    rest: Option<Words>,
}

impl Origin {
    /// From [`RedisServer::text`] and [`RedisServer::arguments`] of a server that was started in `directory`.
    pub fn new(text: &[u8], arguments: Option<&[u8]>, directory: &Path) -> Result<Origin, Failure> {
        let lines = lines(Path::new("the arguments"), arguments.unwrap_or(text))?;
        let include = lines[0].parse(Syntax::Configuration)?.filter(|_| arguments.is_some());
        let file = include.map(|it| it.path().map(|path| directory.join(path))).transpose()?;
        Ok(Origin { lines, directory: directory.to_owned(), file })
    }

    /// The configuration file, if there is one.
    pub fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    /// What a start would read now, if the drafts replaced their files.
    pub fn read(&self, drafts: &[Draft]) -> Result<RedisServer, Failure> {
        convert(&self.lines, &self.directory, Machine::Local(drafts))
    }

    /// The files with these rules of users and these settings. A user without rules is removed.
    pub fn edit(
        &self,
        users: &BTreeMap<String, Option<Words>>,
        settings: &[(String, String)],
    ) -> Result<Vec<Draft>, Failure> {
        let replace =
            |start: &[&str], rest| Replacement { start: start.iter().map(|it| (*it).into()).collect(), rest };
        let Source { aclfile, renamed_commands, .. } =
            read_at_start(&self.lines, &self.directory, Machine::Local(&[]), &mut Output::default())?;
        let for_redis = |rules: &Words| without_implied_denials(rules, &renamed_commands);
        let mut in_aclfile: Vec<_> = users
            .iter()
            .map(|(name, rules)| replace(&["user", name], rules.as_ref().map(for_redis)))
            .collect();
        let mut in_file: Vec<_> =
            settings.iter().map(|(name, value)| replace(&[name], Some(vec![value.clone().into()]))).collect();
        if aclfile.is_none() {
            in_file.append(&mut in_aclfile);
            // A node only knows the hash of the password, and the rules of the user override this directive.
            in_file.extend(users.contains_key(DEFAULT_USER).then(|| replace(&["requirepass"], None)));
        }
        let files = [(&aclfile, Syntax::Users, in_aclfile), (&self.file, Syntax::Configuration, in_file)];
        let changed = files.into_iter().filter(|(.., replacements)| !replacements.is_empty());
        changed.filter_map(|(path, syntax, all)| Some(draft(path.as_ref()?, syntax, &all))).collect()
    }
}

/// New lines go to the end, where they override those of included files.
fn draft(path: &Path, syntax: Syntax, replacements: &[Replacement]) -> Result<Draft, Failure> {
    let real = path.canonicalize().map_err(|error| cannot_read(path, &error))?;
    let mut lines = lines(path, &fs::read(&real).map_err(|error| cannot_read(path, &error))?)?;
    lines.pop_if(|last| last.bytes.is_empty());
    let mut text = Vec::new();
    for line in lines {
        let words = line.parse(syntax)?.map(|it| [vec![it.name.into()], it.arguments].concat());
        if !words.is_some_and(|words| replacements.iter().any(|it| words.starts_with(&it.start))) {
            text.extend(line.bytes.iter().chain(b"\n"));
        }
    }
    for Replacement { start, rest } in replacements {
        let Some(rest) = rest else { continue };
        let words: Result<Words, _> = start.iter().chain(rest).map(|word| encode(word, syntax)).collect();
        text.extend(words?.join(&b' ').iter().chain(b"\n"));
    }
    Ok((real, text))
}

fn encode(word: &[u8], syntax: Syntax) -> Result<Vec<u8>, Failure> {
    let needs_quotes = |byte: &u8| !byte.is_ascii_graphic() || b"\"'".contains(byte);
    match syntax {
        Syntax::Configuration if word.is_empty() || word.iter().any(needs_quotes) => {
            let mut quoted = Vec::new();
            quote(word, &mut quoted);
            Ok(quoted)
        }
        Syntax::Users if word.is_empty() || word.iter().any(|byte| (b'\t'..=b'\r').contains(byte)) => {
            Err(Failure::usage("nothing was saved: a name or a pattern is empty, or contains white space"))
        }
        _ => Ok(word.to_vec()),
    }
}
