//! Features that only Redis 8 has, or that depend on a setting.

use super::servers::{Server, with_server};
use super::{Ours, Redis, words};

/// Scripts that follow `cjson.decode_array_with_array_mt(true)`.
const JSON_SCRIPTS: &[&str] = &[
    "return cjson.encode(cjson.decode('{\"a\":[[],{},[1,[]]]}'))",
    "local t = cjson.decode('[1,2]') t[2] = nil t[1] = nil t.x = 1 return cjson.encode(t)",
    "local t = cjson.decode('[1]') t[100] = 1 return cjson.encode(t)",
    "return {getmetatable(cjson.decode('[]')).__is_cjson_array, getmetatable(cjson.decode('{}')) == nil}",
    "return getmetatable(cjson.decode('[]')) == getmetatable(cjson.decode('[]'))",
    "return pcall(function() getmetatable(cjson.decode('[]')).__is_cjson_array = false end)",
    "return cjson.encode({setmetatable({}, {__is_cjson_array = 0}), setmetatable({}, {})})",
    "return cjson.encode(setmetatable(cjson.decode('[]'), nil))",
    "local own = cjson.new() return {own.encode(own.decode('[]')), own.encode(cjson.decode('[]'))}",
    "return {cjson.decode_array_with_array_mt(), cjson.decode_array_with_array_mt('off') == false}",
    "return cjson.decode_array_with_array_mt('null')",
    "return cjson.decode_array_with_array_mt(true, true)",
    "local names = {} for name in pairs(cjson) do names[#names + 1] = name end return names",
];

#[test]
fn marked_json_arrays_are_those_of_redis() {
    with_server(Server::Redis88, |server| {
        let (mut redis, mut ours) = (Redis::start(server, "json-arrays"), Ours::like(server));
        for script in JSON_SCRIPTS {
            let request = words(&["eval", &format!("cjson.decode_array_with_array_mt(true) {script}"), "0"]);
            assert_eq!(redis.ask(&request), ours.ask(&request), "{script}");
        }
    });
}

#[test]
fn the_size_of_stream_blocks_has_the_effects_that_it_has_in_redis() {
    with_server(Server::Redis88, |server| {
        let (mut redis, mut ours) = (Redis::start(server, "stream-blocks"), Ours::like(server));
        let mut id = 0;
        for entries in ["1", "2", "7", "100", "150", "3"] {
            redis.ask(&words(&["config", "set", "stream-node-max-entries", entries]));
            let mut settings = *ours.store.databases().settings();
            settings.set("stream-node-max-entries", entries).expect("a valid number");
            ours.store.change_settings(settings);
            for step in 0..500 {
                id += 1;
                let line = match step % 125 {
                    40 => format!("xdel s {}", id - 3),
                    90 if step > 250 => format!("xtrim s MINID ~ {}", id - 20),
                    124 if step > 200 => "xtrim s MAXLEN ~ 10".to_owned(),
                    _ if step > 450 => format!("xadd s MAXLEN ~ 20 {id} f v"),
                    _ => format!("xadd s {id} f v"),
                };
                for request in [words(&line.split(' ').collect::<Vec<_>>()), words(&["xlen", "s"])] {
                    assert_eq!(redis.ask(&request), ours.ask(&request), "{entries}: {line}");
                }
            }
        }
    });
}
