//! Frames of earlier releases in `tests/golden/frames`, as hexadecimal numbers, one in each line.
//!
//! `UPDATE_GOLDEN=1` writes those of the present release, which must not have been published yet.

use std::fmt::Write;
use std::fs;

use quorate_base::codec;
use quorate_node::peers::PeerMessage;
use quorate_node::peers::handshake::PeerStream;

use super::peer::{accepted, key, simple_messages, stream};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/frames");

fn frames(release: &str) -> Vec<Vec<u8>> {
    let text = fs::read_to_string(format!("{FOLDER}/{release}.txt")).expect("a file of the repository");
    let byte = |digits: &[u8]| {
        let digits = std::str::from_utf8(digits).expect("hexadecimal digits");
        u8::from_str_radix(digits, 16).expect("hexadecimal digits")
    };
    text.lines().map(|line| line.as_bytes().chunks(2).map(byte).collect()).collect()
}

#[test]
fn frames_of_release_0_2_0_have_the_same_meaning() {
    let messages = simple_messages();
    if std::env::var("UPDATE_GOLDEN").is_ok() {
        let mut text = String::new();
        for message in &messages {
            for byte in stream(std::slice::from_ref(message)) {
                write!(text, "{byte:02x}").expect("a text has room");
            }
            text.push('\n');
        }
        fs::write(format!("{FOLDER}/0.2.0.txt"), text).expect("a file of the repository");
    }
    let frames = frames("0.2.0");
    assert!(frames.len() > 20, "one of every kind");
    for frame in frames {
        let body = accepted(&frame).next().expect("a valid frame");
        let message: PeerMessage = codec::decode(body).expect("a known message");
        assert!(messages.contains(&message), "{message:?}");
        assert_eq!(codec::encode(&message), body);
    }
}

/// That build cannot work together with later ones. It must get a clear error.
#[test]
fn frames_of_build_b60ec73_are_rejected_because_of_their_version() {
    for frame in frames("b60ec73") {
        let error = PeerStream::default().parse(&frame, &key(), &mut |_, _| {}).expect_err("another version");
        assert!(error.starts_with("the peer uses version 1 of the protocol between nodes"), "{error}");
    }
}
