//! The libraries `string`, `table` and `bit`. The expected results are those of Redis 7.0.15.

#![allow(clippy::disallowed_types, reason = "a test needs a thread with a small stack")]

use super::language::run;

#[test]
fn libraries_return_what_redis_returns() {
    // Each line has the body of a function, and its results.
    for case in include_str!("libraries.txt").lines() {
        let (body, expected) = case.split_once(" --> ").expect("the line has a result");
        // The body must stay in line 1, which is part of the texts of errors.
        let result = run(&include_str!("show.lua").replace('\n', " ").replace("BODY", body));
        assert_eq!(result.as_bytes().escape_ascii().to_string().replace("\\'", "'"), expected, "{body}");
    }
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn work_of_libraries_has_limits() {
    for (source, expected) in [
        // These patterns need exponential time.
        ("return string.find(('a'):rep(40), ('a?'):rep(40) .. ('a'):rep(40) .. 'b')", "Steps"),
        ("return string.match(('a'):rep(1000), ('.-'):rep(20) .. 'x')", "Steps"),
        ("return string.gsub(('a'):rep(1000), ('(.*)'):rep(20) .. 'x', '')", "Steps"),
        ("return string.gmatch(('a'):rep(1000), ('.*'):rep(20) .. 'x')()", "Steps"),
        // Quadratic time.
        ("return string.find(('a'):rep(1e6), ('a'):rep(5e5) .. 'b', 1, true)", "Steps"),
        ("return string.find(('('):rep(1e6), '%b()')", "Steps"),
        ("return string.match(('a'):rep(1e6), '[' .. ('b'):rep(1e6) .. ']')", "Steps"),
        ("return string.match(('a'):rep(1e6), '(' .. ('a'):rep(5e5) .. ')%1b')", "Steps"),
        ("table.insert({}, -2 ^ 30, 1)", "Steps"),
        ("table.concat(setmetatable({}, {}), '', 1, 0); return table.concat({''}, '', 1, 1)", ""),
        ("local s = ('x'):rep(1e7); local a, b = s .. 'y', s .. 'y'; while a == b do end", "Steps"),
        ("local s = ('x'):rep(1e7); local a, b = s .. 'y', s .. 'y'; while a <= b do end", "Steps"),
        (
            "local s = ('x'):rep(1e7); local a, b = s .. 'y', s .. 'y'; local t = {[a] = 1}; \
             while t[b] do end",
            "Steps",
        ),
        ("local s = ('1'):rep(1e7); while not tonumber(s) do end", "Steps"),
        ("local s = ('x'):rep(1e7); while not ('x'):find(s) do end", "Steps"),
        (
            "local t = {}; for i = 1, 1e5 do t['x' .. i] = i end for i = 1, 1e5 do t['x' .. i] = nil end \
             while not next(t) do end",
            "Steps",
        ),
        ("while true do string.format('%99.99f', 1e300) end", "Steps"),
        ("return ('x'):rep(1e9)", "Memory"),
        ("return ('x'):rep(2 ^ 31 - 1):rep(2 ^ 31 - 1)", "Memory"),
        ("return (('x'):rep(1e4):gsub('x', ('y'):rep(1e5)))", "Memory"),
        (
            "return ('%s'):rep(100):format(unpack({('x'):rep(1e6)}))",
            "test:1: bad argument #2 to 'format' (no value)",
        ),
        ("local t = {}; for i = 1, 1000 do t[i] = ('x'):rep(1e5) end return table.concat(t)", "Memory"),
        (
            "local t = {}; local s = ('x'):rep(1e5); for i = 1, 1000 do t[i] = s end return table.concat(t)",
            "Memory",
        ),
    ] {
        assert_eq!(run(source), expected, "{source}");
    }
}

#[test]
fn long_texts_need_no_deep_recursion() {
    let test = || {
        for (source, expected) in [
            ("return #(('a'):rep(1e6) .. 'x'):match('.-x')", "1000001"),
            ("return #(('a'):rep(1e6) .. ',b'):match('(.-),')", "1000000"),
            ("return #(('a'):rep(1e6) .. ',b'):match('(.*),')", "1000000"),
            ("return #(('a'):rep(1e5)):match(('a?'):rep(1e5))", "100000"),
            ("return #(('a'):rep(1e5)):match(('a'):rep(1e5))", "100000"),
            ("return select(2, ('ab,'):rep(1e5):gsub('(%w+),', '%1;'))", "100000"),
            // Garbage is collected while the functions run.
            ("return select(2, ('a'):rep(4e5):gsub('.', {b = 1}))", "400000"),
            ("return select(2, ('a'):rep(2e5):gsub('.', function(c) return c .. 'x' end))", "200000"),
            ("local n = 0; for a in ('ab,'):rep(1e5):gmatch('%w+') do n = n + #a end return n", "200000"),
            (
                "local t = {}; for i = 1, 2e4 do t[i] = tostring(i * 7919 % 20011) end \
                 table.sort(t, function(a, b) local s = a .. b; return #a < #b or #a == #b and a < b end) \
                 for i = 2, #t do assert(tonumber(t[i - 1]) < tonumber(t[i])) end return #t",
                "20000",
            ),
            // The comparison function removes the values from the table.
            (
                "local t = {}; for i = 1, 200 do t[i] = 'v' .. i end \
                 local ok, e = pcall(table.sort, t, function(a, b) \
                   for i = 1, 200 do t[i] = 'w' .. i end; local s = ('x'):rep(1e5) .. a .. b; \
                   return #s % 2 == 0 end) \
                 return type(ok)",
                "boolean",
            ),
        ] {
            assert_eq!(run(source), expected, "{source}");
        }
    };
    let thread = std::thread::Builder::new().stack_size(2 << 20).spawn(test).expect("a thread starts");
    thread.join().expect("all scripts return what they should");
}
