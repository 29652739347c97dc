//! The interpreter of Lua, with scripts and libraries.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| quorate_fuzz::lua_scripts(bytes));
