//! The libraries `cjson`, `cmsgpack` and `struct`.

use super::language::NoHost;
use crate::{Failure, Limits, Machine, Rules};

/// Functions and what they return in Redis 7.0.15.
const CASES: &str = include_str!("encodings.txt");

/// Shows the results of a function.
const SHOW: &str = "local function show(v) \
    if type(v) == 'table' then \
        local s = '{' for k, x in pairs(v) do s = s .. show(k) .. '=' .. show(x) .. ',' end return s .. '}' \
    end \
    if type(v) == 'function' then return 'f' end return type(v) .. ':' .. tostring(v) end \
    local function all(n, ...) \
        local t, s = {...}, n .. '|' for i = 1, n do s = s .. show(t[i]) .. '|' end return s end \
    local function results(...) return all(select('#', ...), ...) end ";

const LIMITS: Limits = Limits { steps: 20_000_000, memory_bytes: 16 << 20 };

fn machine() -> Machine {
    let mut machine = Machine::with_libraries_for(Rules { marked_json_arrays: false, ..Rules::ALL });
    machine.finish_setup();
    machine
}

/// The result of a script, or the limit that it has exceeded.
fn run(machine: &mut Machine, source: &str) -> Vec<u8> {
    let script = machine.compile("user_script", source.as_bytes()).expect("the script is valid");
    machine.begin(LIMITS, 1);
    let value = match machine.run(&mut NoHost, &script) {
        Ok(value) => value,
        Err(Failure::Thrown(thrown)) => thrown.value,
        Err(Failure::Limit(limit)) => return format!("{limit:?}").into_bytes(),
    };
    machine.describe(&mut NoHost, value).expect("no metatable")
}

/// Bytes as in the list of cases.
fn escaped(bytes: &[u8]) -> String {
    let text = bytes.iter().map(|byte| match byte {
        b'\'' | b'"' => char::from(*byte).to_string(),
        _ => byte.escape_ascii().to_string(),
    });
    text.collect()
}

#[test]
fn results_are_those_of_redis() {
    let mut machine = machine();
    let mut lines = CASES.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut failures = Vec::new();
    while let (Some(body), Some(expected)) = (lines.next(), lines.next()) {
        let source = format!("{SHOW} return results(pcall(function() {body} end))");
        let result = escaped(&run(&mut machine, &source));
        if result != expected.trim_start_matches("    ") {
            failures.push(format!("{body}\n  expected {}\n  returned {result}", expected.trim_start()));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Nesting takes no space on the stack of the thread, which has 2 MB in tests.
#[test]
fn deep_values_are_decoded_and_encoded() {
    let source = "cjson.decode_max_depth(9999) cjson.encode_max_depth(9999) \
        local function nest(open, close, count) \
            local text = '1' for i = 1, count do text = open .. text .. close end return text end \
        local array, object = nest('[', ']', 7900), nest('{\"a\":', '}', 3900) \
        assert(cjson.encode(cjson.decode(array)) == array and cjson.encode(cjson.decode(object)) == object) \
        return type(cmsgpack.unpack(nest('\\145', '', 3900)))";
    assert_eq!(escaped(&run(&mut machine(), source)), "table");
}

#[test]
fn results_are_limited() {
    let mut machine = machine();
    for source in [
        // The array has 2^31 - 1 elements, and most are null.
        "cjson.encode_sparse_array(false, 0) return cjson.encode({[2^31 - 1] = 1})",
        // Each table contains the next one 100 times.
        "local t = 'x' for i = 1, 15 do local next = {} for j = 1, 100 do next[j] = t end t = next end \
             return cmsgpack.pack(t)",
        "local t = {} for i = 1, 15 do local n = {} for j = 1, 100 do n['a' .. j] = t end t = n end \
             return cjson.encode(t)",
        "local s = '\"x\",' for i = 1, 18 do s = s .. s end return #cjson.decode('[' .. s .. '1]')",
        "while true do cjson.new() end",
    ] {
        let result = escaped(&run(&mut machine, source));
        assert!(["Memory", "Steps"].contains(&&*result), "{source}: {result}");
    }
}

#[test]
fn settings_end_with_the_script() {
    let mut machine = machine();
    let source = "local before = cjson.encode_number_precision() cjson.encode_number_precision(3) \
        local other = cjson.new() other.encode_number_precision(5) \
        return before .. cjson.encode(1 / 3) .. other.encode(1 / 3) .. cjson.new().encode(1 / 3)";
    for _ in 0..2 {
        assert_eq!(escaped(&run(&mut machine, source)), "140.3330.333330.33333333333333");
    }
}
