//! A node returns the memory of deleted values, even if they were scattered among others.

use crate::client::Reply;
use crate::helpers::figures;
use crate::nodes::{Nodes, wait_until};

/// The number of values of each kind.
const COUNT: usize = 12_000;

/// The number of values in one command.
const PER_COMMAND: usize = 200;

#[test]
fn scattered_strings_and_elements_return_their_memory() {
    let mut nodes = Nodes::new("scattered-values", 1).started();
    let (mut client, process) = (nodes.client(1), nodes.process(1));
    let empty = figures::allocated(process);
    let names: Vec<String> = (0..COUNT).map(|number| format!("name:{number}")).collect();
    // Each kind has blocks of another size.
    let (string, field) = ("s".repeat(1_000), "f".repeat(2_400));
    let mut run = |command: &[&str], words: &[&str]| {
        let reply = client.run(&[command, words].concat());
        assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
    };
    for (command, value) in [(&["MSET"][..], &string), (&["HSET", "hash"], &field)] {
        for names in names.chunks(PER_COMMAND) {
            run(command, &names.iter().flat_map(|name| [name.as_str(), value]).collect::<Vec<_>>());
        }
    }
    for command in [&["DEL"][..], &["HDEL", "hash"]] {
        for names in names.chunks(PER_COMMAND) {
            let deleted = names.iter().enumerate().filter(|(at, _)| at % 5 != 0);
            run(command, &deleted.map(|(_, name)| name.as_str()).collect::<Vec<_>>());
        }
    }
    let loaded = (COUNT * (string.len() + field.len())) as u64;
    wait_until("the memory is returned", || figures::allocated(process) < empty + loaded * 2 / 3);
    assert_eq!(client.run(&["GET", "name:5"]), Reply::bulk(string));
    assert_eq!(client.run(&["HGET", "hash", "name:5"]), Reply::bulk(field));
}
