//! Checks the form of the code, as far as rustfmt and clippy do not. Tests at the end of this file break each
//! kind of rule on purpose.

mod circles;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Maximum number of files in a circle of imports: files that all need each other cannot be read, tested or
/// moved one by one.
const CIRCLE_FILES_MAX: usize = 15;

const RUST_COLUMNS_MAX: usize = 110;
const PYTHON_COLUMNS_MAX: usize = 100;
const FUNCTION_LINES_MAX: usize = 70;

#[test]
fn circles_of_imports_are_small() {
    // Each crate is read as if it were a module of one large crate.
    let files = sources("src", "rs").into_iter().filter(|(path, _)| !path.contains("tests"));
    let files = files.filter_map(|(path, text)| {
        let folders = Path::new(&path).ancestors();
        let root = folders.take_while(|folder| *folder != "src").find(|f| f.join("Cargo.toml").exists())?;
        let module = root.to_str()?.replace("src/", "crate::").replace('/', "::") + "::";
        let path = path.strip_prefix("src/")?.replace("/lib.rs", "/mod.rs");
        Some((path, product_code(&text).replace("crate::", &module)))
    });
    let files: BTreeMap<String, String> = files.collect();
    assert!(files.len() > 400, "the files are found");
    for circle in circles::find(&files) {
        assert!(circle.len() <= CIRCLE_FILES_MAX, "{} files need each other: {circle:#?}", circle.len());
    }
}

#[test]
fn only_one_crate_depends_on_the_operating_system() {
    for (path, text) in sources("src", "rs").iter().filter(|(path, _)| !path.starts_with("src/system/")) {
        let code = product_code(text).replace("test, target_os", "");
        assert!(!code.contains("target_os"), "{path}: code for one system belongs into src/system");
    }
}

#[test]
fn only_the_group_and_the_simulator_use_the_replica_of_a_group() {
    let is_outside = |path: &str| !path.starts_with("src/group/") && !path.starts_with("src/sim/");
    for (path, text) in sources("src", "rs").iter().filter(|(path, _)| is_outside(path)) {
        assert!(!uses_replica(text), "{path}: logic that needs `group.replica` belongs into `Group`");
    }
}

#[test]
fn the_form_of_all_files_is_right() {
    let mut breaches = Vec::new();
    for folder in ["src", "bin", "tests", "benches", "fuzz/src", "fuzz/fuzz_targets"] {
        for (path, text) in sources(folder, "rs") {
            breaches.extend(bad_form(&path, &text, RUST_COLUMNS_MAX, "//!"));
        }
    }
    for (path, text) in sources("tests", "py") {
        breaches.extend(bad_form(&path, &text, PYTHON_COLUMNS_MAX, "\"\"\""));
    }
    assert!(breaches.is_empty(), "\n{}", breaches.join("\n"));
}

/// All files in a folder of the repository that have this extension, with their paths and contents.
fn sources(folder: &str, kind: &str) -> Vec<(String, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut open = vec![root.join(folder)];
    let mut found = Vec::new();
    while let Some(place) = open.pop() {
        let Ok(entries) = fs::read_dir(&place) else { continue };
        let mut paths: Vec<PathBuf> = entries.map(|entry| entry.expect("a readable folder").path()).collect();
        paths.sort();
        for path in paths {
            if path.is_dir() {
                open.push(path);
            } else if path.extension().is_some_and(|extension| extension == kind) {
                let shown = path.strip_prefix(root).expect("it is below the root").display().to_string();
                found.push((shown, fs::read_to_string(&path).expect("a source is text")));
            }
        }
    }
    found
}

/// The code without tests.
fn product_code(text: &str) -> String {
    let code = code_of(text).replace("#[cfg(test)]\nmod tests;\n", "");
    code.split("[cfg(test)]").next().unwrap_or_default().to_owned()
}

fn uses_replica(text: &str) -> bool {
    let code = code_of(text).split_whitespace().collect::<Vec<_>>().join(" ").replace(" .", ".");
    code.split("group.replica").skip(1).any(|rest| !rest.starts_with(char::is_alphanumeric))
}

fn bad_form(path: &str, text: &str, columns_max: usize, header: &str) -> Vec<String> {
    let mut breaches = Vec::new();
    if !text.trim_start().starts_with(header) && !text.starts_with("#!") {
        breaches.push(format!("{path}:1: the file has no description at its beginning"));
    }
    for (number, line) in text.lines().enumerate() {
        let place = format!("{path}:{}", number + 1);
        if line.chars().count() > columns_max {
            breaches.push(format!("{place}: more than {columns_max} columns"));
        }
        if line.ends_with(' ') || line.contains('\t') {
            breaches.push(format!("{place}: a tab or trailing spaces"));
        }
        if ["TO", "FIX", "XX"]
            .iter()
            .zip(["DO", "ME", "X"])
            .any(|(head, tail)| line.contains(&(head.to_string() + tail)))
        {
            breaches.push(format!("{place}: open tasks belong in issues"));
        }
    }
    breaches.extend(long_functions(path, text));
    breaches
}

/// Functions that are too long. A function extends from `fn` or `def` to the next line that is not indented
/// more.
fn long_functions(path: &str, text: &str) -> Vec<String> {
    let lines: Vec<&str> = text.lines().collect();
    let indent = |line: &str| line.len() - line.trim_start().len();
    let mut breaches = Vec::new();
    for (start, line) in lines.iter().enumerate() {
        let words = line.trim_start();
        let is_function = ["fn ", "pub fn ", "pub(super) fn ", "pub(crate) fn ", "def "]
            .iter()
            .any(|head| words.starts_with(head));
        if !is_function || line.trim_end().ends_with(';') {
            continue;
        }
        let body = lines[start + 1..].iter().take_while(|next| {
            next.trim().is_empty() || indent(next) > indent(line) || next.trim_start().starts_with([')', '{'])
        });
        let length = body.count() + 1;
        if length > FUNCTION_LINES_MAX {
            breaches.push(format!("{path}:{}: a function of {length} lines", start + 1));
        }
    }
    breaches
}

/// The text without comments and the contents of string literals.
fn code_of(text: &str) -> String {
    let mut code = String::with_capacity(text.len());
    let mut rest = text.chars().peekable();
    while let Some(letter) = rest.next() {
        match letter {
            '/' if rest.peek() == Some(&'/') => while rest.next_if(|next| *next != '\n').is_some() {},
            '"' => {
                code.push('"');
                while let Some(inner) = rest.next() {
                    match inner {
                        '\\' => drop(rest.next()),
                        '"' => break,
                        '\n' => code.push('\n'),
                        _ => {}
                    }
                }
                code.push('"');
            }
            '\'' if rest.peek() == Some(&'"') => {
                rest.next();
            }
            other => code.push(other),
        }
    }
    code
}

#[test]
fn circles_of_imports_are_found() {
    let files = [
        ("a/mod.rs", "pub use b::B; use c::{self, C as D}; fn f(d: D) { c::g(d) }"),
        ("a/b.rs", "use std::fmt; use super::D; pub(in crate::a) struct B;"),
        ("a/c.rs", "pub struct C; fn h(b: crate::a::B) { let i = crate::i::I { b }; }"),
        ("i.rs", "use crate::a::{B, f};"),
        ("j.rs", "use crate::i::I;"),
    ];
    let files = files.map(|(path, text)| (path.to_owned(), text.to_owned())).into();
    let uses = [
        ("a/b.rs", &["a/c.rs"][..]),
        ("a/c.rs", &["a/b.rs", "i.rs"]),
        ("a/mod.rs", &["a/c.rs"]),
        ("i.rs", &["a/b.rs", "a/mod.rs"]),
    ];
    let circle = uses.map(|(file, used)| (file, used.iter().copied().collect::<BTreeSet<_>>()));
    assert_eq!(circles::find(&files), [circle.into()]);
}

#[test]
fn bad_form_is_found() {
    assert_eq!(bad_form("x.rs", "fn f() {}\n", 110, "//!").len(), 1, "no header");
    assert_eq!(bad_form("x.rs", &format!("//! x\n{}\n", "x".repeat(111)), 110, "//!").len(), 1);
    let long = format!("//! x\nfn f() {{\n{}}}\n", "    work();\n".repeat(70));
    assert_eq!(bad_form("x.rs", &long, 110, "//!").len(), 1);
    let fits = format!("//! x\nfn f() {{\n{}}}\n", "    work();\n".repeat(69));
    assert_eq!(bad_form("x.rs", &fits, 110, "//!").len(), 0);
}

#[test]
fn uses_of_the_replica_are_found() {
    assert!(uses_replica("f(&node.group.replica)") && uses_replica("group\n    .replica\n    .status()"));
    assert!(!uses_replica("group.replication_bytes() // group.replica"));
}
