//! Random scripts and libraries that try to leave something behind for later scripts, or to see something
//! that differs between nodes.
//!
//! They change metatables, the global variables and the tables of libraries, create garbage, and use empty
//! databases. They write everything that they observe to the key `observed`. The oracle does not know the
//! right result; it compares the digests and the step counts of the nodes.

use quorate_base::prng::Prng;
use quorate_commands::{Batch, Invocation};

use crate::workload::scripts::ScriptCall;

/// In the patterns below, a capital letter after `$` stands for a random pattern of another list.
const TABLES: &[&str] = &[
    "a",
    "a",
    "b",
    "_G",
    "getmetatable(_G)",
    "getmetatable(_G)",
    "getmetatable('')",
    "getmetatable(a)",
    "string",
    "table",
    "math",
    "redis",
    "cjson",
    "cjson.new()",
    "KEYS",
];

const KEYS: &[&str] = &[
    "'__index'",
    "'__index'",
    "'__newindex'",
    "'__metatable'",
    "'__call'",
    "'__tostring'",
    "'__concat'",
    "'__lt'",
    "'KEYS'",
    "'len'",
    "$N",
    "$V",
];

const VALUES: &[&str] = &[
    "nil",
    "true",
    "$N",
    "'text'",
    "('x' .. $N)",
    "$T",
    "$T[$K]",
    "{}",
    "{$V, $V}",
    "{name = $V}",
    "missing",
    "tostring($V)",
    "math.random(1000)",
    "cjson.encode({1 / 3, $V})",
    "cmsgpack.unpack(cmsgpack.pack($V))",
    "function(...) $S return $V end",
    "loadstring('return function(t) return t.name .. \"!\" end')()",
    "coroutine.wrap(function() local c = $V coroutine.yield(c) $S return c end)",
    "('a b'):gmatch('%a' .. '+')",
    "redis.pcall($C)",
];

const STATEMENTS: &[&str] = &[
    "$T[$K] = $V",
    "$T[$K] = $V",
    "rawset($T, $K, $V)",
    "setmetatable($T, $T)",
    "setmetatable($T, {[$K] = $V})",
    "table.insert($T, $V)",
    "missing = $V",
    "note($V)",
    "note(missing)",
    "note(a .. ($V) .. b)",
    "local f = $V note(f(a)) note(f(b))",
    "for k, v in pairs($T) do note(k) note(v) end",
    "for k in pairs(a) do a[k] = nil $S end",
    "local t = {'c' .. 1, 'a' .. 2, 'b' .. 3} table.sort(t, function(x, y) $S return x < y end) note(t[1])",
    "note(('a b'):gsub('%a', function(x) $S return x .. $N end))",
    "note(xpcall(function() error($V) end, function(e) $S return e end))",
    "cjson.encode_number_precision(1 + $N)",
    "math.randomseed($N)",
    "redis.setresp(3)",
    "redis.call('select', 1 + $N) note(redis.pcall($C))",
    "redis.call('select', 1 + $N) note(redis.pcall($C))",
    // This is enough for a garbage collection.
    "if $N < 3 then local s = ('x'):rep(4096):rep(1024) end",
];

/// None of these leaves a key, so the databases that they create are missing in snapshots.
const COMMANDS: &[&str] = &[
    "'del', 'none'",
    "'lpop', 'none'",
    "'randomkey'",
    "'time'",
    "'hgetall', 'none'",
    "'zrange', 'none', 0, -1, 'rev', 'rev'",
    "'hrandfield', 'none', '-9223372036854775808'",
];

/// The depth from which on patterns contain no further statements or values.
const DEPTH_MAX: usize = 4;

/// The number of different scripts in a run, which is below the number that the store keeps.
const SCRIPTS_PER_RUN: u64 = 24;

/// The variables that the patterns use.
const PROLOGUE: &str = "local a, b, seen = {}, {}, {} local function note(value) \
    if type(value) == 'table' then value = rawget(value, 'err') or #value end \
    seen[#seen + 1] = tostring(value):sub(1, 40) end ";

/// Writes what the script has observed, unless it may only read.
const EPILOGUE: &str = "seen = table.concat(seen, ' ') redis.call('select', 0) \
    redis.pcall('set', 'observed', seen) return redis.sha1hex(seen)";

/// The name of the function that [`random_library`] registers first.
pub const RANDOM_FUNCTION: &str = "random";

/// A random script.
pub fn random_script(prng: &mut Prng) -> String {
    format!("{PROLOGUE}{}{EPILOGUE}", statements(prng, 8))
}

/// A random library, which continues after it has registered its functions.
pub fn random_library(prng: &mut Prng) -> String {
    let [before, body, after] = [2, 6, 3].map(|count| statements(prng, count));
    format!(
        "#!lua name=random\n{PROLOGUE}{before}\
         redis.register_function('{RANDOM_FUNCTION}', function() {body}{EPILOGUE} end) {after}\
         redis.register_function('other', function() return 'the wrong function' end)"
    )
}

/// A random request of a simulated client. `seed` is that of the run, and `number` that of the request.
pub(crate) fn random_request(prng: &mut Prng, seed: u64, number: u64) -> Batch {
    // The same texts are used again, so that some nodes have compiled them before and others have not.
    let texts = &mut Prng::new(seed.wrapping_mul(SCRIPTS_PER_RUN).wrapping_add(prng.below(SCRIPTS_PER_RUN)));
    let number = format!("{number};");
    match prng.below(8) {
        0 => Batch::one(&["function|load", "REPLACE", &random_library(texts)]),
        1 | 2 => Batch::one(&["fcall", RANDOM_FUNCTION, "0", &number]),
        3 | 4 => Batch::one(&["eval_ro", &random_script(texts), "0", &number]),
        _ => Batch::one(&["eval", &random_script(texts), "0", &number]),
    }
}

/// Whether a command calls a random script or function. Those may use no key, or catch a denial.
pub(crate) fn is_random_call(invocation: &Invocation<'_>) -> bool {
    ["eval", "eval_ro", "fcall"].contains(&invocation.command.name) && ScriptCall::of(invocation).is_none()
}

/// Statements whose errors are caught and noted.
fn statements(prng: &mut Prng, count: usize) -> String {
    (0..count).map(|_| expand(prng, "note(select(2, pcall(function() $S end))) ", 0)).collect()
}

/// Replaces the placeholders in a pattern.
fn expand(prng: &mut Prng, pattern: &str, depth: usize) -> String {
    let mut parts = pattern.split('$');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (placeholder, rest) = part.split_at(1);
        let number = prng.below(10).to_string();
        let replacement = match placeholder {
            "S" if depth < DEPTH_MAX => &format!("do {} end", prng.pick(STATEMENTS)),
            "S" => "",
            "V" if depth < DEPTH_MAX => prng.pick(VALUES),
            "T" => prng.pick(TABLES),
            "K" => prng.pick(KEYS),
            "C" => prng.pick(COMMANDS),
            _ => &number,
        };
        text += &expand(prng, replacement, depth + 1);
        text += rest;
    }
    text
}
