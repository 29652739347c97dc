//! Reports the state of the node to a service manager such as systemd, as sd_notify(3) describes: with
//! `Type=notify`, a service has started when the node can be reached and has read its data, and not when its
//! process exists.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::{env, io};

use log::warn;
use quorate_system::socket::abstract_address;

/// The socket of the service manager. Unset if there is none.
const SOCKET_VARIABLE: &str = "NOTIFY_SOCKET";

/// The state that a node reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ServiceState {
    /// The node has an empty data directory and waits for `RAFT.ADD`.
    Joining,
    /// The node has an empty data directory, and asks the others whether there is a cluster.
    Inquiring,
    /// The node connects to the other nodes and waits for a leader.
    Started,
    /// The node knows a leader, and serves clients.
    Ready,
    /// The node shuts down.
    Stopping,
}

impl ServiceState {
    /// The assignments of sd_notify(3). A service has started even if there is no leader yet: otherwise
    /// `systemctl start` on the first machine would wait for the second machine.
    fn message(self) -> &'static str {
        match self {
            ServiceState::Joining => "READY=1\nSTATUS=waiting to be added to a cluster with RAFT.ADD",
            ServiceState::Inquiring => "READY=1\nSTATUS=empty; waiting for the other nodes",
            ServiceState::Started => "READY=1\nSTATUS=waiting for a leader",
            // The leader may be lost later, so this only says where to look.
            ServiceState::Ready => "STATUS=started; 'quorate status' shows the cluster",
            ServiceState::Stopping => "STOPPING=1",
        }
    }
}

/// Sends the state to the service manager, if there is one.
pub(super) fn notify(state: ServiceState) {
    if let Some(socket) = env::var_os(SOCKET_VARIABLE)
        && let Err(error) = send(&socket, state)
    {
        warn!("cannot reach the service manager at {}: {error}", socket.display());
    }
}

fn send(socket: &OsStr, state: ServiceState) -> io::Result<()> {
    // An abstract address starts with a zero, which is written as @.
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => abstract_address(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(state.message().as_bytes(), &address).map(drop)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::linux::net::SocketAddrExt;

    use super::*;

    #[test]
    fn states_are_sent_to_paths_and_abstract_addresses() {
        let name = format!("quorate-notify-{}", std::process::id());
        let path = env::temp_dir().join(&name);
        let receivers = [
            (path.clone().into_os_string(), UnixDatagram::bind(&path)),
            (
                format!("@{name}").into(),
                SocketAddr::from_abstract_name(&name).and_then(|at| UnixDatagram::bind_addr(&at)),
            ),
        ];
        for (socket, receiver) in receivers {
            send(&socket, ServiceState::Stopping).unwrap();
            let mut message = [0; 64];
            let length = receiver.unwrap().recv(&mut message).unwrap();
            assert_eq!(&message[..length], b"STOPPING=1");
        }
        std::fs::remove_file(&path).unwrap();
        assert!(send(path.as_os_str(), ServiceState::Ready).is_err());
    }
}
