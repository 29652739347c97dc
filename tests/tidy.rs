//! Checks the layout of the source tree and the form of the code.
//!
//! The sources are read as text, without comments and string literals. Test code, which follows
//! `#[cfg(test)]` or `#![cfg(test)]`, is exempt from the rules about dependencies. Tests at the end of this
//! file break each kind of rule on purpose.

#[path = "tidy/circles.rs"]
mod circles;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Names that the code of some modules must not contain.
///
/// Each field but `why` is a list, separated by commas.
struct Ban {
    /// Prefixes of the paths under `src/` to which this applies. The empty prefix matches every file.
    within: &'static str,
    /// Files to which it does not apply.
    except: &'static str,
    words: &'static str,
    why: &'static str,
}

const BANS: &[Ban] = &[
    Ban {
        within: "raft/, store/, commands/, node/, replica/, util/",
        except: "",
        words: "mio::, crossbeam, socket2, parking_lot, std::net, std::fs, std::io, std::os, std::thread, \
            std::time, std::env, std::process, use log, println!, eprintln!",
        why: "the simulator runs this code, so it has no clocks, sockets, files, threads or logging",
    },
    Ban {
        within: "raft/, store/, commands/, node/, replica/",
        except: "",
        words: "HashMap, HashSet, RandomState",
        why: "the order of a hash table differs between replicas",
    },
    Ban {
        within: "store/, commands/",
        except: "",
        words: "f32, powf, powi, exp, ln, log2, log10, sin, cos, tan, mul_add",
        why: "their results can differ between processors; those of + - * / on f64 cannot",
    },
    Ban {
        within: "store/, resp/, raft/, storage/wal/, storage/snapshot/",
        except: "",
        words: "crate::commands",
        why: "only the command table and the modules above it know commands",
    },
    Ban {
        within: "raft/",
        except: "",
        words: "crate::store, crate::util::codec, crate::replica, crate::course, crate::runtime, \
            crate::cli, -> Result<, -> io::Result<",
        why: "the consensus core has no I/O, and its functions cannot fail",
    },
    Ban {
        within: "store/",
        except: "",
        words: "crate::raft, crate::replica, crate::course, crate::runtime, crate::cli",
        why: "the store does not depend on consensus",
    },
    Ban {
        within: "replica/",
        except: "",
        words: "crate::util::codec, crate::course, crate::runtime, crate::cli",
        why: "a replica does not depend on protocols and threads",
    },
    Ban {
        within: "storage/disk/",
        except: "",
        words: "mio::, crossbeam, std::net, std::thread, std::time, crate::raft, crate::store, \
            crate::storage::wal, crate::storage::snapshot",
        why: "disk operations do not depend on the contents of files",
    },
    Ban {
        within: "storage/wal/",
        except: "",
        words: "mio::, crossbeam, std::net, std::thread, std::time, crate::store, \
            crate::storage::snapshot, crate::net, crate::replica, crate::course, crate::runtime, crate::cli",
        why: "the log only depends on files and entries",
    },
    Ban {
        within: "storage/snapshot/",
        except: "",
        words: "mio::, crossbeam, std::net, std::thread, std::time, crate::store, crate::util::codec, \
            crate::storage::wal, crate::net, crate::replica, crate::course, crate::runtime, crate::cli",
        why: "snapshot files do not depend on the contents of their blocks",
    },
    Ban {
        within: "resp/",
        except: "",
        words: "mio::, crossbeam, std::net, std::thread, std::time, crate::store, crate::raft, \
            crate::util::codec, crate::net, crate::bench, crate::replica, crate::runtime",
        why: "the protocol has no I/O",
    },
    Ban {
        within: "lincheck/",
        except: "",
        words: "mio::, crossbeam, socket2, std::net, std::fs, std::io, std::os, std::thread, std::time, \
            std::env, std::process, use log, crate::raft, crate::store, crate::util::codec, \
            crate::storage::disk, crate::storage::wal, crate::net, crate::resp, crate::replica, \
            crate::course, crate::server, crate::bench, crate::runtime, crate::cli",
        why: "the checker must be independent of the code that it checks",
    },
    Ban {
        within: "net/",
        except: "",
        words: "crate::store, crate::raft, crate::storage::wal, crate::replica, crate::course, \
            crate::runtime, crate::cli",
        why: "sockets and frames do not depend on their contents",
    },
    Ban {
        within: "bench/",
        except: "",
        words: "crossbeam, std::thread, crate::raft, crate::store, crate::util::codec, \
            crate::storage::disk, crate::storage::wal, crate::storage::snapshot, crate::replica, \
            crate::course, crate::server, crate::sim, crate::cli",
        why: "the load generator only knows the protocol, not the server",
    },
    Ban {
        within: "",
        except: "bench/timer.rs, storage/disk/direct.rs, cli/demo/process.rs, server/process_info.rs, \
                 server/allocator.rs, runtime/events.rs",
        words: "rustix",
        why: "only these files need system calls that the standard library lacks",
    },
    Ban {
        within: "",
        except: "server/log_handle.rs, server/log_thread.rs, server/start.rs",
        words: "parking_lot",
        why: "only the log is shared between threads",
    },
    Ban {
        within: "runtime/mailbox.rs",
        except: "",
        words: "std::, mio::, crossbeam, crate::",
        why: "tests/threads replaces these types; see runtime/parts.rs",
    },
    Ban {
        within: "util/",
        except: "",
        words: "crate::raft, crate::store, crate::storage, crate::commands, crate::replica, crate::net, \
            crate::node, crate::server",
        why: "helpers do not depend on the modules that use them",
    },
    Ban {
        within: "course/adapter.rs, course/envelope.rs, course/link.rs",
        except: "",
        words: "crate::runtime, std::thread, crossbeam, std::time",
        why: "the adapter does not depend on threads",
    },
    Ban {
        within: "storage/node_files.rs",
        except: "",
        words: "mio::, std::net, std::fs, std::thread, std::time, use log, crate::net, crate::server, \
            crate::sim, crate::runtime, crate::cli",
        why: "the simulator uses this code too",
    },
    Ban {
        within: "sim/, storage/workers/",
        except: "",
        words: "mio::, crossbeam, socket2, std::net, std::fs, std::os, std::thread, std::time, std::env, \
            std::process, HashMap, HashSet, RandomState, println!, eprintln!, crate::server, \
            crate::course, crate::runtime, crate::cli",
        why: "a simulated run must only depend on its seed",
    },
    Ban {
        within: "storage/workers/",
        except: "",
        words: "crate::net, crate::resp, crate::sim",
        why: "the simulator runs the workers without threads",
    },
    Ban { within: "", except: "util/codec.rs", words: "bincode", why: "only util/codec.rs uses bincode" },
    Ban {
        within: "",
        except: "net/tls/mod.rs, net/tls/error.rs, net/tls/files.rs, net/tls/node_verifier.rs, \
            net/tls/pem_file.rs, net/tls/stream.rs",
        words: "rustls",
        why: "only net/tls uses rustls, whose interface will change",
    },
    Ban {
        within: "",
        except: "runtime/clock.rs",
        words: "Instant::now, SystemTime",
        why: "only runtime/clock.rs reads clocks",
    },
    Ban {
        within: "",
        except: "cli/output.rs",
        words: "println!, print!, stdout()",
        why: "only results are written to stdout",
    },
    Ban {
        within: "",
        except: "",
        // These words are forbidden in the code, and occur only in this list.
        words: ".unwrap(), todo!, unimplemented!, dbg!, allow(dead_code)",
        why: "a panic must have a message, and unfinished code must not be committed",
    },
];

/// Maximum number of files in a circle of imports: files that all need each other cannot be read, tested or
/// moved one by one.
const CIRCLE_FILES_MAX: usize = 15;

const RUST_COLUMNS_MAX: usize = 110;
const PYTHON_COLUMNS_MAX: usize = 100;
const FUNCTION_LINES_MAX: usize = 70;

#[test]
fn modules_depend_only_on_what_they_may() {
    let breaches: Vec<String> = sources("src", "rs")
        .iter()
        .flat_map(|(path, text)| banned_words(path.strip_prefix("src/").expect("it is under src"), text))
        .collect();
    assert!(breaches.is_empty(), "\n{}", breaches.join("\n"));
}

/// The modules that the code of a file uses: every `crate::NAME`.
fn dependencies(text: &str) -> BTreeSet<String> {
    let code = product_code(text);
    let is_name = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let names = code.split("crate::").skip(1).map(|rest| rest.split(|letter| !is_name(letter)).next());
    names.flatten().map(str::to_owned).collect()
}

/// The modules that are part of a dependency cycle, or depend on one, with their dependencies.
fn cycles(mut parts: BTreeMap<String, BTreeSet<String>>) -> BTreeMap<String, BTreeSet<String>> {
    loop {
        let known: BTreeSet<String> = parts.keys().cloned().collect();
        let before = parts.len();
        parts.retain(|name, needed| {
            needed.retain(|other| other != name && known.contains(other));
            !needed.is_empty()
        });
        if parts.len() == before {
            return parts;
        }
    }
}

#[test]
fn there_are_no_cyclic_dependencies() {
    let mut parts: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (path, text) in sources("src", "rs") {
        let path = path.strip_prefix("src/").expect("it is under src");
        let part = path.split('/').next().expect("a path has a part").trim_end_matches(".rs");
        if part != "lib" && !path.contains("/tests") {
            parts.entry(part.to_owned()).or_default().append(&mut dependencies(&text));
        }
    }
    assert!(parts.len() > 15 && parts["node"].contains("raft"), "the dependencies are found: {parts:?}");
    assert_eq!(cycles(parts), BTreeMap::new());
    let list = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<BTreeSet<_>>();
    let planted = [("a", list(&["b"])), ("b", list(&["a", "c"])), ("c", list(&["d"]))];
    let found = cycles(planted.map(|(name, needed)| (name.to_owned(), needed)).into());
    assert_eq!(found.into_keys().collect::<BTreeSet<_>>(), list(&["a", "b"]));
}

#[test]
fn circles_of_imports_are_small() {
    let files = sources("src", "rs").into_iter().filter(|(path, _)| !path.contains("tests"));
    let files = files.map(|(path, text)| {
        let path = path.strip_prefix("src/").expect("it is under src");
        (path.to_owned(), product_code(&text))
    });
    let files: BTreeMap<String, String> = files.collect();
    for circle in circles::find(&files) {
        assert!(circle.len() <= CIRCLE_FILES_MAX, "{} files need each other: {circle:#?}", circle.len());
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

fn banned_words(path: &str, text: &str) -> Vec<String> {
    let code = product_code(text);
    let mut breaches = Vec::new();
    for ban in BANS {
        if !ban.within.split(", ").any(|part| path.starts_with(part))
            || ban.except.split(", ").any(|file| file == path)
        {
            continue;
        }
        for (number, line) in code.lines().enumerate() {
            for word in ban.words.split(", ").filter(|word| names(line, word)) {
                breaches.push(format!("src/{path}:{}: {word}: {}", number + 1, ban.why));
            }
        }
    }
    breaches
}

/// The code without tests.
fn product_code(text: &str) -> String {
    let code = code_of(text).replace("#[cfg(test)]\nmod tests;\n", "");
    code.split("[cfg(test)]").next().unwrap_or_default().to_owned()
}

/// Whether a line of code contains a name, and not only as part of a longer one.
fn names(line: &str, word: &str) -> bool {
    let inside = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    line.match_indices(word).any(|(place, _)| {
        let before = line.as_bytes()[..place].last().copied().unwrap_or(b' ');
        let after = line.as_bytes().get(place + word.len()).copied().unwrap_or(b' ');
        let starts = word.as_bytes()[0];
        let ends = word.as_bytes()[word.len() - 1];
        let is_part = (inside(starts) && inside(before)) || (inside(ends) && inside(after));
        !is_part
    })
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
fn forbidden_dependencies_are_found() {
    for planted in ["use mio::Poll;", "let t = std::time::Instant::now();", "std::thread::spawn(f);"] {
        assert!(!banned_words("raft/node.rs", planted).is_empty(), "{planted}");
        assert!(banned_words("raft/node.rs", &format!("// {planted}")).is_empty(), "only a comment");
    }
    assert!(!banned_words("raft/log.rs", "fn f() -> Result<(), E> {}").is_empty());
    assert!(!banned_words("store/store.rs", "use std::collections::HashMap;").is_empty());
    assert!(!banned_words("sim/world.rs", "let now = std::time::Instant::now();").is_empty());
    assert!(!banned_words("sim/oracle/mod.rs", "use std::collections::HashMap;").is_empty());
    assert!(!banned_words("bench/workload.rs", "use crate::server::Node;").is_empty());
    assert!(!banned_words("course/link.rs", "use bincode::config;").is_empty());
    assert!(banned_words("util/codec.rs", "use bincode::config;").is_empty());
    assert!(banned_words("raft/node.rs", "#[cfg(test)]\nuse mio::Poll;").is_empty(), "test code may");
    assert!(banned_words("raft/node.rs", "use super::log::Log;").is_empty(), "this is not the crate log");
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
