//! Finds circles of imports: groups of files in which each file uses all others, directly or through others.
//!
//! The sources are read as text. A file uses another if it names something that is defined there. Names that
//! a module only re-exports count for the file that defines them.

use std::collections::{BTreeMap, BTreeSet};

/// The segments of a path, such as `crate`, `store`, `Key`.
type Segments<'a> = Vec<&'a str>;

/// A path in the code of a file.
struct Mention<'a> {
    path: Segments<'a>,
    /// The name that a `use` gives to it.
    name: Option<&'a str>,
    /// Whether other modules can use this name.
    is_export: bool,
}

/// The files that each file uses, or those that use it.
type Graph<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

/// The circles: for each of their files, the files of the circle that it uses. `files` contains the code by
/// path, such as `raft/mod.rs`, without comments, texts and tests.
///
/// This is Kosaraju's algorithm: the first search orders the files such that the second one, in the opposite
/// direction, finds one circle at a time.
pub(super) fn find(files: &BTreeMap<String, String>) -> Vec<Graph<'_>> {
    let uses = uses(files);
    let mut used_by: Graph<'_> = uses.keys().map(|file| (*file, BTreeSet::new())).collect();
    for (file, used) in &uses {
        for other in used {
            used_by.entry(other).or_default().insert(file);
        }
    }
    let (mut order, mut visited) = (Vec::new(), BTreeSet::new());
    uses.keys().for_each(|file| visit(&uses, file, &mut visited, &mut order));
    visited.clear();
    let circles = order.into_iter().rev().map(|file| {
        let mut circle = Vec::new();
        visit(&used_by, file, &mut visited, &mut circle);
        let circle: BTreeSet<&str> = circle.into_iter().collect();
        circle.iter().map(|file| (*file, &uses[file] & &circle)).collect()
    });
    circles.filter(|circle: &Graph<'_>| circle.len() > 1).collect()
}

/// Adds the files that can be reached from `file` and were not visited before, each after those that it leads
/// to.
fn visit<'a>(graph: &Graph<'a>, file: &'a str, visited: &mut BTreeSet<&'a str>, found: &mut Vec<&'a str>) {
    if visited.insert(file) {
        graph[file].iter().for_each(|next| visit(graph, next, visited, found));
        found.push(file);
    }
}

/// The files that each file uses.
fn uses(files: &BTreeMap<String, String>) -> Graph<'_> {
    let modules: BTreeMap<Segments<'_>, &str> =
        files.keys().map(|file| (module_of(file), file.as_str())).collect();
    let mentions: BTreeMap<&Segments<'_>, Vec<Mention<'_>>> =
        modules.iter().map(|(module, file)| (module, mentions(&files[*file]))).collect();
    let mut names: BTreeMap<Segments<'_>, Segments<'_>> = BTreeMap::new();
    for (module, mentions) in &mentions {
        for Mention { path, name, .. } in mentions {
            if let (Some(target), Some(name)) = (absolute(path, module, &modules), name) {
                names.insert([&module[..], &[name]].concat(), target);
            }
        }
    }
    let uses = mentions.iter().map(|(module, mentions)| {
        let used = mentions.iter().filter(|mention| !mention.is_export).filter_map(|mention| {
            let path = absolute(&mention.path, module, &modules)?;
            // Outside of a `use`, the path of a module is a visibility: `pub(in crate::node)`.
            let is_visibility = mention.name.is_none() && modules.contains_key(&path);
            if is_visibility { None } else { defining_file(path, &modules, &names) }
        });
        (modules[*module], used.filter(|file| *file != modules[*module]).collect())
    });
    uses.collect()
}

/// The module in a file: `raft::log` for `raft/log.rs`, and `raft` for `raft/mod.rs`.
fn module_of(file: &str) -> Segments<'_> {
    let module = file.trim_end_matches(".rs").trim_end_matches("/mod");
    if module == "lib" { Vec::new() } else { module.split('/').collect() }
}

/// The path from the root of the crate. `None` for names from other crates.
fn absolute<'a>(
    path: &[&'a str],
    module: &[&'a str],
    modules: &BTreeMap<Segments<'a>, &str>,
) -> Option<Segments<'a>> {
    let parents = path.iter().take_while(|segment| **segment == "super").count();
    let child = || [module, &path[..1]].concat();
    match path {
        ["crate", rest @ ..] => Some(rest.to_vec()),
        ["self", rest @ ..] => Some([module, rest].concat()),
        ["super", ..] => Some([module.get(..module.len().checked_sub(parents)?)?, &path[parents..]].concat()),
        [_, ..] if modules.contains_key(&child()) => Some([module, path].concat()),
        _ => None,
    }
}

/// The file that defines what an absolute path names. `names` has what the modules import.
fn defining_file<'a>(
    mut path: Segments<'a>,
    modules: &BTreeMap<Segments<'a>, &'a str>,
    names: &BTreeMap<Segments<'a>, Segments<'a>>,
) -> Option<&'a str> {
    // A module can import what another one has imported.
    for _ in 0..8 {
        let length = (0..=path.len()).rev().find(|length| modules.contains_key(&path[..*length]))?;
        let target = path.get(..=length).and_then(|name| names.get(name));
        match target {
            Some(target) if target[..] != path[..=length] => path = [target, &path[length + 1..]].concat(),
            _ => return modules.get(&path[..length]).copied(),
        }
    }
    None
}

/// All paths with several segments in this code. Those in braces are complete: `a::{b, c}` has `a::b` and
/// `a::c`.
fn mentions(code: &str) -> Vec<Mention<'_>> {
    let (mut found, mut path, mut prefixes) = (Vec::new(), Vec::new(), Vec::new());
    let (mut is_import, mut is_export, mut previous) = (false, false, "");
    for token in tokens(code) {
        let is_name = token.starts_with(|letter: char| letter.is_alphabetic() || letter == '_');
        match token {
            "::" => {}
            "{" if previous == "::" => prefixes.push(std::mem::take(&mut path)),
            _ if is_name && previous == "::" => path.push(token),
            _ => {
                // The path is complete.
                let name = path.last().copied().filter(|_| is_import);
                if path.len() > 1 || name.is_some() {
                    found.push(Mention { path: std::mem::take(&mut path), name, is_export });
                }
                path.clear();
                match token {
                    "{" => prefixes.push(Vec::new()),
                    "}" => drop(prefixes.pop()),
                    ";" => (is_import, is_export) = (false, false),
                    "use" => (is_import, is_export) = (true, matches!(previous, "pub" | ")")),
                    "as" => {}
                    // The name after `as` replaces the last segment.
                    _ if previous == "as" && is_import => {
                        found.last_mut().expect("it was just added").name = Some(token);
                    }
                    _ if is_name => {
                        path = prefixes.last().cloned().unwrap_or_default();
                        path.extend((token != "self" || path.is_empty()).then_some(token));
                    }
                    _ => {}
                }
            }
        }
        previous = token;
    }
    found
}

/// Names, `::`, and single other characters.
fn tokens(code: &str) -> impl Iterator<Item = &str> {
    let mut rest = code;
    std::iter::from_fn(move || {
        rest = rest.trim_start();
        let is_part = |letter: char| letter.is_alphanumeric() || letter == '_';
        let length = match rest.find(|letter| !is_part(letter)).unwrap_or(rest.len()) {
            0 if rest.starts_with("::") => 2,
            0 => rest.chars().next()?.len_utf8(),
            length => length,
        };
        let (token, others) = rest.split_at(length);
        rest = others;
        Some(token)
    })
}
