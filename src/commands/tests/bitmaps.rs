//! Bits of strings. The replies are those of Redis 7.0.15.

use quorate_store::Database;

use super::*;

#[test]
fn bits_are_set_and_read() {
    let out_of_range = "-ERR bit offset is not an integer or out of range";
    Shell::check(&[
        ("setbit k 7 1", "0"),
        ("get k", "\"\\x01\""),
        ("setbit k 7 0", "1"),
        ("setbit k 9 1", "0"),
        ("get k", "\"\\x00@\""),
        ("getbit k 9", "1"),
        ("getbit k 8", "0"),
        ("getbit k 1000", "0"),
        ("getbit none 0", "0"),
        ("setbit k 0 2", "-ERR bit is not an integer or out of range"),
        ("setbit k -1 1", out_of_range),
        ("setbit k x 1", out_of_range),
        ("getbit k 9223372036854775807", out_of_range),
        ("exists none", "0"),
    ]);
}

#[test]
fn bits_are_counted() {
    Shell::check(&[
        ("set k foobar", "OK"),
        ("bitcount k", "26"),
        ("bitcount k 0 0", "4"),
        ("bitcount k 1 1", "6"),
        ("bitcount k 1 1 BYTE", "6"),
        ("bitcount k 5 30 BIT", "17"),
        ("bitcount k -3 -1 bit", "1"),
        ("bitcount k 0 -1 BIT", "26"),
        ("bitcount k 8 8 BIT", "0"),
        ("bitcount k 9 9 BIT", "1"),
        ("bitcount k 10 5", "0"),
        ("bitcount none", "0"),
        ("bitcount none 0 -1 BIT", "0"),
        ("bitcount k 1", "-ERR syntax error"),
        ("bitcount k 0 1 WORD", "-ERR syntax error"),
        ("bitcount k 0 x", "-ERR value is not an integer or out of range"),
    ]);
}

#[test]
fn values_of_different_lengths_are_combined() {
    let mut shell = Shell::new();
    shell.run_script(&[("mset a abc b a", "OK")]);
    for (request, result) in [
        ("or d a b", "abc"),
        ("and d b a", r"a\x00\x00"),
        ("and d a none", r"\x00\x00\x00"),
        ("xor d b a", r"\x00bc"),
        ("xor d a b a b", r"\x00\x00\x00"),
        ("xor d b a a", r"a\x00\x00"),
        ("not d b", r"\x9e"),
    ] {
        shell.execute(&format!("bitop {request}"));
        assert_eq!(format_reply(&shell.execute("get d")), format!("\"{result}\""), "{request}");
    }
    shell.run_script(&[("bitop or d none none", "0"), ("exists d", "0")]);
}

#[test]
fn a_small_write_does_not_copy_a_long_value() {
    const BYTES: usize = 16 << 20;
    let mut shell = Shell::new();
    let address = |shell: &Shell| {
        let value = shell.store.databases().get(Database::default()).string(&Key::from("k"));
        value.expect("a string").expect("it exists").as_ptr()
    };
    shell.execute(&format!("setbit k {} 1", 8 * BYTES - 1));
    // The first APPEND copies the value to a larger allocation, which has room for the later ones.
    shell.execute("append k x");
    let before = address(&shell);
    for number in 0..1000 {
        shell.execute(&format!("setbit k {} 1", number * 100_000));
        if number % 10 == 0 {
            shell.execute(&format!("setrange k {number} abc"));
            shell.execute("append k abc");
            shell.execute(&format!("bitfield k set u8 {number} 1 incrby i16 #1000000 1"));
        }
        assert_eq!(address(&shell), before, "after {number} commands");
    }
    assert_eq!(format_reply(&shell.execute("strlen k")), (BYTES + 301).to_string());
}
