//! Random scripts must have the same replies as in Redis.
//!
//! The scripts combine the features that applications use. They avoid what differs on purpose: addresses of
//! tables in texts, random numbers without a seed, and the constant -0.

use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_base::prng::Prng;
use quorate_store::Value;

use super::servers::{Server, with_each_server};
use super::{Ours, Redis, setting};

/// Values and variables.
const ATOMS: &[&str] = &[
    "nil",
    "true",
    "false",
    "0",
    "1",
    "2",
    "3",
    "-1",
    "7.5",
    "1e15",
    "2^53",
    "1/3",
    "0.1",
    "1e100",
    "-0.5",
    "'a'",
    "'b'",
    "''",
    "'10'",
    "'0x1f'",
    "' 5 '",
    "'a,b,,c'",
    "'x=1;y=22'",
    "'caf\\195\\169'",
    "'%d'",
    "'k1'",
    "KEYS[1]",
    "KEYS[2]",
    "ARGV[1]",
    "ARGV[2]",
    "#KEYS",
    "a",
    "b",
    "c",
    "t",
    "t.x",
    "t[1]",
    "t[#t]",
    "u",
    "u.n",
    "{}",
    "{1,2,3}",
    "{x=1,y='2'}",
    "{'p','q',r={1}}",
    "{1,nil,3}",
    "math.huge",
    "cjson.null",
    "_VERSION",
];

/// Patterns of the string library, some of them invalid.
const PATTERNS: &[&str] = &[
    "'a'",
    "'.'",
    "'%d+'",
    "'(%w+)=(%w+)'",
    "'[^,]*'",
    "'^%s*(.-)%s*$'",
    "'%a'",
    "'b?'",
    "'(a)(b)'",
    "'()'",
    "'%f[%w]%w+'",
    "'%b()'",
    "'[a-c]+'",
    "'x*'",
    "'%'",
    "'[a'",
    "'(a'",
    "'.-,'",
];

/// Expressions with parts: `E` is any expression, `P` a pattern.
const EXPRESSIONS: &[&str] = &[
    "(E + E)",
    "(E - E)",
    "(E * E)",
    "(E / E)",
    "(E % E)",
    "(-E)",
    "(E .. E)",
    "(E == E)",
    "(E ~= E)",
    "(E < E)",
    "(E <= E)",
    "(E and E)",
    "(E or E)",
    "(not E)",
    "#E",
    "E[1]",
    "t[E]",
    "type(E)",
    "tonumber(E)",
    "tonumber(E, 16)",
    "select('#', E, E)",
    "select(E, E, E)",
    "(pcall(error, E))",
    "select(2, pcall(error, E))",
    "math.floor(E)",
    "math.ceil(E)",
    "math.max(E, E)",
    "math.min(E, E, E)",
    "math.abs(E)",
    "math.fmod(E, 3)",
    "math.sqrt(E)",
    "string.len(E)",
    "string.sub(E, E, E)",
    "string.upper(E)",
    "string.rep(E, 3)",
    "string.reverse(E)",
    "string.byte(E, 1, 2)",
    "string.char(65, 66)",
    "string.format('%s|%d', E, E)",
    "string.format('%5.2f %g %x', E, E, 255)",
    "string.format('%q', E)",
    "string.find(E, P)",
    "string.match(E, P)",
    "string.gsub(E, P, E)",
    "string.gsub(E, P, '<%0>')",
    "(string.gsub(E, P, {a='1', b=2}))",
    "string.find(E, E, 1, true)",
    "table.concat(E, ',')",
    "table.concat({E, E}, E)",
    "table.getn(E)",
    "unpack(E)",
    "unpack({E, E}, 1, 2)",
    "next(E)",
    "rawget(t, E)",
    "rawequal(E, E)",
    "cjson.encode(E)",
    "cjson.encode({E, E})",
    "cjson.encode({x=E})",
    "cjson.decode(cjson.encode(E))",
    "cjson.decode(E)",
    "cjson.encode(cjson.decode('{\"b\":1,\"a\":[],\"c\":{\"d\":null}}'))",
    "cmsgpack.pack(E)",
    "cmsgpack.unpack(cmsgpack.pack(E, E))",
    "struct.pack('>I2', E)",
    "struct.unpack('<i4', 'abcdefgh')",
    "bit.band(E, 255)",
    "bit.lshift(E, 3)",
    "bit.tohex(E)",
    "redis.sha1hex(E)",
    "redis.error_reply(E)",
    "redis.status_reply(E)",
    "redis.call('get', E)",
    "redis.pcall('get', E)",
    "redis.call('set', KEYS[1], E)",
    "redis.call('incr', KEYS[1])",
    "redis.pcall('incrby', KEYS[2], E)",
    "redis.call('hset', 'h', E, E)",
    "redis.call('hlen', 'h')",
    "redis.call('hget', 'h', E)",
    "redis.call('rpush', 'l', E, E)",
    "redis.call('lrange', 'l', 0, E)",
    "redis.call('lpop', 'l')",
    "redis.call('zadd', 'z', #KEYS, E)",
    "redis.call('zrange', 'z', 0, -1, 'withscores')",
    "redis.call('type', E)",
    "redis.call('exists', E, E)",
    "redis.call('del', E)",
    "redis.pcall('nosuch', E)",
    "redis.pcall('get')",
    "redis.call('zscore', 'z', E)",
    "redis.call('mget', KEYS[1], KEYS[2])",
    "redis.call('strlen', E)",
    "(function(...) return select('#', ...), ... end)(E, E)",
    "coroutine.wrap(function(v) return coroutine.yield(v) end)(E)",
    "f(E)",
    "setmetatable({}, {__index = function(_, k) return k end})[E]",
];

/// Statements with parts: `S` is a list of statements.
const STATEMENTS: &[&str] = &[
    "a = E",
    "b = E",
    "c = E",
    "a, b = E, E",
    "t[#t + 1] = E",
    "t.x = E",
    "t[E] = E",
    "u = {n = E, E}",
    "table.insert(t, E)",
    "table.insert(t, 1, E)",
    "b = table.remove(t)",
    "b = table.remove(t, 1)",
    "if E then S else S end",
    "if E then S end",
    "for i = 1, 3 do a = i S end",
    "for i = 3, 1, -1 do t[i] = i end",
    "for k, v in pairs(t) do b = k c = v end",
    "for i, v in ipairs({E, E, E}) do c = v S end",
    "for w in string.gmatch('one two', '%a+') do t[#t + 1] = w end",
    "while #t > 5 do table.remove(t) end",
    "repeat a = 1 until true",
    "local ok, e = pcall(function() S return E end) b = e",
    "local x, y = E S a = x b = y",
    "local function g(n) if n > 3 then return n end return g(n + 1) end a = g(0)",
    "redis.call('set', KEYS[1], E)",
    "redis.call('rpush', 'l', E)",
    "redis.call('del', 'l')",
    "table.sort(t)",
    "table.sort(t, function(l, r) return tostring(l) < tostring(r) end)",
    "assert(E, 'no')",
    "error('no ' .. E)",
    "error({err = 'MY ' .. E})",
    "return E",
    "x = 1",
    "math.randomseed(7) a = math.random(1, 100)",
];

/// Generates random scripts.
struct Scripts(Prng);

impl Scripts {
    /// Replaces the parts of a template by random ones.
    fn fill(&mut self, template: &str, depth: usize) -> String {
        let mut text = String::new();
        let characters: Vec<char> = template.chars().collect();
        for (at, character) in characters.iter().enumerate() {
            let is_part =
                |other: Option<&char>| !other.is_some_and(|other| other.is_alphanumeric() || *other == '_');
            let is_alone = is_part(characters.get(at + 1))
                && is_part(at.checked_sub(1).and_then(|at| characters.get(at)));
            match character {
                'E' if is_alone => text += &self.expression(depth),
                'P' if is_alone => text += self.0.pick(PATTERNS),
                'S' if is_alone => text += &self.statements(depth),
                other => text.push(*other),
            }
        }
        text
    }

    fn expression(&mut self, depth: usize) -> String {
        if depth == 0 || self.0.place(3) == 0 {
            return self.0.pick(ATOMS).into();
        }
        let template = self.0.pick(EXPRESSIONS);
        self.fill(template, depth - 1)
    }

    fn statements(&mut self, depth: usize) -> String {
        let count = if depth == 0 { 0 } else { self.0.place(3) };
        let statements = (0..count).map(|_| {
            let template = self.0.pick(STATEMENTS);
            let statement = self.fill(template, depth - 1);
            // `return` must be the last statement of a block.
            format!("do {statement} end ")
        });
        statements.collect()
    }

    fn script(&mut self) -> String {
        let statements = self.statements(4) + &self.statements(3);
        let script = format!(
            "local a, b, c = 1, 'two', 3.5 local t, u = {{4, 'five', x = 6}}, {{}} \
             local f = function(v) return v, v end {statements}return {}",
            self.expression(3)
        );
        script.replace("(-0)", "(-1)")
    }
}

/// Whether docs/scripts.md lists this difference: the sign of NaN, or an error about `1 and x` that does not
/// name the variable.
fn is_documented(script: &str, theirs: &Value, ours: &Value) -> bool {
    let (theirs, ours) = (format!("{theirs:?}"), format!("{ours:?}"));
    // Redis has "attempt to index local 'x' (a nil value)", and quorate "attempt to index a nil value".
    let lacks_name = |variable: &str| {
        let Some((before, named)) = theirs.split_once(variable) else { return false };
        named
            .split_once("' (")
            .is_some_and(|(_, rest)| format!("{before} {}", rest.replacen(')', "", 1)) == ours)
    };
    theirs.replace("-nan", "nan") == ours.replace("-nan", "nan")
        || script.contains(" and ")
            && [" local '", " field '", " upvalue '", " global '"].into_iter().any(lacks_name)
}

#[test]
fn scripts_have_the_replies_of_redis() {
    with_each_server(compare_with);
}

fn compare_with(server: Server) {
    let mut redis = Redis::start(server, "scripts");
    let seed = setting("REDIS_DIFFERENCE_SEED", 1);
    let mut scripts = Scripts(Prng::new(seed));
    let mut store = Ours::like(server);
    let (mut differences, mut successes, mut documented) = (Vec::new(), 0, 0);
    let steps = setting("REDIS_DIFFERENCE_SCRIPTS", 2_000);
    for step in 0..steps {
        let script = scripts.script();
        let words: Vec<Vec<u8>> = ["eval", &script, "2", "k1", "k2", "10", "v"]
            .iter()
            .map(|word| word.as_bytes().to_vec())
            .collect();
        let ours = store.ask(&words);
        if matches!(&ours, Value::Error(text) if text.contains("it needs too many steps")) {
            // Redis has no such limit: `table.insert(t, 1e15, v)` takes minutes there.
            println!("stopped: {script}");
            documented += 1;
            continue;
        }
        let errors_of_endless = ["too many levels", "answer exceeds maximum", "reached lua stack limit"];
        if errors_of_endless.iter().any(|error| format!("{ours:?}").contains(error)) {
            // A table that contains itself: the reply of Redis has thousands of levels.
            let clear = [b"flushall".to_vec()];
            assert_eq!(redis.ask(&clear), store.ask(&clear));
            continue;
        }
        let theirs = catch_unwind(AssertUnwindSafe(|| redis.ask(&words)))
            .unwrap_or_else(|_| panic!("seed {seed}, step {step}: no reply to {script}\n   store {ours:?}"));
        successes += u64::from(!matches!(theirs, Value::Error(_)));
        if server == Server::Valkey91
            && ["redis lib", "Redis command"].iter().any(|it| format!("{ours:?}").contains(it))
        {
            // The script has caught an error, whose text Valkey has changed.
            let clear = [b"flushall".to_vec()];
            assert_eq!(redis.ask(&clear), store.ask(&clear));
        } else if server == Server::Valkey91 && script.contains("cmsgpack.pack({x") {
            // Valkey visits the fields of this table in another order than Redis.
        } else if !server.agrees(&theirs, &ours) && is_documented(&script, &theirs, &ours) {
            println!("documented: {script}");
            documented += 1;
        } else if !server.agrees(&theirs, &ours) {
            differences.push(format!("step {step}: {script}\n   redis {theirs:?}\n   store {ours:?}"));
        }
        if differences.len() >= 20 {
            break;
        }
    }
    assert!(differences.is_empty(), "seed {seed}\n{}", differences.join("\n"));
    assert!(
        documented <= steps.div_ceil(10_000),
        "{documented} exceptions in {steps} scripts can hide a bug"
    );
    assert!(successes > steps / 5, "only {successes} of {steps} scripts have succeeded");
}
