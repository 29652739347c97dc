//! The language itself. The expected results are those of Lua 5.1.

use crate::{Arguments, Error, Failure, Host, Limits, Machine};

pub(super) struct NoHost;

impl Host for NoHost {
    fn call(&mut self, _: &mut Machine, _: u16, _: Arguments) -> Result<usize, Error> {
        Err(Error::new("there is no host"))
    }
}

/// The result of a script as text, or its error.
pub(super) fn run(source: &str) -> String {
    let mut machine = Machine::with_libraries();
    machine.finish_setup();
    let script = match machine.compile("test", source.as_bytes()) {
        Ok(script) => script,
        Err(error) => return error,
    };
    machine.begin(Limits { steps: 20_000_000, memory_bytes: 64 << 20 }, 1);
    let value = match machine.run(&mut NoHost, &script) {
        Ok(value) => value,
        Err(Failure::Thrown(thrown)) => thrown.value,
        Err(Failure::Limit(limit)) => return format!("{limit:?}"),
    };
    String::from_utf8_lossy(&machine.describe(&mut NoHost, value).expect("no metatable")).into_owned()
}

/// The type names and the strings of a compiled text are not in the memory of the next script.
#[test]
fn a_script_leaves_no_strings() {
    let mut machine = Machine::with_libraries();
    machine.finish_setup();
    let limits = Limits { steps: 20_000_000, memory_bytes: 64 << 20 };
    let mut run = |source: &str| {
        let script = machine.compile("test", source.as_bytes()).expect("it is a valid script");
        machine.begin(limits, 1);
        let result = machine.run(&mut NoHost, &script).expect("the script has a result");
        machine.describe(&mut NoHost, result).expect("no metatable")
    };
    let first = "local f = loadstring('return \"alpha\" .. type(nil)'); return f()";
    assert_eq!(run(first), b"alphanil");
    assert_eq!(run("local t = {alpha = 1, beta = 2}; return t.alpha + t.beta"), b"3");
    let collects = "local name = loadstring('return \"gamma\"')(); name = nil; \
        for i = 1, 300000 do local t = {i .. 'a'} end return loadstring('return {gamma = 7}')().gamma";
    assert_eq!(run(collects), b"7");
    assert_eq!(run(first), b"alphanil");
}

/// Other scripts have run on some nodes, and the same script must reach its limits at the same place.
#[test]
fn earlier_scripts_change_no_limit() {
    let ends = |others: &[&str], source: &str, limits: Limits| {
        let mut machine = Machine::with_libraries();
        machine.finish_setup();
        for other in others {
            let script = machine.compile("test", other.as_bytes()).expect("it is a valid script");
            machine.begin(Limits { steps: 20_000_000, memory_bytes: 64 << 20 }, 1);
            machine.run(&mut NoHost, &script).expect("it stays below its limits");
        }
        let script = machine.compile("test", source.as_bytes()).expect("it is a valid script");
        machine.begin(limits, 1);
        let is_complete = machine.run(&mut NoHost, &script).is_ok();
        (is_complete, machine.steps(), machine.heap.bytes())
    };
    let text = "x".repeat(100_000);
    let other = format!("local t = {{}}; for i = 1, 3000 do t['k' .. i] = i end return #'{text}'");
    let source = "local t = {}; t.x = 1; t.y = 2; \
        local f = loadstring('return \"' .. ('x'):rep(100000) .. '\"'); return f()";
    let limits = Limits { steps: 1_000_000, memory_bytes: 64 << 20 };
    let alone = ends(&[], source, limits);
    assert!(alone.0);
    assert_eq!(ends(&[&other], source, limits), alone);
    assert!(alone.2 > 200_000, "both copies of the text count: {}", alone.2);
}

#[test]
fn scripts_return_what_lua_returns() {
    for (source, expected) in [
        ("return 1 + 2 * 3 ^ 2 - 4 / 8 % 3", "18.5"),
        ("local a, b = 1, 2; a, b = b, a; return a .. b", "21"),
        ("local s = 0; for i = 10, 1, -3 do s = s * 100 + i end return s", "10070401"),
        ("local t = {5, 6, n = 7, [3] = 8}; return #t + t.n + t[3]", "18"),
        (
            "local function f(n) if n < 2 then return n end return f(n - 1) + f(n - 2) end return f(20)",
            "6765",
        ),
        (
            "local t = {}; for i = 1, 3 do t[i] = function() i = i + 1; return i end end \
          return t[1]() .. t[1]() .. t[2]() .. t[3]()",
            "2334",
        ),
        ("local function f(...) return select('#', ...), ... end return (select(4, f(7, 8, 9)))", "9"),
        ("local s = ''; for k, v in pairs({10, 20, x = 1}) do s = s .. k .. v end return s", "110220x1"),
        ("local i = 0; repeat local j = i; i = i + 1 until j == 4; return i", "5"),
        ("local i = 0; while true do i = i + 1; if i > 5 then break end end return i", "6"),
        ("return (function(...) local a, b = ...; return (b or 'none') .. #{...} end)(1)", "none1"),
        (
            "local t = setmetatable({}, {__index = function(_, k) return k .. '!' end}); return t.a .. t.b",
            "a!b!",
        ),
        (
            "local m = {__add = function(a, b) return 'sum' end, __lt = function() return true end}; \
          local a, b = setmetatable({}, m), setmetatable({}, m); return (a + b) .. tostring(a < b)",
            "sumtrue",
        ),
        ("local a = nil; a = a and a.x or 'default'; return a", "default"),
        ("local ok, e = pcall(error, 'boom'); return tostring(ok) .. e", "falseboom"),
        ("local ok, e = pcall(function() error('boom') end); return e", "test:1: boom"),
        ("local ok, e = pcall(function() error({code = 7}) end); return e.code", "7"),
        (
            "local f = coroutine.wrap(function(a) local b = coroutine.yield(a + 1); return b * 2 end); \
          return f(1) .. ' ' .. f(21)",
            "2 42",
        ),
        ("return not nil == true and 1 ~= 2 and 'a' < 'b' and not (1 > 2)", "true"),
        ("local o = {n = 2}; function o:f(x) return self.n * x end return o:f(21)", "42"),
        (
            "local t = {}; for i = 1, 100 do t[#t + 1] = i end; local s = 0; \
             for _, v in ipairs(t) do s = s + v end return s",
            "5050",
        ),
        ("local a <const> = 1", "test:1: unexpected symbol near '<'"),
        ("return 1 +", "test:1: unexpected symbol near '<eof>'"),
        ("for i = 1 do end", "test:1: ',' expected near 'do'"),
        ("if x then\n\n", "test:3: 'end' expected (to close 'if' at line 1) near '<eof>'"),
        ("local t = nil; return t.a", "test:1: attempt to index local 't' (a nil value)"),
        ("local t = {}; return t.a.b", "test:1: attempt to index field 'a' (a nil value)"),
        ("local t = {}; t.f()", "test:1: attempt to call field 'f' (a nil value)"),
        ("return {} + 1", "test:1: attempt to perform arithmetic on a table value"),
        ("return 1 < 'x'", "test:1: attempt to compare number with string"),
        ("local function f() return f() end return f()", "Steps"),
        ("local function f() return 1 + f() end return f()", "test:1: stack overflow"),
        ("while true do end", "Steps"),
        ("local t = {}; while true do t[#t + 1] = {} end", "Memory"),
        ("local s = 'x'; while true do s = s .. s end", "Memory"),
        (
            "for i = 1, 300000 do local t = {i .. 'a', {}} end return 'garbage is collected'",
            "garbage is collected",
        ),
        ("return missing", "nil"),
        ("return 0xe+1 .. ' ' .. 1e+1 .. ' ' .. .5e-1", "15 10 0.05"),
    ] {
        assert_eq!(run(source), expected, "{source}");
    }
}

#[test]
fn tables_and_arguments_cannot_avoid_the_limits() {
    for (source, expected) in [
        // All keys that a search for the length would try.
        (
            "local s = ''; for i = 0, 63 do s = s .. '[2^' .. i .. ']=1,' end \
             return loadstring('return #{' .. s .. '}')()",
            "2",
        ),
        // With these keys, each `#t` counts all elements of the table one by one.
        (
            "local t, size = {}, 2^17; for i = 1, size do t[i] = i end \
             for i = 15, 0, -1 do t[(size + 1) * 2^i] = 1 end for i = 1, 100000 do local length = #t end",
            "Steps",
        ),
        (
            "local t = {}; for i = 1, 7000 do t[i] = i end \
             local function f(...) return 1 + f(...) end return f(unpack(t))",
            "test:1: stack overflow",
        ),
        (
            "local t, all = {}, {}; for i = 1, 7000 do t[i] = i end \
             for i = 1, 2000 do all[i] = coroutine.create(function(...) coroutine.yield() return ... end) \
             coroutine.resume(all[i], unpack(t)) end",
            "Steps",
        ),
        (
            "local t = {}; for i = 1, 7000 do t[i] = i end \
             local function f(...) return select('#', ...) end for i = 1, 30000 do f(unpack(t)) end",
            "Steps",
        ),
    ] {
        assert_eq!(run(source), expected, "{source}");
    }
}
