//! Files with users and passwords. Each input is read as an `aclfile` of Redis, as a `users-file`, and as a
//! `password-file`.

use std::assert_matches;
use std::path::Path;

use quorate_base::text;
use quorate_commands::UserDeclaration;
use quorate_console::password;
use quorate_store::{Store, Value};

use super::redis_conf::{self, apply, assert_printable, utf16};
use super::verdict::Verdict;
use super::weigh::weigh;

/// A rule of a few bytes can name a category with hundreds of commands.
const MEMORY_PER_BYTE: u64 = 8 << 10;
const MEMORY_MORE: u64 = 1 << 20;

pub(crate) fn check(input: &[u8]) -> Verdict {
    let (decoded, weight) = weigh(|| {
        let as_aclfile = redis_conf::check_files(&[b"aclfile users.acl", b"", input]);
        as_aclfile + u64::from(check_users_file(input)) + u64::from(check_password_file(input))
    });
    Verdict { decoded, peak: weight.peak }.bounded(input, MEMORY_PER_BYTE, MEMORY_MORE)
}

/// A cluster accepts each file that a node accepts, and gets one user for each line.
fn check_users_file(input: &[u8]) -> bool {
    let Ok(text) = text::decode(input) else { return false };
    let Ok(declaration) = UserDeclaration::of_users(&text).map_err(|error| assert_printable(&error)) else {
        return false;
    };
    let lines = text.lines().rev().map(str::trim_ascii);
    let lines: Vec<&str> = lines.filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    let reversed = UserDeclaration::of_users(&lines.join("\r\n"));
    assert_eq!(reversed.as_ref(), Ok(&declaration), "the order or a comment makes a difference");

    let mut store = Store::latest();
    let default = store.users().default_user().clone();
    let reply = apply(&mut store, &declaration.batch());
    assert_matches!(reply, Value::Array(_), "the cluster refuses the users: {reply:?}");
    assert_eq!(store.users().iter().len(), 1 + lines.len());
    assert_eq!(*store.users().default_user(), default);
    assert_eq!(apply(&mut store, &declaration.batch()), Value::Nil, "the users are declared twice");
    true
}

/// The password is the whole first line, and only white space follows it.
fn check_password_file(input: &[u8]) -> bool {
    let read = password::read_secret(input, Path::new("file"));
    let Ok(secret) = read.map_err(|failure| assert_printable(&failure.message)) else { return false };
    let rest = input.strip_prefix(&secret[..]).expect("the file begins with the password");
    assert!(!secret.is_empty() && !secret.contains(&b'\r') && !secret.contains(&b'\n'));
    assert!(matches!(rest, [] | [b'\r' | b'\n', ..]) && rest.trim_ascii().is_empty());
    password::check_ends(&secret, "file", false).expect("an existing cluster keeps its secret");
    password::check_ends(&secret, "file", true).is_ok()
}

pub(crate) fn corpus() -> Vec<Vec<u8>> {
    let hashes = format!("user a on #{0} !{0} >b <b\n", "5e".repeat(32));
    let texts = [
        "# A comment\nuser shop on >secret ~shop:* &news +@all -@dangerous\n\nuser guest off\n",
        "user a on nopass %R~a* %W~b %RW~c +get +config|get +select|0 -sync\r\n",
        "user a reset on >b (+set ~a) ( +get allkeys ) clearselectors (&c +publish)\n",
        "user a resetpass resetkeys resetchannels allchannels allcommands nocommands sanitize-payload\n",
        "user default on >a ~* &* +@all\nuser b alldbs -@array -hotkeys\n",
        "\u{feff}user a db=0,1 resetdbs (\"+get\" '~a b')\n",
        &hashes,
        "a password\n",
        " p\u{e4}ssword \r\n\r\n",
    ];
    texts.iter().map(|text| text.as_bytes().to_vec()).chain([utf16(texts[0])]).collect()
}

#[test]
fn an_error_escapes_the_pattern_that_it_quotes() {
    assert!(!check_users_file(b"user a allkeys ~\x1b[2J"));
}
