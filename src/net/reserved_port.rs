//! Free ports for the nodes of clusters that run side by side on one machine.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use quorate_system::socket::can_share_bound_port;
use socket2::{Domain, Socket, Type};

/// A free port of 127.0.0.1, held by a socket that is bound but does not listen.
///
/// Linux does not choose this port for any other socket, even while the node is stopped; connections are
/// refused then. The node can listen on it, because both sockets have `SO_REUSEADDR`. Other systems do not
/// allow that, so there the port is not held.
#[derive(Debug)]
pub struct ReservedPort {
    /// The address with the port.
    pub address: SocketAddr,
    _socket: Option<Socket>,
}

impl ReservedPort {
    /// Lets the operating system choose a port.
    pub fn new() -> io::Result<ReservedPort> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.set_reuse_address(true)?;
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into())?;
        let address = socket.local_addr()?.as_socket().expect("the socket has an IP address");
        Ok(ReservedPort { address, _socket: can_share_bound_port().then_some(socket) })
    }
}
