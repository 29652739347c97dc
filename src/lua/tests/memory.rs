//! Scripts that need memory outside of their strings and tables.

use super::language::NoHost;
use crate::{Failure, LimitError, Limits, Machine, Rules};

const LIMITS: Limits = Limits { steps: 50_000_000, memory_bytes: 1 << 20 };

/// Runs a script. Returns the interpreter, and whether the script has exceeded its memory.
fn run(source: &str, counted_buffers: bool) -> (Machine, bool) {
    let mut machine = Machine::with_libraries();
    machine.finish_setup();
    machine.use_rules(Rules { counted_buffers, ..machine.rules() });
    let script = machine.compile("test", source.as_bytes()).expect("it is a valid script");
    machine.begin(LIMITS, 1);
    let result = machine.run(&mut NoHost, &script);
    let is_stopped = matches!(result, Err(Failure::Limit(LimitError::Memory)));
    assert!(is_stopped || result.is_ok(), "{source}: {result:?}");
    (machine, is_stopped)
}

#[test]
fn buffers_and_compiled_code_count() {
    for source in [
        "string.find('a', ('a-'):rep(30000))",
        "local s = ('x'):rep(200000) local function f(n) if n > 0 then \
         string.gsub('ab', '.', function(c) if c == 'a' then return s end f(n - 1) error() end) end end \
         pcall(f, 20)",
        "local s = ('x'):rep(200000) local function f(n) local part = s load(function() \
         local next = part part = nil if not next and n > 0 then f(n - 1) end return next end) end \
         pcall(f, 5)",
        "local text, all = ('a = b '):rep(1000), {} for i = 1, 100 do all[i] = loadstring(text) end",
        "loadstring(('a = b '):rep(10000))",
        "local function f(n, ...) if n > 0 then f(n - 1, n, ...) end end f(600)",
        "local all, k = {}, 0 local function f(n, ...) if n > 0 then f(n - 1, n, ...) else k = k + 1 \
         coroutine.resume(all[k]) end end \
         for i = 1, 9 do all[i] = coroutine.create(function() f(250) end) end f(0)",
    ] {
        assert!(run(source, true).1, "{source}");
    }
    assert!(!run("string.find('a', ('a-'):rep(30000))", false).1, "earlier versions keep their results");
}

#[test]
fn decoders_stop_before_their_table_is_complete() {
    for source in [
        "cjson.decode('[' .. ('1,'):rep(140000) .. '1]')",
        "cmsgpack.unpack('\\221\\0\\4\\0\\0' .. ('\\1'):rep(262144))",
    ] {
        let (machine, is_stopped) = run(source, true);
        assert!(is_stopped && machine.heap.bytes() < 3 << 20, "{source}: {}", machine.heap.bytes());
    }
}

#[test]
fn garbage_does_not_stop_a_script_with_a_low_limit() {
    assert!(!run("for i = 1, 2000 do local s = ('x'):rep(10000) loadstring('return ' .. i) end", true).1);
}

#[test]
fn items_of_a_pattern_that_cannot_be_repeated_need_no_memory() {
    let source = "string.find('a', ('b-'):rep(100000) .. 'c')";
    let (machine, is_stopped) = run(source, true);
    // Each item is read once and compared twice, at two positions.
    assert!(!is_stopped && (600_000..700_000).contains(&(LIMITS.steps - machine.steps())));
}

#[test]
fn coroutines_keep_no_memory_of_calls_that_have_returned() {
    let source = "local function f(n) if n > 0 then f(n - 1) end end local all = {} for i = 1, 20 do \
                  all[i] = coroutine.wrap(function() f(2000) if i % 2 == 0 then coroutine.yield() end end) \
                  all[i]() end";
    let (machine, _) = run(source, false);
    let coroutines = &machine.heap.coroutines.items;
    assert_eq!(coroutines.len(), 20);
    assert!(coroutines.iter().all(|it| it.stack.capacity() + it.frames.capacity() < 100));
}
