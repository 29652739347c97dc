//! Scripts and libraries: the compiler and the interpreter of Lua.
//!
//! An input consists of texts, with `SEPARATOR` between them. Three stores execute them, and must get the
//! same replies, step counts and data: one whose interpreter also executes everything as a read, one that is
//! restored from a snapshot before each command, and one that collects garbage after every allocation.

use quorate_base::prng::Prng;
use quorate_commands::{Batch, Update};
use quorate_lua::Machine;
use quorate_sim::{RANDOM_FUNCTION, random_library, random_script};
use quorate_store::{
    ClientId, ClusterTime, ClusterVersion, RequestId, Restorer, Store, SupportedVersions, Token, Value,
};

use super::verdict::Verdict;

const SEPARATOR: u8 = 0;

/// The steps of each script. With more, endless loops would take most of the time.
const STEPS: usize = 400_000;

/// Returns the fields of all tables that exist before a script begins.
const INSPECT: &str = "local seen, out = {}, {} local function visit(t) \
    if type(t) ~= 'table' or seen[t] then return end seen[t] = true visit(getmetatable(t)) \
    for k, v in pairs(t) do out[#out + 1] = tostring(k) .. '=' .. tostring(v) visit(v) end end \
    visit(_G) visit(getmetatable('')) return table.concat(out, ' ') .. cjson.encode(1 / 3)";

/// Compiles a text. The result must not depend on what the interpreter has compiled before.
pub(crate) fn check_compiler(text: &[u8]) -> Verdict {
    let mut machine = Machine::with_libraries();
    machine.finish_setup();
    let [first, second] =
        [(); 2].map(|()| machine.compile("script", text).map(|script| format!("{script:?}")));
    assert_eq!(first, second);
    Verdict { decoded: u64::from(first.is_ok()), peak: 0 }
}

/// Executes the texts in an input.
pub(crate) fn check(input: &[u8]) -> Verdict {
    let [mut used, mut restored, mut eager] =
        [(); 3].map(|()| new_store(SupportedVersions::default().latest));
    let mut old = new_store(ClusterVersion::V5);
    collect_eagerly(&eager);
    let mut decoded = 0;
    for (number, words) in (1..).zip(requests(input)) {
        if let [b"eval" | b"fcall", arguments @ ..] = &words[..] {
            let name = [words[0], b"_ro"].concat();
            for store in [&used, &old] {
                read(store, &[&[&name[..]], arguments].concat());
            }
        }
        restored = restore(&mut restored);
        let expected = apply(&mut used, number, &words);
        let shown = words.join(&b' ').escape_ascii().to_string();
        assert_eq!(apply(&mut restored, number, &words), expected, "after a snapshot: {shown}");
        assert_eq!(apply(&mut eager, number, &words), expected, "with eager collection: {shown}");
        // In this version, results can depend on earlier scripts, but nothing may panic.
        apply(&mut old, number, &words);
        decoded += u64::from(!matches!(expected.0[..], [Value::Error(_)]));
    }
    Verdict { decoded: decoded.saturating_sub(1), peak: 0 }
}

/// The commands for an input. A library is loaded and called; any other text is a script.
fn requests(input: &[u8]) -> Vec<Vec<&[u8]>> {
    let mut requests: Vec<Vec<&[u8]>> = Vec::new();
    for text in input.split(|byte| *byte == SEPARATOR).take(6) {
        if text.starts_with(b"#!lua name") {
            requests.push(vec![b"function|load", b"replace", text]);
            requests.push(vec![b"fcall", RANDOM_FUNCTION.as_bytes(), b"1", b"key", b"argument"]);
        } else {
            requests.push(vec![b"eval", text, b"1", b"key", b"argument"]);
        }
    }
    requests.push(vec![b"eval", INSPECT.as_bytes(), b"0"]);
    requests
}

fn new_store(version: ClusterVersion) -> Store {
    let mut store = Store::default();
    store.activate(version);
    store
}

fn collect_eagerly(store: &Store) {
    // The first script creates the interpreter.
    read(store, &[b"eval_ro", b"", b"0"]);
    let mut compiled = store.interpreter().take().expect("a script was executed");
    compiled.machine.heap.collect_eagerly();
    store.interpreter().put(compiled);
}

/// A new store with the same data, and a new interpreter.
fn restore(store: &mut Store) -> Store {
    let mut restorer = Restorer::new();
    store.begin_snapshot(1 << 16);
    while let Some(block) = store.next_snapshot_block() {
        restorer.add_block(&block).expect("the block was just written");
    }
    restorer.finish().expect("the snapshot is complete")
}

/// Leaves `STEPS` for the next script, as if a transaction had used the others.
fn limit_steps(store: &Store) {
    store.interpreter().begin_transaction();
    store.interpreter().count_steps(store.script_steps_max() - STEPS);
}

fn read(store: &Store, words: &[&[u8]]) {
    limit_steps(store);
    quorate_commands::read(store, &Batch::one(words).commands().next().expect("the batch has a command"));
}

/// Applies a log entry whose reply is stored. Returns the reply, the steps that are left, and the digest.
fn apply(store: &mut Store, number: u64, words: &[&[u8]]) -> (Vec<Value>, usize, u64) {
    limit_steps(store);
    let once = RequestId { client: ClientId(1), token: Token(number.to_string().into()) };
    let entry = Update::encode(ClusterTime(number), Some(&once), &Batch::one(words));
    let replies = quorate_commands::apply(store, &Update::decode(&entry).expect("it was just encoded"));
    (replies, store.script_steps_left(), store.digest())
}

/// Random scripts and libraries.
pub(crate) fn random_input(seed: u64) -> Vec<u8> {
    let prng = &mut Prng::new(seed);
    let texts = [random_script(prng), random_library(prng), random_script(prng)];
    texts.map(String::into_bytes).join(&SEPARATOR)
}

/// Valid inputs.
pub(crate) fn corpus() -> Vec<Vec<u8>> {
    let random = (0..100).map(|seed| random_script(&mut Prng::new(seed)).into_bytes());
    examples().into_iter().chain(random).chain((0..100).map(random_input)).collect()
}

/// The scripts of the tests for the libraries and for step counts.
pub(crate) fn examples() -> Vec<Vec<u8>> {
    let files = [
        include_str!("../../src/lua/tests/libraries.txt"),
        include_str!("../../src/lua/tests/encodings.txt"),
    ];
    let counted = include_str!("../commands/step_counts/version-6.txt")
        .lines()
        .filter_map(|line| line.strip_prefix("eval "));
    let scripts =
        files.into_iter().flat_map(str::lines).chain(counted).filter_map(|line| line.split_once(" --> "));
    scripts.map(|(script, _)| script.into()).collect()
}
