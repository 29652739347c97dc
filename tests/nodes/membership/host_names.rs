//! Host names with several addresses. `localhost` has 127.0.0.1 first, but these nodes only listen at `::1`.

use std::net::{TcpListener, TcpStream};
use std::process::Command;

use crate::client::Reply;
use crate::nodes::{Nodes, program};

#[test]
fn nodes_and_tools_try_all_addresses_of_a_name() {
    if TcpListener::bind("[::1]:0").is_err() {
        return eprintln!("skipped: this machine has no IPv6");
    }
    // These connections occupy their ports at 127.0.0.1, so that no other test listens there.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let reserved = [(); 3].map(|()| TcpStream::connect(listener.local_addr().unwrap()).unwrap());
    let [client, ports @ ..] = reserved.each_ref().map(|stream| stream.local_addr().unwrap().port());
    let mut nodes = Nodes::new("host-names", 2)
        .with_long_timeouts()
        .with_peer_addresses(move |id| format!("tcp:[::1]:{}", ports[usize::from(id) - 1]));
    let peers = format!("1=tcp:localhost:{},2=tcp:localhost:{}", ports[0], ports[1]);
    nodes.start_with_options(
        1,
        &["--auto-membership", "--peers", &peers, "--client", &format!("[::1]:{client}")],
    );
    nodes.start_with_options(2, &["--auto-membership", "--peers", &peers]);
    [1, 2].into_iter().for_each(|id| nodes.await_ready(id));
    assert_eq!(nodes.client(2).run(&["SET", "k", "v"]), Reply::ok());
    for line in ["cli --connect NAME PING", "bench NAME --clients 2 --requests 10"] {
        let line = line.replace("NAME", &format!("localhost:{client}"));
        let output = Command::new(program()).args(line.split(' ')).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
    }
}
