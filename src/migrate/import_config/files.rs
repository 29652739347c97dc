//! Finds and reads the files of Redis: the configuration, the files that it includes, and the users.

use std::path::{Path, PathBuf};
use std::{fs, io};

use glob::{MatchOptions, Pattern};
use quorate_base::escape::printable;
use quorate_console::Failure;

use super::output::Output;
use super::source::{Directive, Line, Source, Syntax, lines};
use super::values;

/// How deeply files may include each other.
const INCLUDE_DEPTH_MAX: usize = 32;

/// The canonical path of a file, and content that is read in its place.
pub(super) type Draft = (PathBuf, Vec<u8>);

/// Where the paths and host names in a configuration are looked up.
#[derive(Clone, Copy, Debug)]
pub enum Machine<'a> {
    /// This machine, on which the drafts replace their files.
    Local(&'a [Draft]),
    /// For fuzzing, without any I/O: only these files exist, and paths and host names are taken literally.
    Simulated(&'a [Draft]),
}

impl Machine<'_> {
    pub(super) fn is_simulated(self) -> bool {
        matches!(self, Machine::Simulated(_))
    }

    fn read(self, path: &Path) -> io::Result<Vec<u8>> {
        let find = |files: &[Draft], path: &Path| {
            files.iter().find(|(name, _)| name == path).map(|(_, bytes)| bytes.clone())
        };
        match self {
            Machine::Local(drafts) => {
                let draft = path.canonicalize().ok().and_then(|real| find(drafts, &real));
                draft.map_or_else(|| fs::read(path), Ok)
            }
            Machine::Simulated(files) => find(files, path).ok_or_else(|| io::ErrorKind::NotFound.into()),
        }
    }
}

/// Reads the files of one server.
struct FileReader<'a> {
    /// The directory of the first file.
    beside: &'a Path,
    source: Source,
    machine: Machine<'a>,
    output: &'a mut Output,
}

/// Reads a configuration with all files that it names. `users` replaces its setting `aclfile`.
pub(super) fn read(
    path: &Path,
    users: Option<&Path>,
    machine: Machine<'_>,
    output: &mut Output,
) -> Result<Source, Failure> {
    let mut reader =
        FileReader { beside: path.parent().unwrap_or(path), source: Source::default(), machine, output };
    let has_only_users = path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("acl"));
    reader.read(&[path.to_owned()], if has_only_users { Syntax::Users } else { Syntax::Configuration }, 0)?;
    if reader.source.is_empty() {
        return Err(Failure::damaged(printable(&format!("{} contains no settings", path.display()))));
    }
    let users = match (users, reader.source.take_used("aclfile")?) {
        (None, Some(directive)) => Some(reader.find_users(&directive)?),
        (users, _) => users.map(Path::to_owned),
    };
    reader.read(users.as_slice(), Syntax::Users, 0)?;
    Ok(reader.source)
}

/// Reads the files that the configuration of a server names, which is started in `directory`.
pub(super) fn read_at_start(
    lines: &[Line],
    directory: &Path,
    machine: Machine<'_>,
    output: &mut Output,
) -> Result<Source, Failure> {
    let source = Source { directory: directory.to_owned(), ..Source::default() };
    let mut reader = FileReader { beside: directory, source, machine, output };
    reader.add(lines, Syntax::Configuration, 0)?;
    if let Some(directive) = reader.source.take_used("aclfile")? {
        let users = reader.find(&directive)?;
        reader.source.aclfile = Some(users.clone());
        reader.read(&[users], Syntax::Users, 0)?;
    }
    Ok(reader.source)
}

pub(super) fn cannot_read(path: &Path, error: &io::Error) -> Failure {
    Failure::io(printable(&format!("cannot read {}: {error}", path.display())))
}

impl FileReader<'_> {
    /// Reads files as one text, as Redis does: if one lacks the last line end, the next continues its line.
    fn read(&mut self, paths: &[PathBuf], syntax: Syntax, depth: usize) -> Result<(), Failure> {
        let mut all: Vec<Line> = Vec::new();
        for path in paths {
            let bytes = self.machine.read(path).map_err(|error| cannot_read(path, &error))?;
            self.output.add_file(path);
            let mut lines = lines(path, &bytes)?.into_iter();
            if let Some(unfinished) = all.last_mut().filter(|line| !line.bytes.is_empty()) {
                unfinished.bytes.extend(lines.next().into_iter().flat_map(|line| line.bytes));
            }
            all.extend(lines);
        }
        self.add(&all, syntax, depth)
    }

    /// Adds the directives in these lines, and in the files that they include.
    fn add(&mut self, lines: &[Line], syntax: Syntax, depth: usize) -> Result<(), Failure> {
        for line in lines {
            match line.parse(syntax)? {
                None => {}
                Some(directive) if directive.name != "include" => {
                    values::check(&directive)?;
                    self.source.add(directive)?;
                    if syntax == Syntax::Configuration {
                        self.source.text.extend(line.bytes.iter().chain(b"\n"));
                    }
                }
                Some(directive) if depth == INCLUDE_DEPTH_MAX => {
                    return Err(
                        directive.invalid("a file includes itself, or the files are nested too deeply")
                    );
                }
                Some(directive) => {
                    let included = self.find_included(&directive)?;
                    self.read(&included, syntax, depth + 1)?;
                }
            }
        }
        Ok(())
    }

    /// The directories in which a relative path may begin. Unless `dir` is absolute, that depends on where
    /// the server was started: probably here, or beside its configuration.
    fn working_directories(&self) -> [PathBuf; 2] {
        [self.source.directory.clone(), self.beside.join(&self.source.directory)]
    }

    /// Chooses among the files that a path names in the two working directories.
    fn choose(&mut self, directive: &Directive, [here, beside]: [Vec<PathBuf>; 2]) -> Vec<PathBuf> {
        let real = |paths: &[PathBuf]| paths.iter().map(|path| path.canonicalize().ok()).collect::<Vec<_>>();
        if let (Some(first), Some(second)) = (here.first(), beside.first())
            && real(&here) != real(&beside)
        {
            let (first, second) = (first.display(), second.display());
            let text = format!("the path can mean {first} or {second}; make it absolute");
            self.output.problem(directive, &text);
        }
        if here.is_empty() { beside } else { here }
    }

    /// The file that a directive names. It may not exist.
    fn find(&mut self, directive: &Directive) -> Result<PathBuf, Failure> {
        let path = directive.path()?;
        if self.machine.is_simulated() {
            return Ok(self.source.directory.join(path));
        }
        let existing =
            |directory: PathBuf| Some(directory.join(path)).into_iter().filter(|it| it.exists()).collect();
        let found = self.choose(directive, self.working_directories().map(existing)).pop();
        Ok(found.unwrap_or_else(|| self.source.directory.join(path)))
    }

    /// The file with the users. If it was copied from another machine, it may be beside the configuration.
    fn find_users(&mut self, directive: &Directive) -> Result<PathBuf, Failure> {
        let (path, named) = (self.find(directive)?, directive.path()?);
        if self.machine.is_simulated() || path.try_exists().map_err(|error| cannot_read(&path, &error))? {
            return Ok(path);
        }
        let copies = [self.beside.join(named.file_name().unwrap_or_default()), named.to_owned()];
        Ok(copies.into_iter().find(|copy| copy.is_file()).unwrap_or(path))
    }

    /// The files that `include` names. A pattern need not match any.
    fn find_included(&mut self, directive: &Directive) -> Result<Vec<PathBuf>, Failure> {
        let path = directive.path()?;
        if self.machine.is_simulated() || !has_wildcard(path) {
            return Ok(vec![self.find(directive)?]);
        }
        let directories = self.working_directories();
        let fixed_part: PathBuf = path.iter().take_while(|part| !has_wildcard(part.as_ref())).collect();
        if !directories.iter().any(|directory| directory.join(&fixed_part).join(".").is_dir()) {
            let text = format!(
                "no files were included, because the directory {} was not found",
                fixed_part.display()
            );
            self.output.problem(directive, &text);
        }
        let [here, beside] = directories.map(|directory| expand(directive, &directory, path));
        Ok(self.choose(directive, [here?, beside?]))
    }
}

fn has_wildcard(path: &Path) -> bool {
    path.to_string_lossy().contains(['*', '?', '['])
}

/// The files that match a pattern of glob(3), sorted by their bytes.
fn expand(directive: &Directive, directory: &Path, pattern: &Path) -> Result<Vec<PathBuf>, Failure> {
    let unsupported = || directive.invalid("this pattern is not supported; include each file by its name");
    let (directory, pattern) = directory.to_str().zip(pattern.to_str()).ok_or_else(unsupported)?;
    if pattern.contains('\\') || pattern.contains("[:") {
        return Err(unsupported());
    }
    // For the crate, `**` includes subdirectories, and only `!` negates a set.
    let mut pattern = pattern.replace("[^", "[!");
    while pattern.contains("**") {
        pattern = pattern.replace("**", "*");
    }
    let whole = Path::new(&Pattern::escape(directory)).join(pattern);
    let whole: PathBuf = whole.iter().filter(|part| *part != ".").collect();
    let pattern = Pattern::new(&whole.to_string_lossy()).map_err(|_| unsupported())?;
    // With this option, `glob_with` would skip hidden files even if the pattern begins with a dot.
    let options = MatchOptions { require_literal_leading_dot: true, ..MatchOptions::new() };
    let mut paths = Vec::new();
    for found in glob::glob(pattern.as_str()).map_err(|_| unsupported())? {
        let path = found.map_err(|error| cannot_read(error.path(), error.error()))?;
        if pattern.matches_path_with(&path, options) && !path.is_dir() {
            paths.push(path);
        }
    }
    paths.sort_by(|first, second| first.as_os_str().cmp(second.as_os_str()));
    Ok(paths)
}
